//! Searches the highest rate at which a broker keeps a bound on its latency.

use std::time::Duration;

use serde::Serialize;

use crate::error::PerfError;
use crate::report::RunResult;
use crate::run::{Plan, Runner, Subject};
use crate::units::{number, whole};

/// The figure that a search finds.
pub(crate) const HEADLINE: &str = "max_records_per_second";
/// The search ends when the rates that hold and that fail are this close.
const PRECISION: f64 = 1.05;
/// Below this rate a run has too few records for a p99.
const RATE_MIN: u64 = 100;

/// One step of a search.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Trial {
    pub(crate) records_per_second: u64,
    pub(crate) p99_ms: f64,
    pub(crate) holds: bool,
}

/// Returns the run at the highest rate that holds. A void run ends the search and is returned.
pub(crate) fn find_max(
    runner: &Runner,
    subject: &mut Subject,
    plan: &Plan,
    p99: Duration,
) -> Result<RunResult, PerfError> {
    let (mut plan, bound_ms) = (plan.clone(), p99.as_secs_f64() * 1e3);
    let figure = |run: &RunResult, name: &str| run.figures.get(name).copied();
    (plan.workload.produce.rate, plan.window.bytes_min) = (None, 0);
    runner.bar.set_prefix("closed loop");
    let mut best = runner.measure(subject, &plan)?;
    let mut trials = Vec::new();
    if best.void.is_some() {
        return Ok(best);
    }
    let ceiling = figure(&best, "produce_records_per_second").unwrap_or(0.0);
    let found = highest(ceiling as u64, |rate| {
        plan.workload.produce.rate = Some(rate);
        runner.bar.set_prefix(format!("{} records/s", whole(rate)));
        let run = runner.measure(subject, &plan)?;
        if let Some(why) = run.void.clone() {
            best = run;
            return Err(PerfError::Void(why));
        }
        let p99_ms = figure(&run, "end_to_end_p99_ms").or(figure(&run, "produce_p99_ms"));
        let p99_ms = p99_ms.unwrap_or(f64::MAX);
        let holds = p99_ms <= bound_ms && figure(&run, "unsent_records").is_none();
        let (shown, word) = (number(p99_ms), if holds { "holds" } else { "fails" });
        runner.say(&format!(
            "{} records/s: p99 {shown} ms, {word}",
            whole(rate)
        ));
        trials.push(Trial {
            records_per_second: rate,
            p99_ms,
            holds,
        });
        if holds {
            best = run;
        }
        Ok(holds)
    });
    match found {
        Ok(Some(rate)) => best.set(HEADLINE, rate as f64),
        Ok(None) => {
            let why = format!(
                "no rate from {RATE_MIN} records/s has a p99 of at most {p99:?} on {}",
                subject.name
            );
            return Err(PerfError::Failed(why));
        }
        Err(PerfError::Void(_)) => {}
        Err(error) => return Err(error),
    }
    best.headline = HEADLINE;
    best.search = trials;
    Ok(best)
}

/// Divides the rate by three until it holds, and then bisects.
fn highest(
    ceiling: u64,
    mut holds: impl FnMut(u64) -> Result<bool, PerfError>,
) -> Result<Option<u64>, PerfError> {
    let mut good = ceiling.max(RATE_MIN);
    let mut bad = good;
    while !holds(good)? {
        if good == RATE_MIN {
            return Ok(None);
        }
        (bad, good) = (good, (good / 3).max(RATE_MIN));
    }
    while bad as f64 > good as f64 * PRECISION {
        let middle = (good as f64 * bad as f64).sqrt() as u64;
        *(if holds(middle)? { &mut good } else { &mut bad }) = middle;
    }
    Ok(Some(good))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_search_ends_just_below_the_limit_within_few_runs() {
        for limit in [0, 99, 100, 777, 50_000, 999_999, 1_000_000, 5_000_000] {
            let mut runs = 0;
            let holds = |rate| {
                runs += 1;
                Ok(rate <= limit)
            };
            let found = highest(1_000_000, holds).unwrap();
            let best = limit.min(1_000_000);
            let is_close = |rate| rate <= best && rate as f64 * PRECISION >= best as f64;
            assert_eq!(found.map(is_close), (limit >= RATE_MIN).then_some(true));
            assert!(runs <= 15, "{limit}: {runs} runs");
        }
    }
}
