//! Finds and aborts hanging transactions.

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::OpenTransaction;
use streambus_client::partition::TopicPartition;
use streambus_operations::preview::Preview;
use streambus_operations::results::Hanging;
use streambus_operations::time::{ago, duration};
use streambus_operations::{acls, partitions, topics, transactions};
use streambus_proto::acl::ResourceType;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{print, table};
use streambus_terminal::{Format, as_called};

use crate::confirm::Consent;
use crate::connect::connect_to_all;
use crate::gaps::note_hidden_topics;
use crate::time::Age;
use crate::{CliError, json};

/// Show transactions that are open in a partition but that no coordinator will end.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "find-hanging")]
pub(super) struct FindHanging {
    /// the topics to search (default: all)
    #[argh(positional)]
    topics: Vec<String>,
    /// only transactions that last wrote before this time (default: 15m, the longest default
    /// timeout)
    #[argh(option, default = "Age { ms: transactions::LONGEST_MS }")]
    older_than: Age,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl FindHanging {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let topics = topics::named_or_all(&mut client, &self.topics)?;
        if self.topics.is_empty() {
            note_hidden_topics(&mut client);
        }
        let silent = transactions::silent(&mut client, &topics, self.older_than.ms)?;
        let hanging = transactions::hanging(&mut client, silent)?;
        if !hanging.is_empty() && !acls::sees_all(&mut client, ResourceType::TransactionalId)? {
            eprintln!(
                "note: the user may not describe every transactional id, so these may not hang"
            );
        }
        let goes_on = print(&shown(&hanging, ago(0), self.format)).map_err(CliError::Output)?;
        if let Some(first) = hanging
            .first()
            .filter(|_| goes_on && self.format == Format::Text)
        {
            let OpenTransaction {
                partition,
                producer,
                ..
            } = first;
            let TopicPartition { topic, index } = partition;
            let hint = format!(
                "`streambus transaction abort {topic} --partition={index} --producer={producer}` ends the first"
            );
            eprintln!("{}", as_called(&hint));
        }
        Ok(())
    }
}

fn shown(hanging: &[OpenTransaction], now_ms: i64, format: Format) -> String {
    match format {
        Format::Text => {
            let rows = hanging.iter().map(|open| {
                let silent_ms = now_ms.saturating_sub(open.last_write_ms);
                vec![
                    open.partition.topic.to_string(),
                    open.partition.index.to_string(),
                    open.producer.to_string(),
                    open.epoch.to_string(),
                    open.start.to_string(),
                    duration(u64::try_from(silent_ms).unwrap_or(0)),
                ]
            });
            let heads = ["TOPIC", "PARTITION", "PRODUCER", "EPOCH", "START", "SILENT"];
            table(&heads, &rows.collect::<Vec<_>>())
        }
        Format::Json => {
            let rows = hanging.iter().map(Hanging::of);
            json::array(rows)
        }
    }
}

/// Abort a transaction that hangs in a partition. Its records there are never committed.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "abort")]
pub(super) struct Abort {
    /// the topic
    #[argh(positional)]
    topic: String,
    /// the partition
    #[argh(option, short = 'p')]
    partition: i32,
    /// the producer's id, as shown by `transaction find-hanging`
    #[argh(option)]
    producer: i64,
    /// only show what would be destroyed, and what depends on it
    #[argh(switch)]
    dry_run: bool,
    /// do not ask (only a terminal is asked)
    #[argh(switch, short = 'y')]
    yes: bool,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl Abort {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let topic = topics::find_stored(&mut client, &self.topic)?;
        let partition = partitions::find(&topic, self.partition)?;
        let hanging = transactions::hanging_of(&mut client, &partition, self.producer)?;
        if !Consent::of(self.dry_run, self.yes).given(|| Ok(Preview::of_abort(&hanging)))? {
            return Ok(());
        }
        client.abort_in_partition(&hanging)?;
        eprintln!(
            "transaction of producer {} in {partition} aborted",
            self.producer
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::{Offset, ProducerEpoch, ProducerId};

    use super::*;

    fn open() -> OpenTransaction {
        OpenTransaction {
            partition: TopicPartition::new("orders", 2),
            producer: ProducerId(4_000),
            epoch: ProducerEpoch(3),
            coordinator_epoch: None,
            start: Offset(17),
            last_write_ms: 1_000,
        }
    }

    #[test]
    fn hanging_transactions_are_shown() {
        // Proves: both forms say what `abort` needs, and since when nothing was written (golden).
        assert_eq!(
            shown(&[open()], 91_000, Format::Text),
            "TOPIC   PARTITION  PRODUCER  EPOCH  START  SILENT\n\
             orders  2          4000      3      17     1m30s\n"
        );
        let text = shown(&[open()], 91_000, Format::Json);
        let value: serde_json::Value = serde_json::from_str(&text).unwrap();
        assert_eq!(value[0]["producer_id"], 4_000);
        assert_eq!(value[0]["last_write_ms"], 1_000);
    }
}
