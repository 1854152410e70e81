//! Accepting connections, within the limits.

use std::rc::Rc;
use std::time::Duration;

use streambus_proto::principal::Principal;
use streambus_shards::{Listener, Stream, sleep, spawn};
use streambus_telemetry::RefusalReason;

use super::socket::Socket;
use super::{ConnectionEnd, serve};
use crate::kafka::broker::Broker;
use crate::kafka::close_reason::CloseReason::Unanswered;
use crate::kafka::conn::Conn;
use crate::kafka::limits::ConnectionRefusal;
use crate::kafka::listener::{ListenerPlan, View};

/// How long to wait if the process has no file descriptor left for a connection.
const OUT_OF_DESCRIPTORS_PAUSE: Duration = Duration::from_millis(100);

/// Accepts connections forever.
pub async fn accept(broker: Rc<Broker>, listener: Listener, plan: Rc<ListenerPlan>) {
    loop {
        match listener.accept().await {
            Ok(stream) => admit_stream(&broker, stream, &plan),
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
    let conn = Conn::new(view, peer, Principal::anonymous());
    admit(broker, Socket::Tcp(stream), conn);
}

/// Serves a connection in its own task, or closes it if a limit is reached.
pub(super) fn admit(broker: &Rc<Broker>, stream: Socket, conn: Conn) {
    let peer = conn.peer;
    let admitted = match broker.connections.admit(peer.ip()) {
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
    let conn = Rc::new(conn);
    let broker = Rc::clone(broker);
    spawn(async move {
        broker.opened();
        let figures = &broker.shard.metrics().connections;
        figures.accepted.increment(1);
        figures.open.increment(1.0);
        let ended = serve(Rc::clone(&broker), stream, Rc::clone(&conn)).await;
        figures.open.decrement(1.0);
        drop(admitted);
        broker.closed();
        match &ended {
            ConnectionEnd::Idle(_) => figures.refused(RefusalReason::Idle),
            ConnectionEnd::SlowRequest(_) => figures.refused(RefusalReason::SlowRequest),
            ConnectionEnd::Closed
            | ConnectionEnd::Draining
            | ConnectionEnd::Socket(_)
            | ConnectionEnd::Refused(Unanswered { .. }) => {}
            ConnectionEnd::Frame(_) | ConnectionEnd::Refused(_) => {
                figures.refused(RefusalReason::BadFrame);
            }
        }
        match ended {
            ConnectionEnd::Refused(Unanswered { .. }) => {
                tracing::info!(client = %conn, reason = %ended, "a connection was closed");
            }
            ConnectionEnd::Frame(_) | ConnectionEnd::Refused(_) => {
                tracing::warn!(client = %conn, reason = %ended, "a connection was closed");
            }
            _ => tracing::debug!(client = %conn, reason = %ended, "a connection ended"),
        }
    })
    .detach();
}
