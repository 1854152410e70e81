//! Lets a sequence number order rows where a time could. `task/sequence.rs` runs it.

use super::Planner;
use crate::expr::{Expr, Leaf, Op};
use crate::plan::{Analytic, Exit, Grouping, Keep, Operator, Scope, Stage};

impl Planner {
    /// Returns whether it has changed the plan. A query that measures a length of time has said
    /// that its numbers are times.
    pub(super) fn allow_sequences(&mut self) -> bool {
        let measures = |stage: &Stage| {
            stage.windows.is_some()
                || match &stage.operator {
                    Operator::Join(_) | Operator::Lookup(_) => true,
                    Operator::Aggregate(grouping, _) => *grouping != Grouping::Running,
                    Operator::Over(over) => over
                        .calls
                        .iter()
                        .any(|it| matches!(it, Analytic::Range(_, Some(_)))),
                    Operator::Deduplicate(..) => self.options.expiry.is_some(),
                    _ => false,
                }
        };
        let sorts = |stage: &Stage| match &stage.operator {
            Operator::Over(over) => over.scope == Scope::Time,
            other => matches!(other, Operator::Deduplicate(Keep::Earliest, _)),
        };
        if self.stages.iter().any(measures) || !self.stages.iter().any(sorts) {
            return false;
        }
        for stage in 0..self.stages.len() {
            if let Some(timestamp) = self.of_record(stage, &Leaf::Timestamp)
                && let Exit::Shuffle(shuffle) = &mut self.stages[stage].exit
                && let Some(timing) = &mut shuffle.timing
                && timing.clock != timestamp
            {
                timing.clock =
                    Expr::Node(Op::TimeOfSequence, vec![timing.clock.clone(), timestamp]);
            }
        }
        true
    }
}
