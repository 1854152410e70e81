//! Reads and writes JSON. The reader checks all of a text, but builds only the values asked for.

use std::borrow::Cow;
use std::io::Write;

use streambus_schemas::Spelling;

use super::decimal::Decimal;
use super::{Failure, Value, edition, nested, time};

const DEPTH_MAX: usize = 128;

struct Scanner<'a> {
    text: &'a str,
    at: usize,
    /// Whether the last string had a backslash.
    has_escape: bool,
}

impl<'a> Scanner<'a> {
    fn new(text: &'a str) -> Self {
        Scanner {
            text,
            at: 0,
            has_escape: false,
        }
    }

    #[inline]
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    #[inline]
    fn skip_blanks(&mut self) {
        while matches!(self.peek(), Some(b' ' | b'\n' | b'\r' | b'\t')) {
            self.at += 1;
        }
    }

    #[inline]
    fn take(&mut self, byte: u8) -> bool {
        let is_next = self.peek() == Some(byte);
        self.at += usize::from(is_next);
        is_next
    }

    #[inline]
    fn expect(&mut self, byte: u8) -> Option<()> {
        self.skip_blanks();
        self.take(byte).then_some(())
    }

    /// Passes a string whose first quote has been taken. Returns what is between the quotes.
    #[inline]
    fn string(&mut self) -> Option<&'a str> {
        let bytes = self.text.as_bytes();
        let start = self.at;
        self.has_escape = false;
        loop {
            // Skips eight bytes at a time while none is a quote, a backslash or a control.
            while let Some(word) = bytes.get(self.at..).and_then(<[u8]>::first_chunk) {
                const ONES: u64 = u64::MAX / 255;
                let word = u64::from_le_bytes(*word);
                let below = |word: u64, bound: u64| word.wrapping_sub(ONES * bound) & !word;
                let quotes = word ^ (ONES * 0x22);
                let slashes = word ^ (ONES * 0x5c);
                let found =
                    (below(quotes, 1) | below(slashes, 1) | below(word, 0x20)) & (ONES << 7);
                self.at += found.trailing_zeros() as usize / 8;
                if found != 0 {
                    break;
                }
            }
            match self.peek()? {
                b'"' => break,
                b'\\' => {
                    self.has_escape = true;
                    self.at += match bytes.get(self.at + 1..)? {
                        [b'"' | b'\\' | b'/' | b'b' | b'f' | b'n' | b'r' | b't', ..] => 2,
                        [b'u', hex @ ..] if hex.get(..4)?.iter().all(u8::is_ascii_hexdigit) => 6,
                        _ => return None,
                    };
                }
                0..0x20 => return None,
                _ => self.at += 1,
            }
        }
        self.at += 1;
        self.text.get(start..self.at - 1)
    }

    #[inline]
    fn digits(&mut self) -> Option<()> {
        let start = self.at;
        while matches!(self.peek(), Some(b'0'..=b'9')) {
            self.at += 1;
        }
        (self.at > start).then_some(())
    }

    #[inline]
    fn number(&mut self) -> Option<()> {
        self.take(b'-');
        if !self.take(b'0') {
            self.digits()?;
        }
        if self.take(b'.') {
            self.digits()?;
        }
        if self.take(b'e') || self.take(b'E') {
            self.at += usize::from(matches!(self.peek(), Some(b'+' | b'-')));
            self.digits()?;
        }
        Some(())
    }

    /// Passes one value, and returns its text.
    #[inline]
    fn value(&mut self, depth: usize) -> Option<&'a str> {
        self.skip_blanks();
        let start = self.at;
        match self.peek()? {
            b'"' => {
                self.at += 1;
                self.string()?;
            }
            b'-' | b'0'..=b'9' => self.number()?,
            b'{' | b'[' => self.nested(depth + 1)?,
            _ => {
                let rest = self.text.get(start..)?;
                let mut words = ["null", "true", "false"].into_iter();
                self.at += words.find(|word| rest.starts_with(word))?.len();
            }
        }
        self.text.get(start..self.at)
    }

    fn nested(&mut self, depth: usize) -> Option<()> {
        match self.peek()? {
            _ if depth > DEPTH_MAX => None,
            b'{' => self.object(depth, |_, _| ()),
            _ => self.array(depth, |_| ()),
        }
    }

    #[inline]
    fn object(&mut self, depth: usize, mut visit: impl FnMut(&str, &'a str)) -> Option<()> {
        self.expect(b'{')?;
        if self.expect(b'}').is_some() {
            return Some(());
        }
        loop {
            self.expect(b'"')?;
            let name = self.string()?;
            let has_escape = self.has_escape;
            self.expect(b':')?;
            let value = self.value(depth)?;
            if has_escape {
                visit(&unescape(name), value);
            } else {
                visit(name, value);
            }
            if self.expect(b',').is_none() {
                return self.expect(b'}');
            }
        }
    }

    fn array(&mut self, depth: usize, mut visit: impl FnMut(&'a str)) -> Option<()> {
        self.expect(b'[')?;
        if self.expect(b']').is_some() {
            return Some(());
        }
        loop {
            visit(self.value(depth)?);
            if self.expect(b',').is_none() {
                return self.expect(b']');
            }
        }
    }

    fn end<T>(&mut self, result: Option<T>, what: &str) -> Result<T, Failure> {
        self.skip_blanks();
        let result = result.filter(|_| self.at == self.text.len());
        result.ok_or_else(|| format!("it is not {what}: see byte {}", self.at))
    }
}

/// Visits the name and the text of each member of an object.
#[inline]
pub(crate) fn members<'a>(text: &'a str, visit: impl FnMut(&str, &'a str)) -> Result<(), Failure> {
    let mut scanner = Scanner::new(text);
    let result = scanner.object(0, visit);
    scanner.end(result, "a JSON object")
}

/// Visits the index and the text of each item of an array, and counts them. `None` for anything
/// else.
pub(crate) fn items<'a>(text: &'a str, mut visit: impl FnMut(usize, &'a str)) -> Option<usize> {
    let mut count = 0;
    Scanner::new(text).array(0, |item| {
        visit(count, item);
        count += 1;
    })?;
    Some(count)
}

/// The item at an index from 0, or NULL. `None` if the text is no array.
pub(crate) fn item(text: &str, wanted: usize) -> Option<Value<'_>> {
    let mut found = None;
    items(text, |index, item| {
        found = found.or((index == wanted).then_some(item));
    })?;
    Some(found.map_or(Value::Null, parse))
}

