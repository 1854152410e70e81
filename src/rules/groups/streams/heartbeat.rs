//! `StreamsGroupHeartbeat`: members join, get their tasks, and leave.

use std::rc::Rc;
use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::create_topics_request::CreatableTopic;
use streambus_proto::messages::streams_group_heartbeat_request::{TaskIds, TaskOffset};
use streambus_proto::messages::streams_group_heartbeat_response::Status;
use streambus_proto::messages::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatResponse};
use streambus_proto::wire::Array;

use super::layout::{StatusCode, TASKS_MAX};
use super::member::StreamsMember;
use super::task::{StreamsTask, TaskRole};
use super::topology::{AppTopology, check_size};
use super::{StreamsGroup, record, roles, settings};
use crate::groups::consumer::current::PartitionId;
use crate::groups::consumer::roster::Roster;
use crate::groups::consumer::{
    JOIN, LEAVE_FOR_A_WHILE, MemberRefusal, Sender, no_room, stable_interval, too_long,
};
use crate::groups::{Caller, ID_BYTES_MAX, MemberId, Turn};

/// The interval of a member that waits for tasks.
const HURRIED_INTERVAL: Duration = Duration::from_millis(200);
/// Kafka's defaults. They concern warm-up tasks, which no member gets.
const RECOVERY_LAG: i32 = 10_000;
const TASK_OFFSET_INTERVAL_MS: i32 = 60_000;
const TAGS_MAX: usize = 64;

type Beat<'a> = StreamsGroupHeartbeatRequest<'a>;

/// The answer to a heartbeat.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct StreamsBeat {
    /// For the member.
    pub response: StreamsGroupHeartbeatResponse<'static>,
    /// The internal topics to create with the member's rights. Then call [`StreamsBeat::created`].
    pub missing: Vec<CreatableTopic<'static>>,
}

impl StreamsBeat {
    /// A heartbeat that is refused.
    pub fn refused(code: ErrorCode, message: String) -> Box<StreamsBeat> {
        let mut beat = Box::<StreamsBeat>::default();
        (beat.response.error_code, beat.response.error_message) =
            (code.into(), Some(message.into()));
        beat
    }

    /// Tells the member why a topic was not created. Without a failure, the member asks again soon.
    pub fn created(&mut self, failure: Option<&str>) {
        let Some(failure) = failure else {
            let interval = &mut self.response.heartbeat_interval_ms;
            *interval = whole_ms(HURRIED_INTERVAL).min(*interval);
            return;
        };
        let extended = |mut status: Status<'static>| {
            if status.status_code == StatusCode::MissingInternalTopics as i8 {
                status.status_detail =
                    format!("{}; Creation failed: {failure}", status.status_detail).into();
            }
            status
        };
        let statuses = &mut self.response.status;
        *statuses = statuses
            .as_ref()
            .map(|all| all.iter().map(extended).collect());
    }
}

fn whole_ms(time: Duration) -> i32 {
    i32::try_from(time.as_millis()).unwrap_or(i32::MAX)
}

fn task_lists<'r, 'a>(request: &'r Beat<'a>) -> [&'r Option<Array<'a, TaskIds<'a>>>; 3] {
    [
        &request.active_tasks,
        &request.standby_tasks,
        &request.warmup_tasks,
    ]
}

/// Checks the fields of a heartbeat, whatever the state of its group. What passes is small.
///
/// # Errors
/// The answer.
pub fn check_streams_heartbeat(request: &Beat<'_>) -> Result<(), Box<StreamsBeat>> {
    let checked = check_fields(request).and_then(|()| check_lengths(request));
    checked.map_err(|refusal| StreamsBeat::refused(refusal.error, refusal.message))
}

