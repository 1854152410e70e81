//! Checks that what another node sends continues the metadata of this one.
//!
//! Raft assumes that two entries with the same index and term are equal. Backups can break that:
//!
//! 1. The voters A, B and C commit entry 10 in term 3.
//! 2. B and C are restored from backups that end at entry 9, in term 2.
//! 3. B and C elect a controller without A. Its term is 3 again, and it writes another entry 10.
//!
//! The history has split, and Raft cannot see that. So this module compares the entries' bytes too.
//!
//! A candidate and a controller that probes a node send **fingerprints** of their last entries
//! in the context of Raft's message:
//!
//! ```text
//! 1 u8; then a CRC-32 of term and data for each entry, from the message's index backwards
//! ```

use std::collections::BTreeSet;

use raft::eraftpb::{Entry, Message, MessageType, Snapshot};
use raft::{GetEntriesContext, ProgressState, Raft};
use streambus_metadata::{Image, MetadataIndex, RecordError};

use super::raft_ids;
use super::store::Store;

/// The first byte of a context with fingerprints. Raft's own contexts begin with a letter.
const FINGERPRINTS: u8 = 1;
/// The most entries with fingerprints in one message: 4 KiB.
const FINGERPRINTS_MAX: u64 = 1_024;

/// Why a message of another node is rejected.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum HistoryFault {
    /// No correct node sends such a message. The message is dropped, and the node continues.
    #[error("the message is malformed")]
    Malformed,
    #[error(
        "the metadata of this node and of its cluster have different histories ({0}), because nodes were restored from backups of different ages; no records were removed here; to lose nothing that the backups have, stop all nodes, restore the others again, and start all nodes together; only if what the others have taken since matters more, move this node's directory aside and do not delete it, run an unclean election for partitions without a leader, which gives up the records that only this node has, and start this node with an empty directory; see ops/manual/restore.md"
    )]
    Split(String),
    #[error(
        "this node had metadata entry {confirmed}, and its log now ends at {last}: the data directory is an older copy, and the controller does not send the entries again; start with an empty one, and the node copies everything again"
    )]
    Lost { confirmed: u64, last: u64 },
    #[error("the controller sends metadata that this release can't read: {0}")]
    Unknown(RecordError),
}

impl HistoryFault {
    fn split_at(index: u64) -> HistoryFault {
        HistoryFault::Split(format!("entry {index} differs"))
    }

    /// The fault for an entry or a snapshot that the image cannot absorb.
    fn from_record_error(index: u64, error: RecordError) -> HistoryFault {
        match error {
            RecordError::UnknownType(_) => HistoryFault::Unknown(error),
            RecordError::Malformed { .. } => HistoryFault::Malformed,
            RecordError::Misfit(what) => HistoryFault::Split(format!("at entry {index}, {what}")),
        }
    }
}

/// Validates incoming entries by applying them to a scratch image.
#[derive(Default)]
pub(super) struct History {
    /// The scratch image after the last checked entry, committed or not, and that entry's term.
    newest: Option<(Box<Image>, u64)>,
}

impl History {
    /// Checks entries or a snapshot. Returns the last index that this node may acknowledge.
    ///
    /// Returns `None` while an earlier snapshot waits to be installed. The controller then sends
    /// the message again.
    pub(super) fn check(
        &mut self,
        raft: &Raft<Store>,
        message: &Message,
    ) -> Result<Option<u64>, HistoryFault> {
        if raft.snap().is_some() {
            return Ok(None);
        }
        if message.msg_type == MessageType::MsgSnapshot {
            check_snapshot(raft, message.get_snapshot(), message.term)?;
            return Ok(Some(message.get_snapshot().get_metadata().index));
        }
        let last = last_index(message).ok_or(HistoryFault::Malformed)?;
        let log = &raft.raft_log;
        let continues = log.match_term(message.index, message.log_term);
        // If the entry before the new ones matches, Raft assumes that all earlier entries match.
        let equal_until = if continues {
            message.index
        } else {
            log.committed
        };
        if let Some(index) = first_difference(raft, message, equal_until) {
            return Err(HistoryFault::split_at(index));
        }
        for entry in &message.entries {
            let own = raft.store().entry(entry.index);
            let has_other_data = own.is_some_and(|own| {
                entry.index <= log.persisted && own.id.term == entry.term && own.data != *entry.data
            });
            if has_other_data || replaces_committed(raft, entry.index, entry.term) {
                return Err(HistoryFault::split_at(entry.index));
            }
        }
        if continues && message.index >= log.committed {
            let is_known = |entry: &&Entry| log.match_term(entry.index, entry.term);
            let known = message.entries.iter().take_while(is_known).count();
            self.check_new(raft, &message.get_entries()[known..])?;
        }
        Ok(Some(last))
    }

    /// Checks that new entries apply cleanly on top of the log's entries before them.
    fn check_new(&mut self, raft: &Raft<Store>, entries: &[Entry]) -> Result<(), HistoryFault> {
        let (Some(first), Some(last)) = (entries.first(), entries.last()) else {
            return Ok(());
        };
        let log = &raft.raft_log;
        let before = first.index - 1;
        let kept = self.newest.take();
        let kept =
            kept.filter(|(image, term)| image.index().0 == before && log.match_term(before, *term));
        let mut image = kept.map_or_else(
            || Box::new(raft.store().image().clone()),
            |(image, _)| image,
        );
        let context = GetEntriesContext::empty(false);
        let stored = log.slice(image.index().0 + 1, first.index, None, context);
        let stored = stored.expect("the log has all entries after the last applied one");
        for Entry { index, data, .. } in stored.iter().chain(entries) {
            let restored = image.restore(MetadataIndex(*index), data);
            restored.map_err(|error| HistoryFault::from_record_error(*index, error))?;
            check_members(&image)?;
        }
        self.newest = Some((image, last.term));
        Ok(())
    }
}

