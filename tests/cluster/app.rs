//! The Rust client's API for applications, and the client's way with quiet, frozen and cut leaders.
//!
//! With `STREAMBUS_TEST_KAFKA=HOST:PORT`, the tests of one sound node use that broker instead.

mod conditions;
mod faults;
mod groups;
mod latest;
#[path = "../../proto/client/examples/metrics.rs"]
#[expect(dead_code, reason = "its `main` reads the command line")]
mod metrics;
#[path = "../../proto/client/examples/orders.rs"]
#[expect(dead_code, reason = "its `main` reads the command line")]
mod orders;
mod polling;
mod positions;
mod quiet;
mod silent_leader;
#[path = "../../proto/client/examples/tracing.rs"]
#[expect(dead_code, reason = "its `main` reads the command line")]
mod tracing;
#[path = "../../proto/client/examples/trading.rs"]
#[expect(dead_code, reason = "its `main` reads the command line")]
mod trading;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::future::poll_fn;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::task::Poll;
use std::time::Duration;

use streambus_client::app::{
    Cluster, ConsumedRecord, ConsumerEvent, ConsumerOptions, OutgoingRecord, ProducerOptions,
    StreamConsumer,
};
use streambus_client::consumer::Start;
use streambus_client::driver::{ConfigChange, ConfigOperation, ConfigOwner, NewTopic};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_client::partitioner::{KeyHash, Partitioner};
use streambus_client::produce::Acks;
use streambus_client::producer::{AppendError, DeliveryError, ProducerConfig};
use streambus_client::share::ShareConfig;
use streambus_client::trace::TraceContext;
use streambus_harness::site::Site;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::{Codec, Header};
use tokio::runtime::{Builder, Runtime};
use tokio::time::{sleep, timeout};

use crate::PROGRAM;

const SMALL: &str = "node.pin=false node.spin_us=0 storage.wal_file_bytes=4194304 \
    groups.offsets_topic_num_partitions=4 transactions.state_log_num_partitions=4";
/// Many times what any test takes on a busy machine.
const PATIENCE: Duration = Duration::from_mins(3);

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_all().build().unwrap()
}

fn run(test: impl Future<Output = ()>) {
    runtime().block_on(async { timeout(PATIENCE, Box::pin(test)).await.unwrap() });
}

/// Runs a test on a node with four cores. It gets a topic with four partitions.
fn on_a_node(name: &str, test: impl AsyncFnOnce(Cluster, &str)) {
    let site = Site::new(PROGRAM);
    let mut node = None;
    let address = std::env::var("STREAMBUS_TEST_KAFKA").unwrap_or_else(|_| {
        let settings = format!("{SMALL} node.cores=4");
        node.insert(site.start(0, &settings)).core.to_string()
    });
    let topic = format!("{name}-{}", std::process::id());
    run(async {
        let cluster = Cluster::connect(&address).await.unwrap();
        cluster.client().create_topic(&topic, 4, 1).await.unwrap();
        test(cluster, &topic).await;
    });
}

/// Writes each number as a key and a value.
async fn write(cluster: &Cluster, topic: &str, numbers: std::ops::Range<u64>) {
    let producer = cluster.producer(ProducerConfig::default());
    for number in numbers.map(|number| number.to_string()) {
        let record = OutgoingRecord::to(topic).key(&number).value(&number);
        producer.send(record).await.unwrap();
    }
    producer.close().await.unwrap();
}

fn number(record: &ConsumedRecord) -> u64 {
    str::from_utf8(record.value().unwrap())
        .unwrap()
        .parse()
        .unwrap()
}

/// The numbers of the next records, sorted.
async fn read(consumer: &mut StreamConsumer, count: usize) -> Vec<u64> {
    let mut numbers = Vec::new();
    while numbers.len() < count {
        numbers.push(number(&consumer.recv().await.unwrap()));
    }
    numbers.sort_unstable();
    numbers
}

async fn until(mut holds: impl AsyncFnMut() -> bool) {
    while !holds().await {
        sleep(Duration::from_millis(10)).await;
    }
}

/// Draws when a future is dropped.
struct Dice(fastrand::Rng);

impl Dice {
    fn new(seed: u64) -> Dice {
        Dice(fastrand::Rng::with_seed(seed))
    }

    fn below(&mut self, bound: u64) -> u64 {
        self.0.u64(..bound)
    }

