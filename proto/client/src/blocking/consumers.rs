//! The consumers of the blocking client.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use streambus_proto::ids::Offset;
use streambus_proto::records::{BatchView, Record};

use super::{Client, FetchBounds, FetchedBatches, RebalanceListener, finish};
use crate::consumer::{Bookmark, ConsumerConfig, Start, Truncation};
use crate::driver::{AsyncConsumer, AsyncGroupConsumer};
use crate::error::ClientError;
use crate::member::{GroupMetadata, MemberConfig, Strategy, Subscription};
use crate::partition::TopicPartition;

/// An [`AsyncConsumer`] whose calls block.
#[derive(Debug)]
pub struct BlockingConsumer<'c> {
    driver: AsyncConsumer<'c>,
}

/// Called with the result of a commit.
type OnEnd<'c> = Box<dyn FnOnce(Result<(), ClientError>) + 'c>;

/// An [`AsyncGroupConsumer`] whose calls block.
pub struct GroupConsumer<'c> {
    driver: AsyncGroupConsumer<'c, AnyListener<'c>>,
    /// One for each commit that the driver has begun and not ended, the oldest first.
    on_ends: VecDeque<OnEnd<'c>>,
}

impl fmt::Debug for GroupConsumer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.driver.fmt(f)
    }
}

struct AnyListener<'c>(Box<dyn RebalanceListener + 'c>);

impl RebalanceListener for AnyListener<'_> {
    fn assigned(&mut self, partitions: &[TopicPartition]) {
        self.0.assigned(partitions);
    }

    fn revoked(&mut self, partitions: &[TopicPartition]) -> BTreeMap<TopicPartition, Offset> {
        self.0.revoked(partitions)
    }

    fn lost(&mut self, partitions: &[TopicPartition]) {
        self.0.lost(partitions);
    }
}

impl Client {
    /// See [`AsyncClient::consumer`](crate::driver::AsyncClient::consumer).
    pub fn consumer(&mut self, config: ConsumerConfig) -> BlockingConsumer<'_> {
        let driver = self.driver.consumer(config);
        BlockingConsumer { driver }
    }

    /// See [`AsyncClient::group_consumer`](crate::driver::AsyncClient::group_consumer).
    pub fn group_consumer(
        &mut self,
        group: &str,
        topics: &[&str],
        start: Start,
        config: ConsumerConfig,
    ) -> GroupConsumer<'_> {
        GroupConsumer::new(self.driver.group_consumer(group, topics, start, config))
    }

    /// See [`AsyncClient::group_member`](crate::driver::AsyncClient::group_member).
    pub fn group_member(
        &mut self,
        member: MemberConfig,
        start: Start,
        config: ConsumerConfig,
    ) -> Result<GroupConsumer<'_>, ClientError> {
        self.driver
            .group_member(member, start, config)
            .map(GroupConsumer::new)
    }

    /// See [`AsyncClient::classic_group_member`](crate::driver::AsyncClient::classic_group_member).
    pub fn classic_group_member(
        &mut self,
        member: MemberConfig,
        strategy: Strategy,
        start: Start,
        config: ConsumerConfig,
    ) -> Result<GroupConsumer<'_>, ClientError> {
        self.driver
            .classic_group_member(member, strategy, start, config)
            .map(GroupConsumer::new)
    }
}

