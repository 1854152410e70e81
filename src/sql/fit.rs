//! Finds the columns that the schema of a sink can never take, before the query has a row.

use streambus_schemas::{FieldOutline, Schema, ValueKind};

use crate::expr::{Expr, Leaf, Op};
use crate::plan::{Exit, Fold, Label, Operator, Plan, Stage};
use crate::values::cast::Type;
use crate::values::{Value, brief};

/// Why the schema of a sink can take no row of a query. Long names are shortened.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SinkMismatch {
    /// A column has no field.
    #[error(
        "it has no field {column:?}; leave that column out, or name it with AS as one of {fields}"
    )]
    NoField {
        /// The column.
        column: String,
        /// The fields of the schema, with commas between them.
        fields: String,
    },
    /// A column has another type than its field.
    #[error("its field {field:?} takes {takes}, and the column is {found}")]
    Type {
        /// The field.
        field: String,
        /// Its type.
        takes: String,
        /// The type of the column, in words.
        found: &'static str,
    },
    /// This required field has no column.
    #[error("its field {0:?} has no default; add a column of that name")]
    NoColumn(String),
}

impl Plan {
    /// Checks the columns against the schema of the sink. `sources` has the latest schema of each
    /// topic that has one.
    ///
    /// # Errors
    /// Why no row could be written, with the remedy.
    pub fn check_sink(
        &self,
        schema: &Schema,
        sources: &[(String, Schema)],
    ) -> Result<(), SinkMismatch> {
        let (Some(last), Some((fields, is_closed))) = (self.stages().last(), schema.fields())
        else {
            return Ok(());
        };
        // Those are the fields of the first message, and a row may be another.
        let may_choose = |message: &Expr| {
            last.leaf(message).is_none() || sources.iter().any(|it| !it.1.top_messages().is_empty())
        };
        if schema.top_messages().len() > 1
            && self.result().1.message.as_ref().is_some_and(may_choose)
        {
            return Ok(());
        }
        let kinds = Kinds::new(self, sources);
        let (columns, is_complete) = kinds.columns(last);
        for (name, kind) in &columns {
            let field = fields.iter().find(|it| it.names.contains(name));
            let name = brief(name);
            match (field, kind) {
                (None, _) if is_closed => {
                    let names: Vec<_> = fields.iter().map(|it| &*it.names[0]).collect();
                    return Err(SinkMismatch::NoField {
                        column: name.into(),
                        fields: brief(&names.join(", ")).into(),
                    });
                }
                (
                    Some(FieldOutline {
                        takes: Some(takes),
                        type_name,
                        ..
                    }),
                    Some(kind),
                ) if !takes.contains(kind) => {
                    return Err(SinkMismatch::Type {
                        field: name.into(),
                        takes: type_name.clone(),
                        found: words(*kind),
                    });
                }
                _ => {}
            }
        }
        let is_given = |field: &FieldOutline| columns.iter().any(|it| field.names.contains(&it.0));
        match fields
            .iter()
            .find(|it| is_complete && it.is_required && !is_given(it))
        {
            Some(field) => Err(SinkMismatch::NoColumn(brief(&field.names[0]).into())),
            None => Ok(()),
        }
    }
}

fn words(kind: ValueKind) -> &'static str {
    match kind {
        ValueKind::Bool => "a boolean; add a CAST",
        ValueKind::Number => "a number; add a CAST",
        ValueKind::Text => "text; add a CAST",
        ValueKind::Time | ValueKind::CountedTime => {
            "a time; convert it with epoch_ms, epoch_us, epoch_ns or strftime"
        }
        ValueKind::List => "an array; select an item, or cast it to VARCHAR",
        ValueKind::Record => "an object; select a member, or cast it to VARCHAR",
    }
}

/// Tells what an expression gives. `None` if that depends on the records.
pub(crate) struct Kinds<'a> {
    plan: &'a Plan,
    sources: Vec<(&'a str, Vec<FieldOutline>)>,
}

impl<'a> Kinds<'a> {
    pub(crate) fn new(plan: &'a Plan, sources: &'a [(String, Schema)]) -> Self {
        let sources = sources
            .iter()
            .filter_map(|(topic, it)| Some((&**topic, it.fields()?.0)));
        Kinds {
            plan,
            sources: sources.collect(),
        }
    }

