//! Decompresses in steps, so that other tasks of the core can run in between.
//!
//! Each step reads and writes a limited number of bytes. So neither a decompression bomb nor input
//! that decompresses to nothing blocks a core. Only a block of LZ4 is decompressed at once: at most
//! 4 MiB, or 8 MiB in LZ4's legacy format.

use std::io::{self, BufRead, ErrorKind, Read};

use flate2::bufread::MultiGzDecoder;
use lz4_flex::frame::FrameDecoder;
use zstd::stream::raw::{self, DParameter, InBuffer, Operation, OutBuffer};

use super::compression::{Codec, DecompressLimits};
use super::error::RecordsError;
use super::snappy;

/// The most compressed and decompressed bytes of a step. Scanning this many bytes of the smallest
/// records takes about 100 µs.
pub const STEP_BYTES: usize = 32 << 10;

/// The largest window of a zstd frame, as a power of two: 128 MiB, as level 22 uses. The decoder
/// reserves this memory but touches only what it decompresses, which is limited.
const ZSTD_WINDOW_LOG_MAX: u32 = 27;

/// Whether there is more to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Progress {
    /// Another step may return more.
    More,
    /// The work is finished.
    Done,
}

/// A decompression in progress.
///
/// The decoder uses memory of its own: 32 KiB for gzip, up to 8 MiB for LZ4, the block for Snappy,
/// and the used part of the window for Zstandard. The limits bound all of these.
pub struct Decompressor<'a> {
    stream: Stream<'a>,
    /// The size of the input.
    compressed: usize,
    bytes_max: usize,
    /// The number of bytes decompressed so far.
    bytes: usize,
}

