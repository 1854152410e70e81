//! A group of any kind.

use std::collections::BTreeSet;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::describe_groups_response::DescribedGroup;
use streambus_proto::messages::list_groups_response::ListedGroup;
use streambus_proto::messages::{
    HeartbeatRequest, HeartbeatResponse, JoinGroupRequest, LeaveGroupRequest, SyncGroupRequest,
};

use super::classic::{self, ClassicGroup};
use super::consumer::ConsumerGroup;
use super::offsets::{Committer, Retention};
use super::share::ShareGroup;
use super::streams::StreamsGroup;
use super::{Answer, Answers, Caller, Ticket, Turn};

/// The kinds of groups.
#[derive(Debug, Clone)]
#[expect(
    clippy::large_enum_variant,
    reason = "most groups are classic, if only for their offsets"
)]
pub(crate) enum Group {
    /// The members assign the partitions themselves, or the group only stores offsets.
    Classic(ClassicGroup),
    /// The broker assigns the partitions.
    Consumer(Box<ConsumerGroup>),
    /// The members share the partitions, and acknowledge single records.
    Share(Box<ShareGroup>),
    /// The broker assigns the tasks of an application of Kafka Streams.
    Streams(Box<StreamsGroup>),
}

impl Group {
    /// Starts the members' sessions, after the log has been read.
    pub(crate) fn loaded(&mut self, turn: &mut Turn<'_>) {
        match self {
            Group::Classic(group) => group.loaded(turn),
            Group::Consumer(group) => group.loaded(turn),
            Group::Share(group) => group.loaded(turn),
            Group::Streams(group) => group.loaded(turn),
        }
    }

    /// Ends what is overdue, and asks to be woken when the next deadline comes.
    pub(crate) fn elapsed(&mut self, turn: &mut Turn<'_>) {
        match self {
            Group::Classic(group) => group.elapsed(turn),
            Group::Consumer(group) => group.elapsed(turn),
            Group::Share(group) => group.elapsed(turn),
            Group::Streams(group) => group.elapsed(turn),
        }
    }

    /// Makes the group check its subscribed topics soon.
    pub(crate) fn topics_changed(&self, turn: &mut Turn<'_>) {
        match self {
            // Members of classic groups check the topics themselves, and share groups and streams
            // groups check them with each heartbeat.
            Group::Classic(_) | Group::Share(_) | Group::Streams(_) => {}
            Group::Consumer(_) => turn.wake_by(turn.context.now),
        }
    }

    /// The topics whose changes the group must hear of, besides those of its offsets. May repeat.
    pub(crate) fn topics(&self) -> Vec<&str> {
        match self {
            Group::Classic(_) | Group::Streams(_) => Vec::new(),
            Group::Consumer(group) => group.subscribed_names().collect(),
            Group::Share(group) => group.topics_with_progress().collect(),
        }
    }

    /// At least the number of different [`Group::topics`].
    pub(crate) fn topic_count_max(&self) -> usize {
        match self {
            Group::Classic(_) | Group::Streams(_) => 0,
            Group::Consumer(group) => group.subscribed_names_max(),
            Group::Share(group) => group.partitions_with_progress(),
        }
    }

    /// Whether [`Group::topics`] has got another name since the last call.
    pub(crate) fn take_new_topic(&mut self) -> bool {
        match self {
            Group::Classic(_) | Group::Streams(_) => false,
            Group::Consumer(group) => group.take_new_topic(),
            Group::Share(group) => group.take_new_topic(),
        }
    }

    /// `JoinGroup`.
    pub(crate) fn join(
        &mut self,
        caller: &Caller<'_>,
        request: &JoinGroupRequest<'_>,
        turn: &mut Turn<'_>,
    ) {
        if matches!(self, Group::Consumer(_) | Group::Streams(_)) && self.is_unused() {
            self.delete_records(turn);
            let mut group = ClassicGroup::new(turn.context.now_ms);
            // Write the group, so that it still exists after a restart for clients that have listed
            // it.
            group.store(turn);
            *self = Group::Classic(group);
        }
        match self {
            Group::Classic(group) => group.join(caller, request, turn),
            Group::Consumer(group) => {
                let response = group.join(caller, request, turn);
                turn.answer(caller.ticket, Answer::Join(response));
            }
            Group::Share(_) | Group::Streams(_) => {
                let error = ErrorCode::InconsistentGroupProtocol;
                let response = classic::join_refused(error, &request.member_id, caller.version);
                turn.answer(caller.ticket, Answer::Join(response));
            }
        }
    }

