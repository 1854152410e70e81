//! `schema export` and `schema import`.
//!
//! An export has one JSON object a line: a version as the registry shows it, or a `config` or a
//! `mode` with its `subject`.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::{Value, json};
use streambus_proto::inserted::Inserted;
use streambus_schemas::subjects::{context_of, escaped, references};
use streambus_terminal::Format;
use streambus_terminal::output::{count, plain};

use super::files::{MANY_BYTES_MAX, read_text, unreadable};
use super::{each_version, scope_path, show, subject_path, text_of};
use crate::registry::RegistryClient;
use crate::{CliError, json};

verb! {
    /// Print all versions with their ids, settings and modes. Each format gives JSON lines.
    ExportSchemas "export" {
        /// only subjects that begin with this
        #[argh(option)]
        prefix: Option<String>,
    }
}

#[derive(Serialize)]
struct ExportedConfig<'a> {
    /// `None` for the whole registry.
    subject: Option<&'a str>,
    config: Value,
}

#[derive(Serialize)]
struct ExportedMode<'a> {
    subject: Option<&'a str>,
    mode: &'a Value,
}

impl ExportSchemas {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut client = self.client()?;
        let mut scopes = BTreeSet::new();
        let mut total = 0;
        let prefix = escaped(self.prefix.as_deref().unwrap_or(":*:"));
        each_version(
            &mut client,
            &format!("subjectPrefix={prefix}&deleted=true"),
            |version| {
                let subject = text_of(&version, "subject");
                scopes.insert(subject.to_owned());
                if self.prefix.is_none() {
                    scopes.insert(context_of(subject).to_owned());
                }
                total += 1;
                self.print(&version)
            },
        )?;
        scopes.extend(self.prefix.is_none().then(String::new));
        for scope in &scopes {
            let subject = Some(&**scope).filter(|scope| !scope.is_empty());
            if let Some(config) = client.find("GET", &scope_path("config", subject), None)? {
                self.print(&ExportedConfig { subject, config })?;
            }
            // The whole registry is often read-only just for the export.
            if subject.is_some()
                && let Some(answer) = client.find("GET", &scope_path("mode", subject), None)?
            {
                self.print(&ExportedMode {
                    subject,
                    mode: &answer["mode"],
                })?;
            }
        }
        eprintln!("exported {}", count(total, "version"));
        Ok(())
    }

    fn print(&self, line: &impl Serialize) -> Result<(), CliError> {
        show(self.format, &json::line(line), line)
    }
}

/// A subject and a version.
type Place = (String, i64);

/// The lines of an export.
#[derive(Default)]
struct Export {
    versions: BTreeMap<Place, Value>,
    configs: Vec<Value>,
    modes: Vec<Value>,
}

impl Export {
    fn read(text: &str) -> Result<Export, String> {
        let mut export = Export::default();
        for (number, line) in (1..)
            .zip(text.lines())
            .filter(|(_, line)| !line.trim().is_empty())
        {
            let object: Value = serde_json::from_str(line).unwrap_or_default();
            let is_positive = |member: &str| object[member].as_i64().is_some_and(|it| it > 0);
            let subject = text_of(&object, "subject").to_owned();
            if object["schema"].is_string()
                && is_positive("id")
                && is_positive("version")
                && !subject.is_empty()
            {
                let place = (subject, object["version"].as_i64().unwrap_or_default());
                if export.versions.insert(place, object).is_some() {
                    return Err(format!("line {number} repeats a version of its subject"));
                }
            } else if object["config"].is_object() {
                export.configs.push(object);
            } else if object["mode"].is_string() {
                export.modes.push(object);
            } else {
                return Err(format!(
                    "line {number} is not a line of `streambus schema export`"
                ));
            }
        }
        Ok(export)
    }

    /// The versions, each after those that it refers to.
    fn in_order(&self) -> Vec<(&Place, &Value)> {
        let mut ordered = Vec::new();
        let mut seen = BTreeSet::new();
        let mut stack: Vec<_> = self.versions.iter().rev().map(|one| (one, false)).collect();
        while let Some(((place, version), is_ready)) = stack.pop() {
            if is_ready {
                ordered.push((place, version));
            } else if seen.insert(place) {
                stack.push(((place, version), true));
                let targets = references(&place.0, version).into_iter();
                let targets = targets.filter_map(|it| {
                    self.versions
                        .get_key_value(&(it.subject, it.version.into()))
                });
                stack.extend(targets.map(|one| (one, false)));
            }
        }
        ordered
    }

