//! The partitions that wait for their turn on a connection between a leader and a follower.

use std::cell::RefCell;
use std::collections::BTreeMap;

use streambus_proto::ids::LeaderEpoch;
use streambus_proto::partition::PartitionKey;
use streambus_shards::sync::{Notified, Notify};

use super::{Content, ReplicateRequest};

/// Partitions about which there is something to tell the other end of a connection.
#[derive(Default)]
pub struct Outbox {
    keys: RefCell<Vec<PartitionKey>>,
    /// The partitions that another connection of the same node has asked for since.
    replaced: RefCell<BTreeMap<PartitionKey, LeaderEpoch>>,
    came: Notify,
}

impl Outbox {
    /// Adds a partition. The caller knows whether it is in the list already.
    pub fn push(&self, key: PartitionKey) {
        self.keys.borrow_mut().push(key);
        self.came.notify_one();
    }

    /// Wakes whoever waits for partitions.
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

    /// Takes the partitions that are there now.
    pub fn take(&self) -> Vec<PartitionKey> {
        self.keys.take()
    }

    /// Has the follower ask again. The other connection may be one that it has given up, whose
    /// question came late. It would then wait on this one forever.
    pub(super) fn replace(&self, key: PartitionKey, leader_epoch: LeaderEpoch) {
        self.replaced.borrow_mut().insert(key, leader_epoch);
        self.wake();
    }

    /// Takes what to tell the follower about those partitions.
    pub fn take_replaced(&self) -> impl Iterator<Item = ReplicateRequest> + use<> {
        let replaced = self.replaced.take().into_iter();
        replaced.map(|(key, leader_epoch)| ReplicateRequest {
            key,
            leader_epoch,
            content: Content::NotLed,
        })
    }
}
