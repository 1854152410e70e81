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

use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::consumer::{ConsumerConfig, Start};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_client::security::{Hash, Login, Security};
use streambus_harness::site::{NODE_TLS, PASSWORD, SECURED, Site, scram};
use streambus_proto::acl::{Acl, AclOperation, PatternType, Permission, ResourceType};
use streambus_proto::messages::{SaslAuthenticateRequest, SaslHandshakeRequest};

use crate::PROGRAM;
use crate::cli::CommandOutput;
use crate::process::{Broker, eventually};
use crate::wire::Wire;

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
