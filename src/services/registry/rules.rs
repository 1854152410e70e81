//! What a request answers, and which records it writes. Nothing here waits, or changes the state.

mod delete;
mod query;
mod register;
mod settings;
mod skip;
#[cfg(test)]
mod tests;

use streambus_schemas::{Dependency, Reference, Schema, dependencies};

pub(crate) use query::{Visible, answer, is_settled, locate};
pub(crate) use settings::follow_alias;
pub(crate) use skip::skip_ids;

use crate::error::{Code, RegistryError, Result, short};
use crate::record::{Content, Key, SchemaView, StoredRecord};
use crate::request::{Change, Options, VersionName};
use crate::state::{State, Version};
use crate::subject;

/// The most versions, settings and modes together. Each node holds all of them in memory.
const ENTRIES_MAX: usize = 1_000_000;
/// The most bytes of all versions' texts.
const TEXT_BYTES_MAX: usize = 1 << 30;

/// A change that was decided.
#[derive(Debug)]
pub(crate) struct Plan {
    /// They are appended as one batch, so all take effect or none. Empty if nothing changes.
    pub(crate) records: Vec<StoredRecord>,
    /// What the client gets once they are committed.
    pub(crate) answer: String,
}

/// Decides a change of a subject or scope.
pub(crate) fn decide(
    state: &State,
    change: &Change,
    subject: &str,
    options: &Options,
) -> Result<Plan> {
    match change {
        Change::Register(draft) => register::register(state, subject, draft, options),
        Change::DeleteSubject => delete::subject(state, subject, options.permanent),
        Change::DeleteVersion(name) => delete::version(state, subject, *name, options.permanent),
        Change::DeleteContext => delete::context(state, subject),
        Change::SetConfig(changes) => settings::set_config(state, subject, changes),
        Change::DeleteConfig => settings::delete_config(state, subject),
        Change::SetMode(mode) => settings::set_mode(state, subject, *mode, options.force),
        Change::DeleteMode => settings::delete_mode(state, subject),
    }
}

/// Checks that the state may grow.
fn check_room(state: &State) -> Result<()> {
    let (entries, bytes) = state.size();
    if entries >= ENTRIES_MAX || bytes >= TEXT_BYTES_MAX {
        return Err(Code::NotPermitted.because(format!(
            "The registry is full: it has {entries} entries with {bytes} bytes, and may have {ENTRIES_MAX} with {TEXT_BYTES_MAX}; delete subjects permanently"
        )));
    }
    Ok(())
}

fn no_subject(subject: &str) -> RegistryError {
    Code::NoSubject.because(format!("Subject '{}' not found.", short(subject)))
}

/// Finds a version. Soft-deleted ones count only `with_deleted`.
pub(crate) fn find_version<'a>(
    state: &'a State,
    subject: &str,
    name: VersionName,
    with_deleted: bool,
) -> Result<(i32, &'a Version)> {
    let counts = |(_, version): &(i32, &Version)| with_deleted || !version.is_deleted;
    let latest = state.versions(subject).rfind(counts);
    let latest = latest.ok_or_else(|| no_subject(subject))?;
    let VersionName::Number(number) = name else {
        return Ok(latest);
    };
    let found = state
        .version(subject, number)
        .map(|version| (number, version));
    let missing = || Code::NoVersion.because(format!("Version {number} not found."));
    found.filter(counts).ok_or_else(missing)
}

fn version_view<'a>(subject: &'a str, number: i32, version: &'a Version) -> SchemaView<'a> {
    let mut view = version.content.view();
    (view.subject, view.version) = (Some(subject), Some(number));
    (view.id, view.deleted) = (Some(version.id), Some(version.is_deleted));
    view
}

fn version_record(subject: &str, number: i32, version: &Version) -> StoredRecord {
    Key::Schema(subject.to_owned(), number).with(&version_view(subject, number, version))
}

/// The texts that references in a context lead to. They come from the state and from nowhere else.
fn resolve(state: &State, context: &str, references: &[Reference]) -> Result<Vec<Dependency>> {
    let qualify = |context: &str, references: &[Reference]| -> Vec<Reference> {
        let one = |reference: &Reference| Reference {
            subject: subject::qualified(context, &reference.subject),
            ..reference.clone()
        };
        references.iter().map(one).collect()
    };
    dependencies(&qualify(context, references), |reference: &Reference| {
        let found = state.version(&reference.subject, reference.version);
        let stored = &found.ok_or_else(|| dangling(reference))?.content;
        let further = qualify(subject::context_of(&reference.subject), &stored.references);
        Ok((stored.text.clone(), further))
    })
}

fn dangling(reference: &Reference) -> RegistryError {
    Code::InvalidSchema.because(format!(
        "Invalid schema: the reference {:?} names version {} of the subject {:?}, which does not exist; register that first",
        short(&reference.name),
        reference.version,
        short(&reference.subject)
    ))
}

/// Parses the schema that an id has in a context.
pub(crate) fn parsed(state: &State, home: &str, id: i32, content: &Content) -> Result<Schema> {
    let parsed = state.parsed(home, id, || {
        let others = resolve(state, home, &content.references)?;
        let bytes = content.text.len() + others.iter().map(|one| one.text.len()).sum::<usize>();
        Ok((
            Schema::parse_stored(content.format, &content.text, &others)?,
            bytes,
        ))
    });
    parsed.map_err(|RegistryError { code, message }| {
        code.because(format!(
            "The stored schema with the id {id} cannot be used. {message}"
        ))
    })
}
