//! Removes records from the end of a log: a follower's that differs, or that of a new mirror.

use std::rc::Rc;
use std::time::Duration;

use streambus_planted as planted;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::ids::Offset;
use streambus_proto::partition::{LogEnds, PartitionKey};
use streambus_rules::partition::Partition;
use streambus_rules::partition::producers::Producers;
use streambus_shards::{sleep, spawn};
use streambus_storage::{Lane, StorageError};

use super::{ReplicaRole, ReplicaSources};
use crate::hosted::{HostedPartition, Partitions};
use crate::image::CoreImage;
use crate::parts::BaseParts;
use crate::producers::KnownProducers;
use crate::reader::PartitionReader;
use crate::roles::{Observers, Role, RoleEvent};

/// How long to wait before a log is cut again, after the disk has refused it.
const CUT_AGAIN_AFTER: Duration = Duration::from_secs(2);

/// What to remove from a log.
#[derive(Debug, Clone, Copy)]
pub(super) enum Cut {
    /// Everything from this offset on.
    From(Offset),
    /// Everything. The log begins anew at this offset.
    All(Offset),
}

/// Cuts the logs of one core. A partition is out of service during its cut, and has one at a time.
pub(crate) struct LogCuts {
    image: Rc<CoreImage>,
    partitions: Rc<Partitions>,
    producers: Rc<KnownProducers>,
    observers: Rc<Observers>,
    sources: Rc<ReplicaSources>,
}

impl LogCuts {
    pub(crate) fn new(
        base: &BaseParts,
        producers: &Rc<KnownProducers>,
        observers: &Rc<Observers>,
        sources: &Rc<ReplicaSources>,
    ) -> LogCuts {
        LogCuts {
            image: Rc::clone(&base.image),
            partitions: Rc::clone(&base.partitions),
            producers: Rc::clone(producers),
            observers: Rc::clone(observers),
            sources: Rc::clone(sources),
        }
    }

    /// Cuts the log of a follower in the background.
    pub(super) fn cut_as_follower(
        self: &Rc<Self>,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        cut: Cut,
    ) {
        assert!(
            matches!(hosted.role(), Role::Follower(..)),
            "{key} is cut while it is led"
        );
        let inherited = freed_producers(hosted, cut);
        self.begin(hosted, key, (cut, inherited));
    }

    /// Lets a log that is not led begin anew after uploaded records, with the producers there.
    pub(crate) fn restart_at(
        self: &Rc<Self>,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        (start, producers): (Offset, Vec<u8>),
    ) {
        assert!(!hosted.is_led(), "{key} is emptied while it is led");
        self.begin(hosted, key, (Cut::All(start), producers));
    }

    fn begin(
        self: &Rc<Self>,
        hosted: &mut HostedPartition,
        key: PartitionKey,
        (cut, inherited): (Cut, Vec<u8>),
    ) {
        hosted.begin_cut(key);
        if matches!(cut, Cut::All(_)) {
            hosted.begins_anew();
        }
        let (cuts, lane) = (Rc::clone(self), Rc::clone(hosted.lane()));
        let high_watermark = hosted.partition.high_watermark();
        // Identifies the partition, which may leave this node and come back meanwhile.
        let waiters = Rc::clone(hosted.waiters());
        let is_here = move |cuts: &LogCuts| {
            let hosted = cuts.partitions.get(key);
            hosted.is_some_and(|hosted| Rc::ptr_eq(hosted.waiters(), &waiters))
        };
        spawn(async move {
            while is_here(&cuts) {
                match cut_log(&lane, key, cut, &inherited).await {
                    _ if !is_here(&cuts) => return,
                    Ok((ends, producers)) => {
                        return cuts.end_cut(key, ends, high_watermark, producers);
                    }
                    Err(failed) => {
                        tracing::error!(partition = %key, error = %failed, "a replica can't be made the same as the leader's, and is out of service; trying again");
                        sleep(CUT_AGAIN_AFTER).await;
                    }
                }
            }
        })
        .detach();
    }