    /// Drops half of the futures at one of their first waits.
    async fn maybe<T>(&mut self, work: impl Future<Output = T>) -> Option<T> {
        let mut work = pin!(work);
        let mut waits =
            [0, 1, 2, u64::MAX, u64::MAX, u64::MAX][usize::try_from(self.below(6)).unwrap()];
        let done = poll_fn(|cx| match work.as_mut().poll(cx) {
            Poll::Ready(done) => Poll::Ready(Some(done)),
            Poll::Pending if waits == 0 => Poll::Ready(None),
            Poll::Pending => {
                waits -= 1;
                Poll::Pending
            }
        });
        let done = done.await;
        tokio::task::yield_now().await;
        done
    }
}

#[test]
fn tasks_share_a_producer_and_each_record_learns_its_offset() {
    on_a_node("shared", async |cluster, topic| {
        let config = ProducerConfig {
            buffered_bytes_max: 4 << 10,
            batch_bytes_max: 1 << 10,
            ..Default::default()
        };
        let producer = cluster.producer(config);
        let mut tasks = tokio::task::JoinSet::new();
        for task in 0..4 {
            let producer = producer.clone();
            let topic = topic.to_owned();
            tasks.spawn(async move {
                let mut deliveries = Vec::new();
                for number in task * 1_000..(task + 1) * 1_000_u64 {
                    let text = number.to_string();
                    let sent = producer.send(OutgoingRecord::to(&topic).key(&text).value(&text));
                    deliveries.push((number, sent.await.unwrap()));
                    assert!(producer.stats().buffered_bytes <= 4 << 10);
                }
                deliveries
            });
        }
        let mut places = BTreeMap::new();
        for (number, delivery) in tasks.join_all().await.into_iter().flatten() {
            let receipt = delivery.await.unwrap();
            places.insert((receipt.partition, receipt.offset.unwrap()), number);
        }
        let mut consumer = cluster
            .consumer(ConsumerOptions::of_topics(&[topic]))
            .unwrap();
        let mut last = BTreeMap::new();
        for _ in 0..4_000 {
            let record = consumer.recv().await.unwrap();
            let number = number(&record);
            let partition = record.partition();
            assert_eq!(
                places.remove(&(partition.clone(), record.offset())),
                Some(number)
            );
            assert_eq!(
                usize::try_from(partition.index),
                Ok(Partitioner::new(4).choose(record.key()))
            );
            assert!(last.insert((number / 1_000, partition.index), number) < Some(number));
        }
        assert_eq!(producer.stats().stored_records, 4_000);
        assert!(consumer.lags().values().all(|lag| *lag == 0));
    });
}

#[test]
fn sends_keep_the_order_of_their_first_polls_with_each_kind_of_acks() {
    on_a_node("order", async |cluster, topic| {
        let mut consumer = cluster
            .consumer(ConsumerOptions::of_topics(&[topic]))
            .unwrap();
        for acks in [Acks::All, Acks::Leader, Acks::None] {
            let mut options = ProducerOptions::default();
            (options.acks, options.key_hash) = (acks, KeyHash::Crc32);
            options.config.buffered_bytes_max = 1 << 10;
            let producer = &cluster.producer_with(options);
            let mut sends = Vec::new();
            for number in 0..200 {
                let mut send = Box::pin(async move {
                    let text = format!("{number:020}");
                    let record = OutgoingRecord::to(topic).key("123456789").value(&text);
                    producer.send(record).await.unwrap().await.unwrap()
                });
                assert!(
                    poll_fn(|cx| Poll::Ready(send.as_mut().poll(cx)))
                        .await
                        .is_pending()
                );
                sends.insert(0, send);
            }
            poll_fn(|cx| {
                sends.retain_mut(|send| {
                    let ended = send.as_mut().poll(cx);
                    ended
                        .map(|it| assert_eq!(it.offset.is_none(), acks == Acks::None))
                        .is_pending()
                });
                if sends.is_empty() {
                    Poll::Ready(())
                } else {
                    Poll::Pending
                }
            })
            .await;
            for expected in 0..200 {
                let record = consumer.recv().await.unwrap();
                // The key's CRC-32 is 0xCBF43926.
                assert_eq!((number(&record), record.partition().index), (expected, 2));
            }
        }
    });
}

