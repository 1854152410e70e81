//! A connection with TLS. Its first read makes the handshake, so a slow client holds up no other.

use std::io;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::Accept;
use tokio_rustls::server::TlsStream;

/// A connection with or without TLS.
pub(crate) trait Bytes: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Bytes for T {}

pub(crate) enum Https {
    /// With the place for the client's certificate.
    Shaking(Accept<TcpStream>, Arc<OnceLock<Vec<u8>>>),
    Open(TlsStream<TcpStream>),
    Failed,
}

impl Https {
    fn open(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<io::Result<Pin<&mut TlsStream<TcpStream>>>> {
        if let Https::Shaking(accept, certificate) = self {
            let shaken = ready!(Pin::new(accept).poll(context));
            let shown = shaken
                .iter()
                .filter_map(|it| it.get_ref().1.peer_certificates());
            if let Some(own) = shown.flatten().next() {
                certificate.get_or_init(|| own.to_vec());
            }
            *self = Https::Failed;
            *self = Https::Open(shaken?);
        }
        Poll::Ready(match self {
            Https::Open(stream) => Ok(Pin::new(stream)),
            Https::Shaking(..) | Https::Failed => Err(io::ErrorKind::NotConnected.into()),
        })
    }
}

impl AsyncRead for Https {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        ready!(self.open(context))?.poll_read(context, buffer)
    }
}

impl AsyncWrite for Https {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        ready!(self.open(context))?.poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.open(context))?.poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.open(context))?.poll_shutdown(context)
    }
}
