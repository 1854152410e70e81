//! Encodes a message, and records where batches must be inserted.

use std::sync::Arc;

use super::{Element, Records};
use crate::ids::TopicId;

/// Why a message can't be encoded.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum EncodeError {
    /// The message does not have this version.
    #[error("version {0} is not known")]
    UnknownVersion(i16),
    /// A field is set that this version does not support.
    #[error("{field} can't be said in version {version}")]
    NoSuchField {
        /// The field.
        field: &'static str,
        /// The version.
        version: i16,
    },
    /// A field is null although this version does not allow it.
    #[error("{field} can't be null in version {version}")]
    Null {
        /// The field.
        field: &'static str,
        /// The version.
        version: i16,
    },
    /// A string or byte array is too long for its length field.
    #[error("{0} bytes are more than the length can say")]
    TooLong(usize),
}

/// A place in the message where other bytes must be inserted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Splice {
    /// The position in the encoded bytes.
    pub position: usize,
    /// The number of bytes to insert.
    pub len: usize,
    /// The memory that has these bytes, and where they begin. `None` for records, which the caller
    /// has.
    pub encoded: Option<(Arc<Vec<u8>>, usize)>,
}

/// The content of a writer that is done.
#[derive(Debug, Clone)]
pub(super) struct EncodedChunk {
    bytes: Arc<Vec<u8>>,
    splices: Vec<Splice>,
    errors: Vec<(i16, u64)>,
    flexible: bool,
}

/// The most encoded bytes that are copied from one writer to another. Copying 1 MiB into new memory
/// takes about 0.5 ms.
const COPIED_BYTES_MAX: usize = 64 << 10;

/// A message that is being encoded.
#[derive(Debug, Default, Clone)]
pub struct Writer {
    out: Vec<u8>,
    splices: Vec<Splice>,
    /// The sum of their lengths.
    spliced_bytes: usize,
    errors: Vec<(i16, u64)>,
    flexible: bool,
}

impl Writer {
    /// Creates an empty writer.
    pub fn new() -> Writer {
        Writer::default()
    }

    /// Creates an empty writer with room for this many encoded bytes.
    pub fn with_capacity(bytes: usize) -> Writer {
        Writer {
            out: Vec::with_capacity(bytes),
            ..Writer::default()
        }
    }

    /// Removes the content, and keeps the memory for the next message.
    #[inline]
    pub fn clear(&mut self) {
        self.out.clear();
        self.splices.clear();
        self.spliced_bytes = 0;
        self.errors.clear();
        self.flexible = false;
    }

    /// Selects the encoding: with or without compact lengths and tagged fields.
    pub fn set_flexible(&mut self, flexible: bool) {
        self.flexible = flexible;
    }

    /// Whether the message has compact lengths and tagged fields.
    pub fn flexible(&self) -> bool {
        self.flexible
    }

    /// The number of encoded bytes, without those to insert.
    pub fn len(&self) -> usize {
        self.out.len()
    }

    /// Whether the writer is empty.
    pub fn is_empty(&self) -> bool {
        self.out.is_empty()
    }

    /// The encoded bytes.
    pub fn as_slice(&self) -> &[u8] {
        &self.out
    }

    /// The size of the whole message, including the bytes to insert.
    pub fn total_len(&self) -> usize {
        self.out.len() + self.spliced_bytes
    }

    /// The encoded bytes, and the places where others must be inserted, in order.
    pub fn into_parts(self) -> (Vec<u8>, Vec<Splice>) {
        (self.out, self.splices)
    }

    /// Counts an error code of the response. Ignores success.
    #[inline]
    pub fn note_error(&mut self, code: i16) {
        if code != 0 {
            self.count_error(code, 1);
        }
    }

    #[inline(never)]
    fn count_error(&mut self, code: i16, times: u64) {
        // There are about 130 codes, but few different ones in a response. So search a list.
        match self.errors.iter_mut().find(|(known, _)| *known == code) {
            Some((_, count)) => *count += times,
            None => self.errors.push((code, times)),
        }
    }

    /// The error codes in the response and how often each occurs, for the whole response and for
    /// each topic, partition or resource.
    pub fn errors(&self) -> &[(i16, u64)] {
        &self.errors
    }

    /// Overwrites four bytes with a length that was not known before.
    pub fn patch_i32(&mut self, position: usize, value: i32) {
        if let Some(place) = self.out.get_mut(position..position + 4) {
            place.copy_from_slice(&value.to_be_bytes());
        }
    }

    /// Appends bytes.
    #[inline]
    pub fn raw(&mut self, bytes: &[u8]) {
        self.out.extend_from_slice(bytes);
    }

