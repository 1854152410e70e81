//! An ask that only tests have.

use std::rc::Rc;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_metadata::derived::{AsPlain, Golden};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;

use super::RemoteAsk;
use crate::Shard;

/// Asks for the number of a topic's partitions.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CountPartitions(#[rkyv(with = AsPlain)] pub TopicId);

/// The answer to [`CountPartitions`].
#[derive(Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct PartitionCount(#[rkyv(with = AsPlain)] pub Result<i32, ErrorCode>);

impl RemoteAsk for CountPartitions {
    type Answer = PartitionCount;

    async fn answer(self, shard: Rc<Shard>) -> PartitionCount {
        let count = shard.image(|image| Some(image.topic_by_id(self.0)?.partition_count()));
        PartitionCount(count.ok_or(ErrorCode::UnknownTopicId))
    }
}

impl Golden for CountPartitions {
    const BYTES: &'static [u8] = b"\xff\xff\x10\x00\x00\x000123456789abcdef";

    fn sample() -> CountPartitions {
        CountPartitions(TopicId(*b"0123456789abcdef"))
    }
}

impl Golden for PartitionCount {
    const BYTES: &'static [u8] = b"\x00\x07\x00\x00\x00";

    fn sample() -> PartitionCount {
        PartitionCount(Ok(7))
    }
}
