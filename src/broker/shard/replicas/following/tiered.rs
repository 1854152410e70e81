//! Lets a follower begin where the uploaded records end, if its leader has freed what it lacks.

use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::custody::Proof;
use streambus_rules::partition::life::FetchStep;
use streambus_shards::{sleep, spawn};

use super::{FollowerSide, LONG_PAUSE, followed};
use crate::replicas::Source;

impl FollowerSide {
    /// The leader's disk starts at `leaders_start`. A node that can't read the store stays out of
    /// the ISR: as the leader, it could not serve the partition.
    pub(super) fn begin_after_tier(
        self: &Rc<Self>,
        source: &Source,
        (key, epoch): (PartitionKey, LeaderEpoch),
        leaders_start: Offset,
    ) {
        let Some(mut hosted) = self.partitions.get_mut(key) else {
            return;
        };
        let tier = hosted
            .tier
            .clone()
            .filter(|tier| tier.head().end >= leaders_start);
        if followed(&mut hosted, &source.outbox, epoch).is_none() {
            return;
        }
        self.abandon_recopy(&mut hosted, key);
        hosted.life.go_to(FetchStep::BackingOff);
        let follower = Rc::clone(self);
        let source = source.clone();
        spawn(async move {
            // Without a head that reaches so far, the metadata of this node are behind.
            let stored = match &tier {
                Some(tier) => tier.verify().await.ok(),
                None => None,
            };
            if tier.is_some() && stored.is_none() {
                sleep(LONG_PAUSE).await;
            }
            let waits = follower.partitions.get_mut(key).is_some_and(|mut hosted| {
                followed(&mut hosted, &source.outbox, epoch).is_some()
                    && hosted.life.step() == Some(FetchStep::BackingOff)
            });
            if waits {
                follower.ask_later(&source, key, epoch);
                if let Some(stored) = stored {
                    follower.restart_at(key, stored);
                }
            }
        })
        .detach();
    }

    /// Empties a log that has nothing after `start`, and gives it the producers there.
    pub(crate) fn restart_at(&self, key: PartitionKey, (start, mut producers): (Offset, Vec<u8>)) {
        let hosted = self.partitions.get_mut(key);
        let hosted = hosted.filter(|it| {
            !it.is_being_cut() && Proof::Store(start).lets_go(Offset(0)..it.partition.log_end())
        });
        if let Some(mut hosted) = hosted {
            tracing::info!(partition = %key, offset = start.0, "a replica begins after the uploaded records");
            if planted::on("tier-forgets-the-producers") {
                producers.clear();
            }
            self.cuts.restart_at(&mut hosted, key, (start, producers));
        }
    }
}
