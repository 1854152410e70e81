//! What one core owns: its lanes, the partitions on them, and its copy of the metadata image.
//!
//! Everything here runs on that core. State is borrowed only between two `.await`s, never across
//! one. After an `.await`, the partition is looked up again, because it may be gone.
//!
//! | To find out | Look in |
//! |---|---|
//! | what one core can ask another | `asks` |
//! | how a batch gets into a log | `append`, `inspect`, `scans`, `validation`, `verify` |
//! | which partitions are here, and who leads them | `hosted`, `roles`, `lease` |
//! | how a partition gets to other nodes | [`replicas`] |
//! | how a mirror is written, switched and cut | `asks/append_mirrored`, `asks/settle_mirror` |
//! | how a replica gets to another core | `core_moves` |
//! | what other nodes are asked | [`remote`] |
//! | how records are lent to share groups | [`shares`] |
//! | which ACLs there are | `rights` |
//! | what tenants and clients may spend | `quotas` |
//! | who waits for a commit or for records | `waiters` |
//! | what a core does in the background | `upkeep` |
//! | how long work lets other clients through | `long_work` |

mod append;
pub mod asks;
mod commit_times;
mod contents;
mod core_moves;
mod departures;
mod hosted;
mod inspect;
mod lanes;
mod leader_log;
mod lease;
mod lifecycle;
mod long_work;
mod producers;
pub(crate) mod quotas;
mod refused;
pub mod remote;
pub mod remote_asks;
pub mod replicas;
mod rights;
mod roles;
mod scans;
pub mod shares;
mod tenant_header;
mod upkeep;
mod validation;
mod verify;
mod waiters;

#[cfg(test)]
pub(crate) mod tests;

use std::cell::{Cell, OnceCell, RefCell};
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::Offset;
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_proto::records::BatchHeader;
use streambus_proto::validation::CoreValidator;
use streambus_shards::{CoreId, Mesh, Task, now};
use streambus_storage::{CommitMeasurement, Lane, LaneObserver, Snapshot, StorageError};
use streambus_telemetry::{CoreMetrics, traces};

use crate::control::Controller;
use asks::{AnyAnswer, AnyAsk, TransactionLink};
pub use commit_times::CommitStages;
pub(crate) use core_moves::check_other_lane;
use core_moves::{CoreMoves, Leftover};
use departures::Departures;
pub(crate) use hosted::saved_producers;
use hosted::{Partitions, RecoveredPartitions};
use lanes::Lanes;
pub use lanes::OpenedLane;
pub use leader_log::LeaderLog;
use lease::NodeLease;
pub use lifecycle::Lifecycle;
pub(crate) use long_work::LongWork;
use producers::KnownProducers;
pub(crate) use refused::RefusedBatches;
use remote::NodeConnections;
use replicas::{CacheMarks, LogChecks, Outbox, ReplicaSources};
pub use rights::Rights;
use roles::Observers;
pub use roles::{AnswerFuture, LeadershipObserver};
use streambus_metadata::{NodeView, Topic};
use upkeep::ShardMetrics;
pub use upkeep::{DiskSpace, Space};
pub(crate) use upkeep::{gauge, nanos};
use verify::Verifications;

/// The state of one core.
pub struct Shard {
    mesh: Mesh<AnyAsk, AnyAnswer>,
    image: RefCell<NodeView>,
    rights: Rc<Rights>,
    quotas: quotas::CoreQuotas,
    lanes: Lanes,
    partitions: Partitions,
    cluster: Cluster,
    coordinators: Coordinators,
    /// The controller. Only on core 0.
    controller: Option<Rc<Controller>>,
    producers: KnownProducers,
    refused: RefusedBatches,
    /// Checks records against their schemas.
    validator: OnceCell<Rc<dyn CoreValidator>>,
    /// Whether the disk has space for new batches.
    space: Space,
    moves: CoreMoves,
    lifecycle: Lifecycle,
    metrics: ShardMetrics,
}

