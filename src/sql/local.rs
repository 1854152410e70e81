//! Runs all stages of a one-off query in one process.

use std::cmp::Ordering;

use streambus_schemas::{DataType, Schema, SchemaId};

use crate::column_types::SourceTypes;
use crate::plan::Plan;
use crate::shape::RowShape;
use crate::task::Mode;
use crate::values::Value;
use crate::values::codec::Reader;
use crate::work::{self, Step};
use crate::{Destination, Halt, Output, Record, Sighting, SqlError, Task, TaskConfig, TaskStatus};

/// Bounded input sends its watermarks after this many records, so that windows leave the memory.
const RECORDS_A_FLUSH: u64 = 4096;
/// What a sorted row takes beside its bytes and values.
const ROW_BYTES: usize = 80;

/// A one-off query. Its output has only [`Destination::Sink`] and [`Destination::Side`].
///
/// Each call does one step. While it [is busy](Local::is_busy), take the output and call only
/// [`Local::resume`].
pub struct Local {
    plan: Plan,
    is_bounded: bool,
    /// By stage and partition. A stage behind a shuffle has one task.
    tasks: Vec<Vec<Task>>,
    /// One for each stage.
    buffers: Vec<Output>,
    records: u64,
    /// The next offset in the shuffles.
    offset: i64,
    page: Page,
    /// The next one is last. A stage's output is delivered before that stage goes on, so the
    /// buffers stay small.
    chores: Vec<Chore>,
    /// If its rows keep their types.
    sources: Option<SourceTypes>,
}

/// Work that a call has left. A task is a stage and a partition.
#[derive(Clone, Copy)]
enum Chore {
    /// Hands on a stage's buffer, from this record on.
    Deliver {
        stage: usize,
        next: usize,
    },
    Flush {
        task: (usize, usize),
        now_ms: i64,
        is_at_end: bool,
    },
    Finish {
        task: (usize, usize),
    },
    Sort,
    PassSorted,
}

/// Applies `ORDER BY`, `OFFSET` and `LIMIT`.
#[derive(Default)]
struct Page {
    /// The rows that have been skipped or returned.
    passed: usize,
    rows: Vec<SortedRow>,
    /// For `DESCRIBE`: it takes the rows, and becomes the result.
    shape: Option<RowShape>,
    bytes: usize,
    bytes_max: usize,
}

