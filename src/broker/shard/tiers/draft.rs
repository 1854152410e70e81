//! The next manifest of a partition, from its first file to its commit.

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

const LOCAL_RETENTION: [&str; 2] = ["local.retention.bytes", "local.retention.ms"];

/// The leader of a tiered partition, in one leader epoch.
#[derive(Clone)]
pub(super) struct TierLeader {
    pub(super) keeper: Rc<TierKeeper>,
    pub(super) log: Rc<TieredLog>,
    pub(super) epoch: LeaderEpoch,
}

/// The upload of a file.
struct FileWrite {
    task: Task<Result<(), TierFailure>>,
    /// For an object that extends the log: the manifest without it, and its place in `written`.
    before: Option<Box<(Manifest, usize)>>,
}

/// See the module. After a failure, call [`ManifestDraft::give_up`].
pub(super) struct ManifestDraft<'a> {
    pub(super) leader: &'a TierLeader,
    pub(super) manifest: Manifest,
    writes: VecDeque<FileWrite>,
    /// The files that are needless without the commit, and those that are needless after it.
    written: Vec<String>,
    replaced: Vec<String>,
    /// Whether the manifest may be in the store. Any leader may commit it then.
    is_public: bool,
}

impl TierLeader {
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
    pub(super) async fn draft(&self) -> Result<ManifestDraft<'_>, TierFailure> {
        let log = &self.log;
        log.tiers.bucket.check_place().await?;
        log.tiers.bucket.check_upload().await?;
        self.reconcile().await?;
        let head = log.head();
        if head.generation > 0 && log.current().is_none() {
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
        let mut manifest = log.current().as_deref().cloned().unwrap_or_default();
        let replaced =
            Vec::from_iter((head.generation > 0).then(|| log.folder.manifest(FileId::of(&head))));
        manifest.start_at(self.led()?.log_start());
        Ok(self.draft_of(head.generation + 1, manifest, replaced))
    }

    /// Begins the manifest after one that the head does not name.
    pub(super) fn draft_after(
        &self,
        mut manifest: Manifest,
    ) -> Result<ManifestDraft<'_>, TierFailure> {
        let replaced = vec![self.log.folder.manifest(manifest.id)];
        manifest.start = manifest.start.max(self.led()?.log_start());
        Ok(self.draft_of(manifest.id.generation + 1, manifest, replaced))
    }

    fn draft_of(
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
    pub(super) fn new_id(&self) -> FileId {
        FileId {
            random: rng_u64(),
            ..self.manifest.id
        }
    }

    /// Begins to upload a file.
    pub(super) fn write(&mut self, (file, bytes): (Entry, Vec<u8>)) {
        let bucket = Rc::clone(&self.leader.log.tiers.bucket);
        let name = self.leader.log.folder.file(&file);
        self.written.push(name.clone());
        let task = spawn(async move { bucket.put(&name, bytes).await });
        self.writes.push_back(FileWrite { task, before: None });
    }

    /// Begins to upload an object after the manifest's end. If that fails, the earlier ones count.
    pub(super) fn extend_with(
        &mut self,
        object: ObjectWriter,
        finish: impl FnOnce(ObjectWriter) -> (Entry, Vec<u8>),
    ) {
        let first = self.writes.len();
        let before = (self.manifest.clone(), self.written.len());
        self.manifest.pass(&object);
        self.append(finish(object));
        self.writes[first].before = Some(Box::new(before));
    }

    /// Begins to upload the last object, and the pages that it fills.
    pub(super) fn append(&mut self, object: (Entry, Vec<u8>)) {
        let id = self.manifest.id;
        let pages = self.manifest.push(object.0, || FileId {
            random: rng_u64(),
            ..id
        });
        [object]
            .into_iter()
            .chain(pages)
            .for_each(|file| self.write(file));
    }

    pub(super) async fn finish_writes(&mut self) -> Result<(), TierFailure> {
        let mut before = None;
        while let Some(write) = self.writes.pop_front() {
            before = write.before.or(before);
            if let Err(failure) = write.task.await {
                // The draft goes back to the last object that is whole.
                if let Some((manifest, count)) = before.map(|it| *it) {
                    self.manifest = manifest;
                    self.writes.clear();
                    self.leader
                        .log
                        .tiers
                        .garbage
                        .add(self.written.split_off(count));
                    self.leader.log.sweep_later();
                }
                return Err(failure);
            }
        }
        Ok(())
    }

    /// Replaces an entry with others.
    pub(super) fn replace(&mut self, at: usize, others: &[Entry]) {
        let old = self
            .manifest
            .entries
            .splice(at..=at, others.iter().copied());
        self.replaced
            .extend(old.map(|old| self.leader.log.folder.file(&old)));
    }

    /// Replaces a page with its entries.
    pub(super) async fn open_page(&mut self, at: usize) -> Result<(), TierFailure> {
        let log = &self.leader.log;
        let page = self.manifest.entries[at];
        let entries = log.until_ready(None, || log.poll_page(&page)).await?;
        log.tiers.cache.pass(FilePart::Contents.key(&page));
        self.replace(at, &entries);
        Ok(())
    }

    /// Drops some of the files before the log start.
    pub(super) async fn drop_expired(&mut self) -> Result<(), TierFailure> {
        while let Some(first) = self
            .manifest
            .entries
            .first()
            .copied()
            .filter(|_| self.replaced.len() < EXPIRED_MAX)
        {
            if first.is_page() {
                match self.open_page(0).await {
                    Ok(()) => continue,
                    // Uploads go on without it. A sweep finds what it has listed.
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

    /// Writes the manifest after its files, and has the head name it.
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
        // While the controller is away, a new attempt would only leave more files.
        while log.head().generation < id.generation {
            self.leader.led()?;
            let change = change(self.manifest.head());
            keeper.heads.change(log, *epoch, change).await;
            if log.head().generation < id.generation {
                let waits = FailureCause::Late.because("an upload waits for the controller");
                log.leading.problem.replace(Some(waits));
                sleep(ASK_AGAIN_AFTER).await;
            }
        }
        if FileId::of(&log.head()) != id {
            return Err(TierFailure::outdated());
        }
        self.written.clear();
        log.remember(std::mem::take(&mut self.manifest));
        log.leading.manifest_key.set((id, key));
        let is_queued = log.tiers.garbage.add(std::mem::take(&mut self.replaced));
        if !is_queued || log.leading.sweep.get() == SweepTimer::Undecided {
            log.sweep_later();
        }
        Ok(())
    }

    /// Has the files deleted that no commit has named.
    pub(super) fn give_up(mut self) {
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
