//! What the owner tells a lane regularly. A lane has no timers of its own for this work, so an idle
//! core wakes once for all its lanes.

use std::time::Duration;

use super::Lane;
use crate::error::StorageError;
use crate::manifest::WRITE_ONCE_VERSION;

/// After this time without commits, a lane prepares for small ones again. That fills two files with
/// zeros, which a pause between two bursts must not cost.
const REST: Duration = Duration::from_mins(1);

/// What a lane can't know by itself.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LaneConditions {
    /// Whether the lane may take the formats of cluster version 3. That can't be undone.
    pub may_write_once: bool,
    /// Whether it may write merged indexes, which need cluster version 6. That can't be undone.
    pub may_merge_indexes: bool,
    /// Whether the disk is nearly full. The lane then frees all that it can, at once.
    pub is_short_of_space: bool,
    /// The share of the tables' bytes that may be dead. The lane rewrites tables to stay below it.
    pub dead_percent_max: Option<u64>,
    /// The free space below which the owner refuses batches. A reserve must not take from it.
    pub free_bytes_min: u64,
}

impl Lane {
    /// Begins the work that depends on time and on `conditions`. Call it about once a second.
    pub fn tend(&self, conditions: LaneConditions) {
        let mut state = self.state.borrow_mut();
        state.conditions = conditions;
        if conditions.may_merge_indexes {
            state.tables.allow_index_merges();
        }
        let last = self.last_commit.get().map(|(begun, _)| begun.elapsed());
        if last.is_none_or(|last| last >= REST) && !self.commit_under_way.get() {
            state.wal.ring.load.note_rest();
        }
        let holds_files = state.wal.floor().epoch < state.wal.place().epoch;
        let is_due = (conditions.is_short_of_space && holds_files) || state.has_damaged_wal();
        if is_due && state.memtables.force_flush() {
            self.wal_wake.notify_one();
        }
        state.sweep_if_due();
        if !state.doomed.is_empty() {
            // Their last reader may have ended.
            self.delete_wake.notify_one();
        }
        self.prepare_wake.notify_one();
        self.keeper_wake.notify_one();
    }

    /// Takes the newest formats, if the owner allows them. The manifest goes first, so that a
    /// release that would misread the other files refuses the lane.
    pub(super) async fn take_formats(&self) -> Result<(), StorageError> {
        let mut manifest = {
            let state = self.state.borrow();
            if state.writes_once || !state.conditions.may_write_once || state.space.is_out() {
                return Ok(());
            }
            state.manifest(state.wal.floor(), &[])
        };
        manifest.version = WRITE_ONCE_VERSION;
        match self.write_manifest(&manifest).await {
            Ok(()) => self.state.borrow_mut().writes_once = true,
            // The old formats work. The owner's next call brings another attempt.
            Err(error) if error.is_no_space() => {
                self.state.borrow_mut().conditions.may_write_once = false;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}
