//! Plans joins. `ON` splits into keys, a bound of time that limits the state, and the rest.

use sqlparser::ast::{self, JoinConstraint, JoinOperator};
use sqlparser::tokenizer::Location;

use super::bind::{Binder, compare};
use super::relation::{Relation, Window, conjuncts, named, of_side, resolve, upstream};
use super::{FLINK, Planned, Planner, is_quoted, refuse, topic_name};
use crate::expr::{Comparison, Expr, Op};
use crate::plan::{Join, Operator, Timing};
use crate::values::arithmetic::Arithmetic;
use crate::values::{Value, brief, edition, time};

/// A condition of the form `right time - left time <= limit`, or `>=`.
struct TimeBound {
    /// As the join's stage sees them.
    times: [Expr; 2],
    is_upper: bool,
    /// In nanoseconds.
    limit: i128,
    has_interval: bool,
}

/// How the rows of both sides meet in time.
#[derive(Default)]
struct Alignment {
    /// Without them, all rows have the time 0, and stay until the input ends.
    timings: Option<[Timing; 2]>,
    bounds: (i128, i128),
    times: Vec<(Expr, i64)>,
    window: Option<Window>,
}

impl Planner {
    pub(super) fn join(
        &mut self,
        left: Relation,
        right: Relation,
        join: &ast::Join,
        at: Location,
    ) -> Planned<Relation> {
        let (constraint, is_outer) = constraint_of(join, at)?;
        let sides = [left, right];
        let mut joined = combine(&sides, at)?;
        let mut conditions = self.conditions(&mut joined, constraint, at)?;
        let mut keys: Vec<[Expr; 2]> = Vec::new();
        conditions.retain(|condition| equality(condition).map(|pair| keys.push(pair)).is_none());
        let alignment = if join.global {
            self.as_of(&sides, &mut conditions, at)?
        } else if let Some(alignment) = self.by_window(&sides, &mut keys, is_outer, at)? {
            alignment
        } else {
            self.by_interval(&sides, &mut conditions, is_outer, at)?
        };
        let Alignment {
            timings,
            bounds,
            times,
            window,
        } = alignment;
        let is_by_window = window.is_some() && !join.global;
        let mut ties = [Vec::new(), Vec::new()];
        if join.global && edition::is_strict() {
            ties[1] = self.tie_breakers(sides[1].stage);
        }
        let spec = Join {
            ties: ties[1].len(),
            bounds,
            is_by_window,
            is_outer,
            conditions,
        };
        let operator = if join.global {
            Operator::Lookup(spec)
        } else {
            Operator::Join(spec)
        };
        joined.stage = self.add_stage(operator, at)?;
        for (side, timing) in timings
            .map_or([None, None], |it| it.map(Some))
            .into_iter()
            .enumerate()
        {
            let keys = keys.iter().map(|pair| pair[side].clone()).collect();
            self.connect(
                sides[side].stage,
                keys,
                std::mem::take(&mut ties[side]),
                timing,
                at,
            )?;
        }
        if let Some(window) = window.as_ref().filter(|_| is_by_window) {
            joined.shared.extend([
                named("window_start", window.starts[0].clone()),
                named("window_end", window.ends[0].clone()),
            ]);
        }
        Ok(Relation {
            times,
            window,
            ..joined
        })
    }

    fn conditions(
        &mut self,
        joined: &mut Relation,
        constraint: &JoinConstraint,
        at: Location,
    ) -> Planned<Vec<Expr>> {
        match constraint {
            JoinConstraint::On(on) => Ok(conjuncts(
                Binder::new(joined, &mut self.nodes, at).bind(on)?,
            )),
            JoinConstraint::Using(names) => {
                let (left, right) = joined.tables.split_at(joined.tables.len() - 1);
                let mut conditions = Vec::new();
                for name in names {
                    let is_quoted = is_quoted(name);
                    let (name, at) = topic_name(name)?;
                    let [Ok(one), Ok(two)] = [left, right].map(|it| resolve(it, &name, is_quoted))
                    else {
                        return refuse(
                            at,
                            format!(
                                "each side must have one column {:?}; write ON",
                                brief(&name)
                            ),
                        );
                    };
                    joined.shared.push(named(&name, one.clone()));
                    conditions.push(compare(Comparison::Equal, one, two));
                }
                Ok(conditions)
            }
            _ => refuse(at, "a join needs ON, with a key and a bound of time"),
        }
    }

