//! Warms a local broker until its CPU time for each record is steady.

use std::time::{Duration, Instant};

use serde::Serialize;

use super::topic::LoadedTopic;
use super::{Plan, Runner, Subject};
use crate::error::PerfError;
use crate::load::{Order, Window};
use crate::process::Processes;
use crate::workload::{GIB, MIB, Workload};

const STEP: Duration = Duration::from_secs(1);
/// The last third of the steps is compared with the third before it, within these lengths.
const SPAN_STEPS_MIN: usize = 2;
const SPAN_STEPS_MAX: usize = 5;
const CHANGE_MAX: f64 = 0.1;
/// A JVM that compiles at an even pace has an even cost, and is not warm.
const COMPILER_SHARE_MAX: f64 = 0.1;
/// Nor is one that is too slow to have begun: it optimizes a method after some 15,000 calls.
const COMPILED_RECORDS_MIN: f64 = 20_000.0;
/// Nor is a broker that takes new memory at an even pace. This is for one step.
const GROWTH_BYTES_MAX: f64 = 100e6;
/// The resolution of CPU time.
const TICK_SECONDS: f64 = 0.01;
/// A warm-up goes on in a new topic after this, so that it does not fill the disk.
const TOPIC_BYTES_MAX: u64 = 4 * GIB;
const BACKLOG_BYTES_MAX: u64 = 256 * MIB;

/// How a warm-up ended.
#[derive(Debug, Clone, Copy, Serialize)]
pub(crate) struct WarmUp {
    pub(crate) seconds: f64,
    pub(crate) is_steady: bool,
}

/// What a broker did and used in one step.
#[derive(Debug, Clone, Copy)]
struct StepCost {
    records: f64,
    cpu_seconds: f64,
    compiler_seconds: f64,
    resident_bytes: f64,
}

impl StepCost {
    fn total(processes: &Processes, generator: &Processes, records: u64) -> Self {
        StepCost {
            records: records as f64,
            cpu_seconds: processes.usage().map_or(0.0, |used| used.cpu_seconds),
            compiler_seconds: processes.compiler_seconds() + generator.compiler_seconds(),
            resident_bytes: processes.resident_bytes() as f64,
        }
    }

    fn since(self, before: StepCost) -> Self {
        StepCost {
            records: self.records - before.records,
            cpu_seconds: self.cpu_seconds - before.cpu_seconds,
            // A JVM ends idle compiler threads, and their time leaves the sum.
            compiler_seconds: (self.compiler_seconds - before.compiler_seconds).max(0.0),
            resident_bytes: self.resident_bytes - before.resident_bytes,
        }
    }
}

impl Plan {
    /// Whether a warm-up can watch this broker's CPU time for each record, and is wanted.
    pub(crate) fn warms(&self, subject: &Subject) -> bool {
        !self.preparation.warm_up_max.is_zero()
            && self.workload.connections.loops == 0
            && !subject.processes().0.is_empty()
    }
}

impl Runner {
    /// Warms a broker for the plan's load, once.
    pub(super) fn warm(
        &self,
        subject: &mut Subject,
        plan: &Plan,
    ) -> Result<Option<WarmUp>, PerfError> {
        if !plan.warms(subject) {
            return Ok(None);
        }
        let load = endless(&plan.workload);
        if let Some((_, done)) = subject.warmed.iter().find(|(known, _)| *known == load) {
            return Ok(Some(*done));
        }
        let processes = subject.processes();
        let began = Instant::now();
        let mut steps = Vec::new();
        let generator = self.generator();
        let is_late = || began.elapsed() >= plan.preparation.warm_up_max;
        while !is_steady(&steps) && !is_late() {
            let mut topic = LoadedTopic::create(self, subject, plan, &load, Window::OPEN)?;
            topic.job.bytes_max = topic.job.bytes_max.min(TOPIC_BYTES_MAX);
            let mut team = topic.team()?;
            let mut from = team.start()?;
            let mut before = StepCost::total(&processes, &generator, 0);
            team.wait("warming until the CPU time is steady", |status| {
                let is_over = status.measuring == 0 || status.running == 0;
                if is_over || from.elapsed() >= STEP {
                    let records = status.produced.records + status.consumed.records;
                    let now = StepCost::total(&processes, &generator, records);
                    steps.push(now.since(before));
                    (from, before) = (Instant::now(), now);
                }
                Ok(is_over || is_steady(&steps) || is_late())
            })?;
            team.order(|| Order::Stop)?;
            topic.end(team)?;
        }
        let done = WarmUp {
            seconds: began.elapsed().as_secs_f64(),
            is_steady: is_steady(&steps),
        };
        subject.warmed.push((load, done));
        Ok(Some(done))
    }
}

/// The same clients, with work that does not run out.
fn endless(workload: &Workload) -> Workload {
    let mut load = workload.clone();
    load.consume.repeats = true;
    load.topic.displace_bytes = 0;
    // Pauses would make the cost of a step uneven.
    load.produce.burst_every_ms = None;
    load.produce.evens_shape = true;
    load.topic.fill_bytes = match load.produce.producers {
        0 => load.topic.fill_bytes.min(BACKLOG_BYTES_MAX),
        _ => 0,
    };
    load
}

fn is_steady(steps: &[StepCost]) -> bool {
    let span = (steps.len() / 3).min(SPAN_STEPS_MAX);
    if span < SPAN_STEPS_MIN {
        return false;
    }
    let (earlier, last) = steps[steps.len() - 2 * span..].split_at(span);
    let sum = |steps: &[StepCost], part: fn(&StepCost) -> f64| steps.iter().map(part).sum::<f64>();
    let compiles = sum(steps, |step| step.compiler_seconds) > 0.0;
    if compiles && sum(steps, |step| step.records) < COMPILED_RECORDS_MIN {
        return false;
    }
    let used = sum(last, |step| step.cpu_seconds);
    let cost = sum(earlier, |step| step.cpu_seconds) / sum(earlier, |step| step.records);
    let expected = cost * sum(last, |step| step.records);
    (used - expected).abs() <= CHANGE_MAX * used + TICK_SECONDS
        && sum(last, |step| step.compiler_seconds) <= COMPILER_SHARE_MAX * used
        && sum(last, |step| step.resident_bytes) <= GROWTH_BYTES_MAX * span as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_broker_is_warm_once_its_cost_its_compiler_and_its_memory_rest() {
        let steps_needed = |change: fn(&mut StepCost, f64)| {
            let step = |second: u32| {
                let mut step = StepCost {
                    records: 1e3,
                    cpu_seconds: 0.5,
                    compiler_seconds: 0.0,
                    resident_bytes: 0.0,
                };
                // Each change lasts for 20 steps.
                if second < 20 {
                    change(&mut step, f64::from(20 - second));
                }
                step
            };
            let steps: Vec<_> = (0..60).map(step).collect();
            (0..60).find(|count| is_steady(&steps[..*count])).unwrap()
        };
        assert_eq!(steps_needed(|_, _| ()), 6);
        assert_eq!(steps_needed(|step, _| step.compiler_seconds = 0.01), 20);
        for needed in [
            steps_needed(|step, left| step.cpu_seconds *= 1.1_f64.powf(left)),
            steps_needed(|step, left| step.records /= 1.1_f64.powf(left)),
            steps_needed(|step, _| step.records = 0.0),
            steps_needed(|step, _| step.compiler_seconds = 0.2),
            steps_needed(|step, _| step.resident_bytes = 400e6),
        ] {
            assert!((21..=30).contains(&needed), "{needed}");
        }
    }
}
