//! Listeners: their ports, and the brokers that they advertise to clients.
//!
//! Nodes may differ in what a listener of one name advertises, for example while an operator
//! changes that node by node. Every node shows each other node as that one shows itself, so that
//! clients get the same brokers wherever they ask.

use std::cell::Cell;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use streambus_metadata::{
    CLUSTER_ENDPOINT, Endpoint, Image, MetadataIndex, NodeId, PartitionPlace, Registration,
};
use streambus_proto::ids::BrokerId;
use streambus_settings::DEFAULT_LISTENER;
use streambus_settings::node::Advertise;

use crate::routing::{BrokerAddress, BrokerPlace, NO_BROKER, Routing};

/// The broker id of a core is the node's number times this, plus the number of the core.
const CORES_PER_NODE_MAX: i32 = 1_000;

/// A listener of the node, the same on every core.
#[derive(Debug, Clone)]
pub struct ListenerPlan {
    /// Its name in the settings.
    pub name: String,
    /// Whether it advertises cores or the node as brokers.
    pub advertise: Advertise,
    /// The advertised host. `None` advertises the address that the client connected to.
    pub advertised_host: Option<String>,
    /// The address that all cores listen on.
    pub listens: SocketAddr,
    /// The advertised port of the node.
    pub node_port: u16,
    /// The ports of the cores, if the listener advertises cores.
    pub core_ports: Vec<CorePort>,
    /// The node's number.
    pub node: NodeId,
    /// How many cores it has.
    pub cores: u16,
    /// How many lanes it has.
    pub lanes: u16,
    /// The node's rack.
    pub rack: Option<String>,
}

/// The ports of one core.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CorePort {
    /// The port that the core listens on.
    pub listens: u16,
    /// The port that clients connect to.
    pub advertised: u16,
}

/// The listener whose brokers the services of a node see: `main`, or else the first one.
pub(crate) fn endpoint_of_services(registration: &Registration) -> Option<&Endpoint> {
    let listeners = registration
        .listeners
        .iter()
        .filter(|one| one.name != CLUSTER_ENDPOINT);
    listeners.min_by_key(|one| (one.name != DEFAULT_LISTENER, &one.name))
}

/// A listener as one connection sees it.
#[derive(Debug, Clone)]
pub struct View {
    plan: Rc<ListenerPlan>,
    host: Rc<str>,
    core: u16,
    /// See [`View::through_tunnels`].
    has_tunnels: bool,
    /// Whether any node showed its cores at an index of the metadata.
    has_core_ids: Cell<Option<(MetadataIndex, bool)>>,
    /// Whether a request came while nodes had their own numbers as broker ids.
    had_node_ids: Cell<bool>,
}

impl View {
    /// The view of a connection that arrived at the address `local` on core `core`.
    pub(crate) fn new(plan: &Rc<ListenerPlan>, local: IpAddr, core: u16) -> View {
        let host = plan
            .advertised_host
            .clone()
            .unwrap_or_else(|| local.to_canonical().to_string());
        View {
            plan: Rc::clone(plan),
            host: host.into(),
            core,
            has_tunnels: false,
            has_core_ids: Cell::new(None),
            had_node_ids: Cell::new(false),
        }
    }

    /// The view of a service that reaches other nodes through tunnels. It needs no listener of the
    /// same name there, so it sees all nodes while an operator replaces one.
    pub(crate) fn through_tunnels(self) -> View {
        View {
            has_tunnels: true,
            ..self
        }
    }

    /// The brokers that this listener advertises, with the nodes that `image` knows.
    pub fn of<'a>(&'a self, image: &'a Image) -> ClusterView<'a> {
        ClusterView {
            view: self,
            image,
            has_core_ids: self.has_core_ids(image),
        }
    }

    /// Whether any node shows its cores. All nodes then have the ids of cores, because the number
    /// of a node is also the id of a core of node 0.
    fn has_core_ids(&self, image: &Image) -> bool {
        match self.has_core_ids.get() {
            _ if self.plan.advertise == Advertise::Core => true,
            Some((index, known)) if index == image.index() => known,
            _ => {
                let others = image.nodes().filter(|(node, _)| *node != self.plan.node);
                let mut endpoints = others.filter_map(|(_, other)| self.endpoint(other));
                let found = endpoints.any(|endpoint| !endpoint.core_ports.is_empty());
                self.has_core_ids.set(Some((image.index(), found)));
                found
            }
        }
    }

