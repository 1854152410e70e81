//! The fault table for one node, row by row: each fault's required outcome on the real broker.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_shards::sim::Kill;
use streambus_shards::{sleep, spawn};
use streambus_tests::checkers::Rule;
use streambus_tests::cluster::DATA_DIR;

use crate::rig::{Rig, TOPIC, rigged, rigged_with};

const LANE: &str = "/data/lane-0";
const DELIVERY_MS: u64 = 20_000;
const SEEDS: u64 = 8;

/// The lane's write-ahead log files, as they are.
fn wal_files(rig: &Rig) -> Vec<(PathBuf, Vec<u8>)> {
    let disk = rig.world.disk(rig.node.host());
    let files = disk.files().into_iter().map(|(path, _)| path);
    files
        .filter(|path| path.starts_with(LANE) && path.to_string_lossy().contains("wal"))
        .filter_map(|path| Some((path.clone(), disk.read(&path)?)))
        .collect()
}

/// Where the bytes of the first record that was ever produced are.
fn place_of(files: &[(PathBuf, Vec<u8>)], bytes: &[u8]) -> Option<(PathBuf, u64)> {
    files.iter().find_map(|(path, content)| {
        let at = content
            .windows(bytes.len())
            .position(|window| window == bytes)?;
        Some((path.clone(), at as u64))
    })
}

/// Kills the node again and again while records are produced, then reads everything.
fn killed_under_load(how: Kill) {
    for seed in 0..SEEDS {
        rigged(seed, move |rig| async move {
            let killer = Rc::clone(&rig);
            let killing = spawn(async move {
                for _ in 0..6 {
                    let pause = killer
                        .world
                        .below(streambus_shards::sim::RandomStream::Faults, 60);
                    sleep(Duration::from_millis(5 + pause)).await;
                    killer.node.kill(how);
                    assert_eq!(killer.restart().await, Ok(()));
                }
            });
            let acknowledged = rig.produce(900, DELIVERY_MS).await;
            killing.await;
            assert_eq!(acknowledged, 900, "retries bring every record in");
            rig.node.kill(how);
            assert_eq!(rig.restart().await, Ok(()));
            rig.verify().await;
        });
    }
}

#[test]
fn a_killed_process_loses_nothing_it_acknowledged() {
    // Proves that a kill at any poll during appends, rolls and flushes loses or duplicates nothing.
    killed_under_load(Kill::Process);
}

#[test]
fn a_power_loss_loses_nothing_it_acknowledged() {
    // Proves the same when of all that was not synced an arbitrary part is on the disk.
    killed_under_load(Kill::Power);
}

#[test]
fn a_flipped_bit_in_the_middle_of_the_log_is_reported_and_nothing_is_cut() {
    // Proves that the node refuses to start if damage is followed by later commits. It names the
    // file and changes no file.
    for seed in 0..SEEDS {
        rigged(seed, |rig| async move {
            assert_eq!(rig.produce(60, DELIVERY_MS).await, 60);
            rig.node.kill(Kill::Process);
            let value = rig.recorder.with(|history| history.sends[0].value);
            let bytes = streambus_tests::history::payload(value, 1_000);
            let (path, at) =
                place_of(&wal_files(&rig), &bytes).expect("the first record is in the log");
            let disk = rig.world.disk(rig.node.host());
            assert!(disk.rot(&path, at + 500));
            let before = wal_files(&rig);
            let said = rig
                .restart()
                .await
                .expect_err("a damaged log is not served");
            let name = path.file_name().unwrap().to_string_lossy().into_owned();
            assert!(said.contains(&name), "{said} names {name}");
            assert_eq!(wal_files(&rig), before, "nothing was cut or removed");
        });
    }
}

#[test]
fn damaged_metadata_or_manifest_keeps_the_node_down_and_deletes_nothing() {
    // Proves that a node which can't know what it holds does not start, and moves no file.
    for seed in 0..SEEDS {
        for (below, file) in [(DATA_DIR, "metadata/"), (LANE, "manifest")] {
            rigged(seed, move |rig| async move {
                assert_eq!(rig.produce(600, DELIVERY_MS).await, 600);
                rig.node.stop().await;
                let disk = rig.world.disk(rig.node.host());
                let damaged: Vec<PathBuf> = disk
                    .files()
                    .into_iter()
                    .map(|(path, _)| path)
                    .filter(|path| path.starts_with(below))
                    .filter(|path| {
                        let name = path
                            .strip_prefix(below)
                            .unwrap()
                            .to_string_lossy()
                            .to_lowercase();
                        name.starts_with(file) && !name.contains("reserve")
                    })
                    .collect();
                assert!(
                    !damaged.is_empty(),
                    "there is a {file} below {below}: {:?}",
                    disk.files()
                );
                for path in &damaged {
                    // The head of the file: its format, its identity.
                    disk.rot(path, 9);
                }
                let names = |rig: &Rig| -> Vec<PathBuf> {
                    let files = rig.world.disk(rig.node.host()).files();
                    files
                        .into_iter()
                        .map(|(path, _)| path)
                        .filter(|path| !path.ends_with("lock"))
                        .collect()
                };
                let before = names(&rig);
                let said = rig
                    .restart()
                    .await
                    .expect_err("what is damaged is not served");
                assert!(said.contains(file.trim_end_matches('/')), "{said}");
                let after = names(&rig);
                let missing: Vec<_> = before.iter().filter(|path| !after.contains(path)).collect();
                assert!(missing.is_empty(), "gone: {missing:?}");
            });
        }
    }
}

