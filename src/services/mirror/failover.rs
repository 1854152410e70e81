//! Makes mirrors writable without their source, and reports how much each partition has copied.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use streambus_client::blocking::Client;
use streambus_client::mirror::{Fork, MirrorChange, MirrorState, MirroredTopic, Mirrors};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::LeaderEpoch;

use crate::cut::LinkCut;
use crate::error::{MirrorError, Result};
use crate::follow::uncopied_state;
use crate::operations::matching_topics;
use crate::options::{
    LinkEnding, LinkOptions, edit_link_options, find_link, latest_mirrors, topics_of_link,
};
use crate::pattern::unmatched_names;
use crate::read::transactions_aborted_by_switch;
use crate::requests::all_tenants_client;
use crate::rewind::{self, Rewind, RewoundTail, choose_cut, is_failing_over, keeps_its_tail};
use crate::settings::{LinkSettings, is_schemas_topic};
use crate::status;
use crate::status::{LinkStatus, TopicStatus};
use crate::tail_file::RecordLine;
use crate::torn::{ProducerAtRisk, add_risks_to_report};
use crate::views::ViewBases;

/// How long a failover waits for the status topic to get a leader. An election takes less.
const STATUS_PATIENCE: Duration = Duration::from_secs(15);
const STATUS_PAUSE: Duration = Duration::from_millis(200);

/// The result of a promotion or a failover: what was copied, and what is missing.
#[derive(Debug, Clone)]
pub struct SwitchReport {
    /// Where each partition leaves its source.
    pub partitions: Vec<PartitionSwitch>,
    /// What is missing, besides the newest records of the partitions.
    pub notes: Vec<String>,
    /// The groups whose offsets may be ahead of the records that they wrote.
    pub groups_at_risk: Vec<String>,
    /// The producers whose last transactions may be torn.
    pub producers_at_risk: Vec<ProducerAtRisk>,
    /// The partitions that may lack records of those transactions, as `TOPIC-NUMBER`.
    pub partitions_at_risk: Vec<String>,
    /// The kinds of state that the link never copies.
    pub not_carried: Vec<String>,
    /// Whether a group could not go back to the cut. The notes name it.
    pub has_unmoved_groups: bool,
}

/// Where a partition leaves its source.
#[derive(Debug, Clone)]
pub struct PartitionSwitch {
    /// The topic's name.
    pub topic: String,
    /// The partition's index.
    pub partition: i32,
    /// The offset after the last mirrored batch.
    pub offset: i64,
    /// The source's end, as last heard. The source may have gone on after that. `None` if unknown.
    pub source_end: Option<i64>,
    /// The number of old offsets that the source still had, and the mirror no longer has.
    pub removed: i64,
    /// The number of copied offsets after `offset` that this run removes, so that no transaction
    /// is torn.
    pub rewound: i64,
    /// The file with the records of those offsets. `None` in a dry run.
    pub file: Option<PathBuf>,
    /// The number of transactions that were open, and are aborted.
    pub aborted_count: i32,
    /// The aborted transactions. The list may be incomplete once the log has lost their markers.
    pub aborted: Vec<AbortedTransaction>,
}

impl PartitionSwitch {
    /// Fills in `source_end` and `removed` from the link's status.
    fn add_source_offsets(&mut self, topic_status: &TopicStatus) {
        // A stopped topic's source may have other records at the same offsets.
        let end = topic_status
            .source_ends
            .get(&self.partition)
            .filter(|end| topic_status.stop.is_none() || **end > self.offset);
        self.source_end = end.map(|end| self.offset.max(*end));
        let removed = topic_status.removed.get(&self.partition);
        self.removed = removed.map_or(0, |range| range.end - range.start);
    }
}

/// A transaction that a switch aborts in one partition.
#[derive(Debug, Clone)]
pub struct AbortedTransaction {
    /// The transaction's producer.
    pub producer_id: i64,
    /// The transaction's first offset in the partition.
    pub first_offset: i64,
}

