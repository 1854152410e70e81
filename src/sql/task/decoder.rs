//! Turns a record into a row. It builds only what the stage reads.

use std::borrow::Cow;
use std::cell::{Cell, RefCell};
use std::collections::HashMap;

use streambus_proto::conditions::is_condition;
use streambus_schemas::{
    DataError, Datum, DefaultField, Format, Framed, KEY_HEADER, Named, Schema, SchemaId, Spelling,
    VALUE_HEADER,
};

use super::Record;
use crate::Halt;
use crate::expr::{Expr, Leaf};
use crate::names::{Place, Sighting};
use crate::plan::{Exit, Operator, Plan, Stage};
use crate::values::connect::TypedParts;
use crate::values::nested::{self, Likeness};
use crate::values::{Failure, Value, codec, edition, json};

/// Records can name any id, so the cache starts again at this size.
const SCHEMAS_MAX: usize = 1000;
const KEY_REMEDY: &str =
    "for a binary key, add WITH (key_format = 'int32'), or 'int64', 'double', 'uuid' or 'bytes'";

/// How keys without a schema are written. Numbers are big-endian, as Kafka's serializers have them.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(crate) enum KeyFormat {
    Text,
    Int32,
    Int64,
    Double,
    Uuid,
    Bytes,
}

impl KeyFormat {
    pub(crate) fn named(name: &str) -> Option<KeyFormat> {
        Some(match &*name.to_ascii_lowercase() {
            "text" | "string" | "varchar" => KeyFormat::Text,
            "int32" | "int" | "integer" => KeyFormat::Int32,
            "int64" | "long" | "bigint" => KeyFormat::Int64,
            "double" => KeyFormat::Double,
            "uuid" => KeyFormat::Uuid,
            "bytes" => KeyFormat::Bytes,
            _ => return None,
        })
    }

    fn read(self, key: &[u8]) -> Option<Value<'_>> {
        Some(match self {
            KeyFormat::Text => Value::Text(str::from_utf8(key).ok()?.into()),
            KeyFormat::Int32 => Value::Int(i32::from_be_bytes(key.try_into().ok()?).into()),
            KeyFormat::Int64 => Value::Int(i64::from_be_bytes(key.try_into().ok()?)),
            KeyFormat::Double => Value::Double(f64::from_be_bytes(key.try_into().ok()?)),
            KeyFormat::Uuid => {
                let bytes = key
                    .try_into()
                    .ok()
                    .or_else(|| Spelling::uuid(str::from_utf8(key).ok()?))?;
                Spelling::Uuid.text(&bytes).into()
            }
            KeyFormat::Bytes => Value::Bytes(key.into(), Spelling::Base64),
        })
    }
}

/// How a stage reads keys.
#[derive(Debug, Clone, Copy, PartialEq)]
enum KeyUse {
    Unread,
    Stated(KeyFormat),
    /// By its schema, or as JSON, or as text.
    Detected,
    /// The same, for a join. A binary number that passed for text would silently match nothing.
    Joined,
}

#[derive(Debug)]
struct FieldSlot {
    name: String,
    slot: usize,
    /// Whether it matches no name in another case.
    is_exact: bool,
    /// Whether a record has had it, or none needs to.
    was_seen: Cell<bool>,
    /// The best match in the current record.
    found: Cell<Likeness>,
    /// Whether that match, or a synonym of it, has exactly this spelling.
    is_own_spelling: Cell<bool>,
}

#[derive(Debug)]
pub(super) struct Decoder {
    schemas: HashMap<SchemaId, Result<Schema, String>>,
    fields: Vec<FieldSlot>,
    key: KeyUse,
    /// `_value`, which may be any text.
    reads_raw_value: bool,
    reads_all_fields: bool,
    /// The leaves that name the value's message.
    message_leaves: Vec<Leaf>,
    /// Those of the JSON Schemas that have any.
    typed_parts: HashMap<SchemaId, TypedParts>,
    /// The `schema` of the last record that had one beside its `payload`.
    envelope: RefCell<Envelope>,
    key_envelope: RefCell<Envelope>,
    /// Whether `*` has the types of such a payload. Otherwise a copy keeps its text.
    types_envelopes: bool,
}

#[derive(Debug, Default)]
struct Envelope {
    schema: String,
    parts: Option<TypedParts>,
}

