//! Functions of objects and arrays.

use super::{Function, MANY, Outcome, count, strict, with_nulls};
use crate::values::{Failure, Value, json};

pub(super) const TABLE: &[Function] = &[
    with_nulls("json_object", (0, MANY), object),
    with_nulls("json_array list_value", (0, MANY), |a| Ok(list(a))),
    strict("json_array_length array_length", (1, 1), |a| {
        Ok(count(items(&a[0].text())?.len()))
    }),
    strict("list_contains array_contains", (2, 2), |a| {
        let is_it = |item: &str| json::parse(item).order(&a[1]).is_eq();
        Ok(Value::Bool(items(&a[0].text())?.into_iter().any(is_it)))
    }),
    strict("json_extract", (2, 2), |a| extract(&a[0], &a[1])),
    strict("json_extract_string", (2, 2), |a| {
        extract(&a[0], &a[1])?.cast(crate::values::cast::Type::Text)
    }),
    strict("json_valid", (1, 1), |a| {
        Ok(Value::Bool(json::parse_checked(&a[0].text()).is_ok()))
    }),
];

pub(super) fn list(values: &[Value<'_>]) -> Value<'static> {
    let mut out = Vec::new();
    json::write_array(values, &mut out);
    json::built(&out)
}

fn object(args: &[Value<'_>]) -> Outcome {
    let mut out = vec![b'{'];
    for pair in args.chunks(2) {
        let [Value::Text(name), value] = pair else {
            return Err("it takes pairs of a name and a value".to_owned());
        };
        json::write_name(name, &mut out);
        json::write(value, &mut out);
    }
    out.push(b'}');
    Ok(json::built(&out))
}

fn items(text: &str) -> Result<Vec<&str>, Failure> {
    let unfit = || format!("{} is not an array", Value::Text(text.into()).described());
    json::items(text).ok_or_else(unfit)
}

/// Follows a name, an index from 0, or a path such as `$.a[0].b`. Text is read as JSON first.
fn extract(from: &Value<'_>, path: &Value<'_>) -> Outcome {
    let mut value = match from {
        Value::Text(text) => json::parse_checked(text)?,
        other => other.view(),
    };
    let path = path.text();
    let steps: Vec<&str> = match path.strip_prefix('$') {
        Some(steps) => steps
            .split(['.', '[', ']'])
            .filter(|step| !step.is_empty())
            .collect(),
        None => vec![&path],
    };
    for step in steps {
        let Value::Json(text) = &value else {
            return Ok(Value::Null);
        };
        value = match (json::items(text), step.parse::<usize>()) {
            (Some(items), Ok(index)) => items
                .get(index)
                .map_or(Value::Null, |item| json::parse(item)),
            _ => json::member(text, step.trim_matches('"')),
        }
        .into_owned();
    }
    Ok(value.into_owned())
}
