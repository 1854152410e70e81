//! Finds and aborts hanging transactions (KIP-664). Such a transaction is open in a partition, but
//! no coordinator will end it. Consumers with `read_committed` wait before it until somebody aborts
//! it.

use std::collections::BTreeSet;

use argh::{ArgsInfo, FromArgs};
use serde_json::json;
use streambus_client::{
    blocking::{Client, OpenTransaction, TransactionDescription, TransactionFilter},
    error::ClientError,
    partition::TopicPartition,
    router::Topic,
};
use streambus_proto::{error_code::ErrorCode, ids::ProducerId};

use crate::{
    CliError, Format, as_called,
    connect::{connect_to_all, find_topic, local_broker, no_partition},
    output::{print, table},
    time::{Age, ago, duration},
};

/// The default of `transaction.max.timeout.ms`, 15 minutes. No transaction may be open for longer.
const LONGEST: Age = Age { ms: 15 * 60_000 };

/// Show transactions that are open in a partition but that no coordinator will end.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "find-hanging")]
pub(super) struct FindHanging {
    /// the topics to search (default: all)
    #[argh(positional)]
    topics: Vec<String>,
    /// only transactions that last wrote before this time (default: 15m, the longest default
    /// timeout)
    #[argh(option, default = "LONGEST")]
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
        let topics = if self.topics.is_empty() {
            client.metadata(None)?.topics
        } else {
            let names: BTreeSet<&String> = self.topics.iter().collect();
            let found = names.into_iter().map(|name| find_topic(&mut client, name));
            found.collect::<Result<_, _>>()?
        };
        let hanging = find_hanging(&mut client, &topics, self.older_than.ms)?;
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

/// The hanging transactions of these topics that have not written for this long.
///
/// # Errors
/// If the cluster does not answer, or refuses.
pub fn find_hanging(
    client: &mut Client,
    topics: &[Topic],
    older_than_ms: u64,
) -> Result<Vec<OpenTransaction>, CliError> {
    let partitions = topics.iter().flat_map(|topic| {
        let indexes = topic.partitions.keys();
        indexes.map(|index| TopicPartition::new(topic.name.clone(), *index))
    });
    let partitions: Vec<_> = partitions.collect();
    let last_write_ms = ago(older_than_ms);
    let mut open = client.open_transactions(&partitions)?;
    open.retain(|open| open.last_write_ms <= last_write_ms);
    hanging(client, open)
}

/// The transactions in `open` that no coordinator will end.
fn hanging(
    client: &mut Client,
    mut open: Vec<OpenTransaction>,
) -> Result<Vec<OpenTransaction>, CliError> {
    let known = known_to_coordinators(client, &open)?;
    open.retain(|open| !known.iter().any(|known| ends(known, open)));
    // A transaction that ended before the coordinators were asked is no longer open, so it does not
    // hang.
    let partitions: BTreeSet<_> = open.iter().map(|open| open.partition.clone()).collect();
    let partitions: Vec<_> = partitions.into_iter().collect();
    let still = client.open_transactions(&partitions)?;
    open.retain(|open| still.contains(open));
    Ok(open)
}

/// What coordinators know about the producers of these transactions.
fn known_to_coordinators(
    client: &mut Client,
    open: &[OpenTransaction],
) -> Result<Vec<TransactionDescription>, CliError> {
    let producers: BTreeSet<ProducerId> = open.iter().map(|open| open.producer).collect();
    if producers.is_empty() {
        // An empty filter would match all producers.
        return Ok(Vec::new());
    }
    let filter = TransactionFilter {
        producers: producers.into_iter().collect(),
        ..TransactionFilter::default()
    };
    let mut known = Vec::new();
    for listed in client.list_transactions(&filter)? {
        match client.describe_transaction(&listed.id) {
            Ok(described) => known.push(described),
            // The transactional id has expired.
            Err(ClientError::Refused { refusal, .. })
                if refusal.code == ErrorCode::TransactionalIdNotFound => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(known)
}

/// Whether the coordinator that returned `known` will end `open`.
fn ends(known: &TransactionDescription, open: &OpenTransaction) -> bool {
    known.producer == open.producer && known.partitions.contains(&open.partition)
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
            let rows = hanging.iter().map(|open| {
                json!({
                    "topic": &*open.partition.topic,
                    "partition": open.partition.index,
                    "producer": open.producer.0,
                    "epoch": open.epoch.0,
                    "start": open.start.0,
                    "last_write_ms": open.last_write_ms,
                })
            });
            format!("{}\n", json!(rows.collect::<Vec<_>>()))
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
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl Abort {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let topic = find_topic(&mut client, &self.topic)?;
        if !topic.partitions.contains_key(&self.partition) {
            let count = topic.partitions.len();
            return Err(no_partition(&self.topic, self.partition, count));
        }
        let partition = TopicPartition::new(topic.name, self.partition);
        let hanging = hanging_of(&mut client, &partition, self.producer)?;
        client.abort_in_partition(&hanging)?;
        eprintln!(
            "transaction of producer {} in {partition} aborted",
            self.producer
        );
        Ok(())
    }
}

/// The transaction of a producer that hangs in a partition.
///
/// # Errors
/// Also if the producer has none open there, or if its coordinator will end it.
pub fn hanging_of(
    client: &mut Client,
    partition: &TopicPartition,
    producer: i64,
) -> Result<OpenTransaction, CliError> {
    let mut open = client.open_transactions(std::slice::from_ref(partition))?;
    open.retain(|open| open.producer.0 == producer);
    let Some(hanging) = open.first() else {
        return Err(CliError::Refused(format!(
            "producer {producer} has no transaction open in {partition}; `streambus transaction find-hanging {}` shows \
             those that hang",
            partition.topic
        )));
    };
    let known = known_to_coordinators(client, &open)?;
    match known.iter().find(|known| ends(known, hanging)) {
        Some(known) => Err(in_hand(known)),
        None => Ok(hanging.clone()),
    }
}

/// The error for a transaction that its coordinator will end.
fn in_hand(known: &TransactionDescription) -> CliError {
    let timeout = duration(u64::try_from(known.timeout_ms).unwrap_or(0));
    CliError::Refused(format!(
        "transaction {id} does not hang: it is {state}, and its coordinator aborts it if its producer has not ended it \
         {timeout} after its start; `streambus transaction describe {id}` shows it",
        id = known.id,
        state = known.state,
    ))
}

#[cfg(test)]
mod tests {
    use streambus_proto::ids::{BrokerId, Offset, ProducerEpoch};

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
    fn a_coordinator_ends_what_it_knows_to_be_open_in_the_partition() {
        // Proves: neither another partition nor another producer keeps a transaction from hanging.
        let known = |producer, index| TransactionDescription {
            id: "copier".to_owned(),
            state: "Ongoing".to_owned(),
            producer: ProducerId(producer),
            epoch: ProducerEpoch(3),
            coordinator: BrokerId(1),
            timeout_ms: 60_000,
            started_ms: Some(0),
            partitions: vec![TopicPartition::new("orders", index)],
        };
        assert!(ends(&known(4_000, 2), &open()));
        assert!(!ends(&known(4_000, 1), &open()));
        assert!(!ends(&known(4_001, 2), &open()));
        let refused = in_hand(&known(4_000, 2)).to_string();
        assert!(refused.contains("it is Ongoing"), "{refused}");
        assert!(refused.contains("1m after its start"), "{refused}");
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
        assert_eq!(value[0]["producer"], 4_000);
        assert_eq!(value[0]["last_write_ms"], 1_000);
    }
}
