//! Makes mirrors writable without their source, and says how far each partition came.

use std::collections::BTreeSet;

use serde::Serialize;
use streambus_client::blocking::Client;
use streambus_client::mirror::{Fork, MirrorChange, MirrorState, MirroredTopic, Mirrors};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::LeaderEpoch;

use crate::error::Result;
use crate::follow::not_carried;
use crate::operations::chosen;
use crate::options::{Ending, LinkOptions, edit, find, latest, topics_of};
use crate::pattern::unmatched;
use crate::read::aborted_by;
use crate::requests::across_tenants;
use crate::settings::{LinkSettings, holds_schemas};
use crate::status;
use crate::status::{LinkStatus, TopicStatus};
use crate::torn::{ProducerAtRisk, name_risks};

/// What a switch has brought, and what not.
#[derive(Debug, Clone, Serialize)]
pub struct SwitchReport {
    /// How far each partition came.
    pub partitions: Vec<PartitionSwitch>,
    /// What is missing besides their tails.
    pub notes: Vec<String>,
    /// The groups whose offsets may be ahead of the records that they wrote.
    pub groups_at_risk: Vec<String>,
    /// The producers whose last transactions may be torn.
    pub producers_at_risk: Vec<ProducerAtRisk>,
    /// The partitions that are known to be behind those, as `TOPIC-NUMBER`.
    pub partitions_at_risk: Vec<String>,
    /// The kinds of state that the link never copies.
    pub not_carried: Vec<String>,
}

/// Where a partition leaves its source.
#[derive(Debug, Clone, Serialize)]
pub struct PartitionSwitch {
    /// Its topic.
    pub topic: String,
    /// Its number.
    pub partition: i32,
    /// The offset after the last mirrored batch.
    pub offset: i64,
    /// The source's end, as last heard. The source may have gone on after that. `None` if unknown.
    pub source_end: Option<i64>,
    /// The number of offsets at the front that the source still had, and the mirror no longer.
    pub removed: i64,
    /// The number of transactions that were open, and are aborted.
    pub aborted_count: i32,
    /// All of them, while the log has their markers.
    pub aborted: Vec<AbortedTransaction>,
}

impl PartitionSwitch {
    fn compare_with(&mut self, known: &TopicStatus) {
        // A stopped topic's source may have other records at the same offsets.
        let end = known
            .source_ends
            .get(&self.partition)
            .filter(|end| known.stop.is_none() || **end > self.offset);
        self.source_end = end.map(|end| self.offset.max(*end));
        let removed = known.removed.get(&self.partition);
        self.removed = removed.map_or(0, |range| range.end - range.start);
    }
}

/// A transaction that a switch aborts in one partition.
#[derive(Debug, Clone, Serialize)]
pub struct AbortedTransaction {
    /// Its producer.
    pub producer_id: i64,
    /// Its first offset there.
    pub first_offset: i64,
}

/// Fails over a link, or with a pattern only those of its topics.
///
/// # Errors
/// If a partition has no leader. Run it again then; the cluster also goes on by itself.
pub fn failover(
    client: &mut Client,
    name: &str,
    topics: Option<&str>,
    dry_run: bool,
) -> Result<SwitchReport> {
    let client = &mut across_tenants(client)?;
    let mirrors = latest(client, false)?;
    chosen(&mirrors, name, topics)?;
    let before = last_status(client, name, &mirrors);
    let has_options = find(&mirrors, name).is_ok_and(|link| LinkOptions::of(link).is_ok());
    if dry_run {
        return report(client, (name, topics), &before, true);
    }
    if has_options && topics.is_none() {
        edit(client, name, |options, _| {
            options.ending.get_or_insert(Ending::FailedOver);
            options.job = None;
            Ok(())
        })?;
    }
    let mirrors = latest(client, false)?;
    let mut status = last_status(client, name, &mirrors);
    let mut left = chosen(&mirrors, name, topics)?;
    left.retain(|topic| topic.state.is_mirror());
    // One topic without a leader must not keep the others read-only.
    let mut failures = Vec::new();
    for topic in &left {
        let source_epoch = status
            .topics
            .get(&topic.name)
            .map(|it| LeaderEpoch(it.source_epoch));
        if topic.state == MirrorState::Cutting {
            failures.extend(client.settle_mirror(&topic.name).err());
        }
        failures.extend(
            client
                .alter_mirror(&topic.name, &MirrorChange::Switch { source_epoch }, false)
                .err(),
        );
    }
    failures.extend(
        left.iter()
            .filter_map(|topic| client.settle_mirror(&topic.name).err()),
    );
    if let Some(error) = failures.into_iter().next() {
        return Err(error.into());
    }
    // Offsets may have been copied until the switch.
    status.groups_ahead.extend(
        before
            .groups_ahead
            .into_iter()
            .chain(last_status(client, name, &mirrors).groups_ahead),
    );
    report(client, (name, topics), &status, true)
}

/// A switch needs no status, so one that cannot be read has only a note.
fn last_status(client: &mut Client, name: &str, mirrors: &Mirrors) -> LinkStatus {
    let unknown = |why: String| LinkStatus {
        notes: vec![format!(
            "the link's status is not known ({why}), so topics may be missing, and any group may be ahead of what it wrote"
        )],
        ..LinkStatus::default()
    };
    let mut status = match status::read(client, name) {
        Ok(Some(status)) => status,
        Ok(None) => unknown("it has none yet".to_owned()),
        Err(error) => unknown(error.to_string()),
    };
    for topic in topics_of(mirrors, name)
        .into_iter()
        .filter(|it| it.state == MirrorState::Stopped)
    {
        status.topics.entry(topic.name.clone()).or_default().stop = Some(topic.reason.clone());
    }
    status
}

