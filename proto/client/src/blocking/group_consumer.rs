//! Consuming as a member of a group, which tells it what to read.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::hash::{BuildHasher, RandomState};

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, Offset};
use streambus_proto::messages::OffsetCommitRequest;
use streambus_proto::records::{BatchView, Record};

use super::linked_member::LinkedMember;
use super::{BlockingConsumer, Client};
use crate::consumer::{ConsumerConfig, Start};
use crate::error::ClientError;
use crate::member::{
    COMMIT_BY_NAME_LAST, GroupError, GroupMetadata, Member, MemberConfig, Step, Subscription,
    commit_request, commit_result,
};
use crate::partition::TopicPartition;
use crate::reaction::{Reaction, reaction};
use crate::router::CoordinatorOf;

/// Commits that nobody waits for, at most. Further ones wait for the first.
const COMMITS_MAX: usize = 16;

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

/// Called with the result of a commit.
type OnEnd<'c> = Box<dyn FnOnce(Result<(), ClientError>) + 'c>;

/// A commit that nobody waits for.
struct AsyncCommit<'c> {
    broker: BrokerId,
    correlation_id: i32,
    on_end: OnEnd<'c>,
}

/// Reads topics together with the other members of a consumer group.
pub struct GroupConsumer<'c> {
    consumer: BlockingConsumer<'c>,
    linked: LinkedMember,
    listener: Option<Box<dyn RebalanceListener + 'c>>,
    /// Partitions whose committed offset the consumer does not know yet.
    unplaced: BTreeSet<TopicPartition>,
    /// Where to begin in partitions of which the group has committed nothing.
    start: Start,
    /// The same for single partitions.
    starts: BTreeMap<TopicPartition, Start>,
    /// At most `COMMITS_MAX`, the oldest first.
    committing: VecDeque<AsyncCommit<'c>>,
}

impl fmt::Debug for GroupConsumer<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("GroupConsumer");
        shown.field("linked", &self.linked).finish_non_exhaustive()
    }
}

impl Client {
    /// A consumer that joins `group` with its first poll, by the consumer protocol (KIP-848). It
    /// begins where the group has committed, and at `start` where it has not.
    pub fn group_consumer(
        &mut self,
        group: &str,
        topics: &[&str],
        start: Start,
        config: ConsumerConfig,
    ) -> GroupConsumer<'_> {
        let topics = topics.iter().map(|topic| (*topic).to_owned());
        let member = MemberConfig::new(group, Subscription::Topics(topics.collect()));
        let consumer = self.group_member(member, start, config);
        consumer.expect("only patterns can be invalid")
    }

    /// As [`Client::group_consumer`], for a classic group or topics by a pattern.
    ///
    /// # Errors
    /// [`ClientError::Group`] if the pattern is invalid.
    pub fn group_member(
        &mut self,
        member: MemberConfig,
        start: Start,
        config: ConsumerConfig,
    ) -> Result<GroupConsumer<'_>, ClientError> {
        Ok(GroupConsumer {
            linked: LinkedMember::new(Member::new(member, random())?),
            consumer: self.consumer(config),
            listener: None,
            unplaced: BTreeSet::new(),
            start,
            starts: BTreeMap::new(),
            committing: VecDeque::new(),
        })
    }
}

