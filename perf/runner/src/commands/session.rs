//! What a measuring command does around its measurements: brokers, progress, and the report.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use streambus_client::security::Security;
use streambus_terminal::{Format, interrupt, profile};

use super::Delivery;
use super::flags::SharedFlags;
use crate::agent::read_token;
use crate::connect::Endpoint;
use crate::error::{Context, PerfError};
use crate::launch::{JavaClient, LocalCluster, Product, Recipe, SmallDisk, Target};
use crate::load::Lines;
use crate::probe::{BareWriter, machine_limits};
use crate::report::{Baseline, Report, read_limits};
use crate::run::{Plan, Runner, Subject};
use crate::scenarios::{Fault, Scenario, Stress};
use crate::sink::{Discard, Sink};
use crate::stages;
use crate::stalls::own_cpus;

/// The probe before a run has seven tests of this length.
const QUICK_PROBE: Duration = Duration::from_millis(150);

/// Where a report goes.
#[derive(Debug)]
pub(super) struct Outputs {
    pub(super) format: Format,
    pub(super) json: Option<PathBuf>,
    pub(super) html: Option<PathBuf>,
}

impl Outputs {
    /// Refuses a file that cannot be written, before anybody waits for its content.
    pub(super) fn check(&self) -> Result<(), PerfError> {
        for path in self.json.iter().chain(&self.html) {
            let is_new = path.symlink_metadata().is_err();
            let opened = std::fs::File::options()
                .append(true)
                .create(true)
                .open(path);
            opened.map_err(|why| {
                PerfError::Usage(format!("cannot write {}: {why}", path.display()))
            })?;
            if is_new {
                std::fs::remove_file(path).cannot(format_args!("write {}", path.display()))?;
            }
        }
        Ok(())
    }

    /// Writes the files. If that fails, the report is still printed.
    pub(super) fn deliver(&self, report: &Report) -> Result<Delivery, PerfError> {
        let json = serde_json::to_string(report).cannot("encode the report")? + "\n";
        let mut problems = report.problems();
        let files = self.json.iter().map(|path| (path, json.clone()));
        for (path, text) in files.chain(self.html.iter().map(|path| (path, report.html()))) {
            if let Err(why) = std::fs::write(path, text) {
                problems.push(format!("cannot write {}: {why}", path.display()));
            }
        }
        let text = match self.format {
            Format::Text => report.text(),
            Format::Json => json,
        };
        Ok(Delivery { text, problems })
    }
}

/// A runner that shows its progress on a terminal, and stops at Ctrl-C.
pub(super) fn runner(agents: Vec<String>, token: String) -> Result<Runner, PerfError> {
    prepare_process();
    let bar = ProgressBar::new_spinner();
    if let Ok(style) = ProgressStyle::with_template("{spinner} {prefix}: {wide_msg}") {
        bar.set_style(style);
    }
    if !bar.is_hidden() {
        bar.enable_steady_tick(Duration::from_millis(200));
    }
    Ok(Runner {
        agents,
        token,
        java: None,
        watched_dir: None,
        stop: interrupt::stop_flag().cannot("catch signals")?,
        bar: bar.with_finish(indicatif::ProgressFinish::AndClear),
    })
}

/// Makes this process fit to send load.
pub(super) fn prepare_process() {
    // glibc returns freed batches to the kernel, and faults them in again, which halves the
    // generator's rate. After it has freed one block of this size, it keeps twice as much.
    drop(std::hint::black_box(Vec::<u8>::with_capacity(30 << 20)));
    // Many connections need more than the usual 1,024. If this fails, they report it.
    let maximum = getrlimit(Resource::Nofile).maximum;
    let current = maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current, maximum });
}

/// A broker as a command line names it.
#[derive(Debug, Clone)]
pub(super) struct Side {
    pub(super) target: Target,
    pub(super) admins: Vec<String>,
    pub(super) security: Security,
}

