//! Groups of the new protocol, where the broker assigns the partitions (KIP-848).
//!
//! In its heartbeats, a member says what it subscribes to and which partitions it has. Each
//! response says which partitions it should have. Three epochs lead the group from one assignment
//! to the next:
//!
//! 1. The group's epoch increases when members join or leave, subscriptions change, or topics
//!    change.
//! 2. For that epoch, a target assignment is computed in short steps ([`target`]).
//! 3. Each member moves to its target on its own. It gives up partitions that others should have,
//!    enters the target's epoch, and gets the partitions that others have given up ([`current`]).
//!
//! So two members never have the same partition, and members whose partitions stay the same never
//! stop. Members of the classic protocol may be part of the group while its clients are upgraded
//! ([`classic`]).

mod classic;
mod convert;
pub(super) mod current;
mod describe;
mod heartbeat;
mod interests;
mod matching;
mod member;
mod offsets;
mod pattern;
mod protocol;
mod record;
mod requests;
pub(super) mod roster;
pub(super) mod taken;
mod target;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::coordinators::GroupRecord;
use streambus_proto::ids::TopicId;

use super::assign::{Assignor, Work};
use super::classic::millis;
use super::{GroupSettings, Topics, Turn};
use current::{Current, Goal, PartitionId, State};
pub(super) use heartbeat::{
    JOIN, LEAVE_FOR_A_WHILE, MemberRefusal, Sender, no_room, stable_interval, too_long,
};
use interests::{Interests, Subscription};
use matching::PatternSearch;
pub(super) use member::Deadlines;
use member::{Member, Profile};
pub(super) use offsets::EPOCH_FROM;
pub use pattern::{Pattern, PatternError};
use record::ReplayedGroup;
pub(super) use requests::not_found;
use taken::TakenPartitions;
use target::TargetComputation;

use crate::groups::MemberId;

/// How often regular expressions are compared with new topics. Topics that are created one after
/// another are then found together.
const MATCH_INTERVAL: Duration = Duration::from_millis(500);

/// One group of the new protocol.
#[derive(Debug, Clone, Default)]
pub(crate) struct ConsumerGroup {
    epoch: i32,
    /// The hash of the subscribed topics when the epoch began.
    metadata_hash: i64,
    /// The epoch of the last computed target; 0 before the first.
    target_epoch: i32,
    members: BTreeMap<MemberId, Member>,
    /// The total of [`Profile::bytes`] and the ids of all members.
    profile_bytes: usize,
    /// When the last member left, in milliseconds since 1970. Valid only while the group is empty.
    empty_since_ms: i64,
    /// The static members, by instance.
    instances: BTreeMap<Rc<str>, MemberId>,
    interests: Interests,
    taken: TakenPartitions,
    job: Option<Job>,
    /// Whether members joined, left or changed their subscriptions since the epoch began.
    has_changed: bool,
    /// The version of the topics that the group has seen.
    topics_version: u64,
    /// When the last target was computed, and when the topics were last searched.
    targeted_at: Option<Duration>,
    matched_at: Option<Duration>,
    /// The version of the topics that regular expressions are being compared with.
    matching_version: u64,
    /// The content of the log so far, while it is read.
    replayed: Option<Box<ReplayedGroup>>,
}

/// A computation that takes several steps.
#[derive(Debug, Clone)]
enum Job {
    Match(PatternSearch),
    Target(Box<TargetComputation>),
}

impl ConsumerGroup {
    /// Whether it has this member, or a static one with this instance id.
    pub(crate) fn knows(&self, member: &str, instance: Option<&str>) -> bool {
        self.members.contains_key(member)
            || instance.is_some_and(|it| self.instances.contains_key(it))
    }

    /// Whether the group has no members.
    pub(crate) fn is_empty(&self) -> bool {
        self.members.is_empty() && self.replayed.is_none()
    }

    /// The number of members.
    pub(crate) fn size(&self) -> usize {
        self.members.len()
    }

