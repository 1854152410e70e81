//! One node and one client, for tests of one fault at a time.

use std::future::Future;
use std::net::IpAddr;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::consumer::Start;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_settings::Config;
use streambus_shards::sim::{HostId, Report, Simulation, World, run};
use streambus_shards::{now, sleep, timeout};
use streambus_tests::checkers::{Breach, check};
use streambus_tests::client::{Client, ClientConfig, ProducerPlan, ProducerTask, Reader};
use streambus_tests::cluster::{CORE_PORT, Node, small_config};
use streambus_tests::history::{Acks, End, Pass, Recorder};

pub(crate) const TOPIC: &str = "rows";
pub(crate) const PARTITIONS: i32 = 3;

const START_LIMIT: Duration = Duration::from_secs(30);
const FLUSH_LIMIT: Duration = Duration::from_mins(1);
/// How long the reading of everything may take.
const READ_LIMIT: Duration = Duration::from_mins(1);

pub(crate) struct Rig {
    pub(crate) world: World,
    pub(crate) node: Node,
    /// The other nodes of its cluster.
    pub(crate) others: Vec<Node>,
    pub(crate) recorder: Recorder,
    /// The host of the client.
    pub(crate) host: HostId,
    pub(crate) client: Rc<Client>,
    producers: std::cell::Cell<u32>,
}

/// One core and one lane, so that a fault of that lane meets every record.
pub(crate) fn one_lane(address: IpAddr, id: u32) -> Config {
    let mut config = small_config(address, id);
    config.node.cores = 1;
    config.data.lanes = 1;
    // Tests say where the partitions are.
    config.cluster.auto_rebalance = Some(false);
    config.storage.min_free_bytes = 1 << 20;
    config
}

