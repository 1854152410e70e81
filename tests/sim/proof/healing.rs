//! The controller moves replicas by itself: by their bytes, and away from what is dead.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use streambus_planted::plant;
use streambus_proto::messages::DescribeQuorumRequest;
use streambus_proto::messages::describe_quorum_request::{PartitionData, TopicData};
use streambus_shards::sim::{Kill, World};
use streambus_shards::sleep;
use streambus_tests::cluster::{DATA_DIR, Node};

use crate::disks::{SECOND, with_two_disks};
use crate::reassignments::OF_BROKER;
use crate::rig::{Rig, growing, one_lane, run_rig, with_observers};

const HEAL: &str = "cluster.heal.after.ms";
const HEALED: Duration = Duration::from_secs(50);

impl Rig {
    /// The nodes that have replicas of the topic.
    async fn holders(&self) -> Vec<i32> {
        let client = self.new_client();
        let topics = self.on_client(async move { client.all_topics().await });
        let topics = topics.await.unwrap();
        let replicas = topics[0].partitions.values().flat_map(|one| &one.replicas);
        let nodes: BTreeSet<i32> = replicas.map(|id| id.0 / 1_000).collect();
        nodes.into_iter().collect()
    }

    async fn voters(&self) -> Vec<i32> {
        let client = self.new_client();
        let topic = TopicData {
            topic_name: "__cluster_metadata".into(),
            partitions: vec![PartitionData::default()].into(),
        };
        let request = DescribeQuorumRequest {
            topics: vec![topic].into(),
        };
        self.on_client(async move {
            let reply = client.call(None, &request).await.unwrap();
            let topic = reply.read().unwrap().topics.iter().next().unwrap();
            let voters = topic.partitions.iter().next().unwrap().current_voters;
            voters.iter().map(|one| one.replica_id / 1_000).collect()
        })
        .await
    }

    /// Five nodes, of which the first three vote and have the replicas.
    async fn five_nodes(&self) {
        self.start_all();
        self.all_serve().await;
        self.move_to(&[0, 1, 2]).await;
        self.write(60).await;
    }
}

#[test]
fn a_dead_node_is_replaced_if_asked() {
    for seed in 0..2 {
        with_observers(seed, |rig| async move {
            rig.five_nodes().await;
            rig.node.kill(Kill::Power);
            sleep(HEALED).await;
            rig.set((OF_BROKER, ""), HEAL, "20000").await;
            sleep(Duration::from_secs(15)).await;
            assert_eq!(
                (rig.holders().await, rig.voters().await),
                (vec![0, 1, 2], vec![0, 1, 2])
            );
            sleep(HEALED).await;
            assert_eq!(rig.holders().await, [1, 2, 3, 4]);
            // The observer that has joined first gets the vote.
            assert!(matches!(rig.voters().await[..], [1, 2, 3 | 4]));
            assert_eq!(rig.isr_sizes().await, [3; 3]);
            // The cluster survives the next failure, and the first node may come back.
            rig.nth(1).kill(Kill::Power);
            rig.write(30).await;
            rig.all_is_well(3).await;
        });
    }
}

#[test]
fn a_vote_goes_to_the_rack_that_has_lost_one() {
    with_observers(0, |rig| async move {
        // The voters are in the racks 0, 1 and 2.
        for (nth, rack) in [(3, "rack-1"), (4, "rack-0")] {
            rig.nth(nth)
                .configure(|config| config.node.rack = Some(rack.to_owned()));
        }
        rig.nth(3).start();
        assert_eq!(rig.nth(3).ready().await, Ok(()));
        rig.five_nodes().await;
        rig.set((OF_BROKER, ""), HEAL, "1000").await;
        rig.node.kill(Kill::Power);
        sleep(HEALED).await;
        assert_eq!(rig.voters().await, [1, 2, 4]);
    });
}

