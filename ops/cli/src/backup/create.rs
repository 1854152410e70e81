//! `streambus backup create`.

use argh::{ArgsInfo, FromArgs};
use streambus_backup::{CreateRequest, Parallelism, TopicPattern, create};
use streambus_terminal::Format;
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::output::{bytes, count};

use super::printer::NotePrinter;
use super::{ProfileConnector, list, open, print};
use crate::CliError;

/// Back up a running cluster. Only what the last backup in the same place lacks is copied. The
/// files hold records and password hashes, and are not encrypted.
#[derive(FromArgs, ArgsInfo, Debug)]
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

impl CreateBackup {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let (repository, printer) = (
            open(&self.to, self.instance_credentials)?,
            NotePrinter::default(),
        );
        let request = CreateRequest {
            topics: self.topics.clone(),
            full: self.full,
            parallel: self.parallel,
        };
        let created = create(
            &repository,
            &ProfileConnector(&self.bootstrap),
            &request,
            &printer,
        )?;
        printer.omissions.finish();
        let (summary, warnings) = (&created.summary, printer.warnings.finish());
        if self.format == Format::Json {
            let mut object = list::json(summary);
            object["warnings"] = warnings.into();
            return print(&format!("{object}\n"));
        }
        print(&format!(
            "created backup {}: {}, {}, {}, {}, {}; {}, of which {} are new\n",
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