    fn timings(
        &mut self,
        sides: &[Relation; 2],
        times: &[Expr; 2],
        at: Location,
    ) -> Planned<[Timing; 2]> {
        let mut timing = |side: usize| {
            self.timing(
                &sides[side],
                of_side(&times[side], side).unwrap_or(Expr::NULL),
                at,
            )
        };
        Ok([timing(0)?, timing(1)?])
    }

    fn as_of(
        &mut self,
        sides: &[Relation; 2],
        conditions: &mut Vec<Expr>,
        at: Location,
    ) -> Planned<Alignment> {
        let bounds: Vec<_> = conditions.iter().filter_map(time_bound).collect();
        let ([bound @ TimeBound { is_upper: true, .. }], 1) = (&bounds[..], conditions.len())
        else {
            return refuse(
                at,
                "ASOF JOIN takes equal keys and one comparison of times, as in ON \
                 a.k = t.k AND a._timestamp >= t._timestamp; put other conditions in \
                 WHERE",
            );
        };
        conditions.clear();
        if bound.limit > 0 {
            super::require_typed(at, "ASOF JOIN with a later time")?;
        }
        let timings = self.timings(sides, &bound.times, at)?;
        // A row is never behind the end of its window, so the windows of the left side go on.
        let window = sides[0].window.as_ref();
        let window = window
            .filter(|window| bound.limit <= 0 && window.time.as_ref() == Some(&timings[0].clock));
        Ok(Alignment {
            bounds: (bound.limit, bound.limit),
            times: vec![(bound.times[0].clone(), delay(bound.limit))],
            window: window.map(|window| shuffled(window, 0)),
            timings: Some(timings),
        })
    }

    fn by_window(
        &mut self,
        sides: &[Relation; 2],
        keys: &mut Vec<[Expr; 2]>,
        is_outer: bool,
        at: Location,
    ) -> Planned<Option<Alignment>> {
        let (Some(left), Some(right)) = (&sides[0].window, &sides[1].window) else {
            return Ok(None);
        };
        let count = keys.len();
        keys.retain(|[one, two]| {
            !(left.starts.contains(one) && right.starts.contains(two)
                || left.ends.contains(one) && right.ends.contains(two))
        });
        if keys.len() == count {
            return Ok(None);
        }
        if left.length != right.length {
            return refuse(at, "the windows of both sides must have the same size");
        }
        let mut window = shuffled(left, 0);
        if !is_outer {
            let other = shuffled(right, 1);
            window.starts.extend(other.starts);
            window.ends.extend(other.ends);
        }
        let ends = window.ends.iter().map(|end| (end.clone(), 0));
        let starts = window
            .starts
            .iter()
            .map(|start| (start.clone(), window.length));
        Ok(Some(Alignment {
            timings: Some([
                self.window_timing(&sides[0], left, at)?,
                self.window_timing(&sides[1], right, at)?,
            ]),
            bounds: (0, 0),
            times: ends.chain(starts).collect(),
            window: Some(window),
        }))
    }

    fn by_interval(
        &mut self,
        sides: &[Relation; 2],
        conditions: &mut Vec<Expr>,
        is_outer: bool,
        at: Location,
    ) -> Planned<Alignment> {
        let all: Vec<_> = conditions.iter().filter_map(time_bound).collect();
        // Only an INTERVAL shows that two fields are times.
        let found = all
            .iter()
            .filter(|bound| bound.has_interval)
            .find_map(|first| {
                let limits = |is_upper: bool| {
                    let own = all
                        .iter()
                        .filter(move |one| one.times == first.times && one.is_upper == is_upper);
                    own.map(|one| one.limit)
                };
                Some((&first.times, limits(false).max()?, limits(true).min()?))
            });
        let Some((times, low, high)) = found else {
            self.require_end(
                at,
                "this join would keep every row forever; add AND b.ts BETWEEN a.ts \
                 AND a.ts + INTERVAL '1 minute' to ON, join equal windows, or look a \
                 table up with ASOF JOIN t ON a.k = t.k AND a._timestamp >= \
                 t._timestamp",
            )?;
            return Ok(Alignment::default());
        };
        if low > high {
            return refuse(at, "no two rows can meet these bounds of time; swap them");
        }
        conditions.retain(|condition| time_bound(condition).is_none_or(|one| one.times != *times));
        let mut followers = vec![(times[0].clone(), delay(high))];
        followers.extend((!is_outer).then(|| (times[1].clone(), delay(-low))));
        let timings = Some(self.timings(sides, times, at)?);
        Ok(Alignment {
            timings,
            bounds: (low, high),
            times: followers,
            window: None,
        })
    }
}

