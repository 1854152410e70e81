//! Starts and stops a node.
//!
//! The order matters. First come the checks that write nothing: the machine, the data directory and
//! the ports. Then each core reads the metadata, opens its lanes and accepts connections.

use std::any::Any;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use streambus_proto::client_metrics::ClientMetricsSink;
use streambus_proto::in_process::Entry;
use streambus_proto::in_process::Reporter;
use streambus_proto::queries::QueryService;
use streambus_proto::validation::Validators;
use streambus_security::{NodeSecurity, ServerTls};
use streambus_settings::security::{AuditOutput, WhenFull};
use streambus_shards::{
    NodePlan, abort_on_panic, assign_cpus, catch_stop_signals, disk, keep_large_allocations, now,
    on_hangup, probe, run_alone, run_node, watch_stop,
};
use streambus_telemetry::audit::{AuditLines, audit_queue};
use streambus_telemetry::{Doorbell, Health, Registry};
use streambus_tiers::ObjectStore;

mod admission;
mod cached_writes;
mod control_link;
mod control_thread;
mod core;
mod disk_watch;
mod disks;
mod lane_count;
mod late_writes;
mod listeners;
mod locks;
mod metrics;
mod migration;
mod open_files;
mod open_lanes;
mod prepare;
mod rejoin;
mod repair;
mod starts;
mod task_dumps;

pub use self::core::run_core;
pub use self::disks::{Disks, DisksError};
pub use self::late_writes::{LateWrite, await_late_writes};
pub use self::listeners::{TakenAddresses, take_listeners};
pub(crate) use self::locks::{refuse_absent, refuse_in_use};
pub(crate) use self::open_files::{check as check_open_files, new_lanes};
pub use self::prepare::{LANE_PREFIX, METADATA_DIR, PreparedNode, Start, Surroundings, prepare};
pub use self::rejoin::{prepare_rejoin, undo_rejoin};
pub use self::repair::{RepairError, examine_lane, mark_repaired, repair_lane};
use streambus_broker_config::{CONTROL_CPU_FILE, CorePlan, Topology, choose_io, executor_count};
use streambus_broker_control::log::MetadataLog;
use streambus_broker_kafka::Guard;
use streambus_metadata::{Image, Versions};
use streambus_settings::Config;
use streambus_settings::memory::MemoryBudget;
use streambus_settings::node::Advertise;

/// The future of a function that other crates call. The crate that polls an `async fn` compiles
/// its body and all that it awaits. Behind a pointer, that happens once, in this crate.
pub type NodeFuture<T> = Pin<Box<dyn Future<Output = Result<T, NodeError>>>>;

/// Why the node did not start, or why it stopped without a request to stop. The text is one line
/// that also says what to do.
#[derive(Debug, thiserror::Error)]
pub enum NodeError {
    /// The machine or its settings do not allow a node.
    #[error("{0}")]
    Machine(String),
    /// An address can't be listened on.
    #[error("listener {listener} can't listen on {address}: {reason}")]
    Address {
        /// The listener's name.
        listener: String,
        /// The address.
        address: String,
        /// Why, and what to do.
        reason: String,
    },
    /// The data directory can't be used.
    #[error("data directory {path}: {reason}")]
    Directory {
        /// The directory.
        path: String,
        /// Why, and what to do.
        reason: String,
    },
    /// The node ran and had to stop.
    #[error("the node stopped: {0}")]
    Stopped(String),
}

/// The description of a node that has started to serve.
#[derive(Debug, Clone)]
pub struct Ready {
    /// The cluster's name.
    pub cluster_id: String,
    /// The number of cores.
    pub cores: usize,
    /// The number of lanes in the data directory.
    pub lanes: u16,
    /// How the node has divided its memory.
    pub memory: MemoryBudget,
    /// The part of the lanes that keeps recent records for consumers after they are in tables:
    /// `storage.memtables_kept_bytes` for each lane.
    pub memtables_kept_bytes: usize,
    /// The data directories.
    pub data_dirs: Vec<PathBuf>,
    /// The directories that had no data of this node before this start.
    pub new_dirs: Vec<PathBuf>,
    /// The directories whose disks have failed, or are not mounted.
    pub failed_dirs: Vec<PathBuf>,
    /// The listeners that accept connections.
    pub listeners: Vec<ReadyListener>,
    /// The admin HTTP address, if it is on.
    pub admin: Option<SocketAddr>,
    /// Whether it speaks HTTPS.
    pub admin_has_tls: bool,
    /// How long the start took.
    pub started_in: Duration,
}

/// A listener that accepts connections.
#[derive(Debug, Clone)]
pub struct ReadyListener {
    /// Its name.
    pub name: String,
    /// The address that it listens on.
    pub address: SocketAddr,
    /// What clients need, such as `SASL_SSL`.
    pub protocol: &'static str,
    /// The tenant that it is bound to.
    pub tenant: Option<String>,
    /// Whether it shows the node or each core as a broker.
    pub advertise: Advertise,
    /// The ports of the cores, if it shows each core as a broker.
    pub core_ports: Vec<u16>,
}

