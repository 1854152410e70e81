//! TCP that blocks, with a deadline on everything. Its futures are ready when first polled.

use std::io::{IoSlice, Read, Write};
use std::net::{Shutdown, TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use rustix::event::PollFlags;
use rustix::fd::AsFd;

use crate::driver::transport::{
    Pending, Readiness, Stream, Transport, TransportError, arrived, await_sockets,
};

/// The transport of the blocking client.
#[derive(Debug)]
pub(super) struct BlockingTcp;

impl Transport for BlockingTcp {
    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        timeout: Duration,
    ) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> {
        Box::pin(async move {
            Ok(Box::new(BlockingStream::connect(host, port, timeout)?) as Box<dyn Stream>)
        })
    }

    fn sleep(&self, time: Duration) -> Pending<'_, ()> {
        Box::pin(async move { std::thread::sleep(time) })
    }
}

/// A connected stream. Its socket never blocks, so a look for answers is one system call.
#[derive(Debug)]
struct BlockingStream {
    stream: TcpStream,
    write_timeout: Duration,
    polls: bool,
}

/// The kernel takes no zero timeout: this is the shortest.
const TIMEOUT_MIN: Duration = Duration::from_millis(1);
/// The kernel takes 1,024 parts in one call.
const PARTS_MAX: usize = 1_024;

impl BlockingStream {
    /// Connects to the first of the host's addresses that answers, each within `timeout`.
    fn connect(host: &str, port: u16, timeout: Duration) -> Result<Self, TransportError> {
        let resolve = |cause: String| TransportError::Resolve {
            host: host.to_owned(),
            cause,
        };
        let addresses = (host, port)
            .to_socket_addrs()
            .map_err(|e| resolve(e.to_string()))?;
        let mut last = None;
        for address in addresses {
            match TcpStream::connect_timeout(&address, timeout.max(TIMEOUT_MIN)) {
                Ok(stream) => {
                    stream.set_nodelay(true).map_err(TransportError::Io)?;
                    stream.set_nonblocking(true).map_err(TransportError::Io)?;
                    return Ok(BlockingStream {
                        stream,
                        write_timeout: timeout.max(TIMEOUT_MIN),
                        polls: false,
                    });
                }
                Err(cause) => last = Some(cause),
            }
        }
        match last {
            Some(cause) => Err(TransportError::Connect {
                address: format!("{host}:{port}"),
                cause,
            }),
            None => Err(resolve("no addresses".to_owned())),
        }
    }

    /// Writes all of it. Each part that the kernel takes has the connect timeout to be taken.
    fn write_all(&mut self, parts: &[&[u8]]) -> Result<(), TransportError> {
        let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        let mut left = slices.as_mut_slice();
        // Empty parts at the front would make a complete write look like one of nothing.
        IoSlice::advance_slices(&mut left, 0);
        let mut advanced = Instant::now();
        while !left.is_empty() {
            let some = &left[..left.len().min(PARTS_MAX)];
            if let Some(count) = arrived(self.stream.write_vectored(some))? {
                IoSlice::advance_slices(&mut left, count);
                advanced = Instant::now();
            } else {
                self.wait(PollFlags::OUT, advanced, self.write_timeout)?;
            }
        }
        Ok(())
    }

    /// Reads what there is, waiting for `wait` at most. Never returns 0.
    fn read_within(&mut self, space: &mut [u8], wait: Duration) -> Result<usize, TransportError> {
        let began = Instant::now();
        loop {
            if let Some(count) = self.read_arrived(space)? {
                return Ok(count);
            }
            self.wait(PollFlags::IN, began, wait.max(TIMEOUT_MIN))?;
        }
    }

    fn wait(
        &self,
        wanted: PollFlags,
        since: Instant,
        wait: Duration,
    ) -> Result<(), TransportError> {
        let left = wait.checked_sub(since.elapsed());
        let left = left.ok_or(TransportError::TimedOut)?;
        await_sockets(&[self.stream.as_fd()], wanted, left, self.polls);
        Ok(())
    }
}

impl Stream for BlockingStream {
    fn write<'a>(&'a mut self, parts: &'a [&'a [u8]]) -> Pending<'a, Result<(), TransportError>> {
        Box::pin(async move { self.write_all(parts) })
    }

    fn read<'a>(
        &'a mut self,
        space: &'a mut [u8],
        wait: Duration,
    ) -> Pending<'a, Result<usize, TransportError>> {
        Box::pin(async move { self.read_within(space, wait) })
    }

    fn read_arrived(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError> {
        arrived(self.stream.read(space))
    }

    fn readiness(&self) -> Readiness<'_> {
        Readiness::Socket(self.stream.as_fd())
    }

    fn set_write_timeout(&mut self, timeout: Duration) {
        self.write_timeout = timeout.max(TIMEOUT_MIN);
    }

    fn set_polling(&mut self, polls: bool) {
        self.polls = polls;
    }
}

impl Drop for BlockingStream {
    fn drop(&mut self) {
        // Best effort: the other side may be gone already.
        let _ = self.stream.shutdown(Shutdown::Both);
    }
}
