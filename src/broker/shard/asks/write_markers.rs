//! Writes the markers that end a producer's transaction, one in each partition that took part.

use std::rc::Rc;

use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::mirror::MirrorState;
use streambus_proto::records::BatchView;
use streambus_rules::partition::producers::TransactionEnd;
use streambus_rules::partition::{MarkerAdmission, MarkerRefusal};
use streambus_shards::now;
use streambus_storage::{AppendError, Lane, PartitionKey};

use super::Ask;
use super::owners::{AboutPartition, CORE_ENDED};
use crate::Messenger;
use crate::append::Goal;
use crate::error;
use crate::hosted::{HostedPartition, Partitions};
use crate::image::CoreImage;
use crate::lease::NodeLease;
use crate::parts::BaseParts;
use crate::producers::KnownProducers;
use crate::remote::Markers;
use crate::roles::Observers;
use crate::upkeep::Space;
use crate::waiters::End;
use crate::{LongWork, Shard};

/// Markers to write. Boxed to fit the slot of a ring.
#[derive(Debug)]
pub struct WriteMarkers(Box<Markers>);

/// A partition that gets a marker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MarkerPlace {
    /// The partition.
    pub key: PartitionKey,
    /// The partition's leader epoch, as the coordinator knows it. `None` if an operator sends the
    /// marker.
    pub leader_epoch: Option<LeaderEpoch>,
}

/// The result for one partition: the marker is committed, or the reason why not.
pub type MarkerOutcome = Result<(), ErrorCode>;

impl AboutPartition for MarkerPlace {
    fn partition(&self) -> PartitionKey {
        self.key
    }
}

impl Ask for WriteMarkers {
    /// In the order of the partitions.
    type Answer = Vec<MarkerOutcome>;

    async fn run(self, shard: Rc<Shard>) -> Vec<MarkerOutcome> {
        let Markers {
            end,
            epoch_is_new,
            places,
        } = *self.0;
        let mut work = LongWork::default();
        // Append all markers before waiting for any, so that they share a commit.
        let mut written = Vec::with_capacity(places.len());
        for place in places {
            written.push(shard.writers.markers.write(place, &end, epoch_is_new).await);
            work.yield_if_needed().await;
        }
        let mut outcomes = Vec::with_capacity(written.len());
        let mut work = LongWork::default();
        for goal in written {
            outcomes.push(match goal {
                Ok(goal) => {
                    let committed = shard.writers.appender.await_goal(goal).await;
                    committed.map_err(|refusal| refusal.code)
                }
                Err(code) => Err(code),
            });
            work.yield_if_needed().await;
        }
        outcomes
    }
}

/// Appends markers to the partitions that this core leads.
pub(crate) struct MarkerWriter {
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    lease: Rc<NodeLease>,
    space: Rc<Space>,
    producers: Rc<KnownProducers>,
    observers: Rc<Observers>,
}

impl MarkerWriter {
    pub(crate) fn new(
        base: &BaseParts,
        producers: &Rc<KnownProducers>,
        observers: &Rc<Observers>,
    ) -> MarkerWriter {
        MarkerWriter {
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            lease: Rc::clone(&base.lease),
            space: Rc::clone(&base.space),
            producers: Rc::clone(producers),
            observers: Rc::clone(observers),
        }
    }

    /// Appends a marker, unless it was appended before. Returns the goal of its commit.
    async fn write(
        &self,
        place: MarkerPlace,
        end: &TransactionEnd,
        epoch_is_new: bool,
    ) -> Result<Goal, ErrorCode> {
        let lines = {
            let led = self.partitions.led(place.key);
            let led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
            [Rc::clone(led.line()), Rc::clone(led.lane().line())]
        };
        if lines.iter().all(|line| line.is_empty())
            && let Ok(outcome) = self.try_write(place, end, epoch_is_new)
        {
            return outcome;
        }
        // The marker must come after the batches that arrived before it, and before later ones. So
        // it waits in the partition's line, then in the lane's, and keeps its place in both.
        let mut turns = Vec::new();
        for line in &lines {
            let turn = line.join();
            turn.first().await;
            turns.push(turn);
        }
        loop {
            match self.try_write(place, end, epoch_is_new) {
                Ok(outcome) => return outcome,
                Err(full_lane) => {
                    let room = self.space.wait_for_room(&full_lane).await;
                    room.map_err(|refusal| refusal.code)?;
                }
            }
        }
    }

