//! Nodes with several disks, and nodes that get more cores.

use std::collections::BTreeSet;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use streambus::node::mark_repaired;
use streambus_planted::plant;
use streambus_proto::messages::DescribeLogDirsRequest;
use streambus_settings::Config;
use streambus_shards::sim::{Kill, World};
use streambus_shards::{now, sleep, spawn};
use streambus_storage::offline;
use streambus_tests::client::{Client, ClientConfig};
use streambus_tests::cluster::{DATA_DIR, NODE_PORT, Node};

use crate::cluster::draw;
use crate::rig::{PARTITIONS, Rig, TOPIC, clustered, one_lane, rigged, run_rig};

pub(crate) const SECOND: &str = "/second";

fn two_disks(config: &mut Config) {
    config.data.dirs.0 = vec![DATA_DIR.to_owned(), SECOND.to_owned()];
    config.data.lanes = 0;
}

pub(crate) fn with_two_disks(nodes: Vec<Node>) -> Vec<Node> {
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
        assert_eq!(rig.restart().await, Ok(()));
        rig.write(30).await;
        assert!(rig.node.has_failed_disk() && rig.files_on_second().is_empty());
        rig.node.kill(Kill::Power);
        rig.node.configure(|config| config.data.dirs.0.truncate(1));
        let said = rig.restart().await.unwrap_err();
        assert!(said.contains("lanes [1] are in none of"), "{said}");
        rig.node.configure(two_disks);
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
fn a_disk_that_fails_while_its_node_joins_gets_its_lane_later() {
    let nodes = |world: &World| with_two_disks(Node::cluster(world, one_lane, 3));
    run_rig(0, nodes, 3, Vec::new(), |rig| async move {
        rig.write(60).await;
        let disk = rig.world.disk(rig.node.host());
        rig.node.kill(Kill::Power);
        disk.lose_files("/");
        disk.fail_syncs(rig.node.lane_dir(1), 1);
        sleep(Duration::from_secs(5)).await;
        assert_eq!(rig.restart().await, Ok(()));
        sleep(Duration::from_secs(1)).await;
        assert!(rig.node.has_failed_disk() && rig.node.stop().await);
        rig.all_is_well(3).await;
    });
}

/// Three nodes with one core. Node 0 leads the partitions, and has them in lanes 1, 1 and 0.
fn led_from_both_disks<F: Future<Output = ()> + 'static>(
    seed: u64,
    body: impl FnOnce(Rc<Rig>) -> F + 'static,
) {
    let nodes = |world: &World| with_two_disks(Node::cluster(world, one_lane, 3));
    run_rig(seed, nodes, 3, Vec::new(), |rig| async move {
        rig.move_to(&[0, 1, 2]).await;
        rig.write(60).await;
        rig.move_to_disk(vec![0, 1], SECOND).await;
        rig.move_to_disk(vec![2], DATA_DIR).await;
        sleep(Duration::from_secs(7)).await;
        assert_eq!(rig.disks().await, [(0, vec![2]), (0, vec![0, 1])]);
        assert_eq!(rig.leaders().await, [0; 3]);
        body(rig).await;
    });
}

impl Rig {
    pub(crate) async fn move_to_disk(&self, partitions: Vec<i32>, path: &'static str) {
        let client = Rc::clone(&self.client);
        let moved = async move {
            let ask = async || {
                client
                    .move_to_disk(0, (TOPIC, partitions.clone()), path)
                    .await
            };
            // Its connection may be older than a restart.
            match ask().await {
                Err(_) => ask().await,
                answer => answer,
            }
        };
        assert!(
            self.on_client(moved)
                .await
                .unwrap()
                .iter()
                .all(|code| *code == 0)
        );
    }

    /// The error code and the partitions of each disk of node 0.
    pub(crate) async fn disks(&self) -> Vec<(i16, Vec<i32>)> {
        let client = Client::new(
            vec![self.node.bootstrap(NODE_PORT)],
            ClientConfig::default(),
        );
        self.on_client(async move {
            let all = DescribeLogDirsRequest { topics: None };
            let reply = client.call(None, &all).await.unwrap();
            let mut disks = Vec::new();
            for disk in &reply.read().unwrap().results {
                let mut own = Vec::new();
                for topic in &disk.topics {
                    own.extend(topic.partitions.iter().map(|one| one.partition_index));
                }
                disks.push((disk.error_code, own));
            }
            disks
        })
        .await
    }

    pub(crate) async fn leaders(&self) -> Vec<i32> {
        let client = self.new_client();
        let topics = self.on_client(async move { client.all_topics().await });
        let topics = topics.await.unwrap();
        let partitions = topics[0].partitions.values();
        partitions
            .map(|one| one.leader.map_or(-1, |id| id.0))
            .collect()
    }

    pub(crate) async fn isr_sizes(&self) -> Vec<usize> {
        self.isrs().await.iter().map(Vec::len).collect()
    }

