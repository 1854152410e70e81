//! What a replay will write, and how long it will take.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use streambus_client::blocking::Client;
use streambus_client::partition::TopicPartition;
use streambus_operations::recording::{MergedRecord, Pace, Recording, bytes_of};
use streambus_operations::time::duration;
use streambus_proto::ids::Offset;
use streambus_proto::records::{BatchView, Codec, Record, TimestampType};
use streambus_schemas::{Framed, KEY_HEADER, SchemaId, VALUE_HEADER};
use streambus_terminal::output::{bytes, count};
use streambus_terminal::progress::Progress;

use super::Replay;
use crate::CliError;

/// A longer pause gets a note, because the replay would seem to hang.
const NOTED_PAUSE_NS: u64 = 60_000_000_000;
/// The most schema ids of a topic that are compared. Binary data can seem to have any number.
pub(super) const SCHEMA_IDS_MAX: usize = 10_000;

/// What the preview keeps of a record until its turn.
struct RecordFacts {
    bytes: usize,
    codec: Codec,
    timestamp: i64,
    has_key: bool,
    /// Of the key and of the value.
    schema_ids: [Option<i32>; 2],
}

impl RecordFacts {
    fn of(batch: &BatchView<'_>, record: &Record<'_>) -> RecordFacts {
        let schema_id = |(data, name): (Option<&[u8]>, &str)| {
            let named = record.headers.iter().filter(|it| it.key == name.as_bytes());
            let header = named.last().and_then(|it| it.value);
            // Most records have no id, and an error of `split` allocates. A GUID begins with 1,
            // and names the same schema in each registry.
            let data = data.filter(|data| header.unwrap_or(data).first() == Some(&0))?;
            match Framed::split(data, header).ok()?.id {
                SchemaId::Number(id @ 1..) => Some(id),
                _ => None,
            }
        };
        RecordFacts {
            bytes: bytes_of(record),
            codec: batch.codec().unwrap_or(Codec::None),
            timestamp: record.timestamp,
            has_key: record.key.is_some(),
            schema_ids: [(record.key, KEY_HEADER), (record.value, VALUE_HEADER)].map(schema_id),
        }
    }
}

/// The largest record of a topic.
#[derive(Debug)]
pub(super) struct LargestRecord {
    pub(super) bytes: usize,
    pub(super) partition: TopicPartition,
    pub(super) offset: Offset,
    pub(super) codec: Codec,
}

/// What the records of one source need from their target.
#[derive(Debug, Default)]
pub(super) struct TopicFacts {
    pub(super) largest: Option<LargestRecord>,
    /// The oldest and the newest.
    pub(super) timestamps: Option<(i64, i64)>,
    pub(super) lacks_keys: bool,
    /// At most one more than [`SCHEMA_IDS_MAX`].
    pub(super) schema_ids: BTreeSet<i32>,
}

impl TopicFacts {
    fn add(&mut self, partition: &TopicPartition, record: &MergedRecord<RecordFacts>) {
        let facts = &record.kept;
        if self
            .largest
            .as_ref()
            .is_none_or(|it| it.bytes < facts.bytes)
        {
            self.largest = Some(LargestRecord {
                bytes: facts.bytes,
                partition: partition.clone(),
                offset: record.offset,
                codec: facts.codec,
            });
        }
        if let time @ 0.. = facts.timestamp {
            let (oldest, newest) = self.timestamps.unwrap_or((time, time));
            self.timestamps = Some((oldest.min(time), newest.max(time)));
        }
        self.lacks_keys |= !facts.has_key;
        for id in facts.schema_ids.into_iter().flatten() {
            if self.schema_ids.len() <= SCHEMA_IDS_MAX {
                self.schema_ids.insert(id);
            }
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Preview {
    pub(super) records: u64,
    bytes: u64,
    pub(super) length_ns: u64,
    /// The longest pause, with the place and the offset of the record after it.
    pause: (u64, usize, Offset),
    /// Each source, also one without records.
    pub(super) topics: BTreeMap<Arc<str>, TopicFacts>,
    has_append_times: bool,
}

impl Preview {
    pub(super) fn read(
        recording: &Recording,
        client: &mut Client,
        mut pace: Pace,
    ) -> Result<Preview, CliError> {
        let progress = Progress::start("previewing".to_owned(), Some(recording.offset_count()));
        let mut all = Preview::default();
        for (one, _) in &recording.ranges {
            all.topics.entry(one.topic.clone()).or_default();
        }
        let read = recording.read(
            client,
            &AtomicBool::new(false),
            &mut |batch, record| {
                all.has_append_times |=
                    batch.attributes().timestamp_type() == TimestampType::LogAppendTime;
                RecordFacts::of(batch, record)
            },
            &mut |record| {
                let due_ns = pace.due_ns(record.time_ns);
                if due_ns - all.length_ns > all.pause.0 {
                    all.pause = (due_ns - all.length_ns, record.source, record.offset);
                }
                (all.length_ns, all.records) = (due_ns, all.records + 1);
                all.bytes += record.kept.bytes as u64;
                let partition = &recording.ranges[record.source].0;
                let facts = all.topics.get_mut(&partition.topic);
                facts.expect("each was added above").add(partition, &record);
                progress.advance(1);
                ControlFlow::Continue(())
            },
        );
        progress.finish();
        read?;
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
        let records = count(self.records, "record");
        let size = bytes(self.bytes);
        format!("{verb} {records}, {size}, {pace}")
    }

    pub(super) fn notes(&self, flags: &Replay, recording: &Recording) -> Vec<String> {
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
        notes
    }
}
