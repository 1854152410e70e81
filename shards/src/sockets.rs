//! Wakes the tasks of one core whose sockets are ready.
//!
//! All sockets of a core are in one `epoll` set, and glommio watches only that set. If glommio
//! watched each socket, every turn of its loop would cost time for each connection: it cancels a
//! timer, and the kernel then searches all polls of the ring. Our own executor sleeps in the
//! set itself.
//!
//! The set reports changes only. So a task may wait only after it has emptied or filled its socket.

use std::cell::{Cell, RefCell};
use std::io;
use std::ops::Deref;
use std::os::fd::AsRawFd;
use std::rc::Rc;
use std::time::Duration;

use glommio::io::PollableFd;
use mio::unix::SourceFd;
use mio::{Events, Interest, Poll, Registry, Token};
use socket2::Socket;

use crate::sync::Notify;
use crate::task::{Queue, Task, spawn_in};

/// The most sockets that one call reports. The others are reported by the next call.
const EVENTS_MAX: usize = 512;
const NO_SOCKET: Token = Token(usize::MAX - 3);

thread_local! {
    static SOCKETS: RefCell<Option<Rc<Sockets>>> = const { RefCell::new(None) };
    static WATCHER: Cell<Option<Task<()>>> = const { Cell::new(None) };
}

/// The sockets of one core.
#[derive(Debug)]
pub(crate) struct Sockets {
    set: RefCell<Poll>,
    events: RefCell<Events>,
    /// By the number of the descriptor. The kernel gives out the lowest free one.
    waiters: RefCell<Vec<Option<Rc<Waiters>>>>,
}

/// The tasks that wait for one socket.
#[derive(Debug, Default)]
struct Waiters {
    readers: Notify,
    writers: Notify,
    /// Whether a read has emptied the socket, and the set has reported nothing since.
    is_drained: Cell<bool>,
    /// Whether the set has reported an end or an error. It does so only once.
    has_ended: Cell<bool>,
}

impl Sockets {
    pub(crate) fn new() -> io::Result<Sockets> {
        Ok(Sockets {
            set: RefCell::new(Poll::new()?),
            events: RefCell::new(Events::with_capacity(EVENTS_MAX)),
            waiters: RefCell::default(),
        })
    }

    /// Lets the caller add something else to the set, with a token that no descriptor has.
    pub(crate) fn with_set<T>(&self, add: impl FnOnce(&Registry) -> T) -> T {
        add(self.set.borrow().registry())
    }

    /// Makes these the sockets of this thread's executor. Called once, before its first task.
    pub(crate) fn adopt(self) -> Rc<Sockets> {
        let sockets = Rc::new(self);
        SOCKETS.set(Some(Rc::clone(&sockets)));
        sockets
    }

    /// As [`Sockets::adopt`], and lets glommio watch the set.
    pub(crate) fn start(self) {
        let set = PollableFd::new(self.set.borrow().as_raw_fd()).expect("on an executor");
        let sockets = self.adopt();
        WATCHER.set(Some(spawn_in(Queue::Foreground, async move {
            loop {
                // After an error, a look does no harm. Without this task no client is served.
                let _ = set.readable().await;
                sockets.wake_ready(Some(Duration::ZERO));
            }
        })));
    }

    /// Lets a descriptor end the sleep of this core whenever it becomes readable.
    pub(crate) fn wake_for(fd: std::os::fd::RawFd) -> io::Result<()> {
        let sockets = SOCKETS.with_borrow(Clone::clone);
        let sockets = sockets.ok_or_else(|| io::Error::other("the core has stopped"))?;
        sockets.with_set(|set| set.register(&mut SourceFd(&fd), NO_SOCKET, Interest::READABLE))
    }

    /// Stops watching, because the executor of this thread is about to end.
    pub(crate) async fn end() {
        SOCKETS.set(None);
        if let Some(watcher) = WATCHER.take() {
            watcher.cancel().await;
        }
    }

