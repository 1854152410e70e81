//! The reference: a simple model of a partition, with all records in a map.

use std::collections::{BTreeMap, BTreeSet};

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};
use streambus_proto::records::{
    AbortedTransaction, BatchBuilder, BatchView, Codec, ControlKind, DecompressLimits,
    EndTransactionMarker, NewRecord, set_base_offset,
};

/// Key and value.
pub(super) type KeyedRecord = (Vec<u8>, Option<Vec<u8>>);

/// A batch that was appended.
#[derive(Debug, Clone)]
pub(super) enum Event {
    /// Records, and the producer of their transaction.
    Records {
        producer: Option<i64>,
        records: Vec<KeyedRecord>,
        bytes: Vec<u8>,
    },
    Marker {
        producer: i64,
        commits: bool,
        bytes: Vec<u8>,
    },
}

impl Event {
    pub(super) fn bytes(&self) -> &[u8] {
        match self {
            Event::Records { bytes, .. } | Event::Marker { bytes, .. } => bytes,
        }
    }

    pub(super) fn set_leader_epoch(&mut self, leader_epoch: LeaderEpoch) {
        let (Event::Records { bytes, .. } | Event::Marker { bytes, .. }) = self;
        streambus_proto::records::set_partition_leader_epoch(bytes, leader_epoch);
    }

    fn offsets(&self) -> i64 {
        match self {
            Event::Records { records, .. } => records.len() as i64,
            Event::Marker { .. } => 1,
        }
    }
}

/// The state of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum State {
    Committed,
    /// Has the offset of the marker.
    Aborted,
    Open,
}

/// The appended batches of a partition, and which of them must not be lost.
#[derive(Debug, Clone, Default)]
pub(super) struct Reference {
    pub(super) events: BTreeMap<i64, Event>,
    pub(super) end: i64,
    /// All batches before this offset were reported durable, or were found by a recovery.
    pub(super) promised_end: i64,
    pub(super) start_promised: i64,
    pub(super) start_asked: i64,
    /// The lane has the aborted transactions whose markers are before this offset.
    pub(super) handed_over: i64,
    /// The epoch of the leader that the replica follows.
    pub(super) leader_epoch: i32,
    /// The new log start after a requested reset, and the log end after a requested truncation or
    /// reset.
    pub(super) cut_asked: Option<(Option<i64>, i64)>,
    /// Whether the deletion of the partition was requested and not confirmed.
    pub(super) drop_asked: bool,
}

/// The reference's records by offset, each with its state and the marker that decided it.
pub(super) type Records<'a> = BTreeMap<i64, (&'a KeyedRecord, State, Option<i64>)>;

impl Reference {
    pub(super) fn push(&mut self, event: Event) {
        self.push_at(self.end, event);
    }

    pub(super) fn push_at(&mut self, base: i64, event: Event) {
        assert!(base >= self.end);
        self.end = base + event.offsets();
        self.events.insert(base, event);
    }

    /// The first offset of the batch that contains `offset`, or `offset` if there is none.
    pub(super) fn batch_start(&self, offset: i64) -> i64 {
        let before = self.events.range(..=offset).next_back();
        let around = before.filter(|(base, event)| *base + event.offsets() > offset);
        around.map_or(offset, |(base, _)| *base)
    }

    /// Applies the requested truncation, because it was confirmed or a restart found it.
    pub(super) fn confirm_cut(&mut self) {
        let Some((start, end)) = self.cut_asked.take() else {
            return;
        };
        self.cut(end);
        self.promised_end = end;
        self.handed_over = self.handed_over.min(end);
        if let Some(start) = start {
            self.events.clear();
            (self.start_promised, self.start_asked) = (start, start);
            self.handed_over = start;
        }
    }

    /// A number that identifies the content of the log up to `end`.
    pub(super) fn fingerprint(&self, end: i64) -> u64 {
        let events = self.events.range(..end);
        events.fold(17, |known, (base, event)| {
            let epoch: [u8; 4] = event.bytes()[12..16].try_into().unwrap();
            let both = base.cast_unsigned() << 32 ^ u64::from(u32::from_be_bytes(epoch));
            known.rotate_left(7).wrapping_mul(0x9e37_79b9_7f4a_7c15) ^ both
        })
    }

