//! Replaces a replica whose damage can't be restored in place: see
//! [`streambus_metadata::tables::damaged_replicas`].

use std::collections::BTreeMap;
use std::ops::Range;
use std::rc::Rc;

use streambus_broker_control::Submit;
use streambus_metadata::commands::ReportDamage;
use streambus_metadata::tables::DamagedReplica;
use streambus_planted as planted;
use streambus_proto::ids::Offset;
use streambus_proto::partition::PartitionKey;

use crate::CoreImage;
use crate::Shard;
use crate::hosted::Partitions;
use crate::remote::RemoteCore;

/// Reports the damaged replicas of one lane to the controller, and starts copying them again.
pub struct DamageReports {
    lane: u16,
    /// The damage entries that this node has asked the controller to remove. A request may still
    /// succeed and let the replica into the ISR, so these entries do not allow a truncation.
    being_removed: BTreeMap<PartitionKey, DamagedReplica>,
}

impl DamageReports {
    /// The reports about one lane, before any damage.
    pub fn new(lane: u16) -> DamageReports {
        DamageReports {
            lane,
            being_removed: BTreeMap::new(),
        }
    }

    /// Takes each damaged replica of the lane one step further:
    ///
    /// 1. The node reports the damage, and the controller adds an entry to the metadata.
    /// 2. The entry takes the replica out of the ISR, if the ISR can spare it.
    /// 3. If the leader can read the affected records, the replica copies them again.
    /// 4. The node asks to remove the entry: the damage is gone, or the leader can't help.
    ///
    /// `lost` has the offset from which each damaged replica can't be trusted. `can_read` asks a
    /// core of another node whether it can read all records in a range.
    pub async fn report_and_recopy(
        &mut self,
        shard: &Rc<Shard>,
        lost: &BTreeMap<PartitionKey, Offset>,
        can_read: impl AsyncFn(RemoteCore, PartitionKey, Range<Offset>) -> bool,
    ) {
        let node = shard.image(streambus_metadata::NodeView::node);
        if planted::on("lead-with-damage") {
            return;
        }
        let mut keys: Vec<PartitionKey> = shard.image(|image| {
            let records = image.table::<DamagedReplica>().keys();
            let repaired = records.filter(|(key, other)| *other == node && !lost.contains_key(key));
            repaired.map(|(key, _)| *key).collect()
        });
        keys.extend(lost.keys());
        let entry_of = |key| shard.image(|image| image.damage(key, node));
        self.being_removed
            .retain(|key, it| entry_of(*key) == Some(*it));
        for key in keys {
            let entry = entry_of(key);
            let Some(is_complete) = self.is_complete(&shard.image, key) else {
                continue;
            };
            // A request adds an entry if there is none, and otherwise removes the entry.
            let needs_request = match (entry, lost.get(&key)) {
                // A lagging replica reports only once it is complete, since an entry would keep it
                // out of the ISR.
                (None, from) => {
                    is_complete && from.is_some() && shard.image.settled_replicas(key) > 1
                }
                (Some(_), None) => true,
                (Some(_), Some(_)) if self.being_removed.contains_key(&key) => true,
                (Some(_), Some(_)) if is_complete => false,
                (Some(_), Some(from)) => {
                    let leader = shard.image.remote_leader(key);
                    let range = offsets_to_recopy(&shard.partitions, key, *from);
                    let may_cut = match leader.zip(range) {
                        Some((leader, range)) => can_read(leader, key, range).await,
                        None => false,
                    };
                    // The metadata may have changed while the leader was asked.
                    if may_cut
                        && entry_of(key) == entry
                        && self.is_complete(&shard.image, key) == Some(false)
                    {
                        shard.replicas.follower.copy_again(key, *from);
                    }
                    !may_cut
                }
            };
            if needs_request {
                if let Some(entry) = entry {
                    self.being_removed.insert(key, entry);
                } else {
                    let partition = shard.image.name_of(key);
                    tracing::warn!(
                        partition,
                        "a replica has damage that was not restored; another one leads, and this one is copied again"
                    );
                }
                let request = ReportDamage {
                    replica: (key, node),
                    ends: entry,
                };
                // After a refusal, the next call asks again.
                let _ = shard.messenger.submit(request.into()).await;
            }
        }
    }

    /// Whether this node's replica is in the ISR or eligible. `None` if it is not in this lane.
    fn is_complete(&self, image: &CoreImage, key: PartitionKey) -> Option<bool> {
        image.with(|image| {
            let place = image.place(key)?;
            let node = image.node();
            (place.lane_on(node) == Some(self.lane)).then(|| place.is_complete_on(node))
        })
    }
}

/// The committed offsets that a truncation at `from` removes. A compacted log is removed whole.
fn offsets_to_recopy(
    partitions: &Partitions,
    key: PartitionKey,
    from: Offset,
) -> Option<Range<Offset>> {
    let hosted = partitions.get(key)?;
    let log = &hosted.partition;
    let is_compacted = hosted.settings().cleanup_policy.compact;
    let start = if is_compacted { Offset(0) } else { from };
    Some(start.max(log.log_start())..log.high_watermark())
}
