//! Copies everything except records from a source: topics, views, configs, group offsets, ACLs and
//! tenants. Also measures the lag, and runs the link's job.
//!
//! Only the node that leads the status topic does this, in one round each second. Every step
//! compares both clusters and corrects the difference, so the next leader can take over at any
//! point.

mod acls;
mod cuts;
mod fronts;
mod groups;
mod promote;
mod quotas;
mod schemas;
mod share_groups;
mod starts;
mod tenants;
mod topics;
mod verify;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use streambus_client::blocking::Offsets;
use streambus_client::gathered::Gap;
use streambus_client::mirror::{MirrorState, MirroredTopic, Mirrors};
use streambus_client::partition::TopicPartition;
use streambus_client::router::{ClusterView, Topic};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::inserted::Inserted;

use crate::error::{MirrorError, Result};
use crate::link::{ActiveLink, LocalClient};
use crate::options::{
    Job, JobKind, LinkEnding, LinkOptions, edit_link_options, find_link, latest_mirrors,
    topics_of_link,
};
use crate::requests::{available_high_watermarks, now_ms, partitions_of};
use crate::rewind::has_stopped_on_error;
use crate::source::SourceClient;
use crate::status::{JobState, JobStatus, LinkStatus};
use crate::{identity, status};

pub(crate) use schemas::{UncopiedState, hidden_schemas_note, uncopied_state};
pub(crate) use topics::{create_mirror_topic, plan_new_topics, topics_mirrored_from};

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The interval while a job runs. It is short, because producers wait during a promotion.
const JOB_ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// How often settings and ACLs are compared.
const SETTINGS_EVERY: Duration = Duration::from_secs(3);
/// The most notes of one kind. The others are counted.
const NOTES_MAX: usize = 1_000;

/// The state of the one node that follows a link. This is no follower replica in Kafka's sense.
struct LinkFollower {
    link: Arc<ActiveLink>,
    local: LocalClient,
    source: SourceClient,
    /// What each round writes to the status topic.
    status: LinkStatus,
    /// The notes for the status, by kind. Each step replaces the notes of its own kind.
    notes: BTreeMap<&'static str, Vec<String>>,
    /// By topic. A busy mirror is always a little behind, so its lag in time is measured by when it
    /// reaches earlier ends of the source.
    lag_targets: BTreeMap<String, SourceEnds>,
    /// For each mirror that the source does not list, the time when that was first seen.
    missing_since: BTreeMap<String, Instant>,
    /// Whether the source had topics to create in this round.
    has_new_topics: bool,
    /// Whether the cluster has version 6, from which on a failover can rewind to a cut.
    has_sixth_version: bool,
    cuts: cuts::Cuts,
    log_starts: fronts::LogStarts,
    groups: groups::GroupPass,
    tenants: tenants::Tenants,
    views: views::FollowedViews,
    resource_names: acls::KnownNames,
    /// Why ACLs, tenants, views or configs may be out of date. A promotion waits while this is set.
    promotion_blocker: Option<String>,
    settings_compared: Option<Instant>,
    tenants_counted: Option<Instant>,
    schemas_probed: Option<Instant>,
    promotion: Option<promote::Promotion>,
    verification: Option<verify::Verification>,
}

/// The source's high watermarks at one time, which the mirror has yet to reach.
struct SourceEnds {
    read_ms: i64,
    ends: Offsets,
}

/// What one round has read from both clusters.
struct RoundSnapshot {
    /// The source's metadata, with its topics sorted by name.
    view: ClusterView,
    /// The topics of the link that are still mirrors.
    topics: Vec<MirroredTopic>,
    /// The high watermarks at the source and here. Partitions without a leader are missing.
    source_ends: Offsets,
    local_ends: Offsets,
}

impl RoundSnapshot {
    /// The topic at the source that a mirror copies. `None` if it was deleted or created again.
    fn source_topic(&self, topic: &MirroredTopic) -> Option<&Topic> {
        let place = self
            .view
            .topics
            .binary_search_by(|one| (*one.name).cmp(&topic.name));
        let found = self.view.topics.get(place.ok()?);
        found.filter(|one| one.id == topic.source.topic_id)
    }

