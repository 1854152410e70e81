//! `ConsumerGroupHeartbeat`: members join, get their assignment, and leave.

use std::rc::Rc;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::consumer_group_heartbeat_request::TopicPartitions as RequestTopic;
use streambus_proto::messages::consumer_group_heartbeat_response::{Assignment, TopicPartitions};
use streambus_proto::messages::{ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse};

use streambus_proto::wire::Array;

use super::ConsumerGroup;
use super::current::{Current, PartitionId};
use super::member::Member;
use super::pattern::Pattern;
use super::roster::{Enrolled, Roster};
use crate::groups::assign::Assignor;
use crate::groups::{Caller, GroupSettings, ID_BYTES_MAX, MemberId, Turn};

/// Special values of the member epoch: the member joins, leaves, or leaves for a short time and
/// keeps its partitions.
pub(crate) const JOIN: i32 = 0;
const LEAVE: i32 = -1;
pub(crate) const LEAVE_FOR_A_WHILE: i32 = -2;
/// From this version on, members choose their own ids.
const OWN_ID_FROM: i16 = 1;
/// The most bytes of topic names that a member subscribes to. They are written as one record.
const NAMES_BYTES_MAX: usize = 4 << 20;
/// The shortest interval between heartbeats of a member whose assignment does not change.
const STABLE_INTERVAL: Duration = Duration::from_millis(300);
/// The CPU time per second and core that each member's heartbeats may take. With more members, the
/// interval grows.
const INTERVAL_FOR_A_MEMBER: Duration = Duration::from_micros(500);
/// librdkafka waits for a response only as long as its heartbeat interval, and closes the
/// connection after that. Its bindings report names of their own, so only clients that are known to
/// wait longer get a shorter interval than this.
const CAUTIOUS_INTERVAL: Duration = Duration::from_secs(1);
/// The names of clients whose requests have a timeout of their own: Java, franz-go, and ours.
const PATIENT_CLIENTS: [&str; 3] = ["apache-kafka-java", "kgo", "streambus-client"];

/// Why a request is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct MemberRefusal {
    pub(crate) error: ErrorCode,
    pub(crate) message: String,
}

impl MemberRefusal {
    pub(crate) fn new(error: ErrorCode, message: impl Into<String>) -> MemberRefusal {
        MemberRefusal {
            error,
            message: message.into(),
        }
    }

    /// The response to a refused heartbeat.
    pub(crate) fn response(self) -> ConsumerGroupHeartbeatResponse<'static> {
        ConsumerGroupHeartbeatResponse {
            error_code: self.error.into(),
            error_message: Some(self.message.into()),
            ..ConsumerGroupHeartbeatResponse::default()
        }
    }
}

/// The member that sent a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Sender {
    Known(MemberId),
    New(MemberId),
    /// A static member that restarted. It takes over the partitions of `old`.
    Returned {
        old: MemberId,
        id: MemberId,
    },
}

