//! Asynchronous TCP, real or simulated, with or without TLS.

mod names;
mod outbox;
mod real;
mod tls;

use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::time::Duration;

use crate::buffer::{Buf, BufMut};
use crate::sim::network::socket::{self, SimBound, SimDetached, SimListener, SimStream};
use crate::sim::world;
use crate::time::timeout;
use real::{RealBound, RealListener, RealStream};
use tls::{DetachedTls, TlsStream};

/// Accepts connections.
#[derive(Debug)]
pub struct Listener(ListenerKind);

#[derive(Debug)]
enum ListenerKind {
    Real(RealListener),
    Sim(SimListener),
}

impl Listener {
    /// Listens at an address. With `shared`, other cores of this process may listen at the same
    /// address, and the kernel distributes connections among them.
    ///
    /// # Errors
    /// The kernel's error, for example `AddrInUse`.
    pub fn bind(address: SocketAddr, shared: bool) -> io::Result<Listener> {
        BoundAddress::take(address, shared)?.listen()
    }

    /// The address, with the port that the kernel chose if port 0 was requested.
    ///
    /// # Errors
    /// The kernel's error.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            ListenerKind::Real(listener) => listener.local_addr(),
            ListenerKind::Sim(listener) => listener.local_addr(),
        }
    }

    /// Accepts the next connection.
    ///
    /// # Errors
    /// The kernel's error. If the process has no file descriptors left (`EMFILE`), wait and try
    /// again.
    pub async fn accept(&self) -> io::Result<Stream> {
        match &self.0 {
            ListenerKind::Real(listener) => listener.accept().await.map(Ends::Real).map(Stream),
            ListenerKind::Sim(listener) => listener.accept().await.map(Ends::Sim).map(Stream),
        }
    }
}

/// A connection. Clones share it, so that one task can read while another writes.
#[derive(Debug, Clone)]
pub struct Stream(Ends);

#[derive(Debug, Clone)]
enum Ends {
    Real(RealStream),
    Sim(SimStream),
    Tls(Rc<TlsStream>),
}

impl Stream {
    /// Opens a connection. This may take minutes, so use a [`timeout`](crate::timeout).
    ///
    /// # Errors
    /// The kernel's error.
    pub async fn connect(to: SocketAddr) -> io::Result<Stream> {
        if let Some(world) = world::current() {
            let stream = socket::connect(&world, to).await;
            return stream.map(Ends::Sim).map(Stream);
        }
        RealStream::connect(to).await.map(Ends::Real).map(Stream)
    }

