//! What a consumer of assigned partitions remembers: where it is in each, and what to ask next.
//!
//! Nothing here waits or sends. The owner sends what [`Consumer::take_lookups`] and
//! [`Consumer::take_fetches`] hand out, one request a broker, and reports each answer, or that
//! none came. A position moves only when its records were handed on.

mod bookmark;
mod checks;

use std::collections::{BTreeMap, BTreeSet};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset, ProducerId};
use streambus_proto::records::{
    BatchView, Batches, ControlKind, DecompressLimits, EndTransactionMarker, Record, RecordsError,
};

use crate::partition::TopicPartition;
use crate::reaction::{Reaction, reaction};
pub use bookmark::Bookmark;
use bookmark::EpochTrail;
pub(crate) use bookmark::Standing;
pub use checks::Truncation;
pub(crate) use checks::{CheckedPosition, PositionCheck};

/// Where to begin in a partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    /// At the first record there is.
    Earliest,
    /// Behind the last record there is.
    Latest,
    /// At the first record of this time (milliseconds since 1970) or later, else behind the last.
    Timestamp(i64),
    /// At this offset.
    Offset(Offset),
}

/// What to do when a position is not in the log (any more).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Reset {
    /// Go on at the first record there is.
    #[default]
    Earliest,
    /// Go on behind the last record there is.
    Latest,
    /// Tell the caller.
    Fail,
}

/// Which records of transactions to hand on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Isolation {
    /// All, the aborted and the undecided as well.
    #[default]
    ReadUncommitted,
    /// Those of committed transactions.
    ReadCommitted,
}

/// How a consumer reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ConsumerConfig {
    /// When a position is not in the log.
    pub reset: Reset,
    /// Which records of transactions to hand on.
    pub isolation: Isolation,
    /// The pause after an error.
    pub retry_pause_ms: u64,
    /// How large a batch may become when it is decompressed.
    pub limits: DecompressLimits,
}

impl Default for ConsumerConfig {
    fn default() -> Self {
        ConsumerConfig {
            reset: Reset::default(),
            isolation: Isolation::default(),
            retry_pause_ms: 100,
            // What a broker stored was acceptable to it: only the size is bounded here.
            limits: DecompressLimits {
                ratio_max: usize::MAX,
                ..DecompressLimits::default()
            },
        }
    }
}

/// Why a partition cannot be read on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ConsumeError {
    /// The position is not in the log, and [`Reset::Fail`] was chosen.
    #[error("offset {} is not in the log", .0.0)]
    OutOfRange(Offset),
    /// The broker refused for good.
    #[error("refused: {0}")]
    Refused(ErrorCode),
    /// The records cannot be read.
    #[error("records behind offset {}: {error}", .position.0)]
    Records {
        /// The position of the batch.
        position: Offset,
        /// What is wrong with it.
        error: RecordsError,
    },
}

/// An offset to be asked for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Lookup {
    /// Where.
    pub partition: TopicPartition,
    /// The timestamp for the `ListOffsets` request: milliseconds, or -1 latest, -2 earliest.
    pub timestamp: i64,
}

/// A transaction that a fetch says was aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct AbortedTransaction {
    /// Its first offset in the partition.
    pub first_offset: Offset,
    /// Its producer.
    pub producer_id: ProducerId,
}

/// A partition's part of a fetch's answer.
#[derive(Debug, Clone, Copy, Default)]
pub struct FetchedPartition<'a> {
    /// The offset behind the last record that may be read.
    pub high_watermark: Option<Offset>,
    /// Transactions to leave out when reading committed ones.
    pub aborted: &'a [AbortedTransaction],
    /// The batches. The last may be cut short.
    pub records: &'a [u8],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Position {
    /// To be found by this timestamp, in the terms of `Lookup`.
    Sought(i64),
    At(Offset),
}

#[derive(Debug)]
struct AssignedPartition {
    position: Position,
    trail: EpochTrail,
    high_watermark: Option<Offset>,
    /// A request for it is under way.
    asked: bool,
    /// The caller wants no records of it for now.
    is_paused: bool,
    paused_until_ms: u64,
}

impl AssignedPartition {
    fn offset(&self) -> Option<Offset> {
        match self.position {
            Position::At(offset) => Some(offset),
            Position::Sought(_) => None,
        }
    }
}

