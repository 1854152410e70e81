//! The rolling upgrade from the last release, whose binary `.ci/released` builds, to this build.

mod with_services;

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use streambus_client::blocking::Client;
use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_harness::skips::skip;
use streambus_metadata::Versions;
use streambus_proto::ids::Offset;

use self::with_services::BedWithServices;
use crate::PROGRAM;
use crate::cli::run;
use crate::process::{eventually, reported};

const PARTITIONS: i32 = 3;
/// Longer than the test takes on a busy machine.
const LONG: Duration = Duration::from_mins(15);

/// The values of a partition, without the blanks that fill them up.
pub(crate) fn values(
    client: &mut Client,
    (topic, index): (&str, i32),
    isolation: Isolation,
) -> Vec<String> {
    let mut consumer = client.consumer(ConsumerConfig {
        isolation,
        ..ConsumerConfig::default()
    });
    consumer.assign(TopicPartition::new(topic, index), Start::Earliest);
    let mut found = Vec::new();
    eventually("the partition is read to its end", || {
        let polled = consumer.poll(&mut |_, _, record| found.push(text(record.value)));
        polled.unwrap() == 0 && consumer.at_end()
    });
    found
}

fn text(value: Option<&[u8]>) -> String {
    String::from_utf8_lossy(value.unwrap())
        .trim_end()
        .to_owned()
}

/// Waits until all nodes serve, and all replicas are in sync.
pub(crate) fn await_health(broker: SocketAddr) {
    eventually("the cluster is healthy", || {
        run(broker, &["cluster", "health"], b"").code == Some(0)
    });
}

/// A producer, and a member of a group that reads its records. Each record is its own offset.
#[derive(Default)]
struct Load {
    /// The acknowledged records of each partition.
    written: AtomicUsize,
    /// The records that the group has committed, in all partitions.
    committed: AtomicUsize,
    stops_writing: AtomicBool,
    stops_reading: AtomicBool,
}

/// Ends the load when the test ends or fails.
struct LoadGuard<'a>(&'a Load);

impl Drop for LoadGuard<'_> {
    fn drop(&mut self) {
        self.0.stops_writing.store(true, SeqCst);
        self.0.stops_reading.store(true, SeqCst);
    }
}

impl Load {
    fn write(&self, mut client: Client) {
        let mut producer = client.producer(ProducerConfig::default());
        while !self.stops_writing.load(SeqCst) {
            let value = self.written.load(SeqCst).to_string();
            for index in 0..PARTITIONS {
                let partition = TopicPartition::new("load", index);
                producer.send(&partition, None, value.as_bytes()).unwrap();
            }
            producer.flush().unwrap();
            assert!(producer.take_delivered().all(|one| one.result.is_ok()));
            self.written.fetch_add(1, SeqCst);
            thread::sleep(Duration::from_millis(10));
        }
    }

    /// Returns the number of different records that it has read.
    fn read(&self, mut client: Client) -> usize {
        let config = ConsumerConfig::default();
        let mut member = client.group_consumer("readers", &["load"], Start::Earliest, config);
        let mut seen = BTreeSet::new();
        let mut next = BTreeMap::new();
        while !self.stops_reading.load(SeqCst) {
            let polled = member.poll(&mut |partition, _, record| {
                assert_eq!(text(record.value), record.offset.to_string());
                seen.insert((partition.index, record.offset));
                next.insert(partition.clone(), record.offset.next());
            });
            polled.unwrap();
            // A commit that fails while the coordinator moves is part of the next one.
            if member.commit(&next).is_ok() {
                self.committed.store(sum(&next), SeqCst);
            }
        }
        seen.len()
    }

    /// Waits until the group has committed a record that was written after this call.
    fn await_progress(&self) {
        let before = (self.written.load(SeqCst) + 1) * PARTITIONS as usize;
        eventually("the load goes on", || self.committed.load(SeqCst) > before);
    }
}

fn sum(offsets: &BTreeMap<TopicPartition, Offset>) -> usize {
    usize::try_from(offsets.values().map(|offset| offset.0).sum::<i64>()).unwrap()
}