impl Envelope {
    fn parts_of(&mut self, schema: &str) -> Option<&TypedParts> {
        if self.schema != schema {
            (self.schema, self.parts) = (schema.to_owned(), TypedParts::of_envelope(schema));
        }
        self.parts.as_ref()
    }
}

/// What a row borrows from.
#[derive(Default)]
pub(super) struct Contents<'a> {
    key: Value<'a>,
    text: Option<Cow<'a, str>>,
    typed: Option<Datum<'a>>,
    typed_parts: Option<&'a TypedParts>,
    /// As [`Schema::dropped_fields`].
    dropped: &'a [DefaultField],
    /// As [`Leaf::MessageFamily`].
    family: Value<'a>,
}

impl Decoder {
    pub(super) fn new(plan: &Plan, stage: &Stage) -> Decoder {
        let field = |(slot, leaf): (usize, &Leaf)| {
            let Leaf::Field(name) = leaf else {
                return None;
            };
            let is_optional =
                stage.has_fallback(slot) || plan.0.options.is_optional(&Place::default(), name);
            Some(FieldSlot {
                name: name.clone(),
                slot,
                is_exact: plan.is_exact(name),
                was_seen: is_optional.into(),
                found: Likeness::None.into(),
                is_own_spelling: false.into(),
            })
        };
        let is_joined = |slot| match &stage.exit {
            Exit::Shuffle(shuffle) => {
                shuffle.keys.contains(&Expr::Slot(slot))
                    && matches!(
                        plan.stages()[shuffle.stage].operator,
                        Operator::Join(_) | Operator::Lookup(_)
                    )
            }
            Exit::Sink(_) => false,
        };
        let format = plan.0.options.key_format(stage.topic().unwrap_or_default());
        Decoder {
            schemas: HashMap::new(),
            fields: stage.leaves.iter().enumerate().filter_map(field).collect(),
            key: match (stage.leaves.iter().position(|it| *it == Leaf::Key), format) {
                (None, _) => KeyUse::Unread,
                (_, Some(format)) => KeyUse::Stated(format),
                (Some(slot), None) if plan.is_typed() && is_joined(slot) => KeyUse::Joined,
                _ => KeyUse::Detected,
            },
            reads_raw_value: stage.leaves.contains(&Leaf::RawValue),
            reads_all_fields: stage.leaves.contains(&Leaf::Object),
            message_leaves: [Leaf::MessageType, Leaf::MessageFamily]
                .into_iter()
                .filter(|it| stage.leaves.contains(it))
                .collect(),
            typed_parts: HashMap::new(),
            envelope: RefCell::default(),
            key_envelope: RefCell::default(),
            types_envelopes: plan.0.describes.is_some(),
        }
    }

    fn reads_fields(&self) -> bool {
        self.reads_all_fields
            || !self.fields.is_empty()
            || self.message_leaves.contains(&Leaf::MessageType)
    }

    /// Reads only this field, which the records have under another name.
    pub(super) fn read_only(&mut self, field: &str, name: &str) {
        self.key = KeyUse::Unread;
        self.fields.retain(|it| it.name == field);
        for field in &mut self.fields {
            name.clone_into(&mut field.name);
            field.is_exact = false;
        }
    }

    pub(super) fn add_schema(&mut self, id: SchemaId, schema: Result<Schema, String>) {
        if self.schemas.len() >= SCHEMAS_MAX {
            self.forget_schemas();
        }
        self.typed_parts.extend(
            schema
                .iter()
                .filter_map(|it| Some((id, TypedParts::of_schema(it)?))),
        );
        self.schemas.insert(id, schema);
    }

    pub(super) fn forget_schemas(&mut self) {
        self.schemas.clear();
        self.typed_parts.clear();
    }

    pub(super) fn forget_missing_schemas(&mut self) {
        // Small binary numbers begin like id 0, which no schema will get.
        self.schemas
            .retain(|id, found| found.is_ok() || matches!(id, SchemaId::Number(..=0)));
    }

    pub(super) fn check_schemas(&self, record: &Record<'_>) -> Result<(), Halt> {
        let key = record
            .key
            .filter(|_| matches!(self.key, KeyUse::Detected | KeyUse::Joined));
        let value = record
            .value
            .filter(|_| self.reads_fields() || self.reads_raw_value);
        for (data, header) in [(key, KEY_HEADER), (value, VALUE_HEADER)] {
            if let Some(framed) = data.and_then(|data| framed(data, header, record))
                && !self.schemas.contains_key(&framed.id)
            {
                return Err(Halt::NeedsSchema(framed.id));
            }
        }
        Ok(())
    }