fn check_fields(request: &Beat<'_>) -> Result<(), MemberRefusal> {
    let epoch = request.member_epoch;
    let lists = task_lists(request);
    let given = lists.iter().filter(|list| list.is_some()).count();
    let has_none = lists
        .iter()
        .all(|list| list.as_ref().is_some_and(Array::is_empty));
    let faults = [
        (request.member_id.is_empty(), "MemberId can't be empty."),
        (request.group_id.is_empty(), "GroupId can't be empty."),
        (
            request.instance_id.as_deref() == Some(""),
            "InstanceId can't be empty.",
        ),
        (
            request.rack_id.as_deref() == Some(""),
            "RackId can't be empty.",
        ),
        (epoch < LEAVE_FOR_A_WHILE, "MemberEpoch is invalid."),
        (
            epoch == LEAVE_FOR_A_WHILE && request.instance_id.is_none(),
            "InstanceId can't be null.",
        ),
        (
            epoch == JOIN && request.rebalance_timeout_ms == -1,
            "RebalanceTimeoutMs must be provided in first request.",
        ),
        (
            epoch == JOIN && !has_none,
            "The lists of tasks must be empty when (re-)joining.",
        ),
        (
            epoch == JOIN && request.topology.is_none(),
            "Topology must be non-null when (re-)joining.",
        ),
        (
            epoch != JOIN && request.topology.is_some(),
            "Topology can only be provided when (re-)joining.",
        ),
        (
            given % 3 != 0,
            "If one task-type is non-null, all must be non-null.",
        ),
        (
            lists[2].as_ref().is_some_and(|it| !it.is_empty()),
            "WarmupTasks are not supported yet.",
        ),
    ];
    let fault = faults.into_iter().find(|(is_so, _)| *is_so);
    fault.map_or(Ok(()), |(_, message)| {
        Err(MemberRefusal::new(ErrorCode::InvalidRequest, message))
    })
}

fn check_lengths(request: &Beat<'_>) -> Result<(), MemberRefusal> {
    let too_many = |field: &str, max: usize| {
        let message = format!("{field} can't have more than {max} entries.");
        Err(MemberRefusal::new(ErrorCode::InvalidRequest, message))
    };
    let tasks_max = TASKS_MAX.unsigned_abs() as usize;
    let host = request.user_endpoint.as_ref().map(|it| &*it.host);
    for (field, text) in [
        ("MemberId", Some(&*request.member_id)),
        ("InstanceId", request.instance_id.as_deref()),
        ("RackId", request.rack_id.as_deref()),
        ("ProcessId", request.process_id.as_deref()),
        ("UserEndpoint", host),
    ] {
        if text.is_some_and(|text| text.len() > ID_BYTES_MAX) {
            return Err(too_long(field, ID_BYTES_MAX));
        }
    }
    if let Some(tags) = &request.client_tags {
        if tags.len() > TAGS_MAX {
            return too_many("ClientTags", TAGS_MAX);
        } else if tags
            .iter()
            .any(|tag| tag.key.len() + tag.value.len() > ID_BYTES_MAX)
        {
            return Err(too_long("A client tag", ID_BYTES_MAX));
        }
    }
    for list in task_lists(request).into_iter().flatten() {
        if list.len() > tasks_max
            || list.iter().map(|it| it.partitions.len()).sum::<usize>() > tasks_max
        {
            return too_many("A list of tasks", tasks_max);
        }
    }
    if [&request.task_offsets, &request.task_end_offsets]
        .into_iter()
        .flatten()
        .any(|it| it.len() > tasks_max)
    {
        return too_many("A list of offsets", tasks_max);
    }
    request
        .topology
        .iter()
        .try_for_each(|it| check_size(it).map(drop))
}

