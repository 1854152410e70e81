//! The tables of a lane, and the answers that the keeper needs at every step: which tables are
//! unneeded, which to rewrite, which to merge next, and their total size.
//!
//! A lane may have tens of thousands of tables, and the keeper does a step for every 256 KiB. So a
//! step must not iterate over all tables. Instead, each change of a table updates these answers in
//! logarithmic time.

mod merged;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::{Rc, Weak};

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_shards::Instant;

use crate::config::LaneConfig;
use crate::manifest::CatalogLink;
use crate::manifest::{Manifest, TableEntry};
use crate::merge::{IndexQueue, Merge, MergeQueue, MergeRules, PART_MEMORY_BYTES, TableFacts};
use crate::partition::{Clip, PartBytes};
use crate::table::reader::Table;

/// A rewrite that frees fewer thousandths of a table is not worth it, even on a full disk.
const WASTE_PERMILLE_MIN: u64 = 10;
/// A flushed table reads well with this size, and this mean size of its parts.
const BULK_TABLE_BYTES_MIN: u64 = 16 << 20;
const BULK_PART_BYTES_MIN: u64 = 64 << 10;

/// A table of the lane, and how much of it is still needed.
#[derive(Debug)]
pub(crate) struct LiveTable {
    pub(crate) table: Rc<Table>,
    pub(crate) sequence_end: u64,
    /// The bytes of the parts that partitions still need.
    pub(crate) live_bytes: u64,
    /// The number of these parts.
    pub(crate) live_parts: usize,
    /// How often its batches were merged since they were flushed.
    pub(crate) merges: u32,
    /// Parts that were replaced with parts of another table. A restart must ignore them.
    pub(crate) replaced_parts: BTreeSet<u32>,
    /// The parts of truncated logs, each with the offset before which it is still valid.
    pub(crate) clips: BTreeMap<u32, Offset>,
    /// Whether background work could not read it. Then it is not merged, rewritten or cleaned.
    pub(crate) unreadable: bool,
    /// Whether it is from bulk work, so that readers would gain little from its merge.
    reads_well: bool,
    /// A merged index that could not be split is left alone until then.
    rests_until: Option<Instant>,
    /// When a log start first passed one of its parts, if it reads well.
    pub(crate) expiring_since: Option<Instant>,
    /// Whether its index is damaged on disk, so that only this process can read it. A merged index
    /// has this for any damage in its files.
    pub(crate) has_lost_index: bool,
    /// The bytes before the log start in parts that are still needed, by part.
    trimmed: BTreeMap<usize, u64>,
}

impl LiveTable {
    /// Creates an entry for a table that no partition uses yet.
    pub(crate) fn new(table: Rc<Table>, sequence_end: u64, merges: u32) -> LiveTable {
        let bytes = table.footer.part_bytes();
        let parts = &table.footer.parts;
        // A look-up of a key asks each table, so it does gain.
        let keyed = parts.iter().filter(|part| !part.filters.is_empty());
        let is_bulk = bytes >= BULK_TABLE_BYTES_MIN.max(BULK_PART_BYTES_MIN * parts.len() as u64)
            && keyed.map(|part| part.bytes).sum::<u64>() <= bytes / 8;
        LiveTable {
            reads_well: table.is_adopted() || is_bulk && merges == 0,
            rests_until: None,
            table,
            sequence_end,
            live_bytes: 0,
            live_parts: 0,
            merges,
            replaced_parts: BTreeSet::new(),
            clips: BTreeMap::new(),
            unreadable: false,
            expiring_since: None,
            has_lost_index: false,
            trimmed: BTreeMap::new(),
        }
    }

    /// The same for a table with this entry in a manifest.
    pub(crate) fn stored(table: Rc<Table>, entry: &TableEntry) -> LiveTable {
        let mut live = LiveTable::new(table, entry.sequence_end, entry.merges);
        live.replaced_parts.extend(&entry.replaced_parts);
        let parts = &live.table.footer.parts;
        let cuts_it = |(part, end): &&(u32, Offset)| {
            parts.get(*part as usize).is_some_and(|it| *end < it.end)
        };
        let clips = entry.clipped_parts.iter().filter(cuts_it);
        live.clips.extend(clips.copied());
        live
    }