/// What a node gives to the services beside its cores, such as the admin HTTP server.
pub struct NodeHandles {
    /// Where the admin HTTP server should listen, if it is on.
    pub admin_address: Option<SocketAddr>,
    /// The node's metrics.
    pub registry: Registry,
    /// The node's health.
    pub health: Arc<Health>,
    /// How a service sends Kafka requests to this node: through the client's in-process transport.
    /// It refuses connections until the node serves.
    pub in_process: Arc<dyn Entry>,
    /// Rings when [`Entry::has_mirror_links`] changes.
    pub mirror_links_changed: Arc<Doorbell>,
    /// The TLS of the admin HTTP server, if it has any.
    pub admin_tls: Option<Arc<ServerTls>>,
    /// The lines of the audit log, if it is on. A service must write them.
    pub audit: Option<AuditLines>,
}

/// The services that run beside the cores.
pub struct Services {
    /// Where the admin HTTP server listens, if it is on.
    pub admin_address: Option<SocketAddr>,
    /// What checks records against their schemas. Without it, topics that ask for that take none.
    pub validators: Option<Arc<dyn Validators>>,
    /// What answers the services of other nodes.
    pub reporter: Option<Arc<dyn Reporter>>,
    /// What keeps the metrics of clients.
    pub client_metrics: Option<Arc<dyn ClientMetricsSink>>,
    /// What keeps and runs SQL queries.
    pub queries: Option<Arc<dyn QueryService>>,
    /// The store of tiered topics.
    pub store: Option<Arc<dyn ObjectStore>>,
    /// The node drops this after its cores have ended. That must stop the services.
    pub running: Box<dyn Any>,
}

/// Runs a node until it is asked to stop. `start_services` is called before the node reads its
/// disk, so that health reports the progress of the start. `ready` is called once, on core 0, when
/// the node serves.
///
/// Nothing here is generic, so that callers do not compile the broker again.
///
/// # Errors
/// [`NodeError`]. If the machine or an address is the reason, nothing was written.
pub fn run(
    config: Config,
    start_services: &dyn Fn(NodeHandles) -> Result<Services, String>,
    ready: Box<dyn Fn(Ready) + Send + Sync>,
) -> Result<(), NodeError> {
    let began = now();
    abort_on_panic();
    keep_large_allocations();
    let files = probe::raise_open_files();
    catch_stop_signals().map_err(|failed| NodeError::Machine(failed.to_string()))?;
    let CorePlan {
        cores, pin, roles, ..
    } = take_cpus(&config)?;
    check_open_files(&config, cores, files)?;
    choose_io(&config, executor_count(&config))
        .map_err(|refused| NodeError::Machine(refused.to_string()))?;
    // If the same broker is started twice, its ports are in use too. The error should name the
    // directory, so check it first.
    refuse_in_use(&PathBuf::from(&config.data.dir))?;
    // Services and notes would create it.
    refuse_absent(&config.data, Path::new(&config.data.dir))?;
    // The first use seeds the generator. That takes up to 100 ms, too long for a data core.
    streambus_auth::random_bytes::<1>();
    let health = Arc::new(Health::new(cores));
    let drain_timeout = Duration::from_millis(config.shutdown.drain_timeout_ms);
    end_without_cores(Arc::clone(&health), drain_timeout)?;
    let registry = metrics::registry(&config);
    let (guard, audit) = secure(&config, &registry)?;
    let security = Arc::clone(&guard.security);
    let counts = registry.clone();
    on_hangup(move || counts.count_reload_failures(security.reload()));
    let mut listeners = take_listeners(&config, cores)?;
    let in_process = listeners.open_in_process(&config, cores);
    let services = start_services(NodeHandles {
        admin_address: admin_address(&config)?,
        registry: registry.clone(),
        health: Arc::clone(&health),
        mirror_links_changed: Arc::clone(&in_process.mirror_links_changed),
        in_process,
        admin_tls: guard.security.http.clone(),
        audit,
    });
    let services = services.map_err(NodeError::Machine)?;
    let around = Surroundings {
        registry,
        health,
        admin: services.admin_address,
        began,
        ready,
        versions: Versions::OWN,
        guard,
        open_files: Some(files),
        sockets: Arc::default(),
        validators: services.validators.clone(),
        reporter: services.reporter.clone(),
        client_metrics: services.client_metrics.clone(),
        queries: services.queries.clone(),
        store: services.store.clone(),
        metadata: Box::new(|_: &Image| {}),
        lanes: None,
    };
    let plan = NodePlan {
        cores,
        pin,
        spin: if config.node.poll {
            streambus_shards::POLL
        } else {
            Duration::from_micros(config.node.spin_us)
        },
    };
    let preparing = async {
        if roles.control != config.node.control_cpu {
            note_reserved_cpu(Path::new(&config.data.dir)).await?;
        }
        prepare(config, cores, listeners, around).await
    };
    let prepared =
        run_alone(preparing).map_err(|failed| NodeError::Machine(failed.to_string()))??;
    let start = prepared.locked_until_exit();
    let ended = run_node(&plan, move |context| run_core(Arc::clone(&start), context));
    let ended = ended.map_err(|failed| NodeError::Machine(failed.to_string()))?;
    drop(services);
    ended.into_iter().collect()
}

