//! A task whose state is restored: it fetches, works in slices, and commits.

use std::time::Duration;

use streambus_client::consumer::{ConsumerConfig, Isolation, Reset, Truncation};
use streambus_client::driver::{AsyncClient, AsyncTransactionalProducer, FetchBounds, OffsetSpec};
use streambus_proto::ids::Offset;
use streambus_runtime::StopSignal;
use streambus_schemas::SchemaId;
use streambus_settings::units::bytes;
use streambus_sql::{Halt, Output, Task, TaskStatus};
use streambus_telemetry::now_ms;
use tokio::time::{Instant, sleep, timeout};

use super::name_guard::NameGuard;
use super::pace::Lead;
use super::position::{InputEpochs, truncation_notice};
use super::rejections::RejectionWatch;
use super::writers::{ReadingTurn, WriterWatch};
use super::{STOP_WITHIN, TaskSpec};
use crate::changelog::{Checkpoint, SourceTime, halted};
use crate::connector::{existing_topic, offsets_of};
use crate::contexts::ContextWatch;
use crate::error::{QueryError, RefusalKind, Result};
use crate::inbox::Inbox;
use crate::outlets::Outlets;
use crate::reports::TaskPhase;
use crate::runner::QueryRun;
use crate::schemas::reading_schema;
use crate::slices::Slice;

/// How often a task without input looks at the clock, for idle partitions and expiry.
const IDLE_WAIT: Duration = Duration::from_millis(500);
/// How long a source that is ahead of another waits before it looks again.
const AHEAD_WAIT: Duration = Duration::from_millis(10);
/// The pause after a fetch that no leader has answered.
const LEADER_WAIT: Duration = Duration::from_millis(50);
/// A commit waits this long for the rest of a fetch, so that slow commits do not take all the time.
const FETCH_ENDS_WITHIN: Duration = Duration::from_secs(1);
/// A task keeps at least this much of a fetch. Producers' batches have about half of it.
const INBOX_BYTES_MIN: usize = 2 << 20;
/// A transaction may hold this many times the limit of state, and at least the second.
const TRANSACTION_STATES_MAX: u64 = 4;
const TRANSACTION_BYTES: u64 = 128 << 20;

/// The place of a row is known only after its commit. If no other follows in this time, one is
/// made for that.
const LAST_ROW_WITHIN: Duration = Duration::from_secs(1);

/// Where the last fetch has ended.
struct FetchEnd {
    offset: i64,
    is_at_end: bool,
    /// Whether the leader has confirmed that end since the last record.
    is_confirmed: bool,
    /// Whether no record follows, not even in an open transaction. Only then may it fall idle.
    is_drained: bool,
}

impl FetchEnd {
    fn at(offset: i64) -> FetchEnd {
        FetchEnd {
            offset,
            is_at_end: false,
            is_confirmed: false,
            is_drained: false,
        }
    }
}

pub(super) struct RunningTask<'a> {
    spec: &'a TaskSpec,
    engine: Task,
    outlets: Outlets,
    producer: AsyncTransactionalProducer<'a>,
    inbox: Inbox,
    contexts: ContextWatch,
    fetched: FetchEnd,
    names: NameGuard,
    epochs: InputEpochs,
    /// Why the query must pause, once the task has committed a cut or a gap of its input.
    pause: Option<QueryError>,
    /// What the next transaction writes. It is not begun before, so that it is open only briefly.
    output: Output,
    committed: Checkpoint,
    next: Checkpoint,
    /// Whether it has committed, or found nothing to commit. Until then an earlier error is shown.
    has_proved: bool,
    /// For a source whose rows wait for the time of others.
    lead: Option<Lead>,
    rejections: RejectionWatch,
    writers: WriterWatch,
    /// When its last transaction ended.
    wrote_at: Instant,
}

