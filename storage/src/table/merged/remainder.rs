//! What stays of a merged index whose file is damaged, if some of its members can't be opened.
//!
//! The other members become tables of their own. The **remainder** is a merged index of the rest,
//! without a file. It keeps their offsets in the logs and their entries in the manifest. So reads
//! of those offsets fail instead of skipping them, and a repair still finds the files.

use std::io;
use std::ops::Range;
use std::rc::Rc;

use streambus_proto::ids::Offset;
use streambus_shards::disk;

use super::MergedIndex;
use crate::error::StorageError;
use crate::names;
use crate::table::footer::{Footer, IndexEntry, RunListPlace, TablePart};
use crate::table::notes::Notes;
use crate::table::reader::Table;

/// Offsets of a merged part that belong to members which can't be opened.
struct UnopenedOffsets {
    offsets: Range<Offset>,
    /// A bit for each of those members, by its number in the remainder.
    members: u64,
}

impl UnopenedOffsets {
    /// Its part in the remainder. A look-up by time can't pass it, because it has the largest
    /// timestamp of the whole merged part.
    fn part(&self, merged: &TablePart, position: u64, bytes: u64) -> TablePart {
        let is_last = self.offsets.end == merged.end;
        TablePart {
            start: self.offsets.start,
            end: self.offsets.end,
            position,
            bytes,
            index: vec![IndexEntry {
                offset: self.offsets.start,
                position,
                max_timestamp: merged.max_timestamp,
            }],
            notes: if is_last {
                merged.notes
            } else {
                Notes::default()
            },
            ..merged.clone()
        }
    }
}

impl MergedIndex {
    /// Whether it has no file, and locates no run.
    pub(super) fn is_remainder(&self) -> bool {
        self.page_starts.is_empty()
    }
}

impl Table {
    /// The remainder of this merged index, as table `id`. `opened` has each member that could be
    /// opened. Also returns, for each part of the remainder, the number of its part in this index.
    pub(crate) fn remainder(&self, opened: &[Option<Rc<Table>>], id: u64) -> (Table, Vec<u32>) {
        let index = self.merged().expect("only an index has members");
        let unopened = index
            .members
            .iter()
            .zip(opened)
            .filter(|(_, it)| it.is_none());
        let mut rest = MergedIndex {
            members: unopened.map(|(member, _)| member.clone()).collect(),
            ..MergedIndex::default()
        };
        let mut parts = Vec::new();
        let mut origins = Vec::new();
        let mut position = 0;
        for ((origin, merged), members) in
            (0_u32..).zip(&self.footer.parts).zip(&index.part_members)
        {
            let (gaps, all_bytes) = unopened_offsets(merged, *members, opened);
            for gap in &gaps {
                // Only the sum of their sizes is known.
                let part = gap.part(merged, position, (all_bytes / gaps.len() as u64).max(1));
                position += part.stored_bytes();
                parts.push(part);
                origins.push(origin);
                rest.part_members.push(gap.members);
            }
        }
        let footer = Footer {
            id,
            block_bytes: self.footer.block_bytes,
            data_bytes: position,
            block_crcs: Vec::new(),
            parts,
            run_list: Some(RunListPlace {
                position,
                bytes: 0,
                crc: 0,
            }),
        };
        let path = self.path().with_file_name(names::index(id));
        let table = Table::of_index(&self.files, path, self.nonce, footer, rest);
        (table, origins)
    }

    /// The error for each read of a remainder: why one of its members can't be opened.
    pub(super) async fn remainder_error(&self, index: &MergedIndex) -> StorageError {
        for member in &index.members {
            if let Err(error) = self.open_member(member).await {
                return error;
            }
        }
        let cause = io::Error::other("its tables are opened again within a minute");
        StorageError::disk(self.path(), disk::failure(self.path(), "the read", cause))
    }
}

/// The offsets of a merged part that no opened member has, and the bytes of their batches.
/// `members` has a bit for each member of the part. Their offsets follow each other without a gap.
fn unopened_offsets(
    merged: &TablePart,
    members: u64,
    opened: &[Option<Rc<Table>>],
) -> (Vec<UnopenedOffsets>, u64) {
    let mut gaps = Vec::new();
    let mut bytes = merged.bytes;
    let mut next = UnopenedOffsets {
        offsets: merged.start..merged.end,
        members: 0,
    };
    let mut unopened_count = 0;
    for (number, table) in opened.iter().enumerate() {
        let in_part = (members >> number) & 1;
        let Some(table) = table else {
            next.members |= in_part << unopened_count;
            unopened_count += 1;
            continue;
        };
        if let Some(own) = table
            .footer
            .parts_of(merged.key)
            .first()
            .filter(|_| in_part == 1)
        {
            gaps.push(UnopenedOffsets {
                offsets: next.offsets.start..own.start,
                members: std::mem::take(&mut next.members),
            });
            next.offsets.start = own.end;
            bytes = bytes.saturating_sub(own.bytes);
        }
    }
    gaps.push(next);
    gaps.retain(|gap| gap.members != 0);
    (gaps, bytes)
}
