//! APIs of our own for services. With them, a service such as the REST API uses the broker's users,
//! ACLs, quotas and audit log. With `AskService`, it reaches other nodes.

use std::time::Duration;

use serde_json::{Value, json};
use streambus_broker_kafka::access::{Operation, ResourceName};
use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_proto::acl::{AclOperation, ResourceType};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::in_process::ProofType;
use streambus_proto::messages::describe_health_response::ReportedProblem;
use streambus_proto::messages::{
    AskServiceRequest, AskServiceResponse, CheckLoginRequest, CheckLoginResponse,
    CheckRightsRequest, CheckRightsResponse, DescribeHealthRequest, DescribeHealthResponse,
    LogEventRequest, LogEventResponse, PayCallRequest, PayCallResponse,
};
use streambus_rules::quota::Rate;
use streambus_shards::off_core;
use streambus_telemetry::{ComponentStatus, own_problems};

use super::admin::shown;

/// The longest question or event. The core parses it.
const QUESTION_BYTES_MAX: usize = 64 << 10;

/// `AskService`: passes a question to the services of this node, and their answer back.
pub(crate) async fn ask_service(
    call: &Call,
    request: &AskServiceRequest<'_>,
) -> Result<AskServiceResponse<'static>, CloseReason> {
    // The services answer with the events of the audit file too.
    let audit_log = ResourceName::Topic(&call.config().audit.topic);
    let answer = match (call.authorize(Operation::Read, audit_log), call.reporter()) {
        (Err(code), _) => Err(code),
        (Ok(()), Some(reporter)) if request.question.len() <= QUESTION_BYTES_MAX => {
            let answer = reporter.answer(&request.question).await;
            answer.ok_or(ErrorCode::InvalidRequest)
        }
        _ => Err(ErrorCode::InvalidRequest),
    };
    Ok(AskServiceResponse {
        error_code: answer
            .as_ref()
            .err()
            .copied()
            .unwrap_or(ErrorCode::None)
            .into(),
        answer: answer.unwrap_or_default().into(),
        ..AskServiceResponse::default()
    })
}

/// `DescribeHealth`: the problems in this node's `/health` that the metadata do not show, and
/// whether its security settings are weaker than those of another node.
pub(crate) async fn describe_health(
    call: &Call,
    _: &DescribeHealthRequest,
) -> Result<DescribeHealthResponse<'static>, CloseReason> {
    let sources = call.health_sources();
    let mut response = DescribeHealthResponse::default();
    // The judgement takes locks.
    let judging =
        off_core(move || sources.map(|(health, registry)| own_problems(&health, &registry)));
    let Ok(Some(mut problems)) = judging.await else {
        response.error_code = ErrorCode::BrokerNotAvailable.into();
        return Ok(response);
    };
    if let Some(weakness) = call.own_weakness() {
        let message = format!(
            "it opens the cluster: unlike on other nodes, {weakness}; give all nodes the same security settings"
        );
        problems.push(("weaker_node", ComponentStatus::Degraded, message));
    }
    let problems = problems
        .into_iter()
        .map(|(code, status, message)| ReportedProblem {
            code: code.into(),
            is_severe: status == ComponentStatus::Unhealthy,
            message: message.into(),
        });
    response.problems = problems.collect();
    Ok(response)
}

/// `CheckLogin`. Only for services of this node: over a socket, it would let clients try passwords
/// on a listener without SASL, and a certificate would prove nothing.
pub(crate) async fn check_login(
    call: &Call,
    request: &CheckLoginRequest<'_>,
) -> Result<CheckLoginResponse<'static>, CloseReason> {
    let checked = match ProofType::from_code(request.proof_type) {
        _ if !call.conn.is_in_process => Err(ErrorCode::ClusterAuthorizationFailed),
        None => Err(ErrorCode::InvalidRequest),
        Some(kind) => call.check_proof(kind, &request.user, &request.proof).await,
    };
    Ok(checked.unwrap_or_else(|code| CheckLoginResponse {
        error_code: code.into(),
        ..CheckLoginResponse::default()
    }))
}

