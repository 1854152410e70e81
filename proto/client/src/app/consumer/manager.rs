//! The task that finds a consumer's leaders and first offsets, and starts its fetchers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset};
use tokio::task::JoinSet;
use tokio::time::sleep;

use super::cursor::ReadCursor;
use super::fetcher::{FAILURE_PAUSE_MS, Fetcher};
use super::options::Source;
use super::session::FetchSession;
use super::state::{Reading, ReadyChunk};
use super::{ConsumerEvent, ConsumerHub};
use crate::app::leaders::{REFRESH_EVERY_MS, RETRY, TICK, TopicNews, look_at};
use crate::app::lock;
use crate::app::record::Chunk;
use crate::consumer::Start;
use crate::driver::AsyncClient;
use crate::driver::placing::{Finding, Findings, Inquiry, unless_passing};
use crate::error::ClientError;
use crate::partition::TopicPartition;

/// How often a topic that does not exist, or may not be seen, is asked for.
const MISSING_EVERY_MS: u64 = 1_000;

/// The number and the leader of an inquiry, its client, and its result.
type EndedInquiry = ((u64, BrokerId), AsyncClient, Findings);

pub(super) struct ConsumerManager {
    hub: Arc<ConsumerHub>,
    client: AsyncClient,
    fetchers: JoinSet<()>,
    /// Each has a client of its own, so that a frozen leader delays no other.
    inquiries: JoinSet<EndedInquiry>,
    idle_clients: BTreeMap<BrokerId, AsyncClient>,
    inquiry_count: u64,
    refresh_ms: u64,
    /// The topics that the last look has lacked.
    missing: BTreeSet<Arc<str>>,
    has_looked: bool,
}

impl ConsumerManager {
    pub(super) fn new(hub: Arc<ConsumerHub>) -> ConsumerManager {
        ConsumerManager {
            client: hub.cluster.impatient_client(),
            hub,
            fetchers: JoinSet::new(),
            inquiries: JoinSet::new(),
            idle_clients: BTreeMap::new(),
            inquiry_count: 0,
            refresh_ms: 0,
            missing: BTreeSet::new(),
            has_looked: false,
        }
    }

    pub(super) async fn run(mut self) {
        loop {
            let lacks = self.find_leaders().await;
            self.inquire();
            self.staff();
            tokio::select! {
                Some(Ok(done)) = self.inquiries.join_next() => self.take_findings(done),
                () = self.hub.manage.notified() => {}
                () = sleep(if lacks { RETRY } else { TICK }) => {}
            }
        }
    }

    /// Returns whether any were missing.
    async fn find_leaders(&mut self) -> bool {
        let now_ms = self.client.now_ms();
        let (lacks, topics) = {
            let reading = &mut *lock(&self.hub.reading);
            let mut partitions = reading.partitions.keys();
            // A topic or a partition that does not exist is asked for less often.
            let lacks = partitions.any(|it| {
                let is_missing =
                    self.missing.contains(&it.topic) && reading.router.partition(it).is_none();
                reading.router.leader(it).is_none() && !is_missing
            });
            if lacks || now_ms >= self.refresh_ms || reading.posts.doubt(now_ms) {
                reading.router.suspect();
            }
            if !reading.router.refresh_due(now_ms) {
                return lacks;
            }
            reading.router.asked(now_ms);
            let named = self
                .hub
                .options
                .topics()
                .iter()
                .map(|name| Arc::from(name.as_str()));
            let own = reading.partitions.keys().map(|it| Arc::clone(&it.topic));
            (
                lacks,
                Vec::from_iter(named.chain(own).collect::<BTreeSet<_>>()),
            )
        };
        let news = look_at(&mut self.client, &topics).await;
        lock(&self.hub.reading).cluster_failure = news.as_ref().err().map(ToString::to_string);
        match news {
            Ok(news) => self.learn(news),
            Err(error) => self.hub.report(unless_passing(error)),
        }
        lacks
    }

    fn learn(&mut self, (view, refusals): TopicNews) {
        let (reading, now_ms) = (&mut *lock(&self.hub.reading), self.client.now_ms());
        let is_first = !std::mem::replace(&mut self.has_looked, true);
        let is_empty = view.topics.iter().any(|it| it.partitions.is_empty());
        let is_whole = refusals.is_empty() && !is_empty;
        self.refresh_ms = now_ms
            + if is_whole {
                REFRESH_EVERY_MS
            } else {
                MISSING_EVERY_MS
            };
        let known = std::mem::replace(&mut self.missing, refusals.keys().cloned().collect());
        for (name, refusal) in refusals {
            reading.router.forget(&name);
            if refusal.code != ErrorCode::UnknownTopicOrPartition {
                self.hub.report(Err(refusal.of(format!("topic {name}"))));
            } else if !known.contains(&name) {
                reading.tell(ConsumerEvent::MissingTopic(name));
            }
        }
        if let Source::Topics(_) = self.hub.options.source {
            // All records of a partition that is added later are new.
            let start = if is_first {
                self.hub.options.start
            } else {
                Start::Earliest
            };
            for topic in &view.topics {
                for index in topic.partitions.keys() {
                    let partition = TopicPartition::new(Arc::clone(&topic.name), *index);
                    if !reading.partitions.contains_key(&partition) {
                        reading.place(&partition, Err(start));
                    }
                }
            }
        }
        reading.router.learn(view, now_ms);
        if let Source::Partitions(starts) = &self.hub.options.source {
            for (partition, _) in starts {
                let count = reading
                    .router
                    .topic(&partition.topic)
                    .map_or(0, |it| it.partitions.len());
                if count > 0 && reading.router.partition(partition).is_none() {
                    self.missing.insert(Arc::clone(&partition.topic));
                    self.refresh_ms = now_ms + MISSING_EVERY_MS;
                    let (code, why) = (
                        ErrorCode::UnknownTopicOrPartition,
                        format!("use 0 to {}", count - 1),
                    );
                    self.hub
                        .report(Err(ClientError::refused(partition.to_string(), code, why)));
                }
            }
        }
    }

