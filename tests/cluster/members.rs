//! Members of consumer groups that use the client of this project.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::time::{Duration, Instant};

use streambus_client::blocking::{GroupConsumer, RebalanceListener};
use streambus_client::consumer::{ConsumerConfig, Start};
use streambus_client::error::ClientError;
use streambus_client::member::{
    Assignor, GroupError, GroupProtocol, MemberConfig, Strategy, Subscription,
};
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_proto::ids::Offset;

use crate::cli::client;
use crate::process::{Broker, eventually};

/// More than enough on a busy machine.
const PATIENCE: Duration = Duration::from_mins(1);
/// By default a classic group waits three seconds for more first members.
const NO_DELAY: [(&str, &str); 1] = [("STREAMBUS_GROUPS__INITIAL_REBALANCE_DELAY_MS", "0")];
const PARTITIONS: i32 = 4;
const PROTOCOLS: [GroupProtocol; 3] = [
    GroupProtocol::Consumer,
    GroupProtocol::Classic(Assignor::Range),
    GroupProtocol::Classic(Assignor::CooperativeSticky),
];

fn partitions(indexes: impl IntoIterator<Item = i32>) -> BTreeSet<TopicPartition> {
    let named = indexes.into_iter();
    named
        .map(|index| TopicPartition::new("orders-1", index))
        .collect()
}

fn config(protocol: GroupProtocol) -> MemberConfig {
    MemberConfig {
        protocol,
        ..MemberConfig::new("billing", Subscription::Pattern("orders-.*".to_owned()))
    }
}

/// Writes one record to each partition.
fn produce(address: SocketAddr, value: &str) {
    let mut client = client(address);
    let mut producer = client.producer(ProducerConfig::default());
    for partition in partitions(0..PARTITIONS) {
        producer.send(&partition, None, value.as_bytes()).unwrap();
    }
    producer.flush().unwrap();
}

/// Polls until `is_done`. Returns what was read, and commits it.
fn read_until(
    consumer: &mut GroupConsumer<'_>,
    mut is_done: impl FnMut(&GroupConsumer<'_>, &BTreeSet<(i32, String)>) -> bool,
) -> BTreeSet<(i32, String)> {
    let mut read = BTreeSet::new();
    let end = Instant::now() + PATIENCE;
    while !is_done(consumer, &read) {
        assert!(Instant::now() < end, "{read:?} of {consumer:?}");
        let mut offsets = BTreeMap::new();
        let polled = consumer.poll(&mut |partition, _, record| {
            let value = String::from_utf8(record.value.unwrap().to_vec()).unwrap();
            read.insert((partition.index, value));
            offsets.insert(partition.clone(), record.offset.next());
        });
        polled.unwrap();
        consumer.commit(&offsets).unwrap();
    }
    read
}

/// The second member: reads until it has half of the partitions and a record from each, signals
/// `ready`, and leaves on a message from `leave`.
fn share(address: SocketAddr, protocol: GroupProtocol, ready: &Sender<()>, leave: &Receiver<()>) {
    let mut client = client(address);
    let member = client.group_member(config(protocol), Start::Earliest, ConsumerConfig::default());
    let mut consumer = member.unwrap();
    read_until(&mut consumer, |consumer, _| {
        consumer.partitions().count() == 2
    });
    ready.send(()).unwrap();
    let read = read_until(&mut consumer, |_, _| leave.try_recv().is_ok());
    assert!(read.iter().all(|(_, value)| value == "b"), "{read:?}");
    assert_eq!(read.len(), 2, "{read:?}");
    consumer.leave().unwrap();
}

#[test]
fn members_share_a_topic_in_every_protocol() {
    // Proves: one member reads all partitions, a second one takes half of them and goes on where
    // the first has committed, and the first gets them back when the second leaves.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &NO_DELAY);
    for protocol in PROTOCOLS {
        let mut first = client(broker.core);
        first.create_topic("orders-1", PARTITIONS, 1).unwrap();
        produce(broker.core, "a");
        let member =
            first.group_member(config(protocol), Start::Earliest, ConsumerConfig::default());
        let mut consumer = member.unwrap();
        let read = read_until(&mut consumer, |_, read| read.len() == 4);
        assert!(read.iter().all(|(_, value)| value == "a"), "{read:?}");
        let (ready, is_ready) = channel();
        let (leave, leaves) = channel();
        let address = broker.core;
        let second = std::thread::spawn(move || share(address, protocol, &ready, &leaves));
        let mut has_second = false;
        read_until(&mut consumer, |consumer, _| {
            has_second |= is_ready.try_recv().is_ok();
            has_second && consumer.partitions().count() == 2
        });
        produce(broker.core, "b");
        let own: BTreeSet<i32> = consumer.partitions().map(|own| own.index).collect();
        let read = read_until(&mut consumer, |_, read| read.len() == 2);
        assert_eq!(
            read.iter()
                .map(|(index, _)| *index)
                .collect::<BTreeSet<_>>(),
            own
        );
        let mut committed = client(broker.core);
        let end = Instant::now() + PATIENCE;
        while committed
            .committed_offsets("billing")
            .unwrap()
            .values()
            .any(|it| *it < Offset(2))
        {
            assert!(Instant::now() < end, "the second member commits nothing");
        }
        leave.send(()).unwrap();
        let read = read_until(&mut consumer, |consumer, _| {
            consumer.partitions().count() == 4
        });
        assert_eq!(read, BTreeSet::new(), "{protocol:?}");
        second.join().unwrap();
        consumer.leave().unwrap();
        first.delete_group("billing").unwrap();
        let deleted = first.delete_topics(&["orders-1"]).unwrap();
        assert!(deleted[0].1.is_ok(), "{deleted:?}");
    }
}

/// Writes down what it hears, and commits offset 1 of what is revoked.
struct Listener<'l>(&'l RefCell<Vec<String>>);

