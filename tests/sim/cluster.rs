//! Brokers in the simulated world: each node a host with a disk, running the code that ships.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use streambus::node::{PreparedNode, Start, Surroundings, prepare, run_core, take_listeners};
use streambus::shard::LaneWatch;
use streambus::shard::asks::{AnyAnswer, AnyAsk};
use streambus::shard::replicas::held_ends;
use streambus_client::partition::TopicPartition;
use streambus_metadata::{Image, PartitionPlace, Versions};
use streambus_proto::partition::PartitionKey;
use streambus_settings::node::{Advertise, ListenerConfig};
use streambus_settings::{Config, TextList};
use streambus_shards::sim::{HostId, Kill, Process, World};
use streambus_shards::sync::Notify;
use streambus_shards::{CoreContext, halt, now, sleep};
use streambus_telemetry::{Health, Registry, State};

use crate::checkers::custody::Ledger;
use crate::checkers::disk::FileOnDisk;
use crate::history::Log;
use crate::store::SimStore;

/// Where every node keeps its data.
pub const DATA_DIR: &str = "/data";
/// Where a second disk is mounted. So what strikes the whole data directory strikes both disks.
pub const SECOND_DIR: &str = "/data/second";
/// The bootstrap port of the listener that shows cores.
pub const CORE_PORT: u16 = 9_092;
/// The bootstrap port of the listener that shows the node.
pub const NODE_PORT: u16 = 9_192;

/// The port for other nodes.
const CLUSTER_PORT: u16 = 33_145;

/// How often a starting node is looked at.
const READY_LOOK: Duration = Duration::from_millis(5);

/// One broker's host. Started and killed as often as a test likes.
pub struct Node {
    world: World,
    host: HostId,
    config: RefCell<Config>,
    /// The latest life's process, and how far it came.
    life: RefCell<Option<Life>>,
    versions: Cell<Versions>,
    starts: Cell<u32>,
    images: Images,
    store: RefCell<Option<SimStore>>,
    lanes: RefCell<Option<LaneWatch>>,
}

type Images = Arc<Mutex<SeenImages>>;

#[derive(Default)]
struct SeenImages {
    /// The index and the checksum of every image that a core had since the first start.
    all: BTreeSet<(u64, u32)>,
    /// The addresses of the members in the last one.
    addresses: Vec<String>,
    /// The index of the newest one, and its partitions without a leader.
    leaderless: (u64, Vec<(TopicPartition, PartitionPlace)>),
}

struct Life {
    running: Process<()>,
    registry: Registry,
    health: Arc<Health>,
}

/// Small files, so that a few seconds of work see rolls, flushes, merges and recycling.
pub fn small_config(address: IpAddr, id: u32) -> Config {
    let mut config = Config::default();
    let listener = |port, advertise| ListenerConfig {
        host: address.to_string(),
        port,
        advertise,
        ..ListenerConfig::default()
    };
    config.listeners = BTreeMap::from([
        ("core".to_owned(), listener(CORE_PORT, Advertise::Core)),
        ("node".to_owned(), listener(NODE_PORT, Advertise::Node)),
    ]);
    DATA_DIR.clone_into(&mut config.data.dir);
    config.data.metadata_log_bytes = 256 << 10;
    config.node.id = Some(id);
    config.node.cores = 2;
    // A seed must not depend on the memory of the machine that runs it.
    config.node.memory_bytes = Some(64 << 30);
    config.node.cluster_id = Some("simulated".to_owned());
    config.admin.enabled = false;
    config.storage.wal_file_bytes = 256 << 10;
    config.storage.wal_files_max = 6;
    config.storage.memtable_bytes = 256 << 10;
    config.storage.commit_bytes_max = 128 << 10;
    config.storage.block_bytes = 8 << 10;
    config.storage.min_free_bytes = 16 << 20;
    config.storage.cache_bytes = 1 << 20;
    config.storage.memtables_kept_bytes = Some(512 << 10);
    config.storage.table_files_max = Some(3);
    config.topics.retention_check_interval_ms = 10_000;
    config
}

