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

const PARTITIONS: i32 = 10_000;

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
        NodeView::new(
            Image::of_version(streambus_metadata::FIFTH_VERSION),
            identity,
            file,
        ),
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

/// The CPU time for a change of each partition, if they belong to this many topics.
async fn changes_of_partitions(topics: u8) -> Duration {
    let shard = core().await;
    let size = PARTITIONS / i32::from(topics);
    let ids = (1..=topics).map(|number| TopicId([number; 16]));
    let registered = (0..3).map(|node| Change::NodeRegistered {
        node: NodeId(node),
        registration: Registration {
            lanes: 1,
            ..Registration::default()
        },
    });
    let created = ids.clone().map(|id| Change::TopicCreated {
        name: format!("t{}", id.0[0]),
        id,
        partitions: (0..size).map(|_| place_on(2, 3)).collect(),
        configs: ConfigMap::new(),
    });
    let next = || shard.image(|image| image.index().0 + 1);
    for change in registered.chain(created) {
        shard.absorb(&delta(next(), change));
    }
    // A second image, like the controller's.
    let other = shard.image(NodeView::clone);
    let changed = |((id, index), number)| {
        let place = PartitionPlace {
            partition_epoch: 1,
            ..place_on(3, 4)
        };
        delta(number, Change::PartitionChanged { id, index, place })
    };
    let partitions = ids.flat_map(|id| (0..size).map(move |index| (id, index)));
    let deltas: Vec<Delta> = partitions.zip(next()..).map(changed).collect();
    let began = thread_cpu_time();
    for delta in &deltas {
        shard.absorb(delta);
    }
    let took = thread_cpu_time().saturating_sub(began);
    let epoch = |image: &NodeView| {
        let topic = image.topic_by_id(TopicId([topics; 16])).unwrap();
        topic.partition(size - 1).unwrap().partition_epoch
    };
    assert_eq!((epoch(&other), shard.image(epoch)), (0, 1));
    took
}

fn cost(seed: u64, topics: u8) -> Duration {
    let report = run(Simulation::new(seed), move |world| async move {
        let host = world.add_host(IpAddr::from([10, 0, 0, 1]));
        world.disk(host).create_dir_all("/data");
        world.boot(host);
        world.spawn_on(host, changes_of_partitions(topics)).await
    });
    report.result.unwrap()
}

#[test]
fn a_change_of_a_partition_does_not_cost_its_topic() {
    // Proves that a partition of a topic with 10,000 changes about as fast as one of a topic with
    // 100. Work for each partition of the topic would make it many times slower.
    let pairs: Vec<_> = (0..5)
        .map(|seed| (cost(seed, 1), cost(seed, 100)))
        .collect();
    let large = pairs.iter().map(|pair| pair.0).min().unwrap();
    let small = pairs.iter().map(|pair| pair.1).min().unwrap();
    println!("one large topic: {large:?}; small topics: {small:?}");
    assert!(large < small * 2, "{pairs:?}");
}
