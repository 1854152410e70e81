//! The filter of a view.

use streambus_proto::records::{Header, Record};

use super::index::{Column, Probe};
use super::text::{FilterError, FilterText, HEADER, HEADER_VALUES, KEY_PREFIXES, KEYS, entries};

/// Sorted byte strings without repeats.
type Entries = Vec<Box<[u8]>>;

/// Selects the records of a view.
///
/// A record matches if its key is listed or has a listed prefix, and if one of its headers has the
/// listed name and a listed value. A part that is not set does not restrict. Null matches nothing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    keys: Entries,
    /// None of these begins with another. So only the last one that sorts before a key can match.
    prefixes: Entries,
    /// The name of the header, and its values.
    header: Option<(Box<[u8]>, Entries)>,
    /// Each record that matches is found by one of these.
    probes: Vec<Probe>,
}

impl Filter {
    /// Reads the settings of a view.
    ///
    /// # Errors
    /// If they are malformed, exceed a limit, or restrict nothing. A list without entries is an
    /// error too, so that removing the last key does not show all keys.
    pub fn parse(text: FilterText<'_>) -> Result<Filter, FilterError> {
        let list = |setting, text: Option<&str>| match text {
            Some(text) => entries(setting, text),
            None => Ok(Entries::new()),
        };
        let keys = list(KEYS, text.keys)?;
        let mut prefixes = list(KEY_PREFIXES, text.key_prefixes)?;
        prefixes.dedup_by(|longer, shorter| longer.starts_with(shorter));
        let mut names = list(HEADER, text.header)?;
        let values = list(HEADER_VALUES, text.header_values)?;
        if names.len() > 1 {
            return Err(FilterError::SeveralHeaders);
        }
        if names.is_empty() != values.is_empty() {
            return Err(FilterError::HalfOfHeader);
        }
        let header = names.pop().map(|name| (name, values));
        let mut probes = Vec::new();
        if !keys.is_empty() {
            probes.push(Probe::new(Column::Key, keys.iter().map(AsRef::as_ref)));
        }
        if let Some(shortest) = prefixes.iter().map(|prefix| prefix.len()).min() {
            let starts = prefixes.iter().map(|prefix| &prefix[..shortest]);
            probes.push(Probe::new(Column::KeyStart(shortest), starts));
        }
        if probes.is_empty() {
            let (name, values) = header.as_ref().ok_or(FilterError::Missing)?;
            let column = Column::Header(name.clone().into());
            probes.push(Probe::new(column, values.iter().map(AsRef::as_ref)));
        }
        Ok(Filter {
            keys,
            prefixes,
            header,
            probes,
        })
    }

    /// Whether the view shows this record.
    pub fn matches(&self, record: &Record<'_>) -> bool {
        self.matches_key(record.key) && self.matches_headers(record.headers.iter())
    }

    /// Whether the view may show a record with this key. Its headers must match too.
    pub fn matches_key(&self, key: Option<&[u8]>) -> bool {
        if self.keys.is_empty() && self.prefixes.is_empty() {
            return true;
        }
        let Some(key) = key else {
            return false;
        };
        contains(&self.keys, key)
            || last_up_to(&self.prefixes, key).is_some_and(|prefix| key.starts_with(prefix))
    }

    /// Whether the view may show a record with these headers. Its key must match too.
    pub fn matches_headers<'h>(&self, headers: impl IntoIterator<Item = Header<'h>>) -> bool {
        let Some((name, values)) = &self.header else {
            return true;
        };
        let mut named = headers.into_iter().filter(|header| *header.key == **name);
        named.any(|header| header.value.is_some_and(|value| contains(values, value)))
    }

    /// Whether a match depends on the headers of a record.
    pub fn has_header(&self) -> bool {
        self.header.is_some()
    }

    /// The listed keys, sorted.
    pub fn keys(&self) -> impl Iterator<Item = &[u8]> {
        self.keys.iter().map(AsRef::as_ref)
    }

    /// Whether no other keys than the listed ones can match.
    pub fn has_only_keys(&self) -> bool {
        !self.keys.is_empty() && self.prefixes.is_empty()
    }

    pub(super) fn probes(&self) -> &[Probe] {
        &self.probes
    }
}

fn contains(entries: &[Box<[u8]>], bytes: &[u8]) -> bool {
    last_up_to(entries, bytes) == Some(bytes)
}

/// The last entry that does not sort after `bytes`.
fn last_up_to<'e>(entries: &'e [Box<[u8]>], bytes: &[u8]) -> Option<&'e [u8]> {
    let after = entries.partition_point(|entry| **entry <= *bytes);
    entries[..after].last().map(AsRef::as_ref)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(
        [keys, key_prefixes, header, header_values]: [Option<&str>; 4],
    ) -> Result<Filter, FilterError> {
        Filter::parse(FilterText {
            keys,
            key_prefixes,
            header,
            header_values,
        })
    }

    #[test]
    fn settings_that_restrict_nothing_or_too_little_are_refused() {
        let cases = [
            ([None, None, None, None], FilterError::Missing),
            ([None, None, Some("h"), None], FilterError::HalfOfHeader),
            (
                [Some("k"), None, None, Some("v")],
                FilterError::HalfOfHeader,
            ),
            (
                [None, None, Some("h,v"), Some("v")],
                FilterError::SeveralHeaders,
            ),
            (
                [Some(""), None, Some("h"), Some("v")],
                FilterError::Empty(KEYS),
            ),
            (
                [None, Some(","), None, None],
                FilterError::Empty(KEY_PREFIXES),
            ),
        ];
        for (text, error) in cases {
            assert_eq!(parse(text), Err(error), "{text:?}");
        }
    }

    #[test]
    fn any_header_of_the_name_matches_and_null_never_does() {
        let filter = parse([None, None, Some("venue"), Some("XNAS,XNYS")]).unwrap();
        let header = |key: &'static str, value: Option<&'static str>| Header {
            key: key.as_bytes(),
            value: value.map(str::as_bytes),
        };
        let other = header("venue", Some("XLON"));
        assert!(filter.matches_key(None));
        assert!(filter.matches_headers([other, header("venue", Some("XNYS")), other]));
        assert!(!filter.matches_headers([other, header("venue", None)]));
        assert!(!filter.matches_headers([header("Venue", Some("XNYS"))]));
        assert!(!filter.matches_headers([]));
        let filter = parse([None, Some("A"), None, None]).unwrap();
        assert!(!filter.matches_key(None) && filter.matches_headers([]));
    }

    #[test]
    fn keys_and_prefixes_match_as_a_plain_search_does() {
        for seed in 0..500 {
            let mut random = fastrand::Rng::with_seed(seed);
            let mut words = |count| -> Vec<String> {
                let word = |_| {
                    (0..random.usize(1..5))
                        .map(|_| random.char('a'..='c'))
                        .collect()
                };
                (0..count).map(word).collect()
            };
            let keys = words(3);
            let prefixes = words(4);
            let lists = [keys.join(","), prefixes.join(",")];
            let filter = parse([Some(&lists[0]), Some(&lists[1]), None, None]).unwrap();
            for key in words(40) {
                let expected = keys.contains(&key) || prefixes.iter().any(|it| key.starts_with(it));
                let found = filter.matches_key(Some(key.as_bytes()));
                assert_eq!(found, expected, "seed {seed}: {key} in {lists:?}");
            }
        }
    }
}
