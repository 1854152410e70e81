//! A task: one stage of a query on one partition.
//!
//! It initializes its transactional id, restores its state, and then reads and commits. After any
//! error it forgets everything and does the same again, so only what was committed counts. Each
//! task has a consumer of its own, so a quiet partition delays no other.

use std::sync::Arc;
use std::time::Duration;

use serde_json::json;
use streambus_client::consumer::{ConsumerConfig, Isolation, Reset, Start};
use streambus_client::driver::{
    AsyncClient, AsyncConsumer, AsyncTransactionalProducer, FetchBounds, OffsetSpec,
};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::ids::Offset;
use streambus_proto::records::Record;
use streambus_schemas::{Schema, SchemaId};
use streambus_sql::{Halt, Output, Plan, Task, TaskConfig};
use tokio::time::{Instant, sleep, timeout};

use crate::calls::ask_async;
use crate::changelog::{Checkpoint, halted, restore};
use crate::connector::{existing_topic, now_ms, offset_of, partition_count};
use crate::definition::Definition;
use crate::error::{RefusalKind, Result};
use crate::outlets::Outlets;
use crate::reports::{TaskPhase, Totals};
use crate::runner::QueryRun;
use crate::schemas::{parsed, schema_call};
use crate::threads::{StopSignal, apart};

/// Readers of the sink wait this long for a dead task that nobody takes over.
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a task that must stop may take to end its transaction.
const STOP_WITHIN: Duration = Duration::from_secs(3);
/// How often a task without input looks at the clock, for idle partitions and expiry.
const IDLE_WAIT: Duration = Duration::from_millis(500);
/// How long a source that is ahead of another waits before it looks again.
const AHEAD_WAIT: Duration = Duration::from_millis(10);
/// The pause after a fetch that no leader has answered.
const LEADER_WAIT: Duration = Duration::from_millis(50);
/// The pause after an error doubles from the first to the second.
const RETRY_PAUSES: [Duration; 2] = [Duration::from_millis(200), Duration::from_secs(5)];
/// With this much output, a task commits before its interval ends.
const OUTPUT_BYTES_MAX: usize = 4 << 20;
/// Ends the reason of a pause after which resuming does not help.
pub(crate) const BEGIN_AGAIN: &str = "; delete the query and create it again";

pub(crate) struct TaskSpec {
    pub(crate) run: Arc<QueryRun>,
    pub(crate) plan: Plan,
    pub(crate) stage: usize,
    pub(crate) input: TopicPartition,
    /// Its place on the board.
    pub(crate) number: u64,
}

impl TaskSpec {
    fn is_source(&self, stage: usize) -> bool {
        self.plan.stages()[stage].topic().is_some()
    }
}

