//! The way into the node of this process, for a thread that may block.

use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Wake, Waker};
use std::thread::{self, Thread};
use std::time::{Duration, Instant};

use streambus_proto::in_process::{Caller, Channel, Entry, THIS_NODE};

use super::transport::BlockingTcp;
use super::{Client, ClientConfig, finish};
use crate::driver::AsyncClient;
use crate::driver::transport::{Pending, Stream, Transport, TransportError, arrived, moved};
use crate::error::ClientError;

impl Client {
    /// Connects to the cluster of the node that runs in this process, on behalf of a caller.
    ///
    /// # Errors
    /// [`ClientError::Transport`] while the node does not serve.
    pub fn in_process(
        entry: Arc<dyn Entry>,
        caller: Caller,
        config: ClientConfig,
    ) -> Result<Self, ClientError> {
        let transport = Arc::new(BlockingEntry { entry, caller });
        let address = format!("{THIS_NODE}:0");
        let driver = finish(AsyncClient::connect(&address, config, transport))?;
        Ok(Client { driver })
    }
}

#[derive(Debug)]
struct BlockingEntry {
    entry: Arc<dyn Entry>,
    caller: Caller,
}

impl Transport for BlockingEntry {
    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        timeout: Duration,
    ) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> {
        let Some(opened) = self.entry.open(&self.caller, host, port) else {
            return BlockingTcp.connect(host, port, timeout);
        };
        let stream = match opened {
            Ok(channel) => Ok(Box::new(BlockingChannel {
                channel: Mutex::new(channel),
                write_timeout: timeout,
            }) as Box<dyn Stream>),
            Err(cause) => Err(TransportError::Connect {
                address: "this node".to_owned(),
                cause,
            }),
        };
        Box::pin(std::future::ready(stream))
    }

    fn sleep(&self, time: Duration) -> Pending<'_, ()> {
        BlockingTcp.sleep(time)
    }
}

#[derive(Debug)]
struct BlockingChannel {
    /// Never locked. It only makes the stream `Sync`.
    channel: Mutex<Box<dyn Channel>>,
    write_timeout: Duration,
}

struct Unpark(Thread);

impl Wake for Unpark {
    fn wake(self: Arc<Self>) {
        self.0.unpark();
    }
}

impl BlockingChannel {
    fn channel(&mut self) -> &mut dyn Channel {
        let channel = self.channel.get_mut();
        &mut **channel.unwrap_or_else(PoisonError::into_inner)
    }

    /// Parks this thread until `poll` is ready.
    fn wait(
        &mut self,
        time: Duration,
        mut poll: impl FnMut(&mut dyn Channel, &mut Context<'_>) -> Poll<std::io::Result<usize>>,
    ) -> Result<usize, TransportError> {
        let began = Instant::now();
        let waker = Arc::new(Unpark(thread::current())).into();
        loop {
            if let Poll::Ready(count) = poll(self.channel(), &mut Context::from_waker(&waker)) {
                return match count.map_err(moved)? {
                    0 => Err(TransportError::Closed),
                    count => Ok(count),
                };
            }
            let left = time.checked_sub(began.elapsed());
            thread::park_timeout(left.ok_or(TransportError::TimedOut)?);
        }
    }
}

impl Stream for BlockingChannel {
    fn write<'a>(&'a mut self, parts: &'a [&'a [u8]]) -> Pending<'a, Result<(), TransportError>> {
        Box::pin(async move {
            for mut left in parts.iter().copied() {
                while !left.is_empty() {
                    let time = self.write_timeout;
                    let count = self.wait(time, |channel, cx| channel.poll_write(cx, left))?;
                    left = &left[count..];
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
        Box::pin(async move { self.wait(wait, |channel, cx| channel.poll_read(cx, space)) })
    }

    fn read_arrived(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError> {
        let mut context = Context::from_waker(Waker::noop());
        match self.channel().poll_read(&mut context, space) {
            Poll::Ready(read) => arrived(read),
            Poll::Pending => Ok(None),
        }
    }

    fn set_write_timeout(&mut self, timeout: Duration) {
        self.write_timeout = timeout;
    }
}