/// A callback that pauses the stored queries that use one of the given topics, because these topics
/// lose records. The callback returns notes.
pub type VoidQueries<'a> = &'a dyn Fn(&mut Client, &BTreeSet<&str>) -> Vec<String>;

/// A request to make mirrors writable without their source.
pub struct Failover<'a> {
    /// The link's name.
    pub name: &'a str,
    /// Only the topics that match this pattern.
    pub topics: Option<&'a str>,
    /// The folder for the records that a rewind to the last whole cut removes.
    pub folder: &'a Path,
    /// Formats one such record.
    pub line: RecordLine,
    /// Whether to keep all copied records, also if that tears transactions.
    pub allows_torn: bool,
    /// Whether to change nothing.
    pub dry_run: bool,
    /// Called before anything is removed, also in a dry run.
    pub void_queries: VoidQueries<'a>,
}

/// The result of planning the rewind, which comes before any topic switches.
#[derive(Default)]
struct Preparation {
    tails: BTreeMap<TopicPartition, RewoundTail>,
    /// By topic: the file with the records that the rewind removes.
    files: BTreeMap<String, PathBuf>,
    has_unmoved_groups: bool,
    notes: Vec<String>,
    /// The topics that cannot switch yet, each with the reason.
    failures: BTreeMap<String, MirrorError>,
}

