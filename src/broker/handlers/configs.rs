//! `DescribeConfigs`, `AlterConfigs`, `IncrementalAlterConfigs`, `ListConfigResources`.

pub(super) mod views;

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::rc::Rc;

use streambus_broker_kafka::access::{Operation, ResourceName};
use streambus_broker_kafka::call::{Call, ClusterFacts};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::host::Host;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_kafka::routing::{BrokerAddress, Routing};
use streambus_metadata::{
    Alteration, Change, Command, ConfigEdit, ConfigOp, ConfigScope, Refusal, SIXTH_VERSION, Topic,
    topic_name,
};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use streambus_proto::inserted::Inserted;
use streambus_proto::messages::Message;
use streambus_proto::messages::alter_configs_request::{AlterConfigsRequest, AlterConfigsResource};
use streambus_proto::messages::alter_configs_response::{
    AlterConfigsResourceResponse, AlterConfigsResponse,
};
use streambus_proto::messages::describe_configs_request::{
    DescribeConfigsRequest, DescribeConfigsResource,
};
use streambus_proto::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResponse, DescribeConfigsResult,
    DescribeConfigsSynonym,
};
use streambus_proto::messages::incremental_alter_configs_request::{
    self as incremental, IncrementalAlterConfigsRequest,
};
use streambus_proto::messages::incremental_alter_configs_response::{
    self as incremental_response, IncrementalAlterConfigsResponse,
};
use streambus_proto::messages::list_config_resources_request::ListConfigResourcesRequest;
use streambus_proto::messages::list_config_resources_response::{
    ConfigResource, ListConfigResourcesResponse,
};
use streambus_proto::wire::ArrayBuilder;
use streambus_settings::caching::{UNBUFFERED_REASON, UNBUFFERED_REPLICAS};
use streambus_settings::layers::{Candidate, ConfigMap, ConfigSource, Layers};
use streambus_settings::restore_hold::RESTORE_HOLD;
use streambus_settings::topics::{DEFAULT_REPLICATION_FACTOR, IN_SYNC_MIN, WANTED_REPLICAS};
use streambus_settings::value::Kind;
use streambus_settings::views::{OWNER_DELETED_HERE, OWNER_MAY_READ};
use streambus_settings::{Setting, table};

use super::admin::{STEPS_OF_A_COMMAND, carry_out, check_settings, duplicates, shown};
use super::client_metrics;
use super::topics::code_and_message;

/// Resource types, by Kafka's numbers.
const TOPIC: i8 = 2;
const BROKER: i8 = 4;
const BROKER_LOGGER: i8 = 8;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

/// `DescribeConfigs`. A resource that is named twice is described once. A response is many times as
/// long as its request, so once it reaches its size limit, the remaining resources are refused.
pub(crate) async fn describe_configs(
    call: &Call<impl Host>,
    request: &DescribeConfigsRequest<'_>,
) -> Result<DescribeConfigsResponse<'static>, CloseReason> {
    let answer_bytes_max = call.memory.answer_bytes_max();
    let with = Details {
        synonyms: request.include_synonyms,
        documentation: request.include_documentation,
    };
    let mut steps = Steps::default();
    let mut seen = BTreeSet::default();
    let mut results = ArrayBuilder::new(call.version, DescribeConfigsResponse::FLEXIBLE_FROM);
    for resource in &request.resources {
        steps.next().await;
        let resource_type = resource.resource_type;
        let name = resource.resource_name.clone();
        if !seen.insert((resource_type, name.clone())) {
            continue;
        }
        // No list and an empty list both mean all.
        let mut keys = BTreeSet::new();
        for key in resource.configuration_keys.iter().flatten() {
            steps.next().await;
            keys.insert(key);
        }
        let described = if results.written_bytes() < answer_bytes_max {
            let asked = |name: &str| keys.is_empty() || keys.contains(name);
            call.cluster(|cluster| describe(cluster, call, &resource, &asked, with))
        } else {
            Err(too_many_resources(answer_bytes_max))
        };
        let (configs, outcome) = match described {
            Ok(configs) => (configs, Ok(())),
            Err(refusal) => (Vec::new(), Err(refusal)),
        };
        Steps::default().free(keys).await;
        steps.take(configs.len()).await;
        let (error_code, error_message) = code_and_message(outcome);
        results.push(DescribeConfigsResult {
            error_code,
            // Kafka sends an empty message if there is no error.
            error_message: Some(error_message.unwrap_or_default().into()),
            resource_type,
            resource_name: name.into_owned().into(),
            configs: configs.into(),
        })?;
    }
    Steps::default().free(seen).await;
    Ok(DescribeConfigsResponse {
        results: results.finish(),
        ..DescribeConfigsResponse::default()
    })
}