/// What a core knows of the other nodes.
#[derive(Default)]
struct Cluster {
    /// The cores of other nodes that this core copies from.
    sources: ReplicaSources,
    /// Partitions whose ISR may have to change.
    in_sync_due: Outbox,
    checks: LogChecks,
    marks: CacheMarks,
    /// Whether a task reports the logs that the controller waits for.
    is_reporting_logs: Cell<bool>,
    /// The tasks that write checkpoints. They end with the node.
    checkpoints: RefCell<Vec<Task<()>>>,
    nodes: NodeConnections,
    departures: Departures,
    lease: NodeLease,
    /// Limits what the node sends to throttled replicas. Used only on [`asks::THROTTLE_CORE`].
    throttle: asks::NodeThrottle,
}

/// How a core reaches its coordinators.
#[derive(Default)]
struct Coordinators {
    /// They are informed when this core starts or stops leading a partition.
    observers: Observers,
    transactions: TransactionLink,
    /// Batches that wait for the coordinator of their transaction.
    verifications: Verifications,
    /// The share groups that read partitions of this core.
    shares: shares::CoreShares,
}

impl Shard {
    /// Takes over the lanes of a core, with the current image.
    ///
    /// Partitions of deleted topics are dropped. Their deletion is already durable in the metadata.
    /// Partitions of topics that the image never knew are kept and logged.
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
        let (mut dead, moves) = (Vec::new(), CoreMoves::default());
        for OpenedLane {
            number,
            lane,
            partitions,
        } in opened
        {
            for found in partitions {
                let key = found.key;
                let topic = image.topic_by_id(key.topic);
                let place = topic.and_then(|topic| topic.partition(key.index));
                let has_moved =
                    place.is_some_and(|place| place.lane_on(image.node()) != Some(number));
                let leftover = Leftover::of(&image, key, number, mesh.cores());
                if leftover == Some(Leftover::Handover) {
                    moves.recovered(key);
                    recovered.insert(key, found);
                } else if leftover == Some(Leftover::Stray) {
                    moves.strays.add(key, number);
                } else if image.deleted_topics().contains(&key.topic) || has_moved {
                    tracing::info!(partition = %key, has_moved, "a lane has a partition that was deleted or moved to other nodes; it is dropped");
                    lanes.begin_dropping(key);
                    dead.push((Rc::clone(&lane), found.key));
                } else {
                    recovered.insert(found.key, found);
                }
            }
            lanes.add(number, lane);
        }
        let cluster = Cluster {
            checks: LogChecks::at_start(&image),
            ..Cluster::default()
        };
        let shard = Rc::new(Shard {
            mesh,
            rights: Rc::new(Rights::of(&image)),
            quotas: quotas::CoreQuotas::default(),
            image: RefCell::new(image),
            lanes,
            partitions: Partitions::default(),
            cluster,
            coordinators: Coordinators::default(),
            controller,
            producers: KnownProducers::default(),
            refused: RefusedBatches::default(),
            validator: OnceCell::new(),
            space,
            moves,
            lifecycle: Lifecycle::default(),
            metrics: ShardMetrics::new(metrics),
        });
        let topics: Vec<Rc<Topic>> = shard.image(|image| image.topics().cloned().collect());
        for topic in &topics {
            // Nobody observes the topic yet. Later observers are informed when they register.
            shard.host(topic, 0..i32::MAX, &mut recovered);
        }
        for key in recovered.keys() {
            tracing::warn!(partition = %key, "a lane has a partition of an unknown topic; it is kept, and not served");
        }
        for (number, lane) in shard.lanes.numbers().zip(shard.lanes.each()) {
            shard.start_lane(number, lane);
        }
        for (lane, key) in dead {
            shard.drop_partition(lane, key);
        }
        shard
    }

    /// The number of this core.
    pub fn core(&self) -> CoreId {
        self.mesh.core()
    }

    /// The lanes of this core.
    pub fn lanes(&self) -> impl Iterator<Item = &Rc<Lane>> {
        self.lanes.each()
    }

    /// Whether this core stops, or has failed.
    pub fn lifecycle(&self) -> &Lifecycle {
        &self.lifecycle
    }

    /// The free space of the data directories.
    pub fn space(&self) -> &Space {
        &self.space
    }

    /// The batches that were refused because their partition was not here.
    pub(crate) fn refused(&self) -> &RefusedBatches {
        &self.refused
    }

    /// How many messages to other cores have waited for room.
    pub(crate) fn mesh_waits(&self) -> u64 {
        self.mesh.full()
    }

    /// The memory of the state of producers.
    pub(crate) fn producer_bytes(&self) -> usize {
        self.producers.bytes()
    }

    /// The number of cores of the node.
    pub fn cores(&self) -> usize {
        self.mesh.cores()
    }

    /// The core that drives a lane.
    pub fn core_of(&self, lane: u16) -> CoreId {
        let cores = u16::try_from(self.cores()).expect("at most 256 cores");
        CoreId(lane % cores)
    }

    /// Reads this core's view of the metadata. Nothing of it may be held across an `.await`.
    pub fn image<T>(&self, look: impl FnOnce(&NodeView) -> T) -> T {
        look(&self.image.borrow())
    }

    /// Wakes all requests that wait for a commit on this core, because it may never happen.
    fn wake_writers(&self) {
        self.partitions
            .each(|_, hosted| hosted.waiters.wake_writers());
    }

    /// The number of requests that wait for partitions of this core.
    #[cfg(test)]
    pub(crate) fn waiting(&self) -> usize {
        let mut waiting = 0;
        self.partitions
            .each(|_, hosted| waiting += hosted.waiters.len());
        waiting
    }
}

