//! Which version a cluster has, and what its nodes write.

use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_shards::{Stream, sleep};
use streambus_tests::FIRST_CLUSTER_SEED;
use streambus_tests::checkers::Rule;
use streambus_tests::cluster::Node;
use streambus_tests::run::{hide_planned_panics, run_seed};

use crate::rig::{Rig, clustered, of_releases, rigged};

impl Rig {
    /// Whether the cluster has left version 1. Asking for that version again changes nothing.
    async fn is_past_version_1(&self) -> bool {
        let refusal = self.finalize(1).await;
        refusal.is_some_and(|text| text.contains("can't go back to 1"))
    }

    /// How many of the ports that the system has chosen for the nodes accept a connection.
    async fn open_chosen_ports(&self) -> usize {
        let mut open = 0;
        for node in self.nodes() {
            // The simulated system gives out ports in order, from this one on.
            for port in 32_768..33_000 {
                let address = node.bootstrap(port);
                let connecting = async move { Stream::connect(address).await.is_ok() };
                open += usize::from(self.on_client(connecting).await);
            }
        }
        open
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
        ([2, 2, 2], true),
        ([1, 2, 2], false),
        ([2, 2, 1], false),
        ([2, 3, 3], true),
    ] {
        let is_past = of_releases(0, newest, async |rig: Rc<Rig>| {
            assert_eq!(rig.produce(30, 30_000).await, 30);
            rig.same_metadata();
            rig.is_past_version_1().await
        });
        assert_eq!(is_past, expected, "{newest:?}");
    }
}

#[test]
fn a_new_node_leaves_an_old_cluster_at_its_version() {
    of_releases(0, [1; 3], async |rig: Rc<Rig>| {
        let last = &rig.others[1];
        last.configure(|config| "/other".clone_into(&mut config.data.dir));
        assert_eq!(rig.install(last, 1, 2).await, Ok(()), "it joins");
        assert!(!rig.is_past_version_1().await);
        assert_eq!(rig.install(last, 1, 1).await, Ok(()), "it can go back");
        rig.verify().await;
        rig.same_metadata();
    });
}

#[test]
fn a_node_that_is_alone_finalizes_by_itself() {
    rigged(0, async |rig: Rc<Rig>| {
        assert!(rig.is_past_version_1().await);
        assert_eq!(rig.install(&rig.node, 1, 6).await, Ok(()));
        let refusal = rig.finalize(3).await.unwrap();
        assert!(refusal.contains("has finalized version 6"), "{refusal}");
    });
}

#[test]
fn cores_have_ports_of_their_own_only_until_the_upgrade_is_finalized() {
    // Proves that replicas are in sync without those ports, also after every node has restarted.
    of_releases(0, [1, 2, 2], async |rig: Rc<Rig>| {
        assert_eq!(rig.install(&rig.node, 1, 2).await, Ok(()));
        assert_eq!(rig.open_chosen_ports().await, 3);
        assert_eq!(rig.finalize(2).await, None);
        sleep(Duration::from_secs(1)).await;
        assert_eq!(rig.open_chosen_ports().await, 0);
        for node in rig.nodes() {
            assert_eq!(rig.install(node, 1, 2).await, Ok(()));
        }
        sleep(Duration::from_secs(5)).await;
        assert_eq!(rig.open_chosen_ports().await, 0);
        assert_eq!(rig.in_sync().await, Some(3));
        rig.verify().await;
    });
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
