//! A member of a share group, as a stream of jobs.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker};
use std::time::{Duration, Instant};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use tokio::sync::{Notify, mpsc, oneshot};

use super::CommitReply;
use super::record::{Chunk, ConsumedRecord};
use super::{Cluster, lock, stopped, try_lock};
use crate::driver::AsyncShareConsumer;
use crate::driver::fencing::SILENCE_MS;
use crate::engine::{Network, TICK};
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::share::{Acknowledgement, ShareConfig};

#[derive(Debug, Default)]
struct JobQueue {
    /// The records of one poll, with their delivery counts.
    records: VecDeque<(ConsumedRecord, i16)>,
    failure: Option<ClientError>,
    /// The application has found the queue empty.
    is_wanted: bool,
    has_stopped: bool,
    waker: Option<Waker>,
}

/// What the task knew when it began its present round.
#[derive(Debug)]
struct JobRound {
    began: Instant,
    trouble: Option<String>,
}

#[derive(Debug, Default)]
struct JobHub {
    round: Mutex<Option<JobRound>>,
    queue: Mutex<JobQueue>,
    /// What became of jobs. The task takes them between its requests.
    verdicts: Mutex<Vec<(TopicPartition, Offset, Acknowledgement)>>,
    wake: Notify,
}

/// A record that this member holds. Dropping it releases the record, for another delivery.
#[derive(Debug)]
pub struct Job {
    record: ConsumedRecord,
    delivery_count: i16,
    verdict: Acknowledgement,
    hub: Arc<JobHub>,
}

impl Job {
    /// The record.
    pub fn record(&self) -> &ConsumedRecord {
        &self.record
    }

    /// 1 for its first delivery.
    pub fn delivery_count(&self) -> i16 {
        self.delivery_count
    }

    /// The work is done.
    pub fn accept(mut self) {
        self.verdict = Acknowledgement::Accept;
    }

    /// It cannot be done. It is never delivered again.
    pub fn reject(mut self) {
        self.verdict = Acknowledgement::Reject;
    }

    /// The work goes on. The time of its lock starts anew.
    pub fn renew(&self) {
        self.say(Acknowledgement::Renew);
    }

    fn say(&self, how: Acknowledgement) {
        let verdict = (self.record.partition().clone(), self.record.offset(), how);
        let mut verdicts = lock(&self.hub.verdicts);
        if verdicts.last() != Some(&verdict) {
            verdicts.push(verdict);
        }
        self.hub.wake.notify_one();
    }
}

impl Drop for Job {
    fn drop(&mut self) {
        self.say(self.verdict);
    }
}

/// The jobs of a member of a share group. It acquires more only when you have taken all, because
/// their locks run out. Heartbeats and acknowledgements travel in the background.
#[derive(Debug)]
pub struct JobStream {
    hub: Arc<JobHub>,
    /// A longer round of the task waits for a silent broker.
    round_time_max: Duration,
    network: Network,
    commits: mpsc::Sender<CommitReply>,
    left: oneshot::Receiver<Result<(), ClientError>>,
}

impl Cluster {
    /// Joins a share group that reads these topics.
    pub fn jobs(&self, group: &str, topics: &[&str], config: ShareConfig) -> JobStream {
        let hub = Arc::new(JobHub::default());
        let (commits, calls) = mpsc::channel(1);
        let (has_left, left) = oneshot::channel();
        let mut task = JobTask {
            hub: Arc::clone(&hub),
            network: self.network(),
            calls,
            failure: None,
        };
        let mut client = self.client();
        let group = group.to_owned();
        let topics: Vec<String> = topics.iter().map(|name| (*name).to_owned()).collect();
        (self.spawn)(Box::pin(async move {
            let topics: Vec<&str> = topics.iter().map(String::as_str).collect();
            let outcome = task
                .run(client.share_consumer(&group, &topics, config))
                .await;
            // The stream may have been dropped.
            let _ = has_left.send(outcome);
        }));
        // Acknowledgements may wait for the open fetch, before the next fetch waits too.
        let waits_ms = 2 * u64::try_from(config.wait_ms_max).unwrap_or(0);
        JobStream {
            hub,
            round_time_max: Duration::from_millis(waits_ms + SILENCE_MS),
            network: self.network(),
            commits,
            left,
        }
    }
}