impl<'a> RunningTask<'a> {
    pub(super) fn new(
        spec: &'a TaskSpec,
        engine: Task,
        outlets: Outlets,
        producer: AsyncTransactionalProducer<'a>,
        committed: Checkpoint,
        pause: Option<QueryError>,
    ) -> Self {
        RunningTask {
            spec,
            names: NameGuard::after(spec, &committed, engine.sightings().len()),
            engine,
            outlets,
            producer,
            inbox: Inbox::default(),
            contexts: ContextWatch::default(),
            fetched: FetchEnd::at(committed.offset),
            epochs: InputEpochs::at(committed),
            pause,
            output: Output::default(),
            committed,
            next: committed,
            has_proved: false,
            lead: spec
                .source(spec.stage)
                .filter(|_| spec.plan.is_paced(spec.stage))
                .map(|source| Lead::new(spec.run.query.state_bytes_max, source.partitions)),
            rejections: RejectionWatch::default(),
            writers: WriterWatch::default(),
            wrote_at: Instant::now(),
        }
    }

    /// Reads and commits until the signal, or until its query must pause.
    pub(super) async fn run(mut self, reader: &mut AsyncClient, stop: &StopSignal) -> Result<()> {
        let ran = Box::pin(self.read(reader, stop)).await;
        if ran.is_err() {
            // Readers of the sink need not wait for the next attempt. That one aborts, too.
            let _ = timeout(STOP_WITHIN, Box::pin(self.producer.abort())).await;
        }
        ran
    }

    async fn read(&mut self, client: &mut AsyncClient, stop: &StopSignal) -> Result<()> {
        let spec = self.spec;
        let board = &self.spec.run.board;
        let interval = Duration::from_millis(spec.run.query.commit_interval_ms);
        // The first records after a quiet time are committed at once.
        let mut commit_at = Instant::now();
        let mut committed_at = Instant::now();
        self.post(false);
        if let Some(pause) = self.pause.take() {
            // The commit stores the notice and the position after the gap, so a resume goes on.
            Box::pin(self.commit(false)).await?;
            return Err(pause);
        }
        let mut turn = ReadingTurn::Fetch;
        loop {
            let output_bytes_max = spec.run.workshop.output_bytes_max();
            if Box::pin(self.is_ahead(client)).await? {
                // Only a commit adds to the lead, so nothing is left to commit.
                if stop.is_set() || board.is_halted() {
                    return Ok(());
                }
                sleep(AHEAD_WAIT).await;
                continue;
            }
            if self.needs_input() && turn == ReadingTurn::Wait {
                sleep(LEADER_WAIT).await;
            } else if self.needs_input() && turn == ReadingTurn::Fetch {
                let left = commit_at.saturating_duration_since(Instant::now());
                let wait = if self.has_changes() {
                    left.min(IDLE_WAIT)
                } else {
                    IDLE_WAIT
                };
                self.fetch(client, wait, output_bytes_max).await?;
                self.engine.forget_missing_schemas();
                if !self.inbox.is_empty() && self.contexts.has_changed(client).await {
                    self.engine.forget_schemas();
                }
            }
            turn = self
                .writers
                .advance(client, spec, &mut self.engine, self.next)
                .await?;
            if self.engine.wants_ends() {
                Box::pin(self.supply_ends(client)).await?;
            }
            let mut halt = self.work(output_bytes_max).await?;
            self.next.offset = self
                .inbox
                .first()
                .map_or(self.fetched.offset, |(_, offset)| offset);
            self.next.leader_epoch = self.epochs.stored(self.next.offset);
            if let Some(Halt::NeedsSchema(id)) = halt {
                Box::pin(self.supply_schema(id)).await?;
                halt = None;
            }
            let ends = halt.is_some() || self.pause.is_some() || stop.is_set() || board.is_halted();
            let is_at_end = self.needs_input() && self.fetched.is_at_end;
            let is_due = Instant::now() >= commit_at
                && (self.needs_input() || committed_at.elapsed() >= FETCH_ENDS_WITHIN);
            if ends || is_due || self.is_full(output_bytes_max) {
                let began = Instant::now();
                if Box::pin(self.commit(is_at_end)).await? {
                    commit_at = began + interval;
                }
                committed_at = Instant::now();
            }
            self.post(is_at_end);
            if ends {
                let error = self.pause.take().or(halt.as_ref().map(halted));
                return error.map_or(Ok(()), Err);
            }
            tokio::task::yield_now().await;
        }
    }