#[test]
fn a_lone_record_leaves_at_once_and_returns_as_it_was() {
    on_a_node("lone", async |cluster, topic| {
        let mut consumer = cluster
            .consumer(ConsumerOptions::of_topics(&[topic]))
            .unwrap();
        let own = [
            Header {
                key: b"desk",
                value: None,
            },
            Header {
                key: b"traceparent",
                value: Some(b"old"),
            },
        ];
        let span = TraceContext::begin(true).with_state("a=1");
        for (codec, size) in [
            (Codec::None, 0),
            (Codec::None, 900_000),
            (Codec::Zstd, 900_000),
            (Codec::Lz4, 3),
        ] {
            let producer = cluster.producer(ProducerConfig {
                codec,
                linger_ms: 3_600_000,
                ..Default::default()
            });
            let key = vec![7; size];
            let record = OutgoingRecord::to(topic)
                .key(&key)
                .headers(&own)
                .trace(&span);
            let now =
                1_000 * i64::try_from(std::time::UNIX_EPOCH.elapsed().unwrap().as_secs()).unwrap();
            let receipt = producer
                .send(record.timestamp(now))
                .await
                .unwrap()
                .await
                .unwrap();
            let read = consumer.recv().await.unwrap();
            assert_eq!(
                (read.partition(), Some(read.offset())),
                (&receipt.partition, receipt.offset)
            );
            assert_eq!(
                (read.key(), read.value(), read.timestamp()),
                (Some(&key[..]), None, now)
            );
            assert_eq!(
                (read.headers().next(), read.headers().count()),
                (Some(own[0]), 3)
            );
            assert_eq!(read.trace_context().as_ref(), Some(&span));
        }
    });
}

#[test]
fn a_producer_says_what_it_cannot_send_and_goes_on() {
    on_a_node("refused", async |cluster, topic| {
        let producer = cluster.producer(ProducerConfig {
            record_bytes_max: 4 << 20,
            ..Default::default()
        });
        let late = format!("{topic}-late");
        let record = OutgoingRecord::to(topic).value("1");
        for (wrong, text) in [
            (OutgoingRecord::to(&late), "create it first"),
            (record.partition(4), "use 0 to 3"),
        ] {
            let error = producer.send(wrong).await.unwrap_err();
            assert_eq!(error.code(), Some(ErrorCode::UnknownTopicOrPartition));
            assert!(error.to_string().contains(text), "{error}");
        }
        cluster.client().create_topic(&late, 1, 1).await.unwrap();
        producer
            .send(OutgoingRecord::to(&late))
            .await
            .unwrap()
            .await
            .unwrap();
        let large = vec![0; 5 << 20];
        let refused = producer.send(record.value(&large)).await;
        assert!(matches!(
            refused,
            Err(ClientError::Append(AppendError::TooLarge(_)))
        ));
        producer
            .send(record.value(&large[..3 << 20]))
            .await
            .unwrap();
        let failed = producer.flush().await.unwrap_err();
        assert_eq!(failed.code(), Some(ErrorCode::MessageTooLarge));
        let delivery = producer.send(record).await.unwrap();
        producer.clone().close().await.unwrap();
        assert!(delivery.result().unwrap().is_ok());
        assert!(producer.send(record).await.is_err());
    });
}

#[test]
fn a_refused_record_has_the_words_of_the_broker() {
    on_a_node("words", async |cluster, topic| {
        let mut client = cluster.client();
        let name = format!("{topic}-keys");
        let compacted = NewTopic {
            name: name.clone(),
            partitions: Some(2),
            replication_factor: Some(1),
            configs: [("cleanup.policy".to_owned(), "compact".to_owned())].into(),
            ..NewTopic::default()
        };
        client.add_topic(&compacted, false).await.unwrap();
        client.wait_for_topic(&name).await.unwrap();
        let partition = TopicPartition::new(name.as_str(), 1);
        let producer = cluster.producer(ProducerConfig::default());
        let record = OutgoingRecord::to(&name).value("1");
        let good = producer.send(record.partition(0).key("k")).await.unwrap();
        let bad = producer.send(record.partition(1)).await.unwrap();
        good.await.unwrap();
        let mut direct = client.producer(ProducerConfig::default());
        direct.send(&partition, None, b"1").await.unwrap();
        let failed = direct.flush().await;
        assert!(matches!(
            failed,
            Err(ClientError::Delivery(DeliveryError::Refused(_)))
        ));
        let (place, refusal) = direct.refusal().unwrap().clone();
        for error in [
            bad.await.unwrap_err(),
            producer.flush().await.unwrap_err(),
            refusal.of(place.to_string()),
        ] {
            let text = error.to_string();
            assert_eq!(error.code(), Some(ErrorCode::InvalidRecord));
            assert!(text.starts_with(&partition.to_string()), "{text}");
            assert!(text.contains("without key"), "{text}");
        }
    });
}

