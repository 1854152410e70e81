//! Ends all partitions of a backup, and the offsets of its groups, at one instant: its **cut**.
//!
//! Applications keep their positions in groups and in compacted topics. A position from a later
//! instant than the records would skip work after a restore.
//!
//! StreamBus takes a cut that no transaction crosses. Elsewhere the backup searches for an instant
//! at which none commits, and is marked if it finds none.
//!
//! A gap in a compacted partition does not tell its age, and the records that replaced it may lie
//! beyond the cut. So that partition is copied further, and all others follow to a new cut. The
//! next pass reads only young records, which seldom have gaps.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, Cut, CutTopic};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_telemetry::now_ms;

use super::TopicPattern;
use super::copies::Copies;
use super::survey::{Commits, Survey};
use crate::cluster::logs::AllBounds;
use crate::cluster::{holds_schemas, logs};
use crate::notes::{Notes, Omission};
use crate::{BackupError, Connector};

const CUTS_MAX: u32 = 8;
/// How long the cluster may refuse a cut. It has new leaders and coordinators sooner.
const REFUSALS_TIME: Duration = Duration::from_secs(15);
const REFUSAL_PAUSE: Duration = Duration::from_millis(50);
/// How long one cut looks for an instant at which no transaction commits.
const SEARCH_TIME: Duration = Duration::from_secs(5);
const SEARCH_PAUSE: Duration = Duration::from_millis(5);

pub(super) struct CutSearch<'a> {
    pub(super) connector: &'a dyn Connector,
    pub(super) pattern: Option<&'a TopicPattern>,
    /// The topics of stored queries, which are copied already, and their views.
    pub(super) outputs: BTreeSet<String>,
}

/// Where the partitions end, and why transactions may cross that.
type FoundCut = (AllBounds, Vec<Omission>);

impl CutSearch<'_> {
    /// Copies all topics except the outputs of queries and the schemas.
    pub(super) fn copy(
        &self,
        client: &mut Client,
        survey: &mut Survey,
        copies: &mut Copies<'_>,
        notes: &mut Notes<'_>,
    ) -> Result<(), BackupError> {
        for cuts_left in (0..CUTS_MAX).rev() {
            let began_ms = now_ms();
            let (cut, flaws) = match self.take(client, survey, copies)? {
                Some(found) => found,
                None => self.search(client, survey, copies)?,
            };
            // A position may stand for records in a partition that is younger than the survey.
            let has_grown = cuts_left > 0 && survey.add_partitions(client, self)?;
            copies.include(&survey.contents.topics);
            copies.advance_to(&cut, began_ms)?;
            let mut is_overtaken = false;
            let mut ahead = AllBounds::new();
            for (partition, bounds) in &cut {
                let saved = copies.copied(partition).unwrap_or(*bounds);
                is_overtaken |= saved != *bounds;
                if saved.high_watermark > bounds.high_watermark {
                    ahead.insert(partition.clone(), saved);
                }
            }
            if cuts_left == 0 || !(has_grown || is_overtaken) {
                name_topics_ahead(client, [&cut, &ahead], notes);
                for flaw in flaws {
                    notes.omit(flaw);
                }
                break;
            }
        }
        Ok(())
    }

    fn covers(&self, topic: &str) -> bool {
        !self.outputs.contains(topic) && !holds_schemas(topic)
    }

    /// Has the cluster take the cut. `None` if it cannot.
    fn take(
        &self,
        client: &mut Client,
        survey: &mut Survey,
        copies: &mut Copies<'_>,
    ) -> Result<Option<FoundCut>, BackupError> {
        if survey.lacks_cuts {
            return Ok(None);
        }
        // Groups without transactions only must not be newer than the cut.
        survey.update_groups(client, self);
        let mut deadline = None;
        loop {
            // This waits for leaders, and finds the topics that were deleted.
            let bounds = self.ends(client, survey, copies)?;
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + REFUSALS_TIME);
            let names: BTreeSet<&str> = bounds.keys().map(|it| &*it.topic).collect();
            let mut names = Vec::from_iter(names);
            names.retain(|name| copies.whole_topic(name).is_some());
            match client.impatiently(|client| client.take_cut(&names)) {
                Ok(cut) => {
                    survey.adopt_groups(&cut, self);
                    return Ok(Some(bounds_at(&cut, bounds)));
                }
                Err(error) if is_lasting(&error) || survey.lacks_groups => return Ok(None),
                Err(_) if Instant::now() >= deadline => return Ok(None),
                Err(_) => std::thread::sleep(REFUSAL_PAUSE),
            }
        }
    }

    /// Reads the groups, and then the ends, until no transaction has a marker meanwhile. Such a cut
    /// tears nothing if no earlier commit still lacks a marker. Either the coordinators say so, or
    /// all transactions that were open have ended.
    fn search(
        &self,
        client: &mut Client,
        survey: &mut Survey,
        copies: &mut Copies<'_>,
    ) -> Result<FoundCut, BackupError> {
        let mut deadline = None;
        loop {
            let before = copies.bounds(client, |topic| self.covers(topic))?;
            // The first answer may have waited for a leader.
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + SEARCH_TIME);
            let commits = survey.update_groups(client, self);
            let is_last = Instant::now() >= deadline;
            if commits != Commits::Running || is_last {
                let is_resting = commits == Commits::Resting || {
                    let bounds = copies.bounds(client, |topic| self.covers(topic))?;
                    logs::await_markers(client, &bounds).is_empty()
                };
                let cut = self.ends(client, survey, copies)?;
                if is_resting && logs::lacks_markers(client, [&before, &cut]) {
                    return Ok((cut, Vec::new()));
                }
                if Instant::now() >= deadline {
                    return Ok((cut, vec![Omission::BusyCut]));
                }
            }
            std::thread::sleep(SEARCH_PAUSE);
        }
    }

    /// Leaders answer one after the other. Compacted topics are asked first, for their positions.
    fn ends(
        &self,
        client: &mut Client,
        survey: &Survey,
        copies: &mut Copies<'_>,
    ) -> Result<AllBounds, BackupError> {
        let topics = survey.contents.topics_by_name();
        let mut ends = AllBounds::new();
        for is_compacted in [true, false] {
            ends.append(&mut copies.bounds(client, |name| {
                self.covers(name) && topics[name].delete_retention_ms.is_some() == is_compacted
            })?);
        }
        Ok(ends)
    }
}

