//! Which version a cluster has, and what its nodes write.

use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_shards::sleep;
use streambus_tests::FIRST_CLUSTER_SEED;
use streambus_tests::checkers::Rule;
use streambus_tests::cluster::Node;
use streambus_tests::run::{hide_planned_panics, run_seed};

use crate::rig::{Rig, clustered, of_releases, rigged};

impl Rig {
    /// The cluster's version, from the refusal of a lower one.
    pub(crate) async fn version(&self) -> u8 {
        let refusal = self.finalize(1).await.unwrap();
        let (_, rest) = refusal
            .split_once("has finalized version ")
            .expect(&refusal);
        rest[..1].parse().unwrap()
    }

    pub(crate) async fn configure_groups(&self, groups: Vec<String>, is_set: bool) {
        let client = Rc::clone(&self.client);
        self.on_client(async move {
            for group in groups {
                while client.configure_group(&group, is_set).await.is_err() {
                    sleep(Duration::from_millis(50)).await;
                }
            }
        })
        .await;
    }
}

#[test]
fn a_cluster_begins_with_the_newest_version_that_all_founders_know() {
    for (newest, expected) in [
        ([6, 6, 6], 6),
        ([5, 6, 6], 5),
        ([6, 6, 5], 5),
        ([6, 7, 7], 6),
    ] {
        let version = of_releases(0, newest, async |rig: Rc<Rig>| {
            assert_eq!(rig.produce(30, 30_000).await, 30);
            rig.same_metadata();
            rig.version().await
        });
        assert_eq!(version, expected, "{newest:?}");
    }
}

#[test]
fn a_new_node_leaves_an_old_cluster_at_its_version() {
    of_releases(0, [5; 3], async |rig: Rc<Rig>| {
        let last = &rig.others[1];
        last.configure(|config| "/other".clone_into(&mut config.data.dir));
        assert_eq!(rig.install(last, 5, 6).await, Ok(()), "it joins");
        assert_eq!(rig.version().await, 5);
        assert_eq!(rig.install(last, 1, 5).await, Ok(()), "it can go back");
        rig.verify().await;
        rig.same_metadata();
    });
}

#[test]
fn a_node_that_is_alone_finalizes_by_itself() {
    rigged(0, async |rig: Rc<Rig>| assert_eq!(rig.version().await, 6));
}

/// A record is removed while a node is down, and the node catches up by a snapshot.
async fn missed_removal(rig: Rc<Rig>) -> Vec<Rule> {
    let revoked = || vec!["revoked".to_owned()];
    rig.configure_groups(revoked(), true).await;
    sleep(Duration::from_secs(1)).await;
    assert!(rig.others[1].stop().await);
    rig.configure_groups(revoked(), false).await;
    // These fill more than one file of the metadata log, and leave no record.
    for is_set in [true, false] {
        let groups = (0..200).map(|number| format!("{number:01000}"));
        rig.configure_groups(groups.collect(), is_set).await;
    }
    rig.all_serve().await;
    sleep(Duration::from_secs(2)).await;
    let images = rig.nodes().flat_map(Node::images).collect();
    rig.recorder.with(|history| history.images = images);
    rig.breaches().iter().map(|breach| breach.rule).collect()
}

#[test]
fn the_metadata_checker_sees_a_record_that_a_snapshot_did_not_remove() {
    assert_eq!(clustered(0, 3, missed_removal), []);
    planted::plant(Some("snapshot-misses-a-record"));
    let broken = clustered(0, 3, missed_removal);
    planted::plant(None);
    assert!(broken.contains(&Rule::Metadata), "{broken:?}");
}

#[test]
fn some_seeds_finalize_an_upgrade_under_load() {
    hide_planned_panics();
    let finalizes = |seed| {
        let outcome = run_seed(FIRST_CLUSTER_SEED + seed);
        assert!(outcome.is_sound(), "{}", outcome.story());
        let mut notes = outcome.notes.iter();
        notes.any(|(_, note)| note.contains("the upgrade is finalized"))
    };
    assert!([1, 11, 21, 26, 36].into_iter().any(finalizes));
}
