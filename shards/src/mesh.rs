//! Messages between the cores of a node: a ring from each core to each other one, for requests and
//! answers.
//!
//! A message occupies a slot only until the other core takes it out, which never waits. A request
//! that must wait there (for the disk, for a replica, for records) holds no slot, only a ticket.
//! Its answer arrives with the ticket, and dropping the request cancels the work on the other core.
//! Each kind of [`Traffic`] has its own tickets. So a message that ends a wait is never blocked by
//! requests that wait.

mod peer;
mod senders;
mod tickets;

#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::fmt;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Waker};

use crate::ring::{Consumer, Producer, ring};
use crate::sim::world;
use crate::spin;
use crate::task::spawn;
use peer::{Message, Peer};
use senders::Senders;
use tickets::{Ticket, TicketsMax};

/// The most messages that a core takes from each ring before its other tasks run.
const TURN_MESSAGES: usize = 64;
/// The most slots in all rings to one core, so that their memory does not grow with the square of
/// the cores. Messages that find a ring full wait at their sender.
const PLACES_PER_CORE: usize = 4_096;

/// The number of a core of this node, starting at 0.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct CoreId(pub u16);

impl fmt::Display for CoreId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The kind of a request. Each kind has its own tickets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Traffic {
    /// Requests that clients wait for.
    Work,
    /// Requests that may wait forever, for example for records.
    Wait,
    /// Requests that the node itself depends on. Clients must not be able to block them.
    Control,
    /// Requests for the coordinators of groups. Members wait for each other, but not for fetches.
    Groups,
    /// Requests for the coordinators of transactions. Appends wait for them, and fetches for those.
    Transactions,
}

impl Traffic {
    /// The number of kinds.
    const KINDS: usize = 5;
}

/// The limits between two cores.
struct Size {
    /// The number of slots in each ring.
    ring_places: usize,
    /// The most unanswered requests from one core to another, by [`Traffic`].
    tickets_max: TicketsMax,
}

/// A ticket takes about 50 bytes on each side, and only tickets in use are allocated. Requests of
/// clients and waiting fetches are already limited by their size and number. Control traffic is a
/// few requests, and as many commands as the controller accepts.
const REAL: Size = Size {
    ring_places: 256,
    tickets_max: [1 << 18, 1 << 20, 1 << 13, 1 << 20, 1 << 20],
};
/// Small values, so that a simulation often reaches every limit.
const SIMULATED: Size = Size {
    ring_places: 8,
    tickets_max: [1 << 10, 64, 64, 64, 64],
};

fn size() -> &'static Size {
    if world::current().is_some() {
        return &SIMULATED;
    }
    &REAL
}

/// The other core has stopped. It may or may not have carried out the request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("core {0} has stopped")]
pub struct CoreStopped(pub CoreId);

struct Inner<Q, R> {
    core: CoreId,
    /// The other cores by number; `None` for this core.
    peers: Vec<Option<Peer<Q, R>>>,
    own_wake: Arc<Senders>,
    own_stopped: Arc<AtomicBool>,
    /// The waker of the task that serves requests, for this core itself.
    serving: RefCell<Option<Waker>>,
    hops: Cell<u64>,
}

impl<Q, R> Inner<Q, R> {
    /// Stops this core's end. It sends nothing more, and the other cores are notified.
    fn stop(&self) {
        // Release: other cores see earlier answers before they see this flag.
        self.own_stopped.store(true, Ordering::Release);
        for peer in self.peers.iter().flatten() {
            peer.wake();
        }
    }
}

impl<Q, R> Drop for Inner<Q, R> {
    fn drop(&mut self) {
        self.stop();
    }
}

impl<Q: Send, R: Send> Inner<Q, R> {
    /// Wakes the calling task when another core has sent something.
    fn register(&self, waker: &Waker) {
        self.own_wake.waker.register(waker);
        let mut serving = self.serving.borrow_mut();
        if !serving.as_ref().is_some_and(|known| known.will_wake(waker)) {
            *serving = Some(waker.clone());
        }
    }

    /// Whether another core has sent something. If so, wakes the task that handles it.
    fn look(&self) -> bool {
        let came = self
            .own_wake
            .any()
            .unwrap_or_else(|| self.peers.iter().flatten().any(Peer::has_mail));
        if let Some(waker) = self.serving.borrow().as_ref().filter(|_| came) {
            // The sender's own wake-up may be on its way, but the executor notices it later.
            waker.wake_by_ref();
        }
        came
    }

    fn peer(&self, core: CoreId) -> &Peer<Q, R> {
        self.peers[usize::from(core.0)]
            .as_ref()
            .expect("a core does not call itself")
    }
}

/// One core's end of the mesh. Clones share the same end.
pub struct Mesh<Q, R> {
    inner: Rc<Inner<Q, R>>,
}

