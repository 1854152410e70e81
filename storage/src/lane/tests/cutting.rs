//! Tests the log of a replica: batches with the offsets of another node, and truncations.

use streambus_shards::yield_now;

use super::*;
use crate::lane::merge::{MergeJob, MergePurpose};
use crate::lane::producers::ProducerReplay;
use crate::lane::replace::Replacement;
use crate::manifest::Cut;
use crate::memtable::MemBatch;
use crate::partition::TableRange;
use crate::samples::place;
use crate::table::writer::TableWriter;

/// Appends a batch of `records` to a replica, with this offset and leader epoch.
async fn follow(lane: &Lane, base: i64, records: i32, epoch: i32) -> Result<LogEnds, AppendError> {
    let mut bytes = batch(records, base, &[7; 900]);
    place(&mut bytes, Offset(base), LeaderEpoch(epoch));
    let batch = BatchView::whole(&bytes).unwrap();
    loop {
        match lane.append_replica(key(0), &batch) {
            Err(AppendError::Full) => lane.writable().await,
            done => return done,
        }
    }
}

async fn truncating(dir: &Path) -> Rc<Lane> {
    let (lane, owner, _) = started(dir, small()).await;
    owner.truncates.set(true);
    lane
}

async fn flushed(lane: &Lane, memtables: u64) {
    while lane.stats().flushes < memtables {
        append(lane, key(9), &batch(1, 0, &[9; 3_000])).await;
        yield_now().await;
    }
}

async fn bases(lane: &Rc<Lane>) -> Vec<(i64, i32)> {
    let start = lane.ends(key(0)).unwrap().start;
    let found = read_all(lane, key(0), start, 20_000).await;
    let headers = found
        .iter()
        .map(|(_, bytes)| BatchHeader::read(bytes).unwrap());
    headers
        .map(|header| (header.base_offset.0, header.leader_epoch.0))
        .collect()
}

/// The leader epochs, each with its first offset.
fn epochs(lane: &Lane) -> Vec<(i32, i64)> {
    let epochs = lane.leader_epochs(key(0));
    let epochs = epochs.iter().map(|(epoch, start)| (epoch.0, start.0));
    epochs.collect()
}

