//! Tests what a leader acknowledges while its followers and its leader epoch change.

use crate::asks;

use super::*;

async fn too_few_replicas(shard: Rc<Shard>) {
    let (id, mut change) = created("strict", &[0]);
    if let Change::TopicCreated { configs, .. } = &mut change {
        configs.insert("min.insync.replicas".to_owned(), "2".to_owned());
    }
    absorb(&shard, change);
    for (acks, refused) in [
        (
            Acks::All { deadline: None },
            Some(ErrorCode::NotEnoughReplicas),
        ),
        (Acks::Leader, None),
    ] {
        let item = AppendItem {
            key: PartitionKey {
                topic: id,
                index: 0,
            },
            records: batch(&["a"]),
            acks,
            awaited: None,
            connection: ConnectionKey::default(),
            origin: AppendOrigin::Client,
            writer: None,
        };
        let outcome = asks::append(&shard.writers, &shard.messenger, vec![item])
            .await
            .committed()
            .await;
        let refusal = outcome[0].as_ref().err();
        assert_eq!(refusal.map(|refusal| refusal.code), refused, "{acks:?}");
    }
}

async fn silent_followers(shard: Rc<Shard>) {
    let (topic, mut change) = created("strict", &[0]);
    if let Change::TopicCreated { configs, .. } = &mut change {
        configs.insert("min.insync.replicas".to_owned(), "2".to_owned());
    }
    absorb(&shard, change);
    let key = PartitionKey { topic, index: 0 };
    lead(&shard, key, 3, &[0, 1, 2]);
    for (in_sync, code) in [
        (&[0, 1][..], ErrorCode::RequestTimedOut),
        (&[0], ErrorCode::NotEnoughReplicasAfterAppend),
    ] {
        let deadline = now() + Duration::from_secs(1);
        let item = AppendItem {
            key,
            records: batch(&["a"]),
            acks: Acks::All {
                deadline: Some(deadline),
            },
            awaited: None,
            connection: ConnectionKey::default(),
            origin: AppendOrigin::Client,
            writer: None,
        };
        let appended = asks::append(&shard.writers, &shard.messenger, vec![item]).await;
        lead(&shard, key, 3, in_sync);
        assert_eq!(
            appended.committed().await[0].as_ref().unwrap_err().code,
            code
        );
        assert!(deadline.elapsed() < Duration::from_millis(10));
    }
}

#[test]
fn a_record_that_followers_do_not_confirm_is_answered_in_time() {
    on_a_core(silent_followers);
}