    /// `SyncGroup`.
    pub(crate) fn sync(
        &mut self,
        caller: &Caller<'_>,
        request: &SyncGroupRequest<'_>,
        turn: &mut Turn<'_>,
    ) {
        match self {
            Group::Classic(group) => group.sync(caller, request, turn),
            Group::Consumer(group) => {
                let response = group.sync(request, turn);
                let response = response.unwrap_or_else(classic::sync_refused);
                turn.answer(caller.ticket, Answer::Sync(response));
            }
            Group::Share(_) | Group::Streams(_) => {
                let response = classic::sync_refused(ErrorCode::UnknownMemberId);
                turn.answer(caller.ticket, Answer::Sync(response));
            }
        }
    }

    /// `Heartbeat`.
    pub(crate) fn heartbeat(
        &mut self,
        caller: &Caller<'_>,
        request: &HeartbeatRequest<'_>,
        turn: &mut Turn<'_>,
    ) {
        match self {
            Group::Classic(group) => group.heartbeat(caller, request, turn),
            Group::Consumer(group) => {
                let error = group.classic_heartbeat(request, turn).err();
                let response = HeartbeatResponse {
                    error_code: error.unwrap_or_default().into(),
                    ..HeartbeatResponse::default()
                };
                turn.answer(caller.ticket, Answer::Heartbeat(response));
            }
            Group::Share(_) | Group::Streams(_) => {
                let response = HeartbeatResponse {
                    error_code: ErrorCode::UnknownMemberId.into(),
                    ..HeartbeatResponse::default()
                };
                turn.answer(caller.ticket, Answer::Heartbeat(response));
            }
        }
    }

    /// `LeaveGroup`.
    pub(crate) fn leave(
        &mut self,
        caller: &Caller<'_>,
        request: &LeaveGroupRequest<'_>,
        turn: &mut Turn<'_>,
    ) {
        match self {
            Group::Classic(group) => group.leave(caller, request, turn),
            Group::Consumer(group) => {
                let response = group.leave(caller, request, turn);
                turn.answer(caller.ticket, Answer::Leave(response));
            }
            Group::Share(_) | Group::Streams(_) => {
                let response =
                    classic::leave_refused(caller.version, request, ErrorCode::UnknownMemberId);
                turn.answer(caller.ticket, Answer::Leave(response));
            }
        }
    }

    /// Called after each event. A consumer group whose members all use the classic protocol becomes
    /// a classic group.
    pub(crate) fn settle(&mut self, turn: &mut Turn<'_>) {
        if let Group::Consumer(group) = self
            && group.is_classic(turn)
        {
            let group = std::mem::take(group);
            *self = Group::Classic(group.into_classic(turn));
        }
    }

    /// Forgets a request whose client has disconnected.
    pub(crate) fn forget(&mut self, ticket: Ticket) {
        match self {
            Group::Classic(group) => group.forget(ticket),
            // These answer each request at once.
            Group::Consumer(_) | Group::Share(_) | Group::Streams(_) => {}
        }
    }

    /// Refuses all waiting requests, because this core is no longer the coordinator.
    pub(crate) fn resign(&mut self, answers: &mut Answers) {
        match self {
            Group::Classic(group) => group.dismiss(ErrorCode::NotCoordinator, answers),
            Group::Consumer(_) | Group::Share(_) | Group::Streams(_) => {}
        }
    }

    /// Whether offsets of these partitions may be committed. Returns the partitions to ignore.
    pub(crate) fn check_commit(
        &mut self,
        committer: &Committer<'_>,
        partitions: &[(TopicId, i32)],
        turn: &mut Turn<'_>,
    ) -> Result<BTreeSet<(TopicId, i32)>, ErrorCode> {
        if planted::on("accept-a-stale-generation") && committer.generation >= 0 {
            return Ok(BTreeSet::new());
        }
        match self {
            Group::Classic(group) => group
                .check_commit(committer, turn)
                .map(|()| BTreeSet::new()),
            Group::Consumer(group) => group.check_commit(committer, partitions),
            Group::Streams(group) => group.check_commit(committer, partitions, turn),
            Group::Share(_) => Err(ErrorCode::GroupIdNotFound),
        }
    }

    /// Whether offsets may be read: by a member in its current epoch, or by a client that names no
    /// member.
    pub(crate) fn check_fetch(&self, member: Option<&str>, epoch: i32) -> Result<(), ErrorCode> {
        match self {
            Group::Classic(_) | Group::Share(_) => Ok(()),
            Group::Consumer(group) => group.check_fetch(member, epoch),
            Group::Streams(group) => group.check_fetch(member, epoch),
        }
    }

