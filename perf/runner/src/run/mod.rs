//! One measurement: a scenario on one broker.

mod faults;
mod figures;
mod last_sync;
mod settling;
mod team;
mod tenants;
mod tiers;
mod topic;
mod warm_up;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use indicatif::ProgressBar;

use crate::connect::Endpoint;
use crate::error::PerfError;
use crate::launch::{JavaClient, LocalCluster, SmallDisk};
use crate::load::{Lines, Order, Status, Tally, Window};
use crate::process::{Processes, Usage, machine_time};
use crate::report::{RunResult, label};
use crate::scenarios::{Fault, Scenario, Stress};
use crate::stages::{self, StageSums};
use crate::stalls::{PauseWatch, Standstills};
use crate::units::{number, whole};
use crate::workload::Workload;
use last_sync::Totals;
use team::Team;
pub(crate) use tenants::TENANTS;
use topic::LoadedTopic;
pub(crate) use warm_up::WarmUp;

/// How long a background load runs before the measurement, so that it is in full swing.
const BACKGROUND_LEAD: Duration = Duration::from_millis(300);
/// How long a broker may take to serve again after an exhaustion.
const RECOVERY_PATIENCE: Duration = Duration::from_mins(1);

/// What to measure.
#[derive(Debug, Clone)]
pub(crate) struct Plan {
    pub(crate) scenario: Scenario,
    pub(crate) workload: Workload,
    /// The load of [`Stress::Beside`] or [`Stress::AfterBulk`], or the replay of [`Stress::Tiers`].
    pub(crate) background: Option<Workload>,
    pub(crate) window: Window,
    /// `None` for half of the broker's free disk.
    pub(crate) bytes_max: Option<u64>,
    pub(crate) lines: Option<Arc<Lines>>,
    /// A shell command that kills a leader.
    pub(crate) fault: Option<String>,
    /// The point of a sweep, such as `rate=50k`.
    pub(crate) sweep: Option<String>,
    pub(crate) preparation: RunPreparation,
}

impl Plan {
    pub(crate) fn label(&self) -> String {
        label(self.scenario.name, self.sweep.as_deref())
    }
}

/// How long a run may wait for a local broker to be warm, and for idle disks. Zero skips the step.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct RunPreparation {
    pub(crate) warm_up_max: Duration,
    pub(crate) settle_max: Duration,
}

/// The broker that is measured.
#[derive(Debug)]
pub(crate) struct Subject {
    pub(crate) name: String,
    pub(crate) endpoint: Endpoint,
    /// The addresses of StreamBus's metrics.
    pub(crate) admins: Vec<String>,
    /// Its nodes, if the runner has started them.
    pub(crate) cluster: Option<LocalCluster>,
    /// If its nodes were started to meet a full disk.
    pub(crate) disk: Option<SmallDisk>,
    /// False for the server that discards.
    pub(crate) keeps_records: bool,
    /// Whether it never sleeps. `None` unless the runner has started it.
    pub(crate) polls: Option<bool>,
    /// In a comparison, the connections that each client has on every side.
    pub(crate) client_connections: Option<u32>,
    /// The loads for which it was warmed.
    pub(crate) warmed: Vec<(Workload, WarmUp)>,
}

impl Subject {
    pub(crate) fn running(endpoint: Endpoint) -> Self {
        Subject {
            name: endpoint.bootstrap.clone(),
            endpoint,
            admins: Vec::new(),
            cluster: None,
            disk: None,
            keeps_records: true,
            polls: None,
            client_connections: None,
            warmed: Vec::new(),
        }
    }

    /// Its processes, if all of them run on this machine.
    pub(crate) fn processes(&self) -> Processes {
        if let Some(cluster) = &self.cluster {
            return Processes(cluster.process_ids());
        }
        let Ok(client) = self.endpoint.client() else {
            return Processes::default();
        };
        let brokers = client.router().brokers();
        Processes::listening_on(brokers.map(|broker| (broker.host.clone(), broker.port)))
    }
}

