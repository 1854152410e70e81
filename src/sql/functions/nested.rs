//! Functions of objects and arrays.

use super::{Function, MANY, Outcome, count, strict, with_nulls};
use crate::values::{Failure, Value, json};

pub(super) const TABLE: &[Function] = &[
    with_nulls("json_object", (0, MANY), object),
    with_nulls("json_array list_value", (0, MANY), |a| Ok(list(a))),
    strict("json_array_length array_length", (1, 1), |a| {
        Ok(count(items(&a[0].text(), |_, _| ())?))
    }),
    strict("list_contains array_contains", (2, 2), |a| {
        let is_it = |item: &str| json::parse(item).order(&a[1]).is_eq();
        let mut is_found = false;
        items(&a[0].text(), |_, item| is_found = is_found || is_it(item))?;
        Ok(Value::Bool(is_found))
    }),
    strict("json_extract", (2, 2), |a| extract(&a[0], &a[1])),
    strict("json_extract_string", (2, 2), |a| {
        extract(&a[0], &a[1])?.cast(crate::values::cast::Type::Text)
    }),
    strict("json_valid", (1, 1), |a| {
        Ok(Value::Bool(json::parse_checked(&a[0].text()).is_ok()))
    }),
];

fn list(values: &[Value<'_>]) -> Value<'static> {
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

fn items<'a>(text: &'a str, visit: impl FnMut(usize, &'a str)) -> Result<usize, Failure> {
    let unfit = || format!("{} is not an array", Value::Text(text.into()).described());
    json::items(text, visit).ok_or_else(unfit)
}

/// Follows a name, an index from 0, or a path such as `$.a[0].b`. Text is read as JSON first.
fn extract(from: &Value<'_>, path: &Value<'_>) -> Outcome {
    let mut value = match from {
        Value::Text(text) => json::parse_checked(text)?,
        other => other.view(),
    };
    let path = path.text();
    let steps = path.strip_prefix('$');
    let name = steps.is_none().then_some(&*path);
    let steps = steps.unwrap_or_default().split(['.', '[', ']']);
    for step in steps.filter(|step| !step.is_empty()).chain(name) {
        let Value::Json(text) = &value else {
            return Ok(Value::Null);
        };
        crate::work::read(text.len())?;
        let item = step.parse().ok().and_then(|index| json::item(text, index));
        value = item
            .unwrap_or_else(|| json::member(text, step.trim_matches('"')))
            .into_owned();
    }
    Ok(value.into_owned())
}
