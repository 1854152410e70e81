//! Decodes values from a frame.

// A core checks a whole request without a yield. A profile-guided build inlines nothing into the
// messages that its training has not sent, unless it must.
#![expect(
    clippy::inline_always,
    reason = "a call for each entry makes the check of a large request stall its core"
)]

use std::borrow::Cow;

use super::{Array, Element, Records};
use crate::ids::TopicId;

/// The longest unsigned varint of 32 bits.
const VARINT_BYTES_MAX: usize = 5;
/// The longest string. The original encoding has a 16-bit length, and Kafka applies the same limit
/// to compact strings.
const STRING_BYTES_MAX: usize = 0x7fff;
/// The bytes of ASCII that take as long to check as one more short string.
const ASCII_BYTES_OF_A_STRING: usize = 256;
/// The same for other text.
const OTHER_BYTES_OF_A_STRING: usize = 16;

/// Why a message is invalid. Close the connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The frame ends inside a field.
    #[error("{wanted} more bytes were announced than the {left} that are left")]
    Truncated {
        /// The number of bytes that the field needs.
        wanted: usize,
        /// The number of bytes that are there.
        left: usize,
    },
    /// A length or count is negative although null is not allowed, or larger than the rest of the
    /// frame.
    #[error("a length of {0} is impossible here")]
    BadLength(i64),
    /// A variable-length number is too long.
    #[error("a varint is longer than {VARINT_BYTES_MAX} bytes")]
    VarintTooLong,
    /// A string is longer than Kafka allows.
    #[error("a string of {0} bytes is longer than {STRING_BYTES_MAX}")]
    StringTooLong(usize),
    /// The arrays of the message have more entries than allowed.
    #[error("{count} more entries were announced where {left} more are allowed")]
    TooManyEntries {
        /// The number of entries of the array that exceeds the limit.
        count: usize,
        /// The number of entries that were still allowed.
        left: usize,
    },
    /// The arrays of the message have more strings than allowed.
    #[error("its arrays have more strings than are allowed")]
    TooManyStrings,
    /// A string is not UTF-8.
    #[error("a string is not UTF-8")]
    NotUtf8,
    /// The message does not have this version.
    #[error("version {0} is not known")]
    UnknownVersion(i16),
    /// The message is followed by more bytes.
    #[error("{0} bytes are left after the last field")]
    Trailing(usize),
}

/// A position in a frame, with the encoding of the message and the number of entries that may
/// follow.
#[derive(Debug, Clone)]
pub struct Reader<'a> {
    rest: &'a [u8],
    flexible: bool,
    entries_left: usize,
    strings_left: usize,
}

