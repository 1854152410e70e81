//! Groups of consumers that share the partitions of topics, and their committed offsets.
//!
//! [`Groups`] holds all groups whose state is in one partition of `__consumer_offsets`. Its driver
//! does four things: it loads the groups from that partition, passes in requests and the time,
//! appends the returned records, and sends each answer once the records before it are committed. If
//! an append fails, the driver discards the state and loads it again with [`Groups::replay`], which
//! gives the same state.
//!
//! | To find out | Look in |
//! |---|---|
//! | what a driver calls, and in which order | [`Groups`], [`Outcome`] |
//! | how members of the classic protocol rebalance | `classic` |
//! | how members of the new protocol (KIP-848) get partitions | `consumer` |
//! | the members and the progress of share groups (KIP-932) | `share` |
//! | how Kafka Streams gets its tasks (KIP-1071) | `streams` |
//! | who may commit offsets, and when they expire | `offsets` |
//! | which member gets which partition, if the broker assigns | [`assign`] |

mod admin;
pub mod assign;
mod census;
mod classic;
mod consumer;
mod group;
mod memory;
mod offsets;
mod outcome;
mod replay;
mod settings;
mod share;
mod streams;
mod topic_users;
mod topics;
mod turn;

#[cfg(test)]
pub(crate) mod dice;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::ProducerId;
use streambus_proto::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};

pub use admin::{Listing, Position};
pub use consumer::{Pattern, PatternError};
pub use memory::CoreMemory;
pub(crate) use memory::MemoryShare;
pub use offsets::StoredOffset;
pub use outcome::{Answer, Answers, BatchNumber, Outcome, Ticket};
pub use settings::{GroupSettings, MigrationPolicy, OwnSettings, ShareSettings, StreamsSettings};
pub use streams::{StreamsBeat, check_streams_heartbeat, topics_of_topology};
pub use topics::{Topic, Topics};
pub use turn::{Caller, Context};

use classic::ClassicGroup;
use group::Group;
use offsets::{GroupOffsets, Upkeep};
use topic_users::TopicUsers;
use turn::Turn;

/// The id of a group's member.
type MemberId = Rc<str>;

/// The longest id of a new group, member, instance or transactional producer. Records repeat these
/// ids in their keys. Kafka Streams and Flink add less than 100 bytes to the application's name.
pub(crate) const ID_BYTES_MAX: usize = 1 << 10;
/// The most memory that the groups of one core take before it creates no more. A client can
/// create any number of groups, and offsets are kept for a week. An idle group of five members with
/// a hundred offsets takes 30 KB.
const NEW_GROUPS_BYTES_MAX: usize = 256 << 20;
/// The most memory for all groups of a core. Groups that exist may grow until then, so that a
/// client that creates many groups does not stop them.
const BYTES_MAX: usize = 2 * NEW_GROUPS_BYTES_MAX;

/// All groups of one partition of `__consumer_offsets`. Lives on the core that leads the partition.
#[derive(Debug, Default)]
pub struct Groups {
    settings: GroupSettings,
    /// The settings of single groups. The groups need not exist.
    own_settings: BTreeMap<Box<str>, OwnSettings>,
    by_id: BTreeMap<Rc<str>, Entry>,
    /// The memory that all groups take. Limits are checked before an event, so one request may
    /// exceed them.
    memory: MemoryShare,
    /// The number of members of all consumer groups.
    consumer_members: usize,
    /// When each group must be woken. Has one entry for each `Entry::wake`.
    alarms: BTreeSet<(Duration, Rc<str>)>,
    /// The last returned batch of records.
    last_batch: BatchNumber,
    /// The groups with offsets that become valid when a producer's transaction ends.
    transactions: BTreeMap<ProducerId, BTreeSet<Box<str>>>,
    /// The share groups that may have dead letters or deferred starts which wait for a leader.
    awaiting_leaders: BTreeSet<Rc<str>>,
    topic_users: TopicUsers,
    upkeep: Upkeep,
}

