//! Users, ACLs and quotas.

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_proto::acl::{Acl, AclFilter, AclOperation, PatternType, Permission, ResourceType};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::alter_client_quotas_request::{EntityData, EntryData, OpData};
use streambus_proto::messages::import_credentials_request::ImportedCredential;
use streambus_proto::messages::{
    AlterClientQuotasRequest, DescribeClientQuotasRequest, ExportCredentialsRequest,
    ImportCredentialsRequest,
};

use super::{check, code_of, patiently};
use crate::manifest::{SavedAcl, SavedCredential, SavedQuota, SavedUser};

/// All users with their stored credentials. Only a super user gets them.
pub(crate) fn users(client: &mut Client) -> Result<Vec<SavedUser>, ClientError> {
    let mut users: Vec<SavedUser> = Vec::new();
    loop {
        let after = users
            .last()
            .map(|user| user.name.clone())
            .unwrap_or_default();
        let request = ExportCredentialsRequest {
            after: after.as_str().into(),
        };
        let reply = patiently(client, |client| client.call(None, &request))?;
        let answer = reply.read()?;
        check("users", answer.error_code, answer.error_message.as_deref())?;
        for user in &answer.users {
            let credentials = user.credentials.iter().map(|one| SavedCredential {
                mechanism: one.mechanism,
                iterations: one.iterations,
                salt: BASE64_STANDARD.encode(&one.salt),
                stored_key: BASE64_STANDARD.encode(&one.stored_key),
                server_key: BASE64_STANDARD.encode(&one.server_key),
            });
            users.push(SavedUser {
                credentials: credentials.collect(),
                name: user.name.into_owned(),
            });
        }
        if !answer.has_more || users.last().is_none_or(|last| last.name <= after) {
            return Ok(users);
        }
    }
}

/// Creates the users that the cluster lacks. Returns their count.
pub(crate) fn add_users(client: &mut Client, users: &[SavedUser]) -> Result<usize, ClientError> {
    if users.is_empty() {
        return Ok(0);
    }
    let (present, mut count) = (client.describe_users()?, 0);
    let is_missing = |user: &&SavedUser| {
        present
            .binary_search_by(|one| one.name.cmp(&user.name))
            .is_err()
    };
    for user in users.iter().filter(is_missing) {
        // The broker refuses the empty bytes of what is no Base64.
        let bytes = |text: &str| BASE64_STANDARD.decode(text).unwrap_or_default();
        let credentials = user.credentials.iter().map(|one| ImportedCredential {
            mechanism: one.mechanism,
            iterations: one.iterations,
            salt: bytes(&one.salt).into(),
            stored_key: bytes(&one.stored_key).into(),
            server_key: bytes(&one.server_key).into(),
        });
        let request = ImportCredentialsRequest {
            name: user.name.as_str().into(),
            credentials: credentials.collect(),
        };
        patiently(client, |client| {
            let reply = client.call(None, &request)?;
            let answer = reply.read()?;
            check(
                &format!("user {:?}", user.name),
                answer.error_code,
                answer.error_message.as_deref(),
            )
        })?;
        count += 1;
    }
    Ok(count)
}

/// All ACLs. A cluster that checks none shows none.
pub(crate) fn acls(client: &mut Client) -> Result<Vec<SavedAcl>, ClientError> {
    let acls = match client.describe_acls(&AclFilter::default()) {
        Err(error) if code_of(&error) == Some(ErrorCode::SecurityDisabled) => Vec::new(),
        acls => acls?,
    };
    let saved = acls.into_iter().map(|acl| SavedAcl {
        resource_type: acl.resource_type.code(),
        name: acl.name,
        pattern: acl.pattern.code(),
        principal: acl.principal,
        host: acl.host,
        operation: acl.operation.code(),
        permission: acl.permission.code(),
    });
    Ok(saved.collect())
}

/// Creates ACLs, those that deny first: a restore that stops halfway must not allow too much.
pub(crate) fn add_acls(client: &mut Client, saved: &[SavedAcl]) -> Result<usize, ClientError> {
    let acls = saved.iter().map(|acl| Acl {
        resource_type: ResourceType::from_code(acl.resource_type),
        name: acl.name.clone(),
        pattern: PatternType::from_code(acl.pattern),
        principal: acl.principal.clone(),
        host: acl.host.clone(),
        operation: AclOperation::from_code(acl.operation),
        permission: Permission::from_code(acl.permission),
    });
    let (denying, allowing): (Vec<_>, Vec<_>) =
        acls.partition(|acl| acl.permission == Permission::Deny);
    client.create_acls(&denying)?;
    client.create_acls(&allowing)?;
    Ok(saved.len())
}

/// All quotas.
pub(crate) fn quotas(client: &mut Client) -> Result<Vec<SavedQuota>, ClientError> {
    let request = DescribeClientQuotasRequest::default();
    let reply = patiently(client, |client| client.call(None, &request))?;
    let answer = reply.read()?;
    check("quotas", answer.error_code, answer.error_message.as_deref())?;
    let saved = answer.entries.iter().flatten().map(|entry| {
        let entity = entry.entity.iter().map(|one| {
            (
                one.entity_type.into_owned(),
                one.entity_name.map(Into::into),
            )
        });
        SavedQuota {
            entity: entity.collect(),
            values: entry
                .values
                .iter()
                .map(|one| (one.key.into_owned(), one.value))
                .collect(),
        }
    });
    Ok(saved.collect())
}

/// Sets the quotas of the entities that have none. Returns their count.
pub(crate) fn add_quotas(client: &mut Client, saved: &[SavedQuota]) -> Result<usize, ClientError> {
    if saved.is_empty() {
        return Ok(0);
    }
    let present: std::collections::BTreeSet<_> =
        quotas(client)?.into_iter().map(|one| one.entity).collect();
    let mut count = 0;
    for quota in saved.iter().filter(|one| !present.contains(&one.entity)) {
        let entity = quota.entity.iter().map(|(kind, name)| EntityData {
            entity_type: kind.as_str().into(),
            entity_name: name.as_deref().map(Into::into),
        });
        let ops = quota.values.iter().map(|(key, value)| OpData {
            key: key.as_str().into(),
            value: *value,
            remove: false,
        });
        let entry = EntryData {
            entity: entity.collect(),
            ops: ops.collect(),
        };
        let request = AlterClientQuotasRequest {
            entries: vec![entry].into(),
            validate_only: false,
        };
        patiently(client, |client| {
            for result in &client.call(None, &request)?.read()?.entries {
                check("quotas", result.error_code, result.error_message.as_deref())?;
            }
            Ok(())
        })?;
        count += 1;
    }
    Ok(count)
}
