//! The nodes of a cluster, and what they hold.

use std::ops::Range;

use streambus_client::blocking::{Client, ConfigEntry, ConfigResource};
use streambus_client::error::ClientError;
use streambus_client::router::{Broker, Topic};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;

use crate::{ErrorKind, Hint, OperationError, Result};

/// The distance between the broker ids of two nodes, if each core is a broker.
const CORES_PER_NODE_MAX: i32 = 1_000;

/// The broker setting that takes work from a node.
pub(crate) const MAINTENANCE: &str = "node.maintenance";

/// A node, running or not. A listener shows it as one broker, or each of its cores as one.
#[derive(Debug, Clone)]
pub struct Node {
    /// Its number.
    pub number: i32,
    /// The ids that its brokers may have.
    pub ids: Range<BrokerId>,
    /// Its brokers. Empty if it is out of service.
    pub brokers: Vec<Broker>,
    /// Its part in the quorum.
    pub role: Role,
}

/// A node's part in the quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// It decides.
    Controller,
    /// It votes.
    Voter,
    /// It only receives the metadata.
    Observer,
}

/// Whether a node takes work, or the most urgent reason why not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeState {
    /// It takes work.
    Running,
    /// It is out of service.
    Down,
    /// Its disk is full or slow.
    SlowDisk,
    /// An operator has taken its work.
    Maintenance,
}

impl Role {
    /// Its name in all faces.
    pub fn as_str(self) -> &'static str {
        match self {
            Role::Controller => "controller",
            Role::Voter => "voter",
            Role::Observer => "observer",
        }
    }
}

impl NodeState {
    /// Its name in all faces.
    pub fn as_str(self) -> &'static str {
        match self {
            NodeState::Running => "running",
            NodeState::Down => "down",
            NodeState::SlowDisk => "slow-disk",
            NodeState::Maintenance => "maintenance",
        }
    }
}

impl Node {
    /// All nodes, by their numbers. Afterwards the client knows their brokers.
    pub fn all(client: &mut Client) -> Result<Vec<Node>> {
        client.metadata(Some(&[]))?;
        let quorum = client.describe_quorum()?;
        let cluster = client.describe_cluster()?;
        let mut firsts = [&*quorum.voters, &*quorum.observers].concat();
        firsts.sort_unstable();
        let are_cores = firsts.iter().all(|id| id.0 % CORES_PER_NODE_MAX == 0);
        let step = if are_cores { CORES_PER_NODE_MAX } else { 1 };
        let node = |first: BrokerId| {
            let ids = first..BrokerId(first.0.saturating_add(step));
            let brokers = cluster
                .brokers
                .iter()
                .filter(|broker| ids.contains(&broker.id));
            let role = if quorum.controller == Some(first) {
                Role::Controller
            } else if quorum.voters.contains(&first) {
                Role::Voter
            } else {
                Role::Observer
            };
            Node {
                number: first.0 / step,
                brokers: brokers.cloned().collect(),
                ids,
                role,
            }
        };
        Ok(firsts.into_iter().map(node).collect())
    }

    /// The node with this number.
    pub fn find(client: &mut Client, number: i32) -> Result<Node> {
        Node::among(&Node::all(client)?, number).cloned()
    }

    /// The same among known nodes.
    pub fn among(nodes: &[Node], number: i32) -> Result<&Node> {
        nodes
            .iter()
            .find(|node| node.number == number)
            .ok_or_else(|| no_node(number))
    }

    /// Whether it is in service.
    pub fn runs(&self) -> bool {
        !self.brokers.is_empty()
    }

    /// Whether it is a voter. The controller is one.
    pub fn votes(&self) -> bool {
        self.role != Role::Observer
    }

    /// Whether one of these brokers is this node's.
    pub fn is_among(&self, brokers: &[BrokerId]) -> bool {
        brokers.iter().any(|id| self.ids.contains(id))
    }

