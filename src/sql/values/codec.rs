//! The bytes of values in shuffle and changelog records. They are stored, so they never change.
//!
//! A value is a tag and its content. No value's bytes begin with those of another, so keys with
//! the same number of values can be searched by prefix. Tags from 11 on need plan version 2.

use streambus_schemas::{Moment, Spelling, TimeForm};

use super::decimal::Decimal;
use super::elapsed::ElapsedUnit;
use super::nested::{self, Member};
use super::{Value, edition, time, whole};

/// Deeper than a record and the expressions of all stages can nest a value.
const DEPTH_MAX: usize = 400;

pub(crate) fn put_count(mut count: u64, out: &mut Vec<u8>) {
    while count >= 0x80 {
        out.push(count as u8 | 0x80);
        count >>= 7;
    }
    out.push(count as u8);
}

pub(crate) fn put_int(number: i64, out: &mut Vec<u8>) {
    put_count(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}

pub(crate) fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_count(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

/// Eight bytes that sort as the numbers do.
pub(crate) fn ordered(number: i64) -> [u8; 8] {
    (number ^ i64::MIN).to_be_bytes()
}

pub(crate) fn put_value(value: &Value<'_>, out: &mut Vec<u8>) {
    let mut tagged = |tag: u8, number: i64| {
        out.push(tag);
        put_int(number, out);
    };
    match value {
        Value::Null => out.push(0),
        Value::Bool(value) => out.push(1 + u8::from(*value)),
        Value::Int(number) => tagged(3, *number),
        Value::Timestamp(micros) => tagged(4, *micros),
        Value::Date(micros) => tagged(5, *micros),
        Value::Interval(micros) => tagged(6, *micros),
        Value::Double(number) => {
            out.push(7);
            out.extend(number.to_be_bytes());
        }
        Value::Decimal(number) => {
            out.extend([8, number.scale]);
            out.extend(number.units.to_be_bytes());
        }
        Value::Text(text) | Value::Json(text) => {
            out.push(9 + u8::from(matches!(value, Value::Json(_))));
            put_bytes(text.as_bytes(), out);
        }
        Value::Moment(time) => {
            out.extend([11, time.form as u8, time.is_local.into()]);
            if let Some(count) = time.count() {
                return put_int(count, out);
            }
            let exact = time::ExactTime::of_nanos(time.nanos);
            put_int(exact.micros, out);
            put_count(exact.nanos.into(), out);
        }
        Value::Elapsed(length) => {
            out.extend([15, length.unit as u8]);
            put_value(&length.amount(), out);
        }
        Value::Bytes(bytes, spelling) => {
            out.extend([12, *spelling as u8]);
            put_bytes(bytes, out);
        }
        Value::List(packed) | Value::Struct(packed) => {
            out.push(13 + u8::from(matches!(value, Value::Struct(_))));
            put_bytes(packed, out);
        }
    }
}

/// Gives equal numbers equal bytes. JSON writers print the same double as `2` or as `2.0`.
pub(crate) fn put_group_key(value: &Value<'_>, out: &mut Vec<u8>) {
    let integer = match value {
        Value::Double(number) if number.is_nan() => {
            return put_value(&Value::Double(f64::NAN), out);
        }
        Value::Double(number) => whole(*number),
        Value::Decimal(number) if edition::is_typed() && number.shortest() != *number => {
            return put_group_key(&Value::Decimal(number.shortest()), out);
        }
        Value::Decimal(number) if number.units % number.one() == 0 => value.integer().ok(),
        Value::Elapsed(length) => return put_group_key(&length.plain(), out),
        Value::Moment(time) => return put_value(&common_time(*time), out),
        Value::Bytes(_, Spelling::Uuid) => return put_value(&Value::Text(value.text()), out),
        Value::Bytes(bytes, _) => {
            return put_value(&Value::Bytes((**bytes).into(), Spelling::Latin1), out);
        }
        _ if value.is_nested() && edition::is_typed() => {
            return put_nested_key(value, put_group_key, out);
        }
        _ => None,
    };
    put_value(&integer.map_or_else(|| value.view(), Value::Int), out);
}

/// One form for a time, whichever schema it came from.
fn common_time(given: Moment) -> Value<'static> {
    let exact = time::ExactTime::of_nanos(given.nanos);
    match given.form {
        _ if !time::RANGE.contains(&exact.micros) => Value::Moment(given),
        TimeForm::Days => Value::Date(exact.micros),
        TimeForm::NanosOfDay if exact.nanos > 0 => Value::Moment(given),
        form if form.is_of_day() => Value::Moment(Moment::new(given.nanos, TimeForm::MicrosOfDay)),
        _ if given.is_local => Value::Moment(Moment {
            form: TimeForm::Iso,
            ..given
        }),
        _ => Value::of_time(exact),
    }
}

/// Packs a list or an object from the keys of its parts, so that blanks and synonyms do not count.
fn put_nested_key(value: &Value<'_>, put: fn(&Value<'_>, &mut Vec<u8>), out: &mut Vec<u8>) {
    if let Some(meaning) = value.meaning() {
        return put(&meaning, out);
    }
    let mut packed = Vec::new();
    if value.each_item(|item| put(&item, &mut packed)).is_some() {
        return put_value(&Value::List(packed.into()), out);
    }
    put_value(&Value::Null, &mut packed);
    value.each_member(|name, value| {
        nested::put_name(name, &[], &mut packed);
        put(&value, &mut packed);
    });
    put_value(&Value::Struct(packed.into()), out);
}

