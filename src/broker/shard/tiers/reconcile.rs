//! Compares a head with the store, because the metadata may have been restored from an older copy.
//!
//! 1. The disks are copied while the head ends at offset 100.
//! 2. The cluster goes on, and uploads up to offset 200.
//! 3. The cluster is restored from the copy. Its head ends at 100 again.
//! 4. The leader finds the later manifest, and **adopts** it. The next record gets offset 200.
//!
//! A leader accepts no records before step 4, unless the store does not answer. In that case, new
//! records get offsets that the store already has for other records. This is a **conflict**: both
//! histories stay until an operator chooses one.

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

/// The most checks that a core runs at a time. Checks do not queue behind uploads.
const CHECKS_MAX: usize = 32;

/// How far the comparison of a head with the store has come.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HeadCheck {
    /// Not compared yet. Producers wait, for as long as the store answers requests.
    Awaited,
    /// Not compared yet, but the partition accepts records.
    Deferred,
    /// The store has later uploads. Producers wait until the head names them.
    Adopting,
    /// The store has other records than the disks, from this offset on at the earliest.
    Conflict(Offset),
    /// The store has no later uploads that the log needs.
    Done,
}

/// A manifest in the store with a higher generation than the head's.
struct LaterManifest {
    manifest: Manifest,
    /// Whether the log must adopt it. Otherwise it is only checked for a conflict.
    is_needed: bool,
}

impl TierLeader {
    pub(super) fn is_reconciled(&self) -> bool {
        let term = self.log.tiers.bucket.upload_right.term();
        self.log.leading.reconciled_in.get() == Some((self.epoch, term))
    }

    /// Compares the head with the store: once in each leader epoch, and again after a long refusal
    /// of the right to upload.
    pub(super) async fn reconcile(&self) -> Result<(), TierFailure> {
        let log = &self.log;
        if self.is_reconciled() {
            return Ok(());
        }
        let _permit = self.keeper.permits.checks.take(1, || CHECKS_MAX).await;
        let term = log.tiers.bucket.upload_right.term();
        log.tiers.bucket.check_ownership().await?;
        if let Some(later) = self.find_later_manifest().await? {
            let found = later.manifest;
            let log_end = self.led()?.partition.log_end();
            if Box::pin(self.differs_from(&found, log_end)).await? {
                return Box::pin(self.resolve_conflict(found)).await;
            }
            if later.is_needed {
                if log_end < found.end && log_end < self.led()?.partition.log_end() {
                    // Records were appended during the comparison, so it must be repeated.
                    log.set_head_check(HeadCheck::Awaited);
                    return Err(TierFailure::outdated());
                }
                return self.adopt(found.head()).await;
            }
        }
        log.set_head_check(HeadCheck::Done);
        log.leading.reconciled_in.set(Some((self.epoch, term)));
        log.sweep_later();
        Ok(())
    }

    /// The stored manifest with the highest end offset, among those of the newest generation after
    /// the head's.
    ///
    /// A manifest of the very next generation is usually left by a leader that failed before its
    /// commit. It is no proof of a restore, so it counts only if this log lacks its records, or may
    /// have lost them.
    async fn find_later_manifest(&self) -> Result<Option<LaterManifest>, TierFailure> {
        let log = &self.log;
        let bucket = &self.log.tiers.bucket;
        let head = self.log.head();
        let mut later = Vec::<FileId>::new();
        let mut has_head_manifest = head.generation == 0;
        let collect_newest = async |names: Vec<String>| {
            let files = names.iter().filter_map(|name| ListedFile::parse(name));
            later.extend(files.filter(|file| !file.is_unfinished).map(|file| file.id));
            has_head_manifest |= later.contains(&FileId::of(&head));
            let newest = later.iter().map(|id| id.generation).max();
            later.retain(|id| id.generation > head.generation && Some(id.generation) == newest);
            Ok(())
        };
        bucket
            .list(&log.folder.folders()[0], collect_newest)
            .await?;
        let local_start = self.led()?.partition.log_start();
        // Either shows that a later manifest was committed: only a commit deletes the head's
        // manifest, and only a commit allows the generation after the next.
        let is_restore_proven =
            !has_head_manifest || later.iter().any(|id| id.generation > head.generation + 1);
        if planted::on("tier-trusts-an-old-head")
            || !(is_restore_proven || head.settled_end() < local_start || log.is_unchecked())
        {
            later.clear();
        }
        let mut found = Vec::new();
        for id in later {
            let manifest = bucket.manifest(&log.folder, || id).await?;
            let is_needed = is_restore_proven || self.lacks_records_of(&manifest.head());
            if is_needed || self.may_be_lost(&manifest.head()) {
                found.push(LaterManifest {
                    manifest,
                    is_needed,
                });
            }
        }
        Ok(found.into_iter().max_by_key(|later| later.manifest.end))
    }

