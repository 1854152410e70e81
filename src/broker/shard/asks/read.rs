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
use crate::hosted::{HostedPartition, Partitions, check_leader_epoch};
use crate::lease::NodeLease;
use crate::parts::BaseParts;
use crate::reader::{BatchRead, PartitionReader, TierRead};
use crate::tiers::TierAsk;
use crate::views::{ViewCounts, ViewRead, ViewReads, ViewWork};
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
        let mut outcomes = Vec::new();
        let read = shard
            .fetcher
            .read(&self.items, self.bytes_max, &mut outcomes);
        read.await;
        outcomes
    }
}

/// A partition to read.
#[derive(Debug, Clone)]
pub struct ReadItem {
    /// The partition.
    pub key: PartitionKey,
    /// The fetch offset: the first offset that the client wants.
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
    /// Whose share of the downloads from tiered storage this read uses.
    pub reader: ReaderId,
    /// Set if the client reads a view of the partition.
    pub view: Option<ViewRead>,
}

/// Which replica of a partition serves a consumer. A consumer that names its rack may fetch from a
/// follower in that rack (KIP-392).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReadFrom {
    /// The leader.
    Leader,
    /// The replica on this node: it is in the consumer's rack, or a tool compares the replicas.
    Here,
    /// This follower. The leader returns no records, and names it as the preferred read replica.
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
    /// The next batch is in tiered storage. Its download has begun, unless there is an error.
    Download,
    /// A view has scanned as far as one fetch can. Waiting would bring nothing more.
    ScanLimit,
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
    /// Whole batches, in order: as stored, or as a view shows them.
    pub records: Vec<Buf>,
    /// Why the read ended.
    pub end: ReadEnd,
    /// The offset after the last record, or -1 if there are no records.
    pub next_offset: i64,
    /// For `read_committed`: the aborted transactions that may have records in this result.
    pub aborted: Vec<AbortedTransaction>,
    /// Kafka's preferred read replica: the follower that the client should fetch from instead.
    pub closer: Option<Replica>,
    /// Set if a view was scanned.
    pub view: Option<ViewCounts>,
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
            view: None,
        }
    }

    /// Ends the read at a batch in tiered storage. `error` is `None` if its download has begun.
    fn end_at_download(self, error: ErrorCode) -> ReadOutcome {
        ReadOutcome {
            error,
            end: ReadEnd::Download,
            ..self
        }
    }

    /// Whether the records are being downloaded from tiered storage.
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

/// The records of one partition that a client may see.
pub(crate) struct VisibleRecords {
    pub(crate) reader: PartitionReader,
    /// The high watermark, or the last stable offset for `read_committed`.
    pub(crate) until: Offset,
}

/// Decides what a fetch may see of this core's partitions, and reads it.
#[derive(Clone)]
pub struct Fetcher {
    pub(crate) partitions: Rc<Partitions>,
    lease: Rc<NodeLease>,
    pub(crate) views: Rc<ViewReads>,
}

impl Fetcher {
    pub(crate) fn new(base: &BaseParts) -> Fetcher {
        Fetcher {
            partitions: Rc::clone(&base.partitions),
            lease: Rc::clone(&base.lease),
            views: Rc::new(ViewReads::new(&base.metrics)),
        }
    }

