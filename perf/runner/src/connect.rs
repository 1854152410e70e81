//! All connections to brokers.
//!
//! Admin calls, groups and transactions use the client. Producers and consumers under load use a
//! [`Link`], which pipelines requests and decodes answers in its buffer.

use std::io::{ErrorKind, IoSlice, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use streambus_client::blocking::{Client, ClientConfig};
use streambus_client::connection::ConnectionError;
use streambus_client::driver::{Pending, Secured, Stream, Transport, TransportError, open};
use streambus_client::error::ClientError;
use streambus_client::request::{Request, encode};
use streambus_client::security::Security;
use streambus_client::versions::Versions;
use streambus_proto::frame::LENGTH_BYTES;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::{ApiVersionsRequest, Message};
use streambus_proto::wire::{DecodeError, Reader};

const CLIENT_ID: &str = "streambus-perf";
/// How long connecting, a write or an answer may take.
pub(crate) const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The largest answer: a fetch may return one batch beyond what it asked for.
const FRAME_BYTES_MAX: usize = 128 << 20;
/// Idle connections are many, so a buffer starts small. It doubles when it is full.
const BUFFER_BYTES_MIN: usize = 1 << 10;

/// The host and the port of a broker.
pub(crate) type Address = (String, u16);

/// A cluster, and how to log in to it.
#[derive(Debug, Clone)]
pub(crate) struct Endpoint {
    pub(crate) bootstrap: String,
    pub(crate) security: Security,
}

/// The leader of each partition of a topic.
#[derive(Debug, Clone)]
pub(crate) struct Routes {
    pub(crate) topic_id: TopicId,
    pub(crate) leaders: Vec<Address>,
}

impl Endpoint {
    pub(crate) fn plain(bootstrap: impl Into<String>) -> Self {
        Endpoint {
            bootstrap: bootstrap.into(),
            security: Security::default(),
        }
    }

    pub(crate) fn client(&self) -> Result<Client, ClientError> {
        self.client_at(&self.bootstrap, REQUEST_TIMEOUT)
    }

    fn client_at(&self, bootstrap: &str, timeout: Duration) -> Result<Client, ClientError> {
        let mut config = ClientConfig {
            client_id: CLIENT_ID.to_owned(),
            ..ClientConfig::default()
        };
        config.connection.request_timeout_ms = timeout.as_millis() as u64;
        config.connect_timeout = config.connect_timeout.min(timeout);
        Client::connect_securely(bootstrap, config, self.security.clone())
    }

    /// Asks for the leaders of a topic. If the bootstrap broker has died, one of `known` answers.
    pub(crate) fn routes(
        &self,
        topic: &str,
        known: &[Address],
        timeout: Duration,
    ) -> Result<Routes, ClientError> {
        let mut known: Vec<_> = known.iter().map(address_text).collect();
        known.sort_unstable();
        known.dedup();
        let mut client =
            self.client_at(&format!("{},{}", self.bootstrap, known.join(",")), timeout)?;
        let found = client.wait_for_topic(topic)?;
        let leaders = found.partitions.values().map(|partition| {
            let broker = client.router().broker(partition.leader?)?;
            Some((broker.host.clone(), broker.port))
        });
        let leaders = leaders.collect::<Option<_>>();
        Ok(Routes {
            topic_id: found.id,
            leaders: leaders.ok_or(ClientError::GaveUp(format!("{topic} lacks a leader")))?,
        })
    }

    /// Connects to one broker, and learns its versions.
    pub(crate) fn link(&self, address: &Address, timeout: Duration) -> Result<Link, ClientError> {
        let transport = Secured::new(Arc::new(PlainTransport), self.security.clone());
        let (host, port) = (address.0.as_str(), address.1);
        let stream = match self.security.login {
            Some(_) => ready(open(&transport, host, port, timeout))?,
            None => ready(transport.connect(host, port, timeout))?,
        };
        let mut link = Link {
            outbox: Outbox {
                stream,
                versions: Versions::default(),
                sent: 0,
            },
            inbox: Inbox::default(),
        };
        link.outbox.write(&ApiVersionsRequest::default(), 0, &[])?;
        link.receive_within(timeout)?;
        link.outbox.versions = Versions::of(&link.inbox.take::<ApiVersionsRequest<'_>>(0)?);
        Ok(link)
    }
}

pub(crate) fn address_text((host, port): &Address) -> String {
    format!("{host}:{port}")
}

/// A connection. Its halves are apart, so that a request can leave while an answer is borrowed.
#[derive(Debug)]
pub(crate) struct Link {
    pub(crate) outbox: Outbox,
    pub(crate) inbox: Inbox,
}

#[derive(Debug)]
pub(crate) struct Outbox {
    stream: Box<dyn Stream>,
    versions: Versions,
    /// The next correlation id.
    sent: i32,
}

/// The bytes from `start` to `end` have arrived and were not taken.
#[derive(Debug, Default)]
pub(crate) struct Inbox {
    buffer: Vec<u8>,
    start: usize,
    end: usize,
    /// The correlation id of the next answer.
    taken: i32,
}

impl Link {
    /// Waits at most `wait` for a whole answer. Returns whether it is there.
    pub(crate) fn receive(&mut self, wait: Duration) -> Result<bool, ClientError> {
        let deadline = Instant::now() + wait;
        while self.inbox.frame_bytes()?.is_none() {
            let left = deadline.saturating_duration_since(Instant::now());
            match ready(self.outbox.stream.read(self.inbox.space(), left)) {
                Ok(count) => self.inbox.end += count,
                Err(TransportError::TimedOut) => return Ok(false),
                Err(error) => return Err(error.into()),
            }
        }
        Ok(true)
    }

    /// As [`Link::receive`], but a late answer is an error.
    pub(crate) fn receive_within(&mut self, wait: Duration) -> Result<(), ClientError> {
        let has_arrived = self.receive(wait)?;
        has_arrived
            .then_some(())
            .ok_or(TransportError::TimedOut.into())
    }
}

impl Outbox {
    /// Sends a request with the bytes of its splices. Returns the version of its answer.
    pub(crate) fn send<R: Request>(
        &mut self,
        request: &R,
        spliced: &[&[u8]],
    ) -> Result<i16, ClientError> {
        let ours = R::KEY.info();
        let version = self
            .versions
            .choose(R::KEY as i16, (ours.first, ours.last))?;
        self.write(request, version, spliced)?;
        Ok(version)
    }

    fn write<R: Request>(
        &mut self,
        request: &R,
        version: i16,
        spliced: &[&[u8]],
    ) -> Result<(), ClientError> {
        let frame = encode(request, version, self.sent, CLIENT_ID)?;
        assert_eq!(frame.splices.len(), spliced.len(), "a splice has its bytes");
        self.sent = self.sent.wrapping_add(1);
        let mut parts = Vec::with_capacity(2 * spliced.len() + 1);
        let mut position = 0;
        for (splice, bytes) in frame.splices.iter().zip(spliced) {
            parts.extend([&frame.bytes[position..splice.position], *bytes]);
            position = splice.position;
        }
        parts.push(&frame.bytes[position..]);
        Ok(ready(self.stream.write(&parts))?)
    }
}

impl Inbox {
    /// The size of the next frame with its length field, if all of it has arrived.
    fn frame_bytes(&self) -> Result<Option<usize>, ClientError> {
        let arrived = &self.buffer[self.start..self.end];
        let Some(length) = arrived.first_chunk::<LENGTH_BYTES>() else {
            return Ok(None);
        };
        let bytes = LENGTH_BYTES + u32::from_be_bytes(*length) as usize;
        if bytes > FRAME_BYTES_MAX {
            return Err(ClientError::GaveUp(format!(
                "an answer of {bytes} bytes is above the limit of {FRAME_BYTES_MAX}"
            )));
        }
        Ok((bytes <= arrived.len()).then_some(bytes))
    }

    fn space(&mut self) -> &mut [u8] {
        if self.start > 0 {
            self.buffer.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
        }
        if self.end == self.buffer.len() {
            self.buffer.resize((2 * self.end).max(BUFFER_BYTES_MIN), 0);
        }
        &mut self.buffer[self.end..]
    }

    /// Decodes the answer that [`Link::receive`] has reported.
    pub(crate) fn take<R: Request>(
        &mut self,
        version: i16,
    ) -> Result<R::Response<'_>, ClientError> {
        let bytes = self.frame_bytes()?.expect("`receive` has returned true");
        let mut reader = Reader::new(&self.buffer[self.start + LENGTH_BYTES..self.start + bytes]);
        self.start += bytes;
        let (expected, got) = (Some(self.taken), reader.i32()?);
        self.taken = self.taken.wrapping_add(1);
        if expected != Some(got) {
            return Err(ConnectionError::OutOfOrder { expected, got }.into());
        }
        if R::KEY.response_is_flexible(version) {
            reader.set_flexible(true);
            reader.tagged(|_, _| Ok::<_, DecodeError>(false))?;
        }
        Ok(Message::read(&mut reader, version)?)
    }
}

/// The result of a call of a stream that blocks.
fn ready<T>(call: impl Future<Output = T>) -> T {
    match pin!(call).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(done) => done,
        Poll::Pending => unreachable!("the stream blocks"),
    }
}

