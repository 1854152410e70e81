//! Starts brokers on this machine, for the length of a command.

mod java;
mod kafka;
mod ports;
mod relays;
mod small_disk;
mod target;

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use streambus_client::blocking::NewTopic;
use streambus_client::security::Security;
use streambus_settings::storage::StorageConfig;
use tempfile::TempDir;

use crate::connect::Endpoint;
use crate::error::{Context, PerfError};
use crate::process::memory_bytes;
use crate::run::{Runner, Subject};
pub(crate) use java::{JavaClient, JavaJars};
use ports::Claim;
use relays::{Relays, SlowNode};
pub(crate) use small_disk::SmallDisk;
pub(crate) use target::{Product, Recipe, Target, is_address};

/// Kafka takes this long on a small, busy machine.
const READY_PATIENCE: Duration = Duration::from_mins(3);
/// A broker that listens this long and admits no client wants another profile.
const LOGIN_PATIENCE: Duration = Duration::from_secs(20);
/// A node's ports are those for clients, peers and metrics, and then one for each core.
const FIXED_PORTS: u16 = 3;

/// The folder and the ports of a node.
#[derive(Debug)]
struct NodePlace {
    home: PathBuf,
    /// An equal part for each listener.
    ports: std::ops::Range<u16>,
    ports_each: u16,
    _claim: Claim,
    /// Where the other nodes connect to, if that is not the node itself.
    relay: Option<SocketAddr>,
}

impl NodePlace {
    fn clients(&self) -> String {
        format!("127.0.0.1:{}", self.ports.start)
    }

    /// The bootstrap port of a listener. The first is the main one.
    fn port_of(&self, listener: u16) -> u16 {
        self.ports.start + listener * self.ports_each
    }

    fn peers(&self) -> String {
        format!("127.0.0.1:{}", self.ports.start + 1)
    }

    /// Where it listens for the replicas of other nodes. Kafka has no use for the admin port.
    fn replicas(&self, product: Product) -> String {
        match product {
            Product::StreamBus => self.peers(),
            Product::Kafka => self.admin(),
        }
    }

    fn cluster_address(&self) -> String {
        self.relay
            .map_or_else(|| self.peers(), |relay| relay.to_string())
    }

    fn admin(&self) -> String {
        format!("127.0.0.1:{}", self.ports.start + 2)
    }
}

#[derive(Debug)]
struct Node {
    place: NodePlace,
    command: Command,
    /// `None` while it is down.
    process: Option<Child>,
}

impl Node {
    fn start(&mut self) -> Result<(), PerfError> {
        let log = File::create(self.place.home.join("log"));
        let both = log.and_then(|log| Ok((log.try_clone()?, log)));
        let (out, errors) = both.cannot("create the broker's log")?;
        let command = self.command.stdin(Stdio::null()).stdout(out).stderr(errors);
        let started = command.spawn();
        let program = command.get_program().display();
        self.process = Some(started.cannot(format_args!("start {program}"))?);
        Ok(())
    }

    /// Sends SIGTERM, and gives the node some seconds to end.
    fn ask_to_stop(&mut self) {
        let Some(process) = &mut self.process else {
            return;
        };
        let runs = |process: &mut Child| matches!(process.try_wait(), Ok(None));
        if !runs(process) || kill_process(Pid::from_child(process), Signal::TERM).is_err() {
            return;
        }
        let began = Instant::now();
        while runs(process) && began.elapsed() < Duration::from_secs(15) {
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            // It may have ended already.
            let _ = process.kill();
            let _ = process.wait();
        }
    }

    /// Fails with the end of its log if it has ended.
    fn check(&mut self, name: &str) -> Result<(), PerfError> {
        let ended = self.process.as_mut().and_then(|one| one.try_wait().ok()?);
        let Some(status) = ended else { return Ok(()) };
        let log = last_words(&fs::read(self.place.home.join("log")).unwrap_or_default());
        Err(PerfError::Failed(format!(
            "{name} ended with {status}: {log}"
        )))
    }
}

impl Drop for Node {
    /// Its data is deleted next, so it need not stop in good order. But a crash buffer is outside
    /// of the data, and a kill would leave it in the machine's memory.
    fn drop(&mut self) {
        if self.place.home.join("data/caching").exists() {
            self.ask_to_stop();
        }
        self.kill();
    }
}

/// Nodes that are killed, and whose data is deleted, when this is dropped.
#[derive(Debug)]
pub(crate) struct LocalCluster {
    name: String,
    nodes: Vec<Node>,
    security: Security,
    relays: Relays,
    /// After `nodes`, so that they end first.
    _home: TempDir,
}

