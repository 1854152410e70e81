//! The commands that need the broker's library. Those that only talk to a broker are in `ops/cli`.

use std::process::ExitCode;

use streambus_terminal::as_called;
use streambus_terminal::output::print;

pub(crate) mod check;
pub(crate) mod config;
pub(crate) mod dev;
mod hold;
pub(crate) mod queries;
mod registry;
mod reload;
pub(crate) mod security;
mod settings;
pub(crate) mod start;
pub(crate) mod storage;
mod tiering;

/// Prints an error, and returns the exit code.
pub(crate) fn outcome(result: Result<(), String>) -> ExitCode {
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(line) => {
            eprintln!("streambus: {}", as_called(&line));
            ExitCode::FAILURE
        }
    }
}

/// Prints a result, and returns the exit code.
pub(crate) fn printed(text: &str) -> ExitCode {
    outcome(
        print(text)
            .map(drop)
            .map_err(|error| format!("cannot write to standard output: {error}")),
    )
}
