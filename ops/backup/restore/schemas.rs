//! Warns if restored records may name schema ids that mean something else in the cluster.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use streambus_client::blocking::{Client, RangeCursor};
use streambus_client::consumer::Isolation;
use streambus_client::partition::TopicPartition;
use streambus_proto::inserted::Inserted;
use streambus_proto::records::{Batches, Record};
use streambus_proto::recovery::InternalTopic;

use super::cut::limits;
use super::plan::Target;
use crate::cluster::{holds_schemas, schemas_of};
use crate::digest::sha256;
use crate::manifest::{Manifest, SavedTopic};
use crate::notes::Notes;
use crate::repository::Repository;
use crate::{BackupError, RestoreRequest, Warning};

/// The id and a hash of the schema, by subject and version.
#[derive(Default)]
struct SchemaVersions(BTreeMap<(String, i64), (i64, String)>);

impl SchemaVersions {
    fn apply(&mut self, record: &Record<'_>) {
        let [key, value] = [record.key, record.value].map(|bytes| {
            serde_json::from_slice::<Value>(bytes.unwrap_or_default()).unwrap_or_default()
        });
        let (Some("SCHEMA"), Some(subject), Some(version)) = (
            key["keytype"].as_str(),
            key["subject"].as_str(),
            key["version"].as_i64(),
        ) else {
            return;
        };
        // Registries differ in whether they write these defaults.
        let format = value["schemaType"].as_str().unwrap_or("AVRO");
        let references = value["references"].as_array().filter(|it| !it.is_empty());
        let content = json!([format, value["schema"], references]).to_string();
        let place = (subject.to_owned(), version);
        match value["id"].as_i64() {
            Some(id) => self.0.insert(place, (id, sha256(content.as_bytes()))),
            None => self.0.remove(&place),
        };
    }

    /// The hashes by context and id. The default context is empty.
    fn by_id(&self) -> BTreeMap<(&str, i64), &String> {
        let mut all = BTreeMap::new();
        for ((subject, _), (id, hash)) in &self.0 {
            let context = subject.strip_prefix(":.").and_then(|it| it.split_once(':'));
            all.insert((context.map_or("", |it| it.0), *id), hash);
        }
        all
    }

    fn of_backup(repository: &Repository, topic: &SavedTopic) -> Result<Self, BackupError> {
        let (mut versions, mut scratch) = (Self::default(), Vec::new());
        for chunk in topic.chunks() {
            for batch in Batches::new(&repository.chunk(chunk)?) {
                for record in batch?.records(&mut scratch, limits())? {
                    versions.apply(&record?);
                }
            }
        }
        Ok(versions)
    }

    fn of_cluster(client: &mut Client, topic: &str) -> Result<Self, BackupError> {
        let (mut versions, partition) = (Self::default(), TopicPartition::new(topic, 0));
        let range = client.log_range(&partition, Isolation::ReadCommitted)?;
        let cursor = RangeCursor::new(partition, range, Isolation::ReadCommitted);
        client.read_range(cursor, |_, record| versions.apply(record))?;
        Ok(versions)
    }
}

/// Compares each registry of the backup that stays behind with the one that takes its place.
pub(super) fn warn_of_schemas(
    client: &mut Client,
    (repository, manifest): (&Repository, &Manifest),
    (request, targets): (&RestoreRequest, &[Target<'_>]),
    notes: &mut Notes<'_>,
) {
    if targets.iter().any(|it| holds_schemas(&it.name))
        && client.cluster_version().is_ok_and(|it| it < Some(3))
    {
        notes.warn(Warning::ReusedSchemaIds);
    }
    let context = request
        .settings
        .iter()
        .rfind(|(name, _)| name == "schema.context");
    let context = context.map(|(_, value)| value.trim_matches(':').trim_start_matches('.'));
    let mut registries: BTreeSet<_> = targets
        .iter()
        .filter(|it| InternalTopic::named(&it.saved.name).is_none())
        .map(|it| (schemas_of(&it.saved.name), schemas_of(&it.name)))
        .inserted();
    for target in targets {
        registries.remove(&(target.saved.name.clone(), target.name.clone()));
    }
    for (saved, topic) in registries {
        // A restore must not fail for a topic that it does not need.
        if let Err(error) = compare(
            client,
            (repository, manifest),
            (&saved, &topic),
            context,
            notes,
        ) {
            let reason = error.to_string();
            notes.warn(Warning::UncheckedSchemas { topic, reason });
        }
    }
}

/// `context` takes the place of the backup's default context.
fn compare(
    client: &mut Client,
    (repository, manifest): (&Repository, &Manifest),
    (saved_name, topic): (&str, &str),
    context: Option<&str>,
    notes: &mut Notes<'_>,
) -> Result<(), BackupError> {
    let (summary, mut topics) = (&manifest.summary, manifest.contents.topics.iter());
    let view = client.metadata(Some(&[topic]))?;
    let Some(saved) = topics.find(|it| it.name == saved_name) else {
        let is_home = view.cluster_id.as_ref() == Some(&summary.cluster_id) && saved_name == topic;
        if summary.pattern.is_some() && !is_home && !view.topics.is_empty() {
            let (topic, reason) = (topic.to_owned(), "the backup has no schemas".to_owned());
            notes.warn(Warning::UncheckedSchemas { topic, reason });
        }
        return Ok(());
    };
    let (saved, mut own) = (
        SchemaVersions::of_backup(repository, saved)?,
        SchemaVersions::default(),
    );
    if !view.topics.is_empty() {
        own = SchemaVersions::of_cluster(client, topic)?;
    }
    let (own, mut other, mut missing) = (own.by_id(), Vec::new(), Vec::new());
    for (place, hash) in saved.by_id() {
        let name = match place {
            ("", id) => id.to_string(),
            (context, id) => format!("{id} of context .{context}"),
        };
        let home = context.filter(|_| place.0.is_empty()).unwrap_or(place.0);
        match own.get(&(home, place.1)) {
            None => missing.push(name),
            Some(own) if *own != hash => other.push(name),
            Some(_) => {}
        }
    }
    if !other.is_empty() {
        notes.warn(Warning::OtherSchemas(topic.to_owned(), other));
    }
    if !missing.is_empty() {
        notes.warn(Warning::MissingSchemas(topic.to_owned(), missing));
    }
    Ok(())
}
