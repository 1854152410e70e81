//! Apache Avro. A schema is a table of types that refer to each other by index, so recursive types
//! need no special case.

mod compare;
mod connect;
mod data_type;
mod defaults;
mod fields;
mod input;
mod members;
mod parse;
mod print;
mod read;
mod write;

use std::collections::HashMap;

use crate::json::{Json, Member};
use crate::{ConnectType, DefaultField, Moment};

/// The place of a type in [`AvroSchema::types`].
type TypeIndex = usize;

#[derive(Debug)]
pub(crate) struct AvroSchema {
    types: Vec<AvroType>,
    root: TypeIndex,
    /// The types before this one come from references.
    first_own: TypeIndex,
    /// The fields at the top that neither it nor the latest version has, but another one.
    dropped: Vec<DefaultField>,
}

#[derive(Debug)]
struct AvroType {
    shape: Shape,
    /// Records, enums and fixeds have one.
    name: Option<Box<TypeName>>,
    /// The members that the specification does not define, and `logicalType`.
    properties: Vec<Member<'static>>,
    /// The precision and the scale, if the logical type is `decimal`.
    decimal: Option<(u32, u32)>,
    /// The time that 0 stands for, if the logical type is a date or a time.
    epoch: Option<Moment>,
    /// A connector's type that Avro has no logical type for.
    connect: Option<ConnectType>,
    /// Whether `decimal` or `epoch` comes from Avro's own `logicalType`.
    has_logical_type: bool,
}

#[derive(Debug)]
enum Shape {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Array(TypeIndex),
    Map(TypeIndex),
    Union(Vec<TypeIndex>),
    Fixed(usize),
    Enum(Box<Symbols>),
    Record(Box<Fields>),
}

#[derive(Debug)]
struct TypeName {
    full: String,
    /// Full names.
    aliases: Vec<String>,
    doc: Option<String>,
}

#[derive(Debug)]
struct Symbols {
    list: Vec<String>,
    places: HashMap<String, usize>,
    default: Option<String>,
}

#[derive(Debug, Default)]
struct Fields {
    list: Vec<Field>,
    places: HashMap<String, usize>,
    is_error: bool,
    /// The fields that only the latest version has.
    added: Vec<DefaultField>,
}

#[derive(Debug)]
struct Field {
    name: String,
    kind: TypeIndex,
    doc: Option<String>,
    default: Option<Json<'static>>,
    /// Unless it is `ascending`.
    order: Option<String>,
    aliases: Vec<String>,
    /// Its aliases and its names in other versions, unless another field has that name.
    synonyms: Vec<String>,
    properties: Vec<Member<'static>>,
}

impl AvroSchema {
    pub(crate) fn record_name(&self) -> Option<&str> {
        let name = self.types[self.root].name.as_ref();
        name.map(|name| name.full.as_str())
    }

    /// Whether a union has at most one branch besides `null`. JSON then needs no branch name.
    fn is_optional(&self, branches: &[TypeIndex]) -> bool {
        let is_null = |index: &TypeIndex| matches!(self.types[*index].shape, Shape::Null);
        branches.len() == 1 || branches.len() == 2 && branches.iter().any(is_null)
    }
}

impl AvroType {
    fn is_uuid(&self) -> bool {
        logical_type(&self.properties) == Some("uuid")
    }

    /// The full name, or the keyword. No two branches of a union have the same.
    fn label(&self) -> &str {
        self.name
            .as_ref()
            .map_or(self.shape.keyword(), |name| &name.full)
    }
}

impl Shape {
    fn primitive(keyword: &str) -> Option<Shape> {
        Some(match keyword {
            "null" => Shape::Null,
            "boolean" => Shape::Boolean,
            "int" => Shape::Int,
            "long" => Shape::Long,
            "float" => Shape::Float,
            "double" => Shape::Double,
            "bytes" => Shape::Bytes,
            "string" => Shape::String,
            _ => return None,
        })
    }

    fn keyword(&self) -> &'static str {
        match self {
            Shape::Null => "null",
            Shape::Boolean => "boolean",
            Shape::Int => "int",
            Shape::Long => "long",
            Shape::Float => "float",
            Shape::Double => "double",
            Shape::Bytes => "bytes",
            Shape::String => "string",
            Shape::Array(_) => "array",
            Shape::Map(_) => "map",
            Shape::Union(_) => "union",
            Shape::Fixed(_) => "fixed",
            Shape::Enum(_) => "enum",
            Shape::Record(_) => "record",
        }
    }
}

/// The namespace and the short name of a full name.
fn split_name(full: &str) -> (&str, &str) {
    full.rsplit_once('.').unwrap_or(("", full))
}

fn logical_type<'a>(properties: &'a [Member<'_>]) -> Option<&'a str> {
    properties
        .iter()
        .find(|one| one.0 == "logicalType")?
        .1
        .as_str()
}