impl Side {
    /// The current profile is that of a running cluster, so a started broker gets only a named one.
    pub(super) fn new(
        target: Target,
        admins: &[String],
        profile: Option<&str>,
    ) -> Result<Self, PerfError> {
        let profile = match (profile, &target) {
            (Some(name), _) => profile::load(name)?,
            (None, Target::Running(_)) => profile::current()?,
            (None, _) => profile::Profile::default(),
        };
        Ok(Side {
            target,
            admins: admins.to_vec(),
            security: profile.security,
        })
    }

    /// Why a plan cannot run on this broker.
    pub(super) fn obstacle(&self, plan: &Plan) -> Option<&'static str> {
        let is_ours =
            matches!(&self.target, Target::Start(one) if one.product == Product::StreamBus);
        let workload = &plan.workload;
        let stress = plan.scenario.stress;
        let only_produces = stress.is_none()
            && workload.consume.readers == 0
            && workload.produce.transaction_records.is_none();
        let is_secured = self.security.tls.is_some() || self.security.login.is_some();
        match (&self.target, stress) {
            (Target::Discard, _) | (_, Some(Stress::FullDisk)) if workload.client.is_some() => {
                Some("--client needs a broker that keeps all records")
            }
            _ if workload.client.is_some() && is_secured => {
                Some("--client needs a listener without TLS and logins")
            }
            (Target::Discard, _) if !only_produces => {
                Some("the server that discards serves only plain producers")
            }
            (Target::Running(_), Some(Stress::Fault(Fault::KilledLeader))) => {
                let why =
                    "it kills a node, so it needs --fault, or a broker that this command starts";
                plan.fault.is_none().then_some(why)
            }
            (Target::Running(_), Some(Stress::Fault(_))) => {
                Some("it disturbs a node, so it needs a broker that this command starts")
            }
            (_, Some(Stress::FullDisk)) if !is_ours && plan.bytes_max.is_none() => {
                Some("it fills the broker's disk, so it needs --bytes-max, or --start streambus")
            }
            (_, Some(Stress::NoisyTenant)) if !is_ours => {
                Some("it needs a listener for each of two tenants, so it needs --start streambus")
            }
            _ => None,
        }
    }
}

/// The state of `run`, `suite` or `compare`.
pub(super) struct Session {
    flags: SharedFlags,
    pub(super) runner: Runner,
    pub(super) plans: Vec<Plan>,
    pub(super) report: Report,
    outputs: Outputs,
    baseline: Option<Baseline>,
    wants_probe: bool,
    sinks: Vec<Sink>,
}

impl Session {
    /// Checks all arguments, before anything is started.
    pub(super) fn new(
        flags: SharedFlags,
        scenarios: &[Scenario],
        compares: bool,
    ) -> Result<Self, PerfError> {
        if let Some(nodes) = flags.nodes.filter(|nodes| !(1..=9).contains(nodes)) {
            let why = format!("--nodes {nodes} is refused: it must be from 1 to 9");
            return Err(PerfError::Usage(why));
        }
        if flags.agent.len() > 100 {
            let why = "--agent is refused: a run drives 100 agents at most";
            return Err(PerfError::Usage(why.to_owned()));
        }
        if flags.client.is_some() && !flags.agent.is_empty() {
            return Err(PerfError::Usage(
                "use either --client or --agent".to_owned(),
            ));
        }
        let lines = flags.lines.as_deref().map(Lines::open).transpose()?;
        let plans = flags.plans(scenarios, lines.as_ref())?;
        let tolerance = f64::from(flags.tolerance.unwrap_or(10)) / 100.0;
        let read = |path| Baseline::read(path, &plans, compares, tolerance);
        let baseline = flags.baseline.as_deref().map(read).transpose()?;
        let mut report = Report::new();
        report.limits.extend(
            flags
                .limits
                .as_deref()
                .map(read_limits)
                .transpose()?
                .unwrap_or_default(),
        );
        let outputs = Outputs {
            format: flags.format.unwrap_or_default(),
            json: flags.json.clone(),
            html: flags.html.clone(),
        };
        outputs.check()?;
        let token = flags.token_file.as_deref().map(read_token).transpose()?;
        let mut runner = runner(flags.agent.clone(), token.unwrap_or_default())?;
        let start = |jars| JavaClient::start(&runner, jars);
        runner.java = flags.client.as_ref().map(start).transpose()?;
        let dir = || flags.dir.clone().unwrap_or_else(|| ".".into());
        runner.watched_dir = flags.watch_disk.then(dir);
        if let Some(dir) = &runner.watched_dir {
            BareWriter::create(dir).cannot(format_args!("watch the disk in {}", dir.display()))?;
            if plans.iter().any(|it| it.workload.produce.rate.is_none()) {
                runner.say("note: --watch-disk leaves out loads without a rate; see --rate");
            }
            let dir = dir.display();
            runner.say(&format!(
                "note: it watches the disk of {dir}, which must be the broker's; see --dir"
            ));
        }
        Ok(Session {
            runner,
            wants_probe: !flags.no_probe && flags.limits.is_none(),
            flags,
            plans,
            report,
            outputs,
            baseline,
            sinks: Vec::new(),
        })
    }