impl<'c> GroupConsumer<'c> {
    /// Tells `listener` when the partitions change.
    #[must_use]
    pub fn with_listener(mut self, listener: impl RebalanceListener + 'c) -> Self {
        self.listener = Some(Box::new(listener));
        self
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

    /// Like [`BlockingConsumer::poll`], for the partitions that the group assigns. Partitions are
    /// reassigned only at the start of a poll, so a caller that [commits](GroupConsumer::commit)
    /// before each poll leaves nothing to be read twice. Poll again within the group's session
    /// timeout.
    ///
    /// # Errors
    /// [`ClientError::Group`] if the group does not take it, and those of
    /// [`BlockingConsumer::poll`].
    pub fn poll(
        &mut self,
        hand_on: &mut dyn FnMut(&TopicPartition, &BatchView<'_>, &Record<'_>),
    ) -> Result<u64, ClientError> {
        self.take_commits(false);
        let taken = self.take_steps().and_then(|()| self.place());
        match taken {
            Err(error) if is_passing(&error) => self.linked.disconnect(self.consumer.client),
            taken => taken?,
        }
        self.consumer.poll(hand_on)
    }

    /// Does what the group asks for, until an answer is awaited or nothing is to be done.
    fn take_steps(&mut self) -> Result<(), ClientError> {
        loop {
            let is_idle = self.partitions().next().is_none();
            let client = &mut *self.consumer.client;
            if !self.linked.take_answer(client, is_idle)? {
                return Ok(());
            }
            match self.linked.member.next(client.now_ms()) {
                Step::Wait(_) => return Ok(()),
                Step::Ask(request) => self.linked.ask(client, request)?,
                Step::LookUp(topics) => {
                    let topics = topics
                        .as_ref()
                        .map(|names| names.iter().map(String::as_str));
                    let topics: Option<Vec<&str>> = topics.map(Iterator::collect);
                    let view = client.refresh(topics.as_deref())?;
                    let now_ms = client.now_ms();
                    self.linked.member.learn(view.topics.iter(), now_ms);
                }
                Step::Revoke(partitions) => self.revoke(&partitions),
                Step::Lose(partitions) => {
                    self.remove(&partitions);
                    if let Some(listener) = &mut self.listener {
                        listener.lost(&partitions);
                    }
                }
                Step::Assign(partitions) => {
                    if let Some(listener) = &mut self.listener {
                        listener.assigned(&partitions);
                    }
                    self.unplaced.extend(partitions);
                }
            }
        }
    }

    fn revoke(&mut self, partitions: &[TopicPartition]) {
        let offsets = self.listener.as_mut().map(|it| it.revoked(partitions));
        let offsets = offsets.unwrap_or_default();
        if !offsets.is_empty() {
            // The listener's documentation says what an error means.
            let _ = self.try_commit(&offsets);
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
    fn place(&mut self) -> Result<(), ClientError> {
        if self.unplaced.is_empty() {
            return Ok(());
        }
        // Whoever had them before may have a transaction open that moves the offsets.
        let client = &mut *self.consumer.client;
        let committed = client.fetch_offsets(self.linked.member.group(), true)?;
        for partition in std::mem::take(&mut self.unplaced) {
            let offset = committed.get(&partition).copied();
            let first = self.starts.get(&partition).copied();
            let start = offset.map_or(first.unwrap_or(self.start), Start::Offset);
            self.consumer.assign(partition, start);
        }
        Ok(())
    }

    /// Commits offsets for the group: of each partition the next one to be read.
    ///
    /// # Errors
    /// [`ClientError::Group`], with [`GroupError::Fenced`] if other members read the partitions
    /// now.
    pub fn commit(
        &mut self,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        self.take_commits(true);
        if offsets.is_empty() {
            return Ok(());
        }
        let committed = self.try_commit(offsets);
        match &committed {
            // The group may have gone on to another epoch with this member, and will say which.
            Err(ClientError::Group(GroupError::Fenced(ErrorCode::StaleMemberEpoch))) => {
                self.linked.member.hurry();
                self.take_steps()?;
                self.try_commit(offsets)
            }
            _ => committed,
        }
    }

    fn try_commit(
        &mut self,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        let metadata = self.metadata();
        let request = commit_request(&metadata, offsets);
        self.consumer.client.with_patience(|client| {
            let coordinator = client.find_coordinator(CoordinatorOf::Group, &metadata.group)?;
            let reply = client.call_up_to(Some(coordinator), COMMIT_BY_NAME_LAST, &request)?;
            commit_result(&reply.read()?).map_err(|(_, error)| error.into())
        })
    }

    /// As [`GroupConsumer::commit`], but does not wait for the result and never tries again.
    /// `on_end` gets the result during a later call of [`poll`](GroupConsumer::poll),
    /// [`commit`](GroupConsumer::commit) or [`leave`](GroupConsumer::leave).
    pub fn commit_async(
        &mut self,
        offsets: &BTreeMap<TopicPartition, Offset>,
        on_end: impl FnOnce(Result<(), ClientError>) + 'c,
    ) {
        if self.committing.len() >= COMMITS_MAX {
            self.take_commits(true);
        }
        let metadata = self.metadata();
        let request = commit_request(&metadata, offsets);
        let client = &mut *self.consumer.client;
        let sent = client
            .find_coordinator(CoordinatorOf::Group, &metadata.group)
            .and_then(|broker| {
                let send =
                    |link: &mut super::Link| link.send_up_to(COMMIT_BY_NAME_LAST, &request, &[]);
                Ok((broker, client.on_link(Some(broker), send)?))
            });
        match sent {
            Ok((broker, correlation_id)) => self.committing.push_back(AsyncCommit {
                broker,
                correlation_id,
                on_end: Box::new(on_end),
            }),
            Err(error) => on_end(Err(error)),
        }
    }

    /// Takes the results of commits that nobody waited for: all, or those that have come.
    fn take_commits(&mut self, waits: bool) {
        while let Some(AsyncCommit {
            broker,
            correlation_id,
            on_end,
        }) = self.committing.pop_front()
        {
            let client = &mut *self.consumer.client;
            let reply = client.on_link(Some(broker), |link| {
                if waits {
                    link.wait::<OffsetCommitRequest<'_>>(correlation_id)
                        .map(Some)
                } else {
                    link.wait_no_longer(correlation_id)
                }
            });
            let result = match reply {
                Ok(None) => {
                    let committing = AsyncCommit {
                        broker,
                        correlation_id,
                        on_end,
                    };
                    return self.committing.push_front(committing);
                }
                Ok(Some(reply)) => reply
                    .read()
                    .map_err(ClientError::from)
                    .and_then(|answer| commit_result(&answer).map_err(|(_, error)| error.into())),
                Err(error) => Err(error),
            };
            on_end(result);
        }
    }

    /// Which member this is, for offsets that a
    /// [`TransactionalProducer`](super::TransactionalProducer) commits.
    pub fn metadata(&self) -> GroupMetadata {
        self.linked.member.metadata()
    }

    /// Leaves the group, so that other members take over at once. If leaving fails, they take over
    /// after the session timeout.
    ///
    /// # Errors
    /// [`ClientError`] if the coordinator could not be informed.
    pub fn leave(mut self) -> Result<(), ClientError> {
        self.take_commits(true);
        self.linked.leave(self.consumer.client)
    }
}

/// A number that no other member of the group has.
fn random() -> u128 {
    let half = || u128::from(RandomState::new().hash_one(std::process::id()));
    half() << 64 | half()
}

/// Whether the group may be well again soon, perhaps with another coordinator.
fn is_passing(error: &ClientError) -> bool {
    match error {
        ClientError::Transport(_)
        | ClientError::GaveUp(_)
        | ClientError::Group(GroupError::Retriable(_)) => true,
        ClientError::Refused { refusal, .. } => reaction(refusal.code) != Reaction::GiveUp,
        _ => false,
    }
}
