//! What a failback does with the stored queries of the old source.

use std::collections::BTreeMap;

use streambus_client::blocking::Client;
use streambus_mirror::MirrorError;
use streambus_proto::queries::CATALOGUE_TOPIC;
use streambus_streams::{QueryError, recovery};

/// See [`streambus_mirror::PauseQueries`]. A query's state cannot be taken back to the cut.
pub(super) fn pause_queries(
    client: &mut Client,
    topics: &BTreeMap<&str, bool>,
    dry_run: bool,
    note: &dyn Fn(&str),
) -> Result<(), MirrorError> {
    let failed = |error: QueryError| {
        MirrorError::Conflict(format!(
            "the queries in {CATALOGUE_TOPIC} cannot be checked, so nothing is cut: {error}"
        ))
    };
    let queries = recovery::export(client).map_err(failed)?;
    for query in queries {
        let name = &query.name;
        let mut used = query
            .sources
            .iter()
            .map(|(topic, _)| topic)
            .chain([&query.sink]);
        if let Some(topic) = used.find(|topic| topics.get(topic.as_str()) == Some(&true)) {
            let reason = format!(
                "a failback removes records of topic {topic} that it may have read or written"
            );
            note(&format!("query {name} is paused for good: {reason}"));
            if !dry_run {
                recovery::void(client, name.clone(), reason).map_err(failed)?;
            }
        } else if topics.contains_key(&*query.sink) {
            note(&format!(
                "query {name} goes on when {} is writable again; if the other cluster runs it too, delete it here, or rows are doubled",
                query.sink
            ));
        }
    }
    Ok(())
}
