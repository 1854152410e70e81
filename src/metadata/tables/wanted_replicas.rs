//! Topics with a replication factor above the number of nodes.
//!
//! Tools count the listed brokers, which may be cores, and ask for that many replicas. Two replicas
//! on one node would protect nothing. So such a topic gets one replica on each node, and the rest
//! when more nodes join: see [`crate::reassignments::grow_replication`].

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::TopicId;
use streambus_settings::topics::WANTED_REPLICAS;

use super::safe_defaults;
use crate::alteration::{Alteration, ConfigOp};
use crate::{Change, Image, NodeFile, Record};

/// The replication factor of a topic, until each of its partitions has reached it.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct WantedReplicas {
    /// The number of replicas of each partition.
    pub factor: u16,
}

impl Record for WantedReplicas {
    type Key = TopicId;

    fn of_topic(id: TopicId) -> Option<RangeInclusive<TopicId>> {
        Some(id..=id)
    }
}

impl Image {
    /// The replication factor of a topic that waits for more nodes, or is getting their replicas.
    pub fn wanted_replicas(&self, id: TopicId) -> Option<usize> {
        let record = self.table::<WantedReplicas>().get(&id)?;
        Some(record.factor.into())
    }
}

/// Stores the `factor` that a client has asked for, if only fewer replicas were `placed`.
pub(crate) fn store(image: &Image, id: TopicId, factor: usize, placed: usize) -> Option<Change> {
    if factor <= placed || image.wanted_replicas(id) >= Some(factor) {
        return None;
    }
    let factor = u16::try_from(factor).unwrap_or(u16::MAX);
    Some(Change::put(id, WantedReplicas { factor }))
}

/// Whether a client asks a topic to stop waiting for more replicas. A reassignment to the present
/// replicas can't express that, because a change of the preferred leader looks the same.
pub(crate) fn asks_to_stop_waiting(alteration: &Alteration) -> bool {
    let Alteration::Edit(edits) = alteration else {
        return false;
    };
    matches!(&edits[..], [edit] if edit.name == WANTED_REPLICAS && edit.op == ConfigOp::Delete)
}

/// Removes the stored factor of a topic, if it has one.
pub(crate) fn forget(image: &Image, id: TopicId) -> Option<Change> {
    let wanted = image.wanted_replicas(id);
    wanted.map(|_| Change::remove::<WantedReplicas>(id))
}

/// Extends `changes` that add replicas. A topic that reaches three replicas gets the default
/// `min.insync.replicas` of a new topic. A factor that all partitions have reached is forgotten.
pub(crate) fn follow_growth(image: &Image, file: &NodeFile, changes: &mut Vec<Change>) {
    let mut grown = BTreeMap::new();
    for change in changes.iter() {
        if let Change::PartitionChanged { id, place, .. } = change {
            grown.insert(*id, place.replicas.len());
        }
    }
    for (&id, wanted) in image.table::<WantedReplicas>() {
        let Some(topic) = image.topic_by_id(id) else {
            continue;
        };
        let has_all = |index| image.settled_replicas(id, index) >= usize::from(wanted.factor);
        if let Some(replicas) = grown.get(&id) {
            if !topic.is_internal() {
                changes.extend(safe_defaults::follow_growth(image, file, topic, *replicas));
            }
        } else if (0..topic.partition_count()).all(has_all) {
            changes.push(Change::remove::<WantedReplicas>(id));
        }
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::error_code::ErrorCode;

    use super::*;
    use crate::derived::Golden;
    use crate::test_cluster::{ID, TestCluster, auto};
    use crate::{Command, Edit};

    impl Golden for Edit<WantedReplicas> {
        const BYTES: &'static [u8] = b"o\x00\x13\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x03\x00";

        fn sample() -> Self {
            Edit {
                key: ID,
                record: Some(WantedReplicas { factor: 3 }),
            }
        }
    }

    #[test]
    fn a_factor_up_to_the_listed_brokers_is_accepted() {
        // Two nodes show four brokers, and one of them is fenced. Each row: the cluster's version,
        // the factor, and the replicas with the stored factor or a part of the refusal.
        for (factor, expected) in [
            (2, Ok((2, None))),
            (3, Ok((2, Some(3)))),
            (4, Ok((2, Some(4)))),
            (5, Err("only 4 broker(s) are registered")),
        ] {
            let mut cluster = TestCluster::new(5, 2, &[]);
            cluster.fence(1, true);
            match (cluster.create(auto(factor), &[]), expected) {
                (Ok(()), Ok(expected)) => {
                    let found = (cluster.brokers().len(), cluster.0.wanted_replicas(ID));
                    assert_eq!(found, expected);
                }
                (Err(refusal), Err(part)) => {
                    assert_eq!(refusal.code, ErrorCode::InvalidReplicationFactor);
                    assert!(refusal.message.contains(part), "{refusal}");
                }
                (outcome, _) => panic!("{factor}: {outcome:?}"),
            }
        }
    }

    #[test]
    fn a_topic_gets_its_replicas_as_nodes_join() {
        // Proves that added partitions grow too, that two replicas must be in sync only once there
        // are three, and that the factor is forgotten in the end.
        let mut cluster = TestCluster::new(5, 2, &[]);
        cluster.create(auto(4), &[]).unwrap();
        let more = Command::CreatePartitions {
            topic: "t".to_owned(),
            count: 2,
            manual: None,
        };
        cluster.decide(&more).unwrap();
        assert!(cluster.decide(&Command::SpreadInternalTopics).is_err());
        assert_eq!(cluster.in_sync_min(), 1);
        for (node, replicas, wanted) in [(2, 3, Some(4)), (3, 4, None), (4, 4, None)] {
            cluster.add(node);
            while cluster.decide(&Command::SpreadInternalTopics).is_ok() {
                cluster.catch_up();
            }
            let places = cluster.0.topic("t").unwrap().partitions.iter();
            let counts: Vec<usize> = places.map(|place| place.replicas.len()).collect();
            assert_eq!(counts, [replicas; 2]);
            assert_eq!(
                (cluster.in_sync_min(), cluster.0.wanted_replicas(ID)),
                (2, wanted)
            );
        }
    }

    #[test]
    fn a_client_may_delete_the_factor_but_not_set_it() {
        let alter = |op, value: Option<&str>| Command::AlterTopicConfig {
            topic: "t".to_owned(),
            alteration: Alteration::Edit(vec![crate::alteration::ConfigEdit {
                name: WANTED_REPLICAS.to_owned(),
                op,
                value: value.map(str::to_owned),
            }]),
        };
        let mut cluster = TestCluster::new(5, 2, &[]);
        cluster.create(auto(3), &[]).unwrap();
        assert!(cluster.decide(&alter(ConfigOp::Set, Some("4"))).is_err());
        assert_eq!(cluster.0.wanted_replicas(ID), Some(3));
        // A client may ask again if the answer was lost.
        for _ in 0..2 {
            cluster.decide(&alter(ConfigOp::Delete, None)).unwrap();
            assert_eq!(cluster.0.wanted_replicas(ID), None);
        }
        cluster.add(2);
        assert!(cluster.decide(&Command::SpreadInternalTopics).is_err());
    }

    #[test]
    fn a_plan_with_fewer_replicas_ends_the_growth() {
        for (plan, wanted) in [(&[1_000, 0][..], Some(3)), (&[0], None)] {
            let mut cluster = TestCluster::new(5, 2, &[]);
            cluster.create(auto(3), &[]).unwrap();
            cluster.reassign(plan).unwrap();
            assert_eq!(cluster.0.wanted_replicas(ID), wanted, "{plan:?}");
        }
    }
}
