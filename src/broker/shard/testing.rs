//! One core with one lane in a simulation, for the tests of this crate and of those above it.

use std::cell::RefCell;
use std::net::IpAddr;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::{Change, Delta, NodeId, NodeView, PartitionPlace, Replica};
use streambus_proto::ids::{LeaderEpoch, TopicId};
use streambus_rules::lease::Lease;
use streambus_settings::layers::ConfigMap;
use streambus_shards::sim::{Simulation, run};
use streambus_shards::{MeshSeed, mesh_seeds};
use streambus_storage::{Lane, LaneConfig, PartitionKey};
use streambus_telemetry::{CoreMetrics, Registry};

pub use streambus_broker_peers::testing::{catches, view};

use crate::asks::{AnyAnswer, AnyAsk};
use crate::{OpenedLane, Shard, Space};

/// Runs `body` with a core that has one lane and no topic.
pub fn on_a_core<F: Future<Output = ()> + 'static>(
    body: impl Fn(Rc<Shard>) -> F + Copy + Send + 'static,
) {
    for seed in 0..5 {
        let report = run(Simulation::new(seed), move |world| async move {
            let host = world.add_host(IpAddr::from([10, 0, 0, 1]));
            world.disk(host).create_dir_all("/data");
            world.boot(host);
            world
                .spawn_on(host, async move { body(core().await).await })
                .await;
        });
        if let Err(failure) = report.result {
            panic!("seed {seed}: {failure}\n{:#?}", report.notes);
        }
    }
}

pub(crate) async fn core() -> Rc<Shard> {
    let opened = Lane::open(Path::new("/data/lane"), LaneConfig::default()).await;
    let (lane, recovery) = opened.expect("an empty lane");
    let opened = OpenedLane {
        number: 0,
        lane,
        partitions: recovery.partitions,
    };
    core_with(mesh_seeds(1).remove(0), vec![opened])
}

pub(crate) fn core_with(seed: MeshSeed<AnyAsk, AnyAnswer>, lanes: Vec<OpenedLane>) -> Rc<Shard> {
    core_knowing(view(), seed, lanes)
}

thread_local! {
    /// The metrics of the core that this test has created last.
    pub(crate) static REGISTRY: RefCell<Registry> = RefCell::default();
}

pub(crate) fn core_knowing(
    view: NodeView,
    seed: MeshSeed<AnyAsk, AnyAnswer>,
    lanes: Vec<OpenedLane>,
) -> Rc<Shard> {
    let registry = Registry::new();
    let metrics = Rc::new(CoreMetrics::new(&registry, 0, 1));
    REGISTRY.set(registry);
    let shard = Shard::new(
        seed.grow(),
        view,
        lanes,
        // Nobody runs it, so commands wait.
        Some(Rc::default()),
        metrics,
        Space::new(streambus_shards::CoreId(0), "/nowhere".into(), 0),
    );
    // No controller renews it.
    let lease = Lease::until(Duration::from_hours(10_000));
    shard.lease.renew(lease, None);
    shard
}

/// Applies one change of the metadata.
pub fn absorb(shard: &Rc<Shard>, change: Change) {
    let after = shard.image(|image| image.index());
    shard.absorb(&Delta {
        after,
        index: after.next(),
        changes: vec![change],
    });
}

/// The place of a partition on these nodes. The first one leads it, and is alone in sync.
pub fn place_on(nodes: &[u16]) -> PartitionPlace {
    let replica = |node: &u16| Replica {
        node: NodeId(*node),
        lane: 0,
    };
    let place = PartitionPlace::new(nodes.iter().map(replica).collect());
    PartitionPlace {
        in_sync: vec![place.leader],
        ..place
    }
}

/// Creates a topic. These nodes lead its partitions. The core's node has a replica of each.
pub fn create(shard: &Rc<Shard>, name: &str, leaders: &[u16]) -> TopicId {
    let (id, created) = created(name, leaders);
    absorb(shard, created);
    id
}

pub(crate) fn created(name: &str, leaders: &[u16]) -> (TopicId, Change) {
    let id = TopicId([u8::try_from(name.len()).expect("a short name"); 16]);
    let place = |leader: &u16| PartitionPlace {
        leader: NodeId(*leader),
        in_sync: vec![NodeId(*leader)],
        leader_epoch: LeaderEpoch(3),
        ..place_on(&[0, 1])
    };
    let created = Change::TopicCreated {
        name: name.to_owned(),
        id,
        partitions: leaders.iter().map(place).collect(),
        configs: ConfigMap::new(),
    };
    (id, created)
}

/// Lets node 0 lead a partition with three replicas, of which these are in sync.
pub fn lead(shard: &Rc<Shard>, key: PartitionKey, leader_epoch: i32, in_sync: &[u16]) {
    let id = key.topic;
    let index = key.index;
    let before = shard.image(|image| image.topic_by_id(id)?.partition(index).cloned());
    let place = PartitionPlace {
        leader_epoch: LeaderEpoch(leader_epoch),
        partition_epoch: before.expect("a known partition").partition_epoch + 1,
        in_sync: in_sync.iter().copied().map(NodeId).collect(),
        ..place_on(&[0, 1, 2])
    };
    absorb(shard, Change::PartitionChanged { id, index, place });
}
