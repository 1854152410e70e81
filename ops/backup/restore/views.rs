//! Restores views, with their filters and their owners.
//!
//! A view grants access, so one that the cluster lacks may have been deleted on purpose. A whole
//! restore brings the views of the topics that it fills, and those that were backed up without
//! their bases. Any other view comes only by name.

use std::collections::BTreeMap;

use streambus_client::blocking::Client;
use streambus_client::consumer::Isolation;
use streambus_client::gathered::Gap;
use streambus_client::mirror::{MirrorQuery, MirroredTopic};
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_mirror::{ViewDefinition, new_view, view_definitions};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::inserted::Inserted;
use streambus_proto::tenant::joined;
use streambus_settings::views::{OF, OWNER, OWNER_DELETED, is_setting};

use super::plan::Target;
use super::{Restore, RestoredTopic, TopicState, permissions};
use crate::BackupError;
use crate::cluster::{is_final, tenant_of};
use crate::manifest::{Contents, SavedView};
use crate::notes::{Notes, RestoreFailure, Warning};

/// A view to restore.
pub(super) struct ViewTarget<'a> {
    pub(super) saved: &'a SavedView,
    /// Its name in the cluster.
    pub(super) name: String,
    /// The name of its base in the cluster.
    pub(super) base: String,
    definition: ViewDefinition,
    /// `Planned` until this run has created or refused it.
    pub(super) state: TopicState,
    /// Where the backup's records of the base end. Empty while the base lacks some, and if the view
    /// is refused.
    pub(super) ends: Vec<i64>,
}

impl ViewTarget<'_> {
    pub(super) fn is_new(&self) -> bool {
        self.state == TopicState::Planned
    }

    /// The topic of the restore that is its base.
    pub(super) fn base_among<'t, 'a>(&self, targets: &'t [Target<'a>]) -> Option<&'t Target<'a>> {
        let place = targets.binary_search_by(|it| it.saved.name.cmp(&self.saved.base));
        let found = &targets[place.ok()?];
        (found.saved.id == self.saved.base_id && found.name == self.base).then_some(found)
    }

    pub(super) fn outcome(self) -> RestoredTopic {
        RestoredTopic {
            name: self.name,
            view_of: Some(self.base),
            partitions: self.ends.len(),
            state: self.state,
            log_ends: self.ends,
            aborted_transactions: 0,
        }
    }

    fn refuse(&mut self, failure: RestoreFailure, notes: &mut Notes<'_>) {
        self.state = TopicState::Refused;
        self.ends.clear();
        notes.fail(failure);
    }
}

/// What the cluster has of the names that views use.
struct PresentViews {
    topics: BTreeMap<String, Topic>,
    definitions: BTreeMap<String, ViewDefinition>,
    /// The bases that are or were copies, with their forks.
    copies: BTreeMap<String, MirroredTopic>,
}

