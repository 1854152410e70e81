//! Replaces an object with a shorter copy: to erase deleted records at the start of a log, or to
//! truncate the end of a log for a failback or after a conflict.

use std::ops::Range;
use std::rc::Rc;

use streambus_metadata::tables::tier_heads::HeadChange;
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::Batches;
use streambus_shards::{spawn, yield_if_needed};
use streambus_storage as storage;
use streambus_tiers::{Entry, ObjectIndex, ObjectWriter, OpenTransactions};

use super::cache::Requester;
use super::draft::{EncodedFile, ManifestDraft, TierLeader};
use super::failure::TierFailure;
use super::keeper::TierKeeper;
use super::reading::{ANY_TIME, TierAsk, UPKEEP};
use super::upload::READ_BYTES;
use crate::asks::AppendRefusal;

impl TierKeeper {
    /// Removes the uploaded records from `offset` on, before a leader truncates its log. Returns
    /// the offset at which the leader must truncate.
    ///
    /// That offset is earlier than `offset` if an uploaded transaction would lose its marker. The
    /// mirror's source may have aborted what was committed here, or the reverse.
    pub(crate) async fn cut(
        self: &Rc<Self>,
        key: PartitionKey,
        epoch: LeaderEpoch,
        offset: Offset,
    ) -> Result<Offset, AppendRefusal> {
        let log = self.partitions.led(key).and_then(|led| led.tier.clone());
        let Some(log) = log.filter(|log| log.head().settled_end() > Offset(0)) else {
            return Ok(offset);
        };
        let keeper = Rc::clone(self);
        let leader = TierLeader { keeper, log, epoch };
        // The task goes on if the client gives up. Otherwise a slow store would never let it end.
        let cutting = spawn(async move {
            let mut draft = leader.begin_draft().await?;
            let cut = draft.cut(offset).await;
            if cut.is_err() {
                draft.abandon();
            }
            cut
        });
        cutting.lasting().await.map_err(|failure| {
            let name = self.image.name_of(key);
            let message = format!("{name} waits for its tiered storage: {failure}");
            AppendRefusal::new(ErrorCode::RequestTimedOut, message)
        })
    }
}

impl TierLeader {
    async fn index_of(&self, object: &Entry) -> Result<Rc<ObjectIndex>, TierFailure> {
        let index = || self.log.poll_index(object, Requester::waiting(UPKEEP));
        Ok(self.log.until_ready(None, index).await?.index)
    }

    /// Reads the first batches within `offsets` from the store.
    async fn read_uploaded(&self, offsets: Range<Offset>) -> Result<storage::Batches, TierFailure> {
        let ask = TierAsk::at_least_a_batch(UPKEEP, READ_BYTES);
        let read = || self.log.poll_batches(offsets.clone(), ask);
        let read = self.log.until_ready(None, read).await?;
        Ok(read.batches)
    }

    /// Builds a new object from the `kept` offsets of an old one.
    async fn copy_part_of(
        &self,
        old: &Entry,
        index: &ObjectIndex,
        kept: Range<Offset>,
    ) -> Result<ObjectWriter, TierFailure> {
        // Replay the batches before `kept`, to find the transactions that are open at its start.
        let mut open = index.open.clone();
        let mut next = old.start;
        while next < kept.start {
            let read = self.read_uploaded(next..kept.start).await?;
            for batch in read.bufs.iter().flat_map(|it| Batches::new(it)).flatten() {
                open.pass(&batch);
            }
            next = read.next_offset;
            yield_if_needed().await;
        }
        let mut object = self.new_object(kept.start, open, usize::try_from(old.bytes).unwrap_or(0));
        next = kept.start;
        while next < kept.end {
            let read = self.read_uploaded(next..kept.end).await?;
            self.copy_batches(&read.bufs, &mut object).await?;
            next = read.next_offset;
        }
        Ok(object)
    }
}

