//! Turns `--from` and `--until` into the offsets and times that a `SELECT` reads.

use std::sync::Arc;

use streambus_client::blocking::Client;
use streambus_client::consumer::Isolation;
use streambus_operations::range::RecordRange;
use streambus_operations::{partitions, topics};
use streambus_sql::Plan;
use streambus_streams::select::Excerpt;
use streambus_terminal::output::plain;
use streambus_terminal::progress::Progress;

use crate::CliError;
use crate::topic::span::offsets_at;

/// The table of a look-up stays whole, because a row needs the versions from before the range.
pub(super) fn excerpt(
    client: &mut Client,
    plan: &Plan,
    range: Option<RecordRange>,
) -> Result<Option<Excerpt>, CliError> {
    let Some(range) = range else {
        return Ok(None);
    };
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
    let starts = offsets_at(client, &all, &range.from, "--from")?;
    let until = range.until.as_ref();
    let untils = until.map(|at| offsets_at(client, &all, at, "--until"));
    let untils = untils.transpose()?.unwrap_or_default();
    let mut logs = client
        .log_ranges(&all, Isolation::ReadUncommitted)
        .whole()?;
    let mut deletions = range.check_starts(client, &logs, &starts)?;
    let waiting = Progress::waiting("searching for late records".to_owned());
    let ends = range.ends(client, &logs, &untils);
    waiting.finish();
    let ends = ends?;
    deletions.extend(range.check_ends(&logs, &ends)?);
    for deletion in deletions {
        eprintln!("note: {deletion}");
    }
    for (one, log) in &mut logs {
        let start = starts.get(one).map_or(log.start, |it| log.start.max(*it));
        *log = start.min(log.end)..ends[one];
    }
    let times = range.times();
    let cut: Vec<String> = cut.into_iter().map(str::to_owned).collect();
    Ok(Some(Excerpt {
        offsets: logs,
        takes: Arc::new(move |topic, timestamp| {
            times.takes(timestamp) || !cut.iter().any(|it| it == topic)
        }),
    }))
}
