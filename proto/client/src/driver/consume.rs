//! Consuming assigned partitions through a [`Consumer`].

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::messages::FetchRequest;
use streambus_proto::records::{BatchView, Record};

use super::fencing::SILENCE_MS;
use super::fetch::{
    AskedPartitions, FetchPosition, aborted, answered, asked_for, fetch_request, readable_until,
    refused,
};
use super::link::{Link, await_any};
use super::placing::{Inquiry, unless_passing};
use super::{AsyncClient, Pending, RETRY_PAUSE};
use crate::consumer::{
    Bookmark, Consumer, ConsumerConfig, FetchedPartition, Isolation, Start, Truncation,
};
use crate::error::ClientError;
use crate::partition::TopicPartition;
use crate::request::Reply;

/// While a poll waits for a late leader or for a retry, it looks at the others this often.
const LOOK_MS: u64 = 100;

type HandOn<'h> = dyn FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>) + 'h;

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

impl FetchBounds {
    pub(crate) fn wait_ms(self) -> u64 {
        u64::try_from(self.wait_ms_max).unwrap_or(0)
    }
}

/// A fetch that a leader has not answered yet. It may outlast a poll, so it has its own connection.
#[derive(Debug)]
struct OpenFetch {
    link: Link,
    correlation_id: i32,
    partitions: AskedPartitions,
    /// When its wait ends, and when its leader counts as silent.
    due_ms: u64,
    silent_ms: u64,
    /// Whether the present poll has begun with it.
    is_first: bool,
}

/// The progress of one poll.
#[derive(Debug, Default)]
struct PollRound {
    began_ms: u64,
    has_fetched: bool,
    /// The leaders that had nothing for the first fetch of this poll.
    answered: BTreeSet<BrokerId>,
    count: u64,
    failure: Option<ClientError>,
}

impl PollRound {
    fn note(&mut self, outcome: Result<(), ClientError>) {
        self.failure = self.failure.take().or(outcome.err());
    }
}

/// Reads assigned partitions.
#[derive(Debug)]
pub struct AsyncConsumer<'c> {
    pub(super) client: &'c mut AsyncClient,
    pub(super) core: Consumer,
    isolation: Isolation,
    bounds: FetchBounds,
    fetches: BTreeMap<BrokerId, OpenFetch>,
}

impl AsyncClient {
    /// A consumer of nothing yet; see [`AsyncConsumer::assign`].
    pub fn consumer(&mut self, config: ConsumerConfig) -> AsyncConsumer<'_> {
        AsyncConsumer {
            client: self,
            core: Consumer::new(config),
            isolation: config.isolation,
            bounds: FetchBounds::default(),
            fetches: BTreeMap::new(),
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
        self.fetch_anew(&partition);
        self.core.assign(partition, start);
    }

    /// As [`AsyncConsumer::assign`], for a position with its leader epoch.
    pub fn assign_at(&mut self, partition: TopicPartition, bookmark: Bookmark) {
        self.fetch_anew(&partition);
        self.core.assign_at(partition, bookmark);
    }

    /// Gives up the open fetch of a partition's leader, because the next one would wait behind it.
    fn fetch_anew(&mut self, partition: &TopicPartition) {
        self.forget_fetch(partition);
        if let Some(leader) = self.client.router.leader(partition) {
            self.abandon(leader);
        }
    }

    fn abandon(&mut self, broker: BrokerId) {
        for partition in self
            .fetches
            .remove(&broker)
            .iter()
            .flat_map(|it| it.partitions.keys())
        {
            self.core.release(partition);
        }
    }

    /// The answer to an earlier fetch no longer counts for this partition.
    fn forget_fetch(&mut self, partition: &TopicPartition) {
        for fetch in self.fetches.values_mut() {
            fetch.partitions.remove(partition);
        }
        self.core.release(partition);
    }

    /// Removes a partition.
    pub fn unassign(&mut self, partition: &TopicPartition) {
        self.forget_fetch(partition);
        self.core.unassign(partition);
    }

    /// Reads no more of a partition until it is resumed. Its position stays.
    pub fn pause(&mut self, partition: &TopicPartition) {
        self.forget_fetch(partition);
        self.core.pause(partition);
    }

    /// Reads a partition again.
    pub fn resume(&mut self, partition: &TopicPartition) {
        if self.core.is_paused(partition) {
            self.fetch_anew(partition);
        }
        self.core.resume(partition);
    }

