//! The replicas of a topic with `write.caching=local` that sync, because they have no crash buffer.

use streambus_client::blocking::{Client, ConfigOwner};
use streambus_client::error::ClientError;
use streambus_client::router::Topic;
use streambus_settings::caching::{UNBUFFERED_REASON, UNBUFFERED_REPLICAS};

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
