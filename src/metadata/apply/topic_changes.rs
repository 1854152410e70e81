//! The rules that create, grow and delete topics.

use std::collections::BTreeSet;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::tenant;
use streambus_settings::topics::{self, TopicsConfig};

use super::config_changes::{check_validation, topic_rules, topic_value};
use crate::command::{Layout, ManualPartition, Refusal};
use crate::delta::Change;
use crate::image::{Image, PartitionPlace, Replica, Topic};
use crate::placement::{self, Placement};
use crate::tables::{ViewDefinition, views, wanted_replicas};
use crate::view::NodeFile;
use crate::{alteration, conditions, majority, plans, reassignments, replication, topic_name};

pub(crate) fn create_topic(
    image: &Image,
    name: &str,
    id: TopicId,
    layout: &Layout,
    configs: &[(String, Option<String>)],
    file: &NodeFile,
) -> Result<Vec<Change>, Refusal> {
    check_new_name(image, name)?;
    check_new_id(image, id)?;
    let layers = file.layers(image);
    let current = |name: &str| topic_value(&layers, None, name);
    let configs = alteration::replaced(configs, &topic_rules(&current))?;
    views::refuse_view_settings(name, &configs)?;
    topics::check_together(&configs)?;
    check_validation(name, &configs)?;
    let (partitions, factor) = match layout {
        Layout::Auto {
            partitions,
            replication_factor,
        } => {
            let defaults: TopicsConfig = layers.resolve();
            let count = partition_count(&defaults, *partitions)?;
            let factor = replication_factor_of(image, file, *replication_factor)?;
            check_growth(image, name, 0, count, file)?;
            (auto_places(image, count, factor)?, factor)
        }
        Layout::Manual(manual) => {
            if manual.is_empty() {
                return Err(Refusal::new(
                    ErrorCode::InvalidPartitions,
                    "Number of partitions was set to an invalid non-positive value.",
                ));
            }
            check_growth(image, name, 0, manual.len(), file)?;
            let factor = manual[0].replicas.len();
            (manual_places(image, manual, None)?, factor)
        }
    };
    let topics_max = file.limits.topics_max;
    if image.topic_count() >= topics_max {
        return Err(Refusal::new(
            ErrorCode::PolicyViolation,
            format!(
                "the cluster has {} topics, limits.topics_max allows {topics_max}; delete topics or raise it",
                image.topic_count()
            ),
        ));
    }
    let replicas = partitions.first().map_or(0, |place| place.replicas.len());
    replication::check_caching(image, &configs)?;
    conditions::check(name, &configs)?;
    majority::check_topic(&configs, replicas)?;
    let created = Change::TopicCreated {
        name: name.to_owned(),
        id,
        partitions,
        configs,
    };
    let wanted = wanted_replicas::store(image, id, factor, replicas);
    Ok([created].into_iter().chain(wanted).collect())
}

pub(crate) fn check_new_id(image: &Image, id: TopicId) -> Result<(), Refusal> {
    let taken = image.topic_or_view_by_id(id).is_some() || image.deleted_topics().contains(&id);
    if taken || id == TopicId::ZERO {
        // Random ids never collide. If they do, the random numbers are broken.
        let message = "the drawn topic id is taken";
        return Err(Refusal::new(ErrorCode::UnknownServerError, message));
    }
    Ok(())
}

