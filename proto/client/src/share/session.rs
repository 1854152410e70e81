//! A member's session with one leader: its epoch, its partitions, and what it must acknowledge.

use std::collections::{BTreeMap, BTreeSet};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::messages::{
    ShareAcknowledgeRequest, ShareFetchRequest, share_acknowledge_request as acknowledge,
    share_fetch_request as fetch,
};
use streambus_proto::records::{Batches, DecompressLimits, Record, RecordsError};

use super::{Acknowledgement, ShareConfig};
use crate::consumer::ConsumeError;
use crate::error::Refusal;

/// Acknowledges an offset that has no record, as after compaction.
const GAP: i8 = 0;
/// Bounds the memory of a caller that never acknowledges. Leaders lend far fewer at a time.
const HELD_MAX: usize = 1 << 20;

/// A partition as the share APIs name it.
pub(crate) type PartitionKey = (TopicId, i32);
/// The first and the last offset, and what they have in common.
pub(crate) type OffsetRun<T> = (i64, i64, T);
type Runs = BTreeMap<PartitionKey, Vec<OffsetRun<i8>>>;

/// What became of the acknowledgements of all sessions.
#[derive(Debug, Default)]
pub(crate) struct Receipts {
    pub(crate) accepted: u64,
    /// The first failure that the caller has not seen.
    pub(crate) failure: Option<(PartitionKey, Refusal)>,
}

/// One request is in flight at a time. After an error of a whole request, begin a new session.
#[derive(Debug, Default)]
pub(crate) struct ShareSession {
    epoch: i32,
    /// The partitions that the leader fetches from.
    partitions: BTreeSet<PartitionKey>,
    /// A leader may drop a partition after an error, so the next fetch names all.
    names_all: bool,
    /// Records that the caller has not settled, and whether each is to be renewed.
    held: BTreeMap<(PartitionKey, i64), bool>,
    unsent: Runs,
    /// The accepted records in the request in flight.
    unanswered: BTreeMap<PartitionKey, u64>,
}

impl ShareSession {
    pub(crate) fn holds_records(&self) -> bool {
        !self.held.is_empty()
    }

    pub(crate) fn awaits_receipts(&self) -> bool {
        !self.unanswered.is_empty()
    }

    /// Whether it has acknowledgements that a fetch of these partitions cannot carry.
    pub(crate) fn must_acknowledge(&self, fetched: &BTreeSet<PartitionKey>) -> bool {
        self.unsent.keys().any(|key| !fetched.contains(key)) || self.held.values().any(|it| *it)
    }

    /// Returns false if the session does not hold the record.
    pub(crate) fn acknowledge(
        &mut self,
        key: PartitionKey,
        offset: i64,
        how: Acknowledgement,
    ) -> bool {
        if self.held.remove(&(key, offset)).is_none() {
            return false;
        }
        match how {
            Acknowledgement::Renew => drop(self.held.insert((key, offset), true)),
            _ => push(
                self.unsent.entry(key).or_default(),
                (offset, offset, how as i8),
            ),
        }
        true
    }

