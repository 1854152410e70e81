//! The errors of a measurement, one line each.

use std::fmt::Display;

use serde::{Deserialize, Serialize};
use streambus_client::error::ClientError;
use streambus_operations::OperationError;
use streambus_terminal::profile::ProfileError;
use streambus_terminal::remedy::{remedy, worded};

/// Why there is no result. Agents send it as it is.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
pub(crate) enum PerfError {
    /// The arguments cannot be carried out. The exit code is 2.
    #[error("{0}")]
    Usage(String),
    /// The broker lost, doubled, reordered or changed a record. The report says so.
    #[error("{0}")]
    Void(String),
    /// The broker or the machine did not allow the measurement.
    #[error("{0}")]
    Failed(String),
    /// A signal, or the failure of another thread, ended the measurement.
    #[error("interrupted")]
    Interrupted,
}

impl From<ClientError> for PerfError {
    fn from(error: ClientError) -> Self {
        PerfError::Failed(format!("{error}{}", remedy(&error)))
    }
}

impl From<OperationError> for PerfError {
    fn from(error: OperationError) -> Self {
        match error.cause {
            Some(cause) => (*cause).into(),
            None => PerfError::Failed(worded(&error)),
        }
    }
}

impl From<ProfileError> for PerfError {
    fn from(error: ProfileError) -> Self {
        PerfError::Failed(error.to_string())
    }
}

/// Turns any error into [`PerfError::Failed`].
pub(crate) trait Context<T> {
    /// `what` completes "cannot …".
    fn cannot(self, what: impl Display) -> Result<T, PerfError>;
}

impl<T, E: Display> Context<T> for Result<T, E> {
    fn cannot(self, what: impl Display) -> Result<T, PerfError> {
        self.map_err(|error| PerfError::Failed(format!("cannot {what}: {error}")))
    }
}
