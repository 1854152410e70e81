//! The task that fetches from one broker, ahead of the application.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::fetch_response::PartitionData;
use tokio::time::{sleep, timeout};

use super::ConsumerHub;
use super::session::FetchSession;
use super::state::{Reading, ReadyChunk, source};
use crate::app::leaders::{LeaderPost, REFRESH_EVERY_MS, RETRY};
use crate::app::lock;
use crate::app::record::{Chunk, FetchReply};
use crate::consumer::FetchedPartition;
use crate::driver::fetch::{aborted, answered, asked_for, readable_until, refused};
use crate::driver::placing::unless_passing;
use crate::driver::{FetchBounds, FetchPosition, TransportError};
use crate::error::ClientError;
use crate::partition::TopicPartition;

/// With many brokers, each fetch may still bring this much.
const FETCH_BYTES_MIN: usize = 256 << 10;
/// How long a closer replica is used before the leader is asked again.
const NEARBY_MS: u64 = 10 * REFRESH_EVERY_MS;
/// The pause of a partition whose error goes to the application.
pub(super) const FAILURE_PAUSE_MS: u64 = 1_000;

pub(super) struct Fetcher {
    pub(super) hub: Arc<ConsumerHub>,
    pub(super) post: Arc<LeaderPost>,
    pub(super) session: FetchSession,
    /// The part of an answer that is taken first, so that none is always left for later.
    pub(super) turn: usize,
}

impl Fetcher {
    pub(super) async fn run(mut self) {
        let post = Arc::clone(&self.post);
        loop {
            while !self.has_partitions() {
                post.wake.notified().await;
            }
            let error = tokio::select! {
                Err(error) = self.serve() => error,
                () = post.abandon.notified() => TransportError::TimedOut.into(),
            };
            post.expect(None);
            self.lose(error);
            sleep(RETRY).await;
        }
    }

    fn has_partitions(&self) -> bool {
        let reading = lock(&self.hub.reading);
        let mut partitions = reading.partitions.keys();
        partitions.any(|it| reading.source(it) == Some(self.post.broker))
    }

    /// The connection is gone. Its partitions go back to their leaders.
    fn lose(&mut self, error: ClientError) {
        self.session.reset();
        let reading = &mut *lock(&self.hub.reading);
        for partition in reading
            .fetching
            .remove(&self.post.broker)
            .unwrap_or_default()
            .keys()
        {
            reading.core.release(partition);
        }
        for own in reading.partitions.values_mut() {
            own.nearby
                .take_if(|(replica, _)| *replica == self.post.broker);
        }
        reading.router.suspect();
        reading.failures.insert(self.post.broker, error.to_string());
        self.hub.report(unless_passing(error));
        self.hub.manage.notify_one();
    }

    async fn serve(&mut self) -> Result<Infallible, ClientError> {
        let (hub, broker) = (Arc::clone(&self.hub), self.post.broker);
        let address = lock(&hub.reading).router.broker(broker).cloned();
        let mut link = self.post.connect(&hub.cluster, address).await?;
        loop {
            self.await_room().await;
            let (positions, bounds) = self.take_positions();
            if positions.is_empty() {
                let woken = self.post.wake.notified();
                if self.has_partitions() {
                    let _ = timeout(RETRY, woken).await;
                } else {
                    woken.await;
                }
                continue;
            }
            let mut request =
                self.session
                    .request(positions, hub.options.reading.isolation, bounds);
            request.rack_id = hub.options.rack.clone().unwrap_or_default().into();
            let due_ms = hub.cluster.now_ms() + bounds.wait_ms();
            self.post.expect(Some(due_ms + link.silence_ms()));
            let id = link.send(&request, &[]).await?;
            let reply: FetchReply = Arc::new(link.wait(id).await?);
            self.post.expect(None);
            link.throttled(self.take(&reply, bounds)?);
            // On one thread, the application gets its records before the next fetch is written.
            tokio::task::yield_now().await;
        }
    }

    async fn await_room(&self) {
        loop {
            let room = pin!(self.hub.room.notified());
            if lock(&self.hub.inbox).bytes < self.hub.ahead_bytes_max {
                return;
            }
            room.await;
        }
    }

    fn take_positions(&self) -> (Vec<FetchPosition>, FetchBounds) {
        let (broker, now_ms) = (self.post.broker, self.hub.cluster.now_ms());
        let Reading {
            core,
            router,
            partitions,
            fetching,
            ..
        } = &mut *lock(&self.hub.reading);
        let is_here =
            |it: &TopicPartition| source(partitions, router, it).filter(|it| *it == broker);
        let taken = core.take_checked(router, is_here, now_ms).remove(&broker);
        let positions: Vec<_> = taken.into_iter().flatten().map(FetchPosition::of).collect();
        fetching.insert(broker, asked_for(&positions));
        // All answers together then hold about as much as the inbox.
        let share = (self.hub.ahead_bytes_max / fetching.len()).max(FETCH_BYTES_MIN);
        let mut bounds = self.hub.options.fetch;
        bounds.bytes_max = bounds
            .bytes_max
            .min(i32::try_from(share).unwrap_or(i32::MAX));
        // Without a wait, the task would ask an idle broker in a loop.
        bounds.wait_ms_max = bounds.wait_ms_max.max(1);
        (positions, bounds)
    }

