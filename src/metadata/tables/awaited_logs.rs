//! What follows a crash of replicas that have acknowledged unsynced records (`write.caching`).
//!
//! A replica that has crashed is no longer complete. If it was the last complete replica:
//!
//! 1. The partition has no leader until every replica has reported the end of its log.
//! 2. The last complete replica reports first. Its log is the reference, because it has all records
//!    that had to be synced, such as those of transactions.
//! 3. The replica with the longest log that extends the reference becomes the leader.
//!
//! That election is recorded as unclean, because the last records may be on no disk. A standalone
//! node has no logs to compare, so it records such an election at once.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_planted as planted;
use streambus_proto::ids::TopicId;
use streambus_proto::partition::PartitionKey;

use crate::derived::AsPlain;
use crate::tables::UncleanElection;
use crate::{
    Change, Decide, Image, NodeFile, NodeId, PartitionPlace, Record, Refusal, places, successors,
};

/// A partition that waits for the logs of its replicas, by topic and partition.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AwaitedLogs {
    /// The leader epoch in which the partition waits. If the epoch changes, the wait ends, and only
    /// an operator can elect a leader.
    pub leader_epoch: i32,
    /// The reports, at most one for each replica. The first is the reference log.
    pub logs: Vec<ReportedLog>,
}

/// The durable end of a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReportedLog {
    /// The replica's node.
    pub node: NodeId,
    /// The node's broker epoch. After a restart the report is void: the disk may have changed.
    pub broker_epoch: u64,
    /// The leader epoch of the last record.
    pub last_epoch: Option<i32>,
    /// The offset after that record.
    pub end: i64,
    /// If this log extends the reference log: the broker epoch in the reference's report.
    pub extends: Option<u64>,
}

impl Record for AwaitedLogs {
    type Key = (TopicId, i32);

    fn of_topic(id: TopicId) -> Option<RangeInclusive<(TopicId, i32)>> {
        Some((id, 0)..=(id, i32::MAX))
    }
}

impl AwaitedLogs {
    /// The running wait of a partition, and the partition's place.
    pub fn of(image: &Image, key: PartitionKey) -> Option<(&AwaitedLogs, &PartitionPlace)> {
        let awaited = image.table::<Self>().get(&(key.topic, key.index))?;
        let place = image.topic_by_id(key.topic)?.partition(key.index)?;
        (place.in_sync.is_empty() && place.leader_epoch.0 == awaited.leader_epoch)
            .then_some((awaited, place))
    }

    /// The partitions that wait.
    pub fn partitions(image: &Image) -> impl Iterator<Item = PartitionKey> {
        let keys = image.table::<Self>().keys();
        keys.map(|&(topic, index)| PartitionKey { topic, index })
            .filter(|key| Self::of(image, *key).is_some())
    }

    /// What a node has reported since its latest start.
    pub fn log_of(&self, image: &Image, node: NodeId) -> Option<&ReportedLog> {
        let broker_epoch = image.registration(node)?.broker_epoch;
        self.logs
            .iter()
            .find(|log| log.node == node && log.broker_epoch == broker_epoch)
    }

    /// The node to elect. `None` until all replicas have reported.
    fn winner(&self, image: &Image, place: &PartitionPlace) -> Option<NodeId> {
        if planted::on("elect-without-all-logs") {
            return Some(place.leader);
        }
        let logs = place
            .replicas
            .iter()
            .map(|one| self.log_of(image, one.node));
        let logs: Vec<&ReportedLog> = logs.collect::<Option<_>>()?;
        let longer = logs.into_iter().filter(|log| log.extends.is_some());
        let longest = longer.max_by_key(|log| (log.last_epoch, log.end));
        Some(longest.map_or(place.leader, |log| log.node))
    }
}

/// A node reports that it crashed while it cached records of these topics. The node sends this
/// after its registration, which voids what it has reported to leaders, and before its first
/// heartbeat. A standalone node sends it before it serves.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LoseCache {
    /// The node.
    pub node: NodeId,
    /// The topics.
    #[rkyv(with = AsPlain)]
    pub topics: Vec<TopicId>,
}

