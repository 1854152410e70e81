//! `streambus backup list`.

use std::collections::BTreeMap;

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_backup::{Repository, Summary, TopicSummary, list, list_topics};
use streambus_telemetry::audit::rfc_3339;
use streambus_terminal::Format;
use streambus_terminal::output::{bytes, count, plain, table};

use super::printer::WarningLines;
use super::{open, print};
use crate::{CliError, json};

/// List the backups at a location, the oldest first, or the topics of one.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
pub(super) struct ListBackups {
    /// a folder, or `s3://BUCKET/PREFIX`
    #[argh(option)]
    from: String,
    /// list the topics of this backup
    #[argh(option)]
    id: Option<String>,
    /// for S3 without keys, ask the metadata service of this instance or container
    #[argh(switch)]
    instance_credentials: bool,
    /// a file with the keys of encrypted backups, one a line; the first encrypts
    #[argh(option)]
    key_file: Option<String>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

impl ListBackups {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let repository = open(
            &self.from,
            self.instance_credentials,
            self.key_file.as_deref(),
        )?;
        match &self.id {
            None => self.list_backups(&repository),
            Some(id) => self.list_topics(&list_topics(&repository, id)?),
        }
    }

    fn list_backups(&self, repository: &Repository) -> Result<(), CliError> {
        let found = list(repository)?;
        let lines = WarningLines::default();
        for error in &found.unreadable {
            lines.add(&error.to_string());
        }
        let summaries = found.backups;
        print(&match self.format {
            Format::Json => json::array(summaries.iter().map(ListedBackup::of)),
            Format::Text => {
                let heads = [
                    "ID", "TIME", "CLUSTER", "TOPICS", "RECORDS", "SIZE", "NEW", "HOLDS",
                ];
                table(&heads, &summaries.iter().map(row).collect::<Vec<_>>())
            }
        })?;
        match found.unreadable.len() {
            0 => Ok(()),
            damaged => Err(CliError::Refused(format!(
                "cannot read {}",
                count(damaged as u64, "backup")
            ))),
        }
    }

    fn list_topics(&self, topics: &[TopicSummary]) -> Result<(), CliError> {
        if self.format == Format::Text {
            let rows = topics.iter().map(|topic| {
                let partitions = topic.partitions.len().to_string();
                vec![
                    super::shown_name(&topic.name, topic.view_of.as_deref()),
                    partitions,
                    topic.records.to_string(),
                    bytes(topic.bytes),
                ]
            });
            return print(&table(
                &["TOPIC", "PARTITIONS", "RECORDS", "SIZE"],
                &rows.collect::<Vec<_>>(),
            ));
        }
        print(&json::array(topics.iter().map(SavedTopic::of)))
    }
}

#[derive(Serialize)]
pub(super) struct ListedBackup<'a> {
    #[serde(flatten)]
    summary: &'a Summary,
    partial: bool,
    /// When the backup began, as RFC 3339.
    time: String,
}

impl ListedBackup<'_> {
    pub(super) fn of(summary: &Summary) -> ListedBackup<'_> {
        ListedBackup {
            summary,
            partial: summary.is_partial(),
            time: rfc_3339(summary.started_ms),
        }
    }
}

#[derive(Serialize)]
struct SavedTopic<'a> {
    name: &'a str,
    id: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    view_of: Option<&'a str>,
    replication_factor: i16,
    settings: &'a BTreeMap<String, String>,
    records: u64,
    bytes: u64,
    partitions: Vec<SavedPartition>,
}

#[derive(Serialize)]
struct SavedPartition {
    partition: usize,
    log_start: i64,
    log_end: i64,
}

impl SavedTopic<'_> {
    fn of(topic: &TopicSummary) -> SavedTopic<'_> {
        let partitions = topic.partitions.iter().enumerate();
        let partitions = partitions.map(|(partition, offsets)| SavedPartition {
            partition,
            log_start: offsets.start,
            log_end: offsets.end,
        });
        SavedTopic {
            name: &topic.name,
            id: &topic.id,
            view_of: topic.view_of.as_deref(),
            replication_factor: topic.replication_factor,
            settings: &topic.settings,
            records: topic.records,
            bytes: topic.bytes,
            partitions: partitions.collect(),
        }
    }
}

fn row(summary: &Summary) -> Vec<String> {
    let scope = summary
        .pattern
        .as_deref()
        .map_or("the cluster".to_owned(), |text| {
            format!("topics {}", plain(text))
        });
    let lacks = if summary.omissions.is_empty() {
        ""
    } else {
        ", in part"
    };
    vec![
        plain(&summary.id),
        rfc_3339(summary.started_ms),
        plain(&summary.cluster_id),
        summary.topics.to_string(),
        summary.records.to_string(),
        bytes(summary.bytes),
        bytes(summary.new_bytes),
        format!("{scope}{lacks}"),
    ]
}
