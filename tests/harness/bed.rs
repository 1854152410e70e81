//! The hard test bed: three nodes, TLS on every port, logins, ACLs, and a tenant with quotas.
//!
//! Most faults lie between two features, so each feature is tested here once.
//!
//! ```ignore
//! let bed = Bed::start(PROGRAM, "queries.threads=2");
//! let shop = bed.tenant();
//! shop.good("topic create orders -r 3");
//! bed.kill(0);
//! shop.on(1).http().get("/topics/orders");
//! ```
//!
//! All methods take `&self`, so one thread can restart nodes while others are the load. Two beds
//! share nothing; a link between them takes [`User::profile`] as its `--source-profile`.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Mutex;
use std::time::Duration;

use serde_json::{Value, json};
use streambus_client::blocking::Client;
use tempfile::NamedTempFile;

use crate::command::CommandOutput;
use crate::http::{Http, escaped};
use crate::process::{Broker, eventually, within};
use crate::site::{NODE_TLS, PASSWORD, SECURED, Site, together};
use crate::wire::{TlsWire, Wire};

/// The id of the bed's tenant.
pub const TENANT: &str = "shop";

/// Gives each node of each bed this many cores. Some faults show only on many.
const CORES: &str = "STREAMBUS_TEST_BED_CORES";
/// What the bed adds to [`SECURED`] and [`NODE_TLS`]. The long session keeps a busy machine from
/// looking like a failed node. Few internal partitions and small files make the start quick.
const SETTINGS: &str = "node.cores=1 node.pin=false node.spin_us=0 \
    listeners.node.tls_cert_file=@node-localhost.pem listeners.node.tls_key_file=@node-localhost.key \
    admin.tls_cert_file=@node-localhost.pem admin.tls_key_file=@node-localhost.key \
    audit.output=file cluster.session_timeout_ms=5000 storage.wal_file_bytes=4194304 \
    groups.offsets_topic_num_partitions=6 transactions.state_log_num_partitions=6";
/// Enough for a failover and a replica's return on a busy machine.
pub const RECOVERY_TIME_MAX: Duration = Duration::from_secs(90);

/// A running cluster. Dropped, its nodes are killed and its files removed.
pub struct Bed {
    /// Before `site`, so that the nodes end before their files go.
    running: Mutex<BTreeMap<usize, Broker>>,
    site: Site,
    settings: String,
}

impl Bed {
    /// Starts the bed with further settings, as [`Site`] takes them.
    pub fn start(program: impl AsRef<Path>, settings: &str) -> Bed {
        let bed = Bed::stopped(program, settings);
        bed.start_all();
        bed.add_tenant(TENANT, "");
        bed
    }

    /// A bed without nodes and tenants, for a test that brings its own data or binaries.
    pub fn stopped(program: impl AsRef<Path>, settings: &str) -> Bed {
        let mut site = Site::with_certificates(program);
        let mut settings = format!("{SECURED} {NODE_TLS} {SETTINGS} {settings}");
        if let Ok(cores) = std::env::var(CORES) {
            site = site.with_cores(cores.parse().expect("a number of cores"));
            settings = format!("{settings} node.cores={cores}");
        }
        Bed {
            running: Mutex::default(),
            site,
            settings,
        }
    }

    /// Its files, logs and addresses.
    pub fn site(&self) -> &Site {
        &self.site
    }

    /// Starts the nodes 0 to 2, and waits for the cluster's health.
    pub fn start_all(&self) {
        together(|node| self.start_node(node));
        self.await_health();
    }

    /// Starts a node that does not run. One above 2 joins the cluster.
    pub fn start_node(&self, node: usize) {
        self.launch(node, self.node_command(None, node, ""));
    }

    /// The command that is a node, with another binary or further settings.
    pub fn node_command(&self, program: Option<&Path>, node: usize, settings: &str) -> Command {
        let member = self.site.membership(node);
        let settings = format!("{member} {} {settings}", self.settings);
        self.site.node_command(program, node, &settings)
    }

    /// Runs a [`Bed::node_command`] until the node serves.
    pub fn launch(&self, node: usize, command: Command) {
        let broker = self.site.launch(node, command);
        self.running.lock().unwrap().insert(node, broker);
    }

