//! Checks a new query, creates its topics, and stores it.

use std::collections::BTreeSet;
use std::ops::RangeInclusive;

use streambus_client::consumer::Isolation;
use streambus_client::driver::{AsyncClient, NewTopic, OffsetSpec};
use streambus_client::mirror::{MirrorQuery, MirrorState};
use streambus_client::router::Topic;
use streambus_proto::acl::{AclOperation, ResourceType};
use streambus_proto::conditions::{APPEND_CONDITIONS, ConditionMode};
use streambus_proto::tenant::ALL_TENANTS_CLIENT;
use streambus_sql::PLAN_VERSION;
use streambus_telemetry::now_ms;

use crate::calls::{NewQuery, QueryChange};
use crate::catalogue::{Decision, Stored, create_topic, new_topic};
use crate::connector::{
    PATIENCE, existing_topic, find_topic, offsets_of, partition_count, random_id,
};
use crate::definition::{Definition, FORMAT, STRICT_VERSION, Source, check_name, key};
use crate::error::{RefusalKind, Result};
use crate::names;
use crate::outlets::OWN_RECORD_BYTES_MAX;
use crate::outline::Outline;
use crate::owner::Owner;
use crate::ownership::password_mark;
use crate::rights::Visitor;
use crate::schemas::TopicSchemas;
use crate::service::Service;
use crate::sink_format::check_sink;
use crate::sink_topic::{new_sink, refuse_repeats};
use crate::tenants::retention_ms_max;

/// Each node keeps all queries in memory.
pub(crate) const QUERIES_MAX: usize = 4_096;
const QUERIES_OF_TENANT_MAX: usize = 256;
/// Each task has a few connections and a transactional id.
const TASKS_MAX: u32 = 512;
pub(crate) const STATE_BYTES: RangeInclusive<u64> = 1 << 10..=1 << 40;

/// What the owner of a query with an earlier plan version should know.
pub(crate) fn old_plan_note(version: u32) -> Option<String> {
    let note = match version {
        1 => "whose values pass through JSON",
        2..PLAN_VERSION => "and `streambus query describe` names its faults",
        _ => return None,
    };
    Some(format!(
        "it has plan version {version}, {note}; a query that is created in cluster version \
         {STRICT_VERSION} has the newest plan"
    ))
}

/// The value, if it is in the range.
pub(crate) fn within<T: PartialOrd + std::fmt::Display>(
    what: &str,
    value: T,
    range: &RangeInclusive<T>,
) -> Result<T> {
    if range.contains(&value) {
        return Ok(value);
    }
    let least = range.start();
    let most = range.end();
    Err(RefusalKind::Invalid.because(format!("{what} is {value}; use {least} to {most}")))
}

pub(crate) async fn create(
    service: &Service,
    visitor: &mut Visitor,
    new: NewQuery,
    dry_run: bool,
) -> Result<QueryChange> {
    check_name(&new.name)?;
    let version = plan_version(visitor).await?;
    let plan = service
        .sql
        .outline_of_text(&visitor.who, &new.sql, version)
        .await?;
    let sink = sink_of(&plan)?;
    visitor.require_name(&new.name).await?;
    let sources = readable_sources(visitor, &new.name, &plan).await?;
    Box::pin(refuse_views(visitor, sink, &sources)).await?;
    let mut query = define(visitor, &new, version, &sources).await?;
    let retention_ms = retention_ms_max(service, &query.owner).await?;
    let topics = own_topics(&query, &plan, retention_ms)?;
    check_rights(visitor, &query, &plan, sink).await?;
    let key = key(&query.owner, &query.name);
    check_room(&*service.catalogue.current().await?, &key, &query)?;
    let mut notes = Vec::from_iter(old_plan_note(version));
    if let Some(ms) = retention_ms.filter(|_| plan.stages.len() > 1) {
        notes.push(format!(
            "rows between its stages stay for {ms} ms, the tenant's quota retention_ms; after a longer pause, the query may have to be created again"
));
    }
    Box::pin(crate::join_keys::check_stored(
        service, visitor, &query, &plan,
    ))
    .await?;
    if !new.plain {
        query.sink_schema = sink_schema(service, visitor, sink, &mut notes).await?;
        query.key_schema =
            Box::pin(key_schema(service, visitor, (&plan, version), &mut notes)).await?;
        Box::pin(check_sink(service, visitor, &query, sink)).await?;
    }
    let is_json = !new.plain && query.sink_schema.is_none();
    notes.extend(
        Box::pin(names::check_stored(
            service, visitor, &query, &plan, is_json,
        ))
        .await?,
    );
    notes.extend(Box::pin(read_only_outputs(service, &query, sink)).await?);
    let mut wanted = vec![new_topic(
        &query.side_topic(),
        1,
        &[("cleanup.policy", "delete"), LARGE],
    )];
    let policy = Box::pin(sink_policy(service, &query, &plan, &mut notes)).await?;
    if let Some(topic) = find_topic(&mut visitor.client, sink).await? {
        Box::pin(refuse_conditions(service, &query.owner, sink)).await?;
        Box::pin(refuse_repeats(service, visitor, &topic, &new)).await?;
    } else {
        let (topic, note) = Box::pin(new_sink(service, &query, sink, policy, retention_ms)).await?;
        wanted.push(topic);
        notes.push(note);
    }
    // The sink comes last, because its creator may lack the right to delete it after a refusal.
    wanted.splice(..0, topics);
    for topic in &wanted {
        create_topic(&mut visitor.client, topic, true).await?;
    }
    if !dry_run {
        query.owner_has_password = Box::pin(password_mark(service, &query.owner)).await?;
        Box::pin(store(service, visitor, &query, &plan, &wanted)).await?;
    }
    Ok(QueryChange {
        dry_run,
        name: new.name,
        notes,
    })
}

