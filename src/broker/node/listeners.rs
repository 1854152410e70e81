//! The listeners of a node. Their addresses are bound before the node writes anything. A core
//! accepts connections after it has opened its lanes.

use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::sync::Arc;

use streambus_broker_config::hosts_overlap;
use streambus_broker_kafka::{Broker, CorePort, InProcessEntry, ListenerPlan, accept};
use streambus_metadata::{CLUSTER_ENDPOINT, Endpoint};
use streambus_settings::Config;
use streambus_settings::cluster::ClusterConfig;
use streambus_settings::node::{Advertise, ListenerConfig};
use streambus_shards::{BoundAddress, Task, check_free, spawn};

use super::NodeError;
use super::prepare::Start;

/// A listener whose addresses are bound, for all cores.
pub(super) struct TakenListener {
    pub(super) config: ListenerConfig,
    pub(super) name: String,
    /// One socket for each core, all at the same address.
    shared: Vec<BoundAddress>,
    /// One socket for each core, each with its own port. Empty if the listener shows the node as
    /// one broker.
    own: Vec<BoundAddress>,
    pub(super) address: SocketAddr,
    pub(super) core_ports: Vec<u16>,
    /// The entry of services, if they see the brokers of this listener.
    in_process: Option<Arc<InProcessEntry>>,
}

/// All addresses that a node has bound.
pub struct TakenAddresses {
    pub(super) clients: Vec<TakenListener>,
    /// For other nodes. `None` if the node is alone.
    pub(super) cluster: Option<TakenCluster>,
}

impl TakenAddresses {
    /// Creates the entry of services. They see the brokers of the listener `main`, or else of the
    /// first one.
    pub(super) fn open_in_process(&mut self, config: &Config, cores: usize) -> Arc<InProcessEntry> {
        let main = self.clients.iter().position(|one| one.name == "main");
        let listener = self.clients.get_mut(main.unwrap_or(0));
        let listener = listener.expect("the settings have a listener");
        // Where it matters who a caller is, other nodes must learn it too.
        let needs_callers = config.security.authorize
            || config.audit.output != streambus_settings::security::AuditOutput::Off
            || listener.config.tenant.is_some()
            || listener.config.protocol() != "PLAINTEXT";
        let endpoint = listener.endpoint(self.cluster.as_ref());
        let entry = InProcessEntry::new(endpoint, cores, needs_callers);
        listener.in_process = Some(Arc::clone(&entry));
        entry
    }
}

/// The addresses for other nodes.
pub(super) struct TakenCluster {
    /// The control thread accepts there, and passes connections on to the cores.
    pub(super) shared: BoundAddress,
    /// `cluster.address`. Other nodes look it up each time they connect.
    pub(super) address: String,
    /// The address that it is at this start.
    at: SocketAddr,
    /// The nodes to ask at the first start, in order.
    pub(super) seeds: Vec<String>,
}

/// Binds all addresses in the settings, for a node with this many cores.
///
/// # Errors
/// [`NodeError::Address`], usually because another process uses the port.
pub fn take_listeners(config: &Config, cores: usize) -> Result<TakenAddresses, NodeError> {
    let listeners = config.listeners.iter();
    let clients = listeners.map(|(name, listener)| take_addresses(name, listener, cores));
    let cluster = config.cluster.address.as_deref();
    let taken = TakenAddresses {
        clients: clients.collect::<Result<_, _>>()?,
        cluster: cluster
            .map(|address| take_cluster(address, &config.cluster))
            .transpose()?,
    };
    refuse_shared_ports(config, &taken)?;
    Ok(taken)
}

