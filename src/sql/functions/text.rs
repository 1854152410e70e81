//! Functions of text. Positions count characters from 1.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use data_encoding::HEXLOWER;
use md5::{Digest, Md5};

use super::{Function, MANY, Outcome, count, size, strict, with_nulls};
use crate::expr::check_length;
use crate::values::{Value, json};

pub(super) const TABLE: &[Function] = &[
    strict("length len char_length", (1, 1), |a| Ok(length(&a[0]))),
    strict("strlen", (1, 1), |a| Ok(count(a[0].text().len()))),
    strict("lower lcase", (1, 1), |a| {
        Ok(recase(&a[0], char::to_lowercase))
    }),
    strict("upper ucase", (1, 1), |a| {
        Ok(recase(&a[0], char::to_uppercase))
    }),
    strict("trim", (1, 2), |a| Ok(trim(a, true, true))),
    strict("ltrim", (1, 2), |a| Ok(trim(a, true, false))),
    strict("rtrim", (1, 2), |a| Ok(trim(a, false, true))),
    strict("substring substr", (2, 3), substring),
    strict("left", (2, 2), |a| end(a, true)),
    strict("right", (2, 2), |a| end(a, false)),
    strict("lpad", (3, 3), |a| pad(a, true)),
    strict("rpad", (3, 3), |a| pad(a, false)),
    strict("repeat", (2, 2), repeat),
    strict("replace", (3, 3), replace),
    strict("reverse", (1, 1), |a| {
        Ok(a[0].text().chars().rev().collect::<String>().into())
    }),
    strict("contains", (2, 2), |a| {
        Ok(Value::Bool(a[0].text().contains(&*a[1].text())))
    }),
    strict("starts_with prefix", (2, 2), |a| {
        Ok(Value::Bool(a[0].text().starts_with(&*a[1].text())))
    }),
    strict("ends_with suffix", (2, 2), |a| {
        Ok(Value::Bool(a[0].text().ends_with(&*a[1].text())))
    }),
    strict("strpos instr", (2, 2), |a| {
        Ok(position(&a[0].text(), &a[1].text()))
    }),
    strict("split_part", (3, 3), split_part),
    strict("string_split split", (2, 2), |a| {
        split(&a[0].text(), &a[1].text())
    }),
    strict("||", (2, 2), |a| join(a, "")),
    with_nulls("concat", (1, MANY), |a| join(a, "")),
    with_nulls("concat_ws", (2, MANY), |a| match &a[0] {
        Value::Null => Ok(Value::Null),
        separator => join(&a[1..], &separator.text()),
    }),
    strict("md5", (1, 1), |a| {
        Ok(HEXLOWER.encode(&Md5::digest(bytes(&a[0]))).into())
    }),
    strict("to_base64", (1, 1), |a| {
        Ok(STANDARD.encode(bytes(&a[0])).into())
    }),
    strict("from_base64", (1, 1), |a| {
        let bytes = STANDARD.decode(a[0].text().as_bytes()).ok();
        let text = bytes.and_then(|bytes| String::from_utf8(bytes).ok());
        let unfit = || format!("{} is not the base64 of a text", a[0].described());
        text.map(Value::from).ok_or_else(unfit)
    }),
];

fn bytes(value: &Value<'_>) -> Vec<u8> {
    match value {
        Value::Bytes(bytes, _) => bytes.to_vec(),
        other => other.text().into_owned().into_bytes(),
    }
}

