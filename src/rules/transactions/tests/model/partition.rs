//! A partition with its leader: a log, what of it is committed, and the lines of producers that
//! wait for the coordinator.

use std::collections::BTreeMap;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerId};
use streambus_proto::records::ControlKind;

use super::super::super::{
    MarkerResult, Refusal, TransactionAnswer, TransactionRequest, TransactionVersion,
};
use super::client::Reply;
use super::{Asker, Dice, Message, ModelBatch, topic_partition};
use crate::partition::producers::{Producers, TransactionEnd};
use crate::partition::{
    Admission, BatchFacts, Isolation, MarkerAdmission, MarkerRefusal, Partition, Verification,
    VerificationGuard,
};

/// How long a leader waits for the coordinator.
const ANSWER_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Clone)]
enum Entry {
    Batch(ModelBatch),
    Marker(TransactionEnd),
}

/// A batch that waits, and the receiver of its result.
#[derive(Debug)]
struct WaitingBatch {
    client: usize,
    call: u64,
    batch: ModelBatch,
}

/// Batches of one producer, the first of which the coordinator is asked about.
#[derive(Debug)]
struct Line {
    id: usize,
    question: u64,
    asked: VerificationGuard,
    until: Duration,
    batches: Vec<WaitingBatch>,
}

pub(super) struct Leader {
    index: usize,
    partition: Partition,
    /// Each batch and marker with its offset.
    log: Vec<(i64, Entry)>,
    lines: BTreeMap<ProducerId, Line>,
    last_question: u64,
    /// What is said once everything before an offset is committed.
    held: Vec<(Offset, Message)>,
}

fn facts(batch: &ModelBatch) -> BatchFacts {
    BatchFacts {
        size_bytes: 100,
        record_count: batch.producer.record_count,
        producer: Some(batch.producer),
    }
}

impl Leader {
    pub(super) fn new(index: usize) -> Leader {
        Leader {
            index,
            partition: Partition::new(LeaderEpoch(0), Offset(0), Offset(0), Producers::default()),
            log: Vec::new(),
            lines: BTreeMap::new(),
            last_question: 0,
            held: Vec::new(),
        }
    }

    pub(super) fn epoch(&self) -> i32 {
        self.partition.leader_epoch().0
    }

    pub(super) fn produce(
        &mut self,
        client: usize,
        call: u64,
        id: usize,
        batch: ModelBatch,
        now: Duration,
        network: &mut Vec<Message>,
    ) {
        let waiting = WaitingBatch {
            client,
            call,
            batch,
        };
        // No batch overtakes an earlier one of its producer.
        if let Some(line) = self.lines.get_mut(&batch.producer.producer_id) {
            line.batches.push(waiting);
            return;
        }
        let admission = self.partition.admit(&facts(&batch), 1_000);
        if let Some(asked) = self.settle(&waiting, admission, network) {
            self.ask(id, asked, vec![waiting], now, network);
        }
    }

    /// Has the coordinator asked about the first of these batches.
    fn ask(
        &mut self,
        id: usize,
        asked: VerificationGuard,
        batches: Vec<WaitingBatch>,
        now: Duration,
        network: &mut Vec<Message>,
    ) {
        let first = &batches[0].batch;
        let producer = super::client::incarnation(&first.producer);
        let partitions = vec![topic_partition(self.index)];
        let request = match first.version {
            TransactionVersion::V1 => TransactionRequest::Verify {
                producer,
                partitions,
            },
            version @ TransactionVersion::V2 => TransactionRequest::AddPartitions {
                producer,
                partitions,
                version,
            },
        };
        self.last_question += 1;
        network.push(Message::Ask {
            asker: Asker::Leader {
                partition: self.index,
                producer: producer.id,
                question: self.last_question,
            },
            id,
            request,
        });
        let line = Line {
            id,
            question: self.last_question,
            asked,
            until: now + ANSWER_MAX,
            batches,
        };
        self.lines.insert(producer.id, line);
    }

