//! Decides how many records one attempt of a fetch may get: by the quota, and by what the member
//! holds at other brokers.

use std::time::Duration;

use streambus_shards::{Instant, now};

use super::request::{ShareDemand, ShareRequest};
use super::{ShareEntry, exchange, may_go_on};
use crate::kafka::call::Call;
use crate::kafka::call::topics::NOWHERE;
use crate::kafka::share_sessions::ShareSession;

/// Why an attempt has left records where they are.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Holdback {
    /// The byte quota is used up. The next attempt is due after this time.
    Quota(Duration),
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
    let mut demand = request.demand;
    let pause = call.share_quota_pause(session);
    let lock = Duration::from_millis(call.share_sessions().lock_ms(session).unsigned_abs().into());
    let from_all = demand.records_max.saturating_mul(demand.brokers);
    let must_claim =
        demand.brokers > 1 && !demand.takes_turns && !session.loans.easily_finishes(from_all, lock);
    if must_claim || pause.is_some() {
        exchange(call, session, entries, ShareDemand::default()).await;
        let waiting = entries
            .iter()
            .map(|entry| entry.outcome.waiting)
            .fold(0, i64::saturating_add);
        if waiting == 0 {
            session.held_back_since.set(None);
            return None;
        } else if let Some(pause) = pause {
            return Some(Holdback::Quota(pause));
        }
        let is_urgent = request.finished > 0 || entries.iter().any(ShareEntry::ends_the_wait);
        let began = now();
        let wait = if is_urgent {
            Duration::ZERO
        } else {
            deadline.since(began)
        };
        demand.records_max = Box::pin(session.loans.claim(waiting, demand.records_max, wait)).await;
        if demand.records_max == 0 || !may_go_on(call, session, request) {
            session.loans.lent(0, NOWHERE, lock);
            return Some(Holdback::Member(began.elapsed()));
        }
    }
    exchange(call, session, entries, demand).await;
    let mut lent = entries
        .iter()
        .filter(|entry| !entry.outcome.acquired.is_empty());
    call.pay_shares(
        session,
        lent.clone().map(|entry| entry.outcome.bytes()).sum(),
    );
    let records = lent.clone().map(|entry| entry.outcome.count()).sum();
    session.loans.lent(
        records,
        lent.next().map_or(NOWHERE, |entry| entry.item.key),
        lock,
    );
    None
}
