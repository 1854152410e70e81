//! Finds the names in `EXCLUDE` and `REPLACE` that hide nothing. A misspelt one lets a secret pass.

use crate::values::brief;
use crate::{Plan, TaskStatus};

/// A name that a `*` leaves out.
#[derive(Debug)]
pub(crate) struct Mask {
    pub(crate) name: String,
    /// Each stage that may read it, with the path to the object that would have it.
    pub(crate) places: Vec<(usize, Vec<String>)>,
}

impl Plan {
    fn unmatched<'a>(&'a self, statuses: &'a [TaskStatus]) -> impl Iterator<Item = &'a Mask> {
        let masks = self.0.masks.iter().enumerate();
        masks
            .filter(|(index, mask)| {
                readers(mask, statuses).all(|it| it.unmatched_masks.contains(index))
            })
            .map(|it| it.1)
    }

    /// A sentence for each hidden name that none of the records so far has had.
    pub(crate) fn mask_warnings(&self, statuses: &[TaskStatus]) -> Vec<String> {
        let tried = self
            .unmatched(statuses)
            .filter(|mask| readers(mask, statuses).next().is_some());
        tried
            .map(|mask| {
                format!(
                    "No record has had the field {:?}, so EXCLUDE or REPLACE hides nothing. \
             Check its spelling.",
                    brief(&mask.name)
                )
            })
            .collect()
    }
}

/// The tasks that have had a record in which the name could be.
fn readers<'a>(mask: &'a Mask, statuses: &'a [TaskStatus]) -> impl Iterator<Item = &'a TaskStatus> {
    statuses.iter().filter(|it| {
        it.records_in > it.undecodable && mask.places.iter().any(|place| place.0 == it.stage)
    })
}
