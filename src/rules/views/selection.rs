//! Builds what a fetch of a view returns for one partition.

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use streambus_proto::records::{
    AbortedTransaction, BATCH_BYTES_MIN, BatchExcerpt, ControlKind, EndTransactionMarker, Progress,
    set_base_offset, set_partition_leader_epoch,
};

use super::decoded::{DecodedBatches, Effort, MatchedRecord, ScanWindow, SearchResults};
use super::filter::Filter;

/// The producer of the markers that are made up for a response. No cluster gives this id out, and
/// it is not the one that mirrors act on.
pub const VIEW_PRODUCER: ProducerId = ProducerId(i64::MAX - 1);
/// The size of such a marker.
pub const MARKER_BYTES: usize = 78;
/// The largest record that is taken out of a smaller batch. It is copied without a yield, and sent
/// uncompressed to a client that expects no more than the size of a batch.
pub const RECORD_BYTES_MAX: usize = 8 << 20;

/// Which offsets a response may have, and how large it may be.
#[derive(Clone, Copy, Debug)]
pub struct SelectionBounds {
    /// The fetch offset.
    pub from: Offset,
    /// Records before this offset are deleted.
    pub log_start: Offset,
    /// The most bytes of batches.
    pub bytes_max: usize,
    /// Whether the first record may exceed `bytes_max`.
    pub whole_first: bool,
    /// The memory that is reserved for such a first record.
    pub first_bytes_max: usize,
}

/// Why a selection takes no further record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SelectionEnd {
    /// The next one would exceed the size limit.
    Full,
    /// The next one is before the log start, so the consumer has missed it.
    Deleted,
    /// The first one needs this much memory, which is more than is reserved.
    Unreserved(usize),
    /// The next one is above [`RECORD_BYTES_MAX`].
    TooLarge,
}

/// The last offset of the batches that were scanned to their ends.
#[derive(Clone, Copy, Debug)]
struct LastScanned {
    offset: Offset,
    leader_epoch: LeaderEpoch,
    timestamp: i64,
}

/// Collects the matching records and the markers of consecutive windows.
#[derive(Debug)]
pub struct Selection {
    bounds: SelectionBounds,
    selected: SelectedRecords,
    /// The batch that is being written, and the number of its original.
    excerpt: Option<(BatchExcerpt, usize)>,
    last_scanned: Option<LastScanned>,
    matches: SearchResults,
}

/// The result of a [`Selection`].
#[derive(Debug)]
pub struct SelectedRecords {
    /// Whole batches, in order.
    pub batches: Vec<u8>,
    /// The offset after them, or the fetch offset if there are none.
    pub next_offset: Offset,
    /// The aborted transactions that may have records in them, in the order of their markers.
    pub aborted: Vec<AbortedTransaction>,
    /// How many records have matched.
    pub record_count: usize,
    /// The size of the markers, real or made up.
    pub marker_bytes: usize,
    /// The size as stored of the batches that were scanned.
    pub scanned_bytes: usize,
}

impl Selection {
    /// A selection without records.
    pub fn new(bounds: SelectionBounds) -> Selection {
        Selection {
            bounds,
            selected: SelectedRecords {
                batches: Vec::new(),
                next_offset: bounds.from,
                aborted: Vec::new(),
                record_count: 0,
                marker_bytes: 0,
                scanned_bytes: 0,
            },
            excerpt: None,
            last_scanned: None,
            matches: SearchResults::default(),
        }
    }

    /// Where the next window begins.
    pub fn position(&self) -> Offset {
        let scanned = self.last_scanned.map(|last| last.offset.next());
        let written = self.selected.next_offset;
        scanned.map_or(written, |scanned| scanned.max(written))
    }

    /// Scans the next records of a window. Call this again until it returns [`Progress::Done`].
    ///
    /// # Errors
    /// If the selection has ended. It has the records before that end.
    pub fn step(
        &mut self,
        decoded: &mut DecodedBatches,
        window: &mut ScanWindow,
        filter: &Filter,
        effort: &mut Effort,
    ) -> Result<Progress, SelectionEnd> {
        let mut matches = std::mem::take(&mut self.matches);
        decoded.search(window, filter, &mut matches, effort);
        for found in &matches.found {
            if let Err(end) = self.add(decoded, found, effort) {
                self.end_window(decoded, window, found.batch);
                return Err(end);
            }
        }
        self.matches = matches;
        if !window.is_scanned() {
            return Ok(Progress::More);
        }
        self.end_window(decoded, window, window.batches.end);
        Ok(Progress::Done)
    }