/// Decides which threads run where. Call this before any service starts.
fn take_cpus(config: &Config) -> Result<CorePlan, NodeError> {
    let plan = CorePlan::here(config);
    plan.check(Topology::here())
        .map_err(|refusal| NodeError::Machine(refusal.0))?;
    if plan.has_lost_pinning(&config.node) && !config.node.poll {
        tracing::warn!(
            cores = plan.cores,
            cpus = plan.cpus,
            "with this node.cores, the cores are not pinned and do not spin, which costs latency; name their CPUs in node.cpus, or set node.pin=false to accept that"
        );
    }
    if plan.pin || plan.roles.control.is_some() {
        assign_cpus(plan.roles.clone());
    }
    Ok(plan)
}

/// Lets later starts reserve a CPU too. This comes before the metadata exist.
async fn note_reserved_cpu(directory: &Path) -> Result<(), NodeError> {
    // The lock of the directory says why it can't be created.
    if disk::exists(&directory.join(CONTROL_CPU_FILE)) || disk::create_dir_all(directory).is_err() {
        return Ok(());
    }
    let marked = repair::mark(directory, CONTROL_CPU_FILE).await;
    marked.map_err(|reason| NodeError::Directory {
        path: directory.display().to_string(),
        reason,
    })
}

/// Loads certificates and passwords, and makes the queue of the audit log.
fn secure(config: &Config, registry: &Registry) -> Result<(Guard, Option<AuditLines>), NodeError> {
    let security = NodeSecurity::start(config, registry)
        .map_err(|error| NodeError::Machine(error.to_string()))?;
    let metadata = Path::new(&config.data.dir).join(METADATA_DIR);
    // A member's settings are checked once its metadata are open, which also reports their damage.
    if config.cluster.address.is_none() || matches!(MetadataLog::is_in(&metadata), Ok(false)) {
        admission::check_settings(&security, None)?;
    }
    for risk in security.risks() {
        tracing::warn!("{}; {}", risk.found, risk.remedy);
    }
    let refuses = config.audit.when_full == WhenFull::Refuse;
    let queue = audit_queue(registry, config.audit.queue_bytes_max, refuses);
    let (queue, lines) = (config.audit.output != AuditOutput::Off)
        .then_some(queue)
        .unzip();
    let audit = queue.map(Arc::new);
    Ok((Guard { security, audit }, lines))
}

/// How many checks in a row, half a second apart, must find a stuck core before the process ends.
/// One check is not enough: after a suspended process continues, all its cores seem to be stuck.
const STUCK_LOOKS: u32 = 5;

/// Ends a process that was asked to stop, if its cores can't do that.
///
/// A start may wait minutes for a name, for seeds, for other nodes or for its disk. Each of its
/// steps survives a crash and no request is open, so the process just ends. Later, it ends if the
/// drain timeout is over and a core is stuck: the other cores would wait for that one forever.
fn end_without_cores(health: Arc<Health>, drain_timeout: Duration) -> Result<(), NodeError> {
    let mut looks = 0;
    let look = move |since: Duration| {
        if health.state().is_opening() {
            return Some(("stopped during the start".to_owned(), 0));
        }
        let stuck = health.stalled();
        looks = if stuck.is_empty() { 0 } else { looks + 1 };
        (since >= drain_timeout && looks >= STUCK_LOOKS).then(|| {
            let reason = format!(
                "cores {stuck:?} are stuck and the timeout shutdown.drain_timeout_ms={} is over, so the process ends without them; all synced records are on disk and are verified at the next start",
                drain_timeout.as_millis()
            );
            (reason, 1)
        })
    };
    watch_stop(look).map_err(|failed| NodeError::Machine(failed.to_string()))
}

/// The address of the admin HTTP server, if it is on.
fn admin_address(config: &Config) -> Result<Option<SocketAddr>, NodeError> {
    let address = config.admin.address.parse();
    let address = address.map_err(|_| NodeError::Address {
        listener: "admin".to_owned(),
        address: config.admin.address.clone(),
        reason: "it is not ADDRESS:PORT; set admin.address to one such as 127.0.0.1:9644"
            .to_owned(),
    })?;
    Ok(config.admin.enabled.then_some(address))
}
