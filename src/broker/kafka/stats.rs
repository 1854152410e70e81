//! Publishes the tasks, queues and memory of a core, for `/debug/stats`.

use std::rc::Rc;
use std::time::Duration;

use streambus_shards::{longest_stalls, task_count, upkeep_pause};
use streambus_storage::LaneStats;
use streambus_telemetry::core_stats::{self, CoreStats, StallStats};

use super::Broker;

const PUBLISH_EVERY: Duration = Duration::from_secs(1);

impl Broker {
    /// Publishes forever.
    pub async fn keep_publishing_stats(self: Rc<Self>) {
        loop {
            core_stats::publish(self.shard.core().0, self.stats());
            upkeep_pause(PUBLISH_EVERY).await;
        }
    }

    fn stats(&self) -> CoreStats {
        let lanes: Vec<LaneStats> = self.shard.lanes().map(|(_, lane)| lane.stats()).collect();
        let sum = |of: fn(&LaneStats) -> u64| lanes.iter().map(of).sum::<u64>();
        let stalls = longest_stalls().into_iter().map(|stall| StallStats {
            task: stall.task,
            ended_ms: stall.ended_ms,
            took: stall.took,
        });
        CoreStats {
            tasks: task_count(),
            queues: vec![
                ("connections", self.open.get() as u64),
                ("partitions_of_waiting_fetches", self.parked.get() as u64),
                ("memtables_to_flush", sum(|lane| lane.memtables_frozen)),
                ("waits_for_a_full_lane", sum(|lane| lane.full)),
                ("waits_for_a_full_mesh", self.shard.messenger.mesh_waits()),
            ],
            memory_bytes: vec![
                ("requests", self.in_flight.bytes() as u64),
                ("responses", self.responses.bytes.get() as u64),
                ("memtables", sum(|lane| lane.memtable_bytes)),
                ("memtables_kept", sum(|lane| lane.memtables_kept_bytes)),
                ("cache", sum(|lane| lane.cache_bytes)),
                ("producers", self.shard.writers.producers.bytes() as u64),
            ],
            stalls: stalls.collect(),
        }
    }
}
