//! Whether the cluster rebalances by itself, and which reassignments belong to that.

use rkyv::{Archive, Deserialize, Serialize};
use streambus_proto::ids::TopicId;

use crate::derived::AsPlain;
use crate::{Change, Decide, Image, NodeFile, NodeId, Record, Refusal, Registration};

/// The state of the automatic rebalance. There is at most one such record.
#[derive(Clone, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct AutoRebalance {
    /// Whether the rebalance runs if no setting decides that. This is `false` in a cluster that was
    /// created before the feature, so that an upgrade does not change its behaviour.
    pub is_default: bool,
    /// Whether a node has joined or has gained lanes, and the cluster is not balanced yet.
    pub is_due: bool,
    /// The partitions that the rebalance is moving. Their new replicas are throttled.
    #[rkyv(with = AsPlain)]
    pub moving: Vec<(TopicId, i32)>,
}

impl Record for AutoRebalance {
    type Key = ();
}

impl Image {
    /// The state of the automatic rebalance, if the cluster is new or a node has joined it.
    pub fn auto_rebalance(&self) -> Option<&AutoRebalance> {
        self.table::<AutoRebalance>().get(&())
    }

    /// The change of the record that the `new` registration of a node causes. A rebalance becomes
    /// due if the node is new, or has more usable lanes than before.
    pub fn rebalance_for(&self, node: NodeId, new: &Registration) -> Option<Change> {
        let has_idle_cores = |old: &Registration| new.lanes.min(new.cores) > old.lanes;
        if !self.registration(node).is_none_or(has_idle_cores) {
            return None;
        }
        let before = self.auto_rebalance().cloned().unwrap_or_default();
        let record = AutoRebalance {
            is_default: before.is_default || self.nodes().len() == 0,
            is_due: before.is_due || self.partition_count() > 0,
            moving: before.moving.clone(),
        };
        (record != before).then(|| Change::put((), record))
    }
}

/// Records the progress of the automatic rebalance. Only the controller sends this command.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct NoteRebalance {
    /// See [`AutoRebalance::is_due`].
    pub is_due: bool,
    /// See [`AutoRebalance::moving`].
    #[rkyv(with = AsPlain)]
    pub moving: Vec<(TopicId, i32)>,
}

impl Decide for NoteRebalance {
    const MAY_REPEAT: bool = false;

    fn decide(&self, image: &Image, _: &NodeFile) -> Result<Vec<Change>, Refusal> {
        let record = AutoRebalance {
            is_default: image.auto_rebalance().is_some_and(|now| now.is_default),
            is_due: self.is_due,
            moving: self.moving.clone(),
        };
        Ok(vec![Change::put((), record)])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Edit;
    use crate::derived::Golden;

    impl Golden for Edit<AutoRebalance> {
        const BYTES: &'static [u8] = b"\x78\x00\x1f\x00\x00\x00ten and six more\x02\x00\x00\x00\
            \x01\x01\x01\xe9\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> Self {
            let record = AutoRebalance {
                is_default: true,
                is_due: true,
                moving: NoteRebalance::sample().moving,
            };
            let key = ();
            let record = Some(record);
            Edit { key, record }
        }
    }

    impl Golden for NoteRebalance {
        const BYTES: &'static [u8] = b"\x14\x00\x1d\x00\x00\x00ten and six more\x02\x00\x00\x00\
            \x01\xeb\xff\xff\xff\x01\x00\x00\x00";

        fn sample() -> NoteRebalance {
            NoteRebalance {
                is_due: true,
                moving: vec![(TopicId(*b"ten and six more"), 2)],
            }
        }
    }
}
