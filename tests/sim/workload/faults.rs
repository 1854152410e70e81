//! What goes wrong while clients work, drawn one by one; and somebody who starts nodes again.

use std::cell::{Cell, RefCell};
use std::path::PathBuf;
use std::rc::Rc;
use std::time::Duration;

use streambus_client::router::Topic;
use streambus_shards::sim::{DiskFaults, HostId, Kill, OTHER_THREADS};
use streambus_shards::sync::{Notify, either};
use streambus_shards::{Task, now, sleep, spawn, timeout};

use super::{Scene, decay, removal, restore};
use crate::cluster::{DATA_DIR, Node, SECOND_DIR};
use crate::swarm::{
    FaultKind, MIN_FREE_BYTES, caches_locally, has_calm_detours, has_calm_refills, is_mixed,
};

/// What a panic of ours says.
pub(crate) const PANIC: &str = "a panic that the simulator asked for";
/// How far a wall clock jumps, at most.
const CLOCK_JUMP_MS: u64 = 3_600_000;
/// How long a stop may take: drain, and the last commit on a slow disk.
const STOP_LIMIT: Duration = Duration::from_secs(10);
/// Faults of one seed, at most.
const FAULTS_MAX: u32 = 200;

/// What the faults of a seed are about to do, and have done.
#[derive(Default)]
pub(super) struct Luck {
    /// The node that the next fault strikes, and whether the loss of its disk would be worst now.
    aim: Cell<Option<(usize, bool)>>,
    aimed: Notify,
    /// The node that is not started for a while.
    pub(super) held_down: Cell<Option<HostId>>,
    /// The node that the operator has stopped in order to remove it.
    pub(super) retired: Cell<Option<HostId>>,
    /// Whether a removal may have been carried out.
    pub(super) has_removed: Cell<bool>,
    /// The one node that may lose synced records, by a repair or with its disk.
    pub(super) harmed: Cell<Option<HostId>>,
    pub(super) has_wiped: Cell<bool>,
    /// Whether a node repairs its lanes by itself.
    pub(super) has_repairs: Cell<bool>,
}

/// Has the next fault strike a leader of a topic, and at once. `is_only_source` says that a replica
/// has just begun to copy from it.
pub(super) fn aim_at_leader(scene: &Scene, topic: &Topic, is_only_source: bool) {
    let leaders = topic.partitions.values().filter_map(|it| it.leader);
    let leaders: Vec<usize> = leaders.filter_map(|id| id.0.try_into().ok()).collect();
    if !leaders.is_empty() {
        let node = *scene.trouble.one_of(&leaders);
        scene.luck.aim.set(Some((node, is_only_source)));
        scene.luck.aimed.notify_all();
    }
}

/// Has faults happen for the length of the seed's work. Returns the copy of a disk that goes back
/// in time afterwards.
pub(super) async fn run(scene: &Rc<Scene>) -> Option<restore::Snapshot> {
    let mut backup = None;
    let end = now() + scene.mix.length;
    let passing = TransientFaults::default();
    let short_io = scene.mix.faults.short_io_per_million;
    let mut operators = Vec::new();
    for (number, node) in scene.nodes.iter().enumerate() {
        let disk = scene.world.disk(node.host());
        disk.shorten_reads("/", short_io);
        disk.shorten_writes("/", short_io);
        disk.interrupt("/", short_io);
        if scene.mix.cluster.is_some() {
            operators.push(spawn(keep_restarting(Rc::clone(scene), number)));
        }
    }
    for _ in 0..FAULTS_MAX {
        let longest = u64::try_from(scene.mix.faults.pause_max.as_nanos()).unwrap_or(u64::MAX);
        let mut pause = Duration::from_nanos(scene.trouble.between(1, longest));
        if has_calm_detours(scene.world.seed()) || has_calm_refills(scene.world.seed()) {
            pause += Duration::from_secs(4);
        }
        let left = end.since(now());
        either(sleep(pause.min(left)), scene.luck.aimed.notified()).await;
        restore::back_up_if_due(scene, end.since(now()), &mut backup);
        if let [only] = scene.nodes.as_slice()
            && !only.is_alive()
        {
            restart(scene, only).await;
        }
        if now() >= end {
            break;
        }
        if !scene.mix.faults.kinds.is_empty() {
            let (kind, node) = next_fault(scene);
            happen(scene, (kind, node), &passing).await;
        }
    }
    drop(passing);
    backup
}

