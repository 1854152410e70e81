//! `streambus topic`: creates, describes, changes and deletes topics, and produces, consumes
//! and replays records.

mod admin;
mod codecs;
mod consume;
mod consume_group;
mod consume_latest;
mod consume_share;
mod consume_starts;
mod delivery;
mod describe;
mod hold;
mod layout;
mod outages;
mod printer;
mod produce;
mod replay;
mod separator;
mod settings;
pub(crate) mod span;
mod trim;

use argh::{ArgsInfo, FromArgs};

use crate::CliError;

/// Topics and their records.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "topic")]
pub struct TopicCommand {
    #[argh(subcommand)]
    verb: TopicVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum TopicVerb {
    Create(admin::Create),
    List(describe::ListTopics),
    Describe(describe::DescribeTopics),
    Alter(admin::Alter),
    Delete(admin::DeleteTopics),
    Trim(trim::Trim),
    Produce(produce::Produce),
    Consume(consume::Consume),
    Replay(replay::Replay),
}

impl TopicCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            TopicVerb::Create(create) => create.run(),
            TopicVerb::List(list) => list.run(),
            TopicVerb::Describe(describe) => describe.run(),
            TopicVerb::Alter(alter) => alter.run(),
            TopicVerb::Delete(delete) => delete.run(),
            TopicVerb::Trim(trim) => trim.run(),
            TopicVerb::Produce(produce) => produce.run(),
            TopicVerb::Consume(consume) => consume.run(),
            TopicVerb::Replay(replay) => replay.run(),
        }
    }
}