/// A view is no sink. And a query that wrote to the base of its source would read its own rows.
async fn refuse_views(visitor: &mut Visitor, sink: &str, sources: &[Topic]) -> Result<()> {
    if let Some(view) = sources
        .iter()
        .find(|it| it.view_of.as_deref() == Some(sink))
    {
        return Err(RefusalKind::Invalid.because(format!(
            "the query would read its own rows, because {} is a view of {sink}; choose another sink",
            view.name
        )));
    }
    let found = find_topic(&mut visitor.client, sink).await?;
    match found.and_then(|topic| topic.view_of) {
        Some(base) => Err(RefusalKind::Invalid.because(format!(
            "topic {sink} is a read-only view of {base}; choose another sink"
        ))),
        None => Ok(()),
    }
}

async fn refuse_conditions(service: &Service, owner: &Owner, sink: &str) -> Result<()> {
    let mode = service
        .topic_setting(owner, sink, APPEND_CONDITIONS)
        .await?;
    if !ConditionMode::of(Some(&mode)).is_on() {
        return Ok(());
    }
    Err(RefusalKind::Invalid.because(format!(
        "topic {sink} has {APPEND_CONDITIONS}={mode}, so it takes no transactions of a query; choose another topic"
    )))
}

async fn readable_sources(
    visitor: &mut Visitor,
    query: &str,
    plan: &Outline,
) -> Result<Vec<Topic>> {
    let mut sources = Vec::new();
    for name in plan.sources.iter().map(String::as_str) {
        visitor
            .require(query, (AclOperation::Read, ResourceType::Topic, name))
            .await?;
        sources.push(existing_topic(&mut visitor.client, name).await?);
    }
    Ok(sources)
}

/// The `cleanup.policy` of a new sink that must be compacted. Warns of tables whose deletes stop.
pub(crate) async fn sink_policy(
    service: &Service,
    query: &Definition,
    plan: &Outline,
    notes: &mut Vec<String>,
) -> Result<Option<String>> {
    for topic in &plan.sources {
        let policy = service
            .topic_setting(&query.owner, topic, "cleanup.policy")
            .await?;
        if !policy.split(',').any(|it| it.trim() == "compact") {
            continue;
        }
        if plan.lineage.copies_table {
            return Ok(Some(policy));
        }
        if plan.lineage.ignores_deletes_of.contains(topic) {
            notes.push(format!(
                "topic {topic} is compacted, but this query skips its tombstones or makes rows of them, so rows of \
                 deleted keys stay; the manual's page on SQL says where deletes travel"
            ));
        }
    }
    Ok(plan.is_updating.then(|| "compact".to_owned()))
}

/// The schema for keys that the query computes. It never changes, or keys would move.
pub(crate) async fn key_schema(
    service: &Service,
    visitor: &mut Visitor,
    (plan, version): (&Outline, u32),
    notes: &mut Vec<String>,
) -> Result<Option<i32>> {
    let (Some(parts), Some(sink), 3..) = (plan.lineage.key_parts, &plan.sink, version) else {
        return Ok(None);
    };
    let schemas = TopicSchemas::of(service, visitor, sink).await?.of_keys();
    let latest = schemas.latest_of_sink().await;
    let subject = &schemas.subject;
    match latest {
        Ok(Some(_)) if parts != 1 => Err(RefusalKind::Invalid.because(format!(
            "subject {subject} has a schema, and the query's key has {parts} values; name its \
             fields with a column such as {{'a': a, 'b': b}} AS _key"
        ))),
        Ok(None) => {
            for topic in &plan.sources {
                let of_source = TopicSchemas::of(service, visitor, topic).await?.of_keys();
                if let Ok(Some(_)) = of_source.latest().await {
                    notes.push(format!(
                        "the query makes its own keys, as text, and those of topic {topic} have a \
                         schema; select _key to keep them, or register subject {subject}"
                    ));
                }
            }
            Ok(None)
        }
        found => found.inspect(|id| {
            notes.extend(id.map(|id| format!("keys are written with schema {id} of {subject}")));
        }),
    }
}

