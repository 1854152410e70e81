//! What admin requests need from the core that serves them. Tests supply a simple one.

use std::sync::Arc;

use streambus_metadata::tables::views::ViewOwner;
use streambus_metadata::{NodeView, Topic};
use streambus_proto::ids::TopicId;
use streambus_settings::Config;

use streambus_broker_control::{QuorumState, Submit};
use streambus_broker_coordinators::producer_ids::ProducerIds;

/// The core that serves a request.
pub trait Host: Submit {
    /// Reads the core's view of the metadata. Nothing of it may be held across an `.await`.
    fn image<T>(&self, look: impl FnOnce(&NodeView) -> T) -> T;

    /// A random number.
    fn random(&self) -> u64;

    /// The wall clock, in milliseconds since 1970.
    fn now_ms(&self) -> i64;

    /// Whether the metadata may be outdated, because no controller answers.
    fn is_cut_off(&self) -> bool {
        false
    }

    /// Whether clients must ask another node for metadata.
    fn hides_metadata(&self) -> bool {
        false
    }

    /// What the controller of the cluster last said of its voters, if one answers.
    fn quorum(&self) -> Option<Arc<QuorumState>> {
        None
    }

    /// Whether the owner of a view may read its base.
    fn owner_may_read(&self, owner: &ViewOwner, base: &Topic) -> bool;

    /// Counts an operation that was denied.
    fn count_denial(&self) {}

    /// The settings that the node was started with.
    fn config(&self) -> &Config;

    /// The core's producer ids.
    fn producer_ids(&self) -> &ProducerIds;
}

/// Draws a random topic id. Never one of Kafka's reserved ids, which are all zeros except for the
/// last bits.
pub fn draw_topic_id(host: &impl Host) -> TopicId {
    // A bit that is always set keeps the id from being a reserved one.
    let high = host.random() | (1 << 63);
    TopicId((u128::from(high) << 64 | u128::from(host.random())).to_be_bytes())
}
