//! Finds the names in `EXCLUDE` and `REPLACE` that hide nothing. A misspelt one lets a secret pass.

use streambus_schemas::{Format, Schema};

use crate::values::brief;
use crate::{Plan, TaskStatus};

/// A name that a `*` leaves out.
#[derive(Debug)]
pub(crate) struct Mask {
    pub(crate) name: String,
    /// Each stage that may read it, with the path to the object that would have it.
    pub(crate) places: Vec<(usize, Vec<String>)>,
}

/// Neither the schema of a source nor its records have a name that a query hides.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("EXCLUDE or REPLACE names {name:?}, which the source's schema lacks; choose from {fields}")]
pub struct UnknownMask {
    name: String,
    fields: String,
}

impl Plan {
    /// Whether a `*` leaves out a field that this stage reads.
    pub fn has_masks(&self, stage: usize) -> bool {
        self.0
            .masks
            .iter()
            .flat_map(|it| &it.places)
            .any(|it| it.0 == stage)
    }

    fn unmatched<'a>(&'a self, statuses: &'a [TaskStatus]) -> impl Iterator<Item = &'a Mask> {
        let masks = self.0.masks.iter().enumerate();
        masks
            .filter(|(index, mask)| {
                readers(mask, statuses).all(|it| it.unmatched_masks.contains(index))
            })
            .map(|it| it.1)
    }

    /// A sentence for each hidden name that none of the records so far has had.
    pub fn mask_warnings(&self, statuses: &[TaskStatus]) -> Vec<String> {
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

    /// `sources` has the latest schema of each topic that has one.
    ///
    /// # Errors
    /// The first hidden name that no record has had, and that the schemas rule out.
    pub fn check_masks(
        &self,
        statuses: &[TaskStatus],
        sources: &[(String, Schema)],
    ) -> Result<(), UnknownMask> {
        let names = |(stage, path): &(usize, Vec<String>)| {
            let (_, schema) = sources
                .iter()
                .find(|it| self.stages()[*stage].topic() == Some(&it.0))?;
            let (fields, is_closed) = schema.fields()?;
            let is_alone = schema.format() != Format::Protobuf || schema.top_messages().len() == 1;
            (is_closed && is_alone && path.is_empty()).then_some(fields)
        };
        for mask in self.unmatched(statuses) {
            let Some(fields) = mask.places.iter().map(names).collect::<Option<Vec<_>>>() else {
                continue;
            };
            let fields = fields.concat();
            if !fields
                .iter()
                .flat_map(|it| &it.names)
                .any(|it| it.eq_ignore_ascii_case(&mask.name))
            {
                let known: Vec<_> = fields.iter().map(|it| &*it.names[0]).collect();
                return Err(UnknownMask {
                    name: brief(&mask.name).into(),
                    fields: brief(&known.join(", ")).into(),
                });
            }
        }
        Ok(())
    }
}

/// The tasks that have had a record in which the name could be.
fn readers<'a>(mask: &'a Mask, statuses: &'a [TaskStatus]) -> impl Iterator<Item = &'a TaskStatus> {
    statuses.iter().filter(|it| {
        it.records_in > it.undecodable && mask.places.iter().any(|place| place.0 == it.stage)
    })
}
