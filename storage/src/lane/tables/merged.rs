//! What the tables of a lane know about merged indexes.
//!
//! A merged index takes the place of its members among the tables. The manifest still lists the
//! members, so whatever changes a part of the index is translated into their entries.

use std::collections::BTreeSet;
use std::rc::Rc;

use streambus_planted as planted;

use super::{LiveTable, ObsoleteTable, Tables};
use crate::manifest::TableEntry;
use crate::table::merged::{IndexMember, MergedIndex};
use crate::table::reader::Table;

/// A part with aborted transactions ends its part in a merged index. So the index would save little
/// memory if more than one part in this many had some.
const ABORTED_PARTS: usize = 8;

impl LiveTable {
    /// Whether it is an adopted table that a merged index can stand for.
    pub(super) fn suits_an_index(&self) -> bool {
        let table = &self.table;
        let parts = &table.footer.parts;
        let aborted = parts.iter().filter(|part| part.notes.aborted_count > 0);
        table.is_adopted()
            && table.merged().is_none()
            && u32::try_from(table.file_bytes).is_ok()
            && aborted.count() <= parts.len().div_ceil(ABORTED_PARTS)
    }

    /// Whether all of it is needed and sound. A start could not tell which parts of the other
    /// tables belong together.
    pub(super) fn is_whole(&self) -> bool {
        self.live_parts == self.table.footer.parts.len()
            && self.dead_bytes() == 0
            && self.trimmed.is_empty()
            && self.clips.is_empty()
            && self.replaced_parts.is_empty()
            && !self.unreadable
            && !self.has_lost_index
    }

    /// Whether a log starts within it, after some strides.
    pub(crate) fn is_trimmed(&self) -> bool {
        !self.trimmed.is_empty()
    }

    /// The entries of its files in a manifest.
    pub(crate) fn entries(&self) -> impl Iterator<Item = TableEntry> {
        let own = self.table.merged().is_none().then(|| self.own_entry());
        let members = self
            .table
            .member_ids()
            .filter_map(|id| self.member_entry(id));
        own.into_iter().chain(members)
    }

    /// A member's entry. Its parts are not in memory, so the offset of a truncation may be after
    /// their ends.
    fn member_entry(&self, id: u64) -> Option<TableEntry> {
        let index = self.table.merged()?;
        let (number, member) = member_of(index, id)?;
        let mut entry = member.entry.clone();
        if self.replaced_parts.is_empty() && self.clips.is_empty() {
            return Some(entry);
        }
        if planted::on("forget-the-members") {
            return Some(entry);
        }
        for (merged, own) in index.parts_of(number) {
            if self.replaced_parts.contains(&merged) {
                entry.replaced_parts.push(own);
            }
            let clip = self.clips.get(&merged);
            entry.clipped_parts.extend(clip.map(|end| (own, *end)));
        }
        Some(entry)
    }
}

fn member_of(index: &MergedIndex, id: u64) -> Option<(usize, &IndexMember)> {
    let mut members = index.members.iter().enumerate();
    members.find(|(_, member)| member.entry.id == id)
}

impl Tables {
    /// From now on, indexes are merged instead of the tables that suit that.
    pub(crate) fn allow_index_merges(&mut self) {
        if !std::mem::replace(&mut self.merges_indexes, true) {
            let ids: Vec<u64> = self.live.keys().copied().collect();
            for id in ids {
                self.change(id, |_| {});
            }
        }
    }

    pub(crate) fn merges_indexes(&self) -> bool {
        self.merges_indexes
    }

    /// The members of the next merged index, among the tables that `is_free` selects.
    pub(crate) fn index_merge_due(&self, is_free: impl Fn(u64) -> bool) -> Option<Vec<u64>> {
        let is_free = |id| is_free(id) && !self.reread.contains(&id);
        self.indexes.plan(is_free)
    }

    /// Whether the table may still become a member of a merged index.
    pub(crate) fn awaits_an_index(&self, id: u64) -> bool {
        self.indexes.contains(id)
    }