fn too_many_resources(answer_bytes_max: usize) -> Refusal {
    let message = format!(
        "the answer has reached {answer_bytes_max} bytes: describe fewer resources in one request, or \
         name the settings that are wanted"
    );
    Refusal::new(ErrorCode::InvalidRequest, message)
}

/// Which parts of each setting the client wants.
#[derive(Copy, Clone)]
struct Details {
    synonyms: bool,
    documentation: bool,
}

fn describe(
    cluster: ClusterFacts<'_>,
    call: &Call<impl Host>,
    resource: &DescribeConfigsResource<'_>,
    asked: &dyn Fn(&str) -> bool,
    with: Details,
) -> Result<Vec<DescribeConfigsResourceResult<'static>>, Refusal> {
    let name = &*resource.resource_name;
    authorize(
        call,
        Operation::DescribeConfigs,
        resource.resource_type,
        name,
    )?;
    match resource.resource_type {
        TOPIC => {
            let keys = resource.configuration_keys.as_ref();
            // Tools copy all settings of a topic, so only a request that names facts gets them.
            let with_facts = keys.is_some_and(|keys| !keys.is_empty());
            topic_entries(cluster, call, name, asked, with, with_facts)
        }
        BROKER => {
            let listener = call.config().listeners.get(call.conn.view.listener());
            let protocol = listener.map_or("PLAINTEXT", |listener| listener.protocol());
            broker_entries(cluster, protocol, name, asked, with)
        }
        BROKER_LOGGER => {
            scope(&cluster.routing(), name)?;
            let root = logger_entry(&call.config().log.level);
            Ok(if asked(&root.name) {
                vec![root]
            } else {
                Vec::new()
            })
        }
        GROUP => {
            if name.is_empty() {
                let message = "Group name must not be empty";
                return Err(Refusal::new(ErrorCode::InvalidRequest, message));
            }
            let own = call
                .group_configs(name)
                .map_err(|code| Refusal::new(code, code.name()))?;
            Ok(own_entries(cluster, table::groups(), &own, asked, with))
        }
        CLIENT_METRICS => {
            let mut entries = client_metrics::entries(cluster, name)?;
            entries.retain(|entry| asked(&entry.name));
            for entry in &mut entries {
                entry.documentation.take_if(|_| !with.documentation);
                if !with.synonyms {
                    entry.synonyms = Vec::new().into();
                }
            }
            Ok(entries)
        }
        other => Err(unexpected_type(other)),
    }
}

/// The requested settings of a topic or a view.
fn topic_entries(
    cluster: ClusterFacts<'_>,
    call: &Call<impl Host>,
    name: &str,
    asked: &dyn Fn(&str) -> bool,
    with: Details,
    with_facts: bool,
) -> Result<Vec<DescribeConfigsResourceResult<'static>>, Refusal> {
    let found = call.resolve_with_views(Operation::DescribeConfigs, name);
    let found = found.map_err(|code| {
        let missing = || format!("The topic '{}' does not exist.", shown(name));
        let invalid = topic_name::check(name).err();
        Refusal::new(code, invalid.map_or_else(missing, |why| why.to_string()))
    })?;
    let topic = found.base();
    let deleted_owner = found.view().and_then(|view| call.deleted_owner(view));
    let mut entries = match found.view() {
        None => stored_topic_entries(cluster, topic, asked, with),
        Some(view) => views::entries(cluster, view, topic, deleted_owner.is_some(), asked, with),
    };
    if with_facts {
        let facts = if found.view().is_some() {
            let may_read = call.owner_may_read(&found).to_string();
            let is_local = deleted_owner.is_some_and(|mark| mark.is_local);
            vec![
                fact(OWNER_MAY_READ, Kind::Boolean, may_read),
                fact(OWNER_DELETED_HERE, Kind::Boolean, is_local.to_string()),
            ]
        } else {
            topic_facts(cluster, topic, call.conn.principal.tenant().is_some())
        };
        entries.extend(facts.into_iter().filter(|entry| asked(&entry.name)));
    }
    Ok(entries)
}

