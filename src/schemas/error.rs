//! What can be wrong with a schema, and with data.

use std::fmt;

/// The most characters of a user's text that a message quotes.
const QUOTED_CHARS_MAX: usize = 120;
/// The most bytes of a path in a message.
const PATH_BYTES_MAX: usize = 400;

/// Why a schema is refused.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SchemaError {
    /// It breaks the rules of its format, or is nested too deeply.
    #[error("{0}")]
    Invalid(String),
    /// It exceeds a limit of size.
    #[error("{0}")]
    TooLarge(String),
}

/// Why data does not fit a schema.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DataError {
    /// The place in the data, such as `/items/0/price`. Empty for the whole.
    pub path: String,
    /// What is wrong there.
    pub reason: String,
}

impl DataError {
    #[cold]
    pub(crate) fn new(reason: impl Into<String>) -> DataError {
        DataError {
            path: String::new(),
            reason: reason.into(),
        }
    }

    /// Puts a step in front of the path. Paths grow on the way out, so valid data pays nothing.
    #[cold]
    pub(crate) fn within(mut self, step: impl fmt::Display) -> DataError {
        if self.path.len() < PATH_BYTES_MAX {
            self.path = format!("/{}{}", brief(&step.to_string()), self.path);
        } else if !self.path.starts_with('…') {
            self.path.insert(0, '…');
        }
        self
    }
}

impl fmt::Display for DataError {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() {
            formatter.write_str(&self.reason)
        } else {
            write!(formatter, "at {}: {}", self.path, self.reason)
        }
    }
}

impl std::error::Error for DataError {}

/// The start of a user's text, for a message. Control characters are escaped.
pub(crate) fn brief(text: &str) -> String {
    clipped(text, QUOTED_CHARS_MAX)
}

/// The message of a library, which may quote a user's text at any length.
pub(crate) fn sentence(text: &str) -> String {
    clipped(text, 4 * QUOTED_CHARS_MAX)
}

fn clipped(text: &str, chars_max: usize) -> String {
    let mut clipped = String::new();
    for (count, character) in text.chars().enumerate() {
        if count == chars_max {
            clipped.push('…');
            break;
        }
        if character.is_control() {
            clipped.extend(character.escape_default());
        } else {
            clipped.push(character);
        }
    }
    clipped
}

/// `path` with one more step, or with an ellipsis if it is long already.
pub(crate) fn extended(path: &str, step: &str) -> String {
    if path.len() < PATH_BYTES_MAX {
        format!("{path}/{}", brief(step))
    } else {
        format!("{}…", path.trim_end_matches('…'))
    }
}
