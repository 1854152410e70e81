//! A **cut** is a set of end offsets at the source that no transaction crosses. A cut is **whole**
//! once the mirror has all that the cut's transactions wrote and read. A failover rewinds to the
//! last whole cut.
//!
//! For example, a transaction writes to the partitions A and B:
//!
//! 1. The link takes cut 1. Then the transaction commits, and the link takes cut 2.
//! 2. The mirror copies A with the commit marker. B lags, so cut 2 is not whole.
//! 3. The source is lost. Keeping all records would commit the transaction in A and not in B.
//! 4. The failover rewinds to cut 1. It removes the marker from A, and aborts the transaction.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use serde::{Deserialize, Serialize};
use streambus_client::blocking::{
    Client, CommittedOffset, ConfigOwner, CutTopic, GroupPosition, GroupPositions, Offsets,
    RangeCursor,
};
use streambus_client::consumer::Isolation;
use streambus_client::mirror::MirroredTopic;
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::inserted::Inserted;
use streambus_proto::tenant::split;

use crate::error::Result;
use crate::requests::qualified_name;

/// A cut of all topics of a link. The link's status stores it, from cluster version 6 on.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct LinkCut {
    /// The cut has each transaction that was committed at this time.
    pub(crate) taken_ms: i64,
    /// By name. A failover rewinds no other topic.
    pub(crate) topics: BTreeMap<String, TopicCut>,
    /// The groups that transactions commit offsets for, sorted by tenant and id.
    pub(crate) groups: Vec<GroupCut>,
}

/// One topic's part of a cut.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct TopicCut {
    /// The local topic id. A topic that is deleted and copied again has another id.
    pub(crate) id: String,
    /// The source's high watermarks, by partition. A partition that was added later ends at 0.
    pub(crate) ends: Vec<i64>,
    /// The partitions with transactions. They must be copied to their ends for the cut to be whole.
    pub(crate) transactional: BTreeMap<i32, TransactionalEnd>,
    /// The highest offset that a group of the cut has in each partition. The records before it must
    /// be copied too, or the mirror would have results without their input.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) consumed: BTreeMap<i32, i64>,
}

/// What a cut knows about a partition with transactions, besides its end.
#[derive(Debug, Clone, Copy, PartialEq, Serialize, Deserialize)]
pub(crate) struct TransactionalEnd {
    /// The source's last stable offset: each transaction before it has ended within the cut.
    pub(crate) stable: i64,
    /// The mirror had the records before this offset when the cut was taken.
    pub(crate) copied: i64,
}

/// One group's committed offsets in a cut.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct GroupCut {
    pub(crate) tenant: Option<String>,
    pub(crate) id: String,
    /// Topic, partition, offset, leader epoch and metadata, stored as a JSON array each. A tenant's
    /// topic is named `TENANT/NAME`.
    offsets: Vec<(String, i32, i64, Option<i32>, String)>,
}

impl TopicCut {
    /// Converts the source's answer. `copied` has the local high watermarks from before the cut.
    pub(crate) fn new(topic: &MirroredTopic, found: &CutTopic, copied: &Offsets) -> TopicCut {
        let mut cut = TopicCut::empty(topic);
        for (index, end) in (0..).zip(&found.ends) {
            cut.ends.push(end.high_watermark.0);
            if end.has_transactions {
                let own = copied.get(&TopicPartition::new(&*topic.name, index));
                let stable = end.last_stable_offset.0;
                let copied = own.map_or(0, |it| it.0);
                cut.transactional
                    .insert(index, TransactionalEnd { stable, copied });
            }
        }
        cut
    }

    /// The cut of a topic before its first record.
    pub(crate) fn empty(topic: &MirroredTopic) -> TopicCut {
        TopicCut {
            id: topic.id.to_string(),
            ..TopicCut::default()
        }
    }

