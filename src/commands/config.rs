//! `streambus config`: the settings as a node would read them.

use std::process::ExitCode;

use argh::{ArgsInfo, FromArgs};
use serde_json::{Value, json};
use streambus::config;
use streambus_terminal::Format;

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
    }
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

/// Each setting with its value and its origin.
pub(super) fn as_json(settings: impl Iterator<Item = config::SettingView>) -> Value {
    let settings = settings.map(
        |shown| json!({ "key": shown.path, "value": shown.value, "origin": shown.origin.to_string() }),
    );
    settings.collect()
}
