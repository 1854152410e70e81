//! `streambus config`: the settings as a node would read them, and those for Kafka's.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use serde_json::{Value, json};
use streambus::config;
use streambus_auth::files::read_text;
use streambus_auth::text::Charset;
use streambus_settings::import::Directories;
use streambus_terminal::Format;
use streambus_terminal::files::expand_home;

use super::settings::SettingFlags;
use super::{outcome, printed};

/// The settings.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "config")]
pub(crate) struct Config {
    #[argh(subcommand)]
    verb: ConfigVerb,
}

#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand)]
enum ConfigVerb {
    Show(ConfigShow),
    Import(ConfigImport),
}

/// Print the settings for a Kafka broker's server.properties, with each line that is dropped. It
/// prints no secret, and fails if it cannot carry the effect of a line.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "import")]
struct ConfigImport {
    /// the broker's server.properties
    #[argh(positional)]
    file: String,
    /// a data directory for StreamBus; may be repeated (default: one beside each of log.dirs, if
    /// that is on the same disk)
    #[argh(option)]
    data_dir: Vec<String>,
}

/// Show every setting as it stands, as a settings file with comments.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "show")]
struct ConfigShow {
    /// show where each value came from instead of what it means
    #[argh(switch)]
    origin: bool,
    /// the settings file
    #[argh(option)]
    config: Option<String>,
    /// a setting as SECTION.KEY=VALUE; may be repeated
    #[argh(option)]
    set: Vec<String>,
    /// text or json
    #[argh(option, default = "Format::Text")]
    format: Format,
}

pub(crate) fn run(config: &Config) -> ExitCode {
    match &config.verb {
        ConfigVerb::Show(show) => show_config(show),
        ConfigVerb::Import(import) => match imported(&import.file, &import.data_dir) {
            Ok(text) => printed(&text),
            Err(why) => outcome(Err(why)),
        },
    }
}

fn imported(path: &str, chosen: &[String]) -> Result<String, String> {
    let expanded = expand_home(path).map_err(|error| error.to_string())?;
    // Kafka reads ISO 8859-1 also if the bytes look like UTF-8, and names of users must stay.
    let text = read_text(expanded.as_ref(), Charset::Latin1).map_err(|error| error.to_string())?;
    let path = path.to_owned();
    let directories = Directories {
        chosen,
        is_on_parents_disk,
        resolve,
    };
    config::import_kafka_file(&config::SettingsFile { path, text }, directories)
        .map_err(|error| error.to_string())
}

/// The end of the path need not exist yet.
fn resolve(dir: &str) -> PathBuf {
    let path = std::path::absolute(dir).unwrap_or_default();
    let resolved = path.ancestors().find_map(|existing| {
        let rest = path.strip_prefix(existing).ok()?;
        Some(existing.canonicalize().ok()?.join(rest))
    });
    resolved.unwrap_or(path)
}

fn is_on_parents_disk(dir: &str) -> bool {
    let device = |path: &Path| Some(path.metadata().ok()?.dev());
    let dir = std::path::absolute(dir).unwrap_or_default();
    device(&dir).is_some_and(|own| dir.parent().and_then(device) == Some(own))
}

fn show_config(show: &ConfigShow) -> ExitCode {
    let loaded = SettingFlags::default()
        .with_settings(&show.set)
        .and_then(|flags| flags.load(show.config.as_deref()));
    let loaded = match loaded {
        Ok(loaded) => loaded,
        Err(line) => return outcome(Err(line)),
    };
    printed(&match (show.format, show.origin) {
        (Format::Json, _) => format!("{}\n", as_json(loaded.shown().into_iter())),
        (Format::Text, true) => loaded.to_text_with_origins(),
        (Format::Text, false) => config::to_toml(&loaded.config),
    })
}

/// The settings that a stopped node would start with, without secrets.
pub(crate) fn for_bundle(file: Option<&str>, data_dir: Option<&str>) -> Result<Value, String> {
    let loaded = SettingFlags::of("--data-dir", "data.dir", data_dir).read(file)?;
    Ok(as_json(
        loaded
            .shown()
            .into_iter()
            .map(config::SettingView::without_secrets),
    ))
}

#[derive(Serialize)]
struct ListedSetting {
    key: String,
    value: Option<String>,
    origin: String,
}

/// Each setting with its value and its origin.
pub(super) fn as_json(settings: impl Iterator<Item = config::SettingView>) -> Value {
    let settings = settings.map(|shown| ListedSetting {
        key: shown.path,
        value: shown.value,
        origin: shown.origin.to_string(),
    });
    json!(settings.collect::<Vec<_>>())
}
