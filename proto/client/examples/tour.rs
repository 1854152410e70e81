//! Writes three orders, reads them in a group, and copies them to another topic exactly once.
//!
//! `cargo run -p streambus-client --example tour -- 127.0.0.1:9092`

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::error::ClientError;
use streambus_client::member::{Assignor, GroupError, GroupProtocol, MemberConfig, Subscription};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_client::transactional::TransactionError;

const ORDERS: [&str; 3] = ["tea", "milk", "bread"];

fn main() -> Result<(), ClientError> {
    let broker = std::env::args().nth(1);
    tour(broker.as_deref().unwrap_or("127.0.0.1:9092"))
}

pub(crate) fn tour(broker: &str) -> Result<(), ClientError> {
    let mut writing = Client::connect(broker, ClientConfig::default())?;
    let mut reading = Client::connect(broker, ClientConfig::default())?;
    writing.create_topic("orders", 1, 1)?;
    writing.create_topic("copies", 1, 1)?;
    produce(&mut writing)?;
    read_in_a_group(&mut reading)?;
    copy(&mut reading, &mut writing)
}

fn produce(client: &mut Client) -> Result<(), ClientError> {
    let mut producer = client.producer(ProducerConfig::default());
    for order in ORDERS {
        producer.send(&TopicPartition::new("orders", 0), None, order.as_bytes())?;
    }
    producer.flush()?;
    Ok(())
}

/// Joins a classic group, and takes the topics that match a pattern.
fn read_in_a_group(client: &mut Client) -> Result<(), ClientError> {
    let member = MemberConfig {
        protocol: GroupProtocol::Classic(Assignor::CooperativeSticky),
        ..MemberConfig::new("billing", Subscription::Pattern("order.*".to_owned()))
    };
    let mut consumer = client.group_member(member, Start::Earliest, ConsumerConfig::default())?;
    let mut read = 0;
    while read < ORDERS.len() {
        let mut offsets = BTreeMap::new();
        consumer.poll(&mut |partition, _batch, record| {
            let order = String::from_utf8_lossy(record.value.unwrap_or_default());
            println!("{partition} {}: {order}", record.offset);
            offsets.insert(partition.clone(), record.offset.next());
            read += 1;
        })?;
        match consumer.commit(&offsets) {
            // Other members read these partitions now, and these records again.
            Err(ClientError::Group(GroupError::Fenced(_))) => {}
            committed => committed?,
        }
    }
    consumer.leave()
}

/// Commits the copies and the group's offsets in the same transaction.
fn copy(reading: &mut Client, writing: &mut Client) -> Result<(), ClientError> {
    let timeout = Duration::from_mins(1);
    let mut producer =
        writing.transactional_producer("copier", timeout, ProducerConfig::default())?;
    let committed = ConsumerConfig {
        isolation: Isolation::ReadCommitted,
        ..ConsumerConfig::default()
    };
    let mut consumer = reading.group_consumer("copiers", &["orders"], Start::Earliest, committed);
    let mut copied = 0;
    while copied < ORDERS.len() {
        let mut values = Vec::new();
        let mut offsets = BTreeMap::new();
        consumer.poll(&mut |partition, _batch, record| {
            values.push(record.value.unwrap_or_default().to_vec());
            offsets.insert(partition.clone(), record.offset.next());
        })?;
        if values.is_empty() {
            continue;
        }
        producer.begin()?;
        for value in &values {
            producer.send(&TopicPartition::new("copies", 0), None, value)?;
        }
        producer.send_offsets(consumer.metadata(), offsets)?;
        match producer.commit() {
            Err(ClientError::Transaction(TransactionError::Abortable(_))) => {
                // Nothing was committed. A new consumer begins at the committed offsets again.
                producer.abort()?;
                break;
            }
            ended => ended?,
        }
        copied += values.len();
    }
    consumer.leave()
}
