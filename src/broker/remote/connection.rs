//! Opens and accepts a connection between two cores.

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;

use streambus_broker_peers::{CalledCore, FrameReader, Frames, Network, PeerStream, SERVICE};
use streambus_broker_shard::CoreImage;
use streambus_broker_shard::remote::RemoteCore;
use streambus_metadata::{CLUSTER_ENDPOINT, NodeView, SECOND_VERSION};

use super::wire::Hello;

/// The broker epoch of this node's latest registration.
pub fn own_broker_epoch(image: &NodeView) -> u64 {
    let own = image.registration(image.node());
    own.map_or(0, |own| own.broker_epoch)
}

/// Where a core of another node is called.
enum CoreRoute {
    /// At the `cluster.address` of its node.
    NodeAddress(String),
    /// At a port of its own, in cluster version 1.
    OwnPort(SocketAddr),
}

fn route(image: &NodeView, CalledCore { node, core }: CalledCore) -> Option<CoreRoute> {
    if image.version() >= SECOND_VERSION {
        let member = image.members().find(|member| member.node == node)?;
        return Some(CoreRoute::NodeAddress(member.address.clone()));
    }
    let mut endpoints = image.registration(node)?.listeners.iter();
    let endpoint = endpoints.find(|endpoint| endpoint.name == CLUSTER_ENDPOINT)?;
    let port = endpoint.core_ports.get(usize::from(core))?;
    let address = SocketAddr::new(endpoint.host.parse().ok()?, *port);
    Some(CoreRoute::OwnPort(address))
}

/// Connects to a core of another node.
///
/// # Errors
/// If that core is unknown or not reached. Try again later.
pub async fn connect(
    image: &CoreImage,
    network: &Rc<Network>,
    (node, core): RemoteCore,
) -> io::Result<PeerStream> {
    let hello = image.with(|image| Hello {
        cluster_id: image.cluster_id().to_owned(),
        node: image.node(),
        broker_epoch: own_broker_epoch(image),
    });
    let called = CalledCore { node, core };
    let route = image.with(|image| route(image, called));
    let stream = match route.ok_or(io::ErrorKind::AddrNotAvailable)? {
        CoreRoute::NodeAddress(address) => network.connect_core(&address, called).await?,
        CoreRoute::OwnPort(address) => network.connect(&address.to_string()).await?,
    };
    let mut frames = Frames::default();
    hello.put(&mut frames);
    frames.send(&stream).await?;
    Ok(stream)
}

/// Reads who has connected. `None` if the connection has ended, is refused, or is for a service.
pub async fn greet(
    image: &CoreImage,
    stream: &PeerStream,
    reader: &mut FrameReader,
) -> Option<Hello> {
    let frame = reader.first().await.ok()?;
    if frame.kind == SERVICE {
        stream.clone().pass_to_services(frame.body);
        return None;
    }
    let is_member = |hello: &Hello| image.with(|image| image.cluster_id() == hello.cluster_id);
    let hello = Hello::take(&frame).filter(is_member);
    if hello.is_none() {
        let peer = stream.peer_addr().ok();
        tracing::warn!(
            peer = peer.map(tracing::field::display),
            "refused a connection that is not of this cluster's nodes"
        );
    }
    hello
}