#[test]
fn a_replica_keeps_the_offsets_and_epochs_of_its_leader() {
    // Proves that a log may have gaps, also after a restart, in memory and in tables, and that
    // batches that overlap or have an older leader epoch are refused.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), small()).await;
        let mut expected = Vec::new();
        for nth in 0..100 {
            let epoch = i32::try_from(nth / 40).unwrap() * 3;
            let ends = follow(&lane, 5 + nth * 10, 4, epoch).await.unwrap();
            assert_eq!(ends.end, Offset(9 + nth * 10));
            expected.push((5 + nth * 10, epoch));
        }
        let overlaps = AppendError::Overlaps {
            base_offset: Offset(998),
            log_end: Offset(999),
        };
        assert_eq!(follow(&lane, 998, 1, 6).await, Err(overlaps));
        let goes_back = AppendError::EpochGoesBack {
            leader_epoch: LeaderEpoch(5),
            newest: LeaderEpoch(6),
        };
        assert_eq!(follow(&lane, 999, 1, 5).await, Err(goes_back));
        flushed(&lane, 2).await;
        durable(&lane, key(0), Offset(999)).await;
        assert_eq!(bases(&lane).await, expected);
        lane.close().await.unwrap();
        let (lane, _, _) = started(dir.path(), small()).await;
        assert_eq!(bases(&lane).await, expected);
        assert_eq!(epochs(&lane), [(0, 5), (3, 405), (6, 805)]);
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn a_cut_takes_whole_batches_and_stays() {
    // Proves where a truncated log ends: at its offset, or at the start of the batch that contains
    // it. This is tested in memory, in a table, and in a table that was truncated before, with
    // reads, epochs and restarts, while another leader writes the offsets again.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let mut lane = truncating(dir.path()).await;
        let mut expected = Vec::new();
        for nth in 0..60 {
            follow(&lane, nth * 10, 4, 1).await.unwrap();
            expected.push((nth * 10, 1));
        }
        flushed(&lane, 2).await;
        // The requested offset, and the resulting log end.
        for (epoch, (to, end)) in
            (2..).zip([(502, 500), (497, 497), (300, 300), (293, 290), (1, 0)])
        {
            let ends = lane.truncate_to(key(0), Offset(to)).await.unwrap();
            assert_eq!((ends.durable_end, ends.end), (Offset(end), Offset(end)));
            expected.retain(|(base, _)| *base < end);
            assert_eq!(bases(&lane).await, expected, "cut to {to}");
            let known = epochs(&lane);
            assert!(known.iter().all(|(_, begun)| *begun < end), "{known:?}");
            if epoch % 2 == 0 {
                lane.close().await.unwrap();
                lane = truncating(dir.path()).await;
                assert_eq!(lane.ends(key(0)).unwrap().end, Offset(end));
            }
            follow(&lane, end, 2, epoch).await.unwrap();
            expected.push((end, epoch));
            durable(&lane, key(0), Offset(end + 2)).await;
            assert_eq!(bases(&lane).await, expected, "behind the cut to {to}");
        }
        flushed(&lane, 12).await;
        assert_eq!(bases(&lane).await, expected);
        let ends = lane.reset_to(key(0), Offset(7_000)).await.unwrap();
        assert_eq!((ends.start, ends.end), (Offset(7_000), Offset(7_000)));
        assert_eq!(epochs(&lane), []);
        follow(&lane, 7_003, 1, 0).await.unwrap();
        durable(&lane, key(0), Offset(7_004)).await;
        lane.close().await.unwrap();
        lane = truncating(dir.path()).await;
        assert_eq!(bases(&lane).await, [(7_003, 0)]);
        assert_eq!(lane.ends(key(0)).unwrap().start, Offset(7_000));
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn an_epoch_that_was_cut_off_does_not_come_back() {
    // Proves that a restart ignores the leader epoch of truncated batches that are still in a
    // table, because the log may continue with an older epoch.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let lane = truncating(dir.path()).await;
        for nth in 0..40 {
            follow(&lane, nth, 1, nth as i32 / 20).await.unwrap();
        }
        flushed(&lane, 2).await;
        assert_eq!(epochs(&lane), [(0, 0), (1, 20)]);
        lane.truncate_to(key(0), Offset(10)).await.unwrap();
        flushed(&lane, 4).await;
        follow(&lane, 10, 20, 0).await.unwrap();
        durable(&lane, key(0), Offset(30)).await;
        lane.close().await.unwrap();
        let lane = truncating(dir.path()).await;
        assert_eq!(epochs(&lane), [(0, 0)]);
        follow(&lane, 30, 1, 0).await.unwrap();
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn a_log_may_be_cut_between_its_batches() {
    // Proves that a log that was truncated at a gap can be read across that gap, also if a flushed
    // memtable only had the state of its producers.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, owner, _) = started(dir.path(), small()).await;
        owner.truncates.set(true);
        owner
            .producers
            .borrow_mut()
            .insert(key(0), b"producers".to_vec());
        for nth in 0..10 {
            follow(&lane, nth, 1, 0).await.unwrap();
        }
        flushed(&lane, 2).await;
        follow(&lane, 20, 1, 0).await.unwrap();
        let ends = lane.truncate_to(key(0), Offset(15)).await.unwrap();
        assert_eq!(ends.end, Offset(15));
        lane.replay_producers(key(0), |_| {}).await.unwrap();
        flushed(&lane, 4).await;
        follow(&lane, 15, 1, 0).await.unwrap();
        durable(&lane, key(0), Offset(16)).await;
        let behind = read(&lane, key(0), Offset(12), 5_000).await;
        assert_eq!(behind.next_offset, Offset(16));
        let expected: Vec<_> = (0..10).chain([15]).map(|base| (base, 0)).collect();
        assert_eq!(bases(&lane).await, expected);
        lane.close().await.unwrap();
        let lane = truncating(dir.path()).await;
        assert_eq!(bases(&lane).await, expected);
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn a_cut_overtakes_a_cleaning() {
    // Proves that if a log is truncated during a flush, the truncated batches do not come back, and
    // later batches are kept. The table has the batches from offset 30 on.
    for (cut, left) in [(5, vec![]), (35, vec![(30, 35)])] {
        let dir = tempfile::tempdir().unwrap();
        run_alone(async {
            let lane = truncating(dir.path()).await;
            for nth in 0..40 {
                follow(&lane, nth, 1, 0).await.unwrap();
            }
            flushed(&lane, 2).await;
            lane.close().await.unwrap();
            // The lane is not started, so nothing else writes to it.
            let config = LaneConfig {
                memtable_bytes: 512 << 10,
                ..small()
            };
            let (lane, _) = Lane::open(dir.path(), config).await.unwrap();
            let id = lane.state.borrow_mut().tables.take_id();
            let writer = TableWriter::create(dir.path(), lane.nonce, id, 1, &small()).await;
            let mut writer = writer.unwrap();
            for (offset, bytes) in read_all(&lane, key(0), Offset(30), 20_000).await {
                let batch = MemBatch {
                    base_offset: offset,
                    last_offset: offset,
                    max_timestamp: offset.0,
                    bytes: Buf::from(bytes),
                };
                writer.push(key(0), &batch, false).await.unwrap();
            }
            let epochs = vec![(LeaderEpoch(0), Offset(0))];
            writer.end_part(key(0), epochs, None).await.unwrap();
            let written = writer.finish().await.unwrap();

            let (ranges, created_sequence) = {
                let mut state = lane.state.borrow_mut();
                let known = state.partition(key(0)).unwrap();
                let known = (known.ranges.clone(), known.created_sequence);
                let offset = Offset(cut);
                let payload = offset.0.to_le_bytes();
                let sequence = state.append_control(RecordKind::Truncate, key(0), &payload);
                let sequence = sequence.unwrap();
                state.apply_cut(
                    RecordKind::Truncate,
                    key(0),
                    Cut { sequence, offset },
                    &payload,
                );
                known
            };
            for nth in 0..5 {
                follow(&lane, cut + nth, 1, 1).await.unwrap();
            }
            lane.state.borrow_mut().seal();
            let replacement = Replacement {
                key: key(0),
                created_sequence,
                ranges: &ranges,
                settled: None,
                drops_batches: true,
            };
            let published = lane
                .publish_replacements(&[replacement], id, &written, 0)
                .await;
            published.unwrap();
            let state = lane.state.borrow();
            let known = state.partition(key(0)).unwrap();
            let ranges = known.ranges.iter();
            let ranges: Vec<_> = ranges.map(|range| (range.start.0, range.end.0)).collect();
            let memory: Vec<_> = known.mem.iter().map(|batch| batch.base_offset.0).collect();
            assert_eq!(ranges, left, "cut to {cut}");
            assert_eq!(memory, (cut..cut + 5).collect::<Vec<_>>(), "cut to {cut}");
        })
        .unwrap();
    }
}

#[test]
fn a_log_that_starts_within_a_batch_may_be_cut_there() {
    // Proves that a truncation to the log start also removes the batch that contains it, in memory
    // and in tables, and that the log continues at its start.
    for memtables in [0, 2] {
        let dir = tempfile::tempdir().unwrap();
        run_alone(async {
            let lane = truncating(dir.path()).await;
            follow(&lane, 0, 10, 0).await.unwrap();
            durable(&lane, key(0), Offset(10)).await;
            flushed(&lane, memtables).await;
            lane.set_log_start(key(0), Offset(4)).await.unwrap();
            let ends = lane.truncate_to(key(0), Offset(6)).await.unwrap();
            assert_eq!((ends.start, ends.end), (Offset(4), Offset(4)));
            follow(&lane, 4, 2, 0).await.unwrap();
            durable(&lane, key(0), Offset(6)).await;
            assert_eq!(bases(&lane).await, [(4, 0)]);
            lane.close().await.unwrap();
            let lane = truncating(dir.path()).await;
            assert_eq!(bases(&lane).await, [(4, 0)]);
            lane.close().await.unwrap();
        })
        .unwrap();
    }
}

#[test]
fn nothing_is_appended_while_a_log_is_cut() {
    // Proves that the log does not change until the record of a truncation is durable, and that
    // another truncation waits.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let lane = truncating(dir.path()).await;
        for nth in 0..10 {
            follow(&lane, nth, 1, 0).await.unwrap();
        }
        durable(&lane, key(0), Offset(10)).await;
        let cut = |to| {
            let lane = Rc::clone(&lane);
            streambus_shards::spawn(async move { lane.truncate_to(key(0), Offset(to)).await })
        };
        let first = cut(7);
        let second = cut(4);
        while !lane.state.borrow().partition(key(0)).unwrap().is_being_cut {
            yield_now().await;
        }
        assert_eq!(follow(&lane, 10, 1, 0).await, Err(AppendError::BeingCut));
        assert_eq!(first.await.unwrap().end, Offset(7));
        assert_eq!(second.await.unwrap().end, Offset(4));
        follow(&lane, 4, 1, 0).await.unwrap();
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn a_log_that_was_cut_in_a_gap_keeps_its_end() {
    // Proves that the end reaches a manifest although the replay skips all batches of the log.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let lane = truncating(dir.path()).await;
        follow(&lane, 0, 4, 0).await.unwrap();
        flushed(&lane, 1).await;
        follow(&lane, 10, 4, 0).await.unwrap();
        lane.truncate_to(key(0), Offset(7)).await.unwrap();
        lane.close().await.unwrap();
        // As after a merge: the manifest has the cut, and its floor is still before the batch.
        let manifest = {
            let state = lane.state.borrow();
            state.manifest(state.wal.floor(), &[])
        };
        lane.write_manifest(&manifest).await.unwrap();
        for start in 0..2 {
            let lane = truncating(dir.path()).await;
            assert_eq!(lane.ends(key(0)).unwrap().end, Offset(7), "start {start}");
            flushed(&lane, 2).await;
            lane.close().await.unwrap();
        }
    })
    .unwrap();
}

#[test]
fn producers_are_replayed_up_to_the_log_end() {
    // Proves that a batch counts before its commit is sealed.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let lane = truncating(dir.path()).await;
        let mut bytes = crate::samples::produced(4, 0, &[7; 900]);
        place(&mut bytes, Offset(0), LeaderEpoch(0));
        let batch = BatchView::whole(&bytes).unwrap();
        let ends = lane.append_replica(key(0), &batch).unwrap();
        lane.truncate_to(key(0), ends.end).await.unwrap();
        let mut batches = 0;
        lane.replay_producers(key(0), |_| batches += 1)
            .await
            .unwrap();
        assert_eq!(batches, 1);
        lane.close().await.unwrap();
    })
    .unwrap();
}

/// Begins to merge the tables of partition 0.
fn begin_merge(lane: &Lane) -> MergeJob {
    let state = lane.state.borrow();
    let ranges = state.partition(key(0)).unwrap().ranges.iter();
    let tables: Vec<u64> = ranges.map(|range| range.table.id()).collect();
    state.merging(MergePurpose::Merge, &tables, 1)
}

/// Merges the tables of partition 0.
async fn merge(lane: &Lane) {
    // The keeper must not write a manifest at the same time.
    settled(lane).await;
    let mut merging = begin_merge(lane);
    while lane.merge_step(&mut merging).await.unwrap() {}
}

#[test]
fn a_merge_keeps_no_range_without_batches() {
    // Proves it for a range whose log start and cut are in one gap, and that its producers stay.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let config = LaneConfig {
            merge_fan_in: 64,
            ..small()
        };
        let (lane, owner, _) = started(dir.path(), config).await;
        owner.truncates.set(true);
        owner.producers.borrow_mut().insert(key(0), vec![1, 2, 3]);
        follow(&lane, 0, 4, 0).await.unwrap();
        flushed(&lane, 2).await;
        follow(&lane, 10, 4, 0).await.unwrap();
        follow(&lane, 14, 4, 0).await.unwrap();
        // The next table has no producers, so the merged range has those of offset 4.
        lane.truncate_to(key(0), Offset(14)).await.unwrap();
        flushed(&lane, 6).await;
        merge(&lane).await;
        lane.truncate_to(key(0), Offset(8)).await.unwrap();
        lane.set_log_start(key(0), Offset(6)).await.unwrap();
        merge(&lane).await;
        {
            let state = lane.state.borrow();
            let partition = state.partition(key(0)).unwrap();
            let kept = partition.emptied.as_ref().map(TableRange::producers_at);
            assert_eq!((partition.ranges.len(), kept), (0, Some(Some(Offset(4)))));
        }
        lane.close().await.unwrap();
    })
    .unwrap();
}

