//! Errors when the log starts.

use std::io;

/// Why the log could not start. Each text is one line with its remedy.
#[derive(Debug, thiserror::Error)]
pub enum LogError {
    /// The system refuses a thread.
    #[error("cannot start the log thread: {}; raise the limits on processes and open files", os_reason(.0))]
    Thread(io::Error),
    /// The log level is invalid.
    #[error(
        "log.level = {level:?} is refused: {reason}; use error, warn, info, debug or trace, or a \
         list such as info,streambus_storage=debug"
    )]
    LogLevel {
        /// The level as given.
        level: String,
        /// Why it is refused.
        reason: String,
    },
    /// Logs were set up twice in one process.
    #[error("logs are already set up in this process")]
    LogsTwice,
}

/// The system's error text, without the number that Rust appends.
pub fn os_reason(error: &io::Error) -> String {
    let text = error.to_string();
    let end = text.find(" (os error").unwrap_or(text.len());
    text.get(..end).unwrap_or_default().to_lowercase()
}
