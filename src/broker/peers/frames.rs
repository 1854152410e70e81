//! Frames: a length, a kind, a body, and a checksum.
//!
//! ```text
//! length of the body u32, kind u8, body, CRC-32 of all this u32
//! ```
//!
//! TCP's checksum misses some damage, and that of a batch leaves out its offset and leader epoch.

use std::io;
use std::time::Duration;

use crc32fast::Hasher;
use streambus_shards::{Buf, BufMut, WriteCursor, sleep, timeout, yield_if_needed};

use super::{PeerStream, batch_frames};

/// The largest body. A snapshot of the metadata must fit.
pub const FRAME_BYTES_MAX: usize = 1 << 30;

/// The largest body of the first frame on a connection, which says who connects. Until then, it may
/// be anybody.
const FIRST_BYTES_MAX: usize = 16 << 10;

const HEADER_BYTES: usize = 5;
const CHECKSUM_BYTES: usize = 4;
/// The buffer for frames of ordinary size.
const READ_BYTES: usize = 64 << 10;
/// The buffer after a large read, because more of them usually follow.
const BULK_BYTES: usize = 1 << 20;
/// A larger frame gets a buffer of this many times the bytes that have arrived, repeatedly. So the
/// length that a frame claims never decides how much is allocated.
const GROWTH: usize = 4;
/// Bytes that are copied to a larger buffer before other tasks run.
const COPIED_PER_STEP: usize = 256 << 10;

/// The kind of a frame without content. It shows that the sender is there.
const ALIVE: u8 = 253;
/// How often a sender without anything else to send shows that it is there.
pub const ALIVE_EVERY: Duration = Duration::from_millis(500);

/// A frame that has arrived.
#[derive(Debug, Clone)]
pub struct Frame {
    /// What the body means.
    pub kind: u8,
    /// The content.
    pub body: Buf,
}

/// Frames that are sent with one call.
#[derive(Debug, Default)]
pub struct Frames {
    slices: Vec<Buf>,
    /// Small parts that follow the slices.
    open: Vec<u8>,
    bytes: usize,
}

impl Frames {
    /// Adds a frame. Its body consists of `head` and several further parts.
    ///
    /// # Panics
    /// If the body is larger than [`FRAME_BYTES_MAX`].
    pub fn push(&mut self, kind: u8, head: &[u8], rest: &[Buf]) {
        let mut checksum = self.begin(kind, &[], head, rest);
        for part in rest {
            checksum.update(part);
        }
        self.finish(rest, checksum);
    }

    /// Like [`Frames::push`], but the checksum may leave out the records of the batches. So the
    /// receiver must verify each batch.
    ///
    /// # Panics
    /// If the body is larger than [`FRAME_BYTES_MAX`], or the head has more than 255 bytes.
    pub fn push_batches(&mut self, kind: u8, head: &[u8], batches: &[Buf]) {
        let start = self.open.len();
        let bytes = self.bytes;
        let prefix = [kind, u8::try_from(head.len()).expect("a short head")];
        let mut checksum = self.begin(batch_frames::KIND, &prefix, head, batches);
        let mut parts = batches.iter();
        if parts.all(|part| batch_frames::add_headers(&mut checksum, part).is_some()) {
            return self.finish(batches, checksum);
        }
        // A part ends within a batch, so the checksum covers all bytes.
        self.open.truncate(start);
        self.bytes = bytes;
        self.push(kind, head, batches);
    }

    /// Adds all that precedes `rest`, and returns its checksum.
    fn begin(&mut self, kind: u8, prefix: &[u8], head: &[u8], rest: &[Buf]) -> Hasher {
        let length = prefix.len() + head.len() + rest.iter().map(|part| part.len()).sum::<usize>();
        assert!(length <= FRAME_BYTES_MAX, "a frame of {length} bytes");
        self.bytes += HEADER_BYTES + length + CHECKSUM_BYTES;
        let start = self.open.len();
        let length = u32::try_from(length).expect("it is below the limit");
        self.open.extend_from_slice(&length.to_le_bytes());
        self.open.push(kind);
        self.open.extend_from_slice(prefix);
        self.open.extend_from_slice(head);
        let mut checksum = Hasher::new();
        checksum.update(&self.open[start..]);
        checksum
    }

    fn finish(&mut self, rest: &[Buf], checksum: Hasher) {
        if !rest.is_empty() {
            self.slices.push(std::mem::take(&mut self.open).into());
            self.slices.extend_from_slice(rest);
        }
        self.open
            .extend_from_slice(&checksum.finalize().to_le_bytes());
    }

    /// Adds a frame that only shows that the sender is there.
    pub fn push_alive(&mut self) {
        self.push(ALIVE, &[], &[]);
    }

