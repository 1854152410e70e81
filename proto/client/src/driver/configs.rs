//! Settings of topics and brokers.

use std::collections::BTreeMap;

use streambus_proto::ids::BrokerId;
use streambus_proto::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use streambus_proto::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::AsyncClient;
use crate::error::ClientError;

/// The setting in which StreamBus shows a replication factor that a topic has not reached.
const WANTED_REPLICAS: &str = "streambus.replication.factor";
/// The most topics in one request for it.
const TOPICS_AT_ONCE: usize = 1_000;

/// Whose settings.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigResource {
    /// A topic's.
    Topic(String),
    /// A broker's.
    Broker(BrokerId),
    /// Those that hold for all brokers unless one has its own.
    AllBrokers,
}

impl ConfigResource {
    /// The protocol's number for the kind of resource, and its name.
    fn to_wire(&self) -> (i8, String) {
        match self {
            ConfigResource::Topic(name) => (2, name.clone()),
            ConfigResource::Broker(id) => (4, id.to_string()),
            ConfigResource::AllBrokers => (4, String::new()),
        }
    }

    /// Only a broker itself knows all of its settings.
    fn broker(&self) -> Option<BrokerId> {
        match self {
            ConfigResource::Broker(id) => Some(*id),
            ConfigResource::Topic(_) | ConfigResource::AllBrokers => None,
        }
    }
}

/// A setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigEntry {
    /// Its name.
    pub name: String,
    /// Its value; `None` if it has none or is sensitive.
    pub value: Option<String>,
    /// Where the value comes from, as the protocol numbers it: 1 this topic, 2 this broker, 3 all
    /// brokers, 4 the broker's file, 5 the default.
    pub source: i8,
    /// Whether it cannot be changed while the broker runs.
    pub read_only: bool,
    /// Whether its value is a secret.
    pub is_sensitive: bool,
    /// What it does, if that was asked for.
    pub documentation: Option<String>,
}

/// What to do to a setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConfigOperation {
    /// Give it this value.
    Set(String),
    /// Go back to the default.
    Delete,
    /// Add to a list.
    Append(String),
    /// Remove from a list.
    Subtract(String),
}

/// A change of one setting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigChange {
    /// The setting.
    pub name: String,
    /// What to do to it.
    pub operation: ConfigOperation,
}

impl AsyncClient {
    /// The settings of a resource, by name.
    ///
    /// # Errors
    /// [`ClientError::Refused`], among others because there is no such resource.
    pub async fn describe_configs(
        &mut self,
        resource: &ConfigResource,
        with_documentation: bool,
    ) -> Result<Vec<ConfigEntry>, ClientError> {
        self.describe_configs_at(resource.broker(), resource, with_documentation)
            .await
    }

    /// As [`AsyncClient::describe_configs`], but asks any broker. Of another broker, StreamBus
    /// knows only what was set while it ran. Kafka refuses this.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn describe_configs_anywhere(
        &mut self,
        resource: &ConfigResource,
    ) -> Result<Vec<ConfigEntry>, ClientError> {
        self.describe_configs_at(None, resource, false).await
    }

    /// The replication factors of those topics that wait for more nodes. Kafka has no such topics.
    ///
    /// # Errors
    /// [`ClientError`] if no broker answers. Unknown topics are left out.
    pub async fn wanted_replicas(
        &mut self,
        topics: &[&str],
    ) -> Result<BTreeMap<String, usize>, ClientError> {
        let resource = |name: &&str| {
            let (resource_type, name) = ConfigResource::Topic((*name).to_owned()).to_wire();
            DescribeConfigsResource {
                resource_type,
                resource_name: name.into(),
                configuration_keys: Some(vec![WANTED_REPLICAS.into()].into()),
            }
        };
        let mut wanted = BTreeMap::new();
        for some in topics.chunks(TOPICS_AT_ONCE) {
            let request = DescribeConfigsRequest {
                resources: some.iter().map(resource).collect(),
                ..Default::default()
            };
            let reply = patiently!(self, |client| client.call(None, &request).await)?;
            for result in &reply.read()?.results {
                let found = result
                    .configs
                    .iter()
                    .find(|one| one.name == WANTED_REPLICAS);
                if let Some(factor) = found.and_then(|one| one.value?.parse().ok()) {
                    wanted.insert(result.resource_name.into_owned(), factor);
                }
            }
        }
        Ok(wanted)
    }

    async fn describe_configs_at(
        &mut self,
        broker: Option<BrokerId>,
        resource: &ConfigResource,
        with_documentation: bool,
    ) -> Result<Vec<ConfigEntry>, ClientError> {
        let (resource_type, resource_name) = resource.to_wire();
        let wanted = DescribeConfigsResource {
            resource_type,
            resource_name: resource_name.as_str().into(),
            configuration_keys: None,
        };
        let request = DescribeConfigsRequest {
            resources: vec![wanted].into(),
            include_documentation: with_documentation,
            ..Default::default()
        };
        patiently!(self, |client| {
            let reply = client.call(broker, &request).await?;
            let mut entries = Vec::new();
            for result in &reply.read()?.results {
                let message = result.error_message.as_deref();
                ClientError::check(resource_name.as_str(), result.error_code, message)?;
                entries.extend(result.configs.iter().map(|config| ConfigEntry {
                    name: config.name.into_owned(),
                    value: config.value.map(std::borrow::Cow::into_owned),
                    source: config.config_source,
                    read_only: config.read_only,
                    is_sensitive: config.is_sensitive,
                    documentation: config.documentation.map(std::borrow::Cow::into_owned),
                }));
            }
            entries.sort_unstable_by(|a, b| a.name.cmp(&b.name));
            Ok(entries)
        })
    }

    /// Changes settings of a resource, all or none; the others stay as they are.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn alter_configs(
        &mut self,
        resource: &ConfigResource,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let (resource_type, resource_name) = resource.to_wire();
        let configs = changes.iter().map(|change| {
            let (config_operation, value) = match &change.operation {
                ConfigOperation::Set(value) => (0, Some(value)),
                ConfigOperation::Delete => (1, None),
                ConfigOperation::Append(value) => (2, Some(value)),
                ConfigOperation::Subtract(value) => (3, Some(value)),
            };
            AlterableConfig {
                name: change.name.as_str().into(),
                config_operation,
                value: value.map(|value| value.as_str().into()),
            }
        });
        let altered = AlterConfigsResource {
            resource_type,
            resource_name: resource_name.as_str().into(),
            configs: configs.collect(),
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![altered].into(),
            validate_only,
        };
        patiently!(self, |client| {
            let reply = client.call(resource.broker(), &request).await?;
            for result in &reply.read()?.responses {
                let message = result.error_message.as_deref();
                ClientError::check(resource_name.as_str(), result.error_code, message)?;
            }
            Ok(())
        })
    }
}
