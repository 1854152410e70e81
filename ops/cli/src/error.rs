//! The errors of commands, one line each.

use std::io;

use streambus_client::{
    blocking::TransportError, consumer::ConsumeError, error::ClientError, member::GroupError,
    producer::DeliveryError,
};
use streambus_proto::error_code::ErrorCode;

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

fn remedy(error: &ClientError) -> &'static str {
    match error {
        ClientError::Transport(TransportError::Connect { .. }) => {
            "; is the broker running there? `streambus start` starts one, --bootstrap names another"
        }
        ClientError::Transport(TransportError::Resolve { .. }) => "; see --bootstrap",
        ClientError::Transport(TransportError::Io(error))
            if error.kind() == io::ErrorKind::InvalidData =>
        {
            "; check ca_file and cert_file in the profile, and that the broker's certificate names this host"
        }
        ClientError::Refused { refusal, .. } | ClientError::Group(GroupError::Refused(refusal)) => {
            let message = refusal.message.as_deref().unwrap_or_default();
            if message.contains("acl explain") {
                ""
            } else {
                remedy_of(refusal.code)
            }
        }
        ClientError::Consume(ConsumeError::Refused(code))
        | ClientError::Delivery(DeliveryError::Refused(code)) => remedy_of(*code),
        _ => "",
    }
}

fn remedy_of(code: ErrorCode) -> &'static str {
    match code {
        ErrorCode::SecurityDisabled => "; ACLs need security.authorize = true on the nodes",
        ErrorCode::SaslAuthenticationFailed => "; check the profile; the node's log has the reason",
        ErrorCode::TopicAuthorizationFailed
        | ErrorCode::GroupAuthorizationFailed
        | ErrorCode::ClusterAuthorizationFailed
        | ErrorCode::TransactionalIdAuthorizationFailed => {
            "; the user lacks a right: the audit log names it, and an admin's `streambus acl explain` shows why"
        }
        _ => "",
    }
}