    /// The memory that the members take.
    pub(crate) fn bytes(&self) -> usize {
        let members = self.members.len() * size_of::<(MemberId, Member)>();
        members + self.profile_bytes + self.interests.bytes()
    }

    /// See [`Interests::names`].
    pub(crate) fn subscribed_names(&self) -> impl Iterator<Item = &str> {
        self.interests.names()
    }

    /// At least the number of [`ConsumerGroup::subscribed_names`].
    pub(crate) fn subscribed_names_max(&self) -> usize {
        self.interests.names_max()
    }

    /// Whether the group has subscribed to another name since the last call.
    pub(crate) fn take_new_topic(&mut self) -> bool {
        std::mem::take(&mut self.interests.has_new_name)
    }

    /// Writes that the group was deleted. It must be empty.
    pub(crate) fn delete(&self, turn: &mut Turn<'_>) {
        assert!(self.is_empty(), "members are taken out before their group");
        record::delete_group(turn);
    }

    /// Applies a record of the log.
    pub(crate) fn replay(&mut self, record: GroupRecord<'_>) {
        self.replayed.get_or_insert_default().read(record);
    }

    /// Starts all sessions, after the log has been read.
    pub(crate) fn loaded(&mut self, turn: &mut Turn<'_>) {
        self.restore(turn.context.topics);
        let ids: Vec<MemberId> = self.members.keys().cloned().collect();
        for id in ids {
            self.keep_session(&id, turn);
            self.limit_revocation(&id, turn);
        }
        self.go_on(turn);
    }

    /// Builds the group from its records.
    pub(crate) fn restore(&mut self, topics: &dyn Topics) {
        let Some(replayed) = self.replayed.take() else {
            return;
        };
        self.epoch = replayed.epoch;
        self.metadata_hash = replayed.metadata_hash;
        self.target_epoch = replayed.target_epoch;
        self.empty_since_ms = replayed.target_written_ms;
        self.interests = replayed.interests;
        self.interests.refresh(topics);
        for (id, own) in replayed.members {
            let Some(profile) = own.profile else {
                continue;
            };
            let Some(mut current) = own.current else {
                // The member was leaving.
                self.interests.remove(&profile.subscription);
                continue;
            };
            if let Some(instance) = &profile.instance {
                self.instances.insert(instance.clone(), id.clone());
            }
            self.taken.take_free(&mut current);
            self.profile_bytes += id.len() + profile.bytes();
            let member = Member {
                profile,
                current,
                target: own.target,
                deadlines: Deadlines::default(),
            };
            self.members.insert(id, member);
        }
        for (pattern, matches) in replayed.patterns {
            self.interests.set_matches(&pattern, matches, topics);
        }
        // The records do not say why the target is outdated.
        self.interests.have_replicas_moved =
            self.epoch != self.target_epoch || self.interests.hash() != self.metadata_hash;
        self.topics_version = topics.version();
    }

    /// Ends what is overdue, checks topics that changed, and continues computations.
    pub(crate) fn elapsed(&mut self, turn: &mut Turn<'_>) {
        let now = turn.context.now;
        let late = self.members.iter();
        let late = late.filter(|(_, member)| member.deadlines.first() <= now);
        let late: Vec<MemberId> = late.map(|(id, _)| id.clone()).collect();
        self.remove(&late, turn);
        self.go_on(turn);
        let deadlines = self.members.values().map(|member| member.deadlines.first());
        if let Some(next) = deadlines.min() {
            turn.wake_by(next);
        }
    }

