//! What the callers of a node share, and how much of it one of them gets.
//!
//! A share belongs to a tenant, or to a user outside the tenants. A call that waits for its turn
//! holds only its connection, and the server limits those of each owner.

use std::time::Duration;

use axum::http::StatusCode;
use streambus_proto::principal::Principal;
use streambus_runtime::{Turn, TurnLimits, Turns, WorkLost};

use crate::ApiError;

/// The threads that work for calls.
pub(crate) const THREADS: TurnLimits = limits(16, 112, 8);
/// The calls that write records. Their bodies bound their memory.
pub(crate) const WRITES: TurnLimits = limits(32, 96, 16);
/// The calls that read records. Each holds a few mebibytes until its answer is sent.
pub(crate) const READS: TurnLimits = limits(32, 32, 16);
/// The live tails.
pub(crate) const STREAMS: TurnLimits = limits(32, 32, 16);
/// The calls with a body above [`SMALL_BODY_BYTES_MAX`]. Each may have 8 MiB.
pub(crate) const LARGE_BODIES: TurnLimits = limits(32, 32, 16);
pub(crate) const SMALL_BODY_BYTES_MAX: u64 = 64 << 10;
/// The jobs. Each has a thread, and surveys the cluster twice a second.
pub(crate) const JOBS: TurnLimits = limits(8, 8, 8);
/// The checks that an earlier login still holds.
pub(crate) const RECHECKS: TurnLimits = limits(16, 48, 8);
/// The checks of a proof, by address. A wrong password holds its turn for
/// `security.failed_login_delay_ms`.
pub(crate) const LOGINS: TurnLimits = limits(8, 24, 8);
/// The same checks by address and claimed tenant or user. So one program with an old password holds
/// up no other behind the same proxy.
pub(crate) const CLAIMS: TurnLimits = TurnLimits {
    waiting_max: 256,
    ..limits(usize::MAX, 0, 2)
};

/// A call is refused after this wait. A pause may follow its turn, and many clients give up after
/// 30 s. They would not learn whether their records were written.
const WAIT_MAX: Duration = Duration::from_secs(10);

const fn limits(shared: usize, reserved: usize, held_max: usize) -> TurnLimits {
    TurnLimits {
        shared,
        reserved,
        held_max,
        waiting_max: usize::MAX,
    }
}

/// Whose share a principal uses.
pub(crate) fn owner_of(principal: &Principal) -> String {
    match principal.tenant() {
        Some(id) => format!("tenant {id}"),
        None => format!("user {}", principal.name()),
    }
}

/// Waits for a turn. `what` names the others that have one.
pub(crate) async fn wait_for(turns: &Turns, owner: &str, what: &str) -> Result<Turn, ApiError> {
    let taken = tokio::time::timeout(WAIT_MAX, turns.take(owner)).await;
    taken.ok().and_then(Result::ok).ok_or_else(|| {
        busy(format!(
            "too many {what} are ahead of this call, so it did nothing; try again with fewer at a time"
        ))
    })
}

pub(crate) fn busy(message: String) -> ApiError {
    ApiError {
        status: StatusCode::TOO_MANY_REQUESTS,
        code: "busy",
        message,
    }
}

impl From<WorkLost> for ApiError {
    fn from(lost: WorkLost) -> ApiError {
        match lost {
            WorkLost::Panicked(_) => ApiError::internal(lost.to_string()),
            WorkLost::Stopping => ApiError::unavailable(lost.to_string()),
        }
    }
}