/// Reads partitions that were given to it. Single-threaded; holds nothing but positions.
#[derive(Debug)]
pub struct Consumer {
    config: ConsumerConfig,
    partitions: BTreeMap<TopicPartition, AssignedPartition>,
    /// The partitions that are neither asked nor paused by the caller. Only these are searched for
    /// the next request, so a partition that waits in a fetch session costs nothing.
    idle: BTreeSet<TopicPartition>,
    /// Turns the order of partitions in fetches, so that none is always last to be filled.
    turns: BTreeMap<BrokerId, usize>,
    truncations: Vec<Truncation>,
    scratch: Vec<u8>,
}

const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

impl Consumer {
    /// A consumer of nothing yet.
    pub fn new(config: ConsumerConfig) -> Self {
        Consumer {
            config,
            partitions: BTreeMap::new(),
            idle: BTreeSet::new(),
            turns: BTreeMap::new(),
            truncations: Vec::new(),
            scratch: Vec::new(),
        }
    }

    pub(crate) fn config(&self) -> &ConsumerConfig {
        &self.config
    }

    /// Adds a partition, or moves to another place in one it has.
    pub fn assign(&mut self, partition: TopicPartition, start: Start) {
        let trail = match (start, self.bookmark(&partition)) {
            (Start::Offset(offset), Some(known)) => known.at(offset).trail,
            _ => EpochTrail::default(),
        };
        self.place(partition, start, trail);
    }

    fn place(&mut self, partition: TopicPartition, start: Start, trail: EpochTrail) {
        let position = match start {
            Start::Earliest => Position::Sought(EARLIEST),
            Start::Latest => Position::Sought(LATEST),
            Start::Timestamp(timestamp) => Position::Sought(timestamp),
            Start::Offset(offset) => Position::At(offset),
        };
        let known = self.partitions.get(&partition);
        let assigned = AssignedPartition {
            position,
            trail,
            high_watermark: None,
            asked: false,
            is_paused: known.is_some_and(|known| known.is_paused),
            paused_until_ms: 0,
        };
        if !assigned.is_paused {
            self.idle.insert(partition.clone());
        }
        self.partitions.insert(partition, assigned);
    }

    /// Removes a partition.
    pub fn unassign(&mut self, partition: &TopicPartition) {
        self.partitions.remove(partition);
        self.idle.remove(partition);
    }

    /// Fetches no more records of a partition until it is resumed. Its position stays.
    pub fn pause(&mut self, partition: &TopicPartition) {
        self.set_paused(partition, true);
    }

    /// Fetches records of a partition again.
    pub fn resume(&mut self, partition: &TopicPartition) {
        self.set_paused(partition, false);
    }

    pub(crate) fn is_paused(&self, partition: &TopicPartition) -> bool {
        self.partitions
            .get(partition)
            .is_some_and(|it| it.is_paused)
    }

    fn set_paused(&mut self, partition: &TopicPartition, is_paused: bool) {
        if let Some(assigned) = self.partitions.get_mut(partition) {
            assigned.is_paused = is_paused;
            if is_paused {
                self.idle.remove(partition);
            } else if !assigned.asked {
                self.idle.insert(partition.clone());
            }
        }
    }

