//! Changes of settings: all at once (`AlterConfigs`) or one by one (`IncrementalAlterConfigs`).

use std::collections::BTreeSet;

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::error_code::ErrorCode;
use streambus_settings::layers::ConfigMap;
use streambus_settings::value::{Kind, list_items};
use streambus_settings::{SettingError, units};

use super::command::Refusal;

/// The longest value, as in Kafka. Older versions of `DescribeConfigs` cannot hold a longer one.
const VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// A change of settings.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum Alteration {
    /// Replace all settings by these.
    Replace(Vec<(String, Option<String>)>),
    /// Apply these changes, and keep all other settings.
    Edit(Vec<ConfigEdit>),
}

impl Alteration {
    /// The value that the alteration gives to a setting.
    pub fn value_of(&self, name: &str) -> Option<&str> {
        match self {
            Alteration::Replace(pairs) => pairs.iter().find(|pair| pair.0 == name)?.1.as_deref(),
            Alteration::Edit(edits) => {
                let edit = edits
                    .iter()
                    .find(|edit| edit.name == name && edit.op != ConfigOp::Delete);
                edit?.value.as_deref()
            }
        }
    }

    /// Whether the alteration leaves a setting without a value, whatever it had before.
    pub fn removes(&self, name: &str) -> bool {
        match self {
            Alteration::Replace(pairs) => pairs.iter().all(|pair| pair.0 != name),
            Alteration::Edit(edits) => {
                let mut edits = edits.iter();
                edits.any(|edit| edit.name == name && edit.op == ConfigOp::Delete)
            }
        }
    }

    /// Changes the alteration, so that it gives this value to a setting.
    pub fn set(&mut self, name: &str, value: &str) {
        let name = name.to_owned();
        let value = Some(value.to_owned());
        match self {
            Alteration::Replace(pairs) => {
                pairs.retain(|pair| pair.0 != name);
                pairs.push((name, value));
            }
            Alteration::Edit(edits) => {
                edits.retain(|edit| edit.name != name);
                let op = ConfigOp::Set;
                edits.push(ConfigEdit { name, op, value });
            }
        }
    }

    /// The names of all settings that get a value.
    pub(super) fn names_with_values(&self) -> Box<dyn Iterator<Item = &str> + '_> {
        match self {
            Alteration::Replace(pairs) => Box::new(pairs.iter().map(|(name, _)| name.as_str())),
            Alteration::Edit(edits) => {
                let given = edits.iter().filter(|edit| edit.op != ConfigOp::Delete);
                Box::new(given.map(|edit| edit.name.as_str()))
            }
        }
    }
}

/// A change of one setting.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct ConfigEdit {
    /// The setting's name.
    pub name: String,
    /// The operation.
    pub op: ConfigOp,
    /// The value. Only `Delete` has none.
    pub value: Option<String>,
}

/// An operation on a setting, with Kafka's number.
#[derive(Copy, Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum ConfigOp {
    /// Set the value.
    Set = 0,
    /// Remove the value, so that the default is used.
    Delete = 1,
    /// Add items to a list.
    Append = 2,
    /// Remove items from a list.
    Subtract = 3,
}

impl ConfigOp {
    /// The operation with this number.
    pub fn of(code: i8) -> Option<ConfigOp> {
        match code {
            0 => Some(ConfigOp::Set),
            1 => Some(ConfigOp::Delete),
            2 => Some(ConfigOp::Append),
            3 => Some(ConfigOp::Subtract),
            _ => None,
        }
    }

    fn word(self) -> &'static str {
        match self {
            ConfigOp::Set => "SET",
            ConfigOp::Delete => "DELETE",
            ConfigOp::Append => "APPEND",
            ConfigOp::Subtract => "SUBTRACT",
        }
    }
}

/// The rules for the settings of topics, groups or brokers.
pub(super) struct Rules<'a> {
    /// The word for messages: "topic", "group" or "broker".
    pub(super) noun: &'static str,
    /// The type of a setting, or why there is no such setting.
    pub(super) kind: &'a dyn Fn(&str) -> Result<Kind, SettingError>,
    /// Checks a value, and says what is wrong with it.
    pub(super) check: &'a dyn Fn(&str, &str) -> Result<(), SettingError>,
    /// The current value of a setting. `Append` and `Subtract` start from that value.
    pub(super) current: &'a dyn Fn(&str) -> String,
}

