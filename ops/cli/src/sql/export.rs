//! `streambus sql --format parquet`: a whole file, or none.

use std::fs::{self, File, Permissions};
use std::io::{self, IsTerminal, Write, stderr, stdout};
use std::os::fd::AsFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use streambus_client::blocking::Client;
use streambus_export::{ColumnTypes, Export, ExportError, Outcome};
use streambus_sql::CellRows;
use streambus_streams::select::{Excerpt, Extent, Select};
use streambus_terminal::files::expand_home;
use streambus_terminal::output::{count, plain};
use streambus_terminal::progress::Progress;
use tempfile::NamedTempFile;

use super::shell::warn;
use crate::CliError;

/// The second attempt knows the types of the late rows. Only rows before those can need more.
const ATTEMPTS_MAX: usize = 4;
/// How often a log gets a line of progress. A terminal has a bar.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// Where the file goes.
pub(super) enum Target {
    Stdout,
    /// A hidden file beside `path`. It is removed unless it takes that name.
    File {
        draft: NamedTempFile,
        path: PathBuf,
    },
}

impl Target {
    pub(super) fn open(output: Option<&str>) -> Result<Target, CliError> {
        let Some(given) = output.filter(|it| *it != "-") else {
            if stdout().is_terminal() {
                return Err(CliError::Refused(
                    "Parquet is binary, and standard output is a terminal; add --output FILE"
                        .into(),
                ));
            }
            return Ok(Target::Stdout);
        };
        let path = expand_home(given).map_err(CliError::refused)?;
        // A link stays, and the file behind it is replaced.
        let path = fs::canonicalize(&path).unwrap_or(path.into());
        let older = fs::metadata(&path).ok();
        if given.is_empty()
            || given.ends_with('/')
            || older.as_ref().is_some_and(|it| !it.is_file())
        {
            return Err(CliError::Refused(format!(
                "--output {given:?} is no regular file; name one, or redirect standard output"
            )));
        }
        let create = || {
            let draft = tempfile::Builder::new()
                .prefix(".streambus-")
                .suffix(".partial")
                .permissions(Permissions::from_mode(
                    older.as_ref().map_or(0o666, |_| 0o600),
                ))
                .tempfile_in(folder_of(&path))?;
            // Who could not read the older file must not read this one.
            if let Some(older) = &older {
                draft.as_file().set_permissions(older.permissions())?;
            }
            io::Result::Ok(draft)
        };
        match create() {
            Ok(draft) => Ok(Target::File { draft, path }),
            Err(error) => Err(unwritable(&path, &error)),
        }
    }

    /// A file begins empty again.
    fn writer(&self) -> Result<Box<dyn Write + Send>, CliError> {
        let file = match self {
            Target::Stdout => stdout().as_fd().try_clone_to_owned().map(File::from),
            Target::File { draft, .. } => {
                let mut file = draft.as_file();
                let emptied = file.set_len(0).and_then(|()| io::Seek::rewind(&mut file));
                emptied.and_then(|()| file.try_clone())
            }
        };
        Ok(Box::new(file.map_err(|error| self.unwritable(&error))?))
    }

    /// Without the first sync, a power failure could leave an empty file in place of the older one.
    fn keep(self) -> Result<(), CliError> {
        let Target::File { draft, path } = self else {
            return Ok(());
        };
        let rename = || {
            draft.as_file().sync_all()?;
            draft.persist(&path)?;
            // A folder that may only be written cannot be opened.
            File::open(folder_of(&path)).map_or(Ok(()), |folder| folder.sync_all())
        };
        rename().map_err(|error| unwritable(&path, &error))
    }

    fn unwritable(&self, why: &dyn std::fmt::Display) -> CliError {
        match self {
            Target::Stdout => unwritable(Path::new("standard output"), why),
            Target::File { path, .. } => unwritable(path, why),
        }
    }

    fn failure(&self, error: ExportError) -> CliError {
        match error {
            ExportError::Write(why) => self.unwritable(&why),
            late @ ExportError::Outgrown { .. } if matches!(self, Target::Stdout) => {
                CliError::Refused(plain(&format!(
                    "{late}, or add --output FILE, which can be written again"
                )))
            }
            other => CliError::Refused(plain(&other.to_string())),
        }
    }
}

fn folder_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

fn unwritable(path: &Path, why: &dyn std::fmt::Display) -> CliError {
    CliError::Refused(plain(&format!("cannot write to {}: {why}", path.display())))
}

/// A statement whose rows become a file.
pub(super) struct ExportJob<'a> {
    pub(super) text: &'a str,
    pub(super) excerpt: Option<Excerpt>,
    pub(super) state_bytes_max: usize,
    pub(super) allows_partial: bool,
    pub(super) stop: &'a AtomicBool,
}

