//! Frees the space of deleted topics, now or after the next start.
//!
//! A deletion is durable in the metadata before any lane drops a partition. It remembers the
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
const EVERY: Duration = Duration::from_secs(10);

/// Removes deleted topics from the metadata once no lane has data of them. Runs on the
/// controller's core until the node stops.
pub async fn keep_forgetting(messenger: Messenger) {
    loop {
        sleep(EVERY).await;
        forget_deleted(&messenger).await;
    }
}

/// Tells again and again up to which index of the metadata no lane of this node has data of
/// deleted topics. Runs on one core of a node in a cluster, until the node stops.
pub async fn keep_reporting_dropped(messenger: Messenger, tell: impl AsyncFn(MetadataIndex)) {
    loop {
        sleep(EVERY).await;
        let answers = messenger.ask_all(&DroppingTopics).await;
        let dropped_before = answers.into_iter().map(|answer| match answer {
            Ok((seen, topics)) if topics.is_empty() => Some(seen),
            _ => None,
        });
        let dropped_before: Option<Vec<MetadataIndex>> = dropped_before.collect();
        if let Some(index) =
            dropped_before.and_then(|dropped_before| dropped_before.into_iter().min())
        {
            tell(index).await;
        }
    }
}

async fn forget_deleted(messenger: &Messenger) {
    let (index, mut ids) = messenger.image.with(|image| {
        let ids: BTreeSet<TopicId> = image.deleted_topics().iter().copied().collect();
        (image.index(), ids)
    });
    if ids.is_empty() {
        return;
    }
    for answer in messenger.ask_all(&DroppingTopics).await {
        match answer {
            Ok((seen, topics)) if seen >= index => {
                for topic in topics {
                    ids.remove(&topic);
                }
            }
            // The core has not absorbed some of these deletions yet. Try again next time.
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
