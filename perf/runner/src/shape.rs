//! A shape is captured traffic without payloads or names. `ops/manual/replay.md` has its format.

use std::fmt;
use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use crc_fast::{CrcAlgorithm, Digest};
use serde::{Serialize, Serializer};
use streambus_auth::text::{Charset, decode};
use streambus_proto::records::Codec;

use crate::units::SECOND_NS;
use crate::workload::RECORD_BYTES_MAX;

const FORMAT: &str = "streambus-shape";
const VERSION: &str = "1";
/// A record takes 40 bytes of the runner's memory.
pub(crate) const RECORDS_MAX: u64 = 10_000_000;
pub(crate) const PARTITIONS_MAX: usize = 100_000;
/// No window of the runner is longer.
pub(crate) const LENGTH_NS_MAX: u64 = 30 * 86_400 * SECOND_NS;
const LINE_BYTES_MAX: u64 = 1_000;
/// Timestamps have milliseconds, so a shape of one instant repeats no sooner than this.
const CYCLE_NS_MIN: u64 = 1_000_000;

/// One line of a shape. The sizes are in bytes, and `None` stands for null.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct ShapedRecord {
    /// Since the first record.
    pub(crate) time_ns: u64,
    /// Keys of one size have the same number exactly if they are equal.
    pub(crate) key: u32,
    key_bytes: i32,
    value_bytes: i32,
    pub(crate) header_bytes: u32,
}

impl ShapedRecord {
    /// `None` if it is larger than the runner can send.
    pub(crate) fn new(key: u32, [key_bytes, value, headers]: [Option<usize>; 3]) -> Option<Self> {
        let size = |bytes: Option<usize>| bytes.map_or(Some(-1), |it| i32::try_from(it).ok());
        let record = ShapedRecord {
            time_ns: 0,
            key,
            key_bytes: size(key_bytes)?,
            value_bytes: size(value)?,
            header_bytes: u32::try_from(headers?).ok()?,
        };
        (record.bytes() <= RECORD_BYTES_MAX).then_some(record)
    }

    pub(crate) fn key_bytes(&self) -> Option<usize> {
        usize::try_from(self.key_bytes).ok()
    }

    pub(crate) fn value_bytes(&self) -> Option<usize> {
        usize::try_from(self.value_bytes).ok()
    }

    pub(crate) fn bytes(&self) -> u64 {
        let own = self.key_bytes().unwrap_or(0) + self.value_bytes().unwrap_or(0);
        own as u64 + u64::from(self.header_bytes)
    }

    /// Its line in a file, without the end of the line.
    pub(crate) fn line(&self, gap_ns: u64, partition: usize) -> String {
        format!(
            "{gap_ns} {partition} {} {} {} {}",
            self.key, self.key_bytes, self.value_bytes, self.header_bytes
        )
    }
}

/// The lines before the records.
pub(crate) fn opening(partitions: usize) -> String {
    format!(
        "{FORMAT} {VERSION}\npartitions {partitions}\n\
         # gap_ns partition key key_bytes value_bytes header_bytes\n"
    )
}

/// The line after the records. A file without it was cut short.
pub(crate) fn closing(records: u64, codec: Codec, compressed_percent: u8) -> String {
    format!("end {records} {} {compressed_percent}\n", codec.name())
}

/// The content of a shape's file. Reports show its checksum in its place.
pub(crate) struct Shape {
    /// The records of each partition, in their order.
    pub(crate) partitions: Vec<Vec<ShapedRecord>>,
    pub(crate) records: u64,
    /// The time after which it repeats.
    pub(crate) cycle_ns: u64,
    pub(crate) codec: Codec,
    /// What the codec leaves of the bytes.
    pub(crate) compressed_percent: u8,
    checksum: u32,
}

impl Shape {
    /// Reads the file of a flag.
    pub(crate) fn open(path: &str) -> Result<Arc<Shape>, String> {
        let file = File::open(path).map_err(|why| why.to_string())?;
        Shape::read(BufReader::new(file)).map(Arc::new)
    }

