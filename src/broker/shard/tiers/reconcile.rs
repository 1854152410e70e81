//! Compares a head with the store, because the metadata may be an older copy.
//!
//! A leader takes no records until then, unless the store is away. If the store later turns out to
//! have other records at the same offsets, both histories stay until an operator chooses one.

use std::rc::Rc;

use streambus_metadata::tables::tier_heads::HeadChange;
use streambus_metadata::tables::{MirrorTopic, TierHead};
use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::records::Batches;
use streambus_settings::tiering::CONFLICT_WINNER;
use streambus_shards::Buf;
use streambus_tiers::{FileId, ListedFile, Manifest};

use super::draft::TierLeader;
use super::failure::{FailureCause, TierFailure};
use super::log::TieredLog;
use super::reading::{TierAsk, UPKEEP};

/// The checks of a core that run at a time. They do not wait for uploads.
const CHECKS_MAX: usize = 32;

/// Whether the store is known to have no later uploads than a head names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HeadCheck {
    /// Not yet, and producers wait while the store answers.
    Awaited,
    /// Not yet, but the partition takes records.
    Deferred,
    /// It has later ones. Producers wait until the head names them.
    Adopting,
    /// It has other records than the disks, from this offset on at the earliest.
    Conflict(Offset),
    Done,
}

impl TierLeader {
    pub(super) fn is_reconciled(&self) -> bool {
        let term = self.log.tiers.bucket.upload_right.term();
        self.log.leading.reconciled_in.get() == Some((self.epoch, term))
    }

    /// Does the comparison, once in each leader epoch, and after a long wait for the store.
    pub(super) async fn reconcile(&self) -> Result<(), TierFailure> {
        let log = &self.log;
        if self.is_reconciled() {
            return Ok(());
        }
        let _permit = self.keeper.permits.checks.take(1, || CHECKS_MAX).await;
        let term = log.tiers.bucket.upload_right.term();
        log.tiers.bucket.check_place().await?;
        if let Some((found, is_needed)) = self.later_manifest().await? {
            let log_end = self.led()?.partition.log_end();
            if Box::pin(self.differs_from(&found, log_end)).await? {
                return Box::pin(self.settle_conflict(found)).await;
            }
            if is_needed {
                if log_end < found.end && log_end < self.led()?.partition.log_end() {
                    // The new records were not compared.
                    log.set_check(HeadCheck::Awaited);
                    return Err(TierFailure::outdated());
                }
                return self.adopt(found.head()).await;
            }
        }
        log.set_check(HeadCheck::Done);
        log.leading.reconciled_in.set(Some((self.epoch, term)));
        log.sweep_later();
        Ok(())
    }

    /// The manifest after the head's that reaches furthest, and whether the log needs it. One of
    /// the next generation usually is the remainder of a leader that has failed, so that needs more
    /// evidence.
    async fn later_manifest(&self) -> Result<Option<(Manifest, bool)>, TierFailure> {
        let log = &self.log;
        let bucket = &self.log.tiers.bucket;
        let head = self.log.head();
        let mut later = Vec::<FileId>::new();
        let mut has_own = head.generation == 0;
        let note = async |names: Vec<String>| {
            let files = names.iter().filter_map(|name| ListedFile::parse(name));
            later.extend(files.filter(|file| !file.is_unfinished).map(|file| file.id));
            has_own |= later.contains(&FileId::of(&head));
            let newest = later.iter().map(|id| id.generation).max();
            later.retain(|id| id.generation > head.generation && Some(id.generation) == newest);
            Ok(())
        };
        bucket.list(&log.folder.folders()[0], note).await?;
        let local_start = self.led()?.partition.log_start();
        let is_proven = !has_own || later.iter().any(|id| id.generation > head.generation + 1);
        if planted::on("tier-trusts-an-old-head")
            || !(is_proven || head.settled_end() < local_start || log.is_unchecked())
        {
            later.clear();
        }
        let mut found = Vec::new();
        for id in later {
            let manifest = bucket.manifest(&log.folder, || id).await?;
            let is_needed = is_proven || self.lacks(&manifest.head());
            if is_needed || self.may_be_lost(&manifest.head()) {
                found.push((manifest, is_needed));
            }
        }
        Ok(found.into_iter().max_by_key(|(it, _)| it.end))
    }

    /// Whether a restore may have cost this log the records of a manifest. A failback or an unclean
    /// election shortens a log on purpose.
    fn may_be_lost(&self, found: &TierHead) -> bool {
        let key = self.log.key();
        let was_mirror = self
            .keeper
            .image
            .with(|image| image.table::<MirrorTopic>().contains_key(&key.topic));
        self.log.is_unchecked()
            && !was_mirror
            && !self.keeper.image.may_be_dropped(key, found.last_epoch)
    }

