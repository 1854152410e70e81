//! The three places settings come from, brought to one form: a dotted path, a raw value, an origin.

use std::fmt::Display;

use streambus_settings::units::{self, Unit};
use streambus_settings::value::Kind;
use toml::{
    Spanned,
    de::{DeTable, DeValue},
};

use super::{ConfigError, variables};

/// The variable with defaults from the chart or the operator, as words `SECTION.KEY=VALUE`. These
/// may run the image of an earlier release, which would refuse a new setting from any other source.
const POD_DEFAULTS: &str = "POD_DEFAULTS";

/// Everything that settings are read from. The caller does the reading: this module does no I/O.
#[derive(Clone, Debug, Default)]
pub struct Sources {
    /// The settings file, where there is one.
    pub file: Option<SettingsFile>,
    /// The process's environment: names and values.
    pub variables: Vec<(String, String)>,
    /// Settings given as flags, in their order on the command line.
    pub flags: Vec<FlagSetting>,
}

/// A settings file.
#[derive(Clone, Debug)]
pub struct SettingsFile {
    /// Its path as the user knows it.
    pub path: String,
    /// Its content.
    pub text: String,
}

/// A setting given as a flag.
#[derive(Clone, Debug)]
pub struct FlagSetting {
    /// The flag as it was written, for instance `--port`.
    pub flag: String,
    /// The setting's dotted path, for instance `listeners.main.port`.
    pub path: String,
    /// Its value.
    pub value: String,
}

/// Where a value came from.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub enum Origin {
    /// No source names it.
    #[default]
    Default,
    /// A line of the settings file, counted from one.
    File {
        /// The file's path as the user knows it.
        path: String,
        /// The line.
        line: usize,
    },
    /// A variable, by its name.
    Variable(String),
    /// A flag, as it was written.
    Flag(String),
}

impl Display for Origin {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Default => write!(out, "default"),
            Self::File { path, line } => write!(out, "{path}:{line}"),
            Self::Variable(name) => write!(out, "variable {name}"),
            Self::Flag(flag) => write!(out, "flag {flag}"),
        }
    }
}

/// What a source says a setting is, before it is known which type it needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Raw {
    /// A variable's or a flag's text: it may stand for any type.
    Text(String),
    /// A TOML string: refused where a boolean or a number without a unit is wanted, so a quoted
    /// port is noticed.
    String(String),
    /// A TOML array of strings.
    List(Vec<String>),
    /// An array of whole numbers.
    Numbers(Vec<String>),
    /// A TOML integer.
    Integer(i64),
    /// A TOML float, as it is written.
    Float(String),
    /// A TOML boolean.
    Boolean(bool),
    /// Any other TOML type, by its name.
    Other(&'static str),
}

impl Raw {
    /// A table that sets nothing.
    pub(super) const EMPTY_TABLE: Raw = Raw::Other("table");

    /// Whether it is an array with an item that its text would split in two.
    pub(super) fn has_item_with_comma(&self) -> bool {
        match self {
            Raw::List(items) => items.iter().any(|item| item.contains(',')),
            Raw::Text(text) => DeValue::parse(text.trim())
                .is_ok_and(|value| read_value(&value).has_item_with_comma()),
            _ => false,
        }
    }

    /// Rules of names with commas between them. Each item and each line has some.
    fn as_rules(&self) -> Option<String> {
        let text = match self {
            Raw::Text(text) => match DeValue::parse(text.trim()).as_ref().map(read_value) {
                Ok(Raw::List(items)) => items.join("\n"),
                _ => text.clone(),
            },
            Raw::String(text) => text.clone(),
            Raw::List(items) => items.join("\n"),
            _ => return None,
        };
        // Lines from a file of properties end in a backslash.
        let lines = text
            .lines()
            .map(|line| line.trim().trim_end_matches(['\\', ',', ' ']));
        Some(
            lines
                .filter(|line| !line.is_empty())
                .collect::<Vec<_>>()
                .join(","),
        )
    }

