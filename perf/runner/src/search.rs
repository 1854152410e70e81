//! Searches the highest rate at which a broker keeps a bound on its latency.

use std::time::Duration;

use serde::Serialize;

use crate::error::PerfError;
use crate::report::RunResult;
use crate::run::{Plan, Runner, Subject};
use crate::units::{nanos, number, whole};

/// The figure that a search finds.
pub(crate) const HEADLINE: &str = "max_records_per_second";
/// The search ends when the rates that hold and that fail are this close.
const PRECISION: f64 = 1.05;
/// Below this rate a run has too few records for a p99.
const RATE_MIN: u64 = 100;
/// A trial stretches a shape to at most this many times its own length, or the run's. Records of
/// one instant stay together at any rate, so the trials of a hopeless search would last for days.
const STRETCH_MAX: f64 = 10.0;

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
    let mut plan = plan.clone();
    let bound_ms = p99.as_secs_f64() * 1e3;
    let figure = |run: &RunResult, name: &str| run.figures.get(name).copied();
    let duration = plan.window.duration;
    let floor = lowest_rate(&plan);
    // The closed loop sets the ceiling, so it sends all of a shape too.
    let shape = plan.workload.records.shape.as_ref();
    let shape = shape.filter(|_| plan.scenario.stress.is_none());
    plan.window.bytes_min = shape.map_or(0, |shape| shape.value_bytes());
    plan.workload.produce.rate = None;
    runner.bar.set_prefix("closed loop");
    let mut best = runner.measure(subject, &plan)?;
    let mut trials = Vec::new();
    if best.void.is_some() {
        return Ok(best);
    }
    let ceiling = figure(&best, "produce_records_per_second").unwrap_or(0.0);
    plan.window.bytes_min = 0;
    let found = highest(floor, ceiling as u64, |rate| {
        plan.workload.produce.rate = Some(rate);
        let length = plan.workload.shape_length();
        plan.window.duration = length.map_or(duration, |it| whole_cycles(it, duration));
        runner.bar.set_prefix(format!("{} records/s", whole(rate)));
        let run = runner.measure(subject, &plan)?;
        if let Some(why) = run.void.clone() {
            best = run;
            return Err(PerfError::Void(why));
        }
        let sent = figure(&run, "produce_records_per_second").unwrap_or(0.0) * run.seconds;
        let shape = plan.workload.records.shape.as_ref();
        let is_early = run.seconds < plan.window.duration.as_secs_f64();
        // A sender that is late reaches the limit only after the window's end.
        let is_cut = is_early || run.is_limited;
        if is_cut && shape.is_some_and(|shape| sent.round() < shape.records as f64) {
            let why = "a trial reached its limit of bytes before the end of the shape; raise \
                       --bytes-max, or free some disk";
            return Err(PerfError::Failed(why.to_owned()));
        }
        let p99_ms = figure(&run, "end_to_end_p99_ms").or(figure(&run, "produce_p99_ms"));
        let p99_ms = p99_ms.unwrap_or(f64::MAX);
        let holds = p99_ms <= bound_ms && figure(&run, "unsent_records").is_none();
        let shown = number(p99_ms);
        let word = if holds { "holds" } else { "fails" };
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
                "no rate from {floor} records/s has a p99 of at most {p99:?} on {}",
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

fn lowest_rate(plan: &Plan) -> u64 {
    let Some(shape) = &plan.workload.records.shape else {
        return RATE_MIN;
    };
    let length = plan.window.duration.max(shape.length_at(shape.rate()));
    let rate = shape.records as f64 / (STRETCH_MAX * length.as_secs_f64());
    RATE_MIN.max(rate as u64)
}

/// At least `duration`. A part of a cycle would give its quiet records more weight than its burst.
fn whole_cycles(cycle: Duration, duration: Duration) -> Duration {
    let cycle_ns = nanos(cycle).max(1);
    Duration::from_nanos(nanos(duration).next_multiple_of(cycle_ns))
}

/// Divides the rate by three until it holds, and then bisects.
fn highest(
    floor: u64,
    ceiling: u64,
    mut holds: impl FnMut(u64) -> Result<bool, PerfError>,
) -> Result<Option<u64>, PerfError> {
    let mut good = ceiling.max(floor);
    let mut bad = good;
    while !holds(good)? {
        if good == floor {
            return Ok(None);
        }
        (bad, good) = (good, (good / 3).max(floor));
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
            let found = highest(RATE_MIN, 1_000_000, holds).unwrap();
            let best = limit.min(1_000_000);
            let is_close = |rate| rate <= best && rate as f64 * PRECISION >= best as f64;
            assert_eq!(found.map(is_close), (limit >= RATE_MIN).then_some(true));
            assert!(runs <= 15, "{limit}: {runs} runs");
        }
    }
}
