//! Builds the next manifest of a partition: uploads its files, then the manifest, and commits a
//! head that names it.

use std::cell::Ref;
use std::collections::VecDeque;
use std::rc::Rc;

use streambus_metadata::tables::TierHead;
use streambus_metadata::tables::tier_heads::HeadChange;
use streambus_planted as planted;
use streambus_proto::ids::LeaderEpoch;
use streambus_rules::tiers::SweepTimer;
use streambus_settings::layers::ConfigSource;
use streambus_settings::topics::RETENTION_MS;
use streambus_settings::{recovery, table};
use streambus_shards::{Task, rng_u64, sleep, spawn};
use streambus_tiers::{Entry, FileId, Manifest, ObjectWriter, TopicFacts};

use super::cache::FilePart;
use super::commits::ASK_AGAIN_AFTER;
use super::failure::{FailureCause, TierFailure};
use super::keeper::TierKeeper;
use super::log::TieredLog;
use crate::hosted::HostedPartition;

/// The most expired files that one manifest drops.
const EXPIRED_MAX: usize = 1_000;

/// The settings whose default, -2, stands for the topic's total retention.
const LOCAL_RETENTION: [&str; 2] = ["local.retention.bytes", "local.retention.ms"];

/// The leader of a tiered partition, in one leader epoch.
#[derive(Clone)]
pub(super) struct TierLeader {
    pub(super) keeper: Rc<TierKeeper>,
    pub(super) log: Rc<TieredLog>,
    pub(super) epoch: LeaderEpoch,
}

/// An object or a page that is ready for its upload, and its entry in the manifest.
pub(super) struct EncodedFile {
    pub(super) entry: Entry,
    bytes: Vec<u8>,
}

impl From<(Entry, Vec<u8>)> for EncodedFile {
    fn from((entry, bytes): (Entry, Vec<u8>)) -> EncodedFile {
        EncodedFile { entry, bytes }
    }
}

/// The state of a draft before an object was added. The draft returns to it if the upload fails.
struct DraftSavepoint {
    manifest: Manifest,
    /// The length of [`ManifestDraft::written`].
    written_count: usize,
}

/// An upload that is under way.
struct FileWrite {
    task: Task<Result<(), TierFailure>>,
    /// Set for an object that extends the log. The pages that follow the object share its
    /// savepoint.
    savepoint: Option<Box<DraftSavepoint>>,
}

/// A manifest that is not committed yet, with its uploads. After a failure, call
/// [`ManifestDraft::abandon`].
pub(super) struct ManifestDraft<'a> {
    pub(super) leader: &'a TierLeader,
    pub(super) manifest: Manifest,
    writes: VecDeque<FileWrite>,
    /// The new files. They are garbage if the draft is not committed.
    written: Vec<String>,
    /// The files that the draft replaces. They are garbage once it is committed.
    replaced: Vec<String>,
    /// Whether the manifest may be in the store. Any later leader may then adopt it, so its files
    /// must stay.
    is_public: bool,
}