impl PresentViews {
    fn read(client: &mut Client, views: &[ViewTarget<'_>]) -> Result<PresentViews, BackupError> {
        let topics = client.retrying(Client::list_topics)?.into_iter();
        let topics: BTreeMap<_, _> = topics.map(|it| (it.name.to_string(), it)).inserted();
        let mut names: Vec<&str> = views.iter().map(|view| &*view.name).collect();
        names.retain(|name| topics.get(*name).is_some_and(Topic::is_view));
        let query = MirrorQuery {
            with_forks: true,
            ..MirrorQuery::default()
        };
        let copies = client.describe_mirrors(&query)?.topics.into_iter();
        Ok(PresentViews {
            definitions: view_definitions(client, &names)?.partial().0,
            copies: copies.map(|it| (it.name.clone(), it)).inserted(),
            topics,
        })
    }

    /// The view's base, if that is a copy of the topic which the backup knew.
    fn copied_base(&self, view: &ViewTarget<'_>) -> Option<&MirroredTopic> {
        let copy = self.copies.get(&view.base);
        copy.filter(|it| it.source.topic_id.to_string() == view.saved.base_id)
    }

    /// The view's base, if that is the topic which the backup knew, or a copy of it.
    fn base(&self, view: &ViewTarget<'_>) -> Option<&Topic> {
        let base = self.topics.get(&view.base);
        base.filter(|it| {
            it.id.to_string() == view.saved.base_id || self.copied_base(view).is_some()
        })
    }

    /// For a view whose base is not restored now. After the fork of a copy, other records have the
    /// offsets.
    fn ends(&self, client: &mut Client, view: &ViewTarget<'_>) -> Result<Vec<i64>, BackupError> {
        let Some(base) = self.base(view) else {
            return Err(BackupError::ForeignBase {
                view: view.name.clone(),
                base: view.base.clone(),
            });
        };
        if let Some(copy) = self.copied_base(view).filter(|it| !it.forks.is_empty()) {
            return Ok(copy.forks.iter().map(|fork| fork.offset.0).collect());
        }
        let indexes = base.partitions.keys();
        let partitions: Vec<_> = indexes
            .map(|index| TopicPartition::new(&*base.name, *index))
            .collect();
        let ends = client.end_offsets(&partitions, Isolation::ReadUncommitted);
        Ok(ends.whole()?.values().map(|end| end.0).collect())
    }
}

impl Restore<'_> {
    pub(super) fn selects_view(&self, view: &SavedView) -> bool {
        self.request.names(&view.name) || (self.request.topics.is_empty() && !self.request.no_views)
    }

    fn view_target<'a>(&self, saved: &'a SavedView) -> ViewTarget<'a> {
        let name = self.request.new_name.as_ref().unwrap_or(&saved.name);
        let mut definition = saved.settings.clone();
        let settings = self.request.settings.iter();
        if settings.clone().any(|(name, _)| name == OWNER) {
            definition.remove(OWNER_DELETED);
        }
        definition.extend(settings.filter(|(name, _)| is_setting(name)).cloned());
        let base = &definition[OF];
        ViewTarget {
            saved,
            name: name.clone(),
            base: tenant_of(name).map_or_else(|| base.clone(), |id| joined(id, base)),
            definition,
            state: TopicState::Planned,
            ends: Vec::new(),
        }
    }

    /// The views to restore. `targets` are sorted by their names in the backup.
    pub(super) fn plan_views<'a>(
        &self,
        client: &mut Client,
        contents: &'a Contents,
        targets: &[Target<'_>],
        notes: &mut Notes<'_>,
    ) -> Result<Vec<ViewTarget<'a>>, BackupError> {
        let mut chosen = Vec::new();
        let mut left_out = Vec::new();
        for saved in &contents.views {
            if self.selects_view(saved) {
                chosen.push(self.view_target(saved));
            } else if self.request.names(&saved.base)
                && self.request.new_name.is_none()
                && !self.request.no_views
            {
                left_out.push(saved.name.clone());
            }
        }
        let has_view_settings = self.request.settings.iter().any(|it| is_setting(&it.0));
        if has_view_settings && !chosen.iter().any(|it| self.request.names(&it.saved.name)) {
            let why = "the settings of a view apply only to views that are named; name them";
            return Err(BackupError::Invalid(why.to_owned()));
        }
        let mut views = Vec::new();
        if !chosen.is_empty() {
            views = self.fit_views(client, contents, chosen, targets, &mut left_out, notes)?;
        }
        check_creations(client, &views, targets)?;
        notes.warn_of_all(&left_out, Warning::ViewsLeftOut);
        Ok(views)
    }

    /// Compares the chosen views with the cluster. Returns those that belong to the restore.
    fn fit_views<'a>(
        &self,
        client: &mut Client,
        contents: &Contents,
        chosen: Vec<ViewTarget<'a>>,
        targets: &[Target<'_>],
        left_out: &mut Vec<String>,
        notes: &mut Notes<'_>,
    ) -> Result<Vec<ViewTarget<'a>>, BackupError> {
        let present = PresentViews::read(client, &chosen)?;
        let mut views = Vec::new();
        let mut taken = Vec::new();
        let saved = contents.topics_by_name();
        for mut view in chosen {
            let is_named =
                self.request.names(&view.saved.name) || !saved.contains_key(&*view.saved.base);
            let base = view.base_among(targets);
            if let Some(own) = present.topics.get(&view.name) {
                let is_equal = present.definitions.get(&view.name) == Some(&view.definition);
                let has_base =
                    own.view_of.as_deref() == Some(&*view.base) && present.base(&view).is_some();
                let is_earlier = has_base && if is_named { is_equal } else { base.is_some() };
                if !is_earlier {
                    taken.push(view.name);
                    continue;
                }
                if !is_equal {
                    notes.warn(Warning::Differs(format!("view {}", view.name)));
                }
                view.state = TopicState::RestoredEarlier;
            } else if !is_named && base.is_none_or(|base| base.was_complete) {
                left_out.push(view.name);
                continue;
            }
            view.ends = match base {
                Some(base) => base.saved.partitions.iter().map(|it| it.log_end).collect(),
                None => present.ends(client, &view)?,
            };
            views.push(view);
        }
        if !taken.is_empty() && !self.request.skip_existing {
            return Err(BackupError::TopicsExist(taken));
        }
        for name in taken {
            notes.warn(Warning::TopicKept(name));
        }
        Ok(views)
    }
}