    /// Wakes the tasks of this core whose sockets are ready. Returns whether a socket was ready.
    pub(crate) fn wake_own() -> bool {
        let look = |sockets: &Rc<Sockets>| sockets.wake_ready(Some(Duration::ZERO));
        SOCKETS.with_borrow(|sockets| sockets.as_ref().is_some_and(look))
    }

    /// Waits up to `limit` for any event of the set, and wakes the tasks whose sockets are ready.
    /// Returns whether a socket was ready.
    pub(crate) fn wake_ready(&self, limit: Option<Duration>) -> bool {
        let mut events = self.events.borrow_mut();
        let polled = self.set.borrow_mut().poll(&mut events, limit);
        if let Err(error) = polled {
            assert_eq!(error.kind(), io::ErrorKind::Interrupted, "epoll_wait");
            return false;
        }
        let mut any = false;
        for event in &*events {
            let Some(Some(waiters)) = self.waiters.borrow().get(event.token().0).cloned() else {
                continue;
            };
            any = true;
            if event.is_read_closed() || event.is_error() {
                waiters.has_ended.set(true);
            }
            if event.is_readable() || waiters.has_ended.get() {
                waiters.is_drained.set(false);
                waiters.readers.notify_all();
            }
            if event.is_writable() || event.is_write_closed() || event.is_error() {
                waiters.writers.notify_all();
            }
        }
        any
    }
}

/// A socket that does not block, in the set of this core.
#[derive(Debug)]
pub(crate) struct WatchedSocket {
    socket: Socket,
    waiters: Rc<Waiters>,
    sockets: Rc<Sockets>,
    /// The bytes that the kernel has taken of a send from the outbox, until its task reads this.
    pub(crate) sent_together: Cell<Option<usize>>,
}

impl WatchedSocket {
    pub(crate) fn new(socket: Socket) -> io::Result<WatchedSocket> {
        let sockets = SOCKETS.with_borrow(Clone::clone);
        let sockets = sockets.ok_or_else(|| io::Error::other("the core has stopped"))?;
        socket.set_nonblocking(true)?;
        let place = place_of(&socket);
        sockets.set.borrow().registry().register(
            &mut SourceFd(&socket.as_raw_fd()),
            Token(place),
            Interest::READABLE | Interest::WRITABLE,
        )?;
        let waiters = Rc::default();
        let mut all = sockets.waiters.borrow_mut();
        if all.len() <= place {
            all.resize(place + 1, None);
        }
        all[place] = Some(Rc::clone(&waiters));
        drop(all);
        Ok(WatchedSocket {
            socket,
            waiters,
            sockets,
            sent_together: Cell::new(None),
        })
    }

    /// A read has returned less than it could. The next one would find nothing.
    pub(crate) fn note_drained(&self) {
        self.waiters.is_drained.set(!self.waiters.has_ended.get());
    }

    pub(crate) fn is_drained(&self) -> bool {
        self.waiters.is_drained.get()
    }

    /// Waits until a read or an accept may succeed.
    pub(crate) async fn readable(&self) {
        self.waiters.readers.notified().await;
    }

    /// Waits until a write may succeed, or a connect has ended.
    pub(crate) async fn writable(&self) {
        self.waiters.writers.notified().await;
    }
}

fn place_of(socket: &Socket) -> usize {
    usize::try_from(socket.as_raw_fd()).expect("an open descriptor is not negative")
}

impl Deref for WatchedSocket {
    type Target = Socket;

    fn deref(&self) -> &Socket {
        &self.socket
    }
}

impl Drop for WatchedSocket {
    fn drop(&mut self) {
        self.sockets.waiters.borrow_mut()[place_of(&self.socket)] = None;
        // Closing would not remove a socket that has a second descriptor, as a listener does.
        let set = self.sockets.set.borrow();
        let _ = set
            .registry()
            .deregister(&mut SourceFd(&self.socket.as_raw_fd()));
    }
}
