//! Topics.

use serde::Serialize;
use streambus_client::router::Topic;
use utoipa::ToSchema;

/// A topic with the state of its partitions, its size and its load.
#[derive(Serialize, ToSchema)]
pub struct TopicSummary {
    name: String,
    /// It differs between two topics that had the same name.
    id: String,
    internal: bool,
    /// For a view, its base. A view has the partitions and replicas of its base, and the size 0.
    #[serde(skip_serializing_if = "Option::is_none")]
    view_of: Option<String>,
    /// Whether a service of the cluster keeps it. ACLs for `*` or a prefix cannot change it.
    // Only a node knows which names can be protected, so this is null only in a command.
    #[schema(value_type = bool, required = true)]
    pub protected: Option<bool>,
    partitions: usize,
    /// The fewest replicas of a partition.
    replication_factor: usize,
    /// Partitions with replicas out of sync.
    under_replicated: usize,
    /// Partitions without a leader.
    leaderless: usize,
    /// Of one replica on disk, without what only the store has. Null if a leader does not answer,
    /// or without Describe on the cluster.
    pub size_bytes: Option<i64>,
    /// For each second. The rates are null unless `load` is asked for, and for tenants.
    pub bytes_in: Option<f64>,
    /// The bytes fetched each second.
    pub bytes_out: Option<f64>,
    /// The records produced each second.
    pub records_in: Option<f64>,
    /// Of the slowest group that the caller may describe, up to ten seconds ago.
    /// Null like the rates, and without a group.
    pub lag: Option<f64>,
}

impl TopicSummary {
    /// What the metadata says about a topic. The fields that take more requests are `None`.
    pub fn of(topic: &Topic) -> TopicSummary {
        let all = || topic.partitions.values();
        TopicSummary {
            name: topic.name.to_string(),
            id: topic.id.to_string(),
            internal: topic.is_internal,
            view_of: topic.view_of.as_deref().map(str::to_owned),
            protected: None,
            partitions: topic.partitions.len(),
            replication_factor: topic.replication_factor().unwrap_or(0),
            under_replicated: all()
                .filter(|one| one.in_sync.len() < one.replicas.len())
                .count(),
            leaderless: all().filter(|one| one.leader.is_none()).count(),
            size_bytes: None,
            bytes_in: None,
            bytes_out: None,
            records_in: None,
            lag: None,
        }
    }
}
