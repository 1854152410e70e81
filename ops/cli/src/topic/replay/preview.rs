//! What a replay will write, and how long it will take.

use std::ops::ControlFlow;
use std::sync::atomic::AtomicBool;

use streambus_client::blocking::Client;
use streambus_operations::recording::{Pace, Recording, bytes_of};
use streambus_operations::time::duration;
use streambus_proto::ids::Offset;
use streambus_proto::records::{Codec, TimestampType};
use streambus_terminal::output::{bytes, count};
use streambus_terminal::progress::Progress;

use super::Replay;
use crate::CliError;

/// A longer pause gets a note, because the replay would seem to hang.
const NOTED_PAUSE_NS: u64 = 60_000_000_000;

/// The largest record of a partition.
#[derive(Debug, Clone, Copy)]
pub(super) struct LargestRecord {
    pub(super) bytes: usize,
    pub(super) offset: Offset,
    pub(super) codec: Codec,
}

#[derive(Debug, Default)]
pub(super) struct Preview {
    pub(super) records: u64,
    bytes: u64,
    pub(super) length_ns: u64,
    /// The longest pause, with the place and the offset of the record after it.
    pause: (u64, usize, Offset),
    /// By the place of the partition in the recording.
    pub(super) largest: Vec<Option<LargestRecord>>,
    pub(super) oldest_timestamp: Option<i64>,
    has_append_times: bool,
    has_schema_ids: bool,
}

impl Preview {
    pub(super) fn read(
        recording: &Recording,
        client: &mut Client,
        mut pace: Pace,
    ) -> Result<Preview, CliError> {
        let progress = Progress::start("previewing".to_owned(), Some(recording.offset_count()));
        let mut all = Preview {
            largest: vec![None; recording.ranges.len()],
            ..Preview::default()
        };
        let read = recording.read(
            client,
            &AtomicBool::new(false),
            &mut |batch, record| {
                all.has_append_times |=
                    batch.attributes().timestamp_type() == TimestampType::LogAppendTime;
                all.has_schema_ids |= matches!(record.value, Some([0, 0, _, _, _, ..]));
                if record.timestamp >= 0 {
                    let oldest = all.oldest_timestamp.get_or_insert(record.timestamp);
                    *oldest = record.timestamp.min(*oldest);
                }
                LargestRecord {
                    bytes: bytes_of(record),
                    offset: record.offset,
                    codec: batch.codec().unwrap_or(Codec::None),
                }
            },
            &mut |record| {
                let due_ns = pace.due_ns(record.time_ns);
                if due_ns - all.length_ns > all.pause.0 {
                    all.pause = (due_ns - all.length_ns, record.source, record.offset);
                }
                (all.length_ns, all.records) = (due_ns, all.records + 1);
                all.bytes += record.kept.bytes as u64;
                let largest = &mut all.largest[record.source];
                if largest.is_none_or(|known| known.bytes < record.kept.bytes) {
                    *largest = Some(record.kept);
                }
                progress.advance(1);
                ControlFlow::Continue(())
            },
        );
        progress.finish();
        read?;
        if all.records == 0 {
            let why = "there is no committed record in this range; check --from and --until";
            let parts = [std::slice::from_ref(&why.to_owned()), &recording.notes].concat();
            return Err(CliError::Refused(parts.join("; ")));
        }
        Ok(all)
    }

    pub(super) fn headline(&self, flags: &Replay) -> String {
        let verb = if flags.dry_run {
            "would replay"
        } else {
            "replaying"
        };
        let pace = match self.length_ns / 1_000_000 {
            _ if flags.speed.is_infinite() => "as fast as possible".to_owned(),
            ms @ ..1_000 => format!("in {ms}ms"),
            ms => format!("in {}", duration(ms)),
        };
        let (records, size) = (count(self.records, "record"), bytes(self.bytes));
        format!("{verb} {records}, {size}, {pace}")
    }

    pub(super) fn notes(
        &self,
        flags: &Replay,
        recording: &Recording,
        is_same_cluster: bool,
    ) -> Vec<String> {
        let mut notes = Vec::new();
        let (pause_ns, source, offset) = self.pause;
        if pause_ns > NOTED_PAUSE_NS && flags.gap_max.is_none() {
            notes.push(format!(
                "the replay pauses for {} before offset {offset} of {}; --gap-max shortens pauses",
                duration(pause_ns / 1_000_000),
                recording.ranges[source].0
            ));
        }
        if self.has_append_times && flags.time_header.is_none() && flags.speed.is_finite() {
            let note = "with LogAppendTime, the records of a batch have one time and leave at once";
            notes.push(note.to_owned());
        }
        if self.has_schema_ids && !is_same_cluster {
            let note = "values seem to have schema ids, which may name other schemas at the target";
            notes.push(note.to_owned());
        }
        notes
    }
}
