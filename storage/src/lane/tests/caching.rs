//! Tests the effect of the block cache on readers.

use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_shards::disk::COMMITS_EXPECTED;
use streambus_shards::sim::{self, Simulation, in_both_worlds};
use streambus_shards::{Buf, now, run_alone, sleep, spawn};

use super::adopting::{bulk, writing_once};
use super::{append, durable, key, read, settled, small, started};
use crate::cache::{BESIDE_COMMITS, WITHOUT_COMMITS};
use crate::config::LaneConfig;
use crate::lane::memtables::UNREAD;
use crate::lane::{Lane, ReadPlan};
use crate::samples::{batch, place};

const CACHE_BYTES: usize = 512 << 10;

fn caching() -> LaneConfig {
    LaneConfig {
        cache_bytes: CACHE_BYTES,
        read_stride_bytes: 96 << 10,
        ..small()
    }
}

/// Fills two partitions, which are both in tables. Partition 0 is much larger than the cache, and
/// partition 1 smaller.
async fn filled(lane: &Rc<Lane>) {
    for nth in 0..3_000 {
        append(lane, key(0), &batch(1, 5, &[1; 1_500])).await;
        if nth % 20 == 0 {
            append(lane, key(1), &batch(1, 5, &[2; 1_500])).await;
        }
    }
    durable(lane, key(1), Offset(150)).await;
    // Wait for the end of merges, because they replace cached tables.
    settled(lane).await;
}

/// Reads the first hundred batches of partition 1, like a consumer with a small lag. Returns the
/// cache misses.
async fn lagging_reader(lane: &Rc<Lane>) -> u64 {
    let before = lane.stats().cache_misses;
    let mut from = Offset(0);
    while from < Offset(100) {
        from = read(lane, key(1), from, 20_000).await.next_offset;
    }
    lane.stats().cache_misses - before
}

#[test]
fn the_disk_is_asked_for_little_at_a_time_beside_commits() {
    // Proves that reads from the disk are split into small pieces while the lane commits, and only
    // then.
    for seed in 0..3 {
        let report = sim::run(Simulation::new(seed), |world| async move {
            let host = world.add_host([10, 0, 0, 1].into());
            world.disk(host).create_dir_all("/data");
            world.boot(host);
            let on_host = world.spawn_on(host, async {
                let (lane, _, _) = started(Path::new("/data/lane"), caching()).await;
                assert_eq!(lane.cache.depth(), WITHOUT_COMMITS);
                let end = append(&lane, key(0), &batch(1, 5, b"one")).await;
                durable(&lane, key(0), end).await;
                assert_eq!(lane.cache.depth(), BESIDE_COMMITS);
                sleep(COMMITS_EXPECTED).await;
                assert_eq!(lane.cache.depth(), WITHOUT_COMMITS);
            });
            on_host.await;
        });
        assert_eq!(report.result, Ok(()), "seed {seed}");
    }
}

#[test]
fn a_batch_that_does_not_fit_the_answer_does_not_end_reading_ahead() {
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), caching()).await;
        filled(&lane).await;
        let mut from = Offset(0);
        while from < Offset(2_500) {
            from = read(&lane, key(0), from, 100_000).await.next_offset;
            if let ReadPlan::Cold(cold) = lane.read(key(0), from, 100, Offset(3_000)).unwrap() {
                assert_eq!(cold.whole_first(false).read().await.unwrap().bytes, 0);
            }
        }
        assert!(lane.stats().cache_misses <= 2, "{:?}", lane.stats());
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn a_small_cold_batch_keeps_little_memory() {
    // Proves that a read uses at most a third more memory than the size of its batches: a small
    // batch does not keep its block alive, and adjacent batches are not copied.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), caching()).await;
        filled(&lane).await;
        for (bytes_max, from) in [(1, 0), (1, 100), (20_000, 7), (300_000, 0)] {
            let read = read(&lane, key(0), Offset(from), bytes_max).await;
            let kept: usize = read.bufs.iter().map(Buf::backing_capacity).sum();
            assert!(
                kept <= read.bytes + read.bytes / 3,
                "{kept} bytes are kept for {}",
                read.bytes
            );
        }
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn a_reader_of_a_long_backlog_evicts_nobody() {
    // Proves that a long scan does not evict other blocks. One reader reads ten times the size of
    // the cache in small fetches, while another reads the same range repeatedly and finds it in the
    // cache. The cache stays within its limit, and the first reader benefits from reading ahead.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), caching()).await;
        filled(&lane).await;
        let runs = lagging_reader(&lane).await;
        for _ in 0..2 {
            lagging_reader(&lane).await;
        }
        let mut from = Offset(0);
        let mut missed = 0;
        let mut passes = 0;
        let mut reads = 0;
        let begun = lane.stats();
        while from < Offset(2_500) {
            for _ in 0..20 {
                from = read(&lane, key(0), from, 10_000).await.next_offset;
                reads += 1;
            }
            missed += lagging_reader(&lane).await;
            passes += 1;
            assert!(lane.stats().cache_bytes <= CACHE_BYTES as u64);
        }
        assert!(passes > 10, "{passes} passes");
        // Each run may be evicted once, if it was still in the small queue when the scan began.
        assert!(
            missed <= runs,
            "{missed} misses of {runs} runs in {passes} passes"
        );
        let missed = lane.stats().cache_misses - begun.cache_misses - missed;
        assert!(missed < reads / 4, "{missed} of {reads} reads went to disk");
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn a_reader_of_a_long_backlog_reads_each_block_once() {
    // Proves that readers share the strides that are read ahead, and that the bytes are correct.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), caching()).await;
        filled(&lane).await;
        let begun = lane.stats().table_read_bytes;
        let mut from = Offset(0);
        let mut bytes = 0;
        while from < Offset(3_000) {
            let read = read(&lane, key(0), from, 30_000).await;
            let mut expected = batch(1, 5, &[1; 1_500]);
            for held in &read.bufs {
                let mut at = 0;
                while at < held.len() {
                    place(&mut expected, from, LeaderEpoch(0));
                    assert_eq!(held[at..at + expected.len()], expected, "at {from:?}");
                    at += expected.len();
                    from = Offset(from.0 + 1);
                }
            }
            assert_eq!(from, read.next_offset);
            bytes += read.bytes as u64;
        }
        let read = lane.stats().table_read_bytes - begun;
        assert!(read < bytes + bytes / 20, "{read} bytes read for {bytes}");
        lane.close().await.unwrap();
    })
    .unwrap();
}

