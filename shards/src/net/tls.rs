//! TLS over a stream. Records are encrypted on the stream's core; the handshake is not.

use std::cell::RefCell;
use std::io::{self, Read, Write};
use std::pin::pin;
use std::task::{Context, Waker};

use rustls::Connection;

use super::Stream;
use crate::buffer::{Buf, BufMut};
use crate::off_core::off_core;

/// The most bytes that are encrypted at once: about 30 µs. Their records are still in the CPU's
/// cache when the kernel copies them.
const WRITE_BYTES_MAX: usize = 7 * RECORD_BYTES;
/// The most text in a record.
const RECORD_BYTES: usize = 16 << 10;
/// More than a record's header, nonce and tag.
const RECORD_OVERHEAD_BYTES: usize = 32;
/// The sizes of the buffer for records that arrive. It follows the size of the reader's buffer, so
/// that an idle connection holds little.
const READ_BYTES: [usize; 3] = [4 << 10, 64 << 10, 256 << 10];
/// The most bytes of the other end's handshake. A long chain of certificates has 10 KiB.
const HANDSHAKE_BYTES_MAX: usize = 128 << 10;

/// The state of an encrypted stream.
#[derive(Debug)]
pub(super) struct TlsStream {
    pub(super) raw: Stream,
    connection: RefCell<Connection>,
    /// Records that have arrived and are not decrypted.
    arrived: RefCell<Option<Buf>>,
    /// The records of a write that is not complete.
    sending: RefCell<Option<Sending>>,
}

#[derive(Debug)]
struct Sending {
    /// What the kernel has not taken yet.
    records: Buf,
    /// The caller's bytes in all records of this write.
    text_bytes: usize,
}

/// The state of an encrypted stream on its way to another thread.
#[derive(Debug)]
pub(super) struct DetachedTls {
    connection: Connection,
    arrived: Vec<u8>,
}

fn invalid(error: rustls::Error) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, error)
}

/// One step of a handshake. Returns what to send, which after an error is the alert.
fn advance(connection: &mut Connection, input: &mut Vec<u8>) -> (Vec<u8>, io::Result<()>) {
    let mut rest = &input[..];
    let mut outcome = Ok(());
    while outcome.is_ok() && !rest.is_empty() && connection.is_handshaking() {
        outcome = connection.read_tls(&mut rest).and_then(|count| {
            connection.process_new_packets().map_err(invalid)?;
            let has_ended = || io::ErrorKind::UnexpectedEof.into();
            (count > 0).then_some(()).ok_or_else(has_ended)
        });
    }
    input.drain(..input.len() - rest.len());
    let mut output = Vec::new();
    while connection.wants_write() && connection.write_tls(&mut output).is_ok() {}
    (output, outcome)
}

impl TlsStream {
    /// See [`Stream::encrypt`].
    pub(super) async fn handshake(
        raw: Stream,
        mut connection: Connection,
        mut input: Vec<u8>,
    ) -> io::Result<TlsStream> {
        let mut total = input.len();
        loop {
            if !input.is_empty() || connection.wants_write() {
                let step = off_core(move || {
                    let stepped = advance(&mut connection, &mut input);
                    (connection, input, stepped)
                });
                let (output, outcome);
                (connection, input, (output, outcome)) = step.await?;
                let sent = raw.write_all(&[output.into()]).await;
                outcome.and(sent)?;
            }
            if !connection.is_handshaking() {
                let arrived = input;
                return Ok(DetachedTls {
                    connection,
                    arrived,
                }
                .attach(raw));
            }
            let (count, buf) = raw.read_raw(BufMut::with_capacity(READ_BYTES[0])).await;
            match count? {
                0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                count => total += count,
            }
            if total > HANDSHAKE_BYTES_MAX {
                let what = format!("the handshake has more than {HANDSHAKE_BYTES_MAX} bytes");
                return Err(io::Error::new(io::ErrorKind::InvalidData, what));
            }
            input.extend_from_slice(buf.as_slice());
        }
    }

    pub(super) fn peer_certificate(&self) -> Option<Vec<u8>> {
        let connection = self.connection.borrow();
        Some(connection.peer_certificates()?.first()?.to_vec())
    }

    pub(super) async fn read(&self, mut buf: BufMut) -> (io::Result<usize>, BufMut) {
        loop {
            match self.decrypt(&mut buf) {
                Ok(None) => {}
                Ok(Some(count)) => return (Ok(count), buf),
                Err(error) => return (Err(error), buf),
            }
            let fitting = READ_BYTES.iter().find(|bytes| **bytes >= buf.remaining());
            let records = BufMut::with_capacity(*fitting.unwrap_or(&READ_BYTES[2]));
            match self.raw.read_raw(records).await {
                // Many clients close without an alert. Frames have lengths, so a cut one is seen.
                (Ok(0), _) => return (Ok(0), buf),
                (Ok(_), records) => drop(self.arrived.replace(Some(records.freeze()))),
                (Err(error), _) => return (Err(error), buf),
            }
        }
    }

