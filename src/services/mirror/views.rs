//! What links and backups know of views: their definitions, and their bases.
//!
//! A view has no records, so its copy is a view of the copied base. The copy gets the owner of the
//! original. With the copier as its owner, it would serve records that the original withholds.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use streambus_client::blocking::{Client, ConfigOwner, ConfigSet, GroupPositions, NewTopic};
use streambus_client::error::ClientError;
use streambus_client::gathered::Gathered;
use streambus_client::partition::TopicPartition;
use streambus_client::router::Topic;
use streambus_proto::inserted::Inserted;
use streambus_proto::tenant::split;
use streambus_settings::views::{OF, OWNER, OWNER_ADDRESS, OWNER_DELETED};

use crate::error::Result;
use crate::requests::qualified_name;
use crate::status;

/// The settings that define a view: its base, its filter and its owner.
pub type ViewDefinition = BTreeMap<String, String>;

/// The definitions of these views, by name. A name that has passed to a stored topic is left out.
///
/// # Errors
/// If no broker answers.
pub fn view_definitions(
    client: &mut Client,
    names: &[&str],
) -> Result<Gathered<BTreeMap<String, ViewDefinition>>, ClientError> {
    let sets = client.gather_configs(ConfigOwner::Topic, names, None)?;
    Ok(sets.map(|sets| {
        let sets = sets.into_iter();
        sets.filter_map(|(name, set)| Some((name, definition_in(&set)?)))
            .inserted()
    }))
}

/// It takes each setting of the view itself. An unknown one may narrow the filter, so a cluster
/// must refuse the copy if it lacks that setting.
fn definition_in(set: &ConfigSet) -> Option<ViewDefinition> {
    let own = set.own().map(|entry| entry.name.as_str());
    let mut definition = ViewDefinition::new();
    let mark = set.value(OWNER_DELETED).map(|_| OWNER_DELETED);
    for name in own.chain([OF, OWNER, OWNER_ADDRESS]).chain(mark) {
        definition.insert(name.to_owned(), set.value(name)?.to_owned());
    }
    Some(definition)
}

/// The request that creates a view.
pub fn new_view(name: &str, definition: &ViewDefinition) -> NewTopic {
    NewTopic {
        name: name.to_owned(),
        configs: definition.clone().into_iter().collect(),
        ..NewTopic::default()
    }
}

/// A view that a link has copied. The status topic stores these, from cluster version 6 on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CopiedView {
    /// The name of the base.
    pub(crate) base: String,
    /// The local id. `None` from just before the creation until the next comparison.
    pub(crate) id: Option<String>,
    /// The id of the original. `None` if the source has deleted it before a failback.
    pub(crate) source_id: Option<String>,
}

/// By name. The link changes and deletes no other view.
pub(crate) type CopiedViews = BTreeMap<String, CopiedView>;

impl CopiedView {
    pub(crate) fn key(link: &str) -> String {
        format!("{link}/views")
    }

    pub(crate) fn read_all(client: &mut Client, link: &str) -> Result<CopiedViews> {
        Ok(status::read(client, &CopiedView::key(link))?.unwrap_or_default())
    }

    /// Whether a local topic of its name is this copy.
    pub(crate) fn is(&self, topic: &Topic) -> bool {
        topic.view_of.as_deref() == Some(&*self.base)
            && self
                .id
                .as_ref()
                .is_none_or(|id| *id == topic.id.to_string())
    }
}

/// The base of each of some views. A tenant's topics are named `TENANT/NAME`.
#[derive(Debug, Clone, Default)]
pub struct ViewBases(BTreeMap<Arc<str>, Arc<str>>);

impl<'a> FromIterator<(&'a str, &'a str)> for ViewBases {
    fn from_iter<I: IntoIterator<Item = (&'a str, &'a str)>>(pairs: I) -> ViewBases {
        let pairs = pairs.into_iter();
        ViewBases(
            pairs
                .map(|(view, base)| (Arc::from(view), Arc::from(base)))
                .inserted(),
        )
    }
}

impl ViewBases {
    /// Those of the views among these topics.
    pub fn among<'a>(topics: impl IntoIterator<Item = &'a Topic>) -> ViewBases {
        let topics = topics.into_iter();
        topics
            .filter_map(|topic| Some((&*topic.name, topic.view_of.as_deref()?)))
            .collect()
    }

    /// Those of all views that the client sees.
    pub(crate) fn of_cluster(client: &mut Client) -> Result<ViewBases> {
        Ok(ViewBases::among(&client.retrying(Client::list_topics)?))
    }

    /// Those of the views that a link has copied into the client's cluster.
    pub(crate) fn of_link(client: &mut Client, link: &str) -> Result<ViewBases> {
        let copies = CopiedView::read_all(client, link)?;
        if copies.is_empty() {
            return Ok(ViewBases::default());
        }
        let topics = client.retrying(Client::list_topics)?;
        let is_copy = |topic: &&Topic| copies.get(&*topic.name).is_some_and(|it| it.is(topic));
        Ok(ViewBases::among(topics.iter().filter(is_copy)))
    }

    /// Each view with its base.
    pub fn pairs(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(view, base)| (&**view, &**base))
    }

    /// Whether a topic is one of the views.
    pub(crate) fn has(&self, topic: &str) -> bool {
        self.0.contains_key(topic)
    }

    /// The topic that has the records of this one: its base, or itself.
    pub fn stored<'a>(&'a self, topic: &'a str) -> &'a str {
        self.0.get(topic).map_or(topic, |base| &**base)
    }

    /// The partition that has the records of one that a group of this tenant names.
    pub(crate) fn log_of(&self, tenant: Option<&str>, read: &TopicPartition) -> TopicPartition {
        let topic = qualified_name(tenant, &read.topic);
        TopicPartition::new(self.stored(&topic), read.index)
    }

    /// As [`Client::fit_epochs`], for a group of this tenant. It asks about the bases, because a
    /// view gives no epochs while its owner may not read its base.
    ///
    /// # Errors
    /// If a leader does not answer, or refuses.
    pub fn fit_epochs(
        &self,
        client: &mut Client,
        tenant: Option<&str>,
        positions: &mut GroupPositions,
    ) -> Result<(), ClientError> {
        let is_in_view = |one: &TopicPartition| self.has(&qualified_name(tenant, &one.topic));
        let in_views: Vec<_> = positions.extract_if(.., |one, _| is_in_view(one)).collect();
        client.fit_epochs(positions)?;
        for in_view in in_views.chunk_by(|one, next| one.0.topic == next.0.topic) {
            let view = &in_view[0].0;
            let base = self.log_of(tenant, view).topic;
            let base = tenant.and(split(&base)).map_or(&*base, |(_, own)| own);
            let mut in_base: GroupPositions = in_view
                .iter()
                .map(|(one, position)| (TopicPartition::new(base, one.index), position.clone()))
                .inserted();
            client.fit_epochs(&mut in_base)?;
            for (one, position) in in_base {
                positions.insert(TopicPartition::new(&*view.topic, one.index), position);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copied_views_keep_their_bytes() {
        let golden = r#"{"shop/v":{"base":"shop/t","id":null,"source_id":"s"}}"#;
        let copies: CopiedViews = serde_json::from_str(golden).unwrap();
        assert_eq!(serde_json::to_string(&copies).unwrap(), golden);
        assert_eq!(CopiedView::key("dr"), "dr/views");
    }
}
