//! One core of a node, from its start to its end.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_broker_control::log::{MetadataLog, OpenedLog};
use streambus_broker_control::quorum::Rebalancer;
use streambus_broker_control::{Controller, MetadataScrub, Submit, node_file};
use streambus_broker_handlers::APIS;
use streambus_broker_kafka::Broker;
use streambus_broker_replication as replication;
use streambus_broker_shard::asks::{AnyAnswer, AnyAsk};
use streambus_broker_shard::remote::OtherNodes;
use streambus_broker_shard::remote_asks::cluster_usage;
use streambus_broker_shard::replicas::Holes;
use streambus_broker_shard::{
    Shard, Space, core_moves, gauge, keep_former_replicas, quotas, replicas, upkeep,
};
use streambus_metadata::{Image, NodeView};
use streambus_proto::queries::CATALOGUE_TOPIC;
use streambus_shards::sync::either;
use streambus_shards::{
    CoreContext, Queue, Task, halt, now, spawn, spawn_in, stop_requested, timeout, upkeep_pause,
};
use streambus_telemetry::{CoreMetrics, State, core_stats};

use super::NodeError;
use super::control_link::{ControlAsk, ControlLink, STOP_WITHIN};
use super::listeners::listen;
use super::metrics::{metadata_metrics, report_metadata};
use super::open_lanes::{disks_of, lanes_of, open_lanes};
use super::prepare::{METADATA_DIR, Start, open_metadata};
use super::{control_thread, disk_watch};

/// Opens the lanes of a core, serves until the node stops, and then completes open requests.
///
/// # Errors
/// Never: a core that fails ends the process instead.
pub fn run_core(
    start: Arc<Start>,
    context: CoreContext<AnyAsk, AnyAnswer>,
) -> super::NodeFuture<()> {
    Box::pin(open_and_serve(start, context))
}

async fn open_and_serve(
    start: Arc<Start>,
    context: CoreContext<AnyAsk, AnyAnswer>,
) -> Result<(), NodeError> {
    let core = usize::from(context.core.0);
    let directory = PathBuf::from(&start.config.data.dir);
    super::task_dumps::offer();
    start.around.health.set(State::Recovering);
    let is_first_core = core == 0;
    let writes = is_first_core && start.cluster.is_none();
    let (image, log) = or_halt(metadata(&start, &directory, writes).await).await;
    let topics_max = start.config.metrics.topics_max;
    let metrics = Rc::new(CoreMetrics::new(&start.around.registry, core, topics_max));
    let lanes = or_halt(open_lanes(&start, core, &image, &metrics.wal).await).await;
    let controller = is_first_core.then(Rc::<Controller>::default);
    let log = log.map(|log| (image.clone(), log));
    let file = node_file(start.identity.node, &start.config);
    let space = Space::of_disks(context.core, disks_of(&start, &lanes));
    let shard = Shard::new(
        context.mesh,
        NodeView::new(image, start.identity.clone(), file),
        lanes,
        controller.clone(),
        metrics,
        space,
    );
    shard.watch_lanes(start.around.lanes.clone());
    let decompressed_bytes_max = start.config.limits.decompressed_bytes_max;
    shard.writers.limit_decompression(decompressed_bytes_max);
    if let Some(validators) = &start.around.validators {
        shard.writers.validation.validate_with(&**validators);
    }
    start_upkeep(&start, &shard);
    let mut control = None;
    if let Some(controller) = controller {
        // The other cores also read the files of the metadata, so nothing may be written there
        // until they have started.
        shard.all_started().await;
        control = Some(or_halt(begin_control(&start, &shard, controller, log)).await);
        if start.cluster.is_some() {
            start.around.health.set(State::AwaitingController);
        }
    }
    if start.cluster.is_none() {
        begin_caching_alone(&start, &shard).await;
    }
    let broker = Broker::new(
        Rc::clone(&shard),
        Arc::clone(&start.config),
        Arc::clone(&start.connections),
        start.around.guard.clone(),
        &APIS,
    );
    offer_services(&start, &broker);
    start_counting(&start, &shard, &broker);
    if is_first_core {
        let link = control.as_ref().and_then(Control::link);
        spawn(stop_when_asked(Rc::clone(&shard), link)).detach();
        let shortfalls =
            upkeep::keep_logging_shortfalls(Rc::clone(&shard.image), Rc::clone(&shard.lifecycle));
        spawn_in(Queue::Background, shortfalls).detach();
    }
    let other_nodes = meet_other_nodes(&start, &shard, &broker).await;
    shard.tiers.begin().await;
    spawn(core_moves::keep_moving(Rc::clone(&shard))).detach();
    spawn(keep_former_replicas(Rc::clone(&shard))).detach();
    serve_until_stop(&start, &shard, &broker).await;
    start.around.health.set(State::Draining);
    drain(&start, &shard, &broker).await;
    shard.close().await;
    drop(other_nodes);
    if let Some(control) = control {
        control.close().await;
    }
    start.around.health.end(core);
    Ok(())
}