    fn read(mut file: impl BufRead) -> Result<Shape, String> {
        let mut shape = Shape {
            partitions: Vec::new(),
            records: 0,
            cycle_ns: 0,
            codec: Codec::None,
            compressed_percent: 100,
            checksum: 0,
        };
        let mut next = ShapePart::Version;
        let mut line = Vec::new();
        let mut digest = Digest::new(CrcAlgorithm::Crc32Iscsi);
        for number in 1_u64.. {
            line.clear();
            let read = (&mut file)
                .take(LINE_BYTES_MAX)
                .read_until(b'\n', &mut line);
            match read.map_err(|why| why.to_string())? as u64 {
                0 => break,
                LINE_BYTES_MAX if !line.ends_with(b"\n") => {
                    return Err(format!("line {number} is too long for a shape"));
                }
                _ => {}
            }
            let text = decode(&line, Charset::Utf8)
                .map_err(|_| format!("line {number}: a shape is text in UTF-8; save it as that"))?;
            let text = text.trim();
            if !text.is_empty() && !text.starts_with('#') {
                digest.update(text.as_bytes());
                digest.update(b"\n");
                let words: Vec<_> = text.split_ascii_whitespace().collect();
                let taken = shape.take(next, &words);
                next = taken.map_err(|why| format!("line {number}: {why}"))?;
            }
        }
        if next != ShapePart::Nothing {
            return Err("it lacks its last line; capture it again".to_owned());
        }
        // The first record follows the last after the mean gap.
        shape.cycle_ns += (shape.cycle_ns / shape.records).max(CYCLE_NS_MIN);
        shape.checksum = digest.finalize() as u32;
        Ok(shape)
    }

    /// Takes a line, and returns what must follow it.
    fn take(&mut self, part: ShapePart, words: &[&str]) -> Result<ShapePart, String> {
        match (part, words) {
            (ShapePart::Version, [FORMAT, VERSION]) => Ok(ShapePart::Partitions),
            (ShapePart::Version, [FORMAT, _]) => Err(format!(
                "this release reads only shapes of version {VERSION}"
            )),
            (ShapePart::Version, _) => {
                Err("this is no shape in UTF-8; `streambus perf capture` writes one".to_owned())
            }
            (ShapePart::Partitions, ["partitions", count]) => {
                let count = within("the number of partitions", count, 1, PARTITIONS_MAX)?;
                self.partitions = vec![Vec::new(); count];
                Ok(ShapePart::Records)
            }
            (ShapePart::Partitions, _) => Err("expected `partitions COUNT`".to_owned()),
            (ShapePart::Records, ["end", count, codec, percent]) => {
                if within("the number of records", count, 1, RECORDS_MAX)? != self.records {
                    return Err(format!("it has {} records, not {count}", self.records));
                }
                self.codec = Codec::from_name(codec).ok_or("the codec is unknown")?;
                self.compressed_percent = within("the percentage", percent, 1, 100)?;
                Ok(ShapePart::Nothing)
            }
            (ShapePart::Records, [gap, partition, key, key_bytes, value, headers]) => {
                let most = RECORD_BYTES_MAX.cast_signed();
                let size = |text, least| within("a size", text, least, most).map(usize::try_from);
                let sizes = [size(key_bytes, -1)?, size(value, -1)?, size(headers, 0)?];
                let record =
                    ShapedRecord::new(within("the key", key, 0, u32::MAX)?, sizes.map(Result::ok));
                let record = record.ok_or("the record has more than 32 MiB")?;
                self.cycle_ns += within("the gap", gap, 0, LENGTH_NS_MAX - self.cycle_ns)?;
                self.records += 1;
                if self.records > RECORDS_MAX {
                    return Err(format!("a shape has {RECORDS_MAX} records at most"));
                }
                let partition = within("the partition", partition, 0, self.partitions.len() - 1)?;
                self.partitions[partition].push(ShapedRecord {
                    time_ns: self.cycle_ns,
                    ..record
                });
                Ok(ShapePart::Records)
            }
            (ShapePart::Records, _) => Err("expected the six numbers of a record".to_owned()),
            (ShapePart::Nothing, _) => Err("nothing may follow the line `end`".to_owned()),
        }
    }

    /// The mean of its records a second.
    pub(crate) fn rate(&self) -> u64 {
        ((self.records * SECOND_NS + self.cycle_ns / 2) / self.cycle_ns).max(1)
    }

    /// By what its times are multiplied to have this mean rate.
    pub(crate) fn stretch(&self, rate: u64) -> f64 {
        self.rate() as f64 / rate as f64
    }

    /// How long it lasts at this mean rate.
    pub(crate) fn length_at(&self, rate: u64) -> Duration {
        Duration::from_nanos((self.cycle_ns as f64 * self.stretch(rate)) as u64)
    }

    /// The bytes of all its values.
    pub(crate) fn value_bytes(&self) -> u64 {
        let records = self.partitions.iter().flatten();
        records.filter_map(ShapedRecord::value_bytes).sum::<usize>() as u64
    }

    /// The bytes of the smallest and of the largest record.
    pub(crate) fn sizes(&self) -> (u64, u64) {
        let sizes = || self.partitions.iter().flatten().map(ShapedRecord::bytes);
        (sizes().min().unwrap_or(0), sizes().max().unwrap_or(0))
    }

