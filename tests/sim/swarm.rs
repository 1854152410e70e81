//! What a seed draws before it begins: the operations, their rates and sizes, and the faults. Each
//! seed has its own mix and leaves much out, because a fault that is always present hides what
//! happens without it.

mod features;

use std::time::Duration;

use streambus_settings::Config;

use crate::cluster::{DATA_DIR, SECOND_DIR};
use crate::dice::Dice;
use crate::history::Acks;
pub use features::*;

/// What a cluster is made with.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ClusterMix {
    /// Its nodes.
    pub(crate) nodes: u8,
    /// How many of them vote.
    voters: u8,
    /// The nodes are in these racks in turn.
    racks: usize,
    /// Whether the controller replaces what is dead at once.
    heals: bool,
    /// See [`has_snapshots`].
    has_snapshots: bool,
    /// The replicas of each partition.
    pub(crate) replicas: i16,
    /// `min.insync.replicas` of all topics.
    pub(crate) in_sync_min: usize,
    /// How long a replica may lag before it leaves the ISR.
    pub(crate) lag_max_ms: i64,
    /// The longest pause between two reassignments of partitions; `None` for no reassignments.
    pub(crate) reassignments_pause_max: Option<Duration>,
}

impl ClusterMix {
    fn draw(work: &Dice) -> ClusterMix {
        let pause = work.time(200, 3_000);
        let nodes = *work.one_of(&[3, 3, 3, 5]);
        ClusterMix {
            nodes,
            voters: nodes,
            racks: nodes.into(),
            heals: false,
            has_snapshots: false,
            replicas: *work.one_of(&[2, 3, 3, 3]),
            in_sync_min: work.count(1, 2),
            lag_max_ms: *work.one_of(&[1_000, 10_000]),
            reassignments_pause_max: work.percent(30).then_some(pause),
        }
    }

    /// The same for a mixed seed.
    fn mixed(mut self, seed: u64) -> ClusterMix {
        let mut nodes = self.nodes.max(3 + u8::from(mixes(seed, "spare", 30)));
        if is_sparse(seed) {
            nodes = 5;
            self.replicas = 2;
            self.in_sync_min = 1;
        }
        let has_pairs = is_lean(seed) || restores_one_of_two(seed);
        ClusterMix {
            nodes,
            voters: if nodes == 5 && mixes(seed, "voters", 50) {
                5
            } else {
                3
            },
            racks: if mixes(seed, "racks", 50) {
                3
            } else {
                nodes.into()
            },
            heals: mixes(seed, "healing", 30),
            has_snapshots: has_snapshots(seed),
            replicas: if has_pairs { 2 } else { self.replicas },
            in_sync_min: if has_pairs { 2 } else { self.in_sync_min },
            ..self
        }
    }

    /// Puts it into the settings of the node with this number.
    pub(crate) fn configure(&self, number: usize, config: &mut Config) {
        config.cluster.voters = self.voters.into();
        config.cluster.seeds.0.truncate(self.voters.into());
        config.node.rack = Some(format!("rack-{}", number % self.racks));
        if self.heals {
            config.cluster.heal_after_ms = 1;
        }
        if self.has_snapshots {
            config.data.metadata_log_bytes = 32 << 10;
        }
        // Only one node may lose records. The faults choose it.
        config.cluster.repair_at_start = false;
        config.cluster.replica_lag_max_ms = self.lag_max_ms;
        // Few partitions, so that each sees the faults, and a seed takes little time.
        config.groups.offsets_topic_num_partitions = 3;
        config.transactions.state_log_num_partitions = 3;
    }
}

