//! What the rules know of a cluster. Maps have the node's number as their key.

use std::collections::BTreeMap;

#[derive(Clone, Debug)]
pub(super) struct Facts {
    pub(super) replicas_wanted: u32,
    pub(super) is_paused: bool,
    pub(super) finalizes: bool,
    /// The `StatefulSet`, if it exists.
    pub(super) set: Option<SetFacts>,
    pub(super) pods: BTreeMap<u32, PodFacts>,
    pub(super) volumes: BTreeMap<u32, VolumeFacts>,
    /// The nodes that a person holds for repair.
    pub(super) held: Vec<u32>,
    /// What the nodes say, or why none could be asked.
    pub(super) brokers: Result<BrokerFacts, String>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct SetFacts {
    pub(super) replicas: u32,
    pub(super) revision: SetRevision,
    /// Nodes were added, and have not got their share yet.
    pub(super) needs_rebalance: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum SetRevision {
    /// It differs from the resource.
    Outdated,
    /// Its controller has not seen the last change, and might still create an old Pod.
    Unseen,
    Current,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct PodFacts {
    pub(super) state: PodState,
    pub(super) is_outdated: bool,
    /// The time since its readiness changed.
    pub(super) steady_seconds: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PodState {
    /// Its broker has not passed the startup probe: it waits for a machine or an image, or crashes.
    Stopped,
    /// Its broker runs, and is not ready.
    Started,
    Ready,
    Terminating,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct VolumeFacts {
    pub(super) state: VolumeState,
    /// The operator has begun to remove its node. The claim holds this mark, because it goes last.
    pub(super) is_leaving: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum VolumeState {
    Sound,
    /// Kubernetes or a person says that the claim's volume is gone.
    Lost,
    /// The claim is deleted, and stays until its Pod has ended.
    Deleting,
}

#[derive(Clone, Debug)]
pub(super) struct BrokerFacts {
    pub(super) members: BTreeMap<u32, Member>,
    pub(super) leaderless: u64,
    pub(super) version: u64,
    /// All nodes know a cluster version above `version`.
    pub(super) can_finalize: bool,
    pub(super) balance: Balance,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Balance {
    Even,
    Uneven,
    Moving,
}

#[derive(Clone, Debug)]
pub(super) struct Member {
    pub(super) is_running: bool,
    pub(super) role: Role,
    pub(super) drain: Drain,
    /// `None` if it was not asked, because no Pod has to stop.
    pub(super) safety: Option<Safety>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Observer,
    Voter,
    Controller,
}

/// How far the node's decommissioning is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Drain {
    /// It has not begun, or the node that drove it has restarted.
    Idle,
    Moving {
        replicas_left: u64,
    },
    Done,
}

/// The cluster's answer to "is this node safe to restart?".
#[derive(Clone, Debug)]
pub(super) struct Safety {
    /// Why the node must not stop now.
    pub(super) objection: Option<String>,
    /// It runs, and all its replicas are in sync.
    pub(super) is_caught_up: bool,
    /// A partition has its only replica on this node.
    pub(super) has_only_replica: bool,
}
