//! Fetched records that wait for the engine. It may need many slices for one fetch.

use std::collections::VecDeque;
use std::ops::Range;

use streambus_client::partition::TopicPartition;
use streambus_proto::records::Record;

type Place = Range<usize>;

/// It frees its memory whenever it becomes empty, unless it should [keep it](Inbox::keep_memory).
#[derive(Default)]
pub(crate) struct Inbox {
    bytes: Vec<u8>,
    partitions: Vec<TopicPartition>,
    headers: Vec<(Place, Option<Place>)>,
    records: VecDeque<WaitingRecord>,
    keeps_memory: bool,
}

struct WaitingRecord {
    partition: usize,
    offset: i64,
    timestamp_ms: i64,
    key: Option<Place>,
    value: Option<Place>,
    headers: Range<usize>,
}

impl Inbox {
    /// For a process with one query. New memory for each fetch costs a page fault for every 20
    /// small records. A node must not keep it, because [`Inbox::bytes`] leaves out unused room.
    pub(crate) fn keep_memory(&mut self) {
        self.keeps_memory = true;
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.records.is_empty()
    }

    /// Its memory. A compressed batch can hold far more than a fetch's size.
    pub(crate) fn bytes(&self) -> usize {
        let of_records = self.records.len() * size_of::<WaitingRecord>();
        self.bytes.len() + size_of_val(&self.headers[..]) + of_records
    }

    pub(crate) fn push(&mut self, partition: &TopicPartition, record: &Record<'_>) {
        if self.partitions.last() != Some(partition) {
            self.partitions.push(partition.clone());
        }
        let mut place = |bytes: &[u8]| {
            self.bytes.extend_from_slice(bytes);
            self.bytes.len() - bytes.len()..self.bytes.len()
        };
        let first = self.headers.len();
        let headers = record.headers.iter();
        self.headers
            .extend(headers.map(|one| (place(one.key), one.value.map(&mut place))));
        self.records.push_back(WaitingRecord {
            partition: self.partitions.len() - 1,
            offset: record.offset.0,
            timestamp_ms: record.timestamp,
            key: record.key.map(&mut place),
            value: record.value.map(&mut place),
            headers: first..self.headers.len(),
        });
    }

    /// The partition and the offset of the next record.
    pub(crate) fn first(&self) -> Option<(&TopicPartition, i64)> {
        let first = self.records.front()?;
        Some((&self.partitions[first.partition], first.offset))
    }

    /// Offers the next record, if there is one. It stays unless `take` succeeds.
    pub(crate) fn offer<E>(
        &mut self,
        take: impl FnOnce(&TopicPartition, &streambus_sql::Record<'_>) -> Result<(), E>,
    ) -> Option<Result<(), E>> {
        let first = self.records.front()?;
        let at = |place: &Place| &self.bytes[place.clone()];
        let headers = self.headers[first.headers.clone()].iter();
        let headers: Vec<_> = headers
            .map(|(key, value)| (at(key), value.as_ref().map(at)))
            .collect();
        let record = streambus_sql::Record {
            offset: first.offset,
            timestamp_ms: first.timestamp_ms,
            key: first.key.as_ref().map(at),
            value: first.value.as_ref().map(at),
            headers: &headers,
        };
        let taken = take(&self.partitions[first.partition], &record);
        if taken.is_ok() {
            self.records.pop_front();
        }
        if self.is_empty() && self.keeps_memory {
            self.bytes.clear();
            self.partitions.clear();
            self.headers.clear();
        } else if self.is_empty() {
            *self = Inbox::default();
        }
        Some(taken)
    }
}