    pub(crate) fn files_on_second(&self) -> Vec<Option<Vec<u8>>> {
        let disk = self.world.disk(self.node.host());
        let files = disk
            .files()
            .into_iter()
            .filter(|(path, _)| path.starts_with(SECOND));
        files.map(|(path, _)| disk.read(path)).collect()
    }
}

async fn a_disk_fails(rig: Rc<Rig>, leads: bool) {
    if !leads {
        rig.move_to(&[1, 0, 2]).await;
        sleep(Duration::from_secs(7)).await;
    }
    rig.world.disk(rig.node.host()).fail_syncs(SECOND, 1);
    let began = now();
    rig.write(30).await;
    assert!(
        began.elapsed() < Duration::from_secs(1),
        "producers have waited"
    );
    let files = rig.files_on_second();
    sleep(Duration::from_secs(7)).await;
    rig.write(30).await;
    assert!(rig.node.has_failed_disk() && rig.files_on_second() == files);
    assert_eq!(rig.isr_sizes().await, [2, 2, 3]);
    assert_eq!(
        rig.leaders().await,
        [1_000, 1_000, if leads { 0 } else { 1_000 }]
    );
    assert_eq!(rig.disks().await, [(0, vec![2]), (56, vec![])]);
    assert_eq!(rig.sum_of("streambus_disks_failed"), 1);
    // One replica leaves the failed disk, and the other waits for it.
    rig.move_to_disk(vec![0], DATA_DIR).await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!(rig.isr_sizes().await, [3, 2, 3]);
    rig.node.kill(Kill::Power);
    assert_eq!(rig.restart().await, Ok(()));
    rig.write(30).await;
    sleep(Duration::from_secs(3)).await;
    assert_eq!(rig.isr_sizes().await, [3; 3]);
    assert_eq!(rig.disks().await, [(0, vec![0, 2]), (0, vec![1])]);
    rig.move_to(&[0]).await;
    rig.verify().await;
}

#[test]
fn a_failed_disk_costs_only_its_replicas() {
    for seed in 0..4 {
        led_from_both_disks(seed, move |rig| a_disk_fails(rig, seed % 2 == 0));
    }
}

#[test]
#[should_panic(expected = "producers have waited")]
fn a_failed_disk_that_stays_in_sync_is_found() {
    plant(Some("keep-a-failed-disk-in-sync"));
    led_from_both_disks(0, |rig| a_disk_fails(rig, false));
}

/// A node that is alone has lanes 1 and 3 on its second disk, and two cores.
fn a_lone_node_loses_a_disk() {
    let nodes = |world: &World| {
        let nodes = with_two_disks(vec![Node::new(world, one_lane, 0)]);
        nodes[0].configure(|config| (config.node.cores, config.data.lanes) = (3, 4));
        nodes
    };
    run_rig(0, nodes, 1, Vec::new(), |rig| async move {
        // Partition 0 stays on its core, so it gets lane 3. Partition 1 is in lane 1.
        rig.move_to_disk(vec![0], SECOND).await;
        rig.write(30).await;
        sleep(Duration::from_secs(1)).await;
        let disk = rig.world.disk(rig.node.host());
        disk.fail_syncs(rig.node.lane_dir(1), 1);
        rig.produce(3, 1_000).await;
        assert_eq!(
            rig.disks().await,
            [(0, vec![2]), (56, vec![])],
            "the disk is in use"
        );
        let files = rig.files_on_second();
        assert_eq!(rig.produce(30, 1_000).await, 10);
        assert!(rig.node.stop().await && rig.files_on_second() == files);
        disk.fail_reads(SECOND, 1_000_000);
        assert_eq!(rig.restart().await, Ok(()));
        assert_eq!(rig.produce(30, 1_000).await, 10);
        assert!(rig.node.has_failed_disk() && rig.node.stop().await);
        disk.heal();
        assert_eq!(rig.restart().await, Ok(()));
        rig.write(30).await;
        rig.verify().await;
    });
}

#[test]
fn no_core_uses_a_failed_disk_until_a_start_finds_it_sound() {
    a_lone_node_loses_a_disk();
}

#[test]
#[should_panic(expected = "the disk is in use")]
fn a_lane_that_goes_on_using_a_failed_disk_is_found() {
    plant(Some("use-a-failed-disk"));
    a_lone_node_loses_a_disk();
}

#[test]
fn the_disk_of_the_metadata_stops_the_node() {
    let nodes = |world: &World| with_two_disks(vec![Node::new(world, one_lane, 0)]);
    run_rig(0, nodes, 1, Vec::new(), |rig| async move {
        rig.write(30).await;
        rig.world.disk(rig.node.host()).fail_syncs(DATA_DIR, 1);
        rig.produce(30, 1_000).await;
        assert!(rig.halted().await.unwrap().contains("storage failed"));
    });
}

