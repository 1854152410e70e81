//! Tests that the notes of partitions are copied when tables are rewritten.

use streambus_proto::ids::ProducerId;
use streambus_shards::yield_now;

use super::scrubbing::flip;
use super::*;

fn aborted(nth: i64) -> AbortedTransaction {
    AbortedTransaction {
        producer_id: ProducerId(nth),
        first_offset: Offset(nth * 10),
        last_offset: Offset(nth * 10 + 5),
        last_stable_offset: Offset(nth * 10 + 6),
    }
}

/// Writes to other partitions until this many memtables are flushed. Their tables are small enough
/// to be merged.
async fn flush(lane: &Lane, memtables: u64) {
    let before = lane.stats().flushes;
    for index in (10..20).cycle() {
        if lane.stats().flushes >= before + memtables {
            return;
        }
        append(lane, key(index), &batch(1, 0, &[9; 2_000])).await;
        yield_now().await;
    }
}

fn found(recovery: &Recovery, key: PartitionKey) -> &RecoveredPartition {
    let mut partitions = recovery.partitions.iter();
    partitions.find(|known| known.key == key).unwrap()
}

#[test]
fn the_state_of_producers_outlives_their_records() {
    // Proves that an empty log keeps the state of its producers after merges, rewrites and
    // restarts, until a table has a newer state.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, owner, _) = started(dir.path(), small()).await;
        let state = vec![5; 3_000];
        owner.producers.borrow_mut().insert(key(0), state.clone());
        for nth in 0..30 {
            append(&lane, key(0), &batch(1, nth, &[1; 1_000])).await;
        }
        flush(&lane, 2).await;
        lane.set_log_start(key(0), Offset(30)).await.unwrap();
        owner.producers.borrow_mut().clear();
        flush(&lane, 12).await;
        for index in 10..20 {
            let start = lane.ends(key(index)).unwrap().durable_end;
            lane.set_log_start(key(index), start).await.unwrap();
        }
        flush(&lane, 12).await;
        while lane.stats().merges == 0 {
            yield_now().await;
        }
        lane.close().await.unwrap();

        for _ in 0..2 {
            let (lane, _, recovery) = started(dir.path(), small()).await;
            let empty = found(&recovery, key(0));
            assert_eq!((empty.ends.start, empty.ends.end), (Offset(30), Offset(30)));
            assert_eq!(empty.producers, Some((Offset(30), state.clone())));
            flush(&lane, 3).await;
            lane.close().await.unwrap();
        }

        let (lane, owner, _) = started(dir.path(), small()).await;
        owner
            .producers
            .borrow_mut()
            .insert(key(0), b"newer".to_vec());
        append(&lane, key(0), &batch(1, 99, b"again")).await;
        flush(&lane, 2).await;
        lane.close().await.unwrap();
        let (lane, _, recovery) = started(dir.path(), small()).await;
        let newer = Some((Offset(31), b"newer".to_vec()));
        assert_eq!(found(&recovery, key(0)).producers, newer);
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn a_lane_does_not_open_without_the_state_of_its_producers() {
    // Proves that a lane does not open if the newest state of a partition's producers is damaged,
    // and that it opens after the bytes are corrected. Otherwise a partition could forget an open
    // transaction and show its records.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, owner, _) = started(dir.path(), small()).await;
        let state = vec![5; 3_000];
        owner.producers.borrow_mut().insert(key(0), state.clone());
        append(&lane, key(0), &batch(1, 0, b"one")).await;
        flush(&lane, 3).await;
        let (table, position) = {
            let lane = lane.state.borrow();
            let range = lane.partition(key(0)).unwrap().ranges.last().unwrap();
            let part = range.part();
            (range.table.path().to_owned(), part.position + part.bytes)
        };
        lane.close().await.unwrap();

        flip(&table, position + 1_500).await;
        let refused = Lane::open(dir.path(), small()).await.err();
        let Some(StorageError::Corrupt { file, .. }) = &refused else {
            panic!("{refused:?}");
        };
        assert_eq!(*file, table);
        flip(&table, position + 1_500).await;
        let (lane, _, recovery) = started(dir.path(), small()).await;
        let producers = &found(&recovery, key(0)).producers;
        assert_eq!(*producers, Some((Offset(1), state)));
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn aborted_transactions_are_found_by_their_offsets() {
    // Proves that a look-up finds exactly the aborted transactions that overlap its offsets, in
    // frozen memtables, tables and merged tables, and that those before the log start are removed.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, owner, _) = started(dir.path(), small()).await;
        for nth in 0..120 {
            append(&lane, key(0), &batch(10, nth, &[1; 2_000])).await;
            owner
                .aborted
                .borrow_mut()
                .entry(key(0))
                .or_default()
                .push(aborted(nth));
        }
        let handed_over = || {
            let left = owner.aborted.borrow().get(&key(0)).map_or(0, Vec::len);
            120 - i64::try_from(left).unwrap()
        };
        let check = async |lane: &Lane, first: i64| {
            for (from, to) in [(0, 1_200), (300, 301), (306, 310), (555, 601), (0, 1)] {
                let expected: Vec<_> = (first..handed_over())
                    .map(aborted)
                    .filter(|one| one.last_offset.0 >= from && one.first_offset.0 < to)
                    .collect();
                let reported = lane.aborted_between(key(0), Offset(from), Offset(to));
                assert_eq!(reported.await.unwrap(), expected, "between {from} and {to}");
            }
        };
        assert!(handed_over() > 20);
        check(&lane, 0).await;
        flush(&lane, 20).await;
        while lane.stats().merges == 0 {
            yield_now().await;
        }
        check(&lane, 0).await;
        lane.close().await.unwrap();
        let (lane, _, _) = started(dir.path(), small()).await;
        check(&lane, 0).await;
        lane.set_log_start(key(0), Offset(302)).await.unwrap();
        let left = lane.aborted_between(key(0), Offset(0), Offset(9_999)).await;
        assert_eq!(left.unwrap().first(), Some(&aborted(30)));
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn a_manifest_does_not_grow_with_producers() {
    // Proves that the size of a manifest does not depend on the number of producers.
    let bytes = [0, 20_000].map(|state_bytes| {
        let dir = tempfile::tempdir().unwrap();
        run_alone(async move {
            let (lane, owner, _) = started(dir.path(), small()).await;
            for index in 0..8 {
                let state = vec![5; state_bytes];
                owner.producers.borrow_mut().insert(key(index), state);
                append(&lane, key(index), &batch(1, 0, b"one")).await;
            }
            flush(&lane, 5).await;
            lane.close().await.unwrap();
            std::fs::metadata(dir.path().join(names::MANIFEST))
                .unwrap()
                .len()
        })
        .unwrap()
    });
    assert!(bytes[1] < bytes[0] + 1_000, "{bytes:?}");
}
