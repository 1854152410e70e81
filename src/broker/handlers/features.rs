//! `ApiVersions` and `UpdateFeatures`: what the broker supports.
//!
//! A finalized feature tells clients which protocol to use: `transaction.version` 2 makes producers
//! omit `AddPartitionsToTxn`, and `group.version` 1 lets consumers use KIP-848. These cannot be
//! turned off. Only `streambus.version`, the version of the cluster, can be raised.

use streambus_broker_kafka::call::{Call, ClusterFacts};
use streambus_broker_kafka::close_reason::CloseReason;
use streambus_broker_kafka::host::Host;
use streambus_metadata::{Command, Refusal};
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::BrokerId;
use streambus_proto::messages::api_versions_response::{
    ApiVersion, ApiVersionsResponse, FinalizedFeatureKey, SupportedFeatureKey,
};
use streambus_proto::messages::update_features_request::FeatureUpdateKey;
use streambus_proto::messages::update_features_response::UpdateFeaturesResponse;
use streambus_proto::messages::{ApiVersionsRequest, UpdateFeaturesRequest};
use streambus_proto::wire::Array;

use super::admin::shown;
use super::topics::code_and_message;

/// The features and their versions.
const FEATURES: [(&str, i16); 2] = [("group.version", 1), ("transaction.version", 2)];

/// The feature of share groups. Level 2 has dead letters. Scripts turn share groups on by an
/// upgrade to level 1, so that succeeds too.
const SHARE_FEATURE: (&str, i16) = ("share.version", 2);

/// The feature of streams groups.
const STREAMS_FEATURE: (&str, i16) = ("streams.version", 1);

/// The feature for the version of the cluster.
const CLUSTER_VERSION: &str = "streambus.version";

/// The first version in which a client names its library.
const NAMED_FROM: i16 = 3;

/// `ApiVersions`.
pub(crate) async fn api_versions(
    call: &Call<impl Host>,
    request: &ApiVersionsRequest<'_>,
    served: Array<'static, ApiVersion>,
) -> Result<ApiVersionsResponse<'static>, CloseReason> {
    if call.version >= NAMED_FROM {
        let name = &request.client_software_name;
        let version = &request.client_software_version;
        let code = if is_software_name(name) && is_software_name(version) {
            call.cluster(|cluster| check_destination(request, cluster))
        } else {
            ErrorCode::InvalidRequest
        };
        if code == ErrorCode::RebootstrapRequired {
            tracing::warn!(
                client = %call.conn,
                cluster_id = %shown(request.cluster_id.as_deref().unwrap_or_default()),
                broker = request.node_id,
                "a client meant another cluster or node, and must bootstrap again; if that goes on, check the advertised addresses"
            );
        }
        if code != ErrorCode::None {
            return Ok(ApiVersionsResponse {
                error_code: code.into(),
                ..ApiVersionsResponse::default()
            });
        }
        call.conn.set_software(name, version);
    }
    Ok(call.cluster(|cluster| versions(ErrorCode::None, served, cluster)))
}

/// Sends a client back to its bootstrap servers if its address now leads to another cluster or node
/// (KIP-1242). Any core stands for its node: the metadata from there corrects the client.
fn check_destination(request: &ApiVersionsRequest<'_>, cluster: ClusterFacts<'_>) -> ErrorCode {
    let is_here = |broker| cluster.routing().is_here(BrokerId(broker));
    match (request.cluster_id.as_deref(), request.node_id) {
        (None, -1) => ErrorCode::None,
        (None, _) | (_, -1) => ErrorCode::InvalidRequest,
        (Some(id), broker) if id == cluster.cluster_id() && is_here(broker) => ErrorCode::None,
        _ => ErrorCode::RebootstrapRequired,
    }
}

/// Letters and digits, with `-` and `.` allowed in between (KIP-511).
fn is_software_name(name: &str) -> bool {
    let ends = [name.chars().next(), name.chars().next_back()];
    ends.iter()
        .all(|end| end.is_some_and(|end| end.is_ascii_alphanumeric()))
        && name
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || matches!(c, '-' | '.'))
}

