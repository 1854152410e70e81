//! The longest lease that a node of the cluster may hold.
//!
//! A controller grants leases as long as its own `cluster.session_timeout_ms`. While that setting
//! changes node by node, the next controller and the leaders of partitions may have a shorter one.
//! They must still wait for the longer leases to end.

use std::time::Duration;

use rkyv::{Archive, Deserialize, Serialize};

use crate::{Change, Decide, Image, NodeFile, Record, Refusal};

/// The length if there is no record. This is the default session timeout, so most clusters never
/// write a record.
const UNRECORDED_MS: u64 = 1_000;
/// The key of the only record.
const KEY: u8 = 0;

/// The length of the longest lease. The type is both the record and the command that replaces it.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct LongestLease {
    length_ms: u64,
}

impl LongestLease {
    /// The record for leases of this length.
    pub fn of(length: Duration) -> LongestLease {
        let length_ms = u64::try_from(length.as_millis()).unwrap_or(u64::MAX);
        LongestLease { length_ms }
    }
}

impl Record for LongestLease {
    type Key = u8;
}

impl Decide for LongestLease {
    const MAY_REPEAT: bool = true;

    fn decide(&self, _: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        Ok(vec![Change::put(KEY, self.clone())])
    }
}

impl Image {
    /// The longest lease that a node may hold.
    pub fn longest_lease(&self) -> Duration {
        let record = self.table::<LongestLease>().get(&KEY);
        let length_ms = record.map_or(UNRECORDED_MS, |record| record.length_ms);
        Duration::from_millis(length_ms)
    }
}

#[cfg(test)]
impl crate::derived::Golden for LongestLease {
    const BYTES: &'static [u8] = b"\x1e\x00\x08\x00\x00\x00\x10\x27\x00\x00\x00\x00\x00\x00";

    fn sample() -> Self {
        LongestLease::of(Duration::from_secs(10))
    }
}

#[cfg(test)]
impl crate::derived::Golden for crate::Edit<LongestLease> {
    const BYTES: &'static [u8] =
        b"\x82\x00\x0a\x00\x00\x00\x00\x01\x10\x27\x00\x00\x00\x00\x00\x00";

    fn sample() -> Self {
        crate::Edit {
            key: KEY,
            record: Some(LongestLease::of(Duration::from_secs(10))),
        }
    }
}
