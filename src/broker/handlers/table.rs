//! All APIs that the broker serves, one row each. Versions and handlers are listed only here.
//!
//! Each row ends with the function that handles its API. Those under `api::` carry records, and are
//! in `src/broker/kafka/api`. The others are in this folder.
//!
//! To add an API, write its handler in the file of its family and add a row. `ApiVersions` lists
//! the rows, `dispatch` refuses everything else, and `tests/cluster/entries.rs` tests each row with
//! the largest requests.

use streambus_broker_kafka::access::Needs::{
    Cluster, ClusterEither, Login, Nothing, Resources, ResourcesOr,
};
use streambus_broker_kafka::access::OnViews;
use streambus_broker_kafka::access::Operation::{
    Alter, AlterConfigs, ClusterAction, Create, Delete, Describe, DescribeConfigs,
};
use streambus_broker_kafka::api;
use streambus_broker_kafka::call::{Call, TenantFull};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::quotas::Pays;
use streambus_broker_kafka::request_memory::Steps;
use streambus_broker_kafka::row::{
    ApiTable, BATCH, Handler, MEMBER, NAMED, PLACE, READ, Row, STRUCTS,
};
use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::in_process::OWN_SOFTWARE;
use streambus_proto::messages::api_versions_response::ApiVersion;
use streambus_proto::messages::{ApiVersionsRequest, ApiVersionsResponse};
use streambus_proto::wire::Array;

use super::{
    acls, attributes, client_metrics, cluster, configs, coordinators, disks, features,
    group_offsets, groups, keys, log_dirs, metadata, offsets, queries, quorum, quotas, registry,
    replicas, sasl, services, share_groups, topic_partitions, topics, transactions, users,
};

/// Calls a handler, and applies what only then is known of its column [`Pays`].
macro_rules! metered {
    (Reads $handler:path, $call:ident, $request:ident, $reply_to:ident) => {{
        $call.payments().earlier_fetches_paid().await;
        let (response, read_bytes) = $handler(&$call, &$request).await?;
        $call.payments().pay_fetch(read_bytes);
        response
    }};
    (Writes $handler:path, $call:ident, $request:ident, $reply_to:ident) => {{
        if let Err(TenantFull(why)) = $call.payments().admit_records() {
            let refusing = $call.refuse(&$request, ErrorCode::PolicyViolation, &*why);
            let refused = Box::pin(refusing).await?;
            return Ok($reply_to.with(&$call.throttled(refused))?);
        }
        $handler(&$call, &$request).await?
    }};
    ($pays:ident $handler:path, $call:ident, $request:ident, $reply_to:ident) => {
        $handler(&$call, &$request).await?
    };
}

/// Builds the [`Handler`] of a row.
macro_rules! handler {
    (AtOnce $($row:tt)*) => { Handler::AtOnce(respond!($($row)*)) };
    (InTurn $($row:tt)*) => { Handler::InTurn(respond!($($row)*)) };
    // `dispatch` calls the handlers of records by name, so that they cost no dynamic call. The
    // compiler checks that the function exists, and a test below that `dispatch` calls it.
    ($how:ident $pays:ident [$needs:expr] $handler:path) => {{
        let _ = $handler;
        Handler::$how
    }};
}

/// Wraps an `async fn(&Call, &Request) -> Result<Response, CloseReason>`: decodes its request,
/// checks what the client needs, and encodes its response.
macro_rules! respond {
    ($pays:ident [$needs:expr] $handler:path $(=> $describe:ident)?) => {
        |mut call, body, reply_to| {
            Box::pin(async move {
                let reply_to = reply_to.in_turn();
                let (request, entries) = body.read(&call)?;
                // The handler goes through the entries again.
                Steps::default().take(entries).await;
                let response = match call.gate($needs) {
                    Ok(()) => metered!($pays $handler, call, request, reply_to),
                    Err(code) => Box::pin(call.refuse(&request, code, None)).await?,
                };
                $(let reply_to = reply_to.described(|span| {
                    attributes::$describe(span, &request, &response);
                });)?
                Ok(reply_to.with(&call.throttled(response))?)
            })
        }
    };
}

/// Builds the table.
macro_rules! table {
    ($($api:ident $first:literal-$last:literal $entry_bytes:ident $pays:ident [$needs:expr] $on_views:ident $how:ident $handler:path $(=> $describe:ident)?;)*) => {
        &[$(Row {
            api: ApiKey::$api,
            first: $first,
            last: $last,
            entry_bytes: $entry_bytes,
            needs: $needs,
            on_views: OnViews::$on_views,
            pays: Pays::$pays,
            handler: handler!($how $pays [$needs] $handler $(=> $describe)?),
        }),*]
    };
}

