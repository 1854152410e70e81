//! Keeps a task from publishing NULL for a misspelt name, the value of a field in another case, or
//! a field that it should hide.
//!
//! The check of a new query proves nothing for an empty source, or for an object that is null so
//! far. So the task looks at its sources again when its own records raise a doubt.

use serde::{Deserialize, Serialize};
use streambus_sql::{Sighting, TaskStatus};

use super::TaskSpec;
use crate::changelog::Checkpoint;
use crate::error::Result;
use crate::names::check_again;

/// What a checkpoint keeps of a name, in the order of [`SettledNames::bits`].
const KEPT: [Sighting; 3] = [
    Sighting::CONFIRMED,
    Sighting::OWN_SPELLING,
    Sighting::OTHER_CASE,
];

/// What a task has learnt of the names. After a restart, a sample may lack a rare field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SettledNames {
    /// A hash of the query's text, which `replace` may change.
    text: u32,
    /// A bit for each of the first 64 names. Any later name counts as confirmed.
    bits: [u64; 3],
}

pub(super) struct NameGuard {
    /// For each name, all that has passed a check.
    known: Vec<Sighting>,
    text: u32,
    has_had_values: bool,
}

impl NameGuard {
    pub(super) fn after(spec: &TaskSpec, committed: &Checkpoint, names: usize) -> NameGuard {
        let text = hash(&spec.run.query.sql);
        let stored = committed.names.filter(|it| it.text == text);
        // An earlier plan stores nothing, and is checked only in its first run.
        let is_trusted = !spec.plan.is_strict() && committed.totals.read > 0;
        let mut known = vec![Sighting::default(); names];
        for (index, seen) in known.iter_mut().enumerate() {
            if is_trusted || stored.is_some() && index >= u64::BITS as usize {
                *seen = Sighting::CONFIRMED;
            } else if let Some(stored) = stored {
                for (kept, bits) in KEPT.into_iter().zip(stored.bits) {
                    if bits & (1 << index) != 0 {
                        *seen |= kept;
                    }
                }
            }
        }
        NameGuard {
            known,
            text,
            has_had_values: is_trusted || stored.is_some(),
        }
    }

    /// Call it before each commit. Its error pauses the query, which loses nothing.
    pub(super) async fn check(
        &mut self,
        spec: &TaskSpec,
        status: &TaskStatus,
        sightings: &[Sighting],
    ) -> Result<()> {
        let without_value =
            status.undecodable + status.skipped_tombstones + status.passed_tombstones;
        // The sample that has confirmed a rare name for the new query is still at hand.
        let is_first = !self.has_had_values && status.records_in > without_value;
        self.has_had_values |= is_first;
        let source = spec.source(spec.stage);
        let has_peers = spec.plan.is_strict() && source.is_some_and(|it| it.partitions > 1);
        let mut is_due = false;
        for (known, seen) in self.known.iter_mut().zip(sightings) {
            let before = *known;
            *known |= *seen;
            is_due |= is_first && !known.is_found();
            is_due |= *known != before && is_doubtful(before, *known, has_peers);
        }
        if is_due {
            let task = (&spec.plan, spec.stage);
            let sampled = Box::pin(check_again(&spec.run.connector, task, &self.known)).await?;
            for (known, seen) in self.known.iter_mut().zip(sampled) {
                *known |= seen;
            }
        }
        Ok(())
    }

    /// For the checkpoint.
    pub(super) fn settled(&self, spec: &TaskSpec) -> Option<SettledNames> {
        let mut bits = [0; 3];
        for (index, known) in (0..u64::BITS).zip(&self.known) {
            for (kept, bits) in KEPT.into_iter().zip(&mut bits) {
                *bits |= u64::from(known.has(kept)) << index;
            }
        }
        let text = self.text;
        (spec.plan.is_strict() && bits != [0; 3]).then_some(SettledNames { text, bits })
    }
}

/// Whether a change calls for a look at the sources. Other tasks may have had another spelling.
fn is_doubtful(before: Sighting, now: Sighting, has_peers: bool) -> bool {
    !now.is_found()
        || now.is_ambiguous()
        || now.has(Sighting::OTHER_CASE) && !before.has(Sighting::OTHER_CASE)
        || has_peers && !before.is_found()
}

/// FNV-1a, which stays the same in each release.
fn hash(text: &str) -> u32 {
    text.bytes().fold(0x811c_9dc5, |hash, byte| {
        (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193)
    })
}
