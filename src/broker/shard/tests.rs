//! Tests one core with one lane, in a simulation.

mod parts;
mod producers;
mod replicas;

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::path::Path;
use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Waker};
use std::time::Duration;

use streambus_metadata::{Change, ConfigScope, Delta, NodeId, PartitionPlace};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicId};
use streambus_proto::records::{
    BatchBuilder, BatchView, Codec, ControlKind, EndTransactionMarker, NewRecord,
};
use streambus_rules::partition::producers::TransactionEnd;
use streambus_rules::partition::{Isolation, LogTail};
use streambus_settings::layers::ConfigMap;
use streambus_shards::{Buf, mesh_seeds, now, sleep, spawn, timeout, wall_ms};
use streambus_storage::{Lane, LaneConfig, PartitionKey};
use streambus_telemetry::Registry;

use super::asks::{
    Acks, Append, AppendItem, AppendOrigin, AppendRefusal, Ask, AwaitItem, AwaitStart,
    ConnectionKey, CoordinatorRequest, MarkerPlace, ReadFrom, ReadItem,
};
use super::remote::Markers;
use super::replicas::{Comparison, FollowingNode};
pub(crate) use super::testing::*;
use super::{AnswerFuture, LeaderLog, LeadershipObserver, OpenedLane, Shard, asks};

const INTERNAL: &str = "__transaction_state";

/// Moves a partition to these nodes. The first one leads it.
pub(super) fn move_to(
    shard: &Rc<Shard>,
    id: TopicId,
    index: i32,
    nodes: &[u16],
    leader_epoch: LeaderEpoch,
) {
    let before = shard.image(|image| {
        let topic = image.topic_by_id(id).unwrap();
        topic.partition(index).unwrap().partition_epoch
    });
    let place = PartitionPlace {
        leader_epoch,
        partition_epoch: before + 1,
        ..place_on(nodes)
    };
    absorb(shard, Change::PartitionChanged { id, index, place });
}

pub(super) fn batch(values: &[&str]) -> Buf {
    let mut builder = BatchBuilder::new(Codec::None);
    for value in values {
        builder.push(&NewRecord {
            value: Some(value.as_bytes()),
            ..NewRecord::default()
        });
    }
    Buf::from(builder.build())
}

/// Remembers the calls to an observer.
#[derive(Default)]
struct ObserverCalls {
    led: RefCell<Vec<LeaderLog>>,
    resigned: RefCell<Vec<PartitionKey>>,
}

impl LeadershipObserver for ObserverCalls {
    fn became_leader(&self, log: LeaderLog) {
        self.led.borrow_mut().push(log);
    }

    fn resigned(&self, key: PartitionKey) {
        self.resigned.borrow_mut().push(key);
    }

    fn handle(self: Rc<Self>, _: Box<CoordinatorRequest>) -> AnswerFuture {
        unreachable!("no client asks")
    }

    fn absorbed(&self, _: &Delta, _: &[crate::DeletedName]) {}

    fn transaction_ended(&self, _: PartitionKey, _: &TransactionEnd, _: Offset) {}
}

impl ObserverCalls {
    fn led(&self) -> Vec<(i32, i32)> {
        let led = self.led.borrow();
        led.iter()
            .map(|log| (log.key().index, log.epoch().0))
            .collect()
    }
}

