//! Chooses the next table to rewrite without its dead bytes.
//!
//! A table is rewritten once a fixed share of it is dead. Besides, the owner bounds the dead share
//! of the whole lane, and lowers that bound as the disk fills. Above it, the lane takes the tables
//! that free most for each byte that it copies.

use std::time::Duration;

use streambus_shards::disk;

use super::Lane;
use super::keep::Work;
use super::state::State;
use super::tables::LiveTable;

/// The parts of a table from bulk work have the same age, and usually expire in one or two rounds
/// of retention, which are five minutes apart. A rewrite in between would write them a second time.
const EXPIRY_GRACE: Duration = Duration::from_mins(6);
/// A rewrite that does not wait for the next round still lets this one end.
pub(super) const ROUND_GRACE: Duration = Duration::from_secs(1);
/// A table whose needed bytes are at most this part of it is cheap to copy, so it does not wait.
const SMALL_REST: u64 = 8;
/// The most tables that one choice tries to fit into the free space.
const CANDIDATES_MAX: usize = 256;
/// If the dead share is this many points above its bound, rewrites do not wait for their turn.
const URGENT_PERCENT: u64 = 4;

impl State {
    /// Whether the dead share of the tables is more than `beyond` points above the owner's bound.
    pub(super) fn is_wasteful(&self, beyond: u64) -> bool {
        let waste = self.tables.waste_bytes();
        let all = self.tables.file_bytes();
        if self.is_short_of_space() {
            return waste > 0;
        }
        // Less than this is not worth a new manifest.
        let is_notable = waste >= self.config.memtable_bytes as u64 / 4;
        let bound = self.conditions.dead_percent_max;
        is_notable && bound.is_some_and(|percent| waste * 100 > all * (percent + beyond))
    }

    /// Whether dead bytes grow faster than paced rewrites free them.
    pub(super) fn rewrites_are_behind(&self) -> bool {
        self.is_short_of_space() || (self.is_disk_tight() && self.is_wasteful(URGENT_PERCENT))
    }

    /// Whether the disk is so full that a table need not have its usual share of dead bytes.
    pub(super) fn is_disk_tight(&self) -> bool {
        let bound = self.conditions.dead_percent_max;
        bound.is_some_and(|percent| percent < self.config.rewrite_dead_percent)
    }

    /// The tables to rewrite now, the most useful first.
    fn rewrites_due(&self) -> impl Iterator<Item = &LiveTable> {
        let has_waited = |live: &LiveTable, grace| {
            let since = live.expiring_since;
            self.is_short_of_space() || since.is_none_or(|since| since.elapsed() >= grace)
        };
        let pressed = self.is_wasteful(0).then(|| self.tables.wasteful());
        let pressed = pressed.into_iter().flatten();
        let usual = self.tables.to_rewrite().filter(move |live| {
            let is_cheap = live.live_bytes * SMALL_REST <= live.table.file_bytes;
            // The members of a merged index wait after its split, if logs start within it.
            let is_at_the_start = live.table.merged().is_some() && live.is_trimmed();
            live.has_lost_index
                || is_at_the_start
                || has_waited(live, if is_cheap { ROUND_GRACE } else { EXPIRY_GRACE })
        });
        // A table with a worse gain must not go first only because the best one still waits.
        pressed
            .take_while(move |live| has_waited(live, ROUND_GRACE))
            .take(CANDIDATES_MAX)
            .chain(usual.take(CANDIDATES_MAX))
            .filter(|live| !live.is_resting())
    }

    /// The free space that the rewrite of a table needs.
    fn room_for_rewrite(&self, live: &LiveTable) -> u64 {
        if live.table.merged().is_some() {
            return 0;
        }
        // The filters and the footer are not larger in the new table.
        let around = live.table.file_bytes - live.copied_bytes() - live.waste_bytes();
        live.copied_bytes() + around + self.space.manifest_bytes()
    }
}

impl Lane {
    /// Begins the most useful rewrite that is due and fits. Spends the reserve if none does.
    pub(super) async fn begin_rewrite(&self) -> Option<Work> {
        let spent = {
            let state = self.state.borrow();
            let mut due = state.rewrites_due().peekable();
            due.peek()?;
            let free = disk::free_bytes(&self.dir).ok()?;
            let mut least = u64::MAX;
            for live in due {
                let room = state.room_for_rewrite(live);
                if room <= free {
                    return Some(state.rewriting(live));
                }
                least = least.min(room);
            }
            least <= free + state.space.reserve_bytes()
        };
        // Boxed, because it is rare.
        (spent && Box::pin(self.give_reserve()).await).then_some(())?;
        let state = self.state.borrow();
        let free = disk::free_bytes(&self.dir).ok()?;
        let mut due = state.rewrites_due();
        let live = due.find(|live| state.room_for_rewrite(live) <= free)?;
        Some(state.rewriting(live))
    }
}
