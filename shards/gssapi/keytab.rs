//! Splits a keytab into its entries. The library reads the keys. It would take a file that is half
//! written for one with fewer keys.

use std::collections::BTreeSet;
use std::fmt;

const VERSION: [u8; 2] = [5, 2];

/// What is wrong with a keytab. The message follows the name of its file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum KeytabError {
    /// It has another format.
    #[error("is no keytab; write one with `ktadd` of kadmin, or with ktpass")]
    OtherFormat,
    /// An entry ends too early.
    #[error("is cut or damaged; copy it again")]
    Damaged,
    /// It lacks this principal, and has these.
    #[error("has no key of {0:?}, only of {1:?}; add one with `ktadd` of kadmin")]
    NoKey(String, BTreeSet<String>),
}

/// At least one key, each with its principal.
#[derive(Clone)]
pub struct Keytab(Vec<(String, Vec<u8>)>);

/// Shows no key.
impl fmt::Debug for Keytab {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.principals().fmt(f)
    }
}

fn count(rest: &mut &[u8]) -> Option<usize> {
    Some(u16::from_be_bytes(*rest.split_off(..2)?.first_chunk()?).into())
}

fn text(rest: &mut &[u8]) -> Option<String> {
    let length = count(rest)?;
    Some(String::from_utf8_lossy(rest.split_off(..length)?).into_owned())
}

fn principal(mut entry: &[u8]) -> Option<String> {
    let components = count(&mut entry)?;
    let realm = text(&mut entry)?;
    let components: Option<Vec<_>> = (0..components).map(|_| text(&mut entry)).collect();
    Some(format!("{}@{realm}", components?.join("/")))
}

fn entries(mut rest: &[u8]) -> Option<Vec<(String, Vec<u8>)>> {
    let mut all = Vec::new();
    while !rest.is_empty() {
        let length = i32::from_be_bytes(*rest.first_chunk()?);
        let entry = rest.split_off(..4 + length.unsigned_abs() as usize)?;
        match length {
            // The place of a removed key.
            ..0 => {}
            0 => break,
            1.. => all.push((principal(&entry[4..])?, entry.to_vec())),
        }
    }
    Some(all).filter(|all| !all.is_empty())
}

impl Keytab {
    /// Reads the content of a file.
    ///
    /// # Errors
    /// What is wrong with it.
    pub fn parse(bytes: &[u8]) -> Result<Keytab, KeytabError> {
        let rest = bytes
            .strip_prefix(&VERSION)
            .ok_or(KeytabError::OtherFormat)?;
        entries(rest).map(Keytab).ok_or(KeytabError::Damaged)
    }

    /// The content of a file with these keys.
    pub fn to_bytes(&self) -> Vec<u8> {
        let entries = self.0.iter().flat_map(|(_, entry)| entry);
        VERSION.iter().chain(entries).copied().collect()
    }

    /// Whose keys it has, as `name/instance@REALM`.
    pub fn principals(&self) -> BTreeSet<String> {
        self.0.iter().map(|(name, _)| name.clone()).collect()
    }

    /// The principal of its first key.
    pub fn first_principal(&self) -> &str {
        &self.0[0].0
    }

    /// Only the keys of a service, on any host and in any realm.
    ///
    /// # Errors
    /// [`KeytabError::NoKey`].
    pub fn of_service(&self, service: &str) -> Result<Keytab, KeytabError> {
        let is_wanted = |name: &str| name.split(['/', '@']).next() == Some(service);
        self.only(&format!("{service}/HOST"), is_wanted)
    }

    /// Only the keys of a principal, or else of the first one. The realm may be left out.
    ///
    /// # Errors
    /// [`KeytabError::NoKey`].
    pub fn of_client(&self, principal: Option<&str>) -> Result<Keytab, KeytabError> {
        let wanted = principal.unwrap_or(self.first_principal());
        self.only(wanted, |name| {
            name == wanted || name.split('@').next() == Some(wanted)
        })
    }

    fn only(&self, wanted: &str, is_wanted: impl Fn(&str) -> bool) -> Result<Keytab, KeytabError> {
        let mut kept = self.clone();
        kept.0.retain(|(name, _)| is_wanted(name));
        if kept.0.is_empty() {
            return Err(KeytabError::NoKey(wanted.to_owned(), self.principals()));
        }
        Ok(kept)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KAFKA: &[u8] = b"\0\0\0\x13\0\x02\0\x01R\0\x05kafka\0\x01hhush";
    const HOLE: &[u8] = b"\xff\xff\xff\xfe\0\0";
    const ANN: &[u8] = b"\0\0\0\x0e\0\x01\0\x01R\0\x03annhush";

    #[test]
    fn only_the_wanted_keys_are_kept_and_none_is_shown() {
        let all = Keytab::parse(&[&VERSION, KAFKA, HOLE, ANN].concat()).unwrap();
        assert_eq!(format!("{all:?}"), r#"{"ann@R", "kafka/h@R"}"#);
        for (kept, expected) in [
            (all.of_service("kafka"), Some(KAFKA)),
            (all.of_service("kaf"), None),
            (all.of_client(None), Some(KAFKA)),
            (all.of_client(Some("ann")), Some(ANN)),
            (all.of_client(Some("ann@R")), Some(ANN)),
            (all.of_client(Some("ann@S")), None),
        ] {
            let expected = expected.map(|entry| [&VERSION, entry].concat());
            assert_eq!(kept.ok().map(|it| it.to_bytes()), expected);
        }
    }

    #[test]
    fn a_file_that_ends_within_an_entry_is_refused() {
        for length in 1..ANN.len() {
            let cut = Keytab::parse(&[&VERSION, KAFKA, &ANN[..length]].concat());
            assert_eq!(cut.unwrap_err(), KeytabError::Damaged, "{length}");
        }
    }

    #[test]
    fn any_bytes_are_refused_or_written_as_they_were_read() {
        let sound = [&VERSION, KAFKA, HOLE, ANN].concat();
        streambus_shards::sim::mutated(&[sound], |bytes| {
            if let Ok(keytab) = Keytab::parse(bytes) {
                assert_eq!(Keytab::parse(&keytab.to_bytes()).unwrap().0, keytab.0);
            }
        });
    }
}
