//! Why work with the store has failed.

use std::fmt::Display;
use std::io::{self, ErrorKind};
use std::rc::Rc;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;

/// The kinds of failure. The first variants are in the order of the labels of the error metric.
/// The last variants have no label, because they are not errors of the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FailureCause {
    /// The store has not answered, or has answered with an error that may pass.
    Unreachable,
    /// A file does not exist.
    Missing,
    /// A file does not have the bytes that were written.
    Damaged,
    /// A file needs an encryption key that the node lacks.
    Key,
    /// The node has no store, or its store is not the one of this cluster.
    WrongStore,
    /// The leader can't read what it should upload.
    Disk,
    /// The caller does not wait any longer.
    TimedOut,
    /// The leader, the head or the log start has changed.
    Outdated,
    /// The store has another history than the disks, or another cluster may hold it.
    Conflict,
}

/// A failure with its message for operators. The code that detects it logs and counts it, with
/// `Bucket::report`. Callers only pass it on.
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

    /// Whether the file is missing or damaged, so that a retry will not help.
    pub(super) fn is_loss(&self) -> bool {
        matches!(self.cause, FailureCause::Missing | FailureCause::Damaged)
    }

    /// Whether the file is lost, or needs a key that the node lacks.
    pub(super) fn concerns_the_file(&self) -> bool {
        self.is_loss() || self.cause == FailureCause::Key
    }
}

/// Clients retry after each of these codes. After `OFFSET_OUT_OF_RANGE` they would skip records.
impl From<TierFailure> for ErrorCode {
    fn from(failure: TierFailure) -> ErrorCode {
        if planted::on("tier-skips-what-is-missing") {
            return ErrorCode::OffsetOutOfRange;
        }
        match failure.cause {
            FailureCause::TimedOut => ErrorCode::RequestTimedOut,
            FailureCause::Outdated => ErrorCode::OffsetNotAvailable,
            _ => ErrorCode::KafkaStorageError,
        }
    }
}
