//! Keeps a login without TLS on this machine. The check sees the addresses that the connection
//! would use, so a name cannot resolve to another one afterwards.

use std::io;

use ureq::Error;
use ureq::unversioned::transport::{ConnectionDetails, Connector, TcpConnector, Transport};

/// Connects only to loopback addresses.
#[derive(Debug)]
pub(super) struct LoopbackOnly;

impl Connector for LoopbackOnly {
    type Out = Box<dyn Transport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        _: Option<()>,
    ) -> Result<Option<Self::Out>, Error> {
        if is_loopback(details) {
            return tcp(details).map(Some);
        }
        let address = details.uri.authority().map_or("", |it| it.as_str());
        let message = format!(
            "the profile's password, token or ticket would cross the network in clear text, so nothing was sent; name a URL that begins with https://{address}, or with http://{address} if you trust the network"
        );
        Err(io::Error::new(io::ErrorKind::PermissionDenied, message).into())
    }
}

/// Whether all addresses of the server are on this machine.
pub(super) fn is_loopback(details: &ConnectionDetails<'_>) -> bool {
    let mut addresses = details.addrs.iter();
    addresses.all(|address| address.ip().to_canonical().is_loopback())
}

pub(super) fn tcp(details: &ConnectionDetails<'_>) -> Result<Box<dyn Transport>, Error> {
    let socket = TcpConnector::default().connect(details, None::<()>)?;
    Ok(Box::new(socket.ok_or(Error::ConnectionFailed)?))
}