/// Upgrades, goes back, upgrades again and finalizes, while a transaction is open.
fn upgrade(nodes: &mut BedWithServices, released: &Path, load: &Load) {
    let own = Path::new(PROGRAM);
    let restart = |nodes: &mut BedWithServices, node: usize, program: &Path| {
        nodes.stop(node);
        nodes.start(node, program);
        load.await_progress();
    };
    let mut client = nodes.client();
    let payments = TopicPartition::new("payments", 0);
    // Its last record waits in the producer until the commit.
    let config = ProducerConfig {
        delivery_timeout_ms: LONG.as_secs() * 1_000,
        ..ProducerConfig::default()
    };
    let producer = client.transactional_producer("payer", LONG, config);
    let mut producer = producer.unwrap();
    producer.begin().unwrap();
    let read = |nodes: &BedWithServices, isolation| {
        values(&mut nodes.client(), ("payments", 0), isolation)
    };
    let mut paid = Vec::new();
    // The producer sends a record when it gets a later one.
    eventually("the transaction has a stored record", || {
        paid.push(format!("paid {}", paid.len()));
        producer
            .send(&payments, None, paid[paid.len() - 1].as_bytes())
            .unwrap();
        !read(nodes, Isolation::ReadUncommitted).is_empty()
    });
    load.await_progress();
    let finalize = |nodes: &BedWithServices| nodes.run("cluster upgrade finalize").errors;
    restart(nodes, 0, own);
    restart(nodes, 1, own);
    let early = finalize(nodes);
    assert!(early.contains("node 2 knows versions 1 to 5"), "{early}");
    restart(nodes, 2, own);
    for program in [released, own] {
        (0..3).for_each(|node| restart(nodes, node, program));
    }
    let done = finalize(nodes);
    let newest = Versions::OWN.newest;
    assert!(
        done.contains(&format!("the cluster has version {newest}")),
        "{done}"
    );
    // It now reads and speaks the newest formats.
    restart(nodes, 1, own);
    assert!(read(nodes, Isolation::ReadCommitted).is_empty());
    paid.push("last".to_owned());
    producer.send(&payments, None, b"last").unwrap();
    producer.commit().unwrap();
    eventually("it is committed", || {
        read(nodes, Isolation::ReadCommitted) == paid
    });
}

#[test]
fn the_last_release_is_upgraded_under_load_with_its_services() {
    let variable = "STREAMBUS_RELEASED_BINARY";
    let Some(released) = std::env::var_os(variable) else {
        return skip(&format!("{variable} does not name the release's binary"));
    };
    let released = &std::fs::canonicalize(released).expect(variable);
    let nodes = &mut BedWithServices::found(released);
    for topic in ["load", "payments"] {
        let line = format!("topic create {topic} -p 3 -r 3 --config min.insync.replicas=2");
        let created = nodes.run(&line);
        assert_eq!(created.code, Some(0), "{created:?}");
    }
    let load = &Load::default();
    let (written, all) = thread::scope(|scope| {
        let guard = LoadGuard(load);
        let writing = nodes.client();
        let reading = nodes.client();
        let writer = scope.spawn(|| load.write(writing));
        let reader = scope.spawn(|| load.read(reading));
        upgrade(nodes, released, load);
        load.stops_writing.store(true, SeqCst);
        writer.join().unwrap();
        let written = load.written.load(SeqCst);
        let all = written * PARTITIONS as usize;
        eventually("the group has all", || load.committed.load(SeqCst) == all);
        drop(guard);
        assert_eq!(reader.join().unwrap(), all);
        (written, all)
    });
    let mut client = nodes.client();
    assert_eq!(sum(&client.committed_offsets("readers").unwrap()), all);
    let expected: Vec<String> = (0..written).map(|number| number.to_string()).collect();
    for index in 0..PARTITIONS {
        let stored = values(&mut client, ("load", index), Isolation::ReadCommitted);
        assert_eq!(stored, expected, "partition {index}");
    }

    nodes.stop(2);
    let (ended, said) = reported(&mut nodes.node_command(2, released));
    assert_eq!(ended.status.code(), Some(1), "{said}");
    let remedies = ["start a later release", "start the version that wrote it"];
    assert!(remedies.iter().any(|one| said.contains(one)), "{said}");
    nodes.start(2, Path::new(PROGRAM));
}
