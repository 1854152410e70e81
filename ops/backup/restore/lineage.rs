//! Compares the newest backup with earlier ones, which are given here with the newest first.
//!
//! A timer also backs up a cluster that has started empty, or a topic that was created anew.

use std::collections::{BTreeMap, BTreeSet};

use streambus_proto::inserted::Inserted;
use streambus_proto::recovery::is_query_state;

use super::Restore;
use super::plan::OWN_TOPICS;
use super::rewind::continues;
use crate::clock::id_prefix;
use crate::manifest::{Manifest, SavedTopic, Summary};
use crate::notes::Notes;
use crate::{BackupError, Parallelism, Repository, Warning, workers};

/// The partitions whose batches are compared, at one chunk each. For the others, offsets must do.
const PROBES_MAX: usize = 32;
/// The manifests that are searched for earlier topics of a name, besides the oldest.
const SEARCHED_MAX: usize = 24;

/// The summaries that can be read, by id.
pub(super) fn summaries(
    repository: &Repository,
    ids: &[String],
) -> Result<BTreeMap<String, Summary>, BackupError> {
    let read = workers::run(
        ids,
        Parallelism::default(),
        || Ok(()),
        |(), id, _| match repository.summary(id) {
            Err(error) if error.is_outage() => Err(error),
            read => Ok(read.map(|one| (id.clone(), one))),
        },
    )?;
    Ok(read.into_iter().flatten().collect())
}

impl Restore<'_> {
    /// Fails unless the chosen backup continues the logs of the other clusters in its place, as
    /// after a restore or a promotion.
    pub(super) fn check_succession(
        &self,
        repository: &Repository,
        chosen: &Manifest,
        others: &[&Summary],
    ) -> Result<(), BackupError> {
        let mut seen = BTreeSet::new();
        for last in others
            .iter()
            .filter(|it| seen.insert((&it.cluster_id, &it.pattern)))
        {
            let topics = repository
                .manifest(&last.id)
                .and_then(|other| self.discontinued(repository, chosen, &other))
                .map_err(|error| BackupError::UnusableBackup(Box::new(error)))?;
            if !topics.is_empty() {
                return Err(BackupError::SeveralClusters {
                    newest: chosen.summary.cluster_id.clone(),
                    other: last.cluster_id.clone(),
                    id: last.id.clone(),
                    topics,
                });
            }
        }
        Ok(())
    }

    fn discontinued(
        &self,
        repository: &Repository,
        chosen: &Manifest,
        other: &Manifest,
    ) -> Result<Vec<String>, BackupError> {
        let now = chosen.contents.topics_by_name();
        let mut probes = 0..PROBES_MAX;
        let mut names = Vec::new();
        for topic in other.contents.topics.iter().filter(|it| {
            self.selects(it) && !OWN_TOPICS.contains(&&*it.name) && !is_query_state(&it.name)
        }) {
            for (place, then) in topic.partitions.iter().enumerate() {
                let is_continued = match now
                    .get(&*topic.name)
                    .and_then(|it| it.partitions.get(place))
                {
                    _ if then.chunks.is_empty() => true,
                    Some(later) if probes.next().is_some() => continues(repository, then, later)?,
                    later => later.is_some_and(|later| later.log_end >= then.log_end),
                };
                if !is_continued {
                    names.push(topic.name.clone());
                    break;
                }
            }
        }
        Ok(names)
    }

    pub(super) fn name_recreated(
        &self,
        repository: &Repository,
        chosen: &Manifest,
        earlier: &[&Summary],
        notes: &mut Notes<'_>,
    ) {
        let (recent, old) = earlier.split_at(earlier.len().min(SEARCHED_MAX));
        let mut seen = BTreeSet::new();
        for then in recent
            .iter()
            .chain(old.last())
            .filter_map(|one| repository.manifest(&one.id).ok())
        {
            let names: Vec<_> = chosen
                .contents
                .recreated_since(&then.contents)
                .filter(|topic| self.selects(topic) && seen.insert(topic.name.clone()))
                .map(|topic| topic.name.clone())
                .collect();
            notes.warn_of_all(&names, |topics| Warning::Recreated {
                id: then.summary.id.clone(),
                topics,
            });
        }
    }

    /// The newest backup may already contain the mistake that the user wants to undo. So it is
    /// compared with the one before it, or with the last one before `until_ms`.
    pub(super) fn compare_with_earlier(
        &self,
        repository: &Repository,
        chosen: &Manifest,
        earlier: &[&Summary],
        notes: &mut Notes<'_>,
    ) {
        // An id begins with its time.
        let is_before = |one: &&Summary| {
            self.request
                .until_ms
                .is_none_or(|ms| one.id < id_prefix(ms))
        };
        // A backup of a few topics says nothing of the others.
        let is_comparable =
            |one: &&Summary| one.pattern.is_none() || one.pattern == chosen.summary.pattern;
        let before = || earlier.iter().copied().filter(is_before);
        let Some(Ok(earlier)) = before()
            .find(is_comparable)
            .or_else(|| before().next())
            .map(|one| repository.manifest(&one.id))
        else {
            return;
        };
        let now: BTreeMap<&str, &SavedTopic> = chosen
            .contents
            .topics
            .iter()
            .map(|one| (&*one.id, one))
            .inserted();
        let is_reduced = |then: &&SavedTopic| {
            now.get(&*then.id).is_none_or(|topic| {
                let mut pairs = topic.partitions.iter().zip(&then.partitions);
                pairs.any(|(now, then)| now.log_end < then.log_end)
            })
        };
        let topics = earlier
            .contents
            .topics
            .iter()
            .filter(|topic| self.selects(topic));
        let names: Vec<String> = topics
            .filter(is_reduced)
            .map(|topic| topic.name.clone())
            .collect();
        notes.warn_of_all(&names, |topics| Warning::EarlierHasMore {
            id: earlier.summary.id.clone(),
            topics,
        });
    }
}
