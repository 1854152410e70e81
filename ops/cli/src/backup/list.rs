//! `streambus backup list`.

use argh::{ArgsInfo, FromArgs};
use serde_json::{Value, json};
use streambus_backup::{Repository, Summary, TopicSummary, list, list_topics};
use streambus_telemetry::audit::rfc_3339;
use streambus_terminal::Format;
use streambus_terminal::output::{bytes, count, plain, table};

use super::printer::WarningLines;
use super::{open, print};
use crate::CliError;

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
            Format::Json => format!("{}\n", summaries.iter().map(json).collect::<Value>()),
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
                    plain(&topic.name),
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
        let objects = topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().enumerate().map(|(index, one)| {
                json!({"partition": index, "log_start": one.start, "log_end": one.end})
            });
            json!({
                "name": topic.name,
                "id": topic.id,
                "replication_factor": topic.replication_factor,
                "settings": topic.settings,
                "records": topic.records,
                "bytes": topic.bytes,
                "partitions": partitions.collect::<Value>(),
            })
        });
        print(&format!("{}\n", objects.collect::<Value>()))
    }
}

/// A summary for programs.
pub(super) fn json(summary: &Summary) -> Value {
    let mut object = json!(summary);
    object["partial"] = summary.is_partial().into();
    object["time"] = rfc_3339(summary.started_ms).into();
    object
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