    async fn supply_schema(&mut self, id: SchemaId) -> Result<()> {
        let spec = self.spec;
        let mut client = spec.run.connector.connect().await?;
        self.contexts.add(&mut client, &spec.input.topic).await;
        let schema =
            reading_schema(&mut client, &spec.plan, (&spec.input, self.next.offset), id).await;
        if schema.is_err() {
            // The rows of earlier records need not wait with it.
            Box::pin(self.commit(false)).await?;
            self.post(false);
        }
        self.engine.add_schema(id, schema?);
        Ok(())
    }

    /// Goes back to where the input was cut.
    fn go_back(&mut self, cut: &Truncation) -> Result<()> {
        let (notice, pause) = truncation_notice(self.spec, cut)?;
        self.outlets.notices.push(notice);
        self.writers = WriterWatch::default();
        self.next.offset = self.next.offset.min(cut.offsets.start.0);
        (self.pause, self.inbox) = (pause, Inbox::default());
        self.epochs.fetched = self.epochs.fetched.at(cut.offsets.start);
        self.fetched = FetchEnd::at(cut.offsets.start.0);
        Ok(())
    }

    /// Whether it must wait for another source, or for the next stage.
    async fn is_ahead(&mut self, client: &mut AsyncClient) -> Result<bool> {
        let Some(lead) = self.lead.as_mut().filter(|lead| lead.is_spent()) else {
            return Ok(false);
        };
        lead.update(client, self.spec).await?;
        Ok(lead.is_spent())
    }

    /// Lets the engine check that its idle senders have no unread records, committed or not.
    async fn supply_ends(&mut self, client: &mut AsyncClient) -> Result<()> {
        let mut ends = Vec::new();
        for name in self.spec.plan.topics() {
            let topic = existing_topic(client, name).await?;
            ends.push((
                name,
                offsets_of(
                    client,
                    &topic,
                    OffsetSpec::Latest,
                    Isolation::ReadUncommitted,
                )
                .await?,
            ));
        }
        self.engine.set_ends(&ends);
        Ok(())
    }

    /// Whether the engine has done all that it can without another fetch.
    fn needs_input(&self) -> bool {
        self.inbox.is_empty() && !self.engine.has_backlog() && !self.engine.wants_ends()
    }

    fn is_full(&self, output_bytes_max: usize) -> bool {
        let of_lead = self
            .lead
            .as_ref()
            .map_or(usize::MAX, |lead| lead.bytes_max / 2);
        self.output.bytes() >= output_bytes_max.min(of_lead) || self.outlets.written_bytes.is_some()
    }

    fn has_changes(&self) -> bool {
        self.next != self.committed
            || !self.output.is_empty()
            || self.outlets.written_bytes.is_some()
            || !self.outlets.notices.is_empty()
    }

