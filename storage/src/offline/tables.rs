//! Verifies tables block by block, and finds the batches that are lost with a damaged block.

use std::ops::Range;
use std::path::Path;

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::{BATCH_BYTES_MIN, BatchHeader};
use streambus_shards::{Buf, disk, yield_if_needed};

use super::logs::Logs;
use super::reading;
use super::{Depth, Examination, Finding, LanePart, LostRange, Remedy, note_epochs, note_hole};
use crate::error::StorageError;
use crate::manifest::{Manifest, TableEntry};
use crate::names;
use crate::salvage::twice;
use crate::table::footer::TablePart;
use crate::table::reader::Table;
use crate::wal::record::Nonce;

/// The bytes of one read.
const READ_BYTES: u64 = 1 << 20;

/// The offsets of a partition in a table, if the partition still needs them. Used to find tables
/// with the same offsets.
pub(super) struct Span {
    pub(super) key: PartitionKey,
    pub(super) start: Offset,
    pub(super) end: Offset,
    pub(super) table: u64,
    /// The size of the table's file.
    pub(super) file_bytes: u64,
    /// The number of the part in the table, and its position.
    pub(super) part: usize,
    pub(super) position: u64,
}

/// A damaged range of a table's data.
#[derive(Debug)]
pub(super) struct DamagedRange {
    pub(super) at: Range<u64>,
    /// The disk's error, if the range can't be read.
    unreadable: Option<String>,
}

impl DamagedRange {
    fn what(&self) -> String {
        let bytes = self.at.end - self.at.start;
        match &self.unreadable {
            Some(said) => format!("{bytes} bytes: {said}"),
            None => format!("{bytes} bytes do not match their checksum"),
        }
    }
}

pub(super) async fn examine(
    examined: &mut Examination,
    manifest: &Manifest,
    depth: Depth,
    see: &mut dyn FnMut(LanePart),
) -> Vec<Span> {
    let dir = examined.dir.clone();
    let mut spans = Vec::new();
    for entry in &manifest.tables {
        let opened = twice(|| open(&dir, entry.id, manifest, entry.file_bytes)).await;
        let table = match opened {
            Ok(table) => table,
            Err(error) => {
                let path = dir.join(names::table(entry.id));
                let remedy = Remedy::DropTable { id: entry.id };
                let finding = reading::finding(&path, error, remedy);
                examined.findings.push(finding);
                continue;
            }
        };
        tell(&table, see);
        for (part, end) in examined.logs.parts(&table, entry) {
            // Later epochs wrote records that were truncated.
            let epochs = part.epochs.partition_point(|(_, begun)| *begun < end);
            let epochs = part.epochs.get(..epochs).unwrap_or_default();
            note_epochs(&mut examined.epochs, part.key, epochs);
            let key = part.key;
            let start = part.start;
            if examined
                .logs
                .needed_of(LostRange { key, start, end })
                .is_some()
            {
                spans.push(Span {
                    key,
                    start,
                    end,
                    table: entry.id,
                    file_bytes: entry.file_bytes,
                    part: table.footer.parts.partition_point(|other| other.key < key),
                    position: part.position,
                });
            }
        }
        examined.totals.tables += 1;
        if (depth == Depth::Everything || table.has_rebuilt_run_list())
            && let Err(error) = examine_data(examined, &table, entry, see).await
        {
            let finding = reading::finding(table.path(), error, Remedy::Unread);
            examined.findings.push(finding);
        }
    }
    spans.sort_by_key(|span| (span.key, span.start));
    find_overlaps(examined, &spans);
    spans
}

/// Reads the table's data. Adds a finding for each damaged range, with the records that are lost.
async fn examine_data(
    examined: &mut Examination,
    table: &Table,
    entry: &TableEntry,
    see: &mut dyn FnMut(LanePart),
) -> Result<(), StorageError> {
    let bad = bad_blocks(table, see).await?;
    let bad_bytes: u64 = bad.iter().map(|bad| bad.at.end - bad.at.start).sum();
    examined.totals.table_bytes += table.footer.data_bytes - bad_bytes;
    if let Some(place) = table
        .footer
        .run_list
        .filter(|_| table.has_rebuilt_run_list())
    {
        examined.findings.push(Finding {
            file: table.path().to_owned(),
            position: place.position,
            what: "the run list is damaged, and can be rebuilt".to_owned(),
            remedy: Remedy::RewriteTable { id: entry.id },
            lost: Vec::new(),
        });
    } else if bad.is_empty() {
        return Ok(());
    }
    for (part, end) in examined.logs.parts(table, entry) {
        // Notes that a repair rebuilds may know less than those of another replica.
        let notes = part.position + part.bytes..part.position + part.stored_bytes();
        let key = part.key;
        let start = part.start;
        if hits(&bad, &notes)
            && examined
                .logs
                .needed_of(LostRange { key, start, end })
                .is_some()
        {
            note_hole(&mut examined.holes, key, start);
        }
    }
    let lost = lost_with(table, entry, &examined.logs, &bad).await?;
    let run_list = table.run_list().await?;
    for (bad, lost) in bad.iter().zip(lost) {
        let run = run_list
            .as_ref()
            .and_then(|list| list.within(&bad.at).first());
        examined.findings.push(Finding {
            file: table.path().to_owned(),
            position: run.map_or(bad.at.start, |run| run.in_file.start),
            what: bad.what(),
            remedy: Remedy::RewriteTable { id: entry.id },
            lost,
        });
    }
    examined.bad.insert(entry.id, bad);
    Ok(())
}

