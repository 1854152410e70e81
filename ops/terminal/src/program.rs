//! The name under which this program was started. Commands in messages begin with it, so that they
//! can be typed as shown.

use std::ffi::OsString;

/// The name if the process does not know its own.
const NAME: &str = "streambus";

/// This program as it was started: a name on the PATH, or a path.
pub fn program() -> String {
    called(std::env::args_os().next())
}

fn called(first: Option<OsString>) -> String {
    let first = first.and_then(|first| first.into_string().ok());
    match first {
        Some(first) if !first.is_empty() && first.contains(char::is_whitespace) => {
            format!("'{first}'")
        }
        Some(first) if !first.is_empty() => first,
        _ => NAME.to_owned(),
    }
}

/// Replaces the program's name in a message's commands (`streambus VERB` between backticks), so
/// that they can be typed as shown.
pub fn as_called(text: &str) -> String {
    under(text, &program())
}

fn under(text: &str, program: &str) -> String {
    text.replace("`streambus ", &format!("`{program} "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commands_are_shown_as_they_can_be_typed() {
        // Proves: a program started by a path is shown with that path. The bare name is shown if it
        // was started by name, or if the first argument is missing or empty.
        for (first, expected) in [
            (Some("streambus"), "streambus"),
            (
                Some("./target/release/streambus"),
                "./target/release/streambus",
            ),
            (Some("my tools/streambus"), "'my tools/streambus'"),
            (Some(""), "streambus"),
            (None, "streambus"),
        ] {
            assert_eq!(called(first.map(OsString::from)), expected);
        }
        let text = "streambus: no topic; `streambus topic list` shows all";
        let expected = "streambus: no topic; `./streambus topic list` shows all";
        assert_eq!(under(text, "./streambus"), expected);
    }
}