/// Warns of a sink or a side topic that takes no records. Such a query may wait for a switch.
async fn read_only_outputs(
    service: &Service,
    query: &Definition,
    sink: &str,
) -> Result<Vec<String>> {
    let mut client = service
        .itself
        .connect_as(ALL_TENANTS_CLIENT, PATIENCE)
        .await?;
    let mut notes = Vec::new();
    for (name, what, remedy) in [
        (sink, "row", "sink"),
        (&query.side_topic(), "rejected record", "name"),
    ] {
        let asked = MirrorQuery {
            topics: Some(vec![query.owner.stored_name(name)]),
            ..MirrorQuery::default()
        };
        let mirrors = Box::pin(client.describe_mirrors(&asked)).await?;
        if mirrors
            .topics
            .iter()
            .any(|it| it.state != MirrorState::Writable)
        {
            notes.push(format!(
                "topic {name} is read-only because of a mirror or a restore; until it is writable, the query fails at its first {what}; to run the query now, give it another {remedy}"
            ));
        }
    }
    Ok(notes)
}

fn sink_of(plan: &Outline) -> Result<&str> {
    let why = match plan.sink.as_deref() {
        None => "a stored query needs a topic for its rows: begin it with INSERT INTO topic, or run it once with `streambus sql`".to_owned(),
        Some(_) if plan.sources.is_empty() => "a stored query needs a topic to read: add FROM topic".to_owned(),
        Some(sink) => return Ok(sink),
    };
    Err(RefusalKind::Invalid.because(why))
}

/// The newest plan that every node can run.
pub(crate) async fn plan_version(visitor: &mut Visitor) -> Result<u32> {
    match cluster_version(&mut visitor.client).await? {
        ..STRICT_VERSION => Ok(3),
        _ => Ok(PLAN_VERSION),
    }
}

pub(crate) async fn cluster_version(client: &mut AsyncClient) -> Result<i16> {
    Ok(Box::pin(client.cluster_version()).await?.unwrap_or(1))
}

async fn define(
    visitor: &mut Visitor,
    new: &NewQuery,
    plan_version: u32,
    topics: &[Topic],
) -> Result<Definition> {
    let mut sources = Vec::new();
    for topic in topics {
        let mut starts = Vec::new();
        if new.from_end {
            let end = OffsetSpec::Latest;
            let committed = Isolation::ReadCommitted;
            starts = offsets_of(&mut visitor.client, topic, end, committed).await?;
        }
        sources.push(Source {
            topic: topic.name.to_string(),
            id: topic.id.to_string(),
            starts,
            partitions: partition_count(topic),
        });
    }
    let widest = topics.iter().map(partition_count).max().unwrap_or(1);
    let partitions = new.partitions.unwrap_or(widest.min(256));
    let state_bytes_max = new.state_bytes_max.unwrap_or(64 << 20);
    let interval_ms = new.commit_interval_ms.unwrap_or(100);
    Ok(Definition {
        format: FORMAT,
        name: new.name.clone(),
        id: random_id(),
        revision: 0,
        owner: visitor.who.clone(),
        created_ms: now_ms(),
        sql: new.sql.clone(),
        plan_version,
        paused: None,
        is_paused_by_operator: false,
        owner_has_password: false,
        sources,
        sink_schema: None,
        key_schema: None,
        partitions: within("the number of partitions", partitions, &(1..=256))?,
        state_bytes_max: within("the limit of state in bytes", state_bytes_max, &STATE_BYTES)?,
        commit_interval_ms: within("the commit interval in ms", interval_ms, &(10..=60_000))?,
        is_external: new.external,
        held_until_ms: None,
    })
}

/// Room for the largest record and its batch.
const LARGE: (&str, &str) = ("max.message.bytes", "16777216");
const _: () = assert!(OWN_RECORD_BYTES_MAX < 16_777_216);

