//! Secured nodes: TLS, logins, ACLs and the audit log.
//!
//! The listener `core` has SASL over TLS. `node` has SASL alone, so that a test can send any bytes.

mod acls;
mod admission;
mod api;
mod audit;
mod audit_pages;
mod backup;
mod commands;
mod delegation;
mod few_rights;
pub(crate) mod logins;
mod mirror;
mod nodes;
mod perf;
mod principals;
mod queries;
mod strangers;
mod subjects;
mod tenants;
mod view_rights;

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

use crate::PROGRAM;
use crate::cli::CommandOutput;
use crate::process::{Broker, eventually};
use crate::wire::Wire;

fn connect(address: SocketAddr, security: Security) -> Result<Client, ClientError> {
    Client::connect_securely(&address.to_string(), ClientConfig::default(), security)
}

fn wire_of(broker: &Broker, user: &str) -> Wire {
    let mut wire = Wire::connect(broker.node);
    assert_eq!(wire.log_in(user, PASSWORD).0, 0, "{user}");
    wire
}

/// An ACL from words such as `allow alice read topic t`. A prefix ends with `+`.
pub(crate) fn acl(words: &str) -> Acl {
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
    let mut consumer = client.consumer(ConsumerConfig::default());
    let mut values = Vec::new();
    consumer.assign(TopicPartition::new(topic, 0), Start::Earliest);
    while !consumer.at_end() {
        consumer
            .poll(&mut |_, _, record| values.extend(record.value.map(<[u8]>::to_vec)))
            .unwrap();
    }
    values
}
