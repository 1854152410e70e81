//! Nodes with several disks, and nodes that get more cores.

use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use streambus::node::mark_repaired;
use streambus_settings::Config;
use streambus_shards::sim::{Kill, World};
use streambus_shards::sleep;
use streambus_storage::offline;
use streambus_tests::cluster::{DATA_DIR, Node};

use crate::rig::{Rig, clustered, of_releases, one_lane, rigged, run_rig};

const SECOND: &str = "/second";

fn two_disks(config: &mut Config) {
    config.data.dirs.0 = vec![DATA_DIR.to_owned(), SECOND.to_owned()];
    config.data.lanes = 0;
}

fn with_two_disks(nodes: Vec<Node>) -> Vec<Node> {
    for node in &nodes {
        node.configure(two_disks);
    }
    nodes
}

#[test]
fn a_full_disk_refuses_only_the_records_of_its_lanes() {
    let nodes = |world: &World| with_two_disks(vec![Node::new(world, one_lane, 0)]);
    run_rig(0, nodes, 1, Vec::new(), |rig| async move {
        rig.write(30).await;
        let disk = rig.world.disk(rig.node.host());
        disk.set_capacity(SECOND, Some(1 << 20));
        sleep(Duration::from_secs(1)).await;
        let low = rig.node.health().unwrap().troubles().low_space;
        assert_eq!(low.unwrap().directory, SECOND);
        assert_eq!(rig.produce(30, 2_000).await, 20);
        disk.set_capacity(SECOND, None);
        rig.write(30).await;
        rig.node.kill(Kill::Power);
        assert_eq!(rig.restart().await, Ok(()));
        rig.verify().await;
    });
}

#[test]
fn a_replaced_disk_refills_from_the_replicas() {
    let nodes = |world: &World| with_two_disks(Node::cluster(world, one_lane, 3));
    run_rig(0, nodes, 3, Vec::new(), |rig| async move {
        rig.write(60).await;
        let host = rig.node.host();
        rig.node.kill(Kill::Power);
        rig.world.disk(host).lose_files(SECOND);
        let said = rig.restart().await.unwrap_err();
        assert!(said.contains("lanes [1] are in none of"), "{said}");
        // What `storage repair` does.
        rig.world.boot(host);
        rig.world
            .spawn_on(host, async {
                mark_repaired(Path::new(DATA_DIR)).await.unwrap();
                offline::begin(&Path::new(SECOND).join("lane-1"))
                    .await
                    .unwrap();
            })
            .await;
        rig.node.kill(Kill::Power);
        rig.all_serve().await;
        rig.move_to(&[0]).await;
        rig.verify().await;
    });
}

#[test]
fn a_second_disk_needs_cluster_version_3() {
    of_releases(0, [2; 3], |rig| async move {
        assert!(rig.node.stop().await);
        rig.node.configure(two_disks);
        let said = rig.restart().await.unwrap_err();
        assert!(said.contains("needs cluster version 3"), "{said}");
    });
}

async fn three_cores(rig: Rc<Rig>) {
    rig.write(60).await;
    for node in rig.nodes() {
        rig.reconfigure(node, |config| config.cluster.auto_rebalance = None)
            .await;
    }
    rig.reconfigure(&rig.node, |config| {
        (config.node.cores, config.data.lanes) = (3, 0);
    })
    .await;
    sleep(Duration::from_secs(30)).await;
    rig.verify().await;
    let client = Rc::clone(&rig.client);
    let topics = rig
        .on_client(async move { client.all_topics().await })
        .await
        .unwrap();
    let brokers = topics[0].partitions.values().flat_map(|one| &one.in_sync);
    let own: BTreeSet<i32> = brokers.map(|id| id.0).filter(|id| *id < 1_000).collect();
    assert_eq!(own, [0, 1, 2].into());
}

#[test]
fn added_cores_get_lanes_and_the_rebalancer_fills_them() {
    rigged(0, three_cores);
    clustered(0, 3, three_cores);
}
