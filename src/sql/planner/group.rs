//! Plans aggregation and deduplication. Each is a stage behind a shuffle by key.

use sqlparser::tokenizer::Location;

use super::relation::{Relation, Window, conjuncts, upstream};
use super::{Planned, Planner, grouping_of, refuse};
use crate::expr::{Expr, Leaf};
use crate::plan::{Column, Grouping, Keep, Label, Operator};
use crate::values::compare::Direction;
use crate::values::{brief, edition};

/// The clauses of a `SELECT`, as expressions over the rows of its `FROM`.
pub(super) struct Selection {
    pub(super) columns: Vec<Column>,
    /// Where each column stands in the text.
    pub(super) places: Vec<Location>,
    pub(super) filter: Option<Expr>,
    pub(super) keys: Vec<Expr>,
    pub(super) found: super::bind::Findings,
    /// The columns such as `_key` that a `*` carries along.
    pub(super) hidden: Vec<Column>,
    /// Unless it is a deduplication.
    pub(super) qualify: Option<Expr>,
    pub(super) having: Option<(Expr, Location)>,
    pub(super) deduplication: Option<Deduplication>,
}

pub(super) struct Deduplication {
    pub(super) keys: Vec<Expr>,
    pub(super) keep: Keep,
    pub(super) order: Vec<(Expr, Direction)>,
    pub(super) at: Location,
}

impl Selection {
    /// What is evaluated after the grouping, beside the columns.
    pub(super) fn later_exprs(&mut self) -> impl Iterator<Item = &mut Expr> {
        let distinct = self.deduplication.iter_mut().flat_map(|it| {
            it.keys
                .iter_mut()
                .chain(it.order.iter_mut().map(|by| &mut by.0))
        });
        distinct
            .chain(
                self.found
                    .analytics
                    .iter_mut()
                    .flat_map(super::over::OverCall::exprs),
            )
            .chain(&mut self.qualify)
    }

    pub(super) fn is_grouped(&self) -> bool {
        !self.keys.is_empty() || !self.found.aggregates.is_empty() || self.having.is_some()
    }
}

pub(super) fn names_window(expr: &Expr) -> bool {
    expr.has_leaf(&|leaf| matches!(leaf, Leaf::WindowStart | Leaf::WindowEnd))
}

impl Planner {
    /// Adds the stage, and rewrites the selection for its rows.
    pub(super) fn aggregate(
        &mut self,
        input: &Relation,
        selection: &mut Selection,
        at: Location,
    ) -> Planned<Relation> {
        let mut keys = std::mem::take(&mut selection.keys);
        let window = input.window.as_ref();
        let grouped = window.filter(|window| keys.iter().any(|key| window.is_bound(key)));
        let (grouping, timing) = if let Some(window) = grouped {
            keys.retain(|key| !window.is_bound(key));
            (
                grouping_of(window),
                Some(self.window_timing(input, window, at)?),
            )
        } else if window.is_some_and(|window| window.time.is_some()) {
            return refuse(
                at,
                "the rows have windows, but GROUP BY does not name them; add window_start",
            );
        } else {
            (Grouping::Running, self.expiry_timing(input, at)?)
        };
        let (aggregates, arguments): (Vec<_>, Vec<_>) =
            selection.found.aggregates.drain(..).unzip();
        if matches!(grouping, Grouping::Session(_))
            && keys.iter().chain(&arguments).any(names_window)
        {
            return refuse(
                at,
                "a session's bounds are known only when it ends; use them outside \
                 aggregates and keys",
            );
        }
        let regroup = |expr: &mut Expr, at| regroup(expr, &keys, grouped, at);
        for (column, at) in selection.columns.iter_mut().zip(&selection.places) {
            if matches!(column.label, Label::Star(_)) {
                return refuse(*at, "* cannot be grouped; name the columns");
            }
            regroup(&mut column.expr, *at)?;
        }
        for expr in selection.later_exprs() {
            regroup(expr, at)?;
        }
        let stage = self.add_stage(Operator::Aggregate(grouping, aggregates), at)?;
        if let Some((mut having, at)) = selection.having.take() {
            regroup(&mut having, at)?;
            self.stages[stage].filters = conjuncts(having);
        }
        self.connect(input.stage, keys, arguments, timing, at)?;
        Ok(groups(stage, grouping))
    }