/// A group of any kind, with its offsets and deadlines.
#[derive(Debug)]
struct Entry {
    id: Rc<str>,
    group: Group,
    offsets: GroupOffsets,
    /// The topics for which `Groups::topic_users` lists the group.
    topics: Vec<Rc<str>>,
    /// The last batch with records of this group.
    last_batch: BatchNumber,
    /// The memory that the group takes, as counted in `Groups::memory`.
    bytes: usize,
    /// Whether the group was read from the log and its sessions have not begun.
    is_replayed: bool,
    /// Whether a transaction has committed offsets of the group.
    is_transactional: bool,
    /// When the group must be woken. If a deadline moves to a later time, this stays, and the group
    /// wakes with nothing to do. So a heartbeat does not change the alarms.
    wake: Option<Duration>,
}

impl Entry {
    /// Removes the members whose sessions have ended. Called before a request that members would
    /// block, because a busy core may handle that request before the group's alarm.
    fn end_overdue(&mut self, turn: &mut Turn<'_>) {
        if self.wake.is_some_and(|wake| wake <= turn.context.now) {
            self.group.elapsed(turn);
        }
    }

    /// Updates the total memory of all groups after this one has changed.
    fn count_bytes(&mut self, total: &mut MemoryShare) {
        // The id is also in the map of groups and in an alarm, but those share it.
        let fixed = size_of::<Entry>() + self.id.len();
        let offsets = self.offsets.bytes();
        let members = self.group.bytes();
        debug_assert!(offsets == 0 || !self.offsets.is_empty(), "{self:?}");
        debug_assert!(members == 0 || !self.group.is_unused(), "{self:?}");
        let bytes = fixed + offsets + members + self.group.topology_bytes();
        total.resize(self.bytes, bytes);
        self.bytes = bytes;
    }
}

impl Groups {
    /// Creates an empty state. The driver replays the partition's records before it passes in
    /// events.
    pub fn new(settings: GroupSettings) -> Groups {
        Groups {
            settings,
            ..Groups::default()
        }
    }

    /// Shares the memory limits with the other partitions of a core.
    ///
    /// # Panics
    /// If the state is not empty.
    #[must_use]
    pub fn sharing(mut self, core: &CoreMemory) -> Groups {
        self.memory.join(core);
        self
    }

    /// Changes the broker's settings.
    pub fn set_settings(&mut self, settings: GroupSettings) {
        self.settings = settings;
    }

    /// Changes the settings of one group. After a restart, the driver calls this for all groups
    /// that have settings.
    pub fn configure(&mut self, group: &str, settings: OwnSettings) {
        if settings == OwnSettings::default() {
            self.own_settings.remove(group);
        } else {
            self.own_settings.insert(group.into(), settings);
        }
        // An assignment may wait for the end of the old interval.
        let entry = self.by_id.get(group);
        if entry.is_some_and(|entry| matches!(entry.group, Group::Consumer(_))) {
            self.set_alarm(group, Some(Duration::ZERO));
        }
    }

    /// The number of members of all consumer groups. The driver sums this over its core and puts it
    /// into the [`Context`].
    pub fn consumer_members(&self) -> usize {
        self.consumer_members
    }

    /// `JoinGroup`.
    pub fn join(
        &mut self,
        caller: &Caller<'_>,
        request: &JoinGroupRequest<'_>,
        context: &Context<'_>,
    ) -> Outcome {
        let id = &*request.group_id;
        let timeout = classic::millis(request.session_timeout_ms);
        let allowed = self.settings.min_session_timeout..=self.settings.max_session_timeout;
        let is_new = !self.by_id.contains_key(id);
        let error = if id.is_empty() || is_new && id.len() > ID_BYTES_MAX {
            ErrorCode::InvalidGroupId
        } else if classic::has_long_name(request) {
            ErrorCode::InvalidRequest
        } else if !allowed.contains(&timeout) {
            ErrorCode::InvalidSessionTimeout
        } else if is_new && !request.member_id.is_empty() {
            ErrorCode::UnknownMemberId
        } else if is_new && !classic::offers_protocols(request) {
            ErrorCode::InconsistentGroupProtocol
        } else if is_new && !self.takes_new_groups() {
            ErrorCode::GroupMaxSizeReached
        } else {
            ErrorCode::None
        };
        if error != ErrorCode::None {
            let answer = classic::join_refused(error, &request.member_id, caller.version);
            return self.answer(caller.ticket, Answer::Join(answer));
        }
        if is_new {
            self.insert(id, Group::Classic(ClassicGroup::new(context.now_ms)));
        }
        let outcome = self.turn(id, context, |entry, turn| {
            entry.group.join(caller, request, turn);
            if is_new {
                // Write the group, so that it still exists after a restart for clients that have
                // listed it.
                ClassicGroup::new(context.now_ms).store(turn);
            }
        });
        outcome.expect("the group was inserted above")
    }