/// What all measurements of a command share.
#[derive(Debug)]
pub(crate) struct Runner {
    pub(crate) agents: Vec<String>,
    pub(crate) token: String,
    pub(crate) java: Option<JavaClient>,
    /// Where a bare synced write runs beside a local broker.
    pub(crate) watched_dir: Option<PathBuf>,
    /// Set by Ctrl-C.
    pub(crate) stop: Arc<AtomicBool>,
    pub(crate) bar: ProgressBar,
}

/// The state of the broker and of the load at one moment.
struct Sample {
    time: Instant,
    status: Status,
    broker: Option<Usage>,
    generator: Option<Usage>,
    machine: Option<(f64, usize)>,
    stages: StageSums,
}

/// What was seen from the start of the window to its end.
struct Observation {
    first: Sample,
    last: Sample,
    resident_bytes_max: u64,
    /// When the load began.
    start: Instant,
    /// Empty if the broker is on another machine.
    standstills: Standstills,
}

impl Runner {
    pub(crate) fn is_stopped(&self) -> bool {
        self.stop.load(Relaxed)
    }

    /// The processes that send the load, unless agents do.
    fn generator(&self) -> Processes {
        let java = self.java.iter().map(JavaClient::process_id);
        Processes([std::process::id()].into_iter().chain(java).collect())
    }

    /// Writes a line to standard error, above the line of progress.
    pub(crate) fn say(&self, line: &str) {
        self.bar.suspend(|| eprintln!("{line}"));
    }

    /// Measures once. A run that fails verification is a result, which says that it is void.
    pub(crate) fn measure(
        &self,
        subject: &mut Subject,
        plan: &Plan,
    ) -> Result<RunResult, PerfError> {
        let measured = match (&plan.background, plan.scenario.stress) {
            (Some(background), Some(Stress::NoisyTenant)) => {
                self.measure_beside_tenant(subject, plan, background)
            }
            (Some(replay), Some(Stress::Tiers)) => self.measure_beside_tiers(subject, plan, replay),
            (_, Some(Stress::History)) => self.measure_history(subject, plan),
            (_, Some(Stress::AfterBulk | Stress::Backlog)) => self.measure_quiet_too(subject, plan),
            (_, Some(Stress::Fault(fault))) if fault.is_steady() => {
                self.measure_quiet_too(subject, plan)
            }
            (Some(background), _) => self.measure_beside(subject, plan, background, None),
            (None, Some(Stress::FullDisk)) => self.measure_full_disk(subject, plan),
            (None, _) => self.measure_load(subject, plan, None),
        };
        if let (Some(cluster), Ok(_) | Err(PerfError::Void(_))) = (&mut subject.cluster, &measured)
        {
            cluster.revive(self)?;
        }
        match measured {
            Err(PerfError::Void(why)) => Ok(RunResult {
                void: Some(why),
                ..RunResult::empty(&subject.name, plan)
            }),
            other => other,
        }
    }

