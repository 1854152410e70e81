//! Looks for the names of a query in each record that a task reads.

use super::decoder::Decoder;
use crate::Plan;
use crate::names::{Sighting, each_at};
use crate::values::Value;

/// It scans at most this much for one record. Names beyond that wait for a smaller record.
const SCANNED_BYTES_MAX: usize = 64 << 20;

#[derive(Debug)]
pub(super) struct NameWatch {
    sought: Vec<WatchedName>,
    /// For each name of the plan.
    sightings: Vec<Sighting>,
}

#[derive(Debug)]
struct WatchedName {
    /// Among the names of the plan.
    index: usize,
    origin: NameOrigin,
    is_exact: bool,
    /// Whether it is sought after its first match too, since another spelling may follow.
    stays: bool,
}

#[derive(Debug, Clone, Copy)]
enum NameOrigin {
    /// The decoder looks for it anyway, as this field.
    Field(usize),
    /// One of its places is in this slot, behind this many steps of its path.
    Slot {
        place: usize,
        slot: usize,
        steps: usize,
    },
}

impl NameWatch {
    pub(super) fn new(plan: &Plan, stage: usize, decoder: &Decoder) -> NameWatch {
        let mut sought = Vec::new();
        for (index, used) in plan.0.names.iter().enumerate() {
            let is_exact = plan.is_exact(&used.name);
            // A mask that matches two spellings hides both, so no value is wrong.
            let stays = plan.is_strict() && !is_exact && !used.is_mask;
            let is_required = !used.is_optional && (plan.is_strict() || used.is_mask);
            let places = used.places.iter().enumerate();
            for (place, own) in places.filter(|it| it.1.stage == stage && (stays || is_required)) {
                let field = decoder.field_index(&used.name);
                let field = field.filter(|_| own.is_top() && !used.is_mask);
                // Without a slot, nothing uses the `*`.
                let slot = own.slot_in(&plan.stages()[stage]);
                let slot = slot.map(|(slot, steps)| NameOrigin::Slot { place, slot, steps });
                sought.extend(
                    field
                        .map(NameOrigin::Field)
                        .or(slot)
                        .map(|origin| WatchedName {
                            index,
                            origin,
                            is_exact,
                            stays,
                        }),
                );
            }
        }
        NameWatch {
            sought,
            sightings: vec![Sighting::default(); plan.0.names.len()],
        }
    }

    /// Takes the row that the decoder has just filled.
    #[inline]
    pub(super) fn look(
        &mut self,
        plan: &Plan,
        decoder: &Decoder,
        row: &[Value<'_>],
        has_value: bool,
    ) {
        let mut bytes = 0;
        for sought in &self.sought {
            let seen = &mut self.sightings[sought.index];
            match sought.origin {
                _ if seen.is_found() && !sought.stays => {}
                NameOrigin::Field(field) if has_value => *seen |= decoder.sighting(field),
                NameOrigin::Slot { place, slot, steps } if bytes <= SCANNED_BYTES_MAX => {
                    let used = &plan.0.names[sought.index];
                    bytes += row[slot].text_bytes();
                    each_at(
                        &row[slot],
                        &used.places[place].path[steps..],
                        &mut |object| {
                            *seen |= Sighting::of(object, &used.name, sought.is_exact);
                        },
                    );
                }
                _ => {}
            }
        }
    }

    pub(super) fn sightings(&self) -> &[Sighting] {
        &self.sightings
    }

    /// The indexes of the masks that no record has had.
    pub(super) fn unmatched_masks(&self, plan: &Plan) -> Vec<usize> {
        let indexes = self.sought.iter().map(|it| it.index);
        indexes
            .filter(|it| plan.0.names[*it].is_mask && !self.sightings[*it].is_found())
            .collect()
    }
}
