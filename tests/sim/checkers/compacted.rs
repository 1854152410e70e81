//! What a compacted log may lack: records that a newer one of their key replaced, and tombstones
//! that have had their time.

use std::collections::{BTreeMap, BTreeSet};

use streambus_proto::ids::Offset;

use crate::history::{End, History, Log, Send, Value, is_tombstone, key_of};

type Key = [u8; 1];

/// A compacted log as the last pass found it.
pub(super) struct CompactedLog {
    /// What is known to have been stored, found or not.
    known: BTreeMap<Offset, Value>,
    /// The newest record of each key that was found.
    newest_found: BTreeMap<Key, Offset>,
    /// The newest tombstone of each key, by what is known.
    deleted: BTreeMap<Key, Offset>,
    /// Keys with a tombstone of which nobody knows whether, or where, it was stored.
    perhaps_deleted: BTreeSet<Key>,
    /// Records that may come back before cluster version 6: a node got them from a
    /// copy of its last run that is older than `delete.retention.ms`.
    in_old_copy: BTreeSet<Value>,
}

impl CompactedLog {
    /// Of everything `known` of the log, what the pass `found`.
    pub(super) fn new(
        history: &History,
        log: Log,
        known: BTreeMap<Offset, Value>,
        found: &BTreeSet<Offset>,
    ) -> CompactedLog {
        let mut newest_found = BTreeMap::new();
        let mut deleted = BTreeMap::new();
        for (offset, value) in &known {
            if found.contains(offset) {
                newest_found.insert(key_of(*value), *offset);
            }
            if is_tombstone(*value) {
                deleted.insert(key_of(*value), *offset);
            }
        }
        let mut places = BTreeMap::<Value, u32>::new();
        for value in known.values() {
            *places.entry(*value).or_default() += 1;
        }
        // Without idempotence, the broker may store each attempt, and the first one last.
        let has_unknown_place = |send: &Send| {
            let copies_max = if send.idempotent { 1 } else { send.sendings };
            let known = places.get(&send.value);
            known.is_none_or(|known| *known < copies_max)
        };
        let unplaced = history.sends.iter().filter(|send| {
            let refused = matches!(send.end, Some((_, End::Refused(_))));
            send.log == log && is_tombstone(send.value) && !refused && has_unknown_place(send)
        });
        let retention = history.topics[&log.topic].delete_retention;
        let copy = history.copy_of_last_run.as_ref();
        let copy = copy.filter(|copy| retention.is_some_and(|time| copy.start + time < copy.end));
        let copied = history
            .sends
            .iter()
            .filter(|send| send.log == log && copy.is_some_and(|copy| send.invoked <= copy.start));
        CompactedLog {
            in_old_copy: copied.map(|send| send.value).collect(),
            perhaps_deleted: unplaced.map(|send| key_of(send.value)).collect(),
            known,
            newest_found,
            deleted,
        }
    }

    /// Whether the record at an offset may be gone.
    pub(super) fn may_lack(&self, offset: Offset) -> bool {
        let Some(value) = self.known.get(&offset) else {
            // It may have had any key.
            return true;
        };
        let key = key_of(*value);
        let later = |newest: Option<&Offset>| newest.is_some_and(|newest| *newest > offset);
        is_tombstone(*value)
            || later(self.newest_found.get(&key))
            || later(self.deleted.get(&key))
            || self.perhaps_deleted.contains(&key)
    }

    /// Finds a deleted record that is again the newest of its key, because its tombstone was
    /// removed first. Returns the offsets of the record and the tombstone.
    pub(super) fn come_back(&self, log_start: Offset) -> Option<(Offset, Offset)> {
        let mut gone = self.deleted.iter().filter(|(_, at)| **at >= log_start);
        gone.find_map(|(key, tombstone)| {
            let newest = *self.newest_found.get(key)?;
            let is_excused = self.in_old_copy.contains(&self.known[&newest]);
            (newest < *tombstone && !is_excused).then_some((newest, *tombstone))
        })
    }
}
