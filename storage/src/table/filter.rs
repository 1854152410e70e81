//! Bloom filters for record keys. They show which segments of a partition in a table may contain a
//! key. Without I/O.
//!
//! A part is divided into segments of [`SEGMENT_ENTRIES`] entries of its index. The filter stores
//! each key together with the number of its segment. The page of its bits depends only on the key,
//! so reading one page answers for all segments. So a look-up reads only the segments that may
//! contain the key, about a hundred kilobytes each, or does not read the table at all.
//!
//! The size is chosen so that one of [`FALSE_ONE_IN`] look-ups of absent keys gets a wrong answer
//! for any segment of the filter. This takes log2(100 × segments) probes, and 1.44 bits for each
//! entry and probe: 10 bits for each key in a small part, and 23 in a part of 64 MiB.

use streambus_shards::yield_if_needed;

use super::footer::KeyFilter;

/// The number of index entries in a segment. This is part of the file format.
pub(crate) const SEGMENT_ENTRIES: usize = 4;
/// The largest size of a page. A filter has as few pages as possible, all of the same size.
pub(crate) const PAGE_BYTES: usize = 4096;
/// The size of a page is a multiple of this.
pub(crate) const PAGE_UNIT_BYTES: usize = 64;
/// The most probes of an entry. Enough for half a million segments.
pub(crate) const PROBES_MAX: u32 = 26;

/// One of this many look-ups of absent keys may get a wrong answer.
const FALSE_ONE_IN: u32 = 100;
/// A filter is closed at the end of the segment in which it reaches this many entries of 8 bytes.
const ENTRIES_MAX: usize = 1 << 20;
/// The most memory for complete filters, which are written after the batches of their table.
const WAITING_BYTES_MAX: usize = 32 << 20;

/// The entries between two yields. At about 50 ns each, this takes half a millisecond.
const STEP_ENTRIES: usize = 8 << 10;

/// Stands for the keys of a hole: the batches without records that a repair leaves for lost ones.
/// This is part of the file format.
pub(crate) const HOLE_HASH: u128 = 0;

/// The values of a key that filters use.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FilterKey {
    page: u32,
    bits: u64,
}

impl FilterKey {
    /// Uses the lane's hash of the key. It has a secret, so clients can't choose keys that all fall
    /// into the same page.
    pub(crate) fn new(hash: u128) -> FilterKey {
        let high = (hash >> 64) as u64;
        let low = ((hash << 64) >> 64) as u64;
        FilterKey {
            page: (high >> 32) as u32,
            bits: low,
        }
    }

    /// Combines the key with the number of a segment. The result determines the bits within the
    /// page.
    fn in_segment(self, segment: u32) -> u32 {
        // The finalizer of splitmix64, so that neighbouring segments get unrelated bits.
        let mut mixed = self.bits ^ u64::from(segment).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed >> 32) as u32
    }
}

/// The bits of an entry within a page with `page_bits`.
fn bits_of(entry: u32, probes: u32, page_bits: usize) -> impl Iterator<Item = usize> {
    // An odd step visits all residues before it repeats one.
    let step = entry.wrapping_mul(0x9e37_79b1).rotate_left(16) | 1;
    let probe = move |nth: u32| entry.wrapping_add(nth.wrapping_mul(step));
    (0..probes).map(move |nth| scaled(probe(nth), page_bits))
}

/// The page of a key, among this many pages.
fn page_of(page: u32, pages: usize) -> usize {
    scaled(page, pages)
}

/// Scales `part` from the range below 2^32 to the range below `bound`.
fn scaled(part: u32, bound: usize) -> usize {
    ((u64::from(part) * bound as u64) >> 32) as usize
}

/// The number and the size of the pages of a filter with this many bytes.
pub(crate) fn pages_of(bytes: usize) -> (usize, usize) {
    let pages = bytes.div_ceil(PAGE_BYTES).max(1);
    (pages, bytes / pages)
}

impl KeyFilter {
    /// The position in the table of the page for this key.
    pub(crate) fn page_range(&self, key: FilterKey) -> std::ops::Range<u64> {
        let (pages, bytes) = pages_of(self.bytes as usize);
        let start = self.position + (page_of(key.page, pages) * bytes) as u64;
        start..start + bytes as u64
    }

    /// The segments that may contain the key, the last one first, according to its page.
    pub(crate) fn segments_with(&self, key: FilterKey, page: &[u8]) -> impl Iterator<Item = u32> {
        let page_bits = page.len() * 8;
        let is_set = move |bit: usize| {
            let byte = page.get(bit / 8);
            byte.is_some_and(|byte| byte & (1 << (bit % 8)) != 0)
        };
        let segments = self.first_segment..self.first_segment + self.segments;
        let probes = self.probes;
        segments
            .rev()
            .filter(move |segment| bits_of(key.in_segment(*segment), probes, page_bits).all(is_set))
    }
}

/// A complete filter without a position in the table.
#[derive(Debug)]
pub(crate) struct BuiltFilter {
    /// The number of its part.
    pub(crate) part: usize,
    pub(crate) first_segment: u32,
    pub(crate) segments: u32,
    pub(crate) probes: u32,
    pub(crate) bytes: Vec<u8>,
}

/// Builds the filters of a table while its batches are added.
#[derive(Debug, Default)]
pub(crate) struct FilterBuilder {
    part: usize,
    /// The first segment of the current filter, and the current segment.
    first_segment: u32,
    segment: u32,
    /// The page and the bits of each entry. Those of the current segment begin at `segment_at`.
    entries: Vec<(u32, u32)>,
    segment_at: usize,
    /// Whether some keys of the current segment are unknown. Then it gets no filter.
    spoilt: bool,
    built: Vec<BuiltFilter>,
    built_bytes: usize,
}

