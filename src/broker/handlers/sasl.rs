//! `SaslHandshake` and `SaslAuthenticate`: the first login of a connection, and later ones
//! (KIP-368).

use streambus_broker_kafka::call::{Call, SaslReply};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::{
    SaslAuthenticateRequest, SaslAuthenticateResponse, SaslHandshakeRequest, SaslHandshakeResponse,
};
use streambus_security::login::{Exchange, Failure};
use streambus_shards::now;

use super::admin::shown;

/// The message for a client that wants to log in on a listener without SASL.
const NO_SASL: &str = "This listener takes no SASL: set security.protocol=PLAINTEXT in the client, or SSL if it has TLS";

/// `SaslHandshake`. A listener without SASL refuses it, as in Kafka. Without an answer the client
/// would wait.
pub(crate) async fn sasl_handshake<'a>(
    call: &Call,
    request: &SaslHandshakeRequest<'a>,
) -> Result<SaslHandshakeResponse<'a>, CloseReason> {
    let Some(session) = &call.conn.session else {
        return call
            .refuse(request, ErrorCode::IllegalSaslState, NO_SASL)
            .await;
    };
    let offered = &session.listener.mechanisms;
    let earlier = session.login.borrow().as_ref().map(|login| login.mechanism);
    let (code, reason) = match offered.iter().find(|one| one.name() == request.mechanism) {
        None => (
            ErrorCode::UnsupportedSaslMechanism,
            "a mechanism that the listener does not offer",
        ),
        Some(chosen) if earlier.is_some_and(|earlier| earlier != *chosen || call.version == 0) => (
            ErrorCode::IllegalSaslState,
            "another mechanism than at the first login of the connection",
        ),
        Some(chosen) => {
            session
                .exchange
                .replace(Some((*chosen, Exchange::new(*chosen))));
            session.is_bare.set(call.version == 0);
            (ErrorCode::None, "")
        }
    };
    if code != ErrorCode::None {
        let user = None;
        let reason = reason.to_owned();
        call.refuse_login(
            session,
            &shown(&request.mechanism),
            &Failure { user, reason },
            now(),
        )
        .await;
    }
    Ok(SaslHandshakeResponse {
        error_code: code.into(),
        mechanisms: offered.iter().map(|one| one.name().into()).collect(),
    })
}

/// `SaslAuthenticate`.
pub(crate) async fn sasl_authenticate<'a>(
    call: &Call,
    request: &SaslAuthenticateRequest<'a>,
) -> Result<SaslAuthenticateResponse<'a>, CloseReason> {
    let Some(session) = &call.conn.session else {
        return call
            .refuse(request, ErrorCode::IllegalSaslState, NO_SASL)
            .await;
    };
    let (reply, lifetime_ms) = match call.authenticate(session, &request.auth_bytes).await {
        Some(SaslReply::AuditFull) => return Err(CloseReason::AuditFull),
        // After the code of a failed login, clients would not try again.
        Some(SaslReply::OverQuota(message)) => {
            return Ok(SaslAuthenticateResponse {
                error_code: ErrorCode::PolicyViolation.into(),
                error_message: Some(message.into()),
                ..SaslAuthenticateResponse::default()
            });
        }
        Some(SaslReply::Challenge(reply)) => (reply, 0),
        Some(SaslReply::Welcome(reply, lifetime_ms)) => (reply, lifetime_ms),
        Some(SaslReply::Refused(mechanism)) => {
            let message = format!(
                "Authentication failed: invalid credentials with SASL mechanism {}",
                mechanism.name()
            );
            return Ok(SaslAuthenticateResponse {
                error_code: ErrorCode::SaslAuthenticationFailed.into(),
                error_message: Some(message.into()),
                ..SaslAuthenticateResponse::default()
            });
        }
        None => {
            let message = "SaslAuthenticate came without a SaslHandshake before it";
            session.ended.set(Some(message));
            return call
                .refuse(request, ErrorCode::IllegalSaslState, message)
                .await;
        }
    };
    Ok(SaslAuthenticateResponse {
        error_code: 0,
        error_message: None,
        auth_bytes: reply.into(),
        session_lifetime_ms: lifetime_ms.cast_signed(),
    })
}
