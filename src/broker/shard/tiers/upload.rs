//! Uploads the stable records of a partition, and keeps its manifest current.

use std::fmt::Display;
use std::ops::Range;

use streambus_metadata::tables::tier_heads::HeadChange;
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::Batches;
use streambus_shards::{Buf, now, yield_if_needed};
use streambus_storage::StorageError;
use streambus_tiers::{ObjectWriter, OpenTransactions};

use super::draft::{ManifestDraft, TierLeader};
use super::failure::{FailureCause, TierFailure};
use crate::shard::hosted::HostedPartition;
use crate::shard::reader::BatchRead;

/// The partitions of a core that write to the store at a time.
const WRITERS_MAX: usize = 32;
/// The full objects that a core uploads at a time, of one partition or of several.
pub(super) const OBJECTS_MAX: usize = 4;
/// What a consumer fetches of a partition by default.
const BLOCK_BYTES_MAX: usize = 1 << 20;
/// A little more than a stride of a table, which then is read once.
pub(super) const READ_BYTES: usize = 9 << 17;

impl TierLeader {
    /// Whether there is something to write, or to look at.
    pub(super) fn has_work(&self, led: &HostedPartition) -> bool {
        if led.mirror.state.is_unsettled() {
            return false;
        }
        let is_reconciled = self.log.schedule.borrow().reconciled_in == Some(self.epoch);
        !is_reconciled || self.due_records(led).is_some() || self.is_manifest_outdated(led)
    }

    /// The end of the records to upload, and whether those must go too that fill no object.
    fn due_records(&self, led: &HostedPartition) -> Option<(Offset, bool)> {
        let (log, settings) = (&led.partition, self.log.tiers.settings.get());
        let from = self.log.head().settled_end().max(log.log_start());
        // With `write.caching`, the stable records may be in memory only.
        let mut until = log.last_stable_offset().min(log.durable_end());
        if planted::on("tier-uploads-open-transactions") {
            until = log.high_watermark().min(log.durable_end());
        }
        let is_full = led.waiting_bytes(&self.log) >= settings.object_bytes as u64;
        let mut schedule = self.log.schedule.borrow_mut();
        let is_old = schedule.waited(from..log.high_watermark()) >= settings.age;
        let is_urgent = is_old
            || self
                .shard
                .space
                .is_nearly_full(led.lane(), &self.shard.metrics);
        // Until then, the marker of a transaction that seems stable may be uncommitted.
        let is_sure = self.shard.lease.knows_the_end(led);
        (from < until && is_sure && !schedule.is_paused && (is_full || is_urgent))
            .then_some((until, is_urgent))
    }

    fn is_manifest_outdated(&self, led: &HostedPartition) -> bool {
        let (head, mut schedule) = (self.log.head(), self.log.schedule.borrow_mut());
        let Some(manifest) = self.log.current() else {
            return head.generation > 0;
        };
        schedule.is_described = schedule.is_described || manifest.topic == self.topic_facts();
        let first = manifest.entries.first();
        let has_deleted = first.is_some_and(|it| !it.is_page() && it.start < head.start);
        // Quotas count the whole object. Rewrites that halve it cost one more upload together.
        let is_most = first.is_some_and(|it| it.start.0.midpoint(it.end.0) < head.start.0);
        let wait = self.log.tiers.settings.get().clean_up_after;
        let erase_at = if is_most && !schedule.has_failed_to_erase {
            now()
        } else {
            schedule.erase_at.unwrap_or(now() + wait)
        };
        schedule.erase_at = has_deleted.then_some(erase_at);
        !schedule.is_described
            || manifest.start < head.start
            || manifest.end < led.partition.log_start()
            // Tiering was turned on again after the release of the head.
            || (head.end < manifest.end && !schedule.is_leaving)
            || (has_deleted && erase_at <= now())
            || first.is_some_and(|it| it.end <= head.start && self.log.tiers.garbage.has_room())
    }

    /// Does what is due, with one manifest. Returns whether more is due at once.
    pub(super) async fn work(&self) -> Result<bool, TierFailure> {
        self.reconcile().await?;
        let _permit = self.log.tiers.writers.take(1, WRITERS_MAX).await;
        let mut draft = self.draft().await?;
        let worked = draft.extend().await;
        worked.inspect_err(|_| draft.give_up())
    }

    pub(super) fn new_object(
        &self,
        start: Offset,
        open: OpenTransactions,
        bytes: usize,
    ) -> ObjectWriter {
        let block_bytes = BLOCK_BYTES_MAX.min(self.log.tiers.settings.get().object_bytes / 4);
        // Growing would copy all of it in one step. Pages that stay unused cost nothing.
        ObjectWriter::new(start, open, block_bytes, bytes + 2 * READ_BYTES.min(bytes))
    }

