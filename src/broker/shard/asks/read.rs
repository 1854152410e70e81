//! Reads batches from the partitions of one core, for a fetch.

use std::rc::Rc;

use streambus_metadata::Replica;
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::AbortedTransaction;
use streambus_rules::lease::Certainty;
use streambus_rules::partition::Isolation;
use streambus_rules::tiers::ReaderId;
use streambus_shards::Buf;
use streambus_storage::{Batches, PartitionKey};

use super::Ask;
use super::owners::{AboutPartition, CORE_ENDED};
use crate::Messenger;
use crate::error;
use crate::hosted::{Partitions, in_epoch};
use crate::lease::NodeLease;
use crate::parts::BaseParts;
use crate::reader::{BatchRead, PartitionReader, TierRead};
use crate::tiers::TierAsk;
use crate::waiters::End;
use crate::{LongWork, Shard};

/// Partitions that are read before other tasks run: about 100 µs.
const READS_PER_STEP: usize = 64;

/// The partitions to read.
#[derive(Debug)]
pub struct Read {
    items: Vec<ReadItem>,
    /// The size limit for all partitions together. One large batch may exceed it.
    bytes_max: usize,
}

impl Ask for Read {
    /// The results, in the order of the items.
    type Answer = Vec<ReadOutcome>;

    async fn run(self, shard: Rc<Shard>) -> Vec<ReadOutcome> {
        shard.fetcher.read(self.items, self.bytes_max).await
    }
}

/// A partition to read.
#[derive(Debug, Clone, Copy)]
pub struct ReadItem {
    /// The partition.
    pub key: PartitionKey,
    /// First offset wanted.
    pub from: i64,
    /// The size limit for this partition. If `whole_first` is set, the first batch may exceed it.
    pub bytes_max: usize,
    /// Whether to return a first batch larger than `bytes_max`. Otherwise a consumer could never
    /// get past it.
    pub whole_first: bool,
    /// Whether uncommitted transactions are visible to the client.
    pub isolation: Isolation,
    /// The leader epoch that the client knows, or -1.
    pub current_leader_epoch: i32,
    /// Which replica serves the client.
    pub replica: ReadFrom,
    /// Whose share of the downloads it uses.
    pub reader: ReaderId,
}

/// Which replica of a partition serves a consumer. One that names its rack reads there (KIP-392).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadFrom {
    /// The leader.
    Leader,
    /// The replica on this node: it is in the consumer's rack, or a tool compares the replicas.
    Here,
    /// This follower. The leader only names it.
    Follower(Replica),
}

/// Why a read ended.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum ReadEnd {
    /// The client may see no more records.
    #[default]
    NoMore,
    /// The next batch would exceed the limit of this partition.
    PartitionLimit,
    /// The next batch would exceed the limit of the whole response.
    AnswerLimit,
    /// The next batch is in the store. Without an error, its download has begun.
    Download,
}

/// The result of a [`ReadItem`].
#[derive(Debug, Clone, Default)]
pub struct ReadOutcome {
    /// An error, or `None`.
    pub error: ErrorCode,
    /// The high watermark, -1 if unknown.
    pub high_watermark: i64,
    /// The last stable offset, -1 if unknown.
    pub last_stable_offset: i64,
    /// The log start, -1 if unknown.
    pub log_start: i64,
    /// Whole batches, in order, as stored.
    pub records: Vec<Buf>,
    /// Why the read ended.
    pub end: ReadEnd,
    /// The offset after the last record, or -1 if there are no records.
    pub next_offset: i64,
    /// For `read_committed`: the aborted transactions that may have records in this result.
    pub aborted: Vec<AbortedTransaction>,
    /// The follower that the client should read from instead.
    pub closer: Option<Replica>,
}

impl ReadOutcome {
    /// A result that is only an error.
    pub fn failed(error: ErrorCode) -> ReadOutcome {
        ReadOutcome {
            error,
            high_watermark: -1,
            last_stable_offset: -1,
            log_start: -1,
            records: Vec::new(),
            end: ReadEnd::NoMore,
            next_offset: -1,
            aborted: Vec::new(),
            closer: None,
        }
    }

    fn of_download(self, error: ErrorCode) -> ReadOutcome {
        ReadOutcome {
            error,
            end: ReadEnd::Download,
            ..self
        }
    }

    /// Whether its records are on their way from the store.
    pub fn is_downloading(&self) -> bool {
        self.end == ReadEnd::Download && self.error == ErrorCode::None
    }

    /// The size of the records.
    pub fn bytes(&self) -> usize {
        self.records.iter().map(|slice| slice.len()).sum()
    }
}

impl AboutPartition for ReadItem {
    fn partition(&self) -> PartitionKey {
        self.key
    }
}

/// Decides what a fetch may see of this core's partitions, and reads it.
pub struct Fetcher {
    partitions: Rc<Partitions>,
    lease: Rc<NodeLease>,
}

