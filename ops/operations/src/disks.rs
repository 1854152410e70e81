//! Shows the disks of the nodes, and moves all replicas away from one.

use std::path::Path;
use std::thread::sleep;

use streambus_client::blocking::{Client, ConfigChange, ConfigOperation, ConfigResource, NodeDisk};
use streambus_client::error::ClientError;
use streambus_settings::cluster::CORDONED;
use streambus_settings::units::count;

use crate::checkup::{Checkup, briefly};
use crate::health::PartitionList;
use crate::mover::{LOOK_EVERY, carry_out};
use crate::nodes::Node;
use crate::survey::{Plan, Survey};
use crate::{ErrorKind, Hint, PlannedReassignment, Result, Watcher};

const TOO_OLD: &str = "its release does not report disks; upgrade it";
const FAILED: &str = "failed";
/// Ten seconds.
const LOOKS_WITHOUT_SOURCE_MAX: u32 = 20;

/// The disks of all nodes, as far as they answer.
#[derive(Debug, Default)]
pub struct ClusterDisks {
    /// Each disk, with the number of its node.
    pub disks: Vec<(i32, NodeDisk)>,
    /// The nodes whose disks are missing, each with the reason.
    pub missing: Vec<(i32, String)>,
}

/// Asks each node.
pub fn list(client: &mut Client) -> Result<ClusterDisks> {
    let mut found = ClusterDisks::default();
    for node in Node::all(client)? {
        let Some(broker) = node.brokers.first() else {
            found.missing.push((node.number, "it is down".to_owned()));
            continue;
        };
        match briefly(client, |client| client.node_disks(broker.id, false)) {
            Ok(disks) => found
                .disks
                .extend(disks.into_iter().map(|it| (node.number, it))),
            Err(ClientError::Unsupported(_)) => {
                found.missing.push((node.number, TOO_OLD.to_owned()));
            }
            Err(error) if error.code().is_some_and(|code| !code.is_retriable()) => {
                return Err(error.into());
            }
            Err(error) => found.missing.push((node.number, error.to_string())),
        }
    }
    Ok(found)
}

/// A disk of a running node with several.
#[derive(Debug, Clone)]
pub struct ChosenDisk {
    node: Node,
    all: Vec<NodeDisk>,
    at: usize,
}

impl ChosenDisk {
    /// Finds the disk by its data directory.
    pub fn find(client: &mut Client, node: i32, directory: &str) -> Result<ChosenDisk> {
        let node = Node::find(client, node)?;
        node.check_runs()?;
        let number = node.number;
        let all = client.node_disks(node.brokers[0].id, false)?;
        let Some(at) = all
            .iter()
            .position(|it| Path::new(&it.path) == Path::new(directory))
        else {
            let known: Vec<&str> = all.iter().map(|disk| &*disk.path).collect();
            let message = format!(
                "node {number} has no data directory {directory:.200}; it has {}",
                known.join(", ")
            );
            return Err(ErrorKind::NotFound.because(message));
        };
        if all.len() == 1 {
            let message = format!(
                "node {number} has only this data directory; decommission the node instead"
            );
            return Err(ErrorKind::Conflict.because(message));
        }
        Ok(ChosenDisk { node, all, at })
    }

    /// What the node has said about it.
    pub fn disk(&self) -> &NodeDisk {
        &self.all[self.at]
    }

    /// Lets the disk get no new replicas, or get them again.
    pub fn set_cordoned(&self, client: &mut Client, is_on: bool) -> Result<()> {
        let all = self.all.iter().enumerate();
        let cordoned = all.filter(|(at, it)| {
            if *at == self.at {
                is_on
            } else {
                it.is_cordoned
            }
        });
        let list = cordoned
            .map(|(_, disk)| &*disk.path)
            .collect::<Vec<_>>()
            .join(",");
        let change = ConfigChange {
            name: CORDONED.to_owned(),
            operation: if list.is_empty() {
                ConfigOperation::Delete
            } else {
                ConfigOperation::Set(list)
            },
        };
        let broker = ConfigResource::Broker(self.node.ids.start);
        Ok(client.alter_configs(&broker, &[change], false)?)
    }

    /// The moves that would empty it. Changes nothing.
    pub fn plan(&self, client: &mut Client) -> Result<Vec<PlannedReassignment>> {
        let survey = Survey::take(client)?;
        let node = survey.node_of(self.node.ids.start);
        let here = { survey.partitions.iter() }
            .filter(|it| node.is_some_and(|node| it.disks.contains(&(node, self.at))));
        let seen = here.count() as u64;
        let moves = survey.named(&self.left(&survey)?);
        // Replicas may have moved since the disk was found.
        let now = ChosenDisk::find(client, self.node.number, &self.disk().path)?;
        let all = now.disk().replica_count.min(self.disk().replica_count);
        if seen < all {
            return Err(ErrorKind::Forbidden.because(format!(
                "{} has {}, and the user sees {seen}; a drain needs the right to describe their topics",
                self.disk().path,
                count(all, "replica")
            )));
        }
        Ok(moves)
    }

