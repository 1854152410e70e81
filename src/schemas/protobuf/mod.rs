//! Protocol Buffers. `protox` parses the text, and `prost-reflect` resolves the names and maps
//! messages to JSON. Printing, comparing and validating are ours.

mod builtin;
mod compare;
mod data_type;
mod descriptor;
mod imports;
mod members;
mod options;
mod print;
mod read;
mod wire;
mod write;

use std::collections::HashMap;
use std::io;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use prost::Message;
use prost_reflect::prost_types::{DescriptorProto, FileDescriptorProto};
use prost_reflect::{DynamicMessage, FileDescriptor, SerializeOptions};

use crate::budget::{Budget, DATA_DEPTH_MAX, JSON_BYTES_MAX};
use crate::error::{brief, sentence};
use crate::{DataError, Dependency};
use imports::Imports;
use wire::WireTables;

/// The name of the schema's own file, as in Confluent's registry.
const OWN_FILE: &str = "default";

pub(crate) struct ProtobufSchema {
    /// With names as they were written, and options uninterpreted.
    written: FileDescriptorProto,
    file: FileDescriptor,
    /// The messages that message indexes select from.
    declared: Vec<Declared>,
    tables: WireTables,
    /// By a field's full name, the names that its number has in other versions.
    synonyms: HashMap<String, Vec<String>>,
}

/// A message of the schema's own file.
struct Declared {
    full_name: String,
    /// Its place in the tables.
    table: usize,
    nested: Vec<Declared>,
    /// Whether it is the entry of a `map<…>` field, which the text does not show.
    is_implied: bool,
}

impl ProtobufSchema {
    /// Returns the schema and its printed text.
    pub(crate) fn parse(
        text: &str,
        dependencies: &[Dependency],
    ) -> Result<(ProtobufSchema, String), String> {
        let mut imports = Imports::new(dependencies);
        let mut written = match descriptor::decode(text) {
            Some(bytes) => {
                imports::parse_text(OWN_FILE, &descriptor::to_text(&bytes, &mut imports)?)
            }
            None => imports::parse_text(OWN_FILE, text),
        }?;
        imports.load(&written.dependency)?;
        let text = print::print(&written, None);
        let file = imports.add(written.clone())?;
        written.source_code_info = None;
        let tables = WireTables::new(file.parent_pool());
        let declared = declared(&written.message_type, written.package(), &tables);
        let schema = ProtobufSchema {
            written,
            file,
            declared,
            tables,
            synonyms: HashMap::new(),
        };
        Ok((schema, text))
    }

    pub(crate) fn normalized(&self) -> String {
        print::print(&self.written, Some(self.file.parent_pool()))
    }

    pub(crate) fn serialized(&self) -> String {
        STANDARD.encode(descriptor::encode(&self.file))
    }

    fn message(&self, indexes: &[i32]) -> Option<&Declared> {
        let mut choices = &self.declared;
        let mut found = None;
        for index in if indexes.is_empty() { &[0] } else { indexes } {
            let index = usize::try_from(*index).ok()?;
            // Java counts the messages in the text. Other clients also count those of maps.
            let mut shown = choices.iter().filter(|one| !one.is_implied);
            let message = shown.nth(index).or_else(|| choices.get(index))?;
            (choices, found) = (&message.nested, Some(message));
        }
        found
    }

    fn selected(&self, indexes: &[i32]) -> Result<&Declared, DataError> {
        self.message(indexes).ok_or_else(|| {
            DataError::new(format!(
                "the schema has no message at the indexes {indexes:?}"
            ))
        })
    }

    /// The table of the message that Java's serializer means by these indexes.
    pub(crate) fn table(&self, indexes: &[i32]) -> Result<usize, DataError> {
        Ok(self.selected(indexes)?.table)
    }

    /// Each message that a client may mean. All but Java's count the entries of maps, and the
    /// printed text does not tell how many of those came before a nested message.
    fn candidates(&self, indexes: &[i32]) -> Vec<&Declared> {
        let mut scopes = vec![&self.declared];
        let mut found = Vec::new();
        for index in indexes {
            found.clear();
            let index = usize::try_from(*index).unwrap_or(0);
            for scope in scopes {
                let entries = scope.iter().filter(|one| one.is_implied).count();
                let shown = scope.iter().filter(|one| !one.is_implied);
                found.extend(shown.take(index + 1).skip(index.saturating_sub(entries)));
            }
            scopes = found.iter().map(|one| &one.nested).collect();
        }
        found
    }

    /// The table of the message that `body` is. Where clients count differently, its fields decide.
    pub(crate) fn meant(&self, indexes: &[i32], body: &[u8]) -> Result<usize, DataError> {
        if indexes.len() < 2 {
            return self.table(indexes);
        }
        let all = self.candidates(indexes);
        let budget = &mut Budget::of_message(body.len())?;
        let fits = |one: &&&Declared| all.len() == 1 || self.tables.fits(one.table, body, budget);
        match (&all.iter().filter(fits).collect::<Vec<_>>()[..], &all[..]) {
            ([only], _) if !budget.is_spent() => Ok(only.table),
            (_, [one, two, ..]) => Err(DataError::new(format!(
                "the indexes {indexes:?} may mean `{}` or `{}`, because clients \
                 differ in counting map fields; move these messages to the top of \
                 the file, or let the serializer register its schema without \
                 normalize",
                one.full_name, two.full_name
            ))),
            _ => self.table(indexes),
        }
    }

    pub(crate) fn message_name(&self, indexes: &[i32]) -> Option<&str> {
        self.message(indexes)
            .map(|message| message.full_name.as_str())
    }

