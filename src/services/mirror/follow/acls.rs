//! Copies the source's ACLs. A link removes only ACLs that it has copied itself.

mod narrow;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use streambus_client::blocking::Client;
use streambus_client::driver::TransactionFilter;
use streambus_client::error::ClientError;
use streambus_client::mirror::{MirrorState, MirroredTopic};
use streambus_client::router::ClusterView;
use streambus_proto::acl::{Acl, AclFilter, PatternType, Permission, ResourceType};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::ListTransactionsRequest;
use streambus_proto::recovery::InternalTopic;
use streambus_proto::tenant::MARK;
use streambus_rules::access::AclIndex;

use super::LinkFollower;
use super::tenants::TenantClients;
use crate::assessment::allows_everyone_without_acls;
use crate::error::Result;
use crate::follow::acls::narrow::{Coverage, names_within, scope_of, with_scope};
use crate::options::{latest_mirrors, topics_of_link};
use crate::pattern::scopes;
use crate::requests::qualified_name;
use crate::settings::{SCHEMAS_TOPIC, is_schemas_topic, tenant_of};
use crate::{identity, status};

/// The resource types whose ACLs are narrowed to what the link copies.
const KINDS: [ResourceType; 4] = [
    ResourceType::Topic,
    ResourceType::Group,
    ResourceType::TransactionalId,
    ResourceType::Subject,
];

/// The groups and transactional ids as last listed, by tenant and resource type. With this cache,
/// an ACL can be revoked while a coordinator is unavailable.
pub(super) type KnownNames = BTreeMap<(Option<String>, ResourceType), ListedNames>;

/// The groups or the transactional ids of one tenant.
pub(super) struct ListedNames {
    at_source: BTreeSet<String>,
    local_only: BTreeSet<String>,
}

/// The keys in the status topic under which the two lists of [`TenantAcls`] are stored.
struct AclListKeys {
    copied: String,
    verbatim: String,
}

/// The ACLs of one tenant on both sides.
struct TenantAcls {
    source_acls: BTreeSet<Acl>,
    local_acls: BTreeSet<Acl>,
    /// The [`acl_key`] of each ACL that the link has created here, narrowed or not.
    copied: BTreeSet<String>,
    /// The [`acl_key`] of each ACL that the link has copied unchanged. The ACLs that release 0.2
    /// has copied are only in this list.
    verbatim: BTreeSet<String>,
}

/// Names an ACL in the list of those that the link has copied.
fn acl_key(acl: &Acl) -> String {
    let kinds = [
        acl.resource_type.code(),
        acl.pattern.code(),
        acl.operation.code(),
        acl.permission.code(),
    ];
    serde_json::json!([kinds, acl.name, acl.principal, acl.host]).to_string()
}

impl TenantAcls {
    /// Clients may rely on an ACL that release 0.2 has copied without narrowing it. So such an ACL
    /// stays until the source revokes it.
    fn is_copied_by_release_0_2(&self, acl: &Acl) -> bool {
        self.source_acls.contains(acl)
            && self.verbatim.contains(&acl_key(acl))
            && !self.copied.contains(&acl_key(acl))
    }

    fn is_copied_by_link(&self, acl: &Acl) -> bool {
        self.copied.contains(&acl_key(acl)) || self.verbatim.contains(&acl_key(acl))
    }

    /// For `--all-acls`: all valid ACLs of the source, unchanged.
    fn wanted_unchanged(&self, topics: &Coverage, notes: &mut Vec<String>) -> BTreeSet<Acl> {
        let mut wanted = BTreeSet::new();
        for acl in &self.source_acls {
            if let Err(why) = acl.check() {
                notes.push(format!("the ACL to {acl} is left out: {why}"));
                continue;
            }
            if acl.resource_type == ResourceType::Cluster {
                notes.push(format!("the ACL to {acl} holds for this cluster too"));
            } else if acl.resource_type == ResourceType::Topic
                && let Some(own) = names_within(&topics.local_only, &scope_of(acl)).next()
            {
                notes.push(format!(
                    "the ACL to {acl} also reaches this cluster's own topics, such as {own}"
                ));
            }
            wanted.insert(acl.clone());
        }
        let own = self
            .local_acls
            .difference(&self.source_acls)
            .filter(|acl| !self.is_copied_by_link(acl));
        notes.extend(own.map(|acl| format!("the ACL to {acl} exists only here")));
        wanted
    }