    /// All partitions that the source has of these topics. The mirrors may still have fewer.
    fn partitions(&self, topics: &[MirroredTopic]) -> Vec<TopicPartition> {
        let sources = topics.iter().filter_map(|topic| self.source_topic(topic));
        sources.flat_map(partitions_of).collect()
    }

    /// Whether each local high watermark is at or beyond its offset in `ends`.
    fn has_reached(&self, ends: &Offsets) -> bool {
        ends.iter()
            .all(|(partition, end)| self.local_ends.get(partition) >= Some(end))
    }
}

fn lag_notes(source_gaps: &[Gap], local_gaps: &[Gap]) -> Vec<String> {
    let at_source = source_gaps
        .iter()
        .map(|gap| format!("the lag leaves out, at the source, {gap}"));
    let here = local_gaps
        .iter()
        .map(|gap| format!("the lag leaves out {gap}"));
    at_source.chain(here).collect()
}

/// The follower's thread. Every node has one, but only the leader of the status topic runs rounds.
pub(crate) fn run(link: &Arc<ActiveLink>) {
    let mut local = LocalClient::new(&link.entry);
    let mut follower = None::<LinkFollower>;
    while !link.is_shut_down() {
        let outcome = match local.client().and_then(status::leads_status_topic) {
            Ok(true) => match &mut follower {
                Some(follower) => follower.run_round(),
                None => LinkFollower::new(link).and_then(|new| follower.insert(new).run_round()),
            },
            Ok(false) => {
                follower = None;
                link.set_rewind_time_ms(None);
                Ok(())
            }
            Err(error) => Err(error),
        };
        if let Err(error) = outcome {
            link.record_failure(&error);
        }
        let job = follower.as_ref().and_then(|it| it.status.job.as_ref());
        let is_busy = job.is_some_and(|job| job.state == JobState::Running);
        std::thread::sleep(if is_busy {
            JOB_ROUND_INTERVAL
        } else {
            ROUND_INTERVAL
        });
    }
}

impl LinkFollower {
    fn new(link: &Arc<ActiveLink>) -> Result<LinkFollower> {
        let mut local = LocalClient::new(&link.entry);
        let status = status::read_link_status(local.client()?, &link.name, link.created_ms)?;
        Ok(LinkFollower {
            link: Arc::clone(link),
            views: views::FollowedViews::read(local.client()?, &link.name)?,
            local,
            source: SourceClient::new(link.settings.source.clone(), link),
            // The previous follower's notes stay until one round has reached the source, because a
            // failover reports them.
            notes: status
                .iter()
                .map(|it| ("earlier", it.notes.clone()))
                .collect(),
            status: status.unwrap_or_default(),
            lag_targets: BTreeMap::new(),
            missing_since: BTreeMap::new(),
            has_new_topics: false,
            has_sixth_version: false,
            cuts: cuts::Cuts::default(),
            log_starts: fronts::LogStarts::default(),
            groups: groups::GroupPass::default(),
            tenants: tenants::Tenants::default(),
            resource_names: acls::KnownNames::new(),
            promotion_blocker: None,
            settings_compared: None,
            tenants_counted: None,
            schemas_probed: None,
            promotion: None,
            verification: None,
        })
    }

    /// Replaces the notes of one kind.
    fn set_notes(&mut self, kind: &'static str, mut notes: Vec<String>) {
        if notes.len() > NOTES_MAX {
            let more = notes.split_off(NOTES_MAX).len();
            notes.push(format!("and {more} more notes about {kind}"));
        }
        self.notes.insert(kind, notes);
    }

