//! Plans the calls with `OVER`. Those with the same keys and order share a stage.

use sqlparser::ast::{
    self, NamedWindowExpr, WindowFrameBound, WindowFrameUnits, WindowSpec, WindowType,
};
use sqlparser::tokenizer::Location;

use super::aggregates::{fold_named, place_in};
use super::bind::{Binder, call};
use super::calls::Call;
use super::group::Selection;
use super::relation::{Relation, Window, conjuncts, upstream};
use super::{FLINK, Planned, Planner, refuse, require_typed};
use crate::expr::{Comparison, Expr, Leaf, Op};
use crate::plan::{Analytic, Fold, Operator, Over, Scope, Timing};
use crate::values::collation::Collation;
use crate::values::compare::Direction;
use crate::values::{Value, brief, time};

const CALLS: &str = "OVER takes row_number(), rank(), dense_rank(), a plain lag or lead, and \
    aggregates without DISTINCT, except quantiles and string_agg";
const FRAMES: &str = "write ROWS BETWEEN 9 PRECEDING AND CURRENT ROW, or with one ascending time \
    RANGE BETWEEN INTERVAL '1 minute' PRECEDING AND CURRENT ROW; a frame cannot reach ahead";

#[derive(Clone, PartialEq)]
pub(super) struct OverCall {
    keys: Vec<Expr>,
    order: Vec<(Expr, Direction)>,
    analytic: Analytic,
    arg: Expr,
    is_reversed: bool,
}

impl OverCall {
    pub(super) fn exprs(&mut self) -> impl Iterator<Item = &mut Expr> {
        self.keys
            .iter_mut()
            .chain(self.order.iter_mut().map(|by| &mut by.0))
            .chain([&mut self.arg])
    }
}

pub(super) fn has_analytic(expr: &Expr) -> bool {
    expr.has_leaf(&|leaf| matches!(leaf, Leaf::NewAnalytic(_)))
}

