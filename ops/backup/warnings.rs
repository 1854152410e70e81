//! What a command must tell although it goes on.

use streambus_cli::as_called;
use streambus_cli::output::plain;

/// The most warnings that are printed and kept. A manifest's summary has room for them.
const WARNINGS_MAX: usize = 50;
/// The longest warning that is kept.
const WARNING_BYTES_MAX: usize = 600;

/// Sentences that go to standard error at once, and later into the command's JSON.
#[derive(Debug, Default)]
pub(crate) struct Warnings {
    kept: Vec<String>,
    count: usize,
}

impl Warnings {
    pub(crate) fn add(&mut self, text: &str) {
        self.count += 1;
        if self.count <= WARNINGS_MAX {
            let mut text = plain(text);
            eprintln!("warning: {}", as_called(&text));
            text.truncate(text.floor_char_boundary(WARNING_BYTES_MAX));
            self.kept.push(text);
        }
    }

    pub(crate) fn count(&self) -> usize {
        self.count
    }

    /// Says how many were not printed, and returns the others with that sentence.
    pub(crate) fn finish(mut self) -> Vec<String> {
        if self.count > WARNINGS_MAX {
            let text = format!("{} more warnings are not shown", self.count - WARNINGS_MAX);
            eprintln!("warning: {text}");
            self.kept.push(text);
        }
        self.kept
    }
}

/// Up to five names, and the count of the others.
pub(crate) fn some_of(names: &[&str]) -> String {
    const SHOWN: usize = 5;
    let shown = plain(&names[..names.len().min(SHOWN)].join(", "));
    match names.len().saturating_sub(SHOWN) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}