    #[inline]
    pub(super) fn decode<'a>(&'a self, record: &Record<'a>) -> Result<Contents<'a>, Failure> {
        let mut contents = Contents::default();
        if let Some(key) = record.key.filter(|_| self.key != KeyUse::Unread) {
            contents.key = self
                .key(key, record)
                .map_err(|why| format!("key: {why}; {KEY_REMEDY}"))?;
        }
        if let Some(value) = record
            .value
            .filter(|_| self.reads_fields() || self.reads_raw_value)
        {
            self.value(value, record, &mut contents)
                .map_err(|why| format!("value: {why}"))?;
        }
        Ok(contents)
    }

    fn with_schema<'a, T>(
        &'a self,
        id: SchemaId,
        read: impl FnOnce(&'a Schema) -> Result<T, DataError>,
    ) -> Result<T, Failure> {
        let decoded = match self.schemas.get(&id) {
            Some(Ok(schema)) => read(schema).map_err(|why| why.to_string()),
            Some(Err(why)) => Err(why.clone()),
            None => Err("it is unknown".to_owned()),
        };
        decoded.map_err(|why| format!("schema {id}: {why}"))
    }

    #[inline]
    fn value<'a>(
        &'a self,
        data: &'a [u8],
        record: &Record<'a>,
        contents: &mut Contents<'a>,
    ) -> Result<(), Failure> {
        let Some(framed) = framed(data, VALUE_HEADER, record) else {
            contents.text = Some(utf8(data)?.into());
            return Ok(());
        };
        self.with_schema(framed.id, |schema| {
            if edition::is_typed() && schema.format() != Format::Json {
                let wanted = |name: &str| {
                    self.reads_all_fields
                        || self
                            .fields
                            .iter()
                            .any(|it| it.name.eq_ignore_ascii_case(name))
                };
                contents.typed = Some(schema.read_with_defaults(&framed, &wanted)?)
                    .filter(|it| matches!(it, Datum::Record(_)));
                contents.dropped = schema.dropped_fields();
            }
            if !self.message_leaves.is_empty()
                && let Some(own) = schema.message_of(&framed)
            {
                let names = std::iter::once(&*own)
                    .chain(schema.top_messages().into_iter().filter(|it| *it != own));
                contents.family =
                    nested::list(&names.map(|it| Value::Text(it.into())).collect::<Vec<_>>());
            }
            contents.typed_parts = self
                .typed_parts
                .get(&framed.id)
                .filter(|_| edition::is_faithful());
            if contents.typed.is_none() || self.reads_raw_value {
                contents.text = Some(schema.decode_with_numbers(&framed)?.into());
            }
            Ok(())
        })
    }

    fn key<'a>(&self, data: &'a [u8], record: &Record<'a>) -> Result<Value<'a>, Failure> {
        if let KeyUse::Stated(format) = self.key {
            return format
                .read(data)
                .ok_or_else(|| format!("its {} bytes do not fit its key_format", data.len()));
        }
        if let Some(framed) = framed(data, KEY_HEADER, record) {
            let datum = self.with_schema(framed.id, |schema| {
                if edition::is_typed() {
                    schema.read(&framed, &|_| true)
                } else {
                    schema.decode_with_numbers(&framed).map(Datum::Json)
                }
            })?;
            let key = Value::from(&datum).into_owned();
            let parts = self
                .typed_parts
                .get(&framed.id)
                .filter(|_| edition::is_faithful());
            return Ok(parts.and_then(|it| it.converted(&key)).unwrap_or(key));
        }
        if self.key == KeyUse::Joined && matches!(data, [..b'\t', ..]) {
            return Err("it is no text".to_owned());
        }
        let text = utf8(data)?;
        let nested = text
            .starts_with(['{', '['])
            .then(|| json::parse_checked(text).ok());
        let Some(key) = nested.flatten() else {
            return Ok(Value::Text(text.into()));
        };
        if edition::is_faithful()
            && let Value::Json(schema) = json::member(text, "schema")
            && let Some(parts) = self.key_envelope.borrow_mut().parts_of(&schema)
            && let Some(typed) = parts.converted(&key)
        {
            return Ok(typed);
        }
        Ok(key)
    }

    /// Fills an empty row with a value for each leaf.
    #[inline]
    pub(super) fn fill<'a>(
        &self,
        stage: &Stage,
        (record, partition): (&Record<'a>, u32),
        contents: &'a Contents<'a>,
        row: &mut Vec<Value<'a>>,
    ) -> Result<(), Failure> {
        row.extend(
            stage
                .leaves
                .iter()
                .map(|leaf| of_record(leaf, record, partition, contents)),
        );
        for field in &self.fields {
            field.found.set(Likeness::None);
        }
        if let Some(Datum::Record(members)) = &contents.typed {
            for Named {
                name,
                synonyms,
                value,
            } in members
            {
                self.offer(name, synonyms, || value.into(), row);
            }
            for field in contents.dropped {
                self.offer(&field.name, &field.synonyms, || (&field.value).into(), row);
            }
        } else if let Some(text) = contents.text.as_ref().filter(|_| self.reads_fields()) {
            let mut schema = None;
            let read = json::members(object(text), |name, value| {
                if name == "schema" {
                    schema = Some(value);
                }
                self.offer(name, &[], || json::parse_field(value), row);
            });
            read.map_err(|why| format!("value: {why}"))?;
            if let Some(parts) = contents.typed_parts {
                self.convert(stage, (parts, true), object(text), row);
            } else if let Some(schema) = schema.filter(|_| edition::is_faithful())
                && let Some(parts) = self.envelope.borrow_mut().parts_of(schema)
            {
                self.convert(stage, (parts, self.types_envelopes), object(text), row);
            }
            if matches!(text, Cow::Owned(_)) {
                self.fill_renamed(record, text, row);
            }
        }
        Ok(())
    }

    /// Reads the fields again with their logical types, and the whole object if that is wanted.
    fn convert<'a>(
        &self,
        stage: &Stage,
        (parts, wants_whole): (&TypedParts, bool),
        text: &'a str,
        row: &mut [Value<'a>],
    ) {
        for field in &self.fields {
            field.found.set(Likeness::None);
        }
        // The first reading has checked the text.
        let _ = json::members(text, |name, value| {
            self.offer(
                name,
                &[],
                || parts.apply_to_member(name, json::parse_field(value)),
                row,
            );
        });
        if let Some(slot) = stage
            .leaves
            .iter()
            .position(|it| wants_whole && *it == Leaf::Object)
            && let Some(whole) = parts.converted(&row[slot])
        {
            row[slot] = whole;
        }
    }

    /// Plan version 1 reads the JSON of a message, which lacks the other names of its fields.
    fn fill_renamed<'a>(&self, record: &Record<'_>, text: &'a str, row: &mut [Value<'a>]) {
        let missing = || {
            self.fields
                .iter()
                .filter(|it| it.found.get() == Likeness::None)
        };
        if missing().next().is_some()
            && let Some(framed) = record
                .value
                .and_then(|data| framed(data, VALUE_HEADER, record))
            && let Some(Ok(schema)) = self.schemas.get(&framed.id)
            && schema.format() != Format::Json
            && let Ok(Datum::Record(members)) = schema.read(&framed, &|name| {
                missing().any(|it| it.name.eq_ignore_ascii_case(name))
            })
        {
            for Named { name, synonyms, .. } in &members {
                self.offer(name, synonyms, || json::member(text, name), row);
            }
        }
    }

    #[inline]
    fn offer<'a>(
        &self,
        name: &str,
        synonyms: &[String],
        value: impl Fn() -> Value<'a>,
        row: &mut [Value<'a>],
    ) {
        for field in &self.fields {
            let synonyms = synonyms.iter().map(String::as_bytes);
            let likeness = if field.is_exact {
                Likeness::exactly(&field.name, name, synonyms.clone())
            } else {
                Likeness::of(&field.name, name, synonyms.clone())
            };
            if likeness.beats(field.found.get()) {
                row[field.slot] = value();
                field.found.set(likeness);
                field.was_seen.set(true);
                field.is_own_spelling.set(
                    likeness == Likeness::Same
                        || Likeness::exactly(&field.name, name, synonyms) != Likeness::None,
                );
            }
        }
    }

    /// Where [`Decoder::sighting`] finds a field that the stage reads.
    pub(super) fn field_index(&self, name: &str) -> Option<usize> {
        self.fields.iter().position(|it| it.name == name)
    }

    /// What the value of the last filled row has shown of a field.
    #[inline]
    pub(super) fn sighting(&self, index: usize) -> Sighting {
        let field = &self.fields[index];
        match field.found.get() {
            Likeness::None => Sighting::LACKING,
            _ if field.is_own_spelling.get() => Sighting::OWN_SPELLING,
            _ => Sighting::OTHER_CASE,
        }
    }

    /// The schema of a record's key or value, if the decoder has it.
    pub(super) fn schema_of<'a>(
        &self,
        record: &Record<'a>,
        is_key: bool,
    ) -> Option<(Framed<'a>, &Schema)> {
        let framed = if is_key {
            framed(record.key?, KEY_HEADER, record)
        } else {
            framed(record.value?, VALUE_HEADER, record)
        }?;
        Some((framed, self.schemas.get(&framed.id)?.as_ref().ok()?))
    }

    pub(super) fn absent_fields(&self) -> Vec<String> {
        self.fields
            .iter()
            .filter(|it| !it.was_seen.get())
            .map(|it| it.name.clone())
            .collect()
    }
}

