//! The input of an event, and what a group may use while it handles the event.

use std::time::Duration;

use streambus_proto::coordinators::KeyedRecords;
use streambus_proto::messages::Message;

use super::{Answer, GroupSettings, Outcome, OwnSettings, Ticket, Topics};

/// The sender of a request, with facts that the request itself does not contain.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'a> {
    /// The request.
    pub ticket: Ticket,
    /// Its version.
    pub version: i16,
    /// The client's id.
    pub client_id: &'a str,
    /// The client's address, in Kafka's form: `/10.0.0.1`.
    pub client_host: &'a str,
    /// The client's library, as sent when it connected (KIP-511). Empty if unknown.
    pub software: &'a str,
    /// A new random number for each request. Member ids are made of it.
    pub random: u128,
}

/// The time and the topics at the moment of an event.
#[derive(Clone, Copy)]
pub struct Context<'a> {
    /// Monotonic time since an arbitrary start.
    pub now: Duration,
    /// The wall clock, in milliseconds since 1970.
    pub now_ms: i64,
    /// The time by which offsets expire. After a jump of the clock, it is earlier.
    pub expiry_ms: i64,
    /// The topics as they are now.
    pub topics: &'a dyn Topics,
    /// The number of members of consumer groups on this core.
    pub core_members: usize,
}

/// An event for one group: what the group may use, and where it puts the results.
pub(crate) struct Turn<'a> {
    /// The group's id.
    pub(crate) id: &'a str,
    pub(crate) settings: &'a GroupSettings,
    /// The group's own settings, which override `settings`.
    pub(crate) own_settings: OwnSettings,
    pub(crate) context: &'a Context<'a>,
    /// Whether the group may take no more memory than it does.
    pub(crate) is_full: bool,
    /// Whether the event's records are part of a producer's transaction. Then it writes only
    /// offsets, because compaction removes the records of an aborted transaction.
    pub(crate) is_transactional: bool,
    pub(crate) outcome: &'a mut Outcome,
    /// The earliest time at which the group asked to be woken.
    pub(crate) wake: Option<Duration>,
    /// Whether the event has deleted the group.
    pub(crate) is_deleted: bool,
}

impl Turn<'_> {
    /// Answers a request, once everything that the group wrote is committed.
    pub(crate) fn answer(&mut self, ticket: Ticket, answer: Answer) {
        self.outcome.answers.push(ticket, answer);
    }

    /// Makes the group check its deadlines at this time or earlier.
    pub(crate) fn wake_by(&mut self, at: Duration) {
        self.wake = Some(self.wake.map_or(at, |wake| wake.min(at)));
    }

    /// Writes a record.
    pub(crate) fn put<'r, K: Message<'r>, V: Message<'r>>(
        &mut self,
        key: &K,
        value: &V,
        version: i16,
    ) {
        let records: &mut KeyedRecords = &mut self.outcome.records;
        records
            .put(key, value, version)
            .expect("strings came from the wire, so their lengths can be written");
    }

    /// Deletes the record of `key`.
    pub(crate) fn delete<'r, K: Message<'r>>(&mut self, key: &K) {
        let deleted = self.outcome.records.delete(key);
        deleted.expect("strings came from the wire, so their lengths can be written");
    }
}
