//! `streambus backup list`.

use argh::{ArgsInfo, FromArgs};
use serde_json::{Value, json};
use streambus_cli::output::{bytes, count, plain, table};
use streambus_cli::{CliError, Format};

use crate::clock::datetime;
use crate::manifest::{SavedTopic, Summary};
use crate::repository::Repository;
use crate::warnings::Warnings;
use crate::workers;

/// List the backups in a place, the oldest first, or the topics of one.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
pub(crate) struct ListBackups {
    /// a folder, or `s3://BUCKET/PREFIX`
    #[argh(option)]
    from: String,
    /// list the topics of this backup
    #[argh(option)]
    id: Option<String>,
    /// for S3 without keys, ask the metadata service of this instance or container
    #[argh(switch)]
    instance_credentials: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

impl ListBackups {
    pub(crate) fn run(&self) -> Result<(), CliError> {
        let repository = Repository::open(&self.from, self.instance_credentials)?;
        match &self.id {
            None => self.list_backups(&repository),
            Some(id) => {
                repository.select(Some(id))?;
                self.list_topics(&repository.manifest(id)?.contents.topics)
            }
        }
    }

    fn list_backups(&self, repository: &Repository) -> Result<(), CliError> {
        let ids = repository.select(None)?;
        let read = workers::run(
            &ids,
            workers::THREADS,
            || Ok(()),
            |(), id, _| Ok(repository.summary(id)),
        )?;
        let (mut summaries, mut damage) = (Vec::new(), Warnings::default());
        for summary in read {
            match summary {
                Ok(summary) => summaries.push(summary),
                Err(error) => damage.add(&error.to_string()),
            }
        }
        crate::print(&match self.format {
            Format::Json => format!("{}\n", summaries.iter().map(json).collect::<Value>()),
            Format::Text => {
                let heads = [
                    "ID", "TIME", "CLUSTER", "TOPICS", "RECORDS", "SIZE", "NEW", "HOLDS",
                ];
                table(&heads, &summaries.iter().map(row).collect::<Vec<_>>())
            }
        })?;
        match damage.count() {
            0 => Ok(()),
            damaged => Err(CliError::Refused(format!(
                "cannot read {}",
                count(damaged as u64, "backup")
            ))),
        }
    }

    fn list_topics(&self, topics: &[SavedTopic]) -> Result<(), CliError> {
        let records = |topic: &SavedTopic| topic.chunks().map(|chunk| chunk.records).sum::<u64>();
        let size = |topic: &SavedTopic| topic.chunks().map(|chunk| chunk.bytes).sum::<u64>();
        if self.format == Format::Text {
            let rows = topics.iter().map(|topic| {
                let partitions = topic.partitions.len().to_string();
                vec![
                    plain(&topic.name),
                    partitions,
                    records(topic).to_string(),
                    bytes(size(topic)),
                ]
            });
            return crate::print(&table(
                &["TOPIC", "PARTITIONS", "RECORDS", "SIZE"],
                &rows.collect::<Vec<_>>(),
            ));
        }
        let objects = topics.iter().map(|topic| {
            let partitions = topic.partitions.iter().enumerate().map(|(index, one)| {
                json!({"partition": index, "log_start": one.log_start, "log_end": one.log_end})
            });
            json!({
                "name": topic.name,
                "id": topic.id,
                "replication_factor": topic.replication_factor,
                "settings": topic.settings,
                "records": records(topic),
                "bytes": size(topic),
                "partitions": partitions.collect::<Value>(),
            })
        });
        crate::print(&format!("{}\n", objects.collect::<Value>()))
    }
}

/// A summary for programs.
pub(crate) fn json(summary: &Summary) -> Value {
    let mut object = json!(summary);
    object["time"] = datetime(summary.started_ms).into();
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
        datetime(summary.started_ms),
        plain(&summary.cluster_id),
        summary.topics.to_string(),
        summary.records.to_string(),
        bytes(summary.bytes),
        bytes(summary.new_bytes),
        format!("{scope}{lacks}"),
    ]
}
