//! Tells other services which schemas of copied records may be missing.

use std::sync::{Arc, Mutex};

use streambus_client::driver::{AsyncClient, InProcess};
use streambus_client::error::ClientError;
use streambus_client::mirror::{MirrorQuery, MirroredTopic, Mirrors};
use streambus_client::partition::TopicPartition;
use streambus_proto::ids::Offset;
use streambus_proto::in_process::{Caller, Entry};
use streambus_runtime::{ForeignCopies, OriginAnswer, SchemaOrigin, lock};

use crate::options::{LinkOptions, find_link};
use crate::requests::qualified_name;
use crate::settings::{SCHEMAS_TOPIC, tenant_of};
use crate::source::client_config;
use crate::status::{LinkStatus, STATUS_TOPIC};

struct MirrorSchemaOrigin {
    transport: InProcess,
    /// The client is kept between calls, because the registry calls at each change of its schemas.
    idle: Mutex<Option<AsyncClient>>,
}

/// The [`SchemaOrigin`] for the service of this name. Its futures run on that service's thread. The
/// node need not serve requests yet.
pub fn schema_origin(entry: Arc<dyn Entry>, service: &'static str) -> Arc<dyn SchemaOrigin> {
    Arc::new(MirrorSchemaOrigin {
        transport: InProcess::new(entry, Caller::service(service, None)),
        idle: Mutex::default(),
    })
}

impl MirrorSchemaOrigin {
    async fn client(&self) -> Result<AsyncClient, ClientError> {
        if let Some(client) = lock(&self.idle).take() {
            return Ok(client);
        }
        let connecting = AsyncClient::in_process(self.transport.clone(), client_config(true));
        Box::pin(connecting).await
    }
}

impl SchemaOrigin for MirrorSchemaOrigin {
    fn copies<'a>(&'a self, topic: &'a str) -> OriginAnswer<'a, ForeignCopies> {
        Box::pin(async move {
            let mut client = self.client().await?;
            let answer = foreign_copies(&mut client, topic).await?;
            *lock(&self.idle) = Some(client);
            Ok(answer)
        })
    }

    fn delay<'a>(
        &'a self,
        partition: &'a TopicPartition,
        offset: Offset,
    ) -> OriginAnswer<'a, Option<String>> {
        Box::pin(async move {
            let mut client = self.client().await?;
            let answer = schema_delay_reason(&mut client, partition, offset).await?;
            *lock(&self.idle) = Some(client);
            Ok(answer)
        })
    }
}

/// The links and these topics as the node knows them, so that no answer needs a controller.
async fn local_mirrors(
    client: &mut AsyncClient,
    topics: Option<&[&str]>,
    with_forks: bool,
) -> Result<Mirrors, ClientError> {
    let query = MirrorQuery {
        topics: topics.map(|all| all.iter().map(ToString::to_string).collect()),
        with_forks,
        ..MirrorQuery::default()
    };
    match Box::pin(client.describe_mirrors(&query)).await {
        Err(ClientError::Unsupported(_)) => Ok(Mirrors::default()),
        mirrors => mirrors,
    }
}

fn options_of(mirrors: &Mirrors, topic: &MirroredTopic) -> Option<LinkOptions> {
    LinkOptions::from_link(find_link(mirrors, &topic.source.link).ok()?).ok()
}

/// The status of a topic's link. An unreadable status counts as empty, and so as not caught up.
async fn status_of(client: &mut AsyncClient, topic: &MirroredTopic) -> LinkStatus {
    let found = Box::pin(client.lookup_key(STATUS_TOPIC, &[0], topic.source.link.as_bytes())).await;
    let value = found.ok().flatten().and_then(|record| record.value);
    serde_json::from_slice(&value.unwrap_or_default()).unwrap_or_default()
}

/// See [`SchemaOrigin::copies`]. `name` is the registry's schemas topic.
async fn foreign_copies(
    client: &mut AsyncClient,
    name: &str,
) -> Result<ForeignCopies, ClientError> {
    let Mirrors {
        links, mut topics, ..
    } = local_mirrors(client, None, false).await?;
    topics.retain(|it| tenant_of(&it.name) == tenant_of(name) && !it.source.cluster.is_empty());
    let mut copies = ForeignCopies::default();
    if topics.is_empty() {
        return Ok(copies);
    }
    if let Some(own) = local_mirrors(client, Some(&[name]), true)
        .await?
        .topics
        .pop()
    {
        // This node may hear of a switch later than the partition's leader.
        let coming = own.state.is_mirror().then_some(Offset(i64::MAX));
        copies.fork = coming.or(own.forks.first().map(|fork| fork.offset));
    }
    // A link with its schemas turned off leaves the local registry alone, until its topics switch.
    for link in links
        .iter()
        .filter(|it| LinkOptions::from_link(it).is_ok_and(|it| !it.settings.schemas))
    {
        topics.retain(|it| !it.state.is_mirror() || it.source.link != link.name);
    }
    topics.retain(|it| client.router().cluster_id() != Some(&it.source.cluster));
    copies.sources.extend(
        topics
            .into_iter()
            .map(|it| (it.source.cluster, it.state.is_mirror())),
    );
    Ok(copies)
}