/// What each node is made with.
#[derive(Debug, Clone, Copy)]
#[expect(clippy::struct_excessive_bools, reason = "each trait is there or not")]
pub(crate) struct NodeMix {
    /// Whether every other lane is on a second disk.
    pub(crate) has_two_disks: bool,
    /// Cores at the first start.
    pub(crate) cores: usize,
    /// Lanes, for good.
    pub(crate) lanes: usize,
    /// Whether clients begin at the listener that shows each core.
    pub(crate) shows_cores: bool,
    /// Bytes of a write-ahead log file.
    pub(crate) wal_file_bytes: u64,
    /// Bytes at which a memtable is flushed.
    pub(crate) memtable_bytes: usize,
    /// Bytes of memtables that stay in memory when they are flushed.
    pub(crate) memtables_kept_bytes: usize,
    /// Bytes of a commit, at most.
    pub(crate) commit_bytes_max: usize,
    /// Bytes of a table's block.
    pub(crate) block_bytes: usize,
    /// Whether any commits count as bulk work, so that log files become tables.
    pub(crate) adopts: bool,
    /// Whether deleted records are erased every second.
    pub(crate) erases: bool,
    /// How often records are looked at that go by age or by key, if not as seldom as by default.
    pub(crate) retention_check_interval_ms: Option<u64>,
    /// Bytes of requests, and of responses, that a core holds, if not as many as by default.
    pub(crate) client_bytes_max: Option<usize>,
}

/// The largest batch: within the smallest commit.
const MESSAGE_BYTES_MAX: usize = 12 << 10;

impl NodeMix {
    /// Puts it into a node's settings.
    pub(crate) fn configure(&self, config: &mut Config) {
        config.node.cores = self.cores;
        config.data.lanes = self.lanes;
        if self.has_two_disks {
            // The controller then moves replicas too, between faults.
            config.cluster.heal_after_ms = self.adopts.into();
            config.data.dirs.0 = vec![DATA_DIR.to_owned(), SECOND_DIR.to_owned()];
        }
        config.storage.wal_file_bytes = self.wal_file_bytes;
        config.storage.memtable_bytes = self.memtable_bytes;
        config.storage.memtables_kept_bytes = Some(self.memtables_kept_bytes);
        config.storage.commit_bytes_max = self.commit_bytes_max;
        config.storage.block_bytes = self.block_bytes;
        // Small enough to be full at times, and to wrap around often.
        config.storage.crash_buffer_bytes = 2 * self.commit_bytes_max;
        if self.adopts {
            config.storage.write_once_commit_bytes_min = 0;
            config.storage.write_once_run_bytes_min = 0;
            config.storage.unmerged_index_bytes = Some(self.memtables_kept_bytes.min(1_024));
        }
        if self.erases {
            config.storage.erase_deadline_ms = 2_000;
        }
        if let Some(bytes) = self.client_bytes_max {
            config.limits.in_flight_bytes_per_core_max = bytes;
            config.limits.fetch_bytes_per_core_max = bytes;
        }
        config.storage.min_free_bytes = MIN_FREE_BYTES;
        config.topic_defaults.message_max_bytes = MESSAGE_BYTES_MAX;
        if let Some(interval) = self.retention_check_interval_ms {
            config.topics.retention_check_interval_ms = interval;
        }
        config.topics.auto_create_topics_enable = false;
        config.shutdown.drain_timeout_ms = 1_000;
        // Members come, go and fail within seconds.
        config.groups.initial_rebalance_delay_ms = 50;
        config.groups.min_session_timeout_ms = 1;
        config.groups.consumer_min_session_timeout_ms = 1;
        config.groups.consumer_min_heartbeat_interval_ms = 50;
        config.group_defaults.consumer_session_timeout_ms = 1_000;
        config.group_defaults.consumer_heartbeat_interval_ms = 200;
        config.group_defaults.consumer_assignment_interval_ms = 100;
        config.groups.streams_min_session_timeout_ms = 1;
        config.groups.streams_min_heartbeat_interval_ms = 50;
        config.group_defaults.streams_session_timeout_ms = 1_000;
        config.group_defaults.streams_heartbeat_interval_ms = 200;
        config.group_defaults.streams_assignment_interval_ms = 100;
        config.group_defaults.streams_initial_rebalance_delay_ms = 50;
        config.group_defaults.streams_num_standby_replicas = 1;
    }
}

/// Free bytes below which a node takes no records.
pub(crate) const MIN_FREE_BYTES: u64 = 1 << 20;

/// How one producer works.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ProducerMix {
    /// What it asks for.
    pub(crate) acks: Acks,
    /// Whether the broker can distinguish a retry from a new record.
    pub(crate) idempotent: bool,
    /// The largest record.
    pub(crate) record_bytes_max: usize,
    /// The most records that it begins at once.
    pub(crate) burst_max: usize,
    /// The longest pause between two bursts.
    pub(crate) pause_max: Duration,
}

