//! What no bound on a single setting can say: settings that exclude one another.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;

use streambus_settings::node::{Advertise, ListenerConfig};

use super::cores::{named_cores, named_cpus};
use super::{ConfigError, LoadedConfig, lane_config};

/// How many heartbeats a session must have time for. One may be late.
const HEARTBEATS_PER_SESSION: u64 = 3;
/// The most lanes of a node. Each core and each disk needs one.
pub const LANES_MAX: u16 = 256;

impl LoadedConfig {
    /// Checks relations between settings.
    pub(super) fn check(&self) -> Result<(), ConfigError> {
        self.check_sizes()?;
        self.check_cpus()?;
        self.check_dirs()?;
        self.check_heartbeats()?;
        self.check_seeds()?;
        self.check_lane()?;
        self.check_admin()?;
        self.check_registry()?;
        self.check_log()?;
        for (name, listener) in &self.config.listeners {
            self.check_listener(name, listener)?;
        }
        self.check_ports()
    }

    /// Each pair's left may not be larger than its right.
    fn check_sizes(&self) -> Result<(), ConfigError> {
        let limits = &self.config.limits;
        let storage = &self.config.storage;
        let topics = &self.config.topics;
        let message_max_bytes = self.config.topic_defaults.message_max_bytes;
        let pairs: [(&str, i128, &str, i128); 6] = [
            (
                "limits.request_bytes_max",
                wide(limits.request_bytes_max),
                "limits.in_flight_bytes_per_connection_max",
                wide(limits.in_flight_bytes_per_connection_max),
            ),
            (
                "limits.in_flight_bytes_per_connection_max",
                wide(limits.in_flight_bytes_per_connection_max),
                "limits.in_flight_bytes_per_core_max",
                wide(limits.in_flight_bytes_per_core_max),
            ),
            (
                "topics.num_partitions",
                topics.num_partitions.into(),
                "limits.partitions_per_topic_max",
                wide(limits.partitions_per_topic_max),
            ),
            (
                "topics.message_max_bytes",
                wide(message_max_bytes),
                "limits.request_bytes_max",
                wide(limits.request_bytes_max),
            ),
            (
                "storage.commit_bytes_max",
                wide(storage.commit_bytes_max),
                "storage.wal_file_bytes",
                storage.wal_file_bytes.into(),
            ),
            (
                "storage.block_bytes",
                wide(storage.block_bytes),
                "storage.memtable_bytes",
                wide(storage.memtable_bytes),
            ),
        ];
        for (small, least, large, most) in pairs {
            if least > most {
                return Err(conflict(format!(
                    "{small} = {least} ({}) may not be larger than {large} = {most} ({})",
                    self.origin(small),
                    self.origin(large),
                )));
            }
        }
        // A batch is never split over two log files.
        let batch = wide(message_max_bytes);
        let most = lane_config(storage).batch_bytes_max();
        if batch > wide(most) {
            return Err(conflict(format!(
                "topics.message_max_bytes = {batch} ({}) is more than the {most} bytes that a log file \
                 takes of one batch; raise storage.wal_file_bytes = {} ({})",
                self.origin("topics.message_max_bytes"),
                storage.wal_file_bytes,
                self.origin("storage.wal_file_bytes"),
            )));
        }
        Ok(())
    }

    fn check_cpus(&self) -> Result<(), ConfigError> {
        let (node, origin) = (&self.config.node, self.origin("node.cpus"));
        let value = node.cpus.0.join(",");
        let Some(cpus) = named_cpus(node).filter(|cpus| cpus.len() <= LANES_MAX.into()) else {
            return Err(ConfigError::Value {
                path: "node.cpus".to_owned(),
                value,
                origin,
                wants: format!(
                    "a list of up to {LANES_MAX} different CPUs below 1024, such as 2-7,10"
                ),
            });
        };
        let (other, remedy) = match node.control_cpu {
            _ if cpus.is_empty() => return Ok(()),
            Some(cpu) if cpus.contains(&cpu) => {
                ("node.control_cpu", "give it a CPU without a core")
            }
            _ if ![0, cpus.len()].contains(&node.cores) => ("node.cores", "set that to 0"),
            _ if node.pin == Some(false) => ("node.pin", "unset one of them"),
            _ => return Ok(()),
        };
        Err(conflict(format!(
            "node.cpus = {value} ({origin}) pins one core to each of these CPUs, which contradicts {other} ({}); {remedy}",
            self.origin(other)
        )))
    }

