//! Reads the latest events of this node's audit files, from their ends backwards.

use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::Value;

/// The bytes of one read. A longer line is no event of ours, and is skipped.
const CHUNK_BYTES: usize = 1 << 20;
/// A search ends after this time, so that the asker still waits for it.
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

/// The file and its full predecessors, the newest first.
fn files(path: &Path) -> Vec<PathBuf> {
    let folder = path.parent().filter(|it| !it.as_os_str().is_empty());
    let stem = format!("{}.", path.file_name().unwrap_or_default().display());
    let entries = fs::read_dir(folder.unwrap_or(Path::new(".")));
    let numbered = entries.into_iter().flatten().flatten().filter_map(|entry| {
        let name = entry.file_name();
        let number: u64 = name.to_str()?.strip_prefix(&stem)?.parse().ok()?;
        Some((number, entry.path()))
    });
    let mut all: Vec<_> = numbered.chain([(u64::MAX, path.to_owned())]).collect();
    all.sort();
    all.into_iter().rev().map(|(_, path)| path).collect()
}

/// The wanted events, the newest first.
pub(super) fn latest(path: &Path, filter: &AuditFilter) -> Vec<Value> {
    let (mut events, began) = (Vec::new(), Instant::now());
    for file in files(path).iter().filter_map(|path| File::open(path).ok()) {
        let mut end = file.metadata().map_or(0, |it| it.len());
        while end > 0 && events.len() < filter.limit && began.elapsed() < SEARCH_FOR {
            let start = end.saturating_sub(CHUNK_BYTES as u64);
            let mut chunk = vec![0; usize::try_from(end - start).unwrap_or(CHUNK_BYTES)];
            if file.read_exact_at(&mut chunk, start).is_err() {
                break;
            }
            // The next read gets the line that this one has cut.
            let cut = chunk.iter().position(|byte| *byte == b'\n');
            let cut = cut.filter(|_| start > 0).unwrap_or(0);
            let lines = chunk[cut..].rsplit(|byte| *byte == b'\n');
            let room = filter.limit - events.len();
            events.extend(lines.filter_map(|line| filter.take(line)).take(room));
            end = start + cut as u64;
        }
    }
    events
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
            let events = latest(&folder.path().join("a.log"), &filter);
            let numbers = events.iter().map(|event| event["n"].as_u64().unwrap());
            numbers.collect::<Vec<_>>()
        };
        assert_eq!(found(99, [None; 3]), (0..33).rev().collect::<Vec<_>>());
        assert_eq!(found(2, [Some("denial"), None, Some("T07")]), [5, 3]);
        assert_eq!(found(9, [None, Some("\"n\":12,"), None]), [12]);
    }
}
