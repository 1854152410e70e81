//! Decides what a backup reads of one partition, and which chunks of the last backup it keeps.
//!
//! It has no I/O. Its owner fetches at [`Copier::position`], hands the response to
//! [`Copier::take`], and writes the chunks of [`Copier::take_files`].

use streambus_proto::records::{BatchView, Batches, RecordsError};

use crate::digest::sha256;
use crate::manifest::{BatchMark, Chunk, SavedPartition};

/// A chunk ends with the batch that brings it to this size.
pub(crate) const CHUNK_BYTES: usize = 8 << 20;
/// How often a log may change under one backup.
const RESTARTS_MAX: u32 = 3;
/// Nothing compacts the chunks of a compacted topic. So the topic is copied again once they have
/// twice the size of the last full copy, and this many bytes more.
const GROWTH_BYTES_MIN: u64 = 64 << 20;

/// The offsets of a partition that consumers can read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Bounds {
    pub(crate) log_start: i64,
    pub(crate) high_watermark: i64,
}

/// The response to a fetch. It has no records if the offset was out of range.
#[derive(Debug)]
pub(crate) struct Fetched {
    pub(crate) bounds: Bounds,
    pub(crate) records: Vec<u8>,
    /// Whether another leader may have sent it than the response before.
    pub(crate) is_after_retry: bool,
    pub(crate) now_ms: i64,
}

/// What a copier must know of its topic.
#[derive(Debug, Clone, Copy)]
pub(crate) struct CopyRules {
    pub(crate) is_compacted: bool,
    /// Until this time, compaction has removed no tombstone or marker that came after the last
    /// backup.
    pub(crate) tombstones_stay_until_ms: i64,
    pub(crate) chunk_bytes: usize,
}

/// What the user should hear of.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Incident {
    /// The offsets `from..until` were removed before any backup had read them.
    Overtaken { from: i64, until: i64 },
    /// The log has lost records that were copied. The copy began again.
    Truncated,
    /// Compaction may have removed tombstones that old chunks need. The copy began again.
    Compacted,
}

/// The copy of one partition.
#[derive(Debug)]
pub(crate) struct Copier {
    /// `log_end` is the next offset to copy. The chunks lack the open one.
    saved: SavedPartition,
    /// The chunk that is being filled. It has no checksum yet.
    open: Option<(Chunk, Vec<u8>)>,
    /// Chunks to write. One fetch fills only a few.
    files: Vec<(String, Vec<u8>)>,
    /// The copy is complete at this offset.
    goal: i64,
    /// Whether it continues the chunks of an earlier backup.
    is_continued: bool,
    /// Whether the next response must show that the log still has the last batch.
    is_in_doubt: bool,
    restarts: u32,
    /// The last batch of the chunk that was sealed last.
    sealed: Option<BatchMark>,
    rules: CopyRules,
    incidents: Vec<Incident>,
}

impl Copier {
    /// Begins a copy up to the high watermark. That includes open transactions: to stop at the last
    /// stable offset would leave out the markers of committed transactions that began before it.
    pub(crate) fn new(previous: Option<&SavedPartition>, bounds: Bounds, rules: CopyRules) -> Self {
        let mut copier = Copier {
            saved: SavedPartition::default(),
            open: None,
            files: Vec::new(),
            goal: bounds.high_watermark,
            is_continued: false,
            is_in_doubt: false,
            restarts: 0,
            sealed: None,
            rules,
            incidents: Vec::new(),
        };
        copier.begin_at(bounds);
        let has_grown = |previous: &SavedPartition| {
            let bytes_max = previous
                .full_copy_bytes
                .saturating_mul(2)
                .saturating_add(GROWTH_BYTES_MIN);
            rules.is_compacted && previous.bytes() > bytes_max
        };
        match previous {
            Some(previous) if previous.log_end > bounds.high_watermark => {
                copier.incidents.push(Incident::Truncated);
            }
            Some(previous) if previous.log_start <= bounds.log_start && !has_grown(previous) => {
                copier.saved.clone_from(previous);
                copier.is_continued = previous.last_batch.is_some();
                copier.is_in_doubt = copier.is_continued;
                copier.follow_log_start(bounds);
            }
            _ => {}
        }
        copier
    }

