//! Asks one broker of the source for the partitions that it leads.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::messages::FetchRequest;
use streambus_proto::messages::fetch_request::{FetchPartition, FetchTopic};
use streambus_proto::messages::fetch_response::PartitionData;
use streambus_proto::records::BatchHeader;
use streambus_rules::mirror_pull::PullStep;
use streambus_rules::throttle::{Rates, Throttle};

use super::appender::{self, Delivery, Piece};
use super::slot::{Slot, Ticket};
use crate::error::{MirrorError, Result, check};
use crate::link::{ActiveLink, lock, spawn};
use crate::requests::{ENDS, STARTS, epoch_ends, now_ms, offsets_at};
use crate::source::Source;

/// How long the source waits for records. A partition that is new to a fetcher waits as long.
const WAIT_MS: i32 = 500;
/// The pause of a fetcher whose partitions all wait for the dispatcher.
const IDLE_PAUSE: Duration = Duration::from_millis(20);
/// The size of one fetch. A round trip of 30 ms then allows 280 MB/s from each broker.
const FETCH_BYTES_MAX: u64 = 8 << 20;
/// The size of one fetch of each fetcher together. A link holds about four times as much.
const LINK_BYTES_MAX: u64 = 64 << 20;
/// With a limit, a fetch takes the bytes of a tenth of a second, so that the flow is even.
const FETCHES_PER_SECOND: u64 = 10;

/// This node's part of a link's bandwidth.
pub(super) struct Bandwidth {
    /// Bytes a second, or 0 for no limit.
    rate: AtomicU64,
    fetchers: AtomicUsize,
    throttle: Mutex<Throttle<()>>,
    began: Instant,
}

impl Default for Bandwidth {
    fn default() -> Bandwidth {
        Bandwidth {
            rate: AtomicU64::new(0),
            fetchers: AtomicUsize::new(1),
            throttle: Mutex::default(),
            began: Instant::now(),
        }
    }
}

impl Bandwidth {
    /// The node's part of the limit is its part of the partitions.
    pub(super) fn share(&self, rate: u64, own: usize, in_all: i32) {
        let part = u128::from(rate) * own as u128 / u128::from(in_all.unsigned_abs().max(1));
        self.rate.store(
            u64::try_from(part).unwrap_or(rate).max(1),
            Ordering::Relaxed,
        );
    }

    pub(super) fn split(&self, fetchers: usize) {
        self.fetchers.store(fetchers.max(1), Ordering::Relaxed);
    }

    fn rate(&self) -> Option<u64> {
        Some(self.rate.load(Ordering::Relaxed)).filter(|rate| *rate > 0)
    }

    fn fetch_bytes(&self) -> i32 {
        let in_all = self
            .rate()
            .map_or(u64::MAX, |rate| rate / FETCHES_PER_SECOND);
        let own = in_all.min(LINK_BYTES_MAX) / self.fetchers.load(Ordering::Relaxed) as u64;
        i32::try_from(own.clamp(1, FETCH_BYTES_MAX)).unwrap_or(i32::MAX)
    }

    /// Waits until the limit allows these bytes.
    fn pay(&self, bytes: usize, link: &ActiveLink) {
        while let Some(rate) = self.rate().filter(|_| !link.is_over()) {
            let rates = Rates {
                in_all: Some(rate),
                to_follower: None,
            };
            let taken = lock(&self.throttle).take((), bytes, rates, self.began.elapsed());
            match taken {
                Ok(()) => return,
                Err(pause) => std::thread::sleep(pause),
            }
        }
    }
}

type Assignment = Mutex<Vec<Arc<Slot>>>;
type Tickets = Vec<(Arc<Slot>, Ticket)>;

/// The dispatcher's handle of a fetcher. Its threads end when this is dropped.
pub(super) struct Fetcher(Arc<Assignment>);

impl Fetcher {
    pub(super) fn start(
        link: &Arc<ActiveLink>,
        address: String,
        slots: Vec<Arc<Slot>>,
        bandwidth: &Arc<Bandwidth>,
    ) -> Result<Fetcher> {
        let slots = Arc::new(Mutex::new(slots));
        let (deliveries, arrivals) = sync_channel(1);
        let appended = Arc::clone(link);
        spawn("mirror-append", move || appender::run(&appended, &arrivals))?;
        let fetching = FetchLoop {
            link: Arc::clone(link),
            source: Source::new(address, link),
            slots: Arc::downgrade(&slots),
            bandwidth: Arc::clone(bandwidth),
            deliveries,
            first: 0,
        };
        spawn("mirror-fetch", move || fetching.run())?;
        Ok(Fetcher(slots))
    }

