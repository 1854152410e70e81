//! Members that work in the background.

use streambus_client::app::ExactlyOnceProducer;
use streambus_client::member::{Assignor, GroupProtocol, MemberConfig, Subscription};
use streambus_client::transactional::TransactionError;

use super::*;

pub(super) const PROTOCOLS: [GroupProtocol; 3] = [
    GroupProtocol::Consumer,
    GroupProtocol::Classic(Assignor::Range),
    GroupProtocol::Classic(Assignor::CooperativeSticky),
];

pub(super) fn member(topic: &str, protocol: GroupProtocol) -> MemberConfig {
    let group = format!("{topic}-{protocol:?}");
    MemberConfig {
        protocol,
        session_timeout_ms: 6_000,
        ..MemberConfig::new(group, Subscription::Topics(vec![topic.to_owned()]))
    }
}

/// Runs a test for each protocol at once.
async fn in_each_protocol(test: impl AsyncFn(GroupProtocol)) {
    let [first, second, third] = PROTOCOLS.map(|protocol| Box::pin(test(protocol)));
    tokio::join!(first, second, third);
}

#[test]
fn a_partition_moves_only_after_its_last_record_is_finished() {
    on_a_node("handover", async |cluster, topic| {
        write(&cluster, topic, 0..400).await;
        in_each_protocol(async |protocol| {
            let options = ConsumerOptions::as_member(member(topic, protocol));
            let mut first = cluster.consumer(options.clone()).unwrap();
            let mut numbers = read(&mut first, 150).await;
            let mut second = cluster.consumer(options).unwrap();
            // The record is held for longer than a classic session.
            let began = tokio::time::Instant::now();
            while began.elapsed() < Duration::from_secs(7) {
                numbers.extend(second.try_recv().unwrap().as_ref().map(number));
                sleep(Duration::from_millis(20)).await;
            }
            // The rebalance waits for this, so the partitions go while it is under way.
            if protocol != PROTOCOLS[2] {
                first.commit().await.unwrap();
            }
            until(async || {
                for one in [&mut first, &mut second] {
                    numbers.extend(one.try_recv().unwrap().as_ref().map(number));
                }
                numbers.len() >= 400
                    && (first.partitions().len(), second.partitions().len()) == (2, 2)
            })
            .await;
            numbers.sort_unstable();
            assert!(numbers.into_iter().eq(0..400), "{protocol:?}");
            let events = first.take_events();
            assert!(
                !events.iter().any(|it| matches!(it, ConsumerEvent::Lost(_))),
                "{events:?}"
            );
        })
        .await;
    });
}

#[test]
fn a_stuck_application_loses_its_partitions_but_no_record() {
    on_a_node("stuck", async |cluster, topic| {
        write(&cluster, topic, 0..100).await;
        in_each_protocol(async |protocol| {
            let usual = member(topic, protocol);
            let hasty = MemberConfig {
                rebalance_timeout_ms: 4_000,
                ..usual.clone()
            };
            let mut stuck = cluster.consumer(ConsumerOptions::as_member(hasty)).unwrap();
            let finished = read(&mut stuck, 10).await;
            let held = read(&mut stuck, 1).await;
            until(async || {
                stuck
                    .take_events()
                    .iter()
                    .any(|it| matches!(it, ConsumerEvent::Lost(_)))
            })
            .await;
            // No commit can cover the record that it holds.
            stuck.commit().await.unwrap_err();
            let mut other = cluster.consumer(ConsumerOptions::as_member(usual)).unwrap();
            let rest = read(&mut other, 90).await;
            assert!(rest.contains(&held[0]) && rest.iter().all(|it| !finished.contains(it)));
            other.close().await.unwrap();
            until(async || stuck.try_recv().unwrap().is_none() && stuck.partitions().len() == 4)
                .await;
        })
        .await;
    });
}

