//! The CPU time that a core takes for changes of a large topic. This is no unit test of `shard`,
//! because CI does not optimize those.

use std::net::IpAddr;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus::shard::{OpenedLane, Shard, Space};
use streambus_metadata::{
    Change, Delta, Identity, Image, Limits, MetadataIndex, NodeFile, NodeId, NodeView,
    PartitionPlace, Registration, Replica,
};
use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_settings::layers::ConfigMap;
use streambus_shards::mesh_seeds;
use streambus_shards::probe::thread_cpu_time;
use streambus_shards::sim::{Simulation, run};
use streambus_storage::{Lane, LaneConfig};
use streambus_telemetry::{CoreMetrics, Registry};

const TOPIC: TopicId = TopicId([1; 16]);
/// The most CPU time that a core may take for 10,000 changes of partitions.
const CHANGES_MAX: Duration = Duration::from_millis(50);

/// The only core of node 0, without any metadata.
async fn core() -> Rc<Shard> {
    let opened = Lane::open(Path::new("/data/lane"), LaneConfig::default()).await;
    let (lane, recovery) = opened.unwrap();
    let opened = OpenedLane {
        number: 0,
        lane,
        partitions: recovery.partitions,
    };
    let identity = Identity {
        cluster_id: "test".to_owned(),
        node: NodeId(0),
    };
    let file = NodeFile {
        node: NodeId(0),
        settings: Arc::default(),
        limits: Limits::default(),
    };
    Shard::new(
        mesh_seeds(1).remove(0).grow(),
        NodeView::new(Image::default(), identity, file),
        vec![opened],
        Some(Rc::default()),
        Rc::new(CoreMetrics::new(&Registry::new(), 0, 1)),
        Space::new(streambus_shards::CoreId(0), "/nowhere".into(), 0),
    )
}

/// The place of a partition on the first `nodes` nodes. Node 0 leads it, and is alone in sync.
fn place_on(nodes: u16, leader_epoch: i32) -> PartitionPlace {
    let replica = |node| Replica {
        node: NodeId(node),
        lane: 0,
    };
    PartitionPlace {
        in_sync: vec![NodeId(0)],
        leader_epoch: LeaderEpoch(leader_epoch),
        ..PartitionPlace::new((0..nodes).map(replica).collect())
    }
}

fn delta(number: u64, change: Change) -> Delta {
    Delta {
        after: MetadataIndex(number - 1),
        index: MetadataIndex(number),
        changes: vec![change],
    }
}

async fn changes_of_partitions() {
    let shard = core().await;
    let registered = (0..3).map(|node| Change::NodeRegistered {
        node: NodeId(node),
        registration: Registration {
            lanes: 1,
            ..Registration::default()
        },
    });
    let created = Change::TopicCreated {
        name: "large".to_owned(),
        id: TOPIC,
        partitions: vec![place_on(2, 3); 10_000],
        configs: ConfigMap::new(),
    };
    let next = || shard.image(|image| image.index().0 + 1);
    for change in registered.chain([created]) {
        shard.absorb(&delta(next(), change));
    }
    // A second image, like the controller's.
    let other = shard.image(NodeView::clone);
    let changed = |(index, number)| {
        let place = PartitionPlace {
            partition_epoch: 1,
            ..place_on(3, 4)
        };
        let id = TOPIC;
        delta(number, Change::PartitionChanged { id, index, place })
    };
    let deltas: Vec<Delta> = (0..10_000).zip(next()..).map(changed).collect();
    let began = thread_cpu_time();
    for delta in &deltas {
        shard.absorb(delta);
    }
    let took = thread_cpu_time().saturating_sub(began);
    println!("10,000 changes took {took:?}");
    assert!(took < CHANGES_MAX, "{took:?}");
    let epoch = |image: &NodeView| {
        let topic = image.topic_by_id(TOPIC).unwrap();
        topic.partition(9_999).unwrap().partition_epoch
    };
    assert_eq!((epoch(&other), shard.image(epoch)), (0, 1));
}

#[test]
fn a_change_of_a_partition_does_not_cost_its_topic() {
    // Proves that changing the leader epoch of 10,000 partitions of a topic does not copy the topic
    // for each.
    for seed in 0..5 {
        let report = run(Simulation::new(seed), |world| async move {
            let host = world.add_host(IpAddr::from([10, 0, 0, 1]));
            world.disk(host).create_dir_all("/data");
            world.boot(host);
            world.spawn_on(host, changes_of_partitions()).await;
        });
        if let Err(failure) = report.result {
            panic!("seed {seed}: {failure}");
        }
    }
}
