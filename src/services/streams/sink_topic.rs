//! The topic that a new query writes: what a new one keeps, and whether an old one has its rows.

use std::collections::BTreeMap;

use streambus_client::consumer::Isolation;
use streambus_client::driver::{ConfigResource, NewTopic};
use streambus_client::router::Topic;
use streambus_proto::tenant::ALL_TENANTS_CLIENT;

use crate::calls::NewQuery;
use crate::catalogue::new_topic;
use crate::connector::{PATIENCE, partitions_of};
use crate::definition::Definition;
use crate::error::{RefusalKind, Result};
use crate::rights::Visitor;
use crate::service::Service;

const POLICY: &str = "cleanup.policy";
const RETENTION_MS: &str = "retention.ms";
const IS_TIERED: &str = "remote.storage.enable";
/// A negative value of these is no limit.
const NO_LIMIT: u64 = u64::MAX;

/// The settings of a topic, by name.
type TopicSettings = BTreeMap<String, String>;

/// The sink that a query creates, and a note that describes it. A compacted one has a `policy`.
pub(crate) async fn new_sink(
    service: &Service,
    query: &Definition,
    name: &str,
    policy: Option<String>,
    quota_ms: Option<u64>,
) -> Result<(NewTopic, String)> {
    let mut client = service
        .itself
        .connect_as(ALL_TENANTS_CLIENT, PATIENCE)
        .await?;
    let mut sources = Vec::new();
    let mut defaults = TopicSettings::new();
    for source in &query.sources {
        // A view shows the values of its base as its defaults.
        let base = Box::pin(service.base_of(&query.owner, &source.topic)).await?;
        let stored = query.owner.stored_name(&base);
        if sources.is_empty() {
            defaults = Box::pin(client.inherited_configs(&stored)).await?;
        }
        let resource = ConfigResource::Topic(stored);
        let entries = Box::pin(client.describe_configs(&resource, false)).await?;
        sources.push(
            entries
                .into_iter()
                .filter_map(|it| Some((it.name, it.value?)))
                .collect(),
        );
    }
    let kind = if policy.is_some() {
        " and compacted"
    } else {
        ""
    };
    let mut settings = Vec::new();
    if policy.as_deref().is_none_or(|it| has_policy(it, "delete")) {
        settings = retention(&sources, &defaults, quota_ms, policy.is_none());
    }
    let listed: Vec<_> = settings
        .iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    let note = match &listed[..] {
        [] => format!("topic {name} is new{kind}, with the cluster's defaults"),
        _ => format!(
            "topic {name} is new{kind}, and keeps its rows as its sources do{}: {}",
            if quota_ms.is_some() {
                ", within the tenant's quota"
            } else {
                ""
            },
            listed.join(", ")
        ),
    };
    settings.extend(policy.map(|it| (POLICY, it)));
    let settings: Vec<_> = settings.iter().map(|it| (it.0, &*it.1)).collect();
    Ok((new_topic(name, query.partitions, &settings), note))
}

fn has_policy(policies: &str, wanted: &str) -> bool {
    policies.split(',').any(|it| it.trim() == wanted)
}