/// See [`SchemaOrigin::delay`]. A record's schema may still arrive until both of these hold:
///
/// 1. The link has read the source's ends after the source got the record.
/// 2. The mirror of the schemas topic has caught up since that read.
async fn schema_delay_reason(
    client: &mut AsyncClient,
    partition: &TopicPartition,
    offset: Offset,
) -> Result<Option<String>, ClientError> {
    let name = qualified_name(tenant_of(&partition.topic), SCHEMAS_TOPIC);
    let mirrors = local_mirrors(client, Some(&[&partition.topic, &name]), false).await?;
    let named = |name: &str| mirrors.topics.iter().find(|it| it.name == name);
    let Some(topic) = named(&partition.topic) else {
        return Ok(None);
    };
    let schemas =
        named(&name).filter(|it| it.state.is_mirror() && it.source.cluster == topic.source.cluster);
    let link = &schemas.unwrap_or(topic).source.link;
    // A restore loads topics as mirrors too, under a link name such as `restore:ID`.
    if schemas.is_some() && link.contains(':') {
        let why = format!("the restore of {SCHEMAS_TOPIC} has not ended; let it finish");
        return Ok(Some(why));
    }
    // The mirror of the schemas topic may not exist yet: a link creates it a moment after the
    // source's first schema.
    let copies_schemas = |options: LinkOptions| {
        let selection = options.settings.selection();
        schemas.is_some() || selection.is_ok_and(|it| it.has_topic(&name))
    };
    if !options_of(&mirrors, schemas.unwrap_or(topic)).is_some_and(copies_schemas) {
        return Ok(None);
    }
    let mut topic_link_status = None;
    if topic.state.is_mirror() && options_of(&mirrors, topic).is_some() {
        topic_link_status = Some(status_of(client, topic).await);
    }
    let mut has_all_schemas = topic_link_status
        .as_ref()
        .is_none_or(|it| has_seen(it, partition, offset));
    if let Some(schemas) = schemas.filter(|_| has_all_schemas) {
        let status = status_of(client, schemas).await;
        let since_ms = last_seen_ms(topic_link_status.as_ref().unwrap_or(&status), &topic.name);
        has_all_schemas = has_caught_up(&status, &name, since_ms);
    }
    Ok((!has_all_schemas).then(|| {
        format!(
            "link {link} may not have copied it yet; `streambus mirror describe {link}` shows why {SCHEMAS_TOPIC} is behind, and a failover ends the wait"
        )
    }))
}

/// Whether the link has read the source's ends after the source got the record at `offset`.
fn has_seen(status: &LinkStatus, partition: &TopicPartition, offset: Offset) -> bool {
    let topic = status.topics.get(&*partition.topic);
    topic.and_then(|it| it.source_ends.get(&partition.index)) > Some(&offset.0)
}

/// When the link last began to read a topic's ends at the source, as far as the status shows.
fn last_seen_ms(status: &LinkStatus, topic: &str) -> i64 {
    if status.is_source_down {
        return status.topics.get(topic).map_or(0, |it| it.reached_ms);
    }
    status.checked_ms
}

fn has_caught_up(status: &LinkStatus, topic: &str, since_ms: i64) -> bool {
    let known = status.topics.get(topic);
    known.is_some_and(|it| it.lag_records == 0 && it.reached_ms >= since_ms)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn schemas_are_whole_if_they_had_no_lag_when_the_link_saw_the_record() {
        // The record, whether the source is down, the lag of the schemas and when they had none.
        for (offset, is_down, lag, reached_ms, expected) in [
            (4, false, 0, 91, true),
            (5, false, 0, 91, false),
            (4, false, 1, 50, false),
            (4, false, 0, 50, false),
            (4, true, 0, 50, true),
            (5, true, 0, 50, false),
            (4, true, 1, 50, false),
            (4, true, 0, 40, false),
        ] {
            let topics = json!({
                "t": {"source_ends": {"0": 5}, "reached_ms": 50},
                "s": {"lag_records": lag, "reached_ms": reached_ms},
            });
            let status = json!({"checked_ms": 90, "is_source_down": is_down, "topics": topics});
            let status = serde_json::from_value(status).unwrap();
            let is_whole = has_seen(&status, &TopicPartition::new("t", 0), Offset(offset))
                && has_caught_up(&status, "s", last_seen_ms(&status, "t"));
            assert_eq!(is_whole, expected, "{offset} {status:?}");
        }
    }
}
