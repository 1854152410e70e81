//! `streambus tier`: shows tiered topics and their keys, and recovers them from their store.

mod keys;
mod recover;

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_client::blocking::TierStatuses;
use streambus_client::gathered::Gap;
use streambus_operations::results::{Missing, TierView};
use streambus_operations::tiers;
use streambus_operations::time::duration;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{bytes, plain, print, table};

use crate::connect::connect_to_all;
use crate::{CliError, gaps, json};

/// Tiered storage.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "tier")]
pub struct TierCommand {
    #[argh(subcommand)]
    verb: TierVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum TierVerb {
    Status(ShowTiers),
    Recover(recover::RecoverTopics),
    Keys(keys::ShowKeys),
}

impl TierCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            TierVerb::Status(status) => status.run(),
            TierVerb::Recover(recover) => recover.run(),
            TierVerb::Keys(keys) => keys.run(),
        }
    }
}

/// Show what the disk and the store have of each partition, and what waits for its upload.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "status")]
struct ShowTiers {
    /// the topics' names (default: all that are tiered)
    #[argh(positional)]
    topics: Vec<String>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

impl ShowTiers {
    fn run(&self) -> Result<(), CliError> {
        let mut client = connect_to_all(&self.bootstrap)?;
        let (found, missing) = tiers::status(&mut client, &self.topics)?.partial();
        if self.topics.is_empty() {
            gaps::note_hidden_topics(&mut client);
        }
        let text = match self.format {
            Format::Json => to_json(&found, &missing),
            Format::Text if found.is_empty() && missing.is_empty() => {
                "no topic is tiered; the topic setting remote.storage.enable=true turns that on\n"
                    .to_owned()
            }
            Format::Text => to_text(&found),
        };
        print(&text).map_err(CliError::Output)?;
        gaps::check(&missing)
    }
}

fn to_text(found: &TierStatuses) -> String {
    let rows = found.iter().map(|(partition, one)| {
        let waiting = match one.waiting_bytes {
            0 => "-".to_owned(),
            size => format!("{} for {}", bytes(size), duration(one.waiting_ms)),
        };
        vec![
            plain(&partition.to_string()),
            plain(one.state.name()),
            one.log_start.to_string(),
            one.local_start.to_string(),
            one.tiered_end
                .map_or_else(|| "-".to_owned(), |end| end.to_string()),
            one.high_watermark.to_string(),
            bytes(one.local_bytes),
            bytes(one.remote_bytes),
            waiting,
        ]
    });
    let heads = [
        "PARTITION",
        "STATE",
        "START",
        "LOCAL START",
        "TIERED END",
        "END",
        "LOCAL",
        "REMOTE",
        "WAITING",
    ];
    let mut text = table(&heads, &rows.collect::<Vec<_>>());
    text.extend(found.iter().filter_map(|(partition, one)| {
        Some(plain(&format!("{partition}: {}", one.problem.as_ref()?)) + "\n")
    }));
    text
}

#[derive(Serialize)]
struct TiersOutput<'a> {
    partitions: Vec<PartitionTiers<'a>>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    missing: Vec<Missing>,
}

#[derive(Serialize)]
struct PartitionTiers<'a> {
    topic: &'a str,
    #[serde(flatten)]
    tiers: TierView,
}

fn to_json(found: &TierStatuses, gaps: &[Gap]) -> String {
    let partitions = found.iter().map(|(partition, status)| PartitionTiers {
        topic: &partition.topic,
        tiers: TierView::of(partition.index, status),
    });
    json::line(&TiersOutput {
        partitions: partitions.collect(),
        missing: gaps.iter().map(Missing::of).collect(),
    })
}
