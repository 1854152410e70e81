//! Merges the indexes of adopted tables, and splits a merged index into its tables again.
//!
//! Neither changes a table or the manifest, so a crash at any time loses nothing. The next start
//! uses the index files that match the manifest, and deletes the others.
//!
//! Reads, truncations and cleanings work on a merged index as on any table. What concerns single
//! files splits it first: deleting or rewriting some of them, and any damage. The members that are
//! still whole then wait for a new index. Those that can't be opened stay behind in a remainder
//! (`table/merged/remainder.rs`), which is split again later.

use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_shards::{Buf, DiskError, File, OpenOptions, disk, now, yield_if_needed};

use super::Lane;
use super::state::State;
use super::tables::LiveTable;
use crate::error::StorageError;
use crate::manifest::TableEntry;
use crate::merge::MERGES_MAX;
use crate::names;
use crate::partition::TableRange;
use crate::table::merged::IndexBuilder;
use crate::table::reader::Table;

/// The pause after a merged index could not be split.
const SPLIT_AGAIN_AFTER: Duration = Duration::from_mins(1);

/// A running merge of indexes.
pub(super) struct IndexMerge {
    id: u64,
    path: PathBuf,
    members: Vec<(Rc<Table>, TableEntry)>,
    /// How many members the builder has.
    added: usize,
    builder: Option<IndexBuilder>,
    file: Option<File>,
    position: u64,
}

impl IndexMerge {
    /// The member that could not be read, if that is the error.
    pub(super) fn unreadable(&self, error: &StorageError) -> Option<u64> {
        Table::unreadable(self.members.iter().map(|(table, _)| table), error)
    }

    async fn write(&mut self, bytes: &Buf) -> Result<(), StorageError> {
        let file = self.file.as_ref().expect("the first step opens it");
        let written = file.write_at(self.position, bytes).await;
        self.position += bytes.len() as u64;
        written.map_err(|source| StorageError::disk(&self.path, source))
    }
}

/// The ranges that replace a part of a merged index, by offset, each with the number of its table
/// among the successors.
type PartPieces = Vec<(usize, TableRange)>;

/// A running split of a merged index.
pub(super) struct IndexSplit {
    merged: Rc<Table>,
    /// The members so far. `None` for one that can't be opened.
    members: Vec<Option<Rc<Table>>>,
}

impl IndexSplit {
    pub(super) fn of(merged: &Rc<Table>) -> IndexSplit {
        IndexSplit {
            merged: Rc::clone(merged),
            members: Vec::new(),
        }
    }
}

impl Lane {
    /// Begins the next merge of indexes, if one is due.
    pub(super) fn begin_index_merge(&self) -> Option<IndexMerge> {
        let state = &mut *self.state.borrow_mut();
        // Rewrites for space would split the index again, and so would a sweep.
        if state.space.merges_rest(now()) || state.is_wasteful(0) {
            return None;
        }
        let is_damaged = |id| state.damage.places().any(|(table, _)| table == id);
        let is_free = |id| !state.sweeps.awaits(id) && !is_damaged(id);
        let ids = state.tables.index_merge_due(is_free)?;
        let tables = ids.iter().filter_map(|id| state.tables.get(*id));
        let members = tables.map(|live| (Rc::clone(&live.table), live.own_entry()));
        let members = members.collect();
        let id = state.tables.take_id();
        let stride_bytes = state.config.read_stride_bytes;
        Some(IndexMerge {
            id,
            path: self.dir.join(names::index(id)),
            members,
            added: 0,
            builder: Some(IndexBuilder::new(self.nonce, id, stride_bytes)),
            file: None,
            position: 0,
        })
    }

    /// Does one step. Returns whether there are more. Abandon the merge after an error.
    pub(super) async fn index_step(&self, job: &mut IndexMerge) -> Result<bool, StorageError> {
        let builder = job.builder.as_mut().expect("the last step takes it");
        if job.file.is_none() {
            let options = OpenOptions {
                write: true,
                create: true,
                direct: true,
                ..OpenOptions::default()
            };
            match File::open(&job.path, options).await {
                Ok(file) => job.file = Some(file),
                Err(error) if error.is_out_of_descriptors() => self.rest_merges(),
                Err(error) => return Err(StorageError::disk(&job.path, error)),
            }
            return Ok(job.file.is_some());
        }
        let next = if let Some((table, entry)) = job.members.get(job.added) {
            let list = table.run_list().await?.expect("members are adopted");
            job.added += 1;
            Some(builder.add(entry.clone(), &table.footer, &list))
        } else {
            builder.next_pages()
        };
        if let Some(bytes) = next {
            let scanned = &self.table_files.scanned_bytes;
            scanned.update(|sum| sum + bytes.len() as u64);
            job.write(&bytes).await?;
            return Ok(true);
        }
        let (last, index, footer) = job.builder.take().expect("as above").finish();
        job.write(&last).await?;
        let synced = job.file.take().expect("as above").datasync().await;
        synced.map_err(|source| StorageError::disk(&job.path, source))?;
        let path = job.path.clone();
        let merged = Table::of_index(&self.table_files, path, self.nonce, footer, index);
        self.publish_index(job, Rc::new(merged)).await;
        Ok(false)
    }

