//! Follows the source's ACLs. It removes only those that it has copied.

use std::collections::BTreeSet;

use streambus_proto::acl::{Acl, AclFilter, ResourceType};

use super::{Follower, Survey};
use crate::error::Result;
use crate::status;

/// The filter that selects just this ACL.
fn only(acl: &Acl) -> AclFilter {
    AclFilter {
        resource_type: acl.resource_type,
        name: Some(acl.name.clone()),
        pattern: acl.pattern,
        principal: Some(acl.principal.clone()),
        host: Some(acl.host.clone()),
        operation: acl.operation,
        permission: acl.permission,
    }
}

/// Names an ACL in the list of those that the link has copied.
fn key(acl: &Acl) -> String {
    let kinds = [
        acl.resource_type.code(),
        acl.pattern.code(),
        acl.operation.code(),
        acl.permission.code(),
    ];
    serde_json::json!([kinds, acl.name, acl.principal, acl.host]).to_string()
}

impl Follower {
    /// Returns notes.
    pub(super) fn follow_acls(&mut self, survey: &Survey) -> Result<Vec<String>> {
        let all = self.source.client()?.describe_acls(&AclFilter::default())?;
        let is_wanted = |acl: &&Acl| match acl.resource_type {
            ResourceType::Topic => survey.topics.iter().any(|topic| acl.covers(&topic.name)),
            ResourceType::Group | ResourceType::TransactionalId => true,
            ResourceType::Subject => self.link.settings.schemas,
            // Who administers this cluster is not for the source to say.
            _ => false,
        };
        let (wanted, refused): (Vec<&Acl>, Vec<&Acl>) = all
            .iter()
            .filter(is_wanted)
            .partition(|acl| acl.check().is_ok());
        let (local, record) = (self.local.client()?, format!("{}/acls", self.link.name));
        let own: BTreeSet<Acl> = local
            .describe_acls(&AclFilter::default())?
            .into_iter()
            .collect();
        let before: BTreeSet<String> = status::read(local, &record)?.unwrap_or_default();
        let at_source: BTreeSet<String> = all.iter().map(key).collect();
        let is_revoked = |acl: &&Acl| before.contains(&key(acl)) && !at_source.contains(&key(acl));
        let revoked: Vec<AclFilter> = own.iter().filter(is_revoked).map(only).collect();
        if !revoked.is_empty() {
            local.delete_acls(&revoked)?;
        }
        let new: Vec<Acl> = wanted
            .into_iter()
            .filter(|acl| !own.contains(acl))
            .cloned()
            .collect();
        let kept = before.intersection(&at_source).cloned();
        let after: BTreeSet<String> = kept.chain(new.iter().map(key)).collect();
        // The list comes first. After a crash it may name an ACL too many, but never one too few.
        if after != before {
            status::write(local, &record, &after)?;
        }
        local.create_acls(&new)?;
        let note = |acl: &Acl| Some(format!("an ACL is left out: {}", acl.check().err()?));
        Ok(refused.into_iter().filter_map(note).collect())
    }
}
