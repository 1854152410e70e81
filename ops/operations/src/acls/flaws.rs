//! Finds ACLs that match no request. Kafka's API stores them, and they look as if they worked.

use std::net::IpAddr;

use streambus_proto::acl::{
    Acl, AclFilter, AclOperation, Hosts, PatternType, Permission, ResourceType, USER_PREFIX,
    WILDCARD,
};
use streambus_proto::principal::Principal;
use streambus_proto::tenant::split;

use super::directory::NamePrefix;
use super::{Directory, ScopedAcl};
use crate::Result;

/// Kafka's limit for the name of a topic.
const TOPIC_BYTES_MAX: usize = 249;

/// Why an ACL matches no request, and what to write instead. `None` for an ACL that can match.
pub fn find_flaw(directory: &mut Directory<'_>, scoped: &ScopedAcl) -> Result<Option<String>> {
    let Some(user) = scoped.user() else {
        return Ok(Some(format!(
            "the principal {:?} would match nobody: write it as User:NAME",
            scoped.stored.principal
        )));
    };
    if let Some(flaw) = find_user_flaw(directory, &user)? {
        return Ok(Some(flaw));
    }
    let acl = &scoped.stored;
    if acl.permission == Permission::Deny
        && let Some(flaw) = find_denial_flaw(directory, &user)?
    {
        return Ok(Some(flaw));
    }
    let is_of_tenant = user.tenant().is_some() || directory.is_in_tenant();
    if is_of_tenant && acl.operation == AclOperation::ClusterAction {
        let flaw = "no user of a tenant gets cluster-action; choose another operation";
        return Ok(Some(flaw.to_owned()));
    }
    let mut name = acl.name.as_str();
    if acl.resource_type == ResourceType::Topic
        && let Some((id, own)) = split(name)
    {
        if is_of_tenant || !may_be_operator(directory, &user)? {
            return Ok(Some(format!(
                "the topic {name:?} would match nothing: only users who may alter the cluster see such names; for a user of the tenant {id}, name the topic {own:?}"
            )));
        }
        name = own;
    }
    Ok(find_rule_flaw(acl, name))
}

fn find_user_flaw(directory: &mut Directory<'_>, user: &Principal) -> Result<Option<String>> {
    let mut flaw = directory.find_repeated_tenant(user)?;
    if user.tenant().is_none()
        && let Some((id, _)) = split(user.name())
    {
        let name = user.name();
        match directory.find_prefix(id)? {
            NamePrefix::Tenant(_) => {
                return Ok(Some(format!(
                    "the user belongs to the tenant {id}, and this ACL to the default tenant; delete it, and create it again"
                )));
            }
            NamePrefix::DeletedTenant => {
                return Ok(Some(format!(
                    "the user {name:?} would match nobody: the tenant {id} was deleted; create the tenant before its ACLs"
                )));
            }
            NamePrefix::UnknownTenant if !has_realm(name) => {
                flaw = Some(format!(
                    "the user {name:?} would match nobody: there is no tenant {id}, and no user with that name; create one of them first"
                ));
            }
            NamePrefix::OwnTenant | NamePrefix::UnknownTenant | NamePrefix::Other => {}
        }
    }
    match flaw.or_else(|| find_name_flaw(user.name())) {
        // Kafka's API creates users of any name.
        Some(flaw) if !directory.has_user(user)? => Ok(Some(flaw)),
        _ => Ok(None),
    }
}

/// Whether a name ends like `kafka/host@REALM`. Such an ACL may come before Kerberos is turned on.
fn has_realm(name: &str) -> bool {
    let realm = name.rsplit_once('@').map(|(_, realm)| realm);
    realm.is_some_and(|realm| !realm.contains(char::is_lowercase))
}

/// No ACL is looked at for a user who needs none.
fn find_denial_flaw(directory: &mut Directory<'_>, user: &Principal) -> Result<Option<String>> {
    let remedy = if user.name() == WILDCARD {
        return Ok(None);
    } else if directory.is_tenant_admin(user) {
        "an admin of the tenant; first take the user from its admins"
    } else if directory.is_super_user(user)? {
        "a super user; first remove the user from security.super_users or security.admin_user"
    } else {
        return Ok(None);
    };
    let name = user.whole_name();
    Ok(Some(format!(
        "a denial for {name:?} would match no request: no ACL limits {remedy}"
    )))
}

