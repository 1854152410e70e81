//! Decodes Avro with its logical types. Fields that nobody wants are only validated.

use super::AvroReader;
use crate::avro::fields::names;
use crate::avro::{AvroSchema, AvroType, Fields, Shape, TypeIndex};
use crate::budget::Budget;
use crate::datum::units_of;
use crate::{ConnectType, DataError, Datum, Named, Spelling, varint};

impl AvroSchema {
    pub(crate) fn read<'a>(
        &'a self,
        bytes: &'a [u8],
        (wanted, adds_defaults): (&dyn Fn(&str) -> bool, bool),
        budget: &mut Budget,
    ) -> Result<Datum<'a>, DataError> {
        let mut reader = AvroReader::<false> {
            schema: self,
            bytes,
            budget,
            out: String::new(),
            adds_defaults,
            prints_iso_times: false,
        };
        let datum = match &self.types[self.root].shape {
            Shape::Record(fields) => reader.record(fields, wanted, 0),
            _ => reader.datum(self.root, 0),
        }?;
        reader.end().map(|()| datum)
    }

    /// Reads a value of one of its types.
    pub(in crate::avro) fn read_part<'a>(
        &'a self,
        kind: TypeIndex,
        bytes: &'a [u8],
        budget: &mut Budget,
    ) -> Result<Datum<'a>, DataError> {
        let mut reader = AvroReader::<false> {
            schema: self,
            bytes,
            budget,
            out: String::new(),
            adds_defaults: false,
            prints_iso_times: false,
        };
        reader.datum(kind, 0)
    }
}

impl<'a> AvroReader<'a, '_, false> {
    fn record(
        &mut self,
        fields: &'a Fields,
        wanted: &dyn Fn(&str) -> bool,
        depth: usize,
    ) -> Result<Datum<'a>, DataError> {
        let mut members = Vec::with_capacity(fields.list.len().min(16));
        for field in &fields.list {
            let within = |error: DataError| error.within(&field.name);
            if !names(field).any(|name| wanted(name)) {
                self.value(field.kind, depth + 1).map_err(within)?;
                continue;
            }
            self.budget.build(names(field).map(String::len).sum())?;
            let value = self.datum(field.kind, depth + 1).map_err(within)?;
            members.push(Named {
                name: (&field.name).into(),
                synonyms: &field.synonyms,
                value,
            });
        }
        if !self.adds_defaults {
            return Ok(Datum::Record(members));
        }
        for field in &fields.added {
            if wanted(&field.name) || field.synonyms.iter().any(|name| wanted(name)) {
                self.budget.build(field.name.len() + field.value.bytes())?;
                members.push(Named {
                    name: (&field.name).into(),
                    synonyms: &field.synonyms,
                    value: field.value.clone(),
                });
            }
        }
        Ok(Datum::Record(members))
    }

    fn datum(&mut self, index: TypeIndex, depth: usize) -> Result<Datum<'a>, DataError> {
        self.budget.enter(depth)?;
        self.budget.build(0)?;
        let schema = self.schema;
        Ok(match &schema.types[index].shape {
            Shape::Record(fields) => match self.record(fields, &|_| true, depth)? {
                Datum::Record(members)
                    if schema.types[index].connect == Some(ConnectType::VariableDecimal) =>
                {
                    variable_decimal(members)
                }
                record => record,
            },
            Shape::Array(kind) => {
                let mut items = Vec::new();
                self.blocks(|reader, place| {
                    items.push(
                        reader
                            .datum(*kind, depth + 1)
                            .map_err(|error| error.within(place))?,
                    );
                    Ok(())
                })?;
                Datum::List(items)
            }
            Shape::Map(kind) => {
                let mut members = Vec::new();
                self.blocks(|reader, _| {
                    let key = reader.string()?;
                    reader.budget.build(key.len())?;
                    let value = reader
                        .datum(*kind, depth + 1)
                        .map_err(|error| error.within(key))?;
                    members.push(Named::new(key, value));
                    Ok(())
                })?;
                Datum::Record(members)
            }
            Shape::Union(branches) => {
                let branch = *self.choice(branches, "branches of the union")?;
                let label = schema.types[branch].label();
                let value = self.datum(branch, depth)?;
                if schema.is_optional(branches) || value == Datum::Null {
                    return Ok(value);
                }
                self.budget.build(label.len())?;
                Datum::Record(vec![Named::new(label, value)])
            }
            _ => self.leaf(&schema.types[index])?,
        })
    }

    fn leaf(&mut self, kind: &'a AvroType) -> Result<Datum<'a>, DataError> {
        let mut start = self.bytes;
        Ok(match &kind.shape {
            Shape::Boolean => self
                .scalar(kind)
                .map(|()| Datum::Bool(start.starts_with(&[1])))?,
            Shape::Int | Shape::Long => {
                self.scalar(kind)?;
                let number = varint::take_signed(&mut start)?;
                match (kind.epoch, kind.connect) {
                    (Some(epoch), _) => Datum::Time(epoch.with_count(number)),
                    (_, Some(connect)) => connect.of_number(number),
                    _ => Datum::Int(number),
                }
            }
            Shape::Float => Datum::of_float(f32::from_le_bytes(self.array()?)),
            Shape::Double => Datum::Double(f64::from_le_bytes(self.array()?)),
            Shape::String => Datum::Text(self.string()?.into()),
            Shape::Bytes => of_bytes(self.counted()?, kind)?,
            Shape::Fixed(size) => {
                of_bytes(varint::take_bytes(&mut self.bytes, *size as u64)?, kind)?
            }
            Shape::Enum(symbols) => {
                let symbol = self.choice(&symbols.list, "symbols of the enum")?;
                self.budget.build(symbol.len())?;
                Datum::Text(symbol.into())
            }
            _ => Datum::Null,
        })
    }
}

/// With more than 38 digits it stays a record, which no arithmetic takes.
fn variable_decimal(members: Vec<Named<'_>>) -> Datum<'_> {
    if let [scale, units] = &members[..]
        && let (Datum::Int(scale), Datum::Bytes(units, _)) = (&scale.value, &units.value)
        && let Some(decimal) = ConnectType::decimal(units, *scale)
    {
        return Datum::Known(Box::new(decimal), members);
    }
    Datum::Record(members)
}

fn of_bytes<'a>(bytes: &'a [u8], kind: &AvroType) -> Result<Datum<'a>, DataError> {
    let Some((_, scale)) = kind.decimal else {
        return Ok(Datum::Bytes(
            bytes.into(),
            if kind.is_uuid() {
                Spelling::Uuid
            } else {
                Spelling::Latin1
            },
        ));
    };
    let decimal = units_of(bytes).and_then(|units| Datum::of_units(units, scale.into()));
    decimal.ok_or_else(|| DataError::new("the decimal has more than 38 digits"))
}
