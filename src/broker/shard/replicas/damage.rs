//! Replaces a replica whose damage can't be restored in place: see
//! [`streambus_metadata::tables::damaged_replicas`].

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use streambus_broker_control::Submit;
use streambus_metadata::FOURTH_VERSION;
use streambus_metadata::commands::ReportDamage;
use streambus_metadata::tables::DamagedReplica;
use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;

use crate::CoreImage;
use crate::Shard;
use crate::hosted::Partitions;
use crate::remote::RemoteCore;

/// Reports the damaged replicas of one lane, and has them copied again.
pub struct DamageReports {
    lane: u16,
    /// The records whose end was requested. That may still happen, so they allow no cut.
    ending: BTreeMap<PartitionKey, DamagedReplica>,
}

impl DamageReports {
    /// The reports about one lane, before any damage.
    pub fn new(lane: u16) -> DamageReports {
        let ending = BTreeMap::new();
        DamageReports { lane, ending }
    }

    /// `lost` has the offset from which each damaged replica can't be trusted. `can_read` asks a
    /// core of another node whether it can read all of these records.
    pub async fn tend(
        &mut self,
        shard: &Rc<Shard>,
        lost: &BTreeMap<PartitionKey, Offset>,
        can_read: impl AsyncFn(RemoteCore, PartitionKey, Range<Offset>) -> bool,
    ) {
        let (node, version) = shard.image(|image| (image.node(), image.version()));
        if planted::on("lead-with-damage") || version < FOURTH_VERSION {
            return;
        }
        let mut keys: Vec<PartitionKey> = shard.image(|image| {
            let records = image.table::<DamagedReplica>().keys();
            let own = records.filter(|(key, other)| *other == node && !lost.contains_key(key));
            own.map(|(key, _)| *key).collect()
        });
        keys.extend(lost.keys());
        let record_of = |key| shard.image(|image| image.damage(key, node));
        self.ending.retain(|key, it| record_of(*key) == Some(*it));
        for key in keys {
            let (ends, Some(is_complete)) = (record_of(key), self.is_complete(&shard.image, key))
            else {
                continue;
            };
            let is_due = match (ends, lost.get(&key)) {
                // One that is behind reports once it counts, so that it gets the chance to.
                (None, from) => {
                    is_complete && from.is_some() && shard.image.settled_replicas(key) > 1
                }
                (Some(_), None) => true,
                (Some(_), Some(_)) if self.ending.contains_key(&key) => true,
                (Some(_), Some(_)) if is_complete => false,
                (Some(_), Some(from)) => {
                    let leader = shard.image.remote_leader(key);
                    let range = copied(&shard.partitions, key, *from);
                    let may_cut = match leader.zip(range) {
                        Some((leader, range)) => can_read(leader, key, range).await,
                        None => false,
                    };
                    if may_cut
                        && (record_of(key), self.is_complete(&shard.image, key))
                            == (ends, Some(false))
                    {
                        shard.replicas.follower.copy_again(key, *from);
                    }
                    !may_cut
                }
            };
            if is_due {
                self.ending.extend(ends.map(|record| (key, record)));
                if ends.is_none() {
                    let partition = shard.image.name_of(key);
                    tracing::warn!(
                        partition,
                        "a replica has damage that was not restored; another one leads, and this one is copied again"
                    );
                }
                let replica = (key, node);
                // After a refusal, the next look asks again.
                let _ = shard
                    .messenger
                    .submit(ReportDamage { replica, ends }.into())
                    .await;
            }
        }
    }

    /// `None` if the replica is not in this lane.
    fn is_complete(&self, image: &CoreImage, key: PartitionKey) -> Option<bool> {
        image.with(|image| {
            let place = image.place(key)?;
            let node = image.node();
            (place.lane_on(node) == Some(self.lane)).then(|| place.is_complete_on(node))
        })
    }
}

/// The committed records that a cut at `from` removes.
fn copied(partitions: &Partitions, key: PartitionKey, from: Offset) -> Option<Range<Offset>> {
    let hosted = partitions.get(key)?;
    let log = &hosted.partition;
    let is_compacted = hosted.settings().cleanup_policy.compact;
    let start = if is_compacted { Offset(0) } else { from };
    Some(start.max(log.log_start())..log.high_watermark())
}
