//! From flags to the ACLs that they mean.

use streambus_proto::acl::{
    Acl, AclFilter, AclOperation, CLUSTER_NAME, PatternType, Permission, ResourceType, USER_PREFIX,
    WILDCARD,
};

pub(super) type Resource<'a> = (ResourceType, &'a str);

/// The shortcuts for the usual clients.
#[derive(Clone, Copy, Default)]
pub(super) struct Roles {
    pub(super) produces: bool,
    pub(super) consumes: bool,
}

impl Roles {
    /// What these clients do with a kind of resource. Each of these implies the right to describe.
    pub(super) fn operations(self, kind: ResourceType) -> Vec<AclOperation> {
        // A serializer registers its schema, or looks it up.
        let is_subject = kind == ResourceType::Subject;
        let writes =
            self.produces && [ResourceType::Topic, ResourceType::TransactionalId].contains(&kind);
        let reads = self.consumes && [ResourceType::Topic, ResourceType::Group].contains(&kind);
        let all = [
            (writes || (is_subject && self.produces)).then_some(AclOperation::Write),
            (reads || (is_subject && (self.produces || self.consumes)))
                .then_some(AclOperation::Read),
        ];
        all.into_iter().flatten().collect()
    }
}

/// The flags that `create`, `list` and `delete` share.
#[derive(Default)]
pub(super) struct Selection<'a> {
    pub(super) users: &'a [String],
    pub(super) hosts: &'a [String],
    pub(super) resources: Vec<Resource<'a>>,
    pub(super) operations: Vec<AclOperation>,
    pub(super) roles: Roles,
    pub(super) is_prefix: bool,
    pub(super) denies: bool,
}

/// Reads names of operations with commas between them.
pub(super) fn operations(text: &str) -> Result<Vec<AclOperation>, String> {
    let one = |name: &str| {
        let known: Vec<_> = AclOperation::ALL.iter().map(|one| one.as_str()).collect();
        AclOperation::from_name(name.trim())
            .ok_or_else(|| format!("expected some of {}", known.join(", ")))
    };
    text.split(',').map(one).collect()
}

/// The name of a user as a resource. Kafka spells it as a principal.
#[expect(clippy::unnecessary_wraps, reason = "argh asks for this type")]
pub(super) fn principal(user: &str) -> Result<String, String> {
    Ok(match bare(user) {
        WILDCARD => WILDCARD.to_owned(),
        name => format!("{USER_PREFIX}{name}"),
    })
}

/// Everything of each kind that there is, so that no later kind is forgotten.
pub(super) fn all_resources<'a>() -> impl Iterator<Item = Resource<'a>> {
    ResourceType::ALL.iter().map(|kind| match kind {
        ResourceType::Cluster => (*kind, CLUSTER_NAME),
        _ => (*kind, WILDCARD),
    })
}

/// The resources of the flags, which must be in the order of the kinds here.
pub(super) fn resources(flags: [&Vec<String>; 6], cluster: bool) -> Vec<Resource<'_>> {
    use ResourceType::{DelegationToken, Group, Subject, Topic, TransactionalId, User};
    let named = [
        Topic,
        Group,
        TransactionalId,
        Subject,
        User,
        DelegationToken,
    ]
    .into_iter()
    .zip(flags)
    .flat_map(|(kind, names)| names.iter().map(move |name| (kind, name.as_str())));
    named
        .chain(cluster.then_some((ResourceType::Cluster, CLUSTER_NAME)))
        .collect()
}

/// A user's name, also if it is given as `User:NAME`.
pub(super) fn bare(user: &str) -> &str {
    user.strip_prefix(USER_PREFIX).unwrap_or(user)
}

/// Each value, or `None` alone if there is none.
fn or_any<T: Clone>(values: &[T]) -> Vec<Option<T>> {
    let some = values.iter().cloned().map(Some);
    some.chain(values.is_empty().then_some(None)).collect()
}

