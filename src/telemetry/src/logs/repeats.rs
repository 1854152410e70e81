//! Keeps a line that repeats from filling the log. Only the `log` thread uses this.
//!
//! In each period the first few of the same lines are written. The others are counted, and the last
//! of them is written at the end of the period, with the count in the field `repeats`.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::time::Duration;

use tracing::{Level, Metadata};

/// How long lines are counted together.
pub(super) const PERIOD: Duration = Duration::from_secs(10);
/// How many of the same lines are written in one period.
const WRITTEN_MAX: u64 = 5;
/// The most different lines that are counted in one period. Further ones are all written.
const KINDS_MAX: usize = 4_096;

/// When two lines count as the same.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Sameness {
    /// Never. Whoever asks for `debug` wants every line.
    Never,
    /// If only their times differ.
    Text,
    /// Also if their numbers differ. Each new connection of a client or a node has another port.
    Words,
}

impl Sameness {
    pub(super) fn of(event: &Metadata<'_>) -> Sameness {
        let has = |name: &str| event.fields().field(name).is_some();
        if *event.level() > Level::INFO {
            Sameness::Never
        } else if has("client") || has("peer") {
            Sameness::Words
        } else {
            Sameness::Text
        }
    }

    fn key(self, line: &[u8]) -> Option<u64> {
        // A line begins with its time. A space follows it in text, and a comma in JSON.
        let rest = line.iter().skip_while(|byte| !b" ,".contains(byte));
        let mut hasher = DefaultHasher::new();
        match self {
            Sameness::Never => return None,
            Sameness::Text => rest.for_each(|byte| hasher.write_u8(*byte)),
            Sameness::Words => rest
                .filter(|byte| !byte.is_ascii_digit())
                .for_each(|byte| hasher.write_u8(*byte)),
        }
        Some(hasher.finish())
    }
}

/// The lines of the present period: how often each came, and the last one that was held back.
#[derive(Default)]
pub(super) struct Repeats(BTreeMap<u64, (u64, Vec<u8>)>);

impl Repeats {
    /// Counts a line. Returns it if it should be written now.
    pub(super) fn admit(&mut self, line: Vec<u8>, sameness: Sameness) -> Option<Vec<u8>> {
        let has_room = |key: &u64| self.0.len() < KINDS_MAX || self.0.contains_key(key);
        let Some(key) = sameness.key(&line).filter(has_room) else {
            return Some(line);
        };
        let (count, last) = self.0.entry(key).or_default();
        *count += 1;
        if *count <= WRITTEN_MAX {
            return Some(line);
        }
        *last = line;
        None
    }

    /// Whether no period has begun.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Ends the period. Returns the lines that stand for those that were held back.
    pub(super) fn end_period(&mut self, is_text: bool) -> Vec<u8> {
        let mut out = Vec::new();
        for (count, last) in std::mem::take(&mut self.0).into_values() {
            let repeats = count.saturating_sub(WRITTEN_MAX);
            if repeats == 0 {
                continue;
            }
            let line = last.trim_ascii_end();
            let (start, end) = match line.strip_suffix(b"}").filter(|_| !is_text) {
                Some(fields) => (fields, format!(",\"repeats\":{repeats}}}\n")),
                None => (line, format!(" repeats={repeats}\n")),
            };
            out.extend_from_slice(start);
            out.extend_from_slice(end.as_bytes());
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_count_begins_again_in_each_period_and_takes_bounded_memory() {
        let mut repeats = Repeats::default();
        for _ in 0..2 {
            let lines = (0..9).map(|time| format!("{time} WARN same\n").into_bytes());
            let written = lines.filter_map(|line| repeats.admit(line, Sameness::Text));
            assert_eq!(written.count(), 5);
            assert_eq!(repeats.end_period(true), b"8 WARN same repeats=4\n");
            assert!(repeats.is_empty());
        }
        for number in 0..2 * KINDS_MAX {
            let line = format!("0 INFO {number}\n").into_bytes();
            assert!(repeats.admit(line, Sameness::Text).is_some());
        }
        assert_eq!(repeats.0.len(), KINDS_MAX);
        assert_eq!(repeats.end_period(true), b"");
    }
}
