//! `streambus sql`: one-off `SELECT`s, from the command line, a file or a prompt.

use std::io::{IsTerminal, stdin};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use argh::{ArgsInfo, FromArgValue, FromArgs};
use serde::Serialize;
use streambus_client::blocking::Client;
use streambus_operations::position::Position;
use streambus_operations::range::RecordRange;
use streambus_sql::{Plan, split_statements};
use streambus_streams::select::{Extent, Select};
use streambus_terminal::bootstrap::local_broker;
use streambus_terminal::interrupt::stop_flag;
use streambus_terminal::output::{self, count, plain};
use streambus_terminal::range::{PositionFlag, RangeFlags};

use super::excerpt::{ExcerptSearch, stopped_early};
use super::export::{ExportJob, Target};
use super::prompt::{Keystrokes, Prompt};
use super::rows::RowTable;
use super::{planned, print, read_sql, size, with_large_stack};
use crate::connect::connect;
use crate::time::Age;
use crate::{CliError, json};

/// After this time without a row, a person who follows a query learns why.
const EXPLAIN_AFTER: Duration = Duration::from_secs(5);
const HELP: &str = "End a SELECT with ; to run it. Ctrl-C stops it.
\\follow   switch between the stored records and the live tail
\\topics   list the topics
\\quit     leave, as Ctrl-D does";

/// Run a SELECT over topics, to their end or on their live tail. Without one, open a shell.
#[derive(FromArgs, ArgsInfo)]
#[argh(subcommand, name = "sql")]
#[allow(clippy::struct_excessive_bools, reason = "each is a flag")]
pub struct SqlCommand {
    /// the SELECT, or several with ; between them
    #[argh(positional)]
    text: Option<String>,
    /// a file with the text
    #[argh(option)]
    file: Option<String>,
    /// keep reading new records until Ctrl-C or the LIMIT
    #[argh(switch, short = 'f')]
    follow: bool,
    /// where to begin: start (the default), end (the default of --follow), an offset, -1h30m
    /// (before now), 2026-12-18 or 2026-12-18T10:30 (UTC, or with a zone such as +0200), or another
    /// position of `topic consume`
    #[argh(option)]
    from: Option<PositionFlag>,
    /// stop before this position in each partition, or at its current end; written as --from
    #[argh(option)]
    until: Option<PositionFlag>,
    /// with a time in --until, read less: stop looking for late records when the timestamps stay
    /// this far past it, such as 1h (default: search to the end)
    #[argh(option)]
    margin: Option<Age>,
    /// read the rest if records of the range are deleted
    #[argh(switch)]
    allow_deleted: bool,
    /// print the plan, and run nothing
    #[argh(switch)]
    explain: bool,
    /// exit with 0 also if records gave no row, or an open transaction holds some back
    #[argh(switch)]
    allow_partial: bool,
    /// the most memory for groups, joins and sorting (default: 1GiB)
    #[argh(option, default = "1 << 30", from_str_fn(size))]
    state_limit: u64,
    /// text, json for one object a line, or parquet for a file with typed columns
    #[argh(option, default = "RowFormat::Text")]
    format: RowFormat,
    /// the file for --format parquet; an older one stays until the new one is whole (default:
    /// standard output)
    #[argh(option, short = 'o')]
    output: Option<String>,
    /// any broker's address as HOST:PORT (default: 127.0.0.1:9092)
    #[argh(option, short = 'b', default = "local_broker()")]
    bootstrap: String,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RowFormat {
    Text,
    Json,
    Parquet,
}

impl FromArgValue for RowFormat {
    fn from_arg_value(value: &str) -> Result<Self, String> {
        match value {
            "text" => Ok(RowFormat::Text),
            "json" => Ok(RowFormat::Json),
            "parquet" => Ok(RowFormat::Parquet),
            _ => Err(r#"expected "text", "json" or "parquet""#.to_owned()),
        }
    }
}

#[derive(Serialize)]
struct ExplainedPlan {
    plan: Vec<String>,
}

impl SqlCommand {
    /// Runs the statements, or the shell.
    ///
    /// # Errors
    /// That of the first statement that fails. The shell prints errors and goes on.
    pub fn run(&self) -> Result<(), CliError> {
        self.check_flags()?;
        let text = match (&self.text, &self.file) {
            (Some(_), Some(_)) => {
                return Err(CliError::Refused(
                    "give a text or --file, not both".to_owned(),
                ));
            }
            (Some(text), None) => Some(text.clone()),
            (None, Some(file)) => Some(read_sql(file)?),
            (None, None) if stdin().is_terminal() => None,
            (None, None) => Some(read_sql("-")?),
        };
        if self.format == RowFormat::Parquet && !self.explain {
            return match &statements_of(text.as_deref().unwrap_or_default())[..] {
                [only] if text.is_some() => with_large_stack(|| self.export(only)),
                _ => Err(CliError::Refused(
                    "--format parquet needs one SELECT, as a file has one result".to_owned(),
                )),
            };
        }
        let stop = stop_flag().map_err(CliError::Signals)?;
        with_large_stack(|| {
            let Some(text) = text else {
                return self.shell(&stop);
            };
            let mut all = statements_of(&text)
                .into_iter()
                .take_while(|_| !stop.load(Ordering::Relaxed));
            all.try_for_each(|statement| self.select(statement, self.follow, &stop))
        })
    }

