//! Moves replicas from other lanes of this node to those of this core.
//!
//! [`streambus_metadata::tables::core_moves`] has the stages. This core hosts the copy like a
//! follower whose leader is the old core. The batches come over the mesh instead of a connection.
//! During the handover, the old core hosts the replica like a follower that receives nothing.
//!
//! A copy is trusted only in the process that wrote it. After a restart, a repair may have left
//! holes in the copy, so the move starts over.

mod copies;
mod mover;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use streambus_metadata::{Delta, MoveStage, PartitionPlace, tables::CoreMove};
use streambus_proto::partition::PartitionKey;
use streambus_shards::sync::Notify;

use super::image::CoreImage;
use super::lanes::Lanes;
use super::parts::BaseParts;
use super::replicas::Outbox;
use super::roles::Role;
pub(super) use copies::Copies;
pub use mover::keep_moving;

/// What a core knows of the moves from and to its lanes.
pub(super) struct CoreMoves {
    /// The outbox that all copies of this core share.
    outbox: Rc<Outbox>,
    /// Whether the cluster has accepted this start, so that the holes of replicas are known.
    has_begun: Cell<bool>,
    /// Whether the moves in the metadata have changed since the mover last read them.
    have_changed: Cell<bool>,
    changed: Notify,
    /// The copies that an earlier process has written.
    recovered: RefCell<BTreeSet<PartitionKey>>,
    image: Rc<CoreImage>,
    lanes: Rc<Lanes>,
}

/// The lane of this core that should host a log, and the log's role. `None` if no lane should.
pub(super) type Holding = Option<(u16, Role)>;

/// The logs that one core should host for a partition.
pub(super) struct Holdings {
    pub(super) replica: Holding,
    /// The copy that a move writes.
    pub(super) copy: Holding,
}

impl CoreMoves {
    pub(super) fn new(base: &BaseParts) -> CoreMoves {
        CoreMoves {
            outbox: Rc::default(),
            has_begun: Cell::default(),
            have_changed: Cell::default(),
            changed: Notify::default(),
            recovered: RefCell::default(),
            image: Rc::clone(&base.image),
            lanes: Rc::clone(&base.lanes),
        }
    }

    pub(super) fn has_begun(&self) -> bool {
        self.has_begun.get()
    }

    /// Wakes the mover if a delta begins, advances or ends a move.
    pub(super) fn note_changed_moves(&self, delta: &Delta) {
        if delta.edits::<CoreMove>().next().is_some() {
            self.have_changed.set(true);
            self.changed.notify_one();
        }
    }

    /// Records that recovery found the copy of a handover that a restart has interrupted.
    pub(super) fn note_recovered_copy(&self, key: PartitionKey) {
        self.recovered.borrow_mut().insert(key);
    }

    /// Which logs of a partition this core should host, according to the metadata.
    pub(super) fn held_here(&self, key: PartitionKey, place: &PartitionPlace) -> Holdings {
        let (node, moving) = self
            .image
            .with(|image| (image.node(), image.core_move(key, image.node())));
        let follower = Role::Follower(place.leader_epoch, place.leader);
        let role = match moving {
            Some((_, record)) if record.stage == MoveStage::HandingOver => Some(follower),
            _ => Role::of(node, place),
        };
        let is_own_lane = |lane: &u16| self.lanes.get(*lane).is_some();
        let replica_lane = place.lane_on(node).filter(is_own_lane);
        let copy_lane = moving.map(|(lane, _)| lane).filter(is_own_lane);
        Holdings {
            replica: replica_lane.zip(role),
            copy: copy_lane.map(|lane| (lane, follower)),
        }
    }
}