impl Fetcher {
    pub(crate) fn new(base: &BaseParts) -> Fetcher {
        Fetcher {
            partitions: Rc::clone(&base.partitions),
            lease: Rc::clone(&base.lease),
        }
    }

    async fn read(&self, items: Vec<ReadItem>, bytes_max: usize) -> Vec<ReadOutcome> {
        let mut outcomes = Vec::with_capacity(items.len());
        let mut left = bytes_max;
        let mut work = LongWork::default();
        let mut found_any = false;
        let mut is_full = false;
        for (turn, item) in items.into_iter().enumerate() {
            // Reads from memory never wait, so yield here.
            if turn % READS_PER_STEP == READS_PER_STEP - 1 {
                work.yield_now().await;
            }
            // Only the very first batch of a response may exceed its limit (KIP-74).
            let own_max = item.bytes_max;
            let item = ReadItem {
                bytes_max: own_max.min(left),
                whole_first: item.whole_first && !found_any,
                ..item
            };
            let mut outcome = self.read_one(&item, is_full).await;
            if outcome.end == ReadEnd::PartitionLimit && left < own_max {
                outcome.end = ReadEnd::AnswerLimit;
            }
            let bytes = outcome.bytes();
            found_any |= bytes > 0;
            is_full |= found_any && outcome.end == ReadEnd::AnswerLimit;
            left = left.saturating_sub(bytes);
            outcomes.push(outcome);
        }
        outcomes
    }

    /// About `bytes_max` bytes of this core's replica of a partition, committed or not. `None` if
    /// they can't be read.
    pub async fn stored_batches(
        &self,
        key: PartitionKey,
        from: Offset,
        bytes_max: usize,
    ) -> Option<Vec<Buf>> {
        let reader = self.partitions.get(key)?.reader(key);
        Some(reader.durable(from, bytes_max).await?.bufs)
    }

    /// The result of a read without its records. Also where they are and where they end, if the
    /// client may see any.
    fn bounds(&self, item: &ReadItem) -> (ReadOutcome, Option<(PartitionReader, Offset)>) {
        let hosted = self.partitions.readable(item.key, item.replica);
        let hosted = match in_epoch(hosted, item.current_leader_epoch) {
            Ok(hosted) => hosted,
            Err(code) => return (ReadOutcome::failed(code), None),
        };
        let from = Offset(item.from);
        let partition = &hosted.partition;
        let mut outcome = ReadOutcome {
            high_watermark: partition.high_watermark().0,
            last_stable_offset: partition.last_stable_offset().0,
            log_start: hosted.log_start().0,
            ..ReadOutcome::failed(ErrorCode::None)
        };
        // The client must not believe that it has read everything, or too much.
        let is_at_end = from >= hosted.end(End::seen_by(item.isolation));
        let is_ahead = !hosted.is_led() && from > partition.high_watermark();
        // Nor may it reset its position because of a log start that may be outdated.
        let is_before =
            from < hosted.log_start() && self.lease.certainty_of(&hosted) != Certainty::Sure;
        // The answer would name an older high watermark. The ISR confirms the true one within a
        // round trip. Without enough replicas that may take days, so stored records are served.
        let is_confirming = hosted.may_lag_behind_consumers() && hosted.has_enough_replicas();
        if is_ahead
            || is_before
            || is_confirming
            || (is_at_end && !self.lease.knows_the_end(&hosted))
        {
            outcome.error = ErrorCode::OffsetNotAvailable;
            return (outcome, None);
        }
        let until = partition.readable_until(from.max(partition.log_start()), item.isolation);
        match (
            until.ok().filter(|_| from >= hosted.log_start()),
            item.replica,
        ) {
            (None, _) => outcome.error = ErrorCode::OffsetOutOfRange,
            (Some(_), ReadFrom::Follower(replica)) => outcome.closer = Some(replica),
            (Some(until), _) if from < until => {
                return (outcome, Some((hosted.reader(item.key), until)));
            }
            (Some(_), _) => {}
        }
        (outcome, None)
    }

