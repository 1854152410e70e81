//! Tests small keyed batches in a long history: merged indexes, shared reads, and what both cost.

use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use streambus_shards::sim::{self, Simulation, in_both_worlds};
use streambus_shards::{disk, sleep};

use super::adopting::{until, writing_once};
use super::scrubbing::flip;
use super::*;
use crate::config::AdoptionRules;
use crate::lane::tables::LiveTable;
use crate::offline::tests::SoleOwner;
use crate::offline::{self, Depth};
use crate::samples::{WRITE_ONCE, place};
use crate::table::reader::Table;

const PARTITIONS: i32 = 24;
/// The batches of each partition that fill about one file.
const FILE_BATCHES: i64 = 10;
const SIXTH_VERSION: LaneConditions = LaneConditions {
    may_merge_indexes: true,
    ..WRITE_ONCE
};

/// Files and a cache of 2 MiB. No table is spared, and the indexes of four are merged.
fn keyed() -> LaneConfig {
    LaneConfig {
        wal_file_bytes: 2 << 20,
        memtable_bytes: 2 << 20,
        cache_bytes: 2 << 20,
        read_stride_bytes: 128 << 10,
        hot_table_bytes: 1 << 20,
        merge_fan_in: 4,
        unmerged_index_bytes: 0,
        scrub_bytes_per_second: 0,
        adoption: Some(AdoptionRules {
            commit_bytes_min: 32 << 10,
            ..AdoptionRules::default()
        }),
        ..LaneConfig::default()
    }
}

fn scrubbed() -> LaneConfig {
    LaneConfig {
        scrub_bytes_per_second: 1 << 30,
        scrub_interval: Duration::from_millis(20),
        ..keyed()
    }
}

/// Runs a test on a simulated disk, where waiting for minutes takes no time.
fn simulated<F: Future<Output = ()> + 'static>(test: impl FnOnce(PathBuf) -> F + 'static) {
    let report = sim::run(Simulation::new(1), |world| async move {
        let host = world.add_host([10, 0, 0, 1].into());
        world.disk(host).create_dir_all("/data");
        world.boot(host);
        world.spawn_on(host, test("/data/lane".into())).await;
    });
    assert_eq!(report.result, Ok(()));
}

async fn opened(dir: &Path, config: LaneConfig) -> Rc<Lane> {
    let lane = writing_once(dir, config).await;
    lane.tend(SIXTH_VERSION);
    lane
}

/// A batch of 4 to 13 kB, as Kafka's producer makes them of random keys.
fn nth_batch(index: i32, nth: i64) -> Vec<u8> {
    let chance = (nth as u64 * 31 + index as u64).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 40;
    let payload = vec![nth as u8 ^ index as u8; 4_000 + chance as usize % 9_000];
    batch(1, nth, &payload)
}

async fn load(lane: &Lane, offsets: Range<i64>) {
    load_each(lane, PARTITIONS, offsets).await;
}

/// Appends a batch to each partition in each commit.
async fn load_each(lane: &Lane, partitions: i32, offsets: Range<i64>) {
    for nth in offsets {
        for index in 0..partitions {
            append(lane, key(index), &nth_batch(index, nth)).await;
        }
        durable(lane, key(partitions - 1), Offset(nth + 1)).await;
        until(|| lane.state.borrow().wal.can_roll()).await;
    }
    until(|| is_settled(lane)).await;
}

/// Reads one fetch of a partition and checks its bytes. Returns the next offset.
async fn fetch(lane: &Rc<Lane>, index: i32, from: Offset) -> Offset {
    // That is Kafka's 1 MiB with the default sizes.
    let max_bytes = (lane.state.borrow().config.memtable_bytes / 64).max(64 << 10);
    let read = read(lane, key(index), from, max_bytes).await;
    let mut expected = Vec::new();
    for nth in from.0..read.next_offset.0 {
        let mut bytes = nth_batch(index, nth);
        place(&mut bytes, Offset(nth), LeaderEpoch(0));
        expected.append(&mut bytes);
    }
    let is_same = *Buf::concat(&read.bufs) == *expected && !expected.is_empty();
    assert!(is_same, "partition {index} from {from}");
    read.next_offset
}

/// Reads these partitions from start to end as one consumer does: each fetch asks for all.
async fn consume(lane: &Rc<Lane>, partitions: Range<i32>) {
    let ends = |index| lane.ends(key(index)).unwrap();
    let mut readers: Vec<_> = partitions.map(|index| (index, ends(index).start)).collect();
    while !readers.is_empty() {
        readers.retain(|(index, from)| *from < ends(*index).end);
        for (index, from) in &mut readers {
            *from = fetch(lane, *index, *from).await;
        }
    }
}