    /// `SyncGroup`.
    pub fn sync(
        &mut self,
        caller: &Caller<'_>,
        request: &SyncGroupRequest<'_>,
        context: &Context<'_>,
    ) -> Outcome {
        if !classic::names_protocol(caller.version, request) {
            // Before it is asked whether there is such a group, as in Kafka.
            let answer = classic::sync_refused(ErrorCode::InconsistentGroupProtocol);
            return self.answer(caller.ticket, Answer::Sync(answer));
        }
        let id = &*request.group_id;
        let outcome = self.turn(id, context, |entry, turn| {
            entry.group.sync(caller, request, turn);
        });
        outcome.unwrap_or_else(|| {
            let answer = classic::sync_refused(unknown_group(id));
            self.answer(caller.ticket, Answer::Sync(answer))
        })
    }

    /// `Heartbeat`.
    pub fn heartbeat(
        &mut self,
        caller: &Caller<'_>,
        request: &HeartbeatRequest<'_>,
        context: &Context<'_>,
    ) -> Outcome {
        let id = &*request.group_id;
        let outcome = self.turn(id, context, |entry, turn| {
            entry.group.heartbeat(caller, request, turn);
        });
        outcome.unwrap_or_else(|| {
            let answer = HeartbeatResponse {
                error_code: unknown_group(id).into(),
                ..HeartbeatResponse::default()
            };
            self.answer(caller.ticket, Answer::Heartbeat(answer))
        })
    }

    /// `LeaveGroup`.
    pub fn leave(
        &mut self,
        caller: &Caller<'_>,
        request: &LeaveGroupRequest<'_>,
        context: &Context<'_>,
    ) -> Outcome {
        let id = &*request.group_id;
        let outcome = self.turn(id, context, |entry, turn| {
            entry.group.leave(caller, request, turn);
        });
        outcome.unwrap_or_else(|| {
            let answer = classic::leave_refused(caller.version, request, unknown_group(id));
            self.answer(caller.ticket, Answer::Leave(answer))
        })
    }

    /// Forgets a request whose client has disconnected; it is not answered. Its member keeps
    /// waiting, because the client may ask again.
    pub fn forget(&mut self, group: &str, ticket: Ticket) {
        if let Some(entry) = self.by_id.get_mut(group) {
            entry.group.forget(ticket);
        }
    }

    /// Called when the core no longer leads the partition, or an append failed. Returns answers for
    /// all waiting requests, so that their clients look for the coordinator. The driver must
    /// replace answers that were waiting for a commit.
    pub fn resign(mut self) -> Answers {
        let mut answers = Answers::default();
        for entry in self.by_id.values_mut() {
            entry.group.resign(&mut answers);
        }
        answers
    }

    /// When to call [`Groups::elapsed`].
    pub fn next_deadline(&self) -> Duration {
        let upkeep = self.upkeep.next_deadline();
        let alarm = self.alarms.first();
        alarm.map_or(upkeep, |(at, _)| upkeep.min(*at))
    }

    /// Ends what is overdue in one group, or searches a few groups for expired offsets. Call this
    /// again until [`Groups::next_deadline`] is in the future. The core can serve others in
    /// between.
    pub fn elapsed(&mut self, context: &Context<'_>) -> Outcome {
        let due = self.alarms.first().filter(|(at, _)| *at <= context.now);
        let Some((_, id)) = due.cloned() else {
            return self.step_upkeep(context);
        };
        self.set_alarm(&id, None);
        let outcome = self.turn(&id, context, |entry, turn| entry.group.elapsed(turn));
        outcome.expect("each alarm has its group")
    }

