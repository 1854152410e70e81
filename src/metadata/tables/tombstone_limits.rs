//! How far the replicas of a partition may remove tombstones and markers.
//!
//! Each replica compacts on its own. A consumer or a new replica may read a record from one
//! replica, and continue at another. So a tombstone is removed only after **every** replica has
//! compacted past it, and `delete.retention.ms` has passed since. For example:
//!
//! 1. The leader learns that every replica has compacted up to offset 100, and adds a mark.
//! 2. After `delete.retention.ms` the mark expires, and the limit becomes 100.
//! 3. Each replica may now remove the tombstones and transaction markers before offset 100.
//!
//! The limit also tells a replica that was away whether it can continue at its log end: see
//! [`streambus_rules::partition::life`].

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::partition::PartitionKey;

use crate::derived::AsPlain;
use crate::{Change, Decide, Image, NodeFile, Record, Refusal, SIXTH_VERSION};

/// The maximum number of marks that wait to expire. With 4 marks, a tombstone stays up to a quarter
/// of `delete.retention.ms` longer than it must, and the record changes 8 times in that period.
const MARKS_MAX: usize = 4;

/// The limit of one partition, and the marks that will raise it.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct TombstoneLimit {
    /// No replica has removed a tombstone or marker from this offset on. This offset is above
    /// `removable_end` if replicas may have removed some before the record existed.
    kept_from: i64,
    /// Replicas may remove the tombstones and markers before this offset.
    removable_end: i64,
    /// The marks that have not expired, oldest first.
    marks: Vec<CompactionMark>,
}

/// At the time `at_ms`, every replica had compacted the records before the offset `end`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
struct CompactionMark {
    end: i64,
    at_ms: i64,
}

impl Record for TombstoneLimit {
    type Key = PartitionKey;

    fn of_topic(topic: TopicId) -> Option<RangeInclusive<PartitionKey>> {
        let [first, last] = [0, i32::MAX].map(|index| PartitionKey { topic, index });
        Some(first..=last)
    }
}

impl TombstoneLimit {
    /// The first record of a partition whose replicas all have the records before `held_by_all`.
    pub fn new(held_by_all: Offset) -> TombstoneLimit {
        TombstoneLimit {
            kept_from: held_by_all.0,
            removable_end: 0,
            marks: Vec::new(),
        }
    }

    /// Whether the leader, which has compacted up to `end`, should ask the other replicas how far
    /// they have compacted, and add a mark.
    pub fn wants_mark(&self, end: Offset, retention_ms: i64, now_ms: i64) -> bool {
        let spacing_ms = retention_ms / i64::try_from(MARKS_MAX).expect("a few");
        let is_due = |last: &CompactionMark| now_ms.saturating_sub(last.at_ms) >= spacing_ms;
        end.0 > self.compacted_end()
            && self.marks.len() < MARKS_MAX
            && self.marks.last().is_none_or(is_due)
    }

    fn compacted_end(&self) -> i64 {
        let last = self.marks.last();
        last.map_or(self.removable_end, |mark| mark.end)
    }

    /// Records that every replica has compacted the records before `end`.
    pub fn mark(&mut self, end: Offset, at_ms: i64) {
        assert!(self.marks.len() < MARKS_MAX, "{self:?} wants no mark");
        if end.0 > self.compacted_end() {
            let end = end.0;
            self.marks.push(CompactionMark { end, at_ms });
        }
    }

    /// Raises the limit to the marks that are `retention_ms` old.
    pub fn expire(&mut self, retention_ms: i64, now_ms: i64) {
        let is_old = |mark: &&CompactionMark| now_ms.saturating_sub(mark.at_ms) >= retention_ms;
        let count = self.marks.iter().take_while(is_old).count();
        if let Some(newest) = self.marks.drain(..count).next_back() {
            self.removable_end = newest.end;
            self.kept_from = self.kept_from.max(newest.end);
        }
    }
}

impl Image {
    /// The offset before which a replica may remove tombstones and markers. `None` for no limit: a
    /// node that is alone has the only log, and earlier versions have no record.
    pub fn removable_tombstones_end(&self, key: PartitionKey) -> Option<Offset> {
        let is_limited = self.version() >= SIXTH_VERSION && !self.voters().is_empty();
        is_limited.then(|| {
            let limit = self.table::<TombstoneLimit>().get(&key);
            Offset(limit.map_or(0, |limit| limit.removable_end))
        })
    }

    /// No replica has removed a tombstone or marker from this offset on. `None` if unknown.
    pub fn tombstones_kept_from(&self, key: PartitionKey) -> Option<Offset> {
        let limit = self.table::<TombstoneLimit>().get(&key)?;
        Some(Offset(limit.kept_from))
    }
}

/// Leaders raise the limits of their partitions. Outdated entries are ignored.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct RaiseTombstoneLimits {
    /// One for each partition.
    pub limits: Vec<RaisedLimit>,
}