impl StreamsGroup {
    fn roster(&self) -> Roster<'_, StreamsMember> {
        Roster {
            members: &self.members,
            instances: &self.instances,
        }
    }

    /// The tasks that a member says it has, sorted. `None` if it does not say.
    fn owned(&self, request: &Beat<'_>) -> Result<Option<Vec<PartitionId>>, MemberRefusal> {
        let mut owned = Vec::new();
        for (list, role) in task_lists(request)
            .into_iter()
            .zip([TaskRole::Active, TaskRole::Standby])
        {
            let Some(list) = list else {
                return Ok(None);
            };
            for tasks in list {
                let id = &tasks.subtopology_id;
                let subtopology = self.topology.place_of(id).ok_or_else(|| {
                    let message = format!("Subtopology {id:.300} does not exist in the topology.");
                    MemberRefusal::new(ErrorCode::InvalidRequest, message)
                })?;
                let held = |partition| {
                    StreamsTask {
                        subtopology,
                        partition,
                    }
                    .held_as(role)
                };
                owned.extend(tasks.partitions.iter().map(held));
            }
        }
        owned.sort_unstable();
        Ok(Some(owned))
    }

    /// Handles a heartbeat that has passed [`check_streams_heartbeat`]. A refusal changes nothing.
    /// `accepted` is called before a record is written.
    pub(super) fn heartbeat(
        &mut self,
        (caller, request): (&Caller<'_>, &Beat<'_>),
        turn: &mut Turn<'_>,
        accepted: impl FnOnce(&mut Turn<'_>),
    ) -> Result<Box<StreamsBeat>, MemberRefusal> {
        let named = (&*request.member_id, request.instance_id.as_deref());
        if request.member_epoch < JOIN {
            let id = self.roster().leaver(named)?;
            return Ok(self.depart(&id, request, turn));
        }
        let owned = self.owned(request)?;
        let granted = owned.as_ref().map(|owned| match self.members.get(named.0) {
            Some(member) => roles::as_granted(owned, &member.current),
            None => owned.clone(),
        });
        let said = (request.member_epoch, &(|| granted.clone()) as _);
        let sender = self.roster().sender(named, said, || named.0.into())?;
        let topology = self.admit(&sender, request, turn)?;
        accepted(turn);
        if self.members.is_empty() {
            self.begin(topology, request, turn);
        }
        let (id, is_dirty) = self.enter(sender, (caller, request), turn);
        self.go_on(turn);
        let next = self.next_step(&id, granted.as_deref());
        let is_dirty = is_dirty || next.is_some();
        let has_news = next.is_some();
        if let Some(next) = next {
            self.set_current(&id, next, turn);
        }
        if is_dirty {
            record::put_member(&id, &self.members[&id], turn);
        }
        self.keep_session(&id, turn);
        // A member that says what it has may have missed the last response.
        let sends_tasks = has_news || owned.is_some_and(|owned| !self.has_exactly(&id, &owned));
        Ok(self.answer(&id, request, (sends_tasks, caller.version), turn))
    }

    fn has_exactly(&self, id: &str, owned: &[PartitionId]) -> bool {
        let assigned = self.members[id].current.assigned.iter();
        assigned.map(|held| &held.partition).eq(owned)
    }

    /// Checks what a join adds. Returns its topology.
    fn admit(
        &self,
        sender: &Sender,
        request: &Beat<'_>,
        turn: &Turn<'_>,
    ) -> Result<Option<AppTopology>, MemberRefusal> {
        let max = settings(turn).max_size;
        let is_new = matches!(sender, Sender::New(_));
        if is_new && turn.is_full {
            return Err(no_room());
        }
        if is_new && self.members.len() >= max {
            let message =
                format!("The streams group has reached its maximum capacity of {max} members.");
            return Err(MemberRefusal::new(ErrorCode::GroupMaxSizeReached, message));
        }
        let topology = request
            .topology
            .as_ref()
            .map(AppTopology::read)
            .transpose()?;
        if !self.members.is_empty() && topology.as_ref().is_some_and(|it| *it != *self.topology) {
            let message = "Topology updates are not supported while the group has members. Stop them all, and then start the new topology.";
            return Err(MemberRefusal::new(ErrorCode::InvalidRequest, message));
        }
        Ok(topology)
    }

    /// The first member brings the topology. The group then waits for further ones.
    fn begin(&mut self, topology: Option<AppTopology>, request: &Beat<'_>, turn: &mut Turn<'_>) {
        (self.topology, self.topics_version) = (Rc::new(topology.unwrap_or_default()), None);
        record::put_topology(request, turn);
        self.resting = (turn.context.now + settings(turn).initial_delay, true);
        // A member needs an epoch above that of a join before there is any target.
        self.epoch = self.epoch.max(1);
        self.target_epoch = self.epoch;
    }

    /// Adds or updates the sender. Returns its id, and whether it must be written.
    fn enter(
        &mut self,
        sender: Sender,
        (caller, request): (&Caller<'_>, &Beat<'_>),
        turn: &mut Turn<'_>,
    ) -> (MemberId, bool) {
        let (old, id) = match sender {
            Sender::Known(id) => (Some(id.clone()), id),
            Sender::New(id) => (None, id),
            Sender::Returned { old, id } => {
                record::delete_member(&old, turn);
                // An assignment that is under way names the old id.
                self.job = None;
                (Some(old), id)
            }
        };
        let before = old.as_ref().map(|old| self.members[old].profile.clone());
        let profile = before.clone().unwrap_or_default().after(caller, request);
        let is_dirty = request.member_epoch == JOIN || before.as_ref() != Some(&profile);
        if is_dirty {
            self.has_changed |= before.is_none_or(|it| it.process != profile.process);
            let mut member = old.and_then(|old| self.extract(&old)).unwrap_or_default();
            if member.current.epoch == LEAVE_FOR_A_WHILE {
                (member.current.epoch, member.current.previous_epoch) = (JOIN, JOIN);
            }
            (member.profile, member.knows_endpoints) = (profile, false);
            self.insert(&id, member, turn);
        }
        for (place, said) in [&request.task_offsets, &request.task_end_offsets]
            .into_iter()
            .enumerate()
        {
            if let Some(said) = said.as_ref().filter(|_| !turn.is_full) {
                let offsets = said.iter().filter_map(|it| self.task_offset(&it)).collect();
                self.change(&id, |member| member.offsets[place] = offsets);
            }
        }
        if request.shutdown_application {
            self.shut_down_by.get_or_insert_with(|| id.clone());
        }
        (id, is_dirty)
    }

    fn task_offset(&self, said: &TaskOffset<'_>) -> Option<(StreamsTask, i64)> {
        let task = StreamsTask {
            subtopology: self.topology.place_of(&said.subtopology_id)?,
            partition: said.partition,
        };
        Some((task, said.offset))
    }

    fn depart(
        &mut self,
        id: &MemberId,
        request: &Beat<'_>,
        turn: &mut Turn<'_>,
    ) -> Box<StreamsBeat> {
        if request.shutdown_application {
            self.shut_down_by.get_or_insert_with(|| id.clone());
        }
        if request.member_epoch == LEAVE_FOR_A_WHILE {
            self.set_current(id, self.members[id].current.parked(), turn);
            record::put_member(id, &self.members[id], turn);
            self.end_a_complete_shutdown();
        } else {
            self.remove(id, turn);
            self.go_on(turn);
        }
        let mut beat = Box::<StreamsBeat>::default();
        (beat.response.member_id, beat.response.member_epoch) =
            (id.to_string().into(), request.member_epoch);
        beat
    }

    fn answer(
        &mut self,
        id: &MemberId,
        request: &Beat<'_>,
        (sends_tasks, version): (bool, i16),
        turn: &Turn<'_>,
    ) -> Box<StreamsBeat> {
        let knew = self
            .members
            .get_mut(id)
            .is_some_and(|it| std::mem::replace(&mut it.knows_endpoints, true));
        let has_endpoints = knew && request.endpoint_information_epoch == self.endpoints_epoch;
        let current = &self.members[id].current;
        let tasks = |role| {
            (sends_tasks || request.member_epoch == JOIN)
                .then(|| self.tasks_for_member(current, role))
        };
        let settings = settings(turn);
        let interval = if settings.is_interval_fixed || self.layout.obstacle.is_some() {
            settings.heartbeat_interval
        } else if current.is_settled(self.epoch) {
            stable_interval(turn)
        } else {
            HURRIED_INTERVAL
        };
        let active_tasks = tasks(TaskRole::Active);
        // A member that has never heard of an endpoint has none to forget.
        let endpoints = { (!has_endpoints).then(|| self.endpoints()) }
            .filter(|all| !all.is_empty() || request.endpoint_information_epoch > 0);
        let response = StreamsGroupHeartbeatResponse {
            member_id: id.to_string().into(),
            member_epoch: current.epoch,
            heartbeat_interval_ms: whole_ms(interval.min(settings.heartbeat_interval)),
            acceptable_recovery_lag_legacy: if version == 0 { RECOVERY_LAG } else { 0 },
            acceptable_recovery_lag: RECOVERY_LAG.into(),
            task_offset_interval_ms: TASK_OFFSET_INTERVAL_MS,
            status: Some(self.statuses().collect()),
            warmup_tasks: active_tasks.is_some().then(Array::default),
            standby_tasks: tasks(TaskRole::Standby),
            active_tasks,
            endpoint_information_epoch: self.endpoints_epoch,
            partitions_by_user_endpoint: endpoints,
            ..StreamsGroupHeartbeatResponse::default()
        };
        let missing = self.layout.missing.clone();
        Box::new(StreamsBeat { response, missing })
    }

    fn statuses(&self) -> impl Iterator<Item = Status<'static>> {
        let shutdown = self.shut_down_by.as_ref().map(|id| {
            let detail = format!("Streams group member {id} encountered a fatal error and requested a shutdown for the entire application.");
            (StatusCode::Shutdown, detail)
        });
        let delay = (self.epoch > self.target_epoch && self.job.is_none()).then(|| {
            let setting = if self.resting.1 {
                "initial rebalance delay"
            } else {
                "assignment interval"
            };
            (
                StatusCode::Delayed,
                format!("Assignment delayed due to the configured {setting}."),
            )
        });
        let all = [delay, self.layout.obstacle.clone(), shutdown]
            .into_iter()
            .flatten();
        all.map(|(code, detail)| Status {
            status_code: code as i8,
            status_detail: detail.into(),
        })
    }
}
