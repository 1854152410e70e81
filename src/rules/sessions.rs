//! Which nodes the controller still hears from.

use std::collections::BTreeMap;
use std::time::Duration;

/// The last sign of life of each node. `N` identifies a node.
///
/// A new controller begins with an empty list. A node that it has never heard from gets a full
/// session from the first look at it, because its last heartbeat went to another controller.
#[derive(Debug)]
pub struct Sessions<N> {
    timeout: Duration,
    heard: BTreeMap<N, Duration>,
}

impl<N: Copy + Ord> Sessions<N> {
    /// A node is silent if nothing was heard of it for `timeout`.
    pub fn new(timeout: Duration) -> Sessions<N> {
        Sessions {
            timeout,
            heard: BTreeMap::new(),
        }
    }

    /// Replaces the timeout, also for the silence so far.
    pub fn set_timeout(&mut self, timeout: Duration) {
        self.timeout = timeout;
    }

    /// A heartbeat of a node has arrived.
    pub fn heard(&mut self, node: N, now: Duration) {
        self.heard.insert(node, now);
    }

    /// The controller stood still for so long. Nodes are not to blame for that silence.
    pub fn stood_still(&mut self, time: Duration) {
        self.heard.values_mut().for_each(|heard| *heard += time);
    }

    /// Whether nothing was heard of a node for so long.
    pub fn is_quiet(&self, node: N, now: Duration, least: Duration) -> bool {
        let heard = self.heard.get(&node);
        heard.is_none_or(|heard| now.saturating_sub(*heard) >= least)
    }

    /// Those of the given nodes that are silent.
    pub fn silent(&mut self, nodes: impl Iterator<Item = N>, now: Duration) -> Vec<N> {
        let is_silent = |node: &N| {
            let heard = *self.heard.entry(*node).or_insert(now);
            now.saturating_sub(heard) >= self.timeout
        };
        nodes.filter(is_silent).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_of_the_controller_silences_nobody() {
        let seconds = Duration::from_secs;
        let mut sessions = Sessions::new(seconds(1));
        sessions.heard(7, seconds(0));
        sessions.stood_still(seconds(5));
        assert!(sessions.silent([7].into_iter(), seconds(5)).is_empty());
        assert_eq!(sessions.silent([7].into_iter(), seconds(6)), [7]);
    }

    #[test]
    fn a_silent_node_is_distinguished_from_one_that_was_never_heard() {
        // Proves who is silent at each time, in seconds: node 1 sends heartbeats until 3, node 2
        // never sends any, and node 3 is only looked at from 4 on.
        let mut sessions = Sessions::new(Duration::from_secs(2));
        let table: [(u64, &[u8], &[u8]); 6] = [
            (0, &[1, 2], &[]),
            (1, &[1, 2], &[]),
            (2, &[1, 2], &[2]),
            (4, &[1, 2, 3], &[2]),
            (5, &[1, 2, 3], &[1, 2]),
            (6, &[1, 3], &[1, 3]),
        ];
        for (second, nodes, silent) in table {
            let now = Duration::from_secs(second);
            if second <= 3 {
                sessions.heard(1, now);
            }
            if second == 2 {
                sessions.heard(1, Duration::from_secs(3));
            }
            assert!(sessions.is_quiet(9, now, Duration::from_secs(1)));
            let is_quiet = sessions.is_quiet(1, now, Duration::from_secs(1));
            assert_eq!(is_quiet, second > 3, "{second}");
            assert_eq!(
                sessions.silent(nodes.iter().copied(), now),
                silent,
                "{second}"
            );
        }
    }
}