    pub(crate) fn is_resting(&self) -> bool {
        self.rests_until
            .is_some_and(|until| streambus_shards::now() < until)
    }

    /// The bytes of the unneeded parts.
    pub(crate) fn dead_bytes(&self) -> u64 {
        self.table.footer.part_bytes() - self.live_bytes
    }

    /// The bytes that a rewrite copies.
    pub(crate) fn copied_bytes(&self) -> u64 {
        self.live_bytes.saturating_sub(self.trimmed.values().sum())
    }

    /// The bytes that a rewrite frees. An adopted table also has the WAL's headers and padding, and
    /// batches that were sorted into other tables.
    pub(crate) fn waste_bytes(&self) -> u64 {
        let footer = &self.table.footer;
        let stored = footer.run_list.map(|list| list.position);
        let stored = stored.unwrap_or_else(|| footer.part_bytes());
        stored.saturating_sub(self.copied_bytes())
    }

    fn waste_permille(&self) -> u64 {
        self.waste_bytes() * 1_000 / self.table.file_bytes.max(1)
    }

    /// Its rank among the tables that rewrites make smaller. A merged index counts half, so that
    /// the members of a split one are rewritten before the next one takes memory.
    fn rewrite_rank(&self) -> (u64, u64) {
        let share = if self.table.merged().is_some() { 2 } else { 1 };
        (self.waste_permille() / share, self.table.id())
    }

    /// Called when a partition begins to use a part with this many bytes.
    pub(crate) fn count_in(&mut self, bytes: u64) {
        self.live_bytes += bytes;
        self.live_parts += 1;
        assert!(
            self.live_bytes <= self.table.footer.part_bytes(),
            "more of a table in use than it holds"
        );
    }

    /// Called when a partition no longer uses a part with this many bytes.
    fn count_out(&mut self, bytes: u64) {
        assert!(
            self.live_bytes >= bytes && self.live_parts > 0,
            "more of a table released than it holds"
        );
        self.live_bytes -= bytes;
        self.live_parts -= 1;
    }

    pub(crate) fn own_entry(&self) -> TableEntry {
        TableEntry {
            id: self.table.id(),
            file_bytes: self.table.file_bytes,
            sequence_end: self.sequence_end,
            merges: self.merges,
            replaced_parts: self.replaced_parts.iter().copied().collect(),
            clipped_parts: self.clips.iter().map(|(part, end)| (*part, *end)).collect(),
            written_ms: Some(self.table.written_ms()),
        }
    }

    fn facts(&self) -> TableFacts {
        let sole = match self.table.footer.parts.as_slice() {
            [part] => Some(part.key),
            _ => None,
        };
        TableFacts {
            id: self.table.id(),
            sequence_end: self.sequence_end,
            live_bytes: self.live_bytes,
            live_parts: self.live_parts,
            merges: self.merges,
            sole,
            reads_well: self.reads_well,
        }
    }
}

/// A table that is no longer part of the lane, but whose file still exists.
#[derive(Debug, Clone)]
pub(super) struct ObsoleteTable {
    pub(super) id: u64,
    pub(super) file_bytes: u64,
    /// Can be upgraded as long as the table is being read.
    pub(super) read: Weak<Table>,
}

