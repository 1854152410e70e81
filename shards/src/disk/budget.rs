//! The scheduler of a device: it keeps background work from delaying commits.
//!
//! Commits never wait here. They only report whether they were late. All other work charges its
//! bytes first, and waits for its turn. The rate of that work falls while commits are late, and
//! rises while they are not. So nothing is probed or configured, and a device that changes its
//! speed is followed. A device without commits has no limit.
//!
//! The cores of a device share a few atomic numbers, and never wait for each other. A lost update
//! only shifts one turn.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use super::activities::Activities;
use crate::time::Instant;

const MS: u64 = 1_000_000;
const SECOND: u64 = 1_000 * MS;
/// How long after a commit the next one is expected.
pub const COMMITS_EXPECTED: Duration = Duration::from_secs(1);
/// The time between two corrections of the rate.
const WINDOW_NS: u64 = 50 * MS;
/// A lane reports its commits this often, so that few of them touch shared memory.
const REPORT_NS: u64 = 10 * MS;
/// Unused turns are kept this long. It makes up for timers that ring late.
const BURST_NS: u64 = 2 * MS;
/// What a request costs besides its bytes, counted as bytes.
const REQUEST_BYTES: u64 = 16 << 10;
/// Bytes a second. Background work always gets the larger of the least rate and one part in
/// [`FLOOR_PART`] of the best that the device has done.
const RATE_MIN: u64 = 32 << 20;
const RATE_FIRST: u64 = 256 << 20;
const FLOOR_PART: u64 = 8;
/// Nobody waits for [`DiskWork::Flush`], so it gains nothing from a higher rate.
const FLUSH_RATE_MAX: u64 = 128 << 20;
/// A commit is late if it takes half as long again as on a quiet device, and this much more.
const LATE_NS: u64 = MS / 2;

/// A kind of work beside commits.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskWork {
    /// Flushes and new log files, while they are ahead of the appends.
    Flush,
    /// Reads for a replica that is behind.
    CatchUp,
    /// Reads for consumers.
    ColdRead,
    /// Merges and key compaction.
    Merge,
    /// Verification of tables.
    Scrub,
    /// Work whose backlog would soon stop appends. It is counted, and never waits.
    Urgent,
}

/// How busy kinds of work divide the rate, in the order of [`DiskWork`].
const SHARES: [u64; 5] = [8, 8, 6, 3, 1];

/// What happened since the last correction.
#[derive(Debug, Default)]
struct RateWindow {
    began_ns: AtomicU64,
    commits: AtomicU64,
    late_commits: AtomicU64,
    commit_bytes: AtomicU64,
    other_bytes: AtomicU64,
}

/// The scheduler of one device. All its lanes share it.
#[derive(Debug, Default)]
pub struct DiskScheduler {
    /// The limit of background work beside commits. 0 before the first correction.
    rate: AtomicU64,
    /// For each kind of work, when its next turn begins.
    turns_ns: [AtomicU64; SHARES.len()],
    /// Until when commits are expected.
    commits_until_ns: AtomicU64,
    /// Until when background work may be on the device.
    others_until_ns: AtomicU64,
    /// Recent bytes a second: of commits, and of everything. And the peak of the latter.
    commit_rate: AtomicU64,
    total_rate: AtomicU64,
    peak_rate: AtomicU64,
    window: RateWindow,
    pub(super) activities: Activities,
}

impl DiskScheduler {
    /// Charges a read or a write. Returns how long to wait before it.
    pub fn charge(&self, work: DiskWork, bytes: u64, now: Instant) -> Duration {
        let now_ns = now.as_nanos();
        let cost = bytes + REQUEST_BYTES;
        self.correct(now_ns);
        self.window.other_bytes.fetch_add(cost, Relaxed);
        let turn = self.turns_ns.get(work as usize);
        let begins_ns = turn
            .filter(|_| self.has_commits(now))
            .map_or(now_ns, |turn| {
                turn.fetch_max(now_ns.saturating_sub(BURST_NS), Relaxed);
                let length = per_second(cost, self.rate_of(work, now_ns));
                turn.fetch_add(length, Relaxed).max(now_ns)
            });
        let ends_ns = begins_ns + BURST_NS + per_second(cost, RATE_FIRST);
        self.others_until_ns.fetch_max(ends_ns, Relaxed);
        Duration::from_nanos(begins_ns - now_ns)
    }

    /// Whether a commit may come soon. Requests should be small then, because it would wait for
    /// them in the device's queue.
    pub fn has_commits(&self, now: Instant) -> bool {
        now.as_nanos() < self.commits_until_ns.load(Relaxed)
    }

    /// Whether commits leave most of the device unused.
    pub fn is_idle(&self, now: Instant) -> bool {
        !self.has_commits(now) || self.commit_rate.load(Relaxed) < self.floor()
    }

    fn floor(&self) -> u64 {
        (self.peak_rate.load(Relaxed) / FLOOR_PART).max(RATE_MIN)
    }

    fn rate(&self) -> u64 {
        match self.rate.load(Relaxed) {
            0 => RATE_FIRST,
            rate => rate,
        }
    }

