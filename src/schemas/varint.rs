//! Variable-length integers, which Avro, Protobuf and Confluent's prefix share.

use crate::DataError;

/// Takes an unsigned number from the front of `bytes`.
#[inline]
pub(crate) fn take(bytes: &mut &[u8]) -> Result<u64, DataError> {
    let mut number = 0;
    for shift in (0..64).step_by(7) {
        let Some((byte, rest)) = bytes.split_first() else {
            return Err(DataError::new("the message ends too early"));
        };
        *bytes = rest;
        if shift == 63 && *byte > 1 {
            break;
        }
        number |= u64::from(byte & 0x7f) << shift;
        if *byte < 0x80 {
            return Ok(number);
        }
    }
    Err(DataError::new("a number has more than 64 bits"))
}

/// Takes a number in zigzag encoding.
#[inline]
pub(crate) fn take_signed(bytes: &mut &[u8]) -> Result<i64, DataError> {
    take(bytes).map(|raw| (raw >> 1).cast_signed() ^ -(raw & 1).cast_signed())
}

/// Takes `count` bytes.
#[inline]
pub(crate) fn take_bytes<'a>(bytes: &mut &'a [u8], count: u64) -> Result<&'a [u8], DataError> {
    let split = usize::try_from(count).ok();
    let Some((taken, rest)) = split.and_then(|count| bytes.split_at_checked(count)) else {
        return Err(DataError::new(format!(
            "the message ends too early: the value needs {count} bytes, and {} are left",
            bytes.len()
        )));
    };
    *bytes = rest;
    Ok(taken)
}

/// Appends a number in zigzag encoding.
pub(crate) fn put_signed(out: &mut Vec<u8>, number: i64) {
    prost::encoding::encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), out);
}

/// Appends a length or an index in zigzag encoding.
pub(crate) fn put_count(out: &mut Vec<u8>, count: usize) {
    put_signed(out, i64::try_from(count).unwrap_or(i64::MAX));
}
