//! Views: read-only topics that show some records of a base, at its offsets.
//!
//! The metadata shows a view with the partitions and replicas of its base. So whatever counts or
//! moves replicas, or changes a log, must leave views out.

use std::collections::BTreeSet;

use streambus_client::blocking::{Client, ConfigChange, ConfigOperation};
use streambus_client::router::Topic;
use streambus_proto::error_code::ErrorCode;

use crate::{ErrorKind, Result, partitions};

/// Refuses a view for an operation on logs or replicas.
pub fn refuse(topic: &Topic) -> Result<()> {
    let Some(base) = &topic.view_of else {
        return Ok(());
    };
    Err(ErrorKind::Invalid.because(format!(
        "topic {} is a read-only view without storage; use its base {base}",
        topic.name
    )))
}

/// Refuses a change of a view that a link would undo, which could bring a revoked key back.
pub fn refuse_copy(client: &mut Client, topic: &Topic) -> Result<()> {
    let Some(link) = streambus_mirror::link_of_view(client, topic) else {
        return Ok(());
    };
    Err(ErrorKind::Conflict.because(format!(
        "view {} follows link {link}, which would undo this; change it at the source",
        topic.name
    )))
}

/// The views of these topics that the user may describe, by name.
pub fn of(client: &mut Client, bases: &[&str]) -> Result<Vec<Topic>> {
    let bases = BTreeSet::from_iter(bases);
    let mut topics = client.list_topics()?;
    topics.retain(|topic| topic.is_view() && bases.contains(&topic.stored_name()));
    Ok(topics)
}

/// Says so if a view serves nothing. The client must just have asked for the topic.
pub fn closed_note(client: &mut Client, topic: &Topic) -> Option<String> {
    let base = topic.view_of.as_ref()?;
    let mut first = partitions::all(topic);
    first.truncate(1);
    // Whoever sees a topic may ask for its offsets, so only the owner can lack a right.
    let (_, gaps) = client
        .impatiently(|client| partitions::ends(client, &first))
        .partial();
    let is_denied = gaps.first()?.cause.code() == Some(ErrorCode::TopicAuthorizationFailed);
    is_denied.then(|| {
        format!(
            "view {} serves nothing, because its owner may not read its base {base}; allow that, or change view.owner",
            topic.name
        )
    })
}

/// The changes that add items to a list and remove others, each separated by commas. The broker
/// applies them to the list that it has, so they undo no change of another caller.
pub fn list_changes(name: &str, add: Option<&str>, remove: Option<&str>) -> Vec<ConfigChange> {
    let append = add.map(|items| ConfigOperation::Append(items.to_owned()));
    let subtract = remove.map(|items| ConfigOperation::Subtract(items.to_owned()));
    let operations = append.into_iter().chain(subtract);
    operations
        .map(|operation| ConfigChange {
            name: name.to_owned(),
            operation,
        })
        .collect()
}
