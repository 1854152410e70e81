//! Prepares the start of the cores: locks the data directory, checks that it belongs to this node,
//! and registers the node.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use streambus_broker_config::node_memory_bytes;
use streambus_broker_control::founding;
use streambus_broker_control::joining::{self, Candidate};
use streambus_broker_control::log::{LogError, MetadataLog, OpenedLog};
use streambus_broker_control::new_address;
use streambus_broker_control::quorum::OwnNode;
use streambus_broker_kafka::{ConnectionLimits, Guard};
use streambus_broker_peers::{Network, SocketBudget};
use streambus_metadata::{
    Endpoint, Identity, Image, JoinRequest, Member, NodeId, Registration, Versions,
};
use streambus_proto::client_metrics::ClientMetricsSink;
use streambus_proto::in_process::Reporter;
use streambus_proto::queries::QueryService;
use streambus_proto::validation::Validators;
use streambus_settings::Config;
use streambus_settings::memory::MemoryBudget;

use streambus_shards::{DirLock, Instant, disk, probe, rng_u64};
use streambus_storage::Lane;
use streambus_telemetry::{BreakerMetrics, Health, Registry, State};
use streambus_tiers::ObjectStore;

use super::admission;
use super::cached_writes::CachedWrites;
use super::disks::Disks;
use super::lane_count;
use super::late_writes::await_late_writes;
use super::listeners::{TakenAddresses, TakenCluster, TakenListener};
use super::locks::{lock_disks, lock_new_disks};
use super::migration;
use super::rejoin::{REJOIN, check_cluster, former_identity};
use super::{NodeError, Ready, ReadyListener};

/// Lane directories are `lane-0`, `lane-1`, and so on.
pub const LANE_PREFIX: &str = "lane-";
/// The metadata's directory.
pub const METADATA_DIR: &str = "metadata";
/// A file that says that a repair may have dropped records. In a cluster, the replicas on this node
/// then have to catch up before they count.
pub(super) const REPAIRED: &str = "REPAIRED";
/// The file that a repair at a start leaves. Such a repair never replaces a lane with a new one.
pub(super) const REPAIRED_AT_START: &str = "REPAIRED-AT-START";
/// A file that says that the node has joined a cluster and its lanes may not exist yet. The cluster
/// may know partitions on them, of an earlier directory of this node.
const JOINED: &str = "JOINED";

/// How a node reports its state to the rest of the process.
pub struct Surroundings {
    /// The registry of the metrics.
    pub registry: Registry,
    /// The state of the node and its cores.
    pub health: Arc<Health>,
    /// The admin HTTP address, if it is on.
    pub admin: Option<SocketAddr>,
    /// When the start began.
    pub began: Instant,
    /// Called once, on a core, when the node serves.
    pub ready: Box<dyn Fn(Ready) + Send + Sync>,
    /// Called regularly on every core, with its metadata. The simulator compares the cores.
    pub metadata: Box<dyn Fn(&Image) + Send + Sync>,
    /// Only the simulator has one.
    pub lanes: Option<streambus_broker_shard::LaneWatch>,
    /// The versions that the node knows. The simulator plays other releases too.
    pub versions: Versions,
    /// How its connections are secured.
    pub guard: Guard,
    /// The limit on open files. A simulated node has none.
    pub open_files: Option<u64>,
    /// Counts the connections of clients and of other nodes.
    pub sockets: Arc<SocketBudget>,
    /// What checks records against their schemas.
    pub validators: Option<Arc<dyn Validators>>,
    /// What answers the services of other nodes.
    pub reporter: Option<Arc<dyn Reporter>>,
    /// What keeps the metrics of clients.
    pub client_metrics: Option<Arc<dyn ClientMetricsSink>>,
    /// What keeps and runs SQL queries.
    pub queries: Option<Arc<dyn QueryService>>,
    /// The store of tiered topics.
    pub store: Option<Arc<dyn ObjectStore>>,
}

impl Surroundings {
    /// A way to the other nodes, for the calling thread. Its metrics are those of `core`.
    pub(super) fn network(&self, config: &Config, core: usize) -> Rc<Network> {
        let network = Network::new(
            self.versions,
            &config.cluster,
            self.guard.security.cluster.clone(),
            BreakerMetrics::new(&self.registry, core),
        );
        network.count_in(&self.sockets);
        network
    }
}

