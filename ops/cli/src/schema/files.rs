//! `schema create`, `check` and `validate`, which send a file to the registry.

use std::fmt::Write as _;
use std::io::Read;
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};
use streambus_schemas::subjects::escaped;
use streambus_schemas::{Format as SchemaFormat, Reference};
use streambus_terminal::files::{decode, expand_home};
use streambus_terminal::output::{count, plain};

use super::{name, show, subject_path};
use crate::CliError;

/// More than the registry takes of a schema or a message.
const ONE_BYTES_MAX: u64 = 3 << 20;
/// The most bytes of many messages, or of an export.
pub(super) const MANY_BYTES_MAX: u64 = 2 << 30;

/// Reads a file, or standard input without one.
fn read_bytes(file: Option<&str>, bytes_max: u64) -> Result<Vec<u8>, CliError> {
    let read = || {
        let source: Box<dyn Read> = match file {
            None => Box::new(std::io::stdin().lock()),
            Some(path) => Box::new(std::fs::File::open(
                expand_home(path).map_err(std::io::Error::other)?,
            )?),
        };
        let mut bytes = Vec::new();
        if source.take(bytes_max + 1).read_to_end(&mut bytes)? as u64 > bytes_max {
            return Err(std::io::Error::other(format!(
                "it has more than {bytes_max} bytes"
            )));
        }
        Ok(bytes)
    };
    read().map_err(|error| unreadable(file, &error))
}

pub(super) fn read_text(file: Option<&str>, bytes_max: u64) -> Result<String, CliError> {
    decode(&read_bytes(file, bytes_max)?).map_err(|why| unreadable(file, &why))
}

pub(super) fn unreadable(file: Option<&str>, why: &dyn std::fmt::Display) -> CliError {
    CliError::Refused(format!(
        "cannot read {}: {why}",
        file.unwrap_or("standard input")
    ))
}

fn schema_format(text: &str) -> Result<SchemaFormat, String> {
    text.parse::<SchemaFormat>()
        .map_err(|error| error.to_string())
}

/// Reads `NAME=SUBJECT:VERSION`. Without a version it is the latest.
fn reference(text: &str) -> Result<Reference, String> {
    let parts = text
        .split_once('=')
        .filter(|(name, rest)| !name.is_empty() && !rest.is_empty());
    let (name, rest) = parts.ok_or("expected NAME=SUBJECT or NAME=SUBJECT:VERSION")?;
    let numbered = rest
        .rsplit_once(':')
        .and_then(|(subject, version)| match version {
            "latest" => Some((subject, -1)),
            number => Some((subject, number.parse().ok()?)),
        });
    let (subject, version) = numbered.unwrap_or((rest, -1));
    Ok(Reference {
        name: name.to_owned(),
        subject: subject.to_owned(),
        version,
    })
}

/// The format by the file's name, or else by words that only one format has.
fn guess(file: Option<&str>, text: &str) -> Option<SchemaFormat> {
    match file.and_then(|file| Path::new(file).extension()?.to_str()) {
        Some("avsc" | "avro") => return Some(SchemaFormat::Avro),
        Some("proto") => return Some(SchemaFormat::Protobuf),
        _ => {}
    }
    let Ok(value) = serde_json::from_str::<Value>(text) else {
        return (!text.trim_start().starts_with(['{', '[', '"'])).then_some(SchemaFormat::Protobuf);
    };
    match value["type"].as_str() {
        _ if value.get("$schema").or(value.get("properties")).is_some()
            && value.get("fields").is_none() =>
        {
            Some(SchemaFormat::Json)
        }
        Some("object" | "integer" | "number") => Some(SchemaFormat::Json),
        Some("record" | "enum" | "fixed" | "map" | "int" | "long" | "bytes") => {
            Some(SchemaFormat::Avro)
        }
        _ => (value.is_array() || value.is_string()).then_some(SchemaFormat::Avro),
    }
}