/// A topic that is there from the beginning.
#[derive(Debug, Clone)]
pub(crate) struct TopicMix {
    /// Its partitions.
    pub(crate) partitions: i32,
    /// Its settings.
    pub(crate) configs: Vec<(&'static str, String)>,
}

/// What goes wrong, and how often.
#[derive(Debug, Clone)]
pub(crate) struct FaultMix {
    /// The kinds that may happen.
    pub(crate) kinds: Vec<FaultKind>,
    /// The longest pause between two.
    pub(crate) pause_max: Duration,
    /// The longest that the node stays down.
    pub(crate) down_max: Duration,
    /// Chances that hold as long as the seed has faults, of a million.
    pub(crate) short_io_per_million: u32,
    /// Whether the last writes of a killed process arrive late.
    pub(crate) has_late_writes: bool,
}

/// A kind of fault.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FaultKind {
    /// `kill -9`, at any poll.
    KillProcess,
    /// Power loss, at any poll.
    KillPower,
    /// A stop in good order.
    Stop,
    /// A task of the broker panics.
    Panic,
    /// A sync fails, and the next one does not.
    FailSync,
    /// Writes fail.
    FailWrites,
    /// Reads fail for a while.
    FailReads,
    /// The disk is full for a while.
    NoSpace,
    /// The disk is slow for a while.
    SlowDisk,
    /// Connections break.
    Reset,
    /// One end of a connection forgets it.
    HalfOpen,
    /// Nothing passes for a while, one way or both.
    Partition,
    /// The network loses packets for a while.
    Loss,
    /// Bytes come in small pieces for a while.
    TinyChunks,
    /// A core stands still.
    Stall,
    /// The wall clock jumps.
    Clock,
    /// A bit rots.
    Rot,
    /// A sector lies over another.
    Misplace,
    /// A sector can't be read.
    Unreadable,
    /// Files are not opened, removed or renamed for a while.
    FailNames,
    /// A sync finds no space.
    SyncNoSpace,
    /// A node of a cluster reaches no other node for a while, or is not reached. Clients reach it.
    Isolate,
    /// All nodes of a cluster lose their power at once, while the disk of one lags behind.
    Blackout,
    /// All processes are killed while their disks are far behind.
    KillAll,
    /// A node of a cluster loses its disk. Once in a seed.
    Wipe,
    /// Two nodes do not reach each other, for a while or until the faults end.
    CutLink,
    /// The link between two nodes is slow for a while, so that followers lag.
    SlowLink,
    /// A node of a cluster stays down for seconds.
    Outage,
}

/// Every kind that a healthy disk meets.
pub(crate) const ALL_KINDS: [FaultKind; 16] = [
    FaultKind::KillProcess,
    FaultKind::KillPower,
    FaultKind::Stop,
    FaultKind::Panic,
    FaultKind::FailSync,
    FaultKind::FailWrites,
    FaultKind::FailReads,
    FaultKind::NoSpace,
    FaultKind::SlowDisk,
    FaultKind::Reset,
    FaultKind::HalfOpen,
    FaultKind::Partition,
    FaultKind::Loss,
    FaultKind::TinyChunks,
    FaultKind::Stall,
    FaultKind::Clock,
];

/// Faults that destroy bytes. The simulator keeps one good copy and restores it after a while, as a
/// replica or a backup would. Until then no wrong byte may be served or built upon.
const DECAY: [FaultKind; 2] = [FaultKind::Rot, FaultKind::Misplace];

/// Faults in which the disk returns errors: it refuses access, permanently or for a while, or has
/// no space for writes that it accepted.
const REFUSAL: [FaultKind; 3] = [
    FaultKind::Unreadable,
    FaultKind::FailNames,
    FaultKind::SyncNoSpace,
];

/// What such a topic is made with, beside what was drawn: it is compacted while the seed works, and
/// its tombstones go at once, soon or not at all.
fn compaction(seed: u64, topic: usize) -> Vec<(&'static str, String)> {
    let turn = usize::try_from(seed / COMPACTS_ONE_OF).unwrap_or_default() + topic;
    let turn = if forgets_quickly(seed) { 0 } else { turn };
    let policy = ["compact", "compact", "compact,delete", "delete"][turn % 4];
    let delete_retention_ms = ["0", "300", "3600000"][turn % 3];
    let max_lag_ms = ["100", "1000", "9223372036854775807"][turn / 4 % 3];
    vec![
        ("cleanup.policy", policy.to_owned()),
        ("delete.retention.ms", delete_retention_ms.to_owned()),
        ("max.compaction.lag.ms", max_lag_ms.to_owned()),
        ("min.cleanable.dirty.ratio", "0.01".to_owned()),
    ]
}

