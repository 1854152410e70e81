//! Schemas of the registry. A node looks them up with its caller's rights, and the caller parses
//! them.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::Value;
use streambus_client::driver::AsyncClient;
use streambus_client::partition::TopicPartition;
use streambus_proto::in_process::Caller;
use streambus_schemas::subjects::{context_of, escaped, references};
use streambus_schemas::{
    Dependency, Format, Reference, Schema, SchemaError, SchemaId, dependencies,
};
use streambus_sql::Plan;

use crate::calls::{ServiceCall, ask_async};
use crate::error::{RefusalKind, Result};
use crate::rights::Visitor;
use crate::service::Service;

/// Sends a GET to the node's registry as a caller. It yields `None` for what does not exist, and
/// the HTTP status with the message for any other refusal.
pub type RegistryGet = Arc<dyn Fn(Caller, String) -> RegistryAnswer + Send + Sync>;
type RegistryAnswer = Pin<Box<dyn Future<Output = Result<Option<String>, (u16, String)>> + Send>>;

/// The most versions of a subject that a query looks at, and the size after which it stops.
const VERSIONS_MAX: usize = 32;
const VERSIONS_BYTES: usize = 512 << 10;
/// The most subjects of one schema that it compares.
const SUBJECTS_MAX: usize = 100;

/// How long a reader waits for a schema before it fails. A link looks at its source each second.
const ARRIVES_WITHIN: Duration = Duration::from_secs(5);
/// The pause between its questions doubles from the first to the second.
const PAUSES: [Duration; 2] = [Duration::from_millis(25), Duration::from_millis(500)];

/// A schema with all that it refers to.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SchemaTexts {
    format: String,
    text: String,
    /// The name and the text of each.
    dependencies: Vec<(String, String)>,
}

/// A topic, and the id and the texts of its latest schema.
pub(crate) type TopicSchema = (String, i32, SchemaTexts);

/// Those that can be used, as this plan reads them.
pub(crate) fn parsed_all(plan: &Plan, schemas: Vec<TopicSchema>) -> Vec<(String, Schema)> {
    let parse = |(topic, id, texts)| {
        Some((
            topic,
            plan.adopt(parsed(SchemaId::Number(id), Some(texts)).ok()?),
        ))
    };
    schemas.into_iter().filter_map(parse).collect()
}

impl SchemaTexts {
    pub(crate) fn bytes(&self) -> usize {
        self.text.len()
            + self
                .dependencies
                .iter()
                .map(|one| one.1.len())
                .sum::<usize>()
    }
}

/// The inner error is why records with this id can't be decoded.
pub(crate) async fn fetch_schema(
    client: &mut AsyncClient,
    topic: &str,
    id: SchemaId,
    record: Option<(i32, i64)>,
) -> Result<Result<Schema, String>> {
    let call = ServiceCall::Schema {
        topic: topic.to_owned(),
        id: id.to_string(),
        record,
    };
    Ok(parsed(id, Box::pin(ask_async(client, &call)).await?))
}

/// As [`fetch_schema`], with the names and the defaults of the subject's other versions.
/// It waits for a schema that a mirror brings later than this record.
pub(crate) async fn reading_schema(
    client: &mut AsyncClient,
    plan: &Plan,
    (partition, offset): (&TopicPartition, i64),
    id: SchemaId,
) -> Result<Result<Schema, String>> {
    let topic = &*partition.topic;
    let began = Instant::now();
    let mut pause = PAUSES[0];
    // Small binary numbers begin like id 0, which no schema will get.
    let record = (!matches!(id, SchemaId::Number(..=0))).then_some((partition.index, offset));
    let mut found = loop {
        match fetch_schema(client, topic, id, record).await {
            Err(error)
                if error.kind == RefusalKind::Unavailable && began.elapsed() < ARRIVES_WITHIN =>
            {
                client.sleep(pause).await;
                pause = PAUSES[1].min(pause * 2);
            }
            answer => break answer?,
        }
    };
    let Some(schema) = found.as_mut().ok().filter(|it| it.format() != Format::Json) else {
        return Ok(found);
    };
    // Only a record has names and defaults.
    let own = schema.fields().is_some().then_some(id);
    let versions = source_versions(client, plan, topic, own).await?;
    for version in versions.iter().rev() {
        schema.learn_names(version);
    }
    if plan.is_strict() {
        schema.learn_defaults(&versions);
    }
    Ok(found.map(|it| plan.adopt(it)))
}

