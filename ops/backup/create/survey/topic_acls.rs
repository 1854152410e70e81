//! Gives a backup of chosen topics their ACLs, so that a restore can keep them closed.

use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_proto::recovery::InternalTopic;

use crate::cluster::rights::{self, AclSet};
use crate::cluster::{is_final, own_name, tenant_of, tenants};
use crate::manifest::{Contents, SavedAcl, SavedTopic};
use crate::{BackupError, Connector};

/// Saves each ACL of a topic under that topic's name alone.
pub(super) fn save(
    client: &mut Client,
    connector: &dyn Connector,
    contents: &mut Contents,
) -> Result<(), BackupError> {
    contents.acls = of_topics(client, None, &contents.topics)?;
    for tenant in &mut contents.tenants {
        let mut within = tenants::connect_within(connector, &tenant.id)?;
        tenant.acls = of_topics(&mut within, Some(&tenant.id), &contents.topics)?;
    }
    Ok(())
}

fn of_topics(
    client: &mut Client,
    tenant: Option<&str>,
    topics: &[SavedTopic],
) -> Result<Vec<SavedAcl>, ClientError> {
    let all = match rights::acls(client) {
        // The rights on its topics are enough for such a backup.
        Err(error) if is_final(&error) => return Ok(Vec::new()),
        acls => AclSet::new(&acls?),
    };
    // A wildcard opens no protected topic, and an ACL with its name would.
    let is_own = |name: &&String| tenant_of(name) == tenant && InternalTopic::named(name).is_none();
    let mut acls = Vec::new();
    for name in topics.iter().map(|it| &it.name).filter(is_own) {
        let name = own_name(name);
        acls.extend(all.of_topic(name).map(|acl| rights::narrowed(acl, name)));
    }
    acls.sort_unstable();
    acls.dedup();
    Ok(acls.into_iter().map(rights::saved_acl).collect())
}
