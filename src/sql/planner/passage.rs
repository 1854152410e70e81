//! Follows the parts of a record through the stages, before these are lowered.

use super::Planner;
use super::group::field_of;
use super::relation::{member, upstream};
use crate::expr::{Expr, Leaf};
use crate::plan::{Aggregate, Exit, Fold, Label, Operator, Sink};
use crate::values::collation::Collation;

impl Planner {
    /// Brings the bytes of the key and the type of the message to the sink.
    pub(super) fn pass_parts(&mut self, last: usize, sink: &mut Sink) {
        let stage = &self.stages[last];
        let implied = match (
            stage.inputs.first().map(|it| self.stages[*it].keys()),
            &stage.operator,
        ) {
            (None, _) => Some(Expr::Leaf(Leaf::Key)),
            (Some([_]), Operator::Aggregate(..)) => Some(Expr::Leaf(Leaf::GroupKey(0))),
            (Some([only]), _) => Some(upstream(0, only.clone())),
            _ => None,
        };
        if let Some(raw) = sink
            .key
            .clone()
            .or(implied)
            .and_then(|key| self.raw_key(last, &key))
        {
            (sink.key, sink.has_raw_key) = (Some(raw), true);
        }
        if sink.message.is_none() {
            let mut wholes = sink.columns.iter().map(|it| &it.expr).chain(&sink.value);
            sink.message = wholes
                .find_map(family_of)
                .or_else(|| self.of_record(last, &Leaf::MessageFamily));
        }
    }

    /// The bytes behind an expression that is the key of a record.
    fn raw_key(&mut self, stage: usize, expr: &Expr) -> Option<Expr> {
        let (Expr::Leaf(leaf), inputs) = (expr, self.stages[stage].inputs.clone()) else {
            return None;
        };
        Some(Expr::Leaf(match leaf {
            Leaf::Key => Leaf::RawKey,
            Leaf::Upstream(side, inner) => {
                Leaf::Upstream(*side, Box::new(self.raw_key(inputs[*side], inner)?))
            }
            Leaf::Either(both) => Leaf::Either(Box::new([
                self.raw_key(inputs[0], &both[0])?,
                self.raw_key(inputs[1], &both[1])?,
            ])),
            Leaf::GroupKey(index) => {
                let key = self.stages[inputs[0]].keys()[*index].clone();
                let raw = self.raw_key(inputs[0], &key)?;
                let [sender, own] = self.stages.get_disjoint_mut([inputs[0], stage]).ok()?;
                let (Exit::Shuffle(shuffle), Operator::Aggregate(_, all)) =
                    (&mut sender.exit, &mut own.operator)
                else {
                    return None;
                };
                // Equal keys may have other bytes, as after a new version of their schema.
                shuffle.columns.push(raw);
                all.push(Aggregate {
                    fold: Fold::Min(Collation::Text),
                    is_distinct: false,
                });
                Leaf::Aggregate(all.len() - 1)
            }
            _ => return None,
        }))
    }

    /// A part of the record, if each row of this stage comes from only one.
    pub(super) fn of_record(&self, stage: usize, leaf: &Leaf) -> Option<Expr> {
        let of_side = |side: usize| self.of_record(self.stages[stage].inputs[side], leaf);
        match self.stages[stage].operator {
            Operator::Read(_) => Some(Expr::Leaf(leaf.clone())),
            Operator::Over(_) | Operator::Deduplicate(..) => Some(upstream(0, of_side(0)?)),
            Operator::Union => Some(Expr::Leaf(Leaf::Either(Box::new([
                of_side(0)?,
                of_side(1)?,
            ])))),
            _ => None,
        }
    }
}

/// The message of the record whose whole value an expression is.
fn family_of(whole: &Expr) -> Option<Expr> {
    match whole {
        Expr::Leaf(Leaf::Object | Leaf::RawValue) => Some(Expr::Leaf(Leaf::MessageFamily)),
        Expr::Leaf(Leaf::Upstream(side, inner)) => Some(upstream(*side, family_of(inner)?)),
        _ => None,
    }
}

/// The names that the sink has for these event times, each with its delay.
pub(super) fn result_times(sink: &Sink, times: &[(Expr, i64)]) -> Vec<(String, i64)> {
    let mut found = Vec::new();
    let first_star = sink
        .columns
        .iter()
        .find(|it| matches!(it.label, Label::Star(_)));
    for (time, delay) in times {
        let mut add = |name: &str| found.push((name.to_owned(), *delay));
        for column in sink.columns.iter().filter(|it| it.expr == *time) {
            if let Label::Name(name) = &column.label {
                add(name);
            }
        }
        if let (Some(star), Expr::Leaf(leaf)) = (first_star, time)
            && let Some(name) = field_of(leaf)
            && member(star.expr.clone(), name) == *time
            && super::relation::find(&sink.columns, name).is_none()
        {
            add(name);
        }
        if sink.timestamp.as_ref() == Some(time) {
            add("_timestamp");
        }
    }
    found
}
