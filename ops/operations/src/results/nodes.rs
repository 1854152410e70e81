//! Nodes, their versions, their disks and their problems.

use serde::Serialize;
use streambus_client::blocking::{Client, Feature, HealthProblem, LogDir, NodeDisk};
use streambus_client::router::Topic;
use utoipa::ToSchema;

use crate::checkup::Checkup;
use crate::nodes::{Holdings, Node};
use crate::{Result, membership};

/// A node with its cores and its disks.
#[derive(Serialize, ToSchema)]
pub struct NodeView {
    /// The node's number.
    pub node: i32,
    /// `running`, `down`, `unreachable`, `maintenance`, `full-disk` or `slow-disk`.
    pub state: &'static str,
    /// Whether it is down and holds nothing, so that the next step is its removal.
    removable: bool,
    /// `controller`, `voter` or `observer`.
    pub role: &'static str,
    host: Option<String>,
    /// Null if it has none, or is down.
    pub rack: Option<String>,
    /// The numbers of replicas and leaders are null without a controller.
    pub replicas: Option<usize>,
    /// The partitions that it leads.
    pub leaders: Option<usize>,
    /// Empty while the node is down. There is one if the listener shows the node as one broker.
    cores: Vec<CoreView>,
    /// Its data directories. Empty if it does not answer.
    pub disks: Vec<DiskView>,
    problems: Vec<NodeProblem>,
}

#[derive(Serialize, ToSchema)]
struct CoreView {
    core: i32,
    /// Its id in Kafka's protocol.
    broker: i32,
    host: String,
    port: u16,
    replicas: Option<usize>,
    leaders: Option<usize>,
}

impl NodeView {
    /// Asks a node about itself. `topics` is `None` without a controller.
    pub fn gather(client: &mut Client, node: &Node, topics: Option<&[Topic]>) -> Result<NodeView> {
        let cores = node.brokers.iter().map(|broker| {
            let held = topics.map(|all| Holdings::of(all, |id| *id == broker.id));
            CoreView {
                core: broker.id.0 - node.ids.start.0,
                broker: broker.id.0,
                host: broker.host.clone(),
                port: broker.port,
                replicas: held.map(|it| it.replicas),
                leaders: held.map(|it| it.leaders),
            }
        });
        let held = topics.map(|all| node.holdings(all));
        let first = node.brokers.first();
        let checkup = Checkup::with_disks(client, node);
        let state = checkup.state(node.state(client)?);
        let disks = checkup.disks.into_iter().map(DiskView::of);
        let problems = checkup
            .problems
            .into_iter()
            .map(|one| NodeProblem::of((node.number, one)));
        Ok(NodeView {
            node: node.number,
            state,
            removable: membership::is_removable(client, node, topics),
            role: node.role.as_str(),
            host: first.map(|broker| broker.host.clone()),
            rack: first.and_then(|broker| broker.rack.clone()),
            replicas: held.map(|it| it.replicas),
            leaders: held.map(|it| it.leaders),
            cores: cores.collect(),
            disks: disks.collect(),
            problems: problems.collect(),
        })
    }
}

/// A data directory of a node.
#[derive(Serialize, ToSchema)]
pub struct DiskView {
    /// As the node's settings name it.
    pub path: String,
    total_bytes: Option<i64>,
    /// Null if the node does not know it.
    pub free_bytes: Option<i64>,
}

/// What a node in service says about itself.
#[derive(Clone, Serialize, ToSchema)]
pub struct NodeProblem {
    node: i32,
    /// `no_answer`, `full_disk`, `broken_link`, `storage`, `network`, `cluster`, `services` or
    /// `outlier`.
    code: String,
    /// Whether clients get errors because of it.
    severe: bool,
    message: String,
}

impl NodeProblem {
    /// The result for what an operation has found.
    pub fn of((node, problem): (i32, HealthProblem)) -> NodeProblem {
        NodeProblem {
            node,
            code: problem.code,
            severe: problem.is_severe,
            message: problem.message,
        }
    }
}

impl DiskView {
    /// The result for what an operation has found.
    pub fn of(disk: LogDir) -> DiskView {
        DiskView {
            path: disk.path,
            total_bytes: disk.total_bytes,
            free_bytes: disk.usable_bytes,
        }
    }
}

/// The versions are null for a node that does not answer.
#[derive(Serialize, ToSchema)]
pub struct NodeVersions {
    node: i32,
    uses: Option<i16>,
    oldest: Option<i16>,
    newest: Option<i16>,
}

impl NodeVersions {
    /// The result for what an operation has found.
    pub fn of((node, known): &(i32, Option<Feature>)) -> NodeVersions {
        NodeVersions {
            node: *node,
            uses: known.map(|it| it.finalized),
            oldest: known.map(|it| it.oldest),
            newest: known.map(|it| it.newest),
        }
    }
}

/// A data directory, with its state and its sizes.
#[derive(Serialize, ToSchema)]
pub struct Disk {
    node: i32,
    directory: String,
    /// `online`, `slow`, `full` or `failed`. A failed disk has no sizes.
    state: String,
    /// Whether it gets no new replicas.
    cordoned: bool,
    replicas: u64,
    live_bytes: Option<u64>,
    dead_bytes: Option<u64>,
    free_bytes: Option<u64>,
    capacity_bytes: Option<u64>,
}

impl Disk {
    /// The result for what an operation has found.
    pub fn of(node: i32, disk: NodeDisk) -> Disk {
        let known = |size: u64| (disk.capacity_bytes > 0).then_some(size);
        Disk {
            node,
            cordoned: disk.is_cordoned,
            replicas: disk.replica_count,
            live_bytes: known(disk.live_bytes),
            dead_bytes: known(disk.dead_bytes),
            free_bytes: known(disk.free_bytes),
            capacity_bytes: known(disk.capacity_bytes),
            directory: disk.path,
            state: disk.state,
        }
    }
}