    /// The offset to fetch next. `None` once the copy is complete.
    pub(crate) fn position(&self) -> Option<i64> {
        match self.saved.last_batch {
            Some(last) if self.is_in_doubt => Some(last.base_offset.max(self.saved.log_start)),
            _ => (self.saved.log_end < self.goal).then_some(self.saved.log_end),
        }
    }

    /// The offset up to which the log is copied.
    pub(crate) fn log_end(&self) -> i64 {
        self.saved.log_end
    }

    /// The log has once reached this offset.
    pub(crate) fn goal(&self) -> i64 {
        self.saved.log_end.max(self.goal)
    }

    /// Takes the response to a fetch at [`Copier::position`].
    ///
    /// # Errors
    /// Why the partition cannot be copied.
    pub(crate) fn take(&mut self, fetched: &Fetched) -> Result<(), String> {
        let bounds = fetched.bounds;
        if bounds.high_watermark < self.goal() {
            return self.restart(Incident::Truncated, bounds);
        }
        if self
            .position()
            .is_some_and(|position| position < bounds.log_start)
        {
            self.follow_log_start(bounds);
            return Ok(());
        }
        if fetched.is_after_retry && !self.is_in_doubt && self.saved.last_batch.is_some() {
            self.is_in_doubt = true;
            return Ok(());
        }
        for (index, batch) in Batches::new(&fetched.records).enumerate() {
            let batch = match batch.and_then(|batch| batch.verify().map(|()| batch)) {
                // Kafka cuts a response at its size limit.
                Err(RecordsError::Truncated { .. }) if index > 0 => break,
                batch => batch.map_err(|error| format!("the broker sent a bad batch: {error}"))?,
            };
            if let Some(incident) = self.check(&batch, fetched) {
                return self.restart(incident, bounds);
            }
            if self.saved.log_end >= self.goal {
                break;
            }
            if batch.next_offset().0 > self.saved.log_end {
                self.push(&batch, bounds);
            }
        }
        Ok(())
    }

    /// The chunks that have become full, by their checksums.
    pub(crate) fn take_files(&mut self) -> Vec<(String, Vec<u8>)> {
        std::mem::take(&mut self.files)
    }

    /// The sealed chunks, if another backup may continue them. That one would not know of an
    /// incident, or of the time that tombstones have left.
    pub(crate) fn progress(&self) -> Option<SavedPartition> {
        let last = self
            .sealed
            .filter(|_| self.incidents.is_empty() && !self.rules.is_compacted)?;
        Some(SavedPartition {
            log_end: last.next_offset,
            last_batch: Some(last),
            ..self.saved.clone()
        })
    }

    /// Ends the last chunk, which [`Copier::take_files`] then returns.
    pub(crate) fn finish(&mut self) -> (SavedPartition, Vec<Incident>) {
        assert_eq!(self.position(), None, "the copy is not complete");
        self.seal();
        if !self.is_continued {
            self.saved.full_copy_bytes = self.saved.bytes();
        }
        (self.saved.clone(), self.incidents.clone())
    }

    /// Why this batch cannot follow those that are copied.
    fn check(&mut self, batch: &BatchView<'_>, fetched: &Fetched) -> Option<Incident> {
        let last = self.saved.last_batch?;
        let found = mark(batch);
        if std::mem::take(&mut self.is_in_doubt) && found != last {
            if !self.rules.is_compacted {
                return Some(Incident::Truncated);
            }
            // One leader has written both batches, so nothing was cut between them.
            let is_same_leader = found.leader_epoch == last.leader_epoch;
            let is_cleaned = (found.base_offset, found.next_offset)
                == (last.base_offset, last.next_offset)
                && (found.records < last.records || batch.attributes().has_delete_horizon());
            if !(is_same_leader && (is_cleaned || found.base_offset >= last.next_offset)) {
                return Some(Incident::Compacted);
            }
        }
        if found.next_offset <= last.next_offset || self.saved.log_end >= self.goal {
            return None;
        }
        if found.base_offset < last.next_offset {
            return Some(Incident::Truncated);
        }
        // An old chunk may hold a key whose tombstone was in the gap, or a transaction whose marker
        // was. A restore would bring the key back.
        let may_lack_tombstone =
            self.is_continued && fetched.now_ms >= self.rules.tombstones_stay_until_ms;
        (may_lack_tombstone && self.has_gap(batch)).then_some(Incident::Compacted)
    }

