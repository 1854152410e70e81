//! Limits how long a connection may last.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

use crate::admission::Place;

/// A connection is closed after this time without a byte in either direction.
const SILENCE_MAX: Duration = Duration::from_mins(1);
/// A connection is closed after this time in any case, so that a slow client cannot keep it
/// forever.
const LIFE_MAX: Duration = Duration::from_mins(10);

/// A socket that fails after its time.
pub(crate) struct TimedStream {
    stream: TcpStream,
    deadline: Pin<Box<Sleep>>,
    born: Instant,
    place: Arc<Place>,
}

impl TimedStream {
    pub(crate) fn new(stream: TcpStream, place: Arc<Place>) -> TimedStream {
        // Otherwise a body that follows its headers waits for an acknowledgement.
        let _ = stream.set_nodelay(true);
        TimedStream {
            stream,
            deadline: Box::pin(sleep(SILENCE_MAX)),
            born: Instant::now(),
            place,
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

impl AsyncRead for TimedStream {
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

impl AsyncWrite for TimedStream {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_deadline(context)?;
        let outcome = ready!(Pin::new(&mut self.stream).poll_write_vectored(context, parts));
        self.moved();
        self.place.touch();
        Poll::Ready(outcome)
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
