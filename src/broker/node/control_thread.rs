//! The control thread of a node in a cluster: it votes, registers the node, and sends heartbeats.
//!
//! It runs beside the cores, on `node.control_cpu` if there is one. So a busy core does not delay
//! Raft, and a large decision delays no client.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use streambus_broker_control::founding::foreign_seed;
use streambus_broker_control::log::OpenedLog;
use streambus_broker_control::quorum::{ClusterRules, OwnNode, Quorum, QuorumHandle, SearchEnd};
use streambus_broker_control::{Controller, Leaseholder, MetadataScrub, second_cluster};
use streambus_broker_shard::Messenger;
use streambus_broker_shard::replicas::Holes;
use streambus_broker_shard::upkeep;
use streambus_metadata::commands::{ReportDisks, SuspectNode};
use streambus_metadata::{Command, DataDirectory, Decision, NodeFile};
use streambus_planted as planted;
use streambus_rules::lease::Lease;
use streambus_shards::{
    DiskError, Queue, Task, disk, halt, sleep, spawn, spawn_in, spawn_thread, take_control_cpu,
    timeout,
};
use streambus_telemetry::Health;

use super::admission::demand_secret_when_due;
use super::control_link::{ControlAsk, ControlLink, CoresLink, LinkSeed, link_seeds};
use super::listeners::TakenCluster;
use super::prepare::{Membership, Start, marks, open_metadata};
use super::starts::Starts;

/// How long each step may take when other nodes take over from one that stops.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(1);
/// For how many sessions a node with a new address asks again after a refusal. The node that had
/// the address counts as running until its session ends. If that one is the controller, it counts
/// until it has registered again, and it may wait for a third one itself.
const COLLISIONS_MAX: u32 = 8;
/// Why a node ends that the cluster no longer has.
const REMOVED: &str = "this node was removed from the cluster, or another data directory has taken its place; to join again, choose an empty directory, or keep its records with `streambus storage rejoin`";

/// Starts the thread, which lasts as long as the process. Call this on core 0, once no core reads
/// the files of the metadata any more.
pub(super) fn begin(
    start: &Arc<Start>,
    messenger: &Messenger,
    commands: Rc<Controller>,
) -> Result<ControlLink, String> {
    let [own, other] = link_seeds();
    let start = Arc::clone(start);
    let file = messenger.image.with(|image| image.file().clone());
    let spawned = spawn_thread("control", move || async move {
        take_control_cpu();
        match run(start, file, other).await {
            Ok(()) => std::future::pending().await,
            Err(reason) => halt(&reason).await,
        }
    });
    spawned.map_err(|error| format!("the control thread can't start: {error}"))?;
    let link = own.on_core(messenger.clone());
    let to = link.clone();
    spawn(async move { commands.forward_commands(to).await }).detach();
    let to = link.clone();
    let tell = async move |index| to.ask(ControlAsk::HasDropped(index)).await;
    spawn_in(
        Queue::Background,
        upkeep::keep_reporting_dropped(messenger.clone(), tell),
    )
    .detach();
    Ok(link)
}

/// What the thread has.
struct ControlThread {
    start: Arc<Start>,
    handle: Rc<QuorumHandle>,
    /// The only task that writes the metadata log.
    quorum: Cell<Option<Task<()>>>,
}

fn member(start: &Start) -> &Membership {
    start
        .cluster
        .as_ref()
        .expect("a node that is alone has no control thread")
}