    /// Ends a node as a crash does.
    pub fn kill(&self, node: usize) {
        self.take(node).kill();
    }

    /// Asks a node to stop, and waits until it has ended without an error.
    pub fn stop(&self, node: usize) {
        self.take(node).stop();
    }

    fn take(&self, node: usize) -> Broker {
        let broker = self.running.lock().unwrap().remove(&node);
        broker.expect("the node runs")
    }

    /// The nodes that were started, and not ended by the test.
    pub fn nodes(&self) -> Vec<usize> {
        self.running.lock().unwrap().keys().copied().collect()
    }

    /// The process id of a node.
    pub fn process_id(&self, node: usize) -> u32 {
        self.running.lock().unwrap()[&node].id()
    }

    /// The text of a node's `/metrics`.
    pub fn metrics(&self, node: usize) -> String {
        let http = self.stranger(node).outside_the_api();
        let (status, text) = http.text("GET /metrics", &Value::Null);
        assert_eq!(status, 200, "{text}");
        text
    }

    /// The events in the audit files of the running nodes, from a time in RFC 3339 on.
    pub fn audit_events(&self, from: &str) -> Vec<Value> {
        let files = self
            .nodes()
            .into_iter()
            .map(|node| self.site.data(node).join("audit/audit.log"));
        let text = files
            .flat_map(fs::read_to_string)
            .collect::<Vec<_>>()
            .join("\n");

        let first = format!(r#"{{"time":"{from}"#);
        text.lines()
            .filter(|line| **line >= *first)
            .flat_map(str::parse)
            .collect()
    }

    /// Waits until each running node sees the others, and all replicas in sync.
    pub fn await_health(&self) {
        let nodes = self.nodes();
        for node in &nodes {
            let http = self.admin().on(*node).http();
            within(RECOVERY_TIME_MAX, || {
                let (_, listed) = http.call("GET /nodes", &Value::Null);
                let (_, health) = http.call("GET /cluster/health", &Value::Null);
                let sees_all = listed["items"].as_array().map(Vec::len) >= Some(nodes.len());
                let is_well = sees_all && health["healthy"] == true;
                let fault = || format!("node {node} is not healthy: {health} {listed}");
                is_well.then_some(()).ok_or_else(fault)
            });
        }
    }

    /// A caller of a node without a login.
    pub fn stranger(&self, node: usize) -> Http {
        let port = self.site.addresses(node).admin.port();
        Http::at("https", port).trusting(&self.site.path("ca.pem"))
    }

    /// The cluster's first admin.
    pub fn admin(&self) -> User<'_> {
        self.user("admin")
    }

    /// The admin of [`TENANT`].
    pub fn tenant(&self) -> User<'_> {
        self.user(&format!("{TENANT}/boss"))
    }

    /// A user who exists, by a login such as `alice` or `shop/till`.
    pub fn user(&self, login: &str) -> User<'_> {
        User {
            bed: self,
            login: login.to_owned(),
            node: None,
        }
    }

    /// Creates a user without any right, and waits until all nodes know the login.
    pub fn add_user(&self, login: &str) -> User<'_> {
        let line = format!("PUT /users/{}", escaped(login));
        let password = json!({ "password": PASSWORD });
        self.admin().http().expect(200, &line, &password);
        let user = self.user(login);
        for node in self.nodes() {
            // A login that comes too early would count as a failed one.
            let http = self.admin().on(node).http();
            let line = line.replacen("PUT", "GET", 1);
            eventually(&line, || http.call(&line, &Value::Null).0 == 200);
        }
        user
    }

    /// Creates a tenant of the manual's tier Standard, and returns its admin `ID/boss`. `flags` of
    /// `tenant update` change its quotas.
    pub fn add_tenant(&self, id: &str, flags: &str) -> User<'_> {
        let admin = self.admin();
        let tier = standard_tier();
        admin.good(&format!("tenant create {id} --admin=boss {tier}"));
        if !flags.is_empty() {
            admin.good(&format!("tenant update {id} {flags}"));
        }
        self.add_user(&format!("{id}/boss"))
    }
}

