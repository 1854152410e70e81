//! The views of an image with their parsed filters, and the look-ups that find topics and views.
//!
//! [`Image::topic`] and its relatives never return a view. [`crate::tables::views`] has the rules.

use std::collections::BTreeMap;
use std::ops::Bound::{Included, Unbounded};
use std::rc::Rc;
use std::sync::Arc;

use streambus_proto::ids::TopicId;
use streambus_proto::tenant;
use streambus_rules::views::Filter;
use streambus_settings::layers::ConfigMap;

use crate::tables::ViewDefinition;
use crate::tables::views::ViewOwner;
use crate::{Edit, Image, Record, Topic};

/// A read-only topic without storage. It has the partitions, leaders and offsets of its base.
#[derive(Debug)]
pub struct TopicView {
    /// The view's stored name.
    pub name: Rc<str>,
    /// The view's id. No topic has it.
    pub id: TopicId,
    /// The id of the topic that has the records.
    pub base: TopicId,
    /// The view serves nothing while this user may not read the base.
    pub owner: ViewOwner,
    /// The settings of the filter.
    pub configs: ConfigMap,
    /// The records that the view shows.
    pub filter: Arc<Filter>,
}

/// What a client knows as a topic.
#[derive(Clone, Copy, Debug)]
pub struct TopicOrView<'a> {
    /// The topic that has the partitions: the topic itself, or the base of the view. Both belong to
    /// the same tenant.
    pub base: &'a Rc<Topic>,
    /// The view, if it is one.
    pub view: Option<&'a Rc<TopicView>>,
}

impl<'a> TopicOrView<'a> {
    /// The id that clients know.
    pub fn id(self) -> TopicId {
        self.view.map_or(self.base.id, |view| view.id)
    }

    /// The stored name.
    pub fn name(self) -> &'a Rc<str> {
        self.view.map_or(&self.base.name, |view| &view.name)
    }

    /// The name without the tenant's prefix.
    pub fn own_name(self) -> &'a str {
        match self.view {
            None => self.base.own_name(),
            Some(view) => tenant::split(&view.name).map_or(&*view.name, |(_, own)| own),
        }
    }
}

impl<'a> From<&'a Rc<Topic>> for TopicOrView<'a> {
    fn from(base: &'a Rc<Topic>) -> TopicOrView<'a> {
        TopicOrView { base, view: None }
    }
}

/// Follows the table of [`ViewDefinition`]s.
#[derive(Clone, Debug, Default)]
pub(crate) struct ViewIndex {
    by_id: BTreeMap<TopicId, Rc<TopicView>>,
    ids: BTreeMap<Rc<str>, TopicId>,
}

impl ViewIndex {
    /// Checks whether the edit can follow.
    pub(crate) fn check(&self, edit: &Edit<ViewDefinition>) -> Result<(), &'static str> {
        let (base, id) = edit.key;
        let before = self.by_id.get(&id);
        if before.is_some_and(|view| view.base != base) {
            return Err("a view gets another base");
        }
        let Some(definition) = &edit.record else {
            return Ok(());
        };
        if self.ids.get(definition.name.as_str()) != before.map(|view| &view.id) {
            return Err("a view gets another name, or that of another view");
        }
        let filter = definition.filter();
        filter.map(drop).map_err(|_| "a view has no valid filter")
    }

    /// Applies an edit that [`ViewIndex::check`] has accepted.
    pub(crate) fn absorb(&mut self, edit: &Edit<ViewDefinition>) {
        let (base, id) = edit.key;
        if let Some(before) = self.by_id.remove(&id) {
            self.ids.remove(&before.name);
        }
        if let Some(definition) = &edit.record {
            let view = TopicView {
                name: definition.name.as_str().into(),
                id,
                base,
                owner: definition.owner.clone(),
                configs: definition.configs.clone(),
                filter: Arc::new(definition.filter().expect("the edit was checked")),
            };
            self.ids.insert(Rc::clone(&view.name), id);
            self.by_id.insert(id, Rc::new(view));
        }
        debug_assert_eq!(self.by_id.len(), self.ids.len());
    }
}

impl Image {
    /// A view by its stored name.
    pub fn view(&self, name: &str) -> Option<&Rc<TopicView>> {
        self.view_by_id(*self.view_index().ids.get(name)?)
    }

    /// A view by its id.
    pub fn view_by_id(&self, id: TopicId) -> Option<&Rc<TopicView>> {
        self.view_index().by_id.get(&id)
    }

    /// The views of a topic.
    pub fn views_of(&self, base: TopicId) -> impl Iterator<Item = &Rc<TopicView>> {
        let keys = ViewDefinition::of_topic(base).into_iter();
        let definitions = keys.flat_map(|keys| self.table::<ViewDefinition>().range(keys));
        definitions.filter_map(|((_, id), _)| self.view_by_id(*id))
    }

    /// A topic or a view by its stored name.
    pub fn topic_or_view(&self, name: &str) -> Option<TopicOrView<'_>> {
        let topic = self.topic(name).map(TopicOrView::from);
        topic.or_else(|| self.with_base(self.view(name)?))
    }

    /// A topic or a view by its id.
    pub fn topic_or_view_by_id(&self, id: TopicId) -> Option<TopicOrView<'_>> {
        let topic = self.topic_by_id(id).map(TopicOrView::from);
        topic.or_else(|| self.with_base(self.view_by_id(id)?))
    }

    /// The topics and views whose names sort at or after `first`, in that order.
    pub fn topics_and_views_from<'a>(
        &'a self,
        first: &str,
    ) -> impl Iterator<Item = TopicOrView<'a>> + use<'a> {
        let names = &self.view_index().ids;
        let ids = names.range::<str, _>((Included(first), Unbounded));
        let views = ids.filter_map(|(_, id)| self.with_base(self.view_by_id(*id)?));
        let mut views = views.peekable();
        let mut topics = self.topics_from(first).map(TopicOrView::from).peekable();
        std::iter::from_fn(move || match (topics.peek(), views.peek()) {
            (Some(topic), Some(view)) if view.name() < topic.name() => views.next(),
            (Some(_), _) => topics.next(),
            (None, _) => views.next(),
        })
    }

    fn with_base<'a>(&'a self, view: &'a Rc<TopicView>) -> Option<TopicOrView<'a>> {
        Some(TopicOrView {
            base: self.topic_by_id(view.base)?,
            view: Some(view),
        })
    }
}
