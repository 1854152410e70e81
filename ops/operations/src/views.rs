//! Views: read-only topics that show some records of a base, at its offsets.
//!
//! The metadata shows a view with the partitions and replicas of its base. So whatever counts or
//! moves replicas, or changes a log, must leave views out.

use std::collections::BTreeSet;

use streambus_client::blocking::{Client, ConfigChange, ConfigOperation, ConfigResource, finish};
use streambus_client::router::Topic;
use streambus_rules::views::{HEADER_VALUES, KEY_PREFIXES, KEYS, TEXT_BYTES_MAX, entries, escape};
use streambus_streams::closed_view_note;

use crate::{ErrorKind, Result, topics};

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

/// Refuses the changes of a topic's settings that a broker would fail on without a reason, or would
/// accept although they do not do what the user means.
pub(crate) fn check_changes(
    client: &mut Client,
    name: &str,
    changes: &[ConfigChange],
) -> Result<()> {
    for change in changes {
        if let ConfigOperation::Set(value)
        | ConfigOperation::Append(value)
        | ConfigOperation::Subtract(value) = &change.operation
        {
            check_length(&change.name, value)?;
        }
    }
    if changes.iter().any(|it| it.name.starts_with("view."))
        && let Ok(view) = topics::find(client, name)
        && view.is_view()
    {
        check_removals(client, &view, changes)?;
    }
    Ok(())
}

/// Refuses a value that no request can carry. A broker would only close the connection.
pub(crate) fn check_length(setting: &str, value: &str) -> Result<()> {
    if value.len() <= TEXT_BYTES_MAX {
        return Ok(());
    }
    Err(ErrorKind::Invalid.because(format!(
        "{setting} has {} bytes, but the limit is {TEXT_BYTES_MAX}; for the keys of a view, use prefixes or several views",
        value.len()
    )))
}

/// Refuses to remove an item that the view lacks. A broker accepts that, as Kafka does, so a
/// misspelled revocation would look done.
fn check_removals(client: &mut Client, view: &Topic, changes: &[ConfigChange]) -> Result<()> {
    for change in changes {
        let mut lists = [KEYS, KEY_PREFIXES, HEADER_VALUES].into_iter();
        let list = lists.find(|list| *list == change.name);
        let (Some(list), ConfigOperation::Subtract(removed)) = (list, &change.operation) else {
            continue;
        };
        let resource = ConfigResource::Topic(view.name.to_string());
        let settings = client.describe_configs(&resource, false)?;
        let setting = settings.into_iter().find(|setting| setting.name == list);
        let text = setting
            .and_then(|setting| setting.value)
            .unwrap_or_default();
        // The broker refuses a malformed list, and says why.
        let present = entries(list, &text).unwrap_or_default();
        let removed = entries(list, removed).unwrap_or_default();
        let mut absent = removed
            .iter()
            .filter(|item| present.binary_search(item).is_err());
        if let Some(absent) = absent.next() {
            return Err(ErrorKind::Invalid.because(format!(
                "{list} of view {} has no {}, so nothing was changed; check its spelling and case",
                view.name,
                escape(absent)
            )));
        }
    }
    Ok(())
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
    client.impatiently(|client| finish(Box::pin(closed_view_note(client.as_async(), topic))))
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