/// The flags of the tier Standard. They come from the manual, so that its advice is what is tested.
fn standard_tier() -> String {
    let manual = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../ops/manual/quotas.md");
    let manual = fs::read_to_string(manual).unwrap();
    let (_, table) = manual.split_once("| Flag | Trial | Standard |").unwrap();
    let mut flags = Vec::new();
    for row in table.lines().skip(2).take_while(|row| !row.is_empty()) {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let names = cells[1].split(", ").map(|name| name.trim_matches('`'));
        flags.extend(names.map(|name| format!("{name}={}", cells[3])));
    }
    assert!(!flags.is_empty(), "the manual has no tiers");
    flags.join(" ")
}

/// Somebody with a login, who uses the bed by Kafka's protocol, by HTTP and by commands.
#[derive(Clone)]
pub struct User<'a> {
    bed: &'a Bed,
    login: String,
    node: Option<usize>,
}

impl User<'_> {
    /// The same user, who asks this node. Otherwise HTTP goes to the first node that runs.
    #[must_use]
    pub fn on(&self, node: usize) -> Self {
        User {
            node: Some(node),
            ..self.clone()
        }
    }

    /// The name with which the user logs in.
    pub fn login(&self) -> &str {
        &self.login
    }

    fn node(&self) -> usize {
        let first = || self.bed.nodes().first().copied();
        self.node.or_else(first).unwrap_or_default()
    }

    /// The addresses for Kafka clients: that of the user's node, then those of the other founders.
    pub fn bootstrap(&self) -> String {
        let own = self.node();
        let nodes = [own].into_iter().chain((0..3).filter(|node| *node != own));
        let all = nodes.map(|node| self.bed.site.addresses(node).core.to_string());
        all.collect::<Vec<_>>().join(",")
    }

    /// A Kafka client.
    pub fn client(&self) -> Client {
        self.bed.site.log_in(&self.bootstrap(), &self.login)
    }

    /// A connection to the user's node as one broker, for what no client library sends.
    pub fn wire(&self) -> TlsWire {
        let site = &self.bed.site;
        let mut wire =
            Wire::connect(site.addresses(self.node()).node).secured(&site.path("ca.pem"));
        assert_eq!(wire.log_in(&self.login, PASSWORD).0, 0, "{}", self.login);
        wire
    }

    /// A caller of the REST API.
    pub fn http(&self) -> Http {
        self.bed.stranger(self.node()).login(&self.login, PASSWORD)
    }

    /// The file of a profile with the addresses and the login.
    pub fn profile(&self) -> PathBuf {
        let site = &self.bed.site;
        let node = self.node();
        let login = &self.login;
        let path = site.path(&format!("{}-on-{node}.profile", escaped(login)));
        let bootstrap = self.bootstrap();
        let admin = site.addresses(node).admin;
        let text = format!(
            "bootstrap = {bootstrap:?}\nregistry = \"https://{admin}/registry\"\n\
             ca_file = \"ca.pem\"\nuser = {login:?}\npassword_file = \"admin.password\"\n"
        );
        // A command of another thread must not read half a file.
        let mut file = NamedTempFile::new_in(site.path("")).unwrap();
        file.write_all(text.as_bytes()).unwrap();
        file.persist(&path).unwrap();
        path
    }

    /// A command with that profile. Backticks in the line keep a word together.
    pub fn command(&self, line: &str) -> Command {
        let mut command = self.bed.site.command(line);
        command.env("STREAMBUS_PROFILE", self.profile());
        command
    }

    /// Runs a command to its end.
    pub fn run(&self, line: &str) -> CommandOutput {
        CommandOutput::of(self.command(line), "")
    }

    /// Runs a command that must succeed.
    #[track_caller]
    pub fn good(&self, line: &str) -> CommandOutput {
        self.feed(line, "")
    }

    /// Runs a command that must succeed, with this input.
    #[track_caller]
    pub fn feed(&self, line: &str, input: &str) -> CommandOutput {
        CommandOutput::of(self.command(line), input).succeeded(line)
    }

    /// What a command prints with `--format=json`.
    #[track_caller]
    pub fn json(&self, line: &str) -> Value {
        let ran = self.good(&format!("{line} --format=json"));
        ran.out.parse().unwrap()
    }
}
