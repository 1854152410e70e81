//! Decides whether the commits of a WAL are bulk work, whose files get no zeros. Without I/O.
//!
//! Large commits always are. Those of a medium size are at a high rate, if the file system is quick
//! to take new blocks. A commit of 32 KiB takes 1.3 times as long on one, and 2.7 on another.
//! So a lane tries it, and compares.
//!
//! Bulk work ends later than it begins, because each change may cost a file.

use std::time::Duration;

use crate::config::AdoptionRules;

/// The rate is that of this time.
const WINDOW: Duration = Duration::from_secs(1);
/// A longer pause counts as this, so that bursts are judged by their own rate.
const PAUSE_MAX: Duration = Duration::from_millis(100);
/// The commits on each side of a comparison.
const SAMPLES: u32 = 256;
/// A single stall must not decide a comparison.
const SAMPLE_MAX: Duration = Duration::from_millis(10);
/// Commits in new blocks may take this long. Constant flushes delay them about as much.
const SLOWER_PERCENT_MAX: u32 = 150;
/// A comparison that fails is repeated, because the disk may have had a bad moment.
const TRIALS_MAX: u32 = 3;
const TRIAL_PAUSE: Duration = Duration::from_mins(1);

/// A commit that has ended.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CommitSample {
    pub(crate) bytes: u64,
    pub(crate) ended: Duration,
    pub(crate) took: Duration,
    /// Whether the blocks of its file were written before.
    pub(crate) overwrites: bool,
}

/// The mean time of the last commits of one kind.
#[derive(Debug, Default)]
struct MeanTime {
    mean: Duration,
    samples: u32,
}

impl MeanTime {
    fn add(&mut self, took: Duration) {
        self.samples = (self.samples + 1).min(SAMPLES);
        self.mean = (self.mean * (self.samples - 1) + took.min(SAMPLE_MAX)) / self.samples;
    }
}

/// Compares medium commits in new blocks with those in written ones.
#[derive(Debug, Default)]
struct NewBlocksTrial {
    written: MeanTime,
    new: MeanTime,
    has_passed: bool,
    failures: u32,
    not_before: Duration,
}

impl NewBlocksTrial {
    fn note(&mut self, commit: CommitSample, is_tried: bool) {
        if commit.overwrites {
            self.written.add(commit.took);
        } else if is_tried && !self.has_passed {
            self.new.add(commit.took);
        }
        if self.new.samples == SAMPLES {
            let new = std::mem::take(&mut self.new);
            self.has_passed = new.mean * 100 <= self.written.mean * SLOWER_PERCENT_MAX;
            self.failures += u32::from(!self.has_passed);
            self.not_before = commit.ended + TRIAL_PAUSE;
        }
    }

    fn allows_new_blocks(&self, now: Duration) -> bool {
        let is_due = self.failures < TRIALS_MAX && now >= self.not_before;
        self.has_passed || is_due && self.written.samples == SAMPLES
    }
}

/// The recent commits of a WAL.
#[derive(Debug, Default)]
pub(crate) struct WalLoad {
    /// A moving mean of their size.
    commit_bytes: u64,
    last_ended: Duration,
    /// The length of the window so far, and its bytes.
    window: (Duration, u64),
    are_large: bool,
    /// Whether they are of a medium size, at a high rate.
    are_frequent: bool,
    trial: NewBlocksTrial,
}

impl WalLoad {
    /// Counts a commit of which only the size is known.
    pub(crate) fn note_size(&mut self, bytes: u64, rules: AdoptionRules) {
        self.commit_bytes = self.commit_bytes - self.commit_bytes / 16 + bytes / 16;
        let large = rules.commit_bytes_min / if self.are_large { 4 } else { 1 };
        self.are_large = self.commit_bytes >= large;
    }

