//! Finds how far the replicas on a core have compacted.

use std::rc::Rc;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::partition::PartitionKey;

use super::RemoteAsk;
use crate::Shard;

/// Asks how far replicas have compacted. Each is named by its topic id and partition index.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct FindCompactedEnds(Vec<([u8; 16], i32)>);

/// The answer to [`FindCompactedEnds`], in the order of the ask. An unknown end is 0.
#[derive(Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CompactedEnds(Vec<i64>);

impl FindCompactedEnds {
    pub(crate) fn new(keys: &[PartitionKey]) -> FindCompactedEnds {
        FindCompactedEnds(keys.iter().map(|key| (key.topic.0, key.index)).collect())
    }
}

impl CompactedEnds {
    /// The end of the partition at this position of the ask.
    pub(crate) fn at(&self, position: usize) -> Offset {
        Offset(self.0.get(position).copied().unwrap_or(0))
    }
}

impl RemoteAsk for FindCompactedEnds {
    type Answer = CompactedEnds;

    async fn answer(self, shard: Rc<Shard>) -> CompactedEnds {
        let ends = self.0.into_iter().map(|(id, index)| {
            let topic = TopicId(id);
            let key = PartitionKey { topic, index };
            shard.upkeep.tombstones.compacted_end(key).0
        });
        CompactedEnds(ends.collect())
    }
}

#[cfg(test)]
mod tests {
    use streambus_metadata::derived::Golden;

    use super::*;

    impl Golden for FindCompactedEnds {
        const BYTES: &'static [u8] = b"\xe6\x00\x1c\x00\x00\x00tttttttttttttttt\x02\x00\x00\x00\xec\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> FindCompactedEnds {
            FindCompactedEnds(vec![([b't'; 16], 2)])
        }
    }

    impl Golden for CompactedEnds {
        const BYTES: &'static [u8] =
            b"\x07\x00\x00\x00\x00\x00\x00\x00\xf8\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> CompactedEnds {
            CompactedEnds(vec![7])
        }
    }
}
