//! Damaged files on a node of a cluster.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use streambus_shards::sim::Kill;
use streambus_shards::sleep;
use streambus_tests::cluster::Node;
use streambus_tests::history::payload;

use crate::rig::{Rig, clustered, clustered_with, rigged};

const SEEDS: u64 = 4;

impl Rig {
    /// Writes records, and kills the first node. Returns where that has the first record, in a file
    /// with this extension.
    async fn first_record_in(&self, extension: &str) -> (PathBuf, u64) {
        let count = if extension == "tbl" { 600 } else { 60 };
        assert_eq!(self.produce(count, 30_000).await, count as usize);
        sleep(Duration::from_secs(5)).await;
        self.node.kill(Kill::Process);
        self.place_of_record(0, extension)
    }

    fn place_of_record(&self, nth: usize, extension: &str) -> (PathBuf, u64) {
        let record = payload(
            self.recorder.with(|history| history.sends[nth].value),
            1_000,
        );
        let disk = self.world.disk(self.node.host());
        let files = disk.files().into_iter().map(|(path, _)| path);
        let mut files = files.filter(|path| path.extension().is_some_and(|own| own == extension));
        let found = files.find_map(|path| {
            let at = disk
                .read(&path)?
                .windows(record.len())
                .position(|bytes| bytes == record)?;
            Some((path, at as u64))
        });
        found.expect("a file has the record")
    }

    fn has_file(&self, part: &str) -> bool {
        self.node
            .files()
            .iter()
            .any(|file| file.path.contains(part))
    }

    /// Reads everything from the first node, after the others have removed their replicas.
    async fn verify_alone(&self) {
        assert_eq!(self.produce(30, 30_000).await, 30);
        self.move_to(&[0]).await;
        self.verify().await;
    }
}

async fn damaged_block(rig: Rc<Rig>, kind: u64, scrubs: bool) {
    let (path, at) = rig.first_record_in("tbl").await;
    let disk = rig.world.disk(rig.node.host());
    let sound = disk.read(&path);
    let sector = at / 512 * 512;
    assert!(match kind {
        0 => disk.rot(&path, at),
        1 => disk.misplace((&path, sector + 2_048), (&path, sector)),
        _ => disk.lose_sector(&path, sector),
    });
    rig.node.configure(|config| {
        config.storage.scrub_bytes_per_second = if scrubs { 8 << 20 } else { 0 }
    });
    assert_eq!(rig.restart().await, Ok(()));
    rig.move_to(&[0, 1, 2]).await;
    sleep(Duration::from_secs(20)).await;
    if !scrubs {
        // The node leads again, so a consumer finds the damage.
        assert!(rig.read_all(700).await.is_some());
        // Metrics are updated twice a second.
        sleep(Duration::from_secs(1)).await;
    }
    let metrics = rig.node.metrics();
    for line in [
        "streambus_damage_restored_total{core=\"0\"} 1",
        "streambus_damaged_places{core=\"0\"} 0",
    ] {
        assert!(metrics.lines().any(|one| one == line), "{line}: {metrics}");
    }
    assert!(disk.read(&path) == sound && !rig.has_file("quarantine"));
    rig.verify_alone().await;
}

#[test]
fn a_damaged_block_is_restored_from_another_node() {
    for seed in 0..6 {
        clustered(seed, 3, move |rig| damaged_block(rig, seed % 3, seed < 3));
    }
}

async fn damaged_log(rig: Rc<Rig>, is_readable: bool) {
    let (path, at) = rig.first_record_in("log").await;
    let disk = rig.world.disk(rig.node.host());
    assert!(if is_readable {
        disk.rot(&path, at)
    } else {
        disk.lose_sector(&path, at / 512 * 512)
    });
    assert_eq!(rig.restart().await, Ok(()));
    assert!(rig.has_file("quarantine/wal-"));
    rig.verify_alone().await;
}

#[test]
fn a_node_cuts_its_damaged_log_and_copies_the_records_again() {
    for seed in 0..SEEDS {
        clustered(seed, 3, move |rig| damaged_log(rig, seed % 2 == 0));
    }
}

/// The settings of a compacted topic whose records all stay.
fn compacted() -> Vec<(&'static str, String)> {
    let configs = [
        ("cleanup.policy", "compact"),
        ("min.compaction.lag.ms", "3600000"),
    ];
    configs.map(|(name, value)| (name, value.to_owned())).into()
}

#[test]
fn a_compacted_replica_that_loses_its_end_is_copied_again() {
    clustered_with(0, 3, compacted(), |rig| async move {
        rig.first_record_in("log").await;
        let (path, at) = rig.place_of_record(30, "log");
        assert!(rig.world.disk(rig.node.host()).rot(&path, at));
        assert_eq!(rig.restart().await, Ok(()));
        assert!(rig.has_file("HOLES"));
        rig.verify_alone().await;
        sleep(Duration::from_secs(2)).await;
        assert!(!rig.has_file("HOLES"));
    });
}

