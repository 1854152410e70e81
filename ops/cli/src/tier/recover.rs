//! `streambus tier recover`.

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_backup::{
    BackupError, Parallelism, RecoverRequest, RecoveredPartition, RecoveredTopic, RecoveryState,
    recover,
};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{bytes, plain, print, table};

use crate::backup::printer::NotePrinter;
use crate::backup::restore::setting;
use crate::backup::{ProfileConnector, open, parallelism};
use crate::{CliError, json};

/// Copy tiered topics from the store of another cluster into this one, at the same offsets. That
/// store is only read. If it is interrupted, run it again.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "recover")]
pub(super) struct RecoverTopics {
    /// the other cluster's tiering.url: a folder, or `s3://BUCKET/PREFIX` with credentials in the
    /// usual AWS variables
    #[argh(option)]
    from: String,
    /// only this topic; may be repeated (default: all)
    #[argh(option)]
    topic: Vec<String>,
    /// another name for the one --topic
    #[argh(option, long = "as")]
    new_name: Option<String>,
    /// a setting for the new topics as NAME=VALUE, such as retention.ms=-1; may be repeated
    #[argh(option, from_str_fn(setting))]
    set: Vec<(String, String)>,
    /// the replicas of each partition (default: the cluster's)
    #[argh(option)]
    replication_factor: Option<i16>,
    /// do not check that schema ids in the records keep their meaning
    #[argh(switch)]
    no_schemas: bool,
    /// only list what the store has; this needs no cluster
    #[argh(switch)]
    dry_run: bool,
    /// how many partitions are copied at once (default: 4)
    #[argh(option, default = "Parallelism::default()", from_str_fn(parallelism))]
    parallel: Parallelism,
    /// for S3 without keys, ask the metadata service of this instance or container
    #[argh(switch)]
    instance_credentials: bool,
    /// a file with the keys of the other cluster, one a line
    #[argh(option)]
    key_file: Option<String>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl RecoverTopics {
    pub(super) fn run(&self) -> Result<(), CliError> {
        if self.new_name.is_some() && self.topic.len() != 1 {
            return Err(CliError::Refused(
                "--as needs exactly one --topic".to_owned(),
            ));
        }
        let store = open(
            &self.from,
            self.instance_credentials,
            self.key_file.as_deref(),
        )?;
        let request = RecoverRequest {
            topics: self.topic.clone(),
            new_name: self.new_name.clone(),
            settings: self.set.clone(),
            replication_factor: self.replication_factor,
            no_schemas: self.no_schemas,
            dry_run: self.dry_run,
            parallel: self.parallel,
        };
        let printer = NotePrinter::default();
        let report = recover(
            &store,
            &ProfileConnector(&self.bootstrap),
            &request,
            &printer,
        )
        .map_err(with_advice)?;
        let warnings = printer.warnings.finish();
        let text = match self.format {
            Format::Json => json::line(&RecoverOutput {
                cluster: &report.cluster,
                topics: report.topics.iter().map(TopicRecovery::of).collect(),
                warnings,
            }),
            Format::Text => to_text(&report.topics),
        };
        print(&text).map_err(CliError::Output)?;
        if self.format == Format::Text {
            eprintln!(
                "not in the store: records from END on, group offsets, schemas, users and ACLs"
            );
        }
        Ok(())
    }
}

/// The advice for a restore names flags that this command lacks.
fn with_advice(error: BackupError) -> CliError {
    match error {
        BackupError::TopicsExist(_) => CliError::Refused(plain(&format!(
            "{error}; choose other topics with --topic, or another name with --as"
        ))),
        BackupError::Interrupted(cause) => CliError::Refused(format!(
            "{}; the recovery is not complete, and the same command continues it",
            CliError::from(*cause)
        )),
        other => other.into(),
    }
}

fn words(state: RecoveryState) -> &'static str {
    match state {
        RecoveryState::Listed => "in the store",
        RecoveryState::Recovered => "recovered",
        RecoveryState::RecoveredEarlier => "recovered earlier",
    }
}

#[derive(Serialize)]
struct RecoverOutput<'a> {
    cluster: &'a str,
    topics: Vec<TopicRecovery<'a>>,
    warnings: Vec<String>,
}

#[derive(Serialize)]
struct TopicRecovery<'a> {
    name: &'a str,
    state: &'static str,
    partitions: Vec<PartitionRecovery>,
}

#[derive(Serialize)]
struct PartitionRecovery {
    partition: i32,
    start: i64,
    end: i64,
    bytes: u64,
    open_from: Option<i64>,
    aborted_count: i32,
    aborted: Vec<AbortedTransaction>,
}

#[derive(Serialize)]
struct AbortedTransaction {
    producer_id: i64,
    first_offset: i64,
}

impl TopicRecovery<'_> {
    fn of(topic: &RecoveredTopic) -> TopicRecovery<'_> {
        TopicRecovery {
            name: &topic.name,
            state: words(topic.state),
            partitions: topic.partitions.iter().map(PartitionRecovery::of).collect(),
        }
    }
}

impl PartitionRecovery {
    fn of(partition: &RecoveredPartition) -> PartitionRecovery {
        let aborted = partition
            .aborted
            .iter()
            .map(|(producer, first)| AbortedTransaction {
                producer_id: producer.0,
                first_offset: first.0,
            });
        PartitionRecovery {
            partition: partition.index,
            start: partition.offsets.start.0,
            end: partition.offsets.end.0,
            bytes: partition.bytes,
            open_from: partition.open_from.map(|first| first.0),
            aborted_count: partition.aborted_count,
            aborted: aborted.collect(),
        }
    }
}

fn to_text(topics: &[RecoveredTopic]) -> String {
    let rows = topics.iter().flat_map(|topic| {
        topic.partitions.iter().map(|one| {
            vec![
                plain(&topic.name),
                one.index.to_string(),
                one.offsets.start.to_string(),
                one.offsets.end.to_string(),
                bytes(one.bytes),
                one.open_from
                    .map_or_else(|| "-".to_owned(), |first| first.to_string()),
                words(topic.state).to_owned(),
            ]
        })
    });
    let heads = [
        "TOPIC",
        "PARTITION",
        "START",
        "END",
        "SIZE",
        "OPEN FROM",
        "STATE",
    ];
    table(&heads, &rows.collect::<Vec<_>>())
}
