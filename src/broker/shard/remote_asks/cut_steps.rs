//! One core's steps in taking a **cut**: partition ends and group offsets that no transaction
//! crosses. [`crate::cut`] runs the steps in order.

use std::rc::Rc;
use std::sync::Arc;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::partition::PartitionKey;
use streambus_proto::recovery::InternalTopic;
use streambus_rules::transactions::CutTopics;
use streambus_shards::Traffic;

use super::RemoteAsk;
use crate::asks::Ask;
use crate::hosted::Partitions;
use crate::lease::NodeLease;
use crate::{LongWork, Shard};

/// The stored names of some topics, separated by spaces. Many cores get a copy, and one string is
/// cheaper to copy than a list.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct TopicList(String);

impl TopicList {
    pub(crate) fn new<'a>(names: impl Iterator<Item = &'a str>) -> TopicList {
        TopicList(names.collect::<Vec<_>>().join(" "))
    }

    /// The names.
    pub fn names(&self) -> CutTopics {
        Arc::new(self.0.split(' ').map(str::to_owned).collect())
    }
}

/// What a core does for a cut. The number in `Hold` and `Release` identifies the cut.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum CutStep {
    /// Asks whether the transaction coordinators could hold back the commits of these topics.
    Probe(TopicList),
    /// Holds back those commits, and answers once the earlier commits have written their markers.
    Hold(u64, TopicList),
    /// Reads the offsets that transactional groups have in these topics.
    ReadGroups(TopicList),
    /// Reads the ends of the partitions with these topic ids and indexes.
    ReadEnds(Vec<([u8; 16], i32)>),
    /// Ends the hold, and says whether the hold was uninterrupted.
    Release(u64),
}

/// The answer to a [`CutStep`].
#[derive(Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CutFindings {
    /// The partitions of the coordinators' topic in which the step has succeeded.
    pub covered: Vec<i32>,
    /// The ends for [`CutStep::ReadEnds`], in the order of its partitions. The list stops before
    /// the first partition whose end this core does not know.
    pub ends: Vec<CutEnd>,
    /// The offsets of groups.
    pub offsets: Vec<CutOffset>,
}

/// Where a partition ends in a cut.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CutEnd {
    /// The end of the partition in the cut.
    pub high_watermark: i64,
    /// Each transaction before this offset has ended within the cut.
    pub last_stable_offset: i64,
    /// Whether transactions write to the partition.
    pub has_transactions: bool,
}

/// An offset of a group in a cut, with stored names.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CutOffset {
    /// The group.
    pub group: String,
    /// The topic.
    pub topic: String,
    /// The partition.
    pub partition: i32,
    /// The committed offset.
    pub offset: i64,
    /// The leader epoch that was committed with the offset, or -1.
    pub leader_epoch: i32,
    /// The metadata that were committed with the offset.
    pub metadata: String,
}

/// `None` unless this core leads the partition, and knows that its high watermark is current.
fn end_of(partitions: &Partitions, lease: &NodeLease, key: PartitionKey) -> Option<CutEnd> {
    let led = partitions.led(key)?;
    let log = &led.partition;
    lease.knows_the_end(&led).then(|| CutEnd {
        high_watermark: log.high_watermark().0,
        last_stable_offset: log.last_stable_offset().0,
        has_transactions: log.producers().has_transactions_from(Offset(0)),
    })
}

async fn read_ends(
    partitions: &Partitions,
    lease: &NodeLease,
    keys: &[([u8; 16], i32)],
) -> CutFindings {
    let mut findings = CutFindings::default();
    let mut work = LongWork::default();
    for &(id, index) in keys {
        let topic = TopicId(id);
        let Some(end) = end_of(partitions, lease, PartitionKey { topic, index }) else {
            break;
        };
        findings.ends.push(end);
        work.yield_if_needed().await;
    }
    findings
}

impl RemoteAsk for CutStep {
    type Answer = CutFindings;

    async fn answer(self, shard: Rc<Shard>) -> CutFindings {
        let topic = match &self {
            CutStep::ReadEnds(keys) => {
                return read_ends(&shard.partitions, &shard.lease, keys).await;
            }
            CutStep::ReadGroups(_) => InternalTopic::OFFSETS,
            CutStep::Probe(_) | CutStep::Hold(..) | CutStep::Release(_) => {
                InternalTopic::TRANSACTIONS
            }
        };
        match shard.coordinators.observers.of(topic.name()).pop() {
            Some(coordinator) => coordinator.take_cut_step(self).await,
            None => CutFindings::default(),
        }
    }
}

impl Ask for Box<CutStep> {
    type Answer = Box<CutFindings>;

    /// A hold waits for markers, which must not queue behind it.
    const TRAFFIC: Traffic = Traffic::Wait;

    async fn run(self, shard: Rc<Shard>) -> Box<CutFindings> {
        Box::new((*self).answer(shard).await)
    }
}

#[cfg(test)]
mod tests {
    use streambus_metadata::derived::Golden;

    use super::*;

    impl Golden for CutStep {
        const BYTES: &'static [u8] =
            b"\xf5\x00\x11\x00\x00\x00\x01\x07\x00\x00\x00\x00\x00\x00\x00\x61\x20\x62\xff\xff\
            \xff\xff\xff";

        fn sample() -> CutStep {
            CutStep::Hold(7, TopicList::new(["a", "b"].into_iter()))
        }
    }

    impl Golden for CutFindings {
        const BYTES: &'static [u8] =
            b"\x04\x00\x00\x00\x09\x00\x00\x00\x00\x00\x00\x00\x08\x00\x00\x00\x00\x00\x00\x00\
            \x01\x67\xff\xff\xff\xff\xff\xff\xff\x74\xff\xff\xff\xff\xff\xff\xff\x01\x00\x00\
            \x00\x02\x00\x00\x00\x00\x00\x00\x00\x03\x00\x00\x00\x6d\xff\xff\xff\xff\xff\xff\
            \xff\xc3\xff\xff\xff\x01\x00\x00\x00\xbf\xff\xff\xff\x01\x00\x00\x00\xc8\xff\xff\
            \xff\x01\x00\x00\x00";

        fn sample() -> CutFindings {
            let end = CutEnd {
                high_watermark: 9,
                last_stable_offset: 8,
                has_transactions: true,
            };
            let offset = CutOffset {
                group: "g".to_owned(),
                topic: "t".to_owned(),
                partition: 1,
                offset: 2,
                leader_epoch: 3,
                metadata: "m".to_owned(),
            };
            CutFindings {
                covered: vec![4],
                ends: vec![end],
                offsets: vec![offset],
            }
        }
    }
}
