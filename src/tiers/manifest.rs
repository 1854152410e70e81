//! A manifest: all that the store has of a partition, in one generation.
//!
//! ```text
//! "SBM1", generation u64, random u64, start i64, end i64, topic's name, partitions i32, settings,
//! list of (leader epoch i32, first offset i64), list of entries, the transactions that are open at
//! the end, the producers there; CRC-32 of all this
//! ```

use std::collections::BTreeMap;

use streambus_metadata::codec::{Bytes, put_bytes, put_many, put_map, put_text};
use streambus_metadata::tables::TierHead;
use streambus_proto::ids::{LeaderEpoch, Offset};

use crate::entry::{put_entries, put_id, put_numbers, take_entries, take_id, take_offset};
use crate::{Entry, FileId, ObjectWriter, OpenTransactions};

const MAGIC: [u8; 4] = *b"SBM1";
/// A page has 4 KiB then, and four levels hold 16 million objects.
pub(crate) const PAGE_ENTRIES: usize = 64;
/// An older epoch seems to end where the first known one begins, as after retention.
const EPOCHS_MAX: usize = 4_096;

/// What another cluster needs to create the topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TopicFacts {
    /// As the cluster stores it, so with its tenant.
    pub name: String,
    /// The number of its partitions.
    pub partitions: i32,
    /// Its own settings, and the defaults that decide which records it takes and keeps.
    pub settings: BTreeMap<String, String>,
}

/// See the module.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Manifest {
    /// Its file.
    pub id: FileId,
    /// The log start. The head may have a later one.
    pub start: Offset,
    /// The next offset to upload.
    pub end: Offset,
    /// The topic.
    pub topic: TopicFacts,
    /// The leader epochs of the batches, each with its first offset.
    pub epochs: Vec<(LeaderEpoch, Offset)>,
    /// In the order of their offsets.
    pub entries: Vec<Entry>,
    /// The transactions that are open at the end.
    pub open: OpenTransactions,
    /// The state of the producers at the end, for a replica that begins there.
    pub producers: Vec<u8>,
}

impl Manifest {
    /// Nobody reads more of a manifest.
    pub const BYTES_MAX: u64 = 16 << 20;

    /// The head that names it.
    pub fn head(&self) -> TierHead {
        let latest = |of: fn(&Entry) -> i64| self.entries.iter().map(of).max().unwrap_or(-1);
        let ends_with_a_batch = self.entries.last().is_some_and(|last| last.end == self.end);
        TierHead {
            generation: self.id.generation,
            manifest: self.id.random,
            first_generation: 0,
            start: self.start,
            end: self.end,
            last_epoch: self
                .epochs
                .last()
                .filter(|_| ends_with_a_batch)
                .map(|last| last.0),
            bytes: self.entries.iter().map(|entry| entry.bytes).sum(),
            max_timestamp: latest(|entry| entry.max_timestamp),
            newest_ms: latest(|entry| entry.newest_ms),
        }
    }

    /// Moves the end behind an object. Pass its entry to [`Manifest::push`] next.
    pub fn pass(&mut self, object: &ObjectWriter) {
        assert_eq!(
            object.offsets().start,
            self.end,
            "objects neither overlap nor skip"
        );
        let last = self.epochs.last().map(|last| last.0);
        self.epochs.extend(
            object
                .epochs
                .iter()
                .filter(|(epoch, _)| Some(*epoch) > last),
        );
        self.epochs
            .drain(..self.epochs.len().saturating_sub(EPOCHS_MAX));
        (self.end, self.open) = (object.offsets().end, object.open.clone());
    }

    /// Adds the last object. Returns the new pages with their bytes. The first entry never gets
    /// into a page, so that retention can judge it without the store.
    pub fn push(
        &mut self,
        object: Entry,
        mut new_id: impl FnMut() -> FileId,
    ) -> Vec<(Entry, Vec<u8>)> {
        assert_eq!(object.end, self.end, "the manifest has passed the object");
        self.entries.push(object);
        let mut pages = Vec::new();
        while let Some(first @ 1..) = self.entries.len().checked_sub(PAGE_ENTRIES)
            && self.entries[first..].is_sorted_by(|one, next| one.level == next.level)
        {
            let (page, bytes) = Entry::page(new_id(), &self.entries.split_off(first));
            self.entries.push(page);
            pages.push((page, bytes));
        }
        pages
    }

    /// Moves the log start forward. The entries before it stay until the caller removes them.
    pub fn start_at(&mut self, start: Offset) {
        self.start = self.start.max(start);
        self.skip_to(start);
        let begun = self.epochs.partition_point(|(_, first)| *first <= start);
        let is_empty = self.start == self.end;
        self.epochs.drain(
            ..if is_empty {
                begun
            } else {
                begun.saturating_sub(1)
            },
        );
    }

    /// Moves the end forward over offsets that have no records.
    pub fn skip_to(&mut self, end: Offset) {
        if end > self.end {
            (self.end, self.open) = (end, OpenTransactions::default());
        }
    }

    /// Moves the end back. The caller has removed the entries after it.
    pub fn end_at(&mut self, end: Offset, open: OpenTransactions) {
        assert!(
            self.entries.last().is_none_or(|last| last.end <= end),
            "an entry is after {end}"
        );
        self.epochs.retain(|(_, first)| *first < end);
        (self.start, self.end, self.open) = (self.start.min(end), end, open);
    }

    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        put_id(&mut out, self.id);
        put_numbers(&mut out, &[self.start.0, self.end.0]);
        put_text(&mut out, &self.topic.name);
        out.extend(self.topic.partitions.to_le_bytes());
        put_map(&mut out, &self.topic.settings);
        put_many(&mut out, self.epochs.iter(), |out, (epoch, first)| {
            out.extend(epoch.0.to_le_bytes());
            put_numbers(out, &[first.0]);
        });
        put_entries(&mut out, &self.entries);
        self.open.put(&mut out);
        put_bytes(&mut out, &self.producers);
        out.extend(crc32fast::hash(&out).to_le_bytes());
        out
    }

    /// `None` if the bytes are not the manifest with this id.
    pub fn decode(id: FileId, file: &[u8]) -> Option<Manifest> {
        let (body, checksum) = file.split_last_chunk()?;
        let body = Some(body).filter(|body| crc32fast::hash(body).to_le_bytes() == *checksum)?;
        let input = &mut Bytes(body.strip_prefix(&MAGIC)?);
        let found = Manifest {
            id: take_id(input).filter(|found| *found == id)?,
            start: take_offset(input)?,
            end: take_offset(input)?,
            topic: TopicFacts {
                name: input.text()?,
                partitions: input.i32()?,
                settings: input.map()?,
            },
            epochs: input.many(|input| Some((LeaderEpoch(input.i32()?), take_offset(input)?)))?,
            entries: take_entries(input)?,
            open: OpenTransactions::take(input)?,
            producers: input.bytes()?.to_vec(),
        };
        input.end()?;
        let is_sound = found.start <= found.end
            && found
                .entries
                .last()
                .is_none_or(|last| last.end <= found.end)
            && found.epochs.is_sorted_by(|one, next| one.0 < next.0);
        is_sound.then_some(found)
    }
}