/// The values that a row is sorted by, and the row.
type SortedRow = (Vec<Value<'static>>, Vec<u8>);

impl Local {
    /// `partitions` has the count for each of [`Plan::topics`]. Unless `is_bounded`, the input is a
    /// live tail.
    ///
    /// # Errors
    /// If the query needs the end of a live tail, as sorting does.
    pub fn new(
        plan: &Plan,
        partitions: &[(&str, u32)],
        is_bounded: bool,
        state_bytes_max: usize,
    ) -> Result<Local, SqlError> {
        if let Some(error) = plan.0.paging.needs_end.as_ref().filter(|_| !is_bounded) {
            return Err(error.clone());
        }
        let mode = if is_bounded {
            Mode::Bounded
        } else {
            Mode::Live
        };
        let tasks = plan.stages().iter().enumerate().map(|(stage, spec)| {
            let found = partitions
                .iter()
                .find(|(topic, _)| spec.topic() == Some(topic));
            let partitions = found.map_or(1, |(_, count)| *count);
            let config = |partition| TaskConfig {
                stage,
                partition,
                partitions,
                shuffle_partitions: 1,
                state_bytes_max,
            };
            (0..partitions)
                .map(|partition| Task::with_mode(plan, config(partition), mode))
                .collect()
        });
        Ok(Local {
            plan: plan.clone(),
            is_bounded,
            tasks: tasks.collect(),
            buffers: plan.stages().iter().map(|_| Output::default()).collect(),
            records: 0,
            offset: 0,
            chores: Vec::new(),
            sources: None,
            page: Page {
                bytes_max: state_bytes_max,
                shape: plan.0.describes.map(|_| RowShape::default()),
                ..Page::default()
            },
        })
    }

    /// Makes its rows those of [`crate::CellRows`], and not JSON. `latest` has the latest schema of
    /// each topic that has one.
    ///
    /// # Panics
    /// After the first record, and if the plan [is a `DESCRIBE`](Plan::is_describe).
    pub fn keep_types(&mut self, latest: &[(String, Schema)]) {
        assert!(self.records == 0 && !self.plan.is_describe());
        self.tasks.iter_mut().flatten().for_each(Task::write_cells);
        self.sources = Some(SourceTypes::new(&self.plan, latest));
    }

    /// After [`Local::keep_types`], the columns and types that casts and schemas let it expect.
    /// The first record of a topic may change them.
    pub fn declared_columns(&self) -> Vec<(String, DataType)> {
        self.sources.as_ref().map_or_default(SourceTypes::columns)
    }

    /// As [`Task::add_schema`], for one topic. In another, the id may name another schema.
    #[allow(
        clippy::needless_pass_by_value,
        reason = "the same signature as a task's"
    )]
    pub fn add_schema(&mut self, topic: &str, id: SchemaId, schema: Result<Schema, String>) {
        let stages = self.plan.stages().iter().zip(&mut self.tasks);
        let reading = stages.filter(|(stage, _)| stage.topic() == Some(topic));
        for task in reading.flat_map(|(_, tasks)| tasks) {
            task.add_schema(id, schema.clone());
        }
    }

    /// The task of a stage that reads a topic.
    pub fn task(&mut self, stage: usize, partition: u32) -> &mut Task {
        &mut self.tasks[stage][partition as usize]
    }

    /// Lets `DESCRIBE` list the fields of this schema, also if no record has them.
    pub fn declare_fields(&mut self, schema: &Schema) {
        if let Some(shape) = &mut self.page.shape {
            shape.declare(schema);
        }
    }

    /// As [`Task::forget_schemas`].
    pub fn forget_schemas(&mut self) {
        self.tasks
            .iter_mut()
            .flatten()
            .for_each(Task::forget_schemas);
    }

    /// Makes each task ask again for the schemas that were missing. Call it for each fetch.
    pub fn forget_missing_schemas(&mut self) {
        for task in self.tasks.iter_mut().flatten() {
            task.forget_missing_schemas();
        }
    }

    /// Takes the next record of a partition.
    ///
    /// # Errors
    /// After [`Halt::NeedsSchema`], add the schema and call it again. Any other ends the query.
    pub fn process(
        &mut self,
        topic: &str,
        partition: u32,
        record: &Record<'_>,
        now_ms: i64,
        out: &mut Output,
    ) -> Result<(), Halt> {
        assert!(!self.is_busy(), "earlier work comes first");
        let partition = partition as usize;
        let reads = |local: &Local, stage: usize| {
            local.plan.stages()[stage].topic() == Some(topic)
                && partition < local.tasks[stage].len()
        };
        // Both sides of a self-join take the record, or neither.
        for stage in (0..self.tasks.len()).filter(|stage| reads(self, *stage)) {
            self.tasks[stage][partition].check_schemas(record)?;
        }
        // Until the next flush, a source that was idle may have records among those of this round.
        for task in self.tasks.iter_mut().filter_map(|tasks| tasks.first_mut()) {
            task.forget_ends();
        }
        self.records += 1;
        if self.is_bounded && self.records.is_multiple_of(RECORDS_A_FLUSH) {
            self.plan_flush(now_ms, &|_, _| false);
        }
        for stage in (0..self.tasks.len()).rev() {
            if reads(self, stage) {
                if let Some(sources) = &mut self.sources
                    && sources.wants_record(stage)
                    && record.value.is_some()
                {
                    sources.see_record(stage, self.tasks[stage][partition].value_schema(record));
                }
                self.tasks[stage][partition].process(record, now_ms, &mut self.buffers[stage])?;
                self.plan_delivery(stage);
            }
        }
        self.resume(out)
    }

    /// Moves time on. Call it regularly for a live tail. `is_at_end` takes a topic and a partition.
    ///
    /// # Errors
    /// If the state is full.
    pub fn flush(
        &mut self,
        now_ms: i64,
        is_at_end: &dyn Fn(&str, u32) -> bool,
        out: &mut Output,
    ) -> Result<(), Halt> {
        assert!(!self.is_busy(), "earlier work comes first");
        self.plan_flush(now_ms, is_at_end);
        self.resume(out)
    }

    fn plan_flush(&mut self, now_ms: i64, is_at_end: &dyn Fn(&str, u32) -> bool) {
        for task in tasks_backwards(&self.tasks) {
            let topic = self.plan.stages()[task.0]
                .topic()
                .filter(|_| !self.is_bounded);
            let partition = u32::try_from(task.1).unwrap_or(u32::MAX);
            let is_at_end = topic.is_some_and(|topic| is_at_end(topic, partition));
            self.chores.push(Chore::Flush {
                task,
                now_ms,
                is_at_end,
            });
        }
    }

    /// Closes all windows and sorts the result, after the last record.
    ///
    /// # Errors
    /// If the state is full.
    pub fn finish(&mut self, out: &mut Output) -> Result<(), Halt> {
        assert!(!self.is_busy(), "earlier work comes first");
        self.chores.push(Chore::Sort);
        let tasks = tasks_backwards(&self.tasks);
        self.chores.extend(tasks.map(|task| Chore::Finish { task }));
        self.resume(out)
    }

    /// Whether the last call has left work.
    pub fn is_busy(&self) -> bool {
        !self.chores.is_empty()
    }

    /// Does another step of that work.
    ///
    /// # Errors
    /// If the state is full.
    pub fn resume(&mut self, out: &mut Output) -> Result<(), Halt> {
        let step = Step::begin();
        while !step.is_over()
            && let Some(chore) = self.chores.pop()
        {
            self.carry_out(chore, out)?;
        }
        let bytes = self.state_bytes();
        let bytes_max = self.page.bytes_max;
        if bytes > bytes_max {
            return Err(Halt::StateFull { bytes, bytes_max });
        }
        Ok(())
    }

    /// The memory for the state of all stages, and for sorting.
    pub fn state_bytes(&self) -> usize {
        let keyed = self.tasks.iter().filter_map(|tasks| tasks.first());
        self.page.bytes + keyed.map(Task::state_bytes).sum::<usize>()
    }

    /// Does all of that work, for a caller whose output may have any size.
    ///
    /// # Errors
    /// If the state is full.
    pub fn settle(&mut self, out: &mut Output) -> Result<(), Halt> {
        while self.is_busy() {
            self.resume(out)?;
        }
        Ok(())
    }

    /// Whether `LIMIT` is reached, so that no more input is needed.
    pub fn is_done(&self) -> bool {
        self.page.passed >= page_end(&self.plan)
    }

    /// The status of each task.
    pub fn statuses(&self) -> Vec<TaskStatus> {
        self.tasks.iter().flatten().map(Task::status).collect()
    }

    /// A sentence for each name that its records have shown to be absent or ambiguous. `sampled`
    /// comes from [`crate::NameSurvey::sightings`].
    pub fn wrong_names(&self, sampled: &[Sighting]) -> Vec<String> {
        let mut by_stage = Vec::new();
        for tasks in &self.tasks {
            let mut all = vec![Sighting::default(); self.plan.0.names.len()];
            for task in tasks {
                for (sum, seen) in all.iter_mut().zip(task.sightings()) {
                    *sum |= *seen;
                }
            }
            by_stage.push(all);
        }
        self.plan.wrong_names(&by_stage, sampled)
    }

    fn carry_out(&mut self, chore: Chore, out: &mut Output) -> Result<(), Halt> {
        match chore {
            Chore::Deliver { stage, next } => self.deliver(stage, next, out)?,
            Chore::Flush {
                task: (stage, partition),
                now_ms,
                is_at_end,
            } => {
                let task = &mut self.tasks[stage][partition];
                let buffer = &mut self.buffers[stage];
                task.trust_idle_marks();
                let done = task
                    .release(buffer)
                    .and_then(|()| task.flush(now_ms, is_at_end, buffer));
                self.chores.extend(has_more(done)?.then_some(chore));
                self.plan_delivery(stage);
            }
            Chore::Finish {
                task: (stage, partition),
            } => {
                let done = self.tasks[stage][partition].finish(&mut self.buffers[stage]);
                self.chores.extend(has_more(done)?.then_some(chore));
                self.plan_delivery(stage);
            }
            Chore::Sort => {
                self.page.sort(&self.plan);
                self.page.rows.reverse();
                if let Some(shape) = self.page.shape.take() {
                    self.page.rows = shape
                        .into_rows()
                        .rev()
                        .map(|row| (Vec::new(), row))
                        .collect();
                }
                self.chores.push(Chore::PassSorted);
            }
            Chore::PassSorted => {
                if let Some((_, row)) = self.page.rows.pop() {
                    work::begin_row(row.len());
                    self.page.pass(&self.plan, None, Some(&row), out);
                    self.chores.push(chore);
                }
            }
        }
        Ok(())
    }

    fn plan_delivery(&mut self, stage: usize) {
        if !self.buffers[stage].is_empty() {
            self.chores.push(Chore::Deliver { stage, next: 0 });
        }
    }

    /// Hands on one record that a stage has emitted.
    fn deliver(&mut self, from: usize, index: usize, out: &mut Output) -> Result<(), Halt> {
        let (earlier, later) = self.buffers.split_at_mut(from + 1);
        let Some(emitted) = earlier[from].get(index) else {
            earlier[from].clear();
            return Ok(());
        };
        let mut is_taken = true;
        let mut target = None;
        match emitted.to {
            Destination::Shuffle { stage, .. } => {
                let record = Record {
                    offset: self.offset,
                    value: emitted.value,
                    ..Record::default()
                };
                let done = self.tasks[stage][0].process(&record, 0, &mut later[stage - from - 1]);
                (is_taken, target) = (!has_more(done)?, Some(stage));
                self.offset += 1;
            }
            Destination::Sink => self.page.add(&self.plan, emitted.key, emitted.value, out),
            Destination::Side => out.push(Destination::Side, None, emitted.value),
            Destination::Changelog => {}
        }
        let next = index + usize::from(is_taken);
        self.chores.push(Chore::Deliver { stage: from, next });
        if let Some(stage) = target {
            self.plan_delivery(stage);
        }
        Ok(())
    }
}

