//! Which records a search finds.

use std::borrow::Cow;

use serde_json::Value;
use streambus_operations::range::TimeFilter;
use streambus_proto::records::Record;

use super::codec::{DecodedPart, SchemaCodec};

/// The conditions that a record must all meet.
pub(super) struct Filter {
    pub(super) key: Option<Vec<u8>>,
    pub(super) key_part: Option<Needle>,
    pub(super) value_part: Option<Needle>,
    pub(super) header: Option<String>,
    /// Whether the value of the header may have any case.
    pub(super) ignores_case: bool,
    pub(super) times: TimeFilter,
}

impl Filter {
    /// `decoded` has its key and its value.
    pub(super) fn takes(
        &self,
        record: &Record<'_>,
        decoded: &[Option<DecodedPart>; 2],
        codec: Option<&mut SchemaCodec>,
    ) -> bool {
        let [key_json, value_json] = decoded
            .each_ref()
            .map(|part| part.as_ref()?.json.as_deref().map(str::as_bytes));
        let has = |forms: [Option<&[u8]>; 2], part: Option<&Needle>| {
            part.is_none_or(|part| forms.into_iter().flatten().any(|bytes| part.is_in(bytes)))
        };
        let is_same = |own: &[u8], wanted: &str| {
            own == wanted.as_bytes()
                || self.ignores_case
                    && str::from_utf8(own).is_ok_and(|own| folded(own) == folded(wanted))
        };
        let has_header = |wanted: &String| {
            let (name, value) = wanted
                .split_once('=')
                .map_or((&**wanted, None), |(name, value)| (name, Some(value)));
            let mut named = record
                .headers
                .iter()
                .filter(|one| one.key == name.as_bytes());
            named.any(|one| {
                value.is_none_or(|value| one.value.is_some_and(|own| is_same(own, value)))
            })
        };
        let has_key = |key: &[u8]| {
            let encoded = codec
                .zip(decoded[0].as_ref())
                .and_then(|(codec, like)| codec.sought_key(key, like));
            record
                .key
                .is_some_and(|own| own == key || Some(own) == encoded)
                || key_json.is_some_and(|json| means(json, key))
        };
        self.times.takes(record.timestamp)
            && self.key.as_deref().is_none_or(has_key)
            && has([record.key, key_json], self.key_part.as_ref())
            && has([record.value, value_json], self.value_part.as_ref())
            && self.header.as_ref().is_none_or(has_header)
    }
}

/// Whether a decoded key is the one that was typed: as JSON in any layout, or as a bare string.
fn means(json: &[u8], typed: &[u8]) -> bool {
    serde_json::from_slice::<Value>(json).is_ok_and(|key| {
        key.as_str().map(str::as_bytes) == Some(typed)
            || serde_json::from_slice::<Value>(typed).is_ok_and(|typed| typed == key)
    })
}

/// What a key or a value must contain.
pub(super) enum Needle {
    Bytes(Vec<u8>),
    Text(String),
    /// In lower case.
    AnyCase(String),
}

impl Needle {
    pub(super) fn new(bytes: Vec<u8>, ignores_case: bool) -> Needle {
        match String::from_utf8(bytes) {
            Ok(text) if ignores_case => Needle::AnyCase(folded(&text)),
            Ok(text) => Needle::Text(text),
            Err(other) => Needle::Bytes(other.into_bytes()),
        }
    }

    fn is_in(&self, bytes: &[u8]) -> bool {
        // Binary formats have text between other bytes.
        let in_text = |has: &dyn Fn(&str) -> bool| match str::from_utf8(bytes) {
            Ok(text) => has(text) || (text.contains('\\') && has(&unescaped(text))),
            Err(_) => bytes.utf8_chunks().any(|chunk| has(chunk.valid())),
        };
        match self {
            Needle::Bytes(part) => bytes.windows(part.len()).any(|window| window == part),
            Needle::Text(part) => in_text(&|text| text.contains(part)),
            Needle::AnyCase(part) => in_text(&|text| folded(text).contains(part)),
        }
    }
}

/// Lower case, without the form of sigma that depends on its place in a word, and the second dot
/// that `İ` leaves.
fn folded(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase();
    }
    text.to_lowercase()
        .replace('ς', "σ")
        .replace("i\u{307}", "i")
}

/// The text with the characters that JSON's escapes stand for. Broken escapes stay.
fn unescaped(mut rest: &str) -> String {
    let mut plain = String::with_capacity(rest.len());
    while let Some(at) = rest.find('\\') {
        plain.push_str(&rest[..at]);
        rest = &rest[at..];
        // A character beyond 16 bits takes two escapes.
        let lengths: &[usize] = if rest.starts_with("\\u") {
            &[6, 12]
        } else {
            &[2]
        };
        let read = lengths.iter().find_map(|length| {
            let quoted = format!("\"{}\"", rest.get(..*length)?);
            Some((
                Cow::Owned(serde_json::from_str::<String>(&quoted).ok()?),
                *length,
            ))
        });
        let (letter, length) = read.unwrap_or((Cow::Borrowed("\\"), 1));
        plain.push_str(&letter);
        rest = &rest[length..];
    }
    plain + rest
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_found_however_it_is_spelled() {
        for (bytes, part, ignores_case, expected) in [
            (&br#"{"n":"M\u00fcller"}"#[..], "Müller", false, true),
            (br"M\u00FCller", "MÜLLER", true, true),
            (br"M\u00fcller", "müller", false, false),
            (br"M\u00fcller", r"\u00fc", false, true),
            (br"M\\u00fcller", "ü", false, false),
            (br"a\/b \ud83d\ude00", "a/b 😀", false, true),
            (b"\xffLamp\xfe", "lamp", true, true),
            (b"\xff", "\u{fffd}", false, false),
            ("ΟΣΟ".as_bytes(), "ΟΣ", true, true),
            ("İstanbul".as_bytes(), "istanbul", true, true),
            (b"", "", false, true),
        ] {
            assert_eq!(
                Needle::new(part.into(), ignores_case).is_in(bytes),
                expected,
                "{part}"
            );
        }
    }

    #[test]
    fn escapes_are_read_as_a_parser_of_json_reads_them() {
        let pieces = ["\\", "u", "\\u00e9", "\\ud83d", "\\ude00", "é", "n", "00"];
        for number in 0..8_usize.pow(4) {
            let text = [0, 3, 6, 9]
                .map(|shift| pieces[(number >> shift) % 8])
                .concat();
            let found = unescaped(&text);
            let parsed = serde_json::from_str::<String>(&format!("\"{text}\""));
            assert!(parsed.ok().is_none_or(|it| it == found), "{text}");
        }
    }
}
