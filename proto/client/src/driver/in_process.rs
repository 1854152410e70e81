//! The transport of a service that runs inside a node.

use std::future::poll_fn;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use streambus_proto::in_process::{Caller, Channel, Entry, THIS_NODE};

use super::tcp::{Tcp, within};
use super::transport::{Pending, Readiness, Stream, Transport, TransportError, arrived};
use super::{AsyncClient, ClientConfig};
use crate::error::ClientError;

/// Reaches the cores of this node without a socket, on behalf of a caller.
///
/// Brokers of other nodes are reached like any client reaches them: at their advertised addresses.
/// They know the caller only if that transport logs in as the caller. Plain [`Tcp`] does not.
#[derive(Debug, Clone)]
pub struct InProcess {
    entry: Arc<dyn Entry>,
    caller: Caller,
    other_nodes: Arc<dyn Transport>,
}

impl InProcess {
    /// A transport through the entry that the node gave to its services.
    pub fn new(entry: Arc<dyn Entry>, caller: Caller) -> Self {
        InProcess {
            entry,
            caller,
            other_nodes: Arc::new(Tcp),
        }
    }

    /// Reaches other nodes over this transport instead of [`Tcp`].
    #[must_use]
    pub fn with_other_nodes(mut self, transport: Arc<dyn Transport>) -> Self {
        self.other_nodes = transport;
        self
    }
}

impl AsyncClient {
    /// Connects to the cluster of the node that runs in this process.
    ///
    /// # Errors
    /// [`ClientError::Transport`] while the node does not serve.
    pub async fn in_process(
        transport: InProcess,
        config: ClientConfig,
    ) -> Result<Self, ClientError> {
        AsyncClient::connect(&format!("{THIS_NODE}:0"), config, Arc::new(transport)).await
    }
}

impl Transport for InProcess {
    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        timeout: Duration,
    ) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> {
        let Some(opened) = self.entry.open(&self.caller, host, port) else {
            return self.other_nodes.connect(host, port, timeout);
        };
        let stream = match opened {
            Ok(channel) => Ok(Box::new(ChannelStream {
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
        self.other_nodes.sleep(time)
    }
}

#[derive(Debug)]
struct ChannelStream {
    /// Never locked. It only makes the stream `Sync`.
    channel: Mutex<Box<dyn Channel>>,
    write_timeout: Duration,
}

impl ChannelStream {
    fn channel(&mut self) -> &mut dyn Channel {
        &mut **self
            .channel
            .get_mut()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

impl Stream for ChannelStream {
    fn write<'a>(&'a mut self, parts: &'a [&'a [u8]]) -> Pending<'a, Result<(), TransportError>> {
        Box::pin(async move {
            let wait = self.write_timeout;
            for part in parts {
                let mut left: &[u8] = part;
                while !left.is_empty() {
                    let count =
                        within(wait, poll_fn(|cx| self.channel().poll_write(cx, left))).await?;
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
        Box::pin(async move {
            match within(wait, poll_fn(|cx| self.channel().poll_read(cx, space))).await? {
                0 => Err(TransportError::Closed),
                count => Ok(count),
            }
        })
    }

    fn read_arrived(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError> {
        match self
            .channel()
            .poll_read(&mut Context::from_waker(Waker::noop()), space)
        {
            Poll::Ready(read) => arrived(read),
            Poll::Pending => Ok(None),
        }
    }

    fn readiness(&self) -> Readiness<'_> {
        Readiness::Wakes
    }

    fn set_write_timeout(&mut self, timeout: Duration) {
        self.write_timeout = timeout;
    }
}
