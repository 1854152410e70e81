//! Consuming assigned partitions through a [`Consumer`].

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, LeaderEpoch, Offset, TopicId};
use streambus_proto::messages::FetchRequest;
use streambus_proto::messages::fetch_response::PartitionData;
use streambus_proto::records::{BatchView, Record};

use super::fetch::{FetchPosition, aborted, fetch_request, readable_until};
use super::{AsyncClient, RETRY_PAUSE};
use crate::consumer::{Consumer, ConsumerConfig, FetchedPartition, Isolation, Start};
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::reaction::Reaction;
use crate::request::Reply;

impl Isolation {
    pub(super) fn to_wire(self) -> i8 {
        match self {
            Isolation::ReadUncommitted => 0,
            Isolation::ReadCommitted => 1,
        }
    }
}

/// How much a fetch may bring and how long it may wait for something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FetchBounds {
    /// How long a broker may wait for records.
    pub wait_ms_max: i32,
    /// How many bytes it should wait for.
    pub bytes_min: i32,
    /// How many bytes an answer may bring.
    pub bytes_max: i32,
    /// The most bytes of one partition. A batch that is larger is returned whole.
    pub partition_bytes_max: i32,
}

impl Default for FetchBounds {
    fn default() -> Self {
        FetchBounds {
            wait_ms_max: 500,
            bytes_min: 1,
            bytes_max: 50 << 20,
            partition_bytes_max: 1 << 20,
        }
    }
}

/// Reads assigned partitions.
#[derive(Debug)]
pub struct AsyncConsumer<'c> {
    pub(super) client: &'c mut AsyncClient,
    pub(super) core: Consumer,
    isolation: Isolation,
    bounds: FetchBounds,
}

impl AsyncClient {
    /// A consumer of nothing yet; see [`AsyncConsumer::assign`].
    pub fn consumer(&mut self, config: ConsumerConfig) -> AsyncConsumer<'_> {
        AsyncConsumer {
            client: self,
            core: Consumer::new(config),
            isolation: config.isolation,
            bounds: FetchBounds::default(),
        }
    }
}