    fn check_flags(&self) -> Result<(), CliError> {
        let is_parquet = self.format == RowFormat::Parquet;
        let refusal = if self.from == Some(PositionFlag::END) && !self.follow {
            "--from end needs --follow"
        } else if self.follow && is_parquet {
            "--follow is refused with --format parquet: a file needs an end"
        } else if self.output.is_some() && !is_parquet {
            "--output needs --format parquet; redirect standard output for other formats"
        } else {
            return self.range().map(drop);
        };
        Err(CliError::Refused(refusal.to_owned()))
    }

    /// `None` if the flags cut no topic. A time before now counts from this call.
    fn range(&self) -> Result<Option<RecordRange>, CliError> {
        let start = PositionFlag::START;
        let flags = RangeFlags {
            from: self.from.as_ref().unwrap_or(&start),
            until: self.until.as_ref(),
            margin: self.margin.map(Age::duration),
            allows_deleted: self.allow_deleted,
            follows: self.follow,
        };
        let range = flags.range()?;
        let has_start = !matches!(range.from, Position::Earliest | Position::Latest);
        Ok((has_start || range.until.is_some()).then_some(range))
    }

    fn begin_search(
        &self,
        client: &mut Client,
        plan: &Plan,
    ) -> Result<Option<ExcerptSearch>, CliError> {
        let begin = |range| ExcerptSearch::begin(client, plan, range);
        self.range()?.map(begin).transpose()
    }

    fn state_bytes_max(&self) -> usize {
        usize::try_from(self.state_limit).unwrap_or(usize::MAX)
    }

    fn export(&self, text: &str) -> Result<(), CliError> {
        let plan = planned(text)?;
        if plan.is_describe() {
            return Err(CliError::Refused(
                "DESCRIBE prints text or JSON; leave out --format parquet".to_owned(),
            ));
        }
        // The search for the range may take long. A signal ends it at once, and must find no draft.
        drop(Target::open(self.output.as_deref())?);
        let mut asker = connect(&self.bootstrap)?;
        let search = self.begin_search(&mut asker, &plan)?;
        let excerpt = search.map(|mut it| it.whole(&mut asker, &AtomicBool::new(false)));
        let excerpt = excerpt.transpose()?;
        let stop = stop_flag().map_err(CliError::Signals)?;
        let target = Target::open(self.output.as_deref())?;
        let job = ExportJob {
            text,
            excerpt,
            state_bytes_max: self.state_bytes_max(),
            allows_partial: self.allow_partial,
            stop: &stop,
        };
        job.run(&mut connect(&self.bootstrap)?, &mut asker, target)
    }

    fn explain(&self, plan: &Plan) -> Result<(), CliError> {
        let lines: Vec<String> = plan.describe().iter().map(|line| plain(line)).collect();
        print(&match self.format {
            RowFormat::Json => json::line(&ExplainedPlan { plan: lines }),
            RowFormat::Text | RowFormat::Parquet => lines.join("\n") + "\n",
        })
    }

    fn shell(&self, stop: &AtomicBool) -> Result<(), CliError> {
        connect(&self.bootstrap)?;
        eprintln!("{HELP}");
        let mut typed = String::new();
        let mut follows = self.follow;
        let mut editor = Prompt::open()?;
        loop {
            let prompt = if follows { "tail> " } else { "sql> " };
            let line = match editor.read(if typed.is_empty() { prompt } else { "...> " })? {
                Keystrokes::Line(line) => line,
                Keystrokes::Discard => {
                    typed.clear();
                    continue;
                }
                Keystrokes::End => return Ok(()),
            };
            // A terminal without editing sends Ctrl-C as a signal.
            if stop.swap(false, Ordering::Relaxed) {
                typed.clear();
            }
            let mut outcomes = Vec::new();
            match line.trim() {
                "\\quit" | "\\q" => return Ok(()),
                "quit" | "exit" | "quit;" | "exit;" if typed.is_empty() => return Ok(()),
                "\\follow" if self.until.is_some() => eprintln!("--until rules out the live tail"),
                "\\follow" => follows = !follows,
                "\\topics" => outcomes.push(self.topics()),
                word if word.starts_with('\\') || (word == "help" && typed.is_empty()) => {
                    eprintln!("{HELP}");
                }
                _ => typed += &line,
            }
            let (statements, rest) = split_statements(&typed);
            if !statements.is_empty() {
                editor.remember(&typed);
            }
            for statement in statements {
                outcomes.push(self.select(statement, follows, stop));
                stop.store(false, Ordering::Relaxed);
            }
            typed = if is_blank(rest) {
                String::new()
            } else {
                rest.to_owned()
            };
            for error in outcomes.into_iter().filter_map(Result::err) {
                eprintln!("{error}");
            }
        }
    }

