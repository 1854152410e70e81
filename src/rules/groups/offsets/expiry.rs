//! Visits groups, a few at a time: all of them to remove expired offsets and groups without
//! offsets, and the users of a topic after it has changed.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::TopicId;
use streambus_proto::tenant::{joined, split};

use super::{Expiry, GroupOffsets, write_deletion};
use crate::groups::group::Group;
use crate::groups::topic_users::{ANY_TOPIC, stored_name};
use crate::groups::{Context, Entry, Groups, Outcome, Turn};

/// The number of groups per step. With a hundred offsets each, a step takes about 50 µs.
const GROUPS_A_STEP: usize = 32;

/// Since when a group has not needed its offsets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Retention {
    /// The group needs all its offsets.
    Needed,
    /// Since the group lost its last member, by the wall clock, or since a later commit.
    SinceEmpty(i64),
    /// Since each commit, if no member consumes the topic.
    SinceCommit,
}

/// The searches through groups.
#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    /// When to start the next search for expired offsets. `None` until the first event.
    next_expiry: Option<Duration>,
    /// The searches to do. Only the first is in progress.
    walks: VecDeque<Walk>,
    /// The changed topics whose searches begin after `walks`, as in [`Task::Topic`].
    changed: BTreeMap<Rc<str>, Vec<TopicId>>,
}

/// A search through groups, ordered by id.
#[derive(Debug)]
struct Walk {
    task: Task,
    /// The last group that was visited.
    after: Option<Rc<str>>,
}

#[derive(Debug)]
enum Task {
    /// Removes expired offsets.
    Expire,
    /// Visits only the users of the topic with this stored name. They check it, and remove the
    /// offsets of these deleted topics, which had that name.
    Topic(Rc<str>, Vec<TopicId>),
    /// Makes all groups check their subscribed topics.
    Notify,
}

impl Upkeep {
    /// When the next step is due.
    pub(crate) fn next_deadline(&self) -> Duration {
        match &self.next_expiry {
            Some(next) if self.walks.is_empty() && self.changed.is_empty() => *next,
            _ => Duration::ZERO,
        }
    }

    /// Starts a search for expired offsets if it is time.
    fn schedule(&mut self, interval: Duration, now: Duration) {
        let due = self.next_expiry.is_some_and(|next| next <= now);
        if due {
            self.walks.push_back(Walk {
                task: Task::Expire,
                after: None,
            });
        }
        if due || self.next_expiry.is_none() {
            self.next_expiry = Some(now + interval);
        }
    }

    /// Takes out the search to continue.
    fn next_walk(&mut self) -> Option<Walk> {
        if self.walks.is_empty() {
            let changed = std::mem::take(&mut self.changed).into_iter();
            self.walks.extend(changed.map(|(name, deleted)| Walk {
                task: Task::Topic(name, deleted),
                after: None,
            }));
        }
        self.walks.pop_front()
    }
}

impl Groups {
    /// A topic was deleted, so no group needs its offsets any more. The next calls of
    /// [`Groups::elapsed`] remove them.
    pub fn topic_deleted(&mut self, name: &str, id: TopicId) {
        self.topic_changed(name);
        self.upkeep.changed.entry(name.into()).or_default().push(id);
    }

    /// The topic with this stored name was created, or got partitions or other racks. With the next
    /// calls of [`Groups::elapsed`], groups that consume it assign their partitions again.
    pub fn topic_changed(&mut self, name: &str) {
        let any = split(name).map(|(tenant, _)| joined(tenant, ANY_TOPIC));
        for name in [name, any.as_deref().unwrap_or(ANY_TOPIC)] {
            self.upkeep.changed.entry(name.into()).or_default();
        }
    }

    /// As [`Groups::topic_changed`], for a change that may concern any topic. It visits all groups.
    pub fn topics_changed(&mut self) {
        let last = self.upkeep.walks.back();
        let is_due = matches!(
            last,
            Some(Walk {
                task: Task::Notify,
                after: None
            })
        );
        if !is_due {
            self.upkeep.walks.push_back(Walk {
                task: Task::Notify,
                after: None,
            });
        }
    }

