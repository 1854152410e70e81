//! Consuming as a member of a group, which tells it what to read.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::hash::{BuildHasher, RandomState};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::messages::OffsetCommitRequest;
use streambus_proto::records::{BatchView, Record};

use super::linked_member::LinkedMember;
use super::{AsyncClient, AsyncConsumer};
use crate::consumer::{Bookmark, ConsumerConfig, Start, Truncation};
use crate::error::ClientError;
use crate::member::{
    COMMIT_BY_NAME_LAST, GroupError, GroupMetadata, Member, MemberConfig, Step, Strategy,
    Subscription, bookmarks_request, commit_result,
};
use crate::partition::TopicPartition;
use crate::reaction::{Reaction, reaction};
use crate::request::Reply;
use crate::router::CoordinatorOf;

/// Commits that nobody waits for, at most. Further ones wait for the first.
const COMMITS_MAX: usize = 16;
/// Results of commits that are kept for a caller that does not take them; the oldest go first.
const COMMIT_RESULTS_MAX: usize = 1_000;

/// What an application does when its partitions change. Each method is called during a poll.
pub trait RebalanceListener {
    /// The consumer reads these partitions from now on.
    fn assigned(&mut self, partitions: &[TopicPartition]) {
        let _ = partitions;
    }

    /// Other members will read these partitions. Returns the offsets to commit before: of each
    /// partition the next record to be read. If the commit fails, other members read these records
    /// again.
    fn revoked(&mut self, partitions: &[TopicPartition]) -> BTreeMap<TopicPartition, Offset> {
        let _ = partitions;
        BTreeMap::new()
    }

    /// The group went on without this consumer. Other members may read these partitions already.
    fn lost(&mut self, partitions: &[TopicPartition]) {
        let _ = partitions;
    }
}

/// No listener.
impl RebalanceListener for () {}

/// A commit that nobody waits for.
struct AsyncCommit {
    broker: BrokerId,
    /// That of its link.
    serial: u64,
    correlation_id: i32,
}

/// Reads topics together with the other members of a consumer group.
pub struct AsyncGroupConsumer<'c, L = ()> {
    consumer: AsyncConsumer<'c>,
    linked: LinkedMember,
    listener: L,
    /// Partitions whose committed offset the consumer does not know yet.
    unplaced: BTreeSet<TopicPartition>,
    /// Where to begin in partitions of which the group has committed nothing.
    start: Start,
    /// The same for single partitions.
    starts: BTreeMap<TopicPartition, Start>,
    /// At most `COMMITS_MAX`, the oldest first.
    committing: VecDeque<AsyncCommit>,
    /// Their results that the caller has not taken, the oldest first.
    commit_results: VecDeque<Result<(), ClientError>>,
}

impl<L> fmt::Debug for AsyncGroupConsumer<'_, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("AsyncGroupConsumer");
        shown.field("linked", &self.linked).finish_non_exhaustive()
    }
}