/// Checks the fields of a request, whatever the state of the group.
pub(crate) fn check(
    caller: &Caller<'_>,
    request: &ConsumerGroupHeartbeatRequest<'_>,
    settings: &GroupSettings,
) -> Result<(), MemberRefusal> {
    let invalid = |message: &str| Err(MemberRefusal::new(ErrorCode::InvalidRequest, message));
    if !settings.has_consumer_protocol {
        let message = "The consumer group protocol is not enabled.";
        return Err(MemberRefusal::new(ErrorCode::UnsupportedVersion, message));
    }
    let epoch = request.member_epoch;
    let names_itself = caller.version >= OWN_ID_FROM || epoch > JOIN || epoch == LEAVE;
    if names_itself && request.member_id.is_empty() {
        return invalid("MemberId can't be empty.");
    }
    if request.group_id.is_empty() {
        return invalid("GroupId can't be empty.");
    }
    if request.instance_id.as_deref() == Some("") {
        return invalid("InstanceId can't be empty.");
    }
    if request.rack_id.as_deref() == Some("") {
        return invalid("RackId can't be empty.");
    }
    check_lengths(request)?;
    match epoch {
        // librdkafka 2.12 may join with only the fields that changed, if it subscribes soon after
        // it left. INVALID_REQUEST is fatal to it. After this error it joins with all fields.
        JOIN if request.topic_partitions.is_none() && is_librdkafka(caller) => {
            let message = "TopicPartitions is missing: join again with all fields.";
            return Err(MemberRefusal::new(ErrorCode::FencedMemberEpoch, message));
        }
        JOIN if request.rebalance_timeout_ms == -1 => {
            return invalid("RebalanceTimeoutMs must be provided when joining.");
        }
        JOIN if request
            .topic_partitions
            .as_ref()
            .is_none_or(|own| !own.is_empty()) =>
        {
            return invalid("TopicPartitions must be empty when joining.");
        }
        JOIN if request.subscribed_topic_names.is_none()
            && request.subscribed_topic_regex.is_none() =>
        {
            return invalid(
                "SubscribedTopicNames or SubscribedTopicRegex must be given when joining.",
            );
        }
        LEAVE_FOR_A_WHILE if request.instance_id.is_none() => {
            return invalid("Only a member with an InstanceId can leave with the epoch -2.");
        }
        epoch if epoch < LEAVE_FOR_A_WHILE => return invalid("MemberEpoch is invalid."),
        _ => {}
    }
    let Some(wanted) = request.server_assignor.as_deref() else {
        return Ok(());
    };
    let assignors = || {
        settings
            .consumer_assignors
            .iter()
            .copied()
            .map(Assignor::name)
    };
    if assignors().any(|name| name == wanted) {
        return Ok(());
    }
    let known = assignors().collect::<Vec<_>>().join(", ");
    let message = format!("ServerAssignor {wanted} is not supported, but these are: {known}.");
    Err(MemberRefusal::new(ErrorCode::UnsupportedAssignor, message))
}

/// Whether the client gave the name of librdkafka, or of one of its common bindings.
fn is_librdkafka(caller: &Caller<'_>) -> bool {
    caller.software.contains("rdkafka") || caller.software.starts_with("confluent-kafka")
}

fn check_lengths(request: &ConsumerGroupHeartbeatRequest<'_>) -> Result<(), MemberRefusal> {
    let instance = request.instance_id.as_deref().unwrap_or_default();
    let rack = request.rack_id.as_deref().unwrap_or_default();
    for (field, bytes, max) in [
        ("MemberId", request.member_id.len(), ID_BYTES_MAX),
        ("InstanceId", instance.len(), ID_BYTES_MAX),
        ("RackId", rack.len(), ID_BYTES_MAX),
        (
            "SubscribedTopicNames",
            names_bytes(request),
            NAMES_BYTES_MAX,
        ),
    ] {
        if bytes > max {
            return Err(too_long(field, max));
        }
    }
    Ok(())
}

/// The total length of the topic names in a request.
fn names_bytes(request: &ConsumerGroupHeartbeatRequest<'_>) -> usize {
    let names = request.subscribed_topic_names.iter().flatten();
    names.map(|name| name.len()).sum()
}

/// The refusal of a field with more than `max` bytes.
pub(crate) fn too_long(field: &str, max: usize) -> MemberRefusal {
    let message = format!("{field} can't be longer than {max} bytes.");
    MemberRefusal::new(ErrorCode::InvalidRequest, message)
}

/// Whether the member leaves with this heartbeat.
pub(crate) fn is_departure(request: &ConsumerGroupHeartbeatRequest<'_>) -> bool {
    request.member_epoch < JOIN
}

impl ConsumerGroup {
    /// Finds the member that sent a heartbeat and checks that it may. A refusal changes nothing.
    pub(crate) fn admit(
        &self,
        caller: &Caller<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
        turn: &Turn<'_>,
    ) -> Result<Sender, MemberRefusal> {
        let sender = self.sender(caller, request)?;
        if turn.is_full && self.would_grow(&sender, caller, request) {
            return Err(no_room());
        }
        let max = turn.settings.consumer_max_size;
        if self.members.len() >= max && matches!(sender, Sender::New(_)) {
            let message = format!("The group has {max} members, which is the maximum.");
            return Err(MemberRefusal::new(ErrorCode::GroupMaxSizeReached, message));
        }
        if let Some(expression) = request.subscribed_topic_regex.as_deref()
            && !self.interests.is_used(expression)
            && let Err(reason) = Pattern::parse(expression)
        {
            let message = format!(
                "SubscribedTopicRegex `{expression:.1000}` is not a valid regular expression: {reason}."
            );
            return Err(MemberRefusal::new(
                ErrorCode::InvalidRegularExpression,
                message,
            ));
        }
        Ok(sender)
    }

