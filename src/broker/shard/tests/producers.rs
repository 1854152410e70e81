//! Tests what a core knows of producers and their transactions.

use streambus_metadata::tables::UncleanElection;
use streambus_proto::records::{set_base_offset, set_partition_leader_epoch};
use streambus_rules::partition::Overlap;
use streambus_rules::partition::producer_ages::RETRY_WINDOW_MS;

use super::*;
use crate::replicas::{Content, Positions, ReplicateRequest};
use crate::{asks, remote};

/// Appends records to a partition until another memtable is flushed.
async fn flush(shard: &Rc<Shard>, key: PartitionKey) {
    let lane = Rc::clone(shard.lanes.get(0).unwrap());
    let flushes = lane.stats().flushes;
    let value = "x".repeat(5_000);
    while lane.stats().flushes == flushes {
        let item = AppendItem {
            key,
            records: batch(&[&value]),
            acks: Acks::All { deadline: None },
            awaited: None,
            connection: ConnectionKey::default(),
            origin: AppendOrigin::Client,
            writer: None,
        };
        let outcome = asks::append(&shard.writers, &shard.messenger, vec![item])
            .await
            .committed()
            .await;
        assert!(outcome[0].is_ok(), "{outcome:?}");
    }
}

/// The first batch of a producer's transaction.
fn transactional(producer_id: ProducerId) -> Buf {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(producer_id, ProducerEpoch(0), 0);
    builder.set_transactional();
    builder.push(&NewRecord::default());
    Buf::from(builder.build())
}

/// Appends a record in a transaction of this producer, and aborts it. Returns its first offset.
async fn abort(shard: &Rc<Shard>, key: PartitionKey, producer_id: ProducerId) -> Offset {
    let leader_epoch = shard.partitions.get(key).unwrap().partition.leader_epoch();
    let item = AppendItem {
        key,
        records: transactional(producer_id),
        acks: Acks::All { deadline: None },
        awaited: None,
        connection: ConnectionKey::default(),
        origin: AppendOrigin::Coordinator(leader_epoch),
        writer: None,
    };
    let outcome = asks::append(&shard.writers, &shard.messenger, vec![item])
        .await
        .committed()
        .await;
    write_abort(shard, key, producer_id).await;
    outcome[0].as_ref().unwrap().base_offset
}

async fn write_abort(shard: &Rc<Shard>, key: PartitionKey, producer_id: ProducerId) {
    let end = TransactionEnd {
        producer_id,
        producer_epoch: ProducerEpoch(0),
        marker: EndTransactionMarker {
            kind: ControlKind::Abort,
            coordinator_epoch: 0,
            decision: None,
        },
        timestamp_ms: 0,
    };
    let place = MarkerPlace {
        key,
        leader_epoch: None,
    };
    let markers = Markers {
        end,
        epoch_is_new: false,
        places: vec![place],
    };
    let ended = remote::write_markers(&shard.messenger, markers).await;
    assert_eq!(ended, [Ok(())]);
}

/// The producers and first offsets of the aborted transactions that a reader of the whole log gets.
async fn aborted(shard: &Rc<Shard>, key: PartitionKey) -> Vec<(i64, i64)> {
    let mut from = 0;
    let mut found = BTreeSet::new();
    loop {
        let item = ReadItem {
            reader: streambus_rules::tiers::ReaderId::default(),
            replica: ReadFrom::Leader,
            key,
            from,
            bytes_max: 20_000,
            whole_first: true,
            isolation: Isolation::ReadCommitted,
            current_leader_epoch: -1,
            view: None,
        };
        let mut read = Vec::new();
        asks::read(&shard.fetcher, &shard.messenger, &[item], 20_000, &mut read).await;
        let read = read.remove(0);
        assert_eq!(read.error, ErrorCode::None);
        if read.records.is_empty() {
            return found.into_iter().collect();
        }
        let aborted = read.aborted.iter();
        let listed: BTreeSet<_> = aborted
            .map(|one| (one.producer_id.0, one.first_offset.0))
            .collect();
        assert_eq!(listed.len(), read.aborted.len(), "one is listed twice");
        found.extend(listed);
        from = read.next_offset;
    }
}

async fn marker_in_line(shard: Rc<Shard>) {
    let log = log(&shard);
    let producer = ProducerId(1);
    let key = log.key();
    // Stands for a batch that waits for the full lane.
    let first = shard.lanes.get(0).unwrap().line().join();
    let appended = log.append(transactional(producer));
    let aborting = Rc::clone(&shard);
    let aborted = spawn(async move { write_abort(&aborting, key, producer).await });
    sleep(Duration::from_secs(1)).await;
    drop(first);
    assert_eq!(appended.await, Ok(Offset(1)));
    aborted.await;
    let led = shard.partitions.led(key).unwrap();
    assert_eq!(led.partition.last_stable_offset(), Offset(2));
}