    /// The partitions.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.partitions.keys()
    }

    /// The partitions that are not paused, and have no request under way.
    pub(crate) fn idle_partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.idle.iter()
    }

    /// Notes that the request for a partition has ended, or that its answer will not be used.
    pub(crate) fn release(&mut self, partition: &TopicPartition) {
        if let Some(assigned) = self.partitions.get_mut(partition)
            && std::mem::take(&mut assigned.asked)
            && !assigned.is_paused
        {
            self.idle.insert(partition.clone());
        }
    }

    /// The offset of the next record to be read; `None` until it was found.
    pub fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.partitions.get(partition)?.offset()
    }

    /// Whether every partition was read up to the end its last fetch knew of.
    pub fn at_end(&self) -> bool {
        self.partitions
            .values()
            .all(|assigned| match assigned.position {
                Position::At(offset) => assigned.high_watermark.is_some_and(|end| offset >= end),
                Position::Sought(_) => false,
            })
    }

    /// Hands out the offsets to be asked for now, by broker.
    pub fn take_lookups(
        &mut self,
        leader: impl FnMut(&TopicPartition) -> Option<BrokerId>,
        now_ms: u64,
    ) -> BTreeMap<BrokerId, Vec<Lookup>> {
        self.take(leader, now_ms, |partition, assigned| {
            match assigned.position {
                Position::Sought(timestamp) => Some(Lookup {
                    partition: partition.clone(),
                    timestamp,
                }),
                Position::At(_) => None,
            }
        })
    }

    /// Hands out the partitions to be fetched now and from where, by broker. At most one fetch is
    /// under way to each broker.
    pub fn take_fetches(
        &mut self,
        leader: impl FnMut(&TopicPartition) -> Option<BrokerId>,
        now_ms: u64,
    ) -> BTreeMap<BrokerId, Vec<(TopicPartition, Offset)>> {
        let mut fetches = self.take(leader, now_ms, |partition, assigned| {
            Some((partition.clone(), assigned.offset()?))
        });
        for (broker, partitions) in &mut fetches {
            let turn = self.turns.entry(*broker).or_default();
            *turn = (*turn + 1) % partitions.len().max(1);
            partitions.rotate_left(*turn);
        }
        fetches
    }

    fn take<T>(
        &mut self,
        mut leader: impl FnMut(&TopicPartition) -> Option<BrokerId>,
        now_ms: u64,
        mut wanted: impl FnMut(&TopicPartition, &mut AssignedPartition) -> Option<T>,
    ) -> BTreeMap<BrokerId, Vec<T>> {
        let mut by_broker: BTreeMap<BrokerId, Vec<T>> = BTreeMap::new();
        self.idle.retain(|partition| {
            let assigned = self.partitions.get_mut(partition).expect("it is assigned");
            debug_assert!(!assigned.asked && !assigned.is_paused, "{partition}");
            if now_ms >= assigned.paused_until_ms
                && let Some(item) = wanted(partition, assigned)
                && let Some(broker) = leader(partition)
            {
                assigned.asked = true;
                by_broker.entry(broker).or_default().push(item);
            }
            !assigned.asked
        });
        by_broker
    }

    /// Takes the answer to a lookup. `None` means that no record is that late.
    pub fn found(&mut self, partition: &TopicPartition, offset: Option<Offset>) {
        self.release(partition);
        let Some(assigned) = self.partitions.get_mut(partition) else {
            return;
        };
        assigned.paused_until_ms = 0;
        if let Position::Sought(_) = assigned.position {
            // No record is late enough: the next one to come will be.
            assigned.position = offset.map_or(Position::Sought(LATEST), Position::At);
        }
    }

    /// Notes that a request for the partition failed. Returns what the caller should do besides.
    ///
    /// # Errors
    /// [`ConsumeError`] if asking again is of no use.
    pub fn failed(
        &mut self,
        partition: &TopicPartition,
        code: ErrorCode,
        now_ms: u64,
    ) -> Result<Reaction, ConsumeError> {
        self.release(partition);
        let Some(assigned) = self.partitions.get_mut(partition) else {
            return Ok(Reaction::Retry);
        };
        assigned.paused_until_ms = now_ms + self.config.retry_pause_ms;
        if code == ErrorCode::OffsetOutOfRange
            && let Position::At(offset) = assigned.position
        {
            assigned.trail.is_void = true;
            assigned.position = match self.config.reset {
                Reset::Earliest => Position::Sought(EARLIEST),
                Reset::Latest => Position::Sought(LATEST),
                Reset::Fail => return Err(ConsumeError::OutOfRange(offset)),
            };
            assigned.trail = EpochTrail::default();
            assigned.paused_until_ms = now_ms;
            return Ok(Reaction::Retry);
        }
        match reaction(code) {
            Reaction::GiveUp => Err(ConsumeError::Refused(code)),
            again => Ok(again),
        }
    }

    /// Notes that no answer came.
    pub fn lost(&mut self, partition: &TopicPartition, now_ms: u64) {
        self.release(partition);
        if let Some(assigned) = self.partitions.get_mut(partition) {
            assigned.paused_until_ms = now_ms + self.config.retry_pause_ms;
        }
    }

    /// Takes what was fetched, hands each record on, and moves the position behind it.
    /// Returns how many records were handed on.
    ///
    /// # Errors
    /// [`ConsumeError::Records`] if a batch cannot be read; the position stays before it.
    pub fn fetched(
        &mut self,
        partition: &TopicPartition,
        fetched: FetchedPartition<'_>,
        mut hand_on: impl FnMut(&BatchView<'_>, &Record<'_>),
    ) -> Result<u64, ConsumeError> {
        self.fetched_while(partition, fetched, |batch, record| {
            hand_on(batch, record);
            true
        })
    }

    /// As [`Consumer::fetched`]. Once `hand_on` returns `false`, it begins no further batch.
    pub(crate) fn fetched_while(
        &mut self,
        partition: &TopicPartition,
        fetched: FetchedPartition<'_>,
        mut hand_on: impl FnMut(&BatchView<'_>, &Record<'_>) -> bool,
    ) -> Result<u64, ConsumeError> {
        self.release(partition);
        let Some(assigned) = self.partitions.get_mut(partition) else {
            return Ok(0);
        };
        assigned.paused_until_ms = 0;
        assigned.high_watermark = fetched.high_watermark;
        let Position::At(mut position) = assigned.position else {
            return Ok(0);
        };
        let mut aborted = AbortFilter::new(self.config.isolation, fetched.aborted);
        let mut count = 0;
        let mut whole = 0_usize;
        let mut goes_on = true;
        for batch in Batches::new(fetched.records) {
            let outcome = batch.and_then(|batch| {
                batch.verify()?;
                let visible = aborted.is_visible(&batch)?;
                if batch.last_offset() >= position {
                    let first = position.max(batch.base_offset());
                    assigned.trail.read(batch.partition_leader_epoch(), first);
                }
                if visible && batch.last_offset() >= position {
                    for record in batch.records(&mut self.scratch, self.config.limits)? {
                        let record = record?;
                        if record.offset >= position {
                            goes_on = hand_on(&batch, &record);
                            count += 1;
                            position = Offset(record.offset.0.saturating_add(1));
                        }
                    }
                }
                position = position.max(batch.next_offset());
                whole += 1;
                Ok(())
            });
            assigned.position = Position::At(position);
            match outcome {
                Ok(()) if goes_on => {}
                Ok(()) => break,
                // The rest of a cut batch comes with the next fetch, if something came before it.
                Err(RecordsError::Truncated { .. }) if whole > 0 => break,
                Err(error) => return Err(ConsumeError::Records { position, error }),
            }
        }
        Ok(count)
    }

    /// Moves a position behind batches that the caller reads itself.
    pub(crate) fn pass<'b>(
        &mut self,
        partition: &TopicPartition,
        batches: impl Iterator<Item = BatchView<'b>>,
        end: Offset,
    ) {
        let Some(assigned) = self.partitions.get_mut(partition) else {
            return;
        };
        assigned.high_watermark = Some(end);
        for batch in batches {
            if let Position::At(position) = &mut assigned.position {
                assigned.trail.read(
                    batch.partition_leader_epoch(),
                    batch.base_offset().max(*position),
                );
                *position = batch.next_offset().max(*position);
            }
        }
    }

    /// The next time after `now_ms` at which a pause ends.
    pub(crate) fn next_time_ms(&self, now_ms: u64) -> u64 {
        self.pause_ends_ms()
            .filter(|at_ms| *at_ms > now_ms)
            .fold(u64::MAX, u64::min)
    }

    /// When a pause ends, if nothing is under way; `None` if there is no pause.
    pub fn wake_at_ms(&self) -> Option<u64> {
        self.pause_ends_ms().min()
    }

    fn pause_ends_ms(&self) -> impl Iterator<Item = u64> {
        let idle = self.idle.iter();
        idle.map(|partition| self.partitions[partition].paused_until_ms)
    }
}

