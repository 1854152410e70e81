//! Finds the transactions that a failover may **tear**: leave committed in only some of their
//! partitions. Also finds the topics whose stored positions may be ahead of other topics.
//!
//! Partitions lag unevenly. One may have the commit marker of a transaction, while another has no
//! record of it yet, and so has nothing to abort. A marker does not name the other partitions. So
//! a commit is at risk if it is newer than the last time up to which the link has copied all
//! partitions. Among the topics of a whole cut, only a commit after that cut is at risk.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ConfigOwner, RangeCursor};
use streambus_client::consumer::Isolation;
use streambus_client::mirror::MirroredTopic;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_proto::inserted::Inserted;
use streambus_proto::records::{ControlKind, EndTransactionMarker};

use crate::cut::LinkCut;
use crate::failover::SwitchReport;
use crate::settings::{is_schemas_topic, tenant_of};
use crate::status::LinkStatus;

/// The search delays only the report, because the topics are writable before it begins.
const SEARCH_TIME: Duration = Duration::from_secs(10);
/// Only this many of a partition's newest offsets are searched, to leave time for the others.
const OFFSETS_MAX: i64 = 200_000;
const PRODUCERS_MAX: usize = 1_000;
/// The most names in one note.
const NAMES_SHOWN_MAX: usize = 10;

/// A producer whose last transactions may be committed in only some of their partitions.
#[derive(Debug, Clone)]
pub struct ProducerAtRisk {
    /// The producer's id at the source.
    pub producer_id: i64,
    /// Where these transactions are committed.
    pub committed: Vec<CommitsAtRisk>,
}

/// The last commits of a producer in one partition.
#[derive(Debug, Clone)]
pub struct CommitsAtRisk {
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The offset of the first commit marker at risk.
    pub first_marker: i64,
    /// The number of commit markers at risk.
    pub count: u32,
}

/// What is known about the end of one mirrored partition.
struct LogEnd {
    partition: TopicPartition,
    /// The local offsets that are newer than the last time up to which the link has copied all
    /// partitions.
    recent: Range<i64>,
    /// The source's end, as last heard.
    source_end: Option<i64>,
    /// Where the failover's cut ends, if it has the topic.
    cut: Option<i64>,
    /// Whether the cut has transactions in this partition.
    is_transactional: bool,
    log_start: i64,
    /// Whether the topic has never caught up, so that it may lack records of any age.
    is_first_copy: bool,
}

impl LogEnd {
    fn lags(&self) -> bool {
        self.source_end
            .is_none_or(|source_end| self.recent.end < source_end)
    }

    /// The offsets whose records may belong with records that another partition lacks. `lagging` is
    /// the number of the tenant's partitions that lag, including this one.
    ///
    /// For example, `recent` is 10..20, and the source's end was last heard as 17:
    ///
    /// 1. If another partition lags, all of 10..20 is at risk.
    /// 2. Otherwise all partitions have what the source had when it was last heard. Only 17..20 is
    ///    newer than that, and at risk.
    fn records_at_risk(&self, lagging: usize) -> Range<i64> {
        let Range { start, end } = self.recent;
        if lagging > usize::from(self.lags()) {
            start..end
        } else {
            self.source_end
                .map_or(start, |source_end| source_end.max(start))..end
        }
    }

    /// The offsets at which a commit may be torn. `lagging` has the tenant's partitions that lag.
    fn commits_at_risk(&self, lagging: &[&&LogEnd]) -> Range<i64> {
        let Range { start, end } = self.recent;
        let lacks_old_records = |other: &&&LogEnd| {
            other.is_first_copy && other.cut.is_none() && other.partition != self.partition
        };
        if lagging.iter().any(lacks_old_records) {
            return self.log_start..end;
        }
        match self.cut {
            None => self.records_at_risk(lagging.len()),
            Some(cut) if lagging.iter().any(|it| it.cut.is_none()) => start.min(cut)..end,
            Some(cut) if self.is_transactional => cut..end,
            // The partition's first transaction may have come after the cut.
            Some(cut) => cut.max(self.records_at_risk(lagging.len()).start)..end,
        }
    }
}

#[derive(Default)]
struct RiskSearch {
    /// By producer id.
    commits: BTreeMap<i64, Vec<CommitsAtRisk>>,
    /// The partitions whose search is incomplete.
    unsearched: Vec<TopicPartition>,
}

