//! Builds the parts of a shard, and connects them.
//!
//! A part has private fields, and refers only to parts that are built before it. Three refer to the
//! shard, weakly: `Messenger` for its own core's asks, `Observers` for a coordinator's log, and
//! `TierKeeper` for the controller.

use std::rc::{Rc, Weak};

use streambus_broker_control::Controller;
use streambus_metadata::NodeView;
use streambus_shards::{CoreId, Mesh};
use streambus_telemetry::CoreMetrics;

use super::Shard;
use super::append::Appender;
use super::asks::{
    AnyAnswer, AnyAsk, Fetcher, MarkerWriter, Messenger, MirrorWriter, NodeThrottle,
    TransactionLink,
};
use super::clock::CoreClock;
use super::core_moves::{Copies, CoreMoves};
use super::departures::Departures;
use super::hosted::{Hosting, Partitions};
use super::image::CoreImage;
use super::lanes::Lanes;
use super::lease::NodeLease;
use super::lifecycle::Lifecycle;
use super::producers::KnownProducers;
use super::quotas::CoreQuotas;
use super::refused::RefusedBatches;
use super::replicas::{
    CacheMarks, FollowerSide, LeaderSide, LogChecks, LogCuts, LogReporter, ReplicaSources,
    SecondLogs,
};
use super::rights::Rights;
use super::roles::Observers;
use super::scans::Scans;
use super::shares::CoreShares;
use super::tiers::{TierKeeper, Tiers};
use super::upkeep::{Checkpoints, InSyncKeeper, Retention, ShardMetrics, Space, TombstoneKeeper};
use super::validation::SchemaChecks;
use super::verify::Verifier;

/// The parts that are built first. Each later part clones only those that it uses.
#[derive(Clone)]
pub(super) struct BaseParts {
    pub(super) core: CoreId,
    pub(super) cores: usize,
    pub(super) image: Rc<CoreImage>,
    pub(super) partitions: Rc<Partitions>,
    pub(super) lanes: Rc<Lanes>,
    pub(super) clock: Rc<CoreClock>,
    pub(super) lease: Rc<NodeLease>,
    pub(super) lifecycle: Rc<Lifecycle>,
    pub(super) space: Rc<Space>,
    pub(super) metrics: Rc<CoreMetrics>,
    pub(super) refused: Rc<RefusedBatches>,
    pub(super) scans: Rc<Scans>,
    pub(super) tiers: Rc<Tiers>,
}

/// The parts that write to the logs that this core leads.
pub struct WriterParts {
    pub producers: Rc<KnownProducers>,
    pub validation: Rc<SchemaChecks>,
    pub verifier: Rc<Verifier>,
    pub(super) appender: Rc<Appender>,
    pub(super) markers: MarkerWriter,
    pub(super) mirrors: MirrorWriter,
    scans: Rc<Scans>,
}

/// The parts that replicate partitions between nodes.
pub struct ReplicaParts {
    pub sources: Rc<ReplicaSources>,
    pub in_sync: Rc<InSyncKeeper>,
    pub checks: Rc<LogChecks>,
    pub(super) marks: Rc<CacheMarks>,
    pub(super) log_reports: Rc<LogReporter>,
    pub(super) cuts: Rc<LogCuts>,
    pub(super) second_logs: Rc<SecondLogs>,
    pub leader: Rc<LeaderSide>,
    pub follower: Rc<FollowerSide>,
}

/// What a core knows of the other nodes.
pub struct ClusterParts {
    pub departures: Departures,
    pub(super) throttle: NodeThrottle,
}

/// How a core reaches its coordinators.
pub struct CoordinatorParts {
    pub observers: Rc<Observers>,
    pub transactions: Rc<TransactionLink>,
    pub(super) shares: CoreShares,
}

/// The parts that work in the background.
pub struct UpkeepParts {
    pub retention: Rc<Retention>,
    pub tombstones: Rc<TombstoneKeeper>,
    pub checkpoints: Rc<Checkpoints>,
    pub figures: ShardMetrics,
}

