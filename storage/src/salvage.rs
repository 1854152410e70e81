//! Reads as much as possible from a disk whose reads fail.

use std::future::Future;

use streambus_shards::{Buf, BufMut, DiskError, File};

use crate::wal::record::BLOCK_BYTES;

/// Tries a read a second time if it fails.
pub(crate) async fn twice<T, E, F>(read: impl Fn() -> F) -> Result<T, E>
where
    F: Future<Output = Result<T, E>>,
{
    match read().await {
        Err(_) => read().await,
        done => done,
    }
}

/// The range of a file's blocks that the disk can't read.
#[derive(Debug)]
pub(crate) struct UnreadableRange {
    pub(crate) first: u64,
    pub(crate) last: u64,
    /// The error for the first one.
    pub(crate) error: DiskError,
}

impl UnreadableRange {
    /// Extends the range with later findings in the same file.
    pub(crate) fn extend(&mut self, other: UnreadableRange) {
        self.last = self.last.max(other.last);
        if other.first < self.first {
            (self.first, self.error) = (other.first, other.error);
        }
    }
}

/// Reads bytes of a file. Replaces unreadable blocks with zeros, and also returns which ones.
pub(crate) async fn read_around(
    file: &File,
    position: u64,
    length: usize,
) -> Result<(Buf, Option<UnreadableRange>), DiskError> {
    match twice(|| file.read_at(position, length)).await {
        Err(error) if error.is_of_medium() => {}
        done => return done.map(|bytes| (bytes, None)),
    }
    let mut bytes = BufMut::with_capacity(length);
    let mut found: Option<UnreadableRange> = None;
    while bytes.len() < length {
        let take = (length - bytes.len()).min(BLOCK_BYTES);
        let at = position + bytes.len() as u64;
        match twice(|| file.read_at(at, take)).await {
            Ok(block) => bytes.extend_from_slice(&block),
            Err(error) if error.is_of_medium() => {
                bytes.put_zeros(take);
                let first = at;
                let last = at;
                let one = UnreadableRange { first, last, error };
                match &mut found {
                    Some(found) => found.extend(one),
                    None => found = Some(one),
                }
            }
            Err(error) => return Err(error),
        }
    }
    Ok((bytes.freeze(), found))
}
