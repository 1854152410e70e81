//! Finds the times that a sink without a schema gets as numbers of another unit than milliseconds.

use std::collections::BTreeSet;

use serde_json::Value as Json;
use streambus_schemas::Schema;

use crate::expr::{Expr, Leaf, Op};
use crate::plan::{Exit, Fold, Label, Operator, Plan, Stage};
use crate::values::{Value, brief};

/// How the names of such types end in the text of a schema.
const TYPE_ENDS: [&str; 6] = [
    "\"logicalType\":\"date\"",
    "timestamp-micros\"",
    "timestamp-nanos\"",
    ".Date\"",
    ".MicroTimestamp\"",
    ".NanoTimestamp\"",
];

/// A time would reach the sink as a number that its readers take for milliseconds.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "the sink has no schema, so the date or time in {field:?} of topic {topic} would arrive as a \
     plain number, which a query takes for milliseconds; cast it to DATE or TIMESTAMP, give the \
     sink a schema, or accept the number with --plain"
)]
pub struct LostUnit {
    topic: String,
    field: String,
}

impl Plan {
    /// For a sink without a schema. `sources` has the latest schema of each topic that has one.
    ///
    /// # Errors
    /// The first field whose times would lose their unit.
    pub fn check_units(&self, sources: &[(String, Schema)]) -> Result<(), LostUnit> {
        let (last, sink) = self.result();
        for (topic, schema) in sources {
            let Ok(definitions) = serde_json::from_str::<Json>(schema.text()) else {
                continue;
            };
            let mut seen = BTreeSet::new();
            for column in &sink.columns {
                let names = match self.copied(last, &column.expr).filter(|it| it.0 == topic) {
                    None => continue,
                    Some((_, Some(name))) => vec![name],
                    Some((_, None)) => self.fields_of_star(schema, &column.label),
                };
                if let Some(name) = names
                    .iter()
                    .find(|it| has_unit(&definitions, it, &mut seen))
                {
                    return Err(LostUnit {
                        topic: topic.clone(),
                        field: brief(name).into(),
                    });
                }
            }
        }
        Ok(())
    }

    fn fields_of_star(&self, schema: &Schema, label: &Label) -> Vec<String> {
        let (Label::Star(except), Some((fields, _))) = (label, schema.fields()) else {
            return Vec::new();
        };
        let columns = self.columns();
        let is_hidden = |name: &str| {
            except
                .iter()
                .chain(&columns)
                .any(|it| it.eq_ignore_ascii_case(name))
        };
        let names = fields.into_iter().map(|mut it| it.names.swap_remove(0));
        names.filter(|it| !is_hidden(it)).collect()
    }

    /// The topic and the field that an expression passes on unchanged. The whole value has no name.
    fn copied<'a>(&'a self, stage: &'a Stage, expr: &Expr) -> Option<(&'a str, Option<String>)> {
        if let Expr::Node(op @ (Op::Get | Op::Member | Op::Coalesce), args) = expr {
            let (topic, name) = self.copied(stage, args.first()?)?;
            return Some(match args.get(1) {
                Some(Expr::Const(Value::Text(member))) if *op != Op::Coalesce => {
                    (topic, Some(member.to_string()))
                }
                _ => (topic, name),
            });
        }
        let sent = |side: usize, is_key: bool, index: usize| {
            let sender = &self.stages()[*stage.inputs.get(side)?];
            let Exit::Shuffle(shuffle) = &sender.exit else {
                return None;
            };
            let all = if is_key {
                &shuffle.keys
            } else {
                &shuffle.columns
            };
            self.copied(sender, all.get(index)?)
        };
        match (stage.leaf(expr)?, &stage.operator) {
            (Leaf::Column(side, index), _) => sent(*side, false, *index),
            (Leaf::GroupKey(index), _) => sent(0, true, *index),
            (Leaf::Aggregate(index), Operator::Aggregate(_, all)) => sent(0, false, *index)
                .filter(|_| matches!(all[*index].fold, Fold::Min(_) | Fold::Max(_))),
            (Leaf::Field(name), _) => Some((stage.topic()?, Some(name.clone()))),
            (Leaf::Object, _) => Some((stage.topic()?, None)),
            _ => None,
        }
    }
}

/// Whether a field or a type of this name holds such a time, at any depth. It adds the names that
/// it has followed to `seen`, and skips those.
fn has_unit(schema: &Json, name: &str, seen: &mut BTreeSet<String>) -> bool {
    let mut names = vec![name.to_ascii_lowercase()];
    while let Some(name) = names.pop() {
        if !seen.insert(name.clone()) {
            continue;
        }
        for definition in nodes(schema).filter_map(|it| definition_of(it, &name)) {
            let text = definition.to_string();
            if TYPE_ENDS.iter().any(|end| text.contains(end)) {
                return true;
            }
            // Debezium's `after` names the type that `before` defines.
            let kinds = definition.get("type").into_iter().flat_map(|it| {
                it.as_array()
                    .map_or(std::slice::from_ref(it), Vec::as_slice)
            });
            let short = |it: &str| it.rsplit('.').next().unwrap_or(it).to_ascii_lowercase();
            names.extend(kinds.filter_map(Json::as_str).map(short));
        }
    }
    false
}

/// The node itself in Avro, or its property in a JSON Schema.
fn definition_of<'a>(node: &'a Json, name: &str) -> Option<&'a Json> {
    if let Some(own) = node.get("name").and_then(Json::as_str) {
        return own.eq_ignore_ascii_case(name).then_some(node);
    }
    let mut properties = node.get("properties")?.as_object()?.iter();
    properties
        .find(|it| it.0.eq_ignore_ascii_case(name))
        .map(|it| it.1)
}

fn nodes(root: &Json) -> impl Iterator<Item = &Json> {
    let mut open = vec![root];
    std::iter::from_fn(move || {
        let node = open.pop()?;
        match node {
            Json::Array(items) => open.extend(items),
            Json::Object(members) => open.extend(members.values()),
            _ => {}
        }
        Some(node)
    })
}
