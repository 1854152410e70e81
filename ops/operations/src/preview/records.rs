//! Counts the records that go with a topic, a trim or a cut.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::{Client, LogRanges, OffsetSpec};
use streambus_client::consumer::Isolation;
use streambus_client::gathered::{Gap, Gathered};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::ids::Offset;
use streambus_settings::units::count;

use super::cuts::{Cut, LogFacts, TierFacts};
use super::dependents::TopicFate;
use super::words::listed;
use super::{PATIENCE, Preview, internal};
use crate::int64::Int64;
use crate::time::ago;
use crate::{Result, partitions};

/// Retention by age runs this often by default. Records that reach the limit by its next run count.
const NEXT_RUN_MS: u64 = 300_000;

/// The offsets that an operation removes. Markers of transactions and gaps of compaction have
/// offsets too, so their number is only an upper bound on the records.
pub(super) struct LostOffsets {
    pub(super) ranges: LogRanges,
    /// Partitions that have not answered.
    gaps: Vec<Gap>,
}

impl LostOffsets {
    /// All offsets of topics that the client has just asked for. A view has none of its own.
    pub(super) fn all_of<'a>(
        client: &mut Client,
        topics: impl IntoIterator<Item = &'a Topic>,
    ) -> LostOffsets {
        let stored = topics.into_iter().filter(|topic| !topic.is_view());
        let all: Vec<_> = stored.flat_map(partitions::all).collect();
        LostOffsets::of(client, &all)
    }

    fn of(client: &mut Client, all: &[TopicPartition]) -> LostOffsets {
        let found = client.with_patience(PATIENCE, |it| partitions::ranges(it, all));
        let (ranges, gaps) = found.partial();
        LostOffsets { ranges, gaps }
    }

    /// By topic, the number of offsets that go. `None` if a partition has not answered.
    fn counts(&self) -> BTreeMap<&str, Option<u64>> {
        let mut counts = BTreeMap::new();
        for (partition, range) in self.ranges.iter().filter(|(_, it)| it.start < it.end) {
            let sum: &mut u64 = counts.entry(&*partition.topic).or_default();
            *sum += range.end.0.abs_diff(range.start.0);
        }
        let known = counts.into_iter().map(|(topic, sum)| (topic, Some(sum)));
        let silent = self.gaps.iter().flat_map(Gap::partitions);
        known.chain(silent.map(|one| (&*one.topic, None))).collect()
    }
}

impl Preview {
    /// For the deletion of topics that exist.
    ///
    /// # Errors
    /// For a topic that the broker would not delete.
    pub fn of_topic_deletion(client: &mut Client, topics: &[Topic]) -> Result<Preview> {
        topics.iter().try_for_each(internal::check_deletable)?;
        let mut preview = Preview::default();
        let lost = LostOffsets::all_of(client, topics);
        preview.add_records(&lost);
        let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
        preview.losses.extend(match names[..] {
            [] => None,
            [name] => Some(format!("topic {name} will be deleted with its settings")),
            _ => Some(format!(
                "{} topics will be deleted with their settings: {}",
                names.len(),
                listed(&names)
            )),
        });
        for view in topics
            .iter()
            .filter(|it| !names.contains(&it.stored_name()))
        {
            preview.notes.push(format!(
                "{} is a view, so its records stay in {}",
                view.name,
                view.stored_name()
            ));
        }
        preview.add_users_of(client, &names, &lost.ranges, TopicFate::Deleted);
        Ok(preview)
    }

    /// For a trim that gives partitions these starts.
    pub fn of_trim(client: &mut Client, starts: &BTreeMap<TopicPartition, Offset>) -> Preview {
        let mut lost = LostOffsets::of(client, &Vec::from_iter(starts.keys().cloned()));
        for (partition, range) in &mut lost.ranges {
            range.end = range.end.min(starts[partition]);
        }
        let mut preview = Preview::default();
        preview.add_lost(client, &lost);
        preview
    }

