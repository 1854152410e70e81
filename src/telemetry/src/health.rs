//! The health of a node. Cores write it to atomics at almost no cost. There is no state for
//! failure, because a node that fails exits at once and prints the reason to standard error.

use std::{
    fmt,
    sync::{
        Mutex, PoisonError,
        atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering::Relaxed},
    },
    time::Duration,
};

/// A core without a sign of life for this long is stalled. Cores report about twice a second, and
/// no task may run for more than milliseconds without a yield.
pub const STALL_LIMIT: Duration = Duration::from_secs(5);

/// The state of the node.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum State {
    /// Checks its machine and settings.
    Starting = 0,
    /// Reads its disk.
    Recovering = 1,
    /// Serves clients.
    Ready = 2,
    /// Finishes requests that have begun, then stops.
    Draining = 3,
    /// No controller answers, so it refuses records for partitions with other replicas.
    CutOff = 4,
    /// Has no metadata yet, or must migrate them, and waits for its seeds or for their controller.
    AwaitingSeeds = 5,
    /// Has read its disk, and waits until a controller accepts it.
    AwaitingController = 6,
    /// Has a controller, and waits until the other nodes reach it by its name.
    AwaitingPeers = 7,
    /// Leaves its data directory to an operator.
    Held = 8,
}

impl State {
    /// The name shown to operators.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting | Self::AwaitingSeeds => "starting",
            Self::AwaitingController | Self::AwaitingPeers => "joining",
            Self::Held => "held",
            Self::Recovering => "recovering",
            Self::Ready => "ready",
            Self::Draining => "draining",
            Self::CutOff => "cut-off",
        }
    }

    /// Whether the node has not opened all its lanes yet. It has accepted no record then.
    pub fn is_opening(self) -> bool {
        matches!(
            self,
            Self::Starting | Self::Held | Self::AwaitingSeeds | Self::Recovering
        )
    }

    fn from_number(number: u8) -> Self {
        match number {
            0 => Self::Starting,
            1 => Self::Recovering,
            2 => Self::Ready,
            4 => Self::CutOff,
            5 => Self::AwaitingSeeds,
            6 => Self::AwaitingController,
            7 => Self::AwaitingPeers,
            8 => Self::Held,
            _ => Self::Draining,
        }
    }
}

/// The node's state and the last sign of life of each core. Shared by all threads.
#[derive(Debug)]
pub struct Health {
    state: AtomicU8,
    cores: Box<[CoreHealth]>,
    /// Only the control thread and readers lock it.
    other_cluster: Mutex<Option<OtherCluster>>,
    /// The same holds for this.
    peers: Mutex<PeerTroubles>,
    /// Counts each begin and each end of a write, so it is odd during one.
    metadata_writes: AtomicU64,
}

/// What a node has found by comparing itself with the others.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeerTroubles {
    /// The nodes in service that this one has no link to.
    pub unreached: Vec<u16>,
    /// What has long been much slower than its peers, in words.
    pub outliers: Vec<String>,
}

#[derive(Debug, Default)]
struct CoreHealth {
    beats: AtomicU64,
    /// Whether the core has stopped as asked. It then gives no signs of life.
    ended: AtomicBool,
    stalled: AtomicBool,
    degraded: AtomicBool,
    /// Problems of the core. Locked only while there are or were any, so a core without problems
    /// never waits for a reader.
    troubles: Mutex<Troubles>,
}

/// Problems of a node that still serves clients.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Troubles {
    /// Bytes on disk with a wrong checksum.
    pub damage: Option<DamageReport>,
    /// Why produce is refused.
    pub low_space: Option<LowSpace>,
    /// How far the wall clock has jumped ahead, or back if this is negative.
    pub clock_jump_ms: Option<i64>,
    /// The data directories whose disks have failed.
    pub failed_disks: Vec<String>,
    /// Those whose disks do not answer.
    pub hung_disks: Vec<String>,
    /// Partitions that may need an operator. There is at most one entry for each kind.
    pub partitions: Vec<PartitionTrouble>,
}

/// Partitions with the same problem.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartitionTrouble {
    /// The problem.
    pub kind: PartitionProblem,
    /// How many have it.
    pub count: usize,
    /// One of them, with the details. Only clients with a right to the cluster see its name.
    pub example: String,
}