impl Binder<'_> {
    pub(super) fn analytic(&mut self, called: &Call<'_>, over: &WindowType) -> Planned<Expr> {
        let at = self.at;
        let Call { name, args, .. } = called;
        require_typed(at, "OVER")?;
        if !self.allows_aggregates {
            return refuse(
                at,
                "OVER can stand only in the select list, QUALIFY and ORDER BY",
            );
        }
        let spec = self.window_spec(over)?;
        let keys = self.bind_all(&spec.partition_by)?;
        let order = self.order(&spec.order_by)?;
        let mut default = None;
        let (analytic, arg) = match (&**name, fold_named(name)) {
            ("row_number", _) if args.is_empty() && called.is_plain() => {
                (Analytic::RowNumber, Expr::NULL)
            }
            ("rank", _) if args.is_empty() && called.is_plain() => (Analytic::Rank, Expr::NULL),
            ("dense_rank", _) if args.is_empty() && called.is_plain() => {
                (Analytic::DenseRank, Expr::NULL)
            }
            ("lag" | "lead", _) if called.is_plain() => {
                self.check_arity(name, args.len(), (1, 3))?;
                let rows = args.get(1).map_or(Ok(1), |ast| self.count(ast))? as u64;
                default = args.get(2).map(|ast| self.bind(ast)).transpose()?;
                // A list tells a row whose value is NULL from no row.
                let mut arg = self.bind(args[0])?;
                if default.is_some() {
                    arg = call("json_array", vec![arg]);
                }
                (
                    Analytic::Rows(Fold::Min(Collation::Text), Some(rows), rows),
                    arg,
                )
            }
            (_, Some(named))
                if !called.is_distinct
                    && !matches!(named.0, Fold::Quantile { .. } | Fold::Concatenation { .. }) =>
            {
                let (fold, arg) = self.folded(called, named, &[])?;
                (self.frame(fold, spec.window_frame.as_ref(), &order)?, arg)
            }
            _ => return refuse(at, format!("{CALLS}; for others, {FLINK}")),
        };
        let mut new = OverCall {
            keys,
            order,
            analytic,
            arg,
            is_reversed: name == "lead",
        };
        if new.exprs().any(|expr| has_analytic(expr)) {
            return refuse(at, "OVER cannot stand inside another; use a subquery");
        }
        let result = Expr::Leaf(Leaf::NewAnalytic(place_in(&mut self.found.analytics, new)));
        let Some(default) = default else {
            return Ok(result);
        };
        let list = Expr::Node(
            Op::Coalesce,
            vec![result, call("json_array", vec![default])],
        );
        Ok(Expr::Node(Op::Get, vec![list, Expr::Const(Value::Int(1))]))
    }

    /// With all that it takes from the `WINDOW` clause.
    fn window_spec(&self, over: &WindowType) -> Planned<WindowSpec> {
        let (name, own) = match over {
            WindowType::NamedWindow(name) => (name, None),
            WindowType::WindowSpec(
                own @ WindowSpec {
                    window_name: Some(name),
                    ..
                },
            ) => (name, Some(own)),
            WindowType::WindowSpec(own) => return Ok(own.clone()),
        };
        let found = self
            .named_windows
            .iter()
            .find(|it| it.0.value.eq_ignore_ascii_case(&name.value));
        let Some(NamedWindowExpr::WindowSpec(
            mut spec @ WindowSpec {
                window_name: None, ..
            },
        )) = found.map(|it| it.1.clone())
        else {
            return refuse(
                name.span.start,
                format!(
                    "add WINDOW {} AS (PARTITION BY key ORDER BY time)",
                    brief(&name.value)
                ),
            );
        };
        if let Some(own) = own.cloned() {
            spec.partition_by.extend(own.partition_by);
            spec.order_by.extend(own.order_by);
            spec.window_frame = own.window_frame.or(spec.window_frame);
        }
        Ok(spec)
    }

    fn frame(
        &mut self,
        fold: Fold,
        frame: Option<&ast::WindowFrame>,
        order: &[(Expr, Direction)],
    ) -> Planned<Analytic> {
        use WindowFrameBound::{CurrentRow, Preceding};
        let Some(frame) = frame else {
            return Ok(Analytic::Range(fold, None));
        };
        let mut distance = |bound: &WindowFrameBound| match bound {
            CurrentRow => Ok(Some(Value::Int(0))),
            Preceding(ast) => ast.as_ref().map(|ast| self.constant(ast)).transpose(),
            WindowFrameBound::Following(_) => refuse(self.at, FRAMES),
        };
        let from = distance(&frame.start_bound)?;
        let to = distance(frame.end_bound.as_ref().unwrap_or(&CurrentRow))?;
        Ok(match (frame.units, from, to) {
            (WindowFrameUnits::Rows, None, Some(Value::Int(to @ 0..=1))) => {
                Analytic::Rows(fold, None, to.cast_unsigned())
            }
            (WindowFrameUnits::Rows, Some(Value::Int(from @ 0..)), Some(Value::Int(to @ 0..))) => {
                Analytic::Rows(fold, Some(from.cast_unsigned()), to.cast_unsigned())
            }
            (WindowFrameUnits::Range, None, Some(Value::Int(0))) => Analytic::Range(fold, None),
            (
                WindowFrameUnits::Range,
                Some(Value::Interval(length @ 0..=time::DURATION_MAX)),
                Some(Value::Int(0)),
            ) if matches!(order, [(_, by)] if !by.is_descending) => {
                Analytic::Range(fold, Some(length))
            }
            _ => return refuse(self.at, FRAMES),
        })
    }
}

