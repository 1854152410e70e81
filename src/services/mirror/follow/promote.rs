//! The planned switch: it waits until the source is at rest and the mirror has everything.
//!
//! Each round tries from the top and stops at the first thing that it must wait for.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use streambus_client::blocking::Offsets;
use streambus_client::consumer::Isolation;
use streambus_client::error::ClientError;
use streambus_client::mirror::{MirrorChange, MirrorQuery, MirrorState, MirroredTopic};
use streambus_client::partition::TopicPartition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::LeaderEpoch;
use streambus_proto::inserted::Inserted;

use super::{LinkFollower, NOTES_MAX, RoundSnapshot};
use crate::error::{MirrorError, Result};
use crate::options::{Job, latest_mirrors, topics_of_link};
use crate::pattern::Pattern;
use crate::requests::available_high_watermarks;
use crate::settings::{is_schemas_topic, may_use_schemas};
use crate::status::{JobState, JobStatus};
use crate::torn::abbreviated_list;

/// For this long a source that cannot be made read-only must take no record.
const QUIET_PERIOD: Duration = Duration::from_secs(3);

/// What a promotion remembers between rounds. A node that takes over starts without it.
pub(super) struct Promotion {
    began: Instant,
    /// The source's ends when it began. Producers go on until the mirror has reached them.
    backlog: Option<Offsets>,
    /// The source's ends, and since when they are so.
    unchanged_ends: Option<(Offsets, Instant)>,
    /// Whether the source has let all topics be made read-only.
    is_frozen: bool,
}

/// Why a promotion does not end in this round.
enum PromotionBlocker {
    Wait(String),
    Fail(String),
}

impl<E: Into<MirrorError>> From<E> for PromotionBlocker {
    fn from(error: E) -> PromotionBlocker {
        PromotionBlocker::Wait(error.into().to_string())
    }
}

fn wait<T>(reason: String) -> Result<T, PromotionBlocker> {
    Err(PromotionBlocker::Wait(reason))
}

/// The first partition whose offsets are not the same in both.
fn first_with_different_offset<'p>(
    partitions: &'p [TopicPartition],
    one: &Offsets,
    other: &Offsets,
) -> Option<&'p TopicPartition> {
    partitions
        .iter()
        .find(|it| !one.contains_key(it) || one.get(it) != other.get(it))
}

impl LinkFollower {
    pub(super) fn advance_promotion(
        &mut self,
        job: &Job,
        snapshot: &Result<RoundSnapshot>,
        status: &mut JobStatus,
    ) {
        let mut promotion = self.promotion.take().unwrap_or_else(|| Promotion {
            began: Instant::now(),
            backlog: None,
            unchanged_ends: None,
            is_frozen: false,
        });
        let outcome = match snapshot {
            Ok(snapshot) => self.try_promotion(job, snapshot, &mut promotion, status),
            Err(error) => wait(error.to_string()),
        };
        let is_late = promotion.began.elapsed() > Duration::from_millis(job.timeout_ms);
        self.promotion = Some(promotion);
        let failure = match outcome {
            Ok(()) => return,
            Err(PromotionBlocker::Wait(reason)) if !is_late => {
                status.message = reason;
                return;
            }
            Err(PromotionBlocker::Wait(reason)) => format!("the time is over: {reason}"),
            Err(PromotionBlocker::Fail(reason)) => reason,
        };
        let undone = self.unfreeze_source(job).unwrap_or_else(|error| {
            format!("topics at the source may be read-only ({error}); `streambus mirror unfreeze` there undoes that")
        });
        (status.state, status.message) = (JobState::Failed, format!("{failure}; {undone}"));
    }