/// Starts a lane whose partition 0 ends at 10, in a table with a snapshot of its producers.
async fn with_snapshot(dir: &Path, config: LaneConfig) -> (Rc<Lane>, Rc<Owner>) {
    let (lane, owner, _) = started(dir, config).await;
    owner.truncates.set(true);
    owner.producers.borrow_mut().insert(key(0), vec![1, 2, 3]);
    follow(&lane, 0, 10, 0).await.unwrap();
    append(&lane, key(1), &batch(1, 0, b"shares the table")).await;
    flushed(&lane, 1).await;
    settled(&lane).await;
    (lane, owner)
}

#[test]
fn a_cut_uses_a_snapshot_only_with_all_later_batches() {
    // Proves that a snapshot is ignored if a later batch was deleted, because that batch may have
    // ended a transaction. A log start within the next batch does not delete it.
    for (start, expected) in [(10, Some(10)), (12, Some(10)), (15, None)] {
        let dir = tempfile::tempdir().unwrap();
        run_alone(async {
            let (lane, _) = with_snapshot(dir.path(), small()).await;
            for base in [10, 15, 20] {
                follow(&lane, base, 5, 0).await.unwrap();
            }
            durable(&lane, key(0), Offset(25)).await;
            lane.set_log_start(key(0), Offset(start)).await.unwrap();
            lane.truncate_to(key(0), Offset(20)).await.unwrap();
            let mut used = None;
            let replayed = lane.replay_producers(key(0), |one| {
                if let ProducerReplay::State { offset, .. } = one {
                    used = Some(offset.0);
                }
            });
            replayed.await.unwrap();
            assert_eq!(used, expected, "log start {start}");
            lane.close().await.unwrap();
        })
        .unwrap();
    }
}

