//! Follows the source's views of the mirrored topics: new ones, their definitions, and deletions.
//!
//! A view grants access, as an ACL does. So the link deletes a copy whose original is gone, while
//! it keeps the mirror of a deleted topic. The views of such a mirror stay too, for a recovery. A
//! view follows until its base switches.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use streambus_client::blocking::{
    Client, ConfigChange, ConfigOperation, ConfigOwner, ConfigResource,
};
use streambus_client::error::ClientError;
use streambus_client::mirror::{MirrorQuery, MirroredTopic};
use streambus_client::router::Topic;
use streambus_proto::acl::{AclFilter, ResourceType};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::inserted::Inserted;
use streambus_proto::tenant::{Quota, split};
use streambus_settings::views::{OF, OWNER, OWNER_DELETED, OWNER_DELETED_HERE};

use super::quotas::with_quotas_lifted;
use super::{LinkFollower, RoundSnapshot};
use crate::assessment::allows_everyone_without_acls;
use crate::error::Result;
use crate::settings::tenant_of;
use crate::status;
use crate::views::{
    CopiedView, CopiedViews, ViewBases, ViewDefinition, new_view, view_definitions,
};

/// A copy goes once the source has not listed its original for this long. The broker that answers
/// may not have heard of a new view yet.
const MISSING_FOR: Duration = Duration::from_secs(2);
/// The most views that one comparison creates, so that the status stays fresh.
const CREATED_AT_ONCE: usize = 200;

/// What the follower remembers of views between two comparisons.
pub(super) struct FollowedViews {
    /// The link's copies, also those whose bases have switched.
    pub(super) bases: Arc<ViewBases>,
    /// For each copy that the source does not list, the time when that was first seen.
    missing_since: BTreeMap<String, Instant>,
    /// By the local id of a base: the result of [`originals_here`].
    originals: BTreeMap<TopicId, Option<BTreeSet<String>>>,
}

impl FollowedViews {
    pub(super) fn read(local: &mut Client, link: &str) -> Result<FollowedViews> {
        Ok(FollowedViews {
            bases: Arc::new(ViewBases::of_link(local, link)?),
            missing_since: BTreeMap::new(),
            originals: BTreeMap::new(),
        })
    }
}

/// One cluster's side of a comparison.
struct ViewSide<'a> {
    /// All its topics, by name.
    topics: BTreeMap<&'a str, &'a Topic>,
    /// Those of its views of the followed bases.
    definitions: BTreeMap<String, ViewDefinition>,
}

impl<'a> ViewSide<'a> {
    fn read(
        client: &mut Client,
        topics: &'a [Topic],
        bases: &FollowedBases<'_>,
    ) -> Result<ViewSide<'a>> {
        let views = topics.iter().filter(|it| base_of(it, bases).is_some());
        let names: Vec<&str> = views.map(|it| &*it.name).collect();
        // Each view without a definition gets a note later.
        let (definitions, _) = view_definitions(client, &names)?.partial();
        Ok(ViewSide {
            topics: topics.iter().map(|it| (&*it.name, it)).inserted(),
            definitions,
        })
    }

    fn views(&self) -> impl Iterator<Item = &'a Topic> {
        self.topics.values().copied().filter(|it| it.is_view())
    }

    /// Its view with the name and the base of a view of the other side.
    fn counterpart(&self, view: &Topic) -> Option<&'a Topic> {
        let found = self.topics.get(&*view.name).copied();
        found.filter(|it| it.view_of == view.view_of)
    }
}

/// The link's topics that have not switched, by name.
type FollowedBases<'a> = BTreeMap<&'a str, &'a MirroredTopic>;

fn base_of<'a>(view: &Topic, bases: &FollowedBases<'a>) -> Option<&'a MirroredTopic> {
    bases.get(view.view_of.as_deref()?).copied()
}

/// The views of both clusters, and what the link knows of them.
struct ViewComparison<'a> {
    bases: FollowedBases<'a>,
    source: ViewSide<'a>,
    local: ViewSide<'a>,
    copies: CopiedViews,
    notes: Vec<String>,
}