/// One row per API: its versions, the memory of an entry, what it pays to quotas, what a client
/// needs for it, what it does with a view, when it is handled, and its handler. After `=>` comes
/// the function of [`attributes`] that describes its span.
///
/// Produce is announced from version 0, although versions below 3 are refused (KAFKA-18659):
/// librdkafka disables features if the range starts later.
pub(crate) const TABLE: &[Row] = table! {
    Produce                      0-13  BATCH    Writes  [Resources]                   Refuses Produce api::produce::produce;
    Fetch                        4-18  READ     Reads   [Resources]                   Filters Fetch  api::fetch::fetch;
    ListOffsets                  1-11  PLACE    Request [Resources]                   Serves  InTurn offsets::list_offsets;
    Metadata                     0-13  NAMED    Request [Resources]                   Serves  InTurn metadata::metadata;
    OffsetCommit                 2-10  NAMED    Request [Resources]                   Serves  InTurn group_offsets::offset_commit => offset_commit;
    OffsetFetch                  1-10  NAMED    Request [Resources]                   Serves  InTurn group_offsets::offset_fetch => offset_fetch;
    FindCoordinator              0-6   STRUCTS  Request [Resources]                   NoTopic InTurn coordinators::find_coordinator => find_coordinator;
    JoinGroup                    0-9   STRUCTS  Request [Resources]                   NoTopic InTurn groups::join_group => join_group;
    Heartbeat                    0-4   STRUCTS  Request [Resources]                   NoTopic InTurn groups::heartbeat => heartbeat;
    LeaveGroup                   0-5   MEMBER   Request [Resources]                   NoTopic InTurn groups::leave_group => leave_group;
    SyncGroup                    0-5   STRUCTS  Request [Resources]                   NoTopic InTurn groups::sync_group => sync_group;
    DescribeGroups               0-6   STRUCTS  Request [Resources]                   NoTopic InTurn groups::describe_groups;
    ListGroups                   0-5   STRUCTS  Request [ResourcesOr(Describe)]       NoTopic InTurn groups::list_groups;
    SaslHandshake                0-1   STRUCTS  Free    [Nothing]                     NoTopic AtOnce sasl::sasl_handshake;
    ApiVersions                  0-5   STRUCTS  Free    [Nothing]                     NoTopic AtOnce api_versions;
    CreateTopics                 2-7   STRUCTS  Request [ResourcesOr(Create)]         Serves  InTurn topics::create_topics;
    DeleteTopics                 1-6   NAMED    Request [ResourcesOr(Delete)]         Serves  InTurn topics::delete_topics;
    DeleteRecords                0-2   PLACE    Request [Resources]                   Refuses InTurn offsets::delete_records;
    InitProducerId               0-5   STRUCTS  Request [Resources]                   NoTopic InTurn transactions::init_producer_id => init_producer_id;
    OffsetForLeaderEpoch         2-4   PLACE    Request [ResourcesOr(ClusterAction)]  Serves  InTurn offsets::offset_for_leader_epoch;
    AddPartitionsToTxn           0-5   BATCH    Request [Resources]                   Refuses InTurn transactions::add_partitions_to_txn => add_partitions;
    AddOffsetsToTxn              0-4   STRUCTS  Request [Resources]                   NoTopic InTurn transactions::add_offsets_to_txn => add_offsets;
    EndTxn                       0-5   STRUCTS  Request [Resources]                   NoTopic InTurn transactions::end_txn => end_txn;
    WriteTxnMarkers              1-2   STRUCTS  Request [ClusterEither(Alter, ClusterAction)] Refuses InTurn transactions::write_txn_markers;
    TxnOffsetCommit              0-6   STRUCTS  Request [Resources]                   Serves  InTurn transactions::txn_offset_commit => txn_offset_commit;
    DescribeAcls                 1-3   STRUCTS  Request [Cluster(Describe)]           NoTopic InTurn acls::describe_acls;
    CreateAcls                   1-3   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn acls::create_acls;
    DeleteAcls                   1-3   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn acls::delete_acls;
    DescribeConfigs              1-4   NAMED    Request [Resources]                   Serves  InTurn configs::describe_configs;
    AlterConfigs                 0-2   STRUCTS  Request [Resources]                   Serves  InTurn configs::alter_configs;
    AlterReplicaLogDirs          1-2   STRUCTS  Request [Cluster(Alter)]              Refuses InTurn replicas::alter_replica_log_dirs;
    DescribeLogDirs              1-5   STRUCTS  Request [Cluster(Describe)]           Refuses InTurn log_dirs::describe_log_dirs;
    SaslAuthenticate             0-2   STRUCTS  Free    [Nothing]                     NoTopic AtOnce sasl::sasl_authenticate;
    CreatePartitions             0-3   STRUCTS  Request [Resources]                   Refuses InTurn topics::create_partitions;
    CreateDelegationToken        1-3   STRUCTS  Request [Resources]                   NoTopic InTurn super::delegation::create;
    RenewDelegationToken         1-2   STRUCTS  Request [Login]                       NoTopic InTurn super::delegation::renew;
    ExpireDelegationToken        1-2   STRUCTS  Request [Login]                       NoTopic InTurn super::delegation::expire;
    DescribeDelegationToken      1-3   STRUCTS  Request [Resources]                   NoTopic InTurn super::delegation::describe;
    DeleteGroups                 0-3   STRUCTS  Request [Resources]                   NoTopic InTurn groups::delete_groups;
    ElectLeaders                 0-2   STRUCTS  Request [Cluster(Alter)]              Refuses InTurn replicas::elect_leaders;
    IncrementalAlterConfigs      0-1   STRUCTS  Request [Resources]                   Serves  InTurn configs::incremental_alter_configs;
    AlterPartitionReassignments  0-1   STRUCTS  Request [Cluster(Alter)]              Refuses InTurn replicas::alter_partition_reassignments;
    ListPartitionReassignments   0-0   STRUCTS  Request [Cluster(Describe)]           Refuses InTurn replicas::list_partition_reassignments;
    OffsetDelete                 0-0   STRUCTS  Request [Resources]                   Serves  InTurn group_offsets::offset_delete;
    DescribeClientQuotas         0-1   STRUCTS  Request [Cluster(DescribeConfigs)]    NoTopic InTurn quotas::describe_client_quotas;
    AlterClientQuotas            0-1   STRUCTS  Request [Cluster(AlterConfigs)]       NoTopic InTurn quotas::alter_client_quotas;
    DescribeUserScramCredentials 0-0   NAMED    Request [Cluster(Describe)]           NoTopic InTurn users::describe_users;
    AlterUserScramCredentials    0-0   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn users::alter_users;
    DescribeQuorum               0-2   STRUCTS  Request [Cluster(Describe)]           NoTopic InTurn quorum::describe_quorum;
    UpdateFeatures               0-2   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn features::update_features;
    DescribeCluster              0-2   STRUCTS  Request [Login]                       NoTopic InTurn cluster::describe_cluster;
    DescribeProducers            0-0   PLACE    Request [Resources]                   Refuses InTurn offsets::describe_producers;
    UnregisterBroker             0-0   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn cluster::unregister_broker;
    DescribeTransactions         0-0   STRUCTS  Request [Resources]                   NoTopic InTurn transactions::describe_transactions;
    ListTransactions             0-2   STRUCTS  Request [Resources]                   NoTopic InTurn transactions::list_transactions;
    ConsumerGroupHeartbeat       0-1   NAMED    Request [Resources]                   Serves  InTurn groups::consumer_group_heartbeat => consumer_heartbeat;
    ConsumerGroupDescribe        0-1   STRUCTS  Request [Resources]                   Serves  InTurn groups::consumer_group_describe;
    GetTelemetrySubscriptions    0-0   STRUCTS  Request [Login]                       NoTopic InTurn client_metrics::get_subscriptions;
    PushTelemetry                0-0   STRUCTS  Request [Login]                       NoTopic InTurn client_metrics::push;
    ListConfigResources          0-1   STRUCTS  Request [Cluster(DescribeConfigs)]    Serves  InTurn configs::list_config_resources;
    DescribeTopicPartitions      0-0   STRUCTS  Request [Resources]                   Serves  InTurn topic_partitions::describe_topic_partitions;
    ShareGroupHeartbeat          1-1   NAMED    Request [Resources]                   Refuses InTurn share_groups::heartbeat => share_heartbeat;
    ShareGroupDescribe           1-1   STRUCTS  Request [Resources]                   NoTopic InTurn share_groups::describe;
    ShareFetch                   1-2   READ     Reads   [Resources]                   Refuses Share  api::share_fetch::serve;
    ShareAcknowledge             1-2   READ     Request [Resources]                   Refuses Share  api::share_fetch::serve;
    AddRaftVoter                 0-1   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn quorum::add_raft_voter;
    RemoveRaftVoter              0-0   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn quorum::remove_raft_voter;
    StreamsGroupHeartbeat        0-1   STRUCTS  Request [Resources]                   Serves  InTurn super::streams_groups::heartbeat;
    StreamsGroupDescribe         0-1   STRUCTS  Request [Resources]                   Serves  InTurn super::streams_groups::describe;
    DescribeShareGroupOffsets    0-1   STRUCTS  Request [Resources]                   Refuses InTurn share_groups::describe_offsets;
    AlterShareGroupOffsets       0-0   MEMBER   Request [Resources]                   Refuses InTurn share_groups::alter_offsets;
    DeleteShareGroupOffsets      0-0   MEMBER   Request [Resources]                   Refuses InTurn share_groups::delete_offsets;
    LookupKey                    0-0   PLACE    Reads   [Resources]                   Filters InTurn keys::lookup_key;
    CheckLogin                   0-0   STRUCTS  Free    [Login]                       NoTopic InTurn services::check_login;
    CheckRights                  0-0   STRUCTS  Request [Resources]                   NoTopic InTurn services::check_rights;
    PayCall                      0-0   STRUCTS  Free    [Login]                       NoTopic InTurn services::pay_call;
    LogEvent                     0-0   STRUCTS  Free    [Login]                       NoTopic InTurn services::log_event;
    DescribeHealth               0-0   STRUCTS  Request [Cluster(Describe)]           NoTopic InTurn services::describe_health;
    DescribeDisks                0-0   STRUCTS  Request [Cluster(Describe)]           Refuses InTurn disks::describe_disks;
    DescribeTiers                0-0   STRUCTS  Request [Resources]                   Refuses InTurn offsets::tiers::describe_tiers;
    DescribeClients              0-0   STRUCTS  Request [Cluster(Describe)]           NoTopic InTurn client_metrics::describe_clients;
    AppendAt                     0-0   STRUCTS  Writes  [Resources]                   Refuses InTurn registry::append_at;
    CatchUp                      0-0   STRUCTS  Request [Cluster(Describe)]           NoTopic InTurn registry::catch_up;
    AuthorizeSubjects            0-0   NAMED    Request [Login]                       NoTopic InTurn registry::authorize_subjects;
    LogSubjectChange             0-0   STRUCTS  Request [Login]                       NoTopic InTurn registry::log_subject_change;
    FetchLatest                  0-0   PLACE    Reads   [Resources]                   Filters InTurn keys::fetch_latest;
    DescribeTenants              0-0   STRUCTS  Request [Cluster(Describe)]           NoTopic InTurn super::tenants::describe_tenants;
    AlterTenant                  0-0   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn super::tenants::alter_tenant;
    DeleteTenant                 0-0   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn super::tenants::delete_tenant;
    DescribeTenantUse            0-0   STRUCTS  Request [Cluster(Describe)]           NoTopic InTurn quotas::describe_tenant_use;
    DescribeMirrors              0-0   NAMED    Request [Cluster(Describe)]           Refuses InTurn super::mirrors::describe_mirrors;
    AlterMirrorLink              0-0   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn super::mirrors::alter_mirror_link;
    AlterMirrorTopic             0-0   NAMED    Request [Cluster(Alter)]              Refuses InTurn super::mirrors::alter_mirror_topic;
    MirrorAppend                 0-1   STRUCTS  Writes  [Cluster(Alter)]              Refuses InTurn super::mirrors::mirror_append;
    SettleMirror                 0-0   STRUCTS  Request [Cluster(Alter)]              Refuses InTurn super::mirrors::settle_mirror;
    TakeCut                      0-0   STRUCTS  Request [Resources]                   Refuses InTurn super::cuts::take_cut;
    PrepareRewind                0-0   STRUCTS  Request [Cluster(Alter)]              Refuses InTurn super::cuts::prepare_rewind;
    ExportCredentials            0-0   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn super::credentials::export_credentials;
    ImportCredentials            0-0   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn super::credentials::import_credentials;
    CallQueries                  0-0   STRUCTS  Request [Login]                       NoTopic InTurn queries::call_queries;
    AskService                   0-0   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn services::ask_service;
    ExportShareProgress          0-0   STRUCTS  Request [Resources]                   Refuses InTurn share_groups::export_progress;
    ImportShareProgress          0-0   MEMBER   Request [Resources]                   Refuses InTurn share_groups::import_progress;
    DescribeFormerReplicas       0-0   STRUCTS  Request [Cluster(Describe)]           NoTopic InTurn cluster::describe_former_replicas;
    AbandonBroker                0-0   STRUCTS  Request [Cluster(Alter)]              NoTopic InTurn cluster::abandon_broker;
};