#[inline]
fn utf8(data: &[u8]) -> Result<&str, Failure> {
    str::from_utf8(data).map_err(|_| "it is not UTF-8, and has no schema id".to_owned())
}

/// JSON never begins with the bytes of a schema id.
#[inline]
fn framed<'a>(data: &'a [u8], header: &str, record: &Record<'a>) -> Option<Framed<'a>> {
    let id = header_of(record, header);
    if id.is_none() && !matches!(data, [0 | 1, ..]) {
        return None;
    }
    Framed::split(data, id).ok()
}

fn object(text: &str) -> &str {
    text.strip_prefix('\u{feff}').unwrap_or(text).trim_ascii()
}

#[inline]
fn of_record<'a>(
    leaf: &Leaf,
    record: &Record<'a>,
    partition: u32,
    contents: &'a Contents<'a>,
) -> Value<'a> {
    let value = contents.text.as_deref();
    match leaf {
        Leaf::Object => match &contents.typed {
            Some(datum) => datum.into(),
            None => value.map_or(Value::Null, |text| Value::Json(object(text).into())),
        },
        Leaf::RawValue => value.map_or(Value::Null, |text| Value::Text(text.into())),
        Leaf::Key => contents.key.view(),
        Leaf::RawKey => match (record.key.map(bytes), header_of(record, KEY_HEADER)) {
            (Some(key), Some(id)) => nested::list(&[key, bytes(id)]),
            (key, _) => key.unwrap_or_default(),
        },
        Leaf::MessageType => contents.family.get(&Value::Int(1)),
        Leaf::MessageFamily => contents.family.view(),
        Leaf::Timestamp if record.timestamp_ms >= 0 => Value::Int(record.timestamp_ms)
            .timestamp()
            .map_or(Value::Null, Value::Timestamp),
        Leaf::Partition => Value::Int(partition.into()),
        Leaf::Offset => Value::Int(record.offset),
        Leaf::Headers => headers(record),
        _ => Value::Null,
    }
}

