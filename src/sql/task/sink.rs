//! Turns a row into a record of the result.

use std::collections::BTreeMap;

use streambus_schemas::{KEY_HEADER, Spelling};

use super::emit::Origin;
use super::output::{Headers, header_bytes};
use super::{Destination, Output};
use crate::plan::{Label, Sink};
use crate::values::codec::{self, Reader};
use crate::values::nested::{self, Likeness};
use crate::values::{Failure, Value, edition, json};
use crate::work::{self, ROW_BYTES_MAX, check_row};

/// The parts of a record that leave as a [`super::TypedRow`].
#[derive(Clone, Copy, Default)]
pub(super) struct TypedOutput {
    pub(super) keys: bool,
    pub(super) values: bool,
    /// Whether a value is a row of [`crate::CellRows`] instead.
    pub(super) cells: bool,
}

pub(super) fn write(
    sink: &Sink,
    row: &[Value<'_>],
    origin: Origin<'_>,
    (is_updating, typed): (bool, TypedOutput),
    (key, value): (&mut Vec<u8>, &mut Vec<u8>),
    out: &mut Output,
) -> Result<(), Failure> {
    key.clear();
    value.clear();
    let headers = sink.headers.as_ref().map(|expr| headers(&expr.eval(row)?));
    let mut headers = headers.transpose()?.unwrap_or_default();
    let has_key = match sink
        .key
        .as_ref()
        .filter(|_| sink.has_raw_key)
        .map(|it| it.eval(row))
        .transpose()?
    {
        Some(Value::Null) if !is_updating => false,
        None | Some(Value::Null) => write_key(sink, row, origin, (is_updating, typed.keys), key)?,
        Some(raw @ Value::List(_)) => {
            let mut id = Vec::new();
            write_plain(&raw.get(&Value::Int(2)), &mut id);
            headers.push((KEY_HEADER.to_owned(), Some(id)));
            write_plain(&raw.get(&Value::Int(1)), key)
        }
        Some(raw) => write_plain(&raw, key),
    };
    let has_value = match &sink.value {
        _ if origin.is_deletion => false,
        Some(expr) => match expr.eval(row)? {
            whole if typed.values => {
                codec::put_value(&whole, value);
                !whole.is_null()
            }
            whole => write_plain(&whole, value),
        },
        None if typed.cells => {
            codec::put_value(&Value::Null, value);
            write_members::<true>(sink, row, true, value)?;
            true
        }
        None if typed.values => {
            let mut packed = Vec::new();
            codec::put_value(&Value::Null, &mut packed);
            write_members::<true>(sink, row, false, &mut packed)?;
            codec::put_value(&Value::Struct(packed.into()), value);
            true
        }
        None => {
            value.push(b'{');
            write_members::<false>(sink, row, true, value)?;
            value.push(b'}');
            true
        }
    };
    if let Some(message) = sink.message.as_ref().filter(|_| has_value && typed.values) {
        codec::put_value(&message.eval(row)?, value);
    }
    let timestamp_ms = timestamp_ms(sink, row)?.or(origin.timestamp_ms);
    let bytes = key.len() + value.len() + headers.iter().map(header_bytes).sum::<usize>();
    check_row(bytes)?;
    work::build(bytes)?;
    out.push(
        Destination::Sink,
        has_key.then_some(&key[..]),
        has_value.then_some(&value[..]),
    );
    out.stamp(timestamp_ms, headers);
    Ok(())
}

fn timestamp_ms(sink: &Sink, row: &[Value<'_>]) -> Result<Option<i64>, Failure> {
    match sink.timestamp.as_ref().map(|it| it.eval(row)).transpose()? {
        None | Some(Value::Null) => Ok(None),
        Some(time) => match time.timestamp()?.div_euclid(1000) {
            ..0 => Err("_timestamp cannot be before 1970".to_owned()),
            millis => Ok(Some(millis)),
        },
    }
}

/// Returns whether there is a key. A compacted topic needs one.
fn write_key(
    sink: &Sink,
    row: &[Value<'_>],
    origin: Origin<'_>,
    (is_updating, is_typed): (bool, bool),
    out: &mut Vec<u8>,
) -> Result<bool, Failure> {
    for expr in &sink.order {
        codec::put_value(&expr.eval(row)?, out);
        check_row(out.len())?;
    }
    let values = match (&sink.key, origin.group) {
        _ if !sink.order.is_empty() => return Ok(true),
        (Some(expr), _) => vec![expr.eval(row)?],
        (None, Some(group)) => Reader(group).values().unwrap_or_default(),
        (None, None) => {
            out.extend_from_slice(origin.key.unwrap_or_default());
            return Ok(origin.key.is_some());
        }
    };
    match &values[..] {
        [] | [Value::Null] if !is_updating => return Ok(false),
        [only] if is_typed => codec::put_value(only, out),
        [Value::Null] => json::write(&Value::Null, out),
        [only] => return Ok(write_plain(only, out)),
        several => json::write_array(several, out),
    }
    Ok(true)
}

/// Writes text and bytes as they are, and anything else as JSON. Returns false for NULL.
pub(super) fn write_plain(value: &Value<'_>, out: &mut Vec<u8>) -> bool {
    match value {
        Value::Null => return false,
        Value::Bytes(bytes, Spelling::Latin1 | Spelling::Base64) if edition::is_faithful() => {
            out.extend_from_slice(bytes);
        }
        Value::Elapsed(length) => return write_plain(&length.plain(), out),
        Value::Moment(time) => out.extend_from_slice(time.to_string().as_bytes()),
        Value::Text(_) | Value::Bytes(..) | Value::Date(_) | Value::Interval(_) => {
            out.extend_from_slice(value.text().as_bytes());
        }
        Value::Timestamp(micros) => crate::values::time::write_iso(*micros, out),
        other => json::write(other, out),
    }
    true
}

#[inline]
fn write_member<const IS_TYPED: bool>(name: &str, value: &Value<'_>, out: &mut Vec<u8>) {
    if IS_TYPED {
        nested::put_name(name, &[], out);
        codec::put_value(value, out);
    } else {
        json::write_name(name, out);
        json::write(value, out);
    }
}

fn write_members<const IS_TYPED: bool>(
    sink: &Sink,
    row: &[Value<'_>],
    keeps_json: bool,
    out: &mut Vec<u8>,
) -> Result<(), Failure> {
    let columns = &sink.columns;
    let named = columns.iter().filter_map(|column| match &column.label {
        Label::Name(name) => Some(name),
        _ => None,
    });
    // A name that an earlier `*` has too gets a suffix.
    let mut taken =
        (columns.len() - named.clone().count() > 1).then(BTreeMap::<String, usize>::new);
    let mut renamed = |name: &str| {
        let count = *taken
            .as_mut()?
            .entry(name.to_owned())
            .and_modify(|count| *count += 1)
            .or_default();
        (count > 0).then(|| format!("{name}_{count}"))
    };
    for column in columns {
        let whole = column.expr.copy(row)?;
        // As where it is read, a name means another case only if the object lacks its own.
        let hides_other_case = |name: &String| {
            !edition::is_strict() || !sink.exact_names.contains(name) && !whole.has_member(name)
        };
        match (&column.label, &whole) {
            (Label::Name(name), value) => write_member::<IS_TYPED>(name, value, out),
            (Label::Star(except), Value::Json(object)) => json::members(object, |name, value| {
                let hides = |one: &String| {
                    one.eq_ignore_ascii_case(name) && (one == name || hides_other_case(one))
                };
                if named.clone().chain(except).any(hides) {
                    return;
                }
                // JSON keeps its digits and its escapes as they are.
                let value = if keeps_json {
                    Value::Json(value.into())
                } else {
                    json::parse(value)
                };
                write_member::<IS_TYPED>(renamed(name).as_deref().unwrap_or(name), &value, out);
            })?,
            (Label::Star(except), Value::Struct(packed)) => {
                for member in nested::members(packed) {
                    // A masked field stays masked when a schema renames it.
                    let hides = |one: &String| {
                        member.likeness(one) != Likeness::None
                            && (member.is_called(one) || hides_other_case(one))
                    };
                    if !named.clone().chain(except).any(hides) {
                        write_member::<IS_TYPED>(
                            renamed(member.name).as_deref().unwrap_or(member.name),
                            &member.value,
                            out,
                        );
                    }
                }
            }
            (Label::Star(_), other) if !other.is_null() => {
                return Err(format!("* takes an object, not {}", other.described()));
            }
            _ => {}
        }
        check_row(out.len())?;
    }
    Ok(())
}

fn headers(object: &Value<'_>) -> Result<Headers, Failure> {
    let mut headers = Vec::new();
    let mut size = 0;
    let mut add = |name: &str, value: Value<'_>| {
        let mut bytes = Vec::new();
        let has_value = write_plain(&value, &mut bytes);
        let header = (name.to_owned(), has_value.then_some(bytes));
        size += header_bytes(&header);
        headers.extend((size <= ROW_BYTES_MAX).then_some(header));
    };
    if matches!(object, Value::Struct(_)) && edition::is_faithful() {
        object.each_member(add);
    } else if !object.is_null() {
        let read = json::members(&object.text(), |name, value| add(name, json::parse(value)));
        read.map_err(|_| format!("_headers takes an object, not {}", object.described()))?;
    }
    check_row(size).map(|()| headers)
}
