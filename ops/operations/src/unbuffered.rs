//! Why a topic with `write.caching` syncs, as its replicas without a crash buffer do.

use streambus_client::blocking::{Client, ConfigEntry, ConfigOwner};
use streambus_client::error::ClientError;
use streambus_client::router::Topic;
use streambus_settings::caching::{
    CachingMode, UNBUFFERED_REASON, UNBUFFERED_REPLICAS, WRITE_CACHING,
};
use streambus_settings::topics::IN_SYNC_MIN;

/// The replicas of one topic that lack a crash buffer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UnbufferedReplicas {
    /// Their number, over all partitions.
    pub count: usize,
    /// The number of all replicas of the topic.
    pub all: usize,
    /// The node of the first one, and why it has no buffer.
    pub reason: String,
}

impl UnbufferedReplicas {
    /// Asks for those of a topic. `None` if there are none.
    ///
    /// # Errors
    /// If no broker answers, or the user may not see the topic's settings.
    pub fn of(client: &mut Client, topic: &Topic) -> Result<Option<Self>, ClientError> {
        let keys = [UNBUFFERED_REPLICAS, UNBUFFERED_REASON];
        let gathered = client.gather_configs(ConfigOwner::Topic, &[&topic.name], Some(&keys))?;
        let replicas = topic.partitions.values().map(|one| one.replicas.len());
        let all = replicas.sum();
        Ok(gathered.whole()?.values().find_map(|set| {
            Some(UnbufferedReplicas {
                count: set.value(UNBUFFERED_REPLICAS)?.parse().ok()?,
                all,
                reason: set.value(UNBUFFERED_REASON)?.to_owned(),
            })
        }))
    }

    /// Whether each replica syncs.
    pub fn are_all(&self) -> bool {
        self.count >= self.all
    }
}

/// Says why a topic that sets `write.caching` does not cache. `configs` has its settings.
///
/// # Errors
/// As [`UnbufferedReplicas::of`].
pub fn caching_note(
    client: &mut Client,
    topic: &Topic,
    configs: &[ConfigEntry],
) -> Result<Option<String>, ClientError> {
    let value = |name: &str| configs.iter().find(|it| it.name == name)?.value.as_deref();
    let mode = value(WRITE_CACHING).and_then(CachingMode::of);
    let least = value(IN_SYNC_MIN).and_then(|least| least.trim().parse().ok());
    let (Some(mode), Some(least)) = (mode, least) else {
        return Ok(None);
    };
    let replicas = topic.replication_factor().unwrap_or(0);
    if let Some(why) = mode.obstacle(&topic.name, replicas, least) {
        return Ok(Some(format!(
            "{WRITE_CACHING} has no effect, because {why}: records are synced as usual"
        )));
    }
    Ok(UnbufferedReplicas::of(client, topic)?.map(|unbuffered| {
        let UnbufferedReplicas { count, all, reason } = unbuffered;
        format!(
            "{WRITE_CACHING} has no effect on {count} of {all} replicas, whose records are synced as usual; {reason}"
        )
    }))
}
