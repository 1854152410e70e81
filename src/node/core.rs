//! One core of a node, from its start to its end.

use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_ops::{CoreMetrics, State, WalMetrics};
use streambus_rules::lease::Lease;
use streambus_shards::sync::either;
use streambus_shards::{
    CoreContext, Queue, disk, halt, now, sleep, spawn, spawn_in, stop_requested, timeout,
};
use streambus_storage::{Lane, RecoveredPartition, Recovery};

use super::NodeError;
use super::listeners::listen;
use super::prepare::{LANE_PREFIX, METADATA_DIR, Membership, Start, open_metadata};
use crate::config::lane_config;
use crate::control::log::{MetadataLog, Opened};
use crate::control::quorum::{ClusterRules, Office, Quorum};
use crate::control::{Controller, Leaseholder, Submit, limits};
use crate::kafka::Broker;
use crate::peers::accept;
use crate::replication;
use crate::shard::asks::{AnyAnswer, AnyAsk};
use crate::shard::elsewhere::OtherNodes;
use crate::shard::{OpenedLane, Shard, Space, gauge, saved_producers};
use streambus_metadata::{Command, DataDirectory, Image, NodeFile, NodeId, NodeView};

/// Opens the lanes of a core, serves until the node stops, and then completes open requests.
///
/// # Errors
/// Never: a core that fails ends the process instead.
pub async fn run_core(
    start: Arc<Start>,
    context: CoreContext<AnyAsk, AnyAnswer>,
) -> Result<(), NodeError> {
    let core = usize::from(context.core.0);
    let directory = PathBuf::from(&start.config.data.dir);
    start.around.health.set(State::Recovering);
    let leads = core == 0;
    let (image, log) = or_halt(metadata(&start, &directory, leads).await).await;
    let topics_max = start.config.metrics.topics_max;
    let metrics = Rc::new(CoreMetrics::new(&start.around.registry, core, topics_max));
    let lanes = or_halt(open_lanes(&start, core, &image, &metrics.wal).await).await;
    let controller = leads.then(Rc::<Controller>::default);
    let controller_image = leads.then(|| image.clone());
    let file = NodeFile {
        node: start.identity.node,
        settings: Arc::new(start.config.by_kafkas_names()),
        limits: limits(&start.config),
    };
    let space = Space::new(directory, start.config.storage.min_free_bytes);
    let shard = Shard::new(
        context.mesh,
        NodeView::new(image, start.identity.clone(), file),
        lanes,
        controller.clone(),
        metrics,
        space,
    );
    shard.look_at_space();
    spawn(Rc::clone(&shard).serve_mesh()).detach();
    let ages_every = Duration::from_millis(start.config.topics.retention_check_interval_ms);
    let retention = Rc::clone(&shard).keep_retention(ages_every);
    spawn_in(Queue::Background, retention).detach();
    spawn(stop_on_failure(Rc::clone(&shard))).detach();
    spawn(report(Rc::clone(&shard), Arc::clone(&start))).detach();
    let mut office = None;
    if let (Some(controller), Some(image), Some(log)) = (controller, controller_image, log) {
        // The other cores also read the files of the metadata, so nothing may be written there
        // until they have started.
        shard.all_started().await;
        office = or_halt(begin_control(&start, &shard, controller, image, log)).await;
    }
    let broker = Broker::new(
        Rc::clone(&shard),
        Arc::clone(&start.config),
        Arc::clone(&start.connections),
    );
    let lag = Rc::clone(&broker.groups).keep_lag(start.config.metrics.groups_max);
    spawn_in(Queue::Background, lag).detach();
    if leads {
        spawn(stop_when_asked(Rc::clone(&shard), office)).detach();
    }
    let other_nodes = match &start.cluster {
        Some(member) => Some(meet_other_nodes(member, &shard).await),
        None => None,
    };
    let accepting = or_halt(listen(&start, core, &broker)).await;
    if leads {
        start.around.health.set(State::Ready);
        (start.around.ready)(start.ready());
    }
    shard.stop_began().await;
    drop(accepting);
    start.around.health.set(State::Draining);
    drain(&start, &shard, &broker).await;
    shard.close().await;
    drop(other_nodes);
    start.around.health.end(core);
    Ok(())
}

