//! Computes the file of a merged index from the footers and run lists of its members. Without I/O.

use std::collections::{BTreeMap, VecDeque};

use streambus_proto::partition::PartitionKey;
use streambus_shards::{Buf, BufMut};

use super::{
    IndexMember, IndexSection, MemberRun, MergedIndex, PAGE_RUNS, encode_page, encode_trailer,
    run_bytes,
};
use crate::manifest::TableEntry;
use crate::merge::INDEX_MEMBERS_MAX;
use crate::table::adopted::RunList;
use crate::table::footer::{Footer, IndexEntry, RunListPlace, TablePart, checksum};
use crate::table::writer::WRITE_BYTES;
use crate::wal::record::{BLOCK_BYTES, Nonce};

/// If the members' blocks differ, this size makes the notes of each part one block.
const WHOLE_NOTES_BYTES: usize = 1 << 30;

/// Consecutive parts of one partition. Its positions count from its own first batch.
struct GrowingPart {
    part: TablePart,
    members: u64,
    batch_runs: Vec<MemberRun>,
    /// Those of the last member.
    note_runs: Vec<MemberRun>,
}

impl GrowingPart {
    fn before(first: &TablePart) -> GrowingPart {
        GrowingPart {
            part: TablePart {
                end: first.start,
                position: 0,
                bytes: 0,
                index: Vec::new(),
                epochs: Vec::new(),
                ..first.clone()
            },
            members: 0,
            batch_runs: Vec::new(),
            note_runs: Vec::new(),
        }
    }

    /// Whether `next` continues it. Another table may have the offsets of a gap. And only the notes
    /// of the last member stay, so those must make all earlier ones needless.
    fn takes(&self, next: &TablePart) -> bool {
        let notes = self.part.notes;
        self.part.end == next.start
            && notes.aborted_count == 0
            && (notes.producers_at.is_none() || next.notes.producers_at.is_some())
    }

    fn push(&mut self, member: u32, next: &TablePart, list: &RunList) {
        let part = &mut self.part;
        let start = part.bytes;
        part.index.extend(next.index.iter().map(|entry| IndexEntry {
            position: entry.position - next.position + start,
            ..*entry
        }));
        let newest = part.epochs.last().map(|(leader_epoch, _)| *leader_epoch);
        let epochs = next.epochs.iter();
        part.epochs
            .extend(epochs.filter(|(leader_epoch, _)| Some(*leader_epoch) > newest));
        part.end = next.end;
        part.bytes += next.bytes;
        part.max_timestamp = part.max_timestamp.max(next.max_timestamp);
        part.notes = next.notes;
        self.members |= 1 << member;
        self.note_runs.clear();
        for run in list.within(&(next.position..next.position + next.stored_bytes())) {
            let runs = match run.offset {
                Some(_) => &mut self.batch_runs,
                None => &mut self.note_runs,
            };
            runs.push(MemberRun::new(member, run));
        }
    }
}

/// The file of a merged index. Add the members, take all pages, and finish. Each call returns the
/// next bytes of the file.
pub(crate) struct IndexBuilder {
    nonce: Nonce,
    stride_bytes: u64,
    index: MergedIndex,
    footer: Footer,
    /// The parts that are not in the footer yet.
    growing: BTreeMap<PartitionKey, Vec<GrowingPart>>,
    /// The runs of the footer's parts that are in no page yet.
    unpaged: VecDeque<MemberRun>,
    paged_bytes: u64,
    /// The bytes before the run lists of the members, and the bytes of those lists.
    stored_bytes: u64,
    list_bytes: u32,
}

impl IndexBuilder {
    pub(crate) fn new(nonce: Nonce, id: u64, stride_bytes: u64) -> IndexBuilder {
        IndexBuilder {
            nonce,
            stride_bytes,
            index: MergedIndex::default(),
            footer: Footer {
                id,
                block_bytes: WHOLE_NOTES_BYTES,
                data_bytes: 0,
                block_crcs: Vec::new(),
                parts: Vec::new(),
                run_list: None,
            },
            growing: BTreeMap::new(),
            unpaged: VecDeque::new(),
            paged_bytes: 0,
            stored_bytes: 0,
            list_bytes: 0,
        }
    }

