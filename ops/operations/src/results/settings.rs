//! The settings of the cluster, a node, a topic or a group.

use serde::Serialize;
use streambus_client::blocking::ConfigEntry;
use utoipa::ToSchema;

use crate::settings::set_by;

/// A setting with its value, and where that comes from.
#[derive(Serialize, ToSchema)]
pub struct Setting {
    /// Kafka's name.
    pub name: String,
    /// Null if it has none, or is a secret.
    value: Option<String>,
    /// For a topic, the value that it has without one of its own.
    pub default: Option<String>,
    /// `topic`, `group`, `node`, `cluster`, `file` or `default`.
    source: &'static str,
    /// Whether a change needs a restart.
    read_only: bool,
    sensitive: bool,
    documentation: Option<String>,
}

impl Setting {
    /// The result for what an operation has found, without a `default`.
    pub fn of(entry: ConfigEntry) -> Setting {
        Setting {
            source: set_by(&entry),
            name: entry.name,
            value: entry.value,
            default: None,
            read_only: entry.read_only,
            sensitive: entry.is_sensitive,
            documentation: entry.documentation,
        }
    }
}
