//! Frames between the nodes of a cluster, over TCP.
//!
//! Each node listens at its `cluster.address`. For messages without an answer, a node has one
//! connection to each other node, and the other has one back. Such a message may be lost; whoever
//! sends it repeats what matters. A connection that copies records belongs to `replication`.
//! It arrives at the same address, and moves to its core.
//!
//! Both ends of a connection show regularly that they are there. So a connection that the network
//! has forgotten is replaced within seconds.

#![forbid(unsafe_code)]

mod batch_frames;
mod encryption;
mod frames;
mod handshake;
mod link;
mod network;
mod outages;
mod socket_budget;

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_shards::Buf;

pub use frames::{ALIVE_EVERY, FRAME_BYTES_MAX, Frame, FrameReader, Frames, send_frame, show_life};
pub use handshake::CalledCore;
pub use link::HELLO;
use link::Link;
pub use network::{CoreConnection, Network, PeerStream, SERVICE, Timeouts};
pub use socket_budget::{CONTROL_SOCKETS, SocketBudget, SocketPermit};

/// Sends frames to other nodes.
pub struct Peers {
    network: Rc<Network>,
    /// The first frame on each connection. It says who this node is.
    hello: Buf,
    links: RefCell<BTreeMap<String, Rc<Link>>>,
}

impl Peers {
    /// Sends nothing yet. `hello` is the body of the first frame on each connection.
    pub fn new(network: Rc<Network>, hello: Vec<u8>) -> Peers {
        Peers {
            network,
            hello: hello.into(),
            links: RefCell::default(),
        }
    }

    /// The network that the frames use.
    pub fn network(&self) -> &Rc<Network> {
        &self.network
    }

    /// Sends a frame to the node at `HOST:PORT`. The frame is lost if the node cannot be reached.
    pub fn send(&self, to: &str, kind: u8, body: Vec<u8>) {
        let mut links = self.links.borrow_mut();
        if !links.contains_key(to) {
            links.insert(
                to.to_owned(),
                Link::open(&self.network, to, self.hello.clone()),
            );
        }
        links[to].send(kind, body.into());
    }

    /// Tells the node at `HOST:PORT` who this node is, on a connection that ends after that.
    ///
    /// # Errors
    /// As for [`Network::connect`].
    pub async fn greet(&self, to: &str) -> std::io::Result<()> {
        let stream = self.network.connect(to).await?;
        send_frame(&stream, HELLO, std::slice::from_ref(&self.hello)).await
    }

    /// Whether nobody listens at this address any more: the process has ended, and its kernel says
    /// so. A node whose machine has failed does not answer at all.
    pub fn has_ended(&self, address: &str) -> bool {
        let links = self.links.borrow();
        links.get(address).is_some_and(|link| link.has_ended())
    }

    /// Whether the last attempt to reach this address failed.
    pub fn is_down(&self, address: &str) -> bool {
        let links = self.links.borrow();
        links.get(address).is_some_and(|link| link.is_down())
    }
}

#[cfg(any(test, feature = "testing"))]
pub mod testing;
#[cfg(test)]
mod tests;
