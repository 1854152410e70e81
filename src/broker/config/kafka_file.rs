//! What we say to the `server.properties` of a Kafka broker.

use std::fmt::Write;

use streambus_settings::import::{Directories, Fate, ImportedSettings, KafkaLine, answer, import};
use streambus_settings::java::properties;
use streambus_settings::table;
use streambus_settings::value::Kind;

use super::show::quoted;
use super::{ConfigError, SettingsFile, Sources, load};

fn said(line: &KafkaLine, words: &str) -> String {
    match (line.line, &*line.key) {
        (0, key) => format!("{key} is missing: {words}"),
        (number, "") => format!("line {number}: {words}"),
        (number, key) => format!("line {number}, {}: {words}", key.escape_debug()),
    }
}

/// An answer to each line, if this is a file of Kafka.
pub(super) fn answers(file: &SettingsFile) -> Option<String> {
    let all = properties(&file.text);
    let is_ours = |key: &str| {
        key.split_once('.')
            .is_some_and(|(section, key)| table::in_file(section, key).is_some())
    };
    // `listeners = { … }` is ours, and `port` alone is more likely a slip in one of our files.
    let theirs = all
        .iter()
        .filter(|it| !is_ours(&it.key) && !it.written.starts_with('{') && it.key != "port");
    { theirs }.find_map(|it| answer(&it.key))?;
    if all.iter().any(|it| it.key.starts_with('[')) {
        return None;
    }
    let mut text = format!(
        "{} has settings of Kafka; `streambus config import` turns them into ours:",
        file.path
    );
    for line in import(&file.text, Directories::UNCHECKED).ok()?.lines {
        let words = match &line.fate {
            Fate::Refused(reason) => Some(reason.clone()),
            _ if is_ours(&line.key) => Some("ours has the same name".to_owned()),
            Fate::Dropped(reason) => answer(&line.key).or(Some(reason.clone())),
            Fate::Taken => answer(&line.key),
        };
        let _ = write!(text, "\n  {}", said(&line, &words.unwrap_or_default()));
    }
    Some(text)
}

fn as_file(imported: &ImportedSettings) -> String {
    let mut text =
        "# Settings for StreamBus, from those of a Kafka broker. To do before the first start:\n"
            .to_owned();
    for chore in &imported.chores {
        let _ = writeln!(text, "# * {chore}");
    }
    let mut begun = "";
    for ((section, key), (setting, value)) in &imported.settings {
        if std::mem::replace(&mut begun, section) != section {
            let _ = write!(text, "\n[{section}]\n");
        }
        // Java also takes `TRUE`, `007` and `.5`.
        let number = value.parse::<i64>().map(|it| it.to_string());
        let real = value.parse::<f64>().map(|it| format!("{it:?}"));
        let value = match setting.kind {
            Kind::String | Kind::List => quoted(value),
            _ => number.or(real).unwrap_or_else(|_| value.to_lowercase()),
        };
        let _ = writeln!(text, "{key} = {value}");
    }
    let mut heading = "\n# Dropped:\n";
    for line in &imported.lines {
        if let Fate::Dropped(reason) = &line.fate {
            let _ = writeln!(
                text,
                "{}# {}",
                std::mem::take(&mut heading),
                said(line, reason)
            );
        }
    }
    text
}

/// Our settings file for Kafka's, with the lines that are dropped as comments.
///
/// # Errors
/// Each line that cannot be carried, or why a node would refuse the result.
pub fn import_kafka_file(
    file: &SettingsFile,
    directories: Directories<'_>,
) -> Result<String, ConfigError> {
    let refused = |why: String| ConfigError::Conflict {
        reason: format!("{} is not imported: {why}", file.path),
    };
    let imported = import(&file.text, directories).map_err(|error| refused(error.to_string()))?;
    if imported.lines.iter().all(|line| line.fate != Fate::Taken) {
        return Err(refused(
            "it has no setting of a broker; name a server.properties".to_owned(),
        ));
    }
    let refusals = imported.lines.iter().filter_map(|line| match &line.fate {
        Fate::Refused(reason) => Some(said(line, reason)),
        _ => None,
    });
    let refusals = refusals.collect::<Vec<_>>().join("\n  ");
    if !refusals.is_empty() {
        return Err(refused(format!("these lines need a change:\n  {refusals}")));
    }
    let path = "the result".to_owned();
    let text = as_file(&imported);
    let sources = Sources {
        file: Some(SettingsFile {
            path,
            text: text.clone(),
        }),
        ..Sources::default()
    };
    load(&sources).map_err(|error| refused(error.to_string()))?;
    Ok(text)
}