impl<'a> Reader<'a> {
    /// Starts at the beginning of `bytes`.
    pub fn new(bytes: &'a [u8]) -> Reader<'a> {
        Reader {
            rest: bytes,
            flexible: false,
            entries_left: usize::MAX,
            strings_left: usize::MAX,
        }
    }

    /// Reads entries that were already checked and counted.
    pub(super) fn resume(rest: &'a [u8], flexible: bool) -> Reader<'a> {
        Reader {
            rest,
            flexible,
            entries_left: usize::MAX,
            strings_left: usize::MAX,
        }
    }

    /// Limits the number of entries that may follow: elements of arrays, including nested ones, and
    /// tagged fields. An entry may take only one byte, so this limits the time to check a frame and
    /// the memory built from it. The limit is checked once per array, before its first element.
    pub fn set_entries_left(&mut self, entries: usize) {
        self.entries_left = entries;
    }

    /// Limits the number of strings in the arrays that follow. An entry with a string takes three
    /// times as long to check as one without. A long string counts once more for each 256 bytes,
    /// and for each 16 bytes if it is not ASCII.
    pub fn set_strings_left(&mut self, strings: usize) {
        self.strings_left = strings;
    }

    /// The number of entries that may still follow.
    pub fn entries_left(&self) -> usize {
        self.entries_left
    }

    /// Counts the entries of an array.
    #[inline(always)]
    fn announce(&mut self, count: usize) -> Result<(), DecodeError> {
        match self.entries_left.checked_sub(count) {
            Some(left) => {
                self.entries_left = left;
                Ok(())
            }
            None => Err(DecodeError::TooManyEntries {
                count,
                left: self.entries_left,
            }),
        }
    }

    /// Selects the encoding: with or without compact lengths and tagged fields.
    pub fn set_flexible(&mut self, flexible: bool) {
        self.flexible = flexible;
    }

    /// Whether the message has compact lengths and tagged fields.
    pub fn flexible(&self) -> bool {
        self.flexible
    }

    /// The bytes that were not read yet.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }

    /// Checks that no bytes are left.
    ///
    /// # Errors
    /// [`DecodeError::Trailing`].
    pub fn finish(&self) -> Result<(), DecodeError> {
        if self.rest.is_empty() {
            Ok(())
        } else {
            Err(DecodeError::Trailing(self.rest.len()))
        }
    }

    /// The next `count` bytes.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    #[inline(always)]
    pub fn take(&mut self, count: usize) -> Result<&'a [u8], DecodeError> {
        match self.rest.split_at_checked(count) {
            Some((taken, rest)) => {
                self.rest = rest;
                Ok(taken)
            }
            None => Err(DecodeError::Truncated {
                wanted: count,
                left: self.rest.len(),
            }),
        }
    }

    #[inline(always)]
    fn fixed<const N: usize>(&mut self) -> Result<[u8; N], DecodeError> {
        match self.rest.split_first_chunk::<N>() {
            Some((taken, rest)) => {
                self.rest = rest;
                Ok(*taken)
            }
            None => Err(DecodeError::Truncated {
                wanted: N,
                left: self.rest.len(),
            }),
        }
    }

    /// One byte.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    #[inline]
    pub fn i8(&mut self) -> Result<i8, DecodeError> {
        self.fixed().map(i8::from_be_bytes)
    }

    /// A byte that is not 0.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    #[inline]
    pub fn bool(&mut self) -> Result<bool, DecodeError> {
        Ok(self.i8()? != 0)
    }

    /// Two bytes.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    #[inline]
    pub fn i16(&mut self) -> Result<i16, DecodeError> {
        self.fixed().map(i16::from_be_bytes)
    }

    /// Two bytes, unsigned.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    #[inline]
    pub fn u16(&mut self) -> Result<u16, DecodeError> {
        self.fixed().map(u16::from_be_bytes)
    }

    /// Four bytes.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    #[inline]
    pub fn i32(&mut self) -> Result<i32, DecodeError> {
        self.fixed().map(i32::from_be_bytes)
    }

    /// Four bytes, unsigned.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    #[inline]
    pub fn u32(&mut self) -> Result<u32, DecodeError> {
        self.fixed().map(u32::from_be_bytes)
    }

    /// Eight bytes.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    #[inline]
    pub fn i64(&mut self) -> Result<i64, DecodeError> {
        self.fixed().map(i64::from_be_bytes)
    }

    /// Eight bytes of IEEE 754.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    #[inline]
    pub fn f64(&mut self) -> Result<f64, DecodeError> {
        self.fixed().map(f64::from_be_bytes)
    }

    /// Sixteen bytes.
    ///
    /// # Errors
    /// [`DecodeError::Truncated`].
    #[inline]
    pub fn uuid(&mut self) -> Result<TopicId, DecodeError> {
        self.fixed().map(TopicId)
    }

    /// An unsigned varint of at most 32 bits.
    ///
    /// # Errors
    /// [`DecodeError::VarintTooLong`] or [`DecodeError::Truncated`].
    #[inline(always)]
    pub fn uvarint(&mut self) -> Result<u32, DecodeError> {
        // Most are lengths and counts below 127, or zero for no tagged fields. Handle one byte
        // first.
        match self.rest {
            [byte, rest @ ..] if byte & 0x80 == 0 => {
                self.rest = rest;
                Ok(u32::from(*byte))
            }
            _ => {
                let (value, rest) = long_uvarint(self.rest)?;
                self.rest = rest;
                Ok(value)
            }
        }
    }

    /// A length that does not exceed the remaining bytes. `None` for null.
    #[inline(always)]
    fn length(
        &mut self,
        fixed: impl FnOnce(&mut Self) -> Result<i64, DecodeError>,
    ) -> Result<Option<usize>, DecodeError> {
        let length = if self.flexible {
            i64::from(self.uvarint()?) - 1
        } else {
            fixed(self)?
        };
        match usize::try_from(length) {
            Ok(length) if length <= self.rest.len() => Ok(Some(length)),
            Ok(length) => Err(DecodeError::Truncated {
                wanted: length,
                left: self.rest.len(),
            }),
            Err(_) if length == -1 => Ok(None),
            Err(_) => Err(DecodeError::BadLength(length)),
        }
    }

    /// A string that may be null.
    ///
    /// # Errors
    /// [`DecodeError`].
    #[inline]
    pub fn nullable_string(&mut self) -> Result<Option<Cow<'a, str>>, DecodeError> {
        match self.text()? {
            Some(text) => Ok(Some(Cow::Borrowed(utf8(text)?))),
            None => Ok(None),
        }
    }

