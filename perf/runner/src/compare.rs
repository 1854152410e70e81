//! Runs brokers in turn, and compares the first with each other one, pair by pair.

use std::time::{Duration, Instant};

use serde::Serialize;

use crate::error::PerfError;
use crate::report::{RunResult, figure, label};
use crate::run::{Plan, Runner, Subject};
use crate::search::{self, find_max};
use crate::statistics::{Interval, Spread, Verdict, has_levelled, still_falls};
use crate::units::number;

/// A JVM, and a broker that is not warmed by its CPU time, get rounds before the pairs.
const FIRST_ROUND_MAX: Duration = Duration::from_secs(10);
/// A JVM warms by requests, not by seconds. Three of them that share two CPUs gain for this long.
const REHEARSED_RECORDS_MIN: u64 = 200_000;

/// One scenario on two brokers.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Comparison {
    pub(crate) scenario: &'static str,
    /// The point of a sweep, such as `rate=50k`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sweep: Option<String>,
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
    /// `None` for fewer than three pairs.
    pub(crate) interval: Option<Interval>,
    pub(crate) verdict: Verdict,
    pub(crate) is_inconclusive: bool,
}

/// Measures the pairs. Returns the comparisons, and adds each run that counts to `runs`. With a
/// bound on the p99, each run is a search for the highest rate.
pub(crate) fn compare(
    runner: &Runner,
    subjects: &mut [Subject],
    plan: &Plan,
    (pairs, p99): (u32, Option<Duration>),
    runs: &mut Vec<RunResult>,
) -> Result<Vec<Comparison>, PerfError> {
    equalize_connections(subjects)?;
    let has_local = subjects.iter().any(|one| !one.processes().0.is_empty());
    let mut first_round = plan.clone();
    first_round.window.bytes_min = 0;
    first_round.window.duration = plan.window.duration.min(FIRST_ROUND_MAX);
    let headline = p99.map_or(plan.scenario.headline, |_| search::HEADLINE);
    let name = plan.label();
    let mut measured = Vec::new();
    for pair in 0..=pairs {
        let round = match pair {
            0 => "warm-up".to_owned(),
            pair => format!("pair {pair} of {pairs}"),
        };
        let mut turns = Vec::new();
        for side in order(pair as usize, subjects.len()) {
            let subject = &mut subjects[side];
            // A JVM compiles again after the warm-up's topic is deleted.
            if pair == 0 && plan.warms(subject) && !subject.processes().runs("java") {
                continue;
            }
            let prefix = format!("{name}, {round}, {}", subject.name);
            runner.bar.set_prefix(prefix);
            if has_local {
                // No broker pays for the page cache of the other.
                rustix::fs::sync();
            }
            let mut run = match (pair, p99) {
                (0, _) => rehearse(runner, subject, &first_round),
                (_, None) => runner.measure(subject, plan),
                (_, Some(bound)) => find_max(runner, subject, plan, bound),
            }?;
            run.pair = Some(pair);
            turns.push((side, run));
        }
        turns.sort_by_key(|(side, _)| *side);
        let turns: Vec<_> = turns.into_iter().map(|(_, run)| run).collect();
        if pair > 0 {
            let value = |run: &RunResult| run.headline_value().map_or("void".to_owned(), number);
            let values = turns.iter().map(value).collect::<Vec<_>>().join(" and ");
            let unit = figure::describe(headline).unit;
            runner.say(&format!("{name}, {round}: {values} {unit}"));
            measured.push(turns.clone());
        }
        runs.extend(
            turns
                .into_iter()
                .filter(|run| pair > 0 || run.void.is_some()),
        );
    }
    let against = |other: usize| {
        let pairs: Vec<_> = measured.iter().map(|all| [&all[0], &all[other]]).collect();
        Comparison::of([&subjects[0], &subjects[other]], plan, headline, &pairs)
    };
    Ok((1..subjects.len()).map(against).collect())
}

