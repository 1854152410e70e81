//! Uploads the stable records of a partition, and keeps its manifest current.

use std::fmt::Display;
use std::ops::Range;

use streambus_metadata::tables::tier_heads::HeadChange;
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::records::Batches;
use streambus_rules::tiers::{CopyLag, DiskRoom, OBJECTS_MAX, UploadFacts, UploadPlan};
use streambus_shards::{Buf, yield_if_needed};
use streambus_storage::StorageError;
use streambus_tiers::{ObjectWriter, OpenTransactions};

use super::draft::{ManifestDraft, TierLeader};
use super::failure::{FailureCause, TierFailure};
use super::log::UploadMode;
use super::permits::Permit;
use super::uptime;
use crate::hosted::HostedPartition;
use crate::reader::BatchRead;

/// The most partitions of a core that write to the store at a time.
const WRITERS_MAX: usize = 32;
/// A block is the unit of a download. This is Kafka's default `max.partition.fetch.bytes`.
const BLOCK_BYTES_MAX: usize = 1 << 20;
/// The size of one read from the local log. It is a little more than a stride of a table, so that
/// no stride is read twice.
pub(super) const READ_BYTES: usize = 9 << 17;

impl TierLeader {
    /// Whether the leader must check its head, upload records, or write a new manifest.
    pub(super) fn has_work(&self, led: &HostedPartition) -> bool {
        if led.mirror.state.is_unsettled() {
            return false;
        }
        !self.is_reconciled() || self.plan_upload(led).is_some() || self.is_manifest_outdated(led)
    }

    /// The records to upload now. `None` if no upload is due.
    fn plan_upload(&self, led: &HostedPartition) -> Option<UploadPlan> {
        let keeper = &self.keeper;
        let log = &self.log;
        let key = self.log.key();
        // With `write.caching`, the stable records may be in memory only.
        let mut stable_end = led.irrevocable_end(&keeper.image, key);
        if planted::on("tier-uploads-open-transactions") {
            stable_end = led.partition.high_watermark();
        }
        let metrics = &log.tiers.bucket.metrics;
        let room = if !keeper.space.is_nearly_full(led.lane(), metrics) {
            DiskRoom::Enough
        } else if keeper.space.refusal(led.lane(), metrics).is_none() {
            DiskRoom::Little
        } else {
            DiskRoom::Spent
        };
        // Only uploaded records can be freed, so `remote.copy.lag.*` is ignored on a tight disk.
        let may_lag = !keeper.space.is_tight(led.lane());
        let settings = led.settings();
        let lag = CopyLag(settings.remote_copy_lag_ms, settings.remote_copy_lag_bytes);
        let lag = lag.limits(settings.effective_local_retention());
        let uploadable_end = lag.filter(|_| may_lag).map(|limits| {
            let end = led.partition.high_watermark();
            let now_ms = keeper.clock.early_ms();
            let uploadable = led.lane().surplus_end(key, limits, end, now_ms);
            uploadable.unwrap_or_default()
        });
        log.leading.uploadable_end.set(uploadable_end);
        let facts = UploadFacts {
            waiting: led.waiting_offsets(log),
            stable_end: stable_end.min(led.partition.durable_end()),
            bytes: led.waiting_bytes(log),
            room,
        };
        let limits = log.tiers.limits.get();
        let mut timer = log.leading.uploads.borrow_mut();
        let plan = timer.plan(
            limits,
            &facts,
            |at| led.lane().bytes_from(key, at),
            uptime(),
        );
        // A new leader may not know the high watermark yet. A transaction may then seem stable
        // although its marker is not committed.
        plan.filter(|_| keeper.lease.knows_the_end(led))
    }

    /// Whether a new manifest is due even without new records.
    fn is_manifest_outdated(&self, led: &HostedPartition) -> bool {
        let log = &self.log;
        let leading = &self.log.leading;
        let head = self.log.head();
        let Some(manifest) = log.current_manifest() else {
            return head.generation > 0;
        };
        let has_current_topic =
            leading.has_current_topic.get() || manifest.topic == self.topic_facts();
        leading.has_current_topic.set(has_current_topic);
        let first = manifest.entries.first();
        let must_erase = leading.first_object.borrow_mut().is_due_for_erasure(
            first.filter(|it| !it.is_page()).map(|it| it.start..it.end),
            head.start,
            (uptime(), log.tiers.clean_up_after.get()),
        );
        let key = log.tiers.bucket.newest_key();
        !has_current_topic
            || must_erase
            || manifest.start < head.start
            || manifest.end < led.partition.log_start()
            // Tiering was turned on again after the release of the head.
            || (head.end < manifest.end && log.mode.get() != UploadMode::Leaving)
            || first.is_some_and(|it| it.end <= head.start && log.tiers.garbage.has_room())
            // The manifest has an old encryption key. An idle partition would need that key
            // forever.
            || (key.is_some() && leading.manifest_key.get() != (manifest.id, key))
    }

    /// Writes manifests until nothing more is due, or one fails.
    pub(super) async fn write_all_due(self) {
        let mut written = Ok(true);
        while matches!(written, Ok(true)) {
            written = self.write_manifest().await;
            self.log.leading.problem.take();
        }
        self.log.record_write_result(written.map(drop));
    }

