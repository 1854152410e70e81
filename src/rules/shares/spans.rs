//! The unfinished records of a share partition, as ranges of offsets.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use streambus_proto::share::{Fate, UNFINISHED_MAX};

use super::Holder;

/// The state of an unfinished record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RecordState {
    Available,
    /// It becomes available at this time.
    Delayed(Duration),
    /// A member holds it until this time.
    Acquired(Holder, Duration),
    /// It waits for its dead letter.
    Archiving(Fate),
}

/// Adjacent records that are alike.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Span {
    pub(super) start: i64,
    pub(super) end: i64,
    pub(super) state: RecordState,
    /// The deliveries that have ended.
    pub(super) deliveries: i16,
}

impl Span {
    pub(super) fn records(&self) -> i64 {
        self.end - self.start
    }

    pub(super) fn deadline(&self) -> Duration {
        match self.state {
            RecordState::Delayed(until) | RecordState::Acquired(_, until) => until,
            RecordState::Available | RecordState::Archiving(_) => Duration::MAX,
        }
    }

    fn continues(&self, before: &Span) -> bool {
        (before.end, before.state, before.deliveries) == (self.start, self.state, self.deliveries)
    }
}

/// How many records are unfinished, and how many of those are in some states.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct SpanTotals {
    pub(super) all: i64,
    pub(super) available: i64,
    pub(super) acquired: i64,
    pub(super) archiving: i64,
}

/// Spans without overlaps. Neighbours that are alike are joined.
#[derive(Debug, Default)]
pub(super) struct Spans {
    by_end: BTreeMap<i64, Span>,
    totals: SpanTotals,
}

impl Spans {
    pub(super) fn totals(&self) -> SpanTotals {
        self.totals
    }

    pub(super) fn count(&self) -> usize {
        self.by_end.len()
    }

    /// The spans with records from `offset` on.
    pub(super) fn starting_at(&self, offset: i64) -> impl Iterator<Item = &Span> {
        self.by_end
            .range(offset.saturating_add(1)..)
            .map(|(_, span)| span)
    }

    /// The parts of spans that lie within a range.
    pub(super) fn within(&self, offsets: Range<i64>) -> impl Iterator<Item = Span> {
        let clipped = self.starting_at(offsets.start).map(move |span| Span {
            start: span.start.max(offsets.start),
            end: span.end.min(offsets.end),
            ..*span
        });
        clipped.take_while(|span| span.start < span.end)
    }

    /// Removes those parts within a range that `is_taken` selects, and returns them.
    pub(super) fn take(
        &mut self,
        offsets: Range<i64>,
        is_taken: impl Fn(&Span) -> bool,
    ) -> Vec<Span> {
        let taken: Vec<Span> = self.within(offsets).filter(is_taken).collect();
        for part in &taken {
            let whole = *self
                .starting_at(part.start)
                .next()
                .expect("it was just found");
            self.by_end.remove(&whole.end);
            for (start, end) in [(whole.start, part.start), (part.end, whole.end)] {
                if start < end {
                    self.by_end.insert(
                        end,
                        Span {
                            start,
                            end,
                            ..whole
                        },
                    );
                }
            }
            self.add_to_totals(part.state, -part.records());
        }
        taken
    }

    /// Adds records that no span has.
    pub(super) fn put(&mut self, mut span: Span) {
        let next = self.starting_at(span.start).next().copied();
        assert!(span.start < span.end, "{span:?} is empty");
        assert!(
            next.is_none_or(|next| span.end <= next.start),
            "{span:?} overlaps {next:?}"
        );
        self.add_to_totals(span.state, span.records());
        if let Some(before) = self
            .by_end
            .get(&span.start)
            .copied()
            .filter(|before| span.continues(before))
        {
            self.by_end.remove(&before.end);
            span.start = before.start;
        }
        if let Some(next) = next.filter(|next| next.continues(&span)) {
            span.end = next.end;
        }
        self.by_end.insert(span.end, span);
    }

    fn add_to_totals(&mut self, state: RecordState, records: i64) {
        self.totals.all += records;
        match state {
            RecordState::Available => self.totals.available += records,
            RecordState::Acquired(..) => self.totals.acquired += records,
            RecordState::Archiving(_) => self.totals.archiving += records,
            RecordState::Delayed(_) => {}
        }
        assert!(
            (0..=UNFINISHED_MAX).contains(&self.totals.all),
            "{:?}",
            self.totals
        );
    }
}