/// Runs that do not count. A JVM gets them until its cost is level, because it can pass the warm-up
/// before it has begun to optimize. Returns the last one.
fn rehearse(runner: &Runner, subject: &mut Subject, plan: &Plan) -> Result<RunResult, PerfError> {
    let began = Instant::now();
    let mut costs = Vec::new();
    let mut records = 0;
    loop {
        let run = runner.measure(subject, plan)?;
        let cost = run.figures.get("broker_cpu_us_per_record").copied();
        costs.extend(cost);
        records += run.verified_records.unwrap_or(REHEARSED_RECORDS_MIN);
        let is_level = records >= REHEARSED_RECORDS_MIN && has_levelled(&costs);
        let is_late = began.elapsed() >= plan.preparation.warm_up_max;
        let may_gain = cost.is_some() && subject.processes().runs("java") && !is_level;
        if is_late || !may_gain || run.void.is_some() {
            return Ok(run);
        }
    }
}

/// Whether the runs of one broker show that it was not warm. A JVM can pass the warm-up, and still
/// gain over minutes.
fn is_cold<'r>(runs: impl Iterator<Item = &'r RunResult> + Clone) -> bool {
    let of_jvm = runs.clone();
    let of_jvm = of_jvm.filter(|run| run.conditions.uses_page_cache == Some(true));
    let costs = of_jvm.filter_map(|run| run.figures.get("broker_cpu_us_per_record").copied());
    let mut warm_ups = runs.filter_map(|run| run.conditions.warm_up);
    warm_ups.any(|done| !done.is_steady) || still_falls(&costs.collect::<Vec<_>>())
}

/// Who goes first changes, so that what a run leaves behind does not always hit the same broker.
fn order(pair: usize, sides: usize) -> impl Iterator<Item = usize> {
    (0..sides).map(move |turn| (turn + pair + sides - 1) % sides)
}

/// A client needs a connection for each leader, and StreamBus lists each core as a broker. With as
/// many connections, the other sides get as many requests in flight, and of the same size.
fn equalize_connections(subjects: &mut [Subject]) -> Result<(), PerfError> {
    let mut most = 1;
    for subject in &*subjects {
        most = most.max(subject.endpoint.client()?.router().brokers().count());
    }
    for subject in subjects {
        subject.client_connections = Some(most as u32);
    }
    Ok(())
}

impl Comparison {
    pub(crate) fn label(&self) -> String {
        label(self.scenario, self.sweep.as_deref())
    }

    fn of(
        subjects: [&Subject; 2],
        plan: &Plan,
        headline: &'static str,
        pairs: &[[&RunResult; 2]],
    ) -> Self {
        let mut runs = pairs.iter().flatten();
        let was_late = runs.any(|run| run.conditions.sender_late == Some(true));
        let was_cold = (0..2).any(|side| is_cold(pairs.iter().map(|pair| pair[side])));
        let compared = |name: &str| {
            let value = |run: &RunResult| run.figures.get(name).copied().filter(|one| *one > 0.0);
            let values = pairs.iter().filter_map(|[a, b]| value(a).zip(value(b)));
            let (first, second): (Vec<f64>, Vec<f64>) = values.unzip();
            let ratios: Vec<f64> = first.iter().zip(&second).map(|(a, b)| a / b).collect();
            let ratio = Spread::of(&ratios)?;
            let verdict = if was_late {
                Verdict::SenderLate
            } else if was_cold {
                Verdict::NotWarm
            } else {
                Verdict::of(&ratios, figure::more_is_better(name))
            };
            let interval = Interval::of(&ratios);
            Some(ComparedFigure {
                name: name.to_owned(),
                first: Spread::of(&first)?,
                second: Spread::of(&second)?,
                ratio,
                verdict,
                interval,
                is_inconclusive: verdict.is_inconclusive(interval),
                ratios,
            })
        };
        // Searches end at different rates, so their other figures say nothing.
        let is_fair = |name: &str| headline != search::HEADLINE && figure::is_compared(name);
        let others = figure::names().filter(|name| name != headline && is_fair(name));
        let names = [headline.to_owned()].into_iter().chain(others);
        let counts = |pair: &&[&RunResult; 2]| pair.iter().all(|run| run.void.is_none());
        Comparison {
            scenario: plan.scenario.name,
            sweep: plan.sweep.clone(),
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