    pub(crate) fn name_of(&self, table: usize) -> String {
        self.tables.descriptor(table).full_name().to_owned()
    }

    pub(crate) fn top_messages(&self) -> Vec<&str> {
        self.declared.iter().map(|it| &*it.full_name).collect()
    }

    pub(crate) fn message_indexes(&self, name: &str) -> Result<Vec<i32>, DataError> {
        let mut all = Vec::new();
        list(&self.declared, &[], &mut all);
        let full = name.trim_start_matches('.');
        let suffix = format!(".{name}");
        let exact = all.iter().find(|(one, _)| *one == full);
        let short: Vec<_> = all
            .iter()
            .filter(|(one, _)| one.ends_with(&suffix))
            .collect();
        if let (Some((_, indexes)), _) | (None, &[(_, indexes)]) = (exact, short.as_slice()) {
            return Ok(indexes.clone());
        }
        let names: Vec<_> = all.iter().map(|(name, _)| *name).collect();
        let name = brief(name);
        let names = sentence(&names.join(", "));
        Err(DataError::new(format!(
            "`{name}` does not name one message; the schema has {names}"
        )))
    }

    pub(crate) fn validate(
        &self,
        indexes: &[i32],
        body: &[u8],
        budget: &mut Budget,
    ) -> Result<(), DataError> {
        let verdict = self
            .table(indexes)
            .and_then(|table| self.tables.validate(table, body, budget));
        let is_valid = |one: &&Declared| self.tables.validate(one.table, body, budget).is_ok();
        if verdict.is_err() && indexes.len() > 1 && self.candidates(indexes).iter().any(is_valid) {
            return Ok(());
        }
        verdict
    }

    pub(crate) fn decode(
        &self,
        table: usize,
        body: &[u8],
        quotes_longs: bool,
        budget: &mut Budget,
    ) -> Result<String, DataError> {
        self.tables.validate(table, body, budget)?;
        budget.check_tree()?;
        let kind = self.tables.descriptor(table);
        let message = DynamicMessage::decode(kind, body).map_err(data_error)?;
        json_of(&message, quotes_longs)
    }

    pub(crate) fn encode(&self, indexes: &[i32], json: &str) -> Result<Vec<u8>, DataError> {
        let kind = self.tables.descriptor(self.selected(indexes)?.table);
        let mut json = serde_json::Deserializer::from_str(json);
        let message = DynamicMessage::deserialize(kind, &mut json).map_err(data_error)?;
        json.end().map_err(data_error)?;
        let body = message.encode_to_vec();
        // The library does not look for required fields.
        self.tables.validate(
            self.table(indexes)?,
            &body,
            &mut Budget::of_message(body.len())?,
        )?;
        Ok(body)
    }
}

fn json_of(message: &DynamicMessage, quotes_longs: bool) -> Result<String, DataError> {
    let options = SerializeOptions::new()
        .use_proto_field_name(true)
        .stringify_64_bit_integers(quotes_longs)
        .skip_default_fields(false);
    let mut json = serde_json::Serializer::with_formatter(BoundedJson(Vec::new()), Shallow(0));
    message
        .serialize_with_options(&mut json, &options)
        .map_err(data_error)?;
    String::from_utf8(json.into_inner().0).map_err(data_error)
}

/// An empty message takes two bytes, and its JSON has every field.
struct BoundedJson(Vec<u8>);

impl io::Write for BoundedJson {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.0.len() + bytes.len() > JSON_BYTES_MAX {
            return Err(io::Error::other(format!(
                "its JSON exceeds {JSON_BYTES_MAX} bytes"
            )));
        }
        self.0.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes compact JSON, and counts the open objects. An `Any` holds its message as bytes, so
/// validation does not see how deep it goes.
struct Shallow(usize);

impl serde_json::ser::Formatter for Shallow {
    fn begin_object<W: io::Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        if self.0 > DATA_DEPTH_MAX {
            let reason = format!("the message is nested deeper than {DATA_DEPTH_MAX} levels");
            return Err(io::Error::other(reason));
        }
        self.0 += 1;
        out.write_all(b"{")
    }

    fn end_object<W: io::Write + ?Sized>(&mut self, out: &mut W) -> io::Result<()> {
        self.0 -= 1;
        out.write_all(b"}")
    }
}

fn declared(messages: &[DescriptorProto], scope: &str, tables: &WireTables) -> Vec<Declared> {
    let one = |message: &DescriptorProto| {
        let full_name = joined(scope, message.name());
        Some(Declared {
            table: tables.place(&full_name)?,
            nested: declared(&message.nested_type, &full_name, tables),
            is_implied: is_implied(message),
            full_name,
        })
    };
    messages.iter().filter_map(one).collect()
}

/// Collects the names and the indexes of messages and of those inside them.
fn list<'a>(messages: &'a [Declared], outer: &[i32], all: &mut Vec<(&'a str, Vec<i32>)>) {
    for (index, message) in (0..).zip(messages.iter().filter(|one| !one.is_implied)) {
        let indexes = [outer, &[index]].concat();
        all.push((&message.full_name, indexes.clone()));
        list(&message.nested, &indexes, all);
    }
}

/// Whether the parser made this message for a `map<…>` field. An option in the text stays
/// uninterpreted.
fn is_implied(message: &DescriptorProto) -> bool {
    message
        .options
        .as_ref()
        .is_some_and(|options| options.map_entry == Some(true))
}

fn joined(scope: &str, name: &str) -> String {
    if scope.is_empty() {
        name.to_owned()
    } else {
        format!("{scope}.{name}")
    }
}

fn data_error(error: impl std::fmt::Display) -> DataError {
    DataError::new(sentence(&error.to_string()))
}
