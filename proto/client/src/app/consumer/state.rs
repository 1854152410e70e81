//! What the tasks of one consumer share: its partitions, and the records that wait.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::Waker;

use streambus_proto::ids::{BrokerId, Offset};

use super::ConsumerEvent;
use super::cursor::{ReadCursor, TakenPositions};
use crate::app::leaders::LeaderPosts;
use crate::app::record::Chunk;
use crate::consumer::{Bookmark, Consumer, Start};
use crate::driver::fetch::AskedPartitions;
use crate::error::ClientError;
use crate::member::GroupMetadata;
use crate::partition::TopicPartition;
use crate::router::Router;

/// The most events that wait for the application. The oldest go first.
const EVENTS_MAX: usize = 1_000;
/// The most errors that wait. A lasting cause brings its error again.
const FAILURES_MAX: usize = 16;

#[derive(Debug, Default)]
pub(super) struct OwnPartition {
    /// `None` until the position is known.
    pub(super) cursor: Option<Arc<ReadCursor>>,
    /// A closer replica, and until when it is used.
    pub(super) nearby: Option<(BrokerId, u64)>,
    /// Where the last fetch has seen it end.
    pub(super) end: Option<Offset>,
    /// By the application.
    pub(super) is_paused: bool,
    /// It waits to be given up.
    pub(super) is_leaving: bool,
}

#[derive(Debug)]
pub(super) struct Reading {
    pub(super) core: Consumer,
    pub(super) router: Router,
    pub(super) posts: LeaderPosts,
    pub(super) partitions: BTreeMap<TopicPartition, OwnPartition>,
    /// The partitions of the fetches under way, and of the lookups. A new position takes its
    /// partition out, so the answer is ignored.
    pub(super) fetching: BTreeMap<BrokerId, AskedPartitions>,
    /// Each with the number of its inquiry, and the leader that is asked.
    pub(super) inquired: BTreeMap<TopicPartition, (u64, BrokerId)>,
    /// Why the last fetch from a broker has failed, and the last look at the cluster.
    pub(super) failures: BTreeMap<BrokerId, String>,
    pub(super) cluster_failure: Option<String>,
    pub(super) member: Option<GroupMetadata>,
    /// A partition was taken away with records that the application had not committed.
    pub(super) has_lost_records: bool,
    pub(super) events: VecDeque<ConsumerEvent>,
}

impl Reading {
    pub(super) fn new(core: Consumer, member: Option<GroupMetadata>) -> Reading {
        Reading {
            core,
            router: Router::default(),
            posts: LeaderPosts::default(),
            partitions: BTreeMap::new(),
            fetching: BTreeMap::new(),
            inquired: BTreeMap::new(),
            failures: BTreeMap::new(),
            cluster_failure: None,
            member,
            has_lost_records: false,
            events: VecDeque::new(),
        }
    }

    pub(super) fn tell(&mut self, event: ConsumerEvent) {
        if self.events.len() == EVENTS_MAX {
            self.events.pop_front();
        }
        self.events.push_back(event);
    }

    /// The broker that a partition is fetched from.
    pub(super) fn source(&self, partition: &TopicPartition) -> Option<BrokerId> {
        source(&self.partitions, &self.router, partition)
    }

    /// Why the first partition that is not read is not.
    pub(super) fn trouble(&self, now_ms: u64) -> Option<String> {
        let why = |partition: &TopicPartition| {
            let Some(broker) = self.source(partition) else {
                return Some(format!("no leader of {partition} is known"));
            };
            let is_silent = self.posts.silent(now_ms).any(|post| post.broker == broker);
            let failure = self.failures.get(&broker).map(String::as_str);
            let why = failure.or(is_silent.then_some("it does not answer"))?;
            Some(format!("broker {broker} of {partition}: {why}"))
        };
        let first = self.partitions.keys().find_map(why);
        first.or_else(|| self.cluster_failure.clone())
    }

    fn forget_requests(&mut self, partition: &TopicPartition) {
        for asked in self.fetching.values_mut() {
            asked.remove(partition);
        }
        self.inquired.remove(partition);
        self.core.release(partition);
    }