    /// Puts a merged index in the place of its members, and returns those. No entry changes.
    pub(crate) fn merge_indexes(&mut self, merged: LiveTable) -> Vec<Rc<Table>> {
        let ids = merged.table.member_ids();
        let members = ids.map(|id| self.remove(id).expect("members are the lane's").table);
        let members = members.collect();
        self.add(merged);
        members
    }

    /// Puts the members of merged index `id` in its place. Its file is still to be deleted.
    pub(crate) fn split_index(&mut self, id: u64, members: Vec<LiveTable>) {
        if self.reread.contains(&id) {
            let ids = members.iter().map(|member| member.table.id());
            self.reread.extend(ids);
        }
        let merged = self.remove(id).expect("the index is the lane's");
        self.retire_index(&merged.table);
        for mut member in members {
            member.unreadable |= self.unreadable_members.remove(&member.table.id());
            self.insert(member);
        }
    }

    /// Keeps a table out of the next merged index, if it is a member of one.
    pub(crate) fn set_member_unreadable(&mut self, id: u64) {
        let members = &self.members;
        self.unreadable_members.insert(id);
        self.unreadable_members
            .retain(|id| members.contains_key(id));
    }

    pub(super) fn retire_index(&mut self, merged: &Rc<Table>) {
        self.retired_indexes.push(ObsoleteTable {
            id: merged.id(),
            file_bytes: merged.merged().map_or(0, |index| index.file_bytes),
            read: Rc::downgrade(merged),
        });
    }

    /// Removes and returns the ids of the retired indexes that nobody reads.
    pub(crate) fn take_unread_indexes(&mut self) -> Vec<u64> {
        let is_unread = |index: &mut ObsoleteTable| index.read.strong_count() == 0;
        let unread = self.retired_indexes.extract_if(.., is_unread);
        unread.map(|index| index.id).collect()
    }

    /// The merged index that has table `id`, and that member.
    pub(crate) fn member(&self, id: u64) -> Option<(&LiveTable, &IndexMember)> {
        let merged = self.get(*self.members.get(&id)?)?;
        let (_, member) = member_of(merged.table.merged()?, id)?;
        Some((merged, member))
    }

    /// The first member of a merged index with at least this id.
    pub(crate) fn first_member_from(&self, id: u64) -> Option<&IndexMember> {
        let (id, _) = self.members.range(id..).next()?;
        self.member(*id).map(|(_, member)| member)
    }

    /// Whether the lane has this table, by itself or in a merged index.
    pub(crate) fn has_file(&self, id: u64) -> bool {
        self.contains(id) || self.members.contains_key(&id)
    }

    /// The entry of a table or a member in a manifest.
    pub(super) fn entry(&self, id: u64) -> Option<TableEntry> {
        let live = self.get(self.members.get(&id).copied().unwrap_or(id))?;
        match live.table.merged() {
            Some(_) => live.member_entry(id),
            None => Some(live.own_entry()),
        }
    }

    /// These parts of tables as a manifest names them: by the ids of files, and their own numbers.
    pub(crate) fn stored_parts(&self, parts: &BTreeSet<(u64, u32)>) -> BTreeSet<(u64, u32)> {
        let mut stored = parts.clone();
        let ids: BTreeSet<u64> = parts.iter().map(|(id, _)| *id).collect();
        for id in ids {
            let Some(index) = self.get(id).and_then(|live| live.table.merged()) else {
                continue;
            };
            for (number, member) in index.members.iter().enumerate() {
                let own = index.parts_of(number);
                let own = own.filter(|(merged, _)| parts.contains(&(id, *merged)));
                stored.extend(own.map(|(_, own)| (member.entry.id, own)));
            }
        }
        stored
    }

    /// Has the table sorted, because lone readers return to its short runs.
    pub(crate) fn note_reread(&mut self, id: u64) {
        if self.contains(id) {
            self.reread.insert(id);
        }
    }

    /// The next table to sort for its readers.
    pub(crate) fn first_reread(&self) -> Option<&LiveTable> {
        let mut tables = self.reread.iter().filter_map(|id| self.get(*id));
        tables.find(|live| !live.unreadable && live.live_bytes > 0 && !live.is_resting())
    }
}
