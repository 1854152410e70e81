//! What the leader of a tiered partition has to do, and when.

use std::ops::Range;
use std::time::Duration;

use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_shards::{Instant, now, rng_u64};
use streambus_tiers::Backlog;

use super::failure::{FailureCause, TierFailure};

/// The pause after a failure doubles from the first to the second.
const PAUSES: [Duration; 2] = [Duration::from_millis(250), Duration::from_secs(8)];

/// Whether the store may have files of the partition that no manifest names.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Orphans {
    #[default]
    None,
    SweptAt(Instant),
    /// A late commit may still name them. The next one rules that out.
    Undecided,
}

/// See the module.
#[derive(Default)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "the kinds of work are independent"
)]
pub(super) struct UploadSchedule {
    pub(super) is_paused: bool,
    /// Whether tiering is turned off, and a replica may still need the store.
    pub(super) is_leaving: bool,
    /// Whether the leader asks for the next step of that.
    pub(super) is_exiting: bool,
    /// Whether a task writes to the store.
    pub(super) is_busy: bool,
    /// Whether one prepares the restart of the log.
    pub(super) is_restarting: bool,
    pub(super) is_sweeping: bool,
    /// The leader epoch in which the head was compared with the store.
    pub(super) reconciled_in: Option<LeaderEpoch>,
    /// Whether the topic is known to be as the manifest describes it.
    pub(super) is_described: bool,
    /// The log start that retention has found, with its leader epoch.
    pub(super) expired: Option<(LeaderEpoch, Offset)>,
    /// When the first object is written again, without its deleted records.
    pub(super) erase_at: Option<Instant>,
    pub(super) has_failed_to_erase: bool,
    pub(super) orphans: Orphans,
    /// Since when producers wait for the check of the head.
    pub(super) awaited_since: Option<Instant>,
    /// That of the last attempt.
    pub(super) failure: Option<TierFailure>,
    /// The last pause, and its end.
    pause: Option<(Duration, Instant)>,
    backlog: Backlog,
    /// Where the waiting records began, their bytes, and all appended bytes at that time.
    counted: Option<((Offset, LeaderEpoch), u64, u64)>,
}

impl UploadSchedule {
    /// How long the first of these offsets has waited.
    pub(super) fn waited(&mut self, mut offsets: Range<Offset>) -> Duration {
        if self.is_paused {
            offsets.start = offsets.end;
        }
        self.backlog
            .look(offsets, now().since_start())
            .unwrap_or_default()
    }

    /// `count` visits each batch in memory, so it is called only when the start has changed.
    pub(super) fn waiting_bytes(
        &mut self,
        start: (Offset, LeaderEpoch),
        appended: u64,
        count: impl FnOnce() -> u64,
    ) -> u64 {
        self.counted
            .take_if(|(from, _, then)| *from != start || *then > appended);
        let (_, bytes, then) = *self
            .counted
            .get_or_insert_with(|| (start, count(), appended));
        bytes + appended - then
    }

    /// Whether the last four attempts have failed.
    pub(super) fn keeps_failing(&self) -> bool {
        self.pause.is_some_and(|(pause, _)| pause >= 8 * PAUSES[0])
    }

    pub(super) fn may_begin(&self) -> bool {
        !self.is_busy && self.pause.is_none_or(|(_, until)| until <= now())
    }

    /// A random part of the pause keeps partitions apart that have failed together.
    pub(super) fn ended(&mut self, failure: Option<TierFailure>) {
        self.is_busy = false;
        self.failure = failure.filter(|it| it.cause != FailureCause::Outdated);
        self.pause = self.failure.is_some().then(|| {
            let pause = self
                .pause
                .map_or(PAUSES[0], |(last, _)| PAUSES[1].min(2 * last));
            (
                pause,
                now() + pause * (256 + u32::from(rng_u64().to_le_bytes()[0])) / 512,
            )
        });
    }

    pub(super) fn sweep_after(&mut self, delay: Duration) {
        if !matches!(self.orphans, Orphans::SweptAt(_)) {
            self.orphans = Orphans::SweptAt(now() + delay);
        }
    }
}
