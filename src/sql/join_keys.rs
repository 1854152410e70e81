//! Finds the joins that would miss equal keys.
//!
//! An Avro time equals both its own number and the same time in another form. The key of a join can
//! stand for only one of them, and is the time's milliseconds. So any other unit needs a cast if
//! the other side may be a plain number. `task/key_kinds.rs` finds what only the records tell.

use streambus_schemas::{Schema, TimeForm, ValueKind};

use crate::expr::{Expr, Leaf, Op};
use crate::fit::Kinds;
use crate::plan::{Exit, Fold, Operator, Plan, Shuffle, Stage};
use crate::values::arithmetic::Arithmetic::{Add, Subtract};
use crate::values::{Value, brief};

/// An expression, and the stage that evaluates it.
type StageExpr<'a> = (&'a Stage, &'a Expr);

/// The key of a join needs a cast, because it could mean a time or a number.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the join's key {key:?} of topic {topic} counts {unit}, and the other side may be a plain number; \
     cast the key to BIGINT to join its {unit}{or_else}"
)]
pub struct AmbiguousKey {
    key: String,
    topic: String,
    unit: &'static str,
    /// The end of the sentence, with another cast if there is one.
    or_else: &'static str,
}

impl Plan {
    /// Whether [`Plan::check_join_keys`] has anything to check.
    pub fn has_join_keys(&self) -> bool {
        !self.key_pairs().is_empty()
    }

    /// `sources` has the latest schema of each topic that has one.
    ///
    /// # Errors
    /// Which key needs a cast, and the casts to choose from.
    pub fn check_join_keys(&self, sources: &[(String, Schema)]) -> Result<(), AmbiguousKey> {
        let kinds = Kinds::new(self, sources);
        for pair in self.key_pairs() {
            let [left, right] = pair.map(|key| self.origin(key));
            for (time, other) in [(left, right), (right, left)] {
                if let Some(why) = ambiguity(&kinds, time).filter(|_| may_be_number(&kinds, other))
                {
                    return Err(why);
                }
            }
        }
        Ok(())
    }

    /// Plan version 1 has none, because its Avro times are plain numbers.
    fn key_pairs(&self) -> Vec<[StageExpr<'_>; 2]> {
        let mut pairs = Vec::new();
        for stage in self.stages().iter().filter(|_| self.is_typed()) {
            if let Operator::Join(_) | Operator::Lookup(_) = stage.operator
                && let [Some(left), Some(right)] = [0, 1].map(|side| self.sender(stage, side))
            {
                let keys = left.1.keys.iter().zip(&right.1.keys);
                pairs.extend(keys.map(|(one, two)| [(left.0, one), (right.0, two)]));
            }
        }
        pairs
    }

    fn sender(&self, stage: &Stage, side: usize) -> Option<(&Stage, &Shuffle)> {
        let sender = &self.stages()[*stage.inputs.get(side)?];
        match &sender.exit {
            Exit::Shuffle(shuffle) => Some((sender, shuffle)),
            Exit::Sink(_) => None,
        }
    }

    /// Follows a value back through the steps that keep its type.
    fn origin<'a>(&'a self, (stage, expr): StageExpr<'a>) -> StageExpr<'a> {
        let column = |side, index: usize| {
            self.sender(stage, side)
                .map(|(sender, it)| (sender, &it.columns[index]))
        };
        let earlier = match expr {
            Expr::Node(Op::Coalesce | Op::Try, args) => Some((stage, &args[0])),
            Expr::Node(Op::Arithmetic(Add | Subtract), args) => {
                matches!(args[1], Expr::Const(Value::Int(_))).then_some((stage, &args[0]))
            }
            Expr::Slot(slot) => match (&stage.leaves[*slot], &stage.operator) {
                (Leaf::Column(side, index), _) => column(*side, *index),
                (Leaf::GroupKey(index), _) => self
                    .sender(stage, 0)
                    .map(|(sender, it)| (sender, &it.keys[*index])),
                (Leaf::Aggregate(index), Operator::Aggregate(_, all))
                    if matches!(all[*index].fold, Fold::Min(_) | Fold::Max(_)) =>
                {
                    column(0, *index)
                }
                _ => None,
            },
            _ => None,
        };
        earlier.map_or((stage, expr), |it| self.origin(it))
    }
}

/// The refusal for a field whose number is not its milliseconds.
fn ambiguity(kinds: &Kinds<'_>, (stage, expr): StageExpr<'_>) -> Option<AmbiguousKey> {
    let Expr::Slot(slot) = expr else {
        return None;
    };
    let Leaf::Field(name) = &stage.leaves[*slot] else {
        return None;
    };
    let mut fields = kinds.fields(stage).iter();
    let field = fields
        .clone()
        .find(|it| it.names.contains(name))
        .or_else(|| fields.find(|it| it.names[0].eq_ignore_ascii_case(name)))?;
    let as_time = ", or to TIMESTAMP_NS to join it as a time";
    let (unit, or_else) = match field.time_form? {
        TimeForm::Days => ("days", ", or to DATE to join it as a date"),
        TimeForm::Micros => ("microseconds", as_time),
        TimeForm::Nanos => ("nanoseconds", as_time),
        TimeForm::MicrosOfDay => ("microseconds", ""),
        TimeForm::NanosOfDay => ("nanoseconds", ""),
        _ => return None,
    };
    Some(AmbiguousKey {
        key: brief(name).into(),
        topic: stage.topic()?.to_owned(),
        unit,
        or_else,
    })
}

fn may_be_number(kinds: &Kinds<'_>, (stage, expr): StageExpr<'_>) -> bool {
    match (kinds.of(stage, expr), expr) {
        (Some(kind), _) => kind == ValueKind::Number,
        (_, Expr::Slot(slot)) => match stage.leaves[*slot] {
            Leaf::Key => true,
            Leaf::Field(_) => kinds.fields(stage).is_empty(),
            _ => false,
        },
        (_, Expr::Node(Op::Get, args)) => may_be_number(kinds, (stage, &args[0])),
        (_, Expr::Node(Op::Arithmetic(operator), _)) => !matches!(operator, Add | Subtract),
        (_, Expr::Node(Op::Call(function), _)) => matches!(
            function.name(),
            "epoch" | "epoch_us" | "epoch_ns" | "date_diff"
        ),
        _ => false,
    }
}