    /// Writes fields of fixed width, at most `ROOM` bytes in total, and checks the capacity only
    /// once.
    #[inline]
    pub fn run<const ROOM: usize>(&mut self, write: impl FnOnce(&mut Run<'_>)) {
        let start = self.out.len();
        // Reserve the room with a few stores. Then no further check is needed per field.
        self.out.extend_from_slice(&[0; ROOM]);
        if let Some(room) = self.out.last_chunk_mut::<ROOM>() {
            let mut run = Run { room };
            write(&mut run);
            let left = run.room.len();
            self.out.truncate(start + (ROOM - left));
        }
    }

    /// One byte.
    #[inline]
    pub fn i8(&mut self, value: i8) {
        self.raw(&value.to_be_bytes());
    }

    /// 1 or 0.
    #[inline]
    pub fn bool(&mut self, value: bool) {
        self.i8(i8::from(value));
    }

    /// Two bytes.
    #[inline]
    pub fn i16(&mut self, value: i16) {
        self.raw(&value.to_be_bytes());
    }

    /// Two bytes, unsigned.
    #[inline]
    pub fn u16(&mut self, value: u16) {
        self.raw(&value.to_be_bytes());
    }

    /// Four bytes.
    #[inline]
    pub fn i32(&mut self, value: i32) {
        self.raw(&value.to_be_bytes());
    }

    /// Four bytes, unsigned.
    #[inline]
    pub fn u32(&mut self, value: u32) {
        self.raw(&value.to_be_bytes());
    }

    /// Eight bytes.
    #[inline]
    pub fn i64(&mut self, value: i64) {
        self.raw(&value.to_be_bytes());
    }

    /// Eight bytes of IEEE 754.
    #[inline]
    pub fn f64(&mut self, value: f64) {
        self.raw(&value.to_be_bytes());
    }

    /// Sixteen bytes.
    #[inline]
    pub fn uuid(&mut self, value: TopicId) {
        self.raw(&value.0);
    }

    /// An unsigned varint.
    #[inline]
    pub fn uvarint(&mut self, value: u32) {
        // Most are lengths and counts below 127, or zero for no tagged fields. Handle one byte
        // first.
        match u8::try_from(value) {
            Ok(byte) if byte < 0x80 => self.out.push(byte),
            _ => self.long_uvarint(value),
        }
    }

    #[inline(never)]
    fn long_uvarint(&mut self, value: u32) {
        let byte = |place: u32| (value >> (7 * place)).to_le_bytes()[0] | 0x80;
        let last = |place: u32| byte(place) & 0x7f;
        match value {
            // Covers the records of most messages, and of a batch up to 2 MiB.
            0..0x4000 => self.raw(&[byte(0), last(1)]),
            0x4000..0x20_0000 => self.raw(&[byte(0), byte(1), last(2)]),
            0x20_0000..0x1000_0000 => self.raw(&[byte(0), byte(1), byte(2), last(3)]),
            _ => self.raw(&[byte(0), byte(1), byte(2), byte(3), last(4)]),
        }
    }

    #[inline]
    fn compact(&mut self, length: Option<usize>) -> Result<(), EncodeError> {
        let said = length.map_or(Some(0), |length| u32::try_from(length).ok()?.checked_add(1));
        self.uvarint(said.ok_or(EncodeError::TooLong(length.unwrap_or_default()))?);
        Ok(())
    }

    /// A string, or null.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`].
    #[inline]
    pub fn string(&mut self, text: Option<&str>) -> Result<(), EncodeError> {
        let length = text.map(str::len);
        if self.flexible {
            self.compact(length)?;
        } else {
            let said = length.map_or(Ok(-1), i16::try_from);
            self.i16(said.map_err(|_| EncodeError::TooLong(length.unwrap_or_default()))?);
        }
        self.raw(text.unwrap_or_default().as_bytes());
        Ok(())
    }

    #[inline]
    fn bytes_length(&mut self, length: Option<usize>) -> Result<(), EncodeError> {
        if self.flexible {
            return self.compact(length);
        }
        let said = length.map_or(Ok(-1), i32::try_from);
        self.i32(said.map_err(|_| EncodeError::TooLong(length.unwrap_or_default()))?);
        Ok(())
    }

    /// Bytes, or null.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`].
    #[inline]
    pub fn bytes(&mut self, bytes: Option<&[u8]>) -> Result<(), EncodeError> {
        self.bytes_length(bytes.map(<[u8]>::len))?;
        self.raw(bytes.unwrap_or_default());
        Ok(())
    }

    /// Record batches, or a place where they must be inserted.
    ///
    /// # Errors
    /// [`EncodeError::TooLong`].
    #[inline]
    pub fn records(&mut self, records: Records<'_>) -> Result<(), EncodeError> {
        match records {
            Records::Null => self.bytes_length(None),
            Records::Bytes(bytes) => self.bytes(Some(bytes)),
            Records::Splice(len) => {
                self.bytes_length(Some(len))?;
                self.splice(len, None);
                Ok(())
            }
        }
    }

    #[inline]
    fn splice(&mut self, len: usize, encoded: Option<(Arc<Vec<u8>>, usize)>) {
        if len > 0 {
            self.spliced_bytes += len;
            self.splices.push(Splice {
                position: self.out.len(),
                len,
                encoded,
            });
        }
    }

    /// The number of elements of an array, `None` for a null array.
    #[inline]
    pub fn count(&mut self, count: Option<usize>) {
        // An array in memory has fewer than 2^31 elements, because each takes at least a byte.
        let count = count.map_or(-1, |count| i32::try_from(count).unwrap_or(i32::MAX));
        if self.flexible {
            self.uvarint(count.cast_unsigned().wrapping_add(1));
        } else {
            self.i32(count);
        }
    }

    /// A nullable struct.
    ///
    /// # Errors
    /// [`EncodeError`].
    pub fn nullable_struct<'a, T: Element<'a>>(
        &mut self,
        value: Option<&T>,
        version: i16,
    ) -> Result<(), EncodeError> {
        match value {
            None => {
                self.i8(-1);
                Ok(())
            }
            Some(value) => {
                self.i8(1);
                value.encode(self, version)
            }
        }
    }

    /// A tagged field: its tag, its size, and the bytes that `write` writes.
    ///
    /// # Errors
    /// [`EncodeError`].
    #[cold]
    pub fn tagged(
        &mut self,
        tag: u32,
        write: impl FnOnce(&mut Writer) -> Result<(), EncodeError>,
    ) -> Result<(), EncodeError> {
        self.uvarint(tag);
        let at = self.out.len();
        let before = self.total_len();
        let spliced = self.splices.len();
        // Most sizes take one byte. Reserve one and correct it if necessary.
        self.out.push(0);
        write(self)?;
        let size = self.total_len() - before - 1;
        if let (Ok(byte @ 0..0x80), Some(place)) = (u8::try_from(size), self.out.get_mut(at)) {
            *place = byte;
            return Ok(());
        }
        let mut said = Writer::new();
        said.uvarint(u32::try_from(size).map_err(|_| EncodeError::TooLong(size))?);
        for splice in self.splices.iter_mut().skip(spliced) {
            splice.position += said.len() - 1;
        }
        self.out.splice(at..=at, said.out);
        Ok(())
    }

    /// Appends the content of another writer. Many bytes stay where they are, and are inserted when
    /// the message is sent.
    pub(super) fn append(&mut self, other: &EncodedChunk) {
        assert_eq!(self.flexible, other.flexible, "both in one encoding");
        let mut begin = 0;
        for Splice {
            position,
            len,
            encoded,
        } in &other.splices
        {
            self.append_bytes(&other.bytes, begin, *position);
            self.splice(*len, encoded.clone());
            begin = *position;
        }
        self.append_bytes(&other.bytes, begin, other.bytes.len());
        for (code, times) in &other.errors {
            self.count_error(*code, *times);
        }
    }

    fn append_bytes(&mut self, bytes: &Arc<Vec<u8>>, begin: usize, end: usize) {
        if end - begin > COPIED_BYTES_MAX {
            self.splice(end - begin, Some((Arc::clone(bytes), begin)));
        } else {
            self.raw(&bytes[begin..end]);
        }
    }
}

impl From<Writer> for EncodedChunk {
    fn from(writer: Writer) -> EncodedChunk {
        EncodedChunk {
            bytes: Arc::new(writer.out),
            splices: writer.splices,
            errors: writer.errors,
            flexible: writer.flexible,
        }
    }
}

/// Writes fields of fixed width; see [`Writer::run`].
#[derive(Debug)]
pub struct Run<'w> {
    room: &'w mut [u8],
}

impl Run<'_> {
    #[inline]
    fn put<const WIDTH: usize>(&mut self, bytes: [u8; WIDTH]) {
        // The generator has computed the room from the same fields.
        let room = std::mem::take(&mut self.room);
        let (place, room) = room
            .split_first_chunk_mut()
            .expect("the run has room for its fields");
        *place = bytes;
        self.room = room;
    }
}

macro_rules! fixed {
    ($($name:ident: $type:ty;)*) => {
        impl Run<'_> {$(
            /// As [`Writer`] does.
            #[inline]
            pub fn $name(&mut self, value: $type) {
                self.put(value.to_be_bytes());
            }
        )*}
    };
}

fixed! {
    i8: i8;
    i16: i16;
    u16: u16;
    i32: i32;
    u32: u32;
    i64: i64;
    f64: f64;
}

impl Run<'_> {
    /// 1 or 0.
    #[inline]
    pub fn bool(&mut self, value: bool) {
        self.put([u8::from(value)]);
    }

    /// Sixteen bytes.
    #[inline]
    pub fn uuid(&mut self, value: TopicId) {
        self.put(value.0);
    }
}
