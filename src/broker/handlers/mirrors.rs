//! The APIs of our own for mirrors and restores: `DescribeMirrors`, `AlterMirrorLink`,
//! `AlterMirrorTopic`, `MirrorAppend` and `SettleMirror`.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::commands::{AlterMirror, AlterMirrorLink, CreateMirror};
use streambus_metadata::tables::MirrorLink;
use streambus_metadata::tables::mirror_links::LINK_OPTIONS_MAX;
use streambus_metadata::tables::mirror_steps::Fork;
use streambus_metadata::tables::mirror_topics::{
    MIRROR_TEXT_BYTES_MAX, MirrorSource, MirrorTransition,
};
use streambus_metadata::tables::users::SecretBytes;
use streambus_metadata::{Command, Refusal, Topic};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::messages::describe_mirrors_response::{
    DescribedAbort, DescribedFork, DescribedLink, DescribedLinkOption, DescribedMirror,
};
use streambus_proto::messages::mirror_append_request::MirrorAppendPartition;
use streambus_proto::messages::mirror_append_response::MirrorAppendResult;
use streambus_proto::messages::{
    AlterMirrorLinkRequest, AlterMirrorLinkResponse, AlterMirrorTopicRequest,
    AlterMirrorTopicResponse, DescribeMirrorsRequest, DescribeMirrorsResponse, MirrorAppendRequest,
    MirrorAppendResponse, SettleMirrorRequest, SettleMirrorResponse,
};
use streambus_proto::mirror::{MirrorAction, MirrorState};
use streambus_shards::{Instant, now};

use streambus_broker_kafka::access::Operation;
use streambus_broker_kafka::call::{Call, topics};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_shard::asks::{AppendRefusal, MirrorOutcome, MirroredBatches};

/// The longest wait for other replicas. The client asks again then.
const WAIT_MS_MAX: u64 = 60_000;
/// The most settings of a new topic, and their bytes. No valid request comes near them.
const CONFIGS_MAX: usize = 256;
const CONFIGS_BYTES_MAX: usize = 256 << 10;

fn deadline(timeout_ms: i32) -> Option<Instant> {
    let wait_ms = u64::try_from(timeout_ms).ok().filter(|ms| *ms > 0)?;
    Some(now() + Duration::from_millis(wait_ms.min(WAIT_MS_MAX)))
}

/// `DescribeMirrors`. The lists are empty if the client knows the index already.
pub(crate) async fn describe_mirrors(
    call: &Call,
    request: &DescribeMirrorsRequest<'_>,
) -> Result<DescribeMirrorsResponse<'static>, CloseReason> {
    let mut response = DescribeMirrorsResponse::default();
    if request.with_secrets && !call.conn.principal.is_service() {
        response.error_code = ErrorCode::ClusterAuthorizationFailed.into();
        response.error_message = Some("the secret of a link is never shown".into());
        return Ok(response);
    }
    if request.catches_up
        && let Err(code) = call.catch_up().await
    {
        response.error_code = code.into();
        return Ok(response);
    }
    // Read first, so that a change during the steps below shows in the next answer.
    response.index = call.cluster(|cluster| cluster.index().0.cast_signed());
    if response.index == request.known_index {
        return Ok(response);
    }
    let links = call
        .mirrors()
        .links(|name, link| described_link(name, link, request.with_secrets));
    response.links = links.into();
    let mut steps = Steps::default();
    let mut topics = Vec::new();
    if let Some(names) = &request.topics {
        let mut seen = BTreeSet::new();
        for name in names {
            steps.next().await;
            let found = call.resolve(Operation::Describe, &*name).ok();
            topics.extend(found.filter(|topic| seen.insert(topic.id)));
        }
    } else {
        topics = call.mirrors().topics();
        topics.sort_unstable_by(|left, right| left.name.cmp(&right.name));
    }
    let mut described = Vec::with_capacity(topics.len());
    for topic in topics {
        let forks = if request.with_forks {
            call.mirrors().forks(&topic)
        } else {
            Vec::new()
        };
        described.extend(described_topic(call, &topic, &forks));
        steps.take(forks.len() + 1).await;
    }
    response.topics = described.into();
    Ok(response)
}

