//! A connection: its two ends, a [`Pipe`] in each direction, and TCP's reactions to what each end
//! does.
//!
//! Every step is decided at once, in the kernels of both hosts. [`Effects`] returns what must
//! happen later, such as a reset on its way, and which tasks to wake.

use std::io;
use std::net::SocketAddr;
use std::task::Waker;

use super::pipe::{Path, Pipe};
use crate::buffer::{Buf, BufMut};
use crate::sim::world::Location;

/// An end of a connection: 0 connected, 1 accepted.
pub(crate) type Side = usize;

/// What must happen after a step.
#[derive(Default)]
pub(crate) struct Effects {
    /// Tasks to wake once nothing is borrowed.
    pub(crate) wake: Vec<Waker>,
    /// When to pump the pipes that start at these ends.
    pub(crate) pumps: Vec<(Side, u64)>,
    /// Ends that a reset must reach.
    pub(crate) resets: Vec<Side>,
}

/// One end of a connection.
#[derive(Debug)]
pub(crate) struct End {
    /// The place of the socket.
    pub(crate) place: Location,
    pub(crate) address: SocketAddr,
    /// Whether a task has the socket, or it waits to be accepted.
    pub(crate) held: bool,
    /// Whether the kernel knows the connection. Not after a reset, after giving up, or after a
    /// power failure.
    pub(crate) known: bool,
    /// Whether the socket was shut down and reads no more.
    deaf: bool,
    /// The error for the next call, reported once.
    error: Option<io::ErrorKind>,
    /// A slow reader gets nothing before this time.
    reads_from_ns: u64,
    readers: Vec<Waker>,
    writers: Vec<Waker>,
}

impl End {
    pub(crate) fn new(place: Location, address: SocketAddr) -> End {
        End {
            place,
            address,
            held: true,
            known: true,
            deaf: false,
            error: None,
            reads_from_ns: 0,
            readers: Vec::new(),
            writers: Vec::new(),
        }
    }
}

/// Random parameters of one read.
#[derive(Debug, Clone, Copy)]
pub(crate) struct ReadDraw {
    /// The most bytes to return.
    pub(crate) count_max: usize,
    /// The delay of the next read, in nanoseconds per byte of this one.
    pub(crate) ns_per_byte: u64,
}

/// The result of a call on a socket.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum SocketOutcome {
    /// Finished, with this many bytes.
    Done(usize),
    /// It failed.
    Failed(io::ErrorKind),
    /// The call must wait until its waker is called.
    Waits,
    /// The call must wait until this time. Its waker is not called.
    WaitsUntil(u64),
}

/// A connection.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) ends: [End; 2],
    /// By the end where each pipe starts.
    pipes: [Pipe; 2],
}

impl Connection {
    pub(crate) fn new(ends: [End; 2], capacities: [usize; 2]) -> Connection {
        Connection {
            ends,
            pipes: capacities.map(Pipe::new),
        }
    }

    /// Whether the connection has ended and no end can learn anything more.
    pub(crate) fn is_over(&self) -> bool {
        self.ends.iter().all(|end| !end.held)
    }

    /// Reads the next bytes into `buf`.
    pub(crate) fn read(
        &mut self,
        side: Side,
        buf: &mut BufMut,
        now_ns: u64,
        serving: impl FnOnce(usize) -> ReadDraw,
        effects: &mut Effects,
    ) -> SocketOutcome {
        let end = &mut self.ends[side];
        let pipe = &mut self.pipes[1 - side];
        if pipe.unread() == 0 {
            if let Some(error) = end.error.take() {
                return SocketOutcome::Failed(error);
            }
            if pipe.end_arrived() || end.deaf || !end.known {
                return SocketOutcome::Done(0);
            }
            return SocketOutcome::Waits;
        }
        if now_ns < end.reads_from_ns {
            return SocketOutcome::WaitsUntil(end.reads_from_ns);
        }
        let serving = serving(pipe.unread().min(buf.remaining()));
        assert!(
            serving.count_max > 0,
            "a read of nothing looks like the end"
        );
        let mut count = 0;
        while count < serving.count_max
            && let Some(bytes) = pipe.take(serving.count_max - count)
        {
            buf.extend_from_slice(&bytes);
            count += bytes.len();
        }
        end.reads_from_ns = now_ns.saturating_add(serving.ns_per_byte.saturating_mul(count as u64));
        if pipe.room() > 0 {
            effects.wake.append(&mut self.ends[1 - side].writers);
        }
        SocketOutcome::Done(count)
    }