/// See [`PartitionTrouble`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PartitionProblem {
    /// An election can't compare enough logs.
    Election,
    /// A replica must be copied again, and its disk has no room for the old and the new log.
    NoRoomToRecopy,
    /// The store and the disks have different records at the same offsets.
    TierConflict,
    /// Another running cluster has the same id and the same store. The count is that of its nodes.
    TierShared,
    /// The cluster leaves its store to another one. The count is that of the tiered topics.
    TierReadOnly,
    /// A lane keeps a log that is no longer a replica.
    FormerReplica,
}

impl Troubles {
    /// Whether there is any.
    pub fn any(&self) -> bool {
        *self != Troubles::default()
    }
}

/// Bytes on disk with a wrong checksum.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DamageReport {
    /// How many places are damaged.
    pub places: usize,
    /// The file of the first of them.
    pub file: String,
    /// The position of its first wrong byte.
    pub position: u64,
}

/// The disk has less free space than `storage.min_free_bytes`, so produce is refused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LowSpace {
    /// The data directory.
    pub directory: String,
    /// The free bytes of its file system.
    pub free_bytes: u64,
    /// What must stay free: `storage.min_free_bytes`.
    pub min_free_bytes: u64,
    /// How much must be free before produce is accepted again.
    pub resume_bytes: u64,
}

/// Another cluster takes this node for one of its own. Usually the node has lost its data directory
/// and has founded a second cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OtherCluster {
    /// The id of that cluster.
    pub cluster_id: String,
    /// The `cluster.address` of its node that has called.
    pub address: String,
}

impl fmt::Display for OtherCluster {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Both come from the network.
        let id = self.cluster_id.escape_debug();
        let address = self.address.escape_debug();
        write!(
            out,
            "a node of another cluster ({id}, at {address}) takes this node for a member of it, and does not see the records written here; if this node has lost its data directory, save these records, and start it with an empty directory and cluster.seeds={address}; otherwise remove it from that cluster, or choose another cluster.address"
        )
    }
}

impl Health {
    /// The health of a starting node with this many cores.
    pub fn new(cores: usize) -> Self {
        Self {
            state: AtomicU8::new(State::Starting as u8),
            cores: (0..cores).map(|_| CoreHealth::default()).collect(),
            other_cluster: Mutex::default(),
            peers: Mutex::default(),
            metadata_writes: AtomicU64::default(),
        }
    }

    /// Moves to another state.
    pub fn set(&self, state: State) {
        self.state.store(state as u8, Relaxed);
    }

    /// Moves between [`State::Ready`] and [`State::CutOff`]. Any other state stays.
    pub fn set_cut_off(&self, is_cut_off: bool) {
        self.switch(State::Ready, State::CutOff, is_cut_off);
    }

    /// The same between [`State::AwaitingController`] and [`State::AwaitingPeers`].
    pub fn set_unreached(&self, is_unreached: bool) {
        self.switch(
            State::AwaitingController,
            State::AwaitingPeers,
            is_unreached,
        );
    }

    fn switch(&self, off: State, on: State, is_on: bool) {
        let (from, to) = if is_on { (off, on) } else { (on, off) };
        let _ = self
            .state
            .compare_exchange(from as u8, to as u8, Relaxed, Relaxed);
    }

    /// The current state.
    pub fn state(&self) -> State {
        State::from_number(self.state.load(Relaxed))
    }

    /// Records a sign of life of a core. Called about twice a second.
    pub fn beat(&self, core: usize) {
        if let Some(core) = self.cores.get(core) {
            core.beats.fetch_add(1, Relaxed);
        }
    }

    /// Records that a core has stopped, so its silence is expected.
    pub fn end(&self, core: usize) {
        if let Some(core) = self.cores.get(core) {
            core.ended.store(true, Relaxed);
        }
    }

    /// The cores that are stalled.
    pub fn stalled(&self) -> Vec<usize> {
        let stalled =
            |(index, core): (usize, &CoreHealth)| core.stalled.load(Relaxed).then_some(index);
        self.cores.iter().enumerate().filter_map(stalled).collect()
    }