fn next_fault(scene: &Scene) -> (FaultKind, &Node) {
    let kinds = &scene.mix.faults.kinds;
    let aim = scene.luck.aim.take();
    let mut kind = *scene.trouble.one_of(kinds);
    // A seed loses one disk, so most keep that for a bad moment.
    if aim.is_some_and(|(_, is_worst)| is_worst) && kinds.contains(&FaultKind::Wipe) {
        kind = FaultKind::Wipe;
    } else if kind == FaultKind::Wipe && is_mixed(scene.world.seed()) && scene.trouble.percent(85) {
        kind = FaultKind::Outage;
    }
    (kind, victim(scene, kind, aim.map(|(node, _)| node)))
}

/// Faults that end by themselves after a while, unless all end before.
#[derive(Default)]
struct TransientFaults {
    undoing: RefCell<Vec<Task<()>>>,
    has_lost_a_disk: Cell<bool>,
}

impl TransientFaults {
    fn undo_after(&self, scene: &Rc<Scene>, undo: impl FnOnce(&Scene) + 'static) {
        // In a cluster, some faults last until other nodes have taken over.
        let longest_ms = scene.mix.cluster.map_or(2_000, |_| 5_000);
        let after = scene.trouble.time(50, longest_ms);
        let scene = Rc::clone(scene);
        let task = spawn(async move {
            sleep(after).await;
            undo(&scene);
        });
        self.undoing.borrow_mut().push(task);
    }
}

/// Starts a node of a cluster again whenever it has ended. Other faults go on meanwhile.
async fn keep_restarting(scene: Rc<Scene>, number: usize) {
    let node = &scene.nodes[number];
    loop {
        sleep(Duration::from_millis(20)).await;
        if node.has_failed_disk() && scene.trouble.percent(1) {
            node.kill(Kill::Process);
        }
        let held = [scene.luck.held_down.get(), scene.luck.retired.get()];
        if !node.is_alive() && !held.contains(&Some(node.host())) {
            restart(&scene, node).await;
        }
    }
}

/// Starts a node again after a while. It may fail to start for a fault that still holds: somebody
/// tries again later.
async fn restart(scene: &Rc<Scene>, node: &Node) {
    sleep(scene.trouble.time(
        0,
        u64::try_from(scene.mix.faults.down_max.as_millis()).unwrap_or(0),
    ))
    .await;
    let cores = if scene.mix.cores_change {
        scene.trouble.count(1, 3)
    } else {
        scene.mix.node.cores
    };
    node.configure(|config| config.node.cores = cores);
    removal::start(scene, node);
    if scene.mix.cluster.is_none() && scene.trouble.percent(80) {
        // It may end again for a fault that still holds.
        let _ = scene.serves().await;
    }
}

/// Topics with `write.caching` may lose records if several nodes crash.
fn victim(scene: &Scene, kind: FaultKind, aim: Option<usize>) -> &Node {
    let keeps_memory = matches!(
        kind,
        FaultKind::Stop
            | FaultKind::SlowDisk
            | FaultKind::Stall
            | FaultKind::Isolate
            | FaultKind::Partition
            | FaultKind::Reset
    );
    let keeps_buffers = matches!(kind, FaultKind::KillProcess | FaultKind::Panic)
        && caches_locally(scene.world.seed());
    if scene.mix.caches && !keeps_memory && !keeps_buffers {
        return &scene.nodes[0];
    }
    let aimed = aim.and_then(|node| scene.nodes.get(node));
    aimed.unwrap_or_else(|| scene.any_node())
}