    /// Follows the source once, advances the job and the cut, and stores the status.
    fn run_round(&mut self) -> Result<()> {
        let mirrors = latest_mirrors(self.local.client()?, false)?;
        let Ok(link) = find_link(&mirrors, &self.link.name) else {
            return Ok(());
        };
        let options = LinkOptions::from_link(link)?;
        // The supervisor is about to replace this follower.
        if options.created_ms != self.link.created_ms || options.settings != self.link.settings {
            return Ok(());
        }
        self.status.created_ms = options.created_ms;
        self.status.revision = link.revision;
        self.status.checked_ms = now_ms();
        if options.ending.is_some() {
            let Some(job) = options.job.filter(|job| job.kind == JobKind::Verify) else {
                return Ok(());
            };
            self.advance_job(
                &job,
                &Err(MirrorError::Conflict("the link has ended".to_owned())),
            );
            status::write(self.local.client()?, &self.link.name, &self.status)?;
            return self.remove_finished_job(&job);
        }
        self.record_stop_reasons(&mirrors);
        if !self.has_sixth_version {
            let version = self.local.client()?.cluster_version()?;
            self.has_sixth_version = version >= Some(6);
        }
        let view = self.fetch_source_metadata(&mirrors);
        self.status.is_source_down = view.is_err();
        let snapshot = view.and_then(|view| self.follow_source(view, &mirrors, options.is_paused));
        let failure = snapshot.as_ref().err().map(ToString::to_string);
        self.status.error = failure.or_else(|| self.link.persistent_failure());
        if let Some(job) = &options.job {
            self.advance_job(job, &snapshot);
        } else {
            self.promotion = None;
            self.verification = None;
            // The link no longer has the job, so only a finished job's result stays in the status.
            self.status
                .job
                .take_if(|job| job.state == JobState::Running);
        }
        // The round may have created topics, or waited long for the source.
        let mirrors = latest_mirrors(self.local.client()?, false)?;
        let advanced = self.advance_cut(&mirrors);
        self.status.notes = self.distinct_notes();
        status::write(self.local.client()?, &self.link.name, &self.status)?;
        if let Some(job) = &options.job {
            self.remove_finished_job(job)?;
        }
        advanced?;
        self.raise_floors(&mirrors)
    }

    /// The notes of all kinds, without repetitions.
    fn distinct_notes(&self) -> Vec<String> {
        let mut seen = BTreeSet::new();
        let mut notes = Vec::new();
        for note in self.notes.values().flatten() {
            if seen.insert(note) {
                notes.push(note.clone());
            }
        }
        notes
    }

    /// Another cluster at the source's address fails this like a source that is down.
    fn fetch_source_metadata(&mut self, mirrors: &Mirrors) -> Result<ClusterView> {
        let pinned = self
            .status
            .source
            .as_ref()
            .filter(|(address, _)| *address == self.link.settings.source);
        self.source.request(|client| {
            let view = client.metadata(None)?;
            let topics = topics_of_link(mirrors, &self.link.name);
            identity::check_cluster_id(&view, topics, pinned.map(|(_, id)| &**id))?;
            Ok(view)
        })
    }

    /// Copies the reasons of stopped topics into the status, where they survive a switch.
    fn record_stop_reasons(&mut self, mirrors: &Mirrors) {
        for topic in topics_of_link(mirrors, &self.link.name) {
            if let Some(status) = self
                .status
                .topics
                .get_mut(&topic.name)
                .filter(|_| topic.state.is_mirror() && !topic.state.is_unsettled())
            {
                status.stop = has_stopped_on_error(topic).then(|| topic.reason.clone());
            }
        }
    }

    /// Stores the notes of a step that copies configs or access rights. If the step has failed, its
    /// error becomes the note, and blocks a promotion unless a cluster has refused for good.
    fn record_step_outcome(&mut self, kind: &'static str, outcome: Result<Vec<String>>) {
        let notes = match outcome {
            Ok(notes) => notes,
            Err(error) => {
                let note = format!("{kind} do not follow: {error}");
                let is_permanent = matches!(error, MirrorError::Client(cause) if !cause.may_pass());
                if !is_permanent {
                    self.promotion_blocker = Some(note.clone());
                }
                vec![note]
            }
        };
        self.set_notes(kind, notes);
    }

