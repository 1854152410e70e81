//! Keeps a task from publishing NULL for a misspelt name, or a field that it should hide.
//!
//! A query that is created before its source has records or a schema has unchecked names.

use streambus_sql::TaskStatus;

use super::TaskSpec;
use crate::changelog::Checkpoint;
use crate::error::Result;
use crate::names::check_first;

pub(super) struct FirstRecords {
    are_checked: bool,
}

impl FirstRecords {
    pub(super) fn after(committed: &Checkpoint) -> FirstRecords {
        FirstRecords {
            are_checked: committed.totals.read > 0,
        }
    }

    /// Call it before each commit. Its error pauses the query, which loses nothing.
    pub(super) async fn check(&mut self, spec: &TaskSpec, status: &TaskStatus) -> Result<()> {
        let without_value =
            status.undecodable + status.skipped_tombstones + status.passed_tombstones;
        if self.are_checked || status.records_in <= without_value {
            return Ok(());
        }
        if !status.unmatched_masks.is_empty() || !status.absent_fields.is_empty() {
            let version = spec.run.query.plan_version;
            Box::pin(check_first(&spec.run.connector, &spec.plan, version)).await?;
        }
        self.are_checked = true;
        Ok(())
    }
}