#[test]
fn a_lane_or_the_metadata_that_is_not_there_keeps_the_node_down() {
    // Proves that lanes and metadata are checked against each other. A lane whose disk is not
    // mounted does not restart at offset 0, and lanes without metadata are not treated as orphans.
    for (gone, reported) in [(LANE, LANE), ("/data/metadata", "no metadata")] {
        rigged(1, move |rig| async move {
            assert_eq!(rig.produce(60, DELIVERY_MS).await, 60);
            rig.node.stop().await;
            let disk = rig.world.disk(rig.node.host());
            assert!(disk.lose_files(gone) > 0, "there were files in {gone}");
            let before = disk.files();
            let said = rig.restart().await.expect_err("it is not there");
            assert!(said.contains(reported), "{said}");
            let made: Vec<_> = disk
                .files()
                .into_iter()
                .filter(|file| !before.contains(file))
                .filter(|(path, _)| path.starts_with(gone))
                .collect();
            assert_eq!(made, [], "nothing was begun");
        });
    }
}

#[test]
fn a_misdirected_write_is_never_served_as_if_it_were_right() {
    // Proves that a misdirected block is distinguished from the one that belongs there. On one node
    // the record may be lost, but what is read is what was sent, at its offset.
    for seed in 0..SEEDS {
        rigged(seed, |rig| async move {
            rig.produce(100, DELIVERY_MS).await;
            rig.world.disk(rig.node.host()).misdirect_writes(LANE, 1);
            rig.produce(500, DELIVERY_MS).await;
            rig.node.kill(Kill::Process);
            if let Err(said) = rig.restart().await {
                assert!(said.contains("lane"), "{said}");
                return;
            }
            let _ = rig.read_all(900).await;
            let wrong: Vec<_> = rig
                .breaches()
                .into_iter()
                .filter(|breach| !matches!(breach.rule, Rule::LostWrite | Rule::Vanished))
                .collect();
            assert_eq!(wrong, []);
        });
    }
}

#[test]
fn a_failed_sync_ends_the_node_before_anything_it_covers_is_acknowledged() {
    // Proves that a sync which fails once and then succeeds is never trusted: the process ends, and
    // what it acknowledged before is there after a power loss.
    for seed in 0..SEEDS {
        rigged(seed, |rig| async move {
            assert_eq!(rig.produce(60, DELIVERY_MS).await, 60);
            rig.world.disk(rig.node.host()).fail_syncs(LANE, 1);
            let acknowledged = rig.produce(60, 2_000).await;
            let said = rig.halted().await.expect("a failed sync ends the process");
            assert!(said.contains("storage failed"), "{said}");
            assert_eq!(acknowledged, 0, "nothing is acknowledged after the failure");
            assert_eq!(rig.restart().await, Ok(()));
            rig.node.kill(Kill::Power);
            assert_eq!(rig.restart().await, Ok(()));
            rig.verify().await;
        });
    }
}

#[test]
fn a_full_disk_refuses_records_serves_readers_and_recovers_by_itself() {
    // Proves that without space nothing is acknowledged or lost, reads and deletion of topics go
    // on, and records are taken again without a restart once there is space.
    for seed in 0..SEEDS {
        rigged(seed, |rig| async move {
            assert_eq!(rig.produce(300, DELIVERY_MS).await, 300);
            let disk = rig.world.disk(rig.node.host());
            disk.set_capacity("/", Some(disk.used_bytes()));
            // What is preallocated still takes some; then it is over.
            rig.produce(1_500, 3_000).await;
            assert_eq!(rig.produce(30, 2_000).await, 0, "a full disk takes nothing");
            assert!(rig.read_all(500).await.is_some(), "reads go on");
            assert!(rig.is_alive(), "{:?}", rig.halted().await);
            disk.set_capacity("/", None);
            sleep(Duration::from_secs(5)).await;
            assert_eq!(rig.produce(300, DELIVERY_MS).await, 300, "space came back");
            rig.node.kill(Kill::Power);
            assert_eq!(rig.restart().await, Ok(()));
            rig.verify().await;
        });
    }
}