    /// Continues with a log that was cut.
    fn end_cut(
        &self,
        key: PartitionKey,
        ends: LogEnds,
        high_watermark: Offset,
        producers: Producers,
    ) {
        let topic = self
            .image
            .with(|image| image.topic_by_id(key.topic).cloned());
        let Some(topic) = topic else { return };
        let Some(place) = topic.partition(key.index) else {
            return;
        };
        let Some(mut hosted) = self.partitions.get_mut(key) else {
            return;
        };
        let before = &hosted.partition;
        for (id, at_ms) in producers.last_appends() {
            if !before.producers().knows(id) {
                self.producers.entered(key, id, at_ms);
            }
        }
        let epoch = before.leader_epoch();
        let logged = (ends.start, ends.end);
        hosted.partition = Partition::copy(epoch, logged, high_watermark, producers);
        let stored = hosted.lane().snapshots_end(key);
        if !planted::on("cut-repeats-aborted") {
            hosted.partition.aborted_are_stored(stored);
        }
        hosted.end_cut(key);
        self.image
            .with(|image| hosted.compare_with_tier(key, image));
        let role = hosted.role();
        hosted.replicas = self
            .sources
            .replica_role(key, role, place, &hosted.partition);
        hosted.look_at_replicas(key);
        hosted.tell_replicas(key);
        let is_led = hosted.is_led();
        drop(hosted);
        // The controller may have elected this replica meanwhile.
        if is_led {
            self.observers
                .tell(&topic.name, &[RoleEvent::BecameLeader(key, role.epoch())]);
        }
    }

    /// Removes the records from `offset` on from a log that this core leads.
    pub(crate) async fn cut_led_log(
        self: &Rc<Self>,
        key: PartitionKey,
        offset: Offset,
    ) -> Result<(), ErrorCode> {
        let cut = {
            let led = self.partitions.led(key);
            let led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
            let mut is_compacted = led.settings().cleanup_policy.compact;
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
            partition = self.image.name_of(key),
            ?cut,
            "cutting a log that becomes a mirror"
        );
        self.cut_as_leader(key, cut, false).await
    }

    /// Lets an empty log that this core leads begin at a later offset.
    pub(crate) async fn restart_led_log(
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
            // With slack, the longest log wins an election, and would bring the records back.
            let led = led.filter(|led| led.held_by_all().is_none());
            let mut led = led.ok_or(ErrorCode::NotLeaderOrFollower)?;
            led.begin_cut(key);
            let high_watermark = led.partition.high_watermark();
            let (lane, waiters) = (Rc::clone(led.lane()), Rc::clone(led.waiters()));
            (lane, waiters, high_watermark)
        };
        let cuts = Rc::clone(self);
        // This runs to its end even if the client disconnects, or the partition would stay unused.
        let cutting = spawn(async move {
            // The partition may leave this node and come back meanwhile.
            let is_here = || {
                let hosted = cuts.partitions.get(key);
                hosted.is_some_and(|hosted| Rc::ptr_eq(hosted.waiters(), &waiters))
            };
            while is_here() {
                match cut_log(&lane, key, cut, &[]).await {
                    _ if !is_here() => break,
                    Ok((ends, producers)) => {
                        let before = cuts.partitions.get_mut(key).map(|mut hosted| {
                            std::mem::replace(&mut hosted.replicas, ReplicaRole::None)
                        });
                        cuts.end_cut(key, ends, high_watermark, producers);
                        if let Some(ReplicaRole::Led(mut led)) = before.filter(|_| keeps_followers)
                            && let Some(mut hosted) = cuts.partitions.get_mut(key)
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
}

/// The producer state of the freed records. They may be recent, and be sent again.
fn freed_producers(hosted: &HostedPartition, cut: Cut) -> Vec<u8> {
    let log = &hosted.partition;
    match cut {
        Cut::From(offset) if hosted.has_freed() => {
            log.producers().encode_before(offset.min(log.log_start()))
        }
        Cut::From(_) | Cut::All(_) => Vec::new(),
    }
}

/// Cuts a log, and reads the state of its producers.
async fn cut_log(
    lane: &Rc<Lane>,
    key: PartitionKey,
    cut: Cut,
    inherited: &[u8],
) -> Result<(LogEnds, Producers), StorageError> {
    let ends = match cut {
        Cut::From(offset) => lane.truncate_with(key, offset, inherited).await?,
        Cut::All(offset) => lane.reset_with(key, offset, inherited).await?,
    };
    let reader = PartitionReader::new(Rc::clone(lane), key);
    Ok((ends, reader.producers().await?))
}