/// All APIs that a node serves.
pub static APIS: ApiTable = ApiTable {
    rows: TABLE,
    unsupported_version: |cluster| {
        features::versions(ErrorCode::UnsupportedVersion, served("", false), cluster)
    },
};

/// The rows as `ApiVersions` lists them for a client library. Others than ours do not see our own
/// APIs, because they may size arrays by the highest key. Clients push metrics only if those APIs
/// are listed.
pub(crate) fn served(software: &str, asks_for_metrics: bool) -> Array<'static, ApiVersion> {
    let is_listed = |row: &&Row| match row.api {
        ApiKey::GetTelemetrySubscriptions | ApiKey::PushTelemetry => asks_for_metrics,
        api => !api.is_own() || software == OWN_SOFTWARE,
    };
    let keys = TABLE.iter().filter(is_listed).map(|row| ApiVersion {
        api_key: row.api as i16,
        min_version: row.first,
        max_version: row.last,
    });
    keys.collect()
}

/// The only handler that needs the table.
async fn api_versions(
    call: &Call,
    request: &ApiVersionsRequest<'_>,
) -> Result<ApiVersionsResponse<'static>, CloseReason> {
    let served = served(&request.client_software_name, call.config().clients.metrics);
    features::api_versions(call, request, served).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_served_can_be_read_and_written() {
        // Proves that each served version has a message table, that rows are sorted by key, and
        // that only Produce is listed below its first table.
        for row in TABLE {
            let info = row.api.info();
            let first = row.first;
            let last = row.last;
            assert!(first <= last && last <= info.last, "{} {last}", info.name);
            assert!(
                first >= info.first || row.api == ApiKey::Produce,
                "{} {first}",
                info.name
            );
        }
        assert!(TABLE.is_sorted_by(|left, right| left.api < right.api));
    }

    #[test]
    fn a_stranger_gets_only_what_is_answered_at_once() {
        // Proves what the login relies on, and that no other handler lacks the gate.
        for row in TABLE {
            match row.handler {
                Handler::AtOnce(_) => assert_eq!(row.needs, Nothing),
                Handler::InTurn(_) => assert_ne!(row.needs, Nothing),
                Handler::Produce | Handler::Fetch | Handler::Share => {
                    assert_eq!(row.needs, Resources);
                }
            }
        }
    }

    #[test]
    fn the_rows_of_records_name_the_functions_that_dispatch_calls() {
        // These rows hold no pointer to their function, so the test compares the two sources.
        let table = include_str!("table.rs");
        let dispatch = include_str!("../kafka/dispatch.rs");
        for row in TABLE {
            if matches!(row.handler, Handler::AtOnce(_) | Handler::InTurn(_)) {
                continue;
            }
            let line_start = format!("    {:?} ", row.api);
            let line = table.lines().find(|line| line.starts_with(&line_start));
            let (_, function) = line.unwrap().split_once(" api::").unwrap();
            let call = function.replace(';', "(");
            let arm_start = format!("{:?} =>", row.handler);
            let mut arms = dispatch.split("Handler::");
            let arm = arms.find(|arm| arm.starts_with(&arm_start)).unwrap();
            assert!(arm.contains(&call), "{:?}: no `{call}` in {arm}", row.api);
        }
    }

    #[test]
    fn versions_outside_a_row_are_refused() {
        // Proves the ends of a range, Produce's three unserved versions, and an unknown key.
        let takes = |api: ApiKey, version| APIS.row(api as i16).is_some_and(|row| row.has(version));
        for (api, version, expected) in [
            (ApiKey::Produce, 2, false),
            (ApiKey::Produce, 3, true),
            (ApiKey::DescribeLogDirs, 5, true),
            (ApiKey::DescribeLogDirs, 6, false),
            (ApiKey::DescribeLogDirs, 0, false),
            (ApiKey::ApiVersions, -1, false),
        ] {
            assert_eq!(takes(api, version), expected, "{api:?} {version}");
        }
        assert!(APIS.row(4).is_none());
        assert!(APIS.row(i16::MAX).is_none());
    }
}