    /// Whether the broker id by which the client knows this connection now means a core of node 0.
    pub(crate) fn has_lost_its_id(&self, image: &Image) -> bool {
        if !self.has_core_ids(image) {
            self.had_node_ids.set(true);
            return false;
        }
        self.had_node_ids.get() && self.plan.node != NodeId(0)
    }

    /// The listener of the same name on another node.
    fn endpoint<'a>(&self, registration: &'a Registration) -> Option<&'a Endpoint> {
        if self.has_tunnels {
            return endpoint_of_services(registration);
        }
        let mut listeners = registration.listeners.iter();
        listeners.find(|one| one.name == self.plan.name)
    }

    /// The listener's name in the settings.
    pub fn listener(&self) -> &str {
        &self.plan.name
    }

    /// The core of this connection, if the listener advertises cores.
    pub(crate) fn shown_core(&self) -> Option<u16> {
        (self.plan.advertise == Advertise::Core).then_some(self.core)
    }
}

/// The brokers of a cluster as one connection sees them. Other nodes have a listener of the same
/// name.
pub struct ClusterView<'a> {
    view: &'a View,
    image: &'a Image,
    has_core_ids: bool,
}

impl ClusterView<'_> {
    fn id(&self, node: NodeId, core: u16) -> BrokerId {
        let node = i32::from(node.0);
        if self.has_core_ids {
            BrokerId(node * CORES_PER_NODE_MAX + i32::from(core))
        } else {
            BrokerId(node)
        }
    }

    /// The rack that clients see. Tools put the replicas of a partition into different racks. So a
    /// node without a rack is one of its own, or they would put several on its cores.
    fn rack(&self, node: NodeId, rack: Option<&String>) -> Option<String> {
        let own = || self.has_core_ids.then(|| format!("node-{}", node.0));
        rack.cloned().or_else(own)
    }

    fn is_own(&self, node: NodeId) -> bool {
        node == self.view.plan.node
    }

    /// The number of brokers and lanes of a node. `None` if it is not registered.
    fn size_of(&self, node: NodeId) -> Option<(u16, u16)> {
        let plan = &self.view.plan;
        let shows_cores = plan.advertise == Advertise::Core;
        if self.is_own(node) {
            return Some((if shows_cores { plan.cores } else { 1 }, plan.lanes));
        }
        let other = self.image.registration(node)?;
        let endpoint = self.view.endpoint(other);
        let shows_cores = endpoint.map_or(shows_cores, |one| !one.core_ports.is_empty());
        let brokers = if shows_cores { other.cores.max(1) } else { 1 };
        Some((brokers, other.lanes))
    }

    /// The brokers of all nodes that are in service, or of all others.
    fn brokers_that(&self, serve: bool) -> Vec<BrokerAddress> {
        let nodes = self.image.nodes();
        let nodes = nodes.filter(|(node, _)| self.image.serves(*node) == serve);
        let brokers = nodes.flat_map(|(node, registration)| {
            if self.is_own(node) {
                self.own_brokers()
            } else {
                self.brokers_of(node, registration)
            }
        });
        brokers.collect()
    }

    fn own_brokers(&self) -> Vec<BrokerAddress> {
        let plan = &self.view.plan;
        let address = |core, port: CorePort| BrokerAddress {
            id: self.id(plan.node, core),
            host: self.view.host.to_string(),
            port: port.advertised,
            listens: SocketAddr::new(plan.listens.ip(), port.listens),
            rack: self.rack(plan.node, plan.rack.as_ref()),
        };
        let ports = (0_u16..).zip(&plan.core_ports);
        match plan.advertise {
            Advertise::Core => ports.map(|(core, port)| address(core, *port)).collect(),
            Advertise::Node => {
                let port = CorePort {
                    listens: plan.listens.port(),
                    advertised: plan.node_port,
                };
                vec![address(0, port)]
            }
        }
    }

    fn brokers_of(&self, node: NodeId, registration: &Registration) -> Vec<BrokerAddress> {
        let Some(endpoint) = self.view.endpoint(registration) else {
            return Vec::new();
        };
        let ports = match endpoint.core_ports.as_slice() {
            [] => std::slice::from_ref(&endpoint.port),
            of_cores => of_cores,
        };
        let unspecified = std::net::Ipv4Addr::UNSPECIFIED.into();
        let listens = endpoint.host.parse().unwrap_or(unspecified);
        let brokers = (0_u16..).zip(ports).map(|(core, port)| BrokerAddress {
            id: self.id(node, core),
            host: endpoint.host.clone(),
            port: *port,
            listens: SocketAddr::new(listens, *port),
            rack: self.rack(node, registration.rack.as_ref()),
        });
        brokers.collect()
    }

    /// Whether this node has the broker.
    pub fn is_here(&self, broker: BrokerId) -> bool {
        let node = self.view.plan.node;
        let brokers = self.size_of(node).map_or(1, |(brokers, _)| brokers);
        (0..brokers).any(|core| self.id(node, core) == broker)
    }

    /// The broker that has a lane of a node.
    pub fn broker_of(&self, node: NodeId, lane: u16) -> BrokerId {
        let brokers = self.size_of(node).map_or(1, |(brokers, _)| brokers);
        self.id(node, lane % brokers)
    }
}