    /// The part of the rate for one kind of work, beside the others that are busy.
    fn rate_of(&self, work: DiskWork, now_ns: u64) -> u64 {
        let is_busy = |turn: &AtomicU64| turn.load(Relaxed) + BURST_NS >= now_ns;
        let kinds = self.turns_ns.iter().zip(SHARES);
        let busy = kinds.filter_map(|(turn, share)| is_busy(turn).then_some(share));
        let own = SHARES[work as usize];
        let rate = self.rate() / busy.sum::<u64>().max(own) * own;
        match work {
            DiskWork::Flush => match self.commit_rate.load(Relaxed) {
                // A rare flush delays the fewest commits if it is short. Frequent ones go evenly.
                ..RATE_MIN => rate.min(FLUSH_RATE_MAX),
                commits => rate.min(FLUSH_RATE_MAX).min(commits + commits / 5 * 2),
            },
            // Slower readers would never catch up. Commits grow while they wait, and reads do not,
            // so a device that is too slow for both still serves the commits.
            DiskWork::CatchUp | DiskWork::ColdRead => {
                rate.max(self.commit_rate.load(Relaxed) / 2 * 3)
            }
            _ => rate,
        }
    }

    /// Corrects the rate, if a window has ended.
    fn correct(&self, now_ns: u64) {
        let window = &self.window;
        let began_ns = window.began_ns.load(Relaxed);
        let take_over = || {
            window
                .began_ns
                .compare_exchange(began_ns, now_ns, Relaxed, Relaxed)
        };
        if now_ns < began_ns + WINDOW_NS || take_over().is_err() {
            return;
        }
        let rate_of = |bytes: &AtomicU64| per_second(bytes.swap(0, Relaxed), now_ns - began_ns);
        let of_commits = rate_of(&window.commit_bytes);
        let of_others = rate_of(&window.other_bytes);
        smooth(&self.commit_rate, of_commits);
        let total = smooth(&self.total_rate, of_commits + of_others);
        self.peak_rate.fetch_max(total, Relaxed);
        let commits = window.commits.swap(0, Relaxed);
        let late = window.late_commits.swap(0, Relaxed);
        // One step down takes five steps up. So five of six windows have no late commit.
        let rate = match self.rate() {
            // Work that is far below its limit says nothing about that limit.
            rate if of_others < rate / 4 => rate,
            rate if late * 100 > commits => rate - rate / 4,
            rate if of_others >= rate / 2 && now_ns < self.commits_until_ns.load(Relaxed) => {
                rate + rate / 16
            }
            rate => rate,
        };
        self.rate.store(rate.max(self.floor()), Relaxed);
    }
}

/// Bytes over nanoseconds give a rate, and bytes over a rate give nanoseconds.
fn per_second(bytes: u64, divisor: u64) -> u64 {
    let exact = u128::from(bytes) * u128::from(SECOND) / u128::from(divisor);
    u64::try_from(exact).unwrap_or(u64::MAX)
}

fn smooth(mean: &AtomicU64, sample: u64) -> u64 {
    let next = mean.load(Relaxed) / 8 * 7 + sample / 8;
    mean.store(next, Relaxed);
    next
}

fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

/// Judges the commits of one log, and reports them to the scheduler of its device.
#[derive(Debug, Default)]
pub struct CommitMeter {
    /// How long a commit takes on a quiet device, by the logarithm of its size. 0 if unknown.
    usual_ns: [u64; 32],
    report_ns: u64,
    commits: u64,
    bytes: u64,
}

