//! What a mirror changes for replicas: a leader cuts its own log, and waits until its followers
//! agree.
//!
//! Followers need nothing new. They compare their logs with the leader's, as after an election.

use std::rc::Rc;
use std::time::Duration;

use streambus_metadata::NodeId;
use streambus_metadata::tables::MirrorStep;
use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::{LeaderEpoch, Offset};
use streambus_proto::mirror::MirrorState;
use streambus_proto::partition::PartitionKey;
use streambus_shards::{Instant, now, sleep, spawn};

use super::ReplicaRole;
use super::following::{CUT_AGAIN_AFTER, Cut, cut_log};
use crate::shard::Shard;
use crate::shard::asks::AppendRefusal;
use crate::shard::hosted::HostedPartition;

/// How often a leader looks whether its followers agree. That happens once for each switch.
const LOOK_EVERY: Duration = Duration::from_millis(5);

/// What a hosted partition knows of mirrors.
#[derive(Debug, Clone, Copy)]
pub(in crate::shard) struct HostedMirror {
    /// The state of its topic.
    pub(in crate::shard) state: MirrorState,
    /// The leader epoch in which this core has written a marker that resets the producers.
    pub(in crate::shard) reset_in: Option<LeaderEpoch>,
}

impl HostedMirror {
    /// That of an ordinary topic.
    pub(in crate::shard) const NONE: HostedMirror = HostedMirror {
        state: MirrorState::Writable,
        reset_in: None,
    };

    /// The refusal of a producer's batch, unless the topic is writable.
    pub(in crate::shard) fn refusal(self) -> Option<AppendRefusal> {
        let message = match self.state {
            MirrorState::Writable => return None,
            MirrorState::ReadOnly => {
                "the topic is read-only, because its mirror takes over; produce to that cluster"
            }
            _ => {
                "the topic is a read-only mirror; produce to its source, or make it writable with `streambus mirror promote` or `failover`; if a restore fills it, let that finish"
            }
        };
        let refusal = AppendRefusal::new(ErrorCode::PolicyViolation, message.to_owned());
        Some(refusal)
    }
}

impl Shard {
    /// Whether a leader has yet to cut its log. No follower may copy from it until then.
    pub(super) fn awaits_cut(&self, led: &HostedPartition, key: PartitionKey) -> bool {
        led.mirror.state == MirrorState::Cutting
            && self.image(|image| match MirrorStep::of(image, key) {
                Some(MirrorStep::Cutting(offset)) => *offset < led.partition.log_end(),
                _ => false,
            })
    }

    /// Removes the records from `offset` on from a log that this core leads.
    pub(in crate::shard) async fn cut_led_log(
        self: &Rc<Self>,
        key: PartitionKey,
        offset: Offset,
    ) -> Result<(), ErrorCode> {
        let cut = {
            let led = self.partitions.led(key);
            let led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
            let mut is_compacted = led.settings.cleanup_policy.compact;
            if planted::on("cut-keeps-a-compacted-log") {
                is_compacted = false;
            }
            if led.partition.log_end() <= offset {
                return Ok(());
            } else if is_compacted {
                // A removed record may have replaced an earlier one of its key, on any replica.
                Cut::All(Offset(0))
            } else if offset <= led.partition.log_start() {
                Cut::All(offset)
            } else {
                Cut::From(offset)
            }
        };
        tracing::info!(
            partition = self.name_of(key),
            ?cut,
            "cutting a log that becomes a mirror"
        );
        self.cut_as_leader(key, cut, false).await
    }

    /// Lets an empty log that this core leads begin at a later offset.
    pub(in crate::shard) async fn restart_led_log(
        self: &Rc<Self>,
        key: PartitionKey,
        start: Offset,
    ) -> Result<(), ErrorCode> {
        self.cut_as_leader(key, Cut::All(start), true).await
    }