impl JobStream {
    /// The next job. Dropping the future loses none.
    ///
    /// # Errors
    /// [`ClientError::Refused`] if a right is missing, and [`ClientError::Consume`] for a damaged
    /// batch. You may go on. A broker that is away is no error.
    pub async fn recv(&mut self) -> Result<Job, ClientError> {
        std::future::poll_fn(|cx| self.poll_recv(cx)).await
    }

    /// The next job, if one is here. It never waits for the cluster.
    ///
    /// # Errors
    /// As [`JobStream::recv`].
    pub fn try_recv(&mut self) -> Result<Option<Job>, ClientError> {
        let queue = try_lock(&self.hub.queue);
        queue
            .and_then(|mut queue| self.take(&mut queue))
            .transpose()
    }

    fn poll_recv(&self, cx: &Context<'_>) -> Poll<Result<Job, ClientError>> {
        let mut queue = lock(&self.hub.queue);
        let taken = self.take(&mut queue);
        queue.waker = taken.is_none().then(|| cx.waker().clone());
        taken.map_or(Poll::Pending, Poll::Ready)
    }

    fn take(&self, queue: &mut JobQueue) -> Option<Result<Job, ClientError>> {
        if let Some((record, delivery_count)) = queue.records.pop_front() {
            let verdict = Acknowledgement::Release;
            let hub = Arc::clone(&self.hub);
            return Some(Ok(Job {
                record,
                delivery_count,
                verdict,
                hub,
            }));
        }
        let failure = queue
            .failure
            .take()
            .or_else(|| queue.has_stopped.then(stopped));
        if failure.is_none() && !std::mem::replace(&mut queue.is_wanted, true) {
            self.hub.wake.notify_one();
        }
        failure.map(Err)
    }

    /// Why jobs may be missing now, such as a broker that is away. `None`: the topics are only
    /// quiet. The member hears from the leaders only while you ask for jobs.
    pub fn trouble(&self) -> Option<String> {
        let round = lock(&self.hub.round);
        let round = round.as_ref()?;
        let is_stuck = round.began.elapsed() > self.round_time_max;
        round
            .trouble
            .clone()
            .or_else(|| is_stuck.then(|| "a broker does not answer".to_owned()))
    }

    /// Waits until all acknowledgements so far are durable.
    ///
    /// # Errors
    /// [`ClientError::Refused`] if one has failed since the last commit, for example after its lock
    /// expired. Such a job may be delivered again. After the client's patience, it has
    /// `REQUEST_TIMED_OUT`, and the acknowledgements may still become durable.
    pub async fn commit(&mut self) -> Result<(), ClientError> {
        let (reply, answer) = oneshot::channel();
        in_time(&self.network, async {
            self.commits.send(reply).await.map_err(|_| stopped())?;
            answer.await.unwrap_or_else(|_| Err(stopped()))
        })
        .await
    }

    /// Commits, releases the other jobs, and leaves the group. Dropping the stream does the same in
    /// the background.
    ///
    /// # Errors
    /// As [`JobStream::commit`].
    pub async fn close(self) -> Result<(), ClientError> {
        drop(self.commits);
        let left = async { self.left.await.unwrap_or_else(|_| Err(stopped())) };
        in_time(&self.network, left).await
    }
}

/// Waits for the task within the client's patience. The task goes on afterwards.
async fn in_time(
    network: &Network,
    outcome: impl Future<Output = Result<(), ClientError>>,
) -> Result<(), ClientError> {
    let time = Duration::from_millis(network.deadline_ms().saturating_sub(network.now_ms()));
    tokio::select! {
        biased;
        outcome = outcome => outcome,
        () = network.transport.sleep(time) => {
            let why = "no answer in time; they may be stored or not";
            Err(ClientError::refused("acknowledgements", ErrorCode::RequestTimedOut, why))
        }
    }
}

