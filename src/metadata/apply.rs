//! The rules that turn a command into a delta. They are pure functions, so all nodes decide alike.

use std::collections::BTreeSet;
use std::ops::Range;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::partition::PartitionKey;
use streambus_proto::tenant;
use streambus_settings::cluster::{CORDONED, MAINTENANCE, NO_VOTE, SLOW_DISK};
use streambus_settings::layers::{ConfigMap, Layers};
use streambus_settings::topics::TopicsConfig;
use streambus_settings::{NodeSettings, groups, table, topics, validation};

use super::alteration::{self, Alteration, Rules};
use super::cluster;
use super::command::{Command, Layout, ManualPartition, Refusal};
use super::dead_letters;
use super::delta::{Change, Delta};
use super::image::{ConfigScope, Image, PartitionPlace, Replica, Topic};
use super::placement::{self, Placement};
use super::tables::{
    GroupConfigs, UncleanElection, ViewDefinition, clean_stops, core_moves, damaged_replicas,
    former_replicas, node_disks, safe_defaults, tier_folders, views, wanted_replicas,
};
use super::view::NodeFile;
use super::{
    availability, conditions, eligible, majority, members, plans, reassignments, replication,
    successors::spread_leaders, topic_name, versions,
};

/// The limits on the size of the metadata.
#[derive(Copy, Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// The maximum number of topics.
    pub topics_max: usize,
    /// The maximum number of partitions.
    pub partitions_max: usize,
    /// The maximum number of partitions of one topic.
    pub partitions_per_topic_max: usize,
    /// The largest batch that fits into a log file. Only a controller of an older release reads
    /// it, and refuses a larger `max.message.bytes`.
    pub message_bytes_max: usize,
}

/// Decides a command. `file` has the settings of the node that received the command. The
/// controller's own settings play no part.
///
/// # Errors
/// The refusal to send to the client.
pub fn apply(image: &Image, command: &Command, file: &NodeFile) -> Result<Delta, Refusal> {
    apply_within(image, command, file, super::places::ALL)
}

/// As [`apply`], but `SetFenced` and `BalanceLeaders` handle only a `range` of all partitions, in
/// the order of topic names. The node itself is fenced by the range with the last partition.
///
/// # Errors
/// The refusal to send to the client. A range without changes is refused too.
pub fn apply_within(
    image: &Image,
    command: &Command,
    file: &NodeFile,
    range: Range<usize>,
) -> Result<Delta, Refusal> {
    image.require_version(command.version())?;
    let mut changes = decide(image, command, file, range)?;
    // Any command may touch topics or replicas, so these rules apply to every command.
    super::tenant_limits::enforce(image, &changes, file)?;
    super::restore_holds::enforce(image, &changes)?;
    super::key_index::enforce(image, &changes)?;
    safe_defaults::follow_topics(image, &mut changes, file);
    tier_folders::follow_topics(image, &mut changes, file)?;
    core_moves::end_with_replicas(image, &mut changes);
    damaged_replicas::end_with_replicas(image, &mut changes);
    changes.extend(image.tables().orphans(&changes));
    let changes = UncleanElection::with_records(image, command, changes);
    let changes = former_replicas::follow_changes(image, changes);
    versions::check_formats(image, &changes)?;
    Ok(Delta {
        after: image.index(),
        index: image.index().next(),
        changes: eligible::clear_outdated(image, changes),
    })
}

