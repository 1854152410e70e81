//! `streambus schema`: the subjects and schemas of the registry.

/// Declares a verb with the flags that all have.
macro_rules! verb {
    ($(#[doc = $doc:literal])+ $type:ident $name:tt { $($own:tt)* }) => {
        $(#[doc = $doc])+
        #[derive(argh::FromArgs, argh::ArgsInfo, Debug)]
        #[argh(subcommand, name = $name)]
        pub(super) struct $type {
            $($own)*
            /// text or json
            #[argh(option, default = "streambus_terminal::Format::Text")]
            format: streambus_terminal::Format,
            /// the registry's URL (default: that of the profile, or /registry on the admin port of
            /// the first broker)
            #[argh(option)]
            registry: Option<String>,
            /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
            #[argh(option, short = 'b', default = "streambus_terminal::bootstrap::local_broker()")]
            bootstrap: String,
        }

        impl $type {
            fn client(&self) -> Result<crate::registry::RegistryClient, crate::CliError> {
                crate::registry::RegistryClient::new(self.registry.as_deref(), &self.bootstrap)
            }
        }
    };
}

mod files;
mod settings;
mod subjects;
mod transfer;

use argh::{ArgsInfo, FromArgs};
use serde::Serialize;
use serde_json::Value;
use streambus_schemas::subjects::escaped;
use streambus_terminal::Format;
use streambus_terminal::output::print;

use crate::registry::RegistryClient;
use crate::{CliError, json};

/// The schemas of the registry.
#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand, name = "schema")]
pub struct SchemaCommand {
    #[argh(subcommand)]
    verb: SchemaVerb,
}

#[derive(FromArgs, ArgsInfo, Debug)]
#[argh(subcommand)]
enum SchemaVerb {
    List(subjects::ListSchemas),
    Get(subjects::GetSchema),
    Create(files::CreateSchema),
    Delete(subjects::DeleteSchema),
    Check(files::CheckSchema),
    Validate(files::ValidateMessages),
    Compatibility(settings::SchemaCompatibility),
    Mode(settings::SchemaMode),
    Export(transfer::ExportSchemas),
    Import(transfer::ImportSchemas),
}

impl SchemaCommand {
    /// Runs the command. Returns `false` if `check` or `validate` finds a fault.
    ///
    /// # Errors
    /// [`CliError`], ready to be printed.
    pub fn run(&self) -> Result<bool, CliError> {
        match &self.verb {
            SchemaVerb::Check(verb) => return verb.run(),
            SchemaVerb::Validate(verb) => return verb.run(),
            SchemaVerb::List(verb) => verb.run()?,
            SchemaVerb::Get(verb) => verb.run()?,
            SchemaVerb::Create(verb) => verb.run()?,
            SchemaVerb::Delete(verb) => verb.run()?,
            SchemaVerb::Compatibility(verb) => verb.run()?,
            SchemaVerb::Mode(verb) => verb.run()?,
            SchemaVerb::Export(verb) => verb.run()?,
            SchemaVerb::Import(verb) => verb.run()?,
        }
        Ok(true)
    }
}

fn show(format: Format, text: &str, result: &impl Serialize) -> Result<(), CliError> {
    let shown = match format {
        Format::Text => text.to_owned(),
        Format::Json => json::line(result),
    };
    print(&shown).map(drop).map_err(CliError::Output)
}

/// A subject or a version in an argument. An empty one would name another path.
fn name(text: &str) -> Result<String, String> {
    if text.is_empty() {
        return Err("it must not be empty".to_owned());
    }
    Ok(text.to_owned())
}

fn subject_path(subject: &str) -> String {
    format!("/subjects/{}", escaped(subject))
}

/// The path of `config` or `mode` for a subject, or for the whole registry.
fn scope_path(setting: &str, subject: Option<&str>) -> String {
    subject.map_or_else(
        || format!("/{setting}"),
        |name| format!("/{setting}/{}", escaped(name)),
    )
}

fn text_of<'a>(answer: &'a Value, member: &str) -> &'a str {
    answer[member].as_str().unwrap_or_default()
}

/// Visits the versions that a query of `/schemas` selects, page by page.
fn each_version(
    client: &mut RegistryClient,
    query: &str,
    mut visit: impl FnMut(Value) -> Result<(), CliError>,
) -> Result<(), CliError> {
    let mut offset = 0;
    let mut last = None;
    loop {
        let path = format!("/schemas?{query}&offset={offset}&limit=1000");
        let page = match client.call("GET", &path, None)? {
            // A registry that knows no pages sends the same again.
            Value::Array(page) if !page.is_empty() && page.last() != last.as_ref() => page,
            _ => return Ok(()),
        };
        (offset, last) = (offset + page.len(), page.last().cloned());
        page.into_iter().try_for_each(&mut visit)?;
    }
}