enum Stream<'a> {
    Plain(&'a [u8]),
    Gzip(Box<MultiGzDecoder<Portion<'a>>>),
    Snappy(snappy::Decoder<'a>),
    Lz4(Box<FrameDecoder<&'a [u8]>>),
    Zstd(Zstd<'a>),
}

impl<'a> Decompressor<'a> {
    /// Prepares to decompress `input` within `limits`.
    ///
    /// # Errors
    /// [`RecordsError::Corrupt`] if no decoder can be created.
    pub(super) fn new(
        codec: Codec,
        input: &'a [u8],
        limits: DecompressLimits,
    ) -> Result<Self, RecordsError> {
        let bytes_max = limits.bytes_for(input.len());
        let stream = match codec {
            Codec::None => Stream::Plain(input),
            // The constructor reads the header, so it needs its portion of input now.
            Codec::Gzip => Stream::Gzip(Box::new(MultiGzDecoder::new(Portion {
                rest: input,
                allowed: STEP_BYTES,
            }))),
            Codec::Snappy => Stream::Snappy(snappy::Decoder::new(input, bytes_max)?),
            Codec::Lz4 => Stream::Lz4(Box::new(FrameDecoder::new(input))),
            Codec::Zstd => Stream::Zstd(Zstd::new(input)?),
        };
        Ok(Decompressor {
            stream,
            compressed: input.len(),
            bytes_max,
            bytes: 0,
        })
    }

    /// Appends up to [`STEP_BYTES`] to `out`. A step may append nothing although more follows.
    ///
    /// # Errors
    /// [`RecordsError::TooLarge`] above the limits, or [`RecordsError::Corrupt`]. The decompression
    /// cannot continue.
    pub fn step(&mut self, out: &mut Vec<u8>) -> Result<Progress, RecordsError> {
        // Allow one byte above the limit, to detect that there is more.
        let room = STEP_BYTES.min(self.bytes_max.saturating_add(1) - self.bytes);
        let start = out.len();
        let done = match &mut self.stream {
            Stream::Plain(rest) => {
                let (now, later) = rest.split_at(room.min(rest.len()));
                out.extend_from_slice(now);
                *rest = later;
                Ok(if later.is_empty() {
                    Progress::Done
                } else {
                    Progress::More
                })
            }
            Stream::Snappy(decoder) => decoder.step(out, room),
            Stream::Gzip(decoder) => filled(out, room, |room| gzip_step(decoder, room))
                .map_err(|_| RecordsError::Corrupt("not gzip")),
            Stream::Lz4(decoder) => filled(out, room, |room| lz4_step(decoder, room))
                .map_err(|_| RecordsError::Corrupt("not an lz4 frame")),
            Stream::Zstd(decoder) => filled(out, room, |room| decoder.step(room))
                .map_err(|_| RecordsError::Corrupt("not a zstd frame")),
        }?;
        self.bytes += out.len() - start;
        if self.bytes > self.bytes_max {
            return Err(RecordsError::TooLarge {
                compressed: self.compressed,
                bytes_max: self.bytes_max,
            });
        }
        Ok(done)
    }
}

/// Lets `fill` write into `room` new bytes at the end of `out`, and keeps only the written ones.
fn filled(
    out: &mut Vec<u8>,
    room: usize,
    fill: impl FnOnce(&mut [u8]) -> io::Result<(usize, Progress)>,
) -> io::Result<Progress> {
    let start = out.len();
    out.resize(start + room, 0);
    let done = fill(out.get_mut(start..).unwrap_or_default());
    let written = done.as_ref().map_or(0, |(written, _)| *written);
    out.truncate(start + written);
    done.map(|(_, progress)| progress)
}

fn gzip_step(
    decoder: &mut MultiGzDecoder<Portion<'_>>,
    room: &mut [u8],
) -> io::Result<(usize, Progress)> {
    decoder.get_mut().allowed = STEP_BYTES;
    let mut written = 0;
    while let Some(rest) = room.get_mut(written..).filter(|rest| !rest.is_empty()) {
        match decoder.read(rest) {
            Ok(0) => return Ok((written, Progress::Done)),
            Ok(more) => written += more,
            // The decoder has used up its portion. The next step continues here.
            Err(error) if error.kind() == ErrorKind::WouldBlock => break,
            Err(error) => return Err(error),
        }
    }
    Ok((written, Progress::More))
}

fn lz4_step(decoder: &mut FrameDecoder<&[u8]>, room: &mut [u8]) -> io::Result<(usize, Progress)> {
    let before = decoder.get_ref().len();
    let mut written = 0;
    while let Some(rest) = room.get_mut(written..).filter(|rest| !rest.is_empty()) {
        if before - decoder.get_ref().len() >= STEP_BYTES {
            break;
        }
        match decoder.read(rest)? {
            0 => return Ok((written, Progress::Done)),
            more => written += more,
        }
    }
    Ok((written, Progress::More))
}

/// Passes a portion of the input to a decoder, and then tells it to wait for more.
struct Portion<'a> {
    rest: &'a [u8],
    allowed: usize,
}

impl Read for Portion<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let count = self.fill_buf()?.read(out)?;
        self.consume(count);
        Ok(count)
    }
}

impl BufRead for Portion<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        if self.allowed == 0 && !self.rest.is_empty() {
            return Err(ErrorKind::WouldBlock.into());
        }
        let available = self.rest.len().min(self.allowed);
        Ok(self.rest.get(..available).unwrap_or_default())
    }

    fn consume(&mut self, count: usize) {
        self.rest = self.rest.get(count..).unwrap_or_default();
        self.allowed = self.allowed.saturating_sub(count);
    }
}

/// Consecutive Zstandard frames.
struct Zstd<'a> {
    decoder: raw::Decoder<'static>,
    rest: &'a [u8],
    in_frame: bool,
}

impl<'a> Zstd<'a> {
    fn new(input: &'a [u8]) -> Result<Self, RecordsError> {
        let bad = |_| RecordsError::Corrupt("not a zstd frame");
        let mut decoder = raw::Decoder::new().map_err(bad)?;
        let window = DParameter::WindowLogMax(ZSTD_WINDOW_LOG_MAX);
        decoder.set_parameter(window).map_err(bad)?;
        Ok(Zstd {
            decoder,
            rest: input,
            in_frame: false,
        })
    }

