//! `GetTelemetrySubscriptions` and `PushTelemetry` (KIP-714), the settings of subscriptions, and
//! `DescribeClients`, an API of our own.

use std::collections::BTreeSet;

use streambus_broker_kafka::call::{Call, ClusterFacts};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::host::Host;
use streambus_broker_kafka::routing::Routing;
use streambus_metadata::commands::AlterSubscription;
use streambus_metadata::tables::metric_subscriptions::SUBSCRIPTION_VALUE_BYTES_MAX;
use streambus_metadata::{Alteration, Command, ConfigOp, Refusal};
use streambus_proto::client_metrics::ClientSearch;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::TopicId;
use streambus_proto::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsSynonym,
};
use streambus_proto::messages::{
    DescribeClientsRequest, DescribeClientsResponse, GetTelemetrySubscriptionsRequest,
    GetTelemetrySubscriptionsResponse, PushTelemetryRequest, PushTelemetryResponse,
};
use streambus_rules::client_metrics::{ClientSelector, MetricsOrder};
use streambus_settings::clients::{MATCH, OF_SUBSCRIPTION};
use streambus_settings::layers::ConfigSource;
use streambus_settings::value::list_items;

/// The most items of `match` in one change. There are six labels, and compiling does not yield.
const SELECTORS_MAX: usize = 6;
/// No `client.id` is longer.
const SEARCH_BYTES_MAX: usize = 255;

/// `GetTelemetrySubscriptions`. It accepts no codec, so the size of a push is known on the core.
pub(crate) async fn get_subscriptions(
    call: &Call,
    request: &GetTelemetrySubscriptionsRequest,
) -> Result<GetTelemetrySubscriptionsResponse<'static>, CloseReason> {
    if !call.config().clients.metrics {
        return Ok(GetTelemetrySubscriptionsResponse {
            error_code: ErrorCode::UnsupportedVersion.into(),
            ..GetTelemetrySubscriptionsResponse::default()
        });
    }
    let mut instance_id = request.client_instance_id;
    if instance_id == TopicId::ZERO {
        instance_id = call.draw_topic_id();
        // Its text then never begins with a hyphen, which a command would take for a flag.
        instance_id.0[0] &= 0xbf;
    }
    let bytes_max = call.config().clients.push_bytes_max;
    let response = |order: &MetricsOrder<'_>| GetTelemetrySubscriptionsResponse {
        client_instance_id: instance_id,
        subscription_id: order.id(instance_id),
        push_interval_ms: order.interval().as_millis().try_into().unwrap_or(i32::MAX),
        telemetry_max_bytes: bytes_max.try_into().unwrap_or(i32::MAX),
        requested_metrics: { order.prefixes().into_iter() }
            .map(|it| it.to_owned().into())
            .collect(),
        ..GetTelemetrySubscriptionsResponse::default()
    };
    Ok(call.client_metrics().order(instance_id, response).await)
}

/// `PushTelemetry`.
pub(crate) async fn push(
    call: &Call,
    request: &PushTelemetryRequest<'_>,
) -> Result<PushTelemetryResponse, CloseReason> {
    let taken = call.client_metrics().take_push(request).await;
    Ok(PushTelemetryResponse {
        error_code: taken.err().unwrap_or(ErrorCode::None).into(),
        ..PushTelemetryResponse::default()
    })
}