fn described_link(name: &str, link: &MirrorLink, with_secret: bool) -> DescribedLink<'static> {
    let option = |(name, value): &(String, String)| DescribedLinkOption {
        name: name.clone().into(),
        value: value.clone().into(),
    };
    let has_secret = !link.secret.0.is_empty();
    DescribedLink {
        name: name.to_owned().into(),
        revision: link.revision,
        options: link.options.iter().map(option).collect(),
        has_secret,
        secret: (with_secret && has_secret).then(|| link.secret.0.clone().into()),
    }
}

fn described_topic(
    call: &Call,
    topic: &Topic,
    forks: &[(i32, Fork)],
) -> Option<DescribedMirror<'static>> {
    let record = call.mirrors().record(topic)?;
    let forks = forks.iter().map(|(partition, fork)| {
        let aborted = fork.aborted.iter().map(|(producer, first)| DescribedAbort {
            producer_id: producer.0,
            first_offset: first.0,
        });
        DescribedFork {
            partition: *partition,
            offset: fork.offset.0,
            leader_epoch: fork.leader_epoch.map_or(-1, |epoch| epoch.0),
            aborted_count: i32::try_from(fork.aborted_count).unwrap_or(i32::MAX),
            aborted: aborted.collect(),
        }
    });
    Some(DescribedMirror {
        name: topic.name.to_string().into(),
        topic_id: topic.id,
        partition_count: topic.partition_count(),
        state: record.state,
        link: record.source.link.into(),
        source_cluster: record.source.cluster.into(),
        source_topic_id: record.source.topic,
        reason: record.reason.into(),
        forks: forks.collect(),
    })
}

/// Submits a command, or only says whether the controller would accept it.
async fn decide(call: &Call, command: Command, validate_only: bool) -> Result<(), Refusal> {
    if validate_only {
        return call.dry_run(&command).map(drop);
    }
    call.submit(command).await.map(drop)
}

/// `AlterMirrorLink`.
pub(crate) async fn alter_mirror_link(
    call: &Call,
    request: &AlterMirrorLinkRequest<'_>,
) -> Result<AlterMirrorLinkResponse<'static>, CloseReason> {
    // One more than the limit is enough for the refusal.
    let options = request.options.iter().take(LINK_OPTIONS_MAX + 1);
    let options = options.map(|one| (one.name.into_owned(), one.value.into_owned()));
    let secret = request.secret.as_ref();
    let command = AlterMirrorLink {
        name: request.name.to_string(),
        expected_revision: Some(request.expected_revision).filter(|revision| *revision >= 0),
        options: (!request.deletes).then(|| options.collect()),
        secret: secret.map(|bytes| SecretBytes(bytes.to_vec())),
    };
    let decided = match command.check() {
        Ok(()) => decide(call, command.into(), request.validate_only).await,
        refused => refused,
    };
    let mut response = AlterMirrorLinkResponse::default();
    if let Err(refusal) = decided {
        response.error_code = refusal.code.into();
        response.error_message = Some(refusal.message.into());
    }
    Ok(response)
}

/// `AlterMirrorTopic`.
pub(crate) async fn alter_mirror_topic(
    call: &Call,
    request: &AlterMirrorTopicRequest<'_>,
) -> Result<AlterMirrorTopicResponse<'static>, CloseReason> {
    let decided = match topic_command(call, request).await {
        Ok(command) => decide(call, command, request.validate_only).await,
        Err(refusal) => Err(refusal),
    };
    let mut response = AlterMirrorTopicResponse::default();
    if let Err(refusal) = decided {
        response.error_code = refusal.code.into();
        response.error_message = Some(refusal.message.into());
    }
    Ok(response)
}

