//! Binds the calls of aggregates. Each becomes a fold with one argument.

use sqlparser::ast::Expr as Ast;

use super::bind::{Aliases, Binder, call};
use super::calls::Call;
use super::{FLINK, Planned, refuse, require_one_off, require_typed};
use crate::expr::{Expr, Leaf, Op};
use crate::plan::{Aggregate, Fold, PickOrder};
use crate::values::cast::Type;
use crate::values::collation::Collation;
use crate::values::compare::Direction;
use crate::values::decimal::Decimal;
use crate::values::{Value, edition};

/// With the tie-breakers and the result, they fit a [`PickOrder`].
const ORDER_KEYS_MAX: usize = 5;

/// The fold of a name, before its arguments are known, and the number of those.
pub(super) fn fold_named(name: &str) -> Option<(Fold, usize)> {
    let spread = |is_sample, is_root| (Fold::Spread { is_sample, is_root }, 1);
    let quantile = |interpolates| Fold::Quantile {
        fraction: Decimal { units: 5, scale: 1 },
        interpolates,
        collation: Collation::Text,
    };
    Some(match name {
        "count" => (Fold::Count, 1),
        "sum" | "count_if" => (Fold::Sum, 1),
        "corr" => (Fold::Correlation, 2),
        "string_agg" => (
            Fold::Concatenation {
                order: PickOrder::default(),
                skips_repeats: false,
            },
            2,
        ),
        "min" | "bool_and" => (Fold::Min(Collation::Text), 1),
        "max" | "bool_or" => (Fold::Max(Collation::Text), 1),
        "avg" => (Fold::Avg, 1),
        "first" | "first_value" => (Fold::Edge { is_last: false }, 1),
        "last" | "last_value" => (Fold::Edge { is_last: true }, 1),
        "arg_min" | "min_by" | "arg_max" | "max_by" => (Fold::Pick(PickOrder::default()), 2),
        "stddev" | "stddev_samp" => spread(true, true),
        "stddev_pop" => spread(false, true),
        "variance" | "var_samp" => spread(true, false),
        "var_pop" => spread(false, false),
        "median" => (quantile(true), 1),
        "quantile_cont" => (quantile(true), 2),
        "quantile" | "quantile_disc" => (quantile(false), 2),
        _ => return None,
    })
}

/// NULL where `test` is NULL, and else `value`.
pub(super) fn unless_null(test: Expr, value: Expr) -> Expr {
    Expr::Node(
        Op::Case,
        vec![Expr::Node(Op::IsNull, vec![test]), Expr::NULL, value],
    )
}

