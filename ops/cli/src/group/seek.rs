//! Moves a group to other offsets.

use argh::{ArgsInfo, FromArgs};
use streambus_operations::position::Position;
use streambus_operations::preview::Preview;
use streambus_operations::results::MovedOffset;
use streambus_operations::seek::{OffsetChange, SeekPlan, SeekTarget};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{count, plain, print, table};

use crate::confirm::Consent;
use crate::connect::connect;
use crate::{CliError, json, offsets_file};

/// Set the offsets from which a group without members continues, and show them before and after.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "seek")]
pub(super) struct Seek {
    /// the group's id; a group that does not exist becomes a consumer group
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
    /// create the group as a share group
    #[argh(switch)]
    share: bool,
    /// only show what would change
    #[argh(switch)]
    dry_run: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl Seek {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let target = match &self.to {
            Position::File(path) => SeekTarget::Offsets(offsets_file::read(path)?),
            to => SeekTarget::Position {
                to: to.clone(),
                topics: Some(self.topic.clone()).filter(|it| !it.is_empty()),
                partitions: Some(self.partition.clone()).filter(|it| !it.is_empty()),
            },
        };
        self.check_flags()?;
        let mut client = connect(&self.bootstrap)?;
        let plan = SeekPlan::new(&mut client, &self.group, target, self.share)?;
        plan.notes.iter().for_each(|note| eprintln!("{note}"));
        let preview = || {
            plan.check_rights(&mut client, &self.group)?;
            Ok(Preview::of_seek(&plan))
        };
        if Consent::of(self.dry_run, self.yes).given(preview)? {
            plan.apply(&mut client, &self.group)?;
        }
        print(&shown(&plan.changes, self.format)).map_err(CliError::Output)?;
        let partitions = count(plan.changes.len() as u64, "partition");
        if !self.dry_run {
            eprintln!("group {} set in {partitions}", plain(&self.group));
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
            let rows = changes.iter().map(MovedOffset::of);
            json::array(rows)
        }
    }
}

#[cfg(test)]
mod tests {
    use streambus_client::partition::TopicPartition;
    use streambus_proto::ids::Offset;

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
}