    /// Runs one step towards the next target, and asks to be woken if there is more.
    fn go_on(&mut self, turn: &mut Turn<'_>) {
        if self.is_classic(turn) {
            // After this event the group becomes a classic one, whose members assign the partitions
            // themselves. Until then its members stay in their epoch.
            return;
        }
        let mut work = Work::for_a_step();
        while work.is_left() {
            let Some(mut job) = self.job.take().or_else(|| self.next_job(turn, &mut work)) else {
                return;
            };
            let is_done = match &mut job {
                Job::Target(targeting) => targeting.step(self, turn, &mut work),
                Job::Match(matching) => match matching.step(turn.context.topics, &mut work) {
                    Some(matches) => {
                        let topics = turn.context.topics;
                        let expression = &matching.expression;
                        if self
                            .interests
                            .set_matches(expression, matches.clone(), topics)
                        {
                            record::put_matches(expression, &matches, turn);
                        }
                        true
                    }
                    None => false,
                },
            };
            if !is_done {
                self.job = Some(job);
            }
        }
        if self.has_changed {
            // Write the new epoch now, because a crash must not lose it.
            self.settle_epoch(turn);
        }
        turn.wake_by(turn.context.now);
    }

    /// The next computation for a target that matches the current topics and members.
    fn next_job(&mut self, turn: &mut Turn<'_>, work: &mut Work) -> Option<Job> {
        if self.members.is_empty() {
            self.settle_epoch(turn);
            return None;
        }
        let now = turn.context.now;
        let topics = turn.context.topics;
        if let Some(expression) = self.next_pattern(turn) {
            return Some(Job::Match(PatternSearch::new(&expression, topics, work)));
        }
        if self.topics_version != topics.version() {
            self.topics_version = topics.version();
            self.interests.refresh(topics);
            work.done(4 * self.interests.topics().count());
        }
        self.settle_epoch(turn);
        if self.epoch == self.target_epoch {
            return None;
        }
        let interval = turn.own_settings.assignment_interval;
        let interval = interval.unwrap_or(turn.settings.consumer_assignment_interval);
        let may_begin = self.targeted_at.map_or(now, |at| at + interval);
        if may_begin > now {
            turn.wake_by(may_begin);
            return None;
        }
        Some(Job::Target(Box::new(TargetComputation::new(
            self,
            turn.settings,
        ))))
    }

    /// The next regular expression to compare with the topics. New expressions come first and at
    /// once; the others are compared together at intervals.
    fn next_pattern(&mut self, turn: &mut Turn<'_>) -> Option<Rc<str>> {
        let now = turn.context.now;
        let version = turn.context.topics.version();
        let oldest = { self.interests.patterns() }
            .min_by_key(|(_, matches)| matches.map(|matches| matches.version));
        let (expression, matches) = oldest?;
        let known = matches.map(|matches| matches.version);
        if known.is_some_and(|known| known >= version) {
            return None;
        }
        if known.is_some_and(|known| known >= self.matching_version) {
            let may_begin = self.matched_at.map_or(now, |at| at + MATCH_INTERVAL);
            if may_begin > now {
                turn.wake_by(may_begin);
                return None;
            }
            self.matching_version = version;
            self.matched_at = Some(now);
        }
        Some(expression.clone())
    }

    /// The assignor that most members prefer, among those that the broker allows. Without
    /// preferences, the first one.
    fn assignor(&self, settings: &GroupSettings) -> Assignor {
        let wishes = |assignor: &Assignor| {
            let members = self.members.values();
            members
                .filter(|member| member.profile.assignor == Some(*assignor))
                .count()
        };
        // `max_by_key` returns the last of equal values, and the default comes first in the list.
        // So reverse the list.
        let assignors = settings.consumer_assignors.iter().copied().rev();
        assignors.max_by_key(wishes).unwrap_or(Assignor::Uniform)
    }

    /// Starts a new epoch if members or topics have changed since the current one began.
    fn settle_epoch(&mut self, turn: &mut Turn<'_>) {
        let hash = self.interests.hash();
        if std::mem::take(&mut self.has_changed) || hash != self.metadata_hash {
            self.epoch += 1;
            turn.outcome.has_rebalanced = true;
            self.metadata_hash = hash;
            record::put_epoch(self.epoch, hash, turn);
        }
    }

