//! The cores of other nodes that this core copies from.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_metadata::{MoveStage, NodeId, NodeView, PartitionPlace};
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::Partition;
use streambus_shards::now;
use streambus_shards::sync::Notify;

use super::leading::ReplicaCounts;
use super::{FollowerReplica, LeaderReplicas, Outbox, ReplicaRole};
use crate::image::CoreImage;
use crate::parts::BaseParts;
use crate::roles::Role;

/// A core of another node that this core copies partitions from.
#[derive(Clone)]
pub struct Source {
    /// The node.
    pub node: NodeId,
    /// The number of the core there.
    pub core: u16,
    /// The partitions for which a message to the source is pending.
    pub outbox: Rc<Outbox>,
}

/// The sources of one core.
pub struct ReplicaSources {
    by_core: RefCell<BTreeMap<(NodeId, u16), Rc<Outbox>>>,
    new: RefCell<Vec<Source>>,
    came: Notify,
    image: Rc<CoreImage>,
    /// The only source, if the partitions are the copies of moves.
    of_copies: Option<Rc<Outbox>>,
}

impl ReplicaSources {
    pub(crate) fn new(base: &BaseParts, of_copies: Option<Rc<Outbox>>) -> ReplicaSources {
        ReplicaSources {
            by_core: RefCell::default(),
            new: RefCell::default(),
            came: Notify::default(),
            image: Rc::clone(&base.image),
            of_copies,
        }
    }

    fn of(&self, node: NodeId, core: u16) -> Rc<Outbox> {
        let mut by_core = self.by_core.borrow_mut();
        let outbox = by_core.entry((node, core)).or_insert_with(|| {
            let outbox = Rc::new(Outbox::default());
            self.new.borrow_mut().push(Source {
                node,
                core,
                outbox: Rc::clone(&outbox),
            });
            self.came.notify_one();
            outbox
        });
        Rc::clone(outbox)
    }

    /// Waits for a core of another node that this core begins to copy from.
    pub async fn next_source(&self) -> Source {
        loop {
            let came = self.came.notified();
            let next = self.new.borrow_mut().pop();
            if let Some(source) = next {
                return source;
            }
            came.await;
        }
    }

    /// This node.
    pub(crate) fn node(&self) -> NodeId {
        self.image.with(NodeView::node)
    }

    pub(crate) fn replica_counts(&self, key: PartitionKey) -> ReplicaCounts {
        self.image.with(|image| {
            let topic = image.topic_by_id(key.topic);
            let majority = topic.and_then(|topic| image.majority(topic, key.index));
            (self.image.settled_replicas(key), majority)
        })
    }

    /// What is known of the replicas when a role begins: nothing that was known before.
    pub(crate) fn replica_role(
        &self,
        key: PartitionKey,
        role: Role,
        place: &PartitionPlace,
        partition: &Partition,
    ) -> ReplicaRole {
        let moving = self.image.with(|image| image.core_move(key, image.node()));
        let stands_still = moving.is_some_and(|(_, it)| it.stage == MoveStage::HandingOver);
        if let Some(outbox) = self
            .of_copies
            .clone()
            .or_else(|| stands_still.then(Rc::default))
        {
            return ReplicaRole::Followed(FollowerReplica::new(outbox));
        }
        if place.replicas.len() < 2 {
            return ReplicaRole::None;
        }
        match role {
            Role::Leader(_) => ReplicaRole::Led(Box::new(LeaderReplicas::new(
                place,
                self.replica_counts(key),
                (partition, self.image.with(|image| image.tier_head(key))),
                now().since_start(),
            ))),
            Role::Follower(_, leader) => {
                let cores = self
                    .image
                    .with(|image| image.registration(leader).map(|one| one.cores));
                let core = place.leader_lane() % cores.unwrap_or(1).max(1);
                ReplicaRole::Followed(FollowerReplica::new(self.of(leader, core)))
            }
        }
    }
}