/// The tables of a lane, by id, and the files that are still to be deleted.
///
/// Invariants: all ids are below `next_id`. `file_bytes` is the sum of all files. `dead` has the
/// tables without needed bytes. `to_rewrite` has the readable tables whose unneeded share is too
/// large, or whose index is lost. `wasteful` has those that a rewrite makes smaller. `indexes` has
/// the tables whose indexes may be merged, and `merges` all other readable ones. A merged index is
/// in `live`, and its members are not.
#[derive(Debug)]
pub(crate) struct Tables {
    live: BTreeMap<u64, LiveTable>,
    rewrite_dead_percent: u64,
    file_bytes: u64,
    dead: BTreeSet<u64>,
    to_rewrite: BTreeSet<u64>,
    /// By [`LiveTable::rewrite_rank`].
    wasteful: BTreeSet<(u64, u64)>,
    waste_bytes: u64,
    merges: MergeQueue,
    /// Whether the lane may write merged indexes.
    merges_indexes: bool,
    indexes: IndexQueue,
    /// For each member, the id of its merged index, and the number of those.
    members: BTreeMap<u64, u64>,
    index_count: usize,
    /// The members that could not be read. They stay out of new indexes once theirs is split.
    unreadable_members: BTreeSet<u64>,
    /// The merged indexes that are no longer in use, and whose files still exist.
    retired_indexes: Vec<ObsoleteTable>,
    /// The tables to sort for their readers.
    reread: BTreeSet<u64>,
    next_id: u64,
    /// The generation of the last manifest. It names these tables.
    generation: u64,
    obsolete: Vec<ObsoleteTable>,
    /// Incomplete tables that no manifest names, and whose files still exist.
    abandoned: Vec<u64>,
    catalog: Option<CatalogLink>,
    /// The last catalog that could not be verified.
    damaged_catalog: Option<u64>,
    /// While a new catalog is written, the tables that change meanwhile.
    changed_meanwhile: Option<BTreeSet<u64>>,
}

impl Tables {
    /// Begins without tables. Their ids and the next manifest continue after `manifest`.
    pub(crate) fn new(config: &LaneConfig, manifest: &Manifest) -> Tables {
        let rules = MergeRules {
            fan_in: config.merge_fan_in,
            flush_bytes: config.memtable_bytes as u64,
            own_table_bytes: config.hot_table_bytes,
            table_bytes_max: config.merge_table_bytes_max,
            gathered_bytes: config.gathered_table_bytes,
            spared_parts: config.unmerged_index_bytes / PART_MEMORY_BYTES,
        };
        Tables {
            live: BTreeMap::new(),
            rewrite_dead_percent: config.rewrite_dead_percent,
            file_bytes: 0,
            dead: BTreeSet::new(),
            to_rewrite: BTreeSet::new(),
            wasteful: BTreeSet::new(),
            waste_bytes: 0,
            merges: MergeQueue::new(rules),
            merges_indexes: false,
            indexes: IndexQueue::new(rules),
            members: BTreeMap::new(),
            index_count: 0,
            unreadable_members: BTreeSet::new(),
            retired_indexes: Vec::new(),
            reread: BTreeSet::new(),
            next_id: manifest.next_table_id,
            generation: manifest.generation,
            obsolete: Vec::new(),
            abandoned: Vec::new(),
            catalog: None,
            damaged_catalog: None,
            changed_meanwhile: None,
        }
    }

    /// The id of the next new table.
    pub(crate) fn next_id(&self) -> u64 {
        self.next_id
    }

    /// Returns the id for a new table.
    pub(crate) fn take_id(&mut self) -> u64 {
        let id = self.next_id;
        self.next_id += 1;
        id
    }

    /// The generation of the last manifest.
    pub(crate) fn generation(&self) -> u64 {
        self.generation
    }

    /// Called when a manifest of this generation is in place.
    pub(crate) fn published(&mut self, generation: u64) {
        assert!(generation > self.generation, "manifests go back");
        self.generation = generation;
    }

    /// The entries for a manifest: those that its catalog lacks.
    pub(crate) fn entries(&self) -> impl Iterator<Item = TableEntry> {
        let all = self.catalog.is_none().then(|| self.iter());
        let changed = self.catalog.iter().flat_map(|link| &link.changed);
        let all = all.into_iter().flatten().flat_map(LiveTable::entries);
        all.chain(changed.filter_map(|id| self.entry(*id)))
    }

