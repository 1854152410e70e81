//! Two listeners: one shows each core as a broker, the other the node. Both give the same answers.

use std::net::SocketAddr;

use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::consumer::{ConsumerConfig, Start};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_harness::metrics::{counter, scrape};
use streambus_proto::messages::FetchRequest;

use crate::overload::{FETCH, greedy};
use crate::process::Broker;
use crate::wire::Wire;

const PARTITIONS: i32 = 6;

fn produce(bootstrap: SocketAddr, values: std::ops::Range<u32>) {
    let mut client = Client::connect(&bootstrap.to_string(), ClientConfig::default()).unwrap();
    let mut producer = client.producer(ProducerConfig::default());
    for value in values {
        let partition = i32::try_from(value).unwrap() % PARTITIONS;
        let to = TopicPartition::new("both", partition);
        producer.send(&to, None, &value.to_be_bytes()).unwrap();
    }
    producer.flush().unwrap();
}

fn consume(bootstrap: SocketAddr) -> Vec<(i32, i64, Vec<u8>)> {
    let mut client = Client::connect(&bootstrap.to_string(), ClientConfig::default()).unwrap();
    let mut consumer = client.consumer(ConsumerConfig::default());
    for partition in 0..PARTITIONS {
        consumer.assign(TopicPartition::new("both", partition), Start::Earliest);
    }
    let mut found = Vec::new();
    while found.len() < 2_000 {
        consumer
            .poll(&mut |partition, _, record| {
                found.push((
                    partition.index,
                    record.offset.0,
                    record.value.unwrap().to_vec(),
                ));
            })
            .unwrap();
    }
    found.sort();
    found
}

#[test]
fn core_mode_makes_no_hop_and_both_modes_agree() {
    // Proves routing with counters: a client of the core listener reaches the owning cores itself;
    // one of the node listener gets the same records through hops.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let mut client = Client::connect(&broker.core.to_string(), ClientConfig::default()).unwrap();
    client.create_topic("both", PARTITIONS, 1).unwrap();
    assert_eq!(
        client.metadata(None).unwrap().brokers.len(),
        2,
        "each core is a broker"
    );
    let mut node_client =
        Client::connect(&broker.node.to_string(), ClientConfig::default()).unwrap();
    assert_eq!(
        node_client.metadata(None).unwrap().brokers.len(),
        1,
        "the node is one broker"
    );
    // Ids of producers and the topic's making went over the mesh: from here on only records do.
    produce(broker.core, 0..100);
    let hops = |text: &str| counter(text, "streambus_mesh_hops_total");
    let settled = |at_least: u64| {
        // The figure is brought up to date twice a second.
        let deadline = std::time::Instant::now() + std::time::Duration::from_secs(20);
        loop {
            let seen = hops(&scrape(broker.admin));
            if seen > at_least || std::time::Instant::now() > deadline {
                return seen;
            }
        }
    };
    let by_core = {
        produce(broker.core, 100..1_000);
        consume_some(broker.core)
    };
    assert_eq!(by_core, 1_000);
    let before = hops(&scrape(broker.admin));
    produce(broker.node, 1_000..2_000);
    assert!(
        settled(before) > before,
        "a client of the node listener needs hops"
    );
    assert_eq!(consume(broker.core), consume(broker.node));
}

/// Reads the first thousand records; returns how many came.
fn consume_some(bootstrap: SocketAddr) -> usize {
    let mut client = Client::connect(&bootstrap.to_string(), ClientConfig::default()).unwrap();
    let mut consumer = client.consumer(ConsumerConfig::default());
    for partition in 0..PARTITIONS {
        consumer.assign(TopicPartition::new("both", partition), Start::Earliest);
    }
    let mut found = 0;
    while found < 1_000 {
        consumer.poll(&mut |_, _, _| found += 1).unwrap();
    }
    found
}

#[test]
fn an_answer_that_several_cores_read_for_keeps_its_limit() {
    // Proves that only one batch of a response may exceed the client's max_bytes, though each core
    // has such a batch. Otherwise large messages would make a response too large for clients.
    const BATCH_BYTES: usize = 10_000;
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &[]);
    let mut client = Client::connect(&broker.node.to_string(), ClientConfig::default()).unwrap();
    client.create_topic("both", PARTITIONS, 1).unwrap();
    let mut producer = client.producer(ProducerConfig::default());
    for partition in 0..PARTITIONS {
        let to = TopicPartition::new("both", partition);
        producer.send(&to, None, &[7; BATCH_BYTES]).unwrap();
    }
    producer.flush().unwrap();
    let mut wire = Wire::connect(broker.node);
    let mut sizes = |max_bytes| {
        let request = FetchRequest {
            max_bytes,
            min_bytes: 1,
            ..greedy("both", PARTITIONS, 1, 0)
        };
        wire.ask(&request, FETCH, |answer| {
            let topic = answer.responses.iter().next().unwrap();
            let bytes = |records: &[u8]| records.len();
            let sizes = topic.partitions.iter();
            let sizes = sizes.map(|partition| partition.records.bytes().map_or(0, bytes));
            sizes.filter(|bytes| *bytes > 0).collect::<Vec<usize>>()
        })
    };
    for (max_bytes, batches) in [(1, 1), (15_000, 1), (25_000, 2), (i32::MAX, 6)] {
        let sizes = sizes(max_bytes);
        assert_eq!(sizes.len(), batches, "of {max_bytes}: {sizes:?}");
    }
}
