//! TCP sockets of the kernel.

use std::io::{self, IoSlice, Write};
use std::mem::MaybeUninit;
use std::net::SocketAddr;
use std::os::fd::AsRawFd;
use std::rc::Rc;
use std::time::Duration;

use socket2::{Domain, Protocol, SockAddr, Socket, Type};

use crate::buffer::{Buf, BufMut};
use crate::heartbeat;
use crate::sockets::WatchedSocket;
use crate::spin;
use crate::time::now;
use crate::usage;

/// How many connections the kernel keeps for a listener until they are accepted.
const BACKLOG: i32 = 1_024;
/// The most bytes per read. Reading copies them, possibly into new memory, while other tasks wait.
const READ_BYTES_MAX: usize = 512 << 10;
/// The most slices per `sendmsg` on Linux (`UIO_MAXIOV`).
const SLICES_MAX: usize = 1_024;
/// This many slices are written without an allocation.
const FEW_SLICES: usize = 8;
/// A client that was silent for this long sends heartbeats or the like. Its next request will not
/// come soon, so the core does not spin for it.
const SILENCE: Duration = Duration::from_millis(50);

fn waits(error: &io::Error) -> bool {
    // A signal does not interrupt a call that does not block.
    error.kind() == io::ErrorKind::WouldBlock
}

#[derive(Debug)]
pub(crate) struct RealListener {
    socket: WatchedSocket,
}

impl RealListener {
    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        address(self.socket.local_addr())
    }

    pub(crate) async fn accept(&self) -> io::Result<RealStream> {
        loop {
            match self.socket.accept() {
                Ok((socket, _)) => return RealStream::new(socket),
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) if waits(&error) => {
                    self.socket.readable().await;
                    spin::work_came();
                }
                Err(error) => return Err(error),
            }
        }
    }
}

fn address(found: io::Result<SockAddr>) -> io::Result<SocketAddr> {
    found?
        .as_socket()
        .ok_or_else(|| io::Error::other("not an internet address"))
}

#[derive(Debug, Clone)]
pub(crate) struct RealStream {
    socket: Rc<WatchedSocket>,
}

impl RealStream {
    pub(crate) fn new(socket: Socket) -> io::Result<RealStream> {
        socket.set_tcp_nodelay(true)?;
        Ok(RealStream {
            socket: Rc::new(WatchedSocket::new(socket)?),
        })
    }

    pub(super) fn socket(&self) -> &Rc<WatchedSocket> {
        &self.socket
    }

    /// Returns a second descriptor. The first one leaves this core's set, and is closed.
    pub(crate) fn detach(self) -> io::Result<Socket> {
        let socket = Rc::into_inner(self.socket).ok_or(io::ErrorKind::ResourceBusy)?;
        socket.try_clone()
    }

    pub(crate) async fn connect(to: SocketAddr) -> io::Result<RealStream> {
        let socket = Socket::new(Domain::for_address(to), Type::STREAM, Some(Protocol::TCP))?;
        let stream = RealStream::new(socket)?;
        match stream.socket.connect(&SockAddr::from(to)) {
            Ok(()) => return Ok(stream),
            Err(error) if error.raw_os_error() == Some(libc::EINPROGRESS) || waits(&error) => {}
            Err(error) => return Err(error),
        }
        stream.socket.writable().await;
        match stream.socket.take_error()? {
            Some(error) => Err(error),
            None => Ok(stream),
        }
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        address(self.socket.local_addr())
    }

    pub(crate) fn peer_addr(&self) -> io::Result<SocketAddr> {
        address(self.socket.peer_addr())
    }

    pub(crate) async fn read(&self, mut buf: BufMut) -> (io::Result<usize>, BufMut) {
        loop {
            let spare = buf.spare_mut();
            let length = spare.len().min(READ_BYTES_MAX);
            // SAFETY: `u8` and `MaybeUninit<u8>` have one layout, and recv only writes bytes there.
            let room = unsafe {
                std::slice::from_raw_parts_mut(spare.as_mut_ptr().cast::<MaybeUninit<u8>>(), length)
            };
            let received = if self.socket.is_drained() {
                Err(io::ErrorKind::WouldBlock.into())
            } else {
                self.socket.recv(room)
            };
            match received {
                Ok(count) => {
                    if (1..length).contains(&count) {
                        self.socket.note_drained();
                    }
                    usage::received(count);
                    heartbeat::end_rest();
                    buf.advance(count);
                    return (Ok(count), buf);
                }
                Err(error) if waits(&error) => {}
                Err(error) => return (Err(error), buf),
            }
            let began = now();
            self.socket.readable().await;
            if began.elapsed() < SILENCE {
                spin::work_came();
            }
        }
    }