/// What all cores need to start.
pub struct Start {
    /// How the node has divided its memory.
    memory: MemoryBudget,
    pub(super) config: Arc<Config>,
    pub(super) identity: Identity,
    pub(super) lanes: u16,
    pub(super) disks: Disks,
    pub(super) cached_writes: CachedWrites,
    pub(super) connections: Arc<ConnectionLimits>,
    pub(super) listeners: Vec<TakenListener>,
    /// `None` if the node is alone.
    pub(super) cluster: Option<Membership>,
    pub(super) cores: usize,
    pub(super) around: Surroundings,
    /// See [`DirLock::identity`].
    pub(super) lock_identity: Option<u128>,
}

/// What a node needs to take part in its cluster.
pub(super) struct Membership {
    pub(super) taken: TakenCluster,
    pub(super) own: OwnNode,
    /// Sent to the controller once the node can serve.
    pub(super) registration: Registration,
    /// The last start of this node that its own metadata named when this start began.
    pub(super) last_incarnation: Option<u64>,
    /// Whether lanes may be other ones than at the last start.
    pub(super) may_have_new_lanes: bool,
    /// Whether lanes may be missing.
    pub(super) is_new: bool,
    /// Whether a core found an incomplete commit at the end of a lane.
    pub(super) has_torn_tail: AtomicBool,
    /// The lanes that are older copies, or whose disk had failed. Known once the node has
    /// registered.
    pub(super) suspect_lanes: OnceLock<Vec<u16>>,
}

/// Files to remove once the cluster has accepted this start. If there are any, the replicas on this
/// node have to catch up before they count.
pub(super) fn marks(directory: &Path) -> Vec<PathBuf> {
    let marks = [REPAIRED, REPAIRED_AT_START, JOINED, REJOIN].map(|name| directory.join(name));
    marks
        .into_iter()
        .filter(|mark| disk::exists(mark))
        .collect()
}

/// A node that is ready to start. Its data directory is locked until this is dropped.
pub struct PreparedNode {
    start: Arc<Start>,
    locks: Vec<DirLock>,
}

impl PreparedNode {
    /// What each core needs to start.
    pub fn start(&self) -> Arc<Start> {
        Arc::clone(&self.start)
    }

    /// Shares the start, and keeps the directories locked until the last thread has ended.
    /// After the cores have stopped, a thread may still wait in a rename or a write.
    pub(super) fn locked_until_exit(self) -> Arc<Start> {
        std::mem::forget(self.locks);
        self.start
    }
}

/// Locks the data directory, and checks that it belongs to this node. Creates it if it does not
/// exist.
///
/// # Errors
/// [`NodeError::Directory`].
pub fn prepare(
    config: Config,
    cores: usize,
    taken: TakenAddresses,
    around: Surroundings,
) -> super::NodeFuture<PreparedNode> {
    Box::pin(lock_and_check(config, cores, taken, around))
}

