//! The regular expressions of a JSON Schema. They run in linear time.

use std::sync::OnceLock;

use regex::{Regex, RegexBuilder};

use crate::DataError;
use crate::budget::Budget;
use crate::error::brief;

/// The most memory of one compiled expression.
const COMPILED_BYTES_MAX: usize = 2 << 20;
/// Compiling takes 20 µs to a few milliseconds.
const COMPILE_UNITS: usize = 100;

#[derive(Debug)]
pub(super) struct Pattern {
    pub(super) source: String,
    /// Compiled at first use, because most schemas are only stored and compared.
    compiled: OnceLock<Option<Regex>>,
}

impl Pattern {
    /// Checks the syntax. Look-around and back-references pass, though they cannot be matched.
    pub(super) fn new(source: &str) -> Result<Pattern, String> {
        let checked = RegexBuilder::new(&translated(source)).size_limit(0).build();
        if let Err(regex::Error::Syntax(text)) = checked
            && !text.contains("not supported")
        {
            let why = text
                .lines()
                .last()
                .unwrap_or_default()
                .trim_start_matches("error: ");
            // Java, whose expressions Confluent's registry takes, knows more escapes and classes.
            if why.starts_with("unclosed") || why.starts_with("unopened") || why.contains("missing")
            {
                return Err(format!(
                    "`{}` is not a regular expression: {why}",
                    brief(source)
                ));
            }
        }
        Ok(Pattern {
            source: source.to_owned(),
            compiled: OnceLock::new(),
        })
    }

    /// Ends the work if the pattern cannot be matched: no verdict would be true.
    pub(super) fn matches(&self, text: &str, budget: &mut Budget) -> Result<bool, DataError> {
        if self.compiled.get().is_none() {
            budget.spend(if budget.is_brief() {
                usize::MAX
            } else {
                COMPILE_UNITS
            })?;
        }
        budget.spend(2 + text.len() / 4)?;
        let compiled = self.compiled.get_or_init(|| {
            let mut builder = RegexBuilder::new(&translated(&self.source));
            builder.size_limit(COMPILED_BYTES_MAX).build().ok()
        });
        compiled.as_ref().map(|regex| regex.is_match(text)).ok_or_else(|| {
            budget.give_up(&format!(
                "the pattern `{}` cannot be matched in bounded time; write it without look-around, back-references and large counts",
                brief(&self.source)
            ))
        })
    }
}

/// Turns ECMAScript's syntax into that of the `regex` crate, where `\d` and `\w` cover Unicode.
fn translated(source: &str) -> String {
    let mut out = String::new();
    let mut in_class = false;
    let mut characters = source.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => match characters.next() {
                Some('d') => out.push_str("[0-9]"),
                Some('D') => out.push_str("[^0-9]"),
                Some('w') => out.push_str("[0-9A-Za-z_]"),
                Some('W') => out.push_str("[^0-9A-Za-z_]"),
                Some(plain @ ('<' | '>')) => out.push(plain),
                other => out.extend(Some('\\').into_iter().chain(other)),
            },
            '[' | '&' | '~' if in_class => out.extend(['\\', character]),
            '{' if !characters
                .as_str()
                .starts_with(|next: char| next.is_ascii_digit())
                && !["\\p", "\\P", "\\u", "\\x"]
                    .iter()
                    .any(|escape| out.ends_with(escape)) =>
            {
                out.push_str("\\{");
            }
            _ => {
                in_class = character == '[' || in_class && character != ']';
                out.push(character);
            }
        }
    }
    out
}