#[test]
fn a_full_or_slow_disk_gives_up_only_its_own_work() {
    for is_full in [true, false] {
        led_from_both_disks(0, move |rig| async move {
            let disk = rig.world.disk(rig.node.host());
            if is_full {
                disk.set_capacity(SECOND, Some(1 << 20));
            } else {
                disk.slow(SECOND, 3_000);
            }
            let end = now() + Duration::from_secs(20);
            while now() < end {
                rig.write(3).await;
                sleep(Duration::from_millis(200)).await;
            }
            assert_eq!(rig.leaders().await, [1_000, 1_000, 0]);
            assert_eq!(rig.isr_sizes().await, [2, 2, 3]);
            assert_eq!(rig.sum_of("streambus_disks_slow"), u64::from(!is_full));
            disk.set_capacity(SECOND, None);
            disk.slow(SECOND, 1);
            sleep(Duration::from_secs(75)).await;
            assert_eq!(rig.leaders().await, [0; 3]);
            rig.all_is_well(3).await;
        });
    }
}

#[test]
fn a_hung_disk_is_named_and_holds_up_no_other() {
    for leads in [true, false] {
        led_from_both_disks(0, move |rig| async move {
            if !leads {
                rig.move_to(&[1, 0, 2]).await;
                sleep(Duration::from_secs(7)).await;
            }
            let disk = rig.world.disk(rig.node.host());
            disk.slow(SECOND, 1_000_000);
            // That is more than the memtables of the lane hold.
            for _ in 0..3 {
                rig.write(1_500).await;
            }
            sleep(Duration::from_secs(12)).await;
            rig.write(30).await;
            assert_eq!(rig.isr_sizes().await, [2, 2, 3]);
            assert_eq!(rig.node.health().unwrap().troubles().hung_disks, [SECOND]);
        });
    }
}

#[test]
fn a_hung_disk_of_the_metadata_is_named() {
    clustered(0, 3, |rig| async move {
        let metadata = Path::new(DATA_DIR).join("metadata");
        rig.world.disk(rig.node.host()).slow(metadata, 1_000_000);
        rig.nth(1).kill(Kill::Power);
        sleep(Duration::from_secs(10)).await;
        assert_eq!(rig.node.health().unwrap().troubles().hung_disks, [DATA_DIR]);
    });
}

#[test]
fn replicas_move_between_the_disks_of_one_core_while_the_power_fails() {
    for seed in 0..4 {
        let nodes = |world: &World| with_two_disks(vec![Node::new(world, one_lane, 0)]);
        run_rig(seed, nodes, 1, Vec::new(), |rig| async move {
            for path in [SECOND, DATA_DIR].repeat(6) {
                let own = Rc::clone(&rig);
                let writing = spawn(async move { own.write(90).await });
                rig.move_to_disk((0..PARTITIONS).collect(), path).await;
                sleep(Duration::from_micros(draw(40_000))).await;
                rig.node.kill(Kill::Power);
                assert_eq!(rig.restart().await, Ok(()));
                writing.await;
            }
            sleep(Duration::from_secs(2)).await;
            assert_eq!(rig.disks().await, [(0, vec![0, 1, 2]), (0, vec![])]);
            rig.verify().await;
        });
    }
}

fn the_power_fails_after_a_move_to_a_slow_disk() {
    let nodes = |world: &World| with_two_disks(vec![Node::new(world, one_lane, 0)]);
    run_rig(0, nodes, 1, Vec::new(), |rig| async move {
        rig.write(30).await;
        let disk = rig.world.disk(rig.node.host());
        disk.slow(SECOND, 3_000);
        rig.move_to_disk(vec![0], SECOND).await;
        while rig.disks().await[0].1.contains(&0) {
            sleep(Duration::from_millis(5)).await;
        }
        rig.node.kill(Kill::Power);
        disk.slow(SECOND, 1);
        assert_eq!(rig.restart().await, Ok(()));
        rig.verify().await;
    });
}

#[test]
fn a_copy_becomes_the_replica_only_when_it_is_durable() {
    the_power_fails_after_a_move_to_a_slow_disk();
}

#[test]
#[should_panic(expected = "LostWrite")]
fn a_handover_to_an_unsynced_copy_is_found() {
    plant(Some("hand-over-an-unsynced-copy"));
    the_power_fails_after_a_move_to_a_slow_disk();
}

#[test]
fn a_copy_leaves_room_for_the_replicas_of_its_disk() {
    let nodes = |world: &World| with_two_disks(vec![Node::new(world, one_lane, 0)]);
    run_rig(0, nodes, 1, Vec::new(), |rig| async move {
        rig.node
            .configure(|config| config.storage.min_free_bytes = 64 << 20);
        rig.write(9_000).await;
        assert!(rig.node.stop().await && rig.restart().await.is_ok());
        let used: usize = rig.files_on_second().iter().flatten().map(Vec::len).sum();
        let disk = rig.world.disk(rig.node.host());
        disk.set_capacity(SECOND, Some(used as u64 + (66 << 20)));
        sleep(Duration::from_secs(1)).await;
        rig.move_to_disk(vec![0, 2], SECOND).await;
        sleep(Duration::from_secs(30)).await;
        assert_eq!(rig.node.health().unwrap().troubles().low_space, None);
        rig.write(30).await;
        assert!(!rig.disks().await[0].1.is_empty());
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
