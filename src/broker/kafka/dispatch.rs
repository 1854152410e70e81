//! From a frame to the handler of its API.

use std::rc::Rc;

use streambus_proto::api::ApiKey;
use streambus_proto::error_code::ErrorCode;
use streambus_proto::frame::RequestHeader;
use streambus_proto::messages::{JoinGroupRequest, Request, SyncGroupRequest};
use streambus_proto::wire::Reader;
use streambus_shards::{Buf, now};

use super::access::Needs;
use super::answer::Answer;
use super::api::{fetch, produce, share_fetch};
use super::broker::Broker;
use super::call::{Body, Call, ClusterFacts};
use super::close_reason::CloseReason;
use super::conn::Conn;
use super::in_flight::{Charge, Claimant};
use super::response::{ReplyTo, Slices};
use super::row::{Handler, Row};
use super::trace::RequestTrace;

/// The most tagged fields in a request's header. Kafka's clients send none.
const HEADER_ENTRIES_MAX: usize = 100;
/// Requests above this cost wait until their core has room. Smaller requests never wait.
const WAITS_FROM_BYTES: usize = 64 << 10;

/// Charges the memory for a request's entries, before anything is built from them.
async fn charge_entries(broker: &Rc<Broker>, call: &Call, charge: &mut Charge, entries: usize) {
    let bytes = call.memory.cost_bytes(entries);
    if bytes < WAITS_FROM_BYTES {
        charge.merge(broker.in_flight.charge(bytes));
    } else {
        let claimant = Claimant::of(charge.bytes(), call.conn.principal.is_service());
        broker.in_flight.grow(charge, bytes, claimant).await;
        charge.is_for_entries(bytes);
        broker.uses_memory();
    }
}

/// Charges a request that its handler decodes. Returns its response if it is refused.
async fn charge_unread(
    broker: &Rc<Broker>,
    call: &Call,
    body: &Body,
    reply_to: &ReplyTo,
    charge: &mut Charge,
) -> Result<Option<Slices>, CloseReason> {
    match reply_to.api {
        ApiKey::JoinGroup => {
            Box::pin(charge_waiting::<JoinGroupRequest<'_>>(
                broker, call, body, reply_to, charge,
            ))
            .await
        }
        ApiKey::SyncGroup => {
            Box::pin(charge_waiting::<SyncGroupRequest<'_>>(
                broker, call, body, reply_to, charge,
            ))
            .await
        }
        _ => {
            // The number of entries is not known yet, so charge for the maximum.
            charge_entries(broker, call, charge, call.memory.entries_max).await;
            Ok(None)
        }
    }
}

/// Charges a request that may wait for other members for minutes. It pays only for the entries that
/// it has. It may not wait above the core's limit, because other requests would wait for it.
async fn charge_waiting<'a, R: Request<'a>>(
    broker: &Rc<Broker>,
    call: &Call,
    body: &'a Body,
    reply_to: &ReplyTo,
    charge: &mut Charge,
) -> Result<Option<Slices>, CloseReason> {
    let (request, entries): (R, usize) = body.read(call)?;
    charge_entries(broker, call, charge, entries).await;
    if !charge.is_above_the_limit() {
        return Ok(None);
    }
    let refused = call
        .refuse(&request, ErrorCode::CoordinatorNotAvailable, None)
        .await?;
    Ok(Some(reply_to.clone().with(&refused)?))
}

/// Decodes a request of a share session, and charges its entries.
async fn read_share_request(
    broker: &Rc<Broker>,
    call: &Call,
    body: &Body,
    api: ApiKey,
    charge: &mut Charge,
) -> Result<share_fetch::ShareRequest, CloseReason> {
    if api == ApiKey::ShareFetch {
        let (request, entries) = body.read(call)?;
        charge_entries(broker, call, charge, entries).await;
        Ok(share_fetch::ShareRequest::of_fetch(call, &request).await)
    } else {
        let (request, entries) = body.read(call)?;
        charge_entries(broker, call, charge, entries).await;
        Ok(share_fetch::ShareRequest::of_acknowledge(&request).await)
    }
}

/// The longest header of a request. Its client id may take 32 KiB.
const HEADER_BYTES_MAX: usize = 40 << 10;

/// Checks the first bytes of a frame before the rest has arrived. `length` is the length of the
/// whole frame.
///
/// # Errors
/// If the broker would refuse the request anyway, so there is no point in receiving it.
pub(crate) fn check_announced(
    broker: &Broker,
    begun: &[u8],
    length: usize,
) -> Result<(), CloseReason> {
    let mut reader = Reader::new(begun);
    let (Ok(api_key), Ok(version)) = (reader.i16(), reader.i16()) else {
        return Ok(());
    };
    let row = broker
        .apis
        .row(api_key)
        .ok_or(CloseReason::NotServed { api_key, version })?;
    let message_bytes = length.saturating_sub(HEADER_BYTES_MAX);
    let bytes_max = broker.limits_config().request_memory_bytes_max;
    row.memory(message_bytes, bytes_max)?;
    Ok(())
}