/// Topics use their own codec in one of this many seeds, also chosen by number.
const OWN_CODEC_ONE_OF: u64 = 5;

/// The codec that a topic compresses its batches with; most leave them to their producers.
fn own_codec(seed: u64, topic: usize) -> Option<(&'static str, String)> {
    let turn = usize::try_from(seed / OWN_CODEC_ONE_OF).unwrap_or_default() + topic;
    let codec = ["gzip", "snappy", "lz4", "zstd"][turn % 4];
    (seed % OWN_CODEC_ONE_OF == 2).then(|| ("compression.type", codec.to_owned()))
}

/// Everything that one seed draws before it begins.
#[derive(Debug, Clone)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each kind of work is there or not"
)]
pub(crate) struct Mix {
    /// Each node.
    pub(crate) node: NodeMix,
    /// `None` for a node that is alone.
    pub(crate) cluster: Option<ClusterMix>,
    /// Topics that stay.
    pub(crate) topics: Vec<TopicMix>,
    /// Producers.
    pub(crate) producers: Vec<ProducerMix>,
    /// Readers.
    pub(crate) readers: usize,
    /// The longest pause between two looks at a log's bounds; `None` for no looks.
    pub(crate) offsets_pause_max: Option<Duration>,
    /// The longest pause between two removals of old records; `None` for none.
    pub(crate) delete_records_pause_max: Option<Duration>,
    /// The longest pause between the making and the deletion of topics; `None` for none.
    pub(crate) topics_pause_max: Option<Duration>,
    /// Whether a crowd of fetches waits for records that never come.
    pub(crate) has_crowd: bool,
    /// Whether groups commit offsets. The offsets topic stays when all other topics are deleted.
    pub(crate) has_commits: bool,
    /// Whether groups have members, which read the topics that stay.
    pub(crate) has_members: bool,
    /// Whether clients write in transactions. The internal topics of transactions stay, too.
    pub(crate) has_transactions: bool,
    /// Whether members of a group share what transactions copy.
    pub(crate) has_sharers: bool,
    /// Whether a restart may change the number of cores.
    pub(crate) cores_change: bool,
    /// Whether a disk goes back in time, after the other faults.
    pub(crate) restores: bool,
    /// Whether the topics that stay have `write.caching`.
    pub(crate) caches: bool,
    /// What goes wrong.
    pub(crate) faults: FaultMix,
    /// How long there is work and faults.
    pub(crate) length: Duration,
}

impl Mix {
    /// Whether the broker's own topic of committed offsets is there.
    pub(crate) fn has_groups(&self) -> bool {
        self.has_commits || self.has_members
    }

    /// Has answers get lost while a producer has several stored batches in flight.
    fn lose_answers(&mut self) {
        self.producers[0] = ProducerMix {
            acks: Acks::All,
            idempotent: true,
            record_bytes_max: 2_000,
            burst_max: 10,
            pause_max: Duration::from_millis(10),
        };
        let kinds = [FaultKind::Reset, FaultKind::Reset, FaultKind::SlowDisk];
        self.faults.kinds.extend(kinds);
        self.faults.pause_max = Duration::from_millis(200);
    }

