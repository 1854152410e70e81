//! Consuming as a member of a group, which tells it what to read.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;

use streambus_proto::ids::{Offset, TopicId};
use streambus_proto::inserted::Inserted;
use streambus_proto::records::{BatchView, Record};

use super::{AsyncClient, AsyncConsumer, Pending};
use crate::consumer::{Bookmark, ConsumerConfig, Start, Truncation};
use crate::engine::group::{Bookmarks, GroupSession};
use crate::engine::{Line, Turn};
use crate::error::ClientError;
#[cfg(doc)]
use crate::member::GroupError;
use crate::member::{GroupMetadata, Member, MemberConfig, Step, Strategy, Subscription};
use crate::partition::TopicPartition;
use crate::router::Router;

/// How long a poll waits for an answer that comes at once in a sound cluster.
const ANSWER_WAIT_MS: u64 = 50;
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

/// Reads topics together with the other members of a consumer group.
pub struct AsyncGroupConsumer<'c, L = ()> {
    inner: GroupReader<'c>,
    listener: L,
}

/// All that does not depend on the listener's type.
#[derive(Debug)]
struct GroupReader<'c> {
    consumer: AsyncConsumer<'c>,
    session: GroupSession,
    /// Where to begin in partitions of which the group has committed nothing.
    start: Start,
    /// The same for single partitions.
    starts: BTreeMap<TopicPartition, Start>,
    /// It outlasts a rebalance.
    paused: BTreeSet<TopicPartition>,
    /// The topic that the last records of a partition came from. The caller's offsets belong to it.
    read_from: BTreeMap<TopicPartition, TopicId>,
    /// The commits that nobody waits for, and their results that the caller has not taken.
    committing: BTreeSet<u64>,
    commit_results: VecDeque<Result<(), ClientError>>,
}

impl<L> fmt::Debug for AsyncGroupConsumer<'_, L> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut shown = f.debug_struct("AsyncGroupConsumer");
        shown
            .field("member", &self.inner.session.member)
            .finish_non_exhaustive()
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
        let member = Member::new(member, self.transport.random())?;
        Ok(self.consume_as(member, start, config))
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
        let member = Member::new_classic(member, strategy, self.transport.random())?;
        Ok(self.consume_as(member, start, config))
    }

    fn consume_as(
        &mut self,
        member: Member,
        start: Start,
        config: ConsumerConfig,
    ) -> AsyncGroupConsumer<'_> {
        let consumer = self.consumer(config);
        let inner = GroupReader {
            session: GroupSession::new(&consumer.network, member),
            consumer,
            start,
            starts: BTreeMap::new(),
            paused: BTreeSet::new(),
            read_from: BTreeMap::new(),
            committing: BTreeSet::new(),
            commit_results: VecDeque::new(),
        };
        AsyncGroupConsumer {
            inner,
            listener: (),
        }
    }
}

