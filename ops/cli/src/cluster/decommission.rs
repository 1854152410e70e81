//! Takes a node out of the cluster: first its partitions, then the node.

use std::{
    collections::BTreeMap,
    thread::sleep,
    time::{Duration, Instant},
};

use argh::{ArgsInfo, FromArgs};
use streambus_client::{
    blocking::Client, error::ClientError, partition::TopicPartition, router::Topic,
};
use streambus_proto::{error_code::ErrorCode, ids::BrokerId};

use super::maintenance::set_maintenance;
use crate::{
    CliError,
    connect::{connect, local_broker},
    node::Node,
    output::count,
};

/// How often to look whether partitions have moved.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// How long a node that has ended may still count as running.
const STOPS_WITHIN: Duration = Duration::from_secs(5);
/// The most partitions that move at a time, so that clients are served meanwhile.
const MOVING_MAX: usize = 50;

/// Move all partitions of a node to other nodes, so that it can be removed. It may be down.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "decommission")]
pub(super) struct Decommission {
    /// the node's number
    #[argh(positional)]
    node: i32,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// Remove a node that has stopped and holds no partitions.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "remove")]
pub(super) struct Remove {
    /// the node's number
    #[argh(positional)]
    node: i32,
    /// the address of a broker that stays, as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl Remove {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect(&self.bootstrap)?;
        let node = Node::find(&mut client, self.node)?;
        let began = Instant::now();
        let mut may_be_gone = false;
        while let Err(error) = client.unregister_broker(node.ids.start) {
            let code = match &error {
                ClientError::Refused { refusal, .. } => refusal.code,
                _ => return Err(error.into()),
            };
            match code {
                // An earlier request was carried out, and its answer was lost.
                ErrorCode::BrokerIdNotRegistered if may_be_gone => break,
                ErrorCode::RequestTimedOut => may_be_gone = true,
                // A node that has just ended counts as running for a moment.
                ErrorCode::InvalidRequest => {}
                _ => return Err(error.into()),
            }
            if began.elapsed() >= STOPS_WITHIN {
                return Err(error.into());
            }
            sleep(LOOK_EVERY);
        }
        eprintln!("node {} was removed from the cluster", self.node);
        Ok(())
    }
}

impl Decommission {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect(&self.bootstrap)?;
        let node = Node::find(&mut client, self.node)?;
        // Change nothing unless every partition finds a place.
        let topics = client.list_topics()?;
        plan(
            &takers(&mut client)?,
            &topics,
            &node,
            &on_node(&topics, &node),
        )?;
        if !node.brokers.is_empty() {
            set_maintenance(&mut client, &node, true)?;
        }
        let mut last_shown = None;
        loop {
            let topics = client.list_topics()?;
            let moving = client.moving_partitions()?;
            let left = on_node(&topics, &node);
            if left.is_empty() {
                eprintln!(
                    "node {0} holds no partitions now; stop it, then run `streambus cluster remove {0}`",
                    self.node
                );
                return Ok(());
            }
            if last_shown.replace(left.len()) != Some(left.len()) {
                eprintln!("{} to move", count(left.len() as u64, "partition"));
            }
            let waiting = left.into_iter().filter(|partition| {
                let mut moving = moving.iter();
                moving.all(|one| one.partition != *partition)
            });
            let room = MOVING_MAX.saturating_sub(moving.len());
            let next: Vec<TopicPartition> = waiting.take(room).collect();
            let moves = plan(&takers(&mut client)?, &topics, &node, &next)?;
            begin(&mut client, moves)?;
            sleep(LOOK_EVERY);
        }
    }
}

fn begin(client: &mut Client, moves: Vec<(TopicPartition, Vec<BrokerId>)>) -> Result<(), CliError> {
    if moves.is_empty() {
        return Ok(());
    }
    let moves = moves
        .into_iter()
        .map(|(partition, to)| (partition, Some(to)));
    for (what, outcome) in client.move_partitions(moves.collect())? {
        // A topic may have been deleted meanwhile. Everything else is for the user.
        outcome.map_err(|refusal| ClientError::Refused { what, refusal })?;
    }
    Ok(())
}

/// The nodes that may get more replicas.
fn takers(client: &mut Client) -> Result<Vec<Node>, CliError> {
    let mut takers = Vec::new();
    for node in Node::all(client)? {
        if node.state(client)? == "running" {
            takers.push(node);
        }
    }
    Ok(takers)
}

/// The partitions that a node holds.
fn on_node(topics: &[Topic], node: &Node) -> Vec<TopicPartition> {
    let mut held = Vec::new();
    for topic in topics {
        let partitions = topic.partitions.values();
        let own = partitions.filter(|one| node.is_among(&one.replicas));
        held.extend(own.map(|one| TopicPartition::new(&*topic.name, one.index)));
    }
    held
}