    /// Whether the sender is new, has longer names, or subscribes to more topics than before.
    fn would_grow(
        &self,
        sender: &Sender,
        caller: &Caller<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
    ) -> bool {
        let (Sender::Known(id) | Sender::Returned { old: id, .. }) = sender else {
            return true;
        };
        let profile = &self.members[id].profile;
        let before = &profile.subscription;
        let is_longer =
            |said: Option<&str>, own: Option<&str>| said.map(str::len) > own.map(str::len);
        let names = request.subscribed_topic_names.as_ref();
        let pattern = request.subscribed_topic_regex.as_deref();
        names.is_some_and(|names| names.len() > before.topics.len())
            || names_bytes(request) > before.topics.iter().map(|name| name.len()).sum::<usize>()
            || request.member_id.len() > id.len()
            || caller.client_id.len() > profile.client_id.len()
            || is_longer(request.instance_id.as_deref(), profile.instance.as_deref())
            || is_longer(request.rack_id.as_deref(), profile.rack.as_deref())
            || pattern
                .is_some_and(|pattern| before.pattern.as_deref().unwrap_or_default() != pattern)
    }

    fn sender(
        &self,
        caller: &Caller<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
    ) -> Result<Sender, MemberRefusal> {
        let new_id = || match &*request.member_id {
            // Kafka generates ids of this form too.
            "" => TopicId(caller.random.to_be_bytes()).to_string().into(),
            id => id.into(),
        };
        let owned = || request.topic_partitions.as_ref().map(owned);
        self.roster().sender(
            (&request.member_id, request.instance_id.as_deref()),
            (request.member_epoch, &owned),
            new_id,
        )
    }

