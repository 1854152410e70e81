//! A task: one stage of a query on one partition.
//!
//! It initializes its transactional id, restores its state, and then reads and commits. After any
//! error it forgets everything and does the same again, so only what was committed counts. Each
//! task has a consumer of its own, so a quiet partition delays no other.

mod name_guard;
mod pace;
mod position;
mod rejections;
mod running;
mod writers;

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use streambus_client::driver::{AsyncClient, AsyncTransactionalProducer, OffsetSpec};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_runtime::StopSignal;
use streambus_sql::{Plan, Task, TaskConfig};
use tokio::time::{Instant, sleep};

use crate::changelog::{Checkpoint, restore};
use crate::connector::{existing_topic, offset_of, partition_count};
use crate::definition::{BEGIN_AGAIN, Definition, Source};
use crate::error::{QueryError, RefusalKind, Result};
use crate::outlets::Outlets;
use crate::reports::{TaskPhase, Totals};
use crate::runner::QueryRun;
use crate::stopping::may_run;
use crate::upstream::SharedSurveyor;
pub(crate) use name_guard::SettledNames;
use running::RunningTask;

/// Readers of the sink wait this long for a dead task that nobody takes over.
pub(crate) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a task that must stop may take to end its transaction.
const STOP_WITHIN: Duration = Duration::from_secs(3);
/// The pause after an error doubles from the first to the second.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(5)];

pub(crate) struct TaskSpec {
    pub(crate) run: Arc<QueryRun>,
    pub(crate) plan: Plan,
    pub(crate) stage: usize,
    pub(crate) input: TopicPartition,
    /// Its place on the board.
    pub(crate) number: u64,
    /// If other queries could put its input out of order.
    pub(crate) surveyor: Option<SharedSurveyor>,
}

impl TaskSpec {
    fn source(&self, stage: usize) -> Option<&Source> {
        self.run.query.source(self.plan.stages()[stage].topic()?)
    }

    fn is_source(&self, stage: usize) -> bool {
        self.plan.stages()[stage].topic().is_some()
    }
}

/// Runs a task until the signal, or until its query must pause.
pub(crate) async fn run(spec: TaskSpec, stop: StopSignal) {
    let QueryRun {
        query,
        board,
        workshop,
        ..
    } = &*spec.run;
    let mut pause = RETRY_PAUSES[0];
    let overdue = async {
        stop.wait().await;
        sleep(STOP_WITHIN).await;
    };
    let trying = async {
        let mut logged = String::new();
        while !board.is_halted() {
            let began = Instant::now();
            let error = match Box::pin(attempt(&spec, &stop)).await {
                Err(error) if !stop.is_set() => error,
                _ => return,
            };
            if error.kind == RefusalKind::Conflict {
                return board.halt(error.message);
            }
            if error.message != logged {
                let query = &query.name;
                let input = &spec.input;
                tracing::warn!(query, %input, %error, "a task failed, and begins again");
                logged.clone_from(&error.message);
            }
            workshop.counts().restarts += 1;
            board.post(spec.number, |task| {
                (task.phase, task.error) = (TaskPhase::Failing, Some(error.message));
                task.status.state_bytes = 0;
            });
            let ran_long = began.elapsed() > TRANSACTION_TIMEOUT;
            pause = if ran_long {
                RETRY_PAUSES[0]
            } else {
                RETRY_PAUSES[1].min(pause * 2)
            };
            if stop.unless_set(sleep(pause)).await.is_none() {
                return;
            }
        }
    };
    tokio::select! {
        () = overdue => {}
        () = trying => {}
    }
}

/// Fails if a source was deleted and created again.
pub(crate) fn check_source(query: &Definition, topic: &Topic) -> Result<()> {
    match query.source(&topic.name) {
        Some(source) if source.id == crate::recovery::VOID => Err(RefusalKind::Conflict.because(
            format!("after a failback or a restore, its state does not fit its topics{BEGIN_AGAIN}"),
        )),
        Some(source) if source.id != topic.id.to_string() => Err(RefusalKind::Conflict.because(format!(
            "topic {} was deleted and created again, so the query's positions are void{BEGIN_AGAIN}",
            topic.name
        ))),
        _ => Ok(()),
    }
}

