//! Writes the binary encoding of Avro. It takes what `read` prints, Avro's own JSON, and values
//! of any union without a branch name. A decimal is a number, and never its bytes.

use super::input::{Input, count};
use super::{AvroSchema, AvroType, Fields, Shape, TypeIndex};
use crate::budget::Budget;
use crate::datum::bytes_of;
use crate::error::brief;
use crate::json::Json;
use crate::varint::{put_count, put_signed};
use crate::{DataError, Datum};

impl AvroSchema {
    pub(crate) fn encode(&self, json: &str, budget: &mut Budget) -> Result<Vec<u8>, DataError> {
        let mut writer = AvroWriter::new(self, budget, false);
        writer.value(self.root, &Json::of_data(json)?, 0)?;
        Ok(writer.out)
    }

    pub(crate) fn write(
        &self,
        datum: &Datum<'_>,
        budget: &mut Budget,
    ) -> Result<Vec<u8>, DataError> {
        let mut writer = AvroWriter::new(self, budget, false);
        writer.value(self.root, datum, 0)?;
        Ok(writer.out)
    }

    /// The encoding of a field's default.
    pub(super) fn encode_default(
        &self,
        kind: TypeIndex,
        default: &Json<'_>,
        budget: &mut Budget,
    ) -> Result<Vec<u8>, DataError> {
        let mut writer = AvroWriter::new(self, budget, true);
        writer.only_checks = false;
        writer.value(kind, default, 0)?;
        Ok(writer.out)
    }

    pub(super) fn check_default(
        &self,
        kind: TypeIndex,
        default: &Json<'_>,
        budget: &mut Budget,
    ) -> Result<(), DataError> {
        AvroWriter::new(self, budget, true).value(kind, default, 0)
    }
}

struct AvroWriter<'a> {
    schema: &'a AvroSchema,
    budget: &'a mut Budget,
    /// Whether the value is a default. Other libraries read those, so only their forms are valid.
    in_default: bool,
    /// Whether the bytes are dropped, because only a schema's default is checked.
    only_checks: bool,
    out: Vec<u8>,
}