    /// Visits the next few groups. Stops after the first one that writes records.
    pub(crate) fn step_upkeep(&mut self, context: &Context<'_>) -> Outcome {
        let interval = self.settings.offsets_retention_check_interval;
        self.upkeep.schedule(interval, context.now);
        let Some(mut walk) = self.upkeep.next_walk() else {
            return Outcome::default();
        };
        for _ in 0..GROUPS_A_STEP {
            let Some(id) = self.next_to_visit(&walk).cloned() else {
                // All groups were visited, so the search is not continued.
                return Outcome::default();
            };
            let outcome = self.turn(&id, context, |entry, turn| match &walk.task {
                Task::Expire => expire(entry, turn),
                Task::Topic(name, deleted) => {
                    if !deleted.is_empty() {
                        forget(entry, name, deleted, turn);
                    }
                    entry.group.topics_changed(turn);
                }
                Task::Notify => entry.group.topics_changed(turn),
            });
            walk.after = Some(id);
            if let Some(outcome) = outcome
                && !outcome.records.is_empty()
            {
                self.upkeep.walks.push_front(walk);
                return outcome;
            }
        }
        self.upkeep.walks.push_front(walk);
        Outcome::default()
    }

    fn next_to_visit(&self, walk: &Walk) -> Option<&Rc<str>> {
        if let Task::Topic(name, _) = &walk.task {
            return self.topic_users.next(name, walk.after.as_ref());
        }
        let after = walk.after.as_deref();
        let after = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut rest = self.by_id.range::<str, _>((after, Bound::Unbounded));
        rest.next().map(|(id, _)| id)
    }
}

/// Removes what a group has of the deleted topics that had this stored name.
fn forget(entry: &mut Entry, name: &str, deleted: &[TopicId], turn: &mut Turn<'_>) {
    if let Group::Share(group) = &mut entry.group {
        group.forget_deleted_topics(turn);
    }
    let Some(own_name) = name.strip_prefix(&*stored_name(&entry.id, "")) else {
        return;
    };
    entry.offsets.delete_where(turn, |topic, _, committed| {
        // Old records have a topic's name and no id.
        let id = committed.topic_id;
        topic == own_name && (id == TopicId::ZERO || deleted.contains(&id))
    });
}

/// Removes the expired offsets of a group, and the group itself if nothing is left.
///
/// Offsets of deleted topics may be left from before a restart: the coordinator hears of a deletion
/// only while it runs.
fn expire(entry: &mut Entry, turn: &mut Turn<'_>) {
    let topics = turn.context.topics;
    if let Group::Share(group) = &mut entry.group {
        group.forget_deleted_topics(turn);
        if topics.is_abandoned(turn.id) {
            entry.group.delete(turn);
        }
        return;
    }
    entry.offsets.delete_where(turn, |_, _, committed| {
        committed.topic_id != TopicId::ZERO && topics.by_id(committed.topic_id).is_none()
    });
    entry.offsets.expire(&entry.group, turn);
    if entry.offsets.is_empty() && entry.group.is_unused() {
        entry.group.delete(turn);
    }
}

impl GroupOffsets {
    fn expire(&mut self, group: &Group, turn: &mut Turn<'_>) {
        let retention = group.retention();
        if retention == Retention::Needed {
            return;
        }
        let retention_ms = turn.settings.offsets_retention.as_millis();
        let retention_ms = i64::try_from(retention_ms).unwrap_or(i64::MAX);
        let now_ms = turn.context.expiry_ms;
        let GroupOffsets {
            committed, pending, ..
        } = self;
        let is_over = |expiry: Expiry| {
            let since = match (expiry, retention) {
                (Expiry::At(at), _) => return now_ms >= at,
                (Expiry::AfterCommit(at), Retention::SinceEmpty(since)) => since.max(at),
                (Expiry::AfterCommit(at), _) => at,
            };
            now_ms.saturating_sub(since) >= retention_ms
        };
        let topics = committed.iter();
        let old = topics.filter(|(_, offsets)| offsets.iter().any(|(_, one)| is_over(one.expiry)));
        let unread = group.unread(old.map(|(topic, _)| topic.into()).collect());
        if unread.is_empty() {
            return;
        }
        committed.retain(|topic, partition, committed| {
            let mut tables = pending.values();
            let expires = is_over(committed.expiry)
                && unread.contains(topic)
                && tables.all(|table| table.get(topic, partition).is_none());
            if expires {
                write_deletion(topic, partition, turn);
            }
            !expires
        });
    }
}