    /// Whether offsets of topics that no member consumes may be deleted.
    pub(crate) fn check_delete_offsets(&self) -> Result<(), ErrorCode> {
        match self {
            Group::Classic(group) => group.check_delete_offsets(),
            // Offsets of topics that no member consumes.
            Group::Consumer(_) | Group::Streams(_) => Ok(()),
            Group::Share(_) => Err(ErrorCode::GroupIdNotFound),
        }
    }

    /// Those of `topics` that no member consumes. Reads each subscription at most once.
    pub(crate) fn unread(&self, mut topics: BTreeSet<Box<str>>) -> BTreeSet<Box<str>> {
        match self {
            Group::Classic(group) => group.retain_unread(&mut topics),
            Group::Consumer(group) => topics.retain(|topic| !group.reads(topic)),
            Group::Streams(group) => topics.retain(|topic| !group.reads(topic)),
            Group::Share(_) => {}
        }
        topics
    }

    /// Since when the group has not needed its offsets.
    pub(crate) fn retention(&self) -> Retention {
        match self {
            Group::Classic(group) => group.retention(),
            Group::Consumer(group) => group.retention(),
            Group::Streams(group) => group.retention(),
            Group::Share(_) => Retention::Needed,
        }
    }

    /// Whether it has members.
    pub(crate) fn has_members(&self) -> bool {
        match self {
            Group::Classic(group) => !group.is_empty(),
            Group::Consumer(group) => !group.is_empty(),
            Group::Share(group) => group.size() > 0,
            Group::Streams(group) => group.size() > 0,
        }
    }

    /// The number of members, if this is a consumer group or a streams group.
    pub(crate) fn consumer_members(&self) -> usize {
        match self {
            Group::Classic(_) | Group::Share(_) => 0,
            Group::Consumer(group) => group.size(),
            Group::Streams(group) => group.size(),
        }
    }

    /// The group's state in Kafka's words, and the number of its members.
    pub(crate) fn summary(&self) -> (&'static str, usize) {
        match self {
            Group::Classic(group) => (group.state_name(), group.size()),
            Group::Consumer(group) => (group.state_name(), group.size()),
            Group::Share(group) => (group.state_name(), group.size()),
            Group::Streams(group) => (group.state_name(), group.size()),
        }
    }

    /// The memory that the members take.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Group::Classic(group) => group.bytes(),
            Group::Consumer(group) => group.bytes(),
            Group::Share(group) => group.bytes(),
            Group::Streams(group) => group.bytes(),
        }
    }

    /// The memory of a topology, which outlasts the members.
    pub(crate) fn topology_bytes(&self) -> usize {
        match self {
            Group::Streams(group) => group.topology_bytes(),
            Group::Classic(_) | Group::Consumer(_) | Group::Share(_) => 0,
        }
    }

    /// The group's entry in the list of groups.
    pub(crate) fn listed(&self, id: &str) -> ListedGroup<'static> {
        match self {
            Group::Classic(group) => group.listed(id),
            Group::Consumer(group) => group.listed(id),
            Group::Share(group) => group.listed(id),
            Group::Streams(group) => group.listed(id),
        }
    }

    /// The group as `DescribeGroups` returns it. `None` unless it is classic.
    pub(crate) fn described(&self, id: &str) -> Option<DescribedGroup<'static>> {
        match self {
            Group::Classic(group) => Some(group.described(id)),
            Group::Consumer(_) | Group::Share(_) | Group::Streams(_) => None,
        }
    }

    /// Whether the group has no members and none are joining.
    pub(crate) fn is_unused(&self) -> bool {
        match self {
            Group::Classic(group) => group.is_unused(),
            Group::Consumer(group) => group.is_empty(),
            Group::Streams(group) => group.size() == 0,
            // Its progress never expires.
            Group::Share(_) => false,
        }
    }

    /// Writes that the group was deleted.
    pub(crate) fn delete(&self, turn: &mut Turn<'_>) {
        turn.is_deleted = true;
        self.delete_records(turn);
    }

    fn delete_records(&self, turn: &mut Turn<'_>) {
        match self {
            Group::Classic(_) => ClassicGroup::delete(turn),
            Group::Consumer(group) => group.delete(turn),
            Group::Share(group) => group.delete(turn),
            Group::Streams(group) => group.delete(turn),
        }
    }
}
