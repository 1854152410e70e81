//! Sends responses, with a deadline for progress, and counts the memory that they hold.

use std::future::poll_fn;
use std::io;
use std::time::Duration;

use streambus_broker_shard::LongWork;
use streambus_shards::{Buf, Stream, WriteCursor, now, timeout, yield_if_needed};

use super::pipe::{CHUNK_BYTES, PipeEnd};
use super::progress_deadline::{ProgressDeadline, WRITE_STEP_BYTES};
use super::socket::Socket;
use super::{ConnectionState, Slices};
use crate::broker::Broker;
use crate::response::pinned_bytes_max;

/// After this time, small slices of a response are copied. Each slice keeps a larger piece of log
/// memory allocated, and a slow client should not hold that.
const SLOW_AFTER: Duration = Duration::from_secs(1);

/// While responses have exhausted the core's memory, a client that takes no byte for this part of
/// the write timeout is closed: 2 s by default. Otherwise a few stalled clients would keep all
/// consumers of large batches waiting.
pub(super) const STALL_PARTS: u32 = 15;

/// Sending more than this is long work. If the client reads fast, no write has to wait.
const SENT_AT_ONCE: usize = 1 << 20;

/// More than the kernel ever buffers for a connection (`tcp_wmem`).
const KERNEL_BYTES_MAX: usize = 1 << 30;

/// Why a response was not sent completely.
#[derive(Debug)]
pub(super) enum SendError {
    /// The connection is closed.
    Socket,
    /// The client reads nothing, or almost nothing.
    Slow {
        /// Bytes of the response that the kernel has taken or the client has received.
        sent: usize,
    },
    /// The client reads nothing, and other clients need the memory of its response.
    Stalled,
}

impl From<io::Error> for SendError {
    fn from(_: io::Error) -> SendError {
        SendError::Socket
    }
}

/// Counts the responses that are being sent. Dropping it ends the count, also if the connection
/// ends early.
pub(super) struct Answers<'a> {
    broker: &'a Broker,
    shared: &'a ConnectionState,
    bytes: usize,
}

impl<'a> Answers<'a> {
    pub(super) fn new(
        broker: &'a Broker,
        shared: &'a ConnectionState,
        bytes: usize,
    ) -> Answers<'a> {
        let all = &broker.responses.bytes;
        all.set(all.get() + pinned_bytes_max(bytes));
        shared.in_flight.set(shared.in_flight.get() + bytes);
        Answers {
            broker,
            shared,
            bytes,
        }
    }

    /// Removes bytes that were sent and freed.
    fn shrink(&mut self, bytes: usize) {
        assert!(bytes <= self.bytes, "more is freed than was counted");
        let before = pinned_bytes_max(self.bytes);
        self.bytes -= bytes;
        let all = &self.broker.responses.bytes;
        all.set(all.get() - (before - pinned_bytes_max(self.bytes)));
        self.broker.responses.wake_first();
        let own = &self.shared.in_flight;
        own.set(own.get() - bytes);
    }
}

impl Drop for Answers<'_> {
    fn drop(&mut self) {
        self.shrink(self.bytes);
    }
}

/// Sends slices as fast as the client reads them. `limit` is the time allowed for each step of
/// progress. With `together`, they may wait for those of other connections, to share a system call.
///
/// # Errors
/// [`SendError`]: close the connection.
pub(super) async fn send(
    socket: &Socket,
    slices: Slices,
    together: bool,
    limit: Duration,
    answers: &mut Answers<'_>,
) -> Result<(), SendError> {
    match socket {
        Socket::Tcp(stream) => {
            let mut begun = (0, WriteCursor::default());
            if together {
                begun = stream.write_together(&slices).await;
            }
            if begun.1.all(&slices) {
                return Ok(());
            }
            send_over_tcp(stream, slices, begun, limit, answers).await
        }
        // Boxed, so that the task of every connection does not grow by it.
        Socket::InProcess(pipe) => Box::pin(send_in_process(pipe, slices, limit, answers)).await,
    }
}