#[test]
fn readers_of_one_range_share_one_read() {
    // Proves that a range that several readers need at the same time is read once, and that reads
    // work without a cache.
    let dir = tempfile::tempdir().unwrap();
    run_alone(async {
        let (lane, _, _) = started(dir.path(), caching()).await;
        filled(&lane).await;
        lane.close().await.unwrap();
        let mut misses = Vec::new();
        for cache_bytes in [CACHE_BYTES, 0] {
            let config = LaneConfig {
                cache_bytes,
                ..caching()
            };
            let (lane, _, _) = started(dir.path(), config).await;
            let readers: Vec<_> = (0..4)
                .map(|_| {
                    let lane = Rc::clone(&lane);
                    spawn(async move { read(&lane, key(1), Offset(3), 3_000).await })
                })
                .collect();
            for reader in readers {
                assert_eq!(reader.await.bufs.len(), 1);
            }
            let stats = lane.stats();
            assert_eq!(stats.cache_hits > 0, cache_bytes > 0);
            misses.push(stats.cache_misses);
            lane.close().await.unwrap();
        }
        assert_eq!(misses[1], misses[0] * 4);
    })
    .unwrap();
}

/// How long it takes to read batches at all of these offsets at the same time.
async fn time_of(lane: &Rc<Lane>, offsets: &[i64]) -> Duration {
    let began = now();
    let readers: Vec<_> = offsets
        .iter()
        .map(|offset| {
            let lane = Rc::clone(lane);
            let offset = Offset(*offset);
            spawn(async move { read(&lane, key(0), offset, 1).await })
        })
        .collect();
    for (reader, offset) in readers.into_iter().zip(offsets) {
        assert_eq!(reader.await.next_offset, Offset(offset + 1));
    }
    now().since(began)
}

#[test]
fn readers_use_the_disk_in_parallel() {
    // The simulated disk handles any number of reads at once.
    let report = sim::run(Simulation::new(7), |world| async move {
        let host = world.add_host([10, 0, 0, 1].into());
        let disk = world.disk(host);
        disk.create_dir_all("/data");
        world.boot(host);
        let slow = disk.clone();
        let timed = world.spawn_on(host, async move {
            let dir = Path::new("/data/lane");
            let (lane, _, _) = started(dir, caching()).await;
            filled(&lane).await;
            lane.close().await.unwrap();
            let config = LaneConfig {
                table_files_max: 64,
                ..caching()
            };
            let (lane, _, _) = started(dir, config).await;
            slow.slow("/data", 1_000);
            let mut in_turn = Duration::ZERO;
            for reader in 0..8 {
                in_turn += time_of(&lane, &[50 + reader * 100]).await;
            }
            let at_once: Vec<i64> = (0..8).map(|reader| 1_050 + reader * 100).collect();
            let at_once = time_of(&lane, &at_once).await;
            slow.slow("/data", 1);
            lane.close().await.unwrap();
            (in_turn, at_once)
        });
        let (in_turn, at_once) = timed.await;
        assert!(at_once * 2 < in_turn, "{at_once:?} at once, {in_turn:?}");
    });
    report.result.unwrap();
}

