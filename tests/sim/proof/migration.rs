//! A cluster that is too old for a rolling upgrade stops, and starts with this release.
//!
//! The nodes play old releases by the versions that they announce. `tests/cluster` starts from the
//! files that those releases have written.

use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::Versions;
use streambus_shards::sim::Kill;
use streambus_shards::{sleep, timeout};
use streambus_tests::cluster::Node;

use crate::rig::{Rig, of_releases};

/// Longer than two elections without one voter, and the fencing of that voter.
const LONG: Duration = Duration::from_secs(40);

fn install_this_release(node: &Node) {
    node.install(Versions::OWN.oldest, Versions::OWN.newest);
}

/// Runs `body` on a stopped cluster of version 4 that has records.
fn stopped<F: Future<Output = ()> + 'static>(seed: u64, body: impl FnOnce(Rc<Rig>) -> F + 'static) {
    of_releases(seed, [4; 3], async |rig: Rc<Rig>| {
        rig.write(60).await;
        assert_eq!(rig.version().await, 4);
        rig.nodes().for_each(|node| node.kill(Kill::Power));
        body(rig).await;
    });
}

async fn start_with_this_release(nodes: &[&Node]) {
    for node in nodes {
        install_this_release(node);
        node.start();
    }
    for node in nodes {
        assert_eq!(timeout(LONG, node.ready()).await.unwrap(), Ok(()));
    }
}

/// Starts a node that neither serves nor ends, and kills it.
async fn assert_waits(node: &Node) {
    node.start();
    let started = timeout(LONG, node.ready()).await;
    assert!(started.is_err(), "{started:?}");
    node.kill(Kill::Process);
}

#[test]
fn a_migration_survives_power_failures_at_any_moment_and_release_0_5_starts_afterwards() {
    // The first election ends after one to two seconds, and the second after about twice that.
    for seed in 0..24 {
        stopped(seed, async move |rig| {
            rig.nodes().for_each(install_this_release);
            rig.start_all();
            sleep(Duration::from_millis(seed * 130)).await;
            let victims = || rig.nodes().take(1 + usize::try_from(seed % 3).unwrap());
            victims().for_each(|node| node.kill(Kill::Power));
            victims().for_each(Node::start);
            rig.all_serve().await;
            assert_eq!(rig.version().await, 5);
            assert_eq!(rig.install(rig.nth(0), 1, 5).await, Ok(()));
            rig.all_is_well(3).await;
            rig.same_metadata();
        });
    }
}

#[test]
fn without_a_majority_nothing_is_migrated_and_the_old_release_starts_again() {
    stopped(0, async |rig| {
        install_this_release(rig.nth(0));
        assert_waits(rig.nth(0)).await;
        rig.nth(0).install(1, 4);
        rig.start_all();
        rig.all_is_well(3).await;
        assert_eq!(rig.version().await, 4);
    });
}

#[test]
fn a_majority_migrates_and_an_absent_node_serves_only_with_a_later_release() {
    for (seed, later) in [
        (0, Versions::OWN),
        (
            1,
            Versions {
                oldest: 1,
                newest: 5,
            },
        ),
    ] {
        stopped(seed, async move |rig| {
            start_with_this_release(&[rig.nth(0), rig.nth(1)]).await;
            rig.write(30).await;
            assert_eq!(rig.version().await, 5);
            let refusal = rig.finalize(6).await.unwrap();
            assert!(
                refusal.contains("node 2 knows versions 1 to 4"),
                "{refusal}"
            );
            // The old release disturbs neither the running nodes nor one that restarts.
            rig.nth(2).start();
            assert_eq!(rig.install(rig.nth(0), 5, 6).await, Ok(()));
            assert!(timeout(LONG, rig.nth(2).ready()).await.is_err());
            rig.nth(2).kill(Kill::Process);
            let returned = rig.install(rig.nth(2), later.oldest, later.newest).await;
            assert_eq!(returned, Ok(()));
            rig.all_is_well(3).await;
            rig.same_metadata();
        });
    }
}

#[test]
fn an_absent_node_migrates_with_nodes_that_have_gone_back_to_release_0_5() {
    stopped(0, async |rig| {
        start_with_this_release(&[rig.nth(0), rig.nth(1)]).await;
        for nth in 0..2 {
            assert_eq!(rig.install(rig.nth(nth), 1, 5).await, Ok(()));
        }
        start_with_this_release(&[rig.nth(2)]).await;
        rig.all_is_well(3).await;
    });
}

#[test]
fn a_node_with_a_new_disk_waits_for_the_migration_and_joins() {
    stopped(0, async |rig| {
        rig.nth(2)
            .configure(|config| "/other".clone_into(&mut config.data.dir));
        start_with_this_release(&[rig.nth(0), rig.nth(1), rig.nth(2)]).await;
        rig.all_is_well(3).await;
    });
}

#[test]
fn a_rolling_upgrade_of_an_old_cluster_is_refused_with_both_ways() {
    // The running nodes have release 0.4, or release 0.5 before `finalize`.
    for newest in [4, 5] {
        of_releases(0, [4; 3], async move |rig: Rc<Rig>| {
            for node in rig.nodes() {
                assert_eq!(rig.install(node, 1, newest).await, Ok(()));
            }
            let last = rig.nth(2);
            let with_its_data = rig.install(last, 5, 6).await.unwrap_err();
            assert_eq!(rig.install(last, 1, newest).await, Ok(()), "it can go back");
            last.configure(|config| "/other".clone_into(&mut config.data.dir));
            let without_data = rig.install(last, 5, 6).await.unwrap_err();
            for said in [with_its_data, without_data] {
                assert!(said.contains(Versions::WAYS_TO_UPGRADE), "{said}");
            }
            assert_eq!(rig.version().await, 4);
            rig.verify().await;
        });
    }
}

#[test]
fn a_waiting_node_refuses_when_an_old_release_starts() {
    stopped(0, async |rig| {
        install_this_release(rig.nth(0));
        rig.nth(0).start();
        sleep(Duration::from_secs(3)).await;
        rig.nth(1).start();
        let ended = timeout(LONG, rig.nth(0).ready()).await.unwrap();
        assert!(ended.unwrap_err().contains("node 1 at "));
    });
}

#[test]
fn a_recovery_takes_no_running_old_node_for_lost_and_its_only_voter_migrates() {
    of_releases(0, [4; 3], async |rig: Rc<Rig>| {
        let refusal = rig.recover_quorum(rig.nth(0)).await.unwrap_err();
        assert!(refusal.contains("node 1 runs a release"), "{refusal}");
        rig.nodes().for_each(|node| node.kill(Kill::Power));
        install_this_release(rig.nth(0));
        assert_eq!(rig.recover_quorum(rig.nth(0)).await, Ok(()));
        assert_eq!(timeout(LONG, rig.nth(0).ready()).await.unwrap(), Ok(()));
        assert_eq!(rig.version().await, 5);
    });
}