    /// The size of all frames.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sends the frames.
    ///
    /// # Errors
    /// The kernel's error, or [`io::ErrorKind::TimedOut`] if the other end takes nothing for too
    /// long. Any part may have been sent.
    pub async fn send(mut self, stream: &PeerStream) -> io::Result<()> {
        if !self.open.is_empty() {
            self.slices.push(self.open.into());
        }
        let mut written = WriteCursor::default();
        while !written.all(&self.slices) {
            let some = timeout(
                stream.timeouts().silence,
                stream.write(&self.slices, &mut written),
            );
            some.await.map_err(|_| io::ErrorKind::TimedOut)??;
        }
        Ok(())
    }
}

/// Sends one frame.
///
/// # Errors
/// See [`Frames::send`].
///
/// # Panics
/// If the body is larger than [`FRAME_BYTES_MAX`].
pub async fn send_frame(stream: &PeerStream, kind: u8, body: &[Buf]) -> io::Result<()> {
    let mut frames = Frames::default();
    frames.push(kind, &[], body);
    frames.send(stream).await
}

/// Shows the other end that this one is there, until the connection ends. Nothing else may be sent
/// on the connection.
pub async fn show_life(stream: &PeerStream) {
    loop {
        let mut frames = Frames::default();
        frames.push_alive();
        if frames.send(stream).await.is_err() {
            return;
        }
        sleep(ALIVE_EVERY).await;
    }
}

/// Splits the bytes of a connection into frames.
pub struct FrameReader {
    stream: PeerStream,
    /// Lost if a read is cancelled. Then the connection must not be used any more.
    buf: Option<BufMut>,
    /// The size of the next buffer.
    read_bytes: usize,
}

impl FrameReader {
    /// Reads from the beginning of a connection.
    pub fn new(stream: PeerStream) -> FrameReader {
        FrameReader::after(stream, None)
    }

    /// Reads on after these bytes.
    pub(super) fn after(stream: PeerStream, buf: Option<BufMut>) -> FrameReader {
        FrameReader {
            stream,
            buf,
            read_bytes: READ_BYTES,
        }
    }

    /// Reads the first frame of an accepted connection. It must be small and arrive soon, so that a
    /// stranger cannot fill the memory or hold connections.
    ///
    /// # Errors
    /// [`io::ErrorKind::TimedOut`] if it takes too long, and those of [`FrameReader::next`].
    pub async fn first(&mut self) -> io::Result<Frame> {
        let first = timeout(
            self.stream.timeouts().silence,
            self.read_frame(FIRST_BYTES_MAX, None),
        )
        .await;
        first.map_err(|_| io::Error::from(io::ErrorKind::TimedOut))?
    }

    /// Reads the next frame of a connection whose other end shows regularly that it is there. TCP
    /// alone notices a dead connection only when it has something to send, and then after minutes.
    ///
    /// # Errors
    /// [`io::ErrorKind::TimedOut`] after too long without a byte, and those of
    /// [`FrameReader::next`].
    pub async fn next_of_living(&mut self) -> io::Result<Frame> {
        loop {
            let silence = self.stream.timeouts().silence;
            let frame = self.read_frame(FRAME_BYTES_MAX, Some(silence)).await?;
            if frame.kind != ALIVE {
                return Ok(frame);
            }
        }
    }

    /// Reads the next frame. After an error or a cancelled call, the connection must be closed.
    ///
    /// # Errors
    /// [`io::ErrorKind::UnexpectedEof`] at the end of the connection, `InvalidData` for a length
    /// above [`FRAME_BYTES_MAX`] or a wrong checksum, or the kernel's error.
    pub async fn next(&mut self) -> io::Result<Frame> {
        self.read_frame(FRAME_BYTES_MAX, None).await
    }

    async fn read_frame(
        &mut self,
        bytes_max: usize,
        silent_max: Option<Duration>,
    ) -> io::Result<Frame> {
        loop {
            let buf = self.buf.take();
            let mut buf = buf.unwrap_or_else(|| BufMut::with_capacity(self.read_bytes));
            let mut wanted = HEADER_BYTES;
            if let Some([length @ .., kind]) = buf.as_slice().first_chunk::<HEADER_BYTES>() {
                let length = u32::from_le_bytes(*length) as usize;
                let kind = *kind;
                if length > bytes_max {
                    let what = format!("a frame of {length} bytes is above {bytes_max}");
                    return Err(io::Error::new(io::ErrorKind::InvalidData, what));
                }
                wanted += length + CHECKSUM_BYTES;

                if buf.len() >= wanted {
                    if self.stream.lacks_proof() {
                        return Err(io::ErrorKind::PermissionDenied.into());
                    }
                    let frame = buf.split_to(wanted);
                    // An empty rest would keep the whole buffer allocated.
                    self.buf = Some(buf).filter(|rest| !rest.is_empty());
                    return checked(kind, &frame).ok_or_else(|| {
                        let peer = self.stream.peer_addr().ok();
                        tracing::warn!(
                            peer = peer.map(tracing::field::display),
                            "a frame of another node does not match its checksum; check the network and the memory of both"
                        );
                        io::ErrorKind::InvalidData.into()
                    });
                }
            }
            if buf.remaining() == 0 {
                buf = grown(&buf, wanted, self.read_bytes).await;
            }
            let read = self.stream.read(buf);
            let (count, buf) = match silent_max {
                Some(limit) => timeout(limit, read)
                    .await
                    .map_err(|_| io::ErrorKind::TimedOut)?,
                None => read.await,
            };
            let count = count?;
            if count == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            let is_large = count > READ_BYTES / 2 || buf.remaining() == 0;
            self.read_bytes = if is_large { BULK_BYTES } else { READ_BYTES };
            self.buf = Some(buf);
        }
    }
}

