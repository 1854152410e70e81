//! A node's place in the cluster: its maintenance, its vote and its removal.

use std::thread::sleep;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ConfigChange, ConfigOperation, ConfigResource};
use streambus_client::category::Category;
use streambus_client::error::ClientError;
use streambus_client::retry::Retry;
use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;
use streambus_settings::units::count;

use crate::checkup::Checkup;
use crate::nodes::{MAINTENANCE, Node};
use crate::{ErrorKind, Hint, OperationError, Result};

const LOOK_EVERY: Duration = Duration::from_millis(100);

/// How long other replicas may take to lead. The controller looks every five seconds.
const HANDS_OVER_WITHIN: Duration = Duration::from_secs(15);

/// How long a node that has ended may still count as running.
const STOPS_WITHIN: Duration = Duration::from_secs(5);

/// Begins or ends the maintenance of a running node.
pub fn set_maintenance(client: &mut Client, node: &Node, is_on: bool) -> Result<()> {
    node.check_runs()?;
    let change = ConfigChange {
        name: MAINTENANCE.to_owned(),
        operation: if is_on {
            ConfigOperation::Set("true".to_owned())
        } else {
            ConfigOperation::Delete
        },
    };
    Ok(client.alter_configs(&ConfigResource::Broker(node.ids.start), &[change], false)?)
}

/// Waits until a node in maintenance leads no partition.
pub fn await_handover(client: &mut Client, node: &Node) -> Result<()> {
    let number = node.number;
    let began = Instant::now();
    loop {
        let topics = crate::topics::list_stored(client)?;
        let partitions = topics.iter().flat_map(|topic| topic.partitions.values());
        let led: Vec<_> = partitions
            .filter(|one| node.is_among(one.leader.as_slice()))
            .collect();
        if led.is_empty() {
            return Ok(());
        }
        if led.iter().all(|one| one.replicas.len() == 1) || began.elapsed() >= HANDS_OVER_WITHIN {
            let led = count(led.len() as u64, "partition");
            let message = format!(
                "node {number} is in maintenance, but still leads {led} that no other node can take over"
            );
            return Err(ErrorKind::Conflict
                .because(message)
                .hinting(Hint::DescribeNode(number)));
        }
        sleep(LOOK_EVERY);
    }
}

/// Makes a node a voter or an observer. Returns whether that is a change.
pub fn set_vote(client: &mut Client, number: i32, votes: bool, dry_run: bool) -> Result<bool> {
    let nodes = Node::all(client)?;
    let node = Node::among(&nodes, number)?;
    if node.votes() == votes {
        return Ok(false);
    }
    if !votes && nodes.iter().filter(|node| node.votes()).count() == 1 {
        let message = format!("node {number} is the last voter; add another first");
        return Err(ErrorKind::Conflict.because(message));
    }
    if !dry_run {
        let set = if votes {
            Client::add_voter
        } else {
            Client::remove_voter
        };
        set(client, node.ids.start).map_err(OperationError::of_state)?;
    }
    Ok(true)
}

/// What a removal does with former replicas that may be last copies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LastCopies {
    /// They keep their node from being removed.
    Keep,
    /// Their node is gone for good.
    GiveUp,
}

impl LastCopies {
    /// The choice of a user who has forced the removal, or not.
    pub fn of_force(is_forced: bool) -> LastCopies {
        if is_forced {
            LastCopies::GiveUp
        } else {
            LastCopies::Keep
        }
    }
}

/// Why the disks of a node without replicas are still needed. `None` if they are not.
pub(crate) fn find_last_copies(client: &mut Client, node: &Node) -> Result<Option<OperationError>> {
    let recorded = match client.count_last_copies(node.ids.start) {
        // An earlier release has answered.
        Err(ClientError::Unsupported(_)) => 0,
        counted => counted?,
    };
    // A running node names them, and also knows those that the metadata lack.
    let checkup = Checkup::of(client, node);
    let kept = match checkup.former_replicas() {
        Some(named) => named.to_owned(),
        None if recorded == 0 => return Ok(None),
        None => format!("former replicas that may be last copies: {recorded}"),
    };
    let number = node.number;
    let error = ErrorKind::Conflict.because(format!(
        "keep node {number} and its disks, because it has {kept}; bring the other replicas of these partitions back in sync, and try again"
    ));
    Ok(Some(error.hinting(if node.runs() {
        Hint::Health
    } else {
        Hint::ForceRemoval(number)
    })))
}

/// The dry run of [`remove`]. `topics` must be all that the cluster has.
pub fn check_removable(
    client: &mut Client,
    node: &Node,
    topics: &[Topic],
    last_copies: LastCopies,
) -> Result<()> {
    let number = node.number;
    let replicas = node.holdings(topics).replicas;
    if replicas > 0 || node.runs() {
        return Err(ErrorKind::Conflict.because(format!(
            "node {number} runs or has replicas ({replicas}); decommission it, then stop it"
        )));
    }
    match last_copies {
        LastCopies::Keep => find_last_copies(client, node)?.map_or(Ok(()), Err),
        LastCopies::GiveUp => Ok(()),
    }
}

/// Whether a node has stopped and is known to hold nothing, as after its decommission.
pub fn is_removable(client: &mut Client, node: &Node, topics: Option<&[Topic]>) -> bool {
    topics.is_some_and(|topics| {
        let checked = client.impatiently(|it| check_removable(it, node, topics, LastCopies::Keep));
        checked.is_ok()
    })
}

/// Removes a node that has stopped and holds no replica.
pub fn remove(client: &mut Client, node: &Node, last_copies: LastCopies) -> Result<()> {
    let retry = Retry::within(STOPS_WITHIN);
    let mut may_be_gone = false;
    let unregister = match last_copies {
        LastCopies::Keep => Client::unregister_broker,
        LastCopies::GiveUp => Client::abandon_broker,
    };
    while let Err(error) = unregister(client, node.ids.start) {
        match error.code() {
            // An earlier request was carried out, and its answer was lost.
            Some(ErrorCode::BrokerIdNotRegistered) if may_be_gone => break,
            Some(ErrorCode::RequestTimedOut) => may_be_gone = true,
            // A node that has just ended counts as running for a moment.
            Some(ErrorCode::InvalidRequest) => {}
            _ => return Err(OperationError::of_state(error)),
        }
        let pause = retry.pause_for(Category::Transient);
        sleep(pause.ok_or_else(|| OperationError::of_state(error))?);
    }
    Ok(())
}