impl Decide for LoseCache {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let mut changes = Vec::new();
        if planted::on("trust-a-lost-cache") {
            return Ok(changes);
        }
        let is_standalone = image.voters().is_empty() && image.serves(self.node);
        if image.serves(self.node) && !is_standalone {
            // This is a late copy of the command.
            return Ok(changes);
        }
        let ids: BTreeSet<TopicId> = self.topics.iter().copied().collect();
        let topics = ids.into_iter().filter_map(|id| image.topic_by_id(id));
        for (topic, index, place) in topics.flat_map(|topic| places::of(topic)) {
            let id = topic.id;
            if !place.is_complete_on(self.node) {
                continue;
            }
            if is_standalone {
                let place = place.led_by(self.node);
                let leader_epoch = place.leader_epoch;
                changes.push(Change::PartitionChanged { id, index, place });
                changes.push(Change::put((id, index), UncleanElection { leader_epoch }));
            } else if let Some(place) = place.without_lost_replica(self.node, image) {
                changes.push(Change::PartitionChanged { id, index, place });
            } else {
                let place = place.offline(self.node);
                let awaited = AwaitedLogs {
                    leader_epoch: place.leader_epoch.0,
                    logs: Vec::new(),
                };
                changes.push(Change::PartitionChanged { id, index, place });
                changes.push(Change::put((id, index), awaited));
            }
        }
        Ok(successors::spread_leaders(image, changes))
    }
}

/// Replicas report their logs. Outdated reports are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReportLogs {
    /// One for each partition.
    pub reports: Vec<LogReport>,
}

/// See [`ReportLogs`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LogReport {
    /// The partition.
    #[rkyv(with = AsPlain)]
    pub key: PartitionKey,
    /// See [`AwaitedLogs::leader_epoch`].
    pub leader_epoch: i32,
    /// The log.
    pub log: ReportedLog,
}

impl Decide for ReportLogs {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let mut seen = BTreeSet::new();
        let reports = self.reports.iter().filter(|one| seen.insert(one.key));
        Ok(reports.filter_map(|one| one.change(image)).collect())
    }
}