    /// Writes and commits one manifest. Returns whether the next one is due at once.
    async fn write_manifest(&self) -> Result<bool, TierFailure> {
        self.reconcile().await?;
        let _permit = self.keeper.permits.writers.take(1, || WRITERS_MAX).await;
        let mut draft = self.begin_draft().await?;
        let has_more = draft.upload_and_commit().await;
        if has_more.is_err() {
            draft.abandon();
        }
        has_more
    }

    /// Waits until the core has memory for objects of this size.
    pub(super) async fn reserve_memory(&self, bytes: usize) -> Permit<'_> {
        let all = OBJECTS_MAX * self.log.tiers.limits.get().object_bytes;
        let memory = &self.keeper.permits.upload_bytes;
        memory.take(bytes.min(all), || all).await
    }

    /// An empty object that begins at `start`, with memory for about `bytes` of batches. `open` has
    /// the transactions that are open at `start`.
    pub(super) fn new_object(
        &self,
        start: Offset,
        open: OpenTransactions,
        bytes: usize,
    ) -> ObjectWriter {
        let block_bytes = BLOCK_BYTES_MAX.min(self.log.tiers.limits.get().object_bytes / 4);
        // Growing the buffer would copy it without yielding. Untouched memory pages cost nothing.
        ObjectWriter::new(start, open, block_bytes, bytes + 2 * READ_BYTES.min(bytes))
    }

    /// Adds batches to an object.
    pub(super) async fn copy_batches(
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

    /// Reads whole batches within `offsets` from the local log. Returns none if `offsets` ends
    /// within the first batch, or before it.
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

    /// Logs and counts a failure to read the local log.
    fn unreadable(&self, offset: Offset, why: &dyn Display) -> TierFailure {
        let name = self.keeper.image.name_of(self.log.key());
        let message = format!("cannot upload {name} from offset {offset}: {why}");
        self.log
            .tiers
            .bucket
            .report(FailureCause::Disk.because(message))
    }
}

impl ManifestDraft<'_> {
    /// Drops expired files, erases deleted records, uploads new records, and commits the result.
    /// Returns whether more records may be due.
    async fn upload_and_commit(&mut self) -> Result<bool, TierFailure> {
        let leader = self.leader;
        let leading = &self.leader.log.leading;
        let (plan, is_outdated, local_start) = {
            let led = leader.led()?;
            let is_outdated = leader.is_manifest_outdated(&led);
            (
                leader.plan_upload(&led),
                is_outdated,
                led.partition.log_start(),
            )
        };
        if self.manifest.end < local_start {
            tracing::warn!(
                partition = leader.keeper.image.name_of(leader.log.key()),
                from = self.manifest.end.0,
                to = local_start.0,
                "neither the leader nor the store has these offsets; consumers pass over them"
            );
            self.manifest.skip_to(local_start);
        }
        self.drop_expired().await?;
        if leading.first_object.borrow_mut().begin_erasure(uptime()) {
            Box::pin(self.erase_deleted_records()).await?;
            leading.first_object.borrow_mut().erased();
        }
        let from = self.manifest.end;
        let is_behind = match plan {
            Some(plan) => self.upload_all(plan).await,
            None => Ok(false),
        };
        let end = self.manifest.end;
        if from < end || (is_outdated && is_behind.is_ok()) {
            self.commit(HeadChange::Extend).await?;
            if let Some(plan) = plan {
                leading.uploads.borrow_mut().uploaded(plan, end);
            }
        }
        is_behind
    }

    /// Uploads the objects of a plan. Returns whether more records may be due. After a failure, the
    /// manifest has the objects before the failed one.
    async fn upload_all(&mut self, plan: UploadPlan) -> Result<bool, TierFailure> {
        let object_bytes = self.leader.log.tiers.limits.get().object_bytes;
        // The size of a tail is an estimate.
        let mut left = plan.bytes + usize::from(plan.has_tail) * READ_BYTES;
        left = left.min(OBJECTS_MAX * object_bytes);
        let leader = self.leader;
        let mut has_more = Ok(true);
        let _memory = leader.reserve_memory(left).await;
        while left > 0 && matches!(has_more, Ok(true)) {
            has_more = self.upload_object(plan.until, left.min(object_bytes)).await;
            left = left.saturating_sub(object_bytes);
        }
        self.finish_writes().await?;
        Ok(has_more? && self.manifest.end < plan.until)
    }

    /// Begins to upload the next object, of about `bytes`. Returns `false` if there are no records
    /// for it.
    async fn upload_object(&mut self, until: Offset, bytes: usize) -> Result<bool, TierFailure> {
        let leader = self.leader;
        let from = self.manifest.end;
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
            leader.copy_batches(&slices, &mut object).await?;
        }
        if object.bytes() == 0 {
            return Ok(false);
        }
        let reader = leader.led()?.reader(leader.log.key());
        let end = object.offsets().end;
        let mut aborted = reader
            .aborted(&leader.keeper.partitions, from, end)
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
        let id = self.new_id();
        let now_ms = leader.keeper.clock.late_ms();
        self.extend_with(object, |object| object.finish(id, aborted, now_ms).into());
        Ok(true)
    }
}
