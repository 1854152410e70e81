//! The lag of consumer groups. Each core replaces all its figures at once, so the series of deleted
//! groups and partitions disappear.

use std::{
    cmp::Reverse,
    collections::BTreeMap,
    fmt::Write,
    sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError},
};

use crate::{
    families::{self, Family},
    registry::Registry,
};

/// Partitions with their own series, for each core. The others count in the group's sum and
/// maximum only.
const PARTITIONS_MAX: usize = 10_000;

/// The records that a group has not read yet.
#[derive(Debug, Clone, PartialEq, Eq)]
struct GroupLag {
    group: Box<str>,
    sum: u64,
    max: u64,
    uncommitted: u64,
    unmeasured: u64,
    partitions: Vec<(Arc<str>, i32, u64)>,
    /// The sum in each topic.
    topics: Vec<(Arc<str>, u64)>,
}

/// The lag of the groups of one core.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct GroupLags {
    groups: Vec<GroupLag>,
    partitions: usize,
    is_cut: bool,
}

impl GroupLags {
    /// Starts a group. Calls of `add` that follow belong to it.
    pub fn begin(&mut self, group: &str) {
        self.groups.push(GroupLag {
            group: group.into(),
            sum: 0,
            max: 0,
            uncommitted: 0,
            unmeasured: 0,
            partitions: Vec::new(),
            topics: Vec::new(),
        });
    }

    /// Notes that the core has more groups than it measures.
    pub fn cut(&mut self) {
        self.is_cut = true;
    }

    /// Sets the number of the last started group's partitions whose leaders have not answered.
    pub fn set_unmeasured(&mut self, partitions: u64) {
        if let Some(group) = self.groups.last_mut() {
            group.unmeasured = partitions;
        }
    }

    /// Adds the records of a partition in which the last started group has no offset.
    pub fn add_uncommitted(&mut self, records: u64) {
        if let Some(group) = self.groups.last_mut() {
            group.uncommitted = group.uncommitted.saturating_add(records);
        }
    }

    /// Adds a partition to the last started group. `lag` is the number of offsets from the
    /// committed offset to the end of the partition. Add those of one topic in a row.
    pub fn add(&mut self, topic: &Arc<str>, partition: i32, lag: u64) {
        let Some(group) = self.groups.last_mut() else {
            return;
        };
        group.sum = group.sum.saturating_add(lag);
        group.max = group.max.max(lag);
        match group.topics.last_mut() {
            Some((last, sum)) if last == topic => *sum = sum.saturating_add(lag),
            _ => group.topics.push((Arc::clone(topic), lag)),
        }
        if self.partitions < PARTITIONS_MAX {
            self.partitions += 1;
            group.partitions.push((Arc::clone(topic), partition, lag));
        }
    }
}

/// Shows the groups of one core.
pub struct CoreGroups {
    registry: Registry,
    core: usize,
}

impl CoreGroups {
    pub(crate) fn new(registry: &Registry, core: usize) -> Self {
        Self {
            registry: registry.clone(),
            core,
        }
    }

    /// Replaces the groups that this core shows. Takes the registry's lock.
    pub fn show(&self, lags: GroupLags) {
        let before = self.registry.groups().replace(self.core, lags);
        // The old figures are freed outside the lock.
        drop(before);
    }
}

impl Registry {
    /// Whether a core has groups past `metrics.groups_max`.
    pub fn lags_are_cut(&self) -> bool {
        self.groups().lock().values().any(|core| core.is_cut)
    }

    /// The lag of the slowest group in each topic, also beyond `metrics.lag_partitions_max`.
    pub fn topic_lags(&self) -> BTreeMap<Arc<str>, u64> {
        let cores: Vec<Arc<GroupLags>> = self.groups().lock().values().map(Arc::clone).collect();
        let groups = cores.iter().flat_map(|core| &core.groups);
        let mut lags = BTreeMap::new();
        for (topic, lag) in groups.flat_map(|group| &group.topics) {
            let most = lags.entry(Arc::clone(topic)).or_insert(0);
            *most = (*lag).max(*most);
        }
        lags
    }
}

