//! Transactions and offset commits through the Rust client, against any broker that runs.
//!
//! `perf/groups` measures such work with Kafka's Java clients, whose JVM takes much of the CPU
//! time. What was committed is read back, and a difference ends the benchmark with a panic.
//!
//! `BROKER=127.0.0.1:9092 cargo bench -p streambus-perf --bench client`

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_proto::ids::Offset;
use streambus_shards::now;

/// How long each row is measured.
const MEASURED: Duration = Duration::from_secs(2);
/// Commits before that. The first ones create the coordinator's topic.
const WARM_UP: usize = 100;
const VALUE: [u8; 100] = [b'x'; 100];
const PARTITIONS: i32 = 100;

fn main() -> Result<(), ClientError> {
    let Ok(broker) = std::env::var("BROKER") else {
        println!("SKIP: set BROKER to the address of a running broker");
        return Ok(());
    };
    let mut client = Client::connect(&broker, ClientConfig::default())?;
    let topic = format!("perf-client-{}", std::process::id());
    client.create_topic(&topic, PARTITIONS, -1)?;
    println!("| Work | commits/s | p50, ms | p99, ms |\n|---|---|---|---|");
    for (index, records) in [(0, 1), (1, 100)] {
        transactions(&mut client, &TopicPartition::new(&*topic, index), records)?;
    }
    offsets(&mut client, &topic)?;
    client.delete_topics(&[&topic]).map(drop)
}

/// Calls `commit` again and again, and prints its row. Returns the number of calls.
fn measure(
    name: &str,
    mut commit: impl FnMut() -> Result<(), ClientError>,
) -> Result<usize, ClientError> {
    (0..WARM_UP).try_for_each(|_| commit())?;
    let began = now();
    let mut times = Vec::new();
    while began.elapsed() < MEASURED {
        let called = now();
        commit()?;
        times.push(called.elapsed());
    }
    let rate = times.len() as u128 * 1_000_000 / began.elapsed().as_micros();
    times.sort_unstable();
    let [p50, p99] = [50, 99].map(|share| times[times.len() * share / 100].as_secs_f64() * 1e3);
    println!("| {name} | {rate} | {p50:.2} | {p99:.2} |");
    Ok(WARM_UP + times.len())
}

fn transactions(
    client: &mut Client,
    partition: &TopicPartition,
    records: usize,
) -> Result<(), ClientError> {
    let id = partition.to_string();
    let timeout = Duration::from_mins(1);
    let mut producer = client.transactional_producer(&id, timeout, ProducerConfig::default())?;
    let commits = measure(&format!("transactions of {records} x 100 B"), || {
        producer.begin()?;
        for _ in 0..records {
            producer.send(partition, None, &VALUE)?;
        }
        producer.commit()
    })?;
    drop(producer);
    let mut consumer = client.consumer(ConsumerConfig {
        isolation: Isolation::ReadCommitted,
        ..ConsumerConfig::default()
    });
    consumer.assign(partition.clone(), Start::Earliest);
    // The last marker is written after the response to its commit.
    let began = now();
    let mut read = 0;
    while (read < commits * records || !consumer.at_end()) && began.elapsed() < timeout {
        consumer.poll(&mut |_, _, _| read += 1)?;
    }
    assert_eq!(read, commits * records, "records in {partition}");
    Ok(())
}

/// The group has the name of the topic.
fn offsets(client: &mut Client, topic: &str) -> Result<(), ClientError> {
    let at_start = |index| (TopicPartition::new(topic, index), Offset(0));
    let mut offsets: BTreeMap<_, _> = (0..PARTITIONS).map(at_start).collect();
    measure(&format!("offsets of {PARTITIONS} partitions"), || {
        for offset in offsets.values_mut() {
            *offset = offset.next();
        }
        client.set_committed_offsets(topic, &offsets)
    })?;
    assert_eq!(client.committed_offsets(topic)?, offsets);
    client.delete_group(topic)
}