impl Failover<'_> {
    /// Fails over the link, or those of its topics that the pattern chooses.
    ///
    /// # Errors
    /// If a partition has no leader, or the folder cannot be written. Run the failover again.
    pub fn run(&self, client: &mut Client) -> Result<SwitchReport> {
        let client = &mut all_tenants_client(client)?;
        let name = self.name;
        let mirrors = latest_mirrors(client, false)?;
        matching_topics(&mirrors, name, self.topics)?;
        let before = self.require_status(client, &mirrors)?;
        let options = find_link(&mirrors, name)
            .and_then(LinkOptions::from_link)
            .ok();
        // A link ends only after all its rewinds are planned, so a link that has ended needs none.
        let has_ended = options.as_ref().is_some_and(|it| it.ending.is_some());
        let mut prepared = Preparation::default();
        if before.cut.is_some() && !has_ended {
            prepared = self.prepare(client, &mirrors)?;
        }
        if self.dry_run {
            return match prepared.failures.pop_first() {
                Some((_, error)) => Err(error),
                None => build_report(client, name, self.topics, &before, Some(prepared)),
            };
        }
        if options.is_some() && self.topics.is_none() && prepared.failures.is_empty() {
            edit_link_options(client, name, |options, _| {
                options.ending.get_or_insert(LinkEnding::FailedOver);
                options.job = None;
                Ok(())
            })?;
        }
        let mirrors = latest_mirrors(client, false)?;
        let mut status = last_status(client, name, &mirrors);
        let mut to_switch = matching_topics(&mirrors, name, self.topics)?;
        to_switch.retain(|it| it.state.is_mirror() && !prepared.failures.contains_key(&it.name));
        let switched = switch_all(client, &to_switch, &status);
        if let Some((_, error)) = prepared.failures.pop_first() {
            return Err(error);
        }
        switched?;
        // The link may have copied group offsets up to the switch, so all three reads count.
        let after = last_status(client, name, &mirrors);
        status.groups_ahead.extend(before.groups_ahead);
        status.groups_ahead.extend(after.groups_ahead);
        build_report(client, name, self.topics, &status, Some(prepared))
    }

    /// Reads the link's status, which has the last whole cut. Without the cut, the failover would
    /// tear transactions, so an unreadable status is an error unless the user allows that.
    fn require_status(&self, client: &mut Client, mirrors: &Mirrors) -> Result<LinkStatus> {
        if !self.allows_torn && status::is_read_denied(client) {
            return Err(MirrorError::Conflict(format!(
                "the user may not read {}, which has the link's last whole cut, so nothing has switched; allow read on it and on the mirrored topics, or accept torn transactions with --allow-torn",
                status::STATUS_TOPIC
            )));
        }
        await_status(client, self.name);
        match status::read(client, self.name) {
            Err(error) if !self.allows_torn => Err(MirrorError::Conflict(format!(
                "{}, which has the link's last whole cut, cannot be read ({error}), so nothing has switched; start a node with a replica of it, or accept torn transactions with --allow-torn",
                status::STATUS_TOPIC
            ))),
            stored => Ok(complete_status(stored, self.name, mirrors)),
        }
    }

    /// Stops the topics, plans their rewind to the last whole cut, and moves their groups there.
    fn prepare(&self, client: &mut Client, mirrors: &Mirrors) -> Result<Preparation> {
        let mut prepared = Preparation::default();
        for topic in matching_topics(mirrors, self.name, self.topics)? {
            let takes_batches = matches!(topic.state, MirrorState::Mirroring | MirrorState::Paused);
            match (self.dry_run, self.allows_torn) {
                (false, false) if takes_batches => rewind::stop_for_failover(client, topic)?,
                // Cancels the rewind that an earlier run may have planned.
                (false, true) if is_failing_over(topic) => {
                    let count = topic.partition_count.unsigned_abs() as usize;
                    client.plan_rewind(topic.id, &vec![None; count])?;
                }
                _ => {}
            }
        }
        // The topics have stopped, so their floors no longer rise. No floor is beyond the cut in a
        // status that is read from now on.
        let mirrors = latest_mirrors(client, true)?;
        await_status(client, self.name);
        let status = status::read::<LinkStatus>(client, self.name)?.unwrap_or_default();
        let mut topics = matching_topics(&mirrors, self.name, self.topics)?;
        let Some(cut) = choose_cut(client, &status, &topics) else {
            return Ok(prepared);
        };
        if self.allows_torn {
            prepared.notes.extend(cut.group_names().map(|name| {
                format!("group {name:?} stands at the last whole cut, so it repeats its input from there")
            }));
            return Ok(prepared);
        }
        topics.retain(|it| it.state.is_mirror() && !it.state.is_unsettled() && !keeps_its_tail(it));
        let views = ViewBases::of_cluster(client)?;
        let copies = ViewBases::of_link(client, self.name)?;
        let mut rewind = Rewind::new(cut, &status);
        for topic in topics {
            let planned = rewind.find_tails(client, topic).and_then(|()| {
                if self.dry_run {
                    return Ok(None);
                }
                rewind.save_and_plan(client, topic, self.folder, self.line)
            });
            let name = topic.name.clone();
            match planned {
                Ok(None) => {}
                Ok(Some(file)) => {
                    prepared.files.insert(name, file);
                }
                Err(error) => {
                    prepared.failures.insert(name, error);
                }
            }
        }
        if !self.dry_run {
            prepared.notes = rewind.move_groups(client, &views, &copies);
            prepared.has_unmoved_groups = !prepared.notes.is_empty();
        }
        let mut losing: BTreeSet<&str> = rewind.tails.keys().map(|it| &*it.topic).collect();
        for (view, base) in views.pairs() {
            if losing.contains(base) {
                losing.insert(view);
            }
        }
        if !losing.is_empty() {
            prepared.notes.extend((self.void_queries)(client, &losing));
        }
        prepared.tails = rewind.tails;
        Ok(prepared)
    }
}