impl ManifestDraft<'_> {
    /// Writes the first object again, without its records before the log start.
    pub(super) async fn erase_deleted_records(&mut self) -> Result<(), TierFailure> {
        let leader = self.leader;
        let tiers = &self.leader.log.tiers;
        let start = self.manifest.start;
        let first = self
            .manifest
            .entries
            .first()
            .filter(|it| !it.is_page() && it.start < start && start < it.end);
        let Some(&old) = first else { return Ok(()) };
        let _memory = leader.reserve_memory(tiers.limits.get().object_bytes).await;
        let index = leader.index_of(&old).await?;
        let object = leader.copy_part_of(&old, &index, start..old.end).await?;
        if object.offsets().end != old.end {
            return Err(TierFailure::outdated());
        }
        let new = EncodedFile::from(object.finish(
            self.new_id(),
            index.aborted_within(start..old.end).collect(),
            old.newest_ms,
        ));
        self.replace(0, &[new.entry]);
        self.start_upload(new);
        self.finish_writes().await
    }

    /// Does the work of [`TierKeeper::cut`].
    async fn cut(&mut self, offset: Offset) -> Result<Offset, TierFailure> {
        let leader = self.leader;
        let head = self.leader.log.head();
        // An earlier attempt may have truncated the store already. A transaction that is open at
        // the store's end then has its marker before the fork.
        let is_done =
            head.first_generation == head.generation && head.end == offset && head.start <= offset;
        let mut end = if is_done {
            offset
        } else {
            self.last_stable_offset_at(offset).await?
        };
        if planted::on("tier-cuts-within-a-transaction") {
            end = offset;
        }
        if end >= head.settled_end() {
            return Ok(offset);
        }
        self.truncate(end).await?;
        self.manifest.start = head.start.min(end);
        self.commit(HeadChange::Cut).await?;
        Ok(leader.log.head().end)
    }

    /// Discards the store's records from `fork` on, so that the records on the disks follow there.
    pub(super) async fn end_at_the_fork(&mut self, fork: Offset) -> Result<(), TierFailure> {
        self.truncate(fork).await?;
        self.commit(HeadChange::Adopt).await
    }

    /// Removes the records from `end` on from the draft. An object that spans `end` is rewritten.
    async fn truncate(&mut self, end: Offset) -> Result<(), TierFailure> {
        let leader = self.leader;
        let mut open = OpenTransactions::default();
        while let Some(last) = self
            .manifest
            .entries
            .last()
            .copied()
            .filter(|last| last.end > end)
        {
            let at = self.manifest.entries.len() - 1;
            let is_kept = last.start <= end && self.manifest.start < end;
            if is_kept && last.is_page() {
                self.expand_page(at).await?;
                continue;
            }
            self.replace(at, &[]);
            if is_kept {
                let index = leader.index_of(&last).await?;
                let object = leader.copy_part_of(&last, &index, last.start..end).await?;
                self.manifest
                    .end_at(last.start, OpenTransactions::default());
                self.manifest.pass(&object);
                open = self.manifest.open.clone();
                if object.bytes() > 0 {
                    let aborted = index.aborted_within(object.offsets()).collect();
                    self.append(object.finish(self.new_id(), aborted, last.newest_ms).into());
                }
                break;
            }
        }
        self.manifest.end_at(
            end.max(self.manifest.entries.last().map_or(end, |last| last.end)),
            open,
        );
        // The sweep finds the objects of the pages that were dropped whole.
        leader.log.sweep_later();
        Ok(())
    }

    /// What the last stable offset would be if the log ended at `offset`. Only transactions that
    /// begin in the store count.
    async fn last_stable_offset_at(&self, offset: Offset) -> Result<Offset, TierFailure> {
        let leader = self.leader;
        let log = &self.leader.log;
        let manifest = &self.manifest;
        if offset <= manifest.start {
            return Ok(offset);
        }
        let mut next = manifest.end;
        let mut open = manifest.open.clone();
        let after = offset..manifest.end;
        let find = || log.poll_object(&manifest.entries, &after, ANY_TIME);
        if let Some(object) = log.until_ready(None, find).await? {
            next = object.start;
            open = leader.index_of(&object).await?.open.clone();
        }
        let mut end = offset.min(leader.led()?.partition.log_end());
        while next < end && open.first_offset().unwrap_or(next) < manifest.end {
            let slices = if next < manifest.end {
                leader.read_uploaded(next..end).await?.bufs
            } else {
                leader.read_local(next..end, READ_BYTES).await?
            };
            next = end;
            for batch in slices.iter().flat_map(|it| Batches::new(it)).flatten() {
                next = batch.next_offset();
                if next <= end {
                    open.pass(&batch);
                } else {
                    end = batch.base_offset();
                }
            }
            yield_if_needed().await;
        }
        Ok(open
            .first_offset()
            .unwrap_or(end)
            .min(end)
            .max(manifest.start))
    }
}