async fn happen(scene: &Rc<Scene>, (kind, node): (FaultKind, &Node), passing: &TransientFaults) {
    let world = &scene.world;
    let host = node.host();
    let disk = world.disk(host);
    let lane = node.lane_dir(scene.trouble.count(0, scene.mix.node.lanes - 1));
    let under = if scene.trouble.percent(50) {
        lane
    } else if scene.mix.node.has_two_disks && scene.trouble.percent(70) {
        SECOND_DIR.into()
    } else {
        DATA_DIR.into()
    };
    match kind {
        FaultKind::KillProcess => kill_process(scene, node, &disk).await,
        FaultKind::KillPower => node.kill(Kill::Power),
        FaultKind::Stop => drop(stop(node).await),
        FaultKind::Panic => {
            if node.is_alive() {
                let panic = world.spawn_on(host, async { panic!("{PANIC}") });
                panic.detach();
            }
        }
        FaultKind::FailSync => disk.fail_syncs(&under, 1),
        FaultKind::FailWrites => often(scene, passing, host, under, DiskFaults::fail_writes),
        FaultKind::FailReads => often(scene, passing, host, under, DiskFaults::fail_reads),
        FaultKind::FailNames => often(scene, passing, host, under, DiskFaults::fail_names),
        FaultKind::NoSpace => {
            let room = disk.used_bytes() + scene.trouble.between(0, 2 * MIN_FREE_BYTES);
            disk.set_capacity("/", Some(room));
            passing.undo_after(scene, move |scene| {
                scene.world.disk(host).set_capacity("/", None);
            });
        }
        FaultKind::SlowDisk => {
            disk.slow(&under, scene.trouble.between(5, 200));
            passing.undo_after(scene, move |scene| {
                scene.world.disk(host).slow(&under, 1);
            });
        }
        FaultKind::Stall => {
            let core = u16::try_from(scene.trouble.count(0, node.cores() - 1));
            let core = core.expect("few cores");
            let time = scene.trouble.time(1, 2_500);
            world.stall(host, core, time);
            if scene.mix.cluster.is_some() && scene.trouble.percent(50) {
                world.stall(host, OTHER_THREADS, time);
            }
        }
        FaultKind::Clock => world.skew_wall_clock(host, clock_jump_ms(scene)),
        FaultKind::SyncNoSpace => disk.refuse_syncs(&under, 1),
        FaultKind::Rot | FaultKind::Misplace | FaultKind::Unreadable => {
            damage(scene, node, kind, passing).await;
        }
        FaultKind::Reset
        | FaultKind::HalfOpen
        | FaultKind::Partition
        | FaultKind::Loss
        | FaultKind::TinyChunks => network(scene, host, kind, passing),
        FaultKind::Isolate => isolate(scene, host, passing),
        FaultKind::CutLink | FaultKind::SlowLink => strike_link(scene, host, kind, passing),
        FaultKind::Blackout => blackout(scene, &disk).await,
        FaultKind::KillAll => kill_all(scene).await,
        FaultKind::Wipe => wipe(scene, node, passing),
        FaultKind::Outage => outage(scene, node, passing),
    }
}

/// Returns whether the node has stopped in good order. One that can't stop is killed.
pub(super) async fn stop(node: &Node) -> bool {
    let stopped = timeout(STOP_LIMIT, node.stop()).await;
    if stopped.is_err() {
        node.kill(Kill::Process);
    }
    stopped.unwrap_or(false)
}

async fn kill_process(scene: &Scene, node: &Node, disk: &DiskFaults) {
    if scene.mix.faults.has_late_writes && node.is_alive() {
        disk.hold_writes(scene.trouble.time(100, 3_000));
        sleep(scene.trouble.time(1, 100)).await;
    }
    node.kill(Kill::Process);
}

/// The replicas of a partition differ most if one disk has not written what the others have.
async fn blackout(scene: &Scene, lagging: &DiskFaults) {
    lagging.slow(DATA_DIR, 2_000);
    sleep(scene.trouble.time(0, 300)).await;
    for node in &scene.nodes {
        node.kill(Kill::Power);
    }
    lagging.slow(DATA_DIR, 1);
}

async fn kill_all(scene: &Scene) {
    let disks = || scene.nodes.iter().map(|node| scene.world.disk(node.host()));
    disks().for_each(|disk| disk.slow(DATA_DIR, 500));
    sleep(scene.trouble.time(0, 200)).await;
    scene.nodes.iter().for_each(|node| node.kill(Kill::Process));
    disks().for_each(|disk| disk.slow(DATA_DIR, 1));
}

async fn damage(scene: &Rc<Scene>, node: &Node, kind: FaultKind, passing: &TransientFaults) {
    let host = node.host();
    let may_lose_records = scene
        .mix
        .cluster
        .is_some_and(|cluster| cluster.in_sync_min > 1);
    if may_lose_records && !passing.has_lost_a_disk.replace(true) {
        // This node loses records by its repairs, so no node loses its disk.
        node.configure(|config| config.cluster.repair_at_start = true);
        scene.luck.has_repairs.set(true);
        scene.luck.harmed.set(Some(host));
    }
    decay::happen(scene, node, kind).await;
    passing.undo_after(scene, move |scene| {
        scene.world.disk(host).mend();
    });
}

fn wipe(scene: &Scene, node: &Node, passing: &TransientFaults) {
    if !passing.has_lost_a_disk.replace(true) {
        lose_disks(scene, node);
    }
}

/// The one loss of a node's disks that a seed may have.
pub(super) fn lose_disks(scene: &Scene, node: &Node) {
    empty_disks(scene, node);
    scene.luck.has_wiped.set(true);
    scene.luck.harmed.set(Some(node.host()));
}

pub(super) fn empty_disks(scene: &Scene, node: &Node) {
    node.kill(Kill::Power);
    let disk = scene.world.disk(node.host());
    disk.mend();
    disk.lose_files(DATA_DIR);
    scene.ledger().wiped(node.host().0);
}

