//! A frame whose checksum leaves records to the checksums of their batches. That saves both nodes a
//! pass over the records. It wraps the frame that the receiver gets:
//!
//! ```text
//! kind u8, length of the head u8, head, batches
//! ```
//!
//! Of each batch, the checksum covers the header. That has the offset, the leader epoch, the length
//! and the batch's own checksum.

use crc32fast::Hasher;
use streambus_proto::records::{BATCH_BYTES_MIN, BatchView};

/// The kind of the outer frame.
pub(super) const KIND: u8 = 249;
/// The bytes before the head.
pub(super) const PREFIX_BYTES: usize = 2;

/// Adds the headers of the batches to a checksum. `None` if the bytes are not whole batches.
pub(super) fn add_headers(checksum: &mut Hasher, mut batches: &[u8]) -> Option<()> {
    while !batches.is_empty() {
        let (_, rest) = BatchView::split_first(batches).ok()?;
        checksum.update(&batches[..BATCH_BYTES_MIN]);
        batches = rest;
    }
    Some(())
}

/// Adds the body of an outer frame to a checksum. Returns the inner kind, or `None` if the body is
/// malformed.
pub(super) fn add_body(checksum: &mut Hasher, body: &[u8]) -> Option<u8> {
    let [kind, head_bytes] = *body.first_chunk()?;
    let (head, batches) = body.split_at_checked(PREFIX_BYTES + usize::from(head_bytes))?;
    checksum.update(head);
    add_headers(checksum, batches)?;
    Some(kind)
}