/// Runs a task until the signal, or until its query must pause.
pub(crate) async fn run(spec: TaskSpec, mut stop: StopSignal) {
    let QueryRun {
        query,
        board,
        workshop,
        ..
    } = &*spec.run;
    let (mut pause, mut deadline) = (RETRY_PAUSES[0], stop.clone());
    let overdue = async {
        deadline.wait().await;
        sleep(STOP_WITHIN).await;
    };
    let trying = async {
        let mut logged = String::new();
        while !board.is_halted() {
            let began = Instant::now();
            let error = match Box::pin(attempt(&spec, &mut stop)).await {
                Err(error) if !stop.is_set() => error,
                _ => return,
            };
            if error.kind == RefusalKind::Conflict {
                return board.halt(error.message);
            }
            if error.message != logged {
                let (query, input) = (&query.name, &spec.input);
                tracing::warn!(query, %input, %error, "a task failed, and begins again");
                logged.clone_from(&error.message);
            }
            workshop.metrics.restarts.increment(1);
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
        Some(source) if source.id != topic.id.to_string() => Err(RefusalKind::Conflict.because(format!(
            "topic {} was deleted and created again, so the query's positions are void{BEGIN_AGAIN}",
            topic.name
        ))),
        _ => Ok(()),
    }
}

/// The inner error is why records with this id can't be decoded.
pub(crate) async fn fetch_schema(
    client: &mut AsyncClient,
    topic: &str,
    id: SchemaId,
) -> Result<Result<Schema, String>> {
    let texts = Box::pin(ask_async(client, &schema_call(topic, id))).await?;
    apart(move || Ok(parsed(id, texts))).await
}

async fn attempt(spec: &TaskSpec, stop: &mut StopSignal) -> Result<()> {
    let (query, connector) = (&spec.run.query, &spec.run.connector);
    let (mut reader, mut writer) = (connector.connect().await?, connector.connect().await?);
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
    let (id, config) = (
        query.transactional_id(spec.stage, spec.input.index),
        outlets.producer_config(),
    );
    // A task that has lost its partition must not fence the next owner.
    let initializing = Box::pin(writer.transactional_producer(&id, TRANSACTION_TIMEOUT, config));
    let Some(producer) = stop.unless_set(initializing).await.transpose()? else {
        return Ok(());
    };
    let restoring = Box::pin(find_position(&mut reader, spec, &mut outlets, &mut engine));
    let Some(committed) = stop.unless_set(restoring).await.transpose()? else {
        return Ok(());
    };
    let mut running = RunningTask {
        spec,
        engine,
        outlets,
        producer,
        output: Output::default(),
        committed,
        next: committed,
        has_proved: false,
    };
    let ran = Box::pin(running.read(&mut reader, stop)).await;
    if ran.is_err() {
        // Readers of the sink need not wait for the next attempt. That one aborts, too.
        let _ = timeout(STOP_WITHIN, Box::pin(running.producer.abort())).await;
    }
    ran
}

/// Restores the engine, and returns where it goes on.
async fn find_position(
    client: &mut AsyncClient,
    spec: &TaskSpec,
    outlets: &mut Outlets,
    engine: &mut Task,
) -> Result<Checkpoint> {
    let TopicPartition { topic, index } = &spec.input;
    let restored = restore(client, &outlets.changelog, *index, engine).await?;
    let first = offset_of(client, &spec.input, OffsetSpec::Earliest)
        .await?
        .0;
    let start = spec.run.query.start(topic, *index);
    let mut checkpoint = restored.unwrap_or(Checkpoint {
        offset: start.unwrap_or(if spec.is_source(spec.stage) { first } else { 0 }),
        totals: Totals::default(),
    });
    if checkpoint.offset < first {
        let (from, to) = (checkpoint.offset, first - 1);
        let lost = format!(
            "offsets {from} to {to} of {} were deleted before the query read them",
            spec.input
        );
        if !spec.is_source(spec.stage) {
            return Err(RefusalKind::Conflict.because(lost + BEGIN_AGAIN));
        }
        let notice = json!({"reason": "expired", "detail": lost, "topic": &**topic, "partition": index, "offset": from});
        outlets.notices.push(notice.to_string());
        checkpoint.offset = first;
    }
    Ok(checkpoint)
}

/// Gives a record to the engine, in the form that it takes.
pub(crate) fn with_engine_record<T>(
    record: &Record<'_>,
    take: impl FnOnce(&streambus_sql::Record<'_>) -> T,
) -> T {
    let headers: Vec<_> = record
        .headers
        .iter()
        .map(|one| (one.key, one.value))
        .collect();
    take(&streambus_sql::Record {
        offset: record.offset.0,
        timestamp_ms: record.timestamp,
        key: record.key,
        value: record.value,
        headers: &headers,
    })
}

struct RunningTask<'a> {
    spec: &'a TaskSpec,
    engine: Task,
    outlets: Outlets,
    producer: AsyncTransactionalProducer<'a>,
    /// What the next transaction writes. It is not begun before, so that it is open only briefly.
    output: Output,
    committed: Checkpoint,
    next: Checkpoint,
    /// Whether it has committed, or found nothing to commit. Until then an earlier error is shown.
    has_proved: bool,
}

impl RunningTask<'_> {
    async fn read(&mut self, client: &mut AsyncClient, stop: &mut StopSignal) -> Result<()> {
        let (spec, board) = (self.spec, &self.spec.run.board);
        let interval = Duration::from_millis(spec.run.query.commit_interval_ms);
        let mut consumer = client.consumer(ConsumerConfig {
            isolation: Isolation::ReadCommitted,
            reset: Reset::Fail,
            ..ConsumerConfig::default()
        });
        // The first records after a quiet time are committed at once.
        let mut commit_at = Instant::now();
        let mut is_ahead = self.post(false);
        loop {
            let left = commit_at.saturating_duration_since(Instant::now());
            let wait = if self.next == self.committed {
                IDLE_WAIT
            } else {
                left.min(IDLE_WAIT)
            };
            consumer = consumer.with_bounds(FetchBounds {
                wait_ms_max: i32::try_from(wait.as_millis()).unwrap_or(0) + 1,
                ..FetchBounds::default()
            });
            let mut halt = None;
            if is_ahead {
                sleep(AHEAD_WAIT).await;
            } else {
                halt = self.poll(&mut consumer).await?;
            }
            if let Some(Halt::NeedsSchema(id)) = halt {
                let mut client = spec.run.connector.connect().await?;
                let schema = fetch_schema(&mut client, &spec.input.topic, id).await?;
                self.engine.add_schema(id, schema);
                halt = None;
            }
            let ends = halt.is_some() || stop.is_set() || board.is_halted();
            let is_at_end = consumer.at_end();
            if ends || Instant::now() >= commit_at || self.output.bytes() >= OUTPUT_BYTES_MAX {
                let began = Instant::now();
                if Box::pin(self.commit(is_at_end)).await? {
                    commit_at = began + interval;
                }
            }
            is_ahead = self.post(is_at_end);
            if ends {
                return halt.map_or(Ok(()), |halt| Err(halted(&halt)));
            }
            tokio::task::yield_now().await;
        }
    }

    /// Gives the engine the next records, up to one that it does not take.
    async fn poll(&mut self, consumer: &mut AsyncConsumer<'_>) -> Result<Option<Halt>> {
        let (engine, output, input) = (&mut self.engine, &mut self.output, &self.spec.input);
        let (mut now, mut count, mut halt, mut again_at) = (None, 0, None, None);
        let mut take = |_: &TopicPartition,
                        _: &streambus_proto::records::BatchView<'_>,
                        record: &Record<'_>| {
            if again_at.is_some() {
                return;
            }
            if output.bytes() < OUTPUT_BYTES_MAX {
                let now = *now.get_or_insert_with(now_ms);
                halt =
                    with_engine_record(record, |record| engine.process(record, now, output)).err();
                if halt.is_none() {
                    count += 1;
                    return;
                }
            }
            again_at = Some(record.offset);
        };
        // This forgets the end of the partition, so that a silent leader does not make it idle.
        let from = Offset(self.next.offset);
        consumer.assign(input.clone(), Start::Offset(from));
        Box::pin(consumer.poll(&mut take)).await?;
        if consumer.position(input) == Some(from) && !consumer.at_end() {
            sleep(LEADER_WAIT).await;
        }
        if let Some(offset) = again_at {
            consumer.assign(input.clone(), Start::Offset(offset));
        }
        self.next.offset = consumer.position(input).map_or(self.next.offset, |it| it.0);
        if self.spec.is_source(self.spec.stage) {
            self.next.totals.read += count;
        }
        Ok(halt)
    }

    /// Returns whether there was anything to commit.
    async fn commit(&mut self, is_at_end: bool) -> Result<bool> {
        self.engine.flush(now_ms(), is_at_end, &mut self.output);
        let is_needed = self.next != self.committed
            || !self.output.is_empty()
            || !self.outlets.notices.is_empty();
        if is_needed {
            self.next = self
                .outlets
                .commit(&mut self.producer, &self.output, self.next)
                .await?;
            let (metrics, now, before) = (
                &self.spec.run.workshop.metrics,
                self.next.totals,
                self.committed.totals,
            );
            metrics.commits.increment(1);
            metrics.read.increment(now.read - before.read);
            metrics.written.increment(now.written - before.written);
            metrics.rejected.increment(now.rejected - before.rejected);
            self.committed = self.next;
            self.output.clear();
        }
        self.has_proved |= is_needed || is_at_end;
        Ok(is_needed)
    }

    /// Updates the board. Returns whether this task should wait for other sources.
    fn post(&mut self, is_at_end: bool) -> bool {
        let (spec, status) = (self.spec, self.engine.status());
        let watermark_ms = status
            .watermark_ms
            .filter(|_| !is_at_end && spec.is_source(spec.stage));
        spec.run.board.post(spec.number, |task| {
            if self.has_proved || task.error.is_none() {
                (task.phase, task.error) = (TaskPhase::Running, None);
            }
            (task.committed, task.totals) = (Some(self.committed.offset), self.committed.totals);
            (task.is_at_end, task.status) = (is_at_end, status);
        });
        watermark_ms.is_some_and(|own| spec.run.board.is_ahead(own, |stage| spec.is_source(stage)))
    }
}
