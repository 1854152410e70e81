//! The settings of topics, of groups and of the cluster.

use std::collections::BTreeMap;

use streambus_client::blocking::Client;
use streambus_client::error::ClientError;
use streambus_proto::messages::describe_configs_request::DescribeConfigsResource;
use streambus_proto::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use streambus_proto::messages::{
    DescribeConfigsRequest, IncrementalAlterConfigsRequest, ListConfigResourcesRequest,
};

use super::{check, patiently, unanswered};
use crate::manifest::Settings;

/// The resources in one request. Their settings fit any broker's limit for a response.
const DESCRIBED_AT_ONCE: usize = 50;

/// Who has settings.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Owner {
    Topic,
    Group,
    /// Its name is empty.
    Cluster,
}

impl Owner {
    /// Kafka's numbers for the type of resource, and for the source of a value that was set for it.
    fn codes(self) -> (i8, i8) {
        match self {
            Owner::Topic => (2, 1),
            Owner::Group => (32, 8),
            Owner::Cluster => (4, 3),
        }
    }
}

/// The settings of one resource.
#[derive(Debug, Default)]
pub(crate) struct Described {
    /// Those that were set for it.
    pub(crate) own: Settings,
    /// The names of those that were set for it, and whose values the broker hides.
    pub(crate) hidden: Vec<String>,
    /// `delete.retention.ms`, if a topic is compacted.
    pub(crate) delete_retention_ms: Option<i64>,
    /// `retention.ms`, if it removes the records of a topic.
    pub(crate) retention_ms: Option<i64>,
}

/// The settings of these resources, by name.
pub(crate) fn describe(
    client: &mut Client,
    owner: Owner,
    names: &[&str],
) -> Result<BTreeMap<String, Described>, ClientError> {
    let (resource_type, own_source) = owner.codes();
    let mut all = BTreeMap::new();
    for some in names.chunks(DESCRIBED_AT_ONCE) {
        let resources = some.iter().map(|name| DescribeConfigsResource {
            resource_type,
            resource_name: (*name).into(),
            configuration_keys: None,
        });
        let request = DescribeConfigsRequest {
            resources: resources.collect(),
            ..Default::default()
        };
        let reply = patiently(client, |client| client.call(None, &request))?;
        for result in &reply.read()?.results {
            let what = format!("settings of {:?}", result.resource_name);
            check(&what, result.error_code, result.error_message.as_deref())?;
            let value = |name: &str| result.configs.iter().find(|one| one.name == name)?.value;
            let policy = value("cleanup.policy").unwrap_or_default();
            let under = |word: &str, name: &str| {
                let number = value(name)?.parse().ok();
                number.filter(|ms: &i64| *ms >= 0 && policy.contains(word))
            };
            let mut described = Described {
                delete_retention_ms: under("compact", "delete.retention.ms"),
                retention_ms: under("delete", "retention.ms"),
                ..Described::default()
            };
            for one in result
                .configs
                .iter()
                .filter(|one| one.config_source == own_source)
            {
                match one.value {
                    Some(value) => drop(
                        described
                            .own
                            .insert(one.name.into_owned(), value.into_owned()),
                    ),
                    None => described.hidden.push(one.name.into_owned()),
                }
            }
            all.insert(result.resource_name.into_owned(), described);
        }
    }
    match names.iter().find(|name| !all.contains_key(**name)) {
        Some(name) => Err(unanswered(&format!("the settings of {name:?}"))),
        None => Ok(all),
    }
}

/// The groups that may have settings. Such a group need not exist.
pub(crate) fn configured_groups(client: &mut Client) -> Result<Vec<String>, ClientError> {
    let request = ListConfigResourcesRequest {
        resource_types: vec![Owner::Group.codes().0].into(),
    };
    let reply = match patiently(client, |client| client.call(None, &request)) {
        // Kafka before 4.1 cannot list them.
        Err(ClientError::Unsupported(_) | ClientError::Encode(_)) => return Ok(Vec::new()),
        reply => reply?,
    };
    let answer = reply.read()?;
    check("list the settings of groups", answer.error_code, None)?;
    Ok(answer
        .config_resources
        .iter()
        .map(|one| one.resource_name.into_owned())
        .collect())
}

/// Sets those of the settings that the resource has no value of its own for. Returns their count.
pub(crate) fn add(
    client: &mut Client,
    owner: Owner,
    name: &str,
    settings: &Settings,
) -> Result<usize, ClientError> {
    if settings.is_empty() {
        return Ok(0);
    }
    let present = describe(client, owner, &[name])?
        .remove(name)
        .unwrap_or_default()
        .own;
    let missing = settings
        .iter()
        .filter(|(name, _)| !present.contains_key(*name));
    let configs = missing.map(|(name, value)| AlterableConfig {
        name: name.as_str().into(),
        config_operation: 0,
        value: Some(value.as_str().into()),
    });
    let configs: Vec<_> = configs.collect();
    let count = configs.len();
    if count == 0 {
        return Ok(0);
    }
    let resource = AlterConfigsResource {
        resource_type: owner.codes().0,
        resource_name: name.into(),
        configs: configs.into(),
    };
    let request = IncrementalAlterConfigsRequest {
        resources: vec![resource].into(),
        validate_only: false,
    };
    patiently(client, |client| {
        for result in &client.call(None, &request)?.read()?.responses {
            check(
                "settings",
                result.error_code,
                result.error_message.as_deref(),
            )?;
        }
        Ok(count)
    })
}
