//! The rights on topics that a restore needs.
//!
//! `alter` on the cluster is enough to create the topics. A user who may not see them would then
//! wait for their leaders without end, and leave them empty and read-only.

use streambus_client::blocking::{Client, RightQuery};
use streambus_proto::acl::{AclOperation, ResourceType};

use super::plan::{OWN_TOPICS, Target};
use crate::BackupError;
use crate::cluster::tenant_of;

/// A topic gets the defaults that it had, and the end of the restore, as settings.
const NEEDED: [AclOperation; 3] = [
    AclOperation::Write,
    AclOperation::DescribeConfigs,
    AclOperation::AlterConfigs,
];

/// Refuses a restore if the user may not fill one of its topics.
pub(super) fn require_rights(
    client: &mut Client,
    targets: &[Target<'_>],
) -> Result<(), BackupError> {
    let names = targets.iter().map(|target| &*target.name);
    // No ACL decides about the topics of tenants, and a restore may leave out the cluster's own.
    for name in names.filter(|name| tenant_of(name).is_none() && !OWN_TOPICS.contains(name)) {
        for operation in NEEDED {
            if lacks(client, operation, name)? {
                return Err(BackupError::Invalid(format!(
                    "the user may not {} topic {name}, so nothing was restored; allow write, describe-configs and alter-configs on each topic to restore",
                    operation.as_str()
                )));
            }
        }
    }
    Ok(())
}

/// Refuses a restore if the user may not create a view of a topic that it restores.
pub(super) fn require_base(client: &mut Client, view: &str, base: &str) -> Result<(), BackupError> {
    if tenant_of(base).is_none() && lacks(client, AclOperation::Read, base)? {
        return Err(BackupError::Invalid(format!(
            "the user may not read topic {base}, so nothing was restored; its view {view} needs that"
        )));
    }
    Ok(())
}

fn lacks(client: &mut Client, operation: AclOperation, topic: &str) -> Result<bool, BackupError> {
    let decision = client.check_right(RightQuery {
        operation,
        resource_type: ResourceType::Topic,
        name: topic,
        is_quiet: true,
        change: None,
    })?;
    Ok(!decision.is_allowed && decision.protection.is_none())
}
