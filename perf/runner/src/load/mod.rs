//! The threads that produce and consume.
//!
//! A [`Crew`] does one [`Job`] on one machine. Its threads connect, wait for a common start, and
//! work until the window ends. Producers then collect their last answers. Consumers read on to the
//! ends of the partitions, so that they verify every record.

mod connections;
mod consumer;
mod groups;
mod payload;
mod producer;
mod reading;
mod schedule;
mod share_groups;
mod shared;
mod tally;
mod transactions;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use crate::connect::{Address, Endpoint, Routes};
use crate::error::{Context, PerfError};
use crate::shape::Shape;
use crate::units::nanos;
use crate::workload::Workload;
pub(crate) use groups::group_name;
pub(crate) use payload::{Lines, mix};
pub(crate) use share_groups::set_share_start;
use shared::Shared;
pub(crate) use tally::{Latencies, Tally, Volume};

/// More threads than this measure the scheduler. Agents spread a larger load.
const THREADS_MAX: usize = 4_000;

/// One machine's part of a load.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Job {
    pub(crate) bootstrap: String,
    pub(crate) topic: String,
    pub(crate) workload: Workload,
    pub(crate) window: Window,
    /// This machine's number, and the number of machines.
    pub(crate) share: (u32, u32),
    /// The number of the job's first writer. Lower numbers have filled the topic.
    pub(crate) first_writer: u16,
    pub(crate) keys_each: u64,
    /// The end offset of each partition before the job. Empty for an empty topic.
    pub(crate) backlog: Vec<i64>,
    /// The offset of each partition at which readers begin. Empty for 0.
    #[serde(default)]
    pub(crate) starts: Vec<i64>,
    /// The window ends once all producers together have sent this many bytes.
    pub(crate) bytes_max: u64,
    /// Whether a refusal ends the window. Otherwise a producer retries, or fails.
    pub(crate) expects_refusal: bool,
}

/// The time that is measured, after the start.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Window {
    pub(crate) warm_up: Duration,
    pub(crate) duration: Duration,
    /// It lasts longer, until all producers together have sent this many bytes.
    #[serde(default)]
    pub(crate) bytes_min: u64,
}

impl Window {
    /// For work that ends by itself, or when it is stopped.
    pub(crate) const OPEN: Window = Window {
        warm_up: Duration::ZERO,
        duration: Duration::from_hours(24 * 30),
        bytes_min: 0,
    };
    /// Less says little about a tail, or about the merges behind a rate.
    pub(crate) const LONG: Duration = Duration::from_secs(30);

    /// The length of a step of the timeline.
    pub(crate) fn step_ns(&self) -> u64 {
        nanos((self.duration / 100).max(Duration::from_millis(20)))
    }
}

/// What a run asks of a crew, in this order. `Status` may come at any time.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) enum Order {
    Status,
    /// Start after this time. It is no time of day, so the clocks of machines need not agree.
    Start(Duration),
    /// End the window now.
    Stop,
    /// Read up to these offsets, and end.
    ReadTo(Vec<i64>),
}

/// How far a crew is.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Status {
    /// Threads that are not ready to start, that may still produce, and that have not ended.
    pub(crate) preparing: usize,
    pub(crate) producing: usize,
    pub(crate) running: usize,
    /// Crews whose window has not ended.
    pub(crate) measuring: usize,
    /// Since the start, with the warm-up.
    pub(crate) produced: Volume,
    pub(crate) consumed: Volume,
}

type Work = Box<dyn FnOnce(&Shared, &mut Tally) -> Result<(), PerfError> + Send>;

/// The threads of a job. Dropping it ends them.
#[derive(Debug)]
pub(crate) struct Crew {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<Tally>>,
}