/// Whether the cluster would refuse each further cut too.
fn is_lasting(error: &ClientError) -> bool {
    let lasting = [
        ErrorCode::UnsupportedVersion,
        ErrorCode::TopicAuthorizationFailed,
    ];
    matches!(error, ClientError::Unsupported(_))
        || error.code().is_some_and(|code| lasting.contains(&code))
}

/// Moves bounds that were read before a cut to its ends.
fn bounds_at(cut: &Cut, mut bounds: AllBounds) -> FoundCut {
    let mut uncovered = BTreeSet::new();
    for (name, topic) in &cut.topics {
        let mut is_covered = !topic.is_mirror;
        for (index, end) in (0..).zip(&topic.ends) {
            match bounds.get_mut(&TopicPartition::new(&**name, index)) {
                Some(known) => known.high_watermark = end.high_watermark.0.max(known.log_start),
                None => is_covered = false,
            }
        }
        if !is_covered && topic.has_transactions() {
            uncovered.insert(name.clone());
        }
    }
    // The cut leaves out each topic that has a partition without a leader.
    if cut.topics.values().any(CutTopic::has_transactions) {
        let all = bounds.keys().map(|partition| &*partition.topic);
        let left_out = all.filter(|name| !cut.topics.contains_key(*name));
        uncovered.extend(left_out.map(str::to_owned));
    }
    (bounds, uncovered.into_iter().map(Omission::Torn).collect())
}

/// Names the topics that were copied beyond the cut, and those of them with commits there.
fn name_topics_ahead(client: &mut Client, [cut, ahead]: [&AllBounds; 2], notes: &mut Notes<'_>) {
    let topics: BTreeSet<&str> = ahead.keys().map(|it| &*it.topic).collect();
    for topic in topics {
        notes.omit(Omission::BeyondCut(topic.to_owned()));
        let mut own = ahead.clone();
        own.retain(|partition, _| &*partition.topic == topic);
        if !logs::lacks_markers(client, [cut, &own]) {
            notes.omit(Omission::Torn(topic.to_owned()));
        }
    }
}
