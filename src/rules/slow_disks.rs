//! Finds nodes whose disks are much slower than the others. Each record with `acks=all` waits for
//! the slowest replica in sync, so one such disk slows the whole cluster.

use std::collections::BTreeMap;
use std::time::Duration;

/// A disk is slow if a sync takes longer than this, and [`TIMES_THE_MEDIAN`] of the others.
const SYNC_MAX: Duration = Duration::from_millis(200);
const TIMES_THE_MEDIAN: u32 = 10;
/// How long a disk must be slow before it counts as slow.
const SLOW_FOR: Duration = Duration::from_secs(5);
/// The syncs of a slow disk vary. Fast ones for less than this do not interrupt [`SLOW_FOR`].
const DIP_MAX: Duration = Duration::from_secs(1);
/// How long it must be fast before it counts as fast again.
const FAST_FOR: Duration = Duration::from_mins(1);

#[derive(Debug)]
struct Disk {
    sync: Duration,
    reported: Duration,
    is_slow: bool,
    /// When `is_slow` last changed.
    since: Duration,
}

/// What nodes have reported of their disks. `N` identifies a node.
#[derive(Debug)]
pub struct SlowDisks<N> {
    disks: BTreeMap<N, Disk>,
    /// Whether a disk is compared with the fastest other one, and not with their median.
    takes_fastest: bool,
}

impl<N> Default for SlowDisks<N> {
    fn default() -> SlowDisks<N> {
        SlowDisks {
            disks: BTreeMap::new(),
            takes_fastest: false,
        }
    }
}

impl<N: Copy + Ord> SlowDisks<N> {
    /// For the disks of one node. Most of them may be full, and the rest should still get work.
    pub fn of_one_node() -> SlowDisks<N> {
        SlowDisks {
            takes_fastest: true,
            ..SlowDisks::default()
        }
    }

    /// A node reports how long its syncs take. Returns whether its disk is slow, once that has been
    /// the same for long enough.
    pub fn reported(&mut self, node: N, sync: Duration, now: Duration) -> Option<bool> {
        self.disks
            .retain(|_, disk| now.saturating_sub(disk.reported) < SLOW_FOR);
        let is_slow = sync > SYNC_MAX
            && self
                .median_without(node)
                .is_some_and(|median| sync / TIMES_THE_MEDIAN > median);
        let was_just_slow =
            |disk: &Disk| disk.is_slow && now.saturating_sub(disk.reported) < DIP_MAX;
        if !is_slow && self.disks.get(&node).is_some_and(was_just_slow) {
            return None;
        }
        let same = self.disks.get(&node).filter(|disk| disk.is_slow == is_slow);
        let since = same.map_or(now, |disk| disk.since);
        self.disks.insert(
            node,
            Disk {
                sync,
                reported: now,
                is_slow,
                since,
            },
        );
        let needed = if is_slow { SLOW_FOR } else { FAST_FOR };
        // A disk does not become fast because others become slow.
        let is_clear = is_slow || sync <= SYNC_MAX;
        (is_clear && now.saturating_sub(since) >= needed).then_some(is_slow)
    }

    fn median_without(&self, node: N) -> Option<Duration> {
        let others = self.disks.iter().filter(|(other, _)| **other != node);
        let mut syncs: Vec<Duration> = others.map(|(_, disk)| disk.sync).collect();
        syncs.sort_unstable();
        let at = if self.takes_fastest {
            0
        } else {
            syncs.len() / 2
        };
        syncs.get(at).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn single_fast_syncs_do_not_hide_a_slow_disk() {
        let mut disks = SlowDisks::default();
        let found = (0..100).find(|tenths| {
            let now = Duration::from_millis(tenths * 100);
            let sync = Duration::from_millis(if tenths % 10 == 9 { 100 } else { 500 });
            disks.reported(1, Duration::from_millis(1), now);
            disks.reported(0, sync, now) == Some(true)
        });
        assert_eq!(found, Some(50));
    }

    #[test]
    fn a_disk_is_slow_beside_others_and_for_a_while() {
        // Each row: for how many seconds a node and two others report, their syncs in milliseconds,
        // and the last verdict.
        let mut disks = SlowDisks::default();
        let mut now = Duration::ZERO;
        let table = [
            (10, 200, 1, None),
            (70, 500, 50, None),
            (5, 500, 1, None),
            (1, 1, 1, None),
            (6, 500, 1, Some(true)),
            (60, 1, 1, None),
            (1, 1, 1, Some(false)),
        ];
        for (step, (seconds, own_ms, others_ms, expected)) in table.into_iter().enumerate() {
            let mut verdict = None;
            for _ in 0..seconds {
                now += Duration::from_secs(1);
                for (node, ms) in [(1, others_ms), (2, others_ms), (0, own_ms)] {
                    verdict = disks.reported(node, Duration::from_millis(ms), now);
                }
            }
            assert_eq!(verdict, expected, "step {step}");
        }
    }
}