impl AsyncConsumer<'_> {
    /// Other bounds for its fetches.
    #[must_use]
    pub fn with_bounds(mut self, bounds: FetchBounds) -> Self {
        self.bounds = bounds;
        self
    }

    /// Changes the bounds of its next fetches.
    pub fn set_bounds(&mut self, bounds: FetchBounds) {
        self.bounds = bounds;
    }

    /// Adds a partition, or moves to another place in one it has.
    pub fn assign(&mut self, partition: TopicPartition, start: Start) {
        self.core.assign(partition, start);
    }

    /// Removes a partition.
    pub fn unassign(&mut self, partition: &TopicPartition) {
        self.core.unassign(partition);
    }

    /// Reads no more of a partition until it is resumed. Its position stays.
    pub fn pause(&mut self, partition: &TopicPartition) {
        self.core.pause(partition);
    }

    /// Reads a partition again.
    pub fn resume(&mut self, partition: &TopicPartition) {
        self.core.resume(partition);
    }

    /// The offset of the next record to be read; `None` until it was found.
    pub fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.core.position(partition)
    }

    /// Whether every partition was read to the end its last fetch knew of. A new leader may know
    /// of less than was acknowledged: to read everything, go by [`AsyncClient::end_offsets`].
    pub fn at_end(&self) -> bool {
        self.core.at_end()
    }

    /// Asks each broker once for what comes next, and hands each record on. Returns how many.
    /// None came if it is 0: the brokers waited for as long as they may, or something had to be
    /// found out first; poll again.
    ///
    /// # Errors
    /// [`ClientError::Consume`] if a partition cannot be read on. Brokers that are away or moved
    /// are no errors: they are looked for again with the next poll.
    pub async fn poll(
        &mut self,
        hand_on: &mut impl FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>),
    ) -> Result<u64, ClientError> {
        let partitions: Vec<TopicPartition> = self.core.partitions().cloned().collect();
        if let Err(error) = self.client.find_leaders(&partitions).await
            && !error.ends_connection()
        {
            return Err(error);
        }
        self.look_up().await?;
        let count = self.fetch(hand_on).await?;
        if count.is_none() {
            // Nobody to ask: a pause after an error, or no leader.
            self.client.sleep(RETRY_PAUSE).await;
        }
        Ok(count.unwrap_or(0))
    }

    async fn look_up(&mut self) -> Result<(), ClientError> {
        let now_ms = self.client.now_ms();
        let router = &self.client.router;
        let lookups = self
            .core
            .take_lookups(|partition| router.leader(partition), now_ms);
        for (broker, lookups) in lookups {
            let found = self
                .client
                .look_up(Some(broker), &lookups, self.isolation)
                .await;
            let now_ms = self.client.now_ms();
            // What the answer leaves out was not answered.
            for lookup in &lookups {
                self.core.lost(&lookup.partition, now_ms);
            }
            for (partition, outcome) in found.or_else(passing)? {
                match outcome {
                    Ok(listed) => self.core.found(&partition, listed.offset),
                    Err(refusal) => self.failed(&partition, refusal.code)?,
                }
            }
        }
        Ok(())
    }

    /// One fetch to each leader: all sent first, then each answer waited for. `None` if there
    /// was nothing to ask anyone.
    async fn fetch(
        &mut self,
        hand_on: &mut impl FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>),
    ) -> Result<Option<u64>, ClientError> {
        let now_ms = self.client.now_ms();
        let router = &self.client.router;
        let fetches = self
            .core
            .take_fetches(|partition| router.leader(partition), now_ms);
        if fetches.is_empty() {
            return Ok(None);
        }
        let mut awaited = Vec::new();
        // A failure is returned only after every answer was read: none may stay behind on its link.
        let mut failure = None;
        for (broker, partitions) in fetches {
            let request = self.request(&partitions);
            match on_link!(self.client, Some(broker), |link| link
                .send(&request, &[])
                .await)
            {
                Ok(id) => awaited.push((broker, id, partitions)),
                Err(error) => failure = self.lost(&partitions, error).err().or(failure),
            }
        }
        let mut count = 0;
        for (broker, id, partitions) in awaited {
            let reply = on_link!(self.client, Some(broker), |link| link
                .wait::<FetchRequest<'_>>(id)
                .await);
            let taken = match reply {
                Ok(reply) => self.take(broker, &reply, &partitions, hand_on),
                Err(error) => self.lost(&partitions, error).map(|()| 0),
            };
            match taken {
                Ok(taken) => count += taken,
                Err(error) => failure = Some(error),
            }
        }
        failure.map_or(Ok(Some(count)), Err)
    }

    fn request(&self, partitions: &[(TopicPartition, Offset)]) -> FetchRequest<'static> {
        let positions = partitions.iter().map(|(partition, offset)| FetchPosition {
            partition: partition.clone(),
            topic_id: self.topic_id(&partition.topic),
            leader_epoch: None,
            offset: *offset,
        });
        fetch_request(&positions.collect::<Vec<_>>(), self.isolation, self.bounds)
    }

    fn topic_id(&self, name: &str) -> TopicId {
        self.client
            .router
            .topic(name)
            .map(|topic| topic.id)
            .unwrap_or_default()
    }

    fn take(
        &mut self,
        broker: BrokerId,
        reply: &Reply<FetchRequest<'_>>,
        partitions: &[(TopicPartition, Offset)],
        hand_on: &mut impl FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>),
    ) -> Result<u64, ClientError> {
        let now_ms = self.client.now_ms();
        // What the answer leaves out was not answered.
        for (partition, _) in partitions {
            self.core.lost(partition, now_ms);
        }
        let answer = reply.read()?;
        self.client.throttled(broker, answer.throttle_time_ms);
        ClientError::check("fetch", answer.error_code, None)?;
        let mut count = 0;
        for topic in &answer.responses {
            let by_id = topic.topic_id != TopicId::ZERO;
            let known = partitions
                .iter()
                .map(|(partition, _)| partition)
                .find(|partition| {
                    if by_id {
                        self.topic_id(&partition.topic) == topic.topic_id
                    } else {
                        *partition.topic == *topic.topic
                    }
                });
            let Some(known) = known else { continue };
            for data in &topic.partitions {
                let name = TopicPartition::new(known.topic.clone(), data.partition_index);
                count += self.take_partition(&name, &data, hand_on)?;
            }
        }
        Ok(count)
    }

    fn take_partition(
        &mut self,
        name: &TopicPartition,
        data: &PartitionData<'_>,
        hand_on: &mut impl FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>),
    ) -> Result<u64, ClientError> {
        let code = ErrorCode::from_i16(data.error_code);
        if code != ErrorCode::None {
            let hint = &data.current_leader;
            let (leader, epoch) = (BrokerId(hint.leader_id), LeaderEpoch(hint.leader_epoch));
            if hint.leader_id >= 0 && self.client.router.heed(name, leader, epoch) {
                self.core.lost(name, self.client.now_ms());
                return Ok(0);
            }
            return self.failed(name, code).map(|()| 0);
        }
        let fetched = FetchedPartition {
            high_watermark: Some(readable_until(data, self.isolation)),
            aborted: &aborted(data),
            records: data.records.bytes().unwrap_or_default(),
        };
        Ok(self
            .core
            .fetched(name, fetched, |batch, record| hand_on(name, batch, record))?)
    }

    fn failed(&mut self, partition: &TopicPartition, code: ErrorCode) -> Result<(), ClientError> {
        let now_ms = self.client.now_ms();
        if self.core.failed(partition, code, now_ms)? == Reaction::RefreshAndRetry {
            self.client.router.suspect();
        }
        Ok(())
    }

    fn lost(
        &mut self,
        partitions: &[(TopicPartition, Offset)],
        error: ClientError,
    ) -> Result<(), ClientError> {
        let now_ms = self.client.now_ms();
        for (partition, _) in partitions {
            self.core.lost(partition, now_ms);
        }
        passing(error)
    }
}

/// A broker that is away is looked for again; anything else is the caller's to know.
fn passing<T: Default>(error: ClientError) -> Result<T, ClientError> {
    match error {
        ClientError::Transport(_) | ClientError::GaveUp(_) => Ok(T::default()),
        other => Err(other),
    }
}