/// What stands for a value in the key of a join, if it can equal values of other types. A time is
/// its milliseconds, because those equal it.
fn common_form(value: &Value<'_>) -> Option<Value<'static>> {
    let nanos = match value {
        Value::Bytes(_, Spelling::Uuid) => return Some(value.text().into_owned().into()),
        Value::Bytes(bytes, _) => return Some(Spelling::Latin1.text(bytes).into()),
        Value::Timestamp(micros) | Value::Date(micros) => i128::from(*micros) * 1000,
        Value::Elapsed(length) => return Some(length.plain()),
        Value::Moment(time) => time.nanos,
        Value::Text(text) => time::spelled(text)?.in_nanos(),
        _ => return None,
    };
    Decimal::new(nanos, 6).map(Value::Decimal)
}

/// The integer that prints as this text.
pub(crate) fn plain_integer(text: &str) -> Option<i64> {
    let is_plain = text == "0" || !text.starts_with(['0', '+']) && !text.starts_with("-0");
    text.parse().ok().filter(|_| is_plain)
}

/// As [`put_group_key`], and the text `42` equals the number, because record keys are text.
pub(crate) fn put_join_key(value: &Value<'_>, out: &mut Vec<u8>) {
    if edition::is_typed() {
        if value.is_nested() {
            return put_nested_key(value, put_join_key, out);
        }
        if let Some(common) = common_form(value) {
            return put_join_key(&common, out);
        }
    }
    let plain = match value {
        Value::Text(text) => plain_integer(text).map(Value::Int),
        Value::Decimal(number) if number.units % number.one() != 0 => {
            let is_same = |double: &f64| {
                !edition::is_typed() || Decimal::of_double(*double) == Some(number.shortest())
            };
            Some(number.double()).filter(is_same).map(Value::Double)
        }
        Value::Date(micros) => Some(Value::Timestamp(*micros)),
        _ => None,
    };
    put_group_key(plain.as_ref().unwrap_or(value), out);
}

/// Reads from the front of its bytes. Each method returns `None` if they are not what it expects.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl<'a> Reader<'a> {
    pub(crate) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (first, rest) = self.0.split_first_chunk()?;
        self.0 = rest;
        Some(*first)
    }

    pub(crate) fn byte(&mut self) -> Option<u8> {
        self.array().map(|[byte]| byte)
    }

    pub(crate) fn count(&mut self) -> Option<u64> {
        let mut count = 0;
        for shift in (0..64).step_by(7) {
            let byte = self.byte()?;
            count |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 {
                return Some(count);
            }
        }
        None
    }

    pub(crate) fn int(&mut self) -> Option<i64> {
        let bits = self.count()?;
        Some((bits >> 1).cast_signed() ^ -(bits & 1).cast_signed())
    }

    /// A time that sums of a few times and durations do not overflow.
    pub(crate) fn time(&mut self) -> Option<i64> {
        self.int()
            .filter(|micros| micros.unsigned_abs() < 2 * time::RANGE.end.unsigned_abs())
    }

    pub(crate) fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.count()?.try_into().ok()?;
        let (bytes, rest) = self.0.split_at_checked(length)?;
        self.0 = rest;
        Some(bytes)
    }

    pub(crate) fn value(&mut self) -> Option<Value<'a>> {
        self.part().filter(|value| check_parts(value, 0).is_some())
    }

    /// Passes some values, and returns the rest.
    pub(crate) fn after(mut self, values: usize) -> Option<&'a [u8]> {
        for _ in 0..values {
            self.value()?;
        }
        Some(self.0)
    }

    fn moment(&mut self) -> Option<Moment> {
        let form = *TimeForm::ALL.get(usize::from(self.byte()?))?;
        let is_local = self.byte()? == 1;
        let nanos = match form.unit() {
            Some(unit) => i128::from(self.int()?) * unit,
            None => self.exact_time()?.in_nanos(),
        };
        Some(Moment {
            nanos,
            form,
            is_local,
        })
    }

    fn elapsed(&mut self) -> Option<Value<'a>> {
        let unit = *ElapsedUnit::ALL.get(usize::from(self.byte()?))?;
        // Only a number may follow, or damaged bytes could nest without end.
        self.0.first().filter(|tag| matches!(tag, 3 | 7 | 8))?;
        Some(unit.of(&self.part()?))
    }

    pub(crate) fn exact_time(&mut self) -> Option<time::ExactTime> {
        Some(time::ExactTime {
            micros: self.time()?,
            nanos: self.count().filter(|nanos| *nanos < 1000)? as u16,
        })
    }

    /// A value inside one that was checked or built here.
    pub(super) fn part(&mut self) -> Option<Value<'a>> {
        Some(match self.byte()? {
            0 => Value::Null,
            tag @ (1 | 2) => Value::Bool(tag == 2),
            3 => Value::Int(self.int()?),
            4 => Value::Timestamp(self.time()?),
            5 => Value::Date(self.time()?),
            6 => Value::Interval(self.int()?),
            7 => Value::Double(f64::from_be_bytes(self.array()?)),
            8 => {
                let scale = self.byte()?;
                Value::Decimal(Decimal::new(i128::from_be_bytes(self.array()?), scale)?)
            }
            9 => Value::Text(str::from_utf8(self.bytes()?).ok()?.into()),
            10 => Value::Json(str::from_utf8(self.bytes()?).ok()?.into()),
            11 => Value::Moment(self.moment()?),
            12 => {
                let spelling = *Spelling::ALL.get(usize::from(self.byte()?))?;
                Value::Bytes(self.bytes()?.into(), spelling)
            }
            13 => Value::List(self.bytes()?.into()),
            14 => Value::Struct(self.bytes()?.into()),
            15 => self.elapsed()?,
            _ => return None,
        })
    }

    /// All values that are left.
    pub(crate) fn values(mut self) -> Option<Vec<Value<'a>>> {
        let mut values = Vec::new();
        while !self.0.is_empty() {
            values.push(self.value()?);
        }
        Some(values)
    }
}

#[inline]
fn check_parts(value: &Value<'_>, depth: usize) -> Option<()> {
    let (Value::List(packed) | Value::Struct(packed)) = value else {
        return Some(());
    };
    let mut reader = Reader(packed);
    let is_list = matches!(value, Value::List(_));
    if depth > DEPTH_MAX || !is_list && reader.part()?.is_nested() {
        return None;
    }
    while !reader.0.is_empty() {
        let part = if is_list {
            reader.part()?
        } else {
            Member::take(&mut reader)?.value
        };
        check_parts(&part, depth + 1)?;
    }
    Some(())
}
