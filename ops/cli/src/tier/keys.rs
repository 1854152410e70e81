//! `streambus tier keys`.

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use streambus_backup::{KeyUse, Parallelism, key_uses};
use streambus_telemetry::audit::rfc_3339;
use streambus_terminal::Format;
use streambus_terminal::output::{bytes, plain, print, table};

use crate::backup::printer::NotePrinter;
use crate::backup::{open, parallelism};
use crate::{CliError, json};

/// Show which keys the files of a store need. It reads the start of each file, and needs no
/// cluster.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "keys")]
pub(super) struct ShowKeys {
    /// the cluster's tiering.url: a folder, or `s3://BUCKET/PREFIX` with credentials in the usual
    /// AWS variables
    #[argh(option)]
    from: String,
    /// the cluster's key file; without it, topics are shown by their ids
    #[argh(option)]
    key_file: Option<String>,
    /// how many files are read at once (default: 4)
    #[argh(option, default = "Parallelism::default()", from_str_fn(parallelism))]
    parallel: Parallelism,
    /// for S3 without keys, ask the metadata service of this instance or container
    #[argh(switch)]
    instance_credentials: bool,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

#[derive(Serialize)]
struct KeysOutput<'a> {
    keys: &'a [KeyUse],
}

impl ShowKeys {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let key_file = self.key_file.as_deref();
        let store = open(&self.from, self.instance_credentials, key_file)?;
        let uses = key_uses(&store, self.parallel, &NotePrinter::default())?;
        let text = match self.format {
            Format::Json => json::line(&KeysOutput { keys: &uses }),
            Format::Text => {
                let heads = [
                    "KEY",
                    "IN KEY FILE",
                    "TOPIC",
                    "FILES",
                    "SIZE",
                    "LAST WRITTEN",
                ];
                table(&heads, &uses.iter().map(to_row).collect::<Vec<_>>())
            }
        };
        print(&text).map(drop).map_err(CliError::Output)
    }
}

fn to_row(one: &KeyUse) -> Vec<String> {
    vec![
        one.key.clone().unwrap_or_else(|| "none".to_owned()),
        one.place
            .map_or_else(|| "-".to_owned(), |place| format!("key {place}")),
        plain(one.topic.as_deref().unwrap_or("-")),
        one.files.to_string(),
        bytes(one.bytes),
        rfc_3339(one.written_ms),
    ]
}