/// Switches the topics, and returns the first failure. Tries all topics, because one without a
/// leader must not keep the others read-only.
fn switch_all(client: &mut Client, topics: &[&MirroredTopic], status: &LinkStatus) -> Result<()> {
    let mut failures = Vec::new();
    for topic in topics {
        let topic_status = status.topics.get(&topic.name);
        let source_epoch = topic_status.map(|it| LeaderEpoch(it.source_epoch));
        if topic.state == MirrorState::Cutting
            && let Err(error) = client.settle_mirror(&topic.name)
        {
            failures.push(error);
        }
        let change = MirrorChange::Switch { source_epoch };
        if let Err(error) = client.alter_mirror(&topic.name, &change, false) {
            failures.push(error);
        }
    }
    for topic in topics {
        if let Err(error) = client.settle_mirror(&topic.name) {
            failures.push(error);
        }
    }
    let failure = failures.into_iter().next();
    failure.map_or(Ok(()), |error| Err(error.into()))
}

impl Preparation {
    /// Replaces the entries of the rewound partitions in a report. In a dry run, the report would
    /// otherwise show their ends from before the rewind.
    fn add_to_report(self, report: &mut SwitchReport) {
        for one in &mut report.partitions {
            let partition = TopicPartition::new(&*one.topic, one.partition);
            let Some(RewoundTail { removed, open, .. }) = self.tails.get(&partition) else {
                continue;
            };
            let aborted = open.iter().map(|(producer, first)| AbortedTransaction {
                producer_id: producer.0,
                first_offset: first.0,
            });
            let aborted = aborted.collect();
            *one = PartitionSwitch {
                source_end: one.source_end.map(|end| end.max(removed.end.0)),
                removed: one.removed,
                rewound: removed.end.0 - removed.start.0,
                file: self.files.get(&one.topic).cloned(),
                ..partition_switch(&one.topic, one.partition, removed.start.0, aborted)
            };
        }
        let topics: BTreeSet<&str> = self.tails.keys().map(|it| &*it.topic).collect();
        for topic in topics {
            let place = self.files.get(topic);
            let place = place.map_or("a file".to_owned(), |it| it.display().to_string());
            report.notes.push(format!(
                "topic {topic} goes back to the last cut that no transaction crosses; its later records go into {place}"
            ));
        }
        report.notes.extend(self.notes);
        report.has_unmoved_groups = self.has_unmoved_groups;
    }
}

/// Waits while the status topic gets a new leader, because the status has the cut.
fn await_status(client: &mut Client, name: &str) {
    let deadline = Instant::now() + STATUS_PATIENCE;
    let is_retriable = |error| matches!(error, MirrorError::Client(cause) if cause.may_pass());
    while status::read::<LinkStatus>(client, name).is_err_and(is_retriable)
        && Instant::now() < deadline
    {
        std::thread::sleep(STATUS_PAUSE);
    }
}

/// The link's stored status, with the reasons of the stopped topics.
fn last_status(client: &mut Client, name: &str, mirrors: &Mirrors) -> LinkStatus {
    complete_status(status::read(client, name), name, mirrors)
}

/// Adds the reasons of the stopped topics to a stored status. A status that is missing or
/// unreadable becomes an empty one with a note.
fn complete_status(
    stored: Result<Option<LinkStatus>>,
    name: &str,
    mirrors: &Mirrors,
) -> LinkStatus {
    let unknown = |why: String| LinkStatus {
        notes: vec![format!(
            "the link's status is not known ({why}), so topics may be missing, and any group may be ahead of what it wrote"
        )],
        ..LinkStatus::default()
    };
    let mut status = match stored {
        Ok(Some(status)) => status,
        Ok(None) => unknown("it has none yet".to_owned()),
        Err(error) => unknown(error.to_string()),
    };
    for topic in topics_of_link(mirrors, name)
        .into_iter()
        .filter(|it| keeps_its_tail(it))
    {
        status.topics.entry(topic.name.clone()).or_default().stop = Some(topic.reason.clone());
    }
    status
}

