//! The partitions that wait for their turn on a connection between a leader and a follower.

use std::cell::RefCell;
use std::collections::BTreeMap;

use streambus_proto::ids::LeaderEpoch;
use streambus_proto::partition::PartitionKey;
use streambus_shards::sync::{Notified, Notify};

use super::{Content, ReplicateRequest};

/// The partitions for which a message to the other end of a replication connection is pending. The
/// connection's task takes the keys, and builds each message only when it can send it.
#[derive(Default)]
pub struct Outbox {
    keys: RefCell<Vec<PartitionKey>>,
    /// The partitions that the follower has since asked for on another connection.
    replaced: RefCell<BTreeMap<PartitionKey, LeaderEpoch>>,
    came: Notify,
}

impl Outbox {
    /// Queues a partition. Duplicates are not removed, so the caller tracks what it has queued.
    pub fn push(&self, key: PartitionKey) {
        self.keys.borrow_mut().push(key);
        self.came.notify_one();
    }

    /// Wakes the task that waits for partitions.
    pub fn wake(&self) {
        self.came.notify_one();
    }

    /// Resolves when a partition was added, or [`Outbox::wake`] was called.
    pub fn came(&self) -> Notified<'_> {
        self.came.notified()
    }

    /// Waits for partitions, and takes them.
    pub async fn next(&self) -> Vec<PartitionKey> {
        loop {
            let came = self.came();
            let keys = self.take();
            if !keys.is_empty() {
                return keys;
            }
            came.await;
        }
    }

    /// Takes the queued partitions without waiting.
    pub fn take(&self) -> Vec<PartitionKey> {
        self.keys.take()
    }

    /// Records that another connection has taken over a partition, so the follower gets `NotLed` on
    /// this one and asks again. Otherwise the follower could wait forever:
    ///
    /// 1. The follower asks on connection A, gives A up, and asks again on connection B.
    /// 2. The leader reads B's question first. A's question arrives late, and replaces it.
    /// 3. The leader sends on A, while the follower listens only on B.
    pub(super) fn replace(&self, key: PartitionKey, leader_epoch: LeaderEpoch) {
        self.replaced.borrow_mut().insert(key, leader_epoch);
        self.wake();
    }

    /// Takes a `NotLed` message for each partition that another connection has taken over.
    pub fn take_replaced(&self) -> impl Iterator<Item = ReplicateRequest> + use<> {
        let replaced = self.replaced.take().into_iter();
        replaced.map(|(key, leader_epoch)| ReplicateRequest {
            key,
            leader_epoch,
            content: Content::NotLed,
        })
    }
}
