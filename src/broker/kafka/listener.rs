//! Listeners: their ports, and the brokers that they advertise to clients.

use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;

use streambus_proto::ids::BrokerId;

use crate::kafka::routing::{BrokerAddress, BrokerPlace, NO_BROKER, Routing};
use streambus_metadata::{Image, NodeId, PartitionPlace, Registration};
use streambus_settings::node::Advertise;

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

/// A listener as one connection sees it.
#[derive(Debug, Clone)]
pub(crate) struct View {
    plan: Rc<ListenerPlan>,
    host: Rc<str>,
    core: u16,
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
        }
    }

    /// The brokers that this listener advertises, with the nodes that `image` knows.
    pub(crate) fn of<'a>(&'a self, image: &'a Image) -> ClusterView<'a> {
        ClusterView { view: self, image }
    }

    /// The listener's name in the settings.
    pub(crate) fn listener(&self) -> &str {
        &self.plan.name
    }

    /// The core of this connection, if the listener advertises cores.
    pub(crate) fn shown_core(&self) -> Option<u16> {
        (self.plan.advertise == Advertise::Core).then_some(self.core)
    }
}

/// The brokers of a cluster as one connection sees them. Other nodes have a listener of the same
/// name.
pub(crate) struct ClusterView<'a> {
    view: &'a View,
    image: &'a Image,
}

impl ClusterView<'_> {
    fn id(&self, node: NodeId, core: u16) -> BrokerId {
        let node = i32::from(node.0);
        match self.view.plan.advertise {
            Advertise::Core => BrokerId(node * CORES_PER_NODE_MAX + i32::from(core)),
            Advertise::Node => BrokerId(node),
        }
    }

    fn is_own(&self, node: NodeId) -> bool {
        node == self.view.plan.node
    }

    /// The number of cores and lanes of a node. `None` if it is not registered.
    fn size_of(&self, node: NodeId) -> Option<(u16, u16)> {
        if self.is_own(node) {
            return Some((self.view.plan.cores, self.view.plan.lanes));
        }
        let registration = self.image.registration(node)?;
        Some((registration.cores.max(1), registration.lanes))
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
            rack: plan.rack.clone(),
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
        let mut listeners = registration.listeners.iter();
        let Some(endpoint) = listeners.find(|one| one.name == self.view.plan.name) else {
            return Vec::new();
        };
        let ports = match self.view.plan.advertise {
            Advertise::Core => endpoint.core_ports.as_slice(),
            Advertise::Node => std::slice::from_ref(&endpoint.port),
        };
        let unspecified = std::net::Ipv4Addr::UNSPECIFIED.into();
        let listens = endpoint.host.parse().unwrap_or(unspecified);
        let brokers = (0_u16..).zip(ports).map(|(core, port)| BrokerAddress {
            id: self.id(node, core),
            host: endpoint.host.clone(),
            port: *port,
            listens: SocketAddr::new(listens, *port),
            rack: registration.rack.clone(),
        });
        brokers.collect()
    }

    /// The broker that has a lane of a node.
    pub(crate) fn broker_of(&self, node: NodeId, lane: u16) -> BrokerId {
        let cores = self.size_of(node).map_or(1, |(cores, _)| cores);
        self.id(node, lane % cores)
    }
}

impl Routing for ClusterView<'_> {
    fn brokers(&self) -> Vec<BrokerAddress> {
        self.brokers_that(true)
    }

    fn fenced_brokers(&self) -> Vec<BrokerAddress> {
        self.brokers_that(false)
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
        let offline = replicas.filter(|copy| !self.image.serves(copy.node));
        let brokers = offline.map(|copy| self.broker_of(copy.node, copy.lane));
        brokers.collect()
    }

    fn controller(&self) -> BrokerId {
        // Each node passes commands on to the controller.
        self.id(self.view.plan.node, 0)
    }

    fn place_of(&self, broker: BrokerId) -> Option<BrokerPlace> {
        self.image.nodes().find_map(|(node, _)| {
            let (cores, lanes) = self.size_of(node)?;
            let core = (0..cores).find(|core| self.id(node, *core) == broker)?;
            let lanes = 0..lanes;
            let lanes = match self.view.plan.advertise {
                Advertise::Core => lanes.filter(|lane| lane % cores == core).collect(),
                Advertise::Node => lanes.collect(),
            };
            Some(BrokerPlace { node, lanes })
        })
    }
}

#[cfg(test)]
mod tests {
    use streambus_metadata::{Change, Delta, Endpoint, Replica};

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
    fn image() -> Image {
        let mut image = Image::default();
        for node in [3, 4].map(NodeId) {
            let endpoint = Endpoint {
                name: "main".to_owned(),
                host: "far".to_owned(),
                port: 9_092,
                core_ports: vec![1, 2, 3],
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
        image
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
        let (view_of_cores, view_of_nodes) = (view(Advertise::Core), view(Advertise::Node));
        let mut image = image();
        let cores = view_of_cores.of(&image);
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
