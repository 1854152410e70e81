//! `streambus backup restore`.

use std::collections::BTreeMap;

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_backup::{
    BackupError, Parallelism, Part, RestoreReport, RestoreRequest, TopicState, never_carried,
    restore,
};
use streambus_settings::units::parse_datetime;
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{count, plain, table};

use super::printer::NotePrinter;
use super::{ProfileConnector, open, print};
use crate::{CliError, json};

/// Restore a backup into a running cluster, at the same offsets. Nothing that the cluster has is
/// replaced. If it is interrupted, run it again.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "restore")]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
pub(super) struct RestoreBackup {
    /// a folder, or `s3://BUCKET/PREFIX` with credentials in the usual AWS variables
    #[argh(option)]
    from: String,
    /// the backup (default: the newest; with --topic, the newest that has the topic)
    #[argh(option)]
    id: Option<String>,
    /// only backups of the cluster with this id, if the location has those of several
    #[argh(option)]
    cluster: Option<String>,
    /// only this topic or view, with its group offsets; may be repeated
    #[argh(option)]
    topic: Vec<String>,
    /// another name for the one --topic; groups get no offsets for it
    #[argh(option, long = "as")]
    new_name: Option<String>,
    /// end each partition before its first record after this time, such as 2026-12-18T10:30:00Z,
    /// or milliseconds since 1970
    #[argh(option, from_str_fn(time))]
    until: Option<i64>,
    /// with --until, restore also if a stray timestamp ends a partition long before that time
    #[argh(switch)]
    allow_disorder: bool,
    /// a setting for the restored topics as NAME=VALUE, such as retention.ms=-1; may be repeated
    #[argh(option, from_str_fn(setting))]
    set: Vec<(String, String)>,
    /// the replicas of each partition (default: as in the backup, if the cluster has the nodes)
    #[argh(option)]
    replication_factor: Option<i16>,
    /// leave out groups, settings, users, acls, quotas or queries; may be repeated
    #[argh(option, from_str_fn(part))]
    skip: Vec<Part>,
    /// add settings, users, acls or quotas also to a cluster that is in use; may be repeated
    #[argh(option, from_str_fn(part))]
    bring: Vec<Part>,
    /// restore no schemas, and do not compare the ids in records with the cluster's
    #[argh(switch)]
    no_schemas: bool,
    /// restore no views, unless --topic names them
    #[argh(switch)]
    no_views: bool,
    /// leave out the topics that the cluster has already
    #[argh(switch)]
    skip_existing: bool,
    /// only check, and show which topics would be restored
    #[argh(switch)]
    dry_run: bool,
    /// how many partitions are restored at once (default: 4)
    #[argh(
        option,
        default = "Parallelism::default()",
        from_str_fn(super::parallelism)
    )]
    parallel: Parallelism,
    /// for S3 without keys, ask the metadata service of this instance or container
    #[argh(switch)]
    instance_credentials: bool,
    /// a file with the keys of encrypted backups, one a line; the first encrypts
    #[argh(option)]
    key_file: Option<String>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

fn part(text: &str) -> Result<Part, String> {
    let found = Part::ALL.into_iter().find(|part| part.name() == text);
    found.ok_or_else(|| "expected groups, settings, users, acls, quotas or queries".to_owned())
}

fn time(text: &str) -> Result<i64, String> {
    // A smaller number is a year, a date or seconds, and would restore nothing.
    const MS_MIN: i64 = 100_000_000_000;
    let ms = text.parse().ok().filter(|ms| *ms >= MS_MIN);
    let ms = ms.or_else(|| parse_datetime(text));
    ms.ok_or_else(|| {
        "expected a time such as 2026-12-18T10:30:00Z, or milliseconds since 1970".to_owned()
    })
}

pub(crate) fn setting(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE".to_owned()),
    }
}

impl RestoreBackup {
    pub(super) fn run(&self) -> Result<(), CliError> {
        if self.new_name.is_some() && self.topic.len() != 1 {
            return Err(CliError::Refused(
                "--as needs exactly one --topic".to_owned(),
            ));
        }
        let repository = open(
            &self.from,
            self.instance_credentials,
            self.key_file.as_deref(),
        )?;
        let printer = NotePrinter::default();
        let request = RestoreRequest {
            id: self.id.clone(),
            cluster: self.cluster.clone(),
            topics: self.topic.clone(),
            new_name: self.new_name.clone(),
            until_ms: self.until,
            allow_disorder: self.allow_disorder,
            settings: self.set.clone(),
            replication_factor: self.replication_factor,
            skip: self.skip.clone(),
            bring: self.bring.clone(),
            no_schemas: self.no_schemas,
            no_views: self.no_views,
            skip_existing: self.skip_existing,
            dry_run: self.dry_run,
            parallel: self.parallel,
        };
        let report = restore(
            &repository,
            &ProfileConnector(&self.bootstrap),
            &request,
            &printer,
        )
        .map_err(|error| self.explain(error))?;
        let warnings = printer.warnings.finish();
        let failures = printer.failures.finish();
        let not_carried = self.not_carried(&report);
        print(&match self.format {
            Format::Json => to_json(&report, &warnings, &failures, &not_carried),
            Format::Text => to_text(&report, self.dry_run),
        })?;
        if self.format == Format::Text {
            eprintln!("not carried: {}", not_carried.join("; "));
        }
        if report.failures.is_empty() {
            return Ok(());
        }
        Err(CliError::Refused(format!(
            "the restore is not complete: see the {} above; the same command continues it",
            count(report.failures.len() as u64, "failure")
        )))
    }

