//! Encodes the state of the producers. Storage keeps these bytes with a flushed table, so that a
//! restart only replays later batches.
//!
//! All numbers are little-endian. Aborted transactions are not included, because storage keeps them
//! by offset.

use std::cmp::Reverse;

use streambus_proto::ids::{LeaderEpoch, Offset, ProducerEpoch};
use streambus_proto::records::Decision;

use super::window::{WINDOW_BATCHES, Window, WindowBatch};
use super::{LastMarker, Producer, Producers, add_sequence};

/// The current format.
const FORMAT: u8 = 2;
/// The earlier format, without transactions. It can still be read.
const FORMAT_WITHOUT_TRANSACTIONS: u8 = 1;
/// The header: format and number of producers.
const HEADER_BYTES: usize = 1 + 4;
/// The smallest size of a producer in any format: id, epoch, last append, number of batches.
const PRODUCER_BYTES_MIN: usize = 8 + 2 + 8 + 1;
/// The largest size of a producer.
const PRODUCER_BYTES_MAX: usize =
    PRODUCER_BYTES_MIN + 8 + 4 + 1 + 8 + (4 + 8) + (4 + 8) + WINDOW_BATCHES * (4 + 4 + 8);

/// Flags of a producer, which say which fields follow.
const HAS_TRANSACTION: u8 = 1;
const HAS_MARKER: u8 = 2;
const HAS_DECISION: u8 = 4;

/// The most producers of [`Producers::encode_before`]: 600 KB.
const INHERITED_MAX: usize = 4_096;

impl Producers {
    /// Encodes the state of the most recent producers before `offset`. A log that
    /// begins there replays the rest.
    pub fn encode_before(&self, offset: Offset) -> Vec<u8> {
        let mut recent: Vec<_> = self.by_id.iter().collect();
        if recent.len() > INHERITED_MAX {
            recent
                .select_nth_unstable_by_key(INHERITED_MAX, |(_, one)| Reverse(one.last_append_ms));
            recent.truncate(INHERITED_MAX);
        }
        let mut earlier = Producers::default();
        for (id, producer) in recent {
            let mut known = producer.clone();
            known.window.clear();
            for batch in producer.window.iter().filter(|it| it.base_offset < offset) {
                known.window.push(*batch);
            }
            known.transaction_start.take_if(|start| *start >= offset);
            known.last_marker.take_if(|marker| marker.end > offset);
            earlier.by_id.entry(*id, || known);
        }
        earlier.encode()
    }

    /// Encodes the producers. Empty if there are none.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::new();
        let mut encode_some = self.encoder();
        while encode_some(&mut out) {}
        out
    }

    /// Encodes the producers as they are now, a few with each call, into a vector that is empty at
    /// first. A call returns whether there are more.
    pub fn encoder(&self) -> impl FnMut(&mut Vec<u8>) -> bool + use<> {
        let bytes_max = HEADER_BYTES + self.len() * PRODUCER_BYTES_MAX;
        let mut pages = Vec::from(self.by_id.pages()).into_iter();
        let mut count = 0_u32;
        move |out| {
            let page = pages.next().unwrap_or_default();
            for (id, producer) in page.iter().filter(|(_, one)| one.has_written()) {
                if count == 0 {
                    out.reserve_exact(bytes_max);
                    out.extend_from_slice(&[FORMAT, 0, 0, 0, 0]);
                }
                count += 1;
                out.extend_from_slice(&id.to_le_bytes());
                producer.encode(out);
            }
            if let Some(field) = out.get_mut(1..HEADER_BYTES) {
                field.copy_from_slice(&count.to_le_bytes());
            }
            pages.len() > 0
        }
    }

    /// Decodes the bytes of [`Producers::encode`], in any format.
    ///
    /// # Errors
    /// `None` if the bytes are incomplete, of an unknown format, or hold impossible values. Storage
    /// has already checked their checksum. The partition must not be served then: it would forget
    /// its open transactions.
    pub fn decode(bytes: &[u8]) -> Option<Producers> {
        let mut producers = Producers::default();
        if bytes.is_empty() {
            return Some(producers);
        }
        let mut input = Fields { rest: bytes };
        let decode = match input.u8()? {
            FORMAT => Producer::decode,
            FORMAT_WITHOUT_TRANSACTIONS => Producer::decode_without_transactions,
            _ => return None,
        };
        let count = u32::from_le_bytes(input.take()?) as usize;
        if count > input.rest.len() / PRODUCER_BYTES_MIN {
            return None;
        }
        for _ in 0..count {
            let id = input.i64()?;
            let producer = decode(&mut input)?;
            if let Some(start) = producer.transaction_start {
                producers.unstable.begins(start).then_some(())?;
            }
            if let Some(marker) = producer.last_marker {
                producers.markers_end = producers.markers_end.max(marker.end);
            }
            producers.by_id.get(id).is_none().then_some(())?;
            producers.by_id.entry(id, || producer);
        }
        input.rest.is_empty().then_some(producers)
    }
}