    /// Replaces the problems of a core.
    pub fn set_troubles(&self, core: usize, troubles: Troubles) {
        let Some(core) = self.cores.get(core) else {
            return;
        };
        let degraded = troubles.any();
        if core.degraded.load(Relaxed) || degraded {
            *core.troubles.lock().unwrap_or_else(PoisonError::into_inner) = troubles;
            core.degraded.store(degraded, Relaxed);
        }
    }

    /// The problems of all cores: the total damage with the first place, and the lowest free space.
    pub fn troubles(&self) -> Troubles {
        let degraded = self.cores.iter().filter(|core| core.degraded.load(Relaxed));
        let mut all = Troubles::default();
        for core in degraded {
            let own = core.troubles.lock().unwrap_or_else(PoisonError::into_inner);
            match (&mut all.damage, &own.damage) {
                (Some(all), Some(more)) => all.places += more.places,
                (first, own) => *first = first.take().or_else(|| own.clone()),
            }
            all.clock_jump_ms = all.clock_jump_ms.or(own.clock_jump_ms);
            all.failed_disks.extend(own.failed_disks.iter().cloned());
            all.hung_disks.extend(own.hung_disks.iter().cloned());
            for one in &own.partitions {
                match all.partitions.iter_mut().find(|it| it.kind == one.kind) {
                    Some(same) => same.count += one.count,
                    None => all.partitions.push(one.clone()),
                }
            }
            let spaces = [all.low_space.take(), own.low_space.clone()];
            let low = spaces.into_iter().flatten();
            all.low_space = low.min_by_key(|low| low.free_bytes);
        }
        all.hung_disks.sort_unstable();
        all.hung_disks.dedup();
        all
    }

    /// Records that a write of the metadata begins, or ends.
    pub fn note_metadata_write(&self) {
        self.metadata_writes.fetch_add(1, Relaxed);
    }

    /// A number that identifies the running write of the metadata, if there is one.
    pub fn metadata_write(&self) -> Option<u64> {
        Some(self.metadata_writes.load(Relaxed)).filter(|count| count % 2 == 1)
    }

    /// Records whether another cluster calls this node.
    pub fn set_other_cluster(&self, other: Option<OtherCluster>) {
        *self
            .other_cluster
            .lock()
            .unwrap_or_else(PoisonError::into_inner) = other;
    }

    /// Another cluster that calls this node.
    pub fn other_cluster(&self) -> Option<OtherCluster> {
        self.other_cluster
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .clone()
    }

    /// Records what the node has found about its peers.
    pub fn set_peers(&self, troubles: PeerTroubles) {
        *self.peers.lock().unwrap_or_else(PoisonError::into_inner) = troubles;
    }

    /// What it has found.
    pub fn peers(&self) -> PeerTroubles {
        let peers = self.peers.lock();
        peers.unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// How many cores there are.
    pub fn cores(&self) -> usize {
        self.cores.len()
    }

    /// Whether the process is healthy: no core is stalled.
    pub fn is_live(&self) -> bool {
        self.stalled().is_empty()
    }

    /// Whether clients should be sent here.
    pub fn is_ready(&self) -> bool {
        self.state() == State::Ready && self.stalled().is_empty()
    }
}

/// A change since the last check of the cores.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Change {
    /// The core has been silent for too long.
    Stalled(usize),
    /// A stalled core reports again.
    Recovered(usize),
}

/// Watches the signs of life. Lives on the ops thread.
#[derive(Debug)]
pub struct Watch {
    seen: Vec<LastBeat>,
}

#[derive(Copy, Clone, Debug)]
struct LastBeat {
    beats: u64,
    changed_at: Duration,
}

impl Watch {
    /// Begins to watch the cores of `health`.
    pub fn new(health: &Health, now: Duration) -> Self {
        Self {
            seen: vec![
                LastBeat {
                    beats: 0,
                    changed_at: now
                };
                health.cores()
            ],
        }
    }

