//! Makes sure that the schema ids in replayed records mean the same in their target.

use std::collections::BTreeSet;

use streambus_client::blocking::Client;
use streambus_schemas::SchemaId;

use super::Replay;
use super::preview::SCHEMA_IDS_MAX;
use crate::CliError;
use crate::registry::RegistryClient;
use crate::topic::codecs::prefix_of;
use crate::topic::settings::{SCHEMA_CONTEXT, TopicSettings};

/// A topic, and where its readers look schema ids up.
#[derive(Debug, Clone)]
pub(super) struct TopicContext {
    topic: String,
    /// `None` if the user may not see it.
    pub(super) context: Option<String>,
}

impl TopicContext {
    pub(super) fn read(client: &mut Client, topic: &str) -> Result<TopicContext, CliError> {
        Ok(TopicContext::of(
            topic,
            &TopicSettings::read(client, topic)?,
        ))
    }

    pub(super) fn of(topic: &str, settings: &TopicSettings) -> TopicContext {
        let context = settings.text(SCHEMA_CONTEXT).unwrap_or_default();
        TopicContext {
            topic: topic.to_owned(),
            context: (!settings.are_hidden()).then(|| context.to_owned()),
        }
    }

    /// For a topic that is created with this context.
    pub(super) fn carried_to(&self, topic: &str) -> TopicContext {
        TopicContext {
            topic: topic.to_owned(),
            context: self.context.clone(),
        }
    }

    fn prefix(&self) -> Result<String, CliError> {
        self.context.as_deref().map(prefix_of).ok_or_else(|| {
            CliError::Refused(format!(
                "the user may not read {SCHEMA_CONTEXT} of {}; allow describe-configs on it",
                self.topic
            ))
        })
    }
}

/// Compares what ids mean in a source and in its target.
pub(super) struct SchemaCheck<'a> {
    pub(super) flags: &'a Replay,
    /// Whether both sides are one tenant of one cluster.
    pub(super) has_one_registry: bool,
}

impl SchemaCheck<'_> {
    /// `ids` are those that the source's records seem to have.
    pub(super) fn run(
        &self,
        ids: &BTreeSet<i32>,
        source: &TopicContext,
        target: &TopicContext,
    ) -> Result<(), CliError> {
        if ids.is_empty() || self.flags.ignore_schemas {
            return Ok(());
        }
        self.compare(ids, source, target).map_err(|why| {
            CliError::Refused(format!(
                "the records of {} seem to have schema ids, and {why}; --ignore-schemas copies \
                 them unchecked",
                source.topic
            ))
        })
    }

    fn compare(
        &self,
        ids: &BTreeSet<i32>,
        source: &TopicContext,
        target: &TopicContext,
    ) -> Result<(), CliError> {
        let source_prefix = source.prefix()?;
        let target_prefix = target.prefix()?;
        if self.has_one_registry && source_prefix == target_prefix {
            return Ok(());
        }
        if ids.len() > SCHEMA_IDS_MAX {
            let why = format!("more than {SCHEMA_IDS_MAX} are too many to compare");
            return Err(CliError::Refused(why));
        }
        let own = || RegistryClient::new(self.flags.registry.as_deref(), &self.flags.bootstrap);
        let mut sources = own()?;
        let mut targets = if self.has_one_registry {
            own()?
        } else {
            self.flags.target_registry()?
        };
        for id in ids.iter().copied().map(SchemaId::Number) {
            // Other bytes can look like an id.
            let Some(meant) = sources.schema_by_id(id, &source_prefix)? else {
                continue;
            };
            let what = match targets.schema_by_id(id, &target_prefix)? {
                Some(it)
                    if (it.format(), it.normalized()) == (meant.format(), meant.normalized()) =>
                {
                    continue;
                }
                Some(_) => "another schema",
                None => "no schema",
            };
            return Err(CliError::Refused(self.mismatch(id, what, source, target)));
        }
        Ok(())
    }

    fn mismatch(
        &self,
        id: SchemaId,
        what: &str,
        source: &TopicContext,
        target: &TopicContext,
    ) -> String {
        let name = &target.topic;
        let remedy = if self.has_one_registry {
            let context = source.context.as_deref().unwrap_or_default();
            format!("choose a target with {SCHEMA_CONTEXT}={context}")
        } else {
            format!(
                "copy the schemas into a context there with `streambus schema export` and \
                 `streambus schema import`, and give {name} that {SCHEMA_CONTEXT}"
            )
        };
        format!("id {id} names {what} for readers of {name}; {remedy}")
    }
}
