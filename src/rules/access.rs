//! Decides by ACLs, as Kafka does: any deny beats any allow, and without an ACL the answer is no.
//!
//! A decision looks at the ACLs of one user and of `User:*`, by name. So it takes the same time
//! however many ACLs there are, and allocates nothing.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;
use streambus_proto::acl::{
    Acl, AclOperation, CLUSTER_NAME, ClientAddress, Hosts, PatternType, Permission, ResourceType,
    USER_PREFIX, WILDCARD,
};
use streambus_proto::protection::Grantors;

/// Who asks.
#[derive(Debug, Clone, Copy)]
pub struct Requester<'a> {
    /// The user's name, without `User:`.
    pub user: &'a str,
    /// Where the request comes from.
    pub address: ClientAddress,
}

/// All ACLs of a cluster.
#[derive(Debug, Default)]
pub struct AclIndex {
    users: FxHashMap<Box<str>, UserAcls>,
    everybody: UserAcls,
    /// By the type of resource, whomever the ACLs are for.
    covered: BTreeMap<ResourceType, CoveredNames>,
}

/// How many ACLs have each name.
#[derive(Debug, Default)]
struct CoveredNames {
    literal: FxHashMap<Box<str>, usize>,
    prefixed: FxHashMap<Box<str>, usize>,
    prefix_lengths: BTreeMap<usize, usize>,
}

impl CoveredNames {
    fn count(&mut self, acl: &Acl, change: isize) {
        let changed = |count: Option<usize>| {
            Some(count.unwrap_or(0).saturating_add_signed(change)).filter(|it| *it > 0)
        };
        let names = if acl.pattern == PatternType::Prefixed {
            let count = changed(self.prefix_lengths.remove(&acl.name.len()));
            self.prefix_lengths
                .extend(count.map(|it| (acl.name.len(), it)));
            &mut self.prefixed
        } else {
            &mut self.literal
        };
        let count = changed(names.remove(acl.name.as_str()));
        names.extend(count.map(|it| (acl.name.as_str().into(), it)));
    }

    fn has(&self, name: &str) -> bool {
        let lengths = self
            .prefix_lengths
            .keys()
            .take_while(|it| **it <= name.len());
        let mut prefixes = lengths.filter_map(|length| name.get(..*length));
        [name, WILDCARD]
            .iter()
            .any(|it| self.literal.contains_key(*it))
            || prefixes.any(|it| self.prefixed.contains_key(it))
    }
}

/// By the type of resource. Most users have one to three.
type UserAcls = Vec<(ResourceType, ResourceAcls)>;

#[derive(Debug, Default)]
struct ResourceAcls {
    wildcard: Vec<Grant>,
    literal: FxHashMap<Box<str>, Vec<Grant>>,
    prefixed: FxHashMap<Box<str>, Vec<Grant>>,
    /// How many prefixes have each length.
    prefix_lengths: BTreeMap<usize, usize>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Grant {
    hosts: Hosts,
    operation: AclOperation,
    permission: Permission,
}

impl Grant {
    fn of(acl: &Acl) -> Option<Grant> {
        Some(Grant {
            hosts: Hosts::parse(&acl.host)?,
            operation: acl.operation,
            permission: acl.permission,
        })
    }

    /// Whether it says something about this operation from this address. An allow implies the right
    /// to describe. A deny implies nothing.
    fn applies(self, operation: AclOperation, address: ClientAddress) -> bool {
        use AclOperation::{
            All, Alter, AlterConfigs, Delete, Describe, DescribeConfigs, Read, Write,
        };
        let is_implied = matches!(
            (self.operation, operation),
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        );
        let is_about = self.operation == operation
            || self.operation == All
            || (is_implied && self.permission == Permission::Allow);
        is_about && self.hosts.contain(address)
    }
}

impl ResourceAcls {
    fn is_empty(&self) -> bool {
        self.wildcard.is_empty() && self.literal.is_empty() && self.prefixed.is_empty()
    }

    /// The grants for all names that begin with this one.
    fn above<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Grant> {
        let lengths = self.prefix_lengths.keys();
        let lengths = lengths.take_while(|length| **length <= name.len());
        let prefixed = lengths.filter_map(|length| self.prefixed.get(name.get(..*length)?));
        self.wildcard.iter().chain(prefixed.flatten())
    }

    fn of<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a Grant> {
        let literal = self.literal.get(name).into_iter().flatten();
        literal.chain(self.above(name))
    }

    fn edit(&mut self, acl: &Acl, edit: impl FnOnce(&mut Vec<Grant>)) {
        let is_prefix = acl.pattern == PatternType::Prefixed;
        let names = match acl.name.as_str() {
            _ if is_prefix => &mut self.prefixed,
            WILDCARD => return edit(&mut self.wildcard),
            _ => &mut self.literal,
        };
        let before = names.len();
        let grants = names.entry(acl.name.as_str().into()).or_default();
        edit(grants);
        if grants.is_empty() {
            names.remove(acl.name.as_str());
        }
        if is_prefix {
            let count = self.prefix_lengths.remove(&acl.name.len()).unwrap_or(0);
            let count = count + names.len() - before;
            self.prefix_lengths
                .extend((count > 0).then_some((acl.name.len(), count)));
        }
    }
}

impl AclIndex {
    /// Adds an ACL that it does not have yet.
    pub fn insert(&mut self, acl: &Acl) {
        self.covered
            .entry(acl.resource_type)
            .or_default()
            .count(acl, 1);
        self.edit(acl, Vec::push);
    }

