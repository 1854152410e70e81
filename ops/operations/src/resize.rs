//! Changes the replication factor of a topic.

use streambus_client::blocking::{Client, ConfigChange, ConfigOperation, ConfigResource};
use streambus_client::router::Topic;
use streambus_settings::topics::WANTED_REPLICAS;
use streambus_settings::units::count;

use crate::mover::carry_out;
use crate::survey::{Plan, Survey};
use crate::{ErrorKind, Field, Result, Watcher, topics};

/// Whether a topic has this replication factor, or gets it as nodes join.
pub fn has_factor(client: &mut Client, topic: &Topic, factor: i16) -> Result<bool> {
    let name = &*topic.name;
    let count = usize::try_from(factor).ok();
    Ok(match client.wanted_replicas(&[name])?.remove(name) {
        None => topic
            .partitions
            .values()
            .all(|one| Some(one.replicas.len()) == count),
        wanted => wanted == count,
    })
}

/// Checks that a topic can get this many replicas.
pub(crate) fn check(client: &mut Client, topic: &str, factor: i16) -> Result<()> {
    topics::find_stored(client, topic)?;
    left(&Survey::take(client)?, topic, factor).map(drop)
}

/// Adds or removes replicas, and waits until that is done.
pub fn change(
    client: &mut Client,
    topic: &str,
    factor: i16,
    watcher: &mut Watcher<'_>,
) -> Result<()> {
    let wanted = client.wanted_replicas(&[topic])?.remove(topic);
    if wanted > usize::try_from(factor).ok() {
        // Otherwise the controller would add replicas as nodes join.
        let end = ConfigChange {
            name: WANTED_REPLICAS.to_owned(),
            operation: ConfigOperation::Delete,
        };
        client.alter_configs(&ConfigResource::Topic(topic.to_owned()), &[end], false)?;
    }
    carry_out(client, watcher, |survey| left(survey, topic, factor))
}

fn left(survey: &Survey, topic: &str, factor: i16) -> Result<Plan> {
    let refused = |why| {
        ErrorKind::Conflict
            .because(format!("{factor} is refused: {why}"))
            .about(Field::ReplicationFactor)
    };
    let replicas = usize::try_from(factor).ok().filter(|factor| *factor > 0);
    let replicas = replicas.ok_or_else(|| refused("it must be at least 1".to_owned()))?;
    let mut partitions = survey.partitions.iter().zip(&survey.layout.partitions);
    let Some((_, first)) = partitions.find(|(one, _)| *one.name.topic == *topic) else {
        return Err(refused(format!("topic {topic} was deleted")));
    };
    let planned = survey.layout.resized(first.topic, replicas).map_err(|short| {
        if short.lacks_room {
            let name = &survey.partitions[short.partition].name;
            return refused(format!("no further node has room for {name}; add a node or a disk, or delete records"));
        }
        let open = survey.layout.nodes.iter().filter(|node| node.is_open);
        refused(format!(
            "each replica needs a node of its own, and the cluster has {} in full service; add or start nodes, or ask for fewer; only a new topic may wait for nodes, because some tools that create topics take each core for a broker",
            count(open.count() as u64, "node")
        ))
    })?;
    Ok(survey.with_waiting(survey.moves(planned), |one| *one.name.topic == *topic))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::survey::tests::{ids, survey};

    #[test]
    fn a_factor_needs_as_many_running_nodes() {
        // Node 2 is down, and its replica is the one to go.
        let survey = survey(&[2, 2, 0], &[[&[1], &[], &[]], [&[2_000, 1_000], &[], &[]]]);
        assert_eq!(left(&survey, "t", 1).unwrap().moves, [(1, ids(&[1_000]))]);
        assert_eq!(
            left(&survey, "t", 2).unwrap().moves,
            [(0, ids(&[1, 1_001]))]
        );
        for (factor, part) in [(0, "at least 1"), (-1, "at least 1"), (3, "has 2 nodes")] {
            let error = left(&survey, "t", factor).unwrap_err().to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