impl RiskSearch {
    /// The log ends of these topics. A partition that only the source has counts as empty.
    fn collect_log_ends(
        &mut self,
        client: &mut Client,
        status: &LinkStatus,
        cut: Option<&LinkCut>,
        topics: &[&MirroredTopic],
        report: &SwitchReport,
    ) -> Vec<LogEnd> {
        let partitions = topics.iter().flat_map(|topic| {
            (0..topic.partition_count).map(|index| TopicPartition::new(&*topic.name, index))
        });
        let partitions: Vec<_> = partitions.collect();
        let (ranges, _) = client
            .with_patience(SEARCH_TIME, |client| {
                client.log_ranges(&partitions, Isolation::ReadUncommitted)
            })
            .partial();
        self.unsearched
            .extend(partitions.into_iter().filter(|it| !ranges.contains_key(it)));
        let rewound = report.partitions.iter().filter(|it| it.rewound > 0);
        let rewound: BTreeMap<_, _> = rewound
            .map(|it| ((&*it.topic, it.partition), Offset(it.offset)))
            .inserted();
        let mut ends = Vec::new();
        for topic in topics {
            let topic_status = status.topics.get(&topic.name).cloned().unwrap_or_default();
            let forks = topic.forks.iter().filter(|_| !topic.state.is_mirror());
            let forks: BTreeMap<_, _> = forks.map(|it| (it.partition, it.offset)).inserted();
            let cut = cut.and_then(|cut| cut.topic_cut(topic));
            let cut = cut.filter(|_| topic_status.stop.is_none());
            let source_only = topic_status.source_ends.range(topic.partition_count..);
            for index in (0..topic.partition_count).chain(source_only.map(|(index, _)| *index)) {
                let partition = TopicPartition::new(&*topic.name, index);
                let log = ranges.get(&partition).cloned().unwrap_or_default();
                let whole = topic_status.whole_ends.get(&index).copied().unwrap_or(0);
                let end = rewound.get(&(&*topic.name, index)).or(forks.get(&index));
                ends.push(LogEnd {
                    partition,
                    recent: whole.max(log.start.0)..end.unwrap_or(&log.end).0,
                    cut: cut.map(|cut| cut.end(index).max(log.start).0),
                    is_transactional: cut.is_some_and(|it| it.transactional.contains_key(&index)),
                    log_start: log.start.0,
                    is_first_copy: topic_status.is_first_copy,
                    source_end: topic_status
                        .source_ends
                        .get(&index)
                        .copied()
                        .filter(|_| topic_status.stop.is_none()),
                });
            }
        }
        ends
    }

    /// Records the commit markers in a range. Returns whether it has read the whole range.
    fn search_commits(
        &mut self,
        client: &mut Client,
        partition: &TopicPartition,
        range: Range<i64>,
        deadline: Instant,
    ) -> bool {
        let from = range.start.max(range.end - OFFSETS_MAX);
        let mut cursor = RangeCursor::new(
            partition.clone(),
            Offset(from)..Offset(range.end),
            Isolation::ReadUncommitted,
        );
        while Instant::now() < deadline
            && self.commits.len() < PRODUCERS_MAX
            && let Ok(Some(fetched)) = client.impatiently(|client| client.read_next(&mut cursor))
        {
            for batch in fetched.batches() {
                if let (Some(producer), Ok(Some(marker))) =
                    (batch.producer_id(), EndTransactionMarker::of_batch(&batch))
                    && marker.kind == ControlKind::Commit
                {
                    self.record_commit(producer.0, partition, batch.base_offset().0);
                }
            }
        }
        from == range.start && cursor.left().is_empty()
    }

    fn record_commit(&mut self, producer: i64, partition: &TopicPartition, marker: i64) {
        let all = self.commits.entry(producer).or_default();
        match all.last_mut() {
            Some(last)
                if (&*last.topic, last.partition) == (&*partition.topic, partition.index) =>
            {
                last.count += 1;
            }
            _ => all.push(CommitsAtRisk {
                topic: partition.topic.to_string(),
                partition: partition.index,
                first_marker: marker,
                count: 1,
            }),
        }
    }

    fn add_to_report(self, lagging: &[String], report: &mut SwitchReport) {
        let others = if lagging.is_empty() {
            "its other partitions".to_owned()
        } else {
            abbreviated_list(lagging.iter())
        };
        for (producer_id, committed) in self.commits {
            let places = abbreviated_list(committed.iter().map(|it| {
                format!(
                    "{} in {}-{} from offset {}",
                    it.count, it.topic, it.partition, it.first_marker
                )
            }));
            report.notes.push(format!("transactions of producer {producer_id} may be torn: it has committed {places}, and {others} may lack their records"));
            report.producers_at_risk.push(ProducerAtRisk {
                producer_id,
                committed,
            });
        }
        if !self.unsearched.is_empty() {
            let names = abbreviated_list(self.unsearched.iter());
            report.notes.push(format!("the search for torn transactions leaves out records of {names}: they are too many, or cannot be read"));
        }
    }
}

