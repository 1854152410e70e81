//! Decides how many records one attempt of a fetch may get: by the core's memory, by the quota, and
//! by what the member holds at other brokers.

use std::time::Duration;

use streambus_shards::{Instant, now};

use super::request::{ShareDemand, ShareRequest};
use super::{ShareEntry, exchange, may_still_acquire};
use crate::call::Call;
use crate::call::topics::NOWHERE;
use crate::share_sessions::ShareSession;

/// Why an attempt has left records where they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Holdback {
    /// The byte quota is used up. The next attempt is due after this time.
    Quota(Duration),
    /// The unsent responses of the core have exhausted their memory.
    Memory,
    /// The member holds enough. The attempt has waited this long for a change.
    Member(Duration),
}

/// Applies the acknowledgements, and acquires what the member may get.
pub(super) async fn attempt(
    call: &Call,
    session: &ShareSession,
    entries: &mut [ShareEntry],
    request: &ShareRequest,
    deadline: Instant,
) -> Option<Holdback> {
    let lock_ms = call.shares().sessions().lock_ms(session);
    let lock = Duration::from_millis(lock_ms.unsigned_abs().into());
    let demand = match allowed_demand(call, session, entries, request, deadline, lock).await {
        Ok(demand) => demand,
        Err(holdback) => {
            session.loans.lent(0, NOWHERE, lock);
            return holdback;
        }
    };
    exchange(call, session, entries, demand).await;
    let lent = entries
        .iter()
        .filter(|entry| !entry.outcome.acquired.is_empty());
    let first = lent.clone().next();
    let records = lent.clone().map(|entry| entry.outcome.count()).sum();
    session
        .served_last
        .update(|last| first.map(|entry| entry.key).or(last));
    session
        .loans
        .lent(records, first.map_or(NOWHERE, |entry| entry.item.key), lock);
    call.payments()
        .pay_shares(session, lent.map(|entry| entry.outcome.bytes()).sum())
        .await;
    None
}

/// What the member may get now.
///
/// # Errors
/// Why it gets nothing, or `None` if no record waits. Its acknowledgements are then applied.
async fn allowed_demand(
    call: &Call,
    session: &ShareSession,
    entries: &mut [ShareEntry],
    request: &ShareRequest,
    deadline: Instant,
    lock: Duration,
) -> Result<ShareDemand, Option<Holdback>> {
    let mut demand = request.demand;
    let has_quota = call.payments().fetch_bytes_max() < usize::MAX;
    let poll = demand.records_max;
    let brokers = demand.brokers;
    let must_claim = !demand.takes_turns && session.loans.must_claim(poll, brokers, lock);
    let is_exhausted = call.responses().is_exhausted();
    if !must_claim && !has_quota && !is_exhausted {
        return Ok(demand);
    }
    exchange(call, session, entries, ShareDemand::default()).await;
    let waiting = entries
        .iter()
        .map(|entry| entry.outcome.waiting)
        .fold(0, i64::saturating_add);
    if waiting == 0 {
        session.held_back_since.set(None);
        return Err(None);
    }
    if is_exhausted {
        return Err(Some(Holdback::Memory));
    }
    let check_quota = || {
        call.payments()
            .share_quota_pause(session)
            .map_or(Ok(()), |pause| Err(Some(Holdback::Quota(pause))))
    };
    check_quota()?;
    let began = now();
    if must_claim {
        let is_urgent = request.finished > 0 || entries.iter().any(ShareEntry::ends_the_wait);
        let wait = deadline.since(began) * u32::from(!is_urgent);
        // Under a quota, brokers lend one after the other, so each sees what the last has spent.
        let waiting = if has_quota { poll } else { waiting };
        let granted = Box::pin(session.loans.claim(waiting, poll, wait)).await;
        // Without the coordinator, each broker lends exactly its part.
        demand.is_strict |= granted.is_none();
        demand.records_max = granted.unwrap_or((poll / brokers).max(1));
    }
    if has_quota && demand.records_max > 0 {
        call.payments().learn_share_quota(session).await;
        check_quota()?;
    }
    if demand.records_max == 0 || !may_still_acquire(call, session, request) {
        return Err(Some(Holdback::Member(began.elapsed())));
    }
    Ok(demand)
}