/// Each stage and partition, the last first.
fn tasks_backwards(tasks: &[Vec<Task>]) -> impl Iterator<Item = (usize, usize)> {
    let stages = tasks.iter().enumerate();
    stages
        .flat_map(|(stage, tasks)| (0..tasks.len()).map(move |index| (stage, index)))
        .rev()
}

fn has_more(done: Result<(), Halt>) -> Result<bool, Halt> {
    match done {
        Err(Halt::Busy) => Ok(true),
        done => done.map(|()| false),
    }
}

fn page_end(plan: &Plan) -> usize {
    let paging = &plan.0.paging;
    paging
        .limit
        .map_or(usize::MAX, |limit| limit.saturating_add(paging.offset))
}

fn sorted_bytes((values, row): &SortedRow) -> usize {
    let values = values.iter().map(|it| size_of_val(it) + it.text_bytes());
    ROW_BYTES + row.len() + values.sum::<usize>()
}

impl Page {
    fn add(&mut self, plan: &Plan, key: Option<&[u8]>, value: Option<&[u8]>, out: &mut Output) {
        if let Some(shape) = &mut self.shape {
            shape.add(
                "",
                0,
                &value.and_then(|it| Reader(it).value()).unwrap_or_default(),
            );
            self.bytes = shape.bytes;
            return;
        }
        if plan.0.paging.order.is_empty() {
            return self.pass(plan, key, value, out);
        }
        let key = key.unwrap_or_default();
        let value = value.unwrap_or_default();
        let values = Reader(key).values().unwrap_or_default();
        let row = (
            values.into_iter().map(Value::into_owned).collect(),
            value.to_vec(),
        );
        self.bytes += sorted_bytes(&row);
        self.rows.push(row);
        if self.rows.len() / 2 > page_end(plan) {
            self.sort(plan);
            self.bytes = self.rows.iter().map(sorted_bytes).sum();
        }
    }

    fn pass(&mut self, plan: &Plan, key: Option<&[u8]>, value: Option<&[u8]>, out: &mut Output) {
        if (plan.0.paging.offset..page_end(plan)).contains(&self.passed) {
            out.push(Destination::Sink, key, value);
        }
        self.passed += usize::from(value.is_some());
    }

    /// Sorts, and drops the rows behind the limit.
    fn sort(&mut self, plan: &Plan) {
        self.rows.sort_by(|(one, _), (two, _)| {
            let orders = one
                .iter()
                .zip(two)
                .zip(&plan.0.paging.order)
                .map(|((one, two), by)| by.order(one, two));
            orders.fold(Ordering::Equal, Ordering::then)
        });
        self.rows.truncate(page_end(plan));
    }
}
