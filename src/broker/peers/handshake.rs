//! What two nodes do on every connection before anything else: they tell each other their versions.
//!
//! Only TLS comes earlier. The greeting begins with the same bytes in all versions.
//!
//! The caller's greeting may also name a core. That core then gets the socket, and answers.
//! The caller sends nothing until then, so no byte stays behind.

use std::io;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_metadata::codec::Bytes;
use streambus_metadata::derived::Numbered;
use streambus_metadata::{NodeId, Versions};
use streambus_shards::BufMut;

use super::{FrameReader, PeerStream, send_frame};

/// The kind of the first frame in each direction.
const GREETING: u8 = 252;

/// The core that a connection is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct CalledCore {
    /// The node. Another one may have its address by now.
    pub node: NodeId,
    /// The core on that node.
    pub core: u16,
}

streambus_metadata::derived_enum! {
    /// Who gets a connection instead of the control thread.
    pub(super) enum Callee {
        1 => Core(CalledCore) since 2;
    }
}

/// The first frame in each direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Greeting {
    pub(super) versions: Versions,
    pub(super) core: Option<CalledCore>,
}

impl Greeting {
    pub(super) fn encode(self) -> Vec<u8> {
        let mut body = Vec::new();
        self.versions.encode(&mut body);
        if let Some(core) = self.core {
            Callee::from(core).encode(&mut body);
        }
        body
    }

    pub(super) fn take(body: &[u8]) -> Option<Greeting> {
        let mut bytes = Bytes(body);
        let versions = Versions::take(&mut bytes)?;
        if bytes.end().is_some() {
            let core = None;
            return Some(Greeting { versions, core });
        }
        let Callee::Core(core) = Callee::take(&mut bytes)?;
        let core = Some(*core);
        Some(Greeting { versions, core })
    }
}

/// The part of the node that has connected. Returns the versions of the other node.
pub(super) async fn call(stream: &PeerStream, own: Greeting) -> io::Result<Versions> {
    send_frame(stream, GREETING, &[own.encode().into()]).await?;
    let other = greeting(stream, None).await?.versions;
    agree(own.versions, other).map(|()| other)
}

/// The part of the node that has accepted, after [`greeting`]. It also greets a node that it
/// refuses, so that this one learns why.
pub(super) async fn answer(stream: &PeerStream, own: Versions, other: Versions) -> io::Result<()> {
    let greeting = Greeting {
        versions: own,
        core: None,
    };
    send_frame(stream, GREETING, &[greeting.encode().into()]).await?;
    agree(own, other)
}

/// Reads nothing but the greeting, because the other node waits for its turn. `begun` has its
/// bytes that were read already.
pub(super) async fn greeting(stream: &PeerStream, begun: Option<BufMut>) -> io::Result<Greeting> {
    let frame = FrameReader::after(stream.clone(), begun).first().await?;
    let greeting = Greeting::take(&frame.body).filter(|_| frame.kind == GREETING);
    Ok(greeting.ok_or(io::ErrorKind::InvalidData)?)
}

fn agree(own: Versions, other: Versions) -> io::Result<()> {
    if own.has(other.oldest) || other.has(own.oldest) {
        return Ok(());
    }
    let remedy = if other.newest < own.oldest {
        Versions::WAYS_TO_UPGRADE
    } else {
        "start a later release"
    };
    let reason = format!("this release knows {own}, and the other node {other}; {remedy}");
    Err(io::Error::new(io::ErrorKind::Unsupported, reason))
}

#[cfg(test)]
impl streambus_metadata::derived::Golden for CalledCore {
    const BYTES: &'static [u8] = b"\x01\x00\x04\x00\x00\x00\x02\x00\x03\x00";

    fn sample() -> CalledCore {
        CalledCore {
            node: NodeId(2),
            core: 3,
        }
    }
}