/// The body of a request with the schema in a file.
fn draft(
    file: Option<&str>,
    format: Option<SchemaFormat>,
    references: &[Reference],
) -> Result<Value, CliError> {
    let text = read_text(file, ONE_BYTES_MAX)?;
    if text.trim().is_empty() {
        return Err(unreadable(file, &"it is empty"));
    }
    let unclear = || match serde_json::from_str::<Value>(&text) {
        Err(why) => unreadable(file, &format!("it is not JSON: {why}")),
        Ok(_) => CliError::Refused(
            "the schema's format is not clear; give --type avro, json or protobuf".to_owned(),
        ),
    };
    let format = format.or_else(|| guess(file, &text)).ok_or_else(unclear)?;
    Ok(json!({"schema": text, "schemaType": format, "references": references}))
}

/// Declares a verb that takes a schema.
macro_rules! schema_verb {
    ($(#[doc = $doc:literal])+ $type:ident $name:tt { $($own:tt)* }) => {
        verb! {
            $(#[doc = $doc])+
            $type $name {
                /// the subject, such as orders-value
                #[argh(positional, from_str_fn(name))]
                subject: String,
                /// the file with the schema (default: standard input)
                #[argh(positional)]
                file: Option<String>,
                /// avro, json or protobuf (default: by the file's name or content)
                #[argh(option, long = "type", from_str_fn(schema_format))]
                kind: Option<SchemaFormat>,
                /// a schema that it uses, as NAME=SUBJECT:VERSION; may be repeated
                #[argh(option, from_str_fn(reference))]
                reference: Vec<Reference>,
                /// sort what has no order, so that equal schemas get one id
                #[argh(switch)]
                normalize: bool,
                $($own)*
            }
        }
    };
}

schema_verb! {
    /// Register a schema as the next version of a subject, unless it is one already.
    CreateSchema "create" {}
}

/// The values are as the registry has sent them. Older registries send no `guid`.
#[derive(Serialize)]
struct CreatedVersion<'a> {
    subject: &'a str,
    version: &'a Value,
    id: &'a Value,
    guid: &'a Value,
}

impl CreateSchema {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let body = draft(self.file.as_deref(), self.kind, &self.reference)?;
        let path = subject_path(&self.subject);
        let mut client = self.client()?;
        let query = format!("?normalize={}", self.normalize);
        let mut answer = client.call("POST", &format!("{path}/versions{query}"), Some(&body))?;
        // Older registries answer with the id alone.
        if answer["version"].is_null() {
            answer = client.call("POST", &format!("{path}{query}"), Some(&body))?;
        }
        let version = &answer["version"];
        let id = &answer["id"];
        let text = format!(
            "subject {} has version {version} with id {id}\n",
            plain(&self.subject)
        );
        show(
            self.format,
            &text,
            &CreatedVersion {
                subject: &self.subject,
                version,
                id,
                guid: &answer["guid"],
            },
        )
    }
}

schema_verb! {
    /// Say whether a schema is compatible with a subject, and store nothing. Exits with 1 if not.
    CheckSchema "check" {
        /// compare with this version only (default: as the subject's level says)
        #[argh(option, from_str_fn(name))]
        version: Option<String>,
    }
}

fn messages(answer: &Value) -> Vec<&str> {
    let all = answer["messages"].as_array().into_iter().flatten();
    all.filter_map(Value::as_str).collect()
}

#[derive(Serialize)]
struct CheckOutput<'a> {
    compatible: bool,
    reasons: Vec<&'a str>,
}

impl CheckSchema {
    pub(super) fn run(&self) -> Result<bool, CliError> {
        let body = draft(self.file.as_deref(), self.kind, &self.reference)?;
        let version = self
            .version
            .as_deref()
            .map(|version| format!("/{}", escaped(version)));
        let path = format!(
            "/compatibility{}/versions{}?verbose=true&normalize={}",
            subject_path(&self.subject),
            version.unwrap_or_default(),
            self.normalize
        );
        let mut client = self.client()?;
        let answer = client.call("POST", &path, Some(&body))?;
        let versions = format!("{}/versions", subject_path(&self.subject));
        if client.find("GET", &versions, None)?.is_none() {
            eprintln!(
                "subject {} has no version, so any schema fits",
                plain(&self.subject)
            );
        }
        let is_compatible = answer["is_compatible"] == true;
        let reasons = messages(&answer);
        let mut text = if is_compatible {
            "compatible\n"
        } else {
            "not compatible\n"
        }
        .to_owned();
        for reason in &reasons {
            let _ = writeln!(text, "  {}", plain(reason));
        }
        show(
            self.format,
            &text,
            &CheckOutput {
                compatible: is_compatible,
                reasons,
            },
        )?;
        Ok(is_compatible)
    }
}

