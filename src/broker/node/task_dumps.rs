//! The part of a core, or of the control thread, in `/debug/tasks`.

use streambus_shards::{dump_tasks, spawn};
use streambus_telemetry::task_dumps::answer;

/// Call it first, so that a start that hangs can be seen.
pub(super) fn offer() {
    if let Some(answering) = answer(dump_tasks) {
        spawn(answering).detach();
    }
}