    pub(crate) fn end(&self, index: i32) -> Offset {
        let end = usize::try_from(index).ok().and_then(|at| self.ends.get(at));
        Offset(end.copied().unwrap_or(0))
    }

    /// A rewind to this cut changes no record before this offset.
    pub(crate) fn floor(&self, index: i32) -> Offset {
        let known = self.transactional.get(&index);
        known.map_or(self.end(index), |it| Offset(it.stable))
    }

    /// Records that a transactional group has consumed a partition up to this offset.
    pub(crate) fn record_consumed(&mut self, index: i32, offset: Offset) {
        let offset = offset.min(self.end(index)).0;
        let highest = self.consumed.entry(index).or_default();
        *highest = offset.max(*highest);
    }

    /// The partitions that the mirror must copy for the cut to be whole, and how far.
    pub(crate) fn required_ends(&self) -> impl Iterator<Item = (i32, Offset)> {
        let written = self.transactional.keys().map(|it| (*it, self.end(*it)));
        written.chain(self.consumed.iter().map(|(it, end)| (*it, Offset(*end))))
    }

    pub(crate) fn has_required_ends(&self) -> bool {
        self.required_ends().next().is_some()
    }

    /// Whether logs with these ends have all that the cut's transactions wrote and read.
    pub(crate) fn is_reached(&self, name: &str, ends: &Offsets) -> bool {
        self.required_ends()
            .all(|(index, end)| ends.get(&TopicPartition::new(name, index)) >= Some(&end))
    }
}

impl GroupCut {
    pub(crate) fn new(tenant: Option<String>, id: String, positions: GroupPositions) -> GroupCut {
        let offsets = positions.into_iter().map(|(partition, one)| {
            let topic = partition.topic.to_string();
            let epoch = one.leader_epoch.map(|it| it.0);
            let CommittedOffset { offset, metadata } = one.commit;
            (topic, partition.index, offset.0, epoch, metadata)
        });
        GroupCut {
            tenant,
            id,
            offsets: offsets.collect(),
        }
    }

    /// The group's positions. The topics are named as the tenant sees them, without `TENANT/`.
    pub(crate) fn positions(&self) -> GroupPositions {
        let all = self.offsets.iter();
        let positions = all.map(|(topic, index, offset, epoch, metadata)| {
            let tenant_and_name = self.tenant.as_ref().and(split(topic));
            let position = GroupPosition {
                commit: CommittedOffset {
                    offset: Offset(*offset),
                    metadata: metadata.clone(),
                },
                leader_epoch: epoch.map(LeaderEpoch),
            };
            let topic = tenant_and_name.map_or(&**topic, |(_, name)| name);
            (TopicPartition::new(topic, *index), position)
        });
        positions.inserted()
    }
}

impl LinkCut {
    /// The topic's part of the cut. `None` if the cut lacks the topic, or has an earlier namesake.
    pub(crate) fn topic_cut(&self, topic: &MirroredTopic) -> Option<&TopicCut> {
        let known = self.topics.get(&topic.name);
        known.filter(|known| known.id == topic.id.to_string())
    }

    /// The names of the cut's groups. A tenant's group is named `TENANT/ID`.
    pub(crate) fn group_names(&self) -> impl Iterator<Item = String> {
        let all = self.groups.iter();
        all.map(|it| qualified_name(it.tenant.as_deref(), &it.id))
    }

    pub(crate) fn group(&self, tenant: Option<&str>, id: &str) -> Option<&GroupCut> {
        let place = self
            .groups
            .binary_search_by(|one| (one.tenant.as_deref(), &*one.id).cmp(&(tenant, id)));
        self.groups.get(place.ok()?)
    }
}

/// The result of [`GapSearch::search_topic`].
#[derive(PartialEq, Eq)]
pub(crate) enum GapOutcome {
    NoGap,
    Gap,
    /// The deadline came first. The next search continues where this one ended.
    TimedOut,
}