impl BaseParts {
    pub(super) fn new(
        mesh: &Mesh<AnyAsk, AnyAnswer>,
        image: NodeView,
        lanes: Lanes,
        space: Space,
        metrics: Rc<CoreMetrics>,
    ) -> BaseParts {
        let image = Rc::new(CoreImage::new(image));
        BaseParts {
            tiers: Rc::new(Tiers::new(&image, &metrics)),
            core: mesh.core(),
            cores: mesh.cores(),
            image,
            partitions: Rc::default(),
            lanes: Rc::new(lanes),
            clock: Rc::default(),
            lease: Rc::default(),
            lifecycle: Rc::default(),
            space: Rc::new(space),
            metrics,
            refused: Rc::default(),
            scans: Rc::default(),
        }
    }
}

impl WriterParts {
    /// Sets the most bytes that a produced batch may decompress to. The limit applies only to
    /// batches that the broker has to decompress.
    pub fn limit_decompression(&self, bytes_max: usize) {
        self.scans.limit(bytes_max);
    }
}

impl ReplicaParts {
    fn new(
        base: &BaseParts,
        producers: &Rc<KnownProducers>,
        observers: &Rc<Observers>,
    ) -> ReplicaParts {
        let sources = Rc::new(ReplicaSources::new(base, None));
        let in_sync = Rc::new(InSyncKeeper::new(base));
        let checks = Rc::new(LogChecks::new(base, observers));
        let cuts = Rc::new(LogCuts::new(base, producers, observers, &sources));
        let second_logs = Rc::new(SecondLogs::new(base));
        let follower = FollowerSide::of_replicas(base, producers, &cuts, &second_logs);
        ReplicaParts {
            marks: Rc::new(CacheMarks::new(base)),
            log_reports: Rc::new(LogReporter::new(base, &checks)),
            leader: Rc::new(LeaderSide::new(base, &in_sync, &checks)),
            follower: Rc::new(follower),
            second_logs,
            sources,
            in_sync,
            checks,
            cuts,
        }
    }
}

/// Builds a shard that hosts nothing yet. `shard` is the weak reference to the result, from
/// [`Rc::new_cyclic`].
pub(super) fn assemble(
    shard: &Weak<Shard>,
    base: BaseParts,
    mesh: Mesh<AnyAsk, AnyAnswer>,
    controller: Option<Rc<Controller>>,
) -> Shard {
    let observers = Rc::new(Observers::new(&base, shard));
    let producers = Rc::new(KnownProducers::new(&base));
    let moves = Rc::new(CoreMoves::new(&base));
    let validation = Rc::new(SchemaChecks::new(&base));
    let appender = Rc::new(Appender::new(&base, &producers, &validation));
    let replicas = ReplicaParts::new(&base, &producers, &observers);
    let copies = Rc::new(Copies::new(&base, &observers, &moves));
    let messenger = Messenger::new(&base, mesh.clone(), shard);
    let transactions = Rc::<TransactionLink>::default();
    let verifier = Verifier::new(&base, &producers, &appender, &transactions, &messenger);
    Shard {
        messenger,
        mesh,
        controller,
        lane_watch: std::cell::OnceCell::new(),
        hosting: Rc::new(Hosting::new(
            &base, &producers, &observers, &moves, &copies, &replicas,
        )),
        rights: Rc::new(base.image.with(|image| Rights::of(image))),
        quotas: CoreQuotas::new(&base),
        fetcher: Fetcher::new(&base),
        tiers: Rc::new(TierKeeper::new(&base, &replicas.cuts, shard)),
        upkeep: UpkeepParts {
            retention: Rc::new(Retention::new(&base, &producers)),
            tombstones: Rc::new(TombstoneKeeper::new(&base)),
            checkpoints: Rc::new(Checkpoints::new(&base)),
            figures: ShardMetrics::new(&base, &producers, &observers),
        },
        writers: WriterParts {
            scans: Rc::clone(&base.scans),
            markers: MarkerWriter::new(&base, &producers, &observers),
            mirrors: MirrorWriter::new(
                &base,
                &producers,
                &appender,
                &replicas.cuts,
                &replicas.leader,
            ),
            producers,
            validation,
            verifier: Rc::new(verifier),
            appender,
        },
        cluster: ClusterParts {
            departures: Departures::new(&base),
            throttle: NodeThrottle::new(&base),
        },
        coordinators: CoordinatorParts {
            observers,
            transactions,
            shares: CoreShares::default(),
        },
        replicas,
        moves,
        copies,
        image: base.image,
        partitions: base.partitions,
        lanes: base.lanes,
        clock: base.clock,
        lease: base.lease,
        lifecycle: base.lifecycle,
        space: base.space,
        metrics: base.metrics,
        refused: base.refused,
    }
}
