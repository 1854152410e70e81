//! The next manifest of a partition, from its first file to its commit.

use std::cell::Ref;
use std::rc::Rc;

use streambus_metadata::tables::tier_heads::HeadChange;
use streambus_metadata::tables::{MirrorTopic, TierHead};
use streambus_planted as planted;
use streambus_proto::ids::LeaderEpoch;
use streambus_settings::{recovery, table};
use streambus_shards::{Task, rng_u64, sleep, spawn};
use streambus_tiers::{Entry, FileId, ListedFile, Manifest, TopicFacts};

use super::cache::Urgency;
use super::commits::ASK_AGAIN_AFTER;
use super::failure::{FailureCause, TierFailure};
use super::log::TieredLog;
use super::schedule::Orphans;
use crate::shard::Shard;
use crate::shard::hosted::HostedPartition;

/// The most expired files that one manifest drops.
const EXPIRED_MAX: usize = 1_000;

const LOCAL_RETENTION: [&str; 2] = ["local.retention.bytes", "local.retention.ms"];

/// The leader of a tiered partition, in one leader epoch.
pub(super) struct TierLeader {
    pub(super) shard: Rc<Shard>,
    pub(super) log: Rc<TieredLog>,
    pub(super) epoch: LeaderEpoch,
}

/// See the module. After a failure, call [`ManifestDraft::give_up`].
pub(super) struct ManifestDraft<'a> {
    pub(super) leader: &'a TierLeader,
    pub(super) manifest: Manifest,
    writes: Vec<Task<Result<(), TierFailure>>>,
    /// The files that are needless without the commit, and those that are needless after it.
    written: Vec<String>,
    replaced: Vec<String>,
    /// Whether the manifest may be in the store. Any leader may commit it then.
    is_public: bool,
}

