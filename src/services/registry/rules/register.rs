//! Registers a schema, finds it by its content, and checks its compatibility.

use std::sync::Arc;

use serde_json::{Value, json};
use streambus_schemas::{Guid, Level, Reference, Schema};

use super::settings::{check_writable, effective_config, effective_mode, level};
use super::{
    Plan, check_room, dangling, find_version, parsed, resolve, version_record, version_view,
};
use crate::error::{Code, Result};
use crate::record::{Content, Key, Mode, to_json};
use crate::request::{ANNEX_BYTES_MAX, Draft, Options, VersionName};
use crate::state::{Settings, State, Version};
use crate::subject::{self, DEFAULT_CONTEXT, context_of};

/// How many of a subject's latest versions are parsed to find a schema that is spelled differently.
const REPRINTED_MAX: usize = 100;
/// The most reasons in a refusal.
const REASONS_MAX: usize = 100;

/// A draft that was parsed, for one subject.
pub(super) struct Candidate<'a> {
    state: &'a State,
    subject: &'a str,
    settings: Settings,
    /// As it would be stored.
    content: Content,
    schema: Schema,
    is_normalized: bool,
    /// Whether the client has named neither metadata nor rules. Then any will do.
    is_bare: bool,
}

impl<'a> Candidate<'a> {
    /// `is_new` says that the schema must meet today's rules, which stored ones need not.
    pub(super) fn new(
        state: &'a State,
        subject: &'a str,
        draft: &Draft,
        options: &Options,
        is_new: bool,
    ) -> Result<Candidate<'a>> {
        let settings = effective_config(state, subject);
        let is_import = effective_mode(state, subject) == Mode::Import && draft.id.is_some();
        let is_normalized = options.normalize
            || (!is_import && settings.get("normalize") == Some(&Value::Bool(true)));
        let is_bare = draft.metadata.is_none() && draft.rule_set.is_none();
        let latest = state
            .live_versions(subject)
            .next_back()
            .map(|(_, it)| &*it.content);
        let (format, text, references) = match (&draft.text, latest) {
            (Some(text), _) => (draft.format, text, &draft.references),
            (None, Some(it)) if !is_bare => (it.format, &it.text, &it.references),
            (None, _) => return Err(Code::InvalidSchema.because("The request has no schema")),
        };
        let mut references = pinned(state, subject, references, is_new)?;
        if is_normalized {
            references.sort();
            references.dedup();
        }
        let others = resolve(state, context_of(subject), &references)?;
        let parse = if is_new {
            Schema::parse
        } else {
            Schema::parse_stored
        };
        let schema = parse(format, text, &others)?;
        let annex = |name: &str, own: &Option<Value>, earlier: Option<&Value>| {
            if is_import {
                return Ok(own.clone());
            }
            layered(&settings, name, own.as_ref().or(earlier))
        };
        let mut content = Content {
            format,
            text: printed(&schema, is_normalized),
            references,
            metadata: annex(
                "Metadata",
                &draft.metadata,
                latest.and_then(|it| it.metadata.as_ref()),
            )?,
            rule_set: annex(
                "RuleSet",
                &draft.rule_set,
                latest.and_then(|it| it.rule_set.as_ref()),
            )?,
            guid: Guid([0; 16]),
        };
        content.guid = content.hash();
        Ok(Candidate {
            state,
            subject,
            settings,
            content,
            schema,
            is_normalized,
            is_bare: is_bare && !is_import,
        })
    }

    /// Whether a stored schema is this one. With `reprints`, it may be spelled differently, as
    /// another registry stores it.
    fn is(&self, id: i32, stored: &Content, reprints: bool) -> bool {
        let own = &self.content;
        let has_annexes = (&own.metadata, &own.rule_set) == (&stored.metadata, &stored.rule_set);
        let has_references = own.references.len() == stored.references.len()
            && if self.is_normalized {
                own.references
                    .iter()
                    .all(|one| stored.references.contains(one))
            } else {
                own.references == stored.references
            };
        if own.format != stored.format || !has_references || !(has_annexes || self.is_bare) {
            return false;
        }
        let again = || parsed(self.state, context_of(self.subject), id, stored);
        own.text == stored.text
            || (reprints && again().is_ok_and(|it| printed(&it, self.is_normalized) == own.text))
    }

    /// The latest version that is this schema, among those that `counts` takes.
    pub(super) fn find(
        &self,
        counts: impl Fn(i32, &Version) -> bool,
    ) -> Option<(i32, &'a Version)> {
        let all = || {
            self.state
                .versions(self.subject)
                .rev()
                .filter(|(n, it)| counts(*n, it))
        };
        let exact = all().find(|(_, it)| self.is(it.id, &it.content, false));
        exact.or_else(|| {
            all()
                .take(REPRINTED_MAX)
                .find(|(_, it)| self.is(it.id, &it.content, true))
        })
    }

    /// Why it may not follow these versions, of which the latest comes first.
    fn conflicts(&self, earlier: impl Iterator<Item = (i32, &'a Version)>) -> Result<Vec<String>> {
        let level = level(&self.settings);
        let setting = |name: &str| self.settings.get(name).and_then(Value::as_str);
        let policy = setting("compatibilityPolicy").and_then(|name| name.parse().ok());
        let group = |content: &Content| {
            let name = setting("compatibilityGroup")?;
            content.metadata.as_ref()?["properties"].get(name).cloned()
        };
        let own_group = group(&self.content);
        let count = match level {
            Level::None => 0,
            level if level.is_transitive() => usize::MAX,
            _ => 1,
        };
        let peers =
            earlier.filter(|(_, it)| own_group.is_none() || group(&it.content) == own_group);
        let mut reasons = Vec::new();
        for (number, version) in peers.take(count) {
            let old = parsed(
                self.state,
                context_of(self.subject),
                version.id,
                &version.content,
            )?;
            let found = self
                .schema
                .incompatibilities(&old, level, policy.unwrap_or_default());
            reasons.extend(found.iter().map(|one| format!("version {number}: {one}")));
            if reasons.len() >= REASONS_MAX {
                reasons.truncate(REASONS_MAX);
                break;
            }
        }
        Ok(reasons)
    }

    /// The id and the number of the next version.
    fn next_place(&self, draft: &Draft) -> Result<(i32, i32)> {
        let state = self.state;
        let subject = self.subject;
        let number = successor(state.highest_version(subject), "version")?;
        if let Some(asked) = draft.version.filter(|asked| *asked != number) {
            return Err(Code::InvalidSchema.because(format!(
                "The request names version {asked}, but the next version of '{subject}' is {number}"
            )));
        }
        let reasons = self.conflicts(state.live_versions(subject).rev())?;
        if !reasons.is_empty() {
            return Err(Code::Incompatible.because(format!(
                "Schema being registered is incompatible with an earlier schema for subject {subject:?} under {}: {}",
                level(&self.settings),
                reasons.join("; ")
            )));
        }
        let home = context_of(subject);
        let is_same = |id: &i32| {
            state
                .content(home, *id)
                .is_some_and(|it| it.equals(&self.content))
        };
        let id = match state.ids(home, self.content.guid).find(is_same) {
            Some(id) => id,
            None => successor(state.highest_id(home), "id")?,
        };
        Ok((id, number))
    }

    /// The number of a version that is imported with its id.
    fn imported_number(&self, id: i32, asked: Option<i32>) -> Result<i32> {
        let state = self.state;
        let subject = self.subject;
        let known = state.content(context_of(subject), id);
        if known.is_some_and(|known| !self.is(id, known, true)) {
            let message = format!(
                "Overwrite new schema with id {id} is not permitted: it is another schema's"
            );
            return Err(Code::NotPermitted.because(message));
        }
        let number =
            asked.map_or_else(|| successor(state.highest_version(subject), "version"), Ok)?;
        if state
            .version(subject, number)
            .is_some_and(|known| known.id != id)
        {
            return Err(Code::NotPermitted.because(format!(
                "Version {number} of '{subject}' exists with another id; delete it permanently first"
            )));
        }
        Ok(number)
    }
}

