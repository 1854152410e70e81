//! The node's side of the SQL process: it starts one for the first job, and again after a crash.

use std::collections::HashMap;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

use serde::de::DeserializeOwned;
use streambus_proto::in_process::Entry;
use streambus_runtime::{Service, lock};
use streambus_sql::TaskStatus;
use streambus_telemetry::{QueryMetrics, Registry};
use tokio::sync::{Notify, watch};
use tokio::time::{sleep, timeout};

use super::blame::{Bans, Cause, Crash, SILENCE, Strikes};
use super::launch::ChildProcess;
use super::link::{Conversation, Link, LinkSide};
use super::messages::{ChildRequest, Job, Order};
use super::{ChildLimits, Suspect, relay};
use crate::connector::PATIENCE;
use crate::create::QUERIES_MAX;
use crate::definition::Definition;
use crate::error::{QueryError, RefusalKind, Result};
use crate::join_keys::JoinCheck;
use crate::names::SourceCheck;
use crate::outline::{Explanation, Outline, SourceFacts};
use crate::owner::Owner;
use crate::replace::Replacement;
use crate::reports::TaskPhase;
use crate::sink_format::SinkCheck;
use crate::worker::Figures;

/// How often the node looks at a running process.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The process ends after this many looks without a job.
const IDLE_LOOKS_MAX: u32 = 30;
/// For a plan. Longer than a stall, and shorter than the call that needs the plan.
const ANSWER_WITHIN: Duration = Duration::from_secs(20);

/// Plans and runs SQL outside the node's process. Any thread with a tokio runtime may use it.
#[derive(Clone)]
pub struct SqlProcess(Arc<Supervisor>);

struct Supervisor {
    entry: Arc<dyn Entry>,
    limits: ChildLimits,
    /// Each receiver is a job that waits for a process.
    current: watch::Sender<Option<Life>>,
    is_wanted: Notify,
    is_careful: AtomicBool,
    bans: Mutex<Bans>,
    /// As the last [`Figures`] say.
    largest: Mutex<Option<Suspect>>,
    /// By the query's id, so that a list needs no process.
    outlines: Mutex<HashMap<(String, u64), Arc<Outline>>>,
    registry: Registry,
    /// Created with the first task.
    metrics: OnceLock<QueryMetrics>,
    gauges: Mutex<TaskGauges>,
}

/// The last figures of the process, and those of the workers that report to this node.
#[derive(Default)]
struct TaskGauges {
    own: Figures,
    external_failures: usize,
}

/// One run of the process.
#[derive(Clone)]
struct Life {
    link: Link,
    crash: watch::Receiver<Option<Crash>>,
}

/// A job that the process has got. Dropping it ends the job.
pub(super) struct OpenJob {
    pub(super) child: Conversation,
    suspect: Suspect,
    life: Life,
}

impl SqlProcess {
    pub(crate) fn new(
        entry: Arc<dyn Entry>,
        limits: ChildLimits,
        registry: Registry,
    ) -> SqlProcess {
        SqlProcess(Arc::new(Supervisor {
            entry,
            limits,
            current: watch::Sender::new(None),
            is_wanted: Notify::new(),
            is_careful: AtomicBool::new(false),
            bans: Mutex::default(),
            largest: Mutex::default(),
            outlines: Mutex::default(),
            registry,
            metrics: OnceLock::new(),
            gauges: Mutex::default(),
        }))
    }

    /// Keeps a process running while there are jobs. Dropping the future ends the process.
    pub(crate) async fn supervise(self, service: Service) {
        let run = || self.0.run(&service);
        service.clone().keep_running(run).await;
    }

    pub(crate) fn count_external_failures(&self, tasks: usize) {
        self.0.set_gauges(|it| it.external_failures = tasks);
    }

    /// Plans the text of a new query.
    pub(crate) async fn outline_of_text(
        &self,
        who: &Owner,
        sql: &str,
        version: u32,
    ) -> Result<Outline> {
        let sql = sql.to_owned();
        self.ask(who, Suspect::user(who), Job::Outline { sql, version })
            .await
    }

    pub(crate) async fn check_sink(&self, who: &Owner, check: SinkCheck) -> Result<()> {
        self.ask(who, Suspect::user(who), Job::CheckSink(check))
            .await
    }

    pub(crate) async fn check_joins(&self, who: &Owner, check: JoinCheck) -> Result<()> {
        self.ask(who, Suspect::user(who), Job::CheckJoins(check))
            .await
    }

    pub(crate) async fn check_sources(
        &self,
        who: &Owner,
        check: SourceCheck,
    ) -> Result<Vec<String>> {
        self.ask(who, Suspect::user(who), Job::CheckSources(check))
            .await
    }

