//! `streambus backup schemas`.

use argh::{ArgsInfo, FromArgs};
use serde_json::Value;
use streambus_backup::export_schemas;
use streambus_terminal::Format;
use streambus_terminal::output::count;

use super::{open, print};
use crate::CliError;

/// Print the schemas that a topic in a backup can use, as `schema import` takes them.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "schemas")]
pub(super) struct ExportSavedSchemas {
    /// a folder, or `s3://BUCKET/PREFIX`
    #[argh(option)]
    from: String,
    /// the topic; it gets the schemas of its tenant and its context
    #[argh(option)]
    topic: String,
    /// the backup (default: the newest that has the topic)
    #[argh(option)]
    id: Option<String>,
    /// for S3 without keys, ask the metadata service of this instance or container
    #[argh(switch)]
    instance_credentials: bool,
    /// a file with the keys of encrypted backups, one a line; the first encrypts
    #[argh(option)]
    key_file: Option<String>,
    /// text or json; both give JSON lines
    #[argh(option, default = "Format::Text")]
    format: Format,
}

impl ExportSavedSchemas {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let key_file = self.key_file.as_deref();
        let repository = open(&self.from, self.instance_credentials, key_file)?;
        let versions = export_schemas(&repository, self.id.as_deref(), &self.topic)?;
        let lines: Vec<_> = versions
            .iter()
            .map(|it: &Value| format!("{it}\n"))
            .collect();
        print(&lines.concat())?;
        if self.format == Format::Text {
            eprintln!("exported {}", count(versions.len() as u64, "version"));
        }
        Ok(())
    }
}