impl Planner {
    /// Adds the stages, and rewrites the selection for the rows of the last.
    pub(super) fn analyze(
        &mut self,
        mut input: Relation,
        selection: &mut Selection,
        at: Location,
    ) -> Planned<Relation> {
        let mut open: Vec<_> = (0..selection.found.analytics.len()).collect();
        let mut ties = self.tie_breakers(input.stage);
        let top = top_of(selection);
        while let Some(first) = open.first() {
            let all = &selection.found.analytics;
            let OverCall {
                mut keys,
                order,
                is_reversed,
                ..
            } = all[*first].clone();
            let own: Vec<_> = open
                .extract_if(.., |it| {
                    all[*it].keys == keys
                        && all[*it].order == order
                        && all[*it].is_reversed == is_reversed
                })
                .collect();
            let (scope, timing) = self.scope(&input, &mut keys, &all[own[0]], at)?;
            let peers = order.len();
            let broken = ties.iter().map(|tie| (tie.clone(), Direction::default()));
            let (mut columns, order): (Vec<_>, _) = order.into_iter().chain(broken).unzip();
            columns.extend(own.iter().map(|it| all[*it].arg.clone()));
            let calls = own.iter().map(|it| all[*it].analytic).collect();
            let stage = self.add_stage(
                Operator::Over(Over {
                    scope,
                    order,
                    peers,
                    calls,
                    top,
                    is_reversed,
                }),
                at,
            )?;
            let lift = |expr: &Expr| {
                expr.map_leaves(&|leaf| match leaf {
                    Leaf::NewAnalytic(index) => Expr::Leaf(
                        own.iter()
                            .position(|it| it == index)
                            .map_or(leaf.clone(), Leaf::Analytic),
                    ),
                    _ => upstream(0, Expr::Leaf(leaf.clone())),
                })
            };
            let output = Relation {
                stage,
                ..times_after(&input, scope, timing.as_ref(), &lift)
            };
            self.connect(input.stage, keys, columns, timing, at)?;
            for column in selection.columns.iter_mut().chain(&mut selection.hidden) {
                column.expr = lift(&column.expr);
            }
            for expr in selection.later_exprs().chain(&mut ties) {
                *expr = lift(expr);
            }
            input = output;
        }
        self.stages[input.stage]
            .filters
            .extend(selection.qualify.take().into_iter().flat_map(conjuncts));
        Ok(input)
    }

    /// Takes the bounds of a window out of `keys`, because the time of a row tells them.
    fn scope(
        &mut self,
        input: &Relation,
        keys: &mut Vec<Expr>,
        call: &OverCall,
        at: Location,
    ) -> Planned<(Scope, Option<Timing>)> {
        if call.is_reversed {
            self.require_end(at, "lead needs the end of its input; on a stream, use lag")?;
            return Ok((Scope::Input, None));
        }
        if let Some(window) = &input.window
            && keys.extract_if(.., |key| window.is_bound(key)).count() > 0
        {
            return Ok((Scope::Window, Some(self.window_timing(input, window, at)?)));
        }
        if let Some((time, _)) = call.order.first().filter(|by| !by.1.is_descending)
            && let Ok(timing) = self.timing(input, time.clone(), at)
        {
            self.uses_expiry = true;
            return Ok((Scope::Time, Some(timing)));
        }
        self.require_end(
            at,
            "a stream has no end, so OVER needs ORDER BY an ascending event \
             time, or for top-N PARTITION BY window_start",
        )?;
        Ok((Scope::Input, None))
    }
}

/// The event times and the window that rows still have behind the stage.
fn times_after(
    input: &Relation,
    scope: Scope,
    timing: Option<&Timing>,
    lift: &impl Fn(&Expr) -> Expr,
) -> Relation {
    let Some(Timing { clock, .. }) = timing else {
        return Relation::default();
    };
    let mut times = Vec::from_iter((scope == Scope::Time).then(|| (lift(clock), 0)));
    // A row is never behind the end of its window, if that end is after the stage's time.
    let goes_on = |it: &&Window| {
        scope == Scope::Window || it.time.as_ref() == Some(clock) || it.starts.contains(clock)
    };
    let window = input.window.as_ref().filter(goes_on).map(|window| {
        times.extend(window.ends.iter().map(|end| (lift(end), 0)));
        times.extend(
            window
                .starts
                .iter()
                .chain(&window.time)
                .map(|it| (lift(it), window.length)),
        );
        let [starts, ends] =
            [&window.starts, &window.ends].map(|all| all.iter().map(lift).collect());
        Window {
            starts,
            ends,
            time: None,
            ..*window
        }
    });
    Relation {
        times,
        window,
        ..Relation::default()
    }
}

/// The worst rank that `QUALIFY` lets through, if nothing else needs the other rows.
fn top_of(selection: &Selection) -> Option<usize> {
    use Comparison::{AtMost, Equal, Less};
    let [
        OverCall {
            analytic: Analytic::RowNumber | Analytic::Rank | Analytic::DenseRank,
            ..
        },
    ] = selection.found.analytics[..]
    else {
        return None;
    };
    conjuncts(selection.qualify.clone()?)
        .iter()
        .find_map(|test| match (test, test.children()) {
            (
                Expr::Node(Op::Compare(AtMost | Equal | Less), _),
                [
                    Expr::Leaf(Leaf::NewAnalytic(_)),
                    Expr::Const(Value::Int(top)),
                ],
            ) => usize::try_from(*top).ok(),
            _ => None,
        })
}