    /// Copies topics, configs, access rights and group offsets, and takes a cut. A paused link only
    /// measures its lag.
    fn follow_source(
        &mut self,
        mut view: ClusterView,
        mirrors: &Mirrors,
        is_paused: bool,
    ) -> Result<RoundSnapshot> {
        view.topics
            .sort_unstable_by(|one, other| one.name.cmp(&other.name));
        let has_changed = self.follow_topics(&view, mirrors, is_paused)?;
        if let Some(id) = view.cluster_id.clone() {
            self.status.source = Some((self.link.settings.source.clone(), id));
        }
        self.note_hidden_schemas(&view)?;
        let newer = has_changed
            .then(|| latest_mirrors(self.local.client()?, false))
            .transpose()?;
        let mut topics = topics_of_link(newer.as_ref().unwrap_or(mirrors), &self.link.name);
        topics.retain(|topic| topic.state.is_mirror());
        let mut snapshot = RoundSnapshot {
            view,
            topics: topics.into_iter().cloned().collect(),
            source_ends: Offsets::new(),
            local_ends: Offsets::new(),
        };
        let began_ms = now_ms();
        self.measure_lag(&mut snapshot)?;
        self.clear_group_risks(&snapshot, began_ms);
        self.record_empty_partitions(&snapshot)?;
        if is_paused {
            return Ok(snapshot);
        }
        if has_changed
            || self
                .settings_compared
                .is_none_or(|at| at.elapsed() > SETTINGS_EVERY)
        {
            self.follow_configs_and_access(&snapshot);
        }
        let reads = self.read_next_groups(&snapshot);
        // The cut comes between reading and committing the offsets. So the cut names each group
        // whose offsets a transaction had moved before they were read.
        self.take_cut(&snapshot);
        let notes = reads
            .and_then(|reads| self.apply_group_updates(&snapshot, reads))
            .unwrap_or_else(|error| vec![format!("the offsets of groups do not follow: {error}")]);
        self.set_notes("groups", notes);
        self.notes.remove("earlier");
        Ok(snapshot)
    }

    /// Copies topic configs, tenants, ACLs, views and record deletions.
    fn follow_configs_and_access(&mut self, snapshot: &RoundSnapshot) {
        self.promotion_blocker = None;
        let outcome = self.follow_settings(snapshot);
        self.record_step_outcome("settings", outcome);
        let has_acls = self.follow_tenants_and_acls(&snapshot.view);
        let outcome = self.follow_views(snapshot, has_acls);
        self.record_step_outcome("views", outcome);
        if let Ok(notes) = self.check_group_listing() {
            self.set_notes("hidden groups", notes);
        }
        if self.link.settings.deletions {
            let outcome = self.follow_deletions(snapshot);
            self.record_step_outcome("deletions", outcome);
        }
        self.settings_compared = Some(Instant::now());
    }

    /// Copies tenants and ACLs. Returns whether this cluster now has all ACLs that the link copies.
    fn follow_tenants_and_acls(&mut self, view: &ClusterView) -> bool {
        if self.link.settings.tenants.is_empty() {
            self.note_uncopied_tenants();
        } else {
            // As a conflict, even a permanent refusal blocks a promotion.
            let outcome = self
                .follow_tenants(view)
                .map_err(|error| MirrorError::Conflict(error.to_string()));
            self.record_step_outcome("tenants", outcome);
        }
        let outcome = self.follow_acls(view);
        let has_acls = match &outcome {
            Err(MirrorError::Client(error)) => error.code() == Some(ErrorCode::SecurityDisabled),
            other => other.is_ok(),
        };
        self.record_step_outcome("ACLs", outcome);
        has_acls
    }

    /// Reads the high watermarks of both clusters into `snapshot`, the source's first. Then updates
    /// the lag of each topic in the status.
    fn measure_lag(&mut self, snapshot: &mut RoundSnapshot) -> Result<()> {
        let partitions = snapshot.partitions(&snapshot.topics);
        let now_ms = now_ms();
        let (source_ends, source_gaps) = self.source.request(|client| {
            let ends = schemas::ends_with_schemas_last(client, &partitions);
            identity::confirm_same_cluster(client, &snapshot.view)?;
            Ok(ends)
        })?;
        let local = self.local.client()?;
        let names: Vec<&str> = snapshot
            .topics
            .iter()
            .map(|topic| topic.name.as_str())
            .collect();
        local.metadata(Some(&names))?;
        let (local_ends, local_gaps) = available_high_watermarks(local, &partitions).partial();
        snapshot.source_ends = source_ends;
        snapshot.local_ends = local_ends;
        self.set_notes("lag", lag_notes(&source_gaps, &local_gaps));
        self.track_log_starts(snapshot)?;
        let mut targets = std::mem::take(&mut self.lag_targets);
        for topic in &snapshot.topics {
            let target = targets.remove(&topic.name);
            self.update_topic_lag(snapshot, topic, target, now_ms);
        }
        self.status
            .topics
            .retain(|name, _| names.binary_search(&name.as_str()).is_ok());
        Ok(())
    }

