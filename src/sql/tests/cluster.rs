//! A stored query over topics in memory, with transactions that commit or abort.

use std::collections::BTreeMap;

use crate::{Destination, Halt, Output, Plan, Record, Task, TaskConfig, TaskStatus};

pub(super) const PARTITIONS: u32 = 2;

pub(super) type Stored = (Option<Vec<u8>>, Option<Vec<u8>>);

struct Worker {
    config: TaskConfig,
    task: Task,
    out: Output,
    position: usize,
    committed: usize,
    /// Compacted, and so in another order than it was written.
    changelog: BTreeMap<Vec<u8>, Option<Vec<u8>>>,
}

pub(super) struct Cluster {
    pub(super) plan: Plan,
    pub(super) now_ms: i64,
    pub(super) sink: Vec<Stored>,
    pub(super) side: Vec<String>,
    /// The input of each stage and partition.
    inputs: BTreeMap<(usize, u32), Vec<Stored>>,
    workers: Vec<Worker>,
}

impl Cluster {
    pub(super) fn new(sql: &str) -> Cluster {
        Cluster::with(sql, crate::PLAN_VERSION, 1 << 24)
    }

    pub(super) fn with(sql: &str, version: u32, state_bytes_max: usize) -> Cluster {
        let plan = super::planned(sql, version);
        let mut workers = Vec::new();
        for stage in 0..plan.stages().len() {
            for partition in 0..PARTITIONS {
                let config = TaskConfig {
                    stage,
                    partition,
                    partitions: PARTITIONS,
                    shuffle_partitions: PARTITIONS,
                    state_bytes_max,
                };
                let task = Task::new(&plan, config);
                let out = Output::default();
                workers.push(Worker {
                    config,
                    task,
                    out,
                    position: 0,
                    committed: 0,
                    changelog: BTreeMap::new(),
                });
            }
        }
        Cluster {
            plan,
            now_ms: 0,
            sink: Vec::new(),
            side: Vec::new(),
            inputs: BTreeMap::new(),
            workers,
        }
    }

    pub(super) fn tasks(&self) -> usize {
        self.workers.len()
    }

    pub(super) fn produce(&mut self, topic: &str, partition: u32, key: &str, value: Option<&str>) {
        for (stage, spec) in self.plan.stages().iter().enumerate() {
            if spec.topic() == Some(topic) {
                let record = (Some(key.into()), value.map(Into::into));
                self.inputs
                    .entry((stage, partition))
                    .or_default()
                    .push(record);
            }
        }
    }

    /// Lets a task do up to `count` steps after which it could commit. The timestamp of a record is
    /// the cluster's time.
    pub(super) fn read(&mut self, index: usize, count: usize) {
        let end = |at| {
            self.inputs
                .get(&at)
                .map_or(0, |all| all.len().try_into().unwrap())
        };
        let stages = self.plan.stages().iter().enumerate();
        let ends: Vec<_> = stages
            .filter_map(|(at, stage)| {
                Some((
                    stage.topic()?,
                    (0..PARTITIONS).map(|it| end((at, it))).collect(),
                ))
            })
            .collect();
        let worker = &mut self.workers[index];
        let input = self
            .inputs
            .entry((worker.config.stage, worker.config.partition))
            .or_default();
        if worker.position < input.len() && count > 0 {
            worker.task.forget_ends();
        }
        for _ in 0..count {
            if worker.task.wants_ends() {
                worker.task.set_ends(&ends);
            }
            if worker.task.release(&mut worker.out).is_err() {
                continue;
            }
            let Some((key, value)) = input.get(worker.position) else {
                return;
            };
            let offset = worker.position.try_into().unwrap();
            let timestamp_ms = self.now_ms;
            let record = Record {
                offset,
                timestamp_ms,
                key: key.as_deref(),
                value: value.as_deref(),
                headers: &[],
            };
            let done = loop {
                let done = worker.task.process(&record, self.now_ms, &mut worker.out);
                if !worker.task.is_within_record() {
                    break done;
                }
            };
            assert!(matches!(done, Ok(()) | Err(Halt::Busy)), "{done:?}");
            worker.position += usize::from(done.is_ok());
        }
    }

    /// Returns the number of records in the transaction.
    pub(super) fn commit(&mut self, index: usize) -> usize {
        let worker = &mut self.workers[index];
        let input = self
            .inputs
            .entry((worker.config.stage, worker.config.partition))
            .or_default();
        worker
            .task
            .set_position(worker.position.try_into().unwrap());
        let is_at_end = worker.position == input.len();
        while worker.task.flush(self.now_ms, is_at_end, &mut worker.out) == Err(Halt::Busy) {}
        let out = std::mem::take(&mut worker.out);
        for one in out.iter() {
            let key = one.key.map(Vec::from);
            let value = one.value.map(Vec::from);
            match one.to {
                Destination::Sink => self.sink.push((key, value)),
                Destination::Side => self.side.push(String::from_utf8(value.unwrap()).unwrap()),
                Destination::Changelog => {
                    assert!(self.plan.stages()[worker.config.stage].has_changelog());
                    worker.changelog.insert(key.unwrap(), value);
                }
                Destination::Shuffle { stage, partition } => self
                    .inputs
                    .entry((stage, partition))
                    .or_default()
                    .push((key, value)),
            }
        }
        worker.committed = worker.position;
        out.len()
    }

    /// Aborts a task's transaction, and rebuilds the task from its changelog.
    pub(super) fn crash(&mut self, index: usize) {
        let worker = &mut self.workers[index];
        worker.task = Task::new(&self.plan, worker.config);
        for (key, value) in &worker.changelog {
            worker.task.restore(key, value.as_deref()).unwrap();
        }
        worker.out.clear();
        worker.position = worker.committed;
    }

    /// Runs all tasks to their end. Returns the number of records that they write.
    pub(super) fn settle(&mut self) -> usize {
        let tasks = self.tasks();
        let run = |index| {
            self.read(index, usize::MAX);
            self.commit(index)
        };
        (0..tasks).map(run).sum()
    }

    /// Lets time pass without input, and returns the new values of the sink, sorted.
    pub(super) fn wait(&mut self, millis: i64) -> Vec<String> {
        self.settle();
        self.settle();
        self.now_ms += millis;
        self.settle();
        let text = |(_, value): Stored| String::from_utf8(value.unwrap_or(b"-".into())).unwrap();
        let mut values: Vec<_> = self.sink.drain(..).map(text).collect();
        values.sort();
        values
    }

    pub(super) fn statuses(&self) -> Vec<TaskStatus> {
        self.workers
            .iter()
            .map(|worker| worker.task.status())
            .collect()
    }

    pub(super) fn explain(&self) -> String {
        self.plan.explain(&self.statuses()).join("\n")
    }

    /// The entries of all changelogs that no tombstone has removed.
    pub(super) fn logged(&self) -> usize {
        self.workers
            .iter()
            .flat_map(|worker| worker.changelog.values().flatten())
            .count()
    }
}
