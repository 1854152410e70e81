//! The settings of many topics or groups at once.

use std::borrow::Cow;
use std::collections::BTreeMap;

use streambus_proto::messages::describe_configs_request::DescribeConfigsResource;
use streambus_proto::messages::describe_configs_response::DescribeConfigsResult;
use streambus_proto::messages::{DescribeConfigsRequest, ListConfigResourcesRequest};

use super::{AsyncClient, ConfigChange, ConfigEntry};
use crate::error::{ClientError, Refusal, refusal};
use crate::gathered::{Gap, Gathered, Part};

/// The owners in a request for all settings. The answer fits any broker's limit for a response.
const OWNERS_AT_ONCE: usize = 50;
/// The settings in a request that names them.
const NAMED_AT_ONCE: usize = 1_000;

/// The kind of thing that has settings.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum ConfigOwner {
    /// A topic.
    Topic,
    /// A group, which need not exist.
    Group,
    /// All brokers together. Its name is empty.
    Cluster,
    /// A subscription to the metrics of clients (KIP-714).
    MetricsSubscription,
}

impl ConfigOwner {
    fn resource_type(self) -> i8 {
        match self {
            ConfigOwner::Topic => 2,
            ConfigOwner::Group => 32,
            ConfigOwner::Cluster => 4,
            ConfigOwner::MetricsSubscription => 16,
        }
    }

    /// The [source](ConfigEntry::source) of a value that was set for such an owner.
    pub fn source(self) -> i8 {
        match self {
            ConfigOwner::Topic => 1,
            ConfigOwner::Group => 8,
            ConfigOwner::Cluster => 3,
            ConfigOwner::MetricsSubscription => 7,
        }
    }

    fn part(self, name: &str) -> Part {
        match self {
            ConfigOwner::Topic => Part::Topic(name.to_owned()),
            ConfigOwner::Group => Part::Group(name.to_owned()),
            ConfigOwner::Cluster | ConfigOwner::MetricsSubscription => Part::Cluster,
        }
    }
}

/// The settings that are in effect for one owner.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConfigSet {
    owner: ConfigOwner,
    entries: Vec<ConfigEntry>,
}

impl ConfigSet {
    /// The settings of an owner of this kind.
    pub fn new(owner: ConfigOwner, entries: Vec<ConfigEntry>) -> ConfigSet {
        ConfigSet { owner, entries }
    }

    /// All of them, the inherited ones too.
    pub fn entries(&self) -> &[ConfigEntry] {
        &self.entries
    }

    /// Those that were set for this owner.
    pub fn own(&self) -> impl Iterator<Item = &ConfigEntry> {
        self.entries
            .iter()
            .filter(|one| one.source == self.owner.source())
    }

    /// The value that is in effect. `None` if there is none, or it is a secret.
    pub fn value(&self, name: &str) -> Option<&str> {
        self.entries
            .iter()
            .find(|one| one.name == name)?
            .value
            .as_deref()
    }

    /// For how long a topic keeps tombstones. `None` if it is not compacted.
    pub fn delete_retention_ms(&self) -> Option<i64> {
        self.time_under("compact", "delete.retention.ms")
    }

    /// For how long a topic keeps records. `None` if their age removes none.
    pub fn retention_ms(&self) -> Option<i64> {
        self.time_under("delete", "retention.ms")
    }

    fn time_under(&self, policy: &str, name: &str) -> Option<i64> {
        self.value("cleanup.policy")
            .filter(|all| all.contains(policy))?;
        self.value(name)?.parse().ok().filter(|ms| *ms >= 0)
    }
}

impl AsyncClient {
    /// The settings of these owners, by their names: all settings, or those in `keys`. A topic that
    /// does not exist is a gap with `UNKNOWN_TOPIC_OR_PARTITION`, and is not waited for.
    ///
    /// # Errors
    /// [`ClientError`] if no broker answers.
    pub async fn gather_configs(
        &mut self,
        owner: ConfigOwner,
        names: &[&str],
        keys: Option<&[&str]>,
    ) -> Result<Gathered<BTreeMap<String, ConfigSet>>, ClientError> {
        let at_once = keys.map_or(0, |keys| NAMED_AT_ONCE.checked_div(keys.len()).unwrap_or(0));
        let mut found = BTreeMap::new();
        let mut gaps = Vec::new();
        for some in names.chunks(at_once.max(OWNERS_AT_ONCE)) {
            let request = request(owner.resource_type(), some, keys);
            let reply = self.call_repeatable(None, &request).await?;
            let mut refusals = BTreeMap::new();
            for result in &reply.read()?.results {
                let name = result.resource_name.to_string();
                match entries(&result) {
                    Ok(entries) => drop(found.insert(name, ConfigSet { owner, entries })),
                    Err(refusal) => drop(refusals.insert(name, refusal)),
                }
            }
            for name in some.iter().filter(|name| !found.contains_key(**name)) {
                let refusal = refusals
                    .get(*name)
                    .cloned()
                    .unwrap_or_else(Refusal::left_out);
                let part = owner.part(name);
                let cause = refusal.of(format!("the settings of {part}"));
                gaps.push(Gap::of(part, cause));
            }
        }
        Ok(Gathered::new(found, gaps))
    }