/// Chooses another node for each of these partitions: the one with the fewest replicas that has
/// none of the partition, if possible in a rack that has none either.
fn plan(
    takers: &[Node],
    topics: &[Topic],
    from: &Node,
    partitions: &[TopicPartition],
) -> Result<Vec<(TopicPartition, Vec<BrokerId>)>, CliError> {
    let mut load: BTreeMap<BrokerId, usize> = BTreeMap::new();
    let all = topics.iter().flat_map(|topic| topic.partitions.values());
    for broker in all.flat_map(|partition| &partition.replicas) {
        *load.entry(*broker).or_default() += 1;
    }
    let mut moves = Vec::new();
    for partition in partitions {
        let mut topics = topics.iter();
        let topic = topics.find(|topic| topic.name == partition.topic);
        let found = topic.and_then(|topic| topic.partitions.get(&partition.index));
        let Some(found) = found else { continue };
        let free = takers.iter().filter(|node| !node.is_among(&found.replicas));
        let staying = takers
            .iter()
            .filter(|node| node.number != from.number && node.is_among(&found.replicas));
        let staying = staying.flat_map(|node| &node.brokers);
        let racks: Vec<&str> = staying
            .filter_map(|broker| broker.rack.as_deref())
            .collect();
        let to = free.flat_map(|node| &node.brokers).min_by_key(|broker| {
            let shares_rack = (broker.rack.as_deref()).is_some_and(|rack| racks.contains(&rack));
            let copies = load.get(&broker.id).copied().unwrap_or(0);
            (shares_rack, copies, broker.id)
        });
        let to = to.map(|broker| broker.id);
        let Some(to) = to else {
            return Err(CliError::Refused(format!(
                "{partition} has {} and there is no further node to take the one of node {}; add a node first",
                count(found.replicas.len() as u64, "replica"),
                from.number,
            )));
        };
        *load.entry(to).or_default() += 1;
        let replicas = found.replicas.iter();
        let replicas = replicas.map(|broker| {
            if from.ids.contains(broker) {
                to
            } else {
                *broker
            }
        });
        moves.push((partition.clone(), replicas.collect()));
    }
    Ok(moves)
}

#[cfg(test)]
mod tests {
    use streambus_client::router::{Broker, Partition};
    use streambus_proto::ids::{LeaderEpoch, TopicId};

    use super::*;

    fn node(ids: &[i32]) -> Node {
        let broker = |id: &i32| Broker {
            id: BrokerId(*id),
            host: "a".to_owned(),
            port: 1,
            rack: None,
        };
        Node {
            number: ids[0] / 1_000,
            ids: BrokerId(ids[0])..BrokerId(ids[0] + 1_000),
            role: "voter",
            brokers: ids.iter().map(broker).collect(),
        }
    }

    fn topic(copies: &[&[i32]]) -> Topic {
        let partition = |(index, replicas): (i32, &&[i32])| {
            let replicas: Vec<BrokerId> = replicas.iter().map(|id| BrokerId(*id)).collect();
            let partition = Partition {
                index,
                leader: replicas.first().copied(),
                leader_epoch: LeaderEpoch(0),
                in_sync: replicas.clone(),
                replicas,
            };
            (index, partition)
        };
        Topic {
            name: "t".into(),
            id: TopicId::ZERO,
            is_internal: false,
            partitions: (0..).zip(copies).map(partition).collect(),
        }
    }

    #[test]
    fn partitions_spread_over_the_nodes_that_stay() {
        // Proves which partitions leave node 1, and that each gets a node without a replica of it,
        // with few replicas.
        let cluster = [&[0, 1][..], &[1_000], &[2_000], &[3_000]].map(node);
        let topics = [topic(&[
            &[1_000, 0],
            &[0, 2_000],
            &[2_000, 1_000],
            &[1, 1_000],
        ])];
        let held = on_node(&topics, &cluster[1]);
        let indexes: Vec<i32> = held.iter().map(|partition| partition.index).collect();
        assert_eq!(indexes, [0, 2, 3]);
        let moves = plan(&cluster, &topics, &cluster[1], &held).expect("there is room");
        let to: Vec<Vec<i32>> = { moves.into_iter() }
            .map(|(_, brokers)| brokers.into_iter().map(|broker| broker.0).collect())
            .collect();
        assert_eq!(to, [vec![3_000, 0], vec![2_000, 1], vec![1, 3_000]]);
    }

    #[test]
    fn a_replica_needs_a_node_of_its_own() {
        // Proves the refusal if each other node has a replica already.
        let cluster = [0, 1_000, 2_000].map(|id| node(&[id]));
        let topics = [topic(&[&[0, 1_000, 2_000]])];
        let held = on_node(&topics, &cluster[1]);
        let refused = plan(&cluster, &topics, &cluster[1], &held).expect_err("no node is free");
        assert!(refused.to_string().contains("add a node first"));
    }

    #[test]
    fn a_replica_goes_to_a_rack_without_one() {
        let cluster = [(0, "a"), (1_000, "b"), (2_000, "a"), (3_000, "b")].map(|(id, rack)| {
            let mut node = node(&[id]);
            node.brokers[0].rack = Some(rack.into());
            node
        });
        let topics = [topic(&[&[0, 1_000], &[3_000]])];
        let held = on_node(&topics, &cluster[1]);
        let moves = plan(&cluster, &topics, &cluster[1], &held).expect("there is room");
        assert_eq!(moves[0].1, [BrokerId(0), BrokerId(3_000)]);
    }
}
