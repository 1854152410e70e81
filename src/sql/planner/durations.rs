//! Marks the differences that a query uses as durations.
//!
//! The difference of two Avro times is a plain number in their unit, and functions of time take a
//! plain number for milliseconds. A marked difference is converted while its unit is still known.

use super::aggregates::place_in;
use super::bind::Binder;
use crate::expr::{Expr, Leaf, Op};
use crate::plan::Fold;
use crate::values::arithmetic::{Arithmetic, DurationForm};
use crate::values::{Value, edition};

impl Binder<'_> {
    pub(super) fn mark_durations(&mut self, expr: &mut Expr) {
        let (Expr::Node(op, args), true) = (expr, edition::is_typed()) else {
            return;
        };
        let is_interval = |arg: &Expr| matches!(arg, Expr::Const(Value::Interval(_)));
        let form = match op {
            Op::Compare(_) if args.iter().any(is_interval) => DurationForm::Interval,
            Op::Call(function) => match function.name() {
                "epoch_ms" => DurationForm::Interval,
                "epoch" | "epoch_us" | "epoch_ns" | "date_part" | "hour" | "minute" | "second" => {
                    DurationForm::Millis
                }
                _ => return,
            },
            _ => return,
        };
        for arg in args {
            self.mark_difference(arg, form);
        }
    }

    fn mark_difference(&mut self, expr: &mut Expr, form: DurationForm) {
        // Only a number can go through `abs`, `sum` and `avg`.
        let is_number = form == DurationForm::Millis;
        match expr {
            Expr::Node(Op::Arithmetic(Arithmetic::Subtract), _) => {
                *expr = Expr::Node(
                    Op::Duration(form),
                    vec![std::mem::replace(expr, Expr::NULL)],
                );
            }
            Expr::Node(Op::Call(function), args) if is_number && function.name() == "abs" => {
                self.mark_difference(&mut args[0], form);
            }
            Expr::Node(Op::Coalesce | Op::Case | Op::Try, args) => {
                for arg in args {
                    self.mark_difference(arg, form);
                }
            }
            Expr::Leaf(Leaf::NewAggregate(index)) => {
                if let Some((aggregate, mut arg)) = self.found.aggregates.get(*index).cloned()
                    && (is_number || matches!(aggregate.fold, Fold::Min | Fold::Max))
                {
                    self.mark_difference(&mut arg, form);
                    *index = place_in(&mut self.found.aggregates, (aggregate, arg));
                }
            }
            _ => {}
        }
    }
}
