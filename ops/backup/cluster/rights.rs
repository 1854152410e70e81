//! Users, ACLs and quotas.

use std::collections::BTreeMap;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use streambus_client::blocking::{Client, StoredCredential};
use streambus_client::error::ClientError;
use streambus_proto::acl::{
    Acl, AclFilter, AclOperation, PatternType, Permission, ResourceType, WILDCARD,
};
use streambus_proto::error_code::ErrorCode;

use super::is_final;
use crate::manifest::{SavedAcl, SavedCredential, SavedQuota, SavedUser};

/// All users with their stored credentials. Only a super user gets them.
pub(crate) fn users(client: &mut Client) -> Result<Vec<SavedUser>, ClientError> {
    let users = client
        .export_credentials()?
        .into_iter()
        .map(|(name, credentials)| {
            let credentials = credentials.iter().map(|one| SavedCredential {
                mechanism: one.mechanism,
                iterations: one.iterations,
                salt: BASE64_STANDARD.encode(&one.salt),
                stored_key: BASE64_STANDARD.encode(&one.stored_key),
                server_key: BASE64_STANDARD.encode(&one.server_key),
            });
            SavedUser {
                name,
                credentials: credentials.collect(),
            }
        });
    Ok(users.collect())
}

/// Creates the users that the cluster lacks. Returns their count.
pub(crate) fn add_users(client: &mut Client, users: &[SavedUser]) -> Result<usize, ClientError> {
    if users.is_empty() {
        return Ok(0);
    }
    let present = client.describe_users()?;
    let mut count = 0;
    let is_missing = |user: &&SavedUser| {
        present
            .binary_search_by(|one| one.name.cmp(&user.name))
            .is_err()
    };
    for user in users.iter().filter(is_missing) {
        // The broker refuses the empty bytes of what is no Base64.
        let bytes = |text: &str| BASE64_STANDARD.decode(text).unwrap_or_default();
        let credentials = user.credentials.iter().map(|one| StoredCredential {
            mechanism: one.mechanism,
            iterations: one.iterations,
            salt: bytes(&one.salt),
            stored_key: bytes(&one.stored_key),
            server_key: bytes(&one.server_key),
        });
        client.import_credentials(&user.name, &credentials.collect::<Vec<_>>())?;
        count += 1;
    }
    Ok(count)
}

/// All ACLs. A cluster that checks none shows none.
pub(crate) fn acls(client: &mut Client) -> Result<Vec<SavedAcl>, ClientError> {
    let acls = match client.describe_acls(&AclFilter::default()) {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
        acls => acls?,
    };
    Ok(acls.into_iter().map(saved_acl).collect())
}

pub(crate) fn saved_acl(acl: Acl) -> SavedAcl {
    SavedAcl {
        resource_type: acl.resource_type.code(),
        name: acl.name,
        pattern: acl.pattern.code(),
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation.code(),
        permission: acl.permission.code(),
    }
}

/// The same rule for one name alone.
pub(crate) fn narrowed(acl: &Acl, name: &str) -> Acl {
    Acl {
        name: name.to_owned(),
        pattern: PatternType::Literal,
        ..acl.clone()
    }
}

/// ACLs by name. A cluster may have 250,000, so no search reads them all.
pub(crate) struct AclSet(BTreeMap<String, Vec<Acl>>);

impl AclSet {
    pub(crate) fn new(acls: &[SavedAcl]) -> AclSet {
        let mut by_name = BTreeMap::<_, Vec<_>>::new();
        for acl in acls {
            by_name
                .entry(acl.name.clone())
                .or_default()
                .push(acl_of(acl));
        }
        AclSet(by_name)
    }

    fn covering<'a>(&'a self, kind: ResourceType, name: &'a str) -> impl Iterator<Item = &'a Acl> {
        let prefixes = (1..=name.len()).filter_map(|end| name.get(..end));
        let named = prefixes.chain([WILDCARD]).filter_map(|it| self.0.get(it));
        named
            .flatten()
            .filter(move |acl| acl.resource_type == kind && acl.covers(name))
    }

    /// Those that say something about a topic.
    pub(crate) fn of_topic<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Acl> {
        self.covering(ResourceType::Topic, name)
    }

    /// Whether it has this ACL, or the same rule for more names.
    pub(crate) fn implies(&self, acl: &Acl) -> bool {
        let mut covering = self.covering(acl.resource_type, &acl.name);
        covering.any(|own| own == acl || narrowed(own, &acl.name) == *acl)
    }
}

pub(crate) fn checks_no_acls(client: &mut Client) -> bool {
    client
        .describe_acls(&AclFilter::default())
        .is_err_and(|error| error.code() == Some(ErrorCode::SecurityDisabled))
}

pub(crate) fn acl_of(acl: &SavedAcl) -> Acl {
    Acl {
        resource_type: ResourceType::from_code(acl.resource_type),
        name: acl.name.clone(),
        pattern: PatternType::from_code(acl.pattern),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: AclOperation::from_code(acl.operation),
        permission: Permission::from_code(acl.permission),
    }
}

/// Creates ACLs, those that deny first: a restore that stops halfway must not allow too much.
pub(crate) fn create_acls(client: &mut Client, acls: Vec<Acl>) -> Result<usize, ClientError> {
    let (denying, mut allowing): (Vec<_>, Vec<_>) = acls
        .into_iter()
        .partition(|acl| acl.permission == Permission::Deny);
    // Kafka has ACLs that this cluster refuses. They come last, and so keep no other out.
    allowing.sort_by_key(|acl| acl.check().is_err());
    client.create_acls(&denying)?;
    client.create_acls(&allowing)?;
    Ok(denying.len() + allowing.len())
}

pub(crate) fn add_acls(client: &mut Client, saved: &[SavedAcl]) -> Result<usize, ClientError> {
    create_acls(client, saved.iter().map(acl_of).collect())
}

/// All quotas.
pub(crate) fn quotas(client: &mut Client) -> Result<Vec<SavedQuota>, ClientError> {
    let all = client.client_quotas()?.into_iter();
    Ok(all
        .map(|(entity, values)| SavedQuota { entity, values })
        .collect())
}

/// Sets the quotas of the entities that have none. Returns their count.
pub(crate) fn add_quotas(client: &mut Client, saved: &[SavedQuota]) -> Result<usize, ClientError> {
    if saved.is_empty() {
        return Ok(0);
    }
    let present = client.client_quotas()?;
    let mut count = 0;
    let mut refused = None;
    for quota in saved
        .iter()
        .filter(|one| !present.contains_key(&one.entity))
    {
        let changes: Vec<_> = quota
            .values
            .iter()
            .map(|(key, value)| (&**key, Some(*value)))
            .collect();
        match client.retrying(|client| client.alter_client_quotas(&quota.entity, &changes, false)) {
            Ok(()) => count += 1,
            Err(error) if is_final(&error) => refused = refused.or(Some(error)),
            Err(error) => return Err(error),
        }
    }
    refused.map_or(Ok(count), Err)
}
