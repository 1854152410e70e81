//! Where all replicas are, in the form that plans take.

mod weights;

use std::collections::BTreeMap;

use streambus_client::blocking::{Client, MovingPartition, NodeDisk};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::ids::BrokerId;
use streambus_proto::inserted::Inserted;
use streambus_rules::rebalance::{ClusterLayout, LayoutNode, LayoutPartition, PlannedMove, Site};

use crate::nodes::{Node, NodeState};
use crate::{ErrorKind, Result};

/// The nodes and partitions of a cluster at one moment. The layout has them in the same order.
pub(crate) struct Survey {
    pub(crate) nodes: Vec<Node>,
    pub(crate) partitions: Vec<Surveyed>,
    pub(crate) layout: ClusterLayout,
    /// The disks of each node, as far as plans can use them.
    pub(crate) disks: Vec<Vec<NodeDisk>>,
}

/// One partition.
pub(crate) struct Surveyed {
    pub(crate) name: TopicPartition,
    /// All its replicas, also those that a reassignment removes.
    pub(crate) replicas: Vec<BrokerId>,
    /// Those that it has after its reassignment.
    pub(crate) target: Vec<BrokerId>,
    /// Those that its reassignment adds, and that are not in sync yet.
    pub(crate) awaited: Vec<BrokerId>,
    pub(crate) is_moving: bool,
    pub(crate) has_leader: bool,
    /// The node and the disk of each replica now, as far as they are known.
    pub(crate) disks: Vec<(usize, usize)>,
    /// Whether a replica is being copied to another lane of its node.
    pub(crate) changes_lane: bool,
}

/// A partition, as an index into [`Survey::partitions`], and the brokers that it should be on.
pub(crate) type Move = (usize, Vec<BrokerId>);

/// What is to move.
#[derive(Debug, Default)]
pub(crate) struct Plan {
    pub(crate) moves: Vec<Move>,
    /// By partition: the brokers with several directories that get a replica, and its directory.
    pub(crate) directories: BTreeMap<usize, Vec<(BrokerId, String)>>,
    /// By partition: what is copied, if that is known.
    bytes: BTreeMap<usize, u64>,
}

impl Plan {
    pub(crate) fn directories_of(&self, partition: usize) -> &[(BrokerId, String)] {
        self.directories.get(&partition).map_or(&[], Vec::as_slice)
    }
}

/// A partition that a plan moves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlannedReassignment {
    /// The partition.
    pub partition: TopicPartition,
    /// Its brokers now, or after the reassignment in progress.
    pub from: Vec<BrokerId>,
    /// Its brokers after the plan.
    pub to: Vec<BrokerId>,
    /// The brokers with several data directories that get a replica, and its directory.
    pub directories: Vec<(BrokerId, String)>,
    /// `None` if no node says how large it is, or if it moves already.
    pub bytes_to_copy: Option<u64>,
}

impl PlannedReassignment {
    /// What all these copy, if that is known.
    pub fn total_bytes(moves: &[PlannedReassignment]) -> Option<u64> {
        let mut sizes = moves.iter().map(|one| one.bytes_to_copy);
        sizes.try_fold(0_u64, |sum, bytes| Some(sum.saturating_add(bytes?)))
    }
}

impl Survey {
    /// Moves with the names of their partitions.
    pub(crate) fn named(&self, plan: &Plan) -> Vec<PlannedReassignment> {
        let named = plan.moves.iter().map(|(at, to)| PlannedReassignment {
            partition: self.partitions[*at].name.clone(),
            from: self.partitions[*at].target.clone(),
            to: to.clone(),
            directories: plan.directories_of(*at).to_vec(),
            bytes_to_copy: plan.bytes.get(at).copied(),
        });
        named.collect()
    }

    /// Asks the cluster.
    pub(crate) fn take(client: &mut Client) -> Result<Survey> {
        // A reassignment may begin or end in between. Its extra replicas must not count as settled.
        let mut moving = client.moving_partitions()?;
        let topics = crate::topics::list_stored(client)?;
        moving.extend(client.moving_partitions()?);
        let mut nodes = Vec::new();
        for mut node in Node::all(client)? {
            let (state, holders) = node.condition(client)?;
            node.brokers.sort_by_key(|broker| broker.id);
            node.brokers.truncate(holders);
            nodes.push((node, state == NodeState::Running));
        }
        let mut survey = Survey::of(nodes, &topics, &moving)?;
        survey.weigh(client);
        Ok(survey)
    }

