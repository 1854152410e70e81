//! Carries a service's connection to a core of another node, over the port between nodes.
//!
//! A service acts for a caller whose password it does not have, so it cannot log in at a secured
//! listener. Nodes trust each other, so one may say who the caller is. After that one frame and its
//! answer, the connection carries Kafka's protocol.

use std::future::poll_fn;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_broker_peers::{CalledCore, FrameReader, PeerStream, SERVICE, send_frame};
use streambus_metadata::NodeView;
use streambus_metadata::codec::Bytes;
use streambus_metadata::derived::Numbered;
use streambus_proto::principal::Principal;
use streambus_shards::sync::either;
use streambus_shards::{Buf, BufMut, Stream, rng_u64, spawn};

use super::accept::admit;
use super::pipe::{CHUNK_BYTES, PipeEnd};
use super::socket::Socket;
use crate::broker::Broker;
use crate::listener::{View, endpoint_of_services};

/// On whose behalf the requests in a tunnel are sent.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(super) struct TunnelCaller {
    cluster_id: String,
    name: String,
    is_service: bool,
    /// The caller's address and port.
    peer: String,
}

/// A [`TunnelCaller`] who belongs to the tenant with this id.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub(super) struct TenantCaller(String, TunnelCaller);

streambus_metadata::derived_enum! {
    /// The first frame of a tunnel.
    pub(super) enum TunnelHello {
        1 => Caller(TunnelCaller) since 2;
        2 => OfTenant(TenantCaller) since 2;
    }
}

/// The core behind an advertised address of a listener, and the address of its node for nodes.
fn find(image: &NodeView, (host, port): (&str, u16)) -> Option<(String, CalledCore)> {
    let search = |in_any_listener: bool| {
        image.members().find_map(|member| {
            let registration = image.registration(member.node)?;
            let others = registration.listeners.iter().filter(|_| in_any_listener);
            let endpoints = endpoint_of_services(registration).into_iter().chain(others);
            let core = endpoints
                .filter(|one| one.host == host)
                .find_map(|endpoint| {
                    let core = endpoint.core_ports.iter().position(|one| *one == port);
                    core.or((endpoint.port == port).then_some(0))
                });
            let node = member.node;
            let core = u16::try_from(core?).ok()?;
            Some((member.address.clone(), CalledCore { node, core }))
        })
    };
    // A client may have its addresses from before that node's restart.
    search(false).or_else(|| search(true))
}

async fn open(
    broker: &Broker,
    to: (&str, u16),
    caller: (Principal, SocketAddr),
) -> io::Result<PeerStream> {
    let (found, cluster_id) = broker
        .shard
        .image(|image| (find(image, to), image.cluster_id().to_owned()));
    let unknown = || io::Error::other("no node of the cluster has this address");
    let ((address, core), network) = found.zip(broker.network.get()).ok_or_else(unknown)?;
    let stream = network.connect_core(&address, core).await?;
    let mut hello = Vec::new();
    let tenant = caller.0.tenant().map(str::to_owned);
    let caller = TunnelCaller {
        cluster_id,
        name: caller.0.name().to_owned(),
        is_service: caller.0.is_service(),
        peer: caller.1.to_string(),
    };
    match tenant {
        None => TunnelHello::from(caller).encode(&mut hello),
        Some(tenant) => TunnelHello::from(TenantCaller(tenant, caller)).encode(&mut hello),
    }
    send_frame(&stream, SERVICE, &[hello.into()]).await?;
    // Nothing is sent until the answer, so that no byte stays in a reader of frames.
    FrameReader::new(stream.clone()).first().await?;
    Ok(stream)
}

/// Moves the bytes of a service to the broker at an advertised address and back, until either
/// closes.
pub(super) async fn carry(
    broker: Rc<Broker>,
    (host, port): (String, u16),
    caller: (Principal, SocketAddr),
    pipe: PipeEnd,
) {
    let stream = match open(&broker, (&host, port), caller).await {
        Ok(stream) => stream,
        Err(error) => {
            return tracing::debug!(host, port, %error, "a service did not reach another node");
        }
    };
    let out = async {
        loop {
            let mut bytes = Vec::new();
            let mut take = |some: &[u8]| bytes.extend_from_slice(some);
            let count = poll_fn(|cx| pipe.poll_receive(cx, CHUNK_BYTES, &mut take)).await;
            if count == 0 || stream.write_all(&[bytes.into()]).await.is_err() {
                return;
            }
        }
    };
    let back = async {
        while let (Ok(1..), buf) = stream.read(BufMut::with_capacity(CHUNK_BYTES)).await {
            let mut chunk = buf.as_slice().to_vec();
            if poll_fn(|cx| pipe.poll_send(cx, &mut chunk)).await.is_err() {
                return;
            }
        }
    };
    either(out, back).await;
    stream.shutdown();
}

/// Serves the tunnels of other nodes to this core, for as long as the broker exists.
pub(super) fn accept_tunnels(broker: &Rc<Broker>, view: View) {
    let (Some(network), broker) = (broker.network.get(), Rc::downgrade(broker)) else {
        return;
    };
    network.serve_services(move |stream, hello| {
        if let Some(broker) = broker.upgrade().filter(|broker| !broker.draining.get()) {
            spawn(serve(broker, view.clone(), stream, hello)).detach();
        }
    });
}

async fn serve(broker: Rc<Broker>, view: View, stream: PeerStream, hello: Buf) {
    let (tenant, caller) = match TunnelHello::take(&mut Bytes(&hello)) {
        Some(TunnelHello::Caller(caller)) => (None, *caller),
        Some(TunnelHello::OfTenant(of)) => (Some(of.0), of.1),
        None => return,
    };
    let is_ours = broker
        .shard
        .image(|image| image.cluster_id() == caller.cluster_id);
    let Some(peer) = caller.peer.parse().ok().filter(|_| is_ours) else {
        return;
    };
    if send_frame(&stream, SERVICE, &[]).await.is_ok() {
        let principal = if caller.is_service {
            Principal::service
        } else {
            Principal::user
        };
        let mut conn = broker.conn(
            view,
            peer,
            principal(&caller.name).within(tenant.as_deref()),
        );
        conn.service_number = Some(rng_u64());
        admit(&broker, Socket::Tcp(Stream::clone(&stream)), conn, None);
    }
}

#[cfg(test)]
impl streambus_metadata::derived::Golden for TunnelCaller {
    const BYTES: &'static [u8] = b"\x01\x00\x19\x00\x00\x00c\xff\xff\xff\xff\xff\xff\xffa\xff\xff\xff\xff\xff\xff\xff\x01[::1]:2\xff";

    fn sample() -> TunnelCaller {
        TunnelCaller {
            cluster_id: "c".to_owned(),
            name: "a".to_owned(),
            is_service: true,
            peer: "[::1]:2".to_owned(),
        }
    }
}

#[cfg(test)]
impl streambus_metadata::derived::Golden for TenantCaller {
    const BYTES: &'static [u8] = b"\x02\x00\x21\x00\x00\x00t\xff\xff\xff\xff\xff\xff\xffc\xff\xff\xff\xff\xff\xff\xffa\xff\xff\xff\xff\xff\xff\xff\x01[::1]:2\xff";

    fn sample() -> TenantCaller {
        TenantCaller("t".to_owned(), TunnelCaller::sample())
    }
}
