//! The text of a filter's settings: lists with commas, in which `%XX` stands for any byte.
//!
//! The escape is that of URLs, because shells and properties files leave `%` alone. They would
//! remove a backslash, and the view would silently get another key.

use std::fmt::Write;

/// The setting with the keys that a view shows.
pub const KEYS: &str = "view.keys";
/// The setting with the prefixes of the keys that a view shows.
pub const KEY_PREFIXES: &str = "view.key.prefixes";
/// The setting with the name of the header that a view compares.
pub const HEADER: &str = "view.header";
/// The setting with the values of that header.
pub const HEADER_VALUES: &str = "view.header.values";

/// The longest text of one setting. Old versions of Kafka's requests carry no longer string.
pub const TEXT_BYTES_MAX: usize = 32_767;
/// The most entries of one list.
pub const ENTRIES_MAX: usize = 10_000;
/// The longest key, prefix, name or value.
pub const ENTRY_BYTES_MAX: usize = 1_024;
/// How much of an entry an error repeats.
const SHOWN_CHARS_MAX: usize = 40;

/// The settings of a filter. `None` stands for one that is not set.
#[derive(Clone, Copy, Debug, Default)]
pub struct FilterText<'a> {
    /// The value of [`KEYS`].
    pub keys: Option<&'a str>,
    /// The value of [`KEY_PREFIXES`].
    pub key_prefixes: Option<&'a str>,
    /// The value of [`HEADER`].
    pub header: Option<&'a str>,
    /// The value of [`HEADER_VALUES`].
    pub header_values: Option<&'a str>,
}

/// Why settings are no filter. The message is for the user who gave them.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum FilterError {
    /// No setting is set.
    #[error("a view needs a filter: set {KEYS}, {KEY_PREFIXES}, or {HEADER} and {HEADER_VALUES}")]
    Missing,
    /// Only one of the two settings about the header is set.
    #[error("{HEADER} names one header, and {HEADER_VALUES} lists its values: set both or neither")]
    HalfOfHeader,
    /// The name of the header is a list.
    #[error(
        "{HEADER} takes one name: list the values in {HEADER_VALUES}, and write a comma as %2C"
    )]
    SeveralHeaders,
    /// This setting is set, but has no entry.
    #[error("{0} has no entry: add one, or delete the setting or the view")]
    Empty(&'static str),
    /// A setting exceeds one of the limits.
    #[error(
        "{setting} has {found} {unit}, but the limit is {most}: use prefixes, or several views"
    )]
    TooLarge {
        /// The name of the setting.
        setting: &'static str,
        /// What is counted.
        unit: &'static str,
        /// How many there are.
        found: usize,
        /// How many are allowed.
        most: usize,
    },
    /// An entry has a `%` that begins no escape, or a control character.
    #[error(
        "{setting} cannot have the entry {entry:?}: separate entries by commas, and write other \
         bytes as % and two hex digits, such as %25 for % and %0A for a line break"
    )]
    BadEntry {
        /// The name of the setting.
        setting: &'static str,
        /// The start of the entry.
        entry: String,
    },
}

/// The entries of a setting, sorted and without repeats. There is at least one, and none is empty.
///
/// # Errors
/// If the text is malformed, has no entry, or exceeds a limit.
pub fn entries(setting: &'static str, text: &str) -> Result<Vec<Box<[u8]>>, FilterError> {
    let check = |found, most, unit| {
        if found <= most {
            return Ok(());
        }
        Err(FilterError::TooLarge {
            setting,
            unit,
            found,
            most,
        })
    };
    check(text.len(), TEXT_BYTES_MAX, "bytes")?;
    let mut entries = Vec::new();
    // The text may come from a file with a byte order mark.
    let items = text.split(',').map(|item| item.trim_matches(is_padding));
    for item in items.filter(|item| !item.is_empty()) {
        let entry = unescape(item).ok_or_else(|| FilterError::BadEntry {
            setting,
            entry: item.chars().take(SHOWN_CHARS_MAX).collect(),
        })?;
        check(entry.len(), ENTRY_BYTES_MAX, "bytes in one entry")?;
        entries.push(entry);
    }
    entries.sort_unstable();
    entries.dedup();
    check(entries.len(), ENTRIES_MAX, "entries")?;
    if entries.is_empty() {
        return Err(FilterError::Empty(setting));
    }
    Ok(entries)
}

fn is_padding(one: char) -> bool {
    one.is_whitespace() || one == '\u{feff}'
}

