//! Fits a topology to the topics that exist: how many tasks it has, or what it waits for.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use streambus_proto::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use super::topology::{AppTopology, ManagedTopic};
use crate::groups::Topics;

/// The most tasks of a group, without their standbys.
pub(super) const TASKS_MAX: i32 = 10_000;
/// The most topics that a status names.
const NAMED_MAX: usize = 20;

/// Kafka's codes for what an answer says besides the tasks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StatusCode {
    MissingSources = 1,
    WrongPartitions = 2,
    MissingInternalTopics = 3,
    Shutdown = 4,
    Delayed = 5,
}

/// What follows from a topology and the topics.
#[derive(Debug, Clone, Default)]
pub(super) struct TaskLayout {
    /// The number of tasks of each subtopology. Empty while there is an obstacle.
    pub(super) task_counts: Vec<i32>,
    /// The partitions of each topic, also of one that must still be created. Empty if unknown.
    pub(super) partitions: BTreeMap<Rc<str>, i32>,
    pub(super) obstacle: Option<(StatusCode, String)>,
    /// The internal topics to create.
    pub(super) missing: Vec<CreatableTopic<'static>>,
}

impl TaskLayout {
    pub(super) fn derive(topology: &AppTopology, topics: &dyn Topics) -> TaskLayout {
        let mut layout = TaskLayout::default();
        layout.obstacle = layout.fill(topology, topics).err();
        layout
    }

    fn fill(
        &mut self,
        topology: &AppTopology,
        topics: &dyn Topics,
    ) -> Result<(), (StatusCode, String)> {
        let existing = |name: &str| Some(topics.by_name(name)?.partitions.cast_signed());
        let sources: BTreeSet<_> = topology.parts.iter().flat_map(|it| &it.sources).collect();
        let absent: Vec<&str> = sources
            .iter()
            .map(|it| &***it)
            .filter(|it| existing(it).is_none())
            .collect();
        if !absent.is_empty() {
            let detail = format!("Source topics {} are missing.", listed(&absent));
            return Err((StatusCode::MissingSources, detail));
        }
        let source = |name: &str| existing(name).unwrap_or_default();
        let mut counts = topology.repartition_counts(source, existing);
        counts.extend(sources.iter().map(|name| (Rc::clone(name), source(name))));
        copartition(topology, &mut counts, existing)?;
        let mut task_counts = Vec::new();
        let mut managed = BTreeMap::new();
        for part in &topology.parts {
            let widest = part
                .inputs()
                .map(|name| counts[name])
                .max()
                .unwrap_or_default();
            task_counts.push(widest);
            managed.extend(
                part.repartitions
                    .iter()
                    .map(|it| (&it.name, (it, counts[&it.name]))),
            );
            // A source topic may serve as its own changelog.
            for topic in part
                .changelogs
                .iter()
                .filter(|it| !sources.contains(&it.name))
            {
                let count = &mut managed.entry(&topic.name).or_insert((topic, 0)).1;
                *count = widest.max(*count);
            }
        }
        let tasks: i64 = task_counts.iter().copied().map(i64::from).sum();
        if tasks > TASKS_MAX.into() {
            let detail = format!(
                "The topology has {tasks} tasks, and may have {TASKS_MAX}. Split the application, or give its topics fewer partitions."
            );
            return Err((StatusCode::WrongPartitions, detail));
        }
        let mut missing = Vec::new();
        for (name, (topic, count)) in managed {
            match existing(name) {
                None => missing.push(creatable(topic, count)),
                Some(found) if found == count => {}
                Some(found) => {
                    let detail = format!(
                        "Existing topic {name} has different number of partitions: expected {count}, found {found}"
                    );
                    return Err((StatusCode::WrongPartitions, detail));
                }
            }
            counts.insert(name.clone(), count);
        }
        (self.partitions, self.missing) = (counts, missing);
        if !self.missing.is_empty() {
            let names: Vec<&str> = self.missing.iter().map(|it| &*it.name).collect();
            let detail = format!("Internal topics are missing: {}", listed(&names));
            return Err((StatusCode::MissingInternalTopics, detail));
        }
        self.task_counts = task_counts;
        Ok(())
    }
}

/// Gives the topics of each copartition group equally many partitions, where their number is free.
/// The errors have Kafka's words, because applications look for them.
fn copartition(
    topology: &AppTopology,
    counts: &mut BTreeMap<Rc<str>, i32>,
    existing: impl Fn(&str) -> Option<i32>,
) -> Result<(), (StatusCode, String)> {
    let repartitions = topology.parts.iter().flat_map(|part| &part.repartitions);
    let is_fixed: BTreeMap<_, _> = repartitions
        .map(|it| (&it.name, it.partitions > 0))
        .collect();
    for group in topology.parts.iter().flat_map(|part| &part.copartitions) {
        let sources = group.iter().filter(|name| !is_fixed.contains_key(name));
        let mut fixed = group
            .iter()
            .filter(|name| is_fixed.get(name) == Some(&true));
        let count = if let Some(count) = common_count(sources, counts)? {
            if let Some(name) = fixed.find(|name| counts[*name] != count) {
                let detail = format!(
                    "Number of partitions [{}] of repartition topic [{name}] doesn't match number of partitions [{count}] of the source topic.",
                    counts[name]
                );
                return Err((StatusCode::WrongPartitions, detail));
            }
            Some(count)
        } else {
            common_count(fixed, counts)?
                .or_else(|| group.iter().filter_map(|name| existing(name)).max())
                .or_else(|| group.iter().map(|name| counts[name]).max())
        };
        counts.extend(group.iter().filter_map(|name| Some((name.clone(), count?))));
    }
    Ok(())
}

/// The number of partitions that all of these topics must have. `None` without topics.
fn common_count<'a>(
    names: impl Iterator<Item = &'a Rc<str>> + Clone,
    counts: &BTreeMap<Rc<str>, i32>,
) -> Result<Option<i32>, (StatusCode, String)> {
    let given: BTreeSet<i32> = names.clone().map(|name| counts[name]).collect();
    if given.len() > 1 {
        let all: Vec<_> = names
            .map(|name| format!("{name}={}", counts[name]))
            .collect();
        let detail = format!(
            "Following topics do not have the same number of partitions: [{{{}}}]",
            listed(&all)
        );
        return Err((StatusCode::WrongPartitions, detail));
    }
    Ok(given.first().copied())
}

fn listed(names: &[impl AsRef<str>]) -> String {
    let first: Vec<&str> = names.iter().take(NAMED_MAX).map(AsRef::as_ref).collect();
    match names.len() - first.len() {
        0 => first.join(", "),
        more => format!("{} and {more} additional topics", first.join(", ")),
    }
}

fn creatable(topic: &ManagedTopic, partitions: i32) -> CreatableTopic<'static> {
    let configs = topic
        .configs
        .iter()
        .map(|(name, value)| CreatableTopicConfig {
            name: name.to_string().into(),
            value: Some(value.to_string().into()),
        });
    CreatableTopic {
        name: topic.name.to_string().into(),
        num_partitions: partitions,
        replication_factor: Some(topic.replication_factor)
            .filter(|it| *it != 0)
            .unwrap_or(-1),
        configs: configs.collect(),
        ..CreatableTopic::default()
    }
}