    pub(crate) fn catalog(&self) -> Option<CatalogLink> {
        self.catalog.clone()
    }

    /// Continues the catalog of a start, once all its tables are inserted.
    pub(crate) fn resume_catalog(&mut self, catalog: Option<CatalogLink>) {
        self.catalog = catalog;
    }

    /// The number of tables that a manifest must list.
    pub(crate) fn changes(&self) -> usize {
        self.catalog
            .as_ref()
            .map_or(self.len(), |link| link.changed.len())
    }

    pub(crate) fn note_damaged_catalog(&mut self, id: u64) {
        self.damaged_catalog = Some(id);
    }

    pub(crate) fn has_damaged_catalog(&self) -> bool {
        self.catalog
            .as_ref()
            .is_some_and(|link| Some(link.id) == self.damaged_catalog)
    }

    /// Returns the entries for a new catalog.
    pub(crate) fn begin_catalog(&mut self) -> Vec<TableEntry> {
        self.changed_meanwhile = Some(BTreeSet::new());
        self.iter().flat_map(LiveTable::entries).collect()
    }

    /// Continues with that catalog, if it was `written`. Returns the id of the one before.
    pub(crate) fn end_catalog(&mut self, written: Option<u64>) -> Option<u64> {
        let changed = self.changed_meanwhile.take().expect("it was begun");
        let old = self.catalog.replace(CatalogLink {
            id: written?,
            changed,
        });
        old.map(|link| link.id)
    }

    /// The table's entry in the catalog is outdated, or those of its members are.
    pub(crate) fn touch(&mut self, id: u64) {
        let live = self.live.get(&id);
        let mut ids: Vec<u64> = live.iter().flat_map(|it| it.table.member_ids()).collect();
        ids.extend(ids.is_empty().then_some(id));
        let since_catalog = self.catalog.as_mut().map(|link| &mut link.changed);
        for changed in since_catalog.into_iter().chain(&mut self.changed_meanwhile) {
            changed.extend(&ids);
        }
    }

    /// A log start has passed a part of the table.
    pub(crate) fn note_expiry(&mut self, id: u64, now: Instant) {
        if let Some(live) = self.live.get_mut(&id).filter(|live| live.reads_well) {
            live.expiring_since.get_or_insert(now);
        }
    }

    /// Whether the backlog of merges is too long to pace them.
    pub(crate) fn merges_are_behind(&self) -> bool {
        self.merges.is_behind()
    }

    /// The number of tables in the manifest and its catalog.
    pub(crate) fn len(&self) -> usize {
        self.live.len() - self.index_count + self.members.len()
    }

    pub(crate) fn contains(&self, id: u64) -> bool {
        self.live.contains_key(&id)
    }

    pub(crate) fn get(&self, id: u64) -> Option<&LiveTable> {
        self.live.get(&id)
    }

    /// All tables, by id. Use it only for manifests and errors, because there may be many.
    pub(crate) fn iter(&self) -> impl DoubleEndedIterator<Item = &LiveTable> {
        self.live.values()
    }

    /// The first table with at least this id.
    pub(crate) fn first_from(&self, id: u64) -> Option<&LiveTable> {
        self.live.range(id..).next().map(|(_, live)| live)
    }

    /// The total size of their files.
    pub(crate) fn file_bytes(&self) -> u64 {
        self.file_bytes
    }

    /// The tables that no partition needs.
    pub(crate) fn dead(&self) -> impl Iterator<Item = u64> {
        self.dead.iter().copied()
    }

    /// The tables to rewrite, because too much of them is unneeded.
    pub(crate) fn to_rewrite(&self) -> impl Iterator<Item = &LiveTable> {
        self.to_rewrite.iter().filter_map(|id| self.live.get(id))
    }

    /// The tables that a rewrite makes smaller, those that gain most for each copied byte first.
    pub(crate) fn wasteful(&self) -> impl Iterator<Item = &LiveTable> {
        let ids = self.wasteful.iter().rev();
        ids.filter_map(|(_, id)| self.live.get(id))
    }