/// Takes part in the cluster. Returns when the node has left it, or must end.
async fn run(start: Arc<Start>, file: NodeFile, link: LinkSeed) -> Result<(), String> {
    let member = member(&start);
    let config = &start.config;
    super::task_dumps::offer();
    second_cluster::check(Path::new(&config.data.dir), &member.own).await?;
    let opened = open_metadata(Path::new(&config.data.dir), &start.identity, config).await;
    let OpenedLog { image, log, .. } = opened.map_err(|error| error.to_string())?;
    let rules = ClusterRules::of(&config.cluster);
    let network = start.around.network(config, 0);
    let handle = QuorumHandle::new(member.own.clone(), file, rules, Rc::clone(&network), image);
    let starts = Starts::read(Path::new(&config.data.dir), member.last_incarnation).await;
    if let Some(proof) = &start.around.guard.security.cluster {
        spawn(demand_secret_when_due(
            Arc::clone(proof),
            Rc::clone(&handle),
        ))
        .detach();
    }
    let listener = member.taken.shared.listen();
    let listener = listener.map_err(|error| format!("{}: {error}", member.taken.address))?;
    let serving = Rc::clone(&handle);
    spawn(network.accept(listener, move |stream| Rc::clone(&serving).serve(stream))).detach();
    spawn(keep_searching(Arc::clone(&start), Rc::clone(&handle))).detach();
    let quorum = Quorum::new(
        Rc::clone(&handle),
        log.into_journal(),
        &start.around.registry,
    );
    let scrub = MetadataScrub::of(config);
    let health = Arc::clone(&start.around.health);
    let quorum = Cell::new(Some(spawn(async move {
        if let Some(reason) = Box::pin(quorum.run(scrub, health)).await {
            halt::<()>(&reason).await;
        }
    })));
    let thread = Rc::new(ControlThread {
        start,
        handle,
        quorum,
    });
    let answering = Rc::clone(&thread);
    let cores = link.on_thread(move |cores, asked| Rc::clone(&answering).answer(cores, asked));
    let to = cores.clone();
    let pass = move |connection| to.clone().pass(connection);
    thread.handle.network().pass_to_cores(pass);
    spawn(Rc::clone(&thread.handle).run_publisher(cores.clone())).detach();
    let asked = cores.clone();
    spawn(Rc::clone(&thread.handle).run_usage_gathering(async move || asked.usage().await))
        .detach();
    let health = Arc::clone(&thread.start.around.health);
    spawn(Rc::clone(&thread.handle).run_pings(health)).detach();
    thread.check_age(starts).await?;
    thread
        .handle
        .wait_until_reached(&thread.start.around.health)
        .await;
    thread.stay_registered(&cores).await
}

/// Looks for the controller whenever the node has none. Halts the node if its cluster has no place
/// for it.
async fn keep_searching(start: Arc<Start>, handle: Rc<QuorumHandle>) {
    let member = member(&start);
    let directory = Path::new(&start.config.data.dir);
    let health = Arc::clone(&start.around.health);
    let reason = search_voters(handle, &member.own, &member.taken, directory, health).await;
    halt::<()>(&reason).await;
}

/// Looks for the controller whenever the node has none. Returns why the node must end.
pub(super) async fn search_voters(
    handle: Rc<QuorumHandle>,
    own: &OwnNode,
    taken: &TakenCluster,
    directory: &Path,
    health: Arc<Health>,
) -> String {
    match handle.run_voter_search(taken.seeds.clone(), health).await {
        SearchEnd::OtherCluster(other) => second_cluster::mark(directory, own, &other).await,
        SearchEnd::Removed => REMOVED.to_owned(),
    }
}

impl ControlThread {
    async fn answer(self: Rc<Self>, cores: CoresLink, asked: ControlAsk) -> Option<Decision> {
        match asked {
            ControlAsk::Submit(command) => return Some(self.handle.submit(*command).await),
            ControlAsk::HasDropped(index) => self.handle.record_dropped(index),
            ControlAsk::HandOver => self.hand_over(&cores).await,
            ControlAsk::End => {
                self.handle.close();
                self.quorum.take()?.await;
            }
        }
        None
    }

    /// Tells the cluster if the data directory is an older copy, and then notes this start in it.
    async fn check_age(&self, starts: Starts) -> Result<(), String> {
        let member = member(&self.start);
        self.submit_at_start(Command::Barrier).await?;
        let registered = self.handle.registered_incarnation();
        let mut is_suspect = registered.is_some_and(|start| !starts.has(start));
        if planted::on("suspect-nobody") {
            is_suspect = false;
        }
        let is_back = |lane| self.handle.is_lane_failed(lane) && !self.start.disks.is_offline(lane);
        let lanes = (0..self.start.lanes).filter(|lane| is_suspect || is_back(*lane));
        let lanes = member.suspect_lanes.get_or_init(|| lanes.collect());
        self.note_lost_ends(lanes).await?;
        if is_suspect {
            tracing::warn!(
                "this data directory is an older copy: the node has run from a later one; its replicas copy what they lack before they count again"
            );
            let node = member.own.node;
            let raft_id = member.own.raft_id;
            self.submit_at_start(SuspectNode { node, raft_id }.into())
                .await?;
        }
        let added = starts
            .add(member.registration.incarnation, registered)
            .await;
        added.map_err(|error| format!("{error}; check the disk, and start the node again"))
    }

    /// Has compacted replicas copied again, also if the node crashes before that is done.
    async fn note_lost_ends(&self, lanes: &[u16]) -> Result<(), String> {
        for lane in lanes.iter().copied() {
            let keys = self.handle.own_replicas(lane).into_iter();
            let lost = keys.map(|key| (key, Holes::AT_THE_END)).collect();
            let holes = Holes::of(&self.start.disks.notes_of(lane)).await?;
            holes.add(&lost).await?;
        }
        Ok(())
    }

