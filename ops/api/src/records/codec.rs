//! Turns keys and values into JSON and back, with the schemas of the registry.

use std::collections::HashMap;
use std::sync::Arc;

use serde::Serialize;
use streambus_client::blocking::{Client, ConfigResource};
use streambus_proto::acl::AclOperation;
use streambus_proto::records::Record;
use streambus_proto::recovery::InternalTopic;
use streambus_schemas::{Catalog, Framed, KEY_HEADER, Schema, SchemaId, VALUE_HEADER};
use utoipa::ToSchema;

use super::group_records;
use crate::ApiError;
use crate::rights::Right;
use crate::session::Session;

/// The most schemas that one call looks up. Keys that are numbers look like ids, and each unknown
/// id costs a read of the registry's topic.
const LOOKUPS_MAX: usize = 200;

/// A key or a value that names a schema.
#[derive(Debug, Serialize, ToSchema)]
pub(super) struct DecodedPart {
    /// Null if a GUID names the schema.
    schema_id: Option<i32>,
    /// `AVRO`, `PROTOBUF` or `JSON`; `KAFKA` in `__consumer_offsets`.
    format: Option<String>,
    /// For Protobuf, the full name of its message.
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
    /// JSON as text, so that large numbers stay exact.
    pub(super) json: Option<String>,
    /// Why there is no JSON.
    error: Option<String>,
}

/// The schemas that one caller may use in one topic.
pub(super) struct SchemaCodec {
    catalog: Arc<dyn Catalog>,
    /// `.` or `.name`.
    context: String,
    /// Each tenant has a registry of its own.
    tenant: Option<String>,
    /// It checks the caller's rights on subjects, while the call's own client fetches.
    client: Client,
    known: HashMap<SchemaId, Result<Schema, String>>,
    has_group_records: bool,
    /// Whether Avro's dates and times are decoded as ISO 8601.
    has_iso_times: bool,
    /// The key that the call searches for, encoded with each known schema that it fits.
    sought_key: HashMap<i32, Option<Vec<u8>>>,
}

impl SchemaCodec {
    pub(super) fn new(session: &Session, topic: &str) -> Result<SchemaCodec, ApiError> {
        let resource = ConfigResource::Topic(topic.to_owned());
        let settings = session.seeing_all()?.describe_configs(&resource, false)?;
        let context = settings.iter().find(|one| one.name == "schema.context");
        let context = context.and_then(|one| one.value.as_deref()).unwrap_or("");
        Ok(SchemaCodec {
            catalog: Arc::clone(&session.api.schemas),
            context: format!(".{}", context.trim_matches(':').trim_start_matches('.')),
            tenant: session.caller.principal.tenant().map(str::to_owned),
            client: session.api.backend.connect(session.caller.clone())?,
            known: HashMap::new(),
            sought_key: HashMap::new(),
            has_group_records: topic == InternalTopic::OFFSETS.name(),
            has_iso_times: false,
        })
    }

    pub(super) fn with_iso_times(self, has_iso_times: bool) -> SchemaCodec {
        SchemaCodec {
            has_iso_times,
            ..self
        }
    }

    fn look_up(&mut self, id: SchemaId) -> Result<Schema, String> {
        let context = match &self.tenant {
            Some(tenant) => streambus_proto::tenant::joined(tenant, &self.context),
            None => self.context.clone(),
        };
        let finding = self.catalog.find(&context, id, false);
        let found = tokio::runtime::Handle::current().block_on(finding);
        let found = found.map_err(|error| error.to_string())?;
        let found = found.ok_or_else(|| format!("the registry has no schema {id}"))?;
        let prefix = match &*self.context {
            "." => String::new(),
            context => format!(":{context}:"),
        };
        let mut holds = |right: Right<'_>| right.is_held(&mut self.client).unwrap_or(false);
        let mut subjects = found.subjects.iter().map(|name| format!("{prefix}{name}"));
        if !subjects.any(|name| holds(Right::on_subject(AclOperation::Read, &name)))
            && !holds(Right::ADMIN)
        {
            return Err(format!("schema {id} needs Read on one of its subjects"));
        }
        found.schema.map_err(|why| why.to_string())
    }

    fn schema(&mut self, id: SchemaId) -> Result<Schema, String> {
        if !self.known.contains_key(&id) {
            if self.known.len() == LOOKUPS_MAX {
                return Err(format!("one call looks up {LOOKUPS_MAX} schemas at most"));
            }
            let found = self.look_up(id);
            self.known.insert(id, found);
        }
        self.known[&id].clone()
    }

    /// The key and the value. Each is `None` if it names no schema.
    pub(super) fn decode(&mut self, record: &Record<'_>) -> [Option<DecodedPart>; 2] {
        if self.has_group_records {
            let (key, value) = group_records::decode(record).unzip();
            return [key, value.flatten()].map(|json| {
                Some(DecodedPart {
                    schema_id: None,
                    message: None,
                    format: Some("KAFKA".to_owned()),
                    json: Some(json?.to_string()),
                    error: None,
                })
            });
        }
        [(record.key, KEY_HEADER), (record.value, VALUE_HEADER)].map(|(data, name)| {
            let headers = record.headers.iter();
            let header = headers.filter(|one| one.key == name.as_bytes()).last();
            let framed = Framed::split(data?, header.and_then(|one| one.value)).ok()?;
            let schema_id = match framed.id {
                // Small binary numbers begin like this, and no schema has that id.
                SchemaId::Number(..=0) => return None,
                SchemaId::Number(number) => Some(number),
                SchemaId::Guid(_) => None,
            };
            let schema = self.schema(framed.id);
            let format = schema.as_ref().ok().map(|it| it.format().to_string());
            let message = schema.as_ref().ok().and_then(|it| it.message_of(&framed));
            let json = schema.and_then(|schema| {
                let misfit = |why| format!("it does not fit schema {}: {why}", framed.id);
                if self.has_iso_times {
                    return schema.decode_with_iso_times(&framed).map_err(misfit);
                }
                schema.decode_framed(&framed).map_err(misfit)
            });
            Some(DecodedPart {
                schema_id,
                format,
                message,
                error: json.as_ref().err().cloned(),
                json: json.ok(),
            })
        })
    }

    /// The bytes of the sought key with the schema of a record's key. JSON has several ways to
    /// write a decimal or a time.
    pub(super) fn sought_key(&mut self, typed: &[u8], like: &DecodedPart) -> Option<&[u8]> {
        let id = like.json.as_ref().and(like.schema_id)?;
        if !self.sought_key.contains_key(&id) {
            let encoded = self.encode(id, None, str::from_utf8(typed).ok()?).ok();
            self.sought_key.insert(id, encoded);
        }
        self.sought_key[&id].as_deref()
    }

    /// The message with its id in front. For Protobuf, the default is the first of the schema.
    pub(super) fn encode(
        &mut self,
        id: i32,
        message: Option<&str>,
        json: &str,
    ) -> Result<Vec<u8>, String> {
        let schema = self.schema(SchemaId::Number(id))?;
        let indexes = message.map_or(Ok(Vec::new()), |it| schema.message_indexes(it));
        let encoded = indexes.and_then(|it| schema.encode_framed(id, &it, json));
        encoded.map_err(|why| format!("it does not fit schema {id}: {why}"))
    }
}
