//! What a node learns from its pings: whom it does not reach, and what is slower than its peers.
//!
//! Pings are counted, not timed. So a node that was frozen does not blame the others.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The time between two pings.
pub const PING_EVERY: Duration = Duration::from_millis(500);
/// A link is broken after this many pings without an answer. A dead node is fenced sooner.
const MISSED_MAX: u32 = 6;
/// It works again after this many with an answer. So a link that flaps moves no leaders back.
const ANSWERED_MIN: u32 = 20;
/// An outlier is judged by the median of this many pings, which is half a minute.
const SAMPLES: usize = 60;
/// It takes this much longer than the best of its peers, and this many times as long.
const EXCESS_MIN: Duration = Duration::from_millis(20);
const TIMES_MIN: u32 = 3;

/// The last times of one kind.
#[derive(Debug, Default)]
struct Samples(VecDeque<Duration>);

impl Samples {
    fn push(&mut self, time: Duration) {
        if self.0.len() == SAMPLES {
            self.0.pop_front();
        }
        self.0.push_back(time);
    }

    /// `None` until there are enough.
    fn median(&self) -> Option<Duration> {
        let mut times = Vec::from(self.0.clone());
        (times.len() == SAMPLES).then(|| *times.select_nth_unstable(SAMPLES / 2).1)
    }
}

#[derive(Debug, Default)]
struct Link {
    /// The pings since the last answer, and the answers since pings were last missed.
    missed: u32,
    answered: u32,
    is_broken: bool,
    round_trips: Samples,
    commits: Samples,
}

/// Something that has delayed commits for long.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Outlier<N> {
    /// The own disk, by this time.
    Disk(Duration),
    /// The link to this node, by this time.
    Link(N, Duration),
}

/// The links of one node. `N` identifies another node.
#[derive(Debug)]
pub struct Links<N> {
    links: BTreeMap<N, Link>,
    commits: Samples,
}

impl<N> Default for Links<N> {
    fn default() -> Links<N> {
        Links {
            links: BTreeMap::new(),
            commits: Samples::default(),
        }
    }
}

impl<N: Copy + Ord> Links<N> {
    /// These nodes get a ping now, and all others are forgotten. `commit` is how long the own disk
    /// takes.
    pub fn ping(&mut self, nodes: &[N], commit: Duration) {
        self.commits.push(commit);
        self.links.retain(|node, _| nodes.contains(node));
        for node in nodes {
            let link = self.links.entry(*node).or_default();
            link.is_broken |= link.missed >= MISSED_MAX;
            link.missed = link.missed.saturating_add(1);
        }
    }

    /// A node has answered, and has said how long its disk takes.
    pub fn answered(&mut self, node: N, round_trip: Duration, commit: Duration) {
        let Some(link) = self.links.get_mut(&node) else {
            return;
        };
        let is_steady = std::mem::take(&mut link.missed) <= 2;
        link.answered = if is_steady {
            link.answered.saturating_add(1)
        } else {
            0
        };
        link.is_broken &= link.answered < ANSWERED_MIN;
        link.round_trips.push(round_trip);
        link.commits.push(commit);
    }

    /// The nodes that do not answer, in order.
    pub fn unreached(&self) -> Vec<N> {
        let links = self.links.iter();
        let broken = links.filter_map(|(node, link)| link.is_broken.then_some(*node));
        broken.collect()
    }

    /// The own disk and the links, as far as they are much slower than the best of their kind.
    pub fn outliers(&self) -> Vec<Outlier<N>> {
        let working = || self.links.iter().filter(|(_, link)| !link.is_broken);
        let excess = |own: Option<Duration>, best: Option<Duration>| {
            let own = own?;
            let best = best?;
            let excess = own.saturating_sub(best);
            (excess >= EXCESS_MIN && own / TIMES_MIN >= best).then_some(excess)
        };
        let best = working().filter_map(|(_, it)| it.commits.median()).min();
        // A disk that is full takes forever, and has a report of its own.
        let own = self.commits.median().filter(|time| time.as_secs() < 3_600);
        let disk = excess(own, best).map(Outlier::Disk);
        let best = working()
            .filter_map(|(_, it)| it.round_trips.median())
            .min();
        let links = working().filter_map(|(node, link)| {
            excess(link.round_trips.median(), best).map(|time| Outlier::Link(*node, time))
        });
        disk.into_iter().chain(links).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const fn ms(count: u64) -> Duration {
        Duration::from_millis(count)
    }

    /// Node 1 answers each ping, and node 2 those with a `+`.
    fn unreached_after(answers: &str) -> Vec<u8> {
        let mut links = Links::default();
        for answer in answers.chars() {
            links.ping(&[1, 2], ms(1));
            links.answered(1, ms(1), ms(1));
            if answer == '+' {
                links.answered(2, ms(1), ms(1));
            }
        }
        links.unreached()
    }

    #[test]
    fn a_link_breaks_soon_and_mends_late() {
        let down = "-".repeat(7);
        let up = "+".repeat(20);
        for (answers, is_broken) in [
            ("------".to_owned(), false),
            ("-----+-----+-----".to_owned(), false),
            (down.clone(), true),
            (format!("{down}{up}"), true),
            (format!("{down}{up}+"), false),
            (format!("{down}{up}---{up}"), true),
            (format!("{up}+{down}+"), true),
        ] {
            let expected = Vec::from_iter(is_broken.then_some(2));
            assert_eq!(unreached_after(&answers), expected, "{answers}");
        }
    }

    #[test]
    fn a_node_that_gets_no_pings_is_forgotten() {
        let mut links = Links::default();
        (0..9).for_each(|_| links.ping(&[1], ms(1)));
        assert_eq!(links.unreached(), [1]);
        links.ping(&[], ms(1));
        links.ping(&[1], ms(1));
        assert!(links.unreached().is_empty());
    }

    #[test]
    fn only_what_lasts_and_stands_out_is_an_outlier() {
        // The pings, and of each: the own commit, the round trips of two links, their commits.
        let table = [
            (60, [1, 1, 51, 1, 1], &[Outlier::Link(2, ms(50))][..]),
            (59, [1, 1, 51, 1, 1], &[]),
            (60, [51, 1, 1, 1, 51], &[Outlier::Disk(ms(50))]),
            (60, [1, 1, 15, 1, 1], &[]),
            (60, [1, 50, 90, 1, 1], &[]),
            (60, [50, 1, 1, 50, 50], &[]),
            (60, [u64::MAX, 1, 1, 1, 1], &[]),
        ];
        for (pings, times, expected) in table {
            let mut links = Links::default();
            let times = times.map(ms);
            for _ in 0..pings {
                links.ping(&[1, 2], times[0]);
                links.answered(1, times[1], times[3]);
                links.answered(2, times[2], times[4]);
            }
            assert_eq!(links.outliers(), expected, "{times:?}");
        }
    }
}
