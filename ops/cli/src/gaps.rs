//! How a command says what its answer lacks.

use streambus_client::blocking::Client;
use streambus_client::gathered::Gap;
use streambus_operations::acls;
use streambus_operations::tiers::UNREADABLE;
use streambus_proto::acl::ResourceType;
use streambus_terminal::output::plain;

use crate::CliError;

/// Fails a command that has printed a part of its answer.
pub(crate) fn check(gaps: &[Gap]) -> Result<(), CliError> {
    if gaps.is_empty() {
        return Ok(());
    }
    let gaps: Vec<String> = gaps.iter().map(Gap::to_string).collect();
    let gaps = plain(&gaps.join("; "));
    let more = if gaps.contains(UNREADABLE) {
        "`streambus tier status` and "
    } else {
        ""
    };
    Err(CliError::Refused(format!(
        "the answer is not whole: {gaps}; see {more}`streambus cluster health`"
    )))
}

/// For a command about all topics, of which the user may see only some.
pub(crate) fn note_hidden_topics(client: &mut Client) {
    match client.impatiently(|client| acls::sees_all(client, ResourceType::Topic)) {
        Ok(true) => {}
        Ok(false) => eprintln!("note: this leaves out topics that the user may not describe"),
        Err(error) => eprintln!("note: it is unknown whether the user sees all topics: {error}"),
    }
}
