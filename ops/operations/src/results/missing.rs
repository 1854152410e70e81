//! What a result lacks.

use serde::Serialize;
use streambus_client::gathered::{Gap, Part};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use utoipa::ToSchema;

use crate::range::Deletion;

/// Parts that an answer lacks for one reason.
#[derive(Debug, Clone, Serialize, ToSchema)]
pub struct Missing {
    /// Such as `orders-3` or `broker 1000`.
    parts: Vec<String>,
    /// The first parts and the reason, for people.
    message: String,
}

impl Missing {
    /// The end of a partition that earlier pages have skipped may have moved since.
    pub fn begun_late(partition: &TopicPartition, first: Offset) -> Missing {
        Missing {
            parts: vec![partition.to_string()],
            message: format!(
                "{partition}: earlier pages lack it, and it is read only from offset {first} on"
            ),
        }
    }

    /// For records that a reader has asked for too late.
    pub fn deleted(deletion: &Deletion) -> Missing {
        Missing {
            parts: vec![deletion.partition.to_string()],
            message: deletion.to_string(),
        }
    }

    /// For brokers or partitions that have not answered.
    pub fn of(gap: &Gap) -> Missing {
        Missing {
            parts: gap.parts.iter().map(Part::to_string).collect(),
            message: gap.to_string(),
        }
    }

    /// For a lag that is too low or absent.
    pub fn of_lag(why: &str) -> Missing {
        Missing {
            parts: vec!["lag".to_owned()],
            message: why.to_owned(),
        }
    }

    /// For settings that the user may not describe.
    pub fn of_settings(why: &str) -> Missing {
        Missing {
            parts: vec!["settings".to_owned()],
            message: why.to_owned(),
        }
    }

    /// For topics that the user may not describe.
    pub fn of_hidden_topics(why: &str) -> Missing {
        Missing {
            parts: vec!["topics".to_owned()],
            message: why.to_owned(),
        }
    }

    /// For nodes that have not sent their share of some figures.
    pub fn of_nodes(nodes: &[i32], figures: &str) -> Option<Missing> {
        let parts: Vec<String> = nodes.iter().map(|node| format!("node {node}")).collect();
        let message = format!(
            "{}: no answer, so {figures} may be too low",
            parts.join(", ")
        );
        (!parts.is_empty()).then_some(Missing { parts, message })
    }
}