    /// With `keeps_followers`, those that copy already learn that the log starts elsewhere.
    async fn cut_as_leader(
        self: &Rc<Self>,
        key: PartitionKey,
        cut: Cut,
        keeps_followers: bool,
    ) -> Result<(), ErrorCode> {
        let (lane, waiters, high_watermark) = {
            let led = self.partitions.led_mut(key);
            let mut led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
            led.is_being_cut = true;
            let high_watermark = led.partition.high_watermark();
            let (lane, waiters) = (Rc::clone(&led.lane), Rc::clone(&led.waiters));
            (lane, waiters, high_watermark)
        };
        let shard = Rc::clone(self);
        // This runs to its end even if the client disconnects, or the partition would stay unused.
        let cutting = spawn(async move {
            // The partition may leave this node and come back meanwhile.
            let is_here = || {
                let hosted = shard.partitions.get(key);
                hosted.is_some_and(|hosted| Rc::ptr_eq(&hosted.waiters, &waiters))
            };
            while is_here() {
                match cut_log(&lane, key, cut).await {
                    _ if !is_here() => break,
                    Ok((ends, producers)) => {
                        let before = shard.partitions.get_mut(key).map(|mut hosted| {
                            std::mem::replace(&mut hosted.replicas, ReplicaRole::None)
                        });
                        shard.cut(key, ends, high_watermark, producers);
                        if let Some(ReplicaRole::Led(mut led)) = before.filter(|_| keeps_followers)
                            && let Some(mut hosted) = shard.partitions.get_mut(key)
                        {
                            led.restarted(key, ends.start);
                            hosted.replicas = ReplicaRole::Led(led);
                        }
                        waiters.wake_all();
                        return Ok(());
                    }
                    Err(failed) => {
                        tracing::error!(partition = %key, error = %failed, "the log of a mirror can't be cut, and is out of service; trying again");
                        sleep(CUT_AGAIN_AFTER).await;
                    }
                }
            }
            Err(ErrorCode::NotLeaderOrFollower)
        });
        cutting.lasting().await
    }

    /// Waits until the whole ISR has exactly the log of this leader. With `needs_all`, no other
    /// replica may have a record that the leader lacks either.
    pub(in crate::shard) async fn agreed(
        &self,
        key: PartitionKey,
        needs_all: bool,
        deadline: Instant,
    ) -> Result<(), AppendRefusal> {
        loop {
            let message = {
                let led = self.partitions.led(key).filter(|led| self.may_append(led));
                let led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
                let unheard = self.uncompared(&led, key).filter(|_| needs_all);
                let name = || self.name_of(key);
                match unheard {
                    None if led.is_agreed() => return Ok(()),
                    _ if now() < deadline => None,
                    None => Some(format!("{} waits for enough replicas in sync", name())),
                    Some(node) => Some(format!(
                        "{} waits for its replica on node {}; start that node, or move the replica to another",
                        name(),
                        node.0
                    )),
                }
            };
            if let Some(message) = message {
                return Err(AppendRefusal::new(ErrorCode::RequestTimedOut, message));
            }
            sleep(LOOK_EVERY).await;
        }
    }

    /// A node whose replica has not compared its log with this leader's.
    fn uncompared(&self, hosted: &HostedPartition, key: PartitionKey) -> Option<NodeId> {
        let ReplicaRole::Led(led) = &hosted.replicas else {
            return None;
        };
        self.image(|image| {
            let place = image.topic_by_id(key.topic)?.partition(key.index)?;
            let mut nodes = place.replicas.iter().map(|replica| replica.node);
            nodes.find(|node| *node != image.node() && !led.is_read_by(*node))
        })
    }
}

impl HostedPartition {
    /// The high watermark alone would not do: a follower that has not compared its log in this
    /// epoch may have more records, and may be elected.
    fn is_agreed(&self) -> bool {
        let durable_end = self.partition.durable_end();
        let committed = match &self.replicas {
            ReplicaRole::Led(led) => led.replicas.committed(durable_end, self.in_sync_min(led)),
            ReplicaRole::None | ReplicaRole::Followed(_) => Some(durable_end),
        };
        committed == Some(self.partition.log_end())
    }
}
