//! A rolling upgrade from the released binary, which [`RELEASED`] names, to this build.

use std::collections::{BTreeMap, BTreeSet};
use std::ffi::OsString;
use std::net::SocketAddr;
use std::path::Path;
use std::process::Command;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst};
use std::thread;
use std::time::Duration;

use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::consumer::{ConsumerConfig, Isolation, Start};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_proto::ids::Offset;

use crate::cli::{good, run};
use crate::nodes::free_ports;
use crate::process::{Broker, command_of, eventually, other_binary, reported};

const RELEASED: &str = "STREAMBUS_RELEASED_BINARY";
const PARTITIONS: i32 = 3;
/// Longer than the test takes on a busy machine.
const LONG: Duration = Duration::from_mins(10);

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

/// Three nodes whose addresses for clients stay the same.
struct Nodes<'a> {
    home: &'a Path,
    released: OsString,
    cluster_ports: [u16; 3],
    client_ports: [u16; 3],
}

impl Nodes<'_> {
    fn command(&self, node: usize, is_released: bool) -> Command {
        let addresses = self.cluster_ports.map(|port| format!("127.0.0.1:{port}"));
        let (id, port) = (node.to_string(), self.client_ports[node].to_string());
        let settings = [
            ("STREAMBUS_NODE__ID", &*id),
            ("STREAMBUS_LISTENERS__NODE__PORT", &port),
            ("STREAMBUS_CLUSTER__ADDRESS", &addresses[node]),
            ("STREAMBUS_CLUSTER__SEEDS", &addresses.join(",")),
            ("STREAMBUS_STORAGE__WAL_FILE_BYTES", "4194304"),
            ("STREAMBUS_GROUPS__OFFSETS_TOPIC_NUM_PARTITIONS", "3"),
            ("STREAMBUS_TRANSACTIONS__STATE_LOG_NUM_PARTITIONS", "3"),
        ];
        let binary = is_released.then(|| self.released.clone());
        command_of(
            binary.or_else(other_binary),
            &self.home.join(&id),
            &settings,
        )
    }

    fn start(&self, node: usize, is_released: bool) -> Broker {
        let mut logs = (0..).map(|life| self.home.join(format!("{node}-{life}.log")));
        let log = logs.find(|log| !log.exists()).unwrap();
        Broker::run_logged(self.command(node, is_released), &log)
    }

    fn address(&self, node: usize) -> SocketAddr {
        ([127, 0, 0, 1], self.client_ports[node]).into()
    }

    fn client(&self) -> Client {
        let bootstrap = [0, 1, 2].map(|node| self.address(node).to_string());
        Client::connect(&bootstrap.join(","), ClientConfig::default()).unwrap()
    }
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
        let (mut seen, mut next) = (BTreeSet::new(), BTreeMap::new());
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
fn upgrade(nodes: &Nodes<'_>, running: &mut [Option<Broker>; 3], load: &Load) {
    let mut restart = |node: usize, is_released: bool| {
        running[node].take().unwrap().stop();
        running[node] = Some(nodes.start(node, is_released));
        await_health(nodes.address(node));
        load.await_progress();
    };
    let (mut client, payments) = (nodes.client(), TopicPartition::new("payments", 0));
    let producer = client.transactional_producer("payer", LONG, ProducerConfig::default());
    let mut producer = producer.unwrap();
    producer.begin().unwrap();
    let read = |isolation| values(&mut nodes.client(), ("payments", 0), isolation);
    let mut paid = Vec::new();
    // The producer sends a record when it gets a later one.
    eventually("the transaction has a stored record", || {
        paid.push(format!("paid {}", paid.len()));
        producer
            .send(&payments, None, paid[paid.len() - 1].as_bytes())
            .unwrap();
        !read(Isolation::ReadUncommitted).is_empty()
    });
    load.await_progress();
    let finalize = || run(nodes.address(0), &["cluster", "upgrade", "finalize"], b"");
    restart(0, false);
    restart(1, false);
    let early = finalize();
    assert!(
        early.errors.contains("node 2 knows only version 1"),
        "{early:?}"
    );
    restart(2, false);
    for is_released in [true, false] {
        (0..3).for_each(|node| restart(node, is_released));
    }
    let done = finalize();
    assert!(
        done.errors.contains("the cluster has version 2"),
        "{done:?}"
    );
    // Its connections now use the one port.
    restart(1, false);
    assert!(read(Isolation::ReadCommitted).is_empty());
    paid.push("last".to_owned());
    producer.send(&payments, None, b"last").unwrap();
    producer.commit().unwrap();
    eventually("it is committed", || read(Isolation::ReadCommitted) == paid);
}

#[test]
fn the_released_binary_is_upgraded_under_load_and_refuses_afterwards() {
    let Some(released) = std::env::var_os(RELEASED) else {
        println!("SKIP: {RELEASED} does not name the binary of the last release");
        return;
    };
    let home = tempfile::tempdir().unwrap();
    let nodes = &Nodes {
        home: home.path(),
        released,
        cluster_ports: free_ports(),
        client_ports: free_ports(),
    };
    let mut running = thread::scope(|scope| {
        let starts = [0, 1, 2].map(|node| scope.spawn(move || nodes.start(node, true)));
        starts.map(|started| Some(started.join().unwrap()))
    });
    await_health(nodes.address(0));
    for topic in ["load", "payments"] {
        let line = format!("topic create {topic} -p 3 -r 3 --config min.insync.replicas=2");
        good(nodes.address(0), &line.split(' ').collect::<Vec<_>>(), b"");
    }
    let load = &Load::default();
    let (written, all) = thread::scope(|scope| {
        let guard = LoadGuard(load);
        let writer = scope.spawn(|| load.write(nodes.client()));
        let reader = scope.spawn(|| load.read(nodes.client()));
        upgrade(nodes, &mut running, load);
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

    running[2].take().unwrap().stop();
    let (ended, said) = reported(&mut nodes.command(2, true));
    assert_eq!(ended.status.code(), Some(1), "{said}");
    let remedies = ["start a later release", "start the version that wrote it"];
    assert!(remedies.iter().any(|one| said.contains(one)), "{said}");
    let _again = nodes.start(2, false);
    await_health(nodes.address(2));
}
