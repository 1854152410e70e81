//! Adds TLS and a login to any transport.

use std::io::{self, IoSlice, Read, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use streambus_auth::rustls::ClientConnection;
use streambus_auth::tls::connection_to;

use super::link::{Link, LinkConfig};
use super::transport::{Clock, Pending, Readiness, Stream, Transport, TransportError, arrived};
use crate::connection::ConnectionConfig;
use crate::error::ClientError;
use crate::security::{Login, Security};

/// The most bytes that are encrypted, or read, at once.
const STEP_BYTES: usize = 256 << 10;
const CLOSED_EARLY: &str = "TLS: the broker closed the connection during the handshake; it has stopped, or its listener has no TLS";

/// A transport with TLS, a login, or both.
#[derive(Debug)]
pub struct Secured {
    inner: Arc<dyn Transport>,
    security: Security,
}

impl Secured {
    /// Secures the connections of `inner`.
    pub fn new(inner: Arc<dyn Transport>, security: Security) -> Secured {
        Secured { inner, security }
    }
}

impl Transport for Secured {
    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        timeout: Duration,
    ) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> {
        let Some(config) = self.security.tls.clone() else {
            return self.inner.connect(host, port, timeout);
        };
        Box::pin(async move {
            let mut stream = Box::new(TlsStream {
                connection: connection_to(config, host).map_err(TransportError::Io)?,
                inner: self.inner.connect(host, port, timeout).await?,
                incoming: vec![0; 16 << 10],
                unread: 0..0,
                outgoing: Vec::new(),
            });
            stream.connection.set_buffer_limit(Some(STEP_BYTES));
            stream.shake(timeout).await?;
            Ok(stream as Box<dyn Stream>)
        })
    }

    fn sleep(&self, time: Duration) -> Pending<'_, ()> {
        self.inner.sleep(time)
    }

    fn login(&self) -> Option<&Login> {
        self.security.login.as_ref()
    }

    fn clock(&self) -> fn() -> Instant {
        self.inner.clock()
    }

    fn random(&self) -> u128 {
        self.inner.random()
    }
}

/// Opens a connection and logs in, for a caller that speaks the protocol itself. Nobody renews its
/// session.
///
/// # Errors
/// [`ClientError::Transport`], or [`ClientError::Refused`] if the login fails.
pub async fn open(
    transport: &dyn Transport,
    host: &str,
    port: u16,
    timeout: Duration,
) -> Result<Box<dyn Stream>, ClientError> {
    let config = LinkConfig {
        client_id: "streambus-client".to_owned(),
        connect_timeout: timeout,
        connection: ConnectionConfig {
            request_timeout_ms: u64::try_from(timeout.as_millis()).unwrap_or(u64::MAX),
            ..ConnectionConfig::default()
        },
        poll: false,
    };
    let link = Link::open(transport, host, port, &config, Clock::start(transport)).await?;
    Ok(link.into_stream())
}

#[derive(Debug)]
struct TlsStream {
    inner: Box<dyn Stream>,
    connection: ClientConnection,
    incoming: Vec<u8>,
    /// The part of `incoming` that is not decrypted.
    unread: std::ops::Range<usize>,
    outgoing: Vec<u8>,
}

fn broken(reason: impl std::fmt::Display) -> TransportError {
    TransportError::Io(io::Error::new(
        io::ErrorKind::InvalidData,
        format!("TLS: {reason}"),
    ))
}

impl TlsStream {
    async fn shake(&mut self, timeout: Duration) -> Result<(), TransportError> {
        let began = Instant::now();
        while self.connection.is_handshaking() {
            self.flush().await?;
            if self.unread.is_empty() {
                let filled = self.fill(timeout.saturating_sub(began.elapsed())).await;
                filled.map_err(|error| match error {
                    // A broker that dies looks the same as one without TLS, so this may pass.
                    TransportError::Closed => TransportError::Io(io::Error::new(
                        io::ErrorKind::ConnectionAborted,
                        CLOSED_EARLY,
                    )),
                    error => error,
                })?;
            }
            if let Err(error) = self.feed() {
                // The alert tells the broker's log why.
                let _ = self.flush().await;
                return Err(error);
            }
        }
        self.flush().await
    }

    async fn flush(&mut self) -> Result<(), TransportError> {
        self.outgoing.clear();
        while self.connection.wants_write() {
            self.connection
                .write_tls(&mut self.outgoing)
                .map_err(TransportError::Io)?;
        }
        self.inner.write(&[&self.outgoing]).await
    }

    async fn fill(&mut self, wait: Duration) -> Result<(), TransportError> {
        self.grow();
        self.unread = 0..self.inner.read(&mut self.incoming, wait).await?;
        Ok(())
    }

    /// A connection that fills its buffer gets a larger one.
    fn grow(&mut self) {
        if self.unread.end == self.incoming.len() {
            self.incoming.resize(STEP_BYTES, 0);
        }
    }

    /// Decrypts some of what has arrived.
    fn feed(&mut self) -> Result<(), TransportError> {
        let read = self
            .connection
            .read_tls(&mut &self.incoming[self.unread.clone()]);
        self.unread.start += arrived(read)?.unwrap_or(0);
        self.connection
            .process_new_packets()
            .map(drop)
            .map_err(broken)
    }

    /// Fills `space` from what has arrived. `None` if that has no text.
    fn decrypt(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError> {
        let mut filled = 0;
        while filled < space.len() {
            match arrived(self.connection.reader().read(&mut space[filled..])) {
                Ok(Some(count)) => filled += count,
                Ok(None) if self.unread.is_empty() => break,
                Ok(None) => self.feed()?,
                // The next call sees the end again.
                Err(_) if filled > 0 => break,
                Err(error) => return Err(error),
            }
        }
        Ok((filled > 0).then_some(filled))
    }
}

impl Stream for TlsStream {
    fn write<'a>(&'a mut self, parts: &'a [&'a [u8]]) -> Pending<'a, Result<(), TransportError>> {
        Box::pin(async move {
            let mut slices: Vec<IoSlice<'_>> = parts.iter().copied().map(IoSlice::new).collect();
            let mut left = slices.as_mut_slice();
            IoSlice::advance_slices(&mut left, 0);
            while !left.is_empty() {
                let taken = self.connection.writer().write_vectored(left);
                IoSlice::advance_slices(&mut left, arrived(taken)?.unwrap_or(0));
                self.flush().await?;
            }
            Ok(())
        })
    }

    fn read<'a>(
        &'a mut self,
        space: &'a mut [u8],
        wait: Duration,
    ) -> Pending<'a, Result<usize, TransportError>> {
        Box::pin(async move {
            let began = Instant::now();
            loop {
                if let Some(count) = self.decrypt(space)? {
                    return Ok(count);
                }
                self.fill(wait.saturating_sub(began.elapsed())).await?;
            }
        })
    }

    fn read_arrived(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError> {
        loop {
            if let Some(count) = self.decrypt(space)? {
                return Ok(Some(count));
            }
            self.grow();
            match self.inner.read_arrived(&mut self.incoming)? {
                Some(count) => self.unread = 0..count,
                None => return Ok(None),
            }
        }
    }

    fn readiness(&self) -> Readiness<'_> {
        self.inner.readiness()
    }

    fn set_write_timeout(&mut self, timeout: Duration) {
        self.inner.set_write_timeout(timeout);
    }

    fn set_polling(&mut self, polls: bool) {
        self.inner.set_polling(polls);
    }
}
