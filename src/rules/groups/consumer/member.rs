//! A member of a consumer group.

use std::rc::Rc;
use std::time::Duration;

use super::current::{Current, PartitionId};
use super::interests::Subscription;
use crate::groups::Caller;
use crate::groups::assign::Assignor;

/// What a member says about itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Profile {
    /// `group.instance.id`. A member that has one is static and keeps its partitions while it
    /// restarts.
    pub(super) instance: Option<Rc<str>>,
    pub(super) rack: Option<Rc<str>>,
    pub(super) client_id: Rc<str>,
    pub(super) client_host: Rc<str>,
    /// How long the member may take to give up partitions.
    pub(super) rebalance_timeout_ms: i32,
    /// The assignor that the member prefers.
    pub(super) assignor: Option<Assignor>,
    pub(super) subscription: Rc<Subscription>,
    /// Set if the member uses the classic protocol.
    pub(super) classic: Option<Rc<ClassicProfile>>,
}

/// Additional fields of a classic member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ClassicProfile {
    pub(super) session_timeout_ms: i32,
    /// The assignment strategies that it supports, with its metadata for each.
    pub(super) protocols: Vec<(Box<str>, Box<[u8]>)>,
}

/// When a member is removed from the group, unless it acts before.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Deadlines {
    /// It must send any request by then.
    pub(crate) session: Duration,
    /// It must give up partitions by then.
    pub(crate) revocation: Option<Duration>,
    /// It must join again by then. For classic members only.
    pub(crate) join: Option<Duration>,
    /// It must ask for its assignment by then. For classic members only.
    pub(crate) sync: Option<Duration>,
}

impl Deadlines {
    pub(crate) fn first(&self) -> Duration {
        let others = [self.revocation, self.join, self.sync];
        let others = others.into_iter().flatten();
        others.fold(self.session, Duration::min)
    }
}

#[derive(Debug, Clone)]
pub(super) struct Member {
    pub(super) profile: Profile,
    pub(super) current: Current,
    /// Its target partitions, sorted.
    pub(super) target: Rc<[PartitionId]>,
    pub(super) deadlines: Deadlines,
}

impl Member {
    /// A new member.
    pub(super) fn new(nothing: Rc<Subscription>) -> Member {
        Member {
            profile: Profile {
                instance: None,
                rack: None,
                client_id: Rc::default(),
                client_host: Rc::default(),
                rebalance_timeout_ms: -1,
                assignor: None,
                subscription: nothing,
                classic: None,
            },
            current: Current::default(),
            target: Rc::default(),
            deadlines: Deadlines::default(),
        }
    }
}

impl Profile {
    /// The memory for the texts that the client chose, without the subscription.
    pub(super) fn bytes(&self) -> usize {
        let names = [&self.instance, &self.rack].into_iter().flatten();
        let names: usize = names.map(|name| name.len()).sum();
        let protocols = self.classic.iter().flat_map(|classic| &classic.protocols);
        let protocols = protocols.map(|(name, metadata)| name.len() + metadata.len());
        names + self.client_id.len() + protocols.sum::<usize>()
    }

    /// Stores the client's id and address.
    pub(super) fn set_client(&mut self, caller: &Caller<'_>) {
        if *self.client_id != *caller.client_id {
            self.client_id = caller.client_id.into();
        }
        if *self.client_host != *caller.client_host {
            self.client_host = caller.client_host.into();
        }
    }
}