    /// Checks every core. Before the node serves, cores read their logs without pauses, so a core
    /// is checked only from its first sign of life on.
    pub fn look(&mut self, health: &Health, now: Duration) -> Vec<Change> {
        let judged = matches!(
            health.state(),
            State::Ready | State::Draining | State::CutOff
        );
        let mut changes = Vec::new();
        for (index, (seen, core)) in self.seen.iter_mut().zip(&health.cores).enumerate() {
            let beats = core.beats.load(Relaxed);
            if beats != seen.beats || beats == 0 || !judged || core.ended.load(Relaxed) {
                *seen = LastBeat {
                    beats,
                    changed_at: now,
                };
            }
            let stalled = now.saturating_sub(seen.changed_at) > STALL_LIMIT;
            match (core.stalled.swap(stalled, Relaxed), stalled) {
                (false, true) => changes.push(Change::Stalled(index)),
                (true, false) => changes.push(Change::Recovered(index)),
                (false, false) | (true, true) => {}
            }
        }
        changes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_silent_core_is_stalled_until_it_moves() {
        // Proves: only the silent core is named, once, and a beat clears it.
        let health = Health::new(2);
        health.set(State::Ready);
        let mut watch = Watch::new(&health, at(0));
        health.beat(0);
        health.beat(1);
        assert_eq!(watch.look(&health, at(1)), []);
        health.beat(1);
        assert_eq!(watch.look(&health, at(6)), []);
        health.beat(1);
        assert_eq!(watch.look(&health, at(7)), [Change::Stalled(0)]);
        assert_eq!(watch.look(&health, at(8)), []);
        assert_eq!(
            (health.stalled(), health.is_live(), health.is_ready()),
            (vec![0], false, false)
        );
        health.beat(0);
        assert_eq!(watch.look(&health, at(9)), [Change::Recovered(0)]);
        assert!(health.is_live() && health.is_ready());
    }

    #[test]
    fn a_core_that_has_ended_is_silent_by_right() {
        // Proves that while a node stops, a silent core counts as stalled only if it has not ended.
        let health = Health::new(2);
        health.set(State::Draining);
        let mut watch = Watch::new(&health, at(0));
        health.beat(0);
        health.beat(1);
        assert_eq!(watch.look(&health, at(1)), []);
        health.end(1);
        assert_eq!(watch.look(&health, at(7)), [Change::Stalled(0)]);
        assert_eq!(health.stalled(), [0]);
    }

    #[test]
    fn recovery_may_take_long() {
        // Proves: a node that replays for minutes is alive and not ready, and that this time does
        // not count as a stall.
        let health = Health::new(1);
        health.set(State::Recovering);
        let mut watch = Watch::new(&health, at(0));
        assert_eq!(watch.look(&health, at(600)), []);
        assert!(health.is_live() && !health.is_ready());
        health.set(State::Ready);
        assert_eq!(watch.look(&health, at(601)), []);
        assert!(health.is_ready());
    }

    #[test]
    fn troubles_are_reported_until_they_are_gone() {
        // Proves that the troubles of all cores form one report and change neither liveness nor
        // readiness. A new damaged place is reported even if the count stays the same. The report
        // clears when no core has a trouble.
        let health = Health::new(2);
        health.set(State::Ready);
        let damage = |places, file: &str| {
            Some(DamageReport {
                places,
                file: file.to_owned(),
                position: 7,
            })
        };
        let low = |free_bytes| {
            Some(LowSpace {
                directory: "/data".to_owned(),
                free_bytes,
                min_free_bytes: 80,
                resume_bytes: 90,
            })
        };
        let steps = [
            ((0, damage(1, "a"), None), (damage(1, "a"), None)),
            ((1, damage(2, "b"), low(9)), (damage(3, "a"), low(9))),
            ((0, damage(1, "c"), low(7)), (damage(3, "c"), low(7))),
            ((1, damage(2, "b"), low(5)), (damage(3, "c"), low(5))),
            ((0, None, None), (damage(2, "b"), low(5))),
            ((1, None, low(6)), (None, low(6))),
            ((1, None, None), (None, None)),
        ];
        for (step, ((core, damage, low_space), (all_damage, all_low))) in
            steps.into_iter().enumerate()
        {
            health.set_troubles(
                core,
                Troubles {
                    damage,
                    low_space,
                    ..Troubles::default()
                },
            );
            let all = health.troubles();
            assert_eq!(
                (all.damage, all.low_space),
                (all_damage, all_low),
                "step {step}"
            );
            assert!(health.is_live() && health.is_ready(), "step {step}");
        }
    }

    #[test]
    fn states_survive_their_number() {
        // Proves: the number in the atomic and the state are one to one.
        for number in 0..=State::Held as u8 {
            assert_eq!(State::from_number(number) as u8, number);
        }
    }
}
