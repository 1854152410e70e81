//! Reads one partition of a view for a fetch.

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::Progress;
use streambus_rules::views::{MARKER_BYTES, Selection, SelectionBounds, SelectionEnd};
use streambus_shards::Buf;

use super::cache::CachedRange;
use super::load::LoadFailure;
use super::{ScanPlace, ViewCounts, ViewRead, ViewWork};
use crate::asks::{Fetcher, ReadEnd, ReadItem, ReadOutcome};

/// Why a scan has ended.
enum ScanEnd {
    /// As a read of the base could.
    Read(ReadEnd),
    /// Deleted records may have matched.
    Missed,
    /// The first record needs this much memory.
    Unreserved(usize),
    Unloaded(LoadFailure),
}

/// The scan of one partition.
struct ViewScan<'a> {
    view: &'a ViewRead,
    place: ScanPlace,
    log_start: Offset,
    until: Offset,
    selection: Selection,
    work: &'a mut ViewWork,
}

impl Fetcher {
    /// Returns the records that the view shows, within the limits of `item`.
    ///
    /// The fetch offset may be before the log start, if the cache proves that none of the deleted
    /// records matches. A fetch that waits past hidden records keeps its offset, and its consumer
    /// must not be reset because retention has taken those.
    pub(crate) async fn read_view(
        &self,
        item: &ReadItem,
        view: &ViewRead,
        work: &mut ViewWork,
    ) -> ReadOutcome {
        self.views.pace(&mut work.effort).await;
        work.loaded_bytes = 0;
        let key = item.key;
        let hosted = self.partitions.get(key);
        let Some((version, log_start)) = hosted.map(|it| (it.version(key), it.log_start())) else {
            return self.plan_read(item).0;
        };
        let from = Offset(item.from);
        let place = ScanPlace {
            key,
            version,
            from,
            isolation: item.isolation,
            reader: item.reader,
            load_bytes_max: view.scan_bytes_max,
        };
        let may_skip = from < log_start && self.views.cache.find(&place).is_some();
        let start = if may_skip { log_start } else { from };
        let (outcome, visible) = self.plan_read(&ReadItem {
            from: start.0,
            view: None,
            ..*item
        });
        let until = visible.map_or(start, |visible| visible.until);
        if outcome.error != ErrorCode::None || outcome.closer.is_some() || from >= until {
            return outcome;
        }
        if item.bytes_max < MARKER_BYTES && !item.whole_first {
            let end = ReadEnd::PartitionLimit;
            return ReadOutcome { end, ..outcome };
        }
        let selection = Selection::new(SelectionBounds {
            from,
            log_start,
            bytes_max: item.bytes_max,
            whole_first: item.whole_first,
            first_bytes_max: view.first_bytes_max,
        });
        let mut scan = ViewScan {
            view,
            place,
            log_start,
            until,
            selection,
            work,
        };
        match self.run(&mut scan).await {
            ScanEnd::Missed => self.plan_read(item).0,
            ScanEnd::Read(end) => self.complete(ReadOutcome { end, ..outcome }, scan),
            ScanEnd::Unreserved(bytes) => {
                let mut outcome = self.complete(outcome, scan);
                outcome.view.get_or_insert_default().unreserved_bytes = bytes;
                outcome
            }
            ScanEnd::Unloaded(failure) => after_failure(self.complete(outcome, scan), &failure),
        }
    }

    async fn run(&self, scan: &mut ViewScan<'_>) -> ScanEnd {
        loop {
            scan.place.from = scan.selection.position();
            if scan.place.from >= scan.until {
                return ScanEnd::Read(ReadEnd::NoMore);
            }
            if scan.work.scanned_bytes >= scan.view.scan_bytes_max.max(1) {
                return ScanEnd::Read(ReadEnd::ScanLimit);
            }
            let range = if scan.place.from < scan.log_start {
                self.views.cache.find(&scan.place).ok_or(ScanEnd::Missed)
            } else {
                let loaded = self.decoded_at(&scan.place, scan.work).await;
                loaded.map_err(ScanEnd::Unloaded)
            };
            let scanned = match range {
                Ok(range) => self.scan_range(scan, &range).await,
                Err(end) => Err(end),
            };
            if let Err(end) = scanned {
                return end;
            }
        }
    }

    async fn scan_range(
        &self,
        scan: &mut ViewScan<'_>,
        range: &CachedRange,
    ) -> Result<(), ScanEnd> {
        let from = scan.place.from;
        let bytes_left = scan
            .view
            .scan_bytes_max
            .saturating_sub(scan.work.scanned_bytes);
        let window = range.decoded.borrow().window(from, scan.until, bytes_left);
        let mut window = window.ok_or(if from < scan.log_start {
            ScanEnd::Missed
        } else {
            ScanEnd::Read(ReadEnd::NoMore)
        })?;
        scan.work.scanned_bytes += window.decoded_bytes;
        let filter = &scan.view.filter;
        let effort = &mut scan.work.effort;
        loop {
            let progress = {
                let decoded = &mut range.decoded.borrow_mut();
                scan.selection.step(decoded, &mut window, filter, effort)
            };
            self.views.cache.recharge(range);
            match progress {
                Ok(Progress::More) => self.views.pace(effort).await,
                Ok(Progress::Done) => break,
                Err(SelectionEnd::Full) => return Err(ScanEnd::Read(ReadEnd::PartitionLimit)),
                Err(SelectionEnd::Deleted) => return Err(ScanEnd::Missed),
                Err(SelectionEnd::Unreserved(bytes)) => return Err(ScanEnd::Unreserved(bytes)),
                Err(SelectionEnd::TooLarge) => {
                    self.views
                        .refuse_record(scan.place.key, scan.selection.position());
                    return Err(ScanEnd::Unloaded(LoadFailure::Undecodable));
                }
            }
        }
        if window.end < scan.until {
            self.views.pace(effort).await;
        }
        Ok(())
    }

    /// Puts the selected records into an outcome.
    fn complete(&self, mut outcome: ReadOutcome, scan: ViewScan<'_>) -> ReadOutcome {
        let selected = scan.selection.finish();
        let figures = &self.views.metrics.views;
        figures
            .scanned_bytes
            .increment(selected.scanned_bytes as u64);
        outcome.view = Some(ViewCounts {
            scanned_bytes: selected.scanned_bytes.max(scan.work.loaded_bytes),
            marker_bytes: selected.marker_bytes,
            record_count: selected.record_count,
            unreserved_bytes: 0,
        });
        if !selected.batches.is_empty() {
            outcome.records = vec![Buf::from(selected.batches)];
            outcome.next_offset = selected.next_offset.0;
            outcome.aborted = selected.aborted;
        }
        outcome
    }
}

/// Says in an outcome why no further batches were decoded. If it has batches, the client gets those
/// at once, and its next fetch meets the obstacle.
fn after_failure(mut outcome: ReadOutcome, failure: &LoadFailure) -> ReadOutcome {
    match *failure {
        LoadFailure::NoBatch => {}
        _ if !outcome.records.is_empty() => outcome.end = ReadEnd::ScanLimit,
        LoadFailure::Changed => outcome.end = ReadEnd::ScanLimit,
        LoadFailure::Download(code) => {
            outcome.end = ReadEnd::Download;
            outcome.error = code;
        }
        LoadFailure::Unreadable(code) => outcome.error = code,
        LoadFailure::Undecodable => outcome.error = ErrorCode::CorruptMessage,
    }
    outcome
}