    /// Adds what these cuts remove from their topics.
    pub(super) fn add_cuts(&mut self, client: &mut Client, cut: &[(Topic, BTreeSet<Cut>)]) {
        let mut lost = LostOffsets::all_of(client, cut.iter().map(|(topic, _)| topic));
        let by_topic: BTreeMap<_, _> = cut.iter().map(|(it, cuts)| (&it.name, cuts)).collect();
        let mut aged = Vec::new();
        let mut sized = Vec::new();
        for (partition, _) in lost.ranges.iter().filter(|(_, it)| it.start < it.end) {
            let cuts = by_topic[&partition.topic];
            // Ages sort first, and the lowest removes the most.
            if let Some(Cut::Age(limit_ms)) = cuts.first() {
                let oldest_ms = ago(*limit_ms).saturating_add_unsigned(NEXT_RUN_MS);
                aged.push((partition.clone(), OffsetSpec::Timestamp(oldest_ms)));
            }
            if cuts.iter().any(|cut| cut.needs_tiers()) {
                sized.push(partition.clone());
            }
        }
        let (young, tiers) = client.with_patience(PATIENCE, |client| {
            let young = client.gather_offsets(&aged, Isolation::ReadUncommitted);
            (young, client.describe_tiers(&sized))
        });
        let young = self.found("the age of records", young);
        let tiers = self.found("the size", tiers);
        for (partition, range) in &mut lost.ranges {
            let log = LogFacts {
                range: range.clone(),
                first_young: young.get(partition).and_then(|listed| listed.offset),
                tiers: tiers.get(partition).map(TierFacts::of),
            };
            let ends = by_topic[&partition.topic].iter().map(|cut| cut.end(&log));
            range.end = ends.max().unwrap_or(range.start);
        }
        let reasons: BTreeSet<&Cut> = cut.iter().flat_map(|(_, cuts)| cuts).collect();
        self.notes.extend(reasons.iter().map(|cut| cut.reason()));
        if !reasons.is_empty() && lost.counts().is_empty() {
            self.notes.push("no record goes now".to_owned());
        }
        self.add_lost(client, &lost);
        // An internal topic that loses nothing today would lose its records later.
        let losing = lost.counts();
        let names = cut.iter().map(|(topic, _)| &*topic.name);
        let spared: Vec<&str> = names.filter(|it| !losing.contains_key(it)).collect();
        self.losses.extend(internal::meanings(client, &spared));
    }

    /// Adds records that go from topics that stay, and those who use these topics.
    fn add_lost(&mut self, client: &mut Client, lost: &LostOffsets) {
        self.add_records(lost);
        let names: Vec<&str> = lost.counts().into_keys().collect();
        self.add_users_of(client, &names, &lost.ranges, TopicFate::Shortened);
    }

    pub(super) fn add_records(&mut self, lost: &LostOffsets) {
        let counts = lost.counts();
        let total: Option<u64> = counts.values().copied().sum();
        self.records = total.map(Int64::saturating);
        self.add_gaps("the number of records", &lost.gaps);
        let place = match Vec::from_iter(counts.keys())[..] {
            [] => return,
            [name] => format!("topic {name}"),
            _ => {
                let each = counts.iter().map(|(name, sum)| match sum {
                    Some(sum) => format!("{name} ({sum})"),
                    None => format!("{name} (unknown)"),
                });
                format!("{} topics: {}", counts.len(), listed(each))
            }
        };
        let records = total.map_or_else(
            || "an unknown number of records".to_owned(),
            |total| format!("up to {}", count(total, "record")),
        );
        self.losses
            .push(format!("{records} will be deleted from {place}"));
    }

    /// What was found. The gaps become sentences that `what` is unknown.
    pub(super) fn found<T>(&mut self, what: &str, gathered: Gathered<T>) -> T {
        let (found, gaps) = gathered.partial();
        self.add_gaps(what, &gaps);
        found
    }

    fn add_gaps(&mut self, what: &str, gaps: &[Gap]) {
        let sentences = gaps
            .iter()
            .map(|gap| format!("{what} is unknown for {gap}"));
        self.unknown.extend(sentences);
    }
}