/// Copies the slices into the pipe, so that no buffer of a core reaches another kind of thread.
async fn send_in_process(
    pipe: &PipeEnd,
    slices: Slices,
    limit: Duration,
    answers: &mut Answers<'_>,
) -> Result<(), SendError> {
    let total: usize = slices.iter().map(|slice| slice.len()).sum();
    let mut progress_deadline = ProgressDeadline::new(limit, WRITE_STEP_BYTES, 0, now());
    let mut chunk = Vec::new();
    let mut sent = 0;
    for slice in slices {
        let mut rest = &slice[..];
        while !rest.is_empty() {
            let chunk_bytes = CHUNK_BYTES.min(total - sent);
            let (part, more) = rest.split_at(rest.len().min(chunk_bytes - chunk.len()));
            chunk.reserve_exact(chunk_bytes - chunk.len());
            chunk.extend_from_slice(part);
            rest = more;
            if chunk.len() == chunk_bytes {
                let left = progress_deadline.left(sent, now());
                let taken = timeout(left, poll_fn(|cx| pipe.poll_send(cx, &mut chunk))).await;
                taken.map_err(|_| SendError::Slow { sent })??;
                sent += chunk_bytes;
                yield_if_needed().await;
            }
        }
        answers.shrink(slice.len());
    }
    assert_eq!(sent, total, "the last chunk ends with the last slice");
    Ok(())
}

async fn send_over_tcp(
    stream: &Stream,
    mut slices: Slices,
    (mut sent, mut written): (usize, WriteCursor),
    limit: Duration,
    answers: &mut Answers<'_>,
) -> Result<(), SendError> {
    let mut progress_deadline: Option<ProgressDeadline> = None;
    // Check once before the deadline passes.
    let began = now();
    let mut left = limit / 2;
    let mut waited = Duration::ZERO;
    let mut compact = false;
    // The count of moved bytes when it last changed, and the time of that.
    let mut last_moved = 0;
    let mut last_moved_at = began;
    let mut work = LongWork::default();
    while !written.all(&slices) {
        let wait = left.min(SLOW_AFTER);
        match timeout(wait, stream.write(&slices, &mut written)).await {
            Ok(count) => sent += count?,
            Err(_) => waited += wait,
        }
        if written.all(&slices) {
            break;
        }
        if sent > SENT_AT_ONCE {
            work.yield_now().await;
        }
        if waited >= SLOW_AFTER && !compact {
            copy_small(&mut slices[written.slices()..]).await;
            compact = true;
        }
        answers.shrink(free_written(&mut slices, &mut written));
        // Bytes in the kernel's buffer count as progress only once the client has acknowledged
        // them, because the socket reports free room only in steps of a third of the buffer. The
        // buffer may still hold bytes of earlier responses.
        let held = stream.unacknowledged()?;
        let moved = (KERNEL_BYTES_MAX + sent).saturating_sub(held);
        let progress_deadline = progress_deadline
            .get_or_insert_with(|| ProgressDeadline::new(limit, WRITE_STEP_BYTES, moved, began));
        left = progress_deadline.left(moved, now());
        if left.is_zero() {
            let sent = sent.saturating_sub(held);
            return Err(SendError::Slow { sent });
        }
        if moved != last_moved {
            last_moved = moved;
            last_moved_at = now();
        } else if last_moved_at.elapsed() >= limit / STALL_PARTS
            && answers.broker.responses.is_exhausted()
        {
            return Err(SendError::Stalled);
        }
    }
    Ok(())
}

/// Frees the slices that are written completely, once they make up half of all slices. Returns
/// their bytes.
fn free_written(slices: &mut Slices, written: &mut WriteCursor) -> usize {
    let whole = written.slices();
    if whole == 0 || whole < slices.len() / 2 {
        return 0;
    }
    written.forget_whole();
    slices.drain(..whole).map(|slice| slice.len()).sum()
}

/// Copies slices that are less than half the size of the memory that they keep allocated.
async fn copy_small(slices: &mut [Buf]) {
    for slice in slices {
        if slice.len() * 2 <= slice.backing_capacity() {
            *slice = Buf::from(slice.to_vec());
            yield_if_needed().await;
        }
    }
}
