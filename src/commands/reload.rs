//! What SIGHUP does with the settings of a running node.

use std::collections::BTreeMap;

use streambus::config::LoadedConfig;
use streambus_proto::inserted::Inserted;
use streambus_telemetry::logs;

/// The only setting of the file that changes without a restart.
const LOG_LEVEL: &str = "log.level";

fn values(loaded: &LoadedConfig) -> BTreeMap<String, Option<String>> {
    let shown = loaded.shown().into_iter();
    shown.map(|one| (one.path, one.value)).inserted()
}

/// Has each SIGHUP `read` the settings again, apply the level of the log, and name the others that
/// differ from those of the start.
pub(super) fn on_hangup(
    started: &LoadedConfig,
    read: impl Fn() -> Result<LoadedConfig, String> + Send + 'static,
) {
    let before = values(started);
    streambus_shards::on_hangup(move || {
        let loaded = read().and_then(|loaded| {
            logs::set_level(&loaded.config.log.level).map_err(|error| error.to_string())?;
            Ok(loaded)
        });
        let now = match loaded {
            Ok(loaded) => values(&loaded),
            Err(error) => {
                return tracing::error!(
                    error,
                    "SIGHUP: the settings are wrong, so the node keeps its present ones; it would not start with them"
                );
            }
        };
        let gone = before.keys().filter(|path| !now.contains_key(*path));
        let changed = now
            .iter()
            .filter(|(path, value)| before.get(*path) != Some(value));
        let all = changed.map(|(path, _)| path).chain(gone);
        let waiting: Vec<&str> = all
            .map(String::as_str)
            .filter(|path| *path != LOG_LEVEL)
            .collect();
        tracing::info!("SIGHUP: reloading log.level, certificates, passwords and keys");
        if !waiting.is_empty() {
            let settings = waiting.join(", ");
            tracing::warn!(
                settings,
                "these settings have changed, and apply after a restart"
            );
        }
    });
}