    /// Lets the source take records again, in the topics that have not switched.
    fn unfreeze_source(&mut self, job: &Job) -> Result<String> {
        let chosen = Pattern::topics_or_all(job.topics.as_deref())?;
        let mirrors = latest_mirrors(self.local.client()?, false)?;
        let mut topics = topics_of_link(&mirrors, &self.link.name);
        topics.retain(|it| {
            it.state.is_mirror() && it.state != MirrorState::Switching && chosen.matches(&it.name)
        });
        let reason = self.freeze_reason()?;
        let source = self.source.client()?;
        let frozen = match source.describe_mirrors(&MirrorQuery::default()) {
            Err(ClientError::Unsupported(_) | ClientError::Refused { .. }) => Vec::new(),
            other => other?.topics,
        };
        for topic in frozen
            .iter()
            .filter(|it| it.state == MirrorState::ReadOnly && it.reason == reason)
        {
            if topics.iter().any(|own| own.name == topic.name) {
                source.alter_mirror(&topic.name, &MirrorChange::Unfreeze, false)?;
            }
        }
        Ok("the topics that have not switched go on mirroring".to_owned())
    }

    fn freeze_reason(&mut self) -> Result<String> {
        let cluster = self
            .local
            .client()?
            .router()
            .cluster_id()
            .unwrap_or_default();
        Ok(format!(
            "its mirror in cluster {cluster} is promoted through link {}",
            self.link.name
        ))
    }

    fn try_promotion(
        &mut self,
        job: &Job,
        snapshot: &RoundSnapshot,
        promotion: &mut Promotion,
        status: &mut JobStatus,
    ) -> Result<(), PromotionBlocker> {
        let chosen = Pattern::topics_or_all(job.topics.as_deref())?;
        let chosen = snapshot
            .topics
            .iter()
            .filter(|topic| chosen.matches(&topic.name));
        let (already_switching, topics): (Vec<_>, Vec<_>) = chosen
            .cloned()
            .partition(|it| it.state == MirrorState::Switching);
        for topic in &topics {
            let name = &topic.name;
            match topic.state {
                MirrorState::Stopped => {
                    let why = format!("topic {name} has stopped: {}", topic.reason);
                    return Err(PromotionBlocker::Fail(why));
                }
                MirrorState::Mirroring if snapshot.source_topic(topic).is_some() => {}
                MirrorState::Mirroring => {
                    return wait(format!("the source does not list topic {name}"));
                }
                state => return wait(format!("topic {name} is {state}")),
            }
        }
        if job.topics.is_none() && self.has_new_topics {
            return wait(
                "the source has topics that are not mirrored yet; see the link's notes".to_owned(),
            );
        }
        let partitions = snapshot.partitions(&topics);
        if !topics.is_empty() {
            status.notes = self.prepare_switch(snapshot, &topics, promotion)?;
            // The link forgets the topics that have switched.
            status
                .notes
                .extend(self.log_start_notes(&topics).into_iter().take(NOTES_MAX));
        }
        let local = self.local.client()?;
        for topic in &topics {
            let known = self.status.topics.get(&topic.name);
            let source_epoch = known.map(|it| LeaderEpoch(it.source_epoch));
            local.alter_mirror(&topic.name, &MirrorChange::Switch { source_epoch }, false)?;
        }
        for topic in topics.iter().chain(&already_switching) {
            local.settle_mirror(&topic.name)?;
        }
        let verdict = self.completion_message(job, snapshot, &partitions)?;
        (status.state, status.message) = (JobState::Done, verdict);
        if !promotion.is_frozen && !topics.is_empty() {
            self.check_for_late_records(snapshot, &partitions, status)?;
        }
        Ok(())
    }

