//! A parsed schema of any format.

use std::fmt;
use std::sync::Arc;

use crate::avro::AvroSchema;
use crate::budget::Budget;
use crate::compatibility::{FINDINGS_MAX, Roles, named_enum};
use crate::json_schema::JsonSchema;
use crate::protobuf::ProtobufSchema;
use crate::references::check_total;
use crate::{
    DataError, DataType, Datum, DeclaredMembers, DefaultField, Dependency, FieldOutline, Framed,
    Incompatibility, Level, PathStep, Policy, SchemaError, framing,
};

/// The most bytes of one schema's text.
pub const TEXT_BYTES_MAX: usize = 1 << 20;

named_enum! {
    /// The language of a schema.
    Format, "schema type":
    /// Apache Avro.
    #[default]
    Avro = "AVRO",
    /// JSON Schema.
    Json = "JSON",
    /// Protocol Buffers.
    Protobuf = "PROTOBUF",
}

/// A parsed schema, with all that it refers to. Clones share it.
///
/// Methods with a parameter `message` take the indexes that lead to a Protobuf message in its file.
/// No indexes mean the first message. The other formats ignore them.
#[derive(Clone)]
pub struct Schema(Arc<Parsed>);

struct Parsed {
    text: String,
    model: Model,
    /// The bytes of the text and of its references.
    source_bytes: usize,
}

enum Model {
    Avro(AvroSchema),
    Json(JsonSchema),
    Protobuf(Box<ProtobufSchema>),
}

impl Schema {
    /// Parses a new schema. Protobuf may be text, or a file descriptor in base64. This can take
    /// milliseconds, so do not call it on a data core.
    ///
    /// # Errors
    /// If the schema is invalid or too large.
    pub fn parse(
        format: Format,
        text: &str,
        dependencies: &[Dependency],
    ) -> Result<Schema, SchemaError> {
        let too_large = |bytes: usize| {
            SchemaError::TooLarge(format!(
                "the schema has {bytes} bytes, and the limit is {TEXT_BYTES_MAX}; move parts of it into references"
            ))
        };
        if text.len() > TEXT_BYTES_MAX {
            return Err(too_large(text.len()));
        }
        let schema = Schema::build(format, text, dependencies, true)?;
        // The printed text must be accepted too, for example by an import.
        match schema.text().len() {
            bytes if bytes > TEXT_BYTES_MAX => Err(too_large(bytes)),
            _ => Ok(schema),
        }
    }

    /// Parses a schema that a registry has accepted before. It tolerates Avro defaults of the wrong
    /// type, odd Avro names, and a text above [`TEXT_BYTES_MAX`].
    ///
    /// # Errors
    /// As [`Schema::parse`].
    pub fn parse_stored(
        format: Format,
        text: &str,
        dependencies: &[Dependency],
    ) -> Result<Schema, SchemaError> {
        Schema::build(format, text, dependencies, false)
    }

    fn build(
        format: Format,
        text: &str,
        dependencies: &[Dependency],
        is_new: bool,
    ) -> Result<Schema, SchemaError> {
        let bytes: usize = dependencies.iter().map(|one| one.text.len()).sum();
        let source_bytes = bytes + text.len();
        check_total(dependencies.len(), source_bytes)?;
        let text = without_bom(text);
        let parsed = match format {
            Format::Avro => AvroSchema::parse(text, dependencies, is_new)
                .map(|schema| (schema.print(false), Model::Avro(schema))),
            Format::Json => JsonSchema::parse(text, dependencies)
                .map(|(schema, text)| (text, Model::Json(schema))),
            Format::Protobuf => ProtobufSchema::parse(text, dependencies)
                .map(|(schema, text)| (text, Model::Protobuf(Box::new(schema)))),
        };
        let (text, model) = parsed.map_err(SchemaError::Invalid)?;
        Ok(Schema(Arc::new(Parsed {
            text,
            model,
            source_bytes,
        })))
    }

    /// A measure of its memory, for caches.
    pub(crate) fn source_bytes(&self) -> usize {
        self.0.source_bytes
    }

    /// The language of the schema.
    pub fn format(&self) -> Format {
        match self.0.model {
            Model::Avro(_) => Format::Avro,
            Model::Json(_) => Format::Json,
            Model::Protobuf(_) => Format::Protobuf,
        }
    }

    /// The text as Confluent's registry prints it. This is what a registry stores and hashes.
    pub fn text(&self) -> &str {
        &self.0.text
    }

    /// The text with everything sorted whose order has no meaning.
    pub fn normalized(&self) -> String {
        match &self.0.model {
            Model::Avro(schema) => schema.print(true),
            Model::Json(_) => JsonSchema::normalize(self.text()),
            Model::Protobuf(schema) => schema.normalized(),
        }
    }

