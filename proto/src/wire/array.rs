//! Arrays in messages: received ones that are not decoded, and ones to be sent.

use std::borrow::Cow;
use std::fmt;

use super::writer::EncodedChunk;
use super::{DecodeError, EncodeError, Reader, Writer};
use crate::ids::TopicId;

/// An element of an [`Array`].
pub trait Element<'a>: Sized + Clone {
    /// Decodes one element.
    ///
    /// # Errors
    /// [`DecodeError`].
    fn decode(reader: &mut Reader<'a>, version: i16) -> Result<Self, DecodeError>;

    /// Skips `count` elements. Checks everything that `decode` checks, but builds nothing.
    ///
    /// # Errors
    /// [`DecodeError`], whenever `decode` returns one.
    fn skip(reader: Reader<'a>, count: usize, version: i16) -> Result<Reader<'a>, DecodeError>;

    /// Encodes one element.
    ///
    /// # Errors
    /// [`EncodeError`].
    fn encode(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError>;
}

#[derive(Clone)]
enum Inner<'a, T> {
    Wire {
        bytes: &'a [u8],
        count: usize,
        version: i16,
        flexible: bool,
    },
    Items(Vec<T>),
    // Boxed, so that the common variants stay small.
    Written(Box<EncodedElements>),
}

/// Elements that an [`ArrayBuilder`] has encoded.
#[derive(Debug, Clone)]
struct EncodedElements {
    chunks: Vec<EncodedChunk>,
    count: usize,
    version: i16,
}

impl EncodedElements {
    // Only long arrays get here. Inlined, this would slow the encoding of every short one.
    #[cold]
    fn append_to(&self, writer: &mut Writer, version: i16) {
        assert_eq!(self.version, version, "written as it is sent");
        for chunk in &self.chunks {
            writer.append(chunk);
        }
    }
}

/// The most elements that an [`ArrayBuilder`] keeps before it encodes them. Most responses have
/// fewer, and this many are encoded in one short step.
const ITEMS_MAX: usize = 256;
/// The same for the elements of their own arrays, in all.
const NESTED_MAX: usize = 2_048;

/// The size at which an [`ArrayBuilder`] begins another buffer. A buffer is copied when it grows,
/// which takes 5 ms for 16 MiB.
const CHUNK_BYTES: usize = 1_000_000;

/// An array of elements. A received array stays encoded; its elements were checked, and are decoded
/// during iteration. An array to be sent is made [from a vector](From), or [one by
/// one](ArrayBuilder) if there may be many elements.
#[derive(Clone)]
pub struct Array<'a, T>(Inner<'a, T>);

impl<T> Default for Array<'_, T> {
    fn default() -> Self {
        Array(Inner::Items(Vec::new()))
    }
}

impl<T> From<Vec<T>> for Array<'_, T> {
    fn from(items: Vec<T>) -> Self {
        Array(Inner::Items(items))
    }
}

impl<'a, T: Element<'a>> FromIterator<T> for Array<'a, T> {
    fn from_iter<I: IntoIterator<Item = T>>(items: I) -> Self {
        Array(Inner::Items(items.into_iter().collect()))
    }
}

