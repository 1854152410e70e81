//! `streambus dev`: a whole cluster on this machine, for trying things out.
//!
//! Each node is a process of its own, with its own directory and ports. Their log lines appear
//! together, with the node's number in front.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};
use std::net::{Ipv4Addr, TcpListener};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread;

use argh::{ArgsInfo, FromArgs};
use streambus_proto::inserted::Inserted;
use streambus_shards::{ask_to_stop, catch_stop_signals, wait_for_stop_signal};
use streambus_terminal::files::expand_home;
use streambus_terminal::output::count;
use streambus_terminal::program;

use super::security::{Init, PROFILE, SETTINGS};

/// The distance between the ports of two nodes.
const PORT_STEP: u16 = 100;
/// The distances of a node's other ports from that for clients: by default 9644 and 9093.
const ADMIN_DISTANCE: u16 = 552;
const CLUSTER_DISTANCE: u16 = 1;
/// The highest `--port` that leaves room for all other ports.
const PORT_MAX: u16 = 63_000;
/// Each node may keep this many bytes of recent records in memory, because the nodes share the
/// machine.
const KEPT_BYTES: usize = 64 << 20;
const NODES_MAX: u16 = 9;
const DEFAULT_PORT: u16 = 9_092;
/// Where clients expect a schema registry.
const REGISTRY_PORT: u16 = 8_081;

/// Start a cluster of several nodes on this machine, for trying things out; Ctrl-C stops all.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "dev")]
pub(crate) struct Dev {
    /// how many nodes (default: 3)
    #[argh(option, short = 'n', default = "3")]
    nodes: u16,
    /// the port of the first node, which also takes this plus 1, plus 552, and from plus 1000 on
    /// one for each core; the others follow in steps of 100 (default: 9092)
    #[argh(option, default = "DEFAULT_PORT")]
    port: u16,
    /// a port of its own for the first node's schema registry, or 0 for none (default: 8081 if it
    /// is free and --port is 9092)
    #[argh(option)]
    registry_port: Option<u16>,
    /// the directory that holds the data of all nodes (default: ./streambus-dev)
    #[argh(
        option,
        default = "PathBuf::from(\"streambus-dev\")",
        from_str_fn(directory)
    )]
    data_dir: PathBuf,
    /// with TLS, logins, ACLs and an audit log; their files go to `security` in the data directory
    #[argh(switch)]
    secure: bool,
}

fn directory(path: &str) -> Result<PathBuf, String> {
    expand_home(path)
        .map(PathBuf::from)
        .map_err(|error| error.to_string())
}

enum NodeEvent {
    /// A node serves.
    Ready,
    /// A node's process has ended.
    Ended(u16, std::io::Result<ExitStatus>),
    /// Somebody asks for the end.
    Stop,
}

impl Dev {
    /// Runs the nodes until all have ended or somebody asks for the end.
    pub(crate) fn run(&self) -> Result<(), String> {
        if !(1..=NODES_MAX).contains(&self.nodes) {
            return Err(format!(
                "--nodes {} is refused: it must be from 1 to {NODES_MAX}",
                self.nodes
            ));
        }
        if !(1..=PORT_MAX).contains(&self.port) {
            return Err(format!(
                "--port {} is refused: it must be from 1 to {PORT_MAX}",
                self.port
            ));
        }
        if self.secure {
            Init::local(&self.security_dir(), self.port).write()?;
        }
        catch_stop_signals().map_err(|error| format!("signals can't be caught: {error}"))?;
        let registry =
            self.registry_port(|port| TcpListener::bind((Ipv4Addr::LOCALHOST, port)).is_ok());
        let (events, came) = channel();
        let mut processes = Vec::new();
        for node in 0..self.nodes {
            match self.start(node, registry, &events) {
                Ok(process) => processes.push(process),
                Err(reason) => {
                    processes.into_iter().for_each(ask_to_stop);
                    return Err(reason);
                }
            }
        }
        thread::spawn(move || {
            wait_for_stop_signal();
            // If nobody listens, the nodes have ended.
            let _ = events.send(NodeEvent::Stop);
        });
        self.watch(&came, processes, registry)
    }

