//! `LIKE` and regular expressions. Patterns are constants, compiled once, and match in linear time.

use regex::{Regex, RegexBuilder};

use super::Outcome;
use crate::expr::check_length;
use crate::values::{Failure, Value};

const COMPILED_BYTES_MAX: usize = 1 << 20;

#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Action {
    Test,
    /// Returns this group of the first match.
    Extract(usize),
    /// Replaces the first `times` matches. In `with`, `\1` is a group.
    Replace {
        with: String,
        times: usize,
    },
}

#[derive(Debug, Clone)]
pub(crate) struct Pattern {
    regex: Regex,
    action: Action,
}

impl Pattern {
    pub(crate) fn new(regex: &str, action: Action) -> Result<Pattern, Failure> {
        let mut builder = RegexBuilder::new(regex);
        let regex = builder
            .size_limit(COMPILED_BYTES_MAX)
            .build()
            .map_err(|error| {
                let error = error.to_string();
                let reason = error
                    .lines()
                    .last()
                    .unwrap_or("")
                    .trim_start_matches("error: ");
                format!("the pattern is invalid: {reason}")
            })?;
        Ok(Pattern { regex, action })
    }

    /// The regular expression for a pattern of `LIKE`.
    pub(crate) fn of_like(like: &str, escape: Option<char>, ignores_case: bool) -> String {
        let mut regex = String::from(if ignores_case { "(?si)^" } else { "(?s)^" });
        let mut letters = like.chars();
        while let Some(letter) = letters.next() {
            regex += &match letter {
                _ if Some(letter) == escape => {
                    regex::escape(&letters.next().unwrap_or(letter).to_string())
                }
                '%' => ".*".to_owned(),
                '_' => ".".to_owned(),
                _ => regex::escape(&letter.to_string()),
            };
        }
        regex + "$"
    }

    /// What a clone copies.
    pub(crate) fn replacement_bytes(&self) -> usize {
        match &self.action {
            Action::Replace { with, .. } => with.len(),
            Action::Test | Action::Extract(_) => 0,
        }
    }

    pub(crate) fn apply(&self, value: &Value<'_>) -> Outcome {
        if value.is_null() {
            return Ok(Value::Null);
        }
        let text = value.text();
        Ok(match &self.action {
            Action::Test => Value::Bool(self.regex.is_match(&text)),
            Action::Extract(group) => {
                let found = self.regex.captures(&text).and_then(|all| all.get(*group));
                found.map_or("", |found| found.as_str()).to_owned().into()
            }
            Action::Replace { with, times } => self.replace(&text, with, *times)?.into(),
        })
    }

    fn replace(&self, text: &str, with: &str, times: usize) -> Result<String, Failure> {
        let mut out = String::new();
        let mut done = 0;
        for groups in self.regex.captures_iter(text).take(times) {
            let whole = groups.get_match();
            out.push_str(&text[done..whole.start()]);
            done = whole.end();
            crate::work::read(with.len())?;
            let mut letters = with.chars();
            while let Some(letter) = letters.next() {
                let escaped = if letter == '\\' { letters.next() } else { None };
                match escaped.and_then(|digit| digit.to_digit(10)) {
                    Some(index) => out.extend(groups.get(index as usize).map(|one| one.as_str())),
                    None => out.push(escaped.unwrap_or(letter)),
                }
                check_length(out.len())?;
            }
        }
        Ok(out + &text[done..])
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.regex.as_str() == other.regex.as_str() && self.action == other.action
    }
}