/// The requested settings of a topic that is no view.
fn stored_topic_entries(
    cluster: ClusterFacts<'_>,
    topic: &Topic,
    asked: &dyn Fn(&str) -> bool,
    with: Details,
) -> Vec<DescribeConfigsResourceResult<'static>> {
    let settings = table::of_topic(&topic.configs);
    let mut entries = own_entries(cluster, settings, &topic.configs, asked, with);
    let safe_defaults = cluster.safe_defaults(topic);
    for entry in &mut entries {
        if let Some(value) = safe_defaults.get(&*entry.name) {
            show_safe_default(entry, value, with);
        }
        show_hold_as_default(entry);
    }
    entries
}

/// Checks the right to a resource before anything else of it.
fn authorize(
    call: &Call<impl Host>,
    operation: Operation,
    resource_type: i8,
    name: &str,
) -> Result<(), Refusal> {
    let resource = match resource_type {
        TOPIC => ResourceName::Topic(name),
        GROUP => ResourceName::Group(name),
        BROKER | BROKER_LOGGER | CLIENT_METRICS if call.conn.tenant.is_some() => {
            return Err(call.not_for_tenants());
        }
        BROKER | BROKER_LOGGER | CLIENT_METRICS => ResourceName::Cluster,
        other => return Err(unexpected_type(other)),
    };
    call.authorize(operation, resource)
        .map_err(|code| call.denial(code))
}

fn unexpected_type(resource_type: i8) -> Refusal {
    let message = format!(
        "Unexpected resource type {resource_type}; topics ({TOPIC}), brokers ({BROKER}), their \
         loggers ({BROKER_LOGGER}), subscriptions to client metrics ({CLIENT_METRICS}) and groups \
         ({GROUP}) have settings"
    );
    Refusal::new(ErrorCode::InvalidRequest, message)
}

/// The scope that a resource name stands for: the cluster if the name is empty, otherwise a broker.
fn scope(routing: &impl Routing, name: &str) -> Result<ConfigScope, Refusal> {
    if name.is_empty() {
        return Ok(ConfigScope::Cluster);
    }
    let place = name
        .parse()
        .ok()
        // Accept one spelling of each id. Otherwise "+1" and "01" would escape the search for
        // duplicates.
        .filter(|id: &i32| id.to_string() == name)
        .and_then(|id| routing.place_of(BrokerId(id)));
    place
        .map(|place| ConfigScope::Node(place.node))
        .ok_or_else(|| {
            let known: Vec<String> = routing
                .brokers()
                .iter()
                .map(|broker| broker.id.0.to_string())
                .collect();
            let message = format!(
                "Unexpected broker id, expected {} or empty string, but received {}",
                known.join(", "),
                shown(name)
            );
            Refusal::new(ErrorCode::InvalidRequest, message)
        })
}

/// The settings that identify a broker to the clients of one listener.
///
/// Kafka names a listener after its security protocol by default.
fn identity(broker: &BrokerAddress, protocol: &str) -> ConfigMap {
    let id = broker.id.0.to_string();
    let address = |host: &str, port: u16| {
        if host.contains(':') {
            format!("{protocol}://[{host}]:{port}")
        } else {
            format!("{protocol}://{host}:{port}")
        }
    };
    let listens = &broker.listens;
    ConfigMap::from([
        ("node.id".to_owned(), id.clone()),
        ("broker.id".to_owned(), id),
        (
            "listeners".to_owned(),
            address(&listens.ip().to_string(), listens.port()),
        ),
        (
            "advertised.listeners".to_owned(),
            address(&broker.host, broker.port),
        ),
    ])
}

