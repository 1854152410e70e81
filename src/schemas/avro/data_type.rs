//! The types of the values that the typed decoder gives.

use super::{AvroSchema, Shape, TypeIndex};
use crate::data_type::{DEPTH_MAX, RECORDS_MAX};
use crate::{ConnectType, DataType};

impl AvroSchema {
    pub(crate) fn data_type(&self) -> DataType {
        self.type_at(self.root, &mut Vec::new(), &mut 0)
    }

    /// `outer` has the types that enclose this one, and `records` counts all so far.
    fn type_at(
        &self,
        index: TypeIndex,
        outer: &mut Vec<TypeIndex>,
        records: &mut usize,
    ) -> DataType {
        if outer.len() == DEPTH_MAX || outer.contains(&index) {
            return DataType::Json;
        }
        let kind = &self.types[index];
        *records += usize::from(matches!(kind.shape, Shape::Record(_)));
        let is_spent = *records > RECORDS_MAX;
        outer.push(index);
        let mut inner = |index: TypeIndex| self.type_at(index, outer, records);
        let found = match &kind.shape {
            Shape::Null => DataType::Unknown,
            Shape::Boolean => DataType::Bool,
            Shape::Int | Shape::Long => kind.epoch.map_or(DataType::Int, DataType::of_time),
            Shape::Float | Shape::Double => DataType::Double,
            Shape::String | Shape::Enum(_) => DataType::Text,
            Shape::Bytes | Shape::Fixed(_) => match kind.decimal {
                Some((precision, scale)) => DataType::decimal(precision, scale),
                None => DataType::Bytes,
            },
            Shape::Array(item) => DataType::List(Box::new(inner(*item))),
            Shape::Map(value) => DataType::Map(Box::new(inner(*value))),
            Shape::Union(branches) => {
                let is_given = |it: &&TypeIndex| !matches!(self.types[**it].shape, Shape::Null);
                let mut given = branches.iter().filter(is_given);
                if self.is_optional(branches) {
                    given.next().map_or(DataType::Unknown, |only| inner(*only))
                } else {
                    let member = |it: &TypeIndex| (self.types[*it].label().to_owned(), inner(*it));
                    DataType::Struct(given.map(member).collect())
                }
            }
            Shape::Record(_) if is_spent || kind.connect == Some(ConnectType::VariableDecimal) => {
                DataType::Unknown
            }
            Shape::Record(fields) => {
                let all = fields.list.iter();
                DataType::Struct(all.map(|it| (it.name.clone(), inner(it.kind))).collect())
            }
        };
        outer.pop();
        found
    }
}