/// The recent versions of a topic's subject with their ids, the latest first. Empty if that one is
/// `known`.
pub(crate) async fn fetch_versions(
    client: &mut AsyncClient,
    topic: &str,
    known: Option<i32>,
) -> Result<Vec<(i32, Schema)>> {
    ask_versions(client, topic, known, None).await
}

/// The versions that give the records of a source their names and defaults, the latest first.
/// `schema` is that of one of them.
pub(crate) async fn source_versions(
    client: &mut AsyncClient,
    plan: &Plan,
    topic: &str,
    schema: Option<SchemaId>,
) -> Result<Vec<Schema>> {
    let schema = schema.filter(|_| plan.is_strict());
    let versions = ask_versions(client, topic, None, schema).await?;
    Ok(versions.into_iter().map(|it| plan.adopt(it.1)).collect())
}

async fn ask_versions(
    client: &mut AsyncClient,
    topic: &str,
    known: Option<i32>,
    schema: Option<SchemaId>,
) -> Result<Vec<(i32, Schema)>> {
    let call = ServiceCall::Versions {
        topic: topic.to_owned(),
        known,
        schema: schema.map(|it| it.to_string()),
    };
    let all: Vec<(i32, SchemaTexts)> = match Box::pin(ask_async(client, &call)).await {
        // A node of release 0.2 lacks the call, and a user may read the ids through other subjects.
        Err(error) if matches!(error.kind, RefusalKind::Invalid | RefusalKind::Forbidden) => {
            Vec::new()
        }
        answer => answer?,
    };
    Ok(all
        .into_iter()
        .filter_map(|(id, texts)| Some((id, parsed(SchemaId::Number(id), Some(texts)).ok()?)))
        .collect())
}

/// The schema in a node's answer, or why records with its id can't be decoded.
pub(crate) fn parsed(id: SchemaId, texts: Option<SchemaTexts>) -> Result<Schema, String> {
    let texts = texts.ok_or_else(|| format!("the registry has no schema {id}"))?;
    let others = texts.dependencies.into_iter();
    let others: Vec<_> = others
        .map(|(name, text)| Dependency { name, text })
        .collect();
    let format = texts
        .format
        .parse::<Format>()
        .map_err(|error| error.to_string())?;
    Schema::parse_stored(format, &texts.text, &others)
        .map_err(|error| format!("schema {id} can't be used: {error}"))
}

/// The registry, as one caller sees the subjects of one topic.
pub(crate) struct TopicSchemas<'a> {
    registry: &'a RegistryGet,
    caller: Caller,
    /// The subject of the topic's values, with its context.
    pub(crate) subject: String,
}

/// Why the walk over references stopped.
enum Unresolved {
    Missing(Reference),
    Refused(SchemaError),
}

impl From<SchemaError> for Unresolved {
    fn from(error: SchemaError) -> Unresolved {
        Unresolved::Refused(error)
    }
}