/// Runs a test's body for a seed, with a node that serves a topic; returns what the body did.
pub(crate) fn rigged<T, F>(seed: u64, body: impl FnOnce(Rc<Rig>) -> F + 'static) -> T
where
    T: 'static,
    F: Future<Output = T> + 'static,
{
    rigged_with(seed, Vec::new(), body)
}

/// As [`rigged`], with settings of the topic.
pub(crate) fn rigged_with<T, F>(
    seed: u64,
    configs: Vec<(&'static str, String)>,
    body: impl FnOnce(Rc<Rig>) -> F + 'static,
) -> T
where
    T: 'static,
    F: Future<Output = T> + 'static,
{
    let nodes = |world: &World| vec![Node::new(world, one_lane, 0)];
    run_rig(seed, nodes, 1, configs, body)
}

/// As [`rigged`], with a cluster of three nodes, and this many replicas of each partition.
pub(crate) fn clustered<T, F>(
    seed: u64,
    replicas: i16,
    body: impl FnOnce(Rc<Rig>) -> F + 'static,
) -> T
where
    T: 'static,
    F: Future<Output = T> + 'static,
{
    clustered_with(seed, replicas, Vec::new(), body)
}

/// As [`clustered`], with settings of the topic.
pub(crate) fn clustered_with<T, F>(
    seed: u64,
    replicas: i16,
    configs: Vec<(&'static str, String)>,
    body: impl FnOnce(Rc<Rig>) -> F + 'static,
) -> T
where
    T: 'static,
    F: Future<Output = T> + 'static,
{
    let nodes = |world: &World| Node::cluster(world, one_lane, 3);
    run_rig(seed, nodes, replicas, configs, body)
}

/// As [`clustered`] with three replicas. The nodes begin with releases that know the versions from
/// 1 to these.
pub(crate) fn of_releases<T, F>(
    seed: u64,
    newest: [u8; 3],
    body: impl FnOnce(Rc<Rig>) -> F + 'static,
) -> T
where
    T: 'static,
    F: Future<Output = T> + 'static,
{
    let nodes = move |world: &World| {
        let nodes = Node::cluster(world, one_lane, 3);
        for (node, newest) in nodes.iter().zip(newest) {
            node.install(1, newest);
        }
        nodes
    };
    run_rig(seed, nodes, 3, Vec::new(), body)
}

/// As [`rigged`], with a node that is alone, and two others that do not run yet: see
/// [`Node::growing`].
pub(crate) fn growing<T, F>(seed: u64, body: impl FnOnce(Rc<Rig>) -> F + 'static) -> T
where
    T: 'static,
    F: Future<Output = T> + 'static,
{
    let nodes = |world: &World| Node::growing(world, one_lane, 3);
    run_rig(seed, nodes, 1, Vec::new(), body)
}

/// As [`clustered`] with three replicas, and two more nodes that do not run yet. They join as
/// observers.
pub(crate) fn with_observers<T, F>(seed: u64, body: impl FnOnce(Rc<Rig>) -> F + 'static) -> T
where
    T: 'static,
    F: Future<Output = T> + 'static,
{
    let nodes = |world: &World| {
        let nodes = Node::cluster(world, one_lane, 5);
        for node in &nodes {
            node.configure(|config| config.cluster.seeds.0.truncate(3));
        }
        nodes
    };
    run_rig(seed, nodes, 3, Vec::new(), body)
}

pub(crate) fn run_rig<T, F>(
    seed: u64,
    nodes: impl FnOnce(&World) -> Vec<Node> + 'static,
    replicas: i16,
    configs: Vec<(&'static str, String)>,
    body: impl FnOnce(Rc<Rig>) -> F + 'static,
) -> T
where
    T: 'static,
    F: Future<Output = T> + 'static,
{
    let report: Report<T> = run(Simulation::new(seed), |world| async move {
        let mut nodes = nodes(&world);
        let host = world.add_host(IpAddr::from([10, 0, 1, 1]));
        world.boot(host);
        // One that joins a cluster is started by the test.
        for node in nodes.iter().filter(|node| node.is_founder()) {
            node.start();
        }
        for node in nodes.iter().filter(|node| node.is_founder()) {
            assert_eq!(node.ready().await, Ok(()), "an empty disk opens");
        }
        let bootstrap = nodes.iter().map(|node| node.bootstrap(CORE_PORT));
        let config = ClientConfig {
            replication_factor: replicas,
            ..ClientConfig::default()
        };
        let client = Client::new(bootstrap.collect(), config);
        let node = nodes.remove(0);
        let rig = Rc::new(Rig {
            world,
            node,
            others: nodes,
            recorder: Recorder::new(),
            host,
            client,
            producers: std::cell::Cell::new(0),
        });
        let maker = Rc::clone(&rig.client);
        let recorder = rig.recorder.clone();
        let made = async move {
            maker
                .create_topic(TOPIC, PARTITIONS, &configs, 50, &recorder)
                .await
        };
        assert!(rig.on_client(made).await.is_some(), "a topic is made");
        body(rig).await
    });
    match report.result {
        Ok(value) => value,
        Err(failure) => panic!("seed {seed}: {failure}\n{:#?}", report.notes),
    }
}

impl Rig {
    /// Moves all partitions of the topic to core 0 of these nodes.
    pub(crate) async fn move_to(&self, nodes: &[i32]) {
        let client = Rc::clone(&self.client);
        let brokers: Vec<i32> = nodes.iter().map(|node| node * 1_000).collect();
        let moved = async move {
            client
                .reassign_topic(TOPIC, PARTITIONS, &brokers, 300)
                .await
        };
        assert!(self.on_client(moved).await, "the partitions move");
    }

    /// Runs a future on the client's host.
    pub(crate) async fn on_client<T: 'static>(
        &self,
        future: impl Future<Output = T> + 'static,
    ) -> T {
        self.world.spawn_on(self.host, future).await
    }

    /// Produces `count` records idempotently and waits for their outcomes. Returns how many were
    /// acknowledged.
    pub(crate) async fn produce(&self, count: u32, timeout_ms: u64) -> usize {
        self.produce_with(Acks::All, count, timeout_ms).await
    }

    /// As [`Rig::produce`]. Only records with `acks=all` are idempotent.
    pub(crate) async fn produce_with(&self, acks: Acks, count: u32, timeout_ms: u64) -> usize {
        let number = self.producers.get() + 1;
        self.producers.set(number);
        let config = ProducerConfig {
            batch_bytes_max: 4 << 10,
            linger_ms: 1,
            idempotent: acks == Acks::All,
            delivery_timeout_ms: timeout_ms,
            ..ProducerConfig::default()
        };
        let plan = ProducerPlan {
            number,
            acks,
            config,
        };
        let client = Rc::clone(&self.client);
        let recorder = self.recorder.clone();
        let work = async move {
            let names: Vec<_> = (0..PARTITIONS)
                .map(|index| TopicPartition::new(TOPIC, index))
                .collect();
            client.find_leaders(&names).await;
            let producer = ProducerTask::new(client, plan, recorder);
            for name in names.iter().cycle().take(count as usize) {
                producer.send(name, 1_000);
                sleep(Duration::from_micros(300)).await;
            }
            assert!(
                producer.flush(FLUSH_LIMIT).await,
                "every send comes to an end"
            );
        };
        self.on_client(work).await;
        self.acknowledged(number)
    }

    fn acknowledged(&self, producer: u32) -> usize {
        let stored = |end: &Option<(Duration, End)>| matches!(end, Some((_, End::Stored(_))));
        self.recorder.with(|history| {
            let own = history
                .sends
                .iter()
                .filter(|send| send.value.producer == producer);
            own.filter(|send| stored(&send.end)).count()
        })
    }

    /// Starts the node again.
    ///
    /// # Errors
    /// What it said instead of coming to serve.
    pub(crate) async fn restart(&self) -> Result<(), String> {
        self.node.start();
        let ready = timeout(START_LIMIT, self.node.ready()).await;
        ready.unwrap_or_else(|_| Err("it runs and does not serve".to_owned()))
    }

    /// Whether the node's process is there.
    pub(crate) fn is_alive(&self) -> bool {
        self.world.is_alive(self.node.host())
    }

    /// Waits for the node's process to end by itself, and returns what it said.
    pub(crate) async fn halted(&self) -> Option<String> {
        let end = now() + START_LIMIT;
        while self.is_alive() && now() < end {
            sleep(Duration::from_millis(10)).await;
        }
        self.world.halted(self.node.host())
    }

    /// Reads every partition from its beginning to its end; `None` if that takes too long.
    pub(crate) async fn read_all(&self, first_reader: u32) -> Option<Vec<Pass>> {
        let client = Rc::clone(&self.client);
        let recorder = self.recorder.clone();
        let reading = async move {
            let mut passes = Vec::new();
            for (number, index) in (first_reader..).zip(0..PARTITIONS) {
                let partition = TopicPartition::new(TOPIC, index);
                let mut reader = Reader::new(Rc::clone(&client), number, 0, recorder.clone());
                reader.assign(partition.clone(), Start::Earliest);
                let end = now() + READ_LIMIT;
                while !reader.at_end() {
                    if now() >= end {
                        return None;
                    }
                    reader.poll().await;
                }
                let high_watermark = reader.position(&partition)?;
                let first = recorder.with(|history| {
                    let mut reads = history.reads.iter();
                    reads
                        .find(|read| read.reader == number)
                        .map(|read| read.offset)
                });
                passes.push(Pass {
                    log: client.log_of(&partition)?,
                    reader: number,
                    log_start: first.unwrap_or(high_watermark),
                    high_watermark,
                });
            }
            Some(passes)
        };
        self.on_client(reading).await
    }

    /// How many records the partitions hold together, as their bounds tell.
    pub(crate) async fn held(&self) -> i64 {
        let client = Rc::clone(&self.client);
        let recorder = self.recorder.clone();
        let looking = async move {
            let reader = Reader::new(Rc::clone(&client), 800, 0, recorder);
            let mut held = 0;
            for index in 0..PARTITIONS {
                let partition = TopicPartition::new(TOPIC, index);
                let leader = client.leader(&partition).expect("it has one");
                for (timestamp, sign) in [(-1, 1), (-2, -1)] {
                    let bound = reader.look_up(leader, &partition, timestamp).await;
                    held += sign * bound.expect("it answers").expect("it has bounds").0;
                }
            }
            held
        };
        self.on_client(looking).await
    }

    /// The sum of a metric over all nodes and cores.
    pub(crate) fn sum_of(&self, metric: &str) -> u64 {
        let text: String = self.nodes().map(Node::metrics).collect();
        let series = text.lines().filter(|line| line.starts_with(metric));
        series
            .map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
            .sum()
    }

    /// What the history breaks, after everything was read.
    pub(crate) fn breaches(&self) -> Vec<Breach> {
        self.recorder.with(|history| check(history))
    }

    /// Reads everything, for the last time, and has it checked.
    pub(crate) async fn verify(&self) {
        let passes = self
            .read_all(900)
            .await
            .expect("every partition is read to its end");
        self.recorder.with(|history| history.passes.extend(passes));
        assert_eq!(self.breaches(), []);
    }
}
