//! The client's transport over the simulated network.
//!
//! The client needs futures and streams that are `Send`, and those of the simulator are not. A
//! simulation has one thread. So they stay in a table of that thread, and the client gets numbers.

use std::any::Any;
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::LazyLock;
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use streambus_client::driver::{Pending, Readiness, Stream, Transport, TransportError};
use streambus_shards::sim::{RandomStream, World};
use streambus_shards::{Buf, BufMut, now, sleep, timeout};

type LocalFuture<T> = Pin<Box<dyn Future<Output = T>>>;

thread_local! {
    static KEPT: RefCell<BTreeMap<u64, Rc<dyn Any>>> = RefCell::default();
}

/// The number of a value in the table.
#[derive(Debug)]
struct Kept(u64);

impl Kept {
    fn new(value: impl Any) -> Kept {
        KEPT.with_borrow_mut(|kept| {
            let number = kept.last_key_value().map_or(0, |(last, _)| last + 1);
            kept.insert(number, Rc::new(value));
            Kept(number)
        })
    }

    fn get<T: Any>(&self) -> Rc<T> {
        KEPT.with_borrow(|kept| Rc::clone(&kept[&self.0]))
            .downcast()
            .unwrap()
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        drop(KEPT.with_borrow_mut(|kept| kept.remove(&self.0)));
    }
}

fn sendable<T: 'static>(future: impl Future<Output = T> + 'static) -> Pending<'static, T> {
    let kept = Kept::new(RefCell::new(Box::pin(future) as LocalFuture<T>));
    Box::pin(poll_fn(move |cx| {
        kept.get::<RefCell<LocalFuture<T>>>()
            .borrow_mut()
            .as_mut()
            .poll(cx)
    }))
}

#[derive(Debug)]
pub(super) struct Simulated;

impl Transport for Simulated {
    fn connect<'a>(
        &'a self,
        host: &'a str,
        port: u16,
        within: Duration,
    ) -> Pending<'a, Result<Box<dyn Stream>, TransportError>> {
        let address = format!("{host}:{port}");
        sendable(async move {
            let stream = streambus_shards::Stream::connect_to(&address, within).await;
            let stream =
                Rc::new(stream.map_err(|cause| TransportError::Connect { address, cause })?);
            let socket = Kept::new(Socket {
                stream,
                read: RefCell::default(),
            });
            Ok(Box::new(SimulatedStream {
                socket,
                unread: Vec::new(),
                within,
            }) as Box<dyn Stream>)
        })
    }

    fn sleep(&self, time: Duration) -> Pending<'_, ()> {
        sendable(sleep(time))
    }

    fn clock(&self) -> fn() -> Instant {
        static BEGUN: LazyLock<Instant> = LazyLock::new(Instant::now);
        || *BEGUN + World::current().map_or(Duration::ZERO, |world| world.elapsed())
    }

    fn random(&self) -> u128 {
        u128::from(World::current().unwrap().draw(RandomStream::Workload)) << 64
            | u128::from(now().as_nanos())
    }
}

type PendingRead = LocalFuture<(std::io::Result<usize>, BufMut)>;

struct Socket {
    stream: Rc<streambus_shards::Stream>,
    /// It outlives the client's futures, so dropping one of them loses no bytes.
    read: RefCell<Option<PendingRead>>,
}

#[derive(Debug)]
struct SimulatedStream {
    socket: Kept,
    unread: Vec<u8>,
    within: Duration,
}

impl SimulatedStream {
    fn poll_read(
        &mut self,
        cx: &mut Context<'_>,
        space: &mut [u8],
    ) -> Poll<Result<usize, TransportError>> {
        if self.unread.is_empty() {
            let socket = self.socket.get::<Socket>();
            let stream = Rc::clone(&socket.stream);
            let mut read = socket.read.borrow_mut();
            let next = || {
                Box::pin(async move { stream.read(BufMut::with_capacity(16 << 10)).await })
                    as LocalFuture<_>
            };
            let (count, bytes) = std::task::ready!(read.get_or_insert_with(next).as_mut().poll(cx));
            *read = None;
            if count.map_err(TransportError::Io)? == 0 {
                return Poll::Ready(Err(TransportError::Closed));
            }
            self.unread = bytes.as_slice().to_vec();
        }
        let count = space.len().min(self.unread.len());
        space[..count].copy_from_slice(self.unread.drain(..count).as_slice());
        Poll::Ready(Ok(count))
    }
}

impl Stream for SimulatedStream {
    fn write<'a>(&'a mut self, parts: &'a [&'a [u8]]) -> Pending<'a, Result<(), TransportError>> {
        let socket = self.socket.get::<Socket>();
        let bytes = [Buf::from(parts.concat())];
        let within = self.within;
        sendable(async move {
            let written = timeout(within, socket.stream.write_all(&bytes)).await;
            written
                .map_err(|_| TransportError::TimedOut)?
                .map_err(TransportError::Io)
        })
    }

    fn read<'a>(
        &'a mut self,
        space: &'a mut [u8],
        wait: Duration,
    ) -> Pending<'a, Result<usize, TransportError>> {
        let mut late = sendable(sleep(wait));
        Box::pin(poll_fn(move |cx| match self.poll_read(cx, space) {
            Poll::Pending => late
                .as_mut()
                .poll(cx)
                .map(|()| Err(TransportError::TimedOut)),
            ready @ Poll::Ready(_) => ready,
        }))
    }

    fn read_arrived(&mut self, space: &mut [u8]) -> Result<Option<usize>, TransportError> {
        match self.poll_read(&mut Context::from_waker(Waker::noop()), space) {
            Poll::Ready(count) => count.map(Some),
            Poll::Pending => Ok(None),
        }
    }

    fn readiness(&self) -> Readiness<'_> {
        Readiness::Wakes
    }

    fn set_write_timeout(&mut self, timeout: Duration) {
        self.within = timeout;
    }
}