verb! {
    /// Say whether messages fit the schema of a subject. Exits with 1 if one does not.
    ValidateMessages "validate" {
        /// the subject
        #[argh(positional, from_str_fn(name))]
        subject: String,
        /// a file with JSON messages, one after the other (default: standard input)
        #[argh(positional)]
        file: Option<String>,
        /// the version (default: latest)
        #[argh(option, from_str_fn(name), default = "\"latest\".to_owned()")]
        version: String,
        /// the name of the Protobuf message (default: the first)
        #[argh(option)]
        message: Option<String>,
        /// the file is the value of one record, with the id in front
        #[argh(switch)]
        binary: bool,
    }
}

#[derive(Serialize)]
struct ValidatedMessage<'a> {
    /// The number of the message in the input, from 1.
    message: u64,
    valid: bool,
    reasons: Vec<&'a str>,
}

impl ValidateMessages {
    pub(super) fn run(&self) -> Result<bool, CliError> {
        let file = self.file.as_deref();
        let mut client = self.client()?;
        let path = format!(
            "{}/versions/{}/validate",
            subject_path(&self.subject),
            escaped(&self.version)
        );
        let mut total = 0;
        let mut faults = 0;
        let mut judge = |member: &str, data: &str| {
            let body = json!({member: data, "messageType": self.message});
            let answer = client.call("POST", &path, Some(&body))?;
            let is_valid = answer["is_valid"] == true;
            let reasons = messages(&answer);
            (total, faults) = (total + 1, faults + u64::from(!is_valid));
            let text = if is_valid {
                String::new()
            } else {
                format!("message {total}: {}\n", plain(&reasons.join("; ")))
            };
            show(
                self.format,
                &text,
                &ValidatedMessage {
                    message: total,
                    valid: is_valid,
                    reasons,
                },
            )
        };
        if self.binary {
            judge("base64", &STANDARD.encode(read_bytes(file, ONE_BYTES_MAX)?))?;
        } else {
            let text = read_text(file, MANY_BYTES_MAX)?;
            for message in serde_json::Deserializer::from_str(&text).into_iter::<&RawValue>() {
                judge(
                    "json",
                    message
                        .map_err(|why| unreadable(file, &format!("it is not JSON: {why}")))?
                        .get(),
                )?;
            }
        }
        if total == 0 {
            return Err(unreadable(file, &"it has no message"));
        }
        eprintln!("{} of {} valid", total - faults, count(total, "message"));
        Ok(faults == 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_format_is_guessed_only_where_it_is_clear() {
        use SchemaFormat::{Avro, Json, Protobuf};
        for (file, text, expected) in [
            (Some("a.avsc"), "{", Some(Avro)),
            (
                Some("a.json"),
                r#"{"type":"record","fields":[]}"#,
                Some(Avro),
            ),
            (Some("a.json"), r#"{"type":"object"}"#, Some(Json)),
            (None, r#"{"$schema":"x","type":"string"}"#, Some(Json)),
            (None, "// x\nmessage M {}", Some(Protobuf)),
            (None, r#"{"type":"string"}"#, None),
            (None, "{", None),
        ] {
            assert_eq!(guess(file, text), expected, "{text}");
        }
    }

    #[test]
    fn a_reference_may_have_a_context_and_a_version() {
        for (text, subject, version) in [
            ("a=b", "b", -1),
            ("a=:.x:b", ":.x:b", -1),
            ("a=:.x:b:3", ":.x:b", 3),
        ] {
            let read = reference(text).unwrap();
            assert_eq!(
                (&*read.name, &*read.subject, read.version),
                ("a", subject, version)
            );
        }
        assert!(reference("a").is_err() && reference("=b").is_err());
    }
}
