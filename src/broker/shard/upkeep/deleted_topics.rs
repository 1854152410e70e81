//! Frees the space of deleted topics, now or after the next start.
//!
//! A deletion is durable in the metadata before any lane drops a partition. The metadata keep the
//! topic's id until every lane has durably dropped the topic's partitions. If a lane is opened with
//! a partition of such a topic, the partition is dropped. Partitions of a topic that the metadata
//! never knew are kept.

use std::collections::BTreeSet;
use std::time::Duration;

use streambus_broker_control::Submit;
use streambus_metadata::{Command, MetadataIndex};
use streambus_proto::ids::TopicId;
use streambus_shards::sleep;

use crate::Messenger;
use crate::asks::DroppingTopics;

/// How often the metadata forgets deleted topics that every lane has dropped.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Removes deleted topics from the metadata once no lane has data of them. Runs on the
/// controller's core until the node stops.
pub async fn keep_forgetting(messenger: Messenger) {
    loop {
        sleep(CHECK_INTERVAL).await;
        forget_dropped_topics(&messenger).await;
    }
}

/// Regularly calls `report` with a metadata index. The lanes of this node have dropped all topics
/// that were deleted up to that index. Runs on one core of a cluster node, until the node stops.
pub async fn keep_reporting_dropped(messenger: Messenger, report: impl AsyncFn(MetadataIndex)) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let answers = messenger.ask_all(&DroppingTopics).await;
        // `None` if any core has not answered, or is still dropping a topic.
        let indexes: Option<Vec<MetadataIndex>> = answers
            .into_iter()
            .map(|answer| match answer {
                Ok((applied_index, dropping)) if dropping.is_empty() => Some(applied_index),
                _ => None,
            })
            .collect();
        if let Some(lowest) = indexes.and_then(|indexes| indexes.into_iter().min()) {
            report(lowest).await;
        }
    }
}

/// Asks the controller to forget the deleted topics that no core of this node is still dropping.
async fn forget_dropped_topics(messenger: &Messenger) {
    let (index, mut ids) = messenger.image.with(|image| {
        let ids: BTreeSet<TopicId> = image.deleted_topics().iter().copied().collect();
        (image.index(), ids)
    });
    if ids.is_empty() {
        return;
    }
    for answer in messenger.ask_all(&DroppingTopics).await {
        match answer {
            Ok((applied_index, dropping)) if applied_index >= index => {
                for topic in dropping {
                    ids.remove(&topic);
                }
            }
            // The core has not applied some of these deletions yet. Try again next time.
            _ => return,
        }
    }
    if ids.is_empty() {
        return;
    }
    let command = Command::ForgetTopics {
        ids: ids.into_iter().collect(),
    };
    if let Err(refusal) = messenger.submit(command).await {
        tracing::warn!(%refusal, "could not remove deleted topics from the metadata; trying again later");
    }
}