    /// The values that a topic would have without its own, in the units of the topic's settings.
    ///
    /// # Errors
    /// [`ClientError::Refused`], among others because there is no such topic.
    pub async fn inherited_configs(
        &mut self,
        topic: &str,
    ) -> Result<BTreeMap<String, String>, ClientError> {
        let own = ConfigOwner::Topic.source();
        let mut request = request(ConfigOwner::Topic.resource_type(), &[topic], None);
        request.include_synonyms = true;
        let reply = self.call_repeatable(None, &request).await?;
        let mut values = BTreeMap::new();
        for result in &reply.read()?.results {
            ClientError::check(topic, result.error_code, result.error_message.as_deref())?;
            for entry in &result.configs {
                let value = if entry.config_source == own {
                    let inherited = entry.synonyms.iter().find(|one| one.source != own);
                    inherited.and_then(|one| in_ms(&one.name, one.value.as_deref()?))
                } else {
                    entry.value.map(Cow::into_owned)
                };
                values.extend(value.map(|value| (entry.name.into_owned(), value)));
            }
        }
        Ok(values)
    }

    /// The names of all owners of one kind.
    ///
    /// # Errors
    /// [`ClientError::Unsupported`] or [`ClientError::Encode`] from Kafka before 4.1.
    pub async fn configured(&mut self, owner: ConfigOwner) -> Result<Vec<String>, ClientError> {
        let request = ListConfigResourcesRequest {
            resource_types: vec![owner.resource_type()].into(),
        };
        let reply = self.call_repeatable(None, &request).await?;
        let answer = reply.read()?;
        ClientError::check("list what has settings", answer.error_code, None)?;
        Ok(answer
            .config_resources
            .iter()
            .map(|one| one.resource_name.into_owned())
            .collect())
    }

    /// As [`AsyncClient::describe_configs`], also for a group.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn describe_configs_of(
        &mut self,
        owner: ConfigOwner,
        name: &str,
        with_documentation: bool,
    ) -> Result<Vec<ConfigEntry>, ClientError> {
        self.describe_configs_at(
            None,
            (owner.resource_type(), name.to_owned()),
            with_documentation,
        )
        .await
    }

    /// As [`AsyncClient::alter_configs`], also for a group.
    ///
    /// # Errors
    /// [`ClientError::Refused`].
    pub async fn alter_configs_of(
        &mut self,
        owner: ConfigOwner,
        name: &str,
        changes: &[ConfigChange],
        validate_only: bool,
    ) -> Result<(), ClientError> {
        let resource = (owner.resource_type(), name.to_owned());
        self.alter_configs_at(None, resource, changes, validate_only)
            .await
    }
}

pub(super) fn request<'a>(
    resource_type: i8,
    names: &[&'a str],
    keys: Option<&[&'a str]>,
) -> DescribeConfigsRequest<'a> {
    let resources = names.iter().map(|name| DescribeConfigsResource {
        resource_type,
        resource_name: (*name).into(),
        configuration_keys: keys.map(|keys| keys.iter().map(|key| (*key).into()).collect()),
    });
    DescribeConfigsRequest {
        resources: resources.collect(),
        ..Default::default()
    }
}

/// The settings of one resource, by name.
pub(super) fn entries(result: &DescribeConfigsResult<'_>) -> Result<Vec<ConfigEntry>, Refusal> {
    refusal(result.error_code, result.error_message.as_deref()).map_or(Ok(()), Err)?;
    let entries = result.configs.iter().map(|config| ConfigEntry {
        name: config.name.into_owned(),
        value: config.value.map(Cow::into_owned),
        source: config.config_source,
        read_only: config.read_only,
        is_sensitive: config.is_sensitive,
        documentation: config.documentation.map(Cow::into_owned),
    });
    let mut entries: Vec<_> = entries.collect();
    entries.sort_unstable_by(|a, b| a.name.cmp(&b.name));
    Ok(entries)
}

/// The settings of topics count in milliseconds. Some that they inherit have larger units.
fn in_ms(name: &str, value: &str) -> Option<String> {
    let unit_ms = match name.rsplit('.').next() {
        Some("hours") => 3_600_000,
        Some("minutes") => 60_000,
        _ => return Some(value.to_owned()),
    };
    let ms = value.parse::<i64>().ok()?.saturating_mul(unit_ms);
    Some(ms.max(-1).to_string())
}
