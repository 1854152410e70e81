//! Replicas with records that they can't read, and can't restore in place.
//!
//! A damaged replica counts like one on a slow disk: it hands over its leadership, and leaves an
//! ISR that can spare it. It joins no ISR while it is marked as damaged. So its node may truncate
//! the log and fetch it again.

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::TopicId;
use streambus_proto::partition::PartitionKey;

use crate::derived::AsPlain;
use crate::{Change, Decide, Image, MetadataIndex, NodeFile, NodeId, Record, Refusal};

/// Marks a replica as damaged. The key has the partition and the node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct DamagedReplica {
    /// The index of the delta that added the mark. A late request names an earlier index, and is
    /// ignored.
    pub since: MetadataIndex,
}

impl Record for DamagedReplica {
    type Key = (PartitionKey, NodeId);

    fn of_topic(topic: TopicId) -> Option<RangeInclusive<Self::Key>> {
        let [first, last] = [0, i32::MAX].map(|index| PartitionKey { topic, index });
        Some((first, NodeId(0))..=(last, NodeId(u16::MAX)))
    }
}

impl Image {
    /// The record of a replica that is damaged.
    pub fn damage(&self, key: PartitionKey, node: NodeId) -> Option<DamagedReplica> {
        self.table::<DamagedReplica>().get(&(key, node)).copied()
    }
}

/// A node marks one of its replicas as damaged, or removes the mark.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReportDamage {
    /// The partition and the node.
    #[rkyv(with = AsPlain)]
    pub replica: (PartitionKey, NodeId),
    /// The mark to remove. `None` adds a mark.
    pub ends: Option<DamagedReplica>,
}

impl Decide for ReportDamage {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let (key, node) = self.replica;
        let place = image.place(key).filter(|it| it.lane_on(node).is_some());
        let Some(place) = place.filter(|_| image.damage(key, node) == self.ends) else {
            return Ok(Vec::new());
        };
        if self.ends.is_none() {
            let since = image.index().next();
            return Ok(vec![Change::put(self.replica, DamagedReplica { since })]);
        }
        let mut changes = Vec::new();
        if !place.is_complete_on(node) && !place.in_sync.is_empty() {
            // A new leader epoch makes the leader forget the replica's end before its truncation.
            changes.push(Change::partition_changed(key, place.led_by(place.leader)));
        }
        changes.push(Change::remove::<DamagedReplica>(self.replica));
        Ok(changes)
    }
}

/// Removes the marks of the replicas that these changes remove from their nodes.
pub(crate) fn end_with_replicas(image: &Image, changes: &mut Vec<Change>) {
    let mut ended = Vec::new();
    for change in changes.iter() {
        if let Change::PartitionChanged { id, index, place } = change {
            let topic = *id;
            let index = *index;
            let [first, last] = [0, u16::MAX].map(|it| (PartitionKey { topic, index }, NodeId(it)));
            let known = image.table::<DamagedReplica>().range(first..=last);
            let known = known.map(|(replica, _)| *replica);
            ended.extend(known.filter(|(_, node)| place.lane_on(*node).is_none()));
        }
    }
    changes.extend(ended.into_iter().map(Change::remove::<DamagedReplica>));
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::derived::Golden;
    use crate::test_cluster::{KEY, TestCluster, assigned};
    use crate::{Command, Edit};

    const RECORD: DamagedReplica = DamagedReplica {
        since: MetadataIndex(7),
    };

    impl Golden for Edit<DamagedReplica> {
        const BYTES: &'static [u8] = b"\xc9\x00\x1f\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x02\x00\x01\x07\x00\x00\x00\x00\x00\x00\x00";

        fn sample() -> Self {
            let key = (KEY, NodeId(2));
            let record = Some(RECORD);
            Edit { key, record }
        }
    }

    impl Golden for ReportDamage {
        const BYTES: &'static [u8] = b"f\x00\x1f\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x02\x00\x01\x07\x00\x00\x00\x00\x00\x00\x00";

        fn sample() -> Self {
            let replica = (KEY, NodeId(2));
            let ends = Some(RECORD);
            ReportDamage { replica, ends }
        }
    }

    #[test]
    fn a_damaged_replica_hands_over_and_stays_out_until_its_node_ends_the_record() {
        let mut cluster = TestCluster::new(5, 3, &[]);
        cluster.create(assigned(&[0, 1_000, 2_000]), &[]).unwrap();
        let replica = (KEY, NodeId(0));
        let report = |cluster: &mut TestCluster, ends| {
            let command = ReportDamage { replica, ends };
            cluster.decide(&command.into()).unwrap();
        };
        report(&mut cluster, None);
        assert_eq!(cluster.0.slow_replica(KEY, cluster.place(), 2), None);
        cluster.decide(&Command::BalanceLeaders).unwrap();
        assert_eq!(cluster.place().leader, NodeId(1));
        let spared = [2, 3].map(|least| cluster.0.slow_replica(KEY, cluster.place(), least));
        assert_eq!(spared, [Some(NodeId(0)), None]);
        cluster.fence(0, true);
        cluster.fence(0, false);
        report(
            &mut cluster,
            Some(DamagedReplica {
                since: MetadataIndex(1),
            }),
        );
        cluster.catch_up();
        assert!(!cluster.place().is_complete_on(NodeId(0)));
        let epoch = cluster.place().leader_epoch;
        let record = cluster.0.damage(KEY, NodeId(0));
        report(&mut cluster, record);
        assert!(cluster.place().leader_epoch > epoch);
        cluster.catch_up();
        assert!(cluster.place().is_complete_on(NodeId(0)));
    }
}