    /// What the mirror has after a promotion of these partitions, and what it lacks.
    fn completion_message(
        &self,
        job: &Job,
        snapshot: &RoundSnapshot,
        partitions: &[TopicPartition],
    ) -> Result<String> {
        let removed = &self.log_starts.removed;
        let verdict = if partitions.iter().any(|it| removed.contains_key(it)) {
            "the promoted topics have reached their ends at the source, and lack some of their oldest records"
        } else {
            "the promoted topics have every record of the source"
        };
        let chosen = Pattern::topics_or_all(job.topics.as_deref())?;
        let known = self.link.topics();
        let known = known.iter().chain(&snapshot.topics);
        let known: BTreeSet<&str> = known.map(|it| &*it.name).inserted();
        let selected = snapshot.view.topics.iter().filter(|it| {
            !it.is_internal && self.link.selection.has_topic(&it.name) && chosen.matches(&it.name)
        });
        let names = selected.map(|it| &*it.name);
        let absent: Vec<_> = names.filter(|name| !known.contains(name)).collect();
        if absent.is_empty() {
            return Ok(verdict.to_owned());
        }
        let absent = abbreviated_list(absent.iter());
        Ok(format!("the link has no copy of {absent}; {verdict}"))
    }

    /// Succeeds once these topics can switch. Returns notes.
    fn prepare_switch(
        &mut self,
        snapshot: &RoundSnapshot,
        topics: &[MirroredTopic],
        promotion: &mut Promotion,
    ) -> Result<Vec<String>, PromotionBlocker> {
        // A registry stays writable while topics that use it stay at the source.
        let mut leaving: BTreeSet<_> = self
            .link
            .topics()
            .iter()
            .filter(|it| !it.state.is_mirror())
            .map(|it| it.name.clone())
            .inserted();
        leaving.extend(topics.iter().map(|topic| topic.name.clone()));
        let is_shared = |topic: &MirroredTopic| {
            is_schemas_topic(&topic.name)
                && snapshot.view.topics.iter().any(|it| {
                    may_use_schemas(&it.name, &topic.name) && !leaving.contains(&*it.name)
                })
        };
        let (shared, frozen): (Vec<_>, Vec<_>) = topics.iter().cloned().partition(is_shared);
        self.await_drained(
            snapshot,
            (&frozen, &snapshot.partitions(&frozen)),
            promotion,
        )?;
        self.tenants.users_compared = None;
        self.follow_configs_and_access(snapshot);
        self.promotion_blocker.take().map_or(Ok(()), wait)?;
        let mut partitions = snapshot.partitions(topics);
        let known = |it: &TopicPartition| Some((it.clone(), *snapshot.local_ends.get(it)?));
        let mut notes = self.copy_all_groups(&partitions.iter().filter_map(known).collect())?;
        let consequence = if self.local.client()?.cluster_version()? >= Some(3) {
            "neither registry gets the new schemas of the other"
        } else {
            "both registries give out the same ids to different schemas"
        };
        notes.extend(shared.iter().map(|it| {
            format!(
                "{} stays writable at the source for its other topics; from now on, {consequence}",
                it.name
            )
        }));
        // The offsets of many groups take their time. And each record needs its schema.
        let schemas = snapshot.topics.iter().filter(|it| {
            is_schemas_topic(&it.name)
                && it.state == MirrorState::Mirroring
                && !leaving.contains(&it.name)
        });
        partitions.extend(snapshot.partitions(&schemas.cloned().collect::<Vec<_>>()));
        let ends = available_high_watermarks(self.source.client()?, &partitions).whole()?;
        if let Some(moved) = first_with_different_offset(&partitions, &ends, &snapshot.local_ends) {
            return wait(format!(
                "the source still takes records in {moved}; stop its producers"
            ));
        }
        Ok(notes)
    }

    /// After the switch from a source that could not be made read-only.
    fn check_for_late_records(
        &mut self,
        snapshot: &RoundSnapshot,
        partitions: &[TopicPartition],
        status: &mut JobStatus,
    ) -> Result<()> {
        status
            .notes
            .push("the source still accepts records, and they are not copied any more; `streambus mirror verify` finds them".to_owned());
        let (ends, gaps) = self
            .source
            .client()?
            .end_offsets(partitions, Isolation::ReadUncommitted)
            .partial();
        let unknown = |gap| format!("the source may have taken more records in {gap}");
        status.notes.extend(gaps.iter().map(unknown));
        if let Some((late, _)) = ends
            .iter()
            .find(|(it, end)| snapshot.local_ends.get(it) < Some(end))
        {
            status.state = JobState::Failed;
            status.message = format!(
                "the topics have switched, but the source took more records in {late} meanwhile"
            );
        }
        Ok(())
    }