/// Fails if the cluster would refuse the new views, as far as it can tell before their bases exist.
fn check_creations(
    client: &mut Client,
    views: &[ViewTarget<'_>],
    targets: &[Target<'_>],
) -> Result<(), BackupError> {
    let new = || views.iter().filter(|view| view.is_new());
    if new().next().is_some() && client.cluster_version()? < Some(6) {
        let names = new().map(|view| view.name.clone());
        return Err(BackupError::ViewsUnsupported(names.collect()));
    }
    for view in new() {
        if view.base_among(targets).is_some() {
            permissions::require_base(client, &view.name, &view.base)?;
        } else {
            client.add_topic(&new_view(&view.name, &view.definition), true)?;
        }
    }
    Ok(())
}

/// Creates the views whose bases have their records.
pub(super) fn create(
    client: &mut Client,
    views: &mut [ViewTarget<'_>],
    targets: &[Target<'_>],
    notes: &mut Notes<'_>,
) -> Result<(), BackupError> {
    let mut created = Vec::new();
    for view in views {
        if let Some(base) = view.base_among(targets) {
            view.ends.clone_from(&base.ends);
        }
        if !view.is_new() {
            continue;
        }
        if view.ends.is_empty() {
            let failure = RestoreFailure::Uncreated {
                topic: view.name.clone(),
                cause: BackupError::IncompleteBase(view.base.clone()),
            };
            view.refuse(failure, notes);
            continue;
        }
        match client.add_topic(&new_view(&view.name, &view.definition), false) {
            Ok(_) => {
                view.state = TopicState::Restored;
                created.push(TopicPartition::new(&*view.name, 0));
            }
            Err(cause) if is_final(&cause) => {
                let name = view.name.clone();
                view.refuse(RestoreFailure::View { view: name, cause }, notes);
            }
            Err(error) => return Err(error.into()),
        }
    }
    if !created.is_empty() {
        name_closed(client, &created, notes);
    }
    Ok(())
}

/// A view gives no offsets while its owner may not read its base.
fn name_closed(client: &mut Client, partitions: &[TopicPartition], notes: &mut Notes<'_>) {
    let (_, mut gaps) = client
        .end_offsets(partitions, Isolation::ReadUncommitted)
        .partial();
    gaps.retain(|gap| gap.cause.code() == Some(ErrorCode::TopicAuthorizationFailed));
    let closed = gaps.iter().flat_map(Gap::partitions);
    let names: Vec<String> = closed.map(|one| one.topic.to_string()).collect();
    notes.warn_of_all(&names, Warning::ViewsClosed);
}
