//! Mutual TLS on connections between nodes. It comes before the greeting.
//!
//! While `cluster.tls_required` is off, a node accepts both kinds of connection, and calls without
//! TLS a node that does not speak it. So a running cluster can turn TLS on node by node.

use std::io;
use std::time::Duration;

use streambus_security::NodeTls;
use streambus_shards::{BufMut, Stream, timeout};

/// How a handshake of TLS begins. As the length of a greeting, these bytes would mean 790.
const TLS_BEGINS: [u8; 2] = [0x16, 0x03];

/// Connects to `HOST:PORT`. Connecting and the handshake may each take `within`.
pub(super) async fn connect(
    to: &str,
    within: Duration,
    tls: Option<&NodeTls>,
) -> io::Result<Stream> {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, TimedOut, UnexpectedEof};
    let stream = Stream::connect_to(to, within).await?;
    let Some(tls) = tls else {
        return Ok(stream);
    };
    let host = to.rsplit_once(':').map_or(to, |(host, _)| host);
    let encrypted = timeout(within, stream.encrypt(tls.connect(host)?, Vec::new())).await;
    match encrypted.map_err(|_| TimedOut)? {
        Ok(stream) => tls
            .check_node(stream.peer_certificate().as_deref())
            .map(|()| stream),
        Err(error) if ![UnexpectedEof, ConnectionReset, BrokenPipe].contains(&error.kind()) => {
            Err(error)
        }
        Err(error) if tls.is_required => {
            let reason = "the node closed the connection instead of speaking TLS; if it has no cluster.tls_cert_file yet, set cluster.tls_required = false here";
            Err(io::Error::new(error.kind(), reason))
        }
        Err(_) => Stream::connect_to(to, within).await,
    }
}

/// Makes the handshake if the caller begins one. Returns the stream, and the bytes of its greeting
/// that were read to find that out.
pub(super) async fn accept(stream: Stream, tls: &NodeTls) -> io::Result<(Stream, Option<BufMut>)> {
    let mut first = BufMut::with_capacity(1);
    while first.len() < TLS_BEGINS.len() {
        let count;
        (count, first) = stream.read(first).await;
        if count? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    if first.as_slice().starts_with(&TLS_BEGINS) {
        let stream = stream
            .encrypt(tls.accept()?, first.as_slice().to_vec())
            .await?;
        tls.check_node(stream.peer_certificate().as_deref())?;
        return Ok((stream, None));
    }
    if tls.is_required {
        let reason = "it has no TLS, and cluster.tls_required is on";
        return Err(io::Error::new(io::ErrorKind::PermissionDenied, reason));
    }
    Ok((stream, Some(first)))
}