/// Opens a [`PlainStream`]. The client puts TLS and the login on top of it.
#[derive(Debug)]
struct PlainTransport;

impl Transport for PlainTransport {
    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        timeout: Duration,
    ) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> {
        Box::pin(async move {
            let stream = PlainStream::connect(&(host.to_owned(), port), timeout)?;
            Ok(Box::new(stream) as Box<dyn Stream>)
        })
    }

    fn sleep(&self, time: Duration) -> Pending<'_, ()> {
        Box::pin(async move { std::thread::sleep(time) })
    }
}

/// TCP whose reads wait to the microsecond. A socket's own timeout is rounded up to a tick of the
/// kernel, up to 10 ms, and an open loop would send its next record that much too late.
#[derive(Debug)]
struct PlainStream(TcpStream);

impl PlainStream {
    fn connect(address: &Address, timeout: Duration) -> Result<Self, TransportError> {
        let open = || {
            let mut last = Err(ErrorKind::AddrNotAvailable.into());
            for one in (address.0.as_str(), address.1).to_socket_addrs()? {
                last = last.or_else(|_| TcpStream::connect_timeout(&one, timeout));
            }
            let stream = last?;
            stream.set_nodelay(true)?;
            stream.set_write_timeout(Some(timeout))?;
            Ok(PlainStream(stream))
        };
        open().map_err(|cause| TransportError::Connect {
            address: address_text(address),
            cause,
        })
    }

