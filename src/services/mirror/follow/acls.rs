//! Follows the source's ACLs. It removes only those that it has copied.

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

use super::Follower;
use crate::assessment::opens_the_uncovered;
use crate::error::Result;
use crate::follow::acls::narrow::{Coverage, scope_of, with_scope, within};
use crate::options::{latest, topics_of};
use crate::pattern::scopes;
use crate::requests::full_name;
use crate::settings::{SCHEMAS_TOPIC, holds_schemas, tenant_of};
use crate::{identity, status};

const KINDS: [ResourceType; 4] = [
    ResourceType::Topic,
    ResourceType::Group,
    ResourceType::TransactionalId,
    ResourceType::Subject,
];

/// The names at the source and those of this cluster's own, by tenant and kind, as last listed.
/// With them, an ACL is revoked also while a coordinator is away.
pub(super) type KnownNames =
    BTreeMap<(Option<String>, ResourceType), (BTreeSet<String>, BTreeSet<String>)>;

/// The ACLs of one tenant on both sides.
struct AclSides {
    theirs: BTreeSet<Acl>,
    ours: BTreeSet<Acl>,
    /// The keys of those that the link has made.
    copied: BTreeSet<String>,
    /// The keys of those that it has copied as they are. Release 0.2 knows only this list, and what
    /// it has copied is in no other.
    verbatim: BTreeSet<String>,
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

impl AclSides {
    /// Whether release 0.2 has copied it. Clients may rely on it, so it stays until it is revoked.
    fn is_inherited(&self, acl: &Acl) -> bool {
        self.theirs.contains(acl)
            && self.verbatim.contains(&key(acl))
            && !self.copied.contains(&key(acl))
    }

    fn is_of_link(&self, acl: &Acl) -> bool {
        self.copied.contains(&key(acl)) || self.verbatim.contains(&key(acl))
    }

    /// All ACLs of the source that this cluster takes.
    fn unchanged(&self, topics: &Coverage, notes: &mut Vec<String>) -> BTreeSet<Acl> {
        let mut wanted = BTreeSet::new();
        for acl in &self.theirs {
            if let Err(why) = acl.check() {
                notes.push(format!("the ACL to {acl} is left out: {why}"));
                continue;
            }
            if acl.resource_type == ResourceType::Cluster {
                notes.push(format!("the ACL to {acl} holds for this cluster too"));
            } else if acl.resource_type == ResourceType::Topic
                && let Some(own) = within(&topics.foreign, &scope_of(acl)).next()
            {
                notes.push(format!(
                    "the ACL to {acl} also reaches this cluster's own topics, such as {own}"
                ));
            }
            wanted.insert(acl.clone());
        }
        let own = self
            .ours
            .difference(&self.theirs)
            .filter(|acl| !self.is_of_link(acl));
        notes.extend(own.map(|acl| format!("the ACL to {acl} exists only here")));
        wanted
    }