impl AsyncClient {
    /// A consumer that joins `group` with its first poll, by the consumer protocol (KIP-848). It
    /// begins where the group has committed, and at `start` where it has not.
    pub fn group_consumer(
        &mut self,
        group: &str,
        topics: &[&str],
        start: Start,
        config: ConsumerConfig,
    ) -> AsyncGroupConsumer<'_> {
        let topics = topics.iter().map(|topic| (*topic).to_owned());
        let member = MemberConfig::new(group, Subscription::Topics(topics.collect()));
        let consumer = self.group_member(member, start, config);
        consumer.expect("only patterns can be invalid")
    }

    /// As [`AsyncClient::group_consumer`], for a classic group or topics by a pattern.
    ///
    /// # Errors
    /// [`ClientError::Group`] if the pattern is invalid.
    pub fn group_member(
        &mut self,
        member: MemberConfig,
        start: Start,
        config: ConsumerConfig,
    ) -> Result<AsyncGroupConsumer<'_>, ClientError> {
        Ok(self.consume_as(Member::new(member, random())?, start, config))
    }

    /// As [`AsyncClient::group_member`], in a classic group with this strategy, whatever protocol
    /// `member` names.
    ///
    /// # Errors
    /// [`ClientError::Group`] if the pattern is invalid.
    pub fn classic_group_member(
        &mut self,
        member: MemberConfig,
        strategy: Strategy,
        start: Start,
        config: ConsumerConfig,
    ) -> Result<AsyncGroupConsumer<'_>, ClientError> {
        let member = Member::new_classic(member, strategy, random())?;
        Ok(self.consume_as(member, start, config))
    }

    fn consume_as(
        &mut self,
        member: Member,
        start: Start,
        config: ConsumerConfig,
    ) -> AsyncGroupConsumer<'_> {
        AsyncGroupConsumer {
            linked: LinkedMember::new(member),
            consumer: self.consumer(config),
            listener: (),
            unplaced: BTreeSet::new(),
            start,
            starts: BTreeMap::new(),
            committing: VecDeque::new(),
            commit_results: VecDeque::new(),
        }
    }
}

