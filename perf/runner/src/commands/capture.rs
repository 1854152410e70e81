//! `perf capture` writes the shape of a topic's traffic.

use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::io::{self, BufWriter, Write, stdout};
use std::ops::ControlFlow;
use std::sync::atomic::AtomicBool;
use std::time::Duration;

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::Client;
use streambus_operations::position::Position;
use streambus_operations::range;
use streambus_operations::recording::{Pace, Recording, TimeHeader, TimeUnit, bytes_of};
use streambus_operations::{partitions, topics};
use streambus_proto::records::{BatchView, Codec, Record};
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::count;
use streambus_terminal::profile;
use streambus_terminal::progress::Progress;
use streambus_terminal::range::{PositionFlag, RangeFlags, search_all};

use super::Delivery;
use crate::connect::Endpoint;
use crate::error::{Context, PerfError};
use crate::shape::{self, LENGTH_NS_MAX, RECORDS_MAX, ShapedRecord};
use crate::units;

/// What a record takes in a batch besides its key, value and headers, about.
const RECORD_FRAMING_BYTES: f64 = 8.0;

/// Write the times, sizes and key numbers of a topic's records to standard output, for --shape.
#[derive(Debug, FromArgs, ArgsInfo)]
#[argh(subcommand, name = "capture")]
pub(super) struct CaptureVerb {
    /// the topic's name
    #[argh(positional)]
    topic: String,
    /// where to begin: start (the default), -5000 (before the end), -1h30m (before now), or
    /// 2026-12-18T14:30 (UTC, or with a zone such as +0200)
    #[argh(option, short = 'o', default = "PositionFlag::START")]
    from: PositionFlag,
    /// stop before this position; written as --from (default: the current end)
    #[argh(option, default = "PositionFlag::END")]
    until: PositionFlag,
    /// with a time in --until, read less: stop looking for late records when the timestamps stay
    /// this far past it, such as 1h (default: search to the end)
    #[argh(option, from_str_fn(units::duration))]
    margin: Option<Duration>,
    /// read the rest if records of the range are deleted
    #[argh(switch)]
    allow_deleted: bool,
    /// the longest pause of the shape, such as 2s
    #[argh(option, from_str_fn(units::duration))]
    gap_max: Option<Duration>,
    /// take the pace and the order from the times in this header (default: the timestamps)
    #[argh(option)]
    time_header: Option<String>,
    /// the unit of those times: s, ms, us or ns; only nanoseconds since 1970 need none
    #[argh(option)]
    time_unit: Option<TimeUnit>,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// What a capture keeps of a record until its turn.
struct RecordSizes {
    key_hash: u64,
    /// Of the key, the value and the headers.
    bytes: [Option<usize>; 3],
    codec: Codec,
    /// Its even part of its batch.
    stored_bytes: f64,
}

/// Numbers the keys of each size in the order of their first use. So a number fits its key's bytes,
/// and says nothing about them.
#[derive(Default)]
struct KeyNumbers {
    by_hash: HashMap<u64, u32>,
    counts: HashMap<usize, u32>,
}

impl KeyNumbers {
    fn of(&mut self, record: &RecordSizes) -> u32 {
        let Some(bytes) = record.bytes[0] else {
            return 0;
        };
        *self.by_hash.entry(record.key_hash).or_insert_with(|| {
            let count = self.counts.entry(bytes).or_default();
            std::mem::replace(count, *count + 1)
        })
    }
}

/// The plain and the stored bytes of each codec.
#[derive(Default)]
struct CodecBytes(Vec<(Codec, f64, f64)>);

impl CodecBytes {
    fn add(&mut self, record: &RecordSizes) {
        let plain = record.bytes.iter().flatten().sum::<usize>() as f64 + RECORD_FRAMING_BYTES;
        match self.0.iter_mut().find(|sums| sums.0 == record.codec) {
            Some(sums) => *sums = (record.codec, sums.1 + plain, sums.2 + record.stored_bytes),
            None => self.0.push((record.codec, plain, record.stored_bytes)),
        }
    }

    /// The codec of most bytes, and the percentage that it leaves of them.
    fn main(&self) -> (Codec, u8) {
        match self.0.iter().max_by(|a, b| a.1.total_cmp(&b.1)) {
            None | Some((Codec::None, ..)) => (Codec::None, 100),
            Some((codec, plain, stored)) => {
                (*codec, (100.0 * stored / plain).clamp(1.0, 100.0) as u8)
            }
        }
    }
}

impl CaptureVerb {
    pub(super) fn run(&self) -> Result<Delivery, PerfError> {
        let endpoint = Endpoint {
            bootstrap: self.bootstrap.clone(),
            security: profile::current()?.security,
        };
        let client = &mut endpoint.client()?;
        let recording = self.recording(client)?;
        let progress = Progress::start("capturing".to_owned(), Some(recording.offset_count()));
        let written = self.write(client, &recording, &progress);
        progress.finish();
        let (records, length_ns) = match written {
            Err(PerfError::Interrupted) => return Ok(Delivery::default()),
            written => written?,
        };
        for note in &recording.notes {
            eprintln!("note: {note}");
        }
        let records = count(records, "record");
        let seconds = length_ns as f64 / 1e9;
        eprintln!("captured {records} over {seconds:.1} s");
        Ok(Delivery::default())
    }