impl LocalCluster {
    /// Starts `count` nodes below `dir`, and waits until they serve.
    pub(crate) fn start(
        runner: &Runner,
        recipe: &Recipe,
        count: usize,
        dir: &Path,
        security: &Security,
    ) -> Result<Subject, PerfError> {
        let home = tempfile::Builder::new()
            .prefix("streambus-perf-")
            .tempdir_in(dir);
        let home = home.cannot(format_args!("create a folder in {}", dir.display()))?;
        let mut places = places(home.path(), count, 1 + recipe.tenants.len() as u16)?;
        let mut relays = Relays::default();
        for place in places.iter_mut().filter(|_| recipe.has_relays) {
            let relay = relays.add(place.replicas(recipe.product));
            place.relay = Some(relay.cannot("start a relay")?);
        }
        let path = match (&recipe.path, recipe.product) {
            (Some(path), _) => {
                fs::canonicalize(path).cannot(format_args!("use {}", path.display()))
            }
            (None, Product::StreamBus) => std::env::current_exe().cannot("find this program"),
            (None, Product::Kafka) => kafka::jars(runner),
        }?;
        runner.bar.set_message(format!("starting {}", recipe.name));
        let commands = (0..count).map(|id| match recipe.product {
            Product::StreamBus => Ok(streambus_node(&path, &places, id, recipe)),
            Product::Kafka => kafka::node(&path, &places, id, &recipe.settings),
        });
        let commands: Vec<_> = commands.collect::<Result<_, _>>()?;
        let admins = places.iter().map(NodePlace::admin);
        let admins = admins
            .filter(|_| recipe.product == Product::StreamBus)
            .collect();
        let nodes = places
            .into_iter()
            .zip(commands)
            .map(|(place, command)| Node {
                place,
                command,
                process: None,
            });
        let mut cluster = LocalCluster {
            name: recipe.name.clone(),
            nodes: nodes.collect(),
            security: security.clone(),
            relays,
            _home: home,
        };
        cluster.revive(runner)?;
        let running = Subject::running(cluster.endpoint());
        Ok(Subject {
            name: recipe.name.clone(),
            admins,
            cluster: Some(cluster),
            polls: Some(recipe.polls()),
            ..running
        })
    }

    fn endpoint(&self) -> Endpoint {
        self.endpoint_of(0)
    }

    /// The main listener for 0, and then that of each tenant.
    pub(crate) fn endpoint_of(&self, listener: u16) -> Endpoint {
        let address = |node: &Node| format!("127.0.0.1:{}", node.place.port_of(listener));
        let addresses: Vec<_> = self.nodes.iter().map(address).collect();
        Endpoint {
            bootstrap: addresses.join(","),
            security: self.security.clone(),
        }
    }

    pub(crate) fn process_ids(&self) -> Vec<u32> {
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        processes.map(Child::id).collect()
    }

    fn node_at(&mut self, port: u16) -> Result<&mut Node, PerfError> {
        let mut nodes = self.nodes.iter_mut();
        let node = nodes.find(|node| node.place.ports.contains(&port));
        let node = node.ok_or(format!("no node has the port {port}"));
        node.cannot("find a replica")
    }

    /// The process of the node that has this port.
    pub(crate) fn process_at(&mut self, port: u16) -> Result<Pid, PerfError> {
        let process = self.node_at(port)?.process.as_ref().map(Pid::from_child);
        process.ok_or("its node is down").cannot("find a replica")
    }

    /// Kills the node that has this port.
    pub(crate) fn kill(&mut self, port: u16) -> Result<(), PerfError> {
        self.node_at(port).map(Node::kill)
    }

    /// Delays the links of the node that has this port, until [`LocalCluster::revive`].
    pub(crate) fn slow_down(&mut self, port: u16) -> Result<(), PerfError> {
        let node = self.node_at(port)?;
        let both = node.process.as_ref().map(Child::id).zip(node.place.relay);
        let slow = both.map(|(process, relay)| SlowNode { process, relay });
        self.relays.slow_down(slow);
        Ok(())
    }