    /// Removes an ACL that it has. Another ACL that spells the same hosts differently stays.
    pub fn remove(&mut self, acl: &Acl) {
        self.covered
            .entry(acl.resource_type)
            .or_default()
            .count(acl, -1);
        self.edit(acl, |grants, grant| {
            if let Some(at) = grants.iter().position(|one| *one == grant) {
                grants.swap_remove(at);
            }
        });
    }

    fn edit(&mut self, acl: &Acl, edit: impl FnOnce(&mut Vec<Grant>, Grant)) {
        // Other principals and hosts match no client.
        let (Some(user), Some(grant)) = (acl.principal.strip_prefix(USER_PREFIX), Grant::of(acl))
        else {
            return;
        };
        let own = match user {
            WILDCARD => &mut self.everybody,
            _ => self.users.entry(user.into()).or_default(),
        };
        let at = own.iter().position(|(kind, _)| *kind == acl.resource_type);
        let at = at.unwrap_or_else(|| {
            own.reserve_exact(1);
            own.push((acl.resource_type, ResourceAcls::default()));
            own.len() - 1
        });
        own[at].1.edit(acl, |grants| edit(grants, grant));
        own.retain(|(_, acls)| !acls.is_empty());
        if own.is_empty() {
            self.users.remove(user);
        }
    }

    fn about(&self, user: &str, kind: ResourceType) -> impl Iterator<Item = &ResourceAcls> + Clone {
        let own = self.users.get(user).into_iter().flatten();
        let all = own.chain(&self.everybody);
        all.filter(move |(one, _)| *one == kind)
            .map(|(_, acls)| acls)
    }

    /// Whether any ACL is about this resource, for any principal, host and operation.
    pub fn covers(&self, (kind, name): (ResourceType, &str)) -> bool {
        self.covered.get(&kind).is_some_and(|names| names.has(name))
    }

    /// Whether the ACLs allow an operation on a resource.
    pub fn allows(
        &self,
        who: Requester<'_>,
        operation: AclOperation,
        (kind, name): (ResourceType, &str),
    ) -> bool {
        let mut is_allowed = false;
        for acls in self.about(who.user, kind) {
            for grant in acls.of(name) {
                if grant.applies(operation, who.address) {
                    if grant.permission == Permission::Deny {
                        return false;
                    }
                    is_allowed = true;
                }
            }
        }
        is_allowed
    }

    /// As [`AclIndex::allows`], if only some of the ACLs can allow it.
    pub fn allows_by(
        &self,
        grantors: Grantors,
        who: Requester<'_>,
        operation: AclOperation,
        (kind, name): (ResourceType, &str),
    ) -> bool {
        // No deny applies by then, so each grant that applies allows.
        let is_named = || {
            let lists = self
                .about(who.user, kind)
                .flat_map(|acls| [&acls.literal, &acls.prefixed]);
            let mut grants = lists.filter_map(|names| names.get(name)).flatten();
            grants.any(|grant| grant.applies(operation, who.address))
        };
        let cluster = (ResourceType::Cluster, CLUSTER_NAME);
        self.allows(who, operation, (kind, name))
            && match grantors {
                Grantors::Any => true,
                Grantors::Naming => is_named(),
                Grantors::NamingUnlessOperator => {
                    is_named() || self.allows(who, AclOperation::Alter, cluster)
                }
                Grantors::Nobody => false,
            }
    }

    /// Whether they allow an operation on at least one name of a kind.
    pub fn allows_some(
        &self,
        who: Requester<'_>,
        operation: AclOperation,
        kind: ResourceType,
    ) -> bool {
        let says = |permission| {
            move |grant: &Grant| {
                grant.permission == permission && grant.applies(operation, who.address)
            }
        };
        let allows = says(Permission::Allow);
        let denies = says(Permission::Deny);
        let all = self.about(who.user, kind);
        let is_open = |prefix: &str| !all.clone().any(|acls| acls.above(prefix).any(denies));
        is_open("")
            && all.clone().any(|acls| {
                let is_granted = |(_, grants): &(_, &Vec<Grant>)| grants.iter().any(allows);
                let mut prefixes = acls.prefixed.iter().filter(is_granted);
                let mut names = acls.literal.iter().filter(is_granted);
                acls.wildcard.iter().any(allows)
                    || prefixes.any(|(prefix, _)| is_open(prefix))
                    || names.any(|(name, _)| self.allows(who, operation, (kind, name)))
            })
    }
}

/// The ACLs that apply to a request, the denying ones first. The first one decides; without one,
/// the request is denied. This reads all ACLs, so it is for explanations.
pub fn applying<'a>(
    acls: impl IntoIterator<Item = &'a Acl>,
    who: Requester<'_>,
    operation: AclOperation,
    (kind, name): (ResourceType, &str),
) -> Vec<&'a Acl> {
    let applies = |acl: &&Acl| {
        let user = acl.principal.strip_prefix(USER_PREFIX);
        acl.resource_type == kind
            && acl.covers(name)
            && user.is_some_and(|user| user == who.user || user == WILDCARD)
            && Grant::of(acl).is_some_and(|grant| grant.applies(operation, who.address))
    };
    let mut found: Vec<&Acl> = acls.into_iter().filter(applies).collect();
    found.sort_by_key(|acl| acl.permission != Permission::Deny);
    found
}

#[cfg(test)]
mod tests;
