//! The Rust client's `app` against a model, on three nodes and with the simulated clock.
//!
//! A producer and a member make random calls, while brokers fall silent or die, refuse records, and
//! a topic is made anew. `STREAMBUS_CLIENT_SEEDS=FIRST-LAST` runs other seeds.

mod consuming;
mod producing;
mod transport;

use std::cell::Cell;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::app::Cluster;
use streambus_client::driver::{ClientConfig, NewTopic};
use streambus_proto::error_code::ErrorCode;
use streambus_shards::sim::{Kill, World};
use streambus_shards::{Instant, now, sleep, spawn};
use streambus_tests::cluster::{CORE_PORT, Node};

use crate::rig::{Rig, one_lane, run_rig};

const PATIENCE: Duration = Duration::from_secs(2);
/// How late a deadline may be. The client counts whole milliseconds.
const SLACK: Duration = Duration::from_millis(20);
/// How long faults and calls go on.
const STORM: Duration = Duration::from_mins(1);

/// Draws numbers from a seed.
struct Draws(Cell<u64>);

impl Draws {
    fn below(&self, end: u64) -> u64 {
        self.0.set(
            self.0
                .get()
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1),
        );
        (self.0.get() >> 33) % end
    }

    fn millis(&self, end: u64) -> Duration {
        Duration::from_millis(self.below(end))
    }
}

/// What the calls of one seed share.
struct Stage {
    /// The client under test, and one whose own network is sound.
    cluster: Cluster,
    admin: Cluster,
    draws: Draws,
    is_stormy: Cell<bool>,
    /// The records that were stored, and those that were returned, during the storm.
    counts: [Cell<usize>; 2],
}

impl Stage {
    fn is_stormy(&self) -> bool {
        self.is_stormy.get()
    }

    /// Creates a topic with two partitions, which takes batches of 1,000 bytes.
    async fn create(&self, name: &str) {
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: Some(2),
            replication_factor: Some(3),
            configs: [("max.message.bytes".to_owned(), "1000".to_owned())].into(),
            ..NewTopic::default()
        };
        let mut client = self.admin.client();
        while client
            .add_topic(&topic, false)
            .await
            .is_err_and(|it| it.code() != Some(ErrorCode::TopicAlreadyExists))
        {
            sleep(Duration::from_millis(100)).await;
        }
    }
}

/// Awaits a call, and checks that it ends within `limit`.
async fn within<T>(limit: Duration, what: &str, call: impl Future<Output = T>) -> T {
    let ended = streambus_shards::timeout(limit + SLACK, call).await;
    ended.unwrap_or_else(|_| panic!("{what} takes longer than {limit:?}"))
}

async fn connect(bootstrap: String, patience: Duration) -> Cluster {
    let mut config = ClientConfig {
        patience,
        ..ClientConfig::default()
    };
    config.connection.request_timeout_ms = 6_000;
    let transport = std::sync::Arc::new(transport::Simulated);
    let connected = Cluster::connect_on(&bootstrap, config, transport, |task| spawn(task).detach());
    connected.await.unwrap()
}

async fn storm(rig: &Rig, stage: &Stage, client: streambus_shards::sim::HostId) {
    let network = rig.world.network();
    let draws = &stage.draws;
    let began = now();
    while began.elapsed() < STORM {
        sleep(draws.millis(8_000)).await;
        let node = rig
            .nodes()
            .nth(usize::try_from(draws.below(3)).unwrap())
            .unwrap();
        let length = draws.millis(8_000);
        match draws.below(5) {
            0 => rig
                .nodes()
                .for_each(|it| network.partition(client, it.host())),
            1 => network.partition(client, node.host()),
            2 => network.block(node.host(), client),
            3 => rig.world.stall(node.host(), 0, length),
            _ => node.kill(Kill::Process),
        }
        sleep(length).await;
        network.heal_all();
        if !node.is_alive() {
            node.start();
        }
    }
    stage.is_stormy.set(false);
}

/// Returns the counts of its stage.
fn run(seed: u64) -> [usize; 2] {
    let nodes = |world: &World| {
        let nodes = Node::cluster(world, one_lane, 3);
        for node in &nodes {
            node.configure(|config| {
                config.groups.offsets_topic_num_partitions = 2;
                config.transactions.state_log_num_partitions = 2;
            });
        }
        nodes
    };
    run_rig(seed, nodes, 3, Vec::new(), async move |rig| {
        let host = rig.world.add_host(IpAddr::from([10, 0, 1, 2]));
        rig.world.boot(host);
        let bootstrap = rig.node.bootstrap(CORE_PORT).to_string();
        let stage = Rc::new(Stage {
            cluster: rig
                .world
                .spawn_on(host, connect(bootstrap.clone(), PATIENCE))
                .await,
            admin: rig.on_client(connect(bootstrap, Duration::ZERO)).await,
            draws: Draws(Cell::new(seed)),
            is_stormy: Cell::new(true),
            counts: Default::default(),
        });
        let producer = rig.world.spawn_on(host, producing::run(Rc::clone(&stage)));
        let consumer = rig.world.spawn_on(host, consuming::run(Rc::clone(&stage)));
        storm(&rig, &stage, host).await;
        within(Duration::from_mins(5), "the end", async {
            (producer.await, consumer.await)
        })
        .await;
        stage.counts.each_ref().map(Cell::get)
    })
}

#[test]
fn a_late_answer_to_a_commit_of_a_deleted_topic_moves_no_rewind() {
    assert!(run(1036).iter().all(|count| *count > 0));
}

#[test]
fn random_calls_keep_order_deadlines_and_offsets() {
    let range = std::env::var("STREAMBUS_CLIENT_SEEDS").unwrap_or_else(|_| "1-2".to_owned());
    let (first, last) = range.split_once('-').unwrap_or((&range, &range));
    let counts: Vec<_> = (first.parse().unwrap()..=last.parse().unwrap())
        .map(run)
        .collect();
    let is_busy = |counts: &[usize; 2]| counts.iter().all(|count| *count >= 50);
    assert!(
        counts.len() == 1 || counts.iter().any(is_busy),
        "the calls do too little: {counts:?}"
    );
}
