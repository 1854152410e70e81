//! The settings of a topic, as far as a command that reads or writes records may see them.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::str::FromStr;

use streambus_client::blocking::{Client, ConfigResource, NewTopic};
use streambus_client::error::{ClientError, Refusal};
use streambus_proto::conditions::{APPEND_CONDITIONS, ConditionMode};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::messages::CreateTopicsRequest;
use streambus_proto::messages::create_topics_request::{CreatableTopic, CreatableTopicConfig};

use crate::CliError;

/// The setting that limits the size of a topic's batches.
pub(super) const BATCH_BYTES_SETTING: &str = "max.message.bytes";
/// Its default, for brokers that do not return settings.
pub(super) const BATCH_BYTES_DEFAULT: usize = 1_048_588;
/// The setting that says in which context of the registry the ids of a topic's records are.
pub(super) const SCHEMA_CONTEXT: &str = "schema.context";
/// What a new topic is taken to get from Kafka before 2.4, which does not tell.
const KAFKA_DEFAULTS: [(&str, &str); 2] =
    [("cleanup.policy", "delete"), ("retention.ms", "604800000")];
/// How long the broker may take to validate a new topic.
const VALIDATION_MS_MAX: i32 = 30_000;

/// `None` if the user may read or write the topic, but not describe its settings.
pub(super) struct TopicSettings(Option<BTreeMap<String, String>>);

impl TopicSettings {
    pub(super) fn read(client: &mut Client, topic: &str) -> Result<TopicSettings, CliError> {
        match client.describe_configs(&ConfigResource::Topic(topic.to_owned()), false) {
            Ok(entries) => {
                let values = entries
                    .into_iter()
                    .filter_map(|it| Some((it.name, it.value?)));
                Ok(TopicSettings(Some(values.collect())))
            }
            // Such a broker has none of the settings that a command looks for.
            Err(ClientError::Unsupported(_)) => Ok(TopicSettings(Some(BTreeMap::new()))),
            Err(ClientError::Refused { .. }) => Ok(TopicSettings(None)),
            Err(error) => Err(error.into()),
        }
    }

    /// Those that a topic would get, with the defaults of its cluster and its tenant. It creates
    /// nothing.
    pub(super) fn of_new(client: &mut Client, new: &NewTopic) -> Result<TopicSettings, CliError> {
        let configs = new
            .configs
            .iter()
            .map(|(name, value)| CreatableTopicConfig {
                name: name.as_str().into(),
                value: Some(value.as_str().into()),
            });
        let topic = CreatableTopic {
            name: new.name.as_str().into(),
            num_partitions: new.partitions.unwrap_or(-1),
            replication_factor: new.replication_factor.unwrap_or(-1),
            configs: configs.collect(),
            ..CreatableTopic::default()
        };
        let request = CreateTopicsRequest {
            topics: vec![topic].into(),
            timeout_ms: VALIDATION_MS_MAX,
            validate_only: true,
        };
        let controller = client.router().controller();
        let reply = client.call(controller, &request)?;
        let defaults = KAFKA_DEFAULTS.map(|(name, value)| (name.to_owned(), value.to_owned()));
        let mut values = BTreeMap::from(defaults);
        let answer = reply.read().map_err(ClientError::from)?;
        for result in &answer.topics {
            let code = ErrorCode::from_i16(result.error_code);
            if code != ErrorCode::None {
                let message = result.error_message.map(Cow::into_owned);
                return Err(Refusal { code, message }.of(&new.name).into());
            }
            if result.topic_config_error_code != ErrorCode::None.code() {
                return Ok(TopicSettings(None));
            }
            for one in result.configs.iter().flat_map(|all| all.iter()) {
                values.extend(one.value.map(|it| (one.name.into_owned(), it.into_owned())));
            }
        }
        Ok(TopicSettings(Some(values)))
    }

    pub(super) fn are_hidden(&self) -> bool {
        self.0.is_none()
    }

    pub(super) fn text(&self, name: &str) -> Option<&str> {
        self.0.as_ref()?.get(name).map(String::as_str)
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
