//! Which work of a tiered partition runs, and when failed work may begin again.

use std::time::Duration;

/// The pause after a failure doubles from the first to the second.
const PAUSES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(8)];

/// Work that waits for the store or the controller. A partition runs one of each kind at a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TierJob {
    /// Checks the head, and writes objects and manifests.
    Write,
    /// Asks for the next step of turning tiering off.
    Exit,
    /// Prepares a log that must begin after the uploaded records.
    Restart,
    /// Lists the files, to find those that no manifest names.
    Sweep,
    /// Searches the first object for expired records.
    Expire,
}

/// See the module.
#[derive(Debug, Default)]
pub struct TierJobs {
    running: [bool; 5],
    /// The last pause of [`TierJob::Write`], and its end.
    pause: Option<(Duration, Duration)>,
}

impl TierJobs {
    /// Whether a job of this kind has begun and not ended.
    pub fn is_running(&self, job: TierJob) -> bool {
        self.running[job as usize]
    }

    /// Whether [`TierJobs::begin`] would succeed.
    pub fn may_begin(&self, job: TierJob, now: Duration) -> bool {
        let pauses = job == TierJob::Write && self.pause.is_some_and(|(_, until)| now < until);
        !self.is_running(job) && !pauses
    }

    /// Returns whether the caller should run the job, and then call [`TierJobs::end`].
    pub fn begin(&mut self, job: TierJob, now: Duration) -> bool {
        let may_begin = self.may_begin(job, now);
        self.running[job as usize] |= may_begin;
        may_begin
    }

    /// The job is over.
    ///
    /// # Panics
    /// If it does not run.
    pub fn end(&mut self, job: TierJob) {
        assert!(self.is_running(job), "{job:?} ends twice");
        self.running[job as usize] = false;
    }

    /// A write has failed. `chance` keeps partitions apart that have failed together.
    pub fn write_failed(&mut self, chance: u8, now: Duration) {
        let doubled = self.pause.map(|(last, _)| PAUSES[1].min(2 * last));
        let pause = doubled.unwrap_or(PAUSES[0]);
        self.pause = Some((pause, now + pause * (256 + u32::from(chance)) / 512));
    }

    /// A write has succeeded, or none is needed any more.
    pub fn write_succeeded(&mut self) {
        self.pause = None;
    }

    /// Whether the last four writes have failed.
    pub fn keeps_failing(&self) -> bool {
        self.pause.is_some_and(|(pause, _)| pause >= 8 * PAUSES[0])
    }
}