fn outage(scene: &Rc<Scene>, node: &Node, passing: &TransientFaults) {
    if scene.luck.held_down.get().is_none() {
        node.kill(Kill::Power);
        scene.luck.held_down.set(Some(node.host()));
        passing.undo_after(scene, |scene| scene.luck.held_down.set(None));
    }
}

fn other_nodes(scene: &Scene, node: HostId) -> Vec<HostId> {
    let hosts = scene.nodes.iter().map(Node::host);
    hosts.filter(|host| *host != node).collect()
}

fn strike_link(scene: &Rc<Scene>, node: HostId, kind: FaultKind, passing: &TransientFaults) {
    let network = scene.world.network();
    let other = *scene.trouble.one_of(&other_nodes(scene, node));
    if kind == FaultKind::SlowLink {
        network.slow(node, other, *scene.trouble.one_of(&[100, 1_000]));
        return passing.undo_after(scene, move |scene| {
            scene.world.network().slow(node, other, 1);
        });
    }
    network.partition(node, other);
    if scene.trouble.percent(70) {
        passing.undo_after(scene, move |scene| scene.world.network().heal(node, other));
    }
}

fn isolate(scene: &Rc<Scene>, node: HostId, passing: &TransientFaults) {
    let network = scene.world.network();
    let direction = scene.trouble.between(0, 3);
    for other in other_nodes(scene, node) {
        match direction {
            0 => network.block(node, other),
            1 => network.block(other, node),
            _ => network.partition(node, other),
        }
    }
    passing.undo_after(scene, move |scene| {
        for other in other_nodes(scene, node) {
            scene.world.network().heal(node, other);
        }
    });
}

/// Has one operation in five fail for a while.
fn often(
    scene: &Rc<Scene>,
    passing: &TransientFaults,
    host: HostId,
    under: PathBuf,
    fail: fn(&DiskFaults, PathBuf, u32),
) {
    fail(&scene.world.disk(host), under.clone(), 200_000);
    passing.undo_after(scene, move |scene| {
        fail(&scene.world.disk(host), under, 0);
    });
}

fn clock_jump_ms(scene: &Scene) -> i64 {
    let ms = |ms| i64::try_from(ms).expect("two hours");
    ms(scene.trouble.between(0, 2 * CLOCK_JUMP_MS)) - ms(CLOCK_JUMP_MS)
}

fn network(scene: &Rc<Scene>, node: HostId, kind: FaultKind, passing: &TransientFaults) {
    let network = scene.world.network();
    let mut peers: Vec<_> = scene.client_hosts().collect();
    // Copying records a few bytes at a time would take most of a seed's time.
    if scene.mix.cluster.is_some() && kind != FaultKind::TinyChunks && scene.trouble.percent(70) {
        peers = other_nodes(scene, node);
    }
    let peer = *scene.trouble.one_of(&peers);
    match kind {
        FaultKind::Reset => drop(network.reset_one(node, peer)),
        FaultKind::HalfOpen => drop(network.half_open(node, peer)),
        FaultKind::Partition => {
            match scene.trouble.between(0, 3) {
                0 => network.block(node, peer),
                1 => network.block(peer, node),
                2 => network.flap(
                    node,
                    peer,
                    scene.trouble.time(10, 500),
                    scene.trouble.time(100, 2_000),
                ),
                _ => network.partition(node, peer),
            }
            passing.undo_after(scene, move |scene| scene.world.network().heal(node, peer));
        }
        FaultKind::Loss => {
            let lost =
                u32::try_from(scene.trouble.between(1_000, 300_000)).expect("below a million");
            network.lose(node, peer, lost);
            network.slow(
                node,
                peer,
                u32::try_from(scene.trouble.between(1, 50)).expect("at most 50"),
            );
            passing.undo_after(scene, move |scene| scene.world.network().heal(node, peer));
        }
        _ => {
            network.tiny_chunks(peer, true);
            passing.undo_after(scene, move |scene| {
                scene.world.network().tiny_chunks(peer, false);
            });
        }
    }
}

/// Ends every fault.
pub(super) fn heal(scene: &Scene) {
    scene.healed.set(true);
    let network = scene.world.network();
    network.heal_all();
    for client in scene.client_hosts() {
        network.tiny_chunks(client, false);
    }
    for node in &scene.nodes {
        let host = node.host();
        let disk = scene.world.disk(node.host());
        disk.mend();
        disk.heal();
        disk.set_capacity("/", None);
        for lane in 0..scene.mix.node.lanes {
            disk.slow(node.lane_dir(lane), 1);
        }
        disk.slow(DATA_DIR, 1);
        disk.slow(SECOND_DIR, 1);
        scene.world.skew_wall_clock(host, 0);
        scene.world.end_stalls(host);
    }
}
