//! What a person at a terminal can do about an error.

use std::io;

use streambus_client::blocking::TransportError;
use streambus_client::consumer::ConsumeError;
use streambus_client::error::ClientError;
use streambus_client::member::GroupError;
use streambus_client::producer::DeliveryError;
use streambus_operations::{ErrorKind, Field, Hint, OperationError};
use streambus_proto::error_code::ErrorCode;

/// An operation's error, with the flags and commands that it is about.
pub fn worded(error: &OperationError) -> String {
    error.worded(flag, hint) + error.cause.as_deref().map_or("", remedy)
}

fn flag(field: Field) -> &'static str {
    match field {
        Field::ReplicationFactor => "--replication-factor",
        Field::Brokers => "--to",
    }
}

fn hint(hint: &Hint) -> String {
    match hint {
        Hint::Health => "see `streambus cluster health`".to_owned(),
        Hint::ListNodes => "`streambus node list` shows the nodes".to_owned(),
        Hint::DescribeNode(node) => format!("see `streambus node describe {node}`"),
        Hint::ForceRemoval(node) => format!(
            "if the node is gone for good, `streambus cluster remove {node} --force` gives its records up"
        ),
        Hint::BrokersOfNodes => {
            "--to takes broker ids, --to-node and --to-nodes take node numbers".to_owned()
        }
        Hint::CreateTopic(name) => format!(
            "`streambus topic list` shows those that do, `streambus topic create {name}` makes it"
        ),
        Hint::LowerReplicas(name) => format!(
            "or lower the replicas with `streambus topic alter {name} --replication-factor`"
        ),
        Hint::AlterTopic => "`streambus topic alter` sets it".to_owned(),
        Hint::ListGroups => "`streambus group list` shows those that do".to_owned(),
        Hint::DescribeGroup(id) => format!("`streambus group describe {id}` shows them"),
        Hint::NameTopics => "name a --topic".to_owned(),
        Hint::ListTransactions => "`streambus transaction list` shows those that do".to_owned(),
        Hint::DescribeTransaction(id) => format!("`streambus transaction describe {id}` shows it"),
        Hint::FindHanging(name) => {
            format!("`streambus transaction find-hanging {name}` shows those that hang")
        }
        Hint::ListUsers => "`streambus user list` shows those that do".to_owned(),
        Hint::ListQuotas => "`streambus quota list` shows all".to_owned(),
        Hint::NameHolder => {
            "give --user, --default-user, --client-id or --default-client-id; or --ip or --default-ip".to_owned()
        }
        Hint::ShowFile => "`streambus config show` on a node shows it".to_owned(),
        Hint::ExplainAcls => "an admin's `streambus acl explain` shows why".to_owned(),
        Hint::AllowDeleted => "begin later, or add --allow-deleted to read the rest".to_owned(),
        Hint::NameTimeUnit => "give its unit with --time-unit: s, ms, us or ns".to_owned(),
    }
}

/// The advice that follows the error's own text. It may be empty.
pub fn remedy(error: &ClientError) -> &'static str {
    match error {
        // No node has seen this login, and the error has its remedy.
        _ if error.lacks_ticket() => "",
        ClientError::Unsupported(api) if matches!(api.api_key, 76..=79 | 90..=92) => {
            "; share groups need Kafka 4.2"
        }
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
            // A broker that explains a denial or an outage also says what to do.
            let is_denial = ErrorKind::of_code(refusal.code) == ErrorKind::Forbidden;
            if (is_denial || error.may_pass()) && refusal.message.is_some() {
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
        ErrorCode::NotCoordinator
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::CoordinatorLoadInProgress => {
            "; the coordinator is moving or its node is down: check `streambus cluster health`, and try again"
        }
        ErrorCode::NotLeaderOrFollower | ErrorCode::LeaderNotAvailable => {
            "; the leader is moving or its node is down: check `streambus cluster health`, and try again"
        }
        ErrorCode::KafkaStorageError => {
            "; a disk or the store of a tiered topic fails: check `streambus disk list` and `streambus tier status`"
        }
        _ => "",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bare_code_of_a_failover_is_explained() {
        for (code, subject) in [
            (ErrorCode::NotCoordinator, "the coordinator"),
            (ErrorCode::CoordinatorNotAvailable, "the coordinator"),
            (ErrorCode::CoordinatorLoadInProgress, "the coordinator"),
            (ErrorCode::NotLeaderOrFollower, "the leader"),
            (ErrorCode::LeaderNotAvailable, "the leader"),
        ] {
            let bare = ClientError::check("orders", code as i16, None).unwrap_err();
            assert!(remedy(&bare).contains(subject), "{code}");
            let explained = ClientError::refused("orders", code, "node 2 is down; start it");
            assert_eq!(remedy(&explained), "", "{code}");
        }
    }
}