impl TierLeader {
    /// The partition, if this core still leads it in the same leader epoch and the same era.
    pub(super) fn led(&self) -> Result<Ref<'_, HostedPartition>, TierFailure> {
        let led = self
            .keeper
            .partitions
            .led_in_epoch(self.log.key(), self.epoch.0)
            .ok();
        let led = led.filter(|led| {
            led.tier
                .as_ref()
                .is_some_and(|log| Rc::ptr_eq(log, &self.log))
        });
        led.ok_or_else(TierFailure::outdated)
    }

    /// The topic's name, partition count and settings. A manifest stores them, so that another
    /// cluster can create the topic again.
    pub(super) fn topic_facts(&self) -> TopicFacts {
        let facts = self.keeper.image.with(|image| {
            let topic = image.topic_by_id(self.log.key().topic)?;
            let mut settings = topic.configs.clone();
            for name in recovery::EFFECTIVE.into_iter().chain(LOCAL_RETENTION) {
                let (value, _) = image
                    .layers()
                    .effective(table::topic(name)?, Some(&topic.configs));
                if !LOCAL_RETENTION.contains(&name) || value != "-2" {
                    settings.insert(name.to_owned(), value);
                }
            }
            // A tenant's quota may shorten the inherited retention.
            let retention_ms = image.topic_settings(topic).retention_ms;
            settings.insert(RETENTION_MS.to_owned(), retention_ms.to_string());
            let limit = table::topic(recovery::EFFECTIVE_IF_CHOSEN)?;
            let (value, source) = image.layers().effective(limit, Some(&topic.configs));
            if source != ConfigSource::Default {
                settings.insert(recovery::EFFECTIVE_IF_CHOSEN.to_owned(), value);
            }
            Some(TopicFacts {
                name: topic.name.to_string(),
                partitions: topic.partition_count(),
                settings,
            })
        });
        facts.unwrap_or_default()
    }

    /// Begins the next manifest as a copy of the current one.
    pub(super) async fn begin_draft(&self) -> Result<ManifestDraft<'_>, TierFailure> {
        let log = &self.log;
        log.tiers.bucket.check_ownership().await?;
        log.tiers.bucket.check_upload().await?;
        self.reconcile().await?;
        let head = log.head();
        if head.generation > 0 && log.current_manifest().is_none() {
            match log.verify().await {
                // Nobody needs a manifest whose records have expired or were deleted.
                Err(failure) if failure.concerns_the_file() && head.is_empty() => log.sweep_later(),
                verified => drop(verified?),
            }
        }
        let id = FileId::of(&head);
        let bucket = &log.tiers.bucket;
        if bucket.newest_key().is_some() && log.leading.manifest_key.get().0 != id {
            let key = bucket.key_of(&log.folder.manifest(id)).await;
            log.leading.manifest_key.set((id, key));
        }
        if log.head().generation != head.generation {
            return Err(TierFailure::outdated());
        }
        let mut manifest = log
            .current_manifest()
            .as_deref()
            .cloned()
            .unwrap_or_default();
        let mut replaced = Vec::new();
        if head.generation > 0 {
            replaced.push(log.folder.manifest(id));
        }
        manifest.start_at(self.led()?.log_start());
        Ok(self.new_draft(head.generation + 1, manifest, replaced))
    }

    /// Begins the successor of a manifest that is in the store, but that the head does not name.
    pub(super) fn begin_draft_after(
        &self,
        mut manifest: Manifest,
    ) -> Result<ManifestDraft<'_>, TierFailure> {
        let replaced = vec![self.log.folder.manifest(manifest.id)];
        manifest.start = manifest.start.max(self.led()?.log_start());
        Ok(self.new_draft(manifest.id.generation + 1, manifest, replaced))
    }

    fn new_draft(
        &self,
        generation: u64,
        mut manifest: Manifest,
        replaced: Vec<String>,
    ) -> ManifestDraft<'_> {
        let random = rng_u64();
        manifest.id = FileId { generation, random };
        ManifestDraft {
            leader: self,
            manifest,
            writes: VecDeque::new(),
            written: Vec::new(),
            replaced,
            is_public: false,
        }
    }
}

