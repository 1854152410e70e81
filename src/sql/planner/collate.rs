//! Chooses how each comparison, sort and aggregate of a lowered plan orders text.
//!
//! Numbers in quotes go by their value, unless the query has cast them to `VARCHAR`, also in an
//! earlier stage. Plan version 1 skips this step.

use super::lower::expressions;
use crate::expr::{Comparison, Expr, Leaf, Op};
use crate::plan::{Analytic, Exit, Fold, Operator, Paging, Stage};
use crate::values::Value;
use crate::values::cast::Type;
use crate::values::collation::Collation;
use crate::values::compare::Direction;

/// The collation of each slot of a stage.
struct SlotCollations(Vec<Collation>);

pub(super) fn collate(stages: &mut [Stage], paging: &mut Paging) {
    let mut done: Vec<SlotCollations> = Vec::new();
    for index in 0..stages.len() {
        let (before, rest) = stages.split_at_mut(index);
        let stage = &mut rest[0];
        let sender = |input: &usize| match &before[*input].exit {
            Exit::Shuffle(shuffle) => Some((&done[*input], shuffle)),
            Exit::Sink(_) => None,
        };
        let sides: Vec<_> = stage.inputs.iter().filter_map(sender).collect();
        let results = sides.first().map_or_else(Vec::new, |(slots, sent)| {
            slots.set_operator(&mut stage.operator, &sent.columns)
        });
        let of_leaf = |leaf: &Leaf| match *leaf {
            Leaf::Column(side, place) => sides[side].0.of(&sides[side].1.columns[place]),
            Leaf::GroupKey(place) => sides[0].0.of(&sides[0].1.keys[place]),
            Leaf::Aggregate(place) | Leaf::Analytic(place) => results[place],
            _ => Collation::Numeric,
        };
        let slots = SlotCollations(stage.leaves.iter().map(of_leaf).collect());
        if let Exit::Sink(sink) = &stage.exit {
            slots.set_order(&mut paging.order, &sink.order);
        }
        for expr in expressions(stage) {
            slots.set_comparisons(expr);
        }
        done.push(slots);
    }
}

impl SlotCollations {
    fn of(&self, expr: &Expr) -> Collation {
        match expr {
            Expr::Slot(slot) => self.0[*slot],
            Expr::Node(Op::Cast(Type::Text), _) => Collation::Text,
            Expr::Node(Op::Get, args) => self.of(&args[0]),
            Expr::Node(Op::Case, args) => {
                self.of_all(args.iter().skip(1).step_by(2).chain(args.last()))
            }
            Expr::Node(Op::Coalesce | Op::Try | Op::Call(_) | Op::Pattern(_), args) => {
                self.of_all(args)
            }
            _ => Collation::Numeric,
        }
    }

    fn of_all<'a>(&self, all: impl IntoIterator<Item = &'a Expr>) -> Collation {
        if all.into_iter().any(|one| self.of(one) == Collation::Text) {
            Collation::Text
        } else {
            Collation::Numeric
        }
    }

    fn set_order(&self, order: &mut [Direction], exprs: &[Expr]) {
        for (direction, expr) in order.iter_mut().zip(exprs) {
            direction.collation = self.of(expr);
        }
    }

    /// For the operator that gets these columns. Returns the collation of each of its results.
    fn set_operator(&self, operator: &mut Operator, columns: &[Expr]) -> Vec<Collation> {
        match operator {
            Operator::Aggregate(_, all) => {
                let calls = all.iter_mut().zip(columns);
                calls
                    .map(|(it, arg)| self.set_fold(&mut it.fold, arg))
                    .collect()
            }
            Operator::Over(over) => {
                self.set_order(&mut over.order, columns);
                let calls = over.calls.iter_mut().zip(&columns[over.order.len()..]);
                let results = calls.map(|(call, arg)| match call {
                    Analytic::Rows(fold, ..) | Analytic::Range(fold, _) => self.set_fold(fold, arg),
                    _ => Collation::Numeric,
                });
                results.collect()
            }
            Operator::Deduplicate(_, order) => {
                self.set_order(order, columns);
                Vec::new()
            }
            _ => Vec::new(),
        }
    }

    fn set_fold(&self, fold: &mut Fold, arg: &Expr) -> Collation {
        match fold {
            Fold::Min(collation) | Fold::Max(collation) | Fold::Quantile { collation, .. } => {
                *collation = self.of(arg);
            }
            Fold::Pick(order) | Fold::Concatenation { order, .. } => {
                if let Some((result, keys)) = picked_list(arg).and_then(<[Expr]>::split_last) {
                    self.set_order(order, keys);
                    return self.of(result);
                }
            }
            _ => {}
        }
        self.of(arg)
    }

    fn set_comparisons(&self, expr: &mut Expr) {
        let Expr::Node(op, args) = expr else {
            return;
        };
        let is_quoted = |arg: &Expr| matches!(arg, Expr::Const(Value::Text(_)));
        let numeric = match op {
            Op::Compare(Comparison::Equal | Comparison::Unequal) => None,
            Op::Compare(comparison) => Some(Op::CompareNumeric(*comparison)),
            Op::Call(function) => function.with_numeric_collation().map(Op::Call),
            _ => None,
        };
        if let Some(numeric) = numeric
            && !args.iter().all(is_quoted)
            && self.of_all(&*args) == Collation::Numeric
        {
            *op = numeric;
        }
        for arg in args {
            self.set_comparisons(arg);
        }
    }
}

/// The list that [`Fold::Pick`] takes, inside the conditions that leave a row out.
fn picked_list(arg: &Expr) -> Option<&[Expr]> {
    match arg {
        Expr::Node(Op::Case, args) => args[1..].iter().find_map(picked_list),
        Expr::Node(_, items) => Some(items),
        _ => None,
    }
}
