//! `streambus backup`: writes a cluster to a folder or to S3, and restores it. It is a Kafka client
//! of the cluster, and runs anywhere.
//!
//! | To see | Open |
//! |---|---|
//! | a verb | `create`, `list`, `verify`, `restore` |
//! | the format | `manifest`, and `repository` for the names of files |
//! | what an incremental backup keeps | `copier` |
//! | the requests to the cluster | `cluster` |
//! | the folder and the bucket | `store` |
#![forbid(unsafe_code)]

// Its `eprintln!` replaces the standard one, which panics if standard error is closed.
#[macro_use]
extern crate streambus_cli;

mod clock;
mod cluster;
mod copier;
mod create;
#[cfg(test)]
mod dice;
mod digest;
mod list;
mod manifest;
mod meter;
mod repository;
mod restore;
mod store;
mod verify;
mod warnings;
mod workers;

use argh::{ArgsInfo, FromArgs};
use streambus_cli::CliError;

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
        }
    }
}

fn print(text: &str) -> Result<(), CliError> {
    streambus_cli::output::print(text)
        .map(drop)
        .map_err(CliError::Output)
}
