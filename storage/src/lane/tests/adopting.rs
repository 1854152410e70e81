//! Tests the formats of cluster version 3: adopted tables and the catalog.

use std::time::Duration;

use streambus_shards::sim::{self, Simulation, in_both_worlds};
use streambus_shards::{disk, sleep};

use super::scrubbing::flip;
use super::*;
use crate::config::AdoptionRules;
use crate::manifest::Manifest;
use crate::samples::{WRITE_ONCE, adopting, place};

/// Files of 1 MiB, and commits of 32 KiB count as bulk work.
pub(super) fn bulk() -> LaneConfig {
    LaneConfig {
        wal_file_bytes: 1 << 20,
        memtable_bytes: 1 << 20,
        commit_bytes_max: 256 << 10,
        cache_bytes: 1 << 20,
        read_stride_bytes: 64 << 10,
        adoption: Some(AdoptionRules {
            commit_bytes_min: 32 << 10,
            ..AdoptionRules::default()
        }),
        ..small()
    }
}

pub(super) async fn writing_once(dir: &Path, config: LaneConfig) -> Rc<Lane> {
    let (lane, _, _) = started(dir, config).await;
    lane.tend(WRITE_ONCE);
    until(|| lane.state.borrow().writes_once).await;
    lane
}

pub(super) async fn until(holds: impl Fn() -> bool) {
    for _ in 0..600_000 {
        if holds() {
            return;
        }
        sleep(Duration::from_millis(1)).await;
    }
    panic!("it never came about");
}

fn nth_batch(nth: i64) -> Vec<u8> {
    batch(1, nth, &vec![nth as u8; 15_000 + nth as usize % 13])
}

/// Appends batches of 15 kB to four partitions, a commit of 120 kB at a time.
pub(super) async fn load(lane: &Lane, offsets: std::ops::Range<i64>) {
    for nth in offsets {
        for index in 0..4 {
            append(lane, key(index), &nth_batch(nth)).await;
        }
        if nth % 2 == 1 {
            durable(lane, key(3), Offset(nth + 1)).await;
            until(|| lane.state.borrow().wal.can_roll()).await;
        }
    }
    until(|| is_settled(lane)).await;
}

pub(super) async fn verify(lane: &Rc<Lane>, count: i64) {
    for index in 0..4 {
        let expected = (0..count).map(|nth| {
            let mut bytes = nth_batch(nth);
            place(&mut bytes, Offset(nth), LeaderEpoch(0));
            (Offset(nth), bytes)
        });
        let found = read_all(lane, key(index), Offset(0), 200_000).await;
        assert!(found.into_iter().eq(expected), "partition {index}");
    }
}

async fn manifest(dir: &Path) -> Manifest {
    Manifest::decode(&disk::read_file(&dir.join("MANIFEST")).await.unwrap()).unwrap()
}

#[test]
fn adopted_tables_are_merged_only_if_their_parts_are_small_and_many() {
    for (hot_table_bytes, unmerged_index_bytes, is_merged) in [
        (1 << 20, 0, false),
        (16 << 20, 2 << 10, true),
        (16 << 20, 10 << 10, false),
    ] {
        in_both_worlds(0..1, move |dir| async move {
            let config = LaneConfig {
                hot_table_bytes,
                unmerged_index_bytes,
                merge_fan_in: 4,
                merge_table_bytes_max: 64 << 20,
                ..bulk()
            };
            let lane = writing_once(&dir, config).await;
            load(&lane, 0..150).await;
            settled(&lane).await;
            assert_eq!(lane.stats().merges > 0, is_merged, "{:?}", lane.stats());
            lane.close().await.unwrap();
        });
    }
}

#[test]
fn bulk_work_is_written_once() {
    in_both_worlds(0..2, |dir| async move {
        let lane = writing_once(&dir, bulk()).await;
        load(&lane, 0..300).await;
        let stats = lane.stats();
        assert!(
            stats.written_bytes() * 100 < stats.appended_bytes * 110,
            "{stats:?}"
        );
        verify(&lane, 300).await;
        let read = lane.stats().table_read_bytes;
        assert!(read <= stats.appended_bytes, "{read} bytes were read");
        let hit = lane
            .offset_for_timestamp(key(2), 77, ALL)
            .await
            .unwrap_err();
        // The samples have no real records, so the search ends at the right batch.
        assert!(matches!(
            hit,
            StorageError::Undecodable {
                offset: Offset(77),
                ..
            }
        ));
        lane.close().await.unwrap();
        let (lane, _, _) = started(
            &dir,
            LaneConfig {
                adoption: None,
                ..bulk()
            },
        )
        .await;
        load(&lane, 300..340).await;
        assert_eq!(lane.stats().adopted_bytes, 0);
        verify(&lane, 340).await;
        lane.close().await.unwrap();
    });
}