    async fn stay_registered(&self, cores: &CoresLink) -> Result<(), String> {
        let member = member(&self.start);
        let mut marks = marks(Path::new(&self.start.config.data.dir));
        let mut is_first = true;
        // A late request of an earlier start may replace the registration. Then it is made again.
        while !self.handle.has_ended_session() {
            self.register(marks.is_empty()).await?;
            self.report_disks().await?;
            if std::mem::take(&mut is_first) {
                self.report_lost_cache().await?;
            }
            let removed = self.remove_marks(&std::mem::take(&mut marks)).await;
            removed
                .map_err(|error| format!("{error}; check the disk, and start the node again"))?;
            self.handle
                .run_heartbeats(cores, member.registration.incarnation)
                .await;
        }
        Ok(())
    }

    /// No replica may be elected whose disk has failed before the first heartbeat.
    async fn report_disks(&self) -> Result<(), String> {
        let start = &self.start;
        let broker_epoch = self
            .handle
            .broker_epoch(member(start).registration.incarnation);
        let Some(broker_epoch) = broker_epoch.filter(|_| start.disks.is_several()) else {
            return Ok(());
        };
        let node = start.identity.node;
        let disks = start.disks.report(broker_epoch, &[]);
        self.submit_at_start(ReportDisks { node, disks }.into())
            .await
    }

    /// Tells the cluster which topics may have lost cached records here. The node serves only after
    /// this, so the cores have not written marks of their own yet.
    async fn report_lost_cache(&self) -> Result<(), String> {
        let submit = async |command| self.submit_at_start(command).await;
        let node = self.start.identity.node;
        self.start.cached_writes.settle(node, submit).await
    }

    async fn register(&self, is_whole: bool) -> Result<(), String> {
        let Membership {
            own,
            registration,
            has_torn_tail,
            ..
        } = member(&self.start);
        let command = Command::RegisterNode {
            node: own.node,
            directory: DataDirectory {
                raft_id: own.raft_id,
                is_whole,
                has_torn_tail: has_torn_tail.load(Ordering::Acquire),
            },
            registration: registration.clone(),
        };
        self.submit_at_start(command).await
    }

    /// Submits a command until it is carried out. Fails if the cluster does not accept this node.
    async fn submit_at_start(&self, command: Command) -> Result<(), String> {
        let own = &member(&self.start).own;
        let mut collisions = 0;
        while let Err(refusal) = self.handle.submit(command.clone()).await {
            if !refusal.code.is_retriable() {
                if self.handle.has_moved() && collisions < COLLISIONS_MAX {
                    collisions += 1;
                    let session = self.start.config.cluster.session_timeout_ms;
                    sleep(Duration::from_millis(session)).await;
                    continue;
                }
                return Err(refusal.message);
            }
            if self.handle.was_removed().await {
                return Err(REMOVED.to_owned());
            }
            let seeds = &member(&self.start).taken.seeds;
            let is_member = |seed: &str| self.handle.has_member_at(seed);
            let foreign = foreign_seed(self.handle.network(), own, seeds, is_member).await;
            if let Some((seed, other)) = foreign {
                return Err(format!(
                    "this data directory belongs to cluster {}, which does not answer, and seed {seed} to cluster {other}; choose an empty directory to join that one, or correct cluster.seeds",
                    own.cluster_id
                ));
            }
            tracing::info!(%refusal, "the node is not registered yet; it tries again");
        }
        Ok(())
    }

    /// The marks must be gone for good before the node serves. At a later start, they would take
    /// complete replicas out of their ISRs.
    async fn remove_marks(&self, marks: &[PathBuf]) -> Result<(), DiskError> {
        for mark in marks {
            disk::remove_file(mark).await?;
        }
        // The last start may have ended between these two steps.
        disk::sync_dir(Path::new(&self.start.config.data.dir)).await
    }

    /// Lets other nodes lead the partitions of this one and decide about the metadata.
    async fn hand_over(&self, cores: &CoresLink) {
        let handle = &self.handle;
        let member = member(&self.start);
        // A core that is stuck answers no client either.
        let _ = timeout(HAND_OVER_WITHIN, handle.end_session(cores)).await;
        if let Some(broker_epoch) = handle.broker_epoch(member.registration.incarnation) {
            let command = Command::SetFenced {
                node: member.own.node,
                broker_epoch,
                is_fenced: true,
            };
            match timeout(HAND_OVER_WITHIN, handle.submit(command)).await {
                Ok(Ok(_)) => {}
                Ok(Err(refusal)) => tracing::warn!(%refusal, "stopping without a successor"),
                Err(_) => {
                    tracing::warn!("stopping without a successor: the controller did not answer");
                }
            }
        }
        // An error means that no other voter is there.
        let _ = timeout(HAND_OVER_WITHIN, handle.resign()).await;
        // Requests that still wait for other nodes get their errors.
        let _ = timeout(HAND_OVER_WITHIN, cores.renew(Lease::default(), None)).await;
    }
}