impl Routing for ClusterView<'_> {
    fn brokers(&self) -> Vec<BrokerAddress> {
        self.brokers_that(true)
    }

    fn fenced_brokers(&self) -> Vec<BrokerAddress> {
        self.brokers_that(false)
    }

    fn broker_count(&self) -> usize {
        let sizes = self
            .image
            .nodes()
            .filter_map(|(node, _)| self.size_of(node));
        sizes.map(|(brokers, _)| usize::from(brokers)).sum()
    }

    fn leader_of(&self, place: &PartitionPlace) -> BrokerId {
        if self.image.is_led(place) {
            self.broker_of(place.leader, place.leader_lane())
        } else {
            NO_BROKER
        }
    }

    fn replicas_of(&self, place: &PartitionPlace) -> Vec<BrokerId> {
        let replicas = place.replicas.iter();
        let brokers = replicas.map(|copy| self.broker_of(copy.node, copy.lane));
        brokers.collect()
    }

    fn in_sync_of(&self, place: &PartitionPlace) -> Vec<BrokerId> {
        let replicas = place.replicas.iter();
        let in_sync = replicas.filter(|copy| place.in_sync.contains(&copy.node));
        let brokers = in_sync.map(|copy| self.broker_of(copy.node, copy.lane));
        brokers.collect()
    }

    fn eligible_of(&self, place: &PartitionPlace) -> Vec<BrokerId> {
        let replicas = place.replicas.iter();
        let eligible = replicas.filter(|copy| place.eligible_leaders.contains(&copy.node));
        let brokers = eligible.map(|copy| self.broker_of(copy.node, copy.lane));
        brokers.collect()
    }

    fn offline_of(&self, place: &PartitionPlace) -> Vec<BrokerId> {
        let replicas = place.replicas.iter();
        let offline = replicas.filter(|copy| !self.image.replica_serves(place, copy.node));
        let brokers = offline.map(|copy| self.broker_of(copy.node, copy.lane));
        brokers.collect()
    }

    fn controller(&self) -> BrokerId {
        // Each node passes commands on to the controller.
        self.id(self.view.plan.node, 0)
    }

    fn place_of(&self, broker: BrokerId) -> Option<BrokerPlace> {
        self.image.nodes().find_map(|(node, _)| {
            let (brokers, lanes) = self.size_of(node)?;
            let core = (0..brokers).find(|core| self.id(node, *core) == broker)?;
            let lanes = (0..lanes).filter(|lane| lane % brokers == core).collect();
            Some(BrokerPlace { node, lanes })
        })
    }
}

#[cfg(test)]
mod tests {
    use streambus_metadata::{Change, Delta, Replica};

    use super::*;

    fn view(advertise: Advertise) -> View {
        let plan = Rc::new(ListenerPlan {
            name: "main".to_owned(),
            advertise,
            advertised_host: None,
            node_port: 9_092,
            listens: ([0, 0, 0, 0], 9_092).into(),
            core_ports: [10_092, 10_093]
                .map(|port| CorePort {
                    listens: port,
                    advertised: port + 5,
                })
                .to_vec(),
            node: NodeId(3),
            cores: 2,
            lanes: 4,
            rack: None,
        });
        View::new(&plan, IpAddr::from([10, 0, 0, 9]), 1)
    }

    /// The nodes 3, which is the view's own, and 4.
    fn image(advertise: Advertise) -> Image {
        let mut image = Image::default();
        register(&mut image, advertise);
        image
    }

    fn register(image: &mut Image, advertise: Advertise) {
        for node in [3, 4].map(NodeId) {
            let endpoint = Endpoint {
                name: "main".to_owned(),
                host: "far".to_owned(),
                port: 9_092,
                core_ports: match advertise {
                    Advertise::Core => vec![1, 2, 3],
                    Advertise::Node => Vec::new(),
                },
            };
            let registration = Registration {
                cores: 3,
                lanes: 4,
                listeners: vec![endpoint],
                ..Registration::default()
            };
            image.absorb(&Delta {
                after: image.index(),
                index: image.index().next(),
                changes: vec![Change::NodeRegistered { node, registration }],
            });
        }
    }

