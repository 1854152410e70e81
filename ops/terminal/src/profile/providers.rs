//! Kafka's `config.providers`, which put secrets from elsewhere into properties.

use std::collections::BTreeMap;
use std::path::Path;

use streambus_auth::files;
use streambus_auth::text::Charset;
use streambus_settings::java::properties;
use streambus_settings::value::list_items;

const PACKAGE: &str = "org.apache.kafka.common.config.provider.";

/// Replaces each `${PROVIDER:PATH:KEY}` in a value. As in Kafka, it is plain text if
/// `config.providers` does not list the provider.
pub(super) fn resolved(value: &str, given: &BTreeMap<String, String>) -> Result<String, String> {
    let names = list_items(given.get("config.providers").map_or("", String::as_str));
    let mut done = String::new();
    let mut rest = value;
    while let Some((before, after)) = rest.split_once("${")
        && let Some((inside, after)) = after.split_once('}')
    {
        done.push_str(before);
        rest = after;
        let Some((name, place)) = inside.split_once(':').filter(|it| names.contains(&it.0)) else {
            done.extend(["${", inside, "}"]);
            continue;
        };
        let class = given.get(&format!("config.providers.{name}.class"));
        let found = look_up(class.map_or("", String::as_str), place);
        done.push_str(&found.map_err(|why| format!("{name} in config.providers: {why}"))?);
    }
    Ok(done + rest)
}

fn look_up(class: &str, place: &str) -> Result<String, String> {
    let (path, key) = place.split_once(':').unwrap_or(("", place));
    // Kafka's providers read UTF-8, also from a file of properties.
    let read =
        |path: &Path| files::read_text(path, Charset::Utf8).map_err(|error| error.to_string());
    match class.strip_prefix(PACKAGE) {
        Some("FileConfigProvider") => {
            let all = properties(&read(Path::new(path))?);
            let found = all.iter().rfind(|one| one.key == key);
            let found = found.ok_or_else(|| format!("{path} has no key {key:?}; add it"))?;
            found.value().map_err(|error| format!("{path}: {error}"))
        }
        Some("DirectoryConfigProvider") => read(&Path::new(path).join(key)),
        Some("EnvVarConfigProvider") => {
            std::env::var(key).map_err(|_| format!("the variable {key:?} has no text; set it"))
        }
        _ => Err(format!(
            "its class {class:?} can't be loaded; use Kafka's FileConfigProvider, DirectoryConfigProvider or EnvVarConfigProvider"
        )),
    }
}