/// Walks along a fetch's batches and knows which belong to aborted transactions.
struct AbortFilter<'a> {
    isolation: Isolation,
    /// Not reached yet, by first offset.
    ahead: Vec<&'a AbortedTransaction>,
    /// Producers whose transaction is aborted by a marker that comes later.
    open: BTreeSet<ProducerId>,
}

impl<'a> AbortFilter<'a> {
    fn new(isolation: Isolation, aborted: &'a [AbortedTransaction]) -> Self {
        let mut ahead: Vec<_> = aborted.iter().collect();
        // The first at the end, to be popped.
        ahead.sort_unstable_by(|a, b| b.cmp(a));
        AbortFilter {
            isolation,
            ahead,
            open: BTreeSet::new(),
        }
    }

    fn is_visible(&mut self, batch: &BatchView<'_>) -> Result<bool, RecordsError> {
        while self
            .ahead
            .last()
            .is_some_and(|next| next.first_offset <= batch.last_offset())
        {
            self.open
                .extend(self.ahead.pop().map(|begun| begun.producer_id));
        }
        let Some(producer) = batch.producer_id() else {
            return Ok(!batch.attributes().is_control());
        };
        if batch.attributes().is_control() {
            let marker = EndTransactionMarker::of_batch(batch)?;
            if marker.is_some_and(|marker| marker.kind == ControlKind::Abort) {
                self.open.remove(&producer);
            }
            return Ok(false);
        }
        let hidden = self.isolation == Isolation::ReadCommitted
            && batch.attributes().is_transactional()
            && self.open.contains(&producer);
        Ok(!hidden)
    }
}

#[cfg(test)]
mod tests;