/// The member with this name, or else one whose name differs only in case.
pub(crate) fn member<'a>(text: &'a str, wanted: &str) -> Value<'a> {
    member_text(text, wanted).map_or(Value::Null, parse)
}

/// The text of what [`Value::get`] finds.
pub(crate) fn part_text<'a>(text: &'a str, key: &Value<'_>) -> Option<&'a str> {
    let Value::Int(place) = key else {
        return member_text(text, &key.text());
    };
    let mut all = Vec::new();
    items(text, |_, item| all.push(item))?;
    let steps = usize::try_from(place.unsigned_abs()).ok()?.checked_sub(1)?;
    match place {
        ..0 => all.into_iter().nth_back(steps),
        _ => all.into_iter().nth(steps),
    }
}

fn member_text<'a>(text: &'a str, wanted: &str) -> Option<&'a str> {
    let mut found = None;
    Scanner::new(text).object(0, |name, value| {
        if name == wanted || found.is_none() && name.eq_ignore_ascii_case(wanted) {
            found = Some(value);
        }
    });
    found
}

pub(crate) fn parse_checked(text: &str) -> Result<Value<'_>, Failure> {
    let mut scanner = Scanner::new(text);
    let value = scanner.value(0);
    scanner.end(value, "JSON").map(parse)
}

