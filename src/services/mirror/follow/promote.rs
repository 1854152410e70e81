//! The planned switch: waits until the source takes no more records and the mirror has them all.
//!
//! Each round starts from the first step, and ends at the first step that must wait.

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

/// If the source cannot be made read-only, it must take no record for this long before the switch.
const QUIET_PERIOD: Duration = Duration::from_secs(3);

/// What a promotion remembers between rounds. A node that takes over starts without it.
pub(super) struct Promotion {
    began: Instant,
    /// The source's ends when the promotion began. The source stays writable until the mirror has
    /// reached them, so that producers are not blocked while a backlog is copied.
    backlog: Option<Offsets>,
    unchanged_ends: Option<UnchangedEnds>,
    /// Whether all topics are read-only at the source.
    is_frozen: bool,
}

/// The source's high watermarks in the last round, and since when they have not moved.
struct UnchangedEnds {
    ends: Offsets,
    since: Instant,
}

/// Why a promotion does not end in this round.
enum PromotionBlocker {
    /// Try again in the next round, until the job's timeout. Any error of a request means this.
    Wait(String),
    /// Give up now.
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

/// The first partition that `one` lacks, or whose offset differs between `one` and `other`.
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
    /// Runs one round of a promotion, and writes its progress or its result to `status`.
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
        status.state = JobState::Failed;
        status.message = format!("{failure}; {undone}");
    }

    /// After a failure, makes the source's topics writable again unless their mirrors have begun to
    /// switch. Returns a sentence for the job's message.
    fn unfreeze_source(&mut self, job: &Job) -> Result<String> {
        let chosen = Pattern::topics_or_all(job.topics.as_deref())?;
        let mirrors = latest_mirrors(self.local.client()?, false)?;
        let mut topics = topics_of_link(&mirrors, &self.link.name);
        topics.retain(|it| {
            it.state.is_mirror() && it.state != MirrorState::Switching && chosen.matches(&it.name)
        });
        let reason = self.freeze_reason()?;
        let source = self.source.client()?;
        let source_topics = match source.describe_mirrors(&MirrorQuery::default()) {
            Err(ClientError::Unsupported(_) | ClientError::Refused { .. }) => Vec::new(),
            other => other?.topics,
        };
        for topic in source_topics
            .iter()
            .filter(|it| it.state == MirrorState::ReadOnly && it.reason == reason)
        {
            if topics.iter().any(|mirror| mirror.name == topic.name) {
                source.alter_mirror(&topic.name, &MirrorChange::Unfreeze, false)?;
            }
        }
        Ok("the topics that have not switched go on mirroring".to_owned())
    }

    /// The reason that the source stores with each topic that this link makes read-only. An
    /// unfreeze recognizes its own topics by this text.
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

    /// Switches the job's topics if they are ready.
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
            // The job keeps these notes, because the link forgets the topics that have switched.
            status
                .notes
                .extend(self.log_start_notes(&topics).into_iter().take(NOTES_MAX));
        }
        let local = self.local.client()?;
        for topic in &topics {
            let topic_status = self.status.topics.get(&topic.name);
            let source_epoch = topic_status.map(|it| LeaderEpoch(it.source_epoch));
            local.alter_mirror(&topic.name, &MirrorChange::Switch { source_epoch }, false)?;
        }
        for topic in topics.iter().chain(&already_switching) {
            local.settle_mirror(&topic.name)?;
        }
        status.message = self.completion_message(job, snapshot, &partitions)?;
        status.state = JobState::Done;
        if !promotion.is_frozen && !topics.is_empty() {
            self.check_for_late_records(snapshot, &partitions, status)?;
        }
        Ok(())
    }

    /// Says what the promoted partitions have of the source's records, and which topics are absent.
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
        let linked = self.link.topics();
        let linked = linked.iter().chain(&snapshot.topics);
        let views = self.views.bases.pairs().map(|(view, _)| view);
        let linked: BTreeSet<&str> = linked.map(|it| &*it.name).chain(views).inserted();
        let selected = snapshot.view.topics.iter().filter(|it| {
            !it.is_internal && self.link.selection.has_topic(&it.name) && chosen.matches(&it.name)
        });
        let names = selected.map(|it| &*it.name);
        let absent: Vec<_> = names.filter(|name| !linked.contains(name)).collect();
        if absent.is_empty() {
            return Ok(verdict.to_owned());
        }
        let absent = abbreviated_list(absent.iter());
        Ok(format!("the link has no copy of {absent}; {verdict}"))
    }

    /// Succeeds once these topics can switch: all their records, configs, ACLs and group offsets
    /// are copied. Returns notes for the job.
    fn prepare_switch(
        &mut self,
        snapshot: &RoundSnapshot,
        topics: &[MirroredTopic],
        promotion: &mut Promotion,
    ) -> Result<Vec<String>, PromotionBlocker> {
        // A schemas topic stays writable at the source while a topic that uses it stays there.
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
                    !it.is_view()
                        && may_use_schemas(&it.name, &topic.name)
                        && !leaving.contains(&*it.name)
                })
        };
        let (staying_writable, to_freeze): (Vec<_>, Vec<_>) =
            topics.iter().cloned().partition(is_shared);
        self.await_drained(
            snapshot,
            &to_freeze,
            &snapshot.partitions(&to_freeze),
            promotion,
        )?;
        // The users are compared now, however recent the last comparison is.
        self.tenants.users_compared = None;
        self.follow_configs_and_access(snapshot);
        if let Some(reason) = self.promotion_blocker.take() {
            return wait(reason);
        }
        let mut partitions = snapshot.partitions(topics);
        let with_local_end =
            |it: &TopicPartition| Some((it.clone(), *snapshot.local_ends.get(it)?));
        let mut notes =
            self.copy_all_groups(&partitions.iter().filter_map(with_local_end).collect())?;
        notes.extend(staying_writable.iter().map(|it| {
            format!(
                "{} stays writable at the source for its other topics; from now on, neither registry gets the new schemas of the other",
                it.name
            )
        }));
        // Copying the offsets of many groups takes time, so the ends are compared once more. That
        // includes the schemas topics that do not switch, because each record needs its schema.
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

    /// For a source that could not be made read-only: fails the job if the source has taken records
    /// during the switch.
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

    /// Makes the source read-only once the backlog is copied. Succeeds once the source takes no
    /// more records and the mirror has them all. Does not block: the next round calls this again.
    fn await_drained(
        &mut self,
        snapshot: &RoundSnapshot,
        topics: &[MirroredTopic],
        partitions: &[TopicPartition],
        promotion: &mut Promotion,
    ) -> Result<(), PromotionBlocker> {
        let with_source_end =
            |it: &TopicPartition| Some((it.clone(), *snapshot.source_ends.get(it)?));
        let ends: Offsets = partitions.iter().filter_map(with_source_end).inserted();
        if let Some(silent) = partitions.iter().find(|it| !ends.contains_key(it)) {
            return wait(format!("the source does not answer for {silent}"));
        }
        let lag = |ends: &Offsets| {
            let lacking = ends.iter().map(|(it, end)| {
                (end.0
                    - snapshot
                        .local_ends
                        .get(it)
                        .map_or(0, |local_end| local_end.0))
                .max(0)
            });
            format!("the mirror lacks {} offsets", lacking.sum::<i64>())
        };
        let backlog = promotion.backlog.get_or_insert_with(|| ends.clone());
        if !snapshot.has_reached(backlog) {
            return wait(lag(&ends));
        }
        let was_frozen = promotion.is_frozen;
        promotion.is_frozen = self.freeze_source(topics)?;
        // The source may have added partitions just before the freeze. The next snapshot has them.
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
        let since = match &promotion.unchanged_ends {
            Some(earlier) if earlier.ends == ends => earlier.since,
            _ => Instant::now(),
        };
        promotion.unchanged_ends = Some(UnchangedEnds {
            ends: ends.clone(),
            since,
        });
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

    /// Makes the topics read-only at the source. Returns `false` if the source lacks that feature,
    /// if the link's user lacks the right, or if a source topic is a mirror itself.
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
