//! Removes expired offsets, and groups without offsets. Visits all groups, a few at a time.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::ids::TopicId;
use streambus_proto::tenant::{joined, split_marked};

use super::{Expiry, GroupOffsets, write_deletion};
use crate::groups::group::Group;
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

/// The searches through all groups.
#[derive(Debug, Default)]
pub(crate) struct Upkeep {
    /// When to start the next search for expired offsets. `None` until the first event.
    next_expiry: Option<Duration>,
    /// The searches to do. Only the first is in progress.
    walks: VecDeque<Walk>,
}

/// A search through all groups, ordered by id.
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
    /// Removes the offsets of deleted topics, which it has by their stored names.
    Forget(BTreeMap<Box<str>, TopicId>),
    /// Makes groups check their subscribed topics.
    Notify,
}

impl Upkeep {
    /// When the next step is due.
    pub(crate) fn next_deadline(&self) -> Duration {
        match &self.next_expiry {
            Some(next) if self.walks.is_empty() => *next,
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
}

impl Groups {
    /// A topic was deleted, so no group needs its offsets any more. The next calls of
    /// [`Groups::elapsed`] remove them.
    pub fn topic_deleted(&mut self, name: &str, id: TopicId) {
        let last = self.upkeep.walks.back_mut();
        if let Some(Walk {
            task: Task::Forget(topics),
            after: None,
        }) = last
        {
            topics.insert(name.into(), id);
            return;
        }
        self.upkeep.walks.push_back(Walk {
            task: Task::Forget(BTreeMap::from([(name.into(), id)])),
            after: None,
        });
    }

    /// Topics were created or deleted, or got partitions or other racks. With the next calls of
    /// [`Groups::elapsed`], groups that consume them assign their partitions again.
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
        let Some(mut walk) = self.upkeep.walks.pop_front() else {
            return Outcome::default();
        };
        for _ in 0..GROUPS_A_STEP {
            let after = walk
                .after
                .as_deref()
                .map_or(Bound::Unbounded, Bound::Excluded);
            let mut next = self.by_id.range::<str, _>((after, Bound::Unbounded));
            let Some(id) = next.next().map(|(id, _)| id.clone()) else {
                // All groups were visited, so the search is not continued.
                return Outcome::default();
            };
            let outcome = self.turn(&id, context, |entry, turn| match &walk.task {
                Task::Expire => expire(entry, turn),
                Task::Forget(topics) => {
                    if let Group::Share(group) = &mut entry.group {
                        group.forget_deleted_topics(turn);
                    }
                    entry.offsets.delete_where(turn, |topic, _, committed| {
                        let stored = split_marked(&id).map(|(tenant, _)| joined(tenant, topic));
                        let deleted = topics.get(stored.as_deref().unwrap_or(topic));
                        // Old records have a topic's name and no id.
                        deleted.is_some_and(|id| [*id, TopicId::ZERO].contains(&committed.topic_id))
                    });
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