    /// Reads one partition up to the last record that the client may see.
    ///
    /// The last bytes of a response that `is_full` are not worth a read from the disk.
    async fn read_one(&self, item: &ReadItem, is_full: bool) -> ReadOutcome {
        let (mut outcome, records) = self.bounds(item);
        let Some((reader, until)) = records else {
            return outcome;
        };
        if item.bytes_max == 0 && !item.whole_first {
            outcome.end = ReadEnd::PartitionLimit;
            return outcome;
        }
        let mut from = Offset(item.from);
        if planted::on("read-from-the-next") && from.next() < until {
            from = from.next();
        }
        let ask = TierAsk {
            reader: item.reader,
            bytes_max: item.bytes_max,
            whole_first: item.whole_first,
        };
        let (read, listed) = match reader.tiered(from, ask, until) {
            TierRead::Local(local) => {
                from = local;
                let read = match reader.batches(from, item.bytes_max, until) {
                    BatchRead::Done(read) => read,
                    BatchRead::Slow(_) if is_full => Ok(Batches::default()),
                    BatchRead::Slow(slow) => slow.finish(item.whole_first).await,
                };
                if reader.has_better(from, &read) {
                    return outcome.of_download(ErrorCode::None);
                }
                (read, None)
            }
            TierRead::Downloading => return outcome.of_download(ErrorCode::None),
            TierRead::Done(Err(code)) => return outcome.of_download(code),
            TierRead::Done(Ok(found)) => (Ok(found.batches), Some(found.aborted)),
        };
        match read {
            Ok(batches) if item.whole_first || (1..=item.bytes_max).contains(&batches.bytes) => {
                if batches.next_offset < until {
                    outcome.end = ReadEnd::PartitionLimit;
                }
                outcome.next_offset = batches.next_offset.0;
                if item.isolation == Isolation::ReadCommitted {
                    let aborted = match listed {
                        Some(listed) => Ok(listed),
                        None => {
                            reader
                                .aborted(&self.partitions, from, batches.next_offset)
                                .await
                        }
                    };
                    match aborted {
                        Ok(aborted) => outcome.aborted = aborted,
                        // Without the list of aborted transactions, the client would take their
                        // records for committed ones.
                        Err(code) => return ReadOutcome::failed(code),
                    }
                }
                outcome.records = joined(batches.bufs);
            }
            Ok(_) => outcome.end = ReadEnd::PartitionLimit,
            Err(failed) => {
                tracing::warn!(partition = %item.key, offset = item.from, error = %failed, "a read failed");
                outcome.error = error::of_storage(&failed);
            }
        }
        outcome
    }
}

/// Reads partitions on any core, in order, until about `bytes_max` bytes are found.
pub async fn read(
    fetcher: &Fetcher,
    messenger: &Messenger,
    items: Vec<ReadItem>,
    bytes_max: usize,
) -> Vec<ReadOutcome> {
    let all_here = items
        .iter()
        .all(|item| messenger.owner(item.key) == messenger.core());
    if all_here {
        return fetcher.read(items, bytes_max).await;
    }
    let by_owner = messenger.by_owner(items).await;
    // The cores read at the same time, so each gets an equal share of the limit.
    let bytes_each = bytes_max / by_owner.len();
    let ask = |items| Read {
        items,
        bytes_max: bytes_each,
    };
    let ended = || ReadOutcome::failed(CORE_ENDED);
    let mut outcomes = messenger.ask_owners(by_owner, ask, ended).await;
    limit_answer(&mut outcomes, bytes_max);
    outcomes
}

/// Keeps a response that several cores have read within `bytes_max`. Each core may return one batch
/// above its share. Only the first of these, in the order of the request, may exceed the limit
/// (KIP-74). The others are left for the next fetch.
fn limit_answer(outcomes: &mut [ReadOutcome], bytes_max: usize) {
    let mut left = bytes_max;
    let mut found_any = false;
    for outcome in outcomes {
        let bytes = outcome.bytes();
        if found_any && bytes > left {
            outcome.records = Vec::new();
            outcome.next_offset = -1;
            outcome.end = ReadEnd::AnswerLimit;
            continue;
        }
        found_any |= bytes > 0;
        left = left.saturating_sub(bytes);
    }
}

/// Joins slices that are adjacent in memory, so that the kernel has fewer to process.
fn joined(slices: Vec<Buf>) -> Vec<Buf> {
    let mut out: Vec<Buf> = Vec::with_capacity(slices.len());
    for slice in slices {
        match out.last_mut() {
            Some(last) if last.joins(&slice) => *last = last.join(&slice),
            _ => out.push(slice),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_batch_of_an_answer_may_exceed_its_limit() {
        // Proves what is kept of the bytes that the cores found, for a limit of 100.
        let table: [(&[usize], &[usize]); 5] = [
            (&[50, 0, 50], &[50, 0, 50]),
            (&[500, 500, 1], &[500, 0, 0]),
            (&[0, 500, 500], &[0, 500, 0]),
            (&[60, 500, 40], &[60, 0, 40]),
            (&[], &[]),
        ];
        for (found, kept) in table {
            let outcome = |bytes: &usize| ReadOutcome {
                records: vec![Buf::from(vec![7; *bytes])],
                next_offset: 9,
                ..ReadOutcome::default()
            };
            let mut outcomes: Vec<ReadOutcome> = found.iter().map(outcome).collect();
            limit_answer(&mut outcomes, 100);
            let bytes: Vec<usize> = outcomes.iter().map(ReadOutcome::bytes).collect();
            assert_eq!(bytes, kept, "{found:?}");
            for (outcome, found) in outcomes.iter().zip(found) {
                let dropped = outcome.bytes() < *found;
                assert_eq!(outcome.end == ReadEnd::AnswerLimit, dropped, "{found}");
            }
        }
    }
}