impl<Q, R> Clone for Mesh<Q, R> {
    fn clone(&self) -> Self {
        Mesh {
            inner: Rc::clone(&self.inner),
        }
    }
}

/// Creates a core's end of the mesh. Made before the cores start.
pub struct MeshSeed<Q, R> {
    core: CoreId,
    ends: Vec<Option<SeedEnd<Q, R>>>,
    wakes: Vec<Arc<Senders>>,
    stopped: Vec<Arc<AtomicBool>>,
    tickets_max: TicketsMax,
}

struct SeedEnd<Q, R> {
    send: Producer<Message<Q, R>>,
    receive: Consumer<Message<Q, R>>,
}

/// The seeds of all ends of a mesh with `cores` cores, in the order of the cores.
pub fn mesh_seeds<Q: Send, R: Send>(cores: usize) -> Vec<MeshSeed<Q, R>> {
    let size = size();
    let places = size
        .ring_places
        .min(PLACES_PER_CORE / cores.next_power_of_two())
        .max(1);
    let wakes: Vec<_> = (0..cores).map(|_| Arc::new(Senders::new(cores))).collect();
    let stopped: Vec<_> = (0..cores).map(|_| Arc::default()).collect();
    let mut seeds: Vec<MeshSeed<Q, R>> = (0..cores)
        .map(|core| MeshSeed {
            core: core_id(core),
            ends: (0..cores).map(|_| None).collect(),
            wakes: wakes.clone(),
            stopped: stopped.clone(),
            tickets_max: size.tickets_max,
        })
        .collect();
    for low in 0..cores {
        for high in low + 1..cores {
            let (up, up_out) = ring(places);
            let (down, down_out) = ring(places);
            seeds[low].ends[high] = Some(SeedEnd {
                send: up,
                receive: down_out,
            });
            seeds[high].ends[low] = Some(SeedEnd {
                send: down,
                receive: up_out,
            });
        }
    }
    seeds
}

fn core_id(core: usize) -> CoreId {
    CoreId(u16::try_from(core).expect("fewer than 65,536 cores"))
}

impl<Q: Send + 'static, R: Send + 'static> MeshSeed<Q, R> {
    /// Creates this core's end. Call this on the core itself.
    pub fn grow(self) -> Mesh<Q, R> {
        let own = usize::from(self.core.0);
        let own_wake = &self.wakes[own];
        let own_stopped = &self.stopped[own];
        let shared = self.wakes.iter().zip(&self.stopped);
        let peers = self.ends.into_iter().zip(shared).enumerate();
        let peers = peers.map(|(core, (end, (wake, stopped)))| {
            let shared = (Arc::clone(wake), Arc::clone(stopped));
            let SeedEnd { send, receive } = end?;
            let peer = Peer::new(
                (self.core, core_id(core)),
                send,
                receive,
                shared,
                self.tickets_max,
            );
            Some(peer)
        });
        Mesh {
            inner: Rc::new(Inner {
                core: self.core,
                peers: peers.collect(),
                own_wake: Arc::clone(own_wake),
                own_stopped: Arc::clone(own_stopped),
                serving: RefCell::new(None),
                hops: Cell::new(0),
            }),
        }
    }
}

impl<Q: Send + 'static, R: Send + 'static> Mesh<Q, R> {
    /// The core of this end.
    pub fn core(&self) -> CoreId {
        self.inner.core
    }

    /// The number of cores.
    pub fn cores(&self) -> usize {
        self.inner.peers.len()
    }

    /// The number of requests sent to other cores.
    pub fn hops(&self) -> u64 {
        self.inner.hops.get()
    }

    /// The number of messages that had to wait because a ring was full.
    pub fn full(&self) -> u64 {
        self.inner.peers.iter().flatten().map(Peer::full).sum()
    }

    /// Sends a request to another core. Returns the pending answer. Waits only while the other core
    /// has too many unanswered requests. Requests of one kind are sent in the order in which these
    /// calls were first polled.
    ///
    /// # Panics
    /// If `to` is this core.
    pub async fn request(&self, to: CoreId, traffic: Traffic, request: Q) -> Reply<Q, R> {
        self.inner.hops.set(self.inner.hops.get() + 1);
        let ticket = self.inner.peer(to).request(traffic, request).await;
        Reply {
            mesh: self.clone(),
            from: to,
            ticket,
        }
    }

    /// Sends a request to another core and waits for the answer.
    ///
    /// # Errors
    /// [`CoreStopped`] if the other core has stopped, or stops before it answers.
    ///
    /// # Panics
    /// As [`Mesh::request`].
    pub async fn call(&self, to: CoreId, traffic: Traffic, request: Q) -> Result<R, CoreStopped> {
        self.request(to, traffic, request).await.await
    }