/// What a consumer of these partitions asks of the device: its requests for each MiB, and its bytes
/// for each hundred.
async fn cost_of_reading(lane: &Rc<Lane>, partitions: Range<i32>) -> (u64, u64) {
    let in_tables = |index| {
        let state = lane.state.borrow();
        let ranges = state.partition(key(index)).unwrap().ranges.iter();
        ranges
            .map(crate::partition::TableRange::batch_bytes)
            .sum::<u64>()
    };
    let bytes: u64 = partitions.clone().map(in_tables).sum();
    let before = lane.stats();
    consume(lane, partitions).await;
    let after = lane.stats();
    let requests = after.device_reads - before.device_reads;
    let read = after.device_read_bytes - before.device_read_bytes;
    let cost = ((requests << 20) / bytes, read * 100 / bytes);
    println!("{cost:?}: requests for each MiB, and bytes for each hundred");
    cost
}

fn index_files(dir: &Path) -> Vec<PathBuf> {
    let names = disk::list(dir).unwrap();
    let names = names.iter().filter(|name| name.starts_with("index-"));
    names.map(|name| dir.join(name)).collect()
}

fn first_table(lane: &Lane) -> Rc<Table> {
    Rc::clone(&lane.state.borrow().partition(key(0)).unwrap().ranges[0].table)
}

fn parts_in_memory(lane: &Lane) -> usize {
    let tables = &lane.state.borrow().tables;
    tables.iter().map(|it| it.table.footer.parts.len()).sum()
}

/// Closes the lane, has its files verified, and opens it again.
async fn reopened(lane: Rc<Lane>, dir: &Path, config: LaneConfig) -> Rc<Lane> {
    lane.close().await.unwrap();
    let examined = offline::examine(dir, Depth::Everything, &SoleOwner, &mut |_| {}).await;
    assert_eq!(examined.findings, []);
    opened(dir, config).await
}

/// Lets the pauses of rewrites pass.
async fn tended(lane: &Lane, conditions: LaneConditions, seconds: u64) {
    for _ in 0..seconds {
        lane.tend(conditions);
        sleep(Duration::from_secs(1)).await;
    }
    until(|| is_settled(lane)).await;
}

#[test]
fn small_keyed_batches_are_written_once_and_their_index_stays_small() {
    simulated(|dir| async move {
        // The parts of eight tables.
        let budget = 8 * PARTITIONS as usize;
        let config = || LaneConfig {
            unmerged_index_bytes: budget * crate::merge::PART_MEMORY_BYTES,
            ..keyed()
        };
        let lane = opened(&dir, config()).await;
        load(&lane, 0..40 * FILE_BATCHES).await;
        let stats = lane.stats();
        let written = stats.written_bytes() * 100 / stats.appended_bytes;
        println!("{written} bytes written for each hundred");
        assert!(written < 115 && stats.merges == 0, "{stats:?}");
        let parts_max = budget + stats.index_merges as usize * PARTITIONS as usize;
        assert!(stats.index_merges >= 7, "{stats:?}");
        assert!(parts_in_memory(&lane) <= parts_max);
        let lane = reopened(lane, &dir, config()).await;
        // Only the last index may be newer than the manifest.
        assert!(parts_in_memory(&lane) <= parts_max + 3 * PARTITIONS as usize);
        assert_eq!(lane.stats().tables, stats.tables);
        let (requests, bytes) = cost_of_reading(&lane, 0..PARTITIONS).await;
        assert!(bytes <= 130 && requests <= 50);
    });
}