    /// Each node comes with whether it takes work.
    pub(crate) fn of(
        nodes: Vec<(Node, bool)>,
        topics: &[Topic],
        moving: &[MovingPartition],
    ) -> Result<Survey> {
        let planned = nodes.iter().map(|(node, is_open)| LayoutNode {
            rack: node.brokers.first().and_then(|broker| broker.rack.clone()),
            cores: node.brokers.len().max(1),
            is_open: *is_open,
            disks: Vec::new(),
        });
        let mut survey = Survey {
            layout: ClusterLayout {
                nodes: planned.collect(),
                ..ClusterLayout::default()
            },
            disks: vec![Vec::new(); nodes.len()],
            nodes: nodes.into_iter().map(|(node, _)| node).collect(),
            partitions: Vec::new(),
        };
        let moving: BTreeMap<_, _> = moving.iter().map(|one| (&one.partition, one)).inserted();
        for (number, topic) in topics.iter().enumerate() {
            for partition in topic.partitions.values() {
                let name = TopicPartition::new(&*topic.name, partition.index);
                let moves = moving.get(&name);
                let replicas = partition.replicas.iter();
                let target = replicas.filter_map(|id| survey.after(*id, moves.copied()));
                let is_behind = |id: &BrokerId| !partition.in_sync.contains(id);
                let adding = moves.iter().flat_map(|moves| &moves.adding).copied();
                let surveyed = Surveyed {
                    replicas: partition.replicas.clone(),
                    target: target.collect(),
                    awaited: adding.filter(is_behind).collect(),
                    is_moving: moves.is_some(),
                    has_leader: partition.leader.is_some(),
                    name,
                    disks: Vec::new(),
                    changes_lane: false,
                };
                survey.add(number, surveyed, is_behind)?;
            }
        }
        Ok(survey)
    }

    /// The broker that has a replica after its reassignment. It may be another core of its node.
    fn after(&self, replica: BrokerId, moves: Option<&MovingPartition>) -> Option<BrokerId> {
        let Some(moves) = moves.filter(|moves| moves.removing.contains(&replica)) else {
            return Some(replica);
        };
        let mut adding = moves.adding.iter().copied();
        adding.find(|id| self.node_of(*id) == self.node_of(replica))
    }

    fn add(
        &mut self,
        topic: usize,
        partition: Surveyed,
        is_behind: impl Fn(&BrokerId) -> bool,
    ) -> Result<()> {
        let mut replicas = Vec::new();
        let mut behind = Vec::new();
        for broker in &partition.target {
            let node = self.node_of(*broker).ok_or_else(|| {
                let name = &partition.name;
                ErrorKind::Conflict.because(format!(
                    "{name} has a replica on broker {broker}, which belongs to no node; try again"
                ))
            })?;
            let core = (broker.0 - self.nodes[node].ids.start.0).unsigned_abs() as usize;
            // A node that is down lists no cores.
            let cores = &mut self.layout.nodes[node].cores;
            *cores = (*cores).max(core + 1);
            replicas.push(Site::on(node, core));
            behind.extend(is_behind(broker).then_some(node));
        }
        if !replicas.is_empty() {
            self.layout.partitions.push(LayoutPartition {
                topic,
                replicas,
                is_pinned: partition.is_moving || !partition.has_leader || !behind.is_empty(),
                behind,
                ..LayoutPartition::default()
            });
            self.partitions.push(partition);
        }
        Ok(())
    }

    /// The node of a broker, as an index into [`Survey::nodes`].
    pub(crate) fn node_of(&self, broker: BrokerId) -> Option<usize> {
        let mut nodes = self.nodes.iter();
        nodes.position(|node| node.ids.contains(&broker))
    }

    /// Whether the node of a broker is down.
    pub(crate) fn is_down(&self, broker: BrokerId) -> bool {
        let node = self.node_of(broker);
        node.is_some_and(|node| self.nodes[node].brokers.is_empty())
    }

    /// The broker of a core.
    pub(crate) fn broker(&self, site: Site) -> BrokerId {
        let core = i32::try_from(site.core).expect("it came from a broker id");
        BrokerId(self.nodes[site.node].ids.start.0 + core)
    }

    /// The brokers of a plan. A replica that was about to leave its node stays on its core.
    pub(crate) fn moves(&self, planned: Vec<PlannedMove>) -> Plan {
        let mut plan = Plan::default();
        for one in planned {
            let at = one.partition;
            let bytes = self.layout.bytes_to_copy(&one);
            let Surveyed {
                replicas,
                target,
                disks,
                ..
            } = &self.partitions[at];
            let mut brokers = Vec::new();
            for site in one.to {
                let node = &self.nodes[site.node];
                let own = replicas.iter().find(|id| node.ids.contains(id)).copied();
                let kept = own.filter(|_| !node.is_among(target));
                let broker = kept.unwrap_or_else(|| self.broker(site));
                let known = &self.disks[site.node];
                let is_new = kept.is_none() && !self.layout.partitions[at].replicas.contains(&site);
                if is_new && known.len() > 1 {
                    let directory = (broker, known[site.disk].path.clone());
                    plan.directories.entry(at).or_default().push(directory);
                }
                brokers.push(broker);
            }
            plan.bytes
                .extend((!disks.is_empty()).then_some((at, bytes)));
            plan.moves.push((at, brokers));
        }
        plan
    }