async fn lost_table(rig: Rc<Rig>) {
    let (path, _) = rig.first_record_in("tbl").await;
    let disk = rig.world.disk(rig.node.host());
    let trailer = disk
        .read(&path)
        .unwrap()
        .windows(4)
        .rposition(|bytes| bytes == b"SBTB");
    assert!(disk.rot(&path, trailer.unwrap() as u64));
    assert_eq!(rig.restart().await, Ok(()));
    assert!(rig.has_file("quarantine/table-") && rig.has_file("HOLES"));
    // The holes must not be forgotten if the node ends before it has cut them out.
    rig.node.kill(Kill::Power);
    assert_eq!(rig.restart().await, Ok(()));
    rig.verify_alone().await;
    sleep(Duration::from_secs(2)).await;
    assert!(!rig.has_file("HOLES"));
}

#[test]
fn records_that_a_repair_drops_are_copied_again() {
    for seed in 0..SEEDS {
        clustered(seed, 3, lost_table);
        clustered_with(seed, 3, compacted(), lost_table);
    }
}

#[test]
#[should_panic(expected = "LogStart")]
fn a_replica_that_keeps_the_holes_of_a_repair_is_found() {
    streambus_planted::plant(Some("keep-the-holes"));
    clustered(0, 3, lost_table);
}

#[test]
fn a_node_repairs_nothing_that_only_it_has_or_if_it_must_not() {
    for is_alone in [true, false] {
        clustered(0, 3, move |rig| async move {
            if is_alone {
                rig.move_to(&[0]).await;
            }
            rig.node
                .configure(|config| config.cluster.repair_at_start = is_alone);
            let (path, at) = rig.first_record_in("log").await;
            assert!(rig.world.disk(rig.node.host()).rot(&path, at));
            let said = rig.restart().await.unwrap_err();
            assert!(said.contains("storage repair"), "{said}");
            assert!(!rig.has_file("quarantine") && !rig.has_file("REPAIRED"));
        });
    }
}

#[test]
fn nodes_that_are_damaged_together_repair_nothing() {
    clustered(0, 3, |rig| async move {
        let (path, at) = rig.first_record_in("log").await;
        for node in rig.nodes() {
            node.kill(Kill::Power);
            assert!(rig.world.disk(node.host()).rot(&path, at));
        }
        rig.nodes().for_each(Node::start);
        for node in rig.nodes() {
            assert!(node.ready().await.is_err());
            assert!(
                node.files()
                    .iter()
                    .all(|file| !file.path.contains("REPAIRED"))
            );
        }
    });
}

#[test]
fn a_node_without_a_controller_allows_no_repair() {
    clustered(0, 3, |rig| async move {
        let (path, at) = rig.first_record_in("log").await;
        assert!(rig.world.disk(rig.node.host()).rot(&path, at));
        sleep(Duration::from_secs(3)).await;
        rig.others[0].kill(Kill::Power);
        assert!(rig.restart().await.is_err() && !rig.has_file("quarantine"));
    });
}

#[test]
fn a_leader_whose_last_commit_is_damaged_gets_it_from_a_follower() {
    // With a damaged header, the node does not even find a torn tail.
    for (seed, is_header) in (0..SEEDS).zip([false, true].into_iter().cycle()) {
        clustered(seed, 3, move |rig| async move {
            rig.move_to(&[0, 1, 2]).await;
            // The first replicas lead by then.
            sleep(Duration::from_secs(6)).await;
            assert_eq!(rig.produce(1, 30_000).await, 1);
            rig.nodes().for_each(|node| node.kill(Kill::Power));
            let (path, at) = rig.place_of_record(0, "log");
            let at = if is_header { at / 4_096 * 4_096 } else { at };
            assert!(rig.world.disk(rig.node.host()).rot(&path, at));
            rig.nodes().for_each(Node::start);
            sleep(Duration::from_secs(10)).await;
            rig.verify_alone().await;
        });
    }
}

/// Writes records, stops the first node, and flips a bit of its last record.
async fn damage_last_record_after_a_stop(rig: &Rig) {
    assert_eq!(rig.produce(60, 30_000).await, 60);
    assert!(rig.node.stop().await);
    let (path, at) = rig.place_of_record(59, "log");
    assert!(rig.world.disk(rig.node.host()).rot(&path, at));
}

#[test]
fn a_last_commit_that_is_damaged_after_a_clean_stop_is_no_crash() {
    for seed in 0..SEEDS {
        rigged(seed, |rig| async move {
            damage_last_record_after_a_stop(&rig).await;
            let refusal = rig.restart().await.unwrap_err();
            assert!(refusal.contains("a synced commit"), "{refusal}");
            rig.world.disk(rig.node.host()).mend();
            assert_eq!(rig.restart().await, Ok(()));
            rig.verify().await;
        });
        clustered(seed, 3, |rig| async move {
            damage_last_record_after_a_stop(&rig).await;
            assert_eq!(rig.restart().await, Ok(()));
            assert!(rig.has_file("quarantine/wal-"));
            rig.verify_alone().await;
        });
    }
}

