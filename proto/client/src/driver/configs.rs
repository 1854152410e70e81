//! Settings of topics and brokers.

use std::collections::BTreeMap;

use streambus_proto::ids::BrokerId;
use streambus_proto::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::AsyncClient;
use super::config_sets::{ConfigOwner, entries, request};
use super::groups::unanswered;
use crate::error::ClientError;

/// The setting in which StreamBus shows a replication factor that a topic has not reached.
const WANTED_REPLICAS: &str = "streambus.replication.factor";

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
        self.describe_configs_at(resource.broker(), resource.to_wire(), with_documentation)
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
        self.describe_configs_at(None, resource.to_wire(), false)
            .await
    }

    /// The replication factors of those topics that wait for more nodes. Kafka has no such topics.
    ///
    /// # Errors
    /// [`ClientError`] if no broker answers. Unknown topics are left out.
    pub async fn wanted_replicas(
        &mut self,
        topics: &[&str],
    ) -> Result<BTreeMap<String, usize>, ClientError> {
        let gathered = self.gather_configs(ConfigOwner::Topic, topics, Some(&[WANTED_REPLICAS]));
        // A topic whose settings the user may not see is left out too.
        let (sets, _) = gathered.await?.partial();
        let factors = sets
            .into_iter()
            .filter_map(|(name, set)| Some((name, set.value(WANTED_REPLICAS)?.parse().ok()?)));
        Ok(factors.collect())
    }

    pub(super) async fn describe_configs_at(
        &mut self,
        broker: Option<BrokerId>,
        (resource_type, resource_name): (i8, String),
        with_documentation: bool,
    ) -> Result<Vec<ConfigEntry>, ClientError> {
        let mut request = request(resource_type, &[&resource_name], None);
        request.include_documentation = with_documentation;
        patiently!(self, |client| {
            let reply = client.call(broker, &request).await?;
            let result = reply.read()?.results.iter().next();
            let result = result.ok_or_else(|| unanswered("the settings"))?;
            entries(&result).map_err(|refusal| refusal.of(&resource_name))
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
        self.alter_configs_at(
            resource.broker(),
            resource.to_wire(),
            changes,
            validate_only,
        )
        .await
    }

    pub(super) async fn alter_configs_at(
        &mut self,
        broker: Option<BrokerId>,
        (resource_type, resource_name): (i8, String),
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<(), ClientError> {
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
            let reply = client.call(broker, &request).await?;
            for result in &reply.read()?.responses {
                let message = result.error_message.as_deref();
                ClientError::check(resource_name.as_str(), result.error_code, message)?;
            }
            Ok(())
        })
    }
}
