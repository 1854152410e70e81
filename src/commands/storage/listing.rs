//! What `inspect` prints of each part of a lane, as text and as JSON.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Serialize;
use streambus_cli::json;
use streambus_proto::ids::TopicId;
use streambus_storage::offline::LanePart;
use streambus_terminal::Format;
use streambus_terminal::output::print;

use super::report::{DirectoryOutput, NamedPartition};
use super::{EXIT_UNREAD, named};

/// `inspect` collects its lines, and prints them when they have this size.
const PRINT_BYTES: usize = 64 << 10;

/// One line of `inspect` in JSON.
#[derive(Serialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(super) enum InspectLine<'a> {
    Lane {
        path: String,
    },
    Manifest {
        generation: u64,
        wal_epoch: u64,
        wal_position: u64,
        tables: usize,
        partitions: usize,
    },
    Table {
        id: u64,
        bytes: u64,
        partitions: usize,
    },
    Part {
        #[serde(flatten)]
        partition: NamedPartition<'a>,
        start_offset: i64,
        end_offset: i64,
        bytes: u64,
    },
    Commit {
        id: u64,
        wal_epoch: u64,
        position: u64,
        bytes: u64,
        records: u32,
    },
    Record {
        sequence: u64,
        record: &'static str,
        #[serde(flatten)]
        partition: NamedPartition<'a>,
        start_offset: Option<i64>,
        end_offset: Option<i64>,
        bytes: u64,
    },
    /// The last line, unless the directory is sound.
    Report(DirectoryOutput<'a>),
}

/// Formats and prints the lines of `inspect`.
pub(super) struct Lines {
    pub(super) text: String,
    pub(super) format: Format,
    pub(super) records: bool,
    pub(super) topics: BTreeMap<TopicId, String>,
}

impl Lines {
    pub(super) fn lane(&mut self, path: &Path) {
        let path = path.display().to_string();
        self.push(&match self.format {
            Format::Text => path + "\n",
            Format::Json => json::line(&InspectLine::Lane { path }),
        });
    }

    pub(super) fn seen(&mut self, seen: LanePart) {
        let is_record = matches!(seen, LanePart::Record { .. });
        if matches!(seen, LanePart::Read { .. }) || (is_record && !self.records) {
            return;
        }
        let line = match self.format {
            Format::Text => self.line(seen) + "\n",
            Format::Json => json::line(&self.json_line(seen)),
        };
        self.push(&line);
    }

    fn push(&mut self, line: &str) {
        self.text += line;
        if self.text.len() >= PRINT_BYTES {
            self.flush();
        }
    }

    /// Prints the collected lines. Exits without an error if the reader, for example `head`, has
    /// closed the pipe.
    pub(super) fn flush(&mut self) {
        match print(&std::mem::take(&mut self.text)) {
            Ok(true) => {}
            Ok(false) => std::process::exit(0),
            Err(error) => {
                eprintln!("streambus: cannot write to standard output: {error}");
                std::process::exit(i32::from(EXIT_UNREAD));
            }
        }
    }

    fn line(&self, seen: LanePart) -> String {
        match seen {
            LanePart::Manifest {
                generation,
                wal_from: (epoch, byte),
                tables,
                partitions,
            } => format!(
                "  manifest {generation}: {tables} tables, {partitions} partitions, WAL from wal-{epoch:016x}.log byte {byte}"
            ),
            LanePart::Table { id, bytes, parts } => {
                format!("  table-{id:016x}.tbl: {bytes} bytes, {parts} partitions")
            }
            LanePart::Part {
                key,
                offsets: (start, end),
                bytes,
            } => format!(
                "    {} offsets {} to {}: {bytes} bytes",
                named(&self.topics, key),
                start.0,
                end.0 - 1
            ),
            LanePart::Commit {
                id,
                epoch,
                position,
                bytes,
                records,
            } => format!(
                "  commit {id} at wal-{epoch:016x}.log byte {position}: {bytes} bytes, {records} records"
            ),
            LanePart::Record {
                sequence,
                kind,
                key,
                offsets,
                bytes,
            } => {
                let key = named(&self.topics, key);
                let offsets = offsets.map_or(String::new(), |(start, end)| {
                    format!(" offsets {} to {}", start.0, end.0.max(start.0 + 1) - 1)
                });
                format!("    record {sequence}: {kind} {key}{offsets}, {bytes} bytes")
            }
            LanePart::Read { .. } => String::new(),
        }
    }

    fn json_line(&self, seen: LanePart) -> Option<InspectLine<'_>> {
        Some(match seen {
            LanePart::Manifest {
                generation,
                wal_from: (wal_epoch, wal_position),
                tables,
                partitions,
            } => InspectLine::Manifest {
                generation,
                wal_epoch,
                wal_position,
                tables,
                partitions,
            },
            LanePart::Table { id, bytes, parts } => InspectLine::Table {
                id,
                bytes,
                partitions: parts,
            },
            LanePart::Part {
                key,
                offsets: (start, end),
                bytes,
            } => InspectLine::Part {
                partition: NamedPartition::of(&self.topics, key),
                start_offset: start.0,
                end_offset: end.0,
                bytes,
            },
            LanePart::Commit {
                id,
                epoch,
                position,
                bytes,
                records,
            } => InspectLine::Commit {
                id,
                wal_epoch: epoch,
                position,
                bytes,
                records,
            },
            LanePart::Record {
                sequence,
                kind,
                key,
                offsets,
                bytes,
            } => InspectLine::Record {
                sequence,
                record: kind,
                partition: NamedPartition::of(&self.topics, key),
                start_offset: offsets.map(|(start, _)| start.0),
                end_offset: offsets.map(|(_, end)| end.0),
                bytes,
            },
            LanePart::Read { .. } => return None,
        })
    }
}
