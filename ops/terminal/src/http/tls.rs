//! Gives `ureq` the TLS of a profile, so that HTTP trusts exactly what Kafka's protocol trusts. The
//! library's own settings take no finished configuration of `rustls`.

use std::io::{self, Read, Write};
use std::sync::Arc;

use streambus_auth::rustls::{self, ClientConfig, ClientConnection};
use streambus_auth::tls::{client_from_files, connection_to};
use ureq::Error;
use ureq::unversioned::transport::{
    Buffers, ConnectionDetails, Connector, LazyBuffers, NextTimeout, Transport, TransportAdapter,
};

use super::loopback::{is_loopback, tcp};

const BUFFER_BYTES: usize = 128 << 10;

/// See [`HttpClient::new`](super::HttpClient::new).
#[derive(Debug)]
pub(super) struct ProfileTls {
    pub(super) tls: Option<Arc<ClientConfig>>,
    pub(super) is_guessed: bool,
}

impl Connector for ProfileTls {
    type Out = Box<dyn Transport>;

    fn connect(
        &self,
        details: &ConnectionDetails<'_>,
        _: Option<()>,
    ) -> Result<Option<Self::Out>, Error> {
        let config = self
            .tls
            .clone()
            .map_or_else(|| client_from_files(None, None), Ok);
        let mut session = connection_to(
            config.map_err(io::Error::other)?,
            details.uri.host().unwrap_or_default(),
        )?;
        let mut socket = TransportAdapter::new(tcp(details)?, Arc::clone(&details.current_time));
        socket.set_timeout(details.timeout);
        let Err(error) = session.complete_io(&mut socket) else {
            let buffers = LazyBuffers::new(BUFFER_BYTES, BUFFER_BYTES);
            return Ok(Some(Box::new(TlsSocket {
                session,
                socket,
                buffers,
            })));
        };
        drop(socket);
        let cause = error.get_ref().and_then(|cause| cause.downcast_ref());
        let is_plain = matches!(cause, Some(rustls::Error::InvalidMessage(_)));
        if self.is_guessed && is_loopback(details) && is_plain {
            return tcp(details).map(Some);
        }
        Err(error.into())
    }
}

struct TlsSocket {
    session: ClientConnection,
    socket: TransportAdapter,
    buffers: LazyBuffers,
}

/// The buffers may hold a login.
impl std::fmt::Debug for TlsSocket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("TlsSocket")
    }
}

impl Transport for TlsSocket {
    fn buffers(&mut self) -> &mut dyn Buffers {
        &mut self.buffers
    }

    fn transmit_output(&mut self, count: usize, timeout: NextTimeout) -> Result<(), Error> {
        self.socket.set_timeout(timeout);
        let mut stream = rustls::Stream::new(&mut self.session, &mut self.socket);
        stream.write_all(&self.buffers.output()[..count])?;
        Ok(stream.flush()?)
    }

    fn await_input(&mut self, timeout: NextTimeout) -> Result<bool, Error> {
        self.socket.set_timeout(timeout);
        let mut stream = rustls::Stream::new(&mut self.session, &mut self.socket);
        let count = stream.read(self.buffers.input_append_buf())?;
        self.buffers.input_appended(count);
        Ok(count != 0)
    }

    fn is_open(&mut self) -> bool {
        self.socket.get_mut().is_open()
    }
}
