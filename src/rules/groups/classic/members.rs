//! The members of a classic group. Counts how many have joined and how many support each strategy.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::groups::MemberId;
use crate::groups::Ticket;

/// The most bytes of metadata that all members of a group may have together, and the most that a
/// leader may assign. Each generation writes both into one record, which must fit a file of the
/// write-ahead log (64 MiB).
pub(crate) const BYTES_MAX: usize = 16 << 20;

/// An assignment strategy that a member supports, with its metadata for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Protocol {
    pub(super) name: Box<str>,
    pub(super) metadata: Box<[u8]>,
}

/// A request of a member that waits for the group. The ticket is `None` if the client has
/// disconnected.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PendingResponse {
    /// `JoinGroup`, which waits for the end of the join phase.
    Join {
        ticket: Option<Ticket>,
        version: i16,
    },
    /// `SyncGroup`, which waits for the leader's assignment.
    Sync { ticket: Option<Ticket> },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ClassicMember {
    /// `group.instance.id`. A member that has one is static and keeps its place when it restarts.
    pub(super) instance: Option<Box<str>>,
    pub(super) client_id: Box<str>,
    pub(super) client_host: Box<str>,
    pub(super) session_timeout_ms: i32,
    pub(super) rebalance_timeout_ms: i32,
    pub(super) assignment: Box<[u8]>,
    /// When the session ends, unless the member sends a request or is waiting for the group.
    pub(super) session_ends: Duration,
    /// The part of its session that has passed at earlier coordinators. Only a [`LoadedRecord`]
    /// keeps it.
    ///
    /// [`LoadedRecord`]: super::record::LoadedRecord
    pub(super) silent_ms: i32,
    /// Whether the member has joined and was not answered since. Its session may end while it
    /// waits: it may not know its id, and would join again as another member.
    pub(super) is_new: bool,
    /// Whether the member has asked for its assignment in this generation.
    pub(super) synced: bool,
    /// The strategies, in the member's order of preference.
    protocols: Vec<Protocol>,
    waiting: Option<PendingResponse>,
}

impl ClassicMember {
    pub(super) fn new(
        instance: Option<&str>,
        client_id: &str,
        client_host: &str,
        protocols: Vec<Protocol>,
    ) -> ClassicMember {
        ClassicMember {
            instance: instance.map(Box::from),
            client_id: client_id.into(),
            client_host: client_host.into(),
            session_timeout_ms: 0,
            rebalance_timeout_ms: 0,
            assignment: Box::default(),
            session_ends: Duration::ZERO,
            silent_ms: 0,
            is_new: false,
            synced: false,
            protocols,
            waiting: None,
        }
    }

    /// The memory for the member's names. `Members::by_instance` has a copy of the instance.
    fn names_bytes(&self, id: &str) -> usize {
        let instance = self.instance.as_deref().unwrap_or_default();
        id.len() + 2 * instance.len() + self.client_id.len() + self.client_host.len()
    }

    pub(super) fn protocols(&self) -> &[Protocol] {
        &self.protocols
    }

    /// The member's metadata for a strategy.
    pub(super) fn metadata(&self, protocol: &str) -> Option<&[u8]> {
        let mut protocols = self.protocols.iter();
        let found = protocols.find(|offered| *offered.name == *protocol)?;
        Some(&found.metadata)
    }

    pub(super) fn is_joining(&self) -> bool {
        matches!(self.waiting, Some(PendingResponse::Join { .. }))
    }

    pub(super) fn is_syncing(&self) -> bool {
        matches!(self.waiting, Some(PendingResponse::Sync { .. }))
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.waiting.is_some()
    }

    /// Restarts the session.
    pub(super) fn heard(&mut self, now: Duration) {
        self.session_ends = now + millis(self.session_timeout_ms);
    }

    /// When the session ends. `None` while the member waits for the group, unless it is new.
    pub(super) fn deadline(&self) -> Option<Duration> {
        (self.is_new || !self.is_waiting()).then_some(self.session_ends)
    }
}

/// Converts milliseconds from a request. Negative values count as zero.
pub(crate) fn millis(ms: i32) -> Duration {
    Duration::from_millis(u64::try_from(ms).unwrap_or(0))
}

/// The memory for a member and its strategies. `Members::supporters` has a copy of each name.
pub(super) fn weight(protocols: &[Protocol]) -> usize {
    let bytes = protocols
        .iter()
        .map(|protocol| size_of::<Protocol>() + 2 * protocol.name.len() + protocol.metadata.len());
    size_of::<ClassicMember>() + bytes.sum::<usize>()
}

/// All members, by id. Counts are updated as members come and go, so that a request to join does
/// not visit every member.
#[derive(Debug, Clone, Default)]
pub(super) struct Members {
    by_id: BTreeMap<MemberId, ClassicMember>,
    /// The static members.
    by_instance: BTreeMap<Box<str>, MemberId>,
    /// The number of members that wait for the end of the join phase.
    joining: usize,
    /// The total [`weight`] and [`ClassicMember::names_bytes`] of all members.
    bytes: usize,
    /// The size of the last assignment. Stays while the group rebalances, because the next one will
    /// take about as much.
    assigned_bytes: usize,
    /// The number of members that support each strategy.
    supporters: BTreeMap<Box<str>, usize>,
}

