//! Turns a backup into the cluster as it was at an earlier time.
//!
//! The backup lacks what was compacted or deleted after that time, and its groups have read on. So
//! a partition begins with its copy in the last backup before the time, and later copies add the
//! rest. The groups get the offsets of that earlier backup.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use streambus_client::partition::TopicPartition;
use streambus_proto::inserted::Inserted;
use streambus_proto::records::Batches;
use streambus_proto::recovery::is_query_state;

use super::cut::{EndSearch, TimeLimit};
use super::{Restore, cut};
use crate::clock::id_prefix;
use crate::cluster::{group_name, holds_schemas, tenant_of, tenants};
use crate::late_commits::LateCommits;
use crate::manifest::{Contents, Manifest, SavedGroup, SavedPartition};
use crate::notes::Notes;
use crate::repository::{PARTIAL, Repository};
use crate::restore::request::Part;
use crate::{BackupError, Warning, workers};

/// Format 1 does not say when it had read the groups. This is ample after its start.
const SURVEY_MS: i64 = 60_000;
/// A backup ends within seconds of reading its groups. The rest is for clocks that differ.
const CLOCKS_MS: i64 = 60_000;
/// The chunks after the end that are searched for records with earlier timestamps.
const SEARCHED_CHUNKS_MAX: usize = 2;

/// A partition up to a time.
struct Rewound {
    partition: SavedPartition,
    /// Whether the chosen backup has later records.
    is_cut: bool,
    /// From where how many offsets are missing that may have been there at the time.
    thinned: Option<(i64, u64)>,
    /// The first record that stays although its timestamp is in the future.
    future: Option<i64>,
    /// At least this many records after the end are not late.
    left_out: u64,
    /// Whether clocks that differ a little cannot explain those records.
    ends_at_stray: bool,
    /// The commits after the end.
    late: LateCommits,
}

impl Rewound {
    fn check_order(&self, topic: &str, index: i32) -> Result<(), BackupError> {
        if !self.ends_at_stray {
            return Ok(());
        }
        Err(BackupError::StrayTimestamp {
            partition: TopicPartition::new(topic, index),
            end: self.partition.log_end,
        })
    }

    fn warn(&self, topic: &str, index: i32, notes: &mut Notes<'_>) {
        let partition = || TopicPartition::new(topic, index);
        if let Some((from, offsets)) = self.thinned {
            notes.warn(Warning::Thinned {
                partition: partition(),
                from,
                offsets,
            });
        }
        if let Some(offset) = self.future {
            notes.warn(Warning::FutureTimestamp {
                partition: partition(),
                offset,
            });
        }
        if self.left_out > 0 {
            notes.warn(Warning::Disordered {
                partition: partition(),
                end: self.partition.log_end,
                records: self.left_out,
            });
        }
    }
}