/// What the cores of one life share before they run: the first prepares, the others wait for it.
#[derive(Default)]
struct NodeStart {
    start: RefCell<Option<Arc<Start>>>,
    /// Holds the directory's lock for as long as the process lives.
    prepared: RefCell<Option<PreparedNode>>,
    there: Notify,
}

impl Node {
    /// A node on a new host; it does not run yet.
    pub fn new(world: &World, config: impl FnOnce(IpAddr, u32) -> Config, id: u8) -> Node {
        let address = IpAddr::from([10, 0, 0, id + 1]);
        Node {
            host: world.add_host(address),
            world: world.clone(),
            config: RefCell::new(config(address, u32::from(id))),
            life: RefCell::default(),
            versions: Cell::new(Versions::OWN),
            starts: Cell::default(),
            images: Images::default(),
            store: RefCell::default(),
            lanes: RefCell::default(),
        }
    }

    /// The nodes of a new cluster, each on a new host.
    pub fn cluster(world: &World, config: fn(IpAddr, u32) -> Config, nodes: u8) -> Vec<Node> {
        let numbers = 0..nodes;
        let address = |id| format!("10.0.0.{}:{CLUSTER_PORT}", id + 1);
        let seeds: Vec<String> = numbers.clone().map(address).collect();
        let nodes = numbers.map(|id| {
            let node = Node::new(world, config, id);
            node.configure(|config| {
                config.cluster.address = Some(address(id));
                config.cluster.seeds = TextList(seeds.clone());
                config.node.cluster_id = None;
                config.node.rack = Some(format!("rack-{id}"));
            });
            node
        });
        nodes.collect()
    }

    /// A node that is alone, and others that can join it once [`Node::invite`] was called.
    pub fn growing(world: &World, config: fn(IpAddr, u32) -> Config, nodes: u8) -> Vec<Node> {
        let nodes = Node::cluster(world, config, nodes);
        for (nth, node) in nodes.iter().enumerate() {
            node.configure(|config| {
                config.node.id = None;
                config.cluster.seeds.0.truncate(1);
                if nth == 0 {
                    config.cluster.address = None;
                }
            });
        }
        nodes
    }

    /// Whether it needs no other node that runs already.
    pub fn is_founder(&self) -> bool {
        let config = self.config.borrow();
        let address = &config.cluster.address;
        let seeds = &config.cluster.seeds.0;
        address.as_ref().is_none_or(|own| seeds.contains(own))
    }

    /// Lets other nodes join this one from its next start on.
    pub fn invite(&self) {
        self.configure(|config| {
            config.cluster.address = config.cluster.seeds.0.first().cloned();
        });
    }

    /// Its host.
    pub fn host(&self) -> HostId {
        self.host
    }

    /// The bootstrap address of a listener's port.
    pub fn bootstrap(&self, port: u16) -> SocketAddr {
        SocketAddr::new(self.world.address(self.host), port)
    }

    /// The settings of its next start.
    pub fn config(&self) -> Config {
        self.config.borrow().clone()
    }

    /// Changes a setting for the next start.
    pub fn configure(&self, change: impl FnOnce(&mut Config)) {
        change(&mut self.config.borrow_mut());
    }

    /// Gives it tiered storage, from the next start on.
    pub fn tier_to(&self, store: &SimStore) {
        self.store.replace(Some(store.clone()));
        self.configure(|config| {
            config.tiering.url = Some("s3://simulated".to_owned());
            config.tiering.cache_bytes = 1 << 20;
        });
    }

    /// Has it show its lanes to a ledger, from the next start on.
    ///
    /// # Panics
    /// The node does, if another one has panicked with the ledger.
    pub fn account_to(&self, ledger: Arc<Mutex<Ledger>>) {
        let host = self.host.0;
        let watch: LaneWatch = Arc::new(move |image, number, lane, is_opened| {
            let place = (host, number);
            let mut ledger = ledger.lock().expect("nobody panics with it");
            let logs = lane.partitions().into_iter().filter_map(|key| {
                let topic = key.topic;
                let partition = key.index;
                let mut ends = held_ends(lane, key)?;
                // A seal shows before the second log is durable. Until then, the first log counts.
                if ends.durable_end < ends.end {
                    ends = lane.ends(key)?;
                }
                // The drop of a seal shows early too. Until the first log is durable again, the
                // second one is still on the disk.
                let log = Log { topic, partition };
                let had = ledger.end_of(place, log).unwrap_or_default();
                Some((log, ends.start..had.clamp(ends.durable_end, ends.end)))
            });
            let logs = logs.collect();
            if is_opened {
                return ledger.opened(place, logs);
            }
            for log in ledger.logs(place) {
                let topic = log.topic;
                let index = log.partition;
                let head = image.tier_head(PartitionKey { topic, index });
                ledger.stored(log, image.index().0, head.start..head.end);
            }
            ledger.note_version(image.version());
            let at = World::current().map(|world| world.elapsed());
            ledger.committed(place, logs, at.unwrap_or_default());
        });
        self.watch_lanes(watch);
    }

