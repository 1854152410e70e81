//! How a caller follows work that takes long.

use crate::{Omission, RestoreFailure, Summary, Warning};

/// A long step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// Copies from the cluster, and counts offsets.
    BackingUp,
    /// Reads files, and counts bytes.
    Verifying,
    /// Copies to the cluster, and counts bytes.
    Restoring,
}

/// Takes the amounts that are done, from several threads. It is dropped when its stage ends.
pub type Advance = Box<dyn Fn(u64) + Sync>;

/// Hears of things as they happen. The result has the notes too, so `()` will do.
pub trait Observer: Sync {
    /// A stage begins, with about this much to do.
    fn stage(&self, _stage: Stage, _total: u64) -> Advance {
        Box::new(|_| ())
    }

    /// All checks have passed, and the restore of this backup begins to change the cluster.
    fn restoring(&self, _backup: &Summary) {}

    /// See [`Warning`].
    fn warning(&self, _warning: &Warning) {}

    /// See [`Omission`].
    fn omission(&self, _omission: &Omission) {}

    /// See [`RestoreFailure`].
    fn failure(&self, _failure: &RestoreFailure) {}
}

impl Observer for () {}