impl ViewComparison<'_> {
    fn is_copy(&self, view: &Topic) -> bool {
        self.copies.get(&*view.name).is_some_and(|it| it.is(view))
    }

    /// Whether the source no longer has the topic of a mirror, or hides it.
    fn is_lost(&self, base: &str) -> bool {
        let at_source = self.source.topics.get(base).map(|it| it.id);
        at_source != self.bases.get(base).map(|it| it.source.topic_id)
    }

    /// Gives a copy the definition of its original, or returns a note. It makes one change, because
    /// a part of it could show more than both definitions do.
    fn redefine(&self, local: &mut Client, name: &str) -> Result<Option<String>> {
        let Some(wanted) = self.source.definitions.get(name) else {
            return Ok(Some(hidden_note(name)));
        };
        let Some(present) = self.local.definitions.get(name) else {
            return Ok(Some(format!("view {name} cannot be described here")));
        };
        let mut wanted = wanted.clone();
        // A user that this cluster has deleted stays deleted, although the source still has it.
        if let Some(mark) = present.get(OWNER_DELETED)
            && !wanted.contains_key(OWNER_DELETED)
            && present.get(OWNER) == wanted.get(OWNER)
            && is_owner_deleted_here(local, name)?
        {
            wanted.insert(OWNER_DELETED.to_owned(), mark.clone());
        }
        if *present == wanted {
            return Ok(None);
        }
        let names: BTreeSet<&String> = present.keys().chain(wanted.keys()).inserted();
        let changes = names.into_iter().map(|setting| ConfigChange {
            name: setting.clone(),
            operation: wanted
                .get(setting)
                .cloned()
                .map_or(ConfigOperation::Delete, ConfigOperation::Set),
        });
        let view = ConfigResource::Topic(name.to_owned());
        let altered = local.alter_configs(&view, &changes.collect::<Vec<_>>(), false);
        altered.err().map(|error| note_of(name, error)).transpose()
    }

    /// Forgets the copies that are gone. Those of a base that has switched stay, because a
    /// failback asks for them.
    fn forget_deleted(&mut self) {
        let local = &self.local.topics;
        let bases = &self.bases;
        self.copies.retain(|name, copy| {
            let own = local.get(&**name).filter(|topic| copy.is(topic));
            if let Some(own) = own {
                copy.id = Some(own.id.to_string());
            }
            let has_switched = local.contains_key(&*copy.base) && !bases.contains_key(&*copy.base);
            own.is_some() || has_switched
        });
    }
}

impl LinkFollower {
    /// Makes the copies of views match their originals. Returns notes. Without `has_acls`, this
    /// cluster may lack ACLs that the link copies.
    pub(super) fn follow_views(
        &mut self,
        snapshot: &RoundSnapshot,
        has_acls: bool,
    ) -> Result<Vec<String>> {
        let mirrors = snapshot.topics.iter();
        let bases: FollowedBases<'_> = mirrors.map(|it| (&*it.name, it)).inserted();
        let local = self.local.client()?;
        let local_topics = local.metadata(None)?.topics;
        let stored = CopiedView::read_all(local, &self.link.name)?;
        let mut comparison = ViewComparison {
            source: ViewSide::read(self.source.client()?, &snapshot.view.topics, &bases)?,
            local: ViewSide::read(local, &local_topics, &bases)?,
            bases,
            copies: stored.clone(),
            notes: Vec::new(),
        };
        comparison.forget_deleted();
        self.adopt_views(&mut comparison)?;
        // Revocations come first, so that no failure of a creation delays them.
        self.update_copies(&mut comparison)?;
        let new = self.plan_new_views(&mut comparison, has_acls)?;
        let local = self.local.client()?;
        // The list is stored first, so that it has each view that the link has created.
        if comparison.copies != stored {
            status::write(local, &CopiedView::key(&self.link.name), &comparison.copies)?;
        }
        let mut present: Vec<&Topic> = comparison.local.views().collect();
        present.retain(|it| comparison.is_copy(it));
        // If this comparison fails now, the ACLs of the new views must not count as revoked.
        self.views.bases = Arc::new(ViewBases::among(present.iter().chain(&new).copied()));
        for view in new {
            let definition = &comparison.source.definitions[&*view.name];
            match create_view(local, &view.name, definition, false) {
                Ok(()) => present.push(view),
                Err(error) => comparison.notes.push(note_of(&view.name, error)?),
            }
        }
        self.views.bases = Arc::new(ViewBases::among(present));
        Ok(comparison.notes)
    }