impl Crew {
    /// Starts the threads, which connect and then wait for [`Order::Start`].
    pub(crate) fn prepare(
        job: Job,
        endpoint: Endpoint,
        lines: Option<Arc<Lines>>,
    ) -> Result<Crew, PerfError> {
        let routes = endpoint.routes(&job.topic)?;
        let partitions = routes.leaders.len();
        let fits = |count: usize| count == partitions;
        let has_backlog = !job.backlog.is_empty();
        if !fits(job.workload.topic.partitions as usize) || has_backlog && !fits(job.backlog.len())
        {
            let topic = &job.topic;
            let why = format!("topic {topic} has {partitions} partitions, not those it was given");
            return Err(PerfError::Failed(why));
        }
        let producers = producers(&job, &routes);
        let readers = readers(&job, &routes);
        let others = connections::work(&job);
        let threads = producers.len() + readers.len() + others.len();
        if threads > THREADS_MAX {
            return Err(PerfError::Usage(format!(
                "this load needs {threads} threads, and one machine runs {THREADS_MAX} at most: \
                 use fewer producers and consumers on each of several agents"
            )));
        }
        let shared = Shared::new(job, endpoint, routes, lines);
        shared.preparing.store(threads, SeqCst);
        let mut crew = Crew {
            shared: Arc::new(shared),
            threads: Vec::new(),
        };
        for work in producers.into_iter().chain(others) {
            crew.spawn(work, true)?;
        }
        for work in readers {
            crew.spawn(work, false)?;
        }
        Ok(crew)
    }

    fn spawn(&mut self, work: Work, produces: bool) -> Result<(), PerfError> {
        let shared = Arc::clone(&self.shared);
        shared.producing.fetch_add(produces.into(), SeqCst);
        let thread = thread::Builder::new().name("perf-load".to_owned());
        let thread = thread.spawn(move || {
            let tally = shared.guard(|tally| work(&shared, tally));
            shared.producing.fetch_sub(produces.into(), SeqCst);
            tally
        });
        self.threads.push(thread.cannot("start a thread")?);
        Ok(())
    }

    /// Carries out an order. The error is that of the first thread that failed.
    pub(crate) fn obey(&self, order: Order) -> Result<Status, PerfError> {
        let shared = &self.shared;
        match order {
            Order::Status => {}
            Order::Start(delay) => {
                let _ = shared.start.set(Instant::now() + delay);
                // A machine without a share of the backlog has read all of it.
                if shared.job.drains() {
                    shared.end_window_if_drained();
                }
            }
            Order::Stop => shared.end_window(),
            Order::ReadTo(ends) => drop(shared.ends.set(ends)),
        }
        let running = self.threads.iter().filter(|one| !one.is_finished());
        let status = Status {
            preparing: shared.preparing.load(SeqCst),
            producing: shared.producing.load(SeqCst),
            running: running.count(),
            measuring: usize::from(!shared.is_over()),
            produced: shared.produced.load(),
            consumed: shared.consumed.load(),
        };
        shared.failure.get().cloned().map_or(Ok(status), Err)
    }

    /// Waits for the threads, and adds up what they counted.
    pub(crate) fn finish(mut self) -> Result<Tally, PerfError> {
        let mut total = Tally::default();
        for thread in self.threads.drain(..) {
            total.add(thread.join().expect("the thread catches panics"));
        }
        total.measured_ns = self.shared.until_ns().saturating_sub(self.shared.from_ns);
        self.shared.failure.get().cloned().map_or(Ok(total), Err)
    }
}

impl Drop for Crew {
    /// Does not wait: a thread may be blocked on a broker for as long as a request may take.
    fn drop(&mut self) {
        self.shared.fail(PerfError::Interrupted);
    }
}

/// Divides partitions by their leaders. Each part gets a thread.
fn by_leader(routes: &Routes, partitions: impl Iterator<Item = u32>) -> Vec<Vec<u32>> {
    let mut parts: BTreeMap<&Address, Vec<u32>> = BTreeMap::new();
    for partition in partitions {
        let leader = &routes.leaders[partition as usize];
        parts.entry(leader).or_default().push(partition);
    }
    parts.into_values().collect()
}

/// Divides a client's partitions among its connections: by leader, and then further until it has
/// as many connections as the job asks for.
fn by_connection(
    job: &Job,
    routes: &Routes,
    partitions: impl Iterator<Item = u32>,
) -> Vec<Vec<u32>> {
    let leaders = by_leader(routes, partitions).into_iter();
    let mut leaders: Vec<(Vec<u32>, usize)> = leaders.map(|own| (own, 1)).collect();
    for _ in leaders.len()..job.workload.connections.each_client.unwrap_or(0) as usize {
        let divisible = leaders.iter_mut().filter(|(own, count)| own.len() > *count);
        match divisible.max_by_key(|(own, count)| own.len().div_ceil(*count)) {
            Some((_, count)) => *count += 1,
            None => break,
        }
    }
    let parts = leaders.iter().flat_map(|(own, count)| {
        (0..*count).map(move |first| own[first..].iter().copied().step_by(*count).collect())
    });
    parts.collect()
}

