//! Restarts a follower's log after the uploaded records, if only the object store still has the
//! records that the follower needs next.

use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::custody::Proof;
use streambus_rules::partition::life::FetchStep;
use streambus_shards::{sleep, spawn};

use super::{FollowerSide, LONG_BACKOFF, follower_state};
use crate::replicas::Source;

impl FollowerSide {
    /// Handles the reply that the leader's local log starts at `leaders_start`. The follower first
    /// verifies that it can read the object store. A node that can't stays out of the ISR, because
    /// it could not serve the partition as the leader.
    pub(super) fn begin_after_tier(
        self: &Rc<Self>,
        source: &Source,
        key: PartitionKey,
        epoch: LeaderEpoch,
        leaders_start: Offset,
    ) {
        let Some(mut hosted) = self.partitions.get_mut(key) else {
            return;
        };
        let tier = hosted
            .tier
            .clone()
            .filter(|tier| tier.head().end >= leaders_start);
        if follower_state(&mut hosted, &source.outbox, epoch).is_none() {
            return;
        }
        self.abandon_recopy(&mut hosted, key);
        hosted.life.go_to(FetchStep::BackingOff);
        let follower = Rc::clone(self);
        let source = source.clone();
        spawn(async move {
            // If no tier head reaches the leader's start, this node's metadata are behind.
            let stored = match &tier {
                Some(tier) => tier.verify().await.ok(),
                None => None,
            };
            if tier.is_some() && stored.is_none() {
                sleep(LONG_BACKOFF).await;
            }
            let is_still_waiting = follower.partitions.get_mut(key).is_some_and(|mut hosted| {
                follower_state(&mut hosted, &source.outbox, epoch).is_some()
                    && hosted.life.step() == Some(FetchStep::BackingOff)
            });
            if is_still_waiting {
                follower.back_off(&source, key, epoch);
                if let Some((start, producers)) = stored {
                    follower.restart_at(key, start, producers);
                }
            }
        })
        .detach();
    }

    /// Empties a log and restarts it at `start`, with the encoded producer state at that offset.
    /// Does nothing if the log has records from `start` on, which the object store lacks.
    pub(crate) fn restart_at(&self, key: PartitionKey, start: Offset, mut producers: Vec<u8>) {
        let hosted = self.partitions.get_mut(key);
        let hosted = hosted.filter(|it| {
            !it.is_being_cut() && Proof::Store(start).lets_go(Offset(0)..it.partition.log_end())
        });
        if let Some(mut hosted) = hosted {
            tracing::info!(partition = %key, offset = start.0, "a replica begins after the uploaded records");
            if planted::on("tier-forgets-the-producers") {
                producers.clear();
            }
            self.cuts.restart_at(&mut hosted, key, start, producers);
        }
    }
}
