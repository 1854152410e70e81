//! Topics that have fewer replicas than their replication factor, until more nodes join.

use serde_json::{Value, json};
use streambus_client::{blocking::Client, router::Topic};

use crate::CliError;

/// The most topics that a text names.
const NAMED_MAX: usize = 5;

/// One such topic.
#[derive(Debug, PartialEq, Eq)]
struct Shortfall {
    topic: String,
    replicas: usize,
    wanted: usize,
}

/// All such topics among some.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Shortfalls(Vec<Shortfall>);

impl Shortfalls {
    pub(crate) fn of(client: &mut Client, topics: &[Topic]) -> Result<Shortfalls, CliError> {
        let names: Vec<&str> = topics.iter().map(|topic| &*topic.name).collect();
        let wanted = client.wanted_replicas(&names)?;
        let short = topics.iter().filter_map(|topic| {
            let wanted = *wanted.get(&*topic.name)?;
            let replicas = topic
                .partitions
                .values()
                .map(|one| one.replicas.len())
                .min()?;
            (replicas < wanted).then(|| Shortfall {
                topic: topic.name.to_string(),
                replicas,
                wanted,
            })
        });
        Ok(Shortfalls(short.collect()))
    }

    /// One line, or nothing.
    pub(crate) fn to_text(&self) -> String {
        let named = self.0.iter().take(NAMED_MAX);
        let named = named.map(|one| {
            format!(
                "{} has {} of {} replicas",
                one.topic, one.replicas, one.wanted
            )
        });
        let mut parts: Vec<String> = named.collect();
        if parts.is_empty() {
            return String::new();
        }
        if self.0.len() > NAMED_MAX {
            parts.push(format!("and {} more", self.0.len() - NAMED_MAX));
        }
        format!(
            "{}: each replica needs a node of its own, so the rest come as nodes join\n",
            parts.join(", ")
        )
    }

    /// Adds them to a JSON object, if there are any.
    pub(crate) fn add_to(&self, object: &mut Value) {
        let rows = self.0.iter().map(|one| {
            json!({ "topic": one.topic, "replicas": one.replicas, "replication_factor": one.wanted })
        });
        if !self.0.is_empty() {
            object["waiting_for_nodes"] = rows.collect();
        }
    }
}