    /// Opens a connection to `HOST:PORT`. A host that is a name is looked up each time, because it
    /// may have another address by now. `within` is the time to connect to each of its addresses.
    ///
    /// # Errors
    /// `TimedOut`, or the system's error. A simulation has no names.
    pub async fn connect_to(to: &str, within: Duration) -> io::Result<Stream> {
        let addresses = match to.parse() {
            Ok(address) => vec![address],
            Err(_) if world::current().is_some() => {
                return Err(io::ErrorKind::NotFound.into());
            }
            Err(_) => names::look_up(to).await?,
        };
        let mut failed = io::ErrorKind::NotFound.into();
        for address in addresses {
            let connected = timeout(within, Stream::connect(address)).await;
            match connected.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())) {
                Ok(stream) => return Ok(stream),
                Err(error) => failed = error,
            }
        }
        Err(failed)
    }

    /// This end's address.
    ///
    /// # Errors
    /// The kernel's error.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Ends::Real(stream) => stream.local_addr(),
            Ends::Sim(stream) => stream.local_addr(),
            Ends::Tls(stream) => stream.raw.local_addr(),
        }
    }

    /// The other end's address.
    ///
    /// # Errors
    /// The kernel's error, for example if the other end has closed the connection.
    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Ends::Real(stream) => stream.peer_addr(),
            Ends::Sim(stream) => stream.peer_addr(),
            Ends::Tls(stream) => stream.raw.peer_addr(),
        }
    }

    /// Reads into the free space of `buf`. Returns the number of bytes, or 0 if the other end has
    /// closed the connection.
    ///
    /// The buffer is passed in and returned, so that an implementation may own it while it reads.
    pub async fn read(&self, buf: BufMut) -> (io::Result<usize>, BufMut) {
        assert!(
            buf.remaining() > 0,
            "a read into no space looks like the end"
        );
        match &self.0 {
            Ends::Tls(stream) => stream.read(buf).await,
            Ends::Real(_) | Ends::Sim(_) => self.read_raw(buf).await,
        }
    }

    async fn read_raw(&self, buf: BufMut) -> (io::Result<usize>, BufMut) {
        match &self.0 {
            Ends::Real(stream) => stream.read(buf).await,
            Ends::Sim(stream) => stream.read(buf).await,
            Ends::Tls(_) => unreachable!("a stream is encrypted once"),
        }
    }

    async fn write_raw(&self, slices: &[Buf], skip: usize) -> io::Result<usize> {
        match &self.0 {
            Ends::Real(stream) => stream.write(slices, skip).await,
            Ends::Sim(stream) => stream.write(slices, skip).await,
            Ends::Tls(_) => unreachable!("a stream is encrypted once"),
        }
    }

    /// Makes the handshake of `connection`, and returns the encrypted stream. `first` are the bytes
    /// that were read from this stream already. This may never end, so use a
    /// [`timeout`](crate::timeout).
    ///
    /// # Errors
    /// `InvalidData` with the error of TLS, `UnexpectedEof`, or the kernel's error.
    pub async fn encrypt(
        self,
        connection: rustls::Connection,
        first: Vec<u8>,
    ) -> io::Result<Stream> {
        assert!(!self.is_encrypted(), "a stream is encrypted once");
        let stream = Box::pin(TlsStream::handshake(self, connection, first)).await?;
        Ok(Stream(Ends::Tls(Rc::new(stream))))
    }

    /// Whether it has TLS.
    pub fn is_encrypted(&self) -> bool {
        matches!(self.0, Ends::Tls(_))
    }

    /// The other end's certificate in DER, if the handshake has verified one.
    pub fn peer_certificate(&self) -> Option<Vec<u8>> {
        match &self.0 {
            Ends::Tls(stream) => stream.peer_certificate(),
            Ends::Real(_) | Ends::Sim(_) => None,
        }
    }

    /// Writes all slices in order, with as few calls as possible.
    ///
    /// # Errors
    /// The kernel's error. Any part may have been sent.
    pub async fn write_all(&self, slices: &[Buf]) -> io::Result<()> {
        let mut written = WriteCursor::default();
        while !written.all(slices) {
            self.write(slices, &mut written).await?;
        }
        Ok(())
    }

    /// Waits until the kernel accepts some of the remaining bytes, and advances `written`. Returns
    /// the number of accepted bytes. Dropping this while it waits leaves `written` as it is. The
    /// next write must then begin with the same bytes, because TLS may have sent some of them.
    ///
    /// # Errors
    /// The kernel's error. `written` does not change.
    pub async fn write(&self, slices: &[Buf], written: &mut WriteCursor) -> io::Result<usize> {
        assert!(!written.all(slices), "a write of nothing would never end");
        let rest = &slices[written.slices..];
        let count = match &self.0 {
            Ends::Tls(stream) => stream.write(rest, written.skip).await,
            Ends::Real(_) | Ends::Sim(_) => self.write_raw(rest, written.skip).await,
        }?;
        written.advance(slices, count);
        Ok(count)
    }

    /// Begins to write the slices, in one system call with those of other ready tasks. That
    /// takes one yield. Returns how much is written: the rest, which may be everything, is left for
    /// [`Stream::write`]. If this is dropped, any part may have been sent.
    pub async fn write_together(&self, slices: &[Buf]) -> (usize, WriteCursor) {
        let count = match &self.0 {
            Ends::Real(stream) => outbox::send(stream.socket(), slices).await,
            Ends::Sim(_) | Ends::Tls(_) => 0,
        };
        let mut written = WriteCursor::default();
        written.advance(slices, count);
        (count, written)
    }

    /// The bytes that were sent and not acknowledged by the other end. If this drops without a
    /// write in between, the other end is reading.
    ///
    /// # Errors
    /// The kernel's error.
    pub fn unacknowledged(&self) -> io::Result<usize> {
        match &self.0 {
            Ends::Real(stream) => stream.unacknowledged(),
            Ends::Sim(stream) => stream.unacknowledged(),
            Ends::Tls(stream) => stream.unacknowledged(),
        }
    }

    /// Closes both directions. A pending read returns 0, and a pending write fails.
    pub fn shutdown(&self) {
        match &self.0 {
            Ends::Real(stream) => stream.shutdown(),
            Ends::Sim(stream) => stream.shutdown(),
            Ends::Tls(stream) => stream.shutdown(),
        }
    }
}

/// A connection on its way to another thread of this process. Dropping it closes the connection.
#[derive(Debug)]
pub struct DetachedStream(DetachedEnd);

#[derive(Debug)]
enum DetachedEnd {
    Real(socket2::Socket),
    Sim(SimDetached),
    Tls(Box<(DetachedStream, DetachedTls)>),
}

