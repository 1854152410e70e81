//! How a command says what its answer lacks.

use serde_json::{Value, json};
use streambus_client::blocking::Client;
use streambus_client::gathered::Gap;
use streambus_operations::acls;
use streambus_operations::results::Missing;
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

/// Adds the gaps to a JSON object as the REST API does, if there are any.
pub(crate) fn add_to(gaps: &[Gap], object: &mut Value) {
    if !gaps.is_empty() {
        object["missing"] = gaps.iter().map(|gap| json!(Missing::of(gap))).collect();
    }
}

/// For a command about all topics, of which the user may see only some.
pub(crate) fn note_hidden_topics(client: &mut Client) {
    match client.impatiently(|client| acls::sees_all(client, ResourceType::Topic)) {
        Ok(true) => {}
        Ok(false) => eprintln!("note: this leaves out topics that the user may not describe"),
        Err(error) => eprintln!("note: it is unknown whether the user sees all topics: {error}"),
    }
}
