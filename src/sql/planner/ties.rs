//! Orders rows that a query's own expressions leave equal, however its tasks interleave.

use super::Planner;
use super::relation::upstream;
use crate::expr::{Expr, Leaf};
use crate::plan::{Grouping, Operator};
use crate::values::{Value, edition};

impl Planner {
    /// Values that tell the rows of a stage apart. Before plan version 4, only those of a topic
    /// have them.
    pub(super) fn tie_breakers(&self, stage: usize) -> Vec<Expr> {
        let stage = &self.stages[stage];
        let of_input = |side: usize| self.tie_breakers(stage.inputs[side]);
        let sent = |side: usize| of_input(side).into_iter().map(move |it| upstream(side, it));
        let mut ties = match &stage.operator {
            Operator::Read(_) => [Leaf::Partition, Leaf::Offset].map(Expr::Leaf).into(),
            _ if !edition::is_strict() => Vec::new(),
            Operator::Nothing => Vec::new(),
            Operator::Aggregate(grouping, _) => {
                let start = (*grouping != Grouping::Running).then_some(Leaf::GroupStart);
                let keys = (0..self.stages[stage.inputs[0]].keys().len()).map(Leaf::GroupKey);
                start.into_iter().chain(keys).map(Expr::Leaf).collect()
            }
            Operator::Join(_) => sent(0).chain(sent(1)).collect(),
            Operator::Lookup(_) | Operator::Deduplicate(..) | Operator::Over(_) => {
                sent(0).collect()
            }
            Operator::Union => united(&[of_input(0), of_input(1)]),
        };
        ties.extend((0..stage.unnests.len()).map(|list| Expr::Leaf(Leaf::Ordinal(list))));
        ties
    }
}

/// The rows of the left side come first.
fn united(sides: &[Vec<Expr>; 2]) -> Vec<Expr> {
    let either = |both| Expr::Leaf(Leaf::Either(Box::new(both)));
    let pair = |index| {
        sides
            .each_ref()
            .map(|it| it.get(index).cloned().unwrap_or(Expr::NULL))
    };
    let mut ties = vec![either([0, 1].map(|side| Expr::Const(Value::Int(side))))];
    ties.extend((0..sides[0].len().max(sides[1].len())).map(|index: usize| either(pair(index))));
    ties
}
