//! The APIs of our own for cuts that no transaction crosses: `TakeCut` and `PrepareRewind`.

use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_broker_kafka::access::Operation;
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_shard::cut::Cut;
use streambus_metadata::commands::PrepareRewind;
use streambus_metadata::{Command, Refusal, Topic};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::take_cut_response::{CutOffset, CutPartition, CutTopic};
use streambus_proto::messages::{
    PrepareRewindRequest, PrepareRewindResponse, TakeCutRequest, TakeCutResponse,
};

/// Resolved topics by their stored names.
type ResolvedTopics = BTreeMap<String, Rc<Topic>>;

/// `TakeCut`: the ends of these topics, and the offsets that transactional groups have in them and
/// in their views.
pub(crate) async fn take_cut(
    call: &Call,
    request: &TakeCutRequest<'_>,
) -> Result<TakeCutResponse<'static>, CloseReason> {
    let taken: Result<_, Refusal> = async {
        let topics = resolve(call, request).await?;
        let all: Vec<_> = topics.values().cloned().collect();
        let views = call.cuts().views_of(&all);
        let stored: Vec<_> = views.keys().cloned().collect();
        let cut = call.cuts().take(&all, &stored).await?;
        Ok(described(call, &topics, &views, cut).await)
    }
    .await;
    Ok(taken.unwrap_or_else(|refusal| TakeCutResponse {
        error_code: refusal.code.into(),
        error_message: Some(refusal.message.into()),
        ..TakeCutResponse::default()
    }))
}

async fn resolve(call: &Call, request: &TakeCutRequest<'_>) -> Result<ResolvedTopics, Refusal> {
    let mut topics = ResolvedTopics::new();
    let mut steps = Steps::default();
    for name in &request.topics {
        steps.next().await;
        let topic = call
            .resolve(Operation::Read, &*name)
            .map_err(|code| Refusal::new(code, format!("topic {name:.255} cannot be read")))?;
        // Every transaction with offsets has a partition of the groups, in any tenant.
        if topic.is_internal() {
            let message = format!("{name} belongs to the coordinators; leave it out");
            return Err(Refusal::new(ErrorCode::InvalidTopicException, message));
        }
        topics.insert(topic.name.to_string(), topic);
    }
    Ok(topics)
}

async fn described(
    call: &Call,
    topics: &ResolvedTopics,
    views: &BTreeMap<Rc<str>, String>,
    cut: Cut,
) -> TakeCutResponse<'static> {
    let mut steps = Steps::default();
    let mut described = Vec::new();
    let mut offsets = Vec::new();
    for topic in topics.values() {
        let partitions = cut.ends_of(topic).map(|end| CutPartition {
            high_watermark: end.high_watermark,
            last_stable_offset: end.last_stable_offset,
            has_transactions: end.has_transactions,
        });
        described.push(CutTopic {
            name: call.name_of(topic).to_owned().into(),
            topic_id: topic.id,
            is_mirror: call.mirrors().state(topic).is_mirror(),
            partitions: partitions.collect(),
        });
        steps.take(topic.partitions.len()).await;
    }
    for one in cut.offsets {
        steps.next().await;
        let topic = topics.get(&one.topic).map(|topic| call.name_of(topic));
        let topic = topic.or_else(|| views.get(one.topic.as_str()).map(String::as_str));
        let (Some((tenant, group)), Some(topic)) = (call.cuts().shown_group(&one.group), topic)
        else {
            continue;
        };
        offsets.push(CutOffset {
            tenant: tenant.map(|id| id.to_owned().into()),
            group: group.to_owned().into(),
            topic: topic.to_owned().into(),
            partition: one.partition,
            offset: one.offset,
            leader_epoch: one.leader_epoch,
            metadata: one.metadata.into(),
        });
    }
    TakeCutResponse {
        taken_ms: cut.taken_ms,
        held_us: i64::try_from(cut.held.as_micros()).unwrap_or(i64::MAX),
        topics: described.into(),
        offsets: offsets.into(),
        ..TakeCutResponse::default()
    }
}

/// `PrepareRewind`: raises the floors of a mirror, or plans what its switch removes.
pub(crate) async fn prepare_rewind(
    call: &Call,
    request: &PrepareRewindRequest<'_>,
) -> Result<PrepareRewindResponse<'static>, CloseReason> {
    let mut response = PrepareRewindResponse::default();
    if let Err(refusal) = submit_rewind(call, request).await {
        response.error_code = refusal.code.into();
        response.error_message = Some(refusal.message.into());
    }
    Ok(response)
}

async fn submit_rewind(call: &Call, request: &PrepareRewindRequest<'_>) -> Result<(), Refusal> {
    let topic = call.resolve(Operation::Write, request.topic_id);
    let topic = topic.map_err(|code| Refusal::new(code, "the topic cannot be written"))?;
    let command = Command::from(PrepareRewind {
        id: topic.id,
        is_floor: request.is_floor,
        offsets: request
            .offsets
            .iter()
            .take(topic.partitions.len())
            .collect(),
    });
    // A link sends the floors of all its topics, and most of them need no write of the metadata.
    if request.is_floor
        && (!call.cuts().needs_floor(&topic) || call.dry_run(&command)?.changes.is_empty())
    {
        return Ok(());
    }
    call.submit(command).await.map(drop)
}
