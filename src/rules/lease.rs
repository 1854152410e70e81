//! How long a node can be sure that no other node has taken over its partitions.
//!
//! The controller answers a heartbeat with a grant: it will not take the node out of service until
//! one session after the heartbeat was sent. The grant counts once the node knows everything that
//! the controller had decided before (Gray and Cheriton, "Leases", 1989). All times are on the
//! node's own clock.

use std::collections::VecDeque;
use std::time::Duration;

use streambus_planted as planted;

/// How long a node works on after its lease has ended. By default the election of a controller
/// takes about a second, and producers should not notice it.
const DOUBT_MAX: Duration = Duration::from_secs(2);
/// A node that has outlived most voters alternates between giving no metadata and giving its own.
/// A firewall that refuses connections looks the same to it, and clients must leave it then: they
/// do in the first phase, which is long enough for several of their attempts.
const HIDES_FOR: Duration = Duration::from_secs(2);
const SHOWS_FOR: Duration = Duration::from_secs(3);
/// The time between two heartbeats while the controller's session is unknown: the default.
const FIRST_PACE: Duration = Duration::from_millis(100);
/// The least time between two heartbeats that a grant can cause: a quarter of the shortest session.
const PACE_MIN: Duration = Duration::from_millis(25);
/// The most grants that wait for metadata. Older ones have expired anyway.
const WAITING_MAX: usize = 64;

/// How sure a node is that it still leads its partitions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Certainty {
    /// Others have probably taken over. The node appends nothing.
    CutOff,
    /// The node does only what other replicas must confirm, and serves records that are committed.
    InDoubt,
    /// The node may also acknowledge records alone, and say where a log ends.
    Sure,
}

/// The end of a node's lease. The default is none at all.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Lease {
    end: Option<Duration>,
    /// Whether half of the voters or more refuse connections, so that nobody can take over.
    is_majority_down: bool,
}

impl Lease {
    /// A lease that ends at this time.
    pub fn until(end: Duration) -> Lease {
        Lease {
            end: Some(end),
            is_majority_down: false,
        }
    }

    /// The same lease of a node that finds half of the voters or more down.
    #[must_use]
    pub fn with_majority_down(self) -> Lease {
        Lease {
            is_majority_down: true,
            ..self
        }
    }

    /// Whether the node is cut off because the other voters have ended, not because it is isolated.
    pub fn is_survivor(self, now: Duration) -> bool {
        self.is_majority_down && self.certainty(now) == Certainty::CutOff
    }

    /// Whether a survivor tells clients where partitions are, so that they can read from it.
    pub fn survivor_shows_metadata(self, now: Duration) -> bool {
        let Some(end) = self.end.filter(|_| self.is_survivor(now)) else {
            return false;
        };
        let cut_off_for = now.saturating_sub(end.saturating_add(DOUBT_MAX));
        cut_off_for.as_millis() % (HIDES_FOR + SHOWS_FOR).as_millis() >= HIDES_FOR.as_millis()
    }

    /// What the lease allows now.
    pub fn certainty(self, now: Duration) -> Certainty {
        if planted::on("lease-never-ends") && self.end.is_some() {
            return Certainty::Sure;
        }
        match self.end {
            Some(end) if now < end => Certainty::Sure,
            Some(end) if now < end.saturating_add(DOUBT_MAX) => Certainty::InDoubt,
            _ => Certainty::CutOff,
        }
    }
}

/// How often a node sends heartbeats. Its own setting is not enough: while an operator raises the
/// timeouts node by node, the controller may still have a much shorter session.
#[derive(Debug, Clone, Copy, Default)]
pub struct HeartbeatPace {
    /// The controller's session, as far as its last grant shows. A late grant shows less.
    session: Option<Duration>,
}

impl HeartbeatPace {
    /// A grant has arrived. `sent` is the time of the latest heartbeat.
    pub fn granted(&mut self, sent: Duration, until: Duration) {
        self.session = Some(until.saturating_sub(sent));
    }

    /// The time between two heartbeats. `own` is the node's setting.
    pub fn every(self, own: Duration) -> Duration {
        let needed = self.session.map(|session| (session / 4).max(PACE_MIN));
        own.min(needed.unwrap_or(FIRST_PACE))
    }
}

/// The grants that a node has received.
#[derive(Debug, Default)]
pub struct Grants {
    valid: Lease,
    /// Each with the index of the metadata that it waits for.
    waiting: VecDeque<(u64, Lease)>,
}

impl Grants {
    /// The controller has granted a lease when its metadata had this index.
    pub fn granted(&mut self, index: u64, lease: Lease) {
        if self.waiting.len() == WAITING_MAX {
            self.waiting.pop_front();
        }
        self.waiting.push_back((index, lease));
    }

    /// The lease of a node whose cores have absorbed the metadata up to this index.
    pub fn lease(&mut self, absorbed: u64) -> Lease {
        let due = self.waiting.iter().filter(|(index, _)| *index <= absorbed);
        self.valid = due.fold(self.valid, |best, (_, lease)| best.max(*lease));
        self.waiting.retain(|(index, _)| *index > absorbed);
        self.valid
    }
}

#[cfg(test)]
mod tests {
    use super::Certainty::{CutOff, InDoubt, Sure};
    use super::*;

    #[test]
    fn a_grant_counts_once_its_metadata_is_there() {
        // Each row: a grant with its index and end, the absorbed index, the time, and the result.
        let mut grants = Grants::default();
        let table = [
            (None, 0, 0, CutOff),
            (Some((5, 1_000)), 4, 10, CutOff),
            (None, 5, 20, Sure),
            (Some((5, 500)), 5, 999, Sure),
            (Some((9, 3_500)), 8, 1_000, InDoubt),
            (None, 8, 3_000, CutOff),
            (None, 9, 3_000, Sure),
        ];
        for (step, (grant, absorbed, now_ms, expected)) in table.into_iter().enumerate() {
            if let Some((index, end_ms)) = grant {
                grants.granted(index, Lease::until(Duration::from_millis(end_ms)));
            }
            let found = grants
                .lease(absorbed)
                .certainty(Duration::from_millis(now_ms));
            assert_eq!(found, expected, "step {step}");
        }
    }

    #[test]
    fn heartbeats_fit_the_session_of_the_controller() {
        // Each row, in milliseconds: the node's setting, the length of a grant, and the pace.
        let ms = Duration::from_millis;
        for (own, granted, expected) in [
            (100, None, 100),
            (10, None, 10),
            (2_000, None, 100),
            (100, Some(1_000), 100),
            (2_000, Some(1_000), 250),
            (2_000, Some(10_000), 2_000),
            (100, Some(0), 25),
        ] {
            let mut pace = HeartbeatPace::default();
            if let Some(length) = granted {
                pace.granted(ms(7_000), ms(7_000 + length));
            }
            assert_eq!(pace.every(ms(own)), ms(expected), "{own} {granted:?}");
        }
    }

    #[test]
    fn only_a_survivor_shows_its_metadata_and_only_at_times() {
        let isolated = Lease::until(Duration::from_secs(1));
        let shown = |lease: Lease| -> Vec<u64> {
            let shows = |second: &u64| lease.survivor_shows_metadata(Duration::from_secs(*second));
            (0..14).filter(shows).collect()
        };
        assert_eq!(shown(isolated.with_majority_down()), [5, 6, 7, 10, 11, 12]);
        assert!(shown(isolated).is_empty());
        assert!(shown(Lease::default().with_majority_down()).is_empty());
    }
}
