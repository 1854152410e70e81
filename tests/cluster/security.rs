//! Secured nodes: TLS, logins, ACLs and the audit log.
//!
//! The listener `core` has SASL over TLS. `node` has SASL alone, so that a test can send any bytes.

mod acls;
mod api;
mod audit;
mod backup;
mod commands;
mod logins;
mod mirror;
mod nodes;
mod perf;
mod queries;
mod subjects;
mod tenants;

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;
use std::sync::atomic::{AtomicUsize, Ordering};

use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::consumer::{ConsumerConfig, Start};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_client::security::{Hash, Login, Security};
use streambus_proto::acl::{Acl, AclOperation, PatternType, Permission, ResourceType};
use streambus_proto::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};
use tempfile::TempDir;

use crate::cli::CommandOutput;
use crate::process::{Broker, command_of, eventually};
use crate::wire::Wire;

const PROGRAM: &str = env!("CARGO_BIN_EXE_streambus");
/// The password of all users.
const PASSWORD: &str = "hush-hush";
const SECURED: &str = "listeners.core.tls_cert_file=@node-localhost.pem \
    listeners.core.tls_key_file=@node-localhost.key \
    listeners.core.sasl=PLAIN,SCRAM-SHA-256,SCRAM-SHA-512 listeners.node.sasl=PLAIN,SCRAM-SHA-256 \
    security.authorize=true security.admin_user=admin security.admin_password_file=@admin.password";
const NODE_TLS: &str = "cluster.tls_cert_file=@node-localhost.pem \
    cluster.tls_key_file=@node-localhost.key cluster.tls_ca_file=@ca.pem \
    cluster.tls_node_subjects=CN=localhost,OU=StreamBus.nodes";

/// A directory that `security init` has filled, with the data and the logs of nodes.
struct Site {
    home: TempDir,
    starts: AtomicUsize,
}

impl Site {
    fn new() -> Site {
        let site = Site {
            home: tempfile::tempdir().unwrap(),
            starts: AtomicUsize::new(0),
        };
        site.good("security init --dir .");
        fs::write(site.path("admin.password"), PASSWORD).unwrap();
        site
    }

    fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// A command of the program, with this directory as its home.
    fn command(&self, line: &str) -> Command {
        let mut command = Command::new(PROGRAM);
        command.args(line.split(' ')).current_dir(self.home.path());
        command.env("XDG_CONFIG_HOME", self.home.path());
        command
    }

    fn run(&self, line: &str) -> CommandOutput {
        self.command(line).output().unwrap().into()
    }

    fn good(&self, line: &str) -> CommandOutput {
        let ran = self.run(line);
        assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
        ran
    }

    /// Starts a node with settings such as `audit.file=@log`, where `@` is this directory.
    fn start(&self, node: usize, settings: &str) -> Broker {
        let mut command = command_of(
            Some(PROGRAM.into()),
            &self.path(&format!("data-{node}")),
            &[],
        );
        for setting in settings.split_whitespace() {
            let setting = setting.replace('@', &self.path("").display().to_string());
            command.args(["--set", &setting]);
        }
        let start = self.starts.fetch_add(1, Ordering::Relaxed);
        Broker::run_logged(command, &self.path(&format!("log-{start}")))
    }

    /// Starts a node of a cluster of three.
    fn member(&self, node: usize, ports: [u16; 3], settings: &str) -> Broker {
        let seeds = ports.map(|port| format!("localhost:{port}"));
        let (own, seeds) = (&seeds[node], seeds.join(","));
        let cluster = format!("node.id={node} cluster.address={own} cluster.seeds={seeds}");
        self.start(node, &format!("{cluster} {settings}"))
    }

    fn cluster(&self, ports: [u16; 3], settings: &str) -> Vec<Broker> {
        let nodes = std::thread::scope(|scope| {
            let starting =
                [0, 1, 2].map(|node| scope.spawn(move || self.member(node, ports, settings)));
            starting.map(|one| one.join().unwrap())
        });
        nodes.into()
    }