    /// The columns that are known, and whether there are no others.
    fn columns(&self, last: &Stage) -> (Vec<(String, Option<ValueKind>)>, bool) {
        let Exit::Sink(sink) = &last.exit else {
            return (Vec::new(), false);
        };
        let mut known = Vec::new();
        for column in &sink.columns {
            if let Label::Name(name) = &column.label {
                known.push((name.clone(), self.of(last, &column.expr)));
            }
        }
        let is_complete = sink.value.is_none() && known.len() == sink.columns.len();
        for column in &sink.columns {
            if let (Label::Star(except), Expr::Slot(slot)) = (&column.label, &column.expr)
                && last.leaves[*slot] == Leaf::Object
            {
                for field in self.fields(last).iter().filter(|it| it.is_required) {
                    let mut hidden = except.iter().chain(known.iter().map(|it| &it.0));
                    // The sink may know a renamed field by either name.
                    if let [name] = &field.names[..]
                        && !hidden.any(|one| one.eq_ignore_ascii_case(name))
                    {
                        known.push((name.clone(), field.gives));
                    }
                }
            }
        }
        (known, is_complete)
    }

    pub(crate) fn fields(&self, stage: &Stage) -> &[FieldOutline] {
        self.sources
            .iter()
            .find(|it| stage.topic() == Some(it.0))
            .map_or(&[], |it| &it.1)
    }

    pub(crate) fn of(&self, stage: &Stage, expr: &Expr) -> Option<ValueKind> {
        use ValueKind::{Bool, Number, Text, Time};
        match expr {
            Expr::Slot(slot) => self.of_leaf(stage, &stage.leaves[*slot]),
            Expr::Const(Value::Text(_)) | Expr::Node(Op::Cast(Type::Text | Type::Uuid), _) => {
                Some(Text)
            }
            Expr::Const(value) => value.is_number().then_some(Number),
            Expr::Leaf(_) => None,
            Expr::Node(op, args) => match op {
                Op::Compare(_)
                | Op::CompareNumeric(_)
                | Op::And
                | Op::Or
                | Op::Not
                | Op::IsNull
                | Op::Same
                | Op::In
                | Op::Cast(Type::Boolean) => Some(Bool),
                Op::Cast(Type::Timestamp | Type::TimestampNs | Type::Date) => Some(Time),
                Op::Cast(Type::Integer(_) | Type::Float | Type::Double | Type::Decimal(..)) => {
                    Some(Number)
                }
                Op::Arithmetic(_) => args
                    .iter()
                    .all(|it| self.of(stage, it) == Some(Number))
                    .then_some(Number),
                Op::Try => self.of(stage, &args[0]),
                Op::Call(function) => match function.name() {
                    "json_array" | "string_split" => Some(ValueKind::List),
                    "json_object" => Some(ValueKind::Record),
                    "date_trunc" | "time_bucket" | "to_timestamp" | "strptime" => Some(Time),
                    "||" | "concat" | "lower" | "upper" | "md5" | "strftime" => Some(Text),
                    "round" | "abs" | "floor" | "ceil" | "length" => Some(Number),
                    _ => None,
                },
                _ => None,
            },
        }
    }

    fn of_leaf(&self, stage: &Stage, leaf: &Leaf) -> Option<ValueKind> {
        let sent = |side: usize, is_key: bool, index: usize| {
            let sender = &self.plan.stages()[stage.inputs[side]];
            let Exit::Shuffle(shuffle) = &sender.exit else {
                return None;
            };
            self.of(
                sender,
                if is_key {
                    &shuffle.keys[index]
                } else {
                    &shuffle.columns[index]
                },
            )
        };
        match (leaf, &stage.operator) {
            (Leaf::Field(name), _) => {
                self.fields(stage)
                    .iter()
                    .find(|it| it.names[0] == *name)?
                    .gives
            }
            (
                Leaf::Timestamp
                | Leaf::WindowStart
                | Leaf::WindowEnd
                | Leaf::GroupStart
                | Leaf::GroupEnd,
                _,
            ) => Some(ValueKind::Time),
            (Leaf::Partition | Leaf::Offset, _) => Some(ValueKind::Number),
            (Leaf::GroupKey(index), _) => sent(0, true, *index),
            (Leaf::Column(side, index), _) => sent(*side, false, *index),
            (Leaf::Aggregate(index), Operator::Aggregate(_, all)) => match all[*index].fold {
                Fold::Count | Fold::Sum | Fold::Avg | Fold::Spread { .. } => {
                    Some(ValueKind::Number)
                }
                Fold::Min(_) | Fold::Max(_) => sent(0, false, *index),
                _ => None,
            },
            _ => None,
        }
    }
}