    /// Whether this log may have lost the records of a manifest through a restore. A failback or an
    /// unclean election also shortens a log, but on purpose.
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
    fn lacks_records_of(&self, found: &TierHead) -> bool {
        let key = self.log.key();
        let Ok(led) = self.led() else {
            return false;
        };
        let start = led.partition.log_start();
        let tail = led.tail_at(key, led.partition.log_end());
        let has_freed =
            self.log.head().settled_end().max(found.start) < start && start <= found.end;
        has_freed
            || (tail.end < found.end && tail.epoch <= found.last_epoch && self.may_be_lost(found))
    }

    /// Whether the local log and a later manifest have different records at the same offsets.
    ///
    /// Two histories that have diverged never agree again, so comparing the last batch that both
    /// have is enough. Leader epochs can't decide this, because a restored cluster uses them again.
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
        other.remember_manifest(found.clone());
        let ask = TierAsk::at_least_a_batch(UPKEEP, 1);
        let stored = other.until_ready(None, || other.poll_batches(last.clone(), ask));
        let stored = stored.await?.batches.bufs;
        Ok(first_batch(&stored) != first_batch(&self.read_local(last, 1).await?))
    }

    /// Records a conflict, and resolves it if the topic's setting names a winner. Always fails:
    /// with the conflict, or as outdated because the head changes.
    async fn resolve_conflict(&self, found: Manifest) -> Result<(), TierFailure> {
        let log = &self.log;
        let key = self.log.key();
        let fork = log.head().settled_end();
        if log.set_head_check(HeadCheck::Conflict(fork)) != HeadCheck::Conflict(fork) {
            tracing::error!(
                partition = self.keeper.image.name_of(key),
                from = fork.0,
                store_end = found.end.0,
                "the store and the disks have different records at the same offsets, as after a restore from a copy; both stay, and uploads stop; see ops/manual/tiered-storage.md"
            );
        }
        // The head's own manifest may be gone. This one has the same records before the fork.
        log.remember_manifest(found.clone());
        let winner = self.keeper.image.with(|image| {
            let topic = image.topic_by_id(key.topic)?;
            topic.configs.get(CONFLICT_WINNER).cloned()
        });
        match winner.as_deref().map(str::trim) {
            Some("store") => match self.why_store_cannot_win(&found)? {
                Some(why) => Err(FailureCause::Conflict.because(why)),
                None => self.adopt(found.head()).await,
            },
            Some("disks") => {
                log.tiers.bucket.check_upload().await?;
                let mut draft = self.begin_draft_after(found)?;
                if let Err(failure) = draft.end_at_the_fork(fork).await {
                    draft.abandon();
                    return Err(failure);
                }
                Err(TierFailure::outdated())
            }
            _ => Err(FailureCause::Conflict.because(format!(
                "the store has other records than the disks between offsets {} and {}; set {CONFLICT_WINNER} to store or disks",
                fork.0, found.end.0
            ))),
        }
    }

    /// Why the store's history can't replace the history on the disks. `None` if it can.
    fn why_store_cannot_win(&self, found: &Manifest) -> Result<Option<String>, TierFailure> {
        let led = self.led()?;
        let end = led.partition.log_end();
        let stable = led.partition.last_stable_offset();
        Ok(if end >= found.end {
            // Offsets never go back, so the local records after the store's end would continue the
            // wrong history.
            Some(format!(
                "the store can't win, because it ends at offset {} and the disks at {}; copy its records with `streambus tier recover --as`, and set {CONFLICT_WINNER} to disks",
                found.end.0, end.0
            ))
        } else {
            // An open transaction would lose its earlier records, and could still commit its later
            // ones.
            (stable < end).then(|| {
                format!(
                    "the store wins once the records from offset {} on are committed or aborted",
                    stable.0
                )
            })
        })
    }

    /// Asks the controller to make `found` the head. That begins a new leader epoch, so this always
    /// fails as outdated.
    async fn adopt(&self, found: TierHead) -> Result<(), TierFailure> {
        let log = &self.log;
        log.set_head_check(HeadCheck::Adopting);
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
