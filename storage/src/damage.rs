//! The known damage in a lane's tables.

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::PathBuf;

/// The most damaged places that are remembered. More would not help: with this many, whole tables
/// are damaged.
const PLACES_MAX: usize = 1_024;

/// A damaged place in a table. Reads of it fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Damage {
    /// The table.
    pub file: PathBuf,
    /// The position of the damaged block or footer.
    pub position: u64,
    /// What is wrong.
    pub what: &'static str,
}

/// The damaged places, by table and position. Each is reported once, until it can be verified
/// again.
#[derive(Debug, Default)]
pub(crate) struct KnownDamage {
    places: BTreeMap<(u64, u64), &'static str>,
}

impl KnownDamage {
    /// Remembers a damaged place. Returns whether it is new.
    pub(crate) fn note(&mut self, table: u64, position: u64, what: &'static str) -> bool {
        let known = self.places.contains_key(&(table, position));
        if known || self.places.len() >= PLACES_MAX {
            return false;
        }
        self.places.insert((table, position), what);
        true
    }

    /// Forgets the places in a range that was verified. Returns their number.
    pub(crate) fn clear(&mut self, table: u64, verified: &Range<u64>) -> usize {
        let before = self.places.len();
        self.places
            .retain(|(id, position), _| *id != table || !verified.contains(position));
        before - self.places.len()
    }

    /// Forgets the places in deleted tables.
    pub(crate) fn retain_tables(&mut self, is_there: impl Fn(u64) -> bool) {
        self.places.retain(|(table, _), _| is_there(*table));
    }

    /// The tables and positions of all places.
    pub(crate) fn places(&self) -> impl Iterator<Item = (u64, u64)> {
        self.places.keys().copied()
    }

    pub(crate) fn len(&self) -> usize {
        self.places.len()
    }

    /// The first place in the order of tables and positions.
    pub(crate) fn first(&self) -> Option<(u64, u64, &'static str)> {
        let ((table, position), what) = self.places.first_key_value()?;
        Some((*table, *position, what))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_place_is_news_once_until_it_verifies() {
        // Proves that a place is new once, the order of places, which reads clear a place, and the
        // limit.
        let mut known = KnownDamage::default();
        assert!(known.note(7, 4096, "late"));
        assert!(known.note(3, 8192, "first"));
        assert!(!known.note(7, 4096, "late"), "known");
        assert_eq!(known.first(), Some((3, 8192, "first")));
        assert_eq!(known.clear(3, &(0..8192)), 0, "it lies behind");
        assert_eq!(known.clear(7, &(8192..16_384)), 0, "it lies before");
        assert_eq!(known.clear(7, &(0..8192)), 1);
        assert!(known.note(7, 4096, "again"));
        known.retain_tables(|table| table == 7);
        assert_eq!(known.first(), Some((7, 4096, "again")));
        for position in 0..10_000 {
            known.note(9, position, "ruins");
        }
        assert_eq!(known.len(), PLACES_MAX);
    }
}
