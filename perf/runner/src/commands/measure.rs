//! `perf run`, `perf suite` and `perf compare`.

use std::path::PathBuf;
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::{Format, profile};

use super::Delivery;
use super::flags::{ShapeFile, SharedFlags};
use super::session::{Session, Side};
use crate::compare::compare;
use crate::error::PerfError;
use crate::launch::{JavaJars, Target, is_address};
use crate::run::Plan;
use crate::scenarios::{Background, SCENARIOS, Scenario};
use crate::search::find_max;
use crate::units::{self, number};

const PAIRS_MAX: u32 = 1_000;
const P99_BOUND: Duration = Duration::from_millis(10);

with_shared_flags!(verb {
    /// Measure one scenario on one broker, and verify every record.
    #[argh(subcommand, name = "run")]
    struct RunVerb {
        /// the scenario; `streambus perf list` shows all (default with --shape: end-to-end)
        #[argh(positional)]
        scenario: Option<Scenario>,
        /// take the load from this workload file of the `OpenMessaging` Benchmark
        #[argh(option)]
        workload: Option<String>,
        /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
        #[argh(option, short = 'b')]
        bootstrap: Option<String>,
        /// start a broker for the run: streambus, kafka, kafka-synced or discard
        #[argh(option)]
        start: Option<Target>,
        /// the admin address of each StreamBus node, for the stages of requests
        #[argh(option)]
        admin: Vec<String>,
        /// search the highest rate that keeps --p99
        #[argh(switch)]
        find_max: bool,
        /// the bound of the search on latency (default: 10ms); end to end if there are readers
        #[argh(option, from_str_fn(units::duration))]
        p99: Option<Duration>,
    }
});

with_shared_flags!(verb {
    /// Measure all scenarios on one broker.
    #[argh(subcommand, name = "suite")]
    struct SuiteVerb {
        /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
        #[argh(option, short = 'b')]
        bootstrap: Option<String>,
        /// start a broker for the runs: streambus, kafka, kafka-synced or discard
        #[argh(option)]
        start: Option<Target>,
        /// the admin address of each StreamBus node, for the stages of requests
        #[argh(option)]
        admin: Vec<String>,
        /// measure only this scenario; may be repeated
        #[argh(option)]
        scenario: Vec<Scenario>,
        /// leave this scenario out; may be repeated
        #[argh(option)]
        skip: Vec<Scenario>,
    }
});

with_shared_flags!(verb {
    /// Measure two or more brokers in turn, and compare them pair by pair.
    #[argh(subcommand, name = "compare")]
    struct CompareVerb {
        /// a broker: HOST:PORT, or one to start: streambus, kafka or kafka-synced, each perhaps
        /// with =PATH and ,SETTING=VALUE
        #[argh(positional)]
        first: Target,
        /// the broker that it is compared with
        #[argh(positional)]
        second: Target,
        /// more brokers that the first is compared with
        #[argh(positional)]
        others: Vec<Target>,
        /// the scenario (default: high-throughput, or end-to-end with --shape); may be repeated
        #[argh(option)]
        scenario: Vec<Scenario>,
        /// take the load from this workload file of the `OpenMessaging` Benchmark
        #[argh(option)]
        workload: Option<String>,
        /// how often each broker is measured (default: 7)
        #[argh(option, default = "7")]
        pairs: u32,
        /// compare the highest rates that keep --p99
        #[argh(switch)]
        find_max: bool,
        /// the bound of the search on latency (default: 10ms); end to end if there are readers
        #[argh(option, from_str_fn(units::duration))]
        p99: Option<Duration>,
        /// the admin address of each node of the first broker, for the stages of requests
        #[argh(option)]
        admin: Vec<String>,
        /// the same for the second broker
        #[argh(option)]
        second_admin: Vec<String>,
        /// the profile with TLS and the login for the first broker (default: the current one)
        #[argh(option)]
        first_profile: Option<String>,
        /// the same for the second broker
        #[argh(option)]
        second_profile: Option<String>,
    }
});

fn usage<T>(why: impl Into<String>) -> Result<T, PerfError> {
    Err(PerfError::Usage(why.into()))
}

/// The broker of `run` and `suite`.
fn one_side(
    bootstrap: Option<&String>,
    start: Option<&Target>,
    admins: &[String],
) -> Result<Side, PerfError> {
    let target = match (bootstrap, start) {
        (Some(_), Some(_)) => return usage("use either --bootstrap or --start"),
        (None, Some(Target::Running(address))) => {
            return usage(format!(
                "--start {address} is refused: use --bootstrap for an address"
            ));
        }
        (None, Some(target)) => target.clone(),
        (bootstrap, None) => {
            let bootstrap = bootstrap.cloned().unwrap_or_else(local_broker);
            if !bootstrap.split(',').all(is_address) {
                return usage(format!(
                    "--bootstrap {bootstrap} is refused: it must be HOST:PORT"
                ));
            }
            Target::Running(bootstrap)
        }
    };
    let flagged = profile::current_name().filter(|_| profile::is_flagged());
    Side::new(target, admins, flagged.as_deref())
}

