//! Opens and accepts a connection between two cores.

use std::io;
use std::rc::Rc;

use streambus_broker_peers::{CalledCore, FrameReader, Frames, Network, PeerStream, SERVICE};
use streambus_broker_shard::CoreImage;
use streambus_broker_shard::remote::RemoteCore;
use streambus_metadata::NodeView;

use super::wire::Hello;

/// The broker epoch of this node's latest registration.
pub fn own_broker_epoch(image: &NodeView) -> u64 {
    let own = image.registration(image.node());
    own.map_or(0, |own| own.broker_epoch)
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
    let address = image.with(|image| {
        let member = image.members().find(|member| member.node == node)?;
        Some(member.address.clone())
    });
    let address = address.ok_or(io::ErrorKind::AddrNotAvailable)?;
    let stream = network.connect_core(&address, called).await?;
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
