//! What the server knows about the other end of a connection.

use std::net::SocketAddr;
use std::sync::{Arc, OnceLock};

use axum::extract::connect_info::Connected;
use axum::serve::IncomingStream;

use crate::admission::Admission;

/// The client of a request. It is in the request's extensions, as `ConnectInfo<Peer>`.
#[derive(Debug, Clone)]
pub struct Peer {
    /// Its address.
    pub address: SocketAddr,
    /// Whether it speaks HTTPS.
    pub has_tls: bool,
    /// The handshake sets it, before the first request.
    pub(crate) certificate: Arc<OnceLock<Vec<u8>>>,
}

impl Peer {
    pub(crate) fn new(address: SocketAddr, has_tls: bool) -> Peer {
        Peer {
            address,
            has_tls,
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
