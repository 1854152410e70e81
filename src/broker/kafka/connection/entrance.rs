//! What comes before a connection is served: the handshake of TLS, and the login.
//!
//! Until then the client is a stranger. It gets one deadline, few and small frames, and one request
//! at a time.

use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_broker_shard::Rights;
use streambus_proto::api::ApiKey;
use streambus_proto::frame::LENGTH_BYTES;
use streambus_proto::principal::Principal;
use streambus_security::login::Source;
use streambus_security::{ListenerSecurity, ServerTls};
use streambus_shards::sync::either;
use streambus_shards::{Buf, BufMut, Stream, Task, sleep, spawn, timeout};

use super::ConnectionEnd;
use super::socket::Socket;
use crate::answer::Answer;
use crate::broker::Broker;
use crate::call::{Call, SaslReply};
use crate::close_reason::CloseReason;
use crate::conn::Conn;
use crate::dispatch::dispatch;
use crate::session::SaslSession;
use crate::tenancy::TenantScope;

/// The largest frame of a stranger. Large tokens have 16 KiB.
const FRAME_BYTES_MAX: usize = 64 << 10;
/// The longest frame before a login with Kerberos. A ticket of Active Directory lists groups, and
/// may have 64 KiB itself.
const TICKET_FRAME_BYTES_MAX: usize = 128 << 10;
/// `ApiVersions` twice, the handshake and three messages, with some to spare.
const FRAMES_MAX: usize = 8;

/// A connection that may be served.
pub(super) struct Entered {
    pub(super) stream: Stream,
    pub(super) conn: Conn,
    /// Bytes of its first requests that have arrived already.
    pub(super) begun: Option<BufMut>,
}

/// Takes a new connection through what its listener asks for. `stranger` may do nothing.
pub(super) async fn enter(
    broker: &Rc<Broker>,
    stream: Stream,
    stranger: &Rc<Conn>,
    listener: &Arc<ListenerSecurity>,
) -> Result<Entered, ConnectionEnd> {
    let limit = Duration::from_millis(broker.config.security.login_timeout_ms);
    let mut outcome = Err(ConnectionEnd::Draining);
    let entering = async {
        let entered = timeout(limit, identify(broker, stream, stranger, listener)).await;
        outcome = entered.unwrap_or(Err(ConnectionEnd::SlowLogin(limit)));
    };
    either(entering, broker.drain_began()).await;
    outcome
}

/// The context for what is no request.
fn call_of(broker: &Rc<Broker>, conn: &Rc<Conn>) -> Call {
    let row = broker
        .apis
        .row(ApiKey::SaslAuthenticate as i16)
        .expect("it is served");
    let memory = row.memory(0, usize::MAX).expect("it is empty");
    Call::new(Rc::clone(broker), Rc::clone(conn), 0, memory)
}

async fn identify(
    broker: &Rc<Broker>,
    mut stream: Stream,
    stranger: &Rc<Conn>,
    listener: &ListenerSecurity,
) -> Result<Entered, ConnectionEnd> {
    let call = call_of(broker, stranger);
    if let Some(tls) = &listener.tls {
        stream = encrypt(&call, stream, tls).await?;
    }
    let mut begun = None;
    let principal = match (&stranger.session, stream.peer_certificate()) {
        (Some(session), _) => log_in(broker, &call, &stream, session, &mut begun).await?,
        (None, Some(certificate)) => by_certificate(broker, &call, &certificate)?,
        (None, None) => stranger.principal.clone(),
    };
    let mut conn = broker.conn(stranger.view.clone(), stranger.peer, principal);
    conn.continue_from(stranger);
    let begun = begun.filter(|begun| !begun.is_empty());
    Ok(Entered {
        stream,
        conn,
        begun,
    })
}

async fn encrypt(call: &Call, stream: Stream, tls: &ServerTls) -> Result<Stream, ConnectionEnd> {
    let handshakes = &call.metrics().security.handshakes;
    match stream.encrypt(tls.accept()?, Vec::new()).await {
        // Load balancers connect and close, to see whether the port is open.
        Err(error) if error.kind() != io::ErrorKind::InvalidData => Err(error.into()),
        Err(error) => {
            handshakes.count(false);
            call.log_login("TLS", None, Some(&error.to_string()));
            Err(ConnectionEnd::Handshake(error.to_string()))
        }
        Ok(stream) => {
            handshakes.count(true);
            Ok(stream)
        }
    }
}

fn by_certificate(
    broker: &Broker,
    call: &Call,
    certificate: &[u8],
) -> Result<Principal, ConnectionEnd> {
    let user = broker.guard.security.user_of(certificate);
    let user = user.map_err(|error| error.to_string());
    let principal = user.clone().and_then(|user| call.principal_of(&user));
    if !call.may_answer_login(principal.as_ref().ok()) {
        return Err(CloseReason::AuditFull.into());
    }
    let refusal = match &principal {
        Ok(principal) => call.suspension_of(principal),
        Err(reason) => Some(reason.clone()),
    };
    call.log_login("TLS", user.as_deref().ok(), refusal.as_deref());
    principal.map_err(ConnectionEnd::Handshake)
}

