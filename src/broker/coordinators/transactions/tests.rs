//! Tests the transaction coordinator of one core, with the partitions that it writes markers to, in
//! a simulation.

use std::sync::Arc;

use streambus_broker_control::Leaseholder;
use streambus_broker_shard::asks;
use streambus_broker_shard::asks::{
    Acks, AppendItem, AppendOrigin, AppendOutcome, AwaitItem, ConnectionKey, ReadFrom, ReadItem,
    ReadOutcome, TransactionalWriter,
};
use streambus_broker_shard::testing::{absorb, create, lead, on_a_core};
use streambus_metadata::{ConfigScope, Member, NodeId};
use streambus_proto::ids::ProducerEpoch;
use streambus_proto::messages::TxnOffsetCommitRequest;
use streambus_proto::messages::txn_offset_commit_request::{
    TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use streambus_proto::records::{BatchBuilder, Codec, NewRecord};
use streambus_rules::groups::Answer;
use streambus_rules::lease::Lease;
use streambus_rules::partition::Isolation;
use streambus_rules::transactions::{ProducerIdAndEpoch, TransactionVersion};
use streambus_shards::{sleep, timeout};

use super::*;
use crate::groups::{Client, GroupCoordinator};
use crate::requests::GroupRequest;
use crate::topics::OFFSETS_TOPIC;

const ID: &str = "payments";
const RETRY_AFTER: Duration = Duration::from_millis(10);
/// The versions of `Produce` with transactions v1 and v2.
const PRODUCE_V1: i16 = 11;
const PRODUCE_V2: i16 = 12;

/// A producer, and the core that it writes to.
struct Rig {
    shard: Rc<Shard>,
    coordinator: Rc<TransactionCoordinator>,
    producer: ProducerIdAndEpoch,
    sequences: FxHashMap<PartitionKey, i32>,
}

impl Rig {
    async fn new(shard: Rc<Shard>) -> Rig {
        create(&shard, TRANSACTIONS_TOPIC, &[0, 0, 0]);
        let coordinator = coordinator(&shard);
        let mut rig = Rig {
            shard,
            coordinator,
            producer: ProducerIdAndEpoch {
                id: ProducerId(-1),
                epoch: ProducerEpoch(-1),
            },
            sequences: FxHashMap::default(),
        };
        let request = TransactionRequest::InitProducerId {
            timeout_ms: 60_000,
            producer: None,
        };
        rig.ask(request).await;
        rig
    }

    /// Sends a request to the coordinator. Tries again while the coordinator reads its log.
    async fn ask(&mut self, request: TransactionRequest) -> TransactionAnswer {
        loop {
            match asks::transact(
                &self.shard.coordinators.transactions,
                &self.shard.messenger,
                ID,
                request.clone(),
            )
            .await
            {
                Err(ErrorCode::CoordinatorLoadInProgress) => sleep(RETRY_AFTER).await,
                Ok(answer) => {
                    if let TransactionAnswer::Producer(producer) = answer {
                        if producer != self.producer {
                            self.sequences.clear();
                        }
                        self.producer = producer;
                    }
                    return answer;
                }
                Err(code) => panic!("{code:?}"),
            }
        }
    }

    async fn end(&mut self, commits: bool, version: TransactionVersion) {
        let request = TransactionRequest::End {
            producer: self.producer,
            commits,
            version,
        };
        let answer = self.ask(request).await;
        assert!(
            matches!(answer, TransactionAnswer::Producer(_)),
            "{answer:?}"
        );
    }

    /// Creates the next batch of the producer.
    fn batch(&mut self, key: PartitionKey, produce_version: i16) -> AppendItem {
        let sequence = self.sequences.entry(key).or_default();
        let mut builder = BatchBuilder::new(Codec::None);
        builder.set_producer(self.producer.id, self.producer.epoch, *sequence);
        builder.set_transactional();
        builder.push(&NewRecord {
            value: Some(b"10 euros"),
            ..NewRecord::default()
        });
        *sequence += 1;
        AppendItem {
            key,
            records: builder.build().into(),
            acks: Acks::All { deadline: None },
            awaited: None,
            connection: ConnectionKey::default(),
            origin: AppendOrigin::Client,
            writer: Some(Arc::new(TransactionalWriter {
                transactional_id: ID.into(),
                produce_version,
            })),
        }
    }

    /// The request that commits an offset of `data`-0 in the transaction.
    fn offset_commit(&self, offset: i64) -> TxnOffsetCommitRequest<'static> {
        let partition = TxnOffsetCommitRequestPartition {
            committed_offset: offset,
            ..TxnOffsetCommitRequestPartition::default()
        };
        TxnOffsetCommitRequest {
            transactional_id: ID.into(),
            group_id: "g".into(),
            producer_id: self.producer.id.0,
            producer_epoch: self.producer.epoch.0,
            generation_id: -1,
            topics: vec![TxnOffsetCommitRequestTopic {
                name: "data".into(),
                partitions: vec![partition].into(),
                ..TxnOffsetCommitRequestTopic::default()
            }]
            .into(),
            ..TxnOffsetCommitRequest::default()
        }
    }

    /// Adds the first partition of a topic to the transaction.
    async fn add(&mut self, topic: &str, version: TransactionVersion) {
        let partition = TopicPartition {
            topic: topic.into(),
            index: 0,
        };
        let add = TransactionRequest::AddPartitions {
            producer: self.producer,
            partitions: vec![partition],
            version,
        };
        assert_eq!(self.ask(add).await, TransactionAnswer::Added);
    }

    /// Sends batches. Tries again while the coordinator reads its log, so some of them may be
    /// duplicates.
    async fn append(&self, items: Vec<AppendItem>) -> Vec<AppendOutcome> {
        loop {
            let appended = asks::append(&self.shard.writers, &self.shard.messenger, items.clone())
                .await
                .committed()
                .await;
            let is_late = |outcome: &AppendOutcome| {
                let refusal = outcome.as_ref().err();
                refusal.is_some_and(|refusal| refusal.code.is_retriable())
            };
            if !appended.iter().any(is_late) {
                return appended;
            }
            sleep(RETRY_AFTER).await;
        }
    }

    async fn read(&self, key: PartitionKey, isolation: Isolation) -> ReadOutcome {
        let item = ReadItem {
            reader: streambus_rules::tiers::ReaderId::default(),
            replica: ReadFrom::Leader,
            key,
            from: 0,
            bytes_max: 1 << 20,
            whole_first: true,
            isolation,
            current_leader_epoch: -1,
            view: None,
        };
        let shard = &self.shard;
        let mut found = Vec::new();
        asks::read(
            &shard.fetcher,
            &shard.messenger,
            &[item],
            1 << 20,
            &mut found,
        )
        .await;
        found.remove(0)
    }

    /// Waits until readers of committed records see everything, and returns what they skip.
    async fn settled(&self, key: PartitionKey) -> Vec<i64> {
        loop {
            let read = self.read(key, Isolation::ReadCommitted).await;
            if read.last_stable_offset == read.high_watermark {
                return read.aborted.iter().map(|one| one.first_offset.0).collect();
            }
            sleep(RETRY_AFTER).await;
        }
    }
}