async fn lock_and_check(
    mut config: Config,
    cores: usize,
    taken: TakenAddresses,
    around: Surroundings,
) -> Result<PreparedNode, NodeError> {
    let directory = PathBuf::from(&config.data.dir);
    let (mut disks, mut locks) = lock_disks(&config)?;
    let TakenAddresses {
        clients: listeners,
        cluster,
    } = taken;
    let failed = |reason: String| NodeError::Directory {
        path: directory.display().to_string(),
        reason,
    };
    let settled = await_late_writes(&disks).await;
    settled.map_err(|late| failed(late.to_string()))?;
    let endpoints = listeners.iter().map(|one| one.endpoint(cluster.as_ref()));
    let endpoints: Vec<Endpoint> = endpoints.collect();
    if let Some(cluster) = &cluster {
        let joined = join(&directory, &config, cluster, &endpoints, &around).await;
        joined.map_err(failed)?;
    }
    let mut opened = identify(&directory, &config).await?;
    let identity = opened.identity.clone();
    admission::apply(&around.guard.security, &opened)?;
    // A migration brings the metadata up to date, which would hide that they are an older copy.
    let last_start = opened.image.registration(identity.node);
    let last_incarnation = last_start.map(|registration| registration.incarnation);
    let is_member = !opened.image.voters().is_empty();
    if let Some(taken) = &cluster
        && is_member
        && opened.image.version() < around.versions.oldest
    {
        let own = own_node(&opened, taken).map_err(failed)?;
        let migrated = Box::pin(migration::migrate(opened, own, taken, &config, &around)).await;
        migrated.map_err(failed)?;
        opened = identify(&directory, &config).await?;
        // The cluster may have a later version by now, with stricter rules.
        admission::apply(&around.guard.security, &opened)?;
    }
    locks.extend(lock_new_disks(&config, &mut disks, &opened)?);
    let registration = registration(
        &opened,
        (&config, &disks),
        cores,
        endpoints,
        around.versions,
    )
    .map_err(failed)?;
    let lanes = registration.lanes;
    disks.claim(&identity, lanes).await.map_err(failed)?;
    let cluster = if let Some(taken) = cluster {
        let begun = begin_cluster(&directory, &mut opened, &taken, around.versions).await;
        begun.map_err(failed)?;
        let mut member = membership(&opened, taken, registration, &around).map_err(failed)?;
        let moved =
            new_address::check(&around.network(&config, 0), &member.own, &opened.image).await;
        moved.map_err(|refusal| failed(refusal.0))?;
        let has = |mark| disk::exists(&directory.join(mark));
        member.last_incarnation = last_incarnation;
        member.is_new = has(JOINED) || has(REJOIN);
        member.may_have_new_lanes = has(JOINED) || has(REPAIRED);
        Some(member)
    } else {
        register(opened, registration).await.map_err(failed)?;
        disks.accept_repair().await.map_err(failed)?;
        None
    };
    let memory = divide_memory(&mut config, &around, cores, lanes);
    let connections = limit_connections(&mut config, &around, (cores, lanes.into()))?;
    let table_files = config.storage.table_files(lanes.into(), probe::open_files);
    config.storage.table_files_max = Some(table_files);
    let start = Start {
        memory,
        cached_writes: CachedWrites::find(&config).map_err(|error| failed(error.to_string()))?,
        connections,
        config: Arc::new(config),
        identity,
        lanes,
        disks,
        listeners,
        cluster,
        cores,
        around,
        lock_identity: locks.first().and_then(DirLock::identity),
    };
    Ok(PreparedNode {
        start: Arc::new(start),
        locks,
    })
}

/// Fits the limits of these cores and lanes into the node's memory.
fn divide_memory(
    config: &mut Config,
    around: &Surroundings,
    cores: usize,
    lanes: u16,
) -> MemoryBudget {
    let memory_bytes = node_memory_bytes(&config.node);
    let before = config.limits.clone();
    let budget = MemoryBudget::divide(config, memory_bytes, cores, lanes);
    let limits = &config.limits;
    if *limits != before {
        around.registry.limit_connections(limits.connections_max);
        tracing::info!(
            memory_bytes,
            connections_max = limits.connections_max,
            request_bytes_max = limits.request_bytes_max,
            request_memory_bytes_max = limits.request_memory_bytes_max,
            decompressed_bytes_max = limits.decompressed_bytes_max,
            in_flight_bytes_per_connection_max = limits.in_flight_bytes_per_connection_max,
            in_flight_bytes_per_core_max = limits.in_flight_bytes_per_core_max,
            fetch_bytes_per_core_max = limits.fetch_bytes_per_core_max,
            "the defaults of [limits] are lowered to fit the memory"
        );
    }
    if (1..budget.total_bytes() as u64).contains(&memory_bytes) {
        tracing::warn!(
            memory_bytes,
            lane_bytes = budget.lane_bytes,
            tier_bytes = budget.tier_bytes,
            client_bytes = budget.client_bytes,
            reserve_bytes = budget.reserve_bytes,
            "the settings allow more than the node's memory, so the kernel may end it under load; lower node.cores or the sizes in [storage], [tiering] and [limits], or add memory"
        );
    }
    budget
}

