//! `streambus group`: shows, moves and deletes consumer groups.

mod admin;
pub(crate) mod describe;
pub(crate) mod seek;

use std::collections::BTreeSet;

use argh::{ArgsInfo, FromArgs};
use streambus_client::{
    blocking::{Client, OffsetSpec},
    consumer::Isolation,
    error::ClientError,
    partition::TopicPartition,
};
use streambus_proto::error_code::ErrorCode;

use crate::{CliError, position::Offsets};

/// Consumer groups and their offsets.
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
        }
    }
}

/// Asks for an offset of each partition. Leaves out partitions that no longer exist.
fn list_offsets(
    client: &mut Client,
    partitions: &BTreeSet<&TopicPartition>,
    spec: OffsetSpec,
) -> Result<Offsets, CliError> {
    let topics: BTreeSet<&str> = partitions.iter().map(|name| &*name.topic).collect();
    let topics: Vec<&str> = topics.into_iter().collect();
    client.metadata(Some(&topics))?;
    let wanted: Vec<_> = partitions
        .iter()
        .filter(|name| client.router().partition(name).is_some())
        .map(|name| ((*name).clone(), spec))
        .collect();
    let listed = client.list_offsets(&wanted, Isolation::ReadUncommitted)?;
    let found = listed
        .into_iter()
        .filter_map(|(name, at)| Some((name, at.offset?)));
    Ok(found.collect())
}

/// Explains an error about a group, and what to do about it.
fn explain(group: &str, error: ClientError) -> CliError {
    let code = match &error {
        ClientError::Refused { refusal, .. } => refusal.code,
        _ => return error.into(),
    };
    match code {
        ErrorCode::GroupIdNotFound => CliError::Refused(format!(
            "group {group} does not exist; `streambus group list` shows those that do"
        )),
        // Kafka returns `UnknownMemberId` if offsets are committed for a group with members.
        ErrorCode::NonEmptyGroup | ErrorCode::UnknownMemberId => in_use(group),
        _ => error.into(),
    }
}

/// The error for an operation that is allowed only on groups without members.
fn in_use(group: &str) -> CliError {
    CliError::Refused(format!(
        "group {group} is in use: stop its members first; `streambus group describe {group}` shows \
         them"
    ))
}

#[cfg(test)]
mod tests {
    use streambus_client::error::Refusal;

    use super::*;

    #[test]
    fn refusals_say_what_to_do() {
        // Proves: the codes that a person meets are explained, and any other is shown as it came.
        let explained = |code| {
            let refusal = Refusal {
                code,
                message: None,
            };
            let what = "g".to_owned();
            explain("g", ClientError::Refused { what, refusal }).to_string()
        };
        assert!(explained(ErrorCode::GroupIdNotFound).contains("`streambus group list`"));
        for code in [ErrorCode::NonEmptyGroup, ErrorCode::UnknownMemberId] {
            assert!(explained(code).contains("stop its members first"), "{code}");
        }
        let other = explained(ErrorCode::InvalidGroupId);
        assert_eq!(other, "g: INVALID_GROUP_ID");
    }
}