    fn set_target(&mut self, id: &MemberId, target: Rc<[PartitionId]>, turn: &mut Turn<'_>) {
        // The member may have left.
        if let Some(member) = self.members.get_mut(id) {
            record::put_target(id, &target, turn);
            member.target = target;
        }
    }

    fn set_target_epoch(&mut self, epoch: i32, turn: &mut Turn<'_>) {
        self.target_epoch = epoch;
        self.targeted_at = Some(turn.context.now);
        record::put_target_epoch(epoch, turn);
    }

    /// The first target takes more than one step, but a member waits for its response. Until the
    /// target is ready, members have no partitions. They still need an epoch above 0, because 0
    /// means that a member joins.
    fn begin_with_nothing(&mut self, turn: &mut Turn<'_>) {
        if matches!(self.job, Some(Job::Target(_))) {
            self.job = None;
        }
        self.set_target_epoch(self.epoch, turn);
        self.targeted_at = None;
        self.has_changed = true;
        self.settle_epoch(turn);
        turn.wake_by(turn.context.now);
    }

    /// Adds a new member, or one that returned under another id.
    fn enter(&mut self, sender: Sender, turn: &mut Turn<'_>) -> MemberId {
        match sender {
            Sender::Known(id) => id,
            Sender::New(id) => {
                self.profile_bytes += id.len();
                let nothing = Subscription::default();
                let subscription = self.interests.add(nothing, turn.context.topics);
                self.members.insert(id.clone(), Member::new(subscription));
                id
            }
            Sender::Returned { old, id } => {
                if let Some(mut member) = self.members.remove(&old) {
                    self.profile_bytes = self.profile_bytes - old.len() + id.len();
                    member.current.epoch = 0;
                    member.current.previous_epoch = 0;
                    record::delete_member(&old, turn);
                    record::put_profile(&id, &member.profile, turn);
                    record::put_target(&id, &member.target, turn);
                    record::put_current(&id, &member.current, turn);
                    if let Some(instance) = &member.profile.instance {
                        self.instances.insert(instance.clone(), id.clone());
                    }
                    self.members.insert(id.clone(), member);
                }
                if let Some(Job::Target(targeting)) = &mut self.job {
                    targeting.rename(&old, &id);
                }
                id
            }
        }
    }

    /// The member's new subscription, if the request changes it.
    fn subscription(
        &self,
        id: &str,
        names: Option<Vec<Cow<'_, str>>>,
        pattern: Option<&str>,
    ) -> Option<Subscription> {
        let before = &*self.members[id].profile.subscription;
        let names = names.map(|mut names| {
            names.sort_unstable();
            names.dedup();
            names
        });
        let names = names.filter(|names| {
            let known = before.topics.iter().map(|name| &**name);
            !names.iter().map(|name| &**name).eq(known)
        });
        let pattern =
            pattern.filter(|pattern| before.pattern.as_deref().unwrap_or_default() != *pattern);
        if names.is_none() && pattern.is_none() {
            return None;
        }
        let names = names.map(|names| names.iter().map(|name| (&**name).into()).collect());
        let pattern = pattern.map(|pattern| (!pattern.is_empty()).then(|| pattern.into()));
        Some(Subscription {
            topics: names.unwrap_or_else(|| before.topics.clone()),
            pattern: pattern.unwrap_or_else(|| before.pattern.clone()),
        })
    }

    /// Updates a member's profile. Returns whether its subscription has changed.
    fn set_profile(
        &mut self,
        id: &MemberId,
        subscription: Option<Subscription>,
        turn: &mut Turn<'_>,
        change: impl FnOnce(&mut Profile),
    ) -> bool {
        let Some(member) = self.members.get_mut(id) else {
            return false;
        };
        let before = member.profile.clone();
        let profile = &mut member.profile;
        change(profile);
        let resubscribed = subscription.is_some();
        if let Some(subscription) = subscription {
            profile.subscription = self.interests.add(subscription, turn.context.topics);
            if let Some(pattern) = self.interests.remove(&before.subscription) {
                record::delete_matches(&pattern, turn);
            }
        }
        if *profile != before {
            self.profile_bytes = self.profile_bytes - before.bytes() + profile.bytes();
            record::put_profile(id, profile, turn);
            if let Some(instance) = &before.instance {
                self.instances.remove(instance);
            }
            if let Some(instance) = &profile.instance {
                self.instances.insert(instance.clone(), id.clone());
            }
        }
        let is_new = member.current == Current::default();
        self.has_changed |= resubscribed || is_new;
        resubscribed
    }

