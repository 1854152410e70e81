//! Deletes the oldest records of a topic.

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_client::blocking::Offsets;
use streambus_operations::int64::Int64;
use streambus_operations::partitions;
use streambus_operations::position::Position;
use streambus_operations::preview::Preview;
use streambus_operations::results::Trimmed;
use streambus_operations::topics;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{print, table};

use super::admin::check_may_delete;
use super::span::{chosen_partitions, offsets_at};
use crate::confirm::Consent;
use crate::connect::connect;
use crate::{CliError, json};

/// Delete the records before a position. Later records keep their offsets.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "trim")]
pub(super) struct Trim {
    /// the topic's name
    #[argh(positional)]
    name: String,
    /// the first record that stays: an offset, end (none stays), -5 (before the end), -1h30m
    /// (before now), 2026-12-18T10:30, or from-file:PATH with lines of TOPIC,PARTITION,OFFSET
    #[argh(option, short = 'o')]
    before: Position,
    /// a partition; may be repeated (default: all)
    #[argh(option, short = 'p')]
    partition: Vec<i32>,
    /// only show what would be deleted
    #[argh(switch)]
    dry_run: bool,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

#[derive(Serialize)]
struct TrimmedPartition {
    partition: i32,
    old_start: i64,
    #[serde(flatten)]
    result: Trimmed,
}

impl Trim {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let client = &mut connect(&self.bootstrap)?;
        let chosen = chosen_partitions(&topics::find_stored(client, &self.name)?, &self.partition)?;
        check_may_delete(client, &self.name)?;
        partitions::check_trim(client, &self.name)?;
        let old = client.start_offsets(&chosen).whole().map_err(|error| {
            CliError::Refused(format!(
                "{error}; nothing is deleted; choose the other partitions with --partition"
            ))
        })?;
        // All partitions are checked before the first one loses a record.
        let mut new = Offsets::new();
        for (one, before) in offsets_at(client, &chosen, &self.before, "--before")? {
            let start = partitions::trim(client, &one, before, true)?;
            new.insert(one, start);
        }
        let trims =
            Consent::of(self.dry_run, self.yes).given(|| Ok(Preview::of_trim(client, &new)))?;
        let mut rows = Vec::new();
        let trimmed = new.iter().try_for_each(|(one, start)| {
            let start = if trims {
                partitions::trim(client, one, *start, false)?
            } else {
                *start
            };
            rows.push(TrimmedPartition {
                partition: one.index,
                old_start: old[one].0,
                result: Trimmed {
                    dry_run: !trims,
                    start_offset: Int64(start.0),
                    preview: None,
                },
            });
            Ok(())
        });
        // After a failure, these are the partitions that were trimmed.
        if !rows.is_empty() {
            print(&self.shown(&rows)).map_err(CliError::Output)?;
        }
        trimmed
    }

    fn shown(&self, rows: &[TrimmedPartition]) -> String {
        match self.format {
            Format::Text => {
                let cells = rows.iter().map(|row| {
                    vec![
                        row.partition.to_string(),
                        row.old_start.to_string(),
                        row.result.start_offset.0.to_string(),
                    ]
                });
                table(
                    &["PARTITION", "OLD-START", "NEW-START"],
                    &cells.collect::<Vec<Vec<String>>>(),
                )
            }
            Format::Json => json::array(rows),
        }
    }
}
