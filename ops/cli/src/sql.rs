//! `streambus query` and `streambus sql`.

mod excerpt;
mod export;
mod prompt;
mod query;
mod rows;
mod shell;
mod text;
mod worker;

use std::io::Read;

use streambus_auth::text::{Charset, decode};
use streambus_sql::Plan;
use streambus_terminal::output::plain;

use crate::CliError;

pub use query::QueryCommand;
pub use shell::SqlCommand;

/// More than the longest query, with room for several in a file.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Reads a size such as `64MiB`.
fn size(text: &str) -> Result<u64, String> {
    let size = streambus_settings::units::parse_size(text).or(text.parse().ok());
    size.ok_or_else(|| "expected a size such as 64MiB".to_owned())
}

/// Reads a file of SQL. `-` is standard input.
fn read_sql(path: &str) -> Result<String, CliError> {
    let refused =
        |why: &dyn std::fmt::Display| CliError::Refused(format!("cannot read {path}: {why}"));
    let file: Box<dyn Read> = match path {
        "-" => Box::new(std::io::stdin()),
        _ => Box::new(std::fs::File::open(path).map_err(|error| refused(&error))?),
    };
    let mut bytes = Vec::new();
    let read = file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    if read.map_err(|error| refused(&error))? as u64 > FILE_BYTES_MAX {
        return Err(refused(&"it has more than 1 MiB"));
    }
    let text = decode(&bytes, Charset::Utf8).map_err(|error| refused(&error))?;
    Ok(text.into_owned())
}

/// Plans a text. The error shows the line and points at the place.
fn planned(text: &str) -> Result<Plan, CliError> {
    streambus_sql::compile(text).map_err(|error| {
        let pointer: Vec<String> = error.pointer(text).lines().map(plain).collect();
        CliError::Refused(format!(
            "{}\n{}",
            plain(&error.to_string()),
            pointer.join("\n")
        ))
    })
}

/// Runs a command on a thread with room for the parser's recursion.
fn with_large_stack(run: impl FnOnce() -> Result<(), CliError> + Send) -> Result<(), CliError> {
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new()
            .stack_size(streambus_sql::STACK_BYTES)
            .spawn_scoped(scope, run);
        let thread =
            thread.map_err(|error| CliError::Refused(format!("no thread starts: {error}")))?;
        thread
            .join()
            .unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

fn print(text: &str) -> Result<(), CliError> {
    streambus_terminal::output::print(text)
        .map(drop)
        .map_err(CliError::Output)
}