/// The settings after a change.
///
/// # Errors
/// `INVALID_CONFIG` for an invalid setting or value, `INVALID_REQUEST` for a meaningless change.
pub(super) fn altered(
    before: &ConfigMap,
    alteration: &Alteration,
    rules: &Rules<'_>,
) -> Result<ConfigMap, Refusal> {
    match alteration {
        Alteration::Replace(pairs) => replaced(pairs, rules),
        Alteration::Edit(edits) => edited(before, edits, rules),
    }
}

/// The settings in a list of pairs. Refuses repeated names and missing values.
pub(super) fn replaced(
    pairs: &[(String, Option<String>)],
    rules: &Rules<'_>,
) -> Result<ConfigMap, Refusal> {
    let mut after = ConfigMap::new();
    for (name, value) in pairs {
        let value = required_value(name, value.as_ref(), rules)?;
        let value = checked(name, value, rules)?;
        if after.insert(name.clone(), value).is_some() {
            return Err(duplicate(name));
        }
    }
    Ok(after)
}

fn edited(
    before: &ConfigMap,
    edits: &[ConfigEdit],
    rules: &Rules<'_>,
) -> Result<ConfigMap, Refusal> {
    let mut after = before.clone();
    let mut seen = BTreeSet::new();
    for edit in edits {
        let name = &edit.name;
        if !seen.insert(name) {
            return Err(duplicate(name));
        }
        let kind = (rules.kind)(name)?;
        let value = match edit.op {
            ConfigOp::Delete => {
                after.remove(name);
                continue;
            }
            ConfigOp::Set => required_value(name, edit.value.as_ref(), rules)?.clone(),
            ConfigOp::Append | ConfigOp::Subtract => {
                if kind != Kind::List {
                    return Err(invalid(format!(
                        "Can't {} to key {name} because its type is not LIST.",
                        edit.op.word()
                    )));
                }
                let items = required_value(name, edit.value.as_ref(), rules)?;
                let current = after
                    .get(name)
                    .cloned()
                    .unwrap_or_else(|| (rules.current)(name));
                changed_list(&current, items, edit.op)
            }
        };
        after.insert(name.clone(), checked(name, &value, rules)?);
    }
    Ok(after)
}

fn changed_list(current: &str, items: &str, op: ConfigOp) -> String {
    let mut list = list_items(current);
    let items = list_items(items);
    if op == ConfigOp::Append {
        let mut seen: BTreeSet<&str> = list.iter().copied().collect();
        for item in items {
            if seen.insert(item) {
                list.push(item);
            }
        }
    } else {
        let removed: BTreeSet<&str> = items.into_iter().collect();
        list.retain(|item| !removed.contains(item));
    }
    list.join(",")
}

/// Checks a value, and returns it as it is stored: without a unit.
fn checked(name: &str, value: &str, rules: &Rules<'_>) -> Result<String, Refusal> {
    if value.len() > VALUE_BYTES_MAX {
        return Err(invalid(format!(
            "The configuration value cannot be added because it exceeds the maximum value size of {VALUE_BYTES_MAX} bytes."
        )));
    }
    let value = units::plain(name, (rules.kind)(name)?, value);
    (rules.check)(name, &value)?;
    Ok(value)
}

fn required_value<'a>(
    name: &str,
    value: Option<&'a String>,
    rules: &Rules<'_>,
) -> Result<&'a String, Refusal> {
    value.ok_or_else(|| {
        let noun = rules.noun;
        invalid(format!(
            "Null value not supported for {noun} configs: {}",
            name.escape_default()
        ))
    })
}

impl From<SettingError> for Refusal {
    fn from(error: SettingError) -> Refusal {
        invalid(error.to_string())
    }
}

fn invalid(message: String) -> Refusal {
    Refusal::new(ErrorCode::InvalidConfig, message)
}

fn duplicate(name: &str) -> Refusal {
    let shown = name.escape_default();
    let message = format!("Error due to duplicate config keys: {shown} stands more than once");
    Refusal::new(ErrorCode::InvalidRequest, message)
}
