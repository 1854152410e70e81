//! Cleans partitions: reads the new records of a partition, and then rewrites its ranges without
//! the records that newer ones replaced.
//!
//! The ranges are written in groups. A large group becomes a table. Small partitions share one,
//! because each table costs a manifest, which lists all partitions of the lane. The manifest names
//! the new table and the parts that it replaces, so after a crash either the old ranges or the new
//! ones are valid. If a partition is dropped or truncated, its cleaning ends. Batches that are only
//! in memory are not cleaned, like Kafka's active segment.

mod job;
mod request;
mod spill;

use std::ops::Bound;

use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::AbortedTransaction;
use streambus_shards::now;

use self::job::{CleanJob, Group};
pub(crate) use self::request::CleanRequest;

use super::Lane;
use super::replace::Replacement;
use crate::clean::CleanPolicy;
use crate::error::StorageError;
use crate::partition::TableRange;
use crate::table::cursor::TableCursors;
use crate::table::reader::Table;
use crate::table::writer::TableWriter;

/// A table takes more partitions until they have cost this many times as much as a manifest.
const MANIFESTS_A_TABLE: u64 = 8;
/// What a partition costs besides its bytes.
const PARTITION_COST_BYTES: u64 = 16 << 10;

/// Cleanings of partitions in ascending order. Other work waits for its end.
pub(super) struct CleanRun {
    job: Option<CleanJob>,
    /// The group that is being written.
    group: Option<Group>,
    /// The new table, which no manifest names yet, and its complete groups.
    id: Option<u64>,
    writer: Option<TableWriter>,
    written: Vec<Group>,
    cost_bytes: u64,
    cursors: TableCursors,
}

impl CleanRun {
    /// The number of ranges with data in memory.
    #[cfg(test)]
    pub(super) fn windows(&self) -> usize {
        self.cursors.len()
    }

    /// The table that could not be read, if that is the error.
    pub(super) fn unreadable(&self, error: &StorageError) -> Option<u64> {
        let ranges = self.job.as_ref()?.ranges();
        Table::unreadable(ranges.map(|range| &range.table), error)
    }
}

impl Lane {
    /// Compacts the partition by key in the background, if that is due according to `policy`.
    /// Returns whether that is due and the partition is in the queue. Does not change records from
    /// `upto` on, nor those that are only in memory. If such records have been in memory for longer
    /// than the maximum lag, they are flushed, so that the next call can clean them.
    ///
    /// A later call for the same partition replaces the request.
    ///
    /// `upto` must not be after the last stable offset, because only decided records may replace
    /// others.
    pub fn clean(&self, key: PartitionKey, policy: CleanPolicy, upto: Offset, now_ms: i64) -> bool {
        let mut state = self.state.borrow_mut();
        let Some(partition) = state.partition_mut(key) else {
            return false;
        };
        partition.keyed = true;
        partition.clean_requests = partition.clean_requests.wrapping_add(1);
        let request = CleanRequest {
            key,
            policy,
            upto: upto.min(partition.durable_end),
            now_ms,
            asked: now(),
        };
        let due = request.is_due(partition);
        let is_needed = due || request.lacks_age(partition);
        let overdue = !due && request.is_overdue_in_memory(partition);
        if overdue && state.memtables.frozen().len() == 0 {
            state.memtables.want_freeze();
            self.wal_wake.notify_one();
        }
        if is_needed || state.cleans.contains_key(&key) {
            state.cleans.insert(key, request);
            self.keeper_wake.notify_one();
        }
        due
    }

    /// Removes the partition from the queue. A running cleaning publishes nothing more.
    pub fn clean_no_more(&self, key: PartitionKey) {
        let mut state = self.state.borrow_mut();
        if let Some(partition) = state.partition_mut(key).filter(|known| known.keyed) {
            partition.clean_withdrawals = partition.clean_withdrawals.wrapping_add(1);
            state.cleans.remove(&key);
        }
    }

    /// The offset up to which the partition was compacted. Before it, each key has one record,
    /// except records that could not be cleaned.
    pub fn cleaned_end(&self, key: PartitionKey) -> Option<Offset> {
        Some(self.state.borrow().partition(key)?.cleaned_end)
    }

    /// Begins to clean the next partitions in the queue.
    pub(super) fn begin_cleaning(&self) -> Option<CleanRun> {
        let job = self.next_cleaning().or_else(|| {
            self.state.borrow_mut().cleaned_last = Bound::Unbounded;
            self.next_cleaning()
        });
        Some(CleanRun {
            job: Some(job?),
            group: None,
            id: None,
            writer: None,
            written: Vec::new(),
            cost_bytes: 0,
            cursors: TableCursors::default(),
        })
    }

    /// The first cleaning that is due after the partition that was cleaned last.
    fn next_cleaning(&self) -> Option<CleanJob> {
        loop {
            let request = {
                let state = &mut *self.state.borrow_mut();
                let mut behind = state.cleans.range((state.cleaned_last, Bound::Unbounded));
                let key = *behind.next()?.0;
                state.cleaned_last = Bound::Excluded(key);
                state.cleans.remove(&key)?
            };
            if let Some(job) = CleanJob::begin(self, request.as_of_now()) {
                return Some(job);
            }
        }
    }

