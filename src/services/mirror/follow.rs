//! Follows all of a source but its records, measures the lag, and runs the link's job.
//!
//! Only the node that leads the status topic does this. Every step compares both sides and mends
//! the difference, so the next leader can take over at any point.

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

pub(crate) use schemas::{hidden_schemas_note, not_carried};
pub(crate) use topics::{create_mirror_topic, plan_new_topics, topics_mirrored_from};

const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The pause while a job runs. Producers wait during a promotion.
const JOB_ROUND_INTERVAL: Duration = Duration::from_millis(100);
/// How often settings and ACLs are compared.
const SETTINGS_EVERY: Duration = Duration::from_secs(3);
/// The most notes of one kind. The others are counted.
const NOTES_MAX: usize = 1_000;

/// The state of the node that follows a link.
struct LinkFollower {
    link: Arc<ActiveLink>,
    local: LocalClient,
    source: SourceClient,
    status: LinkStatus,
    notes: BTreeMap<&'static str, Vec<String>>,
    /// For each topic, ends of the source that the mirror has not reached, and their time.
    lag_targets: BTreeMap<String, (i64, Offsets)>,
    /// Since when the source does not list a topic.
    missing_since: BTreeMap<String, Instant>,
    /// Whether the source had topics to create in this round.
    has_new_topics: bool,
    /// Whether the status may have the fields of cluster version 4.
    has_fourth_version: bool,
    /// Whether a failover can go back to a cut.
    has_sixth_version: bool,
    cuts: cuts::Cuts,
    log_starts: fronts::LogStarts,
    groups: groups::GroupPass,
    tenants: tenants::Tenants,
    resource_names: acls::KnownNames,
    /// Why rights or settings may be behind. A promotion waits for them.
    promotion_blocker: Option<String>,
    settings_compared: Option<Instant>,
    tenants_counted: Option<Instant>,
    schemas_probed: Option<Instant>,
    promotion: Option<promote::Promotion>,
    verification: Option<verify::Verification>,
}

/// Both sides at one time.
struct RoundSnapshot {
    /// The source.
    view: ClusterView,
    /// The topics of the link that are still mirrors.
    topics: Vec<MirroredTopic>,
    /// The high watermarks at the source and here. Partitions without a leader are missing.
    source_ends: Offsets,
    local_ends: Offsets,
}

impl RoundSnapshot {
    /// The source of a mirror, unless it was deleted.
    fn source_topic(&self, topic: &MirroredTopic) -> Option<&Topic> {
        let place = self
            .view
            .topics
            .binary_search_by(|one| (*one.name).cmp(&topic.name));
        let found = self.view.topics.get(place.ok()?);
        found.filter(|one| one.id == topic.source.topic_id)
    }

    fn partitions(&self, topics: &[MirroredTopic]) -> Vec<TopicPartition> {
        let sources = topics.iter().filter_map(|topic| self.source_topic(topic));
        sources.flat_map(partitions_of).collect()
    }

    fn has_reached(&self, ends: &Offsets) -> bool {
        ends.iter()
            .all(|(partition, end)| self.local_ends.get(partition) >= Some(end))
    }
}

fn lag_notes(source_gaps: &[Gap], local_gaps: &[Gap]) -> Vec<String> {
    let source_gaps = source_gaps
        .iter()
        .map(|gap| format!("the lag leaves out, at the source, {gap}"));
    source_gaps
        .chain(
            local_gaps
                .iter()
                .map(|gap| format!("the lag leaves out {gap}")),
        )
        .collect()
}

