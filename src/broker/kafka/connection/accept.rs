//! Accepting connections, within the limits.

use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use streambus_proto::principal::Principal;
use streambus_security::ListenerSecurity;
use streambus_shards::{Listener, Stream, sleep, spawn};
use streambus_telemetry::RefusalReason;

use super::entrance::{enter, watch_tenant};
use super::socket::Socket;
use super::{ConnectionEnd, serve};
use crate::access::NoAccess;
use crate::broker::Broker;
use crate::close_reason::CloseReason::{
    AuditFull, LoggedOut, NoTenant, OverQuota, RateUsedUp, Renumbered, Unanswered,
};
use crate::conn::Conn;
use crate::limits::ConnectionRefusal;
use crate::listener::{ListenerPlan, View};
use crate::session::SaslSession;

/// How long to wait if the process has no file descriptor left for a connection.
const OUT_OF_DESCRIPTORS_PAUSE: Duration = Duration::from_millis(100);
/// The time between two new connections to a port with Kerberos. Ready tasks run in order, so a
/// record would wait for a whole wave of logins. One takes about 0.5 ms, on all threads.
const KERBEROS_PAUSE: Duration = Duration::from_millis(4);

/// Accepts connections forever.
pub async fn accept(broker: Rc<Broker>, listener: Listener, plan: Rc<ListenerPlan>) {
    let security = broker.guard.security.listener(&plan.name);
    let is_paced = security.is_some_and(|it| it.takes_tickets());
    loop {
        match listener.accept().await {
            Ok(stream) => {
                admit_stream(&broker, stream, &plan);
                if is_paced {
                    sleep(KERBEROS_PAUSE).await;
                }
            }
            Err(failed) => {
                tracing::warn!(listener = plan.name, error = %failed, "a connection was not accepted");
                sleep(OUT_OF_DESCRIPTORS_PAUSE).await;
            }
        }
    }
}

fn admit_stream(broker: &Rc<Broker>, stream: Stream, plan: &Rc<ListenerPlan>) {
    // These calls fail only if the client has already disconnected.
    let (Ok(peer), Ok(local)) = (stream.peer_addr(), stream.local_addr()) else {
        return;
    };
    let view = View::new(plan, local.ip(), broker.shard.core().0);
    let listener = broker.config.listeners.get(&plan.name);
    let tenant = listener.and_then(|listener| listener.tenant.as_deref());
    let mut conn = broker.conn(view, peer, Principal::anonymous().within(tenant));
    let security = broker.guard.security.listener(&plan.name).cloned();
    if let Some(security) = &security {
        conn.restrict(Box::new(NoAccess));
        let has_sasl = !security.mechanisms.is_empty();
        conn.session = has_sasl.then(|| Rc::new(SaslSession::new(Arc::clone(security))));
    }
    admit(broker, Socket::Tcp(stream), conn, security);
}

/// Serves a connection, after what its listener asks for. Replaces `conn` once the client is known.
async fn enter_and_serve(
    broker: &Rc<Broker>,
    mut socket: Socket,
    conn: &mut Rc<Conn>,
    security: Option<Arc<ListenerSecurity>>,
) -> ConnectionEnd {
    if conn.service_number.is_none() && !Box::pin(broker.admit_address(conn.peer.ip())).await {
        broker
            .shard
            .metrics()
            .connections
            .refused(RefusalReason::CreationRate);
        return OverQuota.into();
    }
    let mut begun = None;
    if let Some(security) = security {
        let Socket::Tcp(stream) = socket else {
            unreachable!("listeners accept TCP");
        };
        // Boxed, so that the task of every connection does not grow by it.
        match Box::pin(enter(broker, stream, conn, &security)).await {
            Ok(entered) => {
                (socket, *conn, begun) = (
                    Socket::Tcp(entered.stream),
                    Rc::new(entered.conn),
                    entered.begun,
                );
            }
            Err(ended) => return ended,
        }
    }
    let _watching = watch_tenant(broker, conn, &socket);
    serve(Rc::clone(broker), socket, Rc::clone(conn), begun).await
}

/// Serves a connection in its own task, or closes it if a limit is reached.
pub(super) fn admit(
    broker: &Rc<Broker>,
    stream: Socket,
    conn: Conn,
    security: Option<Arc<ListenerSecurity>>,
) {
    let peer = conn.peer;
    let limits = &broker.connections;
    let socket = (!conn.is_in_process)
        .then(|| limits.admit_socket())
        .transpose();
    let admitted = match socket.and_then(|socket| Ok((socket, limits.admit(peer.ip())?))) {
        Ok(admitted) => admitted,
        Err(refused) => {
            broker.shard.metrics().connections.refused(match refused {
                ConnectionRefusal::Node => RefusalReason::Total,
                ConnectionRefusal::Address => RefusalReason::PerIp,
            });
            tracing::debug!(%peer, ?refused, "a connection was refused");
            return;
        }
    };
    let mut conn = Rc::new(conn);
    let broker = Rc::clone(broker);
    spawn(async move {
        broker.opened();
        let figures = &broker.shard.metrics().connections;
        figures.accepted.increment(1);
        figures.open.increment(1.0);
        let ended = enter_and_serve(&broker, stream, &mut conn, security).await;
        figures.open.decrement(1.0);
        drop(admitted);
        broker.closed();
        match &ended {
            ConnectionEnd::Idle(_) => figures.refused(RefusalReason::Idle),
            ConnectionEnd::SlowRequest(_) | ConnectionEnd::SlowLogin(_) => {
                figures.refused(RefusalReason::SlowRequest);
            }
            ConnectionEnd::Closed
            | ConnectionEnd::Draining
            | ConnectionEnd::Socket(_)
            | ConnectionEnd::Handshake(_)
            | ConnectionEnd::Refused(
                Unanswered { .. }
                | LoggedOut(_)
                | OverQuota
                | RateUsedUp(_)
                | AuditFull
                | Renumbered
                | NoTenant(_),
            ) => {}
            ConnectionEnd::Frame(_) | ConnectionEnd::Refused(_) => {
                figures.refused(RefusalReason::BadFrame);
            }
        }
        match ended {
            ConnectionEnd::Refused(Unanswered { .. } | Renumbered) => {
                tracing::info!(client = %conn, reason = %ended, "a connection was closed");
            }
            ConnectionEnd::Refused(LoggedOut(_) | OverQuota) => {}
            ConnectionEnd::Frame(_) | ConnectionEnd::Refused(_) | ConnectionEnd::Handshake(_) => {
                tracing::warn!(client = %conn, reason = %ended, "a connection was closed");
            }
            _ => tracing::debug!(client = %conn, reason = %ended, "a connection ended"),
        }
    })
    .detach();
}