/// Each scenario once, in the order in which they were named.
fn distinct(named: &[Scenario]) -> Vec<Scenario> {
    let is_first = |(place, one): &(usize, &Scenario)| !has(&named[..*place], one);
    named
        .iter()
        .enumerate()
        .filter(is_first)
        .map(|(_, one)| *one)
        .collect()
}

/// The scenarios of `run` and `compare`. A workload file also sets flags.
fn chosen(
    named: &[Scenario],
    workload: Option<&str>,
    flags: &mut SharedFlags,
) -> Result<Vec<Scenario>, PerfError> {
    match (named, workload) {
        ([], None) => Ok(vec![flags.usual_scenario()]),
        ([], Some(path)) => Ok(vec![flags.apply_workload_file(path)?]),
        (_, None) => Ok(distinct(named)),
        (_, Some(_)) => usage("use either a scenario or --workload"),
    }
}

fn has(scenarios: &[Scenario], wanted: &Scenario) -> bool {
    scenarios.iter().any(|one| one.name == wanted.name)
}

/// The bound on the p99, if the command searches the highest rate.
fn search_bound(
    find_max: bool,
    p99: Option<Duration>,
    plans: &[Plan],
) -> Result<Option<Duration>, PerfError> {
    let sweeps_rate = |plan: &Plan| {
        plan.sweep
            .as_ref()
            .is_some_and(|at| at.starts_with("rate="))
    };
    let has_no_rate =
        |plan: &Plan| plan.workload.produce.producers == 0 || Session::needs_own_nodes(plan);
    match (find_max, p99) {
        (false, None) => Ok(None),
        (false, Some(_)) => usage("--find-max and --p99 go together, as in --find-max --p99 5ms"),
        _ if plans.iter().any(sweeps_rate) => usage("use either --find-max or a sweep of the rate"),
        _ if plans.iter().any(has_no_rate) => {
            usage("--find-max is refused: this scenario has no rate to search")
        }
        _ => Ok(Some(p99.unwrap_or(P99_BOUND))),
    }
}

impl RunVerb {
    pub(super) fn run(&self) -> Result<Delivery, PerfError> {
        let side = one_side(self.bootstrap.as_ref(), self.start.as_ref(), &self.admin)?;
        if self.scenario.is_none() && self.shape.is_none() && self.workload.is_none() {
            return usage(
                "name a scenario, or give --shape or --workload; `streambus perf list` shows all",
            );
        }
        let mut flags = self.shared();
        let scenarios = chosen(
            self.scenario.as_slice(),
            self.workload.as_deref(),
            &mut flags,
        )?;
        let mut session = Session::new(flags, &scenarios, false)?;
        let p99 = search_bound(self.find_max, self.p99, &session.plans)?;
        session.each_plan(&[side], |runner, subjects, plan, report| {
            let subject = &mut subjects[0];
            report.runs.push(match p99 {
                Some(bound) => find_max(runner, subject, plan, bound)?,
                None => runner.measure(subject, plan)?,
            });
            Ok(())
        })?;
        session.finish()
    }
}

impl SuiteVerb {
    pub(super) fn run(&self) -> Result<Delivery, PerfError> {
        let side = one_side(self.bootstrap.as_ref(), self.start.as_ref(), &self.admin)?;
        let mut scenarios = distinct(if self.scenario.is_empty() {
            SCENARIOS
        } else {
            &self.scenario
        });
        scenarios.retain(|one| !has(&self.skip, one));
        // A store charges for requests, so these run only if they are named.
        scenarios.retain(|one| !one.needs_tiering() || has(&self.scenario, one));
        if scenarios.is_empty() {
            return usage("--skip leaves no scenario");
        }
        let mut session = Session::new(self.shared(), &scenarios, false)?;
        session.each_plan(&[side], |runner, subjects, plan, report| {
            let subject = &mut subjects[0];
            let run = runner.measure(subject, plan)?;
            let value = run.headline_value().map_or("none".to_owned(), number);
            runner.say(&format!("{}: {} {value}", run.label(), run.headline));
            report.runs.push(run);
            Ok(())
        })?;
        session.finish()
    }
}

impl CompareVerb {
    pub(super) fn run(&self) -> Result<Delivery, PerfError> {
        let pairs = self.pairs;
        if !(1..=PAIRS_MAX).contains(&pairs) {
            return usage(format!(
                "--pairs {pairs} is refused: it must be from 1 to {PAIRS_MAX}"
            ));
        }
        let mut flags = self.shared();
        let scenarios = chosen(&self.scenario, self.workload.as_deref(), &mut flags)?;
        let mut sides = vec![
            Side::new(
                self.first.clone(),
                &self.admin,
                self.first_profile.as_deref(),
            )?,
            Side::new(
                self.second.clone(),
                &self.second_admin,
                self.second_profile.as_deref(),
            )?,
        ];
        for other in &self.others {
            sides.push(Side::new(other.clone(), &[], None)?);
        }
        let mut session = Session::new(flags, &scenarios, true)?;
        let p99 = search_bound(self.find_max, self.p99, &session.plans)?;
        session.each_plan(&sides, |runner, subjects, plan, report| {
            let comparisons = compare(runner, subjects, plan, (pairs, p99), &mut report.runs)?;
            report.comparisons.extend(comparisons);
            Ok(())
        })?;
        session.finish()
    }
}
