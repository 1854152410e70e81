//! Subjects in the paths and answers of a registry's REST API.

use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde_json::Value;

use crate::Reference;

/// All but the unreserved characters of RFC 3986.
const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'_')
    .remove(b'.')
    .remove(b'~');

/// A part of a URL, with percent escapes.
pub fn escaped(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// A part of a URL without its percent escapes. `None` if an escape is broken, or the result is not
/// UTF-8.
pub fn unescaped(text: &str) -> Option<String> {
    let decoded = percent_decode_str(text).decode_utf8().ok()?;
    // The library keeps a broken escape as it is. Each valid one shortens the text by two bytes.
    let is_valid = decoded.len() + 2 * text.matches('%').count() == text.len();
    is_valid.then(|| decoded.into_owned())
}

/// The `:.context:` in front of a subject, or nothing.
pub fn context_of(subject: &str) -> &str {
    let end = subject.strip_prefix(":.").and_then(|rest| rest.find(':'));
    end.map_or("", |end| &subject[..end + 3])
}

/// The subject that a reference in a schema of `referrer` means.
fn referenced(referrer: &str, subject: &str) -> String {
    match context_of(subject) {
        "" => format!("{}{subject}", context_of(referrer)),
        ":.:" => subject[3..].to_owned(),
        _ => subject.to_owned(),
    }
}

/// The references in an answer, with their contexts.
pub fn references(referrer: &str, answer: &Value) -> Vec<Reference> {
    let all: Vec<Reference> =
        serde_json::from_value(answer["references"].clone()).unwrap_or_default();
    let qualified = |one: Reference| Reference {
        subject: referenced(referrer, &one.subject),
        ..one
    };
    all.into_iter().map(qualified).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_stay_names_in_a_url() {
        assert_eq!(escaped("a/b é?%.x"), "a%2Fb%20%C3%A9%3F%25.x");
        assert_eq!(unescaped("a%2fb+%C3%A9%25").unwrap(), "a/b+é%");
        for wrong in ["%", "%4", "%zz", "%+1", "%%41", "%C3", "%é"] {
            assert_eq!(unescaped(wrong), None, "{wrong}");
        }
        for (subject, expected) in [("p", ":.x:p"), (":.y:p", ":.y:p"), (":.:p", "p")] {
            assert_eq!(referenced(":.x:w", subject), expected);
        }
    }
}