impl Restore<'_> {
    /// The time at which a topic ends. A record may use a schema younger than its timestamp.
    pub(super) fn until_of(&self, topic: &str) -> Option<i64> {
        self.request
            .until_ms
            .filter(|_| !holds_schemas(topic) || self.request.names(topic))
    }

    pub(super) fn rewind(
        &self,
        repository: &Repository,
        manifest: &mut Manifest,
        until_ms: i64,
        notes: &mut Notes<'_>,
    ) -> Result<(), BackupError> {
        let (before, after) = neighbours(repository, manifest, until_ms, notes)?;
        let limit = TimeLimit {
            until_ms,
            backup_ms: offsets_ms(manifest).saturating_add(CLOCKS_MS),
        };
        let inventory = repository.inventory()?;
        let by_id = [&before, &after].map(|one| {
            one.iter()
                .flat_map(|one| &one.contents.topics)
                .filter(|topic| topic.chunks().all(|chunk| inventory.has(chunk)))
                .map(|topic| (&*topic.id, topic))
                .inserted::<BTreeMap<_, _>>()
        });
        let mut cut_topics = BTreeSet::new();
        let mut count = 0;
        let mut late = LateCommits::default();
        for topic in manifest
            .contents
            .topics
            .iter_mut()
            .filter(|topic| self.selects(topic) && self.until_of(&topic.name).is_some())
        {
            count += 1;
            let is_state = is_query_state(&topic.name);
            let jobs: Vec<_> = topic.partitions.iter().enumerate().collect();
            let rewound = workers::run(
                &jobs,
                self.request.parallel,
                || Ok(()),
                |(), (place, newest), _| {
                    let earlier = by_id.each_ref().map(|all| {
                        all.get(&*topic.id)
                            .filter(|_| !is_state)?
                            .partitions
                            .get(*place)
                    });
                    rewound(repository, earlier, newest, limit)
                },
            )?;
            if rewound.iter().any(|one| one.late.is_incomplete) {
                notes.warn(Warning::UnmatchedCommits(topic.name.clone()));
            }
            for ((index, one), saved) in (0..).zip(rewound).zip(&mut topic.partitions) {
                if !is_state {
                    if !self.request.allow_disorder {
                        one.check_order(&topic.name, index)?;
                    }
                    one.warn(&topic.name, index, notes);
                }
                cut_topics.extend(one.is_cut.then(|| topic.name.clone()));
                *saved = one.partition;
                late.merge(one.late);
            }
        }
        keep_transactions_whole(&mut manifest.contents, late, until_ms, notes);
        cut_topics.extend(manifest.contents.views_of(&cut_topics));
        void_queries(&mut manifest.contents, &cut_topics);
        if self.has(Part::Groups) {
            let cuts_no_output = count == 1 || cut_topics.is_empty();
            self.rewind_groups(
                &mut manifest.contents,
                before.as_ref(),
                cuts_no_output,
                notes,
            );
            if let Some(before) = &before {
                revive_offsets(&mut manifest.contents, &before.contents);
            }
        }
        Ok(())
    }

    /// An unknown offset goes to the start: without one, a consumer might skip to the end.
    /// But if no output is cut, as with one topic alone, groups need not read it all again.
    fn rewind_groups(
        &self,
        contents: &mut Contents,
        before: Option<&Manifest>,
        cuts_no_output: bool,
        notes: &mut Notes<'_>,
    ) {
        let mut earlier = BTreeMap::new();
        if let Some(Manifest { contents, .. }) = before {
            let ids = contents.ids();
            for group in contents
                .groups
                .iter()
                .chain(contents.tenants.iter().flat_map(|one| &one.groups))
            {
                earlier.extend(group.offsets.iter().filter_map(|one| {
                    Some((
                        (
                            &group.id,
                            group.share_topics.is_some(),
                            *ids.get(&one.topic)?,
                            one.partition,
                        ),
                        one,
                    ))
                }));
            }
        }
        // By name: the id, and the partitions with the records.
        let mut topics: BTreeMap<_, _> = contents
            .topics
            .iter()
            .filter(|one| self.selects(one))
            .map(|one| (&one.name, (&one.id, &one.partitions[..])))
            .inserted();
        for view in contents.views.iter().filter(|one| self.selects_view(one)) {
            let base = contents.topics.iter().find(|one| one.id == view.base_id);
            let partitions = base.map_or(&[][..], |base| &base.partitions[..]);
            topics.insert(&view.name, (&view.id, partitions));
        }
        let stays = before.is_none() && cuts_no_output;
        for group in contents
            .groups
            .iter_mut()
            .chain(contents.tenants.iter_mut().flat_map(|one| &mut one.groups))
            .filter(|group| !is_query_state(&group.id))
        {
            let mut name = None;
            let is_share = group.share_topics.is_some();
            for one in &mut group.offsets {
                let Some((id, partitions)) = topics.get(&one.topic) else {
                    continue;
                };
                let start = usize::try_from(one.partition)
                    .ok()
                    .and_then(|place| partitions.get(place))
                    .map_or(0, |it| it.log_start);
                let then = earlier.get(&(&group.id, is_share, *id, one.partition));
                let (offset, metadata) = then.map_or((start, String::new()), |it| {
                    (it.offset.max(start), it.metadata.clone())
                });
                // A share group also gets on while its start offset stays.
                if offset < one.offset
                    || is_share && offset == one.offset && metadata != one.metadata
                {
                    name = Some(group_name(tenant_of(&one.topic), &group.id));
                    if !stays {
                        (one.offset, one.metadata) = (offset, metadata);
                    }
                }
            }
            match name {
                Some(group) if stays => notes.warn(Warning::GroupAhead(group)),
                Some(group) => notes.warn(Warning::GroupRewound {
                    group,
                    backup: before.map(|one| one.summary.id.clone()),
                }),
                None => {}
            }
        }
    }
}