    /// Whether a partition has these brokers and directories, or is on its way to them.
    pub(crate) fn heads_for(
        &self,
        at: usize,
        to: &[BrokerId],
        directories: &[(BrokerId, String)],
    ) -> bool {
        let is_there = |(broker, path): &(BrokerId, String)| {
            let mut sites = self.layout.partitions[at].replicas.iter();
            let site = sites.find(|site| Some(site.node) == self.node_of(*broker));
            site.and_then(|it| self.disks[it.node].get(it.disk))
                .is_some_and(|it| it.path == *path)
        };
        self.partitions[at].target == to && directories.iter().all(is_there)
    }

    /// Adds the partitions to a plan that it leaves alone and that one must wait for.
    pub(crate) fn with_waiting(&self, mut plan: Plan, waits: impl Fn(&Surveyed) -> bool) -> Plan {
        let moves = &mut plan.moves;
        let planned = moves.len();
        for (at, partition) in self.partitions.iter().enumerate() {
            let found = moves[..planned].binary_search_by_key(&at, |(planned, _)| *planned);
            if found.is_err() && partition.is_moving && waits(partition) {
                moves.push((at, partition.target.clone()));
            }
        }
        plan
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use streambus_client::router::{Broker, Partition};
    use streambus_proto::ids::{LeaderEpoch, TopicId};

    use super::*;
    use crate::nodes::Role;

    pub(crate) fn ids(ids: &[i32]) -> Vec<BrokerId> {
        ids.iter().copied().map(BrokerId).collect()
    }

    /// Nodes with this many cores each, none if they are down, and one topic. Each partition has
    /// its replicas, and those that a reassignment adds and removes. Added ones are behind.
    pub(crate) fn survey(cores: &[i32], partitions: &[[&[i32]; 3]]) -> Survey {
        let node = |(number, cores): (i32, &i32)| {
            let broker = |core| Broker {
                id: BrokerId(number * 1_000 + core),
                host: "a".to_owned(),
                port: 1,
                rack: None,
            };
            let node = Node {
                number,
                ids: BrokerId(number * 1_000)..BrokerId(number * 1_000 + 1_000),
                role: Role::Voter,
                brokers: (0..*cores).map(broker).collect(),
            };
            (node, *cores > 0)
        };
        let mut topic = Topic {
            name: "t".into(),
            id: TopicId::ZERO,
            is_internal: false,
            view_of: None,
            partitions: BTreeMap::new(),
        };
        let mut moving = Vec::new();
        for (index, [replicas, adding, removing]) in (0..).zip(partitions) {
            let runs = |id: &BrokerId| cores[id.0.unsigned_abs() as usize / 1_000] > 0;
            let mut in_sync = ids(replicas);
            in_sync.retain(|id| runs(id) && !adding.contains(&id.0));
            let partition = Partition {
                index,
                leader: in_sync.first().copied(),
                leader_epoch: LeaderEpoch(0),
                replicas: ids(replicas),
                in_sync,
            };
            topic.partitions.insert(index, partition);
            if adding.len() + removing.len() > 0 {
                moving.push(MovingPartition {
                    partition: TopicPartition::new("t", index),
                    adding: ids(adding),
                    removing: ids(removing),
                });
            }
        }
        Survey::of((0..).zip(cores).map(node).collect(), &[topic], &moving).unwrap()
    }

    #[test]
    fn a_partition_counts_where_it_moves_to() {
        // Also proves which partitions a rebalance leaves alone. Node 2 is down.
        let survey = survey(
            &[2, 2, 0],
            &[
                [&[1, 1_000], &[], &[]],
                [&[1_001, 0], &[1_001], &[0]],
                [&[0, 2_003], &[], &[]],
                [&[0, 1_000], &[1], &[0]],
            ],
        );
        let partitions = survey.layout.partitions.iter();
        let found = partitions.map(|one| {
            let brokers = one.replicas.iter().map(|site| survey.broker(*site).0);
            (brokers.collect(), one.is_pinned)
        });
        let expected = [
            (vec![1, 1_000], false),
            (vec![1_001], true),
            (vec![0, 2_003], true),
            (vec![1, 1_000], true),
        ];
        assert_eq!(found.collect::<Vec<(Vec<i32>, bool)>>(), expected);
        assert_eq!(survey.layout.loads()[2].len(), 4);
    }
}