async fn attempt(spec: &TaskSpec, stop: &StopSignal) -> Result<()> {
    let query = &spec.run.query;
    let connector = &spec.run.connector;
    let mut reader = connector.connect().await?;
    let mut writer = connector.connect().await?;
    let topic = existing_topic(&mut reader, &spec.input.topic).await?;
    check_source(query, &topic)?;
    let mut outlets = Box::pin(Outlets::open(&mut reader, spec)).await?;
    let mut engine = Task::new(
        &spec.plan,
        TaskConfig {
            stage: spec.stage,
            partition: spec.input.index.unsigned_abs(),
            // The group may know of a new partition before this node does.
            partitions: partition_count(&topic).max(spec.input.index.unsigned_abs() + 1),
            shuffle_partitions: query.partitions,
            state_bytes_max: usize::try_from(query.state_bytes_max).unwrap_or(usize::MAX),
        },
    );
    if outlets.takes_typed_rows() {
        engine.write_typed_rows();
    }
    if outlets.takes_typed_keys() {
        engine.write_typed_keys();
    }
    let id = query.transactional_id(spec.stage, spec.input.index);
    let config = outlets.producer_config();
    // A task that has lost its partition must not fence the next owner.
    let initializing = Box::pin(writer.transactional_producer(&id, TRANSACTION_TIMEOUT, config));
    let Some(mut producer) = stop.unless_set(initializing).await.transpose()? else {
        return Ok(());
    };
    let restoring = Box::pin(find_position(
        &mut reader,
        spec,
        (&mut outlets, &mut producer),
        &mut engine,
    ));
    let Some((committed, pause)) = stop.unless_set(restoring).await.transpose()? else {
        return Ok(());
    };
    let task = RunningTask::new(spec, engine, outlets, producer, committed, pause);
    Box::pin(task.run(&mut reader, stop)).await
}

/// Restores the engine, and returns where it goes on, and why the query must pause first.
async fn find_position(
    client: &mut AsyncClient,
    spec: &TaskSpec,
    (outlets, producer): (&mut Outlets, &mut AsyncTransactionalProducer<'_>),
    engine: &mut Task,
) -> Result<(Checkpoint, Option<QueryError>)> {
    let TopicPartition { topic, index } = &spec.input;
    let board = &spec.run.board;
    let _turn = spec.run.restoring.acquire().await;
    if !may_run(client, &spec.run.query).await? {
        // The worker stops the task when it hears of the pause, or of a later change.
        std::future::pending::<()>().await;
    }
    // The worker's limit of state holds during a restore, too.
    let check_size = |bytes| {
        board.post(spec.number, |task| task.status.state_bytes = bytes as u64);
        let halt = board.lock().halt.clone();
        halt.map_or(Ok(()), |reason| Err(RefusalKind::Conflict.because(reason)))
    };
    let restored = restore(client, &outlets.changelog, *index, engine, check_size).await?;
    let first = offset_of(client, &spec.input, OffsetSpec::Earliest)
        .await?
        .0;
    let start = spec.run.query.start(topic, *index);
    let mut checkpoint = restored.unwrap_or(Checkpoint {
        offset: start.unwrap_or(if spec.is_source(spec.stage) { first } else { 0 }),
        totals: Totals::default(),
        time: None,
        leader_epoch: None,
        last_row: None,
        newest_us: None,
        names: None,
    });
    let mut pause = None;
    if checkpoint.offset < first {
        let from = checkpoint.offset;
        let to = first - 1;
        let lost = format!(
            "offsets {from} to {to} of {} were deleted before the query read them",
            spec.input
        );
        let notice = json!({"reason": "expired", "detail": lost, "topic": &**topic, "partition": index, "offset": from});
        if !spec.is_source(spec.stage) {
            // While this task was frozen, another owner may have read and deleted those offsets.
            outlets.commit_notice(producer, &notice.to_string()).await?;
            return Err(RefusalKind::Conflict.because(lost + BEGIN_AGAIN));
        }
        outlets.notices.push(notice.to_string());
        pause = spec.plan.is_stateful().then(|| {
            RefusalKind::Conflict.because(format!(
                "{lost}, so its state lacks them; to keep that state and go on, use `streambus query resume`"
            ))
        });
        (checkpoint.offset, checkpoint.leader_epoch) = (first, None);
    }
    Ok((checkpoint, pause))
}
