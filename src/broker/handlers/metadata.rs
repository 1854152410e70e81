//! `Metadata`: lists topics and the brokers that lead their partitions. Creates topics that clients
//! ask for.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::rc::Rc;

use streambus_broker_kafka::access::{Operation, ResourceName};
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::call::views::Resolved;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_kafka::routing::{NO_BROKER, Routing};
use streambus_metadata::{Command, Layout, PartitionPlace, topic_name};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, TopicId};
use streambus_proto::messages::metadata_request::MetadataRequest;
use streambus_proto::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};

use streambus_proto::messages::Message;
use streambus_proto::wire::{Array, ArrayBuilder};

use super::response_room::ResponseRoom;

/// From this version on, an empty list means no topics. Before, it means all.
const EMPTY_MEANS_NONE_FROM: i16 = 1;
/// From this version on, a client can forbid that its request creates topics.
const MAY_FORBID_CREATION_FROM: i16 = 4;
/// The first version that may omit the name of a topic.
const NAME_MAY_BE_NULL_FROM: i16 = 12;
/// About the size of a topic without its name, and of a partition with three replicas.
const ENTRY_BYTES: usize = 48;

/// A topic that a request names.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum RequestedTopic<'a> {
    Name(Cow<'a, str>),
    Id(TopicId),
}

/// `Metadata`.
pub(super) async fn metadata(
    call: &Call,
    request: &MetadataRequest<'_>,
) -> Result<MetadataResponse<'static>, CloseReason> {
    let version = call.version;
    let asked = request.topics.as_ref();
    let asked = asked.filter(|asked| !asked.is_empty() || version >= EMPTY_MEANS_NONE_FROM);
    if call.hides_metadata() && asked.is_none_or(|topics| !topics.is_empty()) {
        return Err(CloseReason::CutOff);
    }
    let may_create = version < MAY_FORBID_CREATION_FROM || request.allow_auto_topic_creation;
    let mut answer = Topics {
        call,
        with_operations: request.include_topic_authorized_operations,
        room: ResponseRoom::new(call),
        steps: Steps::default(),
        written: ArrayBuilder::new(version, MetadataResponse::FLEXIBLE_FROM),
    };
    match asked {
        None => {
            for topic in call.topics_and_views() {
                let topic = describe_topic(call, &answer.room, &topic).await?;
                answer.push(topic).await?;
            }
        }
        Some(asked) => {
            // A topic that is named twice is described once, as in Kafka.
            let mut seen = BTreeSet::default();
            for topic in asked {
                answer.steps.next().await;
                let asked = match topic.name {
                    Some(name) if topic.topic_id == TopicId::ZERO => RequestedTopic::Name(name),
                    _ => RequestedTopic::Id(topic.topic_id),
                };
                if !seen.contains(&asked) {
                    let topic = one(call, &answer.room, &asked, may_create).await?;
                    answer.push(topic).await?;
                    seen.insert(asked);
                }
            }
            Steps::default().free(seen).await;
        }
    }
    let cluster_authorized_operations = if request.include_cluster_authorized_operations {
        call.authorized_operations(ResourceName::Cluster)
    } else {
        i32::MIN
    };
    let topics = answer.written.finish();
    let cluster_id = call.cluster(|cluster| cluster.cluster_id().to_owned());
    Ok(call.routing(|routing| MetadataResponse {
        cluster_authorized_operations,
        brokers: brokers(call, routing),
        cluster_id: Some(cluster_id.into()),
        controller_id: routing.controller().0,
        topics,
        ..MetadataResponse::default()
    }))
}

/// Builds the topics of a response.
struct Topics<'a> {
    call: &'a Call,
    with_operations: bool,
    room: ResponseRoom<'a>,
    steps: Steps,
    written: ArrayBuilder<MetadataResponseTopic<'static>>,
}

impl Topics<'_> {
    async fn push(&mut self, mut topic: MetadataResponseTopic<'static>) -> Result<(), CloseReason> {
        let is_denied = topic.error_code == ErrorCode::TopicAuthorizationFailed.code();
        if let Some(name) = topic
            .name
            .as_ref()
            .filter(|_| self.with_operations && !is_denied)
        {
            topic.topic_authorized_operations =
                self.call.authorized_operations(ResourceName::Topic(name));
        }
        let partitions = topic.partitions.len();
        self.steps.take(1 + partitions).await;
        Ok(self.written.push_with(partitions, topic)?)
    }
}

/// The brokers in service, and those of nodes that left lately.
fn brokers(call: &Call, routing: &impl Routing) -> Array<'static, MetadataResponseBroker<'static>> {
    let mut brokers = routing.brokers();
    brokers.extend(routing.fenced_brokers().into_iter().filter(|broker| {
        let place = routing.place_of(broker.id);
        place.is_some_and(|place| call.left_lately(place.node))
    }));
    brokers.sort_by_key(|broker| broker.id);
    let brokers = brokers.into_iter().map(|broker| MetadataResponseBroker {
        node_id: broker.id.0,
        host: broker.host.into(),
        port: i32::from(broker.port),
        rack: broker.rack.map(Into::into),
    });
    brokers.collect()
}

