//! Holds commits for a cut, in all partitions of this core.

use std::rc::Rc;

use streambus_broker_shard::remote_asks::CutStep;
use streambus_rules::transactions::{HOLD_MAX, Moment, TransactionOutcome, Transactions};
use streambus_shards::timeout;

use super::TransactionCoordinator;

impl TransactionCoordinator {
    /// Returns the partitions in which the step has succeeded.
    pub(super) async fn step_cut(&self, step: CutStep) -> Vec<i32> {
        match step {
            CutStep::Probe(topics) => {
                let topics = topics.names();
                self.partitions_where(|rules, moment| rules.may_hold(&topics, moment.now_ms))
            }
            CutStep::Hold(cut, topics) => {
                let topics = topics.names();
                self.partitions_where(|rules, moment| {
                    rules.hold(cut, &topics, moment);
                    true
                });
                // After the time, the holds have ended, and none counts as drained.
                let _ = timeout(HOLD_MAX, self.await_markers(cut)).await;
                self.partitions_where(|rules, _| rules.is_drained(cut) == Some(true))
            }
            CutStep::Release(cut) => self.partitions_where(|rules, _| rules.release(cut)),
            CutStep::ReadGroups(_) | CutStep::ReadEnds(_) => Vec::new(),
        }
    }

    async fn await_markers(&self, cut: u64) {
        loop {
            let came = self.markers_came.notified();
            let waiting = self.partitions_where(|rules, _| rules.is_drained(cut) == Some(false));
            if waiting.is_empty() {
                return;
            }
            came.await;
        }
    }

    /// Calls `act` for each partition whose state is loaded. Returns those for which it returns
    /// `true`, and that no other core can lead by now.
    fn partitions_where(&self, act: impl Fn(&mut Transactions, &Moment<'_>) -> bool) -> Vec<i32> {
        let mut runtimes: Vec<_> = {
            let led = self.runtimes.borrow();
            led.values().map(|led| Rc::clone(&led.runtime)).collect()
        };
        runtimes.sort_unstable_by_key(|runtime| runtime.log().key());
        let mut indexes = Vec::new();
        for runtime in runtimes {
            let mut has_succeeded = false;
            runtime.tell(|rules| {
                rules.turn(|transactions, moment| {
                    has_succeeded = act(transactions, moment);
                    TransactionOutcome::default()
                })
            });
            if has_succeeded && runtime.log().is_current() {
                indexes.push(runtime.log().key().index);
            }
        }
        indexes
    }
}