    /// Writes the versions and the settings. Their subjects are in the mode `IMPORT`.
    fn write(&self, client: &mut RegistryClient) -> Result<(), CliError> {
        let ordered = self.in_order();
        let failed = |(subject, number): &Place, error: CliError| {
            CliError::Refused(format!(
                "version {number} of {}: {error}; what came before is imported, and a second run is safe",
                plain(subject)
            ))
        };
        for (place, version) in &ordered {
            let members = [
                "schema",
                "schemaType",
                "references",
                "metadata",
                "ruleSet",
                "id",
                "version",
            ];
            let body: Value = members
                .into_iter()
                .filter_map(|name| Some((name, version.get(name)?.clone())))
                .collect();
            let path = format!("{}/versions", subject_path(&place.0));
            client
                .call("POST", &path, Some(&body))
                .map_err(|error| failed(place, error))?;
        }
        for (place, _) in ordered
            .iter()
            .rev()
            .filter(|(_, version)| version["deleted"] == true)
        {
            let path = format!("{}/versions/{}", subject_path(&place.0), place.1);
            client
                .call("DELETE", &path, None)
                .map_err(|error| failed(place, error))?;
        }
        for line in &self.configs {
            let path = scope_path("config", line["subject"].as_str());
            let mut config = line["config"].clone();
            if client.find("GET", &path, None)?.as_ref() != Some(&config) {
                let level = config
                    .as_object_mut()
                    .and_then(|all| all.remove("compatibilityLevel"));
                config["compatibility"] = level.into();
                client.call("PUT", &path, Some(&config))?;
            }
        }
        Ok(())
    }
}

verb! {
    /// Register the versions of an export with their ids, and set its settings and modes.
    ImportSchemas "import" {
        /// what `schema export` has printed (default: standard input)
        #[argh(positional)]
        file: Option<String>,
    }
}

/// Sets a mode. `IMPORT` counts as none: an import that was interrupted has left it.
fn settle_mode(
    client: &mut RegistryClient,
    subject: Option<&str>,
    mode: &Value,
) -> Result<(), CliError> {
    let path = scope_path("mode", subject);
    match mode.as_str() {
        None | Some("IMPORT") => client.find("DELETE", &path, None).map(drop),
        Some(mode) => client
            .call("PUT", &path, Some(&json!({"mode": mode})))
            .map(drop),
    }
}

#[derive(Serialize)]
struct ImportCounts {
    versions: u64,
    subjects: u64,
}

impl ImportSchemas {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let file = self.file.as_deref();
        let mut client = self.client()?;
        let export = Export::read(&read_text(file, MANY_BYTES_MAX)?)
            .map_err(|why| unreadable(file, &why))?;
        let subjects: BTreeSet<&str> = export
            .versions
            .keys()
            .map(|(subject, _)| &**subject)
            .inserted();
        let mut earlier = Vec::new();
        let opened = subjects.iter().try_for_each(|subject| {
            let path = scope_path("mode", Some(subject));
            let own = client.find("GET", &path, None)?.unwrap_or_default();
            client.call(
                "PUT",
                &format!("{path}?force=true"),
                Some(&json!({"mode": "IMPORT"})),
            )?;
            earlier.push((*subject, own));
            Ok(())
        });
        let written = opened.and_then(|()| export.write(&mut client));
        // Also after a failure: producers cannot register in a subject that stays in this mode.
        let closed = earlier
            .iter()
            .try_for_each(|(subject, own)| settle_mode(&mut client, Some(subject), &own["mode"]));
        written.and(closed)?;
        for line in &export.modes {
            settle_mode(&mut client, line["subject"].as_str(), &line["mode"])?;
        }
        let versions = export.versions.len() as u64;
        let subjects = subjects.len() as u64;
        if self.format == Format::Text {
            eprintln!(
                "imported {} of {}",
                count(versions, "version"),
                count(subjects, "subject")
            );
        }
        show(self.format, "", &ImportCounts { versions, subjects })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_version_is_imported_after_those_that_it_refers_to() {
        let line = |subject: &str, uses: &[&str]| {
            let uses: Vec<_> = uses
                .iter()
                .map(|it| json!({"name": it, "subject": it, "version": 1}))
                .collect();
            json!({"subject": subject, "version": 1, "id": 1, "schema": "", "references": uses})
                .to_string()
        };
        let lines = [
            line("a", &["b", "c"]),
            line("b", &["absent"]),
            line("c", &["b", "a"]),
        ];
        let export = Export::read(&lines.join("\n\n")).unwrap();
        let order: Vec<&str> = export
            .in_order()
            .into_iter()
            .map(|(place, _)| &*place.0)
            .collect();
        assert_eq!(order, ["b", "c", "a"]);
        let error = Export::read(&format!("{}\n{{}}", lines[0])).err().unwrap();
        assert!(error.starts_with("line 2 is not"), "{error}");
    }
}