    /// The ACLs of one kind that the link should have here.
    fn wanted(
        &self,
        kind: ResourceType,
        coverage: &Coverage,
        notes: &mut Vec<String>,
    ) -> BTreeSet<Acl> {
        let mut wanted = BTreeSet::new();
        let mut allowed = BTreeSet::new();
        let mut outside = 0;
        let ours = || self.ours.iter().filter(|acl| acl.resource_type == kind);
        for permission in [Permission::Allow, Permission::Deny] {
            for acl in self
                .theirs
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
                if narrowed.lacks_future {
                    notes.push(format!("the ACL to {acl} cannot be narrowed to the link's pattern: it holds for the names that the link has ({count}), and for none that come after a switch; --all-acls copies it unchanged"));
                } else if count > 0 {
                    notes.push(format!(
                        "the ACL to {acl} is narrowed to what the link covers"
                    ));
                } else {
                    outside += 1;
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
                ours()
                    .filter(|acl| acl.permission == permission && self.is_inherited(acl))
                    .map(scope_of),
            );
        }
        notes.extend((outside > 0).then(|| {
            format!(
                "ACLs of {}s that the link does not cover are left out ({outside})",
                kind.as_str()
            )
        }));
        for acl in ours().filter(|acl| !wanted.contains(acl)) {
            if self.is_inherited(acl) {
                notes.push(format!("the ACL to {acl} was copied earlier, and reaches beyond the link; `streambus acl delete` removes it"));
            } else if !self.is_of_link(acl)
                && !self.theirs.contains(acl)
                && within(&coverage.present, &scope_of(acl)).next().is_some()
            {
                notes.push(format!(
                    "the ACL to {acl} exists only here, and applies to what the link copies"
                ));
            }
        }
        wanted
    }
}

impl Follower {
    /// Returns notes. The ACLs of a tenant follow with the tenant.
    pub(super) fn follow_acls(&mut self, view: &ClusterView) -> Result<Vec<String>> {
        let mut tenants = self.all_tenants();
        tenants.retain(|tenant| tenant.is_some() || self.link.settings.acls);
        if tenants.is_empty() {
            return Ok(Vec::new());
        }
        let local = self.local.client()?;
        let mirrors = latest(local, false)?;
        let mut foreign: BTreeSet<String> = local
            .metadata(None)?
            .topics
            .iter()
            .map(|it| it.name.to_string())
            .inserted();
        let coming = view
            .topics
            .iter()
            .map(|it| it.name.to_string())
            .filter(|name| self.link.selection.has_topic(name) && !foreign.contains(name));
        let present: BTreeSet<String> = coming
            .chain(
                topics_of(&mirrors, &self.link.name)
                    .iter()
                    .map(|it| it.name.clone()),
            )
            .inserted();
        foreign.retain(|name| {
            !present.contains(name) && (holds_schemas(name) || InternalTopic::named(name).is_none())
        });
        let mut notes = Vec::new();
        let mut outcome = Ok(());
        for tenant in tenants.iter().map(Option::as_deref) {
            let prefix = full_name(tenant, "");
            let own = |all: &BTreeSet<String>| {
                all.iter()
                    .filter(|name| tenant_of(name) == tenant)
                    .map(|name| name[prefix.len()..].to_owned())
                    .collect()
            };
            let mut topics = Coverage {
                selected: scopes(".*"),
                excluded: Vec::new(),
                present: own(&present),
                foreign: own(&foreign),
            };
            if tenant.is_none() {
                topics.selected = scopes(&self.link.settings.topics);
                topics.excluded = scopes(&self.link.settings.exclude)
                    .into_iter()
                    .map(|it| it.0)
                    .collect();
            }
            let whose = tenant.map_or_default(|id| format!("in tenant {id}, "));
            // One tenant's failure must not keep another's revoked rights.
            let followed = self
                .follow_acls_of(view, tenant, &topics)
                .map(|own| notes.extend(own.iter().map(|note| format!("{whose}{note}"))));
            outcome = outcome.and(followed);
        }
        outcome.map(|()| notes)
    }

    fn follow_acls_of(
        &mut self,
        view: &ClusterView,
        tenant: Option<&str>,
        topics: &Coverage,
    ) -> Result<Vec<String>> {
        let records = ["narrowed-acls", "acls"]
            .map(|list| format!("{}/{}", self.link.name, full_name(tenant, list)));
        let (source, local) = self.visit(tenant)?;
        let theirs = match source.describe_acls(&AclFilter::default()) {
            Err(error) if tenant.is_some() && error.code() == Some(ErrorCode::SecurityDisabled) => {
                return Ok(Vec::new());
            }
            theirs => theirs?,
        };
        identity::confirm(source, view)?;
        let sides = AclSides {
            theirs: theirs.into_iter().collect(),
            ours: local
                .describe_acls(&AclFilter::default())?
                .into_iter()
                .collect(),
            copied: status::read(self.local.client()?, &records[0])?.unwrap_or_default(),
            verbatim: status::read(self.local.client()?, &records[1])?.unwrap_or_default(),
        };
        // A cluster whose id is configured keeps it when it starts empty.
        if tenant.is_none()
            && !sides.theirs.iter().any(|acl| sides.is_of_link(acl))
            && sides.ours.iter().any(|acl| sides.is_of_link(acl))
            && let Some(lost) = lost_topic(&self.link.topics(), view, sides.theirs.is_empty())
        {
            return Ok(vec![format!(
                "the copied ACLs stay: the source has none of them, and has lost topic {lost}, so it may have started empty; they go once that topic is deleted or switched here"
            )]);
        }
        let mut notes = Vec::new();
        let mut wanted = if self.link.settings.all_acls {
            sides.unchanged(topics, &mut notes)
        } else {
            self.narrowed(tenant, &sides, topics, &mut notes)?
        };
        if tenant.is_none() {
            self.spare(&sides, topics, &mut wanted, &mut notes)?;
        }
        self.make_acls(tenant, &sides, &wanted, &records)?;
        Ok(notes)
    }