#[test]
fn a_restart_uses_a_snapshot_only_with_all_later_batches() {
    // Proves that expired producers do not come back with an old snapshot, also if the log start
    // passed a batch before its commit was sealed. The snapshot counts while the WAL has the batch.
    for (is_sealed, flushes, expected) in [(true, 0, Some(10)), (true, 2, None), (false, 2, None)] {
        let dir = tempfile::tempdir().unwrap();
        run_alone(async {
            let (lane, owner) = with_snapshot(dir.path(), small()).await;
            follow(&lane, 10, 5, 0).await.unwrap();
            if is_sealed {
                durable(&lane, key(0), Offset(15)).await;
            }
            lane.set_log_start(key(0), Offset(15)).await.unwrap();
            owner.producers.borrow_mut().clear();
            flushed(&lane, lane.stats().flushes + flushes).await;
            lane.close().await.unwrap();
            let (lane, _, recovery) = started(dir.path(), small()).await;
            let used = recovery.partitions[0].producers.as_ref();
            let used = used.map(|(offset, _)| offset.0);
            assert_eq!(used, expected, "sealed: {is_sealed}, {flushes} flushes");
            lane.close().await.unwrap();
        })
        .unwrap();
    }
}

#[test]
fn a_merge_does_not_bring_back_what_was_cut_from_an_emptied_log() {
    // Proves it for a log that is truncated and then emptied during the merge. Another partition
    // keeps the new table alive.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let config = LaneConfig {
            merge_fan_in: 64,
            rewrite_dead_percent: 100,
            ..small()
        };
        let (lane, _) = with_snapshot(dir.path(), config).await;
        follow(&lane, 10, 10, 0).await.unwrap();
        append(&lane, key(1), &batch(1, 0, b"shares the table")).await;
        flushed(&lane, lane.stats().flushes + 1).await;
        settled(&lane).await;
        let mut merging = begin_merge(&lane);
        lane.truncate_to(key(0), Offset(10)).await.unwrap();
        lane.set_log_start(key(0), Offset(10)).await.unwrap();
        settled(&lane).await;
        while lane.merge_step(&mut merging).await.unwrap() {}
        // The floor passes the record of the truncation.
        flushed(&lane, lane.stats().flushes + 2).await;
        lane.close().await.unwrap();
        let lane = truncating(dir.path()).await;
        assert_eq!(lane.ends(key(0)).unwrap().end, Offset(10));
        assert_eq!(bases(&lane).await, []);
        lane.close().await.unwrap();
    })
    .unwrap();
}

