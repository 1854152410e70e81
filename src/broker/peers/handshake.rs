//! What two nodes do on every connection before anything else: they tell each other their versions.
//!
//! Authentication belongs here too, because no other code sees a connection before these functions
//! have accepted it. The greeting has the same bytes in all versions.

use std::io;

use streambus_metadata::Versions;
use streambus_metadata::codec::Bytes;

use super::{FrameReader, PeerStream, send_frame};

/// The kind of the first frame in each direction.
const GREETING: u8 = 252;

/// The part of the node that has connected. Returns the versions of the other node.
pub(super) async fn call(stream: &PeerStream, own: Versions) -> io::Result<Versions> {
    greet(stream, own).await?;
    let other = greeting(stream).await?;
    agree(own, other).map(|()| other)
}

/// The part of the node that has accepted. It also greets a node that it refuses, so that this one
/// learns why.
pub(super) async fn answer(stream: &PeerStream, own: Versions) -> io::Result<()> {
    let other = greeting(stream).await?;
    greet(stream, own).await?;
    agree(own, other)
}

async fn greet(stream: &PeerStream, own: Versions) -> io::Result<()> {
    let mut body = Vec::new();
    own.encode(&mut body);
    send_frame(stream, GREETING, &[body.into()]).await
}

/// Reads nothing but the greeting, because the other node waits for its turn.
async fn greeting(stream: &PeerStream) -> io::Result<Versions> {
    let frame = FrameReader::new(stream.clone()).first().await?;
    let versions = Versions::take(&mut Bytes(&frame.body)).filter(|_| frame.kind == GREETING);
    Ok(versions.ok_or(io::ErrorKind::InvalidData)?)
}

fn agree(own: Versions, other: Versions) -> io::Result<()> {
    if own.has(other.oldest) || other.has(own.oldest) {
        return Ok(());
    }
    let reason = format!(
        "this release knows {own}, and the other node {other}; upgrade one release at a time"
    );
    Err(io::Error::new(io::ErrorKind::Unsupported, reason))
}