    /// Keeps the revoked ACLs that a topic needs here. A topic that has moved keeps those with its
    /// name. Where a topic without ACLs is open, each one keeps its last.
    fn spare(
        &mut self,
        sides: &AclSides,
        topics: &Coverage,
        wanted: &mut BTreeSet<Acl>,
        notes: &mut Vec<String>,
    ) -> Result<()> {
        let of_topics = || {
            sides
                .ours
                .iter()
                .filter(|acl| acl.resource_type == ResourceType::Topic)
        };
        let goes = |acl: &Acl, wanted: &BTreeSet<Acl>| {
            sides.is_of_link(acl) && !sides.is_inherited(acl) && !wanted.contains(acl)
        };
        let mut revoked: Vec<&Acl> = of_topics().filter(|acl| goes(acl, wanted)).collect();
        let all = self.link.topics();
        let moved: BTreeSet<_> = all
            .iter()
            .filter(|it| it.state == MirrorState::Writable)
            .map(|it| &it.name)
            .inserted();
        let has_moved =
            |acl: &mut &Acl| acl.pattern == PatternType::Literal && moved.contains(&acl.name);
        wanted.extend(revoked.extract_if(.., has_moved).cloned());
        if revoked.is_empty() || !opens_the_uncovered(self.local.client()?)? {
            return Ok(());
        }
        let mut staying = AclIndex::default();
        let own = of_topics().filter(|acl| !goes(acl, wanted));
        own.for_each(|acl| staying.insert(acl));
        for acl in &*wanted {
            staying.insert(acl);
        }
        for acl in revoked {
            let scope = scope_of(acl);
            let mut covered = within(&topics.present, &scope);
            if let Some(name) = covered.find(|name| !staying.covers((ResourceType::Topic, name))) {
                notes.push(format!("the ACL to {acl} stays, because topic {name} would be open to everybody without it; `streambus acl delete` removes it"));
                wanted.insert(acl.clone());
            }
        }
        Ok(())
    }

    /// The ACLs of the source, as far as the link covers their resources.
    fn narrowed(
        &mut self,
        tenant: Option<&str>,
        sides: &AclSides,
        topics: &Coverage,
        notes: &mut Vec<String>,
    ) -> Result<BTreeSet<Acl>> {
        // The source does not choose our admins. Within a tenant, "cluster" means the tenant.
        let mut wanted: BTreeSet<Acl> = sides
            .theirs
            .iter()
            .filter(|acl| !KINDS.contains(&acl.resource_type))
            .cloned()
            .inserted();
        if tenant.is_none() {
            notes.extend(
                std::mem::take(&mut wanted)
                    .difference(&sides.ours)
                    .map(|acl| {
                        format!("the ACL to {acl} is left out: each cluster has its own admins")
                    }),
            );
        }
        for kind in KINDS.into_iter().filter(|kind| {
            sides
                .theirs
                .iter()
                .chain(&sides.ours)
                .any(|acl| acl.resource_type == *kind)
        }) {
            let coverage = if kind == ResourceType::Topic {
                topics
            } else {
                &self.coverage(tenant, kind, topics)?
            };
            wanted.append(&mut sides.wanted(kind, coverage, notes));
        }
        Ok(wanted)
    }