/// `DescribeClients`: the clients that push to this node. It also names one broker of each node,
/// because a tenant cannot ask which brokers share a node.
pub(crate) async fn describe_clients(
    call: &Call,
    request: &DescribeClientsRequest<'_>,
) -> Result<DescribeClientsResponse<'static>, CloseReason> {
    let instance_id = TopicId::parse(&request.instance_id);
    let is_valid = request.search.len() <= SEARCH_BYTES_MAX
        && (instance_id.is_some() || request.instance_id.is_empty());
    let reports = match usize::try_from(request.limit) {
        Ok(0) => Ok(Vec::new()),
        Ok(limit) if is_valid => {
            let search = ClientSearch {
                tenant: None,
                text: request.search.to_string(),
                instance_id,
                limit,
            };
            call.client_metrics().describe_clients(search).await
        }
        _ => Err(ErrorCode::InvalidRequest),
    };
    let brokers = call.routing(|routing| {
        let mut nodes = BTreeSet::new();
        let brokers = routing.brokers();
        let ids = brokers.iter().map(|it| it.id);
        let firsts = ids.filter(|id| {
            routing
                .place_of(*id)
                .is_some_and(|it| nodes.insert(it.node))
        });
        firsts.map(|id| id.0).collect()
    });
    let fenced_nodes = call.cluster(|cluster| {
        let nodes = cluster.members().map(|it| it.node);
        let fenced = nodes.filter(|node| !cluster.serves(*node));
        fenced.map(|node| node.0.into()).collect()
    });
    let code = reports.as_ref().err().copied();
    Ok(DescribeClientsResponse {
        error_code: code.unwrap_or(ErrorCode::None).into(),
        node: call.cluster(|cluster| cluster.node().0.into()),
        brokers,
        fenced_nodes,
        reports: reports.unwrap_or_default().into(),
        ..DescribeClientsResponse::default()
    })
}

/// The settings of a subscription, with synonyms and documentation. One that does not exist has the
/// defaults.
pub(crate) fn entries(
    cluster: ClusterFacts<'_>,
    subscription: &str,
) -> Result<Vec<DescribeConfigsResourceResult<'static>>, Refusal> {
    if subscription.is_empty() {
        let message = "Client metrics subscription name must not be empty";
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let own = cluster
        .subscriptions()
        .find(|(name, _)| *name == subscription);
    let entries = OF_SUBSCRIPTION.iter().map(|(name, setting)| {
        let given = own.and_then(|(_, configs)| configs.get(*name));
        let source = given.map_or(ConfigSource::Default, |_| ConfigSource::Subscription);
        let synonym = given.map(|value| DescribeConfigsSynonym {
            name: (*name).into(),
            value: Some(value.clone().into()),
            source: source.code(),
        });
        DescribeConfigsResourceResult {
            name: (*name).into(),
            value: given.cloned().map(Into::into).or(setting.default_text()),
            config_source: source.code(),
            synonyms: synonym.into_iter().collect(),
            config_type: setting.kind.code(),
            documentation: Some(setting.description.into()),
            ..DescribeConfigsResourceResult::default()
        }
    });
    Ok(entries.collect())
}

/// The command for a change of a subscription. A node that asks for no metrics only deletes.
pub(crate) fn alteration_of(
    call: &Call<impl Host>,
    name: &str,
    alteration: Alteration,
) -> Result<Command, Refusal> {
    let only_deletes = match &alteration {
        Alteration::Replace(pairs) => pairs.is_empty(),
        Alteration::Edit(edits) => edits.iter().all(|it| it.op == ConfigOp::Delete),
    };
    if !only_deletes && !call.config().clients.metrics {
        let message =
            "this node asks for no client metrics; start each node with clients.metrics=true";
        return Err(Refusal::new(ErrorCode::InvalidRequest, message));
    }
    let invalid = |message: String| Refusal::new(ErrorCode::InvalidConfig, message);
    // The controller refuses a longer value.
    let value = alteration.value_of(MATCH);
    let value = value.filter(|it| it.len() <= SUBSCRIPTION_VALUE_BYTES_MAX);
    let items = value.map_or_else(Vec::new, list_items);
    if items.len() > SELECTORS_MAX {
        let message = format!("{MATCH} has {SELECTORS_MAX} items at most, one for each label");
        return Err(invalid(message));
    }
    for item in items {
        ClientSelector::parse(item).map_err(|why| invalid(why.to_string()))?;
    }
    let name = name.to_owned();
    Ok(AlterSubscription { name, alteration }.into())
}