impl futures_core::Stream for JobStream {
    type Item = Result<Job, ClientError>;

    fn poll_next(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        self.poll_recv(cx).map(Some)
    }
}

struct JobTask {
    hub: Arc<JobHub>,
    network: Network,
    calls: mpsc::Receiver<CommitReply>,
    /// The first acknowledgement that has failed since the last commit.
    failure: Option<ClientError>,
}

impl JobTask {
    async fn run(&mut self, mut member: AsyncShareConsumer<'_>) -> Result<(), ClientError> {
        loop {
            *lock(&self.hub.round) = Some(JobRound {
                began: Instant::now(),
                trouble: member.trouble(),
            });
            self.take_verdicts(&mut member);
            let is_wanted = lock(&self.hub.queue).is_wanted;
            let mut awaits_receipts = false;
            if is_wanted {
                // The fetch carries the acknowledgements.
                self.acquire(&mut member).await;
            } else {
                match member.advance_acknowledgements().await {
                    Ok(are_left) => awaits_receipts = are_left,
                    Err(error) => self.failure = self.failure.take().or(Some(error)),
                }
                // The next poll reports a refusal.
                let _ = member.stay().await;
            }
            let goes_on = lock(&self.hub.queue).is_wanted;
            let call = tokio::select! {
                biased;
                call = self.calls.recv() => call,
                () = std::future::ready(()), if goes_on => continue,
                () = self.hub.wake.notified() => continue,
                () = member.await_receipts(), if awaits_receipts => continue,
                () = self.network.transport.sleep(TICK) => continue,
            };
            self.take_verdicts(&mut member);
            let committed = member.commit().await;
            let outcome = self.failure.take().map_or(committed, Err);
            let Some(reply) = call else {
                return outcome.and(member.leave().await);
            };
            if let Err(unheard) = reply.send(outcome) {
                self.failure = unheard.err();
            }
        }
    }

    fn take_verdicts(&mut self, member: &mut AsyncShareConsumer<'_>) {
        for (partition, offset, how) in lock(&self.hub.verdicts).drain(..) {
            let said = member.acknowledge(&partition, offset, how);
            self.failure = self.failure.take().or(said.err());
        }
    }

    async fn acquire(&self, member: &mut AsyncShareConsumer<'_>) {
        let mut chunks: Vec<(Chunk, Vec<i16>)> = Vec::new();
        let mut keep = |job: crate::share::AcquiredRecord<'_>| {
            if chunks
                .last()
                .is_none_or(|(last, _)| last.partition != *job.partition)
            {
                chunks.push((Chunk::new(job.partition.clone(), None), Vec::new()));
            }
            let (chunk, counts) = chunks.last_mut().expect("pushed above");
            chunk.push(job.record);
            counts.push(job.delivery_count);
            None
        };
        let failure = member.poll(&mut keep).await.err();
        let has_failed = failure.is_some();
        if has_failed || !chunks.is_empty() {
            let mut queue = lock(&self.hub.queue);
            for (chunk, counts) in chunks {
                let chunk = Arc::new(chunk);
                let record = |index| ConsumedRecord {
                    chunk: Arc::clone(&chunk),
                    index,
                };
                queue.records.extend((0..).map(record).zip(counts));
            }
            (queue.failure, queue.is_wanted) = (failure, false);
            queue.waker.take().into_iter().for_each(Waker::wake);
        }
        if has_failed {
            self.network.transport.sleep(TICK).await;
        }
    }
}

impl Drop for JobTask {
    fn drop(&mut self) {
        let mut queue = lock(&self.hub.queue);
        queue.has_stopped = true;
        queue.waker.take().into_iter().for_each(Waker::wake);
    }
}