#[test]
fn a_marker_does_not_overtake_a_batch_that_waits_for_its_lane() {
    on_a_core(marker_in_line);
}

async fn idle_producer(shard: Rc<Shard>) {
    let key = log(&shard).key();
    let configs = [("producer.id.expiration.ms".into(), "5000".into())].into();
    absorb(
        &shard,
        Change::BrokerConfigsSet {
            scope: ConfigScope::Cluster,
            configs,
        },
    );
    abort(&shard, key, ProducerId(1)).await;
    for is_known in [true, false] {
        sleep(Duration::from_secs(3)).await;
        shard.writers.producers.expire(wall_ms()).await;
        let led = shard.partitions.led(key).unwrap();
        assert_eq!(led.partition.producers().knows(ProducerId(1)), is_known);
        assert_eq!(shard.writers.producers.bytes() > 0, is_known);
    }
}

#[test]
fn a_core_forgets_producers_after_the_set_time() {
    on_a_core(idle_producer);
}

async fn partitions_that_leave(shard: Rc<Shard>) {
    abort(&shard, log(&shard).key(), ProducerId(1)).await;
    let kept = shard.writers.producers.bytes();
    for (name, is_deleted) in [("deleted", true), ("moved", false)] {
        let (topic, change) = created(name, &[0]);
        absorb(&shard, change);
        abort(&shard, PartitionKey { topic, index: 0 }, ProducerId(2)).await;
        assert_eq!(shard.writers.producers.bytes(), 2 * kept);
        if is_deleted {
            absorb(&shard, Change::TopicDeleted { id: topic });
        } else {
            move_to(&shard, topic, 0, &[1], LeaderEpoch(4));
        }
        assert_eq!(shard.writers.producers.bytes(), kept, "{name}");
    }
}

#[test]
fn producers_stop_counting_when_their_topic_or_replica_goes() {
    on_a_core(partitions_that_leave);
}

/// Sends one record as an idempotent client does. Returns its offset.
async fn produce(
    shard: &Rc<Shard>,
    key: PartitionKey,
    producer: i64,
    sequence: i32,
) -> Result<i64, ErrorCode> {
    let mut builder = BatchBuilder::new(Codec::None);
    builder.set_producer(ProducerId(producer), ProducerEpoch(0), sequence);
    builder.push(&NewRecord {
        key: Some(b"key"),
        timestamp: wall_ms(),
        ..NewRecord::default()
    });
    let item = AppendItem {
        key,
        records: Buf::from(builder.build()),
        acks: Acks::All { deadline: None },
        awaited: None,
        connection: ConnectionKey::default(),
        origin: AppendOrigin::Client,
        writer: None,
    };
    let appended = asks::append(&shard.writers, &shard.messenger, vec![item]).await;
    let outcome = appended.committed().await.remove(0);
    outcome
        .map(|receipt| receipt.base_offset.0)
        .map_err(|refusal| refusal.code)
}

async fn too_many_producers(shard: Rc<Shard>) {
    let topic = create(&shard, "data", &[0]);
    let key = PartitionKey { topic, index: 0 };
    // Even the lowest bound leaves room for one.
    shard.writers.producers.limit_to(1);
    let no_room = Err(ErrorCode::NotEnoughReplicas);
    assert_eq!(produce(&shard, key, 1, 0).await, Ok(0));
    assert_eq!(produce(&shard, key, 2, 0).await, no_room);
    assert_eq!(produce(&shard, key, 1, 0).await, Ok(0), "it is a retry");
    assert_eq!(produce(&shard, key, 1, 1).await, Ok(1));

    let window = Duration::from_millis(RETRY_WINDOW_MS.unsigned_abs());
    sleep(window.saturating_sub(Duration::from_secs(2))).await;
    assert_eq!(produce(&shard, key, 2, 0).await, no_room);
    sleep(Duration::from_secs(4)).await;
    let overtaking = produce(&shard, key, 2, 1).await;
    assert_eq!(overtaking, Err(ErrorCode::NotLeaderOrFollower));
    assert_eq!(produce(&shard, key, 2, 0).await, Ok(2));
    assert_eq!(produce(&shard, key, 2, 1).await, Ok(3));

    let metrics = REGISTRY.with_borrow(Registry::render);
    let mut lines = metrics.lines();
    let evicted = lines.find(|line| line.starts_with("streambus_producers_evicted_total"));
    assert!(evicted.unwrap().ends_with(" 1"), "{evicted:?}");
}

#[test]
fn a_full_core_refuses_a_new_producer_until_a_known_one_is_idle() {
    on_a_core(too_many_producers);
}