impl<'c, L: RebalanceListener> AsyncGroupConsumer<'c, L> {
    /// Tells `listener` when the partitions change.
    #[must_use]
    pub fn with_listener<N: RebalanceListener>(self, listener: N) -> AsyncGroupConsumer<'c, N> {
        let inner = self.inner;
        AsyncGroupConsumer { inner, listener }
    }

    /// Says where to begin in single partitions, if the group has committed nothing of them.
    #[must_use]
    pub fn with_starts(
        mut self,
        starts: impl IntoIterator<Item = (TopicPartition, Start)>,
    ) -> Self {
        self.inner.starts = starts.into_iter().collect();
        self
    }

    /// The partitions that it reads now.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.inner.session.member.partitions()
    }

    /// The offset of the next record to be read; `None` until it was found.
    pub fn position(&self, partition: &TopicPartition) -> Option<Offset> {
        self.inner.consumer.position(partition)
    }

    /// See [`AsyncConsumer::bookmark`].
    pub fn bookmark(&self, partition: &TopicPartition) -> Option<Bookmark> {
        self.inner.consumer.bookmark(partition)
    }

    /// See [`AsyncConsumer::take_truncations`].
    pub fn take_truncations(&mut self) -> Vec<Truncation> {
        self.inner.consumer.take_truncations()
    }

    /// Moves to another place in a partition that it reads.
    pub fn seek(&mut self, partition: &TopicPartition, start: Start) {
        if self.partitions().any(|own| own == partition) {
            self.inner.session.placer.unplaced.remove(partition);
            self.inner.read_from.remove(partition);
            self.inner.place(partition, Err(start));
        }
    }

    /// Reads no more of a partition until it is resumed, also after a rebalance. The group leaves
    /// it to this member.
    pub fn pause(&mut self, partition: &TopicPartition) {
        self.inner.paused.insert(partition.clone());
        self.inner.consumer.pause(partition);
    }

    /// Reads a partition again.
    pub fn resume(&mut self, partition: &TopicPartition) {
        self.inner.paused.remove(partition);
        self.inner.consumer.resume(partition);
    }

    /// Reads other topics from the next rebalance on. The next poll reports an invalid pattern.
    pub fn subscribe(&mut self, subscription: Subscription) {
        self.inner.session.subscription = Some(subscription);
    }

    /// Like [`AsyncConsumer::poll`], for the partitions that the group assigns. Partitions are
    /// reassigned only before a poll's first record, so a caller that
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
        loop {
            self.take_changes(true).await?;
            let GroupReader {
                consumer,
                session,
                read_from,
                ..
            } = &mut self.inner;
            let mut read: Vec<TopicPartition> = Vec::new();
            let mut hand_on =
                |partition: &TopicPartition, batch: &BatchView<'_>, record: &Record<'_>| {
                    if read.last() != Some(partition) {
                        read.push(partition.clone());
                    }
                    hand_on(partition, batch, record);
                };
            let round = consumer.poll_beside(Some(session), &mut hand_on).await;
            let topic = |it: TopicPartition| Some((consumer.bookmark(&it)?.topic_id()?, it));
            read_from.extend(read.into_iter().filter_map(topic).map(|(id, it)| (it, id)));
            if round.count > 0 || round.failure.is_some() || !session.has_news() {
                return round.failure.map_or(Ok(round.count), Err);
            }
        }
    }

    /// Stays in the group without fetching, for a caller that reads the partitions by other means.
    /// Returns them. Call it again within the group's heartbeat interval.
    ///
    /// # Errors
    /// [`ClientError::Group`] if the group does not take it.
    pub async fn stay(&mut self) -> Result<Vec<TopicPartition>, ClientError> {
        self.take_changes(false).await?;
        Ok(self.partitions().cloned().collect())
    }

    /// Does what the group asks for, until an answer is late or nothing is to be done.
    async fn take_changes(&mut self, places: bool) -> Result<(), ClientError> {
        loop {
            self.inner.listen(places).await?;
            if !self.inner.session.has_change() {
                return Ok(());
            }
            let leaving = self.inner.session.member.revocable();
            if !leaving.is_empty() {
                let offsets = self.listener.revoked(&leaving);
                // The listener's documentation says what an error means.
                let _ = self.inner.commit(&offsets).await;
                self.inner.session.give_up(&leaving);
                self.inner.remove(&leaving);
                continue;
            }
            match self.inner.session.take_change() {
                Some(Step::Assign(partitions)) => self.listener.assigned(&partitions),
                Some(Step::Lose(partitions)) => {
                    self.inner.remove(&partitions);
                    self.listener.lost(&partitions);
                }
                _ => {}
            }
        }
    }

    /// Commits offsets for the group: of each partition the next one to be read.
    ///
    /// # Errors
    /// [`ClientError::Group`], with [`GroupError::Fenced`] if other members read the partitions
    /// now. After the client's patience, [`ClientError::Refused`]: with `REQUEST_TIMED_OUT` the
    /// offsets may be stored, and with `COORDINATOR_NOT_AVAILABLE` they are not.
    pub async fn commit(
        &mut self,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        self.inner.commit(offsets).await
    }

    /// As [`AsyncGroupConsumer::commit`], but does not wait for the result and never tries again.
    /// [`take_commit_results`](AsyncGroupConsumer::take_commit_results) has it after a later
    /// [`poll`](AsyncGroupConsumer::poll) or [`commit`](AsyncGroupConsumer::commit).
    ///
    /// # Errors
    /// None: each failure is among the results.
    pub async fn begin_commit(
        &mut self,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        let inner = &mut self.inner;
        inner.take_ends(0);
        if inner.committing.len() >= COMMITS_MAX {
            inner
                .until(&mut |session, _, _| !session.commits.is_pending())
                .await;
        }
        let bookmarks = inner.bookmarks(offsets);
        let deadline_ms = inner.consumer.network.deadline_ms();
        inner
            .committing
            .insert(inner.session.commits.push(bookmarks, deadline_ms, false));
        let patient_ms = inner.consumer.network.now_ms() + super::fencing::SILENCE_MS;
        inner
            .until(&mut |session, _, turn| !session.commits.has_unsent() || turn.is_due(patient_ms))
            .await;
        Ok(())
    }

    /// Takes the results of [`begin_commit`](AsyncGroupConsumer::begin_commit) that are known so
    /// far, in the order of the commits.
    pub fn take_commit_results(&mut self) -> impl Iterator<Item = Result<(), ClientError>> + '_ {
        self.inner.take_ends(0);
        self.inner.commit_results.drain(..)
    }

    /// Reads the answers to commits that nobody waited for: all, or those that have come.
    pub(crate) async fn take_commits(&mut self, waits: bool) {
        if !self.inner.committing.is_empty() {
            self.inner
                .until(&mut |session, _, _| !waits || !session.commits.is_pending())
                .await;
        }
    }

    /// Which member this is, for offsets that a
    /// [`AsyncTransactionalProducer`](super::AsyncTransactionalProducer) commits.
    pub fn metadata(&self) -> GroupMetadata {
        self.inner.session.member.metadata()
    }

    /// Leaves the group, so that other members take over at once. If leaving fails, they take over
    /// after the session timeout.
    ///
    /// # Errors
    /// [`ClientError`] if the coordinator could not be informed.
    pub async fn leave(mut self) -> Result<(), ClientError> {
        let GroupReader {
            consumer, session, ..
        } = &mut self.inner;
        let deadline_ms = consumer.network.deadline_ms();
        loop {
            session.lines().for_each(Line::collect);
            let mut turn = consumer.network.turn();
            if let Some(left) = session.leave(&mut consumer.client.router, deadline_ms, &mut turn) {
                return left;
            }
            session.commits.ended.clear();
            consumer
                .network
                .exchange(session.lines().collect(), turn)
                .await;
        }
    }
}