async fn nothing_is_replaced(rig: Rc<Rig>, is_planned: bool) {
    rig.five_nodes().await;
    rig.set((OF_BROKER, ""), HEAL, "1000").await;
    if is_planned {
        rig.set((OF_BROKER, "0"), "node.maintenance", "true").await;
        rig.move_to(&[0, 2, 3]).await;
    } else {
        rig.move_to(&[0, 2, 3]).await;
        rig.nth(3).kill(Kill::Power);
    }
    rig.node.kill(Kill::Power);
    sleep(HEALED).await;
    let found = (rig.holders().await, rig.voters().await);
    assert_eq!(found, (vec![0, 2, 3], vec![0, 1, 2]), "it has healed");
}

#[test]
fn nothing_heals_in_maintenance_or_while_several_nodes_are_away() {
    for is_planned in [true, false] {
        with_observers(0, move |rig| nothing_is_replaced(rig, is_planned));
    }
}

#[test]
#[should_panic(expected = "it has healed")]
fn healing_while_several_nodes_are_away_is_found() {
    plant(Some("heal-while-several-are-away"));
    with_observers(0, |rig| nothing_is_replaced(rig, false));
}

#[test]
fn the_replicas_of_a_dead_disk_move_to_another_one() {
    let nodes = |world: &World| with_two_disks(Node::cluster(world, one_lane, 3));
    run_rig(0, nodes, 3, Vec::new(), |rig| async move {
        // Another node may have answered the creation before node 0 knows the topic.
        sleep(Duration::from_secs(1)).await;
        rig.move_to_disk(vec![0, 1, 2], SECOND).await;
        rig.write(60).await;
        rig.set((OF_BROKER, ""), HEAL, "1000").await;
        sleep(Duration::from_secs(2)).await;
        rig.world.disk(rig.node.host()).fail_syncs(SECOND, 1);
        rig.write(30).await;
        sleep(HEALED).await;
        assert_eq!(rig.disks().await, [(0, vec![0, 1, 2]), (56, vec![])]);
        rig.move_to(&[0]).await;
        rig.verify().await;
    });
}

#[test]
fn a_disk_that_fills_gives_replicas_away_at_an_interval() {
    let nodes = |world: &World| with_two_disks(vec![Node::new(world, one_lane, 0)]);
    run_rig(0, nodes, 1, Vec::new(), |rig| async move {
        rig.move_to_disk(vec![0, 1, 2], DATA_DIR).await;
        let disk = rig.world.disk(rig.node.host());
        for path in [DATA_DIR, SECOND] {
            disk.set_capacity(path, Some(40 << 20));
        }
        rig.write(9_000).await;
        let counts = async || {
            rig.disks()
                .await
                .iter()
                .map(|(_, it)| it.len())
                .collect::<Vec<_>>()
        };
        sleep(HEALED).await;
        assert_eq!(counts().await, [3, 0]);
        rig.set((OF_BROKER, ""), "cluster.rebalance.interval.ms", "5000")
            .await;
        sleep(HEALED).await;
        let settled = rig.disks().await;
        assert_eq!(counts().await, [2, 1]);
        for _ in 0..10 {
            rig.write(30).await;
            sleep(Duration::from_secs(5)).await;
            assert_eq!(rig.disks().await, settled);
        }
        rig.verify().await;
    });
}

/// The two nodes that join have room for a partition of 4 MB, or not.
async fn nodes_join(rig: Rc<Rig>, free_bytes: u64) -> Vec<i32> {
    rig.write(12_000).await;
    rig.set((OF_BROKER, ""), "cluster.auto.rebalance.enable", "true")
        .await;
    assert!(rig.node.stop().await);
    rig.node.invite();
    rig.start_all();
    rig.all_serve().await;
    for node in &rig.others {
        let disk = rig.world.disk(node.host());
        disk.set_capacity("/", Some(disk.used_bytes() + free_bytes));
    }
    sleep(HEALED).await;
    rig.holders().await
}

#[test]
#[ignore = "slow"]
fn a_rebalance_leaves_out_a_disk_that_is_too_small() {
    assert_eq!(growing(0, |rig| nodes_join(rig, 4 << 20)), [0]);
    assert_eq!(growing(0, |rig| nodes_join(rig, 1 << 30)), [0, 1, 2]);
}

#[test]
fn a_plan_that_knows_no_bytes_is_found() {
    plant(Some("plan-without-bytes"));
    assert_ne!(growing(0, |rig| nodes_join(rig, 4 << 20)), [0]);
}