    /// Asks a node to stop, and waits until it has.
    pub(crate) fn stop(&mut self, runner: &Runner, node: usize) -> Result<(), PerfError> {
        let node = &mut self.nodes[node];
        let began = Instant::now();
        let Some(process) = &mut node.process else {
            return Ok(());
        };
        kill_process(Pid::from_child(process), Signal::TERM).cannot("stop a node")?;
        while process.try_wait().cannot("stop a node")?.is_none() {
            if runner.is_stopped() {
                return Err(PerfError::Interrupted);
            }
            if began.elapsed() > READY_PATIENCE {
                return Err("it still runs three minutes after SIGTERM").cannot("stop a node");
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        node.process = None;
        Ok(())
    }

    /// Makes all links fast, starts the nodes that are down, and waits until all of them serve.
    pub(crate) fn revive(&mut self, runner: &Runner) -> Result<(), PerfError> {
        self.relays.slow_down(None);
        if self.nodes.iter().all(|node| node.process.is_some()) {
            return Ok(());
        }
        let mut down = self.nodes.iter_mut().filter(|node| node.process.is_none());
        down.try_for_each(Node::start)?;
        let began = Instant::now();
        let mut refused_since = None;
        loop {
            if runner.is_stopped() {
                return Err(PerfError::Interrupted);
            }
            let name = &self.name;
            self.nodes
                .iter_mut()
                .try_for_each(|node| node.check(name))?;
            match self.serves(&mut refused_since) {
                Err(why) if refused_since.is_some_and(|at| at.elapsed() > LOGIN_PATIENCE) => {
                    let why = format!("{why}; does the profile fit its TLS and logins?");
                    return Err(why).cannot(format_args!("connect to {name}"));
                }
                Err(_) if began.elapsed() < READY_PATIENCE => {}
                outcome => return outcome.cannot(format_args!("start {name}")),
            }
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// Succeeds if each node is listed, and a topic could have a replica on each.
    /// `refused_since` is when all nodes began to listen, until one admits a client.
    fn serves(
        &self,
        refused_since: &mut Option<Instant>,
    ) -> Result<(), Box<dyn std::error::Error>> {
        for node in &self.nodes {
            TcpStream::connect(node.place.clients())?;
        }
        refused_since.get_or_insert_with(Instant::now);
        let mut client = self.endpoint().client()?;
        *refused_since = None;
        for node in &self.nodes {
            let mut ports = client.router().brokers().map(|broker| broker.port);
            if !ports.any(|port| node.place.ports.contains(&port)) {
                return Err("a node has not joined".into());
            }
        }
        let topic = NewTopic {
            name: "streambus-perf-ready".to_owned(),
            partitions: Some(1),
            replication_factor: i16::try_from(self.nodes.len()).ok(),
            ..NewTopic::default()
        };
        let outcomes = client.create_topics(&[topic], true)?;
        Ok(outcomes.into_iter().try_for_each(|(_, outcome)| outcome)?)
    }
}

fn cpus() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

/// A folder and a block of free ports for each node.
fn places(home: &Path, count: usize, listeners: u16) -> Result<Vec<NodePlace>, PerfError> {
    let ports_each = FIXED_PORTS + (cpus() / count).clamp(8, 512) as u16;
    let place = |id| {
        let (claim, ports) = Claim::of_free_ports(listeners * ports_each)
            .ok_or("too few ports from 29000 to 32700 are free")
            .cannot("start a broker")?;
        let home = std::path::absolute(home.join(format!("node-{id}")));
        let home = home.and_then(|home| fs::create_dir(&home).map(|()| home));
        Ok(NodePlace {
            home: home.cannot("create the folder of a node")?,
            ports,
            ports_each,
            _claim: claim,
            relay: None,
        })
    };
    (0..count).map(place).collect()
}

/// A node with its default settings. The nodes of a cluster divide the machine's CPUs and memory.
fn streambus_node(binary: &Path, places: &[NodePlace], id: usize, recipe: &Recipe) -> Command {
    let own = &places[id];
    let settings = &recipe.settings;
    let mut defaults = vec![
        "data.dir=data".to_owned(),
        "log.format=text".to_owned(),
        format!("listeners.main.port={}", own.ports.start),
        format!(
            "listeners.main.core_port_first={}",
            own.ports.start + FIXED_PORTS
        ),
        format!("admin.address={}", own.admin()),
    ];
    for (listener, tenant) in (1..).zip(recipe.tenants) {
        let port = own.port_of(listener);
        defaults.extend([
            format!("listeners.{tenant}.tenant={tenant}"),
            format!("listeners.{tenant}.port={port}"),
            format!("listeners.{tenant}.core_port_first={}", port + FIXED_PORTS),
        ]);
    }
    if places.len() > 1 {
        let seeds: Vec<_> = places.iter().map(NodePlace::cluster_address).collect();
        let cores = (cpus() / places.len()).max(1);
        let mut storage = StorageConfig::default();
        storage.fit_memory((cores * places.len()) as u16, memory_bytes());
        let kept = storage.memtables_kept_bytes.unwrap_or(0);
        defaults.extend([
            format!("node.id={id}"),
            format!("node.cores={cores}"),
            format!("storage.memtables_kept_bytes={kept}"),
            "node.pin=false".to_owned(),
            format!("cluster.address={}", own.cluster_address()),
            format!("cluster.seeds={}", seeds.join(",")),
        ]);
        let listens = |_| format!("cluster.listen_address={}", own.peers());
        defaults.extend(own.relay.map(listens));
    }
    let name = |setting: &String| setting.split('=').next().map(str::to_owned);
    defaults.retain(|default| !settings.iter().any(|given| name(given) == name(default)));
    let mut command = Command::new(binary);
    command.current_dir(&own.home).arg("start");
    for setting in defaults.iter().chain(settings) {
        command.args(["--set", &with_absolute_file(setting)]);
    }
    command
}

/// A node runs in a folder of its own, where the user's relative path leads nowhere.
fn with_absolute_file(setting: &str) -> String {
    let absolute = setting.split_once('=').and_then(|(name, value)| {
        let path = std::path::absolute(value).ok()?;
        name.ends_with("_file")
            .then(|| format!("{name}={}", path.display()))
    });
    absolute.unwrap_or_else(|| setting.to_owned())
}

/// The end of a program's output, on one line.
fn last_words(output: &[u8]) -> String {
    let end = String::from_utf8_lossy(&output[output.len().saturating_sub(600)..]);
    end.split_whitespace().collect::<Vec<_>>().join(" ")
}
