//! Chooses topics and groups by name.

use std::collections::BTreeSet;

use regex::{Regex, RegexBuilder};
use streambus_proto::inserted::Inserted;

use crate::error::{MirrorError, Result};

const PATTERN_BYTES_MAX: usize = 16 << 10;
/// The most memory for the compiled form.
const COMPILED_BYTES_MAX: usize = 4 << 20;

/// Regular expressions, separated by commas. A name matches if one expression matches all of it.
#[derive(Debug, Clone)]
pub(crate) struct Pattern(Option<Regex>);

impl Pattern {
    /// An empty text matches nothing. `what` names the option in an error.
    pub(crate) fn new(what: &str, text: &str) -> Result<Pattern> {
        if text.len() > PATTERN_BYTES_MAX {
            let message = format!("{what} may have {PATTERN_BYTES_MAX} bytes; use a wildcard");
            return Err(MirrorError::Invalid(message));
        }
        if text.trim().is_empty() {
            return Ok(Pattern(None));
        }
        let compile = |source: &str| {
            let built = RegexBuilder::new(source)
                .size_limit(COMPILED_BYTES_MAX)
                .build();
            built.map_err(|error| {
                let error = error.to_string();
                let reason = error.lines().last().unwrap_or_default();
                MirrorError::Invalid(format!(
                    "{what} {text:?} is no regular expression ({}); write for instance 'orders,payments-.*'",
                    reason.trim_start_matches("error: ")
                ))
            })
        };
        let alternatives = split_expressions(text).join("|");
        // The text must compile without the anchors too, because `a)|(b` would escape them.
        compile(&alternatives)?;
        Ok(Pattern(Some(compile(&format!("^(?:{alternatives})$"))?)))
    }

    /// The topics that a command names, or all.
    pub(crate) fn topics_or_all(text: Option<&str>) -> Result<Pattern> {
        Pattern::new("topics", text.unwrap_or(".*"))
    }

    pub(crate) fn matches(&self, name: &str) -> bool {
        self.0.as_ref().is_some_and(|regex| regex.is_match(name))
    }
}

/// A set of names that one ACL can describe: all names with a prefix, or a single name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Scope {
    Prefix(String),
    Name(String),
}

impl Scope {
    pub(crate) fn contains(&self, name: &str) -> bool {
        match self {
            Scope::Prefix(prefix) => name.starts_with(prefix),
            Scope::Name(own) => own == name,
        }
    }

    pub(crate) fn includes(&self, other: &Scope) -> bool {
        match (self, other) {
            (Scope::Name(_), Scope::Prefix(_)) => false,
            (_, Scope::Prefix(text) | Scope::Name(text)) => self.contains(text),
        }
    }

    /// The names that are in both.
    pub(crate) fn intersection(&self, other: &Scope) -> Option<Scope> {
        if self.includes(other) {
            Some(other.clone())
        } else {
            other.includes(self).then(|| self.clone())
        }
    }
}

/// The names that one regular expression can match, as an ACL would describe them.
#[derive(Debug)]
pub(crate) struct ExpressionScope {
    pub(crate) scope: Scope,
    /// Whether the expression matches every name in the scope, as `pay-.*` does and `pay-[ab]` not.
    pub(crate) is_exact: bool,
}

/// The scope of each expression in a pattern. A dot without `*` counts as a literal dot, because
/// people mean it so in a name like `orders.eu`.
pub(crate) fn scopes(text: &str) -> Vec<ExpressionScope> {
    let is_plain = |letter: char| letter.is_alphanumeric() || "._-/".contains(letter);
    let alternatives = split_expressions(text).into_iter().flat_map(|part| {
        if part.contains(['(', '[']) {
            vec![part]
        } else {
            part.split('|').collect()
        }
    });
    let scope = |part: &str| {
        let part = part.trim_start_matches('^').trim_end_matches('$');
        let stem = part.strip_suffix(".*");
        let plain = stem.unwrap_or(part).replace("\\.", ".");
        let (scope, is_exact) = match plain.find(|letter| !is_plain(letter)) {
            None if stem.is_some() => (Scope::Prefix(plain), true),
            None => (Scope::Name(plain), true),
            Some(_) if plain.contains('|') => (Scope::Prefix(String::new()), false),
            // The letter before the special character may be optional, as in `ab?`.
            Some(end) => (
                Scope::Prefix(plain[..plain.floor_char_boundary(end.saturating_sub(1))].to_owned()),
                false,
            ),
        };
        ExpressionScope { scope, is_exact }
    };
    alternatives
        .filter(|part| !part.is_empty())
        .map(scope)
        .collect()
}

/// The literal names in a pattern that are not among `topics`.
pub(crate) fn unmatched_names<'n>(
    text: &str,
    topics: impl Iterator<Item = &'n str>,
) -> BTreeSet<String> {
    let names = scopes(text)
        .into_iter()
        .filter_map(|expression| match expression.scope {
            Scope::Name(name) => Some(name),
            Scope::Prefix(_) => None,
        });
    let mut names: BTreeSet<_> = names.filter(|name| !name.is_empty()).inserted();
    for topic in topics {
        names.remove(topic);
    }
    names
}

/// Splits a pattern at its commas, except at those within an expression such as `a{1,3}`.
fn split_expressions(text: &str) -> Vec<&str> {
    let mut depth = 0_usize;
    let mut is_escaped = false;
    let separates = |letter: char| {
        if is_escaped {
            is_escaped = false;
            return false;
        }
        match letter {
            '\\' => is_escaped = true,
            '{' | '[' => depth += 1,
            '}' | ']' => depth = depth.saturating_sub(1),
            _ => {}
        }
        letter == ',' && depth == 0
    };
    text.split(separates).map(str::trim).collect()
}

#[cfg(test)]
mod tests {
    use streambus_shards::sim::mutated;

    use super::*;

    #[test]
    fn a_pattern_matches_whole_names() {
        for (text, name, expected) in [
            ("orders", "orders", true),
            ("orders", "orders-eu", false),
            ("a|b", "ab", false),
            ("a, pay-.*", "pay-eu", true),
            ("a{1,2},b", "aa", true),
            ("^a$", "a", true),
            ("", "", false),
        ] {
            let pattern = Pattern::new("topics", text).unwrap();
            assert_eq!(pattern.matches(name), expected, "{text} {name}");
        }
        for wrong in ["*", "a)|(b", "[a"] {
            let error = Pattern::new("topics", wrong).unwrap_err().to_string();
            assert!(error.contains("is no regular expression"), "{error}");
        }
    }

    #[test]
    fn any_bytes_are_a_pattern_or_an_error_of_one_line() {
        mutated(&[Vec::from("a{1,2},[b,c]\\,(d|e).*")], |bytes| {
            scopes(&String::from_utf8_lossy(bytes));
            if let Err(error) = Pattern::new("topics", &String::from_utf8_lossy(bytes)) {
                assert!(!error.to_string().contains('\n'));
            }
        });
    }
}