    /// Asks for first offsets, and has positions compared with new leaders.
    fn inquire(&mut self) {
        let reading = &mut *lock(&self.hub.reading);
        for inquiry in Inquiry::due(&mut reading.core, &reading.router, self.client.now_ms()) {
            self.inquiry_count += 1;
            let ticket = (self.inquiry_count, inquiry.leader());
            reading
                .inquired
                .extend(inquiry.partitions().into_iter().map(|it| (it, ticket)));
            let idle = self.idle_clients.remove(&inquiry.leader());
            let mut client = idle.unwrap_or_else(|| self.hub.cluster.impatient_client());
            client
                .router
                .learn(reading.router.brokers_only(), client.now_ms());
            let isolation = self.hub.options.reading.isolation;
            self.inquiries.spawn(async move {
                let findings = client.inquire(inquiry, isolation).await;
                (ticket, client, findings)
            });
        }
    }

    fn take_findings(&mut self, (ticket, client, (findings, outcome)): EndedInquiry) {
        self.idle_clients.insert(ticket.1, client);
        self.hub.report(outcome);
        let reading = &mut *lock(&self.hub.reading);
        for (partition, finding) in findings {
            if reading.inquired.get(&partition) == Some(&ticket) {
                reading.inquired.remove(&partition);
                self.apply(reading, &partition, finding);
            }
        }
    }

    fn apply(&self, reading: &mut Reading, partition: &TopicPartition, finding: Finding) {
        let (before, now_ms) = (reading.core.position(partition), self.client.now_ms());
        let applied = finding.apply(partition, (&mut reading.core, &mut reading.router), now_ms);
        let truncations = reading.core.take_truncations();
        if applied.is_err() {
            reading.core.lost(partition, now_ms + FAILURE_PAUSE_MS);
        }
        self.hub.report_for(partition, applied);
        reading.note_reset(partition, before);
        for truncation in truncations {
            reading.tell(ConsumerEvent::Truncated(truncation));
        }
        let Some(end) = reading
            .core
            .bookmark(partition)
            .filter(|it| Some(it.offset()) != before)
        else {
            return;
        };
        let own = reading
            .partitions
            .get_mut(partition)
            .expect("it was still inquired");
        if let Some(cursor) = own.cursor.clone() {
            // The application gets there after the records that it has not taken yet.
            let chunk = Arc::new(Chunk::new(partition.clone(), None));
            let bytes = size_of::<Chunk>();
            lock(&self.hub.inbox).push(Ok(ReadyChunk {
                chunk,
                cursor,
                end,
                bytes,
            }));
        } else {
            own.cursor = Some(ReadCursor::at(end));
        }
    }

    /// Leaves silent brokers, and starts and wakes the fetchers that have work.
    fn staff(&mut self) {
        let (now_ms, mut added) = (self.client.now_ms(), Vec::new());
        let mut guard = lock(&self.hub.reading);
        let reading = &mut *guard;
        let silent: Vec<_> = reading.posts.silent(now_ms).cloned().collect();
        for own in reading.partitions.values_mut() {
            let is_silent = |broker| silent.iter().any(|post| post.broker == broker);
            own.nearby
                .take_if(|(replica, until_ms)| *until_ms <= now_ms || is_silent(*replica));
        }
        for post in silent {
            let mut asked = reading.fetching.get(&post.broker).into_iter().flatten();
            if asked.any(|(partition, _)| reading.source(partition) != Some(post.broker)) {
                post.abandon.notify_waiters();
            }
        }
        let partitions = reading.partitions.keys();
        let mut sources: BTreeSet<_> = partitions.filter_map(|it| reading.source(it)).collect();
        // A fetch that began now would keep the other partitions of its leader waiting.
        for (_, leader) in reading.inquired.values() {
            sources.remove(leader);
        }
        for broker in sources {
            added.extend(reading.posts.add(broker));
            reading.posts.wake(Some(broker));
        }
        drop(guard);
        for post in added {
            let (hub, session) = (Arc::clone(&self.hub), FetchSession::default());
            self.fetchers.spawn(
                Fetcher {
                    hub,
                    post,
                    session,
                    turn: 0,
                }
                .run(),
            );
        }
    }
}

impl Drop for ConsumerManager {
    fn drop(&mut self) {
        let mut inbox = lock(&self.hub.inbox);
        inbox.has_stopped = true;
        inbox.wake();
    }
}

impl Reading {
    /// Tells the application if a position that was known has to be found anew.
    pub(super) fn note_reset(&mut self, partition: &TopicPartition, before: Option<Offset>) {
        if let Some(offset) = before.filter(|_| self.core.position(partition).is_none()) {
            self.tell(ConsumerEvent::Reset(partition.clone(), offset));
        }
    }
}
