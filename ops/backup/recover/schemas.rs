//! Makes sure that the schema ids in recovered records keep their meaning.
//!
//! A store has no schemas to compare. So each id that the cluster has counts as another schema,
//! unless its registry comes from the store's cluster. Records are searched only for such ids, so
//! the usual recovery reads no file twice.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::OnceLock;

use streambus_client::blocking::Client;
use streambus_schemas::{ContextPrefix, SchemaId, each_schema_id};
use streambus_settings::validation::CONTEXT;
use streambus_tiers::marker_of;

use super::Recovery;
use super::catalog::StoredTopic;
use super::downloads::DownloadPlan;
use crate::cluster::{registry, schemas_of};
use crate::restore::plan::mirrors;
use crate::{BackupError, workers};

impl Recovery<'_> {
    /// Fails if the records of a topic might decode to other values. `cluster` is the store's.
    pub(super) fn check_schemas<'s>(
        &self,
        client: &mut Client,
        cluster: &str,
        topics: impl Iterator<Item = &'s StoredTopic>,
    ) -> Result<(), BackupError> {
        let mut by_registry = BTreeMap::<_, Vec<_>>::new();
        for stored in topics {
            if let Some(context) = self.kept_context(stored) {
                let name = schemas_of(self.request.name_of(stored));
                by_registry.entry(name).or_default().push((stored, context));
            }
        }
        let mirrors = mirrors(client)?;
        let present = client.retrying(Client::list_topics)?;
        // A store spells the id of its cluster as the name of a file.
        let is_source = |id: &str| marker_of(id) == marker_of(cluster);
        for (name, mut topics) in by_registry {
            let copy = mirrors.get(&name);
            let is_home = client.router().cluster_id().is_some_and(is_source)
                || copy.is_some_and(|it| is_source(&it.source.cluster));
            topics.retain(|(stored, _)| !is_home || schemas_of(&stored.facts.name) != name);
            if topics.is_empty() {
                continue;
            }
            let is_listed = present.iter().any(|topic| *topic.name == *name);
            let own = registry::read(client, &name, is_listed)?;
            for (stored, context) in topics {
                let taken: Option<BTreeSet<_>> = own.as_ref().map(|it| it.ids(&context).collect());
                match taken {
                    Some(taken) if taken.is_empty() => {}
                    Some(taken) => self.refuse_ids(stored, |id| taken.contains(&id))?,
                    None => self.refuse_ids(stored, |id| id > 0)?,
                }
            }
        }
        Ok(())
    }

    /// `None` if the user names another context, and so has imported the schemas there.
    fn kept_context(&self, stored: &StoredTopic) -> Option<ContextPrefix> {
        let saved = stored.facts.settings.get(CONTEXT);
        let saved = ContextPrefix::of_setting(saved.map(String::as_str));
        let chosen = self.request.settings.iter().rfind(|it| it.0 == CONTEXT);
        let is_kept = chosen.is_none_or(|it| ContextPrefix::of_setting(Some(&it.1)) == saved);
        is_kept.then_some(saved)
    }

    /// Fails if a record of the topic names such an id. A GUID means the same in each registry.
    fn refuse_ids(
        &self,
        stored: &StoredTopic,
        is_taken: impl Fn(i32) -> bool + Sync,
    ) -> Result<(), BackupError> {
        let found = OnceLock::new();
        let see = |id| match id {
            SchemaId::Number(id) if is_taken(id) => {
                found.get_or_init(|| id);
            }
            _ => {}
        };
        workers::run(
            &Vec::from_iter(&stored.manifests),
            self.request.parallel,
            || Ok(()),
            |(), &(&index, manifest), stop| {
                let folder = stored.partition(index);
                let mut plan = DownloadPlan::new(self.store, &folder, manifest, manifest.start);
                while found.get().is_none()
                    && let Some(next) = plan.next_download().transpose()
                {
                    stop.check()?;
                    match next.and_then(|download| download.run(self.store)) {
                        Ok(batches) => each_schema_id(&batches, see),
                        Err(error) if error.is_no_damage() => return Err(error),
                        // The copy stops at a damaged file, and the next run searches it.
                        Err(_) => {}
                    }
                }
                Ok(())
            },
        )?;
        let refusal = |id| BackupError::ForeignSchemaId {
            topic: stored.facts.name.clone(),
            id,
        };
        found.into_inner().map(refusal).map_or(Ok(()), Err)
    }
}