/// Begins to decide changes of the metadata, alone or together with other nodes. Returns the node's
/// office in its cluster.
fn begin_control(
    start: &Start,
    shard: &Rc<Shard>,
    controller: Rc<Controller>,
    image: Image,
    log: MetadataLog,
) -> Result<Option<Rc<Office>>, String> {
    if let Some(member) = &start.cluster {
        return take_part(start, member, shard, controller, image, log).map(Some);
    }
    spawn_in(Queue::Background, Rc::clone(shard).keep_forgetting()).detach();
    let publisher = Rc::clone(shard);
    spawn(async move {
        let Err(failed) = controller.run(image, log, &publisher).await else {
            return;
        };
        halt::<()>(&failed.to_string()).await;
    })
    .detach();
    Ok(None)
}

/// Waits until the cluster has accepted the node, and begins to copy partitions.
async fn meet_other_nodes(member: &Membership, shard: &Rc<Shard>) -> Rc<dyn OtherNodes> {
    let accepted = shard.in_service(member.registration.incarnation);
    either(accepted, shard.stop_began()).await;
    let listener = member.taken.own[usize::from(shard.core().0)].listen();
    let listener = listener.map_err(|error| format!("{}: {error}", member.taken.address));
    replication::start(shard, or_halt(listener).await)
}

/// How long a node that stops waits for others to take over its partitions.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(1);

/// Lets other nodes lead the partitions of this one and decide about the metadata, before it stops.
async fn hand_over(shard: &Rc<Shard>, office: &Office) {
    // A core that is stuck answers no client either.
    let _ = timeout(HAND_OVER_WITHIN, office.end_session(shard)).await;
    let command = shard.image(|image| Command::SetFenced {
        node: image.node(),
        broker_epoch: broker_epoch(image),
        is_fenced: true,
    });
    match timeout(HAND_OVER_WITHIN, shard.submit(command)).await {
        Ok(Ok(_)) => {}
        Ok(Err(refusal)) => tracing::warn!(%refusal, "stopping without a successor"),
        Err(_) => tracing::warn!("stopping without a successor: the controller did not answer"),
    }
    // An error means that no other voter is there.
    let _ = timeout(HAND_OVER_WITHIN, office.resign()).await;
    // Requests that still wait for other nodes get their errors.
    let _ = timeout(HAND_OVER_WITHIN, shard.renew(Lease::default(), None)).await;
}

/// The broker epoch of this node's latest registration.
fn broker_epoch(image: &NodeView) -> u64 {
    let registration = image.registration(image.node());
    registration.map_or(0, |registration| registration.broker_epoch)
}

/// Why a node ends that the cluster no longer has.
const REMOVED: &str = "this node was removed from the cluster, or another data directory has taken its place; to join again, choose an empty directory";

