//! Whether a plan can go on with the positions, the state and the shuffled rows of another.
//!
//! Conditions, most options and what the last stage makes of its rows may differ, because none of
//! those is stored.

use crate::expr::Expr;
use crate::plan::{Exit, Operator, Plan, Stage};

/// Why a plan can't replace another.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PlanDifference {
    /// Their topics, options or numbers of stages differ.
    #[error("{0}")]
    Whole(&'static str),
    /// The stage with this index stores or sends something else.
    #[error("stage {0} {1}")]
    Stage(usize, &'static str),
}

impl Plan {
    /// Checks that this plan can replace `old`.
    ///
    /// # Errors
    /// The first difference that prevents it.
    pub fn check_succeeds(&self, old: &Plan) -> Result<(), PlanDifference> {
        let options = &self.0.options;
        let before = &old.0.options;
        let stored = |plan: &Plan| {
            plan.is_stateful()
                .then(|| (plan.0.version, plan.0.options.key_formats.clone()))
        };
        let whole = [
            (self.sink() == old.sink(), "it writes another topic"),
            (self.topics() == old.topics(), "it reads other topics"),
            (
                self.stages().len() == old.stages().len(),
                "it has another number of stages",
            ),
            (options.expiry == before.expiry, "it has another expiry"),
            (
                stored(self) == stored(old),
                "it has another key_format or plan version",
            ),
        ];
        if let Some((_, why)) = whole.into_iter().find(|it| !it.0) {
            return Err(PlanDifference::Whole(why));
        }
        let mut pairs = self.stages().iter().zip(old.stages()).enumerate();
        pairs.try_for_each(|(index, (new, old))| {
            difference(new, old).map_or(Ok(()), |why| Err(PlanDifference::Stage(index, why)))
        })
    }
}

fn difference(new: &Stage, old: &Stage) -> Option<&'static str> {
    use Operator::{Aggregate, Deduplicate, Join, Lookup, Over, Read, Union};
    let is_same = match (&new.operator, &old.operator) {
        (Read(one), Read(two)) => one == two,
        (Aggregate(one, now), Aggregate(two, before)) => (one, now) == (two, before),
        (Deduplicate(one, now), Deduplicate(two, before)) => (one, now) == (two, before),
        (Join(one), Join(two)) | (Lookup(one), Lookup(two)) => {
            (one.bounds, one.is_by_window, one.is_outer)
                == (two.bounds, two.is_by_window, two.is_outer)
        }
        (Over(one), Over(two)) => one == two,
        (Union, Union) => true,
        _ => false,
    };
    if !is_same || new.inputs != old.inputs || new.target() != old.target() {
        return Some("has other aggregates, bounds or inputs");
    }
    let lengths = |stage: &Stage| {
        stage
            .target()
            .and(stage.windows.as_ref())
            .map(|it| (it.size, it.slide))
    };
    if lengths(new) != lengths(old) {
        return Some("has other windows");
    }
    lasting(new)
        .into_iter()
        .zip(lasting(old))
        .find(|(one, two)| one != two)
        .map(|pair| pair.0.0)
}

/// The expressions whose values outlast a commit, each kind with the words for its change.
fn lasting(stage: &Stage) -> Vec<(&'static str, Vec<Expr>)> {
    let all = |exprs: &[Expr]| exprs.iter().map(|it| with_leaves(it, stage)).collect();
    match &stage.exit {
        Exit::Sink(sink) if stage.operator.is_updating() => {
            vec![("updates rows by another _key", all(sink.key.as_slice()))]
        }
        Exit::Sink(_) => Vec::new(),
        Exit::Shuffle(shuffle) => {
            let times = shuffle
                .timing
                .iter()
                .map(|it| &it.clock)
                .chain(stage.windows.iter().map(|it| &it.time));
            vec![
                ("sends its rows by other keys", all(&shuffle.keys)),
                (
                    "sends other values to the state, or in another order",
                    all(&shuffle.columns),
                ),
                (
                    "has another event time",
                    times.map(|it| with_leaves(it, stage)).collect(),
                ),
                ("unnests other lists", all(&stage.unnests)),
            ]
        }
    }
}

/// A new condition may move the slots.
fn with_leaves(expr: &Expr, stage: &Stage) -> Expr {
    match expr {
        Expr::Slot(slot) => Expr::Leaf(stage.leaves[*slot].clone()),
        Expr::Node(op, args) => Expr::Node(
            op.clone(),
            args.iter().map(|it| with_leaves(it, stage)).collect(),
        ),
        other => other.clone(),
    }
}

#[cfg(test)]
mod tests {
    use crate::compile;

    #[test]
    fn only_what_is_not_stored_may_change() {
        let old = "INSERT INTO o SELECT sum(v) AS s FROM HOP(t, ts, INTERVAL 1 HOUR, INTERVAL 1 DAY) \
            GROUP BY k, window_end";
        for (from, to, wanted) in [
            ("AS s", "* 2 AS d, k", "Ok"),
            ("GROUP", "WHERE x > v GROUP", "Ok"),
            ("_end", "_end HAVING s > 1 WITH (lateness = '1h')", "Ok"),
            ("INTO o", "INTO p", "another topic"),
            ("(t,", "(u,", "other topics"),
            ("sum", "max", "stage 1 has other aggregates"),
            ("(v)", "(w)", "other values"),
            ("BY k", "BY j", "other keys"),
            (" ts", " us", "event time"),
            ("1 HOUR", "2 HOUR", "other windows"),
        ] {
            let verdict = compile(&old.replace(from, to))
                .unwrap()
                .check_succeeds(&compile(old).unwrap())
                .map_err(|error| error.to_string());
            assert!(format!("{verdict:?}").contains(wanted), "{to}: {verdict:?}");
        }
    }
}
