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
use streambus_shards::{now, sleep, yield_if_needed};
use streambus_tiers::{Entry, FileId, ListedFile, TopicFolder};

use super::cache::Urgency;
use super::draft::TierLeader;
use super::failure::TierFailure;
use super::log::{Polled, TieredLog};
use super::schedule::Orphans;
use crate::control::Submit;
use crate::shard::Shard;

/// How often the cleaner looks for retired folders.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// It empties a folder again at doubling intervals until this age, because uploads may land late.
const LATE_UPLOADS_END: Duration = Duration::from_mins(10);

impl TierLeader {
    /// Deletes the files of the partition that no head can name any more.
    pub(super) async fn sweep(self) {
        let tiers = &self.log.tiers;
        let _permit = tiers.sweeps.take(1, 1).await;
        let swept = self.delete_orphans().await;
        let mut schedule = self.log.schedule.borrow_mut();
        schedule.is_sweeping = false;
        match swept {
            Ok(true) if schedule.orphans == Orphans::None => schedule.orphans = Orphans::Undecided,
            Ok(_) => {}
            Err(_) => schedule.sweep_after(tiers.settings.get().clean_up_after),
        }
    }

    /// Returns whether it has left some that it cannot judge yet.
    async fn delete_orphans(&self) -> Result<bool, TierFailure> {
        let (log, bucket) = (&self.log, &self.log.tiers.bucket);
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
                is_undecided |= !is_named && !is_decided && !log.schedule.borrow().is_busy;
                orphans.extend((!is_named && is_decided).then_some(name));
                yield_if_needed().await;
            }
            while !log.tiers.garbage.has_room() {
                self.led()?;
                sleep(LOOK_EVERY).await;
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
                let inner = ready!(self.poll_page(page, Urgency::Now))?;
                self.poll_names(&inner, (id, end))
            }
            found => Poll::Ready(Ok(found.is_some_and(|entry| entry.id == id))),
        }
    }
}

/// Empties the retired folders, while this is the first node in service. Runs on one core.
pub(super) async fn keep_cleaning(shard: Rc<Shard>) {
    // When each folder was first seen, and its age at the next pass.
    let mut passes = BTreeMap::new();
    loop {
        sleep(LOOK_EVERY).await;
        let retired: Vec<_> = shard.image(|image| {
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
                let is_empty = empty(&shard, key).await.is_ok();
                passes.insert(key, (seen, age + age.clamp(LOOK_EVERY, LATE_UPLOADS_END)));
                if is_empty && age >= LATE_UPLOADS_END {
                    // Otherwise the next pass asks again.
                    let _ = shard.submit(ForgetTierFolder(key).into()).await;
                }
            }
            yield_if_needed().await;
        }
    }
}

async fn empty(shard: &Shard, (topic, era): (TopicId, u64)) -> Result<(), TierFailure> {
    let bucket = &shard.tiers.bucket;
    bucket.check_place().await?;
    for folder in shard
        .image(|image| TopicFolder::new(image.cluster_id(), topic, era))
        .folders()
    {
        bucket.remove_all(&folder).await?;
    }
    Ok(())
}
