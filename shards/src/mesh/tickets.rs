//! Tickets identify the requests that another core has not answered yet.

use std::task::{Context, Poll, Waker};

use super::{CoreStopped, Traffic};

/// Identifies a request until it is answered or cancelled.
///
/// Indexes are reused with an increasing `turn`. If an answer and a cancellation cross on their
/// way, the answer has an old turn and is ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Ticket {
    pub(super) index: u32,
    turn: u32,
}

/// The most tickets of each kind that may be in use.
pub(super) type TicketsMax = [usize; Traffic::KINDS];

enum TicketState<R> {
    Free,
    /// The other core has the request or will get it. The waker belongs to the task that waits for
    /// the answer.
    Awaited(Option<Waker>),
    Answered(Result<R, CoreStopped>),
    /// Nobody waits for the answer, but the other core has not been informed yet.
    Dropped,
}

struct TicketEntry<R> {
    turn: u32,
    traffic: Traffic,
    state: TicketState<R>,
}

/// The tickets for requests from one core to another.
pub(super) struct Tickets<R> {
    entries: Vec<TicketEntry<R>>,
    free: Vec<u32>,
    out: TicketsMax,
    out_max: TicketsMax,
}

impl<R> Tickets<R> {
    pub(super) fn new(out_max: TicketsMax) -> Tickets<R> {
        Tickets {
            entries: Vec::new(),
            free: Vec::new(),
            out: [0; Traffic::KINDS],
            out_max,
        }
    }

    /// Takes a ticket for a new request. `None` if all are in use.
    pub(super) fn take(&mut self, traffic: Traffic) -> Option<Ticket> {
        let out = &mut self.out[traffic as usize];
        if *out == self.out_max[traffic as usize] {
            return None;
        }
        *out += 1;
        let index = self.free.pop().unwrap_or_else(|| {
            self.entries.push(TicketEntry {
                turn: 0,
                traffic,
                state: TicketState::Free,
            });
            u32::try_from(self.entries.len() - 1).expect("far fewer than 2^32 may be out")
        });
        let entry = &mut self.entries[index as usize];
        entry.traffic = traffic;
        entry.state = TicketState::Awaited(None);
        Some(Ticket {
            index,
            turn: entry.turn,
        })
    }

    fn entry(&mut self, ticket: Ticket) -> &mut TicketEntry<R> {
        let entry = &mut self.entries[ticket.index as usize];
        assert_eq!(entry.turn, ticket.turn, "a ticket is given back once");
        entry
    }

    /// Stores the answer to a request. Returns the waker of the task that waits for it.
    pub(super) fn answer(&mut self, ticket: Ticket, answer: R) -> Option<Waker> {
        let entry = self.entries.get_mut(ticket.index as usize)?;
        match &mut entry.state {
            TicketState::Awaited(waker) if entry.turn == ticket.turn => {
                let waker = waker.take();
                entry.state = TicketState::Answered(Ok(answer));
                waker
            }
            // The request was cancelled.
            _ => None,
        }
    }

    /// The answer, once it has arrived. The caller then frees the ticket.
    pub(super) fn poll(
        &mut self,
        ticket: Ticket,
        cx: &mut Context<'_>,
    ) -> Poll<Result<R, CoreStopped>> {
        let entry = self.entry(ticket);
        match &mut entry.state {
            TicketState::Awaited(waker) => {
                match waker {
                    Some(waker) => waker.clone_from(cx.waker()),
                    None => *waker = Some(cx.waker().clone()),
                }
                Poll::Pending
            }
            TicketState::Answered(_) => {
                match std::mem::replace(&mut entry.state, TicketState::Free) {
                    TicketState::Answered(answer) => Poll::Ready(answer),
                    _ => unreachable!("it was just looked at"),
                }
            }
            TicketState::Free | TicketState::Dropped => {
                unreachable!("whoever polls holds the ticket")
            }
        }
    }

