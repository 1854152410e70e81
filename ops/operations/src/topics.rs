//! Finds, creates, changes and deletes topics.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::Serialize;
use streambus_client::blocking::{Client, ConfigChange, ConfigResource, CreatedTopic, NewTopic};
use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;

use crate::{ErrorKind, Hint, Result, resize, views};

/// The longest name of a topic.
const NAME_BYTES_MAX: usize = 249;
/// How long to ask for a topic. A node that has outlived most voters closes the connection instead
/// of describing it, for two seconds at a time.
const DESCRIBED_WITHIN: Duration = Duration::from_secs(3);

/// Refuses a name that the broker would not even read.
pub fn check_name(name: &str) -> Result<()> {
    let own = streambus_proto::tenant::split(name).map_or(name, |(_, own)| own);
    if own.len() <= NAME_BYTES_MAX {
        return Ok(());
    }
    let message = format!("the name of a topic has {NAME_BYTES_MAX} characters at most");
    Err(ErrorKind::Invalid.because(message))
}

/// A topic that exists, with its current leaders.
pub fn find(client: &mut Client, name: &str) -> Result<Topic> {
    check_name(name)?;
    let mut described = client.with_patience(DESCRIBED_WITHIN, |it| it.describe_topics(&[name]))?;
    let (kind, message, hint) = match described.remove(name).map(|it| it.map_err(|why| why.code)) {
        Some(Ok(topic)) if !topic.partitions.is_empty() => return Ok(topic),
        Some(Err(ErrorCode::TopicAuthorizationFailed)) => (
            ErrorKind::Forbidden,
            format!("the user may not see topic {name}"),
            Hint::ExplainAcls,
        ),
        Some(Err(ErrorCode::UnknownTopicOrPartition | ErrorCode::InvalidTopicException)) => (
            ErrorKind::NotFound,
            format!("topic {name} does not exist"),
            Hint::CreateTopic(name.to_owned()),
        ),
        _ => (
            ErrorKind::Unavailable,
            format!("the broker knows no partition of topic {name}, as when it has no controller"),
            Hint::Health,
        ),
    };
    Err(kind.because(message).hinting(hint))
}

/// As [`find`], for an operation on the topic's logs or replicas. It refuses a view.
pub fn find_stored(client: &mut Client, name: &str) -> Result<Topic> {
    let topic = find(client, name)?;
    views::refuse(&topic)?;
    Ok(topic)
}

/// As [`find`], for a reader. It refuses a view that serves nothing.
pub fn find_readable(client: &mut Client, name: &str) -> Result<Topic> {
    let topic = find(client, name)?;
    match views::closed_note(client, &topic) {
        Some(why) => Err(ErrorKind::Forbidden.because(why)),
        None => Ok(topic),
    }
}

/// All topics except the views, so that each replica is there once.
pub fn list_stored(client: &mut Client) -> Result<Vec<Topic>> {
    let mut topics = client.list_topics()?;
    topics.retain(|topic| !topic.is_view());
    Ok(topics)
}

/// These topics, or all except the views if none is named.
pub fn named_or_all(client: &mut Client, names: &[String]) -> Result<Vec<Topic>> {
    if names.is_empty() {
        return list_stored(client);
    }
    let mut seen = BTreeSet::new();
    names
        .iter()
        .filter(|name| seen.insert(*name))
        .map(|name| find(client, name))
        .collect()
}

/// Creates a topic. It does not wait for the leaders.
pub fn create(client: &mut Client, new: &NewTopic, dry_run: bool) -> Result<CreatedTopic> {
    check_name(&new.name)?;
    for (setting, value) in &new.configs {
        views::check_length(setting, value)?;
    }
    Ok(client.add_topic(new, dry_run)?)
}

/// A change of a topic. What is left out stays.
#[derive(Debug)]
pub struct TopicEdit {
    /// A larger number of partitions.
    pub partitions: Option<i32>,
    /// Another number of replicas.
    pub replication_factor: Option<i16>,
    /// Changes of its settings.
    pub settings: Vec<ConfigChange>,
}

impl TopicEdit {
    /// Checks all parts, and then changes the settings and the partitions. Replicas take long to
    /// copy, so the caller goes on with [`resize::change`].
    pub fn begin(&self, client: &mut Client, name: &str, dry_run: bool) -> Result<()> {
        if let Some(factor) = self.replication_factor {
            resize::check(client, name, factor)?;
        }
        views::check_changes(client, name, &self.settings)?;
        self.submit(client, name, true)?;
        if !dry_run {
            self.submit(client, name, false)?;
        }
        Ok(())
    }

    fn submit(&self, client: &mut Client, name: &str, validate_only: bool) -> Result<()> {
        if !self.settings.is_empty() {
            let topic = ConfigResource::Topic(name.to_owned());
            client.alter_configs(&topic, &self.settings, validate_only)?;
        }
        if let Some(count) = self.partitions {
            client.create_partitions(name, count, &[], validate_only)?;
        }
        Ok(())
    }
}

/// Deletes topics with their records. Returns what became of each.
pub fn delete(client: &mut Client, names: &[&str]) -> Result<Vec<(String, Result<()>)>> {
    let outcomes = client
        .delete_topics(names)?
        .into_iter()
        .map(|(name, outcome)| {
            let outcome = outcome.map_err(|refusal| refusal.of(&name).into());
            (name, outcome)
        });
    Ok(outcomes.collect())
}

/// A topic that has fewer replicas than its replication factor, until more nodes join.
#[derive(Debug, Serialize)]
pub struct Shortfall {
    /// Its name.
    pub topic: String,
    /// The fewest replicas of a partition.
    pub replicas: usize,
    /// Its replication factor.
    #[serde(rename = "replication_factor")]
    pub wanted: usize,
}

impl Shortfall {
    /// All such topics among some.
    pub fn among(client: &mut Client, topics: &[Topic]) -> Result<Vec<Shortfall>> {
        let stored = topics.iter().filter(|topic| !topic.is_view());
        let names: Vec<&str> = stored.map(|topic| &*topic.name).collect();
        let wanted = client.wanted_replicas(&names)?;
        let short = topics.iter().filter_map(|topic| {
            let wanted = *wanted.get(&*topic.name)?;
            let replicas = topic.replication_factor()?;
            (replicas < wanted).then(|| Shortfall {
                topic: topic.name.to_string(),
                replicas,
                wanted,
            })
        });
        Ok(short.collect())
    }
}
