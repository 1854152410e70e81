//! What a survey remembers: the newest record of each key, and the records that are replaced.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::BuildHasherDefault;

use crate::key::KeyHasher;

/// Keys are divided into this many classes by their hash. A class is small, so its map grows in a
/// short step, and it fits in memory also if all keys do not.
pub(crate) const CLASSES: usize = 512;
/// An encoded key: its hash, and the number of its record.
const ENTRY_BYTES: usize = 16 + 4;
/// The records of one page of [`ReplacedRecords`], which takes 32 KiB.
const PAGE_RECORDS: usize = 1 << 18;

type Class = HashMap<(u64, u64), i64, BuildHasherDefault<KeyHasher>>;

/// The place of the newest record of each key. A newer record has a higher place.
pub(super) struct NewestKeys {
    classes: Vec<Class>,
    len: usize,
}

fn halves(hash: u128) -> (u64, u64) {
    ((hash >> 64) as u64, ((hash << 64) >> 64) as u64)
}

fn class_of(hash: u128) -> usize {
    (hash >> (128 - CLASSES.ilog2())) as usize
}

impl NewestKeys {
    pub(super) fn new() -> NewestKeys {
        NewestKeys {
            classes: vec![Class::default(); CLASSES],
            len: 0,
        }
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn get(&self, hash: u128) -> Option<i64> {
        let class = self.classes.get(class_of(hash))?;
        class.get(&halves(hash)).copied()
    }

    /// Adds a record. If its key is known, returns the place of the older of the two records.
    pub(super) fn insert(&mut self, hash: u128, place: i64) -> Option<i64> {
        let class = self.classes.get_mut(class_of(hash));
        match class.expect("each hash has a class").entry(halves(hash)) {
            Entry::Vacant(free) => {
                free.insert(place);
                self.len += 1;
                None
            }
            Entry::Occupied(mut known) => {
                let other = *known.get();
                assert!(other != place, "record {place} would replace itself");
                known.insert(other.max(place));
                Some(other.min(place))
            }
        }
    }

    /// Moves the keys of a class to `out`.
    pub(super) fn encode(&mut self, class: usize, out: &mut Vec<u8>) {
        let class = self.classes.get_mut(class).expect("a class");
        self.len -= class.len();
        for ((high, low), place) in class.drain() {
            let number = u32::try_from(place).expect("a survey numbers fewer than 2^32 records");
            out.extend_from_slice(&low.to_le_bytes());
            out.extend_from_slice(&high.to_le_bytes());
            out.extend_from_slice(&number.to_le_bytes());
        }
    }

    /// Frees the memory of a class.
    pub(super) fn forget(&mut self, class: usize) {
        let class = self.classes.get_mut(class).expect("a class");
        self.len -= std::mem::take(class).len();
    }
}

/// The hashes and places that [`NewestKeys::encode`] wrote.
pub(super) fn decode(bytes: &[u8]) -> impl Iterator<Item = (u128, i64)> {
    let entries = bytes.as_chunks::<ENTRY_BYTES>().0.iter();
    entries.map(|[hash @ .., a, b, c, d]| {
        let number = u32::from_le_bytes([*a, *b, *c, *d]);
        (u128::from_le_bytes(*hash), i64::from(number))
    })
}

/// One bit for each record of a log, by its number. Offsets would take far more bits, because a
/// compacted log has long gaps.
#[derive(Default)]
pub(super) struct ReplacedRecords {
    pages: Vec<Vec<u64>>,
}

/// The page, the word in it, and the bit in that.
fn bit_of(number: i64) -> (usize, usize, u64) {
    let number = usize::try_from(number).expect("records are numbered from 0");
    let within = number % PAGE_RECORDS;
    (number / PAGE_RECORDS, within / 64, 1 << (within % 64))
}

impl ReplacedRecords {
    pub(super) fn insert(&mut self, number: i64) {
        let (page, word, bit) = bit_of(number);
        self.pages
            .resize_with(self.pages.len().max(page + 1), Vec::new);
        let page = self.pages.get_mut(page).expect("just added");
        page.resize(PAGE_RECORDS / 64, 0);
        *page.get_mut(word).expect("a whole page") |= bit;
    }

    pub(super) fn contains(&self, number: i64) -> bool {
        let (page, word, bit) = bit_of(number);
        let word = self.pages.get(page).and_then(|page| page.get(word));
        word.is_some_and(|word| word & bit != 0)
    }
}