    /// The bytes that rewrites of all tables would free.
    pub(crate) fn waste_bytes(&self) -> u64 {
        self.waste_bytes
    }

    /// The next merge, if one is due and writes at most `budget` bytes.
    pub(crate) fn merge_due(&self, budget: u64) -> Option<Merge> {
        self.merges.plan(budget)
    }

    /// A partition whose tables should be gathered.
    pub(crate) fn gathering_due(&self) -> Option<PartitionKey> {
        self.merges.gathering_due()
    }

    /// Skips the partition until it gets another table.
    pub(crate) fn nothing_to_gather(&mut self, key: PartitionKey) {
        self.merges.nothing_to_gather(key);
    }

    /// Adds a table.
    ///
    /// # Panics
    /// If the lane already has it.
    pub(crate) fn insert(&mut self, live: LiveTable) {
        let id = live.table.id();
        self.add(live);
        self.touch(id);
    }

    fn add(&mut self, live: LiveTable) {
        let id = live.table.id();
        assert!(id < self.next_id, "a table id from the future");
        self.file_bytes += live.table.file_bytes;
        self.index_count += usize::from(live.table.merged().is_some());
        for member in live.table.member_ids() {
            let before = self.members.insert(member, id);
            assert!(before.is_none(), "table {member} is in two indexes");
        }
        self.take_place(&live);
        let before = self.live.insert(id, live);
        assert!(before.is_none(), "table {id} was there already");
        #[cfg(test)]
        tests::check(self);
    }

    fn remove(&mut self, id: u64) -> Option<LiveTable> {
        let live = self.live.remove(&id)?;
        self.file_bytes -= live.table.file_bytes;
        self.index_count -= usize::from(live.table.merged().is_some());
        for member in live.table.member_ids() {
            self.members.remove(&member);
        }
        self.reread.remove(&id);
        self.leave_place(&live);
        #[cfg(test)]
        tests::check(self);
        Some(live)
    }

    /// Removes a table from the lane. Its files are still to be deleted.
    pub(crate) fn retire(&mut self, id: u64) -> Option<Rc<Table>> {
        let live = self.remove(id)?;
        for entry in live.entries() {
            self.touch(entry.id);
            self.obsolete.push(ObsoleteTable {
                id: entry.id,
                file_bytes: entry.file_bytes,
                read: Rc::downgrade(&live.table),
            });
        }
        if live.table.merged().is_some() {
            self.retire_index(&live.table);
        }
        Some(live.table)
    }

    /// The retired tables whose files still exist.
    pub(super) fn obsolete(&self) -> impl ExactSizeIterator<Item = &ObsoleteTable> {
        self.obsolete.iter()
    }

    /// Called when the file of a retired table is deleted.
    pub(crate) fn deleted(&mut self, id: u64) {
        self.obsolete.retain(|table| table.id != id);
    }

    /// Remembers incomplete tables, to delete their files.
    pub(crate) fn abandon(&mut self, ids: &[u64]) {
        self.abandoned.extend(ids);
    }

    /// Removes and returns the incomplete tables. Pass those that can't be deleted to
    /// [`Tables::abandon`] again.
    pub(crate) fn take_abandoned(&mut self) -> Vec<u64> {
        std::mem::take(&mut self.abandoned)
    }

    /// Called when a partition begins to use these bytes of a part.
    ///
    /// # Panics
    /// If there is no such table.
    pub(crate) fn count_in(&mut self, part: PartBytes) {
        self.change(part.table, |live| live.count_in(part.bytes));
    }

    /// Called when a partition no longer uses these bytes of a part.
    ///
    /// # Panics
    /// If there is no such table.
    pub(crate) fn count_out(&mut self, part: PartBytes) {
        self.change(part.table, |live| {
            live.count_out(part.bytes);
            live.trimmed.remove(&part.part);
        });
    }