/// The index of a message's last entry. `None` if the indexes have a gap, or a term is impossible.
fn last_index(message: &Message) -> Option<u64> {
    let mut index = message.index;
    let mut term = message.log_term;
    // Raft reports term 0 for every index that it lacks, so term 0 would match any such index.
    if (index == 0) != (term == 0) {
        return None;
    }
    for entry in &message.entries {
        if Some(entry.index) != index.checked_add(1) || entry.term < term.max(1) {
            return None;
        }
        index = entry.index;
        term = entry.term;
    }
    (term <= message.term).then_some(index)
}

/// Checks that a snapshot is readable and continues this node's history. `term` is the sender's.
fn check_snapshot(raft: &Raft<Store>, snapshot: &Snapshot, term: u64) -> Result<(), HistoryFault> {
    let at = snapshot.get_metadata();
    // No real cluster uses half of all indexes. The bound keeps later indexes from overflowing.
    if !(1..u64::MAX / 2).contains(&at.index) || !(1..=term).contains(&at.term) {
        return Err(HistoryFault::Malformed);
    }
    if replaces_committed(raft, at.index, at.term) {
        return Err(HistoryFault::split_at(at.index));
    }
    if at.index <= raft.raft_log.committed {
        return Ok(());
    }
    let mut newer = Image::default();
    let restored = newer.restore(MetadataIndex(at.index), &snapshot.data);
    restored.map_err(|error| match error {
        RecordError::UnknownType(_) => HistoryFault::Unknown(error),
        RecordError::Malformed { .. } | RecordError::Misfit(_) => HistoryFault::Malformed,
    })?;
    check_members(&newer)?;
    let named = at.get_conf_state();
    if raft_ids(newer.voters()) != named.voters || raft_ids(newer.observers()) != named.learners {
        return Err(HistoryFault::Malformed);
    }
    let follows = raft.store().image().check_same_history(&newer);
    follows.map_err(|error| HistoryFault::from_record_error(at.index, error))
}

/// Checks that an image has a voter, and that its members have distinct, valid Raft ids.
fn check_members(image: &Image) -> Result<(), HistoryFault> {
    let mut numbers = BTreeSet::from([raft::INVALID_ID]);
    let are_distinct = image.members().all(|one| numbers.insert(one.raft_id));
    let is_sound = are_distinct && !image.voters().is_empty();
    is_sound.then_some(()).ok_or(HistoryFault::Malformed)
}

/// Whether this node has committed an entry of another term at this index.
fn replaces_committed(raft: &Raft<Store>, index: u64, term: u64) -> bool {
    let log = &raft.raft_log;
    // Term 0 means that a snapshot has replaced the entry.
    index <= log.committed && log.term(index).is_ok_and(|own| own != 0 && own != term)
}

/// Whether a candidate lacks an entry that this node has committed. A candidate with another
/// history may have the higher term, and Raft would then vote for it.
pub(super) fn lacks_committed(raft: &Raft<Store>, request: &Message) -> bool {
    let committed = raft.raft_log.committed;
    request.index < committed || first_difference(raft, request, committed).is_some()
}

/// An index up to `until` at which the sender's log differs, as far as the message shows it.
fn first_difference(raft: &Raft<Store>, message: &Message, until: u64) -> Option<u64> {
    if replaces_committed(raft, message.index, message.log_term) {
        return Some(message.index);
    }
    let fingerprints = message.context.strip_prefix(&[FINGERPRINTS])?;
    let until = until.min(raft.raft_log.persisted);
    let sent = (1..=message.index)
        .rev()
        .zip(fingerprints.as_chunks::<4>().0);
    let differing = sent.filter(|(index, theirs)| {
        *index <= until && fingerprint(raft.store(), *index).is_some_and(|own| own != **theirs)
    });
    differing.map(|(index, _)| index).min()
}

/// The CRC-32 of an entry's term and data. `None` if the entry is not in memory.
fn fingerprint(store: &Store, index: u64) -> Option<[u8; 4]> {
    let entry = store.entry(index)?;
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&entry.id.term.to_le_bytes());
    hasher.update(&entry.data);
    Some(hasher.finalize().to_le_bytes())
}

/// Adds fingerprints to a message whose receiver has not compared the logs yet.
pub(super) fn add_fingerprints(raft: &Raft<Store>, message: &mut Message) {
    let is_first = match message.msg_type {
        MessageType::MsgRequestVote | MessageType::MsgRequestPreVote => true,
        MessageType::MsgAppend => {
            let progress = raft.prs().get(message.to);
            progress.is_some_and(|progress| progress.state == ProgressState::Probe)
        }
        _ => false,
    };
    let store = raft.store();
    let last = store.entry(message.index);
    if !is_first
        || !message.context.is_empty()
        || last.is_none_or(|last| last.id.term != message.log_term)
    {
        return;
    }
    let indexes = (message.index.saturating_sub(FINGERPRINTS_MAX) + 1..=message.index).rev();
    let mut context = vec![FINGERPRINTS];
    context.extend(
        indexes
            .map_while(|index| fingerprint(store, index))
            .flatten(),
    );
    message.context = context.into();
}