    /// The offset of the next record to be read; `None` until it was found.
    pub fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.core.position(partition)
    }

    /// The position with its leader epoch, for a caller that stores it.
    pub fn bookmark(&self, partition: &TopicPartition) -> Option<Bookmark> {
        self.core.bookmark(partition)
    }

    /// Takes the news of records that it has handed on, and that their log has lost since. It goes
    /// on with the records that have replaced them. With `Reset::Fail`, a poll fails instead.
    pub fn take_truncations(&mut self) -> Vec<Truncation> {
        self.core.take_truncations()
    }

    /// Whether every partition was read to the end its last fetch knew of. A new leader may know
    /// of less than was acknowledged: to read everything, go by [`AsyncClient::end_offsets`].
    pub fn at_end(&self) -> bool {
        self.core.at_end()
    }

    /// Fetches from each leader, and hands on the records of the first that has some. Returns how
    /// many. With 0, the leaders have waited for as long as they may, or something had to be found
    /// out first: poll again. If the bounds allow no wait, it awaits each leader that it asks.
    ///
    /// # Errors
    /// [`ClientError::Consume`] if a partition cannot be read on. Brokers that are away or moved
    /// are no errors: they are looked for again with the next poll.
    pub async fn poll(
        &mut self,
        hand_on: &mut impl FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>),
    ) -> Result<u64, ClientError> {
        let mut round = self.begin_round();
        // These answers are old, so they do not say that a leader has nothing.
        self.take_answers(&mut round, hand_on);
        while self.advance(&mut round).await {
            self.take_answers(&mut round, hand_on);
        }
        round.failure.map_or(Ok(round.count), Err)
    }

    fn begin_round(&mut self) -> PollRound {
        self.fetches.values_mut().for_each(|it| it.is_first = false);
        PollRound {
            began_ms: self.client.now_ms(),
            ..PollRound::default()
        }
    }

    /// Sends what is due, and waits for an answer. Returns whether the poll goes on.
    fn advance<'a>(&'a mut self, round: &'a mut PollRound) -> Pending<'a, bool> {
        Box::pin(async move {
            if round.has_fetched && self.left_ms(round) == 0 {
                return false;
            }
            if !round.has_fetched || round.count == 0 {
                self.locate(round).await;
                if round.failure.is_some() {
                    return false;
                }
                self.fetch(round).await;
            }
            if self.fetches.is_empty() && round.count == 0 && round.failure.is_none() {
                // Nobody to ask: a pause after an error, or no leader.
                self.client.sleep(RETRY_PAUSE).await;
            }
            let left_ms = self.left_ms(round);
            if left_ms > 0 {
                let links = self.fetches.values_mut().map(|fetch| &mut fetch.link);
                await_any(links.collect(), Duration::from_millis(left_ms)).await;
            }
            left_ms > 0
        })
    }

    /// How long to wait for the next answer. 0 ends the poll.
    fn left_ms(&self, round: &PollRound) -> u64 {
        let (now_ms, wait_ms) = (self.client.now_ms(), self.bounds.wait_ms());
        let until = |ms: u64| round.began_ms.saturating_add(ms).saturating_sub(now_ms);
        let mut fetches = self.fetches.values();
        if round.failure.is_some() || self.fetches.is_empty() {
            return 0;
        }
        if round.count > 0 {
            let gathers = wait_ms == 0 && fetches.any(|fetch| fetch.is_first);
            return if gathers { until(SILENCE_MS) } else { 0 };
        }
        let left_ms = until(wait_ms);
        if left_ms > 0 {
            let retries = self.core.wake_at_ms().is_some();
            return if retries {
                left_ms.min(LOOK_MS)
            } else {
                left_ms
            };
        }
        // A leader that has not answered may have records.
        let is_late = fetches.any(|fetch| fetch.is_first || fetch.due_ms + LOOK_MS <= now_ms);
        if is_late {
            let timeout_ms = self.client.config.connection.request_timeout_ms;
            until(wait_ms.saturating_add(timeout_ms)).min(LOOK_MS)
        } else {
            0
        }
    }

    /// Finds the leaders, and the positions under them.
    async fn locate(&mut self, round: &mut PollRound) {
        let now_ms = self.client.now_ms();
        let mut silent = Vec::new();
        for (broker, fetch) in &mut self.fetches {
            if fetch.silent_ms <= now_ms {
                fetch.silent_ms = now_ms + SILENCE_MS / 2;
                silent.push(*broker);
            }
        }
        if !silent.is_empty() {
            self.client.router.suspect();
        }
        let partitions: Vec<TopicPartition> = self.core.partitions().cloned().collect();
        if let Err(error) = self.client.find_leaders(&partitions).await
            && !error.ends_connection()
        {
            return round.note(Err(error));
        }
        for broker in silent {
            self.abandon_if_moved(broker);
        }
        for inquiry in Inquiry::due(&mut self.core, &self.client.router, self.client.now_ms()) {
            let (findings, outcome) = self.client.inquire(inquiry, self.isolation).await;
            round.note(outcome);
            for (partition, finding) in findings {
                let now_ms = self.client.now_ms();
                let state = (&mut self.core, &mut self.client.router);
                round.note(finding.apply(&partition, state, now_ms));
            }
        }
    }

    fn abandon_if_moved(&mut self, silent: BrokerId) {
        let is_here = |partition| self.client.router.leader(partition) == Some(silent);
        let partitions = &self.fetches[&silent].partitions;
        if partitions.is_empty() || !partitions.keys().all(is_here) {
            self.abandon(silent);
        }
    }

    /// Sends a fetch to each leader that has none.
    async fn fetch(&mut self, round: &mut PollRound) {
        let (now_ms, mut bounds) = (self.client.now_ms(), self.bounds);
        let is_first = !std::mem::replace(&mut round.has_fetched, true);
        if now_ms >= round.began_ms + bounds.wait_ms() + LOOK_MS {
            round.answered.clear();
        }
        if !is_first {
            // A leader without records must not be asked in a loop.
            bounds.wait_ms_max = bounds.wait_ms_max.max(i32::try_from(LOOK_MS).unwrap_or(0));
        }
        let router = &self.client.router;
        let is_free =
            |it: &BrokerId| !self.fetches.contains_key(it) && !round.answered.contains(it);
        let leader = |partition: &TopicPartition| router.leader(partition).filter(is_free);
        for (broker, positions) in self.core.take_checked(router, leader, now_ms) {
            let positions: Vec<_> = positions.into_iter().map(FetchPosition::of).collect();
            let request = fetch_request(&positions, self.isolation, bounds);
            let sent = async {
                let mut link = self.client.lend_link(broker).await?;
                let id = link.send(&request, &[]).await?;
                Ok((link, id))
            };
            let partitions = asked_for(&positions);
            match sent.await {
                Ok((link, correlation_id)) => {
                    let due_ms = self.client.now_ms() + bounds.wait_ms();
                    let fetch = OpenFetch {
                        silent_ms: due_ms + link.silence_ms(),
                        link,
                        correlation_id,
                        partitions,
                        due_ms,
                        is_first,
                    };
                    self.fetches.insert(broker, fetch);
                }
                Err(error) => round.note(self.lost(&partitions, error)),
            }
        }
    }

    fn take_answers(&mut self, round: &mut PollRound, hand_on: &mut HandOn<'_>) {
        let mut ended = Vec::new();
        for (broker, fetch) in &mut self.fetches {
            let reply = fetch.link.wait_no_longer(fetch.correlation_id).transpose();
            ended.extend(reply.map(|reply| (*broker, reply)));
        }
        for (broker, reply) in ended {
            let mut fetch = self.fetches.remove(&broker).expect("it has just answered");
            let taken = reply.and_then(|reply| self.take(&mut fetch, &reply, round, hand_on));
            // Records may follow a marker.
            if fetch.is_first && !matches!(taken, Ok(true)) {
                round.answered.insert(broker);
            }
            match taken {
                Ok(_) => self.client.take_link_back(broker, fetch.link),
                Err(error) => round.note(self.lost(&fetch.partitions, error)),
            }
        }
    }

    /// Returns whether a position has moved.
    fn take(
        &mut self,
        fetch: &mut OpenFetch,
        reply: &Reply<FetchRequest<'_>>,
        round: &mut PollRound,
        hand_on: &mut HandOn<'_>,
    ) -> Result<bool, ClientError> {
        let (answer, now_ms, mut has_moved) = (reply.read()?, self.client.now_ms(), false);
        fetch.link.throttled(answer.throttle_time_ms);
        ClientError::check("fetch", answer.error_code, None)?;
        for (partition, data) in answered(&answer, &mut fetch.partitions) {
            if data.error_code != 0 {
                let state = (&mut self.core, &mut self.client.router);
                round.note(refused(&partition, &data, state, now_ms));
                continue;
            }
            let fetched = FetchedPartition {
                high_watermark: Some(readable_until(&data, self.isolation)),
                aborted: &aborted(&data),
                records: data.records.bytes().unwrap_or_default(),
            };
            let before = self.core.position(&partition);
            let count = self.core.fetched(&partition, fetched, |batch, record| {
                hand_on(&partition, batch, record);
            });
            has_moved |= self.core.position(&partition) != before;
            round.count += count.unwrap_or(0);
            round.note(count.map(drop).map_err(ClientError::from));
        }
        // What the answer leaves out was not answered.
        for partition in fetch.partitions.keys() {
            self.core.lost(partition, now_ms);
        }
        Ok(has_moved)
    }

    fn lost(
        &mut self,
        partitions: &AskedPartitions,
        error: ClientError,
    ) -> Result<(), ClientError> {
        let now_ms = self.client.now_ms();
        for partition in partitions.keys() {
            self.core.lost(partition, now_ms);
        }
        self.client.router.suspect();
        unless_passing(error)
    }
}
