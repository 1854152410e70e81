//! What a reader must know to judge the figures of a run.

use std::collections::BTreeMap;

use serde::Serialize;
use streambus_terminal::output::count;

use super::RunResult;
use crate::load::Window;
use crate::run::WarmUp;
use crate::stalls::Culprit;
use crate::units::number;

/// `None` stands for what the runner could not see, or did not do.
#[derive(Debug, Clone, Default, Serialize)]
pub(crate) struct RunConditions {
    /// Whether the broker syncs records before it acknowledges them.
    pub(crate) syncs: Option<bool>,
    pub(crate) uses_page_cache: Option<bool>,
    /// Which side polls instead of sleeping.
    pub(crate) client_polls: bool,
    pub(crate) broker_polls: Option<bool>,
    pub(crate) warm_up: Option<WarmUp>,
    pub(crate) disk_settled: Option<bool>,
    pub(crate) machine_busy: Option<bool>,
    /// Whether the runner sent a shape so late that the latencies may be its own.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sender_late: Option<bool>,
    /// The most produce requests that all producers together have in flight.
    pub(crate) requests_in_flight: Option<u64>,
}

/// The conditions of one broker's runs, in words. One disturbed run is enough to be named.
pub(super) fn notes(runs: &[&RunResult]) -> Vec<String> {
    let Some(run) = runs.iter().find(|run| run.verified_records.is_some()) else {
        return Vec::new();
    };
    let first = &run.conditions;
    let syncs = match first.syncs {
        Some(true) => "syncs each record before it acknowledges it",
        Some(false) => "acknowledges records without a sync",
        None => "the runner cannot see whether this broker syncs",
    };
    let mut notes = vec![syncs.to_owned(), who_polls(first).to_owned()];
    if first.uses_page_cache == Some(true) {
        notes.push("its memory leaves out the page cache, which holds its records".to_owned());
    }
    notes.extend(
        first
            .requests_in_flight
            .map(|count| format!("produce requests in flight: at most {count}")),
    );
    notes.push(
        match first
            .warm_up
            .map(|done| (done.is_steady, number(done.seconds)))
        {
            Some((true, time)) => format!("its CPU for each record was steady after {time} s"),
            Some((false, time)) => format!("not warm after {time} s; raise --warm-up-max"),
            None => "the warm-up had a fixed length, so the broker may not be warm".to_owned(),
        },
    );
    let how_often = |holds: fn(&RunConditions) -> bool| match (
        runs.iter().filter(|run| holds(&run.conditions)).count(),
        runs.len(),
    ) {
        (0, _) => None,
        (_, 1) => Some(String::new()),
        (count, all) => Some(format!(" in {count} of {all} runs")),
    };
    if let Some(times) = how_often(|run| run.machine_busy == Some(true)) {
        notes.push(format!("the machine was busy with other work{times}"));
    } else if first.machine_busy.is_some() {
        notes.push("the machine was otherwise quiet".to_owned());
    }
    if let Some(times) = how_often(|run| run.disk_settled == Some(false)) {
        notes.push(format!(
            "the disk had not settled{times}; raise --settle-max"
        ));
    }
    if let Some(times) = how_often(|run| run.sender_late == Some(true)) {
        notes.push(format!(
            "the runner sent the shape late{times}; give it more CPUs, or lower --rate"
        ));
    }
    notes.extend(stall_notes(runs));
    notes
}

fn who_polls(conditions: &RunConditions) -> &'static str {
    match (conditions.client_polls, conditions.broker_polls) {
        (true, Some(true)) => "the client and the broker poll, so their CPU times include waits",
        (true, Some(false)) => "only the client polls, so its CPU time includes waits",
        (true, None) => "the client polls; the runner cannot see whether the broker does",
        (false, Some(true)) => "only the broker polls, so its CPU time includes waits",
        (false, Some(false)) => "neither the client nor the broker polls",
        (false, None) => "the client does not poll; the runner cannot see whether the broker does",
    }
}

/// Whose fault the stalls of these runs were, as far as the runner sees.
fn stall_notes(runs: &[&RunResult]) -> impl Iterator<Item = String> {
    let describe = |culprit: Culprit, when: &str| {
        let stalls = runs.iter().flat_map(|run| &run.stalls);
        let stalls = stalls.filter(|one| one.culprit() == culprit);
        let longest = stalls.clone().map(|one| one.ms).reduce(f64::max)?;
        let stalls = count(stalls.count() as u64, "stall");
        let longest = number(longest);
        Some(format!("{stalls} above 10 ms{when}, up to {longest} ms"))
    };
    let has_disk = |run: &&RunResult| run.figures.contains_key("disk_stalled_ms");
    let is_watched = runs.iter().all(|run| run.pauses.is_some());
    let mut causes: BTreeMap<&str, u64> = BTreeMap::new();
    for (beside, commits) in runs.iter().flat_map(|run| &run.slow_commits) {
        *causes.entry(beside).or_default() += commits;
    }
    let causes: Vec<_> = causes
        .iter()
        .map(|(beside, commits)| format!("{beside} {commits}"))
        .collect();
    let notes = [
        describe(Culprit::Machine, " while the machine paused"),
        describe(Culprit::Disk, " while a bare synced write stalled too"),
        describe(
            Culprit::Broker,
            match (is_watched, runs.iter().all(has_disk)) {
                (true, true) => " while the machine and its disk ran",
                (true, false) => " while the machine ran",
                (false, _) => "",
            },
        ),
        (!causes.is_empty()).then(|| format!("slow commits, beside: {}", causes.join(", "))),
    ];
    notes.into_iter().flatten()
}

/// Why the latencies of runs like this one do not decide a comparison.
pub(super) fn latency_warning(run: &RunResult) -> Option<&'static str> {
    let produce = &run.workload.produce;
    if produce.producers == 0 {
        None
    } else if produce.rate.is_none() && produce.in_flight > 1 {
        Some("the latencies are those of each broker's own saturation; compare them at a --rate")
    } else {
        let is_short = run.seconds < Window::LONG.as_secs_f64();
        is_short.then_some("runs below 30 s say little about the tail; raise --duration")
    }
}