/// The groups of all cores.
#[derive(Default)]
pub(crate) struct GroupRegistry {
    cores: Mutex<BTreeMap<usize, Arc<GroupLags>>>,
    /// The most partitions that a scrape shows, of all cores.
    partitions_max: OnceLock<usize>,
}

impl GroupRegistry {
    /// Shows only this many partitions, those with the largest lag. The first limit stays.
    pub(crate) fn limit_partitions(&self, partitions_max: usize) {
        self.partitions_max.get_or_init(|| partitions_max);
    }

    fn replace(&self, core: usize, lags: GroupLags) -> Option<Arc<GroupLags>> {
        self.lock().insert(core, Arc::new(lags))
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<usize, Arc<GroupLags>>> {
        // Each change is a single insert, so a panic can't leave it half done.
        self.cores.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Appends all series in Prometheus's text format.
    pub(crate) fn render(&self, out: &mut String) {
        // Cores wait for this lock, so formatting happens outside it.
        let cores: Vec<Arc<GroupLags>> = self.lock().values().map(Arc::clone).collect();
        let mut groups: Vec<&GroupLag> = cores.iter().flat_map(|core| &core.groups).collect();
        if groups.is_empty() {
            return;
        }
        groups.sort_unstable_by(|one, other| one.group.cmp(&other.group));
        let named: Vec<(String, &GroupLag)> = groups
            .into_iter()
            .map(|group| (escaped(&group.group), group))
            .collect();
        // Writing to a string does not fail.
        let head = |out: &mut String, family: Family| {
            let _ = writeln!(out, "# HELP {} {}", family.name, family.help);
            let _ = writeln!(out, "# TYPE {} gauge", family.name);
        };
        for (family, value) in [
            (
                families::GROUP_LAG_SUM,
                (|group| group.sum) as fn(&GroupLag) -> u64,
            ),
            (families::GROUP_LAG_MAX, |group| group.max),
            (families::GROUP_UNCOMMITTED, |group| group.uncommitted),
            (families::GROUP_UNMEASURED, |group| group.unmeasured),
        ] {
            head(out, family);
            for (name, group) in &named {
                // A lag that is not known must not look like 0.
                let is_unknown = group.unmeasured > 0 && group.topics.is_empty();
                if is_unknown && family.name != families::GROUP_UNMEASURED.name {
                    continue;
                }
                let _ = writeln!(out, "{}{{group=\"{name}\"}} {}", family.name, value(group));
            }
            out.push('\n');
        }
        let of_groups = named.iter().flat_map(|(name, group)| {
            let partitions = group.partitions.iter();
            partitions.map(move |(topic, partition, lag)| (Reverse(*lag), name, topic, *partition))
        });
        let mut partitions: Vec<_> = of_groups.collect();
        let shown = self.partitions_max.get();
        if let Some(shown) = shown.copied().filter(|shown| *shown < partitions.len()) {
            // Names decide between equal lags, so that the same series stay.
            partitions.select_nth_unstable(shown);
            partitions.truncate(shown);
        }
        partitions.sort_unstable_by_key(|(_, name, topic, partition)| (*name, *topic, *partition));
        head(out, families::GROUP_LAG);
        for (Reverse(lag), name, topic, partition) in partitions {
            let _ = writeln!(
                out,
                "{}{{group=\"{name}\",topic=\"{topic}\",partition=\"{partition}\"}} {lag}",
                families::GROUP_LAG.name
            );
        }
        out.push('\n');
    }
}

/// Escapes the name for a label's value. Clients may put any character into it.
fn escaped(group: &str) -> String {
    let mut escaped = String::with_capacity(group.len());
    for character in group.chars() {
        match character {
            '\\' => escaped.push_str("\\\\"),
            '"' => escaped.push_str("\\\""),
            '\n' => escaped.push_str("\\n"),
            other => escaped.push(other),
        }
    }
    escaped
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(registry: &Registry) -> Vec<String> {
        let text = registry.render();
        let lines = text
            .lines()
            .filter(|line| line.starts_with("streambus_group_lag"));
        lines.map(str::to_owned).collect()
    }

    #[test]
    fn the_groups_of_all_cores_are_shown_as_they_were_found_last() {
        // Proves: sum, maximum and partitions of each group, whichever core has it; a group that is
        // gone leaves nothing; a name can't break out of its label.
        let registry = Registry::new();
        let cores = [CoreGroups::new(&registry, 0), CoreGroups::new(&registry, 1)];
        let topic: Arc<str> = "orders".into();
        let mut lags = GroupLags::default();
        lags.begin("b\"}\n\\");
        lags.add(&topic, 0, 5);
        lags.add(&topic, 3, 7);
        cores[0].show(lags);
        let mut lags = GroupLags::default();
        lags.begin("a");
        cores[1].show(lags);
        let b = "group=\"b\\\"}\\n\\\\\"";
        let expected = [
            "streambus_group_lag_sum{group=\"a\"} 0".to_owned(),
            format!("streambus_group_lag_sum{{{b}}} 12"),
            "streambus_group_lag_max{group=\"a\"} 0".to_owned(),
            format!("streambus_group_lag_max{{{b}}} 7"),
            format!("streambus_group_lag{{{b},topic=\"orders\",partition=\"0\"}} 5"),
            format!("streambus_group_lag{{{b},topic=\"orders\",partition=\"3\"}} 7"),
        ];
        assert_eq!(lines(&registry), expected);
        cores[0].show(GroupLags::default());
        assert_eq!(lines(&registry).len(), 2, "only group a is left");
        cores[1].show(GroupLags::default());
        assert!(!registry.render().contains("group_lag"), "nothing is left");
    }

    #[test]
    fn an_unknown_lag_has_only_its_mark() {
        let registry = Registry::new();
        let mut lags = GroupLags::default();
        lags.begin("a");
        lags.set_unmeasured(2);
        CoreGroups::new(&registry, 0).show(lags);
        assert_eq!(lines(&registry), [""; 0]);
        assert!(
            registry
                .render()
                .contains("unmeasured_partitions{group=\"a\"} 2")
        );
    }

    #[test]
    fn partitions_beyond_the_limit_count_in_the_sum() {
        // Proves that the number of series is bounded, and that the group's own figures are still
        // complete.
        let registry = Registry::new();
        let core = CoreGroups::new(&registry, 0);
        let mut lags = GroupLags::default();
        lags.begin("a");
        let topic: Arc<str> = "orders".into();
        for partition in 0..=10_000 {
            lags.add(&topic, partition, 1);
        }
        core.show(lags);
        let lines = lines(&registry);
        assert_eq!(lines.len(), 2 + 10_000);
        assert_eq!(lines[0], "streambus_group_lag_sum{group=\"a\"} 10001");
    }

    #[test]
    fn a_scrape_shows_the_partitions_with_the_largest_lag() {
        // Proves that the limit holds for all cores together, and leaves the sums complete.
        let registry = Registry::new();
        registry.groups().limit_partitions(3);
        for (core, group, lags) in [(0, "a", [0, 9, 1]), (1, "b", [1, 0, 5])] {
            let mut found = GroupLags::default();
            found.begin(group);
            for (partition, lag) in (0..).zip(lags) {
                found.add(&"t".into(), partition, lag);
            }
            CoreGroups::new(&registry, core).show(found);
        }
        let lines = lines(&registry);
        assert_eq!(lines[1], "streambus_group_lag_sum{group=\"b\"} 6");
        assert_eq!(registry.topic_lags()["t"], 10);
        let expected = [("a", 1, 9), ("a", 2, 1), ("b", 2, 5)].map(|(group, partition, lag)| {
            format!("streambus_group_lag{{group=\"{group}\",topic=\"t\",partition=\"{partition}\"}} {lag}")
        });
        assert_eq!(lines[4..], expected);
    }
}
