//! `ShareFetch` and `ShareAcknowledge`: the requests of a share session (KIP-932).

mod lending;
mod request;
mod response;

use std::future::pending;
use std::rc::Rc;
use std::time::Duration;

use streambus_broker_shard::asks::{ShareItem, ShareOutcome};
use streambus_metadata::Refusal;
use streambus_proto::error_code::ErrorCode;
use streambus_shards::sync::either;
use streambus_shards::{Instant, now, rng_u64, sleep, timeout};

use super::attributes;
use super::fetch::{PARKED_PARTITIONS_EACH, Tally, response_bytes_max};
use crate::access::{Operation, ResourceName};
use crate::call::Call;
use crate::call::topics::NOWHERE;
use crate::close_reason::CloseReason;
use crate::request_memory::Steps;
use crate::response::{ReplyTo, Slices, pinned_bytes_max};
use crate::share_sessions::{NamedPartition, ShareSession};
use lending::Holdback;
use request::ShareDemand;
pub use request::ShareRequest;
use response::ShareResult;

/// How often a waiting fetch tries a partition whose leader is not ready.
const RETRY_AFTER: Duration = Duration::from_millis(50);
/// The most record bytes of a response.
const RESPONSE_BYTES_MAX: usize = 4 << 20;
/// What it reserves until its size is known, which is after the commit of its acknowledgements.
/// Most have a few hundred records. With the maximum, 50 members would take the room of a core.
const RESERVED_BYTES: usize = 256 << 10;
/// librdkafka goes from broker to broker. With more than this many, the questions to the
/// coordinator are much of a job's wait.
const SHORT_ROUND: i64 = 8;
/// So a session whose member was sent on lets it pass fewer than this many times unasked. The
/// number is random, so that some sessions of each round ask, and an idle member waits there.
const PASSES: u64 = 12;

/// One partition, from the request to the response.
struct ShareEntry {
    key: NamedPartition,
    /// What is still to do.
    item: ShareItem,
    is_named: bool,
    last_error: ErrorCode,
    outcome: ShareOutcome,
}

impl ShareEntry {
    /// Clients leave moved partitions in their sessions. If each response ended for them, the
    /// client would never wait.
    fn ends_the_wait(&self) -> bool {
        let is_quiet = [
            ErrorCode::None,
            ErrorCode::OffsetNotAvailable,
            self.last_error,
        ]
        .contains(&self.outcome.error);
        !is_quiet || !self.outcome.acquired.is_empty()
    }
}

/// Applies the acknowledgements, waits for records if the request wants some, and responds.
///
/// # Errors
/// If the response cannot be encoded.
pub async fn serve(
    call: &Call,
    mut request: ShareRequest,
    reply_to: ReplyTo,
) -> Result<Slices, CloseReason> {
    let mut reply_to = reply_to.in_turn();
    let mut waited = Duration::ZERO;
    let is_fetch = request.is_fetch;
    let result = handle(call, &mut request, &mut waited).await;
    // A refused request still has its partitions.
    Steps::default()
        .free(std::mem::take(&mut request.named))
        .await;
    if let Some(trace) = &mut reply_to.trace {
        trace.excuse(waited);
    }
    let reply_to = reply_to.described(move |span| {
        attributes::member(span, &request.group, &request.member, None);
    });
    if is_fetch {
        response::to_fetch(call, result, reply_to).await
    } else {
        response::to_acknowledge(call, result, reply_to).await
    }
}

async fn handle(call: &Call, request: &mut ShareRequest, waited: &mut Duration) -> ShareResult {
    let session = enter_session(call, request).await?;
    let wants_records = request.demand.records_max > 0;
    if wants_records || request.finished > 0 {
        session.loans.reacted(request.finished);
    }
    let mut entries = collect_entries(&session, request).await;
    if wants_records && entries.iter().any(|entry| entry.item.is_wanted) {
        *waited = acquire(call, &session, &mut entries, request).await;
    } else {
        exchange(call, &session, &mut entries, ShareDemand::default()).await;
    }
    let mut known = session.partitions.borrow_mut();
    for entry in entries.iter_mut().filter(|entry| entry.item.is_wanted) {
        if entry.outcome.error == ErrorCode::OffsetNotAvailable {
            entry.outcome.error = ErrorCode::NotLeaderOrFollower;
        }
        known
            .entry(entry.key)
            .and_modify(|known| known.last_error = entry.outcome.error);
    }
    entries.retain(|it| {
        it.is_named || it.outcome.error != ErrorCode::None || !it.outcome.acquired.is_empty()
    });
    entries.sort_by_key(|entry| entry.key);
    Ok((entries, call.shares().sessions().lock_ms(&session)))
}