    /// Draws a mix: the work from one stream, the faults from the other.
    pub(crate) fn draw(seed: u64, work: &Dice, faults: &Dice) -> Mix {
        let cores = work.count(1, 3);
        let optional = |percent, low, high| {
            let pause = work.time(low, high);
            work.percent(percent).then_some(pause)
        };
        let with_compaction = |number: usize| {
            let mut topic = topic(work);
            if compacts(seed) {
                topic.configs.extend(compaction(seed, number));
            }
            topic.configs.extend(own_codec(seed, number));
            topic
        };
        let mut mix = Mix {
            node: node(seed, work, cores),
            cluster: None,
            topics: (0..work.count(1, 3)).map(with_compaction).collect(),
            producers: (0..work.count(1, 4)).map(|_| producer(work)).collect(),
            readers: work.count(0, 2),
            offsets_pause_max: optional(50, 20, 500),
            delete_records_pause_max: optional(30, 100, 1_000),
            topics_pause_max: optional(30, 100, 2_000),
            has_crowd: has_crowd(seed),
            has_commits: has_commits(seed),
            has_members: has_members(seed),
            has_transactions: has_transactions(seed),
            has_sharers: has_sharers(seed),
            cores_change: work.percent(30),
            restores: false,
            caches: caches(seed),
            faults: fault_mix(seed, faults),
            length: work.time(1_500, 6_000),
        };
        // A checker sees a skipped record only in a topic that keeps them all.
        if (has_share_group(seed) && seed.is_multiple_of(2)) || repeats(seed) {
            mix.topics[0].configs.clear();
            mix.delete_records_pause_max = None;
        }
        if repeats(seed) {
            mix.lose_answers();
        }
        if seed >= FIRST_CLUSTER_SEED {
            let mut cluster = ClusterMix::draw(work);
            if is_mixed(seed) {
                cluster = cluster.mixed(seed);
            }
            mix.make_cluster(cluster, faults);
            if is_mixed(seed) {
                mix.faults.kinds.push(FaultKind::Outage);
                mix.faults
                    .kinds
                    .extend(is_lean(seed).then_some(FaultKind::Wipe));
            }
            if (has_two_disks(seed) && !is_mixed(seed)) || restores_one_of_two(seed) {
                mix.faults.kinds.retain(|kind| *kind != FaultKind::Wipe);
            }
            // Only one disk may lose records, and only if another one has each committed record.
            let is_wiped = mix.faults.kinds.contains(&FaultKind::Wipe);
            mix.restores = may_restore(seed) && cluster.in_sync_min > 1 && !is_wiped;
            if removes_a_node(seed) || strands(seed) {
                mix.faults.kinds.retain(|kind| *kind != FaultKind::Wipe);
                mix.restores = false;
            }
            if mix.caches {
                mix.make_caching(cluster);
            }
            if has_majority(seed) {
                mix.make_majority(mix.cluster.unwrap_or(cluster), seed);
            }
        }
        if caches_locally(seed) {
            mix.make_caching_local();
        }
        mix
    }

    fn make_caching_local(&mut self) {
        let kinds = &mut self.faults.kinds;
        // A batch is only in the crash buffer while it waits for a slow commit.
        kinds.extend([
            FaultKind::KillAll,
            FaultKind::KillProcess,
            FaultKind::SlowDisk,
        ]);
        if self.cluster.is_none() {
            kinds.retain(|kind| *kind != FaultKind::KillPower);
        }
        for topic in &mut self.topics {
            topic.configs.retain(|(name, _)| *name != "write.caching");
            if !topic
                .configs
                .iter()
                .any(|(name, _)| *name == "commit.quorum")
            {
                topic.configs.push(("write.caching", "local".to_owned()));
            }
        }
    }

    fn make_majority(&mut self, cluster: ClusterMix, seed: u64) {
        let replicas = [3, cluster.nodes.into()][usize::from(seed.is_multiple_of(2))];
        self.cluster = Some(ClusterMix {
            replicas,
            ..cluster
        });
        let kinds = [
            FaultKind::SlowLink,
            FaultKind::SlowLink,
            FaultKind::CutLink,
            FaultKind::KillPower,
        ];
        self.faults.kinds.extend(kinds);
        // No topic may have both, so the first one keeps its caching.
        for topic in self.topics.iter_mut().skip(self.caches.into()) {
            topic.configs.retain(|(name, _)| *name != "write.caching");
            topic.configs.push(("commit.quorum", "majority".to_owned()));
        }
    }

    fn make_caching(&mut self, cluster: ClusterMix) {
        self.cluster = Some(ClusterMix {
            in_sync_min: 2,
            ..cluster
        });
        self.restores = false;
        self.faults
            .kinds
            .retain(|kind| *kind != FaultKind::Blackout);
        self.faults
            .kinds
            .extend([FaultKind::SlowDisk, FaultKind::KillPower]);
        for topic in &mut self.topics {
            topic.configs.push(("write.caching", "true".to_owned()));
        }
    }

