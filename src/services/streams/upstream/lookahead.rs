//! The earliest event time among the stored records that a task has not read yet.

use std::collections::VecDeque;
use std::ops::Range;
use std::time::Instant;

use streambus_client::consumer::Isolation;
use streambus_client::driver::AsyncClient;
use streambus_client::partition::TopicPartition;
use streambus_sql::Plan;

use crate::error::Result;
use crate::sampling::Sampler;
use crate::slices::SLICE;

/// With this many steps, 256 KiB, each gets twice as wide.
const STEPS_MAX: usize = 16_384;

pub(super) struct Lookahead {
    pub(super) input: TopicPartition,
    sampler: Sampler,
    minima: Minima,
    /// It has seen the records before this offset, and fetched those before the second.
    pub(super) end: i64,
    fetched: i64,
    pub(super) newest: i64,
}

impl Lookahead {
    pub(super) fn new(plan: &Plan, stage: usize, input: &TopicPartition, newest: i64) -> Lookahead {
        Lookahead {
            input: input.clone(),
            sampler: Sampler::new(plan, stage, None),
            minima: Minima::default(),
            end: 0,
            fetched: 0,
            newest,
        }
    }

    /// Looks at some of these offsets. Returns whether it has got further.
    pub(super) async fn advance(
        &mut self,
        client: &mut AsyncClient,
        wanted: Range<i64>,
    ) -> Result<bool> {
        if self.sampler.next_offset().is_none() {
            let from = self.end.max(wanted.start);
            if from >= wanted.end {
                return Ok(false);
            }
            let stable = Box::pin(client.end_offset(&self.input, Isolation::ReadCommitted))
                .await?
                .0;
            if from >= stable {
                return Ok(false);
            }
            self.fetched = self
                .sampler
                .fetch(client, &self.input, from..stable, Isolation::ReadCommitted)
                .await?;
        }
        let began = Instant::now();
        while let Some((offset, times)) = self.sampler.look(client).await? {
            self.newest = self.newest.max(times.latest.unwrap_or(super::UNKNOWN));
            if let Some(time) = times.earliest {
                self.minima.push(offset, time);
            }
            if began.elapsed() >= SLICE {
                break;
            }
        }
        self.end = self
            .end
            .max(self.sampler.next_offset().unwrap_or(self.fetched));
        Ok(true)
    }

    /// The task itself has read up to this offset, and has found this time.
    pub(super) fn pass(&mut self, position: i64, newest: i64) {
        (self.end, self.newest) = (self.end.max(position), self.newest.max(newest));
        self.minima.pass(position);
    }

    pub(super) fn earliest(&self) -> Option<i64> {
        self.minima.steps.front().map(|it| it.1)
    }
}

/// For each offset, the earliest time from there on, or a slightly earlier one.
#[derive(Default)]
struct Minima {
    /// The last offset that each time holds for. Both ascend.
    steps: VecDeque<(i64, i64)>,
    /// Offsets that differ only in this many low bits share a step.
    width_bits: u32,
}

impl Minima {
    fn push(&mut self, offset: i64, time: i64) {
        while self.steps.len() >= STEPS_MAX {
            self.width_bits += 1;
            for (offset, time) in std::mem::take(&mut self.steps) {
                self.push(offset, time);
            }
        }
        while self.steps.back().is_some_and(|it| it.1 >= time) {
            self.steps.pop_back();
        }
        match self.steps.back_mut() {
            Some(last) if last.0 >> self.width_bits == offset >> self.width_bits => last.0 = offset,
            _ => self.steps.push_back((offset, time)),
        }
    }

    fn pass(&mut self, position: i64) {
        self.steps
            .drain(..self.steps.partition_point(|it| it.0 < position));
        if self.steps.is_empty() {
            *self = Minima::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_history_has_close_bounds_in_few_steps() {
        // The second writer is 5,000 behind the first.
        let time = |offset: i64| offset - offset % 2 * 5_000;
        let mut minima = Minima::default();
        for offset in 0..100_000 {
            minima.push(offset, time(offset));
        }
        assert!(minima.steps.len() <= STEPS_MAX);
        for position in 0..100_000 {
            minima.pass(position);
            assert!(
                (0..16).contains(&(time(position | 1) - minima.steps[0].1)),
                "{position}"
            );
        }
    }
}