    /// Reads partitions of this core in order, until about `bytes_max` bytes are found.
    async fn read(&self, items: &[ReadItem], bytes_max: usize, outcomes: &mut Vec<ReadOutcome>) {
        outcomes.reserve(items.len());
        let mut bytes_left = bytes_max;
        let mut work = LongWork::default();
        let mut found_any = false;
        let mut response_is_full = false;
        let mut view_work = ViewWork::default();
        for (index, item) in items.iter().enumerate() {
            // Reads from memory never wait, so yield here.
            if index % READS_PER_STEP == READS_PER_STEP - 1 {
                work.yield_now().await;
            }
            // Only the very first batch of a response may exceed its limit (KIP-74).
            let partition_bytes_max = item.bytes_max;
            let view = item.view.as_ref();
            let item = ReadItem {
                bytes_max: partition_bytes_max.min(bytes_left),
                whole_first: item.whole_first && !found_any,
                view: None,
                ..*item
            };
            let mut outcome = if let Some(view) = view {
                // Boxed, so that the future of every fetch does not grow by it.
                Box::pin(self.read_view(&item, view, &mut view_work)).await
            } else {
                let (outcome, visible) = self.plan_read(&item);
                let Some(visible) = visible else {
                    outcomes.push(outcome);
                    continue;
                };
                self.read_visible(&item, outcome, visible, response_is_full)
                    .await
            };
            if outcome.end == ReadEnd::PartitionLimit && bytes_left < partition_bytes_max {
                outcome.end = ReadEnd::AnswerLimit;
            }
            let bytes = outcome.bytes();
            found_any |= bytes > 0;
            response_is_full |= found_any && outcome.end == ReadEnd::AnswerLimit;
            bytes_left = bytes_left.saturating_sub(bytes);
            outcomes.push(outcome);
        }
    }

    /// Reads about `bytes_max` bytes of this core's replica of a partition, committed or not.
    /// `None` if the read fails.
    pub async fn stored_batches(
        &self,
        key: PartitionKey,
        from: Offset,
        bytes_max: usize,
    ) -> Option<Vec<Buf>> {
        let reader = self.partitions.get(key)?.reader(key);
        Some(reader.durable(from, bytes_max).await?.bufs)
    }

