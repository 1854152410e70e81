//! Names of subjects and contexts.
//!
//! A subject of the default context is known by its bare name, any other as `:.context:name`.
//! Settings have a scope: a subject, a context as `:.context:`, or the empty name for all.

use streambus_proto::acl::TEXT_BYTES_MAX;

use crate::error::{Code, Result, short};

pub(crate) const DEFAULT_CONTEXT: &str = ".";
/// In front of a prefix that selects subjects of all contexts.
pub(crate) const ANY_CONTEXT: &str = ":*:";
/// The scope in which Confluent's registry keeps defaults for all contexts.
const ALL_CONTEXTS: &str = ":.__GLOBAL:";
const CONTEXT_BYTES_MAX: usize = 255;

/// The context and the bare name.
pub(crate) fn split(subject: &str) -> (&str, &str) {
    match subject.strip_prefix(':') {
        Some(rest) if rest.starts_with('.') => rest.split_once(':').unwrap_or((rest, "")),
        _ => (DEFAULT_CONTEXT, subject),
    }
}

pub(crate) fn context_of(subject: &str) -> &str {
    split(subject).0
}

/// The one spelling of a name that is used in `context`. A context in the name wins.
pub(crate) fn qualified(context: &str, name: &str) -> String {
    let (context, name) = if name.starts_with(":.") {
        split(name)
    } else {
        (context, name)
    };
    if context == DEFAULT_CONTEXT && !name.starts_with(":.") {
        name.to_owned()
    } else {
        format!(":{context}:{name}")
    }
}

/// A scope and those that it inherits from, the narrowest first.
pub(crate) fn scopes(scope: &str) -> Vec<String> {
    let context = qualified(context_of(scope), "");
    let mut scopes = vec![
        scope.to_owned(),
        context,
        String::new(),
        ALL_CONTEXTS.to_owned(),
    ];
    scopes.dedup();
    scopes
}

/// Whether a scope holds for a subject.
pub(crate) fn covers(scope: &str, subject: &str) -> bool {
    match split(scope) {
        _ if scope.is_empty() || scope == ALL_CONTEXTS => true,
        (context, "") => context == context_of(subject),
        _ => scope == subject,
    }
}

/// Checks the scope of something that is stored.
pub(crate) fn check_scope(scope: &str) -> Result<()> {
    let why = if scope.len() > TEXT_BYTES_MAX {
        format!(
            "it has {} bytes, and may have {TEXT_BYTES_MAX}",
            scope.len()
        )
    } else if context_of(scope).len() > CONTEXT_BYTES_MAX {
        format!("its context may have {CONTEXT_BYTES_MAX} bytes")
    } else if scope.contains(char::is_control) {
        "it has a control character".to_owned()
    } else if scope == "*" || scope.starts_with(ANY_CONTEXT) || split(scope).1.starts_with(":.") {
        "it looks like a wildcard, or has two contexts".to_owned()
    } else {
        return Ok(());
    };
    let message = format!("The subject {:?} is invalid: {why}", short(scope));
    Err(Code::InvalidSubject.because(message))
}

/// Checks the name of a subject that gets a version.
pub(crate) fn check(subject: &str) -> Result<()> {
    check_scope(subject)?;
    if matches!(split(subject).1, "" | "__GLOBAL" | "__EMPTY") || subject.starts_with(ALL_CONTEXTS)
    {
        let message = format!("The subject {subject:?} is invalid: its name is empty or reserved");
        return Err(Code::InvalidSubject.because(message));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_has_one_spelling() {
        for (context, name, expected) in [
            (".", "a", "a"),
            (".", ":.:a", "a"),
            (".", ":a:b", ":a:b"),
            (".x", "a", ":.x:a"),
            (".x", ":.y:a:b", ":.y:a:b"),
            (".x", ":.:a", "a"),
            (".", ":.x", ":.x:"),
            (".", ":.:", ""),
            (".", ":.::.x:a", ":.::.x:a"),
        ] {
            assert_eq!(qualified(context, name), expected, "{context} {name}");
            assert_eq!(qualified(".", expected), expected);
        }
    }

    #[test]
    fn odd_names_are_refused() {
        for name in [
            "",
            ":.x:",
            "a\n",
            "*",
            ":*:a",
            "__GLOBAL",
            ":.x::.y:a",
            &"a".repeat(1_025),
        ] {
            assert_eq!(
                check(name).unwrap_err().code,
                Code::InvalidSubject,
                "{name}"
            );
        }
        assert_eq!(check(":.x:a/b é.proto"), Ok(()));
    }
}
