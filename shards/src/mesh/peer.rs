//! Another core, as this core sees it: the two rings, and the unanswered requests in both
//! directions.

use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use super::senders::Senders;
use super::tickets::{Ticket, Tickets, TicketsMax};
use super::{CoreId, CoreStopped, Traffic};
use crate::ring::{Consumer, Producer};
use crate::sync::{Line, Notify};
use crate::task::Task;

/// A message in a ring.
pub(super) enum Message<Q, R> {
    Request {
        ticket: Ticket,
        request: Q,
    },
    Answer {
        ticket: Ticket,
        answer: R,
    },
    /// Cancels a request, because nobody waits for the answer any more.
    Cancel {
        ticket: Ticket,
    },
}

/// The sending side.
struct Outbox<Q, R> {
    ring: Producer<Message<Q, R>>,
    /// Messages that did not fit the ring, in order. At most one message and one cancellation for
    /// each ticket of either side.
    unsent: VecDeque<Message<Q, R>>,
}

/// Requests that wait for a ticket of one kind, in order.
#[derive(Default)]
struct TicketLine {
    line: Rc<Line>,
    /// Notified when a ticket is free again.
    freed: Notify,
}

/// The work of this core for a ticket of the other one.
#[derive(Default)]
enum Work {
    #[default]
    Nothing,
    /// The task is being spawned.
    Begins,
    Runs(Task<()>),
}

/// The rings and tickets between this core and another one.
pub(super) struct Peer<Q, R> {
    /// The core that has this end.
    own: CoreId,
    core: CoreId,
    outbox: RefCell<Outbox<Q, R>>,
    inbox: RefCell<Consumer<Message<Q, R>>>,
    /// Wakes the other core's task that handles messages.
    wake: Arc<Senders>,
    /// Set by the other core when it stops, before it wakes this one.
    stopped: Arc<AtomicBool>,
    /// Whether this core has noticed that, and expects no more answers.
    is_over: Cell<bool>,
    /// Requests that the other core has not answered.
    tickets: RefCell<Tickets<R>>,
    /// By kind of traffic.
    lines: [TicketLine; Traffic::KINDS],
    /// This core's work for requests of the other one, by the index of their tickets.
    begun: RefCell<Vec<Work>>,
    /// The number of messages that found the ring full, and of requests that found no ticket.
    full: Cell<u64>,
}

impl<Q, R> Peer<Q, R> {
    /// Wakes the other core, so that it checks its ring.
    pub(super) fn wake(&self) {
        self.wake.add(self.own.0.into());
        self.wake.waker.wake();
    }
}

impl<Q: Send, R: Send> Peer<Q, R> {
    pub(super) fn new(
        (own, core): (CoreId, CoreId),
        ring: Producer<Message<Q, R>>,
        inbox: Consumer<Message<Q, R>>,
        (wake, stopped): (Arc<Senders>, Arc<AtomicBool>),
        tickets_max: TicketsMax,
    ) -> Peer<Q, R> {
        Peer {
            own,
            core,
            outbox: RefCell::new(Outbox {
                ring,
                unsent: VecDeque::new(),
            }),
            inbox: RefCell::new(inbox),
            wake,
            stopped,
            is_over: Cell::new(false),
            tickets: RefCell::new(Tickets::new(tickets_max)),
            lines: Default::default(),
            begun: RefCell::default(),
            full: Cell::new(0),
        }
    }

    pub(super) fn core(&self) -> CoreId {
        self.core
    }

    /// Whether the other core has stopped. Everything that it sent before is in the ring.
    pub(super) fn has_stopped(&self) -> bool {
        self.stopped.load(Ordering::Acquire)
    }

    /// The number of messages and requests that had to wait.
    pub(super) fn full(&self) -> u64 {
        self.full.get()
    }

    /// Whether the other core has sent something.
    pub(super) fn has_mail(&self) -> bool {
        !self.inbox.borrow().is_empty()
    }

    /// Sends a request once there is a free ticket. `None` if the other core has stopped.
    pub(super) async fn request(&self, traffic: Traffic, request: Q) -> Option<Ticket> {
        let TicketLine { line, freed } = &self.lines[traffic as usize];
        let mut ticket = None;
        if line.is_empty() {
            ticket = self.tickets.borrow_mut().take(traffic);
        }
        if ticket.is_none() {
            self.full.set(self.full.get() + 1);
            let place = line.join();
            place.first().await;
            while ticket.is_none() && !self.has_stopped() {
                let more = freed.notified();
                ticket = self.tickets.borrow_mut().take(traffic);
                if ticket.is_none() {
                    more.await;
                }
            }
        }
        let ticket = ticket?;
        if self.has_stopped() {
            self.give_back(ticket);
            return None;
        }
        self.send(Message::Request { ticket, request });
        Some(ticket)
    }

