//! The rules that turn a command into a delta. They are pure functions, so all nodes decide alike.

mod config_changes;
mod topic_changes;

use std::ops::Range;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::partition::PartitionKey;
use streambus_settings::NodeSettings;

use super::command::{Command, Refusal};
use super::delta::{Change, Delta};
use super::image::Image;
use super::successors::spread_leaders;
use super::tables::{
    UncleanElection, clean_stops, core_moves, damaged_replicas, deleted_owners, former_replicas,
    safe_defaults, tier_folders, wanted_replicas,
};
use super::view::NodeFile;
use super::{availability, cluster, eligible, members, reassignments, versions};
use config_changes::{alter_broker_config, alter_group_config, alter_topic_config};
pub(crate) use topic_changes::{
    check_new_id, check_new_name, create_topic, delete_topic, existing_topic,
};
use topic_changes::{create_partitions, forget_topics};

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
        Command::DeleteTopic { id } => {
            let deletion = delete_topic(image, *id, file)?;
            let view = image.view_by_id(*id);
            let mark = view.and_then(|view| deleted_owners::unmark(image, (view.base, view.id)));
            [deletion].into_iter().chain(mark).collect()
        }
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
