//! The metrics that clients push, and the subscriptions that ask for them.

use std::collections::{BTreeMap, BTreeSet};

use streambus_client::blocking::{Client, ConfigChange, ConfigOperation, ConfigOwner, ConfigSet};
use streambus_client::error::ClientError;
use streambus_client::gathered::{Gap, Gathered, Part};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{BrokerId, TopicId};
use streambus_proto::messages::DescribeClientsRequest;
use streambus_settings::clients::{INTERVAL, MATCH, METRICS};

use crate::results::{ClientReport, ClientReports, Missing, NodeClients};
use crate::{ErrorKind, Result};

const SUBSCRIPTION: ConfigOwner = ConfigOwner::MetricsSubscription;

/// The prefixes of the metrics that tell where a client is slow.
pub const USUAL_METRICS: [&str; 9] = [
    "org.apache.kafka.producer.record.queue.time",
    "org.apache.kafka.producer.request.latency",
    "org.apache.kafka.consumer.fetch.manager.fetch.latency",
    "org.apache.kafka.consumer.coordinator.commit.latency",
    "org.apache.kafka.consumer.time.between.poll",
    "org.apache.kafka.consumer.poll.idle.ratio",
    "org.apache.kafka.consumer.share.fetch.manager.fetch.latency",
    "org.apache.kafka.consumer.share.time.between.poll",
    "org.apache.kafka.consumer.share.poll.idle.ratio",
];

/// Asks each node for its slowest clients. `search` is a part of their `client.id`. With an
/// instance id, that client comes with all its metrics.
pub fn slowest(
    client: &mut Client,
    search: &str,
    instance_id: Option<&str>,
    limit: u16,
) -> Result<Gathered<ClientReports>> {
    // librdkafka logs its id in the other alphabet of Base64.
    let instance_id = instance_id.map(|it| it.replace('+', "-").replace('/', "_"));
    let instance_id = instance_id.as_deref();
    if let Some(id) = instance_id.filter(|it| TopicId::parse(it).is_none()) {
        let message = format!("{id:.40?} is no instance id, which has 22 letters, digits, - and _");
        return Err(ErrorKind::Invalid.because(message));
    }
    client.metadata(Some(&[]))?;
    let first = ask(client, None, &DescribeClientsRequest::default())?;
    let request = DescribeClientsRequest {
        search: search[..search.floor_char_boundary(255)].into(),
        instance_id: instance_id.unwrap_or_default().into(),
        limit: limit.into(),
    };
    let mut all = ClientReports::default();
    let mut gaps = Vec::new();
    all.fenced_nodes = first.fenced_nodes;
    for broker in first.brokers {
        match client.impatiently(|client| ask(client, Some(broker), &request)) {
            Err(cause) => gaps.push(Gap::of(Part::Broker(broker), cause)),
            Ok(NodeAnswer { node, clients, .. }) => {
                let Some(own) = clients else {
                    all.nodes_without_metrics.push(node);
                    continue;
                };
                all.total += own.total;
                all.full_nodes.extend(own.has_dropped.then_some(node));
                let items = own.items.into_iter();
                all.items
                    .extend(items.map(|it| ClientReport { node, ..it }));
            }
        }
    }
    // A node still has the last push of a client that has moved to another one.
    let mut seen = BTreeSet::new();
    let listed = all.items.len();
    all.items.sort_by_key(|it| it.age_ms);
    all.items
        .retain(|it| seen.insert((it.tenant.clone(), it.user.clone(), it.instance_id.clone())));
    all.total -= listed - all.items.len();
    all.items.sort_by(|one, other| {
        let by_delay = other.figures.delay_ms().total_cmp(&one.figures.delay_ms());
        // Without the last key, equals would change places with each push.
        by_delay.then_with(|| {
            (&one.client_id, &one.instance_id).cmp(&(&other.client_id, &other.instance_id))
        })
    });
    all.items.truncate(limit.into());
    all.missing = gaps.iter().map(Missing::of).collect();
    Ok(Gathered::new(all, gaps))
}

struct NodeAnswer {
    node: i32,
    /// One broker of each node that serves.
    brokers: Vec<BrokerId>,
    fenced_nodes: Vec<i32>,
    /// `None` if the node asks for no metrics.
    clients: Option<NodeClients>,
}

fn ask(
    client: &mut Client,
    broker: Option<BrokerId>,
    request: &DescribeClientsRequest<'_>,
) -> std::result::Result<NodeAnswer, ClientError> {
    const WHAT: &str = "describe clients";
    let reply = client.call(broker, request)?;
    let answer = reply.read()?;
    ClientError::check(WHAT, answer.error_code, None)?;
    let reports = (!answer.reports.is_empty()).then(|| serde_json::from_slice(&answer.reports));
    let clients = reports.transpose().map_err(|error| {
        ClientError::refused(WHAT, ErrorCode::CorruptMessage, error.to_string())
    })?;
    Ok(NodeAnswer {
        node: answer.node,
        brokers: answer.brokers.iter().map(BrokerId).collect(),
        fenced_nodes: answer.fenced_nodes.iter().collect(),
        clients,
    })
}

/// The settings of all subscriptions, by their names.
pub fn subscriptions(client: &mut Client) -> Result<BTreeMap<String, ConfigSet>> {
    let names = client.configured(SUBSCRIPTION)?;
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    Ok(client.gather_configs(SUBSCRIPTION, &names, None)?.whole()?)
}

/// Creates or replaces a subscription. Without prefixes, it asks for [`USUAL_METRICS`].
pub fn subscribe(
    client: &mut Client,
    name: &str,
    interval: &str,
    prefixes: &[String],
    selectors: &[String],
) -> Result<()> {
    let is_pattern = |it: &&String| it.is_empty() || (it.contains('*') && *it != "*");
    if let Some(prefix) = prefixes.iter().find(is_pattern) {
        let message =
            format!("no metric begins with {prefix:.80?}: give a plain prefix, or * alone");
        return Err(ErrorKind::Invalid.because(message));
    }
    if let Some(item) = selectors.iter().find(|it| it.contains(',')) {
        let message =
            format!("{item:.80?} has a comma: give each LABEL=PATTERN apart, without one");
        return Err(ErrorKind::Invalid.because(message));
    }
    let metrics = match prefixes {
        [] => USUAL_METRICS.join(","),
        _ => prefixes.join(","),
    };
    let values = [interval.to_owned(), selectors.join(","), metrics];
    alter(client, name, values.map(ConfigOperation::Set), false)
}

/// Deletes a subscription that exists.
pub fn unsubscribe(client: &mut Client, name: &str) -> Result<()> {
    // Whoever may not delete it gets that refusal, and not a list without it.
    let deletions = [const { ConfigOperation::Delete }; 3];
    alter(client, name, deletions.clone(), true)?;
    match client.catch_up() {
        // Catching up needs `describe`, which deleting does not.
        Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {}
        caught_up => caught_up?,
    }
    if !client.configured(SUBSCRIPTION)?.iter().any(|it| it == name) {
        return Err(ErrorKind::NotFound.because(format!("there is no subscription {name:?}")));
    }
    alter(client, name, deletions, false)
}

fn alter(
    client: &mut Client,
    name: &str,
    operations: [ConfigOperation; 3],
    dry_run: bool,
) -> Result<()> {
    let names = [INTERVAL, MATCH, METRICS].map(String::from).into_iter();
    let changes = names.zip(operations);
    let changes = changes.map(|(name, operation)| ConfigChange { name, operation });
    Ok(client.alter_configs_of(SUBSCRIPTION, name, &changes.collect::<Vec<_>>(), dry_run)?)
}
