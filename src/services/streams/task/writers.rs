//! Notices that other queries write the input of a task, and then follows their time.

use std::collections::BTreeSet;
use std::time::Instant;

use streambus_client::driver::AsyncClient;
use streambus_proto::records::BatchView;
use streambus_sql::Task;

use super::TaskSpec;
use crate::changelog::Checkpoint;
use crate::error::Result;
use crate::upstream::Follower;

/// The set of known producers starts again at this size.
const PRODUCERS_MAX: usize = 4_096;
/// For each such part of the limit of state, a task reads one record ahead of the writers' time.
const STATE_BYTES_A_RECORD: u64 = 4_096;

/// What a task does next.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum ReadingTurn {
    Fetch,
    /// More rows would only fill the state. The look-ahead has work.
    LookAhead,
    /// The same, and it has none.
    Wait,
}

#[derive(Default)]
pub(super) struct WriterWatch {
    follower: Option<Box<Follower>>,
    /// The transactional producers of the input. A new one may be a task of a new query.
    producers: BTreeSet<i64>,
    /// Whether it has asked about all of them.
    has_asked: bool,
}

impl WriterWatch {
    #[inline]
    pub(super) fn notice(&mut self, batch: &BatchView<'_>) {
        if batch.attributes().is_transactional()
            && let Some(id) = batch.producer_id()
            && self.producers.insert(id.0)
        {
            self.has_asked = false;
            if self.producers.len() > PRODUCERS_MAX {
                self.producers.clear();
            }
        }
    }

    /// Call it before the engine gets the records of a fetch.
    pub(super) async fn advance(
        &mut self,
        client: &mut AsyncClient,
        spec: &TaskSpec,
        engine: &mut Task,
        next: Checkpoint,
    ) -> Result<ReadingTurn> {
        if let Some(surveyor) = &spec.surveyor
            && self.follower.is_none()
            && !self.has_asked
        {
            let beginning = Follower::begin(
                client,
                (surveyor, Instant::now()),
                (&spec.plan, spec.stage),
                (&spec.input, next.offset),
                next.newest_us,
            );
            (self.follower, self.has_asked) = (Box::pin(beginning).await?.map(Box::new), true);
        }
        let Some(follower) = &mut self.follower else {
            return Ok(ReadingTurn::Fetch);
        };
        let has_more = Box::pin(follower.advance(client, next.offset)).await?;
        follower.hold(engine, next.offset);
        Ok(
            if follower.lead(next.offset) <= spec.run.query.state_bytes_max / STATE_BYTES_A_RECORD {
                ReadingTurn::Fetch
            } else if has_more {
                ReadingTurn::LookAhead
            } else {
                ReadingTurn::Wait
            },
        )
    }

    /// Call it before each flush.
    pub(super) fn hold(&mut self, engine: &mut Task, next: &mut Checkpoint) {
        let Some(follower) = &mut self.follower else {
            return;
        };
        follower.hold(engine, next.offset);
        next.newest_us = Some(follower.newest());
        if follower.has_ended(next.offset) {
            engine.hold_time(None);
            (*self, next.newest_us) = (WriterWatch::default(), None);
        }
    }
}
