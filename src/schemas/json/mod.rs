//! JSON that keeps the order of members and the digits of numbers. Both count for a schema's
//! identity, and `serde_json` keeps them only with features that would change the whole binary.

mod decimal;
mod parse;

use std::borrow::Cow;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::fmt;

pub(crate) use decimal::Decimal;

use crate::DataError;
use crate::budget::DATA_DEPTH_MAX;
use crate::error::brief;

/// The deepest nesting of a schema's JSON. An Avro record in a union takes four levels.
const SCHEMA_DEPTH_MAX: usize = 200;

/// A member of an object.
pub(crate) type Member<'a> = (Cow<'a, str>, Json<'a>);

/// A JSON value. It borrows from its text where it can.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Json<'a> {
    Null,
    Bool(bool),
    /// As it was written.
    Number(Cow<'a, str>),
    String(Cow<'a, str>),
    Array(Vec<Json<'a>>),
    Object(Vec<Member<'a>>),
}

/// The differences between the JSON of Avro schemas and that of JSON Schemas, in Java's libraries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Dialect {
    /// Comments are allowed, and fractions are doubles.
    Avro,
    /// Fractions keep their digits.
    JsonSchema,
}

/// About the memory that parsing a text takes. A list begins with room for four, and doubles.
pub(crate) fn tree_bytes(text: &[u8]) -> usize {
    let mut is_quoted = false;
    let mut is_escaped = false;
    let mut values = 0;
    for byte in text {
        is_quoted ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        values += match byte {
            b',' if !is_quoted => 2,
            b'[' if !is_quoted => 4,
            b'{' if !is_quoted => 7,
            _ => 0,
        };
    }
    values * size_of::<Json<'_>>()
}

impl<'a> Json<'a> {
    /// Parses a message.
    pub(crate) fn of_data(text: &'a str) -> Result<Json<'a>, DataError> {
        parse::parse(text, DATA_DEPTH_MAX, false).map_err(DataError::new)
    }

    /// Parses a schema. Of two members with one name, the later value takes the earlier place.
    pub(crate) fn of_schema(text: &str, dialect: Dialect) -> Result<Json<'static>, String> {
        let text = crate::schema::without_bom(text);
        let value = parse::parse(text, SCHEMA_DEPTH_MAX, dialect == Dialect::Avro)?;
        Ok(value.settled(dialect))
    }

    fn settled(self, dialect: Dialect) -> Json<'static> {
        match self {
            Json::Null => Json::Null,
            Json::Bool(value) => Json::Bool(value),
            Json::Number(text) => Json::Number(decimal::as_java_prints(&text, dialect).into()),
            Json::String(text) => Json::String(text.into_owned().into()),
            Json::Array(items) => Json::Array(
                items
                    .into_iter()
                    .map(|item| item.settled(dialect))
                    .collect(),
            ),
            Json::Object(members) => {
                let mut places: HashMap<_, usize> = HashMap::new();
                let mut unique: Vec<Member<'static>> = Vec::with_capacity(members.len());
                for (name, value) in members {
                    let value = value.settled(dialect);
                    match places.entry(name) {
                        Entry::Occupied(place) => unique[*place.get()].1 = value,
                        Entry::Vacant(place) => {
                            unique.push((place.key().to_string().into(), value));
                            place.insert(unique.len() - 1);
                        }
                    }
                }
                Json::Object(unique)
            }
        }
    }

    /// Sorts the members of all objects by name.
    pub(crate) fn sorted(mut self) -> Json<'a> {
        self.sort();
        self
    }

    fn sort(&mut self) {
        match self {
            Json::Array(items) => items.iter_mut().for_each(Json::sort),
            Json::Object(members) => {
                members.sort_by(|one, other| one.0.cmp(&other.0));
                for (_, value) in members {
                    value.sort();
                }
            }
            _ => {}
        }
    }

    /// The members of an object. Other values have none.
    pub(crate) fn members(&self) -> &[Member<'a>] {
        match self {
            Json::Object(members) => members,
            _ => &[],
        }
    }

    pub(crate) fn get(&self, name: &str) -> Option<&Json<'a>> {
        let found = self.members().iter().find(|member| member.0 == name);
        found.map(|(_, value)| value)
    }

    /// As [`Json::get`] after [`Json::sorted`], in logarithmic time.
    pub(crate) fn search(&self, name: &str) -> Option<&Json<'a>> {
        let members = self.members();
        let found = members.binary_search_by(|member| (*member.0).cmp(name));
        found.ok().map(|index| &members[index].1)
    }

    pub(crate) fn as_str(&self) -> Option<&str> {
        match self {
            Json::String(text) => Some(text),
            _ => None,
        }
    }

    pub(crate) fn as_array(&self) -> Option<&[Json<'a>]> {
        match self {
            Json::Array(items) => Some(items),
            _ => None,
        }
    }

    /// The strings of an array that has only strings.
    pub(crate) fn as_strings(&self) -> Option<Vec<String>> {
        let items = self.as_array()?.iter();
        items.map(|item| item.as_str().map(str::to_owned)).collect()
    }

    pub(crate) fn as_decimal(&self) -> Option<Decimal> {
        match self {
            Json::Number(text) => Some(Decimal::of(text)),
            _ => None,
        }
    }

    /// The value of a whole number that fits `T`.
    pub(crate) fn as_whole<T: TryFrom<i128>>(&self) -> Option<T> {
        self.as_decimal()?.scaled(0)?.try_into().ok()
    }

    /// The value, or its kind if it has parts, for a message.
    pub(crate) fn describe(&self) -> String {
        match self {
            Json::Array(_) => "an array".to_owned(),
            Json::Object(_) => "an object".to_owned(),
            Json::String(text) => format!("\"{}\"", brief(text)),
            Json::Number(text) => brief(text),
            other => other.to_string(),
        }
    }

    /// Appends the compact text.
    pub(crate) fn print(&self, out: &mut String) {
        match self {
            Json::Null => out.push_str("null"),
            Json::Bool(value) => out.push_str(if *value { "true" } else { "false" }),
            Json::Number(text) => out.push_str(text),
            Json::String(text) => print_string(text, out),
            Json::Array(items) => {
                out.push('[');
                for item in items {
                    separate(out);
                    item.print(out);
                }
                out.push(']');
            }
            Json::Object(members) => {
                out.push('{');
                for (name, value) in members {
                    print_name(name, out);
                    value.print(out);
                }
                out.push('}');
            }
        }
    }

    /// A text that is equal for equal values: `1.0` equals `1`, and members have no order.
    pub(crate) fn fingerprint(&self) -> String {
        let mut out = String::new();
        self.print_fingerprint(&mut out);
        out
    }

    fn print_fingerprint(&self, out: &mut String) {
        match self {
            Json::Number(text) => out.push_str(&Decimal::of(text).to_string()),
            Json::Array(items) => {
                out.push('[');
                for item in items {
                    separate(out);
                    item.print_fingerprint(out);
                }
                out.push(']');
            }
            Json::Object(members) => {
                let mut members: Vec<_> = members.iter().collect();
                members.sort_by_key(|member| &member.0);
                out.push('{');
                for (name, value) in members {
                    print_name(name, out);
                    value.print_fingerprint(out);
                }
                out.push('}');
            }
            other => other.print(out),
        }
    }
}

impl fmt::Display for Json<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut out = String::new();
        self.print(&mut out);
        formatter.write_str(&out)
    }
}

/// Appends a comma, unless an array or an object has just begun.
pub(crate) fn separate(out: &mut String) {
    if !out.ends_with(['[', '{']) {
        out.push(',');
    }
}

/// Begins the next member of an object.
pub(crate) fn print_name(name: &str, out: &mut String) {
    separate(out);
    print_string(name, out);
    out.push(':');
}

/// Appends a string in quotes, with the escapes that Java's Jackson chooses.
pub(crate) fn print_string(text: &str, out: &mut String) {
    use fmt::Write;
    out.push('"');
    for character in text.chars() {
        match character {
            '"' => out.push_str("\\\""),
            '\\' => out.push_str("\\\\"),
            '\u{8}' => out.push_str("\\b"),
            '\u{c}' => out.push_str("\\f"),
            '\n' => out.push_str("\\n"),
            '\r' => out.push_str("\\r"),
            '\t' => out.push_str("\\t"),
            '\0'..' ' => _ = write!(out, "\\u{:04X}", u32::from(character)),
            _ => out.push(character),
        }
    }
    out.push('"');
}
