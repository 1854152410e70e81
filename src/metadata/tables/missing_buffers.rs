//! The lanes that need a crash buffer for `write.caching=local`, and can't have one.
//!
//! Their replicas sync instead. The records only inform users, and no decision depends on them.

use std::ops::RangeInclusive;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_settings::caching::{self, CachingMode};

use crate::derived::AsPlain;
use crate::{Change, Decide, Image, NodeFile, NodeId, Record, Refusal, Topic};

/// The most characters of a reason that are kept.
pub const REASON_CHARS_MAX: usize = 300;

/// A lane without a crash buffer. The key has the node and the lane. A node updates the record only
/// while the lane needs a buffer.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct MissingBuffer {
    /// Why the lane has none.
    pub reason: String,
}

impl Record for MissingBuffer {
    type Key = (NodeId, u16);

    fn of_node(node: NodeId) -> Option<RangeInclusive<(NodeId, u16)>> {
        Some((node, 0)..=(node, u16::MAX))
    }
}

impl Image {
    /// The number of a topic's replicas that sync for lack of a crash buffer, with the node and the
    /// record of the first one. `None` if there is no such replica.
    pub fn unbuffered_replicas(&self, topic: &Topic) -> Option<(usize, NodeId, &MissingBuffer)> {
        let missing = self.table::<MissingBuffer>();
        if missing.is_empty() || caching::mode(&topic.configs) != Some(CachingMode::Local) {
            return None;
        }
        let replicas = topic.partitions.iter().flat_map(|place| &place.replicas);
        let mut unbuffered =
            replicas.filter_map(|one| Some((one.node, missing.get(&(one.node, one.lane))?)));
        let (node, first) = unbuffered.next()?;
        Some((1 + unbuffered.count(), node, first))
    }
}

/// A node says whether one of its lanes has the crash buffer that it needs.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ReportBuffer {
    /// The node and the lane.
    #[rkyv(with = AsPlain)]
    pub lane: (NodeId, u16),
    /// `None` if the lane has its buffer.
    pub missing: Option<MissingBuffer>,
}

impl Decide for ReportBuffer {
    const MAY_REPEAT: bool = true;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let (node, lane) = self.lane;
        let exists = image.registration(node).is_some_and(|it| lane < it.lanes);
        if !exists || image.table::<MissingBuffer>().get(&self.lane) == self.missing.as_ref() {
            return Ok(Vec::new());
        }
        Ok(vec![match &self.missing {
            Some(missing) => {
                let reason = missing.reason.chars().take(REASON_CHARS_MAX).collect();
                Change::put(self.lane, MissingBuffer { reason })
            }
            None => Change::remove::<MissingBuffer>(self.lane),
        }])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::derived::Golden;
    use crate::test_cluster::{TestCluster, assigned};
    use crate::{Edit, SIXTH_VERSION};

    fn full() -> MissingBuffer {
        let reason = "full".to_owned();
        MissingBuffer { reason }
    }

    impl Golden for Edit<MissingBuffer> {
        const BYTES: &'static [u8] =
            b"\xc1\x00\x0d\x00\x00\x00\x02\x00\x03\x00\x01full\xff\xff\xff\xff";

        fn sample() -> Self {
            let key = (NodeId(2), 3);
            let record = Some(full());
            Edit { key, record }
        }
    }

    impl Golden for ReportBuffer {
        const BYTES: &'static [u8] =
            b"a\x00\x0d\x00\x00\x00\x02\x00\x03\x00\x01full\xff\xff\xff\xff";

        fn sample() -> Self {
            let lane = (NodeId(2), 3);
            let missing = Some(full());
            ReportBuffer { lane, missing }
        }
    }

    #[test]
    fn a_topic_learns_of_the_missing_buffers_of_its_own_lanes() {
        let mut cluster = TestCluster::new(SIXTH_VERSION, 2, &[]);
        let local = [("write.caching", "local")];
        cluster.create(assigned(&[0, 1_001]), &local).unwrap();
        // Each row: the node and lane, whether its buffer is missing, and the replicas that sync.
        for (node, lane, is_missing, count) in [
            (0, 1, true, 0),
            (1, 9, true, 0),
            (1, 1, true, 1),
            (0, 0, true, 2),
            (1, 1, false, 1),
        ] {
            let report = ReportBuffer {
                lane: (NodeId(node), lane),
                missing: is_missing.then(full),
            };
            cluster.decide(&report.into()).unwrap();
            let found = cluster.0.unbuffered_replicas(cluster.0.topic("t").unwrap());
            assert_eq!(found.map_or(0, |found| found.0), count, "{node} {lane}");
        }
        assert_eq!(cluster.0.table::<MissingBuffer>().len(), 2);
    }
}
