//! Decides when a thread logs that it can't reach another node.

use std::collections::BTreeMap;
use std::time::Duration;

/// A node that restarts is usually back within this time.
const WARN_AFTER: Duration = Duration::from_secs(3);
/// The time between two warnings about one address. An outage also ends after this time without an
/// attempt, because the address is no longer called.
const REPEAT_AFTER: Duration = Duration::from_mins(1);
/// The time between any two warnings. A core may call hundreds of other cores.
const PAUSE: Duration = Duration::from_secs(2);

/// The addresses whose last connection attempt has failed. Times are since the node's start.
#[derive(Debug, Default)]
pub(super) struct Outages {
    by_address: BTreeMap<String, Outage>,
    warned: Option<Duration>,
}

#[derive(Debug)]
struct Outage {
    began: Duration,
    failed: Duration,
    warned: Option<Duration>,
}

impl Outages {
    /// An attempt has failed. Returns the length of the outage if a warning is due.
    pub(super) fn failed(&mut self, address: &str, now: Duration) -> Option<Duration> {
        let since = |then: Duration| now.saturating_sub(then);
        let all = &mut self.by_address;
        all.retain(|_, outage| since(outage.failed) < REPEAT_AFTER);
        let outage = all.entry(address.to_owned()).or_insert(Outage {
            began: now,
            failed: now,
            warned: None,
        });
        outage.failed = now;
        let is_due = since(outage.began) >= WARN_AFTER
            && outage.warned.is_none_or(|at| since(at) >= REPEAT_AFTER)
            && self.warned.is_none_or(|at| since(at) >= PAUSE);
        is_due.then(|| {
            (outage.warned, self.warned) = (Some(now), Some(now));
            since(outage.began)
        })
    }

    /// An attempt has succeeded. Returns whether that ends an outage with a warning.
    pub(super) fn reached(&mut self, address: &str) -> bool {
        let ended = self.by_address.remove(address);
        ended.is_some_and(|outage| outage.warned.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lasting_outage_is_logged_once_a_minute() {
        let mut outages = Outages::default();
        // Each row: the second of a failed attempt, its address, and the length that is logged.
        for (second, address, expected) in [
            (0, "a", None),
            (0, "b", None),
            (0, "once", None),
            (2, "a", None),
            (3, "a", Some(3)),
            (4, "b", None),
            (5, "b", Some(5)),
            (50, "a", None),
            (63, "a", Some(63)),
            (70, "once", None),
        ] {
            let length = outages.failed(address, Duration::from_secs(second));
            assert_eq!(length, expected.map(Duration::from_secs), "at {second}");
        }
        assert!(outages.reached("a"));
        assert!(!outages.reached("once"));
        assert_eq!(outages.failed("a", Duration::from_secs(80)), None);
    }
}
