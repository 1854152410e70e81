//! Nodes, their versions, their disks and their problems.

use serde::Serialize;
use streambus_client::blocking::{Feature, HealthProblem, LogDir, NodeDisk};
use utoipa::ToSchema;

/// A data directory of a node.
#[derive(Serialize, ToSchema)]
pub struct DiskView {
    path: String,
    total_bytes: Option<i64>,
    free_bytes: Option<i64>,
}

/// What a node in service says about itself.
#[derive(Serialize, ToSchema)]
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