    /// The source's ACLs for one resource type, narrowed to `coverage`.
    fn wanted_of_kind(
        &self,
        kind: ResourceType,
        coverage: &Coverage,
        notes: &mut Vec<String>,
    ) -> BTreeSet<Acl> {
        let mut wanted = BTreeSet::new();
        let mut allowed = BTreeSet::new();
        let mut uncovered_count = 0;
        let local_acls = || {
            self.local_acls
                .iter()
                .filter(|acl| acl.resource_type == kind)
        };
        // The allows come first, because each deny must reach as far as they do.
        for permission in [Permission::Allow, Permission::Deny] {
            for acl in self
                .source_acls
                .iter()
                .filter(|acl| (acl.resource_type, acl.permission) == (kind, permission))
            {
                if let Err(why) = acl.check() {
                    notes.push(format!("the ACL to {acl} is left out: {why}"));
                    continue;
                }
                let narrowed = coverage.narrow(acl, &allowed);
                let count = narrowed.scopes.len();
                if narrowed.scopes == [scope_of(acl)] {
                    wanted.insert(acl.clone());
                    continue;
                }
                if narrowed.omits_future_names {
                    notes.push(format!("the ACL to {acl} cannot be narrowed to the link's pattern: it holds for the names that the link has ({count}), and for none that come after a switch; --all-acls copies it unchanged"));
                } else if count > 0 {
                    notes.push(format!(
                        "the ACL to {acl} is narrowed to what the link covers"
                    ));
                } else {
                    uncovered_count += 1;
                }
                wanted.extend(
                    narrowed
                        .scopes
                        .into_iter()
                        .map(|scope| with_scope(acl, scope))
                        .filter(|it| it.check().is_ok()),
                );
            }
            allowed = wanted.iter().map(scope_of).collect();
            allowed.extend(
                local_acls()
                    .filter(|acl| {
                        acl.permission == permission && self.is_copied_by_release_0_2(acl)
                    })
                    .map(scope_of),
            );
        }
        notes.extend((uncovered_count > 0).then(|| {
            format!(
                "ACLs of {}s that the link does not cover are left out ({uncovered_count})",
                kind.as_str()
            )
        }));
        for acl in local_acls().filter(|acl| !wanted.contains(acl)) {
            if self.is_copied_by_release_0_2(acl) {
                notes.push(format!("the ACL to {acl} was copied earlier, and reaches beyond the link; `streambus acl delete` removes it"));
            } else if !self.is_copied_by_link(acl)
                && !self.source_acls.contains(acl)
                && names_within(&coverage.mirrored, &scope_of(acl))
                    .next()
                    .is_some()
            {
                notes.push(format!(
                    "the ACL to {acl} exists only here, and applies to what the link copies"
                ));
            }
        }
        wanted
    }
}

impl LinkFollower {
    /// Copies the ACLs of each followed tenant, and those of the default tenant if the link asks
    /// for ACLs. Returns notes.
    pub(super) fn follow_acls(&mut self, view: &ClusterView) -> Result<Vec<String>> {
        let mut tenants = self.all_tenants();
        tenants.retain(|tenant| tenant.is_some() || self.link.settings.acls);
        if tenants.is_empty() {
            return Ok(Vec::new());
        }
        let local = self.local.client()?;
        let mirrors = latest_mirrors(local, false)?;
        let mut local_only: BTreeSet<String> = local
            .metadata(None)?
            .topics
            .iter()
            .map(|it| it.name.to_string())
            .inserted();
        // The selected topics that have no mirror yet count too, because their ACLs come first.
        let coming = view
            .topics
            .iter()
            .map(|it| it.name.to_string())
            .filter(|name| self.link.selection.has_topic(name) && !local_only.contains(name));
        let mirrored: BTreeSet<String> = coming
            .chain(
                topics_of_link(&mirrors, &self.link.name)
                    .iter()
                    .map(|it| it.name.clone()),
            )
            .chain(self.views.bases.pairs().map(|(view, _)| view.to_owned()))
            .inserted();
        local_only.retain(|name| {
            !mirrored.contains(name)
                && (is_schemas_topic(name) || InternalTopic::named(name).is_none())
        });
        let mut notes = Vec::new();
        let mut outcome = Ok(());
        for tenant in tenants.iter().map(Option::as_deref) {
            let prefix = qualified_name(tenant, "");
            let own = |all: &BTreeSet<String>| {
                all.iter()
                    .filter(|name| tenant_of(name) == tenant)
                    .map(|name| name[prefix.len()..].to_owned())
                    .collect()
            };
            let mut topics = Coverage {
                selected: scopes(".*"),
                excluded: Vec::new(),
                mirrored: own(&mirrored),
                local_only: own(&local_only),
            };
            if tenant.is_none() {
                topics.selected = scopes(&self.link.settings.topics);
                topics.excluded = scopes(&self.link.settings.exclude)
                    .into_iter()
                    .map(|it| it.scope)
                    .collect();
            }
            let whose = tenant.map_or_default(|id| format!("in tenant {id}, "));
            // A failure in one tenant must not delay the revocations in another.
            match self.follow_acls_of(view, tenant, &topics) {
                Ok(own) => notes.extend(own.iter().map(|note| format!("{whose}{note}"))),
                Err(error) => outcome = outcome.and(Err(error)),
            }
        }
        outcome.map(|()| notes)
    }