#[test]
#[ignore = "slow"]
fn random_keys_cost_as_little_with_the_default_sizes() {
    // Two tables stay as they are, and eight get a merged index.
    let config = || LaneConfig {
        unmerged_index_bytes: 400 * crate::merge::PART_MEMORY_BYTES,
        scrub_bytes_per_second: 0,
        ..LaneConfig::default()
    };
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let lane = opened(dir.path(), config()).await;
        load_each(&lane, 100, 0..790).await;
        let stats = lane.stats();
        let written = stats.written_bytes() * 1_000 / stats.appended_bytes;
        println!("{written} bytes written for each thousand");
        assert!(written < 1_150 && stats.index_merges == 1, "{stats:?}");
        let (requests, bytes) = cost_of_reading(&lane, 0..100).await;
        assert!(bytes <= 130 && requests <= 50);
        consume(&lane, 0..100).await;
        until(|| is_settled(&lane)).await;
        assert_eq!(lane.stats().merges, 0, "shared reads are no reason to sort");
        lane.close().await.unwrap();
        let lane = opened(dir.path(), config()).await;
        let (requests, _) = cost_of_reading(&lane, 7..8).await;
        assert!(requests <= 2 * 85);
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn readers_of_many_partitions_share_their_reads() {
    // Without and with merged indexes, and with a cache that lets each reader read ahead.
    for (unmerged_index_bytes, cache_bytes) in [(1 << 20, 2 << 20), (0, 2 << 20), (0, 16 << 20)] {
        simulated(move |dir| async move {
            let config = LaneConfig {
                unmerged_index_bytes,
                cache_bytes,
                ..keyed()
            };
            let lane = opened(&dir, config).await;
            load(&lane, 0..20 * FILE_BATCHES).await;
            let (requests, bytes) = cost_of_reading(&lane, 0..PARTITIONS).await;
            assert!(bytes <= 130 && requests <= 50);
        });
    }
}

#[test]
fn a_lone_reader_that_returns_gets_sorted_tables() {
    simulated(|dir| async move {
        let config = LaneConfig {
            cache_bytes: 256 << 10,
            ..keyed()
        };
        let lane = opened(&dir, config).await;
        load(&lane, 0..9 * FILE_BATCHES).await;
        // Runs of 12 KiB make 85 requests for each MiB.
        let (requests, _) = cost_of_reading(&lane, 3..4).await;
        assert!((85..=2 * 85).contains(&requests));
        until(|| is_settled(&lane)).await;
        assert_eq!(lane.stats().merges, 0, "one read is no reason");
        consume(&lane, 3..4).await;
        until(|| is_settled(&lane)).await;
        let (requests, _) = cost_of_reading(&lane, 3..4).await;
        assert!(requests <= 30, "{:?}", lane.stats());
        consume(&lane, 0..PARTITIONS).await;
    });
}

#[test]
fn no_index_is_written_before_the_owner_allows_it() {
    simulated(|dir| async move {
        let lane = writing_once(&dir, keyed()).await;
        load(&lane, 0..6 * FILE_BATCHES).await;
        assert!(lane.stats().merges > 0 && index_files(&dir).is_empty());
        lane.tend(SIXTH_VERSION);
        let merges = lane.stats().merges;
        load(&lane, 6 * FILE_BATCHES..12 * FILE_BATCHES).await;
        assert!(lane.stats().merges == merges && !index_files(&dir).is_empty());
    });
}

#[test]
fn a_missing_stale_or_damaged_index_is_rebuilt() {
    #[derive(Debug, Clone, Copy)]
    enum FileFault {
        Missing,
        /// A flipped bit in this block, counted from the end of the file.
        Flipped(u64),
    }
    // The trailer, the head, a page, and the copy of a footer.
    let faults = [1, 2, 5, 13].map(FileFault::Flipped);
    for fault in faults.into_iter().chain([FileFault::Missing]) {
        for is_running in [false, true] {
            simulated(move |dir| async move {
                let mut lane = opened(&dir, keyed()).await;
                load(&lane, 0..6 * FILE_BATCHES).await;
                let old = first_table(&lane).path().to_owned();
                let bytes = first_table(&lane).merged().unwrap().file_bytes;
                let spoil = async || match fault {
                    FileFault::Missing => disk::remove_file(&old).await.unwrap(),
                    FileFault::Flipped(block) => flip(&old, bytes - block * 4_096 + 9).await,
                };
                lane.close().await.unwrap();
                if is_running {
                    lane = opened(&dir, scrubbed()).await;
                    spoil().await;
                } else {
                    spoil().await;
                    lane = opened(&dir, scrubbed()).await;
                }
                consume(&lane, 0..PARTITIONS).await;
                until(|| lane.stats().index_merges == 1 && !disk::exists(&old)).await;
                assert!(first_table(&lane).merged().is_some(), "{fault:?}");
                assert_eq!((lane.damage(), lane.stats().rewritten_bytes), (None, 0));
                consume(&lane, 0..2).await;
            });
        }
    }
}

#[test]
fn a_member_that_cannot_be_read_stays_out_of_the_next_index() {
    simulated(|dir| async move {
        let lane = opened(&dir, keyed()).await;
        load(&lane, 0..6 * FILE_BATCHES).await;
        let merged = first_table(&lane);
        let member = merged.member_ids().next().unwrap();
        let source = disk::remove_file(&dir.join("missing")).await.unwrap_err();
        let error = StorageError::disk(&dir.join(crate::names::table(member)), source);
        lane.set_unreadable(merged.id(), &error);
        drop(merged);
        tended(&lane, SIXTH_VERSION, 5).await;
        assert_eq!(lane.stats().index_splits, 1);
        assert_eq!(first_table(&lane).id(), member);
    });
}

async fn is_readable(lane: &Rc<Lane>, key: PartitionKey, offset: Offset) -> bool {
    match lane.read(key, offset, 1, offset.next()).unwrap() {
        ReadPlan::Ready(_) => true,
        ReadPlan::Cold(cold) => cold.read().await.is_ok(),
    }
}

/// Deletes a merged index of four tables, and damages the trailers of the members in `damaged`.
async fn lose_an_index_and_members(dir: PathBuf, damaged: &[usize]) {
    let config = || LaneConfig {
        memtables_kept_bytes: 0,
        ..keyed()
    };
    let (lane, owner, _) = started(&dir, config()).await;
    owner.truncates.set(true);
    lane.tend(SIXTH_VERSION);
    until(|| lane.state.borrow().writes_once).await;
    load(&lane, 0..6 * FILE_BATCHES).await;
    lane.truncate_to(key(0), Offset(15)).await.unwrap();
    let merged = first_table(&lane);
    let mut members = Vec::new();
    for member in &merged.merged().unwrap().members {
        members.push(merged.open_member(member).await.unwrap());
    }
    let flip_trailers = async || {
        for table in damaged.iter().map(|number| &members[*number]) {
            flip(table.path(), table.file_bytes - 4_090).await;
        }
    };
    let damaged_entries = || {
        let state = lane.state.borrow();
        let all = state.tables.iter().flat_map(LiveTable::entries);
        let is_damaged = |id| damaged.iter().any(|number| members[*number].id() == id);
        all.filter(|entry| is_damaged(entry.id)).collect::<Vec<_>>()
    };
    let entries = damaged_entries();
    flip_trailers().await;
    disk::remove_file(merged.path()).await.unwrap();
    lane.table_files.close(merged.id());
    drop(merged);
    // This read finds out that the index is gone. The truncation has only cached the first page.
    assert!(!is_readable(&lane, key(PARTITIONS - 1), Offset(0)).await);
    tended(&lane, SIXTH_VERSION, 2).await;

    for (number, table) in members.iter().enumerate() {
        let is_sound = !damaged.contains(&number);
        for part in table.footer.parts.iter().filter(|it| it.key != key(0)) {
            for offset in [part.start, Offset(part.end.0 - 1)] {
                let found = is_readable(&lane, part.key, offset).await;
                assert_eq!(found, is_sound, "{damaged:?}: table {number} at {offset}");
            }
        }
    }
    assert_eq!(lane.damage().unwrap().0, damaged.len());
    assert_eq!(damaged_entries(), entries);

    // The damage was only in the reads.
    flip_trailers().await;
    drop(members);
    tended(&lane, SIXTH_VERSION, 70).await;
    consume(&lane, 0..PARTITIONS).await;
    let lane = reopened(lane, &dir, config()).await;
    assert_eq!(lane.ends(key(0)).unwrap().end, Offset(15));
}

#[test]
fn sound_members_stay_readable_if_their_index_and_other_members_are_damaged() {
    for damaged in [&[1][..], &[1, 2], &[0, 3]] {
        simulated(move |dir| lose_an_index_and_members(dir, damaged));
    }
}

#[test]
#[should_panic(expected = "table 0 at 0")]
fn a_split_that_gives_up_is_found() {
    streambus_planted::plant(Some("split-all-or-nothing"));
    simulated(|dir| lose_an_index_and_members(dir, &[1]));
}

#[test]
fn a_truncation_within_an_index_outlasts_it() {
    in_both_worlds(0..1, |dir| async move {
        let (lane, owner, _) = started(&dir, keyed()).await;
        owner.truncates.set(true);
        lane.tend(SIXTH_VERSION);
        until(|| lane.state.borrow().writes_once).await;
        load(&lane, 0..6 * FILE_BATCHES).await;
        let stale = first_table(&lane).path().to_owned();
        lane.truncate_to(key(0), Offset(15)).await.unwrap();
        // After these flushes, only the entries of the members know of the truncation.
        for _ in 0..600 {
            append(&lane, key(99), &nth_batch(0, 1)).await;
        }
        until(|| is_settled(&lane)).await;
        assert_eq!(first_table(&lane).path(), stale);
        let lane = reopened(lane, &dir, keyed()).await;
        assert_eq!(lane.ends(key(0)).unwrap().end, Offset(15));
        assert!(!disk::exists(&stale));
        consume(&lane, 0..PARTITIONS).await;
        lane.close().await.unwrap();
    });
}

#[test]
fn damage_in_a_member_is_handled_as_in_any_table() {
    simulated(|dir| async move {
        let lane = opened(&dir, scrubbed()).await;
        load(&lane, 0..6 * FILE_BATCHES).await;
        let merged = first_table(&lane);
        let members = &merged.merged().unwrap().members;
        let path = |number: usize| merged.path_of(members[number].entry.id);
        let run = merged.runs(&(0..1)).await.unwrap().remove(0).run;
        // The trailer of one member, whose footer only the index has then, and a batch of another.
        flip(&path(2), members[2].entry.file_bytes - 4_090).await;
        flip(&path(0), run.in_file.start + 100).await;
        drop(merged);
        until(|| lane.stats().rewritten_bytes > 0 && lane.damaged_blocks().len() == 1).await;
        let replica = async |partition: PartitionKey, from: Offset| {
            let mut bytes = nth_batch(partition.index, from.0);
            place(&mut bytes, from, LeaderEpoch(0));
            Some(bytes.into())
        };
        assert!(
            lane.restore(lane.damaged_blocks()[0], replica)
                .await
                .unwrap()
        );
        until(|| lane.damage().is_none() && is_settled(&lane)).await;
        consume(&lane, 0..PARTITIONS).await;
        reopened(lane, &dir, keyed()).await;
    });
}

#[test]
fn retention_deletes_the_members_of_an_index_without_a_rewrite() {
    simulated(|dir| async move {
        let lane = opened(&dir, keyed()).await;
        let retained = 12 << 20;
        for round in 0..15 {
            let start = 2 * round * FILE_BATCHES;
            load(&lane, start..start + 2 * FILE_BATCHES).await;
            let limit = Some(retained / PARTITIONS as u64);
            for index in 0..PARTITIONS {
                lane.enforce_retention(key(index), None, limit, ALL, 0);
            }
            until(|| is_settled(&lane)).await;
            assert!(lane.stats().table_bytes < retained + (7 << 20));
        }
        let stats = lane.stats();
        assert!(stats.index_splits >= 4, "{stats:?}");
        assert!(stats.written_bytes() * 100 < stats.appended_bytes * 115);
        consume(&lane, 0..PARTITIONS).await;
        for index in 0..PARTITIONS {
            lane.drop_partition(key(index)).await.unwrap();
        }
        until(|| is_settled(&lane)).await;
        let mut names = disk::list(&dir).unwrap();
        names.retain(|name| name.starts_with("table-") || name.starts_with("index-"));
        assert_eq!(names, [""; 0]);
    });
}

#[test]
fn deleted_records_in_an_index_give_their_space_back() {
    let tight = LaneConditions {
        dead_percent_max: Some(4),
        ..SIXTH_VERSION
    };
    let short = LaneConditions {
        is_short_of_space: true,
        ..SIXTH_VERSION
    };
    // The partitions that expire, the disk, the time, and the share that may stay dead, in percent.
    // Only a sweep, ten minutes after the start, frees a small share on a roomy disk.
    let cases = [
        ("mixed retention", 10, SIXTH_VERSION, 400, 2),
        ("a tight disk", 3, tight, 5, 4),
        ("a full disk", 1, short, 5, 1),
        ("a sweep", 1, SIXTH_VERSION, 700, 1),
    ];
    for (case, expiring, conditions, seconds, dead_percent_max) in cases {
        simulated(move |dir| async move {
            let lane = opened(&dir, keyed()).await;
            load(&lane, 0..9 * FILE_BATCHES).await;
            assert_eq!(lane.stats().index_merges, 2);
            for index in 0..expiring {
                lane.retain_from(key(index), Offset(9 * FILE_BATCHES));
            }
            tended(&lane, conditions, seconds).await;
            let stats = lane.stats();
            let is_freed = stats.dead_bytes * 100 <= stats.table_bytes * dead_percent_max;
            assert!(is_freed && stats.index_splits > 0, "{case}: {stats:?}");
            let lane = reopened(lane, &dir, keyed()).await;
            consume(&lane, 0..PARTITIONS).await;
        });
    }
}