    fn recording(&self, client: &mut Client) -> Result<Recording, PerfError> {
        let flags = RangeFlags {
            from: &self.from,
            until: Some(&self.until),
            margin: self.margin,
            allows_deleted: self.allow_deleted,
            follows: false,
        };
        let range = flags.range()?;
        let header = TimeHeader::new(self.time_header.as_deref(), self.time_unit)?;
        let all = partitions::all(&topics::find(client, &self.topic)?);
        let mut offsets_at = |flag, position: &Position| match position {
            Position::Current | Position::ShiftBy(_) | Position::File(_) => Err(PerfError::Usage(
                format!("{flag} is refused: give a time or an offset"),
            )),
            _ => Ok(range::offsets_at(client, &all, position)?),
        };
        let starts = offsets_at("--from", &range.from)?;
        let untils = offsets_at("--until", range.until.as_ref().unwrap_or(&Position::Latest))?;
        let recording = Recording::new(client, &range, starts, &untils, header, search_all)?;
        match recording.offset_count() {
            ..=RECORDS_MAX => Ok(recording),
            offsets => Err(PerfError::Usage(format!(
                "the range has {offsets} offsets, and a shape has {RECORDS_MAX} records at most; \
                 choose a part with --from and --until"
            ))),
        }
    }

    /// Returns the number of records, and the time of the last one.
    fn write(
        &self,
        client: &mut Client,
        recording: &Recording,
        progress: &Progress,
    ) -> Result<(u64, u64), PerfError> {
        let mut out = BufWriter::new(stdout().lock());
        let mut put = |text: &str| output(out.write_all(text.as_bytes()));
        put(&shape::opening(recording.ranges.len()))?;
        let hasher = RandomState::new();
        let mut pace = Pace::new(1.0, self.gap_max);
        let mut keys = KeyNumbers::default();
        let mut codecs = CodecBytes::default();
        let mut records = 0;
        let mut last_ns = 0;
        let mut failure = None;
        let refused = |why: &str| Err(PerfError::Failed(why.to_owned()));
        recording.read(
            client,
            &AtomicBool::new(false),
            &mut |batch, record| sizes_of(batch, record, &hasher),
            &mut |record| {
                let due_ns = pace.due_ns(record.time_ns);
                let gap_ns = due_ns - std::mem::replace(&mut last_ns, due_ns);
                failure = match ShapedRecord::new(keys.of(&record.kept), record.kept.bytes) {
                    None => refused("a record has more than 32 MiB, which no shape can have"),
                    Some(_) if due_ns > LENGTH_NS_MAX => {
                        refused("a shape lasts 30 days at most; use --gap-max, --from or --until")
                    }
                    Some(shaped) => put(&(shaped.line(gap_ns, record.source) + "\n")),
                }
                .err();
                codecs.add(&record.kept);
                records += 1;
                progress.advance(1);
                failure
                    .as_ref()
                    .map_or(ControlFlow::Continue(()), |_| ControlFlow::Break(()))
            },
        )?;
        failure.map_or(Ok(()), Err)?;
        if records == 0 {
            refused("there is no committed record in this range; check --from and --until")?;
        }
        let (codec, percent) = codecs.main();
        put(&shape::closing(records, codec, percent))?;
        output(out.flush())?;
        Ok((records, last_ns))
    }
}

/// A closed pipe, as after `| head`, interrupts the capture.
fn output(written: io::Result<()>) -> Result<(), PerfError> {
    match written {
        Err(error) if error.kind() == io::ErrorKind::BrokenPipe => Err(PerfError::Interrupted),
        written => written.cannot("write the shape"),
    }
}

fn sizes_of(batch: &BatchView<'_>, record: &Record<'_>, hasher: &RandomState) -> RecordSizes {
    let [key, value] = [record.key, record.value].map(|bytes| bytes.map(<[u8]>::len));
    let headers = bytes_of(record) - key.unwrap_or(0) - value.unwrap_or(0);
    RecordSizes {
        key_hash: hasher.hash_one(record.key),
        bytes: [key, value, Some(headers)],
        codec: batch.codec().unwrap_or(Codec::None),
        stored_bytes: batch.body().len() as f64 / f64::from(batch.record_count()),
    }
}
