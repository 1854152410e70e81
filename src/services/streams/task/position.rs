//! The leader epochs of a task's input, and what a task does when that log is cut.

use serde_json::json;
use streambus_client::consumer::{Bookmark, Truncation};
use streambus_proto::ids::{LeaderEpoch, Offset};

use super::TaskSpec;
use crate::changelog::Checkpoint;
use crate::definition::BEGIN_AGAIN;
use crate::error::{QueryError, RefusalKind, Result};

pub(super) struct InputEpochs {
    /// The end of the last fetch.
    pub(super) fetched: Bookmark,
}

impl InputEpochs {
    pub(super) fn at(checkpoint: Checkpoint) -> InputEpochs {
        let epoch = checkpoint.leader_epoch.map(LeaderEpoch);
        InputEpochs {
            fetched: Bookmark::new(Offset(checkpoint.offset), epoch),
        }
    }

    /// What a checkpoint at this offset stores.
    pub(super) fn stored(&self, offset: i64) -> Option<i32> {
        let epoch = self.fetched.epoch_before(Offset(offset));
        epoch.map(|epoch| epoch.0)
    }
}

/// The side record for a cut, and the error with which a query that has state then pauses.
///
/// # Errors
/// If the query's own topic was cut. Its rows are gone for good.
pub(super) fn truncation_notice(
    spec: &TaskSpec,
    cut: &Truncation,
) -> Result<(String, Option<QueryError>)> {
    let lost = format!("{cut}, after the query had read them");
    if !spec.is_source(spec.stage) {
        return Err(RefusalKind::Conflict.because(lost + BEGIN_AGAIN));
    }
    let notice = json!({"reason": "truncated", "detail": lost, "topic": &*spec.input.topic,
        "partition": spec.input.index, "offset": cut.offsets.start.0});
    let pause = spec.plan.is_stateful().then(|| {
        RefusalKind::Conflict.because(format!(
            "{lost}, so its state counts them; to keep that state and go on, use `streambus query resume`"
        ))
    });
    Ok((notice.to_string(), pause))
}