    fn write_all(&mut self, parts: &[&[u8]]) -> Result<(), TransportError> {
        let mut slices: Vec<_> = parts.iter().map(|part| IoSlice::new(part)).collect();
        let mut left = slices.as_mut_slice();
        // Skips empty parts, whose write would look like a closed connection.
        IoSlice::advance_slices(&mut left, 0);
        while !left.is_empty() {
            match self.0.write_vectored(left) {
                Ok(0) => return Err(TransportError::Closed),
                Ok(count) => IoSlice::advance_slices(&mut left, count),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(TransportError::Io(error)),
            }
        }
        Ok(())
    }

    fn read_within(&mut self, space: &mut [u8], wait: Duration) -> Result<usize, TransportError> {
        let wait = Timespec::try_from(wait).ok();
        let mut socket = [PollFd::new(&self.0, PollFlags::IN)];
        let waited = rustix::io::retry_on_intr(|| poll(&mut socket, wait.as_ref()));
        if waited.map_err(|error| TransportError::Io(error.into()))? == 0 {
            return Err(TransportError::TimedOut);
        }
        match self.0.read(space).map_err(TransportError::Io)? {
            0 => Err(TransportError::Closed),
            count => Ok(count),
        }
    }
}

impl Stream for PlainStream {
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
        match self.read_within(space, Duration::ZERO) {
            Err(TransportError::TimedOut) => Ok(None),
            read => read.map(Some),
        }
    }
}
