//! The node's replication throttle. One core keeps it for all, so any core can use the whole rate.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::{NodeId, NodeView, Topic};
use streambus_rules::throttle::{Rates, Throttle};
use streambus_shards::{CoreId, Instant, now};

use super::Ask;
use crate::image::CoreImage;
use crate::parts::BaseParts;
use crate::{LongWork, Shard};

/// The core that keeps the throttle.
pub const THROTTLE_CORE: CoreId = CoreId(0);
/// How often the leaders that share a follower's rate are counted.
const COUNT_EVERY: Duration = Duration::from_secs(1);

/// The state of the throttle. Only that of [`THROTTLE_CORE`] is used.
pub(crate) struct NodeThrottle {
    throttle: RefCell<Throttle<NodeId>>,
    /// For each follower: how many nodes lead its throttled replicas.
    senders: RefCell<BTreeMap<NodeId, SenderCount>>,
    image: Rc<CoreImage>,
}

#[derive(Clone, Copy)]
struct SenderCount {
    count: u64,
    counted_at: Instant,
}

/// Bytes that wait to be sent to a throttled replica.
#[derive(Debug, Clone, Copy)]
pub struct PassThrottle {
    /// The node of the replica.
    pub follower: NodeId,
    /// How many bytes.
    pub bytes: usize,
    /// The rate of this node, and the rate at which the follower receives from all nodes.
    pub rates: Rates,
}

impl Ask for Box<PassThrottle> {
    /// An error says how long to wait before the next try.
    type Answer = Result<(), Duration>;

    async fn run(self, shard: Rc<Shard>) -> Result<(), Duration> {
        let mut rates = self.rates;
        if let Some(rate) = &mut rates.to_follower {
            // Leaders push, so a follower can't enforce its own rate. Each leader takes a share.
            *rate /= shard.cluster.throttle.senders_to(self.follower).await;
        }
        let mut throttle = shard.cluster.throttle.throttle.borrow_mut();
        throttle.take(self.follower, self.bytes, rates, now().since_start())
    }
}

impl NodeThrottle {
    pub(crate) fn new(base: &BaseParts) -> NodeThrottle {
        NodeThrottle {
            throttle: RefCell::default(),
            senders: RefCell::default(),
            image: Rc::clone(&base.image),
        }
    }

    /// The number of nodes that send to throttled replicas of a follower, including this node.
    async fn senders_to(&self, follower: NodeId) -> u64 {
        let known = self.senders.borrow().get(&follower).copied();
        if let Some(recent) = known.filter(|known| known.counted_at.elapsed() < COUNT_EVERY) {
            return recent.count;
        }
        // Counting yields. Renew the old count, so that other asks use it instead of counting too.
        self.store_sender_count(follower, known.map_or(1, |known| known.count));
        let mut leaders = BTreeSet::from([self.image.with(NodeView::node)]);
        // The image may change at each yield, so continue after the name of the last topic.
        let mut after = Rc::<str>::from("");
        let mut work = LongWork::default();
        while let Some(topic) = self
            .image
            .with(|image| image.topics_after(&after).next().cloned())
        {
            self.image
                .with(|image| add_leaders(image, &topic, follower, &mut leaders));
            after = Rc::clone(&topic.name);
            drop(topic);
            work.yield_if_needed().await;
        }
        let count = leaders.len() as u64;
        self.store_sender_count(follower, count);
        count
    }

    fn store_sender_count(&self, follower: NodeId, count: u64) {
        let counted_at = now();
        let mut senders = self.senders.borrow_mut();
        senders.insert(follower, SenderCount { count, counted_at });
    }
}

/// Adds the nodes that lead a topic's throttled replicas on `follower`.
fn add_leaders(image: &NodeView, topic: &Topic, follower: NodeId, leaders: &mut BTreeSet<NodeId>) {
    for (index, place) in (0..).zip(&topic.partitions) {
        let is_behind = !place.in_sync.contains(&follower) && place.lane_on(follower).is_some();
        if is_behind
            && !leaders.contains(&place.leader)
            && image.is_led(place)
            && image.receiving_rate(topic, index, follower).is_some()
        {
            leaders.insert(place.leader);
        }
    }
}