    /// The file descriptor of a Protobuf schema, in base64.
    pub fn serialized(&self) -> Option<String> {
        match &self.0.model {
            Model::Protobuf(schema) => Some(schema.serialized()),
            _ => None,
        }
    }

    /// Avro's full name, the full name of the first Protobuf message, or JSON Schema's `title`.
    pub fn record_name(&self) -> Option<&str> {
        self.message_name(&[])
    }

    /// As [`Schema::record_name`], for any message of a Protobuf schema.
    pub fn message_name(&self, message: &[i32]) -> Option<&str> {
        match &self.0.model {
            Model::Avro(schema) => schema.record_name(),
            Model::Json(schema) => schema.title(),
            Model::Protobuf(schema) => schema.message_name(message),
        }
    }

    /// Why this schema may not follow `old`. Empty if it may. For a transitive level, call this
    /// with each earlier version.
    pub fn incompatibilities(
        &self,
        old: &Schema,
        level: Level,
        policy: Policy,
    ) -> Vec<Incompatibility> {
        let mut found = Vec::new();
        if level.is_backward() {
            found = self.reads(old, Roles::BACKWARD, policy);
        }
        if level.is_forward() && (found.is_empty() || self.format() == old.format()) {
            found.extend(old.reads(self, Roles::FORWARD, policy));
        }
        found
    }

    fn reads(&self, writer: &Schema, roles: Roles, policy: Policy) -> Vec<Incompatibility> {
        let mut found = match (&self.0.model, &writer.0.model) {
            (Model::Avro(reader), Model::Avro(writer)) => reader.reads(writer, roles, policy),
            (Model::Json(reader), Model::Json(writer)) => reader.reads(writer, roles, policy),
            (Model::Protobuf(reader), Model::Protobuf(writer)) => reader.reads(writer, roles),
            _ => vec![Incompatibility {
                rule: "SCHEMA_TYPE_CHANGED",
                path: "/".to_owned(),
                message: format!(
                    "{} is {}, and {} is {}",
                    roles.reader,
                    self.format(),
                    roles.writer,
                    writer.format()
                ),
            }],
        };
        found.truncate(FINDINGS_MAX);
        found
    }

    /// Checks that `body` is exactly one message of this schema. It has no schema id in front.
    ///
    /// # Errors
    /// With the place and the reason.
    pub fn validate(&self, message: &[i32], body: &[u8]) -> Result<(), DataError> {
        self.validate_within(message, body, &mut Budget::of_message(body.len())?)
    }

    /// As [`Schema::validate`], for a data core. Returns the verdict and the units of work that it
    /// took, or `None` if it needs more than about 100 µs.
    pub(crate) fn validate_briefly(
        &self,
        message: &[i32],
        body: &[u8],
    ) -> Option<(Result<(), DataError>, usize)> {
        let mut budget = Budget::brief();
        let units = budget.units();
        let verdict = self.validate_within(message, body, &mut budget);
        (!budget.is_spent()).then(|| (verdict, units - budget.units()))
    }

    fn validate_within(
        &self,
        message: &[i32],
        body: &[u8],
        budget: &mut Budget,
    ) -> Result<(), DataError> {
        // Pays for checking that strings are UTF-8.
        budget.spend(body.len() / 32)?;
        match &self.0.model {
            Model::Avro(schema) => schema.validate(body, budget),
            Model::Json(schema) => schema.read(body, budget).map(drop),
            Model::Protobuf(schema) => schema.validate(message, body, budget),
        }
    }

    /// Turns a message into compact JSON.
    ///
    /// # Errors
    /// As [`Schema::validate`].
    pub fn decode(&self, message: &[i32], body: &[u8]) -> Result<String, DataError> {
        let budget = &mut Budget::of_message(body.len())?;
        match &self.0.model {
            Model::Avro(schema) => schema.decode(body, budget),
            Model::Json(schema) => {
                budget.foresee(crate::json::tree_bytes(body));
                budget.check_tree()?;
                schema.read(body, budget).map(|value| value.to_string())
            }
            Model::Protobuf(schema) => {
                schema.decode(schema.meant(message, body)?, body, true, budget)
            }
        }
    }

    /// Turns JSON into a message, without a schema id in front.
    ///
    /// # Errors
    /// If it is not JSON, or does not fit the schema.
    pub fn encode(&self, message: &[i32], json: &str) -> Result<Vec<u8>, DataError> {
        let json = without_bom(json);
        let budget = &mut Budget::of_message(json.len())?;
        match &self.0.model {
            Model::Avro(schema) => schema.encode(json, budget),
            Model::Json(schema) => {
                let value = schema.read(json.as_bytes(), budget)?;
                Ok(value.to_string().into_bytes())
            }
            Model::Protobuf(schema) => schema.encode(message, json),
        }
    }