    /// Stops serving requests. Unanswered and later requests of other cores fail.
    pub fn stop(&self) {
        self.inner.stop();
    }

    /// Serves requests of other cores as long as this is polled. Requests of one core start in
    /// order: everything that the handler and its future do before their first wait happens in that
    /// order. If the future must wait, it continues in its own task, and is dropped if the other
    /// core drops the request.
    pub async fn serve<F>(&self, handler: impl Fn(CoreId, Q) -> F + 'static)
    where
        F: Future<Output = R> + Unpin + 'static,
    {
        let inner = Rc::downgrade(&self.inner);
        spin::look_at(move || inner.upgrade().is_some_and(|inner| inner.look()));
        std::future::poll_fn::<(), _>(|cx| {
            self.inner.register(cx.waker());
            if self.turn(&handler) {
                // Continue after the other tasks have run.
                cx.waker().wake_by_ref();
            }
            Poll::Pending
        })
        .await;
    }

    /// Handles up to [`TURN_MESSAGES`] messages of each other core. Returns whether there may be
    /// more.
    fn turn<F>(&self, handler: &impl Fn(CoreId, Q) -> F) -> bool
    where
        F: Future<Output = R> + Unpin + 'static,
    {
        let mut more = false;
        let mut came = false;
        let senders = &self.inner.own_wake;
        for peer in senders
            .take()
            .filter_map(|core| self.inner.peers[core].as_ref())
        {
            // Check this before the ring. Then the ring contains everything that the other core
            // sent before it stopped.
            let stopped = peer.has_stopped();
            let mut taken = 0;
            while taken < TURN_MESSAGES
                && let Some(message) = peer.receive()
            {
                match message {
                    Message::Request { ticket, request } => {
                        self.begin(peer, ticket, handler(peer.core(), request));
                    }
                    Message::Answer { ticket, answer } => peer.take_answer(ticket, answer),
                    Message::Cancel { ticket } => drop(peer.end(ticket)),
                }
                taken += 1;
            }
            if taken > 0 {
                peer.took_out();
            }
            peer.send_unsent();
            if stopped && taken < TURN_MESSAGES {
                peer.stop();
            }
            if taken == TURN_MESSAGES {
                senders.add(peer.core().0.into());
                more = true;
            }
            came |= taken > 0;
        }
        if came {
            spin::work_came();
        }
        more
    }

    /// Answers a request at once, or starts a task that answers when its future is ready.
    fn begin<F>(&self, peer: &Peer<Q, R>, ticket: Ticket, mut answer: F)
    where
        F: Future<Output = R> + Unpin + 'static,
    {
        // The task polls the future again and registers its own waker.
        let begun = Pin::new(&mut answer).poll(&mut Context::from_waker(Waker::noop()));
        if let Poll::Ready(answer) = begun {
            return self.answer(peer, ticket, answer);
        }
        let mesh = self.clone();
        let core = peer.core();
        peer.expect(ticket);
        // The real executor runs the task up to its first wait before this returns, so it may
        // already have answered.
        let task = spawn(async move {
            let answer = answer.await;
            let peer = mesh.inner.peer(core);
            if let Some(own) = peer.end(ticket) {
                own.detach();
            }
            mesh.answer(peer, ticket, answer);
        });
        peer.begin(ticket, task);
    }

    fn answer(&self, peer: &Peer<Q, R>, ticket: Ticket, answer: R) {
        // If this core has stopped, the others already know that there is no answer.
        if !self.inner.own_stopped.load(Ordering::Relaxed) {
            peer.answer(ticket, answer);
        }
    }
}

/// The pending answer to a request. Dropping it cancels the request, and the other core drops its
/// work.
#[must_use = "a dropped request is cancelled"]
pub struct Reply<Q: Send + 'static, R: Send + 'static> {
    mesh: Mesh<Q, R>,
    from: CoreId,
    /// `None` if the other core had stopped or has answered.
    ticket: Option<Ticket>,
}

impl<Q: Send + 'static, R: Send + 'static> Future for Reply<Q, R> {
    type Output = Result<R, CoreStopped>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Result<R, CoreStopped>> {
        let Some(ticket) = self.ticket else {
            return Poll::Ready(Err(CoreStopped(self.from)));
        };
        let answer = self.mesh.inner.peer(self.from).poll_answer(ticket, cx);
        if answer.is_ready() {
            self.ticket = None;
        }
        answer
    }
}

impl<Q: Send + 'static, R: Send + 'static> Drop for Reply<Q, R> {
    fn drop(&mut self) {
        if let Some(ticket) = self.ticket {
            self.mesh.inner.peer(self.from).drop_request(ticket);
        }
    }
}

impl<Q: Send + 'static, R: Send + 'static> fmt::Debug for Reply<Q, R> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reply")
            .field("from", &self.from)
            .finish_non_exhaustive()
    }
}