/// The link's notes, and a note for each stopped topic and each partition that has no mirror.
pub(crate) fn loss_notes(status: &LinkStatus, topics: &[&MirroredTopic]) -> Vec<String> {
    let mut notes = status.notes.clone();
    for topic in topics {
        let (name, Some(topic_status)) = (&topic.name, status.topics.get(&topic.name)) else {
            continue;
        };
        notes.extend(
            topic_status
                .stop
                .iter()
                .map(|reason| format!("topic {name} had stopped: {reason}")),
        );
        notes.extend(topic_status.source_ends.range(topic.partition_count..).map(
            |(index, end)| {
                format!("{name}-{index} is not mirrored; it ends at offset {end} at the source")
            },
        ));
    }
    notes
}

/// Notes about the groups at risk, after a failover.
pub(crate) fn group_risk_notes(status: &LinkStatus, topics: &[&MirroredTopic]) -> Vec<String> {
    let cut = status.next_cut.as_ref().or(status.cut.as_ref());
    let groups = groups_at_risk(status, cut, topics);
    groups.iter().map(|name| group_risk_note(name)).collect()
}

/// The groups whose offsets may be ahead of the records that they wrote. The groups of `cut` are
/// safe, provided that the cut includes all topics.
fn groups_at_risk(
    status: &LinkStatus,
    cut: Option<&LinkCut>,
    topics: &[&MirroredTopic],
) -> Vec<String> {
    let has_topic = |cut: &LinkCut, topic: &MirroredTopic| {
        let topic_status = status.topics.get(&topic.name);
        topic_status.is_none_or(|it| it.stop.is_none() && cut.topic_cut(topic).is_some())
    };
    let whole = cut.filter(|cut| topics.iter().all(|topic| has_topic(cut, topic)));
    let safe_groups: Vec<String> = whole.into_iter().flat_map(LinkCut::group_names).collect();
    let ahead = status.groups_ahead.keys();
    ahead
        .filter(|name| !safe_groups.contains(name))
        .cloned()
        .collect()
}

fn group_risk_note(group: &str) -> String {
    format!(
        "group {group:?} may be ahead of the records that it wrote; if it writes any, move it back"
    )
}

/// The report of a finished promotion, or of where the partitions stand before one.
///
/// # Errors
/// If there is no such link or topic.
pub fn promotion(client: &mut Client, name: &str, topics: Option<&str>) -> Result<SwitchReport> {
    let client = &mut all_tenants_client(client)?;
    let mirrors = latest_mirrors(client, false)?;
    let mut status = last_status(client, name, &mirrors);
    status
        .notes
        .extend(status.job.take().into_iter().flat_map(|job| job.notes));
    build_report(client, name, topics, &status, None)
}

/// Reports on the link's topics that match the pattern `topics`. `failover` is `None` for a
/// promotion.
fn build_report(
    client: &mut Client,
    name: &str,
    topics: Option<&str>,
    status: &LinkStatus,
    failover: Option<Preparation>,
) -> Result<SwitchReport> {
    let is_failover = failover.is_some();
    let mirrors = latest_mirrors(client, true)?;
    let all = topics_of_link(&mirrors, name)
        .into_iter()
        .map(|it| &*it.name);
    let unknown_topics = unmatched_names(topics.unwrap_or_default(), all);
    let topics = matching_topics(&mirrors, name, topics)?;
    let options = find_link(&mirrors, name).and_then(LinkOptions::from_link);
    let settings = options.map_or_else(|_| LinkSettings::new(String::new()), |it| it.settings);
    let mut report = SwitchReport {
        partitions: Vec::new(),
        notes: loss_notes(status, &topics),
        groups_at_risk: Vec::new(),
        producers_at_risk: Vec::new(),
        partitions_at_risk: Vec::new(),
        not_carried: uncopied_state(client, &mirrors, name, &settings).kinds,
        has_unmoved_groups: false,
    };
    report.notes.extend(
        unknown_topics
            .iter()
            .map(|topic| format!("link {name} has no topic {topic} to switch")),
    );
    if topics.iter().any(|topic| topic.state.is_mirror()) {
        report.notes.extend(
            status
                .error
                .iter()
                .map(|error| format!("the link has an error: {error}")),
        );
    }
    for topic in &topics {
        let mut switches = if topic.state.is_mirror() {
            expected_switches(client, topic)?
        } else {
            completed_switches(client, topic)
        };
        if let Some(topic_status) = status.topics.get(&topic.name) {
            for one in &mut switches {
                one.add_source_offsets(topic_status);
            }
        }
        if is_failover && is_schemas_topic(&topic.name) {
            report
                .notes
                .extend(switches.iter().filter_map(lost_schemas_note));
        }
        report.partitions.extend(switches);
    }
    if let Some(prepared) = failover {
        let cut = choose_cut(client, status, &topics);
        let all = topics_of_link(&mirrors, name);
        report.groups_at_risk = groups_at_risk(status, cut, &all);
        let risks = report
            .groups_at_risk
            .iter()
            .map(|name| group_risk_note(name));
        report.notes.extend(risks);
        report.notes.push("what the source changed after its last answer, or while the link was paused, is missing too: topics, views, offsets, settings and ACLs".to_owned());
        prepared.add_to_report(&mut report);
        add_risks_to_report(client, status, cut, all, &mut report);
    }
    let mut seen = BTreeSet::new();
    report.notes.retain(|note| seen.insert(note.clone()));
    Ok(report)
}