    /// Takes local views as copies: one that equals the source's, and after a failback the
    /// originals of the source's views.
    fn adopt_views(&mut self, comparison: &mut ViewComparison<'_>) -> Result<()> {
        let ids: BTreeSet<TopicId> = comparison.bases.values().map(|it| it.id).inserted();
        self.views.originals.retain(|id, _| ids.contains(id));
        let mut candidates: Vec<&Topic> = comparison.local.views().collect();
        candidates.retain(|it| !comparison.is_copy(it) && self.link.selection.has_topic(&it.name));
        for view in candidates {
            let base = base_of(view, &comparison.bases);
            let Some(base) = base.filter(|it| !comparison.is_lost(&it.name)) else {
                continue;
            };
            if !self.views.originals.contains_key(&base.id) {
                let found = originals_here(self.source.client()?, base)?;
                self.views.originals.insert(base.id, found);
            }
            let id = view.id.to_string();
            let counterpart = comparison.source.counterpart(view);
            let definition = comparison.source.definitions.get(&*view.name);
            let is_equal =
                definition.is_some() && definition == comparison.local.definitions.get(&*view.name);
            let originals = self.views.originals[&base.id].as_ref();
            if is_equal || originals.is_some_and(|all| counterpart.is_some() || all.contains(&id)) {
                let notes = claim_view(self.local.client()?, view)?;
                comparison.notes.extend(notes);
                let copy = CopiedView {
                    base: base.name.clone(),
                    id: Some(id),
                    source_id: counterpart.map(|it| it.id.to_string()),
                };
                comparison.copies.insert(view.name.to_string(), copy);
            }
        }
        Ok(())
    }

    /// Gives each copy the definition of its original, or deletes it.
    fn update_copies(&mut self, comparison: &mut ViewComparison<'_>) -> Result<()> {
        let local = self.local.client()?;
        let mut missing = std::mem::take(&mut self.views.missing_since);
        let mut copies: Vec<&Topic> = comparison.local.views().collect();
        copies.retain(|it| comparison.is_copy(it) && base_of(it, &comparison.bases).is_some());
        for copy in copies {
            let name = &*copy.name;
            let source_id = comparison.copies[name].source_id.as_ref();
            let failure = match comparison.source.topics.get(name) {
                Some(listed) if Some(&listed.id.to_string()) == source_id => {
                    comparison.redefine(local, name)?
                }
                // The ACLs for this name are now meant for something else.
                Some(_) => delete_view(local, name)?
                    .or_else(|| Some(format!("view {name} is replaced at the source"))),
                None if comparison.is_lost(copy.stored_name()) => {
                    comparison.notes.push(format!(
                        "view {name} stays as it was, because the source has lost its base"
                    ));
                    None
                }
                None => {
                    let since = missing.remove(name).unwrap_or_else(Instant::now);
                    self.views.missing_since.insert(name.to_owned(), since);
                    if since.elapsed() < MISSING_FOR {
                        Some(format!(
                            "view {name} is deleted at the source, and goes soon"
                        ))
                    } else {
                        delete_view(local, name)?
                    }
                }
            };
            // After a promotion, the copy would go on showing what the source has revoked.
            if let Some(note) = failure {
                self.promotion_blocker = Some(note.clone());
                comparison.notes.push(note);
            }
        }
        Ok(())
    }

    /// The source's views that this cluster would create. It adds them to the copies.
    fn plan_new_views<'a>(
        &mut self,
        comparison: &mut ViewComparison<'a>,
        has_acls: bool,
    ) -> Result<Vec<&'a Topic>> {
        let originals: Vec<&'a Topic> = comparison.source.views().collect();
        let mut new = Vec::new();
        for view in originals {
            let name = &*view.name;
            let own = comparison.local.topics.get(name);
            let is_selected = self.link.selection.has_topic(name);
            let lacks_acls = !has_acls && (self.link.settings.acls || tenant_of(name).is_some());
            let base = base_of(view, &comparison.bases);
            let why = match base.filter(|it| !comparison.is_lost(&it.name)) {
                _ if own.is_some_and(|it| comparison.is_copy(it)) => continue,
                None if own.is_some() || !is_selected => continue,
                None => "its base is not mirrored",
                Some(_) if !is_selected => "the link's patterns do not choose it",
                Some(_) if own.is_some() => {
                    "this cluster has a topic of that name; delete that one, or exclude it"
                }
                Some(_) if !self.has_sixth_version => {
                    "it needs cluster version 6; run `streambus cluster upgrade finalize`"
                }
                Some(_) if lacks_acls => "it waits for its ACLs",
                Some(_) if new.len() == CREATED_AT_ONCE => {
                    self.promotion_blocker = Some(format!("view {name} is not copied yet"));
                    "it waits for its turn"
                }
                Some(base) => {
                    let definition = comparison.source.definitions.get(name);
                    if let Some(note) = obstacle(self.local.client()?, name, base, definition)? {
                        comparison.notes.push(note);
                        continue;
                    }
                    let copy = CopiedView {
                        base: base.name.clone(),
                        id: None,
                        source_id: Some(view.id.to_string()),
                    };
                    comparison.copies.insert(name.to_owned(), copy);
                    new.push(view);
                    continue;
                }
            };
            let note = format!("view {name} is left out: {why}");
            comparison.notes.push(note);
        }
        Ok(new)
    }
}