    /// Updates one topic's lag in records and in time. `target` comes from an earlier round.
    ///
    /// For example, with one partition:
    ///
    /// 1. At 10 s, the source ends at 500 and the mirror at 400. The target becomes 500 at 10 s.
    /// 2. At 11 s, the ends are 600 and 480. The target stays.
    /// 3. At 12 s, the ends are 700 and 590. The mirror has all that the source had at 10 s, so
    ///    `reached_ms` becomes 10 s, and the next target is 700 at 12 s.
    fn update_topic_lag(
        &mut self,
        snapshot: &RoundSnapshot,
        topic: &MirroredTopic,
        mut target: Option<SourceEnds>,
        now_ms: i64,
    ) {
        let Some(source) = snapshot.source_topic(topic) else {
            return;
        };
        let status = self.status.topics.entry(topic.name.clone()).or_default();
        let epochs = source.partitions.values().map(|one| one.leader_epoch.0);
        status.source_epoch = epochs.max().unwrap_or(0);
        let with_source_end = |partition: TopicPartition| {
            Some((partition.clone(), *snapshot.source_ends.get(&partition)?))
        };
        let ends: Offsets = partitions_of(source).filter_map(with_source_end).inserted();
        status
            .source_ends
            .extend(ends.iter().map(|(partition, end)| (partition.index, end.0)));
        let lag = |(partition, source_end): (&TopicPartition, &Offset)| {
            let local_end = if partition.index < topic.partition_count {
                snapshot.local_ends.get(partition)?.0
            } else {
                0
            };
            Some((source_end.0 - local_end).max(0))
        };
        status.lag_records = ends.iter().filter_map(lag).sum();
        if status.reached_ms == 0 {
            status.reached_ms = now_ms;
            status.is_first_copy = true;
        }
        if let Some(reached) = target.take_if(|it| snapshot.has_reached(&it.ends)) {
            status.reached_ms = reached.read_ms;
            status.is_first_copy = false;
        }
        let is_measurable =
            ends.len() == source.partitions.len() && topic.state != MirrorState::Stopped;
        if is_measurable && snapshot.has_reached(&ends) {
            status.reached_ms = now_ms;
            status.is_first_copy = false;
            return;
        }
        if is_measurable && target.is_none() {
            target = Some(SourceEnds {
                read_ms: now_ms,
                ends,
            });
        }
        if let Some(target) = target {
            self.lag_targets.insert(topic.name.clone(), target);
        }
    }

    /// Takes the link's job one step further.
    fn advance_job(&mut self, job: &Job, snapshot: &Result<RoundSnapshot>) {
        let mut status = match self.status.job.take() {
            Some(status) if status.id == job.id => status,
            _ => {
                self.promotion = None;
                self.verification = None;
                JobStatus::started(job)
            }
        };
        if status.state == JobState::Running {
            match job.kind {
                JobKind::Promote => self.advance_promotion(job, snapshot, &mut status),
                JobKind::Verify => self.advance_verification(job, &mut status),
            }
            status.ended_ms = (status.state != JobState::Running).then(now_ms);
        }
        self.status.job = Some(status);
    }

    /// Removes a finished job from the link. The status with its result must be stored already. A
    /// successful promotion of all topics also ends the link.
    fn remove_finished_job(&mut self, job: &Job) -> Result<()> {
        let Some(status) = self
            .status
            .job
            .as_ref()
            .filter(|it| it.state != JobState::Running)
        else {
            return Ok(());
        };
        let client = self.local.client()?;
        let mirrors = latest_mirrors(client, false)?;
        let has_mirrors = topics_of_link(&mirrors, &self.link.name)
            .iter()
            .any(|it| it.state.is_mirror());
        let ends_link = job.kind == JobKind::Promote && job.topics.is_none() && !has_mirrors;
        let ends_link = ends_link && status.state == JobState::Done;
        edit_link_options(client, &self.link.name, |options, _| {
            if options.job.as_ref() == Some(job) {
                options.job = None;
                if ends_link {
                    options.ending = Some(LinkEnding::Promoted);
                }
            }
            Ok(())
        })
    }
}