impl<'c, L: RebalanceListener> AsyncGroupConsumer<'c, L> {
    /// Tells `listener` when the partitions change.
    #[must_use]
    pub fn with_listener<N: RebalanceListener>(self, listener: N) -> AsyncGroupConsumer<'c, N> {
        AsyncGroupConsumer {
            consumer: self.consumer,
            linked: self.linked,
            listener,
            unplaced: self.unplaced,
            start: self.start,
            starts: self.starts,
            committing: self.committing,
            commit_results: self.commit_results,
        }
    }

    /// Says where to begin in single partitions, if the group has committed nothing of them.
    #[must_use]
    pub fn with_starts(
        mut self,
        starts: impl IntoIterator<Item = (TopicPartition, Start)>,
    ) -> Self {
        self.starts = starts.into_iter().collect();
        self
    }

    /// The partitions that it reads now.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.consumer.core.partitions()
    }

    /// The offset of the next record to be read; `None` until it was found.
    pub fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.consumer.position(partition)
    }

    /// See [`AsyncConsumer::bookmark`].
    pub fn bookmark(&self, partition: &TopicPartition) -> Option<Bookmark> {
        self.consumer.bookmark(partition)
    }

    /// See [`AsyncConsumer::take_truncations`].
    pub fn take_truncations(&mut self) -> Vec<Truncation> {
        self.consumer.take_truncations()
    }

    /// Offsets with the leader epochs of the records before them.
    fn bookmarks(
        &self,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> BTreeMap<TopicPartition, Bookmark> {
        let bookmark = |(partition, offset): (&TopicPartition, &Offset)| {
            let read = self.bookmark(partition).map(|read| read.at(*offset));
            (
                partition.clone(),
                read.unwrap_or_else(|| Bookmark::new(*offset, None)),
            )
        };
        offsets.iter().map(bookmark).collect()
    }

    /// Moves to another place in a partition that it reads.
    pub fn seek(&mut self, partition: &TopicPartition, start: Start) {
        if self.unplaced.remove(partition) || self.partitions().any(|own| own == partition) {
            self.consumer.assign(partition.clone(), start);
        }
    }

    /// Reads no more of a partition until it is resumed. The group leaves it to this member.
    pub fn pause(&mut self, partition: &TopicPartition) {
        self.consumer.pause(partition);
    }

    /// Reads a partition again.
    pub fn resume(&mut self, partition: &TopicPartition) {
        self.consumer.resume(partition);
    }

    /// Like [`AsyncConsumer::poll`], for the partitions that the group assigns. Partitions are
    /// reassigned only at the start of a poll, so a caller that
    /// [commits](AsyncGroupConsumer::commit) before each poll leaves nothing to be read twice. Poll
    /// again within the group's session timeout.
    ///
    /// # Errors
    /// [`ClientError::Group`] if the group does not take it, and those of
    /// [`AsyncConsumer::poll`].
    pub async fn poll(
        &mut self,
        hand_on: &mut impl FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>),
    ) -> Result<u64, ClientError> {
        self.take_commits(false).await;
        let taken = match self.take_steps().await {
            Ok(()) => self.place().await,
            Err(error) => Err(error),
        };
        match taken {
            Err(error) if is_passing(&error) => self.linked.disconnect(self.consumer.client),
            taken => taken?,
        }
        self.consumer.poll(hand_on).await
    }

    /// Stays in the group without fetching, for a caller that reads the partitions by other means.
    /// Returns them. Call it again within the group's heartbeat interval.
    ///
    /// # Errors
    /// [`ClientError::Group`] if the group does not take it.
    pub async fn stay(&mut self) -> Result<Vec<TopicPartition>, ClientError> {
        match self.take_steps().await {
            Err(error) if is_passing(&error) => self.linked.disconnect(self.consumer.client),
            taken => taken?,
        }
        Ok(self.linked.member.partitions().cloned().collect())
    }

    /// Does what the group asks for, until an answer is awaited or nothing is to be done.
    async fn take_steps(&mut self) -> Result<(), ClientError> {
        loop {
            let is_idle = self.partitions().next().is_none();
            let client = &mut *self.consumer.client;
            if !self.linked.take_answer(client, is_idle).await? {
                return Ok(());
            }
            match self.linked.member.next(client.now_ms()) {
                Step::Wait(_) => return Ok(()),
                Step::Ask(request) => self.linked.ask(client, request).await?,
                Step::LookUp(topics) => self.linked.look_up(client, topics).await?,
                Step::Revoke(partitions) => self.revoke(&partitions).await,
                Step::Lose(partitions) => {
                    self.remove(&partitions);
                    self.listener.lost(&partitions);
                }
                Step::Assign(partitions) => {
                    self.listener.assigned(&partitions);
                    self.unplaced.extend(partitions);
                }
            }
        }
    }

    async fn revoke(&mut self, partitions: &[TopicPartition]) {
        let offsets = self.listener.revoked(partitions);
        if !offsets.is_empty() {
            // The listener's documentation says what an error means.
            let _ = self.try_commit(&offsets).await;
        }
        self.remove(partitions);
    }

    fn remove(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.unplaced.remove(partition);
            self.consumer.unassign(partition);
        }
    }

    /// Begins to read new partitions at the offsets that the group has committed.
    async fn place(&mut self) -> Result<(), ClientError> {
        if self.unplaced.is_empty() {
            return Ok(());
        }
        // Whoever had them before may have a transaction open that moves the offsets.
        let client = &mut *self.consumer.client;
        let mut committed = client.group_bookmarks(self.linked.member.group()).await?;
        for partition in std::mem::take(&mut self.unplaced) {
            if let Some(bookmark) = committed.remove(&partition) {
                self.consumer.assign_at(partition, bookmark);
            } else {
                let start = self.starts.get(&partition).copied();
                self.consumer.assign(partition, start.unwrap_or(self.start));
            }
        }
        Ok(())
    }

    /// Commits offsets for the group: of each partition the next one to be read.
    ///
    /// # Errors
    /// [`ClientError::Group`], with [`GroupError::Fenced`] if other members read the partitions
    /// now.
    pub async fn commit(
        &mut self,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        self.take_commits(true).await;
        if offsets.is_empty() {
            return Ok(());
        }
        let committed = self.try_commit(offsets).await;
        match &committed {
            // The group may have gone on to another epoch with this member, and will say which.
            Err(ClientError::Group(GroupError::Fenced(ErrorCode::StaleMemberEpoch))) => {
                self.linked.member.hurry();
                self.stay().await?;
                self.try_commit(offsets).await
            }
            _ => committed,
        }
    }

    async fn try_commit(
        &mut self,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        let metadata = self.linked.member.newest_metadata();
        let bookmarks = self.bookmarks(offsets);
        self.consumer
            .client
            .commit_bookmarks(&metadata, &bookmarks)
            .await
    }

    /// As [`AsyncGroupConsumer::commit`], but does not wait for the result and never tries again.
    /// [`take_commit_results`](AsyncGroupConsumer::take_commit_results) has it after a later
    /// [`poll`](AsyncGroupConsumer::poll) or [`commit`](AsyncGroupConsumer::commit).
    ///
    /// # Errors
    /// The commit was not sent, and has no other result.
    pub async fn begin_commit(
        &mut self,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        if self.committing.len() >= COMMITS_MAX {
            self.take_commits(true).await;
        }
        let metadata = self.metadata();
        let bookmarks = self.bookmarks(offsets);
        let request = bookmarks_request(&metadata, &bookmarks);
        let client = &mut *self.consumer.client;
        let broker = client
            .find_coordinator(CoordinatorOf::Group, &metadata.group)
            .await?;
        let commit = on_link!(client, Some(broker), |link| {
            let correlation_id = link.send_up_to(COMMIT_BY_NAME_LAST, &request, &[]).await?;
            Ok(AsyncCommit {
                broker,
                serial: link.serial(),
                correlation_id,
            })
        })?;
        self.committing.push_back(commit);
        Ok(())
    }

    /// Takes the results of [`begin_commit`](AsyncGroupConsumer::begin_commit) that are known so
    /// far, in the order of the commits.
    pub fn take_commit_results(&mut self) -> impl Iterator<Item = Result<(), ClientError>> + '_ {
        self.commit_results.drain(..)
    }

    /// Reads the answers to commits that nobody waited for: all, or those that have come.
    pub(crate) async fn take_commits(&mut self, waits: bool) {
        while let Some(&AsyncCommit {
            broker,
            serial,
            correlation_id,
        }) = self.committing.front()
        {
            let client = &mut *self.consumer.client;
            let reply = if waits && client.has_link(broker, serial) {
                let answer = client.answer_unless_fenced(broker, correlation_id, 0).await;
                answer.map(|answer| Some(Reply::new(answer)))
            } else {
                client.arrived::<OffsetCommitRequest<'_>>(broker, serial, correlation_id)
            };
            let result = match reply {
                Ok(None) => return,
                Ok(Some(reply)) => reply
                    .read()
                    .map_err(ClientError::from)
                    .and_then(|answer| commit_result(&answer).map_err(|(_, error)| error.into())),
                Err(error) => Err(error),
            };
            self.committing.pop_front();
            if self.commit_results.len() >= COMMIT_RESULTS_MAX {
                self.commit_results.pop_front();
            }
            self.commit_results.push_back(result);
        }
    }

    /// Which member this is, for offsets that a
    /// [`AsyncTransactionalProducer`](super::AsyncTransactionalProducer) commits.
    pub fn metadata(&self) -> GroupMetadata {
        self.linked.member.metadata()
    }

    /// Leaves the group, so that other members take over at once. If leaving fails, they take over
    /// after the session timeout.
    ///
    /// # Errors
    /// [`ClientError`] if the coordinator could not be informed.
    pub async fn leave(mut self) -> Result<(), ClientError> {
        self.take_commits(true).await;
        self.linked.leave(self.consumer.client).await
    }
}

/// A number that no other member of the group has.
pub(crate) fn random() -> u128 {
    let half = || u128::from(RandomState::new().hash_one(std::process::id()));
    half() << 64 | half()
}

/// Whether the group may be well again soon, perhaps with another coordinator.
pub(crate) fn is_passing(error: &ClientError) -> bool {
    match error {
        ClientError::Transport(_)
        | ClientError::GaveUp(_)
        | ClientError::Group(GroupError::Retriable(_)) => true,
        ClientError::Refused { refusal, .. } => reaction(refusal.code) != Reaction::GiveUp,
        _ => false,
    }
}
