//! The sends that wait. Those of one topic take their turns in the order of their first polls.

use std::collections::BTreeMap;
use std::task::Waker;

use crate::error::ClientError;

#[derive(Debug, Default)]
struct SendQueue {
    /// By their tickets. Each stands for a future that the application holds.
    wakers: BTreeMap<u64, Option<Waker>>,
    /// When the first of them was last polled, or became the first.
    polled_ms: u64,
}

#[derive(Debug, Default)]
pub(super) struct WaitingSends {
    queues: BTreeMap<String, SendQueue>,
    tickets: u64,
    /// How long the first send of a topic may keep the others waiting without being polled.
    pub(super) patience_ms: u64,
}

impl WaitingSends {
    pub(super) fn has(&self, topic: &str) -> bool {
        self.queues.contains_key(topic)
    }

    /// Returns a ticket behind all others.
    pub(super) fn join(&mut self, topic: &str, now_ms: u64) -> u64 {
        self.tickets += 1;
        let queue = self
            .queues
            .entry(topic.to_owned())
            .or_insert_with(|| SendQueue {
                polled_ms: now_ms,
                ..SendQueue::default()
            });
        queue.wakers.insert(self.tickets, None);
        self.tickets
    }

    /// Whether it is the turn of this ticket. Its waker is kept either way.
    pub(super) fn poll(
        &mut self,
        (topic, ticket): (&str, u64),
        waker: &Waker,
        now_ms: u64,
    ) -> Result<bool, ClientError> {
        let queue = self
            .queues
            .get_mut(topic)
            .expect("a ticket keeps its queue");
        queue.wakers.insert(ticket, Some(waker.clone()));
        let is_first = queue.wakers.keys().next() == Some(&ticket);
        if is_first {
            queue.polled_ms = now_ms;
        } else if now_ms.saturating_sub(queue.polled_ms) > self.patience_ms {
            let why =
                "an earlier send is neither polled nor dropped, and this one must not pass it";
            return Err(ClientError::GaveUp(format!("topic {topic}: {why}")));
        }
        Ok(is_first)
    }

    pub(super) fn leave(&mut self, (topic, ticket): (&str, u64), now_ms: u64) {
        let queue = self
            .queues
            .get_mut(topic)
            .expect("a ticket keeps its queue");
        queue.wakers.remove(&ticket);
        match queue.wakers.iter_mut().next() {
            Some((next, waker)) if *next > ticket => {
                queue.polled_ms = now_ms;
                waker.take().into_iter().for_each(Waker::wake);
            }
            Some(_) => {}
            None => drop(self.queues.remove(topic)),
        }
    }

    /// Lets the first send of each topic try again.
    pub(super) fn wake(&mut self, now_ms: u64) {
        for queue in self.queues.values_mut() {
            let is_stuck = now_ms.saturating_sub(queue.polled_ms) > self.patience_ms;
            let wakers = queue
                .wakers
                .values_mut()
                .take(if is_stuck { usize::MAX } else { 1 });
            wakers.filter_map(Option::take).for_each(Waker::wake);
        }
    }
}
