//! A member of a consumer group: what it asks the group's coordinator, and which partitions it
//! reads.
//!
//! Nothing here waits or sends. The owner takes one [`Step`] after another from [`Member::next`],
//! and carries out each before it takes the next. It reports what the coordinator answered
//! ([`Member::answered`]), or that no answer came ([`Member::lost`]).

mod assignor;
mod classic;
mod commit;
mod consumer;
mod error;
pub(crate) mod subscription;

use std::borrow::Cow;
use std::collections::BTreeMap;

use streambus_proto::ids::TopicId;
use streambus_proto::messages::{
    ConsumerGroupHeartbeatRequest, HeartbeatRequest, JoinGroupRequest, LeaveGroupRequest,
    SyncGroupRequest,
};

use crate::partition::TopicPartition;
use crate::request::Request;
use crate::router::Topic;
pub use assignor::{Assignor, Strategy};
use classic::ClassicProtocol;
pub(crate) use commit::bookmarks_request;
pub use commit::{COMMIT_BY_NAME_LAST, commit_request, commit_result};
use consumer::ConsumerProtocol;
pub use error::GroupError;

/// The epoch of offsets that no member commits.
const NO_MEMBER: i32 = -1;
/// The epoch of a member that is not in the group yet.
const JOINING: i32 = 0;
/// The pause after a request that failed.
const RETRY_PAUSE_MS: u64 = 100;
/// The time between heartbeats while a rebalance waits for this member.
const HOLDING_INTERVAL_MS: u64 = 500;

/// Which member of a group commits offsets. The coordinator refuses a member that was replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GroupMetadata {
    /// The group's id.
    pub group: String,
    /// The member's id. Empty for offsets that no member commits.
    pub member_id: String,
    /// The member's epoch, or the generation of a classic group.
    pub generation: i32,
}

impl GroupMetadata {
    /// For offsets that no member commits.
    pub fn without_member(group: impl Into<String>) -> Self {
        GroupMetadata {
            group: group.into(),
            member_id: String::new(),
            generation: NO_MEMBER,
        }
    }
}

/// The topics that a member wants to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subscription {
    /// Topics by their names.
    Topics(Vec<String>),
    /// All topics whose whole name matches a regular expression, also those that are created later.
    Pattern(String),
}

/// How the members of a group share its partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum GroupProtocol {
    /// The coordinator assigns them (KIP-848). With a broker before Kafka 4.0, the members do, by
    /// [`Assignor::CooperativeSticky`].
    #[default]
    Consumer,
    /// One of the members assigns them. All members must use the same assignor.
    Classic(Assignor),
}

/// How a member takes part in its group.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberConfig {
    /// The group's id.
    pub group: String,
    /// The topics that the member wants to read.
    pub subscription: Subscription,
    /// The protocol of the group.
    pub protocol: GroupProtocol,
    /// How long the group waits for the member to give partitions up.
    pub rebalance_timeout_ms: i32,
    /// The group removes the member after this time without a heartbeat. Groups of the consumer
    /// protocol have a setting for it instead.
    pub session_timeout_ms: i32,
}

impl MemberConfig {
    /// A member with Kafka's defaults.
    pub fn new(group: impl Into<String>, subscription: Subscription) -> Self {
        MemberConfig {
            group: group.into(),
            subscription,
            protocol: GroupProtocol::default(),
            rebalance_timeout_ms: 300_000,
            session_timeout_ms: 45_000,
        }
    }
}

/// What the owner of a member does next.
#[derive(Debug, Clone, PartialEq)]
pub enum Step {
    /// Send this to the group's coordinator.
    Ask(GroupRequest),
    /// Ask for the metadata of these topics, or of all, and call [`Member::learn`].
    LookUp(Option<Vec<String>>),
    /// Commit how far these partitions were read, and stop reading them. Other members read them
    /// next.
    Revoke(Vec<TopicPartition>),
    /// Stop reading these partitions. The group went on without the member: others may read them
    /// already, and the coordinator refuses to commit offsets of them.
    Lose(Vec<TopicPartition>),
    /// Read these partitions too, from the offsets that the group has committed.
    Assign(Vec<TopicPartition>),
    /// Nothing, until this time in milliseconds.
    Wait(u64),
}