    pub(super) fn deduplicate(
        &mut self,
        input: Relation,
        deduplication: Deduplication,
    ) -> Planned<Relation> {
        let Deduplication {
            keys,
            keep,
            mut order,
            at,
        } = deduplication;
        let mut time = order.first().map(|by| by.0.clone());
        if !edition::is_typed() {
            order.clear();
        } else if let Some(&(_, direction)) = order.first() {
            order.extend(
                self.tie_breakers(input.stage)
                    .into_iter()
                    .map(|it| (it, direction)),
            );
            // The greatest value needs no clock, unless that value is what expires.
            let expires = self.options.expiry.is_some() && self.options.event_time.is_none();
            time = time.filter(|_| keep == Keep::Earliest || expires);
        }
        if keep == Keep::Latest
            && !edition::is_typed()
            && input
                .window
                .as_ref()
                .is_some_and(|window| window.time.is_none())
            && !input
                .times
                .iter()
                .any(|known| Some(&known.0) == time.as_ref())
        {
            return refuse(
                at,
                format!(
                    "this asks for the top row of a window; join the rows with their max, or {}",
                    super::FLINK
                ),
            );
        }
        self.uses_expiry = true;
        let timing = match time {
            Some(time) => Some(self.timing(&input, time, at)?),
            None => self.expiry_timing(&input, at)?,
        };
        let times = timing.iter().filter(|_| keep == Keep::Earliest);
        let times = times
            .map(|timing| (upstream(0, timing.clock.clone()), 0))
            .collect();
        let (values, directions) = order.into_iter().unzip();
        let stage = self.add_stage(Operator::Deduplicate(keep, directions), at)?;
        self.connect(input.stage, keys, values, timing, at)?;
        let tables = input
            .tables
            .into_iter()
            .map(|table| table.shuffled(0))
            .collect();
        Ok(Relation {
            stage,
            tables,
            times,
            ..Relation::default()
        })
    }
}

/// The rows of an aggregating stage, still without names.
fn groups(stage: usize, grouping: Grouping) -> Relation {
    let start = Expr::Leaf(Leaf::GroupStart);
    let end = Expr::Leaf(Leaf::GroupEnd);
    let (times, window) = match grouping {
        Grouping::Window(length) => {
            let times = vec![(end.clone(), 0), (start.clone(), length)];
            let starts = vec![start];
            let ends = vec![end];
            (
                times,
                Some(Window {
                    starts,
                    ends,
                    length,
                    is_session: false,
                    time: None,
                }),
            )
        }
        Grouping::Session(_) => (vec![(end, 0)], None),
        Grouping::Running => (Vec::new(), None),
    };
    Relation {
        stage,
        times,
        window,
        ..Relation::default()
    }
}

/// Rewrites an expression over input rows into one over groups.
fn regroup(expr: &mut Expr, keys: &[Expr], window: Option<&Window>, at: Location) -> Planned<()> {
    let leaf = match (keys.iter().position(|key| key == expr), window) {
        (Some(index), _) => Leaf::GroupKey(index),
        (_, Some(window)) if window.starts.contains(expr) => Leaf::GroupStart,
        (_, Some(window)) if window.ends.contains(expr) => Leaf::GroupEnd,
        _ => match expr {
            Expr::Leaf(Leaf::NewAggregate(index)) => Leaf::Aggregate(*index),
            Expr::Const(_) | Expr::Slot(_) | Expr::Leaf(Leaf::NewAnalytic(_)) => return Ok(()),
            Expr::Leaf(leaf) => {
                let what = field_of(leaf).map_or("a column here".to_owned(), |name| {
                    format!("{:?}", brief(name))
                });
                return refuse(
                    at,
                    format!(
                        "{what} has many values in a group; add it to GROUP BY, or \
                         put it in an aggregate such as max"
                    ),
                );
            }
            Expr::Node(_, args) => {
                return args
                    .iter_mut()
                    .try_for_each(|arg| regroup(arg, keys, window, at));
            }
        },
    };
    *expr = Expr::Leaf(leaf);
    Ok(())
}

pub(super) fn field_of(leaf: &Leaf) -> Option<&str> {
    match leaf {
        Leaf::Field(name) => Some(name),
        Leaf::Upstream(_, inner) => match &**inner {
            Expr::Leaf(leaf) => field_of(leaf),
            _ => None,
        },
        _ => None,
    }
}
