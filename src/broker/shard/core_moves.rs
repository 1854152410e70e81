//! Moves replicas from other cores of this node to this one.
//!
//! [`streambus_metadata::tables::core_moves`] has the stages. This core hosts the copy like a
//! follower whose leader is the old core: it gets batches over the mesh instead of a connection.
//! During the handover, the old core hosts the replica like a follower that hears from nobody.
//!
//! A copy is trusted only in the process that wrote it, because a repair may have left holes in it.

mod leftovers;
mod mover;

use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::rc::Rc;

use streambus_metadata::{Delta, MoveStage, PartitionPlace, tables::CoreMove};
use streambus_proto::partition::PartitionKey;
use streambus_shards::sync::Notify;
use streambus_storage::Lane;

use super::image::CoreImage;
use super::lanes::Lanes;
use super::parts::BaseParts;
use super::replicas::Outbox;
use super::roles::Role;
use leftovers::Strays;
pub(crate) use leftovers::check_other_lane;
pub(super) use leftovers::{Leftover, start_lane};
pub(crate) use mover::keep_moving;

/// What a core knows of the moves from and to its lanes.
pub(super) struct CoreMoves {
    /// Tells the copies of this core from the partitions that it follows.
    outbox: Rc<Outbox>,
    /// Whether the cluster has accepted this start, so that the holes of replicas are known.
    has_begun: Cell<bool>,
    have_changed: Cell<bool>,
    changed: Notify,
    /// The copies that an earlier process has written.
    recovered: RefCell<BTreeSet<PartitionKey>>,
    strays: Strays,
    image: Rc<CoreImage>,
    lanes: Rc<Lanes>,
}

impl CoreMoves {
    pub(super) fn new(base: &BaseParts) -> CoreMoves {
        CoreMoves {
            outbox: Rc::default(),
            has_begun: Cell::default(),
            have_changed: Cell::default(),
            changed: Notify::default(),
            recovered: RefCell::default(),
            strays: Strays::default(),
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

    /// A lane has records that it must drop when it starts.
    pub(super) fn found_stray(&self, key: PartitionKey, lane: u16) {
        self.strays.add(key, lane);
    }

    /// The lane of this core that has a partition, and its role: as the replica, or as its copy.
    pub(super) fn held_here(
        &self,
        key: PartitionKey,
        place: &PartitionPlace,
    ) -> Option<(&Rc<Lane>, Role)> {
        let (node, moving) = self
            .image
            .with(|image| (image.node(), image.core_move(key, image.node())));
        let waits = Role::Follower(place.leader_epoch, place.leader);
        match (self.lanes.get(place.lane_on(node)?), moving) {
            (Some(lane), Some((_, record))) if record.stage == MoveStage::HandingOver => {
                Some((lane, waits))
            }
            (Some(lane), _) => Some((lane, Role::of(node, place)?)),
            (None, moving) => Some((self.lanes.get(moving?.0)?, waits)),
        }
    }

    /// The outbox of a partition that must not follow another node, because it moves.
    pub(super) fn outbox_of_move(&self, key: PartitionKey) -> Option<Rc<Outbox>> {
        let (_, record) = self
            .image
            .with(|image| image.core_move(key, image.node()))?;
        if self.is_incoming(key) {
            return Some(Rc::clone(&self.outbox));
        }
        (record.stage == MoveStage::HandingOver).then(Rc::default)
    }

    /// Whether the replica of a partition moves from another core to this one.
    pub(super) fn is_incoming(&self, key: PartitionKey) -> bool {
        let to = self.image.with(|image| image.core_move(key, image.node()));
        let is_here = |lane| self.lanes.get(lane).is_some();
        to.is_some_and(|(lane, _)| is_here(lane))
            && !self.image.replica_lane(key).is_some_and(is_here)
    }
}
