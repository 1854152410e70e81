//! The copies that moves write to the lanes of this core.

use std::rc::Rc;

use super::CoreMoves;
use crate::hosted::Partitions;
use crate::parts::BaseParts;
use crate::producers::KnownProducers;
use crate::replicas::{FollowerSide, LogCuts, ReplicaSources};
use crate::roles::Observers;

/// A second set of the parts that a follower needs, only for the copies of moves. Clients, quotas
/// and retention therefore never see a copy, and a core can host a replica and its copy at once.
pub(crate) struct Copies {
    pub(crate) partitions: Rc<Partitions>,
    pub(crate) producers: Rc<KnownProducers>,
    pub(crate) sources: Rc<ReplicaSources>,
    pub(super) follower: Rc<FollowerSide>,
}

impl Copies {
    pub(crate) fn new(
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
            follower: Rc::new(FollowerSide::of_moves(&base, &producers, &cuts)),
            partitions: base.partitions,
            producers,
            sources,
        }
    }
}
