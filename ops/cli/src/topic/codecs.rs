//! Turns records into JSON and back, with the schemas of the registry.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use serde_json::Value;
use streambus_client::blocking::{Client, ConfigResource};
use streambus_client::error::ClientError;
use streambus_client::partition::TopicPartition;
use streambus_proto::records::Record;
use streambus_schemas::{Framed, KEY_HEADER, Schema, SchemaId, VALUE_HEADER};
use streambus_terminal::output::count;

use crate::CliError;
use crate::registry::RegistryClient;

/// The most schemas that a consumer remembers. Keys that are numbers look like schema ids.
const CACHED_MAX: usize = 10_000;
/// How long an id counts as unknown. A mirror may bring a schema later than its records.
const MISSING_FOR: Duration = Duration::from_secs(1);
/// The most records that get a warning of their own.
const WARNINGS_MAX: u64 = 10;

/// The JSON of a record's key and value. `None` leaves one as it is.
#[derive(Default)]
pub(super) struct DecodedRecord {
    pub(super) key: Option<String>,
    pub(super) value: Option<String>,
}

impl DecodedRecord {
    /// The text of `object`, with the decoded parts in place of its members. They go in as text,
    /// which keeps the order of their fields and all digits of their numbers.
    pub(super) fn spliced(&self, mut object: Value) -> String {
        let mut members = String::new();
        for (name, json) in [("key", &self.key), ("value", &self.value)] {
            if let (Some(json), Some(object)) = (json, object.as_object_mut()) {
                object.remove(name);
                members.extend([",\"", name, "\":", json]);
            }
        }
        let mut text = object.to_string();
        text.insert_str(text.len() - 1, &members);
        text
    }
}

/// What the subjects of a context begin with. Those of the default context have no prefix.
fn prefix_of(context: &str) -> String {
    match context.trim_matches(':').trim_start_matches('.') {
        "" => String::new(),
        name => format!(":.{name}:"),
    }
}

/// The prefix of the subjects in the context that the flag names, or else the topic's settings.
pub(super) fn subject_prefix(
    client: &mut Client,
    topic: &str,
    flag: Option<&str>,
) -> Result<String, CliError> {
    if let Some(context) = flag {
        return Ok(prefix_of(context));
    }
    let configs = match client.describe_configs(&ConfigResource::Topic(topic.to_owned()), false) {
        Ok(configs) => configs,
        Err(ClientError::Unsupported(_) | ClientError::Refused { .. }) => {
            eprintln!("the topic's schema.context can't be read, so the default context is used");
            Vec::new()
        }
        Err(error) => return Err(error.into()),
    };
    let setting = configs.iter().find(|one| one.name == "schema.context");
    let context = setting.and_then(|setting| setting.value.as_deref());
    Ok(prefix_of(context.unwrap_or_default()))
}

/// Decodes the records of `topic consume`.
pub(super) struct RecordDecoder {
    registry: RegistryClient,
    /// A subject that selects the context.
    subject: String,
    /// The error is when the registry lacked it.
    schemas: HashMap<SchemaId, Result<Schema, Instant>>,
    undecoded: u64,
}

impl RecordDecoder {
    pub(super) fn new(registry: RegistryClient, subject: String) -> RecordDecoder {
        RecordDecoder {
            registry,
            subject,
            schemas: HashMap::new(),
            undecoded: 0,
        }
    }

    /// Decodes what it can. A value that stays as it is gets a warning. Many keys are plain text,
    /// so those get none.
    ///
    /// # Errors
    /// If the registry does not answer.
    pub(super) fn decode(
        &mut self,
        partition: &TopicPartition,
        record: &Record<'_>,
    ) -> Result<DecodedRecord, CliError> {
        let mut part = |data: Option<&[u8]>, name: &str| {
            let header = record
                .headers
                .iter()
                .filter(|header| header.key == name.as_bytes())
                .last();
            data.map(|data| self.json(data, header.and_then(|header| header.value)))
                .transpose()
        };
        let key = part(record.key, KEY_HEADER)?.and_then(Result::ok);
        let value = part(record.value, VALUE_HEADER)?;
        if let Some(Err(why)) = &value {
            self.undecoded += 1;
            if self.undecoded <= WARNINGS_MAX {
                eprintln!(
                    "the value at offset {} of {partition} is printed as it is: {why}",
                    record.offset.0
                );
            }
        }
        Ok(DecodedRecord {
            key,
            value: value.and_then(Result::ok),
        })
    }

    /// The JSON, or why there is none.
    fn json(
        &mut self,
        data: &[u8],
        header: Option<&[u8]>,
    ) -> Result<Result<String, String>, CliError> {
        let framed = match Framed::split(data, header) {
            Ok(framed) => framed,
            Err(why) => return Ok(Err(why.to_string())),
        };
        let id = framed.id;
        let is_answered = self.schemas.get(&id).is_some_and(|found| match found {
            Ok(_) => true,
            Err(asked) => asked.elapsed() < MISSING_FOR,
        });
        if !is_answered {
            if self.schemas.len() == CACHED_MAX {
                self.schemas.clear();
            }
            let found = self.registry.schema_by_id(id, &self.subject)?;
            self.schemas.insert(id, found.ok_or_else(Instant::now));
        }
        Ok(match &self.schemas[&id] {
            Ok(schema) => schema
                .decode_framed(&framed)
                .map_err(|why| format!("it does not fit schema {id}: {why}")),
            Err(_) => Err(format!("the registry has no schema {id}")),
        })
    }

    /// Says how many values were not decoded, if the warnings have not named all.
    pub(super) fn finish(&self) {
        if self.undecoded > WARNINGS_MAX {
            eprintln!("{} could not be decoded", count(self.undecoded, "value"));
        }
    }
}

/// Encodes the keys or the values of `topic produce`.
pub(super) struct RecordEncoder {
    subject: String,
    id: i32,
    schema: Schema,
    message: Vec<i32>,
}

impl RecordEncoder {
    /// Fetches a version of a subject. `message` names a Protobuf message other than the first.
    pub(super) fn new(
        registry: &mut RegistryClient,
        subject: &str,
        version: &str,
        message: Option<&str>,
    ) -> Result<RecordEncoder, CliError> {
        let (id, schema) = registry.schema_of(subject, version)?;
        let message = message.map_or(Ok(Vec::new()), |name| schema.message_indexes(name));
        Ok(RecordEncoder {
            subject: subject.to_owned(),
            id,
            message: message
                .map_err(|why| CliError::Refused(format!("--message is refused: {why}")))?,
            schema,
        })
    }

    /// The message with its schema id in front. `what` and `line` go into the error.
    pub(super) fn encode(&self, json: &[u8], what: &str, line: u64) -> Result<Vec<u8>, CliError> {
        let json = str::from_utf8(json).map_err(|_| "it is not UTF-8".to_owned());
        let encoded = json.and_then(|json| {
            let encoded = self.schema.encode_framed(self.id, &self.message, json);
            encoded.map_err(|why| why.to_string())
        });
        encoded.map_err(|why| {
            let subject = &self.subject;
            CliError::Refused(format!(
                "the {what} of line {line} does not fit the schema of {subject}: {why}"
            ))
        })
    }
}
