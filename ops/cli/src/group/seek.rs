//! Moves a group to other offsets.

use std::collections::BTreeSet;

use argh::{ArgsInfo, FromArgs};
use serde_json::json;
use streambus_client::{
    blocking::{Client, OffsetSpec},
    error::ClientError,
    partition::TopicPartition,
};
use streambus_proto::{error_code::ErrorCode, ids::Offset};

use super::{Offsets, explain, in_use, list_offsets};
use crate::{
    CliError, Format,
    connect::{connect, find_topic, local_broker, no_partition},
    offsets_file,
    output::{count, print, table},
    position::{PartitionFacts, Position},
    time::ago,
};

/// Set the offsets from which a group without members continues, and show them before and after.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "seek")]
pub(super) struct Seek {
    /// the group's id; a group that does not exist is created
    #[argh(positional)]
    group: String,
    /// the new position: start (or earliest), end (or latest), an offset, -5 (before the end),
    /// -1h30m (before now), 2026-12-18 or 2026-12-18T10:30 (UTC, or with a zone such as +0200),
    /// timestamp:MILLISECONDS, from-file:PATH with lines of TOPIC,PARTITION,OFFSET, current, or
    /// shift-by:NUMBER (from the committed offset; negative moves back)
    #[argh(option)]
    to: Position,
    /// a topic; may be repeated (default: all topics with committed offsets)
    #[argh(option, short = 't')]
    topic: Vec<String>,
    /// a partition of the topic; may be repeated (default: all)
    #[argh(option, short = 'p')]
    partition: Vec<i32>,
    /// only show what would change
    #[argh(switch)]
    dry_run: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

/// The old and new offset of a partition.
#[derive(Debug, PartialEq, Eq)]
pub struct OffsetChange {
    /// The partition.
    pub partition: TopicPartition,
    /// The committed offset.
    pub before: Option<Offset>,
    /// The new one, which is in the partition.
    pub after: Offset,
}

impl Seek {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let from_file = match &self.to {
            Position::File(path) => Some(offsets_file::read(path)?),
            _ => None,
        };
        self.check_flags()?;
        let mut client = connect(&self.bootstrap)?;
        check_unused(&mut client, &self.group)?;
        let committed = client.committed_offsets(&self.group)?;
        let partitions = match &from_file {
            Some(offsets) => offsets_file::partitions(&mut client, offsets)?,
            None => self.partitions(&mut client, &committed)?,
        };
        let changes = changes(
            &self.to,
            &mut client,
            &partitions,
            &committed,
            from_file,
            &mut |line| eprintln!("{line}"),
        )?;
        if !self.dry_run {
            let offsets = changes.iter().map(|to| (to.partition.clone(), to.after));
            client
                .set_committed_offsets(&self.group, &offsets.collect())
                .map_err(|error| explain(&self.group, error))?;
        }
        print(&shown(&changes, self.format)).map_err(CliError::Output)?;
        let partitions = count(changes.len() as u64, "partition");
        if self.dry_run {
            eprintln!("nothing was changed: this was a dry run over {partitions}");
        } else {
            eprintln!("group {} set in {partitions}", self.group);
        }
        Ok(())
    }

    fn check_flags(&self) -> Result<(), CliError> {
        let is_file = matches!(self.to, Position::File(_));
        let refused = if is_file && !(self.topic.is_empty() && self.partition.is_empty()) {
            "--topic and --partition are refused: the file names the partitions"
        } else if !self.partition.is_empty() && self.topic.len() != 1 {
            "--partition is refused: it needs one --topic"
        } else {
            return Ok(());
        };
        Err(CliError::Refused(refused.to_owned()))
    }

    /// The partitions of the named topics, or all partitions with committed offsets.
    fn partitions(
        &self,
        client: &mut Client,
        committed: &Offsets,
    ) -> Result<Vec<TopicPartition>, CliError> {
        if self.topic.is_empty() {
            if committed.is_empty() {
                return Err(CliError::Refused(format!(
                    "group {} has committed no offsets: name a --topic",
                    self.group
                )));
            }
            return Ok(committed.keys().cloned().collect());
        }
        let mut partitions = BTreeSet::new();
        for name in &self.topic {
            let topic = find_topic(client, name)?;
            let has = |index: &&i32| topic.partitions.contains_key(*index);
            if let Some(missing) = self.partition.iter().find(|index| !has(index)) {
                return Err(no_partition(name, *missing, topic.partitions.len()));
            }
            let indexes = topic.partitions.keys();
            let wanted = indexes
                .filter(|index| self.partition.is_empty() || self.partition.contains(index))
                .map(|index| TopicPartition::new(topic.name.clone(), *index));
            partitions.extend(wanted);
        }
        Ok(partitions.into_iter().collect())
    }
}

