//! The launcher: starts nodes, alone or as a cluster, in a directory of their own.
//!
//! Settings are words such as `node.cores=1 audit.file=@audit.log`, where `@` is that directory. A
//! later word replaces an earlier one.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;

use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::security::{Hash, Login, Security};
use tempfile::TempDir;

use crate::command::{CommandOutput, words};
use crate::ports::free_range;
use crate::process::{Broker, command_of, eventually, other_binary};

/// The password of all users.
pub const PASSWORD: &str = "hush-hush";
/// Logins and ACLs. The listener `core` has TLS; `node` has none, so a test can send any bytes.
pub const SECURED: &str = "listeners.core.tls_cert_file=@node-localhost.pem \
    listeners.core.tls_key_file=@node-localhost.key \
    listeners.core.sasl=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512 listeners.node.sasl=PLAIN,SCRAM-SHA-256 \
    security.authorize=true security.admin_user=admin security.admin_password_file=@admin.password";
/// Mutual TLS between nodes.
pub const NODE_TLS: &str = "cluster.tls_cert_file=@node-localhost.pem \
    cluster.tls_key_file=@node-localhost.key cluster.tls_ca_file=@ca.pem \
    cluster.tls_node_subjects=CN=localhost,OU=StreamBus.nodes";

/// The most cores of a node, unless [`Site::with_cores`] allows more: each needs a port.
const CORES_MAX: u16 = 4;
/// How much of each log a failed test shows.
const SHOWN_LOG_LINES: usize = 15;

/// Where a node listens. It keeps these over restarts, so its clients never reach another test.
#[derive(Debug, Clone, Copy)]
pub struct Addresses {
    /// The port for other nodes.
    pub peers: SocketAddr,
    /// The admin server.
    pub admin: SocketAddr,
    /// The listener that shows the node as one broker.
    pub node: SocketAddr,
    /// The listener that shows each core. The ports of the cores follow it.
    pub core: SocketAddr,
}

/// A directory with the data, the logs and the certificates of nodes. Dropped, it is removed.
pub struct Site {
    home: TempDir,
    /// `None` stands for the broker in the test's own binary.
    program: Option<OsString>,
    cores_max: u16,
    first_ports: Mutex<BTreeMap<usize, u16>>,
    logs: Mutex<Vec<PathBuf>>,
}

impl Site {
    /// A site whose nodes and commands run this `streambus` binary.
    pub fn new(program: impl AsRef<Path>) -> Site {
        Site::running(Some(program.as_ref().into()))
    }

    /// A site whose nodes are the broker of [`crate::process`], which has no services.
    pub fn without_services() -> Site {
        Site::running(other_binary())
    }

    /// A site with the files that [`SECURED`] and [`NODE_TLS`] name.
    pub fn with_certificates(program: impl AsRef<Path>) -> Site {
        let site = Site::new(program);
        site.good("security init --dir .");
        fs::write(site.path("admin.password"), PASSWORD).unwrap();
        site
    }

    /// The same site, with ports for nodes of this many cores.
    #[must_use]
    pub fn with_cores(mut self, cores: u16) -> Site {
        self.cores_max = cores;
        self
    }

    fn running(program: Option<OsString>) -> Site {
        // A node refuses passwords and keys that other users can read.
        let home = tempfile::tempdir().unwrap();
        fs::set_permissions(home.path(), fs::Permissions::from_mode(0o700)).unwrap();
        Site {
            home,
            program,
            cores_max: CORES_MAX,
            first_ports: Mutex::default(),
            logs: Mutex::default(),
        }
    }

    /// A file of the directory.
    pub fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// The data directory of a node.
    pub fn data(&self, node: usize) -> PathBuf {
        self.path(&format!("data-{node}"))
    }

    /// Where a node listens, whether it runs or not.
    pub fn addresses(&self, node: usize) -> Addresses {
        let mut all = self.first_ports.lock().unwrap();
        let first = *all
            .entry(node)
            .or_insert_with(|| free_range(4 + self.cores_max));
        let at = |index: u16| ([127, 0, 0, 1], first + index).into();
        Addresses {
            peers: at(0),
            admin: at(1),
            node: at(2),
            core: at(3),
        }
    }

    /// The command that is a node. `program` replaces the site's, for instance by a release.
    pub fn node_command(&self, program: Option<&Path>, node: usize, settings: &str) -> Command {
        let program = program.map(OsString::from).or(self.program.clone());
        let mut command = command_of(program, &self.data(node), &[]);
        let own = self.addresses(node);
        let ports = format!(
            "admin.address={} listeners.node.port={} listeners.core.port={} listeners.core.core_port_first={}",
            own.admin,
            own.node.port(),
            own.core.port(),
            own.core.port() + 1
        );
        let home = self.path("").display().to_string();
        // As variables, because the broker in the test's binary takes no flags.
        for setting in words(&format!("{ports} {settings}")) {
            let (name, value) = setting.split_once('=').expect("a setting is NAME=VALUE");
            let name = format!("STREAMBUS_{}", name.replace('.', "__").to_uppercase());
            command.env(name, value.replace('@', &home));
        }
        command
    }