impl<'a, T: Element<'a>> Array<'a, T> {
    /// An array of `count` elements in `bytes`, which were already checked.
    pub(super) fn on_the_wire(bytes: &'a [u8], count: usize, version: i16, flexible: bool) -> Self {
        Array(Inner::Wire {
            bytes,
            count,
            version,
            flexible,
        })
    }

    /// The number of elements.
    pub fn len(&self) -> usize {
        match &self.0 {
            Inner::Wire { count, .. } => *count,
            Inner::Items(items) => items.len(),
            Inner::Written(written) => written.count,
        }
    }

    /// Whether there are no elements.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Iterates over the elements.
    ///
    /// # Panics
    /// If they are already encoded, as an [`ArrayBuilder`] does with many. Such an array can only
    /// be sent.
    pub fn iter(&self) -> Iter<'_, 'a, T> {
        match &self.0 {
            Inner::Wire {
                bytes,
                count,
                version,
                flexible,
            } => Iter::Wire {
                reader: Reader::resume(bytes, *flexible),
                left: *count,
                version: *version,
            },
            Inner::Items(items) => Iter::Items(items.iter()),
            Inner::Written(_) => unreachable!("written elements are sent, not walked"),
        }
    }

    /// Removes and returns the first `count` elements, or all if there are fewer. Elements of a
    /// received array are skipped and not decoded.
    ///
    /// # Panics
    /// If the elements are already encoded.
    #[must_use]
    pub fn take_front(&mut self, count: usize) -> Array<'a, T> {
        match &mut self.0 {
            Inner::Wire {
                bytes,
                count: left,
                version,
                flexible,
            } => {
                let count = count.min(*left);
                let behind = T::skip(Reader::resume(bytes, *flexible), count, *version);
                let behind = behind.expect("every element was checked").rest();
                let front = &bytes[..bytes.len() - behind.len()];
                *bytes = behind;
                *left -= count;
                Array::on_the_wire(front, count, *version, *flexible)
            }
            Inner::Items(items) => {
                let count = count.min(items.len());
                Array(Inner::Items(items.drain(..count).collect()))
            }
            Inner::Written(_) => unreachable!("written elements are sent, not walked"),
        }
    }

    /// Encodes the length and the elements.
    ///
    /// # Errors
    /// [`EncodeError`].
    #[inline]
    pub fn encode(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
        writer.count(Some(self.len()));
        match &self.0 {
            // Access the items directly, because `iter` would clone them.
            Inner::Items(items) => {
                for item in items {
                    item.encode(writer, version)?;
                }
                Ok(())
            }
            Inner::Written(written) => {
                written.append_to(writer, version);
                Ok(())
            }
            Inner::Wire { .. } => self.encode_again(writer, version),
        }
    }

    /// Encodes received elements again.
    #[cold]
    fn encode_again(&self, writer: &mut Writer, version: i16) -> Result<(), EncodeError> {
        self.iter()
            .try_for_each(|item| item.encode(writer, version))
    }
}

/// Collects the elements of an array to be sent. If there are more than a few, it encodes them as
/// they arrive. So a long array takes only the memory of its encoded bytes, is built in steps, and
/// is sent without a copy.
#[derive(Debug)]
pub struct ArrayBuilder<T> {
    /// The first elements, until there are too many.
    items: Vec<T>,
    /// The number of elements that are nested in them.
    nested: usize,
    /// All elements, once there are too many: the full chunks, and then the last one.
    chunks: Vec<EncodedChunk>,
    elements: Writer,
    /// The size of the full chunks.
    chunk_bytes: usize,
    /// The number of encoded elements.
    written: usize,
    version: i16,
}

impl<'a, T: Element<'a>> ArrayBuilder<T> {
    /// Creates an empty array for this version of a message. `flexible_from` is the message's first
    /// flexible version.
    pub fn new(version: i16, flexible_from: i16) -> ArrayBuilder<T> {
        let mut elements = Writer::new();
        elements.set_flexible(version >= flexible_from);
        ArrayBuilder {
            items: Vec::new(),
            nested: 0,
            chunks: Vec::new(),
            elements,
            chunk_bytes: 0,
            written: 0,
            version,
        }
    }

    /// Adds an element.
    ///
    /// # Errors
    /// [`EncodeError`]: discard the array.
    pub fn push(&mut self, element: T) -> Result<(), EncodeError> {
        self.push_with(0, element)
    }

    /// Adds an element that has `nested` elements in arrays of its own.
    ///
    /// # Errors
    /// [`EncodeError`]: discard the array.
    pub fn push_with(&mut self, nested: usize, element: T) -> Result<(), EncodeError> {
        if self.written == 0 {
            self.items.push(element);
            self.nested += nested;
            if self.items.len() > ITEMS_MAX || self.nested > NESTED_MAX {
                return std::mem::take(&mut self.items)
                    .iter()
                    .try_for_each(|item| self.write(item));
            }
            return Ok(());
        }
        self.write(&element)
    }

    /// Adds an element that may be large. [`ArrayBuilder::written_bytes`] counts it at once.
    ///
    /// # Errors
    /// If it cannot be encoded.
    ///
    /// # Panics
    /// If [`ArrayBuilder::push`] still holds earlier elements.
    pub fn write(&mut self, element: &T) -> Result<(), EncodeError> {
        assert!(self.items.is_empty(), "elements out of order");
        if self.elements.len() >= CHUNK_BYTES {
            self.end_chunk();
        }
        self.written += 1;
        element.encode(&mut self.elements, self.version)
    }

    fn end_chunk(&mut self) {
        let full = std::mem::take(&mut self.elements);
        self.elements.set_flexible(full.flexible());
        self.chunk_bytes += full.total_len();
        self.chunks.push(full.into());
    }

