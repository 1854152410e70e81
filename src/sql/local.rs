//! Runs all stages of a one-off query in one process.

use std::cmp::Ordering;

use streambus_schemas::{Schema, SchemaId};

use crate::plan::{Direction, Plan};
use crate::task::Mode;
use crate::values::Value;
use crate::values::codec::Reader;
use crate::{Destination, Halt, Output, Record, SqlError, Task, TaskConfig, TaskStatus};

/// Bounded input sends its watermarks after this many records, so that windows leave the memory.
const RECORDS_A_FLUSH: u64 = 4096;
/// What a sorted row takes beside its bytes.
const ROW_BYTES: usize = 128;

/// A one-off query. Its output has only [`Destination::Sink`] and [`Destination::Side`].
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
}

/// Applies `ORDER BY`, `OFFSET` and `LIMIT`.
#[derive(Default)]
struct Page {
    /// The rows that have been skipped or returned.
    passed: usize,
    unsorted: Vec<(Vec<Value<'static>>, Vec<u8>)>,
    bytes: usize,
    bytes_max: usize,
}

impl Local {
    /// `partitions` has the count for each of [`Plan::topics`]. Unless `is_bounded`, the input is a
    /// live tail.
    ///
    /// # Errors
    /// If the query sorts a live tail.
    pub fn new(
        plan: &Plan,
        partitions: &[(&str, u32)],
        is_bounded: bool,
        state_bytes_max: usize,
    ) -> Result<Local, SqlError> {
        if let Some(at) = plan.0.paging.order_at.filter(|_| !is_bounded) {
            return Err(SqlError::new(
                at,
                "a live tail has no end, so it cannot be sorted; remove ORDER BY",
            ));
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
            page: Page {
                bytes_max: state_bytes_max,
                ..Page::default()
            },
        })
    }

    /// As [`Task::add_schema`].
    #[allow(
        clippy::needless_pass_by_value,
        reason = "the same signature as a task's"
    )]
    pub fn add_schema(&mut self, id: SchemaId, schema: Result<Schema, String>) {
        for task in self.tasks.iter_mut().flatten() {
            task.add_schema(id, schema.clone());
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
        let partition = partition as usize;
        let reads = |local: &Local, stage: usize| {
            local.plan.stages()[stage].topic() == Some(topic)
                && partition < local.tasks[stage].len()
        };
        // Both sides of a self-join take the record, or neither.
        for stage in (0..self.tasks.len()).filter(|stage| reads(self, *stage)) {
            self.tasks[stage][partition].check_schemas(record)?;
        }
        for stage in 0..self.tasks.len() {
            if reads(self, stage) {
                self.tasks[stage][partition].process(record, now_ms, &mut self.buffers[stage])?;
                self.deliver(stage, out)?;
            }
        }
        self.records += 1;
        if self.is_bounded && self.records.is_multiple_of(RECORDS_A_FLUSH) {
            self.flush(now_ms, &|_, _| false, out)?;
        }
        Ok(())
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
        for stage in 0..self.tasks.len() {
            let topic = self.plan.stages()[stage]
                .topic()
                .filter(|_| !self.is_bounded);
            for (partition, task) in (0..).zip(&mut self.tasks[stage]) {
                let is_at_end = topic.is_some_and(|topic| is_at_end(topic, partition));
                task.flush(now_ms, is_at_end, &mut self.buffers[stage]);
            }
            self.deliver(stage, out)?;
        }
        Ok(())
    }

    /// Closes all windows and sorts the result, after the last record.
    ///
    /// # Errors
    /// If the state is full.
    pub fn finish(&mut self, out: &mut Output) -> Result<(), Halt> {
        for stage in 0..self.tasks.len() {
            for task in &mut self.tasks[stage] {
                task.finish(&mut self.buffers[stage])?;
            }
            self.deliver(stage, out)?;
        }
        self.page.sort(&self.plan);
        for (_, row) in std::mem::take(&mut self.page.unsorted) {
            self.page.pass(&self.plan, None, Some(&row), out);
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

    /// Hands on what a stage has emitted, and then what that makes the next stage emit.
    fn deliver(&mut self, from: usize, out: &mut Output) -> Result<(), Halt> {
        if self.buffers[from].is_empty() {
            return Ok(());
        }
        let mut buffer = std::mem::take(&mut self.buffers[from]);
        for emitted in buffer.iter() {
            match emitted.to {
                Destination::Shuffle { stage, .. } => {
                    self.offset += 1;
                    let record = Record {
                        offset: self.offset,
                        value: emitted.value,
                        ..Record::default()
                    };
                    self.tasks[stage][0].process(&record, 0, &mut self.buffers[stage])?;
                    self.deliver(stage, out)?;
                }
                Destination::Sink => self.page.add(&self.plan, emitted.key, emitted.value, out)?,
                Destination::Side => out.push(Destination::Side, None, emitted.value),
                Destination::Changelog => {}
            }
        }
        buffer.clear();
        self.buffers[from] = buffer;
        Ok(())
    }
}

fn page_end(plan: &Plan) -> usize {
    let paging = &plan.0.paging;
    paging
        .limit
        .map_or(usize::MAX, |limit| limit.saturating_add(paging.offset))
}

impl Page {
    fn add(
        &mut self,
        plan: &Plan,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        out: &mut Output,
    ) -> Result<(), Halt> {
        if plan.0.paging.order.is_empty() {
            self.pass(plan, key, value, out);
            return Ok(());
        }
        let (key, value) = (key.unwrap_or_default(), value.unwrap_or_default());
        let values = Reader(key).values().unwrap_or_default();
        self.bytes += key.len() + value.len() + ROW_BYTES;
        self.unsorted.push((
            values.into_iter().map(Value::into_owned).collect(),
            value.to_vec(),
        ));
        if self.unsorted.len() / 2 > page_end(plan) {
            let before = self.unsorted.len();
            self.sort(plan);
            self.bytes = self.bytes / before * self.unsorted.len();
        }
        let Page {
            bytes, bytes_max, ..
        } = *self;
        if bytes > bytes_max {
            Err(Halt::StateFull { bytes, bytes_max })
        } else {
            Ok(())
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
        let by = |((one, two), direction): ((&Value<'_>, &Value<'_>), &Direction)| {
            let has_null = one.is_null() || two.is_null();
            let is_reversed = if has_null {
                direction.nulls_first
            } else {
                direction.is_descending
            };
            if is_reversed {
                two.order(one)
            } else {
                one.order(two)
            }
        };
        self.unsorted.sort_by(|(one, _), (two, _)| {
            let orders = one.iter().zip(two).zip(&plan.0.paging.order).map(by);
            orders.fold(Ordering::Equal, Ordering::then)
        });
        self.unsorted.truncate(page_end(plan));
    }
}