/// Refuses a group that has members. The broker would refuse it too, but a dry run does not ask
/// the broker.
///
/// # Errors
/// If it has members.
pub fn check_unused(client: &mut Client, id: &str) -> Result<(), CliError> {
    match client.describe_group(id) {
        Ok(group) if group.members.is_empty() => Ok(()),
        Ok(_) => Err(in_use(id)),
        Err(ClientError::Refused { refusal, .. }) if refusal.code == ErrorCode::GroupIdNotFound => {
            Ok(())
        }
        Err(error) => Err(error.into()),
    }
}

/// The offsets at a position. `note` learns of each that had to be moved into its partition.
///
/// # Errors
/// If the cluster does not answer, or refuses.
pub fn changes(
    to: &Position,
    client: &mut Client,
    partitions: &[TopicPartition],
    committed: &Offsets,
    from_file: Option<Offsets>,
    note: &mut dyn FnMut(String),
) -> Result<Vec<OffsetChange>, CliError> {
    let names = partitions.iter().collect();
    let earliest = list_offsets(client, &names, OffsetSpec::Earliest)?;
    let latest = list_offsets(client, &names, OffsetSpec::Latest)?;
    let found = match to {
        Position::Time(ms) => list_offsets(client, &names, OffsetSpec::Timestamp(*ms))?,
        Position::Ago(ms) => list_offsets(client, &names, OffsetSpec::Timestamp(ago(*ms)))?,
        _ => from_file.unwrap_or_default(),
    };
    let mut changes = Vec::with_capacity(partitions.len());
    for partition in partitions {
        // The group may still have offsets of a deleted topic. Skip them.
        let (Some(earliest), Some(latest)) = (earliest.get(partition), latest.get(partition))
        else {
            continue;
        };
        let known = PartitionFacts {
            earliest: *earliest,
            latest: *latest,
            committed: committed.get(partition).copied(),
            found: found.get(partition).copied(),
        };
        changes.push(plan(to, partition, &known, note)?);
    }
    Ok(changes)
}

/// Finds the new offset of a partition.
fn plan(
    position: &Position,
    partition: &TopicPartition,
    known: &PartitionFacts,
    note: &mut dyn FnMut(String),
) -> Result<OffsetChange, CliError> {
    let wanted = position.offset(known).ok_or_else(|| {
        CliError::Refused(format!(
            "shift-by is refused: the group has committed no offset of {partition}"
        ))
    })?;
    let after = known.closest(wanted);
    if after != wanted {
        note(format!(
            "offset {} is not in {partition}, which has {} to {}: {} is taken",
            wanted.0, known.earliest.0, known.latest.0, after.0
        ));
    }
    Ok(OffsetChange {
        partition: partition.clone(),
        before: known.committed,
        after,
    })
}

fn shown(changes: &[OffsetChange], format: Format) -> String {
    match format {
        Format::Text => {
            let rows = changes.iter().map(|to| {
                vec![
                    to.partition.topic.to_string(),
                    to.partition.index.to_string(),
                    to.before
                        .map_or_else(|| "-".to_owned(), |offset| offset.0.to_string()),
                    to.after.0.to_string(),
                ]
            });
            let heads = ["TOPIC", "PARTITION", "BEFORE", "AFTER"];
            table(&heads, &rows.collect::<Vec<_>>())
        }
        Format::Json => {
            let rows = changes.iter().map(|to| {
                json!({
                    "topic": &*to.partition.topic,
                    "partition": to.partition.index,
                    "before": to.before.map(|offset| offset.0),
                    "after": to.after.0,
                })
            });
            format!("{}\n", json!(rows.collect::<Vec<_>>()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn changes_are_shown() {
        // Proves: both forms hold the offsets before and after, and a dash or null where there was
        // none (golden).
        let to = |index, before: Option<i64>, after| OffsetChange {
            partition: TopicPartition::new("orders", index),
            before: before.map(Offset),
            after: Offset(after),
        };
        let changes = [to(0, Some(12), 3), to(1, None, 0)];
        assert_eq!(
            shown(&changes, Format::Text),
            "TOPIC   PARTITION  BEFORE  AFTER\norders  0          12      3\norders  1          -       0\n"
        );
        assert_eq!(
            shown(&changes[1..], Format::Json),
            "[{\"after\":0,\"before\":null,\"partition\":1,\"topic\":\"orders\"}]\n"
        );
    }

    #[test]
    fn a_shift_needs_a_place_to_start_from() {
        // Proves: a partition without a committed offset is named, and not moved.
        let known = PartitionFacts {
            earliest: Offset(0),
            latest: Offset(9),
            committed: None,
            found: None,
        };
        let partition = TopicPartition::new("orders", 1);
        let refused = plan(&Position::ShiftBy(1), &partition, &known, &mut drop).unwrap_err();
        assert!(refused.to_string().ends_with("no offset of orders-1"));
    }
}
