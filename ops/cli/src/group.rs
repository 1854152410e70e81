//! `streambus group`: shows, configures, moves and deletes groups.

mod admin;
mod config;
mod describe;
mod seek;

use argh::{ArgsInfo, FromArgs};

use crate::CliError;

/// Consumer groups and share groups.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "group")]
pub struct GroupCommand {
    #[argh(subcommand)]
    verb: GroupVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum GroupVerb {
    List(admin::ListGroups),
    Describe(describe::DescribeGroups),
    Delete(admin::DeleteGroups),
    Seek(seek::Seek),
    Config(config::GroupConfig),
}

impl GroupCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            GroupVerb::List(list) => list.run(),
            GroupVerb::Describe(describe) => describe.run(),
            GroupVerb::Delete(delete) => delete.run(),
            GroupVerb::Seek(seek) => seek.run(),
            GroupVerb::Config(config) => config.run(),
        }
    }
}