/// Tries until there are records, or the wait is over. Returns how long it has waited.
async fn acquire(
    call: &Call,
    session: &ShareSession,
    entries: &mut [ShareEntry],
    request: &ShareRequest,
) -> Duration {
    let demand = request.demand;
    let mut waited = Duration::ZERO;
    let arrived = now();
    let mut deadline = arrived + demand.max_wait;
    // Records that are acquired can't wait for more.
    let mut may_lend = demand.bytes_min <= 1;
    loop {
        let (crowded, wait_max) = call.in_flight().crowded();
        let disturbed = either(crowded, call.rights_changed());
        deadline = arrived + deadline.since(arrived).min(wait_max);
        let mut holdback = None;
        if may_lend {
            holdback = lending::attempt(call, session, entries, request, deadline).await;
        } else {
            exchange(call, session, entries, ShareDemand::default()).await;
        }
        if let Some(Holdback::Member(wait)) = holdback {
            waited += wait;
        }
        let is_full = call.fetches().parked().get() + entries.len()
            > call.config().limits.parked_fetches_max * PARKED_PARTITIONS_EACH;
        let is_over = now() >= deadline
            || is_full
            || call.is_draining()
            // The member may wait for the results of its acknowledgements before it works on.
            || (holdback.is_some() && request.finished > 0)
            || entries.iter().any(ShareEntry::ends_the_wait);
        if is_over && may_lend {
            return waited;
        }
        if may_lend && holdback.is_none() && session.passes.get() > 0 {
            session.passes.update(|left| left - 1);
            return waited;
        }
        may_lend = true;
        if !is_over {
            let began = now();
            let pause = async {
                match holdback {
                    None => {
                        Box::pin(await_records(call, session, entries, demand, &mut deadline))
                            .await;
                    }
                    Some(Holdback::Quota(pause)) => sleep(pause.min(deadline.since(began))).await,
                    Some(Holdback::Memory) => sleep(RETRY_AFTER.min(deadline.since(began))).await,
                    Some(Holdback::Member(_)) => {}
                }
            };
            either(pause, disturbed).await;
            waited += began.elapsed();
        }
        // The results of the acknowledgements still hold, so only the next request is refused.
        if !may_still_acquire(call, session, request) {
            return waited;
        }
    }
}

/// Whether a fetch may still get records after a wait.
fn may_still_acquire(call: &Call, session: &ShareSession, request: &ShareRequest) -> bool {
    !call.is_draining()
        && !session.is_closed()
        && call.may(Operation::Read, ResourceName::Group(&request.group))
}

/// Finds the request's session, and changes its partitions.
async fn enter_session(call: &Call, request: &ShareRequest) -> Result<Rc<ShareSession>, Refusal> {
    let allowed = call.authorize(Operation::Read, ResourceName::Group(&request.group));
    allowed.map_err(|code| call.denial(code))?;
    request.check()?;
    let entered = call
        .shares()
        .enter_session(&request.group, &request.member, request.epoch)
        .and_then(|session| {
            if request.is_fetch && !session.is_closed() {
                call.shares().sessions().update(
                    &session,
                    request.named.keys().copied(),
                    &request.forgotten,
                )?;
            }
            Ok(session)
        });
    match entered {
        Ok(session) => Ok(session),
        Err(code @ ErrorCode::ShareSessionLimitReached) => {
            // The client asks again at once.
            sleep(request.demand.max_wait.min(10 * RETRY_AFTER)).await;
            Err(Refusal::new(
                code,
                "the broker has too many share sessions (group.share.max.share.sessions), or they have too many partitions",
            ))
        }
        Err(code @ ErrorCode::GroupAuthorizationFailed) => Err(call.denial(code)),
        Err(code) => Err(Refusal::new(
            code,
            "open the share session again, with epoch 0",
        )),
    }
}

