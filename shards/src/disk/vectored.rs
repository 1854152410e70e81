//! Reads and writes of several pieces at once.

use std::future::poll_fn;
use std::ops::Range;
use std::task::Poll;

use super::{DiskError, File, FileHandle, READ_PIECE_BYTES, again, failure, real};
use crate::buffer::{BLOCK_BYTES, Buf, BufMut};
use crate::uring::Uring;

/// The most pieces of one call of the kernel (`UIO_MAXIOV`).
const WRITTEN_PIECES_MAX: usize = 1_024;
/// The most requests of one read that are on the device at a time.
const READS_MAX: usize = 32;

impl File {
    /// Writes the pieces one after the other, as [`File::write_at`] does with one. Normally this is
    /// a single call to the kernel, and so a single sync.
    ///
    /// # Errors
    /// As [`File::write_at`].
    pub async fn write_all_at(&self, mut position: u64, pieces: &[Buf]) -> Result<(), DiskError> {
        for piece in pieces {
            self.check(position, piece.len(), piece.as_ptr());
        }
        let first = &pieces[..pieces.len().min(WRITTEN_PIECES_MAX)];
        let written = match &self.handle {
            FileHandle::Real(file) => real::write_vectored(file, position, first.to_vec()).await,
            FileHandle::Sim(file) => file.write(position, Buf::concat(first)).await,
        };
        let mut written = match written {
            Err(error) if again(&error) => 0,
            written => written.map_err(|error| failure(&self.path, "write", error))?,
        };
        for piece in pieces {
            let done = written.min(piece.len());
            let rest = piece.slice(done..piece.len());
            self.write_at(position + done as u64, &rest).await?;
            written -= done;
            position += piece.len() as u64;
        }
        Ok(())
    }

    /// Reads ranges of whole blocks into one buffer, one after the other. Up to `window_bytes` are
    /// on the device at a time.
    ///
    /// # Errors
    /// [`DiskError::Short`] if the file ends before.
    pub async fn read_ranges(
        &self,
        ranges: &[Range<u64>],
        window_bytes: usize,
    ) -> Result<Buf, DiskError> {
        let length =
            |range: &Range<u64>| usize::try_from(range.end - range.start).expect("it fits");
        let piece_bytes = window_bytes.clamp(BLOCK_BYTES, READ_PIECE_BYTES);
        let pieces = ranges.iter().flat_map(|range| {
            let starts = range.clone().step_by(piece_bytes);
            starts.map(|start| (start, length(&(start..range.end)).min(piece_bytes)))
        });
        let mut pieces = pieces.peekable();
        let mut memory = BufMut::pooled(ranges.iter().map(length).sum());
        let mut all = memory.split();
        while pieces.peek().is_some() {
            let mut reads = Vec::new();
            let mut bytes = 0;
            while let Some((start, len)) =
                pieces.next_if(|_| bytes < window_bytes.max(1) && reads.len() < READS_MAX)
            {
                bytes += len;
                let read = self.read_into(memory.split_spare(len), start, len);
                reads.push((Box::pin(read), None));
            }
            poll_fn(|cx| {
                Uring::together(|| {
                    let mut polled = Poll::Ready(());
                    for (read, result) in reads.iter_mut().filter(|(_, result)| result.is_none()) {
                        match read.as_mut().poll(cx) {
                            Poll::Ready(done) => *result = Some(done),
                            Poll::Pending => polled = Poll::Pending,
                        }
                    }
                    polled
                })
            })
            .await;
            for result in reads.into_iter().filter_map(|(_, result)| result) {
                all = all.join(&result?);
            }
        }
        Ok(all)
    }
}
