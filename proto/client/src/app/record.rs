//! Records that outlive their fetch. They share its memory, so none needs an allocation.

use std::ops::Range;
use std::sync::Arc;

use streambus_proto::ids::Offset;
use streambus_proto::records::{Header, Record};

use crate::consumer::Bookmark;
use crate::driver::fetch::FetchReply;
use crate::partition::TopicPartition;
use crate::trace::TraceContext;

/// A place in the answer's frame, or behind it in the copied bytes.
#[derive(Debug, Clone, Copy)]
struct Place {
    start: usize,
    len: usize,
}

const NULL: Place = Place {
    start: usize::MAX,
    len: 0,
};

#[derive(Debug)]
struct ChunkEntry {
    offset: Offset,
    timestamp: i64,
    key: Place,
    value: Place,
    headers: Range<usize>,
}

/// The records of one partition in one answer.
#[derive(Debug)]
pub(super) struct Chunk {
    pub(super) partition: TopicPartition,
    /// The position behind it. Markers and aborted records may follow its last record.
    pub(super) end: Bookmark,
    reply: Option<FetchReply>,
    /// What is not in the frame, because it was compressed.
    copied: Vec<u8>,
    entries: Vec<ChunkEntry>,
    headers: Vec<(Place, Place)>,
}

impl Chunk {
    pub(super) fn new(partition: TopicPartition, reply: Option<FetchReply>) -> Chunk {
        Chunk {
            partition,
            end: Bookmark::new(Offset(0), None),
            reply,
            copied: Vec::new(),
            entries: Vec::new(),
            headers: Vec::new(),
        }
    }

    pub(super) fn ending_at(mut self, end: Option<Bookmark>) -> Arc<Chunk> {
        self.end = end.expect("a partition that was read has a position");
        if self.entries.is_empty() {
            self.reply = None;
        }
        Arc::new(self)
    }

    pub(super) fn push(&mut self, record: &Record<'_>) {
        let first_header = self.headers.len();
        for header in record.headers.iter() {
            let places = (self.place(Some(header.key)), self.place(header.value));
            self.headers.push(places);
        }
        let entry = ChunkEntry {
            offset: record.offset,
            timestamp: record.timestamp,
            key: self.place(record.key),
            value: self.place(record.value),
            headers: first_header..self.headers.len(),
        };
        self.entries.push(entry);
    }

    #[inline]
    fn frame(&self) -> &[u8] {
        self.reply.as_ref().map_or(&[], |reply| reply.frame())
    }

    fn place(&mut self, bytes: Option<&[u8]>) -> Place {
        let Some(bytes) = bytes else { return NULL };
        let frame = self.frame();
        let mut start = bytes.as_ptr().addr().wrapping_sub(frame.as_ptr().addr());
        if start >= frame.len() {
            start = frame.len() + self.copied.len();
            self.copied.extend_from_slice(bytes);
        }
        Place {
            start,
            len: bytes.len(),
        }
    }

    #[inline]
    fn bytes_at(&self, Place { start, len }: Place) -> Option<&[u8]> {
        let frame = self.frame();
        let rest = match start.checked_sub(frame.len()) {
            None => &frame[start..],
            Some(start) => self.copied.get(start..)?,
        };
        Some(&rest[..len])
    }

    pub(super) fn len(&self) -> usize {
        self.entries.len()
    }

    pub(super) fn offset(&self, index: usize) -> Offset {
        self.entries[index].offset
    }

    /// Its memory beside the frame.
    pub(super) fn own_bytes(&self) -> usize {
        self.copied.len() + size_of_val(&self.entries[..]) + size_of_val(&self.headers[..])
    }
}

/// A record that was read. It keeps the memory of its whole fetch, so copy what you keep for long.
#[derive(Clone)]
pub struct ConsumedRecord {
    pub(super) chunk: Arc<Chunk>,
    pub(super) index: usize,
}

impl ConsumedRecord {
    /// Its topic and partition.
    #[inline]
    pub fn partition(&self) -> &TopicPartition {
        &self.chunk.partition
    }

    /// Its offset.
    #[inline]
    pub fn offset(&self) -> Offset {
        self.entry().offset
    }

    /// The position behind it, for [`commit_bookmarks`](super::StreamConsumer::commit_bookmarks).
    pub fn bookmark(&self) -> Bookmark {
        self.chunk.end.at(Offset(self.offset().0 + 1))
    }

    /// Milliseconds since 1970.
    #[inline]
    pub fn timestamp(&self) -> i64 {
        self.entry().timestamp
    }

    /// Its key.
    #[inline]
    pub fn key(&self) -> Option<&[u8]> {
        self.chunk.bytes_at(self.entry().key)
    }

    /// Its value. `None` for a tombstone.
    #[inline]
    pub fn value(&self) -> Option<&[u8]> {
        self.chunk.bytes_at(self.entry().value)
    }

    /// Its headers, in order.
    pub fn headers(&self) -> impl Iterator<Item = Header<'_>> {
        let headers = self.chunk.headers[self.entry().headers.clone()].iter();
        headers.map(|(key, value)| Header {
            key: self.chunk.bytes_at(*key).unwrap_or_default(),
            value: self.chunk.bytes_at(*value),
        })
    }

    /// The span that has sent it, if its headers name one.
    pub fn trace_context(&self) -> Option<TraceContext> {
        TraceContext::from_headers(self.headers())
    }

    #[inline]
    fn entry(&self) -> &ChunkEntry {
        &self.chunk.entries[self.index]
    }
}

impl std::fmt::Debug for ConsumedRecord {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "ConsumedRecord({} at {})",
            self.partition(),
            self.offset()
        )
    }
}
