//! Gives a backup of chosen topics their ACLs, so that a restore can keep them closed.

use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_proto::recovery::InternalTopic;

use crate::cluster::rights::{self, AclSet};
use crate::cluster::{is_final, own_name, tenant_of, tenants};
use crate::manifest::{Contents, SavedAcl};
use crate::{BackupError, Connector};

/// Saves each ACL of a topic under that topic's name alone. Returns whether the backup has them
/// all. Without `is_storable` it saves none.
pub(super) fn save(
    client: &mut Client,
    connector: &dyn Connector,
    contents: &mut Contents,
    is_storable: bool,
) -> Result<bool, BackupError> {
    let mut has_all = true;
    let mut stored = |found: Option<Vec<SavedAcl>>| {
        let kept = found.filter(|acls| is_storable || acls.is_empty());
        has_all &= kept.is_some();
        kept.unwrap_or_default()
    };
    let names: Vec<String> = contents.names().cloned().collect();
    contents.acls = stored(of_topics(client, None, &names)?);
    for tenant in &mut contents.tenants {
        let mut within = tenants::connect_within(connector, &tenant.id)?;
        tenant.acls = stored(of_topics(&mut within, Some(&tenant.id), &names)?);
    }
    Ok(has_all)
}

/// `None` if the user may not read them. The rights on its topics are enough for such a backup.
fn of_topics(
    client: &mut Client,
    tenant: Option<&str>,
    topics: &[String],
) -> Result<Option<Vec<SavedAcl>>, ClientError> {
    // A wildcard opens no protected topic, and an ACL with its name would.
    let is_own = |name: &&String| tenant_of(name) == tenant && InternalTopic::named(name).is_none();
    let names: Vec<_> = topics.iter().filter(is_own).collect();
    if names.is_empty() {
        return Ok(Some(Vec::new()));
    }
    let all = match rights::acls(client) {
        Err(error) if is_final(&error) => return Ok(None),
        acls => AclSet::new(&acls?),
    };
    let mut acls = Vec::new();
    for name in names {
        let name = own_name(name);
        acls.extend(all.of_topic(name).map(|acl| rights::narrowed(acl, name)));
    }
    acls.sort_unstable();
    acls.dedup();
    Ok(Some(acls.into_iter().map(rights::saved_acl).collect()))
}