/// Reads some partitions in turns, from the start to `end`. Returns the bytes.
async fn read_in_turns(lane: &Rc<Lane>, partitions: i32, end: i64, fetch_bytes: usize) -> u64 {
    let mut positions = vec![Offset(0); partitions as usize];
    let mut bytes = 0;
    while positions.iter().any(|from| from.0 < end) {
        for (index, from) in (0..).zip(&mut positions).filter(|(_, from)| from.0 < end) {
            let read = read(lane, key(index), *from, fetch_bytes).await;
            let mut expected = Vec::new();
            for offset in from.0..read.next_offset.0 {
                let mut one = numbered(index, offset);
                place(&mut one, Offset(offset), LeaderEpoch(0));
                expected.extend(one);
            }
            assert!(
                read.bytes > 0 && Buf::concat(&read.bufs)[..] == expected,
                "{index} {from}"
            );
            (*from, bytes) = (read.next_offset, bytes + read.bytes as u64);
        }
    }
    bytes
}

fn numbered(index: i32, offset: i64) -> Vec<u8> {
    batch(1, offset, &vec![index as u8; 15_000 + offset as usize % 13])
}

async fn write_in_turns(lane: &Lane, partitions: i32, count: i64) {
    for offset in 0..count {
        for index in 0..partitions {
            append(lane, key(index), &numbered(index, offset)).await;
        }
        durable(lane, key(partitions - 1), Offset(offset + 1)).await;
    }
    super::adopting::until(|| super::is_settled(lane)).await;
}

#[test]
fn more_readers_than_the_cache_has_strides_read_each_byte_about_once() {
    for writes_once in [false, true] {
        in_both_worlds(0..1, move |dir| async move {
            let config = LaneConfig {
                wal_file_bytes: 4 << 20,
                memtable_bytes: 4 << 20,
                hot_table_bytes: 4 << 20,
                cache_bytes: 1 << 20,
                read_stride_bytes: 256 << 10,
                table_files_max: 64,
                ..bulk()
            };
            let lane = if writes_once {
                writing_once(&dir, config).await
            } else {
                started(&dir, config).await.0
            };
            write_in_turns(&lane, 16, 50).await;
            let first = lane
                .state
                .borrow()
                .partition(key(0))
                .unwrap()
                .ranges
                .clone();
            assert_eq!(
                first.iter().any(|range| range.table.is_adopted()),
                writes_once
            );
            for fetch_bytes in [1, 16 << 10, 64 << 10, 256 << 10] {
                let before = lane.stats().table_read_bytes;
                let served = read_in_turns(&lane, 16, 32, fetch_bytes).await;
                let read = lane.stats().table_read_bytes - before;
                assert!(
                    read * 10 <= served * 13,
                    "{read} for {served} in fetches of {fetch_bytes}"
                );
            }
            lane.close().await.unwrap();
        });
    }
}

#[test]
fn a_replay_gets_the_memory_of_flushed_memtables_that_nobody_reads() {
    let report = sim::run(Simulation::new(3), |world| async move {
        let host = world.add_host([10, 0, 0, 1].into());
        world.disk(host).create_dir_all("/data");
        world.boot(host);
        let on_host = world.spawn_on(host, async {
            let config = LaneConfig {
                memtables_kept_bytes: 3 << 20,
                ..caching()
            };
            let (lane, _, _) = started(Path::new("/data/lane"), config).await;
            write_in_turns(&lane, 1, 500).await;
            let is_in_memory = |offset| {
                let plan = lane.read(key(0), Offset(offset), 1, Offset(500));
                matches!(plan, Ok(ReadPlan::Ready(_)))
            };
            let oldest = (0..500).find(|offset| is_in_memory(*offset)).unwrap();
            // How often eight replays read their megabyte and a half, beside a reader at an offset.
            let replays = async |tail| {
                sleep(UNREAD).await;
                let before = lane.stats().table_read_bytes;
                let mut bytes = 0;
                for _ in 0..8 {
                    assert!(is_in_memory(tail), "the reader at {tail} is displaced");
                    bytes = read_in_turns(&lane, 1, 100, 50_000).await;
                    let stats = lane.stats();
                    let limit = (CACHE_BYTES + (3 << 20)) as u64;
                    assert!(stats.cache_bytes + stats.memtables_kept_bytes <= limit);
                }
                (lane.stats().table_read_bytes - before) / bytes
            };
            assert!(replays(oldest).await >= 4);
            assert!(replays(480).await <= 1);
            // New records take the memory back.
            for offset in 500..800 {
                append(&lane, key(0), &numbered(0, offset)).await;
            }
            super::adopting::until(|| super::is_settled(&lane)).await;
            assert!(lane.stats().cache_bytes < 2 * CACHE_BYTES as u64);
        });
        on_host.await;
    });
    report.result.unwrap();
}
