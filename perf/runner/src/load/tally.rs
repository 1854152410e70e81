//! What threads count. Tallies of threads and of agents add up to that of the run.

use hdrhistogram::Histogram;
use serde::{Deserialize, Serialize};

use crate::stalls::Spans;
use crate::units::SECOND_NS;
use crate::verify::{ReadBack, Written};

/// Records, and the bytes of their values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Volume {
    pub(crate) records: u64,
    pub(crate) bytes: u64,
}

impl std::ops::AddAssign for Volume {
    fn add_assign(&mut self, other: Volume) {
        self.records += other.records;
        self.bytes += other.bytes;
    }
}

/// A step of the timeline.
#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Slice {
    pub(crate) produced: Volume,
    pub(crate) consumed: Volume,
    /// The longest wait for an acknowledgement that came in this step.
    pub(crate) latency_max_ns: u64,
}

/// Times in nanoseconds, each to three digits. It travels as pairs of a time and its count.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(from = "Vec<(u64, u64)>", into = "Vec<(u64, u64)>")]
pub(crate) struct Latencies(pub(crate) Histogram<u64>);

impl Default for Latencies {
    fn default() -> Self {
        let histogram = Histogram::new_with_bounds(16, 3_600 * SECOND_NS, 3);
        Latencies(histogram.expect("the bounds are valid"))
    }
}

impl Latencies {
    #[inline]
    pub(crate) fn record(&mut self, time_ns: u64, count: u64) {
        self.0.saturating_record_n(time_ns, count);
    }

    fn pairs(&self) -> impl Iterator<Item = (u64, u64)> {
        let steps = self.0.iter_recorded();
        steps.map(|step| (step.value_iterated_to(), step.count_at_value()))
    }

    fn add(&mut self, pairs: impl Iterator<Item = (u64, u64)>) {
        pairs.for_each(|(time_ns, count)| self.record(time_ns, count));
    }
}

impl From<Vec<(u64, u64)>> for Latencies {
    fn from(pairs: Vec<(u64, u64)>) -> Self {
        let mut latencies = Latencies::default();
        latencies.add(pairs.into_iter());
        latencies
    }
}

impl From<Latencies> for Vec<(u64, u64)> {
    fn from(latencies: Latencies) -> Self {
        latencies.pairs().collect()
    }
}

/// Rates and latencies cover the measured window. `written` and `read` cover all records.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Tally {
    /// The length of the window.
    pub(crate) measured_ns: u64,
    pub(crate) timeline: Vec<Slice>,
    pub(crate) produce: Latencies,
    pub(crate) end_to_end: Latencies,
    pub(crate) connect: Latencies,
    /// How long the records of a shape waited for the runner itself.
    #[serde(default)]
    pub(crate) late: Latencies,
    pub(crate) events: Events,
    #[serde(default)]
    pub(crate) stalls: Spans,
    pub(crate) written: Vec<Written>,
    pub(crate) read: Vec<ReadBack>,
    pub(crate) notes: Vec<String>,
}

#[derive(Debug, Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct Events {
    pub(crate) transactions: u64,
    /// How often a producer or a consumer had to look for its leaders again.
    pub(crate) retries: u64,
    /// Records of an open loop that were due and never sent.
    pub(crate) unsent: u64,
    /// Producers of an open loop that the limit of bytes has stopped.
    #[serde(default)]
    pub(crate) limited: u64,
    pub(crate) connections_held: u64,
    /// Producers that the broker refused.
    pub(crate) refusals: u64,
    /// The requests that producers may have in flight.
    #[serde(default)]
    pub(crate) in_flight: u64,
}

impl Tally {
    pub(crate) fn slice(&mut self, index: usize) -> &mut Slice {
        if self.timeline.len() <= index {
            self.timeline.resize(index + 1, Slice::default());
        }
        &mut self.timeline[index]
    }

    /// The sum of the timeline.
    pub(crate) fn total(&self) -> Slice {
        let mut total = Slice::default();
        self.timeline.iter().for_each(|slice| total.add(slice));
        total
    }

    pub(crate) fn add(&mut self, other: Tally) {
        self.measured_ns = self.measured_ns.max(other.measured_ns);
        for (index, slice) in other.timeline.iter().enumerate() {
            self.slice(index).add(slice);
        }
        self.produce.add(other.produce.pairs());
        self.end_to_end.add(other.end_to_end.pairs());
        self.connect.add(other.connect.pairs());
        self.late.add(other.late.pairs());
        self.events.transactions += other.events.transactions;
        self.events.retries += other.events.retries;
        self.events.unsent += other.events.unsent;
        self.events.limited += other.events.limited;
        self.events.connections_held += other.events.connections_held;
        self.events.refusals += other.events.refusals;
        self.events.in_flight += other.events.in_flight;
        self.stalls.add(other.stalls);
        self.written.extend(other.written);
        self.read.extend(other.read);
        for note in other.notes {
            if !self.notes.contains(&note) {
                self.notes.push(note);
            }
        }
    }
}

impl Slice {
    fn add(&mut self, other: &Slice) {
        self.produced += other.produced;
        self.consumed += other.consumed;
        self.latency_max_ns = self.latency_max_ns.max(other.latency_max_ns);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histograms_of_agents_merge_to_that_of_all_records() {
        // Proves that percentiles are not averaged: the slow agent's records are the whole tail.
        let mut fast = Tally::default();
        let mut slow = Tally::default();
        fast.produce.record(1_000_000, 9_998);
        slow.produce.record(50_000_000, 2);
        fast.add(serde_json::from_str(&serde_json::to_string(&slow).unwrap()).unwrap());
        let ms = |quantile| fast.produce.0.value_at_quantile(quantile) / 1_000_000;
        assert_eq!([0.5, 0.999, 0.9999].map(ms), [1, 1, 50]);
        assert_eq!(fast.produce.0.len(), 10_000);
    }
}