async fn topic_command(
    call: &Call,
    request: &AlterMirrorTopicRequest<'_>,
) -> Result<Command, Refusal> {
    let invalid = |message: &str| Refusal::new(ErrorCode::InvalidRequest, message);
    let action = MirrorAction::from_code(request.action);
    let action = action.ok_or_else(|| invalid("this release does not know the action"))?;
    let texts = [&request.topic, &request.link, &request.source_cluster];
    if texts.iter().any(|text| text.len() > MIRROR_TEXT_BYTES_MAX) {
        return Err(invalid("a name, a label or a cluster id is above 1 KiB"));
    }
    let source = MirrorSource {
        link: request.link.to_string(),
        cluster: request.source_cluster.to_string(),
        topic: request.source_topic_id,
    };
    // A mirror must stop even if its reason is long.
    let kept = request.reason.floor_char_boundary(MIRROR_TEXT_BYTES_MAX);
    let reason = request.reason[..kept].to_owned();
    let transition = match action {
        MirrorAction::Create => return create_command(call, request, source),
        MirrorAction::Resume => MirrorTransition::Resume,
        MirrorAction::Pause => MirrorTransition::Pause,
        MirrorAction::Stop => MirrorTransition::Stop(reason),
        MirrorAction::Switch => MirrorTransition::Switch(request.leader_epoch_min),
        MirrorAction::Freeze => MirrorTransition::Freeze(reason),
        MirrorAction::Unfreeze => MirrorTransition::Unfreeze,
        MirrorAction::Cut => MirrorTransition::Cut(source, request.cut_offsets.iter().collect()),
    };
    let caught_up = call.catch_up().await;
    caught_up.map_err(|code| Refusal::new(code, "no controller has answered; try again"))?;
    let topic = call.resolve(Operation::Write, &*request.topic);
    let topic = topic.map_err(|code| unresolved(call, code))?;
    // The controller checks this too, but no oversized command may travel there.
    if request.cut_offsets.len() > topic.partitions.len() {
        return Err(invalid("there are more offsets than partitions"));
    }
    let id = topic.id;
    Ok(AlterMirror { id, transition }.into())
}

fn unresolved(call: &Call, code: ErrorCode) -> Refusal {
    match code {
        ErrorCode::TopicAuthorizationFailed => call.denial(code),
        // This node is up to date, so clients must not try again.
        ErrorCode::UnknownTopicOrPartition => {
            Refusal::new(ErrorCode::ResourceNotFound, "there is no such topic")
        }
        _ => Refusal::new(code, "the topic cannot take part in a mirror"),
    }
}

fn create_command(
    call: &Call,
    request: &AlterMirrorTopicRequest<'_>,
    source: MirrorSource,
) -> Result<Command, Refusal> {
    let configs = request.configs.iter().take(CONFIGS_MAX);
    let bytes: usize = configs.map(|one| one.name.len() + one.value.len()).sum();
    if request.configs.len() > CONFIGS_MAX || bytes > CONFIGS_BYTES_MAX {
        let message = format!("a topic has at most {CONFIGS_MAX} settings of 256 KiB in all");
        return Err(Refusal::new(ErrorCode::InvalidConfig, message));
    }
    let configs = request.configs.iter();
    let configs = configs.map(|one| (one.name.into_owned(), Some(one.value.into_owned())));
    let command = CreateMirror {
        name: request.topic.to_string(),
        id: call.draw_topic_id(),
        source,
        partitions: request.partitions,
        replication_factor: request.replication_factor,
        configs: configs.collect(),
    };
    Ok(command.into())
}