/// Refuses two settings that name the same port. Linux lets both bind it, and refuses only the
/// second one that listens, when the node has already written its files.
fn refuse_shared_ports(config: &Config, taken: &TakenAddresses) -> Result<(), NodeError> {
    let mut ports: Vec<(String, SocketAddr)> = Vec::new();
    for listener in &taken.clients {
        let name = &listener.name;
        ports.push((format!("listeners.{name}.port"), listener.address));
        for port in &listener.core_ports {
            let address = SocketAddr::new(listener.address.ip(), *port);
            ports.push((format!("listeners.{name}.core_port_first"), address));
        }
    }
    let cluster = taken.cluster.as_ref();
    let admin = config.admin.enabled.then_some(&config.admin.address);
    let registry = config.registry.address.as_ref();
    let others = [
        (
            "cluster.address",
            cluster.and_then(|it| it.shared.local_addr().ok()),
        ),
        ("admin.address", admin.and_then(|text| text.parse().ok())),
        (
            "registry.address",
            registry.and_then(|text| text.parse().ok()),
        ),
    ];
    for (setting, address) in others {
        ports.extend(address.map(|address| (setting.to_owned(), address)));
    }
    for (position, (setting, address)) in ports.iter().enumerate() {
        let mut earlier = ports[..position].iter();
        if let Some((other, _)) = earlier.find(|(_, other)| overlap(*address, *other)) {
            return Err(NodeError::Machine(format!(
                "{other} and {setting} both lead to port {}; give each its own port",
                address.port()
            )));
        }
    }
    Ok(())
}

/// Whether only one of two sockets can listen. Port 0 lets the kernel choose a free one.
fn overlap(one: SocketAddr, other: SocketAddr) -> bool {
    one.port() != 0 && one.port() == other.port() && hosts_overlap(one.ip(), other.ip())
}

/// Binds the addresses for other nodes.
fn take_cluster(address: &str, config: &ClusterConfig) -> Result<TakenCluster, NodeError> {
    let failed = |reason: String| NodeError::Address {
        listener: "cluster".to_owned(),
        address: address.to_owned(),
        reason,
    };
    // Seeds are looked up when they are asked. At a later start, they need not exist any more.
    let mut seeds: Vec<String> = config
        .seeds
        .0
        .iter()
        .map(|seed| seed.trim().to_owned())
        .collect();
    seeds.sort();
    seeds.dedup();
    let names = seeds.iter().map(String::as_str).chain([address]);
    for name in names {
        if host_and_port(name).is_none() {
            return Err(failed(format!(
                "{name} is not HOST:PORT; correct cluster.address or cluster.seeds"
            )));
        }
    }
    let (host, port) = host_and_port(address).expect("it was checked");
    let own = resolve(host, port).map_err(&failed)?;
    if own.ip().is_unspecified() || own.port() == 0 {
        let reason = "other nodes can't connect to it; set cluster.address to the address and port where they find this node";
        return Err(failed(reason.to_owned()));
    }
    let (bound, remedy) = match config.listen_address.as_deref() {
        None => (own, "choose another port in cluster.address"),
        Some(name) => {
            let parts = host_and_port(name).filter(|(_, port)| *port != 0);
            let wrong = || format!("{name} is not HOST:PORT; correct cluster.listen_address");
            let found = parts.ok_or_else(wrong).and_then(|(a, b)| resolve(a, b));
            let remedy = "choose another port in cluster.listen_address";
            (found.map_err(&failed)?, remedy)
        }
    };
    let shared = check_free(bound).and_then(|()| BoundAddress::take(bound, false));
    Ok(TakenCluster {
        shared: shared.map_err(|error| failed(busy(&error, remedy)))?,
        address: address.to_owned(),
        at: own,
        seeds: if seeds.is_empty() {
            vec![address.to_owned()]
        } else {
            seeds
        },
    })
}

/// Splits `HOST:PORT`.
fn host_and_port(name: &str) -> Option<(&str, u16)> {
    let (host, port) = name.rsplit_once(':')?;
    let host = host.trim_start_matches('[').trim_end_matches(']');
    let port = port.parse().ok()?;
    (!host.is_empty()).then_some((host, port))
}

impl TakenCluster {
    /// Where other nodes find the cores, for the registration of the node.
    pub(super) fn endpoint(&self) -> Endpoint {
        Endpoint {
            name: CLUSTER_ENDPOINT.to_owned(),
            host: self.at.ip().to_string(),
            port: self.at.port(),
            core_ports: Vec::new(),
        }
    }
}