/// Begins to take part in the cluster: votes, registers the node, and shows that it is there.
fn take_part(
    start: &Start,
    member: &Membership,
    shard: &Rc<Shard>,
    controller: Rc<Controller>,
    image: Image,
    log: MetadataLog,
) -> Result<Rc<Office>, String> {
    let rules = ClusterRules {
        heartbeat_every: Duration::from_millis(start.config.cluster.heartbeat_ms),
        session_timeout: Duration::from_millis(start.config.cluster.session_timeout_ms),
        voters_max: start.config.cluster.voters,
    };
    let file = shard.image(|image| image.file().clone());
    let office = Office::new(member.own.clone(), file, rules, controller, image);
    let listener = member.taken.shared.listen();
    let listener = listener.map_err(|error| format!("{}: {error}", member.taken.address))?;
    let serving = Rc::clone(&office);
    spawn(accept(listener, move |stream| {
        Rc::clone(&serving).serve(stream)
    }))
    .detach();
    spawn(Rc::clone(&office).keep_publishing(Rc::clone(shard))).detach();
    let cleaning = Rc::clone(&office);
    let telling = Rc::clone(shard);
    let telling = telling.keep_telling_what_is_clean(move |index| cleaning.is_clean(index));
    spawn_in(Queue::Background, telling).detach();
    let quorum = Quorum::new(Rc::clone(&office), log.into_journal());
    spawn(async move {
        let reason = quorum.run().await;
        halt::<()>(&reason).await;
    })
    .detach();
    let command = Command::RegisterNode {
        node: member.own.node,
        directory: DataDirectory {
            raft_id: member.own.raft_id,
            is_whole: member.marks.is_empty(),
        },
        registration: member.registration.clone(),
    };
    let (mut marks, incarnation) = (member.marks.clone(), member.registration.incarnation);
    let (shard, member) = (Rc::clone(shard), Rc::clone(&office));
    spawn(async move {
        let own_epoch = |image: &NodeView| {
            let registered = image.registration(image.node())?;
            (registered.incarnation == incarnation).then_some(registered.broker_epoch)
        };
        // A late request of an earlier start may replace the registration. Then it is made again.
        while !member.has_left() {
            register(&shard, &member, &command, std::mem::take(&mut marks)).await;
            member.keep_beating(&shard, || shard.image(own_epoch)).await;
        }
    })
    .detach();
    Ok(office)
}

