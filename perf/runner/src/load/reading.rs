//! One reader's way through one partition: it verifies and times each record.

use std::sync::atomic::Ordering::SeqCst;

use streambus_proto::records::Record;

use super::shared::Shared;
use super::{Job, Tally, Volume};
use crate::error::PerfError;
use crate::verify::ReadBack;

#[derive(Debug)]
pub(super) struct Reading {
    found: ReadBack,
    /// All records before this offset are verified.
    pub(super) position: i64,
    /// What an earlier pass over the whole partition found.
    whole: Option<ReadBack>,
    is_behind: bool,
}

impl Reading {
    pub(super) fn new(job: &Job, reader: u32, partition: u32) -> Self {
        let position = job.starts.get(partition as usize).copied().unwrap_or(0);
        let mut found = ReadBack::new(reader, partition, job.workload.topic.is_compacted);
        found.begins_late = position > 0;
        Reading {
            found,
            position,
            whole: None,
            is_behind: job.drains(),
        }
    }

    pub(super) fn partition(&self) -> u32 {
        self.found.partition
    }

    pub(super) fn void(&self, offset: i64, what: &dyn std::fmt::Display) -> PerfError {
        let partition = self.partition();
        PerfError::Void(format!("partition {partition}, offset {offset}: {what}"))
    }

    /// Verifies a record that arrived at `now`, and adds it to `volume`.
    #[inline]
    pub(super) fn accept(
        &mut self,
        shared: &Shared,
        (tally, volume): (&mut Tally, &mut Volume),
        record: &Record<'_>,
        now: u64,
    ) -> Result<(), PerfError> {
        let offset = record.offset.0;
        // A fetch returns whole batches.
        if offset < self.position {
            return Ok(());
        }
        let Some(stamp) = shared.payload.check(self.partition(), record) else {
            return Err(self.void(offset, &"the record is not as it was sent"));
        };
        if let Err(what) = self.found.accept(stamp.writer, stamp.sequence) {
            return Err(self.void(offset, &what));
        }
        self.position = offset + 1;
        volume.records += 1;
        volume.bytes += record.value.map_or(0, <[u8]>::len) as u64;
        if stamp.writer >= shared.job.first_writer && shared.measures(stamp.due_ns) {
            tally.end_to_end.record(now.saturating_sub(stamp.due_ns), 1);
        }
        Ok(())
    }

    /// At the end of the backlog, ends the window or starts again. Call it after counting.
    pub(super) fn pass_backlog(&mut self, shared: &Shared) -> Result<(), PerfError> {
        let backlog = shared.job.backlog.get(self.partition() as usize);
        if backlog.is_none_or(|end| self.position < *end) {
            return Ok(());
        }
        if std::mem::take(&mut self.is_behind) {
            shared.behind.fetch_sub(1, SeqCst);
            shared.end_window_if_drained();
        }
        if shared.job.workload.rereads() {
            let found = self.found.restart();
            let is_compacted = shared.job.workload.topic.is_compacted;
            if !is_compacted && self.whole.as_ref().is_some_and(|whole| *whole != found) {
                return Err(self.void(self.position, &"two passes found different records"));
            }
            (self.whole, self.position) = (Some(found), 0);
        }
        Ok(())
    }

    /// Whether the producers have ended, and all their records are verified.
    pub(super) fn is_done(&self, shared: &Shared) -> bool {
        let ends = shared.ends.get();
        let end = ends.and_then(|ends| ends.get(self.partition() as usize));
        end.is_some_and(|end| self.whole.is_some() || self.position >= *end)
    }

    pub(super) fn result(&self) -> ReadBack {
        self.whole.as_ref().unwrap_or(&self.found).clone()
    }
}
