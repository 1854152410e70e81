//! The format of an encrypted file. Each segment stands alone, so a range takes one request.
//!
//! ```text
//! segment  ff 53 42 01, key id 8, salt 24, ciphertext, tag 16
//! ```
//!
//! A segment has 64 KiB of the file. The last has less, perhaps nothing, so a cut file shows. The
//! cipher is AES-256-GCM, and the nonce is the segment's number, big-endian. Each write has a new
//! salt and so its own key: the HMAC-SHA256 of the header and the file's name, under the user's.

use std::io::{self, ErrorKind};
use std::ops::Range;

use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, Nonce, UnboundKey};
use aws_lc_rs::hmac;

use crate::{KeyId, KeyRing};

/// Neither text nor a record batch begins like this.
const MAGIC: [u8; 4] = *b"\xffSB\x01";
const SALT_BYTES: usize = 24;
pub(crate) const HEADER_BYTES: usize = MAGIC.len() + size_of::<KeyId>() + SALT_BYTES;
const EXTRA_BYTES: usize = HEADER_BYTES + 16;
pub(crate) const PLAIN_BYTES: usize = 64 << 10;
pub(crate) const STORED_BYTES: usize = PLAIN_BYTES + EXTRA_BYTES;

pub(crate) fn key_of(stored: &[u8]) -> Option<KeyId> {
    Some(KeyId(*stored.strip_prefix(&MAGIC)?.first_chunk()?))
}

pub(crate) fn plain_bytes(stored: u64) -> u64 {
    stored.saturating_sub((stored / STORED_BYTES as u64 + 1) * EXTRA_BYTES as u64)
}

/// The segments that have a range of the file.
pub(crate) fn stored_range(plain: &Range<u64>) -> Range<u64> {
    let position = |segment: u64| segment.saturating_mul(STORED_BYTES as u64);
    position(plain.start / PLAIN_BYTES as u64)..position(plain.end.div_ceil(PLAIN_BYTES as u64))
}

fn cipher(key: &hmac::Key, header: &[u8], name: &str) -> LessSafeKey {
    let own = hmac::sign(key, &[header, name.as_bytes()].concat());
    LessSafeKey::new(UnboundKey::new(&AES_256_GCM, own.as_ref()).expect("SHA-256 has 32 bytes"))
}

fn nonce(segment: u64) -> Nonce {
    let mut bytes = [0; 12];
    bytes[4..].copy_from_slice(&segment.to_be_bytes());
    Nonce::assume_unique_for_key(bytes)
}

pub(crate) fn seal(
    keys: &KeyRing,
    name: &str,
    salt: [u8; SALT_BYTES],
    plain: &[u8],
) -> io::Result<Vec<u8>> {
    let header = [&MAGIC[..], &keys.newest().0, &salt].concat();
    let cipher = cipher(keys.find(keys.newest())?, &header, name);
    let (full, rest) = plain.as_chunks::<PLAIN_BYTES>();
    let mut stored = Vec::with_capacity(plain.len() + (full.len() + 1) * EXTRA_BYTES);
    let parts = full.iter().map(|part| &part[..]).chain([rest]);
    for (part, number) in parts.zip(0..) {
        stored.extend_from_slice(&header);
        let start = stored.len();
        stored.extend_from_slice(part);
        let tag =
            cipher.seal_in_place_separate_tag(nonce(number), Aad::empty(), &mut stored[start..]);
        stored.extend_from_slice(tag.map_err(io::Error::other)?.as_ref());
    }
    Ok(stored)
}

/// `stored` is what the file has of [`stored_range`].
pub(crate) fn unseal(
    keys: &KeyRing,
    name: &str,
    range: &Range<u64>,
    mut stored: Vec<u8>,
) -> io::Result<Vec<u8>> {
    let damaged = |why| io::Error::new(ErrorKind::InvalidData, why);
    let changed = || damaged("it is damaged: it was changed, cut or renamed after its encryption");
    if range.is_empty() {
        return Ok(Vec::new());
    }
    let id = key_of(&stored).ok_or_else(|| damaged("it is not encrypted, or is damaged"))?;
    let header = stored.get(..HEADER_BYTES).ok_or_else(changed)?.to_vec();
    let cipher = cipher(keys.find(id)?, &header, name);
    let asked = stored_range(range);
    if stored.len().is_multiple_of(STORED_BYTES) && (stored.len() as u64) < asked.end - asked.start
    {
        return Err(changed());
    }
    let mut plain = Vec::with_capacity(stored.len());
    for (segment, number) in stored
        .chunks_mut(STORED_BYTES)
        .zip(range.start / PLAIN_BYTES as u64..)
    {
        if !segment.starts_with(&header) {
            return Err(changed());
        }
        let part = cipher.open_in_place(nonce(number), Aad::empty(), &mut segment[HEADER_BYTES..]);
        let part = part.map_err(|_| changed())?;
        let within = |position: u64| {
            let behind = position.saturating_sub(number * PLAIN_BYTES as u64);
            usize::try_from(behind).map_or(part.len(), |it| it.min(part.len()))
        };
        plain.extend_from_slice(&part[within(range.start)..within(range.end)]);
    }
    Ok(plain)
}