/// Truncates partition 0 to each offset, with a batch in between. A manifest includes these cuts,
/// but the WAL does not, as after a repair.
async fn lose_cuts(dir: &Path, offsets: &[i64]) {
    // Nothing is written to the WAL, because the lane is not started.
    let config = LaneConfig {
        memtable_bytes: 512 << 10,
        ..small()
    };
    let (lane, _) = Lane::open(dir, config).await.unwrap();
    for offset in offsets {
        {
            let mut state = lane.state.borrow_mut();
            let offset = Offset(*offset);
            let payload = offset.0.to_le_bytes();
            let sequence = state.append_control(RecordKind::Truncate, key(0), &payload);
            let sequence = sequence.unwrap();
            state.apply_cut(
                RecordKind::Truncate,
                key(0),
                Cut { sequence, offset },
                &payload,
            );
        }
        follow(&lane, offset + 10, 1, 0).await.unwrap();
    }
    let manifest = {
        let state = lane.state.borrow();
        state.manifest(state.wal.floor(), &[])
    };
    lane.write_manifest(&manifest).await.unwrap();
}

/// Checks that a log of 20 offsets ends at 15 after its cuts, at each start, and continues there.
fn check_lost_cuts(last_in_wal: Option<i64>, lost: &[i64]) {
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _) = with_snapshot(dir.path(), small()).await;
        for base in 10..20 {
            follow(&lane, base, 1, 0).await.unwrap();
        }
        if let Some(offset) = last_in_wal {
            lane.truncate_to(key(0), Offset(offset)).await.unwrap();
        }
        lane.close().await.unwrap();
        lose_cuts(dir.path(), lost).await;
        for (start, end) in [15, 15, 16].into_iter().enumerate() {
            let lane = truncating(dir.path()).await;
            assert_eq!(lane.ends(key(0)).unwrap().end.0, end, "start {start}");
            if start == 1 {
                follow(&lane, end, 1, 0).await.unwrap();
            }
            lane.close().await.unwrap();
        }
    })
    .unwrap();
}

