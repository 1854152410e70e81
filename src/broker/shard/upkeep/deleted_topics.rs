//! Frees the space of deleted topics, now or after the next start.
//!
//! A deletion is durable in the metadata before any lane drops a partition. It remembers the
//! topic's id until every lane has durably dropped the topic's partitions. If a lane is opened with
//! a partition of such a topic, the partition is dropped. Partitions of a topic that the metadata
//! never knew are kept.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::TopicId;
use streambus_shards::sleep;

use crate::control::Submit;
use crate::shard::Shard;
use crate::shard::asks::DroppingTopics;
use streambus_metadata::{Command, MetadataIndex};

/// How often the metadata forgets deleted topics that every lane has dropped.
const EVERY: Duration = Duration::from_secs(10);

/// Removes deleted topics from the metadata once no lane has data of them. Runs on the
/// controller's core until the node stops.
pub(crate) async fn keep_forgetting(shard: Rc<Shard>) {
    loop {
        sleep(EVERY).await;
        forget_deleted(&shard).await;
    }
}

/// Tells again and again up to which index of the metadata no lane of this node has data of
/// deleted topics. Runs on one core of a node in a cluster, until the node stops.
pub(crate) async fn keep_reporting_dropped(shard: Rc<Shard>, tell: impl AsyncFn(MetadataIndex)) {
    loop {
        sleep(EVERY).await;
        let answers = shard.ask_all(&DroppingTopics).await;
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

async fn forget_deleted(shard: &Rc<Shard>) {
    let (index, mut ids) = shard.image(|image| {
        let ids: BTreeSet<TopicId> = image.deleted_topics().iter().copied().collect();
        (image.index(), ids)
    });
    if ids.is_empty() {
        return;
    }
    for answer in shard.ask_all(&DroppingTopics).await {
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
    if let Err(refusal) = shard.submit(command).await {
        tracing::warn!(%refusal, "could not remove deleted topics from the metadata; trying again later");
    }
}
