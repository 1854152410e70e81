//! `JoinGroup`: who may join, and with which member id.

use std::time::Duration;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::JoinGroupRequest;

use super::members::{ClassicMember, PendingResponse, Protocol, millis};
use super::rebalance::{join_refused, refuse};
use super::{ClassicGroup, GroupState};
use crate::groups::{Answer, Caller, ID_BYTES_MAX, MemberId, Turn};

/// From this version on, a new member first gets an id and then joins with it (KIP-394).
pub(crate) const ID_REQUIRED_FROM: i16 = 4;
/// From this version on, the response can ask the leader to keep the existing assignment (KIP-814).
const SKIP_ASSIGNMENT_FROM: i16 = 9;
/// How long a new member may wait for others to join. It may not know its id yet. If its client
/// gives up, the client joins again as another member, and the first one must expire. Kafka's
/// `group.new.member.join.timeout.ms`.
const NEW_MEMBER_TIMEOUT: Duration = Duration::from_mins(5);
/// The most ids that were given out but not used. Each expires after a session timeout.
const PENDING_MAX: usize = 10_000;
/// The most assignment strategies of one member that are considered. Clients name one or two.
pub(crate) const PROTOCOLS_MAX: usize = 64;
/// The most bytes of a client's or instance's name that its member id contains.
const ID_NAME_BYTES_MAX: usize = 255;
/// The longest name of a protocol type or a strategy. An empty group keeps them.
const PROTOCOL_NAME_BYTES_MAX: usize = 255;

/// A request to join. A strategy that is named twice counts once.
struct Join<'a> {
    caller: &'a Caller<'a>,
    request: &'a JoinGroupRequest<'a>,
    protocols: Vec<Protocol>,
}

impl<'a> Join<'a> {
    fn new(caller: &'a Caller<'a>, request: &'a JoinGroupRequest<'a>) -> Join<'a> {
        let mut protocols: Vec<Protocol> = Vec::new();
        for offered in request.protocols.iter().take(PROTOCOLS_MAX) {
            if protocols.iter().all(|known| *known.name != *offered.name) {
                protocols.push(Protocol {
                    name: (&*offered.name).into(),
                    metadata: (&*offered.metadata).into(),
                });
            }
        }
        Join {
            caller,
            request,
            protocols,
        }
    }

    fn instance(&self) -> Option<&'a str> {
        self.request.group_instance_id.as_deref()
    }

    fn refuse(&self, error: ErrorCode, member_id: &str, turn: &mut Turn<'_>) {
        let response = join_refused(error, member_id, self.caller.version);
        turn.answer(self.caller.ticket, Answer::Join(response));
    }
}

/// Whether the request names a protocol type and at least one strategy.
pub(crate) fn offers_protocols(request: &JoinGroupRequest<'_>) -> bool {
    !request.protocol_type.is_empty() && !request.protocols.is_empty()
}

/// Whether the name of the member, its instance, its protocol type or a strategy is too long.
pub(crate) fn has_long_name(request: &JoinGroupRequest<'_>) -> bool {
    let instance = request.group_instance_id.as_deref().unwrap_or_default();
    let mut protocols = request.protocols.iter().take(PROTOCOLS_MAX);
    request.member_id.len().max(instance.len()) > ID_BYTES_MAX
        || request.protocol_type.len() > PROTOCOL_NAME_BYTES_MAX
        || protocols.any(|protocol| protocol.name.len() > PROTOCOL_NAME_BYTES_MAX)
}