async fn too_many_copied_producers(shard: Rc<Shard>) {
    let (topic, change) = created("followed", &[1]);
    absorb(&shard, change);
    shard.writers.producers.limit_to(1);
    let key = PartitionKey { topic, index: 0 };
    let leader_epoch = LeaderEpoch(3);
    let source = shard.replicas.sources.next_source().await;
    assert!(
        shard.replicas.follower.next_ack(&source, key).is_some(),
        "it compares"
    );
    let batches = (0..3).map(|number| {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(number), ProducerEpoch(0), 0);
        builder.push(&NewRecord {
            timestamp: if number == 1 { 0 } else { wall_ms() },
            ..NewRecord::default()
        });
        let mut batch = builder.build();
        set_base_offset(&mut batch, Offset(number));
        set_partition_leader_epoch(&mut batch, leader_epoch);
        Buf::from(batch)
    });
    let content = Content::Batches {
        from: Offset(0),
        positions: Positions {
            log_start: Offset(0),
            high_watermark: Offset(0),
            all_are_in_sync: false,
            held_by_all: None,
        },
        batches: batches.collect(),
    };
    let request = ReplicateRequest {
        key,
        leader_epoch,
        content,
    };
    shard
        .replicas
        .follower
        .follow(&source, request)
        .await
        .unwrap();
    let replica = shard.partitions.get(key).unwrap();
    let known = [0, 1, 2].map(|id| replica.partition.producers().knows(ProducerId(id)));
    assert_eq!(known, [true, false, true]);
}

#[test]
fn a_crowded_follower_evicts_the_producers_of_old_batches() {
    on_a_core(too_many_copied_producers);
}

/// Starts a core that leads one partition, in a lane that flushes often.
async fn core_with_small_memtables() -> (Rc<Shard>, PartitionKey) {
    let mut view = view();
    let (topic, created) = created("data", &[0]);
    view.absorb(&Delta {
        after: view.index(),
        index: view.index().next(),
        changes: vec![created],
    });
    let config = LaneConfig {
        memtable_bytes: 64 << 10,
        ..LaneConfig::default()
    };
    let opened = Lane::open(Path::new("/data/other"), config).await;
    let (lane, recovery) = opened.unwrap();
    let lane = OpenedLane {
        number: 0,
        lane,
        partitions: recovery.partitions,
    };
    let shard = core_knowing(view, mesh_seeds(1).remove(0), vec![lane]);
    (shard, PartitionKey { topic, index: 0 })
}

async fn restarts(_: Rc<Shard>) {
    let mut expected = Vec::new();
    for start in 0..4 {
        let (shard, key) = core_with_small_memtables().await;
        assert_eq!(aborted(&shard, key).await, expected, "start {start}");
        for nth in 0..2 {
            let id = ProducerId(start * 2 + nth);
            expected.push((id.0, abort(&shard, key, id).await.0));
            assert_eq!(aborted(&shard, key).await, expected, "in memory");
            // The last one is only in the WAL when the lane is opened again.
            if nth == 0 {
                flush(&shard, key).await;
                flush(&shard, key).await;
                assert_eq!(aborted(&shard, key).await, expected, "in a table");
            }
        }
        shard.close().await;
    }
}

#[test]
fn readers_hear_of_aborted_transactions_after_any_restart() {
    // Proves that each aborted transaction is returned once, whether it is in the leader's memory,
    // in a table, or in the unflushed WAL.
    on_a_core(restarts);
}

/// The cut takes the table's snapshot of the producers away, so the table's batches are replayed.
async fn cut_within_a_table(_: Rc<Shard>) {
    let (shard, key) = core_with_small_memtables().await;
    let first = abort(&shard, key, ProducerId(1)).await;
    flush(&shard, key).await;
    let leader_epoch = LeaderEpoch(4);
    // Only an unclean election may cut committed records.
    let election = UncleanElection { leader_epoch };
    absorb(&shard, Change::put((key.topic, key.index), election));
    move_to(&shard, key.topic, 0, &[1, 0], leader_epoch);
    let source = shard.replicas.sources.next_source().await;
    assert!(
        shard.replicas.follower.next_ack(&source, key).is_some(),
        "it compares"
    );
    // The record, its marker and one more record stay.
    let epoch = LeaderEpoch(3);
    let end = Offset(3);
    let request = ReplicateRequest {
        key,
        leader_epoch,
        content: Content::Differs(Overlap::Until { epoch, end }),
    };
    shard
        .replicas
        .follower
        .follow(&source, request)
        .await
        .unwrap();
    sleep(Duration::from_secs(1)).await;
    assert_eq!(shard.partitions.get(key).unwrap().partition.log_end(), end);
    move_to(&shard, key.topic, 0, &[0, 1], LeaderEpoch(5));
    assert_eq!(aborted(&shard, key).await, [(1, first.0)]);
}

#[test]
fn a_replica_that_was_cut_lists_an_aborted_transaction_once() {
    on_a_core(cut_within_a_table);
}

#[test]
#[should_panic(expected = "one is listed twice")]
fn a_cut_that_repeats_an_aborted_transaction_is_found() {
    streambus_planted::plant(Some("cut-repeats-aborted"));
    on_a_core(cut_within_a_table);
}
