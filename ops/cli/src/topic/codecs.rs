//! Turns records into JSON and back, with the schemas of the registry.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use streambus_client::blocking::Client;
use streambus_client::partition::TopicPartition;
use streambus_operations::record_json::DecodedRecord;
use streambus_proto::records::Record;
use streambus_schemas::{Framed, KEY_HEADER, Schema, SchemaId, VALUE_HEADER};
use streambus_terminal::output::count;

use super::settings::{SCHEMA_CONTEXT, TopicSettings};
use crate::CliError;
use crate::registry::RegistryClient;

/// The most schemas that a consumer remembers. Keys that are numbers look like schema ids.
const CACHED_MAX: usize = 10_000;
/// How long an id counts as unknown. A mirror may bring a schema later than its records.
const MISSING_FOR: Duration = Duration::from_secs(1);
/// The most records that get a warning of their own.
const WARNINGS_MAX: u64 = 10;

/// What the subjects of a context begin with. Those of the default context have no prefix.
pub(super) fn prefix_of(context: &str) -> String {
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
    let settings = TopicSettings::read(client, topic)?;
    // In another context, the same id names another schema.
    if settings.are_hidden() {
        return Err(CliError::Refused(format!(
            "the user may not read {SCHEMA_CONTEXT} of {topic}; allow describe-configs on it, or \
             name the context, as --context=. does for the default one"
        )));
    }
    Ok(prefix_of(settings.text(SCHEMA_CONTEXT).unwrap_or_default()))
}

/// Decodes the records of `topic consume`.
pub(super) struct RecordDecoder {
    registry: RegistryClient,
    /// A subject that selects the context.
    subject: String,
    /// The error is when the registry lacked it.
    schemas: HashMap<SchemaId, Result<Schema, Instant>>,
    undecoded: u64,
    /// Those of them that name a schema, so that their bytes are not their content.
    failed: u64,
}

impl RecordDecoder {
    pub(super) fn new(registry: RegistryClient, subject: String) -> RecordDecoder {
        RecordDecoder {
            registry,
            subject,
            schemas: HashMap::new(),
            undecoded: 0,
            failed: 0,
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
        let header = |name: &str| {
            let named = record.headers.iter().filter(|it| it.key == name.as_bytes());
            named.last().and_then(|it| it.value)
        };
        let framed = |data, name| Framed::split(data, header(name));
        let key = record.key.and_then(|data| framed(data, KEY_HEADER).ok());
        let key = key.map(|it| self.json(&it)).transpose()?;
        let key = key.and_then(Result::ok);
        let value = match record.value.map(|data| framed(data, VALUE_HEADER)) {
            None => None,
            Some(Err(why)) => Some(Err(why.to_string())),
            Some(Ok(framed)) => {
                let json = self.json(&framed)?;
                self.failed += u64::from(json.is_err());
                Some(json)
            }
        };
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
    fn json(&mut self, framed: &Framed<'_>) -> Result<Result<String, String>, CliError> {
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
                .decode_framed(framed)
                .map_err(|why| format!("it does not fit schema {id}: {why}")),
            Err(_) => Err(format!("the registry has no schema {id}")),
        })
    }

    /// Says how many values were not decoded, if the warnings have not named all. Fails if one of
    /// them names a schema.
    pub(super) fn finish(&self) -> Result<(), CliError> {
        if self.undecoded > WARNINGS_MAX {
            eprintln!("{} could not be decoded", count(self.undecoded, "value"));
        }
        if self.failed == 0 {
            return Ok(());
        }
        Err(CliError::Refused(format!(
            "the output has the bytes of {} with a schema id, in place of JSON; check --registry \
             and --context",
            count(self.failed, "value")
        )))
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