    pub(crate) fn note_commit(&mut self, commit: CommitSample, rules: AdoptionRules) {
        self.note_size(commit.bytes, rules);
        let medium = rules.frequent_commit_bytes_min() / if self.is_bulk() { 2 } else { 1 };
        if self.commit_bytes >= medium && !self.are_large {
            self.trial.note(commit, self.are_frequent);
        }
        let before = std::mem::replace(&mut self.last_ended, commit.ended);
        self.window.0 += commit.ended.saturating_sub(before).min(PAUSE_MAX);
        self.window.1 += commit.bytes;
        let high = rules.bytes_per_second_min;
        if self.window.0 >= WINDOW || self.window.1 >= high {
            let (_, bytes) = std::mem::take(&mut self.window);
            self.are_frequent = high > 0 && bytes >= high / if self.are_frequent { 4 } else { 1 };
        }
        self.are_frequent &=
            self.commit_bytes >= medium && self.trial.allows_new_blocks(commit.ended);
    }

    /// There was no commit for a long time.
    pub(crate) fn note_rest(&mut self) {
        (self.commit_bytes, self.are_large, self.are_frequent) = (0, false, false);
    }

    pub(crate) fn is_bulk(&self) -> bool {
        self.are_large || self.are_frequent
    }

    pub(crate) fn has_large_commits(&self) -> bool {
        self.are_large
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A WAL on a disk that takes 100 µs for a commit in written blocks.
    #[derive(Default)]
    struct Rig {
        load: WalLoad,
        now: Duration,
        rules: AdoptionRules,
        new_blocks_us: u64,
    }

    impl Rig {
        /// Returns how many of these commits were bulk work.
        fn commit(&mut self, kib: u64, gap_ms: u64, count: usize) -> usize {
            let is_bulk = |_: &usize| {
                self.now += Duration::from_millis(gap_ms);
                let overwrites = !self.load.is_bulk();
                let commit = CommitSample {
                    bytes: kib << 10,
                    ended: self.now,
                    took: Duration::from_micros(if overwrites { 100 } else { self.new_blocks_us }),
                    overwrites,
                };
                self.load.note_commit(commit, self.rules);
                !overwrites
            };
            (0..count).filter(is_bulk).count()
        }
    }

    #[test]
    fn bulk_work_has_large_commits_or_a_high_rate() {
        // In turn: KiB of each commit, ms between them, their number, and whether it is bulk work.
        let steps = [
            (4, 1, 3_000, false),
            (12, 1, 3_000, false),
            (24, 10, 300, false),
            (24, 1, 3_000, true),
            (24, 30_000, 1, true),
            (24, 5, 600, true),
            (24, 20, 150, false),
            (24, 1, 3_000, true),
            (4, 1, 30, false),
            (512, 100, 20, true),
            (128, 100, 100, true),
            (4, 100, 20, false),
        ];
        for bytes_per_second_min in [8 << 20, 0] {
            let mut rig = Rig {
                new_blocks_us: 140,
                ..Rig::default()
            };
            rig.rules.bytes_per_second_min = bytes_per_second_min;
            for (kib, gap_ms, count, is_bulk) in steps {
                rig.commit(kib, gap_ms, count);
                let expected = is_bulk && (bytes_per_second_min > 0 || kib > 24);
                assert_eq!(rig.load.is_bulk(), expected, "{kib} KiB every {gap_ms} ms");
            }
        }
    }

    #[test]
    fn slow_new_blocks_are_tried_three_times_and_one_good_trial_is_enough() {
        let mut slow = Rig {
            new_blocks_us: 160,
            ..Rig::default()
        };
        assert_eq!(slow.commit(24, 1, 1_000_000), 3 * 256);
        let mut mending = Rig {
            new_blocks_us: 160,
            ..Rig::default()
        };
        assert_eq!(mending.commit(24, 1, 50_000), 256);
        mending.new_blocks_us = 140;
        mending.commit(24, 1, 50_000);
        mending.new_blocks_us = 1_000;
        assert_eq!(mending.commit(24, 1, 50_000), 50_000);
    }
}