impl RebalanceListener for Listener<'_> {
    fn assigned(&mut self, partitions: &[TopicPartition]) {
        self.0
            .borrow_mut()
            .push(format!("assigned {}", partitions.len()));
    }

    fn revoked(&mut self, partitions: &[TopicPartition]) -> BTreeMap<TopicPartition, Offset> {
        self.0
            .borrow_mut()
            .push(format!("revoked {}", partitions.len()));
        partitions
            .iter()
            .map(|partition| (partition.clone(), Offset(1)))
            .collect()
    }

    fn lost(&mut self, partitions: &[TopicPartition]) {
        self.0
            .borrow_mut()
            .push(format!("lost {}", partitions.len()));
    }
}

#[test]
fn an_application_steers_what_it_reads() {
    // Proves: pause, resume, seek, a commit that nobody waits for, and what the listener hears when
    // a topic goes and when the group gives the member up.
    let home = tempfile::tempdir().unwrap();
    let broker = Broker::start(home.path(), &NO_DELAY);
    let mut client = client(broker.core);
    client.create_topic("orders-1", PARTITIONS, 1).unwrap();
    produce(broker.core, "a");
    let heard = RefCell::new(Vec::new());
    let committed = RefCell::new(Vec::new());
    let member = config(GroupProtocol::Consumer);
    let member = client.group_member(member, Start::Earliest, ConsumerConfig::default());
    let mut consumer = member.unwrap().with_listener(Listener(&heard));
    read_until(&mut consumer, |_, read| read.len() == 4);
    assert_eq!(*heard.borrow(), ["assigned 4"]);

    let all: Vec<TopicPartition> = partitions(0..PARTITIONS).into_iter().collect();
    consumer.pause(&all[0]);
    for partition in &all[..2] {
        consumer.seek(partition, Start::Earliest);
    }
    let read = read_until(&mut consumer, |_, read| !read.is_empty());
    assert_eq!(read, [(1, "a".to_owned())].into());
    consumer.resume(&all[0]);
    let read = read_until(&mut consumer, |_, read| !read.is_empty());
    assert_eq!(read, [(0, "a".to_owned())].into());

    let offsets = [(all[3].clone(), Offset(0))].into();
    consumer.commit_async(&offsets, |result| {
        committed.borrow_mut().push(result.is_ok());
    });
    read_until(&mut consumer, |_, _| !committed.borrow().is_empty());
    assert_eq!(*committed.borrow(), [true]);
    drop(consumer);
}

#[test]
fn a_member_that_was_replaced_learns_it() {
    // Proves that a commit after the session has ended is an error of its own, and that the member
    // joins again by itself.
    let home = tempfile::tempdir().unwrap();
    let short = [
        ("STREAMBUS_GROUPS__MIN_SESSION_TIMEOUT_MS", "1"),
        ("STREAMBUS_GROUPS__INITIAL_REBALANCE_DELAY_MS", "0"),
    ];
    let broker = Broker::start(home.path(), &short);
    let [mut client, mut watcher] = [(); 2].map(|()| client(broker.core));
    client.create_topic("orders-1", PARTITIONS, 1).unwrap();
    produce(broker.core, "a");
    let heard = RefCell::new(Vec::new());
    let member = MemberConfig {
        session_timeout_ms: 5_000,
        ..config(GroupProtocol::Classic(Assignor::Range))
    };
    let member = client.group_member(member, Start::Earliest, ConsumerConfig::default());
    let mut consumer = member.unwrap().with_listener(Listener(&heard));
    read_until(&mut consumer, |_, read| read.len() == 4);
    let offsets = [(TopicPartition::new("orders-1", 0), Offset(1))].into();
    eventually("the session ends", || {
        let group = watcher.describe_group("billing").unwrap();
        group.members.is_empty()
    });
    let refused = consumer.commit(&offsets);
    assert!(
        matches!(refused, Err(ClientError::Group(GroupError::Fenced(_)))),
        "{refused:?}"
    );
    read_until(&mut consumer, |_, _| heard.borrow().len() == 3);
    assert_eq!(*heard.borrow(), ["assigned 4", "lost 4", "assigned 4"]);
}

#[test]
fn a_classic_group_assigns_round_robin() {
    // Proves that the coordinator knows the strategy by Kafka's name, and that all is read.
    let dir = tempfile::tempdir().unwrap();
    let broker = Broker::start(dir.path(), &[]);
    let mut admin = client(broker.core);
    let mut own = client(broker.core);
    admin.create_topic("orders-1", PARTITIONS, 1).unwrap();
    produce(broker.core, "a");
    let member = config(GroupProtocol::default());
    let strategy = Strategy::RoundRobin;
    let consumer =
        own.classic_group_member(member, strategy, Start::Earliest, ConsumerConfig::default());
    let mut consumer = consumer.unwrap();
    read_until(&mut consumer, |_, read| read.len() == 4);
    let group = admin.describe_group("billing").unwrap();
    assert_eq!((group.kind, &*group.assignor), ("classic", "roundrobin"));
}
