//! Skips the ids that another cluster may have given. Copied records may name them.

use std::collections::BTreeMap;
use std::ops::Range;

use streambus_proto::inserted::Inserted;
use streambus_runtime::ForeignCopies;

use crate::record::{HighestIds, Key, StoredRecord};
use crate::state::{EVERY_CONTEXT, State};
use crate::subject::DEFAULT_CONTEXT;

/// How many ids are skipped. The number is random, because the other cluster's own skip may be
/// among the lost records. There is room for about 3,000 skips.
const GAPS: Range<i32> = 200_000..1_000_000;

/// The record that raises the highest id of each context, also of those that are unknown here.
/// `None` if an earlier one covers these copies.
pub(crate) fn skip_ids(state: &State, copies: ForeignCopies, random: u64) -> Option<StoredRecord> {
    // A promotion counts too: its source may go on, or may have failed over and not skipped yet.
    let ForeignCopies { fork, sources } = copies;
    if state.last_offset >= fork && sources.is_subset(&state.skipped_sources) {
        return None;
    }
    let extra = i32::try_from(random % GAPS.len() as u64).unwrap_or(0);
    // A context near the last id keeps half of what it has left.
    let raised = |id: i32| id + (GAPS.start + extra).min((i32::MAX - id) / 2);
    // The entry for every context leaves the others half a gap, and keeps the record small.
    let floor = state.highest_id(EVERY_CONTEXT);
    let named = state
        .contexts()
        .filter(|(_, it)| it.is_marked || it.highest_id - floor > GAPS.start / 2);
    let highest_ids: BTreeMap<_, _> = named
        .map(|(name, _)| name)
        .chain([DEFAULT_CONTEXT, EVERY_CONTEXT])
        .map(|name| (name.to_owned(), raised(state.highest_id(name))))
        .inserted();
    Some(Key::HighestIds.with(&HighestIds {
        highest_ids,
        sources,
    }))
}
