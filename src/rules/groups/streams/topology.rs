//! The topology of an application: its subtopologies, and the topics between them.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::streams_group_heartbeat_request as wire;
use streambus_proto::recovery::InternalTopic;
use streambus_proto::wire::Array;

use crate::groups::consumer::MemberRefusal;

/// The limits of a topology. Within them, deriving its partitions takes about a millisecond.
const SUBTOPOLOGIES_MAX: usize = 1_024;
const ENTRIES_MAX: usize = 16_384;
const TEXT_BYTES_MAX: usize = 1 << 20;
const NAME_BYTES_MAX: usize = 249;

type TopicNames = Vec<Rc<str>>;

/// A checked topology. Its lists are sorted, so that equal ones compare as equal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct AppTopology {
    pub(super) epoch: i32,
    pub(super) parts: Vec<TopologyPart>,
    /// The places of the subtopologies that read each topic.
    readers: BTreeMap<Rc<str>, Vec<u16>>,
    /// About the memory that it takes, with what is derived from it.
    pub(super) bytes: usize,
}

/// A subtopology.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TopologyPart {
    pub(super) id: Rc<str>,
    pub(super) sources: TopicNames,
    pub(super) sinks: TopicNames,
    pub(super) repartitions: Vec<ManagedTopic>,
    pub(super) changelogs: Vec<ManagedTopic>,
    /// Groups of inputs that need equally many partitions.
    pub(super) copartitions: Vec<TopicNames>,
}

/// A topic that the broker creates for the application.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct ManagedTopic {
    pub(super) name: Rc<str>,
    /// 0 if the broker derives it.
    pub(super) partitions: i32,
    /// 0 for the default.
    pub(super) replication_factor: i16,
    pub(super) configs: Vec<(Box<str>, Box<str>)>,
}

impl TopologyPart {
    pub(super) fn inputs(&self) -> impl Iterator<Item = &Rc<str>> {
        let repartitions = self.repartitions.iter().map(|topic| &topic.name);
        self.sources.iter().chain(repartitions)
    }
}

fn invalid(message: impl Into<String>) -> MemberRefusal {
    MemberRefusal::new(ErrorCode::StreamsInvalidTopology, message)
}

/// Each topic that a topology names, perhaps more than once.
pub fn topics_of_topology<'a>(topology: &wire::Topology<'a>) -> Vec<Cow<'a, str>> {
    let mut all = Vec::new();
    for part in &topology.subtopologies {
        all.extend(
            part.source_topics
                .iter()
                .chain(&part.repartition_sink_topics),
        );
        let managed = part.repartition_source_topics.iter();
        all.extend(
            managed
                .chain(&part.state_changelog_topics)
                .map(|it| it.name),
        );
    }
    all
}

/// Counts what a topology has, and stops at a limit. Returns about the memory that it would take.
pub(super) fn check_size(topology: &wire::Topology<'_>) -> Result<usize, MemberRefusal> {
    let mut entries = 0;
    let mut bytes = 0;
    let mut count = |more_entries: usize, more_bytes: usize| {
        (entries, bytes) = (entries + more_entries, bytes + more_bytes);
        let fits = topology.subtopologies.len() <= SUBTOPOLOGIES_MAX;
        (fits && entries <= ENTRIES_MAX && bytes <= TEXT_BYTES_MAX).then_some(()).ok_or_else(|| {
            invalid(format!(
                "The topology is too large: it may have {SUBTOPOLOGIES_MAX} subtopologies, {ENTRIES_MAX} topics and settings, and {TEXT_BYTES_MAX} bytes of text. Split the application."
            ))
        })
    };
    count(0, 0)?;
    for part in &topology.subtopologies {
        count(0, part.subtopology_id.len())?;
        let names = part.source_topics.iter().chain(&part.source_topic_regex);
        for name in names.chain(&part.repartition_sink_topics) {
            count(1, name.len())?;
        }
        for topic in part
            .repartition_source_topics
            .iter()
            .chain(&part.state_changelog_topics)
        {
            count(1, topic.name.len())?;
            for config in &topic.topic_configs {
                count(1, config.key.len() + config.value.len())?;
            }
        }
        for group in &part.copartition_groups {
            let places = group.source_topics.len() + group.repartition_source_topics.len();
            count(1 + places + group.source_topic_regex.len(), 0)?;
        }
    }
    Ok(2 * (bytes + 64 * (entries + topology.subtopologies.len())))
}

impl AppTopology {
    pub(super) fn read(topology: &wire::Topology<'_>) -> Result<AppTopology, MemberRefusal> {
        let bytes = check_size(topology)?;
        topics_of_topology(topology)
            .iter()
            .try_for_each(|it| check_name(it))?;
        let parts = topology.subtopologies.iter().map(|it| read_part(&it));
        let mut parts = parts.collect::<Result<Vec<_>, _>>()?;
        parts.sort_by(|one, other| one.id.cmp(&other.id));
        if let Some(pair) = parts.windows(2).find(|pair| pair[0].id == pair[1].id) {
            return Err(invalid(format!("Subtopology {} occurs twice.", pair[0].id)));
        }
        let mut readers = BTreeMap::<_, Vec<u16>>::new();
        for (place, part) in (0..).zip(&parts) {
            for name in part.inputs() {
                readers.entry(name.clone()).or_default().push(place);
            }
        }
        let read = AppTopology {
            epoch: topology.epoch,
            parts,
            readers,
            bytes,
        };
        let counts = read.repartition_counts(|_| 1, |_| None);
        let mut repartitions = read.parts.iter().flat_map(|part| &part.repartitions);
        if let Some(topic) = repartitions.find(|it| !counts.contains_key(&it.name)) {
            return Err(invalid(format!(
                "Failed to compute the number of partitions of {}: no source topic leads to it. There may be a loop in the topology.",
                topic.name
            )));
        }
        Ok(read)
    }

