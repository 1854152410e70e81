//! Tests that a lane frees dead bytes sooner as its disk fills.

use std::time::Duration;

use streambus_shards::sim::{self, Simulation, World};
use streambus_shards::sleep;

use super::adopting::{bulk, writing_once};
use super::*;
use crate::samples::WRITE_ONCE;

const DIR: &str = "/data/lane";

fn simulated<F: Future<Output = ()> + 'static>(
    test: impl FnOnce(Rc<Lane>, Rc<dyn Fn(u64)>) -> F + 'static,
) {
    let body = |world: World| async move {
        let host = world.add_host([10, 0, 0, 1].into());
        let disk = world.disk(host);
        disk.create_dir_all("/data");
        world.boot(host);
        let leave_free = move |bytes| disk.set_capacity("/data", Some(disk.used_bytes() + bytes));
        let run = async move {
            let config = LaneConfig {
                hot_table_bytes: 128 << 10,
                merge_fan_in: 64,
                ..bulk()
            };
            test(
                writing_once(Path::new(DIR), config).await,
                Rc::new(leave_free),
            )
            .await;
        };
        world.spawn_on(host, run).await;
    };
    sim::run(Simulation::new(1), body).result.unwrap();
}

/// Appends to partitions in turn, this many times 15 kB to each.
async fn fill(lane: &Lane, shares: &[usize], rounds: usize) {
    for _ in 0..rounds {
        for (index, count) in (0..).zip(shares) {
            for _ in 0..*count {
                append(lane, key(index), &batch(1, 1, &[7; 15_000])).await;
            }
        }
        durable(lane, key(0), lane.ends(key(0)).unwrap().end).await;
        sleep(Duration::from_millis(20)).await;
    }
}

/// The dead share of the tables after ten seconds under these conditions.
async fn dead_percent(lane: &Lane, bound: u64, is_short_of_space: bool) -> u64 {
    for _ in 0..20 {
        lane.tend(LaneConditions {
            dead_percent_max: Some(bound),
            is_short_of_space,
            ..WRITE_ONCE
        });
        sleep(Duration::from_millis(500)).await;
    }
    let stats = lane.stats();
    stats.dead_bytes * 100 / stats.table_bytes
}

#[test]
fn a_sixth_of_each_table_is_freed_as_far_as_the_disk_needs_it() {
    simulated(|lane, _| async move {
        fill(&lane, &[2; 6], 200).await;
        lane.drop_partition(key(5)).await.unwrap();
        assert!(dead_percent(&lane, 50, false).await >= 16);
        assert_eq!(lane.stats().rewritten_bytes, 0);
        for bound in [15, 8, 4] {
            let left = dead_percent(&lane, bound, false).await;
            assert!((bound - 1..=bound).contains(&left), "{left} of {bound}");
        }
        assert_eq!(dead_percent(&lane, 4, true).await, 0);
        assert_eq!(read_all(&lane, key(4), Offset(0), 1 << 20).await.len(), 400);
    });
}

#[test]
fn the_reserve_pays_for_the_first_rewrite_on_a_disk_without_a_free_byte() {
    simulated(|lane, leave_free| async move {
        dead_percent_max(&lane, 15);
        fill(&lane, &[2; 6], 200).await;
        dead_percent(&lane, 4, true).await;
        assert!(lane.state.borrow().space.reserve_bytes() > bulk().wal_file_bytes);
        leave_free(0);
        lane.drop_partition(key(5)).await.unwrap();
        assert_eq!(dead_percent(&lane, 4, true).await, 0);
    });
}

fn dead_percent_max(lane: &Lane, percent: u64) {
    lane.tend(LaneConditions {
        dead_percent_max: Some(percent),
        ..WRITE_ONCE
    });
}

#[test]
fn a_small_partition_does_not_keep_the_expired_records_of_a_large_one() {
    simulated(|lane, _| async move {
        fill(&lane, &[12, 1], 100).await;
        lane.set_log_start(key(0), Offset(700)).await.unwrap();
        assert!(dead_percent(&lane, 50, false).await < 10);
    });
}

#[test]
fn records_before_a_log_start_within_a_part_are_dead() {
    simulated(|lane, _| async move {
        fill(&lane, &[12], 7).await;
        lane.set_log_start(key(0), Offset(50)).await.unwrap();
        assert!(lane.stats().dead_bytes > 45 * 15_000, "{:?}", lane.stats());
        assert_eq!(dead_percent(&lane, 50, false).await, 0);
        assert_eq!(read_all(&lane, key(0), Offset(50), 1 << 20).await.len(), 34);
    });
}
