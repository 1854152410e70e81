//! What a backup asks of a cluster, and what a restore tells it. All goes over Kafka's protocol.

pub(crate) mod appends;
pub(crate) mod groups;
pub(crate) mod logs;
pub(crate) mod registry;
pub(crate) mod rights;
pub(crate) mod settings;
pub(crate) mod share_groups;
pub(crate) mod tenants;

use std::time::Duration;

use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_proto::recovery::InternalTopic;
use streambus_proto::tenant::{ALL_TENANTS_CLIENT, joined, split};

use crate::BackupError;

/// Begins the label of a restored topic. The backup's id follows, and then `until_ms`.
pub(crate) const RESTORE_LABEL: &str = "restore:";
/// Begins the label of a topic from tiered storage. The era of its folder follows.
pub(crate) const RECOVER_LABEL: &str = "recover:";
/// How long a call is tried again. Electing a new controller and then a leader takes far less.
const PATIENCE: Duration = Duration::from_mins(1);

/// The way to a cluster, as one user.
pub trait Connector: Sync {
    /// Opens a client with this id. The id decides which tenants an operator sees.
    ///
    /// # Errors
    /// [`BackupError::Connect`] or [`BackupError::Client`].
    fn connect(&self, client_id: &str) -> Result<Client, BackupError>;
}

/// A client that also sees the topics and users of tenants, if its user is an operator.
pub(crate) fn connect(connector: &dyn Connector) -> Result<Client, BackupError> {
    connect_as(connector, &format!("{ALL_TENANTS_CLIENT}-backup"))
}

pub(crate) fn connect_as(
    connector: &dyn Connector,
    client_id: &str,
) -> Result<Client, BackupError> {
    let mut client = connector.connect(client_id)?;
    client.set_patience(PATIENCE);
    Ok(client)
}

/// Whether the cluster has refused something, and would do so again.
pub(crate) fn is_final(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused { .. }) && !error.may_pass()
}

/// The tenant in the name of a topic or a user. `None` for the default tenant.
pub(crate) fn tenant_of(name: &str) -> Option<&str> {
    split(name).map(|(id, _)| id)
}

/// The name of a topic within its tenant.
pub(crate) fn own_name(name: &str) -> &str {
    split(name).map_or(name, |(_, own)| own)
}

/// Whether a topic holds the schemas of the cluster or of a tenant.
pub(crate) fn holds_schemas(topic: &str) -> bool {
    InternalTopic::named(topic) == Some(InternalTopic::SCHEMAS)
}

/// The topic with the schemas that the records of this one may name.
pub(crate) fn schemas_of(topic: &str) -> String {
    let name = InternalTopic::SCHEMAS.name();
    tenant_of(topic).map_or_else(|| name.to_owned(), |id| joined(id, name))
}

/// How a report names a group of a tenant, or of none.
pub(crate) fn group_name(tenant: Option<&str>, group: &str) -> String {
    tenant.map_or_else(|| group.to_owned(), |id| joined(id, group))
}