/// Registers this start of the node, and then removes the marks. Ends the process if it is refused.
async fn register(shard: &Rc<Shard>, office: &Office, command: &Command, marks: Vec<PathBuf>) {
    while let Err(refusal) = shard.submit(command.clone()).await {
        if !refusal.code.is_retriable() {
            return halt(&refusal.message).await;
        }
        if office.was_removed().await {
            return halt(REMOVED).await;
        }
        tracing::info!(%refusal, "the node is not registered yet; it tries again");
    }
    for mark in marks {
        if let Err(failed) = disk::remove_file(&mark).await {
            tracing::warn!(mark = %mark.display(), error = %failed, "could not remove a mark; after the next start, the copies on this node have to catch up again");
        }
    }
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
async fn or_halt<T>(result: Result<T, String>) -> T {
    match result {
        Ok(value) => value,
        Err(reason) => halt(&reason).await,
    }
}

/// How often a core reports that it runs, updates its metrics, and checks the free disk space.
const REPORT_EVERY: Duration = Duration::from_millis(500);

/// Reports regularly that this core runs, and updates its metrics.
async fn report(shard: Rc<Shard>, start: Arc<Start>) {
    let core = usize::from(shard.core().0);
    let health = &start.around.health;
    loop {
        health.beat(core);
        if core == 0 {
            health.set_cut_off(shard.is_cut_off());
        }
        shard.look_at_space();
        shard.report();
        shard.image(|image| (start.around.metadata)(image));
        health.set_troubles(core, shard.troubles());
        sleep(REPORT_EVERY).await;
    }
}

async fn stop_on_failure(shard: Rc<Shard>) {
    let reason = shard.failure().await;
    halt::<()>(&format!(
        "storage failed, so no more records are acknowledged: {reason}; all acknowledged records are on disk and are verified at the next start"
    ))
    .await;
}

async fn stop_when_asked(shard: Rc<Shard>, office: Option<Rc<Office>>) {
    stop_requested().await;
    tracing::info!("stopping: answering open requests");
    // All cores serve until then, so that they can name the new leaders to their clients.
    if let Some(office) = office {
        hand_over(&shard, &office).await;
    }
    shard.stop_all();
}

/// Reads the metadata. On the core that `leads`, also opens its log.
async fn metadata(
    start: &Start,
    directory: &Path,
    leads: bool,
) -> Result<(Image, Option<MetadataLog>), String> {
    if leads {
        let opened = open_metadata(directory, &start.identity, &start.config).await;
        let Opened { image, log, .. } = opened.map_err(|error| error.to_string())?;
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

/// Opens the lanes of this core. If the metadata has partitions in a lane, the lane must exist. A
/// new, empty lane would assign their offsets a second time.
async fn open_lanes(
    start: &Start,
    core: usize,
    image: &Image,
    figures: &WalMetrics,
) -> Result<Vec<OpenedLane>, String> {
    let mut opened = Vec::new();
    for number in (0..start.lanes).filter(|lane| usize::from(*lane) % start.cores == core) {
        let directory = Path::new(&start.config.data.dir).join(format!("{LANE_PREFIX}{number}"));
        let known = image.lane_partitions(start.identity.node);
        let known = known.get(usize::from(number));
        let known = known.copied().unwrap_or(0);
        let is_new = start.cluster.as_ref().is_some_and(|member| member.is_new);
        if known > 0 && !is_new && !Lane::is_in(&directory) {
            return Err(format!(
                "lane {number} has {known} partitions, but {} contains no lane: mount or restore it; if it is lost, `streambus storage repair` creates an empty one",
                directory.display()
            ));
        }
        let began = now();
        let (lane, recovery) = Lane::open(&directory, lane_config(&start.config.storage))
            .await
            .map_err(|error| format!("lane {number} can't be opened: {error}"))?;
        if let Some(member) = &start.cluster {
            check_identity(&directory, number, &lane, member).await?;
        }
        let Recovery {
            partitions,
            tables,
            replayed_commits,
            replayed_bytes,
            scanned_bytes,
            replayed_in,
            cut_bytes,
            quarantined,
        } = recovery;
        for found in &partitions {
            check_partition(found, number, image, start.identity.node).map_err(|reason| {
                format!(
                    "partition {} in {} {reason}",
                    found.key,
                    directory.display()
                )
            })?;
        }
        tracing::info!(
            lane = number,
            partitions = partitions.len(),
            tables,
            replayed_commits,
            replayed_bytes,
            scanned_bytes,
            replayed_ms = millis(replayed_in),
            cut_bytes,
            elapsed_ms = millis(began.elapsed()),
            "opened a lane"
        );
        figures.replayed_bytes.increment(gauge(replayed_bytes));
        figures.cut_bytes.increment(gauge(cut_bytes));
        for file in &quarantined {
            tracing::warn!(
                lane = number,
                file,
                "moved a file that does not belong to the lane to quarantine/"
            );
        }
        opened.push(OpenedLane {
            number,
            lane,
            partitions,
        });
    }
    Ok(opened)
}

/// Checks that a lane is the one that this node had at its last start. With another one, the node
/// would lead its partitions without their records, and the other copies would remove theirs.
async fn check_identity(
    directory: &Path,
    number: u16,
    lane: &Lane,
    member: &Membership,
) -> Result<(), String> {
    let path = directory.with_file_name(format!("ID-OF-LANE-{number}"));
    let id = format!("{:016x}\n", lane.id()).into_bytes();
    let failed = |error| format!("{}: {error}", path.display());
    // With a mark, the copies on this node have to catch up anyway.
    if !disk::exists(&path) || !member.marks.is_empty() {
        return disk::replace_file(&path, id).await.map_err(failed);
    }
    if disk::read_file(&path).await.map_err(failed)? == id {
        return Ok(());
    }
    Err(format!(
        "{} is not the lane that this node had before: mount the right disk; if it is lost, move this directory away, and `streambus storage repair` creates an empty one",
        directory.display()
    ))
}

/// Checks that a recovered partition belongs to the lane, and that this build can serve it.
fn check_partition(
    found: &RecoveredPartition,
    lane: u16,
    image: &Image,
    node: NodeId,
) -> Result<(), String> {
    let topic = image.topic_by_id(found.key.topic);
    let place = topic.and_then(|topic| topic.partition(found.key.index));
    // A copy that does not count may have left the node and come back to another lane.
    let counts = place.filter(|place| place.is_complete_on(node));
    let belongs = counts.and_then(|place| place.lane_on(node));
    if let Some(other) = belongs.filter(|other| *other != lane) {
        return Err(format!(
            "belongs to lane {other}; rename the lane directories to their original names"
        ));
    }
    if saved_producers(found).is_none() {
        return Err("has the state of its producers in a format that this build does not know; start the version that wrote it, or a later one".to_owned());
    }
    Ok(())
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
