//! Reassignments of single partitions, and elections of their leaders.

use streambus_client::blocking::{Client, Election};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Partition;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use streambus_rules::rebalance::Site;

use crate::error::all_done;
use crate::nodes::{Node, ids, no_node};
use crate::survey::Survey;
use crate::{
    ErrorKind, Field, Hint, OperationError, PlannedReassignment, Result, partitions, topics,
};

/// Where replicas should be, the preferred leader first. Number 1 may be a core of node 0, or
/// node 1, so the request says which.
#[derive(Debug)]
pub enum Holders {
    /// Brokers of different nodes.
    Brokers(Vec<BrokerId>),
    /// Nodes. A replica that stays keeps its core, and a new one gets the least loaded.
    Nodes(Vec<i32>),
}

impl Holders {
    /// Their brokers, for a partition with these replicas.
    fn brokers(self, client: &mut Client, replicas: &[BrokerId]) -> Result<Vec<BrokerId>> {
        match self {
            Holders::Brokers(brokers) => Ok(brokers),
            Holders::Nodes(numbers) => cores_of(numbers, &Survey::take(client)?, replicas),
        }
    }
}

fn cores_of(numbers: Vec<i32>, survey: &Survey, replicas: &[BrokerId]) -> Result<Vec<BrokerId>> {
    let loads = survey.layout.loads();
    let broker = |number: i32| {
        let node = survey.nodes.iter().position(|node| node.number == number);
        let node = node.ok_or_else(|| no_node(number))?;
        let own = replicas
            .iter()
            .find(|id| survey.nodes[node].ids.contains(id));
        let core = (0..loads[node].len()).min_by_key(|core| loads[node][*core].replicas);
        let core = core.unwrap_or(0);
        Ok(own.map_or_else(|| survey.broker(Site::on(node, core)), |own| *own))
    };
    numbers.into_iter().map(broker).collect()
}

fn check_brokers(brokers: &[BrokerId], nodes: &[Node]) -> Result<()> {
    let own = |node: &&Node| brokers.iter().filter(|id| node.ids.contains(id)).count();
    let is_unknown = |id: &&BrokerId| !nodes.iter().any(|node| node.ids.contains(id));
    let given = ids(brokers);
    let message = if brokers.is_empty() {
        "needs at least one broker".to_owned()
    } else if let Some(Node { number, .. }) = nodes.iter().find(|node| own(node) > 1) {
        format!(
            "{given} is refused: it names node {number} more than once, and a node holds one replica"
        )
    } else if let Some(id) = brokers.iter().find(is_unknown) {
        format!("{given} is refused: no node has broker {id}")
    } else {
        return Ok(());
    };
    Err(ErrorKind::Invalid
        .because(message)
        .about(Field::Brokers)
        .hinting(Hint::BrokersOfNodes))
}

/// The leader and the replicas of a partition that exists.
fn look_up(client: &mut Client, partition: &TopicPartition) -> Result<Partition> {
    let topic = topics::find_stored(client, &partition.topic)?;
    partitions::find(&topic, partition.index)?;
    Ok(topic.partitions[&partition.index].clone())
}

/// Begins to move partitions. All moves are checked first.
pub fn begin(
    client: &mut Client,
    moves: Vec<(TopicPartition, Holders)>,
    dry_run: bool,
) -> Result<Vec<PlannedReassignment>> {
    let nodes = Node::all(client)?;
    let mut planned = Vec::new();
    for (partition, holders) in moves {
        let from = look_up(client, &partition)?.replicas;
        let to = holders.brokers(client, &from)?;
        check_brokers(&to, &nodes)?;
        planned.push(PlannedReassignment {
            directories: Vec::new(),
            bytes_to_copy: None,
            partition,
            from,
            to,
        });
    }
    if !dry_run {
        let moves = planned
            .iter()
            .map(|one| (one.partition.clone(), Some(one.to.clone())));
        all_done(client.move_partitions(moves.collect())?)?;
    }
    Ok(planned)
}

/// Cancels the reassignment of a partition.
pub fn cancel(client: &mut Client, partition: &TopicPartition, dry_run: bool) -> Result<()> {
    look_up(client, partition)?;
    if !dry_run {
        return Ok(all_done(
            client.move_partitions(vec![(partition.clone(), None)])?,
        )?);
    }
    if client
        .moving_partitions()?
        .iter()
        .any(|one| one.partition == *partition)
    {
        return Ok(());
    }
    Err(ErrorKind::NotFound.because(format!("{partition} does not move")))
}

/// Holds elections. Returns the partitions that needed one.
pub fn elect(
    client: &mut Client,
    partitions: Vec<TopicPartition>,
    election: Election,
    dry_run: bool,
) -> Result<Vec<TopicPartition>> {
    let mut needed = Vec::new();
    for partition in partitions {
        let now = look_up(client, &partition)?;
        let is_preferred = now.leader.as_ref() == now.replicas.first();
        if now.leader.is_none() || (election == Election::Preferred && !is_preferred) {
            needed.push(partition);
        }
    }
    if !dry_run && !needed.is_empty() {
        hold(client, needed.clone(), election)?;
    }
    Ok(needed)
}

fn hold(client: &mut Client, partitions: Vec<TopicPartition>, election: Election) -> Result<()> {
    let mut outcomes = client.elect_leaders(partitions, election)?;
    // The controller may have been faster.
    outcomes.retain(|(_, it)| {
        it.as_ref()
            .is_err_and(|it| it.code != ErrorCode::ElectionNotNeeded)
    });
    all_done(outcomes).map_err(OperationError::of_state)
}

/// Lets the replica of the first holder lead, now and in future. Returns its broker.
pub fn transfer_leader(
    client: &mut Client,
    partition: &TopicPartition,
    to: Holders,
) -> Result<BrokerId> {
    let mut replicas = look_up(client, partition)?.replicas;
    let wanted = to.brokers(client, &replicas)?;
    let Some(at) = replicas.iter().position(|id| Some(id) == wanted.first()) else {
        let message = format!(
            "broker {} is refused: {partition} has its replicas on {}",
            ids(&wanted),
            ids(&replicas)
        );
        return Err(ErrorKind::Invalid
            .because(message)
            .hinting(Hint::BrokersOfNodes));
    };
    // The first replica is the preferred leader.
    replicas[..=at].rotate_right(1);
    all_done(client.move_partitions(vec![(partition.clone(), Some(replicas))])?)?;
    hold(client, vec![partition.clone()], Election::Preferred)?;
    Ok(wanted[0])
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::tests::{ids, survey};

    #[test]
    fn nodes_and_brokers_are_never_confused() {
        // Node 1 has a replica on its second core, and node 0 has work on its first.
        let on = |replicas| [replicas, &[][..], &[]];
        let survey = survey(&[2, 2], &[on(&[1_001]), on(&[0])]);
        let cores = |numbers| cores_of(numbers, &survey, &[BrokerId(1_001)]);
        assert_eq!(cores(vec![1, 0]).unwrap(), ids(&[1_001, 1]));
        assert_eq!(
            cores(vec![1_000]).unwrap_err().message,
            "there is no node 1000"
        );
        check_brokers(&ids(&[1, 1_000]), &survey.nodes).unwrap();
        for (wrong, part) in [
            (&[0, 1][..], "node 0 more than once"),
            (&[2_000], "no node has broker 2000"),
            (&[], "at least one"),
        ] {
            let error = check_brokers(&ids(wrong), &survey.nodes).unwrap_err();
            assert!(error.message.contains(part), "{error}");
        }
    }
}
