//! `DescribeTopicPartitions`: describes topics page by page, for clusters that are too large for
//! one Metadata response.

use std::collections::BTreeSet;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::describe_topic_partitions_request::DescribeTopicPartitionsRequest;
use streambus_proto::messages::describe_topic_partitions_response::{
    Cursor, DescribeTopicPartitionsResponse, DescribeTopicPartitionsResponsePartition,
    DescribeTopicPartitionsResponseTopic,
};
use streambus_proto::wire::Array;

use streambus_broker_kafka::access::{Operation, ResourceName};
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::call::views::Resolved;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::host::Host;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_kafka::routing::{NO_BROKER, Routing};
use streambus_metadata::Refusal;

/// The most partitions per response, as Kafka's `max.request.partition.size.limit`.
const PARTITIONS_MAX: usize = 2_000;

/// `DescribeTopicPartitions`.
pub(crate) async fn describe_topic_partitions(
    call: &Call<impl Host>,
    request: &DescribeTopicPartitionsRequest<'_>,
) -> Result<DescribeTopicPartitionsResponse<'static>, CloseReason> {
    let names = names(request).await;
    let described = describe(call, request, &names);
    Steps::default().free(names).await;
    described.map_err(|refusal| CloseReason::Protocol(refusal.to_string()))
}

/// The topics that a request names. They are sorted, so that a cursor always splits the list at the
/// same place.
async fn names(request: &DescribeTopicPartitionsRequest<'_>) -> BTreeSet<String> {
    let mut names = BTreeSet::new();
    let mut steps = Steps::default();
    for topic in &request.topics {
        steps.next().await;
        names.insert(topic.name.into_owned());
    }
    names
}

/// Describes these topics, or all topics if there are none.
///
/// # Errors
/// `INVALID_REQUEST` for an invalid cursor; the whole request fails.
fn describe<H: Host>(
    call: &Call<H>,
    request: &DescribeTopicPartitionsRequest<'_>,
    names: &BTreeSet<String>,
) -> Result<DescribeTopicPartitionsResponse<'static>, Refusal> {
    let (first_topic, first_partition) = match &request.cursor {
        None => (String::new(), 0),
        Some(cursor) => {
            let first = usize::try_from(cursor.partition_index).map_err(|_| {
                let message = format!(
                    "DescribeTopicPartitionsRequest cursor partition must be valid: {}",
                    cursor.partition_index
                );
                Refusal::new(ErrorCode::InvalidRequest, message)
            })?;
            (cursor.topic_name.clone().into_owned(), first)
        }
    };
    let asked = usize::try_from(request.response_partition_limit).unwrap_or(0);
    let mut page = Page {
        call,
        room: asked.clamp(1, PARTITIONS_MAX),
        topics: Vec::new(),
        next: None,
    };
    let skip = |name: &str| {
        if name == first_topic {
            first_partition
        } else {
            0
        }
    };
    if names.is_empty() {
        call.visit_topics(&first_topic, |topic| {
            page.topic(&topic, skip(call.resolved_name(&topic)))
        });
    } else {
        for name in names.range(first_topic.clone()..) {
            let more = match call.resolve_with_views(Operation::Describe, name.as_str()) {
                Ok(topic) => page.topic(&topic, skip(name)),
                Err(code) => page.refused(name, code),
            };
            if !more {
                break;
            }
        }
    }
    Ok(DescribeTopicPartitionsResponse {
        topics: page.topics.into(),
        next_cursor: page.next,
        ..DescribeTopicPartitionsResponse::default()
    })
}

/// A response that is filled up to its limit.
struct Page<'a, H> {
    call: &'a Call<H>,
    /// How many more partitions fit. An unknown topic counts as one.
    room: usize,
    topics: Vec<DescribeTopicPartitionsResponseTopic<'static>>,
    /// Where the next page begins.
    next: Option<Cursor<'static>>,
}

impl<H: Host> Page<'_, H> {
    /// Adds a topic's partitions, starting at `first`. Returns `false` once the page is full.
    fn topic(&mut self, found: &Resolved, first: usize) -> bool {
        let topic = found.base();
        let name = self.call.resolved_name(found);
        if self.room == 0 {
            return self.full(name, first);
        }
        let places = topic
            .partitions
            .iter()
            .enumerate()
            .skip(first)
            .take(self.room);
        let ids = |brokers: Vec<BrokerId>| brokers.iter().map(|broker| broker.0).collect();
        let partitions = self.call.routing(|routing| {
            let partitions = places.map(|(index, place)| {
                let leader = routing.leader_of(place);
                let code = if leader == NO_BROKER {
                    ErrorCode::LeaderNotAvailable
                } else {
                    ErrorCode::None
                };
                DescribeTopicPartitionsResponsePartition {
                    error_code: code.into(),
                    partition_index: i32::try_from(index).unwrap_or(i32::MAX),
                    leader_id: leader.0,
                    leader_epoch: place.leader_epoch.0,
                    isr_nodes: ids(routing.in_sync_of(place)),
                    replica_nodes: ids(routing.replicas_of(place)),
                    offline_replicas: ids(routing.offline_of(place)),
                    // Empty, not null, because Java's admin client does not check for null.
                    eligible_leader_replicas: Some(ids(routing.eligible_of(place))),
                    last_known_elr: Some(Array::default()),
                }
            });
            partitions.collect::<Vec<_>>()
        });
        let end = first + partitions.len();
        self.room -= partitions.len();
        self.topics.push(DescribeTopicPartitionsResponseTopic {
            name: Some(name.to_owned().into()),
            topic_id: found.id(),
            is_internal: topic.is_internal(),
            partitions: partitions.into(),
            topic_authorized_operations: self.call.authorized_operations(ResourceName::Topic(name)),
            ..DescribeTopicPartitionsResponseTopic::default()
        });
        end >= topic.partitions.len() || self.full(name, end)
    }

    fn refused(&mut self, name: &str, code: ErrorCode) -> bool {
        if self.room == 0 {
            return self.full(name, 0);
        }
        self.room -= 1;
        self.topics.push(DescribeTopicPartitionsResponseTopic {
            error_code: code.into(),
            name: Some(name.to_owned().into()),
            topic_authorized_operations: match code {
                ErrorCode::TopicAuthorizationFailed => i32::MIN,
                _ => self.call.authorized_operations(ResourceName::Topic(name)),
            },
            ..DescribeTopicPartitionsResponseTopic::default()
        });
        true
    }

    fn full(&mut self, name: &str, first: usize) -> bool {
        self.next = Some(Cursor {
            topic_name: name.to_owned().into(),
            partition_index: i32::try_from(first).unwrap_or(i32::MAX),
        });
        false
    }
}

#[cfg(test)]
mod tests;
