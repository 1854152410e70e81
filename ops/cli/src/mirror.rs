//! `streambus mirror`: creates and shows links, and switches their topics.

mod links;
mod queries;
mod show;
mod switches;

use argh::{ArgsInfo, FromArgs};
use streambus_terminal::output::{plain, print};

use crate::CliError;

/// Copies of another cluster's topics, at the same offsets.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "mirror")]
pub struct MirrorCommand {
    #[argh(subcommand)]
    verb: MirrorVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum MirrorVerb {
    Create(links::CreateLink),
    List(show::ListLinks),
    Describe(show::DescribeLink),
    Update(links::UpdateLink),
    Pause(links::PauseLink),
    Resume(links::ResumeLink),
    Delete(links::DeleteLink),
    Verify(switches::VerifyLink),
    Promote(switches::PromoteLink),
    Failover(switches::FailOver),
    Failback(switches::FailBack),
    Unfreeze(switches::UnfreezeTopics),
}

impl MirrorCommand {
    /// Runs the command.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<(), CliError> {
        match &self.verb {
            MirrorVerb::Create(verb) => verb.run(),
            MirrorVerb::List(verb) => verb.run(),
            MirrorVerb::Describe(verb) => verb.run(),
            MirrorVerb::Update(verb) => verb.run(),
            MirrorVerb::Pause(verb) => verb.run(),
            MirrorVerb::Resume(verb) => verb.run(),
            MirrorVerb::Delete(verb) => verb.run(),
            MirrorVerb::Verify(verb) => verb.run(),
            MirrorVerb::Promote(verb) => verb.run(),
            MirrorVerb::Failover(verb) => verb.run(),
            MirrorVerb::Failback(verb) => verb.run(),
            MirrorVerb::Unfreeze(verb) => verb.run(),
        }
    }
}

fn show(text: &str) -> Result<(), CliError> {
    print(text).map(drop).map_err(CliError::Output)
}

/// Says what was done, or in a dry run what would be.
fn done(dry_run: bool, (did, would): (&str, &str), what: &str) {
    if dry_run {
        eprintln!("would {would} {what}");
    } else {
        eprintln!("{did} {what}");
    }
}

/// Says what a command does not bring.
fn tell(notes: &[String], not_carried: &[String]) {
    for note in notes {
        eprintln!("note: {}", plain(note));
    }
    if !not_carried.is_empty() {
        eprintln!("not carried: {}", not_carried.join("; "));
    }
}