impl Stream {
    /// Takes the connection away from this thread. Bytes that were not read go with it.
    ///
    /// # Errors
    /// The kernel's error, or `ResourceBusy` if the stream has a clone.
    pub fn detach(self) -> io::Result<DetachedStream> {
        let end = match self.0 {
            Ends::Real(stream) => stream.detach().map(DetachedEnd::Real),
            Ends::Sim(stream) => stream.detach().map(DetachedEnd::Sim),
            Ends::Tls(stream) => {
                let stream = Rc::into_inner(stream).ok_or(io::ErrorKind::ResourceBusy)?;
                let (raw, state) = stream.detach()?;
                Ok(DetachedEnd::Tls(Box::new((raw.detach()?, state))))
            }
        };
        end.map(DetachedStream)
    }
}

impl DetachedStream {
    /// Makes it a connection of the calling thread.
    ///
    /// # Errors
    /// The kernel's error.
    pub fn attach(self) -> io::Result<Stream> {
        match self.0 {
            DetachedEnd::Real(socket) => RealStream::new(socket).map(Ends::Real).map(Stream),
            #[allow(
                unreachable_code,
                reason = "without the simulator, there is no such socket"
            )]
            DetachedEnd::Sim(socket) => Ok(Stream(Ends::Sim(socket.attach()))),
            DetachedEnd::Tls(parts) => {
                let (raw, state) = *parts;
                Ok(Stream(Ends::Tls(Rc::new(state.attach(raw.attach()?)))))
            }
        }
    }
}

/// How much of a list of slices has been written.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub struct WriteCursor {
    /// The number of completely written slices.
    slices: usize,
    /// The written bytes of the next slice.
    skip: usize,
}

impl WriteCursor {
    /// Whether everything was written. Empty slices at the end count as written.
    pub fn all(&self, slices: &[Buf]) -> bool {
        let left = &slices[self.slices..];
        left.iter().all(|slice| slice.is_empty())
    }

    /// The number of completely written slices.
    pub fn slices(&self) -> usize {
        self.slices
    }

    /// Forgets the completely written slices, which the caller has removed.
    pub fn forget_whole(&mut self) {
        self.slices = 0;
    }

    fn advance(&mut self, slices: &[Buf], mut count: usize) {
        while let Some(slice) = slices.get(self.slices)
            && count >= slice.len() - self.skip
        {
            count -= slice.len() - self.skip;
            self.skip = 0;
            self.slices += 1;
        }
        self.skip += count;
        assert!(
            self.skip == 0 || self.slices < slices.len(),
            "more was written than there is"
        );
    }
}

/// Fails if anybody listens at this address, even if it could be shared. Waits a few seconds for
/// the address to become free, because a process that was just killed may still hold it. Blocks, so
/// use it only at a start.
///
/// # Errors
/// The kernel's error, for example `AddrInUse`.
pub fn check_free(address: SocketAddr) -> io::Result<()> {
    if let Some(world) = world::current() {
        return socket::check_free(&world, address);
    }
    real::check_free(address)
}

/// An address that is bound, but nobody listens on it yet.
///
/// A node binds all addresses before it writes anything or starts a core. So it finds a busy port
/// early.
#[derive(Debug)]
pub struct BoundAddress(Binding);

#[derive(Debug)]
enum Binding {
    Real(RealBound),
    Sim(SimBound),
}

impl BoundAddress {
    /// Binds an address. With `shared`, other cores of this process may bind the same address, and
    /// the kernel distributes connections among them.
    ///
    /// # Errors
    /// The kernel's error, for example `AddrInUse`.
    pub fn take(address: SocketAddr, shared: bool) -> io::Result<BoundAddress> {
        if let Some(world) = world::current() {
            let bound = SimBound::take(&world, address, shared);
            return bound.map(Binding::Sim).map(BoundAddress);
        }
        RealBound::take(address, shared)
            .map(Binding::Real)
            .map(BoundAddress)
    }

    /// The address, with the port that the kernel chose if port 0 was requested.
    ///
    /// # Errors
    /// The kernel's error.
    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match &self.0 {
            Binding::Real(bound) => bound.local_addr(),
            Binding::Sim(bound) => bound.local_addr(),
        }
    }

    /// Starts listening on the calling core.
    ///
    /// # Errors
    /// The kernel's error.
    pub fn listen(&self) -> io::Result<Listener> {
        match &self.0 {
            Binding::Real(bound) => bound.listen().map(ListenerKind::Real).map(Listener),
            Binding::Sim(bound) => bound.listen().map(ListenerKind::Sim).map(Listener),
        }
    }

    /// Refuses connections from now on. Dropping the [`Listener`] alone would leave them waiting.
    pub fn stop_listening(&self) {
        match &self.0 {
            Binding::Real(bound) => bound.stop_listening(),
            Binding::Sim(bound) => bound.stop_listening(),
        }
    }
}

#[cfg(test)]
mod tests;