/// Binds the addresses of one listener.
fn take_addresses(
    name: &str,
    config: &ListenerConfig,
    cores: usize,
) -> Result<TakenListener, NodeError> {
    let failed = |address: String, reason: String| NodeError::Address {
        listener: name.to_owned(),
        address,
        reason,
    };
    let address = resolve(&config.host, config.port)
        .map_err(|reason| failed(format!("{}:{}", config.host, config.port), reason))?;
    let refused = |error: std::io::Error| {
        let remedy = format!("choose another listeners.{name}.port");
        failed(address.to_string(), busy(&error, &remedy))
    };
    if address.port() != 0 {
        // The cores share the port. Without this check, a second broker could share it too, and
        // each would get half of the clients.
        check_free(address).map_err(refused)?;
    }
    let first = BoundAddress::take(address, true).map_err(refused)?;
    let address = first
        .local_addr()
        .map_err(|error| failed(address.to_string(), error.to_string()))?;
    let mut shared = vec![first];
    for _ in 1..cores {
        shared.push(BoundAddress::take(address, true).map_err(refused)?);
    }
    let mut own = Vec::new();
    if config.advertise == Advertise::Core {
        for core in 0..cores {
            let port =
                core_port(config, core).map_err(|reason| failed(address.to_string(), reason))?;
            let at = SocketAddr::new(address.ip(), port);
            let taken = check_free(at).and_then(|()| BoundAddress::take(at, false));
            own.push(taken.map_err(|error| {
                let remedy = format!(
                    "set listeners.{name}.core_port_first to the first of {cores} free ports: this is the port of core {core}, and nodes on one machine need a range each"
                );
                failed(at.to_string(), busy(&error, &remedy))
            })?);
        }
    }
    let core_ports = own
        .iter()
        .filter_map(|socket| Some(socket.local_addr().ok()?.port()))
        .collect();
    Ok(TakenListener {
        config: config.clone(),
        name: name.to_owned(),
        shared,
        own,
        address,
        core_ports,
        in_process: None,
    })
}

fn busy(error: &std::io::Error, remedy: &str) -> String {
    match error.kind() {
        std::io::ErrorKind::AddrInUse => {
            format!("another process uses this port; stop it, or {remedy}")
        }
        _ => error.to_string(),
    }
}

fn resolve(host: &str, port: u16) -> Result<SocketAddr, String> {
    use std::net::ToSocketAddrs;
    let found = (host, port)
        .to_socket_addrs()
        .map_err(|error| error.to_string())?
        .next();
    let address = found.ok_or_else(|| "the host has no address".to_owned())?;
    if is_loopback_by_surprise(host, address.ip()) {
        tracing::warn!(
            host,
            %address,
            "this host name stands for a loopback address here, so other machines can't connect; correct /etc/hosts, or use an address that they reach"
        );
    }
    Ok(address)
}

/// Debian and Ubuntu give a machine's own name the address 127.0.1.1.
fn is_loopback_by_surprise(host: &str, address: IpAddr) -> bool {
    let is_on_purpose = host.parse::<IpAddr>().is_ok() || host.to_lowercase().contains("localhost");
    address.is_loopback() && !is_on_purpose
}

/// The port of one core. 0 lets the kernel choose.
fn core_port(config: &ListenerConfig, core: usize) -> Result<u16, String> {
    if config.advertised_port.is_some() && config.advertised_core_port(core).is_none() {
        return Err(format!(
            "the advertised port of core {core} would be above 65535; set advertised_port lower"
        ));
    }
    config.core_port(core).ok_or_else(|| {
        format!("the port of core {core} would be above 65535; set core_port_first lower")
    })
}

/// Starts to accept connections on a core, until the returned tasks are dropped.
pub(super) fn listen(
    start: &Start,
    core: usize,
    broker: &Rc<Broker>,
) -> Result<Vec<Task<()>>, String> {
    let mut accepting = Vec::new();
    for taken in &start.listeners {
        let plan = Rc::new(taken.plan(start));
        if let Some(entry) = taken.in_process.clone() {
            accepting.push(spawn(entry.accept(Rc::clone(broker), taken.plan(start))));
        }
        for socket in [taken.shared.get(core), taken.own.get(core)]
            .into_iter()
            .flatten()
        {
            let listener = socket.listen().map_err(|error| {
                format!("listener {} at {}: {error}", taken.name, taken.address)
            })?;
            accepting.push(spawn(accept(Rc::clone(broker), listener, Rc::clone(&plan))));
        }
    }
    Ok(accepting)
}