    /// Fills the inbox.
    async fn fetch(
        &mut self,
        client: &mut AsyncClient,
        wait: Duration,
        output_bytes_max: usize,
    ) -> Result<()> {
        // A new consumer knows no end of the partition, so a silent leader does not make it idle.
        let mut consumer = client.consumer(ConsumerConfig {
            isolation: Isolation::ReadCommitted,
            reset: Reset::Fail,
            ..ConsumerConfig::default()
        });
        consumer.set_bounds(FetchBounds {
            wait_ms_max: i32::try_from(wait.as_millis()).unwrap_or(0) + 1,
            partition_bytes_max: i32::try_from(output_bytes_max / 4).unwrap_or(i32::MAX),
            ..FetchBounds::default()
        });
        let bytes_max = INBOX_BYTES_MIN.max(2 * output_bytes_max);
        let inbox = &mut self.inbox;
        let input = &self.spec.input;
        let mut again_at = None;
        let from = Offset(self.next.offset);
        consumer.assign_at(input.clone(), self.epochs.fetched.at(from));
        let polled = Box::pin(consumer.poll(&mut |_, batch, record| {
            if self.spec.surveyor.is_some() {
                self.writers.notice(batch);
            }
            if inbox.bytes() < bytes_max {
                inbox.push(input, record);
            } else {
                again_at.get_or_insert(record.offset);
            }
        }))
        .await;
        if let Some(cut) = consumer.take_truncations().first() {
            return self.go_back(cut);
        }
        polled?;
        let next = again_at.or(consumer.position(input)).unwrap_or(from);
        if let Some(fetched) = consumer.bookmark(input) {
            self.epochs.fetched = fetched;
        }
        let is_at_end = again_at.is_none() && consumer.at_end();
        self.fetched = if next == from && is_at_end {
            Box::pin(self.confirm_end(client, wait)).await
        } else {
            FetchEnd {
                is_at_end,
                ..FetchEnd::at(next.0)
            }
        };
        if next == from && !self.fetched.is_at_end {
            sleep(LEADER_WAIT).await;
        }
        if !self.inbox.is_empty() {
            self.engine.forget_ends();
        }
        Ok(())
    }

    /// Asks the leader after a fetch that has brought nothing. A new leader's fetches may end
    /// early, and an open transaction hides records. Either would let the partition fall idle.
    async fn confirm_end(&mut self, client: &mut AsyncClient, wait: Duration) -> FetchEnd {
        let spec = self.spec;
        let offset = self.next.offset;
        let is_reached = |end: Result<Offset, _>| end.is_ok_and(|end| end.0 <= offset);
        let is_drained = spec.plan.reads_time(spec.stage)
            && is_reached(
                client
                    .end_offset(&spec.input, Isolation::ReadUncommitted)
                    .await,
            );
        let is_quiet = wait == IDLE_WAIT && spec.is_source(spec.stage);
        let is_at_end = is_drained
            || !is_quiet
            || self.fetched.is_confirmed
            || is_reached(
                client
                    .end_offset(&spec.input, Isolation::ReadCommitted)
                    .await,
            );
        FetchEnd {
            offset,
            is_at_end,
            is_confirmed: is_at_end && is_quiet,
            is_drained,
        }
    }

    /// Lets the engine work for a slice, and to the end of a record. Returns why it has halted.
    async fn work(&mut self, output_bytes_max: usize) -> Result<Option<Halt>> {
        let first = Slice::begin();
        let mut slice = Slice::begin();
        let now = now_ms();
        let is_source = self.spec.is_source(self.spec.stage);
        let notes_place = is_source && self.spec.plan.drops_only_repeats();
        loop {
            let engine = &mut self.engine;
            let output = &mut self.output;
            let place = notes_place.then(|| self.inbox.first().map(|it| (it.0.index, it.1)));
            match self
                .inbox
                .offer(|_, record| engine.process(record, now, output))
            {
                Some(Ok(())) => {
                    self.next.totals.read += u64::from(is_source);
                    self.next.last_row = place.unwrap_or(self.next.last_row);
                }
                None if engine.release(output).is_ok() => return Ok(None),
                None | Some(Err(Halt::Busy)) => {}
                Some(Err(halt)) => return Ok(Some(halt)),
            }
            if self.engine.is_within_record() {
                self.spill().await?;
                slice.yield_if_over().await;
            } else if first.is_over() || self.is_full(output_bytes_max) {
                return Ok(None);
            }
        }
    }

    /// Moves a large output into the transaction, while the engine allows no commit.
    async fn spill(&mut self) -> Result<()> {
        let QueryRun {
            query, workshop, ..
        } = &*self.spec.run;
        if self.output.bytes() < 2 * workshop.output_bytes_max() {
            return Ok(());
        }
        let bytes_max = TRANSACTION_BYTES.max(TRANSACTION_STATES_MAX * query.state_bytes_max);
        if self.outlets.written_bytes.unwrap_or(0) as u64 > bytes_max {
            return Err(RefusalKind::Conflict.because(format!(
                "one record of a join, or the changed groups of one commit, gave more than {} of rows; select less, or raise `--state-limit`: a transaction may hold {TRANSACTION_STATES_MAX} times that",
                bytes(bytes_max)
            )));
        }
        self.write().await?;
        // The producer would otherwise gather many outputs.
        Ok(Box::pin(self.producer.flush()).await?)
    }

