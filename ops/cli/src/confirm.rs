//! Shows what a command would destroy, and asks a person at a terminal before it does that.

use std::io::{BufRead, IsTerminal, stderr, stdin};

use streambus_operations::preview::Preview;
use streambus_terminal::output::plain;

use crate::CliError;

/// The flags of a command that destroys something.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Consent {
    dry_run: bool,
    yes: bool,
}

impl Consent {
    /// For a change that destroys nothing.
    pub(crate) const NEEDLESS: Consent = Consent {
        dry_run: false,
        yes: true,
    };

    pub(crate) fn of(dry_run: bool, yes: bool) -> Consent {
        Consent { dry_run, yes }
    }

    /// Whether the command may make its change. It may not in a dry run.
    ///
    /// Only a dry run and a person get the preview. So a script needs no further right, and does
    /// not wait for it.
    ///
    /// # Errors
    /// Those of `preview`, and [`CliError::Refused`] unless the person's answer is yes.
    pub(crate) fn given(
        self,
        preview: impl FnOnce() -> Result<Preview, CliError>,
    ) -> Result<bool, CliError> {
        if !self.dry_run && !self.asks() {
            return Ok(true);
        }
        let preview = preview()?;
        show(&preview);
        if self.dry_run {
            eprintln!("this is a dry run: nothing is changed");
        } else if preview.destroys() {
            ask()?;
        }
        Ok(!self.dry_run)
    }

    /// Whether a person would be asked.
    fn asks(self) -> bool {
        !self.dry_run && !self.yes && stdin().is_terminal() && stderr().is_terminal()
    }

    /// For a command that has a report of its own. `run` takes whether it is a dry run, prints its
    /// report, and returns the preview of what it has found.
    pub(crate) fn rehearse(
        self,
        mut run: impl FnMut(bool) -> Result<Preview, CliError>,
    ) -> Result<(), CliError> {
        if self.given(|| run(true))? {
            run(false)?;
        }
        Ok(())
    }
}

fn show(preview: &Preview) {
    let dependents = preview
        .dependents
        .iter()
        .map(|it| ("in use: ", &it.message));
    let lines = { preview.losses.iter() }
        .map(|loss| ("", loss))
        .chain(preview.notes.iter().map(|note| ("note: ", note)))
        .chain(dependents)
        .chain(preview.unknown.iter().map(|gap| ("unknown: ", gap)));
    for (label, line) in lines {
        eprintln!("{label}{}", plain(line));
    }
}

fn ask() -> Result<(), CliError> {
    eprint!("go on? [y/N] ");
    let mut answer = String::new();
    stdin()
        .lock()
        .read_line(&mut answer)
        .map_err(CliError::Input)?;
    if is_yes(&answer) {
        Ok(())
    } else {
        Err(CliError::Refused("nothing was changed".to_owned()))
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
