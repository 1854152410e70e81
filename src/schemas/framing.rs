//! How a record names its schema, in Confluent's wire format.
//!
//! The tag is byte 0 and a 4-byte id, or byte 1 and a GUID. For Protobuf, the indexes that lead to
//! the message in its file follow. The tag stands in front of the data, or in a header.

use std::fmt;

use crate::budget::DATA_DEPTH_MAX;
use crate::{DataError, Format, Guid, varint};

/// The header that names the schema of a record's key.
pub const KEY_HEADER: &str = "__key_schema_id";
/// The header that names the schema of a record's value.
pub const VALUE_HEADER: &str = "__value_schema_id";

/// How a record names its schema.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum SchemaId {
    /// The id in one context of one registry.
    Number(i32),
    /// The GUID.
    Guid(Guid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            SchemaId::Number(number) => number.fmt(formatter),
            SchemaId::Guid(guid) => guid.fmt(formatter),
        }
    }
}

/// A key or a value whose schema id has been read.
#[derive(Debug, Clone, Copy)]
pub struct Framed<'a> {
    /// The schema that it names.
    pub id: SchemaId,
    /// What follows the id.
    rest: &'a [u8],
    /// The data, if the id is in a header.
    apart: Option<&'a [u8]>,
}

impl<'a> Framed<'a> {
    /// Reads the id from `header` if the record has that header, else from the front of `data`.
    ///
    /// # Errors
    /// If there is no id.
    #[inline]
    pub fn split(data: &'a [u8], header: Option<&'a [u8]>) -> Result<Framed<'a>, DataError> {
        let found = match header.unwrap_or(data) {
            [0, rest @ ..] => rest
                .split_first_chunk()
                .map(|(id, rest)| (SchemaId::Number(i32::from_be_bytes(*id)), rest)),
            [1, rest @ ..] => rest
                .split_first_chunk()
                .map(|(guid, rest)| (SchemaId::Guid(Guid(*guid)), rest)),
            _ => None,
        };
        let Some((id, rest)) = found else {
            return Err(DataError::new(match header {
                Some(_) => "its schema id header holds no schema id (byte 1 and a GUID)",
                None => "it does not begin with a schema id (byte 0 and a 4-byte id)",
            }));
        };
        let apart = header.map(|_| data);
        Ok(Framed { id, rest, apart })
    }

    /// The message indexes, and the data. No indexes mean the first message.
    #[inline]
    pub(crate) fn parts(&self, format: Format) -> Result<(Vec<i32>, &'a [u8]), DataError> {
        let mut rest = self.rest;
        let mut indexes = Vec::new();
        if format == Format::Protobuf && !(rest.is_empty() && self.apart.is_some()) {
            let mut take = || {
                let number = varint::take_signed(&mut rest).ok();
                let number = number.and_then(|number| u16::try_from(number).ok());
                number.ok_or_else(no_indexes)
            };
            let count = usize::from(take()?);
            if count > DATA_DEPTH_MAX {
                return Err(no_indexes());
            }
            for _ in 0..count {
                indexes.push(i32::from(take()?));
            }
        }
        Ok((indexes, self.apart.unwrap_or(rest)))
    }
}

fn no_indexes() -> DataError {
    DataError::new("no valid Protobuf message indexes follow the schema id")
}

/// The tag that stands in front of the data.
pub(crate) fn prefix(id: i32, format: Format, message: &[i32]) -> Vec<u8> {
    let mut out = vec![0];
    out.extend(id.to_be_bytes());
    if format == Format::Protobuf {
        let message = if message == [0] { &[] } else { message };
        varint::put_count(&mut out, message.len());
        for index in message {
            varint::put_signed(&mut out, i64::from(*index));
        }
    }
    out
}