/// The requested settings of the cluster or of a broker.
fn broker_entries(
    cluster: ClusterFacts<'_>,
    protocol: &str,
    name: &str,
    asked: &dyn Fn(&str) -> bool,
    with: Details,
) -> Result<Vec<DescribeConfigsResourceResult<'static>>, Refusal> {
    let routing = &cluster.routing();
    match scope(routing, name)? {
        ConfigScope::Cluster => {
            // For the cluster: only the values that were set for it, not a node's own.
            let given = cluster.shown_settings(cluster.node()).cluster;
            let settings = given.keys().filter_map(|name| table::broker(name));
            let settings = settings.filter(|setting| setting.broker_name().is_some_and(asked));
            let none = ConfigMap::new();
            let layers = Layers {
                cluster: Some(&given),
                ..Layers::of_file(&none)
            };
            let entries = settings.map(|setting| {
                let mut entry = broker_entry(&layers, setting, with);
                let synonyms = entry.synonyms.iter();
                let own = synonyms.filter(|one| one.source == ConfigSource::Cluster.code());
                entry.synonyms = own.collect();
                entry
            });
            Ok(entries.collect())
        }
        ConfigScope::Node(node) => {
            let mut file = ConfigMap::clone(&cluster.file().settings);
            let brokers = routing.brokers();
            let broker = brokers
                .iter()
                .find(|broker| broker.id.0.to_string() == name);
            file.extend(broker.map_or_default(|broker| identity(broker, protocol)));
            let short = cluster.registration(node).filter(|it| it.lanes < it.cores);
            file.extend(short.map(|it| ("node.lanes".to_owned(), it.lanes.to_string())));
            let shown = cluster.shown_settings(node);
            let layers = shown.over(&file);
            let sources = [layers.node, layers.cluster, Some(layers.file)];
            let is_set = |name: &str| sources.iter().flatten().any(|map| map.contains_key(name));
            let settings = table::brokers(is_set);
            let settings = settings.filter(|setting| setting.broker_name().is_some_and(asked));
            Ok(settings
                .map(|setting| with_usual_factor(cluster, broker_entry(&layers, setting, with)))
                .collect())
        }
    }
}

/// Without a value, `default.replication.factor` follows the number of nodes.
fn with_usual_factor(
    cluster: ClusterFacts<'_>,
    mut entry: DescribeConfigsResourceResult<'static>,
) -> DescribeConfigsResourceResult<'static> {
    let is_default = entry.config_source == ConfigSource::Default.code();
    if is_default && entry.name == DEFAULT_REPLICATION_FACTOR {
        let usual = || Some(cluster.usual_replication_factor().to_string().into());
        let synonyms = entry.synonyms.iter().map(|synonym| DescribeConfigsSynonym {
            value: usual(),
            ..synonym
        });
        (entry.value, entry.synonyms) = (usual(), synonyms.collect());
    }
    entry
}

/// Tools copy a topic's own settings, and delete those that they do not declare.
fn show_hold_as_default(entry: &mut DescribeConfigsResourceResult<'static>) {
    if entry.name == RESTORE_HOLD {
        entry.config_source = ConfigSource::Default.code();
        entry.synonyms = Vec::new().into();
    }
}

/// Puts a topic's safe default in the place of the values that it would inherit.
fn show_safe_default(
    entry: &mut DescribeConfigsResourceResult<'static>,
    value: &str,
    with: Details,
) {
    let own_source = ConfigSource::Topic.code();
    let default = DescribeConfigsSynonym {
        name: entry.name.clone(),
        value: Some(value.to_owned().into()),
        source: ConfigSource::Default.code(),
    };
    if entry.config_source != own_source {
        entry.value.clone_from(&default.value);
        entry.config_source = default.source;
    }
    if with.synonyms {
        let own = entry.synonyms.iter().filter(|one| one.source == own_source);
        entry.synonyms = own.chain([default]).collect();
    }
}

/// The requested settings of a topic or a group. `own` holds the values that were set for it.
fn own_entries(
    cluster: ClusterFacts<'_>,
    settings: impl Iterator<Item = &'static Setting>,
    own: &ConfigMap,
    asked: &dyn Fn(&str) -> bool,
    with: Details,
) -> Vec<DescribeConfigsResourceResult<'static>> {
    let shown = cluster.shown_settings(cluster.node());
    let layers = shown.over(&cluster.file().settings);
    settings
        .filter(|setting| setting.own_name().is_some_and(asked))
        .map(|setting| own_entry(&layers, own, setting, with))
        .collect()
}