    /// Copies the ACLs of one tenant. `topics` is what the link covers of the tenant's topics.
    /// Returns notes for the operator about ACLs that were left out or kept.
    fn follow_acls_of(
        &mut self,
        view: &ClusterView,
        tenant: Option<&str>,
        topics: &Coverage,
    ) -> Result<Vec<String>> {
        let list_key = |list| format!("{}/{}", self.link.name, qualified_name(tenant, list));
        let list_keys = AclListKeys {
            copied: list_key("narrowed-acls"),
            verbatim: list_key("acls"),
        };
        let TenantClients { source, local } = self.clients_for(tenant)?;
        let source_acls = match source.describe_acls(&AclFilter::default()) {
            Err(error) if tenant.is_some() && error.code() == Some(ErrorCode::SecurityDisabled) => {
                return Ok(Vec::new());
            }
            source_acls => source_acls?,
        };
        identity::confirm_same_cluster(source, view)?;
        let acls = TenantAcls {
            source_acls: source_acls.into_iter().collect(),
            local_acls: local
                .describe_acls(&AclFilter::default())?
                .into_iter()
                .collect(),
            copied: status::read(self.local.client()?, &list_keys.copied)?.unwrap_or_default(),
            verbatim: status::read(self.local.client()?, &list_keys.verbatim)?.unwrap_or_default(),
        };
        // A source with a configured cluster id keeps that id when it starts empty, so the check of
        // the id misses it. Its empty list of ACLs must not revoke the copies.
        if tenant.is_none()
            && !acls
                .source_acls
                .iter()
                .any(|acl| acls.is_copied_by_link(acl))
            && acls
                .local_acls
                .iter()
                .any(|acl| acls.is_copied_by_link(acl))
            && let Some(lost) =
                topic_lost_at_source(&self.link.topics(), view, acls.source_acls.is_empty())
        {
            return Ok(vec![format!(
                "the copied ACLs stay: the source has none of them, and has lost topic {lost}, so it may have started empty; they go once that topic is deleted or switched here"
            )]);
        }
        let mut notes = Vec::new();
        let mut wanted = if self.link.settings.all_acls {
            acls.wanted_unchanged(topics, &mut notes)
        } else {
            self.wanted_narrowed(tenant, &acls, topics, &mut notes)?
        };
        if tenant.is_none() {
            self.keep_needed_acls(&acls, topics, &mut wanted, &mut notes)?;
        }
        self.apply_acls(tenant, &acls, &wanted, &list_keys)?;
        Ok(notes)
    }

    /// Adds to `wanted` the revoked ACLs that a local topic still needs:
    ///
    /// * A topic that has switched keeps the ACLs that name it literally, and so do its views.
    /// * If this cluster allows everyone on a topic without ACLs, a topic keeps its last ACLs.
    fn keep_needed_acls(
        &mut self,
        acls: &TenantAcls,
        topics: &Coverage,
        wanted: &mut BTreeSet<Acl>,
        notes: &mut Vec<String>,
    ) -> Result<()> {
        let of_topics = || {
            acls.local_acls
                .iter()
                .filter(|acl| acl.resource_type == ResourceType::Topic)
        };
        let is_revoked = |acl: &Acl, wanted: &BTreeSet<Acl>| {
            acls.is_copied_by_link(acl)
                && !acls.is_copied_by_release_0_2(acl)
                && !wanted.contains(acl)
        };
        let mut revoked: Vec<&Acl> = of_topics().filter(|acl| is_revoked(acl, wanted)).collect();
        let all = self.link.topics();
        let switched: BTreeSet<_> = all
            .iter()
            .filter(|it| it.state == MirrorState::Writable)
            .map(|it| &*it.name)
            .inserted();
        let has_switched = |acl: &mut &Acl| {
            acl.pattern == PatternType::Literal
                && switched.contains(self.views.bases.stored(&acl.name))
        };
        wanted.extend(revoked.extract_if(.., has_switched).cloned());
        if revoked.is_empty() || !allows_everyone_without_acls(self.local.client()?)? {
            return Ok(());
        }
        let mut staying = AclIndex::default();
        for acl in of_topics().filter(|acl| !is_revoked(acl, wanted)) {
            staying.insert(acl);
        }
        for acl in &*wanted {
            staying.insert(acl);
        }
        for acl in revoked {
            let scope = scope_of(acl);
            let mut covered = names_within(&topics.mirrored, &scope);
            if let Some(name) = covered.find(|name| !staying.covers((ResourceType::Topic, name))) {
                notes.push(format!("the ACL to {acl} stays, because topic {name} would be open to everybody without it; `streambus acl delete` removes it"));
                wanted.insert(acl.clone());
            }
        }
        Ok(())
    }

