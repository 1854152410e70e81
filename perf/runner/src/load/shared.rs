//! What the threads of a crew share: the job, the clock and a few counters.

use std::num::NonZeroU64;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::atomic::Ordering::{Relaxed, SeqCst};
use std::sync::atomic::{AtomicU64, AtomicUsize};
use std::sync::{Arc, OnceLock};
use std::thread::sleep;
use std::time::{Duration, Instant};

use streambus_client::blocking::Client;
use streambus_client::partition::TopicPartition;

use super::payload::{Lines, Payload};
use super::{Job, Tally, Volume, Window};
use crate::connect::{Endpoint, REQUEST_TIMEOUT, Routes, address_text};
use crate::error::PerfError;
use crate::stalls::{STALL_NS, Span};
use crate::units::nanos;

/// How long a thread goes on without progress. Kafka needs 10 s to notice a dead node.
pub(super) const PATIENCE: Duration = Duration::from_mins(1);
/// The longest wait of a thread before it looks whether the run has ended.
pub(super) const NAP: Duration = Duration::from_millis(50);
/// The pause before a retry. It bounds how exactly a failover is timed.
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(10);

/// A [`Volume`] that threads add to.
#[derive(Debug, Default)]
pub(super) struct Counter {
    records: AtomicU64,
    bytes: AtomicU64,
}

impl Counter {
    fn add(&self, volume: Volume) {
        self.records.fetch_add(volume.records, Relaxed);
        self.bytes.fetch_add(volume.bytes, Relaxed);
    }

    pub(super) fn load(&self) -> Volume {
        Volume {
            records: self.records.load(Relaxed),
            bytes: self.bytes.load(Relaxed),
        }
    }
}

/// Times are nanoseconds since `start`.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) job: Job,
    pub(super) endpoint: Endpoint,
    /// The leaders before the start.
    pub(super) routes: Routes,
    pub(super) payload: Payload,
    pub(super) start: OnceLock<Instant>,
    /// The window. Its end only ever moves to an earlier time.
    pub(super) from_ns: u64,
    until_ns: AtomicU64,
    step_ns: u64,
    /// A longer wait for an acknowledgement is a stall.
    stall_ns: Option<u64>,
    /// The end offsets of the partitions, once the producers of all machines have ended.
    pub(super) ends: OnceLock<Vec<i64>>,
    pub(super) failure: OnceLock<PerfError>,
    pub(super) preparing: AtomicUsize,
    pub(super) producing: AtomicUsize,
    /// Partitions whose backlog a reader has not read yet.
    pub(super) behind: AtomicUsize,
    sent_bytes: AtomicU64,
    pub(super) produced: Counter,
    pub(super) consumed: Counter,
}

impl Shared {
    pub(super) fn new(
        job: Job,
        endpoint: Endpoint,
        routes: Routes,
        lines: Option<Arc<Lines>>,
    ) -> Self {
        let window = if job.window.bytes_min > 0 {
            Window::OPEN
        } else {
            job.window
        };
        let produce = &job.workload.produce;
        // In a closed loop with several requests in flight, long waits are only its own queue.
        let has_stalls = produce.rate.is_some() || produce.in_flight == 1;
        Shared {
            stall_ns: has_stalls.then(|| STALL_NS + produce.linger_us.saturating_mul(1_000)),
            payload: Payload::new(&job.workload, job.keys_each, lines),
            start: OnceLock::new(),
            from_ns: nanos(job.window.warm_up),
            until_ns: nanos(window.warm_up + window.duration).into(),
            step_ns: job.window.step_ns(),
            ends: OnceLock::new(),
            failure: OnceLock::new(),
            preparing: 0.into(),
            producing: 0.into(),
            behind: 0.into(),
            sent_bytes: 0.into(),
            produced: Counter::default(),
            consumed: Counter::default(),
            job,
            endpoint,
            routes,
        }
    }

    /// A client for partitions of one leader, and their names. Its first connection serves them.
    pub(super) fn client(
        &self,
        partitions: &[u32],
    ) -> Result<(Client, Vec<TopicPartition>), PerfError> {
        let leader = address_text(&self.routes.leaders[partitions[0] as usize]);
        let addresses = format!("{leader},{}", self.endpoint.bootstrap);
        let mut client =
            self.endpoint
                .client_at(&addresses, self.job.workload.timeout(), self.polls())?;
        let topic = client.wait_for_topic(&self.job.topic)?.name;
        let name = |index: &u32| TopicPartition::new(Arc::clone(&topic), index.cast_signed());
        Ok((client, partitions.iter().map(name).collect()))
    }

    /// A client for partitions of any leader.
    pub(super) fn cluster_client(&self) -> Result<Client, PerfError> {
        let endpoint = &self.endpoint;
        Ok(endpoint.client_at(&endpoint.bootstrap, REQUEST_TIMEOUT, self.polls())?)
    }

    fn polls(&self) -> bool {
        self.job.workload.connections.polls
    }

    /// Lets the time until a producer's next record pass.
    pub(super) fn pause(&self, time: Duration) {
        if !self.polls() {
            return sleep(time);
        }
        let began = Instant::now();
        while began.elapsed() < time {
            std::thread::yield_now();
        }
    }

