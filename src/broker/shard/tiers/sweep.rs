//! Lists the store to find files that nothing uses: orphans that a failure has left, and the
//! **retired** folders of topics that are deleted or no longer tiered.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::task::{Poll, ready};
use std::time::Duration;

use streambus_metadata::commands::ForgetTierFolder;
use streambus_metadata::tables::TierFolder;
use streambus_planted as planted;
use streambus_proto::ids::{Offset, TopicId};
use streambus_rules::tiers::{SweepTimer, TierJob};
use streambus_shards::{Instant, now, sleep, yield_if_needed};
use streambus_tiers::{Entry, FileId, ListedFile, TopicFolder};

use super::draft::TierLeader;
use super::failure::{FailureCause, TierFailure};
use super::keeper::TierKeeper;
use super::log::{Polled, TieredLog};

/// How often retired folders are checked, and how often a sweep checks for room in the garbage
/// queue.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// An upload may arrive after its folder was emptied. So a retired folder is emptied again at
/// doubling intervals, until it has been retired for this long.
const LATE_UPLOADS_END: Duration = Duration::from_mins(10);

/// When to empty a retired folder again.
#[derive(Clone, Copy)]
struct EmptyingSchedule {
    first_seen: Instant,
    /// The time from `first_seen` to the next pass.
    due_after: Duration,
}

impl TierLeader {
    /// Deletes the files of the partition that no head can name any more.
    pub(super) async fn sweep(self) {
        let timer = &self.log.leading.sweep;
        timer.set(SweepTimer::Clean);
        let _permit = self.keeper.permits.sweeps.take(1, || 1).await;
        match self.delete_orphans().await {
            Ok(true) => timer.update(SweepTimer::postponed),
            Ok(false) => {}
            Err(_) => self.log.sweep_later(),
        }
    }

    /// Queues for deletion the partition's files in the store that its manifest does not name.
    /// Returns whether it has left unused files that a later commit may still name.
    async fn delete_orphans(&self) -> Result<bool, TierFailure> {
        let log = &self.log;
        let bucket = &self.log.tiers.bucket;
        self.led()?;
        // No manifest is committed yet, so the first one may name any file.
        if log.head().generation == 0 {
            return Ok(true);
        }
        bucket.check_ownership().await?;
        let mut is_undecided = false;
        let mut collect_orphans = async |names: Vec<String>| {
            let mut orphans = Vec::new();
            for (file, name) in names
                .into_iter()
                .filter_map(|name| Some((ListedFile::parse(&name)?, name)))
            {
                let manifest = log.current_manifest().ok_or_else(TierFailure::outdated)?;
                let is_named = match file.end {
                    _ if file.is_unfinished => false,
                    Some(end) => {
                        log.until_ready(None, || {
                            log.poll_is_listed(&manifest.entries, file.id, end)
                        })
                        .await?
                    }
                    None => file.id == manifest.id,
                };
                // An unlisted manifest is an orphan up to the current generation. An unlisted
                // object or page is one only before that generation: a rival of the current
                // manifest may still arrive, and a recovery may choose it and need its files.
                let mut is_decided =
                    file.id.generation < manifest.id.generation + u64::from(file.end.is_none());
                if planted::on("tier-sweeps-what-may-be-committed") {
                    is_decided = true;
                }
                let is_writing = log.leading.jobs.borrow().is_running(TierJob::Write);
                is_undecided |= !is_named && !is_decided && !is_writing;
                if !is_named && is_decided {
                    orphans.push(name);
                }
                yield_if_needed().await;
            }
            while !log.tiers.garbage.has_room() {
                self.led()?;
                sleep(POLL_EVERY).await;
            }
            log.tiers.garbage.add(orphans);
            Ok(())
        };
        for folder in log.folder.folders() {
            bucket.list(&folder, &mut collect_orphans).await?;
        }
        Ok(is_undecided)
    }
}

impl TieredLog {
    /// Whether `entries` or their pages list the file with this id and end offset.
    fn poll_is_listed(self: &Rc<Self>, entries: &[Entry], id: FileId, end: Offset) -> Polled<bool> {
        match entries.iter().find(|entry| entry.end >= end) {
            Some(page) if page.is_page() && page.id != id => {
                let inner = ready!(self.poll_page(page))?;
                self.poll_is_listed(&inner, id, end)
            }
            found => Poll::Ready(Ok(found.is_some_and(|entry| entry.id == id))),
        }
    }
}

impl TierKeeper {
    /// Empties the retired folders, if no node with a lower id is in service. Also rewrites the
    /// store's marker when there is a new encryption key. Runs on core 0.
    pub(super) async fn empty_retired_folders(self: Rc<Self>) {
        let mut passes = BTreeMap::new();
        loop {
            sleep(POLL_EVERY).await;
            if self.tiers.bucket.has_outdated_marker() {
                // A failure is logged, and the next pass tries again.
                let _ = self.tiers.bucket.check_upload().await;
                let _ = self.tiers.bucket.check_ownership().await;
            }
            let retired: Vec<_> = self.image.with(|image| {
                let is_first = !image
                    .nodes()
                    .any(|(node, _)| node < image.node() && image.serves(node));
                let all = image.table::<TierFolder>().iter().take_while(|_| is_first);
                all.filter(|(_, folder)| folder.is_retired)
                    .map(|(key, _)| *key)
                    .collect()
            });
            passes.retain(|key, _| retired.binary_search(key).is_ok());
            for key in retired {
                let schedule = *passes.entry(key).or_insert(EmptyingSchedule {
                    first_seen: now(),
                    due_after: Duration::ZERO,
                });
                let age = schedule.first_seen.elapsed();
                if age >= schedule.due_after {
                    let (topic, era) = key;
                    let is_empty = match self.empty_folder(topic, era).await {
                        // Another cluster may need the files. The folder's schedule starts over.
                        Err(refusal) if refusal.cause == FailureCause::Conflict => {
                            passes.remove(&key);
                            break;
                        }
                        emptied => emptied.is_ok(),
                    };
                    let due_after = age + age.clamp(POLL_EVERY, LATE_UPLOADS_END);
                    passes.insert(
                        key,
                        EmptyingSchedule {
                            due_after,
                            ..schedule
                        },
                    );
                    if is_empty && age >= LATE_UPLOADS_END {
                        // If the command fails, the next pass sends it again.
                        self.heads.submit(ForgetTierFolder(key).into()).await;
                    }
                }
                yield_if_needed().await;
            }
        }
    }

    /// Deletes all files of one era of a topic.
    async fn empty_folder(&self, topic: TopicId, era: u64) -> Result<(), TierFailure> {
        let bucket = &self.tiers.bucket;
        bucket.check_ownership().await?;
        for folder in self
            .image
            .with(|image| TopicFolder::new(image.cluster_id(), topic, era))
            .folders()
        {
            bucket.remove_all(&folder).await?;
        }
        Ok(())
    }
}
