//! The tenant quotas that the controller enforces, and that are therefore exact: topics, partitions
//! and the longest retention.

use streambus_proto::tenant::{self, Quota};
use streambus_settings::layers::ConfigMap;
use streambus_settings::topics::{RETENTION_MS, TopicSettings};

use crate::{Change, Image, NodeFile, NodeView, Refusal, Topic};

/// The retention of a topic that keeps its records forever.
const FOREVER_MS: u64 = i64::MAX.unsigned_abs();

/// Checks the changes of topics against the quotas of their tenants. Existing topics stay as they
/// are, even above a quota that was lowered.
pub(crate) fn enforce(image: &Image, changes: &[Change], file: &NodeFile) -> Result<(), Refusal> {
    for change in changes {
        match change {
            Change::TopicCreated {
                name,
                partitions,
                configs,
                ..
            } => {
                if let Some((id, _)) = tenant::split(name) {
                    check_growth(image, id, 1, partitions.len())?;
                    check_retention(image, id, file, None, configs)?;
                }
            }
            Change::PartitionsAdded { id, partitions, .. } => {
                if let Some(id) = image.topic_by_id(*id).and_then(|topic| topic.tenant()) {
                    check_growth(image, id, 0, partitions.len())?;
                }
            }
            Change::TopicConfigsSet { id, configs } => {
                if let Some(topic) = image.topic_by_id(*id)
                    && let Some(id) = topic.tenant()
                {
                    check_retention(image, id, file, Some(topic), configs)?;
                }
            }
            _ => {}
        }
    }
    Ok(())
}

fn limit(image: &Image, id: &str, quota: Quota) -> Option<u64> {
    image.tenant(id)?.quotas.limit(quota)
}

pub(crate) fn check_growth(
    image: &Image,
    id: &str,
    topics: u64,
    partitions: usize,
) -> Result<(), Refusal> {
    for (quota, added) in [
        (Quota::Topics, topics),
        (Quota::Partitions, partitions as u64),
    ] {
        let Some(limit) = limit(image, id, quota).filter(|_| added > 0) else {
            continue;
        };
        let (of_topics, of_partitions) = image.topics_and_partitions_of(id);
        let used = match quota {
            Quota::Topics => of_topics,
            _ => of_partitions,
        };
        if used + added > limit {
            let remedy = format!("to add {added}, delete topics");
            let message = quota.refusal(id, limit, used, &remedy);
            return Err(Refusal::of_tenant(message));
        }
    }
    Ok(())
}

/// How long records stay. `None` if only compaction removes them.
fn retention_ms(settings: &TopicSettings) -> Option<u64> {
    let ms = u64::try_from(settings.retention_ms).unwrap_or(FOREVER_MS);
    settings.cleanup_policy.delete.then_some(ms)
}

/// How long the records of an existing topic stay.
fn present_retention_ms(image: &Image, file: &NodeFile, topic: &Topic) -> Option<u64> {
    retention_ms(&image.resolve_topic(&file.layers(image), topic))
}

fn check_retention(
    image: &Image,
    id: &str,
    file: &NodeFile,
    before: Option<&Topic>,
    own: &ConfigMap,
) -> Result<(), Refusal> {
    let limit = limit(image, id, Quota::RetentionMs);
    let Some((limit, asked)) = limit.zip(own.get(RETENTION_MS)) else {
        return Ok(());
    };
    let wanted = retention_ms(&TopicSettings::resolve(&file.layers(image), own));
    let present = before.and_then(|topic| present_retention_ms(image, file, topic));
    if wanted.is_none_or(|ms| ms <= limit) || wanted == present {
        return Ok(());
    }
    let message = format!(
        "the quota retention_ms of tenant {id} has a limit of {limit}, and the topic would use {RETENTION_MS}={asked}; set at most {limit}, or ask an operator to raise the quota"
    );
    Err(Refusal::of_tenant(message))
}

/// The retention for a tenant's topic without its own `retention.ms`. `None` unless the inherited
/// retention exceeds the quota. A lowered quota does not shorten the topic's present retention.
pub(crate) fn default_retention_ms(
    image: &Image,
    file: &NodeFile,
    name: &str,
    before: Option<&Topic>,
    own: &ConfigMap,
) -> Option<u64> {
    let limit = limit(image, tenant::split(name)?.0, Quota::RetentionMs)?;
    let inherited = retention_ms(&TopicSettings::resolve(&file.layers(image), own))?;
    let present = before.and_then(|topic| present_retention_ms(image, file, topic));
    Some(limit.max(present.unwrap_or(0))).filter(|longest| *longest < inherited)
}

impl Image {
    /// How many topics a tenant has, and how many partitions. A view is a topic without partitions.
    pub fn topics_and_partitions_of(&self, id: &str) -> (u64, u64) {
        let mut topics = 0;
        let mut partitions = 0;
        for topic in self.topics_of(id) {
            topics += 1 + self.views_of(topic.id).count() as u64;
            partitions += topic.partitions.len() as u64;
        }
        (topics, partitions)
    }
}

impl NodeView {
    /// The longest retention among a tenant's topics. The largest `i64` stands for forever.
    pub fn longest_retention_ms(&self, id: &str) -> u64 {
        let topics = self.topics_of(id);
        let retentions = topics.filter_map(|topic| retention_ms(&self.topic_settings(topic)));
        retentions.max().unwrap_or(0)
    }
}
