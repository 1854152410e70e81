//! Walks Avro's binary encoding, to validate it or to turn it into JSON.
//!
//! The JSON is Avro's own, with two changes for readers: an optional value has no branch name
//! around it, and a decimal is a number.

mod typed;

use super::{AvroSchema, AvroType, Shape, TypeIndex};
use crate::budget::{Budget, JSON_BYTES_MAX};
use crate::datum::{decimal_text, units_of};
use crate::json::{print_name, print_string, separate};
use crate::{DataError, Spelling, varint};

impl AvroSchema {
    pub(crate) fn validate(&self, body: &[u8], budget: &mut Budget) -> Result<(), DataError> {
        self.walk::<false>(body, budget, false).map(drop)
    }

    pub(crate) fn decode(&self, body: &[u8], budget: &mut Budget) -> Result<String, DataError> {
        self.walk::<true>(body, budget, false)
    }

    pub(crate) fn decode_with_iso_times(
        &self,
        body: &[u8],
        budget: &mut Budget,
    ) -> Result<String, DataError> {
        self.walk::<true>(body, budget, true)
    }

    fn walk<const PRINTS: bool>(
        &self,
        bytes: &[u8],
        budget: &mut Budget,
        prints_iso_times: bool,
    ) -> Result<String, DataError> {
        let mut reader = AvroReader::<PRINTS> {
            schema: self,
            bytes,
            budget,
            out: String::new(),
            adds_defaults: false,
            prints_iso_times,
        };
        reader.value(self.root, 0)?;
        reader.end().map(|()| reader.out)
    }
}

struct AvroReader<'a, 'b, const PRINTS: bool> {
    schema: &'a AvroSchema,
    bytes: &'a [u8],
    budget: &'b mut Budget,
    out: String,
    /// Whether a typed record gets the fields that the latest version has added.
    adds_defaults: bool,
    /// Whether dates and times are printed as ISO 8601, and not as numbers.
    prints_iso_times: bool,
}