fn bytes(bytes: &[u8]) -> Value<'_> {
    Value::Bytes(bytes.into(), Spelling::Latin1)
}

#[inline]
fn header_of<'a>(record: &Record<'a>, name: &str) -> Option<&'a [u8]> {
    record.headers.iter().rfind(|it| it.0 == name.as_bytes())?.1
}

fn headers(record: &Record<'_>) -> Value<'static> {
    let mut packed = Vec::new();
    codec::put_value(&Value::Null, &mut packed);
    // These name the schemas and the offset of this record, and would be wrong on a result.
    let is_own = |name: &[u8]| {
        name != KEY_HEADER.as_bytes() && name != VALUE_HEADER.as_bytes() && !is_condition(name)
    };
    for (name, value) in record.headers.iter().filter(|header| is_own(header.0)) {
        let value = value.map(|given| match String::from_utf8_lossy(given) {
            Cow::Owned(_) if edition::is_faithful() => bytes(given),
            text => Value::Text(text),
        });
        nested::put_name(&String::from_utf8_lossy(name), &[], &mut packed);
        codec::put_value(&value.unwrap_or_default(), &mut packed);
    }
    let all = Value::Struct(packed.into());
    if edition::is_faithful() {
        all
    } else {
        json::built(all.text().as_bytes())
    }
}