fn coordinator(shard: &Rc<Shard>) -> Rc<TransactionCoordinator> {
    // There is no controller to get a block from.
    TransactionCoordinator::start(shard, Rc::new(ProducerIds::block(1, 100)))
}

async fn outcomes(shard: Rc<Shard>) {
    let topic = create(&shard, "data", &[0, 0]);
    let keys = [0, 1].map(|index| PartitionKey { topic, index });
    let mut rig = Rig::new(shard).await;
    for commits in [true, false] {
        // Two batches are sent at the same time. The second one must follow the first.
        let batches = [keys[0], keys[0], keys[1]].map(|key| rig.batch(key, PRODUCE_V2));
        let appended = rig.append(batches.to_vec()).await;
        assert!(appended.iter().all(Result::is_ok), "{appended:?}");
        let open = rig.read(keys[0], Isolation::ReadCommitted).await;
        assert!(open.last_stable_offset < open.high_watermark);
        rig.end(commits, TransactionVersion::V2).await;
        // The coordinator ends before it knows that any marker was written.
        drop(rig.coordinator);
        rig.coordinator = coordinator(&rig.shard);
        let skipped = rig.settled(keys[0]).await;
        assert_eq!(skipped, if commits { vec![] } else { vec![3] });
        assert_eq!(rig.settled(keys[1]).await.len(), usize::from(!commits));
    }
    let all = rig.read(keys[0], Isolation::ReadUncommitted).await;
    assert_eq!((all.high_watermark, all.aborted.len()), (6, 0));
}

#[test]
fn a_transaction_ends_in_all_partitions_alike() {
    // Proves a transaction from its first batch to its markers, also if the coordinator ends right
    // after the decision. Also what readers see before and after, and that each transaction has one
    // marker in a partition.
    on_a_core(outcomes);
}