type EndOfWait<'e> = dyn FnMut(&mut GroupSession, &mut Router, &mut Turn) -> bool + Send + 'e;

impl GroupReader<'_> {
    /// Takes steps until `is_done`.
    fn until<'a>(&'a mut self, is_done: &'a mut EndOfWait<'_>) -> Pending<'a, ()> {
        let consumer = &mut self.consumer;
        let session = &mut self.session;
        Box::pin(async move {
            loop {
                session.lines().for_each(Line::collect);
                let mut turn = consumer.network.turn();
                let router = &mut consumer.client.router;
                session.step(router, &mut turn);
                let is_done = is_done(session, router, &mut turn);
                if is_done {
                    turn.again();
                }
                consumer
                    .network
                    .exchange(session.lines().collect(), turn)
                    .await;
                if is_done {
                    return;
                }
            }
        })
    }

    /// Takes the answers that come soon, up to the next change.
    async fn listen(&mut self, places: bool) -> Result<(), ClientError> {
        self.until(&mut |session, router, turn| {
            if places {
                session.place(router, turn);
            }
            let has_news = session.failure.is_some() || session.has_change();
            has_news
                || !turn.is_again() && !session.lines().any(|it| it.is_fresh(ANSWER_WAIT_MS, turn))
        })
        .await;
        for (partition, topic, at) in std::mem::take(&mut self.session.placer.placed) {
            let start = self.starts.get(&partition).copied().unwrap_or(self.start);
            self.place(&partition, at.ok_or(start));
            self.consumer.positions.core.bind(&partition, Some(topic));
        }
        self.session.failure.take().map_or(Ok(()), Err)
    }

    fn place(&mut self, partition: &TopicPartition, at: Result<Bookmark, Start>) {
        self.consumer.place(partition, at);
        if self.paused.contains(partition) {
            self.consumer.pause(partition);
        }
    }

    fn remove(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.consumer.unassign(partition);
        }
    }

    /// Offsets with their topics, and with the leader epochs of the records before them.
    fn bookmarks(&self, offsets: &BTreeMap<TopicPartition, Offset>) -> Bookmarks {
        let bookmark = |(partition, offset): (&TopicPartition, &Offset)| {
            let topic = self.read_from.get(partition).copied();
            let is_its =
                |it: &Bookmark| it.offset() == *offset || topic.is_none() || it.topic_id() == topic;
            let read = self
                .consumer
                .bookmark(partition)
                .filter(is_its)
                .map(|it| it.at(*offset));
            (
                partition.clone(),
                read.unwrap_or_else(|| Bookmark::new(*offset, None))
                    .in_topic(topic),
            )
        };
        offsets.iter().map(bookmark).inserted()
    }

    async fn commit(
        &mut self,
        offsets: &BTreeMap<TopicPartition, Offset>,
    ) -> Result<(), ClientError> {
        let network = &self.consumer.network;
        let deadline_ms = network.deadline_ms();
        let repeats = !network.config.patience.is_zero();
        let bookmarks = Some(self.bookmarks(offsets)).filter(|it| !it.is_empty());
        let id = bookmarks.map_or(0, |it| self.session.commits.push(it, deadline_ms, repeats));
        if self.session.commits.is_pending() {
            self.until(&mut |session, _, _| !session.commits.is_pending())
                .await;
        }
        self.take_ends(id).unwrap_or(Ok(()))
    }

    /// Keeps the results of the commits that nobody waits for. Returns that of this one.
    fn take_ends(&mut self, awaited: u64) -> Option<Result<(), ClientError>> {
        let mut own = None;
        for (id, result) in self.session.commits.ended.drain(..) {
            if id == awaited {
                own = Some(result);
            } else if self.committing.remove(&id) {
                if self.commit_results.len() >= COMMIT_RESULTS_MAX {
                    self.commit_results.pop_front();
                }
                self.commit_results.push_back(result);
            }
        }
        own
    }
}