/// One setting of a topic or a group.
fn own_entry(
    layers: &Layers<'_>,
    own: &ConfigMap,
    setting: &Setting,
    with: Details,
) -> DescribeConfigsResourceResult<'static> {
    let (value, source) = layers.effective(setting, Some(own));
    DescribeConfigsResourceResult {
        name: setting.own_name().unwrap_or_default().into(),
        value: Some(value.into()),
        config_source: source.code(),
        synonyms: synonyms(with, || layers.candidates(setting, Some(own))).into(),
        config_type: setting.kind.code(),
        documentation: with.documentation.then(|| setting.documentation().into()),
        ..DescribeConfigsResourceResult::default()
    }
}

/// One setting of a broker.
fn broker_entry(
    layers: &Layers<'_>,
    setting: &Setting,
    with: Details,
) -> DescribeConfigsResourceResult<'static> {
    let name = setting.broker_name().unwrap_or_default();
    // A synonym may have another name or unit. So a synonym only tells the source, and the value
    // comes from the setting's own name.
    let found = layers.of_broker(setting);
    let source = found
        .first()
        .map_or(ConfigSource::Default, |best| best.source);
    let own = found.iter().find(|found| found.name == name);
    DescribeConfigsResourceResult {
        name: name.into(),
        value: own.map(|own| own.value.clone().into()),
        read_only: !setting.changes_while_running(),
        is_sensitive: setting.kind == Kind::Password,
        config_source: source.code(),
        synonyms: synonyms(with, || found).into(),
        config_type: setting.kind.code(),
        documentation: with
            .documentation
            .then(|| setting.broker_documentation().into()),
    }
}

/// The read-only entries that say what a topic lacks: replicas, or their crash buffers.
fn topic_facts(
    cluster: ClusterFacts<'_>,
    topic: &Topic,
    is_for_tenant: bool,
) -> Vec<DescribeConfigsResourceResult<'static>> {
    let mut facts = Vec::new();
    if let Some(factor) = cluster.wanted_replicas(topic) {
        facts.push(fact(WANTED_REPLICAS, Kind::Int, factor.to_string()));
    }
    if let Some((count, mut reason)) = cluster.unbuffered_replicas(topic) {
        if is_for_tenant {
            // The reason names paths of the server.
            "a node has no crash buffer; ask the cluster's operator".clone_into(&mut reason);
        }
        facts.push(fact(UNBUFFERED_REPLICAS, Kind::Int, count.to_string()));
        facts.push(fact(UNBUFFERED_REASON, Kind::String, reason));
    }
    facts
}

/// A read-only entry of a topic that is no setting.
fn fact(name: &'static str, kind: Kind, value: String) -> DescribeConfigsResourceResult<'static> {
    DescribeConfigsResourceResult {
        name: name.into(),
        value: Some(value.into()),
        read_only: true,
        config_source: ConfigSource::Topic.code(),
        config_type: kind.code(),
        ..DescribeConfigsResourceResult::default()
    }
}

fn logger_entry(log_level: &str) -> DescribeConfigsResourceResult<'static> {
    DescribeConfigsResourceResult {
        name: "root".into(),
        value: Some(log_level.to_ascii_uppercase().into()),
        read_only: true,
        config_source: ConfigSource::Logger.code(),
        config_type: Kind::String.code(),
        ..DescribeConfigsResourceResult::default()
    }
}

fn synonyms(
    with: Details,
    find: impl FnOnce() -> Vec<Candidate>,
) -> Vec<DescribeConfigsSynonym<'static>> {
    if !with.synonyms {
        return Vec::new();
    }
    let synonym = |found: Candidate| DescribeConfigsSynonym {
        name: found.name.into(),
        value: Some(found.value.into()),
        source: found.source.code(),
    };
    find().into_iter().map(synonym).collect()
}

/// A resource that has settings: its type and name.
type Resource = (i8, String);
/// A resource with the changes to its settings.
type ResourceChange = (Resource, Result<Alteration, Refusal>);