    /// Fills `buf` from the records that have arrived. `None` if they have no text.
    fn decrypt(&self, buf: &mut BufMut) -> io::Result<Option<usize>> {
        let mut connection = self.connection.borrow_mut();
        let before = buf.len();
        let records = self.arrived.take();
        let mut rest = records.as_deref().unwrap_or_default();
        let mut has_ended = false;
        while buf.remaining() > 0 && !has_ended {
            match connection.reader().read(buf.spare_mut()) {
                Ok(0) => has_ended = true,
                Ok(count) => buf.advance(count),
                Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                Err(_) if rest.is_empty() => break,
                Err(_) => {
                    has_ended = connection.read_tls(&mut rest)? == 0;
                    let state = connection.process_new_packets().map_err(invalid)?;
                    // Requests for new keys are answered with the next write, which may never come.
                    if state.tls_bytes_to_write() > HANDSHAKE_BYTES_MAX {
                        return Err(io::ErrorKind::InvalidData.into());
                    }
                }
            }
        }
        let left = rest.len();
        let kept = records.filter(|_| left > 0);
        self.arrived
            .replace(kept.map(|all| all.slice(all.len() - left..all.len())));
        let count = buf.len() - before;
        Ok((count > 0 || has_ended).then_some(count))
    }

    /// Returns once the kernel has all records for the bytes that are counted. After a cancelled
    /// call, the next one completes those records.
    pub(super) async fn write(&self, slices: &[Buf], skip: usize) -> io::Result<usize> {
        if self.sending.borrow().is_none() {
            let text_bytes = self.encrypt(slices, skip)?;
            let mut connection = self.connection.borrow_mut();
            // Only the records that the kernel does not take at once are copied.
            if let super::Ends::Real(socket) = &self.raw.0 {
                match connection.write_tls(&mut &*socket) {
                    Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
                    _ if !connection.wants_write() => return Ok(text_bytes),
                    _ => {}
                }
            }
            let records = outgoing(&mut connection, text_bytes)?;
            self.sending.replace(Some(Sending {
                records,
                text_bytes,
            }));
        }
        loop {
            let left = self.sending.borrow().as_ref().map(|it| it.records.clone());
            let left = left.ok_or(io::ErrorKind::BrokenPipe)?;
            let count = self.raw.write_raw(std::slice::from_ref(&left), 0).await?;
            let mut sending = self.sending.borrow_mut();
            if let Some(done) = sending.take_if(|_| count == left.len()) {
                return Ok(done.text_bytes);
            }
            if let Some(sending) = &mut *sending {
                sending.records = left.slice(count..left.len());
            }
        }
    }

    /// Leaves records for the first bytes in the connection. Returns the number of those bytes.
    fn encrypt(&self, slices: &[Buf], mut skip: usize) -> io::Result<usize> {
        let mut parts = Vec::new();
        let mut room = WRITE_BYTES_MAX;
        for slice in slices {
            let part = &slice[std::mem::take(&mut skip)..];
            let part = &part[..part.len().min(room)];
            parts.push(io::IoSlice::new(part));
            room -= part.len();
            if room == 0 {
                break;
            }
        }
        let mut connection = self.connection.borrow_mut();
        let text_bytes = connection.writer().write_vectored(&parts)?;
        if text_bytes == 0 || !connection.wants_write() {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        Ok(text_bytes)
    }

    /// The bytes that count as written and have not reached the other end.
    pub(super) fn unacknowledged(&self) -> io::Result<usize> {
        let sending = self.sending.borrow();
        let sizes = sending.as_ref().map(|it| (it.records.len(), it.text_bytes));
        let (unsent, uncounted) = sizes.unwrap_or_default();
        Ok((self.raw.unacknowledged()? + unsent).saturating_sub(uncounted))
    }

    /// Says goodbye if the kernel takes that at once. Some clients log an error otherwise.
    pub(super) fn shutdown(&self) {
        if self.sending.borrow().is_none() {
            let mut connection = self.connection.borrow_mut();
            connection.send_close_notify();
            if let Some(alert) = outgoing(&mut connection, 0)
                .ok()
                .filter(|it| !it.is_empty())
            {
                let alert = [alert];
                let sent = pin!(self.raw.write_raw(&alert, 0));
                let _ = sent.poll(&mut Context::from_waker(Waker::noop()));
            }
        }
        self.raw.shutdown();
    }

    pub(super) fn detach(self) -> io::Result<(Stream, DetachedTls)> {
        if self.sending.borrow().is_some() {
            return Err(io::ErrorKind::ResourceBusy.into());
        }
        let arrived = self.arrived.take().map(|records| records.to_vec());
        let state = DetachedTls {
            connection: self.connection.into_inner(),
            arrived: arrived.unwrap_or_default(),
        };
        Ok((self.raw, state))
    }
}

impl DetachedTls {
    pub(super) fn attach(mut self, raw: Stream) -> TlsStream {
        // `encrypt` has its own limit.
        self.connection.set_buffer_limit(None);
        let arrived = (!self.arrived.is_empty()).then(|| self.arrived.into());
        TlsStream {
            raw,
            connection: RefCell::new(self.connection),
            arrived: RefCell::new(arrived),
            sending: RefCell::default(),
        }
    }
}

/// Takes all records that wait in the connection. They hold about `text_bytes`.
fn outgoing(connection: &mut Connection, text_bytes: usize) -> io::Result<Buf> {
    let bytes = text_bytes + RECORD_OVERHEAD_BYTES * (2 + text_bytes / RECORD_BYTES);
    let Some(pooled) = READ_BYTES[1..].iter().find(|pooled| **pooled >= bytes) else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    let mut records = Vec::new();
    if bytes > RECORD_BYTES {
        let mut buf = BufMut::with_capacity(*pooled);
        while connection.wants_write() && buf.remaining() > 0 {
            let count = connection.write_tls(&mut buf.spare_mut())?;
            buf.advance(count);
        }
        if !connection.wants_write() {
            return Ok(buf.freeze());
        }
        records.extend_from_slice(buf.as_slice());
    }
    while connection.wants_write() {
        connection.write_tls(&mut records)?;
    }
    Ok(records.into())
}