    /// Runs a [`Site::node_command`] until the node serves.
    pub fn launch(&self, node: usize, command: Command) -> Broker {
        let mut logs = self.logs.lock().unwrap();
        let log = self.path(&format!("node-{node}-start-{}.log", logs.len()));
        logs.push(log.clone());
        drop(logs);
        Broker::run_logged(command, &log)
    }

    /// Starts a node. It is alone, unless the settings name a cluster.
    pub fn start(&self, node: usize, settings: &str) -> Broker {
        self.launch(node, self.node_command(None, node, settings))
    }

    /// The settings of a member of the cluster that the nodes 0 to 2 found.
    pub fn membership(&self, node: usize) -> String {
        let address = |node| format!("localhost:{}", self.addresses(node).peers.port());
        let own = address(node);
        let seeds = [0, 1, 2].map(address).join(",");
        format!("node.id={node} cluster.address={own} cluster.seeds={seeds}")
    }

    /// Starts one member of that cluster. It serves only once most of the founders run.
    pub fn member(&self, node: usize, settings: &str) -> Broker {
        self.start(node, &format!("{} {settings}", self.membership(node)))
    }

    /// Starts the three founders.
    pub fn cluster(&self, settings: &str) -> Vec<Broker> {
        together(|node| self.member(node, settings)).into()
    }

    /// What all nodes have logged, in the order of their starts.
    pub fn logs(&self) -> String {
        let logs = self.logs.lock().unwrap();
        logs.iter().flat_map(fs::read_to_string).collect()
    }

    /// A command of the program, with this directory as its home. [`words`] splits the line.
    pub fn command(&self, line: &str) -> Command {
        let mut command = Command::new(self.program.as_ref().expect("the site has a program"));
        command.args(words(line)).current_dir(self.home.path());
        command.env("XDG_CONFIG_HOME", self.home.path());
        // The developer's own cluster is none of a test's business.
        for name in ["PROFILE", "BOOTSTRAP", "REGISTRY"] {
            command.env_remove(format!("STREAMBUS_{name}"));
        }
        command
    }

    /// Runs a command to its end.
    pub fn run(&self, line: &str) -> CommandOutput {
        self.command(line).output().unwrap().into()
    }

    /// Runs a command that must succeed.
    #[track_caller]
    pub fn good(&self, line: &str) -> CommandOutput {
        self.run(line).succeeded(line)
    }

    /// TLS that trusts the site's authority, without a login.
    pub fn tls(&self) -> Security {
        let security = Security::default().with_tls(Some(&self.path("ca.pem")), None);
        security.unwrap()
    }

    /// Logs in over TLS, once the node knows the user.
    pub fn client(&self, broker: &Broker, user: &str) -> Client {
        self.log_in(&broker.core.to_string(), user)
    }

    pub(crate) fn log_in(&self, bootstrap: &str, user: &str) -> Client {
        let security = self.tls().with_login(scram(user));
        let mut client = None;
        eventually(&format!("{user} logs in"), || {
            let config = ClientConfig::default();
            client = Client::connect_securely(bootstrap, config, security.clone()).ok();
            client.is_some()
        });
        client.unwrap()
    }

    /// The admin's client, after it has created these users.
    pub fn admin(&self, broker: &Broker, users: &[&str]) -> Client {
        let mut admin = self.client(broker, "admin");
        for user in users {
            let set = admin.set_password(user, PASSWORD, &Hash::ALL, 4_096);
            set.unwrap();
        }
        admin
    }
}

impl Drop for Site {
    /// The logs go with the directory, so a failed test shows their ends.
    fn drop(&mut self) {
        if !std::thread::panicking() {
            return;
        }
        for log in self.logs.get_mut().into_iter().flatten() {
            let text = fs::read_to_string(&log).unwrap_or_default();
            let lines: Vec<&str> = text.lines().collect();
            let last = &lines[lines.len().saturating_sub(SHOWN_LOG_LINES)..];
            eprintln!("--- {}\n{}", log.display(), last.join("\n"));
        }
    }
}

/// The login of a user with [`PASSWORD`].
pub fn scram(user: &str) -> Login {
    Login::scram(Hash::Sha256, user, PASSWORD)
}

/// Starts the nodes 0 to 2 at once, because none serves without another.
pub fn together<T: Send>(start: impl Fn(usize) -> T + Sync) -> [T; 3] {
    let start = &start;
    std::thread::scope(|scope| {
        let starting = [0, 1, 2].map(|node| scope.spawn(move || start(node)));
        starting.map(|one| one.join().unwrap())
    })
}
