//! Runs commands of the program.

use std::io::Write;
use std::process::{Command, Output, Stdio};

/// A finished command.
#[derive(Debug)]
pub struct CommandOutput {
    /// Its exit code, or `None` after a signal.
    pub code: Option<i32>,
    /// Its standard output.
    pub out: String,
    /// Its standard error.
    pub errors: String,
}

impl From<Output> for CommandOutput {
    fn from(output: Output) -> Self {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        CommandOutput {
            code: output.status.code(),
            out: text(output.stdout),
            errors: text(output.stderr),
        }
    }
}

impl CommandOutput {
    /// Runs a command to its end, with this input.
    pub fn of(mut command: Command, input: &str) -> CommandOutput {
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut process = command.stdin(Stdio::piped()).spawn().unwrap();
        let mut pipe = process.stdin.take().unwrap();
        std::thread::scope(|scope| {
            // A command that refuses its input ends before it has read it.
            scope.spawn(move || pipe.write_all(input.as_bytes()).ok());
            process.wait_with_output().unwrap().into()
        })
    }

    /// Fails the test unless the command `line` has succeeded.
    #[track_caller]
    pub(crate) fn succeeded(self, line: &str) -> CommandOutput {
        assert_eq!(self.code, Some(0), "{line}: {self:?}");
        self
    }
}

/// Splits a line at blanks. Backticks keep a word together, because SQL and JSON use the quotes.
pub fn words(line: &str) -> Vec<String> {
    let mut is_quoted = false;
    let all = line.split(|character: char| {
        is_quoted ^= character == '`';
        character.is_whitespace() && !is_quoted
    });
    let all = all.filter(|word| !word.is_empty());
    all.map(|word| word.replace('`', "")).collect()
}