/// Opens a table. It still has its temporary name if a crash prevented its renaming.
pub(super) async fn open(
    dir: &Path,
    id: u64,
    manifest: &Manifest,
    file_bytes: u64,
) -> Result<Table, StorageError> {
    let named = dir.join(names::table(id));
    let unnamed = dir.join(match manifest.adopted {
        Some(file) if file.table == id => names::wal(file.epoch),
        _ => names::table_new(id),
    });
    let path = if !disk::exists(&named) && disk::exists(&unnamed) {
        unnamed
    } else {
        named
    };
    Table::open_file(path, id, Nonce(manifest.nonce), file_bytes).await
}

fn tell(table: &Table, see: &mut dyn FnMut(LanePart)) {
    see(LanePart::Table {
        id: table.id(),
        bytes: table.file_bytes,
        parts: table.footer.parts.len(),
    });
    for part in &table.footer.parts {
        see(LanePart::Part {
            key: part.key,
            offsets: (part.start, part.end),
            bytes: part.bytes,
        });
    }
}

/// The damaged ranges of the table's data, in order. Adjacent ones are joined.
///
/// # Errors
/// If this process can't read the table. Then it is unknown whether the data is damaged.
async fn bad_blocks(
    table: &Table,
    see: &mut dyn FnMut(LanePart),
) -> Result<Vec<DamagedRange>, StorageError> {
    let mut bad: Vec<DamagedRange> = Vec::new();
    let mut position = 0;
    while position < table.footer.data_bytes {
        let end = (position + READ_BYTES).min(table.footer.data_bytes);
        let blocks = table.blocks_of(&(position..end));
        position = blocks.end;
        see(LanePart::Read {
            bytes: blocks.end - blocks.start,
        });
        if table.read_blocks(blocks.clone()).await.is_err() {
            for block in table.single_blocks(blocks) {
                let unreadable = match twice(|| table.read_blocks(block.clone())).await {
                    Ok(_) => continue,
                    Err(StorageError::Corrupt { .. }) => None,
                    Err(StorageError::Disk { source, .. }) if source.is_of_medium() => {
                        Some(reading::unreadable(&source))
                    }
                    Err(other) => return Err(other),
                };
                let joins = |last: &&mut DamagedRange| {
                    last.at.end == block.start && last.unreadable.is_some() == unreadable.is_some()
                };
                match bad.last_mut().filter(joins) {
                    Some(last) => last.at.end = block.end,
                    None => bad.push(DamagedRange {
                        at: block,
                        unreadable,
                    }),
                }
            }
        }
        yield_if_needed().await;
    }
    Ok(bad)
}

/// The index of the first damaged range that ends after `position`.
fn first_behind(bad: &[DamagedRange], position: u64) -> usize {
    bad.partition_point(|bad| bad.at.end <= position)
}

pub(super) fn hits(bad: &[DamagedRange], range: &Range<u64>) -> bool {
    let first = bad.get(first_behind(bad, range.start));
    first.is_some_and(|bad| bad.at.start < range.end)
}

/// The records that are lost with each damaged range. A batch in several ranges counts for the
/// first.
async fn lost_with(
    table: &Table,
    entry: &TableEntry,
    logs: &Logs,
    bad: &[DamagedRange],
) -> Result<Vec<Vec<LostRange>>, StorageError> {
    let mut lost = vec![Vec::new(); bad.len()];
    for (part, end) in logs.parts(table, entry) {
        if !hits(bad, &(part.position..part.position + part.bytes)) {
            continue;
        }
        let mut walk = Walk::new(table, part, end, bad);
        while let Some(step) = walk.next().await? {
            let Step::Lost { from, to, at, .. } = step else {
                continue;
            };
            let first = first_behind(bad, at.start).min(bad.len() - 1);
            if let Some(lost) = lost.get_mut(first) {
                lost.push(LostRange {
                    key: part.key,
                    start: from,
                    end: to,
                });
            }
        }
    }
    Ok(lost)
}

/// The next content of a part.
pub(super) enum Step {
    /// A valid batch, and its position.
    Kept { info: BatchHeader, at: Range<u64> },
    /// Lost offsets, and the approximate position of their batches.
    Lost {
        from: Offset,
        to: Offset,
        at: Range<u64>,
        /// `false` if the headers of all lost batches can be read, and none is a control batch.
        may_have_marker: bool,
    },
}