#[test]
fn a_producer_goes_on_after_it_has_aborted_a_refused_record() {
    on_a_node("abort", async |cluster, topic| {
        let config = ProducerConfig {
            record_bytes_max: 4 << 20,
            ..ProducerConfig::default()
        };
        let producer = cluster.exactly_once_producer(topic, PATIENCE, config);
        let mut producer = producer.await.unwrap();
        let record = OutgoingRecord::to(topic).partition(0);
        let large = vec![1; 2 << 20];
        producer.begin().await.unwrap();
        let aborted = producer.send(record.value("1")).await.unwrap();
        aborted.await.unwrap();
        producer.send(record.value(&large)).await.unwrap();
        producer.commit().await.unwrap_err();
        producer.abort().await.unwrap();
        producer.begin().await.unwrap();
        producer.send(record.value("2")).await.unwrap();
        producer.commit().await.unwrap();
        let options = ConsumerOptions::of_topics(&[topic]);
        assert_eq!(read(&mut cluster.consumer(options).unwrap(), 1).await, [2]);
    });
}

#[test]
fn dropped_futures_lose_nothing_and_commit_nothing_untaken() {
    on_a_node("dropped", async |cluster, topic| {
        let config = ProducerConfig {
            buffered_bytes_max: 1 << 10,
            ..Default::default()
        };
        let producer = cluster.producer(config);
        let mut dice = Dice::new(7);
        let mut sent = Vec::new();
        for number in 0..3_000_u64 {
            let text = number.to_string();
            if let Some(taken) = dice
                .maybe(producer.send(OutgoingRecord::to(topic).key(&text).value(&text)))
                .await
            {
                sent.push(taken.map(|_| number).unwrap());
            }
            if dice.below(100) == 0 {
                dice.maybe(producer.flush()).await.transpose().unwrap();
            }
        }
        producer.close().await.unwrap();
        assert!((100..3_000).contains(&sent.len()), "{}", sent.len());
        let mut options = ConsumerOptions::in_group(topic, &[topic]);
        (options.ahead_bytes_max, options.fetch.partition_bytes_max) = (1, 1);
        options.commit_every = Some(Duration::from_millis(1));
        let mut consumer = cluster.consumer(options).unwrap();
        let mut client = cluster.client();
        let mut numbers = Vec::new();
        let mut taken = BTreeMap::new();
        while numbers.len() < sent.len() {
            if let Some(record) = dice.maybe(consumer.recv()).await.transpose().unwrap() {
                numbers.push(number(&record));
                taken.insert(record.partition().clone(), Offset(record.offset().0 + 1));
            }
            if dice.below(200) == 0 {
                dice.maybe(consumer.commit()).await.transpose().unwrap();
                for (partition, offset) in client.committed_offsets(topic).await.unwrap() {
                    assert!(offset <= taken.get(&partition).copied().unwrap_or(Offset(0)));
                }
            }
        }
        numbers.sort_unstable();
        assert_eq!(numbers, sent);
        consumer.close().await.unwrap();
        assert_eq!(client.committed_offsets(topic).await.unwrap(), taken);
    });
}