/// Gives sockets the open files that these cores and lanes leave.
fn limit_connections(
    config: &mut Config,
    around: &Surroundings,
    size: (usize, usize),
) -> Result<Arc<ConnectionLimits>, NodeError> {
    let limits = &config.limits;
    let per_address = u32::try_from(limits.connections_per_ip_max).unwrap_or(u32::MAX);
    let connections = ConnectionLimits::new(limits.connections_max, per_address);
    let Some(open_files) = around.open_files else {
        return Ok(connections);
    };
    let room = super::open_files::divide(config, size, open_files)?;
    around.sockets.limit(room.all - room.reserved);
    connections.limit_sockets(room.clients, room.reserved, &around.sockets);
    if room.all - room.reserved < room.links {
        tracing::warn!(
            open_files,
            links_max = room.links,
            "replication may stall, because the process may not open a socket for each link to the cores of other nodes; raise the limit with `ulimit -n` or LimitNOFILE"
        );
    }
    if room.clients < config.limits.connections_max {
        tracing::warn!(
            open_files,
            connections_max = room.clients,
            wal_files_max = config.storage.wal_files_max,
            "the node accepts fewer connections than limits.connections_max={}, because the process may not open enough files; raise the limit with `ulimit -n` or LimitNOFILE",
            config.limits.connections_max
        );
        config.limits.connections_max = room.clients;
        around.registry.limit_connections(room.clients);
    }
    Ok(connections)
}

/// Opens the metadata before the cores do, and checks that it belongs to this node. Creates the
/// metadata in a new directory.
async fn identify(directory: &Path, config: &Config) -> Result<OpenedLog, NodeError> {
    let failed = |reason: String| NodeError::Directory {
        path: directory.display().to_string(),
        reason,
    };
    let new = Identity {
        cluster_id: cluster_id(config),
        node: node_id(config).unwrap_or(NodeId(0)),
    };
    refuse_lanes_alone(directory).map_err(failed)?;
    let opened = open_metadata(directory, &new, config)
        .await
        .map_err(|error| failed(error.to_string()))?;
    let found = &opened.identity;
    if node_id(config).is_some_and(|node| node != found.node) {
        let found = found.node.0;
        let new = new.node.0;
        return Err(failed(format!(
            "it belongs to node {found}, but this is node {new}; set node.id={found} or choose another directory"
        )));
    }
    if let Some(configured) = config
        .node
        .cluster_id
        .as_ref()
        .filter(|id| **id != found.cluster_id)
    {
        return Err(failed(format!(
            "it belongs to cluster {}, but node.cluster_id is {configured}; choose another directory",
            found.cluster_id
        )));
    }
    if opened.cut_bytes > 0 {
        tracing::info!(
            bytes = opened.cut_bytes,
            "removed an incomplete write from the end of the metadata log; it was never acknowledged"
        );
    }
    Ok(opened)
}

/// Finds or founds the cluster of a node that has no metadata yet.
async fn join(
    directory: &Path,
    config: &Config,
    cluster: &TakenCluster,
    endpoints: &[Endpoint],
    around: &Surroundings,
) -> Result<(), String> {
    let metadata = directory.join(METADATA_DIR);
    let text_of = |error: &dyn std::fmt::Display| error.to_string();
    if MetadataLog::is_in(&metadata).map_err(|error| text_of(&error))? {
        return Ok(());
    }
    let former = former_identity(directory).await?;
    if former.is_none() {
        refuse_lanes_alone(directory)?;
    }
    let node = former.as_ref().map(|own| own.node).or(node_id(config));
    let raft_id = founding::raft_id(&metadata).await;
    let raft_id = raft_id.map_err(|error| text_of(&error))?;
    let listener = cluster.shared.listen().map_err(|error| text_of(&error))?;
    let advertised = endpoints.iter().map(|one| (one.host.clone(), one.port));
    let request = JoinRequest {
        node,
        raft_id,
        address: cluster.address.clone(),
        advertised: advertised.collect(),
    };
    let candidate = Candidate::new(request, around.guard.security.protection());
    let network = around.network(config, 0);
    let patience = Duration::from_millis(config.cluster.seeds_timeout_ms);
    let seeds = &cluster.seeds;
    around.health.set(State::AwaitingSeeds);
    let new_id = || cluster_id(config);
    let known = founding::find(
        &network,
        candidate.clone(),
        seeds,
        patience,
        listener,
        new_id,
    )
    .await?;
    let fits = around.versions.check(known.version);
    fits.map_err(|refusal| refusal.message)?;
    if let Some(wanted) = &config.node.cluster_id
        && *wanted != known.cluster_id
    {
        return Err(format!(
            "cluster.seeds belong to cluster {}, but node.cluster_id is {wanted}; correct one of them",
            known.cluster_id
        ));
    }
    check_cluster(former.as_ref(), &known.cluster_id)?;
    let bytes = config.data.metadata_log_bytes;
    let own = known.voters.iter().find(|voter| voter.raft_id == raft_id);
    let Some(own) = own else {
        let joined = joining::join(&network, &known, &candidate, &config.cluster).await?;
        tracing::info!(
            cluster = known.cluster_id,
            node = joined.node.0,
            "joined a cluster"
        );
        if former.is_none() {
            let mark = disk::replace_file(&directory.join(JOINED), Vec::new()).await;
            mark.map_err(|error| text_of(&error))?;
        }
        let logged = MetadataLog::join(&metadata, known.cluster_id, &joined, bytes).await;
        return logged.map_err(|error| text_of(&error));
    };
    tracing::info!(
        cluster = known.cluster_id,
        nodes = known.voters.len(),
        "a new cluster begins"
    );
    let identity = Identity {
        cluster_id: known.cluster_id.clone(),
        node: own.node,
    };
    let founded =
        MetadataLog::found(&metadata, &identity, known.version, known.voters, bytes).await;
    founded.map_err(|error| text_of(&error))
}

