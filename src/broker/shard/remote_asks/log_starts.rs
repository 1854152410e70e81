//! Finds the log start offsets of partitions on any node.

use std::collections::BTreeMap;
use std::rc::Rc;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::TopicId;
use streambus_proto::partition::PartitionKey;
use streambus_rules::partition::Isolation;

use super::RemoteAsk;
use crate::Messenger;
use crate::Shard;
use crate::asks::{EARLIEST, FindOffset};

/// Asks a leader for the log starts of partitions, each named by its topic id and index.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct FindLogStarts(Vec<([u8; 16], i32)>);

/// The answer to [`FindLogStarts`], in the order of the ask. An unknown start is 0.
#[derive(Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LogStarts(Vec<i64>);

impl RemoteAsk for FindLogStarts {
    type Answer = LogStarts;

    async fn answer(self, shard: Rc<Shard>) -> LogStarts {
        let questions = self.0.into_iter().map(|(id, index)| FindOffset {
            key: PartitionKey {
                topic: TopicId(id),
                index,
            },
            timestamp: EARLIEST,
            isolation: Isolation::ReadUncommitted,
            current_leader_epoch: -1,
            wait: None,
        });
        let starts = shard
            .messenger
            .ask_each(questions.collect())
            .await
            .into_iter();
        LogStarts(
            starts
                .map(|start| start.map_or(0, |it| it.offset))
                .collect(),
        )
    }
}

/// The log starts of partitions. A partition is missing if its leader does not answer.
pub async fn log_starts(
    messenger: &Messenger,
    keys: Vec<PartitionKey>,
) -> BTreeMap<PartitionKey, i64> {
    let mut by_core = BTreeMap::<_, Vec<_>>::new();
    let mut starts = BTreeMap::new();
    for key in keys {
        by_core
            .entry(messenger.image.remote_leader(key))
            .or_default()
            .push(key);
    }
    for (core, keys) in by_core {
        let ask = FindLogStarts(keys.iter().map(|key| (key.topic.0, key.index)).collect());
        if let Some(LogStarts(offsets)) = messenger.ask_at(core, ask).await {
            starts.extend(keys.into_iter().zip(offsets));
        }
    }
    starts
}

#[cfg(test)]
mod tests {
    use streambus_metadata::derived::Golden;

    use super::*;

    impl Golden for FindLogStarts {
        const BYTES: &'static [u8] = b"\xc8\x00\x1c\x00\x00\x00tttttttttttttttt\x02\x00\x00\x00\xec\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> FindLogStarts {
            FindLogStarts(vec![([b't'; 16], 2)])
        }
    }

    impl Golden for LogStarts {
        const BYTES: &'static [u8] =
            b"\x07\x00\x00\x00\x00\x00\x00\x00\xf8\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> LogStarts {
            LogStarts(vec![7])
        }
    }
}