    async fn publish_index(&self, job: &mut IndexMerge, merged: Rc<Table>) {
        let is_published = {
            let mut state = self.state.borrow_mut();
            state.stats.merged_bytes += job.position;
            // A log start, a truncation or a deletion may have passed a member meanwhile.
            // Damage that was found meanwhile is restored only in a table of its own.
            let is_damaged = |id| state.damage.places().any(|(table, _)| table == id);
            let is_whole = |id| state.tables.awaits_an_index(id) && !is_damaged(id);
            let are_whole = merged.member_ids().all(is_whole);
            if are_whole {
                state.take_index(&merged);
            }
            are_whole
        };
        if is_published {
            let tables = job.members.len();
            tracing::info!(file = %job.path.display(), tables, "merged the indexes of tables");
        } else {
            self.remove_index(job.id).await;
        }
        // Freeing their footers takes milliseconds.
        while job.members.pop().is_some() {
            yield_if_needed().await;
        }
    }

    /// Abandons the merge and deletes its file.
    pub(super) async fn abandon_index_merge(&self, job: IndexMerge) {
        let id = job.id;
        drop(job);
        self.remove_index(id).await;
        self.rest_merges();
    }

    /// Deletes the file of a merged index. The next start deals with one that stays behind.
    async fn remove_index(&self, id: u64) {
        self.cache.forget(id);
        match disk::remove_file(&self.dir.join(names::index(id))).await {
            Ok(()) | Err(DiskError::NotFound { .. }) => {}
            Err(error) => tracing::debug!(%error, "could not delete a merged index"),
        }
    }

    /// Deletes the merged indexes that are no longer in use, and has the damaged ones split.
    pub(super) async fn tend_indexes(&self) {
        for id in self.table_files.take_damaged_indexes() {
            let state = &mut *self.state.borrow_mut();
            let Some(live) = state.tables.get(id).filter(|live| !live.has_lost_index) else {
                continue;
            };
            let file = live.table.path().display();
            tracing::error!(%file, "a merged index is missing or damaged; writing a new one from its tables; check the disk");
            state.stats.damage_found += 1;
            state.stats.damage_restored += 1;
            state.tables.set_index_lost(id);
        }
        let unread = self.state.borrow_mut().tables.take_unread_indexes();
        for id in unread {
            self.remove_index(id).await;
        }
    }

    /// Opens the next member, or ends the split. Returns whether there are more steps.
    pub(super) async fn split_step(&self, job: &mut IndexSplit) -> bool {
        let id = job.merged.id();
        let index = job.merged.merged().expect("only an index is split");
        let Some(member) = index.members.get(job.members.len()) else {
            let opened = job.members.iter().flatten().count();
            // An index with sound pages also serves the members that can't be opened.
            let must_stay = opened < job.members.len()
                && (opened == 0 || job.merged.locates_all_runs(index).await);
            let mut state = self.state.borrow_mut();
            if must_stay {
                state.split_again_later(id);
            } else {
                state.split_index(&job.merged, &job.members);
            }
            return false;
        };
        let opened = job.merged.open_member(member).await;
        if let Err(error) = &opened {
            tracing::warn!(dir = %self.dir.display(), %error, "can't open a table of a merged index; trying again later");
            let mut gives_up = error.is_out_of_descriptors();
            if planted::on("split-all-or-nothing") {
                gives_up = true;
            }
            if gives_up {
                self.state.borrow_mut().split_again_later(id);
                return false;
            }
            self.note_error(error);
        }
        let stride_bytes = self.state.borrow().config.read_stride_bytes;
        let table = opened.ok().map(|it| Rc::new(it.thinned(stride_bytes)));
        job.members.push(table);
        true
    }
}

impl LiveTable {
    /// Creates the entry for a merged index that no partition uses yet.
    pub(super) fn of_index(merged: &Rc<Table>) -> LiveTable {
        let members = merged.merged().into_iter().flat_map(|index| &index.members);
        let ends = members.map(|member| member.entry.sequence_end);
        let sequence_end = ends.max().expect("an index has members");
        LiveTable::new(Rc::clone(merged), sequence_end, MERGES_MAX)
    }

