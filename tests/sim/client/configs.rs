//! Settings of topics and groups. A group's is the simplest way to put and remove a record of the
//! metadata.

use streambus_proto::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::{CallError, Client};

/// Kafka's numbers for the settings of a topic, and of a group.
const TOPIC: i8 = 2;
const GROUP: i8 = 32;

impl Client {
    /// Gives a group a setting of its own, or takes it away.
    ///
    /// # Errors
    /// [`CallError`]: the request may have had its effect or not.
    pub async fn configure_group(&self, group: &str, is_set: bool) -> Result<(), CallError> {
        let setting = AlterableConfig {
            name: "consumer.session.timeout.ms".into(),
            config_operation: i8::from(!is_set),
            value: is_set.then(|| "50000".into()),
        };
        self.configure((GROUP, group), setting).await
    }

    /// Gives a topic a setting of its own.
    ///
    /// # Errors
    /// [`CallError`]: the request may have had its effect or not.
    pub async fn configure_topic(
        &self,
        topic: &str,
        setting: (&str, &str),
    ) -> Result<(), CallError> {
        self.set((TOPIC, topic), setting).await
    }

    /// Sets a value for a resource, which has Kafka's number for its type.
    ///
    /// # Errors
    /// [`CallError`]: the request may have had its effect or not.
    pub async fn set(
        &self,
        resource: (i8, &str),
        (name, value): (&str, &str),
    ) -> Result<(), CallError> {
        let setting = AlterableConfig {
            name: name.into(),
            config_operation: 0,
            value: Some(value.into()),
        };
        self.configure(resource, setting).await
    }

    /// Takes a value back.
    ///
    /// # Errors
    /// [`CallError`]: the request may have had its effect or not.
    pub async fn unset(&self, resource: (i8, &str), name: &str) -> Result<(), CallError> {
        let setting = AlterableConfig {
            name: name.into(),
            config_operation: 1,
            value: None,
        };
        self.configure(resource, setting).await
    }

    async fn configure<'a>(
        &self,
        (resource_type, name): (i8, &'a str),
        setting: AlterableConfig<'a>,
    ) -> Result<(), CallError> {
        let resource = AlterConfigsResource {
            resource_type,
            resource_name: name.into(),
            configs: vec![setting].into(),
        };
        let request = IncrementalAlterConfigsRequest {
            resources: vec![resource].into(),
            validate_only: false,
        };
        let reply = self.call(None, &request).await?;
        let answer = reply.read()?;
        for resource in &answer.responses {
            CallError::check(resource.error_code)?;
        }
        Ok(())
    }
}
