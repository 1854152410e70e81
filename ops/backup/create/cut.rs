//! Ends all partitions of a backup, and the offsets of its groups, at one instant: its **cut**.
//!
//! Applications keep their positions in groups and in compacted topics. A position from a later
//! instant than the records would skip work after a restore.
//!
//! A gap in a compacted partition does not tell its age, and the records that replaced it may lie
//! beyond the cut. So that partition is copied further, and all others follow to a new cut. The
//! next pass reads only young records, which seldom have gaps.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use streambus_client::blocking::Client;

use super::TopicPattern;
use super::copies::Copies;
use super::survey::{Commits, Survey};
use crate::clock::now_ms;
use crate::cluster::logs::AllBounds;
use crate::cluster::{holds_schemas, logs};
use crate::notes::{Notes, Omission};
use crate::{BackupError, Connector};

const CUTS_MAX: u32 = 8;
/// How long one cut looks for an instant at which no transaction commits.
const SEARCH_TIME: Duration = Duration::from_secs(5);
const SEARCH_PAUSE: Duration = Duration::from_millis(5);

pub(super) struct CutSearch<'a> {
    pub(super) connector: &'a dyn Connector,
    pub(super) pattern: Option<&'a TopicPattern>,
    /// The topics of stored queries, which are copied already.
    pub(super) outputs: BTreeSet<String>,
}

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
            let (cut, commits) = self.find(client, survey, copies)?;
            // A position may stand for records in a partition that is younger than the survey.
            let has_grown = cuts_left > 0 && survey.add_partitions(client, self)?;
            copies.include(&survey.contents.topics);
            copies.advance_to(&cut, began_ms)?;
            let (mut is_overtaken, mut ahead) = (false, BTreeSet::new());
            for (partition, bounds) in &cut {
                let saved = copies.copied(partition).unwrap_or(*bounds);
                is_overtaken |= saved != *bounds;
                if saved.high_watermark > bounds.high_watermark {
                    ahead.insert(partition.topic.to_string());
                }
            }
            if cuts_left == 0 || !(has_grown || is_overtaken) {
                for topic in ahead {
                    notes.omit(Omission::BeyondCut(topic));
                }
                if commits == Commits::Running {
                    notes.omit(Omission::BusyCut);
                }
                break;
            }
        }
        Ok(())
    }

    fn covers(&self, topic: &str) -> bool {
        !self.outputs.contains(topic) && !holds_schemas(topic)
    }

    /// Reads the groups, and then the ends. A commit at that time is listed by its coordinator, or
    /// leaves a marker between `before` and the cut. Without either, the cut tears nothing.
    fn find(
        &self,
        client: &mut Client,
        survey: &mut Survey,
        copies: &mut Copies<'_>,
    ) -> Result<(AllBounds, Commits), BackupError> {
        let mut deadline = None;
        let commits = loop {
            let before = copies.bounds(client, |topic| self.covers(topic))?;
            // The first answer may have waited for a leader.
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + SEARCH_TIME);
            match survey.update_groups(client, self) {
                Commits::Unknown => break Commits::Unknown,
                Commits::Running => {}
                Commits::Resting => {
                    let cut = self.ends(client, survey, copies)?;
                    if logs::lacks_markers(client, [&before, &cut], deadline) {
                        return Ok((cut, Commits::Resting));
                    }
                }
            }
            if Instant::now() >= deadline {
                break Commits::Running;
            }
            std::thread::sleep(SEARCH_PAUSE);
        };
        let bounds = copies.bounds(client, |topic| self.covers(topic))?;
        logs::await_markers(client, &bounds);
        Ok((self.ends(client, survey, copies)?, commits))
    }

    /// Leaders answer one after the other. Compacted topics are asked first, for their positions.
    fn ends(
        &self,
        client: &mut Client,
        survey: &Survey,
        copies: &mut Copies<'_>,
    ) -> Result<AllBounds, BackupError> {
        let (topics, mut ends) = (survey.contents.topics_by_name(), AllBounds::new());
        for is_compacted in [true, false] {
            ends.append(&mut copies.bounds(client, |name| {
                self.covers(name) && topics[name].delete_retention_ms.is_some() == is_compacted
            })?);
        }
        Ok(ends)
    }
}