/// The partitions of the request, and those of the session that it concerns.
async fn collect_entries(session: &ShareSession, request: &mut ShareRequest) -> Vec<ShareEntry> {
    let entry = |key, is_named| ShareEntry {
        key,
        item: ShareItem::plain(NOWHERE, false),
        is_named,
        last_error: ErrorCode::None,
        outcome: ShareOutcome::default(),
    };
    let mut entries = Vec::new();
    let mut steps = Steps::default();
    for (key, acknowledgements) in std::mem::take(&mut request.named) {
        steps.next().await;
        let mut named = entry(key, true);
        match acknowledgements {
            Some(all) => named.item.acknowledgements = all,
            None => named.outcome.acknowledge_error = ErrorCode::InvalidRequest,
        }
        entries.push(named);
    }
    let named = entries.len();
    let is_final = session.is_closed();
    if !request.is_fetch && !is_final {
        return entries;
    }
    for (key, known) in session
        .partitions
        .borrow_mut()
        .iter_mut()
        .filter(|(_, it)| it.is_wanted || is_final)
    {
        let place = entries[..named]
            .binary_search_by_key(key, |it| it.key)
            .unwrap_or_else(|_| {
                entries.push(entry(*key, false));
                entries.len() - 1
            });
        entries[place].item.is_wanted = !is_final;
        entries[place].item.is_new = std::mem::take(&mut known.is_new);
        entries[place].last_error = known.last_error;
    }
    // The turns must not depend on which partitions a request names for its acknowledgements.
    entries.sort_by_key(|entry| entry.key);
    let first = match session.served_last.get() {
        Some(last) => entries.partition_point(|entry| entry.key <= last),
        // So members that take one poll and leave starve no partition either.
        None => usize::try_from(session.terms().holder.0).unwrap_or(0) % entries.len().max(1),
    };
    entries.rotate_left(first);
    entries
}

/// Passes what is still to do to the leaders.
async fn exchange(
    call: &Call,
    session: &ShareSession,
    entries: &mut [ShareEntry],
    demand: ShareDemand,
) {
    let mut terms = session.terms();
    terms.allowance.records = demand.records_max;
    terms.allowance.is_strict = demand.is_strict;
    terms.pause = call.payments().pause_left();
    terms.bytes_max = demand
        .bytes_max
        .min(response_bytes_max(
            call.responses(),
            call.payments().fetch_bytes_max(),
        ))
        .min(RESPONSE_BYTES_MAX);
    // The entry of each item, and whether the item has acknowledgements.
    let mut sent = Vec::new();
    let mut items = Vec::new();
    let mut steps = Steps::default();
    for entry in entries {
        steps.next().await;
        let resolved = call.shares().resolve(entry.key);
        entry.item.key = resolved.unwrap_or(NOWHERE);
        let next = ShareItem::plain(entry.item.key, entry.item.is_wanted);
        let mut item = std::mem::replace(&mut entry.item, next);
        if let Err(code) = resolved {
            if !item.acknowledgements.is_empty() {
                entry.outcome.acknowledge_error = code;
            }
            if item.is_wanted {
                entry.outcome.error = code;
                continue;
            }
            // A member that has lost its right still gives its records back.
            let Some(release) = session.release(entry.key) else {
                continue;
            };
            item = release;
        }
        sent.push((entry, !item.acknowledgements.is_empty()));
        items.push(item);
    }
    let _held = Tally::new(
        call.fetch_bytes(),
        pinned_bytes_max(terms.bytes_max.min(RESERVED_BYTES)),
    );
    for ((entry, acknowledges), outcome) in sent
        .into_iter()
        .zip(call.shares().exchange(&terms, items).await)
    {
        if acknowledges {
            entry.outcome = outcome;
        } else {
            entry.outcome.continue_with(outcome);
        }
    }
}

/// Waits until there may be records. It moves the deadline if the member should look elsewhere.
async fn await_records(
    call: &Call,
    session: &ShareSession,
    entries: &[ShareEntry],
    demand: ShareDemand,
    deadline: &mut Instant,
) {
    let mut left = deadline.since(now());
    if entries
        .iter()
        .any(|entry| entry.outcome.error == ErrorCode::OffsetNotAvailable)
    {
        left = left.min(RETRY_AFTER);
    }
    let sound = entries
        .iter()
        .filter(|entry| entry.item.is_wanted && entry.outcome.error == ErrorCode::None);
    let records = call.shares().await_records(
        session,
        sound.map(|entry| entry.item.key).collect(),
        demand.bytes_min,
    );
    let backlog = async {
        if demand.takes_turns
            && demand.brokers > 1
            && call
                .shares()
                .await_backlog_elsewhere(session, *deadline)
                .await
        {
            if demand.brokers > SHORT_ROUND && !demand.is_strict {
                session.passes.set(rng_u64() % PASSES);
            }
            *deadline = now();
            return;
        }
        pending::<()>().await;
    };
    let _parked = Tally::new(call.fetches().parked(), entries.len());
    // The caller tries again either way.
    let _ = timeout(left, either(records, backlog)).await;
}
