//! Lists and describes transactions, as their coordinators know them.

use argh::{ArgsInfo, FromArgs};
use streambus_client::blocking::{ListedTransaction, TransactionDescription, TransactionFilter};
use streambus_operations::results::{TransactionDetails, TransactionSummary};
use streambus_operations::time::{ago, duration};
use streambus_operations::transactions;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{headline, print, table};

use crate::connect::connect;
use crate::time::Age;
use crate::{CliError, gaps, json};

/// Show all transactional ids with the state of their current or last transaction.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
pub(super) struct ListTransactions {
    /// only those in this state, such as Ongoing; may be repeated
    #[argh(option)]
    state: Vec<String>,
    /// only transactions that have been open for longer than this, such as 90s or 1h30m
    #[argh(option)]
    longer_than: Option<Age>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl ListTransactions {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let longer_than = self.longer_than.map(|age| i64::try_from(age.ms));
        let filter = TransactionFilter {
            states: self.state.clone(),
            longer_than_ms: longer_than.map(|ms| ms.unwrap_or(i64::MAX)),
            ..TransactionFilter::default()
        };
        let (listed, gaps) = transactions::list(&mut connect(&self.bootstrap)?, &filter)?.partial();
        print(&to_list(&listed, self.format)).map_err(CliError::Output)?;
        gaps::check(&gaps)
    }
}

fn to_list(transactions: &[ListedTransaction], format: Format) -> String {
    match format {
        Format::Text => {
            let rows = transactions.iter().map(|listed| {
                vec![
                    listed.id.clone(),
                    listed.state.clone(),
                    listed.producer.to_string(),
                    listed.coordinator.to_string(),
                ]
            });
            let heads = ["TRANSACTION", "STATE", "PRODUCER", "COORDINATOR"];
            table(&heads, &rows.collect::<Vec<_>>())
        }
        Format::Json => {
            let rows = transactions.iter().map(TransactionSummary::of);
            json::array(rows)
        }
    }
}

/// Show the producer of a transaction, how long it has been open, and its partitions.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "describe")]
pub(super) struct DescribeTransactions {
    /// the transactional ids
    #[argh(positional)]
    transactions: Vec<String>,
    /// text or json (one object a line)
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl DescribeTransactions {
    pub(super) fn run(&self) -> Result<(), CliError> {
        if self.transactions.is_empty() {
            let reason = "name the transactional ids to describe";
            return Err(CliError::Refused(reason.to_owned()));
        }
        let mut client = connect(&self.bootstrap)?;
        for (place, id) in self.transactions.iter().enumerate() {
            let described = transactions::describe(&mut client, id)?;
            let text = match self.format {
                Format::Text if place > 0 => format!("\n{}", to_text(&described, ago(0))),
                Format::Text => to_text(&described, ago(0)),
                Format::Json => to_json(&described),
            };
            if !print(&text).map_err(CliError::Output)? {
                break;
            }
        }
        Ok(())
    }
}

fn to_text(described: &TransactionDescription, now_ms: i64) -> String {
    let mut facts = vec![
        format!("transaction {}", described.id),
        described.state.clone(),
        format!("producer {} epoch {}", described.producer, described.epoch),
        format!("coordinator {}", described.coordinator),
        format!(
            "timeout {}",
            duration(u64::try_from(described.timeout_ms).unwrap_or(0))
        ),
    ];
    // Coordinators also return the start of a transaction that has ended.
    let is_open = !described.state.starts_with("Complete");
    if let Some(started_ms) = described.started_ms.filter(|_| is_open) {
        let open_ms = u64::try_from(now_ms.saturating_sub(started_ms)).unwrap_or(0);
        facts.push(format!("open for {}", duration(open_ms)));
    }
    let mut out = headline(&facts);
    if !described.partitions.is_empty() {
        let names = described.partitions.iter();
        let rows = names.map(|name| vec![name.topic.to_string(), name.index.to_string()]);
        out.push_str(&table(&["TOPIC", "PARTITION"], &rows.collect::<Vec<_>>()));
    }
    out
}

fn to_json(described: &TransactionDescription) -> String {
    json::line(&TransactionDetails::of(described))
}

#[cfg(test)]
mod tests {
    use streambus_client::partition::TopicPartition;
    use streambus_proto::ids::{BrokerId, ProducerEpoch, ProducerId};

    use super::*;

    #[test]
    fn transactions_are_listed() {
        // Proves: both forms hold id, state, producer and coordinator (golden).
        let listed = [ListedTransaction {
            id: "copier".to_owned(),
            state: "Ongoing".to_owned(),
            producer: ProducerId(4_000),
            coordinator: BrokerId(1),
        }];
        assert_eq!(
            to_list(&listed, Format::Text),
            "TRANSACTION  STATE    PRODUCER  COORDINATOR\n\
             copier       Ongoing  4000      1\n"
        );
        assert_eq!(
            to_list(&listed, Format::Json),
            "[{\"coordinator\":1,\"id\":\"copier\",\"producer_id\":4000,\"state\":\"Ongoing\"}]\n"
        );
    }

    #[test]
    fn a_transaction_is_described() {
        // Proves: an open one has its age and partitions, one that has ended neither (golden).
        let mut described = TransactionDescription {
            id: "copier".to_owned(),
            state: "Ongoing".to_owned(),
            producer: ProducerId(4_000),
            epoch: ProducerEpoch(3),
            coordinator: BrokerId(1),
            timeout_ms: 60_000,
            started_ms: Some(10_000),
            partitions: vec![TopicPartition::new("orders", 2)],
        };
        assert_eq!(
            to_text(&described, 22_500),
            "transaction copier  Ongoing  producer 4000 epoch 3  coordinator 1  timeout 1m  open for 12s\n\
             TOPIC   PARTITION\n\
             orders  2\n"
        );
        let value: serde_json::Value = serde_json::from_str(&to_json(&described)).unwrap();
        assert_eq!(value["started_ms"], 10_000);
        assert_eq!(value["partitions"][0]["partition"], 2);
        "CompleteCommit".clone_into(&mut described.state);
        described.partitions.clear();
        assert_eq!(
            to_text(&described, 22_500),
            "transaction copier  CompleteCommit  producer 4000 epoch 3  coordinator 1  timeout 1m\n"
        );
    }
}
