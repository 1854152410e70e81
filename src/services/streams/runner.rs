//! One query on one worker: its membership in the group of each stage, and its reports.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use streambus_client::consumer::{ConsumerConfig, Start};
use streambus_client::driver::AsyncClient;
use streambus_client::member::{MemberConfig, Subscription};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_runtime::{Panicked, StopSignal, Stopper, stop_pair};
use streambus_sql::Plan;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::board::Board;
use crate::calls::{ServiceCall, ask_async};
use crate::child::Suspect;
use crate::connector::{Connector, find_topic};
use crate::definition::Definition;
use crate::error::{MET_A_BUG, Result};
use crate::outline::Outline;
use crate::reports::{REPORT_EVERY, TaskPhase, TaskReport, Totals, WorkerReport};
use crate::task::{self, TaskSpec, check_source};
use crate::upstream::{SharedSurveyor, Surveyor};
use crate::worker::Workshop;

/// How often a member looks whether a heartbeat is due. The group asks for one every 500 ms.
const STAY_EVERY: Duration = Duration::from_millis(250);
/// The group's session timeout. Waiting longer for its coordinator is of no use.
const SESSION: Duration = Duration::from_secs(3);
/// How soon a change is reported.
const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Rates are averages over this many looks.
const RATE_LOOKS: usize = 10;
/// How often shuffle records that were read are deleted, and the sources are checked.
const TIDY_EVERY: Duration = Duration::from_secs(5);

/// What all parts of a query on a worker share.
pub(crate) struct QueryRun {
    pub(crate) query: Arc<Definition>,
    pub(crate) connector: Connector,
    pub(crate) workshop: Arc<Workshop>,
    pub(crate) board: Arc<Board>,
    pub(crate) restoring: Semaphore,
}

impl QueryRun {
    /// Begins work that runs the query's SQL, in its tenant's turns.
    fn in_turns<F: Future<Output: Send> + Send + 'static>(
        &self,
        work: F,
    ) -> impl Future<Output = Result<F::Output, Panicked>> + use<F> {
        let owner = &self.query.owner;
        let suspect = Suspect::tasks_of(&self.query);
        self.workshop.thread().run(owner, suspect, work)
    }
}

/// Takes part in a query until the signal.
pub(crate) async fn run(run: QueryRun, stop: StopSignal) {
    let run = Arc::new(run);
    let mut members = JoinSet::new();
    let query = Arc::clone(&run.query);
    let planned = run.in_turns(async move { query.plan() }).await;
    match planned.unwrap_or_else(|panicked| Err(panicked.into())) {
        Ok(plan) => {
            for stage in 0..plan.stages().len() {
                members.spawn(take_part(
                    Arc::clone(&run),
                    plan.clone(),
                    stage,
                    stop.clone(),
                ));
            }
            members.spawn(keep_tidy(Arc::clone(&run), plan, stop.clone()));
        }
        Err(error) => drop(run.board.lock().errors.insert(0, error.message)),
    }
    let mut reporter = Reporter::default();
    let reporting = async {
        loop {
            sleep(LOOK_EVERY).await;
            if let Err(error) = reporter.look(&run).await {
                tracing::debug!(query = run.query.name, %error, "a report was not taken");
            }
        }
    };
    stop.unless_set(Box::pin(reporting)).await;
    while members.join_next().await.is_some() {}
    // Without tasks, this report takes back the earlier ones.
    let _ = timeout(SESSION, Box::pin(reporter.look(&run))).await;
}

/// Is a member of a stage's group until the signal, and joins again after an error.
async fn take_part(run: Arc<QueryRun>, plan: Plan, stage: usize, stop: StopSignal) {
    while let Err(error) = Box::pin(be_member(&run, &plan, stage, &stop)).await {
        let before = run.board.lock().errors.insert(stage, error.message.clone());
        if before.is_none() {
            tracing::warn!(query = run.query.name, stage, %error, "a worker is not in its group");
        }
        if stop.unless_set(sleep(SESSION)).await.is_none() {
            return;
        }
    }
}

async fn be_member(
    run: &Arc<QueryRun>,
    plan: &Plan,
    stage: usize,
    stop: &StopSignal,
) -> Result<()> {
    let mut client = run.connector.connect_within(SESSION).await?;
    let topics = Subscription::Topics(vec![run.query.input_topic(&Outline::of(plan), stage)]);
    let config = MemberConfig {
        // A member gives partitions up at once. It also bounds the wait for a heartbeat's answer.
        rebalance_timeout_ms: 10_000,
        ..MemberConfig::new(run.query.group(stage), topics)
    };
    let mut member = client.group_member(config, Start::Earliest, ConsumerConfig::default())?;
    let mut stoppers: BTreeMap<TopicPartition, Stopper> = BTreeMap::new();
    let mut tasks = JoinSet::new();
    let surveyor = Surveyor::shared(plan, stage, Some(&run.query.id));
    let staying = async {
        loop {
            let assigned = match member.stay().await {
                Ok(assigned) => assigned,
                Err(error) => return error,
            };
            run.board.lock().errors.remove(&stage);
            // The next owner need not wait for the old task: its transactional id fences that.
            stoppers.retain(|partition, _| assigned.contains(partition));
            for input in assigned {
                let start = |input: &TopicPartition| {
                    start(run, plan, stage, input, surveyor.clone(), &mut tasks)
                };
                stoppers.entry(input).or_insert_with_key(start);
            }
            while tasks.try_join_next().is_some() {}
            sleep(STAY_EVERY).await;
        }
    };
    let failure = stop.unless_set(Box::pin(staying)).await;
    drop(stoppers);
    while tasks.join_next().await.is_some() {}
    // If this fails, the session ends by itself.
    let _ = timeout(SESSION, Box::pin(member.leave())).await;
    failure.map_or(Ok(()), |error| Err(error.into()))
}

