//! The task that runs a consumer's engine. It fetches ahead of the application.

use std::collections::BTreeSet;
use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;

use super::cursor::ReadCursor;
use super::group::GroupPart;
use super::inbox::ReadyChunk;
use super::options::Source;
use super::state::Reading;
use super::{ConsumerEvent, ConsumerHub};
use crate::app::record::Chunk;
use crate::consumer::{ConsumeError, Start};
use crate::driver::FetchBounds;
use crate::driver::fetch::take_records;
use crate::engine::fetcher::{FetchNews, FetchedPart, Fetcher};
use crate::engine::queries::TopicNews;
use crate::engine::{Line, Turn, lock};
use crate::error::{ClientError, Refusal};
use crate::member::Subscription;
use crate::partition::TopicPartition;

/// With many brokers, each fetch may still bring this much.
const FETCH_BYTES_MIN: usize = 256 << 10;
/// The pause after an error that goes to the application, and after a topic was missing.
pub(super) const FAILURE_PAUSE_MS: u64 = 1_000;

pub(super) struct ConsumerTask {
    hub: Arc<ConsumerHub>,
    fetcher: Fetcher,
    group: Option<GroupPart>,
    /// The topics that the subscription names.
    topics: Vec<String>,
    /// Those that no look at the cluster has asked for yet.
    unseen: BTreeSet<Arc<str>>,
    /// The topics that the last look has lacked.
    missing: BTreeSet<Arc<str>>,
}

impl ConsumerTask {
    pub(super) fn new(hub: Arc<ConsumerHub>, group: Option<GroupPart>) -> ConsumerTask {
        let fetcher =
            Fetcher::new(&hub.network).in_background(hub.options.rack.as_deref(), FAILURE_PAUSE_MS);
        let topics = hub.options.topics().to_vec();
        ConsumerTask {
            hub,
            fetcher,
            group,
            unseen: topics.iter().map(|name| name.as_str().into()).collect(),
            topics,
            missing: BTreeSet::new(),
        }
    }

    fn lines(&mut self) -> impl Iterator<Item = &mut Line> {
        let group = self.group.iter_mut().flat_map(|it| it.session.lines());
        self.fetcher.lines().chain(group)
    }

    pub(super) async fn run(mut self) {
        let hub = Arc::clone(&self.hub);
        loop {
            self.lines().for_each(Line::collect);
            let mut turn = hub.network.turn();
            let Some(has_fetched) = self.step(&mut lock(&hub.reading), &mut turn) else {
                return;
            };
            if has_fetched {
                // On one thread, the application gets its records before the next fetch is written.
                tokio::task::yield_now().await;
            }
            tokio::select! {
                biased;
                () = hub.network.exchange(self.lines().collect(), turn) => {}
                () = hub.wake.notified() => {}
            }
        }
    }

    /// Returns whether a fetch has ended, or `None` once the consumer is closed.
    fn step(&mut self, reading: &mut Reading, turn: &mut Turn) -> Option<bool> {
        if let Some((deadline_ms, _)) = reading.closing {
            let left = self
                .group
                .as_mut()
                .map_or(Some(Ok(())), |it| it.close(reading, deadline_ms, turn));
            let Some(left) = left else {
                self.fetcher = Fetcher::new(&self.hub.network);
                return Some(false);
            };
            // The caller may have gone.
            let _ = reading.closing.take()?.1?.send(left);
            return None;
        }
        if let Some(subscription) = reading.subscription.take() {
            self.subscribe(subscription, reading);
        }
        let has_fetched = self.take_answers(reading);
        if let Some(group) = &mut self.group {
            group.step(reading, turn);
        }
        self.fetcher.locate(
            (&mut reading.positions, &mut reading.router),
            &self.topics,
            turn,
        );
        for news in std::mem::take(&mut self.fetcher.news) {
            self.take_news(news, reading);
        }
        for truncation in reading.positions.core.take_truncations() {
            self.hub.tell(ConsumerEvent::Truncated(truncation));
        }
        let core = &mut reading.positions.core;
        if lock(&self.hub.inbox).bytes < self.hub.ahead_bytes_max {
            let bounds = self.bounds();
            self.fetcher
                .fetch((core, &reading.router), |_| Some(bounds), turn);
        }
        let trouble = self.fetcher.trouble(core, &reading.router, turn);
        reading.trouble = trouble.or_else(|| self.group.as_mut()?.trouble(turn));
        Some(has_fetched)
    }

    fn subscribe(&mut self, subscription: Subscription, reading: &mut Reading) {
        let names = match &subscription {
            Subscription::Topics(names) => names.clone(),
            Subscription::Pattern(_) => Vec::new(),
        };
        let added = names.iter().filter(|name| !self.topics.contains(name));
        self.unseen.extend(added.map(|name| name.as_str().into()));
        self.topics = names;
        reading.router.suspect();
        if let Some(group) = &mut self.group {
            group.subscribe(subscription);
        }
    }

    fn bounds(&self) -> FetchBounds {
        // All answers together then hold about as much as the inbox.
        let share = self.hub.ahead_bytes_max / self.fetcher.source_count().max(1);
        let share = share.max(FETCH_BYTES_MIN);
        let own = self.hub.options.fetch;
        FetchBounds {
            bytes_max: own.bytes_max.min(i32::try_from(share).unwrap_or(i32::MAX)),
            // Without a wait, the task would ask an idle broker in a loop.
            wait_ms_max: own.wait_ms_max.max(1),
            ..own
        }
    }

