//! Random sends. Each partition has the stored records once, in the order of their first polls.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::Poll;

use streambus_client::app::{
    ConsumerEvent, ConsumerItem, ConsumerOptions, DeliveryFuture, OutgoingRecord, SharedProducer,
};
use streambus_client::consumer::Isolation;
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::producer::{DeliveryError, ProducerConfig};

use super::*;

const TOPIC: &str = "sent";
const TIMEOUT: Duration = Duration::from_secs(5);

/// A record that a producer has taken.
struct Sent {
    /// Its producer, its partition, and its place among all first polls.
    key: (u64, i32, u64),
    is_oversized: bool,
    taken_at: Instant,
    delivery: DeliveryFuture,
}

#[derive(Default)]
struct Ledger {
    open: Vec<Sent>,
    /// The offset of each record that is stored. `None` if it may be.
    ended: BTreeMap<(u64, i32, u64), Option<i64>>,
    /// When a batch of each partition last ended without a known outcome.
    doubted_at: [Option<Instant>; 2],
}

impl Ledger {
    fn check_ends(&mut self) {
        self.open.sort_by_key(|sent| sent.key);
        let mut waiting = None;
        self.open.retain(|sent| {
            let line = (sent.key.0, sent.key.1);
            let age = sent.taken_at.elapsed();
            let Some(result) = sent.delivery.result() else {
                assert!(
                    age <= TIMEOUT + SLACK,
                    "{:?} has not ended after {age:?}",
                    sent.key
                );
                waiting = Some(line);
                return true;
            };
            assert!(
                waiting != Some(line),
                "{:?} ends before an earlier record",
                sent.key
            );
            let doubted_at = &mut self.doubted_at[usize::from(line.1 == 1)];
            // A record shares the deadline of its batch.
            let is_old = age + TIMEOUT / 10 + SLACK >= TIMEOUT;
            match result {
                Ok(receipt) => drop(self.ended.insert(sent.key, Some(receipt.offset.unwrap().0))),
                Err(ClientError::Delivery(DeliveryError::Unknown)) => {
                    assert!(
                        is_old || sent.is_oversized || *doubted_at >= Some(sent.taken_at),
                        "{:?} fails for another",
                        sent.key
                    );
                    *doubted_at = Some(now());
                    self.ended.insert(sent.key, None);
                }
                Err(ClientError::Delivery(DeliveryError::Expired)) => {
                    assert!(is_old, "{:?}", sent.key);
                }
                Err(error) => assert!(sent.is_oversized, "{:?}: {error}", sent.key),
            }
            false
        });
    }
}

/// Begins some sends at once, drops a few, and polls the others in a random order.
async fn send_some(
    stage: &Stage,
    (id, producer): (u64, &SharedProducer),
    count: &mut u64,
    ledger: &RefCell<Ledger>,
) {
    let draws = &stage.draws;
    let mut sends = Vec::new();
    for _ in 0..=draws.below(12) {
        *count += 1;
        let key = (id, i32::from(draws.below(2) == 0), *count);
        let is_oversized = draws.below(25) == 0;
        let value = format!(
            "{id} {count:<width$}",
            width = if is_oversized { 1_100 } else { 60 }
        );
        let mut send = Box::pin(async move {
            let record = OutgoingRecord::to(TOPIC)
                .partition(key.1)
                .timestamp(streambus_shards::wall_ms());
            if let Ok(delivery) = producer.send(record.value(&value)).await {
                let taken_at = now();
                ledger.borrow_mut().open.push(Sent {
                    key,
                    is_oversized,
                    taken_at,
                    delivery,
                });
            }
        });
        if poll_fn(|cx| Poll::Ready(send.as_mut().poll(cx)))
            .await
            .is_pending()
        {
            sends.insert(
                usize::try_from(draws.below(sends.len() as u64 + 1)).unwrap(),
                send,
            );
        }
    }
    poll_fn(|cx| {
        sends.retain(|_| draws.below(50) > 0);
        sends.retain_mut(|send| send.as_mut().poll(cx).is_pending());
        if sends.is_empty() {
            Poll::Ready(())
        } else {
            Poll::Pending
        }
    })
    .await;
}

pub(super) async fn run(stage: Rc<Stage>) {
    stage.create(TOPIC).await;
    let ledger = Rc::new(RefCell::new(Ledger::default()));
    let draws = &stage.draws;
    let watched = Rc::clone(&ledger);
    let _watcher = spawn(async move {
        loop {
            watched.borrow_mut().check_ends();
            sleep(Duration::from_millis(5)).await;
        }
    });
    let mut id = 0;
    let mut count = 0;
    while stage.is_stormy() {
        id += 1;
        let producer = stage.cluster.producer(ProducerConfig {
            batch_bytes_max: 300,
            buffered_bytes_max: [2_000, 1 << 20][usize::from(draws.below(2) == 0)],
            delivery_timeout_ms: 5_000,
            ..ProducerConfig::default()
        });
        while stage.is_stormy() && draws.below(100) > 0 {
            send_some(&stage, (id, &producer), &mut count, &ledger).await;
            match draws.below(20) {
                0 => drop(within(TIMEOUT, "a flush", producer.flush()).await),
                _ => sleep(draws.millis(200)).await,
            }
        }
        if draws.below(2) == 0 {
            drop(within(TIMEOUT, "a close", producer.close()).await);
        }
    }
    sleep(TIMEOUT * 3).await;
    let ended = std::mem::take(&mut ledger.borrow_mut().ended);
    stage.counts[0].set(ended.values().flatten().count());
    compare_with_the_log(&stage, ended).await;
}

async fn compare_with_the_log(stage: &Stage, mut ended: BTreeMap<(u64, i32, u64), Option<i64>>) {
    let mut ends = BTreeMap::new();
    let mut last = BTreeMap::new();
    for partition in [0, 1].map(|index| TopicPartition::new(TOPIC, index)) {
        while !ends.contains_key(&partition) {
            sleep(Duration::from_millis(100)).await;
            let end = stage
                .admin
                .client()
                .end_offset(&partition, Isolation::ReadUncommitted)
                .await;
            ends.extend(end.map(|end| (partition.clone(), end)));
        }
    }
    let mut consumer = stage
        .cluster
        .consumer(ConsumerOptions::of_topics(&[TOPIC]))
        .unwrap();
    while !ends.is_empty() {
        match consumer.next_item().await.unwrap() {
            ConsumerItem::Record(record) => {
                let mut words = str::from_utf8(record.value().unwrap()).unwrap().split(' ');
                let [id, number] = [0; 2].map(|_| words.next().unwrap().parse().unwrap());
                let key = (id, record.partition().index, number);
                let offset = ended
                    .remove(&key)
                    .unwrap_or_else(|| panic!("{key:?} is stored twice, or was not taken"));
                assert!(
                    offset.is_none_or(|it| it == record.offset().0),
                    "{key:?} has another offset"
                );
                assert!(
                    last.insert((id, key.1), number) < Some(number),
                    "{key:?} is out of order"
                );
            }
            ConsumerItem::Event(ConsumerEvent::End(partition, at)) => {
                ends.retain(|it, end| *it != partition || *end > at);
            }
            ConsumerItem::Event(event) => panic!("{event:?}"),
        }
    }
    assert!(ended.values().all(Option::is_none), "lost: {ended:?}");
}