    /// The size of the encoded elements. 0 while there are few.
    pub fn written_bytes(&self) -> usize {
        self.chunk_bytes + self.elements.total_len()
    }

    /// Returns the array.
    pub fn finish(mut self) -> Array<'a, T> {
        if self.written == 0 {
            return Array(Inner::Items(self.items));
        }
        self.end_chunk();
        Array(Inner::Written(Box::new(EncodedElements {
            chunks: self.chunks,
            count: self.written,
            version: self.version,
        })))
    }
}

/// Iterates over an [`Array`]; see [`Array::iter`].
pub enum Iter<'s, 'a, T> {
    /// Decodes elements that were already checked.
    Wire {
        /// The start of the next element.
        reader: Reader<'a>,
        /// The number of remaining elements.
        left: usize,
        /// The message's version.
        version: i16,
    },
    /// Clones the items of a vector.
    Items(std::slice::Iter<'s, T>),
}

impl<'a, T: Element<'a>> Iterator for Iter<'_, 'a, T> {
    type Item = T;

    #[inline]
    fn next(&mut self) -> Option<T> {
        match self {
            Iter::Wire {
                reader,
                left,
                version,
            } => {
                *left = left.checked_sub(1)?;
                let element = T::decode(reader, *version);
                debug_assert!(element.is_ok(), "every element was checked");
                element.ok()
            }
            Iter::Items(items) => items.next().cloned(),
        }
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        let left = match self {
            Iter::Wire { left, .. } => *left,
            Iter::Items(items) => items.len(),
        };
        (left, Some(left))
    }
}

impl<'a, T: Element<'a>> ExactSizeIterator for Iter<'_, 'a, T> {}

impl<'s, 'a, T: Element<'a>> IntoIterator for &'s Array<'a, T> {
    type Item = T;
    type IntoIter = Iter<'s, 'a, T>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl<'a, T: Element<'a> + PartialEq> PartialEq for Array<'a, T> {
    fn eq(&self, other: &Self) -> bool {
        self.len() == other.len() && self.iter().eq(other.iter())
    }
}

impl<'a, T: Element<'a> + fmt::Debug> fmt::Debug for Array<'a, T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Inner::Written(written) => write!(f, "[{} written elements]", written.count),
            _ => f.debug_list().entries(self.iter()).finish(),
        }
    }
}

/// Implements an element that is a number.
macro_rules! number {
    ($($type:ty, $name:ident;)*) => {$(
        impl<'a> Element<'a> for $type {
            #[inline]
            fn decode(reader: &mut Reader<'a>, _: i16) -> Result<Self, DecodeError> {
                reader.$name()
            }

            #[inline]
            fn skip(
                mut reader: Reader<'a>,
                count: usize,
                _: i16,
            ) -> Result<Reader<'a>, DecodeError> {
                // These numbers have the same size on the wire as in Rust.
                reader.take(count.saturating_mul(size_of::<$type>()))?;
                Ok(reader)
            }

            #[inline]
            fn encode(&self, writer: &mut Writer, _: i16) -> Result<(), EncodeError> {
                writer.$name(*self);
                Ok(())
            }
        }
    )*};
}

number! {
    bool, bool;
    i8, i8;
    i16, i16;
    u16, u16;
    i32, i32;
    u32, u32;
    i64, i64;
    f64, f64;
    TopicId, uuid;
}

impl<'a> Element<'a> for Cow<'a, str> {
    #[inline]
    fn decode(reader: &mut Reader<'a>, _: i16) -> Result<Self, DecodeError> {
        reader.string()
    }

    #[inline]
    fn skip(mut reader: Reader<'a>, count: usize, _: i16) -> Result<Reader<'a>, DecodeError> {
        for _ in 0..count {
            reader.skip_string()?;
        }
        Ok(reader)
    }

    #[inline]
    fn encode(&self, writer: &mut Writer, _: i16) -> Result<(), EncodeError> {
        writer.string(Some(self))
    }
}

impl<'a> Element<'a> for Cow<'a, [u8]> {
    #[inline]
    fn decode(reader: &mut Reader<'a>, _: i16) -> Result<Self, DecodeError> {
        reader.bytes()
    }

    #[inline]
    fn skip(mut reader: Reader<'a>, count: usize, _: i16) -> Result<Reader<'a>, DecodeError> {
        for _ in 0..count {
            reader.bytes()?;
        }
        Ok(reader)
    }

    #[inline]
    fn encode(&self, writer: &mut Writer, _: i16) -> Result<(), EncodeError> {
        writer.bytes(Some(self))
    }
}