async fn verification(shard: Rc<Shard>) {
    let topic = create(&shard, "data", &[0]);
    let key = PartitionKey { topic, index: 0 };
    let mut rig = Rig::new(shard).await;
    let batch = rig.batch(key, PRODUCE_V1);
    let refused = rig.append(vec![batch.clone()]).await.remove(0).unwrap_err();
    assert_eq!(refused.code, ErrorCode::TransactionAbortable);
    rig.add("data", TransactionVersion::V1).await;
    assert!(rig.append(vec![batch.clone()]).await.remove(0).is_ok());
    rig.end(true, TransactionVersion::V1).await;
    rig.settled(key).await;
    // A copy of the batch that arrives late.
    let late = rig.append(vec![batch]).await.remove(0).unwrap();
    assert_eq!(late.record_count, 0, "a duplicate");
    let next = rig.batch(key, PRODUCE_V1);
    let refused = rig.append(vec![next]).await.remove(0).unwrap_err();
    assert_eq!(refused.code, ErrorCode::TransactionAbortable);
}

#[test]
fn a_partition_takes_no_batch_that_its_coordinator_does_not_know() {
    // Proves KIP-890 part 1: with v1 the client has to add the partition for each transaction.
    on_a_core(verification);
}

const CLIENT: Client<'_> = Client {
    version: 5,
    id: "test",
    host: "/127.0.0.1",
    software: "",
};

async fn offsets(shard: Rc<Shard>) {
    create(&shard, "data", &[0]);
    create(&shard, OFFSETS_TOPIC, &[0]);
    let groups = GroupCoordinator::start(&shard);
    let mut rig = Rig::new(Rc::clone(&shard)).await;
    for (offset, commits, seen) in [(7, true, 7), (9, false, 7)] {
        let request = rig.offset_commit(offset);
        let answer = loop {
            let request = GroupRequest::TxnOffsetCommit(&request);
            match groups.call("g", &CLIENT, request).await {
                Err(ErrorCode::CoordinatorLoadInProgress) => sleep(RETRY_AFTER).await,
                answer => break answer.unwrap(),
            }
        };
        let Answer::TxnOffsetCommit(answer) = answer else {
            panic!("{answer:?}");
        };
        let topic = answer.topics.iter().next().unwrap();
        assert_eq!(topic.partitions.iter().next().unwrap().error_code, 0);
        rig.end(commits, TransactionVersion::V2).await;
        let key = groups.partition_of("g").unwrap();
        rig.settled(key).await;
        assert_eq!(committed_offset(&groups).await, seen);
    }
}

/// The committed offset of `data`-0.
async fn committed_offset(groups: &GroupCoordinator) -> i64 {
    crate::tests::committed(groups, "g").await
}

#[test]
fn offsets_are_committed_with_their_transaction() {
    // Proves that the marker of a commit makes the offsets visible, and that the marker of an abort
    // drops them.
    on_a_core(offsets);
}

/// Longer than any wait that should end.
const LONG: Duration = Duration::from_mins(1);

/// Creates a topic with one partition.
fn partition(shard: &Rc<Shard>, name: &str) -> PartitionKey {
    let topic = create(shard, name, &[0]);
    PartitionKey { topic, index: 0 }
}

#[test]
fn a_partition_that_the_coordinator_does_not_know_yet_gets_its_marker() {
    on_a_core(|shard| async move {
        let voters = vec![Member {
            raft_id: 1,
            node: NodeId(1),
            address: String::new(),
        }];
        absorb(&shard, Change::VotersSet { voters });
        let mut rig = Rig::new(Rc::clone(&shard)).await;
        rig.add("data", TransactionVersion::V2).await;
        rig.end(true, TransactionVersion::V2).await;
        sleep(Duration::from_secs(1)).await;
        let key = partition(&shard, "data");
        sleep(LONG).await;
        let read = rig.read(key, Isolation::ReadCommitted).await;
        assert_eq!(read.high_watermark, 1);
    });
}

#[test]
fn waits_for_partitions_that_commit_nothing_end() {
    // Proves it for a marker, and for a batch whose coordinator has such a partition.
    on_a_core(|shard| async move {
        let key = partition(&shard, "data");
        let mut rig = Rig::new(Rc::clone(&shard)).await;
        rig.add("data", TransactionVersion::V2).await;
        lead(&shard, key, 3, &[0, 1]);
        rig.end(false, TransactionVersion::V2).await;
        sleep(5 * LONG).await;
        assert!(shard.waiting() <= 1, "{} markers wait", shard.waiting());
        lead(&shard, key, 3, &[0]);
        sleep(LONG).await;
        lead(
            &shard,
            rig.coordinator.partition_of(ID).unwrap(),
            3,
            &[0, 1],
        );
        let appending = asks::append(
            &shard.writers,
            &shard.messenger,
            vec![rig.batch(key, PRODUCE_V2)],
        );
        let outcome = timeout(LONG, appending).await.unwrap().committed().await;
        let refusal = outcome[0].as_ref().unwrap_err();
        assert_eq!(refusal.code, ErrorCode::ConcurrentTransactions);
    });
}