impl<'a> AvroWriter<'a> {
    fn new(schema: &'a AvroSchema, budget: &'a mut Budget, in_default: bool) -> AvroWriter<'a> {
        AvroWriter {
            schema,
            budget,
            in_default,
            only_checks: in_default,
            out: Vec::new(),
        }
    }

    fn value(
        &mut self,
        index: TypeIndex,
        input: &impl Input,
        depth: usize,
    ) -> Result<(), DataError> {
        self.budget.enter(depth)?;
        let kind = &self.schema.types[index];
        let unfit = || mismatch(&expectation(kind), input);
        match &kind.shape {
            Shape::Union(branches) => return self.union(branches, input, depth),
            Shape::Record(fields) => {
                return self.record(fields, &input.entries().ok_or_else(unfit)?, depth);
            }
            Shape::Array(kind) => {
                let items = input.items().ok_or_else(unfit)?;
                put_count(&mut self.out, items.len());
                for (place, item) in items.iter().enumerate() {
                    self.value(*kind, item, depth + 1)
                        .map_err(|error| error.within(place))?;
                }
                self.out.extend(items.first().map(|_| 0));
            }
            Shape::Map(kind) => {
                let members = input.entries().ok_or_else(unfit)?;
                put_count(&mut self.out, members.len());
                for &(key, value) in &members {
                    self.budget.spend(key.len() / 8)?;
                    self.counted(key.as_bytes());
                    self.value(*kind, value, depth + 1)
                        .map_err(|error| error.within(key))?;
                }
                self.out.extend(members.first().map(|_| 0));
            }
            _ => {
                let json = &input.scalar(kind).ok_or_else(unfit)?;
                if let Json::String(text) | Json::Number(text) = json {
                    self.budget.spend(text.len() / 8)?;
                }
                self.scalar(kind, json).ok_or_else(unfit)?;
            }
        }
        Ok(())
    }

    fn scalar(&mut self, kind: &AvroType, json: &Json<'_>) -> Option<()> {
        match (&kind.shape, json) {
            (Shape::Null, Json::Null) => {}
            (Shape::Boolean, Json::Bool(value)) => self.out.push(u8::from(*value)),
            (Shape::Int | Shape::Long, Json::String(text)) if !self.in_default => {
                let count = count(&Datum::Text((**text).into()), kind.epoch?.form)?;
                return self.scalar(kind, &Json::Number(count.to_string().into()));
            }
            (Shape::Int, _) => put_signed(&mut self.out, json.as_whole::<i32>()?.into()),
            (Shape::Long, _) => put_signed(&mut self.out, json.as_whole()?),
            (Shape::Float, _) => {
                let number: f32 = self.float(json)?.parse().ok()?;
                (number.is_finite() || json.as_str().is_some() || self.in_default).then_some(())?;
                self.out.extend(number.to_le_bytes());
            }
            (Shape::Double, _) => {
                let number: f64 = self.float(json)?.parse().ok()?;
                (number.is_finite() || json.as_str().is_some() || self.in_default).then_some(())?;
                self.out.extend(number.to_le_bytes());
            }
            (Shape::String, Json::String(text)) => self.counted(text.as_bytes()),
            (Shape::Enum(symbols), Json::String(text)) => {
                put_count(&mut self.out, *symbols.places.get(&**text)?);
            }
            (Shape::Bytes, _) => self.counted(&self.bytes(kind, json, None)?),
            (Shape::Fixed(size), _) => {
                let bytes = self.bytes(kind, json, Some(*size))?;
                // Java's library takes a default of any length, but no message can hold it.
                (bytes.len() == *size || self.only_checks).then_some(())?;
                self.out.extend(bytes);
            }
            _ => return None,
        }
        Some(())
    }

    fn float<'j>(&self, json: &'j Json<'_>) -> Option<&'j str> {
        match json {
            Json::Number(text) => Some(text),
            Json::String(text) => {
                let is_special = ["NaN", "Infinity", "-Infinity"].contains(&&**text);
                (is_special || self.in_default).then_some(text)
            }
            _ => None,
        }
    }

    fn bytes(&self, kind: &AvroType, json: &Json<'_>, size: Option<usize>) -> Option<Vec<u8>> {
        let Some((precision, scale)) = kind.decimal.filter(|_| !self.in_default) else {
            let letters = json.as_str()?.chars();
            return letters.map(|one| u8::try_from(one).ok()).collect();
        };
        let fits = |units: &i128| units.unsigned_abs().checked_ilog10().unwrap_or(0) < precision;
        // Avro's own JSON has the bytes in a string. Any short text would then be an amount.
        let number = match json.as_str() {
            None => json.as_decimal()?,
            Some(text) => Json::of_data(text).ok()?.as_decimal()?,
        };
        let number = number.scaled(scale).filter(fits)?;
        let shortest = bytes_of(number);
        let padding = size.unwrap_or(0).saturating_sub(shortest.len()).min(64);
        let mut bytes = vec![if number < 0 { 0xff } else { 0 }; padding];
        bytes.extend(shortest);
        Some(bytes)
    }

    fn counted(&mut self, bytes: &[u8]) {
        put_count(&mut self.out, bytes.len());
        self.out.extend(bytes);
    }

    fn record<I: Input>(
        &mut self,
        fields: &Fields,
        members: &[(&str, &I)],
        depth: usize,
    ) -> Result<(), DataError> {
        self.budget.spend(fields.list.len() + members.len())?;
        let mut given = vec![None; fields.list.len()];
        for &(name, value) in members {
            match fields.places.get(name) {
                Some(place) => given[*place] = Some(value),
                None if self.in_default => {}
                None => {
                    self.budget.spend(fields.list.len())?;
                    let renamed = fields
                        .list
                        .iter()
                        .position(|it| it.synonyms.iter().any(|one| one == name));
                    let unknown = || DataError::new("the schema has no such field").within(name);
                    given[renamed.ok_or_else(unknown)?].get_or_insert(value);
                }
            }
        }
        // Elsewhere, a missing field may tell the records of a union apart.
        let is_root =
            depth == 0 && matches!(self.schema.types[self.schema.root].shape, Shape::Record(_));
        let missing = || DataError::new("the field is missing, and has no default");
        for (field, value) in fields.list.iter().zip(given) {
            let written = match (value, &field.default) {
                (Some(value), _) => self.value(field.kind, value, depth + 1),
                (None, Some(default)) => {
                    let outer = std::mem::replace(&mut self.in_default, true);
                    let written = self.value(field.kind, default, depth + 1);
                    self.in_default = outer;
                    written
                }
                (None, None) if I::OMITS_NULLS && is_root => self
                    .value(field.kind, &Json::Null, 1)
                    .map_err(|_| missing()),
                (None, None) => Err(missing()),
            };
            written.map_err(|error| error.within(&field.name))?;
        }
        Ok(())
    }

    fn union(
        &mut self,
        branches: &[TypeIndex],
        input: &impl Input,
        depth: usize,
    ) -> Result<(), DataError> {
        self.budget.spend(branches.len())?;
        let label = |index: &TypeIndex| self.schema.types[*index].label();
        let mut attempts: Vec<_> = (0..branches.len()).map(|place| (place, input)).collect();
        if let (Some(&[(name, inner)]), false) = (input.entries().as_deref(), self.in_default)
            && let Some(place) = branches.iter().position(|branch| label(branch) == name)
        {
            // The form that `read` prints goes first, so that a round trip keeps the branch.
            let turn = if self.schema.is_optional(branches) {
                attempts.len()
            } else {
                0
            };
            attempts.insert(turn, (place, inner));
        }
        let start = self.out.len();
        let mut deepest = None::<DataError>;
        for (place, value) in attempts {
            put_count(&mut self.out, place);
            match self.value(branches[place], value, depth) {
                Ok(()) => return Ok(()),
                Err(error) if self.budget.is_spent() => return Err(error),
                Err(error) if error.path.is_empty() => {}
                Err(error) => _ = deepest.get_or_insert(error),
            }
            self.out.truncate(start);
        }
        Err(deepest.unwrap_or_else(|| {
            let kinds = branches
                .iter()
                .take(8)
                .map(|one| expectation(&self.schema.types[*one]));
            mismatch(&kinds.collect::<Vec<_>>().join(" or "), input)
        }))
    }
}

