//! Why work with the store has failed.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;

/// In the order of the metric's labels. The last ones are no errors of the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FailureCause {
    Unreachable,
    Missing,
    Damaged,
    Key,
    /// The node has no store, or not that of this cluster.
    Place,
    /// The leader can't read what it should upload.
    Disk,
    /// The caller does not wait any longer.
    Late,
    /// The leader, the head or the log start has changed.
    Outdated,
    /// The store has another history than the disks, or another cluster may hold it.
    Conflict,
}

/// Whoever meets the cause logs and counts it. Others pass it on.
#[derive(Debug, Clone, thiserror::Error)]
#[error("{message}")]
pub(crate) struct TierFailure {
    pub(super) cause: FailureCause,
    message: Rc<str>,
}

impl FailureCause {
    pub(super) fn because(self, message: impl Display) -> TierFailure {
        TierFailure {
            cause: self,
            message: message.to_string().into(),
        }
    }

    pub(super) fn of(error: &io::Error) -> FailureCause {
        match error.kind() {
            ErrorKind::NotFound => FailureCause::Missing,
            ErrorKind::InvalidData => FailureCause::Damaged,
            ErrorKind::PermissionDenied if error.raw_os_error().is_none() => FailureCause::Key,
            _ => FailureCause::Unreachable,
        }
    }
}

impl TierFailure {
    pub(super) fn outdated() -> TierFailure {
        FailureCause::Outdated.because("the partition has changed")
    }

    /// Whether another attempt will not bring the file.
    pub(super) fn is_loss(&self) -> bool {
        matches!(self.cause, FailureCause::Missing | FailureCause::Damaged)
    }

    /// Whether the file is lost, or needs a key that the node lacks.
    pub(super) fn concerns_the_file(&self) -> bool {
        self.is_loss() || self.cause == FailureCause::Key
    }
}

/// Clients try again after each of these. After `OFFSET_OUT_OF_RANGE` they would skip records.
impl From<TierFailure> for ErrorCode {
    fn from(failure: TierFailure) -> ErrorCode {
        if planted::on("tier-skips-what-is-missing") {
            return ErrorCode::OffsetOutOfRange;
        }
        match failure.cause {
            FailureCause::Late => ErrorCode::RequestTimedOut,
            FailureCause::Outdated => ErrorCode::OffsetNotAvailable,
            _ => ErrorCode::KafkaStorageError,
        }
    }
}