    /// Measures the plan's load. A background team works for as long as the window lasts.
    fn measure_load(
        &self,
        subject: &mut Subject,
        plan: &Plan,
        mut background: Option<&mut Team<'_>>,
    ) -> Result<RunResult, PerfError> {
        let mut result = RunResult::empty(&subject.name, plan);
        result.conditions.warm_up = self.warm(subject, plan)?;
        let mut topic = LoadedTopic::create(self, subject, plan, &plan.workload, plan.window)?;
        result.figures.append(&mut topic.figures);
        let stress = plan.scenario.stress;
        if stress == Some(Stress::FullDisk) {
            topic.job.expects_refusal = true;
            topic.job.bytes_max = plan.bytes_max.unwrap_or(u64::MAX);
        }
        let processes = subject.processes();
        let conditions = &mut result.conditions;
        conditions.client_polls = plan.workload.connections.polls;
        conditions.broker_polls = subject.polls;
        if processes.runs("java") {
            (conditions.syncs, conditions.uses_page_cache) = (topic.kafka_syncs(), Some(true));
        } else if processes.runs("streambus") || !subject.admins.is_empty() {
            (conditions.syncs, conditions.uses_page_cache) = (topic.streambus_syncs(), Some(false));
        }
        if !processes.0.is_empty() && !plan.preparation.settle_max.is_zero() {
            conditions.disk_settled = Some(self.settle(plan.preparation.settle_max)?);
        }
        // The bulk topic stays until the end, or its deletion would be measured.
        let _bulk = match (&plan.background, stress) {
            (Some(load), Some(Stress::AfterBulk)) => Some(LoadedTopic::create(
                self,
                subject,
                plan,
                load,
                Window::OPEN,
            )?),
            _ => None,
        };
        let mut team = topic.team()?;
        if let Some(background) = &mut background {
            let lead = background.start()? + BACKGROUND_LEAD;
            background.wait("starting the background", |_| Ok(Instant::now() > lead))?;
        }
        let before = Totals::before(plan, &processes, &self.generator());
        let seen = self.observe(subject, &processes, plan, &topic.job.topic, &mut team)?;
        self.count_last_sync(&mut result, (before, seen.start), &processes, &mut team)?;
        let mut recovery = None;
        if let Some(background) = background {
            if background.order(|| Order::Status)?.measuring == 0 {
                let note = "the background ended before the run, at its limit (--bytes-max)";
                result.notes.push(note.to_owned());
            }
            background.order(|| Order::Stop)?;
            background.wait("ending the background", |status| Ok(status.producing == 0))?;
            if plan
                .background
                .as_ref()
                .is_some_and(|load| load.connections.idle > 0)
            {
                recovery = Some(time_until_ok(|| {
                    Ok(subject.endpoint.client().map(drop)?)
                })?);
            }
        }
        let (tally, verified) = topic.finish(team)?;
        if result.conditions.syncs == Some(false) && !processes.runs("java") {
            // A node says only a moment after the topic's creation that it has no crash buffer.
            result.conditions.syncs = topic.streambus_syncs().or(Some(false));
        }
        result.verified_records = subject.keeps_records.then_some(verified);
        result
            .figures
            .extend(recovery.map(|ms| ("recovery_ms".to_owned(), ms)));
        figures::fill_in(&mut result, &topic.job, &tally, &seen)?;
        Ok(result)
    }