/// `MirrorAppend`: appends the batches of a source as they are, if each log ends where the request
/// expects. The answer has the position of each log.
pub(crate) async fn mirror_append(
    call: &Call,
    request: &MirrorAppendRequest<'_>,
) -> Result<MirrorAppendResponse<'static>, CloseReason> {
    let mut steps = Steps::default();
    let mut has_caught_up = false;
    let mut items = Vec::new();
    let mut results = Vec::new();
    let mut places = Vec::new();
    let deadline = deadline(request.timeout_ms);
    for one in &request.partitions {
        // The records are copied.
        steps
            .take(1 + one.records.bytes().map_or(0, <[u8]>::len) / 4_096)
            .await;
        let resolve = || call.resolve(Operation::Write, one.topic_id);
        let is_ready = |topic: Rc<Topic>| match call.mirrors().state(&topic) {
            MirrorState::Mirroring => true,
            state => one.expected_end < 0 && state != MirrorState::Writable,
        };
        // A client that has just changed the state on another node must not get a final refusal.
        if !has_caught_up && resolve().is_ok_and(|topic| !is_ready(topic)) {
            if let Err(code) = call.catch_up().await {
                let refused = request.partitions.iter();
                let refused = refused.map(|one| result(&one, Err(code)));
                return Ok(appended(refused.collect()));
            }
            has_caught_up = true;
        }
        let item = resolve().and_then(|topic| item(&topic, &one, deadline));
        let outcome = item.map(|item| {
            places.push(results.len());
            items.push(item);
        });
        results.push(result(&one, outcome));
    }
    for (place, outcome) in places.into_iter().zip(call.mirrors().append(items).await) {
        steps.next().await;
        fill(&mut results[place], outcome);
    }
    Ok(appended(results))
}

fn appended(results: Vec<MirrorAppendResult<'static>>) -> MirrorAppendResponse<'static> {
    MirrorAppendResponse {
        partitions: results.into(),
        ..MirrorAppendResponse::default()
    }
}

fn item(
    topic: &Rc<Topic>,
    one: &MirrorAppendPartition<'_>,
    deadline: Option<Instant>,
) -> Result<MirroredBatches, ErrorCode> {
    let offset = |number: i64| (number >= 0).then_some(Offset(number));
    let records = one.records.bytes().unwrap_or_default();
    if one.expected_end < 0 && !records.is_empty() {
        return Err(ErrorCode::InvalidRequest);
    }
    Ok(MirroredBatches {
        key: topics::partition(topic, one.partition)?,
        expected_end: offset(one.expected_end),
        log_start: offset(one.log_start),
        trim_before: offset(one.trim_before),
        records: records.to_vec().into(),
        deadline,
    })
}

fn result(
    one: &MirrorAppendPartition<'_>,
    admitted: Result<(), ErrorCode>,
) -> MirrorAppendResult<'static> {
    let mut result = MirrorAppendResult {
        topic_id: one.topic_id,
        partition: one.partition,
        ..MirrorAppendResult::default()
    };
    let outcome = MirrorOutcome {
        result: admitted.map_err(Into::into),
        position: None,
    };
    fill(&mut result, outcome);
    result
}

fn fill(result: &mut MirrorAppendResult<'static>, outcome: MirrorOutcome) {
    if let Err(AppendRefusal { code, message, .. }) = outcome.result {
        result.error_code = code.into();
        result.error_message = (!message.is_empty()).then(|| message.into());
    }
    if let Some(position) = outcome.position {
        result.log_start = position.log_start.0;
        result.log_end = position.log_end.0;
        result.last_epoch = position.last_epoch.map_or(-1, |epoch| epoch.0);
        result.high_watermark = position.high_watermark.0;
        result.last_stable_offset = position.last_stable_offset.0;
    }
}

/// `SettleMirror`: completes a switch or a cut in the partitions that this node leads. The topic's
/// state changes once all leaders have done so.
pub(crate) async fn settle_mirror(
    call: &Call,
    request: &SettleMirrorRequest,
) -> Result<SettleMirrorResponse<'static>, CloseReason> {
    let settled: Result<(), AppendRefusal> = async {
        call.catch_up().await?;
        let id = call.resolve(Operation::Write, request.topic_id)?.id;
        let deadline = deadline(request.timeout_ms).unwrap_or_else(now);
        call.mirrors().settle(id, deadline).await
    }
    .await;
    let mut response = SettleMirrorResponse::default();
    if let Err(AppendRefusal { code, message, .. }) = settled {
        response.error_code = code.into();
        response.error_message = (!message.is_empty()).then(|| message.into());
    }
    Ok(response)
}