impl BlockingConsumer<'_> {
    /// See [`AsyncConsumer::with_bounds`].
    #[must_use]
    pub fn with_bounds(self, bounds: FetchBounds) -> Self {
        let driver = self.driver.with_bounds(bounds);
        BlockingConsumer { driver }
    }

    /// See [`AsyncConsumer::poll`].
    pub fn poll(
        &mut self,
        mut hand_on: &mut dyn FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>),
    ) -> Result<u64, ClientError> {
        finish(self.driver.poll(&mut hand_on))
    }

    blocking! { AsyncConsumer:
        change fn assign(partition: TopicPartition, start: Start);
        change fn assign_at(partition: TopicPartition, bookmark: Bookmark);
        change fn unassign(partition: &TopicPartition);
        change fn pause(partition: &TopicPartition);
        change fn resume(partition: &TopicPartition);
        look fn position(partition: &TopicPartition) -> Option<Offset>;
        look fn bookmark(partition: &TopicPartition) -> Option<Bookmark>;
        change fn take_truncations() -> Vec<Truncation>;
        look fn at_end() -> bool;
        wait fn poll_batches(found: &mut Vec<FetchedBatches>) -> Result<(), ClientError>;
        wait fn fetch_ahead();
        look fn trouble() -> Option<String>;
    }
}

impl<'c> GroupConsumer<'c> {
    fn new(driver: AsyncGroupConsumer<'c>) -> Self {
        GroupConsumer {
            driver: driver.with_listener(AnyListener(Box::new(()))),
            on_ends: VecDeque::new(),
        }
    }

    /// Tells `listener` when the partitions change.
    #[must_use]
    pub fn with_listener(mut self, listener: impl RebalanceListener + 'c) -> Self {
        self.driver = self.driver.with_listener(AnyListener(Box::new(listener)));
        self
    }

    /// See [`AsyncGroupConsumer::with_starts`].
    #[must_use]
    pub fn with_starts(
        mut self,
        starts: impl IntoIterator<Item = (TopicPartition, Start)>,
    ) -> Self {
        self.driver = self.driver.with_starts(starts);
        self
    }

    /// See [`AsyncGroupConsumer::poll`].
    pub fn poll(
        &mut self,
        mut hand_on: &mut dyn FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>),
    ) -> Result<u64, ClientError> {
        self.end_commits(false);
        finish(self.driver.poll(&mut hand_on))
    }

    /// See [`AsyncGroupConsumer::commit`].
    pub fn commit(
        &mut self,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        self.end_commits(true);
        finish(self.driver.commit(offsets))
    }

    /// As [`GroupConsumer::commit`], but does not wait for the result and never tries again.
    /// `on_end` gets the result during a later call of [`poll`](GroupConsumer::poll),
    /// [`commit`](GroupConsumer::commit) or [`leave`](GroupConsumer::leave).
    pub fn commit_async(
        &mut self,
        offsets: &BTreeMap<TopicPartition, Offset>,
        on_end: impl FnOnce(Result<(), ClientError>) + 'c,
    ) {
        self.call_on_ends();
        let begun = finish(self.driver.begin_commit(offsets));
        match begun {
            Ok(()) => self.on_ends.push_back(Box::new(on_end)),
            Err(error) => on_end(Err(error)),
        }
    }

    /// See [`AsyncGroupConsumer::leave`].
    pub fn leave(mut self) -> Result<(), ClientError> {
        self.end_commits(true);
        finish(self.driver.leave())
    }

    /// Ends the commits that nobody waited for: all, or those whose answers have come.
    fn end_commits(&mut self, waits: bool) {
        finish(self.driver.take_commits(waits));
        self.call_on_ends();
    }

    fn call_on_ends(&mut self) {
        for result in self.driver.take_commit_results() {
            let on_end = self.on_ends.pop_front();
            on_end.expect("each commit has its callback")(result);
        }
    }

    blocking! { AsyncGroupConsumer:
        look fn partitions() -> impl Iterator<Item = &TopicPartition>;
        look fn position(partition: &TopicPartition) -> Option<Offset>;
        look fn bookmark(partition: &TopicPartition) -> Option<Bookmark>;
        change fn take_truncations() -> Vec<Truncation>;
        change fn seek(partition: &TopicPartition, start: Start);
        change fn pause(partition: &TopicPartition);
        change fn resume(partition: &TopicPartition);
        change fn subscribe(subscription: Subscription);
        look fn metadata() -> GroupMetadata;
    }
}