    /// Refuses a node that is down.
    pub fn check_runs(&self) -> Result<()> {
        let down = || format!("node {} is down; start it first", self.number);
        self.runs()
            .then_some(())
            .ok_or_else(|| ErrorKind::Conflict.because(down()))
    }

    /// What it holds of these topics.
    pub fn holdings(&self, topics: &[Topic]) -> Holdings {
        Holdings::of(topics, |id| self.ids.contains(id))
    }

    /// Asks for its state.
    pub fn state(&self, client: &mut Client) -> Result<NodeState> {
        Ok(self.condition(client)?.0)
    }

    /// Whether it runs and is in maintenance. Its state may say something more urgent.
    pub fn is_in_maintenance(&self, client: &mut Client) -> Result<bool> {
        Ok(self.runs() && is_set(&self.settings(client)?, MAINTENANCE))
    }

    /// Its state, and how many of its brokers can hold replicas. A core without a lane can't.
    pub(crate) fn condition(&self, client: &mut Client) -> Result<(NodeState, usize)> {
        if !self.runs() {
            return Ok((NodeState::Down, 0));
        }
        let settings = self.settings(client)?;
        let lanes = settings.iter().find(|one| one.name == "node.lanes");
        let lanes = lanes.and_then(|one| one.value.as_ref()?.parse().ok());
        let state = if is_set(&settings, "node.slow.disk") {
            NodeState::SlowDisk
        } else if is_set(&settings, MAINTENANCE) {
            NodeState::Maintenance
        } else {
            NodeState::Running
        };
        Ok((state, lanes.unwrap_or(self.brokers.len())))
    }

    fn settings(&self, client: &mut Client) -> Result<Vec<ConfigEntry>> {
        let settings = client.describe_configs_anywhere(&ConfigResource::Broker(self.ids.start));
        Ok(settings.map_err(|error| match error.code() {
            Some(code @ ErrorCode::ClusterAuthorizationFailed) => ClientError::refused(
                format!("node {}", self.number),
                code,
                "its state needs describe-configs on the cluster",
            ),
            _ => error,
        })?)
    }
}

fn is_set(settings: &[ConfigEntry], name: &str) -> bool {
    settings
        .iter()
        .any(|one| one.name == name && one.value.as_deref() == Some("true"))
}

/// What a node or a core holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Holdings {
    /// Its replicas.
    pub replicas: usize,
    /// The number of its replicas that lead.
    pub leaders: usize,
}

impl Holdings {
    /// Counts the replicas on some brokers.
    pub fn of(topics: &[Topic], is_own: impl Fn(&BrokerId) -> bool) -> Holdings {
        let partitions = topics.iter().flat_map(|topic| topic.partitions.values());
        let own = partitions.filter(|one| one.replicas.iter().any(&is_own));
        Holdings {
            replicas: own.clone().count(),
            leaders: own
                .filter(|one| one.leader.as_ref().is_some_and(&is_own))
                .count(),
        }
    }
}

/// The node that decides, if one answers.
pub fn controller(nodes: &[Node]) -> Option<&Node> {
    nodes.iter().find(|node| node.role == Role::Controller)
}

/// All topics except the views. `None` without a controller: a node does not describe them then.
pub fn known_topics(client: &mut Client, nodes: &[Node]) -> Result<Option<Vec<Topic>>> {
    controller(nodes)
        .map(|_| crate::topics::list_stored(client))
        .transpose()
}

/// The error of an operation that must know where the replicas are, if there is no controller.
pub fn no_controller() -> OperationError {
    ErrorKind::Unavailable.because("no controller answers; start more than half of the voters")
}

pub(crate) fn no_node(number: i32) -> OperationError {
    ErrorKind::NotFound
        .because(format!("there is no node {number}"))
        .hinting(Hint::ListNodes)
}

/// Broker ids with commas.
pub fn ids(brokers: &[BrokerId]) -> String {
    let ids: Vec<String> = brokers.iter().map(BrokerId::to_string).collect();
    ids.join(",")
}
