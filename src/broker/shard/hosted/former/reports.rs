//! Tells the controller of the former replicas of a core, and has them follow deletions.

use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_control::Submit;
use streambus_metadata::commands::ReportFormerReplicas;
use streambus_metadata::tables::former_replicas::FormerReport;
use streambus_metadata::tables::log_polls::PolledLog;
use streambus_proto::ids::Offset;
use streambus_shards::sync::either;
use streambus_shards::{sleep, yield_if_needed};

use super::{FormerReplicas, LogInLane};
use crate::Shard;
use crate::remote_asks::log_starts;
use crate::replicas::held_ends;

/// How often the logs are compared with their records. A poll waits for 3 s.
const REPORT_EVERY: Duration = Duration::from_millis(200);
/// How often the leaders are asked for their log starts.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);
/// The most logs in one request.
const LOGS_MAX: usize = 1_000;

/// Runs until the node stops, and sleeps while the core has no former replica. Call this once the
/// cluster has accepted this start.
pub async fn keep_former_replicas(shard: Rc<Shard>) {
    // A leader that does not answer must not delay the answer to a poll.
    let work = either(keep_reporting(&shard), keep_following_log_starts(&shard));
    either(work, shard.lifecycle.stop_began()).await;
}

async fn keep_reporting(shard: &Shard) {
    let former = shard.hosting.former();
    loop {
        for logs in former.await_logs().await.chunks(LOGS_MAX) {
            let mut reports = Vec::new();
            for log in logs {
                if former.has(*log) {
                    // Nobody finishes its recopy, and no deletion would reach that second log.
                    shard.replicas.second_logs.discard(log.0, log.1);
                }
                reports.extend(former.compare_with_record(*log));
                yield_if_needed().await;
            }
            if !reports.is_empty() {
                let command = ReportFormerReplicas { reports };
                // After a refusal, the next look reports again.
                let _ = shard.messenger.submit(command.into()).await;
            }
        }
        sleep(REPORT_EVERY).await;
    }
}

/// The metadata know only what `DeleteRecords` has deleted since a log has left. The leader also
/// knows earlier deletions, retention, and the deletions that a mirror copies.
async fn keep_following_log_starts(shard: &Shard) {
    let former = shard.hosting.former();
    loop {
        former.await_logs().await;
        // Most logs are gone by then.
        sleep(FOLLOW_EVERY).await;
        for logs in former.all().chunks(LOGS_MAX) {
            let keys = logs.iter().map(|(key, _)| *key);
            let led = keys.filter(|key| shard.image.leader(*key).is_some());
            let starts = log_starts(&shard.messenger, led.collect()).await;
            for log in logs {
                if let Some(start) = starts.get(&log.0) {
                    former.trim(*log, Offset(*start));
                }
                yield_if_needed().await;
            }
        }
    }
}

impl FormerReplicas {
    /// Waits until a working lane keeps a log or has a record of one, and returns those logs.
    async fn await_logs(&self) -> Vec<LogInLane> {
        loop {
            let came = self.came.notified();
            let mut logs: BTreeSet<LogInLane> = self.recorded.borrow().clone();
            logs.extend(self.all());
            // The record of a failed disk stays, because the disk may return with the log.
            logs.retain(|(_, lane)| self.lanes.get(*lane).is_some());
            if !logs.is_empty() {
                return logs.into_iter().collect();
            }
            came.await;
        }
    }

    /// Deletes what the record of a log says, and returns what the controller must learn.
    fn compare_with_record(&self, log: LogInLane) -> Option<FormerReport> {
        let (key, lane) = log;
        let is_current = self.image.with(|image| self.is_current(image));
        if !is_current || self.lanes.has_failed(lane) || self.lanes.is_dropping(key, lane) {
            return None;
        }
        if let Some(record) = self.record(log) {
            self.trim(log, record.log_start);
        }
        let ends = held_ends(self.lanes.get(lane)?, key);
        // The node may drop an empty log at any moment, so that one must not win.
        let ends = ends.filter(|ends| ends.start < ends.end);
        let reach = self.reach(log).filter(|_| ends.is_some());
        let (last_epoch, end) = reach.unwrap_or_default();
        self.image.with(|image| {
            let node = image.node();
            let broker_epoch = image.registration(node)?.broker_epoch;
            let polled = self.has(log).then(|| PolledLog {
                node,
                broker_epoch,
                last_epoch,
                end,
                has_hole: ends.is_some_and(|ends| end < ends.end.0),
            });
            FormerReport::due(image, (key, node, lane), polled)
        })
    }
}