impl TakenListener {
    /// The address of the listener, for the registration of the node. Other nodes give it to their
    /// clients. So a listener on all addresses has the host at which these nodes find this one.
    pub(super) fn endpoint(&self, cluster: Option<&TakenCluster>) -> Endpoint {
        let cluster = cluster.filter(|_| self.address.ip().is_unspecified());
        let in_cluster = || Some(host_and_port(&cluster?.address)?.0.to_owned());
        let host = self.config.advertised_host.clone().or_else(in_cluster);
        let ports = self.core_ports().into_iter();
        Endpoint {
            name: self.name.clone(),
            host: host.unwrap_or_else(|| self.address.ip().to_string()),
            port: self.advertised_port(),
            core_ports: ports.map(|port| port.advertised).collect(),
        }
    }

    fn advertised_port(&self) -> u16 {
        self.config.advertised_port.unwrap_or(self.address.port())
    }

    fn core_ports(&self) -> Vec<CorePort> {
        // If `advertised_port` is set, a proxy offers the ports of the cores above it.
        let port = |(core, own): (usize, &u16)| CorePort {
            listens: *own,
            advertised: self.config.advertised_core_port(core).unwrap_or(*own),
        };
        self.core_ports.iter().enumerate().map(port).collect()
    }

    fn plan(&self, start: &Start) -> ListenerPlan {
        ListenerPlan {
            name: self.name.clone(),
            advertise: self.config.advertise,
            advertised_host: self.config.advertised_host.clone(),
            listens: self.address,
            node_port: self.advertised_port(),
            core_ports: self.core_ports(),
            node: start.identity.node,
            cores: u16::try_from(start.cores).expect("bounded by the settings"),
            lanes: start.lanes,
            rack: start.config.node.rack.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_port_names_the_setting_to_change() {
        let other = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let busy = other.local_addr().unwrap().port();
        for (port, core_port_first, remedy) in [
            (busy, 0, "choose another listeners.main.port"),
            (0, busy, "set listeners.main.core_port_first"),
        ] {
            let config = ListenerConfig {
                port,
                core_port_first,
                ..ListenerConfig::default()
            };
            let error = take_addresses("main", &config, 2)
                .err()
                .unwrap()
                .to_string();
            assert!(error.contains(&format!(":{busy}")), "{error}");
            assert!(error.contains(remedy), "{error}");
        }
    }

    #[test]
    fn only_a_name_binds_to_loopback_by_surprise() {
        for (host, address, expected) in [
            ("broker-1", "127.0.1.1", true),
            ("broker-1", "::1", true),
            ("broker-1", "10.0.0.1", false),
            ("127.0.1.1", "127.0.1.1", false),
            ("::1", "::1", false),
            ("LocalHost", "127.0.0.1", false),
        ] {
            let found = is_loopback_by_surprise(host, address.parse().unwrap());
            assert_eq!(found, expected, "{host} at {address}");
        }
    }

    #[test]
    fn every_core_has_a_port_and_one_that_clients_get() {
        // Each row: port, core_port_first, advertised_port, core, expected result.
        let table = [
            (9_092, 0, None, 1, Ok(10_093)),
            (0, 0, None, 1, Ok(0)),
            (0, 65_534, None, 1, Ok(65_535)),
            (0, 65_535, None, 1, Err("core_port_first")),
            (65_000, 0, None, 0, Err("core_port_first")),
            (0, 0, Some(64_534), 1, Ok(0)),
            (0, 0, Some(64_535), 1, Err("advertised_port")),
        ];
        for (port, core_port_first, advertised_port, core, expected) in table {
            let config = ListenerConfig {
                port,
                advertised_port,
                core_port_first,
                ..ListenerConfig::default()
            };
            match (core_port(&config, core), expected) {
                (Ok(port), Ok(expected)) => assert_eq!(port, expected, "{config:?}"),
                (Err(reason), Err(setting)) => {
                    assert!(
                        reason.ends_with(&format!("set {setting} lower")),
                        "{reason}"
                    );
                }
                (outcome, _) => panic!("core {core} of {config:?}: {outcome:?}"),
            }
        }
    }
}