    /// What all nodes have logged.
    fn logs(&self) -> String {
        let starts = 0..self.starts.load(Ordering::Relaxed);
        starts
            .map(|start| fs::read_to_string(self.path(&format!("log-{start}"))).unwrap())
            .collect()
    }

    fn tls(&self) -> Security {
        Security::default()
            .with_tls(Some(&self.path("ca.pem")), None)
            .unwrap()
    }

    /// Logs in over TLS, once the node knows the user.
    fn client(&self, broker: &Broker, user: &str) -> Client {
        let (security, mut client) = (self.tls().with_login(scram(user)), None);
        eventually("the user logs in", || {
            client = connect(broker.core, security.clone()).ok();
            client.is_some()
        });
        client.unwrap()
    }

    /// The admin's client, after it has created these users.
    fn admin(&self, broker: &Broker, users: &[&str]) -> Client {
        let mut admin = self.client(broker, "admin");
        for user in users {
            admin
                .set_password(user, PASSWORD, &Hash::ALL, 4_096)
                .unwrap();
        }
        admin
    }
}

fn scram(user: &str) -> Login {
    Login::scram(Hash::Sha256, user, PASSWORD)
}

fn connect(address: SocketAddr, security: Security) -> Result<Client, ClientError> {
    Client::connect_securely(&address.to_string(), ClientConfig::default(), security)
}

/// Logs in with PLAIN. Returns the error code and the lifetime of the session.
fn plain(wire: &mut Wire, user: &str, password: &str) -> (i16, i64) {
    let mechanism = "PLAIN".into();
    assert_eq!(
        wire.ask(&SaslHandshakeRequest { mechanism }, 1, |it| it.error_code),
        0
    );
    let auth_bytes = format!("\0{user}\0{password}").into_bytes().into();
    wire.ask(&SaslAuthenticateRequest { auth_bytes }, 2, |it| {
        (it.error_code, it.session_lifetime_ms)
    })
}

fn wire_of(broker: &Broker, user: &str) -> Wire {
    let mut wire = Wire::connect(broker.node);
    assert_eq!(plain(&mut wire, user, PASSWORD).0, 0, "{user}");
    wire
}

/// An ACL from words such as `allow alice read topic t`. A prefix ends with `+`.
fn acl(words: &str) -> Acl {
    let words: Vec<&str> = words.split(' ').collect();
    let prefix = words[4].strip_suffix('+');
    Acl {
        permission: Permission::from_name(words[0]).unwrap(),
        principal: format!("User:{}", words[1]),
        operation: AclOperation::from_name(words[2]).unwrap(),
        resource_type: ResourceType::from_name(words[3]).unwrap(),
        name: prefix.unwrap_or(words[4]).to_owned(),
        pattern: prefix.map_or(PatternType::Literal, |_| PatternType::Prefixed),
        host: (*words.get(5).unwrap_or(&"*")).to_owned(),
    }
}

fn topics(client: &mut Client) -> Vec<String> {
    let all = client.list_topics().unwrap();
    all.iter().map(|topic| topic.name.to_string()).collect()
}

/// Writes a value to the first partition of a topic.
fn produce(client: &mut Client, topic: &str, value: &[u8]) -> Result<(), ClientError> {
    let mut producer = client.producer(ProducerConfig::default());
    producer.send(&TopicPartition::new(topic, 0), None, value)?;
    producer.flush()
}

/// The values in the first partition of a topic.
fn consume(client: &mut Client, topic: &str) -> Vec<Vec<u8>> {
    let (mut consumer, mut values) = (client.consumer(ConsumerConfig::default()), Vec::new());
    consumer.assign(TopicPartition::new(topic, 0), Start::Earliest);
    while !consumer.at_end() {
        consumer
            .poll(&mut |_, _, record| values.extend(record.value.map(<[u8]>::to_vec)))
            .unwrap();
    }
    values
}