/// Checks that the connection still has its broker id, that its tenant is served, and that its
/// login allows the request.
#[inline]
fn admit(broker: &Broker, conn: &Conn, row: &Row) -> Result<(), CloseReason> {
    let view = &conn.view;
    if view.shown_core().is_none() && broker.shard.image(|image| view.has_lost_its_id(image)) {
        return Err(CloseReason::Renumbered);
    }
    if let Some(tenant) = &conn.tenant {
        let served = broker.shard.image(|image| tenant.check(image));
        served.map_err(CloseReason::NoTenant)?;
    }
    if let Some(session) = &conn.session {
        let admitted = session.admits(row.api, row.needs == Needs::Nothing);
        admitted.map_err(CloseReason::NotLoggedIn)?;
    }
    Ok(())
}

/// Responds in version 0, so that the client learns which versions are served (KIP-511).
fn served_versions(
    broker: &Broker,
    conn: &Conn,
    mut reply_to: ReplyTo,
) -> Result<Answer, CloseReason> {
    reply_to.version = 0;
    let respond = broker.apis.unsupported_version;
    let versions = broker
        .shard
        .image(|image| respond(ClusterFacts::new(image, &conn.view)));
    Ok(Answer::Now(reply_to.with(&versions)?))
}

/// Starts a request, and adds the memory for its entries to `charge`. When this returns, the
/// batches of a produce request are in the log or on their way to another core, in order. All other
/// requests do their work when their answer is awaited.
pub(crate) async fn dispatch(
    broker: &Rc<Broker>,
    conn: &Rc<Conn>,
    frame: Buf,
    charge: &mut Charge,
) -> Result<Answer, CloseReason> {
    let began = now();
    let mut reader = Reader::new(&frame);
    reader.set_entries_left(HEADER_ENTRIES_MAX);
    let header = RequestHeader::read(&mut reader)?;
    let api_key = header.api_key;
    let version = header.api_version;
    let not_served = CloseReason::NotServed { api_key, version };
    let Some(row) = broker.apis.row(api_key) else {
        return Err(not_served);
    };
    broker.shard.metrics().request(api_key, row.api.info().name);
    conn.set_client_id(header.client_id.as_deref());
    admit(broker, conn, row)?;
    let reply_to = ReplyTo {
        api: row.api,
        version,
        correlation_id: header.correlation_id,
        figures: Rc::clone(broker.shard.metrics()),
        began,
        trace: RequestTrace::begin(conn, row.api, broker.shard.core(), began),
    };
    if !row.has(version) {
        if row.api != ApiKey::ApiVersions {
            return Err(not_served);
        }
        return served_versions(broker, conn, reply_to);
    }
    let message_bytes = reader.rest().len();
    let bytes_max = broker.limits_config().request_memory_bytes_max;
    let memory = row.memory(message_bytes, bytes_max)?;
    let caller = match super::tenancy::visited_tenant(row.api, header.client_id.as_deref()) {
        None => Rc::clone(conn),
        Some(id) => broker.visit(conn, id).map_err(CloseReason::NoTenant)?,
    };
    if broker.pay_request(conn, row.pays, frame.len()) {
        Box::pin(broker.pay_first(conn, row.pays, frame.len())).await?;
        // Its tenant or its session may have ended meanwhile.
        admit(broker, conn, row)?;
    }
    let call = Call::new(Rc::clone(broker), caller, version, memory).with_views(row.on_views);
    let body = Body {
        start: frame.len() - message_bytes,
        frame,
    };
    match row.handler {
        Handler::Produce => {
            let (request, entries) = body.read(&call)?;
            charge_entries(broker, &call, charge, entries).await;
            produce::produce(&call, &body.frame, &request, reply_to, began, charge).await
        }
        Handler::Fetch => {
            let (request, entries) = body.read(&call)?;
            charge_entries(broker, &call, charge, entries).await;
            let limits = &broker.config.limits;
            let request = fetch::OwnedFetch::new(&request, version, &call.conn, limits).await;
            let fetched = async move { fetch::fetch(&call, request, reply_to).await };
            Ok(Answer::Fetched(Box::pin(fetched)))
        }
        Handler::Share => {
            let request =
                Box::pin(read_share_request(broker, &call, &body, row.api, charge)).await?;
            let served = async move { share_fetch::serve(&call, request, reply_to).await };
            Ok(Answer::Later(Box::pin(served)))
        }
        Handler::AtOnce(respond) | Handler::InTurn(respond) => {
            if let Some(refused) = charge_unread(broker, &call, &body, &reply_to, charge).await? {
                return Ok(Answer::Now(refused));
            }
            let answer = respond(call, body, reply_to);
            Ok(match (row.handler, row.api) {
                (Handler::AtOnce(_), _) => Answer::Now(answer.await?),
                (_, ApiKey::JoinGroup | ApiKey::SyncGroup) => Answer::AfterMembers(answer),
                _ => Answer::Later(answer),
            })
        }
    }
}
