//! What lets a failover take a mirror back to its last whole cut, which no transaction crosses.
//!
//! A running link raises the **floor** of each partition to that cut. Replicas neither compact nor
//! upload the records above the floor, so those records can still be truncated. A failover stops
//! the topic, saves those records, and plans a **rewind**. The switch then carries the rewind out.
//!
//! The rewind stays recorded, so that the switch need not wait for a replica that is away. When
//! that replica returns, it learns here that it may remove committed records.

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset, TopicId};
use streambus_proto::mirror::MirrorState;
use streambus_proto::partition::PartitionKey;

use super::mirror_topics::MirrorTopic;
use crate::derived::AsPlain;
use crate::{Change, Decide, Image, NodeFile, Record, Refusal, SIXTH_VERSION};

/// The floor of a mirrored partition, and its planned or begun rewind.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MirrorRewind {
    /// No rewind goes below this offset.
    floor: i64,
    /// The switch removes the mirrored records from this offset on.
    offset: Option<i64>,
    /// The first leader epoch of that switch, once it has begun.
    leader_epoch: Option<i32>,
}

fn partitions_of(topic: TopicId) -> RangeInclusive<PartitionKey> {
    let [first, last] = [0, i32::MAX].map(|index| PartitionKey { topic, index });
    first..=last
}

impl Record for MirrorRewind {
    type Key = PartitionKey;

    fn of_topic(topic: TopicId) -> Option<RangeInclusive<PartitionKey>> {
        Some(partitions_of(topic))
    }
}

impl MirrorRewind {
    /// Lets the switch that begins with this leader epoch carry out a planned rewind.
    pub(super) fn begin(image: &Image, key: PartitionKey, first: LeaderEpoch) -> Option<Change> {
        let planned = image.table::<MirrorRewind>().get(&key)?;
        let begun = MirrorRewind {
            leader_epoch: Some(first.0),
            ..planned.clone()
        };
        planned.offset.map(|_| Change::put(key, begun))
    }

    /// Drops the planned rewinds of a topic that mirrors again. The floors stay.
    pub(super) fn cancel(image: &Image, topic: TopicId) -> impl Iterator<Item = Change> {
        let all = image.table::<MirrorRewind>().range(partitions_of(topic));
        let planned = all.filter(|(_, record)| record.offset.is_some());
        planned.map(|(key, record)| {
            let floor_only = MirrorRewind {
                floor: record.floor,
                ..MirrorRewind::default()
            };
            Change::put(*key, floor_only)
        })
    }
}

/// The first leader epoch in which a record can be a claim again, by partition. A promotion that
/// makes its source read-only ends the claims there, because their writers move to the mirror.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ClaimsStart(#[rkyv(with = AsPlain)] pub LeaderEpoch);

impl Record for ClaimsStart {
    type Key = PartitionKey;

    fn of_topic(topic: TopicId) -> Option<RangeInclusive<PartitionKey>> {
        Some(partitions_of(topic))
    }
}

/// Removes the rewinds and claim starts of a topic whose log is about to get the offsets and epochs
/// of another cluster.
pub(super) fn forget(image: &Image, topic: TopicId) -> impl Iterator<Item = Change> {
    let rewinds = image.table::<MirrorRewind>().range(partitions_of(topic));
    let claims = image.table::<ClaimsStart>().range(partitions_of(topic));
    let rewinds = rewinds.map(|(key, _)| Change::remove::<MirrorRewind>(*key));
    rewinds.chain(claims.map(|(key, _)| Change::remove::<ClaimsStart>(*key)))
}

impl Image {
    /// The offset from which a failover may still remove records. `None` if it removes none.
    pub fn rewind_floor(&self, key: PartitionKey) -> Option<Offset> {
        let topic = self.table::<MirrorTopic>().get(&key.topic)?;
        let is_of_link = topic.state().is_mirror() && !topic.source.is_label();
        let record = self.table::<MirrorRewind>().get(&key);
        let floor = Offset(record.map_or(0, |record| record.floor));
        (is_of_link && self.version() >= SIXTH_VERSION).then_some(floor)
    }

    /// The offset and the leader epoch of a rewind that has begun. Replicas remove the records from
    /// that offset on whose leader epoch is lower.
    pub fn rewind(&self, key: PartitionKey) -> Option<(Offset, LeaderEpoch)> {
        let record = self.table::<MirrorRewind>().get(&key)?;
        Some((Offset(record.offset?), LeaderEpoch(record.leader_epoch?)))
    }
}

/// Raises the floors of a mirror, or plans its rewind.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PrepareRewind {
    /// The topic.
    #[rkyv(with = AsPlain)]
    pub id: TopicId,
    /// Whether the offsets are new floors. If not, they are the offsets to rewind to.
    pub is_floor: bool,
    /// One offset for each partition. A negative offset raises no floor, or plans no rewind.
    pub offsets: Vec<i64>,
}

