//! The names that a query expects in its records, and what the records have shown of them. A
//! misspelt name would be NULL in each row, or would let a secret pass `EXCLUDE`.

use std::ops::{BitOr, BitOrAssign};

use streambus_schemas::PathStep;

use crate::expr::Leaf;
use crate::plan::Stage;
use crate::values::{Value, brief};
use crate::{Plan, TaskStatus};

/// A name that a query reads, or that a `*` leaves out.
#[derive(Debug)]
pub(crate) struct NameUse {
    pub(crate) name: String,
    /// One of them must have it.
    pub(crate) places: Vec<Place>,
    /// Whether it stands in `EXCLUDE` or `REPLACE`.
    pub(crate) is_mask: bool,
    /// Whether it keeps a field of `*` from the sink.
    pub(crate) hides: bool,
    pub(crate) is_optional: bool,
}

/// An object in the records that a stage reads.
#[derive(Debug, Clone, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Place {
    pub(crate) stage: usize,
    pub(crate) is_in_key: bool,
    /// From the top of the key or the value.
    pub(crate) path: Vec<PathStep>,
}

impl Place {
    /// Whether it is a record's whole value.
    pub(crate) fn is_top(&self) -> bool {
        !self.is_in_key && self.path.is_empty()
    }

    /// A member as `optional_fields` names it. The items of a list have the name of the list.
    pub(crate) fn dotted(&self, name: &str) -> String {
        let mut names = Vec::from_iter(self.is_in_key.then_some("_key"));
        for step in &self.path {
            if let PathStep::Member(name) = step {
                names.push(name);
            }
        }
        names.push(name);
        names.join(".")
    }

    /// The slot that holds it in a row of `stage`, and how many steps of the path lead there.
    pub(crate) fn slot_in(&self, stage: &Stage) -> Option<(usize, usize)> {
        let slot = |leaf: Leaf| stage.leaves.iter().position(|it| *it == leaf);
        if self.is_in_key {
            return Some((slot(Leaf::Key)?, 0));
        }
        if let Some(PathStep::Member(name)) = self.path.first()
            && let Some(slot) = slot(Leaf::Field(name.clone()))
        {
            return Some((slot, 1));
        }
        Some((slot(Leaf::Object)?, 0))
    }
}

/// Visits each value at the end of a path.
pub(crate) fn each_at(value: &Value<'_>, path: &[PathStep], visit: &mut dyn FnMut(&Value<'_>)) {
    match path.split_first() {
        _ if value.is_null() => {}
        None => visit(value),
        Some((PathStep::Member(name), rest)) => {
            each_at(&value.view().get(&Value::Text(name.into())), rest, visit);
        }
        Some((PathStep::Each, rest)) => {
            if value.each_item(|it| each_at(&it, rest, visit)).is_none() {
                value.each_member(|_, it| each_at(&it, rest, visit));
            }
        }
    }
}

/// What records have shown of one name: a set of these constants.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sighting(u8);

impl Sighting {
    /// A record has had the object that should hold the name, but not the name.
    pub const LACKING: Sighting = Sighting(1);
    /// The name has matched a field of the same spelling.
    pub const OWN_SPELLING: Sighting = Sighting(2);
    /// It has matched a field that differs in case.
    pub const OTHER_CASE: Sighting = Sighting(4);
    /// A sample or a schema of any source has had it.
    pub const CONFIRMED: Sighting = Sighting(8);

    /// What one object shows. An empty one shows nothing, since it may be a map.
    pub(crate) fn of(object: &Value<'_>, name: &str, is_exact: bool) -> Sighting {
        if object.has_member(name) {
            return Sighting::OWN_SPELLING;
        }
        if !is_exact && object.has_member_like(name) {
            return Sighting::OTHER_CASE;
        }
        let mut is_empty = true;
        if object.each_member(|_, _| is_empty = false).is_some() && is_empty {
            Sighting::default()
        } else {
            Sighting::LACKING
        }
    }

    /// Whether it has all of `other`.
    pub fn has(self, other: Sighting) -> bool {
        self.0 & other.0 == other.0
    }

    /// Whether anything has had the name.
    pub fn is_found(self) -> bool {
        self.0 & !Sighting::LACKING.0 != 0
    }

    /// Whether the name has meant one field in some records, and another in others.
    pub fn is_ambiguous(self) -> bool {
        self.has(Sighting::OWN_SPELLING | Sighting::OTHER_CASE)
    }
}

impl BitOr for Sighting {
    type Output = Sighting;

    fn bitor(self, other: Sighting) -> Sighting {
        Sighting(self.0 | other.0)
    }
}

impl BitOrAssign for Sighting {
    fn bitor_assign(&mut self, other: Sighting) {
        *self = *self | other;
    }
}

impl Plan {
    /// A sentence for each hidden name that none of the records so far has had.
    pub(crate) fn mask_warnings(&self, statuses: &[TaskStatus]) -> Vec<String> {
        let mut lines = Vec::new();
        for (index, mask) in self.0.names.iter().enumerate().filter(|it| it.1.is_mask) {
            let mut readers = readers(mask, statuses).peekable();
            if readers.peek().is_some() && readers.all(|it| it.unmatched_masks.contains(&index)) {
                lines.push(hides_nothing(mask));
            }
        }
        lines
    }

    /// A sentence for each name that the records have shown to be wrong. `by_stage` has the
    /// sightings of each stage, and `sampled` those of [`crate::NameSurvey::sightings`].
    pub(crate) fn wrong_names(
        &self,
        by_stage: &[Vec<Sighting>],
        sampled: &[Sighting],
    ) -> Vec<String> {
        let mut lines = Vec::new();
        for (index, used) in self.0.names.iter().enumerate() {
            let seen = |place: &Place| by_stage[place.stage][index];
            let named = |place: &Place| {
                let topic = self.stages()[place.stage].topic().unwrap_or_default();
                (topic, brief(&place.dotted(&used.name)).into_owned())
            };
            let mut read = used.places.iter().filter(|_| !used.is_mask);
            if let Some(place) = read.find(|it| seen(it).is_ambiguous()) {
                let (topic, name) = named(place);
                lines.push(format!(
                    "In topic {topic}, {name} has matched fields that differ in case. A name in \
                     double quotes means only its own spelling."
                ));
            }
            let is_found = sampled.get(index).is_some_and(|it| it.is_found())
                || used.places.iter().any(|it| seen(it).is_found());
            let mut lacking = used
                .places
                .iter()
                .filter(|_| !is_found && !used.is_optional);
            match lacking
                .find(|it| seen(it).has(Sighting::LACKING))
                .map(named)
            {
                None => {}
                Some(_) if used.is_mask => lines.push(hides_nothing(used)),
                Some((topic, name)) => lines.push(always_null(&format!("topic {topic}"), &name)),
            }
        }
        lines.dedup();
        lines
    }
}

pub(crate) fn always_null(source: &str, field: &str) -> String {
    format!(
        "No record of {source} has had the field {field:?}, so it is NULL. Check its spelling, and \
         write text in single quotes."
    )
}

fn hides_nothing(mask: &NameUse) -> String {
    format!(
        "No record has had the field {:?}, so EXCLUDE or REPLACE hides nothing. Check its spelling.",
        brief(&mask.name)
    )
}

/// The tasks that have had a record in which the name could be.
fn readers<'a>(
    mask: &'a NameUse,
    statuses: &'a [TaskStatus],
) -> impl Iterator<Item = &'a TaskStatus> {
    statuses.iter().filter(|it| {
        it.records_in > it.undecodable && mask.places.iter().any(|place| place.stage == it.stage)
    })
}
