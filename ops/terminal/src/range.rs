//! The flags of a range of records, and the search for its late records.
//!
//! argh cannot share fields between commands. So each command declares the flags, and
//! [`RangeFlags`] checks them.

use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::{Duration, Instant};

use streambus_client::blocking::Client;
use streambus_operations::position::{InvalidPosition, Position};
use streambus_operations::range::{LateSearch, RecordRange};
use streambus_operations::{ErrorKind, OperationError};

use crate::progress::Progress;

/// A shorter search shows no bar.
const BAR_AFTER: Duration = Duration::from_secs(1);
const BAR_TITLE: &str = "searching for late records (--margin reads less)";
/// How long a search collects records before they are read. Each reading has a cost of its own.
const COLLECT_FOR: Duration = Duration::from_millis(200);

/// A position, and how the user has typed it. Comparisons ignore the spelling.
#[derive(Debug, Clone)]
pub struct PositionFlag {
    /// What the text means.
    pub position: Position,
    text: String,
}

impl PositionFlag {
    /// The default of `--from`.
    pub const START: PositionFlag = PositionFlag {
        position: Position::Earliest,
        text: String::new(),
    };
    /// The default of `--until`.
    pub const END: PositionFlag = PositionFlag {
        position: Position::Latest,
        text: String::new(),
    };
}

impl PartialEq for PositionFlag {
    fn eq(&self, other: &Self) -> bool {
        self.position == other.position
    }
}

impl Eq for PositionFlag {}

impl FromStr for PositionFlag {
    type Err = InvalidPosition;

    fn from_str(text: &str) -> Result<Self, InvalidPosition> {
        Ok(PositionFlag {
            position: text.parse()?,
            text: text.trim().to_owned(),
        })
    }
}

/// The flags that select a range.
#[derive(Debug, Clone, Copy)]
pub struct RangeFlags<'a> {
    /// `--from`.
    pub from: &'a PositionFlag,
    /// `--until`.
    pub until: Option<&'a PositionFlag>,
    /// `--margin`.
    pub margin: Option<Duration>,
    /// `--allow-deleted`.
    pub allows_deleted: bool,
    /// `--follow`.
    pub follows: bool,
}

impl RangeFlags<'_> {
    /// The range that they select. A time before now counts from this call.
    ///
    /// # Errors
    /// If the flags contradict each other.
    pub fn range(self) -> Result<RecordRange, OperationError> {
        let from = &self.from.position;
        let until = self.until.map(|it| &it.position);
        let range = RecordRange::new(from, until, self.margin, self.allows_deleted);
        let why = match self.until {
            Some(_) if self.follows => "give only one of --until and --follow".to_owned(),
            Some(end) if range.is_reversed() => format!(
                "the range is refused: it ends at {}, before its start at {}; swap the two, or \
                 choose a later end",
                end.text, self.from.text
            ),
            _ if self.margin.is_some() && range.times().until_ms.is_none() => {
                "--margin is refused: the range does not end at a time; leave it out, or give a \
                 time in --until"
                    .to_owned()
            }
            _ => return Ok(range),
        };
        Err(ErrorKind::Invalid.because(why))
    }
}

/// Searches to the end.
///
/// # Errors
/// If a partition cannot be read.
pub fn search_all(client: &mut Client, search: &mut LateSearch) -> Result<(), OperationError> {
    search_until(client, search, |_| false)
}

/// Searches until there are records to read, until the end, or until `stop` is set.
///
/// # Errors
/// If a partition cannot be read.
pub fn search_next(
    client: &mut Client,
    search: &mut LateSearch,
    stop: &AtomicBool,
) -> Result<(), OperationError> {
    let began = Instant::now();
    search_until(client, search, |search| {
        stop.load(Relaxed) || (began.elapsed() >= COLLECT_FOR && search.has_found())
    })
}

/// Searches to the end, or until `is_enough`. A long search shows a bar.
///
/// # Errors
/// If a partition cannot be read.
pub fn search_until(
    client: &mut Client,
    search: &mut LateSearch,
    is_enough: impl Fn(&LateSearch) -> bool,
) -> Result<(), OperationError> {
    let began = Instant::now();
    let mut bar = None;
    let mut outcome = Ok(());
    while outcome.is_ok() && !search.is_over() && !is_enough(search) {
        let left = search.offsets_left();
        if bar.is_none() && began.elapsed() >= BAR_AFTER {
            bar = Some(Progress::start(BAR_TITLE.to_owned(), Some(left)));
        }
        outcome = search.step(client);
        if let Some(bar) = &bar {
            bar.advance(left - search.offsets_left());
        }
    }
    if let Some(bar) = bar {
        bar.finish();
    }
    outcome
}