/// Finds out whether the source compacted records of a cut before the mirror copied them. Such a
/// cut is unusable:
///
/// 1. A key has a record at offset 10, and the cut ends at 15.
/// 2. The key gets a new record at 20, and the source compacts offset 10 away.
/// 3. The mirror copies the log with that gap. A rewind to 15 would lose the key altogether.
///
/// A gap that the mirror had before the cut was taken does no harm.
#[derive(Default)]
pub(crate) struct GapSearch {
    /// For each partition, the offset up to which it has no gap. Search the cuts oldest first.
    searched: Offsets,
    compacted: BTreeSet<String>,
}

impl GapSearch {
    /// Learns which of these topics are compacted now, and forgets all others.
    pub(crate) fn prepare(&mut self, local: &mut Client, topics: &[&str]) -> Result<()> {
        self.compacted.clear();
        if !topics.is_empty() {
            let configs = local.gather_configs(ConfigOwner::Topic, topics, None)?;
            let all = configs.whole()?.into_iter();
            let compacted = all.filter(|(_, it)| it.delete_retention_ms().is_some());
            self.compacted.extend(compacted.map(|(name, _)| name));
        }
        let compacted = &self.compacted;
        self.searched.retain(|it, _| compacted.contains(&*it.topic));
        Ok(())
    }

    /// Searches the transactional partitions of a topic for gaps. The topic must have reached
    /// `cut`, and [`GapSearch::prepare`] must have been called for it.
    pub(crate) fn search_topic(
        &mut self,
        local: &mut Client,
        name: &str,
        cut: &TopicCut,
        deadline: Instant,
    ) -> Result<GapOutcome> {
        if !self.compacted.contains(name) {
            return Ok(GapOutcome::NoGap);
        }
        for (index, transactional_end) in &cut.transactional {
            let partition = TopicPartition::new(name, *index);
            let searched = self.searched.entry(partition.clone()).or_default();
            let mut from = Offset(transactional_end.copied).max(*searched);
            if from < cut.end(*index) {
                from = from.max(
                    local
                        .log_range(&partition, Isolation::ReadUncommitted)?
                        .start,
                );
            }
            let range = from..cut.end(*index).max(from);
            let mut cursor = RangeCursor::new(partition, range, Isolation::ReadUncommitted);
            while let Some(fetched) = local.read_next(&mut cursor)? {
                if fetched.has_gaps() {
                    return Ok(GapOutcome::Gap);
                }
                *searched = cursor.left().start;
                if Instant::now() >= deadline && !cursor.left().is_empty() {
                    return Ok(GapOutcome::TimedOut);
                }
            }
        }
        Ok(GapOutcome::NoGap)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_cut_keeps_its_bytes_and_awaits_what_its_transactions_wrote_and_read() {
        let golden = concat!(
            r#"{"taken_ms":1,"topics":{"shop/t":{"id":"i","ends":[9,7],"#,
            r#""transactional":{"1":{"stable":5,"copied":2}},"consumed":{"0":3}}},"#,
            r#""groups":[{"tenant":"shop","id":"g","offsets":[["shop/t",0,3,null,"m"]]}]}"#
        );
        let cut: LinkCut = serde_json::from_str(golden).unwrap();
        assert_eq!(serde_json::to_string(&cut).unwrap(), golden);
        let topic = &cut.topics["shop/t"];
        assert_eq!([0, 1, 2].map(|index| topic.floor(index).0), [9, 5, 0]);
        for (ends, is_reached) in [([3, 6], false), ([2, 7], false), ([3, 7], true)] {
            let partitions = (0..).map(|index| TopicPartition::new("shop/t", index));
            let ends = partitions.zip(ends.map(Offset)).collect();
            assert_eq!(topic.is_reached("shop/t", &ends), is_reached);
        }
        let positions = cut.group(Some("shop"), "g").unwrap().positions();
        assert_eq!(positions[&TopicPartition::new("t", 0)].commit.offset.0, 3);
        assert!(cut.group(None, "g").is_none());
    }
}