    fn roster(&self) -> Roster<'_, Member> {
        Roster {
            members: &self.members,
            instances: &self.instances,
        }
    }

    /// Handles a heartbeat of a member that stays, after [`admit`](ConsumerGroup::admit).
    pub(crate) fn heartbeat(
        &mut self,
        sender: Sender,
        caller: &Caller<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
        turn: &mut Turn<'_>,
    ) -> ConsumerGroupHeartbeatResponse<'static> {
        let id = self.enter(sender, turn);
        let resubscribed = self.hear(&id, caller, request, turn);
        self.go_on(turn);
        if self.target_epoch == 0 {
            self.begin_with_nothing(turn);
        }
        let owned = request.topic_partitions.as_ref().map(owned);
        let has_changed = self.reconcile(&id, owned.as_deref(), resubscribed, turn);
        self.keep_session(&id, turn);

        // A member that sends all fields may have missed the last response.
        let is_full = request.rebalance_timeout_ms != -1
            && (request.subscribed_topic_names.is_some()
                || request.subscribed_topic_regex.is_some())
            && owned.is_some();
        let current = &self.members[&id].current;
        let interval = self.interval(current, caller, turn);
        ConsumerGroupHeartbeatResponse {
            member_id: Some(id.to_string().into()),
            member_epoch: current.epoch,
            heartbeat_interval_ms: i32::try_from(interval.as_millis()).unwrap_or(i32::MAX),
            assignment: (has_changed || is_full || request.member_epoch == JOIN)
                .then(|| assignment(current)),
            ..ConsumerGroupHeartbeatResponse::default()
        }
    }

    /// Updates a member from its request. Returns whether its subscription has changed.
    fn hear(
        &mut self,
        id: &MemberId,
        caller: &Caller<'_>,
        request: &ConsumerGroupHeartbeatRequest<'_>,
        turn: &mut Turn<'_>,
    ) -> bool {
        let names = request.subscribed_topic_names.as_ref();
        let names = names.map(|names| names.iter().collect());
        let pattern = request.subscribed_topic_regex.as_deref();
        let subscription = self.subscription(id, names, pattern);
        self.set_profile(id, subscription, turn, |profile| {
            let update = |own: &mut Option<Rc<str>>, said: Option<&str>| {
                if let Some(said) = said.filter(|said| own.as_deref() != Some(said)) {
                    *own = Some(said.into());
                }
            };
            update(&mut profile.instance, request.instance_id.as_deref());
            update(&mut profile.rack, request.rack_id.as_deref());
            if request.rebalance_timeout_ms != -1 {
                profile.rebalance_timeout_ms = request.rebalance_timeout_ms;
            }
            let assignor = request.server_assignor.as_deref();
            profile.assignor = assignor.and_then(Assignor::named).or(profile.assignor);
            profile.set_client(caller);
            profile.classic = None;
        })
    }

    /// The time until the member's next heartbeat. It is short while the member waits for
    /// partitions.
    fn interval(&self, current: &Current, caller: &Caller<'_>, turn: &Turn<'_>) -> Duration {
        if let Some(own) = turn.own_settings.heartbeat_interval {
            return own;
        }
        let settings = turn.settings;
        let longest = settings.consumer_heartbeat_interval;
        let shortest = settings.consumer_min_heartbeat_interval.min(longest);
        let asked_interval = if current.is_settled(self.epoch) {
            stable_interval(turn).clamp(shortest, longest)
        } else {
            shortest
        };
        if PATIENT_CLIENTS.contains(&caller.software) {
            asked_interval
        } else {
            asked_interval.max(CAUTIOUS_INTERVAL)
        }
    }

    /// Handles a heartbeat of a member that leaves.
    pub(crate) fn depart(
        &mut self,
        request: &ConsumerGroupHeartbeatRequest<'_>,
        turn: &mut Turn<'_>,
    ) -> Result<ConsumerGroupHeartbeatResponse<'static>, MemberRefusal> {
        let named = (&*request.member_id, request.instance_id.as_deref());
        let id = self.roster().leaver(named)?;
        if request.member_epoch == LEAVE_FOR_A_WHILE {
            // The member keeps its partitions until its session ends.
            let current = self.members[&id].current.parked();
            self.set_current(&id, current, turn);
        } else {
            self.remove(std::slice::from_ref(&id), turn);
            self.go_on(turn);
        }
        Ok(ConsumerGroupHeartbeatResponse {
            member_id: Some(id.to_string().into()),
            member_epoch: request.member_epoch,
            ..ConsumerGroupHeartbeatResponse::default()
        })
    }
}

impl Enrolled for Member {
    fn current(&self) -> &Current {
        &self.current
    }

    fn may_be_replaced(&self) -> bool {
        self.current.epoch == LEAVE_FOR_A_WHILE || self.profile.classic.is_some()
    }
}

/// The interval that a member with a settled assignment would get without the limits of settings.
pub(crate) fn stable_interval(turn: &Turn<'_>) -> Duration {
    let members = u32::try_from(turn.context.core_members).unwrap_or(u32::MAX);
    STABLE_INTERVAL.max(INTERVAL_FOR_A_MEMBER.saturating_mul(members))
}

/// The refusal of what the coordinator has no memory for. Clients report it to the application.
pub(crate) fn no_room() -> MemberRefusal {
    let message =
        "The coordinator has no memory for more groups and members: delete unused groups.";
    MemberRefusal::new(ErrorCode::GroupMaxSizeReached, message)
}

/// The partitions that a member says it has, sorted.
fn owned(topics: &Array<'_, RequestTopic<'_>>) -> Vec<PartitionId> {
    let mut owned = Vec::new();
    for topic in topics {
        let partitions = topic.partitions.iter();
        owned.extend(partitions.map(|partition| (topic.topic_id, partition)));
    }
    owned.sort_unstable();
    owned
}

/// The assignment for a member's response.
fn assignment(current: &Current) -> Assignment<'static> {
    let assigned = &current.assigned;
    let topics = assigned.chunk_by(|one, other| one.partition.0 == other.partition.0);
    let topics = topics.map(|held| TopicPartitions {
        topic_id: held[0].partition.0,
        partitions: held.iter().map(|held| held.partition.1).collect(),
    });
    Assignment {
        topic_partitions: topics.collect(),
    }
}
