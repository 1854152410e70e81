//! Reads the definitions of views.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_client::router::Topic;
use streambus_mirror::{ViewDefinition, view_definitions};
use streambus_proto::inserted::Inserted;

use super::{DELETED, Survey, catch_up, is_chosen};
use crate::create::TopicPattern;
use crate::manifest::SavedView;
use crate::notes::{Notes, Omission};

/// A view that was deleted meanwhile is left out.
fn definitions(
    client: &mut Client,
    views: &[SavedView],
) -> Result<BTreeMap<String, ViewDefinition>, ClientError> {
    let names: Vec<&str> = views.iter().map(|view| &*view.name).collect();
    let mut found = view_definitions(client, &names)?;
    for code in DELETED {
        found = found.excusing(code);
    }
    found.whole()
}

impl Survey {
    /// Takes the chosen views among all topics of the cluster, still without their definitions.
    pub(super) fn choose_views(&mut self, topics: &[Topic], pattern: Option<&TopicPattern>) {
        let by_name: BTreeMap<&str, &Topic> = topics.iter().map(|it| (&*it.name, it)).inserted();
        self.contents.views.clear();
        for view in topics.iter().filter(|it| it.is_view()) {
            let base = by_name.get(view.stored_name());
            if let Some(base) = base.filter(|_| is_chosen(&view.name, pattern)) {
                if !is_chosen(&base.name, pattern) {
                    self.omissions.push(Omission::ViewBase {
                        view: view.name.to_string(),
                        base: base.name.to_string(),
                    });
                }
                self.contents.views.push(SavedView {
                    name: view.name.to_string(),
                    id: view.id.to_string(),
                    base: base.name.to_string(),
                    base_id: base.id.to_string(),
                    settings: ViewDefinition::new(),
                });
            } else if is_chosen(&view.name, pattern) || is_chosen(view.stored_name(), pattern) {
                self.omissions.push(Omission::View(view.name.to_string()));
            }
        }
    }

    /// Fails for a view whose settings the user may not see.
    pub(super) fn check_views(&self, client: &mut Client) -> Result<(), ClientError> {
        definitions(client, &self.contents.views).map(drop)
    }

    /// Reads the definitions. Call it after the records: a key that was revoked during the backup
    /// must not come back with its newer records.
    pub(in crate::create) fn define_views(
        &mut self,
        client: &mut Client,
        notes: &mut Notes<'_>,
    ) -> Result<(), ClientError> {
        if self.contents.views.is_empty() {
            return Ok(());
        }
        catch_up(client)?;
        let mut found = definitions(client, &self.contents.views)?;
        // The ids come later, so that no definition is that of another view of the same name.
        let topics = client.retrying(Client::list_topics)?;
        let ids: BTreeSet<String> = topics.iter().map(|it| it.id.to_string()).inserted();
        self.contents.views.retain_mut(|view| {
            let Some(definition) = found.remove(&view.name).filter(|_| ids.contains(&view.id))
            else {
                notes.omit(Omission::DeletedTopic(view.name.clone()));
                return false;
            };
            view.settings = definition;
            true
        });
        Ok(())
    }
}
