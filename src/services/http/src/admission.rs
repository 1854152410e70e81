//! Limits the connections of the admin port: their number, and how long they may last. Adds TLS.

use std::{
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::serve::Listener;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::TcpListener,
    sync::{OwnedSemaphorePermit, Semaphore},
    time::{Instant, Sleep, sleep},
};

use tokio_rustls::{TlsAcceptor, rustls::ServerConfig};

use crate::Peer;
use crate::https::{Bytes, Https};

/// Returns the settings of TLS for the next connection. They change when a certificate does.
pub type CurrentTls = Box<dyn Fn() -> Arc<ServerConfig> + Send>;

/// The most connections at a time. More than monitoring and people need; further ones wait.
pub(crate) const CONNECTIONS_MAX: usize = 64;
/// The last places are only for one request each.
const UNKEPT_PLACES: usize = 16;
/// A connection is closed after this time without a byte in either direction.
const SILENCE_MAX: Duration = Duration::from_mins(1);
/// A connection is closed after this time in any case, so that a slow client cannot keep it
/// forever.
const LIFE_MAX: Duration = Duration::from_mins(10);
/// The pause after an accept failed because file descriptors or memory ran out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// A listener that accepts a limited number of connections.
pub(crate) struct Admission {
    listener: TcpListener,
    tls: Option<CurrentTls>,
    places: Arc<Semaphore>,
}

impl Admission {
    pub(crate) fn new(
        listener: TcpListener,
        tls: Option<CurrentTls>,
        connections_max: usize,
    ) -> Self {
        Self {
            tls,
            listener,
            places: Arc::new(Semaphore::new(connections_max)),
        }
    }
}

impl Listener for Admission {
    type Io = AdmittedStream;
    type Addr = Peer;

    async fn accept(&mut self) -> (AdmittedStream, Peer) {
        loop {
            // The semaphore is never closed, so this always succeeds.
            let Ok(place) = self.places.clone().acquire_owned().await else {
                continue;
            };
            match self.listener.accept().await {
                Ok((stream, address)) => {
                    // Otherwise a body that follows its headers waits for an acknowledgement.
                    let _ = stream.set_nodelay(true);
                    let mut peer = Peer::new(address, self.tls.is_some());
                    peer.is_crowded = self.places.available_permits() < UNKEPT_PLACES;
                    let stream: Box<dyn Bytes> = match &self.tls {
                        Some(tls) => {
                            let accept = TlsAcceptor::from(tls()).accept(stream);
                            Box::new(Https::Shaking(accept, Arc::clone(&peer.certificate)))
                        }
                        None => Box::new(stream),
                    };
                    return (AdmittedStream::new(stream, place), peer);
                }
                Err(error) => {
                    tracing::warn!(%error, "admin connection not accepted");
                    sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<Peer> {
        Ok(Peer::new(self.listener.local_addr()?, self.tls.is_some()))
    }
}

/// A connection that counts towards the limit and is closed after its time.
pub(crate) struct AdmittedStream {
    stream: Box<dyn Bytes>,
    deadline: Pin<Box<Sleep>>,
    born: Instant,
    _place: OwnedSemaphorePermit,
}

impl AdmittedStream {
    fn new(stream: Box<dyn Bytes>, place: OwnedSemaphorePermit) -> Self {
        let born = Instant::now();
        Self {
            stream,
            deadline: Box::pin(sleep(SILENCE_MAX)),
            born,
            _place: place,
        }
    }

    fn check_deadline(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        match self.deadline.as_mut().poll(context) {
            Poll::Ready(()) => Err(io::ErrorKind::TimedOut.into()),
            Poll::Pending => Ok(()),
        }
    }

    fn moved(&mut self) {
        let until = (Instant::now() + SILENCE_MAX).min(self.born + LIFE_MAX);
        self.deadline.as_mut().reset(until);
    }
}

impl AsyncRead for AdmittedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_deadline(context)?;
        let outcome = ready!(Pin::new(&mut self.stream).poll_read(context, buffer));
        self.moved();
        Poll::Ready(outcome)
    }
}

impl AsyncWrite for AdmittedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_deadline(context)?;
        let outcome = ready!(Pin::new(&mut self.stream).poll_write(context, bytes));
        self.moved();
        Poll::Ready(outcome)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