/// The content of a whole frame. `None` if it does not match its checksum.
fn checked(mut kind: u8, frame: &Buf) -> Option<Frame> {
    let mut start = HEADER_BYTES;
    let end = frame.len() - CHECKSUM_BYTES;
    let mut checksum = Hasher::new();
    if kind == batch_frames::KIND {
        checksum.update(&frame[..start]);
        kind = batch_frames::add_body(&mut checksum, &frame[start..end])?;
        start += batch_frames::PREFIX_BYTES;
    } else {
        checksum.update(&frame[..end]);
    }
    (frame[end..] == checksum.finalize().to_le_bytes()).then(|| Frame {
        kind,
        body: frame.slice(start..end),
    })
}

/// A buffer with the same bytes and more room, for a frame of `wanted` bytes.
async fn grown(full: &BufMut, wanted: usize, bytes_min: usize) -> BufMut {
    let came = full.len();
    let bytes = wanted.min(came * GROWTH).max(bytes_min);
    let mut larger = BufMut::with_capacity(bytes.max(came + 1));
    for part in full.as_slice().chunks(COPIED_PER_STEP) {
        larger.extend_from_slice(part);
        yield_if_needed().await;
    }
    larger
}

#[cfg(test)]
mod tests {
    use streambus_proto::records::{BatchBuilder, BatchView, Codec, NewRecord};

    use super::*;

    fn sent(batches: &[&[u8]]) -> Vec<u8> {
        let parts: Vec<Buf> = batches.iter().map(|part| part.to_vec().into()).collect();
        let mut frames = Frames::default();
        frames.push_batches(3, &[7], &parts);
        let slices = frames.slices.iter().flat_map(|slice| slice.iter());
        let bytes: Vec<u8> = slices.chain(&frames.open).copied().collect();
        assert_eq!(bytes.len(), frames.bytes());
        bytes
    }

    fn received(bytes: &[u8]) -> Option<Frame> {
        checked(bytes[HEADER_BYTES - 1], &bytes.to_vec().into())
    }

    fn batch() -> Vec<u8> {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(&NewRecord {
            value: Some(b"a value"),
            ..NewRecord::default()
        });
        builder.build()
    }

    #[test]
    fn golden_frame_of_batches() {
        let mut batch = [0; 64];
        (batch[7], batch[11], batch[16], batch[63]) = (9, 52, 2, 1);
        let golden = [
            &[67, 0, 0, 0, 249, 3, 1, 7][..],
            &batch,
            &[172, 244, 50, 28],
        ];
        assert_eq!(sent(&[&batch]), golden.concat());
    }

    #[test]
    fn batches_arrive_wherever_their_parts_end() {
        let both = batch().repeat(2);
        for cut in 0..=both.len() {
            let frame = received(&sent(&[&both[..cut], &both[cut..]])).unwrap();
            assert_eq!(
                (frame.kind, frame.body[0], &frame.body[1..]),
                (3, 7, &*both)
            );
        }
    }

    #[test]
    fn each_flipped_bit_fails_the_checksum_of_the_frame_or_of_a_batch() {
        let batch = batch();
        let is_accepted = |bytes: &[u8]| {
            let is_intact =
                |bytes: &[u8]| BatchView::split_first(bytes).unwrap().0.verify().is_ok();
            received(bytes).is_some_and(|frame| frame.body[1..].chunks(batch.len()).all(is_intact))
        };
        let whole = sent(&[&batch, &batch]);
        assert!(is_accepted(&whole));
        for bit in 0..whole.len() * 8 {
            let mut damaged = whole.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(!is_accepted(&damaged), "bit {bit}");
        }
        streambus_shards::sim::mutated(std::slice::from_ref(&whole), |bytes| {
            let is_frame = bytes.len() >= HEADER_BYTES + CHECKSUM_BYTES;
            assert_eq!(is_frame && is_accepted(bytes), *bytes == whole);
        });
    }
}