/// The first few names with commas between them, and the number of the others.
pub(crate) fn abbreviated_list(names: impl ExactSizeIterator<Item = impl ToString>) -> String {
    let more = names.len().saturating_sub(NAMES_SHOWN_MAX);
    let shown = names.take(NAMES_SHOWN_MAX).map(|name| name.to_string());
    let all: Vec<_> = shown
        .chain((more > 0).then(|| format!("{more} more")))
        .collect();
    all.join(", ")
}

/// Searches these topics of a link for commits at risk, and adds them to a failover's report.
pub(crate) fn add_risks_to_report(
    client: &mut Client,
    status: &LinkStatus,
    cut: Option<&LinkCut>,
    mut topics: Vec<&MirroredTopic>,
    report: &mut SwitchReport,
) {
    // A topic that the status no longer has was switched earlier, and is no part of this failover.
    topics.retain(|it| {
        !is_schemas_topic(&it.name)
            && (it.state.is_mirror()
                || status.topics.is_empty()
                || status.topics.contains_key(&it.name))
    });
    let mut search = RiskSearch::default();
    let ends = search.collect_log_ends(client, status, cut, &topics, report);
    // No transaction reaches across tenants.
    let mut by_tenant: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for end in &ends {
        by_tenant
            .entry(tenant_of(&end.partition.topic))
            .or_default()
            .push(end);
    }
    let deadline = Instant::now() + SEARCH_TIME;
    let mut ahead = BTreeSet::new();
    for tenant_ends in by_tenant
        .values()
        .filter(|tenant_ends| tenant_ends.len() > 1)
    {
        let lagging: Vec<_> = tenant_ends.iter().filter(|end| end.lags()).collect();
        for end in tenant_ends {
            let range = end.commits_at_risk(&lagging);
            if !range.is_empty() && !search.search_commits(client, &end.partition, range, deadline)
            {
                search.unsearched.push(end.partition.clone());
            }
            if !end.is_transactional && !end.records_at_risk(lagging.len()).is_empty() {
                ahead.insert(&*end.partition.topic);
            }
        }
    }
    let committed = search.commits.values().flatten();
    let committed: Vec<String> = committed.map(|it| it.topic.clone()).collect();
    ahead.extend(committed.iter().map(String::as_str));
    let lagging = ends
        .iter()
        .filter(|end| end.lags())
        .map(|end| end.partition.to_string());
    let open = report.partitions.iter().filter(|one| {
        one.aborted
            .iter()
            .any(|it| search.commits.contains_key(&it.producer_id))
    });
    let lacking: BTreeSet<_> = lagging
        .chain(open.map(|one| format!("{}-{}", one.topic, one.partition)))
        .inserted();
    let lacking = Vec::from_iter(lacking);
    search.add_to_report(&lacking, report);
    if !report.producers_at_risk.is_empty() {
        report.partitions_at_risk = lacking;
    }
    report
        .notes
        .extend(positions_ahead_note(client, Vec::from_iter(ahead)));
}

/// A warning about the compacted ones among these topics. A connector keeps its position in a
/// compacted topic, even if it uses no transactions.
fn positions_ahead_note(client: &mut Client, mut topics: Vec<&str>) -> Option<String> {
    if let Ok(found) =
        client.impatiently(|client| client.gather_configs(ConfigOwner::Topic, &topics, None))
    {
        let (configs, _) = found.partial();
        topics.retain(|name| {
            configs
                .get(*name)
                .is_none_or(|it| it.delete_retention_ms().is_some())
        });
    }
    let names = abbreviated_list(topics.iter());
    (!topics.is_empty()).then(|| format!("{names} may be ahead of other partitions; if an application keeps its position or state there, as Connect and Streams do, move it back"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_at_risk_unless_all_other_partitions_have_their_time() {
        // The source's end, the partitions that lag, and how many of ten records are at risk.
        for (source_end, lagging, expected) in [
            (Some(20), 0, 0),
            (Some(20), 1, 10),
            (Some(17), 0, 3),
            (Some(25), 1, 0),
            (Some(25), 2, 10),
            (None, 1, 10),
        ] {
            let end = LogEnd {
                partition: TopicPartition::new("t", 0),
                recent: 10..20,
                source_end,
                cut: None,
                is_transactional: false,
                log_start: 0,
                is_first_copy: false,
            };
            assert_eq!(
                end.records_at_risk(lagging).count(),
                expected,
                "{source_end:?} {lagging}"
            );
        }
    }
}
