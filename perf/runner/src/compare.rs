//! Runs two brokers in turn, and compares them pair by pair.

use std::time::Duration;

use serde::Serialize;

use crate::error::PerfError;
use crate::report::{RunResult, figure};
use crate::run::{Plan, Runner, Subject};
use crate::statistics::{Spread, Verdict};
use crate::units::number;

/// The round before the pairs lets a JVM compile, and a broker touch its memory.
const FIRST_ROUND_MAX: Duration = Duration::from_secs(10);

/// One scenario on two brokers.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Comparison {
    pub(crate) scenario: &'static str,
    pub(crate) first: String,
    pub(crate) second: String,
    pub(crate) headline: &'static str,
    /// The pairs that count: neither of their runs is void.
    pub(crate) pairs: usize,
    /// The headline comes first.
    pub(crate) figures: Vec<ComparedFigure>,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct ComparedFigure {
    pub(crate) name: String,
    pub(crate) first: Spread,
    pub(crate) second: Spread,
    /// Of the first broker to the second, pair by pair.
    pub(crate) ratio: Spread,
    pub(crate) ratios: Vec<f64>,
    pub(crate) verdict: Verdict,
}

/// Measures the pairs. Returns the comparison, and adds each run that counts to `runs`.
pub(crate) fn compare(
    runner: &Runner,
    subjects: &mut [Subject; 2],
    plan: &Plan,
    pairs: u32,
    runs: &mut Vec<RunResult>,
) -> Result<Comparison, PerfError> {
    let has_local = subjects.iter().any(|one| !one.processes().0.is_empty());
    let mut first_round = plan.clone();
    first_round.window.duration = plan.window.duration.min(FIRST_ROUND_MAX);
    let (name, mut measured) = (plan.scenario.name, Vec::new());
    for pair in 0..=pairs {
        let round = match pair {
            0 => "warm-up".to_owned(),
            pair => format!("pair {pair} of {pairs}"),
        };
        let mut both = Vec::new();
        // Who goes first changes, so that what a run leaves behind does not always hit the other.
        let is_swapped = pair % 2 == 0;
        for side in [is_swapped, !is_swapped] {
            let subject = &mut subjects[usize::from(side)];
            let prefix = format!("{name}, {round}, {}", subject.name);
            runner.bar.set_prefix(prefix);
            if has_local {
                // No broker pays for the page cache of the other.
                rustix::fs::sync();
            }
            let mut run = runner.measure(subject, if pair == 0 { &first_round } else { plan })?;
            run.pair = Some(pair);
            both.push(run);
        }
        both.rotate_left(is_swapped.into());
        if pair > 0 {
            let value = |run: &RunResult| run.headline_value().map_or("void".to_owned(), number);
            let (first, second) = (value(&both[0]), value(&both[1]));
            let unit = figure::describe(plan.scenario.headline).unit;
            runner.say(&format!("{name}, {round}: {first} and {second} {unit}"));
            measured.push([both[0].clone(), both[1].clone()]);
        }
        runs.extend(
            both.into_iter()
                .filter(|run| pair > 0 || run.void.is_some()),
        );
    }
    Ok(Comparison::of(subjects, plan, &measured))
}

impl Comparison {
    fn of(subjects: &[Subject; 2], plan: &Plan, pairs: &[[RunResult; 2]]) -> Self {
        let headline = plan.scenario.headline;
        let compared = |name: &str| {
            let value = |run: &RunResult| run.figures.get(name).copied().filter(|one| *one > 0.0);
            let values = pairs.iter().filter_map(|[a, b]| value(a).zip(value(b)));
            let (first, second): (Vec<f64>, Vec<f64>) = values.unzip();
            let ratios: Vec<f64> = first.iter().zip(&second).map(|(a, b)| a / b).collect();
            Some(ComparedFigure {
                name: name.to_owned(),
                first: Spread::of(&first)?,
                second: Spread::of(&second)?,
                ratio: Spread::of(&ratios)?,
                verdict: Verdict::of(&ratios, figure::more_is_better(name)),
                ratios,
            })
        };
        let others = figure::names().filter(|name| name != headline && figure::is_compared(name));
        let names = [headline.to_owned()].into_iter().chain(others);
        let counts = |pair: &&[RunResult; 2]| pair.iter().all(|run| run.void.is_none());
        Comparison {
            scenario: plan.scenario.name,
            first: subjects[0].name.clone(),
            second: subjects[1].name.clone(),
            headline,
            pairs: pairs.iter().filter(counts).count(),
            figures: names.filter_map(|name| compared(&name)).collect(),
        }
    }

    pub(crate) fn headline_figure(&self) -> Option<&ComparedFigure> {
        self.figures.first().filter(|one| one.name == self.headline)
    }
}
