//! The records in a batch. They borrow from the batch, or from its decompressed content.

use super::batch::{BatchView, TimestampType};
use super::compression::{Codec, DecompressLimits, decompress};
use super::cursor::Cursor;
use super::decompress::Decompressor;
use super::error::RecordsError;
use crate::ids::Offset;

/// The size of the smallest record: length, attributes, two deltas, two lengths, a header count.
pub(super) const RECORD_BYTES_MIN: usize = 7;
/// The size of the smallest header: its two lengths.
const HEADER_BYTES_MIN: usize = 2;

/// One record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Record<'a> {
    /// Its offset, if the broker has set the batch's base offset.
    pub offset: Offset,
    /// Its offset minus the batch's base offset.
    pub offset_delta: i32,
    /// Milliseconds since 1970, from the producer's clock, or from the broker's if the batch has
    /// the append time.
    pub timestamp: i64,
    /// The key.
    pub key: Option<&'a [u8]>,
    /// The value. In a compacted topic, a record without a value is a tombstone.
    pub value: Option<&'a [u8]>,
    /// The headers, in order. Names may repeat.
    pub headers: Headers<'a>,
}

impl<'a> Record<'a> {
    /// Splits the first record off decompressed records. Returns it and the remaining bytes. Its
    /// batch is unknown here, so its offset and its timestamp are only the deltas.
    ///
    /// # Errors
    /// [`RecordsError::Corrupt`], or [`RecordsError::Invalid`] above `headers_max` headers.
    pub fn split_first(
        bytes: &'a [u8],
        headers_max: usize,
    ) -> Result<(Record<'a>, &'a [u8]), RecordsError> {
        let mut records = RecordIter {
            cursor: Cursor::new(bytes),
            left: 1,
            done: false,
            base_offset: Offset(0),
            base_timestamp: 0,
            append_time: None,
        };
        let record = records.read(headers_max)?;
        Ok((record, records.cursor.rest()))
    }
}

/// One header of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Header<'a> {
    /// The name, usually text. It is not checked.
    pub key: &'a [u8],
    /// The value.
    pub value: Option<&'a [u8]>,
}

/// The headers of a record, which were already checked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Headers<'a> {
    bytes: &'a [u8],
    count: usize,
}

impl<'a> Headers<'a> {
    /// The number of headers.
    pub fn len(&self) -> usize {
        self.count
    }

    /// Whether there are none.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Iterates over the headers.
    pub fn iter(&self) -> impl Iterator<Item = Header<'a>> + use<'a> {
        let mut cursor = Cursor::new(self.bytes);
        // All headers were read once when the record was checked, so none can fail now.
        std::iter::from_fn(move || {
            if cursor.is_empty() {
                None
            } else {
                read_header(&mut cursor).ok()
            }
        })
    }

    fn read(cursor: &mut Cursor<'a>, count_max: usize) -> Result<Self, RecordsError> {
        let count = cursor.length()?;
        let bytes = cursor.rest();
        if count > bytes.len() / HEADER_BYTES_MIN {
            return Err(RecordsError::Corrupt("more headers than bytes for them"));
        }
        if count > count_max {
            return Err(RecordsError::Invalid("too many headers in one record"));
        }
        for _ in 0..count {
            read_header(cursor)?;
        }
        if !cursor.is_empty() {
            return Err(RecordsError::Corrupt("bytes after a record's headers"));
        }
        Ok(Headers { bytes, count })
    }
}

fn read_header<'a>(cursor: &mut Cursor<'a>) -> Result<Header<'a>, RecordsError> {
    let length = cursor.length()?;
    let key = cursor.take(length)?;
    Ok(Header {
        key,
        value: cursor.nullable_bytes()?,
    })
}

/// Iterates over a batch's records. Checks that their number matches the header and that they use
/// all bytes. Ends after the first error.
#[derive(Debug, Clone)]
pub struct RecordIter<'a> {
    cursor: Cursor<'a>,
    left: usize,
    done: bool,
    base_offset: Offset,
    base_timestamp: i64,
    append_time: Option<i64>,
}