    pub(crate) async fn check_replacement(&self, who: &Owner, new: Box<Replacement>) -> Result<()> {
        self.ask(who, Suspect::user(who), Job::CheckReplacement(new))
            .await
    }

    pub(crate) async fn outline(&self, query: &Definition) -> Result<Arc<Outline>> {
        // A replaced text may have other columns.
        let text =
            BuildHasherDefault::<DefaultHasher>::new().hash_one((&query.sql, query.plan_version));
        let key = (query.id.clone(), text);
        if let Some(known) = lock(&self.0.outlines).get(&key) {
            return Ok(Arc::clone(known));
        }
        let sql = query.sql.clone();
        let version = query.plan_version;
        let asking = self.ask(
            &query.owner,
            Suspect::plan_of(query),
            Job::Outline { sql, version },
        );
        let outline = Arc::new(asking.await?);
        let mut outlines = lock(&self.0.outlines);
        if outlines.len() > QUERIES_MAX {
            outlines.clear();
        }
        outlines.insert(key, Arc::clone(&outline));
        Ok(outline)
    }

    /// `statuses` are those of all tasks, if all have reported.
    pub(crate) async fn explain(
        &self,
        query: &Definition,
        statuses: Option<Vec<TaskStatus>>,
        sources: SourceFacts,
    ) -> Result<Explanation> {
        let job = Job::Explain {
            query: Box::new(query.clone()),
            statuses,
            sources,
        };
        self.ask(&query.owner, Suspect::plan_of(query), job).await
    }

    /// Takes part in a stored query until the future is dropped. Returns why the query must pause.
    pub(crate) async fn run(&self, query: &Definition, worker: &str) -> String {
        let order = Order {
            owner: query.owner.clone(),
            suspect: Suspect::tasks_of(query),
            job: Job::Run {
                query: Box::new(query.clone()),
                worker: worker.to_owned(),
            },
        };
        let mut strikes = Strikes::default();
        loop {
            let mut job = self.0.send(&order).await;
            let _ = job.child.hear::<()>().await;
            if let Some(Crash { cause, culprit, .. }) = job.crash().await
                && culprit == Some(order.suspect)
                && strikes.add(&cause, Instant::now())
            {
                self.0.metrics().pauses.increment(1);
                return format!(
                    "on {worker}, {cause} because of this query; give it smaller rows or fewer partitions, or create it with --external"
                );
            }
        }
    }

    async fn ask<T: DeserializeOwned>(&self, who: &Owner, suspect: Suspect, job: Job) -> Result<T> {
        self.begin(who, suspect, job)
            .await?
            .answer(ANSWER_WITHIN)
            .await
    }

    /// Sends a one-off job.
    pub(super) async fn begin(&self, who: &Owner, suspect: Suspect, job: Job) -> Result<OpenJob> {
        if let Some(left) = lock(&self.0.bans).left(suspect, Instant::now()) {
            return Err(RefusalKind::Unavailable.because(format!(
                "SQL of User:{} has ended the SQL process of this node; try again in {} s",
                who.user.escape_debug(),
                left.as_secs() + 1
            )));
        }
        let order = Order {
            owner: who.clone(),
            suspect,
            job,
        };
        timeout(PATIENCE, self.0.send(&order))
            .await
            .map_err(|_| silent())
    }
}

fn silent() -> QueryError {
    RefusalKind::Unavailable
        .because("the SQL process of this node does not answer; try again, and see the node's log")
}

impl OpenJob {
    pub(super) async fn answer<T: DeserializeOwned>(&mut self, wait: Duration) -> Result<T> {
        if let Ok(answer) = timeout(wait, self.child.hear())
            .await
            .map_err(|_| silent())?
        {
            return answer;
        }
        Err(match self.crash().await {
            None => silent(),
            Some(Crash { cause, culprit, .. }) if culprit == Some(self.suspect) => {
                RefusalKind::Conflict.because(format!(
                    "{cause} because of this query; make it smaller, or run it with `streambus sql`"
                ))
            }
            Some(crash) => RefusalKind::Unavailable.because(format!("{}; try again", crash.cause)),
        })
    }

    /// Why the conversation has ended early.
    async fn crash(&mut self) -> Option<Crash> {
        let known = timeout(PATIENCE, self.life.crash.wait_for(Option::is_some)).await;
        known.ok()?.ok()?.clone()
    }
}

impl Supervisor {
    /// Waits for a process.
    async fn send(&self, order: &Order) -> OpenJob {
        let mut current = self.current.subscribe();
        loop {
            let life = current.borrow_and_update().clone();
            if let Some(life) = life
                && let Some(mut child) = life.link.open()
            {
                // A failure shows when the answer is read.
                let _ = child.say(order).await;
                return OpenJob {
                    child,
                    suspect: order.suspect,
                    life,
                };
            }
            self.is_wanted.notify_one();
            // A link that is full has room again without a sign.
            let _ = timeout(LOOK_EVERY, current.changed()).await;
        }
    }