impl ClassicGroup {
    /// Adds a new member, or lets a known one join again. The response waits until all members have
    /// joined.
    pub(crate) fn join(
        &mut self,
        caller: &Caller<'_>,
        request: &JoinGroupRequest<'_>,
        turn: &mut Turn<'_>,
    ) {
        let join = Join::new(caller, request);
        let id = &*request.member_id;
        if !self.has_room_for(id, &join, turn) {
            let before = self.members.len();
            self.pending.remove(id);
            self.remove(id, turn);
            self.after_departures(before, turn);
            join.refuse(ErrorCode::GroupMaxSizeReached, "", turn);
        } else if !self.supports(&join) {
            join.refuse(ErrorCode::InconsistentGroupProtocol, id, turn);
        } else if id.is_empty() {
            self.join_as_new(join, turn);
        } else if join.instance().is_none() && self.pending.remove(id).is_some() {
            self.add(&id.into(), join, turn);
        } else {
            self.join_again(join, turn);
        }
        self.store_silence(turn);
    }

    /// Whether one more member may join. During the join phase, only members that have joined
    /// count. So if the limit was lowered, the last to join are refused.
    fn has_room_for(&self, id: &str, join: &Join<'_>, turn: &Turn<'_>) -> bool {
        let max_size = turn.settings.max_size;
        let member = self.members.get(id);
        let may_join = match self.state {
            GroupState::Empty => true,
            GroupState::Preparing(_) => {
                member.is_some_and(ClassicMember::is_joining) || self.members.joining() < max_size
            }
            GroupState::Completing | GroupState::Stable => {
                member.is_some() || self.members.len() < max_size
            }
        };
        may_join
            && self
                .members
                .have_room_for(id, &join.protocols, turn.is_full)
            && (member.is_some() || self.pending.len() < PENDING_MAX)
    }

    /// Whether the member has the group's protocol type and a strategy that all members support.
    fn supports(&self, join: &Join<'_>) -> bool {
        if self.is_empty() {
            return offers_protocols(join.request);
        }
        let mut names = join.protocols.iter().map(|protocol| &protocol.name);
        self.protocol_type.as_deref() == Some(&join.request.protocol_type)
            && names.any(|name| self.members.all_support(name))
    }

    fn join_as_new(&mut self, join: Join<'_>, turn: &mut Turn<'_>) {
        let caller = join.caller;
        let instance = join.instance();
        let id = new_member_id(instance.unwrap_or(caller.client_id), caller.random);
        let known = instance.and_then(|name| self.members.of_instance(name));
        if let Some(known) = known.cloned() {
            self.replace(&known, &id, join, turn);
        } else if instance.is_none() && caller.version >= ID_REQUIRED_FROM {
            let ends = turn.context.now + millis(join.request.session_timeout_ms);
            turn.wake_by(ends);
            join.refuse(ErrorCode::MemberIdRequired, &id, turn);
            self.pending.insert(id, ends);
        } else {
            self.add(&id, join, turn);
        }
    }

    fn add(&mut self, id: &MemberId, join: Join<'_>, turn: &mut Turn<'_>) {
        if let GroupState::Preparing(phase) = &mut self.state
            && let Some(initial) = &mut phase.initial
        {
            initial.member_came = true;
        }
        if self.members.is_empty() {
            self.protocol_type = Some((&*join.request.protocol_type).into());
        }
        self.leader.get_or_insert_with(|| id.clone());
        let client_id = join.caller.client_id;
        let client_host = join.caller.client_host;
        let mut member = ClassicMember::new(join.instance(), client_id, client_host, Vec::new());
        member.is_new = true;
        member.session_ends = turn.context.now + NEW_MEMBER_TIMEOUT;
        turn.wake_by(member.session_ends);
        self.members.insert(id.clone(), member);
        self.update(id, join, turn);
        self.rebalance(turn);
    }

    /// Updates a member from its request, and lets it wait for the end of the join phase.
    fn update(&mut self, id: &str, join: Join<'_>, turn: &mut Turn<'_>) {
        let Join {
            caller, request, ..
        } = join;
        self.members.offer(id, join.protocols);
        if let Some(member) = self.members.get_mut(id) {
            member.session_timeout_ms = request.session_timeout_ms;
            // Version 0 has no separate timeout for rebalances.
            member.rebalance_timeout_ms = match caller.version {
                0 => request.session_timeout_ms,
                _ => request.rebalance_timeout_ms,
            };
        }
        let waiting = PendingResponse::Join {
            ticket: Some(caller.ticket),
            version: caller.version,
        };
        // Answer an earlier request of the same member. Its client no longer waits for it.
        let before = self.members.set_waiting(id, Some(waiting));
        let answers = &mut turn.outcome.answers;
        refuse(before, ErrorCode::RebalanceInProgress, id, answers);
    }

