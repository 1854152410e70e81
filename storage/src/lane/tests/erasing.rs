//! Tests that deleted records leave the disk, and that their space comes back.

use std::time::Duration;

use streambus_shards::sim::{self, Simulation};
use streambus_shards::{disk, sleep};

use super::adopting::{bulk, load, until, verify, writing_once};
use super::*;
use crate::samples::WRITE_ONCE;

const DIR: &str = "/data/lane";
const SECRET: &[u8] = b"to be forgotten";

fn simulated(test: impl Future<Output = ()> + 'static) {
    let report = sim::run(Simulation::new(1), |world| {
        let host = world.add_host([10, 0, 0, 1].into());
        world.disk(host).create_dir_all("/data");
        world.boot(host);
        world.spawn_on(host, test)
    });
    report.result.unwrap();
}

async fn files_with_the_secret() -> Vec<String> {
    let mut found = Vec::new();
    for name in disk::list(Path::new(DIR)).unwrap() {
        let bytes = disk::read_file(&Path::new(DIR).join(&name)).await.unwrap();
        found.extend(
            bytes
                .windows(SECRET.len())
                .any(|at| at == SECRET)
                .then_some(name),
        );
    }
    found
}

async fn pass_the_deadline(lane: &Lane) {
    for _ in 0..60 {
        lane.tend(WRITE_ONCE);
        sleep(Duration::from_secs(1)).await;
    }
}

#[test]
fn deleted_records_leave_every_file_by_the_deadline() {
    // A small partition lies in sorted tables, in adopted ones, in spare files and in the WAL.
    for (adoption, drops) in [
        (None, true),
        (None, false),
        (bulk().adoption, true),
        (bulk().adoption, false),
    ] {
        simulated(async move {
            let erase_deadline = Duration::from_mins(1);
            let config = LaneConfig {
                adoption,
                erase_deadline,
                hot_table_bytes: 1 << 20,
                ..bulk()
            };
            let lane = writing_once(Path::new(DIR), config.clone()).await;
            for nth in (0..60).step_by(2) {
                append(&lane, key(9), &batch(1, 5, SECRET)).await;
                load(&lane, nth..nth + 2).await;
            }
            append(&lane, key(9), &batch(3, 5, b"half of it stays")).await;
            if drops {
                lane.drop_partition(key(9)).await.unwrap();
            } else {
                lane.set_log_start(key(9), Offset(31)).await.unwrap();
            }
            sleep(Duration::from_secs(1)).await;
            assert!(files_with_the_secret().await.len() >= 3);
            pass_the_deadline(&lane).await;
            assert_eq!(files_with_the_secret().await, [""; 0]);
            let rewritten = lane.stats().rewritten_bytes;
            load(&lane, 60..62).await;
            pass_the_deadline(&lane).await;
            assert_eq!(
                lane.stats().rewritten_bytes,
                rewritten,
                "nothing else was deleted"
            );
            lane.close().await.unwrap();
            verify(&started(Path::new(DIR), config).await.0, 62).await;
        });
    }
}

#[test]
fn a_sweep_ends_while_deletions_go_on() {
    simulated(async {
        let config = LaneConfig {
            erase_deadline: Duration::from_mins(1),
            hot_table_bytes: 1 << 20,
            ..bulk()
        };
        let lane = writing_once(Path::new(DIR), config).await;
        for _ in 0..400 {
            append(&lane, key(9), &batch(1, 5, SECRET)).await;
        }
        load(&lane, 0..20).await;
        lane.set_log_start(key(9), Offset(1)).await.unwrap();
        sleep(Duration::from_secs(31)).await;
        lane.tend(WRITE_ONCE);
        assert!(lane.state.borrow().sweeps.is_under_way());
        for start in 2..400 {
            lane.set_log_start(key(9), Offset(start)).await.unwrap();
            sleep(Duration::from_millis(2)).await;
        }
        assert!(!lane.state.borrow().sweeps.is_under_way());
        assert!(
            (1..2 << 20).contains(&lane.stats().rewritten_bytes),
            "{:?}",
            lane.stats()
        );
    });
}

#[test]
fn a_nearly_full_disk_gets_the_spare_files_back() {
    simulated(async {
        let config = LaneConfig {
            memtable_bytes: 3 << 20,
            wal_files_spare_max: 2,
            ..bulk()
        };
        let (lane, _, _) = started(Path::new(DIR), config).await;
        load(&lane, 0..120).await;
        for index in 0..4 {
            lane.drop_partition(key(index)).await.unwrap();
        }
        until(|| lane.stats().tables == 0).await;
        assert!(lane.disk_usage() >= 4 << 20);
        lane.tend(LaneConditions {
            is_short_of_space: true,
            ..LaneConditions::default()
        });
        until(|| lane.disk_usage() == 2 << 20).await;
    });
}

#[test]
fn an_adopted_table_waits_for_the_rest_of_it_to_expire() {
    simulated(async {
        let lane = writing_once(Path::new(DIR), bulk()).await;
        load(&lane, 0..40).await;
        for index in 0..2 {
            lane.set_log_start(key(index), Offset(40)).await.unwrap();
        }
        for is_rewritten in [false, true] {
            sleep(Duration::from_mins(5)).await;
            lane.tend(WRITE_ONCE);
            sleep(Duration::from_secs(1)).await;
            assert_eq!(lane.stats().rewritten_bytes > 0, is_rewritten);
        }
    });
}