/// `AlterConfigs`: settings that are not named return to their defaults.
pub(crate) async fn alter_configs(
    call: &Call<impl Host>,
    request: &AlterConfigsRequest<'_>,
) -> Result<AlterConfigsResponse<'static>, CloseReason> {
    let mut steps = Steps::default();
    let mut wishes = Vec::with_capacity(request.resources.len());
    for resource in &request.resources {
        steps.take(1 + resource.configs.len()).await;
        let alteration = replacement(&resource);
        let name = resource.resource_name.into_owned();
        wishes.push(((resource.resource_type, name), alteration));
    }
    let flexible_from = AlterConfigsResponse::FLEXIBLE_FROM;
    let mut responses = ArrayBuilder::new(call.version, flexible_from);
    for ((resource_type, name), outcome) in alter(call, wishes, request.validate_only).await {
        steps.next().await;
        let (error_code, error_message) = code_and_message(outcome);
        responses.push(AlterConfigsResourceResponse {
            error_code,
            error_message: error_message.map(Into::into),
            resource_type,
            resource_name: name.into(),
        })?;
    }
    Ok(AlterConfigsResponse {
        responses: responses.finish(),
        ..AlterConfigsResponse::default()
    })
}

/// `IncrementalAlterConfigs`: settings that are not named stay unchanged.
pub(crate) async fn incremental_alter_configs(
    call: &Call<impl Host>,
    request: &IncrementalAlterConfigsRequest<'_>,
) -> Result<IncrementalAlterConfigsResponse<'static>, CloseReason> {
    let mut steps = Steps::default();
    let mut wishes = Vec::with_capacity(request.resources.len());
    for resource in &request.resources {
        steps.take(1 + resource.configs.len()).await;
        let alteration = edits(&resource).map(Alteration::Edit);
        let name = resource.resource_name.into_owned();
        wishes.push(((resource.resource_type, name), alteration));
    }
    let flexible_from = IncrementalAlterConfigsResponse::FLEXIBLE_FROM;
    let mut responses = ArrayBuilder::new(call.version, flexible_from);
    for ((resource_type, name), outcome) in alter(call, wishes, request.validate_only).await {
        steps.next().await;
        let (error_code, error_message) = code_and_message(outcome);
        responses.push(incremental_response::AlterConfigsResourceResponse {
            error_code,
            error_message: error_message.map(Into::into),
            resource_type,
            resource_name: name.into(),
        })?;
    }
    Ok(IncrementalAlterConfigsResponse {
        responses: responses.finish(),
        ..IncrementalAlterConfigsResponse::default()
    })
}

fn replacement(resource: &AlterConfigsResource<'_>) -> Result<Alteration, Refusal> {
    check_settings(resource.configs.len())?;
    let configs = resource.configs.iter();
    let configs =
        configs.map(|config| (config.name.into_owned(), config.value.map(Cow::into_owned)));
    Ok(Alteration::Replace(configs.collect()))
}

fn edits(resource: &incremental::AlterConfigsResource<'_>) -> Result<Vec<ConfigEdit>, Refusal> {
    check_settings(resource.configs.len())?;
    let edit = |config: incremental::AlterableConfig<'_>| {
        let code = config.config_operation;
        let op = ConfigOp::of(code).ok_or_else(|| {
            let message = format!(
                "Unknown config operation {code} for {}; 0 sets, 1 deletes, 2 appends, 3 subtracts",
                shown(&config.name)
            );
            Refusal::new(ErrorCode::InvalidRequest, message)
        })?;
        Ok(ConfigEdit {
            name: config.name.into_owned(),
            op,
            value: config.value.map(Cow::into_owned),
        })
    };
    resource.configs.iter().map(edit).collect()
}

/// Applies the changes, or only validates them. Each resource succeeds or fails on its own; the
/// results are in the order of the request.
async fn alter(
    call: &Call<impl Host>,
    wishes: Vec<ResourceChange>,
    validate_only: bool,
) -> Vec<(Resource, Result<(), Refusal>)> {
    let twice = duplicates(wishes.iter().map(|(resource, _)| resource)).await;
    let twice: BTreeSet<Resource> = twice.into_iter().cloned().inserted();
    let to_command = |resource: &Resource, alteration| {
        authorize(call, Operation::AlterConfigs, resource.0, &resource.1)?;
        if twice.contains(resource) {
            let message = "Each resource must appear at most once.";
            return Err(Refusal::new(ErrorCode::InvalidRequest, message));
        }
        let command = alteration_of(call, resource, alteration?)?;
        if validate_only {
            call.dry_run(&command)?;
            return Ok(None);
        }
        Ok(Some(command))
    };
    let mut steps = Steps::default();
    let mut judged = Vec::with_capacity(wishes.len());
    for (resource, alteration) in wishes {
        steps.take(STEPS_OF_A_COMMAND).await;
        let command = to_command(&resource, alteration);
        judged.push((resource, command));
    }
    carry_out(call, judged).await
}