    /// Writes some of the slices. The first `skip` bytes of the first slice are already written.
    pub(crate) async fn write(&self, slices: &[Buf], skip: usize) -> io::Result<usize> {
        loop {
            match self.write_now(slices, skip) {
                Err(error) if waits(&error) => {
                    self.socket.writable().await;
                    spin::work_came();
                }
                written => return written,
            }
        }
    }

    fn write_now(&self, slices: &[Buf], skip: usize) -> io::Result<usize> {
        let pieces = slices.iter().take(SLICES_MAX).enumerate();
        let pieces = pieces
            .map(|(index, slice)| IoSlice::new(if index == 0 { &slice[skip..] } else { slice }));
        if slices.len() > FEW_SLICES {
            return Write::write_vectored(&mut &*self, &pieces.collect::<Vec<_>>());
        }
        let mut few = [IoSlice::new(&[]); FEW_SLICES];
        for (place, piece) in few.iter_mut().zip(pieces) {
            *place = piece;
        }
        Write::write_vectored(&mut &*self, &few[..slices.len()])
    }

    pub(crate) fn unacknowledged(&self) -> io::Result<usize> {
        let mut bytes: libc::c_int = 0;
        // SAFETY: TIOCOUTQ (SIOCOUTQ of sockets) writes one int, and the descriptor is open.
        let failed =
            unsafe { libc::ioctl(self.socket.as_raw_fd(), libc::TIOCOUTQ, &raw mut bytes) };
        if failed != 0 {
            return Err(io::Error::last_os_error());
        }
        Ok(usize::try_from(bytes).unwrap_or(0))
    }

    pub(crate) fn shutdown(&self) {
        // This fails only if the other end has closed the connection, which is fine.
        let _ = self.socket.shutdown(std::net::Shutdown::Both);
    }
}

/// Writes what the kernel takes at once.
impl Write for &RealStream {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let sent = self
            .socket
            .send_vectored_with_flags(pieces, libc::MSG_NOSIGNAL);
        sent.inspect(|count| usage::sent(*count))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// How long an address may stay in use after its process was killed. The kernel frees the memory of
/// the process before it closes its sockets.
const RELEASE_WAIT: Duration = Duration::from_secs(3);
/// The time between two attempts.
const RELEASE_LOOK: Duration = Duration::from_millis(20);

/// Waits up to [`RELEASE_WAIT`] until the address is free.
pub(crate) fn check_free(address: SocketAddr) -> io::Result<()> {
    let began = now();
    loop {
        match listen_once(address) {
            Err(error)
                if error.kind() == io::ErrorKind::AddrInUse && began.elapsed() < RELEASE_WAIT =>
            {
                std::thread::sleep(RELEASE_LOOK);
            }
            outcome => return outcome,
        }
    }
}

fn listen_once(address: SocketAddr) -> io::Result<()> {
    let socket = Socket::new(
        Domain::for_address(address),
        Type::STREAM,
        Some(Protocol::TCP),
    )?;
    socket.set_reuse_address(true)?;
    socket.bind(&SockAddr::from(address))?;
    socket.listen(1)
}

#[derive(Debug)]
pub(crate) struct RealBound {
    socket: Socket,
}

impl RealBound {
    pub(crate) fn take(address: SocketAddr, shared: bool) -> io::Result<RealBound> {
        let socket = Socket::new(
            Domain::for_address(address),
            Type::STREAM,
            Some(Protocol::TCP),
        )?;
        // Without this, an address stays in use for a minute after its last connection. If the
        // kernel chooses the port, it would let two sockets have the same one until both listen.
        socket.set_reuse_address(address.port() != 0)?;
        socket.set_reuse_port(shared)?;
        socket.bind(&SockAddr::from(address))?;
        Ok(RealBound { socket })
    }

    pub(crate) fn local_addr(&self) -> io::Result<SocketAddr> {
        address(self.socket.local_addr())
    }

    pub(crate) fn stop_listening(&self) {
        // This fails only if the socket does not listen.
        let _ = self.socket.shutdown(std::net::Shutdown::Both);
    }

    pub(crate) fn listen(&self) -> io::Result<RealListener> {
        let socket = self.socket.try_clone()?;
        socket.listen(BACKLOG)?;
        Ok(RealListener {
            socket: WatchedSocket::new(socket)?,
        })
    }
}