    /// Adds batches to an object.
    pub(super) async fn copy(
        &self,
        slices: &[Buf],
        object: &mut ObjectWriter,
    ) -> Result<(), TierFailure> {
        for batch in slices.iter().flat_map(|slice| Batches::new(slice)) {
            let pushed = batch.and_then(|batch| object.push(&batch));
            pushed.map_err(|damage| self.unreadable(object.offsets().end, &damage))?;
            yield_if_needed().await;
        }
        Ok(())
    }

    /// The next local batches. There are none if the end is within the next batch, or in a gap.
    pub(super) async fn read_local(
        &self,
        offsets: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Vec<Buf>, TierFailure> {
        let reader = self.led()?.reader(self.log.key());
        let read = match reader.batches(offsets.start, bytes_max, offsets.end) {
            BatchRead::Done(read) => read,
            BatchRead::Slow(slow) => slow.finish_for_replica().await,
        };
        self.led()?;
        match read {
            Ok(batches) => Ok(batches.bufs),
            Err(StorageError::OffsetOutOfRange { .. }) => Err(TierFailure::outdated()),
            Err(error) => Err(self.unreadable(offsets.start, &error)),
        }
    }

    fn unreadable(&self, offset: Offset, why: &dyn Display) -> TierFailure {
        let name = self.shard.image.name_of(self.log.key());
        let message = format!("cannot upload {name} from offset {offset}: {why}");
        self.log
            .tiers
            .bucket
            .report(FailureCause::Disk.because(message))
    }
}

impl ManifestDraft<'_> {
    async fn extend(&mut self) -> Result<bool, TierFailure> {
        let (leader, tiers) = (self.leader, &self.leader.log.tiers);
        let (due, is_outdated, local_start, waiting) = {
            let led = leader.led()?;
            let waiting = usize::try_from(led.waiting_bytes(&leader.log)).unwrap_or(usize::MAX);
            (
                leader.due_records(&led),
                leader.is_manifest_outdated(&led),
                led.partition.log_start(),
                waiting,
            )
        };
        if self.manifest.end < local_start {
            let partition = leader.shard.image.name_of(leader.log.key());
            tracing::warn!(
                partition,
                from = self.manifest.end.0,
                to = local_start.0,
                "neither the leader nor the store has these offsets; consumers pass over them"
            );
            self.manifest.skip_to(local_start);
        }
        self.drop_expired().await?;
        if leader
            .log
            .schedule
            .borrow_mut()
            .erase_at
            .take_if(|at| *at <= now())
            .is_some()
        {
            // Uploads go on beside an object that is lost.
            leader.log.schedule.borrow_mut().has_failed_to_erase = true;
            Box::pin(self.erase()).await?;
            leader.log.schedule.borrow_mut().has_failed_to_erase = false;
        }
        let (object_bytes, from, mut is_behind) =
            (tiers.settings.get().object_bytes, self.manifest.end, false);
        if let Some((until, is_urgent)) = due {
            let whole = if is_urgent {
                waiting + READ_BYTES
            } else {
                waiting - waiting % object_bytes
            };
            let mut left = whole.min(OBJECTS_MAX * object_bytes);
            let _memory = tiers
                .upload_bytes
                .take(left, OBJECTS_MAX * object_bytes)
                .await;
            while left > 0 && self.upload(until, left.min(object_bytes)).await? {
                left = left.saturating_sub(object_bytes);
            }
            self.finish_writes().await?;
            is_behind = left == 0 && self.manifest.end < until;
        }
        if is_outdated || from < self.manifest.end {
            self.commit(HeadChange::Extend).await?;
        }
        Ok(is_behind)
    }

    /// Begins to upload the next object, of about this size. Returns whether there was one.
    async fn upload(&mut self, until: Offset, bytes: usize) -> Result<bool, TierFailure> {
        let (leader, from) = (self.leader, self.manifest.end);
        let mut object = leader.new_object(from, self.manifest.open.clone(), bytes);
        while object.bytes() < bytes && object.offsets().end < until {
            let slices = leader
                .read_local(
                    object.offsets().end..until,
                    READ_BYTES.min(bytes - object.bytes()),
                )
                .await?;
            if slices.is_empty() {
                break;
            }
            leader.copy(&slices, &mut object).await?;
        }
        if object.bytes() == 0 {
            return Ok(false);
        }
        let (reader, end) = (leader.led()?.reader(leader.log.key()), object.offsets().end);
        let mut aborted = reader
            .aborted(&leader.shard.partitions, from, end)
            .await
            .map_err(|code| match code {
                ErrorCode::KafkaStorageError => {
                    leader.unreadable(from, &"its aborted transactions can't be read")
                }
                _ => TierFailure::outdated(),
            })?;
        if planted::on("tier-lists-only-its-markers") {
            aborted.retain(|one| one.last_offset < end);
        }
        self.manifest.pass(&object);
        self.append(object.finish(self.new_id(), aborted, leader.shard.clock.late_ms()));
        Ok(true)
    }
}
