//! TCP on a tokio runtime.

use std::io::{ErrorKind, IoSlice};
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;

use super::transport::{Pending, Readiness, Stream, Transport, TransportError, arrived, moved};

/// Reaches brokers over TCP. The runtime must have its I/O and time drivers.
#[derive(Debug, Clone, Copy, Default)]
pub struct Tcp;

#[derive(Debug)]
struct TokioStream {
    stream: TcpStream,
    write_timeout: Duration,
    polls: bool,
}

impl Transport for Tcp {
    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        within: Duration,
    ) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> {
        Box::pin(async move {
            let stream = connect(host, port, within).await?;
            stream.set_nodelay(true).map_err(TransportError::Io)?;
            Ok(Box::new(TokioStream {
                stream,
                write_timeout: within,
                polls: false,
            }) as Box<dyn Stream>)
        })
    }

    fn sleep(&self, time: Duration) -> Pending<'_, ()> {
        Box::pin(tokio::time::sleep(time))
    }
}

async fn connect(host: &str, port: u16, within: Duration) -> Result<TcpStream, TransportError> {
    let unresolved = |cause: String| TransportError::Resolve {
        host: host.to_owned(),
        cause,
    };
    let found = timeout(within, lookup_host((host.to_owned(), port))).await;
    let found = found.unwrap_or_else(|_| Err(ErrorKind::TimedOut.into()));
    let addresses: Vec<_> = found
        .map_err(|error| unresolved(error.to_string()))?
        .collect();
    let mut last = unresolved("no addresses".to_owned());
    for address in addresses {
        let cause = match timeout(within, TcpStream::connect(address)).await {
            Ok(Ok(stream)) => return Ok(stream),
            Ok(Err(cause)) => cause,
            Err(_) => ErrorKind::TimedOut.into(),
        };
        let address = format!("{host}:{port}");
        last = TransportError::Connect { address, cause };
    }
    Err(last)
}

/// Waits for a step of a stream, at most `wait`.
pub(super) async fn within<T>(
    wait: Duration,
    step: impl Future<Output = std::io::Result<T>>,
) -> Result<T, TransportError> {
    let done = timeout(wait, step).await;
    done.map_err(|_| TransportError::TimedOut)?.map_err(moved)
}

/// Awaits `future`. With `polls`, the runtime meanwhile checks its sockets instead of sleeping.
pub(crate) async fn polling<T>(polls: bool, future: impl Future<Output = T>) -> T {
    let keep_awake = async {
        loop {
            // Unlike a plain wake, this lets the runtime check its sockets before the next poll.
            tokio::task::yield_now().await;
            std::thread::yield_now();
        }
    };
    tokio::select! {
        biased;
        done = future => done,
        never = keep_awake, if polls => never,
    }
}

impl Stream for TokioStream {
    fn write<'a>(&'a mut self, parts: &'a [&'a [u8]]) -> Pending<'a, Result<(), TransportError>> {
        Box::pin(async move {
            let mut slices: Vec<IoSlice<'_>> = parts.iter().copied().map(IoSlice::new).collect();
            let mut left = slices.as_mut_slice();
            // Empty parts at the front would make a complete write look like one of nothing.
            IoSlice::advance_slices(&mut left, 0);
            while !left.is_empty() {
                within(self.write_timeout, self.stream.writable()).await?;
                if let Some(count) = arrived(self.stream.try_write_vectored(left))? {
                    IoSlice::advance_slices(&mut left, count);
                }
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
            // Unlike `try_read`, this takes a short read as proof that the socket is empty. That
            // saves a system call after each answer.
            match polling(self.polls, within(wait, self.stream.read(space))).await? {
                0 => Err(TransportError::Closed),
                count => Ok(count),
            }
        })
    }

    fn read_arrived(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError> {
        arrived(self.stream.try_read(space))
    }

    fn readiness(&self) -> Readiness<'_> {
        Readiness::Wakes
    }

    fn set_write_timeout(&mut self, timeout: Duration) {
        self.write_timeout = timeout;
    }

    fn set_polling(&mut self, polls: bool) {
        self.polls = polls;
    }
}
