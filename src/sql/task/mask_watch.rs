//! Looks for the names of `EXCLUDE` and `REPLACE` in the records, until each has been there once.

use crate::Plan;
use crate::expr::Leaf;
use crate::values::Value;

/// The index of each such mask, the slot in which it is sought, and the path from there.
#[derive(Debug)]
pub(super) struct MaskWatch(Vec<(usize, usize, Vec<String>)>);

impl MaskWatch {
    pub(super) fn new(plan: &Plan, stage: usize) -> MaskWatch {
        let mut sought = Vec::new();
        for (index, mask) in plan.0.masks.iter().enumerate() {
            for (_, path) in mask.places.iter().filter(|it| it.0 == stage) {
                if plan.0.options.is_optional(path, &mask.name) {
                    continue;
                }
                let leaf = path.first().cloned().map_or(Leaf::Object, Leaf::Field);
                // Without that leaf, nothing uses the `*`.
                let slot = plan.stages()[stage]
                    .leaves
                    .iter()
                    .position(|it| *it == leaf);
                sought
                    .extend(slot.map(|slot| (index, slot, path.iter().skip(1).cloned().collect())));
            }
        }
        MaskWatch(sought)
    }

    #[inline]
    pub(super) fn look(&mut self, plan: &Plan, row: &[Value<'_>]) {
        self.0.retain(|(index, slot, path)| {
            let object = path.iter().fold(row[*slot].view(), |it, name| {
                it.get(&Value::Text(name.into()))
            });
            match &plan.0.masks[*index].name {
                name if plan.is_exact(name) => !object.has_member(name),
                name => !object.has_member_like(name),
            }
        });
    }

    pub(super) fn unmatched(&self) -> impl Iterator<Item = usize> {
        self.0.iter().map(|it| it.0)
    }
}