    /// Does what the rules say of a batch. Returns what is to be verified first.
    fn settle(
        &mut self,
        waiting: &WaitingBatch,
        admission: Admission,
        network: &mut Vec<Message>,
    ) -> Option<VerificationGuard> {
        let reply = match admission {
            Admission::VerifyFirst(asked) => return Some(asked),
            Admission::Append { base_offset } => {
                let batch = waiting.batch;
                self.partition.appended(&facts(&batch), base_offset, 0);
                self.log.push((base_offset.0, Entry::Batch(batch)));
                self.hold(self.partition.log_end(), waiting);
                return None;
            }
            Admission::Duplicate { end_offset, .. } => {
                self.hold(end_offset, waiting);
                return None;
            }
            Admission::OutOfOrderSequence { .. }
            | Admission::DuplicateOfEnded { .. }
            | Admission::ReusedSequence => Reply::Retry,
            Admission::FencedProducer => Reply::Refused(Refusal::Fenced),
            other => panic!("{other:?} for {waiting:?} in {}", self.index),
        };
        answer(waiting, reply, network);
        None
    }

    fn hold(&mut self, end: Offset, waiting: &WaitingBatch) {
        let said = Message::Produced {
            client: waiting.client,
            call: waiting.call,
            reply: Reply::Written,
        };
        self.held.push((end, said));
    }

    /// The coordinator has answered.
    pub(super) fn verified(
        &mut self,
        producer: ProducerId,
        question: u64,
        answered: TransactionAnswer,
        now: Duration,
        network: &mut Vec<Message>,
    ) {
        let is_current = |line: &Line| line.question == question;
        if !self.lines.get(&producer).is_some_and(is_current) {
            return;
        }
        let line = self.lines.remove(&producer).unwrap();
        let refusal = match answered {
            TransactionAnswer::Added => None,
            TransactionAnswer::Verified(parts) if parts == [true] => None,
            TransactionAnswer::Verified(_) => Some(Refusal::NotInTransaction),
            TransactionAnswer::Refused(refusal) => Some(refusal),
            TransactionAnswer::Producer(_) => panic!("that was not the question"),
        };
        if let Some(refusal) = refusal {
            self.refuse(&line, refusal, network);
            return;
        }
        let mut verified = Some(Verification {
            asked: line.asked,
            epoch_is_new: line.batches[0].batch.version == TransactionVersion::V2,
        });
        let mut batches = line.batches.into_iter();
        while let Some(waiting) = batches.next() {
            let facts = facts(&waiting.batch);
            let admission = match verified.take() {
                Some(verified) => self.partition.admit_verified(&facts, 1_000, verified),
                None => self.partition.admit(&facts, 1_000),
            };
            if let Some(asked) = self.settle(&waiting, admission, network) {
                let rest = std::iter::once(waiting).chain(batches).collect();
                self.ask(line.id, asked, rest, now, network);
                return;
            }
        }
    }

    fn refuse(&mut self, line: &Line, refusal: Refusal, network: &mut Vec<Message>) {
        let may_help = matches!(refusal, Refusal::StillCompleting | Refusal::NoProducerId);
        for waiting in &line.batches {
            if may_help {
                self.partition.refused(&facts(&waiting.batch), 0);
                answer(waiting, Reply::Retry, network);
            } else {
                answer(waiting, Reply::Refused(refusal), network);
            }
        }
    }

    /// Waits no longer for the coordinator where it has taken too long.
    pub(super) fn give_up(&mut self, now: Duration, network: &mut Vec<Message>) {
        let late: Vec<ProducerId> = self
            .lines
            .iter()
            .filter(|(_, line)| line.until <= now)
            .map(|(id, _)| *id)
            .collect();
        for id in late {
            let line = self.lines.remove(&id).unwrap();
            self.refuse(&line, Refusal::StillCompleting, network);
        }
    }

    /// A marker has arrived.
    pub(super) fn end(
        &mut self,
        id: usize,
        leader_epoch: i32,
        end: &TransactionEnd,
        epoch_is_new: bool,
        network: &mut Vec<Message>,
    ) {
        let leader_epoch = Some(LeaderEpoch(leader_epoch));
        let written = |result| Message::MarkerWritten {
            id,
            end: *end,
            partition: self.index,
            result,
        };
        match self.partition.admit_marker(end, leader_epoch, epoch_is_new) {
            MarkerAdmission::Append { offset } => {
                self.held.push((offset.next(), written(MarkerResult::Done)));
                self.partition.marker_appended(end, offset, 0);
                self.log.push((offset.0, Entry::Marker(*end)));
            }
            MarkerAdmission::Done { end } => self.held.push((end, written(MarkerResult::Done))),
            MarkerAdmission::Refuse(MarkerRefusal::FencedProducer { current }) => {
                panic!("a marker is late, and not known: {end:?} at {current}")
            }
            MarkerAdmission::Refuse(_) => network.push(written(MarkerResult::Failed)),
        }
    }