fn keep_transactions_whole(
    contents: &mut Contents,
    late: LateCommits,
    until_ms: i64,
    notes: &mut Notes<'_>,
) {
    match late.producers_until(until_ms) {
        0 => {}
        producers => notes.warn(Warning::EarlyCommits(producers)),
    }
    let late = Arc::new(late);
    for saved in contents.topics.iter_mut().flat_map(|it| &mut it.partitions) {
        saved.late_commits = Arc::clone(&late);
    }
}

fn void_queries(contents: &mut Contents, cut_topics: &BTreeSet<String>) {
    for query in &mut contents.queries {
        let mut topics = query.sources.iter().chain(&query.outputs);
        if let Some(topic) = topics.find(|topic| cut_topics.contains(*topic)) {
            query.flaw = Some(format!(
                "topic {topic} was restored up to an earlier time than the query's state"
            ));
        }
    }
}

/// Adds the offsets that were deleted or have expired since the earlier backup.
fn revive_offsets(contents: &mut Contents, before: &Contents) {
    let ids: BTreeSet<_> = contents.ids().into_values().inserted();
    let same = before.ids().into_iter().filter(|(_, id)| ids.contains(id));
    let same: BTreeSet<_> = same.map(|(name, _)| name).inserted();
    let of_tenants = contents.tenants.iter_mut().filter_map(|one| {
        Some((
            &mut one.groups,
            &tenants::find(&before.tenants, &one.id)?.groups,
        ))
    });
    for (groups, earlier) in of_tenants.chain([(&mut contents.groups, &before.groups)]) {
        let mut by_id: BTreeMap<_, _> =
            groups.drain(..).map(|one| (one.id.clone(), one)).inserted();
        for then in earlier.iter().filter(|one| !is_query_state(&one.id)) {
            let group = by_id.entry(then.id.clone()).or_insert_with(|| SavedGroup {
                offsets: Vec::new(),
                ..then.clone()
            });
            if group.offsets.is_empty() && group.share_topics.is_none() {
                group.share_topics.clone_from(&then.share_topics);
            }
            // The id has passed to a group of the other type.
            if group.share_topics.is_some() != then.share_topics.is_some() {
                continue;
            }
            let old = then
                .offsets
                .iter()
                .filter(|one| same.contains(&one.topic))
                .cloned();
            let all: BTreeMap<_, _> = old
                .chain(group.offsets.drain(..))
                .map(|one| ((one.topic.clone(), one.partition), one))
                .inserted();
            group.offsets.extend(all.into_values());
        }
        groups.extend(by_id.into_values());
    }
}

/// When a backup had read its groups.
fn offsets_ms(backup: &Manifest) -> i64 {
    backup
        .contents
        .offsets_ms
        .unwrap_or(backup.summary.started_ms + SURVEY_MS)
}