    fn take_answers(&mut self, reading: &mut Reading) -> bool {
        // Compressed batches can hold far more than the answer's size.
        let room_max = usize::try_from(self.bounds().bytes_max)
            .unwrap_or(0)
            .max(FETCH_BYTES_MIN);
        let mut last = None;
        let mut room = 0;
        let state = (&mut reading.positions, &mut reading.router);
        let ended = self.fetcher.take_answers(state, &mut |core, part| {
            let FetchedPart {
                broker,
                partition,
                reply,
                data,
                end,
            } = part;
            if last.replace(broker) != Some(broker) {
                room = room_max;
            }
            let own = reading
                .partitions
                .get_mut(partition)
                .expect("it was still asked for");
            let before = core.position(partition);
            let mut outcome = Ok(0);
            if data.map_or(own.reported_end == before, |_| room == 0) {
                return Ok(());
            }
            let mut chunk = Chunk::new(partition.clone(), Some(Arc::clone(reply)));
            let mut bytes = size_of::<Chunk>();
            if let Some(data) = data {
                outcome = take_records(core, (partition, data), |_, record| {
                    chunk.push(record);
                    chunk.own_bytes() < room
                });
                room = room.saturating_sub(chunk.own_bytes());
                bytes += data.records.bytes().map_or(0, <[u8]>::len) + chunk.own_bytes();
            }
            own.end = end;
            let position = core.position(partition);
            let is_end = own.end.is_some() && position >= own.end && own.reported_end != position;
            if (is_end || position != before)
                && let Some(cursor) = own.cursor.clone()
            {
                own.reported_end = position.filter(|_| is_end);
                let chunk = chunk.ending_at(core.bookmark(partition));
                lock(&self.hub.inbox).push(Ok(ReadyChunk {
                    chunk,
                    cursor,
                    bytes,
                    is_end,
                }));
            }
            outcome.map(drop)
        });
        !ended.is_empty()
    }

    fn take_news(&mut self, news: FetchNews, reading: &mut Reading) {
        match news {
            FetchNews::Failure(
                ClientError::Consume(ConsumeError::Refused(code)),
                Some(partition),
            ) => {
                self.hub.report(
                    Refusal {
                        code,
                        message: None,
                    }
                    .of(partition.to_string()),
                );
            }
            FetchNews::Failure(error, _) => self.hub.report(error),
            FetchNews::Moved(partition, before) => self.follow(partition, before, reading),
            FetchNews::Topics(news) => self.learn(news, reading),
        }
    }

    /// Lets the cursor follow a position that was found, cut or lost.
    fn follow(&self, partition: TopicPartition, before: Option<Offset>, reading: &mut Reading) {
        let Some(own) = reading.partitions.get_mut(&partition) else {
            return;
        };
        (own.end, own.reported_end) = (None, None);
        match (
            reading.positions.core.bookmark(&partition),
            own.cursor.clone(),
            before,
        ) {
            (None, _, Some(offset)) => self.hub.tell(ConsumerEvent::Reset(partition, offset)),
            (None, _, None) => {}
            (Some(end), None, _) => own.cursor = Some(ReadCursor::at(end)),
            // The application gets there after the records that it has not taken yet.
            (end, Some(cursor), _) => {
                let chunk = Chunk::new(partition, None).ending_at(end);
                let bytes = size_of::<Chunk>();
                lock(&self.hub.inbox).push(Ok(ReadyChunk {
                    chunk,
                    cursor,
                    bytes,
                    is_end: false,
                }));
            }
        }
    }

    fn learn(&mut self, news: TopicNews, reading: &mut Reading) {
        let known = std::mem::replace(&mut self.missing, news.refusals.keys().cloned().collect());
        for (name, refusal) in news.refusals {
            self.unseen.remove(&name);
            if refusal.code != ErrorCode::UnknownTopicOrPartition {
                self.hub.report(refusal.of(format!("topic {name}")));
            } else if !known.contains(&name) {
                self.hub.tell(ConsumerEvent::MissingTopic(name));
            }
        }
        let reads_all = matches!(self.hub.options.source, Source::Topics(_));
        for name in news
            .found
            .iter()
            .filter(|it| reads_all && self.topics.iter().any(|own| **own == ***it))
        {
            // All records of a partition that is added later are new.
            let start = if self.unseen.remove(name) {
                self.hub.options.start
            } else {
                Start::Earliest
            };
            let indexes = reading
                .router
                .topic(name)
                .into_iter()
                .flat_map(|it| it.partitions.keys());
            let all = indexes.map(|index| TopicPartition::new(Arc::clone(name), *index));
            for partition in all
                .filter(|it| !reading.partitions.contains_key(it))
                .collect::<Vec<_>>()
            {
                reading.place(&partition, Err(start));
            }
        }
        if !self.unseen.is_empty() && reads_all {
            reading.router.suspect();
        }
        if let Source::Partitions(starts) = &self.hub.options.source {
            for (partition, _) in starts {
                let count = reading
                    .router
                    .topic(&partition.topic)
                    .map_or(0, |it| it.partitions.len());
                if count > 0 && reading.router.partition(partition).is_none() {
                    let code = ErrorCode::UnknownTopicOrPartition;
                    let why = format!("use 0 to {}", count - 1);
                    self.hub
                        .report(ClientError::refused(partition.to_string(), code, why));
                }
            }
        }
    }
}

impl Drop for ConsumerTask {
    fn drop(&mut self) {
        let mut reading = lock(&self.hub.reading);
        (reading.call, reading.closing, reading.has_stopped) = (None, None, true);
        let mut inbox = lock(&self.hub.inbox);
        inbox.has_stopped = true;
        inbox.wake();
    }
}
