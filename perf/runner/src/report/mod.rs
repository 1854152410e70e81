//! The results of a command. These structs are the JSON format: add fields, and change none.

mod baseline;
mod chart;
mod conditions;
pub(crate) mod figure;
mod html;
mod sweep;
mod text;

use std::collections::BTreeMap;
use std::fs;
use std::time::SystemTime;

use serde::Serialize;

use crate::compare::Comparison;
use crate::process::memory_bytes;
use crate::run::Plan;
use crate::search::Trial;
use crate::stages::Stage;
use crate::stalls::Stall;
use crate::statistics::Spread;
use crate::workload::Workload;
pub(crate) use baseline::{Baseline, read_limits};
use conditions::RunConditions;

/// Raise it when a field changes its meaning.
const FORMAT_VERSION: u32 = 1;

/// Values by the names in [`figure`].
pub(crate) type Figures = BTreeMap<String, f64>;

#[derive(Debug, Serialize)]
pub(crate) struct Report {
    version: u32,
    /// The release of the runner.
    runner: &'static str,
    /// The command line, so that a reader can repeat it.
    command: String,
    /// Seconds since 1970.
    created: u64,
    machine: Machine,
    /// The headline of the first comparison: the first broker's to the second's.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) ratio: Option<Spread>,
    pub(crate) comparisons: Vec<Comparison>,
    pub(crate) runs: Vec<RunResult>,
    /// What the machine allows. Empty if it was not probed.
    pub(crate) limits: Figures,
    /// Scenarios that were left out, and why.
    pub(crate) skipped: Vec<String>,
    /// Scenarios that ended with an error, and regressions.
    pub(crate) failures: Vec<String>,
}

/// The machine of the runner.
#[derive(Debug, Serialize)]
struct Machine {
    cpu: String,
    cpus: usize,
    memory_bytes: u64,
    kernel: String,
}

/// One scenario on one broker, once.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct RunResult {
    pub(crate) scenario: &'static str,
    /// The point of a sweep, such as `rate=50k`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) sweep: Option<String>,
    pub(crate) broker: String,
    /// In a comparison, from 1. The warm-up is 0, and is listed only if it is void.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) pair: Option<u32>,
    /// Why the run does not count. It then has no figures.
    pub(crate) void: Option<String>,
    /// `None` for a void run, and for the server that discards.
    pub(crate) verified_records: Option<u64>,
    /// The length of the measured window.
    pub(crate) seconds: f64,
    /// Whether the limit of bytes has stopped an open loop.
    #[serde(skip)]
    pub(crate) is_limited: bool,
    pub(crate) headline: &'static str,
    pub(crate) figures: Figures,
    /// Figures divided by what the machine allows.
    pub(crate) shares: BTreeMap<&'static str, Share>,
    pub(crate) conditions: RunConditions,
    pub(crate) notes: Vec<String>,
    pub(crate) workload: Workload,
    pub(crate) background: Option<Workload>,
    pub(crate) stages: Vec<Stage>,
    /// Times in which acknowledgements took over 10 ms, besides their linger.
    pub(crate) stalls: Vec<Stall>,
    /// Times in which the broker's machine ran nothing. `None` if the runner cannot see that.
    pub(crate) pauses: Option<Vec<Stall>>,
    /// The slow commits of StreamBus, by what else it was doing.
    pub(crate) slow_commits: BTreeMap<String, u64>,
    pub(crate) search: Vec<Trial>,
    pub(crate) latencies: BTreeMap<String, Curve>,
    pub(crate) timeline: Vec<Moment>,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct Share {
    value: f64,
    of: &'static str,
    /// The share of what the disk sustains, if that was probed.
    #[serde(skip_serializing_if = "Option::is_none")]
    sustained: Option<f64>,
}

#[derive(Debug, Clone, Serialize)]
pub(crate) struct Curve {
    pub(crate) count: u64,
    /// Pairs of a percentile and its latency.
    pub(crate) percentile_ms: Vec<(f64, f64)>,
}

/// The step of the timeline that ends at `seconds`.
#[derive(Debug, Clone, Serialize)]
pub(crate) struct Moment {
    pub(crate) seconds: f64,
    pub(crate) produce_records_per_second: f64,
    pub(crate) produce_mb_per_second: f64,
    pub(crate) consume_records_per_second: f64,
    pub(crate) consume_mb_per_second: f64,
    pub(crate) produce_max_ms: f64,
}

/// A scenario's name, with the point of a sweep.
pub(crate) fn label(scenario: &str, sweep: Option<&str>) -> String {
    sweep.map_or(scenario.to_owned(), |point| format!("{scenario} {point}"))
}

impl RunResult {
    pub(crate) fn label(&self) -> String {
        label(self.scenario, self.sweep.as_deref())
    }

