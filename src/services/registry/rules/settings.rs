//! The settings and modes of subjects, of contexts and of the whole registry.

use serde_json::{Value, json};
use streambus_schemas::Level;

use super::{Plan, check_room};
use crate::error::{Code, RegistryError, Result, short};
use crate::record::{Key, Mode, ModeValue, to_json};
use crate::request::{Action, Change, Request};
use crate::state::{Settings, State};
use crate::subject::{self, ANY_CONTEXT};

const LEVEL: &str = "compatibilityLevel";
const ALIAS: &str = "alias";

/// The settings that hold for a scope. Each comes from the narrowest scope that has it.
pub(super) fn effective_config(state: &State, scope: &str) -> Settings {
    let mut settings = state.config(scope).cloned().unwrap_or_default();
    for wider in subject::scopes(scope).iter().skip(1) {
        let inherited = state.config(wider).into_iter().flatten();
        for (name, value) in inherited.filter(|(name, _)| *name != ALIAS) {
            settings.entry(name).or_insert_with(|| value.clone());
        }
    }
    settings
        .entry(LEVEL)
        .or_insert_with(|| Level::default().name().into());
    settings
}

pub(super) fn level(settings: &Settings) -> Level {
    let name = settings.get(LEVEL).and_then(Value::as_str);
    name.and_then(|name| name.parse().ok()).unwrap_or_default()
}

pub(super) fn effective_mode(state: &State, scope: &str) -> Mode {
    let scopes = subject::scopes(scope);
    let mut modes = scopes.iter().filter_map(|scope| state.mode(scope));
    let overriding = modes.clone().find(|mode| *mode == Mode::ReadOnlyOverride);
    overriding.or(modes.next()).unwrap_or_default()
}

/// Returns the mode, unless it forbids changes.
pub(super) fn check_writable(state: &State, scope: &str) -> Result<Mode> {
    match effective_mode(state, scope) {
        Mode::ReadOnly | Mode::ReadOnlyOverride => Err(Code::NotPermitted.because(format!(
            "{} is in read-only mode; set its mode to READWRITE first",
            in_words(scope)
        ))),
        mode => Ok(mode),
    }
}

fn in_words(scope: &str) -> String {
    match scope {
        "" => "The registry".to_owned(),
        name => format!("Subject '{}'", short(name)),
    }
}

/// Replaces a subject that is an alias, unless the request is about its settings.
pub(crate) fn follow_alias(state: &State, request: &mut Request) {
    let follows = matches!(
        request.action,
        Action::OfSubject(_)
            | Action::Change(
                Change::Register(_) | Change::DeleteSubject | Change::DeleteVersion(_)
            )
    );
    if follows && let Some(target) = state.alias(&request.subject) {
        request.subject = target;
    }
}

fn not_set(code: Code, scope: &str, what: &str) -> RegistryError {
    code.because(format!(
        "{} has no {what} of its own; defaultToGlobal=true shows what holds for it",
        in_words(scope)
    ))
}

pub(super) fn get_config(state: &State, scope: &str, inherits: bool) -> Result<String> {
    let mut settings = effective_config(state, scope);
    if !inherits && !scope.is_empty() {
        let own = state.config(scope);
        let own = own.ok_or_else(|| not_set(Code::NoConfig, scope, "compatibility level"))?;
        settings.retain(|name, _| name == LEVEL || own.contains_key(name));
    }
    Ok(to_json(&settings))
}

pub(super) fn set_config(state: &State, scope: &str, changes: &Settings) -> Result<Plan> {
    subject::check_scope(scope)?;
    check_writable(state, scope)?;
    check_room(state)?;
    if let Some(alias) = changes.get(ALIAS).and_then(Value::as_str) {
        subject::check(alias)?;
    }
    let before = state.config(scope);
    let mut settings = before.cloned().unwrap_or_default();
    settings.extend(changes.clone());
    settings.retain(|_, value| !value.is_null());
    let mut records = Vec::new();
    // KafkaJS sets the level with each registration.
    if before != Some(&settings) {
        settings.extend((!scope.is_empty()).then(|| ("subject".to_owned(), scope.into())));
        records.push(Key::Config(scope.to_owned()).with(&settings));
    }
    let mut echo = changes.clone();
    if let Some(level) = echo.remove(LEVEL) {
        echo.insert("compatibility".to_owned(), level);
    }
    let answer = to_json(&echo);
    Ok(Plan { records, answer })
}

/// The plan that removes what a scope has itself, and answers with what it had.
fn removal(state: &State, key: &Key, is_set: bool, answer: String) -> Plan {
    let records = state.tombstones(key).filter(|_| is_set).collect();
    Plan { records, answer }
}

pub(super) fn delete_config(state: &State, scope: &str) -> Result<Plan> {
    let answer = get_config(state, scope, false).map_err(|_| super::no_subject(scope))?;
    check_writable(state, scope)?;
    let key = Key::Config(scope.to_owned());
    Ok(removal(state, &key, state.config(scope).is_some(), answer))
}

pub(super) fn get_mode(state: &State, scope: &str, inherits: bool) -> Result<String> {
    let mode = match state.mode(scope) {
        _ if inherits || scope.is_empty() => effective_mode(state, scope),
        own => own.ok_or_else(|| not_set(Code::NoMode, scope, "mode"))?,
    };
    Ok(json!({"mode": mode}).to_string())
}

pub(super) fn set_mode(state: &State, scope: &str, mode: Mode, force: bool) -> Result<Plan> {
    subject::check_scope(scope)?;
    if state.mode(scope).is_none() {
        check_room(state)?;
    }
    if mode == Mode::Import && !force && effective_mode(state, scope) != Mode::Import {
        let mut covered = state
            .subjects(ANY_CONTEXT)
            .filter(|name| subject::covers(scope, name));
        if covered.any(|name| state.live_versions(name).next().is_some()) {
            return Err(Code::NotPermitted.because(format!(
                "{} has versions, so it cannot change to IMPORT; force=true does it anyway",
                in_words(scope)
            )));
        }
    }
    let subject = (!scope.is_empty()).then(|| scope.to_owned());
    let record = Key::Mode(scope.to_owned()).with(&ModeValue { subject, mode });
    Ok(Plan {
        records: Vec::from_iter((state.mode(scope) != Some(mode)).then_some(record)),
        answer: json!({"mode": mode}).to_string(),
    })
}

pub(super) fn delete_mode(state: &State, scope: &str) -> Result<Plan> {
    let answer = get_mode(state, scope, false).map_err(|_| super::no_subject(scope))?;
    let key = Key::Mode(scope.to_owned());
    Ok(removal(state, &key, state.mode(scope).is_some(), answer))
}