#[test]
fn a_static_member_returns_without_a_rebalance() {
    on_a_node("static", async |cluster, topic| {
        in_each_protocol(async |protocol| {
            let join = |name: &str| {
                let config = MemberConfig {
                    session_timeout_ms: 45_000,
                    ..member(topic, protocol)
                };
                let mut options = ConsumerOptions::as_member(config);
                options.instance_id = Some(name.to_owned());
                cluster.consumer(options).unwrap()
            };
            let restarted = join("a");
            let mut other = join("b");
            until(async || (restarted.partitions().len(), other.partitions().len()) == (2, 2))
                .await;
            let own = restarted.partitions();
            other.take_events();
            restarted.close().await.unwrap();
            let restarted = join("a");
            until(async || restarted.partitions() == own).await;
            assert_eq!(other.take_events(), [], "{protocol:?}");
            if protocol == GroupProtocol::Consumer {
                // A successor that comes too early waits for the name, and says why.
                let mut early = join("a");
                until(async || {
                    early
                        .trouble()
                        .is_some_and(|why| why.contains("UNRELEASED"))
                })
                .await;
                restarted.close().await.unwrap();
                until(async || early.try_recv().unwrap().is_none() && early.partitions() == own)
                    .await;
                until(async || early.trouble().is_none()).await;
            }
        })
        .await;
    });
}

/// Repeats a call until it is not dropped.
macro_rules! stubbornly {
    ($dice:expr, $call:expr) => {
        loop {
            if let Some(done) = $dice.maybe($call).await {
                break done;
            }
        }
    };
}

/// Copies a few records. Returns whether it has committed.
async fn copy_some(
    (consumer, producer): (&mut StreamConsumer, &mut ExactlyOnceProducer),
    to: &str,
    dice: &mut Dice,
) -> Result<bool, ClientError> {
    stubbornly!(dice, producer.begin())?;
    for _ in 0..=dice.below(8) {
        let Ok(record) = timeout(Duration::from_millis(20), consumer.recv()).await else {
            break;
        };
        let record = record?;
        stubbornly!(
            dice,
            producer.send(OutgoingRecord::to(to).value(record.value().unwrap()))
        )?;
    }
    stubbornly!(dice, producer.send_positions(consumer))?;
    if dice.below(5) == 0 {
        return Ok(false);
    }
    stubbornly!(dice, producer.commit()).map(|()| true)
}

#[test]
fn copies_are_exact_through_aborts_rebalances_and_dropped_calls() {
    on_a_node("exact", async |cluster, topic| {
        let to = format!("{topic}-copy");
        let is_done = std::cell::Cell::new(false);
        cluster.client().create_topic(&to, 2, 1).await.unwrap();
        let joined = std::cell::Cell::new(0);
        let mut written = 0;
        let copy = async |seed: u64| {
            until(async || joined.get() + 1 >= seed).await;
            let mut options = ConsumerOptions::in_group(topic, &[topic]);
            options.commit_every = None;
            let mut consumer = cluster.consumer(options).unwrap();
            let mut dice = Dice::new(seed);
            let id = format!("{topic}-{seed}");
            let config = ProducerConfig::default();
            let mut producer = cluster
                .exactly_once_producer(&id, PATIENCE, config)
                .await
                .unwrap();
            while !is_done.get() {
                match copy_some((&mut consumer, &mut producer), &to, &mut dice).await {
                    Ok(true) if !consumer.partitions().is_empty() => {
                        joined.set(joined.get().max(seed));
                    }
                    Ok(true) => {}
                    Ok(false) | Err(ClientError::Transaction(TransactionError::Abortable(_))) => {
                        stubbornly!(dice, producer.abort()).unwrap();
                        consumer.rewind();
                    }
                    Err(error) => panic!("seed {seed}: {error}"),
                }
            }
        };
        let feed = async {
            let mut copies = cluster
                .consumer(ConsumerOptions::of_topics(&[&to]))
                .unwrap();
            let mut rounds_left = 3;
            while rounds_left > 0 {
                write(&cluster, topic, written..written + 40).await;
                assert!(
                    read(&mut copies, 40)
                        .await
                        .into_iter()
                        .eq(written..written + 40)
                );
                written += 40;
                rounds_left -= u32::from(joined.get() == 2);
            }
            is_done.set(true);
        };
        tokio::join!(Box::pin(copy(1)), Box::pin(copy(2)), Box::pin(feed));
    });
}