    /// Appends a marker without waiting. The outer `Err` returns the lane if that is full: wait for
    /// room, and try again.
    fn try_write(
        &self,
        place: MarkerPlace,
        end: &TransactionEnd,
        epoch_is_new: bool,
    ) -> Result<Result<Goal, ErrorCode>, Rc<Lane>> {
        let key = place.key;
        let led = self.partitions.led_mut(key);
        let Some(mut led) = led.filter(|led| self.lease.may_append(led)) else {
            return Ok(Err(ErrorCode::NotLeaderOrFollower));
        };
        let leader_epoch = led.partition.leader_epoch();
        // The coordinator repeats its request. Without a deadline, these requests would pile up
        // while too few replicas of the partition are in sync.
        let deadline = led
            .is_replicated()
            .then(|| now() + self.image.request_timeout() / 2);
        let goal = |offset| Goal {
            key,
            leader_epoch,
            end: End::HighWatermark,
            offset,
            deadline,
        };
        if let Some(outcome) = outcome_without_marker(&led, end) {
            return Ok(outcome.map(goal));
        }
        let admission = led
            .partition
            .admit_marker(end, place.leader_epoch, epoch_is_new);
        let offset = match admission {
            MarkerAdmission::Append { offset } => offset,
            MarkerAdmission::Done { end } => return Ok(Ok(goal(end))),
            MarkerAdmission::Refuse(refusal) => return Ok(Err(error_code(refusal))),
        };
        let batch = end
            .marker
            .to_batch(end.producer_id, end.producer_epoch, end.timestamp_ms);
        // Append it even if the disk is almost full: a marker is small, and without it consumers
        // cannot continue.
        let stored = BatchView::whole(&batch).expect("it was built here");
        match led.lane().append(key, leader_epoch, &stored) {
            Ok(ends) => assert_eq!(ends.end, offset.next(), "the rules and the lane of {key}"),
            Err(AppendError::Full) => return Err(Rc::clone(led.lane())),
            Err(other) => return Ok(Err(error::of_append(&other))),
        }
        let now_ms = self.producers.now_ms();
        if led.partition.marker_appended(end, offset, now_ms) {
            self.producers.entered(key, end.producer_id, now_ms);
        }
        // A group coordinator must learn that a transaction with offsets has ended.
        let is_observed = led.is_internal();
        drop(led);
        if is_observed {
            self.observers
                .notify_transaction_end(key, end, offset.next());
        }
        Ok(Ok(goal(offset.next())))
    }
}

/// Writes markers to partitions on any core of this node.
pub async fn write_markers_here(messenger: &Messenger, markers: Markers) -> Vec<MarkerOutcome> {
    let Markers {
        end,
        epoch_is_new,
        places,
    } = markers;
    let ask = |places| {
        WriteMarkers(Box::new(Markers {
            end,
            epoch_is_new,
            places,
        }))
    };
    let by_owner = messenger.by_owner(places).await;
    messenger
        .ask_owners(by_owner, ask, || Err(CORE_ENDED))
        .await
}

/// The outcome if the topic's mirror state allows no marker: the offset that must be committed
/// before success is reported, or the error. `None` if the marker is to be written.
fn outcome_without_marker(
    led: &HostedPartition,
    end: &TransactionEnd,
) -> Option<Result<Offset, ErrorCode>> {
    match led.mirror.state {
        MirrorState::Writable => None,
        // A read-only topic takes only the markers of transactions that are still open in it.
        MirrorState::ReadOnly if led.partition.producers().has_transaction(end.producer_id) => None,
        MirrorState::ReadOnly => Some(Ok(led.partition.log_end())),
        // Only the source ends the transactions of a mirror. A coordinator, whose marker has a
        // decision, would repeat a refused marker forever. So only an operator gets an error.
        _ if end.marker.decision.is_some() => Some(Ok(led.partition.log_start())),
        _ => Some(Err(ErrorCode::PolicyViolation)),
    }
}

fn error_code(refusal: MarkerRefusal) -> ErrorCode {
    match refusal {
        MarkerRefusal::OtherLeaderEpoch { .. } => ErrorCode::NotLeaderOrFollower,
        MarkerRefusal::FencedCoordinator { .. } => ErrorCode::TransactionCoordinatorFenced,
        MarkerRefusal::FencedProducer { .. } => ErrorCode::InvalidProducerEpoch,
        MarkerRefusal::Undecided => ErrorCode::InvalidRequest,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refused_marker_gets_kafkas_code() {
        let refusals = [
            MarkerRefusal::OtherLeaderEpoch {
                current: streambus_proto::ids::LeaderEpoch(1),
            },
            MarkerRefusal::FencedCoordinator { current: 1 },
            MarkerRefusal::FencedProducer {
                current: streambus_proto::ids::ProducerEpoch(1),
            },
            MarkerRefusal::Undecided,
        ];
        assert_eq!(
            refusals.map(|one| i16::from(error_code(one))),
            [6, 52, 47, 42]
        );
    }
}