    /// Removes all batches that end after `end`.
    pub(super) fn cut(&mut self, end: i64) {
        self.events
            .retain(|base, event| *base + event.offsets() <= end);
        self.end = end;
    }

    pub(super) fn records(&self) -> Records<'_> {
        let mut records = Records::new();
        let mut open: BTreeMap<i64, Vec<i64>> = BTreeMap::new();
        for (base, event) in &self.events {
            match event {
                Event::Records {
                    producer,
                    records: all,
                    ..
                } => {
                    for (offset, record) in (*base..).zip(all) {
                        let state = producer.map_or(State::Committed, |_| State::Open);
                        records.insert(offset, (record, state, None));
                        if let Some(producer) = producer {
                            open.entry(*producer).or_default().push(offset);
                        }
                    }
                }
                Event::Marker {
                    producer, commits, ..
                } => {
                    for offset in open.remove(producer).unwrap_or_default() {
                        let (_, state, marker) = records.get_mut(&offset).expect("just added");
                        let decided = [State::Aborted, State::Committed][usize::from(*commits)];
                        (*state, *marker) = (decided, Some(*base));
                    }
                }
            }
        }
        records
    }

    /// The aborted transactions, in the order of their markers.
    pub(super) fn aborted(&self) -> Vec<AbortedTransaction> {
        let mut open: BTreeMap<i64, i64> = BTreeMap::new();
        let mut aborted = Vec::new();
        for (base, event) in &self.events {
            match event {
                Event::Records { producer, .. } => {
                    producer.map(|producer| open.entry(producer).or_insert(*base));
                }
                Event::Marker {
                    producer, commits, ..
                } => {
                    let first = open.remove(producer).filter(|_| !commits);
                    let last_stable = open.values().min().copied().unwrap_or(base + 1);
                    aborted.extend(first.map(|first| AbortedTransaction {
                        producer_id: ProducerId(*producer),
                        first_offset: Offset(first),
                        last_offset: Offset(*base),
                        last_stable_offset: Offset(last_stable),
                    }));
                }
            }
        }
        aborted
    }

    /// The first offsets of the batches of producers, from `from` on.
    pub(super) fn produced_from(&self, from: i64) -> Vec<i64> {
        let of_producer = |event: &Event| match event {
            Event::Records { producer, .. } => producer.is_some(),
            Event::Marker { .. } => true,
        };
        let events = self.events.range(from..);
        let produced = events.filter(|(_, event)| of_producer(event));
        produced.map(|(base, _)| *base).collect()
    }

    /// The producers with open transactions.
    pub(super) fn open(&self) -> BTreeSet<i64> {
        let mut open = BTreeSet::new();
        for event in self.events.values() {
            match event {
                Event::Records { producer, .. } => open.extend(*producer),
                Event::Marker { producer, .. } => drop(open.remove(producer)),
            }
        }
        open
    }

    /// The last stable offset.
    pub(super) fn last_stable(&self) -> i64 {
        let records = self.records();
        let mut open = records.iter().filter(|(_, known)| known.1 == State::Open);
        open.next().map_or(self.end, |(offset, _)| *offset)
    }

    /// The newest committed record of each key in a range of offsets.
    pub(super) fn newest<'a>(
        records: &Records<'a>,
        range: std::ops::Range<i64>,
    ) -> BTreeMap<&'a [u8], i64> {
        let range = range.start.min(range.end)..range.end;
        let mut newest = BTreeMap::new();
        for (offset, (record, state, _)) in records.range(range) {
            if *state == State::Committed {
                newest.insert(record.0.as_slice(), *offset);
            }
        }
        newest
    }

    /// Checks that all batches are unchanged, from the one that contains `start` on.
    pub(super) fn check_bytes(&self, start: i64, found: &[(Offset, Vec<u8>)]) {
        let first = self.events.range(..=start).next_back();
        let first = first.filter(|(base, event)| **base + event.offsets() > start);
        let from = first.map_or(start, |(base, _)| *base);
        let expected: Vec<(i64, &[u8])> = self
            .events
            .range(from..)
            .map(|(base, event)| (*base, event.bytes()))
            .collect();
        let found: Vec<(i64, &[u8])> = found
            .iter()
            .map(|(base, bytes)| (base.0, bytes.as_slice()))
            .collect();
        let bases = |of: &[(i64, &[u8])]| of.iter().map(|(base, _)| *base).collect::<Vec<_>>();
        assert_eq!(bases(&found), bases(&expected), "batches from {start}");
        assert!(found == expected, "a batch has other bytes");
    }

    /// Checks that every record was appended, that the newest record of each key is there unless it
    /// is a tombstone, that there are no others before `cleaned_end`, and that no record lost the
    /// marker that decides it.
    pub(super) fn check_compacted(
        &self,
        start: i64,
        cleaned_end: i64,
        found: &[(Offset, Vec<u8>)],
    ) {
        let records = self.records();
        let mut seen = BTreeSet::new();
        let mut markers = BTreeSet::new();
        let mut scratch = Vec::new();
        for (base, bytes) in found {
            let (view, rest) = BatchView::split_first(bytes).unwrap();
            view.verify().unwrap();
            assert!(rest.is_empty());
            if view.attributes().is_control() {
                let read = EndTransactionMarker::of_batch(&view).unwrap().unwrap();
                let known = self.events.get(&base.0);
                let Some(Event::Marker {
                    commits, producer, ..
                }) = known
                else {
                    panic!("a marker at {base:?} that was not appended");
                };
                assert_eq!(read.kind == ControlKind::Commit, *commits);
                assert_eq!(view.producer_id(), Some(ProducerId(*producer)));
                markers.insert(base.0);
                continue;
            }
            let limits = DecompressLimits::default();
            for record in view.records(&mut scratch, limits).unwrap() {
                let record = record.unwrap();
                let ((key, value), ..) = records[&record.offset.0];
                assert_eq!(record.key, Some(key.as_slice()), "{:?}", record.offset);
                assert_eq!(record.value, value.as_deref(), "{:?}", record.offset);
                assert!(seen.insert(record.offset.0), "{:?} twice", record.offset);
            }
        }
        for (key, offset) in Reference::newest(&records, start..self.end) {
            let is_tombstone = records[&offset].0.1.is_none();
            assert!(
                is_tombstone || seen.contains(&offset),
                "{key:?} at {offset} is lost"
            );
        }
        let newest = Reference::newest(&records, start..cleaned_end);
        for offset in seen.range(start.min(cleaned_end)..cleaned_end) {
            let ((key, _), state, _) = records[offset];
            let only = newest.get(key.as_slice()) == Some(offset);
            assert!(only, "{state:?} {key:?} at {offset} before {cleaned_end}");
        }
        for offset in seen {
            let marker = records[&offset].2;
            assert!(
                marker.is_none_or(|marker| markers.contains(&marker)),
                "{offset} lost its marker"
            );
        }
    }
}

