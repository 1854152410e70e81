//! Applies what the sources say, refusing what nothing knows.

use std::collections::BTreeMap;

use streambus_settings::node::ListenerConfig;
use streambus_settings::{Config, DEFAULT_LISTENER, LISTENERS, Section, Setting, import, table};

use super::otel::OtelSettings;
use super::source::{self, Assignment, Raw};
use super::{ConfigError, Origin, Sources, variables};

/// More listeners than anyone needs; each costs sockets on every core.
const LISTENERS_MAX: usize = 16;
/// Names appear in log lines and metrics.
const LISTENER_NAME_BYTES_MAX: usize = 32;
/// Below this likeness (0 to 1) a suggestion would only puzzle.
const LIKENESS_MIN: f64 = 0.75;

/// Settings and where each of them came from.
#[derive(Clone, Debug)]
pub struct LoadedConfig {
    /// The settings, every one within its bound.
    pub config: Config,
    /// What has no effect, or another one than it seems to have. One line each.
    pub warnings: Vec<String>,
    origins: BTreeMap<String, Origin>,
}

impl LoadedConfig {
    /// Where the value at a dotted path came from.
    pub fn origin(&self, path: &str) -> Origin {
        self.origins.get(path).cloned().unwrap_or_default()
    }

    /// Writes the warnings to the log.
    pub fn log_warnings(&self) {
        for warning in &self.warnings {
            tracing::warn!("{warning}");
        }
    }
}

/// Reads the settings of all sources.
///
/// # Errors
/// The first thing that is wrong, in one line that a user can act on.
pub fn load(sources: &Sources) -> Result<LoadedConfig, ConfigError> {
    let assignments = source::assignments(sources)?;
    let mut config = Config {
        listeners: BTreeMap::new(),
        ..Config::default()
    };
    let mut origins = BTreeMap::new();
    let otel = OtelSettings::read(&sources.variables);
    for assignment in otel.assignments.into_iter().chain(assignments) {
        apply(&mut config, &assignment)?;
        origins.insert(assignment.path, assignment.origin);
    }
    if let (Some(first), Some(origin)) = (config.data.dirs.0.first(), origins.get("data.dirs"))
        && !origins.contains_key("data.dir")
    {
        config.data.dir.clone_from(first);
        origins.insert("data.dir".to_owned(), origin.clone());
    }
    if config.listeners.is_empty() {
        config
            .listeners
            .insert(DEFAULT_LISTENER.to_owned(), ListenerConfig::default());
    }
    let near_miss = |(name, value): &(String, String)| variables::near_miss(&config, name, value);
    let near_misses = sources.variables.iter().filter_map(near_miss);
    let idle = origins.keys().filter_map(|path| without_effect(path));
    let loaded = LoadedConfig {
        warnings: near_misses.chain(otel.warnings).chain(idle).collect(),
        config,
        origins,
    };
    loaded.check()?;
    Ok(loaded)
}

/// The warning for a setting that is only accepted, by its dotted path.
fn without_effect(path: &str) -> Option<String> {
    let (section, key) = path.split_once('.')?;
    let name = streambus_settings::table::in_file(section, key)?.broker_name()?;
    let reason = streambus_settings::table::why_without_effect(name)?;
    Some(format!("{path} has no effect: {reason}"))
}

fn apply(config: &mut Config, assignment: &Assignment) -> Result<(), ConfigError> {
    let Assignment { path, raw, .. } = assignment;
    let sets_nothing = *raw == Raw::EMPTY_TABLE;
    let mut parts = path.splitn(3, '.');
    match (parts.next(), parts.next(), parts.next()) {
        (Some(section), None, _) if sets_nothing && section_names().any(|name| name == section) => {
            Ok(())
        }
        // One that sets nothing is a listener with the defaults.
        (Some(LISTENERS), Some(name), None) if sets_nothing => {
            listener(config, name, assignment).map(drop)
        }
        (Some(LISTENERS), Some(name), Some(key)) => {
            // The key first: a misspelt one must not leave a listener behind.
            let (setting, text) = checked_assignment(table::in_file(LISTENERS, key), assignment)?;
            let file = setting.file.expect("it was found by its place in the file");
            listener(config, name, assignment)?.set(file.key, &text);
            Ok(())
        }
        (Some(section), Some(key), None) if section != LISTENERS => {
            let (setting, text) = checked_assignment(table::in_file(section, key), assignment)?;
            config.set(setting, &text);
            Ok(())
        }
        _ => Err(unknown(assignment)),
    }
}

