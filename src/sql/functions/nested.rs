//! Functions of objects and arrays.

use super::{Function, MANY, Outcome, count, strict, with_nulls};
use crate::values::cast::Type;
use crate::values::{Failure, Value, codec, edition, json, nested};

pub(super) const TABLE: &[Function] = &[
    with_nulls("json_object", (0, MANY), object),
    with_nulls("json_array list_value", (0, MANY), |a| {
        Ok(in_edition(nested::list(a)))
    }),
    strict("json_array_length array_length", (1, 1), |a| {
        Ok(count(items(&a[0], |_| ())?))
    }),
    strict("list_contains array_contains", (2, 2), |a| {
        let is_it = |item: Value<'_>| match item {
            Value::Moment(_) | Value::Bytes(..) | Value::Timestamp(_) | Value::Date(_) => {
                item.compare(&a[1]).is_ok_and(std::cmp::Ordering::is_eq)
            }
            _ if edition::is_typed() && (item.is_number() || a[1].is_number()) => {
                item.compare(&a[1]).is_ok_and(std::cmp::Ordering::is_eq)
            }
            _ => item.order(&a[1]).is_eq(),
        };
        let mut is_found = false;
        items(&a[0], |item| is_found = is_found || is_it(item))?;
        Ok(Value::Bool(is_found))
    }),
    strict("json_extract", (2, 2), |a| extract(&a[0], &a[1], false)),
    strict("json_extract_string", (2, 2), |a| {
        extract(&a[0], &a[1], true)
    }),
    strict("json_valid", (1, 1), |a| {
        Ok(Value::Bool(json::parse_checked(&a[0].text()).is_ok()))
    }),
];

fn object(args: &[Value<'_>]) -> Outcome {
    let mut out = Vec::new();
    codec::put_value(&Value::Null, &mut out);
    for pair in args.chunks(2) {
        let [Value::Text(name), value] = pair else {
            return Err("it takes pairs of a name and a value".to_owned());
        };
        nested::put_name(name, &[], &mut out);
        codec::put_value(value, &mut out);
    }
    Ok(in_edition(Value::Struct(out.into())))
}

/// Plan version 1 has lists and objects only as JSON.
fn in_edition(packed: Value<'static>) -> Value<'static> {
    if edition::is_typed() {
        packed
    } else {
        Value::Json(packed.text().into_owned().into())
    }
}

fn items(list: &Value<'_>, visit: impl FnMut(Value<'_>)) -> Result<usize, Failure> {
    let count = match list {
        Value::Text(text) => Value::Json((**text).into()).each_item(visit),
        other => other.each_item(visit),
    };
    count.ok_or_else(|| format!("{} is not an array", list.described()))
}

/// Follows a name, an index from 0, or a path such as `$.a[0].b`. Text is read as JSON first. A
/// path with `*` gives the list of all that it finds.
fn extract(from: &Value<'_>, path: &Value<'_>, as_text: bool) -> Outcome {
    let value = match from {
        Value::Text(text) => json::parse_checked(text)?,
        other => other.view(),
    };
    let path = path.text();
    let mut found = Vec::new();
    let steps = match steps(&path) {
        Some(steps) => steps,
        None if edition::is_typed() => {
            return Err(format!(
                "the path {path:.80?} is not supported; use .name, .\"name\", [0], [-1] and [*]"
            ));
        }
        None => return Ok(Value::Null),
    };
    follow(&value, &steps, as_text, &mut found)?;
    if steps.contains(&None) {
        return Ok(in_edition(Value::List(found.into())));
    }
    Ok(nested::items(&found)
        .next()
        .unwrap_or_default()
        .into_owned())
}

/// The names and indexes of a path. `None` stands for all parts.
fn steps(path: &str) -> Option<Vec<Option<&str>>> {
    /// No value is nested deeper.
    const STEPS_MAX: usize = 256;
    let Some(mut rest) = path.strip_prefix('$') else {
        return Some(vec![Some(path)]);
    };
    let mut steps = Vec::new();
    while !rest.is_empty() && steps.len() < STEPS_MAX {
        let (step, after) = match rest.as_bytes() {
            [b'.', b'"', ..] => rest[2..].split_once('"')?,
            [b'[', b'"', ..] => rest[2..].split_once("\"]")?,
            [b'[', b'\'', ..] => rest[2..].split_once("']")?,
            [b'[', ..] => rest[1..]
                .trim_start_matches('#')
                .split_once(']')
                .filter(|it| !it.0.contains([':', '?', ',']))?,
            [b'.', b'[', ..] => {
                rest = &rest[1..];
                continue;
            }
            _ => {
                let name = rest.strip_prefix('.').unwrap_or(rest);
                Some(name.split_at(name.find(['.', '[']).unwrap_or(name.len())))
                    .filter(|it| !matches!(it.0, "" | "**"))?
            }
        };
        steps.push((step != "*" || rest.as_bytes().get(1) == Some(&b'"')).then_some(step));
        rest = after;
    }
    rest.is_empty().then_some(steps)
}

/// Packs each value that the steps lead to.
fn follow(
    value: &Value<'_>,
    steps: &[Option<&str>],
    as_text: bool,
    found: &mut Vec<u8>,
) -> Result<(), Failure> {
    let Some((step, rest)) = steps.split_first() else {
        codec::put_value(
            &if as_text {
                value.view().cast(Type::Text)?
            } else {
                value.view()
            },
            found,
        );
        return Ok(());
    };
    crate::work::read(value.text_bytes())?;
    let Some(step) = *step else {
        let mut done = Ok(());
        let mut visit = |part: Value<'_>| {
            if done.is_ok() {
                done = follow(&part, rest, as_text, found);
            }
        };
        value.each_item(&mut visit);
        value.each_member(|_, part| visit(part));
        return done;
    };
    let (part, mut exists) = match step
        .parse::<i32>()
        .ok()
        .and_then(|index| Some((index, value.length()?)))
    {
        Some((index, length)) => {
            let place = i64::from(index) + i64::from(index >= 0);
            (
                value.get(&Value::Int(place)),
                place.unsigned_abs() <= length as u64,
            )
        }
        None => (value.get(&Value::Text(step.into())), false),
    };
    if part.is_null() {
        value.each_member(|name, _| exists |= name == step);
    }
    if exists || !part.is_null() {
        follow(&part, rest, as_text, found)?;
    }
    Ok(())
}