    /// The ACLs of the source, as far as the link covers their resources.
    fn wanted_narrowed(
        &mut self,
        tenant: Option<&str>,
        acls: &TenantAcls,
        topics: &Coverage,
        notes: &mut Vec<String>,
    ) -> Result<BTreeSet<Acl>> {
        // The source must not choose this cluster's admins, so its cluster ACLs are left out. A
        // tenant's are copied, because "cluster" there means only the tenant.
        let mut wanted: BTreeSet<Acl> = acls
            .source_acls
            .iter()
            .filter(|acl| !KINDS.contains(&acl.resource_type))
            .cloned()
            .inserted();
        if tenant.is_none() {
            notes.extend(
                std::mem::take(&mut wanted)
                    .difference(&acls.local_acls)
                    .map(|acl| {
                        format!("the ACL to {acl} is left out: each cluster has its own admins")
                    }),
            );
        }
        for kind in KINDS.into_iter().filter(|kind| {
            acls.source_acls
                .iter()
                .chain(&acls.local_acls)
                .any(|acl| acl.resource_type == *kind)
        }) {
            let coverage = if kind == ResourceType::Topic {
                topics
            } else {
                &self.coverage(tenant, kind, topics)?
            };
            wanted.append(&mut acls.wanted_of_kind(kind, coverage, notes));
        }
        Ok(wanted)
    }

    /// Creates the missing ACLs of `wanted`, and deletes the link's other ACLs.
    fn apply_acls(
        &mut self,
        tenant: Option<&str>,
        acls: &TenantAcls,
        wanted: &BTreeSet<Acl>,
        list_keys: &AclListKeys,
    ) -> Result<()> {
        let new: Vec<&Acl> = wanted.difference(&acls.local_acls).collect();
        let (inherited, created): (Vec<_>, Vec<_>) = acls
            .local_acls
            .iter()
            .filter(|acl| acls.is_copied_by_link(acl))
            .partition(|acl| acls.is_copied_by_release_0_2(acl));
        // The lists are stored before the ACLs change. After a crash, a list may name an ACL that
        // does not exist, but each ACL that the link has created is listed.
        let copied: BTreeSet<_> = created.iter().chain(&new).copied().map(acl_key).inserted();
        let verbatim = created
            .iter()
            .chain(&new)
            .chain(&inherited)
            .copied()
            .filter(|acl| acls.source_acls.contains(acl))
            .map(acl_key)
            .collect();
        for (record, after, before) in [
            (&list_keys.copied, copied, &acls.copied),
            (&list_keys.verbatim, verbatim, &acls.verbatim),
        ] {
            if after != *before {
                status::write(self.local.client()?, record, &after)?;
            }
        }
        let revoked: Vec<_> = created
            .into_iter()
            .filter(|acl| !wanted.contains(acl))
            .collect();
        replace_acls(self.clients_for(tenant)?.local, &new, &revoked)
    }

