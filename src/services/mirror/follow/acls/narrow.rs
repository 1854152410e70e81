//! Narrows the ACLs of a source to what a link covers, without any I/O.
//!
//! No copied ACL may match a name that belongs to this cluster alone. And each copied deny must
//! reach as far as the copied allows, wherever the original deny did. For example:
//!
//! 1. The source allows a user to read the prefix `a`. The link copies the topics `ab.*`.
//! 2. The copy allows the prefix `ab`.
//! 3. If this cluster has its own topic `abc`, the copy names each mirrored topic instead.

use std::collections::BTreeSet;

use streambus_proto::acl::{Acl, PatternType, Permission, ResourceType, WILDCARD};

use crate::pattern::{ExpressionScope, Scope};

/// What a link covers of one kind of resource.
#[derive(Debug, Default)]
pub(super) struct Coverage {
    /// The scope of each expression that selects names.
    pub(super) selected: Vec<ExpressionScope>,
    pub(super) excluded: Vec<Scope>,
    /// The existing names that the link copies.
    pub(super) mirrored: BTreeSet<String>,
    /// The names that belong to this cluster alone.
    pub(super) local_only: BTreeSet<String>,
}

/// The scopes of the ACLs that replace one ACL of the source.
#[derive(Debug, Default)]
pub(super) struct NarrowedAcl {
    pub(super) scopes: Vec<Scope>,
    /// Whether names that the link may get later are left out.
    pub(super) omits_future_names: bool,
}

pub(super) fn scope_of(acl: &Acl) -> Scope {
    match acl.pattern {
        PatternType::Prefixed => Scope::Prefix(acl.name.clone()),
        _ if acl.name == WILDCARD => Scope::Prefix(String::new()),
        _ => Scope::Name(acl.name.clone()),
    }
}

pub(super) fn with_scope(acl: &Acl, scope: Scope) -> Acl {
    let (pattern, name) = match scope {
        Scope::Prefix(all) if all.is_empty() => (PatternType::Literal, WILDCARD.to_owned()),
        Scope::Prefix(prefix) => (PatternType::Prefixed, prefix),
        Scope::Name(name) => (PatternType::Literal, name),
    };
    Acl {
        name,
        pattern,
        ..acl.clone()
    }
}

/// The names that lie in a scope.
pub(super) fn names_within<'n>(
    names: &'n BTreeSet<String>,
    scope: &'n Scope,
) -> impl Iterator<Item = &'n String> {
    let (Scope::Prefix(first) | Scope::Name(first)) = scope;
    names
        .range(first.clone()..)
        .take_while(|name| scope.contains(name))
}

impl Coverage {
    /// The parts of an ACL's scope that the link covers. For a deny, `allowed` has the scopes of
    /// all copied allows.
    pub(super) fn narrow(&self, acl: &Acl, allowed: &BTreeSet<Scope>) -> NarrowedAcl {
        let own = scope_of(acl);
        let denies = acl.permission == Permission::Deny;
        let mut found = BTreeSet::new();
        let mut narrowed = NarrowedAcl::default();
        for selected in &self.selected {
            let Some(scope) = own.intersection(&selected.scope) else {
                continue;
            };
            let is_covered = match &scope {
                Scope::Name(name) if self.mirrored.contains(name) => continue,
                // This cluster may create a topic of that name itself.
                Scope::Name(_) if acl.resource_type == ResourceType::Topic => false,
                _ => {
                    selected.is_exact
                        && self
                            .excluded
                            .iter()
                            .all(|excluded| excluded.intersection(&scope).is_none())
                }
            };
            if (denies || is_covered) && names_within(&self.local_only, &scope).next().is_none() {
                found.insert(scope);
            } else {
                narrowed.omits_future_names = true;
            }
        }
        // A group may be named `*`. An ACL with that name would match all groups.
        found.extend(
            names_within(&self.mirrored, &own)
                .filter(|name| *name != WILDCARD && !name.is_empty())
                .cloned()
                .map(Scope::Name),
        );
        if denies {
            found.extend(allowed.iter().filter_map(|scope| own.intersection(scope)));
        }
        // Drops each scope that a prefix includes. The set has the prefixes first, and each prefix
        // before the longer ones that it includes.
        for scope in found {
            if !narrowed
                .scopes
                .iter()
                .take_while(|it| matches!(it, Scope::Prefix(_)))
                .any(|wider| wider.includes(&scope))
            {
                narrowed.scopes.push(scope);
            }
        }
        narrowed
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::acl::AclOperation;

    use super::*;
    use crate::pattern::{Pattern, scopes};

    const NAMES: [&str; 6] = ["a", "ab", "abc", "b", "ba", "c"];

    fn acl(permission: Permission, text: &str) -> Acl {
        let any = Acl {
            resource_type: ResourceType::Topic,
            name: String::new(),
            pattern: PatternType::Literal,
            principal: "User:u".to_owned(),
            host: "*".to_owned(),
            operation: AclOperation::Read,
            permission,
        };
        with_scope(&any, scopes(text).remove(0).scope)
    }

    #[test]
    fn a_mirror_decides_as_its_source_for_its_names_and_never_allows_more() {
        let rules = [".*", "a.*", "ab.*", "ab", "b.*"];
        for (topics, exclude) in [
            (".*", ""),
            ("a.*", "abc"),
            ("ab|b", ""),
            ("ab?c?,ba", ""),
            (".*", "(a|b)a?"),
            ("[ab]+", ""),
        ] {
            let patterns = [topics, exclude].map(|text| Pattern::new("", text).unwrap());
            let selects = |name: &str| patterns[0].matches(name) && !patterns[1].matches(name);
            // Each name is absent, at the source, or this cluster's own.
            for world in 0..3_usize.pow(6) {
                let with = |state| {
                    (0..)
                        .zip(NAMES)
                        .filter(move |(place, _)| world / 3_usize.pow(*place) % 3 == state)
                        .map(|(_, name)| name.to_owned())
                };
                let coverage = Coverage {
                    selected: scopes(topics),
                    excluded: scopes(exclude).into_iter().map(|it| it.scope).collect(),
                    mirrored: with(1).filter(|name| selects(name)).collect(),
                    local_only: with(2).collect(),
                };
                let allow = acl(Permission::Allow, rules[world % 5]);
                let deny = acl(Permission::Deny, rules[world / 5 % 5]);
                let allowed = coverage.narrow(&allow, &BTreeSet::new());
                let denied = coverage.narrow(&deny, &allowed.scopes.iter().cloned().collect());
                for name in NAMES {
                    let here = [&allowed, &denied]
                        .map(|it| it.scopes.iter().any(|scope| scope.contains(name)));
                    let there = [allow.covers(name), deny.covers(name)];
                    let is_right = if coverage.local_only.contains(name) {
                        here == [false; 2]
                    } else if coverage.mirrored.contains(name) || here[0] {
                        here == there && selects(name)
                    } else {
                        !selects(name)
                            || here == there
                            || allowed.omits_future_names
                            || denied.omits_future_names
                    };
                    assert!(is_right, "{name}: {allow}, {deny}, {coverage:?}");
                }
            }
        }
    }
}