/// Whether an ACL lets this user alter the cluster. Only such users see the topics of tenants.
fn may_be_operator(directory: &mut Directory<'_>, user: &Principal) -> Result<bool> {
    let grants = directory.client().describe_acls(&AclFilter {
        resource_type: ResourceType::Cluster,
        permission: Permission::Allow,
        ..AclFilter::default()
    })?;
    Ok(grants.iter().any(|acl| {
        let granted = acl.principal.strip_prefix(USER_PREFIX);
        matches!(acl.operation, AclOperation::Alter | AclOperation::All)
            && (user.name() == WILDCARD || [Some(user.name()), Some(WILDCARD)].contains(&granted))
    }))
}

/// What makes a user's name a slip of the keyboard.
fn find_name_flaw(name: &str) -> Option<String> {
    let is_invisible =
        |it: char| it.is_control() || matches!(it, '\u{200b}'..='\u{200f}' | '\u{feff}');
    let remedy = if name.is_empty() || name.to_lowercase().starts_with("user:") {
        "give a user's name, or *"
    } else if name.to_lowercase().starts_with("group:") {
        "an ACL is for a user, and there are no groups of users; name each user"
    } else if name.trim() != name || name.contains(is_invisible) {
        "remove the spaces around the name, and characters that do not show"
    } else if name.ends_with('*') && name != WILDCARD {
        "users have no prefixes; name each user, or * for all"
    } else if name.starts_with("*/") {
        "no ACL counts in all tenants; name each tenant"
    } else if has_spaced_subject(name) {
        "the subject of a certificate has no space after its commas"
    } else {
        return None;
    };
    Some(format!("the user {name:?} would match nobody: {remedy}"))
}

/// Whether a name is like `CN=a, O=b`, as OpenSSL and `keytool` print a subject.
fn has_spaced_subject(name: &str) -> bool {
    let is_attribute = |part: &str| {
        let kind = part.split_once('=').map(|(kind, _)| kind.trim_end());
        kind.is_some_and(|it| !it.is_empty() && it.bytes().all(|byte| byte.is_ascii_alphabetic()))
    };
    let mut commas = name.match_indices(", ").map(|(at, _)| at);
    is_attribute(name)
        && commas.any(|at| !name[..at].ends_with('\\') && is_attribute(&name[at + 2..]))
}

/// A flaw of the host, the operation or the resource. `name` is the resource's, without a tenant.
fn find_rule_flaw(acl: &Acl, name: &str) -> Option<String> {
    let kind = acl.resource_type;
    let is_prefix = acl.pattern == PatternType::Prefixed;
    // A listener takes `0.0.0.0` for every address, but no client comes from there.
    let is_unspecified = acl.host.parse().is_ok_and(|it: IpAddr| it.is_unspecified());
    if Hosts::parse(&acl.host).is_none() || is_unspecified {
        return Some(format!(
            "the host {:?} would match no client: give an IP address, a range such as 10.1.0.0/16, or *",
            acl.host
        ));
    }
    let known = operations_of(kind);
    if !known.contains(&acl.operation) {
        let known: Vec<_> = known.iter().map(|one| one.as_str()).collect();
        return Some(format!(
            "no request needs {} on a {}; use some of {}",
            acl.operation.as_str(),
            kind.as_str(),
            known.join(", ")
        ));
    }
    if name == WILDCARD && acl.name == WILDCARD && !is_prefix {
        return None;
    }
    if name.ends_with('*') {
        return Some(format!(
            "{:?} would match only names with a *: for a prefix, leave out the * and make the ACL a prefixed one; for all names, give * alone",
            acl.name
        ));
    }
    let is_topic_byte = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
    let is_topic = name.len() <= TOPIC_BYTES_MAX
        && name.bytes().all(is_topic_byte)
        && (is_prefix || !["", ".", ".."].contains(&name));
    let is_user = name.starts_with(USER_PREFIX) || is_prefix && USER_PREFIX.starts_with(name);
    let remedy = match kind {
        ResourceType::Topic if !is_topic => {
            "use up to 249 letters, digits, dots, _ and -, and one ACL for each topic"
        }
        ResourceType::User if !is_user => "write it as User:NAME",
        _ => return None,
    };
    let kind = kind.as_str();
    Some(format!("{:?} would match no {kind}: {remedy}", acl.name))
}