pub(crate) fn check_new_name(image: &Image, name: &str) -> Result<(), Refusal> {
    let own_name = match tenant::split(name) {
        Some((id, own_name)) if image.tenant(id).is_some() => {
            // A tenant that is being deleted gets no new topics.
            image.lasting_tenant(id)?;
            own_name
        }
        _ => name,
    };
    topic_name::check(own_name)
        .map_err(|why| Refusal::new(ErrorCode::InvalidTopicException, why.to_string()))?;
    let has_tenant = own_name.len() < name.len();
    if has_tenant && topic_name::is_reserved(own_name) {
        let message = format!("Creation of internal topic {own_name} is prohibited.");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    if name == "__cluster_metadata" {
        return Err(Refusal::new(
            ErrorCode::InvalidRequest,
            "Creation of internal topic __cluster_metadata is prohibited.",
        ));
    }
    if image.topic_or_view(name).is_some() {
        let message = format!("Topic '{name}' already exists.");
        return Err(Refusal::new(ErrorCode::TopicAlreadyExists, message));
    }
    if let Some(other) = image.colliding_topic(name) {
        return Err(Refusal::new(
            ErrorCode::InvalidTopicException,
            format!("Topic '{name}' collides with existing topic: {other}"),
        ));
    }
    Ok(())
}

fn partition_count(defaults: &TopicsConfig, asked: i32) -> Result<usize, Refusal> {
    let count = if asked == -1 {
        defaults.num_partitions
    } else {
        asked
    };
    usize::try_from(count)
        .ok()
        .filter(|count| *count > 0)
        .ok_or_else(|| {
            Refusal::new(
                ErrorCode::InvalidPartitions,
                "Number of partitions was set to an invalid non-positive value.",
            )
        })
}

/// The number of replicas for the partitions of a new topic.
fn replication_factor_of(image: &Image, file: &NodeFile, asked: i16) -> Result<usize, Refusal> {
    if asked == -1 {
        return Ok(replication::default_factor(image, file));
    }
    let replicas = usize::try_from(asked).ok().filter(|factor| *factor > 0);
    replicas.ok_or_else(|| {
        let message = "Replication factor must be larger than 0, or -1 to use the default value.";
        Refusal::new(ErrorCode::InvalidReplicationFactor, message)
    })
}

/// Checks whether a topic with `existing` partitions can get `added` more.
fn check_growth(
    image: &Image,
    name: &str,
    existing: usize,
    added: usize,
    file: &NodeFile,
) -> Result<(), Refusal> {
    let total = existing.saturating_add(added);
    let per_topic = file.limits.partitions_per_topic_max;
    if total > per_topic {
        return Err(Refusal::new(
            ErrorCode::InvalidPartitions,
            format!(
                "{total} partitions of topic {name} are above limits.partitions_per_topic_max={per_topic}; \
                 ask for fewer or raise it"
            ),
        ));
    }
    let all = image.partition_count();
    let partitions_max = file.limits.partitions_max;
    if all.saturating_add(added) > partitions_max {
        return Err(Refusal::new(
            ErrorCode::PolicyViolation,
            format!(
                "{added} partitions more than the {all} there are go above limits.partitions_max={partitions_max}; \
                 ask for fewer, delete topics or raise it"
            ),
        ));
    }
    Ok(())
}

/// Chooses places for new partitions. Each replica needs a node of its own, which may be fenced.
///
/// A client that sees each core as a broker may ask for more replicas than there are nodes. The
/// partitions then get one replica on each node: see [`wanted_replicas`].
fn auto_places(
    image: &Image,
    count: usize,
    replication_factor: usize,
) -> Result<Vec<PartitionPlace>, Refusal> {
    let mut placement = Placement::new(image);
    let replicas = replication_factor.min(placement.nodes());
    let brokers_by_node = image
        .nodes()
        .map(|(node, _)| plans::brokers_of(image, node));
    let brokers = if replicas == 0 {
        0
    } else {
        brokers_by_node.sum()
    };
    if replication_factor > brokers {
        return Err(Refusal::too_few_brokers(replication_factor, brokers));
    }
    let places = (0..count).map(|_| new_place(image, placement.replicas(replicas)));
    let places: Option<Vec<PartitionPlace>> = places.collect();
    Ok(places.expect("the first replica is on a node in service"))
}

/// The place of a new partition. Only replicas on nodes in service are in sync, so the partition
/// can be used before the others return. `None` if there are no such replicas.
fn new_place(image: &Image, replicas: Vec<Replica>) -> Option<PartitionPlace> {
    let place = PartitionPlace::new(replicas);
    let mut in_sync = place.in_sync.clone();
    in_sync.retain(|node| image.replica_serves(&place, *node));
    Some(PartitionPlace {
        leader: *in_sync.first()?,
        in_sync,
        ..place
    })
}

/// Checks and completes the places that a client chose. `replication_factor` is given if the topic
/// already has partitions.
fn manual_places(
    image: &Image,
    manual: &[ManualPartition],
    replication_factor: Option<usize>,
) -> Result<Vec<PartitionPlace>, Refusal> {
    let wrong = |message: String| Refusal::new(ErrorCode::InvalidReplicaAssignment, message);
    let mut factor = replication_factor;
    let mut placement = Placement::new(image);
    let mut places = Vec::with_capacity(manual.len());
    for partition in manual {
        let asked = partition.destinations();
        plans::check(image, &asked)?;
        match factor {
            Some(factor) if factor != asked.len() => {
                return Err(wrong(format!(
                    "The manual partition assignment includes a partition with {} replica(s), but this \
                     is not consistent with previous partitions, which have {factor} replica(s).",
                    asked.len()
                )));
            }
            _ => factor = Some(asked.len()),
        }
        let destinations = plans::on_distinct_nodes(image, &mut placement, &asked, &[]);
        let mut replicas = Vec::with_capacity(destinations.len());
        for (rank, destination) in destinations.iter().enumerate() {
            let node = destination.node;
            let lane = match destination.lanes.first() {
                Some(named) => placement::lane_of_core(image, node, *named),
                None => placement.lane(node, rank),
            };
            image.check_lane(node, lane)?;
            replicas.push(Replica { node, lane });
        }
        let place = new_place(image, replicas).ok_or_else(|| {
            wrong(format!(
                "All brokers specified in the manual partition assignment for partition {} are fenced \
                 or in controlled shutdown.",
                places.len()
            ))
        });
        places.push(place?);
    }
    Ok(places)
}

pub(crate) fn delete_topic(image: &Image, id: TopicId, file: &NodeFile) -> Result<Change, Refusal> {
    let topics: TopicsConfig = file.layers(image).resolve();
    if !topics.delete_topic_enable {
        return Err(Refusal::new(
            ErrorCode::TopicDeletionDisabled,
            "Topic deletion is disabled: topics.delete_topic_enable is false",
        ));
    }
    if let Some(view) = image.view_by_id(id) {
        return Ok(Change::remove::<ViewDefinition>((view.base, id)));
    }
    // An internal topic may be deleted only if a partition has no replica in service. If all its
    // replicas are lost, only a new topic gives the partition's groups a coordinator again.
    let has_a_copy = |place: &PartitionPlace| {
        let mut replicas = place.replicas.iter();
        replicas.any(|replica| image.replica_serves(place, replica.node))
    };
    match image.topic_by_id(id) {
        Some(topic) if topic.is_internal() && topic.partitions.iter().all(has_a_copy) => {
            let message = format!(
                "{} can't be deleted: groups and transactions would lose their state; delete single groups instead",
                topic.name
            );
            Err(Refusal::new(ErrorCode::InvalidTopicException, message))
        }
        Some(_) if image.deleted_topics().len() >= DELETED_TOPICS_MAX => {
            let message = format!(
                "the space of {DELETED_TOPICS_MAX} deleted topics is still being freed; try again"
            );
            Err(Refusal::new(ErrorCode::RequestTimedOut, message))
        }
        Some(_) => Ok(Change::TopicDeleted { id }),
        None => Err(Refusal::new(
            ErrorCode::UnknownTopicId,
            "This server does not host this topic ID.",
        )),
    }
}

/// The maximum number of remembered deleted topics: 1.6 MB of a snapshot. A topic is forgotten once
/// all lanes have removed its data, usually after some seconds.
const DELETED_TOPICS_MAX: usize = 100_000;

pub(super) fn forget_topics(image: &Image, ids: &[TopicId]) -> Change {
    let forgotten: BTreeSet<TopicId> = ids.iter().copied().collect();
    Change::DeletedTopicsSet {
        ids: image
            .deleted_topics()
            .difference(&forgotten)
            .copied()
            .collect(),
    }
}

pub(super) fn create_partitions(
    image: &Image,
    name: &str,
    count: i32,
    manual: Option<&[ManualPartition]>,
    file: &NodeFile,
) -> Result<Vec<Change>, Refusal> {
    let topic = existing_topic(image, name)?;
    if topic.is_internal() {
        // The hash of a group's or transaction's id selects its partition.
        let message = format!(
            "the partitions of {name} can't change: groups and transactions would lose their state"
        );
        return Err(Refusal::new(ErrorCode::InvalidPartitions, message));
    }
    let first = topic.partition_count();
    let added = added_partitions(name, first, count)?;
    if let Some(manual) = manual
        && manual.len() != added
    {
        return Err(Refusal::new(
            ErrorCode::InvalidReplicaAssignment,
            format!(
                "Attempted to add {added} additional partition(s), but only {} assignment(s) were \
                 specified.",
                manual.len()
            ),
        ));
    }
    check_growth(image, name, topic.partitions.len(), added, file)?;
    let factor = reassignments::planned_replicas(image, topic.id, 0);
    let partitions = match manual {
        Some(manual) => {
            // A topic that still waits for nodes has fewer replicas than its creator asked for. The
            // client may list either number of brokers.
            let listed = manual.first().map(|partition| partition.replicas.len());
            let wanted = image
                .wanted_replicas(topic.id)
                .filter(|wanted| Some(*wanted) == listed);
            manual_places(image, manual, wanted.or(Some(factor)))?
        }
        None => auto_places(image, added, factor)?,
    };
    let placed = partitions.first().map_or(0, |place| place.replicas.len());
    let wanted = wanted_replicas::store(image, topic.id, factor, placed);
    let added = Change::PartitionsAdded {
        id: topic.id,
        first,
        partitions,
    };
    Ok([added].into_iter().chain(wanted).collect())
}

/// How many partitions a topic gains if their number grows from `first` to `count`.
fn added_partitions(name: &str, first: i32, count: i32) -> Result<usize, Refusal> {
    if count == first {
        let message = format!("Topic already has {first} partition(s).");
        return Err(Refusal::new(ErrorCode::InvalidPartitions, message));
    }
    // `first` is not negative, so this refuses a negative count too.
    let added = usize::try_from(i64::from(count) - i64::from(first)).map_err(|_| {
        Refusal::new(
            ErrorCode::InvalidPartitions,
            format!(
                "The topic {name} currently has {first} partition(s); {count} would not be an increase."
            ),
        )
    })?;
    Ok(added)
}

pub(crate) fn existing_topic<'a>(image: &'a Image, name: &str) -> Result<&'a Topic, Refusal> {
    if image.view(name).is_some() {
        return Err(views::is_a_view(name));
    }
    image.topic(name).map(AsRef::as_ref).ok_or_else(|| {
        // The name may be invalid, so it is shortened and escaped.
        let shown: String = name.chars().take(topic_name::NAME_BYTES_MAX).collect();
        let message = format!("The topic '{}' does not exist.", shown.escape_default());
        Refusal::new(ErrorCode::UnknownTopicOrPartition, message)
    })
}
