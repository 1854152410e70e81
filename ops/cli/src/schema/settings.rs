//! `schema compatibility` and `schema mode`.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::json;
use streambus_terminal::Format;
use streambus_terminal::output::plain;

use super::{name, scope_path, show, text_of};
use crate::CliError;
use crate::registry::RegistryClient;

/// A setting that subjects inherit.
struct InheritedSetting {
    path: &'static str,
    /// Its name in a request, and in an answer.
    members: (&'static str, &'static str),
}

/// What the flags ask for.
struct SettingEdit<'a> {
    subject: Option<&'a str>,
    set: Option<&'a str>,
    unset: bool,
    query: &'static str,
}

#[derive(Serialize)]
struct EffectiveSetting<'a> {
    subject: Option<&'a str>,
    /// Has one key: `compatibility` or `mode`.
    #[serde(flatten)]
    value: BTreeMap<&'static str, &'a str>,
    inherited: bool,
}

impl InheritedSetting {
    /// Makes the change, if there is one, and shows what holds.
    fn edit(
        &self,
        mut client: RegistryClient,
        edit: &SettingEdit<'_>,
        format: Format,
    ) -> Result<(), CliError> {
        let path = scope_path(self.path, edit.subject);
        let (written, read) = self.members;
        match (edit.set, edit.unset) {
            (Some(_), true) => {
                return Err(CliError::Refused(
                    "give --set or --unset, not both".to_owned(),
                ));
            }
            (Some(value), false) => {
                let body = json!({written: value.to_ascii_uppercase().replace('-', "_")});
                client.call("PUT", &format!("{path}{}", edit.query), Some(&body))?;
            }
            (None, true) => drop(client.find("DELETE", &path, None)?),
            (None, false) => {}
        }
        let own = client.find("GET", &path, None)?;
        let is_inherited = own.is_none();
        let inherited = || client.call("GET", &format!("{path}?defaultToGlobal=true"), None);
        let answer = own.map_or_else(inherited, Ok)?;
        let value = text_of(&answer, read);
        let note = if is_inherited { " (inherited)" } else { "" };
        let effective = EffectiveSetting {
            subject: edit.subject,
            value: BTreeMap::from([(written, value)]),
            inherited: is_inherited,
        };
        show(format, &format!("{}{note}\n", plain(value)), &effective)
    }
}

verb! {
    /// Show or set which new versions a subject takes.
    SchemaCompatibility "compatibility" {
        /// a subject, or a context as :.NAME: (default: the whole registry)
        #[argh(positional, from_str_fn(name))]
        subject: Option<String>,
        /// none, backward, forward or full; the last three also with -transitive
        #[argh(option)]
        set: Option<String>,
        /// remove its level and its other settings, so that it inherits them
        #[argh(switch)]
        unset: bool,
    }
}

impl SchemaCompatibility {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let setting = InheritedSetting {
            path: "config",
            members: ("compatibility", "compatibilityLevel"),
        };
        let edit = SettingEdit {
            subject: self.subject.as_deref(),
            set: self.set.as_deref(),
            unset: self.unset,
            query: "",
        };
        setting.edit(self.client()?, &edit, self.format)
    }
}

verb! {
    /// Show or set whether a subject takes changes.
    SchemaMode "mode" {
        /// a subject, or a context as :.NAME: (default: the whole registry)
        #[argh(positional, from_str_fn(name))]
        subject: Option<String>,
        /// readwrite, readonly, readonly-override or import
        #[argh(option)]
        set: Option<String>,
        /// remove its mode, so that it inherits one
        #[argh(switch)]
        unset: bool,
        /// set import although there are versions
        #[argh(switch)]
        force: bool,
    }
}

impl SchemaMode {
    pub(super) fn run(&self) -> Result<(), CliError> {
        let setting = InheritedSetting {
            path: "mode",
            members: ("mode", "mode"),
        };
        let edit = SettingEdit {
            subject: self.subject.as_deref(),
            set: self.set.as_deref(),
            unset: self.unset,
            query: if self.force { "?force=true" } else { "" },
        };
        setting.edit(self.client()?, &edit, self.format)
    }
}
