//! Completes a step of a mirrored topic, in the partitions that a core leads. There are two steps:
//!
//! * A **switch** makes the topic writable. The leader aborts the transactions that the source left
//!   open, and reports the fork: the offset at which the topic's own records begin.
//! * A **cut** truncates the logs of all replicas at an offset.
//!
//! The metadata say which step a partition is at, and the topic takes no batches meanwhile. So
//! any leader can repeat the whole step after a crash. The controller records that it is complete.

use std::rc::Rc;

use streambus_broker_control::Submit;
use streambus_metadata::commands::SettleMirror;
use streambus_metadata::tables::mirror_steps::{FORK_ABORTS_MAX, Fork, SettledPartition};
use streambus_metadata::tables::{MirrorStep, MirrorTopic};
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, ProducerEpoch, TopicId};
use streambus_proto::mirror::{MirrorState, RESET_PRODUCER};
use streambus_proto::records::{BatchView, ControlKind, EndTransactionMarker};
use streambus_rules::partition::producers::TransactionEnd;
use streambus_rules::transactions::ProducerIdAndEpoch;
use streambus_shards::{Instant, wall_ms};
use streambus_storage::{AppendError, PartitionKey};

use super::{AppendRefusal, Ask};
use crate::Space;
use crate::error;
use crate::hosted::Partitions;
use crate::image::CoreImage;
use crate::replicas::LeaderSide;
use crate::{LongWork, Shard};

/// A topic to settle.
#[derive(Debug, Clone, Copy)]
pub struct SettleLeaders {
    /// The topic.
    pub topic: TopicId,
    /// When to give up waiting for other replicas.
    pub deadline: Instant,
}

impl Ask for SettleLeaders {
    /// The first reason why a partition is not settled. Other partitions may be settled anyway.
    type Answer = Option<Box<AppendRefusal>>;

    async fn run(self, shard: Rc<Shard>) -> Self::Answer {
        let SettleLeaders { topic, deadline } = self;
        let steps: Vec<(PartitionKey, MirrorStep)> = shard.image(|image| {
            let steps = MirrorStep::all(image, topic);
            let open = steps.filter(|(_, step)| !matches!(step, MirrorStep::Forked(_)));
            let keyed = open.map(|(index, step)| (PartitionKey { topic, index }, step.clone()));
            let led = keyed.filter(|(key, _)| shard.partitions.led(*key).is_some());
            led.collect()
        });
        // Begin all before waiting for any, so that they share a commit.
        let mut begun = Vec::new();
        let mut work = LongWork::default();
        for (key, step) in &steps {
            begun.push(begin_step(&shard, *key, step).await);
            work.yield_if_needed().await;
        }
        let mut partitions = Vec::new();
        let mut refusal = None;
        for ((key, step), begun) in steps.iter().zip(begun) {
            let ended = match begun {
                Ok(epoch) => {
                    let leader = &shard.replicas.leader;
                    end_step(&shard.partitions, leader, *key, step, epoch, deadline).await
                }
                Err(refusal) => Err(refusal),
            };
            match ended {
                Ok(settled) => partitions.push(settled),
                Err(refused) => refusal = refusal.or(Some(refused)),
            }
            work.yield_if_needed().await;
        }
        if !partitions.is_empty() {
            let id = topic;
            let decided = shard
                .messenger
                .submit(SettleMirror { id, partitions }.into())
                .await;
            let refused = decided.err();
            refusal = refusal.or(refused.map(|one| AppendRefusal::new(one.code, one.message)));
        }
        refusal.map(Box::new)
    }
}

/// The leader epoch of a partition that this core leads, and that is still at this step.
fn epoch_at_step(
    shard: &Shard,
    key: PartitionKey,
    step: &MirrorStep,
) -> Result<LeaderEpoch, ErrorCode> {
    // The metadata of a node that starts may be old, and the log newer than the step.
    let is_current = !shard.replicas.checks.is_starting()
        && shard.image(|image| MirrorStep::of(image, key) == Some(step));
    let led = shard.partitions.led(key);
    let led = led.filter(|led| is_current && shard.lease.may_append(led));
    let epoch = led.map(|led| led.partition.leader_epoch());
    epoch.ok_or(ErrorCode::NotLeaderOrFollower)
}

/// Changes the leader's log: truncates it for a cut, or appends the abort markers of a switch.
/// Returns the leader epoch of that change.
async fn begin_step(
    shard: &Shard,
    key: PartitionKey,
    step: &MirrorStep,
) -> Result<LeaderEpoch, AppendRefusal> {
    let epoch = epoch_at_step(shard, key, step)?;
    if let MirrorStep::Cutting(offset) = step {
        let offset = shard.tiers.cut(key, epoch, *offset).await?;
        epoch_at_step(shard, key, &MirrorStep::Cutting(offset))?;
        shard.replicas.cuts.cut_led_log(key, offset).await?;
        return Ok(epoch);
    }
    shard.replicas.cuts.rewind_led_log(key).await?;
    let mut work = LongWork::default();
    for producer in producers_to_abort(&shard.partitions, &shard.image, key) {
        append_abort_marker(&shard.partitions, &shard.space, key, epoch, producer).await?;
        work.yield_if_needed().await;
    }
    Ok(epoch)
}