/// The last backup that had read its groups by that time, and the next one before the chosen one.
fn neighbours(
    repository: &Repository,
    chosen: &Manifest,
    until_ms: i64,
    notes: &mut Notes<'_>,
) -> Result<(Option<Manifest>, Option<Manifest>), BackupError> {
    let is_before = |one: &Manifest| offsets_ms(one) <= until_ms;
    if is_before(chosen) {
        return Ok((Some(chosen.clone()), None));
    }
    let mut ids = repository.ids()?;
    let chosen = &chosen.summary;
    ids.retain(|id| *id < chosen.id && !id.ends_with(PARTIAL));
    let mut related = |id: &String| {
        let found = repository
            .manifest(id)
            .map_err(|error| notes.warn(Warning::UnreadableBackup(error)))
            .ok();
        found.filter(|Manifest { summary, .. }| {
            summary.cluster_id == chosen.cluster_id
                && (summary.pattern.is_none() || summary.pattern == chosen.pattern)
        })
    };
    let before = ids
        .iter()
        .rev()
        .filter(|id| **id < id_prefix(until_ms))
        .filter_map(&mut related)
        .find(is_before);
    let after = ids
        .iter()
        .filter(|id| before.as_ref().is_none_or(|one| one.summary.id < **id))
        .find_map(related);
    Ok((before, after))
}

fn rewound(
    repository: &Repository,
    [before, after]: [Option<&SavedPartition>; 2],
    newest: &SavedPartition,
    limit: TimeLimit,
) -> Result<Rewound, BackupError> {
    let mut joined = before.or(after).unwrap_or(newest).clone();
    let mut exact_end = before.map(|one| one.log_end);
    let mut search = search_end(repository, &joined, limit)?;
    for later in after.into_iter().chain([newest]) {
        if search.is_over {
            break;
        }
        if continues(repository, &joined, later)? {
            joined.chunks.extend(
                later
                    .chunks
                    .iter()
                    .filter(|chunk| chunk.next_offset > joined.log_end)
                    .cloned(),
            );
            (joined.log_end, joined.last_batch) = (later.log_end, later.last_batch);
        } else {
            (joined, exact_end) = (later.clone(), None);
        }
        search = search_end(repository, &joined, limit)?;
    }
    let end = search.end;
    let mut left_out = 0;
    if let Some(end) = end {
        left_out = early_after(repository, newest, end, limit.until_ms)?;
        if left_out == 0 && !newest.chunks.starts_with(&joined.chunks) {
            left_out = early_after(repository, &joined, end, limit.until_ms)?;
        }
    }
    let mut ends_at_stray = false;
    if let Some(end) = end.filter(|_| left_out > 0) {
        let long_before_ms = limit.until_ms.saturating_sub(CLOCKS_MS);
        ends_at_stray = early_after(repository, newest, end, long_before_ms)? > 0
            || early_after(repository, &joined, end, long_before_ms)? > 0;
    }
    let late = end.map(|end| late_commits(repository, [&joined, after.unwrap_or(newest)], end));
    // A gap in a single copy that is restored whole has its replacement in that copy.
    let is_whole = end.is_none() && joined.chunks == newest.chunks;
    joined.log_end = end.unwrap_or(joined.log_end);
    joined
        .chunks
        .retain(|chunk| chunk.base_offset < joined.log_end);
    joined.last_batch = newest.last_batch;
    let from = exact_end
        .filter(|exact| *exact <= joined.log_end)
        .unwrap_or(joined.log_start);
    let missing = if is_whole {
        0
    } else {
        missing_offsets(repository, &joined, from)?
    };
    Ok(Rewound {
        partition: joined,
        is_cut: end.is_some(),
        thinned: (missing > 0).then_some((from, missing)),
        future: search.future,
        left_out,
        ends_at_stray,
        late: late.unwrap_or_default(),
    })
}

/// The commits from `end` on. The first backup after the time has each earlier transaction whole,
/// so later backups are not read.
fn late_commits(repository: &Repository, copies: [&SavedPartition; 2], end: i64) -> LateCommits {
    let mut late = LateCommits::default();
    let mut next = end;
    for chunk in copies.into_iter().flat_map(|copy| &copy.chunks) {
        if chunk.next_offset <= next {
            continue;
        }
        match repository.chunk(chunk) {
            Ok(batches) => late.read(&batches, next),
            // The restore has no records from this file, and must not fail for it.
            Err(_) => late.is_incomplete = true,
        }
        next = chunk.next_offset;
    }
    late
}

