//! Tells the coordinator whether records wait here for a member that is fetching from another
//! broker.

use std::time::Duration;

use streambus_shards::sync::any;
use streambus_shards::{now, timeout, yield_if_needed};
use streambus_storage::PartitionKey;

use super::LedGroup;
use super::partition::LedShare;
use crate::waiters::End;

/// A watch ends after this time if one of its partitions is not open. The next watch tries to open
/// the partition again.
const REOPEN_AFTER: Duration = Duration::from_millis(200);

impl LedGroup {
    /// About how many records a member could get now.
    pub(super) fn waiting_records(&self, share: &LedShare) -> i64 {
        let Some(led) = self.led(share).ok().filter(|_| share.writes.may_lend()) else {
            return 0;
        };
        let end = led.end(End::seen_by(self.settings().isolation));
        let state = share.state.borrow();
        state.as_ref().map_or(0, |state| state.waiting(end.0))
    }

    /// A long poll on the backlog of these partitions. Returns a mark once that differs from
    /// `seen`, or after `wait`.
    ///
    /// The mark is the sum of the next offsets of the partitions that have waiting records, so it
    /// changes when any of them is served. `None` means that no records wait.
    pub(crate) async fn watch_backlog(
        &self,
        keys: Vec<PartitionKey>,
        seen: Option<i64>,
        wait: Duration,
    ) -> Option<i64> {
        let mut deadline = now() + wait;
        for key in &keys {
            // The member's fetch reports why a partition does not open.
            let _ = self.open(*key, false);
            yield_if_needed().await;
        }
        loop {
            let mut shares = Vec::new();
            let mut changes = Vec::new();
            let mut mark = None::<i64>;
            for key in &keys {
                shares.extend(self.find_share(*key));
                yield_if_needed().await;
            }
            for share in &shares {
                if self.waiting_records(share) > 0
                    && let Some(next) = share.next_offset()
                {
                    mark = Some(mark.unwrap_or(0).wrapping_add(next));
                    changes.push(share.advanced.notified());
                }
                yield_if_needed().await;
            }
            if mark != seen || now() >= deadline {
                return mark;
            }
            if shares.len() < keys.len() {
                deadline = deadline.min(now() + REOPEN_AFTER);
            }
            let woken = async {
                if mark.is_some() {
                    return any(changes).await;
                }
                let open: Vec<_> = shares.iter().map(|share| share.key).collect();
                self.await_records(&open, 1).await;
            };
            // The loop checks again, whether it was woken or has timed out.
            let _ = timeout(deadline.since(now()), woken).await;
        }
    }
}
