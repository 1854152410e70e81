//! Reads the latest events of this node's audit files, from their ends backwards.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The bytes of one read. A longer line is no event of ours, and is skipped.
const CHUNK_BYTES: usize = 1 << 20;
/// A search pauses after this time, so that the asker still waits for it. The next page goes on.
const SEARCH_FOR: Duration = Duration::from_secs(2);

/// Which events are wanted.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct AuditFilter {
    pub(crate) limit: usize,
    pub(crate) event: Option<String>,
    /// Text in the event's JSON.
    pub(crate) search: Option<String>,
    /// A time as the events spell it. These sort as text.
    pub(crate) before: Option<String>,
}

impl AuditFilter {
    /// The event of a line, if it is wanted.
    pub(crate) fn take(&self, line: &[u8]) -> Option<Value> {
        let line = str::from_utf8(line).ok()?;
        let time = line.strip_prefix("{\"time\":\"")?.split_once('"')?.0;
        let is_wanted = self.before.as_deref().is_none_or(|before| time < before)
            && self.search.as_deref().is_none_or(|it| line.contains(it));
        let event: Value = is_wanted.then(|| serde_json::from_str(line).ok())??;
        let kind = self.event.as_deref();
        kind.is_none_or(|kind| event["event"] == kind)
            .then_some(event)
    }
}

/// Where a search goes on, towards older events. Times cannot say that: many events have the same
/// one, and cores do not write in the order of their clocks.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub(crate) struct AuditPosition {
    /// See [`identify`]. Empty in a partition of the audit topic.
    pub(crate) file: String,
    /// The search reads what is before this byte or offset.
    pub(crate) end: u64,
}

/// What a search has found in the files of one node, or in one partition.
#[derive(Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct FoundEvents {
    /// The last written first, each with the position from which a search finds it first.
    pub(crate) events: Vec<(AuditPosition, Value)>,
    /// Where the search has stopped. `None` if it has read everything.
    pub(crate) rest: Option<AuditPosition>,
}