impl TierLeader {
    pub(super) fn led(&self) -> Result<Ref<'_, HostedPartition>, TierFailure> {
        let led = self
            .shard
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
        let facts = self.shard.image(|image| {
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
        if log.schedule.borrow().reconciled_in != Some(self.epoch) {
            self.reconcile().await?;
        }
        let head = log.head();
        if head.generation > 0 && log.current().is_none() {
            // An operator gives up a lost manifest by deleting its records.
            log.verify().await.map(drop).or_else(|it| {
                if it.is_loss() && head.is_empty() {
                    Ok(())
                } else {
                    Err(it)
                }
            })?;
        }
        if log.head().generation != head.generation {
            return Err(TierFailure::outdated());
        }
        let mut manifest = log.current().as_deref().cloned().unwrap_or_default();
        let replaced =
            Vec::from_iter((head.generation > 0).then(|| log.folder.manifest(FileId::of(&head))));
        manifest.id = FileId {
            generation: head.generation + 1,
            random: rng_u64(),
        };
        manifest.start_at(self.led()?.log_start());
        Ok(ManifestDraft {
            leader: self,
            manifest,
            writes: Vec::new(),
            written: Vec::new(),
            replaced,
            is_public: false,
        })
    }

    /// Takes over a later manifest, if the metadata are an older copy. One of the next generation
    /// usually is the remainder of a leader that has failed, so that needs more evidence.
    async fn reconcile(&self) -> Result<(), TierFailure> {
        let (log, bucket, head) = (&self.log, &self.log.tiers.bucket, self.log.head());
        let (mut later, mut has_own) = (Vec::<FileId>::new(), head.generation == 0);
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
        let mut heads = Vec::new();
        for id in later {
            heads.push(bucket.manifest(&log.folder, || id).await?.head());
        }
        heads.retain(|it| is_proven || self.lacks(it));
        if let Some(found) = heads.into_iter().max_by_key(|it| it.end) {
            let partition = self.shard.image.name_of(log.key());
            tracing::warn!(
                partition,
                known_end = head.end.0,
                end = found.end.0,
                "the store has later uploads than the metadata know, as after a restore from a copy; the uploaded records win"
            );
            log.change_head(&self.shard, self.epoch, HeadChange::Adopt(found))
                .await;
            return Err(TierFailure::outdated());
        }
        log.set_checked();
        let mut schedule = log.schedule.borrow_mut();
        schedule.reconciled_in = Some(self.epoch);
        schedule.sweep_after(log.tiers.settings.get().clean_up_after);
        Ok(())
    }

    /// Whether a manifest has committed records that this log has freed or lost.
    fn lacks(&self, found: &TierHead) -> bool {
        let (key, Ok(led)) = (self.log.key(), self.led()) else {
            return false;
        };
        let (start, tail) = (
            led.partition.log_start(),
            led.tail_at(key, led.partition.log_end()),
        );
        let has_freed =
            self.log.head().settled_end().max(found.start) < start && start <= found.end;
        // A failback or an unclean election shortens a log on purpose.
        let was_mirror = self
            .shard
            .image(|image| image.table::<MirrorTopic>().contains_key(&key.topic));
        let may_be_cut = was_mirror || self.shard.image.may_be_dropped(key, found.last_epoch);
        has_freed
            || (self.log.is_unchecked()
                && tail.end < found.end
                && tail.epoch <= found.last_epoch
                && !may_be_cut)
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
        let (bucket, name) = (
            Rc::clone(&self.leader.log.tiers.bucket),
            self.leader.log.folder.file(&file),
        );
        self.written.push(name.clone());
        self.writes
            .push(spawn(async move { bucket.put(&name, bytes).await }));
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
        while let Some(write) = self.writes.pop() {
            write.await?;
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
        let (log, page) = (&self.leader.log, self.manifest.entries[at]);
        let entries = log
            .until_ready(None, || log.poll_page(&page, Urgency::Now))
            .await?;
        log.tiers.cache.spend(&page, page.contents);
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
                    Err(failure) if failure.is_loss() => self.sweep_later(),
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

    pub(super) fn sweep_later(&self) {
        let log = &self.leader.log;
        log.schedule
            .borrow_mut()
            .sweep_after(log.tiers.settings.get().clean_up_after);
    }

    /// Writes the manifest after its files, and has the head name it.
    pub(super) async fn commit(
        &mut self,
        change: fn(TierHead) -> HeadChange,
    ) -> Result<(), TierFailure> {
        let TierLeader { shard, log, epoch } = self.leader;
        self.finish_writes().await?;
        {
            let led = self.leader.led()?;
            let producers = led.partition.producers();
            self.manifest.producers = producers.encode_before(self.manifest.end);
            self.manifest.open.retain(|id| producers.has_written(id));
            self.manifest.topic = self.leader.topic_facts();
        }
        let (id, bytes) = (self.manifest.id, self.manifest.encode());
        assert!(
            (bytes.len() as u64) < Manifest::BYTES_MAX,
            "each list of a manifest is bounded"
        );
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
            log.change_head(shard, *epoch, change(self.manifest.head()))
                .await;
            if log.head().generation < id.generation {
                let waits = FailureCause::Late.because("an upload waits for the controller");
                log.schedule.borrow_mut().failure = Some(waits);
                sleep(ASK_AGAIN_AFTER).await;
            }
        }
        if FileId::of(&log.head()) != id {
            return Err(TierFailure::outdated());
        }
        self.written.clear();
        log.keep(std::mem::take(&mut self.manifest));
        let is_queued = log.tiers.garbage.add(std::mem::take(&mut self.replaced));
        if !is_queued || log.schedule.borrow().orphans == Orphans::Undecided {
            self.sweep_later();
        }
        Ok(())
    }

    /// Has the files deleted that no commit has named.
    pub(super) fn give_up(mut self) {
        if self.written.is_empty() {
            return;
        }
        self.sweep_later();
        let TierLeader { shard, log, .. } = self.leader;
        let is_retired =
            shard.image(|image| image.tier_era(log.key().topic)) != Some(log.folder.topic.era);
        if is_retired || !self.is_public {
            log.tiers.garbage.add(std::mem::take(&mut self.written));
        }
    }
}