    /// Does one step. Returns whether there are more. Abandon the run after an error.
    pub(super) async fn clean_step(&self, run: &mut CleanRun) -> Result<bool, StorageError> {
        let job = run.job.as_mut().expect("a run ends with its last job");
        let goes_on = if job.is_surveyed() {
            self.rewrite_step(run).await?
        } else {
            job.survey_step(self, &mut run.cursors).await?
        };
        if goes_on {
            return Ok(true);
        }
        if let Some(mut job) = run.job.take() {
            job.end(self).await;
        }
        run.cost_bytes += PARTITION_COST_BYTES;
        let has_room = {
            let state = self.state.borrow();
            let cost_max = MANIFESTS_A_TABLE * state.space.manifest_bytes();
            run.cost_bytes < cost_max && !state.is_short_of_space()
        };
        run.job = has_room.then(|| self.next_cleaning()).flatten();
        if run.job.is_none() {
            self.publish_cleaned(run).await?;
        }
        Ok(run.job.is_some())
    }

    /// Abandons the run. Published groups stay, and the unfinished table is deleted.
    pub(super) async fn abandon_cleaning(&self, run: CleanRun) {
        drop(run.writer);
        self.abandon_tables(run.id.as_slice()).await;
        if let Some(mut job) = run.job {
            job.end(self).await;
        }
    }

    /// Does one step of the pass over the partition. Returns whether there are more.
    async fn rewrite_step(&self, run: &mut CleanRun) -> Result<bool, StorageError> {
        let job = run.job.as_mut().expect("the caller has looked");
        let (Some(group), Some(writer)) = (&mut run.group, &mut run.writer) else {
            let Some(group) = job.next_group(self) else {
                return Ok(false);
            };
            self.begin_group(run, group).await?;
            return Ok(true);
        };
        let is_complete = job.rewrite_step(self, &mut run.cursors, group, writer);
        if !is_complete.await? {
            return Ok(true);
        }
        let gone = &group.markers_gone;
        let needed = |one: &AbortedTransaction| gone.binary_search(&one.last_offset).is_err();
        self.take_over_notes(writer, group.request.key, &group.ranges, needed)
            .await?;
        run.cost_bytes += group.read_bytes;
        let is_last = group.settled.is_some();
        let is_own = self.needs_own_table(group);
        run.written.extend(run.group.take());
        if is_own {
            self.publish_cleaned(run).await?;
        }
        Ok(!is_last)
    }

    /// A table has one part of each partition, and a large part is dead long before its neighbours.
    fn needs_own_table(&self, group: &Group) -> bool {
        let bytes: u64 = group.ranges.iter().map(TableRange::batch_bytes).sum();
        group.settled.is_none() || bytes >= self.state.borrow().config.hot_table_bytes
    }

    async fn begin_group(&self, run: &mut CleanRun, group: Group) -> Result<(), StorageError> {
        if self.needs_own_table(&group) {
            self.publish_cleaned(run).await?;
        }
        if run.writer.is_none() {
            let id = *run.id.insert(self.state.borrow_mut().tables.take_id());
            let config = self.state.borrow().config.clone();
            let bytes = group.ranges.iter().map(TableRange::batch_bytes).sum();
            let created = TableWriter::create(&self.dir, self.nonce, id, bytes, &config).await;
            run.writer = Some(created?);
        }
        run.group = Some(group);
        Ok(())
    }

    /// Publishes the table if records were removed, and updates the offsets up to which its
    /// partitions are clean.
    async fn publish_cleaned(&self, run: &mut CleanRun) -> Result<(), StorageError> {
        let (Some(id), Some(writer)) = (run.id, run.writer.take()) else {
            return Ok(());
        };
        let mut groups = std::mem::take(&mut run.written);
        let is_needed = |groups: &[Group]| groups.iter().any(|it| it.changed && it.is_valid(self));
        let written = if is_needed(&groups) {
            Some(writer.finish().await?)
        } else {
            drop(writer);
            None
        };
        groups.retain(|group| group.is_valid(self));
        run.id = None;
        if let Some(written) = written.filter(|_| is_needed(&groups)) {
            let replacements = groups.iter().map(|group| Replacement {
                key: group.request.key,
                created_sequence: group.identity.created_sequence,
                ranges: &group.ranges,
                settled: group.settled,
                // Removed records must not be read from memory either.
                drops_batches: group.changed,
            });
            let replacements: Vec<_> = replacements.collect();
            self.publish_replacements(&replacements, id, &written, 0)
                .await?;
            let stats = &mut self.state.borrow_mut().stats;
            stats.cleaned_bytes += written.file_bytes;
            for group in &groups {
                stats.cleaned_away_bytes += group.read_bytes.saturating_sub(group.kept_bytes);
            }
        } else {
            self.abandon_tables(&[id]).await;
        }
        for group in groups {
            let Some(settled) = group.settled else {
                continue;
            };
            let is_valid = group.is_valid(self);
            let mut state = self.state.borrow_mut();
            state.stats.cleanings += 1;
            if let Some(partition) = state.partition_mut(group.request.key).filter(|_| is_valid) {
                // This is only durable with the next manifest. If it is lost, the partition is
                // cleaned once more.
                partition.cleaned_end = partition.cleaned_end.max(settled);
            }
        }
        Ok(())
    }
}