fn length(value: &Value<'_>) -> Value<'static> {
    if let Value::Bytes(bytes, _) = value {
        return count(bytes.len());
    }
    count(
        value
            .length()
            .unwrap_or_else(|| value.text().chars().count()),
    )
}

/// Each character stays one character, as in DuckDB.
fn recase<I: Iterator<Item = char>>(value: &Value<'_>, map: fn(char) -> I) -> Value<'static> {
    let one = |old: char| {
        let mut new = map(old);
        match (new.next(), new.next()) {
            (Some(new), None) => new,
            (Some('S'), _) if old == 'ß' => 'ẞ',
            (Some('i'), _) => 'i',
            _ => old,
        }
    };
    value.text().chars().map(one).collect::<String>().into()
}

fn trim(args: &[Value<'_>], front: bool, back: bool) -> Value<'static> {
    let text = args[0].text();
    let mut set: Vec<char> = args
        .get(1)
        .map_or(vec![' '], |set| set.text().chars().collect());
    set.sort_unstable();
    let is_in = |c: char| set.binary_search(&c).is_ok();
    let rest = if front {
        text.trim_start_matches(is_in)
    } else {
        &text
    };
    let rest = if back {
        rest.trim_end_matches(is_in)
    } else {
        rest
    };
    rest.to_owned().into()
}

fn slice(text: &str, from: usize, to: usize) -> Value<'static> {
    text.chars().take(to).skip(from).collect::<String>().into()
}

fn substring(args: &[Value<'_>]) -> Outcome {
    let text = args[0].text();
    let start = match args[1].integer()? {
        start if start < 0 => count(text.chars().count()).integer()? + start,
        start => start - 1,
    };
    let other = args.get(2).map(Value::integer).transpose()?;
    let other = other.map_or(i64::MAX, |length| start.saturating_add(length));
    Ok(slice(&text, size(start.min(other)), size(start.max(other))))
}

fn end(args: &[Value<'_>], is_left: bool) -> Outcome {
    let text = args[0].text();
    let wanted = args[1].integer()?;
    let all = text.chars().count();
    let kept = if wanted < 0 {
        all.saturating_sub(size(wanted.saturating_neg()))
    } else {
        size(wanted).min(all)
    };
    Ok(if is_left {
        slice(&text, 0, kept)
    } else {
        slice(&text, all - kept, all)
    })
}

fn pad(args: &[Value<'_>], is_left: bool) -> Outcome {
    let text = args[0].text();
    let width = size(args[1].integer()?);
    let filler = args[2].text();
    check_length(width)?;
    let missing = width.saturating_sub(text.chars().count());
    if missing > 0 && filler.is_empty() {
        return Err("the padding is empty".to_owned());
    }
    let text = text.chars().take(width);
    let filler = filler.chars().cycle().take(missing);
    let padded: String = if is_left {
        filler.chain(text).collect()
    } else {
        text.chain(filler).collect()
    };
    Ok(padded.into())
}

fn repeat(args: &[Value<'_>]) -> Outcome {
    let text = args[0].text();
    let times = size(args[1].integer()?);
    check_length(text.len().saturating_mul(times))?;
    Ok(text.repeat(times).into())
}

fn replace(args: &[Value<'_>]) -> Outcome {
    let text = args[0].text();
    let old = args[1].text();
    let new = args[2].text();
    if old.is_empty() {
        return Ok(text.into_owned().into());
    }
    check_length(text.matches(&*old).count().saturating_mul(new.len()))?;
    Ok(text.replace(&*old, &new).into())
}

fn position(text: &str, part: &str) -> Value<'static> {
    count(
        text.find(part)
            .map_or(0, |at| text[..at].chars().count() + 1),
    )
}

fn parts<'a>(text: &'a str, separator: &str) -> impl Iterator<Item = &'a str> {
    let all = text.split(separator);
    all.filter(|part| !separator.is_empty() || !part.is_empty())
}

fn split_part(args: &[Value<'_>]) -> Outcome {
    let text = args[0].text();
    let place = args[2].integer()?;
    let separator = args[1].text();
    let index = if place < 0 {
        parts(&text, &separator)
            .count()
            .checked_sub(size(place.saturating_neg()))
    } else {
        size(place).checked_sub(1)
    };
    let part = index.and_then(|index| parts(&text, &separator).nth(index));
    Ok(part.unwrap_or("").to_owned().into())
}

fn split(text: &str, separator: &str) -> Outcome {
    let mut out = vec![b'['];
    for part in parts(text, separator) {
        out.extend((out.len() > 1).then_some(b','));
        json::write_string(part, &mut out);
        check_length(out.len())?;
    }
    out.push(b']');
    Ok(json::built(&out))
}

fn join(args: &[Value<'_>], separator: &str) -> Outcome {
    check_length(separator.len() * args.len())?;
    let texts = args.iter().filter(|arg| !arg.is_null()).map(Value::text);
    Ok(texts.collect::<Vec<_>>().join(separator).into())
}