impl<'a> RecordIter<'a> {
    fn new(batch: &BatchView<'_>, payload: &'a [u8]) -> Result<Self, RecordsError> {
        let count = usize::try_from(batch.record_count())
            .map_err(|_| RecordsError::Corrupt("negative record count"))?;
        if count > payload.len() / RECORD_BYTES_MIN {
            return Err(RecordsError::Corrupt("more records than bytes for them"));
        }
        let append_time = match batch.attributes().timestamp_type() {
            TimestampType::CreateTime => None,
            TimestampType::LogAppendTime => Some(batch.max_timestamp()),
        };
        Ok(RecordIter {
            cursor: Cursor::new(payload),
            left: count,
            done: false,
            base_offset: batch.base_offset(),
            base_timestamp: batch.base_timestamp(),
            append_time,
        })
    }

    #[expect(
        clippy::inline_always,
        reason = "a call for each record slows consumers"
    )]
    #[inline(always)]
    fn read(&mut self, headers_max: usize) -> Result<Record<'a>, RecordsError> {
        let length = self.cursor.length()?;
        let mut record = Cursor::new(self.cursor.take(length)?);
        record.byte()?; // A record's attributes: eight bits, none of them in use.
        let timestamp_delta = record.varlong()?;
        let offset_delta = record.varint()?;
        let key = record.nullable_bytes()?;
        let value = record.nullable_bytes()?;
        let headers = Headers::read(&mut record, headers_max)?;
        let created = self.base_timestamp.wrapping_add(timestamp_delta);
        Ok(Record {
            offset: Offset(self.base_offset.0.wrapping_add(i64::from(offset_delta))),
            offset_delta,
            timestamp: self.append_time.unwrap_or(created),
            key,
            value,
            headers,
        })
    }
}

impl<'a> Iterator for RecordIter<'a> {
    type Item = Result<Record<'a>, RecordsError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.done {
            return None;
        }
        if self.left == 0 {
            self.done = true;
            let clean = self.cursor.is_empty();
            return (!clean).then_some(Err(RecordsError::Corrupt("bytes after the last record")));
        }
        self.left -= 1;
        let record = self.read(usize::MAX);
        self.done = record.is_err();
        Some(record)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        // The count was checked against the size of the payload.
        (0, Some(self.left + 1))
    }
}

impl std::iter::FusedIterator for RecordIter<'_> {}

impl<'a> BatchView<'a> {
    /// Reads the records. A compressed batch is decompressed into `scratch`, which is cleared first
    /// and can be reused. Otherwise the records borrow from the batch.
    ///
    /// # Errors
    /// [`RecordsError::TooLarge`] if they decompress to more than `limits` allows,
    /// [`RecordsError::UnsupportedCompression`], [`RecordsError::Corrupt`].
    pub fn records<'s>(
        &self,
        scratch: &'s mut Vec<u8>,
        limits: DecompressLimits,
    ) -> Result<RecordIter<'s>, RecordsError>
    where
        'a: 's,
    {
        let payload: &'s [u8] = match self.codec()? {
            Codec::None => self.body(),
            codec => {
                decompress(codec, self.body(), limits, scratch)?;
                scratch
            }
        };
        RecordIter::new(self, payload)
    }

    /// Starts to decompress the records in steps. [`BatchView::records_in`] reads the result.
    ///
    /// # Errors
    /// [`RecordsError::UnsupportedCompression`], [`RecordsError::Corrupt`].
    pub fn decompression(
        &self,
        limits: DecompressLimits,
    ) -> Result<Decompressor<'a>, RecordsError> {
        Decompressor::new(self.codec()?, self.body(), limits)
    }

    /// Reads the records from `payload`, the decompressed content of the batch.
    ///
    /// # Errors
    /// [`RecordsError::Corrupt`].
    pub fn records_in<'s>(&self, payload: &'s [u8]) -> Result<RecordIter<'s>, RecordsError> {
        RecordIter::new(self, payload)
    }
}