    /// Adds an adopted table that is newer than the others.
    pub(crate) fn add(&mut self, entry: TableEntry, footer: &Footer, list: &RunList) -> Buf {
        let members = &self.index.members;
        let is_newer = members.last().is_none_or(|last| last.entry.id < entry.id);
        let has_room = members.len() < INDEX_MEMBERS_MAX && self.footer.parts.is_empty();
        assert!(is_newer && has_room, "a member out of order");
        let member = u32::try_from(members.len()).expect("there is room");
        if member == 0 {
            self.footer.block_bytes = footer.block_bytes;
        } else if self.footer.block_bytes != footer.block_bytes {
            self.footer.block_bytes = WHOLE_NOTES_BYTES;
        }
        for part in &footer.parts {
            let earlier = self.growing.entry(part.key).or_default();
            if !earlier.last().is_some_and(|last| last.takes(part)) {
                earlier.push(GrowingPart::before(part));
            }
            let growing = earlier.last_mut().expect("just made");
            growing.push(member, part, list);
        }
        let place = footer.run_list.expect("members are adopted");
        self.stored_bytes += place.position;
        self.list_bytes = self.list_bytes.saturating_add(place.bytes);
        let (section, bytes) = self.append(&footer.encode());
        self.index.pages_position = self.index.file_bytes;
        self.index.members.push(IndexMember {
            entry,
            data_bytes: footer.data_bytes,
            block_bytes: u32::try_from(footer.block_bytes).expect("it was decoded"),
            footer: section,
        });
        bytes
    }

    /// The next pages. `None` after the last one.
    pub(crate) fn next_pages(&mut self) -> Option<Buf> {
        let mut pages = BufMut::with_capacity(WRITE_BYTES);
        while pages.len() < WRITE_BYTES {
            while self.unpaged.len() < PAGE_RUNS && self.place_next_partition() {}
            let count = self.unpaged.len().min(PAGE_RUNS);
            if count == 0 {
                break;
            }
            let runs: Vec<MemberRun> = self.unpaged.drain(..count).collect();
            let start = self.paged_bytes;
            pages.extend_from_slice(&encode_page(&runs, self.nonce, self.footer.id, start));
            self.index.page_starts.push(start);
            self.paged_bytes += run_bytes(&runs);
        }
        self.index.file_bytes += pages.len() as u64;
        (!pages.is_empty()).then(|| pages.freeze())
    }

    /// The runs that the pages would have.
    pub(super) fn into_runs(mut self) -> Vec<MemberRun> {
        while self.place_next_partition() {}
        self.unpaged.into()
    }

    /// Moves the parts of a partition into the footer. Returns `false` if none was left.
    fn place_next_partition(&mut self) -> bool {
        let Some((_, parts)) = self.growing.pop_first() else {
            return false;
        };
        for growing in parts {
            let mut part = growing.part;
            part.position = self.footer.data_bytes;
            for entry in &mut part.index {
                entry.position += part.position;
            }
            part.thin(self.stride_bytes);
            self.footer.data_bytes += part.stored_bytes();
            self.footer.parts.push(part);
            self.index.part_members.push(growing.members);
            self.unpaged.extend(growing.batch_runs);
            self.unpaged.extend(growing.note_runs);
        }
        true
    }

    /// Returns the last bytes of the file, and what a table needs of it.
    pub(crate) fn finish(mut self) -> (Buf, MergedIndex, Footer) {
        let is_paged = self.growing.is_empty() && self.paged_bytes == self.footer.data_bytes;
        assert!(is_paged, "runs are left out");
        // The notes that were left out are no waste, because a member's rewrite would keep them.
        let members = self.index.members.iter();
        let member_bytes: u64 = members.map(|member| member.data_bytes).sum();
        let stored_bytes = self.stored_bytes - (member_bytes - self.footer.data_bytes);
        self.footer.run_list = Some(RunListPlace {
            position: stored_bytes - stored_bytes % BLOCK_BYTES as u64,
            bytes: self.list_bytes,
            crc: 0,
        });
        self.footer.parts.shrink_to_fit();
        self.index.page_starts.shrink_to_fit();
        let (section, head) = self.append(&self.index.encode_head(&self.footer));
        let (_, trailer) = self.append(&encode_trailer(section));
        let mut last = BufMut::with_capacity(head.len() + trailer.len());
        last.extend_from_slice(&head);
        last.extend_from_slice(&trailer);
        (last.freeze(), self.index, self.footer)
    }

    /// Gives bytes their place in the file, and pads them to whole blocks.
    fn append(&mut self, bytes: &[u8]) -> (IndexSection, Buf) {
        let position = self.index.file_bytes;
        let section = IndexSection {
            position,
            bytes: u32::try_from(bytes.len()).expect("footers stay below 4 GiB"),
            crc: checksum(self.nonce, self.footer.id, position, bytes),
        };
        let length = bytes.len().next_multiple_of(BLOCK_BYTES);
        let mut padded = BufMut::with_capacity(length);
        padded.extend_from_slice(bytes);
        padded.put_zeros(length - bytes.len());
        self.index.file_bytes += length as u64;
        (section, padded.freeze())
    }
}