impl<'a, const PRINTS: bool> AvroReader<'a, '_, PRINTS> {
    #[inline]
    fn print(&mut self, print: impl FnOnce(&mut String)) {
        if PRINTS {
            print(&mut self.out);
        }
    }

    fn end(&self) -> Result<(), DataError> {
        match self.bytes.len() {
            0 => Ok(()),
            left => Err(DataError::new(format!(
                "{left} bytes follow the end of the message"
            ))),
        }
    }

    fn value(&mut self, index: TypeIndex, depth: usize) -> Result<(), DataError> {
        self.budget.enter(depth)?;
        if PRINTS && self.out.len() > JSON_BYTES_MAX {
            return Err(DataError::new(format!(
                "its JSON exceeds {JSON_BYTES_MAX} bytes"
            )));
        }
        let kind = &self.schema.types[index];
        match &kind.shape {
            Shape::Record(fields) => {
                self.print(|out| out.push('{'));
                for field in &fields.list {
                    self.print(|out| print_name(&field.name, out));
                    let read = self.value(field.kind, depth + 1);
                    read.map_err(|error| error.within(&field.name))?;
                }
                self.print(|out| out.push('}'));
            }
            Shape::Array(items) => {
                self.print(|out| out.push('['));
                self.blocks(|reader, place| {
                    reader.print(separate);
                    reader
                        .value(*items, depth + 1)
                        .map_err(|error| error.within(place))
                })?;
                self.print(|out| out.push(']'));
            }
            Shape::Map(values) => {
                self.print(|out| out.push('{'));
                self.blocks(|reader, _| {
                    let key = reader.string()?;
                    reader.print(|out| print_name(key, out));
                    reader
                        .value(*values, depth + 1)
                        .map_err(|error| error.within(key))
                })?;
                self.print(|out| out.push('}'));
            }
            Shape::Union(branches) => {
                let branch = *self.choice(branches, "branches of the union")?;
                let kind = &self.schema.types[branch];
                if !PRINTS || self.schema.is_optional(branches) || matches!(kind.shape, Shape::Null)
                {
                    return self.value(branch, depth);
                }
                self.out.push('{');
                print_name(kind.label(), &mut self.out);
                self.value(branch, depth)?;
                self.out.push('}');
            }
            _ => self.scalar(kind)?,
        }
        Ok(())
    }

    #[inline]
    fn scalar(&mut self, kind: &AvroType) -> Result<(), DataError> {
        match &kind.shape {
            Shape::Boolean => match self.array()? {
                [0] => self.print(|out| out.push_str("false")),
                [1] => self.print(|out| out.push_str("true")),
                [byte] => return Err(DataError::new(format!("{byte} is not a boolean"))),
            },
            Shape::Int | Shape::Long => {
                let number = varint::take_signed(&mut self.bytes)?;
                if matches!(kind.shape, Shape::Int) && i32::try_from(number).is_err() {
                    return Err(DataError::new(format!("{number} does not fit an int")));
                }
                let epoch = kind.epoch.filter(|_| PRINTS && self.prints_iso_times);
                match epoch.and_then(|epoch| epoch.with_count(number).to_iso()) {
                    Some(time) => self.print(|out| print_string(&time, out)),
                    None => self.print(|out| out.push_str(&number.to_string())),
                }
            }
            Shape::Float => {
                let number = f32::from_le_bytes(self.array()?);
                self.print(|out| print_float(&format!("{number:?}"), out));
            }
            Shape::Double => {
                let number = f64::from_le_bytes(self.array()?);
                self.print(|out| print_float(&format!("{number:?}"), out));
            }
            Shape::String => {
                let text = self.string()?;
                self.print(|out| print_string(text, out));
            }
            Shape::Bytes => {
                let bytes = self.counted()?;
                self.print(|out| print_bytes(bytes, kind, out));
            }
            Shape::Fixed(size) => {
                let bytes = varint::take_bytes(&mut self.bytes, *size as u64)?;
                self.print(|out| print_bytes(bytes, kind, out));
            }
            Shape::Enum(symbols) => {
                let symbol = self.choice(&symbols.list, "symbols of the enum")?;
                self.print(|out| print_string(symbol, out));
            }
            _ => self.print(|out| out.push_str("null")),
        }
        Ok(())
    }

    /// Reads the items of an array or a map. A negative count is followed by the block's size.
    fn blocks(
        &mut self,
        mut item: impl FnMut(&mut Self, usize) -> Result<(), DataError>,
    ) -> Result<(), DataError> {
        let mut place = 0;
        loop {
            let count = varint::take_signed(&mut self.bytes)?;
            if count == 0 {
                return Ok(());
            }
            let size = (count < 0).then(|| varint::take_signed(&mut self.bytes));
            let size = size.transpose()?;
            let before = self.bytes.len();
            for _ in 0..count.unsigned_abs() {
                item(self, place)?;
                place += 1;
            }
            if size.is_some_and(|size| usize::try_from(size) != Ok(before - self.bytes.len())) {
                return Err(DataError::new("a block of items states a wrong size"));
            }
        }
    }

    #[inline]
    fn choice<'c, T>(&mut self, choices: &'c [T], what: &str) -> Result<&'c T, DataError> {
        let index = varint::take_signed(&mut self.bytes)?;
        let choice = usize::try_from(index)
            .ok()
            .and_then(|index| choices.get(index));
        choice.ok_or_else(|| {
            DataError::new(format!(
                "index {index} is not among the {} {what}",
                choices.len()
            ))
        })
    }

    #[inline]
    fn array<const N: usize>(&mut self) -> Result<[u8; N], DataError> {
        let mut array = [0; N];
        array.copy_from_slice(varint::take_bytes(&mut self.bytes, N as u64)?);
        Ok(array)
    }

    #[inline]
    fn counted(&mut self) -> Result<&'a [u8], DataError> {
        let length = varint::take_signed(&mut self.bytes)?;
        let negative = |_| DataError::new(format!("the length {length} is negative"));
        varint::take_bytes(&mut self.bytes, u64::try_from(length).map_err(negative)?)
    }

    #[inline]
    fn string(&mut self) -> Result<&'a str, DataError> {
        str::from_utf8(self.counted()?).map_err(|_| DataError::new("the string is not UTF-8"))
    }
}

fn print_float(text: &str, out: &mut String) {
    out.push_str(match text {
        "NaN" => "\"NaN\"",
        "inf" => "\"Infinity\"",
        "-inf" => "\"-Infinity\"",
        finite => finite,
    });
}

/// Prints a decimal of up to 128 bits as a number. Otherwise each byte becomes one character.
fn print_bytes(bytes: &[u8], kind: &AvroType, out: &mut String) {
    if let (Some((_, scale)), 1..) = (kind.decimal, bytes.len())
        && let Some(units) = units_of(bytes)
    {
        return out.push_str(&decimal_text(units, scale as usize));
    }
    print_string(&Spelling::Latin1.text(bytes), out);
}
