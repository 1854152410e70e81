//! Settings for the metrics that clients push (KIP-714): those of a node, and of a subscription.

use crate::section::section;
use crate::value::Bound::{Any, Between};
use crate::value::{Bound, Kind, suggestion};
use crate::{Effect::Tested, Preset, Scope::File, Scope::Node, Setting, SettingError};

section! {
    /// The metrics that clients push.
    pub struct ClientsConfig in "clients" {
        /// Whether clients are asked for their metrics. A subscription says which clients, and
        /// which metrics.
        metrics: bool = false, Any, File, Tested("the_apis_are_announced_only_on_request");
        /// The largest push of a client.
        push_bytes_max: usize = 1 << 20, Between(1, 4 << 20), Node(&["telemetry.max.bytes"]),
            Tested("bad_pushes_get_kafkas_errors");
    }
}

/// The time between two pushes.
pub const INTERVAL: &str = "interval.ms";
/// The patterns that a client must match.
pub const MATCH: &str = "match";
/// The prefixes of the metrics' names.
pub const METRICS: &str = "metrics";

/// The settings of a subscription, with their names. No broker setting is their default, so they
/// are not in the table of all settings.
pub static OF_SUBSCRIPTION: [(&str, Setting); 3] = [
    (
        INTERVAL,
        row(
            Kind::Int,
            Between(100, 3_600_000),
            "300000",
            "The time between two pushes. A client pushes at least every five minutes.",
        ),
    ),
    (
        MATCH,
        row(
            Kind::List,
            Any,
            "",
            "Items such as client_id=PATTERN, all of which a client must match.",
        ),
    ),
    (
        METRICS,
        row(
            Kind::List,
            Any,
            "",
            "The prefixes of the metrics' names, or * for all.",
        ),
    ),
];

const fn row(
    kind: Kind,
    bound: Bound,
    default: &'static str,
    description: &'static str,
) -> Setting {
    Setting {
        file: None,
        scope: File,
        kind,
        bound,
        preset: Preset::Text(default),
        effect: Tested("subscriptions_choose_clients_and_metrics"),
        description,
    }
}

/// Finds the setting of a subscription with a name from a client.
///
/// # Errors
/// If it is unknown, with a suggestion.
pub fn known(name: &str) -> Result<&'static Setting, SettingError> {
    let found = OF_SUBSCRIPTION.iter().find(|(known, _)| *known == name);
    let unknown = || SettingError::Unknown {
        owner: "client metrics",
        name: name.to_owned(),
        meant: suggestion(name, [INTERVAL, MATCH, METRICS].into_iter()).map(String::from),
    };
    found.map(|(_, setting)| setting).ok_or_else(unknown)
}
