//! Which variables are settings, and which only look like one.

use streambus_settings::{Config, Section};

/// The start of every variable that is a setting. What Kubernetes injects for a service named
/// `streambus` (`STREAMBUS_PORT`, …) has the same start, so only names that also hold
/// [`SEPARATOR`] are read.
const PREFIX: &str = "STREAMBUS_";
/// Parts the section from the key in a variable's name.
const SEPARATOR: &str = "__";
/// From this likeness (0 to 1) on, a variable was probably meant as a setting.
const LIKENESS_MIN: f64 = 0.85;

/// The dotted path that a variable sets, if it is a setting.
pub(super) fn path_of(name: &str) -> Option<String> {
    let rest = name.strip_prefix(PREFIX)?;
    rest.contains(SEPARATOR)
        .then(|| rest.to_lowercase().replace(SEPARATOR, "."))
}

/// A warning for a variable that is no setting, but was probably meant as one. Reading it would be
/// wrong: a node that has ignored `STREAMBUS_DATA_DIR` so far would start without its data.
pub(super) fn near_miss(config: &Config, name: &str, value: &str) -> Option<String> {
    let upper = name.to_uppercase();
    let rest = upper.strip_prefix(PREFIX)?;
    // Kubernetes sets `STREAMBUS_PORT=tcp://10.0.0.1:9092`.
    if path_of(name).is_some() || value.contains("://") {
        return None;
    }
    let given = rest.to_lowercase().replace(SEPARATOR, "_");
    let sections = config.sections();
    let settings = sections.iter().flat_map(|(section, fields)| {
        let files = Section::settings(*fields).iter().filter_map(|row| row.file);
        files.map(move |file| (section, file.key))
    });
    let likenesses = settings.map(|(section, key)| {
        let whole = format!("{section}_{key}").replace('.', "_");
        let likeness = strsim::normalized_damerau_levenshtein(&given, &whole);
        // The key alone, as in the flag `--cores`.
        let least = if given == key { LIKENESS_MIN } else { 0.0 };
        (likeness.max(least), section, key)
    });
    let (_, section, key) = likenesses
        .filter(|(likeness, ..)| *likeness >= LIKENESS_MIN)
        .max_by(|one, other| one.0.total_cmp(&other.0))?;
    let meant = format!("{section}.{key}").replace('.', SEPARATOR);
    Some(format!(
        "variable {} is ignored: did you mean {PREFIX}{}? Two underscores follow the section",
        name.escape_default(),
        meant.to_uppercase()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variable_that_looks_like_a_setting_is_named() {
        let config = Config::default();
        for (name, meant) in [
            ("STREAMBUS_DATA_DIR", "DATA__DIR"),
            ("STREAMBUS_DATADIR", "DATA__DIR"),
            ("streambus_data__dir", "DATA__DIR"),
            ("STREAMBUS_CORES", "NODE__CORES"),
            ("STREAMBUS_PORT", "LISTENERS__MAIN__PORT"),
            ("STREAMBUS_TOPICS_RETENTION_MS", "TOPICS__RETENTION_MS"),
        ] {
            let warning = near_miss(&config, name, "1").expect(name);
            let start = format!("variable {name} is ignored: did you mean STREAMBUS_{meant}?");
            assert!(warning.starts_with(&start), "{warning}");
        }
        for (name, value) in [
            ("STREAMBUS_DATA__DIR", "d"),
            ("STREAMBUS_CONFIG", "a.toml"),
            ("STREAMBUS_BOOTSTRAP", "a:9092"),
            ("STREAMBUS_PORT", "tcp://10.0.0.1:9092"),
            ("STREAMBUS_SERVICE_HOST", "10.0.0.1"),
            ("STREAMBUS_SERVICE_PORT", "9092"),
            ("STREAMBUS_PORT_9092_TCP_PORT", "9092"),
            ("STREAMBUS_ADMIN_SERVICE_PORT", "9644"),
            ("DATA_DIR", "d"),
        ] {
            assert_eq!(near_miss(&config, name, value), None);
        }
    }
}