/// The producers whose abort markers a switch appends: those with an open transaction. Last comes
/// [`RESET_PRODUCER`] if the partition must forget all producers of the source.
fn producers_to_abort(
    partitions: &Partitions,
    image: &CoreImage,
    key: PartitionKey,
) -> Vec<ProducerIdAndEpoch> {
    let mut producers = partitions.get(key).map_or(Vec::new(), |led| {
        let views = led.partition.producers().views().into_iter();
        let open = views.filter(|view| view.transaction_start.is_some());
        let open = open.map(|view| ProducerIdAndEpoch {
            id: view.producer_id,
            epoch: view.producer_epoch,
        });
        open.collect()
    });
    if planted::on("switch-leaves-transactions-open") {
        producers.clear();
    }
    let mut needs_reset = image.with(|image| {
        let topic = image.table::<MirrorTopic>().get(&key.topic);
        topic.is_some_and(|topic| topic.shares_producer_ids)
    });
    // The source may have records that this log lacks. So a producer that made conditional appends
    // there must lose its claim to the next offsets.
    needs_reset |= partitions.get(key).is_some_and(|it| it.conditions.is_on());
    if planted::on("switch-keeps-producers") {
        needs_reset = false;
    }
    if needs_reset {
        producers.push(ProducerIdAndEpoch {
            id: RESET_PRODUCER,
            epoch: ProducerEpoch(0),
        });
    }
    producers
}

/// Appends an abort marker, unless another request has done so.
async fn append_abort_marker(
    partitions: &Partitions,
    space: &Space,
    key: PartitionKey,
    epoch: LeaderEpoch,
    producer: ProducerIdAndEpoch,
) -> Result<(), AppendRefusal> {
    let marker = EndTransactionMarker {
        kind: ControlKind::Abort,
        coordinator_epoch: 0,
        decision: None,
    };
    let end = TransactionEnd {
        producer_id: producer.id,
        producer_epoch: producer.epoch,
        marker,
        timestamp_ms: wall_ms(),
    };
    let batch = marker.to_batch(producer.id, producer.epoch, end.timestamp_ms);
    let batch = BatchView::whole(&batch).expect("it was built here");
    loop {
        let full_lane = {
            let led = partitions.led_mut(key).filter(|led| {
                led.role().epoch() == epoch && led.mirror.state == MirrorState::Switching
            });
            let mut led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
            let is_open = led.partition.producers().has_transaction(producer.id);
            let resets = producer.id == RESET_PRODUCER && led.mirror.reset_in != Some(epoch);
            if !is_open && !resets {
                return Ok(());
            }
            match led.lane().append(key, epoch, &batch) {
                Ok(_) => {
                    let offset = led.partition.log_end();
                    led.partition
                        .marker_appended(&end, offset, end.timestamp_ms);
                    if resets && !is_open {
                        led.mirror.reset_in = Some(epoch);
                    }
                    return Ok(());
                }
                Err(AppendError::Full) => Rc::clone(led.lane()),
                Err(other) => {
                    let code = error::of_append(&other);
                    return Err(AppendRefusal::new(code, other.to_string()));
                }
            }
        };
        space.wait_for_room(&full_lane).await?;
    }
}

/// Waits until the other replicas have exactly the leader's log. Returns the report for the
/// controller.
async fn end_step(
    partitions: &Partitions,
    leader: &LeaderSide,
    key: PartitionKey,
    step: &MirrorStep,
    leader_epoch: LeaderEpoch,
    deadline: Instant,
) -> Result<SettledPartition, AppendRefusal> {
    // The source may have used the leader epochs of the removed records too. A replica that
    // kept them could not distinguish them from the source's, so a cut needs every replica.
    let mut needs_all = matches!(step, MirrorStep::Cutting(_));
    if planted::on("cut-without-all-replicas") {
        needs_all = false;
    }
    leader.await_agreement(key, needs_all, deadline).await?;
    let fork = match step {
        MirrorStep::Switching(first_own) => Some(read_fork(partitions, key, *first_own).await?),
        MirrorStep::Cutting(_) | MirrorStep::Forked(_) => None,
    };
    Ok(SettledPartition {
        index: key.index,
        leader_epoch,
        fork,
    })
}

/// Reads the fork from the log, because an earlier leader may have written the markers. The
/// mirrored batches are those with leader epochs below `first_own`.
async fn read_fork(
    partitions: &Partitions,
    key: PartitionKey,
    first_own: LeaderEpoch,
) -> Result<Fork, ErrorCode> {
    let (reader, tail, from, log_end) = {
        let led = partitions.led(key);
        let led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
        let log_end = led.partition.log_end();
        let mut epochs = led.epochs(key).into_iter();
        let own = epochs.find(|(epoch, _)| *epoch >= first_own);
        let tail = led.tail_at(key, own.map_or(log_end, |(_, start)| start));
        let from = tail.end.max(led.partition.log_start());
        (led.reader(key), tail, from, log_end)
    };
    // The records after the fork are the abort markers of the switch.
    let mut aborted = Vec::new();
    if tail.end < log_end {
        aborted = reader.aborted(partitions, from, log_end).await?;
    }
    let listed = aborted.iter().take(FORK_ABORTS_MAX);
    Ok(Fork {
        offset: tail.end,
        leader_epoch: tail.epoch,
        aborted_count: u32::try_from(aborted.len()).unwrap_or(u32::MAX),
        aborted: listed
            .map(|transaction| (transaction.producer_id, transaction.first_offset))
            .collect(),
    })
}
