//! The partitions of a lane, by key and by slot.

use std::collections::{BTreeSet, VecDeque};

use streambus_proto::partition::PartitionKey;

use crate::key::PartitionMap;
use crate::partition::Partition;

/// The partitions of a lane.
///
/// Each partition has a slot, which is its index in a list. Batches, commits and memtables refer to
/// it by its slot. So the slot of a dropped partition stays empty until the memtables that may
/// refer to it are flushed.
#[derive(Default)]
pub(super) struct Partitions {
    slots: Vec<Option<Box<Partition>>>,
    by_key: PartitionMap<usize>,
    free: Vec<usize>,
    /// The slots of dropped partitions, each with the last memtable that may refer to it. In the
    /// order of these memtables.
    retired: VecDeque<(u64, usize)>,
    /// The partitions that ask for key filters without compaction, even before they exist.
    keyed: BTreeSet<PartitionKey>,
}

impl Partitions {
    pub(super) fn len(&self) -> usize {
        self.by_key.len()
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &Partition> {
        self.slots.iter().flatten().map(Box::as_ref)
    }

    pub(super) fn iter_mut(&mut self) -> impl Iterator<Item = &mut Partition> {
        self.slots.iter_mut().flatten().map(Box::as_mut)
    }

    pub(super) fn slot_of(&self, key: PartitionKey) -> Option<usize> {
        self.by_key.get(&key).copied()
    }

    pub(super) fn get(&self, key: PartitionKey) -> Option<&Partition> {
        self.in_slot(self.slot_of(key)?)
    }

    pub(super) fn get_mut(&mut self, key: PartitionKey) -> Option<&mut Partition> {
        self.in_slot_mut(self.slot_of(key)?)
    }

    /// The partition in a slot. `None` if it was dropped.
    pub(super) fn in_slot(&self, slot: usize) -> Option<&Partition> {
        self.slots.get(slot)?.as_deref()
    }

    /// The partition in a slot. `None` if it was dropped.
    pub(super) fn in_slot_mut(&mut self, slot: usize) -> Option<&mut Partition> {
        self.slots.get_mut(slot)?.as_deref_mut()
    }

    /// Returns the partition and its slot. Creates it if it is unknown: `sequence` is the number of
    /// the record that does this.
    pub(super) fn get_or_create(
        &mut self,
        key: PartitionKey,
        sequence: u64,
    ) -> (usize, &mut Partition) {
        let slot = match self.slot_of(key) {
            Some(slot) => slot,
            None => self.insert(Partition::new(key, sequence)),
        };
        (slot, self.in_slot_mut(slot).expect("known slot"))
    }

    /// Adds a partition, and returns its slot.
    ///
    /// # Panics
    /// If there is a partition with this key.
    pub(super) fn insert(&mut self, mut partition: Partition) -> usize {
        let key = partition.key;
        partition.keyed |= self.keyed.contains(&key);
        let slot = self.free.pop().unwrap_or(self.slots.len());
        if slot == self.slots.len() {
            self.slots.push(None);
        }
        let place = self.slots.get_mut(slot).expect("a free slot exists");
        assert!(place.is_none(), "slot {slot} is taken");
        *place = Some(Box::new(partition));
        let known = self.by_key.insert(key, slot);
        assert!(known.is_none(), "partition {key} was there already");
        slot
    }

    /// Decides whether the new tables of a partition get key filters.
    pub(super) fn set_keyed(&mut self, key: PartitionKey, keyed: bool) {
        if keyed {
            self.keyed.insert(key);
        } else {
            self.forget_keyed(key);
        }
        if let Some(partition) = self.get_mut(key) {
            partition.keyed = keyed;
        }
    }

    /// A later partition with this key begins without key filters.
    pub(super) fn forget_keyed(&mut self, key: PartitionKey) {
        self.keyed.remove(&key);
    }

    /// Removes a partition. `memtable` is the last one that may refer to its slot.
    pub(super) fn remove(&mut self, key: PartitionKey, memtable: u64) -> Option<Partition> {
        let slot = self.by_key.remove(&key)?;
        let partition = self.slots.get_mut(slot).and_then(Option::take);
        let in_order = self
            .retired
            .back()
            .is_none_or(|(last, _)| *last <= memtable);
        assert!(in_order, "slots retired out of order");
        self.retired.push_back((memtable, slot));
        Some(*partition.expect("a known partition is in its slot"))
    }

    /// Called when the memtables up to this one are flushed. The slots that only they referred to
    /// can be reused.
    pub(super) fn flushed(&mut self, memtable: u64) {
        while let Some((_, slot)) = self.retired.front().filter(|(last, _)| *last <= memtable) {
            self.free.push(*slot);
            self.retired.pop_front();
        }
    }
}