impl Selection<'_> {
    /// The operations on a kind of resource. Empty if no flag names any.
    pub(super) fn operations_on(&self, kind: ResourceType) -> Result<Vec<AclOperation>, String> {
        let all = [self.operations.clone(), self.roles.operations(kind)].concat();
        if all.is_empty() && (self.roles.produces || self.roles.consumes) {
            return Err("--producer goes with --topic and --transactional-id, --consumer with --topic and --group".to_owned());
        }
        Ok(all)
    }

    /// One filter for each combination of the flags.
    pub(super) fn filters(&self) -> Result<Vec<AclFilter>, String> {
        let mut filters = Vec::new();
        for resource in or_any(&self.resources) {
            let kind = resource.map_or(ResourceType::Any, |(kind, _)| kind);
            let of_resource = AclFilter {
                resource_type: kind,
                name: resource.map(|(_, name)| name.to_owned()),
                pattern: match resource {
                    _ if self.is_prefix && kind != ResourceType::Cluster => PatternType::Prefixed,
                    Some(_) => PatternType::Literal,
                    None => PatternType::Any,
                },
                permission: match (self.denies, self.operations_on(kind)?.is_empty()) {
                    (true, _) => Permission::Deny,
                    (false, true) => Permission::Any,
                    // Whoever takes a right away must not remove its denial too.
                    (false, false) => Permission::Allow,
                },
                ..AclFilter::default()
            };
            for operation in or_any(&self.operations_on(kind)?) {
                for user in or_any(self.users) {
                    filters.extend(or_any(self.hosts).into_iter().map(|host| {
                        AclFilter {
                            principal: user
                                .as_ref()
                                .map(|user| format!("{USER_PREFIX}{}", bare(user))),
                            operation: operation.unwrap_or_default(),
                            host,
                            ..of_resource.clone()
                        }
                    }));
                }
            }
        }
        Ok(filters)
    }

    /// The ACLs to create.
    pub(super) fn acls(&self) -> Result<Vec<Acl>, String> {
        let acl = |filter: AclFilter| {
            let acl = Acl {
                principal: filter.principal.ok_or("name a --user")?,
                name: filter.name.ok_or(
                    "name a --topic, a --group, a --transactional-id, a --subject or the --cluster",
                )?,
                host: filter.host.unwrap_or_else(|| WILDCARD.to_owned()),
                resource_type: filter.resource_type,
                pattern: filter.pattern,
                operation: filter.operation,
                permission: filter.permission,
            };
            if acl.operation == AclOperation::Any {
                return Err("name an --operation, or add --producer or --consumer".to_owned());
            }
            acl.check().map(|()| acl)
        };
        let mut acls = self
            .filters()?
            .into_iter()
            .map(acl)
            .collect::<Result<Vec<_>, String>>()?;
        acls.sort();
        acls.dedup();
        Ok(acls)
    }
}

#[cfg(test)]
mod tests {
    use argh::FromArgs;

    use super::super::CreateAcls;

    #[test]
    fn flags_become_acls_or_say_what_is_missing() {
        for (flags, expected) in [
            (
                "--user a --producer --topic t",
                "allow User:a from * to write topic \"t\"",
            ),
            (
                "--user User:a --consumer --topic t --group g --prefix",
                "allow User:a from * to read topic with prefix \"t\"; allow User:a from * to read group with prefix \"g\"",
            ),
            (
                "--user * --deny --cluster --prefix --operation DescribeConfigs --host ::1",
                "deny User:* from ::1 to describe-configs cluster \"kafka-cluster\"",
            ),
            (
                "--user a --producer --subject t-value",
                "allow User:a from * to read subject \"t-value\"; allow User:a from * to write subject \"t-value\"",
            ),
            (
                "--user a --operation create-tokens --user-principal b",
                "allow User:a from * to create-tokens user \"User:b\"",
            ),
            (
                "--user a --deny --operation all --all-resources",
                "deny User:a from * to all topic \"*\"; deny User:a from * to all group \"*\"; deny User:a from * to all cluster \"kafka-cluster\"; deny User:a from * to all transactional-id \"*\"; deny User:a from * to all delegation-token \"*\"; deny User:a from * to all user \"*\"; deny User:a from * to all subject \"*\"",
            ),
            ("--producer --topic t", "name a --user"),
            ("--user a --operation read", "name a --topic"),
            ("--user a --topic t", "name an --operation"),
            ("--user a --producer --group g", "--producer goes with"),
        ] {
            let create = CreateAcls::from_args(&[], &flags.split(' ').collect::<Vec<_>>()).unwrap();
            match create.selection().acls() {
                Ok(acls) => assert_eq!(
                    acls.iter()
                        .map(ToString::to_string)
                        .collect::<Vec<_>>()
                        .join("; "),
                    expected
                ),
                Err(reason) => assert!(reason.starts_with(expected), "{flags}: {reason}"),
            }
        }
    }
}
