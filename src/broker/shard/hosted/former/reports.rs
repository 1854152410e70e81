//! Reports a core's former replicas to the controller, and keeps their log starts up to date.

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
use crate::remote_asks::log_starts;
use crate::replicas::{SecondLogs, held_ends};
use crate::{Messenger, Shard};

/// How often the logs are compared with the metadata. The controller's poll for an unclean election
/// waits 3 s for these reports.
const REPORT_EVERY: Duration = Duration::from_millis(200);
/// How often the leaders are asked for their log starts.
const FOLLOW_EVERY: Duration = Duration::from_secs(1);
/// The most logs in one request.
const LOGS_MAX: usize = 1_000;

/// Runs until the node stops, and sleeps while the core has no former replica. Call this once the
/// cluster has accepted this start.
pub async fn keep_former_replicas(shard: Rc<Shard>) {
    let former = shard.hosting.former();
    let messenger = &shard.messenger;
    // Two loops, so that a leader that does not answer can't delay the answer to a poll.
    let work = either(
        report_periodically(former, &shard.replicas.second_logs, messenger),
        follow_log_starts(former, messenger),
    );
    either(work, shard.lifecycle.stop_began()).await;
}

/// Tells the controller where the logs on disk differ from the metadata, and answers its polls.
async fn report_periodically(
    former: &FormerReplicas,
    second_logs: &SecondLogs,
    messenger: &Messenger,
) {
    loop {
        for logs in former.await_logs().await.chunks(LOGS_MAX) {
            let mut reports = Vec::new();
            for log in logs {
                if former.has(log.key, log.lane) {
                    // Nobody finishes a second log of a former replica, and no deletion reaches it.
                    second_logs.discard(log.key, log.lane);
                }
                reports.extend(former.reconcile_with_metadata(*log));
                yield_if_needed().await;
            }
            if !reports.is_empty() {
                let command = ReportFormerReplicas { reports };
                // After a refusal, the next round reports again.
                let _ = messenger.submit(command.into()).await;
            }
        }
        sleep(REPORT_EVERY).await;
    }
}

/// Asks the leaders for their log starts, and trims the former replicas to them.
///
/// The metadata know only what `DeleteRecords` has deleted since a log has left. The leader also
/// knows earlier deletions, retention, and the deletions that a mirror copies.
async fn follow_log_starts(former: &FormerReplicas, messenger: &Messenger) {
    loop {
        former.await_logs().await;
        // Most logs are deleted during this sleep, and need no request.
        sleep(FOLLOW_EVERY).await;
        for logs in former.all().chunks(LOGS_MAX) {
            let keys = logs.iter().map(|log| log.key);
            let led = keys.filter(|key| messenger.image.leader(*key).is_some());
            let starts = log_starts(messenger, led.collect()).await;
            for log in logs {
                if let Some(start) = starts.get(&log.key) {
                    former.trim(*log, Offset(*start));
                }
                yield_if_needed().await;
            }
        }
    }
}

impl FormerReplicas {
    /// Waits until a working lane has a former replica, on disk or in the metadata. Returns all
    /// such logs.
    async fn await_logs(&self) -> Vec<LogInLane> {
        loop {
            let added = self.added.notified();
            let mut logs: BTreeSet<LogInLane> = self.recorded.borrow().clone();
            logs.extend(self.all());
            // The metadata keep listing the logs of a failed disk, which may return with them.
            logs.retain(|log| self.lanes.get(log.lane).is_some());
            if !logs.is_empty() {
                return logs.into_iter().collect();
            }
            added.await;
        }
    }

    /// Trims a log to the log start in the metadata. Returns a report if the controller needs one.
    fn reconcile_with_metadata(&self, log: LogInLane) -> Option<FormerReport> {
        let LogInLane { key, lane } = log;
        let is_current = self.image.with(|image| self.image_is_current(image));
        if !is_current || self.lanes.has_failed(lane) || self.lanes.is_dropping(key, lane) {
            return None;
        }
        if let Some(record) = self.metadata_record(log) {
            self.trim(log, record.log_start);
        }
        let ends = held_ends(self.lanes.get(lane)?, key);
        // The node may delete an empty log at any moment, so such a log must not win an election.
        let ends = ends.filter(|ends| ends.start < ends.end);
        let reach = self.reach(log).filter(|_| ends.is_some());
        let (last_epoch, end) = reach.unwrap_or_default();
        self.image.with(|image| {
            let node = image.node();
            let broker_epoch = image.registration(node)?.broker_epoch;
            let polled = self.has(key, lane).then(|| PolledLog {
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
