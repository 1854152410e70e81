//! Turns `--from` and `--until` into the offsets and times that a `SELECT` reads.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

use streambus_client::blocking::{Client, LogRanges, Offsets};
use streambus_client::partition::TopicPartition;
use streambus_operations::range::{LateSearch, RecordRange};
use streambus_operations::{partitions, topics};
use streambus_proto::records::Record;
use streambus_sql::Plan;
use streambus_streams::select::{Excerpt, Select};
use streambus_terminal::output::plain;
use streambus_terminal::range::{search_next, search_until};

use crate::CliError;
use crate::topic::span::{bounds_at, note_deletions};

/// Finds a range in the topics of a query. The query begins with [`Self::whole`], or with
/// [`Self::known`] if it goes on in [`Self::run`].
pub(super) struct ExcerptSearch {
    range: RecordRange,
    starts: Offsets,
    search: LateSearch,
    /// The topics that the range applies to.
    cut: Vec<String>,
}

impl ExcerptSearch {
    /// The table of a look-up stays whole, because a row needs the versions from before the range.
    pub(super) fn begin(
        client: &mut Client,
        plan: &Plan,
        range: RecordRange,
    ) -> Result<ExcerptSearch, CliError> {
        let cut = plan.topics_as(false);
        if let Some(both) = plan.topics_as(true).into_iter().find(|it| cut.contains(it)) {
            return Err(CliError::Refused(format!(
                "--from and --until are refused: the query also looks {} up, which needs all its \
                 records; select the range with WHERE _timestamp",
                plain(both)
            )));
        }
        let mut all = Vec::new();
        for name in &cut {
            all.extend(partitions::all(&topics::find_readable(client, name)?));
        }
        let (starts, untils) = bounds_at(client, &all, &range)?;
        let (search, deletions) = range.begin_search(client, &starts, &untils)?;
        note_deletions(&deletions);
        Ok(ExcerptSearch {
            range,
            starts,
            search,
            cut: cut.into_iter().map(str::to_owned).collect(),
        })
    }

    /// All of the range.
    pub(super) fn whole(
        &mut self,
        client: &mut Client,
        stop: &AtomicBool,
    ) -> Result<Excerpt, CliError> {
        search_until(client, &mut self.search, |_| stop.load(Relaxed))?;
        if !self.search.is_over() {
            return Err(stopped_early());
        }
        self.known()
    }

    /// What is known of the range so far.
    pub(super) fn known(&self) -> Result<Excerpt, CliError> {
        let ends = self.search.ends();
        let skips = self.search.skips();
        let offsets = self.search.logs().iter().map(|(one, log)| {
            let start = self.starts[one].max(log.start).min(log.end);
            (one.clone(), skips.next_wanted(one, start)..ends[one])
        });
        self.excerpt(offsets.collect())
    }

    /// As [`Select::run`]. It gives the query the late records as the search finds them.
    pub(super) fn run(
        mut self,
        select: &mut Select,
        reader: &mut Client,
        asker: &mut Client,
        stop: &AtomicBool,
        take: &mut dyn FnMut(&Select, Vec<String>) -> bool,
    ) -> Result<bool, CliError> {
        loop {
            let mut goes_on = true;
            let has_ended = select.run(reader, asker, &mut |select, rows| {
                goes_on = take(select, rows);
                goes_on
            })?;
            if has_ended || !goes_on {
                return Ok(has_ended);
            }
            search_next(asker, &mut self.search, stop)?;
            let found = self.search.take_found();
            select.continue_with(asker, &self.excerpt(found)?)?;
        }
    }

    fn excerpt(&self, offsets: LogRanges) -> Result<Excerpt, CliError> {
        note_deletions(&self.range.check_ends(&self.search)?);
        let times = self.range.times();
        let skips = self.search.skips();
        let cut = self.cut.clone();
        let takes = move |one: &TopicPartition, record: &Record<'_>| {
            (times.takes(record.timestamp) && !skips.hides(one, record))
                || !cut.iter().any(|it| **it == *one.topic)
        };
        Ok(Excerpt {
            offsets,
            takes: Arc::new(takes),
            is_continued: !self.search.is_over(),
        })
    }
}

/// The error after Ctrl-C.
pub(super) fn stopped_early() -> CliError {
    CliError::Refused("stopped before the end; rows are missing".to_owned())
}
