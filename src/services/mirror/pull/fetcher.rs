//! Asks one broker of the source for the partitions that it leads.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::sync::mpsc::{SyncSender, sync_channel};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use streambus_client::blocking::{
    EpochQuery, FetchBounds, FetchPosition, FetchedBatches, LogRanges,
};
use streambus_client::consumer::Isolation;
use streambus_client::error::Refusal;
use streambus_client::gathered::{Gap, Gathered};
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::BatchHeader;
use streambus_rules::mirror_pull::PullStep;
use streambus_rules::throttle::{Rates, Throttle};

use super::appender::{self, PendingAppend};
use super::slot::{Slot, SlotRequest};
use crate::error::{MirrorError, Result};
use crate::link::{ActiveLink, lock, spawn};
use crate::requests::now_ms;
use crate::source::SourceClient;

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
    pub(super) fn set_node_share(&self, rate: u64, own: usize, in_all: i32) {
        let part = u128::from(rate) * own as u128 / u128::from(in_all.unsigned_abs().max(1));
        self.rate.store(
            u64::try_from(part).unwrap_or(rate).max(1),
            Ordering::Relaxed,
        );
    }

    pub(super) fn set_fetcher_count(&self, fetchers: usize) {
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
    fn wait_for_quota(&self, bytes: usize, link: &ActiveLink) {
        while let Some(rate) = self.rate().filter(|_| !link.is_shut_down()) {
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
type SlotRequests = Vec<(Arc<Slot>, SlotRequest)>;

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
            source: SourceClient::new(address, link),
            slots: Arc::downgrade(&slots),
            bandwidth: Arc::clone(bandwidth),
            deliveries,
            first_slot: 0,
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
    source: SourceClient,
    slots: Weak<Assignment>,
    bandwidth: Arc<Bandwidth>,
    deliveries: SyncSender<Vec<PendingAppend>>,
    /// The partition that comes first in the next fetch: the one after the last that got bytes. So
    /// one with a backlog starves no other.
    first_slot: usize,
}

/// The slots whose next request is of one kind.
fn next_requests(slots: &[Arc<Slot>], is_wanted: impl Fn(PullStep) -> bool) -> SlotRequests {
    let requests = |slot: &Arc<Slot>| {
        let request = slot
            .state()
            .next_request()
            .filter(|request| is_wanted(request.step))?;
        Some((Arc::clone(slot), request))
    };
    slots.iter().filter_map(requests).collect()
}

impl FetchLoop {
    fn run(mut self) {
        while let Some(assigned) = self.slots.upgrade().filter(|_| !self.link.is_shut_down()) {
            let slots = lock(&assigned).clone();
            drop(assigned);
            if let Err(error) = self.run_round(&slots) {
                for slot in &*slots {
                    slot.state().pull.doubt();
                }
                self.link.record_failure(&error);
                self.link.wake_dispatcher();
            }
        }
    }

    fn run_round(&mut self, slots: &[Arc<Slot>]) -> Result<()> {
        self.compare_leader_epochs(&next_requests(slots, |step| {
            matches!(step, PullStep::Compare { .. })
        }))?;
        self.check_log_ranges(&next_requests(slots, |step| step == PullStep::Bound))?;
        let mut requests = next_requests(slots, |step| matches!(step, PullStep::Fetch { .. }));
        if requests.is_empty() {
            std::thread::sleep(IDLE_PAUSE);
            return Ok(());
        }
        self.first_slot %= requests.len();
        requests.rotate_left(self.first_slot);
        self.refresh_known_ends(&requests)?;
        self.fetch(&requests)
    }

    /// The source has refused a partition.
    fn record_refusal(&self, error: &MirrorError) {
        self.link.metrics.failures.increment(1);
        self.link.record_failure(error);
        self.link.wake_dispatcher();
    }

    fn record_unanswered(&self, gaps: &[Gap]) {
        for gap in gaps {
            self.record_refusal(&MirrorError::Conflict(format!(
                "the source does not answer for {gap}"
            )));
        }
    }

    fn compare_leader_epochs(&mut self, requests: &SlotRequests) -> Result<()> {
        let to_query = |(slot, request): &(Arc<Slot>, SlotRequest)| match request.step {
            PullStep::Compare { current, last } => Some(EpochQuery {
                partition: slot.partition.clone(),
                current,
                wanted: last,
            }),
            _ => None,
        };
        let queries: Vec<_> = requests.iter().filter_map(to_query).collect();
        if queries.is_empty() {
            return Ok(());
        }
        let ends = self
            .source
            .request(|client| Ok(client.epoch_ends_at(None, &queries)?))?;
        let (ends, gaps) = ends.partial();
        for (slot, request) in requests {
            // The leader may be another one.
            slot.state().known_end = None;
            match ends.get(&slot.partition) {
                Some(&(epoch, end)) => {
                    slot.apply_response(*request, |it| it.pull.compared(epoch, end));
                }
                None => slot.state().pull.doubt(),
            }
        }
        self.record_unanswered(&gaps);
        Ok(())
    }

    fn check_log_ranges(&mut self, requests: &SlotRequests) -> Result<()> {
        let (ranges, gaps) = self.list_log_ranges(requests)?.partial();
        for (slot, request) in requests {
            let range = ranges.get(&slot.partition);
            slot.state().known_end = range.map(|range| range.end);
            match range {
                Some(range) => {
                    if slot
                        .apply_response(*request, |it| it.pull.bounded(range.start, range.end))
                        .is_none()
                    {
                        self.link.wake_dispatcher();
                    }
                }
                None => slot.state().pull.doubt(),
            }
        }
        self.record_unanswered(&gaps);
        Ok(())
    }

    /// Asks a new leader where its logs end. One that does not know yet is fetched from anyway, and
    /// asked again in the next round.
    fn refresh_known_ends(&mut self, requests: &SlotRequests) -> Result<()> {
        let unsure = requests
            .iter()
            .filter(|(slot, _)| slot.state().known_end.is_none());
        let unsure: SlotRequests = unsure.cloned().collect();
        let (ranges, _) = self.list_log_ranges(&unsure)?.partial();
        for (slot, _) in unsure {
            slot.state().known_end = ranges.get(&slot.partition).map(|range| range.end);
        }
        Ok(())
    }

    fn list_log_ranges(&mut self, requests: &SlotRequests) -> Result<Gathered<LogRanges>> {
        if requests.is_empty() {
            return Ok(Gathered::new(LogRanges::new(), Vec::new()));
        }
        let partitions: Vec<TopicPartition> = requests
            .iter()
            .map(|(slot, _)| slot.partition.clone())
            .collect();
        self.source.request(|client| {
            Ok(client.log_ranges_at(None, &partitions, Isolation::ReadUncommitted)?)
        })
    }

    fn fetch(&mut self, requests: &SlotRequests) -> Result<()> {
        let positions: Vec<_> = requests.iter().filter_map(fetch_position).collect();
        assert_eq!(
            positions.len(),
            requests.len(),
            "each ticket is for a fetch"
        );
        let bytes_max = self.bandwidth.fetch_bytes();
        let bounds = FetchBounds {
            wait_ms_max: WAIT_MS,
            bytes_min: 1,
            bytes_max,
            partition_bytes_max: bytes_max,
        };
        let outcomes = self.source.request(|client| {
            Ok(client.fetch_from(None, &positions, Isolation::ReadUncommitted, bounds)?)
        })?;
        let mut appends = Vec::new();
        let mut served = 0;
        for (place, ((slot, request), outcome)) in requests.iter().zip(outcomes).enumerate() {
            if let Some(append) =
                outcome.and_then(|outcome| self.handle_fetch_response(slot, *request, outcome))
            {
                appends.push(append);
                served = place + 1;
            }
        }
        if !appends.is_empty() {
            self.first_slot += served;
            let bytes = appends.iter().map(|append| append.bytes.len()).sum();
            self.bandwidth.wait_for_quota(bytes, &self.link);
            // The appender ends only after this thread.
            let _ = self.deliveries.send(appends);
        }
        Ok(())
    }

    /// What is to be appended of one partition's answer.
    fn handle_fetch_response(
        &self,
        slot: &Arc<Slot>,
        request: SlotRequest,
        outcome: Result<FetchedBatches, Refusal>,
    ) -> Option<PendingAppend> {
        let fetched = match outcome {
            Ok(fetched) => fetched,
            Err(refusal) if refusal.code == ErrorCode::OffsetOutOfRange => {
                slot.apply_response(request, |state| {
                    state.pull.out_of_range();
                    Ok(())
                });
                return None;
            }
            Err(refusal) => {
                slot.state().pull.doubt();
                self.record_refusal(
                    &refusal
                        .of(format!("{} at the source", slot.partition))
                        .into(),
                );
                return None;
            }
        };
        let records = fetched.as_bytes();
        slot.apply_response(request, |state| {
            let high_watermark = catch_up_offset(fetched.end_at_least(), state.known_end);
            let before = state.pull.position();
            let bytes = state.pull.fetched(records, high_watermark, now_ms())?;
            let end = state.pull.position().end;
            // An empty log moves to the end of an empty source.
            if bytes.is_empty() && (end == state.queued_end || end < high_watermark) {
                return Ok(None);
            }
            let log_start = before.epoch.is_none().then_some(before.end);
            let first = records.get(bytes.clone()).and_then(BatchHeader::read);
            Ok(Some(PendingAppend {
                slot: Arc::clone(slot),
                generation: state.generation,
                expected_end: std::mem::replace(&mut state.queued_end, end),
                log_start,
                begins_before_log_start: first
                    .is_some_and(|first| Some(first.base_offset) < log_start),
                fetched: fetched.clone(),
                bytes,
            }))
        })?
    }
}

/// The offset at which a mirror has caught up, and stops watching for lost tombstones. A new leader
/// may name an old high watermark in a fetch. So until it knows its end, there is one more record.
fn catch_up_offset(of_fetch: Offset, known: Option<Offset>) -> Offset {
    known.map_or(Offset(of_fetch.0.saturating_add(1)), |known| {
        known.max(of_fetch)
    })
}

fn fetch_position((slot, request): &(Arc<Slot>, SlotRequest)) -> Option<FetchPosition> {
    let PullStep::Fetch { current, offset } = request.step else {
        return None;
    };
    Some(FetchPosition {
        partition: slot.partition.clone(),
        topic_id: slot.source_id,
        leader_epoch: Some(current),
        offset,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fetch_alone_never_says_that_a_mirror_has_caught_up() {
        for (known, expected) in [(None, 602), (Some(1_000), 1_000), (Some(500), 601)] {
            assert_eq!(
                catch_up_offset(Offset(601), known.map(Offset)),
                Offset(expected)
            );
        }
    }
}