    /// Moves the replicas of a cordoned disk away, and waits until the new ones have the records.
    pub fn drain(&self, client: &mut Client, watcher: &mut Watcher<'_>) -> Result<()> {
        let mut goes_on = true;
        let mut watching = |line: &str| {
            goes_on = watcher(line);
            goes_on
        };
        carry_out(client, &mut watching, |survey| self.left(survey))?;
        // An election takes a moment, so a partition may lack a leader at some looks.
        let mut looks_without_source = 0;
        while goes_on {
            let now = ChosenDisk::find(client, self.node.number, &self.disk().path)?;
            let checkup = Checkup::of(client, &now.node);
            let former = checkup.former_replicas();
            let [copying, sourceless] = now.unfinished(client, former.is_some())?;
            let path = &self.disk().path;
            let left = now.disk().replica_count;
            let failure = if sourceless.count() > 0 {
                looks_without_source += 1;
                (looks_without_source > LOOKS_WITHOUT_SOURCE_MAX).then(|| format!(
                    "no leader is left to copy from, so {path} may have the last records of {}; keep the disk, and bring it or another replica back",
                    sourceless.to_text()
                ))
            } else if copying.count() > 0 {
                looks_without_source = 0;
                None
            } else if let Some(former) = former {
                looks_without_source += 1;
                (looks_without_source > LOOKS_WITHOUT_SOURCE_MAX)
                    .then(|| format!("keep {path} for now, because its node has {former}"))
            } else if left > 0 {
                let left = count(left, "replica");
                Some(format!(
                    "{path} still has {left}; try again, as a user who may describe all topics"
                ))
            } else {
                break;
            };
            if let Some(message) = failure {
                return Err(ErrorKind::Conflict.because(message).hinting(Hint::Health));
            }
            goes_on = watcher(&format!(
                "{} to copy",
                count(copying.count() as u64, "partition")
            ));
            sleep(LOOK_EVERY);
        }
        Ok(())
    }

    /// The partitions that may still need this disk: those with a leader, and those without one.
    ///
    /// A replica leaves a failed disk at once, and is filled afterwards. Nothing says where it came
    /// from, so each replica of the node counts that is not in sync.
    fn unfinished(&self, client: &mut Client, has_former: bool) -> Result<[PartitionList; 2]> {
        let may_have_left = self.disk().state == FAILED || has_former;
        let survey = Survey::take(client)?;
        let node = survey.node_of(self.node.ids.start);
        let mut lists: [PartitionList; 2] = Default::default();
        for (one, planned) in survey.partitions.iter().zip(&survey.layout.partitions) {
            let disk = one.disks.iter().find(|(at, _)| Some(*at) == node);
            let is_filled =
                disk.is_none_or(|(node, disk)| survey.disks[*node][*disk].state != FAILED);
            let is_behind = planned.behind.iter().any(|at| Some(*at) == node);
            let is_stuck = !one.has_leader && disk.is_some_and(|(_, disk)| *disk == self.at);
            if is_stuck || (may_have_left && is_filled && is_behind) {
                lists[usize::from(!one.has_leader)].add(&one.name.topic, one.name.index);
            }
        }
        Ok(lists)
    }

    fn left(&self, survey: &Survey) -> Result<Plan> {
        let mut layout = survey.layout.clone();
        let number = self.node.number;
        let node = survey.node_of(self.node.ids.start);
        let Some(node) = node.filter(|node| self.at < layout.nodes[*node].disks.len()) else {
            let message = format!("node {number} does not answer, so no further replicas move");
            return Err(ErrorKind::Unavailable.because(message));
        };
        layout.nodes[node].disks[self.at].is_open = false;
        let mut planned = layout.drained(node, self.at).map_err(|short| {
            let name = &survey.partitions[short.partition].name;
            ErrorKind::Conflict.because(format!(
                "no other disk of node {number} and no further node may take {name}: each is cordoned, has failed or lacks room; uncordon a disk, free space, or add a node"
            ))
        })?;
        let has_failed = survey.disks[node][self.at].state == FAILED;
        planned.retain(|it| !has_failed || survey.partitions[it.partition].has_leader);
        planned.sort_by_key(|it| it.partition);
        Ok(survey.with_waiting(survey.moves(planned), |one| {
            one.has_leader && one.disks.contains(&(node, self.at))
        }))
    }
}