    fn check_dirs(&self) -> Result<(), ConfigError> {
        let dirs = &self.config.data.dirs.0;
        // Under two names, a directory's lanes would look like copies that should be moved away.
        let resolve = |dir: &String| {
            let found = std::fs::canonicalize(dir).or_else(|_| std::path::absolute(dir));
            found.unwrap_or_else(|_| PathBuf::from(dir))
        };
        let resolved: Vec<PathBuf> = dirs.iter().take(LANES_MAX.into()).map(resolve).collect();
        let is_sound = |(nth, dir): (usize, &String)| {
            !dir.is_empty()
                && !dir.contains(char::is_control)
                && !resolved[..nth].contains(&resolved[nth])
        };
        if dirs.len() <= LANES_MAX.into() && dirs.iter().enumerate().all(is_sound) {
            return Ok(());
        }
        Err(ConfigError::Value {
            path: "data.dirs".to_owned(),
            value: format!("{dirs:?}"),
            origin: self.origin("data.dirs"),
            wants: format!("a list of up to {LANES_MAX} different directories"),
        })
    }

    fn check_heartbeats(&self) -> Result<(), ConfigError> {
        let cluster = &self.config.cluster;
        if cluster.heartbeat_ms <= cluster.session_timeout_ms / HEARTBEATS_PER_SESSION {
            return Ok(());
        }
        Err(conflict(format!(
            "cluster.heartbeat_ms = {} ({}) is more than a third of cluster.session_timeout_ms = {} ({}); \
             the node would lose its partitions whenever a heartbeat is late",
            cluster.heartbeat_ms,
            self.origin("cluster.heartbeat_ms"),
            cluster.session_timeout_ms,
            self.origin("cluster.session_timeout_ms"),
        )))
    }

    /// Without an address the node would found a cluster of its own, and could not join later.
    fn check_seeds(&self) -> Result<(), ConfigError> {
        let cluster = &self.config.cluster;
        let name = match cluster.address {
            None if !cluster.seeds.0.is_empty() => "cluster.seeds",
            None if cluster.listen_address.is_some() => "cluster.listen_address",
            _ => return Ok(()),
        };
        Err(conflict(format!(
            "{name} ({}) needs cluster.address; set it to the HOST:PORT at which other nodes find this one",
            self.origin(name),
        )))
    }

    /// What a lane would refuse when it is opened, before anything is written.
    fn check_lane(&self) -> Result<(), ConfigError> {
        let refused = lane_config(&self.config.storage).validate();
        refused.map_err(|refused| conflict(format!("storage.{refused}")))
    }

    fn check_admin(&self) -> Result<(), ConfigError> {
        match self.config.admin.address.parse::<SocketAddr>() {
            Ok(_) => Ok(()),
            Err(_) => Err(ConfigError::Value {
                path: "admin.address".to_owned(),
                value: format!("{:?}", self.config.admin.address),
                origin: self.origin("admin.address"),
                wants: "an IP address and port such as 127.0.0.1:9644 or [::1]:9644".to_owned(),
            }),
        }
    }

    fn check_registry(&self) -> Result<(), ConfigError> {
        match &self.config.registry.address {
            Some(address) if address.parse::<SocketAddr>().is_err() => Err(ConfigError::Value {
                path: "registry.address".to_owned(),
                value: format!("{address:?}"),
                origin: self.origin("registry.address"),
                wants: "an IP address and port such as 127.0.0.1:8081 or [::1]:8081".to_owned(),
            }),
            _ => Ok(()),
        }
    }

    fn check_log(&self) -> Result<(), ConfigError> {
        let level = &self.config.log.level;
        streambus_telemetry::logs::check_level(level).map_err(|reason| ConfigError::Value {
            path: "log.level".to_owned(),
            value: format!("{level:?}"),
            origin: self.origin("log.level"),
            wants: format!(
                "error, warn, info, debug, trace or off, or a list such as info,streambus_storage=debug; {reason}"
            ),
        })
    }