/// Creates a batch with records of some keys, without offsets.
pub(super) fn records_event(
    codec: Codec,
    producer: Option<i64>,
    timestamp: i64,
    records: Vec<KeyedRecord>,
    base: Offset,
) -> Event {
    let mut builder = BatchBuilder::new(codec);
    builder.set_place(base, LeaderEpoch(0));
    if let Some(producer) = producer {
        builder.set_producer(ProducerId(producer), ProducerEpoch(0), 0);
        builder.set_transactional();
    }
    for (key, value) in &records {
        builder.push(&NewRecord {
            timestamp,
            key: Some(key),
            value: value.as_deref(),
            headers: &[],
        });
    }
    Event::Records {
        producer,
        records,
        bytes: builder.build(),
    }
}

pub(super) fn marker_event(producer: i64, commits: bool, timestamp: i64, base: Offset) -> Event {
    let marker = EndTransactionMarker {
        kind: [ControlKind::Abort, ControlKind::Commit][usize::from(commits)],
        coordinator_epoch: 0,
        decision: None,
    };
    let mut bytes = marker.to_batch(ProducerId(producer), ProducerEpoch(0), timestamp);
    set_base_offset(&mut bytes, base);
    streambus_proto::records::set_partition_leader_epoch(&mut bytes, LeaderEpoch(0));
    Event::Marker {
        producer,
        commits,
        bytes,
    }
}