    /// The answer to a request, once it has arrived. This frees the ticket.
    pub(super) fn poll_answer(
        &self,
        ticket: Ticket,
        cx: &mut Context<'_>,
    ) -> Poll<Result<R, CoreStopped>> {
        let answer = self.tickets.borrow_mut().poll(ticket, cx);
        if answer.is_ready() {
            self.give_back(ticket);
        }
        answer
    }

    /// Cancels a request whose answer nobody waits for.
    pub(super) fn drop_request(&self, ticket: Ticket) {
        if self.tickets.borrow_mut().drop_request(ticket) {
            self.send(Message::Cancel { ticket });
        } else {
            self.give_back(ticket);
        }
    }

    fn give_back(&self, ticket: Ticket) {
        let traffic = self.tickets.borrow_mut().give_back(ticket);
        self.lines[traffic as usize].freed.notify_one();
    }

    /// Puts a message into the ring, or returns it if the ring is full.
    fn push(&self, message: Message<Q, R>) -> Result<(), Message<Q, R>> {
        let cancelled = match &message {
            Message::Cancel { ticket } => Some(*ticket),
            Message::Request { .. } | Message::Answer { .. } => None,
        };
        self.outbox.borrow_mut().ring.push(message)?;
        if let Some(ticket) = cancelled {
            self.give_back(ticket);
        }
        self.wake();
        Ok(())
    }

    /// Sends a message, after those that wait for room in the ring.
    fn send(&self, message: Message<Q, R>) {
        let refused = if self.outbox.borrow().unsent.is_empty() {
            self.push(message).err()
        } else {
            Some(message)
        };
        if let Some(message) = refused {
            self.outbox.borrow_mut().unsent.push_back(message);
            self.full.set(self.full.get() + 1);
        }
    }

    /// Sends waiting messages as far as the ring has room.
    pub(super) fn send_unsent(&self) {
        loop {
            let next = self.outbox.borrow_mut().unsent.pop_front();
            let Some(message) = next else { return };
            if let Err(message) = self.push(message) {
                self.outbox.borrow_mut().unsent.push_front(message);
                return;
            }
        }
    }

    /// The next message from the other core.
    pub(super) fn receive(&self) -> Option<Message<Q, R>> {
        self.inbox.borrow_mut().pop()
    }

    /// Called after messages were taken out. Wakes the other core if it waits for room.
    pub(super) fn took_out(&self) {
        if self.inbox.borrow_mut().room_is_wanted() {
            self.wake();
        }
    }

    /// Stores the answer to a request of this core.
    pub(super) fn take_answer(&self, ticket: Ticket, answer: R) {
        let waker = self.tickets.borrow_mut().answer(ticket, answer);
        if let Some(waker) = waker {
            waker.wake();
        }
    }

    /// Answers a request of the other core.
    pub(super) fn answer(&self, ticket: Ticket, answer: R) {
        self.send(Message::Answer { ticket, answer });
    }

    /// Records that a task for a request of the other core is being spawned.
    pub(super) fn expect(&self, ticket: Ticket) {
        let mut begun = self.begun.borrow_mut();
        let index = ticket.index as usize;
        if begun.len() <= index {
            begun.resize_with(index + 1, Work::default);
        }
        let before = std::mem::replace(&mut begun[index], Work::Begins);
        assert!(
            matches!(before, Work::Nothing),
            "a ticket is for one request at a time"
        );
    }

    /// Stores the task for a request of the other core, unless it has already answered.
    pub(super) fn begin(&self, ticket: Ticket, task: Task<()>) {
        let work = &mut self.begun.borrow_mut()[ticket.index as usize];
        match work {
            Work::Nothing => task.detach(),
            Work::Begins => *work = Work::Runs(task),
            Work::Runs(_) => unreachable!("a request has one task"),
        }
    }

    /// Removes the task for a request that is answered or cancelled. `None` if the task has ended,
    /// or is still being spawned.
    pub(super) fn end(&self, ticket: Ticket) -> Option<Task<()>> {
        let mut begun = self.begun.borrow_mut();
        match std::mem::take(begun.get_mut(ticket.index as usize)?) {
            Work::Runs(task) => Some(task),
            Work::Nothing | Work::Begins => None,
        }
    }

    /// Called when the other core has stopped. Its unanswered requests fail, and the work for it is
    /// dropped.
    pub(super) fn stop(&self) {
        if self.is_over.replace(true) {
            return;
        }
        self.outbox.borrow_mut().unsent.clear();
        let wakers = self.tickets.borrow_mut().stop(CoreStopped(self.core));
        for waker in wakers {
            waker.wake();
        }
        for line in &self.lines {
            line.freed.notify_one();
        }
        let begun = self.begun.take();
        drop(begun);
    }
}