    #[test]
    fn each_node_is_shown_as_it_shows_itself() {
        // Proves that every replica is on a listed broker while the nodes change their modes, and
        // that cores have the rack of their node. Each row: the modes of nodes 3 and 4, the
        // brokers with their ports, and the brokers of lane 1.
        use Advertise::{Core, Node};
        let place = PartitionPlace::new(
            [3, 4]
                .map(NodeId)
                .map(|node| Replica { node, lane: 1 })
                .into(),
        );
        let of_cores = view(Core);
        let of_nodes = view(Node);
        let mut image = Image::default();
        for (own, other, brokers, replicas) in [
            (&of_nodes, Node, "3:9092 4:9092", [3, 4]),
            (
                &of_nodes,
                Core,
                "3000:9092 4000:1 4001:2 4002:3",
                [3_000, 4_001],
            ),
            (
                &of_cores,
                Node,
                "3000:10097 3001:10098 4000:9092",
                [3_001, 4_000],
            ),
            (&of_nodes, Node, "3:9092 4:9092", [3, 4]),
        ] {
            register(&mut image, other);
            let shown = own.of(&image);
            let listed = shown.brokers();
            let texts = listed.iter().map(|one| format!("{}:{}", one.id, one.port));
            assert_eq!(texts.collect::<Vec<_>>().join(" "), brokers);
            assert_eq!(shown.replicas_of(&place), replicas.map(BrokerId));
            for broker in listed {
                let BrokerPlace { node, lanes } = shown.place_of(broker.id).unwrap();
                assert!(
                    lanes
                        .iter()
                        .all(|lane| shown.broker_of(node, *lane) == broker.id)
                );
                let rack = (broker.id.0 >= 3_000).then(|| format!("node-{}", node.0));
                assert_eq!(broker.rack, rack);
            }
        }
    }

    #[test]
    fn core_listener_shows_cores_and_node_listener_the_node() {
        // Proves ids, ports and leaders of both modes on both nodes, and the host that is
        // advertised to a client.
        let on = |node, lane| Replica {
            node: NodeId(node),
            lane,
        };
        let place = PartitionPlace::new(vec![on(3, 3), on(4, 3)]);
        let view_of_cores = view(Advertise::Core);
        let view_of_nodes = view(Advertise::Node);
        let of_cores = image(Advertise::Core);
        let mut image = image(Advertise::Node);
        let cores = view_of_cores.of(&of_cores);
        let ids: Vec<(i32, u16)> = cores.brokers().iter().map(|b| (b.id.0, b.port)).collect();
        let expected = [
            (3_000, 10_097),
            (3_001, 10_098),
            (4_000, 1),
            (4_001, 2),
            (4_002, 3),
        ];
        assert_eq!(ids, expected);
        assert_eq!(cores.brokers()[1].listens.to_string(), "0.0.0.0:10093");
        assert_eq!(cores.leader_of(&place), BrokerId(3_001));
        assert_eq!(cores.replicas_of(&place), [3_001, 4_000].map(BrokerId));
        let lanes = |broker| cores.place_of(BrokerId(broker)).map(|place| place.lanes);
        assert_eq!(lanes(3_001), Some(vec![1, 3]));
        assert_eq!(lanes(4_000), Some(vec![0, 3]));
        let node = view_of_nodes.of(&image);
        let shown: Vec<(i32, String, u16)> = { node.brokers().into_iter() }
            .map(|broker| (broker.id.0, broker.host, broker.port))
            .collect();
        let expected = [
            (3, "10.0.0.9".to_owned(), 9_092),
            (4, "far".to_owned(), 9_092),
        ];
        assert_eq!(shown, expected);
        assert_eq!(node.leader_of(&place), BrokerId(3));
        assert_eq!(
            node.place_of(BrokerId(3)).map(|place| place.lanes.len()),
            Some(4)
        );
        assert_eq!(node.place_of(BrokerId(5)), None);
        image.absorb(&Delta {
            after: image.index(),
            index: image.index().next(),
            changes: vec![Change::NodeFenced {
                node: NodeId(3),
                is_fenced: true,
            }],
        });
        assert_eq!(view_of_nodes.of(&image).leader_of(&place), NO_BROKER);
        assert_eq!(view_of_nodes.of(&image).offline_of(&place), [BrokerId(3)]);
        let fenced = view_of_nodes.of(&image).fenced_brokers();
        assert_eq!((fenced.len(), fenced[0].id), (1, BrokerId(3)));
    }
}
