//! Finds the times that a sink without a schema gets as numbers of another unit than milliseconds.

use streambus_schemas::{Format, Schema, TimeForm, ValueKind};

use crate::expr::{Expr, Leaf, Op};
use crate::plan::{Exit, Fold, Operator, Plan, Stage};

/// How the names of such types end in the text of a schema.
const TYPE_ENDS: [&str; 6] = [
    "\"logicalType\":\"date\"",
    "timestamp-micros\"",
    "timestamp-nanos\"",
    ".Date\"",
    ".MicroTimestamp\"",
    ".NanoTimestamp\"",
];

impl Plan {
    /// A sentence for each source whose times may reach the sink so. `sources` has their schemas.
    pub fn lost_units(&self, sources: &[(String, Schema)]) -> Vec<String> {
        let (last, sink) = self.result();
        let columns = sink.columns.iter().map(|it| &it.expr).chain(&sink.value);
        let copied: Vec<_> = columns.filter_map(|it| self.copied(last, it)).collect();
        let loses = |(topic, schema): &&(String, Schema)| {
            let text: String = schema.text().split_whitespace().collect();
            TYPE_ENDS.iter().any(|end| text.contains(end))
                && copied
                    .iter()
                    .any(|it| it.0 == topic && may_count(schema, it.1))
        };
        let warning = |(topic, _): &(String, Schema)| {
            format!(
                "the sink has no schema, so dates and times of topic {topic} arrive as plain \
                 numbers, which a query takes for milliseconds; cast them to DATE or TIMESTAMP, or \
                 give the sink a schema"
            )
        };
        sources.iter().filter(loses).map(warning).collect()
    }

    /// The topic and the part of its records that an expression passes on unchanged.
    fn copied<'a>(&'a self, stage: &'a Stage, expr: &Expr) -> Option<(&'a str, &'a Leaf)> {
        if let Expr::Node(Op::Get | Op::Coalesce, args) = expr {
            return self.copied(stage, args.first()?);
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
            (leaf, _) => Some((stage.topic()?, leaf)),
        }
    }
}

fn may_count(schema: &Schema, leaf: &Leaf) -> bool {
    let Leaf::Field(name) = leaf else {
        return matches!(leaf, Leaf::Object | Leaf::RawValue);
    };
    let fields = schema.fields().unwrap_or_default().0;
    let mut named = fields
        .iter()
        .filter(|it| it.names[0].eq_ignore_ascii_case(name));
    named.any(|field| match field.gives {
        None | Some(ValueKind::Record | ValueKind::List) => true,
        Some(ValueKind::Number) => schema.format() == Format::Json,
        _ => matches!(
            field.time_form,
            Some(TimeForm::Days | TimeForm::Micros | TimeForm::Nanos)
        ),
    })
}