    fn dir(&self) -> &Path {
        self.flags.dir.as_deref().unwrap_or(Path::new("."))
    }

    /// Whether a plan needs nodes of its own, so that others cannot use them.
    pub(super) fn needs_own_nodes(plan: &Plan) -> bool {
        matches!(
            plan.scenario.stress,
            Some(Stress::Fault(_) | Stress::FullDisk | Stress::NoisyTenant)
        )
    }

    /// Connects to a broker, or starts it.
    pub(super) fn subject(&mut self, side: &Side, plan: &Plan) -> Result<Subject, PerfError> {
        self.runner.bar.set_prefix(plan.scenario.name);
        let subject = match &side.target {
            Target::Running(bootstrap) => {
                let mut subject = Subject::running(Endpoint {
                    bootstrap: bootstrap.clone(),
                    security: side.security.clone(),
                });
                subject.endpoint.client()?;
                for admin in &side.admins {
                    stages::metrics(admin).cannot(format_args!("read the metrics at {admin}"))?;
                }
                subject.admins = match &side.admins[..] {
                    [] => subject.processes().admins(),
                    named => named.to_vec(),
                };
                subject
            }
            Target::Start(recipe) => self.start(recipe.clone(), plan, &side.security)?,
            Target::Discard => {
                let (subject, sink) = discarding()?;
                self.sinks.push(sink);
                subject
            }
        };
        if self.wants_probe && !subject.processes().0.is_empty() {
            self.wants_probe = false;
            self.runner.bar.set_message("probing the machine");
            match machine_limits(self.dir(), QUICK_PROBE) {
                Ok(limits) => self.report.limits = limits,
                Err(why) => self
                    .report
                    .skipped
                    .push(format!("the probe: {why}; see --dir")),
            }
        }
        Ok(subject)
    }

    fn start(
        &self,
        mut recipe: Recipe,
        plan: &Plan,
        security: &Security,
    ) -> Result<Subject, PerfError> {
        let stress = plan.scenario.stress;
        let least = plan.scenario.fault().map_or(1, |_| 3);
        recipe.has_relays = plan.scenario.fault() == Some(Fault::SlowFollower);
        let nodes = self.flags.nodes.unwrap_or(1).max(least);
        let is_small = stress == Some(Stress::FullDisk) && recipe.product == Product::StreamBus;
        let disk = is_small
            .then(|| SmallDisk::new(self.dir(), plan.bytes_max))
            .transpose()?;
        recipe
            .settings
            .extend(disk.as_ref().map(SmallDisk::setting));
        if stress == Some(Stress::NoisyTenant) {
            recipe.tenants = &crate::run::TENANTS;
        }
        if self.flags.poll {
            recipe.let_poll(nodes, &own_cpus());
        }
        let subject = LocalCluster::start(&self.runner, &recipe, nodes, self.dir(), security)?;
        Ok(Subject { disk, ..subject })
    }

