//! The states of a topic that takes part in a mirror, and the actions that change them.
//!
//! ```text
//! Create ─► Mirroring ◄─► Paused, Stopped ─Switch─► Switching ─► Writable ◄─► ReadOnly
//!               ▲                │                                  │            │
//!               └─── Cutting ◄───┴────────────── Cut ───────────────┴────────────┘
//! ```
//!
//! An ordinary topic has no state, and counts as `Writable`. `Switching` and `Cutting` end when
//! `SettleMirror` has succeeded on the leader of each partition.

use std::fmt;

use crate::ids::ProducerId;

/// An abort marker of this producer makes a partition forget all earlier producers. No cluster
/// gives the id out, and every client skips an abort marker.
pub const RESET_PRODUCER: ProducerId = ProducerId(i64::MAX);

/// What a topic accepts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorState {
    /// Only the batches of its source.
    Mirroring = 1,
    /// Nothing, because an operator says so.
    Paused = 2,
    /// Nothing, because it cannot follow its source. It has a reason.
    Stopped = 3,
    /// Nothing, while it becomes writable.
    Switching = 4,
    /// The batches of producers.
    Writable = 5,
    /// Only the markers of open transactions. It is a source whose mirror takes over.
    ReadOnly = 6,
    /// Nothing, while its replicas remove their ends. Then it is a mirror.
    Cutting = 7,
}

impl MirrorState {
    /// The state with this number.
    pub fn from_code(code: i8) -> Option<MirrorState> {
        use MirrorState::{Cutting, Mirroring, Paused, ReadOnly, Stopped, Switching, Writable};
        let all = [
            Mirroring, Paused, Stopped, Switching, Writable, ReadOnly, Cutting,
        ];
        all.into_iter().find(|one| *one as i8 == code)
    }

    /// Its name for people and in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            MirrorState::Mirroring => "mirroring",
            MirrorState::Paused => "paused",
            MirrorState::Stopped => "stopped",
            MirrorState::Switching => "switching",
            MirrorState::Writable => "writable",
            MirrorState::ReadOnly => "read-only",
            MirrorState::Cutting => "cutting",
        }
    }

    /// Whether the topic's records come from a source, and not from producers.
    pub fn is_mirror(self) -> bool {
        !matches!(self, MirrorState::Writable | MirrorState::ReadOnly)
    }

    /// Whether the state ends by `SettleMirror`.
    pub fn is_unsettled(self) -> bool {
        matches!(self, MirrorState::Switching | MirrorState::Cutting)
    }
}

impl fmt::Display for MirrorState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// What `AlterMirrorTopic` does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MirrorAction {
    /// Creates a topic that is mirroring.
    Create = 1,
    /// Lets a paused or stopped topic mirror again.
    Resume = 2,
    /// Pauses a topic that is mirroring. A stopped one stays stopped.
    Pause = 3,
    /// Stops a mirror, with a reason.
    Stop = 4,
    /// Begins to make a mirror writable.
    Switch = 5,
    /// Makes a writable topic read-only.
    Freeze = 6,
    /// Undoes `Freeze`.
    Unfreeze = 7,
    /// Begins to cut each partition at an offset, and to make the topic a mirror.
    Cut = 8,
}

impl MirrorAction {
    /// The action with this number.
    pub fn from_code(code: i8) -> Option<MirrorAction> {
        use MirrorAction::{Create, Cut, Freeze, Pause, Resume, Stop, Switch, Unfreeze};
        let all = [Create, Resume, Pause, Stop, Switch, Freeze, Unfreeze, Cut];
        all.into_iter().find(|one| *one as i8 == code)
    }
}