/// A name for a file that is not empty, which stays when the file gets its number. A new file may
/// get the inode of a deleted one, so the time of its first event is part of the name.
fn identify(file: &File) -> io::Result<String> {
    let mut start = [0; r#"{"time":"2031-02-03T04:05:06.007Z""#.len()];
    let length = file.read_at(&mut start, 0)?;
    let digits = start[..length].iter().filter(|byte| byte.is_ascii_digit());
    let digits: String = digits.copied().map(char::from).collect();
    Ok(format!("{}-{digits}", file.metadata()?.ino()))
}

/// `None` for a file that has been deleted, or not yet created.
fn open(path: &Path) -> io::Result<Option<File>> {
    match File::open(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        opened => opened.map(Some),
    }
}

/// The full predecessors of the file, the newest first.
fn numbered_files(path: &Path) -> io::Result<Vec<PathBuf>> {
    let folder = path.parent().filter(|it| !it.as_os_str().is_empty());
    let stem = format!("{}.", path.file_name().unwrap_or_default().display());
    let entries = fs::read_dir(folder.unwrap_or(Path::new(".")))?;
    let numbered = entries.flatten().filter_map(|entry| {
        let name = entry.file_name();
        let number: u64 = name.to_str()?.strip_prefix(&stem)?.parse().ok()?;
        Some((number, entry.path()))
    });
    let mut all: Vec<_> = numbered.collect();
    all.sort();
    Ok(all.into_iter().rev().map(|(_, path)| path).collect())
}

/// Searches from a position, or from the newest event. It finds nothing from a position in a file
/// that has been deleted, because older files go first.
pub(super) fn search_files(
    path: &Path,
    filter: &AuditFilter,
    mut from: Option<AuditPosition>,
) -> io::Result<FoundEvents> {
    let deadline = Instant::now() + SEARCH_FOR;
    let mut found = FoundEvents::default();
    // In this order, a file that gets its number meanwhile comes twice, and is not missed.
    let current = open(path);
    let numbered = numbered_files(path)?;
    let mut seen = Vec::new();
    for file in [current]
        .into_iter()
        .chain(numbered.iter().map(|path| open(path)))
    {
        let Some(file) = file? else { continue };
        let length = file.metadata()?.len();
        let name = identify(&file)?;
        if seen.contains(&name) || from.as_ref().is_some_and(|from| from.file != name) {
            continue;
        }
        seen.push(name.clone());
        let end = from.take().map_or(length, |from| from.end.min(length));
        let mut position = AuditPosition { file: name, end };
        while position.end > 0 {
            search_chunk(&file, filter, &mut position, &mut found.events)?;
            if found.events.len() >= filter.limit || Instant::now() >= deadline {
                found.rest = Some(position);
                return Ok(found);
            }
        }
    }
    Ok(found)
}

/// Searches the lines of one read, and moves the position before those that it has searched.
fn search_chunk(
    file: &File,
    filter: &AuditFilter,
    position: &mut AuditPosition,
    events: &mut Vec<(AuditPosition, Value)>,
) -> io::Result<()> {
    let start = position.end.saturating_sub(CHUNK_BYTES as u64);
    let mut chunk = vec![0; usize::try_from(position.end - start).unwrap_or(CHUNK_BYTES)];
    file.read_exact_at(&mut chunk, start)?;
    // The next read gets the line that this one has cut.
    let cut = chunk.iter().position(|byte| *byte == b'\n');
    let cut = cut.filter(|_| start > 0).unwrap_or(0);
    for line in chunk[cut..].rsplit(|byte| *byte == b'\n') {
        if events.len() >= filter.limit {
            return Ok(());
        }
        events.extend(filter.take(line).map(|event| (position.clone(), event)));
        position.end = position.end.saturating_sub(line.len() as u64 + 1);
    }
    position.end = start + cut as u64;
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fmt::Write;

    use super::*;

    #[test]
    fn events_come_newest_first_across_reads_and_files() {
        let folder = tempfile::tempdir().unwrap();
        let padding = "x".repeat(100_000);
        for (name, numbers) in [("a.log.9", 0..5), ("a.log.10", 5..30), ("a.log", 30..33)] {
            let mut text = "half a line\n".to_owned();
            for number in numbers {
                let event = ["login", "denial"][number % 2];
                let line = format!(r#""event":"{event}","n":{number},"pad":"{padding}""#);
                writeln!(text, r#"{{"time":"T{number:02}",{line}}}"#).unwrap();
            }
            fs::write(folder.path().join(name), text + r#"{"time":"T99","eve"#).unwrap();
        }
        let found = |limit, parts: [Option<&str>; 3]| {
            let [event, search, before] = parts.map(|it| it.map(str::to_owned));
            let filter = AuditFilter {
                limit,
                event,
                search,
                before,
            };
            let found = search_files(&folder.path().join("a.log"), &filter, None).unwrap();
            let numbers = found
                .events
                .iter()
                .map(|(_, event)| event["n"].as_u64().unwrap());
            numbers.collect::<Vec<_>>()
        };
        assert_eq!(found(99, [None; 3]), (0..33).rev().collect::<Vec<_>>());
        assert_eq!(found(2, [Some("denial"), None, Some("T07")]), [5, 3]);
        assert_eq!(found(9, [None, Some("\"n\":12,"), None]), [12]);
    }

    #[test]
    fn pages_have_each_event_once_while_the_file_grows_and_gets_its_number() {
        for limit in [1, 7, 11, 40] {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("a.log");
            let lines = |numbers: std::ops::Range<u64>| {
                numbers.fold(String::new(), |mut text, number| {
                    // Equal times, times out of order, and lines that cross the end of a read.
                    let time = number % 2;
                    let padding = "x".repeat(usize::try_from(number % 5).unwrap() * 30_000);
                    writeln!(
                        text,
                        r#"{{"time":"T{time}","n":{number},"pad":"{padding}"}}"#
                    )
                    .unwrap();
                    text
                })
            };
            fs::write(folder.path().join("a.log.1"), lines(0..20)).unwrap();
            fs::write(&path, lines(20..45)).unwrap();
            let filter = AuditFilter {
                limit,
                event: None,
                search: None,
                before: None,
            };
            let mut page = search_files(&path, &filter, None).unwrap();
            fs::write(&path, lines(20..50)).unwrap();
            fs::rename(&path, folder.path().join("a.log.2")).unwrap();
            fs::write(&path, lines(50..55)).unwrap();
            let mut numbers = Vec::new();
            loop {
                for (position, event) in &page.events {
                    let first = AuditFilter {
                        limit: 1,
                        ..filter.clone()
                    };
                    let again = search_files(&path, &first, Some(position.clone())).unwrap();
                    assert_eq!(again.events[0].1["n"], event["n"]);
                    numbers.push(event["n"].as_u64().unwrap());
                }
                let Some(rest) = page.rest else { break };
                page = search_files(&path, &filter, Some(rest)).unwrap();
            }
            assert_eq!(numbers, (0..45).rev().collect::<Vec<_>>(), "{limit}");
        }
    }
}