impl ExportJob<'_> {
    pub(super) fn run(
        &self,
        reader: &mut Client,
        asker: &mut Client,
        target: Target,
    ) -> Result<(), CliError> {
        let excerpt = self.excerpt.as_ref();
        let mut types = None;
        for number in 1..=ATTEMPTS_MAX {
            let mut select = Select::new(
                asker,
                self.text,
                Extent::Stored,
                excerpt,
                self.state_bytes_max,
            )?;
            let mut attempt = Attempt {
                target: &target,
                may_repeat: number < ATTEMPTS_MAX && matches!(target, Target::File { .. }),
                types: types.take(),
                export: None,
                rows: 0,
            };
            self.read(&mut select, (reader, asker), &mut attempt)?;
            let rows = count(attempt.rows, "row");
            match attempt.finish(&select)? {
                Outcome::Whole => {
                    target.keep()?;
                    warn(&select);
                    eprintln!("{rows} from {}", count(select.records_read(), "record"));
                    return Ok(());
                }
                Outcome::Outgrown(wider) => types = Some(wider),
            }
            eprintln!("late rows have new columns or wider types; reading the records again");
        }
        unreachable!("the last attempt may not repeat")
    }

    /// Succeeds if the attempt has all rows, or if its writer has failed.
    fn read(
        &self,
        select: &mut Select,
        (reader, asker): (&mut Client, &mut Client),
        attempt: &mut Attempt<'_>,
    ) -> Result<(), CliError> {
        let mut meter = OffsetMeter::start(select.offsets_left());
        let mut taken = Ok(true);
        let ran = select.export(reader, asker, &mut |select, rows| {
            taken = attempt.add(select, rows);
            meter.show(select.offsets_left(), attempt.rows);
            let may_go_on = self.allows_partial || select.rejections().is_empty();
            matches!(taken, Ok(true)) && may_go_on && !self.stop.load(Ordering::Relaxed)
        });
        meter.bar.finish();
        let has_ended = ran?;
        if !taken? {
            return Ok(());
        }
        let refusal = if !has_ended && self.stop.load(Ordering::Relaxed) {
            "stopped before the end"
        } else if select.is_partial() && !self.allows_partial {
            warn(select);
            "the result is partial; --allow-partial accepts that"
        } else {
            assert!(has_ended, "nothing else stops the query");
            return Ok(());
        };
        Err(CliError::Refused(match attempt.target {
            Target::Stdout => format!("the output is no whole file: {refusal}"),
            Target::File { .. } => format!("no file is written: {refusal}"),
        }))
    }
}

/// Starts its export at the first row, when the query knows the schemas of its records.
struct Attempt<'a> {
    target: &'a Target,
    may_repeat: bool,
    /// What earlier attempts have found.
    types: Option<ColumnTypes>,
    export: Option<Export>,
    rows: u64,
}

impl Attempt<'_> {
    fn take_export(&mut self, select: &Select) -> Result<Export, CliError> {
        if let Some(export) = self.export.take() {
            return Ok(export);
        }
        let declared = || ColumnTypes::new(select.declared_columns());
        let types = self.types.take().unwrap_or_else(declared);
        let started = Export::start(self.target.writer()?, types, self.may_repeat);
        started.map_err(|error| self.target.failure(error))
    }

    /// As [`Export::add`].
    fn add(&mut self, select: &Select, rows: CellRows) -> Result<bool, CliError> {
        if rows.count() == 0 {
            return Ok(true);
        }
        self.rows += rows.count() as u64;
        let export = self.take_export(select)?;
        Ok(self.export.insert(export).add(rows))
    }

    fn finish(mut self, select: &Select) -> Result<Outcome, CliError> {
        let finished = self.take_export(select)?.finish();
        finished.map_err(|error| self.target.failure(error))
    }
}

/// Shows how many offsets of the range are fetched.
struct OffsetMeter {
    bar: Progress,
    total: u64,
    done: u64,
    /// When the log had its last line. `None` on a terminal.
    logged: Option<Instant>,
}

impl OffsetMeter {
    fn start(total: u64) -> OffsetMeter {
        OffsetMeter {
            bar: Progress::start("exporting".to_owned(), Some(total)),
            total,
            done: 0,
            logged: (!stderr().is_terminal()).then(Instant::now),
        }
    }

    fn show(&mut self, left: u64, rows: u64) {
        let done = self.total.saturating_sub(left).max(self.done);
        self.bar.advance(done - self.done);
        self.done = done;
        if self.logged.is_some_and(|it| it.elapsed() >= LOG_EVERY) {
            let total = self.total;
            eprintln!(
                "exporting: {done} of {total} offsets, {}",
                count(rows, "row")
            );
            self.logged = Some(Instant::now());
        }
    }
}
