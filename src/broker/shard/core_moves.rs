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

use super::Shard;
use super::replicas::Outbox;
use super::roles::Role;
pub(super) use leftovers::Leftover;
use leftovers::Strays;
pub(crate) use leftovers::check_other_lane;

/// What a core knows of the moves from and to its lanes.
#[derive(Default)]
pub(super) struct CoreMoves {
    /// Tells the copies of this core from the partitions that it follows.
    outbox: Rc<Outbox>,
    /// Whether the cluster has accepted this start, so that the holes of replicas are known.
    has_begun: Cell<bool>,
    have_changed: Cell<bool>,
    changed: Notify,
    /// The copies that an earlier process has written.
    recovered: RefCell<BTreeSet<PartitionKey>>,
    pub(super) strays: Strays,
}

impl CoreMoves {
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
}

impl Shard {
    /// The lane of this core that has a partition, and its role: as the replica, or as its copy.
    pub(super) fn held_here(
        &self,
        key: PartitionKey,
        place: &PartitionPlace,
    ) -> Option<(&Rc<Lane>, Role)> {
        let (node, moving) = self.image(|image| (image.node(), image.core_move(key, image.node())));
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
        let (_, record) = self.image(|image| image.core_move(key, image.node()))?;
        if self.is_incoming(key) {
            return Some(Rc::clone(&self.moves.outbox));
        }
        (record.stage == MoveStage::HandingOver).then(Rc::default)
    }

    /// Whether the replica of a partition moves from another core to this one.
    pub(super) fn is_incoming(&self, key: PartitionKey) -> bool {
        let to = self.image(|image| image.core_move(key, image.node()));
        let is_here = |lane| self.lanes.get(lane).is_some();
        to.is_some_and(|(lane, _)| is_here(lane)) && !self.replica_lane(key).is_some_and(is_here)
    }

    /// Whether the replica of a partition on this node moves.
    pub(super) fn is_moving(&self, key: PartitionKey) -> bool {
        self.image(|image| image.core_move(key, image.node()).is_some())
    }

    fn replica_lane(&self, key: PartitionKey) -> Option<u16> {
        self.image(|image| {
            let place = image.topic_by_id(key.topic)?.partition(key.index)?;
            place.lane_on(image.node())
        })
    }
}