/// Holds back the core of a standalone node until the partitions that may have lost cached records
/// have new leader epochs. In a cluster, the control thread does that before the node is unfenced.
async fn begin_caching_alone(start: &Start, shard: &Shard) {
    if shard.core().0 == 0 {
        let submit = async |command| match shard.messenger.submit(command).await {
            Ok(_) => Ok(()),
            Err(refusal) => Err(format!(
                "topics with write.caching may have lost records, and their new leader epochs can't be stored: {refusal}"
            )),
        };
        or_halt(
            start
                .cached_writes
                .settle(start.identity.node, submit)
                .await,
        )
        .await;
    }
    start.cached_writes.settled().await;
    replicas::begin_caching(&shard.replicas, &shard.messenger, &start.config);
}

/// What writes the metadata log.
enum Control {
    /// The controller of a node that is alone, and its task.
    Standalone(Rc<Controller>, Task<()>),
    /// The control thread of a node in a cluster.
    Cluster(ControlLink),
}

impl Control {
    fn link(&self) -> Option<ControlLink> {
        match self {
            Control::Standalone(..) => None,
            Control::Cluster(link) => Some(link.clone()),
        }
    }

    /// Closes the metadata log. A disk that hangs must not keep the node running.
    async fn close(self) {
        match self {
            Control::Standalone(controller, task) => {
                controller.close();
                if timeout(STOP_WITHIN, task).await.is_err() {
                    tracing::warn!("the metadata log does not close; stopping without it");
                }
            }
            Control::Cluster(link) => link.ask_to_stop(ControlAsk::End).await,
        }
    }
}

/// Lets the handlers of this core reach the services that have APIs of their own.
fn offer_services(start: &Start, broker: &Broker) {
    let around = &start.around;
    broker
        .health
        .get_or_init(|| (Arc::clone(&around.health), around.registry.clone()));
    if let Some(sink) = &start.around.client_metrics {
        broker.client_metrics.get_or_init(|| Arc::clone(sink));
    }
    if let Some(reporter) = &start.around.reporter {
        broker.reporter.get_or_init(|| Arc::clone(reporter));
    }
    if let Some(queries) = &start.around.queries {
        broker.queries.get_or_init(|| Arc::clone(queries));
    }
}

/// Starts the tasks that a core runs before it has clients.
fn start_upkeep(start: &Arc<Start>, shard: &Rc<Shard>) {
    shard.space.measure(shard.metrics());
    shard.tiers.configure(
        &start.config,
        start.around.store.as_ref(),
        start.lock_identity,
    );
    spawn(Rc::clone(shard).serve_mesh()).detach();
    let ages_every = Duration::from_millis(start.config.topics.retention_check_interval_ms);
    let retention = Rc::clone(&shard.upkeep.retention).run(ages_every);
    spawn_in(Queue::Background, retention).detach();
    let tombstones = Rc::clone(&shard.upkeep.tombstones).run(shard.messenger.clone(), ages_every);
    spawn_in(Queue::Background, tombstones).detach();
    spawn(stop_on_failure(Rc::clone(shard))).detach();
    spawn(report(Rc::clone(shard), Arc::clone(start))).detach();
}

/// Starts the tasks that measure the core, the lag of groups and the use of quotas.
fn start_counting(start: &Start, shard: &Rc<Shard>, broker: &Rc<Broker>) {
    if core_stats::is_enabled() {
        spawn(Rc::clone(broker).keep_publishing_stats()).detach();
    }
    let is_shown = start.config.admin.enabled || start.around.reporter.is_some();
    let lag = Rc::clone(&broker.groups).keep_lag(start.config.metrics.groups_max, is_shown);
    spawn_in(Queue::Background, lag).detach();
    let census = Rc::clone(&broker.groups).keep_census(start.config.metrics.tenants_max);
    spawn_in(Queue::Background, census).detach();
    spawn(quotas::keep_exchanging(Rc::clone(shard))).detach();
}