    /// The indexes of the Protobuf message with this full or short name.
    ///
    /// # Errors
    /// If the schema has no such message.
    pub fn message_indexes(&self, name: &str) -> Result<Vec<i32>, DataError> {
        match &self.0.model {
            Model::Protobuf(schema) => schema.message_indexes(name),
            _ => Err(DataError::new(format!(
                "only a Protobuf schema has messages to choose from, and this one is {}",
                self.format()
            ))),
        }
    }

    /// As [`Schema::validate`], for the key or the value of a record.
    ///
    /// # Errors
    /// As [`Schema::validate`].
    pub fn validate_framed(&self, framed: &Framed<'_>) -> Result<(), DataError> {
        let (message, body) = framed.parts(self.format())?;
        self.validate(&message, body)
    }

    /// As [`Schema::decode`], for the key or the value of a record.
    ///
    /// # Errors
    /// As [`Schema::validate`].
    pub fn decode_framed(&self, framed: &Framed<'_>) -> Result<String, DataError> {
        let (message, body) = framed.parts(self.format())?;
        self.decode(&message, body)
    }

    /// As [`Schema::decode_framed`], but Avro's dates and times are ISO 8601, not numbers.
    /// [`Schema::encode`] takes both.
    ///
    /// # Errors
    /// As [`Schema::validate`].
    pub fn decode_with_iso_times(&self, framed: &Framed<'_>) -> Result<String, DataError> {
        let Model::Avro(schema) = &self.0.model else {
            return self.decode_framed(framed);
        };
        let (_, body) = framed.parts(self.format())?;
        schema.decode_with_iso_times(body, &mut Budget::of_message(body.len())?)
    }

    /// As [`Schema::decode_framed`], but Protobuf's 64-bit integers are numbers, not strings.
    /// Message indexes with two meanings have that of Java's serializer.
    ///
    /// # Errors
    /// As [`Schema::validate`].
    pub fn decode_with_numbers(&self, framed: &Framed<'_>) -> Result<String, DataError> {
        let (message, body) = framed.parts(self.format())?;
        let Model::Protobuf(schema) = &self.0.model else {
            return self.decode(&message, body);
        };
        let meant = schema
            .meant(&message, body)
            .or_else(|_| schema.table(&message))?;
        schema.decode(meant, body, false, &mut Budget::of_message(body.len())?)
    }

