//! The nodes of the cluster.

use rkyv::{Archive, Deserialize, Serialize};

use super::versions::Versions;

/// The id of a node, from the setting `node.id`. This is not a broker id, because a node can show
/// each of its cores as a broker.
#[derive(
    Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Archive, Serialize, Deserialize,
)]
pub struct NodeId(pub u16);

/// What a node announced at its latest start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registration {
    /// The number of cores.
    pub cores: u16,
    /// The number of lanes, which never decreases.
    pub lanes: u16,
    /// The addresses of the node.
    pub listeners: Vec<Endpoint>,
    /// The rack of the node. The replicas of a partition are spread over racks.
    pub rack: Option<String>,
    /// The index of the delta with this registration. So the epoch increases with every start.
    pub broker_epoch: u64,
    /// A random number that the node drew at this start.
    pub incarnation: u64,
    /// The cluster versions that the node's release supports.
    pub versions: Versions,
}

/// The name of the endpoint for other nodes. No listener for clients can have it.
pub const CLUSTER_ENDPOINT: &str = "(cluster)";

/// A listener, with the address that clients use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// The name of the listener in the settings.
    pub name: String,
    /// The host name or IP address.
    pub host: String,
    /// The port for the whole node.
    pub port: u16,
    /// The port of each core. Empty if the listener does not show cores.
    pub core_ports: Vec<u16>,
}

/// A node that stores the metadata log. Voters decide together what is committed. An observer only
/// receives the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// The member's id in Raft, drawn when its data directory is created. A node that loses its
    /// disk has forgotten its votes and must not vote under the old id, so it gets a new one.
    pub raft_id: u64,
    /// The node.
    pub node: NodeId,
    /// Where other nodes connect to, as ADDRESS:PORT.
    pub address: String,
}