    /// Ends all threads. The first failure is the one that is reported.
    pub(super) fn fail(&self, error: PerfError) {
        let _ = self.failure.set(error);
    }

    /// Does a thread's work. An error or a panic ends all threads.
    pub(super) fn guard(&self, work: impl FnOnce(&mut Tally) -> Result<(), PerfError>) -> Tally {
        // Otherwise the kernel wakes a sleeper up to 50 µs late, which would count as latency.
        let _ = rustix::thread::set_current_timer_slack(Some(NonZeroU64::MIN));
        let mut tally = Tally::default();
        let panicked = |_| {
            Err(PerfError::Failed(
                "a thread of the load panicked".to_owned(),
            ))
        };
        let outcome = catch_unwind(AssertUnwindSafe(|| work(&mut tally)));
        if let Err(error) = outcome.unwrap_or_else(panicked) {
            self.fail(error);
        }
        tally
    }

    pub(super) fn go_on(&self) -> Result<(), PerfError> {
        self.failure
            .get()
            .map_or(Ok(()), |_| Err(PerfError::Interrupted))
    }

    /// Reports this thread as ready, and returns at the start.
    pub(super) fn wait_for_start(&self) -> Result<(), PerfError> {
        self.preparing.fetch_sub(1, SeqCst);
        loop {
            self.go_on()?;
            if let Some(start) = self.start.get() {
                sleep(start.saturating_duration_since(Instant::now()));
                return Ok(());
            }
            sleep(RETRY_PAUSE);
        }
    }

    pub(super) fn now_ns(&self) -> u64 {
        self.start.get().map_or(0, |start| nanos(start.elapsed()))
    }

    pub(super) fn until_ns(&self) -> u64 {
        self.until_ns.load(Relaxed)
    }

    pub(super) fn is_over(&self) -> bool {
        self.start.get().is_some() && self.now_ns() >= self.until_ns()
    }

    pub(super) fn end_window(&self) {
        self.until_ns.fetch_min(self.now_ns(), SeqCst);
    }

    pub(super) fn end_window_if_drained(&self) {
        if self.behind.load(SeqCst) == 0 {
            self.end_window();
        }
    }

    #[inline]
    pub(super) fn measures(&self, time_ns: u64) -> bool {
        (self.from_ns..self.until_ns()).contains(&time_ns)
    }

    /// Counts bytes against the job's limit. Returns false if they reach it.
    pub(super) fn may_send_more(&self, bytes: u64) -> bool {
        let sent = self.sent_bytes.fetch_add(bytes, Relaxed) + bytes;
        let window = self.job.window;
        let machines = u64::from(self.job.share.1);
        if (sent - bytes..sent).contains(&(window.bytes_min / machines)) && window.bytes_min > 0 {
            let usual_end_ns = nanos(window.warm_up + window.duration);
            self.until_ns
                .fetch_min(usual_end_ns.max(self.now_ns()), SeqCst);
        }
        let is_below = sent < self.job.bytes_max / machines;
        if !is_below {
            self.end_window();
        }
        is_below
    }

    pub(super) fn is_at_limit(&self) -> bool {
        self.sent_bytes.load(Relaxed) >= self.job.bytes_max / u64::from(self.job.share.1)
    }

    fn step_of(&self, time_ns: u64) -> Option<usize> {
        let step = || ((time_ns - self.from_ns) / self.step_ns) as usize;
        self.measures(time_ns).then(step)
    }

    /// Counts records that were acknowledged now. The first of them was due at `due_ns`.
    pub(super) fn count_produced(&self, tally: &mut Tally, volume: Volume, due_ns: u64, now: u64) {
        self.produced.add(volume);
        if self.stall_ns.is_some_and(|most| now > due_ns + most) && self.measures(due_ns) {
            tally.stalls.push(Span::new(due_ns, now));
        }
        if let Some(step) = self.step_of(now) {
            let slice = tally.slice(step);
            slice.produced += volume;
            slice.latency_max_ns = slice.latency_max_ns.max(now.saturating_sub(due_ns));
        } else if self.measures(due_ns) {
            self.count_late_wait(tally, now.saturating_sub(due_ns));
        }
    }

    /// Shows a wait that outlasts the window in the last whole step of the timeline.
    pub(super) fn count_late_wait(&self, tally: &mut Tally, waited_ns: u64) {
        let steps = self.until_ns().saturating_sub(self.from_ns) / self.step_ns;
        let slice = tally.slice(steps.saturating_sub(1) as usize);
        slice.latency_max_ns = slice.latency_max_ns.max(waited_ns);
    }

    pub(super) fn count_consumed(&self, tally: &mut Tally, volume: Volume, now: u64) {
        self.consumed.add(volume);
        if let Some(step) = self.step_of(now) {
            tally.slice(step).consumed += volume;
        }
    }
}

/// The failure of a thread that has made no progress for [`PATIENCE`].
pub(super) fn stopped_serving(why: &str) -> PerfError {
    let seconds = PATIENCE.as_secs();
    PerfError::Failed(format!(
        "the broker stopped serving during the run, and was not back after {seconds} s: {why}"
    ))
}