impl<'a> TopicSchemas<'a> {
    pub(crate) async fn of(
        service: &'a Service,
        visitor: &mut Visitor,
        topic: &str,
    ) -> Result<TopicSchemas<'a>> {
        let mut context = String::new();
        let found = crate::connector::find_topic(&mut visitor.client, topic).await?;
        // The records of a view were written with the subjects of its base.
        let topic = found.as_ref().map_or(topic, |found| found.stored_name());
        if found.is_some() {
            // A reader needs no right to see the setting, and gets wrong values without it.
            context =
                Box::pin(service.topic_setting(&visitor.who, topic, "schema.context")).await?;
        }
        let subject = match context.trim_matches(':').trim_start_matches('.') {
            "" => format!("{topic}-value"),
            context => format!(":.{context}:{topic}-value"),
        };
        Ok(TopicSchemas {
            registry: &service.registry,
            caller: visitor.who.caller(),
            subject,
        })
    }

    /// The same for the topic's keys.
    pub(crate) fn of_keys(mut self) -> TopicSchemas<'a> {
        self.subject
            .replace_range(self.subject.len() - "value".len().., "key");
        self
    }

    async fn get(&self, path: String) -> Result<Option<Value>> {
        match (self.registry)(self.caller.clone(), path).await {
            Ok(text) => Ok(text.and_then(|text| serde_json::from_str(&text).ok())),
            Err((403, message)) => Err(RefusalKind::Forbidden.because(message)),
            // No schema can have such an id or subject.
            Err((400..500, _)) => Ok(None),
            Err((_, message)) => Err(RefusalKind::Unavailable.because(message)),
        }
    }

    /// The id of the subject's latest version.
    pub(crate) async fn latest(&self) -> Result<Option<i32>> {
        self.id_of("latest").await
    }

    /// As [`TopicSchemas::latest`], for a sink. A user who may not read the subject must not write
    /// JSON among its records, so the service finds out whether it exists.
    pub(crate) async fn latest_of_sink(&self) -> Result<Option<i32>> {
        let denial = match self.latest().await {
            Err(error) if error.kind == RefusalKind::Forbidden => error,
            latest => return latest,
        };
        let itself = TopicSchemas {
            registry: self.registry,
            caller: Caller::service("queries", self.caller.principal.tenant()),
            subject: self.subject.clone(),
        };
        if itself.version_numbers().await?.is_empty() {
            return Ok(None);
        }
        Err(RefusalKind::Forbidden.because(format!(
            "the sink has a schema, and the user may not read subject {}: {denial}; get that \
             right, or write JSON with --plain",
            self.subject
        )))
    }

    /// A copy of a topic has no subject of its own. It then takes one that has the schema `id`:
    /// the one that also has the latest version of each other.
    pub(crate) async fn borrow_subject(&mut self, id: &str) -> Result<()> {
        let own = match self.latest().await {
            Err(error) if error.kind == RefusalKind::Forbidden => None,
            latest => latest?,
        };
        if own.is_some() {
            return Ok(());
        }
        let mut choices = Vec::new();
        for subject in self.subjects_of(id).await? {
            let latest = self.with_subject(&subject).latest().await?;
            choices.extend(latest.map(|id| (id, subject)));
        }
        let Some((_, newest)) = choices.iter().max() else {
            return Ok(());
        };
        let chosen = self.with_subject(newest);
        let mut ids = Vec::new();
        for number in chosen
            .version_numbers()
            .await?
            .iter()
            .rev()
            .take(VERSIONS_MAX)
        {
            ids.extend(chosen.id_of(&number.to_string()).await?);
        }
        if let Some((_, other)) = choices.iter().find(|it| !ids.contains(&it.0)) {
            return Err(RefusalKind::Conflict.because(format!(
                "the subjects {newest} and {other} give schema {id} other later versions, so the \
                 defaults and the names of its fields are not known; register the right ones as {}",
                self.subject
            )));
        }
        self.subject = chosen.subject;
        Ok(())
    }

    fn with_subject(&self, subject: &str) -> TopicSchemas<'a> {
        TopicSchemas {
            registry: self.registry,
            caller: self.caller.clone(),
            subject: subject.to_owned(),
        }
    }

    /// The subjects of values that have a schema, as far as the caller may read them.
    async fn subjects_of(&self, id: &str) -> Result<Vec<String>> {
        let mut number = id.to_owned();
        let mut context = context_of(&self.subject).to_owned();
        if id.parse::<i32>().is_err() {
            let path = format!("/schemas/guids/{}/ids", escaped(id));
            let found = self.get(path).await?.unwrap_or_default();
            number = found[0]["id"].to_string();
            context = format!(":{}:", found[0]["context"].as_str().unwrap_or("."));
        }
        let path = format!(
            "/schemas/ids/{number}/subjects?subject={}",
            escaped(&context)
        );
        let listed = self.get(path).await?.unwrap_or_default();
        let mut subjects: Vec<String> = serde_json::from_value(listed).unwrap_or_default();
        subjects.retain(|it| !it.ends_with("-key"));
        subjects.truncate(SUBJECTS_MAX);
        Ok(subjects)
    }

    /// The answer for [`fetch_versions`].
    pub(crate) async fn versions(&self, known: Option<i32>) -> Result<Vec<(i32, SchemaTexts)>> {
        let numbers = self.version_numbers().await?;
        let mut found = Vec::new();
        let mut bytes = 0;
        for number in numbers.into_iter().rev().take(VERSIONS_MAX) {
            let Some(id) = self.id_of(&number.to_string()).await? else {
                continue;
            };
            if found.is_empty() && known == Some(id) || bytes > VERSIONS_BYTES {
                break;
            }
            if let Some(texts) = self.texts(&id.to_string()).await? {
                bytes += texts.bytes();
                found.push((id, texts));
            }
        }
        Ok(found)
    }

    async fn version_numbers(&self) -> Result<Vec<u32>> {
        let path = format!("/subjects/{}/versions", escaped(&self.subject));
        let listed = self.get(path).await?.unwrap_or_default();
        Ok(serde_json::from_value(listed).unwrap_or_default())
    }

    async fn id_of(&self, version: &str) -> Result<Option<i32>> {
        let path = format!("/subjects/{}/versions/{version}", escaped(&self.subject));
        let id = self.get(path).await?.and_then(|found| found["id"].as_i64());
        Ok(id.and_then(|id| i32::try_from(id).ok()))
    }

    /// `id` is a number or a GUID.
    pub(crate) async fn texts(&self, id: &str) -> Result<Option<SchemaTexts>> {
        let path = match id.parse::<i32>() {
            Ok(id) => format!(
                "/schemas/ids/{id}?subject={}",
                escaped(context_of(&self.subject))
            ),
            Err(_) => format!("/schemas/guids/{}", escaped(id)),
        };
        let Some(found) = self.get(path).await? else {
            return Ok(None);
        };
        let text = |found: &Value| found["schema"].as_str().unwrap_or_default().to_owned();
        let first = references(&self.subject, &found);
        let mut known = HashMap::new();
        // The walk does not wait, so it begins again after each schema that it lacked.
        let others = loop {
            let fetch = |one: &Reference| {
                let known = known.get(one).cloned();
                known.ok_or_else(|| Unresolved::Missing(one.clone()))
            };
            let one = match dependencies(&first, fetch) {
                Ok(others) => break others,
                Err(Unresolved::Refused(error)) => return Err(error.into()),
                Err(Unresolved::Missing(one)) => one,
            };
            let subject = escaped(&one.subject);
            let version = one.version;
            let path = format!("/subjects/{subject}/versions/{version}?deleted=true");
            let Some(other) = self.get(path).await? else {
                return Ok(None);
            };
            let further = references(&one.subject, &other);
            known.insert(one, (text(&other), further));
        };
        Ok(Some(SchemaTexts {
            format: found["schemaType"].as_str().unwrap_or("AVRO").to_owned(),
            text: text(&found),
            dependencies: others.into_iter().map(|one| (one.name, one.text)).collect(),
        }))
    }
}
