//! Turns a row into a record of the result.

use super::emit::Origin;
use super::output::{Headers, header_bytes};
use super::{Destination, Output};
use crate::plan::{Column, Label, Sink};
use crate::values::codec::{self, Reader};
use crate::values::{Failure, Value, json};
use crate::work::{self, ROW_BYTES_MAX, check_row};

pub(super) fn write(
    sink: &Sink,
    row: &[Value<'_>],
    origin: Origin<'_>,
    is_updating: bool,
    (key, value): (&mut Vec<u8>, &mut Vec<u8>),
    out: &mut Output,
) -> Result<(), Failure> {
    key.clear();
    value.clear();
    let has_key = write_key(sink, row, origin, is_updating, key)?;
    let has_value = match &sink.value {
        _ if origin.is_deletion => false,
        Some(expr) => write_plain(&expr.eval(row)?, value),
        None => write_object(&sink.columns, row, value).map(|()| true)?,
    };
    let timestamp_ms = match sink
        .timestamp
        .as_ref()
        .map(|expr| expr.eval(row))
        .transpose()?
    {
        None | Some(Value::Null) => origin.timestamp_ms,
        Some(time) => match time.timestamp()?.div_euclid(1000) {
            ..0 => return Err("_timestamp cannot be before 1970".to_owned()),
            millis => Some(millis),
        },
    };
    let headers = sink.headers.as_ref().map(|expr| headers(&expr.eval(row)?));
    let headers = headers.transpose()?.unwrap_or_default();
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

/// Returns whether there is a key. A compacted topic needs one.
fn write_key(
    sink: &Sink,
    row: &[Value<'_>],
    origin: Origin<'_>,
    is_updating: bool,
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
        [Value::Null] => json::write(&Value::Null, out),
        [only] => return Ok(write_plain(only, out)),
        several => json::write_array(several, out),
    }
    Ok(true)
}

/// Writes text without quotes, and anything else as JSON. Returns false for NULL.
fn write_plain(value: &Value<'_>, out: &mut Vec<u8>) -> bool {
    match value {
        Value::Null => return false,
        Value::Text(_) | Value::Date(_) | Value::Interval(_) => {
            out.extend_from_slice(value.text().as_bytes());
        }
        Value::Timestamp(micros) => crate::values::time::write_iso(*micros, out),
        other => json::write(other, out),
    }
    true
}

fn write_object(columns: &[Column], row: &[Value<'_>], out: &mut Vec<u8>) -> Result<(), Failure> {
    let is_named = |name: &str| {
        let mut labels = columns.iter().map(|column| &column.label);
        labels.any(|label| matches!(label, Label::Name(own) if own.eq_ignore_ascii_case(name)))
    };
    // A name that an earlier `*` has too gets a suffix.
    let mut stars = columns
        .iter()
        .filter(|column| matches!(column.label, Label::Star(_)));
    let mut taken = stars
        .nth(1)
        .map(|_| std::collections::BTreeMap::<String, usize>::new());
    out.push(b'{');
    for column in columns {
        match (&column.label, column.expr.eval(row)?) {
            (Label::Name(name), value) => {
                json::write_name(name, out);
                json::write(&value, out);
            }
            (Label::Star(except), Value::Json(object)) => json::members(&object, |name, value| {
                if is_named(name) || except.iter().any(|one| one.eq_ignore_ascii_case(name)) {
                    return;
                }
                let count = taken.as_mut().map(|taken| {
                    *taken
                        .entry(name.to_owned())
                        .and_modify(|count| *count += 1)
                        .or_default()
                });
                match count {
                    None | Some(0) => json::write_name(name, out),
                    Some(count) => json::write_name(&format!("{name}_{count}"), out),
                }
                json::write_compact(value, out);
            })?,
            _ => {}
        }
        check_row(out.len())?;
    }
    out.push(b'}');
    Ok(())
}

fn headers(object: &Value<'_>) -> Result<Headers, Failure> {
    let (mut headers, mut size) = (Vec::new(), 0);
    if !object.is_null() {
        let read = json::members(&object.text(), |name, value| {
            let mut bytes = Vec::new();
            let has_value = write_plain(&json::parse(value), &mut bytes);
            let header = (name.to_owned(), has_value.then_some(bytes));
            size += header_bytes(&header);
            headers.extend((size <= ROW_BYTES_MAX).then_some(header));
        });
        read.map_err(|_| format!("_headers takes an object, not {}", object.described()))?;
    }
    check_row(size).map(|()| headers)
}
