//! The copies that moves write to the lanes of this core.

use std::rc::Rc;

use super::CoreMoves;
use crate::shard::hosted::Partitions;
use crate::shard::parts::BaseParts;
use crate::shard::producers::KnownProducers;
use crate::shard::replicas::{FollowerSide, LogCuts, ReplicaSources};
use crate::shard::roles::Observers;

/// A second set of the parts that a follower needs. So no client, quota or retention meets a copy,
/// and a core may have a replica and its copy at once.
pub(in crate::shard) struct Copies {
    pub(in crate::shard) partitions: Rc<Partitions>,
    pub(in crate::shard) producers: Rc<KnownProducers>,
    pub(in crate::shard) sources: Rc<ReplicaSources>,
    pub(super) follower: Rc<FollowerSide>,
}

impl Copies {
    pub(in crate::shard) fn new(
        base: &BaseParts,
        observers: &Rc<Observers>,
        moves: &Rc<CoreMoves>,
    ) -> Copies {
        let base = BaseParts {
            partitions: Rc::default(),
            ..base.clone()
        };
        let producers = Rc::new(KnownProducers::new(&base));
        let sources = Rc::new(ReplicaSources::new(&base, Some(Rc::clone(&moves.outbox))));
        let cuts = Rc::new(LogCuts::new(&base, &producers, observers, &sources));
        Copies {
            follower: Rc::new(FollowerSide::new(&base, &producers, &cuts)),
            partitions: base.partitions,
            producers,
            sources,
        }
    }
}
