//! The leaders' cores from which this core replicates. Each of these **sources** has one outbox.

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
    /// The number of the core on that node.
    pub core: u16,
    /// The partitions for which a message to the source is pending.
    pub outbox: Rc<Outbox>,
}

/// The sources of one core.
pub struct ReplicaSources {
    by_core: RefCell<BTreeMap<(NodeId, u16), Rc<Outbox>>>,
    /// The sources that [`ReplicaSources::next_source`] has not returned yet.
    unannounced: RefCell<Vec<Source>>,
    source_added: Notify,
    image: Rc<CoreImage>,
    /// Set only for the copies of moves between lanes, which all share this outbox.
    copies_outbox: Option<Rc<Outbox>>,
}

impl ReplicaSources {
    pub(crate) fn new(base: &BaseParts, copies_outbox: Option<Rc<Outbox>>) -> ReplicaSources {
        ReplicaSources {
            by_core: RefCell::default(),
            unannounced: RefCell::default(),
            source_added: Notify::default(),
            image: Rc::clone(&base.image),
            copies_outbox,
        }
    }

    /// The outbox for a leader's core. The first call for that core announces a new source.
    fn outbox_for(&self, node: NodeId, core: u16) -> Rc<Outbox> {
        let mut by_core = self.by_core.borrow_mut();
        let outbox = by_core.entry((node, core)).or_insert_with(|| {
            let outbox = Rc::new(Outbox::default());
            self.unannounced.borrow_mut().push(Source {
                node,
                core,
                outbox: Rc::clone(&outbox),
            });
            self.source_added.notify_one();
            outbox
        });
        Rc::clone(outbox)
    }

    /// Waits for the next new source. The caller opens the connection to it.
    pub async fn next_source(&self) -> Source {
        loop {
            let added = self.source_added.notified();
            let next = self.unannounced.borrow_mut().pop();
            if let Some(source) = next {
                return source;
            }
            added.await;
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
            ReplicaCounts {
                settled: self.image.settled_replicas(key),
                majority,
            }
        })
    }

    /// The initial replication state for a new role. Nothing carries over from the previous role.
    pub(crate) fn replica_role(
        &self,
        key: PartitionKey,
        role: Role,
        place: &PartitionPlace,
        partition: &Partition,
    ) -> ReplicaRole {
        let moving = self.image.with(|image| image.core_move(key, image.node()));
        let is_handing_over = moving.is_some_and(|(_, it)| it.stage == MoveStage::HandingOver);
        if let Some(outbox) = &self.copies_outbox {
            return ReplicaRole::Followed(FollowerReplica::new(Rc::clone(outbox)));
        }
        if is_handing_over {
            // No connection serves this outbox, so the replica gets no more records.
            return ReplicaRole::Followed(FollowerReplica::new(Rc::default()));
        }
        if place.replicas.len() < 2 {
            return ReplicaRole::None;
        }
        match role {
            Role::Leader(_) => ReplicaRole::Led(Box::new(LeaderReplicas::new(
                place,
                self.replica_counts(key),
                partition,
                self.image.with(|image| image.tier_head(key)),
                now().since_start(),
            ))),
            Role::Follower(_, leader) => {
                let cores = self
                    .image
                    .with(|image| image.registration(leader).map(|one| one.cores));
                let core = place.leader_lane() % cores.unwrap_or(1).max(1);
                ReplicaRole::Followed(FollowerReplica::new(self.outbox_for(leader, core)))
            }
        }
    }
}