    /// The tables that replace this merged index, and the pieces of each of its parts.
    fn successors(
        &self,
        opened: &[Option<Rc<Table>>],
        remainder_id: Option<u64>,
    ) -> (Vec<LiveTable>, Vec<PartPieces>) {
        let index = self.table.merged().expect("only an index is split");
        let mut successors = Vec::new();
        let mut pieces = vec![PartPieces::new(); self.table.footer.parts.len()];
        let mut add_piece = |part: u32, successor: usize, range: TableRange| {
            let pieces = pieces.get_mut(part as usize).expect("a part of the index");
            let at = pieces.partition_point(|(_, earlier)| earlier.start <= range.start);
            pieces.insert(at, (successor, range));
        };
        for (number, (table, entry)) in opened.iter().zip(self.entries()).enumerate() {
            let Some(table) = table else { continue };
            for (part, own) in index.parts_of(number) {
                add_piece(part, successors.len(), TableRange::new(table, own as usize));
            }
            successors.push(LiveTable::stored(Rc::clone(table), &entry));
        }
        if let Some(id) = remainder_id {
            let (table, origins) = self.table.remainder(opened, id);
            let table = Rc::new(table);
            let mut remainder = LiveTable::of_index(&table);
            remainder.has_lost_index = true;
            for (own, part) in (0_u32..).zip(origins) {
                add_piece(
                    part,
                    successors.len(),
                    TableRange::new(&table, own as usize),
                );
                if self.replaced_parts.contains(&part) {
                    remainder.replaced_parts.insert(own);
                }
                if let Some(end) = self.clips.get(&part) {
                    remainder.clips.insert(own, *end);
                }
            }
            successors.push(remainder);
        }
        (successors, pieces)
    }
}

impl State {
    /// Replaces the ranges of the members, which are all whole, with those of their merged index.
    fn take_index(&mut self, merged: &Rc<Table>) {
        let mut live = LiveTable::of_index(merged);
        for (at, part) in merged.footer.parts.iter().enumerate() {
            let new = TableRange::new(merged, at);
            live.count_in(new.all_bytes().bytes);
            let partition = self.partition_mut(part.key);
            let partition = partition.expect("the partitions of a whole table exist");
            let (first, _) = partition.nth_range_at(part.start).expect("it is needed");
            let end = partition.ranges.partition_point(|it| it.end <= part.end);
            let old: Vec<TableRange> = partition.ranges.splice(first..end, [new]).collect();
            let old_bytes: u64 = old.iter().map(TableRange::batch_bytes).sum();
            assert!(old_bytes == part.bytes, "an index replaces other ranges");
        }
        for member in self.tables.merge_indexes(live) {
            member.hand_over(vec![Rc::clone(merged)]);
        }
        self.stats.index_merges += 1;
    }

    fn split_again_later(&mut self, id: u64) {
        self.tables.rest(id, now() + SPLIT_AGAIN_AFTER);
        self.sweeps.repeat();
    }

    /// Replaces the ranges of a merged index with those of its members, unless it was deleted.
    /// `opened` has each member that could be opened. A remainder stands for the others.
    fn split_index(&mut self, merged: &Rc<Table>, opened: &[Option<Rc<Table>>]) {
        let is_partial = opened.iter().any(Option::is_none);
        let remainder_id = is_partial.then(|| self.tables.take_id());
        let Some(live) = self.tables.get(merged.id()) else {
            return;
        };
        // Where logs start within the index, retention is about to delete whole members.
        let expiring_since = live.is_trimmed().then(now).or(live.expiring_since);
        let (mut members, pieces) = live.successors(opened, remainder_id);
        let tables: Vec<Rc<Table>> = members.iter().map(|it| Rc::clone(&it.table)).collect();
        let mut trimmed = Vec::new();
        for (part, pieces) in pieces.into_iter().enumerate() {
            let Some(partition) = self.partition_mut(merged.part(part).key) else {
                continue;
            };
            let is_it = |range: &TableRange| Rc::ptr_eq(&range.table, merged) && range.part == part;
            let mut count_in = |number: usize, bytes| {
                let member: &mut LiveTable = members.get_mut(number).expect("it is open");
                member.count_in(bytes);
            };
            if let Some(emptied) = partition.emptied.as_mut().filter(|range| is_it(range)) {
                let (number, last) = pieces.last().expect("a part has members");
                *emptied = last.clone();
                count_in(*number, last.note_bytes().bytes);
            }
            let found = partition.nth_range_at(merged.part(part).start);
            let Some((at, old)) = found.filter(|(_, range)| is_it(range)) else {
                continue;
            };
            let valid = partition.log_start..old.end;
            let mut ranges = Vec::new();
            for (number, mut range) in pieces {
                range.end = range.end.min(valid.end);
                if range.end > range.start.max(valid.start) {
                    count_in(number, range.all_bytes().bytes);
                    ranges.push(range);
                }
            }
            partition.ranges.splice(at..=at, ranges);
            trimmed.extend(partition.trimmed().filter(|_| at == 0));
        }
        for member in &mut members {
            member.expiring_since = expiring_since.filter(|_| member.dead_bytes() > 0);
        }
        self.tables.split_index(merged.id(), members);
        for part in trimmed {
            self.tables.trim(part);
        }
        if let Some(id) = remainder_id {
            self.split_again_later(id);
        }
        self.sweeps.include(tables.iter().map(|table| table.id()));
        merged.hand_over(tables);
        self.stats.index_splits += 1;
    }
}