/// Turns a node that was alone until now into the first one of a cluster, which others can join.
async fn begin_cluster(
    directory: &Path,
    opened: &mut OpenedLog,
    taken: &TakenCluster,
    versions: Versions,
) -> Result<(), String> {
    if !opened.image.voters().is_empty() {
        return Ok(());
    }
    if taken.seeds != [taken.address.as_str()] {
        return Err(format!(
            "it belongs to a node that is a cluster of its own; to join the cluster of cluster.seeds, choose an empty directory; to let other nodes join this one, set cluster.seeds={}",
            taken.address
        ));
    }
    let raft_id = founding::raft_id(&directory.join(METADATA_DIR)).await;
    let own = Member {
        raft_id: raft_id.map_err(|error| error.to_string())?,
        node: opened.identity.node,
        address: taken.address.clone(),
    };
    let begun = opened
        .log
        .begin_cluster(&mut opened.image, own, versions.oldest)
        .await;
    begun.map_err(|error| error.to_string())?;
    tracing::info!(
        address = %taken.address,
        "this node is the first of a cluster now; others can join with its address as their seed"
    );
    Ok(())
}

/// Checks that the cluster has this node, and returns its identity there.
fn own_node(opened: &OpenedLog, taken: &TakenCluster) -> Result<OwnNode, String> {
    let node = opened.identity.node;
    let mut members = opened.image.members();
    let Some(own) = members.find(|member| member.node == node) else {
        return Err(format!(
            "node {} was removed from the cluster; to join again, choose an empty directory",
            node.0
        ));
    };
    Ok(OwnNode {
        cluster_id: opened.identity.cluster_id.clone(),
        node,
        raft_id: own.raft_id,
        address: taken.address.clone(),
    })
}

fn membership(
    opened: &OpenedLog,
    taken: TakenCluster,
    mut registration: Registration,
    around: &Surroundings,
) -> Result<Membership, String> {
    registration.listeners.push(taken.endpoint());
    registration.announce(around.guard.security.protection());
    Ok(Membership {
        own: own_node(opened, &taken)?,
        last_incarnation: None,
        taken,
        registration,
        may_have_new_lanes: false,
        is_new: false,
        has_torn_tail: AtomicBool::new(false),
        suspect_lanes: OnceLock::new(),
    })
}

/// The number in the settings.
fn node_id(config: &Config) -> Option<NodeId> {
    let id = config.node.id?;
    Some(NodeId(u16::try_from(id).expect("bounded by the settings")))
}

/// What the node announces at this start.
fn registration(
    opened: &OpenedLog,
    (config, disks): (&Config, &Disks),
    cores: usize,
    listeners: Vec<Endpoint>,
    versions: Versions,
) -> Result<Registration, String> {
    // A member has migrated by now. A node that is alone raises its version later in this start.
    let fits = versions.check(opened.image.version().max(versions.oldest));
    fits.map_err(|refusal| refusal.message)?;
    let registered = opened.image.registration(opened.identity.node);
    let before = registered.map_or(0, |registered| registered.lanes);
    let cores = u16::try_from(cores).expect("bounded by the settings");
    let lanes = lane_count::decide(config, disks, (cores, before))?;
    Ok(Registration {
        cores,
        lanes,
        listeners,
        rack: config.node.rack.clone(),
        broker_epoch: 0,
        incarnation: rng_u64(),
        versions,
    })
}