/// If the source has taken a base over from this cluster: the ids of the local views that it has
/// copied before. `None` if the base did not fail back.
fn originals_here(source: &mut Client, base: &MirroredTopic) -> Result<Option<BTreeSet<String>>> {
    let query = MirrorQuery {
        topics: Some(vec![base.name.clone()]),
        ..MirrorQuery::default()
    };
    let topics = match source.describe_mirrors(&query) {
        Err(ClientError::Unsupported(_)) => Vec::new(),
        Err(error @ ClientError::Refused { .. }) if !error.may_pass() => Vec::new(),
        mirrors => mirrors?.topics,
    };
    let Some(successor) = topics.iter().find(|it| it.source.topic_id == base.id) else {
        return Ok(None);
    };
    if status::is_read_denied(source) {
        return Ok(Some(BTreeSet::new()));
    }
    let copies = CopiedView::read_all(source, &successor.source.link)?.into_values();
    Ok(Some(copies.filter_map(|it| it.source_id).inserted()))
}

/// Changes nothing in a view, so that the cluster knows it as the link's, and refuses the changes
/// of others. Returns a note if the cluster refuses.
fn claim_view(local: &mut Client, view: &Topic) -> Result<Option<String>> {
    let base = view.stored_name();
    let own_name = split(base).map_or(base, |(_, own)| own);
    let change = ConfigChange {
        name: OF.to_owned(),
        operation: ConfigOperation::Set(own_name.to_owned()),
    };
    let resource = ConfigResource::Topic(view.name.to_string());
    let refusal = local.alter_configs(&resource, &[change], false).err();
    refusal.map(|error| note_of(&view.name, error)).transpose()
}

/// Whether this cluster has deleted the owner of a view. A view that is gone counts as such.
fn is_owner_deleted_here(local: &mut Client, name: &str) -> Result<bool> {
    let found = local.gather_configs(ConfigOwner::Topic, &[name], Some(&[OWNER_DELETED_HERE]))?;
    let (facts, _) = found.partial();
    let fact = facts.get(name).and_then(|it| it.value(OWNER_DELETED_HERE));
    Ok(fact != Some("false"))
}

/// A note about why this cluster must not or would not create a view.
fn obstacle(
    local: &mut Client,
    name: &str,
    base: &MirroredTopic,
    definition: Option<&ViewDefinition>,
) -> Result<Option<String>> {
    let Some(definition) = definition else {
        return Ok(Some(hidden_note(name)));
    };
    if tenant_of(name).is_none() && would_open(local, name, &base.name)? {
        return Ok(Some(format!(
            "view {name} is left out: no ACL covers it here, so it would open records of {} to everybody; give it an ACL",
            base.name
        )));
    }
    // Validating first keeps a refusal, which repeats in each comparison, out of the audit log.
    let refusal = create_view(local, name, definition, true).err();
    refusal.map(|error| note_of(name, error)).transpose()
}

/// Whether everybody could read a view, while ACLs restrict its base.
fn would_open(local: &mut Client, view: &str, base: &str) -> Result<bool> {
    if !allows_everyone_without_acls(local)? {
        return Ok(false);
    }
    let mut acls = match local.describe_acls(&AclFilter::default()) {
        Err(error) if error.code() == Some(ErrorCode::SecurityDisabled) => Vec::new(),
        acls => acls?,
    };
    acls.retain(|acl| acl.resource_type == ResourceType::Topic);
    let is_covered = |name: &str| acls.iter().any(|acl| acl.covers(name));
    Ok(is_covered(base) && !is_covered(view))
}

fn create_view(
    local: &mut Client,
    name: &str,
    definition: &ViewDefinition,
    validate_only: bool,
) -> Result<(), ClientError> {
    let view = new_view(name, definition);
    with_quotas_lifted(local, tenant_of(name), &[Quota::Topics], |local| {
        local.add_topic(&view, validate_only).map(drop)
    })
}

/// Returns a note if the cluster refuses.
fn delete_view(local: &mut Client, name: &str) -> Result<Option<String>> {
    let mut outcomes = local.delete_topics(&[name])?.into_iter();
    let refusal = outcomes.find_map(|(_, outcome)| outcome.err());
    refusal.map(|why| note_of(name, why.of(name))).transpose()
}

fn hidden_note(name: &str) -> String {
    format!(
        "view {name} does not follow: the source does not show its settings; the link's user needs describe-configs on it"
    )
}

/// A lasting refusal concerns one view, and becomes a note. Any other error ends the comparison.
fn note_of(name: &str, error: ClientError) -> Result<String> {
    if error.may_pass() {
        return Err(error.into());
    }
    Ok(format!("view {name} does not follow: {error}"))
}
