//! Why a setting from a client is refused.

use crate::table;

/// Why a setting of a topic, a group or a broker is refused. The messages are Kafka's.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SettingError {
    /// No setting has this name.
    #[error("Unknown {owner} config name: {}{}", name.escape_default(), question(meant.as_deref()))]
    Unknown {
        /// `topic`, `group` or `broker`.
        owner: &'static str,
        /// The given name.
        name: String,
        /// A similar name that exists.
        meant: Option<String>,
    },
    /// This setting can't change while the broker runs.
    #[error("{}", table::fixed(&[.0.as_str()]))]
    Fixed(String),
    /// The setting does not take this value.
    #[error("Invalid value {value} for configuration {name}: {reason}")]
    Value {
        /// The setting.
        name: String,
        /// The given value.
        value: String,
        /// Which values it takes.
        reason: String,
    },
    /// The value contradicts another setting. This sentence names both.
    #[error("{0}")]
    Conflict(String),
}

fn question(meant: Option<&str>) -> String {
    meant.map_or_default(|near| format!("; did you mean {near}?"))
}
