//! Erases deleted records from the disk by a deadline.
//!
//! A deleted record can't be read, but its bytes stay in a table whose other records are needed,
//! and in WAL files. Twice within the deadline, a sweep rewrites such tables and replaces all WAL
//! files. Nothing of this is stored: the first sweep comes soon after each start.

use std::rc::Rc;
use std::time::Duration;

use streambus_proto::records::BatchHeader;
use streambus_shards::disk::DiskWork;
use streambus_shards::{Instant, disk, now};

use super::Lane;
use super::keep::Work;
use super::state::State;
use crate::error::StorageError;
use crate::table::adopted::Shadow;
use crate::table::reader::Table;

/// The longest time from a start to its first sweep.
const FIRST_SWEEP: Duration = Duration::from_mins(10);

/// The sweeps of a lane.
#[derive(Debug, Default)]
pub(super) struct Sweeps {
    due: Option<Instant>,
    /// The numbers of commits and of cleanings at the last sweep. Only those delete records.
    swept: Option<(u64, u64)>,
    /// During a sweep, the tables from this id on are still to be looked at.
    next_table: Option<u64>,
    /// The first table that was begun after the sweep. It would never end if it took its own
    /// outputs while deletions go on.
    end_table: Option<u64>,
    /// The members of the merged indexes that were split during the sweep. They come first.
    members: Vec<u64>,
}

impl Sweeps {
    pub(super) fn is_under_way(&self) -> bool {
        self.next_table.is_some()
    }

    /// Whether the current sweep will still look at the table.
    pub(super) fn awaits(&self, id: u64) -> bool {
        let is_ahead = self.next_table.is_some_and(|next| next <= id);
        self.members.contains(&id) || (is_ahead && self.end_table.is_none_or(|end| id < end))
    }

    /// Adds the members of a merged index to the current sweep, which may have passed their ids.
    pub(super) fn include(&mut self, members: impl Iterator<Item = u64>) {
        if self.is_under_way() {
            self.members.extend(members);
        }
    }

    /// Has the next sweep run, even if nothing is deleted until then.
    pub(super) fn repeat(&mut self) {
        self.swept = None;
    }
}

impl State {
    /// Begins a sweep if one is due.
    pub(super) fn sweep_if_due(&mut self) {
        let sweeps = &mut self.sweeps;
        let interval = self.config.erase_deadline / 2;
        let due = sweeps.due.get_or_insert(now() + interval.min(FIRST_SWEEP));
        if now() < *due || sweeps.next_table.is_some() {
            return;
        }
        *due = now() + interval;
        let counts = (self.stats.commits, self.stats.cleanings);
        if sweeps.swept.replace(counts) != Some(counts) {
            (sweeps.next_table, sweeps.end_table) = (Some(0), None);
            self.wal.ring.erase();
        }
    }
}

impl Lane {
    /// Looks at the next table of a sweep. Returns its rewrite, if it has deleted records.
    pub(super) async fn sweep_step(&self) -> Option<Work> {
        let table = {
            let State { tables, sweeps, .. } = &mut *self.state.borrow_mut();
            let end = *sweeps.end_table.get_or_insert(tables.next_id());
            if let Some(member) = sweeps.members.pop() {
                Rc::clone(&tables.get(member)?.table)
            } else {
                let next = tables.first_from(sweeps.next_table.take()?);
                let table = &next.filter(|live| live.table.id() < end)?.table;
                sweeps.next_table = Some(table.id() + 1);
                Rc::clone(table)
            }
        };
        let found = self.has_deleted_records(&table).await;
        let mut state = self.state.borrow_mut();
        // A table that nobody needs is deleted whole.
        let live = state
            .tables
            .get(table.id())
            .filter(|live| live.live_bytes > 0)?;
        let needed = live.live_bytes + 2 * state.config.wal_file_bytes;
        let fits = || disk::free_bytes(&self.dir).is_ok_and(|free| free > needed);
        let obstacle = match found {
            Ok(false) => return None,
            Ok(true) if live.unreadable => "the table is damaged".to_owned(),
            Ok(true) if table.merged().is_some() || fits() => return Some(state.rewriting(live)),
            Ok(true) => format!("the disk has less than {needed} bytes free"),
            Err(error) => error.to_string(),
        };
        tracing::warn!(file = %table.path().display(), obstacle, "deleted records may stay in a table past storage.erase_deadline_ms; the next sweep tries again");
        state.sweeps.repeat();
        None
    }

    async fn has_deleted_records(&self, table: &Rc<Table>) -> Result<bool, StorageError> {
        let Some((dead_bytes, sequence_end)) = ({
            let tables = &self.state.borrow().tables;
            tables
                .get(table.id())
                .map(|live| (live.dead_bytes(), live.sequence_end))
        }) else {
            return Ok(false);
        };
        if dead_bytes > 0 {
            return Ok(true);
        }
        for part in table.footer.parts.iter().filter(|part| part.bytes > 0) {
            let start = self.ends(part.key).unwrap_or_default().start;
            if start <= part.start {
                continue;
            }
            // A batch goes only as a whole.
            let stride = part.position..part.stride_end(0);
            let first = self
                .cache
                .begin(table, &stride, DiskWork::Urgent)
                .joined()
                .await?;
            if BatchHeader::read(&first).is_some_and(|first| first.last_offset() < start) {
                return Ok(true);
            }
        }
        let Some(index) = table.merged() else {
            return self.has_deleted_shadows(table, sequence_end).await;
        };
        for member in &index.members {
            let sequence_end = member.entry.sequence_end;
            let member = table.open_member(member).await?;
            if self.has_deleted_shadows(&member, sequence_end).await? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn has_deleted_shadows(
        &self,
        table: &Table,
        sequence_end: u64,
    ) -> Result<bool, StorageError> {
        let Some(list) = table.run_list().await? else {
            return Ok(false);
        };
        let is_deleted = |shadow: &Shadow| {
            let state = self.state.borrow();
            state.partition(shadow.key).is_none_or(|known| {
                known.created_sequence >= sequence_end || known.dirty_start() > shadow.start
            })
        };
        let counts = |key| self.observer().is_none_or(|owner| owner.must_erase(key));
        Ok(list
            .shadows
            .iter()
            .any(|one| is_deleted(one) && counts(one.key)))
    }
}