    /// Moves a member one step towards its target. Returns whether its partitions have changed.
    fn reconcile(
        &mut self,
        id: &MemberId,
        owned: Option<&[PartitionId]>,
        resubscribed: bool,
        turn: &mut Turn<'_>,
    ) -> bool {
        let member = &self.members[id];
        if member.current.is_settled(self.target_epoch) && !resubscribed {
            return false;
        }
        let topics = turn.context.topics;
        let subscription = &member.profile.subscription;
        let subscribes = |id: TopicId| {
            let topic = topics.by_id(id);
            topic.is_some_and(|topic| self.interests.reads(subscription, topic.name))
        };
        let next = member.current.next(&Goal {
            epoch: self.target_epoch,
            partitions: &member.target,
            subscribes: &subscribes,
            owned,
            taken: &self.taken,
            resubscribed,
        });
        if next == member.current {
            return false;
        }
        let has_changed = !next.assigned.iter().eq(&member.current.assigned);
        self.set_current(id, next, turn);
        has_changed
    }

    /// Sets a member's partitions and writes them to the log.
    fn set_current(&mut self, id: &MemberId, current: Current, turn: &mut Turn<'_>) {
        let Some(member) = self.members.get_mut(id) else {
            return;
        };
        self.taken.free(&member.current);
        self.taken.take(&current);
        record::put_current(id, &current, turn);
        member.current = current;
        self.limit_revocation(id, turn);
    }

    /// Limits the time in which a member must give up partitions to its rebalance timeout.
    fn limit_revocation(&mut self, id: &str, turn: &mut Turn<'_>) {
        let Some(member) = self.members.get_mut(id) else {
            return;
        };
        let has_to_revoke = member.current.state == State::Revoking;
        let has_limit = has_to_revoke && member.profile.classic.is_none();
        member.deadlines.revocation = has_limit.then(|| {
            let ends = turn.context.now + millis(member.profile.rebalance_timeout_ms);
            turn.wake_by(ends);
            ends
        });
    }

    /// Restarts a member's session.
    fn keep_session(&mut self, id: &str, turn: &mut Turn<'_>) {
        if let Some(member) = self.members.get_mut(id) {
            let timeout = match &member.profile.classic {
                Some(own) => millis(own.session_timeout_ms),
                None => { turn.own_settings.session_timeout }
                    .unwrap_or(turn.settings.consumer_session_timeout),
            };
            member.deadlines.session = turn.context.now + timeout;
            turn.wake_by(member.deadlines.session);
        }
    }

    /// Removes members. The others get their partitions.
    fn remove(&mut self, ids: &[MemberId], turn: &mut Turn<'_>) {
        for id in ids {
            let Some(member) = self.members.remove(id) else {
                continue;
            };
            self.taken.free(&member.current);
            self.profile_bytes -= id.len() + member.profile.bytes();
            record::delete_member(id, turn);
            if let Some(instance) = &member.profile.instance
                && self.instances.get(instance) == Some(id)
            {
                self.instances.remove(instance);
            }
            if let Some(pattern) = self.interests.remove(&member.profile.subscription) {
                record::delete_matches(&pattern, turn);
            }
        }
        self.has_changed |= !ids.is_empty();
        if !ids.is_empty() && self.members.is_empty() {
            self.empty_since_ms = turn.context.now_ms;
            // Kafka's records have no field for this time, so the target's timestamp keeps it.
            record::put_target_epoch(self.target_epoch, turn);
        }
    }
}
