//! The nodes of the cluster.

use rkyv::{Archive, Deserialize, Serialize};

use super::versions::Versions;

/// The id of a node, from the setting `node.id`. It differs from a broker id, because a node can
/// show each of its cores as a broker.
#[derive(
    Copy, Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Archive, Serialize, Deserialize,
)]
pub struct NodeId(pub u16);

/// What a node announced at its latest start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registration {
    /// The number of cores.
    pub cores: u16,
    /// The number of lanes. It never decreases.
    pub lanes: u16,
    /// The addresses of the node.
    pub listeners: Vec<Endpoint>,
    /// The rack of the node. Copies of a partition are spread over racks.
    pub rack: Option<String>,
    /// The index of the delta with this registration. It increases with every start.
    pub broker_epoch: u64,
    /// A random number of this start.
    pub incarnation: u64,
    /// The versions of a cluster that its release knows.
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

/// A node that stores the metadata log. A voter decides with others what is committed; an observer
/// only receives it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its number in Raft. It is drawn with the data directory, so a node that loses its disk gets
    /// another one. It has forgotten its votes, and must not vote again under the old number.
    pub raft_id: u64,
    /// The node.
    pub node: NodeId,
    /// Where other nodes connect to, as ADDRESS:PORT.
    pub address: String,
}