impl ManifestDraft<'_> {
    /// A new file id, in the generation of this draft.
    pub(super) fn new_id(&self) -> FileId {
        FileId {
            random: rng_u64(),
            ..self.manifest.id
        }
    }

    /// Begins to upload a file.
    pub(super) fn start_upload(&mut self, file: EncodedFile) {
        let EncodedFile { entry, bytes } = file;
        let bucket = Rc::clone(&self.leader.log.tiers.bucket);
        let name = self.leader.log.folder.file(&entry);
        self.written.push(name.clone());
        let task = spawn(async move { bucket.put(&name, bytes).await });
        self.writes.push_back(FileWrite {
            task,
            savepoint: None,
        });
    }

    /// Begins to upload an object at the manifest's end. If that upload fails, the draft keeps the
    /// objects before it.
    pub(super) fn extend_with(
        &mut self,
        object: ObjectWriter,
        finish: impl FnOnce(ObjectWriter) -> EncodedFile,
    ) {
        let first = self.writes.len();
        let savepoint = DraftSavepoint {
            manifest: self.manifest.clone(),
            written_count: self.written.len(),
        };
        self.manifest.pass(&object);
        self.append(finish(object));
        self.writes[first].savepoint = Some(Box::new(savepoint));
    }

    /// Adds an object as the manifest's last entry. Begins to upload the object, and any pages that
    /// it fills.
    pub(super) fn append(&mut self, object: EncodedFile) {
        let id = self.manifest.id;
        let pages = self.manifest.push(object.entry, || FileId {
            random: rng_u64(),
            ..id
        });
        self.start_upload(object);
        for page in pages {
            self.start_upload(page.into());
        }
    }

    /// Waits for all uploads, in order. If one fails, the draft returns to its last savepoint:
    ///
    /// 1. Objects A, B and C are under way. A succeeds, and B fails.
    /// 2. The manifest now ends after A, and can still be committed.
    /// 3. B and C become garbage, even if C has arrived.
    pub(super) async fn finish_writes(&mut self) -> Result<(), TierFailure> {
        let mut savepoint = None;
        while let Some(write) = self.writes.pop_front() {
            savepoint = write.savepoint.or(savepoint);
            if let Err(failure) = write.task.await {
                if let Some(savepoint) = savepoint {
                    self.manifest = savepoint.manifest;
                    self.writes.clear();
                    let abandoned = self.written.split_off(savepoint.written_count);
                    self.leader.log.tiers.garbage.add(abandoned);
                    self.leader.log.sweep_later();
                }
                return Err(failure);
            }
        }
        Ok(())
    }

    /// Replaces the entry at index `at` with `others`. Its file is deleted after the commit.
    pub(super) fn replace(&mut self, at: usize, others: &[Entry]) {
        let old = self
            .manifest
            .entries
            .splice(at..=at, others.iter().copied());
        self.replaced
            .extend(old.map(|old| self.leader.log.folder.file(&old)));
    }

    /// Replaces a page with its entries.
    pub(super) async fn expand_page(&mut self, at: usize) -> Result<(), TierFailure> {
        let log = &self.leader.log;
        let page = self.manifest.entries[at];
        let entries = log.until_ready(None, || log.poll_page(&page)).await?;
        log.tiers.cache.release(FilePart::Contents.key(&page));
        self.replace(at, &entries);
        Ok(())
    }

    /// Removes the entries before the log start, up to [`EXPIRED_MAX`] of them.
    pub(super) async fn drop_expired(&mut self) -> Result<(), TierFailure> {
        while let Some(first) = self
            .manifest
            .entries
            .first()
            .copied()
            .filter(|_| self.replaced.len() < EXPIRED_MAX)
        {
            if first.is_page() {
                match self.expand_page(0).await {
                    Ok(()) => continue,
                    // Uploads go on although the page is lost. A sweep finds the files that it
                    // listed.
                    Err(failure) if failure.concerns_the_file() => self.leader.log.sweep_later(),
                    Err(failure) => return Err(failure),
                }
            }
            if first.end > self.manifest.start {
                break;
            }
            self.replace(0, &[]);
        }
        Ok(())
    }

    /// Waits for the uploads, writes the manifest, and asks the controller until the head names it.
    /// `change` says how the new head relates to the old one.
    pub(super) async fn commit(
        &mut self,
        change: fn(TierHead) -> HeadChange,
    ) -> Result<(), TierFailure> {
        let TierLeader { keeper, log, epoch } = self.leader;
        self.finish_writes().await?;
        {
            let led = self.leader.led()?;
            let producers = led.partition.producers();
            self.manifest.producers = producers.encode_before(self.manifest.end);
            self.manifest.open.retain(|id| producers.has_written(id));
            self.manifest.topic = self.leader.topic_facts();
        }
        let id = self.manifest.id;
        let bytes = self.manifest.encode();
        assert!(
            (bytes.len() as u64) < Manifest::BYTES_MAX,
            "each list of a manifest is bounded"
        );
        let key = log.tiers.bucket.newest_key();
        self.is_public = true;
        self.written.push(log.folder.manifest(id));
        if planted::on("tier-deletes-before-the-commit") {
            log.tiers.bucket.remove(self.replaced.clone()).await?;
        }
        log.tiers
            .bucket
            .put(&log.folder.manifest(id), bytes)
            .await?;
        // Keep asking while the controller is away. A new draft would only leave more files.
        while log.head().generation < id.generation {
            self.leader.led()?;
            let change = change(self.manifest.head());
            keeper.heads.change(log, *epoch, change).await;
            if log.head().generation < id.generation {
                let waits = FailureCause::TimedOut.because("an upload waits for the controller");
                log.leading.problem.replace(Some(waits));
                sleep(ASK_AGAIN_AFTER).await;
            }
        }
        if FileId::of(&log.head()) != id {
            return Err(TierFailure::outdated());
        }
        self.written.clear();
        log.remember_manifest(std::mem::take(&mut self.manifest));
        log.leading.manifest_key.set((id, key));
        let is_queued = log.tiers.garbage.add(std::mem::take(&mut self.replaced));
        if !is_queued || log.leading.sweep.get() == SweepTimer::Undecided {
            log.sweep_later();
        }
        Ok(())
    }

    /// Abandons the draft. Its files are deleted, unless a later leader may still adopt its
    /// manifest. In that case, a sweep decides.
    pub(super) fn abandon(mut self) {
        if self.written.is_empty() {
            return;
        }
        let TierLeader { keeper, log, .. } = self.leader;
        log.sweep_later();
        let is_retired = keeper.image.with(|image| image.tier_era(log.key().topic))
            != Some(log.folder.topic.era);
        if is_retired || !self.is_public {
            log.tiers.garbage.add(std::mem::take(&mut self.written));
        }
    }
}