/// The link's notes, and what these topics lack besides their tails.
pub(crate) fn losses(status: &LinkStatus, topics: &[&MirroredTopic]) -> Vec<String> {
    let mut notes = status.notes.clone();
    for topic in topics {
        let (name, Some(known)) = (&topic.name, status.topics.get(&topic.name)) else {
            continue;
        };
        notes.extend(
            known
                .stop
                .iter()
                .map(|reason| format!("topic {name} had stopped: {reason}")),
        );
        notes.extend(
            known
                .source_ends
                .range(topic.partition_count..)
                .map(|(index, end)| {
                    format!("{name}-{index} is not mirrored; it ends at offset {end} at the source")
                }),
        );
    }
    notes
}

pub(crate) fn risks(status: &LinkStatus) -> Vec<String> {
    status.groups_ahead.keys().map(|group| format!("group {group:?} may be ahead of the records that it wrote; if it writes any, move it back")).collect()
}

/// What a promotion has brought, or where the partitions stand before one.
///
/// # Errors
/// If there is no such link or topic.
pub fn promotion(client: &mut Client, name: &str, topics: Option<&str>) -> Result<SwitchReport> {
    let client = &mut across_tenants(client)?;
    let mirrors = latest(client, false)?;
    let mut status = last_status(client, name, &mirrors);
    status
        .notes
        .extend(status.job.take().into_iter().flat_map(|job| job.notes));
    report(client, (name, topics), &status, false)
}

fn report(
    client: &mut Client,
    (name, topics): (&str, Option<&str>),
    status: &LinkStatus,
    is_forced: bool,
) -> Result<SwitchReport> {
    let mirrors = latest(client, true)?;
    let all = topics_of(&mirrors, name).into_iter().map(|it| &*it.name);
    let unknown = unmatched(topics.unwrap_or_default(), all);
    let (topics, options) = (
        chosen(&mirrors, name, topics)?,
        find(&mirrors, name).and_then(LinkOptions::of),
    );
    let settings = options.map_or_else(|_| LinkSettings::new(String::new()), |it| it.settings);
    let mut report = SwitchReport {
        partitions: Vec::new(),
        notes: losses(status, &topics),
        groups_at_risk: Vec::new(),
        producers_at_risk: Vec::new(),
        partitions_at_risk: Vec::new(),
        not_carried: not_carried((client, &mirrors), name, &settings).0,
    };
    report.notes.extend(
        unknown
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
    if is_forced {
        report.notes.extend(risks(status));
        report.notes.push("what the source changed after its last answer, or while the link was paused, is missing too: topics, offsets, settings and ACLs".to_owned());
        report.groups_at_risk = status.groups_ahead.keys().cloned().collect();
    }
    for topic in topics {
        let mut own = if topic.state.is_mirror() {
            expected(client, topic)?
        } else {
            forks(client, topic)
        };
        if let Some(known) = status.topics.get(&topic.name) {
            for one in &mut own {
                one.compare_with(known);
            }
        }
        if is_forced && holds_schemas(&topic.name) {
            let skips_ids = client.cluster_version()? >= Some(3);
            report
                .notes
                .extend(own.iter().filter_map(|one| lost_schemas(one, skips_ids)));
        }
        report.partitions.extend(own);
    }
    if is_forced {
        name_risks(client, status, topics_of(&mirrors, name), &mut report);
    }
    let mut seen = BTreeSet::new();
    report.notes.retain(|note| seen.insert(note.clone()));
    Ok(report)
}

fn lost_schemas(switch: &PartitionSwitch, skips_ids: bool) -> Option<String> {
    let lacks = match switch.source_end {
        Some(end) if end > switch.offset => "lacks",
        Some(_) if skips_ids => return None,
        _ => "may lack",
    };
    let consequence = if skips_ids {
        "records that name its newest schemas cannot be decoded until you import those"
    } else {
        "its newest ids are given again, and records decode to wrong values, unless `streambus cluster upgrade finalize` comes before the next change of schemas"
    };
    Some(format!(
        "{} {lacks} records of the source: {consequence}",
        switch.topic
    ))
}

fn switch(
    topic: &str,
    (partition, offset): (i32, i64),
    aborted: Vec<AbortedTransaction>,
) -> PartitionSwitch {
    PartitionSwitch {
        topic: topic.to_owned(),
        partition,
        offset,
        source_end: None,
        removed: 0,
        aborted_count: i32::try_from(aborted.len()).unwrap_or(i32::MAX),
        aborted,
    }
}

fn forks(client: &mut Client, topic: &MirroredTopic) -> Vec<PartitionSwitch> {
    let of_fork = |fork: &Fork| {
        let all = aborted_by(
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
            ..switch(
                &topic.name,
                (fork.partition, fork.offset.0),
                aborted.collect(),
            )
        }
    };
    topic.forks.iter().map(of_fork).collect()
}

fn expected(client: &mut Client, topic: &MirroredTopic) -> Result<Vec<PartitionSwitch>> {
    let partitions =
        (0..topic.partition_count).map(|index| TopicPartition::new(topic.name.as_str(), index));
    let partitions: Vec<TopicPartition> = partitions.collect();
    let open = client.open_transactions(&partitions)?;
    let of_partition = |partition: &TopicPartition| {
        let own = open.iter().filter(|one| one.partition == *partition);
        let aborted = own.map(|one| AbortedTransaction {
            producer_id: one.producer.0,
            first_offset: one.start.0,
        });
        let end = client.mirror_position(partition)?.log_end;
        Ok(switch(
            &topic.name,
            (partition.index, end.0),
            aborted.collect(),
        ))
    };
    partitions.iter().map(of_partition).collect()
}