/// The shuffle and changelog topics. Their records must stay until a task removes them, or as long
/// as a tenant's quota allows. A task notices records that have expired unread.
fn own_topics(
    query: &Definition,
    plan: &Outline,
    retention_ms: Option<u64>,
) -> Result<Vec<NewTopic>> {
    let safe = ("unclean.leader.election.enable", "false");
    let changelog = [("cleanup.policy", "compact"), safe, LARGE];
    let retention_ms = retention_ms.map_or_else(|| "-1".to_owned(), |ms| ms.to_string());
    let kept = [("retention.ms", &*retention_ms), ("retention.bytes", "-1")];
    let shuffle = [("cleanup.policy", "delete"), kept[0], kept[1], safe, LARGE];
    let mut topics = Vec::new();
    let mut tasks = 0;
    for (index, stage) in plan.stages.iter().enumerate() {
        let count = query.changelog_partitions(plan, index);
        topics.push(new_topic(&query.changelog_topic(index), count, &changelog));
        if stage.is_none() {
            topics.push(new_topic(&query.shuffle_topic(index), count, &shuffle));
        }
        tasks += count;
    }
    if tasks > TASKS_MAX {
        return Err(RefusalKind::Invalid.because(format!(
            "the query would have {tasks} tasks, one for each partition of each stage, and may have {TASKS_MAX}; give it fewer partitions, or run it on Flink"
        )));
    }
    Ok(topics)
}

/// Refuses now what the broker would refuse the tasks later.
pub(crate) async fn check_rights(
    visitor: &mut Visitor,
    query: &Definition,
    plan: &Outline,
    sink: &str,
) -> Result<()> {
    use AclOperation::{Create, Delete, Read, Write};
    let name = &query.name;
    visitor
        .require(name, (Write, ResourceType::Topic, sink))
        .await?;
    if matches!(sink, "__consumer_offsets" | "__transaction_state")
        || sink.starts_with("__streambus_")
    {
        return Err(RefusalKind::Invalid.because(format!(
            "topic {sink} belongs to the cluster; write to another topic"
        )));
    }
    let mut topics = query.own_topics(plan);
    topics.push(query.side_topic());
    for topic in &topics {
        for operation in [Create, Read, Write, Delete] {
            visitor
                .require(name, (operation, ResourceType::Topic, topic))
                .await?;
        }
    }
    for stage in 0..plan.stages.len() {
        let group = query.group(stage);
        let id = query.transactional_id(stage, 0);
        visitor
            .require(name, (Read, ResourceType::Group, &group))
            .await?;
        visitor
            .require(name, (Write, ResourceType::TransactionalId, &id))
            .await?;
    }
    Ok(())
}

pub(crate) fn check_room(stored: &Stored, key: &str, new: &Definition) -> Result<()> {
    let name = &new.name;
    if stored.contains_key(key) {
        return Err(RefusalKind::Exists.because(format!(
            "query {name} exists; choose another name, or `streambus query delete {name}`"
        )));
    }
    let known = stored.values().flatten();
    let of_tenant = known.filter(|one| one.owner.tenant == new.owner.tenant);
    if stored.len() >= QUERIES_MAX || of_tenant.count() >= QUERIES_OF_TENANT_MAX {
        return Err(RefusalKind::Conflict.because(format!(
            "a tenant may have {QUERIES_OF_TENANT_MAX} queries, and a cluster {QUERIES_MAX}; delete one"
        )));
    }
    Ok(())
}

/// The latest schema of the sink. It stays the query's own version.
async fn sink_schema(
    service: &Service,
    visitor: &mut Visitor,
    sink: &str,
    notes: &mut Vec<String>,
) -> Result<Option<i32>> {
    let schemas = TopicSchemas::of(service, visitor, sink).await?;
    let id = schemas.latest_of_sink().await?;
    let subject = &schemas.subject;
    notes.extend(id.map(|id| format!("rows are written with schema {id} of {subject}")));
    Ok(id)
}

/// Creates the topics before the record, so that a worker finds them.
async fn store(
    service: &Service,
    visitor: &mut Visitor,
    query: &Definition,
    plan: &Outline,
    topics: &[NewTopic],
) -> Result<()> {
    let mut is_sent = false;
    let mut created = Vec::new();
    let stored = async {
        service.catalogue.prepare().await?;
        for topic in topics {
            if create_topic(&mut visitor.client, topic, false).await? {
                created.push(topic.name.clone());
            }
        }
        let key = key(&query.owner, &query.name);
        let decide = |stored: &Stored| {
            check_room(stored, &key, query)?;
            Ok(Decision::Put(Box::new(query.clone())))
        };
        is_sent = true;
        service.catalogue.change(&key, decide).await.map(drop)
    }
    .await;
    // A query that may be stored keeps its topics.
    if stored
        .as_ref()
        .is_err_and(|error| !is_sent || error.kind != RefusalKind::Unavailable)
    {
        let mut own = BTreeSet::from_iter(query.own_topics(plan));
        // A query that has taken the name meanwhile uses the side topic, and perhaps the sink.
        if stored
            .as_ref()
            .is_err_and(|error| error.kind != RefusalKind::Exists)
        {
            own.extend(created);
        }
        let names: Vec<&str> = own.iter().map(String::as_str).collect();
        let _ = Box::pin(visitor.client.delete_topics(&names)).await;
    }
    stored
}