#[test]
fn seek_and_pause_discard_what_was_fetched_ahead() {
    on_a_node("seek", async |cluster, topic| {
        write(&cluster, topic, 0..200).await;
        let partition = TopicPartition::new(topic, 1);
        let late = format!("{topic}-late");
        let late_one = TopicPartition::new(late.as_str(), 0);
        let starts = [
            (partition.clone(), Start::Earliest),
            (late_one.clone(), Start::Earliest),
        ];
        let mut consumer = cluster
            .consumer(ConsumerOptions::of_partitions(starts))
            .unwrap();
        assert_eq!(consumer.recv().await.unwrap().offset(), Offset(0));
        assert!(consumer.seek(&partition, Start::Offset(Offset(20))));
        assert_eq!(consumer.recv().await.unwrap().offset(), Offset(20));
        consumer.pause(&partition);
        cluster.client().create_topic(&late, 1, 1).await.unwrap();
        write(&cluster, &late, 0..1).await;
        assert_eq!(consumer.recv().await.unwrap().partition(), &late_one);
        consumer.resume(&partition);
        assert_eq!(consumer.recv().await.unwrap().offset(), Offset(21));
        assert!(consumer.seek(&partition, Start::Offset(Offset(5_000))));
        assert_eq!(consumer.recv().await.unwrap().offset(), Offset(0));
        let events = [
            ConsumerEvent::MissingTopic(late.into()),
            ConsumerEvent::Reset(partition, Offset(5_000)),
        ];
        assert_eq!(consumer.take_events(), events);
    });
}

#[test]
fn a_thread_without_a_runtime_sends_and_polls() {
    on_a_node("pinned", async |cluster, topic| {
        let topic = topic.to_owned();
        let count = &*Box::leak(Box::new(AtomicU64::new(0)));
        let thread = std::thread::spawn(move || {
            let producer = cluster.producer(ProducerConfig::default());
            let mut consumer = cluster
                .consumer(ConsumerOptions::of_topics(&[&topic]))
                .unwrap();
            let mut sent = 0;
            while count.load(Relaxed) < 500 {
                let record = OutgoingRecord::to(&topic).key("k").value("1");
                sent += u64::from(sent < 500 && producer.try_send(record).unwrap().is_some());
                if let Some(record) = consumer.try_recv().unwrap() {
                    assert_eq!(
                        record.offset().0.unsigned_abs(),
                        count.fetch_add(1, Relaxed)
                    );
                }
                std::thread::yield_now();
            }
        });
        until(async || thread.is_finished()).await;
        assert_eq!(count.load(Relaxed), 500);
    });
}

async fn share_from_the_start(cluster: &Cluster, group: &str) {
    let change = ConfigChange {
        name: "share.auto.offset.reset".to_owned(),
        operation: ConfigOperation::Set("earliest".to_owned()),
    };
    cluster
        .client()
        .alter_configs_of(ConfigOwner::Group, group, &[change], false)
        .await
        .unwrap();
}

#[test]
fn a_job_that_is_dropped_comes_again() {
    on_a_node("jobs", async |cluster, topic| {
        share_from_the_start(&cluster, topic).await;
        write(&cluster, topic, 0..300).await;
        let mut jobs = cluster.jobs(topic, &[topic], ShareConfig::default());
        let mut dice = Dice::new(3);
        let mut done = BTreeSet::new();
        while done.len() < 300 {
            let Some(job) = dice.maybe(jobs.recv()).await.transpose().unwrap() else {
                continue;
            };
            let number = number(job.record());
            if number.is_multiple_of(10) && job.delivery_count() == 1 {
                continue;
            }
            assert_eq!(
                job.delivery_count(),
                1 + i16::from(number.is_multiple_of(10))
            );
            assert!(done.insert(number));
            if number.is_multiple_of(7) {
                job.reject();
            } else {
                job.accept();
            }
        }
        jobs.commit().await.unwrap();
        jobs.close().await.unwrap();
        write(&cluster, topic, 300..301).await;
        let mut next = cluster.jobs(topic, &[topic], ShareConfig::default());
        assert_eq!(number(next.recv().await.unwrap().record()), 300);
    });
}

#[test]
fn the_examples_work() {
    on_a_node("examples", async |cluster, _| {
        for topic in ["orders", "confirmations", "ticks", "quotes"] {
            cluster.client().create_topic(topic, 2, 1).await.unwrap();
        }
        write(&cluster, "orders", 0..50).await;
        orders::confirm_all(&cluster).await.unwrap();
        metrics::show_figures(&cluster).await.unwrap();
        tracing::carry_a_trace(&cluster).await.unwrap();
        let mut consumer = cluster
            .consumer(ConsumerOptions::of_topics(&["confirmations"]))
            .unwrap();
        let mut confirmed = BTreeSet::new();
        while confirmed.len() < 50 {
            assert!(confirmed.insert(consumer.recv().await.unwrap().value().unwrap().to_vec()));
        }
        assert!(confirmed.contains(&b"confirmed 49"[..]));
    });
}