fn search_end(
    repository: &Repository,
    saved: &SavedPartition,
    limit: TimeLimit,
) -> Result<EndSearch, BackupError> {
    let mut search = EndSearch::default();
    let mut from = saved.log_start;
    for chunk in &saved.chunks {
        if !search.is_over && (chunk.max_timestamp > limit.until_ms || search.end.is_some()) {
            // The chunks of two backups may overlap.
            let batches = cut::between(&repository.chunk(chunk)?, from, i64::MAX)?;
            search.read(&batches, saved.log_start, limit)?;
        }
        from = chunk.next_offset;
    }
    Ok(search)
}

/// At least this many records from `end` on are not late.
fn early_after(
    repository: &Repository,
    saved: &SavedPartition,
    mut end: i64,
    until_ms: i64,
) -> Result<u64, BackupError> {
    let mut count = 0;
    let mut reads = 0..SEARCHED_CHUNKS_MAX;
    for chunk in &saved.chunks {
        if chunk.base_offset >= end && chunk.max_timestamp <= until_ms {
            count += chunk.records;
        } else if chunk.next_offset > end && reads.next().is_some()
            // The restore does not need this file, and must not fail for it.
            && let Ok(batches) = repository.chunk(chunk)
        {
            count += cut::early_records(&batches, end, until_ms)?;
        }
        end = end.max(chunk.next_offset);
    }
    Ok(count)
}

/// Whether a later copy is of the same log. It is not if the log was cut in between.
pub(super) fn continues(
    repository: &Repository,
    earlier: &SavedPartition,
    later: &SavedPartition,
) -> Result<bool, BackupError> {
    if later.log_end < earlier.log_end {
        return Ok(false);
    }
    let Some(last) = earlier.last_batch else {
        return Ok(true);
    };
    let overlaps = |base: i64, next: i64| base < last.next_offset && next > last.base_offset;
    let chunk = later
        .chunks
        .iter()
        .find(|chunk| overlaps(chunk.base_offset, chunk.next_offset));
    let Some(chunk) = chunk.filter(|chunk| earlier.chunks.last() != Some(chunk)) else {
        return Ok(true);
    };
    let bytes = repository.chunk(chunk)?;
    let found = Batches::new(&bytes)
        .flatten()
        .find(|batch| overlaps(batch.base_offset().0, batch.next_offset().0));
    Ok(found.is_none_or(|batch| {
        let is_cleaned =
            batch.record_count() < last.records || batch.attributes().has_delete_horizon();
        (batch.next_offset().0, batch.partition_leader_epoch().0)
            == (last.next_offset, last.leader_epoch)
            && (is_cleaned || batch.crc() == last.crc)
    }))
}

/// How many offsets from `from` to the end have no record.
fn missing_offsets(
    repository: &Repository,
    saved: &SavedPartition,
    from: i64,
) -> Result<u64, BackupError> {
    let mut next = from;
    let mut records = 0;
    for chunk in &saved.chunks {
        let start = next.max(chunk.base_offset);
        let end = chunk.next_offset.min(saved.log_end);
        if start >= end {
            continue;
        }
        records += if chunk.records == chunk.next_offset.abs_diff(chunk.base_offset) {
            end.abs_diff(start)
        } else if (start, end) == (chunk.base_offset, chunk.next_offset) {
            chunk.records
        } else {
            let part = cut::between(&repository.chunk(chunk)?, start, end)?;
            Batches::new(&part)
                .flatten()
                .map(|batch| u64::from(batch.record_count().unsigned_abs()))
                .sum()
        };
        next = end;
    }
    Ok(saved.log_end.abs_diff(from).saturating_sub(records))
}
