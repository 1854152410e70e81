//! Shares something scarce, such as threads, between owners, such as tenants.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex};

use tokio::sync::oneshot;

use crate::lock;

/// How many turns there are.
#[derive(Debug, Clone, Copy)]
pub struct TurnLimits {
    /// The turns that anybody may take.
    pub shared: usize,
    /// Further turns, only for owners that have none. So a few owners cannot hold up the rest.
    pub reserved: usize,
    /// The most turns of one owner.
    pub held_max: usize,
    /// The most that wait, of one owner.
    pub waiting_max: usize,
}

/// The owner has too many that wait, or [`Turns::try_take`] would have to wait.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Busy;

/// A semaphore that is fair between owners. A free turn goes to the owner that holds the fewest,
/// and among those to the one whose last turn began first. Clones share the turns.
#[derive(Debug, Clone)]
pub struct Turns(Arc<Mutex<Ledger>>);

/// Dropping it gives the turn back.
#[derive(Debug)]
#[must_use]
pub struct Turn {
    turns: Turns,
    owner: String,
    ticket: u64,
}

impl Turns {
    /// All turns are free.
    pub fn new(limits: TurnLimits) -> Turns {
        Turns(Arc::new(Mutex::new(Ledger {
            limits,
            owners: BTreeMap::new(),
            held: 0,
            clock: 0,
        })))
    }

    /// Waits for a turn. Those of one owner come in order. The future may be dropped.
    ///
    /// # Errors
    /// If too many of this owner wait.
    pub async fn take(&self, owner: &str) -> Result<Turn, Busy> {
        let (turn, granted) = self.queue(owner)?;
        granted.await.map(|()| turn).map_err(|_| Busy)
    }

    /// Takes a turn without waiting.
    ///
    /// # Errors
    /// If none is free for this owner.
    pub fn try_take(&self, owner: &str) -> Result<Turn, Busy> {
        let (turn, mut granted) = self.queue(owner)?;
        granted.try_recv().map(|()| turn).map_err(|_| Busy)
    }

    fn queue(&self, owner: &str) -> Result<(Turn, oneshot::Receiver<()>), Busy> {
        let (grant, granted) = oneshot::channel();
        let (ticket, fits) = lock(&self.0).enter(owner, grant);
        let turn = Turn {
            turns: self.clone(),
            owner: owner.to_owned(),
            ticket,
        };
        fits.then_some((turn, granted)).ok_or(Busy)
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        lock(&self.turns.0).leave(&self.owner, self.ticket);
    }
}

#[derive(Debug)]
struct Ledger {
    limits: TurnLimits,
    /// Only those that hold a turn or wait.
    owners: BTreeMap<String, Share>,
    held: usize,
    /// Counts tickets and grants.
    clock: u64,
}

#[derive(Debug, Default)]
struct Share {
    held: usize,
    /// When the owner came, or last got a turn.
    since: u64,
    waiting: VecDeque<(u64, oneshot::Sender<()>)>,
}

impl Ledger {
    /// Returns the ticket, and whether the owner's queue is within its limit.
    fn enter(&mut self, owner: &str, grant: oneshot::Sender<()>) -> (u64, bool) {
        self.clock += 1;
        let ticket = self.clock;
        let share = self.owners.entry(owner.to_owned()).or_insert(Share {
            since: ticket,
            ..Share::default()
        });
        share.waiting.push_back((ticket, grant));
        self.grant();
        let waiting = self.owners[owner].waiting.len();
        (ticket, waiting <= self.limits.waiting_max)
    }

    fn leave(&mut self, owner: &str, ticket: u64) {
        let Some(share) = self.owners.get_mut(owner) else {
            return;
        };
        if let Ok(at) = share.waiting.binary_search_by_key(&ticket, |one| one.0) {
            share.waiting.remove(at);
        } else {
            share.held -= 1;
            self.held -= 1;
        }
        if share.held == 0 && share.waiting.is_empty() {
            self.owners.remove(owner);
        }
        self.grant();
    }

    fn grant(&mut self) {
        let limits = self.limits;
        loop {
            let waiting = self.owners.values_mut().filter(|it| !it.waiting.is_empty());
            let Some(next) = waiting.min_by_key(|it| (it.held, it.since)) else {
                return;
            };
            let reserved = if next.held == 0 { limits.reserved } else { 0 };
            if next.held >= limits.held_max || self.held >= limits.shared + reserved {
                return;
            }
            self.clock += 1;
            self.held += 1;
            (next.held, next.since) = (next.held + 1, self.clock);
            if let Some((_, grant)) = next.waiting.pop_front() {
                // A waiter that is just leaving gives the turn back with its ticket.
                let _ = grant.send(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A small letter queues for that owner. A capital drops the owner's first ticket, and `-` the
    /// last ticket of all. Returns the grants in order, with `!` for each refusal.
    fn play([shared, reserved, held_max, waiting_max]: [usize; 4], events: &str) -> String {
        let turns = Turns::new(TurnLimits {
            shared,
            reserved,
            held_max,
            waiting_max,
        });
        let mut tickets = Vec::new();
        let mut grants = String::new();
        for event in events.chars() {
            let owner = event.to_lowercase().to_string();
            match event {
                'a'..='z' => match turns.queue(&owner) {
                    Ok(ticket) => tickets.push(ticket),
                    Err(Busy) => grants.push('!'),
                },
                '-' => drop(tickets.pop()),
                _ => {
                    let first = tickets.iter().position(|(turn, _)| turn.owner == owner);
                    drop(tickets.remove(first.unwrap()));
                }
            }
            for (turn, granted) in &mut tickets {
                if granted.try_recv().is_ok() {
                    grants += &turn.owner;
                }
            }
        }
        drop(tickets);
        let ledger = lock(&turns.0);
        assert!(ledger.held == 0 && ledger.owners.is_empty(), "{ledger:?}");
        grants
    }

    #[test]
    fn owners_get_their_shares() {
        for (rule, limits, events, grants) in [
            ("in rotation", [1, 0, 1, 9], "aaaabbcAABCAB", "aabcaba"),
            ("the fewest first", [3, 0, 3, 9], "aaaaabA", "aaab"),
            ("a limit for each", [9, 0, 2, 9], "aaabA", "aaba"),
            ("one of the reserve", [2, 2, 9, 9], "aaabbcd", "aabc"),
            ("a queue for each", [1, 0, 1, 1], "aaab", "a!"),
            ("no queue", [1, 0, 1, 0], "abAb", "a!b"),
            ("a waiter leaves", [1, 0, 1, 9], "ab-cA", "ac"),
        ] {
            assert_eq!(play(limits, events), grants, "{rule}");
        }
    }
}
