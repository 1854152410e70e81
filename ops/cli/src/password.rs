//! Gets a password from a file, from standard input, or from a person. Never from an argument,
//! which other users of the machine can see.

use std::io::{IsTerminal, Read, stdin};
use std::path::Path;

use console::Term;
use streambus_auth::files;
use streambus_operations::users::PASSWORD_BYTES_MAX;
use streambus_terminal::files::expand_home;

use crate::CliError;

/// The password of a user. A person types a new one twice.
pub(crate) fn read(file: Option<&str>, user: &str, is_new: bool) -> Result<String, CliError> {
    let password = match file.filter(|file| *file != "-") {
        Some(file) => {
            let path = expand_home(file).map_err(CliError::refused)?;
            files::read_secret(Path::new(&path)).map_err(|error| error.to_string())
        }
        None if stdin().is_terminal() => typed(user, is_new),
        None => {
            let mut bytes = Vec::new();
            let mut some = stdin().take(2 * PASSWORD_BYTES_MAX as u64 + 8);
            some.read_to_end(&mut bytes).map_err(CliError::Input)?;
            files::secret(&bytes).map_err(|reason| {
                format!("the password on standard input {reason}, or use --password-file")
            })
        }
    };
    match password.map_err(CliError::Refused)? {
        long if long.len() > PASSWORD_BYTES_MAX => Err(CliError::Refused(format!(
            "a password may have {PASSWORD_BYTES_MAX} bytes"
        ))),
        password => Ok(password),
    }
}

fn typed(user: &str, is_new: bool) -> Result<String, String> {
    let ask = |prompt: &str| {
        eprint!("{prompt}: ");
        let line = Term::stderr()
            .read_secure_line()
            .ok()
            .filter(|line| !line.is_empty());
        line.ok_or("no password was typed; --password-file reads one from a file")
    };
    let password = ask(&format!("password of {user:?}"))?;
    if is_new && ask("again")? != password {
        return Err("the two passwords differ; nothing was changed".to_owned());
    }
    Ok(password)
}
