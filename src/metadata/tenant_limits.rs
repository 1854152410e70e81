//! The quotas that the controller decides, and that are therefore exact: topics, partitions and the
//! longest retention.

use streambus_proto::tenant::{self, Quota};
use streambus_settings::layers::ConfigMap;
use streambus_settings::topics::TopicSettings;

use crate::{Change, Image, NodeFile, NodeView, Refusal};

const RETENTION: &str = "retention.ms";
/// The retention of a topic that keeps its records forever.
const FOREVER_MS: u64 = i64::MAX.unsigned_abs();

/// Checks the changes of topics against the quotas of their tenants. A topic without a retention of
/// its own gets the tenant's longest, if the default is longer. What exists stays as it is, also
/// above a quota that was lowered.
pub(crate) fn enforce(
    image: &Image,
    changes: &mut [Change],
    file: &NodeFile,
) -> Result<(), Refusal> {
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
                    limit_retention(image, id, file, None, configs)?;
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
                    limit_retention(image, id, file, Some(&topic.configs), configs)?;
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

fn check_growth(image: &Image, id: &str, topics: u64, partitions: usize) -> Result<(), Refusal> {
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

fn limit_retention(
    image: &Image,
    id: &str,
    file: &NodeFile,
    before: Option<&ConfigMap>,
    configs: &mut ConfigMap,
) -> Result<(), Refusal> {
    let Some(limit) = limit(image, id, Quota::RetentionMs) else {
        return Ok(());
    };
    let layers = file.layers(image);
    let of = |configs: &ConfigMap| retention_ms(&TopicSettings::resolve(&layers, configs));
    let wanted = of(configs);
    if wanted.is_none_or(|ms| ms <= limit) || wanted == before.and_then(of) {
        return Ok(());
    }
    if let Some(asked) = configs.get(RETENTION) {
        let message = format!(
            "the quota retention_ms of tenant {id} has a limit of {limit}, and the topic would use {RETENTION}={asked}; set at most {limit}, or ask an operator to raise the quota"
        );
        return Err(Refusal::of_tenant(message));
    }
    configs.insert(RETENTION.to_owned(), limit.to_string());
    Ok(())
}

impl Image {
    /// How many topics a tenant has, and how many partitions.
    pub fn topics_and_partitions_of(&self, id: &str) -> (u64, u64) {
        let sizes = self.topics_of(id).map(|it| it.partitions.len() as u64);
        sizes.fold((0, 0), |(topics, all), size| (topics + 1, all + size))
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