async fn refused_in_order(shard: Rc<Shard>) {
    let (id, change) = created("strict", &[0]);
    absorb(&shard, change);
    let key = PartitionKey {
        topic: id,
        index: 0,
    };
    let min_replicas = |count: &str| {
        let mut configs = ConfigMap::new();
        configs.insert("min.insync.replicas".to_owned(), count.to_owned());
        absorb(&shard, Change::TopicConfigsSet { id, configs });
    };
    let send = async |sequence| {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(ProducerId(1), ProducerEpoch(0), sequence);
        builder.push(&NewRecord::default());
        let item = AppendItem {
            key,
            records: builder.build().into(),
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
        outcome[0].as_ref().err().map(|refusal| refusal.code)
    };
    assert_eq!(send(0).await, None);
    min_replicas("2");
    for sequence in [1, 2] {
        assert_eq!(send(sequence).await, Some(ErrorCode::NotEnoughReplicas));
    }
    min_replicas("1");
    assert_eq!(send(2).await, Some(ErrorCode::NotLeaderOrFollower));
    for sequence in [1, 2] {
        assert_eq!(send(sequence).await, None);
    }
    // Nothing was refused before this gap.
    assert_eq!(send(5).await, Some(ErrorCode::OutOfOrderSequenceNumber));
    // The first refusal is still remembered when the second comes.
    min_replicas("2");
    assert_eq!(send(3).await, Some(ErrorCode::NotEnoughReplicas));
    min_replicas("1");
    assert_eq!(send(4).await, Some(ErrorCode::NotLeaderOrFollower));
}

#[test]
fn batches_behind_a_refused_one_may_be_sent_again() {
    // Proves that a refusal that passes does not look like lost records to the producer. It would
    // begin a new epoch, and might send other records twice.
    on_a_core(refused_in_order);
}

#[test]
fn too_few_replicas_refuse_records() {
    // Proves that a partition with two replicas, one of them in sync, refuses records that both
    // must have if `min.insync.replicas` is 2, and accepts those that the leader alone must have.
    on_a_core(too_few_replicas);
}

async fn older_positions(shard: Rc<Shard>) {
    let key = uncommitted(&shard).await;
    let outbox = Rc::default();
    let report = |leader_epoch| {
        let follower = FollowingNode {
            node: NodeId(1),
            broker_epoch: 0,
        };
        let tail = LogTail {
            end: Offset(1),
            epoch: Some(LeaderEpoch(3)),
        };
        shard.replicas.leader.compare(
            &outbox,
            follower,
            &Comparison {
                key,
                leader_epoch,
                tail,
                committed: None,
            },
        );
        shard.replicas.leader.note_follower_progress(
            &outbox,
            key,
            leader_epoch,
            Offset(0),
            Offset(1),
        );
        shard
            .partitions
            .get(key)
            .unwrap()
            .partition
            .high_watermark()
    };
    assert_eq!(report(LeaderEpoch(3)), Offset(0), "node 2 lacks the record");
    // Node 2 has led in between, so node 1 may have removed the record.
    lead(&shard, key, 5, &[0, 1]);
    assert_eq!(report(LeaderEpoch(3)), Offset(0));
    assert_eq!(report(LeaderEpoch(5)), Offset(1));
}

#[test]
fn positions_of_an_older_leader_epoch_do_not_count() {
    catches("count-positions-of-an-older-epoch", || {
        on_a_core(older_positions);
    });
}

#[test]
fn a_late_question_on_an_old_connection_makes_the_follower_ask_again() {
    on_a_core(|shard| async move {
        let question = Comparison {
            key: uncommitted(&shard).await,
            leader_epoch: LeaderEpoch(3),
            tail: LogTail {
                end: Offset(0),
                epoch: None,
            },
            committed: None,
        };
        let new = Rc::default();
        let old = Rc::default();
        let node = NodeId(1);
        for (outbox, count) in [(&new, 0), (&new, 0), (&old, 1)] {
            let follower = FollowingNode {
                node,
                broker_epoch: 0,
            };
            let answer = shard.replicas.leader.compare(outbox, follower, &question);
            assert!(answer.is_none());
            assert_eq!(new.take_replaced().count(), count);
        }
    });
}

#[test]
fn a_batch_is_acknowledged_in_a_later_epoch_only_if_no_other_node_led_meanwhile() {
    on_a_core(|shard| async move {
        let topic = create(&shard, "data", &[0, 0]);
        for (index, leader_between, is_acknowledged) in [(0, 0, true), (1, 1, false)] {
            let key = PartitionKey { topic, index };
            lead(&shard, key, 3, &[0, 1]);
            let item = AppendItem {
                key,
                records: batch(&["a"]),
                acks: Acks::All { deadline: None },
                awaited: None,
                connection: ConnectionKey::default(),
                origin: AppendOrigin::Client,
                writer: None,
            };
            let appended = asks::append(&shard.writers, &shard.messenger, vec![item]).await;
            let nodes = [leader_between, 1 - leader_between];
            move_to(&shard, topic, index, &nodes, LeaderEpoch(4));
            move_to(&shard, topic, index, &[0], LeaderEpoch(5));
            assert_eq!(appended.committed().await[0].is_ok(), is_acknowledged);
        }
    });
}

#[test]
fn a_coordinators_batch_that_waits_does_not_get_into_a_later_epoch() {
    on_a_core(|shard| async move {
        let log = log(&shard);
        let full = shard.lanes.get(0).unwrap().line().join();
        let append = log.append(batch(&["a"]));
        lead(&shard, log.key(), 4, &[0]);
        drop(full);
        assert_eq!(append.await, Err(ErrorCode::NotLeaderOrFollower.into()));
    });
}

#[test]
fn a_report_whose_offsets_fit_no_log_is_not_ordered() {
    use crate::replicas::{CommittedLog, ReplicateAck};
    let key = PartitionKey {
        topic: TopicId([1; 16]),
        index: 0,
    };
    let leader_epoch = LeaderEpoch(1);
    let tail = |end| LogTail {
        end: Offset(end),
        epoch: None,
    };
    for (first, end, is_ordered) in [(0, 0, true), (4, 5, true), (5, 5, true), (6, 5, false)] {
        let durable = ReplicateAck::Durable(key, leader_epoch, (Offset(first), Offset(end)));
        let committed = Some(CommittedLog {
            log_start: Offset(0),
            tail: tail(first),
        });
        let compare = ReplicateAck::Compare(Comparison {
            key,
            leader_epoch,
            tail: tail(end),
            committed,
        });
        assert_eq!(
            [durable.is_ordered(), compare.is_ordered()],
            [is_ordered; 2],
            "{first} {end}"
        );
    }
}
