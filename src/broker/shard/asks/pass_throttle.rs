//! Passes bytes through the node's throttle. One core keeps it, so any core can use the whole rate.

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
/// How often the nodes are counted that share the rate of a follower.
const COUNT_EVERY: Duration = Duration::from_secs(1);

/// What the throttle's core knows.
pub(crate) struct NodeThrottle {
    throttle: RefCell<Throttle<NodeId>>,
    /// For each follower: how many nodes lead its throttled replicas, and when they were counted.
    senders: RefCell<BTreeMap<NodeId, (u64, Instant)>>,
    image: Rc<CoreImage>,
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
            // Leaders push, so a follower can't keep its own rate. Each leader keeps a share of it.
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

    /// The number of nodes that send to throttled replicas of a follower, with this one.
    async fn senders_to(&self, follower: NodeId) -> u64 {
        let senders = &self.senders;
        let known = senders.borrow().get(&follower).copied();
        if let Some((count, _)) = known.filter(|(_, at)| at.elapsed() < COUNT_EVERY) {
            return count;
        }
        // Other asks use the old count meanwhile.
        let old = known.map_or(1, |(count, _)| count);
        senders.borrow_mut().insert(follower, (old, now()));
        let mut leaders = BTreeSet::from([self.image.with(NodeView::node)]);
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
        senders.borrow_mut().insert(follower, (count, now()));
        count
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