    /// The value of the setting `key` as text without a unit, or `None` if it is not of this type.
    pub(super) fn as_text(&self, key: &str, kind: Kind) -> Option<String> {
        // TOML lets digits be grouped by `_`; so may variables and flags.
        let number = |text: &str| units::plain(key, kind, &text.trim().replace('_', ""));
        match self {
            _ if key.ends_with("_principal_rules") => self.as_rules(),
            Raw::Text(text) if kind.is_whole_number() => Some(number(text)),
            Raw::String(text) if kind.is_whole_number() => Unit::of(key).map(|_| number(text)),
            // The only list of numbers.
            Raw::Integer(cpu) if key == "cpus" => Some(cpu.to_string()),
            Raw::Numbers(items) => (key == "cpus").then(|| items.join(",")),
            // A variable or a flag may hold an array as the file does.
            Raw::Text(text) if kind == Kind::List => {
                match DeValue::parse(text.trim()).as_ref().map(read_value) {
                    Ok(Raw::List(items)) => Some(items.join(",")),
                    Ok(Raw::Numbers(items)) if key == "cpus" => Some(items.join(",")),
                    _ => Some(text.clone()),
                }
            }
            Raw::List(items) => (kind == Kind::List).then(|| items.join(",")),
            Raw::Text(text) if kind == Kind::Boolean => Some(text.trim().to_owned()),
            Raw::Text(text) => Some(text.clone()),
            Raw::String(text) => {
                let is_text = matches!(kind, Kind::String | Kind::List);
                is_text.then(|| text.clone())
            }
            Raw::Integer(number) => {
                let is_number = kind.is_whole_number() || kind == Kind::Double;
                is_number.then(|| number.to_string())
            }
            Raw::Float(number) => (kind == Kind::Double).then(|| number.clone()),
            Raw::Boolean(truth) => (kind == Kind::Boolean).then(|| truth.to_string()),
            Raw::Other(_) => None,
        }
    }
}

impl Display for Raw {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Text(text) => write!(out, "{text}"),
            Self::String(text) => write!(out, "{text:?}"),
            Self::List(items) => write!(out, "{items:?}"),
            Self::Integer(number) => write!(out, "{number}"),
            Self::Numbers(_) => write!(out, "of type array with items that are not text"),
            Self::Float(_) => write!(out, "of type float"),
            Self::Boolean(truth) => write!(out, "{truth}"),
            Self::Other(kind) => write!(out, "of type {kind}"),
        }
    }
}

/// One value that a source gives.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Assignment {
    pub(super) path: String,
    pub(super) raw: Raw,
    pub(super) origin: Origin,
}

/// All assignments in rising precedence.
pub(super) fn assignments(sources: &Sources) -> Result<Vec<Assignment>, ConfigError> {
    let mut all: Vec<_> = read_pod_defaults(&sources.variables).collect();
    if let Some(file) = &sources.file {
        read_file(file, &mut all)?;
    }
    all.extend(sources.variables.iter().filter_map(read_variable));
    all.extend(sources.flags.iter().map(|given| Assignment {
        path: given.path.clone(),
        raw: Raw::Text(given.value.clone()),
        origin: Origin::Flag(given.flag.clone()),
    }));
    Ok(all)
}

/// The settings in [`POD_DEFAULTS`] that this release knows.
fn read_pod_defaults(variables: &[(String, String)]) -> impl Iterator<Item = Assignment> {
    let values = variables.iter().filter(|(name, _)| name == POD_DEFAULTS);
    let words = values.flat_map(|(_, value)| value.split_whitespace());
    words.filter_map(|word| {
        let (path, value) = word.split_once('=')?;
        let (section, key) = path.split_once('.')?;
        streambus_settings::table::in_file(section, key)?;
        Some(Assignment {
            path: path.to_owned(),
            raw: Raw::Text(value.to_owned()),
            origin: Origin::Variable(POD_DEFAULTS.to_owned()),
        })
    })
}