fn alteration_of(
    call: &Call<impl Host>,
    (resource_type, name): &Resource,
    alteration: Alteration,
) -> Result<Command, Refusal> {
    let invalid = |message: &str| Err(Refusal::new(ErrorCode::InvalidRequest, message));
    match *resource_type {
        TOPIC => Ok(topic_alteration(call, name, alteration)),
        BROKER => {
            let scope = call.routing(|routing| scope(routing, name))?;
            Ok(Command::AlterBrokerConfig { scope, alteration })
        }
        BROKER_LOGGER => invalid("Log levels are set by log.level in streambus.toml"),
        CLIENT_METRICS => client_metrics::alteration_of(call, name, alteration),
        GROUP => Ok(Command::AlterGroupConfig {
            group: name.clone(),
            alteration,
        }),
        other => Err(unexpected_type(other)),
    }
}

/// The command that alters a topic. A controller of release 0.5 would drop a safe
/// `min.insync.replicas`, so the command names that value until the upgrade is finalized.
fn topic_alteration(call: &Call<impl Host>, name: &str, mut alteration: Alteration) -> Command {
    let command = |alteration| Command::AlterTopicConfig {
        topic: name.to_owned(),
        alteration,
    };
    if call.cluster(|cluster| cluster.version() < SIXTH_VERSION)
        && alteration.removes(IN_SYNC_MIN)
        && let Ok(delta) = call.dry_run(&command(alteration.clone()))
        && let Some(Change::TopicConfigsSet { configs, .. }) = delta.changes.first()
        && let Some(safe) = configs.get(IN_SYNC_MIN)
    {
        alteration.set(IN_SYNC_MIN, safe);
    }
    command(alteration)
}

/// `ListConfigResources`. Version 0 lists only the subscriptions to client metrics.
pub(crate) async fn list_config_resources(
    call: &Call<impl Host>,
    request: &ListConfigResourcesRequest<'_>,
) -> Result<ListConfigResourcesResponse<'static>, CloseReason> {
    const ALL: [i8; 5] = [TOPIC, BROKER, BROKER_LOGGER, CLIENT_METRICS, GROUP];
    let mut asked: Vec<i8> = request.resource_types.iter().collect();
    if call.version == 0 {
        asked = vec![CLIENT_METRICS];
    } else if asked.is_empty() {
        asked = ALL.to_vec();
    }
    if asked.iter().any(|asked| !ALL.contains(asked)) {
        return Ok(ListConfigResourcesResponse {
            error_code: ErrorCode::UnsupportedVersion.into(),
            ..ListConfigResourcesResponse::default()
        });
    }
    let mut resources = ArrayBuilder::new(call.version, ListConfigResourcesResponse::FLEXIBLE_FROM);
    let mut steps = Steps::default();
    // The response lists each type once, in this order, whatever the order of the request.
    for resource_type in ALL.into_iter().filter(|known| asked.contains(known)) {
        let names: Vec<Rc<str>> = match resource_type {
            TOPIC => { call.topics_and_views().into_iter() }
                .map(|topic| call.resolved_name(&topic).into())
                .collect(),
            BROKER | BROKER_LOGGER if call.conn.tenant.is_none() => call
                .routing(|routing| routing.brokers())
                .iter()
                .map(|broker| broker.id.0.to_string().into())
                .collect(),
            CLIENT_METRICS if call.conn.tenant.is_none() => call.cluster(|cluster| {
                let names = cluster.subscriptions().map(|(name, _)| name.as_str());
                names.map(Rc::from).collect()
            }),
            GROUP => call.groups_with_configs(),
            _ => Vec::new(),
        };
        for name in names {
            steps.next().await;
            resources.push(ConfigResource {
                resource_name: name.to_string().into(),
                resource_type,
            })?;
        }
    }
    Ok(ListConfigResourcesResponse {
        config_resources: resources.finish(),
        ..ListConfigResourcesResponse::default()
    })
}

#[cfg(test)]
mod tests;