    /// Called when nobody waits for the answer any more. Returns whether the other core must be
    /// informed. Free the ticket only after that message was sent. Otherwise there could be more
    /// messages than tickets.
    pub(super) fn drop_request(&mut self, ticket: Ticket) -> bool {
        let entry = self.entry(ticket);
        let is_awaited = matches!(entry.state, TicketState::Awaited(_));
        entry.state = TicketState::Dropped;
        is_awaited
    }

    /// Frees the ticket for another request. Returns the kind of the old one.
    pub(super) fn give_back(&mut self, ticket: Ticket) -> Traffic {
        let entry = self.entry(ticket);
        entry.turn = entry.turn.wrapping_add(1);
        entry.state = TicketState::Free;
        let traffic = entry.traffic;
        self.out[traffic as usize] -= 1;
        self.free.push(ticket.index);
        traffic
    }

    /// Called when the other core has stopped and will not answer any more. Returns the wakers of
    /// all waiting tasks.
    pub(super) fn stop(&mut self, stopped: CoreStopped) -> Vec<Waker> {
        let mut wakers = Vec::new();
        for entry in &mut self.entries {
            if let TicketState::Awaited(waker) = &mut entry.state {
                wakers.extend(waker.take());
                entry.state = TicketState::Answered(Err(stopped));
            }
        }
        wakers
    }

    /// The number of tickets in use.
    #[cfg(test)]
    pub(super) fn out(&self) -> usize {
        self.out.iter().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mesh::CoreId;

    const MAX: TicketsMax = [2, 1, 1, 1, 1];

    fn poll(tickets: &mut Tickets<u8>, ticket: Ticket) -> Poll<Result<u8, CoreStopped>> {
        tickets.poll(ticket, &mut Context::from_waker(Waker::noop()))
    }

    #[test]
    fn a_late_answer_is_not_taken_for_that_to_the_next_request() {
        // Proves that an answer which crosses a cancellation goes nowhere, though its ticket's
        // index is used again.
        let mut tickets = Tickets::new(MAX);
        let first = tickets.take(Traffic::Work).unwrap();
        assert!(poll(&mut tickets, first).is_pending());
        assert!(
            tickets.drop_request(first),
            "the other core must be informed"
        );
        assert_eq!(tickets.out(), 1, "until it is, the ticket is out");
        assert!(tickets.answer(first, 1).is_none());
        tickets.give_back(first);
        let second = tickets.take(Traffic::Work).unwrap();
        assert_eq!(second.index, first.index);
        assert!(tickets.answer(first, 1).is_none());
        assert!(poll(&mut tickets, second).is_pending());
        assert!(tickets.answer(second, 2).is_some());
        assert_eq!(poll(&mut tickets, second), Poll::Ready(Ok(2)));
        tickets.give_back(second);
        assert_eq!(tickets.out(), 0);
    }

    #[test]
    fn each_kind_of_traffic_has_its_own_tickets() {
        // Proves the bound of each kind, that a full one leaves the others theirs, and that each
        // ticket comes back.
        let mut tickets = Tickets::new(MAX);
        let work = [(); 2].map(|()| tickets.take(Traffic::Work).unwrap());
        assert_eq!(tickets.take(Traffic::Work), None);
        let control = tickets.take(Traffic::Control).unwrap();
        assert_eq!(tickets.take(Traffic::Control), None);
        assert!(tickets.answer(work[0], 7).is_none(), "nobody waits yet");
        assert!(!tickets.drop_request(work[0]), "it was answered");
        tickets.give_back(work[0]);
        assert!(tickets.take(Traffic::Work).is_some());
        assert_eq!(tickets.take(Traffic::Control), None);
        assert!(poll(&mut tickets, control).is_pending());
        let stopped = CoreStopped(CoreId(1));
        assert_eq!(tickets.stop(stopped).len(), 1);
        for ticket in [control, work[1]] {
            assert_eq!(poll(&mut tickets, ticket), Poll::Ready(Err(stopped)));
            tickets.give_back(ticket);
        }
        assert_eq!(tickets.out(), 1);
    }
}