async fn leadership(shard: Rc<Shard>) {
    let heard = Rc::new(ObserverCalls::default());
    let observer: Rc<dyn LeadershipObserver> = Rc::clone(&heard) as Rc<dyn LeadershipObserver>;
    let id = create(&shard, INTERNAL, &[0, 1]);
    shard
        .coordinators
        .observers
        .observe_leadership(INTERNAL, &observer);
    assert_eq!(heard.led(), [(0, 3)], "of what it leads already");
    create(&shard, "other", &[0]);
    let place = PartitionPlace {
        leader_epoch: LeaderEpoch(4),
        ..place_on(&[0])
    };
    absorb(
        &shard,
        Change::PartitionsAdded {
            id,
            first: 2,
            partitions: vec![place],
        },
    );
    assert_eq!(heard.led(), [(0, 3), (2, 4)]);
    assert_eq!(heard.resigned.borrow().len(), 0);
    // After a later epoch begins, the log of the earlier one can't be used.
    move_to(&shard, id, 0, &[0, 1], LeaderEpoch(5));
    let key = |index| PartitionKey { topic: id, index };
    assert_eq!(*heard.resigned.borrow(), [key(0)]);
    assert_eq!(heard.led(), [(0, 3), (2, 4), (0, 5)]);
    let [before, _, now] = &heard.led.take()[..] else {
        panic!("three logs");
    };
    assert_eq!(before.ends(), Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(now.ends(), Ok((Offset(0), Offset(0))));
    move_to(&shard, id, 2, &[1], LeaderEpoch(5));
    assert_eq!(
        *heard.resigned.borrow(),
        [key(0), key(2)],
        "no replica is left here"
    );
    absorb(&shard, Change::TopicDeleted { id });
    assert_eq!(*heard.resigned.borrow(), [key(0), key(2), key(0), key(1)]);
    assert_eq!(now.ends(), Err(ErrorCode::NotLeaderOrFollower));
}

#[test]
fn an_observer_hears_which_partitions_of_its_topic_are_led_here() {
    // Proves the calls for existing partitions, new ones, later epochs and deletions, and that
    // there are none for partitions that another node leads.
    on_a_core(leadership);
}

/// The log of the one partition of an internal topic.
pub(super) fn log(shard: &Rc<Shard>) -> LeaderLog {
    let heard = Rc::new(ObserverCalls::default());
    let observer: Rc<dyn LeadershipObserver> = Rc::clone(&heard) as Rc<dyn LeadershipObserver>;
    create(shard, INTERNAL, &[0]);
    shard
        .coordinators
        .observers
        .observe_leadership(INTERNAL, &observer);
    heard.led.take().remove(0)
}

async fn coordinator(shard: Rc<Shard>) {
    let log = log(&shard);
    // The batches are in the order of the calls, even if the later one is awaited first.
    let first = log.append(batch(&["a", "b"]));
    let second = log.append(batch(&["c"]));
    assert_eq!(second.await, Ok(Offset(3)));
    assert_eq!(first.await, Ok(Offset(2)));
    // The batch is not committed, so a read waits for it.
    let mut read = Vec::new();
    let mut from = log.ends().unwrap().0;
    loop {
        let batches = log.read(from, 1).await.unwrap();
        if batches.bufs.is_empty() {
            break;
        }
        for buf in &batches.bufs {
            let view = BatchView::split_first(buf).unwrap().0;
            read.push(view.record_count());
        }
        from = batches.next_offset;
    }
    assert_eq!(read, [2, 1]);
    assert_eq!(from, Offset(3));
    assert_eq!(log.committed(Offset(3)).await, Ok(()));
    let mut damaged = batch(&["c"]).to_vec();
    *damaged.last_mut().unwrap() ^= 1;
    let refused = log.append(damaged.into()).await.unwrap_err();
    assert_eq!(refused.code, ErrorCode::CorruptMessage);
    // A wait for a commit ends when the core resigns.
    let waiting = log.clone();
    let waiting = streambus_shards::spawn(async move { waiting.committed(Offset(9)).await });
    streambus_shards::yield_now().await;
    let topic = log.key().topic;
    absorb(&shard, Change::TopicDeleted { id: topic });
    assert_eq!(waiting.await, Err(ErrorCode::NotLeaderOrFollower));
    let gone = log.append(batch(&["c"])).await.unwrap_err();
    assert_eq!(gone.code, ErrorCode::NotLeaderOrFollower);
}

#[test]
fn a_coordinator_reads_writes_and_awaits_its_log() {
    // Proves all functions of `LeaderLog`: the order of appends, reading the whole log, and waiting
    // for commits. Also that they fail after the core has resigned.
    on_a_core(coordinator);
}

async fn client(shard: Rc<Shard>) {
    let log = log(&shard);
    let topic = create(&shard, "data", &[0]);
    let marker = EndTransactionMarker {
        kind: ControlKind::Abort,
        coordinator_epoch: 7,
        decision: None,
    };
    let marker = Buf::from(marker.to_batch(ProducerId(4), ProducerEpoch(2), 99));
    let data = PartitionKey { topic, index: 0 };
    let cases = [
        (
            log.key(),
            batch(&["a"]),
            AppendOrigin::Client,
            Some(ErrorCode::InvalidTopicException),
        ),
        (
            data,
            marker.clone(),
            AppendOrigin::Client,
            Some(ErrorCode::InvalidRecord),
        ),
        (
            data,
            marker,
            AppendOrigin::Coordinator(LeaderEpoch(3)),
            Some(ErrorCode::InvalidRecord),
        ),
        (
            log.key(),
            batch(&["a"]),
            AppendOrigin::Coordinator(LeaderEpoch(3)),
            None,
        ),
        (data, batch(&["a"]), AppendOrigin::Client, None),
    ];
    for (key, records, origin, refused) in cases {
        let item = AppendItem {
            key,
            records,
            acks: Acks::All { deadline: None },
            awaited: None,
            connection: ConnectionKey::default(),
            origin,
            writer: None,
        };
        let outcome = asks::append(&shard.writers, &shard.messenger, vec![item])
            .await
            .committed()
            .await;
        let code = outcome[0]
            .as_ref()
            .err()
            .map(|refusal: &AppendRefusal| refusal.code);
        assert_eq!(code, refused, "{origin:?} to {key}");
    }
}

#[test]
fn only_coordinators_write_to_internal_topics() {
    // Proves the rule for each origin, the offset of the batch, and that a marker can't be written
    // like a batch of records.
    on_a_core(client);
}

async fn two_lanes(_: Rc<Shard>) {
    let mut lanes = Vec::new();
    for number in 0..2 {
        let directory = format!("/data/lane-{number}");
        let (lane, _) = Lane::open(Path::new(&directory), LaneConfig::default())
            .await
            .unwrap();
        lanes.push(OpenedLane {
            number,
            lane,
            partitions: Vec::new(),
        });
    }
    let shard = core_with(mesh_seeds(1).remove(0), lanes);
    let (topic, mut change) = created("compacted", &[0; 4]);
    if let Change::TopicCreated { configs, .. } = &mut change {
        configs.insert("cleanup.policy".to_owned(), "compact".to_owned());
    }
    absorb(&shard, change);
    let append = async |connection, index, records| {
        let mut builder = BatchBuilder::new(Codec::Lz4);
        for _ in 0..records {
            builder.push(&NewRecord {
                key: Some(b"key"),
                // Too much for one step.
                value: Some(&vec![0; 900_000]),
                ..NewRecord::default()
            });
        }
        let item = AppendItem {
            key: PartitionKey { topic, index },
            records: builder.build().into(),
            acks: Acks::Leader,
            awaited: None,
            connection: ConnectionKey(connection),
            origin: AppendOrigin::Client,
            writer: None,
        };
        asks::append(&shard.writers, &shard.messenger, vec![item])
            .await
            .committed()
            .await[0]
            .is_ok()
    };
    let of_other_lane = shard.lanes.get(1).unwrap().decompressions().join();
    let second = Duration::from_secs(1);
    let mut large = pin!(append(1, 0, 10));
    assert!(timeout(second, &mut large).await.is_err());
    assert!(append(2, 1, 1).await, "usual batches do not wait");
    let mut own = pin!(append(1, 2, 1));
    let waits = timeout(second, &mut own).await.is_err();
    assert!(waits, "but those of the same connection do");
    assert!(append(2, 3, 1).await, "and these delay nobody else");
    drop(of_other_lane);
    assert!(large.await && own.await);
    assert_eq!(shard.writers.appender.scanning_connections(), 0);
}

#[test]
fn a_core_decompresses_one_large_batch_at_a_time_and_one_of_each_connection() {
    on_a_core(two_lanes);
}

#[test]
fn a_large_request_lets_others_run_and_is_not_overtaken() {
    on_a_core(|shard| async move {
        let topic = create(&shard, "many", &[0; 8]);
        let item = |index, bytes| AppendItem {
            key: PartitionKey { topic, index },
            records: batch(&[&"a".repeat(bytes)]),
            acks: Acks::Leader,
            awaited: None,
            connection: ConnectionKey::default(),
            origin: AppendOrigin::Client,
            writer: None,
        };
        let run = |items| Append(items).run(Rc::clone(&shard));
        let mut large = pin!(run((0..8).map(|index| item(index, 900_000)).collect()));
        let mut later = pin!(run(vec![item(7, 1)]));
        let mut context = Context::from_waker(Waker::noop());
        assert!(large.as_mut().poll(&mut context).is_pending());
        assert!(later.as_mut().poll(&mut context).is_pending());
        let last = PartitionKey { topic, index: 7 };
        let end = shard.partitions.get(last).unwrap().partition.log_end();
        assert_eq!(end, Offset(0), "neither has reached it yet");
        assert_eq!(large.await.0[7].as_ref().unwrap().base_offset, Offset(0));
        assert_eq!(later.await.0[0].as_ref().unwrap().base_offset, Offset(1));
    });
}

async fn many_partitions(shard: Rc<Shard>) {
    const PARTITIONS: usize = 3_000;
    let topic = create(&shard, "many", &[0; PARTITIONS]);
    let item = |index| AwaitItem {
        download: None,
        view: None,
        replica: ReadFrom::Leader,
        key: PartitionKey { topic, index },
        seen: Offset(0),
        isolation: Isolation::ReadUncommitted,
        bytes_max: 1,
    };
    let items = (0..).take(PARTITIONS).map(item).collect();
    let mut polls = 0;
    {
        let mut wait = pin!(asks::await_records(&shard.messenger, items, 1));
        while shard.waiting() < PARTITIONS {
            let polled = wait.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            assert!(polled.is_pending());
            polls += 1;
        }
    }
    assert!(polls >= 5, "{polls} steps");
    assert_eq!(shard.waiting(), 0);
}

#[test]
fn a_fetch_that_waits_for_many_partitions_lets_others_run() {
    // Proves that looking up many partitions, and waiting for them, yields to other tasks.
    on_a_core(many_partitions);
}

async fn one_ends_early(_: Rc<Shard>) {
    let mut seeds = mesh_seeds(2).into_iter();
    let mut next = || core_with(seeds.next().unwrap(), Vec::new());
    let early = next();
    let late = next();
    let other = late.core();
    let serving = spawn(Rc::clone(&early).serve_mesh());
    // These are more messages than fit between simulated cores, and the late core does not receive
    // any yet.
    for _ in 0..20 {
        let early = Rc::clone(&early);
        spawn(async move { early.messenger.ask(other, AwaitStart).await }).detach();
    }
    let ending = spawn(async move {
        early.all_closed().await;
        early.close().await;
        drop(serving);
    });
    let closed = Rc::clone(&late);
    let closed = spawn(async move { closed.all_closed().await });
    sleep(Duration::from_secs(1)).await;
    spawn(Rc::clone(&late).serve_mesh()).detach();
    let ended = timeout(Duration::from_secs(1), closed).await;
    assert!(
        ended.is_ok(),
        "the late core knows that the other one has closed"
    );
    ending.await;
}

#[test]
fn a_core_ends_when_the_others_know_that_it_has_closed() {
    // Proves that a core with a full queue of messages, which it receives late, does not wait for a
    // core that has ended.
    on_a_core(one_ends_early);
}

/// A partition with one record of leader epoch 3, which only this node has.
pub(super) async fn uncommitted(shard: &Rc<Shard>) -> PartitionKey {
    let log = log(shard);
    lead(shard, log.key(), 3, &[0, 1, 2]);
    log.append(batch(&["a"])).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    log.key()
}
