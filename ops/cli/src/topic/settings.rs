//! The settings of a topic, as far as a command that reads or writes records may see them.

use std::str::FromStr;

use streambus_client::blocking::{Client, ConfigEntry, ConfigResource};
use streambus_client::error::ClientError;
use streambus_proto::conditions::{APPEND_CONDITIONS, ConditionMode};

use crate::CliError;

/// The setting that limits the size of a topic's batches.
pub(super) const BATCH_BYTES_SETTING: &str = "max.message.bytes";
/// Its default, for brokers that do not return settings.
pub(super) const BATCH_BYTES_DEFAULT: usize = 1_048_588;
/// The setting that says in which context of the registry the ids of a topic's records are.
pub(super) const SCHEMA_CONTEXT: &str = "schema.context";

/// `None` if the user may read or write the topic, but not describe its settings.
pub(super) struct TopicSettings(Option<Vec<ConfigEntry>>);

impl TopicSettings {
    pub(super) fn read(client: &mut Client, topic: &str) -> Result<TopicSettings, CliError> {
        match client.describe_configs(&ConfigResource::Topic(topic.to_owned()), false) {
            Ok(entries) => Ok(TopicSettings(Some(entries))),
            // Such a broker has none of the settings that a command looks for.
            Err(ClientError::Unsupported(_)) => Ok(TopicSettings(Some(Vec::new()))),
            Err(ClientError::Refused { .. }) => Ok(TopicSettings(None)),
            Err(error) => Err(error.into()),
        }
    }

    pub(super) fn are_hidden(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        let mut entries = self.0.iter().flatten();
        entries.find(|it| it.name == name)?.value.as_deref()
    }

    /// For an unsigned type, -1 is `None` too.
    pub(super) fn number<T: FromStr>(&self, name: &str) -> Option<T> {
        self.text(name)?.parse().ok()
    }

    /// The largest batch that the topic accepts.
    pub(super) fn batch_bytes_max(&self) -> usize {
        let own = self.number(BATCH_BYTES_SETTING);
        own.unwrap_or(BATCH_BYTES_DEFAULT)
    }

    /// What the topic does with conditions, if the user may see that.
    pub(super) fn condition_mode(&self) -> Option<ConditionMode> {
        (!self.are_hidden()).then(|| ConditionMode::of(self.text(APPEND_CONDITIONS)))
    }
}