/// Turns a command into the changes of the metadata that it needs, or refuses it.
///
/// `file` has the settings of the sender's configuration file. A command that changes many
/// partitions runs in steps, and `range` has the positions of this step's partitions.
fn decide(
    image: &Image,
    command: &Command,
    file: &NodeFile,
    range: Range<usize>,
) -> Result<Vec<Change>, Refusal> {
    Ok(match command {
        Command::CreateTopic {
            name,
            id,
            layout,
            configs,
        } => create_topic(image, name, *id, layout, configs, file)?,
        Command::DeleteTopic { id } => vec![delete_topic(image, *id, file)?],
        Command::CreatePartitions {
            topic,
            count,
            manual,
        } => create_partitions(image, topic, *count, manual.as_deref(), file)?,
        // A topic that was created on too few nodes waits for more replicas, until a user ends
        // that.
        Command::AlterTopicConfig { topic, alteration }
            if wanted_replicas::asks_to_stop_waiting(alteration) =>
        {
            Vec::from_iter(wanted_replicas::forget(
                image,
                existing_topic(image, topic)?.id,
            ))
        }
        Command::AlterTopicConfig { topic, alteration } => {
            vec![alter_topic_config(image, topic, alteration, file)?]
        }
        Command::AlterBrokerConfig { scope, alteration } => {
            vec![alter_broker_config(image, *scope, alteration, file)?]
        }
        Command::AlterGroupConfig { group, alteration } => {
            vec![alter_group_config(image, group, alteration, file)?]
        }
        Command::ForgetTopics { ids } => vec![forget_topics(image, ids)],
        Command::AllocateProducerIds { count } => vec![allocate_producer_ids(image, *count)?],
        Command::RegisterNode {
            node,
            directory,
            registration,
        } => cluster::register(image, *node, *directory, registration)?,
        Command::SetFenced {
            node,
            broker_epoch,
            is_fenced,
        } => {
            let fenced = cluster::set_fenced(image, *node, *broker_epoch, *is_fenced, range)?;
            let stop = clean_stops::follow_fence(image, *node, *broker_epoch, *is_fenced, file);
            stop.into_iter()
                .chain(spread_leaders(image, fenced))
                .collect()
        }
        Command::ChangeInSync { leader, changes } => {
            cluster::change_in_sync(image, *leader, changes)?
        }
        Command::Barrier => Vec::new(),
        Command::BalanceLeaders => {
            spread_leaders(image, availability::balance_leaders(image, file, range)?)
        }
        Command::ReassignPartition {
            id,
            index,
            destinations,
        } => {
            let key = PartitionKey {
                topic: *id,
                index: *index,
            };
            match destinations {
                Some(destinations) => reassignments::start(image, key, destinations)?,
                None => reassignments::cancel(image, key)?,
            }
        }
        Command::SpreadInternalTopics => add_missing_replicas(image, file)?,
        Command::ElectLeader {
            id,
            index,
            election,
        } => {
            let key = PartitionKey {
                topic: *id,
                index: *index,
            };
            reassignments::elect(image, key, *election)?
        }
        Command::Join(joining) => members::join(image, joining)?,
        Command::Promote { raft_id } => members::promote(image, *raft_id)?,
        Command::SetVote { node, votes } => members::set_vote(image, *node, *votes)?,
        Command::FinalizeVersion { version } => versions::finalize(image, *version)?,
        Command::RemoveNode { node } => members::remove_unless_last_copy(image, *node, file)?,
        // The commands of `commands.rs`, each of which has its own rule.
        Command::Derived(command) => command.decide(image, file)?,
    })
}

/// Gives topics the replicas that they lack because the cluster was too small.
fn add_missing_replicas(image: &Image, file: &NodeFile) -> Result<Vec<Change>, Refusal> {
    let settings = NodeSettings::resolve(&file.layers(image));
    let added = reassignments::grow_replication(image, |topic| {
        let replicas = if topic.name.starts_with("__transaction") {
            settings.transactions.state_log_replication_factor
        } else {
            settings.groups.offsets_topic_replication_factor
        };
        usize::try_from(replicas).unwrap_or(1)
    });
    let (mut changes, refusal) = match added {
        Ok(changes) => (changes, None),
        Err(refusal) => (Vec::new(), Some(refusal)),
    };
    wanted_replicas::follow_growth(image, file, &mut changes);
    // Without a new replica, there may still be a reached replication factor to forget.
    match refusal {
        Some(refusal) if changes.is_empty() => Err(refusal),
        _ => Ok(changes),
    }
}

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