/// The operations with which an ACL for a kind of resource has an effect.
fn operations_of(kind: ResourceType) -> Vec<AclOperation> {
    let mut all = vec![AclOperation::All];
    all.extend(kind.operations());
    if kind == ResourceType::Cluster {
        // It allows deleting any topic, although Kafka does not list it.
        all.push(AclOperation::Delete);
    }
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_refused_only_if_it_is_a_slip() {
        for name in [
            "",
            "till ",
            " till",
            "till\u{a0}",
            "ti\u{200b}ll",
            "a\n",
            "User:a",
            "user:a",
            "Group:staff",
            "app-*",
            "*/till",
            "CN=a, O=b",
            "CN = a, O = b",
        ] {
            assert!(find_name_flaw(name).is_some(), "{name:?}");
        }
        for name in [
            "*",
            "till",
            "Ann Lee",
            "Lee, Ann",
            "CN=a,O=b",
            "CN=app,O=Acme\\, Inc.,C=US",
            "O=a\\, b=c",
            "CN=*.example.com",
            "kafka/host@REALM",
            "ü",
        ] {
            assert_eq!(find_name_flaw(name), None, "{name:?}");
        }
    }

    #[test]
    fn a_host_an_operation_or_a_resource_that_no_request_has_is_a_flaw() {
        let long = format!("*|read|topic|literal|{}", "x".repeat(250));
        for (rule, expected) in [
            ("*|read|topic|literal|a.b_c-D", ""),
            ("10.1.0.0/16|all|topic|literal|*", ""),
            ("::1|read|topic|prefixed|.", ""),
            ("*|read|group|literal|any name, at all", ""),
            ("*|create-tokens|user|literal|User:a", ""),
            ("*|create-tokens|user|prefixed|Us", ""),
            ("localhost|read|topic|literal|t", "no client"),
            ("10.0.0.1 |read|topic|literal|t", "no client"),
            ("0.0.0.0|read|topic|literal|t", "no client"),
            ("::|read|topic|literal|t", "no client"),
            ("0.0.0.0/0|read|topic|literal|t", ""),
            ("10.0.*|read|topic|literal|t", "no client"),
            ("*|write|group|literal|g", "no request needs write"),
            ("*|read|cluster|literal|kafka-cluster", "no request needs"),
            ("*|delete|cluster|literal|kafka-cluster", ""),
            ("*|read|topic|literal|t ", "no topic"),
            ("*|read|topic|literal|t,u", "no topic"),
            ("*|read|topic|literal|a*b", "no topic"),
            ("*|read|topic|literal|..", "no topic"),
            (&long, "no topic"),
            ("*|read|topic|literal|t-*", "only names with a *"),
            ("*|read|group|prefixed|*", "only names with a *"),
            ("*|create-tokens|user|literal|a", "no user"),
        ] {
            let parts: Vec<&str> = rule.split('|').collect();
            let acl = Acl {
                host: parts[0].to_owned(),
                operation: AclOperation::from_name(parts[1]).unwrap(),
                resource_type: ResourceType::from_name(parts[2]).unwrap(),
                pattern: PatternType::from_name(parts[3]).unwrap(),
                name: parts[4].to_owned(),
                principal: "User:a".to_owned(),
                permission: Permission::Deny,
            };
            let flaw = find_rule_flaw(&acl, &acl.name).unwrap_or_default();
            assert!(flaw.contains(expected), "{rule}: {flaw}");
            assert_eq!(flaw.is_empty(), expected.is_empty(), "{rule}: {flaw}");
        }
    }
}