    /// Decodes a key or a value with its types. Of a record's own fields, it builds only those with
    /// a name or a synonym that is `wanted`.
    ///
    /// # Errors
    /// As [`Schema::validate`], and for a decimal of more than 38 digits.
    pub fn read<'a>(
        &'a self,
        framed: &Framed<'a>,
        wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Datum<'a>, DataError> {
        let (message, body) = framed.parts(self.format())?;
        let budget = &mut Budget::of_message(body.len())?;
        match &self.0.model {
            Model::Avro(schema) => schema.read(body, (wanted, false), budget),
            Model::Json(_) => self.decode(&message, body).map(Datum::Json),
            Model::Protobuf(schema) => {
                schema.read(schema.meant(&message, body)?, body, wanted, budget)
            }
        }
    }

    /// As [`Schema::read`], with what [`Schema::learn_defaults`] has added.
    ///
    /// # Errors
    /// As [`Schema::read`].
    pub fn read_with_defaults<'a>(
        &'a self,
        framed: &Framed<'a>,
        wanted: &dyn Fn(&str) -> bool,
    ) -> Result<Datum<'a>, DataError> {
        let Model::Avro(schema) = &self.0.model else {
            return self.read(framed, wanted);
        };
        let (_, body) = framed.parts(Format::Avro)?;
        schema.read(body, (wanted, true), &mut Budget::of_message(body.len())?)
    }

    /// Encodes Avro or Protobuf, with the schema id in front.
    ///
    /// # Errors
    /// If a field can't hold its value exactly. JSON has no types: use [`Schema::encode_framed`].
    pub fn write(&self, id: i32, message: &[i32], datum: &Datum<'_>) -> Result<Vec<u8>, DataError> {
        let body = match &self.0.model {
            Model::Avro(schema) => {
                schema.write(datum, &mut Budget::of_units(crate::PAYLOAD_BYTES_MAX))
            }
            Model::Json(_) => Err(DataError::new("a JSON Schema takes only JSON")),
            Model::Protobuf(schema) => schema.write(message, datum),
        }?;
        Budget::of_message(body.len())?;
        Ok([framing::prefix(id, self.format(), message), body].concat())
    }

    /// The fields at the top, and whether it takes no others. `None` if it is no plain record.
    pub fn fields(&self) -> Option<(Vec<FieldOutline>, bool)> {
        match &self.0.model {
            Model::Avro(schema) => Some((schema.fields()?, true)),
            Model::Json(_) => crate::fields::of_json_schema(self.text()),
            Model::Protobuf(schema) => Some((schema.fields()?, true)),
        }
    }

    /// The type of what [`Schema::read`] gives. `message` is the full name of a Protobuf message,
    /// or else the first is meant. Of a JSON Schema, it has only the plain fields at the top.
    pub fn data_type(&self, message: Option<&str>) -> DataType {
        match &self.0.model {
            Model::Avro(schema) => schema.data_type(),
            Model::Json(_) => self
                .fields()
                .map_or(DataType::Unknown, |it| DataType::of_json_fields(it.0)),
            Model::Protobuf(schema) => {
                schema.data_type(message.or(self.record_name()).unwrap_or_default())
            }
        }
    }

    /// The members of the object at the end of a path. `None` if the schema names none there, as
    /// for a map.
    pub fn members_at(&self, message: &[i32], path: &[PathStep]) -> Option<DeclaredMembers> {
        match &self.0.model {
            Model::Avro(schema) => schema.members_at(path),
            Model::Json(schema) => schema.members_at(path),
            Model::Protobuf(schema) => schema.members_at(message, path),
        }
    }

    /// Gives fields the names that they have in another version as synonyms: by Avro's aliases, or
    /// by Protobuf's numbers. Pass the oldest version first.
    ///
    /// # Panics
    /// If the schema has a clone.
    pub fn learn_names(&mut self, version: &Schema) {
        let own = Arc::get_mut(&mut self.0).expect("the schema has no clone yet");
        match (&mut own.model, &version.0.model) {
            (Model::Avro(own), Model::Avro(other)) => own.learn_names(other),
            (Model::Protobuf(own), Model::Protobuf(other)) => own.learn_names(other),
            _ => {}
        }
    }

    /// Resolves Avro against the latest of these versions, which comes first: a record gets the
    /// default of each field that it lacks. Call it after [`Schema::learn_names`].
    ///
    /// # Panics
    /// If the schema has a clone.
    pub fn learn_defaults(&mut self, versions: &[Schema]) {
        let own = Arc::get_mut(&mut self.0).expect("the schema has no clone yet");
        let others = versions.iter().filter_map(|it| match &it.0.model {
            Model::Avro(other) => Some(other),
            _ => None,
        });
        if let Model::Avro(own) = &mut own.model {
            own.learn_defaults(&others.collect::<Vec<_>>());
        }
    }

    /// The fields at the top that only other versions than the latest have, each with its newest
    /// default. A reader that still names one gets that.
    pub fn dropped_fields(&self) -> &[DefaultField] {
        match &self.0.model {
            Model::Avro(schema) => schema.dropped_fields(),
            _ => &[],
        }
    }

    /// Whether [`Schema::without_connect_types`] would give a value another meaning.
    pub fn has_connect_types(&self) -> bool {
        matches!(&self.0.model, Model::Avro(schema) if schema.has_connect_types())
    }

    /// Takes the types of Kafka Connect and Debezium for the plain types of Avro beside them.
    ///
    /// # Panics
    /// If the schema has a clone.
    #[must_use]
    pub fn without_connect_types(mut self) -> Schema {
        let own = Arc::get_mut(&mut self.0).expect("the schema has no clone yet");
        if let Model::Avro(schema) = &mut own.model {
            schema.forget_connect_types();
        }
        self
    }

    /// The full name of the Protobuf message that a key or a value is.
    pub fn message_of(&self, framed: &Framed<'_>) -> Option<String> {
        let Model::Protobuf(schema) = &self.0.model else {
            return None;
        };
        let (message, body) = framed.parts(Format::Protobuf).ok()?;
        Some(schema.name_of(schema.meant(&message, body).ok()?))
    }

    /// The full names of the messages at the top of a Protobuf schema.
    pub fn top_messages(&self) -> Vec<&str> {
        match &self.0.model {
            Model::Protobuf(schema) => schema.top_messages(),
            _ => Vec::new(),
        }
    }

    /// As [`Schema::encode`], with the schema id in front.
    ///
    /// # Errors
    /// As [`Schema::encode`].
    pub fn encode_framed(
        &self,
        id: i32,
        message: &[i32],
        json: &str,
    ) -> Result<Vec<u8>, DataError> {
        let mut out = framing::prefix(id, self.format(), message);
        out.extend(self.encode(message, json)?);
        Ok(out)
    }
}

impl fmt::Debug for Schema {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} {}", self.format(), self.text())
    }
}

pub(crate) fn without_bom(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text)
}
