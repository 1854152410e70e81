//! What the driver needs from the world: streams of bytes to brokers, and pauses.

use std::fmt::Debug;
use std::hash::{BuildHasher, RandomState};
use std::io::ErrorKind;
use std::pin::Pin;
use std::time::{Duration, Instant};

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fd::BorrowedFd;

use crate::security::Login;

/// The future of a transport.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// A way to reach brokers.
pub trait Transport: Debug + Send + Sync {
    /// Connects to the first of the host's addresses that answers, each within `timeout`.
    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        timeout: Duration,
    ) -> Pending<'a, Result<Box<dyn Stream>, TransportError>>;

    /// Lets the time pass.
    fn sleep(&self, time: Duration) -> Pending<'_, ()>;

    /// How the driver logs in on each connection, if at all.
    fn login(&self) -> Option<&Login> {
        None
    }

    /// The clock of all timeouts. A simulation has its own, which [`Transport::sleep`] follows.
    fn clock(&self) -> fn() -> Instant {
        Instant::now
    }

    /// A number that no other client draws, for the id of a member.
    fn random(&self) -> u128 {
        let half = || u128::from(RandomState::new().hash_one(std::process::id()));
        half() << 64 | half()
    }
}

/// A connection to a broker. Dropping it closes the connection.
pub trait Stream: Debug + Send + Sync {
    /// Writes all parts. Fails if the broker takes nothing for as long as connecting may take.
    fn write<'a>(&'a mut self, parts: &'a [&'a [u8]]) -> Pending<'a, Result<(), TransportError>>;

    /// Reads what there is, waiting for `wait` at most. Never returns 0. Dropping the future loses
    /// no bytes.
    fn read<'a>(
        &'a mut self,
        space: &'a mut [u8],
        wait: Duration,
    ) -> Pending<'a, Result<usize, TransportError>>;

    /// Reads what has come already; `None` if nothing has.
    ///
    /// # Errors
    /// The connection is of no use any more.
    fn read_arrived(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError>;

    /// How the driver can wait for this stream beside others.
    fn readiness(&self) -> Readiness<'_> {
        Readiness::Unknown
    }

    /// Sets how long further writes may stall. A stream that ignores this keeps the time that
    /// connecting had.
    fn set_write_timeout(&mut self, timeout: Duration) {
        let _ = timeout;
    }

    /// Sets whether further waits poll instead of sleeping. A stream may ignore this.
    fn set_polling(&mut self, polls: bool) {
        let _ = polls;
    }
}

/// How to find out that a stream has more bytes.
#[derive(Debug, Clone, Copy)]
#[non_exhaustive]
pub enum Readiness<'s> {
    /// The future of [`Stream::read`] never blocks. It wakes its task.
    Wakes,
    /// [`Stream::read`] blocks until this socket is readable.
    Socket(BorrowedFd<'s>),
    /// Only by reading. Several such streams take turns of 2 ms.
    Unknown,
}

/// Blocks until any socket is ready or has failed, at most for `wait`. A signal ends it early. With
/// `polls`, the thread does not sleep meanwhile.
pub(crate) fn await_sockets(
    sockets: &[BorrowedFd<'_>],
    wanted: PollFlags,
    wait: Duration,
    polls: bool,
) {
    let polled = sockets.iter().map(|socket| PollFd::new(socket, wanted));
    let mut polled: Vec<_> = polled.collect();
    if polls {
        let began = Instant::now();
        while poll(&mut polled, Some(&Timespec::default())) == Ok(0) && began.elapsed() < wait {
            // The kernel's workers or a local broker may need this CPU for the answer.
            std::thread::yield_now();
        }
        return;
    }
    // Some systems count the time in 31 bits of milliseconds.
    let wait = Timespec::try_from(wait.min(Duration::from_hours(24))).ok();
    // The read or write that follows reports a failure.
    let _ = poll(&mut polled, wait.as_ref());
}

/// Why bytes could not be moved.
#[derive(Debug, thiserror::Error)]
pub enum TransportError {
    /// The name has no address.
    #[error("{host} does not resolve: {cause}")]
    Resolve {
        /// The name.
        host: String,
        /// What the resolver says.
        cause: String,
    },
    /// Nobody answered at any of its addresses.
    #[error("cannot connect to {address}: {cause}")]
    Connect {
        /// Host and port.
        address: String,
        /// The last address's error.
        cause: std::io::Error,
    },
    /// The deadline passed.
    #[error("no answer in time")]
    TimedOut,
    /// The other side closed.
    #[error("the broker closed the connection")]
    Closed,
    /// Something else of the socket.
    #[error("connection failed: {0}")]
    Io(std::io::Error),
}

impl TransportError {
    /// Whether the other side has said nothing, not even no.
    pub(super) fn is_silence(&self) -> bool {
        match self {
            TransportError::Connect { cause, .. } => cause.kind() == ErrorKind::TimedOut,
            // The resolver may have run out of time.
            TransportError::TimedOut | TransportError::Resolve { .. } => true,
            TransportError::Closed | TransportError::Io(_) => false,
        }
    }
}

/// Milliseconds since the client began: what the sans-IO cores call now.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    now: fn() -> Instant,
    begun: Instant,
}

impl Clock {
    pub(super) fn start(transport: &dyn Transport) -> Self {
        let now = transport.clock();
        Clock { now, begun: now() }
    }

    pub(crate) fn now_ms(self) -> u64 {
        crate::engine::millis((self.now)().duration_since(self.begun))
    }
}

/// The error for bytes that could not be moved.
pub(crate) fn moved(error: std::io::Error) -> TransportError {
    match error.kind() {
        ErrorKind::WouldBlock | ErrorKind::TimedOut => TransportError::TimedOut,
        ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe => {
            TransportError::Closed
        }
        _ => TransportError::Io(error),
    }
}

/// What a read that does not wait means for [`Stream::read_arrived`].
pub(crate) fn arrived(read: std::io::Result<usize>) -> Result<Option<usize>, TransportError> {
    match read {
        Ok(0) => Err(TransportError::Closed),
        Ok(count) => Ok(Some(count)),
        Err(error) if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {
            Ok(None)
        }
        Err(error) => Err(moved(error)),
    }
}