    fn add(
        &mut self,
        decoded: &DecodedBatches,
        found: &MatchedRecord,
        effort: &mut Effort,
    ) -> Result<(), SelectionEnd> {
        let original = decoded.batch(found.batch);
        let offset = Offset(original.base_offset().0 + i64::from(found.offset_delta));
        if offset < self.bounds.log_start {
            return match found.bytes {
                Some(_) => Err(SelectionEnd::Deleted),
                None => Ok(()),
            };
        }
        if self.excerpt.as_ref().is_some_and(|it| it.1 != found.batch) {
            self.end_excerpt(decoded);
        }
        let stored = original.as_bytes();
        let is_alone = original.record_count() == 1 && offset == original.last_offset();
        // The record, unless the stored batch is sent in its place.
        let record = found.bytes.clone().map(|it| decoded.record_bytes(it));
        let record = record.filter(|it| !is_alone || stored.len() > BATCH_BYTES_MIN + it.len());
        let added = match record {
            Some(it) if it.len() > RECORD_BYTES_MAX.max(stored.len()) => {
                return Err(SelectionEnd::TooLarge);
            }
            Some(it) if self.excerpt.is_none() => BATCH_BYTES_MIN + it.len(),
            Some(it) => it.len(),
            None => stored.len(),
        };
        let out = &mut self.selected.batches;
        let needed = out.len() + added + MARKER_BYTES;
        if needed > self.bounds.bytes_max {
            if !self.bounds.whole_first || !out.is_empty() {
                return Err(SelectionEnd::Full);
            }
            if needed > self.bounds.first_bytes_max {
                return Err(SelectionEnd::Unreserved(needed));
            }
        }
        if let Some(record) = record {
            let begin = || (BatchExcerpt::begin(&original, out), found.batch);
            let (excerpt, _) = self.excerpt.get_or_insert_with(begin);
            excerpt.push(record, found.offset_delta, out);
        } else {
            out.extend_from_slice(stored);
        }
        if found.bytes.is_some() {
            self.selected.record_count += 1;
        } else {
            self.selected.marker_bytes += added;
        }
        effort.count_copy(added);
        self.selected.next_offset = offset.next();
        Ok(())
    }

    fn end_excerpt(&mut self, decoded: &DecodedBatches) {
        if let Some((excerpt, original)) = self.excerpt.take() {
            excerpt.finish(&decoded.batch(original), &mut self.selected.batches);
        }
    }

    /// Leaves a window, whose batches before the number `unscanned` were scanned to their ends.
    fn end_window(&mut self, decoded: &DecodedBatches, window: &ScanWindow, unscanned: usize) {
        self.end_excerpt(decoded);
        let scanned = window.batches.start..unscanned;
        self.selected.scanned_bytes += decoded.stored_bytes(&scanned);
        if !scanned.is_empty() {
            let last = decoded.batch(unscanned - 1);
            self.last_scanned = Some(LastScanned {
                offset: last.last_offset(),
                leader_epoch: last.partition_leader_epoch(),
                timestamp: last.max_timestamp(),
            });
        }
        let until = self.position();
        // A transaction without its marker would hide the later records of its producer.
        let from = window.from.max(self.bounds.log_start);
        if from < until {
            let aborted = decoded.aborted().iter();
            let concerned = aborted.filter(|it| it.concerns(from, until));
            self.selected.aborted.extend(concerned);
        }
    }

    /// Ends the selection. If hidden offsets follow its last batch, a commit marker is made up at
    /// the last of them. librdkafka would not commit past an empty batch, or one that ends late.
    pub fn finish(self) -> SelectedRecords {
        assert!(self.excerpt.is_none(), "a window was left unfinished");
        let mut selected = self.selected;
        let hidden = self.last_scanned;
        if let Some(hidden) = hidden.filter(|last| last.offset >= selected.next_offset) {
            let marker = made_up_marker(hidden);
            selected.marker_bytes += marker.len();
            selected.batches.extend(marker);
            selected.next_offset = hidden.offset.next();
        }
        selected.batches.shrink_to_fit();
        let aborted = &mut selected.aborted;
        aborted.sort_unstable_by_key(|it| (it.last_offset, it.first_offset));
        aborted.dedup_by_key(|it| (it.last_offset, it.producer_id));
        selected
    }
}

fn made_up_marker(mut hidden: LastScanned) -> Vec<u8> {
    if planted::on("mark-one-offset-too-far") {
        hidden.offset = hidden.offset.next();
    }
    let commit = EndTransactionMarker {
        kind: ControlKind::Commit,
        coordinator_epoch: 0,
        decision: None,
    };
    let mut batch = commit.to_batch(VIEW_PRODUCER, ProducerEpoch(0), hidden.timestamp);
    assert_eq!(batch.len(), MARKER_BYTES, "the room for it was too small");
    set_base_offset(&mut batch, hidden.offset);
    set_partition_leader_epoch(&mut batch, hidden.leader_epoch);
    batch
}
