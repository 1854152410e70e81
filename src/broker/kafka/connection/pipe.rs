//! A connection between two threads of this process: a bounded queue of bytes in each direction.
//! Neither end waits for the other in a lock.

use std::cell::RefCell;
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::task::{Context, Poll, ready};

use atomic_waker::AtomicWaker;
use streambus_proto::in_process::Channel;

/// The most bytes of one chunk. Copying it takes a few microseconds.
pub(super) const CHUNK_BYTES: usize = 32 << 10;
/// Chunks in each direction: 4 MiB at most, as much as the kernel buffers for a socket. More than
/// the requests that a client has in flight, so that it can send them all before it reads.
const CHUNKS_MAX: usize = 128;

/// One end of the pipe. Dropping it closes the pipe.
#[derive(Debug)]
pub(super) struct PipeEnd {
    outgoing: SyncSender<Vec<u8>>,
    incoming: Receiver<Vec<u8>>,
    /// The chunk that is being read, and how much of it was read.
    begun: RefCell<(Vec<u8>, usize)>,
    signals: Arc<PipeSignals>,
    /// Its index in the signals.
    side: usize,
}

/// For each end, the task that waits to read and the one that waits to write.
#[derive(Debug, Default)]
struct PipeSignals {
    is_closed: AtomicBool,
    readers: [AtomicWaker; 2],
    writers: [AtomicWaker; 2],
}

/// The two ends of a new pipe.
pub(super) fn pipe() -> (PipeEnd, PipeEnd) {
    let signals = Arc::<PipeSignals>::default();
    let end = |side, outgoing, incoming| PipeEnd {
        outgoing,
        incoming,
        begun: RefCell::default(),
        signals: Arc::clone(&signals),
        side,
    };
    let up = sync_channel(CHUNKS_MAX);
    let down = sync_channel(CHUNKS_MAX);
    (end(0, up.0, down.1), end(1, down.0, up.1))
}

impl PipeEnd {
    /// Takes `chunk` once there is room, and leaves it empty.
    pub(super) fn poll_send(&self, cx: &Context<'_>, chunk: &mut Vec<u8>) -> Poll<io::Result<()>> {
        assert!(
            (1..=CHUNK_BYTES).contains(&chunk.len()),
            "an empty chunk would look like the end"
        );
        // Before the try, so that room which is made after it wakes this task.
        self.signals.writers[self.side].register(cx.waker());
        if self.signals.is_closed.load(Ordering::Acquire) {
            return Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()));
        }
        match self.outgoing.try_send(std::mem::take(chunk)) {
            Ok(()) => {
                self.signals.readers[1 - self.side].wake();
                Poll::Ready(Ok(()))
            }
            Err(TrySendError::Full(back)) => {
                *chunk = back;
                Poll::Pending
            }
            Err(TrySendError::Disconnected(_)) => {
                Poll::Ready(Err(io::ErrorKind::BrokenPipe.into()))
            }
        }
    }

    /// Passes at most `bytes_max` bytes to `take`, and returns their number. Returns 0 once the
    /// pipe is closed and all that was sent before is read.
    pub(super) fn poll_receive(
        &self,
        cx: &Context<'_>,
        bytes_max: usize,
        take: impl FnOnce(&[u8]),
    ) -> Poll<usize> {
        let (chunk, read) = &mut *self.begun.borrow_mut();
        if *read == chunk.len() {
            self.signals.readers[self.side].register(cx.waker());
            // Before the try, or the last chunk could arrive in between and be missed.
            let is_closed = self.signals.is_closed.load(Ordering::Acquire);
            let Ok(next) = self.incoming.try_recv() else {
                return if is_closed {
                    Poll::Ready(0)
                } else {
                    Poll::Pending
                };
            };
            (*chunk, *read) = (next, 0);
            self.signals.writers[1 - self.side].wake();
        }
        let count = bytes_max.min(chunk.len() - *read);
        take(&chunk[*read..*read + count]);
        *read += count;
        Poll::Ready(count)
    }

    /// Closes both directions.
    pub(super) fn close(&self) {
        let signals = &self.signals;
        signals.is_closed.store(true, Ordering::Release);
        let waiting = signals.readers.iter().chain(&signals.writers);
        waiting.for_each(AtomicWaker::wake);
    }
}

impl Drop for PipeEnd {
    fn drop(&mut self) {
        self.close();
    }
}

impl Channel for PipeEnd {
    fn poll_write(&mut self, cx: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        let count = bytes.len().min(CHUNK_BYTES);
        if count > 0 {
            ready!(self.poll_send(cx, &mut bytes[..count].to_vec()))?;
        }
        Poll::Ready(Ok(count))
    }

    fn poll_read(&mut self, cx: &mut Context<'_>, space: &mut [u8]) -> Poll<io::Result<usize>> {
        let room = space.len();
        let take = |bytes: &[u8]| space[..bytes.len()].copy_from_slice(bytes);
        self.poll_receive(cx, room, take).map(Ok)
    }
}

#[cfg(test)]
mod tests {
    use std::task::Waker;

    use super::*;

    #[test]
    fn a_pipe_is_bounded_and_loses_nothing_at_its_end() {
        // Proves that a full pipe makes the writer wait, and that all bytes arrive in order
        // although the writer has gone.
        let cx = &mut Context::from_waker(Waker::noop());
        let (mut writer, mut reader) = pipe();
        let bytes: Vec<u8> = (0..=250).cycle().take(5 << 20).collect();
        let mut written = 0;
        while let Poll::Ready(count) = writer.poll_write(cx, &bytes[written..]) {
            written += count.unwrap();
            assert!(written < bytes.len(), "it never fills");
        }
        assert_eq!(written, CHUNKS_MAX * CHUNK_BYTES);
        assert!(writer.poll_read(cx, &mut [0]).is_pending());
        drop(writer);
        let mut read = Vec::new();
        let mut space = vec![0; 10_000];
        while let Poll::Ready(Ok(count @ 1..)) = reader.poll_read(cx, &mut space) {
            read.extend_from_slice(&space[..count]);
        }
        assert!(read.iter().eq(&bytes[..written]));
        assert!(matches!(
            reader.poll_read(cx, &mut space),
            Poll::Ready(Ok(0))
        ));
        assert!(matches!(reader.poll_write(cx, &[0]), Poll::Ready(Err(_))));
    }
}