    /// The bytes of a nullable string, not checked for UTF-8.
    #[inline(always)]
    fn text(&mut self) -> Result<Option<&'a [u8]>, DecodeError> {
        match self.length(|reader| reader.i16().map(i64::from))? {
            Some(length) if length > STRING_BYTES_MAX => Err(DecodeError::StringTooLong(length)),
            Some(length) => self.take(length).map(Some),
            None => Ok(None),
        }
    }

    /// Skips a nullable string. Returns whether it is not null.
    ///
    /// # Errors
    /// [`DecodeError`].
    #[inline(always)]
    pub fn skip_nullable_string(&mut self) -> Result<bool, DecodeError> {
        let Some(text) = self.text()? else {
            return Ok(false);
        };
        self.count_strings(1 + text.len() / ASCII_BYTES_OF_A_STRING)?;
        // Most strings are ASCII, which is much faster to check than UTF-8.
        if !text.is_ascii() {
            self.count_strings(text.len() / OTHER_BYTES_OF_A_STRING)?;
            utf8(text)?;
        }
        Ok(true)
    }

    #[inline(always)]
    fn count_strings(&mut self, count: usize) -> Result<(), DecodeError> {
        let left = self.strings_left.checked_sub(count);
        self.strings_left = left.ok_or(DecodeError::TooManyStrings)?;
        Ok(())
    }

    /// Skips a string.
    ///
    /// # Errors
    /// [`DecodeError`], also for null.
    #[inline(always)]
    pub fn skip_string(&mut self) -> Result<(), DecodeError> {
        if self.skip_nullable_string()? {
            Ok(())
        } else {
            Err(DecodeError::BadLength(-1))
        }
    }

    /// A string.
    ///
    /// # Errors
    /// [`DecodeError`], also for null.
    #[inline]
    pub fn string(&mut self) -> Result<Cow<'a, str>, DecodeError> {
        self.nullable_string()?.ok_or(DecodeError::BadLength(-1))
    }

    /// Bytes that may be null.
    ///
    /// # Errors
    /// [`DecodeError`].
    #[inline]
    pub fn nullable_bytes(&mut self) -> Result<Option<Cow<'a, [u8]>>, DecodeError> {
        match self.length(|reader| reader.i32().map(i64::from))? {
            Some(length) => Ok(Some(Cow::Borrowed(self.take(length)?))),
            None => Ok(None),
        }
    }

    /// Bytes.
    ///
    /// # Errors
    /// [`DecodeError`], also for null.
    #[inline]
    pub fn bytes(&mut self) -> Result<Cow<'a, [u8]>, DecodeError> {
        self.nullable_bytes()?.ok_or(DecodeError::BadLength(-1))
    }

    /// Record batches.
    ///
    /// # Errors
    /// [`DecodeError`].
    #[inline]
    pub fn records(&mut self) -> Result<Records<'a>, DecodeError> {
        match self.length(|reader| reader.i32().map(i64::from))? {
            Some(length) => Ok(Records::Bytes(self.take(length)?)),
            None => Ok(Records::Null),
        }
    }

    /// A nullable array. Checks every element, so iterating over the array cannot fail.
    ///
    /// # Errors
    /// [`DecodeError`].
    #[inline]
    pub fn nullable_array<T: Element<'a>>(
        &mut self,
        version: i16,
    ) -> Result<Option<Array<'a, T>>, DecodeError> {
        let Some(count) = self.count()? else {
            return Ok(None);
        };
        let start = self.rest;
        self.skip::<T>(count, version)?;
        let used = start.len() - self.rest.len();
        let bytes = start.get(..used).unwrap_or_default();
        Ok(Some(Array::on_the_wire(
            bytes,
            count,
            version,
            self.flexible,
        )))
    }

    /// An array.
    ///
    /// # Errors
    /// [`DecodeError`], also for null.
    #[inline]
    pub fn array<T: Element<'a>>(&mut self, version: i16) -> Result<Array<'a, T>, DecodeError> {
        self.nullable_array(version)?
            .ok_or(DecodeError::BadLength(-1))
    }

    /// The number of elements that follow, `None` for a null array. An element takes at least one
    /// byte, so a larger count is invalid.
    #[inline(always)]
    fn count(&mut self) -> Result<Option<usize>, DecodeError> {
        let count = self.length(|reader| reader.i32().map(i64::from))?;
        self.announce(count.unwrap_or(0))?;
        Ok(count)
    }

    /// Skips `count` elements.
    ///
    /// # Errors
    /// [`DecodeError`].
    #[inline(always)]
    pub fn skip<T: Element<'a>>(&mut self, count: usize, version: i16) -> Result<(), DecodeError> {
        if count > 0 {
            *self = T::skip(self.clone(), count, version)?;
        }
        Ok(())
    }

    /// Skips a nullable array. Returns whether it is not null.
    ///
    /// # Errors
    /// [`DecodeError`].
    #[inline(always)]
    pub fn skip_nullable_array<T: Element<'a>>(
        &mut self,
        version: i16,
    ) -> Result<bool, DecodeError> {
        let count = self.count()?;
        self.skip::<T>(count.unwrap_or(0), version)?;
        Ok(count.is_some())
    }

    /// Skips an array.
    ///
    /// # Errors
    /// [`DecodeError`], also for null.
    #[inline(always)]
    pub fn skip_array<T: Element<'a>>(&mut self, version: i16) -> Result<(), DecodeError> {
        if self.skip_nullable_array::<T>(version)? {
            Ok(())
        } else {
            Err(DecodeError::BadLength(-1))
        }
    }

    /// A nullable struct. It begins with a byte, which is -1 for null.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn nullable_struct<T: Element<'a>>(
        &mut self,
        version: i16,
    ) -> Result<Option<T>, DecodeError> {
        if self.i8()? < 0 {
            Ok(None)
        } else {
            T::decode(self, version).map(Some)
        }
    }

    /// Skips a nullable struct.
    ///
    /// # Errors
    /// [`DecodeError`].
    pub fn skip_nullable_struct<T: Element<'a>>(
        &mut self,
        version: i16,
    ) -> Result<(), DecodeError> {
        if self.i8()? < 0 {
            Ok(())
        } else {
            self.skip::<T>(1, version)
        }
    }

    /// Reads the tagged fields at the end of a struct. `field` reads the fields that it knows and
    /// returns `true`; all others are skipped.
    ///
    /// # Errors
    /// [`DecodeError`].
    #[inline(always)]
    pub fn tagged(
        &mut self,
        field: impl FnMut(u32, &mut Reader<'a>) -> Result<bool, DecodeError>,
    ) -> Result<(), DecodeError> {
        if self.flexible {
            let count = self.uvarint()?;
            if count > 0 {
                *self = tagged_fields(self.clone(), count, field)?;
            }
        }
        Ok(())
    }

    /// Skips all tagged fields. Its callers share one copy of that code.
    ///
    /// # Errors
    /// [`DecodeError`].
    #[inline(always)]
    pub fn skip_tagged(&mut self) -> Result<(), DecodeError> {
        self.tagged(|_, _| Ok(false))
    }
}

