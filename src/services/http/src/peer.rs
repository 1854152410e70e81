//! What the server knows about the other end of a connection.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use axum::extract::connect_info::{ConnectInfo, Connected};
use axum::http::{HeaderValue, header::CONNECTION};
use axum::response::Response;
use axum::serve::IncomingStream;

use crate::admission::Admission;

/// The client of a request. It is in the request's extensions, as `ConnectInfo<Peer>`.
#[derive(Debug, Clone)]
pub struct Peer {
    /// Its address.
    pub address: SocketAddr,
    /// Whether it speaks HTTPS.
    pub has_tls: bool,
    /// Whether it has one of the last free places of the server.
    pub(crate) is_crowded: bool,
    /// The handshake sets it, before the first request.
    pub(crate) certificate: Arc<OnceLock<Vec<u8>>>,
}

impl Peer {
    pub(crate) fn new(address: SocketAddr, has_tls: bool) -> Peer {
        Peer {
            address,
            has_tls,
            is_crowded: false,
            certificate: Arc::default(),
        }
    }

    /// Its verified certificate in DER, if it has shown one.
    pub fn certificate(&self) -> Option<&[u8]> {
        self.certificate.get().map(Vec::as_slice)
    }
}

impl Connected<IncomingStream<'_, Admission>> for Peer {
    fn connect_info(stream: IncomingStream<'_, Admission>) -> Peer {
        stream.remote_addr().clone()
    }
}

/// Closes a connection of a crowded server after its answer. Otherwise clients that keep idle
/// connections would leave no place for a probe of the node's health.
pub(crate) async fn make_room(
    ConnectInfo(peer): ConnectInfo<Peer>,
    mut response: Response,
) -> Response {
    if peer.is_crowded {
        response
            .headers_mut()
            .insert(CONNECTION, HeaderValue::from_static("close"));
    }
    response
}
