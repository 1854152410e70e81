//! Settings as text: a commented file, the same with origins, or JSON.

use std::fmt::Write;

use streambus_settings::urls::{URL_SETTINGS, without_secrets};
use streambus_settings::value::{Bound, Kind};
use streambus_settings::{Config, Effect, Section, Setting};

use super::{LoadedConfig, Origin};

/// A complete settings file: each setting with its description, its bound and its value. Reading
/// the file back gives the same settings.
pub fn to_toml(config: &Config) -> String {
    let mut out = String::from(
        "# StreamBus settings. A variable STREAMBUS_SECTION__KEY comes before this file,\n\
         # a flag before both.\n",
    );
    let mut begun = String::new();
    for (name, section) in config.sections() {
        if name != begun {
            let _ = write!(out, "\n[{name}]\n");
            begun = name;
        }
        for setting in section.settings() {
            explain(&mut out, setting);
            let key = key_of(setting);
            let _ = match value_of(config, section, setting) {
                Some(value) => writeln!(out, "{key} = {value}"),
                None => writeln!(out, "# {key} ="),
            };
        }
    }
    out
}

/// Writes what a setting means, as comments.
fn explain(out: &mut String, setting: &Setting) {
    for line in setting.description.lines() {
        let _ = writeln!(out, "#{line}");
    }
    if let Effect::Absent(reason) = setting.effect {
        let _ = writeln!(out, "# No effect: {reason}.");
    }
    let bound = setting.bound.words(setting.kind);
    if setting.kind.is_number() && !bound.is_empty() || matches!(setting.bound, Bound::TextBytes(_))
    {
        let _ = writeln!(out, "# A value {bound}.");
    }
}

fn key_of(setting: &Setting) -> &'static str {
    setting.file.expect("sections are the file's").key
}

/// The value of a setting as TOML; `None` for an optional one that is absent.
fn value_of(config: &Config, section: &dyn Section, setting: &Setting) -> Option<String> {
    if config.follows_the_cluster(section, setting) {
        return None;
    }
    let text = section.get(key_of(setting))?;
    let is_text = matches!(setting.kind, Kind::String | Kind::List);
    Some(if is_text { quoted(&text) } else { text })
}

/// Text as a TOML basic string.
pub(super) fn quoted(text: &str) -> String {
    let mut out = String::with_capacity(text.len() + 2);
    out.push('"');
    for letter in text.chars() {
        match letter {
            '"' | '\\' => out.extend(['\\', letter]),
            letter if letter.is_control() => {
                let _ = write!(out, "\\u{:04X}", u32::from(letter));
            }
            letter => out.push(letter),
        }
    }
    out.push('"');
    out
}

/// One setting as it stands.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SettingView {
    /// Its dotted path.
    pub path: String,
    /// Its value as TOML; `None` where it is optional and absent.
    pub value: Option<String>,
    /// Where the value came from.
    pub origin: Origin,
}

impl SettingView {
    /// The setting as others than the node's own user may see it.
    #[must_use]
    pub fn without_secrets(mut self) -> SettingView {
        if URL_SETTINGS.contains(&&*self.path) {
            self.value = self
                .value
                .map(|url| quoted(&without_secrets(url.trim_matches('"'))));
        }
        self
    }
}

impl LoadedConfig {
    /// Every setting as it stands, in the order of the file.
    pub fn shown(&self) -> Vec<SettingView> {
        let mut shown = Vec::new();
        for (name, section) in self.config.sections() {
            for setting in section.settings() {
                let path = format!("{name}.{}", key_of(setting));
                shown.push(SettingView {
                    origin: self.origin(&path),
                    value: value_of(&self.config, section, setting),
                    path,
                });
            }
        }
        shown
    }

    /// Every setting on a line of its own with the place it came from, in columns.
    pub fn to_text_with_origins(&self) -> String {
        let rows: Vec<(String, String)> = self
            .shown()
            .into_iter()
            .map(|shown| {
                let value = shown.value.unwrap_or_else(|| "unset".to_owned());
                (
                    format!("{} = {value}", shown.path),
                    shown.origin.to_string(),
                )
            })
            .collect();
        let width = rows
            .iter()
            .map(|(setting, _)| setting.len())
            .max()
            .unwrap_or(0);
        rows.iter()
            .fold(String::new(), |mut out, (setting, origin)| {
                let _ = writeln!(out, "{setting:<width$}  # {origin}");
                out
            })
    }
}