    fn make_cluster(&mut self, cluster: ClusterMix, faults: &Dice) {
        self.cluster = Some(cluster);
        // An election takes about a second, and a seed should see several. The load stays the same.
        self.length *= 2;
        self.faults.down_max *= 3;
        for producer in &mut self.producers {
            producer.pause_max *= 3;
        }
        let kinds = &mut self.faults.kinds;
        if kinds.is_empty() {
            return;
        }
        // A disk may be lost only if another one has each committed record.
        let wipe = if cluster.in_sync_min > 1 { 30 } else { 0 };
        for (kind, percent) in [
            (FaultKind::Isolate, 70),
            (FaultKind::KillPower, 50),
            (FaultKind::Blackout, 50),
            (FaultKind::Wipe, wipe),
        ] {
            kinds.extend(faults.percent(percent).then_some(kind));
        }
    }
}

fn node(seed: u64, work: &Dice, cores: usize) -> NodeMix {
    // Not drawn, so that what seeds from before draw is what it was.
    let memtables_kept = match seed % 3 {
        0 => 0,
        1 => 1,
        _ => 4,
    };
    let wal_file_bytes = *work.one_of(&[128 << 10, 256 << 10, 512 << 10]);
    let memtable_bytes = *work.one_of(&[64 << 10, 128 << 10, 384 << 10]);
    let lanes = work.count(1, 3) + usize::from(has_two_disks(seed));
    let crowded = has_crowd(seed);
    NodeMix {
        has_two_disks: has_two_disks(seed),
        cores: if crowded { 2 } else { cores },
        lanes: if crowded { lanes.max(2) } else { lanes },
        shows_cores: work.percent(60),
        wal_file_bytes,
        memtable_bytes,
        memtables_kept_bytes: memtables_kept * memtable_bytes,
        commit_bytes_max: *work.one_of(&[16 << 10, 32 << 10, 64 << 10]),
        block_bytes: *work.one_of(&[4 << 10, 16 << 10]),
        // Other choices go by smaller primes, so these meet all of them.
        adopts: seed % 13 >= 7,
        erases: seed % 17 >= 13,
        retention_check_interval_ms: compacts(seed).then_some(200),
        client_bytes_max: client_bytes_max(seed),
    }
}

fn topic(work: &Dice) -> TopicMix {
    let mut configs = Vec::new();
    if work.percent(25) {
        configs.push(("retention.ms", work.between(500, 20_000).to_string()));
    }
    if work.percent(15) {
        configs.push(("retention.bytes", work.between(1_000, 200_000).to_string()));
    }
    if work.percent(20) {
        configs.push(("message.timestamp.type", "LogAppendTime".to_owned()));
    }
    TopicMix {
        partitions: i32::try_from(work.between(1, 5)).expect("at most 5"),
        configs,
    }
}

fn producer(work: &Dice) -> ProducerMix {
    let (acks, idempotent) = *work.one_of(&[
        (Acks::All, true),
        (Acks::All, true),
        (Acks::All, false),
        (Acks::Leader, false),
        (Acks::None, false),
    ]);
    ProducerMix {
        acks,
        idempotent,
        record_bytes_max: *work.one_of(&[20, 200, 2_000, 6_000]),
        burst_max: *work.one_of(&[1, 3, 10, 40]),
        pause_max: work.time(2, 120),
    }
}

fn fault_mix(seed: u64, faults: &Dice) -> FaultMix {
    // One seed in eight runs without: what fails there fails for everybody.
    let share = if faults.percent(12) {
        0
    } else {
        *faults.one_of(&[10, 25, 50])
    };
    let drawn = ALL_KINDS.into_iter().filter(|_| faults.percent(share));
    let mut kinds: Vec<FaultKind> = drawn.collect();
    if decays(seed) {
        kinds.extend(DECAY);
    }
    if refuses(seed) {
        kinds.extend(REFUSAL);
    }
    if has_two_disks(seed) {
        kinds.extend([FaultKind::FailSync, FaultKind::FailWrites]);
    }
    FaultMix {
        kinds,
        pause_max: faults.time(100, 1_500),
        down_max: faults.time(0, 1_000),
        has_late_writes: seed % 19 >= 14,
        short_io_per_million: if share > 0 && faults.percent(30) {
            u32::try_from(faults.between(1, 50_000)).expect("a small number")
        } else {
            0
        },
    }
}