/// The served versions, with an error if the client's version of `ApiVersions` is not served.
pub(crate) fn versions(
    code: ErrorCode,
    served: Array<'static, ApiVersion>,
    cluster: ClusterFacts<'_>,
) -> ApiVersionsResponse<'static> {
    let own = cluster
        .registration(cluster.node())
        .map_or_default(|own| own.versions);
    // Each feature with its oldest, its finalized and its newest version.
    let mut features = FEATURES
        .map(|(name, version)| (name, [version; 3]))
        .to_vec();
    features.push((SHARE_FEATURE.0, [1, SHARE_FEATURE.1, SHARE_FEATURE.1]));
    features.push((STREAMS_FEATURE.0, [STREAMS_FEATURE.1; 3]));
    features.push((
        CLUSTER_VERSION,
        [own.oldest, cluster.version(), own.newest].map(i16::from),
    ));
    ApiVersionsResponse {
        error_code: code.into(),
        api_keys: served,
        supported_features: { features.iter() }
            .map(|(name, [oldest, _, newest])| SupportedFeatureKey {
                name: (*name).into(),
                // Not 0, although other features start there: Java clients before 4.0 close the
                // connection if they read 0 (KAFKA-17492).
                min_version: *oldest,
                max_version: *newest,
            })
            .collect(),
        // Clients keep the features with the highest epoch.
        finalized_features_epoch: i64::try_from(cluster.index().0).unwrap_or(i64::MAX),
        finalized_features: { features.iter() }
            .map(|(name, [_, version, _])| FinalizedFeatureKey {
                name: (*name).into(),
                max_version_level: *version,
                min_version_level: *version,
            })
            .collect(),
        ..ApiVersionsResponse::default()
    }
}

/// `UpdateFeatures`. As in Kafka, one refused update refuses all.
pub(crate) async fn update_features(
    call: &Call<impl Host>,
    request: &UpdateFeaturesRequest<'_>,
) -> Result<UpdateFeaturesResponse<'static>, CloseReason> {
    let (error_code, error_message) = code_and_message(update(call, request).await);
    Ok(UpdateFeaturesResponse {
        error_code,
        error_message: error_message.map(Into::into),
        ..UpdateFeaturesResponse::default()
    })
}

async fn update(
    call: &Call<impl Host>,
    request: &UpdateFeaturesRequest<'_>,
) -> Result<(), Refusal> {
    let mut command = None;
    for update in &request.feature_updates {
        let is_upgrade = update.upgrade_type == 1 && !update.allow_downgrade;
        match (&*update.feature, u8::try_from(update.max_version_level)) {
            (CLUSTER_VERSION, Ok(version)) => command = Some(Command::FinalizeVersion { version }),
            (name, _) if FEATURES.contains(&(name, update.max_version_level)) => {}
            (name, Ok(level @ (1 | 2)))
                if name == SHARE_FEATURE.0 && (level == 2 || is_upgrade) => {}
            (name, _) if (name, update.max_version_level) == STREAMS_FEATURE => {}
            _ => return Err(refused(&update, call.version)),
        }
    }
    match command {
        Some(command) if request.validate_only => call.dry_run(&command).map(drop),
        Some(command) => call.submit(command).await.map(drop),
        None => Ok(()),
    }
}