    pub(super) fn assign(&self, slots: Vec<Arc<Slot>>) {
        *lock(&self.0) = slots;
    }
}

struct FetchLoop {
    link: Arc<ActiveLink>,
    source: Source,
    slots: Weak<Assignment>,
    bandwidth: Arc<Bandwidth>,
    deliveries: SyncSender<Delivery>,
    /// The partition that comes first in the next fetch: the one after the last that got bytes. So
    /// one with a backlog starves no other.
    first: usize,
}

/// The slots whose next request is of one kind.
fn tickets(slots: &[Arc<Slot>], is_wanted: impl Fn(PullStep) -> bool) -> Tickets {
    let wanted = |slot: &Arc<Slot>| {
        let ticket = slot
            .state()
            .ticket()
            .filter(|ticket| is_wanted(ticket.step))?;
        Some((Arc::clone(slot), ticket))
    };
    slots.iter().filter_map(wanted).collect()
}

impl FetchLoop {
    fn run(mut self) {
        while let Some(assigned) = self.slots.upgrade().filter(|_| !self.link.is_over()) {
            let slots = lock(&assigned).clone();
            drop(assigned);
            if let Err(error) = self.round(&slots) {
                for slot in &*slots {
                    slot.state().pull.doubt();
                }
                self.link.failed(&error);
                self.link.wake();
            }
        }
    }

    fn round(&mut self, slots: &[Arc<Slot>]) -> Result<()> {
        self.compare(&tickets(slots, |step| {
            matches!(step, PullStep::Compare { .. })
        }))?;
        self.bound(&tickets(slots, |step| step == PullStep::Bound))?;
        let mut wanted = tickets(slots, |step| matches!(step, PullStep::Fetch { .. }));
        if wanted.is_empty() {
            std::thread::sleep(IDLE_PAUSE);
            return Ok(());
        }
        self.first %= wanted.len();
        wanted.rotate_left(self.first);
        self.fetch(&wanted)
    }

    /// The source has refused one partition.
    fn refused(&self, slot: &Slot, error: &MirrorError) {
        slot.state().pull.doubt();
        self.link.metrics.failures.increment(1);
        self.link.failed(error);
        self.link.wake();
    }

    fn compare(&mut self, wanted: &Tickets) -> Result<()> {
        let question = |(slot, ticket): &(Arc<Slot>, Ticket)| match ticket.step {
            PullStep::Compare { current, last } => Some((slot.partition.clone(), current, last)),
            _ => None,
        };
        let questions: Vec<_> = wanted.iter().filter_map(question).collect();
        if questions.is_empty() {
            return Ok(());
        }
        let mut ends = self
            .source
            .ask(|client| epoch_ends(client, None, &questions))?;
        for (slot, ticket) in wanted {
            match ends
                .remove(&slot.partition)
                .unwrap_or_else(|| Err(unanswered(slot)))
            {
                Ok((epoch, end)) => {
                    slot.answer(*ticket, |it| it.pull.compared(epoch, end));
                }
                Err(error) => self.refused(slot, &error),
            }
        }
        Ok(())
    }

    fn bound(&mut self, wanted: &Tickets) -> Result<()> {
        let partitions: Vec<TopicPartition> = wanted
            .iter()
            .map(|(slot, _)| slot.partition.clone())
            .collect();
        if partitions.is_empty() {
            return Ok(());
        }
        let (starts, ends) = self.source.ask(|client| {
            let starts = offsets_at(client, None, &partitions, STARTS)?;
            Ok((starts, offsets_at(client, None, &partitions, ENDS)?))
        })?;
        for (slot, ticket) in wanted {
            match starts.get(&slot.partition).zip(ends.get(&slot.partition)) {
                Some((start, end)) => {
                    slot.answer(*ticket, |it| it.pull.bounded(*start, *end));
                }
                None => self.refused(slot, &unanswered(slot)),
            }
        }
        Ok(())
    }