    /// The place of the subtopology with this id.
    pub(super) fn place_of(&self, id: &str) -> Option<u16> {
        let place = self.parts.binary_search_by(|part| (*part.id).cmp(id));
        u16::try_from(place.ok()?).ok()
    }

    pub(super) fn readers_of(&self, topic: &str) -> &[u16] {
        self.readers.get(topic).map_or(&[], Vec::as_slice)
    }

    /// The partitions of each repartition topic, given those of the source topics. Unless its
    /// number is fixed, a topic keeps what it has, or gets those of its writers' widest input.
    ///
    /// Kafka's own number depends on the order of a hash table, and so on the application's id.
    pub(super) fn repartition_counts(
        &self,
        source: impl Fn(&str) -> i32,
        existing: impl Fn(&str) -> Option<i32>,
    ) -> BTreeMap<Rc<str>, i32> {
        let mut counts = BTreeMap::new();
        let mut open = BTreeSet::new();
        for (place, part) in (0..).zip(&self.parts) {
            open.extend(part.sources.iter().map(|name| (source(name), place)));
            for topic in &part.repartitions {
                let fixed = Some(topic.partitions).filter(|count| *count > 0);
                if let Some(count) = fixed.or_else(|| existing(&topic.name)) {
                    counts.insert(topic.name.clone(), count);
                    open.insert((count, place));
                }
            }
        }
        // The widest come first, so the first visit of a subtopology is final.
        let mut is_visited = vec![false; self.parts.len()];
        while let Some((count, place)) = open.pop_last() {
            if std::mem::replace(&mut is_visited[usize::from(place)], true) {
                continue;
            }
            for sink in &self.parts[usize::from(place)].sinks {
                if !counts.contains_key(sink) {
                    counts.insert(sink.clone(), count);
                    open.extend(self.readers_of(sink).iter().map(|it: &u16| (count, *it)));
                }
            }
        }
        counts
    }
}

fn check_name(name: &str) -> Result<(), MemberRefusal> {
    if [InternalTopic::OFFSETS, InternalTopic::TRANSACTIONS]
        .iter()
        .any(|it| it.name() == name)
    {
        return Err(invalid(format!(
            "Use of Kafka internal topics {name} in a Kafka Streams topology is prohibited."
        )));
    }
    let is_legal = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    if matches!(name, "" | "." | "..") || name.len() > NAME_BYTES_MAX || !name.bytes().all(is_legal)
    {
        return Err(invalid(format!(
            "Topic names {name:.300} are not valid topic names."
        )));
    }
    Ok(())
}

fn sorted<T: Ord>(all: impl Iterator<Item = T>) -> Vec<T> {
    all.collect::<BTreeSet<_>>().into_iter().collect()
}

fn read_part(part: &wire::Subtopology<'_>) -> Result<TopologyPart, MemberRefusal> {
    let id = &part.subtopology_id;
    if !part.source_topic_regex.is_empty() {
        let message = "Regular expressions for source topics are not yet supported.";
        return Err(MemberRefusal::new(ErrorCode::InvalidRequest, message));
    }
    let names = |names: &Array<'_, Cow<'_, str>>| names.iter().map(|it| Rc::from(&*it)).collect();
    let (sources, sinks): (TopicNames, TopicNames) = (
        names(&part.source_topics),
        names(&part.repartition_sink_topics),
    );
    let repartitions: Vec<_> = part.repartition_source_topics.iter().map(managed).collect();
    let changelogs = sorted(part.state_changelog_topics.iter().map(managed));
    if sources.is_empty() && repartitions.is_empty() {
        return Err(invalid(format!(
            "No source topics found for subtopology {id:.300}"
        )));
    }
    if let Some(topic) = changelogs.iter().find(|it| it.partitions != 0) {
        return Err(invalid(format!(
            "Changelog topic {} must have an undefined partition count, but it is set to {}.",
            topic.name, topic.partitions
        )));
    }
    let copartition = |group: wire::CopartitionGroup<'_>| {
        let source = |place| sources.get(usize::try_from(place).ok()?).cloned();
        let repartition =
            |place| Some(repartitions.get(usize::try_from(place).ok()?)?.name.clone());
        let own = group.repartition_source_topics.iter().map(repartition);
        let all: Option<TopicNames> = group.source_topics.iter().map(source).chain(own).collect();
        Some(sorted(all?.into_iter()))
    };
    let copartitions: Option<Vec<_>> = part.copartition_groups.iter().map(copartition).collect();
    let copartitions = copartitions.ok_or_else(|| {
        invalid(format!(
            "A copartition group of subtopology {id:.300} names a topic that it does not read."
        ))
    })?;
    Ok(TopologyPart {
        id: Rc::from(&**id),
        sources: sorted(sources.into_iter()),
        sinks: sorted(sinks.into_iter()),
        repartitions: sorted(repartitions.into_iter()),
        changelogs,
        copartitions: sorted(copartitions.into_iter()),
    })
}

fn managed(topic: wire::TopicInfo<'_>) -> ManagedTopic {
    let wire::TopicInfo {
        name,
        topic_configs,
        ..
    } = topic;
    let configs = topic_configs.iter();
    ManagedTopic {
        name: Rc::from(&*name),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        configs: sorted(configs.map(|it| (it.key.into(), it.value.into()))),
    }
}
