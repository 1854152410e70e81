//! Replaces an object with a part of it: to erase deleted records, and to cut for a failback.

use std::ops::Range;
use std::rc::Rc;

use streambus_metadata::tables::tier_heads::HeadChange;
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_proto::records::Batches;
use streambus_rules::tiers::DownloadNeed;
use streambus_shards::{Buf, spawn, yield_if_needed};
use streambus_tiers::{Entry, ObjectIndex, ObjectWriter, OpenTransactions};

use super::draft::{ManifestDraft, TierLeader};
use super::failure::TierFailure;
use super::keeper::TierKeeper;
use super::reading::{ANY_TIME, TierAsk, UPKEEP};
use super::upload::READ_BYTES;
use crate::asks::AppendRefusal;

impl TierKeeper {
    /// Removes the uploaded records from `offset` on, before a leader cuts its log. Returns where
    /// it must cut. That is earlier if an uploaded transaction loses its marker: the source may
    /// have ended it the other way.
    pub(crate) async fn cut(
        self: &Rc<Self>,
        (key, epoch): (PartitionKey, LeaderEpoch),
        offset: Offset,
    ) -> Result<Offset, AppendRefusal> {
        let log = self.partitions.led(key).and_then(|led| led.tier.clone());
        let Some(log) = log.filter(|log| log.head().settled_end() > Offset(0)) else {
            return Ok(offset);
        };
        let keeper = Rc::clone(self);
        let leader = TierLeader { keeper, log, epoch };
        // It goes on if the client gives up, or a slow store would never let it end.
        let cutting = spawn(async move {
            let mut draft = leader.draft().await?;
            let cut = draft.cut(offset).await;
            cut.inspect_err(|_| draft.give_up())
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
        let index = || self.log.poll_index(object, (UPKEEP, DownloadNeed::Block));
        Ok(self.log.until_ready(None, index).await?.0)
    }

    async fn read_uploaded(
        &self,
        offsets: Range<Offset>,
    ) -> Result<(Vec<Buf>, Offset), TierFailure> {
        let ask = TierAsk::at_least_a_batch(UPKEEP, READ_BYTES);
        let read = || self.log.poll_batches(offsets.clone(), ask);
        let read = self.log.until_ready(None, read).await?;
        Ok((read.batches.bufs, read.batches.next_offset))
    }

    /// A new object with these offsets of an old one.
    async fn part_of(
        &self,
        old: &Entry,
        index: &ObjectIndex,
        kept: Range<Offset>,
    ) -> Result<ObjectWriter, TierFailure> {
        let mut open = index.open.clone();
        let mut next = old.start;
        while next < kept.start {
            let (slices, end) = self.read_uploaded(next..kept.start).await?;
            slices
                .iter()
                .flat_map(|it| Batches::new(it))
                .flatten()
                .for_each(|batch| open.pass(&batch));
            next = end;
            yield_if_needed().await;
        }
        let mut object = self.new_object(kept.start, open, usize::try_from(old.bytes).unwrap_or(0));
        next = kept.start;
        while next < kept.end {
            let (slices, end) = self.read_uploaded(next..kept.end).await?;
            self.copy(&slices, &mut object).await?;
            next = end;
        }
        Ok(object)
    }
}

impl ManifestDraft<'_> {
    /// Writes the first object again, from the log start on.
    pub(super) async fn erase(&mut self) -> Result<(), TierFailure> {
        let leader = self.leader;
        let tiers = &self.leader.log.tiers;
        let start = self.manifest.start;
        let first = self
            .manifest
            .entries
            .first()
            .filter(|it| !it.is_page() && it.start < start && start < it.end);
        let Some(&old) = first else { return Ok(()) };
        let _memory = leader.reserve(tiers.limits.get().object_bytes).await;
        let index = leader.index_of(&old).await?;
        let object = leader.part_of(&old, &index, start..old.end).await?;
        if object.offsets().end != old.end {
            return Err(TierFailure::outdated());
        }
        let new = object.finish(
            self.new_id(),
            index.aborted_within(start..old.end).collect(),
            old.newest_ms,
        );
        self.replace(0, &[new.0]);
        self.write(new);
        self.finish_writes().await
    }

    async fn cut(&mut self, offset: Offset) -> Result<Offset, TierFailure> {
        let leader = self.leader;
        let head = self.leader.log.head();
        // An earlier attempt has cut the store. What is open there has ended before the fork.
        let is_done =
            head.first_generation == head.generation && head.end == offset && head.start <= offset;
        let mut end = if is_done {
            offset
        } else {
            self.stable_end(offset).await?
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

    /// Gives up the history that the store has after `fork`, so that the disks' one follows.
    pub(super) async fn end_at_the_fork(&mut self, fork: Offset) -> Result<(), TierFailure> {
        self.truncate(fork).await?;
        self.commit(HeadChange::Adopt).await
    }

    /// Removes the records from `end` on.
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
                self.open_page(at).await?;
                continue;
            }
            self.replace(at, &[]);
            if is_kept {
                let index = leader.index_of(&last).await?;
                let object = leader.part_of(&last, &index, last.start..end).await?;
                self.manifest
                    .end_at(last.start, OpenTransactions::default());
                self.manifest.pass(&object);
                open = self.manifest.open.clone();
                if object.bytes() > 0 {
                    let aborted = index.aborted_within(object.offsets()).collect();
                    self.append(object.finish(self.new_id(), aborted, last.newest_ms));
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

    /// The last stable offset of a log that ends at `offset`, as far as that is in the store.
    async fn stable_end(&self, offset: Offset) -> Result<Offset, TierFailure> {
        let leader = self.leader;
        let log = &self.leader.log;
        let manifest = &self.manifest;
        if offset <= manifest.start {
            return Ok(offset);
        }
        let mut next = manifest.end;
        let mut open = manifest.open.clone();
        let after = offset..manifest.end;
        let find = || log.poll_object(&manifest.entries, (&after, ANY_TIME));
        if let Some(object) = log.until_ready(None, find).await? {
            (next, open) = (object.start, leader.index_of(&object).await?.open.clone());
        }
        let mut end = offset.min(leader.led()?.partition.log_end());
        while next < end && open.first_offset().unwrap_or(next) < manifest.end {
            let slices = if next < manifest.end {
                leader.read_uploaded(next..end).await?.0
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