/// Also returns whether a left row without a match comes out.
fn constraint_of(join: &ast::Join, at: Location) -> Planned<(&JoinConstraint, bool)> {
    match &join.join_operator {
        JoinOperator::Join(on) | JoinOperator::Inner(on) => Ok((on, false)),
        JoinOperator::Left(on) | JoinOperator::LeftOuter(on) => Ok((on, true)),
        _ => refuse(
            at,
            format!(
                "only JOIN and LEFT JOIN are supported; swap the sides of a RIGHT JOIN, or {FLINK}"
            ),
        ),
    }
}

/// The microseconds for which a row waits, if its partner may be this many nanoseconds later.
fn delay(nanos: i128) -> i64 {
    time::ExactTime::of_nanos(nanos.max(0) + 999).micros
}

/// The names of both sides, as the join's stage sees them.
fn combine(sides: &[Relation; 2], at: Location) -> Planned<Relation> {
    let mut joined = Relation::default();
    for (side, relation) in sides.iter().enumerate() {
        if relation
            .window
            .as_ref()
            .is_some_and(|window| window.is_session)
        {
            return refuse(
                at,
                "sessions cannot be joined before they end; aggregate them in a subquery",
            );
        }
        for table in &relation.tables {
            let alias = &table.alias;
            if !alias.is_empty()
                && joined
                    .tables
                    .iter()
                    .any(|one| one.alias.eq_ignore_ascii_case(alias))
            {
                return refuse(
                    at,
                    format!(
                        "two tables are called {:?}; give one an alias",
                        brief(alias)
                    ),
                );
            }
            joined.tables.push(table.clone().shuffled(side));
        }
    }
    Ok(joined)
}

fn shuffled(window: &Window, side: usize) -> Window {
    let all = |list: &[Expr]| {
        list.iter()
            .map(|expr| upstream(side, expr.clone()))
            .collect()
    };
    Window {
        starts: all(&window.starts),
        ends: all(&window.ends),
        time: None,
        ..*window
    }
}

/// The left and the right key of `a = b`, as the stages before the join see them.
fn equality(condition: &Expr) -> Option<[Expr; 2]> {
    let Expr::Node(Op::Compare(Comparison::Equal), args) = condition else {
        return None;
    };
    let pair = |left: usize| Some([of_side(&args[left], 0)?, of_side(&args[1 - left], 1)?]);
    pair(0).or_else(|| pair(1))
}

fn time_bound(condition: &Expr) -> Option<TimeBound> {
    let Expr::Node(Op::Compare(comparison), args) = condition else {
        return None;
    };
    let (small, large, gap) = match comparison {
        Comparison::Less => (&args[0], &args[1], 1),
        Comparison::AtMost => (&args[0], &args[1], 0),
        Comparison::Greater => (&args[1], &args[0], 1),
        Comparison::AtLeast => (&args[1], &args[0], 0),
        _ => return None,
    };
    let (small, added) = without_interval(small);
    let (large, allowed) = without_interval(large);
    // The condition is `small - large <= slack`.
    let tick = if edition::is_typed() { 1 } else { 1000 };
    let slack = i128::from(allowed.unwrap_or(0) - added.unwrap_or(0)) * 1000 - gap * tick;
    let is_upper = of_side(small, 1).is_some();
    let times = if is_upper {
        [large, small]
    } else {
        [small, large]
    };
    (of_side(times[0], 0).is_some() && of_side(times[1], 1).is_some()).then(|| TimeBound {
        times: times.map(Expr::clone),
        is_upper,
        limit: if is_upper { slack } else { -slack },
        has_interval: added.or(allowed).is_some(),
    })
}

/// Splits `time + INTERVAL` into its parts.
fn without_interval(expr: &Expr) -> (&Expr, Option<i64>) {
    if let Expr::Node(Op::Arithmetic(sign @ (Arithmetic::Add | Arithmetic::Subtract)), args) = expr
        && let Ok(Value::Interval(length)) = args[1].eval(&[])
        && (-time::DURATION_MAX..=time::DURATION_MAX).contains(&length)
    {
        return (
            &args[0],
            Some(if *sign == Arithmetic::Add {
                length
            } else {
                -length
            }),
        );
    }
    (expr, None)
}
