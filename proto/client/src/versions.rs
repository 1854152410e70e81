//! Which version of each request both sides know.

use std::collections::BTreeMap;

use streambus_proto::api::ApiKey;
use streambus_proto::messages::ApiVersionsResponse;

/// The feature that stands for the version of a cluster.
pub const VERSION_FEATURE: &str = "streambus.version";

/// The broker does not serve a request in any version that we know.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("no common version of API {api_key}: we know {ours:?}, the broker serves {theirs:?}")]
pub struct UnsupportedApi {
    /// The API's number.
    pub api_key: i16,
    /// Our versions.
    pub ours: (i16, i16),
    /// The broker's; `None` if it does not serve the API at all.
    pub theirs: Option<(i16, i16)>,
}

/// How a cluster handles transactions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum TransactionVersion {
    /// The producer adds partitions before it writes to them. Its epoch stays the same from one
    /// transaction to the next.
    #[default]
    V1,
    /// The broker adds partitions, and each end of a transaction brings a new epoch (KIP-890).
    V2,
}

/// The feature whose level is the version of transactions.
const TRANSACTION_FEATURE: &str = "transaction.version";

/// The last version of `TxnOffsetCommit` that has the names of topics.
const COMMIT_BY_NAME_UNTIL: i16 = 5;

/// What a broker said it serves. Belongs to a connection: two brokers of a cluster that is being
/// upgraded differ.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Versions {
    served: BTreeMap<i16, (i16, i16)>,
    transactions: TransactionVersion,
}

impl Versions {
    /// Reads them from the answer to `ApiVersions`. Ranges that are empty or negative are as good
    /// as absent.
    pub fn of(answer: &ApiVersionsResponse<'_>) -> Self {
        let served = answer
            .api_keys
            .iter()
            .filter(|range| (0..=range.max_version).contains(&range.min_version));
        let mut features = answer.finalized_features.iter();
        let has_v2 = features
            .any(|feature| feature.name == TRANSACTION_FEATURE && feature.max_version_level >= 2);
        Versions {
            served: served
                .map(|range| (range.api_key, (range.min_version, range.max_version)))
                .collect(),
            transactions: if has_v2 {
                TransactionVersion::V2
            } else {
                TransactionVersion::V1
            },
        }
    }

    /// How the cluster handles transactions.
    pub fn transactions(&self) -> TransactionVersion {
        self.transactions
    }

    /// The highest version that is in `ours` (least and greatest) and served by the broker.
    ///
    /// Programs fill `TxnOffsetCommit` with names alone. So it gets a version with topic ids only
    /// if `ours` has no other.
    ///
    /// # Errors
    /// [`UnsupportedApi`]: the request cannot be sent to this broker.
    pub fn choose(&self, api_key: i16, ours: (i16, i16)) -> Result<i16, UnsupportedApi> {
        let theirs = self.served.get(&api_key).copied();
        let last = if api_key == ApiKey::TxnOffsetCommit as i16 && ours.0 <= COMMIT_BY_NAME_UNTIL {
            ours.1.min(COMMIT_BY_NAME_UNTIL)
        } else {
            ours.1
        };
        let common = theirs.map(|(min, max)| (min.max(ours.0), max.min(last)));
        match common {
            Some((min, max)) if min <= max => Ok(max),
            _ => Err(UnsupportedApi {
                api_key,
                ours,
                theirs,
            }),
        }
    }
}

#[cfg(test)]
mod tests {
    use streambus_proto::messages::api_versions_response::{ApiVersion, FinalizedFeatureKey};

    use super::*;

    #[test]
    fn offsets_of_a_transaction_go_by_name_unless_the_program_asks_for_ids() {
        let api_key = ApiKey::TxnOffsetCommit as i16;
        let versions = Versions {
            served: [(api_key, (0, 6))].into(),
            ..Versions::default()
        };
        for (ours, chosen) in [((0, 6), 5), ((0, 4), 4), ((6, 6), 6)] {
            assert_eq!(versions.choose(api_key, ours), Ok(chosen));
        }
    }

    #[test]
    fn the_highest_common_version_is_chosen() {
        // Overlaps give their top; gaps, absent keys and senseless ranges give an error.
        let served = [(0, 0, 13), (1, 4, 11), (2, 7, 9), (3, 5, 2), (4, -3, -1)];
        let served = served.map(|(api_key, min_version, max_version)| ApiVersion {
            api_key,
            min_version,
            max_version,
        });
        let versions = Versions::of(&ApiVersionsResponse {
            api_keys: served.to_vec().into(),
            ..Default::default()
        });
        let table = [
            (0, (3, 12), Some(12)),
            (0, (3, 15), Some(13)),
            (1, (0, 4), Some(4)),
            (1, (0, 3), None),
            (2, (10, 11), None),
            (3, (0, 9), None),
            (4, (0, 9), None),
            (9, (0, 9), None),
        ];
        for (key, ours, expected) in table {
            assert_eq!(
                versions.choose(key, ours).ok(),
                expected,
                "API {key} {ours:?}"
            );
        }
    }

    #[test]
    fn the_version_of_transactions_is_a_feature() {
        // Brokers that do not name the feature have the first version.
        let table = [
            ("transaction.version", 2, TransactionVersion::V2),
            ("transaction.version", 1, TransactionVersion::V1),
            ("group.version", 2, TransactionVersion::V1),
        ];
        for (name, level, expected) in table {
            let feature = FinalizedFeatureKey {
                name: name.into(),
                max_version_level: level,
                min_version_level: 0,
            };
            let versions = Versions::of(&ApiVersionsResponse {
                finalized_features: vec![feature].into(),
                ..Default::default()
            });
            assert_eq!(versions.transactions(), expected, "{name} {level}");
        }
    }
}