fn printed(schema: &Schema, is_normalized: bool) -> String {
    if is_normalized {
        schema.normalized()
    } else {
        schema.text().to_owned()
    }
}

fn successor(highest: i32, what: &str) -> Result<i32> {
    let message = || {
        format!(
            "No {what} is left above {highest}; each subject has its own versions, and each context its own ids"
        )
    };
    highest
        .checked_add(1)
        .ok_or_else(|| Code::NotPermitted.because(message()))
}

/// The references, with the number of the latest version for -1.
fn pinned(
    state: &State,
    subject: &str,
    references: &[Reference],
    is_new: bool,
) -> Result<Vec<Reference>> {
    let pin = |reference: &Reference| {
        let target = subject::qualified(context_of(subject), &reference.subject);
        let (name, with_deleted) = match reference.version {
            -1 => (VersionName::Latest, false),
            number => (VersionName::Number(number), !is_new),
        };
        let found = find_version(state, &target, name, with_deleted);
        let (version, _) = found.map_err(|_| dangling(reference))?;
        Ok(Reference {
            version,
            ..reference.clone()
        })
    };
    references.iter().map(pin).collect()
}

/// Metadata or a rule set, between the default and the override that the settings have for it.
fn layered(settings: &Settings, name: &str, own: Option<&Value>) -> Result<Option<Value>> {
    let [below, above] = ["default", "override"].map(|kind| settings.get(&format!("{kind}{name}")));
    let all = [below, own, above]
        .into_iter()
        .flatten()
        .cloned()
        .reduce(merged);
    // A version inherits from the one before, so it could grow with each change of the settings.
    if to_json(&all).len() > 3 * ANNEX_BYTES_MAX {
        let message = format!("{name} is too large with that of the settings; send a smaller one");
        return Err(Code::TooLarge.because(message));
    }
    Ok(all)
}