    /// Commits the whole log, and says what waited for that.
    pub(super) fn commit(&mut self, network: &mut Vec<Message>) {
        let end = self.partition.log_end();
        self.partition.durable(end);
        self.partition.advance_high_watermark(end);
        network.extend(self.held.drain(..).map(|(_, message)| message));
    }

    /// Another node leads. It has what is committed, and perhaps more.
    pub(super) fn crash(&mut self, dice: &mut Dice) {
        let committed = self.partition.high_watermark().0;
        let safe = self.log.partition_point(|(offset, _)| *offset < committed);
        let more = u64::try_from(self.log.len() - safe).unwrap();
        self.log
            .truncate(safe + usize::try_from(dice.draw() % (more + 1)).unwrap());
        let mut producers = Producers::default();
        let mut log_end = Offset(0);
        for (offset, entry) in &self.log {
            let offset = Offset(*offset);
            match entry {
                Entry::Batch(batch) => {
                    producers.record(&batch.producer, offset, 0);
                    log_end = Offset(offset.0 + i64::from(batch.producer.record_count));
                }
                Entry::Marker(end) => {
                    producers.record_end(end, offset, 0);
                    log_end = offset.next();
                }
            }
        }
        let epoch = LeaderEpoch(self.epoch() + 1);
        self.partition = Partition::new(epoch, Offset(0), log_end, producers);
        self.lines.clear();
        self.held.clear();
    }

    /// Reads like a `read_committed` consumer, and records the transactions whose records it sees.
    pub(super) fn read_committed(&self, seen: &mut Vec<usize>) {
        let from = Offset(0);
        let until = self
            .partition
            .readable_until(from, Isolation::ReadCommitted);
        let until = until.unwrap();
        let mut aborted: Vec<_> = self.partition.aborted_since_snapshot(from, until).collect();
        aborted.sort_by_key(|one| one.first_offset);
        let mut aborted = aborted.into_iter().peekable();
        let mut skipped: Vec<ProducerId> = Vec::new();
        for (offset, entry) in self.log.iter().filter(|(offset, _)| *offset < until.0) {
            while let Some(one) = aborted.next_if(|one| one.first_offset.0 <= *offset) {
                skipped.push(one.producer_id);
            }
            match entry {
                Entry::Marker(end) => skipped.retain(|id| *id != end.producer_id),
                Entry::Batch(batch) if skipped.contains(&batch.producer.producer_id) => {}
                Entry::Batch(batch) => seen.push(batch.transaction),
            }
        }
        seen.sort_unstable();
        seen.dedup();
    }

    pub(super) fn assert_all_stable(&self) {
        let ends = (
            self.partition.last_stable_offset(),
            self.partition.log_end(),
        );
        assert_eq!(
            ends.0, ends.1,
            "a transaction is left open in {}",
            self.index
        );
    }

    /// Each transaction that has a batch here, and whether it was committed. A marker ends one
    /// transaction.
    pub(super) fn ends(&self) -> Vec<(usize, bool)> {
        let mut open: BTreeMap<ProducerId, usize> = BTreeMap::new();
        let mut ends = Vec::new();
        for (_, entry) in &self.log {
            match entry {
                Entry::Batch(batch) => {
                    let id = batch.producer.producer_id;
                    let known = *open.entry(id).or_insert(batch.transaction);
                    assert_eq!(known, batch.transaction, "two transactions end as one");
                }
                Entry::Marker(end) => {
                    let committed = end.marker.kind == ControlKind::Commit;
                    ends.extend(open.remove(&end.producer_id).map(|one| (one, committed)));
                }
            }
        }
        assert!(open.is_empty(), "left open: {open:?}");
        ends
    }

    pub(super) fn has(&self, transaction: usize, sequence: i32) -> bool {
        self.log.iter().any(|(_, entry)| {
            matches!(entry, Entry::Batch(batch)
                if batch.transaction == transaction && batch.producer.base_sequence == Some(sequence))
        })
    }
}

fn answer(waiting: &WaitingBatch, reply: Reply, network: &mut Vec<Message>) {
    network.push(Message::Produced {
        client: waiting.client,
        call: waiting.call,
        reply,
    });
}