    /// Whether records are missing before this batch or in it.
    fn has_gap(&self, batch: &BatchView<'_>) -> bool {
        batch.base_offset().0 > self.saved.log_end
            || batch.record_count() <= batch.last_offset_delta()
    }

    fn push(&mut self, batch: &BatchView<'_>, bounds: Bounds) {
        if self.has_gap(batch) {
            // The records that have replaced the missing ones may lie beyond the goal. The other
            // partitions then follow to a later cut.
            self.goal = bounds.high_watermark;
        }
        let found = mark(batch);
        let (chunk, bytes) = self.open.get_or_insert_with(|| {
            let chunk = Chunk {
                sha256: String::new(),
                bytes: 0,
                base_offset: found.base_offset,
                next_offset: found.base_offset,
                records: 0,
                max_timestamp: -1,
            };
            (chunk, Vec::new())
        });
        bytes.extend_from_slice(batch.as_bytes());
        chunk.next_offset = found.next_offset;
        chunk.records += u64::from(found.records.unsigned_abs());
        chunk.max_timestamp = chunk.max_timestamp.max(batch.max_timestamp());
        (self.saved.log_end, self.saved.last_batch) = (found.next_offset, Some(found));
        if bytes.len() >= self.rules.chunk_bytes {
            self.seal();
        }
    }

    fn seal(&mut self) {
        if let Some((mut chunk, bytes)) = self.open.take() {
            (chunk.sha256, chunk.bytes) = (sha256(&bytes), bytes.len() as u64);
            self.files.push((chunk.sha256.clone(), bytes));
            self.saved.chunks.push(chunk);
            self.sealed = self.saved.last_batch;
        }
    }

    /// Lets go of what the log no longer has. Earlier backups keep it.
    fn follow_log_start(&mut self, bounds: Bounds) {
        let from = self.saved.log_end;
        let until = bounds.log_start;
        if until < from {
            self.saved.log_start = until;
            self.saved.chunks.retain(|chunk| chunk.next_offset > until);
            return;
        }
        if until > from {
            // Retention can overtake a slow copy many times. One incident covers them all.
            match self.incidents.last_mut() {
                Some(Incident::Overtaken { until: earlier, .. }) => *earlier = until,
                _ => self.incidents.push(Incident::Overtaken { from, until }),
            }
        }
        self.begin_at(bounds);
    }

    fn restart(&mut self, incident: Incident, bounds: Bounds) -> Result<(), String> {
        self.restarts += 1;
        if self.restarts > RESTARTS_MAX {
            return Err(
                "its log keeps changing; run the backup again when the cluster is healthy"
                    .to_owned(),
            );
        }
        self.incidents.push(incident);
        self.begin_at(bounds);
        Ok(())
    }

    fn begin_at(&mut self, bounds: Bounds) {
        self.saved = SavedPartition {
            log_start: bounds.log_start,
            log_end: bounds.log_start,
            ..SavedPartition::default()
        };
        (self.open, self.goal) = (None, bounds.high_watermark);
        (self.is_continued, self.is_in_doubt) = (false, false);
    }
}

fn mark(batch: &BatchView<'_>) -> BatchMark {
    BatchMark {
        base_offset: batch.base_offset().0,
        next_offset: batch.next_offset().0,
        leader_epoch: batch.partition_leader_epoch().0,
        records: batch.record_count(),
        crc: batch.crc(),
    }
}

#[cfg(test)]
mod tests;