    /// Succeeds once the source takes no more records and the mirror has them all.
    fn await_drained(
        &mut self,
        snapshot: &RoundSnapshot,
        (topics, partitions): (&[MirroredTopic], &[TopicPartition]),
        promotion: &mut Promotion,
    ) -> Result<(), PromotionBlocker> {
        let known = |it: &TopicPartition| Some((it.clone(), *snapshot.source_ends.get(it)?));
        let ends: Offsets = partitions.iter().filter_map(known).inserted();
        if let Some(silent) = partitions.iter().find(|it| !ends.contains_key(it)) {
            return wait(format!("the source does not answer for {silent}"));
        }
        let lag = |ends: &Offsets| {
            let lacking = ends.iter().map(|(it, end)| {
                (end.0 - snapshot.local_ends.get(it).map_or(0, |own| own.0)).max(0)
            });
            format!("the mirror lacks {} offsets", lacking.sum::<i64>())
        };
        let backlog = promotion.backlog.get_or_insert_with(|| ends.clone());
        if !snapshot.has_reached(backlog) {
            return wait(lag(&ends));
        }
        let was_frozen = std::mem::replace(&mut promotion.is_frozen, self.freeze_source(topics)?);
        // The next survey has each partition that the source had before the freeze.
        if promotion.is_frozen && !was_frozen {
            return wait("the source has just become read-only".to_owned());
        }
        let source = self.source.client()?;
        let stable = source
            .end_offsets(partitions, Isolation::ReadCommitted)
            .whole()?;
        if let Some(open) = first_with_different_offset(partitions, &stable, &ends) {
            return wait(format!(
                "the source has an open transaction or new records in {open}; stop its producers"
            ));
        }
        let earlier = promotion.unchanged_ends.take();
        let since = earlier
            .filter(|(before, _)| *before == ends)
            .map_or_else(Instant::now, |(_, since)| since);
        promotion.unchanged_ends = Some((ends.clone(), since));
        if !promotion.is_frozen && since.elapsed() < QUIET_PERIOD {
            return wait(format!(
                "the source must take no record for {} s; stop its producers",
                QUIET_PERIOD.as_secs()
            ));
        }
        if first_with_different_offset(partitions, &ends, &snapshot.local_ends).is_some() {
            return wait(lag(&ends));
        }
        // A leader may have batches beyond its high watermark, or not have heard of the freeze.
        for partition in partitions.iter().filter(|_| promotion.is_frozen) {
            let position = source.mirror_position(partition)?;
            if ends.get(partition) != Some(&position.log_end)
                || position.last_stable_offset != position.log_end
            {
                return wait(format!("the source has new records in {partition}"));
            }
        }
        Ok(())
    }

    /// Makes the topics read-only at the source. Returns `false` if the source cannot do that, does
    /// not let the link's user, or is a mirror itself.
    fn freeze_source(&mut self, topics: &[MirroredTopic]) -> Result<bool> {
        let change = MirrorChange::Freeze(self.freeze_reason()?);
        let mut is_frozen = true;
        for topic in topics {
            match self
                .source
                .client()?
                .alter_mirror(&topic.name, &change, false)
            {
                Ok(()) => {}
                Err(ClientError::Refused { refusal, .. })
                    if refusal.code == ErrorCode::PolicyViolation =>
                {
                    is_frozen = false;
                }
                Err(error @ ClientError::Refused { .. }) if !error.may_pass() => {
                    return Ok(false);
                }
                Err(ClientError::Unsupported(_)) => return Ok(false),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(is_frozen)
    }
}