    /// A partition's record with this number, while the shape repeats. `None` if it has none.
    pub(crate) fn record(&self, partition: u32, number: u64) -> Option<&ShapedRecord> {
        let own = self.partitions.get(partition as usize)?;
        own.get(number.checked_rem(own.len() as u64)? as usize)
    }

    /// The records of these partitions by time: the time of each, and its place in `partitions`.
    pub(crate) fn turns(&self, partitions: &[u32]) -> Vec<(u64, usize)> {
        let mut turns = Vec::new();
        for (place, partition) in partitions.iter().enumerate() {
            let own = &self.partitions[*partition as usize];
            turns.extend(own.iter().map(|record| (record.time_ns, place)));
        }
        turns.sort_unstable();
        turns
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ShapePart {
    Version,
    Partitions,
    Records,
    Nothing,
}

fn within<T>(what: &str, text: &str, least: T, most: T) -> Result<T, String>
where
    T: FromStr + PartialOrd + fmt::Display + Copy,
{
    let number = text.parse().ok().filter(|it| (least..=most).contains(it));
    number.ok_or_else(|| format!("{what} is {text:?}; it must be from {least} to {most}"))
}

impl PartialEq for Shape {
    fn eq(&self, other: &Shape) -> bool {
        self.checksum == other.checksum
    }
}

impl fmt::Debug for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "shape {}", self.checksum)
    }
}

/// Writes the field of a workload.
#[expect(clippy::ref_option, reason = "serde passes the field")]
pub(crate) fn checksum<S: Serializer>(
    shape: &Option<Arc<Shape>>,
    to: S,
) -> Result<S::Ok, S::Error> {
    shape.as_ref().map(|it| it.checksum).serialize(to)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Files of version 1 must stay readable.
    const VERSION_1: &str = "streambus-shape 1\npartitions 3\n\
        # gap_ns partition key key_bytes value_bytes header_bytes\n\
        0 2 0 4 100 0\n5000000 0 0 -1 0 12\n4000000 2 1 4 -1 0\nend 3 lz4 35\n";

    #[test]
    fn a_shape_is_read_as_it_was_written() {
        let shape = Shape::read(VERSION_1.as_bytes()).unwrap();
        assert_eq!((shape.cycle_ns, shape.rate()), (12_000_000, 250));
        let turns = shape.turns(&[0, 1, 2]);
        assert_eq!(turns, [(0, 2), (5_000_000, 0), (9_000_000, 2)]);
        let lines = [(0, 2, 0), (5_000_000, 0, 0), (4_000_000, 2, 3)].map(|(gap, at, number)| {
            shape.record(at, number).unwrap().line(gap, at as usize) + "\n"
        });
        let end = closing(shape.records, shape.codec, shape.compressed_percent);
        assert_eq!(opening(3) + &lines.concat() + &end, VERSION_1);
        let saved = format!("\u{feff}{}\r\n", VERSION_1.replace('\n', "\r\n"));
        assert_eq!(Shape::read(saved.as_bytes()), Ok(shape));
    }

    #[test]
    fn a_wrong_file_is_refused_with_its_line() {
        for (good, wrong, words) in [
            ("shape 1", "shape 2", "line 1: this release reads only"),
            ("streambus-shape", "PK", "line 1: this is no shape"),
            ("partitions 3", "partitions 0", "line 2: the number of"),
            ("partitions 3", "partitions 2", "line 4: the partition is"),
            (" 100 ", " 33554432 ", "line 4: the record has more than"),
            (" 100 ", " -2 ", "line 4: a size is \"-2\""),
            ("4000000", "2592000000000000", "line 6: the gap is"),
            ("end 3", "end 4", "line 7: it has 3 records, not 4"),
            ("end 3 lz4 35\n", "", "it lacks its last line"),
            ("35\n", "35\n0 0 0 0 0 0", "line 8: nothing may follow"),
            ("gap_ns", &"x".repeat(1_000), "line 3 is too long"),
        ] {
            let why = Shape::read(VERSION_1.replace(good, wrong).as_bytes()).unwrap_err();
            assert!(why.starts_with(words), "{why}");
        }
    }

    #[test]
    fn no_bytes_make_the_reader_of_shapes_panic() {
        streambus_shards::sim::mutated(&[VERSION_1.into()], |bytes| {
            if let Ok(shape) = Shape::read(&bytes[..]) {
                assert!(shape.rate() > 0 && shape.sizes().1 <= RECORD_BYTES_MAX);
            }
        });
    }
}
