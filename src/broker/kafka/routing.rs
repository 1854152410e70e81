//! The brokers that one listener advertises, as handlers of admin requests need them.

use std::net::SocketAddr;

use streambus_proto::ids::BrokerId;

use streambus_metadata::{NodeId, PartitionPlace};

/// A broker as clients of a listener see it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerAddress {
    /// Its id.
    pub id: BrokerId,
    /// The host that clients connect to.
    pub host: String,
    /// The port that clients connect to.
    pub port: u16,
    /// The address that it listens on.
    pub listens: SocketAddr,
    /// The rack, if known.
    pub rack: Option<String>,
}

/// What a broker id stands for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BrokerPlace {
    /// The node.
    pub node: NodeId,
    /// The lanes of the core with this id. All lanes of the node if the listener advertises nodes.
    pub lanes: Vec<u16>,
}

/// The id of no broker.
pub const NO_BROKER: BrokerId = BrokerId(-1);

/// The cluster as one listener advertises it.
pub trait Routing {
    /// The brokers in service, ordered by id.
    fn brokers(&self) -> Vec<BrokerAddress>;

    /// The brokers of nodes that are registered and out of service, ordered by id.
    fn fenced_brokers(&self) -> Vec<BrokerAddress>;

    /// The number of brokers of all registered nodes.
    fn broker_count(&self) -> usize;

    /// The broker that leads a partition, which clients connect to. [`NO_BROKER`] while its node is
    /// out of service.
    fn leader_of(&self, place: &PartitionPlace) -> BrokerId;

    /// The brokers that hold a partition, the preferred leader first.
    fn replicas_of(&self, place: &PartitionPlace) -> Vec<BrokerId>;

    /// The brokers of a partition whose replicas are in sync.
    fn in_sync_of(&self, place: &PartitionPlace) -> Vec<BrokerId>;

    /// The brokers of a partition that may lead although their replicas are not in the ISR.
    fn eligible_of(&self, place: &PartitionPlace) -> Vec<BrokerId>;

    /// The brokers of a partition whose node is out of service.
    fn offline_of(&self, place: &PartitionPlace) -> Vec<BrokerId>;

    /// The broker that accepts changes of the cluster.
    fn controller(&self) -> BrokerId;

    /// What a broker id stands for. `None` if no broker has it.
    fn place_of(&self, broker: BrokerId) -> Option<BrokerPlace>;
}
