//! Reads the settings of a node for a command: its file, the environment and the flags.

use streambus::config;
use streambus::config::{FlagSetting, LoadedConfig, SettingsFile, Sources};
use streambus_terminal::files::{expand_home, read_text};

/// The settings file that is read when none is named and it is there.
const SETTINGS_FILE: &str = "streambus.toml";
/// The variable that names a settings file.
const SETTINGS_FILE_VARIABLE: &str = "STREAMBUS_CONFIG";

/// Settings given as flags.
#[derive(Clone, Default)]
pub(crate) struct SettingFlags(Vec<FlagSetting>);

impl SettingFlags {
    pub(crate) fn of(flag: &str, path: &str, value: Option<&str>) -> Self {
        Self::default().with(flag, path, value)
    }

    pub(crate) fn with(mut self, flag: &str, path: &str, value: Option<&str>) -> Self {
        self.0.extend(value.map(|value| FlagSetting {
            flag: flag.to_owned(),
            path: path.to_owned(),
            value: value.to_owned(),
        }));
        self
    }

    /// Adds what `--set` was given.
    pub(crate) fn with_settings(mut self, settings: &[String]) -> Result<Self, String> {
        for setting in settings {
            let Some((path, value)) = setting.split_once('=') else {
                return Err(format!(
                    "--set {setting} is refused: it must be SECTION.KEY=VALUE, for instance node.id=1"
                ));
            };
            self = self.with("--set", path.trim(), Some(value));
        }
        Ok(self)
    }

    /// Reads the settings as [`SettingFlags::read`] does, and prints their warnings.
    pub(crate) fn load(self, file: Option<&str>) -> Result<LoadedConfig, String> {
        let loaded = self.read(file)?;
        for warning in &loaded.warnings {
            eprintln!("streambus: {warning}");
        }
        Ok(loaded)
    }

    /// Reads the settings file and the environment below these flags.
    pub(crate) fn read(self, file: Option<&str>) -> Result<LoadedConfig, String> {
        let named = file
            .map(str::to_owned)
            .or_else(|| std::env::var(SETTINGS_FILE_VARIABLE).ok());
        let path = named.clone().unwrap_or_else(|| SETTINGS_FILE.to_owned());
        let file = match read_text(&path) {
            Ok(text) => Some(SettingsFile { path, text }),
            Err(error) if named.is_none() && error.kind() == std::io::ErrorKind::NotFound => None,
            Err(error) => {
                return Err(format!(
                    "settings file {path} can't be read: {error}; name one with --config, or leave it out for the defaults"
                ));
            }
        };
        // A variable that isn't text can't be a setting of ours.
        let variables = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .collect();
        let sources = Sources {
            file,
            variables,
            flags: self.0,
        };
        let mut loaded = config::load(&sources).map_err(|error| error.to_string())?;
        expand_data_dir(&mut loaded)?;
        locate_files(&mut loaded)?;
        Ok(loaded)
    }
}

/// Expands `~` in the paths of certificates, passwords and the audit log. A relative path in the
/// settings file begins at that file's directory, so that the directory can be copied.
fn locate_files(loaded: &mut LoadedConfig) -> Result<(), String> {
    let mut paths = Vec::new();
    for (section, fields) in loaded.config.sections() {
        for setting in fields.settings() {
            let key = setting
                .file
                .map(|file| file.key)
                .filter(|key| key.ends_with("file"));
            let written = key.and_then(|key| Some((key, fields.get(key)?)));
            paths.extend(written.map(|(key, written)| (section.clone(), setting, key, written)));
        }
    }
    for (section, setting, key, written) in paths {
        let mut path = expand_home(&written)
            .map_err(|why| format!("{section}.{key} = {written:?} is refused: {why}"))?;
        if let config::Origin::File { path: file, .. } = loaded.origin(&format!("{section}.{key}"))
        {
            let file =
                std::path::PathBuf::from(expand_home(&file).map_err(|error| error.to_string())?);
            path = file.with_file_name("").join(path).display().to_string();
        }
        let listener = section.strip_prefix("listeners.");
        match listener.and_then(|name| loaded.config.listeners.get_mut(name)) {
            Some(listener) => streambus_settings::Section::set(listener, key, &path),
            None => loaded.config.set(setting, &path),
        }
    }
    Ok(())
}

fn expand_data_dir(loaded: &mut LoadedConfig) -> Result<(), String> {
    let written = &loaded.config.data.dir;
    let given = format!("data.dir = {written:?} ({})", loaded.origin("data.dir"));
    let dir = expand_home(written).map_err(|why| format!("{given} is refused: {why}"))?;
    if dir == format!("./{written}") {
        loaded.warnings.push(format!(
            "{given} is not expanded, because the directory {dir:?} exists and may hold the data; stop the node and move that directory, or write data.dir = {dir:?}"
        ));
    }
    loaded.config.data.dir = dir;
    for dir in &mut loaded.config.data.dirs.0 {
        *dir = expand_home(dir).map_err(|why| format!("{dir:?} in data.dirs is refused: {why}"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_needs_its_equals_sign() {
        // Proves: a `--set` without a value is refused with an example, in one line.
        let error = SettingFlags::default()
            .with_settings(&["node.id".to_owned()])
            .err();
        let error = error.expect("no value is given");
        assert!(
            error.starts_with("--set node.id is refused") && !error.contains('\n'),
            "{error}"
        );
    }
}