    /// Starts the team, and watches the broker until the window ends.
    fn observe(
        &self,
        subject: &mut Subject,
        processes: &Processes,
        plan: &Plan,
        topic: &str,
        team: &mut Team<'_>,
    ) -> Result<Observation, PerfError> {
        let admins = subject.admins.clone();
        let sample = |team: &mut Team<'_>| -> Result<Sample, PerfError> {
            Ok(Sample {
                status: team.order(|| Order::Status)?,
                time: Instant::now(),
                broker: processes.usage(),
                generator: self.generator().usage().filter(|_| self.agents.is_empty()),
                machine: machine_time(),
                stages: stages::scrape(&admins),
            })
        };
        let mut first = sample(team)?;
        let start = team.start()?;
        let from = start + plan.window.warm_up;
        // At full speed, the disk is always busy.
        let dir = plan.workload.produce.rate.and(self.watched_dir.as_deref());
        let watch = (!processes.0.is_empty()).then(|| PauseWatch::start(start, dir));
        let is_over = |status: &Status| status.measuring == 0 || status.running == 0;
        if !plan.window.warm_up.is_zero() {
            team.wait("warming up", |now| {
                Ok(is_over(now) || Instant::now() >= from)
            })?;
            first = sample(team)?;
        }
        let mut coming = plan.scenario.fault();
        let mut resident_bytes_max = 0;
        let mut pauses = None;
        let mut has_rolled = false;
        let phase = format!("measuring for {} s", plan.window.duration.as_secs_f64());
        team.wait(&phase, |status| {
            resident_bytes_max = resident_bytes_max.max(processes.resident_bytes());
            let is_due =
                |fault: &mut Fault| Instant::now() >= from + fault.due(plan.window.duration);
            if let Some(fault) = coming.take_if(is_due) {
                pauses = self.inflict(fault, subject, plan, topic)?;
                has_rolled = fault == Fault::RollingRestart;
            }
            Ok(has_rolled || is_over(status))
        })?;
        if has_rolled {
            if from.elapsed() > plan.window.duration {
                let why = "the run ended before the last restart; raise --duration";
                return Err(PerfError::Failed(why.to_owned()));
            }
            team.order(|| Order::Stop)?;
        }
        let last = sample(team)?;
        if pauses.is_some() {
            // A thaw at the end of the window would cut a long gap short.
            team.wait("waiting for answers", |status| Ok(status.producing == 0))?;
        }
        Ok(Observation {
            first,
            last,
            resident_bytes_max,
            start,
            standstills: watch.map_or_default(PauseWatch::finish),
        })
    }

    /// Measures the load alone, and then beside the background. `neighbour` is the broker as the
    /// background's tenant sees it, with that tenant's bytes a second.
    fn measure_beside(
        &self,
        subject: &mut Subject,
        plan: &Plan,
        background: &Workload,
        neighbour: Option<(&Subject, u64)>,
    ) -> Result<RunResult, PerfError> {
        let quiet = self.measure_load(subject, plan, None)?;
        let other = neighbour.map_or(&*subject, |(neighbour, _)| neighbour);
        let mut topic = LoadedTopic::create(self, other, plan, background, Window::OPEN)?;
        let mut team = topic.team()?;
        let mut result = self.measure_load(subject, plan, Some(&mut team))?;
        let (tally, verified) = topic.finish(team)?;
        figures::add_quiet(&mut result, quiet);
        if let Some((_, quota)) = neighbour {
            let rate = tally.total().produced.bytes as f64 * 1e9 / tally.measured_ns.max(1) as f64;
            result.set("background_to_quota", rate / quota as f64);
        }
        if background.connections.idle > 0 {
            result.set("connections_held", tally.events.connections_held as f64);
        } else {
            result.notes.push(background_note(&tally, verified));
        }
        result.notes.extend(tally.notes);
        Ok(result)
    }

    /// Measures the load alone, and then with its stress.
    fn measure_quiet_too(
        &self,
        subject: &mut Subject,
        plan: &Plan,
    ) -> Result<RunResult, PerfError> {
        let mut alone = plan.clone();
        (alone.background, alone.scenario.stress) = (None, None);
        if plan.scenario.stress == Some(Stress::Backlog) {
            (
                alone.workload.topic.fill_bytes,
                alone.workload.topic.displace_bytes,
            ) = (0, 0);
            alone.window.duration = plan.window.duration.min(Window::LONG);
        }
        let quiet = self.measure_load(subject, &alone, None)?;
        let mut result = self.measure_load(subject, plan, None)?;
        figures::add_quiet(&mut result, quiet);
        Ok(result)
    }

    /// Writes until the broker refuses. After the topic is deleted, times the next good write.
    fn measure_full_disk(
        &self,
        subject: &mut Subject,
        plan: &Plan,
    ) -> Result<RunResult, PerfError> {
        let ballast = subject.disk.as_ref().map(SmallDisk::fill).transpose()?;
        let mut result = self.measure_load(subject, plan, None)?;
        drop(ballast);
        if !result.figures.contains_key("refused_after_mb") {
            let note = "the broker refused no write; raise --duration or --bytes-max";
            result.notes.push(note.to_owned());
            return Ok(result);
        }
        let mut one_write = Workload::base();
        one_write.topic.partitions = 1;
        one_write.topic.fill_bytes = 1;
        let write = || LoadedTopic::create(self, subject, plan, &one_write, Window::OPEN).map(drop);
        result.set("recovery_ms", time_until_ok(write)?);
        Ok(result)
    }
}

fn background_note(tally: &Tally, verified: u64) -> String {
    let rate = |bytes: u64| number(bytes as f64 * 1e3 / tally.measured_ns.max(1) as f64);
    let total = tally.total();
    format!(
        "the background produced {} MB/s and consumed {} MB/s; its {} records are verified",
        rate(total.produced.bytes),
        rate(total.consumed.bytes),
        whole(verified)
    )
}

/// The milliseconds until an attempt succeeds.
fn time_until_ok(mut attempt: impl FnMut() -> Result<(), PerfError>) -> Result<f64, PerfError> {
    let began = Instant::now();
    loop {
        match attempt() {
            Ok(()) => return Ok(began.elapsed().as_secs_f64() * 1e3),
            Err(PerfError::Failed(_)) if began.elapsed() < RECOVERY_PATIENCE => {
                std::thread::sleep(Duration::from_millis(10));
            }
            Err(error) => return Err(error),
        }
    }
}