fn unescape(item: &str) -> Option<Box<[u8]>> {
    let mut entry = Vec::with_capacity(item.len());
    let mut rest = item.bytes();
    while let Some(byte) = rest.next() {
        if byte == b'%' {
            let mut digit = || char::from(rest.next()?).to_digit(16);
            let high = digit()?;
            entry.push(u8::try_from(high * 16 + digit()?).ok()?);
        } else if byte.is_ascii_control() {
            return None;
        } else {
            entry.push(byte);
        }
    }
    Some(entry.into())
}

/// Writes a key, a prefix, a name or a value as an entry of a filter's settings.
pub fn escape(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for byte in bytes {
        if byte.is_ascii_graphic() && !b"%,".contains(byte) {
            text.push(char::from(*byte));
        } else {
            write!(text, "%{byte:02X}").expect("a string takes any text");
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_read_as_people_write_it() {
        let cases: [(&str, &[&[u8]]); 6] = [
            ("INIT,ACME", &[b"ACME", b"INIT"]),
            ("\u{feff}ACME , INIT,,ACME,\r\n", &[b"ACME", b"INIT"]),
            ("BRK B", &[b"BRK B"]),
            ("%20a%2cb%25", &[b" a,b%"]),
            ("%00%FF", &[&[0, 255]]),
            ("Zürich", &["Zürich".as_bytes()]),
        ];
        for (text, expected) in cases {
            let found = entries(KEYS, text).unwrap();
            let found: Vec<&[u8]> = found.iter().map(AsRef::as_ref).collect();
            assert_eq!(found, expected, "{text:?}");
        }
        for text in ["50%", "%2", "%+1", "%g0", "%ü", "ACME\nINIT", "a\tb"] {
            let is_refused = matches!(entries(KEYS, text), Err(FilterError::BadEntry { .. }));
            assert!(is_refused, "{text:?}");
        }
        for text in ["", " , ,"] {
            assert_eq!(entries(KEYS, text), Err(FilterError::Empty(KEYS)));
        }
    }

    #[test]
    fn one_more_than_each_limit_is_refused() {
        let letters: Vec<char> = ('a'..='z').chain('A'..='Z').chain('0'..='9').collect();
        let letters = [letters, "!#$&()*+-./:;<=>?@[]^_{|}~".chars().collect()].concat();
        // The shortest names: 7,744 of two letters, and then of three.
        let name = |number: usize| {
            let pair = [number % 88, number / 88 % 88].map(|at| letters[at]);
            String::from_iter(pair) + &"a".repeat(number / 7_744)
        };
        let list = |count| (0..count).map(name).collect::<Vec<_>>().join(",");
        let cases = [
            (list(ENTRIES_MAX), list(ENTRIES_MAX + 1), ENTRIES_MAX),
            ("%00".repeat(1_024), "k".repeat(1_025), ENTRY_BYTES_MAX),
            ("k,".repeat(16_383) + "k", "k,".repeat(16_384), 32_767),
        ];
        for (fits, exceeds, limit) in cases {
            assert!(entries(KEYS, &fits).is_ok(), "{limit}");
            let Err(FilterError::TooLarge { found, most, .. }) = entries(KEYS, &exceeds) else {
                panic!("more than {limit} is accepted");
            };
            assert_eq!((found, most), (limit + 1, limit));
        }
    }

    #[test]
    fn any_bytes_come_back_from_their_escape() {
        for seed in 0..500 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut keys: Vec<Box<[u8]>> = Vec::new();
            for _ in 0..random.usize(1..6) {
                keys.push((0..random.usize(1..9)).map(|_| random.u8(..)).collect());
            }
            let text: Vec<String> = keys.iter().map(|key| escape(key)).collect();
            keys.sort();
            keys.dedup();
            assert_eq!(entries(KEYS, &text.join(", ")), Ok(keys), "seed {seed}");
        }
    }

    #[test]
    fn any_text_is_refused_or_means_what_its_escape_means() {
        let pieces = ["%", ",", " ", "2", "C", "ü", "\n", "%25", "k", "\u{feff}"];
        let mut accepted = 0;
        for seed in 0..3_000 {
            let mut random = fastrand::Rng::with_seed(seed);
            let text: String = (0..random.usize(..9))
                .map(|_| pieces[random.usize(..pieces.len())])
                .collect();
            if let Ok(found) = entries(KEYS, &text) {
                let again: Vec<String> = found.iter().map(|key| escape(key)).collect();
                assert_eq!(entries(KEYS, &again.join(",")), Ok(found), "seed {seed}");
                accepted += 1;
            }
        }
        assert!((500..2_900).contains(&accepted), "{accepted}");
    }
}