impl Decide for PrepareRewind {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let refuse = |why: String| Err(Refusal::new(ErrorCode::PolicyViolation, why));
        let Some(topic) = image.topic_by_id(self.id) else {
            return Err(Refusal::new(ErrorCode::UnknownTopicId, "no such topic"));
        };
        let name = &topic.name;
        let state = MirrorTopic::state_of(image, self.id);
        // A failover stops the topic before it reads the cut, so a late floor is ignored.
        if self.is_floor && state != MirrorState::Mirroring {
            return Ok(Vec::new());
        }
        if !self.is_floor && state != MirrorState::Stopped {
            return refuse(format!("topic {name} is {state}: stop it before a rewind"));
        }
        let mut changes = Vec::new();
        for (index, &offset) in (0..topic.partition_count()).zip(&self.offsets) {
            let key = PartitionKey {
                topic: self.id,
                index,
            };
            let known = image.table::<MirrorRewind>().get(&key);
            let old = known.cloned().unwrap_or_default();
            let mut new = old.clone();
            if self.is_floor {
                new.floor = old.floor.max(offset);
            } else if (0..old.floor).contains(&offset) {
                return refuse(format!(
                    "{name}-{index} cannot go back to offset {offset}: it may be compacted or uploaded up to offset {}",
                    old.floor
                ));
            } else {
                new.offset = (offset >= 0).then_some(offset);
            }
            if new != old {
                changes.push(Change::put(key, new));
            }
        }
        Ok(changes)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Edit;
    use crate::derived::Golden;
    use crate::tables::mirror_links::AlterMirrorLink;
    use crate::tables::mirror_topics::MirrorTransition::{Resume, Stop, Switch};
    use crate::tables::mirror_topics::{AlterMirror, CreateMirror, MirrorSource};
    use crate::test_cluster::{ID, KEY, TestCluster};

    impl Golden for Edit<MirrorRewind> {
        const BYTES: &'static [u8] =
            b"\xae\x00\x2b\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\
            \x01\x01\x00\x00\x00\x00\x01\x05\x00\x00\x00\x00\x00\x00\x00\x01\x07\x00\x00\x00\
            \x00\x00\x00\x00\x01\x03\x00\x00\x00";

        fn sample() -> Self {
            let record = Some(MirrorRewind {
                floor: 5,
                offset: Some(7),
                leader_epoch: Some(3),
            });
            Edit { key: KEY, record }
        }
    }

    impl Golden for Edit<ClaimsStart> {
        const BYTES: &'static [u8] =
            b"\xaf\x00\x19\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\
            \x01\x01\x00\x00\x00\x00\x01\x03\x00\x00\x00";

        fn sample() -> Self {
            let record = Some(ClaimsStart(LeaderEpoch(3)));
            Edit { key: KEY, record }
        }
    }

    impl Golden for PrepareRewind {
        const BYTES: &'static [u8] =
            b"\x4b\x00\x21\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x01\x01\x01\
            \x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\xe7\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> Self {
            PrepareRewind {
                id: ID,
                is_floor: true,
                offsets: vec![7],
            }
        }
    }

    fn mirror() -> TestCluster {
        let mut cluster = TestCluster::new(SIXTH_VERSION, 1, &[]);
        let link = AlterMirrorLink {
            name: "dr".to_owned(),
            expected_revision: None,
            options: Some(Vec::new()),
            secret: None,
        };
        let topic = CreateMirror {
            name: "t".to_owned(),
            id: ID,
            source: MirrorSource {
                link: "dr".to_owned(),
                ..MirrorSource::default()
            },
            partitions: 1,
            replication_factor: 1,
            configs: Vec::new(),
        };
        cluster.decide(&link.into()).unwrap();
        cluster.decide(&topic.into()).unwrap();
        cluster
    }

    #[test]
    fn a_switch_rewinds_as_planned_and_never_below_the_floor() {
        let prepare = |cluster: &mut TestCluster, is_floor, offset| {
            let id = ID;
            let offsets = vec![offset];
            let command = PrepareRewind {
                id,
                is_floor,
                offsets,
            };
            cluster.decide(&command.into()).is_ok()
        };
        let alter = |cluster: &mut TestCluster, transition| {
            let command = AlterMirror { id: ID, transition };
            cluster.decide(&command.into()).unwrap();
        };
        for resumes in [false, true] {
            let cluster = &mut mirror();
            assert_eq!(cluster.0.rewind_floor(KEY), Some(Offset(0)));
            assert!(prepare(cluster, true, 5) && prepare(cluster, true, 4));
            assert!(!prepare(cluster, false, 7), "it still takes batches");
            alter(cluster, Stop(String::new()));
            assert!(prepare(cluster, true, 9));
            assert_eq!(cluster.0.rewind_floor(KEY), Some(Offset(5)));
            assert!(!prepare(cluster, false, 4) && prepare(cluster, false, 7));
            assert_eq!(cluster.0.rewind(KEY), None);
            if resumes {
                alter(cluster, Resume);
            }
            alter(cluster, Switch(20));
            let expected = (!resumes).then_some((Offset(7), LeaderEpoch(20)));
            assert_eq!(cluster.0.rewind(KEY), expected);
        }
    }
}
