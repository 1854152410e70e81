//! Says what the topics of the broker and of its services hold.

use streambus_client::blocking::Client;
use streambus_client::router::Topic;
use streambus_proto::protection::Protection;
use streambus_proto::recovery::{InternalTopic, is_query_state};

use crate::acls::protection_of;
use crate::{ErrorKind, Result};

/// A setting names the audit topic, so only the broker recognizes it. That is one request for each
/// topic, and a change of more topics than this is about no single one.
const ASKED_MAX: usize = 20;

const CONTENTS: [(InternalTopic, &str); 7] = [
    (
        InternalTopic::OFFSETS,
        "the offsets and members of all groups; a group without its offsets starts anew",
    ),
    (
        InternalTopic::TRANSACTIONS,
        "the state of all transactions; an open transaction without its state hangs",
    ),
    (
        InternalTopic::QUERIES,
        "all stored queries, also those of tenants; a query without its record stops, and leaves its topics and groups behind",
    ),
    (
        InternalTopic::QUERY_REPORTS,
        "the figures of stored queries; these are unknown until the workers report again",
    ),
    (
        InternalTopic::SCHEMAS,
        "every schema of the registry; records whose schema is gone can't be decoded, and new schemas may get the same ids",
    ),
    (
        InternalTopic::MIRRORS,
        "the status of all links, which a failover reads, and the results of their comparisons and promotions",
    ),
    (
        InternalTopic::AUDIT,
        "the audit log; its events say who has changed the cluster, and who was refused",
    ),
];

fn contents(topic: InternalTopic) -> Option<&'static str> {
    let found = CONTENTS.iter().find(|(one, _)| *one == topic);
    found.map(|(_, contents)| *contents)
}

/// A sentence for each of these topics that is internal.
pub(super) fn meanings(client: &mut Client, names: &[&str]) -> Vec<String> {
    let mut is_audit_log = |name: &str| {
        names.len() <= ASKED_MAX
            && matches!(protection_of(client, name), Ok(Some(Protection::Contents)))
    };
    let sentences = names.iter().filter_map(|name| {
        let held = match InternalTopic::named(name) {
            Some(topic) => contents(topic)?,
            None if is_query_state(name) => "state of a stored query, whose results need all of it",
            None if is_audit_log(name) => contents(InternalTopic::AUDIT)?,
            None => return None,
        };
        Some(format!("topic {name} holds {held}"))
    });
    sentences.collect()
}

/// Refuses Kafka's internal topics while each partition has a leader. The broker would too, but a
/// dry run does not ask it.
pub(super) fn check_deletable(topic: &Topic) -> Result<()> {
    if topic.is_internal && topic.partitions.values().all(|one| one.leader.is_some()) {
        return Err(ErrorKind::Invalid.because(format!(
            "{} can't be deleted: groups and transactions would lose their state; delete single groups instead",
            topic.name
        )));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_internal_topic_says_what_it_holds() {
        for topic in InternalTopic::ALL {
            assert!(contents(*topic).is_some(), "add {topic:?} to CONTENTS");
        }
    }
}