/// The value of a text that the scanner has passed.
#[inline]
pub(crate) fn parse(text: &str) -> Value<'_> {
    match text.as_bytes() {
        [b'"', inner @ .., b'"'] if inner.contains(&b'\\') => {
            unescape(&text[1..=inner.len()]).into()
        }
        [b'"', .., b'"'] => Value::Text(Cow::Borrowed(&text[1..text.len() - 1])),
        [b'{' | b'[', ..] => Value::Json(text.into()),
        [b't', ..] => Value::Bool(true),
        [b'f', ..] => Value::Bool(false),
        [b'n', ..] => Value::Null,
        _ => text.parse().map_or_else(|_| long_number(text), Value::Int),
    }
}

/// As [`parse`], for a slot of a row. See [`edition::keeps_digits`].
#[inline]
pub(crate) fn parse_field(text: &str) -> Value<'_> {
    match parse(text) {
        Value::Double(_) if edition::keeps_digits() && !is_short(text) => Value::Json(text.into()),
        value => value,
    }
}

/// Whether a number has at most 15 digits and no exponent, so that its double prints the same.
#[inline]
pub(crate) fn is_short(number: &str) -> bool {
    number.len() <= 16 && !number.bytes().any(|it| matches!(it, b'e' | b'E'))
}

/// Whether a [`Value::Json`] is the text of a number from [`parse_field`].
#[inline]
pub(crate) fn is_number(text: &str) -> bool {
    matches!(text.as_bytes(), [b'-' | b'0'..=b'9', ..])
}

fn long_number(text: &str) -> Value<'static> {
    let double = text.parse().ok();
    // A double holds any 15 digits.
    let exact = (text.len() > 16).then(|| Decimal::parse(text)).flatten();
    match (exact, double) {
        (Some(exact), _) if exact.scale == 0 => Value::Decimal(exact),
        (Some(exact), Some(double)) if edition::is_typed() && !prints_as(double, exact) => {
            Value::Decimal(exact)
        }
        _ => double.map_or(Value::Null, Value::Double),
    }
}

/// Writers print a double with the fewest digits that identify it, or with 17.
fn prints_as(double: f64, exact: Decimal) -> bool {
    let exact = exact.shortest();
    exact.fits(15)
        || Decimal::of_double(double) == Some(exact)
        || !exact.fits(16)
            && exact.fits(17)
            && format!("{double:.*}", exact.scale.into()) == exact.to_string()
}

fn unescape(mut text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    while let Some(at) = text.find('\\') {
        out.push_str(&text[..at]);
        text = &text[at..];
        // A character may take two `\u` escapes.
        let units = std::iter::from_fn(|| {
            let (hex, rest) = text.strip_prefix("\\u")?.split_at_checked(4)?;
            text = rest;
            u16::from_str_radix(hex, 16).ok()
        });
        out.extend(char::decode_utf16(units).map(|c| c.unwrap_or(char::REPLACEMENT_CHARACTER)));
        if let Some(rest) = text.strip_prefix('\\') {
            let mut letters = rest.chars();
            out.extend(letters.next().map(|letter| match letter {
                'b' => '\u{8}',
                'f' => '\u{c}',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                other => other,
            }));
            text = letters.as_str();
        }
    }
    out + text
}

/// Writes at least `width` digits.
pub(crate) fn write_digits(mut number: u64, width: usize, out: &mut Vec<u8>) {
    let mut digits = [b'0'; 20];
    let mut start = 20;
    while number > 0 {
        start -= 1;
        digits[start] += (number % 10) as u8;
        number /= 10;
    }
    out.extend_from_slice(&digits[start.min(20 - width)..]);
}

pub(crate) fn write_string(text: &str, out: &mut Vec<u8>) {
    if text
        .bytes()
        .any(|byte| byte < 0x20 || byte == b'"' || byte == b'\\')
    {
        serde_json::to_writer(out, text).expect("a vector takes all bytes");
    } else {
        out.push(b'"');
        out.extend_from_slice(text.as_bytes());
        out.push(b'"');
    }
}