/// Iterates over the batches of a part, and skips damaged ones.
///
/// It only trusts bytes in blocks with a correct checksum. The CRC of a batch is not enough,
/// because it covers neither the partition nor the offset. A valid block from another place could
/// look like a part of this partition.
pub(super) struct Walk<'a> {
    table: &'a Table,
    part: &'a TablePart,
    /// The offset before which the part is valid.
    end: Offset,
    bad: &'a [DamagedRange],
    position: u64,
    /// The offset after the last returned batch or loss.
    next: Offset,
    window: Option<(u64, Buf)>,
}

impl<'a> Walk<'a> {
    pub(super) fn new(
        table: &'a Table,
        part: &'a TablePart,
        end: Offset,
        bad: &'a [DamagedRange],
    ) -> Walk<'a> {
        Walk {
            table,
            part,
            end,
            bad,
            position: part.position,
            next: part.start,
            window: None,
        }
    }

    pub(super) async fn next(&mut self) -> Result<Option<Step>, StorageError> {
        let end = self.part.position + self.part.bytes_before(self.end);
        let from = self.position;
        // Consecutive damaged batches are one loss. It ends at the next valid batch.
        let mut damaged = false;
        let mut may_have_marker = false;
        while self.position < end {
            let Some(info) = self.header(end).await? else {
                damaged = true;
                may_have_marker = true;
                self.position = self.entry_after_damage(end);
                continue;
            };
            let at = self.position..self.position + info.size_bytes as u64;
            if damaged && !hits(self.bad, &at) {
                break;
            }
            self.position = at.end;
            if info.base_offset >= self.end {
                self.position = end;
                continue;
            }
            if hits(self.bad, &at) {
                damaged = true;
                may_have_marker |= info.attributes.is_control();
                continue;
            }
            self.next = info.next_offset();
            return Ok(Some(Step::Kept { info, at }));
        }
        if !damaged {
            return Ok(None);
        }
        let next = if self.position < end {
            self.header(end).await?
        } else {
            None
        };
        let to = next.map_or(self.end, |info| info.base_offset.min(self.end));
        let lost = Step::Lost {
            from: self.next,
            to,
            at: from..self.position,
            may_have_marker,
        };
        self.next = to;
        Ok(Some(lost))
    }

    /// The batch header at the current position, if it is valid and the batch is within the part.
    async fn header(&mut self, end: u64) -> Result<Option<BatchHeader>, StorageError> {
        let range = self.position..self.position + BATCH_BYTES_MIN as u64;
        if range.end > end || hits(self.bad, &range) {
            return Ok(None);
        }
        let bytes = self.bytes(range.clone()).await?;
        let info = BatchHeader::read(&bytes);
        Ok(info.filter(|info| range.start + info.size_bytes as u64 <= end))
    }

    /// Returns valid bytes, from memory or from the disk.
    pub(super) async fn bytes(&mut self, range: Range<u64>) -> Result<Buf, StorageError> {
        let inside = |start: u64, window: &Buf| {
            range.start >= start && range.end <= start + window.len() as u64
        };
        if !self
            .window
            .as_ref()
            .is_some_and(|(start, window)| inside(*start, window))
        {
            let behind = self.bad.partition_point(|bad| bad.at.start < range.end);
            let sound_end = self.bad.get(behind).map(|bad| bad.at.start);
            let sound_end = sound_end.unwrap_or(self.table.footer.data_bytes);
            let wanted = range.start..(range.start + READ_BYTES).max(range.end).min(sound_end);
            let blocks = self.table.blocks_of(&wanted);
            let start = blocks.start;
            let read = twice(|| self.table.read_blocks(blocks.clone())).await?;
            self.window = Some((start, read));
        }
        let (start, window) = self.window.as_ref().expect("just read");
        let at = usize::try_from(range.start - start).expect("within the window");
        let length = usize::try_from(range.end - range.start).expect("a header");
        Ok(window.slice(at..at + length))
    }

    /// The next position after the damage where a batch begins, according to the index.
    fn entry_after_damage(&self, end: u64) -> u64 {
        let header_end = self.position + BATCH_BYTES_MIN as u64;
        let first = self.bad.get(first_behind(self.bad, self.position));
        let hit = first.filter(|bad| bad.at.start < header_end);
        let clear = hit.map_or(self.position + 1, |bad| bad.at.end);
        let index = &self.part.index;
        let next = index.get(index.partition_point(|entry| entry.position < clear));
        next.map_or(end, |entry| entry.position)
    }
}

/// Finds tables with the same offsets of a partition. Such a lane can't be opened.
fn find_overlaps(examined: &mut Examination, spans: &[Span]) {
    for pair in spans.windows(2) {
        let [first, second] = pair else { continue };
        if first.key == second.key && first.end > second.start {
            examined.findings.push(Finding {
                file: examined.dir.join(names::table(second.table)),
                position: second.position,
                what: format!("it has offsets that table {:016x} also has", first.table),
                remedy: Remedy::None,
                lost: Vec::new(),
            });
        }
    }
}
