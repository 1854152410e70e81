//! `streambus transaction`: shows transactions, and aborts those that hang.

pub(crate) mod hanging;
mod list;

use argh::{ArgsInfo, FromArgs};

use crate::CliError;

/// Transactions, including those that hang.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "transaction")]
pub struct TransactionCommand {
    #[argh(subcommand)]
    verb: TransactionVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum TransactionVerb {
    List(list::ListTransactions),
    Describe(list::DescribeTransactions),
    FindHanging(hanging::FindHanging),
    Abort(hanging::Abort),
}

impl TransactionCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            TransactionVerb::List(list) => list.run(),
            TransactionVerb::Describe(describe) => describe.run(),
            TransactionVerb::FindHanging(find) => find.run(),
            TransactionVerb::Abort(abort) => abort.run(),
        }
    }
}
