//! Soft and hard deletes. A soft delete hides a version and keeps its id readable.

use std::collections::BTreeSet;

use streambus_proto::inserted::Inserted;

use super::settings::check_writable;
use super::{Plan, find_version, no_subject, version_record};
use crate::error::{Code, Result};
use crate::record::{DeletionValue, HighestIds, Key, StoredRecord, to_json};
use crate::request::VersionName;
use crate::state::{State, Version};
use crate::subject::{DEFAULT_CONTEXT, context_of};

/// The most ids that a message names.
const NAMED_MAX: usize = 10;

pub(super) fn subject(state: &State, subject: &str, is_permanent: bool) -> Result<Plan> {
    let numbers = |(number, _): (i32, &Version)| number;
    let all: Vec<i32> = state.versions(subject).map(numbers).collect();
    let live: Vec<i32> = state.live_versions(subject).map(numbers).collect();
    let last = *all.last().ok_or_else(|| no_subject(subject))?;
    if is_permanent && !live.is_empty() {
        return Err(Code::SubjectNotSoftDeleted.because(format!(
            "Subject '{subject}' was not deleted first before being permanently deleted"
        )));
    }
    if !is_permanent && live.is_empty() {
        return Err(Code::SubjectSoftDeleted.because(format!(
            "Subject '{subject}' was soft deleted; permanent=true removes it"
        )));
    }
    check_writable(state, subject)?;
    for number in &all {
        // Its own versions go with it.
        check_unused(state, (subject, *number), is_permanent, |other| {
            other != subject
        })?;
    }
    if is_permanent {
        let records = removal(state, subject, &all);
        let answer = to_json(&all);
        return Ok(Plan { records, answer });
    }
    // Compaction removes the subject's earlier record of this kind, so this one covers its
    // versions too.
    let value = DeletionValue {
        subject: subject.to_owned(),
        version: last,
    };
    Ok(Plan {
        records: vec![Key::Deletion(subject.to_owned()).with(&value)],
        answer: to_json(&live),
    })
}

pub(super) fn version(
    state: &State,
    subject: &str,
    name: VersionName,
    is_permanent: bool,
) -> Result<Plan> {
    let with_deleted = is_permanent || name != VersionName::Latest;
    let (number, version) = find_version(state, subject, name, with_deleted)?;
    if is_permanent && !version.is_deleted {
        return Err(Code::VersionNotSoftDeleted.because(format!(
            "Subject '{subject}' Version {number} was not deleted first before being permanently deleted"
        )));
    }
    if !is_permanent && version.is_deleted {
        return Err(Code::VersionSoftDeleted.because(format!(
            "Subject '{subject}' Version {number} was soft deleted; permanent=true removes it"
        )));
    }
    check_writable(state, subject)?;
    check_unused(state, (subject, number), is_permanent, |_| true)?;
    let records = if is_permanent {
        removal(state, subject, &[number])
    } else {
        let deleted = Version {
            is_deleted: true,
            ..version.clone()
        };
        vec![version_record(subject, number, &deleted)]
    };
    let answer = number.to_string();
    Ok(Plan { records, answer })
}

/// A soft-deleted referrer keeps its id readable, so it forbids a hard delete too.
fn check_unused(
    state: &State,
    (subject, number): (&str, i32),
    is_permanent: bool,
    counts: impl Fn(&str) -> bool,
) -> Result<()> {
    let referrers = state.referrers(subject, number).into_iter();
    let referrers = referrers.filter(|(name, it)| counts(name) && (is_permanent || !it.is_deleted));
    let ids: BTreeSet<i32> = referrers.map(|(_, version)| version.id).inserted();
    if ids.is_empty() {
        return Ok(());
    }
    let ids: Vec<i32> = ids.into_iter().take(NAMED_MAX).collect();
    let how = if is_permanent { " permanently" } else { "" };
    Err(Code::Referenced.because(format!(
        "The schemas with the ids {ids:?} refer to version {number} of '{subject}'; delete them{how} first"
    )))
}

/// The records of a hard delete. With its last version, a subject loses its settings.
fn removal(state: &State, subject: &str, numbers: &[i32]) -> Vec<StoredRecord> {
    let home = context_of(subject);
    let marked = state
        .contexts()
        .filter(|(name, context)| context.is_marked || *name == home);
    let highest_ids = marked
        .map(|(name, context)| (name.to_owned(), context.highest_id))
        .collect();
    let name = || subject.to_owned();
    let mut keys: Vec<Key> = numbers
        .iter()
        .map(|number| Key::Schema(name(), *number))
        .collect();
    if state.versions(subject).count() == numbers.len() {
        keys.extend(state.has_deletion(subject).then(|| Key::Deletion(name())));
        keys.extend(state.config(subject).map(|_| Key::Config(name())));
        keys.extend(state.mode(subject).map(|_| Key::Mode(name())));
    }
    let sources = state.skipped_sources.clone();
    let mut records = vec![Key::HighestIds.with(&HighestIds {
        highest_ids,
        sources,
    })];
    records.extend(keys.iter().flat_map(|key| state.tombstones(key)));
    records
}

/// Takes an empty context off the list. It keeps its highest id.
pub(super) fn context(state: &State, scope: &str) -> Result<Plan> {
    let name = context_of(scope);
    if name == DEFAULT_CONTEXT || state.subjects(scope).next().is_some() {
        return Err(Code::ContextNotEmpty.because(format!(
            "The context {name:?} is the default one, or has subjects; delete them permanently first"
        )));
    }
    let tombstones = state.tombstones(&Key::Context(name.to_owned()));
    Ok(Plan {
        records: tombstones.filter(|_| state.has_context(name)).collect(),
        answer: String::new(),
    })
}