impl FilterBuilder {
    /// Sets the part and the segment of the next batches.
    pub(crate) async fn enter(&mut self, part: usize, segment: u32) {
        if (part, segment) == (self.part, self.segment) {
            return;
        }
        let goes_on = part == self.part && segment == self.segment + 1;
        assert!(goes_on || segment == 0, "segments are entered in order");
        self.end_segment().await;
        if !goes_on || self.entries.len() >= ENTRIES_MAX {
            self.close(self.segment + 1).await;
            self.first_segment = segment;
        }
        (self.part, self.segment) = (part, segment);
    }

    /// Adds a key of the current segment.
    pub(crate) fn note(&mut self, key: FilterKey) {
        if self.spoilt {
            return;
        }
        let entry = key.in_segment(self.segment);
        self.entries.push((key.page, entry));
        if self.entries.len() >= 2 * ENTRIES_MAX {
            self.sort_segment();
            // A compressed segment can contain any number of keys. Give up its filter if there are
            // too many.
            self.spoilt = self.entries.len() >= 2 * ENTRIES_MAX - ENTRIES_MAX / 4;
        }
    }

    /// Called when some keys of the current segment are unknown. Look-ups must read it then.
    pub(crate) fn spoil(&mut self) {
        self.spoilt = true;
    }

    /// Returns all filters. Call it after the last batch.
    pub(crate) async fn finish(mut self) -> Vec<BuiltFilter> {
        self.end_segment().await;
        self.close(self.segment + 1).await;
        self.built
    }

    fn sort_segment(&mut self) {
        let mut current = self.entries.split_off(self.segment_at);
        current.sort_unstable();
        current.dedup();
        self.entries.append(&mut current);
    }

    async fn end_segment(&mut self) {
        if self.spoilt {
            self.entries.truncate(self.segment_at);
            self.close(self.segment).await;
            self.first_segment = self.segment + 1;
            self.spoilt = false;
        } else {
            self.sort_segment();
        }
        self.segment_at = self.entries.len();
    }

    /// Builds a filter for the segments from the first one to before `end`.
    async fn close(&mut self, end: u32) {
        let entries = std::mem::take(&mut self.entries);
        self.segment_at = 0;
        let segments = end.saturating_sub(self.first_segment);
        if entries.is_empty() || self.built_bytes >= WAITING_BYTES_MAX {
            return; // These segments get no filter, so look-ups read them.
        }
        let (probes, bytes) = build(&entries, segments).await;
        self.built_bytes += bytes.len();
        self.built.push(BuiltFilter {
            part: self.part,
            first_segment: self.first_segment,
            segments,
            probes,
            bytes,
        });
    }
}

/// Returns the probes and the bytes of a filter with these entries. A million entries take a tenth
/// of a second, so this yields regularly.
async fn build(entries: &[(u32, u32)], segments: u32) -> (u32, Vec<u8>) {
    let probes = (u64::from(segments) * u64::from(FALSE_ONE_IN))
        .next_power_of_two()
        .ilog2();
    let probes = probes.min(PROBES_MAX);
    let (pages, page_bytes) = pages_for(entries, segments, probes).await;
    let mut filter = vec![0; pages * page_bytes];
    for step in entries.chunks(STEP_ENTRIES) {
        for (page, entry) in step {
            let page = page_of(*page, pages);
            for bit in bits_of(*entry, probes, page_bytes * 8) {
                if let Some(byte) = filter.get_mut(page * page_bytes + bit / 8) {
                    *byte |= 1 << (bit % 8);
                }
            }
        }
        yield_if_needed().await;
    }
    (probes, filter)
}

/// Returns the number and the size of pages that keep wrong answers near the intended rate. Pages
/// may be uneven, because all entries of a key are in the same page, even if it is in every
/// segment.
async fn pages_for(entries: &[(u32, u32)], segments: u32, probes: u32) -> (usize, usize) {
    // 1.4427 = 1 / ln 2. With this many bits for each entry and probe, half of all bits are set.
    let fair = entries.len() * probes as usize * 14_427 / 10_000 / 8 + 1;
    let mut bytes = fair;
    loop {
        let pages = bytes.div_ceil(PAGE_BYTES);
        let page_bytes = bytes.div_ceil(pages).next_multiple_of(PAGE_UNIT_BYTES);
        let loads = loads_of(entries, pages).await;
        let expected = false_rate(&loads, segments, probes, page_bytes);
        // Uneven pages may raise the rate to one in 66.
        if expected * f64::from(FALSE_ONE_IN) <= 1.5 || bytes >= 3 * fair {
            return (pages, page_bytes);
        }
        bytes += bytes / 4 + 1;
    }
}

/// The number of entries in each page.
async fn loads_of(entries: &[(u32, u32)], pages: usize) -> Vec<u32> {
    let mut loads = vec![0; pages];
    for step in entries.chunks(STEP_ENTRIES) {
        for (page, _) in step {
            if let Some(load) = loads.get_mut(page_of(*page, pages)) {
                *load += 1;
            }
        }
        yield_if_needed().await;
    }
    loads
}

/// The expected rate of wrong answers for absent keys, with these numbers of entries.
#[expect(
    clippy::cast_precision_loss,
    reason = "pages and their bytes are far below 2^52"
)]
fn false_rate(loads: &[u32], segments: u32, probes: u32, page_bytes: usize) -> f64 {
    let bits = page_bytes as f64 * 8.0;
    let of_page = |load: &u32| {
        let set = 1.0 - (-f64::from(*load) * f64::from(probes) / bits).exp();
        let one = set.powf(f64::from(probes));
        1.0 - (1.0 - one).powf(f64::from(segments))
    };
    loads.iter().map(of_page).sum::<f64>() / loads.len() as f64
}

#[cfg(test)]
mod tests;
