//! `streambus backup`: the flags and the output of `streambus_backup`.

mod advice;
mod create;
mod list;
mod meter;
pub(crate) mod printer;
mod prune;
pub(crate) mod restore;
mod schemas;
mod verify;

use argh::{ArgsInfo, FromArgs};
use streambus_backup::{BackupError, Connector, Parallelism, Repository};
use streambus_client::blocking::Client;
use streambus_terminal::files::expand_home;

use crate::CliError;
use crate::connect::connect_as;

/// Backups in a folder or in S3.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "backup")]
pub struct BackupCommand {
    #[argh(subcommand)]
    verb: BackupVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum BackupVerb {
    Create(create::CreateBackup),
    List(list::ListBackups),
    Verify(verify::VerifyBackups),
    Restore(restore::RestoreBackup),
    Schemas(schemas::ExportSavedSchemas),
    Prune(prune::PruneBackups),
}

impl BackupCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed. A damaged backup and an incomplete restore are errors.
    pub fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            BackupVerb::Create(create) => create.run(),
            BackupVerb::List(list) => list.run(),
            BackupVerb::Verify(verify) => verify.run(),
            BackupVerb::Restore(restore) => restore.run(),
            BackupVerb::Schemas(schemas) => schemas.run(),
            BackupVerb::Prune(prune) => prune.run(),
        }
    }
}

fn print(text: &str) -> Result<(), CliError> {
    streambus_terminal::output::print(text)
        .map(drop)
        .map_err(CliError::Output)
}

/// Connects to `--bootstrap` with the current profile.
pub(crate) struct ProfileConnector<'a>(pub(crate) &'a str);

impl Connector for ProfileConnector<'_> {
    fn connect(&self, client_id: &str) -> Result<Client, BackupError> {
        connect_as(self.0, client_id).map_err(|error| BackupError::Connect(Box::new(error)))
    }
}

/// Opens what `--to` or `--from` names.
pub(crate) fn open(
    place: &str,
    may_ask_instance: bool,
    key_file: Option<&str>,
) -> Result<Repository, CliError> {
    let place = expand_home(place).map_err(CliError::refused)?;
    let key_file = key_file
        .map(expand_home)
        .transpose()
        .map_err(CliError::refused)?;
    Ok(Repository::open(
        &place,
        may_ask_instance,
        key_file.as_deref(),
    )?)
}

/// Reads `--parallel`.
pub(crate) fn parallelism(text: &str) -> Result<Parallelism, String> {
    let count = text.parse().ok().and_then(Parallelism::new);
    count.ok_or_else(|| format!("expected 1 to {}", Parallelism::MAX))
}

/// A topic's name for a table. That of a view names its base too.
fn shown_name(name: &str, view_of: Option<&str>) -> String {
    let base = view_of.map_or_default(|base| format!(" (view of {base})"));
    streambus_terminal::output::plain(&format!("{name}{base}"))
}