    /// Passes an event to a group. `None` if the group does not exist.
    fn turn(
        &mut self,
        id: &str,
        context: &Context<'_>,
        act: impl FnOnce(&mut Entry, &mut Turn<'_>),
    ) -> Option<Outcome> {
        let is_full = self.memory.core_bytes() >= BYTES_MAX;
        let entry = self.by_id.get_mut(id)?;
        // Members from the log count from the first event of their group on.
        if !entry.is_replayed {
            self.consumer_members -= entry.group.consumer_members();
        }
        let of_tenant = context.topics.of_group(id);
        let context = &Context {
            topics: of_tenant.as_deref().unwrap_or(context.topics),
            ..*context
        };
        let mut outcome = Outcome::default();
        let mut turn = Turn {
            id,
            settings: &self.settings,
            own_settings: { self.own_settings.get(id).copied() }
                .unwrap_or_else(|| OwnSettings::unless_set(id)),
            context,
            is_full,
            is_transactional: false,
            outcome: &mut outcome,
            wake: None,
            is_deleted: false,
        };
        if std::mem::take(&mut entry.is_replayed) {
            entry.group.loaded(&mut turn);
        }
        act(entry, &mut turn);
        if !turn.is_transactional {
            entry.group.settle(&mut turn);
        }
        self.consumer_members += entry.group.consumer_members();
        let Turn {
            wake, is_deleted, ..
        } = turn;
        if !outcome.records.is_empty() {
            self.last_batch.0 += 1;
            entry.last_batch = self.last_batch;
        }
        outcome.after = entry.last_batch;
        entry.count_bytes(&mut self.memory);
        self.topic_users.follow(entry);
        if is_deleted {
            self.remove(id);
            return Some(outcome);
        }
        if let Some(wake) = wake
            && entry.wake.is_none_or(|current| wake < current)
        {
            self.set_alarm(id, Some(wake));
        }
        Some(outcome)
    }

    fn set_alarm(&mut self, id: &str, wake: Option<Duration>) {
        let Some(entry) = self.by_id.get_mut(id) else {
            return;
        };
        if let Some(before) = std::mem::replace(&mut entry.wake, wake) {
            self.alarms.remove(&(before, entry.id.clone()));
        }
        if let Some(wake) = wake {
            self.alarms.insert((wake, entry.id.clone()));
        }
    }

    /// Adds a group, or replaces it after a change of its kind.
    fn insert(&mut self, id: &str, group: Group) {
        if let Some(entry) = self.by_id.get_mut(id) {
            entry.group = group;
            return;
        }
        let id: Rc<str> = id.into();
        let entry = Entry {
            id: id.clone(),
            group,
            offsets: GroupOffsets::default(),
            topics: Vec::new(),
            last_batch: self.last_batch,
            bytes: 0,
            is_replayed: false,
            is_transactional: false,
            wake: None,
        };
        self.by_id.insert(id, entry);
    }

    fn remove(&mut self, id: &str) {
        self.set_alarm(id, None);
        if let Some(removed) = self.by_id.remove(id) {
            self.memory.resize(removed.bytes, 0);
            self.awaiting_leaders.remove(id);
            self.topic_users.remove(removed);
        }
    }

    /// Whether there is memory for new groups.
    fn takes_new_groups(&self) -> bool {
        self.memory.core_bytes() < NEW_GROUPS_BYTES_MAX
    }

    /// An answer that needs no group. It may say that the group does not exist, so it is valid only
    /// once all records are committed.
    fn answer(&self, ticket: Ticket, answer: Answer) -> Outcome {
        let mut outcome = Outcome {
            after: self.last_batch,
            ..Outcome::default()
        };
        outcome.answers.push(ticket, answer);
        outcome
    }
}

/// The error for a member that names an unknown group.
fn unknown_group(id: &str) -> ErrorCode {
    if id.is_empty() {
        ErrorCode::InvalidGroupId
    } else {
        ErrorCode::UnknownMemberId
    }
}