    async fn write(&mut self) -> Result<()> {
        // A quiet task keeps no buffer.
        let output = std::mem::take(&mut self.output);
        Box::pin(
            self.outlets
                .write(&mut self.producer, &output, &mut self.next.totals),
        )
        .await
    }

    /// Returns whether there was anything to commit.
    async fn commit(&mut self, is_at_end: bool) -> Result<bool> {
        let mut slice = Slice::begin();
        let now = now_ms();
        self.engine.set_position(self.next.offset);
        self.writers.hold(&mut self.engine, &mut self.next);
        let is_drained = is_at_end && self.fetched.is_drained;
        while self.engine.flush(now, is_drained, &mut self.output) == Err(Halt::Busy) {
            self.spill().await?;
            slice.yield_if_over().await;
        }
        let status = self.engine.status();
        let sightings = self.engine.sightings().to_vec();
        self.names.check(self.spec, &status, &sightings).await?;
        self.next.names = self.names.settled(self.spec);
        if let Some(lead) = &mut self.lead {
            let watermark_ms = status.watermark_ms;
            let is_idle = status.is_idle;
            // An idle source goes on sending marks, which the others may wait for.
            let (bytes, records) = if is_idle {
                (0, 0)
            } else {
                (self.output.bytes(), self.output.len())
            };
            lead.add(watermark_ms, bytes, records);
            self.next.time = self.spec.plan.is_typed().then_some(SourceTime {
                watermark_ms,
                is_idle,
            });
        }
        self.note_progress(&status);
        let is_needed = self.has_changes();
        if is_needed {
            self.write().await?;
            self.outlets.commit(&mut self.producer, self.next).await?;
            let now = self.next.totals;
            let before = self.committed.totals;
            let mut counts = self.spec.run.workshop.counts();
            counts.commits += 1;
            counts.records.read += now.read - before.read;
            counts.records.written += now.written - before.written;
            counts.records.rejected += now.rejected - before.rejected;
            (self.committed, self.wrote_at) = (self.next, Instant::now());
            drop(counts);
            let is_rejecting = self
                .rejections
                .is_rejecting(&status, self.outlets.unwritable);
            self.spec
                .run
                .board
                .post(self.spec.number, |task| task.is_rejecting = is_rejecting);
        }
        self.has_proved |= is_needed || is_at_end;
        Ok(is_needed)
    }

    /// Puts into the checkpoint what the readers of the sink need. See `upstream.rs`.
    fn note_progress(&mut self, status: &TaskStatus) {
        let plan = &self.spec.plan;
        if self.spec.stage + 1 < plan.stages().len() {
            return;
        }
        if plan.has_result_times() {
            let before = self.next.time.and_then(|it| it.watermark_ms);
            self.next.time = Some(SourceTime {
                watermark_ms: status.watermark_ms.or(before),
                is_idle: status.is_idle,
            });
        } else if !plan.is_stateful()
            && (self.has_changes() || self.wrote_at.elapsed() >= LAST_ROW_WITHIN)
        {
            self.next.last_row = self.outlets.last_row.or(self.next.last_row);
        }
    }

    /// Updates the board.
    fn post(&self, is_at_end: bool) {
        let spec = self.spec;
        let status = self.engine.status();
        spec.run.board.post(spec.number, |task| {
            if self.has_proved || task.error.is_none() {
                (task.phase, task.error) = (TaskPhase::Running, None);
            }
            (task.committed, task.totals) = (Some(self.committed.offset), self.committed.totals);
            (task.is_at_end, task.status) = (is_at_end, status);
        });
    }
}
