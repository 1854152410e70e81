//! A member of a streams group: one thread of an application's process.

use std::rc::Rc;

use streambus_proto::messages::StreamsGroupHeartbeatRequest;

use super::task::StreamsTask;
use crate::groups::Caller;
use crate::groups::consumer::current::{Current, PartitionId};
use crate::groups::consumer::roster::Enrolled;
use crate::groups::consumer::{Deadlines, LEAVE_FOR_A_WHILE};

/// The memory for a task that a member has: in its lists, and among the holders.
const TASK_BYTES: usize = 128;

/// What a member says about itself.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct ThreadProfile {
    pub(super) instance: Option<Rc<str>>,
    pub(super) rack: Option<Rc<str>>,
    pub(super) client_id: Rc<str>,
    pub(super) client_host: Rc<str>,
    /// The threads of a process share the state on its disk.
    pub(super) process: Rc<str>,
    pub(super) rebalance_timeout_ms: i32,
    /// Where its process answers interactive queries.
    pub(super) endpoint: Option<(Rc<str>, u16)>,
    pub(super) tags: Rc<[(Box<str>, Box<str>)]>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct StreamsMember {
    pub(super) profile: ThreadProfile,
    pub(super) current: Current,
    /// Sorted. It is not stored: a new coordinator begins with what the members have.
    pub(super) target: Rc<[PartitionId]>,
    pub(super) deadlines: Deadlines,
    /// How far the state of its tasks is, and where their changelogs end. These are not stored.
    pub(super) offsets: [Rc<[(StreamsTask, i64)]>; 2],
    /// Whether this coordinator has sent it the endpoints.
    pub(super) knows_endpoints: bool,
}

impl StreamsMember {
    pub(super) fn bytes(&self) -> usize {
        let profile = &self.profile;
        let names = [&profile.instance, &profile.rack].into_iter().flatten();
        let names = names.chain(profile.endpoint.as_ref().map(|(host, _)| host));
        let names = names.chain([&profile.client_id, &profile.client_host, &profile.process]);
        let tags = profile
            .tags
            .iter()
            .map(|it| size_of_val(it) + it.0.len() + it.1.len());
        let texts: usize = names.map(|name| name.len()).chain(tags).sum();
        let held = self.current.assigned.len() + self.current.revoking.len();
        let lists = size_of_val(&*self.target)
            + size_of_val(&*self.offsets[0])
            + size_of_val(&*self.offsets[1]);
        size_of::<StreamsMember>() + texts + held * TASK_BYTES + lists
    }
}

impl Enrolled for StreamsMember {
    fn current(&self) -> &Current {
        &self.current
    }

    fn may_be_replaced(&self) -> bool {
        self.current.epoch == LEAVE_FOR_A_WHILE
    }
}

impl ThreadProfile {
    /// The profile after a heartbeat, which leaves out what has not changed. Only a join names the
    /// process, because the member's tasks were checked against it.
    pub(super) fn after(
        &self,
        caller: &Caller<'_>,
        request: &StreamsGroupHeartbeatRequest<'_>,
    ) -> ThreadProfile {
        let mut new = self.clone();
        let kept = |own: &Rc<str>, said: &str| {
            if **own == *said {
                own.clone()
            } else {
                said.into()
            }
        };
        new.client_id = kept(&self.client_id, caller.client_id);
        new.client_host = kept(&self.client_host, caller.client_host);
        new.rack = request.rack_id.as_deref().map(Rc::from).or(new.rack);
        if request.member_epoch == crate::groups::consumer::JOIN {
            new.instance = request.instance_id.as_deref().map(Rc::from);
            // Without an id, a member is a process of its own.
            new.process = request
                .process_id
                .as_deref()
                .unwrap_or(&request.member_id)
                .into();
            new.endpoint = None;
        }
        if let Some(endpoint) = &request.user_endpoint {
            new.endpoint = Some(((*endpoint.host).into(), endpoint.port));
        }
        if request.rebalance_timeout_ms != -1 {
            new.rebalance_timeout_ms = request.rebalance_timeout_ms;
        }
        if let Some(tags) = &request.client_tags {
            new.tags = tags
                .iter()
                .map(|tag| (tag.key.into(), tag.value.into()))
                .collect();
        }
        new
    }
}
