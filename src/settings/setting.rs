//! What a row of the tables contains.

use std::borrow::Cow;

use crate::SettingError;
use crate::units::Unit;
use crate::value::{Bound, Kind, check_value};

/// One setting.
#[derive(Debug)]
pub struct Setting {
    /// Its place in `streambus.toml`. `None` if only Kafka's tools know it.
    pub file: Option<FileKey>,
    /// Who can set it, and Kafka's names for it.
    pub scope: Scope,
    /// Its type, in Kafka's terms.
    pub kind: Kind,
    /// The allowed values.
    pub bound: Bound,
    /// The default.
    pub preset: Preset,
    /// Whether it has an effect, and which test shows it.
    pub effect: Effect,
    /// What it does, in one line or several.
    pub description: &'static str,
}

/// A place in `streambus.toml`.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub struct FileKey {
    /// The section, such as `storage`. Each listener has its own section below `listeners`.
    pub section: &'static str,
    /// The key in the section.
    pub key: &'static str,
}

/// Who can set a setting.
///
/// The lists are names of Kafka's broker settings. The first one is the setting's own name. If it
/// has no value, Kafka looks at the others in order.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Scope {
    /// A node, only in its file. Kafka has no name for it.
    File,
    /// A node, in its file. Kafka's tools can read the value but not change it.
    Node(&'static [&'static str]),
    /// The cluster or one node, in the file or while the broker runs.
    Cluster(&'static [&'static str]),
    /// A topic, by the first name. The broker settings are the default for all topics.
    Topic(&'static str, &'static [&'static str]),
    /// A consumer group, by the first name. The broker settings are the default for all groups.
    Group(&'static str, &'static [&'static str]),
}

/// The default of a setting.
#[derive(Copy, Clone, Debug)]
pub enum Preset {
    /// No default.
    Unset,
    /// This text.
    Text(&'static str),
    /// The default of the row's field.
    Field(fn() -> Option<String>),
}

/// Whether a setting has an effect.
#[derive(Copy, Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It has the described effect. This test shows it.
    Tested(&'static str),
    /// It has no effect, for this reason. If it can be changed, the value is stored and shown.
    Absent(&'static str),
}

impl Setting {
    /// The name for a value of a single topic or group.
    pub fn own_name(&self) -> Option<&'static str> {
        match self.scope {
            Scope::Topic(name, _) | Scope::Group(name, _) => Some(name),
            Scope::File | Scope::Node(_) | Scope::Cluster(_) => None,
        }
    }

    /// The names of Kafka's broker settings that can set it. The first one with a value wins.
    pub fn broker_names(&self) -> &'static [&'static str] {
        match self.scope {
            Scope::File => &[],
            Scope::Node(names)
            | Scope::Cluster(names)
            | Scope::Topic(_, names)
            | Scope::Group(_, names) => names,
        }
    }

    /// Its name among Kafka's broker settings.
    pub fn broker_name(&self) -> Option<&'static str> {
        self.broker_names().first().copied()
    }

    /// Whether it can change while the broker runs.
    pub fn changes_while_running(&self) -> bool {
        !matches!(self.scope, Scope::File | Scope::Node(_))
    }

    /// The default as text.
    pub fn default_text(&self) -> Option<Cow<'static, str>> {
        match self.preset {
            Preset::Unset => None,
            Preset::Text(text) => Some(Cow::Borrowed(text)),
            Preset::Field(text) => text().map(Cow::Owned),
        }
    }

    /// The default that a broker shows. `None` if other broker settings can replace it.
    pub fn broker_default(&self) -> Option<Cow<'static, str>> {
        match self.broker_names() {
            [_] => self.default_text(),
            _ => None,
        }
    }

    /// The description for Kafka's tools. Says if the setting has no effect.
    pub fn documentation(&self) -> String {
        let description = self
            .description
            .lines()
            .map(str::trim)
            .collect::<Vec<_>>()
            .join(" ");
        let Effect::Absent(reason) = self.effect else {
            return description;
        };
        let kept = if self.changes_while_running() {
            "Kept and shown, no effect"
        } else {
            "No effect"
        };
        format!("{kept}: {reason}. {description}")
            .trim_end()
            .to_owned()
    }

    /// The description for Kafka's tools, as a broker setting.
    pub fn broker_documentation(&self) -> String {
        let (owner, name) = match self.scope {
            Scope::Topic(name, _) => ("topic", name),
            Scope::Group(name, _) => ("group", name),
            Scope::File | Scope::Node(_) | Scope::Cluster(_) => return self.documentation(),
        };
        let what = format!("The default of the {owner} setting {name}.");
        match self.effect {
            Effect::Absent(_) => format!("{} {what}", self.documentation()),
            Effect::Tested(_) => what,
        }
    }

    /// Checks a value that a client sets under `name`.
    ///
    /// # Errors
    /// Kafka's sentence about the problem.
    pub fn check(&self, name: &str, value: &str) -> Result<(), SettingError> {
        let value = value.trim();
        check_value(self.kind, self.bound, value).map_err(|why| {
            let is_number = value.parse::<i128>().is_ok();
            let unit = Unit::of(name).filter(|_| self.kind.is_whole_number() && !is_number);
            let hint = unit.map(|unit| format!(", or {}", unit.example()));
            let hint = hint.unwrap_or_default();
            SettingError::Value {
                name: name.to_owned(),
                value: value.to_owned(),
                reason: format!("{why}{hint}"),
            }
        })
    }

    /// Whether the settings file may give it this value.
    pub fn accepts(&self, value: &str) -> bool {
        check_value(self.kind, self.bound, value).is_ok()
    }

    /// The allowed values, as a noun phrase for an error.
    pub fn wanted(&self) -> String {
        let noun = match (self.kind, self.bound) {
            (_, Bound::OneOf(_) | Bound::BooleanOr(_)) => "",
            (Kind::Boolean, _) => "true or false",
            (Kind::Int | Kind::Short | Kind::Long, _) => "a whole number",
            (Kind::Double, _) => "a number",
            (Kind::String | Kind::Class | Kind::Password, _) => "a text",
            (Kind::List, _) => "a list with commas",
        };
        let bound = self.bound.words(self.kind);
        let wanted = format!("{noun} {bound}").trim().to_owned();
        match self.file.and_then(|file| Unit::of(file.key)) {
            Some(unit) => format!("{wanted}; it may be written as {}", unit.example()),
            None => wanted,
        }
    }
}
