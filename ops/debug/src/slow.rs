//! The latest slow requests.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use serde_json::Value;
use streambus_telemetry::traces::Span;

use crate::span_json::{millis, span_id, span_json, trace_id};

/// How many are kept.
pub(crate) const SLOW_MAX: usize = 1_000;
/// The least time between two lines in the log.
const LOG_EVERY: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct SlowRequests {
    /// The newest first.
    latest: VecDeque<Span>,
    /// All that were kept since the start.
    pub(crate) total: u64,
    logged: Option<Instant>,
}

impl SlowRequests {
    pub(crate) fn add(&mut self, span: Span) {
        self.total += 1;
        if self.logged.is_none_or(|at| at.elapsed() >= LOG_EVERY) {
            self.logged = Some(Instant::now());
            let longest = span.stages.iter().max_by_key(|(_, took)| *took);
            tracing::info!(
                request = &*span.name,
                duration_ms = millis(span.took),
                longest_stage = longest.map(|(name, _)| *name),
                request_id = span_id(span.context.span_id),
                trace_id = trace_id(span.context.trace_id),
                "a request was slow; /debug/slow lists the latest"
            );
        }
        self.latest.truncate(SLOW_MAX - 1);
        self.latest.push_front(span);
    }

    pub(crate) fn latest(&self, limit: usize) -> Vec<Value> {
        self.latest.iter().take(limit).map(span_json).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_are_kept() {
        let mut slow = SlowRequests::default();
        for number in 0..SLOW_MAX + 5 {
            slow.add(Span::of_request(number.to_string(), None, false));
        }
        let all = slow.latest(usize::MAX);
        assert_eq!((all.len(), slow.total), (SLOW_MAX, SLOW_MAX as u64 + 5));
        assert_eq!(all[0]["name"], (SLOW_MAX + 4).to_string());
        assert_eq!(all[SLOW_MAX - 1]["name"], "5");
    }
}
