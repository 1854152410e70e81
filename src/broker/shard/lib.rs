//! What one core owns: its lanes, the partitions on them, and its copy of the metadata image.
//!
//! Everything here runs on that core. State is borrowed only between two `.await`s, never across
//! one. After an `.await`, the partition is looked up again, because it may be gone.
//!
//! [`Shard`] is made of parts. Each part is a type with private fields, and holds the other parts
//! that it needs. A function takes the parts that it uses. Only an **ask**, which is a request from
//! one core to another, gets the whole shard.
//!
//! | To find out | Look in | Parts |
//! |---|---|---|
//! | which part needs which | `parts` | |
//! | what the metadata say | `image` | `CoreImage` |
//! | what one core can ask another | `asks` | `Messenger` |
//! | how a batch gets into a log | `append`, `inspect`, `scans`, `validation`, `verify` | `Appender`, `Verifier`, `SchemaChecks`, `KnownProducers` |
//! | how a transaction ends in a log | `asks/write_markers` | `MarkerWriter` |
//! | how anyone reads records | `reader` | `PartitionReader` |
//! | what a fetch may see | `asks/read` | `Fetcher` |
//! | how a view is filtered | `views` | `ViewReads` |
//! | which partitions are here, and who leads them | `hosted`, `roles`, `lease` | `Partitions`, `Hosting`, `Observers`, `NodeLease` |
//! | when the log of a removed replica is deleted | `hosted/former` | `FormerReplicas` |
//! | which clock expires data and tokens | `clock` | `CoreClock` |
//! | which disks there are | `lanes`, `lane_owner`, `upkeep/space`, `disk_failures` | `Lanes`, `Space` |
//! | how a partition gets to other nodes | [`replicas`] | `LeaderSide`, `FollowerSide`, `LogChecks`, `LogCuts`, `CacheMarks` |
//! | how a replica is copied again beside its old log | `replicas/second_logs` | `SecondLogs` |
//! | how a mirror is written, switched and truncated | `asks/append_mirrored`, `asks/settle_mirror` | `MirrorWriter` |
//! | how backups and links get ends that no transaction crosses | [`cut`] | |
//! | how a replica gets to another core or disk | `core_moves` | `CoreMoves`, `Copies` |
//! | how records get to an object store and back | `tiers` | `TierKeeper`, `Tiers`, `TieredLog` |
//! | what other nodes are asked | [`remote`], [`remote_asks`] | `NodeConnections` |
//! | how records are lent to share groups | [`shares`] | `CoreShares` |
//! | which ACLs there are | `rights` | `Rights` |
//! | what tenants and clients may spend | `quotas` | `CoreQuotas` |
//! | who waits for a commit or for records | `waiters` | |
//! | what a core does in the background | `upkeep` | `Retention`, `TombstoneKeeper`, `InSyncKeeper`, `Checkpoints` |
//! | how long work yields to other clients | `long_work` | |

// The futures that answer other cores nest deeper than the default allows.
#![recursion_limit = "256"]
#![forbid(unsafe_code)]

mod append;
pub mod asks;
mod clock;
mod commit_times;
mod conditions;
mod contents;
pub mod core_moves;
pub mod cut;
mod departures;
mod disk_failures;
mod error;
mod hosted;
mod image;
mod inspect;
mod lane_owner;
mod lanes;
mod leader_log;
mod lease;
mod lifecycle;
mod long_work;
mod parts;
mod producers;
pub mod quotas;
mod reader;
mod refused;
pub mod remote;
pub mod remote_asks;
pub mod replicas;
mod rights;
mod roles;
mod scans;
pub mod shares;
mod tenant_header;
mod tiers;
pub mod upkeep;
mod validation;
pub mod verify;
mod views;
mod waiters;

#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use streambus_broker_control::Controller;
use streambus_metadata::tables::{CoreMove, TierHead};
use streambus_metadata::{Change, Delta, MoveStage, NodeView, Topic};
use streambus_shards::{CoreId, Mesh};
use streambus_storage::Lane;
use streambus_telemetry::{CoreMetrics, Troubles};

pub use asks::Messenger;
use asks::{AnyAnswer, AnyAsk, Fetcher};
pub use clock::CoreClock;
pub use commit_times::CommitStages;
use core_moves::{Copies, CoreMoves};
use hosted::{Hosting, Partitions, RecoveredPartitions};
pub use hosted::{keep_former_replicas, saved_producers};
pub use image::CoreImage;
use lane_owner::LaneOwner;
use lanes::Lanes;
pub use lanes::OpenedLane;
pub use leader_log::LeaderLog;
use lease::NodeLease;
pub use lifecycle::Lifecycle;
pub use long_work::LongWork;
use parts::{BaseParts, ClusterParts, CoordinatorParts, ReplicaParts, UpkeepParts, WriterParts};
use quotas::CoreQuotas;
pub(crate) use refused::RefusedBatches;
use replicas::SideLog;
pub use rights::Rights;
pub use roles::{AnswerFuture, DeletedName, LeadershipObserver};
use tiers::TierKeeper;
pub use tiers::TierStatus;
pub use upkeep::{DiskSpace, Space};
pub use upkeep::{gauge, nanos};

