//! Tests damage of indexes, manifests and the WAL, which costs no record.

use std::time::Duration;

use streambus_shards::sim::in_both_worlds;

use super::adopting::{bulk, load, until, verify, writing_once};
use super::scrubbing::flip;
use super::*;
use crate::offline::tests::SoleOwner;
use crate::offline::{self, Depth};
use crate::table::reader::Table;

fn scrubbed() -> LaneConfig {
    LaneConfig {
        scrub_bytes_per_second: 1 << 30,
        scrub_interval: Duration::from_millis(20),
        cache_bytes: 0,
        ..bulk()
    }
}

fn first_table(lane: &Lane) -> Rc<Table> {
    Rc::clone(&lane.state.borrow().partition(key(1)).unwrap().ranges[0].table)
}

async fn assert_sound(dir: &Path) {
    let examined = offline::examine(dir, Depth::Everything, &SoleOwner, &mut |_| {}).await;
    assert_eq!(examined.findings, []);
}

#[test]
fn a_table_with_a_damaged_run_list_footer_or_trailer_is_rewritten() {
    for kind in 0..3 {
        in_both_worlds(0..1, move |dir| async move {
            let lane = writing_once(&dir, scrubbed()).await;
            load(&lane, 0..40).await;
            let table = first_table(&lane);
            let list = table.footer.run_list.unwrap();
            let path = table.path().to_owned();
            let footer = list.position + u64::from(list.bytes).next_multiple_of(4_096);
            let position = [list.position + 40, footer + 9, table.file_bytes - 4_090][kind];
            drop(table);
            lane.close().await.unwrap();
            // A new process has no run list in memory.
            let lane = if kind == 0 {
                flip(&path, position).await;
                writing_once(&dir, scrubbed()).await
            } else {
                let lane = writing_once(&dir, scrubbed()).await;
                flip(&path, position).await;
                lane
            };
            until(|| lane.stats().damage_restored == 1 && is_settled(&lane)).await;
            assert_eq!(lane.damage(), None);
            verify(&lane, 40).await;
            lane.close().await.unwrap();
            assert_sound(&dir).await;
        });
    }
}

#[test]
fn a_repair_rebuilds_a_run_list_and_revives_no_cut_record() {
    in_both_worlds(0..1, |dir| async move {
        let lane = writing_once(&dir, scrubbed()).await;
        // The file also has a dropped partition, and one whose batches go into another table.
        for index in [7, 8] {
            append(&lane, key(index), &batch(1, 1, &[7; 100])).await;
        }
        lane.drop_partition(key(7)).await.unwrap();
        load(&lane, 0..40).await;
        let table = first_table(&lane);
        let list = table.footer.run_list.unwrap();
        let path = table.path().to_owned();
        drop(table);
        lane.truncate_to(key(3), Offset(5)).await.unwrap();
        lane.close().await.unwrap();
        for position in [0, 40, u64::from(list.bytes) - 1] {
            flip(&path, list.position + position).await;
            let examined = offline::examine(&dir, Depth::Listing, &SoleOwner, &mut |_| {}).await;
            assert!(
                examined.is_damaged() && examined.holes.is_empty(),
                "{examined:?}"
            );
            flip(&path, list.position + position).await;
        }
        flip(&path, list.position + 40).await;
        let examined = offline::examine(&dir, Depth::Everything, &SoleOwner, &mut |_| {}).await;
        assert_eq!(offline::repair(examined).await.unwrap(), []);
        assert_sound(&dir).await;
        let lane = writing_once(&dir, scrubbed()).await;
        for (index, count) in [(1, 40), (3, 5), (8, 1)] {
            assert_eq!(
                read_all(&lane, key(index), Offset(0), 1 << 20).await.len(),
                count
            );
        }
        assert_eq!(lane.ends(key(7)), None);
        lane.close().await.unwrap();
    });
}

#[test]
fn the_scrub_has_a_damaged_manifest_or_log_written_again() {
    for is_log in [false, true] {
        in_both_worlds(0..1, move |dir| async move {
            let lane = writing_once(&dir, scrubbed()).await;
            load(&lane, 0..4).await;
            let log = lane.wal_files.path(lane.state.borrow().wal.floor().epoch);
            if is_log {
                flip(&log, 9_000).await;
            } else {
                let path = dir.join("MANIFEST");
                let mut bytes = streambus_shards::disk::read_file(&path).await.unwrap();
                bytes[30] ^= 1;
                streambus_shards::disk::replace_file(&path, bytes)
                    .await
                    .unwrap();
            }
            until(|| {
                lane.tend(crate::samples::WRITE_ONCE);
                lane.stats().damage_restored == 1 && !lane.state.borrow().has_damaged_wal()
            })
            .await;
            lane.close().await.unwrap();
            assert_sound(&dir).await;
            let lane = writing_once(&dir, scrubbed()).await;
            verify(&lane, 4).await;
            lane.close().await.unwrap();
        });
    }
}