    /// `records` has the keys of the two lists in the status topic.
    fn make_acls(
        &mut self,
        tenant: Option<&str>,
        sides: &AclSides,
        wanted: &BTreeSet<Acl>,
        records: &[String; 2],
    ) -> Result<()> {
        let new: Vec<&Acl> = wanted.difference(&sides.ours).collect();
        let (inherited, made): (Vec<_>, Vec<_>) = sides
            .ours
            .iter()
            .filter(|acl| sides.is_of_link(acl))
            .partition(|acl| sides.is_inherited(acl));
        // The lists come first. After a crash they may name an ACL too many, but never one too few.
        let copied: BTreeSet<_> = made.iter().chain(&new).copied().map(key).inserted();
        let verbatim = made
            .iter()
            .chain(&new)
            .chain(&inherited)
            .copied()
            .filter(|acl| sides.theirs.contains(acl))
            .map(key)
            .collect();
        for (record, after, before) in [
            (&records[0], copied, &sides.copied),
            (&records[1], verbatim, &sides.verbatim),
        ] {
            if after != *before {
                status::write(self.local.client()?, record, &after)?;
            }
        }
        let revoked: Vec<_> = made
            .into_iter()
            .filter(|acl| !wanted.contains(acl))
            .collect();
        exchange(self.visit(tenant)?.1, &new, &revoked)
    }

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
            // A registry is the source's as a whole, or not at all.
            if topics.foreign.contains(SCHEMAS_TOPIC)
                || !link.selection.has_topic(&full_name(tenant, SCHEMAS_TOPIC))
            {
                coverage.selected.clear();
            }
            return Ok(coverage);
        }
        let known = (tenant.map(str::to_owned), kind);
        let (source, local) = self.visit(tenant)?;
        // Without topics of its own, this cluster has an idle name only as a copy or from a test.
        let listed = names(source, kind, true).and_then(|theirs| {
            let own = &names(local, kind, !topics.foreign.is_empty())? - &theirs;
            Ok((theirs, own))
        });
        match listed {
            Err(_) if self.names.contains_key(&known) => {}
            listed => drop(self.names.insert(known.clone(), listed?)),
        }
        (coverage.present, coverage.foreign) = self.names[&known].clone();
        if kind == ResourceType::Group && tenant.is_none() {
            coverage.selected = scopes(&link.settings.groups);
            coverage.foreign.extend(
                coverage
                    .present
                    .extract_if(.., |name| !link.selection.groups.matches(name)),
            );
        }
        Ok(coverage)
    }
}

/// A mirror whose topic the source no longer has. Unless `one_is_enough`, it must lack all.
fn lost_topic(topics: &[MirroredTopic], view: &ClusterView, one_is_enough: bool) -> Option<String> {
    let present: BTreeSet<_> = view.topics.iter().map(|it| (&*it.name, it.id)).inserted();
    let mirrors = topics.iter().filter(|it| it.state.is_mirror());
    let (kept, lost): (Vec<_>, Vec<_>) =
        mirrors.partition(|it| present.contains(&(&*it.name, it.source.topic_id)));
    let first = lost.first().filter(|_| one_is_enough || kept.is_empty());
    first.map(|it| it.name.clone())
}

/// The groups or the transactional ids of a cluster.
fn names(client: &mut Client, kind: ResourceType, with_idle: bool) -> Result<BTreeSet<String>> {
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
    // Kafka before 3.0 cannot list them. Its ACLs then follow unless they reach an id of ours.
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

/// Changes ACLs in an order that never allows more than before or after.
fn exchange(client: &mut Client, new: &[&Acl], revoked: &[&Acl]) -> Result<()> {
    let those = |all: &[&Acl], permission| {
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
    let denied = client.create_acls(&those(new, Permission::Deny));
    delete(client, those(revoked, Permission::Allow))?;
    denied?;
    client.create_acls(&those(new, Permission::Allow))?;
    Ok(delete(client, those(revoked, Permission::Deny))?)
}
