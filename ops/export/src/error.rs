//! Why an export fails.

use parquet::errors::ParquetError;

/// Why an export has no whole file.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ExportError {
    /// No type holds all values of a column exactly.
    #[error("column {path} {problem}; select it as {column}::{cast} AS {column}")]
    Misfit {
        /// The column and the members in it that lead to the value, as SQL writes them.
        path: String,
        /// The column alone.
        column: String,
        /// What is wrong with the value.
        problem: String,
        /// A type that takes all values.
        cast: &'static str,
    },
    /// A late value needs another type, and the rows cannot be written again.
    #[error(
        "column {column} is new or needs another type after the first rows were written; select \
         it as {column}::{cast} AS {column}"
    )]
    Outgrown {
        /// Its name, as SQL writes it.
        column: String,
        /// A type that takes the values so far.
        cast: String,
    },
    /// The result passes a bound. The text has the remedy.
    #[error("{0}")]
    TooLarge(String),
    /// The output has refused bytes.
    #[error("{0}")]
    Write(String),
}

impl From<ParquetError> for ExportError {
    fn from(error: ParquetError) -> ExportError {
        ExportError::Write(match error {
            ParquetError::External(cause) => cause.to_string(),
            other => other.to_string(),
        })
    }
}

/// A name as SQL takes it in any spelling. A long one is cut.
pub(crate) fn quoted(name: &str) -> String {
    let shown = &name[..name.floor_char_boundary(200)];
    format!("\"{}\"", shown.replace('"', "\"\""))
}