    /// Returns the pause for a quota.
    fn take(&mut self, reply: &FetchReply, bounds: FetchBounds) -> Result<i32, ClientError> {
        let (answer, broker) = (reply.read()?, self.post.broker);
        if self
            .session
            .answered(ErrorCode::from_i16(answer.error_code), answer.session_id)
        {
            ClientError::check("fetch", answer.error_code, None)?;
        }
        let reading = &mut *lock(&self.hub.reading);
        reading.failures.remove(&broker);
        let mut asked = reading
            .fetching
            .get_mut(&broker)
            .map(std::mem::take)
            .unwrap_or_default();
        // Compressed batches can hold far more than the answer's size.
        let mut room = usize::try_from(bounds.bytes_max)
            .unwrap_or(0)
            .max(FETCH_BYTES_MIN);
        let mut parts = answered(&answer, &mut asked);
        self.turn = (self.turn + 1) % parts.len().max(1);
        parts.rotate_left(self.turn);
        for (partition, data) in parts {
            let taken = if room == 0 {
                reading.core.release(&partition);
                Ok(())
            } else if data.error_code == 0 && data.preferred_read_replica < 0 {
                self.take_records(reading, (&partition, &data), reply, &mut room)
            } else {
                self.redirect(reading, &partition, &data)
            };
            if taken.is_err() {
                reading
                    .core
                    .lost(&partition, self.hub.cluster.now_ms() + FAILURE_PAUSE_MS);
            }
            self.hub.report_for(&partition, taken);
        }
        // A session leaves out what has not changed.
        for partition in asked.keys() {
            reading.core.release(partition);
        }
        Ok(answer.throttle_time_ms)
    }

    /// Takes a refusal, or the name of a closer replica.
    fn redirect(
        &self,
        reading: &mut Reading,
        partition: &TopicPartition,
        data: &PartitionData<'_>,
    ) -> Result<(), ClientError> {
        let (now_ms, replica) = (
            self.hub.cluster.now_ms(),
            BrokerId(data.preferred_read_replica),
        );
        self.hub.manage.notify_one();
        let own = reading
            .partitions
            .get_mut(partition)
            .expect("it was still asked for");
        let was_nearby = own.nearby.take().is_some();
        if data.error_code == 0 && reading.router.broker(replica).is_some() {
            own.nearby = Some((replica, now_ms + NEARBY_MS));
            reading.core.release(partition);
        } else if data.error_code == 0 || was_nearby {
            // A follower may be behind. Only the leader's word moves a position.
            reading.core.lost(partition, now_ms);
            reading.router.suspect();
        } else {
            let before = reading.core.position(partition);
            refused(
                partition,
                data,
                (&mut reading.core, &mut reading.router),
                now_ms,
            )?;
            reading.note_reset(partition, before);
        }
        Ok(())
    }

    fn take_records(
        &self,
        reading: &mut Reading,
        (partition, data): (&TopicPartition, &PartitionData<'_>),
        reply: &FetchReply,
        room: &mut usize,
    ) -> Result<(), ClientError> {
        let readable = readable_until(data, self.hub.options.reading.isolation);
        let records = data.records.bytes().unwrap_or_default();
        let fetched = FetchedPartition {
            high_watermark: Some(readable),
            aborted: &aborted(data),
            records,
        };
        let before = reading.core.position(partition);
        let mut chunk = Chunk::new(partition.clone(), Some(Arc::clone(reply)));
        let outcome = reading.core.fetched_while(partition, fetched, |_, record| {
            chunk.push(record);
            chunk.own_bytes() < *room
        });
        *room = room.saturating_sub(chunk.own_bytes());
        let own = reading
            .partitions
            .get_mut(partition)
            .expect("it was still asked for");
        own.end = Some(readable);
        let end = reading
            .core
            .bookmark(partition)
            .filter(|end| Some(end.offset()) != before);
        if let Some((cursor, end)) = own.cursor.clone().zip(end) {
            let (bytes, chunk) = (records.len() + chunk.own_bytes(), Arc::new(chunk));
            lock(&self.hub.inbox).push(Ok(ReadyChunk {
                chunk,
                cursor,
                end,
                bytes,
            }));
        }
        Ok(outcome.map(drop)?)
    }
}