    /// Called when a log start has passed these first bytes of a part.
    pub(crate) fn trim(&mut self, part: PartBytes) {
        self.change(part.table, |live| {
            live.trimmed.insert(part.part, part.bytes);
        });
    }

    /// Has the table rewritten from the index in memory, if it exists. A merged index is split.
    pub(crate) fn set_index_lost(&mut self, id: u64) {
        if self.contains(id) {
            self.change(id, |live| {
                (live.has_lost_index, live.unreadable) = (true, false);
            });
        }
    }

    /// Excludes the table from merges and rewrites, if it exists. A merged index is split instead,
    /// because only one of its members is affected.
    pub(crate) fn set_unreadable(&mut self, id: u64) {
        match self.get(id).map(|live| live.table.merged().is_some()) {
            Some(true) => self.set_index_lost(id),
            Some(false) => self.change(id, |live| live.unreadable = true),
            None => {}
        }
    }

    /// Leaves the table alone until then, if it exists.
    pub(crate) fn rest(&mut self, id: u64, until: Instant) {
        if let Some(live) = self.live.get_mut(&id) {
            live.rests_until = Some(until);
        }
    }

    /// Undoes [`Tables::set_unreadable`].
    pub(crate) fn set_readable(&mut self, id: u64) {
        if self.contains(id) {
            self.change(id, |live| live.unreadable = false);
        }
    }

    /// Remembers that a part was replaced with another table. Ignores deleted tables.
    pub(crate) fn note_replaced(&mut self, id: u64, part: u32) {
        if self.contains(id) {
            self.change(id, |live| {
                live.replaced_parts.insert(part);
            });
            self.touch(id);
        }
    }

    /// Remembers that the log of a part was truncated. Ignores deleted tables.
    pub(crate) fn clip(&mut self, clip: Clip) {
        if self.contains(clip.table) {
            self.change(clip.table, |live| {
                live.clips.insert(clip.part, clip.end);
            });
            self.touch(clip.table);
        }
    }

    fn change(&mut self, id: u64, change: impl FnOnce(&mut LiveTable)) {
        let mut live = self
            .live
            .remove(&id)
            .expect("ranges name the lane's tables");
        self.leave_place(&live);
        change(&mut live);
        self.take_place(&live);
        self.live.insert(id, live);
        #[cfg(test)]
        tests::check(self);
    }

    fn is_to_be_rewritten(&self, live: &LiveTable) -> bool {
        let data = live.table.footer.part_bytes();
        // The strides before the log starts in a merged index are whole members.
        let dead_bytes = match live.table.merged() {
            Some(_) => data - live.copied_bytes(),
            None => live.dead_bytes(),
        };
        let dead = dead_bytes * 100 >= data * self.rewrite_dead_percent;
        !live.unreadable && live.live_bytes > 0 && (dead || live.has_lost_index)
    }

    fn take_place(&mut self, live: &LiveTable) {
        let id = live.table.id();
        if live.live_bytes == 0 {
            self.dead.insert(id);
        }
        if self.is_to_be_rewritten(live) {
            self.to_rewrite.insert(id);
        }
        self.waste_bytes += live.waste_bytes();
        if !live.unreadable && live.live_bytes > 0 && live.waste_permille() >= WASTE_PERMILLE_MIN {
            self.wasteful.insert(live.rewrite_rank());
        }
        if self.merges_indexes && live.is_whole() && live.suits_an_index() {
            self.indexes.insert(id, live.live_parts);
        } else if !live.unreadable {
            self.merges.insert(&live.facts());
        }
    }

    fn leave_place(&mut self, live: &LiveTable) {
        let id = live.table.id();
        self.dead.remove(&id);
        self.to_rewrite.remove(&id);
        self.waste_bytes -= live.waste_bytes();
        self.wasteful.remove(&live.rewrite_rank());
        if !self.indexes.remove(id) && !live.unreadable {
            self.merges.remove(&live.facts());
        }
    }
}

#[cfg(test)]
mod tests;
