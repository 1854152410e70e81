//! How a task proves that it is idle, and checks that its senders still are. See `clock.rs`.

use super::clock::Ends;
use super::store::Shelf;
use super::{Backlog, Task};
use crate::plan::{Operator, Plan};

impl Task {
    /// Tells a task that reads a topic its next offset. Call it before each flush.
    pub fn set_position(&mut self, offset: i64) {
        self.position = offset;
    }

    /// Call it after each fetch that has brought records, before the task gets them.
    pub fn forget_ends(&mut self) {
        self.clock.forget_ends();
    }

    /// Whether idle senders hold rows back until [`Task::set_ends`].
    pub fn wants_ends(&self) -> bool {
        self.clock.wants_ends()
    }

    /// Supplies the end of each partition of each of [`Plan::topics`] as of now, behind the records
    /// of open transactions.
    pub fn set_ends(&mut self, topics: &[(&str, Vec<i64>)]) {
        let of_side = |input: &usize| match self.plan.stages()[*input].topic() {
            Some(topic) => ends_of(topics, topic).to_vec(),
            None => vec![
                sum_of_ends(&self.plan, *input, topics);
                self.config.shuffle_partitions as usize
            ],
        };
        self.take_ends(Ends::Known(
            self.stage().inputs.iter().map(of_side).collect(),
        ));
    }

    pub(crate) fn trust_idle_marks(&mut self) {
        if self.wants_ends() {
            self.take_ends(Ends::Trusted);
        }
    }

    fn take_ends(&mut self, ends: Ends) {
        assert!(
            !self.is_within_record(),
            "time stands still within a record"
        );
        self.clock
            .set_ends(ends, &self.plan.stages()[self.config.stage].operator);
        self.backlog = Backlog::Due;
    }

    /// The position for its own idle mark.
    pub(super) fn idle_position(&self) -> i64 {
        let stage = self.stage();
        if stage.inputs.is_empty() {
            return self.position;
        }
        let of_side = |side: usize| match self.plan.stages()[stage.inputs[side]].topic() {
            Some(_) => self.clock.positions(side).fold(0, i64::saturating_add),
            None => self.clock.positions(side).min().unwrap_or(0),
        };
        stage
            .operator
            .timed_sides()
            .map(of_side)
            .fold(0, i64::saturating_add)
    }

    /// While no row comes, a look-up would keep each version of its table. So above half of the
    /// limit, time follows the table past the oldest version. Returns whether it has moved.
    pub(super) fn follow_table(&mut self) -> bool {
        let is_crowded = matches!(self.stage().operator, Operator::Lookup(_))
            && self.plan.is_typed()
            && self.store.bytes() > self.config.state_bytes_max / 2;
        let Some(due) = self.store.first_due(Shelf::Right).filter(|_| is_crowded) else {
            return false;
        };
        let follows = (self.clock.watermark..self.clock.table().watermark).contains(&due)
            && self.clock.side(0).is_idle;
        if follows {
            self.clock.watermark = due + 1;
        }
        follows
    }
}

fn ends_of<'a>(topics: &'a [(&str, Vec<i64>)], topic: &str) -> &'a [i64] {
    topics
        .iter()
        .find(|one| one.0 == topic)
        .map_or(&[], |one| &one.1)
}

/// Over all partitions that a stage gets its time from.
fn sum_of_ends(plan: &Plan, stage: usize, topics: &[(&str, Vec<i64>)]) -> i64 {
    let stage = &plan.stages()[stage];
    match stage.topic() {
        Some(topic) => ends_of(topics, topic)
            .iter()
            .copied()
            .fold(0, i64::saturating_add),
        None => stage
            .operator
            .timed_sides()
            .map(|side| sum_of_ends(plan, stage.inputs[side], topics))
            .fold(0, i64::saturating_add),
    }
}