/// A hook with which the simulator checks deletions. The arguments are the metadata, the number of
/// a lane, the lane, and whether the lane was just opened.
pub type LaneWatch = Arc<dyn Fn(&NodeView, u16, &Lane, bool) + Send + Sync>;

/// The parts of one core. The shard itself only starts and stops them, passes on the events of the
/// metadata and the lanes, and routes asks. Each part keeps its state private.
pub struct Shard {
    mesh: Mesh<AnyAsk, AnyAnswer>,
    /// The controller. Only on core 0.
    controller: Option<Rc<Controller>>,
    /// Sends asks to cores, and commands to the controller.
    pub messenger: Messenger,
    metrics: Rc<CoreMetrics>,
    lanes: Rc<Lanes>,
    partitions: Rc<Partitions>,
    lane_watch: OnceCell<LaneWatch>,
    hosting: Rc<Hosting>,
    moves: Rc<CoreMoves>,
    copies: Rc<Copies>,
    /// This core's copy of the metadata.
    pub image: Rc<CoreImage>,
    /// The time by which data and tokens expire.
    pub clock: Rc<CoreClock>,
    /// Whether this node may lead.
    pub lease: Rc<NodeLease>,
    /// Whether the core is stopping or has failed.
    pub lifecycle: Rc<Lifecycle>,
    /// The free space on the core's disks.
    pub space: Rc<Space>,
    /// The batches that the core has refused.
    pub refused: Rc<RefusedBatches>,
    /// The ACLs, and the connections of tenants.
    pub rights: Rc<Rights>,
    /// The quotas of tenants and clients on this core.
    pub quotas: CoreQuotas,
    /// Reads records for clients and other nodes.
    pub fetcher: Fetcher,
    /// Moves records to the object store.
    pub tiers: Rc<TierKeeper>,
    /// The parts that append.
    pub writers: WriterParts,
    /// The parts that replicate.
    pub replicas: ReplicaParts,
    /// What the core knows of other nodes.
    pub cluster: ClusterParts,
    /// The parts that reach the group and transaction coordinators.
    pub coordinators: CoordinatorParts,
    /// The parts that work in the background.
    pub upkeep: UpkeepParts,
}

impl Shard {
    /// Takes over the lanes of a core, with the current image.
    ///
    /// Partitions of deleted topics are dropped. Their deletion is already durable in the metadata.
    /// Partitions of topics that the image never knew are kept and logged. A log becomes a former
    /// replica if the metadata no longer assign the partition to the log's lane.
    pub fn new(
        mesh: Mesh<AnyAsk, AnyAnswer>,
        image: NodeView,
        opened: Vec<OpenedLane>,
        controller: Option<Rc<Controller>>,
        metrics: Rc<CoreMetrics>,
        space: Space,
    ) -> Rc<Shard> {
        // Topics are sorted by name, which gives the same order on every core. So all cores select
        // the same topics for their own metric series.
        for topic in image.topics() {
            metrics.topics.begin(topic.id, &topic.name);
        }
        let mut recovered = RecoveredPartitions::default();
        let mut lanes = Lanes::default();
        let mut deleted_logs = Vec::new();
        let mut handovers = Vec::new();
        let mut former_replicas = Vec::new();
        let mut second_logs = Vec::new();
        for OpenedLane {
            number,
            lane,
            partitions,
        } in opened
        {
            for found in partitions {
                let key = found.key;
                let assigned_lane = image.place(key).map(|place| place.lane_on(image.node()));
                let has_moved = assigned_lane.is_some_and(|lane| lane != Some(number));
                let core_move = image.table::<CoreMove>().get(&(key, image.node(), number));
                // During a handover, the controller may have made this copy the replica already.
                let is_handover = core_move.is_some_and(|it| it.stage == MoveStage::HandingOver);
                if image.deleted_topics().contains(&key.topic) {
                    tracing::info!(partition = %key, "a lane has a partition that was deleted; it is dropped");
                    lanes.begin_dropping(key, number);
                    deleted_logs.push((key, number));
                } else if let Some(owner) = SideLog::owner(key) {
                    second_logs.push((owner, number));
                } else if has_moved && !is_handover {
                    former_replicas.push((number, found));
                } else {
                    if is_handover {
                        handovers.push(key);
                    }
                    recovered.insert((key, number), found);
                }
            }
            lanes.add(number, lane);
        }
        let base = BaseParts::new(&mesh, image, lanes, space, metrics);
        let shard = Rc::new_cyclic(|shard| parts::assemble(shard, base, mesh, controller));
        for key in handovers {
            shard.moves.note_recovered_copy(key);
        }
        for (lane, found) in former_replicas {
            shard.hosting.found_former(lane, found);
        }
        let found: Vec<_> = recovered.keys().map(|(key, _)| *key).collect();
        let topics: Vec<Rc<Topic>> = shard.image(|image| image.topics().cloned().collect());
        for topic in &topics {
            // Nobody observes the topic yet. Later observers are informed when they register.
            shard.hosting.host(topic, 0..i32::MAX, &mut recovered);
        }
        for key in found {
            shard.hosting.mark_if_outdated(key);
        }
        for (key, _) in recovered.keys() {
            tracing::warn!(partition = %key, "a lane has a partition of an unknown topic; it is kept, and not served");
        }
        for (lane, opened) in shard.lanes.working() {
            let shard = Rc::clone(&shard);
            opened.start(Rc::new(LaneOwner { shard, lane }));
        }
        for (key, lane) in deleted_logs {
            shard.hosting.drop_partition(key, lane);
        }
        for (key, lane) in second_logs {
            shard.replicas.second_logs.discard(key, lane);
        }
        shard
    }

