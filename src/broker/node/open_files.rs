//! Divides the limit on open files. Cores, lanes and services come first, and sockets get the rest.

use streambus_broker_peers::CONTROL_SOCKETS;
use streambus_settings::Config;
use streambus_settings::node::Advertise;
use streambus_settings::storage::StorageConfig;

use super::NodeError;

/// The lowest limit of any node.
const LIMIT_MIN: usize = 256;
/// Standard streams, locks, the metadata, the control thread, and the runtimes of services.
const OF_THE_NODE: usize = 32;
/// A core's ring, epoll sets, doorbell, timer and statistics, and a connection that it refuses.
const OF_A_CORE: usize = 7;
/// Besides its logs and tables, a lane has a manifest, a flush, a merge, and a file or directory
/// that it prepares, syncs or deletes.
const OF_A_LANE: usize = 4;
/// Each HTTP server takes this fraction, within these bounds (`streambus_http`). The connections
/// that services open get the same fraction.
const SERVICE_FRACTION: usize = 16;
const OF_A_SERVER: (usize, usize) = (64, 512);
/// If sockets would get less than a quarter, a lane with the defaults keeps this many files open.
const FEW_LOG_FILES: usize = 4;
const FEW_TABLE_FILES: usize = 2;
/// Each pair of cores of three nodes may have links for replicas and for asks, in both directions.
const LINKS_OF_A_PAIR: usize = 8;

/// What is left for sockets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct SocketRoom {
    pub(super) all: usize,
    /// Clients leave the rest to other nodes, which may also use what clients do not.
    pub(super) clients: usize,
    /// But not these: enough for two clients.
    pub(super) reserved: usize,
    /// What other nodes may need.
    pub(super) links: usize,
}

/// Refuses a limit before anything is written.
///
/// # Errors
/// As for [`divide`].
pub(crate) fn check(config: &Config, cores: usize, limit: u64) -> Result<(), NodeError> {
    let lanes = new_lanes(config, cores);
    divide(&mut config.clone(), (cores, lanes), limit).map(drop)
}

/// The lanes of a new node: one for each core, unless the settings name their number.
pub(crate) fn new_lanes(config: &Config, cores: usize) -> usize {
    Some(config.data.lanes)
        .filter(|lanes| *lanes > 0)
        .unwrap_or(cores)
}

/// Fits a node into `limit`. This comes before `storage.table_files_max` is settled.
///
/// # Errors
/// If not even one client could connect to all cores.
pub(super) fn divide(
    config: &mut Config,
    (cores, lanes): (usize, usize),
    limit: u64,
) -> Result<SocketRoom, NodeError> {
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let taken = |config: &Config| without_sockets(config, (cores, lanes), limit);
    if taken(config) > limit - limit / 4 {
        let storage = &mut config.storage;
        storage.table_files_max.get_or_insert(FEW_TABLE_FILES);
        // Two files are not for the memtable.
        let fits =
            storage.memtable_bytes as u64 <= storage.wal_file_bytes * (FEW_LOG_FILES as u64 - 2);
        if fits && storage.wal_files_max == StorageConfig::default().wal_files_max {
            storage.wal_files_max = FEW_LOG_FILES;
        }
    }
    let two_clients = 2 * (cores + 2);
    let needed = LIMIT_MIN.max(taken(config) + two_clients);
    if limit < needed {
        return Err(NodeError::Machine(format!(
            "this process may open only {limit} files, and a node with {cores} cores and {lanes} lanes needs at least {needed}; raise the limit with `ulimit -n 65536` or LimitNOFILE=65536"
        )));
    }
    let all = limit - taken(config);
    let links = config
        .cluster
        .address
        .as_ref()
        .map_or(0, |_| LINKS_OF_A_PAIR * cores.max(4).pow(2));
    let clients = all - links.min(all / 2);
    Ok(SocketRoom {
        all,
        clients,
        reserved: two_clients.min(clients),
        links,
    })
}

fn without_sockets(config: &Config, (cores, lanes): (usize, usize), limit: usize) -> usize {
    let listeners = config.listeners.values();
    let ports: usize = listeners
        .map(|it| 1 + 2 * usize::from(it.advertise == Advertise::Core))
        .sum();
    let storage = &config.storage;
    // Lanes with a large setting seldom use it all, and must not keep a node from starting.
    let tables = (lanes * storage.table_files(lanes as u64, || limit as u64)).min(limit / 2);
    let servers =
        usize::from(config.admin.enabled) + usize::from(config.registry.address.is_some());
    let services = limit / SERVICE_FRACTION;
    OF_THE_NODE
        + cores * (OF_A_CORE + ports)
        + lanes * (OF_A_LANE + storage.wal_files_max)
        + tables
        + servers * services.clamp(OF_A_SERVER.0, OF_A_SERVER.1)
        + services
        + config
            .cluster
            .address
            .as_ref()
            .map_or(0, |_| CONTROL_SOCKETS)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sockets_get_what_cores_and_lanes_leave() {
        // The last column has all sockets, those of clients, and the log files of a lane.
        for (cores, limit, is_clustered, expected) in [
            (1, 255, false, None),
            (2, 256, false, Some((68, 68, 8))),
            (32, 1_024, false, Some((224, 224, 4))),
            (32, 1_024, true, Some((192, 96, 4))),
            (64, 1_024, false, None),
            (32, 65_536, true, Some((51_968, 43_776, 8))),
        ] {
            let mut config = Config::default();
            config.cluster.address = is_clustered.then(|| "localhost:1".to_owned());
            let room = divide(&mut config, (cores, cores), limit).ok();
            let found = room.map(|it| (it.all, it.clients, config.storage.wal_files_max));
            assert_eq!(found, expected, "{cores} cores, {limit} files");
        }
    }
}
