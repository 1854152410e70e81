//! What a start finds of the moves that a stop has interrupted.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::rc::{Rc, Weak};

use streambus_metadata::tables::CoreMove;
use streambus_metadata::{Image, MoveStage, NodeId, NodeView};
use streambus_proto::ids::Offset;
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_proto::records::BatchHeader;
use streambus_shards::spawn;
use streambus_storage::{CommitMeasurement, Lane, LaneObserver, Snapshot, StorageError};

use crate::shard::Shard;

/// Records of a partition in a lane that does not have its replica.
#[derive(Debug, PartialEq, Eq)]
pub(in crate::shard) enum Leftover {
    /// The controller may have made this copy the replica already, so it is kept.
    Handover,
    /// They are dropped while the core may host the partition on another lane.
    Stray,
}

impl Leftover {
    /// `None` if the records are dropped like those of a replica that has left the node.
    pub(in crate::shard) fn of(
        image: &NodeView,
        key: PartitionKey,
        lane: u16,
        cores: usize,
    ) -> Option<Leftover> {
        let record = image.table::<CoreMove>().get(&(key, image.node(), lane))?;
        match record.stage {
            MoveStage::HandingOver => Some(Leftover::Handover),
            MoveStage::Copying if !shares_core(image, (key, image.node(), lane), cores) => None,
            MoveStage::Copying | MoveStage::Dropping => Some(Leftover::Stray),
        }
    }
}

/// Whether one core drives this lane and that of the replica.
fn shares_core(
    image: &Image,
    (key, node, lane): (PartitionKey, NodeId, u16),
    cores: usize,
) -> bool {
    let place = image
        .topic_by_id(key.topic)
        .and_then(|topic| topic.partition(key.index));
    let core = |lane: u16| usize::from(lane) % cores;
    place.and_then(|place| place.lane_on(node)).map(core) == Some(core(lane))
}

/// Whether a move explains that a lane has a partition whose replica is on another one.
///
/// # Errors
/// If a handover can't go on with this number of cores: one core can't host a partition twice.
pub(crate) fn check_other_lane(
    image: &Image,
    found: (PartitionKey, NodeId, u16),
    cores: usize,
) -> Result<bool, String> {
    let record = image.table::<CoreMove>().get(&found);
    let is_handover = record.is_some_and(|record| record.stage == MoveStage::HandingOver);
    if is_handover && shares_core(image, found, cores) {
        return Err(format!(
            "was moving to another core when the node stopped, and with {cores} cores both are the same; start the node once with its earlier node.cores"
        ));
    }
    Ok(record.is_some())
}

/// The leftovers of this core's lanes that are not dropped yet.
#[derive(Default)]
pub(in crate::shard) struct Strays {
    left: RefCell<BTreeSet<(PartitionKey, u16)>>,
    /// Lanes refer to their observers only weakly.
    observers: RefCell<Vec<Rc<dyn LaneObserver>>>,
}

impl Strays {
    pub(in crate::shard) fn add(&self, key: PartitionKey, lane: u16) {
        self.left.borrow_mut().insert((key, lane));
    }

    pub(super) fn has(&self, key: PartitionKey, lane: u16) -> bool {
        self.left.borrow().contains(&(key, lane))
    }
}

/// Starts a lane, and drops its strays.
pub(in crate::shard) fn start_lane(shard: &Rc<Shard>, number: u16, lane: &Rc<Lane>) {
    let strays = &shard.moves.strays;
    let mut own = strays.left.borrow().clone();
    own.retain(|(_, other)| *other == number);
    if own.is_empty() {
        return lane.start(Rc::clone(shard) as Rc<dyn LaneObserver>);
    }
    let observer: Rc<dyn LaneObserver> = Rc::new(WithoutStrays {
        shard: Rc::downgrade(shard),
        number,
    });
    strays.observers.borrow_mut().push(Rc::clone(&observer));
    lane.start(observer);
    for (key, _) in own {
        let (shard, lane) = (Rc::clone(shard), Rc::clone(lane));
        spawn(async move {
            if let Err(failed) = lane.drop_partition(key).await {
                tracing::error!(partition = %key, error = %failed, "a partition was not dropped; the next start does it");
                return;
            }
            shard.moves.strays.left.borrow_mut().remove(&(key, number));
        })
        .detach();
    }
}

/// Keeps the shard from taking a stray for the partition that it hosts. A snapshot for the stray
/// would take aborted transactions that the other lane must store.
struct WithoutStrays {
    shard: Weak<Shard>,
    number: u16,
}

impl WithoutStrays {
    fn with<T: Default>(&self, call: impl FnOnce(&Shard) -> T) -> T {
        self.shard
            .upgrade()
            .map(|shard| call(&shard))
            .unwrap_or_default()
    }

    fn is_stray(&self, key: PartitionKey) -> bool {
        self.with(|shard| shard.moves.strays.has(key, self.number))
    }
}

impl LaneObserver for WithoutStrays {
    fn writing(&self, ends: &mut dyn Iterator<Item = (PartitionKey, Offset)>) {
        self.with(|shard| shard.writing(&mut ends.filter(|(key, _)| !self.is_stray(*key))));
    }

    fn durable(&self, moved: &[(PartitionKey, LogEnds)]) {
        for hosted in moved.split(|(key, _)| self.is_stray(*key)) {
            self.with(|shard| shard.durable(hosted));
        }
    }

    fn snapshot(&self, key: PartitionKey) -> Snapshot {
        if self.is_stray(key) {
            return Snapshot::default();
        }
        self.with(|shard| shard.snapshot(key))
    }

    fn is_recent_of_producer(&self, key: PartitionKey, batch: &BatchHeader) -> bool {
        self.with(|shard| shard.is_recent_of_producer(key, batch))
    }

    fn must_erase(&self, key: PartitionKey) -> bool {
        self.with(|shard| shard.must_erase(key))
    }

    fn failed(&self, error: &StorageError) {
        self.with(|shard| shard.failed(error));
    }

    fn starved(&self) {
        self.with(Shard::starved);
    }

    fn measured(&self, commit: CommitMeasurement) {
        self.with(|shard| shard.measured(commit));
    }
}