/// What a sink must set to keep as much as each source. It never keeps less than the defaults.
///
/// A row may have the timestamp of its record, so a shorter retention would delete it at once.
fn retention(
    sources: &[TopicSettings],
    defaults: &TopicSettings,
    quota_ms: Option<u64>,
    may_be_tiered: bool,
) -> Vec<(&'static str, String)> {
    let limit = |of: &TopicSettings, name: &str| {
        of.get(name)
            .and_then(|it| it.parse().ok())
            .unwrap_or(NO_LIMIT)
    };
    // A table that is only compacted keeps its keys forever. Beside a stream, the stream counts.
    let expires = |it: &&TopicSettings| it.get(POLICY).is_none_or(|it| has_policy(it, "delete"));
    let mut settings = Vec::new();
    for (name, quota) in [(RETENTION_MS, quota_ms), ("retention.bytes", None)] {
        let longest = sources
            .iter()
            .filter(expires)
            .map(|it| limit(it, name))
            .max();
        let kept = longest.unwrap_or(NO_LIMIT).min(quota.unwrap_or(NO_LIMIT));
        if kept > limit(defaults, name) {
            settings.push((name, i64::try_from(kept).unwrap_or(-1).to_string()));
        }
    }
    // The disks need not hold what a source keeps in its tier.
    let is_tiered = |it: &&TopicSettings| it.get(IS_TIERED).is_some_and(|it| it == "true");
    let tiered = sources
        .iter()
        .filter(is_tiered)
        .max_by_key(|it| limit(it, RETENTION_MS));
    if let Some(source) = tiered.filter(|_| may_be_tiered && !settings.is_empty()) {
        for name in [IS_TIERED, "local.retention.ms", "local.retention.bytes"] {
            let own = source.get(name).filter(|it| defaults.get(name) != Some(it));
            settings.extend(own.map(|it| (name, it.clone())));
        }
    }
    settings
}

/// Refuses a sink that may have the query's rows already, as after a switch to a mirror.
pub(crate) async fn refuse_repeats(
    service: &Service,
    visitor: &mut Visitor,
    sink: &Topic,
    new: &NewQuery,
) -> Result<()> {
    // In a compacted sink, a row that comes again replaces the earlier one.
    let policy = service
        .topic_setting(&visitor.who, &sink.name, POLICY)
        .await?;
    if new.from_end || new.append || has_policy(&policy, "compact") {
        return Ok(());
    }
    let partitions: Vec<_> = partitions_of(sink).collect();
    let ranges = visitor
        .client
        .log_ranges(&partitions, Isolation::ReadUncommitted);
    if Box::pin(ranges)
        .await
        .whole()?
        .values()
        .all(|it| it.start >= it.end)
    {
        return Ok(());
    }
    Err(RefusalKind::Conflict.because(format!(
        "topic {} has records, and rows that an earlier query has written there would come again; \
         choose another sink, use --from=end, or add to them with --append",
        sink.name
    )))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settings(text: &str) -> TopicSettings {
        let pairs = text.split_whitespace().filter_map(|it| it.split_once('='));
        let mut all = TopicSettings::new();
        let defaults = [
            (POLICY, "delete"),
            (RETENTION_MS, "7"),
            ("retention.bytes", "500"),
        ];
        for (name, value) in defaults.into_iter().chain(pairs) {
            all.insert(name.to_owned(), value.to_owned());
        }
        all
    }

    #[test]
    fn a_new_sink_keeps_as_much_as_its_sources_and_no_less_than_the_defaults() {
        let tiered = "retention.ms=-1 remote.storage.enable=true local.retention.ms=2";
        for (sources, quota_ms, wanted) in [
            (&[""][..], None, ""),
            (&["retention.ms=1"], None, ""),
            (
                &["retention.ms=30", "retention.ms=9"],
                None,
                "retention.ms=30",
            ),
            (
                &["retention.ms=30", "retention.ms=-1"],
                None,
                "retention.ms=-1",
            ),
            (&["retention.ms=-1"], Some(20), "retention.ms=20"),
            (&["retention.bytes=900"], None, "retention.bytes=900"),
            (
                &["cleanup.policy=compact"],
                None,
                "retention.ms=-1 retention.bytes=-1",
            ),
            (
                &["retention.ms=30", "cleanup.policy=compact"],
                None,
                "retention.ms=30",
            ),
            (&[tiered], None, tiered),
        ] {
            let all: Vec<_> = sources.iter().map(|it| settings(it)).collect();
            let found = retention(&all, &settings(""), quota_ms, true);
            let found: Vec<_> = found
                .iter()
                .map(|it| format!("{}={}", it.0, it.1))
                .collect();
            assert_eq!(found.join(" "), wanted, "{sources:?}");
        }
    }
}
