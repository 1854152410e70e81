//! Finds needless files by listing the store: those that a failure has left, and those of topics
//! that are deleted or no longer tiered.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::task::{Poll, ready};
use std::time::Duration;

use streambus_metadata::commands::ForgetTierFolder;
use streambus_metadata::tables::TierFolder;
use streambus_planted as planted;
use streambus_proto::ids::{Offset, TopicId};
use streambus_rules::tiers::{SweepTimer, TierJob};
use streambus_shards::{now, sleep, yield_if_needed};
use streambus_tiers::{Entry, FileId, ListedFile, TopicFolder};

use super::draft::TierLeader;
use super::failure::{FailureCause, TierFailure};
use super::keeper::TierKeeper;
use super::log::{Polled, TieredLog};

/// How often the cleaner looks for retired folders.
const POLL_EVERY: Duration = Duration::from_secs(1);
/// It empties a folder again at doubling intervals until this age, because uploads may land late.
const LATE_UPLOADS_END: Duration = Duration::from_mins(10);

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

    /// Returns whether it has left some that it cannot judge yet.
    async fn delete_orphans(&self) -> Result<bool, TierFailure> {
        let log = &self.log;
        let bucket = &self.log.tiers.bucket;
        self.led()?;
        if log.head().generation == 0 {
            return Ok(true);
        }
        bucket.check_place().await?;
        let mut is_undecided = false;
        let mut judge = async |names: Vec<String>| {
            let mut orphans = Vec::new();
            for (file, name) in names
                .into_iter()
                .filter_map(|name| Some((ListedFile::parse(&name)?, name)))
            {
                let manifest = log.current().ok_or_else(TierFailure::outdated)?;
                let is_named = match file.end {
                    _ if file.is_unfinished => false,
                    Some(end) => {
                        log.until_ready(None, || log.poll_names(&manifest.entries, (file.id, end)))
                            .await?
                    }
                    None => file.id == manifest.id,
                };
                // A rival of the current manifest may still land, and a recovery may choose it.
                let mut is_decided =
                    file.id.generation < manifest.id.generation + u64::from(file.end.is_none());
                if planted::on("tier-sweeps-what-may-be-committed") {
                    is_decided = true;
                }
                let is_writing = log.leading.jobs.borrow().is_running(TierJob::Write);
                is_undecided |= !is_named && !is_decided && !is_writing;
                orphans.extend((!is_named && is_decided).then_some(name));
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
            bucket.list(&folder, &mut judge).await?;
        }
        Ok(is_undecided)
    }
}

impl TieredLog {
    /// Whether these entries or their pages name the file with this id and end.
    fn poll_names(self: &Rc<Self>, entries: &[Entry], (id, end): (FileId, Offset)) -> Polled<bool> {
        match entries.iter().find(|entry| entry.end >= end) {
            Some(page) if page.is_page() && page.id != id => {
                let inner = ready!(self.poll_page(page))?;
                self.poll_names(&inner, (id, end))
            }
            found => Poll::Ready(Ok(found.is_some_and(|entry| entry.id == id))),
        }
    }
}

impl TierKeeper {
    /// Empties the retired folders, while this is the first node in service, and gives the marker
    /// the newest key. Runs on one core.
    pub(super) async fn empty_retired(self: Rc<Self>) {
        // When each folder was first seen, and its age at the next pass.
        let mut passes = BTreeMap::new();
        loop {
            sleep(POLL_EVERY).await;
            if self.tiers.bucket.has_outdated_marker() {
                // A failure is logged, and the next pass tries again.
                let _ = self.tiers.bucket.check_upload().await;
                let _ = self.tiers.bucket.check_place().await;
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
                let (seen, due) = *passes.entry(key).or_insert((now(), Duration::ZERO));
                let age = seen.elapsed();
                if age >= due {
                    let is_empty = match self.empty(key).await {
                        // Another cluster may need the files. The folder waits without ageing.
                        Err(refusal) if refusal.cause == FailureCause::Conflict => {
                            passes.remove(&key);
                            break;
                        }
                        emptied => emptied.is_ok(),
                    };
                    passes.insert(key, (seen, age + age.clamp(POLL_EVERY, LATE_UPLOADS_END)));
                    if is_empty && age >= LATE_UPLOADS_END {
                        // Otherwise the next pass asks again.
                        self.heads.submit(ForgetTierFolder(key).into()).await;
                    }
                }
                yield_if_needed().await;
            }
        }
    }

    async fn empty(&self, (topic, era): (TopicId, u64)) -> Result<(), TierFailure> {
        let bucket = &self.tiers.bucket;
        bucket.check_place().await?;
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
