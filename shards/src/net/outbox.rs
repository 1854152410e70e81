//! Sends on many sockets with one system call.
//!
//! A send wakes its reader, which may take the core's CPU when the call returns. With a call for
//! each of many readers, the core would wait for its CPU again and again. So a task leaves its send
//! here and yields. The first of these tasks to run again submits all sends on the core's ring.

use std::cell::RefCell;
use std::os::fd::AsRawFd;
use std::rc::Rc;

use io_uring::opcode::SendMsg;
use io_uring::types::Fd;

use crate::buffer::Buf;
use crate::scheduler;
use crate::sockets::WatchedSocket;
use crate::task::yield_now;
use crate::uring::{AT_ONCE_MAX, Uring};
use crate::usage;

/// With fewer other tasks ready, a send would wait for them and then most likely go alone.
const READY_TASKS_MIN: usize = 3;
/// Beside the copy of a larger send, its system call does not count.
const SEND_BYTES_MAX: usize = 64 << 10;
const SEND_SLICES_MAX: usize = 32;
/// The bytes at which the outbox is submitted without further sends. Copying them takes 100 µs.
const BYTES_MAX: usize = 512 << 10;
/// The kernel takes what fits the socket's buffer, and does not wait for more room.
const FLAGS: u32 = (libc::MSG_DONTWAIT | libc::MSG_NOSIGNAL).cast_unsigned();

thread_local! {
    static OUTBOX: RefCell<PendingSends> = RefCell::default();
}

/// The sends of one core that are not submitted yet. Each has a task that will submit it.
#[derive(Default)]
struct PendingSends {
    /// Each socket, and the number of its slices.
    sends: Vec<(Rc<WatchedSocket>, usize)>,
    slices: Vec<Buf>,
    bytes: usize,
    /// What the kernel reads during a submission. They are kept only for their memory.
    vectors: Vec<libc::iovec>,
    headers: Vec<libc::msghdr>,
}

impl PendingSends {
    fn add(&mut self, socket: &Rc<WatchedSocket>, slices: &[Buf], bytes: usize) {
        self.sends.push((Rc::clone(socket), slices.len()));
        self.slices.extend_from_slice(slices);
        self.bytes += bytes;
        if self.sends.len() == AT_ONCE_MAX || self.bytes >= BYTES_MAX {
            self.submit();
        }
    }

    /// Sends everything, and leaves each result with its socket.
    fn submit(&mut self) {
        self.vectors
            .extend(self.slices.iter().map(|it| libc::iovec {
                iov_base: it.as_ptr().cast_mut().cast(),
                iov_len: it.len(),
            }));
        let mut rest = self.vectors.as_slice();
        for (socket, count) in &self.sends {
            // SAFETY: a `msghdr` of zeros is valid: it has no address and no data.
            let mut header: libc::msghdr = unsafe { std::mem::zeroed() };
            header.msg_iov = rest.as_ptr().cast_mut();
            header.msg_iovlen = *count;
            rest = &rest[*count..];
            self.headers.push(header);
            socket.sent_together.set(Some(0));
        }
        let entries = self.sends.iter().zip(&self.headers);
        let entries = entries.map(|((socket, _), header)| {
            let send = SendMsg::new(Fd(socket.as_raw_fd()), header);
            send.flags(FLAGS).build()
        });
        // An executor that ends has no ring.
        if let Some(uring) = Uring::existing() {
            let completed = |index: usize, result: std::io::Result<usize>| {
                // The caller's next write waits for room, or meets the error again.
                let bytes = result.unwrap_or(0);
                usage::sent(bytes);
                self.sends[index].0.sent_together.set(Some(bytes));
            };
            // SAFETY: the entries point to the headers, the vectors and the slices, which are not
            // touched before this returns.
            unsafe { uring.run_at_once(entries, completed) };
        }
        self.headers.clear();
        self.vectors.clear();
        self.slices.clear();
        self.sends.clear();
        self.bytes = 0;
    }
}

/// A send in the outbox. Dropping it submits the send, so that none keeps its socket open.
struct QueuedSend<'a>(&'a WatchedSocket);

impl Drop for QueuedSend<'_> {
    fn drop(&mut self) {
        if self.0.sent_together.get().is_none() {
            OUTBOX.with_borrow_mut(PendingSends::submit);
        }
    }
}

/// Sends the slices together with those of other tasks, if that pays. Returns the number of bytes
/// that the kernel has taken, which may be 0.
pub(super) async fn send(socket: &Rc<WatchedSocket>, slices: &[Buf]) -> usize {
    if scheduler::ready_beside() < READY_TASKS_MIN || slices.len() > SEND_SLICES_MAX {
        return 0;
    }
    let bytes = slices.iter().map(|slice| slice.len()).sum();
    if bytes > SEND_BYTES_MAX || Uring::existing().is_none() {
        return 0;
    }
    socket.sent_together.set(None);
    OUTBOX.with_borrow_mut(|outbox| outbox.add(socket, slices, bytes));
    let queued = QueuedSend(socket);
    yield_now().await;
    drop(queued);
    socket.sent_together.take().expect("it was submitted")
}
