//! The shell's line editor, and its history.

use std::fs::DirBuilder;
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;

use rustyline::error::ReadlineError;
use rustyline::{Behavior, Config, DefaultEditor};

use crate::CliError;

const HISTORY_ENTRIES_MAX: usize = 1_000;

pub(super) enum Keystrokes {
    Line(String),
    /// Ctrl-C.
    Discard,
    /// Ctrl-D.
    End,
}

pub(super) struct Prompt {
    editor: DefaultEditor,
    file: Option<PathBuf>,
}

impl Prompt {
    pub(super) fn open() -> Result<Prompt, CliError> {
        // Standard output may be a file for the rows.
        let config = Config::builder()
            .behavior(Behavior::PreferTerm)
            .history_ignore_space(true);
        let config = config
            .max_history_size(HISTORY_ENTRIES_MAX)
            .map_err(failed)?;
        let mut editor = DefaultEditor::with_config(config.build()).map_err(failed)?;
        let folder = streambus_terminal::profile::folder().ok();
        let folder = folder.filter(|it| {
            DirBuilder::new()
                .recursive(true)
                .mode(0o700)
                .create(it)
                .is_ok()
        });
        let file = folder.map(|folder| folder.join("sql-history"));
        if let Some(file) = &file {
            // The first shell finds none.
            let _ = editor.load_history(file);
        }
        Ok(Prompt { editor, file })
    }

    pub(super) fn read(&mut self, prompt: &str) -> Result<Keystrokes, CliError> {
        match self.editor.readline(prompt) {
            Ok(line) => Ok(Keystrokes::Line(line + "\n")),
            Err(ReadlineError::Interrupted) => Ok(Keystrokes::Discard),
            Err(ReadlineError::Eof) => Ok(Keystrokes::End),
            Err(error) => Err(failed(error)),
        }
    }

    /// Keeps all lines of a statement as one entry.
    pub(super) fn remember(&mut self, text: &str) {
        if self.editor.add_history_entry(text.trim_end()).is_ok()
            && let Some(file) = &self.file
            && let Err(error) = self.editor.append_history(file)
        {
            eprintln!("the history is not saved in {}: {error}", file.display());
            self.file = None;
        }
    }
}

fn failed(error: ReadlineError) -> CliError {
    CliError::Input(io::Error::other(error))
}
