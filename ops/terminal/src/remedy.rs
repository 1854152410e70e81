//! What a person at a terminal can do about an error of the client.

use std::io;

use streambus_client::{
    blocking::TransportError, consumer::ConsumeError, error::ClientError, member::GroupError,
    producer::DeliveryError,
};
use streambus_proto::error_code::ErrorCode;

/// The advice that follows the error's own text. It may be empty.
pub fn remedy(error: &ClientError) -> &'static str {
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
