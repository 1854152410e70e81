//! `mirror list` and `mirror describe`.

use std::fmt::Write;

use argh::{ArgsInfo, FromArgs};
use streambus_mirror::{LinkReport, describe, list};
use streambus_operations::results::Mirror;
use streambus_operations::time::{ago, duration};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{bytes, plain, table};

use super::show;
use crate::connect::connect;
use crate::{CliError, json};

/// Show each link with its state and its lag.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "list")]
pub(super) struct ListLinks {
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

/// Show a link and its topics.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "describe")]
pub(super) struct DescribeLink {
    /// the link's name
    #[argh(positional)]
    name: String,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

pub(super) fn or_dash(number: Option<impl ToString>) -> String {
    number.map_or_else(|| "-".to_owned(), |number| number.to_string())
}

impl ListLinks {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let links = list(&mut connect(&self.bootstrap)?)?;
        let row = |link: &LinkReport| {
            let source = link.settings.source.clone();
            let topics = link.topics.len().to_string();
            vec![
                link.name.clone(),
                json::word(link.state),
                source,
                topics,
                or_dash(link.lag_records),
                or_dash(link.lag_seconds),
            ]
        };
        let heads = ["LINK", "STATE", "SOURCE", "TOPICS", "LAG", "SECONDS"];
        show(&match self.format {
            Format::Text => table(&heads, &links.iter().map(row).collect::<Vec<_>>()),
            Format::Json => json::array(links.into_iter().map(Mirror::of)),
        })
    }
}

impl DescribeLink {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let link = describe(&mut connect(&self.bootstrap)?, &self.name)?;
        show(&match self.format {
            Format::Text => text(&link),
            Format::Json => json::line(&Mirror::of(link)),
        })
    }
}

fn text(link: &LinkReport) -> String {
    let settings = &link.settings;
    let follows = |is_on: bool| Some(if is_on { "follow" } else { "do not follow" }.to_owned());
    let job = link.job.as_ref().map(|job| {
        let age_ms = |ms: i64| (ago(0) - ms).max(0).unsigned_abs() / 1_000 * 1_000;
        let ended = job
            .ended_ms
            .map(|ms| format!(" {} ago", duration(age_ms(ms))));
        format!(
            "{}, {}{}: {}",
            job.kind.as_str(),
            json::word(job.state),
            ended.unwrap_or_default(),
            job.message
        )
    });
    let unchanged = settings.all_acls.then(|| "follow unchanged".to_owned());
    let facts = [
        ("link", Some(link.name.clone())),
        ("state", Some(json::word(link.state))),
        ("source", Some(settings.source.clone())),
        ("security", link.security.clone()),
        ("topics", Some(settings.topics.clone())),
        ("exclude", Some(settings.exclude.clone())),
        ("groups", Some(settings.groups.clone())),
        ("schemas", follows(link.copies_schemas)),
        ("acls", unchanged.or(follows(settings.acls))),
        ("tenants", Some(settings.tenants.clone())),
        ("deletions", follows(settings.deletions)),
        (
            "limit",
            settings
                .bytes_per_second
                .map(|rate| format!("{} a second", bytes(rate))),
        ),
        ("job", job),
        ("error", link.error.clone()),
    ];
    let notes = link.notes.iter().map(|note| ("note", Some(note.clone())));
    let mut out = String::new();
    for (name, value) in facts.into_iter().chain(notes) {
        if let Some(value) = value.filter(|value| !value.is_empty()) {
            let _ = writeln!(out, "{name:<10}{}", plain(&value));
        }
    }
    let rows = link.topics.iter().map(|topic| {
        let name = topic.name.clone();
        let state = topic.state.to_owned();
        let reason = plain(topic.reason.as_deref().unwrap_or_default());
        vec![
            name,
            state,
            topic.partitions.to_string(),
            or_dash(topic.lag_records),
            or_dash(topic.lag_seconds),
            reason,
        ]
    });
    let heads = ["TOPIC", "STATE", "PARTITIONS", "LAG", "SECONDS", "REASON"];
    format!("{out}\n{}", table(&heads, &rows.collect::<Vec<_>>()))
}