impl Binder<'_> {
    pub(super) fn aggregate(&mut self, called: &Call<'_>, named: (Fold, usize)) -> Planned<Expr> {
        if !self.allows_aggregates {
            return refuse(
                self.at,
                "an aggregate cannot stand here; use it in the select list or in \
                 HAVING, and not inside another one",
            );
        }
        if let (Fold::Quantile { .. }, [value, Ast::Array(fractions)]) = (named.0, &called.args[..])
        {
            let each = fractions.elem.iter().map(|one| {
                self.aggregate(
                    &Call {
                        args: vec![value, one],
                        ..called.clone()
                    },
                    named,
                )
            });
            let all = each.collect::<Planned<Vec<_>>>()?;
            return Ok(unless_null(
                all.first().cloned().unwrap_or(Expr::NULL),
                call("json_array", all),
            ));
        }
        if matches!(named.0, Fold::Edge { .. }) && called.order.is_empty() {
            return refuse(
                self.at,
                format!(
                    "partitions have no common order; write {}(x ORDER BY time)",
                    called.name
                ),
            );
        }
        self.allows_aggregates = false;
        let aliases = std::mem::replace(&mut self.aliases, Aliases::Hidden);
        let (fold, arg) = self.folded(called, named, &self.ties.clone())?;
        (self.allows_aggregates, self.aliases) = (true, aliases);
        let joins_texts = matches!(fold, Fold::Concatenation { .. });
        let entry = (
            Aggregate {
                fold,
                is_distinct: called.is_distinct && !joins_texts,
            },
            arg,
        );
        let result = Expr::Leaf(Leaf::NewAggregate(place_in(
            &mut self.found.aggregates,
            entry,
        )));
        // The call rejects a text that has outgrown its bound.
        Ok(if joins_texts {
            call("||", vec![result, Expr::text("")])
        } else {
            result
        })
    }

    /// The complete fold and its argument, which is NULL for a row that does not count.
    pub(super) fn folded(
        &mut self,
        called: &Call<'_>,
        (mut fold, arity): (Fold, usize),
        ties: &[Expr],
    ) -> Planned<(Fold, Expr)> {
        let Call { name, args, .. } = called;
        self.check_call(called, fold, arity)?;
        let cast = |to, value| Expr::Node(Op::Cast(to), vec![value]);
        let mut arg = args
            .first()
            .map_or(Ok(Expr::Const(Value::Int(1))), |ast| self.bind(ast))?;
        match &mut fold {
            Fold::Edge { .. } | Fold::Pick(_) => {
                (fold, arg) = self.picked(called, fold, arg, ties)?;
            }
            Fold::Concatenation { .. } => {
                (fold, arg) = self.concatenated(called, cast(Type::Text, arg), ties)?;
            }
            _ if !called.order.is_empty() => {
                return refuse(self.at, format!("{name} takes no ORDER BY"));
            }
            Fold::Sum if name == "count_if" => arg = cast(Type::Boolean, arg),
            Fold::Correlation => {
                let pair = [arg, self.bind(args[1])?];
                arg = call("json_array", pair.map(|it| cast(Type::Double, it)).into());
            }
            Fold::Quantile { fraction, .. } if arity == 2 => {
                let given = self.constant(args[1])?.decimal().ok();
                let Some(given) =
                    given.filter(|it| it.scale <= 9 && (0..=it.one()).contains(&{ it.units }))
                else {
                    return refuse(
                        self.at,
                        "write a fraction from 0 to 1 with up to 9 digits, such as 0.99",
                    );
                };
                *fraction = given;
            }
            _ => {}
        }
        if let Some(filter) = called.filter {
            arg = Expr::Node(Op::Case, vec![self.bind(filter)?, arg, Expr::NULL]);
        }
        Ok((fold, arg))
    }

    fn check_call(&self, called: &Call<'_>, fold: Fold, arity: usize) -> Planned<()> {
        let name = &called.name;
        let least = match fold {
            Fold::Count if !called.is_distinct => 0,
            Fold::Concatenation { .. } => 1,
            _ => arity,
        };
        self.check_arity(name, called.args.len(), (least, arity))?;
        match fold {
            Fold::Sum if name == "count_if" && !edition::is_faithful() => refuse(
                self.at,
                "count_if needs plan version 3; write count(*) FILTER (WHERE ...)",
            ),
            Fold::Count | Fold::Sum | Fold::Min(_) | Fold::Max(_) | Fold::Avg => Ok(()),
            _ if called.is_distinct && name != "string_agg" => refuse(
                self.at,
                "DISTINCT works only in count, sum, min, max, avg and string_agg",
            ),
            Fold::Correlation | Fold::Concatenation { .. } => {
                require_one_off(self.at, name, FLINK).map(drop)
            }
            _ => require_typed(self.at, name),
        }
    }

    fn concatenated(
        &mut self,
        called: &Call<'_>,
        text: Expr,
        ties: &[Expr],
    ) -> Planned<(Fold, Expr)> {
        let separator = called
            .args
            .get(1)
            .map(|ast| self.constant_text(ast))
            .transpose()?;
        // Without them, the state has each different text only once.
        let ties = if called.is_distinct { &[] } else { ties };
        let by = self.order(called.order)?;
        let (order, mut items) = self.sorted_by(by, ties, false)?;
        items.extend([
            Expr::text(separator.as_deref().unwrap_or(",")),
            self.copy(&text)?,
        ]);
        Ok((
            Fold::Concatenation {
                order,
                skips_repeats: called.is_distinct,
            },
            unless_null(text, call("json_array", items)),
        ))
    }

    fn picked(
        &mut self,
        called: &Call<'_>,
        fold: Fold,
        value: Expr,
        ties: &[Expr],
    ) -> Planned<(Fold, Expr)> {
        let mut order = self.order(called.order)?;
        let mut needed = Vec::new();
        if let Some(by) = called.args.get(1) {
            let by = self.bind(by)?;
            needed.push(self.copy(&by)?);
            order.insert(
                0,
                (
                    by,
                    Direction {
                        is_descending: called.name.contains("max"),
                        ..Direction::default()
                    },
                ),
            );
        }
        if called.ignores_nulls || !needed.is_empty() {
            needed.push(self.copy(&value)?);
        }
        let (directions, mut items) =
            self.sorted_by(order, ties, fold == Fold::Edge { is_last: true })?;
        let fold = if items.is_empty() {
            fold
        } else {
            Fold::Pick(directions)
        };
        items.push(value);
        let guarded = |list, test| unless_null(test, list);
        Ok((
            fold,
            needed.into_iter().fold(call("json_array", items), guarded),
        ))
    }

    /// The directions and the values that order the rows of an aggregate.
    fn sorted_by(
        &self,
        mut order: Vec<(Expr, Direction)>,
        ties: &[Expr],
        is_last: bool,
    ) -> Planned<(PickOrder, Vec<Expr>)> {
        if order.len() > ORDER_KEYS_MAX {
            return refuse(
                self.at,
                format!(
                    "an aggregate sorts by at most {ORDER_KEYS_MAX} expressions; put \
                     several in a list"
                ),
            );
        }
        order.extend(ties.iter().map(|tie| (tie.clone(), Direction::default())));
        let mut directions = PickOrder::default();
        for (direction, (_, by)) in directions.iter_mut().zip(&order) {
            *direction = Direction {
                is_descending: by.is_descending ^ is_last,
                nulls_first: by.nulls_first ^ is_last,
                ..*by
            };
        }
        Ok((directions, order.into_iter().map(|by| by.0).collect()))
    }
}

/// The index of an entry, which is added if it is new.
pub(super) fn place_in<T: PartialEq>(all: &mut Vec<T>, entry: T) -> usize {
    all.iter()
        .position(|known| *known == entry)
        .unwrap_or_else(|| {
            all.push(entry);
            all.len() - 1
        })
}
