//! The types that casts and the schemas of the sources give to the columns of a result.
//!
//! They are expectations. Old records may have other types, so a writer checks each value.

use streambus_schemas::{DataType, Framed, Schema, TimeForm};

use crate::expr::{Expr, Leaf, Op};
use crate::plan::{Exit, Fold, Label, Operator, Plan};
use crate::values::Value;
use crate::values::cast::Type;

/// What is known of the records of each stage.
pub(crate) struct SourceTypes {
    plan: Plan,
    by_stage: Vec<SourceType>,
}

struct SourceType {
    latest: Option<Schema>,
    record: DataType,
    has_seen_record: bool,
}

impl SourceTypes {
    /// `latest` has the latest schema of each topic that has one.
    pub(crate) fn new(plan: &Plan, latest: &[(String, Schema)]) -> SourceTypes {
        let by_stage = plan.stages().iter().map(|stage| {
            let found = latest.iter().find(|it| stage.topic() == Some(&it.0));
            SourceType {
                latest: found.map(|it| it.1.clone()),
                record: found.map_or_default(|it| it.1.data_type(None)),
                has_seen_record: false,
            }
        });
        SourceTypes {
            plan: plan.clone(),
            by_stage: by_stage.collect(),
        }
    }

    pub(crate) fn wants_record(&self, stage: usize) -> bool {
        !self.by_stage[stage].has_seen_record
    }

    /// The first record tells whether the latest schema describes the topic, and which message.
    pub(crate) fn see_record(&mut self, stage: usize, value: Option<(Framed<'_>, &Schema)>) {
        let source = &mut self.by_stage[stage];
        source.has_seen_record = true;
        source.record = value.map_or(DataType::Unknown, |(framed, own)| {
            let is_version =
                |it: &&Schema| it.format() == own.format() && it.record_name() == own.record_name();
            let schema = source.latest.as_ref().filter(is_version).unwrap_or(own);
            schema.data_type(own.message_of(&framed).as_deref())
        });
    }

    /// The columns that are known before a row. `*` has only those that a schema names.
    pub(crate) fn columns(&self) -> Vec<(String, DataType)> {
        let last = self.plan.stages().len() - 1;
        let listed = &self.plan.result().1.columns;
        let named = listed.iter().filter_map(|column| match &column.label {
            Label::Name(name) => Some(name),
            _ => None,
        });
        let mut columns = Vec::new();
        for column in listed {
            match (&column.label, self.of(last, &column.expr)) {
                (Label::Name(name), kind) => columns.push((name.clone(), kind)),
                (Label::Star(except), DataType::Struct(mut members)) => {
                    members.retain(|(name, _)| {
                        let mut hidden = named.clone().chain(except);
                        !hidden.any(|it| it.eq_ignore_ascii_case(name))
                    });
                    columns.append(&mut members);
                }
                _ => {}
            }
        }
        columns
    }

    fn of(&self, stage: usize, expr: &Expr) -> DataType {
        match expr {
            Expr::Slot(slot) => self.of_leaf(stage, &self.plan.stages()[stage].leaves[*slot]),
            Expr::Const(Value::Text(_)) => DataType::Text,
            Expr::Const(Value::Int(_)) => DataType::Int,
            Expr::Node(Op::Cast(target), _) => of_cast(*target),
            Expr::Node(Op::Try, args) => self.of(stage, &args[0]),
            Expr::Node(Op::Get | Op::Member, args) => match (self.of(stage, &args[0]), &args[1]) {
                (DataType::List(item), _) => *item,
                (whole, Expr::Const(Value::Text(name))) => member(&whole, name),
                _ => DataType::Unknown,
            },
            Expr::Node(Op::Compare(_) | Op::CompareNumeric(_) | Op::IsNull | Op::In, _) => {
                DataType::Bool
            }
            _ => DataType::Unknown,
        }
    }

    fn of_leaf(&self, index: usize, leaf: &Leaf) -> DataType {
        let stage = &self.plan.stages()[index];
        let record = &self.by_stage[index].record;
        let sent = |side: usize, is_key: bool, place: usize| {
            let sender = stage.inputs[side];
            let Exit::Shuffle(shuffle) = &self.plan.stages()[sender].exit else {
                return DataType::Unknown;
            };
            let all = if is_key {
                &shuffle.keys
            } else {
                &shuffle.columns
            };
            let expr = all.get(place);
            expr.map_or(DataType::Unknown, |it| self.of(sender, it))
        };
        match (leaf, &stage.operator) {
            (Leaf::Field(name), _) => member(record, name),
            (Leaf::Object, _) => record.clone(),
            (Leaf::Key | Leaf::RawValue | Leaf::MessageType, _) => DataType::Text,
            (Leaf::Headers, _) => DataType::Map(Box::new(DataType::Text)),
            (Leaf::Partition | Leaf::Offset | Leaf::Ordinal(_), _) => DataType::Int,
            (
                Leaf::Timestamp
                | Leaf::WindowStart
                | Leaf::WindowEnd
                | Leaf::GroupStart
                | Leaf::GroupEnd,
                _,
            ) => DataType::instant(TimeForm::Micros),
            (Leaf::Item(list), _) => match stage.unnests.get(*list).map(|it| self.of(index, it)) {
                Some(DataType::List(item)) => *item,
                _ => DataType::Unknown,
            },
            (Leaf::GroupKey(place), _) => sent(0, true, *place),
            (Leaf::Column(side, place), _) => sent(*side, false, *place),
            (Leaf::Aggregate(place), Operator::Aggregate(_, all)) => {
                match all.get(*place).map(|it| it.fold) {
                    Some(Fold::Count) => DataType::Int,
                    Some(Fold::Min(_) | Fold::Max(_)) => sent(0, false, *place),
                    _ => DataType::Unknown,
                }
            }
            _ => DataType::Unknown,
        }
    }
}

fn of_cast(target: Type) -> DataType {
    match target {
        Type::Boolean => DataType::Bool,
        Type::Integer(_) => DataType::Int,
        Type::Float | Type::Double => DataType::Double,
        Type::Decimal(precision, scale) => DataType::decimal(precision.into(), scale.into()),
        Type::Text | Type::Uuid => DataType::Text,
        Type::Timestamp => DataType::instant(TimeForm::Micros),
        Type::TimestampNs => DataType::instant(TimeForm::Nanos),
        Type::Date => DataType::Date,
        Type::Json => DataType::Unknown,
    }
}

fn member(whole: &DataType, name: &str) -> DataType {
    match whole {
        DataType::Map(value) => (**value).clone(),
        DataType::Struct(members) => {
            let exact = members.iter().find(|it| it.0 == name);
            let found = exact.or_else(|| members.iter().find(|it| it.0.eq_ignore_ascii_case(name)));
            found.map_or_default(|it| it.1.clone())
        }
        _ => DataType::Unknown,
    }
}
