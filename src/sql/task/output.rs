//! The records that a task wants written.

use std::ops::Range;

pub(super) type Headers = Vec<(String, Option<Vec<u8>>)>;

/// Where a record goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Destination {
    /// The result. The key chooses the partition.
    Sink,
    /// The shuffle topic of a later stage.
    Shuffle {
        /// The stage that reads it.
        stage: usize,
        /// The partition.
        partition: u32,
    },
    /// The task's own partition of its stage's changelog.
    Changelog,
    /// The topic for late, undecodable and failed records.
    Side,
}

/// One record of an [`Output`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Emitted<'a> {
    /// Its topic.
    pub to: Destination,
    /// Its key.
    pub key: Option<&'a [u8]>,
    /// Its value. A tombstone has none.
    pub value: Option<&'a [u8]>,
    /// `None` stands for the time of writing.
    pub timestamp_ms: Option<i64>,
    /// Its headers.
    pub headers: &'a [(String, Option<Vec<u8>>)],
}

/// Records in the order in which they must be written. All share one buffer, so reuse it.
#[derive(Debug, Default)]
pub struct Output {
    bytes: Vec<u8>,
    items: Vec<Item>,
    header_bytes: usize,
}

#[derive(Debug)]
struct Item {
    to: Destination,
    key: Option<Range<usize>>,
    value: Option<Range<usize>>,
    timestamp_ms: Option<i64>,
    headers: Headers,
}

impl Output {
    /// The records.
    pub fn iter(&self) -> impl Iterator<Item = Emitted<'_>> {
        (0..self.len()).filter_map(|index| self.get(index))
    }

    pub(crate) fn get(&self, index: usize) -> Option<Emitted<'_>> {
        self.items.get(index).map(|item| Emitted {
            to: item.to,
            key: item.key.clone().map(|range| &self.bytes[range]),
            value: item.value.clone().map(|range| &self.bytes[range]),
            timestamp_ms: item.timestamp_ms,
            headers: &item.headers,
        })
    }

    /// The number of records.
    pub fn len(&self) -> usize {
        self.items.len()
    }

    /// Whether it has no record.
    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// The memory of the records.
    pub fn bytes(&self) -> usize {
        self.bytes.len() + self.header_bytes + self.items.len() * size_of::<Item>()
    }

    /// Removes the records, and keeps the memory.
    pub fn clear(&mut self) {
        self.bytes.clear();
        self.items.clear();
        self.header_bytes = 0;
    }

    pub(crate) fn push(&mut self, to: Destination, key: Option<&[u8]>, value: Option<&[u8]>) {
        let mut place = |bytes: &[u8]| {
            self.bytes.extend_from_slice(bytes);
            self.bytes.len() - bytes.len()..self.bytes.len()
        };
        let key = key.map(&mut place);
        let value = value.map(&mut place);
        self.items.push(Item {
            to,
            key,
            value,
            timestamp_ms: None,
            headers: Vec::new(),
        });
    }

    /// Completes the last record.
    pub(super) fn stamp(&mut self, timestamp_ms: Option<i64>, headers: Headers) {
        if let Some(item) = self.items.last_mut() {
            self.header_bytes += headers.iter().map(header_bytes).sum::<usize>();
            (item.timestamp_ms, item.headers) = (timestamp_ms, headers);
        }
    }
}

/// The memory of a header.
pub(super) fn header_bytes(header: &(String, Option<Vec<u8>>)) -> usize {
    size_of_val(header) + header.0.len() + header.1.as_ref().map_or(0, Vec::len)
}