#[test]
fn offsets_are_refused_behind_a_marker_that_waits_for_its_lane() {
    on_a_core(|shard| async move {
        partition(&shard, "data");
        partition(&shard, OFFSETS_TOPIC);
        let groups = GroupCoordinator::start(&shard);
        let mut rig = Rig::new(Rc::clone(&shard)).await;
        rig.add(OFFSETS_TOPIC, TransactionVersion::V1).await;
        let client = Client {
            version: 3,
            ..CLIENT
        };
        let request = rig.offset_commit(7);
        let commit = || groups.call("g", &client, GroupRequest::TxnOffsetCommit(&request));
        commit().await.unwrap();
        // The lane fills up after the decision, and before the marker.
        let ending = TransactionRequest::End {
            producer: rig.producer,
            commits: false,
            version: TransactionVersion::V1,
        };
        let mut ending = std::pin::pin!(rig.ask(ending));
        assert!(timeout(Duration::ZERO, &mut ending).await.is_err());
        let full = shard.lanes().next().unwrap().1.line().join();
        ending.await;
        sleep(Duration::from_secs(1)).await;
        let late = timeout(LONG, commit()).await;
        assert_eq!(late, Ok(Err(ErrorCode::CoordinatorLoadInProgress)));
        drop(full);
        sleep(Duration::from_secs(1)).await;
        assert_eq!(committed_offset(&groups).await, -1);
    });
}

#[test]
fn a_node_without_its_lease_sends_transactional_offsets_away() {
    on_a_core(|shard| async move {
        partition(&shard, "data");
        let offsets = partition(&shard, OFFSETS_TOPIC);
        let groups = GroupCoordinator::start(&shard);
        let rig = Rig::new(Rc::clone(&shard)).await;
        // Other nodes can take over only partitions that have replicas.
        for key in [offsets, rig.coordinator.partition_of(ID).unwrap()] {
            lead(&shard, key, 3, &[0, 1]);
        }
        let expired = Lease::until(Duration::ZERO);
        shard.messenger.renew(expired, None).await;
        sleep(LONG).await;
        let request = rig.offset_commit(7);
        for version in [3, 5] {
            let client = Client { version, ..CLIENT };
            let commit = groups.call("g", &client, GroupRequest::TxnOffsetCommit(&request));
            assert_eq!(commit.await, Err(ErrorCode::NotCoordinator), "{version}");
        }
    });
}

#[test]
fn settings_that_change_while_the_log_is_read_count() {
    on_a_core(|shard| async move {
        let mut rig = Rig::new(Rc::clone(&shard)).await;
        let key = rig.coordinator.partition_of(ID).unwrap();
        lead(&shard, key, 3, &[0, 1]);
        let init = TransactionRequest::InitProducerId {
            timeout_ms: 60_000,
            producer: None,
        };
        assert!(timeout(LONG, rig.ask(init.clone())).await.is_err());
        // The new coordinator waits until the last record is committed.
        lead(&shard, key, 4, &[0, 1]);
        sleep(LONG).await;
        let configs = [("transaction.max.timeout.ms".into(), "1000".into())].into();
        let scope = ConfigScope::Cluster;
        absorb(&shard, Change::BrokerConfigsSet { scope, configs });
        lead(&shard, key, 4, &[0]);
        let refused = TransactionAnswer::Refused(Refusal::InvalidTimeout);
        assert_eq!(rig.ask(init).await, refused);
    });
}

#[test]
fn a_marker_wakes_a_reader_of_committed_records() {
    on_a_core(|shard| async move {
        let key = partition(&shard, "data");
        let mut rig = Rig::new(Rc::clone(&shard)).await;
        let item = AwaitItem {
            download: None,
            view: None,
            replica: ReadFrom::Leader,
            key,
            seen: Offset(0),
            isolation: Isolation::ReadCommitted,
            bytes_max: 1 << 20,
        };
        let mut waiting = std::pin::pin!(asks::await_records(&shard.messenger, vec![item], 1));
        let batch = rig.batch(key, PRODUCE_V2);
        assert!(rig.append(vec![batch]).await[0].is_ok());
        assert!(timeout(Duration::from_secs(1), &mut waiting).await.is_err());
        rig.end(true, TransactionVersion::V2).await;
        assert!(timeout(Duration::from_secs(1), waiting).await.is_ok());
    });
}
