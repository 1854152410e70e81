//! Transactions that move money between topics, and the check that none of them is torn.
//!
//! A teller's transfer writes one record to each of four partitions. With them it commits the
//! number of its transfers as its group's offset in `orders`.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, NewTopic, Offsets, RangeCursor, TransactionalProducer};
use streambus_client::consumer::Isolation;
use streambus_client::member::GroupMetadata;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::ProducerConfig;
use streambus_proto::ids::Offset;

use crate::cli::client;
use crate::process::eventually;

pub(crate) const TOPICS: [&str; 3] = ["credits", "debits", "orders"];
const TELLERS: [&str; 4] = ["ann", "bob", "eve", "joe"];
/// The most transfers of a teller.
const ORDERS: i64 = 20_000;

pub(crate) fn accounts() -> [TopicPartition; 4] {
    [("credits", 0), ("credits", 1), ("debits", 0), ("debits", 1)]
        .map(|(topic, index)| TopicPartition::new(topic, index))
}

fn orders() -> TopicPartition {
    TopicPartition::new("orders", 0)
}

/// Creates the topics.
pub(crate) fn open(client: &mut Client) {
    for name in TOPICS {
        let topic = NewTopic {
            name: name.to_owned(),
            partitions: Some(2),
            ..NewTopic::default()
        };
        client.ensure_topic(&topic).unwrap();
        client.wait_for_topic(name).unwrap();
    }
    let mut producer = client.producer(ProducerConfig::default());
    for _ in 0..ORDERS {
        producer.send(&orders(), None, b"").unwrap();
    }
    producer.flush().unwrap();
}

/// Makes the transfers with these numbers, while `goes_on` agrees. It gets each commit's time.
pub(crate) fn transfer(
    client: &mut Client,
    teller: &str,
    numbers: std::ops::Range<i64>,
    mut goes_on: impl FnMut(Duration) -> bool,
) {
    let timeout = Duration::from_mins(5);
    let config = ProducerConfig::default();
    let mut producer: TransactionalProducer<'_> = client
        .transactional_producer(teller, timeout, config)
        .unwrap();
    for number in numbers {
        producer.begin().unwrap();
        for account in accounts() {
            let value = format!("{teller} {number}");
            let key = Some(teller.as_bytes());
            producer.send(&account, key, value.as_bytes()).unwrap();
        }
        let position = [(orders(), Offset(number + 1))].into();
        let group = GroupMetadata::without_member(teller);
        producer.send_offsets(group, position).unwrap();
        producer.flush().unwrap();
        let began = Instant::now();
        producer.commit().unwrap();
        if !goes_on(began.elapsed()) {
            return;
        }
    }
}

/// Sets its flag when it is dropped, so that a failed test ends.
struct Closing<'a>(&'a AtomicBool);

impl Drop for Closing<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Does the work while all tellers transfer without a pause. Also returns the time of each commit.
pub(crate) fn while_busy<T>(broker: SocketAddr, work: impl FnOnce() -> T) -> (T, Vec<Duration>) {
    let is_over = AtomicBool::new(false);
    let working = AtomicUsize::new(0);
    let serve = |teller: &str| {
        let client = &mut client(broker);
        let mut times = Vec::new();
        transfer(client, teller, 0..ORDERS, |took| {
            working.fetch_add(usize::from(times.is_empty()), Ordering::Relaxed);
            times.push(took);
            !is_over.load(Ordering::Relaxed)
        });
        // The first one has waited for the coordinators to start.
        times.split_off(1)
    };
    std::thread::scope(|scope| {
        let closing = Closing(&is_over);
        let tellers = TELLERS.map(|teller| scope.spawn(move || serve(teller)));
        eventually("all tellers work", || {
            working.load(Ordering::Relaxed) == TELLERS.len()
        });
        let result = work();
        drop(closing);
        let times = tellers.into_iter().flat_map(|it| it.join().unwrap());
        (result, times.collect())
    })
}

/// The committed records of a partition, as text.
pub(crate) fn committed(client: &mut Client, partition: &TopicPartition) -> Vec<String> {
    let range = client.log_range(partition, Isolation::ReadCommitted);
    let mut cursor = RangeCursor::new(partition.clone(), range.unwrap(), Isolation::ReadCommitted);
    let mut values = Vec::new();
    while let Some(fetched) = client.read_next(&mut cursor).unwrap() {
        let read = fetched.records(|_, record| {
            values.push(String::from_utf8_lossy(record.value.unwrap()).into_owned());
        });
        read.unwrap();
    }
    values
}

/// Checks that all accounts have the same transfers. Returns how many each teller has made.
#[track_caller]
pub(crate) fn audit_accounts(client: &mut Client) -> BTreeMap<String, i64> {
    let [first, others @ ..] = accounts().map(|account| {
        let mut transfers = committed(client, &account);
        transfers.retain(|it| TELLERS.iter().any(|teller| it.starts_with(teller)));
        transfers.sort();
        transfers
    });
    for other in others {
        assert_eq!(first.len(), other.len(), "a transfer is torn");
        assert!(first == other, "the accounts have other transfers");
    }
    let mut counts = BTreeMap::new();
    for transfer in first {
        *counts.entry(transfer[..3].to_owned()).or_default() += 1;
    }
    counts
}

/// Also checks that each teller's group is at its next order. Returns the number of transfers.
#[track_caller]
pub(crate) fn audit(client: &mut Client) -> i64 {
    let counts = audit_accounts(client);
    for teller in TELLERS {
        let offsets: Offsets = client.committed_offsets(teller).unwrap_or_default();
        let position = offsets.get(&orders()).map(|offset| offset.0);
        assert_eq!(
            position,
            counts.get(teller).copied(),
            "the group of {teller}"
        );
    }
    counts.values().sum()
}
