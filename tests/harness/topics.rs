//! Creates and fills topics.

use std::net::SocketAddr;

use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_proto::messages::{CreateTopicsRequest, create_topics_request as create};

use crate::wire::Wire;

/// Creates a topic of one partition with these settings.
pub fn create(wire: &mut Wire, name: &str, configs: &[(&'static str, &'static str)]) {
    let configs = configs
        .iter()
        .map(|(name, value)| create::CreatableTopicConfig {
            name: (*name).into(),
            value: Some((*value).into()),
        });
    let request = CreateTopicsRequest {
        topics: vec![create::CreatableTopic {
            name: name.into(),
            num_partitions: 1,
            replication_factor: 1,
            configs: configs.collect(),
            ..create::CreatableTopic::default()
        }]
        .into(),
        timeout_ms: 10_000,
        ..CreateTopicsRequest::default()
    };
    let code = wire.ask(&request, 7, |answer| {
        answer.topics.iter().next().unwrap().error_code
    });
    assert_eq!(code, 0, "{name}");
}

/// Makes a topic and puts `mib` megabytes into each of its partitions.
pub fn fill(address: SocketAddr, topic: &str, partitions: i32, mib: usize) {
    let mut client = Client::connect(&address.to_string(), ClientConfig::default()).unwrap();
    client.create_topic(topic, partitions, 1).unwrap();
    let mut producer = client.producer(ProducerConfig::default());
    let value = vec![7; 16 << 10];
    for partition in 0..partitions {
        let to = TopicPartition::new(topic, partition);
        for _ in 0..mib * 64 {
            producer.send(&to, None, &value).unwrap();
        }
        producer.flush().unwrap();
    }
}
