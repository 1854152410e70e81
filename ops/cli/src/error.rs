//! The errors of commands, one line each.

use std::io;

use streambus_client::error::ClientError;
use streambus_mirror::MirrorError;
use streambus_operations::OperationError;
use streambus_streams::QueryError;
use streambus_terminal::output::plain;
use streambus_terminal::profile::ProfileError;
use streambus_terminal::remedy::{remedy, worded};

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum CliError {
    /// The broker can't be reached, or refused the request.
    #[error("{error}{}", remedy(error))]
    Client {
        /// The client's error.
        #[from]
        error: ClientError,
    },
    /// The command's arguments cannot be carried out.
    #[error("{0}")]
    Refused(String),
    /// Standard input can't be read.
    #[error("cannot read standard input: {0}")]
    Input(io::Error),
    /// Signals can't be caught.
    #[error("cannot catch signals: {0}")]
    Signals(io::Error),
    /// Standard output can't be written.
    #[error("cannot write to standard output: {0}")]
    Output(io::Error),
}

impl CliError {
    /// A refusal with the message of another crate's error.
    pub(crate) fn refused(error: impl std::error::Error) -> CliError {
        CliError::Refused(error.to_string())
    }
}

impl From<MirrorError> for CliError {
    fn from(error: MirrorError) -> CliError {
        match error {
            MirrorError::Client(error) => error.into(),
            other => CliError::Refused(other.to_string()),
        }
    }
}

impl From<QueryError> for CliError {
    fn from(error: QueryError) -> CliError {
        CliError::Refused(plain(&error.message))
    }
}

impl From<ProfileError> for CliError {
    fn from(error: ProfileError) -> CliError {
        CliError::Refused(error.to_string())
    }
}

impl From<OperationError> for CliError {
    fn from(error: OperationError) -> CliError {
        match error.cause {
            Some(cause) => (*cause).into(),
            None => CliError::Refused(plain(&worded(&error))),
        }
    }
}