/// The follower's thread. It runs on every node, and mostly waits.
pub(crate) fn run(link: &Arc<ActiveLink>) {
    let mut local = LocalClient::new(&link.entry);
    let mut follower = None::<LinkFollower>;
    while !link.is_shut_down() {
        let outcome = match local.client().and_then(status::leads_status_topic) {
            Ok(true) => match follower.take().map_or_else(|| LinkFollower::new(link), Ok) {
                Ok(found) => follower.insert(found).run_round(),
                Err(error) => Err(error),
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
            local,
            source: SourceClient::new(link.settings.source.clone(), link),
            // They stay while the source is down, because a failover reports them.
            notes: status
                .iter()
                .map(|it| ("earlier", it.notes.clone()))
                .collect(),
            status: status.unwrap_or_default(),
            lag_targets: BTreeMap::new(),
            missing_since: BTreeMap::new(),
            has_new_topics: false,
            has_fourth_version: false,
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

    fn set_notes(&mut self, kind: &'static str, mut notes: Vec<String>) {
        if notes.len() > NOTES_MAX {
            let more = notes.split_off(NOTES_MAX).len();
            notes.push(format!("and {more} more notes about {kind}"));
        }
        self.notes.insert(kind, notes);
    }

    fn run_round(&mut self) -> Result<()> {
        let mirrors = latest_mirrors(self.local.client()?, false)?;
        let Ok(link) = find_link(&mirrors, &self.link.name) else {
            return Ok(());
        };
        let options = LinkOptions::from_link(link)?;
        if options.created_ms != self.link.created_ms || options.settings != self.link.settings {
            return Ok(());
        }
        (self.status.created_ms, self.status.revision) = (options.created_ms, link.revision);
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
            self.has_fourth_version = version >= Some(4);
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
            (self.promotion, self.verification) = (None, None);
            self.status
                .job
                .take_if(|job| job.state == JobState::Running);
        }
        // The round may have created topics, or waited long for the source.
        let mirrors = latest_mirrors(self.local.client()?, false)?;
        let advanced = self.advance_cut(&mirrors);
        let mut seen = BTreeSet::new();
        self.status.notes = self
            .notes
            .values()
            .flatten()
            .filter(|note| seen.insert(*note))
            .cloned()
            .collect();
        status::write(self.local.client()?, &self.link.name, &self.status)?;
        options
            .job
            .map_or(Ok(()), |job| self.remove_finished_job(&job))?;
        advanced.and_then(|()| self.raise_floors(&mirrors))
    }

    /// Another cluster at the source's address counts as a source that is down.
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

    /// Notes the outcome of a step that follows rights or settings.
    fn record_step_outcome(&mut self, kind: &'static str, outcome: Result<Vec<String>>) {
        let notes = outcome.unwrap_or_else(|error| {
            let note = format!("{kind} do not follow: {error}");
            if !matches!(error, MirrorError::Client(cause) if !cause.may_pass()) {
                self.promotion_blocker = Some(note.clone());
            }
            vec![note]
        });
        self.set_notes(kind, notes);
    }

    fn follow_source(
        &mut self,
        mut view: ClusterView,
        mirrors: &Mirrors,
        is_paused: bool,
    ) -> Result<RoundSnapshot> {
        view.topics
            .sort_unstable_by(|one, other| one.name.cmp(&other.name));
        let has_changed = self.follow_topics(&view, mirrors, is_paused)?;
        if let Some(id) = view.cluster_id.clone().filter(|_| self.has_fourth_version) {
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
        let visited = self.read_next_groups(&snapshot);
        // After the visits, so that the cut names each group whose offsets a transaction has moved.
        self.take_cut(&snapshot);
        let notes = visited
            .and_then(|visited| self.apply_group_updates(&snapshot, visited))
            .unwrap_or_else(|error| vec![format!("the offsets of groups do not follow: {error}")]);
        self.set_notes("groups", notes);
        self.notes.remove("earlier");
        Ok(snapshot)
    }

    /// Follows settings, tenants, ACLs and deletions.
    fn follow_configs_and_access(&mut self, snapshot: &RoundSnapshot) {
        self.promotion_blocker = None;
        let outcome = self.follow_settings(snapshot);
        self.record_step_outcome("settings", outcome);
        self.follow_tenants_and_acls(&snapshot.view);
        if let Ok(notes) = self.check_group_listing() {
            self.set_notes("hidden groups", notes);
        }
        if self.link.settings.deletions {
            let outcome = self.follow_deletions(snapshot);
            self.record_step_outcome("deletions", outcome);
        }
        self.settings_compared = Some(Instant::now());
    }

    /// Returns whether this cluster now has the ACLs that the link copies.
    fn follow_tenants_and_acls(&mut self, view: &ClusterView) -> bool {
        if self.link.settings.tenants.is_empty() {
            self.note_uncopied_tenants();
        } else {
            // No refusal lets a promotion go on without them.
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

    /// Reads the ends of both sides, the source first, and works out the lag.
    fn measure_lag(&mut self, snapshot: &mut RoundSnapshot) -> Result<()> {
        let partitions = snapshot.partitions(&snapshot.topics);
        let now_ms = now_ms();
        let (source_ends, source_gaps) = self.source.request(|client| {
            let ends = schemas::ends_with_schemas_last(client, &partitions);
            identity::confirm_same_cluster(client, &snapshot.view).map(|()| ends)
        })?;
        let local = self.local.client()?;
        let names: Vec<&str> = snapshot
            .topics
            .iter()
            .map(|topic| topic.name.as_str())
            .collect();
        local.metadata(Some(&names))?;
        let (local_ends, local_gaps) = available_high_watermarks(local, &partitions).partial();
        (snapshot.source_ends, snapshot.local_ends) = (source_ends, local_ends);
        self.set_notes("lag", lag_notes(&source_gaps, &local_gaps));
        self.track_log_starts(snapshot)?;
        let mut lag_targets = std::mem::take(&mut self.lag_targets);
        for topic in &snapshot.topics {
            let Some(source) = snapshot.source_topic(topic) else {
                continue;
            };
            let status = self.status.topics.entry(topic.name.clone()).or_default();
            let epochs = source.partitions.values().map(|one| one.leader_epoch.0);
            status.source_epoch = epochs.max().unwrap_or(0);
            let known = |partition: TopicPartition| {
                Some((partition.clone(), *snapshot.source_ends.get(&partition)?))
            };
            let ends: Offsets = partitions_of(source).filter_map(known).inserted();
            status
                .source_ends
                .extend(ends.iter().map(|(partition, end)| (partition.index, end.0)));
            let lag = |(partition, end): (&TopicPartition, &Offset)| {
                let own = if partition.index < topic.partition_count {
                    snapshot.local_ends.get(partition)?.0
                } else {
                    0
                };
                Some((end.0 - own).max(0))
            };
            status.lag_records = ends.iter().filter_map(lag).sum();
            if status.reached_ms == 0 {
                (status.reached_ms, status.is_first_copy) = (now_ms, true);
            }
            let mut target = lag_targets.remove(&topic.name);
            if let Some((at_ms, _)) = target.take_if(|(_, ends)| snapshot.has_reached(ends)) {
                (status.reached_ms, status.is_first_copy) = (at_ms, false);
            }
            let is_whole =
                ends.len() == source.partitions.len() && topic.state != MirrorState::Stopped;
            if is_whole && snapshot.has_reached(&ends) {
                (status.reached_ms, status.is_first_copy) = (now_ms, false);
            } else if let Some(target) = target.or(is_whole.then_some((now_ms, ends))) {
                self.lag_targets.insert(topic.name.clone(), target);
            }
        }
        self.status
            .topics
            .retain(|name, _| names.binary_search(&name.as_str()).is_ok());
        Ok(())
    }

    /// Takes the link's job one step further.
    fn advance_job(&mut self, job: &Job, snapshot: &Result<RoundSnapshot>) {
        let known = self.status.job.take().filter(|known| known.id == job.id);
        let mut status = known.unwrap_or_else(|| {
            (self.promotion, self.verification) = (None, None);
            JobStatus::started(job)
        });
        if status.state == JobState::Running {
            match job.kind {
                JobKind::Promote => self.advance_promotion(job, snapshot, &mut status),
                JobKind::Verify => self.advance_verification(job, &mut status),
            }
            status.ended_ms = (status.state != JobState::Running).then(now_ms);
        }
        self.status.job = Some(status);
    }

    /// Removes a job whose result is stored.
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
            if options.job.take_if(|own| own == job).is_some() && ends_link {
                options.ending = Some(LinkEnding::Promoted);
            }
            Ok(())
        })
    }
}