async fn one(
    call: &Call,
    room: &ResponseRoom<'_>,
    asked: &RequestedTopic<'_>,
    may_create: bool,
) -> Result<MetadataResponseTopic<'static>, CloseReason> {
    Ok(match asked {
        RequestedTopic::Id(id) => match call.resolve_with_views(Operation::Describe, *id) {
            Ok(topic) => describe_topic(call, room, &topic).await?,
            Err(code) => MetadataResponseTopic {
                error_code: unless_outdated(call, code).into(),
                topic_id: *id,
                name: (call.version < NAME_MAY_BE_NULL_FROM).then(|| "".into()),
                ..MetadataResponseTopic::default()
            },
        },
        RequestedTopic::Name(name) => match named(call, name, may_create).await {
            Ok(topic) => describe_topic(call, room, &topic).await?,
            Err(code) => MetadataResponseTopic {
                error_code: code.into(),
                is_internal: topic_name::is_internal(name),
                name: Some(name.to_string().into()),
                ..MetadataResponseTopic::default()
            },
        },
    })
}

/// A node without a controller must not say that a topic is unknown, because it may have missed it.
fn unless_outdated(call: &Call, code: ErrorCode) -> ErrorCode {
    match code {
        ErrorCode::UnknownTopicOrPartition | ErrorCode::UnknownTopicId if call.is_cut_off() => {
            ErrorCode::LeaderNotAvailable
        }
        code => code,
    }
}

/// Finds a topic by name, and creates it if it does not exist.
async fn named(call: &Call, name: &str, may_create: bool) -> Result<Resolved, ErrorCode> {
    let find = || {
        call.resolve_with_views(Operation::Describe, name)
            .map_err(|code| unless_outdated(call, code))
    };
    match find() {
        Err(ErrorCode::UnknownTopicOrPartition) if may_create && !topic_name::is_reserved(name) => {
            create(call, name).await?;
            find()
        }
        found => found,
    }
}

/// Creates a topic with default settings, if the broker's settings allow it.
///
/// # Errors
/// The error code of the topic in the response.
async fn create(call: &Call, name: &str) -> Result<(), ErrorCode> {
    let settings = call.cluster(|cluster| Rc::clone(cluster.settings()));
    if !settings.topics.auto_create_topics_enable {
        return Err(ErrorCode::UnknownTopicOrPartition);
    }
    let command = Command::CreateTopic {
        name: name.to_owned(),
        id: call.draw_topic_id(),
        layout: Layout::Auto {
            partitions: -1,
            replication_factor: -1,
        },
        configs: Vec::new(),
    };
    match call.submit(command).await {
        Ok(_) => Ok(()),
        // Another request created it first. The caller finds it now.
        Err(refusal) if refusal.code == ErrorCode::TopicAlreadyExists => Ok(()),
        Err(refusal) => {
            tracing::debug!(topic = name, %refusal, "a topic was not created automatically");
            Err(refusal.code)
        }
    }
}

/// A topic or a view as clients of this listener see it.
async fn describe_topic(
    call: &Call,
    room: &ResponseRoom<'_>,
    found: &Resolved,
) -> Result<MetadataResponseTopic<'static>, CloseReason> {
    let topic = found.base();
    let view_of = found.view().map(|_| topic.own_name());
    let name_bytes = found.stored_name().len() + view_of.map_or(0, str::len);
    room.take(name_bytes + ENTRY_BYTES * (1 + topic.partitions.len()))?;
    let places = (0_i32..).zip(&topic.partitions);
    let partitions = places
        .map(|(index, place)| call.routing(|routing| describe_partition(routing, index, place)));
    let encoding = (call.version, MetadataResponse::FLEXIBLE_FROM);
    Ok(MetadataResponseTopic {
        partitions: Steps::default().array(encoding, partitions).await?,
        name: Some(call.resolved_name(found).to_owned().into()),
        topic_id: found.id(),
        view_of: view_of.map(|name| name.to_owned().into()),
        is_internal: topic.is_internal(),
        ..MetadataResponseTopic::default()
    })
}

fn describe_partition(
    routing: &impl Routing,
    partition_index: i32,
    place: &PartitionPlace,
) -> MetadataResponsePartition<'static> {
    let ids = |brokers: Vec<BrokerId>| brokers.iter().map(|broker| broker.0).collect();
    let leader = routing.leader_of(place);
    let code = if leader == NO_BROKER {
        ErrorCode::LeaderNotAvailable
    } else {
        ErrorCode::None
    };
    MetadataResponsePartition {
        error_code: code.into(),
        partition_index,
        leader_id: leader.0,
        leader_epoch: place.leader_epoch.0,
        replica_nodes: ids(routing.replicas_of(place)),
        isr_nodes: ids(routing.in_sync_of(place)),
        offline_replicas: ids(routing.offline_of(place)),
    }
}