    /// A cluster on other ports, or beside another registry, does without the usual port.
    fn registry_port(&self, is_free: impl Fn(u16) -> bool) -> Option<u16> {
        match self.registry_port {
            Some(port) => Some(port).filter(|port| *port > 0),
            None if self.port != DEFAULT_PORT => None,
            None if is_free(REGISTRY_PORT) => Some(REGISTRY_PORT),
            None => {
                eprintln!(
                    "port {REGISTRY_PORT} is in use, so the schema registry is only on the admin ports"
                );
                None
            }
        }
    }

    /// `processes` has the process of each node.
    fn watch(
        &self,
        came: &Receiver<NodeEvent>,
        processes: Vec<u32>,
        registry: Option<u16>,
    ) -> Result<(), String> {
        let mut ready = 0;
        let mut running: BTreeMap<u16, u32> = (0..).zip(processes).inserted();
        let mut outcome = None;
        while !running.is_empty() {
            match came.recv().expect("a thread for each node sends its end") {
                NodeEvent::Ready => {
                    ready += 1;
                    if ready == self.nodes {
                        eprintln!("{}", self.greeting(registry));
                    }
                    continue;
                }
                NodeEvent::Ended(node, status) => {
                    running.remove(&node);
                    let how = match status {
                        Ok(status) => status.to_string(),
                        Err(error) => error.to_string(),
                    };
                    if outcome.is_none() && ready == self.nodes {
                        eprintln!("node {node} ended: {how}; the others go on");
                        continue;
                    }
                    // The others would wait for it.
                    let reason = format!("node {node} ended before all were there: {how}");
                    outcome.get_or_insert(Err(reason));
                }
                NodeEvent::Stop => {
                    outcome.get_or_insert(Ok(()));
                }
            }
            running.values().copied().for_each(ask_to_stop);
        }
        outcome.unwrap_or(Ok(()))
    }

    fn security_dir(&self) -> PathBuf {
        self.data_dir.join("security")
    }

    fn greeting(&self, registry: Option<u16>) -> String {
        let profile = self.security_dir().join(PROFILE);
        let profile = self.secure.then(|| {
            format!(
                " --profile {} -b 127.0.0.1:{}",
                profile.display(),
                self.port
            )
        });
        let ports = (0..self.nodes).map(|node| self.port + node * PORT_STEP);
        let addresses: Vec<String> = ports.map(|port| format!("127.0.0.1:{port}")).collect();
        let registry = registry.map_or_else(
            || format!("{}/registry", self.port + ADMIN_DISTANCE),
            |port| port.to_string(),
        );
        format!(
            "{} at {}; Ctrl-C stops all\n  console at http://127.0.0.1:{}/\n  schema registry at http://127.0.0.1:{registry}\n  try  {} topic create hello{}",
            count(self.nodes.into(), "node"),
            addresses.join(", "),
            self.port + ADMIN_DISTANCE,
            program(),
            profile.unwrap_or_default()
        )
    }

    fn arguments(&self, node: u16) -> Vec<String> {
        let local = |node: u16, distance: u16| {
            format!("127.0.0.1:{}", self.port + node * PORT_STEP + distance)
        };
        let seeds: Vec<String> = (0..self.nodes)
            .map(|one| local(one, CLUSTER_DISTANCE))
            .collect();
        let directory = self.data_dir.join(format!("node-{node}"));
        let settings = [
            ("node.id", node.to_string()),
            ("node.cores", "1".to_owned()),
            ("node.pin", "false".to_owned()),
            ("data.dir", directory.display().to_string()),
            (
                "listeners.main.port",
                (self.port + node * PORT_STEP).to_string(),
            ),
            ("admin.address", local(node, ADMIN_DISTANCE)),
            ("cluster.address", local(node, CLUSTER_DISTANCE)),
            ("cluster.seeds", seeds.join(",")),
            ("storage.memtables_kept_bytes", KEPT_BYTES.to_string()),
            ("log.format", "text".to_owned()),
        ];
        let settings = settings.into_iter();
        let settings =
            settings.flat_map(|(name, value)| ["--set".to_owned(), format!("{name}={value}")]);
        let file = self
            .secure
            .then(|| format!("--config={}", self.security_dir().join(SETTINGS).display()));
        std::iter::once("start".to_owned())
            .chain(file)
            .chain(settings)
            .collect()
    }