impl Members {
    pub(super) fn len(&self) -> usize {
        self.by_id.len()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    /// The number of members that wait for the end of the join phase.
    pub(super) fn joining(&self) -> usize {
        self.joining
    }

    /// The memory that all members take.
    pub(super) fn bytes(&self) -> usize {
        self.bytes + self.assigned_bytes
    }

    /// Whether a new or known member may have these strategies. If the coordinator `is_full`, they
    /// may not take more memory than before.
    pub(super) fn have_room_for(&self, id: &str, protocols: &[Protocol], is_full: bool) -> bool {
        let before = self.get(id).map_or(0, |member| weight(&member.protocols));
        let bytes = weight(protocols);
        // The names of the last member to join may exceed the limit.
        bytes <= before || !is_full && self.bytes - before + bytes <= BYTES_MAX
    }

    /// Whether the leader may assign this many bytes. If the coordinator `is_full`, not more than
    /// the last time.
    pub(super) fn may_be_assigned(&self, bytes: usize, is_full: bool) -> bool {
        bytes <= BYTES_MAX && (!is_full || bytes <= self.assigned_bytes)
    }

    /// Gives each member its part of the assignment.
    pub(super) fn assign(&mut self, mut part: impl FnMut(&str) -> Box<[u8]>) {
        self.assigned_bytes = 0;
        for (id, member) in &mut self.by_id {
            member.assignment = part(id);
            self.assigned_bytes += member.assignment.len();
        }
    }

    pub(super) fn get(&self, id: &str) -> Option<&ClassicMember> {
        self.by_id.get(id)
    }

    pub(super) fn get_mut(&mut self, id: &str) -> Option<&mut ClassicMember> {
        self.by_id.get_mut(id)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (&MemberId, &ClassicMember)> {
        self.by_id.iter()
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = (&MemberId, &mut ClassicMember)> {
        self.by_id.iter_mut()
    }

    /// The member id of a static member.
    pub(super) fn of_instance(&self, instance: &str) -> Option<&MemberId> {
        self.by_instance.get(instance)
    }

    pub(super) fn insert(&mut self, id: MemberId, member: ClassicMember) {
        self.joining += usize::from(member.is_joining());
        self.count(&member.protocols);
        self.bytes += member.names_bytes(&id);
        if let Some(instance) = &member.instance {
            self.by_instance.insert(instance.clone(), id.clone());
        }
        self.assigned_bytes += member.assignment.len();
        let replaced = self.by_id.insert(id, member);
        assert!(replaced.is_none(), "member ids are given once");
        self.check();
    }

    pub(super) fn remove(&mut self, id: &str) -> Option<ClassicMember> {
        let member = self.by_id.remove(id)?;
        self.joining -= usize::from(member.is_joining());
        self.discount(&member.protocols);
        self.bytes -= member.names_bytes(id);
        if let Some(instance) = &member.instance {
            self.by_instance.remove(instance);
        }
        self.assigned_bytes -= member.assignment.len();
        if self.is_empty() {
            self.assigned_bytes = 0;
        }
        self.check();
        Some(member)
    }

    /// Replaces a member's strategies.
    pub(super) fn offer(&mut self, id: &str, protocols: Vec<Protocol>) {
        self.count(&protocols);
        if let Some(member) = self.by_id.get_mut(id) {
            let before = std::mem::replace(&mut member.protocols, protocols);
            self.discount(&before);
        }
    }

    /// Sets or clears what a member waits for. Returns the previous value.
    pub(super) fn set_waiting(
        &mut self,
        id: &str,
        waiting: Option<PendingResponse>,
    ) -> Option<PendingResponse> {
        let member = self.by_id.get_mut(id)?;
        self.joining -= usize::from(member.is_joining());
        let before = std::mem::replace(&mut member.waiting, waiting);
        self.joining += usize::from(member.is_joining());
        self.check();
        before
    }

    /// Forgets the ticket of a client that has disconnected. Its member keeps waiting, because the
    /// client may ask again.
    pub(super) fn forget(&mut self, gone: Ticket) {
        for member in self.by_id.values_mut() {
            if let Some(PendingResponse::Join { ticket, .. } | PendingResponse::Sync { ticket }) =
                &mut member.waiting
                && *ticket == Some(gone)
            {
                *ticket = None;
            }
        }
    }

    /// Whether all members support the strategy.
    pub(super) fn all_support(&self, protocol: &str) -> bool {
        self.supporters.get(protocol).copied().unwrap_or(0) == self.len()
    }

    /// The strategy that most members prefer, among those that all support.
    pub(super) fn elect_protocol(&self) -> Option<&str> {
        let mut votes: BTreeMap<&str, usize> = BTreeMap::new();
        for member in self.by_id.values() {
            let names = member.protocols.iter().map(|protocol| &*protocol.name);
            if let Some(choice) = { names }.find(|name| self.all_support(name)) {
                *votes.entry(choice).or_default() += 1;
            }
        }
        let most = votes.into_iter().max_by_key(|(_, count)| *count);
        most.map(|(name, _)| name)
    }

    fn count(&mut self, protocols: &[Protocol]) {
        self.bytes += weight(protocols);
        for protocol in protocols {
            *self.supporters.entry(protocol.name.clone()).or_default() += 1;
        }
    }

    fn discount(&mut self, protocols: &[Protocol]) {
        self.bytes -= weight(protocols);
        for protocol in protocols {
            if let Some(count) = self.supporters.get_mut(&protocol.name) {
                *count -= 1;
                if *count == 0 {
                    self.supporters.remove(&protocol.name);
                }
            }
        }
    }

    fn check(&self) {
        debug_assert_eq!(
            self.joining,
            self.by_id.values().filter(|m| m.is_joining()).count(),
            "the count follows the members"
        );
    }
}