    /// What the restore has left in the backup, and what no backup has, each with the reason.
    fn not_carried(&self, report: &RestoreReport) -> Vec<String> {
        let left_out = |part: Part| {
            let name = part.name();
            let what = match part {
                Part::Settings => "the cluster's settings",
                _ => name,
            };
            if self.skip.contains(&part) {
                format!("{what} (left out by --skip {name})")
            } else if self.topic.is_empty() {
                format!("{what} (only with --bring {name})")
            } else if part == Part::Groups {
                format!("{what} (left out by --as)")
            } else {
                format!("{what} (left out by --topic)")
            }
        };
        let parts = Part::ALL.into_iter();
        let skipped = parts.filter(|part| !report.selected.contains_key(part));
        skipped.map(left_out).chain(never_carried()).collect()
    }

    /// The remedy for a conflict of schemas is a command with this one's flags.
    fn explain(&self, error: BackupError) -> CliError {
        let BackupError::Schemas(conflict) = &error else {
            return error.into();
        };
        let mut export = "streambus schema export --registry OLD_URL".to_owned();
        if conflict.has_schemas {
            let from = &self.from;
            let id = &conflict.backup;
            let topic = &conflict.topic;
            export = format!("streambus backup schemas --from {from} --id {id} --topic {topic}");
            export.extend(self.key_file.iter().flat_map(|it| [" --key-file ", it]));
            export.extend(
                self.instance_credentials
                    .then_some(" --instance-credentials"),
            );
        }
        CliError::Refused(plain(&format!(
            "{error}; import the schemas into a context with `{export} | streambus schema import --registry URL/contexts/.NAME`, give consumers that URL, and restore with --set schema.context=.NAME; if these bytes are no schema ids, give --no-schemas"
        )))
    }
}

fn words(state: TopicState) -> &'static str {
    match state {
        TopicState::RestoredEarlier => "restored earlier",
        TopicState::Planned => "would be restored",
        TopicState::Restored => "restored",
        TopicState::Incomplete => "incomplete",
        TopicState::Refused => "not restored",
    }
}

#[derive(Serialize)]
struct RestoreOutput<'a> {
    id: &'a str,
    topics: Vec<TopicOutcome<'a>>,
    tenants: usize,
    warnings: &'a [String],
    failures: &'a [String],
    not_carried: &'a [String],
    /// How many groups, users and so on the restore has selected from the backup.
    selected: BTreeMap<&'static str, usize>,
    /// How many of those it has added to the cluster.
    #[serde(flatten)]
    added: BTreeMap<&'static str, usize>,
}

#[derive(Serialize)]
struct TopicOutcome<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    view_of: Option<&'a str>,
    state: &'static str,
    log_ends: &'a [i64],
    aborted_transactions: i64,
}

fn to_json(
    report: &RestoreReport,
    warnings: &[String],
    failures: &[String],
    not_carried: &[String],
) -> String {
    let topics = report.topics.iter().map(|topic| TopicOutcome {
        name: &topic.name,
        view_of: topic.view_of.as_deref(),
        state: words(topic.state),
        log_ends: &topic.log_ends,
        aborted_transactions: topic.aborted_transactions,
    });
    let by_name = |counts: &BTreeMap<Part, usize>| {
        counts
            .iter()
            .map(|(part, count)| (part.name(), *count))
            .collect()
    };
    json::line(&RestoreOutput {
        id: &report.id,
        topics: topics.collect(),
        tenants: report.tenants,
        warnings,
        failures,
        not_carried,
        selected: by_name(&report.selected),
        added: by_name(&report.added),
    })
}

fn to_text(report: &RestoreReport, dry_run: bool) -> String {
    let rows = report.topics.iter().map(|one| {
        vec![
            super::shown_name(&one.name, one.view_of.as_deref()),
            one.partitions.to_string(),
            words(one.state).to_owned(),
        ]
    });
    let topics = table(&["TOPIC", "PARTITIONS", "STATE"], &rows.collect::<Vec<_>>());
    let noun = |part| match part {
        Part::Groups => "group",
        Part::Settings => "setting",
        Part::Users => "user",
        Part::Acls => "ACL",
        Part::Quotas => "quota",
        Part::Queries => "query",
    };
    let (parts, verb) = if dry_run {
        (&report.selected, "would also restore")
    } else {
        (&report.added, "also restored")
    };
    let parts = parts.iter().map(|(part, added)| (*added, noun(*part)));
    let added = parts
        .chain([(report.tenants, "tenant")])
        .filter(|(added, _)| *added > 0);
    let added: Vec<_> = added
        .map(|(added, noun)| match (added, noun) {
            (2.., "query") => format!("{added} queries"),
            _ => count(added as u64, noun),
        })
        .collect();
    if added.is_empty() {
        return topics;
    }
    format!("{topics}{verb}: {}\n", added.join(", "))
}