    fn check_listener(&self, name: &str, listener: &ListenerConfig) -> Result<(), ConfigError> {
        let path = |key: &str| format!("listeners.{name}.{key}");
        let refused = |key: &str, value: String, wants: &str| {
            Err(ConfigError::Value {
                path: path(key),
                value,
                origin: self.origin(&path(key)),
                wants: wants.to_owned(),
            })
        };
        if listener.host.parse::<IpAddr>().is_err() && listener.host != "localhost" {
            return refused(
                "host",
                format!("{:?}", listener.host),
                "an IP address to listen on, such as 127.0.0.1, or 0.0.0.0 for all",
            );
        }
        if let Some(id) = listener.tenant.as_deref()
            && !streambus_proto::tenant::is_id(id)
        {
            let wants =
                "a tenant's id, of letters, digits, '-' and '_'; unset it for the default tenant";
            return refused("tenant", format!("{id:?}"), wants);
        }
        if let Some(host) = &listener.advertised_host
            && let Err(wants) = check_advertised(host)
        {
            return refused("advertised_host", format!("{host:?}"), &wants);
        }
        if listener.advertise == Advertise::Core {
            let last = named_cores(&self.config.node).saturating_sub(1);
            if listener.core_port(last).is_none() {
                return refused(
                    "core_port_first",
                    listener.core_port_first.to_string(),
                    "low enough that the last core's port is below 65536",
                );
            }
        }
        Ok(())
    }

    /// No two listeners may use the same port of an address. Ports that the system chooses can't
    /// clash. If the core count is automatic, only the first core is checked here; a clash on
    /// another core is found when the addresses are bound.
    fn check_ports(&self) -> Result<(), ConfigError> {
        let mut taken: Vec<(u16, &str, String)> = Vec::new();
        for (name, listener) in &self.config.listeners {
            let cores = match listener.advertise {
                Advertise::Core => named_cores(&self.config.node).max(1),
                Advertise::Node => 0,
            };
            let bootstrap = (Some(listener.port), format!("listeners.{name}.port"));
            let own = (0..cores).map(|core| {
                (
                    listener.core_port(core),
                    format!("core {core} of listeners.{name}"),
                )
            });
            for (port, owner) in std::iter::once(bootstrap).chain(own) {
                let Some(port) = port.filter(|port| *port != 0) else {
                    continue;
                };
                let mut users = taken.iter().filter(|it| it.0 == port);
                if let Some((_, _, other)) = users.find(|it| may_overlap(it.1, &listener.host)) {
                    return Err(conflict(format!(
                        "{other} and {owner} both want port {port}"
                    )));
                }
                taken.push((port, &listener.host, owner));
            }
        }
        Ok(())
    }
}

/// Whether sockets on these hosts may take the same connections. A name may stand for any address.
fn may_overlap(one: &str, other: &str) -> bool {
    let (Ok(one), Ok(other)) = (one.parse::<IpAddr>(), other.parse::<IpAddr>()) else {
        return true;
    };
    hosts_overlap(one, other)
}

/// Whether sockets on these addresses take the same connections. One on `::` takes IPv4 too.
pub fn hosts_overlap(one: IpAddr, other: IpAddr) -> bool {
    let one = one.to_canonical();
    let other = other.to_canonical();
    let covers = |wide: IpAddr, narrow: IpAddr| {
        wide.is_unspecified() && (wide.is_ipv6() || narrow.is_ipv4())
    };
    one == other || covers(one, other) || covers(other, one)
}

/// The longest label of a name in DNS.
const HOST_LABEL_BYTES_MAX: usize = 63;

/// Whether clients can use a host: it must be a name, or an address other than the unspecified
/// ones. DNS host names have no underscores, but container names do, so they are allowed.
fn check_advertised(host: &str) -> Result<(), String> {
    if let Ok(address) = host.parse::<IpAddr>() {
        return if address.is_unspecified() {
            Err(
                "an address that clients can connect to; unset, it is the one they connected to"
                    .to_owned(),
            )
        } else {
            Ok(())
        };
    }
    let wants = |reason: String| {
        Err(format!(
            "an IP address, or a host name of letters, digits, -, _ and dots without a port; {reason}"
        ))
    };
    let usable = |letter: char| letter.is_ascii_alphanumeric() || matches!(letter, '-' | '_' | '.');
    if let Some(letter) = host.chars().find(|letter| !usable(*letter)) {
        return wants(format!("it has {letter:?}"));
    }
    // One dot at the end is the root.
    let labels = host.strip_suffix('.').unwrap_or(host).split('.');
    for label in labels {
        if label.is_empty() || label.len() > HOST_LABEL_BYTES_MAX {
            return wants(format!(
                "between dots are 1 to {HOST_LABEL_BYTES_MAX} letters, not {label:?}"
            ));
        }
        if label.starts_with('-') || label.ends_with('-') {
            return wants(format!("{label:?} begins or ends with -"));
        }
    }
    Ok(())
}

fn wide(number: usize) -> i128 {
    // No platform has a usize beyond 64 bits.
    number as i128
}

fn conflict(reason: String) -> ConfigError {
    ConfigError::Conflict { reason }
}
