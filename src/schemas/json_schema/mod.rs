//! JSON Schema, drafts 4 to 2020-12. Without `$schema` it is draft 7, as in Confluent's registry.
//!
//! A schema becomes a graph of nodes in which the drafts no longer differ. The validator is ours,
//! because it must stop when its budget is spent.

mod compare;
mod compile;
mod locate;
mod members;
mod objects;
mod pattern;
mod scalars;
mod validate;
mod view;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use crate::Dependency;
use crate::json::{Decimal, Dialect, Json};
use pattern::Pattern;

/// The place of a node in [`JsonSchema::nodes`].
type NodeIndex = usize;

/// The node that accepts everything.
const ANYTHING: NodeIndex = 0;
const ROOT: NodeIndex = 1;

/// The bits of [`Node::types`]. A `number` is an integer or a fraction.
const NULL: u8 = 1;
const BOOLEAN: u8 = 2;
const OBJECT: u8 = 4;
const ARRAY: u8 = 8;
const STRING: u8 = 16;
const INTEGER: u8 = 32;
const FRACTION: u8 = 64;
const NUMBER: u8 = INTEGER | FRACTION;
const ALL_TYPES: u8 = 127;

const TYPE_NAMES: [(&str, u8); 7] = [
    ("null", NULL),
    ("boolean", BOOLEAN),
    ("object", OBJECT),
    ("array", ARRAY),
    ("string", STRING),
    ("number", NUMBER),
    ("integer", INTEGER),
];

#[derive(Debug)]
pub(crate) struct JsonSchema {
    nodes: Vec<Node>,
    title: Option<String>,
}

/// One subschema. A value must pass all of its parts.
#[derive(Debug)]
struct Node {
    /// Its place in the text, such as `#/properties/a`.
    location: String,
    /// Its keywords that hold no subschema, without annotations. With `children`, this tells
    /// whether two nodes are written alike.
    keywords: String,
    children: Vec<(String, NodeIndex)>,
    has_default: bool,
    types: u8,
    /// `enum` or `const`, by fingerprint.
    values: Option<BTreeMap<String, Json<'static>>>,
    numbers: Option<Box<NumberRules>>,
    strings: Option<Box<StringRules>>,
    arrays: Option<Box<ArrayRules>>,
    objects: Option<Box<ObjectRules>>,
    /// `allOf`, `$ref`, and a node for each keyword of [`Logic`].
    all_of: Vec<NodeIndex>,
    /// A node that has this has nothing else.
    logic: Option<Logic>,
    unevaluated_properties: Option<NodeIndex>,
    unevaluated_items: Option<NodeIndex>,
}

#[derive(Debug)]
enum Logic {
    AnyOf(Vec<NodeIndex>),
    OneOf(Vec<NodeIndex>),
    Not(NodeIndex),
    /// `if`, `then` and `else`.
    Condition([NodeIndex; 3]),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Limit {
    value: Decimal,
    is_exclusive: bool,
}

#[derive(Debug)]
struct NumberRules {
    minimums: Vec<Limit>,
    maximums: Vec<Limit>,
    multiple_of: Option<Decimal>,
}

#[derive(Debug)]
struct StringRules {
    length: RangeInclusive<usize>,
    pattern: Option<Arc<Pattern>>,
}

#[derive(Debug)]
struct ArrayRules {
    count: RangeInclusive<usize>,
    prefix: Vec<NodeIndex>,
    /// For the items after the prefix.
    rest: Option<NodeIndex>,
    contains: Option<(NodeIndex, RangeInclusive<usize>)>,
    is_unique: bool,
}

#[derive(Debug)]
struct ObjectRules {
    count: RangeInclusive<usize>,
    properties: BTreeMap<String, NodeIndex>,
    patterns: Vec<(Arc<Pattern>, NodeIndex)>,
    additional: Option<NodeIndex>,
    names: Option<NodeIndex>,
    /// Sorted.
    required: Vec<String>,
    dependent_required: Vec<(String, Vec<String>)>,
    dependent_schemas: Vec<(String, NodeIndex)>,
}

impl JsonSchema {
    /// Returns the schema and its compact text.
    pub(crate) fn parse(
        text: &str,
        dependencies: &[Dependency],
    ) -> Result<(JsonSchema, String), String> {
        let json = Json::of_schema(text, Dialect::JsonSchema)?;
        let text = json.to_string();
        let mut documents = Vec::new();
        for Dependency { name, text } in dependencies {
            let within = |why| format!("in the reference `{}`: {why}", crate::error::brief(name));
            let json = Json::of_schema(text, Dialect::JsonSchema).map_err(within)?;
            documents.push((name.as_str(), json.sorted()));
        }
        let json = json.sorted();
        let schema = JsonSchema {
            nodes: compile::compile(&json, &documents)?,
            title: json
                .search("title")
                .and_then(Json::as_str)
                .map(str::to_owned),
        };
        Ok((schema, text))
    }

    /// Sorts the members in the text of a parsed schema.
    pub(crate) fn normalize(text: &str) -> String {
        let json = Json::of_schema(text, Dialect::JsonSchema);
        json.map_or_else(|_| text.to_owned(), |json| json.sorted().to_string())
    }

    pub(crate) fn title(&self) -> Option<&str> {
        self.title.as_deref()
    }
}

impl Node {
    fn new(location: String) -> Node {
        Node {
            location,
            keywords: String::new(),
            children: Vec::new(),
            has_default: false,
            types: ALL_TYPES,
            values: None,
            numbers: None,
            strings: None,
            arrays: None,
            objects: None,
            all_of: Vec::new(),
            logic: None,
            unevaluated_properties: None,
            unevaluated_items: None,
        }
    }

    /// The nodes that apply to the same value as this one.
    fn in_place(&self) -> Vec<NodeIndex> {
        let logic = match &self.logic {
            Some(Logic::AnyOf(branches) | Logic::OneOf(branches)) => &branches[..],
            Some(Logic::Not(node)) => std::slice::from_ref(node),
            Some(Logic::Condition(parts)) => &parts[..],
            None => &[],
        };
        let dependent = self
            .objects
            .iter()
            .flat_map(|rules| &rules.dependent_schemas);
        let dependent = dependent.map(|(_, node)| node);
        self.all_of
            .iter()
            .chain(logic)
            .chain(dependent)
            .copied()
            .collect()
    }
}

/// The names of the types in a set of bits.
fn type_names(mut types: u8) -> String {
    let mut names = Vec::new();
    for (name, bits) in TYPE_NAMES {
        if types & bits == bits || bits == NUMBER && types & FRACTION != 0 {
            names.push(name);
            types &= !bits;
        }
    }
    if names.is_empty() {
        "nothing".to_owned()
    } else {
        names.join(" or ")
    }
}