/// A warning if a schemas topic may lack records after a failover.
fn lost_schemas_note(switch: &PartitionSwitch) -> Option<String> {
    let lacks = match switch.source_end {
        Some(end) if end > switch.offset => "lacks",
        Some(_) => return None,
        None => "may lack",
    };
    Some(format!(
        "{} {lacks} records of the source: records that name its newest schemas cannot be decoded until you import those",
        switch.topic
    ))
}

fn partition_switch(
    topic: &str,
    partition: i32,
    offset: i64,
    aborted: Vec<AbortedTransaction>,
) -> PartitionSwitch {
    PartitionSwitch {
        topic: topic.to_owned(),
        partition,
        offset,
        source_end: None,
        removed: 0,
        rewound: 0,
        file: None,
        aborted_count: i32::try_from(aborted.len()).unwrap_or(i32::MAX),
        aborted,
    }
}

/// Where the partitions of a topic have switched.
fn completed_switches(client: &mut Client, topic: &MirroredTopic) -> Vec<PartitionSwitch> {
    let of_fork = |fork: &Fork| {
        let all = transactions_aborted_by_switch(
            client,
            &TopicPartition::new(&*topic.name, fork.partition),
            fork,
        );
        let all = all.unwrap_or_else(|| fork.aborted.iter().copied().collect());
        let aborted = all.iter().map(|(producer, first)| AbortedTransaction {
            producer_id: producer.0,
            first_offset: first.0,
        });
        PartitionSwitch {
            aborted_count: fork.aborted_count,
            ..partition_switch(
                &topic.name,
                fork.partition,
                fork.offset.0,
                aborted.collect(),
            )
        }
    };
    topic.forks.iter().map(of_fork).collect()
}

/// Where the partitions of a mirror would switch now.
fn expected_switches(client: &mut Client, topic: &MirroredTopic) -> Result<Vec<PartitionSwitch>> {
    let partitions =
        (0..topic.partition_count).map(|index| TopicPartition::new(topic.name.as_str(), index));
    let partitions: Vec<TopicPartition> = partitions.collect();
    let open = client.open_transactions(&partitions)?;
    let of_partition = |partition: &TopicPartition| {
        let open_here = open.iter().filter(|one| one.partition == *partition);
        let aborted = open_here.map(|one| AbortedTransaction {
            producer_id: one.producer.0,
            first_offset: one.start.0,
        });
        let end = client.mirror_position(partition)?.log_end;
        Ok(partition_switch(
            &topic.name,
            partition.index,
            end.0,
            aborted.collect(),
        ))
    };
    partitions.iter().map(of_partition).collect()
}