fn producers(job: &Job, routes: &Routes) -> Vec<Work> {
    let produce = &job.workload.produce;
    let partitions = job.workload.topic.partitions;
    let (machine, machines) = job.share;
    if let Some(shape) = &job.workload.records.shape {
        return shaped_producers(job, routes, shape);
    }
    let parts = match produce.transaction_records {
        Some(_) => vec![(0..partitions).collect()],
        None => by_connection(job, routes, 0..partitions),
    };
    let all = f64::from(machines * produce.producers);
    let mut work: Vec<Work> = Vec::new();
    for producer in (0..produce.producers).map(|index| machine * produce.producers + index) {
        let writer = job.first_writer + producer as u16;
        for (place, own) in parts.iter().cloned().enumerate() {
            let share = own.len() as f64 / f64::from(partitions) / all;
            let phase = (f64::from(producer) + place as f64 / parts.len() as f64) / all;
            let period = job.workload.burst_period();
            let schedule = produce
                .rate
                .map(|rate| schedule::Schedule::new(rate as f64 * share, phase, period));
            work.push(match produce.transaction_records {
                Some(records) => Box::new(move |shared, tally| {
                    transactions::produce(shared, tally, writer, records, schedule)
                }),
                None => Box::new(move |shared, tally| {
                    producer::produce(shared, tally, writer, &own, schedule)
                }),
            });
        }
    }
    work
}

/// The producers divide the partitions of a shape, so each partition keeps its order.
fn shaped_producers(job: &Job, routes: &Routes, shape: &Shape) -> Vec<Work> {
    let produce = &job.workload.produce;
    let records = |partition: &u32| shape.partitions[*partition as usize].len();
    let used = (0..job.workload.topic.partitions).filter(|it| records(it) > 0);
    let mut work: Vec<Work> = Vec::new();
    for producer in 0..produce.producers as usize {
        let writer = job.first_writer + producer as u16;
        let all = used.clone().skip(producer);
        for own in by_connection(job, routes, all.step_by(produce.producers as usize)) {
            let weight = own.iter().map(records).sum::<usize>() as f64 / shape.records as f64;
            let even = |rate| schedule::Schedule::new(rate as f64 * weight, 0.0, None);
            let schedule = produce.rate.map(even);
            work.push(Box::new(move |shared, tally| {
                producer::produce(shared, tally, writer, &own, schedule)
            }));
        }
    }
    work
}

fn readers(job: &Job, routes: &Routes) -> Vec<Work> {
    let consume = &job.workload.consume;
    let partitions = job.workload.topic.partitions;
    let (machine, machines) = job.share;
    let mut work: Vec<Work> = Vec::new();
    for reader in 0..consume.readers {
        if consume.in_share_groups {
            if reader % machines == machine {
                work.extend(share_groups::members(job, reader));
            }
            continue;
        }
        if consume.in_groups {
            // The members of a group share their assignment, so they run on one machine.
            if reader % machines == machine {
                work.extend(groups::members(job, reader));
            }
            continue;
        }
        for consumer in 0..consume.consumers {
            let first = machine * consume.consumers + consumer;
            let partitions = (first..partitions).step_by((machines * consume.consumers) as usize);
            for own in by_connection(job, routes, partitions) {
                work.push(Box::new(move |shared, tally| {
                    consumer::consume(shared, tally, reader, &own, &[])
                }));
            }
        }
    }
    work
}

impl Job {
    /// Whether it has anything that an agent of protocol 1 would ignore.
    pub(crate) fn needs_protocol_2(&self) -> bool {
        let produce = &self.workload.produce;
        produce.has_random_keys
            || produce.burst_every_ms.is_some()
            || !self.starts.is_empty()
            || self.window.bytes_min > 0
    }

    /// Whether the window ends when the readers have read the backlog.
    pub(crate) fn drains(&self) -> bool {
        self.workload.consume.readers > 0 && !self.backlog.is_empty() && !self.workload.rereads()
    }
}
