//! Reads an Avro schema, with the rules of Avro's Java library.

use std::collections::{HashMap, HashSet};

use super::{AvroSchema, AvroType, Field, Fields, Shape, Symbols, TypeIndex, TypeName, split_name};
use crate::budget::Budget;
use crate::compatibility::COMPARE_UNITS;
use crate::error::brief;
use crate::json::{Dialect, Json, Member};
use crate::{Dependency, Moment, TimeForm};

const TYPE_MEMBERS: &[&str] = &[
    "type",
    "name",
    "namespace",
    "doc",
    "aliases",
    "fields",
    "symbols",
    "items",
    "values",
    "size",
];
const FIELD_MEMBERS: &[&str] = &["name", "type", "doc", "default", "order", "aliases"];
/// Each type in a namespace holds a copy of its name.
const NAME_BYTES_MAX: usize = 1_000;

impl AvroSchema {
    /// Parses a schema. Only a new one must have valid names and defaults.
    pub(crate) fn parse(
        text: &str,
        dependencies: &[Dependency],
        is_new: bool,
    ) -> Result<AvroSchema, String> {
        let mut parser = AvroParser::default();
        for dependency in dependencies {
            let parsed = parser.document(&dependency.text);
            parsed
                .map_err(|why| format!("in the reference `{}`: {why}", brief(&dependency.name)))?;
        }
        parser.is_strict = is_new;
        let root = parser.document(text)?;
        let mut schema = AvroSchema {
            types: parser.types,
            root,
            first_own: parser.first_own,
            dropped: Vec::new(),
        };
        schema.apply_connect_types();
        if is_new {
            schema.check_defaults()?;
        }
        Ok(schema)
    }

    fn check_defaults(&self) -> Result<(), String> {
        let mut budget = Budget::of_units(COMPARE_UNITS);
        for kind in &self.types[self.first_own..] {
            let Shape::Record(fields) = &kind.shape else {
                continue;
            };
            for field in &fields.list {
                let Some(default) = &field.default else {
                    continue;
                };
                self.check_default(field.kind, default, &mut budget)
                    .map_err(|why| {
                        let name = brief(&field.name);
                        let record = kind.label();
                        format!("the default of the field `{name}` of `{record}` does not fit its type: {why}")
                    })?;
            }
        }
        Ok(())
    }
}

#[derive(Default)]
struct AvroParser {
    types: Vec<AvroType>,
    by_name: HashMap<String, TypeIndex>,
    /// The first type of the document that is being read.
    first_own: TypeIndex,
    is_strict: bool,
    /// Whether the error that ends the document names a record already.
    is_error_placed: bool,
}

impl AvroParser {
    fn document(&mut self, text: &str) -> Result<TypeIndex, String> {
        (self.first_own, self.is_error_placed) = (self.types.len(), false);
        self.kind(&Json::of_schema(text, Dialect::Avro)?, "")
    }

    fn add(&mut self, shape: Shape, properties: Vec<Member<'static>>) -> TypeIndex {
        let has_bytes = matches!(shape, Shape::Bytes | Shape::Fixed(_));
        let epoch = epoch(&shape, &properties);
        let decimal = decimal(&properties).filter(|_| has_bytes);
        self.types.push(AvroType {
            has_logical_type: epoch.is_some() || decimal.is_some(),
            epoch,
            connect: None,
            shape,
            name: None,
            decimal,
            properties,
        });
        self.types.len() - 1
    }

    fn kind(&mut self, json: &Json<'static>, namespace: &str) -> Result<TypeIndex, String> {
        match json {
            Json::String(name) => match Shape::primitive(name) {
                Some(shape) => Ok(self.add(shape, Vec::new())),
                None => self.look_up(name, namespace),
            },
            Json::Array(branches) => self.union(branches, namespace),
            Json::Object(_) => self.object(json, namespace),
            other => Err(format!(
                "expected a type (a name, an object or an array), found {}",
                other.describe()
            )),
        }
    }

    fn look_up(&self, name: &str, namespace: &str) -> Result<TypeIndex, String> {
        let found = self.by_name.get(&qualified(name, namespace));
        found.or_else(|| self.by_name.get(name)).copied().ok_or_else(|| {
            let name = brief(name);
            format!("the type `{name}` is not defined; define it before its first use, or add a reference")
        })
    }

