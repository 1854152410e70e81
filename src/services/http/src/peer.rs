//! What the server knows about the other end of a connection.

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use streambus_runtime::{Busy, Turn, Turns};

/// The client of a request. It is in the request's extensions, as `ConnectInfo<Peer>`.
#[derive(Debug, Clone)]
pub struct Peer {
    /// Its address.
    pub address: SocketAddr,
    /// The address of this machine that it has connected to.
    pub server_address: Option<IpAddr>,
    /// Whether it speaks HTTPS.
    pub has_tls: bool,
    pub(crate) certificate: Option<Arc<[u8]>>,
    pub(crate) shares: Turns,
}

impl Peer {
    /// Its verified certificate in DER, if it has shown one.
    pub fn certificate(&self) -> Option<&[u8]> {
        self.certificate.as_deref()
    }

    /// Counts the call towards an owner's share of the server, until the result is dropped.
    ///
    /// # Errors
    /// If that share is used up.
    pub fn count_call(&self, owner: &str) -> Result<Turn, Busy> {
        self.shares.try_take(owner)
    }
}