#[test]
fn the_lower_of_two_lost_cuts_stays() {
    // The first start gives both the same sequence number.
    check_lost_cuts(None, &[15, 19]);
}

#[test]
fn a_lost_cut_stays_if_the_wal_ends_with_a_higher_one() {
    // The first start gives the lost cut the sequence number of the other.
    check_lost_cuts(Some(17), &[15]);
}

#[test]
fn a_cut_keeps_the_producers_of_uploaded_records() {
    // Proves the bytes of the record too: the state is back from the WAL, and from a manifest.
    let dir = tempfile::tempdir().unwrap();
    let state = async |lane: &Lane| {
        let mut found = None;
        let see = |one: ProducerReplay<'_>| {
            if let ProducerReplay::State { offset, bytes } = one {
                found = Some((offset.0, bytes.to_vec()));
            }
        };
        lane.replay_producers(key(0), see).await.unwrap();
        found
    };
    run_alone(async {
        let mut lane = truncating(dir.path()).await;
        lane.reset_with(key(0), Offset(40), b"first").await.unwrap();
        for flushes in [0, 2] {
            flushed(&lane, flushes).await;
            lane.close().await.unwrap();
            lane = truncating(dir.path()).await;
            assert_eq!(state(&lane).await, Some((40, b"first".to_vec())));
        }
        for base in 40..43 {
            follow(&lane, base, 1, 0).await.unwrap();
        }
        lane.set_log_start(key(0), Offset(41)).await.unwrap();
        lane.truncate_with(key(0), Offset(42), b"second")
            .await
            .unwrap();
        assert_eq!(state(&lane).await, Some((41, b"second".to_vec())));
        lane.close().await.unwrap();
        let golden = b"\x2a\0\0\0\0\0\0\0\x29\0\0\0\0\0\0\0second";
        let mut files = std::fs::read_dir(dir.path())
            .unwrap()
            .flat_map(|it| std::fs::read(it.unwrap().path()));
        assert!(files.any(|file| file.windows(golden.len()).any(|it| it == golden)));
    })
    .unwrap();
}