/// Accepts clients until the node stops. A node that stops during its start never becomes ready.
async fn serve_until_stop(start: &Start, shard: &Shard, broker: &Rc<Broker>) {
    if shard.lifecycle.is_stopping() {
        return;
    }
    let core = usize::from(shard.core().0);
    let _accepting = or_halt(listen(start, core, broker)).await;
    if core == 0 {
        start.around.health.set(State::Ready);
        (start.around.ready)(start.ready());
    }
    shard.lifecycle.stop_began().await;
}

/// Begins to decide changes of the metadata, alone or together with other nodes. A node that is
/// alone brings its metadata log.
fn begin_control(
    start: &Arc<Start>,
    shard: &Rc<Shard>,
    controller: Rc<Controller>,
    log: Option<(Image, MetadataLog)>,
) -> Result<Control, String> {
    if start.disks.is_several() {
        spawn(disk_watch::keep_watching(
            Arc::clone(start),
            Rc::clone(shard),
        ))
        .detach();
    }
    let Some((image, log)) = log else {
        return control_thread::begin(start, &shard.messenger, controller).map(Control::Cluster);
    };
    spawn_in(
        Queue::Background,
        upkeep::keep_forgetting(shard.messenger.clone()),
    )
    .detach();
    spawn_in(Queue::Background, keep_rebalancing(Rc::clone(shard))).detach();
    let publisher = shard.messenger.clone();
    let scrub = MetadataScrub::of(&start.config);
    let health = Arc::clone(&start.around.health);
    let running = Rc::clone(&controller);
    let task = spawn(async move {
        if let Err(failed) = running.run(image, log, scrub, &health, &publisher).await {
            halt::<()>(&failed.to_string()).await;
        }
    });
    Ok(Control::Standalone(controller, task))
}

fn is_rebalancing(image: &NodeView) -> bool {
    let state = image.auto_rebalance();
    state.is_some_and(|state| state.is_due || !state.moving.is_empty())
        || image.settings().cluster.rebalance_interval_ms > 0
}

/// Runs the rebalancer of a node that is alone, whenever it may have work.
async fn keep_rebalancing(shard: Rc<Shard>) {
    let mut rebalancer = Rebalancer::default();
    while !shard.lifecycle.is_stopping() {
        let has_work = || shard.image(is_rebalancing).then_some(());
        shard.lifecycle.watch_cluster(has_work).await;
        if rebalancer.wants_usage {
            rebalancer.usage = Some(cluster_usage(&shard.messenger).await);
        }
        for command in
            shard.image(|image| rebalancer.next(image, image.file(), now().since_start()))
        {
            if shard.messenger.submit(command).await.is_err() {
                // The next plan has what is dropped here.
                break;
            }
        }
        upkeep_pause(REPORT_EVERY).await;
    }
}

/// Waits until the cluster has accepted the node, and begins to copy partitions.
async fn meet_other_nodes(
    start: &Arc<Start>,
    shard: &Rc<Shard>,
    broker: &Broker,
) -> Option<Rc<dyn OtherNodes>> {
    let member = start.cluster.as_ref()?;
    let core = usize::from(shard.core().0);
    shard
        .upkeep
        .checkpoints
        .begin(Path::new(&start.config.data.dir))
        .await;
    let read_holes = async || {
        let mut holes = Vec::new();
        for lane in lanes_of(start, core) {
            holes.push(or_halt(Holes::of(&start.disks.notes_of(lane)).await).await);
        }
        holes
    };
    let mut holes = read_holes().await;
    let accepted = shard.in_service(member.registration.incarnation);
    either(accepted, shard.lifecycle.stop_began()).await;
    if shard.lifecycle.is_stopping() {
        return None;
    }
    let suspect_lanes = member.suspect_lanes.get().cloned().unwrap_or_default();
    if !suspect_lanes.is_empty() {
        // The control thread has added some.
        holes = read_holes().await;
    }
    for of_lane in holes {
        replicas::recopy_holes(shard, of_lane);
    }
    shard.replicas.checks.begin(
        shard.messenger.clone(),
        suspect_lanes,
        Duration::from_millis(start.config.cluster.restart_wait_ms),
    );
    replicas::begin_caching(&shard.replicas, &shard.messenger, &start.config);
    let network = start.around.network(&start.config, core);
    broker.reach_nodes_by(Rc::clone(&network));
    let session = Duration::from_millis(start.config.cluster.session_timeout_ms);
    Some(replication::start(shard, network, session))
}

