//! The Kafka connections of the SQL process. The node passes each to a core as that of a user, so
//! rights, tenants and quotas apply without a password or a port.

use std::io::{self, ErrorKind};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use streambus_client::driver::{Pending, Readiness, Stream, Tcp, Transport, TransportError};
use streambus_proto::in_process::{Channel, THIS_NODE};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::time::timeout;

use super::link::{Conversation, Link};
use super::messages::ChildRequest;
use crate::connector::Connector;
use crate::owner::Owner;

/// What the node holds of a connection in each direction.
const BUFFER_BYTES: usize = 16 << 10;

/// The answer to [`ChildRequest::Connect`].
#[derive(Serialize, Deserialize)]
enum Connected {
    Here,
    /// The broker is on another node, and needs no login.
    Elsewhere,
    Refused(String),
}

/// In the node: answers with what its entry has opened, and copies until either end closes.
pub(super) async fn carry(
    mut child: Conversation,
    opened: Option<io::Result<Box<dyn Channel>>>,
) -> io::Result<()> {
    let mut core = match opened {
        None => return child.say(&Connected::Elsewhere).await,
        Some(Err(error)) => return child.say(&Connected::Refused(error.to_string())).await,
        Some(Ok(channel)) => CoreChannel(channel),
    };
    child.say(&Connected::Here).await?;
    tokio::io::copy_bidirectional_with_sizes(&mut child, &mut core, BUFFER_BYTES, BUFFER_BYTES)
        .await
        .map(drop)
}

struct CoreChannel(Box<dyn Channel>);

impl AsyncRead for CoreChannel {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        space: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let read = self.0.poll_read(cx, space.initialize_unfilled());
        read.map_ok(|count| space.advance(count))
    }
}

impl AsyncWrite for CoreChannel {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.0.poll_write(cx, bytes)
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    /// One direction cannot close alone. The error ends the copy.
    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Err(ErrorKind::Unsupported.into()))
    }
}

/// In the child: the way to the cluster with a user's rights.
pub(super) fn connector(link: &Link, owner: &Owner) -> Connector {
    let link = link.clone();
    let owner = owner.clone();
    Connector {
        transport: Arc::new(RelayTransport { link, owner }),
        bootstrap: format!("{THIS_NODE}:0"),
    }
}

#[derive(Debug)]
struct RelayTransport {
    link: Link,
    owner: Owner,
}

impl Transport for RelayTransport {
    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        wait: Duration,
    ) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> {
        Box::pin(async move {
            let mut node = self.link.open().ok_or(TransportError::Closed)?;
            let request = ChildRequest::Connect {
                owner: self.owner.clone(),
                host: host.to_owned(),
                port,
            };
            within(wait, node.say(&request)).await?;
            match within(wait, node.hear()).await? {
                Connected::Here => Ok(Box::new(RelayStream { node, wait }) as Box<dyn Stream>),
                Connected::Elsewhere => Tcp.connect(host, port, wait).await,
                Connected::Refused(why) => Err(TransportError::Connect {
                    address: "this node".to_owned(),
                    cause: io::Error::new(ErrorKind::ConnectionRefused, why),
                }),
            }
        })
    }

    fn sleep(&self, time: Duration) -> Pending<'_, ()> {
        Tcp.sleep(time)
    }
}

async fn within<T>(
    wait: Duration,
    step: impl Future<Output = io::Result<T>>,
) -> Result<T, TransportError> {
    let done = timeout(wait, step)
        .await
        .or(Err(TransportError::TimedOut))?;
    done.or(Err(TransportError::Closed))
}

#[derive(Debug)]
struct RelayStream {
    node: Conversation,
    /// For each write.
    wait: Duration,
}

impl Stream for RelayStream {
    fn write<'a>(&'a mut self, parts: &'a [&'a [u8]]) -> Pending<'a, Result<(), TransportError>> {
        Box::pin(async move {
            for mut left in parts.iter().copied() {
                while !left.is_empty() {
                    left = &left[within(self.wait, self.node.write(left)).await?..];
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
            match within(wait, self.node.read(space)).await? {
                0 => Err(TransportError::Closed),
                count => Ok(count),
            }
        })
    }

    fn read_arrived(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError> {
        let mut space = ReadBuf::new(space);
        let mut cx = Context::from_waker(Waker::noop());
        match Pin::new(&mut self.node).poll_read(&mut cx, &mut space) {
            Poll::Pending => Ok(None),
            Poll::Ready(_) if space.filled().is_empty() => Err(TransportError::Closed),
            Poll::Ready(_) => Ok(Some(space.filled().len())),
        }
    }

    fn readiness(&self) -> Readiness<'_> {
        Readiness::Wakes
    }

    fn set_write_timeout(&mut self, timeout: Duration) {
        self.wait = timeout;
    }
}
