//! `schema list`, `get` and `delete`.

use serde::Serialize;
use serde_json::Value;
use streambus_operations::preview::Preview;
use streambus_schemas::SchemaId;
use streambus_schemas::subjects::escaped;
use streambus_terminal::output::{plain, table};

use super::{each_version, name, show, subject_path, text_of};
use crate::CliError;
use crate::confirm::Consent;
use crate::registry::{RegistryClient, path_of};

/// Confluent's codes for a subject and a version that are soft-deleted already.
const SOFT_DELETED: [i64; 2] = [40404, 40406];

verb! {
    /// List the subjects with their latest versions, or all versions of one subject.
    ListSchemas "list" {
        /// a subject
        #[argh(positional, from_str_fn(name))]
        subject: Option<String>,
        /// only subjects that begin with this
        #[argh(option)]
        prefix: Option<String>,
        /// also what is soft-deleted
        #[argh(switch)]
        deleted: bool,
    }
}

#[derive(Serialize)]
struct ListedVersion {
    subject: String,
    version: Value,
    id: Value,
    #[serde(rename = "type")]
    kind: String,
    deleted: bool,
}

impl ListSchemas {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let subject = self
            .subject
            .as_deref()
            .map(|name| name.strip_prefix(":.:").unwrap_or(name));
        let prefix = escaped(subject.or(self.prefix.as_deref()).unwrap_or(":*:"));
        let query = format!(
            "subjectPrefix={prefix}&deleted={}&latestOnly={}",
            self.deleted,
            subject.is_none()
        );
        let mut rows = Vec::new();
        let mut versions = Vec::new();
        each_version(&mut self.client()?, &query, |one| {
            let name = text_of(&one, "subject");
            let is_deleted = one["deleted"] == true;
            if subject.is_none_or(|subject| subject == name) {
                let kind = one["schemaType"].as_str().unwrap_or("AVRO");
                let state = if is_deleted { "deleted" } else { "live" };
                let cells = [
                    name,
                    &one["version"].to_string(),
                    &one["id"].to_string(),
                    kind,
                    state,
                ];
                rows.push(cells.map(plain).to_vec());
                versions.push(ListedVersion {
                    subject: name.to_owned(),
                    version: one["version"].clone(),
                    id: one["id"].clone(),
                    kind: kind.to_owned(),
                    deleted: is_deleted,
                });
            }
            Ok(())
        })?;
        if let Some(subject) = subject.filter(|_| rows.is_empty()) {
            let message = format!(
                "subject {subject:?} has no version, or the user may not read it; `streambus schema list --deleted` shows the subjects"
            );
            return Err(CliError::Refused(message));
        }
        let heads = ["SUBJECT", "VERSION", "ID", "TYPE", "STATE"];
        let heads = &heads[..heads.len() - usize::from(!self.deleted)];
        show(self.format, &table(heads, &rows), &versions)
    }
}

fn id(text: &str) -> Result<SchemaId, String> {
    let number = text.parse().ok().map(SchemaId::Number);
    let read = number.or_else(|| text.parse().ok().map(SchemaId::Guid));
    read.ok_or_else(|| "expected a number or a GUID".to_owned())
}

verb! {
    /// Print a schema, by its subject or its --id.
    GetSchema "get" {
        /// the subject
        #[argh(positional, from_str_fn(name))]
        subject: Option<String>,
        /// the version (default: latest)
        #[argh(option, from_str_fn(name))]
        version: Option<String>,
        /// the schema's id or GUID; a subject then only selects the context
        #[argh(option, from_str_fn(id))]
        id: Option<SchemaId>,
        /// also if it is soft-deleted
        #[argh(switch)]
        deleted: bool,
    }
}

impl GetSchema {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let path = match (self.subject.as_deref(), self.version.as_deref(), self.id) {
            (subject, None, Some(id)) => path_of(id, subject.unwrap_or_default()),
            (Some(subject), version, None) => {
                let version = escaped(version.unwrap_or("latest"));
                format!(
                    "{}/versions/{version}?deleted={}",
                    subject_path(subject),
                    self.deleted
                )
            }
            _ => {
                return Err(CliError::Refused(
                    "name a subject with its --version, or an --id".to_owned(),
                ));
            }
        };
        let answer = self.client()?.call("GET", &path, None)?;
        let lines = text_of(&answer, "schema").lines();
        let text: String = lines.map(|line| plain(line) + "\n").collect();
        show(self.format, &text, &answer)
    }
}

verb! {
    /// Delete a subject, or one version. Their ids stay readable, unless it is --permanent.
    DeleteSchema "delete" {
        /// the subject
        #[argh(positional, from_str_fn(name))]
        subject: String,
        /// only the version with this number
        #[argh(option)]
        version: Option<u32>,
        /// remove the schemas for good: records that have their ids can no longer be read
        #[argh(switch)]
        permanent: bool,
        /// only show what would be destroyed
        #[argh(switch)]
        dry_run: bool,
        /// do not ask first
        #[argh(switch, short = 'y')]
        yes: bool,
    }
}

#[derive(Serialize)]
struct DeletedVersions<'a> {
    subject: &'a str,
    /// An array of their numbers.
    versions: Value,
    permanent: bool,
}

impl DeleteSchema {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let mut path = subject_path(&self.subject);
        let mut what = format!("subject {}", plain(&self.subject));
        if let Some(version) = self.version {
            (path, what) = (
                format!("{path}/versions/{version}"),
                format!("version {version} of {what}"),
            );
        }
        if self.permanent {
            what.push_str(" permanently");
        }
        let mut client = self.client()?;
        if !Consent::of(self.dry_run, self.yes).given(|| self.preview(&mut client))? {
            return Ok(());
        }
        // A permanent delete needs a soft one first.
        let answer = match client.attempt("DELETE", &path, None)? {
            Err(refusal) if !(self.permanent && SOFT_DELETED.contains(&refusal.code)) => {
                return Err(refusal.into());
            }
            Ok(answer) if !self.permanent => answer,
            _ => client.call("DELETE", &format!("{path}?permanent=true"), None)?,
        };
        let versions = if answer.is_array() {
            answer
        } else {
            Value::Array(vec![answer])
        };
        eprintln!("deleted {what}");
        show(
            self.format,
            "",
            &DeletedVersions {
                subject: &self.subject,
                versions,
                permanent: self.permanent,
            },
        )
    }

    fn preview(&self, client: &mut RegistryClient) -> Result<Preview, CliError> {
        // A permanent delete also removes the versions that were deleted softly.
        let subject = subject_path(&self.subject);
        let deleted = self.permanent;
        let versions = if let Some(number) = self.version {
            let path = format!("{subject}/versions/{number}?deleted={deleted}");
            client.call("GET", &path, None)?;
            vec![number.into()]
        } else {
            let path = format!("{subject}/versions?deleted={deleted}");
            let all = client.call("GET", &path, None)?;
            let all = all.as_array().into_iter().flatten();
            all.filter_map(Value::as_i64).collect()
        };
        Ok(Preview::of_schema_deletion(
            &self.subject,
            &versions,
            self.permanent,
        ))
    }
}