#[test]
fn short_and_interrupted_operations_change_nothing() {
    // Proves that no part of an operation is taken for the whole.
    for seed in 0..SEEDS {
        rigged(seed, |rig| async move {
            let disk = rig.world.disk(rig.node.host());
            disk.shorten_reads("/", 200_000);
            disk.shorten_writes("/", 200_000);
            disk.interrupt("/", 200_000);
            assert_eq!(rig.produce(400, DELIVERY_MS).await, 400);
            rig.node.kill(Kill::Power);
            assert_eq!(rig.restart().await, Ok(()));
            rig.verify().await;
        });
    }
}

#[test]
fn a_clock_that_jumps_deletes_nothing_early() {
    // Proves that records live for retention.ms of elapsed time, whatever the wall clock says
    // meanwhile, and are deleted once the clock is right.
    const MINUTE_MS: i64 = 60_000;
    for seed in 0..SEEDS {
        let configs = vec![("retention.ms", (5 * MINUTE_MS).to_string())];
        rigged_with(seed, configs, |rig| async move {
            assert_eq!(rig.produce(300, DELIVERY_MS).await, 300);
            for skew_ms in [60 * MINUTE_MS, 10_000 * MINUTE_MS, -10 * MINUTE_MS, 0] {
                rig.world.skew_wall_clock(rig.node.host(), skew_ms);
                sleep(Duration::from_mins(1)).await;
                assert_eq!(rig.held().await, 300, "{skew_ms} ms off");
            }
            // Ten minutes behind, retention catches up within another ten.
            sleep(Duration::from_mins(15)).await;
            assert_eq!(rig.held().await, 0, "they have had their time");
        });
    }
}

#[test]
fn offsets_and_retention_outlast_jumps_in_both_directions() {
    const DAY_MS: i64 = 86_400_000;
    let configs = vec![("retention.ms", "1800000".to_owned())];
    rigged_with(0, configs, |rig| async move {
        let skew = |ms| rig.world.skew_wall_clock(rig.node.host(), ms);
        let jump_ms = || rig.node.health().unwrap().troubles().clock_jump_ms;
        let partition = TopicPartition::new(TOPIC, 0);
        let commit = |group| {
            let client = Rc::clone(&rig.client);
            let recorder = rig.recorder.clone();
            let offsets = [(partition.clone(), Offset(7))].into();
            rig.on_client(async move {
                while client
                    .commit(group, None, &offsets, false, &recorder)
                    .await
                    .is_err()
                {
                    let _ = client.find_coordinator(group).await;
                    sleep(Duration::from_millis(100)).await;
                }
            })
        };
        rig.write(300).await;
        commit(0).await;
        skew(-365 * DAY_MS);
        sleep(Duration::from_secs(12)).await;
        commit(1).await;
        assert!(jump_ms().is_some_and(|ms| ms < 0));
        skew(0);
        sleep(Duration::from_secs(2)).await;
        assert_eq!(jump_ms(), None);
        skew(8 * DAY_MS);
        sleep(Duration::from_mins(11)).await;
        assert!(jump_ms().is_some_and(|ms| ms > 7 * DAY_MS));
        assert_eq!(rig.held().await, 300);
        skew(0);
        sleep(Duration::from_mins(21)).await;
        assert_eq!(rig.held().await, 0, "retention goes on");
        for group in [0, 1] {
            let client = Rc::clone(&rig.client);
            let recorder = rig.recorder.clone();
            let partitions = [partition.clone()];
            let asking = async move {
                // The broker has closed the idle connections.
                let _ = client.committed(group, &partitions, false, &recorder).await;
                let _ = client.find_coordinator(group).await;
                client.committed(group, &partitions, false, &recorder).await
            };
            let found = rig.on_client(asking).await.unwrap();
            assert_eq!(found.get(&partition), Some(&Offset(7)), "group {group}");
        }
    });
}

#[test]
fn a_panic_on_one_core_ends_the_process_and_loses_nothing() {
    // Proves that no core goes on half alive after a panic of another task.
    for seed in 0..SEEDS {
        rigged(seed, |rig| async move {
            assert_eq!(rig.produce(60, DELIVERY_MS).await, 60);
            let host = rig.node.host();
            rig.world.panic_is_death(host);
            rig.world
                .spawn_on(host, async { panic!("planted") })
                .detach();
            sleep(Duration::from_millis(10)).await;
            assert!(!rig.is_alive());
            assert_eq!(rig.world.panics(host), ["planted"]);
            assert_eq!(rig.restart().await, Ok(()));
            rig.verify().await;
        });
    }
}
