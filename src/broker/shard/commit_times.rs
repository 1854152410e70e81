//! The times of a core's last commits. They show where an append has spent its time, so the append
//! itself needs no timer and no further wake-up. A commit here is one synced write of a lane.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::Duration;

use streambus_shards::Instant;

/// About a quarter of a second on a fast disk, and longer on a slow one.
const COMMITS_MAX: usize = 1_024;

/// Where the time between an append and its acknowledgement went.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct CommitStages {
    /// Waiting for the commit to begin, or for earlier requests of the connection.
    pub queue: Duration,
    /// The write and its sync.
    pub sync: Duration,
    /// Waiting for followers after the sync. `None` if none had to confirm.
    pub replication: Option<Duration>,
}

impl CommitStages {
    /// The time of all stages.
    pub fn total(&self) -> Duration {
        self.queue + self.sync + self.replication.unwrap_or_default()
    }
}

/// The timing of one commit.
struct CommitTiming {
    ended: Instant,
    /// How long the write and its sync took.
    sync: Duration,
}

/// The last commits of a core, oldest first.
#[derive(Default)]
pub(super) struct CommitTimes(RefCell<VecDeque<CommitTiming>>);

impl CommitTimes {
    pub(super) fn record(&self, ended: Instant, sync: Duration) {
        let mut commits = self.0.borrow_mut();
        if commits.len() == COMMITS_MAX {
            commits.pop_front();
        }
        commits.push_back(CommitTiming { ended, sync });
    }

    /// Splits the time between an append and its acknowledgement into stages.
    ///
    /// Assumes that the batches were in the first commit that began after their append. With a
    /// backlog of commits, or several lanes on the core, the split is an estimate. For example:
    ///
    /// 1. A batch is appended at 5 ms, while an earlier commit runs until 10 ms: 5 ms of `queue`.
    /// 2. The next commit runs from 10 to 13 ms: 3 ms of `sync`.
    /// 3. The batch is acknowledged at 50 ms: 37 ms of `replication`.
    pub(super) fn stages(
        &self,
        appended: Instant,
        acknowledged: Instant,
        is_replicated: bool,
    ) -> CommitStages {
        let commits = self.0.borrow();
        let first_after = commits.partition_point(|it| it.ended.since(appended) < it.sync);
        let waited = acknowledged.since(appended);
        let (until_durable, sync) = match commits.get(first_after) {
            // The append's own commit is too old to be in the list. The many commits since then
            // show that the disk was not the cause of the wait.
            Some(oldest) if first_after == 0 && commits.len() == COMMITS_MAX => {
                (oldest.sync, oldest.sync)
            }
            Some(commit) => (commit.ended.since(appended), commit.sync),
            // The append was refused, or its commit has not ended.
            None => (waited, Duration::ZERO),
        };
        let replication = is_replicated.then(|| waited.saturating_sub(until_durable));
        let sync = sync.min(waited);
        CommitStages {
            queue: waited.saturating_sub(sync + replication.unwrap_or_default()),
            sync,
            replication,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_wait_of_an_append_is_split_at_its_commit() {
        let start = streambus_shards::now();
        let ms = Duration::from_millis;
        let split = |times: &CommitTimes, from, to, is_replicated| {
            let stages = times.stages(start + ms(from), start + ms(to), is_replicated);
            assert_eq!(stages.total(), ms(to - from));
            let replication = stages.replication.map(|took| took.as_millis());
            (
                stages.queue.as_millis(),
                stages.sync.as_millis(),
                replication,
            )
        };
        let times = CommitTimes::default();
        times.record(start + ms(10), ms(8));
        times.record(start + ms(13), ms(3));
        assert_eq!(split(&times, 1, 10, false), (1, 8, None));
        assert_eq!(split(&times, 5, 13, false), (5, 3, None));
        assert_eq!(split(&times, 5, 50, true), (5, 3, Some(37)));
        assert_eq!(split(&times, 20, 30, true), (10, 0, Some(0)));
        for commit in 0..COMMITS_MAX as u64 {
            times.record(start + ms(900 + commit), ms(1));
        }
        assert_eq!(split(&times, 5, 2_005, true), (0, 1, Some(1_999)));
    }
}
