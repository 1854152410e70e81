//! Counts the groups of a core by state, and their members, for the metrics.

use std::rc::Rc;

use streambus_broker_shard::gauge;
use streambus_storage::PartitionKey;
use streambus_telemetry::{CoordinatorMetrics, GROUP_STATES};

use super::groups::GroupRules;
use super::runtime::CoordinatorRuntime;

/// The groups and members that one step looks at, about 100 µs. A core with more of them shows a
/// new count after several steps.
const STEP_COST_MAX: usize = 4_000;

/// A count in progress.
#[derive(Default)]
pub(super) struct GroupCensus {
    groups: [u64; GROUP_STATES.len()],
    members: u64,
    /// The last group that was counted, with its partition.
    last: Option<(PartitionKey, Rc<str>)>,
}

impl GroupCensus {
    /// Continues the count. Shows it once it is complete, and begins again at the next step.
    /// `runtimes` are in the order of their partitions.
    pub(super) fn step(
        &mut self,
        runtimes: &[Rc<CoordinatorRuntime<GroupRules>>],
        metrics: &CoordinatorMetrics,
    ) {
        let last = self.last.take();
        let mut cost = 0;
        for runtime in runtimes {
            let key = runtime.log().key();
            let after = match &last {
                Some((done, _)) if key < *done => continue,
                Some((done, group)) if key == *done => Some(&**group),
                _ => None,
            };
            let stopped_at = runtime.look(|rules| {
                let mut groups = rules.groups.summaries(after);
                groups.find_map(|(id, state, members)| {
                    self.add(state, members);
                    cost += 1 + members;
                    (cost >= STEP_COST_MAX).then(|| Rc::clone(id))
                })
            });
            // A partition that is still loading has no groups.
            if let Ok(Some(id)) = stopped_at {
                self.last = Some((key, id));
                return;
            }
        }
        let complete = std::mem::take(self);
        for (metric, count) in metrics.groups.iter().zip(complete.groups) {
            metric.set(gauge(count));
        }
        metrics.members.set(gauge(complete.members));
    }

    fn add(&mut self, state: &str, members: usize) {
        let place = GROUP_STATES.iter().position(|known| *known == state);
        debug_assert!(place.is_some(), "{state} has no series");
        if let Some(place) = place {
            self.groups[place] += 1;
        }
        self.members += members as u64;
    }
}