/// See [`RaiseTombstoneLimits`].
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct RaisedLimit {
    /// The partition.
    #[rkyv(with = AsPlain)]
    pub key: PartitionKey,
    /// The partition epoch in which the leader has asked all replicas.
    pub partition_epoch: i32,
    /// The new record.
    pub limit: TombstoneLimit,
}

impl RaisedLimit {
    /// Whether the entry is current, well-formed and new. All replicas must be in sync: a lagging
    /// replica must still find the tombstones after its log end, so the limit may not rise.
    fn is_valid(&self, image: &Image) -> bool {
        let is_current = image.place(self.key).is_some_and(|place| {
            place.partition_epoch == self.partition_epoch
                && place.in_sync.len() == place.replicas.len()
        });
        let new = &self.limit;
        let old = image.table::<TombstoneLimit>().get(&self.key);
        is_current
            && (0..=new.kept_from).contains(&new.removable_end)
            && new.marks.len() <= MARKS_MAX
            && old.is_none_or(|old| old != new && old.kept_from <= new.kept_from)
    }
}

impl Decide for RaiseTombstoneLimits {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let valid = self.limits.iter().filter(|raised| raised.is_valid(image));
        let changes = valid.map(|raised| Change::put(raised.key, raised.limit.clone()));
        Ok(changes.collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Edit;
    use crate::derived::Golden;
    use crate::test_cluster::{KEY, TestCluster, assigned};

    fn sample() -> TombstoneLimit {
        let mut limit = TombstoneLimit::new(Offset(7));
        limit.mark(Offset(9), 11);
        limit
    }

    impl Golden for Edit<TombstoneLimit> {
        const BYTES: &'static [u8] = b"\xfa\x00=\x00\x00\x00\t\x00\x00\x00\x00\x00\x00\x00\x0b\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x01\x07\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\xcb\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> Self {
            let record = Some(sample());
            Edit { key: KEY, record }
        }
    }

    impl Golden for RaiseTombstoneLimits {
        const BYTES: &'static [u8] = b"\x96\x00H\x00\x00\x00\t\x00\x00\x00\x00\x00\x00\x00\x0b\x00\x00\x00\x00\x00\x00\x00\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x01\x00\x00\x00\x00\x03\x00\x00\x00\x07\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\x00\xc8\xff\xff\xff\x01\x00\x00\x00\xd0\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> Self {
            let limits = vec![RaisedLimit {
                key: KEY,
                partition_epoch: 3,
                limit: sample(),
            }];
            RaiseTombstoneLimits { limits }
        }
    }

    #[test]
    fn the_limit_follows_compaction_after_the_retention() {
        // `delete.retention.ms` is 100. Each row: the time, how far all replicas have compacted,
        // and the resulting `removable_end` and `kept_from`.
        let mut limit = TombstoneLimit::new(Offset(15));
        for (now_ms, compacted_end, removable_end, kept_from) in [
            (0, 10, 0, 15),
            (24, 20, 0, 15),
            (25, 30, 0, 15),
            (50, 40, 0, 15),
            (75, 50, 0, 15),
            (99, 60, 0, 15),
            (100, 60, 10, 15),
            (124, 60, 10, 15),
            (150, 60, 40, 40),
            (200, 60, 60, 60),
            (900, 55, 60, 60),
        ] {
            limit.expire(100, now_ms);
            if limit.wants_mark(Offset(compacted_end), 100, now_ms) {
                limit.mark(Offset(compacted_end), now_ms);
            }
            assert_eq!(limit.removable_end, removable_end, "at {now_ms}");
            assert_eq!(limit.kept_from, kept_from, "at {now_ms}");
        }
    }

    #[test]
    fn a_limit_rises_only_while_all_replicas_are_in_sync() {
        let mut cluster = TestCluster::new(SIXTH_VERSION, 3, &[]);
        cluster.create(assigned(&[0, 1_000, 2_000]), &[]).unwrap();
        let raise = |cluster: &mut TestCluster, partition_epoch, end| {
            let limits = vec![RaisedLimit {
                key: KEY,
                partition_epoch,
                limit: TombstoneLimit::new(Offset(end)),
            }];
            let command = RaiseTombstoneLimits { limits }.into();
            cluster.decide(&command).unwrap();
            cluster.0.tombstones_kept_from(KEY).map(|offset| offset.0)
        };
        let first = cluster.place().partition_epoch;
        assert_eq!(raise(&mut cluster, first, 5), Some(5));
        assert_eq!(raise(&mut cluster, first, 4), Some(5));
        cluster.fence(2, true);
        let shrunk = cluster.place().partition_epoch;
        assert_eq!(raise(&mut cluster, shrunk, 9), Some(5));
        cluster.fence(2, false);
        cluster.catch_up();
        assert_eq!(raise(&mut cluster, first, 9), Some(5));
        let last = cluster.place().partition_epoch;
        assert_eq!(raise(&mut cluster, last, 9), Some(9));
    }
}
