//! Fetches from one broker of the source, for the partitions that this broker leads.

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

/// The `max.wait.ms` of a fetch. A newly assigned partition may wait this long for its first fetch.
const WAIT_MS: i32 = 500;
/// The pause of a fetcher whose partitions all wait for the dispatcher.
const IDLE_PAUSE: Duration = Duration::from_millis(20);
/// The size of one fetch. A round trip of 30 ms then allows 280 MB/s from each broker.
const FETCH_BYTES_MAX: u64 = 8 << 20;
/// The sum of the fetch sizes of a link's fetchers. The link buffers about four times as much.
const LINK_BYTES_MAX: u64 = 64 << 20;
/// Under a bandwidth limit, a fetch takes a tenth of a second's bytes, so that the flow is even.
const FETCHES_PER_SECOND: u64 = 10;

/// This node's share of a link's bandwidth limit. All fetchers of the link draw from it.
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
    /// A node that leads 3 of the link's 12 partitions gets a quarter of the link's rate.
    pub(super) fn set_node_share(&self, rate: u64, led_partitions: usize, total_partitions: i32) {
        let total_partitions = u128::from(total_partitions.unsigned_abs().max(1));
        let part = u128::from(rate) * led_partitions as u128 / total_partitions;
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

    /// The `max.bytes` of one fetcher's next fetch.
    fn fetch_bytes(&self) -> i32 {
        let node_bytes = self
            .rate()
            .map_or(u64::MAX, |rate| rate / FETCHES_PER_SECOND);
        let fetchers = self.fetchers.load(Ordering::Relaxed) as u64;
        let fetcher_bytes = node_bytes.min(LINK_BYTES_MAX) / fetchers;
        i32::try_from(fetcher_bytes.clamp(1, FETCH_BYTES_MAX)).unwrap_or(i32::MAX)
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

/// The dispatcher's handle of a fetcher. Dropping the handle ends the fetcher and its appender.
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
    /// The index of the slot that comes first in the next fetch: the one after the last slot that
    /// got bytes. So a partition with a backlog cannot starve the others.
    first_slot: usize,
}

/// The slots whose next request satisfies `is_wanted`, each with that request.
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

    /// Sends each slot's next request to the source, with one request for all slots of a kind.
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

    /// Counts that the source has refused a partition. The dispatcher then looks for its leader.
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

    /// Sends `OffsetForLeaderEpoch`, to detect that the source has truncated its log (KIP-320).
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
            // The leader may have changed, so its predecessor's end no longer counts.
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

    /// Sends `ListOffsets`, to check that each slot's next offset lies within the source's log.
    fn check_log_ranges(&mut self, requests: &SlotRequests) -> Result<()> {
        let (ranges, gaps) = self.list_log_ranges(requests)?.partial();
        for (slot, request) in requests {
            let range = ranges.get(&slot.partition);
            slot.state().known_end = range.map(|range| range.end);
            match range {
                Some(range) => {
                    let applied =
                        slot.apply_response(*request, |it| it.pull.bounded(range.start, range.end));
                    if applied.is_none() {
                        self.link.wake_dispatcher();
                    }
                }
                None => slot.state().pull.doubt(),
            }
        }
        self.record_unanswered(&gaps);
        Ok(())
    }

    /// Asks a new leader for its high watermarks. A partition for which the leader has none yet is
    /// fetched anyway, and the next round asks again.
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

    /// Sends one fetch request, and queues the new batches for the appender.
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
            // The send blocks while the appender is behind. The appender outlives this thread.
            let _ = self.deliveries.send(appends);
        }
        Ok(())
    }

    /// Advances a slot by its part of a fetch response. Returns what must be appended, if anything.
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
            // A response without batches matters in one case: the source's log is empty and begins
            // beyond the local one. An empty append then moves the empty local log to that offset.
            if bytes.is_empty() && (end == state.queued_end || end < high_watermark) {
                return Ok(None);
            }
            let log_start = before.epoch.is_none().then_some(before.end);
            let first = records.get(bytes.clone()).and_then(BatchHeader::read);
            let expected_end = state.queued_end;
            state.queued_end = end;
            Ok(Some(PendingAppend {
                slot: Arc::clone(slot),
                generation: state.generation,
                expected_end,
                log_start,
                begins_before_log_start: first
                    .is_some_and(|first| Some(first.base_offset) < log_start),
                fetched: fetched.clone(),
                bytes,
            }))
        })?
    }
}

/// The offset at which a mirror counts as caught up, and stops watching for lost tombstones.
///
/// A new leader may return an old high watermark in a fetch. For example, the fetch says 601 while
/// 1,000 records are committed. So until `ListOffsets` has given a `known` end, the result is one
/// more than the fetch says, which the mirror cannot reach.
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