    /// Has it show its lanes to `watch`, from the next start on.
    pub fn watch_lanes(&self, watch: LaneWatch) {
        self.lanes.replace(Some(watch));
    }

    /// Plays a release that knows these versions, from the next start on.
    pub fn install(&self, oldest: u8, newest: u8) {
        self.versions.set(Versions { oldest, newest });
    }

    /// Starts the broker's process.
    ///
    /// # Panics
    /// If it runs.
    pub fn start(&self) {
        self.starts.update(|starts| starts + 1);
        let config = self.config.borrow().clone();
        let cores = config.node.cores;
        let versions = self.versions.get();
        let health = Arc::new(Health::new(cores));
        let beginning = Rc::new(NodeStart::default());
        let registry = Registry::new();
        let shared = (
            Arc::clone(&health),
            registry.clone(),
            self.store.borrow().clone(),
            self.lanes.borrow().clone(),
        );
        let images = Arc::clone(&self.images);
        let body = move |context: CoreContext<AnyAsk, AnyAnswer>| {
            let config = config.clone();
            let beginning = Rc::clone(&beginning);
            let shared = shared.clone();
            let images = Arc::clone(&images);
            async move {
                if context.core.0 == 0 {
                    begin(config, versions, shared, images, &beginning).await;
                }
                let start = await_start(&beginning).await;
                if let Err(failed) = run_core(start, context).await {
                    halt::<()>(&failed.to_string()).await;
                }
            }
        };
        let running = self.world.start(self.host, cores, body);
        *self.life.borrow_mut() = Some(Life {
            running,
            registry,
            health,
        });
    }

    /// Resolves when the node serves.
    ///
    /// # Errors
    /// Why its process ended instead.
    ///
    /// # Panics
    /// If it was never started.
    pub async fn ready(&self) -> Result<(), String> {
        let health = {
            let life = self.life.borrow();
            Arc::clone(&life.as_ref().expect("a node that was started").health)
        };
        while health.state() != State::Ready {
            if !self.world.is_alive(self.host) {
                let halted = self.world.halted(self.host);
                return Err(halted.unwrap_or_else(|| "it was killed".to_owned()));
            }
            sleep(READY_LOOK).await;
        }
        Ok(())
    }

    /// The health of its latest start.
    pub fn health(&self) -> Option<Arc<Health>> {
        self.life
            .borrow()
            .as_ref()
            .map(|life| Arc::clone(&life.health))
    }

    /// How often it was started.
    pub fn starts(&self) -> u32 {
        self.starts.get()
    }

    /// Whether its process is there.
    pub fn is_alive(&self) -> bool {
        self.world.is_alive(self.host)
    }

    /// How many cores it has, or will have at its next start.
    pub fn cores(&self) -> usize {
        self.config.borrow().node.cores
    }

    /// The index and the checksum of every metadata image that a core had since the first start.
    ///
    /// # Panics
    /// If a core panicked while it added one.
    pub fn images(&self) -> BTreeSet<(u64, u32)> {
        let images = self.images.lock().expect("nobody panics with it");
        images.all.clone()
    }

    /// The addresses of the cluster's members, according to its metadata.
    ///
    /// # Panics
    /// If a core has panicked while it noted an image.
    pub fn member_addresses(&self) -> Vec<String> {
        let images = self.images.lock().expect("nobody panics with it");
        images.addresses.clone()
    }