    /// Adds a partition, or moves within it. Records that were fetched ahead are skipped.
    pub(super) fn place(&mut self, partition: &TopicPartition, at: Result<Bookmark, Start>) {
        self.forget_requests(partition);
        match at {
            Ok(bookmark) => self.core.assign_at(partition.clone(), bookmark),
            Err(start) => self.core.assign(partition.clone(), start),
        }
        let own = self.partitions.entry(partition.clone()).or_default();
        let cursor = self.core.bookmark(partition).map(ReadCursor::at);
        if let Some(old) = std::mem::replace(&mut own.cursor, cursor) {
            old.close();
        }
    }

    /// Fetches again from where the application is.
    pub(super) fn refetch(&mut self, partition: &TopicPartition) {
        if let Some(cursor) = self.cursor(partition) {
            let bookmark = cursor.bookmark(cursor.taken());
            self.forget_requests(partition);
            self.core.assign_at(partition.clone(), bookmark);
        }
    }

    pub(super) fn cursor(&self, partition: &TopicPartition) -> Option<&Arc<ReadCursor>> {
        self.partitions.get(partition)?.cursor.as_ref()
    }

    /// Changes why a partition is not fetched.
    pub(super) fn hold(
        &mut self,
        partition: &TopicPartition,
        change: impl FnOnce(&mut OwnPartition),
    ) {
        let Some(own) = self.partitions.get_mut(partition) else {
            return;
        };
        change(own);
        if own.is_paused || own.is_leaving {
            self.core.pause(partition);
            self.forget_requests(partition);
        } else {
            self.core.resume(partition);
        }
    }

    /// Returns whether the application has unsettled records of them.
    pub(super) fn remove(&mut self, partitions: &[TopicPartition]) -> bool {
        let mut is_unsettled = false;
        for partition in partitions {
            self.forget_requests(partition);
            self.core.unassign(partition);
            if let Some(cursor) = self.partitions.remove(partition).and_then(|it| it.cursor) {
                cursor.close();
                is_unsettled |= !cursor.is_settled();
            }
        }
        is_unsettled
    }

    pub(super) fn positions(&self, offset: impl Fn(&ReadCursor) -> Offset) -> TakenPositions {
        let place = |(partition, own): (&TopicPartition, &OwnPartition)| {
            let cursor = own.cursor.as_ref()?;
            Some((
                partition.clone(),
                (Arc::clone(cursor), cursor.bookmark(offset(cursor))),
            ))
        };
        TakenPositions {
            member: self.member.clone(),
            places: self.partitions.iter().filter_map(place).collect(),
        }
    }
}

pub(super) fn source(
    partitions: &BTreeMap<TopicPartition, OwnPartition>,
    router: &Router,
    partition: &TopicPartition,
) -> Option<BrokerId> {
    let nearby = partitions.get(partition).and_then(|own| own.nearby);
    nearby
        .map(|(replica, _)| replica)
        .or_else(|| router.leader(partition))
}

/// Records of one partition that wait for the application. One without records moves the position.
#[derive(Debug)]
pub(super) struct ReadyChunk {
    pub(super) chunk: Arc<Chunk>,
    pub(super) cursor: Arc<ReadCursor>,
    /// The position behind it.
    pub(super) end: Bookmark,
    pub(super) bytes: usize,
}

/// What waits for the application, in order. It has a lock of its own, which is held only briefly.
#[derive(Debug, Default)]
pub(super) struct Inbox {
    items: VecDeque<Result<ReadyChunk, ClientError>>,
    pub(super) bytes: usize,
    failures: usize,
    /// Set while the application waits.
    pub(super) waker: Option<Waker>,
    pub(super) has_stopped: bool,
}

impl Inbox {
    pub(super) fn push(&mut self, item: Result<ReadyChunk, ClientError>) {
        match &item {
            Ok(ready) => self.bytes += ready.bytes,
            Err(_) if self.failures == FAILURES_MAX => return,
            Err(_) => self.failures += 1,
        }
        self.items.push_back(item);
        self.wake();
    }

    pub(super) fn pop(&mut self) -> Option<Result<ReadyChunk, ClientError>> {
        let item = self.items.pop_front()?;
        match &item {
            Ok(ready) => self.bytes -= ready.bytes,
            Err(_) => self.failures -= 1,
        }
        Some(item)
    }

    pub(super) fn discard(&mut self, partition: &TopicPartition) {
        self.items.retain(|item| match item {
            Ok(ready) if ready.chunk.partition == *partition => {
                self.bytes -= ready.bytes;
                false
            }
            _ => true,
        });
    }

    pub(super) fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }
}
