//! Decides which queue of ready tasks runs next.
//!
//! Each queue has a virtual time: how long it has run, divided by its shares. The queue with the
//! earliest virtual time runs. So busy queues divide the CPU by their shares, and none starves.

use std::collections::VecDeque;
use std::time::Duration;

/// Keeps the division by the shares exact enough. A `u128` does not overflow with it.
const SCALE: u128 = 1_000;

struct RunQueue<T> {
    ready: VecDeque<T>,
    shares: u128,
    virtual_time: u128,
}

pub(super) struct RunQueues<T> {
    queues: Vec<RunQueue<T>>,
    /// The virtual time of the last chosen queue. A queue that was idle continues from here, or it
    /// could keep the CPU for as long as it has been idle.
    floor: u128,
}

impl<T> RunQueues<T> {
    pub(super) fn new(shares: &[usize]) -> RunQueues<T> {
        let queue = |shares: &usize| RunQueue {
            ready: VecDeque::new(),
            shares: *shares as u128,
            virtual_time: 0,
        };
        RunQueues {
            queues: shares.iter().map(queue).collect(),
            floor: 0,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.queues.iter().all(|queue| queue.ready.is_empty())
    }

    pub(super) fn len_of(&self, queue: usize) -> usize {
        self.queues[queue].ready.len()
    }

    pub(super) fn push(&mut self, queue: usize, task: T) {
        let queue = &mut self.queues[queue];
        queue.virtual_time = queue.virtual_time.max(self.floor);
        queue.ready.push_back(task);
    }

    pub(super) fn pop(&mut self, queue: usize) -> Option<T> {
        self.queues[queue].ready.pop_front()
    }

    /// The queue that runs next, if any has a task. The first of equal ones wins.
    pub(super) fn choose(&mut self) -> Option<usize> {
        let all = self.queues.iter().enumerate();
        let busy = all.filter(|(_, queue)| !queue.ready.is_empty());
        let (index, queue) = busy.min_by_key(|(_, queue)| queue.virtual_time)?;
        self.floor = queue.virtual_time;
        Some(index)
    }

    /// Records that a queue has run.
    pub(super) fn charge(&mut self, queue: usize, time: Duration) {
        let queue = &mut self.queues[queue];
        queue.virtual_time += time.as_nanos() * SCALE / queue.shares;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Runs slices of a millisecond, with tasks that never end. Counts those of each queue.
    fn run(queues: &mut RunQueues<()>, slices: usize) -> [usize; 3] {
        let mut counts = [0; 3];
        for _ in 0..slices {
            let queue = queues.choose().unwrap();
            queues.charge(queue, Duration::from_millis(1));
            counts[queue] += 1;
        }
        counts
    }

    #[test]
    fn busy_queues_divide_the_time_by_their_shares() {
        let mut queues = RunQueues::new(&[1_000, 100, 20]);
        assert_eq!(queues.choose(), None);
        (0..3).for_each(|queue| queues.push(queue, ()));
        assert_eq!(run(&mut queues, 1_120), [1_000, 100, 20]);
    }

    #[test]
    fn an_idle_queue_saves_up_no_time() {
        // Proves it for both directions: the foreground comes at once and does not keep the CPU,
        // and the background gets no more than its share.
        let mut queues = RunQueues::new(&[1_000, 100, 20]);
        queues.push(1, ());
        assert_eq!(run(&mut queues, 500), [0, 500, 0]);
        queues.push(0, ());
        assert_eq!(run(&mut queues, 11), [11, 0, 0]);
        assert_eq!(run(&mut queues, 110), [100, 10, 0]);
        queues.push(2, ());
        assert_eq!(run(&mut queues, 112), [100, 10, 2]);
    }
}
