//! The APIs of our own that the schema registry needs: `AppendAt`, `CatchUp`, `AuthorizeSubjects`
//! and `LogSubjectChange`.

use std::time::Duration;

use serde_json::{Value, json};
use streambus_proto::acl::AclOperation;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::messages::{
    AppendAtRequest, AppendAtResponse, AuthorizeSubjectsRequest, AuthorizeSubjectsResponse,
    CatchUpRequest, CatchUpResponse, LogSubjectChangeRequest, LogSubjectChangeResponse,
};
use streambus_proto::records::BatchView;
use streambus_shards::now;

use streambus_broker_kafka::access::{Operation, ResourceName};
use streambus_broker_kafka::call::{Call, topics};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_shard::asks::{Acks, AppendItem, AppendOrigin, AppendRefusal};

/// The largest batch of `AppendAt`. It is copied in one step.
const BATCH_BYTES_MAX: usize = 4 << 20;

/// `AppendAt`: appends a batch with `acks=all`, but only if it gets the offset that the request
/// names. Otherwise the answer is `OFFSET_OUT_OF_RANGE`. So a writer that has read the log up to
/// that offset knows that nobody has written in between.
pub(crate) async fn append_at(
    call: &Call,
    request: &AppendAtRequest<'_>,
) -> Result<AppendAtResponse<'static>, CloseReason> {
    let claimed = call.claim_for_registry(request.topic_id).await;
    let appended = match claimed.and_then(|()| item(call, request)) {
        Ok(item) => {
            call.payments().pay_batches(std::slice::from_ref(&item));
            let outcomes = call.writes().append(vec![item]).await.committed().await;
            outcomes.into_iter().try_for_each(|one| one.map(drop))
        }
        Err(code) => Err(code.into()),
    };
    let AppendRefusal { code, message, .. } = appended.err().unwrap_or(ErrorCode::None.into());
    Ok(AppendAtResponse {
        error_code: code.into(),
        error_message: (!message.is_empty()).then(|| message.into()),
        ..AppendAtResponse::default()
    })
}

fn item(call: &Call, request: &AppendAtRequest<'_>) -> Result<AppendItem, ErrorCode> {
    let topic = call.resolve(Operation::Write, request.topic_id)?;
    let key = topics::partition(&topic, request.partition)?;
    if request.batch.len() > BATCH_BYTES_MAX {
        return Err(ErrorCode::MessageTooLarge);
    }
    // A producer's batch could count as a duplicate, or continue somebody's transaction.
    let first = BatchView::split_first(&request.batch);
    if !first.is_ok_and(|(batch, _)| batch.producer_id().is_none()) {
        return Err(ErrorCode::InvalidRecord);
    }
    let patience = Duration::from_millis(u64::try_from(request.timeout_ms).unwrap_or(0));
    Ok(AppendItem {
        key,
        records: request.batch.to_vec().into(),
        acks: Acks::All {
            deadline: Some(now() + patience),
        },
        awaited: None,
        origin: AppendOrigin::ClientAt(Offset(request.offset)),
        connection: call.conn.key(),
        writer: None,
    })
}

/// `CatchUp`: answers once this node has all changes of the metadata so far. A topic that it does
/// not know then did not exist when the request was sent.
pub(crate) async fn catch_up(
    call: &Call,
    _: &CatchUpRequest,
) -> Result<CatchUpResponse, CloseReason> {
    let code = call.catch_up().await.err().unwrap_or(ErrorCode::None);
    Ok(CatchUpResponse {
        error_code: code.into(),
        ..CatchUpResponse::default()
    })
}

/// The empty name stands for the registry as a whole, which belongs to the cluster.
fn resource(subject: &str) -> ResourceName<'_> {
    match subject {
        "" => ResourceName::Cluster,
        name => ResourceName::Subject(name),
    }
}

/// `AuthorizeSubjects`: a service asks for which subjects a user has a right. The answer has their
/// places in the request. Decisions are counted and logged unless the request is quiet.
pub(crate) async fn authorize_subjects(
    call: &Call,
    request: &AuthorizeSubjectsRequest<'_>,
) -> Result<AuthorizeSubjectsResponse<'static>, CloseReason> {
    match allowed(call, request).await {
        Ok(places) => Ok(AuthorizeSubjectsResponse {
            allowed: places.into(),
            ..AuthorizeSubjectsResponse::default()
        }),
        Err(code) => Ok(AuthorizeSubjectsResponse {
            error_code: code.into(),
            ..AuthorizeSubjectsResponse::default()
        }),
    }
}

async fn allowed(
    call: &Call,
    request: &AuthorizeSubjectsRequest<'_>,
) -> Result<Vec<i32>, ErrorCode> {
    use Operation::{AlterConfigs, Delete, Write};
    let user = call.on_behalf_of(&request.user, &request.address, request.port)?;
    let asked = AclOperation::from_code(request.operation);
    let mut known = ResourceName::Subject("").operations();
    let operation = known.find(|one| one.in_acls() == asked);
    let operation = operation.ok_or(ErrorCode::InvalidRequest)?;
    if matches!(operation, Write | Delete | AlterConfigs) {
        user.admit_change()?;
    }
    let mut places = Vec::new();
    let mut steps = Steps::default();
    for (place, subject) in (0..).zip(&request.subjects) {
        steps.next().await;
        let resource = resource(&subject);
        if request.is_quiet {
            places.extend(user.may(operation, resource).then_some(place));
            continue;
        }
        match user.authorize(operation, resource) {
            Ok(()) => places.push(place),
            Err(code) if code == resource.denied() => {}
            Err(code) => return Err(code),
        }
    }
    Ok(places)
}

/// `LogSubjectChange`: a service reports how a user's change has ended.
pub(crate) async fn log_subject_change(
    call: &Call,
    request: &LogSubjectChangeRequest<'_>,
) -> Result<LogSubjectChangeResponse, CloseReason> {
    let user = call.on_behalf_of(&request.user, &request.address, request.port);
    let logged = user.map(|user| {
        let fields = json!({
            "action": request.action,
            "result": request.result,
            "error": request.error,
            "details": serde_json::from_str::<Value>(&request.details).ok(),
        });
        user.log_change(resource(&request.subject), fields);
    });
    Ok(LogSubjectChangeResponse {
        error_code: logged.err().unwrap_or(ErrorCode::None).into(),
        ..LogSubjectChangeResponse::default()
    })
}