/// The setting that an assignment names, with the value as text.
fn checked_assignment<'a>(
    setting: Option<&'a Setting>,
    assignment: &Assignment,
) -> Result<(&'a Setting, String), ConfigError> {
    let setting = setting.ok_or_else(|| unknown(assignment))?;
    let key = setting.file.map_or("", |file| file.key);
    let text = assignment.raw.as_text(key, setting.kind);
    if assignment.path == "data.dirs" && assignment.raw.has_item_with_comma() {
        return Err(ConfigError::Value {
            path: assignment.path.clone(),
            value: assignment.raw.to_string(),
            origin: assignment.origin.clone(),
            wants: "an array of paths without commas".to_owned(),
        });
    }
    match text.filter(|text| setting.accepts(text)) {
        Some(text) => Ok((setting, text)),
        None => Err(ConfigError::Value {
            path: assignment.path.clone(),
            value: assignment.raw.to_string(),
            origin: assignment.origin.clone(),
            wants: match &assignment.raw {
                Raw::String(text) if setting.accepts(text) => {
                    format!("{}, without quotes", setting.wanted())
                }
                _ => setting.wanted(),
            },
        }),
    }
}

/// The listener of a name, which is made if there is none yet.
fn listener<'a>(
    config: &'a mut Config,
    name: &str,
    assignment: &Assignment,
) -> Result<&'a mut ListenerConfig, ConfigError> {
    let usable = |letter: char| {
        letter.is_ascii_lowercase() || letter.is_ascii_digit() || matches!(letter, '-' | '_')
    };
    let conflict = |reason: String| ConfigError::Conflict {
        reason: format!("{reason} ({})", assignment.origin),
    };
    if !(1..=LISTENER_NAME_BYTES_MAX).contains(&name.len()) || !name.chars().all(usable) {
        return Err(conflict(format!(
            "listener name {name:?} must be 1 to {LISTENER_NAME_BYTES_MAX} of a-z, 0-9, - and _"
        )));
    }
    if !config.listeners.contains_key(name) && config.listeners.len() >= LISTENERS_MAX {
        return Err(conflict(format!(
            "listener {name} is one more than the {LISTENERS_MAX} allowed"
        )));
    }
    Ok(config.listeners.entry(name.to_owned()).or_default())
}

fn unknown(assignment: &Assignment) -> ConfigError {
    let path = &assignment.path;
    // In a file, the name may stand below a section.
    let tails = path
        .match_indices('.')
        .take(2)
        .map(|(at, _)| &path[at + 1..]);
    let mut names = std::iter::once(&**path).chain(tails.filter(|it| it.contains('.')));
    if let Some(answer) = names.find_map(import::answer) {
        return ConfigError::Conflict {
            reason: format!(
                "unknown setting {path} ({}): it is a name of Kafka; {answer}",
                assignment.origin
            ),
        };
    }
    let mut parts = path.split('.');
    let listener = match (parts.next(), parts.next(), parts.next(), parts.next()) {
        (Some(LISTENERS), Some(name), Some(_), None) => name,
        _ => DEFAULT_LISTENER,
    };
    let mut known: Vec<String> = table::all()
        .filter_map(|setting| setting.file)
        .map(|file| match file.section {
            LISTENERS => format!("{LISTENERS}.{listener}.{}", file.key),
            section => format!("{section}.{}", file.key),
        })
        .collect();
    if !path.contains('.') {
        known.extend(section_names().map(str::to_owned));
    }
    ConfigError::Unknown {
        path: path.clone(),
        origin: assignment.origin.clone(),
        suggestion: closest(path, &known),
    }
}

/// The names of sections; some stand more than once.
fn section_names() -> impl Iterator<Item = &'static str> {
    table::all().filter_map(|setting| Some(setting.file?.section))
}

/// The known path most similar to `path`. The last part is also compared alone, to match a key that
/// is outside any section or in the wrong one.
fn closest(path: &str, known: &[String]) -> Option<String> {
    let last = |path: &str| path.rsplit('.').next().unwrap_or_default().to_owned();
    let likeness = |candidate: &String| {
        let whole = strsim::normalized_damerau_levenshtein(path, candidate);
        let key = strsim::normalized_damerau_levenshtein(&last(path), &last(candidate));
        // Between two candidates with the same key, the one in the like section wins.
        whole.max(0.9 * key + 0.1 * whole)
    };
    known
        .iter()
        .map(|candidate| (likeness(candidate), candidate))
        .max_by(|left, right| left.0.total_cmp(&right.0))
        .filter(|(likeness, _)| *likeness >= LIKENESS_MIN)
        .map(|(_, candidate)| candidate.clone())
}