impl LaneObserver for Shard {
    fn writing(&self, ends: &mut dyn Iterator<Item = (PartitionKey, Offset)>) {
        if self.cluster.nodes.is_alone() {
            return;
        }
        for (key, end) in ends {
            if let Some(mut led) = self.partitions.led_mut(key) {
                led.send_up_to(key, end);
            }
        }
    }

    fn durable(&self, moved: &[(PartitionKey, LogEnds)]) {
        for (key, ends) in moved {
            let hosted = self.partitions.get_mut(*key);
            if let Some(mut hosted) = hosted.filter(|hosted| !hosted.is_being_cut) {
                let is_reported = hosted.has_reported(ends.durable_end);
                hosted.durable(*key, ends.durable_end);
                if !is_reported {
                    hosted.tell_replicas(*key);
                }
            }
        }
    }

    fn snapshot(&self, key: PartitionKey) -> Snapshot {
        let Some(mut hosted) = self.partitions.get_mut(key) else {
            return Snapshot::default();
        };
        let partition = &mut hosted.partition;
        let (start, end) = (partition.log_start(), partition.log_end());
        let aborted = partition
            .aborted_since_snapshot(start, end)
            .copied()
            .collect();
        partition.aborted_are_stored(end);
        Snapshot {
            producers: partition.producers().encode(),
            aborted,
        }
    }

    fn is_recent_of_producer(&self, key: PartitionKey, batch: &BatchHeader) -> bool {
        let hosted = self.partitions.get(key);
        hosted.is_some_and(|hosted| hosted.partition.producers().is_recent(batch))
    }

    fn must_erase(&self, key: PartitionKey) -> bool {
        self.partitions
            .get(key)
            .is_none_or(|hosted| !hosted.is_internal)
    }

    fn failed(&self, error: &StorageError) {
        self.lifecycle.fail(error.to_string());
        self.wake_writers();
    }

    fn starved(&self) {
        self.wake_writers();
    }

    fn measured(&self, commit: CommitMeasurement) {
        self.metrics.committed(commit);
        if traces::tracer().is_some() {
            self.lanes.commit_times.record(now(), commit.sync);
            self.worked("commit", commit.sync, commit.bytes as u64);
        }
    }

    fn worked(&self, name: &'static str, took: Duration, written_bytes: u64) {
        traces::work(name, took, |span| {
            span.name = format!("storage.{name}").into();
            span.number("streambus.core", self.core().0);
            span.number("streambus.written_bytes", written_bytes);
        });
    }
}