/// Registers a node that is alone in its own metadata.
async fn register(mut opened: OpenedLog, registration: Registration) -> Result<(), String> {
    let node = opened.identity.node;
    if !opened.image.voters().is_empty() {
        return Err("it belongs to a node of a cluster; set cluster.address as it was".to_owned());
    }
    let lanes = opened.image.lane_partitions(node).len();
    let has_new_lanes = usize::from(registration.lanes) > lanes;
    let is_too_old = opened.image.version() < registration.versions.oldest;
    let registered = opened.log.register(&mut opened.image, node, registration);
    match registered.await {
        Err(LogError::Journal(full)) if is_too_old && full.is_no_space() => Err(format!(
            "{full}; the data of an earlier release must be migrated first: free some space, or start that release and delete a topic"
        )),
        // The node must start on a full disk, so that topics can be deleted.
        Err(LogError::Journal(full)) if !has_new_lanes && full.is_no_space() => {
            tracing::warn!(%full, "no space to register; the node keeps the registration of its last start");
            Ok(())
        }
        done => done.map_err(|error| error.to_string()),
    }
}

/// Refuses a directory that has lanes but no metadata. New metadata would not know the topics in
/// the lanes.
fn refuse_lanes_alone(directory: &Path) -> Result<(), String> {
    let metadata = directory.join(METADATA_DIR);
    if MetadataLog::is_in(&metadata).map_err(|error| error.to_string())? {
        return Ok(());
    }
    let names = disk::list(directory).map_err(|error| error.to_string())?;
    let is_lane =
        |name: &&String| name.starts_with(LANE_PREFIX) && Lane::is_in(&directory.join(name));
    match names.iter().find(is_lane) {
        Some(lane) => Err(format!(
            "it has {lane}, but no metadata in {}, which names the partitions of the lanes: mount or restore it, or choose another directory",
            metadata.display()
        )),
        None => Ok(()),
    }
}

/// The id for a new cluster.
fn cluster_id(config: &Config) -> String {
    if let Some(id) = &config.node.cluster_id {
        return id.clone();
    }
    let bits = u128::from(rng_u64()) << 64 | u128::from(rng_u64());
    streambus_proto::ids::TopicId(bits.to_be_bytes()).to_string()
}

/// Opens the metadata. This writes, so only one core may do it.
pub(super) async fn open_metadata(
    directory: &Path,
    identity: &Identity,
    config: &Config,
) -> Result<OpenedLog, LogError> {
    let directory = directory.join(METADATA_DIR);
    MetadataLog::open(&directory, identity, config.data.metadata_log_bytes).await
}

impl Start {
    /// The description of the node that is reported when it serves.
    pub(super) fn ready(&self) -> Ready {
        let lanes = usize::from(self.lanes);
        let storage = &self.config.storage;
        let kept = storage.memtables_kept_bytes.unwrap_or(0);
        Ready {
            memory: self.memory,
            memtables_kept_bytes: kept.saturating_mul(lanes),
            cluster_id: self.identity.cluster_id.clone(),
            cores: self.cores,
            lanes: self.lanes,
            data_dirs: self.disks.directories().map(PathBuf::from).collect(),
            new_dirs: self.disks.new_directories().map(PathBuf::from).collect(),
            failed_dirs: self.disks.failed_directories().map(PathBuf::from).collect(),
            listeners: self
                .listeners
                .iter()
                .map(|taken| ReadyListener {
                    name: taken.name.clone(),
                    address: taken.address,
                    protocol: taken.config.protocol(),
                    tenant: taken.config.tenant.clone(),
                    advertise: taken.config.advertise,
                    core_ports: taken.core_ports.clone(),
                })
                .collect(),
            admin: self.around.admin,
            admin_has_tls: self.around.guard.security.http.is_some(),
            started_in: self.around.began.elapsed(),
        }
    }
}
