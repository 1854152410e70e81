//! The four APIs of delegation tokens (KIP-48, KIP-373).

use std::collections::BTreeSet;

use streambus_broker_kafka::call::Call;
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::request_memory::Steps;
use streambus_metadata::commands::CreateToken;
use streambus_metadata::tables::DelegationToken;
use streambus_metadata::tables::delegation_tokens::RENEWERS_MAX;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::describe_delegation_token_response::{
    DescribedDelegationToken, DescribedDelegationTokenRenewer,
};
use streambus_proto::messages::{
    CreateDelegationTokenRequest, CreateDelegationTokenResponse, DescribeDelegationTokenRequest,
    DescribeDelegationTokenResponse, ExpireDelegationTokenRequest, ExpireDelegationTokenResponse,
    Message, RenewDelegationTokenRequest, RenewDelegationTokenResponse,
};
use streambus_proto::wire::ArrayBuilder;
use streambus_security::delegation::fingerprint;
use streambus_settings::security::USER_BYTES_MAX;

use super::response_room::ResponseRoom;

/// The only type of principals.
const USER: &str = "User";
/// About the size of a described token, without its names.
const TOKEN_BYTES: usize = 256;
/// A token's copy, its rights and its secret take as long as this many entries.
const STEPS_OF_A_TOKEN: usize = 8;

/// The times in a refusal. Kafka's brokers send -1, and its controller sends 0.
fn no_time(code: ErrorCode) -> i64 {
    match code {
        ErrorCode::DelegationTokenRequestNotAllowed
        | ErrorCode::DelegationTokenAuthorizationFailed
        | ErrorCode::InvalidPrincipalType => -1,
        _ => 0,
    }
}

fn user_of<'a>(kind: &str, name: &'a str) -> Result<&'a str, ErrorCode> {
    if kind != USER {
        return Err(ErrorCode::InvalidPrincipalType);
    }
    let is_usable = name.len() <= USER_BYTES_MAX && !name.contains(char::is_control);
    is_usable.then_some(name).ok_or(ErrorCode::InvalidRequest)
}

/// `CreateDelegationToken`.
pub(crate) async fn create(
    call: &Call,
    request: &CreateDelegationTokenRequest<'_>,
) -> Result<CreateDelegationTokenResponse<'static>, CloseReason> {
    let requester = call.conn.principal.name();
    let (kind, owner) = match request.owner_principal_name.as_deref() {
        None | Some("") => (USER, requester),
        Some(name) => (
            request.owner_principal_type.as_deref().unwrap_or_default(),
            name,
        ),
    };
    let created = async {
        let key = call.tokens().key()?;
        let owner = user_of(kind, owner)?;
        // The controller refuses one too many.
        let renewers = request.renewers.iter().take(RENEWERS_MAX + 1);
        let renewers =
            renewers.map(|it| user_of(&it.principal_type, &it.principal_name).map(str::to_owned));
        let renewers = renewers.collect::<Result<_, _>>()?;
        let created = call
            .tokens()
            .create(&key, owner, renewers, request.max_lifetime_ms)
            .await?;
        Ok::<_, ErrorCode>((key.hmac(&created.id), created))
    };
    let mut response = CreateDelegationTokenResponse {
        principal_type: kind.to_owned().into(),
        principal_name: owner.to_owned().into(),
        token_requester_principal_type: USER.into(),
        token_requester_principal_name: requester.to_owned().into(),
        ..CreateDelegationTokenResponse::default()
    };
    match created.await {
        Ok((hmac, CreateToken { id, token })) => {
            (response.token_id, response.hmac) = (id.into(), hmac.into());
            response.issue_timestamp_ms = token.issued_ms;
            response.expiry_timestamp_ms = token.expiry_ms;
            response.max_timestamp_ms = token.expiry_ms_max;
        }
        Err(code) => {
            response.error_code = code.into();
            response.issue_timestamp_ms = no_time(code);
            response.expiry_timestamp_ms = no_time(code);
            response.max_timestamp_ms = no_time(code);
        }
    }
    Ok(response)
}

/// `RenewDelegationToken`.
pub(crate) async fn renew(
    call: &Call,
    request: &RenewDelegationTokenRequest<'_>,
) -> Result<RenewDelegationTokenResponse, CloseReason> {
    let expiry = call
        .tokens()
        .renew(&request.hmac, request.renew_period_ms)
        .await;
    Ok(RenewDelegationTokenResponse {
        error_code: expiry.err().map_or(0, i16::from),
        expiry_timestamp_ms: expiry.unwrap_or_else(no_time),
        throttle_time_ms: 0,
    })
}

/// `ExpireDelegationToken`.
pub(crate) async fn expire(
    call: &Call,
    request: &ExpireDelegationTokenRequest<'_>,
) -> Result<ExpireDelegationTokenResponse, CloseReason> {
    let expiry = call
        .tokens()
        .set_expiry("expire_token", &request.hmac, request.expiry_time_period_ms)
        .await;
    Ok(ExpireDelegationTokenResponse {
        error_code: expiry.err().map_or(0, i16::from),
        expiry_timestamp_ms: expiry.unwrap_or_else(no_time),
        throttle_time_ms: 0,
    })
}

fn described(
    id: String,
    token: DelegationToken,
    hmac: Vec<u8>,
) -> DescribedDelegationToken<'static> {
    let renewer = |name: String| DescribedDelegationTokenRenewer {
        principal_type: USER.into(),
        principal_name: name.into(),
    };
    DescribedDelegationToken {
        principal_type: USER.into(),
        principal_name: token.owner.into(),
        token_requester_principal_type: USER.into(),
        token_requester_principal_name: token.requester.into(),
        issue_timestamp: token.issued_ms,
        expiry_timestamp: token.expiry_ms,
        max_timestamp: token.expiry_ms_max,
        token_id: id.into(),
        hmac: hmac.into(),
        renewers: token.renewers.into_iter().map(renewer).collect(),
    }
}

/// `DescribeDelegationToken`. It lists only tokens that can log in. As in Kafka, an owner in the
/// request also selects the tokens that it may renew.
pub(crate) async fn describe(
    call: &Call,
    request: &DescribeDelegationTokenRequest<'_>,
) -> Result<DescribeDelegationTokenResponse<'static>, CloseReason> {
    let mut response = DescribeDelegationTokenResponse::default();
    let key = match call.tokens().key() {
        Ok(key) => key,
        Err(code) => {
            response.error_code = code.into();
            return Ok(response);
        }
    };
    let mut owners = BTreeSet::new();
    let mut steps = Steps::default();
    for owner in request.owners.iter().flatten() {
        steps.next().await;
        owners.extend((owner.principal_type == USER).then_some(owner.principal_name));
    }
    let is_selected = |token: &DelegationToken| {
        request.owners.is_none() || token.holders().any(|it| owners.contains(it))
    };
    let mut tokens =
        ArrayBuilder::new(call.version, DescribeDelegationTokenResponse::FLEXIBLE_FROM);
    let room = ResponseRoom::new(call);
    let mut last = String::new();
    while let Some((id, token)) = call.tokens().next_after(&last) {
        steps.take(STEPS_OF_A_TOKEN).await;
        last.clone_from(&id);
        let Some(token) = token.filter(is_selected) else {
            continue;
        };
        let hmac = key.hmac(&id);
        if fingerprint(&hmac) == token.fingerprint {
            room.take(TOKEN_BYTES + token.holders().map(str::len).sum::<usize>())?;
            tokens.push(described(id, token, hmac))?;
        }
    }
    steps.free(owners).await;
    response.tokens = tokens.finish();
    Ok(response)
}