pub(super) fn delete_topic(image: &Image, id: TopicId, file: &NodeFile) -> Result<Change, Refusal> {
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

fn forget_topics(image: &Image, ids: &[TopicId]) -> Change {
    let forgotten: BTreeSet<TopicId> = ids.iter().copied().collect();
    Change::DeletedTopicsSet {
        ids: image
            .deleted_topics()
            .difference(&forgotten)
            .copied()
            .collect(),
    }
}

fn create_partitions(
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

fn alter_topic_config(
    image: &Image,
    name: &str,
    alteration: &Alteration,
    file: &NodeFile,
) -> Result<Change, Refusal> {
    let topic = existing_topic(image, name)?;
    let layers = file.layers(image);
    let current = |name: &str| topic_value(&layers, Some(&topic.configs), name);
    let mut configs = alteration::altered(&topic.configs, alteration, &topic_rules(&current))?;
    views::refuse_view_settings(name, &configs)?;
    super::restore_holds::carry_over_hold(&topic.configs, alteration, &mut configs);
    replication::check_caching(image, &configs)?;
    conditions::check(name, &configs)?;
    let replicas = if image.asks_for_majority(topic) {
        // A cancelled reassignment may have left too few replicas for majority commits. That must
        // not block changes of other settings.
        None
    } else {
        let planned = |index| reassignments::planned_replicas(image, topic.id, index);
        (0..topic.partition_count()).map(planned).min()
    };
    majority::check_topic(&configs, replicas.unwrap_or(usize::MAX))?;
    check_stays_compacted(topic, &configs)?;
    check_validation(name, &configs)?;
    topics::check_together(&configs)?;
    Ok(Change::TopicConfigsSet {
        id: topic.id,
        configs,
    })
}

/// Checks that an internal topic stays compacted. The last record of each key is the state of a
/// group or transaction, so retention must not delete that record.
fn check_stays_compacted(topic: &Topic, configs: &ConfigMap) -> Result<(), Refusal> {
    let policy = configs.get("cleanup.policy");
    if !topic.is_internal() || policy.is_some_and(|policy| policy.trim() == "compact") {
        return Ok(());
    }
    let message = format!(
        "cleanup.policy of {} must stay compact: it keeps the state of groups or transactions",
        topic.name
    );
    Err(Refusal::new(ErrorCode::InvalidConfig, message))
}

/// Refuses the validation of the registry's own topic.
fn check_validation(topic: &str, configs: &ConfigMap) -> Result<(), Refusal> {
    let Some(name) = configs.keys().find(|name| validation::is_setting(name)) else {
        return Ok(());
    };
    if tenant::split(topic).map_or(topic, |(_, own)| own) == "_schemas" {
        let message = format!("{name} cannot be set for {topic}: it holds the schemas themselves");
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    Ok(())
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

/// The current value of a topic's setting.
fn topic_value(layers: &Layers<'_>, configs: Option<&ConfigMap>, name: &str) -> String {
    table::topic(name).map_or_else(String::new, |setting| layers.effective(setting, configs).0)
}

fn topic_rules(current: &dyn Fn(&str) -> String) -> Rules<'_> {
    Rules {
        noun: "topic",
        kind: &|name| table::known_topic(name).map(|setting| setting.kind),
        check: &topics::check,
        current,
    }
}

fn alter_broker_config(
    image: &Image,
    scope: ConfigScope,
    alteration: &Alteration,
    file: &NodeFile,
) -> Result<Change, Refusal> {
    if let ConfigScope::Node(node) = scope
        && image.registration(node).is_none()
    {
        let message = format!("there is no node {}", node.0);
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let node_only_setting = alteration
        .names_with_values()
        .find(|name| [CORDONED, MAINTENANCE, NO_VOTE, SLOW_DISK].contains(name));
    if let (ConfigScope::Cluster, Some(name)) = (scope, node_only_setting) {
        let message = format!("{name} can't hold for all nodes; set it for one broker");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let fixed: Vec<&str> = alteration
        .names_with_values()
        .filter(|name| table::broker(name).is_some_and(|found| !found.changes_while_running()))
        .collect();
    if !fixed.is_empty() {
        let message = table::fixed(&fixed);
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let none = ConfigMap::new();
    let before = image.broker_configs(scope).unwrap_or(&none);
    let layers = file.layers(image);
    let current = |name: &str| {
        let setting = table::broker(name);
        let synonyms = setting.map(|setting| layers.of_broker(setting));
        let found = synonyms
            .into_iter()
            .flatten()
            .find(|synonym| synonym.name == name);
        found.map_or_else(String::new, |synonym| synonym.value)
    };
    let rules = Rules {
        noun: "broker",
        kind: &|name| table::changeable_broker(name).map(|setting| setting.kind),
        check: &|name, value| table::changeable_broker(name)?.check(name, value),
        current: &current,
    };
    let configs = alteration::altered(before, alteration, &rules)?;
    majority::check_brokers(scope, &configs)?;
    let cordoned = configs
        .get(CORDONED)
        .filter(|now| before.get(CORDONED) != Some(now));
    if let (ConfigScope::Node(node), Some(list)) = (scope, cordoned) {
        node_disks::check_cordoned(image, node, list)?;
    }
    Ok(Change::BrokerConfigsSet { scope, configs })
}

/// The maximum number of groups with settings of their own: about 20 MB of a snapshot.
const GROUPS_WITH_CONFIGS_MAX: usize = 100_000;
/// The longest id of a group with settings of its own.
const GROUP_ID_BYTES_MAX: usize = 1_024;

fn alter_group_config(
    image: &Image,
    group: &str,
    alteration: &Alteration,
    file: &NodeFile,
) -> Result<Change, Refusal> {
    let refused = |message: String| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    if group.is_empty() {
        return refused("Default group resources are not allowed.".to_owned());
    }
    if group.len() > GROUP_ID_BYTES_MAX {
        return refused(format!(
            "a group's id of {} bytes is longer than {GROUP_ID_BYTES_MAX}, the most that one with settings may have",
            group.len()
        ));
    }
    let none = ConfigMap::new();
    let before = image.group_configs(group);
    let layers = file.layers(image);
    let current = |name: &str| {
        let setting = table::group(name);
        setting.map_or_else(String::new, |setting| layers.effective(setting, before).0)
    };
    let rules = Rules {
        noun: "group",
        kind: &|name| table::known_group(name).map(|setting| setting.kind),
        check: &groups::check,
        current: &current,
    };
    let configs = alteration::altered(before.unwrap_or(&none), alteration, &rules)?;
    groups::check_together(&layers, &configs)?;
    dead_letters::check_group(image, &layers, group, &configs)?;
    let is_full = image.groups_with_configs().len() >= GROUPS_WITH_CONFIGS_MAX;
    if before.is_none() && !configs.is_empty() && is_full {
        return Err(Refusal::new(
            ErrorCode::PolicyViolation,
            format!(
                "{GROUPS_WITH_CONFIGS_MAX} groups have settings of their own, which is the most; \
                 delete those of groups that are gone"
            ),
        ));
    }
    Ok(Change::Record(GroupConfigs::set(group, configs).into()))
}

/// The largest block of producer ids.
const PRODUCER_IDS_MAX: u32 = 1_000_000;

fn allocate_producer_ids(image: &Image, count: u32) -> Result<Change, Refusal> {
    if count == 0 || count > PRODUCER_IDS_MAX {
        let message = format!("{count} producer ids are not from 1 to {PRODUCER_IDS_MAX}");
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let first = image.next_producer_id();
    if first.checked_add(i64::from(count)).is_none() {
        let message = "all producer ids are taken";
        return Err(Refusal::new(ErrorCode::UnknownServerError, message));
    }
    Ok(Change::ProducerIdsAllocated { first, count })
}

#[cfg(test)]
mod tests;