async fn log_in(
    broker: &Rc<Broker>,
    call: &Call,
    stream: &Stream,
    session: &SaslSession,
    buf: &mut Option<BufMut>,
) -> Result<Principal, ConnectionEnd> {
    let bytes_max = if session.listener.takes_tickets() {
        TICKET_FRAME_BYTES_MAX
    } else {
        FRAME_BYTES_MAX
    };
    for _ in 0..FRAMES_MAX {
        let frame = next_frame(stream, buf, bytes_max).await?;
        session.detect_ticket(&frame);
        let reply = if session.is_bare.get() {
            match call.authenticate(session, &frame).await {
                // Here the client has the last word.
                Some(SaslReply::Welcome(..)) if session.source() == Some(Source::Kerberos) => {
                    Vec::new()
                }
                Some(SaslReply::Challenge(reply) | SaslReply::Welcome(reply, _)) => {
                    let length = u32::try_from(reply.len()).expect("it is short");
                    vec![[&length.to_be_bytes()[..], &reply].concat().into()]
                }
                // This form has no way to send an error.
                Some(SaslReply::Refused(_) | SaslReply::OverQuota(_) | SaslReply::AuditFull)
                | None => Vec::new(),
            }
        } else {
            let mut charge = broker.in_flight.charge(frame.len());
            match dispatch(broker, &call.conn, frame, &mut charge).await? {
                Answer::Now(slices) => slices,
                _ => unreachable!("what may come before a login is answered at once"),
            }
        };
        stream.write_all(&reply).await?;
        if let Some(reason) = session.ended.get() {
            return Err(CloseReason::LoggedOut(reason).into());
        }
        if let Some(login) = &*session.login.borrow() {
            return Ok(login.principal.clone());
        }
    }
    Err(CloseReason::NotLoggedIn("too many requests came before the login").into())
}

/// Reads a stranger's next frame. Returns it without its length.
async fn next_frame(
    stream: &Stream,
    kept: &mut Option<BufMut>,
    bytes_max: usize,
) -> Result<Buf, ConnectionEnd> {
    let mut buf = kept.take().unwrap_or_else(|| BufMut::with_capacity(1));
    loop {
        let length = buf
            .as_slice()
            .first_chunk()
            .map(|bytes| u32::from_be_bytes(*bytes) as usize);
        if length.is_some_and(|length| length > bytes_max) {
            let reason = "a frame before the login has more than 64 KiB, or 128 KiB with GSSAPI; if the client uses TLS, the listener needs tls_cert_file";
            return Err(CloseReason::NotLoggedIn(reason).into());
        }
        let wanted = LENGTH_BYTES + length.unwrap_or_default();
        if length.is_some() && buf.len() >= wanted {
            let frame = buf.split_to(wanted).slice(LENGTH_BYTES..wanted);
            *kept = Some(buf);
            return Ok(frame);
        }
        if buf.remaining() == 0 {
            let mut larger = BufMut::with_capacity(wanted.min(2 * buf.len() + 1).max(LENGTH_BYTES));
            larger.extend_from_slice(buf.as_slice());
            buf = larger;
        }
        let count;
        (count, buf) = stream.read(buf).await;
        if count? == 0 {
            return Err(ConnectionEnd::Closed);
        }
    }
}

/// Counts a connection for its tenant while it lives.
pub(super) struct TenantWatch {
    counted: Option<(Rc<Rights>, Rc<TenantScope>)>,
    _closing: Task<()>,
}

impl Drop for TenantWatch {
    fn drop(&mut self) {
        if let Some((rights, tenant)) = &self.counted {
            rights.count_connection(tenant.id(), -1);
        }
    }
}

/// Closes a connection when its tenant is suspended or deleted, until the watch is dropped.
pub(super) fn watch_tenant(
    broker: &Rc<Broker>,
    conn: &Rc<Conn>,
    socket: &Socket,
) -> Option<TenantWatch> {
    let tenant = Rc::clone(conn.tenant.as_ref()?);
    // Services keep their connections for a while, and must not hold up a deletion.
    let is_client = !conn.is_in_process && !conn.principal.is_service();
    let counted = is_client.then(|| (Rc::clone(&broker.shard.rights), Rc::clone(&tenant)));
    if let Some((rights, tenant)) = &counted {
        rights.count_connection(tenant.id(), 1);
    }
    let broker = Rc::clone(broker);
    let conn = Rc::clone(conn);
    let socket = socket.clone();
    let closing = spawn(async move {
        let reason = loop {
            let left = broker.shard.rights.tenant_left();
            match broker.shard.image(|image| tenant.check(image)) {
                Ok(()) => left.await,
                Err(reason) => break reason,
            }
        };
        if is_client {
            tracing::warn!(client = %conn, reason, "a connection was closed");
        }
        socket.shutdown();
    });
    Some(TenantWatch {
        counted,
        _closing: closing,
    })
}

/// Closes a connection when the credential of its login has ended, until the task is dropped.
pub(super) fn watch_user(
    broker: &Rc<Broker>,
    conn: &Rc<Conn>,
    socket: &Socket,
) -> Option<Task<()>> {
    let session = Rc::clone(conn.session.as_ref()?);
    let (broker, call, socket) = (Rc::clone(broker), call_of(broker, conn), socket.clone());
    Some(spawn(async move {
        let reason = loop {
            let left = broker.shard.rights.credential_left();
            let login = session.login.borrow().clone();
            if let Some(id) = login.as_ref().and_then(|login| login.token.as_ref()) {
                let time = Duration::from_millis(call.tokens().time_left_ms(id));
                if time.is_zero() {
                    break "its delegation token has ended";
                }
                // Nothing announces a new key.
                let reload = Duration::from_millis(call.config().security.reload_interval_ms);
                either(
                    sleep(time.min(reload)),
                    broker.shard.rights.token_shortened(),
                )
                .await;
                continue;
            }
            if login.is_some_and(|login| !call.still_exists(&login.user, login.source)) {
                break "its user was deleted";
            }
            left.await;
        };
        session.ended.set(Some(reason));
        tracing::info!(client = %call.conn, user = %call.conn.principal, "a connection was closed, because {reason}");
        socket.shutdown();
    }))
}