impl CommitMeter {
    /// Counts a commit that `began` and `took` this long.
    pub fn committed(
        &mut self,
        device: &DiskScheduler,
        bytes: u64,
        began: Instant,
        took: Duration,
    ) {
        let took_ns = nanos(took);
        let now_ns = (began + took).as_nanos();
        let was_quiet = device.others_until_ns.load(Relaxed) <= began.as_nanos();
        let usual = &mut self.usual_ns[(bytes.max(1).ilog2() as usize).min(31)];
        if *usual == 0 {
            *usual = took_ns;
        }
        let is_late = !was_quiet && took_ns > *usual + *usual / 2 + LATE_NS;
        // Delays by other work must not become usual, but a device may get slower for good.
        let inertia = if was_quiet || took_ns < *usual {
            16
        } else {
            1_024
        };
        *usual = *usual - *usual / inertia + took_ns.min(*usual * 4) / inertia;
        self.commits += 1;
        self.bytes += bytes;
        if !is_late && now_ns < self.report_ns {
            return;
        }
        self.report_ns = now_ns + REPORT_NS;
        let window = &device.window;
        window
            .commits
            .fetch_add(std::mem::take(&mut self.commits), Relaxed);
        window
            .commit_bytes
            .fetch_add(std::mem::take(&mut self.bytes), Relaxed);
        window.late_commits.fetch_add(is_late.into(), Relaxed);
        let until_ns = now_ns + nanos(COMMITS_EXPECTED);
        device.commits_until_ns.store(until_ns, Relaxed);
        device.correct(now_ns);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::time::now;

    const REQUEST: u64 = 128 << 10;
    const QUIET_NS: u64 = 100_000;

    /// What 20 s of a device that serves its queue in order have shown.
    struct Outcome {
        commit_p99_ns: u64,
        /// Each worker's part of the device, in percent.
        percents: Vec<u64>,
    }

    /// A commit comes each millisecond, if any. From the second second on, each worker keeps up to
    /// 30 ms of requests in the queue.
    fn simulate(device_rate: u64, has_commits: bool, workers: &[DiskWork]) -> Outcome {
        let device = DiskScheduler::default();
        let mut meter = CommitMeter::default();
        let start = now();
        let at = |ns: u64| start + Duration::from_nanos(ns);
        let mut free_ns = 0;
        let mut commit_ns = 0;
        let mut commits = Vec::new();
        let mut states = vec![(SECOND, 0); workers.len()];
        for now_ns in (0..21 * SECOND).step_by(10_000) {
            if has_commits && now_ns >= commit_ns {
                let took_ns = free_ns.max(now_ns) - now_ns + QUIET_NS;
                meter.committed(&device, 4_096, at(now_ns), Duration::from_nanos(took_ns));
                commit_ns = now_ns + took_ns.max(MS);
                commits.extend((now_ns > 2 * SECOND).then_some(took_ns));
            }
            for (work, (turn_ns, bytes)) in workers.iter().zip(&mut states) {
                if now_ns >= *turn_ns && free_ns < now_ns + 30 * MS {
                    free_ns = free_ns.max(now_ns) + per_second(REQUEST, device_rate);
                    *bytes += REQUEST;
                    *turn_ns = now_ns + nanos(device.charge(*work, REQUEST, at(now_ns)));
                }
            }
        }
        commits.sort_unstable();
        let percent = |(_, bytes): &(u64, u64)| bytes * 100 / (20 * device_rate);
        Outcome {
            commit_p99_ns: commits.get(commits.len() * 99 / 100).copied().unwrap_or(0),
            percents: states.iter().map(percent).collect(),
        }
    }

    #[test]
    fn frequent_flushes_are_only_a_little_faster_than_the_commits() {
        let device = DiskScheduler::default();
        for (commits, flush) in [(4, 128), (50, 70), (500, 128)] {
            device.commit_rate.store(commits << 20, Relaxed);
            assert_eq!(device.rate_of(DiskWork::Flush, SECOND) >> 20, flush);
        }
    }

    #[test]
    fn readers_get_most_of_any_device_and_build_no_queue() {
        for rate in [300 << 20, 1_500 << 20, 6_000 << 20] {
            let unpaced = simulate(rate, true, &[DiskWork::Urgent]);
            assert!(unpaced.commit_p99_ns > 25 * MS);
            let paced = simulate(rate, true, &[DiskWork::ColdRead]);
            assert!(paced.commit_p99_ns < 4 * MS, "{}", paced.commit_p99_ns);
            assert!(paced.percents[0] >= 60, "{rate}: {:?}", paced.percents);
        }
    }

    #[test]
    fn a_device_without_commits_has_no_limit() {
        let outcome = simulate(1_500 << 20, false, &[DiskWork::Scrub]);
        assert!(outcome.percents[0] >= 99, "{:?}", outcome.percents);
    }

    #[test]
    fn busy_kinds_divide_the_rate_by_their_shares() {
        let kinds = [DiskWork::ColdRead, DiskWork::Merge, DiskWork::Scrub];
        let percents = simulate(1_500 << 20, true, &kinds).percents;
        let all: u64 = percents.iter().sum();
        for (percent, tenths) in percents.iter().zip([6, 3, 1]) {
            assert!(percent.abs_diff(all * tenths / 10) <= 2, "{percents:?}");
        }
    }

    #[test]
    fn readers_gain_on_commits_that_are_always_late() {
        for work in [DiskWork::ColdRead, DiskWork::CatchUp] {
            let device = DiskScheduler::default();
            let mut meter = CommitMeter::default();
            let start = now();
            meter.committed(&device, 1 << 20, start, Duration::from_micros(100));
            let mut turn = start;
            let mut read = 0;
            // 100 MiB a second are committed.
            for step in 1..=600 {
                let began = start + step * Duration::from_millis(10);
                let took = Duration::from_millis(9);
                meter.committed(&device, 1 << 20, began, took);
                let at = began + took;
                while turn <= at {
                    turn = turn + device.charge(work, 1 << 20, turn);
                    read += u32::from(step > 400);
                }
            }
            assert!((260..320).contains(&read), "{read} MiB in 2 s");
        }
    }

    #[test]
    fn commits_that_are_always_late_starve_nothing() {
        let device = DiskScheduler::default();
        let mut meter = CommitMeter::default();
        let mut at = now();
        meter.committed(&device, 4_096, at, Duration::from_micros(100));
        for _ in 0..1_000 {
            at = at + device.charge(DiskWork::Merge, 1 << 20, at);
            meter.committed(&device, 4_096, at, Duration::from_millis(10));
        }
        assert_eq!(device.rate(), RATE_MIN);
    }
}
