//! Finds the ACLs that filters select.

use std::collections::BTreeSet;
use std::ops::Bound;

use streambus_metadata::tables::AclExists;
use streambus_proto::acl::{Acl, AclFilter, AclOperation, PatternType, Permission, ResourceType};

use super::Call;
use crate::host::Host;
use crate::request_memory::Steps;

/// The comparisons of an ACL with a filter that count as one entry of a request.
const COMPARED_PER_STEP: usize = 16;
/// The comparisons between two looks at the time.
const COMPARED_AT_ONCE: usize = 4_096;

impl<H: Host> Call<H> {
    /// The ACLs that any of the filters selects, in order. Only for a request that has passed a
    /// gate on the cluster. A filter with a name reads only the ACLs of its resources.
    pub async fn acls(&self, filters: &[AclFilter]) -> Vec<Acl> {
        assert!(
            self.is_cleared || !self.is_restricted(),
            "ACLs are not for everybody"
        );
        let mut found = BTreeSet::new();
        let mut steps = Steps::default();
        let mut nameless = Vec::new();
        for filter in filters {
            let Some(resources) = filter.resources() else {
                nameless.push(filter);
                continue;
            };
            for resource in resources {
                self.search_acls(Some(resource), &[filter], &mut found, &mut steps)
                    .await;
            }
        }
        if !nameless.is_empty() {
            self.search_acls(None, &nameless, &mut found, &mut steps)
                .await;
        }
        let mut sorted = Vec::with_capacity(found.len());
        for acl in found {
            steps.next().await;
            sorted.push(acl);
        }
        sorted
    }

    /// Adds what the filters select among the ACLs of a resource, or among all.
    async fn search_acls(
        &self,
        resource: Option<(ResourceType, &str)>,
        filters: &[&AclFilter],
        found: &mut BTreeSet<Acl>,
        steps: &mut Steps,
    ) {
        let at_once = COMPARED_AT_ONCE.div_ceil(filters.len()).min(256);
        let mut after = resource.map_or(Bound::Unbounded, |it| Bound::Excluded(before_all(it)));
        loop {
            let (count, last) = self.broker.image(|image| {
                let table = image.table::<AclExists>();
                let rest = table.range((after.as_ref(), Bound::Unbounded));
                let some = rest.take(at_once).map(|(acl, _)| acl);
                let some = some.take_while(|acl| resource.is_none_or(|it| it == acl.resource()));
                let some: Vec<&Acl> = some.collect();
                for acl in some.iter().filter_map(|acl| self.own_acl(acl)) {
                    if filters.iter().any(|one| one.selects_in_request(&acl)) {
                        found.insert(acl.into_owned());
                    }
                }
                (some.len(), some.get(at_once - 1).map(|acl| Acl::clone(acl)))
            });
            steps
                .take(1 + count + count * filters.len() / COMPARED_PER_STEP)
                .await;
            let Some(last) = last else {
                return;
            };
            after = Bound::Excluded(last);
        }
    }
}

/// A key just before the ACLs of a resource.
fn before_all((resource_type, name): (ResourceType, &str)) -> Acl {
    Acl {
        resource_type,
        name: name.to_owned(),
        pattern: PatternType::Unknown,
        principal: String::new(),
        host: String::new(),
        operation: AclOperation::Unknown,
        permission: Permission::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use std::rc::Rc;

    use streambus_metadata::commands::CreateAcls;

    use super::*;
    use crate::testing::{TestHost, answered};

    const NAMES: [&str; 7] = ["*", "*a", "a", "ab", "abé", "abéc", "b"];

    /// A host with ACLs of all kinds for `NAMES`, and for more topics between them.
    fn host(more: usize) -> (Rc<TestHost>, Vec<Acl>) {
        use ResourceType::{Group, Subject, Topic};
        let acl = |resource: (ResourceType, &str), pattern, user: usize| Acl {
            pattern,
            principal: format!("User:{user}"),
            host: "*".to_owned(),
            operation: AclOperation::Read,
            permission: Permission::Allow,
            ..before_all(resource)
        };
        let mut acls = Vec::new();
        for resource in NAMES
            .iter()
            .flat_map(|name| [Topic, Group, Subject].map(|it| (it, *name)))
        {
            acls.extend(
                [PatternType::Literal, PatternType::Prefixed].map(|it| acl(resource, it, 0)),
            );
        }
        // This resource takes more than one step.
        acls.extend((1..600).map(|user| acl((Topic, "ab"), PatternType::Literal, user)));
        acls.extend((0..more).map(|it| acl((Topic, &format!("a{it}")), PatternType::Prefixed, 0)));
        acls.sort();
        let host = TestHost::new(&[]);
        host.finalize();
        let command = CreateAcls { acls: acls.clone() }.into();
        answered(async { Ok(host.call(2).submit(command).await) }).unwrap();
        (host, acls)
    }

    fn filters() -> Vec<AclFilter> {
        use PatternType::{Any, Literal, Match, Prefixed};
        let mut filters = Vec::new();
        for resource_type in [
            ResourceType::Any,
            ResourceType::Topic,
            ResourceType::Subject,
        ] {
            for name in NAMES
                .into_iter()
                .chain(["", "abécd"])
                .map(Some)
                .chain([None])
            {
                filters.extend([Any, Match, Literal, Prefixed].map(|pattern| AclFilter {
                    resource_type,
                    name: name.map(str::to_owned),
                    pattern,
                    ..AclFilter::default()
                }));
            }
        }
        filters
    }

    fn found(host: &Rc<TestHost>, filters: &[AclFilter]) -> Vec<Acl> {
        answered(async { Ok(host.call(2).acls(filters).await) })
    }

    #[test]
    fn a_search_finds_what_a_comparison_with_all_acls_finds() {
        let (host, acls) = host(10);
        let filters = filters();
        for some in filters.chunks(1).chain(filters.chunks(7)) {
            let mut expected = acls.clone();
            expected.retain(|acl| some.iter().any(|one| one.selects_in_request(acl)));
            assert_eq!(found(&host, some), expected, "{some:?}");
        }
    }

    #[test]
    fn the_acls_of_other_resources_cost_nothing() {
        // A search reads a bounded number of ACLs with each look at the image.
        let looks = [0, 5_000].map(|more| {
            let (host, _) = host(more);
            let before = host.looks();
            for filter in filters().into_iter().filter(|it| it.name.is_some()) {
                found(&host, &[filter]);
            }
            host.looks() - before
        });
        assert_eq!(looks[0], looks[1]);
    }
}