    /// Measures each plan on the brokers of `sides`. With several plans, one that cannot run is
    /// skipped, and one that fails does not end the others.
    pub(super) fn each_plan(
        &mut self,
        sides: &[Side],
        mut measure: impl FnMut(&Runner, &mut [Subject], &Plan, &mut Report) -> Result<(), PerfError>,
    ) -> Result<(), PerfError> {
        let mut plans = self.plans.clone();
        let mut kept = None::<Vec<Subject>>;
        let is_usual = sides.len() > 1 || matches!(sides[0].target, Target::Start(_));
        for plan in &mut plans {
            let is_steady = plan.scenario.fault().is_some_and(Fault::is_steady);
            plan.preparation = self
                .flags
                .preparation(is_usual && (is_steady || !Session::needs_own_nodes(plan)));
            if plan.scenario.stress == Some(Stress::FullDisk) {
                // A warm-up would meet the full disk.
                plan.preparation.warm_up_max = Duration::ZERO;
            }
        }
        for plan in &plans {
            let name = &plan.label();
            if let Some(why) = sides.iter().find_map(|side| side.obstacle(plan)) {
                self.skip(name, why)?;
                continue;
            }
            let is_alone = Session::needs_own_nodes(plan);
            let mut subjects = match kept.take().filter(|_| !is_alone) {
                Some(subjects) => subjects,
                None => match self.subjects(sides, plan) {
                    Ok(subjects) => subjects,
                    Err(error) => return self.give_up(name, error),
                },
            };
            if let Some(why) = subjects.iter().find_map(|one| one.tiering_obstacle(plan)) {
                self.skip(name, &why)?;
                kept = Some(subjects);
                continue;
            }
            self.runner.bar.set_prefix(name.clone());
            match measure(&self.runner, &mut subjects, plan, &mut self.report) {
                Ok(()) => kept = (!is_alone).then_some(subjects),
                Err(error @ (PerfError::Failed(_) | PerfError::Usage(_)))
                    if plans.len() > 1 && !self.runner.is_stopped() =>
                {
                    self.report.failures.push(format!("{name} failed: {error}"));
                }
                Err(error) => return self.give_up(name, error),
            }
        }
        Ok(())
    }

    /// Leaves a plan out, or refuses it if it is the only one.
    fn skip(&mut self, name: &str, why: &str) -> Result<(), PerfError> {
        if self.plans.len() == 1 {
            return Err(PerfError::Usage(format!("{name} is refused: {why}")));
        }
        self.report.skipped.push(format!("{name}: {why}"));
        Ok(())
    }

    fn subjects(&mut self, sides: &[Side], plan: &Plan) -> Result<Vec<Subject>, PerfError> {
        let mut subjects: Vec<Subject> = Vec::new();
        for side in sides {
            let mut subject = self.subject(side, plan)?;
            while subjects.iter().any(|other| other.name == subject.name) {
                subject.name += " again";
            }
            subjects.push(subject);
        }
        Ok(subjects)
    }

    /// Ends the command. What was measured so far is still reported.
    fn give_up(&mut self, scenario: &str, error: PerfError) -> Result<(), PerfError> {
        // Ctrl-C also ends started brokers, and a thread may notice that first.
        let error = if self.runner.is_stopped() {
            PerfError::Interrupted
        } else {
            error
        };
        if self.report.runs.is_empty() {
            return Err(error);
        }
        self.report
            .failures
            .push(format!("{scenario} failed: {error}"));
        Ok(())
    }

    /// Completes the report, and delivers it.
    pub(super) fn finish(mut self) -> Result<Delivery, PerfError> {
        self.runner.bar.finish_and_clear();
        self.report.complete();
        if let Some(baseline) = &self.baseline {
            let regressions = baseline.regressions(&self.report);
            self.report.failures.extend(regressions);
        }
        self.outputs.deliver(&self.report)
    }
}

/// The server that discards, as a broker to measure.
pub(super) fn discarding() -> Result<(Subject, Sink), PerfError> {
    let sink = Sink::start(Arc::new(Discard))?;
    let subject = Subject {
        name: "discard".to_owned(),
        keeps_records: false,
        polls: Some(false),
        ..Subject::running(Endpoint::plain(sink.address.to_string()))
    };
    Ok((subject, sink))
}
