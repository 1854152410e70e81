//! `streambus backup create`.

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_backup::{
    BackupError, CreateRequest, CreatedBackup, Parallelism, Summary, TopicPattern, create,
    never_carried,
};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{bytes, count};

use super::list::ListedBackup;
use super::printer::NotePrinter;
use super::{ProfileConnector, open, print};
use crate::{CliError, json};

/// Back up a running cluster. Only what the last backup in the same place lacks is copied. The
/// files hold records and password hashes, and are not encrypted.
#[derive(FromArgs, ArgsInfo, Debug)]
#[expect(clippy::struct_excessive_bools, reason = "flags")]
#[argh(subcommand, name = "create")]
pub(super) struct CreateBackup {
    /// a folder, or `s3://BUCKET/PREFIX` with credentials in the usual AWS variables
    #[argh(option)]
    to: String,
    /// only the topics whose whole name matches this regular expression, with their group offsets
    #[argh(option, from_str_fn(pattern))]
    topics: Option<TopicPattern>,
    /// copy everything again
    #[argh(switch)]
    full: bool,
    /// go on without partitions and groups that have no leader; only --id restores such a backup.
    /// Also exit with 0 if it lacks a named topic, a view's base, schemas, or one end for all
    /// topics
    #[argh(switch)]
    allow_partial: bool,
    /// exit with 0 also if a transaction may be in only some of its partitions
    #[argh(switch)]
    allow_torn: bool,
    /// leave stored queries out; otherwise a busy one waits a few seconds
    #[argh(switch)]
    no_queries: bool,
    /// how many partitions are copied at once (default: 4)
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

fn pattern(text: &str) -> Result<TopicPattern, String> {
    TopicPattern::new(text)
        .ok_or_else(|| "expected a regular expression, such as 'orders|logs-.*'".to_owned())
}

#[derive(Serialize)]
struct CreateOutput<'a> {
    #[serde(flatten)]
    backup: ListedBackup<'a>,
    warnings: Vec<String>,
    queries: u64,
    views: u64,
    not_carried: Vec<String>,
}

impl CreateBackup {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let repository = open(
            &self.to,
            self.instance_credentials,
            self.key_file.as_deref(),
        )?;
        let printer = NotePrinter::default();
        let request = CreateRequest {
            topics: self.topics.clone(),
            full: self.full,
            allow_partial: self.allow_partial,
            no_queries: self.no_queries,
            parallel: self.parallel,
        };
        let created = create(
            &repository,
            &ProfileConnector(&self.bootstrap),
            &request,
            &printer,
        )
        .map_err(|error| match &error {
            BackupError::Client(cause) if cause.may_pass() && !self.allow_partial => {
                CliError::Refused(format!(
                    "{}; --allow-partial saves what has a leader",
                    CliError::from(error)
                ))
            }
            _ => error.into(),
        })?;
        self.show(&created, printer)?;
        if created.may_be_torn() && !self.allow_torn && !self.allow_partial {
            return Err(CliError::Refused(format!(
                "backup {} is written, but transactions may be torn in it; back up again while none commit, or accept that with --allow-torn",
                created.summary.id
            )));
        }
        if created.falls_short() && !self.allow_partial {
            return Err(CliError::Refused(format!(
                "backup {} is written, but lacks what the warnings name; correct that, or accept it with --allow-partial",
                created.summary.id
            )));
        }
        Ok(())
    }

    fn show(&self, created: &CreatedBackup, printer: NotePrinter) -> Result<(), CliError> {
        let omissions = printer.omissions.finish();
        let summary = &created.summary;
        let warnings = printer.warnings.finish();
        if self.format == Format::Json {
            // The stored summary may abridge the omissions, but this command shows all.
            let summary = Summary {
                omissions,
                ..summary.clone()
            };
            return print(&json::line(&CreateOutput {
                backup: ListedBackup::of(&summary),
                warnings,
                queries: created.queries,
                views: created.views,
                not_carried: never_carried(),
            }));
        }
        let views = Some(created.views).filter(|views| *views > 0);
        let views = views.map_or_default(|views| format!(" {},", count(views, "view")));
        print(&format!(
            "created backup {}: {},{views} {}, {}, {}, {}; {}, of which {} are new\n",
            summary.id,
            count(summary.topics, "topic"),
            count(summary.records, "record"),
            count(created.groups, "group"),
            count(created.users, "user"),
            count(created.acls, "ACL"),
            bytes(summary.bytes),
            bytes(summary.new_bytes)
        ))
    }
}
