//! Settings of groups: the simplest way to put and remove a record of the metadata.

use streambus_proto::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::{CallError, Client};

/// Kafka's number for the settings of a group.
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
        let resource = AlterConfigsResource {
            resource_type: GROUP,
            resource_name: group.into(),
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
