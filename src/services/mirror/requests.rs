//! Small requests and clients that several modules need, for the source and for this cluster.

use std::sync::Arc;
use std::time::Duration;

use streambus_client::blocking::{Client, Offsets};
use streambus_client::consumer::Isolation;
use streambus_client::gathered::Gathered;
use streambus_client::mirror::ANSWER_BYTES_MAX;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::tenant::{ALL_TENANTS_CLIENT, joined};
pub(crate) use streambus_telemetry::now_ms;

use crate::error::{MirrorError, Result};

pub(crate) fn partitions_of(topic: &Topic) -> impl Iterator<Item = TopicPartition> + '_ {
    let name = |index: &i32| TopicPartition::new(Arc::clone(&topic.name), *index);
    topic.partitions.keys().map(name)
}

/// The high watermarks, from one attempt. A partition without a leader becomes a gap in the result.
pub(crate) fn available_high_watermarks(
    client: &mut Client,
    partitions: &[TopicPartition],
) -> Gathered<Offsets> {
    client.with_patience(Duration::ZERO, |client| {
        client.end_offsets(partitions, Isolation::ReadUncommitted)
    })
}

/// The log start offsets, from one attempt. A partition without a leader is left out.
pub(crate) fn available_log_starts(client: &mut Client, partitions: &[TopicPartition]) -> Offsets {
    let starts = client.with_patience(Duration::ZERO, |client| client.start_offsets(partitions));
    starts.partial().0
}

/// The client id with which an operator sees the topics of all tenants.
pub(crate) fn all_tenants_client_id() -> String {
    format!("{ALL_TENANTS_CLIENT}-mirror")
}

/// A client of the same user that also sees the topics of tenants, if that user is an operator.
pub(crate) fn all_tenants_client(client: &mut Client) -> Result<Client> {
    Ok(client.sibling(|config| {
        config.client_id = all_tenants_client_id();
        config.connection.frame_bytes_max = ANSWER_BYTES_MAX;
    })?)
}

/// A client of the same user that sees the groups, transactions and ACLs of one tenant.
pub(crate) fn tenant_client(client: &mut Client, id: &str) -> Result<Client> {
    Ok(client.sibling(|config| config.client_id = format!("{ALL_TENANTS_CLIENT}@{id}"))?)
}

/// `TENANT/NAME`, or just the name in the default tenant.
pub(crate) fn qualified_name(tenant: Option<&str>, name: &str) -> String {
    tenant.map_or_else(|| name.to_owned(), |id| joined(id, name))
}

/// Refuses a feature below a cluster version, because older nodes would silently ignore it.
pub(crate) fn require_version(client: &mut Client, version: i16, what: &str) -> Result<()> {
    if client.cluster_version()? >= Some(version) {
        return Ok(());
    }
    Err(MirrorError::Conflict(format!(
        "{what} needs cluster version {version}; run `streambus cluster upgrade finalize` once all nodes are upgraded"
    )))
}