#[test]
fn bursts_are_written_once_and_a_long_rest_prepares_for_small_commits() {
    let report = sim::run(Simulation::new(1), |world| async move {
        let host = world.add_host([10, 0, 0, 1].into());
        world.disk(host).create_dir_all("/data");
        world.boot(host);
        let bursts = async {
            let lane = writing_once(Path::new("/data/lane"), bulk()).await;
            let rest = async |seconds| {
                for _ in 0..seconds {
                    sleep(Duration::from_secs(1)).await;
                    lane.tend(WRITE_ONCE);
                }
            };
            load(&lane, 0..60).await;
            let before = lane.stats();
            for burst in 6..30 {
                rest(5).await;
                load(&lane, 10 * burst..10 * burst + 10).await;
            }
            let after = lane.stats();
            assert_eq!(after.zeroed_bytes, before.zeroed_bytes);
            let appended = after.appended_bytes - before.appended_bytes;
            let written = after.written_bytes() - before.written_bytes();
            assert!(written * 100 < appended * 110, "{after:?}");
            rest(65).await;
            assert_eq!(lane.stats().zeroed_bytes - before.zeroed_bytes, 2 << 20);
            verify(&lane, 300).await;
        };
        world.spawn_on(host, bursts).await;
    });
    assert_eq!(report.result, Ok(()));
}

#[test]
fn no_new_format_is_written_before_the_owner_allows_it() {
    in_both_worlds(0..1, |dir| async move {
        let (lane, _, _) = started(
            &dir,
            LaneConfig {
                manifest_tables_max: 1,
                ..bulk()
            },
        )
        .await;
        lane.tend(LaneConditions::default());
        load(&lane, 0..60).await;
        assert_eq!(
            (manifest(&dir).await.version, lane.stats().adopted_bytes),
            (4, 0)
        );
        let epoch = lane.state.borrow().wal.durable().epoch;
        let wal = disk::read_file(&lane.wal_files.path(epoch)).await.unwrap();
        assert_eq!(
            wal[4_096 + 64..][..4],
            *b"\x01\x00WR",
            "a batch without flags"
        );
        lane.tend(WRITE_ONCE);
        load(&lane, 60..140).await;
        assert_eq!(manifest(&dir).await.version, 5);
        assert!(lane.stats().adopted_bytes > 2 << 20);
        verify(&lane, 140).await;
        lane.close().await.unwrap();
    });
}

#[test]
fn small_commits_after_bulk_work_get_a_written_file() {
    in_both_worlds(0..2, |dir| async move {
        let lane = writing_once(&dir, bulk()).await;
        let is_written = || {
            let wal = &lane.state.borrow().wal;
            wal.ring
                .get(wal.place().epoch)
                .is_some_and(|file| file.is_written)
        };
        load(&lane, 0..100).await;
        assert!(!is_written(), "bulk work writes no zeros");
        for _ in 0..80 {
            let end = append(&lane, key(9), &batch(1, 5, b"small")).await;
            durable(&lane, key(9), end).await;
        }
        until(is_written).await;
        lane.close().await.unwrap();
        let (lane, _, _) = started(&dir, bulk()).await;
        verify(&lane, 100).await;
        assert_eq!(lane.ends(key(9)).unwrap().end, Offset(80));
        lane.close().await.unwrap();
    });
}

async fn cold(lane: &Rc<Lane>, offset: i64) -> Result<Batches, StorageError> {
    match lane.read(key(1), Offset(offset), 1, ALL)? {
        ReadPlan::Cold(cold) => cold.read().await,
        ReadPlan::Ready(_) => panic!("it is in memory"),
    }
}