/// A request to the coordinator of a group.
#[derive(Debug, Clone, PartialEq)]
pub enum GroupRequest {
    /// Joins and stays in a group of the consumer protocol.
    ConsumerHeartbeat(ConsumerGroupHeartbeatRequest<'static>),
    /// Joins a classic group. The answer comes once all members have joined.
    Join(JoinGroupRequest<'static>),
    /// Asks for the member's part. The answer comes once the leader has sent the assignment.
    Sync(SyncGroupRequest<'static>),
    /// Stays in a classic group.
    Heartbeat(HeartbeatRequest<'static>),
}

/// The last request of a member that leaves.
#[derive(Debug, Clone, PartialEq)]
pub enum Farewell {
    /// Leaves a group of the consumer protocol.
    Consumer(ConsumerGroupHeartbeatRequest<'static>),
    /// Leaves a classic group.
    Classic(LeaveGroupRequest<'static>),
}

impl GroupRequest {
    /// Whether the answer may have to wait for other members.
    pub fn waits_for_others(&self) -> bool {
        matches!(self, GroupRequest::Join(_) | GroupRequest::Sync(_))
    }
}

/// One of the requests in [`GroupRequest`].
pub trait MemberRequest: Request {
    /// Gives the answer to the member that asked.
    ///
    /// # Errors
    /// See [`Member::answered`].
    fn report(
        member: &mut Member,
        response: &Self::Response<'_>,
        now_ms: u64,
    ) -> Result<(), GroupError>;
}

/// Partitions, with the ids of their topics.
type Partitions = BTreeMap<TopicPartition, TopicId>;

/// The state of a member in either protocol.
#[derive(Debug)]
struct Membership {
    config: MemberConfig,
    id: String,
    /// The name of a static member.
    instance_id: Option<String>,
    /// The member's epoch, or the generation of a classic group.
    generation: i32,
    /// The partitions that the group wants the member to read.
    assigned: Partitions,
    /// The partitions that the owner reads.
    owned: Partitions,
    /// Whether one of them has changed since they were equal. Each step asks for a change, and a
    /// comparison would read all partitions.
    may_differ: bool,
    /// Whether the group went on without the member, and others may read what the owner reads.
    is_fenced: bool,
    /// When to send the next heartbeat.
    due_at_ms: u64,
    /// The end of the pause after a request that failed.
    paused_until_ms: u64,
}

/// What belongs to the protocol of the group.
#[derive(Debug)]
enum Protocol {
    Consumer(ConsumerProtocol),
    Classic(ClassicProtocol),
}

impl Membership {
    fn instance_id(&self) -> Option<Cow<'static, str>> {
        self.instance_id.clone().map(Cow::Owned)
    }

    fn assign(&mut self, partitions: Partitions) {
        self.assigned = partitions;
        self.may_differ = true;
    }

    /// Removes the member's partitions, because the group went on without it.
    fn fence(&mut self) {
        self.generation = JOINING;
        self.assign(Partitions::new());
        self.is_fenced = true;
    }

    /// What the owner must change to read what is assigned. Partitions are given up first. The next
    /// heartbeat reports the change at once.
    fn change(&mut self) -> Option<Step> {
        if !self.may_differ {
            self.is_fenced = false;
            return None;
        }
        let Membership {
            assigned, owned, ..
        } = self;
        // A new topic may have the name of a deleted one.
        let differ = |some: &Partitions, others: &Partitions| -> Vec<TopicPartition> {
            let differ = some
                .iter()
                .filter(|(name, id)| others.get(name) != Some(id));
            differ.map(|(name, _)| name.clone()).collect()
        };
        let gone = differ(owned, assigned);
        if !gone.is_empty() {
            owned.retain(|name, id| assigned.get(name) == Some(id));
            if self.is_fenced {
                return Some(Step::Lose(gone));
            }
            self.due_at_ms = 0;
            return Some(Step::Revoke(gone));
        }
        self.is_fenced = false;
        self.may_differ = false;
        let new = differ(assigned, owned);
        if new.is_empty() {
            return None;
        }
        owned.clone_from(assigned);
        self.due_at_ms = 0;
        Some(Step::Assign(new))
    }
}

/// A member of a group.
#[derive(Debug)]
pub struct Member {
    base: Membership,
    protocol: Protocol,
}

impl Member {
    /// A member that has not joined yet. In a group of the consumer protocol its id follows from
    /// `random`. In classic groups the coordinator names the members.
    ///
    /// # Errors
    /// [`GroupError::Refused`] if the subscription is not a valid pattern.
    pub fn new(config: MemberConfig, random: u128) -> Result<Self, GroupError> {
        let strategy = match config.protocol {
            GroupProtocol::Consumer => None,
            GroupProtocol::Classic(assignor) => Some(assignor.into()),
        };
        Member::with_strategy(config, strategy, random)
    }

    /// A member of a classic group with this strategy, whatever protocol `config` names.
    ///
    /// # Errors
    /// As [`Member::new`].
    pub fn new_classic(
        config: MemberConfig,
        strategy: Strategy,
        random: u128,
    ) -> Result<Self, GroupError> {
        Member::with_strategy(config, Some(strategy), random)
    }

    /// Without a strategy, the coordinator assigns the partitions.
    fn with_strategy(
        config: MemberConfig,
        strategy: Option<Strategy>,
        random: u128,
    ) -> Result<Self, GroupError> {
        let (id, protocol) = match strategy {
            // Kafka's clients have ids of this form too.
            None => (
                TopicId(random.to_be_bytes()).to_string(),
                Protocol::Consumer(ConsumerProtocol::default()),
            ),
            Some(strategy) => {
                let classic = ClassicProtocol::new(strategy, &config.subscription)?;
                (String::new(), Protocol::Classic(classic))
            }
        };
        Ok(Member {
            base: Membership {
                config,
                id,
                instance_id: None,
                generation: JOINING,
                assigned: Partitions::new(),
                owned: Partitions::new(),
                may_differ: false,
                is_fenced: false,
                due_at_ms: 0,
                paused_until_ms: 0,
            },
            protocol,
        })
    }

    /// Turns a member that has not joined into a classic one, for a broker without KIP-848.
    /// Returns whether it has.
    pub(crate) fn become_classic(&mut self) -> Result<bool, GroupError> {
        if self.base.generation != JOINING {
            return Ok(false);
        }
        let strategy = Assignor::CooperativeSticky.into();
        let classic = ClassicProtocol::new(strategy, &self.base.config.subscription)?;
        self.protocol = Protocol::Classic(classic);
        self.base.id.clear();
        Ok(true)
    }

    /// Makes it a static member (KIP-345). One that returns under this name within the session
    /// timeout gets its partitions back, and the others notice nothing.
    #[must_use]
    pub fn with_instance_id(mut self, instance_id: Option<String>) -> Self {
        self.base.instance_id = instance_id;
        self
    }

    /// Whether the group went on without it, and its next step loses its partitions.
    pub(crate) fn is_fenced(&self) -> bool {
        self.base.is_fenced
    }

    /// The partitions that the next step will revoke.
    pub(crate) fn revocable(&self) -> Vec<TopicPartition> {
        let Membership {
            owned,
            assigned,
            is_fenced,
            ..
        } = &self.base;
        let gone = owned
            .iter()
            .filter(|(name, id)| !is_fenced && assigned.get(name) != Some(id));
        gone.map(|(name, _)| name.clone()).collect()
    }

    pub(crate) fn is_classic(&self) -> bool {
        matches!(self.protocol, Protocol::Classic(_))
    }

    /// Whether its requests may wait for other members.
    pub(crate) fn is_joining(&self) -> bool {
        matches!(&self.protocol, Protocol::Classic(classic) if !classic.is_settled())
    }

    /// Reads other topics from the next rebalance on. No answer may be awaited.
    ///
    /// # Errors
    /// As [`Member::new`].
    pub fn subscribe(&mut self, subscription: Subscription) -> Result<(), GroupError> {
        match &mut self.protocol {
            Protocol::Consumer(consumer) => consumer.has_resubscribed = true,
            Protocol::Classic(classic) => classic.subscribe(&mut self.base, &subscription)?,
        }
        self.base.config.subscription = subscription;
        self.hurry();
        Ok(())
    }

    /// In the consumer protocol, an assignment ends with its topic.
    pub(crate) fn forget_replaced(&mut self, router: &crate::router::Router) {
        if let Protocol::Consumer(consumer) = &mut self.protocol
            && !self.base.is_fenced
        {
            consumer.forget_replaced(&mut self.base, router);
        }
    }

    pub(crate) fn has_change(&self) -> bool {
        self.base.may_differ && self.base.owned != self.base.assigned
    }

    /// The half of [`Member::next`] that changes the partitions.
    pub(crate) fn take_change(&mut self) -> Option<Step> {
        self.base.change()
    }

    /// The owner has stopped reading these partitions, whatever the group has said meanwhile.
    pub(crate) fn give_up(&mut self, partitions: &[TopicPartition]) {
        for partition in partitions {
            self.base.owned.remove(partition);
        }
        self.base.may_differ = true;
        self.hurry();
    }

    /// The other half. While a change waits for the owner, the member only sends heartbeats.
    pub(crate) fn next_request(&mut self, now_ms: u64) -> Step {
        if !self.has_change() {
            return self.next(now_ms);
        }
        let due_ms = self.base.due_at_ms.max(self.base.paused_until_ms);
        match &self.protocol {
            _ if self.base.is_fenced => Step::Wait(u64::MAX),
            _ if now_ms < due_ms => Step::Wait(due_ms),
            Protocol::Consumer(consumer) => Step::Ask(consumer.heartbeat(&self.base)),
            Protocol::Classic(_) => {
                Step::Ask(GroupRequest::Heartbeat(classic::heartbeat(&self.base)))
            }
        }
    }

    /// Notes that the next request was sent. A refusal names no time for the one after it.
    pub(crate) fn asked(&mut self, now_ms: u64) {
        if self.has_change() {
            self.base.due_at_ms = now_ms + HOLDING_INTERVAL_MS;
        }
    }

    /// How it takes part in its group.
    pub fn config(&self) -> &MemberConfig {
        &self.base.config
    }

    /// The group's id.
    pub fn group(&self) -> &str {
        &self.base.config.group
    }

    /// What goes with the offsets that the member commits. It names the generation that assigned
    /// the partitions. A coordinator stores a generation only with its assignment, so the next
    /// one may give the number of an unfinished generation to another, with other owners.
    pub fn metadata(&self) -> GroupMetadata {
        let mut metadata = self.newest_metadata();
        if let Protocol::Classic(classic) = &self.protocol
            && classic.assigned_in() > JOINING
        {
            metadata.generation = classic.assigned_in();
        }
        metadata
    }

    /// As [`Member::metadata`], for a commit that ends before the member's next step.
    pub(crate) fn newest_metadata(&self) -> GroupMetadata {
        GroupMetadata {
            group: self.base.config.group.clone(),
            member_id: self.base.id.clone(),
            generation: self.base.generation,
        }
    }

    /// Whether the member is in the group.
    pub fn has_joined(&self) -> bool {
        self.base.generation > JOINING
    }

    /// Whether the member is in a new generation of a classic group, but does not know its part
    /// yet.
    pub fn is_rebalancing(&self) -> bool {
        match &self.protocol {
            Protocol::Consumer(_) => false,
            Protocol::Classic(classic) => classic.assigned_in() != self.base.generation,
        }
    }

    /// The partitions that the owner reads.
    pub fn partitions(&self) -> impl Iterator<Item = &TopicPartition> {
        self.base.owned.keys()
    }

    /// What the owner does next. A request stays the next step until it is answered, and so does a
    /// look for topics until they are [learned](Member::learn).
    pub fn next(&mut self, now_ms: u64) -> Step {
        if let Some(change) = self.base.change() {
            return change;
        }
        if now_ms < self.base.paused_until_ms {
            return Step::Wait(self.base.paused_until_ms);
        }
        match &mut self.protocol {
            Protocol::Consumer(consumer) => consumer.next(&self.base, now_ms),
            Protocol::Classic(classic) => classic.next(&self.base, now_ms),
        }
    }

    /// Takes the answer to a request.
    ///
    /// # Errors
    /// [`GroupError::Retriable`]: look for the coordinator again. The next step repeats the
    /// request.
    /// [`GroupError::Refused`]: the member cannot be in the group.
    pub fn answered<R: MemberRequest>(
        &mut self,
        response: &R::Response<'_>,
        now_ms: u64,
    ) -> Result<(), GroupError> {
        R::report(self, response, now_ms)
    }

    /// Notes that a request got no answer. The next step repeats it after a pause.
    pub fn lost(&mut self, now_ms: u64) {
        self.base.paused_until_ms = now_ms + RETRY_PAUSE_MS;
    }

    /// Makes the next heartbeat due at once, for example because the member's epoch is old.
    pub fn hurry(&mut self) {
        self.base.due_at_ms = 0;
    }

    /// Takes metadata. Topics that are not in it do not exist.
    pub fn learn<'t>(&mut self, topics: impl Iterator<Item = &'t Topic>, now_ms: u64) {
        match &mut self.protocol {
            Protocol::Consumer(consumer) => consumer.learn(&mut self.base, topics),
            Protocol::Classic(classic) => classic.learn(&mut self.base, topics, now_ms),
        }
    }

    /// What to tell the coordinator at the end, so that others take over at once. `None` if the
    /// coordinator does not know the member.
    pub fn farewell(&self) -> Option<Farewell> {
        match &self.protocol {
            Protocol::Consumer(_) if self.has_joined() => Some(consumer::farewell(&self.base)),
            // The group keeps the place of a static member until its session ends.
            Protocol::Classic(_) if self.base.instance_id.is_some() => None,
            // The others wait for a member that has an id, even if it has not joined.
            Protocol::Classic(_) if !self.base.id.is_empty() => Some(classic::farewell(&self.base)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests;