/// Starts a task on one of the worker's threads.
fn start(
    run: &Arc<QueryRun>,
    plan: &Plan,
    stage: usize,
    input: &TopicPartition,
    surveyor: Option<SharedSurveyor>,
    tasks: &mut JoinSet<()>,
) -> Stopper {
    let number = run.board.add(stage, input.index);
    let (stopper, stop) = stop_pair();
    let spec = TaskSpec {
        run: Arc::clone(run),
        plan: plan.clone(),
        stage,
        input: input.clone(),
        surveyor,
        number,
    };
    run.workshop.tasks.fetch_add(1, Ordering::Relaxed);
    let running = run.in_turns(task::run(spec, stop));
    let run = Arc::clone(run);
    tasks.spawn(async move {
        if running.await.is_err() {
            run.board.halt(MET_A_BUG.to_owned());
        }
        run.board.lock().tasks.remove(&number);
        run.workshop.tasks.fetch_sub(1, Ordering::Relaxed);
    });
    stopper
}

/// Deletes what the tasks have read of shuffle topics, and notices a source that was replaced.
async fn keep_tidy(run: Arc<QueryRun>, plan: Plan, stop: StopSignal) {
    let mut client = None;
    let mut deleted = BTreeMap::new();
    let tidying = async {
        loop {
            sleep(TIDY_EVERY).await;
            if let Err(error) = tidy(&run, &plan, &mut client, &mut deleted).await {
                tracing::debug!(query = run.query.name, %error, "a shuffle topic keeps records");
            }
        }
    };
    stop.unless_set(Box::pin(tidying)).await;
}

async fn tidy(
    run: &QueryRun,
    plan: &Plan,
    kept: &mut Option<AsyncClient>,
    deleted: &mut BTreeMap<TopicPartition, i64>,
) -> Result<()> {
    let mut client = match kept.take() {
        Some(client) => client,
        None => run.connector.connect().await?,
    };
    for source in &run.query.sources {
        if let Some(topic) = find_topic(&mut client, &source.topic).await?
            && let Err(error) = check_source(&run.query, &topic)
        {
            run.board.halt(error.message);
        }
    }
    let tasks: Vec<TaskReport> = run.board.lock().tasks.values().cloned().collect();
    for task in tasks {
        let partition = TopicPartition::new(run.query.shuffle_topic(task.stage), task.partition);
        if let (None, Some(next)) = (plan.stages()[task.stage].topic(), task.committed)
            && deleted.get(&partition) != Some(&next)
        {
            find_topic(&mut client, &partition.topic).await?;
            Box::pin(client.delete_records(&partition, Offset(next))).await?;
            deleted.insert(partition, next);
        }
    }
    *kept = Some(client);
    Ok(())
}

/// Tells the service what the board says.
#[derive(Default)]
struct Reporter {
    client: Option<AsyncClient>,
    /// By task, its totals at the last looks.
    samples: BTreeMap<u64, VecDeque<(Instant, Totals)>>,
    /// The last report that was taken, as text, and when.
    sent: Option<(String, Instant)>,
    has_halted: bool,
}

impl Reporter {
    async fn look(&mut self, run: &QueryRun) -> Result<()> {
        let Definition {
            name, id, revision, ..
        } = Definition::clone(&run.query);
        let (mut tasks, error, halt) = {
            let postings = run.board.lock();
            let error = postings.errors.values().next().cloned();
            (postings.tasks.clone(), error, postings.halt.clone())
        };
        if let Some(reason) = halt {
            if !self.has_halted {
                let call = ServiceCall::Halt {
                    name,
                    id,
                    revision,
                    reason: reason.clone(),
                };
                self.send(run, &call).await?;
                tracing::warn!(query = run.query.name, reason, "a query is paused");
                run.workshop.counts().pauses += 1;
                self.has_halted = true;
            }
            return Ok(());
        }
        self.add_rates(&mut tasks);
        let call = ServiceCall::Report(WorkerReport {
            name,
            id,
            revision,
            worker: run.workshop.name.clone(),
            is_external: run.workshop.is_external,
            error,
            tasks: tasks.into_values().collect(),
        });
        let text = serde_json::to_string(&call).expect("all keys are text");
        let is_known =
            |(sent, at): &(String, Instant)| *sent == text && at.elapsed() < REPORT_EVERY;
        if !self.sent.as_ref().is_some_and(is_known) {
            self.send(run, &call).await?;
            self.sent = Some((text, Instant::now()));
        }
        Ok(())
    }

    async fn send(&mut self, run: &QueryRun, call: &ServiceCall) -> Result<()> {
        let mut client = match self.client.take() {
            Some(client) => client,
            None => run.connector.connect().await?,
        };
        Box::pin(ask_async::<()>(&mut client, call)).await?;
        self.client = Some(client);
        Ok(())
    }

    fn add_rates(&mut self, tasks: &mut BTreeMap<u64, TaskReport>) {
        let runs = |task: &TaskReport| task.phase == TaskPhase::Running;
        self.samples
            .retain(|number, _| tasks.get(number).is_some_and(runs));
        for (number, task) in tasks.iter_mut().filter(|(_, task)| runs(task)) {
            let samples = self.samples.entry(*number).or_default();
            if let Some((at, before)) = samples.front() {
                let ms = u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX);
                let rate =
                    |now: u64, before| (now.saturating_sub(before) * 1_000).div_ceil(ms.max(1));
                task.read_per_second = rate(task.totals.read, before.read);
                task.written_per_second = rate(task.totals.written, before.written);
            }
            if samples.len() == RATE_LOOKS {
                samples.pop_front();
            }
            samples.push_back((Instant::now(), task.totals));
        }
    }
}