    /// The number of this core.
    pub fn core(&self) -> CoreId {
        self.mesh.core()
    }

    /// The lanes of this core that have not failed, with their numbers.
    pub fn lanes(&self) -> impl Iterator<Item = (u16, &Rc<Lane>)> {
        self.lanes.working()
    }

    /// Reads this core's view of the metadata. No borrow of the view may span an `.await`.
    pub fn image<T>(&self, read: impl FnOnce(&NodeView) -> T) -> T {
        self.image.with(read)
    }

    /// Wakes all requests that wait for a commit on this core. Call this when the commit may never
    /// happen, as after a disk failure.
    fn wake_writers(&self) {
        self.partitions
            .each(|_, hosted| hosted.waiters().wake_writers());
    }

    /// The number of requests that wait for partitions of this core.
    #[cfg(any(test, feature = "testing"))]
    pub fn waiting(&self) -> usize {
        let mut waiting = 0;
        self.partitions
            .each(|_, hosted| waiting += hosted.waiters().len());
        waiting
    }

    /// Applies a delta of the metadata: creates, deletes and reconfigures partitions, and changes
    /// their roles.
    pub fn absorb(self: &Rc<Self>, delta: &Delta) {
        let deleted: Vec<Rc<Topic>> = self.image(|image| {
            let ids = delta.changes.iter().filter_map(|change| match change {
                Change::TopicDeleted { id } => Some(*id),
                _ => None,
            });
            ids.filter_map(|id| image.topic_by_id(id).cloned())
                .collect()
        });
        let deleted_names = self.image(|image| DeletedName::all(image, delta));
        self.image(|image| self.rights.absorb(image, delta));
        self.image.absorb(delta);
        self.cluster.departures.note_fencing(&delta.changes);
        self.moves.note_changed_moves(delta);
        self.quotas.absorb(delta);
        self.hosting.absorbed(delta, &deleted);
        self.hosting.former().absorbed(delta);
        self.tiers.absorbed(delta);
        self.replicas.log_reports.absorbed(delta, &self.messenger);
        self.coordinators.observers.absorbed(delta, &deleted_names);
        self.lifecycle.cluster_changed();
        // A tier head can allow a deletion and then be removed, without a commit in between. The
        // hook would miss that head if it ran only after commits.
        if let Some(watch) = self.lane_watch.get()
            && delta.edits::<TierHead>().next().is_some()
        {
            for (number, lane) in self.lanes.working() {
                self.image(|image| watch(image, number, lane, false));
            }
        }
    }

    /// The problems of this core, for the health report.
    pub fn troubles(&self) -> Troubles {
        let of_partitions = [
            self.replicas.checks.trouble(),
            self.replicas.second_logs.trouble(),
            self.tiers.trouble(),
            self.tiers.claim_trouble(),
            self.hosting.former().trouble(),
        ];
        Troubles {
            damage: self.lanes.damage(),
            low_space: self.space.low(),
            clock_jump_ms: self.clock.jump_ms(),
            failed_disks: Vec::new(),
            hung_disks: self.space.hung(),
            partitions: of_partitions.into_iter().flatten().collect(),
        }
    }

    /// Calls `watch` for each lane: now, after each of the lane's commits, and whenever a tier head
    /// changes.
    pub fn watch_lanes(&self, watch: Option<LaneWatch>) {
        let Some(watch) = watch else { return };
        for (number, lane) in self.lanes.working() {
            self.image(|image| watch(image, number, lane, true));
        }
        self.lane_watch.get_or_init(|| watch);
    }

    /// The metrics of this core.
    pub fn metrics(&self) -> &Rc<CoreMetrics> {
        &self.metrics
    }
}