impl LogReport {
    fn change(&self, image: &Image) -> Option<Change> {
        let (awaited, place) = AwaitedLogs::of(image, self.key)?;
        let log = self.log;
        let id = self.key.topic;
        let index = self.key.index;
        let is_news = awaited.leader_epoch == self.leader_epoch
            && image.registration(log.node)?.broker_epoch == log.broker_epoch
            && place.lane_on(log.node).is_some()
            && awaited.log_of(image, log.node).is_none();
        if !is_news {
            return None;
        }
        let mut awaited = awaited.clone();
        if log.node == place.leader {
            // This is a new reference. The other logs were compared with the one before a restart.
            awaited.logs.clear();
        } else {
            let reference = awaited.log_of(image, place.leader)?.broker_epoch;
            if log.extends.is_some_and(|compared| compared != reference) {
                return None;
            }
            awaited.logs.retain(|other| other.node != log.node);
        }
        awaited.logs.push(log);
        Some(match awaited.winner(image, place) {
            // `apply` adds the record of the unclean election, and removes `AwaitedLogs`.
            Some(leader) => Change::PartitionChanged {
                id,
                index,
                place: place.led_by(leader),
            },
            None => Change::put((id, index), awaited),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Edit;
    use crate::derived::Golden;
    use crate::test_cluster::{ID, KEY, TestCluster, auto};

    const LOG: ReportedLog = ReportedLog {
        node: NodeId(2),
        broker_epoch: 3,
        last_epoch: Some(4),
        end: 5,
        extends: Some(6),
    };

    impl Golden for Edit<AwaitedLogs> {
        const BYTES: &'static [u8] = b"\xbe\0A\0\0\0\x02\0\x03\0\0\0\0\0\0\0\x01\x04\0\0\0\x05\0\0\0\0\0\0\0\x01\x06\0\0\0\0\0\0\0\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x02\0\0\0\x01\x07\0\0\0\xc7\xff\xff\xff\x01\0\0\0";

        fn sample() -> Self {
            Edit {
                key: (ID, 2),
                record: Some(AwaitedLogs {
                    leader_epoch: 7,
                    logs: vec![LOG],
                }),
            }
        }
    }

    impl Golden for LoseCache {
        const BYTES: &'static [u8] = b"Z\0\x1a\0\0\0\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x03\0\xee\xff\xff\xff\x01\0\0\0";

        fn sample() -> Self {
            LoseCache {
                node: NodeId(3),
                topics: vec![ID],
            }
        }
    }

    impl Golden for ReportLogs {
        const BYTES: &'static [u8] = b"[\0@\0\0\0\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\0\0\0\0\x07\0\0\0\x02\0\x03\0\0\0\0\0\0\0\x01\x04\0\0\0\x05\0\0\0\0\0\0\0\x01\x06\0\0\0\0\0\0\0\xc8\xff\xff\xff\x01\0\0\0";

        fn sample() -> Self {
            ReportLogs {
                reports: vec![LogReport {
                    key: KEY,
                    leader_epoch: 7,
                    log: LOG,
                }],
            }
        }
    }

    #[test]
    fn the_longest_log_that_extends_the_last_complete_one_leads() {
        // Each row: whether the logs of nodes 0 and 1 extend that of node 2, and who leads.
        for (extends, leader) in [([true, true], 0), ([false, true], 1), ([false, false], 2)] {
            let mut cluster = TestCluster::new(5, 3, &[]);
            cluster
                .create(auto(3), &[("write.caching", "true")])
                .unwrap();
            for node in 0..3 {
                cluster.fence(node, true);
                let lost = LoseCache {
                    node: NodeId(node),
                    topics: vec![ID],
                };
                cluster.decide(&lost.into()).unwrap();
                assert!(!cluster.place().is_complete_on(NodeId(node)));
                cluster.fence(node, false);
            }
            let leader_epoch = cluster.place().leader_epoch.0;
            // The first report is too early, and the third is of another start.
            for (node, broker_epoch) in [(1, 0), (2, 0), (1, 9), (0, 0), (1, 0)] {
                assert!(AwaitedLogs::of(&cluster.0, KEY).is_some());
                let extends = (extends.get(usize::from(node)) == Some(&true)).then_some(0);
                let log = ReportedLog {
                    node: NodeId(node),
                    broker_epoch,
                    end: 9 - i64::from(node),
                    extends,
                    ..LOG
                };
                let reports = vec![LogReport {
                    key: KEY,
                    leader_epoch,
                    log,
                }];
                cluster.decide(&ReportLogs { reports }.into()).unwrap();
            }
            assert_eq!(cluster.place().in_sync, [NodeId(leader)]);
            assert_eq!(
                UncleanElection::of(&cluster.0, KEY).unwrap().0,
                leader_epoch + 1
            );
            assert!(cluster.0.table::<AwaitedLogs>().is_empty());
        }
    }

    #[test]
    fn a_standalone_node_begins_a_new_leader_epoch_at_once() {
        let mut cluster = TestCluster::new(6, 1, &[]);
        let local = [("write.caching", "local")];
        cluster.create(auto(1), &local).unwrap();
        let node = NodeId(0);
        let topics = vec![ID];
        cluster.decide(&LoseCache { node, topics }.into()).unwrap();
        assert_eq!(cluster.place().in_sync, [node]);
        assert_eq!(cluster.place().leader_epoch.0, 1);
        assert_eq!(UncleanElection::of(&cluster.0, KEY).unwrap().0, 1);
    }

    #[test]
    fn local_caching_needs_version_6_and_refuses_conditions_and_majorities() {
        let local = ("write.caching", "local");
        for (version, other, says) in [
            (5, ("retention.ms", "1000"), "cluster version 6"),
            (6, ("append.conditions", "optional"), "write.caching=local"),
            (6, ("commit.quorum", "majority"), "write.caching=local"),
        ] {
            let mut cluster = TestCluster::new(version, 3, &[]);
            let refusal = cluster.create(auto(3), &[local, other]).unwrap_err();
            assert!(refusal.message.contains(says), "{refusal}");
        }
    }

    #[test]
    fn a_move_between_cores_does_not_end_the_wait() {
        let mut cluster = TestCluster::new(5, 1, &[]);
        cluster.create(auto(1), &[]).unwrap();
        cluster.reassign(&[1]).unwrap();
        cluster.fence(0, true);
        let node = NodeId(0);
        let topics = vec![ID];
        cluster.decide(&LoseCache { node, topics }.into()).unwrap();
        while let Some((lane, record)) = cluster.0.core_move(KEY, node) {
            let lane = (KEY, node, lane);
            let since = record.since;
            let step = crate::MoveStep::Forward;
            let advance = crate::commands::AdvanceCoreMove { lane, since, step };
            cluster.decide(&advance.into()).unwrap();
        }
        assert_eq!(cluster.brokers(), [1]);
        assert!(AwaitedLogs::of(&cluster.0, KEY).is_some());
    }

    #[test]
    fn caching_needs_a_minimum_that_the_controller_knows() {
        let asked = [("write.caching", "true")];
        for (of_file, caches) in [("1", false), ("2", true)] {
            let mut cluster = TestCluster::new(5, 3, &[("min.insync.replicas", of_file)]);
            cluster.create(auto(3), &asked).unwrap();
            assert_eq!(
                cluster
                    .0
                    .may_cache(cluster.0.topic("t").unwrap(), 0)
                    .is_some(),
                caches
            );
        }
    }
}