    /// What the link covers of a tenant's groups, transactional ids or subjects.
    fn coverage(
        &mut self,
        tenant: Option<&str>,
        kind: ResourceType,
        topics: &Coverage,
    ) -> Result<Coverage> {
        let link = Arc::clone(&self.link);
        let mut coverage = Coverage {
            selected: scopes(".*"),
            ..Coverage::default()
        };
        if kind == ResourceType::Subject {
            // A link copies all subjects of a registry, or none.
            if topics.local_only.contains(SCHEMAS_TOPIC)
                || !link
                    .selection
                    .has_topic(&qualified_name(tenant, SCHEMAS_TOPIC))
            {
                coverage.selected.clear();
            }
            return Ok(coverage);
        }
        let cache_key = (tenant.map(str::to_owned), kind);
        let TenantClients { source, local } = self.clients_for(tenant)?;
        // If this cluster has no topics of its own, an idle group or transactional id here is a
        // copy or is left from a test. It then does not count as this cluster's own.
        let with_idle = !topics.local_only.is_empty();
        let listed = list_names(source, kind, true).and_then(|at_source| {
            let local_only = &list_names(local, kind, with_idle)? - &at_source;
            Ok(ListedNames {
                at_source,
                local_only,
            })
        });
        match listed {
            Ok(names) => {
                self.resource_names.insert(cache_key.clone(), names);
            }
            Err(_) if self.resource_names.contains_key(&cache_key) => {}
            Err(error) => return Err(error),
        }
        let names = &self.resource_names[&cache_key];
        coverage.mirrored.clone_from(&names.at_source);
        coverage.local_only.clone_from(&names.local_only);
        if kind == ResourceType::Group && tenant.is_none() {
            coverage.selected = scopes(&link.settings.groups);
            coverage.local_only.extend(
                coverage
                    .mirrored
                    .extract_if(.., |name| !link.selection.groups.matches(name)),
            );
        }
        Ok(coverage)
    }
}

/// The name of a mirror whose topic the source no longer has. Unless `one_is_enough`, the result is
/// `None` while the source still has the topic of any mirror.
fn topic_lost_at_source(
    topics: &[MirroredTopic],
    view: &ClusterView,
    one_is_enough: bool,
) -> Option<String> {
    let mirrored: BTreeSet<_> = view.topics.iter().map(|it| (&*it.name, it.id)).inserted();
    let mirrors = topics.iter().filter(|it| it.state.is_mirror());
    let (kept, lost): (Vec<_>, Vec<_>) =
        mirrors.partition(|it| mirrored.contains(&(&*it.name, it.source.topic_id)));
    let first = lost.first().filter(|_| one_is_enough || kept.is_empty());
    first.map(|it| it.name.clone())
}

/// The groups or the transactional ids of a cluster. Without `with_idle`, leaves out empty groups,
/// and ids without an ongoing transaction.
fn list_names(
    client: &mut Client,
    kind: ResourceType,
    with_idle: bool,
) -> Result<BTreeSet<String>> {
    if kind == ResourceType::Group {
        let groups = client
            .impatiently(Client::gather_groups)?
            .whole()?
            .into_iter();
        return Ok(groups
            .filter(|it| with_idle || it.state != "Empty")
            .map(|it| it.id)
            .collect());
    }
    // Kafka before 3.0 has no ListTransactions. Its ACLs are then copied unless they match an id of
    // this cluster.
    if let Err(ClientError::Unsupported(_)) = client.version_of::<ListTransactionsRequest<'_>>(None)
    {
        return Ok(BTreeSet::new());
    }
    let ids = client
        .impatiently(|client| client.gather_transactions(&TransactionFilter::default()))?
        .whole()?
        .into_iter();
    Ok(ids
        .filter(|it| (with_idle || it.state == "Ongoing") && !it.id.starts_with(MARK))
        .map(|it| it.id)
        .collect())
}

/// Changes ACLs in an order that never allows more than before or after: add denies, delete allows,
/// add allows, delete denies. The allows are deleted even if adding the denies fails.
fn replace_acls(client: &mut Client, new: &[&Acl], revoked: &[&Acl]) -> Result<()> {
    let with_permission = |all: &[&Acl], permission| {
        all.iter()
            .copied()
            .filter(|acl| acl.permission == permission)
            .cloned()
            .collect::<Vec<_>>()
    };
    let delete = |client: &mut Client, acls: Vec<Acl>| {
        acls.chunks(500).try_for_each(|some| {
            client
                .delete_acls(
                    &some
                        .iter()
                        .cloned()
                        .map(AclFilter::from)
                        .collect::<Vec<_>>(),
                )
                .map(drop)
        })
    };
    let denied = client.create_acls(&with_permission(new, Permission::Deny));
    delete(client, with_permission(revoked, Permission::Allow))?;
    denied?;
    client.create_acls(&with_permission(new, Permission::Allow))?;
    Ok(delete(client, with_permission(revoked, Permission::Deny))?)
}
