//! Why a query is refused, and why a task stops.

use streambus_schemas::SchemaId;

/// A query that is refused, with the place in its text. The message says what to do.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, column {column}: {message}")]
pub struct SqlError {
    /// What is wrong, and the remedy.
    pub message: String,
    /// From 1.
    pub line: u32,
    /// In characters, from 1.
    pub column: u32,
}

impl SqlError {
    pub(crate) fn new(at: sqlparser::tokenizer::Location, message: impl Into<String>) -> SqlError {
        let number = |number: u64| u32::try_from(number).unwrap_or(u32::MAX).max(1);
        SqlError {
            message: message.into(),
            line: number(at.line),
            column: number(at.column),
        }
    }

    /// The part of `text` around the error, and below it a line with a caret.
    pub fn pointer(&self, text: &str) -> String {
        let text = text.trim_start_matches('\u{feff}');
        let line = text.lines().nth((self.line as usize).saturating_sub(1));
        let before = (self.column as usize).saturating_sub(1);
        let skipped = before.saturating_sub(60);
        let shown = line.unwrap_or("").chars().skip(skipped).take(110);
        let shown: String = shown
            .map(|c| if c.is_control() { ' ' } else { c })
            .collect();
        format!("{shown}\n{}^", " ".repeat(before - skipped))
    }
}

/// Why a task did not take a record.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Halt {
    /// The step is over, and the work is not. Take the output if it is large, and repeat the call.
    #[error("the task has more work to do")]
    Busy,
    /// Look the schema up, add it, and process the record again.
    #[error("the record needs schema {0}")]
    NeedsSchema(SchemaId),
    /// Commit what was processed, and pause.
    #[error(
        "the state has {bytes} bytes, and the limit is {bytes_max}; raise the limit, or keep less \
         with shorter windows, a lateness or an expiry"
    )]
    StateFull {
        /// The size of the task's state.
        bytes: usize,
        /// Its limit.
        bytes_max: usize,
    },
    /// An internal topic has a record that this release did not write. The query cannot go on.
    #[error("{0}; upgrade this worker, or create the query again")]
    Corrupt(String),
}