    /// Sends the first of `bytes`: as many as fit, at most `count_max`.
    pub(crate) fn write(
        &mut self,
        side: Side,
        bytes: &Buf,
        count_max: usize,
        due_ns: u64,
        effects: &mut Effects,
    ) -> SocketOutcome {
        let end = &mut self.ends[side];
        let pipe = &mut self.pipes[side];
        if let Some(error) = end.error.take() {
            return SocketOutcome::Failed(error);
        }
        if pipe.end_sent() || !end.known {
            return SocketOutcome::Failed(io::ErrorKind::BrokenPipe);
        }
        let count = bytes.len().min(pipe.room()).min(count_max);
        if count == 0 {
            return SocketOutcome::Waits;
        }
        if let Some(at_ns) = pipe.push(bytes.slice(0..count), due_ns) {
            effects.pumps.push((side, at_ns));
        }
        SocketOutcome::Done(count)
    }

    /// The bytes that one side has sent and the other has not read.
    pub(crate) fn unread_by_other(&self, side: Side) -> usize {
        self.pipes[side].held()
    }

    /// Calls `waker` when a read, or otherwise a write, may continue.
    pub(crate) fn wait(&mut self, side: Side, reads: bool, waker: &Waker) {
        let end = &mut self.ends[side];
        let waiting = if reads {
            &mut end.readers
        } else {
            &mut end.writers
        };
        if !waiting.iter().any(|other| other.will_wake(waker)) {
            waiting.push(waker.clone());
        }
    }

    /// Shuts down both directions of a socket. Written bytes are still sent, followed by the end.
    pub(crate) fn shut_down(&mut self, side: Side, due_ns: u64, effects: &mut Effects) {
        self.ends[side].deaf = true;
        self.end_writing(side, due_ns, effects);
        self.wake(side, effects);
    }

    fn end_writing(&mut self, side: Side, due_ns: u64, effects: &mut Effects) {
        let pipe = &mut self.pipes[side];
        if self.ends[side].known
            && !pipe.end_sent()
            && let Some(at_ns) = pipe.push_end(due_ns)
        {
            effects.pumps.push((side, at_ns));
        }
    }

    /// Closes the socket. As on Linux, this resets the connection if there are unread bytes.
    pub(crate) fn close(&mut self, side: Side, due_ns: u64, effects: &mut Effects) {
        self.ends[side].held = false;
        if self.pipes[1 - side].unread() > 0 {
            self.abort(side, effects);
        } else {
            self.ends[side].deaf = true;
            self.end_writing(side, due_ns, effects);
        }
    }

    /// Drops the connection in the kernel of one end, and sends a reset to the other end.
    pub(crate) fn abort(&mut self, side: Side, effects: &mut Effects) {
        if self.ends[side].known {
            self.forget(side, None, effects);
            effects.resets.push(1 - side);
        }
    }

    /// Called when a reset arrives.
    pub(crate) fn reset(&mut self, side: Side, effects: &mut Effects) {
        let error = if self.pipes[1 - side].end_arrived() {
            io::ErrorKind::BrokenPipe
        } else {
            io::ErrorKind::ConnectionReset
        };
        self.forget(side, Some(error), effects);
    }

    /// Makes the kernel of one end forget the connection, without telling the other end.
    pub(crate) fn forget(
        &mut self,
        side: Side,
        error: Option<io::ErrorKind>,
        effects: &mut Effects,
    ) {
        let end = &mut self.ends[side];
        if end.known {
            end.known = false;
            end.error = error;
            self.pipes[side].forget_flight();
            self.wake(side, effects);
        }
    }

    fn wake(&mut self, side: Side, effects: &mut Effects) {
        let end = &mut self.ends[side];
        effects.wake.append(&mut end.readers);
        effects.wake.append(&mut end.writers);
    }

    /// Moves the bytes that an end has sent.
    pub(crate) fn pump(&mut self, side: Side, now_ns: u64, path: Path, effects: &mut Effects) {
        if !self.ends[side].known {
            return;
        }
        let peer = &self.ends[1 - side];
        // Bytes for a socket that reads no more, or for an unknown connection, are answered with a
        // reset.
        if path.forward && !peer.known {
            effects.resets.push(side);
        } else if path.forward && peer.deaf && self.pipes[side].bytes_due(now_ns) {
            self.abort(1 - side, effects);
        }
        let known = self.ends[1 - side].known;
        let path = Path {
            forward: path.forward && known,
            backward: path.backward && known,
        };
        let pumped = self.pipes[side].pump(now_ns, path);
        if pumped.arrived {
            effects.wake.append(&mut self.ends[1 - side].readers);
        }
        if pumped.acknowledged && self.pipes[side].room() > 0 {
            effects.wake.append(&mut self.ends[side].writers);
        }
        if let Some(at_ns) = pumped.next_ns {
            effects.pumps.push((side, at_ns));
        }
        if pumped.gave_up {
            self.forget(side, Some(io::ErrorKind::TimedOut), effects);
        }
    }
}