/// Why an update fails, in Kafka's words.
fn refused(update: &FeatureUpdateKey<'_>, version: i16) -> Refusal {
    /// Upgrade, safe downgrade and unsafe downgrade, by Kafka's numbers. Version 0 has no such
    /// field.
    const UPGRADE_TYPES: std::ops::RangeInclusive<i8> = 1..=3;
    let feature = shown(&update.feature);
    let level = update.max_version_level;
    let why = if version > 0 && !UPGRADE_TYPES.contains(&update.upgrade_type) {
        "The controller does not support the given upgrade type.".to_owned()
    } else if level < 0 {
        "A feature version cannot be less than 0.".to_owned()
    } else if FEATURES
        .iter()
        .chain([&SHARE_FEATURE, &STREAMS_FEATURE])
        .any(|(name, has)| *name == &*update.feature && level < *has)
    {
        "This broker can't switch the feature off.".to_owned()
    } else if level == 0 {
        format!("Feature {feature} not found.")
    } else {
        "This broker does not support this feature.".to_owned()
    };
    let message = format!(
        "The update failed for all features since the following feature had an error: Invalid update \
         version {level} for feature {feature}. {why}"
    );
    Refusal::new(ErrorCode::InvalidUpdateVersion, message)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::table::{TABLE, served};
    use streambus_broker_kafka::testing::{TestHost, answered, conn};

    #[test]
    fn what_is_served_is_promised() {
        // Proves that each supported feature is finalized, and that a request of an unsupported
        // version still gets the list of supported versions.
        for code in [ErrorCode::None, ErrorCode::UnsupportedVersion] {
            let image = streambus_broker_shard::testing::view();
            let conn = conn();
            let answer = versions(
                code,
                served("", true),
                ClusterFacts::new(&image, &conn.view),
            );
            assert_eq!(answer.error_code, i16::from(code));
            let of_kafka = TABLE.iter().filter(|row| !row.api.is_own());
            assert_eq!(answer.api_keys.len(), of_kafka.count());
            assert_eq!(served("streambus-client", true).len(), TABLE.len());
            let finalized = answer.finalized_features.iter();
            let finalized: Vec<_> = finalized
                .map(|feature| (feature.name.into_owned(), feature.max_version_level))
                .collect();
            assert_eq!(
                finalized,
                [
                    FEATURES[0],
                    FEATURES[1],
                    SHARE_FEATURE,
                    STREAMS_FEATURE,
                    (CLUSTER_VERSION, 5)
                ]
                .map(|(name, version)| (name.to_owned(), version))
            );
            let mut supported = answer.supported_features.iter();
            assert!(supported.all(|feature| feature.min_version > 0));
            assert_eq!(answer.finalized_features_epoch, 3);
        }
    }

    #[test]
    fn a_client_library_has_a_name() {
        // Proves that Kafka's rule for software names applies from version 3 on, and that a valid
        // name is kept.
        let host = TestHost::new(&[]);
        for (name, version, code) in [
            ("apache-kafka-java", 3, 0),
            ("a", 4, 0),
            ("1.2", 3, 0),
            ("", 3, 42),
            ("-a", 3, 42),
            ("a.", 4, 42),
            ("a b", 3, 42),
            ("ü", 3, 42),
            ("", 2, 0),
        ] {
            let request = ApiVersionsRequest {
                client_software_name: name.into(),
                client_software_version: "4.0.1".into(),
                ..ApiVersionsRequest::default()
            };
            let call = host.call(version);
            let answer = answered(api_versions(&call, &request, served(name, true)));
            assert_eq!(answer.error_code, code, "{name} in version {version}");
            let kept = call.conn.to_string().ends_with(&format!(" {name} 4.0.1"));
            assert_eq!(kept, code == 0 && version >= 3, "{name}");
        }
    }

    #[test]
    fn a_client_that_means_another_cluster_or_node_must_bootstrap_again() {
        let host = TestHost::new(&[]);
        let call = host.call(5);
        let own = call.cluster(|cluster| cluster.cluster_id().to_owned());
        let [first, second] =
            [0, 1].map(|lane| call.cluster(|it| it.routing().broker_of(it.node(), lane).0));
        for (cluster_id, node_id, code) in [
            (None, -1, ErrorCode::None),
            (Some(&*own), first, ErrorCode::None),
            (Some(&*own), second, ErrorCode::None),
            (Some(&*own), first + 999, ErrorCode::RebootstrapRequired),
            (Some("other"), first, ErrorCode::RebootstrapRequired),
            (Some(&*own), -1, ErrorCode::InvalidRequest),
            (None, first, ErrorCode::InvalidRequest),
        ] {
            let request = ApiVersionsRequest {
                client_software_name: "a".into(),
                client_software_version: "1".into(),
                cluster_id: cluster_id.map(Into::into),
                node_id,
            };
            let answer = answered(api_versions(&call, &request, served("a", true)));
            assert_eq!(answer.error_code, code.code(), "{request:?}");
        }
    }

    #[test]
    fn dead_letters_cannot_be_turned_off() {
        let update = FeatureUpdateKey {
            feature: SHARE_FEATURE.0.into(),
            max_version_level: 1,
            upgrade_type: 2,
            ..FeatureUpdateKey::default()
        };
        let request = UpdateFeaturesRequest {
            feature_updates: vec![update].into(),
            ..UpdateFeaturesRequest::default()
        };
        let answer = answered(update_features(&TestHost::new(&[]).call(2), &request));
        assert_eq!(answer.error_code, ErrorCode::InvalidUpdateVersion.code());
    }

    #[test]
    fn updates_fail_with_the_reason() {
        // Proves each of Kafka's sentences, and that no update at all is no error.
        let host = TestHost::new(&[]);
        let answer = |updates: Vec<(i16, i8)>, version| {
            let updates = updates
                .into_iter()
                .map(|(max_version_level, upgrade_type)| FeatureUpdateKey {
                    feature: "kraft.version".into(),
                    max_version_level,
                    upgrade_type,
                    ..FeatureUpdateKey::default()
                });
            let request = UpdateFeaturesRequest {
                feature_updates: updates.collect(),
                ..UpdateFeaturesRequest::default()
            };
            let answer = answered(update_features(&host.call(version), &request));
            let message = answer.error_message.map(std::borrow::Cow::into_owned);
            (answer.error_code, message.unwrap_or_default())
        };
        assert_eq!(answer(vec![], 2), (0, String::new()));
        for (update, version, part) in [
            ((2, 1), 2, "kraft.version. This broker does not support"),
            ((0, 1), 1, "Feature kraft.version not found."),
            ((-1, 1), 1, "cannot be less than 0"),
            ((2, 7), 1, "does not support the given upgrade type"),
            ((2, 7), 0, "This broker does not support"),
        ] {
            let (code, message) = answer(vec![update], version);
            assert_eq!(code, 95, "{update:?}");
            assert!(message.contains(part), "{message}");
        }
    }
}