/// Answers the open requests, and closes the connections.
async fn drain(start: &Start, shard: &Rc<Shard>, broker: &Broker) {
    broker.drain();
    let limit = Duration::from_millis(start.config.shutdown.drain_timeout_ms);
    let drained = async {
        broker.all_closed().await;
        // Connections of other cores may still need this core.
        shard.all_closed().await;
    };
    if timeout(limit, drained).await.is_err() {
        tracing::warn!(
            core = shard.core().0,
            open = broker.open_connections(),
            "closed connections with open requests, because shutdown.drain_timeout_ms is over"
        );
    }
}

/// Returns the value, or ends the process: a node must not serve if a part of it did not start.
async fn or_halt<T>(result: Result<T, impl Into<String>>) -> T {
    match result {
        Ok(value) => value,
        Err(reason) => halt(&reason.into()).await,
    }
}

/// How often a core reports that it runs, updates its metrics, and checks the free disk space.
const REPORT_EVERY: Duration = Duration::from_millis(500);

/// Reports regularly that this core runs, and updates its metrics.
async fn report(shard: Rc<Shard>, start: Arc<Start>) {
    let core = usize::from(shard.core().0);
    let health = &start.around.health;
    let of_node = (core == 0).then(|| metadata_metrics(&start));
    let mut last_write = (None, now());
    loop {
        health.beat(core);
        if let Some(metrics) = &of_node {
            health.set_cut_off(shard.lease.is_cut_off());
            shard.image(|image| report_metadata(image, metrics));
            if let Some(queries) = &start.around.queries
                && shard.image(|image| image.topic(CATALOGUE_TOPIC).is_some())
            {
                queries.wake();
            }
        }
        shard.space.measure(shard.metrics());
        upkeep::update_lane_conditions(&shard);
        upkeep::sample_metrics(&shard);
        shard.image(|image| (start.around.metadata)(image));
        let mut troubles = shard.troubles();
        if let Some(metrics) = &of_node {
            let write = health.metadata_write();
            if write.is_none() || write != last_write.0 {
                last_write = (write, now());
            }
            let hangs = last_write.1.elapsed() > upkeep::HANGS_AFTER;
            let directory = hangs.then(|| start.config.data.dir.clone());
            troubles.hung_disks.extend(directory);
            let failed = start.disks.failed_directories();
            troubles.failed_disks = failed.map(|it| it.display().to_string()).collect();
            metrics
                .disks_failed
                .set(gauge(troubles.failed_disks.len() as u64));
            let broken = shard.image(|image| image.cut_off_from(image.node()).count());
            metrics.broken_links.set(gauge(broken as u64));
        }
        health.set_troubles(core, troubles);
        upkeep_pause(REPORT_EVERY).await;
    }
}

async fn stop_on_failure(shard: Rc<Shard>) {
    let reason = shard.lifecycle.failure().await;
    halt::<()>(&format!(
        "storage failed, so no more records are acknowledged: {reason}; all synced records are on disk and are verified at the next start"
    ))
    .await;
}

async fn stop_when_asked(shard: Rc<Shard>, control: Option<ControlLink>) {
    stop_requested().await;
    tracing::info!("stopping: answering open requests");
    // All cores serve until then, so that they can name the new leaders to their clients.
    if let Some(control) = control {
        control.ask_to_stop(ControlAsk::HandOver).await;
    }
    shard.stop_all();
}

/// Reads the metadata. On the core that `writes` it, also opens its log.
async fn metadata(
    start: &Start,
    directory: &Path,
    writes: bool,
) -> Result<(Image, Option<MetadataLog>), String> {
    if writes {
        let opened = open_metadata(directory, &start.identity, &start.config).await;
        let OpenedLog { image, log, .. } = opened.map_err(|error| error.to_string())?;
        return Ok((image, Some(log)));
    }
    // Only one core may open the log: opening creates and removes files.
    let read = MetadataLog::verify(directory.join(METADATA_DIR)).await;
    let (_, image) = read.map_err(|error| error.to_string())?.ok_or_else(|| {
        let path = directory.display();
        format!("the metadata in {path} was removed during the start; restore it from a copy")
    })?;
    Ok((image, None))
}
