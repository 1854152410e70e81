//! Counts the failing tasks of external workers, which have no metrics, on the node they report to.

use std::collections::HashMap;
use std::time::{Duration, Instant};

use tokio::sync::watch;
use tokio::time::sleep;

use crate::child::SqlProcess;
use crate::external::NAME_BYTES_MAX;
use crate::reports::{TaskPhase, VALID_MS, WorkerReport};

/// Users choose the names of workers. With this many, the alert is raised anyway.
const REPORTS_MAX: usize = 4_096;
const VALID: Duration = Duration::from_millis(VALID_MS.unsigned_abs());
const COUNT_EVERY: Duration = Duration::from_secs(1);

/// By the query's id and the worker: how many tasks fail, and when it said so.
#[derive(Default)]
pub(crate) struct ExternalFailures(watch::Sender<HashMap<(String, String), (usize, Instant)>>);

impl ExternalFailures {
    pub(crate) fn record(&self, report: &WorkerReport, now: Instant) {
        if !report.is_external || report.worker.len() > NAME_BYTES_MAX {
            return;
        }
        let failing = report
            .tasks
            .iter()
            .filter(|it| it.counted_phase() == TaskPhase::Failing)
            .count();
        let key = (report.id.clone(), report.worker.clone());
        self.0.send_modify(|all| {
            all.remove(&key);
            if failing > 0 && all.len() < REPORTS_MAX {
                all.insert(key, (failing, now));
            }
        });
    }

    /// Forgets the workers that have fallen silent, and adds up the rest.
    fn count(&self, now: Instant) -> usize {
        self.0
            .send_modify(|all| all.retain(|_, (_, at)| now < *at + VALID));
        self.0.borrow().values().map(|(failing, _)| failing).sum()
    }

    /// Never returns. It has no timer while no task fails.
    pub(crate) async fn keep_counting(&self, sql: &SqlProcess) {
        let mut all = self.0.subscribe();
        let mut count = 0;
        while count > 0 || all.wait_for(|all| !all.is_empty()).await.is_ok() {
            count = self.count(Instant::now());
            sql.count_external_failures(count);
            sleep(COUNT_EVERY).await;
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_task_counts_until_it_recovers_or_its_worker_falls_silent() {
        let failures = ExternalFailures::default();
        let now = Instant::now();
        for (worker, is_external, task, wanted) in [
            ("node 1", false, json!({"phase": "failing"}), 0),
            ("a", true, json!({"is_rejecting": true}), 1),
            ("a", true, json!({"is_rejecting": true}), 1),
            ("b", true, json!({"phase": "failing"}), 2),
            ("a", true, json!({"phase": "running"}), 1),
        ] {
            let report = json!({
                "name": "q", "id": "1", "revision": 0,
                "worker": worker, "is_external": is_external, "tasks": [task],
            });
            failures.record(&serde_json::from_value(report).unwrap(), now);
            assert_eq!(failures.count(now), wanted, "{worker} {task}");
        }
        assert_eq!(failures.count(now + VALID), 0);
    }
}
