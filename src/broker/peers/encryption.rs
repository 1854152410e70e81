//! Mutual TLS on connections between nodes. It comes before the greeting.
//!
//! With certificates, the caller begins with TLS. With the shared secret, it first sends an offer,
//! and the other node answers with one byte: the index of an id that it knows, or [`UNKNOWN`].
//!
//! ```text
//! "SBS", 1, id of the present secret [u8; 16], id of the previous secret [u8; 16]
//! ```
//!
//! A node closes the connection if it lacks that kind of proof, and the caller tries the next kind.
//! While proof is not required, the last kind is none. So a cluster turns it on node by node.

use std::io;
use std::time::Duration;

use streambus_security::{NodeProof, NodeSecret, NodeTls, SecretId};
use streambus_shards::{BufMut, Stream, timeout};

/// How a handshake of TLS begins. As the length of a greeting, these bytes would mean 790.
const TLS_BEGINS: [u8; 2] = [0x16, 0x03];
/// How an offer begins. Its first two bytes are too large a length for a greeting, so every release
/// without the secret closes the connection at once.
const OFFER_BEGINS: &[u8] = b"SBS\x01";
const OFFER_BYTES: usize = OFFER_BEGINS.len() + 2 * size_of::<SecretId>();
/// The answer to an offer without a known id.
const UNKNOWN: u8 = 255;
const OTHER_SECRET: &str = "the two nodes have different secrets in cluster.secret_file";

/// Connects to `HOST:PORT`. Connecting and the handshake may each take `within`.
pub(super) async fn connect(
    to: &str,
    within: Duration,
    proof: Option<&NodeProof>,
) -> io::Result<Stream> {
    let open = || Stream::connect_to(to, within);
    let Some(proof) = proof else {
        return open().await;
    };
    if let Some(secret) = &proof.secret
        && let Some(stream) = attempt(within, offer_secret(open().await?, secret)).await?
    {
        return Ok(stream);
    }
    if let Some(tls) = &proof.certificates
        && let Some(stream) = attempt(within, show_certificate(open().await?, to, tls)).await?
    {
        return Ok(stream);
    }
    if proof.is_required() {
        let reason = "the node closed the connection instead of speaking TLS; give it the same kind of proof, cluster.tls_cert_file or cluster.secret_file, and until then set cluster.tls_required = false here";
        return Err(io::Error::new(io::ErrorKind::UnexpectedEof, reason));
    }
    open().await
}

/// The stream after a handshake. `None` if the other node has closed the connection.
async fn attempt(
    within: Duration,
    handshake: impl Future<Output = io::Result<Stream>>,
) -> io::Result<Option<Stream>> {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, TimedOut, UnexpectedEof};
    match timeout(within, handshake).await.map_err(|_| TimedOut)? {
        Err(error) if [UnexpectedEof, ConnectionReset, BrokenPipe].contains(&error.kind()) => {
            Ok(None)
        }
        ended => ended.map(Some),
    }
}

async fn show_certificate(stream: Stream, to: &str, tls: &NodeTls) -> io::Result<Stream> {
    let host = to.rsplit_once(':').map_or(to, |(host, _)| host);
    let stream = stream.encrypt(tls.connect(host)?, Vec::new()).await?;
    tls.check_node(stream.peer_certificate().as_deref())?;
    Ok(stream)
}

async fn offer_secret(stream: Stream, secret: &NodeSecret) -> io::Result<Stream> {
    let keys = secret.keys();
    let offer = [OFFER_BEGINS, &keys[0].id, &keys[1].id].concat();
    stream.write_all(&[offer.into()]).await?;
    let answer = read_at_least(&stream, BufMut::with_capacity(1), 1).await?;
    let key = keys.get(usize::from(answer.as_slice()[0]));
    let key = key.ok_or_else(|| denied(OTHER_SECRET))?;
    stream.encrypt(key.connect()?, Vec::new()).await
}

/// Makes the handshake if the caller begins one. Returns the stream, and the bytes of its greeting
/// that were read to find that out.
pub(super) async fn accept(
    stream: Stream,
    proof: &NodeProof,
) -> io::Result<(Stream, Option<BufMut>)> {
    // The caller tries its next kind of proof, so this is not logged.
    let lacks_kind = io::ErrorKind::Unsupported;
    let first = BufMut::with_capacity(OFFER_BYTES);
    let first = read_at_least(&stream, first, TLS_BEGINS.len()).await?;
    if first.as_slice().starts_with(&TLS_BEGINS) {
        let tls = proof.certificates.as_ref().ok_or(lacks_kind)?;
        let stream = stream
            .encrypt(tls.accept()?, first.as_slice().to_vec())
            .await?;
        tls.check_node(stream.peer_certificate().as_deref())?;
        return Ok((stream, None));
    }
    if first.as_slice().starts_with(&OFFER_BEGINS[..2]) {
        let secret = proof.secret.as_ref().ok_or(lacks_kind)?;
        let offer = read_at_least(&stream, first, OFFER_BYTES).await?;
        return Ok((answer_offer(stream, offer.as_slice(), secret).await?, None));
    }
    if proof.is_required() {
        return Err(denied(
            "it has no TLS, by certificate or by cluster.secret_file, and cluster.tls_required is on",
        ));
    }
    Ok((stream, Some(first)))
}

async fn answer_offer(stream: Stream, offer: &[u8], secret: &NodeSecret) -> io::Result<Stream> {
    let ids = offer[..OFFER_BYTES].strip_prefix(OFFER_BEGINS);
    let ids = ids.ok_or(io::ErrorKind::InvalidData)?;
    let keys = secret.keys();
    let mut offered = (0_u8..).zip(ids.chunks(size_of::<SecretId>()));
    let known =
        offered.find_map(|(index, id)| Some((index, keys.iter().find(|it| it.has_id(id))?)));
    let answer = known.map_or(UNKNOWN, |(index, _)| index);
    stream.write_all(&[vec![answer].into()]).await?;
    let (_, key) = known.ok_or_else(|| denied(OTHER_SECRET))?;
    stream.encrypt(key.accept()?, Vec::new()).await
}

/// Reads until the buffer has this many bytes. It must have room for them.
async fn read_at_least(stream: &Stream, mut buf: BufMut, bytes: usize) -> io::Result<BufMut> {
    while buf.len() < bytes {
        let count;
        (count, buf) = stream.read(buf).await;
        if count? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }
    Ok(buf)
}

fn denied(reason: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, reason)
}