    /// Lets a known member join again.
    fn join_again(&mut self, join: Join<'_>, turn: &mut Turn<'_>) {
        let id = &*join.request.member_id;
        if let Err(error) = self.check_member(id, join.instance()) {
            join.refuse(error, id, turn);
            return;
        }
        let member = self.members.get(id);
        let unchanged = member.is_some_and(|member| member.protocols() == join.protocols);
        let is_leader = self.leader.as_deref() == Some(id);
        let knows_all = match self.state {
            // The member may not have received the response to its first request.
            GroupState::Completing => unchanged,
            // A leader that joins again requests a new assignment, because topics may have changed.
            GroupState::Stable => unchanged && !is_leader,
            GroupState::Empty | GroupState::Preparing(_) => false,
        };
        if knows_all {
            let response = self.joined(id, join.caller.version);
            turn.answer(join.caller.ticket, Answer::Join(response));
        } else {
            self.update(id, join, turn);
            self.rebalance(turn);
        }
    }

    /// A static member has restarted. It takes its old place under a new id, and the old id is
    /// fenced.
    fn replace(&mut self, old: &str, id: &MemberId, join: Join<'_>, turn: &mut Turn<'_>) {
        let led = self.leader.as_deref() == Some(old);
        let waited = self.members.set_waiting(old, None);
        let answers = &mut turn.outcome.answers;
        refuse(waited, ErrorCode::FencedInstanceId, old, answers);
        let Some(mut member) = self.members.remove(old) else {
            return;
        };
        member.is_new = false;
        self.members.insert(id.clone(), member);
        if led {
            self.leader = Some(id.clone());
        }
        self.update(id, join, turn);
        match self.state {
            GroupState::Stable if self.members.elect_protocol() == self.protocol.as_deref() => {
                self.welcome_back(id, old, led, turn);
            }
            // The leader may be computing an assignment for the old id.
            GroupState::Stable | GroupState::Completing => self.begin_join_phase(turn),
            GroupState::Empty | GroupState::Preparing(_) => self.complete_if_all_joined(turn),
        }
    }

    /// A stable group only changes the member's id, and the other members continue.
    fn welcome_back(&mut self, id: &str, old: &str, is_leader: bool, turn: &mut Turn<'_>) {
        let waited = self.members.set_waiting(id, None);
        if let Some(member) = self.members.get_mut(id) {
            member.heard(turn.context.now);
            turn.wake_by(member.session_ends);
        }
        if let Some(PendingResponse::Join {
            ticket: Some(ticket),
            version,
        }) = waited
        {
            let mut response = self.joined(id, version);
            if version >= SKIP_ASSIGNMENT_FROM {
                response.skip_assignment = is_leader;
            } else if is_leader {
                // If the response named the member as leader, the member would compute an
                // assignment that a stable group ignores. With the old id as leader, it acts as a
                // follower.
                response.leader = old.to_owned().into();
                response.members = Vec::new().into();
            }
            turn.answer(ticket, Answer::Join(response));
        }
        self.store(turn);
    }
}

/// Creates a unique id that starts with the client's name, so that people recognise it.
pub(crate) fn new_member_id(name: &str, random: u128) -> MemberId {
    let name = &name[..name.floor_char_boundary(ID_NAME_BYTES_MAX)];
    let [a, b, c, d] = [96, 80, 64, 48].map(|shift| random >> shift);
    let b = b & 0xffff;
    let c = c & 0xffff;
    let d = d & 0xffff;
    let end = random & 0xffff_ffff_ffff;
    format!("{name}-{a:08x}-{b:04x}-{c:04x}-{d:04x}-{end:012x}").into()
}