/// `CheckRights`: whether the connection has a right. A denial is an error, counted and logged,
/// unless the request is quiet. A service of this node may name a change for the audit log.
///
/// The answer also says whether the connection is a tenant's, and whether the resource's name is
/// that tenant's id. A client with a token or a certificate cannot tell from its login.
pub(crate) async fn check_rights(
    call: &Call,
    request: &CheckRightsRequest<'_>,
) -> Result<CheckRightsResponse, CloseReason> {
    let decided = decide(call, request);
    let is_topic = request.resource_type == ResourceType::Topic.code();
    let protection = call.protection(&request.resource_name).filter(|_| is_topic);
    let tenant = call.conn.tenant.as_ref();
    Ok(CheckRightsResponse {
        error_code: decided.err().unwrap_or(ErrorCode::None).into(),
        is_allowed: decided == Ok(true),
        protection: protection.map_or(0, |it| it as i8),
        node: call.cluster(|cluster| cluster.node().0.into()),
        is_in_tenant: tenant.is_some(),
        names_own_tenant: tenant.is_some_and(|own| own.id() == request.resource_name),
        ..CheckRightsResponse::default()
    })
}

fn decide(call: &Call, request: &CheckRightsRequest<'_>) -> Result<bool, ErrorCode> {
    let name = &*request.resource_name;
    let resource = match ResourceType::from_code(request.resource_type) {
        ResourceType::Topic => ResourceName::Topic(name),
        ResourceType::Group => ResourceName::Group(name),
        ResourceType::TransactionalId => ResourceName::TransactionalId(name),
        ResourceType::Subject => ResourceName::Subject(name),
        ResourceType::Cluster => ResourceName::Cluster,
        _ => return Err(ErrorCode::InvalidRequest),
    };
    let asked = AclOperation::from_code(request.operation);
    let operation = resource.operations().find(|one| one.in_acls() == asked);
    let operation = operation.ok_or(ErrorCode::InvalidRequest)?;
    // To create or delete a topic, the same right on the cluster is enough.
    let is_shared = matches!(resource, ResourceName::Topic(_))
        && matches!(operation, Operation::Create | Operation::Delete)
        && call.cluster_covers(operation, resource);
    let resource = if is_shared && call.may(operation, ResourceName::Cluster) {
        ResourceName::Cluster
    } else {
        resource
    };
    if request.is_quiet {
        return Ok(call.may(operation, resource));
    }
    call.authorize(operation, resource)?;
    if let Some(change) = request.change.as_ref().filter(|_| call.conn.is_in_process) {
        let details = || json!({ "change": shown(change) });
        let begun = call.begin_change("alter_service", resource, details);
        begun.map_err(|refusal| refusal.code)?.end(ErrorCode::None);
    }
    Ok(true)
}

/// `PayCall`: a service of this node charges an HTTP call to the quotas of its caller.
pub(crate) async fn pay_call(
    call: &Call,
    request: &PayCallRequest,
) -> Result<PayCallResponse<'static>, CloseReason> {
    let mut response = PayCallResponse::default();
    if !call.conn.is_in_process {
        response.error_code = ErrorCode::ClusterAuthorizationFailed.into();
        return Ok(response);
    }
    let costs = [
        (Rate::Requests, request.is_new.into()),
        (Rate::BytesIn, request.bytes_in.unsigned_abs()),
        (Rate::BytesOut, request.bytes_out.unsigned_abs()),
    ];
    let wait_max = Duration::from_millis(request.wait_ms_max.unsigned_abs().into());
    let paid = call.payments().pay_call(costs, wait_max).await;
    let wait = paid.unwrap_or_else(|wait| {
        response.error_code = ErrorCode::ThrottlingQuotaExceeded.into();
        wait
    });
    response.wait_ms = i32::try_from(wait.as_millis()).unwrap_or(i32::MAX);
    response.storage_refusal = call.payments().storage_refusal().map(Into::into);
    Ok(response)
}

/// `LogEvent`: a service of this node reports a denial, or how its caller's change has ended.
/// Without fields, it asks whether a change may begin.
pub(crate) async fn log_event(
    call: &Call,
    request: &LogEventRequest<'_>,
) -> Result<LogEventResponse, CloseReason> {
    let logged = match request.fields.as_deref() {
        _ if !call.conn.is_in_process => Err(ErrorCode::ClusterAuthorizationFailed),
        None => call.admit_change(),
        Some(text) if text.len() > QUESTION_BYTES_MAX => Err(ErrorCode::InvalidRequest),
        Some(text) => serde_json::from_str(text)
            .map(|fields| call.log_for_service(request.is_denial, Value::Object(fields)))
            .map_err(|_| ErrorCode::InvalidRequest),
    };
    Ok(LogEventResponse {
        error_code: logged.err().unwrap_or(ErrorCode::None).into(),
        ..LogEventResponse::default()
    })
}