    /// Starts a node. Returns the id of its process.
    fn start(
        &self,
        node: u16,
        registry: Option<u16>,
        events: &Sender<NodeEvent>,
    ) -> Result<u32, String> {
        let own = std::env::current_exe().unwrap_or_else(|_| Path::new("streambus").to_owned());
        let mut command = Command::new(own);
        command.args(self.arguments(node));
        if let Some(port) = registry.filter(|_| node == 0) {
            command.args(["--set", &format!("registry.address=127.0.0.1:{port}")]);
        }
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        // Ctrl-C reaches only this process, which stops the nodes in good order.
        std::os::unix::process::CommandExt::process_group(&mut command, 0);
        let mut child = command
            .spawn()
            .map_err(|error| format!("node {node} does not start: {error}"))?;
        let id = child.id();
        let log = child.stderr.take().expect("it is piped");
        thread::spawn(move || each_line(log, |line| eprintln!("node {node} | {line}")));
        let events = events.clone();
        thread::spawn(move || follow(node, &mut child, &events));
        Ok(id)
    }
}

/// Reports when a node serves, and when its process ends.
fn follow(node: u16, child: &mut Child, events: &Sender<NodeEvent>) {
    let banner = child.stdout.take().expect("it is piped");
    // A node prints nothing before its banner.
    let mut is_ready = false;
    each_line(banner, |_| {
        if !std::mem::replace(&mut is_ready, true) {
            let _ = events.send(NodeEvent::Ready);
        }
    });
    let _ = events.send(NodeEvent::Ended(node, child.wait()));
}

fn each_line(from: impl Read, mut act: impl FnMut(&str)) {
    for line in BufReader::new(from).lines() {
        let Ok(line) = line else { return };
        act(&line);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_usual_cluster_takes_the_usual_port_of_a_registry() {
        for (flags, is_free, expected) in [
            ("", true, Some(8_081)),
            ("", false, None),
            ("--port 19092", true, None),
            ("--port 19092 --registry-port 18081", true, Some(18_081)),
            ("--registry-port 0", true, None),
        ] {
            let dev = Dev::from_args(&[], &flags.split_whitespace().collect::<Vec<_>>()).unwrap();
            assert_eq!(dev.registry_port(|_| is_free), expected, "{flags}");
        }
    }

    #[test]
    fn nodes_share_their_seeds_and_nothing_else() {
        // Proves that all nodes found one cluster, each with ports and a directory of its own.
        let dev = Dev {
            nodes: 3,
            port: 9_092,
            registry_port: None,
            data_dir: PathBuf::from("d"),
            secure: false,
        };
        let value = |node, name: &str| {
            let arguments = dev.arguments(node);
            let start = format!("{name}=");
            let mut found = arguments.iter().filter_map(|one| one.strip_prefix(&start));
            found.next().map_or_default(str::to_owned)
        };
        let seeds = "127.0.0.1:9093,127.0.0.1:9193,127.0.0.1:9293";
        assert!(
            dev.greeting(None)
                .contains("console at http://127.0.0.1:9644/")
        );
        for node in 0..3 {
            assert_eq!(value(node, "cluster.seeds"), seeds);
            assert_eq!(value(node, "node.pin"), "false");
        }
        for name in [
            "node.id",
            "data.dir",
            "listeners.main.port",
            "admin.address",
            "cluster.address",
        ] {
            let mut values = [0, 1, 2].map(|node| value(node, name));
            values.sort_unstable();
            assert!(!values[0].is_empty() && values[0] != values[1] && values[1] != values[2]);
        }
    }
}
