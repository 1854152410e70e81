//! Subjects in the paths and answers of a registry's REST API.

use std::fmt::Write as _;

use serde_json::Value;

use crate::Reference;

/// A part of a URL, with percent escapes.
pub fn escaped(text: &str) -> String {
    let mut escaped = String::new();
    for byte in text.bytes() {
        if byte.is_ascii_alphanumeric() || b"-_.~".contains(&byte) {
            escaped.push(byte.into());
        } else {
            let _ = write!(escaped, "%{byte:02X}");
        }
    }
    escaped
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
        for (subject, expected) in [("p", ":.x:p"), (":.y:p", ":.y:p"), (":.:p", "p")] {
            assert_eq!(referenced(":.x:w", subject), expected);
        }
    }
}