    fn topics(&self) -> Result<(), CliError> {
        let topics = connect(&self.bootstrap)?.list_topics()?;
        let mut shown = topics.iter().filter(|topic| !topic.name.starts_with('_'));
        shown.try_for_each(|topic| print(&format!("{}\n", plain(&topic.name))))
    }

    fn select(&self, text: &str, follows: bool, stop: &AtomicBool) -> Result<(), CliError> {
        let plan = planned(text)?;
        if self.explain {
            return self.explain(&plan);
        }
        let extent = match (follows, self.from.as_ref().map(|it| &it.position)) {
            (false, _) => Extent::Stored,
            (true, None | Some(Position::Latest)) => Extent::Tail,
            (true, Some(_)) => Extent::StoredAndTail,
        };
        let mut reader = connect(&self.bootstrap)?;
        let mut asker = connect(&self.bootstrap)?;
        let mut search = self.begin_search(&mut asker, &plan)?;
        let excerpt = match &mut search {
            // Windows and joins would hold their rows while a partition waits for the search.
            Some(it) if plan.is_stateful() || plan.is_describe() => {
                Some(it.whole(&mut asker, stop)?)
            }
            Some(it) => Some(it.known()?),
            None => None,
        };
        let limit = self.state_bytes_max();
        let mut select = Select::new(&mut asker, text, extent, excerpt.as_ref(), limit)?;
        if follows && !plan.topics().is_empty() {
            let topics = plain(&plan.topics().join(", "));
            eprintln!("following {topics}; Ctrl-C stops");
        }
        let mut table = RowTable::default();
        let mut printed = Ok(true);
        let mut total = 0;
        let mut quiet_since = Some(Instant::now());
        let mut rejected = 0;
        let mut take = |select: &Select, rows: Vec<String>| {
            if !rows.is_empty() {
                printed = output::print(&match self.format {
                    RowFormat::Json => rows.join("\n") + "\n",
                    _ => table.lines(&rows),
                });
                (total, quiet_since) = (total + rows.len() as u64, Some(Instant::now()));
            }
            if follows
                && quiet_since
                    .take_if(|it| it.elapsed() > EXPLAIN_AFTER)
                    .is_some()
            {
                for line in select.why() {
                    eprintln!("{}", plain(&line));
                }
            }
            let rejections = select.rejections();
            for new in rejections.iter().skip(rejected).filter(|_| follows) {
                eprintln!("a record is {}: {}", plain(&new.reason), plain(&new.first));
                rejected += 1;
            }
            matches!(printed, Ok(true)) && !stop.load(Ordering::Relaxed)
        };
        let ran = match search {
            Some(it) => it.run(&mut select, &mut reader, &mut asker, stop, &mut take),
            None => select
                .run(&mut reader, &mut asker, &mut take)
                .map_err(CliError::from),
        };
        warn(&select);
        let has_ended = ran?;
        let has_reader = printed.map_err(CliError::Output)?;
        if !has_ended && has_reader && !follows {
            return Err(stopped_early());
        }
        self.conclude(&select, total)
    }

    fn conclude(&self, select: &Select, rows: u64) -> Result<(), CliError> {
        if self.format == RowFormat::Text {
            let records = count(select.records_read(), "record");
            eprintln!("{} from {records}", count(rows, "row"));
        }
        if select.is_partial() && !self.allow_partial {
            return Err(CliError::Refused(
                "the result is partial; --allow-partial accepts that".to_owned(),
            ));
        }
        Ok(())
    }
}

/// Says what may have made the result wrong.
pub(super) fn warn(select: &Select) {
    for one in select.rejections() {
        let records = count(one.count, "record");
        let reason = plain(&one.reason);
        eprintln!(
            "{records} gave no row ({reason}); the first is {}",
            plain(&one.first)
        );
    }
    for line in select.warnings() {
        eprintln!("{}", plain(&line));
    }
}

/// At least one. The last needs no `;`.
fn statements_of(text: &str) -> Vec<&str> {
    let (mut statements, rest) = split_statements(text);
    statements.extend((statements.is_empty() || !is_blank(rest)).then_some(rest));
    statements
}

/// Whether a text has only space and comments of whole lines.
fn is_blank(text: &str) -> bool {
    text.lines()
        .map(str::trim)
        .all(|line| line.is_empty() || line.starts_with("--"))
}