async fn damaged_last_change_of_metadata(rig: Rc<Rig>) {
    assert!(rig.node.stop().await);
    let disk = rig.world.disk(rig.node.host());
    let is_journal = |path: &PathBuf| path.to_string_lossy().contains("/metadata/wal-");
    let mut files = disk.files().into_iter().map(|(path, _)| path);
    let path = files.find(is_journal).expect("the metadata has a log");
    let bytes = disk.read(&path).unwrap();
    // Bytes 36 to 39 of a commit count its records. The first record begins at byte 72.
    let has_records = |block: &[u8]| block.starts_with(b"SBWC") && block[36..40] != [0; 4];
    let last_commit = bytes.chunks(4_096).rposition(has_records).unwrap();
    assert!(disk.rot(&path, last_commit as u64 * 4_096 + 80));
    let refusal = rig.restart().await.unwrap_err();
    assert!(refusal.contains("a synced commit"), "{refusal}");
    disk.mend();
    assert_eq!(rig.restart().await, Ok(()));
}

#[test]
fn a_clean_stop_closes_the_metadata_log() {
    for seed in 0..SEEDS {
        rigged(seed, damaged_last_change_of_metadata);
        clustered(seed, 3, damaged_last_change_of_metadata);
    }
}

#[test]
fn a_repair_survives_power_failures() {
    for seed in 0..SEEDS {
        clustered(seed, 3, |rig| async move {
            let (path, at) = rig.first_record_in("log").await;
            assert!(rig.world.disk(rig.node.host()).rot(&path, at));
            sleep(Duration::from_secs(3)).await;
            for step in 0..100 {
                rig.node.start();
                sleep(Duration::from_micros(400) * step).await;
                rig.node.kill(Kill::Power);
            }
            assert!(rig.has_file("quarantine/wal-"));
            assert_eq!(rig.restart().await, Ok(()));
            rig.verify_alone().await;
        });
    }
}

#[test]
fn a_node_with_a_damaged_manifest_or_metadata_stays_down_and_the_others_go_on() {
    for name in ["MANIFEST", "metadata/"] {
        clustered(0, 3, move |rig| async move {
            rig.first_record_in("tbl").await;
            let disk = rig.world.disk(rig.node.host());
            for (path, bytes) in disk.files() {
                if bytes > 40 && path.to_string_lossy().contains(name) {
                    assert!(disk.rot(&path, 40));
                }
            }
            let before = rig.node.files();
            let said = rig.restart().await.unwrap_err();
            assert!(said.contains(name), "{said}");
            assert_eq!(rig.node.files(), before);
            assert_eq!(rig.produce(30, 30_000).await, 30);
            rig.verify().await;
        });
    }
}

/// A table of the leader can't be read at all, so it can't be restored.
async fn lasting_damage(rig: Rc<Rig>) {
    rig.move_to(&[0, 1, 2]).await;
    let (path, _) = rig.first_record_in("tbl").await;
    assert_eq!(rig.restart().await, Ok(()));
    sleep(Duration::from_secs(20)).await;
    assert_eq!(rig.leaders().await, [0; 3]);
    rig.world.disk(rig.node.host()).fail_reads(&path, 1_000_000);
    assert!(rig.read_all(700).await.is_some(), "consumers stall");
    sleep(Duration::from_mins(2)).await;
    assert_eq!(rig.sum_of("streambus_damaged_places"), 0);
    assert_eq!(rig.leaders().await, [0; 3]);
    rig.verify_alone().await;
}

#[test]
#[ignore = "slow"]
fn a_leader_that_cannot_read_hands_over_and_copies_its_records_again() {
    for seed in 0..2 {
        clustered(seed, 3, lasting_damage);
        clustered_with(seed, 3, compacted(), lasting_damage);
    }
}

#[test]
#[should_panic(expected = "consumers stall")]
fn a_damaged_leader_that_stays_is_found() {
    streambus_planted::plant(Some("lead-with-damage"));
    clustered(0, 3, lasting_damage);
}

#[test]
fn a_running_node_replaces_its_damaged_manifest_and_metadata() {
    let damaged_while_it_runs = async |rig: Rc<Rig>| {
        rig.first_record_in("tbl").await;
        rig.node
            .configure(|config| config.storage.scrub_interval_ms = 1_000);
        assert_eq!(rig.restart().await, Ok(()));
        sleep(Duration::from_secs(10)).await;
        let disk = rig.world.disk(rig.node.host());
        for (path, bytes) in disk.files() {
            let name = path.to_string_lossy();
            if bytes > 40 && (name.contains("MANIFEST") || name.contains("metadata/")) {
                assert!(disk.rot(&path, 40));
            }
        }
        sleep(Duration::from_secs(90)).await;
        rig.node.kill(Kill::Power);
        assert_eq!(rig.restart().await, Ok(()));
        rig.verify_alone().await;
    };
    rigged(0, damaged_while_it_runs);
    clustered(0, 3, damaged_while_it_runs);
}
