//! Images of the same index are equal on all cores, also after restarts.

use std::collections::BTreeMap;

use super::{Breach, Rule};
use crate::history::History;

/// Compares the checksums of images.
pub fn check(history: &History) -> Vec<Breach> {
    let mut hashes: BTreeMap<u64, Vec<u32>> = BTreeMap::new();
    for (index, hash) in &history.images {
        hashes.entry(*index).or_default().push(*hash);
    }
    let differ = hashes.into_iter().filter(|(_, hashes)| hashes.len() > 1);
    let reported = differ.map(|(index, hashes)| {
        let what = format!("{} images of index {index}: {hashes:x?}", hashes.len());
        Breach::new(Rule::Metadata, what)
    });
    reported.collect()
}