pub(super) fn expectation(kind: &AvroType) -> String {
    let of_connect = || kind.property("connect.name")?.as_str();
    if let Some(name) = kind
        .epoch
        .and(super::logical_type(&kind.properties).or_else(of_connect))
    {
        return format!("a {name} ({})", kind.shape.keyword());
    }
    match (&kind.shape, kind.decimal) {
        (_, Some((precision, scale))) => {
            format!(
                "a decimal of at most {precision} digits, {scale} of them after the \
                 point, as a number"
            )
        }
        (Shape::Null, _) => "null".to_owned(),
        (Shape::Bytes, _) => "bytes, as a string of characters up to U+00FF".to_owned(),
        (Shape::Fixed(size), _) => format!("{size} bytes, as a string of characters up to U+00FF"),
        (Shape::Enum(_), _) => format!("a symbol of `{}`", brief(kind.label())),
        (Shape::Record(_), _) => format!("the record `{}`", brief(kind.label())),
        (shape @ (Shape::Int | Shape::Array(_)), _) => format!("an {}", shape.keyword()),
        (shape, _) => format!("a {}", shape.keyword()),
    }
}

fn mismatch(expected: &str, input: &impl Input) -> DataError {
    DataError::new(format!("expected {expected}, found {}", input.words()))
}