    /// Whether a manifest has committed records that this log has freed or lost.
    fn lacks(&self, found: &TierHead) -> bool {
        let (key, Ok(led)) = (self.log.key(), self.led()) else {
            return false;
        };
        let start = led.partition.log_start();
        let tail = led.tail_at(key, led.partition.log_end());
        let has_freed =
            self.log.head().settled_end().max(found.start) < start && start <= found.end;
        has_freed
            || (tail.end < found.end && tail.epoch <= found.last_epoch && self.may_be_lost(found))
    }

    /// Whether the disk and a later manifest have different records. Histories never meet again,
    /// so the last batch that both have decides. Leader epochs don't: a restore uses them again.
    async fn differs_from(&self, found: &Manifest, log_end: Offset) -> Result<bool, TierFailure> {
        let log = &self.log;
        let local_start = self.led()?.partition.log_start();
        let end = log_end.min(found.end);
        if planted::on("tier-checks-by-the-clock")
            || end <= log.head().settled_end().max(local_start)
        {
            return Ok(false);
        }
        // The other history has deleted these offsets, so nothing shows that they are the same.
        if end <= found.start {
            return Ok(true);
        }
        let other = TieredLog::new(
            &log.tiers,
            log.folder.topic.clone(),
            log.folder.index,
            found.head(),
        );
        let other = Rc::new(other);
        let last = Offset(end.0 - 1)..end;
        other.remember(found.clone());
        let ask = TierAsk::at_least_a_batch(UPKEEP, 1);
        let stored = other.until_ready(None, || other.poll_batches(last.clone(), ask));
        let stored = stored.await?.batches.bufs;
        Ok(first_batch(&stored) != first_batch(&self.read_local(last, 1).await?))
    }

    async fn settle_conflict(&self, found: Manifest) -> Result<(), TierFailure> {
        let log = &self.log;
        let key = self.log.key();
        let fork = log.head().settled_end();
        if log.set_check(HeadCheck::Conflict(fork)) != HeadCheck::Conflict(fork) {
            tracing::error!(
                partition = self.keeper.image.name_of(key),
                from = fork.0,
                store_end = found.end.0,
                "the store and the disks have different records at the same offsets, as after a restore from a copy; both stay, and uploads stop; see ops/manual/tiered-storage.md"
            );
        }
        // The head's own manifest may be gone. This one has the same records before the fork.
        log.remember(found.clone());
        let winner = self.keeper.image.with(|image| {
            let topic = image.topic_by_id(key.topic)?;
            topic.configs.get(CONFLICT_WINNER).cloned()
        });
        match winner.as_deref().map(str::trim) {
            Some("store") => match self.obstacle_to(&found)? {
                Some(why) => Err(FailureCause::Conflict.because(why)),
                None => self.adopt(found.head()).await,
            },
            Some("disks") => {
                log.tiers.bucket.check_upload().await?;
                let mut draft = self.draft_after(found)?;
                let cut = draft.end_at_the_fork(fork).await;
                cut.inspect_err(|_| draft.give_up())?;
                Err(TierFailure::outdated())
            }
            _ => Err(FailureCause::Conflict.because(format!(
                "the store has other records than the disks between offsets {} and {}; set {CONFLICT_WINNER} to store or disks",
                fork.0, found.end.0
            ))),
        }
    }

    /// Why the store's history can't replace that of the disks.
    fn obstacle_to(&self, found: &Manifest) -> Result<Option<String>, TierFailure> {
        let led = self.led()?;
        let end = led.partition.log_end();
        let stable = led.partition.last_stable_offset();
        Ok(if end >= found.end {
            // Offsets never go back, so the rest would follow the other history.
            Some(format!(
                "the store can't win, because it ends at offset {} and the disks at {}; copy its records with `streambus tier recover --as`, and set {CONFLICT_WINNER} to disks",
                found.end.0, end.0
            ))
        } else {
            // A transaction must not commit the half that it writes afterwards.
            (stable < end).then(|| {
                format!(
                    "the store wins once the records from offset {} on are committed or aborted",
                    stable.0
                )
            })
        })
    }

    /// That begins a leader epoch, so it always fails.
    async fn adopt(&self, found: TierHead) -> Result<(), TierFailure> {
        let log = &self.log;
        log.set_check(HeadCheck::Adopting);
        tracing::warn!(
            partition = self.keeper.image.name_of(log.key()),
            known_end = log.head().end.0,
            end = found.end.0,
            "the store has later uploads than the metadata know, as after a restore from a copy; the log goes on after them"
        );
        let change = HeadChange::Adopt(found);
        self.keeper.heads.change(log, self.epoch, change).await;
        Err(TierFailure::outdated())
    }
}

/// The offset and the checksum of the first batch.
fn first_batch(slices: &[Buf]) -> Option<(Offset, u32)> {
    let mut batches = slices.iter().flat_map(|it| Batches::new(it)).flatten();
    batches.next().map(|it| (it.base_offset(), it.crc()))
}