/// Writes valid JSON without the blanks between its tokens, so that a row is one line.
pub(crate) fn write_compact(text: &str, out: &mut Vec<u8>) {
    if !text.starts_with(['{', '[']) {
        return out.extend_from_slice(text.as_bytes());
    }
    let mut is_quoted = false;
    let mut is_escaped = false;
    out.extend(text.bytes().filter(|byte| {
        is_quoted ^= *byte == b'"' && !is_escaped;
        is_escaped = *byte == b'\\' && !is_escaped;
        is_quoted || !byte.is_ascii_whitespace()
    }));
}

/// Writes the name of a member, with a comma unless it is the first.
pub(crate) fn write_name(name: &str, out: &mut Vec<u8>) {
    if out.last() != Some(&b'{') {
        out.push(b',');
    }
    write_string(name, out);
    out.push(b':');
}

pub(crate) fn write(value: &Value<'_>, out: &mut Vec<u8>) {
    match value {
        Value::Null => out.extend_from_slice(b"null"),
        Value::Bool(true) => out.extend_from_slice(b"true"),
        Value::Bool(false) => out.extend_from_slice(b"false"),
        Value::Int(number) => {
            out.extend((*number < 0).then_some(b'-'));
            write_digits(number.unsigned_abs(), 1, out);
        }
        Value::Double(number) if number.is_finite() => {
            serde_json::to_writer(out, number).expect("a vector takes all bytes");
        }
        Value::Double(number) if number.is_nan() => write_string("NaN", out),
        Value::Double(number) if *number > 0.0 => write_string("Infinity", out),
        Value::Double(_) => write_string("-Infinity", out),
        Value::Decimal(number) => write_decimal(*number, out),
        Value::Elapsed(length) => write(&length.plain(), out),
        Value::Moment(time) => match time.count() {
            Some(count) => write(&Value::Int(count), out),
            None => write_string(&time.to_string(), out),
        },
        Value::Bytes(bytes, Spelling::Uuid) => write_string(&Spelling::Latin1.text(bytes), out),
        Value::List(packed) => {
            out.push(b'[');
            for (index, item) in nested::items(packed).enumerate() {
                out.extend((index > 0).then_some(b','));
                write(&item, out);
            }
            out.push(b']');
        }
        Value::Struct(packed) => {
            out.push(b'{');
            for member in nested::members(packed) {
                write_name(member.name, out);
                write(&member.value, out);
            }
            out.push(b'}');
        }
        Value::Timestamp(micros) => {
            out.push(b'"');
            time::write_iso(*micros, out);
            out.push(b'"');
        }
        Value::Text(_) | Value::Bytes(..) | Value::Date(_) | Value::Interval(_) => {
            write_string(&value.text(), out);
        }
        Value::Json(text) => write_compact(text, out),
    }
}

fn write_decimal(number: Decimal, out: &mut Vec<u8>) {
    let (Ok(units), scale @ ..20) = (
        number.units.unsigned_abs().try_into(),
        usize::from(number.scale),
    ) else {
        return write!(out, "{number}").expect("a vector takes all bytes");
    };
    out.extend((number.units < 0).then_some(b'-'));
    write_digits(units, scale + 1, out);
    if scale > 0 {
        out.insert(out.len() - scale, b'.');
    }
}

pub(crate) fn write_array(values: &[Value<'_>], out: &mut Vec<u8>) {
    out.push(b'[');
    for (index, value) in values.iter().enumerate() {
        out.extend((index > 0).then_some(b','));
        write(value, out);
    }
    out.push(b']');
}

/// The value of an object or array that `write` has built.
pub(crate) fn built(bytes: &[u8]) -> Value<'static> {
    Value::Json(String::from_utf8_lossy(bytes).into_owned().into())
}
