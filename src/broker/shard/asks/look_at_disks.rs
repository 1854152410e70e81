//! Tells a core which disks have failed, and asks how the others do.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_shards::Traffic;

use super::Ask;
use crate::{Shard, disk_failures};

/// The core no longer uses these disks when it answers.
#[derive(Debug, Clone)]
pub struct LookAtDisks {
    /// Positions among the node's directories.
    pub stop: Vec<usize>,
}

/// What a core knows of the disks, by their positions.
#[derive(Debug, Default)]
pub struct DiskTimes {
    /// How long a commit takes on the slowest lane. On a full disk it takes forever.
    pub commits: BTreeMap<usize, Duration>,
    /// The disks that have failed.
    pub failed: Vec<usize>,
}

impl DiskTimes {
    pub(super) fn of(shard: &Shard) -> DiskTimes {
        let mut times = DiskTimes {
            commits: BTreeMap::new(),
            failed: shard.space.failed(),
        };
        for (_, lane) in shard.lanes.working() {
            let is_full = shard.space.refusal(lane, shard.metrics()).is_some();
            let time = if is_full {
                Duration::MAX
            } else {
                lane.commit_time()
            };
            times.note(shard.space.position_of(lane), time);
        }
        times
    }

    /// What all cores know together.
    pub fn of_all(cores: impl IntoIterator<Item = Box<DiskTimes>>) -> DiskTimes {
        let mut all = DiskTimes::default();
        for core in cores {
            for (disk, time) in core.commits {
                all.note(disk, time);
            }
            all.failed.extend(core.failed);
        }
        all.failed.sort_unstable();
        all.failed.dedup();
        all
    }

    fn note(&mut self, disk: usize, time: Duration) {
        let slowest = self.commits.entry(disk).or_default();
        *slowest = time.max(*slowest);
    }
}

impl Ask for LookAtDisks {
    type Answer = Box<DiskTimes>;
    const TRAFFIC: Traffic = Traffic::Control;

    async fn run(self, shard: Rc<Shard>) -> Box<DiskTimes> {
        for disk in self.stop {
            disk_failures::take_offline(&shard, disk);
        }
        Box::new(DiskTimes::of(&shard))
    }
}
