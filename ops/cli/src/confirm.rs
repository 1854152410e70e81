//! Asks for confirmation before something is deleted.

use std::io::{BufRead, IsTerminal, stderr, stdin};

use crate::CliError;

/// Asks whether to delete `what`, if a person is at the terminal.
///
/// # Errors
/// [`CliError::Refused`] unless the answer is yes.
pub fn confirm_deletion(what: &str) -> Result<(), CliError> {
    if !stdin().is_terminal() || !stderr().is_terminal() {
        return Ok(());
    }
    eprint!("delete {what}? [y/N] ");
    let mut answer = String::new();
    stdin()
        .lock()
        .read_line(&mut answer)
        .map_err(CliError::Input)?;
    if is_yes(&answer) {
        Ok(())
    } else {
        Err(CliError::Refused("nothing was deleted".to_owned()))
    }
}

fn is_yes(answer: &str) -> bool {
    matches!(answer.trim().to_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_yes_deletes() {
        // Proves: an empty or unclear answer keeps the records.
        for (answer, wanted) in [
            ("y\n", true),
            ("YES\n", true),
            ("\n", false),
            ("yep\n", false),
        ] {
            assert_eq!(is_yes(answer), wanted, "{answer}");
        }
    }
}