fn read_file(file: &SettingsFile, all: &mut Vec<Assignment>) -> Result<(), ConfigError> {
    if let Some(answers) = super::kafka_file::answers(file) {
        return Err(ConfigError::Conflict { reason: answers });
    }
    let table = DeTable::parse(&file.text).map_err(|error| {
        let position = error.span().map_or(0, |span| span.start);
        // The parser's message may span lines; an error of ours is one line.
        let mut reason = error.message().replace('\n', ", ");
        if let Some(line) = file.quoted_line(position) {
            reason = format!("{reason}; write {line}");
        }
        let origin = file.origin(position);
        ConfigError::Syntax { origin, reason }
    })?;
    read_table(file, "", table.get_ref(), all);
    Ok(())
}

impl SettingsFile {
    /// The line at `position` with quotes around its value, if the value is a duration or a size.
    fn quoted_line(&self, position: usize) -> Option<String> {
        let start = self
            .text
            .get(..position)?
            .rfind('\n')
            .map_or(0, |at| at + 1);
        let line = self.text[start..].split(['\n', '#']).next()?;
        let (key, value) = line.split_once('=')?;
        let key = key.trim();
        let value = value.trim();
        let has_unit = units::plain(key, Kind::Long, value) != value;
        has_unit.then(|| format!("{} = {value:?}", key.escape_default()))
    }

    fn origin(&self, position: usize) -> Origin {
        let before = self.text.get(..position).unwrap_or(&self.text);
        let line = before.matches('\n').count() + 1;
        Origin::File {
            path: self.path.clone(),
            line,
        }
    }
}

/// Flattens a table. Its depth is bounded by the parser.
fn read_table(file: &SettingsFile, prefix: &str, table: &DeTable<'_>, all: &mut Vec<Assignment>) {
    let mut rows: Vec<_> = table.iter().collect();
    rows.sort_by_key(|(key, _)| key.span().start);
    for (key, value) in rows {
        let path = match prefix {
            "" => key.get_ref().to_string(),
            prefix => format!("{prefix}.{}", key.get_ref()),
        };
        match value.get_ref() {
            // An empty table becomes an assignment too, because its name may be wrong.
            DeValue::Table(inner) if !inner.is_empty() => read_table(file, &path, inner, all),
            _ => all.push(Assignment {
                path,
                raw: read_value(value),
                origin: file.origin(key.span().start),
            }),
        }
    }
}

fn read_value(value: &Spanned<DeValue<'_>>) -> Raw {
    match value.get_ref() {
        DeValue::String(text) => Raw::String(text.to_string()),
        DeValue::Boolean(truth) => Raw::Boolean(*truth),
        DeValue::Integer(number) => i64::from_str_radix(number.as_str(), number.radix())
            .map_or(Raw::Other("integer beyond 64 bits"), Raw::Integer),
        DeValue::Float(number) => Raw::Float(number.as_str().to_owned()),
        DeValue::Array(items)
            if !items.is_empty() && items.iter().all(|item| item.get_ref().is_integer()) =>
        {
            Raw::Numbers(
                items
                    .iter()
                    .map(|item| read_value(item).to_string())
                    .collect(),
            )
        }
        DeValue::Array(items) => {
            let texts = items.iter().map(|item| item.get_ref().as_str());
            let texts: Option<_> = texts.map(|text| text.map(str::to_owned)).collect();
            texts.map_or(Raw::Other("array with items that are not text"), Raw::List)
        }
        other => Raw::Other(other.type_str()),
    }
}

fn read_variable((name, value): &(String, String)) -> Option<Assignment> {
    let path = variables::path_of(name)?;
    // Kubernetes fills this variable from the zone of the machine, and leaves it empty without one.
    if path == "node.rack" && value.is_empty() {
        return None;
    }
    Some(Assignment {
        path,
        raw: Raw::Text(value.clone()),
        origin: Origin::Variable(name.clone()),
    })
}
