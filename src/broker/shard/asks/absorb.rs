//! Sends durable changes of the metadata to each core.

use std::rc::Rc;
use std::sync::Arc;

use streambus_broker_control::Publish;
use streambus_metadata::{Change, Delta};
use streambus_planted as planted;
use streambus_shards::{Traffic, yield_if_needed};

use super::{Ask, CONTROLLER_CORE};
use crate::{Messenger, Shard};

/// Changes to absorb, in order and without gaps.
#[derive(Debug, Clone)]
pub struct Absorb(Arc<[Arc<Delta>]>);

impl Ask for Absorb {
    /// Returned once the core's image has all changes.
    type Answer = ();

    const TRAFFIC: Traffic = Traffic::Control;

    async fn run(self, shard: Rc<Shard>) {
        for delta in &*self.0 {
            if planted::on("a-core-misses-producer-ids") && shard.core() != CONTROLLER_CORE {
                shard.absorb(&without_producer_ids(delta));
                continue;
            }
            shard.absorb(delta);
            let may_change_defaults = |change: &Change| {
                matches!(
                    change,
                    Change::BrokerConfigsSet { .. } | Change::VersionFinalized { .. }
                )
            };
            if delta.changes.iter().any(may_change_defaults) {
                shard.hosting.refresh_all().await;
            }
            yield_if_needed().await;
        }
    }
}

/// The delta that a core gets with the planted bug `a-core-misses-producer-ids`.
fn without_producer_ids(delta: &Delta) -> Delta {
    let mut delta = delta.clone();
    let is_other = |change: &Change| !matches!(change, Change::ProducerIdsAllocated { .. });
    delta.changes.retain(is_other);
    delta
}

impl Publish for Messenger {
    async fn publish(&self, deltas: &[Arc<Delta>]) {
        // A core that has stopped needs no changes.
        self.ask_all(&Absorb(deltas.into())).await;
    }
}