    pub(crate) fn empty(broker: &str, plan: &Plan) -> Self {
        RunResult {
            scenario: plan.scenario.name,
            broker: broker.to_owned(),
            pair: None,
            sweep: plan.sweep.clone(),
            conditions: RunConditions::default(),
            void: None,
            verified_records: None,
            seconds: 0.0,
            is_limited: false,
            headline: plan.scenario.headline,
            figures: Figures::new(),
            shares: BTreeMap::new(),
            notes: Vec::new(),
            workload: plan.workload.clone(),
            background: plan.background.clone(),
            stages: Vec::new(),
            stalls: Vec::new(),
            pauses: None,
            slow_commits: BTreeMap::new(),
            search: Vec::new(),
            latencies: BTreeMap::new(),
            timeline: Vec::new(),
        }
    }

    /// Adds a figure, unless it is the result of a division by zero.
    pub(crate) fn set(&mut self, name: &str, value: f64) {
        debug_assert!(figure::names().any(|known| known == name), "{name}");
        if value.is_finite() {
            self.figures.insert(name.to_owned(), value);
        }
    }

    pub(crate) fn headline_value(&self) -> Option<f64> {
        self.figures.get(self.headline).copied()
    }
}

impl Report {
    pub(crate) fn new() -> Self {
        let read = |path| fs::read_to_string(path).unwrap_or_default();
        let cpus = read("/proc/cpuinfo");
        let model = cpus.lines().find(|line| line.starts_with("model name"));
        let model = model.and_then(|line| line.split_once(": "));
        let since_1970 = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
        Report {
            version: FORMAT_VERSION,
            runner: env!("CARGO_PKG_VERSION"),
            command: command_line(),
            created: since_1970.as_secs(),
            machine: Machine {
                cpu: model
                    .map_or(std::env::consts::ARCH, |(_, name)| name)
                    .to_owned(),
                cpus: std::thread::available_parallelism().map_or(1, usize::from),
                memory_bytes: memory_bytes(),
                kernel: read("/proc/sys/kernel/osrelease").trim().to_owned(),
            },
            ratio: None,
            comparisons: Vec::new(),
            runs: Vec::new(),
            limits: Figures::new(),
            skipped: Vec::new(),
            failures: Vec::new(),
        }
    }

    /// Computes what follows from the runs and the limits.
    pub(crate) fn complete(&mut self) {
        let first = self.comparisons.first();
        self.ratio = first.and_then(|one| Some(one.headline_figure()?.ratio));
        for run in &mut self.runs {
            let shares = figure::shares(&run.figures, &self.limits).into_iter();
            run.shares = shares
                .map(|(name, value, of)| {
                    let sustained = figure::sustained_share(name, &run.figures, &self.limits);
                    (
                        name,
                        Share {
                            value,
                            of,
                            sustained,
                        },
                    )
                })
                .collect();
        }
    }

    /// Why the exit code is 1. Empty if all is well.
    pub(crate) fn problems(&self) -> Vec<String> {
        let void = self.runs.iter().filter_map(|run| {
            let scenario = run.label();
            let broker = &run.broker;
            let why = run.void.as_ref()?;
            Some(format!("{scenario} on {broker} is void: {why}"))
        });
        void.chain(self.failures.iter().cloned()).collect()
    }

    /// The runs that count on one side of a comparison.
    fn runs_of(&self, comparison: &Comparison, broker: &str) -> Vec<&RunResult> {
        let runs = self.runs.iter();
        let label = comparison.label();
        let own = runs.filter(|run| run.broker == broker && run.label() == label);
        own.filter(|run| run.void.is_none()).collect()
    }

    /// The run with the median headline on one side of a comparison.
    fn typical_run(&self, comparison: &Comparison, broker: &str) -> Option<&RunResult> {
        let mut own = self.runs_of(comparison, broker);
        let value = |run: &RunResult| run.headline_value().unwrap_or(0.0);
        own.sort_by(|a, b| value(a).total_cmp(&value(b)));
        own.get(own.len() / 2).copied()
    }
}

/// The words of this process's command. A report is passed on, so it has neither the files that it
/// is written to, nor the command of a fault, which may hold a secret.
fn command_line() -> String {
    let mut shown = vec!["streambus".to_owned()];
    let mut is_value = false;
    for word in std::env::args_os().skip(1) {
        let word = word.to_string_lossy().into_owned();
        let flag = word.split('=').next().unwrap_or_default();
        let is_left_out = ["--json", "--html", "--fault"].contains(&flag);
        if !is_left_out && !is_value {
            shown.push(word.clone());
        }
        is_value = is_left_out && flag == word;
    }
    shown.join(" ")
}