    /// The next fetch, without the member's names.
    pub(crate) fn fetch(
        &mut self,
        wanted: &BTreeSet<PartitionKey>,
        config: &ShareConfig,
    ) -> ShareFetchRequest<'static> {
        let (share_session_epoch, mut named) = self.begin();
        let names_all = std::mem::take(&mut self.names_all);
        for key in wanted
            .iter()
            .filter(|key| names_all || !self.partitions.contains(key))
        {
            named.entry(*key).or_default();
        }
        let forgotten = by_topic_id(self.partitions.difference(wanted).copied());
        let forgotten = forgotten.map(|(topic_id, indexes)| fetch::ForgottenTopic {
            topic_id,
            partitions: indexes.into(),
        });
        self.partitions.clone_from(wanted);
        let batch = |(first_offset, last_offset, how): OffsetRun<i8>| fetch::AcknowledgementBatch {
            first_offset,
            last_offset,
            acknowledge_types: vec![how].into(),
        };
        let partitions = named.into_iter().map(|((id, partition_index), runs)| {
            let acknowledgement_batches = runs.into_iter().map(batch).collect();
            (
                id,
                fetch::FetchPartition {
                    partition_index,
                    acknowledgement_batches,
                    ..Default::default()
                },
            )
        });
        let topics = by_topic_id(partitions).map(|(topic_id, all)| fetch::FetchTopic {
            topic_id,
            partitions: all.into(),
        });
        ShareFetchRequest {
            share_session_epoch,
            max_wait_ms: config.wait_ms_max,
            min_bytes: 1,
            max_bytes: config.bytes_max,
            max_records: config.records_max,
            batch_size: config.records_max,
            share_acquire_mode: config.is_strict.into(),
            topics: topics.collect(),
            forgotten_topics_data: forgotten.collect(),
            ..Default::default()
        }
    }

    /// A request with all acknowledgements, without the member's names.
    pub(crate) fn acknowledgements(&mut self) -> ShareAcknowledgeRequest<'static> {
        let mut is_renew_ack = false;
        for ((key, offset), renews) in &mut self.held {
            if std::mem::take(renews) {
                push(
                    self.unsent.entry(*key).or_default(),
                    (*offset, *offset, Acknowledgement::Renew as i8),
                );
                is_renew_ack = true;
            }
        }
        let (share_session_epoch, named) = self.begin();
        let batch =
            |(first_offset, last_offset, how): OffsetRun<i8>| acknowledge::AcknowledgementBatch {
                first_offset,
                last_offset,
                acknowledge_types: vec![how].into(),
            };
        let partitions = named.into_iter().map(|((id, partition_index), runs)| {
            let acknowledgement_batches = runs.into_iter().map(batch).collect();
            (
                id,
                acknowledge::AcknowledgePartition {
                    partition_index,
                    acknowledgement_batches,
                },
            )
        });
        let topics = by_topic_id(partitions).map(|(topic_id, all)| acknowledge::AcknowledgeTopic {
            topic_id,
            partitions: all.into(),
        });
        ShareAcknowledgeRequest {
            share_session_epoch,
            is_renew_ack,
            topics: topics.collect(),
            ..Default::default()
        }
    }

    /// The epoch and the acknowledgements of the next request. Leaders want them in order.
    fn begin(&mut self) -> (i32, Runs) {
        let mut named = std::mem::take(&mut self.unsent);
        for (key, runs) in &mut named {
            runs.sort_unstable();
            for (first, last, how) in std::mem::take(runs) {
                // A record whose lock has expired may have come, and been settled, twice.
                let free = runs
                    .last()
                    .map_or(first, |before| before.1.saturating_add(1));
                push(runs, (first.max(free), last, how));
            }
            let accepted = runs
                .iter()
                .filter(|run| run.2 == Acknowledgement::Accept as i8);
            self.unanswered
                .insert(*key, accepted.map(|run| run.1.abs_diff(run.0) + 1).sum());
        }
        let next = self.epoch.checked_add(1).unwrap_or(1);
        (std::mem::replace(&mut self.epoch, next), named)
    }

    /// Takes the results of the acknowledgements in flight.
    pub(crate) fn answered(
        &mut self,
        mut results: BTreeMap<PartitionKey, Option<Refusal>>,
        receipts: &mut Receipts,
    ) {
        for (key, accepted) in std::mem::take(&mut self.unanswered) {
            match results
                .remove(&key)
                .unwrap_or_else(|| Some(Refusal::left_out()))
            {
                None => receipts.accepted += accepted,
                Some(refusal) => drop(receipts.failure.get_or_insert((key, refusal))),
            }
        }
    }

    pub(crate) fn partition_failed(&mut self) {
        self.names_all = true;
    }

    /// Ends a session that the leader has lost.
    pub(crate) fn lose(self, why: String, receipts: &mut Receipts) {
        let renewed = self
            .held
            .iter()
            .filter(|(_, renews)| **renews)
            .map(|((key, _), _)| key);
        if let Some(key) = self
            .unanswered
            .keys()
            .chain(self.unsent.keys())
            .chain(renewed)
            .next()
        {
            let refusal = Refusal {
                code: ErrorCode::ShareSessionNotFound,
                message: Some(why),
            };
            receipts.failure.get_or_insert((*key, refusal));
        }
    }

    /// Hands on the acquired records of these batches, and counts them. From a damaged batch on,
    /// it releases them.
    pub(crate) fn read(
        &mut self,
        key: PartitionKey,
        (batches, mut acquired): (&[u8], Vec<OffsetRun<i16>>),
        (scratch, limits): (&mut Vec<u8>, DecompressLimits),
        mut hand_on: impl FnMut(&Record<'_>, i16) -> Option<Acknowledgement>,
    ) -> Result<u64, ConsumeError> {
        acquired.sort_unstable_by(|one, other| other.cmp(one));
        let mut runs = self.unsent.remove(&key).unwrap_or_default();
        let mut count = 0;
        let outcome = Batches::new(batches).try_for_each(|batch| -> Result<(), RecordsError> {
            let batch = batch?;
            batch.verify()?;
            if batch.attributes().is_control() {
                return Ok(());
            }
            for record in batch.records(scratch, limits)? {
                let record = record?;
                let offset = record.offset.0;
                while let Some((first, last, _)) = acquired.pop_if(|run| run.1 < offset) {
                    push(&mut runs, (first, last, GAP));
                }
                let Some(run) = acquired.last_mut().filter(|run| run.0 <= offset) else {
                    continue;
                };
                push(&mut runs, (run.0, offset.saturating_sub(1), GAP));
                (run.0, count) = (offset.saturating_add(1), count + 1);
                match hand_on(&record, run.2) {
                    how @ (None | Some(Acknowledgement::Renew)) => {
                        self.held.insert((key, offset), how.is_some());
                    }
                    Some(how) => {
                        self.held.remove(&(key, offset));
                        push(&mut runs, (offset, offset, how as i8));
                    }
                }
            }
            Ok(())
        });
        acquired.retain(|run| run.0 <= run.1);
        let rest = if outcome.is_ok() {
            GAP
        } else {
            Acknowledgement::Release as i8
        };
        runs.extend(acquired.iter().map(|run| (run.0, run.1, rest)));
        self.unsent
            .extend((!runs.is_empty()).then_some((key, runs)));
        while self.held.len() > HELD_MAX {
            self.held.pop_first();
        }
        match (outcome, acquired.last()) {
            (Err(error), Some(run)) => Err(ConsumeError::Records {
                position: Offset(run.0),
                error,
            }),
            // Kafka cuts an answer at its size limit, behind the acquired records.
            _ => Ok(count),
        }
    }
}

#[inline]
fn push(runs: &mut Vec<OffsetRun<i8>>, (first, last, how): OffsetRun<i8>) {
    match runs.last_mut() {
        _ if first > last => {}
        Some(before) if before.2 == how && before.1.checked_add(1) == Some(first) => {
            before.1 = last;
        }
        _ => runs.push((first, last, how)),
    }
}

fn by_topic_id<T>(
    entries: impl Iterator<Item = (TopicId, T)>,
) -> std::collections::btree_map::IntoIter<TopicId, Vec<T>> {
    let mut topics: BTreeMap<_, Vec<T>> = BTreeMap::new();
    for (id, entry) in entries {
        topics.entry(id).or_default().push(entry);
    }
    topics.into_iter()
}

#[cfg(test)]
mod tests;