    fn fetch(&mut self, wanted: &Tickets) -> Result<()> {
        let request = request(wanted, self.bandwidth.fetch_bytes());
        let reply = self.source.ask(|client| Ok(client.call(None, &request)?))?;
        let answer = reply.read()?;
        check("the source", answer.error_code, None)?;
        // From version 13 on, an answer names topics by their ids.
        let is_by_id = reply.version() >= 13;
        let places = wanted.iter().map(|one| {
            let Slot {
                partition,
                source_id,
                ..
            } = &*one.0;
            let key = if is_by_id {
                (*source_id, "")
            } else {
                (TopicId::ZERO, &*partition.topic)
            };
            ((key, partition.index), one)
        });
        let places: BTreeMap<_, _> = places.collect();
        let (mut pieces, mut place) = (Vec::new(), 0);
        for topic in &answer.responses {
            for data in &topic.partitions {
                let key = ((topic.topic_id, &*topic.topic), data.partition_index);
                if let Some((slot, ticket)) = places.get(&key).copied() {
                    pieces.extend(self.take(slot, *ticket, &data, place));
                }
                place += 1;
            }
        }
        drop(answer);
        if let Some(last) = pieces.last() {
            let served = wanted
                .iter()
                .position(|(slot, _)| Arc::ptr_eq(slot, &last.slot));
            self.first += served.unwrap_or(0) + 1;
            let bytes = pieces.iter().map(|piece| piece.bytes.len()).sum();
            self.bandwidth.pay(bytes, &self.link);
            // The appender ends only after this thread.
            let _ = self.deliveries.send(Delivery { reply, pieces });
        }
        Ok(())
    }

    /// What is to be appended of one partition's answer, the one at this place in the reply.
    fn take(
        &self,
        slot: &Arc<Slot>,
        ticket: Ticket,
        data: &PartitionData<'_>,
        place: usize,
    ) -> Option<Piece> {
        if ErrorCode::from_i16(data.error_code) == ErrorCode::OffsetOutOfRange {
            slot.answer(ticket, |state| {
                state.pull.out_of_range();
                Ok(())
            });
            return None;
        }
        if data.error_code != 0 {
            let what = format!("{} at the source", slot.partition);
            self.refused(slot, &check(&what, data.error_code, None).err()?);
            return None;
        }
        let (records, high_watermark) = (
            data.records.bytes().unwrap_or_default(),
            Offset(data.high_watermark),
        );
        slot.answer(ticket, |state| {
            let before = state.pull.position();
            let bytes = state.pull.fetched(records, high_watermark, now_ms())?;
            let end = state.pull.position().end;
            // An empty log moves to the end of an empty source.
            if bytes.is_empty() && (end == state.queued_end || end < high_watermark) {
                return Ok(None);
            }
            let log_start = before.epoch.is_none().then_some(before.end);
            let first = records.get(bytes.clone()).and_then(BatchHeader::read);
            Ok(Some(Piece {
                slot: Arc::clone(slot),
                generation: state.generation,
                expected_end: std::mem::replace(&mut state.queued_end, end),
                log_start,
                begins_early: first.is_some_and(|first| Some(first.base_offset) < log_start),
                place,
                bytes,
            }))
        })?
    }
}

fn unanswered(slot: &Slot) -> MirrorError {
    MirrorError::Conflict(format!("the source does not answer for {}", slot.partition))
}

/// A fetch in the order of the tickets.
fn request(wanted: &Tickets, bytes_max: i32) -> FetchRequest<'static> {
    let partition = |(slot, ticket): &(Arc<Slot>, Ticket)| match ticket.step {
        PullStep::Fetch { current, offset } => Some(FetchPartition {
            partition: slot.partition.index,
            current_leader_epoch: current.0,
            fetch_offset: offset.0,
            partition_max_bytes: bytes_max,
            ..Default::default()
        }),
        _ => None,
    };
    let runs = wanted.chunk_by(|(one, _), (next, _)| one.local_id == next.local_id);
    let topics = runs.map(|run| FetchTopic {
        topic: run[0].0.partition.topic.to_string().into(),
        topic_id: run[0].0.source_id,
        partitions: run.iter().filter_map(partition).collect(),
    });
    FetchRequest {
        max_wait_ms: WAIT_MS,
        min_bytes: 1,
        max_bytes: bytes_max,
        topics: topics.collect(),
        ..Default::default()
    }
}