// The functions below handle rare cases. They take and return positions by value, so that the
// compiler can keep the reader in registers.

fn utf8(bytes: &[u8]) -> Result<&str, DecodeError> {
    std::str::from_utf8(bytes).map_err(|_| DecodeError::NotUtf8)
}

/// Reads an unsigned varint. Returns it with the remaining bytes.
#[inline(never)]
fn long_uvarint(mut rest: &[u8]) -> Result<(u32, &[u8]), DecodeError> {
    let mut value = 0_u64;
    for place in 0..VARINT_BYTES_MAX {
        let Some((byte, after)) = rest.split_first() else {
            return Err(DecodeError::Truncated { wanted: 1, left: 0 });
        };
        rest = after;
        value |= u64::from(byte & 0x7f) << (7 * place);
        if byte & 0x80 == 0 {
            let value = u32::try_from(value).map_err(|_| DecodeError::VarintTooLong)?;
            return Ok((value, rest));
        }
    }
    Err(DecodeError::VarintTooLong)
}

/// Skips `count` tagged fields.
#[cold]
#[inline(never)]
fn tagged_fields<'a>(
    mut reader: Reader<'a>,
    count: u32,
    mut field: impl FnMut(u32, &mut Reader<'a>) -> Result<bool, DecodeError>,
) -> Result<Reader<'a>, DecodeError> {
    reader.announce(count as usize)?;
    for _ in 0..count {
        let tag = reader.uvarint()?;
        let size = reader.uvarint()? as usize;
        let mut inside = Reader {
            rest: reader.take(size)?,
            ..reader
        };
        if field(tag, &mut inside)? {
            inside.finish()?;
        }
        reader.entries_left = inside.entries_left;
        reader.strings_left = inside.strings_left;
    }
    Ok(reader)
}