    /// Checks a fetch against the partition's state, without reading. Returns the outcome so far,
    /// with the offsets or the error, and the records that the client may see, if there are any.
    pub(crate) fn plan_read(&self, item: &ReadItem) -> (ReadOutcome, Option<VisibleRecords>) {
        let hosted = self.partitions.readable(item.key, item.replica);
        let hosted = match check_leader_epoch(hosted, item.current_leader_epoch) {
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
        if self.may_mislead(&hosted, from, item.isolation) {
            outcome.error = ErrorCode::OffsetNotAvailable;
            return (outcome, None);
        }
        // With tiered storage, the log may start before the partition's local records.
        let local_from = from.max(partition.log_start());
        let until = match partition.readable_until(local_from, item.isolation) {
            Ok(until) if from >= hosted.log_start() => until,
            _ => {
                outcome.error = ErrorCode::OffsetOutOfRange;
                return (outcome, None);
            }
        };
        if let ReadFrom::Follower(replica) = item.replica {
            outcome.closer = Some(replica);
            return (outcome, None);
        }
        let visible = (from < until).then(|| VisibleRecords {
            reader: hosted.reader(item.key),
            until,
        });
        (outcome, visible)
    }

    /// Whether this replica's offsets may be outdated in a way that misleads a fetch at `from`. The
    /// client then gets `OFFSET_NOT_AVAILABLE`, and fetches again.
    fn may_mislead(&self, hosted: &HostedPartition, from: Offset, isolation: Isolation) -> bool {
        let is_at_end = from >= hosted.end(End::seen_by(isolation));
        // A follower learns the high watermark late, so the offset may be valid at the leader.
        let is_ahead_of_follower = !hosted.is_led() && from > hosted.partition.high_watermark();
        // The client must not reset its position because of a log start that may be outdated.
        let is_before_unsure_start =
            from < hosted.log_start() && self.lease.certainty_of(hosted) != Certainty::Sure;
        // A new leader would name an older high watermark than its predecessor did (KIP-207). The
        // ISR confirms the true one within a round trip. Without enough replicas that may take
        // days, so the stored records are served then.
        let is_confirming = hosted.may_lag_behind_consumers() && hosted.has_enough_replicas();
        is_ahead_of_follower
            || is_before_unsure_start
            || is_confirming
            // The client must not believe that it has read everything, or too much.
            || (is_at_end && !self.lease.knows_the_end(hosted))
    }

    /// Reads one partition up to the last record that the client may see.
    ///
    /// With `response_is_full`, only batches in memory are returned. The few bytes that still fit
    /// are not worth a read from the disk.
    pub(crate) async fn read_visible(
        &self,
        item: &ReadItem,
        mut outcome: ReadOutcome,
        VisibleRecords { reader, until }: VisibleRecords,
        response_is_full: bool,
    ) -> ReadOutcome {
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
        // Batches from tiered storage come with their aborted transactions.
        let (read, tiered_aborted) = match reader.tiered(from, ask, until) {
            TierRead::Local(local) => {
                from = local;
                let read = match reader.batches(from, item.bytes_max, until) {
                    BatchRead::Done(read) => read,
                    BatchRead::Slow(_) if response_is_full => Ok(Batches::default()),
                    BatchRead::Slow(slow) => slow.finish(item.whole_first).await,
                };
                if reader.falls_back_to_tier(from, &read) {
                    return outcome.end_at_download(ErrorCode::None);
                }
                (read, None)
            }
            TierRead::Downloading => return outcome.end_at_download(ErrorCode::None),
            TierRead::Done(Err(code)) => return outcome.end_at_download(code),
            TierRead::Done(Ok(found)) => (Ok(found.batches), Some(found.aborted)),
        };
        match read {
            Ok(batches) if item.whole_first || (1..=item.bytes_max).contains(&batches.bytes) => {
                if batches.next_offset < until {
                    outcome.end = ReadEnd::PartitionLimit;
                }
                outcome.next_offset = batches.next_offset.0;
                if item.isolation == Isolation::ReadCommitted {
                    let aborted = match tiered_aborted {
                        Some(aborted) => Ok(aborted),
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
                outcome.records = join_adjacent(batches.bufs);
            }
            // No batch fits the limit.
            Ok(_) => outcome.end = ReadEnd::PartitionLimit,
            Err(failed) => {
                tracing::warn!(partition = %item.key, offset = item.from, error = %failed, "a read failed");
                outcome.error = error::of_storage(&failed);
            }
        }
        outcome
    }
}

/// Reads partitions on any core, in order, until about `bytes_max` bytes are found. Replaces
/// `outcomes` with the results.
pub async fn read(
    fetcher: &Fetcher,
    messenger: &Messenger,
    items: &[ReadItem],
    bytes_max: usize,
    outcomes: &mut Vec<ReadOutcome>,
) {
    outcomes.clear();
    if messenger.owns_all(items.iter().map(|item| item.key)) {
        return fetcher.read(items, bytes_max, outcomes).await;
    }
    // Boxed, so that the future of every fetch does not grow by it.
    *outcomes = Box::pin(read_on_owners(messenger, items.to_vec(), bytes_max)).await;
}

async fn read_on_owners(
    messenger: &Messenger,
    items: Vec<ReadItem>,
    bytes_max: usize,
) -> Vec<ReadOutcome> {
    let by_owner = messenger.by_owner(items).await;
    // The cores read at the same time, so each gets an equal share of the limit.
    let bytes_each = bytes_max / by_owner.len();
    let make_ask = |items| Read {
        items,
        bytes_max: bytes_each,
    };
    let stopped = || ReadOutcome::failed(CORE_ENDED);
    let mut outcomes = messenger.ask_owners(by_owner, make_ask, stopped).await;
    limit_answer(&mut outcomes, bytes_max);
    outcomes
}

/// Keeps a response that several cores have read within `bytes_max`. Each core may return one batch
/// above its share. Only the first of these, in the order of the request, may exceed the limit
/// (KIP-74). The others are left for the next fetch.
fn limit_answer(outcomes: &mut [ReadOutcome], bytes_max: usize) {
    let mut bytes_left = bytes_max;
    let mut found_any = false;
    for outcome in outcomes {
        let bytes = outcome.bytes();
        if found_any && bytes > bytes_left {
            outcome.records = Vec::new();
            outcome.next_offset = -1;
            outcome.end = ReadEnd::AnswerLimit;
            continue;
        }
        found_any |= bytes > 0;
        bytes_left = bytes_left.saturating_sub(bytes);
    }
}

/// Joins slices that are adjacent in memory, so that the kernel has fewer to process.
fn join_adjacent(mut slices: Vec<Buf>) -> Vec<Buf> {
    slices.dedup_by(|slice, last| {
        let joins = last.joins(slice);
        if joins {
            *last = last.join(slice);
        }
        joins
    });
    slices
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