impl Producer {
    fn encode(&self, out: &mut Vec<u8>) {
        let decision = self.last_marker.and_then(|marker| marker.decision);
        let has = |flag, present| if present { flag } else { 0 };
        out.extend_from_slice(&self.epoch.0.to_le_bytes());
        out.extend_from_slice(&self.last_append_ms.to_le_bytes());
        out.extend_from_slice(&self.last_timestamp_ms.to_le_bytes());
        out.extend_from_slice(&self.first_sequence_max.to_le_bytes());
        out.push(
            has(HAS_TRANSACTION, self.transaction_start.is_some())
                | has(HAS_MARKER, self.last_marker.is_some())
                | has(HAS_DECISION, decision.is_some()),
        );
        if let Some(start) = self.transaction_start {
            out.extend_from_slice(&start.0.to_le_bytes());
        }
        if let Some(marker) = self.last_marker {
            out.extend_from_slice(&marker.coordinator_epoch.to_le_bytes());
            out.extend_from_slice(&marker.end.0.to_le_bytes());
        }
        if let Some(decision) = decision {
            out.extend_from_slice(&decision.epoch.0.to_le_bytes());
            out.extend_from_slice(&decision.offset.0.to_le_bytes());
        }
        let batches = self.window.as_slice();
        out.push(u8::try_from(batches.len()).expect("a window is short"));
        for batch in batches {
            out.extend_from_slice(&batch.base_sequence.to_le_bytes());
            out.extend_from_slice(&batch.record_count.to_le_bytes());
            out.extend_from_slice(&batch.base_offset.0.to_le_bytes());
        }
    }

    fn decode(input: &mut Fields<'_>) -> Option<Producer> {
        let mut producer = Producer::new(input.epoch()?, input.i64()?);
        producer.last_timestamp_ms = input.i64()?;
        producer.first_sequence_max = input.sequence()?;
        let flags = input.u8()?;
        let has = |flag| flags & flag != 0;
        if flags > (HAS_TRANSACTION | HAS_MARKER | HAS_DECISION)
            || (has(HAS_DECISION) && !has(HAS_MARKER))
        {
            return None;
        }
        if has(HAS_TRANSACTION) {
            producer.transaction_start = Some(input.offset()?);
        }
        if has(HAS_MARKER) {
            producer.last_marker = Some(LastMarker {
                coordinator_epoch: input.i32()?,
                end: input.offset()?,
                decision: None,
            });
        }
        if has(HAS_DECISION) {
            let decision = Decision {
                epoch: LeaderEpoch(input.i32()?),
                offset: input.offset()?,
            };
            producer.last_marker.as_mut()?.decision = Some(decision);
        }
        producer.window = input.window(|input| {
            Some(WindowBatch {
                base_sequence: input.sequence()?,
                record_count: input.i32()?,
                base_offset: input.offset()?,
            })
        })?;
        producer.has_written().then_some(producer)
    }

    fn decode_without_transactions(input: &mut Fields<'_>) -> Option<Producer> {
        let mut producer = Producer::new(input.epoch()?, input.i64()?);
        let mut timestamp_ms = -1;
        producer.window = input.window(|input| {
            let base_sequence = input.sequence()?;
            let last_sequence = input.sequence()?;
            let base_offset = input.offset()?;
            let last_offset = input.offset()?;
            timestamp_ms = input.i64()?;
            let record_count = i32::try_from(last_offset.0 - base_offset.0).ok()?;
            (add_sequence(base_sequence, record_count) == last_sequence).then_some(WindowBatch {
                base_sequence,
                record_count: record_count.checked_add(1)?,
                base_offset,
            })
        })?;
        producer.last_timestamp_ms = timestamp_ms;
        producer.has_written().then_some(producer)
    }
}

/// Reads fields from the start of a slice.
struct Fields<'a> {
    rest: &'a [u8],
}

impl Fields<'_> {
    fn take<const N: usize>(&mut self) -> Option<[u8; N]> {
        let (head, rest) = self.rest.split_first_chunk::<N>()?;
        self.rest = rest;
        Some(*head)
    }

    fn u8(&mut self) -> Option<u8> {
        self.take::<1>().map(|[byte]| byte)
    }

    fn i32(&mut self) -> Option<i32> {
        self.take().map(i32::from_le_bytes)
    }

    fn i64(&mut self) -> Option<i64> {
        self.take().map(i64::from_le_bytes)
    }

    fn epoch(&mut self) -> Option<ProducerEpoch> {
        self.take().map(i16::from_le_bytes).map(ProducerEpoch)
    }

    fn offset(&mut self) -> Option<Offset> {
        self.i64().filter(|offset| *offset >= 0).map(Offset)
    }

    fn sequence(&mut self) -> Option<i32> {
        self.i32().filter(|sequence| *sequence >= 0)
    }

    /// Reads a count and that many batches.
    fn window(&mut self, mut read: impl FnMut(&mut Self) -> Option<WindowBatch>) -> Option<Window> {
        let count = usize::from(self.u8()?);
        if count > WINDOW_BATCHES {
            return None;
        }
        let mut window = Window::default();
        for _ in 0..count {
            let batch = read(self).filter(|batch| batch.record_count > 0)?;
            // Reject a batch whose last offset would overflow.
            batch
                .base_offset
                .0
                .checked_add(i64::from(batch.record_count))?;
            window.push(batch);
        }
        Some(window)
    }
}