    fn union(&mut self, branches: &[Json<'static>], namespace: &str) -> Result<TypeIndex, String> {
        let mut indexes = Vec::new();
        let mut labels = HashSet::new();
        for branch in branches {
            if branch.as_array().is_some() {
                return Err("a union must not hold another union; merge the two".to_owned());
            }
            let index = self.kind(branch, namespace)?;
            let label = self.types[index].label();
            if !labels.insert(label.to_owned()) {
                return Err(format!("a union holds `{label}` twice"));
            }
            indexes.push(index);
        }
        Ok(self.add(Shape::Union(indexes), Vec::new()))
    }

    fn object(&mut self, json: &Json<'static>, namespace: &str) -> Result<TypeIndex, String> {
        let keyword = text(json, "type", "a type")?;
        let shape = match keyword {
            "array" => Shape::Array(self.kind(member(json, "items", "an array")?, namespace)?),
            "map" => Shape::Map(self.kind(member(json, "values", "a map")?, namespace)?),
            "record" | "error" | "enum" | "fixed" => return self.named(json, keyword, namespace),
            _ => match Shape::primitive(keyword) {
                Some(shape) => shape,
                None => return self.look_up(keyword, namespace),
            },
        };
        Ok(self.add(shape, properties(json, TYPE_MEMBERS)))
    }

    fn named(
        &mut self,
        json: &Json<'static>,
        keyword: &str,
        namespace: &str,
    ) -> Result<TypeIndex, String> {
        let name = self.name(json, keyword, namespace)?;
        let full = name.full.clone();
        let within = |why: String| format!("in `{}`: {why}", brief(&full));
        let mut properties = properties(json, TYPE_MEMBERS);
        let shape = match keyword {
            "enum" => {
                properties.retain(|(name, _)| name != "default");
                Shape::Enum(Box::new(self.symbols(json).map_err(within)?))
            }
            "fixed" => {
                let size = json.get("size").and_then(Json::as_whole::<i32>);
                let size = size.and_then(|size| usize::try_from(size).ok());
                let lacking = || within("a fixed needs a `size` of 0 or more".to_owned());
                Shape::Fixed(size.ok_or_else(lacking)?)
            }
            _ => Shape::Record(Box::default()),
        };
        let index = self.add(shape, properties);
        self.types[index].name = Some(Box::new(name));
        // Two references may both define a type, for example as two versions of one subject.
        let earlier = self.by_name.insert(full.clone(), index);
        if earlier.is_some_and(|earlier| earlier >= self.first_own) {
            return Err(within(
                "the type is defined twice; use its name the second time".into(),
            ));
        }
        if matches!(keyword, "record" | "error") {
            let mut fields = self.fields(json, &full)?;
            fields.is_error = keyword == "error";
            self.types[index].shape = Shape::Record(Box::new(fields));
        }
        Ok(index)
    }

    fn name(&self, json: &Json<'_>, keyword: &str, namespace: &str) -> Result<TypeName, String> {
        let name = text(json, "name", &format!("each {keyword}"))?;
        let own = json.get("namespace").and_then(Json::as_str);
        let full = qualified(name, own.unwrap_or(namespace));
        if full.len() > NAME_BYTES_MAX {
            let full = brief(&full);
            return Err(format!(
                "the name `{full}` is longer than {NAME_BYTES_MAX} bytes"
            ));
        }
        if Shape::primitive(&full).is_some() {
            return Err(format!(
                "`{full}` is a primitive type, and cannot be defined"
            ));
        }
        let (namespace, short) = split_name(&full);
        self.check_name(short)?;
        // Connectors derive namespaces from the names of servers and topics, which have hyphens.
        for part in namespace.split('.').filter(|_| !namespace.is_empty()) {
            self.check_name(&part.replace('-', "_"))?;
        }
        let aliases = aliases(json)?.into_iter();
        Ok(TypeName {
            aliases: aliases.map(|alias| qualified(&alias, namespace)).collect(),
            doc: doc(json),
            full,
        })
    }

    fn check_name(&self, name: &str) -> Result<(), String> {
        let is_valid = name.starts_with(|first: char| first.is_alphabetic() || first == '_')
            && name.chars().all(|one| one.is_alphanumeric() || one == '_');
        if is_valid || !self.is_strict {
            return Ok(());
        }
        Err(format!(
            "`{}` is not a valid name; use letters, digits and `_`, and no digit first",
            brief(name)
        ))
    }

    fn symbols(&self, json: &Json<'_>) -> Result<Symbols, String> {
        let list = json.get("symbols").and_then(Json::as_strings);
        let list = list.ok_or("an enum needs `symbols`, an array of strings")?;
        let mut places = HashMap::new();
        for (place, symbol) in list.iter().enumerate() {
            self.check_name(symbol)?;
            if places.insert(symbol.clone(), place).is_some() {
                return Err(format!("the symbol `{}` is listed twice", brief(symbol)));
            }
        }
        let default = json.get("default").and_then(Json::as_str);
        if let Some(default) = default.filter(|default| !places.contains_key(*default)) {
            return Err(format!("the default `{}` is not a symbol", brief(default)));
        }
        Ok(Symbols {
            list,
            places,
            default: default.map(str::to_owned),
        })
    }

    fn fields(&mut self, json: &Json<'static>, record: &str) -> Result<Fields, String> {
        self.unplaced_fields(json, record).map_err(|why| {
            // Only the innermost record names itself.
            if std::mem::replace(&mut self.is_error_placed, true) {
                why
            } else {
                format!("in `{}`: {why}", brief(record))
            }
        })
    }

    fn unplaced_fields(&mut self, json: &Json<'static>, record: &str) -> Result<Fields, String> {
        let list = json.get("fields").and_then(Json::as_array);
        let list = list.ok_or("a record needs `fields`, an array")?;
        let mut fields = Fields::default();
        for (place, json) in list.iter().enumerate() {
            let field = self.field(json, split_name(record).0)?;
            if fields.places.insert(field.name.clone(), place).is_some() {
                let name = brief(&field.name);
                return Err(format!("the field `{name}` is defined twice"));
            }
            fields.list.push(field);
        }
        for field in &mut fields.list {
            field
                .synonyms
                .retain(|name| !fields.places.contains_key(name));
        }
        Ok(fields)
    }

    fn field(&mut self, json: &Json<'static>, namespace: &str) -> Result<Field, String> {
        let name = text(json, "name", "each field")?;
        self.check_name(name)?;
        let kind = member(json, "type", &format!("the field `{}`", brief(name)))?;
        let order = json.get("order").and_then(Json::as_str);
        let order = order
            .map(str::to_lowercase)
            .filter(|one| one != "ascending");
        if !matches!(order.as_deref(), None | Some("descending" | "ignore")) {
            let name = brief(name);
            return Err(format!(
                "the `order` of `{name}` must be ascending, descending or ignore"
            ));
        }
        Ok(Field {
            name: name.to_owned(),
            kind: self.kind(kind, namespace)?,
            doc: doc(json),
            default: json.get("default").cloned(),
            order,
            aliases: aliases(json)?,
            synonyms: aliases(json)?,
            properties: properties(json, FIELD_MEMBERS),
        })
    }
}

fn qualified(name: &str, namespace: &str) -> String {
    if name.contains('.') || namespace.is_empty() {
        name.strip_prefix('.').unwrap_or(name).to_owned()
    } else {
        format!("{namespace}.{name}")
    }
}

fn member<'a, 'b>(json: &'a Json<'b>, name: &str, owner: &str) -> Result<&'a Json<'b>, String> {
    json.get(name)
        .ok_or_else(|| format!("{owner} needs `{name}`"))
}

fn text<'a>(json: &'a Json<'_>, name: &str, owner: &str) -> Result<&'a str, String> {
    let text = json.get(name).and_then(Json::as_str);
    text.ok_or_else(|| format!("{owner} needs `{name}`, a string"))
}

fn doc(json: &Json<'_>) -> Option<String> {
    json.get("doc").and_then(Json::as_str).map(str::to_owned)
}

fn aliases(json: &Json<'_>) -> Result<Vec<String>, String> {
    let aliases = json
        .get("aliases")
        .map_or(Some(Vec::new()), Json::as_strings);
    let mut aliases = aliases.ok_or("`aliases` must be an array of strings")?;
    let mut seen = HashSet::new();
    aliases.retain(|alias| seen.insert(alias.clone()));
    Ok(aliases)
}

fn properties(json: &Json<'static>, defined: &[&str]) -> Vec<Member<'static>> {
    let others = json.members().iter();
    others
        .filter(|(name, _)| !defined.contains(&&**name))
        .cloned()
        .collect()
}

/// The precision and the scale. The specification says to ignore a logical type that is invalid.
fn decimal(properties: &[Member<'_>]) -> Option<(u32, u32)> {
    let get = |name: &str| {
        properties
            .iter()
            .find(|one| one.0 == name)
            .map(|one| &one.1)
    };
    let precision: u32 = get("precision")?.as_whole()?;
    let scale = get("scale").map_or(Some(0), Json::as_whole)?;
    let is_valid = get("logicalType")?.as_str() == Some("decimal") && scale <= precision.min(38);
    is_valid.then_some((precision, scale))
}

fn epoch(shape: &Shape, properties: &[Member<'_>]) -> Option<Moment> {
    let name = super::logical_type(properties)?;
    let form = match (shape, name) {
        (Shape::Int, "date") => TimeForm::Days,
        (Shape::Int, "time-millis") => TimeForm::MillisOfDay,
        (Shape::Long, "time-micros") => TimeForm::MicrosOfDay,
        (Shape::Long, "timestamp-millis" | "local-timestamp-millis") => TimeForm::Millis,
        (Shape::Long, "timestamp-micros" | "local-timestamp-micros") => TimeForm::Micros,
        (Shape::Long, "timestamp-nanos" | "local-timestamp-nanos") => TimeForm::Nanos,
        _ => return None,
    };
    Some(Moment {
        nanos: 0,
        form,
        is_local: name.starts_with("local-"),
    })
}
