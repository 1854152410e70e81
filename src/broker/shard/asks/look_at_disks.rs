//! Tells a core which disks have failed, and asks how long commits take on the others.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::Duration;

use streambus_shards::Traffic;
use streambus_telemetry::CoreMetrics;

use super::Ask;
use crate::lanes::Lanes;
use crate::{Shard, Space, disk_failures};

/// Takes disks offline on a core, and returns its [`DiskTimes`].
#[derive(Debug, Clone)]
pub struct LookAtDisks {
    /// The disks that the core no longer uses once it answers, by their positions among the node's
    /// data directories.
    pub stop: Vec<usize>,
}

/// What a core knows of the disks, by their positions among the node's data directories.
#[derive(Debug, Default)]
pub struct DiskTimes {
    /// For each disk, how long a commit takes on its slowest lane. `Duration::MAX` if it is full.
    pub commits: BTreeMap<usize, Duration>,
    /// The disks that have failed.
    pub failed: Vec<usize>,
}

impl DiskTimes {
    pub(super) fn of(lanes: &Lanes, space: &Space, metrics: &CoreMetrics) -> DiskTimes {
        let mut times = DiskTimes {
            commits: BTreeMap::new(),
            failed: space.failed(),
        };
        for (_, lane) in lanes.working() {
            let is_full = space.refusal(lane, metrics).is_some();
            let time = if is_full {
                Duration::MAX
            } else {
                lane.commit_time()
            };
            times.keep_slowest(space.position_of(lane), time);
        }
        times
    }

    /// What all cores know together.
    pub fn of_all(cores: impl IntoIterator<Item = Box<DiskTimes>>) -> DiskTimes {
        let mut all = DiskTimes::default();
        for core in cores {
            for (disk, time) in core.commits {
                all.keep_slowest(disk, time);
            }
            all.failed.extend(core.failed);
        }
        all.failed.sort_unstable();
        all.failed.dedup();
        all
    }

    fn keep_slowest(&mut self, disk: usize, time: Duration) {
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
        Box::new(DiskTimes::of(&shard.lanes, &shard.space, shard.metrics()))
    }
}
