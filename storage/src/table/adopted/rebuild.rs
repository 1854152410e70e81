//! Computes a damaged run list again, from the WAL's records in the same file.
//!
//! The result counts only if it has the checksum that the footer names. So it has exactly the runs
//! of the original, and no batch that was cut or dropped.

use std::collections::BTreeMap;

use streambus_proto::partition::PartitionKey;
use streambus_proto::records::BatchHeader;
use streambus_shards::{BLOCK_BYTES, DiskError, File, yield_if_needed};

use super::{FileRun, RUN_BYTES, RunList, Shadow};
use crate::salvage::{read_around, twice};
use crate::table::footer::{BlockChecksum, Footer, checksum};
use crate::wal::record::{
    CommitHeader, FIRST_COMMIT_POSITION, Nonce, RecordKind, batch_head, read_commit, record_bytes,
};

/// The runs of one part so far. The last one may still grow.
struct PartRuns {
    runs: Vec<FileRun>,
    /// The checksum of the last run, and where a batch would continue it.
    open: Option<(BlockChecksum, u64)>,
    /// The position of the next batch in the table.
    position: u64,
}

impl PartRuns {
    fn at(position: u64) -> PartRuns {
        PartRuns {
            runs: Vec::new(),
            open: None,
            position,
        }
    }

    /// Divides batches into runs as [`super::AdoptedIndex`] does.
    fn add(&mut self, footer: &Footer, nonce: Nonce, at: u64, batch: &[u8]) -> Option<()> {
        let size = batch.len() as u64;
        let goes_on = |run: &FileRun| {
            self.open.as_ref().is_some_and(|(_, next)| *next == at)
                && run.bytes.end - run.bytes.start + size <= footer.block_bytes as u64
        };
        if !self.runs.last().is_some_and(goes_on) {
            self.close();
            self.open = Some((BlockChecksum::new(nonce, footer.id, self.position), at));
            self.runs.push(FileRun {
                offset: Some(BatchHeader::read(batch)?.base_offset),
                bytes: self.position..self.position,
                in_file: at..at,
                crc: 0,
            });
        }
        let (run, (running, next)) = self.runs.last_mut().zip(self.open.as_mut())?;
        running.update(batch_head(batch));
        self.position += size;
        (run.bytes.end, run.in_file.end) = (self.position, at + size);
        *next = at + record_bytes(batch.len()) as u64;
        Some(())
    }

    fn close(&mut self) {
        if let Some((run, (running, _))) = self.runs.last_mut().zip(self.open.take()) {
            run.crc = running.finish();
        }
    }
}

/// The run list of an adopted table. `None` if the file has further damage.
pub(crate) async fn rebuild(
    file: &File,
    footer: &Footer,
    nonce: Nonce,
) -> Result<Option<RunList>, DiskError> {
    let Some(place) = footer.run_list else {
        return Ok(None);
    };
    let parts = footer.parts.iter();
    let mut parts: BTreeMap<PartitionKey, PartRuns> = parts
        .map(|part| (part.key, PartRuns::at(part.position)))
        .collect();
    let mut list = RunList::default();
    let mut position = FIRST_COMMIT_POSITION;
    let mut epoch = None;
    while position < place.position {
        let block = twice(|| file.read_at(position, BLOCK_BYTES)).await?;
        let epoch = *epoch.get_or_insert_with(|| CommitHeader::claimed_epoch(&block));
        let header = CommitHeader::decode(&block, nonce, epoch, position);
        let is_inside =
            |header: &CommitHeader| position + u64::from(header.length) <= place.position;
        let Some(header) = header.filter(is_inside) else {
            break;
        };
        let commit = twice(|| file.read_at(position, header.length as usize)).await?;
        let Ok(records) = read_commit(&commit, &header, nonce) else {
            return Ok(None);
        };
        for record in records {
            let key = record.header.key;
            let at = position + record.payload.start as u64;
            let payload = commit.get(record.payload).unwrap_or_default();
            match (record.header.kind, parts.get_mut(&key)) {
                // Only what follows belongs to the partition of the table.
                (RecordKind::DropPartition, Some(part)) => {
                    let first = part.runs.first().map(|run| run.bytes.start);
                    *part = PartRuns::at(first.unwrap_or(part.position));
                }
                (kind, _) if !kind.is_batch() => {}
                (_, Some(part)) => {
                    part.add(footer, nonce, at, payload);
                }
                (_, None) if list.shadows.iter().any(|shadow| shadow.key == key) => {}
                (_, None) => list.shadows.extend(BatchHeader::read(payload).map(|batch| {
                    let start = batch.base_offset;
                    Shadow { key, start }
                })),
            }
        }
        position += u64::from(header.length);
        yield_if_needed().await;
    }
    let notes = twice(|| file.read_at(position, length(place.position - position))).await?;
    let mut rest: &[u8] = &notes;
    for (part, mut runs) in footer.parts.iter().zip(parts.into_values()) {
        runs.close();
        list.runs.append(&mut runs.runs);
        let Some((own, later)) = rest.split_at_checked(length(part.notes.bytes())) else {
            return Ok(None);
        };
        let mut start = part.position + part.bytes;
        for block in own.chunks(footer.block_bytes) {
            let size = block.len() as u64;
            list.runs.push(FileRun {
                offset: None,
                bytes: start..start + size,
                in_file: position..position + size,
                crc: checksum(nonce, footer.id, start, block),
            });
            (start, position) = (start + size, position + size);
        }
        rest = later;
    }
    exact(file, footer, nonce, &list).await
}

/// The list, if it has the footer's checksum. The records do not show the shadows of a partition
/// that was dropped within the file, so the stored ones are tried too.
async fn exact(
    file: &File,
    footer: &Footer,
    nonce: Nonce,
    list: &RunList,
) -> Result<Option<RunList>, DiskError> {
    let place = footer.run_list.expect("the table is adopted");
    let bytes = (place.bytes as usize).next_multiple_of(BLOCK_BYTES);
    let (stored, _) = read_around(file, place.position, bytes).await?;
    let rebuilt = list.encode();
    let runs_bytes = 4 + list.runs.len() * RUN_BYTES;
    let stored_shadows = stored.get(runs_bytes..place.bytes as usize);
    let mixed = [rebuilt.get(..runs_bytes), stored_shadows].map(Option::unwrap_or_default);
    let holds = |bytes: &Vec<u8>| checksum(nonce, footer.id, place.position, bytes) == place.crc;
    let exact = [mixed.concat(), rebuilt].into_iter().find(holds);
    Ok(exact.and_then(|bytes| RunList::decode(&bytes, footer).ok()))
}

fn length(bytes: u64) -> usize {
    usize::try_from(bytes).expect("within a WAL file")
}
