//! Informs waiting calls that their partition was dropped.
//!
//! The record of a truncation, a reset or a log start creates an unknown partition. A call may wait
//! before it appends this record. If the partition is dropped meanwhile, the call must fail.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::rc::Rc;

use streambus_proto::partition::PartitionKey;

use crate::error::StorageError;

/// The partitions that running calls watch. The calls for a partition share one flag, which a drop
/// sets. The last of them removes the entry.
#[derive(Default)]
pub(super) struct DropWatches(RefCell<BTreeMap<PartitionKey, Rc<Cell<bool>>>>);

impl DropWatches {
    /// Begins to watch a partition. It need not exist yet.
    pub(super) fn watch(&self, key: PartitionKey) -> DropWatch<'_> {
        DropWatch {
            all: self,
            key,
            is_dropped: Rc::clone(self.0.borrow_mut().entry(key).or_default()),
        }
    }

    /// Called when a partition is dropped. Later watches are for a new partition with this key.
    pub(super) fn dropped(&self, key: PartitionKey) {
        if let Some(is_dropped) = self.0.borrow_mut().remove(&key) {
            is_dropped.set(true);
        }
    }
}

/// Watches one partition for one call.
pub(super) struct DropWatch<'a> {
    all: &'a DropWatches,
    key: PartitionKey,
    is_dropped: Rc<Cell<bool>>,
}

impl DropWatch<'_> {
    /// Fails if the partition was dropped since the watch began, also if it exists again.
    pub(super) fn check(&self) -> Result<(), StorageError> {
        if self.is_dropped.get() {
            return Err(StorageError::UnknownPartition(self.key));
        }
        Ok(())
    }
}

impl Drop for DropWatch<'_> {
    fn drop(&mut self) {
        // The map has one reference, and this watch has the other.
        if !self.is_dropped.get() && Rc::strong_count(&self.is_dropped) == 2 {
            self.all.0.borrow_mut().remove(&self.key);
        }
    }
}
