//! A node's place in the cluster: its maintenance, its vote and its removal.

use std::thread::sleep;
use std::time::{Duration, Instant};

use streambus_client::blocking::{Client, ConfigChange, ConfigOperation, ConfigResource};
use streambus_client::category::Category;
use streambus_client::retry::Retry;
use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;
use streambus_settings::units::count;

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
    let (number, began) = (node.number, Instant::now());
    loop {
        let topics = client.list_topics()?;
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

/// The dry run of [`remove`]. `topics` must be all that the cluster has.
pub fn check_removable(node: &Node, topics: &[Topic]) -> Result<()> {
    let (number, replicas) = (node.number, node.holdings(topics).replicas);
    if replicas == 0 && !node.runs() {
        return Ok(());
    }
    Err(ErrorKind::Conflict.because(format!(
        "node {number} runs or has replicas ({replicas}); decommission it, then stop it"
    )))
}

/// Removes a node that has stopped and holds no replica.
pub fn remove(client: &mut Client, node: &Node) -> Result<()> {
    let (retry, mut may_be_gone) = (Retry::within(STOPS_WITHIN), false);
    while let Err(error) = client.unregister_broker(node.ids.start) {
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