    fn step(&mut self, room: &mut [u8]) -> io::Result<(usize, Progress)> {
        let mut written = 0;
        let mut allowed = STEP_BYTES;
        while written < room.len() && allowed > 0 {
            if self.rest.is_empty() && !self.in_frame {
                return Ok((written, Progress::Done));
            }
            if !self.in_frame {
                self.decoder.reinit()?;
                self.in_frame = true;
            }
            let portion = self.rest.get(..self.rest.len().min(allowed));
            let mut input = InBuffer::around(portion.unwrap_or_default());
            let mut output = OutBuffer::around(room.get_mut(written..).unwrap_or_default());
            let hint = self.decoder.run(&mut input, &mut output)?;
            let took = input.pos();
            let gave = output.pos();
            self.in_frame = hint != 0;
            if took == 0 && gave == 0 && self.in_frame {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            self.rest = self.rest.get(took..).unwrap_or_default();
            // Every frame costs some time, even an empty one.
            allowed = allowed.saturating_sub(took.max(FRAME_COST_BYTES));
            written += gave;
        }
        Ok((written, Progress::More))
    }
}

/// The least number of bytes that a call of the decoder counts as. Decoding this many bytes takes
/// as long as a call.
const FRAME_COST_BYTES: usize = 512;

#[cfg(test)]
mod tests {
    use super::super::compression::compress;
    use super::*;

    /// All steps: what they gave together, and the longest.
    fn steps(codec: Codec, input: &[u8]) -> (Result<Vec<u8>, RecordsError>, usize) {
        let mut out = vec![];
        let mut longest = 0;
        let decompressor = Decompressor::new(codec, input, DecompressLimits::default());
        let mut decompressor = match decompressor {
            Ok(decompressor) => decompressor,
            Err(error) => return (Err(error), 0),
        };
        for _ in 0..1_000_000 {
            let before = out.len();
            let progress = decompressor.step(&mut out);
            longest = longest.max(out.len() - before);
            match progress {
                Ok(Progress::More) => {}
                Ok(Progress::Done) => return (Ok(out), longest),
                Err(error) => return (Err(error), longest),
            }
        }
        panic!("{codec:?} does not end");
    }

    #[test]
    fn steps_are_bounded_whatever_the_input() {
        // Proves that no step yields more than `STEP_BYTES`, for compressible and incompressible
        // input, and that the steps together yield the whole input.
        let noise: Vec<u8> = (0..700_000_u64)
            .map(|i| (i.wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 33).to_le_bytes()[0])
            .collect();
        for codec in Codec::ALL {
            for input in [vec![7; 700_000], noise.clone()] {
                let mut compressed = vec![];
                compress(codec, &input, &mut compressed);
                let (out, longest) = steps(codec, &compressed);
                assert!(out.unwrap() == input, "{codec:?}");
                assert!(longest <= STEP_BYTES, "{codec:?}: a step of {longest}");
            }
        }
    }

    #[test]
    fn input_that_decompresses_to_nothing_is_taken_in_steps() {
        // Proves that thousands of empty members and frames are not gone through in one step.
        let mut member = vec![];
        compress(Codec::Gzip, b"", &mut member);
        let mut frame = vec![];
        compress(Codec::Zstd, b"", &mut frame);
        for (codec, one) in [(Codec::Gzip, member), (Codec::Zstd, frame)] {
            let input = one.repeat(20_000);
            let mut out = vec![];
            let limits = DecompressLimits::default();
            let mut decompressor = Decompressor::new(codec, &input, limits).unwrap();
            let mut count = 1;
            while decompressor.step(&mut out).unwrap() == Progress::More {
                count += 1;
            }
            assert_eq!(out.len(), 0);
            assert!(
                count >= input.len() / STEP_BYTES,
                "{codec:?}: {count} steps"
            );
        }
    }

    #[test]
    fn several_frames_are_one_stream() {
        // Proves that concatenated gzip members and zstd frames are all decompressed, and that a
        // truncated one is an error.
        for codec in [Codec::Gzip, Codec::Zstd] {
            let mut one = vec![];
            compress(codec, &vec![5; 50_000], &mut one);
            let (out, _) = steps(codec, &one.repeat(3));
            assert_eq!(out.unwrap(), vec![5; 150_000], "{codec:?}");
            for cut in [1, one.len() / 2, one.len() - 1, one.len() + 3] {
                let (out, _) = steps(codec, &one.repeat(2)[..cut]);
                assert!(
                    matches!(out, Err(RecordsError::Corrupt(_))),
                    "{codec:?} cut at {cut}"
                );
            }
        }
    }
}