    /// The index of the newest metadata that it has had, and their partitions without a leader.
    ///
    /// # Panics
    /// If a core has panicked while it noted an image.
    pub fn leaderless(&self) -> (u64, Vec<(TopicPartition, PartitionPlace)>) {
        let images = self.images.lock().expect("nobody panics with it");
        images.leaderless.clone()
    }

    /// The metrics of its latest start, as Prometheus reads them.
    pub fn metrics(&self) -> String {
        self.life
            .borrow()
            .as_ref()
            .map_or_default(|life| life.registry.render())
    }

    /// Whether it repairs damaged lanes at its start.
    pub fn repairs(&self) -> bool {
        let cluster = &self.config.borrow().cluster;
        cluster.address.is_some() && cluster.repair_at_start
    }

    /// The files below its data directory.
    pub fn files(&self) -> Vec<FileOnDisk> {
        let files = self.world.disk(self.host).files();
        let below = files.into_iter().filter_map(|(path, bytes)| {
            let path = path
                .strip_prefix(SECOND_DIR)
                .or(path.strip_prefix(DATA_DIR))
                .ok()?;
            Some(FileOnDisk {
                path: path.to_string_lossy().into_owned(),
                bytes,
            })
        });
        below.collect()
    }

    /// The directory of one of its lanes. Its disks have got them in turn.
    pub fn lane_dir(&self, lane: usize) -> PathBuf {
        let config = self.config.borrow();
        let directories = config.data.directories();
        Path::new(directories[lane % directories.len()]).join(format!("lane-{lane}"))
    }

    /// Whether it runs without one of its disks.
    pub fn has_failed_disk(&self) -> bool {
        let health = self.health().filter(|_| self.is_alive());
        health.is_some_and(|health| !health.troubles().failed_disks.is_empty())
    }

    /// Ends the process or the power at once.
    pub fn kill(&self, how: Kill) {
        self.world.kill(self.host, how);
    }

    /// Asks the process to stop and waits until it has; whether it ended in good order.
    pub async fn stop(&self) -> bool {
        self.world.ask_to_stop(self.host);
        let life = self.life.borrow_mut().take();
        match life {
            Some(life) => life.running.ended().await.is_some(),
            None => false,
        }
    }
}

async fn begin(
    config: Config,
    versions: Versions,
    (health, registry, store, lanes): (Arc<Health>, Registry, Option<SimStore>, Option<LaneWatch>),
    images: Images,
    beginning: &NodeStart,
) {
    let cores = config.node.cores;
    let around = Surroundings {
        versions,
        registry,
        health,
        admin: None,
        validators: None,
        store: store.map(|store| Arc::new(store) as _),
        reporter: None,
        client_metrics: None,
        queries: None,
        guard: streambus::kafka::Guard::default(),
        open_files: None,
        lanes,
        sockets: Arc::default(),
        began: now(),
        ready: Box::new(|_| {}),
        metadata: Box::new(move |image: &Image| {
            let mut images = images.lock().expect("nobody panics with it");
            images.all.insert((image.index().0, image.hash()));
            images.addresses = image.members().map(|one| one.address.clone()).collect();
            if image.index().0 > images.leaderless.0 {
                images.leaderless = (image.index().0, find_leaderless(image));
            }
        }),
    };
    let prepared = match take_listeners(&config, cores) {
        Ok(listeners) => prepare(config, cores, listeners, around).await,
        Err(failed) => Err(failed),
    };
    match prepared {
        Ok(prepared) => {
            *beginning.start.borrow_mut() = Some(prepared.start());
            *beginning.prepared.borrow_mut() = Some(prepared);
            beginning.there.notify_all();
        }
        Err(failed) => halt(&failed.to_string()).await,
    }
}

fn find_leaderless(image: &Image) -> Vec<(TopicPartition, PartitionPlace)> {
    let mut found = Vec::new();
    for topic in image.topics() {
        for (index, place) in (0..).zip(topic.partitions.iter()) {
            if !image.is_led(place) {
                found.push((TopicPartition::new(&*topic.name, index), place.clone()));
            }
        }
    }
    found
}

async fn await_start(beginning: &NodeStart) -> Arc<Start> {
    loop {
        let there = beginning.there.notified();
        if let Some(start) = &*beginning.start.borrow() {
            return Arc::clone(start);
        }
        there.await;
    }
}
