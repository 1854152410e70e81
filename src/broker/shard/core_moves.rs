//! Moves replicas from other lanes of this node to those of this core.
//!
//! [`streambus_metadata::tables::core_moves`] has the stages. This core hosts the copy like a
//! follower whose leader is the old core: it gets batches over the mesh instead of a connection.
//! During the handover, the old core hosts the replica like a follower that hears from nobody.
//!
//! A copy is trusted only in the process that wrote it, because a repair may have left holes in it.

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
    /// The source of all copies of this core.
    outbox: Rc<Outbox>,
    /// Whether the cluster has accepted this start, so that the holes of replicas are known.
    has_begun: Cell<bool>,
    have_changed: Cell<bool>,
    changed: Notify,
    /// The copies that an earlier process has written.
    recovered: RefCell<BTreeSet<PartitionKey>>,
    image: Rc<CoreImage>,
    lanes: Rc<Lanes>,
}

/// A lane of this core that has a partition, and its role there.
pub(super) type Holding = Option<(u16, Role)>;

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

    /// Looks for moves that begin, advance or end.
    pub(super) fn learn(&self, delta: &Delta) {
        if delta.edits::<CoreMove>().next().is_some() {
            self.have_changed.set(true);
            self.changed.notify_one();
        }
    }

    /// A lane has the copy of a handover that a stop has interrupted.
    pub(super) fn recovered(&self, key: PartitionKey) {
        self.recovered.borrow_mut().insert(key);
    }

    /// What this core should have of a partition: the replica, and the copy of a move.
    pub(super) fn held_here(&self, key: PartitionKey, place: &PartitionPlace) -> [Holding; 2] {
        let (node, moving) = self
            .image
            .with(|image| (image.node(), image.core_move(key, image.node())));
        let waits = Role::Follower(place.leader_epoch, place.leader);
        let role = match moving {
            Some((_, record)) if record.stage == MoveStage::HandingOver => Some(waits),
            _ => Role::of(node, place),
        };
        let copy = moving.map(|(lane, _)| (lane, waits));
        [place.lane_on(node).zip(role), copy]
            .map(|held| held.filter(|(lane, _)| self.lanes.get(*lane).is_some()))
    }
}