    /// Returns only after a crash.
    async fn run(self: &Arc<Self>, service: &Service) -> Result<(), String> {
        loop {
            // After a panic, the last link is still open.
            if let Some(last) = self.current.send_replace(None) {
                last.link.close();
            }
            while self.current.receiver_count() == 0 {
                self.is_wanted.notified().await;
            }
            self.live(service).await?;
        }
    }

    /// Runs one process until it is idle, or crashes.
    async fn live(self: &Arc<Self>, service: &Service) -> Result<(), String> {
        let is_careful = self.is_careful.load(Ordering::Relaxed);
        let started = ChildProcess::start(service, self.limits.within_own(), is_careful);
        let (mut process, socket) =
            started.map_err(|error| format!("the SQL process can't start: {error}"))?;
        let link = Link::new(LinkSide::Node);
        let (crashed, crash) = watch::channel(None);
        self.current.send_replace(Some(Life {
            link: link.clone(),
            crash,
        }));
        let accept = |child| drop(tokio::spawn(Arc::clone(self).serve(child)));
        let (is_idle, noticed) = tokio::select! {
            () = link.drive(socket, accept) => (false, None),
            stalled = keep_looking(&mut process, &link) => (stalled.is_none(), stalled.map(Cause::Stall)),
            () = await_silence(&link) => (false, Some(Cause::Silence)),
        };
        link.close();
        let ended = tokio::task::spawn_blocking(move || process.end()).await;
        let (cause, running) = ended.map_err(|error| error.to_string())?;
        let largest = lock(&self.largest).take();
        if self.metrics.get().is_some() {
            self.set_gauges(|it| it.own = Figures::default());
        }
        if is_idle {
            tracing::info!("the SQL process ends, because it has no work");
            return Ok(());
        }
        let crash = Crash::new(noticed.unwrap_or(cause), &running, largest);
        self.is_careful.store(crash.is_unclear, Ordering::Relaxed);
        if let Some(culprit) = crash.culprit {
            lock(&self.bans).add(culprit, Instant::now());
        }
        let reason = crash.cause.to_string();
        crashed.send_replace(Some(crash));
        Err(reason)
    }

    async fn serve(self: Arc<Self>, mut child: Conversation) -> io::Result<()> {
        match child.hear().await? {
            ChildRequest::Connect { owner, host, port } => {
                relay::carry(child, self.entry.open(&owner.caller(), &host, port)).await?;
            }
            ChildRequest::Count(figures) => self.count(&figures),
        }
        Ok(())
    }

    fn metrics(&self) -> &QueryMetrics {
        self.metrics
            .get_or_init(|| QueryMetrics::new(&self.registry))
    }

    fn set_gauges(&self, change: impl FnOnce(&mut TaskGauges)) {
        let mut gauges = lock(&self.gauges);
        change(&mut gauges);
        let mut tasks = gauges.own.tasks;
        tasks[TaskPhase::Failing as usize] += gauges.external_failures;
        self.metrics().set_tasks(tasks, gauges.own.state_bytes);
    }

    fn count(&self, figures: &Figures) {
        let metrics = self.metrics();
        let new = &figures.counts;
        metrics.read.increment(new.records.read);
        metrics.written.increment(new.records.written);
        metrics.rejected.increment(new.records.rejected);
        metrics.commits.increment(new.commits);
        metrics.restarts.increment(new.restarts);
        metrics.pauses.increment(new.pauses);
        self.set_gauges(|it| it.own = *figures);
        *lock(&self.largest) = figures.largest;
    }
}

/// Returns whose slice does not end, or `None` once the process is idle.
async fn keep_looking(process: &mut ChildProcess, link: &Link) -> Option<Suspect> {
    let mut idle_looks = 0;
    let mut before = None;
    while idle_looks < IDLE_LOOKS_MAX || !link.close_if_unused() {
        sleep(LOOK_EVERY).await;
        if let Some(suspect) = process.stalled() {
            return Some(suspect);
        }
        let now = link.unused_at();
        idle_looks = if now.is_some() && now == before {
            idle_looks + 1
        } else {
            0
        };
        before = now;
    }
    None
}

/// Returns once the process leaves a probe unanswered.
async fn await_silence(link: &Link) {
    loop {
        sleep(LOOK_EVERY).await;
        // Probes must not keep an idle process alive.
        if link.unused_at().is_none()
            && let Some(mut child) = link.open()
        {
            let probe = async {
                child.say(&None::<Order>).await?;
                child.hear::<()>().await
            };
            if timeout(SILENCE, probe).await.is_err() {
                return;
            }
        }
    }
}