#[test]
fn a_damaged_run_is_never_served_and_comes_back_from_a_replica() {
    // Bytes 7 and 15 are in the offset and the leader epoch, which the batch's own CRC leaves out.
    in_both_worlds(0..1, |dir| async move {
        let config = LaneConfig {
            cache_bytes: 0,
            scrub_bytes_per_second: 0,
            ..bulk()
        };
        let lane = writing_once(&dir, config).await;
        load(&lane, 0..40).await;
        let range = lane.state.borrow().partition(key(1)).unwrap().ranges[0].clone();
        let list = range
            .table
            .run_list()
            .await
            .unwrap()
            .expect("it is adopted");
        let run = &list.within(&(range.part().position..u64::MAX))[5];
        for byte in [7, 11, 15, 18, 40, 9_000] {
            flip(range.table.path(), run.in_file.start + byte).await;
            assert!(matches!(
                cold(&lane, 5).await,
                Err(StorageError::Corrupt { .. })
            ));
            for neighbour in [4, 6] {
                assert_eq!(
                    cold(&lane, neighbour).await.unwrap().next_offset.0,
                    neighbour + 1
                );
            }
            let [damaged] = lane.damaged_blocks()[..] else {
                panic!("one place")
            };
            for (epoch, is_restored) in [(1, false), (0, true)] {
                let replica = async |_, from: Offset| {
                    let mut bytes = nth_batch(from.0);
                    place(&mut bytes, from, LeaderEpoch(epoch));
                    Some(bytes.into())
                };
                assert_eq!(lane.restore(damaged, replica).await.unwrap(), is_restored);
            }
            assert_eq!(lane.damage(), None);
            verify(&lane, 40).await;
        }
        flip(range.table.path(), run.in_file.start + 9_000).await;
        streambus_planted::plant(Some("skip-run-crc"));
        assert!(cold(&lane, 5).await.is_ok(), "only that check refuses it");
        streambus_planted::plant(None);
        lane.close().await.unwrap();
    });
}

#[test]
fn the_scrub_has_a_damaged_catalog_replaced() {
    in_both_worlds(0..2, |dir| async move {
        let config = |scrub_bytes_per_second| LaneConfig {
            manifest_tables_max: 8,
            merge_budget_percent: 0,
            scrub_bytes_per_second,
            scrub_interval: Duration::from_millis(20),
            ..adopting(small())
        };
        let lane = writing_once(&dir, config(64 << 20)).await;
        load(&lane, 0..50).await;
        let passes = lane.stats().scrub_passes;
        while lane.stats().scrub_passes < passes + 3 {
            sleep(Duration::from_millis(10)).await;
        }
        let catalog = async || manifest(&dir).await.catalog.unwrap().id;
        let damaged = catalog().await;
        let path = dir.join(crate::names::catalog(damaged));
        super::super::flush::write_synced(&path, vec![7; 100])
            .await
            .unwrap();
        let replaced = async {
            while catalog().await == damaged {
                sleep(Duration::from_millis(10)).await;
            }
        };
        streambus_shards::timeout(Duration::from_mins(1), replaced)
            .await
            .unwrap();
        lane.close().await.unwrap();
        let (lane, ..) = started(&dir, config(0)).await;
        verify(&lane, 50).await;
        lane.close().await.unwrap();
    });
}

#[test]
fn a_manifest_stays_small_beside_many_tables() {
    in_both_worlds(0..2, |dir| async move {
        let config = || LaneConfig {
            manifest_tables_max: 8,
            ..adopting(small())
        };
        let lane = writing_once(&dir, config()).await;
        load(&lane, 0..200).await;
        assert!(lane.stats().tables > 50);
        lane.close().await.unwrap();
        let found = manifest(&dir).await;
        assert!(found.tables.len() <= 8, "{}", found.tables.len());
        let names = disk::list(&dir).unwrap();
        assert_eq!(
            names
                .iter()
                .filter(|name| name.starts_with("catalog-"))
                .count(),
            1
        );
        let (lane, _, recovery) = started(&dir, config()).await;
        assert!(recovery.quarantined.is_empty());
        verify(&lane, 200).await;
        lane.close().await.unwrap();
        let catalog = dir.join(crate::names::catalog(
            manifest(&dir).await.catalog.unwrap().id,
        ));
        disk::remove_file(&catalog).await.unwrap();
        let refused = Lane::open(&dir, config()).await.err();
        assert!(matches!(refused, Some(StorageError::Corrupt { file, .. }) if file == catalog));
    });
}