/// Members of `over` replace those of `under`. Rules replace those of the same name.
fn merged(under: Value, over: Value) -> Value {
    match (under, over) {
        (Value::Object(mut under), Value::Object(over)) => {
            for (name, value) in over {
                let slot = under.entry(name).or_insert(Value::Null);
                *slot = merged(slot.take(), value);
            }
            under.into()
        }
        (Value::Array(mut under), Value::Array(over)) => {
            let name = |item: &Value| item.get("name").unwrap_or(item).clone();
            let replaced: Vec<Value> = over.iter().map(name).collect();
            under.retain(|item| !replaced.contains(&name(item)));
            under.extend(over);
            under.into()
        }
        (_, over) => over,
    }
}

pub(super) fn register(
    state: &State,
    subject: &str,
    draft: &Draft,
    options: &Options,
) -> Result<Plan> {
    subject::check(subject)?;
    let plan = |records, number, version: &Version| {
        let mut view = version_view(subject, number, version);
        // Python's client caches this text, and its deserializer needs a descriptor there.
        view.schema = draft.descriptor().map_or(view.schema, Into::into);
        let answer = to_json(&view);
        Plan { records, answer }
    };
    // A known schema is neither checked nor written, so that old producers keep working.
    let is_asked = |number, version: &Version| {
        !version.is_deleted
            && draft.id.is_none_or(|id| id == version.id)
            && draft.version.is_none_or(|asked| asked == number)
    };
    let is_import = effective_mode(state, subject) == Mode::Import;
    let strict = Candidate::new(state, subject, draft, options, !is_import);
    let candidate = match strict {
        Ok(candidate) => candidate,
        Err(refusal) => {
            let stored = Candidate::new(state, subject, draft, options, false).ok();
            let (number, known) = stored.and_then(|it| it.find(is_asked)).ok_or(refusal)?;
            return Ok(plan(Vec::new(), number, known));
        }
    };
    if let Some((number, known)) = candidate.find(is_asked) {
        return Ok(plan(Vec::new(), number, known));
    }
    check_writable(state, subject)?;
    check_room(state)?;
    let (id, number) = match (is_import, draft.id) {
        (false, None) => candidate.next_place(draft)?,
        (true, Some(id)) => (id, candidate.imported_number(id, draft.version)?),
        (false, Some(_)) => {
            let message = format!(
                "Subject {subject} is not in import mode, so the request may not name an id"
            );
            return Err(Code::NotPermitted.because(message));
        }
        (true, None) => {
            let message =
                format!("Subject {subject} is in import mode, so the request must name an id");
            return Err(Code::NotPermitted.because(message));
        }
    };
    let home = context_of(subject);
    let version = Version {
        id,
        is_deleted: false,
        content: state
            .content(home, id)
            .cloned()
            .unwrap_or_else(|| Arc::new(candidate.content)),
    };
    let mut records = Vec::new();
    if home != DEFAULT_CONTEXT && !state.context(home).is_some_and(|it| it.is_stored) {
        let value = json!({"tenant": "default", "context": home});
        records.push(Key::Context(home.to_owned()).with(&value));
    }
    records.push(version_record(subject, number, &version));
    Ok(plan(records, number, &version))
}

/// Answers whether a schema may follow one version, or the versions that a registration checks.
pub(super) fn check(
    state: &State,
    subject: &str,
    against: Option<VersionName>,
    draft: &Draft,
    options: &Options,
) -> Result<String> {
    let mut earlier: Vec<_> = state.live_versions(subject).rev().collect();
    match against {
        None => {}
        Some(VersionName::Latest) => earlier.truncate(1),
        Some(VersionName::Number(asked)) => {
            earlier.retain(|(number, _)| *number == asked);
            if earlier.is_empty() {
                return Err(Code::NoVersion.because(format!("Version {asked} not found.")));
            }
        }
    }
    let reasons =
        Candidate::new(state, subject, draft, options, true)?.conflicts(earlier.into_iter())?;
    let mut answer = json!({"is_compatible": reasons.is_empty()});
    if options.verbose && options.hides_reasons && !reasons.is_empty() {
        answer["messages"] = json!([crate::error::HIDDEN_REASONS]);
    } else if options.verbose {
        answer["messages"] = reasons.into();
    }
    Ok(answer.to_string())
}
