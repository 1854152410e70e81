//! Gives JSON the logical types of Kafka Connect and Debezium. Connect's own converter names them
//! in the `schema` beside each `payload`. In a JSON Schema of the registry, they are titles.

use std::collections::BTreeMap;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;
use streambus_schemas::{ConnectType, Format, Schema};

use super::{Value, codec, nested};

/// References may form cycles, so the walk over a schema has both bounds.
const DEPTH_MAX: usize = 32;
const RULES_MAX: usize = 100_000;

/// The parts of a value that have a logical type.
#[derive(Debug)]
pub(crate) enum TypedParts {
    /// With the scale of a decimal.
    Whole(ConnectType, i64),
    Members(BTreeMap<String, TypedParts>),
    /// Each item of a list, or each value of a map.
    Each(Box<TypedParts>),
}

impl TypedParts {
    pub(crate) fn of_schema(schema: &Schema) -> Option<TypedParts> {
        (schema.format() == Format::Json).then(|| TypedParts::of_text(schema.text()))?
    }

    /// For an object of this `schema` and its `payload`.
    pub(crate) fn of_envelope(schema: &str) -> Option<TypedParts> {
        let payload = ("payload".to_owned(), TypedParts::of_text(schema)?);
        Some(TypedParts::Members([payload].into()))
    }

    fn of_text(schema: &str) -> Option<TypedParts> {
        (schema.len() <= streambus_schemas::TEXT_BYTES_MAX).then_some(())?;
        let root = serde_json::from_str(schema).ok()?;
        TypedParts::of_rule(&root, &root, 0, &mut 0)
    }

    fn of_rule(rule: &Json, root: &Json, depth: usize, rules: &mut usize) -> Option<TypedParts> {
        if !rule.is_object() || depth > DEPTH_MAX || *rules > RULES_MAX {
            return None;
        }
        *rules += 1;
        if let Some(kind) = ["name", "title"]
            .iter()
            .find_map(|it| ConnectType::named(rule[it].as_str()?))
        {
            let scale = ["parameters", "connect.parameters"]
                .iter()
                .find_map(|it| rule[it]["scale"].as_str()?.parse().ok());
            return Some(TypedParts::Whole(kind, scale.unwrap_or(0)));
        }
        let mut inner = |rule: &Json| TypedParts::of_rule(rule, root, depth + 1, rules);
        if let Some(path) = rule["$ref"].as_str() {
            return inner(root.pointer(path.strip_prefix('#')?)?);
        }
        if let Some(branches) = rule["oneOf"].as_array() {
            let mut given = branches.iter().filter(|it| it["type"] != "null");
            return inner(given.next().filter(|_| given.next().is_none())?);
        }
        let fields = rule["fields"].as_array().into_iter().flatten();
        let properties = rule["properties"].as_object().into_iter().flatten();
        let members: BTreeMap<_, _> = fields
            .filter_map(|it| Some((it["field"].as_str()?, it)))
            .chain(properties.map(|(name, it)| (name.as_str(), it)))
            .filter_map(|(name, it)| Some((name.to_owned(), inner(it)?)))
            .collect();
        if !members.is_empty() {
            return Some(TypedParts::Members(members));
        }
        let each = ["items", "values", "additionalProperties"]
            .iter()
            .find_map(|it| inner(&rule[it]))?;
        Some(TypedParts::Each(Box::new(each)))
    }

    /// Converts the member with this name.
    pub(crate) fn apply_to_member<'a>(&self, name: &str, value: Value<'a>) -> Value<'a> {
        let own = match self {
            TypedParts::Members(all) => all.get(name),
            TypedParts::Each(each) => Some(&**each),
            TypedParts::Whole(..) => None,
        };
        own.and_then(|it| it.converted(&value)).unwrap_or(value)
    }

    /// `None` if the value stays as it is.
    pub(crate) fn converted(&self, value: &Value<'_>) -> Option<Value<'static>> {
        let decimal = |units: &str, scale| {
            let datum = ConnectType::decimal(&STANDARD.decode(units).ok()?, scale)?;
            Some(Value::from(&datum).into_owned())
        };
        let member = |name: &str| value.get(&Value::Text(name.into()));
        let mut packed = Vec::new();
        let meaning = match (self, value) {
            (TypedParts::Whole(kind, _), Value::Int(number)) => {
                return Some(Value::from(&kind.of_number(*number)).into_owned());
            }
            (TypedParts::Whole(ConnectType::Decimal, scale), Value::Text(units)) => {
                return decimal(units, *scale);
            }
            (TypedParts::Whole(ConnectType::VariableDecimal, _), _) => {
                decimal(&member("value").text(), member("scale").integer().ok()?)?
            }
            (TypedParts::Each(each), _) if value.length().is_some() => {
                value.each_item(|it| {
                    codec::put_value(&each.converted(&it).unwrap_or(it), &mut packed);
                });
                return Some(Value::List(packed.into()));
            }
            _ => Value::Null,
        };
        codec::put_value(&meaning, &mut packed);
        value.each_member(|name, value| {
            nested::put_name(name, &[], &mut packed);
            codec::put_value(&self.apply_to_member(name, value), &mut packed);
        })?;
        Some(Value::Struct(packed.into()))
    }
}
